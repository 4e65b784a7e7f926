#include "actors/gateway/api/core/write_window.h"

#include <stdlib.h>

#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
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
    /* Rounds without such a measurement after which the window is drained for one. A probe costs about two
     * rounds, so the interval doubles up to the maximum. It starts over when the base latency has risen, to confirm
     * that, and when the window is near its minimum, because the disk or the link may have become slower. */
    PROBE_ROUNDS_MIN = 4,
    PROBE_ROUNDS_MAX = 64,
    /* Added in each round, so that the windows of competing gateways converge. */
    INCREASE_BYTES = 192 << 10,
    INITIAL_BYTES = 1 << 20,
    TALLY_STEP_BYTES = 16 << 10
};

void write_window_init(write_window_t *self)
{
    *self = (write_window_t){
        .control = &self->own_control, .size_max = WINDOW_BYTES_MAX, .oldest = 1, .next = 1};
    self->control->size = INITIAL_BYTES;
}

void write_window_share(write_window_t *self, siblings_t *siblings)
{
    self->control = &siblings->window;
    self->control->size = INITIAL_BYTES;
    self->used_tally.total = &siblings->window_used;
    self->delivered_tally.total = &siblings->window_delivered;
}

void write_window_deinit(write_window_t *self)
{
    free(self->flights);
    self->flights = NULL;
}

static uint64_t base_target_us(const write_window_t *self)
{
    return BASE_FACTOR * self->control->base_us + QUEUE_US;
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
 * the other works. It is therefore sent in two bursts. A gateway halves the part that the others do not use. */
static bool is_burst_full(const write_window_t *self, size_t pending)
{
    size_t size = self->control->size;
    size_t others = tally_others(&self->used_tally);
    size_t burst = self->burst + pending;
    return burst > 0 && 2 * burst + 1 + others >= size;
}

static size_t used_in_member(const write_window_t *self)
{
    return self->used + tally_others(&self->used_tally);
}

bool write_window_has_room(const write_window_t *self, size_t pending)
{
    if (self->must_yield) {
        return false;
    }
    size_t used = used_in_member(self) + pending;
    return self->control->is_probing ? used == 0
                                     : used < self->control->size && !is_burst_full(self, pending);
}

bool write_window_admits(write_window_t *self, size_t cost, bool is_express)
{
    if (write_window_has_room(self, 0)) {
        return true;
    }
    self->was_full = true;
    return is_express && fits_express(self, cost);
}

void write_window_reserve(write_window_t *self, size_t pending)
{
    if (self->used_tally.total && self->used + pending > self->used_tally.published) {
        tally_set(&self->used_tally, self->used + pending, TALLY_STEP_BYTES);
    }
}

static void start_measuring_rate(write_window_t *self, uint64_t now_us)
{
    self->round_us = now_us;
    self->round_delivered = self->delivered;
    self->round_others = tally_others(&self->delivered_tally);
}

uint64_t write_window_send(write_window_t *self, uint64_t request_id, size_t cost, uint64_t now_us)
{
    if (self->next - self->oldest == self->capacity) {
        grow(self);
    }
    bool is_express = !write_window_has_room(self, 0) && fits_express(self, cost);
    if (self->oldest == self->next) { /* idle time says nothing about the rate */
        start_measuring_rate(self, now_us);
    }
    if (self->burst == 0) {
        self->burst_end_us = now_us + earlier(self->sample_us, base_target_us(self)) / 4;
    }
    self->burst += is_express ? 0 : cost;
    if (self->control->is_probing && !self->probe && used_in_member(self) == 0) {
        self->probe = self->round_from = self->next;
    }
    *flight_at(self, self->next) = (window_flight_t){.request_id = request_id,
                                                     .sent_us = now_us,
                                                     .delivered = self->delivered,
                                                     .applied = self->applied,
                                                     .cost = (uint32_t)cost,
                                                     .is_express = is_express};
    *(is_express ? &self->express_used : &self->used) += cost;
    write_window_reserve(self, 0);
    return self->next++;
}

void write_window_publish(write_window_t *self)
{
    tally_set(&self->used_tally, self->used, 1);
    tally_set(&self->delivered_tally, (size_t)self->delivered, 1);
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
    if (latency_us < self->control->base_us) {
        self->control->base_us = latency_us;
    }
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
    return self->oldest < self->next
               ? flight_at(self, self->oldest)->sent_us + WINDOW_EXPIRY_US + self->lag_us
               : DEADLINE_NONE;
}

uint64_t write_window_deadline(const write_window_t *self)
{
    return earlier(expiry_of_oldest(self),
                   is_burst_full(self, 0) ? self->burst_end_us : DEADLINE_NONE);
}

/* ---- the size ---- */

static void resize(write_window_t *self, uint64_t size)
{
    size = size < self->size_max ? size : self->size_max;
    self->control->size = (size_t)(size > WINDOW_BYTES_MIN ? size : WINDOW_BYTES_MIN);
}

void write_window_limit(write_window_t *self, size_t memory_bytes)
{
    size_t bytes = memory_bytes / SHARE_WRITE_WINDOW;
    self->size_max = bytes < WINDOW_BYTES_MAX ? bytes : WINDOW_BYTES_MAX;
    if (self->control->size > self->size_max) {
        resize(self, self->size_max);
    }
}

void write_window_shrink(write_window_t *self)
{
    resize(self, self->control->size / 2);
}

/* Any lower latency lowers the base. Only a nearly empty pipeline may raise it: otherwise two gateways would mistake
 * each other's queue for a slow disk, and raise their targets in turn without end. It takes three measurements, so
 * that a stall does not raise it. */
static void update_base(write_window_t *self, uint64_t own_bytes)
{
    window_control_t *control = self->control;
    uint64_t total_bytes = self->applied - self->sample.applied;
    total_bytes = total_bytes > own_bytes ? total_bytes : own_bytes;
    uint64_t queue_us = total_bytes / SLOW_BYTES_PER_US;
    uint64_t estimate_us = self->sample_us > queue_us ? self->sample_us - queue_us : 0;
    if (!control->has_base) {
        /* If all writes are large, the cautious estimate can be zero even on a slow disk, and the window would then
         * stay at one write. Any small write corrects a first estimate that is too high. */
        control->base_us =
            self->sample_us - earlier(self->sample_us, total_bytes / WINDOW_BYTES_PER_US);
        control->quiet_us[0] = control->quiet_us[1] = UINT64_MAX;
        self->busy_rounds = PROBE_ROUNDS_MIN;
        control->probe_rounds = PROBE_ROUNDS_MIN;
        control->has_base = true;
    }
    self->busy_rounds++;
    if (own_bytes <= self->largest + WINDOW_EXPRESS_BYTES &&
        total_bytes <= self->largest + QUIET_BYTES) {
        uint64_t lowest_us =
            earlier(earlier(control->quiet_us[0], control->quiet_us[1]), estimate_us);
        if (lowest_us > control->base_us) {
            control->probe_rounds = lowest_us > control->base_us + control->base_us / 4
                                        ? PROBE_ROUNDS_MIN
                                        : control->probe_rounds;
            control->base_us = lowest_us;
        }
        control->quiet_us[1] = control->quiet_us[0];
        control->quiet_us[0] = estimate_us;
        self->busy_rounds = 0;
    }
}

/* Moves toward the size that would meet the target, by at most a factor of two, so one slow round does little harm. A
 * window that was not full says nothing about a larger one. */
static void adjust_size(write_window_t *self, uint64_t delivered, uint64_t now_us)
{
    size_t largest = self->largest < LARGEST_BYTES_MAX ? self->largest : LARGEST_BYTES_MAX;
    uint64_t target_us = base_target_us(self) + largest / WINDOW_BYTES_PER_US;
    uint64_t round_us = now_us > self->round_us ? now_us - self->round_us : 1;
    uint64_t wanted = delivered * target_us / round_us + INCREASE_BYTES;
    uint64_t size = self->control->size;
    if (wanted > size && self->was_full) {
        resize(self, wanted < 2 * size ? wanted : 2 * size);
    } else if (wanted < size && self->sample_us > target_us) {
        resize(self, (size + wanted) / 2);
    }
}

static void probe_if_due(write_window_t *self)
{
    window_control_t *control = self->control;
    if (self->probes_seen != control->probes) { /* another gateway has started one */
        self->probes_seen = control->probes;
        self->busy_rounds = 0;
    }
    if (control->size <= (size_t)2 * WINDOW_BYTES_MIN) {
        control->probe_rounds = PROBE_ROUNDS_MIN;
    }
    unsigned rounds = control->probe_rounds;
    if (self->was_full && self->busy_rounds >= rounds) {
        control->probe_rounds = rounds < PROBE_ROUNDS_MAX ? 2 * rounds : rounds;
        control->is_probing = true;
        self->probes_seen = ++control->probes;
        self->busy_rounds = 0;
    }
}

static void end_round(write_window_t *self, uint64_t now_us)
{
    update_base(self, self->delivered - self->sample.delivered);
    uint64_t own = self->delivered - self->round_delivered;
    uint64_t all = own + (tally_others(&self->delivered_tally) - self->round_others);
    /* A gateway with little of the traffic does not know the others' largest proposals, so its target is too low. */
    if (!self->control->is_probing && own * LIMIT_GATEWAYS >= all) {
        adjust_size(self, all, now_us);
    }
    probe_if_due(self);
    self->round_from = self->next;
    start_measuring_rate(self, now_us);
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
        self->control->is_probing = false;
        self->probe = 0;
    }
}
