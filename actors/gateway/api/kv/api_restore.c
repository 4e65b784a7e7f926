/* Native/Restore: resets the keys under a prefix to earlier values. The request becomes one log entry, unchanged. */
#include "actors/gateway/api/kv/api_kv.h"
#include "messages/version.h"

static write_cost_t cost_of(const restore_request_t *restore)
{
    write_cost_t cost = {0};
    restored_key_t change;
    for (slice_t rest = restore->rest; restore_request_next(&rest, &change);) {
        if (!change.is_delete) {
            api_kv_add_put(&cost, change.key, change.value.len, change.lease);
        }
    }
    cost.disk_bytes = restore->bytes + restore->count * API_PUT_COST; /* deletes count, too */
    return cost;
}

void api_on_restore(api_t *self, call_t *call, request_t *request)
{
    const restore_request_t *restore = &request->restore;
    if (!api_require_level(self, call, request, LEVEL_FLOOR) ||
        !api_may_restore(self, call, restore)) {
        return;
    }
    api_clear_timeout(self, call); /* a large restore can take long */
    uint32_t op = restore->has_only_changes ? OP_RESTORE_KEYS : OP_RESTORE;
    api_kv_write(self, call, op, bytes_slice(request->message), cost_of(restore));
}
