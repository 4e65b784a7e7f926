#include "cli/commands/performance/memory.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "client/grpc/grpc_dial_shell.h"
#include "net/tls/tls_session.h"

static const char metric[] = "process_resident_memory_bytes";

/* Polls `fd`. Returns false if the command's timeout expires. */
static bool wait_for(const cli_t *cli, int fd, short events)
{
    struct pollfd item = {.fd = fd, .events = events};
    int rc = 0;
    do {
        rc = poll(&item, 1, (int)cli_command_timeout_ms(cli));
    } while (rc < 0 && errno == EINTR);
    return rc > 0;
}

/* Connects. Returns NULL or an error. */
static const char *dial(const cli_t *cli, grpc_dial_t *self, const grpc_endpoint_t *endpoint)
{
    const char *reason = "no answer";
    int rc = grpc_dial_start(self, endpoint, &reason);
    while (rc == GRPC_DIAL_PENDING) {
        if (self->check_us > self->started_us + (uint64_t)cli_command_timeout_ms(cli) * 1000) {
            return "the name server has not answered yet";
        }
        if (self->check_us) {
            (void)poll(NULL, 0, clock_poll_ms(self->check_us));
        } else if (!wait_for(cli, self->fd, POLLOUT)) {
            return "no answer";
        }
        rc = grpc_dial_continue(self, &reason);
    }
    return rc == 0 ? NULL : reason;
}

/* An HTTP connection, which uses TLS unless `tls` is NULL. */
typedef struct {
    const cli_t *cli;
    grpc_dial_t dial;
    tls_session_t *tls;
} metrics_connection_t;

/* Sends all bytes. Returns NULL or an error. */
static const char *send_all(const metrics_connection_t *self, slice_t bytes)
{
    while (bytes.len > 0) {
        if (!wait_for(self->cli, self->dial.fd, POLLOUT)) {
            return "no answer";
        }
        ssize_t n = send(self->dial.fd, bytes.data, bytes.len, MSG_NOSIGNAL);
        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            return strerror(errno);
        }
        bytes = slice_skip(bytes, n > 0 ? (size_t)n : 0);
    }
    return NULL;
}

static const char *send_tls_output(const metrics_connection_t *self)
{
    slice_t bytes = tls_session_output(self->tls);
    const char *reason = send_all(self, bytes);
    tls_session_sent(self->tls, bytes.len);
    return reason;
}

enum { CHUNK_BYTES = 16384 };

/* Reads once and appends the plaintext to `page`. Sets *is_over_p at the end of the stream. Returns NULL or an
 * error. */
static const char *receive(const metrics_connection_t *self, buf_t *page, bool *is_over_p)
{
    uint8_t chunk[CHUNK_BYTES];
    if (!wait_for(self->cli, self->dial.fd, POLLIN)) {
        return "no answer";
    }
    ssize_t got = read(self->dial.fd, chunk, sizeof chunk);
    *is_over_p = got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR);
    if (got <= 0) {
        return NULL;
    }
    if (self->tls == NULL) {
        buf_append(page, chunk, (size_t)got);
        return NULL;
    }
    size_t size = 0;
    tls_session_receive(self->tls, slice(chunk, (size_t)got));
    while ((size = tls_session_read(self->tls, buf_reserve(page, CHUNK_BYTES), CHUNK_BYTES)) > 0) {
        buf_advance(page, size);
    }
    const char *reason = send_tls_output(self);
    return tls_session_state(self->tls) == TLS_FAILED ? tls_session_error(self->tls) : reason;
}

static const char *handshake(const metrics_connection_t *self, buf_t *page)
{
    bool is_over = false;
    const char *reason = send_tls_output(self);
    while (reason == NULL && tls_session_state(self->tls) == TLS_HANDSHAKING) {
        reason = receive(self, page, &is_over);
        reason = reason == NULL && is_over ? "closes the connection without an answer" : reason;
    }
    return reason;
}

/* Fetches /metrics with HTTP/1.0, so that the server closes the connection after the page. Returns NULL, or an error
 * that the caller frees. */
static char *fetch(const cli_t *cli, tls_files_t *tls, const grpc_endpoint_t *endpoint, buf_t *page)
{
    static const char request[] = "GET /metrics HTTP/1.0\r\n\r\n";
    metrics_connection_t link = {.cli = cli};
    grpc_dial_init(&link.dial);
    const char *reason = dial(cli, &link.dial, endpoint);
    if (reason == NULL && tls != NULL) {
        link.tls = tls_session_connect_via(tls_files_context(tls), endpoint->tls_name,
                                           cli->tls.name, TLS_HTTP1);
        reason = handshake(&link, page);
    }
    if (reason == NULL && tls != NULL) {
        tls_session_write(link.tls, slice_str(request));
        reason = send_tls_output(&link);
    } else if (reason == NULL) {
        reason = send_all(&link, slice_str(request));
    }
    bool is_over = false;
    while (reason == NULL && !is_over) {
        reason = receive(&link, page, &is_over);
    }
    char *text = reason != NULL ? xstrdup(reason) : NULL;
    tls_session_destroy(&link.tls);
    grpc_dial_close(&link.dial);
    return text;
}

/* Like fetch, choosing TLS by the same rule as grpc_client. */
static char *fetch_from(cli_t *cli, const grpc_endpoint_t *endpoint, buf_t *page)
{
    char *error = NULL;
    bool has_tls = endpoint->security == GRPC_SECURITY_TLS ||
                   (endpoint->security == GRPC_SECURITY_BY_SETTINGS && cli->tls.is_wanted);
    tls_files_t *tls = has_tls ? grpc_tls_files(&cli->tls, &error) : NULL;
    return error != NULL ? error : fetch(cli, tls, endpoint, page);
}

static double find_metric(const char *page)
{
    const char *line = strstr(page, "\nprocess_resident_memory_bytes ");
    return line != NULL ? strtod(line + sizeof metric, NULL) : 0;
}

double memory_of_server(cli_t *cli, const char *endpoint)
{
    grpc_endpoint_t address;
    buf_t page = {0};
    int rc = grpc_endpoint_parse(endpoint, &address);
    char *reason = rc != 0 ? xstrdup(grpc_endpoint_reason(rc)) : fetch_from(cli, &address, &page);
    if (rc == 0) {
        grpc_endpoint_deinit(&address);
    }
    char *text = buf_take_text(&page);
    double bytes = reason == NULL ? find_metric(text) : 0;
    free(text);
    if (reason != NULL) {
        fprintf(cli->out, "fetch error: %s\n", reason);
    } else if (bytes <= 0) {
        fprintf(cli->out, "could not find: %s\n", metric);
    }
    free(reason);
    return bytes;
}
