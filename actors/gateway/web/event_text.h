/* event_text: formats key changes as the server-sent events of /v3/events (docs/reference/http.md). Pure; one owner.
 *
 * Each event carries one revision, which is also its id. A large revision or a snapshot is split into several events,
 * and only the last one has that id, so a client that reconnects in between receives the whole revision again. A
 * partial snapshot cannot be completed from history. Its first event therefore has the id 0, which makes a reconnecting
 * client receive a new snapshot. */
#pragma once

#include "base/buf.h"

typedef struct {
    uint64_t cluster_id;
    const char *reset; /* The reason for the snapshot that the next event starts, or NULL. */
    bool is_open;      /* the last event of `revision` is still to be written */
    int64_t revision;  /* of the buffered changes */
    buf_t changes;     /* JSON array items that have not been written yet */
    buf_t details;     /* JSON members with the revision's time and author */
} event_text_t;        /* zero-initialise, then set cluster_id */

void event_text_deinit(event_text_t *self); /* may be called twice */
/* Frees a large buffer if no changes are pending. */
void event_text_shrink(event_text_t *self);

/* Adds a change as local watches deliver it: an mvccpb.Event, preceded by its details. Returns false without adding it
 * if an earlier revision is still open and must be flushed first. */
bool event_text_change(event_text_t *self, slice_t event);
/* Starts a snapshot at `revision`, and discards the pending changes. `reason` is sent to the client. */
void event_text_begin_snapshot(event_text_t *self, const char *reason, int64_t revision);
/* Adds one key of the snapshot, an encoded mvccpb.KeyValue. */
void event_text_key(event_text_t *self, slice_t kv);
/* Appends an event with the pending changes. `has_all` marks it as the last one of its revision or snapshot. */
void event_text_flush(event_text_t *self, bool has_all, buf_t *out);
