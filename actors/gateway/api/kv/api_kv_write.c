/* Refuses writes that the smallest voter could not apply or store in its memory. This must happen before they enter the
 * log, because applying an entry cannot depend on a member's memory. */
#include <stdlib.h>

#include "actors/gateway/api/kv/api_kv.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"
#include "store/mvcc/meta/capacity.h"

/* This is less than the request timeout, whose error would leave open whether the write was applied. */
enum { WAIT_US = 4 * 1000 * 1000 };

/* A write with long keys. It waits until their cost is reserved, and keeps the reservation until it is applied. */
struct key_reservation {
    uint64_t call_id, flight, due_us;
    uint32_t op;
    write_cost_t cost;
    shared_t *store; /* NULL while it waits, with its request in call->request */
};

static void release(key_reservation_t *reservation)
{
    if (reservation->store) {
        kv_long_keys_release(shared_object(reservation->store), reservation->cost.long_keys);
        shared_unref(&reservation->store);
    }
}

static void release_all(api_t *self, void *state)
{
    (void)self;
    api_kv_state_t *all = state;
    for (size_t i = 0; i < all->reservation_count; i++) {
        release(&all->reservations[i]);
    }
    free(all->reservations);
}

static void refuse(api_t *self, call_t *call, api_error_t error)
{
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    api_fail(self, call, error);
}

/* Returns false if the write must keep waiting. */
static bool try_write(api_t *self, call_t *call, key_reservation_t *write)
{
    if (!self->store) {
        return false;
    }
    size_t members = self->members && self->members->n_members ? self->members->n_members : 1;
    kv_reservation_t outcome = kv_long_keys_reserve(shared_object(self->store), self->cfg.memory,
                                                    members, write->cost.long_keys);
    if (outcome == KV_KEYS_RESERVED) {
        write->store = shared_ref(self->store);
        bytes_t *request = bytes_take(&call->request);
        api_write(self, call, write->op, bytes_slice(request), write->cost.disk_bytes);
        bytes_unref(&request);
    } else if (outcome == KV_KEYS_FULL) {
        refuse(self, call, API_KEYS_EXCEED_MEMORY);
    } else if (self->now_us >= write->due_us) {
        refuse(self, call, API_TOO_MANY_REQUESTS);
    } else {
        return false;
    }
    return true;
}

/* Ending a local call can start another write, which moves the array. So each item is copied. */
static void retry_waiting(api_t *self, void *state)
{
    api_kv_state_t *all = state;
    for (size_t i = 0; all->has_waiting_write && i < all->reservation_count; i++) {
        key_reservation_t write = all->reservations[i];
        call_t *call = write.store ? NULL : api_find_call(self, write.call_id);
        if (call && !try_write(self, call, &write)) {
            return;
        }
        all->reservations[i] = write;
    }
    all->has_waiting_write = false;
}

static void end_turn(api_t *self, void *state)
{
    api_kv_state_t *all = state;
    size_t kept = 0;
    for (size_t i = 0; i < all->reservation_count; i++) {
        key_reservation_t *write = &all->reservations[i];
        const call_t *call = api_find_call(self, write->call_id);
        write->flight = call ? call->flight : write->flight;
        /* Canceling a call does not take its entry out of the log. */
        if (!call && !api_is_in_flight(self, write->flight)) {
            release(write);
        } else {
            all->reservations[kept++] = *write;
        }
    }
    all->reservation_count = kept;
    api_txn_resume(self, state);
}

static uint64_t deadline(const api_t *self, const void *state)
{
    const api_kv_state_t *all = state;
    uint64_t wait_us = all->has_waiting_write ? MEMORY_RETRY_US : WAIT_US;
    return all->reservation_count ? self->now_us + wait_us : DEADLINE_NONE;
}

const api_service_t api_kv_service = {.state_size = sizeof(api_kv_state_t),
                                      .before_flush = retry_waiting,
                                      .end_turn = end_turn,
                                      .deadline = deadline,
                                      .destroy = release_all};

void api_kv_add_put(write_cost_t *cost, slice_t key, size_t value_len, int64_t lease)
{
    cost->disk_bytes += api_put_cost(key.len, value_len);
    cost->long_keys += kv_key_cost(key) * (lease ? 2 : 1); /* a second row attaches it */
}

void api_kv_write(api_t *self, call_t *call, uint32_t op, slice_t request, write_cost_t cost)
{
    bool is_restore = op == OP_RESTORE || op == OP_RESTORE_KEYS;
    size_t budget = memory_cluster_limit(self->cfg.memory);
    if (request.len > (is_restore ? budget / SHARE_RESTORE : budget / SHARE_WRITE)) {
        refuse(self, call, API_REQUEST_EXCEEDS_MEMORY);
    } else if (cost.long_keys == 0 || request.len > api_entry_bytes_max(self, op)) {
        api_write(self, call, op, request, cost.disk_bytes); /* has etcd's error for the size */
    } else {
        api_kv_state_t *all = call->service;
        key_reservation_t write = {
            .call_id = call->id, .due_us = self->now_us + WAIT_US, .op = op, .cost = cost};
        call->request = bytes_new(request.data, request.len);
        if (!all->has_waiting_write && !try_write(self, call, &write)) {
            all->has_waiting_write = true;
        }
        all->reservations = xgrow(all->reservations, &all->reservation_capacity,
                                  all->reservation_count + 1, sizeof write);
        all->reservations[all->reservation_count++] = write;
    }
}
