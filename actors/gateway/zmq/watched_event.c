#include "actors/gateway/zmq/watched_event.h"

#include <assert.h>

#include "base/wire.h"
#include "messages/actor/msg.h"
#include "messages/field_numbers.h"

native_kv_t watched_event_read(slice_t event, bool *is_delete, size_t *plain_size)
{
    native_kv_t kv = {0};
    slice_t rest = event;
    wire_field_t field;
    *plain_size = event.len;
    for (slice_t before = rest; wire_next(&rest, &field) == 0; before = rest) {
        if (field.number == PB_EVENT_KV) {
            int rc = native_kv_read(field.data, &kv);
            assert(rc == 0);
        } else if (field.number == PB_EVENT_TYPE) {
            *is_delete = field.value;
        } else if (field.number == PB_EVENT_PREV_KV) {
            *plain_size = event.len - before.len;
        }
    }
    assert(kv.key.len && kv.mod_revision > 0);
    return kv;
}

uint64_t watched_event_take_details(slice_t *event, removal_t *removal)
{
    slice_t rest = *event;
    wire_field_t field;
    *removal = (removal_t){0};
    if (wire_next(&rest, &field) || field.number != WATCH_EVENT_DETAILS) {
        return 0;
    }
    *event = rest;
    return native_details_read(field.data, removal);
}
