#include "actors/gateway/api/core/read_memory.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/core/clients.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum {
    PART_BYTES = 64 << 10, /* fits in the CPU's cache, and in one ZeroMQ message */
    POOL_BYTES = 32 << 20, /* full windows for dozens of connections */
    MINIMUM_PARTS = 4,     /* what a connection may use even when the pool is full */
    USER_FACTOR = 3,       /* a user may hold this multiple of what is left before exhaustion */
    MINIMAL_DIVISOR = 8 /* the buffer that is granted after exhaustion, as a fraction of a part */
};

struct memory_account {
    uint64_t key;
    size_t refs;            /* of calls or, for a user, of its clients' accounts */
    memory_account_t *user; /* or NULL; a user's account only counts buffer_bytes */
    size_t buffer_bytes, bulk_bytes;
    call_list_t waiting;
    memory_account_t *prev, *next; /* among the accounts whose calls wait */
    bool is_listed;
    tally_t buffer_tally; /* a user's only */
};

/* What one call uses. */
struct memory_share {
    call_t *call;
    memory_account_t *account;
    bool is_admitted;
    size_t reserved_bytes; /* by its admission, once it has it */
    size_t held_bytes;
    size_t counted_bytes; /* in the totals of buffers */
    size_t bulk_bytes;
    memory_share_t *older, *newer; /* among the holders of bulk memory */
    uint64_t ticket;               /* orders those of all gateways */
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static size_t left_of(size_t limit, size_t used)
{
    return limit > used ? limit - used : 0;
}

void read_memory_init(read_memory_t *self, size_t read_bytes)
{
    size_t bytes = read_bytes ? read_bytes : LIMIT_ANSWER_BYTES;
    assert(bytes >= 4096);
    *self = (read_memory_t){.part_bytes = smaller(PART_BYTES, bytes / 256),
                            .pool_bytes = smaller(POOL_BYTES, bytes / 4),
                            .bulk_bytes_max = bytes};
}

void read_memory_share_limits(read_memory_t *self, siblings_t *siblings, unsigned index)
{
    self->siblings = siblings;
    self->sibling_index = index;
    self->buffer_tally.total = &siblings->member.buffer_bytes;
    self->bulk_tally.total = &siblings->bulk_bytes;
    self->bulk_waiter_tally.total = &siblings->bulk_waiters;
}

bool read_memory_has_waiters(const read_memory_t *self)
{
    return self->waiting_count || self->bulk_waiters.count || self->bulk_waiter_tally.published;
}

void read_memory_poll(read_memory_t *self)
{
    tally_set(&self->bulk_waiter_tally, self->bulk_waiters.count, 1);
    self->may_wake |= read_memory_has_waiters(self);
}

static size_t all_buffer_bytes(const read_memory_t *self)
{
    return self->buffer_bytes + tally_others(&self->buffer_tally);
}

static size_t all_bulk_bytes(const read_memory_t *self)
{
    return self->bulk_bytes + tally_others(&self->bulk_tally);
}

void read_memory_deinit(read_memory_t *self)
{
    assert(self->accounts.count == 0);
    assert(self->buffer_bytes == 0 && self->bulk_bytes == 0);
    id_map_deinit(&self->accounts);
    id_map_deinit(&self->backlogged);
}

/* ---- accounts ---- */

static memory_account_t *ref_account(read_memory_t *self, uint64_t key)
{
    memory_account_t *account = id_map_get(&self->accounts, key);
    if (!account) {
        account = xcalloc(1, sizeof *account);
        account->key = key;
        account->waiting.total = &self->waiting_count;
        id_map_put(&self->accounts, key, account);
    }
    account->refs++;
    return account;
}

static void unref_account(read_memory_t *self, memory_account_t *account)
{
    while (account && --account->refs == 0) {
        memory_account_t *user = account->user;
        id_map_remove(&self->accounts, account->key);
        free(account);
        account = user;
    }
}

static memory_share_t *share_of(read_memory_t *self, call_t *call)
{
    if (call->share) {
        return call->share;
    }
    /* Clients and users outlive their calls, so their addresses serve as keys. Local calls without a connection serve
     * unrelated clients, so each has an account of its own, with an odd key. */
    memory_account_t *account =
        ref_account(self, call->connection ? (uintptr_t)call->client : call->id << 1 | 1);
    if (call->client->user && !account->user) {
        account->user = ref_account(self, (uintptr_t)call->client->user);
        if (self->siblings) {
            account->user->buffer_tally.total =
                &siblings_user(self->siblings, call->client->user->hash)->buffer_bytes;
        }
    }
    call->share = xcalloc(1, sizeof *call->share);
    call->share->call = call;
    call->share->account = account;
    return call->share;
}

static void list_account(read_memory_t *self, memory_account_t *account)
{
    account->is_listed = true;
    account->prev = self->last_waiting;
    account->next = NULL;
    *(account->prev ? &account->prev->next : &self->first_waiting) = account;
    self->last_waiting = account;
}

static void unlist_account(read_memory_t *self, memory_account_t *account)
{
    account->is_listed = false;
    *(account->prev ? &account->prev->next : &self->first_waiting) = account->next;
    *(account->next ? &account->next->prev : &self->last_waiting) = account->prev;
}

/* ---- buffers ---- */

static void count_buffers(read_memory_t *self, memory_share_t *share, size_t bytes)
{
    size_t change = bytes - share->counted_bytes; /* wraps around for a decrease */
    self->may_wake |= bytes < share->counted_bytes && self->first_waiting;
    share->counted_bytes = bytes;
    share->account->buffer_bytes += change;
    memory_account_t *user = share->account->user;
    if (user) {
        user->buffer_bytes += change;
        tally_set(&user->buffer_tally, user->buffer_bytes, MINIMUM_PARTS * self->part_bytes);
    }
    self->buffer_bytes += change;
    tally_set(&self->buffer_tally, self->buffer_bytes, MINIMUM_PARTS * self->part_bytes);
}

void read_memory_update(read_memory_t *self, call_t *call)
{
    memory_share_t *share = call->share;
    size_t used = share->held_bytes + call->unsent_bytes;
    size_t reserved = share->is_admitted ? share->reserved_bytes : 0;
    count_buffers(self, share, used > reserved ? used : reserved);
}

void read_memory_hold(read_memory_t *self, call_t *call, size_t bytes)
{
    share_of(self, call)->held_bytes = bytes;
    read_memory_update(self, call);
}

void read_memory_yield(read_memory_t *self, call_t *call)
{
    share_of(self, call)->is_admitted = false;
    read_memory_hold(self, call, 0);
}

/* It takes thousands of connections that do not read, or a hundred with the largest values, to get here. */
static bool is_exhausted(const read_memory_t *self, const memory_account_t *account)
{
    const memory_account_t *user = account->user;
    size_t user_bytes = user ? user->buffer_bytes + tally_others(&user->buffer_tally) : 0;
    return user_bytes >= USER_FACTOR * left_of(self->bulk_bytes_max / 2, all_buffer_bytes(self));
}

static bool has_space(const read_memory_t *self, const memory_account_t *account)
{
    return !is_exhausted(self, account) &&
           (account->buffer_bytes < MINIMUM_PARTS * self->part_bytes ||
            account->buffer_bytes < left_of(self->pool_bytes, all_buffer_bytes(self)) / 2);
}

static void grant(read_memory_t *self, call_t *call)
{
    call->share->is_admitted = true;
    read_memory_update(self, call);
}

/* Unlike a stream, whose messages hold whole values, a unary response can be sent through a buffer of any size. */
static bool try_to_grant(read_memory_t *self, call_t *call)
{
    memory_share_t *share = call->share;
    size_t minimal_bytes = self->part_bytes / MINIMAL_DIVISOR;
    if (read_memory_is_backlogged(self, call)) {
        return false;
    }
    if (!has_space(self, share->account)) {
        if (!call->response || share->account->buffer_bytes >= minimal_bytes ||
            all_buffer_bytes(self) + all_bulk_bytes(self) >= self->bulk_bytes_max) {
            return false;
        }
        share->reserved_bytes = minimal_bytes;
    }
    grant(self, call);
    return true;
}

bool read_memory_admit(read_memory_t *self, call_t *call, size_t bytes, bool waits)
{
    memory_share_t *share = share_of(self, call);
    memory_account_t *account = share->account;
    if (share->is_admitted) {
        return true;
    }
    share->reserved_bytes = bytes;
    if (call->local && call->response) { /* such as a health check */
        grant(self, call);
    } else if ((account->waiting.count || !try_to_grant(self, call)) && waits) {
        call_list_leave(call);
        call_list_add(&account->waiting, call);
        if (!account->is_listed) {
            list_account(self, account);
        }
    }
    return share->is_admitted;
}

size_t read_memory_reserved(const call_t *call)
{
    return call->share->reserved_bytes;
}

void read_memory_reserve(read_memory_t *self, call_t *call, size_t bytes)
{
    call->share->reserved_bytes = bytes;
    read_memory_update(self, call);
}

void read_memory_set_backlogged(read_memory_t *self, uint64_t connection, bool is_backlogged)
{
    id_map_remove(&self->backlogged, connection);
    if (is_backlogged) {
        id_map_put(&self->backlogged, connection, self);
    } else {
        self->may_wake |= self->waiting_count > 0;
    }
}

bool read_memory_is_backlogged(const read_memory_t *self, const call_t *call)
{
    return self->backlogged.count && id_map_get(&self->backlogged, call->connection);
}

bool read_memory_is_plentiful(const read_memory_t *self, const call_t *call)
{
    const memory_share_t *share = call->share;
    size_t others = all_buffer_bytes(self) - share->counted_bytes;
    size_t siblings = share->account->buffer_bytes - share->counted_bytes;
    return siblings < left_of(self->pool_bytes, others) / 8;
}

/* An account that has had a call admitted goes to the end of the list, so connections take turns. */
static void wake_accounts(read_memory_t *self, call_list_t *woken)
{
    memory_account_t *account = self->first_waiting;
    while (account) {
        memory_account_t *next = account->next;
        if (try_to_grant(self, account->waiting.first)) {
            call_list_add(woken, call_list_take(&account->waiting));
            unlist_account(self, account);
            if (account->waiting.count) {
                list_account(self, account);
                next = next ? next : account;
            }
        }
        account = next;
    }
}

/* ---- bulk ---- */

static void publish_bulk(read_memory_t *self)
{
    const memory_share_t *oldest = self->oldest;
    tally_set(&self->bulk_tally, self->bulk_bytes, 1);
    self->siblings->oldest_bulk_bytes[self->sibling_index] = oldest ? oldest->bulk_bytes : 0;
    self->siblings->oldest_bulk_tickets[self->sibling_index] = oldest ? oldest->ticket : 0;
}

/* Returns the member's oldest holder if it is a call of this gateway, or else NULL. Sets *bytes to what it holds. */
static const memory_share_t *find_oldest(const read_memory_t *self, size_t *bytes)
{
    const memory_share_t *oldest = self->oldest;
    uint64_t lowest = oldest->ticket;
    *bytes = oldest->bulk_bytes;
    for (size_t i = 0; self->siblings && i < LIMIT_GATEWAYS; i++) {
        uint64_t ticket = self->siblings->oldest_bulk_tickets[i];
        if (ticket && ticket < lowest) {
            lowest = ticket;
            oldest = NULL;
            *bytes = self->siblings->oldest_bulk_bytes[i];
        }
    }
    return oldest;
}

static void count_bulk(read_memory_t *self, memory_share_t *share, size_t bytes)
{
    if (bytes && !share->bulk_bytes) {
        share->older = self->newest;
        share->newer = NULL;
        *(share->older ? &share->older->newer : &self->oldest) = share;
        self->newest = share;
        share->ticket = self->siblings ? ++self->siblings->last_bulk_ticket : 0;
    } else if (!bytes && share->bulk_bytes) {
        *(share->older ? &share->older->newer : &self->oldest) = share->newer;
        *(share->newer ? &share->newer->older : &self->newest) = share->older;
    }
    size_t change = bytes - share->bulk_bytes; /* wraps around for a decrease */
    self->may_wake |=
        bytes < share->bulk_bytes && (self->bulk_waiters.count || self->waiting_count);
    share->bulk_bytes = bytes;
    share->account->bulk_bytes += change;
    self->bulk_bytes += change;
    if (self->siblings && change) {
        publish_bulk(self);
    }
}

/* The oldest holder is not counted, so that it cannot block the smaller sorts of others. */
static bool is_within_bulk_share(const read_memory_t *self, const memory_share_t *share)
{
    size_t oldest_bytes = 0;
    const memory_share_t *oldest = find_oldest(self, &oldest_bytes);
    size_t all = left_of(all_bulk_bytes(self), oldest_bytes);
    size_t own = share->account->bulk_bytes -
                 (oldest && share->account == oldest->account ? oldest_bytes : 0);
    return share == oldest || own <= left_of(self->bulk_bytes_max / 2, all) / 2;
}

bool read_memory_hold_bulk(read_memory_t *self, call_t *call, size_t bytes)
{
    memory_share_t *share = share_of(self, call);
    bool has_grown = bytes > share->bulk_bytes;
    count_bulk(self, share, bytes);
    if (!has_grown || is_within_bulk_share(self, share)) {
        return true;
    }
    call_list_leave(call);
    call_list_add(&self->bulk_waiters, call);
    return false;
}

call_t *read_memory_blocker(const read_memory_t *self, bool *blocks_others)
{
    *blocks_others = tally_others(&self->bulk_waiter_tally) > 0;
    for (const call_t *call = self->bulk_waiters.first; call; call = call->next) {
        *blocks_others |= call->share->account != self->oldest->account;
    }
    if (!self->oldest || (!self->bulk_waiters.count && !*blocks_others)) {
        return NULL;
    }
    size_t oldest_bytes = 0;
    const memory_share_t *oldest = find_oldest(self, &oldest_bytes);
    return oldest ? oldest->call : NULL;
}

/* ---- both ---- */

void read_memory_wake(read_memory_t *self, call_list_t *woken)
{
    if (!self->may_wake) {
        return;
    }
    self->may_wake = false;
    wake_accounts(self, woken);
    call_t *next = NULL;
    for (call_t *call = self->bulk_waiters.first; call; call = next) {
        next = call->next;
        if (is_within_bulk_share(self, call->share)) {
            call_list_leave(call);
            call_list_add(woken, call);
        }
    }
}

void read_memory_release(read_memory_t *self, call_t *call)
{
    memory_share_t *share = call->share;
    if (!share) {
        return;
    }
    memory_account_t *account = share->account;
    count_buffers(self, share, 0);
    count_bulk(self, share, 0);
    if (account->is_listed && account->waiting.count == 0) {
        unlist_account(self, account);
    }
    self->may_wake |= account->is_listed; /* it may have been a stream that others waited behind */
    unref_account(self, account);
    free(share);
    call->share = NULL;
}
