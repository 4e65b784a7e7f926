#include "base/containers/hash.h"

#include <endian.h>

static hash_key_t process_hash_key;

void hash_set_key(hash_key_t key)
{
    process_hash_key = key;
}

/* SipHash (Aumasson and Bernstein, 2012) with one round per word and three final rounds. OpenSSL and libsodium offer
 * it too, but only behind an allocated context or with twice the rounds, and this is on the path of every get. */
typedef struct {
    uint64_t v0, v1, v2, v3;
} sip_state_t;

static inline uint64_t rotate(uint64_t value, unsigned bits)
{
    return value << bits | value >> (64 - bits);
}

static inline void sip_round(sip_state_t *s)
{
    s->v0 += s->v1;
    s->v1 = rotate(s->v1, 13) ^ s->v0;
    s->v0 = rotate(s->v0, 32);
    s->v2 += s->v3;
    s->v3 = rotate(s->v3, 16) ^ s->v2;
    s->v0 += s->v3;
    s->v3 = rotate(s->v3, 21) ^ s->v0;
    s->v2 += s->v1;
    s->v1 = rotate(s->v1, 17) ^ s->v2;
    s->v2 = rotate(s->v2, 32);
}

static inline void sip_absorb(sip_state_t *s, uint64_t word)
{
    s->v3 ^= word;
    sip_round(s);
    s->v0 ^= word;
}

uint64_t hash_slice(slice_t bytes)
{
    hash_key_t key = process_hash_key;
    sip_state_t s = {key.k0 ^ 0x736f6d6570736575U, key.k1 ^ 0x646f72616e646f6dU,
                     key.k0 ^ 0x6c7967656e657261U, key.k1 ^ 0x7465646279746573U};
    size_t at = 0;
    for (; at + 8 <= bytes.len; at += 8) {
        uint64_t word = 0;
        memcpy(&word, bytes.data + at, 8);
        sip_absorb(&s, le64toh(word));
    }
    uint64_t last = (uint64_t)bytes.len << 56;
    for (unsigned shift = 0; at < bytes.len; at++, shift += 8) {
        last |= (uint64_t)bytes.data[at] << shift;
    }
    sip_absorb(&s, last);
    s.v2 ^= 0xff;
    sip_round(&s);
    sip_round(&s);
    sip_round(&s);
    return s.v0 ^ s.v1 ^ s.v2 ^ s.v3;
}

uint64_t hash_id(uint64_t id)
{
    uint64_t little_endian = htole64(id);
    return hash_slice(slice(&little_endian, sizeof little_endian));
}

uint64_t hash_u64(uint64_t value)
{
    value ^= value >> 33;
    value *= 0xff51afd7ed558ccdu;
    value ^= value >> 33;
    value *= 0xc4ceb9fe1a85ec53u;
    return value ^ (value >> 33);
}

/* FNV-1a over eight bytes at a time, mixed at the end. */
uint64_t hash_slice_stable(slice_t bytes)
{
    uint64_t hash = 0xcbf29ce484222325u ^ bytes.len;
    size_t at = 0;
    for (; at + 8 <= bytes.len; at += 8) {
        uint64_t word = 0;
        memcpy(&word, bytes.data + at, 8);
        hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
        hash ^= hash >> 29;
    }
    for (; at < bytes.len; at++) {
        hash = (hash ^ bytes.data[at]) * 0x100000001b3u;
    }
    return hash_u64(hash);
}
