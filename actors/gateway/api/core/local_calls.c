#include "actors/gateway/api/local_calls.h"

#include <assert.h>

void local_call_begin(local_call_t *self, api_t *api, method_t method, uint64_t now_us)
{
    assert(!self->id);
    api_call_t info = {.method = method,
                       .deadline_us = DEADLINE_NONE,
                       .flags = self->flags,
                       .local = self,
                       .connection = self->connection};
    self->id = api_local_id(api);
    api_call_begin(api, self->id, &info, now_us);
}

/* The call may end after each of these steps. */
void local_call_unary(local_call_t *self, api_t *api, method_t method, bytes_t **request_p,
                      uint64_t now_us)
{
    bytes_t *request = bytes_take(request_p);
    local_call_begin(self, api, method, now_us);
    if (self->id) {
        api_call_message(api, self->id, &request, now_us);
    }
    if (self->id) {
        api_call_half_close(api, self->id, now_us);
    }
    method_release_request(method, &request);
}

void local_call_cancel(local_call_t *self, api_t *api)
{
    if (self->id) {
        api_call_cancel(api, self->id);
        self->id = 0;
    }
}
