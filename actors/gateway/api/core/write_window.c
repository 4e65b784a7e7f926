#include "actors/gateway/api/core/write_window.h"

#include <stdlib.h>

#include "base/deadline.h"
#include "base/xalloc.h"

enum {
    /* The target latency is BASE_FACTOR times the base latency, plus QUEUE_US, plus the time for the largest proposal.
     * With group commit, a write waits for the sync in progress and then for its own, so a factor of two or less would
     * leave no time for the data. */
    BASE_FACTOR = 3,
    QUEUE_US = 3000,
    LARGEST_BYTES_MAX = 2 << 20, /* larger proposals go one at a time */
    /* Latency is attributed to queueing as far as a pipeline this slow would explain it. */
    SLOW_BYTES_PER_US = 150,
    /* A proposal measures the base latency if at most this much was applied with it, from all gateways. */
    QUIET_BYTES = WINDOW_BYTES_MIN + 2 * WINDOW_EXPRESS_BYTES,
    /* Rounds without such a measurement after which the gateway drains its window for one. A probe costs about two
     * rounds, so the interval doubles up to the maximum. It starts over when the base latency has risen, to confirm
     * that, and when the window is near its minimum, because the disk or the link may have become slower. */
    PROBE_ROUNDS_MIN = 4,
    PROBE_ROUNDS_MAX = 64,
    /* Added in each round, so that the windows of competing gateways converge. */
    INCREASE_BYTES = 192 << 10,
    INITIAL_BYTES = 1 << 20
};

void write_window_init(write_window_t *self)
{
    *self = (write_window_t){.size = INITIAL_BYTES, .oldest = 1, .next = 1, .part = 1, .parts = 1};
}

void write_window_deinit(write_window_t *self)
{
    free(self->flights);
    self->flights = NULL;
}

static uint64_t base_target_us(const write_window_t *self)
{
    uint64_t base_us =
        self->shared_base_us ? earlier(self->shared_base_us, self->base_us) : self->base_us;
    return BASE_FACTOR * base_us + QUEUE_US;
}

/* ---- proposals in flight ---- */

static window_flight_t *flight_at(const write_window_t *self, uint64_t number)
{
    return &self->flights[number & (self->capacity - 1)];
}

static void grow(write_window_t *self)
{
    size_t capacity = self->capacity ? 2 * self->capacity : 64;
    window_flight_t *flights = xcalloc(capacity, sizeof *flights);
    for (uint64_t number = self->oldest; number < self->next; number++) {
        flights[number & (capacity - 1)] = *flight_at(self, number);
    }
    free(self->flights);
    self->flights = flights;
    self->capacity = capacity;
}

static bool fits_express(const write_window_t *self, size_t cost)
{
    return self->express_used + cost <= WINDOW_EXPRESS_BYTES;
}

/* A whole window sent at once would pass through the log and the applier as one batch, leaving each of them idle while
 * the other works. It is therefore sent in two bursts. */
static bool is_burst_full(const write_window_t *self, size_t pending)
{
    return self->burst + pending >= self->size / 2;
}

bool write_window_has_room(const write_window_t *self, size_t pending)
{
    size_t used = self->used + pending;
    return self->is_probing ? used == 0 : used < self->size && !is_burst_full(self, pending);
}

bool write_window_admits(write_window_t *self, size_t cost, bool is_express)
{
    if (write_window_has_room(self, 0)) {
        return true;
    }
    self->was_full = true;
    return is_express && fits_express(self, cost);
}

uint64_t write_window_send(write_window_t *self, uint64_t request_id, size_t cost, uint64_t now_us)
{
    if (self->next - self->oldest == self->capacity) {
        grow(self);
    }
    bool is_express = !write_window_has_room(self, 0) && fits_express(self, cost);
    if (self->oldest == self->next) { /* idle time says nothing about the rate */
        self->round_us = now_us;
        self->round_delivered = self->delivered;
    }
    if (self->burst == 0) {
        self->burst_end_us = now_us + earlier(self->sample_us, base_target_us(self)) / 4;
    }
    self->burst += is_express ? 0 : cost;
    if (self->is_probing && !self->probe && self->used == 0) {
        self->probe = self->round_from = self->next;
    }
    *flight_at(self, self->next) = (window_flight_t){.request_id = request_id,
                                                     .sent_us = now_us,
                                                     .delivered = self->delivered,
                                                     .applied = self->applied,
                                                     .cost = (uint32_t)cost,
                                                     .is_express = is_express};
    *(is_express ? &self->express_used : &self->used) += cost;
    return self->next++;
}

void write_window_forget(write_window_t *self, uint64_t number)
{
    if (number < self->oldest) {
        return;
    }
    window_flight_t *flight = flight_at(self, number);
    *(flight->is_express ? &self->express_used : &self->used) -= flight->cost;
    flight->cost = 0;
    while (self->oldest < self->next && flight_at(self, self->oldest)->cost == 0) {
        self->oldest++;
    }
}

static void forget_before(write_window_t *self, uint64_t number)
{
    while (self->oldest < number) {
        write_window_forget(self, self->oldest);
    }
}

void write_window_clear(write_window_t *self)
{
    forget_before(self, self->next);
}

/* Results come in the order of the log, so earlier proposals that are still in flight were lost. */
void write_window_deliver(write_window_t *self, uint64_t number, uint64_t request_id,
                          uint64_t now_us)
{
    number = number ? number : self->oldest;
    if (number < self->oldest || number == self->next ||
        flight_at(self, number)->request_id != request_id) {
        return;
    }
    const window_flight_t *flight = flight_at(self, number);
    self->delivered += flight->cost;
    self->largest = flight->cost > self->largest ? flight->cost : self->largest;
    uint64_t latency_us = now_us > flight->sent_us ? now_us - flight->sent_us : 1;
    self->base_us = earlier(self->base_us, latency_us);
    if (number >= self->round_from) {
        self->sample = *flight;
        self->sample_us = latency_us;
    }
    forget_before(self, number + 1);
}

void write_window_note_applied(write_window_t *self, uint64_t index, uint64_t bytes)
{
    self->applied = bytes + index * WINDOW_ENTRY_BYTES;
}

static uint64_t expiry_of_oldest(const write_window_t *self)
{
    return self->oldest < self->next ? flight_at(self, self->oldest)->sent_us + WINDOW_EXPIRY_US
                                     : DEADLINE_NONE;
}

uint64_t write_window_deadline(const write_window_t *self)
{
    return earlier(expiry_of_oldest(self),
                   is_burst_full(self, 0) ? self->burst_end_us : DEADLINE_NONE);
}

/* ---- the size ---- */

/* Never returns less than 2, so that each of the two bursts has room for a proposal. */
static uint64_t own_part(const write_window_t *self, uint64_t bytes)
{
    uint64_t part = bytes * self->part / self->parts;
    return part > 2 ? part : 2;
}

static void resize(write_window_t *self, uint64_t size)
{
    uint64_t least = own_part(self, WINDOW_BYTES_MIN);
    uint64_t most = own_part(self, WINDOW_BYTES_MAX);
    size = size < most ? size : most;
    self->size = (size_t)(size > least ? size : least);
}

void write_window_share(write_window_t *self, size_t part, size_t parts, uint64_t base_us)
{
    self->part = part;
    self->parts = parts;
    self->shared_base_us = base_us;
    resize(self, self->size);
}

void write_window_shrink(write_window_t *self)
{
    resize(self, self->size / 2);
}

/* Any lower latency lowers the base. Only a nearly empty pipeline may raise it: otherwise two gateways would mistake
 * each other's queue for a slow disk, and raise their targets in turn without end. It takes three measurements, so
 * that a stall does not raise it. */
static void update_base(write_window_t *self, uint64_t own_bytes)
{
    uint64_t total_bytes = self->applied - self->sample.applied;
    total_bytes = total_bytes > own_bytes ? total_bytes : own_bytes;
    uint64_t queue_us = total_bytes / SLOW_BYTES_PER_US;
    uint64_t estimate_us = self->sample_us > queue_us ? self->sample_us - queue_us : 0;
    if (!self->has_base) {
        /* If all writes are large, the cautious estimate can be zero even on a slow disk, and the window would then
         * stay at one write. Any small write corrects a first estimate that is too high. */
        self->has_base = true;
        self->base_us =
            self->sample_us - earlier(self->sample_us, total_bytes / WINDOW_BYTES_PER_US);
        self->quiet_us[0] = self->quiet_us[1] = UINT64_MAX;
        self->busy_rounds = self->probe_rounds = PROBE_ROUNDS_MIN;
    }
    self->busy_rounds++;
    if (own_bytes <= self->largest + WINDOW_EXPRESS_BYTES &&
        total_bytes <= self->largest + QUIET_BYTES) {
        uint64_t lowest_us = earlier(earlier(self->quiet_us[0], self->quiet_us[1]), estimate_us);
        if (lowest_us > self->base_us) {
            self->probe_rounds = lowest_us > self->base_us + self->base_us / 4 ? PROBE_ROUNDS_MIN
                                                                               : self->probe_rounds;
            self->base_us = lowest_us;
        }
        self->quiet_us[1] = self->quiet_us[0];
        self->quiet_us[0] = estimate_us;
        self->busy_rounds = 0;
    }
}

/* Moves toward the size that would meet the target, by at most a factor of two, so one slow round does little harm. A
 * window that was not full says nothing about a larger one. */
static void end_round(write_window_t *self, uint64_t now_us)
{
    update_base(self, self->delivered - self->sample.delivered);
    size_t largest = self->largest < LARGEST_BYTES_MAX ? self->largest : LARGEST_BYTES_MAX;
    uint64_t target_us = base_target_us(self) + largest / WINDOW_BYTES_PER_US;
    uint64_t round_us = now_us > self->round_us ? now_us - self->round_us : 1;
    uint64_t wanted = (self->delivered - self->round_delivered) * target_us / round_us +
                      own_part(self, INCREASE_BYTES);
    if (!self->is_probing && wanted > self->size && self->was_full) {
        resize(self, wanted < 2 * (uint64_t)self->size ? wanted : 2 * (uint64_t)self->size);
    } else if (!self->is_probing && wanted < self->size && self->sample_us > target_us) {
        resize(self, (self->size + wanted) / 2);
    }
    if (self->size <= 2 * own_part(self, WINDOW_BYTES_MIN)) {
        self->probe_rounds = PROBE_ROUNDS_MIN;
    }
    if (self->was_full && self->busy_rounds >= self->probe_rounds) {
        self->probe_rounds *= self->probe_rounds < PROBE_ROUNDS_MAX ? 2 : 1;
        self->is_probing = true;
        self->busy_rounds = 0;
    }
    self->round_from = self->next;
    self->round_us = now_us;
    self->round_delivered = self->delivered;
    self->sample.cost = 0;
    self->largest = 0;
    self->was_full = false;
}

void write_window_update(write_window_t *self, uint64_t now_us)
{
    if (self->sample.cost) {
        end_round(self, now_us);
    }
    if (now_us >= self->burst_end_us || self->used == 0) {
        self->burst = 0;
    }
    if (expiry_of_oldest(self) <= now_us) {
        write_window_shrink(self);
    }
    while (expiry_of_oldest(self) <= now_us) {
        write_window_forget(self, self->oldest);
    }
    if (self->probe && self->probe < self->oldest) {
        self->is_probing = false;
        self->probe = 0;
    }
}
