/* quoral/lease.h: leases that keep themselves alive. */
#pragma once

#include "client.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct quoral_lease quoral_lease_t;

typedef enum {
    QUORAL_LEASE_PENDING, /* not granted yet */
    QUORAL_LEASE_ALIVE,
    QUORAL_LEASE_UNSURE, /* could not be renewed in time: may have expired, keys and all */
    QUORAL_LEASE_LOST,   /* the server does not have it any more. It does not come back */
} quoral_lease_state_t;

typedef struct {
    void (*on_state)(void *arg, quoral_lease_t *lease, quoral_lease_state_t state);
    void *arg;
} quoral_lease_options_t;

/* Renewed three times per TTL until it is destroyed. NULL: ttl_s is not between 1 and 9,000,000. */
QUORAL_API QUORAL_MUST_USE quoral_lease_t *quoral_lease_new(quoral_client_t *client, int64_t ttl_s,
                                                            const quoral_lease_options_t *options);
/* Revokes it: its keys go. Does not wait for that. */
QUORAL_API void quoral_lease_destroy(quoral_lease_t **self_p);
/* Its id as soon as it is granted; 0: it is not, in that time. */
QUORAL_API int64_t quoral_lease_wait(quoral_lease_t *self, uint32_t timeout_ms);
QUORAL_API int64_t quoral_lease_id(quoral_lease_t *self);
/* Of NULL: QUORAL_LEASE_LOST. */
QUORAL_API quoral_lease_state_t quoral_lease_state(quoral_lease_t *self);

#ifdef __cplusplus
}
#endif
