/* read_memory: makes responses wait until the memory budget has room for them. Pure; one instance per request core.
 *
 *   buffers  cursors, chunks and unsent parts. A call waits once, for admission, and holds nothing while it does. An
 *            admitted call can always send a small part, so it depends only on its own client. When other clients have
 *            taken all the room, one that holds nothing still gets a minimal buffer.
 *   bulk     sorts, cursors on very long keys, and responses that must be built whole. Their size is not known in
 *            advance, so calls may wait while they hold some. They leave most of the room to the oldest holder among
 *            all gRPC gateways, so that it can finish. */
#pragma once

#include "actors/gateway/api/core/clients.h"
#include "actors/gateway/api/id_map.h"

typedef struct {
    api_clients_t *clients;
    size_t part_bytes; /* the largest part of a response, and the unit of the other sizes */

    id_map_t backlogged;      /* a set of connections */
    size_t unallocated_bytes; /* of what admissions have reserved */
    tally_t reserved_tally;
    size_t waiting_count;             /* of calls that await admission */
    TAILQ_HEAD(, api_client) waiting; /* their clients */

    TAILQ_HEAD(, memory_share) holders; /* of bulk memory, oldest first */
    call_list_t bulk_waiters;
    tally_t bulk_waiter_tally;
    unsigned sibling_index;

    bool may_wake;     /* this gateway has released memory since the waiters were last looked at */
    bool lacks_memory; /* a waiter depends on memory that another thread may release */
    uint64_t woken_us;
} read_memory_t;

void read_memory_init(read_memory_t *self, const api_cfg_t *cfg, api_clients_t *clients);
/* All calls must have been released. */
void read_memory_deinit(read_memory_t *self);

/* Returns true if the call is admitted, which reserves `bytes` for it until it yields. A unary response may get less.
 * Otherwise, if `waits`, the call leaves its list, and read_memory_wake returns it once it has been admitted. */
bool read_memory_admit(read_memory_t *self, call_t *call, size_t bytes, bool waits);
/* Returns the largest part that the call's admission has reserved memory for. */
size_t read_memory_part_bytes(const read_memory_t *self, const call_t *call);
/* Changes what it has reserved. */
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

/* Sets the call's bulk memory, of which it has yet to allocate `wanted`. If that has grown beyond the call's share,
 * returns false: the call has then left its list, and read_memory_wake returns it when it may continue. */
bool read_memory_hold_bulk(read_memory_t *self, call_t *call, size_t bytes, size_t wanted);
/* Returns the oldest holder of bulk memory if any holder waits, or else NULL. *blocks_others tells whether a
 * waiter belongs to another connection. */
call_t *read_memory_blocker(const read_memory_t *self, bool *blocks_others);

/* Moves the calls that no longer have to wait to `woken`. */
void read_memory_wake(read_memory_t *self, call_list_t *woken, uint64_t now_us);
uint64_t read_memory_deadline(const read_memory_t *self, uint64_t now_us);
/* For a call that ends, and is in no list. */
void read_memory_release(read_memory_t *self, call_t *call);
