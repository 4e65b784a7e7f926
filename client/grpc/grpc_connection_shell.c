/* Invariant: the socket is open in all states but DISCONNECTED, once the name has resolved; `session` exists exactly
 * from HANDSHAKE on, and with TLS `tls` from SECURING on. */
#include "client/grpc/grpc_connection_shell.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"

#define READ_BYTES       65536
#define WRITE_BYTES      65536
#define BACKOFF_FIRST_MS 20 /* a server that is just starting answers soon */
#define BACKOFF_MAX_MS   1000
#define PATIENCE         5     /* dial timeouts for a handshake: 10 s, as much as servers give it */
#define TLS_RECORD_BYTES 16384 /* of plain text, at most */
#define READS_PER_TURN   16    /* so that deadlines are looked at while a server floods */

int64_t grpc_now_ms(void)
{
    return (int64_t)(clock_monotonic_us() / 1000);
}

void grpc_connection_init(grpc_connection_t *self, const grpc_connection_cfg_t *cfg,
                          grpc_endpoint_t *endpoint)
{
    *self = (grpc_connection_t){.cfg = cfg, .endpoint = *endpoint};
    *endpoint = (grpc_endpoint_t){0};
    grpc_dial_init(&self->dial);
}

bool grpc_connection_usable(const grpc_connection_t *self)
{
    return self->state == GRPC_CONNECTED && self->broken[0] == 0 && !self->is_denied &&
           !grpc_session_draining(self->session);
}

bool grpc_connection_is_draining(const grpc_connection_t *self)
{
    return self->state == GRPC_CONNECTED && grpc_session_draining(self->session);
}

void grpc_connection_retire(grpc_connection_t *self, grpc_connection_t *retired)
{
    assert(grpc_connection_is_draining(self) && retired->state == GRPC_DISCONNECTED);
    *retired = *self;
    grpc_connection_init(self, retired->cfg, &retired->endpoint);
    self->has_goaway = true;
}

bool grpc_connection_is_outdated(const grpc_connection_t *self)
{
    return self->state == GRPC_CONNECTED && self->tls != NULL &&
           self->credential != self->cfg->tls->number;
}

/* ---- coming and going ---- */

/* The last words of TLS tell the server an end from a cut, and why its certificate is refused. */
static void hang_up(grpc_connection_t *self)
{
    if (self->tls != NULL) {
        if (self->state == GRPC_CONNECTED) {
            tls_session_close(self->tls);
        }
        slice_t bytes = tls_session_output(self->tls);
        ssize_t n = bytes.len > 0 ? send(self->dial.fd, bytes.data, bytes.len, MSG_NOSIGNAL) : 0;
        (void)n; /* it may be cut already */
    }
    grpc_dial_close(&self->dial);
    tls_session_destroy(&self->tls);
    grpc_session_destroy(&self->session);
    byte_queue_deinit(&self->out);
}

void grpc_connection_deinit(grpc_connection_t *self)
{
    hang_up(self);
    free(self->trouble);
    self->trouble = NULL;
    grpc_endpoint_deinit(&self->endpoint);
}

void grpc_connection_close(grpc_connection_t *self, const char *reason)
{
    char *copy = xstrdup(reason); /* it may be self->broken */
    hang_up(self);
    self->state = GRPC_DISCONNECTED;
    self->broken[0] = 0;
    self->is_denied = false;
    self->cfg->on_lost(self->cfg->arg, self, copy);
    free(copy);
}

/* strerror's texts begin with a capital letter, which they do not need behind an address. */
static void note_trouble(grpc_connection_t *self, const char *reason)
{
    free(self->trouble);
    self->trouble = xstrdup(reason);
    if (self->trouble[0] != 0 && islower((unsigned char)self->trouble[1])) {
        self->trouble[0] = (char)tolower((unsigned char)self->trouble[0]);
    }
    if (self->failures == 0) {
        self->failing_since_ms = grpc_now_ms();
    }
}

static void dial_failed(grpc_connection_t *self, const char *reason)
{
    note_trouble(self, reason);
    self->is_refused = false;
    self->is_hopeless = false;
    self->is_rejected = false;
    self->stranger = GRPC_PROTOCOL_EXPECTED;
    self->retry_at_ms =
        grpc_now_ms() + (int64_t)backoff_delay(self->failures++, BACKOFF_FIRST_MS, BACKOFF_MAX_MS);
    grpc_connection_close(self, reason);
}

static void lose(grpc_connection_t *self, const char *reason)
{
    if (self->state == GRPC_CONNECTED) {
        /* Not at once: it may be a server that closes every connection it has accepted. */
        self->retry_at_ms = grpc_now_ms() + BACKOFF_FIRST_MS;
        grpc_connection_close(self, reason);
    } else {
        dial_failed(self, reason);
    }
}

/* The server is no gRPC server. */
static void meet_stranger(grpc_connection_t *self, grpc_protocol_t stranger)
{
    dial_failed(self, grpc_sniff_reason(stranger));
    self->stranger = stranger;
    self->is_refused = true;
    self->is_hopeless = true;
}

static const char mute_reason[] = "closes the connection without an answer";

/* Before anything was agreed on. Mostly the server has TLS and the endpoint none, or the other way round; or the server
 * has more connections than it takes. */
static void lose_mute(grpc_connection_t *self)
{
    if (self->tls != NULL && self->state == GRPC_HANDSHAKE) {
        dial_failed(self,
                    "closes the connection after the TLS handshake; see its log for the reason");
    } else if (self->stranger != GRPC_PROTOCOL_EXPECTED) {
        meet_stranger(self, self->stranger); /* it has said so */
    } else {
        self->is_mute = true;
        dial_failed(self, mute_reason);
    }
}

/* Certificates do not become right by trying again; a server whose own files are damaged gets others. */
static void lose_tls(grpc_connection_t *self)
{
    char *reason = xstrdup(tls_session_error(self->tls)); /* outlives the session */
    tls_failure_t failure = tls_session_failure(self->tls);
    if (self->state == GRPC_CONNECTED) {
        lose(self, reason);
    } else if (self->state == GRPC_SECURING && failure == TLS_FAILURE_NOT_TLS) {
        lose_mute(self);
    } else {
        dial_failed(self, reason);
        self->is_hopeless = failure != TLS_FAILURE_INTERNAL;
        self->is_rejected = failure == TLS_FAILURE_OWN_CERTIFICATE || failure == TLS_FAILURE_ALERT;
        self->is_refused = self->is_hopeless;
    }
    free(reason);
}

static bool has_tls(const grpc_connection_t *self)
{
    return self->endpoint.security == GRPC_SECURITY_TLS;
}

/* The other way than that of the endpoint. */
static void ask_otherwise(grpc_connection_t *self)
{
    slice_t question = grpc_sniff_probe(!has_tls(self));
    self->state = GRPC_ASKING;
    ssize_t n = send(self->dial.fd, question.data, question.len, MSG_NOSIGNAL);
    (void)n; /* what went wrong shows when the answer is read */
}

static void begin_http2(grpc_connection_t *self)
{
    self->session = grpc_session_new(self->endpoint.authority, has_tls(self));
    self->dial_deadline_ms = grpc_now_ms() + self->cfg->dial_timeout_ms;
    self->state = GRPC_HANDSHAKE;
}

/* When many clients come at once, handshakes take their time, at both ends. Who gave up as fast as elsewhere would only
 * have the server begin again, at the end of the line. */
static void begin_tls(grpc_connection_t *self)
{
    char *why = NULL;
    self->dial_deadline_ms = grpc_now_ms() + PATIENCE * self->cfg->dial_timeout_ms;
    grpc_tls_t *settings = self->cfg->tls;
    /* Only a handshake shows which secret a member has. */
    bool tries_candidate = settings->candidate != NULL && self->failures % 2 == 1;
    tls_files_t *files = tries_candidate ? settings->candidate : settings->files;
    self->credential = tries_candidate ? settings->last_number : settings->number;
    (void)tls_files_reload(files, &why); /* of damaged files the last good ones are used */
    free(why);
    self->tls = tls_session_connect_via(tls_files_context(files), self->endpoint.tls_name,
                                        settings->name, TLS_HTTP2);
    self->state = GRPC_SECURING;
    if (tls_session_state(self->tls) == TLS_FAILED) {
        lose_tls(self);
    }
}

static void on_dial_outcome(grpc_connection_t *self, int outcome, const char *reason)
{
    switch (outcome) {
    case 0:
        if (self->is_mute) {
            ask_otherwise(self);
        } else if (has_tls(self)) {
            begin_tls(self);
        } else {
            begin_http2(self);
        }
        break;
    case GRPC_DIAL_PENDING: self->state = GRPC_CONNECTING; break;
    default:
        dial_failed(self, reason);
        self->is_hopeless = outcome == GRPC_DIAL_HOPELESS;
        self->is_refused = self->is_hopeless || outcome == GRPC_DIAL_REFUSED;
        break;
    }
}

static void dial(grpc_connection_t *self, int64_t now_ms)
{
    const char *reason = NULL;
    self->dial_deadline_ms = now_ms + self->cfg->dial_timeout_ms;
    int outcome = grpc_dial_start(&self->dial, &self->endpoint, &reason);
    on_dial_outcome(self, outcome, reason);
}

/* ---- the socket ---- */

/* Whatever it is, the next attempt is an ordinary one. */
static void read_answer(grpc_connection_t *self)
{
    uint8_t data[16];
    ssize_t size = read(self->dial.fd, data, sizeof data);
    if (size < 0 && (errno == EINTR || errno == EAGAIN)) {
        return;
    }
    grpc_protocol_t stranger =
        grpc_sniff_probe_reply(!has_tls(self), slice(data, size > 0 ? (size_t)size : 0));
    self->is_mute = false;
    if (stranger != GRPC_PROTOCOL_EXPECTED) {
        meet_stranger(self, stranger);
    } else {
        dial_failed(self, mute_reason);
    }
}

static void lose_reading(grpc_connection_t *self, ssize_t size)
{
    if (self->state == GRPC_SECURING || self->state == GRPC_HANDSHAKE) {
        lose_mute(self);
        return;
    }
    char reason[128];
    snprintf(reason, sizeof reason, "error reading from server: %s",
             size == 0 ? "EOF" : strerror(errno));
    lose(self, reason);
}

/* Plain text of the server. False: the connection is gone. */
static bool take_text(grpc_connection_t *self, slice_t text)
{
    const char *reason = NULL;
    grpc_protocol_t stranger =
        self->state == GRPC_HANDSHAKE ? grpc_sniff(text.data, text.len) : GRPC_PROTOCOL_EXPECTED;
    if (stranger != GRPC_PROTOCOL_EXPECTED) {
        meet_stranger(self, stranger);
        return false;
    }
    if (grpc_session_feed(self->session, text.data, text.len, &reason) != 0) {
        lose(self, reason);
        return false;
    }
    self->has_goaway = grpc_session_draining(self->session);
    if (self->state == GRPC_HANDSHAKE && grpc_session_ready(self->session)) {
        self->state = GRPC_CONNECTED;
        self->failures = 0;
        if (self->tls != NULL) {
            grpc_tls_accepted(self->cfg->tls, self->credential);
        }
        free(self->trouble);
        self->trouble = NULL;
        self->stranger = GRPC_PROTOCOL_EXPECTED;
    }
    return true;
}

/* The same of what TLS has made of it. */
static bool take_secured(grpc_connection_t *self, slice_t bytes)
{
    uint8_t text[TLS_RECORD_BYTES];
    size_t size = 0;
    tls_session_receive(self->tls, bytes);
    if (self->state == GRPC_SECURING && tls_session_state(self->tls) == TLS_OPEN) {
        begin_http2(self);
    }
    while ((size = tls_session_read(self->tls, text, sizeof text)) > 0) {
        if (!take_text(self, slice(text, size))) {
            return false;
        }
    }
    switch (tls_session_state(self->tls)) {
    case TLS_FAILED: lose_tls(self); return false;
    case TLS_ENDED: lose_reading(self, 0); return false;
    default: return true;
    }
}

static void read_socket(grpc_connection_t *self)
{
    uint8_t data[READ_BYTES];
    for (int i = 0; i < READS_PER_TURN; i++) {
        ssize_t size = read(self->dial.fd, data, sizeof data);
        if (size < 0 && errno == EINTR) {
            continue;
        }
        if (size < 0 && errno == EAGAIN) {
            return;
        }
        if (size <= 0) {
            lose_reading(self, size);
            return;
        }
        self->heard_at_ms = grpc_now_ms();
        self->pinged = false;
        slice_t bytes = slice(data, (size_t)size);
        bool is_there = self->tls != NULL ? take_secured(self, bytes) : take_text(self, bytes);
        if (!is_there || (size_t)size < sizeof data) {
            return;
        }
    }
}

/* What goes to the socket next; none: there is nothing. */
static slice_t next_output(grpc_connection_t *self)
{
    if (self->session != NULL) {
        grpc_session_output(self->session, &self->out, WRITE_BYTES);
    }
    if (self->tls == NULL) {
        return byte_queue_slice(&self->out);
    }
    if (tls_session_output(self->tls).len == 0) {
        tls_session_write(self->tls, byte_queue_slice(&self->out));
        byte_queue_take(&self->out, byte_queue_len(&self->out));
    }
    return tls_session_output(self->tls);
}

void grpc_connection_flush(grpc_connection_t *self)
{
    while ((self->session != NULL || self->tls != NULL) && self->broken[0] == 0) {
        slice_t bytes = next_output(self);
        if (bytes.len == 0) {
            return;
        }
        ssize_t n = send(self->dial.fd, bytes.data, bytes.len, MSG_NOSIGNAL);
        if (n < 0 && errno == EAGAIN) {
            return;
        }
        if (n < 0 && errno != EINTR) {
            snprintf(self->broken, sizeof self->broken, "error writing to server: %s",
                     strerror(errno));
        }
        if (n > 0 && self->tls != NULL) {
            tls_session_sent(self->tls, (size_t)n);
        } else if (n > 0) {
            byte_queue_take(&self->out, (size_t)n);
        }
    }
}

static bool has_output(const grpc_connection_t *self)
{
    return byte_queue_len(&self->out) > 0 ||
           (self->tls != NULL && tls_session_output(self->tls).len > 0);
}

struct pollfd grpc_connection_pollfd(grpc_connection_t *self)
{
    struct pollfd result = {.fd = self->dial.fd};
    if (self->state == GRPC_CONNECTING) {
        result.events = POLLOUT;
    } else if (self->state != GRPC_DISCONNECTED) {
        grpc_connection_flush(self);
        result.events = has_output(self) ? POLLIN | POLLOUT : POLLIN;
    }
    return result;
}

void grpc_connection_process(grpc_connection_t *self, short revents)
{
    if (self->state == GRPC_CONNECTING) {
        const char *reason = NULL;
        int outcome = grpc_dial_continue(&self->dial, &reason);
        on_dial_outcome(self, outcome, reason);
    } else if (self->state == GRPC_ASKING) {
        read_answer(self);
    } else if (self->state != GRPC_DISCONNECTED && (revents & ~POLLOUT) != 0) {
        read_socket(self);
    }
}

/* ---- time ---- */

static int64_t keepalive_due_ms(const grpc_connection_t *self)
{
    if (self->state != GRPC_CONNECTED || self->cfg->keepalive_time_ms <= 0 ||
        grpc_session_calls(self->session) == 0) {
        return INT64_MAX;
    }
    return self->pinged ? self->pinged_at_ms + self->cfg->keepalive_timeout_ms
                        : self->heard_at_ms + self->cfg->keepalive_time_ms;
}

static bool is_dialling(const grpc_connection_t *self)
{
    return self->state != GRPC_DISCONNECTED && self->state != GRPC_CONNECTED;
}

static const char *why_no_answer(const grpc_connection_t *self)
{
    if (self->dial.check_us) {
        return "the name server has not answered yet";
    }
    return self->state == GRPC_CONNECTING ? "no answer" : "accepts connections and does not answer";
}

const char *grpc_connection_trouble(const grpc_connection_t *self)
{
    if (self->trouble != NULL) {
        return self->trouble;
    }
    return is_dialling(self) ? why_no_answer(self) : NULL;
}

void grpc_connection_tick(grpc_connection_t *self, int64_t now_ms, bool wanted)
{
    if (self->broken[0] != 0 && is_dialling(self)) {
        lose_mute(self);
    } else if (self->broken[0] != 0) {
        lose(self, self->broken);
    }
    if (self->dial.check_us) {
        grpc_connection_process(self, 0);
    }
    if (is_dialling(self) && now_ms >= self->dial_deadline_ms) {
        self->is_mute = self->state == GRPC_SECURING; /* it may wait for the end of a line */
        dial_failed(self, why_no_answer(self));
    }
    if (now_ms >= keepalive_due_ms(self)) {
        if (self->pinged) {
            lose(self, "keepalive ping failed to receive ACK within timeout");
        } else {
            self->pinged = true;
            self->pinged_at_ms = now_ms;
            grpc_session_ping(self->session);
        }
    }
    /* A draining connection is left when its last call ended. */
    if (grpc_connection_is_draining(self) && grpc_session_calls(self->session) == 0) {
        lose(self, "the server closes the connection");
    }
    if (self->state == GRPC_DISCONNECTED && wanted && now_ms >= self->retry_at_ms) {
        dial(self, now_ms);
    }
}

int64_t grpc_connection_due_ms(const grpc_connection_t *self, bool wanted)
{
    if (self->broken[0] != 0) {
        return 0;
    }
    if (self->dial.check_us) {
        return (int64_t)earlier(self->dial.check_us / 1000 + 1, (uint64_t)self->dial_deadline_ms);
    }
    if (is_dialling(self)) {
        return self->dial_deadline_ms;
    }
    if (self->state == GRPC_DISCONNECTED) {
        return wanted ? self->retry_at_ms : INT64_MAX;
    }
    return keepalive_due_ms(self);
}
