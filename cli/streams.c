#include "cli/streams.h"

#include <limits.h>
#include <stdlib.h>

#include "base/xalloc.h"

static void discard(void *arg, const uint8_t *message, size_t size)
{
    (void)arg;
    (void)message;
    (void)size;
}

grpc_stream_t *streams_start(grpc_client_t *client, const ProtobufCMessage *request,
                             grpc_stream_cfg_t cfg)
{
    cfg.on_message = cfg.on_message ? cfg.on_message : discard;
    grpc_stream_t *stream = grpc_client_start(client, &cfg);
    grpc_stream_send_message(stream, request);
    grpc_stream_close_send(stream);
    return stream;
}

typedef struct {
    streams_receive_t *receive;
    void *arg;
    grpc_status_t *status;
    bool is_canceled, is_done, has_failed;
} streams_reader_t;

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    streams_reader_t *self = arg;
    self->is_canceled = self->is_canceled || !self->receive(self->arg, message, size);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    streams_reader_t *self = arg;
    self->is_done = true;
    self->has_failed = !self->is_canceled && status->code != GRPC_OK;
    if (self->has_failed) {
        grpc_status_set(self->status, status->code, status->message);
        self->status->unprocessed = status->unprocessed;
    }
}

int streams_read(grpc_client_t *client, const char *path, const ProtobufCMessage *request,
                 int64_t timeout_ms, streams_receive_t *receive, void *arg, grpc_status_t *status)
{
    streams_reader_t self = {.receive = receive, .arg = arg, .status = status};
    grpc_stream_t *stream = streams_start(client, request,
                                          (grpc_stream_cfg_t){.path = path,
                                                              .timeout_ms = timeout_ms,
                                                              .on_message = on_message,
                                                              .on_done = on_done,
                                                              .arg = &self});
    while (!self.is_done && !self.is_canceled) {
        grpc_client_run(client, -1);
    }
    if (!self.is_done) {
        grpc_stream_cancel(stream);
    }
    return self.has_failed;
}

void streams_poll(grpc_client_t *const *clients, size_t clients_n, struct pollfd *others,
                  size_t others_n, int64_t wait_ms)
{
    size_t count = others_n;
    for (size_t i = 0; i < clients_n; i++) {
        count += grpc_client_pollfd_count(clients[i]);
    }
    struct pollfd *fds = xcalloc(count, sizeof *fds);
    for (size_t i = 0; i < others_n; i++) {
        fds[i] = others[i];
    }
    for (size_t i = 0, at = others_n; i < clients_n; at += grpc_client_pollfd_count(clients[i++])) {
        grpc_client_pollfds(clients[i], &fds[at]);
        wait_ms = streams_sooner(wait_ms, grpc_client_wait_ms(clients[i]));
    }
    bool is_ready = poll(fds, count, wait_ms < INT_MAX ? (int)wait_ms : INT_MAX) > 0;
    for (size_t i = 0, at = others_n; i < clients_n; at += grpc_client_pollfd_count(clients[i++])) {
        grpc_client_process(clients[i], is_ready ? &fds[at] : NULL);
    }
    for (size_t i = 0; i < others_n; i++) {
        others[i].revents = (short)(is_ready ? fds[i].revents : 0);
    }
    free(fds);
}
