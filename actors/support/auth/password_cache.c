#include "actors/support/auth/password_cache.h"

#include <openssl/hmac.h>
#include <stdlib.h>

#include "base/memory/secret.h"
#include "base/xalloc.h"

enum { KEY_BYTES = 32, DIGEST_BYTES = 32, SLOTS = 1024 };

typedef struct {
    uint8_t key[KEY_BYTES];
    uint8_t digests[SLOTS][DIGEST_BYTES];
} password_digests_t;

struct password_cache {
    secret_t *secret;
    password_digests_t *memory; /* points into `secret` */
};

password_cache_t *password_cache_new(const uint8_t key[KEY_BYTES])
{
    password_cache_t *self = xcalloc(1, sizeof *self);
    uint8_t *data = NULL;
    self->secret = secret_new_zeroed(sizeof(password_digests_t), &data);
    self->memory = (password_digests_t *)data; /* contains only bytes, so it needs no alignment */
    memcpy(self->memory->key, key, KEY_BYTES);
    return self;
}

void password_cache_destroy(password_cache_t **self_p)
{
    password_cache_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        secret_free(&self->secret);
        free(self);
    }
}

/* All bcrypt hashes have the same length, so concatenating the hash and the password is unambiguous. */
static void digest(const password_cache_t *self, slice_t password, slice_t hash,
                   uint8_t out[DIGEST_BYTES])
{
    uint8_t *data = NULL;
    secret_t *text = secret_new_zeroed(hash.len + password.len, &data);
    memcpy(data, hash.data, hash.len);
    memcpy(data + hash.len, password.data, password.len);
    unsigned len = 0;
    HMAC(EVP_sha256(), self->memory->key, KEY_BYTES, data, hash.len + password.len, out, &len);
    secret_free(&text);
}

/* The cache is direct-mapped: a new digest replaces the one in its slot. */
static uint8_t *slot_of(const password_cache_t *self, const uint8_t digest[DIGEST_BYTES])
{
    uint32_t number = 0;
    memcpy(&number, digest, sizeof number);
    return self->memory->digests[number % SLOTS];
}

void password_cache_add(password_cache_t *self, slice_t password, slice_t hash)
{
    uint8_t found[DIGEST_BYTES];
    digest(self, password, hash, found);
    memcpy(slot_of(self, found), found, DIGEST_BYTES);
}

bool password_cache_has(const password_cache_t *self, slice_t password, slice_t hash)
{
    uint8_t found[DIGEST_BYTES];
    digest(self, password, hash, found);
    return secret_equal(slice(slot_of(self, found), DIGEST_BYTES), slice(found, DIGEST_BYTES));
}
