/* watch_event: events as clients get them, and which groups of watchers get which. Pure. */
#pragma once

#include "actors/watch/watch_index.h"
#include "messages/actor/msg.h"
#include "store/mvcc/mvcc_read.h"

/* The records are wire bytes of mvccpb.KeyValue. */
typedef struct {
    bool is_delete;
    uint64_t time_ms; /* 0 = not known */
    slice_t author;   /* fields of quoral.Details; may be empty */
    removal_t removal;
    slice_t kv;
    slice_t prev_kv; /* may be empty */
} watch_event_t;
/* Appends a WatchResponse.events field with what these flags (WATCH_...) want of it. */
void watch_event_encode(buf_t *out, const watch_event_t *event, unsigned flags);
void watch_event_encode_history(buf_t *out, const mvcc_event_t *event, unsigned flags);
/* Do these flags (WATCH_...) leave it out? */
bool watch_event_is_filtered(unsigned flags, bool is_delete);
/* Encodes a span's events into the `pending` of each group that gets some. Appends those groups to
 * `touched` in the order of their last events. Once `bytes_max` are encoded, further groups become incomplete. */
void watch_events_match(watch_index_t *index, const msg_events_t *events, size_t bytes_max,
                        watch_groups_t *touched);
