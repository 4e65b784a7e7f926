#include "actors/runtime/descriptors.h"

#include "messages/limits.h"

/* ---- the member's own descriptors ---- */

enum {
    /* Mailboxes, threads, epoll, the files of the WAL and the store, and listeners. An idle member has 110, or 130 with
     * CURVE on all ports. */
    NODE = 144,
    /* Short-lived ones: the next WAL segment, tables that are being written or are read uncached, a second generation
     * of the store, /proc files for metrics, and a connection that is being refused. */
    TRANSIENT = 48,
    /* Outgoing, per other member: two ZeroMQ sockets, a monitor, two connections, and two more while reconnecting. */
    PER_MEMBER = 8,
    /* Incoming, per other member: two connections, and two dead ones that have not timed out yet. */
    FROM_MEMBER = 4,
    /* With TLS, each connection needs two more descriptors between the relay and libzmq, and each outgoing ZeroMQ
     * socket needs a private listener. */
    FROM_MEMBER_TLS = 16,
    PER_MEMBER_TLS = 12,
    /* A spare attempt to connect to a member (actors/support/peer/outbound_shell.h): a socket and a connection, and
     * those of the previous attempt until ZeroMQ has closed them. With TLS, each also has a private listener, and the
     * relay may still be dialing for four earlier attempts. */
    PER_SPARE = 4,
    PER_SPARE_TLS = 12,
    FUTURE_MEMBERS = 6, /* members that can be added while the pool is full */
    OWN_PART = 16,      /* each kind's reserve is the pool divided by this */
    OWN_MIN = 16,
};

/* LevelDB 1.23 maps up to MAPPED tables and needs no descriptor for them. Its table cache has at most CACHED. */
enum { MAPPED = 1000, CACHED = 50000 - 10, TABLES_FROM = 1024, TABLES_MIN = 64 };

/* Low limits get few descriptors for tables, since a store below a gigabyte needs none. Above TABLES_FROM the share is
 * a fifth, which is LevelDB's default. */
static uint64_t tables_of(uint64_t limit)
{
    uint64_t most = CACHED - MAPPED;
    if (limit <= TABLES_FROM) {
        return limit * TABLES_MIN / TABLES_FROM;
    }
    uint64_t tables = TABLES_MIN + (limit - TABLES_FROM) / 5;
    return tables < most ? tables : most;
}

static size_t other_members(const descriptors_cfg_t *cfg)
{
    size_t members = cfg->members + FUTURE_MEMBERS;
    return (members < LIMIT_MEMBERS ? members : LIMIT_MEMBERS) - 1;
}

static uint64_t needed_of(const descriptors_cfg_t *cfg, uint64_t limit)
{
    size_t per_member = cfg->has_tls ? PER_MEMBER_TLS : PER_MEMBER;
    return NODE + TRANSIENT + cfg->extra + per_member * other_members(cfg) + tables_of(limit);
}

/* Returns the part of the pool that is reserved for incoming peer connections. */
static size_t peer_reserve(const descriptors_cfg_t *cfg)
{
    return (cfg->has_tls ? FROM_MEMBER_TLS : FROM_MEMBER) * other_members(cfg);
}

static uint64_t pool_min(const descriptors_cfg_t *cfg)
{
    return peer_reserve(cfg) + (uint64_t)OWN_MIN * (CONNECTION_KINDS - 1);
}

/* Iterates to a fixed point. This converges, because the share for tables grows more slowly than the limit. */
static uint64_t least_limit(const descriptors_cfg_t *cfg)
{
    uint64_t least = 0;
    uint64_t wanted = needed_of(cfg, least) + pool_min(cfg);
    while (wanted > least) {
        least = wanted;
        wanted = needed_of(cfg, least) + pool_min(cfg);
    }
    return least;
}

/* ---- the shares ---- */

/* A member works without spare attempts, so they only get descriptors that exceed the lowest limit. */
static uint64_t for_spares(const descriptors_cfg_t *cfg, uint64_t limit, size_t per_spare)
{
    uint64_t essential = needed_of(cfg, limit) + pool_min(cfg);
    uint64_t surplus = limit > essential ? limit - essential : 0;
    uint64_t wanted = (uint64_t)per_spare * other_members(cfg);
    return surplus < wanted ? surplus : wanted;
}

descriptors_t descriptors_share(const descriptors_cfg_t *cfg)
{
    uint64_t limit = cfg->limit < INT32_MAX ? cfg->limit : INT32_MAX;
    size_t per_spare = cfg->has_tls ? PER_SPARE_TLS : PER_SPARE;
    uint64_t spare = for_spares(cfg, limit, per_spare);
    uint64_t needed = needed_of(cfg, limit) + spare;
    descriptors_t self = {.tables = (size_t)tables_of(limit),
                          .spare_attempts = (size_t)spare / per_spare,
                          .needed = (size_t)needed,
                          .pool = limit > needed ? (size_t)(limit - needed) : 0,
                          .limit_min = least_limit(cfg)};
    size_t members = peer_reserve(cfg);
    size_t part = self.pool > members ? (self.pool - members) / OWN_PART : 0;
    for (int kind = 0; kind < CONNECTION_KINDS; kind++) {
        self.own[kind] = part > OWN_MIN ? part : OWN_MIN;
    }
    self.own[CONNECTION_PEER] = members;
    return self;
}

/* Returns the descriptors that are in use or reserved for kinds other than `kind`. */
static size_t committed(const descriptors_t *self, const size_t open[CONNECTION_KINDS],
                        connection_kind_t kind)
{
    size_t sum = open[kind];
    for (int other = 0; other < CONNECTION_KINDS; other++) {
        if (other != (int)kind) {
            sum += open[other] > self->own[other] ? open[other] : self->own[other];
        }
    }
    return sum;
}

bool descriptors_admit(const descriptors_t *self, const size_t open[CONNECTION_KINDS],
                       connection_kind_t kind)
{
    /* Peers keep their reserve even if the pool is overfull, which happens when it shrinks because a member was
     * added. */
    bool is_expected = kind == CONNECTION_PEER && open[kind] < self->own[kind];
    return is_expected || committed(self, open, kind) < self->pool;
}

size_t descriptors_alone(const descriptors_t *self, connection_kind_t kind)
{
    const size_t none[CONNECTION_KINDS] = {0};
    size_t others = committed(self, none, kind);
    return self->pool > others ? self->pool - others : 0;
}

size_t descriptors_open_tables(const descriptors_t *self)
{
    return MAPPED + self->tables;
}
