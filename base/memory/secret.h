/* secret: holds passwords and signing keys. Each secret has its own pages, which are excluded from core dumps and wiped
 * when it is freed, so use only a few at a time. Pure. */
#pragma once

#include "base/slice.h"

typedef struct secret secret_t;

/* Returns a copy of `bytes`. */
secret_t *secret_new(slice_t bytes);
/* Returns a secret of `len` zero bytes, which the caller fills through *data_p. */
secret_t *secret_new_zeroed(size_t len, uint8_t **data_p);
/* Wipes and frees the secret. Nulls the pointer; accepts NULL. */
void secret_free(secret_t **self_p);
/* Returns the bytes, which are followed by a NUL. Returns an empty slice for NULL. */
slice_t secret_slice(const secret_t *self);

/* Overwrites bytes in place. */
void secret_wipe(slice_t bytes);
/* Compares in a time that depends only on the lengths. */
bool secret_equal(slice_t a, slice_t b);
