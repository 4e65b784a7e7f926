/* byte_queue: a FIFO byte buffer for connection I/O. Pure; one owner. */
#pragma once

#include "base/buf.h"

typedef struct {
    buf_t buf;
    size_t taken; /* bytes already consumed from the front of `buf` */
} byte_queue_t;   /* zero-initialised is empty and ready */

void byte_queue_deinit(byte_queue_t *self); /* may be called twice */
void byte_queue_clear(byte_queue_t *self);  /* keeps the memory */
size_t byte_queue_len(const byte_queue_t *self);
/* Returns the queued bytes. The slice is valid until the next append. */
slice_t byte_queue_slice(const byte_queue_t *self);
/* Consumes `len` bytes from the front. `len` must not exceed byte_queue_len(). */
void byte_queue_take(byte_queue_t *self, size_t len);
void byte_queue_append(byte_queue_t *self, const void *data, size_t len);
/* Returns the underlying buffer, so that the functions of base/buf.h can append to the queue. */
buf_t *byte_queue_end(byte_queue_t *self);
