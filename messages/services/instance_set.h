/* instance_set: tracks the instances of one service from the changes to its keys (docs/concepts/services.md). Pure; one
 * owner.
 *
 * A network fault can expire every lease within one TTL while the programs keep working. So when at least three
 * instances, and more than half of the ready ones, expire within one TTL, they stay in the set as suspects. For an
 * instance with an explicit suspect_ms, more than half is enough. An instance that left, drained or was removed
 * manually never becomes a suspect.
 *
 * A suspect is dropped after its suspect_ms, or one TTL after its expiry if it has a successor: a ready instance with a
 * weight, whose key was created after that expiry. An expired instance that registers again is not a successor, because
 * the first one back after a network fault would otherwise get all the work.
 *
 * The rule uses only the order of the changes and the times of the removals. A client that starts later can read both
 * from the history, so every client and member reaches the same result. client/python/src/quoral/_instance_set.py
 * mirrors it.
 *
 * Call instance_set_put or instance_set_delete for each change of a revision, and then instance_set_advance. */
#pragma once

#include "base/memory/shared.h"
#include "messages/removal.h"
#include "messages/services/instance.h"
#include "messages/services/layout.h"
#include "messages/zmq/native_event.h"

typedef enum {
    INSTANCE_SET_READY = INSTANCE_READY,
    INSTANCE_SET_UNREADY = INSTANCE_UNREADY,
    INSTANCE_SET_DRAINING = INSTANCE_DRAINING,
    INSTANCE_SET_SUSPECT, /* its key was deleted in a mass expiry */
} instance_set_state_t;

/* Immutable: every change creates a new object. */
typedef struct {
    char *name;
    instance_t value;
    instance_set_state_t state;
    int64_t revision;        /* of its last change, or of the expiry for a suspect */
    int64_t create_revision; /* of its key */
    uint64_t until_ms;       /* for a suspect, the latest time at which it is dropped */
    /* Both are NULL under /services/, and set for an instance that another framework has registered. */
    const layout_t *layout;
    bytes_t *key;
} service_instance_t;

typedef enum {
    INSTANCE_SET_ADDED,
    INSTANCE_SET_CHANGED,
    INSTANCE_SET_REMOVED
} instance_set_event_t;

/* Why an instance was removed or became a suspect. */
typedef enum {
    INSTANCE_SET_UNKNOWN, /* the cause was not observed, or is too old */
    INSTANCE_SET_LEFT,    /* it revoked its lease */
    INSTANCE_SET_DRAINED, /* it revoked its lease after draining */
    INSTANCE_SET_EXPIRED,
    INSTANCE_SET_DELETED, /* its key was deleted, or overwritten with a value that is not an instance */
} instance_set_reason_t;

typedef struct {
    instance_set_event_t event;
    instance_set_reason_t reason; /* INSTANCE_SET_UNKNOWN unless it is removed or suspect */
    uint64_t time_ms;             /* 0 if unknown */
    shared_t *instance;           /* a service_instance_t; for a removal, its last state */
} instance_set_change_t;

typedef struct instance_set instance_set_t;

instance_set_t *instance_set_new(void);
/* Creates the set for one folder of another framework (messages/services/layout_map.h). NULL is Quoral's own layout. */
instance_set_t *instance_set_new_with_layout(const layout_t *layout);
void instance_set_destroy(instance_set_t **self_p);

/* ---- input; times are revision timestamps, or 0 if unknown ---- */

/* `name` is the part of the key after the service's prefix. A value that is not a valid instance removes the
 * instance. Returns whether the value is valid. */
bool instance_set_put(instance_set_t *self, slice_t name, const native_kv_t *kv, uint64_t time_ms);
void instance_set_delete(instance_set_t *self, slice_t name, int64_t revision, removal_t removal,
                         uint64_t time_ms);
/* Evaluates expiries and drops overdue suspects. Call it after each complete revision, and when time has passed without
 * one. */
void instance_set_advance(instance_set_t *self, uint64_t time_ms);
/* Follows the cluster's clocks when they are set back. Expiries with a later time count from `time_ms`. */
void instance_set_rewind(instance_set_t *self, uint64_t time_ms);
/* Returns the time at which instance_set_advance must be called even without changes, or UINT64_MAX. */
uint64_t instance_set_deadline_ms(const instance_set_t *self);

/* A key that was deleted before the set was filled from a snapshot. */
typedef struct {
    slice_t name;
    native_kv_t kv;   /* its last value */
    int64_t revision; /* of the deletion */
    removal_t removal;
    uint64_t time_ms;
} removed_instance_t;
/* Replays recent removals, to restore the instances that are still suspects at `now_ms`. `items` should hold all known
 * removals of the last INSTANCE_SET_HISTORY_MS, in any order. `revision` is the set's current revision. Later removals
 * are ignored, because they will arrive as changes. */
void instance_set_replay_removals(instance_set_t *self, const removed_instance_t *items, size_t n,
                                  int64_t revision, uint64_t now_ms);
#define INSTANCE_SET_HISTORY_MS (2 * (uint64_t)INSTANCE_SUSPECT_MS_MAX)

/* ---- output ---- */

/* Takes the next queued change, or returns false if there is none. The caller releases change->instance. */
bool instance_set_take_change(instance_set_t *self, instance_set_change_t *change);
/* The present instances, including suspects, sorted by name. A pointer is valid until the next change. */
size_t instance_set_size(const instance_set_t *self);
const service_instance_t *instance_set_at(const instance_set_t *self, size_t i);
/* Like instance_set_at, but returns a new reference, which stays valid after changes. */
shared_t *instance_set_ref(const instance_set_t *self, size_t i);
size_t instance_set_suspects(const instance_set_t *self);
/* Iterates by name over the expired instances that would become suspects if enough others expired now. Start with
 * *at_p = 0. Returns NULL at the end. */
const service_instance_t *instance_set_next_missing(const instance_set_t *self, size_t *at_p);
/* Returns the reason for the removal of an instance whose key was deleted with this cause. */
instance_set_reason_t instance_set_reason_of(const service_instance_t *instance,
                                             removal_cause_t cause);
const char *instance_set_state_name(instance_set_state_t state);
const char *instance_set_reason_name(instance_set_reason_t reason);
