#include "actors/watch/watch_event.h"

#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"

static size_t record_size(slice_t record)
{
    return record.len ? 1 + varint_size(record.len) + record.len : 0;
}

static size_t number_size(uint64_t number)
{
    return number ? 1 + varint_size(number) : 0;
}

static size_t details_size(const watch_event_t *event)
{
    return number_size(event->time_ms) + number_size(event->removal.cause) +
           number_size((uint64_t)event->removal.ttl_s) + event->author.len;
}

void watch_event_encode(buf_t *out, const watch_event_t *event, unsigned flags)
{
    slice_t prev_kv = flags & WATCH_PREV_KV ? event->prev_kv : slice(NULL, 0);
    size_t details = flags & WATCH_DETAILS ? details_size(event) : 0;
    size_t size = (details ? 1 + varint_size(details) + details : 0) + (event->is_delete ? 2 : 0) +
                  record_size(event->kv) + record_size(prev_kv);
    buf_field_header(out, PB_WATCH_RESPONSE_EVENTS, size);
    if (details) {
        buf_field_header(out, WATCH_EVENT_DETAILS, details);
        native_details_write(out, event->time_ms, event->removal);
        buf_append(out, event->author.data, event->author.len);
    }
    buf_field_u64(out, PB_EVENT_TYPE, event->is_delete);
    buf_field_bytes(out, PB_EVENT_KV, event->kv);
    if (prev_kv.len) {
        buf_field_bytes(out, PB_EVENT_PREV_KV, prev_kv);
    }
}

void watch_event_encode_history(buf_t *out, const mvcc_event_t *event, unsigned flags)
{
    buf_t author = {0};
    if (flags & WATCH_DETAILS) {
        native_author_write(&author, event->author.user, event->author.address);
    }
    watch_event_t encoded = {.is_delete = event->is_delete,
                             .time_ms = event->time_ms,
                             .author = buf_slice(&author),
                             .removal = event->removal,
                             .kv = event->kv,
                             .prev_kv = event->prev_kv};
    watch_event_encode(out, &encoded, flags);
    buf_deinit(&author);
}

bool watch_event_is_filtered(unsigned flags, bool is_delete)
{
    return flags & (is_delete ? WATCH_NO_DELETE : WATCH_NO_PUT);
}

typedef struct {
    const event_t *event;
    bool lacks_previous;
    size_t bytes, bytes_max; /* encoded for all groups */
    watch_groups_t *touched; /* groups with something to deliver */
} span_t;

/* Keeps the groups ordered by their last events, so that header revisions do not decrease on a stream. */
static void move_to_end(span_t *span, watch_group_t *group)
{
    if (group->pending_count > 0) {
        TAILQ_REMOVE(span->touched, group, touched);
    }
    TAILQ_INSERT_TAIL(span->touched, group, touched);
}

static void on_match(void *context, watch_group_t *group)
{
    span_t *span = context;
    const event_t *event = span->event;
    if (watch_event_is_filtered(group->flags, event->is_delete)) {
        return;
    }
    move_to_end(span, group);
    if (group->pending_count == 0) {
        group->pending_first = event->revision;
    }
    group->pending_last = event->revision;
    group->pending_count++;
    group->is_incomplete |=
        (span->lacks_previous && group->flags & WATCH_PREV_KV) || span->bytes > span->bytes_max;
    if (group->is_incomplete) {
        return;
    }
    size_t before = group->pending.len;
    watch_event_t encoded = {.is_delete = event->is_delete,
                             .time_ms = event->time_ms,
                             .author = bytes_slice(event->author),
                             .removal = event->removal,
                             .kv = bytes_slice(event->kv),
                             .prev_kv = bytes_slice(event->prev_kv)};
    watch_event_encode(&group->pending, &encoded, group->flags);
    span->bytes += group->pending.len - before;
}

void watch_events_match(watch_index_t *index, const msg_events_t *events, size_t bytes_max,
                        watch_groups_t *touched)
{
    span_t span = {
        .lacks_previous = events->lacks_previous, .bytes_max = bytes_max, .touched = touched};
    for (size_t i = 0; i < events->count; i++) {
        span.event = &events->items[i];
        watch_index_match(index, span.event->key, on_match, &span);
    }
}
