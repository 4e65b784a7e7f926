/* client_shards: one instance's part of a service's shards. Pure; one instance each, owned by the client's thread.
 *
 * Nobody coordinates. A shard is owned by whose lease its key lies under (client_shards_view has the keys). Each
 * instance sees all keys, computes what everybody's share is (client_spread), claims what is free up to its own, and
 * gives up what it has above it. Transactions decide who is first, so that different views do no harm.
 *
 *   not ours --a key of ours--> OWNED --above our share--> ENDING --the program has let go--> ENDED --> gone
 *
 * The program is told before anything else happens: of a shard once its key is there, and that it has to let go
 * before the key goes. When the lease may end soon and is not renewed, it is told that all is lost, while that is not
 * true yet.
 *
 * Against storms: whoever has just come gets nothing before it has stayed for `settle_us`, and each time that
 * something was given up for the sake of balance, the next time is later. What is free is claimed without that. */
#pragma once

#include "client/native/client_lease.h"
#include "client/native/client_shards_plan.h"

typedef struct client_shards client_shards_t;

typedef struct {
    const char *service;  /* copied */
    const char *instance; /* copied */
    uint32_t shards;
    int64_t ttl_s;
    uint64_t settle_us;
    uint64_t release_us; /* how long the program has to let go; 0: as long as it takes */
} client_shards_cfg_t;

typedef enum {
    CLIENT_SHARDS_OWNED,  /* the program's from now on */
    CLIENT_SHARDS_ENDING, /* it has to let go, and says when it has */
    CLIENT_SHARDS_LOST,   /* it is not the program's any more */
} client_shards_event_kind_t;

typedef struct {
    client_shards_event_kind_t kind;
    uint32_t shard;
    int64_t token;
} client_shards_event_t;

typedef enum {
    CLIENT_SHARDS_WANTS_NOTHING,
    CLIENT_SHARDS_WANTS_NUMBER, /* nobody is there: put the number of shards, and take part */
    CLIENT_SHARDS_WANTS_REPAIR, /* put the number again, which somebody has deleted */
    CLIENT_SHARDS_WANTS_JOIN,   /* put the own key, with the weight */
    CLIENT_SHARDS_WANTS_CLAIM,  /* put the keys of `shards`, which nobody owns */
    CLIENT_SHARDS_WANTS_DELETE, /* delete the keys of `shards`, if they still have these tokens */
} client_shards_want_kind_t;

typedef struct {
    client_shards_want_kind_t kind;
    int64_t revision; /* of the key that is put, as it is known; 0: it is not there */
    uint32_t weight;
    uint32_t shards[CLIENT_SHARDS_AT_ONCE];
    int64_t tokens[CLIENT_SHARDS_AT_ONCE];
    size_t n;
} client_shards_want_t;

client_shards_t *client_shards_new(const client_shards_cfg_t *cfg);
void client_shards_destroy(client_shards_t **self_p);

/* ---- what comes in ---- */

/* Below the prefix, in order; then the revision with all of its changes. */
void client_shards_change(client_shards_t *self, const client_shards_change_t *change,
                          uint64_t now_us);
void client_shards_revision(client_shards_t *self, int64_t revision);
/* How much the instance can take. `is_leaving`: nothing any more, and at once. */
void client_shards_set(client_shards_t *self, uint32_t weight, bool is_leaving);
/* The program has let go. False: nobody had asked it to, or the shard is lost. */
bool client_shards_let_go(client_shards_t *self, uint32_t shard, int64_t token);
/* It has let go of everything: the lease is given back, and with it all keys. */
void client_shards_leave(client_shards_t *self, uint64_t now_us);

/* ---- what comes out ---- */

void client_shards_step(client_shards_t *self, uint64_t now_us);
uint64_t client_shards_deadline(const client_shards_t *self, uint64_t now_us);
/* The next thing that the program has to be told; false: there is none. */
bool client_shards_event(client_shards_t *self, client_shards_event_t *event);
/* The lease, whose questions are the owner's to ask as well. */
client_lease_t *client_shards_lease(client_shards_t *self);
/* What to ask the server for. The owner says how that ended; until then there is nothing else. */
bool client_shards_want(client_shards_t *self, uint64_t now_us, client_shards_want_t *want);
/* The transaction was carried out at `revision`; `succeeded`: its conditions held. */
void client_shards_answered(client_shards_t *self, uint64_t now_us, bool succeeded,
                            int64_t revision);
/* It may have been carried out all the same. */
void client_shards_failed(client_shards_t *self, uint64_t now_us);

/* ---- what is there ---- */

/* The token if the shard is the program's, and certainly so at this time; else 0. */
int64_t client_shards_token(const client_shards_t *self, uint32_t shard, uint64_t now_us);
/* The others have this number of shards; 0: they have ours, or are not known. */
bool client_shards_is_refused(const client_shards_t *self, uint32_t *number);
const client_shards_view_t *client_shards_view(const client_shards_t *self);
