#include "client/native/cache/client_pages.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

/* ---- questions ---- */

void client_pages_ask_snapshot(buf_t *out, slice_t subscription, uint64_t cluster_id)
{
    buf_field_bytes(out, PB_NATIVE_SNAPSHOT_REQUEST_SUBSCRIPTION, subscription);
    buf_field_u64(out, PB_NATIVE_SNAPSHOT_REQUEST_CLUSTER_ID, cluster_id);
}

void client_pages_ask_events(buf_t *out, slice_t subscription, native_position_t after,
                             native_position_t through, uint64_t cluster_id)
{
    buf_field_bytes(out, PB_NATIVE_EVENTS_REQUEST_SUBSCRIPTION, subscription);
    native_position_write(out, PB_NATIVE_EVENTS_REQUEST_AFTER, after);
    if (through.revision) {
        native_position_write(out, PB_NATIVE_EVENTS_REQUEST_THROUGH, through);
    }
    buf_field_u64(out, PB_NATIVE_EVENTS_REQUEST_CLUSTER_ID, cluster_id);
}

void client_pages_ask_removals(buf_t *out, slice_t subscription, uint64_t removed_ms,
                               int64_t revision, uint64_t cluster_id)
{
    native_position_t after = {.revision = revision, .sub = NATIVE_SUB_MAX};
    client_pages_ask_events(out, subscription, after, (native_position_t){0}, cluster_id);
    buf_field_u64(out, PB_NATIVE_EVENTS_REQUEST_REMOVED_MS, removed_ms);
}

void client_pages_ask_revision(buf_t *out, slice_t subscription)
{
    buf_t key = {0};
    buf_t range_end = {0};
    int rc = native_subscription_interval(subscription, &key, &range_end);
    /* The member refuses a subscription that is too long anyway, and that refusal tells the program why. */
    buf_field_bytes(out, PB_RANGE_REQUEST_KEY,
                    rc == 0 && key.len > 0 ? buf_slice(&key) : slice("", 1));
    buf_deinit(&key);
    buf_deinit(&range_end);
    buf_field_u64(out, PB_RANGE_REQUEST_COUNT_ONLY, 1);
}

/* ---- answers ---- */

static int read_header(client_pages_t *self, slice_t rest)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if (field.type == WIRE_VARINT && field.number == PB_RESPONSE_HEADER_CLUSTER_ID) {
            self->cluster_id = field.value;
        } else if (field.type == WIRE_VARINT && field.number == PB_RESPONSE_HEADER_REVISION) {
            self->revision = (int64_t)field.value;
        }
    }
    return rc == WIRE_END ? 0 : rc;
}

static int read_position(slice_t rest, native_position_t *position)
{
    *position = (native_position_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&rest, &field)) == 0) {
        if (field.type == WIRE_VARINT && field.number == PB_NATIVE_POSITION_REVISION) {
            position->revision = (int64_t)field.value;
        } else if (field.type == WIRE_VARINT && field.number == PB_NATIVE_POSITION_SUB) {
            position->sub = (uint32_t)field.value;
        }
    }
    return rc == WIRE_END && position->revision > 0 ? 0 : WIRE_MALFORMED;
}

static int read_event(slice_t rest, const client_pages_sink_t *sink, void *owner)
{
    native_position_t position = {0};
    native_change_t change = {0};
    uint64_t time_ms = 0;
    removal_t removal = {0};
    bool has_change = false;
    wire_field_t field;
    int rc = 0;
    while (rc == 0 && (rc = wire_next(&rest, &field)) == 0) {
        if (field.type == WIRE_LEN && field.number == PB_NATIVE_POSITIONED_EVENT_POSITION) {
            rc = read_position(field.data, &position);
        } else if (field.type == WIRE_LEN && field.number == PB_NATIVE_POSITIONED_EVENT_EVENT) {
            rc = native_change_read(field.data, &change);
            has_change = true;
        } else if (field.type == WIRE_LEN && field.number == PB_NATIVE_POSITIONED_EVENT_DETAILS) {
            time_ms = native_details_read(field.data, &removal);
        }
    }
    if (rc != WIRE_END || !has_change || position.revision == 0) {
        return WIRE_MALFORMED;
    }
    change.time_ms = time_ms;
    change.removal = removal;
    sink->on_event(owner, position, &change);
    return 0;
}

_Static_assert(PB_NATIVE_EVENTS_RESPONSE_HEADER == PB_NATIVE_SNAPSHOT_RESPONSE_HEADER,
               "one code path serves these messages");

/* Reads one field of a SnapshotResponse or an EventsResponse. */
static int read_field(client_pages_t *self, const wire_field_t *field,
                      const client_pages_sink_t *sink, void *owner)
{
    if (field->type != WIRE_LEN) {
        bool is_time = field->type == WIRE_VARINT &&
                       field->number == PB_NATIVE_EVENTS_RESPONSE_TIME_MS &&
                       field->value <= LIMIT_TIME_MS && self->kind == CLIENT_PAGES_EVENTS;
        self->time_ms = is_time ? field->value : self->time_ms;
        return 0;
    }
    if (field->number == PB_NATIVE_EVENTS_RESPONSE_HEADER) {
        return read_header(self, field->data);
    }
    if (field->number == PB_NATIVE_SNAPSHOT_RESPONSE_KVS && self->kind == CLIENT_PAGES_SNAPSHOT) {
        native_kv_t kv;
        int rc = native_kv_read(field->data, &kv);
        if (rc == 0) {
            sink->on_kv(owner, &kv);
        }
        return rc;
    }
    if (field->number == PB_NATIVE_EVENTS_RESPONSE_EVENTS && self->kind == CLIENT_PAGES_EVENTS) {
        return read_event(field->data, sink, owner);
    }
    if (field->number == PB_NATIVE_EVENTS_RESPONSE_COMPLETE && self->kind == CLIENT_PAGES_EVENTS) {
        native_position_t complete;
        int rc = read_position(field->data, &complete);
        self->complete = complete.revision;
        return rc;
    }
    return 0;
}

void client_pages_read(client_pages_t *self, slice_t page, const client_pages_sink_t *sink,
                       void *owner)
{
    wire_field_t field;
    int rc = self->is_malformed ? WIRE_MALFORMED : 0;
    while (rc == 0 && (rc = wire_next(&page, &field)) == 0) {
        rc = read_field(self, &field, sink, owner);
    }
    self->is_malformed = rc != WIRE_END;
}
