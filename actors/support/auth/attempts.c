#include "actors/support/auth/attempts.h"

#include <arpa/inet.h>
#include <stdlib.h>

#include "base/containers/table.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* The tables store no keys. Users or addresses that hash to the same slot share a counter. */
enum { SLOTS = 4096 };

/* The limits of a leaky bucket that holds `capacity` attempts and leaks one every `leak_us`. A bucket's whole state is
 * the time at which it will be empty. */
typedef struct {
    uint64_t capacity, leak_us;
} login_limit_t;

static const login_limit_t for_user = {LIMIT_LOGINS_OF_USER, LIMIT_LOGIN_OF_USER_US};
static const login_limit_t for_address = {LIMIT_LOGINS_OF_ADDRESS, LIMIT_LOGIN_OF_ADDRESS_US};

struct attempts {
    uint64_t secret;
    uint64_t users[SLOTS], addresses[SLOTS];
};

attempts_t *attempts_new(uint64_t secret)
{
    attempts_t *self = xcalloc(1, sizeof *self);
    self->secret = secret;
    return self;
}

void attempts_destroy(attempts_t **self_p)
{
    free(*self_p);
    *self_p = NULL;
}

/* Only the first 64 bits of an IPv6 address count, because a client can usually use any address in its /64. */
static uint64_t hash_address(const attempts_t *self, slice_t address)
{
    enum { NETWORK_BYTES = 8 };
    struct in6_addr ip;
    char text[INET6_ADDRSTRLEN] = "";
    bool has_brackets = address.len > 1 && address.data[0] == '[';
    slice_t host = has_brackets ? slice(address.data + 1, address.len - 2) : address;
    if (host.len > 0 && host.len < sizeof text) {
        memcpy(text, host.data, host.len);
    }
    if (inet_pton(AF_INET6, text, &ip) == 1 && !IN6_IS_ADDR_V4MAPPED(&ip)) {
        address = slice(ip.s6_addr, NETWORK_BYTES);
    }
    return hash_u64(hash_slice(address) ^ self->secret);
}

static uint64_t *address_bucket(attempts_t *self, slice_t address)
{
    return &self->addresses[hash_address(self, address) % SLOTS];
}

static uint64_t *user_bucket(attempts_t *self, slice_t user, slice_t address)
{
    uint64_t hash = hash_address(self, address);
    return &self->users[hash_u64(hash_slice(user) ^ hash) % SLOTS];
}

static bool has_capacity(const login_limit_t *limit, uint64_t empty_us, uint64_t now_us)
{
    return empty_us <= now_us + (limit->capacity - 1) * limit->leak_us;
}

static void add(const login_limit_t *limit, uint64_t *empty_us, uint64_t now_us)
{
    *empty_us = (*empty_us > now_us ? *empty_us : now_us) + limit->leak_us;
}

bool attempts_take(attempts_t *self, slice_t user, slice_t address, uint64_t now_us)
{
    uint64_t *of_user = user_bucket(self, user, address);
    uint64_t *of_address = address_bucket(self, address);
    if (!has_capacity(&for_user, *of_user, now_us) ||
        !has_capacity(&for_address, *of_address, now_us)) {
        return false;
    }
    add(&for_user, of_user, now_us);
    add(&for_address, of_address, now_us);
    return true;
}

void attempts_return(attempts_t *self, slice_t user, slice_t address)
{
    *user_bucket(self, user, address) -= for_user.leak_us;
    *address_bucket(self, address) -= for_address.leak_us;
}
