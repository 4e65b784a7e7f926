/* client_registration: a service's instance in the store, from its registration to its farewell. Pure; one instance
 * each.
 *
 *   WAITING --value--> REGISTERED --drain--> DRAINING --window over, or all subscribers know--> LEAVING --> LEFT
 *
 * While it is registered, client_entry keeps it so. Draining begins with a value that says so; subscribers that
 * announce themselves below `subscribers` (keys whose values are decimal revisions) are known, and once each of them
 * has seen the revision of that value, nobody has to be waited for. Subscribers that do not announce themselves
 * cannot be known: as long as there is no known one, the whole window is waited. Leaving revokes the lease, which
 * removes the key. With `outlasts_drain`, that waits for client_registration_leave, and the key is kept as in a drain
 * until then. A drain never replaces the key of another process. After a change of history, the instance moves its key
 * to a new lease, and then revokes the old one. */
#pragma once

#include "client/native/connection/client_session.h"
#include "client/native/leases/client_entry.h"

typedef struct client_registration client_registration_t;

typedef enum {
    CLIENT_REGISTRATION_WAITING,  /* no value yet */
    CLIENT_REGISTRATION_PENDING,  /* not (or not any more) in the store, or with an older value */
    CLIENT_REGISTRATION_PRESENT,  /* in the store */
    CLIENT_REGISTRATION_TAKEN,    /* another process has registered under the same key */
    CLIENT_REGISTRATION_DRAINING, /* no new work should come; what is there goes on */
    CLIENT_REGISTRATION_LEAVING,
    CLIENT_REGISTRATION_LEFT,
} client_registration_state_t;

typedef struct {
    slice_t key; /* copied */
    slice_t
        subscribers; /* prefix of the keys with which subscribers announce themselves; empty: there are none. Copied */
    int64_t ttl_s;
    uint64_t drain_us;   /* the window when somebody else has written that it drains */
    bool outlasts_drain; /* the owner may still have jobs when the drain ends */
} client_registration_cfg_t;

client_registration_t *client_registration_new(const client_registration_cfg_t *cfg);
void client_registration_destroy(client_registration_t **self_p, client_session_t *session,
                                 uint64_t now_us);
/* While it is held, the instance gets its lease, but does not write its key. Begin a hold before the first step. */
void client_registration_hold(client_registration_t *self, bool is_held);
/* The value from now on. Ignored once it is draining. */
void client_registration_set(client_registration_t *self, slice_t value);
/* Like client_registration_set, for a change that the program did not ask for. A registered instance stays PRESENT, and
 * the write is conditional, so that it cannot erase an operator's request to drain. */
void client_registration_amend(client_registration_t *self, slice_t value);
/* It follows keys, and appears with the value `beginning` each time until it has caught up (client_follow.h). Before
 * the first value, and again if `beginning` changes. */
void client_registration_follow(client_registration_t *self, slice_t beginning);
/* Nothing of what it follows is left to do up to `applied`; the last change of it was in `changed`. */
void client_registration_applied(client_registration_t *self, int64_t applied, int64_t changed);
/* `value` says that it is draining. After window_us at the latest, its state is LEAVING. */
void client_registration_drain(client_registration_t *self, slice_t value, uint64_t window_us,
                               uint64_t now_us);
/* Makes client_registration_leave write this value first, so that the history has it. Ignored once it is draining. */
void client_registration_set_last(client_registration_t *self, slice_t value);
/* At once. */
void client_registration_leave(client_registration_t *self, uint64_t now_us);

void client_registration_step(client_registration_t *self, client_session_t *session,
                              uint64_t now_us);
uint64_t client_registration_deadline(const client_registration_t *self, uint64_t now_us);

client_registration_state_t client_registration_state(const client_registration_t *self);
client_lease_t *client_registration_lease(client_registration_t *self);
/* Whether an operator has paused the instance. When this changes, the owner amends the value before the next step. */
bool client_registration_is_paused(const client_registration_t *self);
/* Returns the weight that an operator has set, or else `configured`. The owner handles a change as for a pause. */
uint32_t client_registration_weight(const client_registration_t *self, uint32_t configured);
/* Why the server does not take the key, such as for want of a right; "" if it does, or has not been asked. */
const char *client_registration_refusal(const client_registration_t *self);
/* Why the server refused the last read of the subscribers during a drain, or "". */
const char *client_registration_subscribers_refusal(const client_registration_t *self);
uint64_t client_registration_again(
    const client_registration_t *self); /* how often it was lost and made again */
