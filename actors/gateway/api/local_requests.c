#include "actors/gateway/api/local_requests.h"

#include "actors/gateway/api/watch_response.h"
#include "base/buf.h"
#include "base/wire.h"
#include "messages/field_numbers.h"

static bytes_t *take(buf_t *text)
{
    bytes_t *bytes = buf_bytes(text);
    buf_deinit(text);
    return bytes;
}

bytes_t *local_range_request(const local_range_t *range)
{
    buf_t text = {0};
    buf_field_bytes(&text, PB_RANGE_REQUEST_KEY, range->key);
    if (range->range_end.len > 0) {
        buf_field_bytes(&text, PB_RANGE_REQUEST_RANGE_END, range->range_end);
    }
    buf_field_u64(&text, PB_RANGE_REQUEST_LIMIT, (uint64_t)range->limit);
    buf_field_u64(&text, PB_RANGE_REQUEST_REVISION, (uint64_t)range->revision);
    buf_field_u64(&text, PB_RANGE_REQUEST_SERIALIZABLE, range->is_serializable);
    buf_field_u64(&text, PB_RANGE_REQUEST_KEYS_ONLY, range->keys_only);
    return take(&text);
}

/* ---- watches ---- */

static bytes_t *watch_request(uint32_t kind, buf_t *content)
{
    buf_t text = {0};
    buf_field_bytes(&text, kind, buf_slice(content));
    buf_deinit(content);
    return take(&text);
}

bytes_t *local_watch_request(const local_watch_t *watch)
{
    buf_t create = {0};
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_KEY, watch->key);
    buf_field_bytes(&create, PB_WATCH_CREATE_REQUEST_RANGE_END, watch->range_end);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_START_REVISION, (uint64_t)watch->start_revision);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_PREV_KV, watch->with_previous);
    buf_field_u64(&create, PB_WATCH_CREATE_REQUEST_WATCH_ID, (uint64_t)watch->watch_id);
    return watch_request(PB_WATCH_REQUEST_CREATE_REQUEST, &create);
}

bytes_t *local_watch_cancel_request(int64_t watch_id)
{
    buf_t cancel = {0};
    buf_field_u64(&cancel, PB_WATCH_CANCEL_REQUEST_WATCH_ID, (uint64_t)watch_id);
    return watch_request(PB_WATCH_REQUEST_CANCEL_REQUEST, &cancel);
}

bytes_t *local_watch_progress_request(void)
{
    return watch_request(PB_WATCH_REQUEST_PROGRESS_REQUEST, &(buf_t){0});
}

static int64_t header_revision(slice_t header)
{
    return (int64_t)wire_get_u64(header, PB_RESPONSE_HEADER_REVISION);
}

int64_t local_revision_read(slice_t response)
{
    wire_field_t field;
    while (wire_next(&response, &field) == 0) {
        if (field.number == PB_RANGE_RESPONSE_HEADER) {
            return header_revision(field.data);
        }
    }
    return 0;
}

local_watch_response_t local_watch_read(slice_t response)
{
    local_watch_response_t decoded = {0};
    wire_field_t field;
    for (slice_t rest = response; !decoded.events.data && wire_next(&response, &field) == 0;
         rest = response) {
        switch (field.number) {
        case PB_WATCH_RESPONSE_HEADER: decoded.revision = header_revision(field.data); break;
        case PB_WATCH_RESPONSE_WATCH_ID: decoded.watch_id = (int64_t)field.value; break;
        case PB_WATCH_RESPONSE_CREATED: decoded.is_created = field.value; break;
        case PB_WATCH_RESPONSE_CANCELED: decoded.is_canceled = field.value; break;
        case PB_WATCH_RESPONSE_COMPACT_REVISION:
            decoded.compact_revision = (int64_t)field.value;
            break;
        case PB_WATCH_RESPONSE_CANCEL_REASON: decoded.error = watch_cancel_error(field.data); break;
        case PB_WATCH_RESPONSE_EVENTS: decoded.events = rest; break;
        default: break;
        }
    }
    decoded.is_refused = decoded.is_canceled && decoded.watch_id == INVALID_WATCH_ID;
    return decoded;
}
