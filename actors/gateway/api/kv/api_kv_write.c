/* Refuses writes that the smallest voter could not apply or store in its memory. This must happen before they enter the
 * log, because applying an entry cannot depend on a member's memory. */
#include <stdlib.h>

#include "actors/gateway/api/kv/api_kv.h"
#include "base/xalloc.h"
#include "store/mvcc/capacity.h"

/* Divisors of the memory budget. A member holds about ten copies of a value on its way from the socket to the store and
 * the watchers. A restore needs half as many, because it is applied in parts. */
enum { REQUEST_DIVISOR = 32, RESTORE_DIVISOR = 16 };

/* The cost of a write's long keys, until its call ends. */
typedef struct {
    uint64_t call_id;
    shared_t *store;
    size_t cost;
} key_reservation_t;

typedef struct {
    key_reservation_t *items;
    size_t count, capacity;
} key_reservations_t;

static void release(key_reservation_t *reservation)
{
    kv_long_keys_release(shared_object(reservation->store), reservation->cost);
    shared_unref(&reservation->store);
}

static void release_ended(api_t *self, void *state)
{
    key_reservations_t *all = state;
    for (size_t i = all->count; i-- > 0;) {
        if (!api_find_call(self, all->items[i].call_id)) {
            release(&all->items[i]);
            all->items[i] = all->items[--all->count];
        }
    }
}

static void release_all(api_t *self, void *state)
{
    (void)self;
    key_reservations_t *all = state;
    for (size_t i = 0; i < all->count; i++) {
        release(&all->items[i]);
    }
    free(all->items);
}

const api_service_t api_kv_service = {
    .state_size = sizeof(key_reservations_t), .end_turn = release_ended, .destroy = release_all};

static api_error_t reserve(api_t *self, const call_t *call, size_t cost)
{
    size_t members = self->members && self->members->n_members ? self->members->n_members : 1;
    kv_reservation_t outcome = self->store ? kv_long_keys_reserve(shared_object(self->store),
                                                                  self->cfg.memory, members, cost)
                                           : KV_KEYS_BUSY;
    if (outcome != KV_KEYS_RESERVED) {
        return outcome == KV_KEYS_FULL ? API_KEYS_EXCEED_MEMORY : API_TOO_MANY_REQUESTS;
    }
    key_reservations_t *all = call->service;
    all->items = xgrow(all->items, &all->capacity, all->count + 1, sizeof *all->items);
    all->items[all->count++] =
        (key_reservation_t){.call_id = call->id, .store = shared_ref(self->store), .cost = cost};
    return API_NONE;
}

void api_kv_add_put(write_cost_t *cost, slice_t key, size_t value_len, int64_t lease)
{
    cost->disk_bytes += api_put_cost(key.len, value_len);
    cost->long_keys += kv_key_cost(key) * (lease ? 2 : 1); /* a second row attaches it */
}

void api_kv_write(api_t *self, call_t *call, uint32_t op, slice_t request, write_cost_t cost)
{
    bool is_restore = op == OP_RESTORE || op == OP_RESTORE_KEYS;
    size_t budget = memory_cluster_limit(self->cfg.memory);
    api_error_t error = API_NONE;
    if (request.len > (is_restore ? budget / RESTORE_DIVISOR : budget / REQUEST_DIVISOR)) {
        error = API_REQUEST_EXCEEDS_MEMORY;
    } else if (cost.long_keys > 0) {
        error = reserve(self, call, cost.long_keys);
    }
    if (error) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        api_fail(self, call, error);
    } else {
        api_write(self, call, op, request, cost.disk_bytes);
    }
}
