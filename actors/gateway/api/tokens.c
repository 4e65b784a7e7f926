#include "actors/gateway/api/tokens.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "actors/gateway/api/id_map.h"
#include "base/memory/memory_shares.h"
#include "base/memory/secret.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* A simple token. They are listed in order of last use, which is also the order of expiry, since all have the same
 * TTL. A token that another gateway has used goes to the end when it is found to be due, so it may stay listed for a
 * while after it has expired. */
typedef struct simple simple_token_t;
struct simple {
    uint64_t index; /* the lookup key; not secret */
    bytes_t *letters, *user;
    uint64_t due_us;
    shared_t *expiry; /* see msg_tokens_t */
    TAILQ_ENTRY(simple) link;
};

/* A cache entry for a verified JWT. The first bytes of the digest select the slot. */
typedef struct {
    uint8_t digest[JWT_DIGEST_BYTES];
    bytes_t *user; /* NULL = the slot is empty */
    jwt_claims_t claims;
} verified_jwt_t;

struct tokens {
    tokens_cfg_t cfg;
    id_map_t by_index;
    TAILQ_HEAD(, simple) by_use;
    verified_jwt_t *verified; /* LIMIT_TOKENS_CHECKED slots if there is a key */
    buf_t user;
};

tokens_t *tokens_new(const tokens_cfg_t *cfg)
{
    tokens_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    TAILQ_INIT(&self->by_use);
    self->cfg.key = jwt_key_ref(cfg->key);
    self->verified = cfg->key ? xcalloc(LIMIT_TOKENS_CHECKED, sizeof *self->verified) : NULL;
    return self;
}

/* ---- simple tokens ---- */

/* Returns when the token expires, according to its last use at any gateway. */
static uint64_t expiry_of(const simple_token_t *token)
{
    uint64_t shared_us = token->expiry ? *(_Atomic uint64_t *)shared_object(token->expiry) : 0;
    return shared_us > token->due_us ? shared_us : token->due_us;
}

/* Small changes are not shared, so that gateways do not write the same memory for every request. */
static void share_expiry(const simple_token_t *token)
{
    enum { STEP_US = 10000 };
    _Atomic uint64_t *shared_us = token->expiry ? shared_object(token->expiry) : NULL;
    if (shared_us && token->due_us > *shared_us + STEP_US) {
        *shared_us = token->due_us;
    }
}

static void append(tokens_t *self, simple_token_t *token, uint64_t due_us)
{
    token->due_us = due_us;
    TAILQ_INSERT_TAIL(&self->by_use, token, link);
}

static void remove_simple(tokens_t *self, simple_token_t *token)
{
    TAILQ_REMOVE(&self->by_use, token, link);
    id_map_remove(&self->by_index, token->index);
    bytes_unref(&token->letters);
    bytes_unref(&token->user);
    shared_unref(&token->expiry);
    free(token);
}

static void remove_expired(tokens_t *self, uint64_t now_us)
{
    /* A token takes about 512 bytes at all gateways together. */
    enum { BUDGET_PER_TOKEN_BYTES = SHARE_TOKENS * 512 };
    size_t count_max =
        memory_fraction(self->cfg.memory, BUDGET_PER_TOKEN_BYTES, LIMIT_SIMPLE_TOKENS);
    simple_token_t *token = NULL;
    while ((token = TAILQ_FIRST(&self->by_use)) &&
           (token->due_us <= now_us || self->by_index.count > count_max)) {
        uint64_t due_us = expiry_of(token);
        if (due_us > token->due_us && due_us > now_us) {
            TAILQ_REMOVE(&self->by_use, token, link);
            append(self, token, due_us);
        } else {
            remove_simple(self, token);
        }
    }
}

static void add(tokens_t *self, const msg_tokens_t *issued, uint64_t now_us)
{
    if (id_map_get(&self->by_index, issued->index)) {
        return;
    }
    simple_token_t *token = xcalloc(1, sizeof *token);
    token->index = issued->index;
    token->letters = bytes_ref(issued->letters);
    token->user = bytes_ref(issued->user);
    id_map_put(&self->by_index, token->index, token);
    token->expiry = issued->expiry ? shared_ref(issued->expiry) : NULL;
    append(self, token, now_us + self->cfg.ttl_us);
}

/* Revokes the user's tokens, or all tokens if `user` is NULL. */
static void revoke_all(tokens_t *self, const bytes_t *user)
{
    simple_token_t *next = NULL;
    for (simple_token_t *token = TAILQ_FIRST(&self->by_use); token; token = next) {
        next = TAILQ_NEXT(token, link);
        if (!user || slice_equal(bytes_slice(token->user), bytes_slice(user))) {
            remove_simple(self, token);
        }
    }
}

void tokens_change(tokens_t *self, const msg_tokens_t *change, uint64_t now_us)
{
    switch (change->change) {
    case TOKENS_ISSUED: add(self, change, now_us); break;
    case TOKENS_OF_USER: revoke_all(self, change->user); break;
    case TOKENS_OF_ALL: revoke_all(self, NULL); break;
    }
    remove_expired(self, now_us);
}

/* Splits "letters.index" and returns the letters. Sets *index to 0 unless it is a decimal number without leading
 * zeros. */
static slice_t parse(slice_t token, uint64_t *index)
{
    const uint8_t *dot = token.len ? memchr(token.data, '.', token.len) : NULL;
    slice_t letters = slice(token.data, dot ? (size_t)(dot - token.data) : token.len);
    slice_t number = dot ? slice_skip(token, letters.len + 1) : slice(NULL, 0);
    *index = 0;
    for (size_t i = 0; i < number.len; i++) {
        uint8_t digit = (uint8_t)(number.data[i] - '0');
        if (digit > 9 || (i == 0 && digit == 0) || *index > (UINT64_MAX - digit) / 10) {
            *index = 0;
            return letters;
        }
        *index = *index * 10 + digit;
    }
    return letters;
}

static token_owner_t find_simple(tokens_t *self, slice_t text, uint64_t now_us)
{
    uint64_t index = 0;
    slice_t letters = parse(text, &index);
    remove_expired(self, now_us);
    simple_token_t *token = index ? id_map_get(&self->by_index, index) : NULL;
    if (!token || !secret_equal(letters, bytes_slice(token->letters)) ||
        expiry_of(token) <= now_us) {
        return (token_owner_t){0};
    }
    TAILQ_REMOVE(&self->by_use, token, link);
    append(self, token, now_us + self->cfg.ttl_us);
    share_expiry(token);
    return (token_owner_t){.user = token->user, .revision = TOKEN_ANY_REVISION};
}

uint64_t tokens_index(const tokens_t *self, slice_t token)
{
    uint64_t index = 0;
    if (!self->cfg.key) {
        parse(token, &index);
    }
    return index;
}

/* ---- JWTs ---- */

static const verified_jwt_t *verify(tokens_t *self, slice_t token)
{
    uint8_t digest[JWT_DIGEST_BYTES];
    uint32_t number = 0;
    jwt_digest(token, digest);
    memcpy(&number, digest, sizeof number);
    verified_jwt_t *slot = &self->verified[number % LIMIT_TOKENS_CHECKED];
    if (slot->user &&
        secret_equal(slice(slot->digest, sizeof digest), slice(digest, sizeof digest))) {
        return slot;
    }
    jwt_claims_t claims;
    if (jwt_verify(self->cfg.key, token, &self->user, &claims)) {
        return NULL;
    }
    bytes_unref(&slot->user);
    memcpy(slot->digest, digest, sizeof digest);
    slot->user = buf_bytes(&self->user);
    slot->claims = claims;
    slot->claims.user = slice(NULL, 0);
    return slot;
}

token_owner_t tokens_find(tokens_t *self, slice_t token, uint64_t now_us)
{
    if (!self->cfg.key) {
        return find_simple(self, token, now_us);
    }
    const verified_jwt_t *known = verify(self, token);
    uint64_t now_s = wall_clock_ms(&self->cfg.clock) / 1000;
    bool is_valid =
        now_s && known && known->claims.begins_s <= now_s && now_s < known->claims.expires_s;
    return is_valid ? (token_owner_t){.user = known->user, .revision = known->claims.revision}
                    : (token_owner_t){0};
}

uint64_t tokens_revision(tokens_t *self, slice_t token)
{
    const verified_jwt_t *known = self->cfg.key ? verify(self, token) : NULL;
    return known ? known->claims.revision : 0;
}

void tokens_destroy(tokens_t **self_p)
{
    tokens_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    revoke_all(self, NULL);
    id_map_deinit(&self->by_index);
    for (size_t i = 0; self->verified && i < LIMIT_TOKENS_CHECKED; i++) {
        bytes_unref(&self->verified[i].user);
    }
    free(self->verified);
    buf_deinit(&self->user);
    jwt_key_unref(&self->cfg.key);
    free(self);
}
