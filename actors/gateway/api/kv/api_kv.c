/* Writes on keys. A request is validated here, as etcd does before it proposes; whatever depends on the
 * store is decided when the entry is applied. The client's bytes go into the entry as they came. */
#include "actors/gateway/api/kv/api_kv.h"

api_error_t api_check_range(const range_request_t *range)
{
    if (range->key.len == 0) {
        return API_EMPTY_KEY;
    }
    if (range->sort_order < SORT_NONE || range->sort_order > SORT_DESCEND ||
        range->sort_target < SORT_KEY || range->sort_target > SORT_VALUE) {
        return API_INVALID_SORT_OPTION;
    }
    return API_NONE;
}

api_error_t api_check_put(const put_request_t *put)
{
    if (put->key.len == 0) {
        return API_EMPTY_KEY;
    }
    if (put->ignore_value && put->value.len != 0) {
        return API_VALUE_PROVIDED;
    }
    return put->ignore_lease && put->lease != 0 ? API_LEASE_PROVIDED : API_NONE;
}

/* ---- handlers ---- */

void api_on_put(api_t *self, call_t *call, request_t *request)
{
    api_error_t error = api_check_put(&request->put);
    if (error) {
        api_fail(self, call, error);
    } else if (api_may_put(self, call, &request->put)) {
        write_cost_t cost = {0};
        api_kv_add_put(&cost, request->put.key, request->put.value.len, request->put.lease);
        api_kv_write(self, call, OP_PUT, bytes_slice(request->message), cost);
    }
}

void api_on_delete_range(api_t *self, call_t *call, request_t *request)
{
    if (request->delete_range.key.len == 0) {
        api_fail(self, call, API_EMPTY_KEY);
    } else if (api_may_delete(self, call, &request->delete_range)) {
        api_kv_write(self, call, OP_DELETE_RANGE, bytes_slice(request->message), (write_cost_t){0});
    }
}

void api_on_compact(api_t *self, call_t *call, request_t *request)
{
    api_write(self, call, OP_COMPACTION, bytes_slice(request->message), 0);
}
