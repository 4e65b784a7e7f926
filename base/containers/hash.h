/* hash: hash functions for in-memory tables.
 *
 * A client that could predict hashes could choose keys that all collide, and make each lookup linear. hash_slice and
 * hash_id therefore use SipHash-1-3 with a secret key. The key is the only writable global in the pure libraries:
 * programs set it once, before they start a thread. The simulator derives it from its seed.
 *
 * Keyed hashes differ between processes. Never store or send one, and never let the order of a table decide
 * replicated state. */
#pragma once

#include "base/slice.h"

typedef struct {
    uint64_t k0, k1;
} hash_key_t;

/* Call this only while no table has entries. The key is zero until then. */
void hash_set_key(hash_key_t key);

uint64_t hash_slice(slice_t bytes);
/* For numbers that clients choose, such as lease and watch ids. */
uint64_t hash_id(uint64_t id);

/* These two have no key, so they give the same result in every process and version. */
uint64_t hash_slice_stable(slice_t bytes);
uint64_t hash_u64(uint64_t value); /* a bijection */
