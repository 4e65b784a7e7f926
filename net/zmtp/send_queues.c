#include "net/zmtp/send_queues.h"

enum {
    /* Beyond the allowance, and up to twice as much, each connection may still queue this much. */
    SHARE_MIN = 4 << 10,
    WRITE_COST_BYTES = 512, /* the kernel's own structures for a small write */
    STALLED_US = 3 * 1000 * 1000,
    SWEEP_PAUSE_FACTOR = 10 /* times as long as the sweep took */
};

send_queues_t send_queues(const memory_budget_t *memory)
{
    return (send_queues_t){.allowance = memory_fraction(memory, 16, SIZE_MAX / 4)};
}

static size_t left_of(const send_queues_t *self)
{
    return self->allowance > self->bytes ? self->allowance - self->bytes : 0;
}

size_t send_queues_credit(const send_queues_t *self, const send_queue_t *queue)
{
    size_t share = left_of(self) / 4;
    if (share < SHARE_MIN && self->bytes < 2 * self->allowance) {
        share = SHARE_MIN;
    }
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
    bool is_due = self->has_waiters || self->unmeasured >= self->allowance / 4;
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
    return left_of(self) < self->allowance / 32;
}

bool send_queue_is_stalled(const send_queue_t *queue, uint64_t now_us)
{
    return queue->bytes > 0 && now_us - queue->advanced_us >= STALLED_US;
}
