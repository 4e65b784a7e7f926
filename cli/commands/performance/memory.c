#include "cli/commands/performance/memory.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "client/grpc/grpc_dial_shell.h"
#include "net/tls/tls_stream_shell.h"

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

/* Sends the request, and reads until the server closes the connection. Returns NULL or an error. */
static const char *exchange(const cli_t *cli, stream_t *stream, slice_t unsent, buf_t *page)
{
    for (;;) {
        tls_state_t state = stream->tls ? tls_session_state(stream->tls) : TLS_OPEN;
        size_t taken = 0;
        stream_result_t sent = state == TLS_OPEN && unsent.len
                                   ? stream_write(stream, unsent, &taken)
                                   : stream_flush(stream);
        unsent = slice_skip(unsent, taken);
        if (state == TLS_FAILED) {
            return tls_session_error(stream->tls);
        }
        if (sent == STREAM_BROKEN) {
            return strerror(errno);
        }
        if (!wait_for(cli, stream->fd, sent == STREAM_BLOCKED ? POLLOUT : POLLIN)) {
            return "no answer";
        }
        if (stream_read(stream, page) == STREAM_BROKEN) {
            return state == TLS_HANDSHAKING ? "closes the connection without an answer" : NULL;
        }
    }
}

/* Fetches /metrics with HTTP/1.0, so that the server closes the connection after the page. Returns NULL, or an error
 * that the caller frees. */
static char *fetch(const cli_t *cli, tls_files_t *tls, const grpc_endpoint_t *endpoint, buf_t *page)
{
    grpc_dial_t link;
    grpc_dial_init(&link);
    const char *reason = dial(cli, &link, endpoint);
    stream_t stream = {.fd = link.fd};
    if (reason == NULL && tls != NULL) {
        stream.tls = tls_session_connect_via(tls_files_context(tls), endpoint->tls_name,
                                             cli->tls.name, TLS_HTTP1);
    }
    if (reason == NULL) {
        reason = exchange(cli, &stream, slice_str("GET /metrics HTTP/1.0\r\n\r\n"), page);
    }
    char *text = reason != NULL ? xstrdup(reason) : NULL;
    tls_session_destroy(&stream.tls);
    grpc_dial_close(&link);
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
