/* mvcc_events: reads history as mvcc_events_selected does, for tests that select by intervals. */
#pragma once

#include "store/mvcc/mvcc_internal.h"

typedef struct {
    const mvcc_interval_t *intervals;
    size_t count;
    bool want_prev;
    mvcc_event_fn fn;
    void *context;
} events_query_t;

static inline mvcc_selection_t events_select(void *context, int64_t revision, slice_t key,
                                             bool is_delete)
{
    (void)revision;
    (void)is_delete;
    const events_query_t *query = context;
    bool is_wanted = query->count == 0;
    for (size_t i = 0; i < query->count; i++) {
        is_wanted |= mvcc_interval_contains(&query->intervals[i], key);
    }
    return !is_wanted ? MVCC_SKIP : query->want_prev ? MVCC_DELIVER_WITH_PREVIOUS : MVCC_DELIVER;
}

static inline int events_deliver(void *context, const mvcc_event_t *event)
{
    const events_query_t *query = context;
    return query->fn(query->context, event);
}

/* No intervals means all keys. *next becomes the first revision that was not delivered. */
static inline int mvcc_events(const kv_reader_t *reader, const mvcc_head_t *head, int64_t from,
                              int64_t to, const mvcc_interval_t *intervals, size_t count,
                              bool want_prev, size_t max_rows, mvcc_event_fn fn, void *context,
                              int64_t *next)
{
    events_query_t query = {intervals, count, want_prev, fn, context};
    mvcc_place_t place = {.revision = from < 0 ? 0 : from};
    int rc = mvcc_events_selected(reader, head, &place, to, max_rows, events_select, events_deliver,
                                  &query);
    *next = rc ? from : place.revision;
    return rc;
}
