/* tokens: maps authentication tokens to users. Simple tokens come from the log, so every member knows all of them. They
 * expire a TTL after their last use at this gateway, or at any if the member has several gRPC gateways.
 * JWTs are verified, and cached because verification is slow. Pure;
 * one per gateway. */
#pragma once

#include "actors/runtime/wall_clock.h"
#include "base/memory/memory_budget.h"
#include "messages/actor/msg.h"
#include "net/jwt/jwt.h"

typedef struct {
    jwt_key_t *key;     /* NULL = use simple tokens */
    uint64_t ttl_us;    /* of simple tokens, from their last use */
    wall_clock_t clock; /* for the expiry of JWTs; none is valid while the time is unknown */
    const memory_budget_t *memory; /* limits the number of simple tokens */
} tokens_cfg_t;

typedef struct tokens tokens_t;

tokens_t *tokens_new(const tokens_cfg_t *cfg);
void tokens_destroy(tokens_t **self_p);

/* Applies a login or a revocation from the log. */
void tokens_change(tokens_t *self, const msg_tokens_t *change, uint64_t now_us);

typedef struct {
    const bytes_t *user; /* NULL = the token is invalid */
    uint64_t revision;   /* the auth revision in a JWT; TOKEN_ANY_REVISION for a simple token */
} token_owner_t;
#define TOKEN_ANY_REVISION UINT64_MAX
/* Returns the token's owner, and restarts the TTL of a simple token. The user's name is valid until the next call. */
token_owner_t tokens_find(tokens_t *self, slice_t token, uint64_t now_us);
/* Returns the log index that a simple token names, or 0. The token is unknown until that entry is applied. */
uint64_t tokens_index(const tokens_t *self, slice_t token);
/* Returns the auth revision in a correctly signed JWT, or 0 for any other token. */
uint64_t tokens_revision(tokens_t *self, slice_t token);
