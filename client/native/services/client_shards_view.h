/* client_shards_view: the parsed keys of a service's shards. Pure; embedded in client_shards, which feeds it the
 * changes from a watch cache.
 *
 *     /shards/<service>/count                 "64": the shard count; it has no lease
 *     /shards/<service>/instances/<instance>  "1": the weight of a participating instance
 *     /shards/<service>/<n>                   {"instance":"i1","since_ms":1766577600000}: the owner of a shard;
 *                                             the key's create revision is the fencing token
 *
 * The last two kinds of key are attached to a lease of the instance, which identifies their owner. */
#pragma once

#include "base/buf.h"

enum { CLIENT_SHARDS_MAX = 10000 };

typedef struct {
    char *name;
    int64_t lease;
    int64_t revision; /* mod revision of the member's key */
    uint32_t weight;
    uint32_t stable;           /* the last weight that stayed unchanged for stable_us */
    uint64_t since_us;         /* when the current weight was first seen */
    uint64_t ignored_until_us; /* set when the member fails to claim its free shards */
} client_shards_member_t;

typedef struct {
    int64_t lease; /* 0 if the shard is free */
    int64_t token;
} client_shards_owner_t;

typedef struct {
    buf_t prefix;
    uint32_t shards;
    int64_t revision;                /* 0 until the first snapshot */
    uint64_t changed_us;             /* time of the last change */
    int64_t number_revision;         /* mod revision of the count key; 0 if it does not exist */
    uint32_t number;                 /* the stored shard count; 0 if missing or invalid */
    client_shards_member_t *members; /* sorted by name */
    size_t members_n;
    size_t members_capacity;
    client_shards_owner_t *owners;
} client_shards_view_t;

/* One change of a key under the prefix. */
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
/* Applies a change. Keys of any other form are ignored. */
void client_shards_view_change(client_shards_view_t *self, const client_shards_change_t *change,
                               uint64_t now_us);
/* Returns the member with this name, or NULL. */
client_shards_member_t *client_shards_view_member(const client_shards_view_t *self,
                                                  const char *name);

/* Appends "/shards/<service>/" to `out`. */
void client_shards_prefix(buf_t *out, const char *service);
/* Parses a decimal number up to CLIENT_SHARDS_MAX without leading zeros. Returns -1 if `text` is not one. */
int64_t client_shards_number(slice_t text);
