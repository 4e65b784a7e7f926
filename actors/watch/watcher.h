/* watcher: one watch of one client, the stream it belongs to, and the tables of both. Pure; internal
 * to the watch actor.
 *
 *   CREATE -> ready (past) ----caught up----> synced --stream or gateway slow--> ready
 *          -> future --its revision is near--> ready      ready --stream full--> blocked --CONSUMED--> ready
 *          -> synced (from now)
 *
 *   ready --a revision does not fit into a slice--> large --delivered--> ready or synced
 *   large --stream full--> blocked --CONSUMED--> large (between fragments) or ready
 *   ready or large --no memory, and nothing unsent on the stream--> waiting --memory is free--> large
 */
#pragma once

#include "actors/runtime/sm.h"
#include "actors/watch/watch_index.h"
#include "messages/actor/msg.h"

enum {
    WATCHER_NEW,
    WATCHER_SYNCED,
    WATCHER_READY,
    WATCHER_LARGE,
    WATCHER_BLOCKED,
    WATCHER_FUTURE,
    WATCHER_WAITING
};

typedef struct watcher_stream watcher_stream_t;

struct watcher {
    watcher_stream_t *stream;
    int64_t id;
    bytes_t *key, *range_end;
    unsigned flags;
    int64_t start;    /* the requested start revision; 0 = from now */
    int64_t next;     /* first revision not delivered; unused while synced (position + 1) */
    int64_t next_sub; /* between fragments: the first change of that revision not delivered */
    size_t wanted;    /* bytes of its next response, if memory did not allow it; otherwise 0 */
    /* When it stops waiting for memory; 0 = it has not waited for that response. */
    uint64_t gives_up_us;
    sm_t phase;
    watch_group_t *group; /* while synced */
    size_t group_slot;
    bool sent_since_tick; /* for progress notify */
    size_t slice_slot;    /* during a catch-up slice */
    LIST_ENTRY(watcher) in_stream;
    TAILQ_ENTRY(watcher) in_ready;
};

struct watcher_stream {
    uint64_t id;
    actor_id_t gateway;
    bool is_own;          /* WATCH_OWN_STREAM */
    uint64_t outstanding; /* bytes handed to the gateway and not yet written to the client */
    uint64_t pending;     /* events in them; clients take bytes, so about that many */
    LIST_HEAD(, watcher) watchers;
    watcher_t
        *fragmenting;   /* has received some fragments of a revision, but not the last; or NULL */
    uint64_t notify_us; /* when its next progress notifications are due; 0 = it has no timer */
    TAILQ_ENTRY(watcher_stream) in_timers;
};

/* A doubly linked list of watchers that want a catch-up slice, first come first served. */
typedef struct {
    TAILQ_HEAD(, watcher) watchers;
    size_t count;
} ready_list_t;

typedef struct {
    table_t watchers; /* by stream and id */
    table_t streams;  /* by gateway and id */
    watch_index_t index;
    ready_list_t ready[GATEWAYS_MAX];
    ready_list_t large[GATEWAYS_MAX];
    ready_list_t waiting;
    size_t bytes;                        /* what the watchers themselves cost */
    TAILQ_HEAD(, watcher_stream) timers; /* streams with a timer, by due time */
    uint64_t outstanding, pending;       /* of all streams */
    size_t previous_count;               /* watchers with WATCH_PREV_KV */
} watcher_set_t;

void watcher_set_init(watcher_set_t *self);
void watcher_set_deinit(watcher_set_t *self);
/* Streams of different gateways may have the same id. */
watcher_stream_t *watcher_set_stream(const watcher_set_t *self, actor_id_t gateway,
                                     uint64_t stream);
watcher_t *watcher_set_find(const watcher_set_t *self, actor_id_t gateway, uint64_t stream,
                            int64_t id);
/* Moves key and range_end out of `create`; makes the stream if it is new. */
watcher_t *watcher_set_add(watcher_set_t *self, actor_id_t gateway, msg_watch_create_t *create);
void watcher_set_remove(watcher_set_t *self, watcher_t *watcher);
void watcher_set_close_stream(watcher_set_t *self, actor_id_t gateway, uint64_t stream);
/* The stream's gateway gets that much to send; its client has taken that much. */
void watcher_set_give(watcher_set_t *self, watcher_stream_t *stream, size_t bytes, size_t events);
void watcher_set_taken(watcher_set_t *self, watcher_stream_t *stream, uint64_t bytes);
/* Sets the stream's progress timer; 0 stops it. No other stream's timer may be due later. */
void watcher_set_schedule(watcher_set_t *self, watcher_stream_t *stream, uint64_t due_us);
/* Queues the stream's blocked watchers for history again. */
void watcher_set_unblock(watcher_set_t *self, watcher_stream_t *stream);
/* The one way to change a watcher's phase: keeps groups, lists and counts in step. */
void watcher_set_move(watcher_set_t *self, watcher_t *watcher, unsigned phase);
