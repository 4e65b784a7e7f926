#include "cli/commands/console/console_relay.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"

enum {
    CHUNK_BYTES = 65536,
    /* For the head, for connecting, and for closing. A response has no limit, because it may be an event stream. */
    STEP_TIMEOUT_MS = 10000,
    KEEPALIVE_S = 5,
};

static void enter(console_relay_t *self, console_relay_state_t state)
{
    self->state = state;
    self->deadline_ms =
        state == CONSOLE_RELAY_FLUSHING ? INT64_MAX : cli_now_ms() + STEP_TIMEOUT_MS;
}

void console_relay_init(console_relay_t *self, int fd, const console_members_t *members,
                        const char *prefix)
{
    *self = (console_relay_t){.members = members, .prefix = prefix, .browser.fd = fd};
    grpc_dial_init(&self->dial);
    enter(self, CONSOLE_RELAY_READING_HEAD);
}

static void close_upstream(console_relay_t *self)
{
    tls_session_destroy(&self->upstream.tls);
    grpc_dial_close(&self->dial);
    byte_queue_deinit(&self->to_member);
    self->request.body_bytes = 0;
    enter(self, CONSOLE_RELAY_FLUSHING);
}

void console_relay_deinit(console_relay_t *self)
{
    close_upstream(self);
    byte_queue_deinit(&self->to_browser);
    close(self->browser.fd);
}

static stream_result_t send_queue(stream_t *stream, byte_queue_t *queue)
{
    size_t taken = 0;
    stream_result_t result = byte_queue_len(queue) > 0
                                 ? stream_write(stream, byte_queue_slice(queue), &taken)
                                 : stream_flush(stream);
    byte_queue_take(queue, taken);
    return result;
}

/* ---- the member's side ---- */

/* If the member has not responded, only a page gets an error. Scripts see a closed connection, as they would without
 * a proxy: an EventSource reconnects after that, but gives up after an error status. */
static void finish(console_relay_t *self, const char *reason)
{
    if (!self->has_response && self->request.is_page) {
        buf_t response = {0};
        char *text = xasprintf("Cannot reach %s: %s. Reload this page to retry.",
                               self->member->endpoint.text, reason);
        console_request_refuse(503, text, &response);
        byte_queue_append(&self->to_browser, response.data, response.len);
        buf_deinit(&response);
        free(text);
    }
    close_upstream(self);
}

static void on_dial(console_relay_t *self, int outcome, const char *reason)
{
    if (outcome != 0) {
        if (outcome != GRPC_DIAL_PENDING) {
            finish(self, reason);
        }
        return;
    }
    int fd = self->upstream.fd = self->dial.fd;
    /* Otherwise an event stream would stay open forever after the member's machine has lost power. */
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){KEEPALIVE_S}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){KEEPALIVE_S}, sizeof(int));
    if (self->member->has_tls) {
        grpc_tls_t *tls = &self->members->cli->tls;
        char *why = NULL;
        grpc_tls_reload(tls, cli_now_ms());
        (void)tls_files_reload(tls->files,
                               &why); /* a damaged file leaves the previous one in use */
        free(why);
        self->upstream.tls = tls_session_connect_via(
            tls_files_context(tls->files), self->member->endpoint.tls_name, tls->name, TLS_HTTP1);
    }
    enter(self, CONSOLE_RELAY_FORWARDING);
}

static void read_member(console_relay_t *self)
{
    if (stream_read(&self->upstream, byte_queue_end(&self->to_browser)) == STREAM_BROKEN) {
        finish(self, "the connection was closed");
    } else {
        self->has_response |= byte_queue_len(&self->to_browser) > 0;
    }
}

static void write_member(console_relay_t *self)
{
    tls_state_t state = self->upstream.tls ? tls_session_state(self->upstream.tls) : TLS_OPEN;
    /* After a failed write, the next read gets the member's last response, or the end of the connection. */
    if (state == TLS_OPEN) {
        self->deadline_ms = INT64_MAX;
        self->is_upstream_blocked = send_queue(&self->upstream, &self->to_member) == STREAM_BLOCKED;
    } else if (state == TLS_HANDSHAKING) {
        self->is_upstream_blocked = stream_flush(&self->upstream) == STREAM_BLOCKED;
    } else {
        finish(self, state == TLS_FAILED ? tls_session_error(self->upstream.tls)
                                         : "the connection was closed");
    }
}

/* After a failover, event streams must move too. A write keeps waiting for as long as its member responds to probes. */
static bool is_abandoned(const console_relay_t *self)
{
    return self->member != self->members->current &&
           (self->request.is_get || !self->member->has_console);
}

static void process_member(console_relay_t *self, short revents)
{
    if (cli_now_ms() >= self->deadline_ms || is_abandoned(self)) {
        finish(self, "no response");
    } else if (self->state == CONSOLE_RELAY_DIALING && (revents || self->dial.check_us)) {
        const char *reason = NULL;
        int outcome = grpc_dial_continue(&self->dial, &reason);
        on_dial(self, outcome, reason);
    } else if (revents & ~POLLOUT) {
        read_member(self);
    }
    if (self->state == CONSOLE_RELAY_FORWARDING) {
        write_member(self);
    }
}

/* ---- the browser's side ---- */

/* Discards what follows the body, because that would be a request that has not been checked. */
static void take_body(console_relay_t *self, slice_t bytes)
{
    size_t len =
        bytes.len < self->request.body_bytes ? bytes.len : (size_t)self->request.body_bytes;
    byte_queue_append(&self->to_member, bytes.data, len);
    self->request.body_bytes -= len;
}

/* The head accumulates in to_member, and is replaced there once it is complete. */
static void take_head(console_relay_t *self, slice_t bytes)
{
    size_t earlier_bytes = byte_queue_len(&self->to_member);
    byte_queue_append(&self->to_member, bytes.data, bytes.len);
    self->member = self->members->current;
    console_route_t route = {.prefix = self->prefix,
                             .authority = self->member->endpoint.authority,
                             .authorization = self->members->authorization};
    buf_t out = {0};
    console_verdict_t verdict =
        console_request_rewrite(&route, byte_queue_slice(&self->to_member), &self->request, &out);
    if (verdict == CONSOLE_REFUSE) {
        byte_queue_append(&self->to_browser, out.data, out.len);
        close_upstream(self);
    } else if (verdict == CONSOLE_FORWARD) {
        byte_queue_take(&self->to_member, byte_queue_len(&self->to_member));
        byte_queue_append(&self->to_member, out.data, out.len);
        take_body(self, slice_skip(bytes, self->request.head_bytes - earlier_bytes));
        enter(self, CONSOLE_RELAY_DIALING);
        const char *reason = NULL;
        int outcome = grpc_dial_start(&self->dial, &self->member->endpoint, &reason);
        on_dial(self, outcome, reason);
    }
    buf_deinit(&out);
}

static void read_browser(console_relay_t *self)
{
    uint8_t input[CHUNK_BYTES];
    ssize_t got = read(self->browser.fd, input, sizeof input);
    if (got > 0 && self->state == CONSOLE_RELAY_READING_HEAD) {
        take_head(self, slice(input, (size_t)got));
    } else if (got > 0) {
        take_body(self, slice(input, (size_t)got));
    } else if (got == 0 || (errno != EAGAIN && errno != EINTR)) {
        self->state = CONSOLE_RELAY_DONE;
    }
}

/* ---- polling ---- */

void console_relay_pollfds(const console_relay_t *self, struct pollfd fds[CONSOLE_RELAY_FDS])
{
    bool is_browser_behind = byte_queue_len(&self->to_browser) > 0;
    bool is_member_behind = self->request.body_bytes > 0 && byte_queue_len(&self->to_member) > 0;
    bool awaits_writable = self->state == CONSOLE_RELAY_DIALING || self->is_upstream_blocked;
    int browser = (is_member_behind ? 0 : POLLIN) | (is_browser_behind ? POLLOUT : 0);
    int member = (is_browser_behind ? 0 : POLLIN) | (awaits_writable ? POLLOUT : 0);
    fds[0] = (struct pollfd){.fd = self->browser.fd, .events = (short)browser};
    fds[1] = (struct pollfd){.fd = member ? self->dial.fd : -1, .events = (short)member};
}

bool console_relay_process(console_relay_t *self, const struct pollfd fds[CONSOLE_RELAY_FDS])
{
    if (fds[0].revents & ~POLLOUT) {
        read_browser(self);
    }
    if (self->state == CONSOLE_RELAY_DIALING || self->state == CONSOLE_RELAY_FORWARDING) {
        process_member(self, fds[1].revents);
    }
    stream_result_t sent = send_queue(&self->browser, &self->to_browser);
    if (self->state == CONSOLE_RELAY_FLUSHING && sent == STREAM_DONE) {
        (void)shutdown(self->browser.fd, SHUT_WR);
        enter(self, CONSOLE_RELAY_DRAINING);
    }
    return self->state != CONSOLE_RELAY_DONE && sent != STREAM_BROKEN &&
           cli_now_ms() < self->deadline_ms;
}
