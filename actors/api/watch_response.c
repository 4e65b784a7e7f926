#include "actors/api/watch_response.h"

bytes_t *watch_response_encode(const watch_response_t *response, const header_t *header,
                               uint64_t term)
{
    buf_t head = {0};
    header_append(header, &head, response->revision, term);
    buf_field_u64(&head, WATCH_ID, (uint64_t)response->watch_id);
    buf_field_u64(&head, WATCH_CREATED, response->created);
    buf_field_u64(&head, WATCH_CANCELED, response->canceled);
    buf_field_u64(&head, WATCH_COMPACT_REVISION, (uint64_t)response->compact_revision);
    if (response->cancel_reason) {
        buf_field_bytes(&head, WATCH_CANCEL_REASON, slice_str(response->cancel_reason));
    }
    buf_field_u64(&head, WATCH_FRAGMENT, response->fragment);
    uint8_t *data = NULL;
    bytes_t *message = bytes_alloc(head.len + response->events.len, &data);
    memcpy(data, head.data, head.len);
    if (response->events.len) {
        memcpy(data + head.len, response->events.data, response->events.len);
    }
    buf_deinit(&head);
    return message;
}
