/* fleet: who works for one service, by the changes of its keys (docs/services.md). Pure; one owner.
 *
 * A network fault can expire every lease within one TTL while the programs keep working. So when at least three
 * instances, and more than half of the ready ones, expire within one TTL, they stay in the list as suspects. For an
 * instance with an explicit suspect_ms, more than half is enough. An instance that left, drained or was removed by hand
 * never becomes a suspect.
 *
 * A suspect is dropped after its suspect_ms, or one TTL after its expiry if it has a successor: a ready instance with a
 * weight, whose key was created after that expiry. An expired instance that registers again is not a successor, because
 * the first one back after a network fault would otherwise get all the work.
 *
 * The rule uses only the order of the changes and the times of the removals. A client that starts later can read both
 * from the history, so every client and member reaches the same result. client/python/src/quoral/_fleet.py mirrors it.
 *
 *   fleet_put, fleet_delete for each change of a revision, then fleet_settle: the list is that of this revision. */
#pragma once

#include "base/shared.h"
#include "messages/instance.h"
#include "messages/native_event.h"
#include "messages/removal.h"

typedef enum {
    FLEET_READY = INSTANCE_READY,
    FLEET_UNREADY = INSTANCE_UNREADY,
    FLEET_DRAINING = INSTANCE_DRAINING,
    FLEET_SUSPECT, /* its lease has expired with those of most others; its key is gone */
} fleet_state_t;

/* Never changes: another state is another one of these. */
typedef struct {
    char *name;
    instance_t value;
    fleet_state_t state;
    int64_t revision;        /* of its last change; of a suspect: in which it expired */
    int64_t create_revision; /* of its key */
    uint64_t until_ms;       /* FLEET_SUSPECT: when it is dropped at the latest */
} fleet_instance_t;

typedef enum { FLEET_ADDED, FLEET_CHANGED, FLEET_REMOVED } fleet_event_t;

/* Why an instance is removed, or suspect. */
typedef enum {
    FLEET_UNKNOWN, /* it was not seen how, or long ago */
    FLEET_LEFT,    /* has revoked its lease */
    FLEET_DRAINED, /* the same after it had drained */
    FLEET_EXPIRED,
    FLEET_BY_HAND, /* somebody has deleted its key, or written something else there */
} fleet_reason_t;

typedef struct {
    fleet_event_t event;
    fleet_reason_t reason; /* FLEET_UNKNOWN unless it is removed or suspect */
    uint64_t time_ms;      /* 0: not known */
    shared_t *instance;    /* a fleet_instance_t. Removed: as it was */
} fleet_change_t;

typedef struct fleet fleet_t;

fleet_t *fleet_new(void);
/* A fleet with the suspects that clients of version 0.6.0 offer: more than half is always enough, and successors are
 * ignored. For callers that must know every instance that any client may still give work to. */
fleet_t *fleet_new_cautious(void);
void fleet_destroy(fleet_t **self_p);

/* ---- what happens; times are those of the revisions (0: not known) ---- */

/* `name` is the part of the key that the instance is called by. A value that is none is nobody's instance. */
void fleet_put(fleet_t *self, slice_t name, const native_kv_t *kv, uint64_t time_ms);
void fleet_delete(fleet_t *self, slice_t name, int64_t revision, removal_t removal,
                  uint64_t time_ms);
/* The revision is whole, or nothing has happened until this time. */
void fleet_settle(fleet_t *self, uint64_t time_ms);
/* When fleet_settle has something to do by itself; UINT64_MAX: never. */
uint64_t fleet_deadline_ms(const fleet_t *self);

/* A key that was there before the fleet was filled from a snapshot. */
typedef struct {
    slice_t name;
    native_kv_t kv;   /* as it was last */
    int64_t revision; /* in which it went */
    removal_t removal;
    uint64_t time_ms;
} fleet_past_t;
/* Brings back those that are still suspect at `now_ms`. In any order; all of the last FLEET_PAST_MS, as far as they are
 * known. The fleet is of `revision`: what is behind that does not count, since it is still to come as a change. */
void fleet_recall(fleet_t *self, const fleet_past_t *items, size_t n, int64_t revision,
                  uint64_t now_ms);
#define FLEET_PAST_MS (2 * (uint64_t)INSTANCE_SUSPECT_MS_MAX)

/* ---- what comes out ---- */

/* The next change that has not been taken; its instance is the caller's to release. False: there is none. */
bool fleet_take_change(fleet_t *self, fleet_change_t *change);
/* Those that are there, suspects included, in the order of their names. */
size_t fleet_size(const fleet_t *self);
const fleet_instance_t *fleet_at(const fleet_t *self, size_t i);
/* The same with a reference, for who keeps it longer than until the next change. */
shared_t *fleet_ref(const fleet_t *self, size_t i);
size_t fleet_suspects(const fleet_t *self);
/* The next one from *at_p on that has expired and is not there, but would be a suspect if enough others expired now. In
 * the order of their names; NULL: there is none. */
const fleet_instance_t *fleet_next_missing(const fleet_t *self, size_t *at_p);
const char *fleet_state_name(fleet_state_t state);
const char *fleet_reason_name(fleet_reason_t reason);
