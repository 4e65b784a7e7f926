/* read_memory: bounds the memory of all responses that a gateway is producing, by making calls wait. Pure; one instance
 * per request core.
 *
 * Memory is shared between the clients of clients.h, which are connections, because it is a connection that stops
 * reading. There are two pools:
 *
 *   buffers  cursors, chunks and unsent parts. A call waits once, for admission, and holds nothing while it does. An
 *            admitted call can always send a small part, so it depends only on its own client. A connection is limited
 *            to a fraction of what is free, which leaves memory for the next one (Choudhury and Hahne, "Dynamic queue
 *            length thresholds for shared-memory packet switches"). The same rule limits all connections of a user.
 *            When many stalled connections have exhausted the pool, another one still gets a minimal buffer.
 *   bulk     sorts, and responses that must be built whole. Their size is not known in advance, so calls may wait while
 *            they hold some. The oldest holder never waits, which rules out deadlock.
 *
 * Several gRPC gateways share both pools. Each counts what the others hold, and only the member's oldest holder of bulk
 * memory is exempt from waiting. */
#pragma once

#include "actors/gateway/api/core/call.h"
#include "actors/gateway/api/id_map.h"

typedef struct memory_account memory_account_t;

typedef struct {
    size_t part_bytes;     /* the largest part of a response, and the unit of the other sizes */
    size_t pool_bytes;     /* of buffers, before connections are limited to a minimum */
    size_t bulk_bytes_max; /* for one call */

    id_map_t accounts;   /* of clients and of users */
    id_map_t backlogged; /* a set of connections */
    size_t buffer_bytes;
    size_t waiting_count;                           /* of calls that await admission */
    memory_account_t *first_waiting, *last_waiting; /* accounts with calls that await admission */

    size_t bulk_bytes;
    memory_share_t *oldest, *newest; /* holders of bulk memory */
    call_list_t bulk_waiters;

    bool may_wake; /* memory was released since the waiters were last looked at */

    siblings_t *siblings; /* NULL = the pools are this gateway's alone */
    unsigned sibling_index;
    tally_t buffer_tally, bulk_tally, bulk_waiter_tally;
} read_memory_t;

/* All sizes follow from `read_bytes` (api_cfg_t), so tests get tiny parts from a tiny budget. */
void read_memory_init(read_memory_t *self, size_t read_bytes);
/* Shares the pools with the other gateways. Call it before the first call. */
void read_memory_share_limits(read_memory_t *self, siblings_t *siblings, unsigned index);
/* With shared pools, call this in each turn, and have frequent turns while there are waiters. It makes
 * read_memory_wake look for memory that other gateways have freed. */
void read_memory_poll(read_memory_t *self);
bool read_memory_has_waiters(const read_memory_t *self);
/* All calls must have been released. */
void read_memory_deinit(read_memory_t *self);

/* Returns true if the call is admitted, which reserves `bytes` for it until it yields. A unary response may get less.
 * Otherwise, if `waits`, the call leaves its list, and read_memory_wake returns it once it has been admitted. */
bool read_memory_admit(read_memory_t *self, call_t *call, size_t bytes, bool waits);
/* These get and change what the call's admission has reserved. */
size_t read_memory_reserved(const call_t *call);
void read_memory_reserve(read_memory_t *self, call_t *call, size_t bytes);
/* A backlogged connection has too many finished responses that it has not read. None of its calls is admitted. */
void read_memory_set_backlogged(read_memory_t *self, uint64_t connection, bool is_backlogged);
bool read_memory_is_backlogged(const read_memory_t *self, const call_t *call);
/* Ends the call's admission and frees its buffers. Its unsent bytes still count. */
void read_memory_yield(read_memory_t *self, call_t *call);
/* Sets the size of the call's buffers. */
void read_memory_hold(read_memory_t *self, call_t *call, size_t bytes);
/* Accounts for a change of call->unsent_bytes. The call must have a share. */
void read_memory_update(read_memory_t *self, call_t *call);
/* Returns true if the call may use large buffers and windows, which are faster. */
bool read_memory_is_plentiful(const read_memory_t *self, const call_t *call);

/* Sets the call's bulk memory. If that has grown beyond the call's share, returns false: the call has then left its
 * list, and read_memory_wake returns it when it may continue. */
bool read_memory_hold_bulk(read_memory_t *self, call_t *call, size_t bytes);
/* Returns the oldest holder of bulk memory if other calls wait for it, or else NULL. *blocks_others tells whether any
 * of them belongs to another connection. */
call_t *read_memory_blocker(const read_memory_t *self, bool *blocks_others);

/* Moves the calls that no longer have to wait to `woken`. */
void read_memory_wake(read_memory_t *self, call_list_t *woken);
/* For a call that ends, and is in no list. */
void read_memory_release(read_memory_t *self, call_t *call);
