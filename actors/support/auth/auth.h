/* auth: the slow parts of authentication, on a thread of their own so that no other request waits for them. The actor
 * hashes new passwords, verifies passwords at login, and creates tokens. It knows nothing about users or permissions:
 * each request contains the hash to verify against. Pure. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "actors/runtime/wall_clock.h"
#include "net/jwt/jwt.h"

typedef struct auth auth_t;

enum { AUTH_SEED_BYTES = 32 };

typedef struct {
    unsigned bcrypt_cost;
    jwt_key_t *key;      /* signs JWTs; NULL = issue simple tokens */
    uint64_t ttl_us;     /* lifetime of a JWT */
    wall_clock_t clock;  /* for a JWT's expiry time */
    const uint8_t *seed; /* AUTH_SEED_BYTES secret random bytes, new at each start */
} auth_cfg_t;

auth_t *auth_new(const auth_cfg_t *cfg, metrics_t *metrics);
extern const core_ops_t auth_ops;
