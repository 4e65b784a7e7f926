#include "base/containers/byte_queue.h"

#include <assert.h>

void byte_queue_deinit(byte_queue_t *self)
{
    buf_deinit(&self->buf);
    self->taken = 0;
}

void byte_queue_clear(byte_queue_t *self)
{
    buf_clear(&self->buf);
    self->taken = 0;
}

size_t byte_queue_len(const byte_queue_t *self)
{
    return self->buf.len - self->taken;
}

slice_t byte_queue_slice(const byte_queue_t *self)
{
    return slice_skip(buf_slice(&self->buf), self->taken);
}

void byte_queue_take(byte_queue_t *self, size_t len)
{
    assert(len <= byte_queue_len(self));
    self->taken += len;
}

void byte_queue_append(byte_queue_t *self, const void *data, size_t len)
{
    buf_append(byte_queue_end(self), data, len);
}

buf_t *byte_queue_end(byte_queue_t *self)
{
    /* Discard the consumed bytes once they make up half of the buffer. The cost of moving is then amortized, and a
     * queue that never drains does not grow without bound. */
    size_t len = byte_queue_len(self);
    if (self->taken > 0 && self->taken >= len) {
        memmove(self->buf.data, self->buf.data + self->taken, len);
        self->buf.len = len;
        self->taken = 0;
    }
    return &self->buf;
}
