/* client_shards_view: what the keys of a service's shards say. Pure; embedded in client_shards, which is told of
 * changes by a cache.
 *
 *   /shards/<service>/count                  "64": how many there are; bound to no lease
 *   /shards/<service>/instances/<instance>   "1": an instance that takes part, and its weight
 *   /shards/<service>/<n>                    {"instance":"i1","since_ms":1766577600000}: who owns a shard; the revision
 *                                            that created the key is the fencing token
 *
 * The last two kinds lie under a lease of the instance, which says whose they are. */
#pragma once

#include "base/buf.h"

enum { CLIENT_SHARDS_MAX = 10000 };

typedef struct {
    char *name;
    int64_t lease;
    int64_t revision; /* of the key's last change */
    uint32_t weight;
    uint32_t
        settled; /* the weight, once it has stayed the same for a while; until then the one before */
    uint64_t since_us;         /* when that weight was first seen */
    uint64_t ignored_until_us; /* it does not take what is free for it */
} client_shards_member_t;

typedef struct {
    int64_t lease; /* 0: nobody owns it */
    int64_t token;
} client_shards_owner_t;

typedef struct {
    buf_t prefix;
    uint32_t shards;
    int64_t revision;                /* 0: nothing is known yet */
    uint64_t changed_us;             /* the last time that something was different */
    int64_t number_revision;         /* of the key with the number; 0: there is none */
    uint32_t number;                 /* 0: it says none */
    client_shards_member_t *members; /* by their names */
    size_t members_n;
    size_t members_capacity;
    client_shards_owner_t *owners;
} client_shards_view_t;

/* One change of a key below the prefix. */
typedef struct {
    bool deleted;
    slice_t key;
    slice_t value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t lease;
} client_shards_change_t;

void client_shards_view_init(client_shards_view_t *self, const char *service, uint32_t shards);
void client_shards_view_deinit(client_shards_view_t *self);
/* Keys that are none of the above are ignored. */
void client_shards_view_change(client_shards_view_t *self, const client_shards_change_t *change,
                               uint64_t now_us);
/* NULL: there is none. */
client_shards_member_t *client_shards_view_member(const client_shards_view_t *self,
                                                  const char *name);

/* The prefix, and keys below it; appended. */
void client_shards_prefix(buf_t *out, const char *service);
/* A decimal without leading zeros, up to CLIENT_SHARDS_MAX; -1: it is none. */
int64_t client_shards_number(slice_t text);
