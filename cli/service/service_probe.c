#include "cli/service/service_probe.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "client/native/connection/client_lookup_shell.h"
#include "net/connect_shell.h"
#include "net/tls/tls_stream_shell.h"
#include "base/time/time_units.h"

enum { CHUNK_BYTES = 16384 };

struct service_probe {
    http_probe_target_t target;
    bool is_http;
    int64_t timeout_ms;
    tls_context_t *tls;
    int cancel_fd;
    pthread_t thread;
    bool has_thread;
    atomic_bool is_finished;
    /* Only the check's thread uses these, until is_finished is set. */
    uint64_t end_us;
    /* A lookup that outlasts its check is left to the next one. Slow DNS would otherwise use up the lookup threads,
     * which libquoral needs to reach the members. */
    client_lookup_t *lookup;
    char failure[192];
    int status;
};

/* ---- waiting and failing; a function that returns false has stored the reason ---- */

static bool fail(service_probe_t *self, const char *prefix, const char *reason)
{
    snprintf(self->failure, sizeof self->failure, "%s%s", prefix, reason);
    return false;
}

/* Waits until `fd` is ready. Returns false at `end_us`, or when the check is canceled. */
static bool wait_for(service_probe_t *self, int fd, short events, uint64_t end_us, const char *what)
{
    struct pollfd items[] = {{.fd = fd, .events = events},
                             {.fd = self->cancel_fd, .events = POLLIN}};
    while (clock_monotonic_us() < end_us && !items[1].revents) {
        if (poll(items, 2, clock_poll_ms(end_us)) > 0 && !items[1].revents) {
            return true;
        }
    }
    char limit[GO_DURATION_BYTES];
    go_format_duration(self->timeout_ms * NS_PER_MS, limit);
    snprintf(self->failure, sizeof self->failure, "timed out after %s while %s", limit, what);
    return false;
}

/* ---- connecting ---- */

static bool resolve(service_probe_t *self, struct addrinfo **addresses_p)
{
    if (!self->lookup) {
        self->lookup = client_lookup_new(self->target.host, "0", addresses_p);
    }
    if (self->lookup) {
        if (!wait_for(self, client_lookup_fd(self->lookup), POLLIN, self->end_us,
                      "resolving the host name")) {
            return false;
        }
        *addresses_p = client_lookup_take(self->lookup);
        client_lookup_destroy(&self->lookup);
    }
    return *addresses_p || fail(self, "cannot resolve ", self->target.host);
}

static bool wait_until_connected(service_probe_t *self, int fd, uint64_t end_us)
{
    if (!wait_for(self, fd, POLLOUT, end_us, "connecting")) {
        return false;
    }
    int error = connect_finish(fd);
    return error == 0 || fail(self, "cannot connect: ", strerror(error));
}

/* Returns a socket, or -1. Each address gets an equal share of the remaining time, so that a silent one does not hide
 * the others. */
static int connect_to(service_probe_t *self, struct addrinfo *addresses, uint16_t port)
{
    uint64_t left = 0;
    for (const struct addrinfo *address = addresses; address; address = address->ai_next) {
        left++;
    }
    fail(self, "cannot connect: ", strerror(EAFNOSUPPORT));
    for (struct addrinfo *address = addresses; address; address = address->ai_next, left--) {
        if (address->ai_family == AF_INET6) {
            ((struct sockaddr_in6 *)(void *)address->ai_addr)->sin6_port = htons(port);
        } else {
            ((struct sockaddr_in *)(void *)address->ai_addr)->sin_port = htons(port);
        }
        uint64_t now_us = clock_monotonic_us();
        uint64_t share_us = now_us < self->end_us ? (self->end_us - now_us) / left : 0;
        int fd = connect_begin(address->ai_addr, address->ai_addrlen);
        if (fd >= 0 && wait_until_connected(self, fd, now_us + share_us)) {
            return fd;
        }
        if (fd >= 0) {
            close(fd);
        } else if (fd == CONNECT_FAILED) {
            fail(self, "cannot connect: ", strerror(errno));
        } else if (errno != EAFNOSUPPORT) {
            fail(self, "cannot create a socket: ", strerror(errno));
        }
    }
    return -1;
}

/* ---- HTTP ---- */

/* Reads once, and passes the plaintext to `http`. */
static bool receive(service_probe_t *self, stream_t *stream, http_probe_t *http,
                    http_probe_result_t *result_p)
{
    buf_t text = {0};
    bool is_closed = stream_read(stream, &text) == STREAM_BROKEN;
    int error = is_closed ? errno : 0;
    if (text.len > 0) {
        *result_p = http_probe_receive(http, buf_slice(&text));
    }
    buf_deinit(&text);
    if (error) {
        return fail(self, "cannot read: ", strerror(error));
    }
    tls_state_t state = stream->tls ? tls_session_state(stream->tls) : TLS_OPEN;
    if (*result_p == HTTP_PROBE_MORE && state == TLS_FAILED) {
        return fail(self, "", tls_session_error(stream->tls));
    }
    if (*result_p == HTTP_PROBE_MORE && (is_closed || state == TLS_ENDED)) {
        *result_p = http_probe_closed(http);
    }
    return true;
}

/* Sends one request and reads its response. */
static http_probe_result_t exchange(service_probe_t *self, stream_t *stream, http_probe_t *http)
{
    buf_t request = {0};
    http_probe_request(http, &request);
    slice_t unsent = buf_slice(&request);
    http_probe_result_t result = HTTP_PROBE_MORE;
    bool is_ok = true;
    while (is_ok && result == HTTP_PROBE_MORE) {
        bool is_open = !stream->tls || tls_session_state(stream->tls) != TLS_HANDSHAKING;
        size_t taken = 0;
        stream_result_t sent =
            is_open && unsent.len ? stream_write(stream, unsent, &taken) : stream_flush(stream);
        unsent = slice_skip(unsent, taken);
        /* After a failed write, the read reports the reason, such as a TLS alert. */
        is_ok = wait_for(self, stream->fd, sent == STREAM_BLOCKED ? POLLOUT : POLLIN, self->end_us,
                         is_open ? "waiting for the response" : "waiting for the TLS handshake") &&
                receive(self, stream, http, &result);
    }
    buf_deinit(&request);
    if (result == HTTP_PROBE_FAILED) {
        fail(self, "", http->failure);
    }
    return is_ok ? result : HTTP_PROBE_FAILED;
}

/* ---- one check ---- */

static bool check(service_probe_t *self, struct addrinfo *addresses)
{
    http_probe_t http;
    http_probe_init(&http, &self->target);
    http_probe_result_t result = HTTP_PROBE_REDIRECTED;
    while (result == HTTP_PROBE_REDIRECTED) {
        stream_t stream = {.fd = connect_to(self, addresses, http.target.port)};
        if (stream.fd < 0) {
            result = HTTP_PROBE_FAILED;
            break;
        }
        if (http.target.is_tls) {
            stream.tls = tls_session_connect(self->tls, http.target.host, TLS_HTTP1);
        }
        result = self->is_http ? exchange(self, &stream, &http) : HTTP_PROBE_PASSED;
        uint8_t scratch[CHUNK_BYTES];
        stream_close(&stream, scratch, sizeof scratch);
    }
    self->status = http.has_head ? http.response.status : 0;
    http_probe_deinit(&http);
    return result == HTTP_PROBE_PASSED;
}

static void finish(service_probe_t *self)
{
    self->is_finished = true;
    kill(getpid(), SIGCHLD);
}

static void *run_check(void *arg)
{
    service_probe_t *self = arg;
    struct addrinfo *addresses = NULL;
    if (resolve(self, &addresses) && check(self, addresses)) {
        self->failure[0] = '\0';
    }
    free(addresses);
    finish(self);
    return NULL;
}

/* ---- the owner's side ---- */

service_probe_t *service_probe_new(http_probe_target_t *target, bool is_http, int64_t timeout_ms,
                                   char **error_p)
{
    service_probe_t *self = xcalloc(1, sizeof *self);
    self->target = *target;
    *target = (http_probe_target_t){0};
    self->is_http = is_http;
    self->timeout_ms = timeout_ms;
    self->cancel_fd = eventfd(0, EFD_CLOEXEC);
    *error_p = self->cancel_fd < 0 ? xstrdup(strerror(errno)) : NULL;
    if (is_http && !*error_p) {
        /* As in Kubernetes, the certificate is not verified: it rarely names the local address, and the check sends no
         * secrets. An http URL needs the context too, because it can redirect to https. */
        self->tls = tls_context_new(&(tls_cfg_t){.verifies = false}, error_p);
    }
    if (*error_p) {
        service_probe_destroy(&self);
    }
    return self;
}

static void join(service_probe_t *self)
{
    if (self->has_thread) {
        pthread_join(self->thread, NULL);
        self->has_thread = false;
    }
}

void service_probe_destroy(service_probe_t **self_p)
{
    service_probe_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    if (self->cancel_fd >= 0) {
        (void)eventfd_write(self->cancel_fd, 1);
        join(self);
        close(self->cancel_fd);
    }
    client_lookup_destroy(&self->lookup);
    tls_context_unref(&self->tls);
    http_probe_target_deinit(&self->target);
    free(self);
}

void service_probe_start(service_probe_t *self)
{
    self->end_us = clock_monotonic_us() + (uint64_t)self->timeout_ms * US_PER_MS;
    self->status = 0;
    int error = pthread_create(&self->thread, NULL, run_check, self);
    self->has_thread = error == 0;
    if (error) {
        fail(self, "cannot start a thread: ", strerror(error));
        finish(self);
    }
}

const char *service_probe_take_result(service_probe_t *self)
{
    if (!atomic_exchange(&self->is_finished, false)) {
        return NULL;
    }
    join(self);
    return self->failure;
}

int service_probe_status(const service_probe_t *self)
{
    return self->status;
}
