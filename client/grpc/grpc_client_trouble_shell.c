/* Reports why no endpoint can be reached, and decides how long calls wait for one. */
#include "client/grpc/grpc_client_private_shell.h"

#define TROUBLE_MS 1000 /* a shorter outage, such as a restart, is not reported */

bool grpc_client_trouble(const grpc_client_t *self, size_t i, grpc_trouble_t *trouble)
{
    const grpc_connection_t *connection = &self->connections[i];
    *trouble = (grpc_trouble_t){
        .endpoint = connection->endpoint.text,
        .reason = grpc_connection_trouble(connection),
        .is_zmtp = connection->stranger == GRPC_PROTOCOL_ZMTP,
        .is_refused = connection->is_refused,
        .is_hopeless = connection->is_hopeless,
        .is_rejected = connection->is_rejected,
        .has_goaway = connection->has_goaway,
    };
    return trouble->reason != NULL;
}

void grpc_client_report_trouble(grpc_client_t *self)
{
    if (!self->trouble_is_told && self->on_trouble != NULL) {
        self->trouble_is_told = true;
        self->on_trouble(self->arg, self);
    }
}

int64_t grpc_client_failing_ms(const grpc_client_t *self, int64_t now, int64_t *limit_p)
{
    int64_t since = 0;
    bool refused = true;
    bool hopeless = true;
    *limit_p = 0;
    for (size_t i = 0; i < self->connections_n; i++) {
        const grpc_connection_t *connection = &self->connections[i];
        if (connection->failures == 0) {
            return -1;
        }
        refused &= connection->is_refused;
        hopeless &= connection->is_hopeless;
        since = connection->failing_since_ms > since ? connection->failing_since_ms : since;
    }
    *limit_p = hopeless && self->hopeless_ms > 0 ? self->hopeless_ms
               : refused                         ? self->refused_ms
                                                 : 0;
    return now - since;
}

void grpc_client_check_trouble(grpc_client_t *self, int64_t now)
{
    int64_t limit = 0;
    int64_t ms = grpc_client_failing_ms(self, now, &limit);
    self->trouble_is_told &= ms >= 0;
    if (self->waiting_n == 0 || ms < 0) {
        return;
    }
    if (ms >= TROUBLE_MS) {
        grpc_client_report_trouble(self);
    }
    if (limit <= 0 || ms < limit) {
        return;
    }
    grpc_stream_t *stream = NULL;
    TAILQ_FOREACH (stream, &self->streams, link) {
        if (stream->call.stream_id == 0 && stream->cfg.timeout_ms != GRPC_NO_TIMEOUT) {
            stream->deadline_ms = now;
            self->next_deadline_ms = now;
        }
    }
}
