#include "actors/support/auth/attempts.h"

#include <arpa/inet.h>
#include <assert.h>
#include <stdlib.h>

#include "base/containers/table.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* The tables store no keys. Users or addresses that hash to the same slot share a counter. */
enum { SLOTS = 4096 };

/* The limits of a leaky bucket that holds `capacity` failures and leaks one every `leak_us`. */
typedef struct {
    uint64_t capacity, leak_us;
} login_limit_t;

static const login_limit_t for_user = {LIMIT_LOGINS_OF_USER, LIMIT_LOGIN_OF_USER_US};
static const login_limit_t for_address = {LIMIT_LOGINS_OF_ADDRESS, LIMIT_LOGIN_OF_ADDRESS_US};

typedef struct {
    uint64_t empty_us; /* when its failures will have leaked */
    uint64_t pending;
} login_bucket_t;

struct attempts {
    uint64_t secret;
    login_bucket_t users[SLOTS], addresses[SLOTS];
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
    slice_t host = host_port_parse(address).host;
    if (host.len > 0 && host.len < sizeof text) {
        memcpy(text, host.data, host.len);
    }
    if (inet_pton(AF_INET6, text, &ip) == 1 && !IN6_IS_ADDR_V4MAPPED(&ip)) {
        address = slice(ip.s6_addr, NETWORK_BYTES);
    }
    return hash_u64(hash_slice(address) ^ self->secret);
}

static login_bucket_t *address_bucket(attempts_t *self, slice_t address)
{
    return &self->addresses[hash_address(self, address) % SLOTS];
}

static login_bucket_t *user_bucket(attempts_t *self, slice_t user, slice_t address)
{
    uint64_t hash = hash_address(self, address);
    return &self->users[hash_u64(hash_slice(user) ^ hash) % SLOTS];
}

static attempt_verdict_t check(const login_limit_t *limit, const login_bucket_t *bucket,
                               uint64_t now_us)
{
    uint64_t level_us = bucket->empty_us > now_us ? bucket->empty_us - now_us : 0;
    uint64_t level_max_us = (limit->capacity - 1) * limit->leak_us;
    if (level_us > level_max_us) {
        return ATTEMPT_REFUSED;
    }
    return level_us + bucket->pending * limit->leak_us > level_max_us ? ATTEMPT_MUST_WAIT
                                                                      : ATTEMPT_ALLOWED;
}

attempt_verdict_t attempts_check(attempts_t *self, slice_t user, slice_t address, uint64_t now_us)
{
    attempt_verdict_t of_user = check(&for_user, user_bucket(self, user, address), now_us);
    attempt_verdict_t of_address = check(&for_address, address_bucket(self, address), now_us);
    return of_user > of_address ? of_user : of_address;
}

void attempts_begin(attempts_t *self, slice_t user, slice_t address)
{
    user_bucket(self, user, address)->pending++;
    address_bucket(self, address)->pending++;
}

void attempts_end(attempts_t *self, slice_t user, slice_t address)
{
    login_bucket_t *of_user = user_bucket(self, user, address);
    login_bucket_t *of_address = address_bucket(self, address);
    assert(of_user->pending > 0);
    assert(of_address->pending > 0);
    of_user->pending--;
    of_address->pending--;
}

static void add_failure(const login_limit_t *limit, login_bucket_t *bucket, uint64_t now_us)
{
    bucket->empty_us = (bucket->empty_us > now_us ? bucket->empty_us : now_us) + limit->leak_us;
}

void attempts_count_failure(attempts_t *self, slice_t user, slice_t address, uint64_t now_us)
{
    add_failure(&for_user, user_bucket(self, user, address), now_us);
    add_failure(&for_address, address_bucket(self, address), now_us);
}
