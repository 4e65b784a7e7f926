#include "client/native/workers/client_scope.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_address.h"
#include "messages/field_numbers.h"

enum { RETRY_US = 1000000 };

/* Returns false if the Member is malformed. */
static bool read_member(slice_t member, client_scope_kind_t *kind)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&member, &field)) == 0) {
        bool is_url = field.type == WIRE_LEN && (field.number == PB_MEMBER_PEER_URLS ||
                                                 field.number == PB_MEMBER_CLIENT_URLS);
        if (is_url && *kind != CLIENT_SCOPE_NETWORK) {
            char *url = xstrndup((const char *)field.data.data, field.data.len);
            *kind = client_address_is_loopback(url) ? CLIENT_SCOPE_LOOPBACK : CLIENT_SCOPE_NETWORK;
            free(url);
        }
    }
    return rc == WIRE_END;
}

client_scope_kind_t client_scope_read(slice_t response)
{
    client_scope_kind_t kind = CLIENT_SCOPE_UNKNOWN;
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&response, &field)) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_MEMBER_LIST_RESPONSE_MEMBERS &&
            !read_member(field.data, &kind)) {
            return CLIENT_SCOPE_UNKNOWN;
        }
    }
    return rc == WIRE_END ? kind : CLIENT_SCOPE_UNKNOWN;
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_scope_t *self = call->owner;
    self->kind = call->code == GRPC_OK ? client_scope_read(call->answer) : CLIENT_SCOPE_UNKNOWN;
    self->ask_us = now_us + RETRY_US;
}

void client_scope_step(client_scope_t *self, client_session_t *session, uint64_t now_us,
                       uint64_t *deadline_us)
{
    if (self->kind != CLIENT_SCOPE_UNKNOWN) {
        return;
    }
    if (now_us >= self->ask_us) {
        self->ask_us = DEADLINE_NONE;
        buf_deinit(&self->call.body);
        self->call = (client_call_t){.method = "etcdserverpb.Cluster/MemberList",
                                     .is_repeatable = true,
                                     .deadline_us = now_us + CLIENT_QUESTION_US,
                                     .on_done = on_done,
                                     .owner = self};
        buf_field_u64(&self->call.body, PB_MEMBER_LIST_REQUEST_LINEARIZABLE, true);
        client_session_call(session, &self->call, now_us);
    }
    *deadline_us = earlier(*deadline_us, self->ask_us);
}

void client_scope_deinit(client_scope_t *self, client_session_t *session, uint64_t now_us)
{
    client_session_cancel(session, &self->call, now_us);
    buf_deinit(&self->call.body);
}
