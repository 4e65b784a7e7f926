#include "client/native/leases/client_denial.h"

#include <stdio.h>
#include <string.h>

static bool contains(slice_t text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part));
}

void client_denial_note(client_denial_t *self, const client_call_t *call,
                        const client_session_t *session, uint64_t now_us)
{
    /* Like etcd's, the lock and election services report a missing permission with the code UNKNOWN. */
    bool is_denied = call->code == GRPC_UNKNOWN &&
                     slice_equal(call->text, slice_str(api_error_text(API_PERMISSION_DENIED)));
    grpc_code_t code = is_denied ? GRPC_PERMISSION_DENIED : call->code;
    client_call_refusal(call, self->text);
    /* These come with various codes. */
    if (contains(call->text, "request is too large") ||
        contains(call->text, "message larger than max")) {
        code = GRPC_INVALID_ARGUMENT;
        snprintf(self->text, sizeof self->text, "%.*s", (int)call->text.len,
                 (const char *)call->text.data);
    }
    /* GRPC_RESOURCE_EXHAUSTED is not final: a full disk or an overload passes, and a standby must outlast it. */
    bool may_be_final = (code == GRPC_PERMISSION_DENIED || code == GRPC_UNAUTHENTICATED ||
                         code == GRPC_INVALID_ARGUMENT) &&
                        !client_session_is_history_untried(session);
    self->final_us = may_be_final && self->code != GRPC_OK ? now_us : 0;
    self->code = may_be_final ? code : GRPC_OK;
}
