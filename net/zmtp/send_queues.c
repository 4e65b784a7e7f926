#include "net/zmtp/send_queues.h"

#include "base/memory/memory_shares.h"
#include "base/min_max.h"

enum {
    ALLOWANCE_PARTS = 4,
    LIMIT_PARTS = 512,
    SHARE_MIN = 4 << 10,
    STALLED_BYTES_MIN = 1 << 10, /* closing a connection with less would gain nothing */
    WRITE_COST_BYTES = 512,      /* the kernel's own structures for a small write */
    STALLED_US = 3 * 1000 * 1000,
    SWEEP_PAUSE_FACTOR = 10 /* times as long as the sweep took */
};

send_queues_t send_queues(const memory_budget_t *memory)
{
    return (send_queues_t){.memory = memory};
}

static size_t allowance(const send_queues_t *self)
{
    return memory_fraction(self->memory, SHARE_SEND_QUEUES, SIZE_MAX / 4);
}

static size_t left_of(const send_queues_t *self, size_t total)
{
    return total > self->bytes ? total - self->bytes : 0;
}

size_t send_queues_credit(const send_queues_t *self, const send_queue_t *queue)
{
    size_t left = left_of(self, 2 * allowance(self));
    size_t small_share = left > 0 ? larger(left / LIMIT_PARTS, SHARE_MIN) : 0;
    size_t share = larger(left_of(self, allowance(self)) / ALLOWANCE_PARTS, small_share);
    return share > queue->bytes ? share - queue->bytes : 0;
}

void send_queues_written(send_queues_t *self, send_queue_t *queue, size_t bytes, uint64_t now_us)
{
    if (queue->bytes == 0) {
        queue->advanced_us = now_us;
    }
    queue->bytes += bytes;
    self->bytes += bytes;
    self->unmeasured += bytes ? bytes + WRITE_COST_BYTES : 0;
}

void send_queues_measured(send_queues_t *self, send_queue_t *queue, size_t bytes, uint64_t now_us)
{
    if (bytes < queue->bytes) {
        queue->advanced_us = now_us;
    }
    self->bytes = self->bytes - queue->bytes + bytes;
    queue->bytes = bytes;
}

uint64_t send_queues_deadline(const send_queues_t *self)
{
    bool is_due = self->has_waiters || self->unmeasured >= allowance(self) / 4;
    return is_due ? self->sweep_us : UINT64_MAX;
}

void send_queues_swept(send_queues_t *self, uint64_t began_us, uint64_t ended_us)
{
    self->unmeasured = 0;
    self->has_waiters = false;
    self->sweep_us = ended_us + MEMORY_RETRY_US + SWEEP_PAUSE_FACTOR * (ended_us - began_us);
}

bool send_queues_are_scarce(const send_queues_t *self)
{
    return left_of(self, 2 * allowance(self)) < allowance(self) / 2;
}

bool send_queue_is_stalled(const send_queue_t *queue, uint64_t now_us)
{
    return queue->bytes >= STALLED_BYTES_MIN && now_us - queue->advanced_us >= STALLED_US;
}
