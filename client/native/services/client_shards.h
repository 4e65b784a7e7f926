/* client_shards: the state machine for one instance's share of a service's shards. Pure; owned by the client's thread.
 *
 * There is no coordinator. A shard belongs to the instance whose lease holds its key (see client_shards_view.h). Each
 * instance watches all keys, computes every instance's share (client_spread), claims free shards up to its own share,
 * and releases any surplus. Transactions resolve races, so differing views are harmless.
 *
 *     NOT_OURS --our key appears--> OWNED --above our share--> ENDING --application released it--> ENDED --> key
 *     deleted
 *
 * The application is notified of a shard after its key exists, and is asked to release it before the key is deleted. If
 * the lease is about to expire, all shards are reported as lost before they really are.
 *
 * Two rules damp rebalancing. A new instance gets no shards until it has been present for `stable_us`, and consecutive
 * rebalancing rounds back off exponentially. Free shards are claimed without that backoff. */
#pragma once

#include "client/native/leases/client_lease.h"
#include "client/native/services/client_shards_plan.h"

typedef struct client_shards client_shards_t;

typedef struct {
    const char *service;  /* copied */
    const char *instance; /* copied */
    uint32_t shards;
    int64_t ttl_s;
    uint64_t stable_us;
    uint64_t release_us; /* time allowed for releasing a shard; 0 means no limit */
} client_shards_cfg_t;

typedef enum {
    CLIENT_SHARDS_OWNED,  /* the application now owns the shard */
    CLIENT_SHARDS_ENDING, /* the application must finish its work and release the shard */
    CLIENT_SHARDS_LOST,   /* the application no longer owns the shard */
} client_shards_event_kind_t;

typedef struct {
    client_shards_event_kind_t kind;
    uint32_t shard;
    int64_t token;
} client_shards_event_t;

typedef enum {
    CLIENT_SHARDS_WANTS_NOTHING,
    CLIENT_SHARDS_WANTS_NUMBER, /* first instance: write the shard count and join */
    CLIENT_SHARDS_WANTS_REPAIR, /* rewrite the shard count, which was deleted */
    CLIENT_SHARDS_WANTS_JOIN,   /* write this instance's key with its weight */
    CLIENT_SHARDS_WANTS_CLAIM,  /* create the keys of the free `shards` */
    CLIENT_SHARDS_WANTS_DELETE, /* delete the keys of `shards`, if they still have `tokens` */
} client_shards_want_kind_t;

typedef struct {
    client_shards_want_kind_t kind;
    int64_t revision; /* expected revision of the key to write; 0 if it must not exist */
    uint32_t weight;
    uint32_t shards[CLIENT_SHARDS_AT_ONCE];
    int64_t tokens[CLIENT_SHARDS_AT_ONCE];
    size_t n;
} client_shards_want_t;

client_shards_t *client_shards_new(const client_shards_cfg_t *cfg);
void client_shards_destroy(client_shards_t **self_p);

/* ---- input ---- */

/* Call client_shards_change for each change under the prefix, in order, and then client_shards_revision. */
void client_shards_change(client_shards_t *self, const client_shards_change_t *change,
                          uint64_t now_us);
void client_shards_revision(client_shards_t *self, int64_t revision);
/* Sets the instance's weight. With `is_leaving`, it releases all shards without delay. */
void client_shards_set(client_shards_t *self, uint32_t weight, bool is_leaving);
/* Records that the application has released a shard. Returns false if no release was requested, or the shard is
 * lost. */
bool client_shards_release(client_shards_t *self, uint32_t shard, int64_t token);
/* Records that the cluster's history has changed. The owner has abandoned the lease, so the next step loses all shards
 * and the instance joins again. */
void client_shards_history_changed(client_shards_t *self);
/* Releases all shards by revoking the lease, which deletes their keys. */
void client_shards_leave(client_shards_t *self, uint64_t now_us);

/* ---- output ---- */

void client_shards_step(client_shards_t *self, uint64_t now_us);
uint64_t client_shards_deadline(const client_shards_t *self, uint64_t now_us);
/* Takes the next event for the application. Returns false if there is none. */
bool client_shards_event(client_shards_t *self, client_shards_event_t *event);
/* Returns the lease. The owner must also send the lease's requests. */
client_lease_t *client_shards_lease(client_shards_t *self);
/* Returns true and fills *want if a transaction should be sent. There is no further one until the owner has called
 * client_shards_answered or client_shards_failed. */
bool client_shards_want(client_shards_t *self, uint64_t now_us, client_shards_want_t *want);
/* Reports that the transaction was executed at `revision`, and whether its conditions held. */
void client_shards_answered(client_shards_t *self, uint64_t now_us, bool succeeded,
                            int64_t revision);
/* Reports that the transaction failed. It may still have been applied. */
void client_shards_failed(client_shards_t *self, uint64_t now_us);

/* ---- state ---- */

/* Returns the shard's fencing token, or 0 unless the application is certain to own it at `now_us`. */
int64_t client_shards_token(const client_shards_t *self, uint32_t shard, uint64_t now_us);
/* Returns true if `token` may be from an earlier history. A restore can reuse revisions, so it may match the token of
 * another owner. */
bool client_shards_is_token_void(const client_shards_t *self, uint32_t shard, int64_t token);
/* Returns true if the other instances use a different shard count. *number receives the stored count. */
bool client_shards_is_refused(const client_shards_t *self, uint32_t *number);
const client_shards_view_t *client_shards_view(const client_shards_t *self);
