/* history: identifies one unbroken run of a cluster's log (docs/internals/consensus.md#histories). Pure; a value. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "messages/limits.h"

typedef struct {
    uint64_t ids[LIMIT_HISTORY_IDS]; /* its ancestors, oldest first, and then its own ID */
    size_t count;                    /* 0 until the cluster has drawn an ID */
} history_t;

/* When a history began, and when a client last wrote. The times are those of entries (entry_time.h). */
typedef struct {
    uint64_t id, began_ms;
    uint64_t written_in, written_ms; /* the history of that write, which may be an ancestor; or 0 */
    uint64_t bound_ms;               /* the store's time bound when this was last updated */
} history_use_t;

typedef struct {
    uint64_t index, term;
} history_position_t;

/* The last entry that a member has applied in one history. */
typedef struct {
    uint64_t id;
    history_position_t position;
    uint64_t time_ms; /* the latest timestamp up to that entry */
} history_end_t;

/* The positions in the log that show whether a relative lacks a client's write. */
typedef struct {
    history_position_t written;            /* no client has written after this entry */
    history_end_t ends[LIMIT_HISTORY_IDS]; /* oldest first; the last is the applied entry */
    size_t count;
} history_positions_t;

/* Records the newest applied entry. If it has no timestamp, it inherits the previous one. */
void history_positions_advance(history_positions_t *self, history_end_t end);

/* Copies the newest IDs of a list that may have any length. */
history_t history_of(const uint64_t *ids, size_t count);
/* Returns the history with this ID whose parent is `parent`. */
history_t history_fork(const history_t *parent, uint64_t id);

/* Returns 0 if there is none. */
static inline uint64_t history_id(const history_t *self)
{
    return self->count ? self->ids[self->count - 1] : 0;
}

/* A missing ID differs from none: its member may simply lag behind. */
static inline bool history_differs(const history_t *self, uint64_t id)
{
    return id != 0 && history_id(self) != 0 && id != history_id(self);
}
