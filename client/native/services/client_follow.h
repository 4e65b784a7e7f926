/* client_follow: tracks and reports the revision that a service instance has applied
 * (docs/guides/subscribe.md, "Wait until every instance has applied a change"). Pure; embedded in a
 * registration.
 *
 *     ABSENT --key put at revision K--> APPEARED --applied up to K--> CAUGHT_UP
 *
 * The instance's key is always created with an unready value. A client that lists the instances after a change
 * therefore either sees this instance, or the instance appears later and applies that change before it is ready. The
 * ready value is written with a compare-and-swap on the instance's own put, so that a delayed write cannot recreate a
 * deleted key. */
#pragma once

#include "client/native/connection/client_session.h"
#include "client/native/leases/client_entry.h"

typedef enum {
    CLIENT_FOLLOW_ABSENT,
    CLIENT_FOLLOW_APPEARED,
    CLIENT_FOLLOW_CAUGHT_UP
} client_follow_state_t;

typedef struct {
    bytes_t *unready_value; /* the unready value; NULL if the instance follows no keys */
    bytes_t *value;         /* the application's value, used once it has caught up */
    client_follow_state_t state;
    int64_t appeared;   /* revision at which the key was created */
    int64_t lease;      /* lease of that key */
    uint64_t again;     /* the entry's count of losses at that time */
    int64_t applied;    /* revision that the application has applied */
    int64_t changed;    /* revision of the last change to the followed keys */
    int64_t reported;   /* revision last reported under this lease, or 0 */
    uint64_t pause_us;  /* interval of periodic reports */
    uint64_t report_us; /* time of the next periodic report */
    uint64_t soon_us;   /* earliest time to report a newly applied change */
    bool is_in_flight;
    client_call_t call;
} client_follow_t;

void client_follow_init(client_follow_t *self, int64_t ttl_s);
void client_follow_deinit(client_follow_t *self, client_session_t *session, uint64_t now_us);
/* Enables tracking, with `unready_value` as the unready value. Call it before client_follow_set. */
void client_follow_begin(client_follow_t *self, slice_t unready_value);
/* Sets the application's value. `entry` gets it once the instance has caught up, or immediately if it follows no
 * keys. */
void client_follow_set(client_follow_t *self, client_entry_t *entry, slice_t value);
/* Records the applied revision, and the revision of the last change to the followed keys. */
void client_follow_applied(client_follow_t *self, int64_t applied, int64_t changed);

/* Advances the state and gives `entry` the matching value. Call it before each request for the key. */
void client_follow_update(client_follow_t *self, client_entry_t *entry);
/* Returns whether the next put must be conditional on the key's revision being entry.put_revision. */
bool client_follow_replaces(const client_follow_t *self);
/* Call this after the entry's put has succeeded. */
void client_follow_put_done(client_follow_t *self, const client_entry_t *entry);
/* Returns true if the instance has caught up or follows no keys. */
bool client_follow_has_caught_up(const client_follow_t *self);

/* Sends a report if one is due. */
void client_follow_report(client_follow_t *self, const client_entry_t *entry,
                          client_session_t *session, uint64_t now_us);
uint64_t client_follow_deadline(const client_follow_t *self, const client_entry_t *entry);
