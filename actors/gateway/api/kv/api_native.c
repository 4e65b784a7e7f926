/* Native/Snapshot, and what it shares with Native/Events (docs/reference/protocol.md).
 *
 * A snapshot is a RangeStream of what a subscription covers, with a header in every page. A serializable
 * one, and every repair, may ask for a store that has come to a revision: the client has seen it
 * elsewhere. Such a request waits in reads_behind, not for long: another member may be further. A
 * linearizable one need not wait: what any member has published was committed before, so the read index
 * covers it. */
#include "actors/gateway/api/kv/api_native.h"

#include <assert.h>

api_error_t api_native_check(const api_t *self, slice_t subscription, uint64_t cluster_id)
{
    native_subscription_t read;
    if (cluster_id && cluster_id != self->cfg.cluster_id) {
        return API_CLUSTER_ID_MISMATCH;
    }
    int rc = native_subscription_read(subscription, &read, NULL);
    if (rc == NATIVE_TOO_LONG) {
        return API_SUBSCRIPTION_REFUSED;
    }
    return rc ? API_SUBSCRIPTION_MALFORMED : API_NONE;
}

void api_native_interval(call_t *call, slice_t subscription)
{
    buf_t key = {0};
    buf_t range_end = {0};
    int rc = native_subscription_interval(subscription, &key, &range_end);
    assert(rc == 0);
    size_t key_len = key.len;
    buf_append(&key, range_end.data, range_end.len);
    call->request = buf_bytes(&key);
    const uint8_t *data = bytes_slice(call->request).data;
    call->range = (range_request_t){.key = slice(data, key_len),
                                    .range_end = slice(data + key_len, range_end.len)};
    buf_deinit(&key);
    buf_deinit(&range_end);
}

void api_native_snapshot_read(api_t *self, call_t *call)
{
    bool is_new = !call->state;
    if (is_new && api_awaits_revision(self, call)) {
        return;
    }
    metrics_add(self->metrics, METRIC_NATIVE_SNAPSHOTS, is_new);
    api_range_stream_read(self, call);
}

void api_on_native_snapshot(api_t *self, call_t *call, request_t *request)
{
    const snapshot_request_t *snapshot = &request->snapshot;
    api_error_t error = api_native_check(self, snapshot->subscription, snapshot->cluster_id);
    if (!error && self->sink.refuses &&
        self->sink.refuses(self->sink.context, snapshot->subscription)) {
        error = API_SUBSCRIPTION_REFUSED;
    }
    if (error) {
        api_fail(self, call, error);
        return;
    }
    api_native_interval(call, snapshot->subscription);
    call->min_revision = snapshot->serializable ? snapshot->min_revision : 0;
    api_read_soon(self, call, snapshot->serializable);
}
