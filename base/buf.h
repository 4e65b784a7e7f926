/* buf: a growing byte buffer with protobuf writers. Pure; one owner.
 * Used wherever wire-ready bytes are built straight from the store, without structs in between. */
#pragma once

#include "base/bytes.h"

typedef struct {
    uint8_t *data;
    size_t len;
    size_t capacity;
} buf_t; /* zero-initialised is empty and ready */

void buf_deinit(buf_t *self); /* may be called twice */
void buf_clear(buf_t *self);  /* keeps the memory */
/* Like buf_deinit, for secrets: overwrites all of the memory first. */
void buf_wipe(buf_t *self);
/* More memory, for `len` more bytes at the end. */
void buf_grow(buf_t *self, size_t len);
void buf_advance(buf_t *self, size_t len);
void buf_printf(buf_t *self, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Its digits. printf takes twenty times as long. */
void buf_number(buf_t *self, uint64_t value);
slice_t buf_slice(const buf_t *self);
/* The content as a string, yours; leaves an empty buffer. */
char *buf_take_text(buf_t *self);
/* A shared, immutable copy of the content. */
bytes_t *buf_bytes(const buf_t *self);
/* The content without a copy, for what is large (> 0 bytes); leaves an empty buffer. */
bytes_t *buf_take_bytes(buf_t *self);

/* Most pieces are short and there is room for them: so these are inline. */

/* Room for `len` more bytes at the end; returns where they go. Call buf_advance after writing. */
static inline uint8_t *buf_reserve(buf_t *self, size_t len)
{
    /* C11 forbids adding even 0 to NULL. */
    if (self->capacity - self->len < len || (len == 0 && !self->data)) {
        buf_grow(self, len);
    }
    return self->data + self->len;
}

static inline void buf_append(buf_t *self, const void *data, size_t len)
{
    if (len) {
        memcpy(buf_reserve(self, len), data, len);
        self->len += len;
    }
}

static inline void buf_byte(buf_t *self, uint8_t byte)
{
    *buf_reserve(self, 1) = byte;
    self->len += 1;
}

/* Without its terminator. */
static inline void buf_text(buf_t *self, const char *text)
{
    buf_append(self, text, strlen(text));
}

/* Protobuf wire format (https://protobuf.dev/programming-guides/encoding/). */
size_t varint_size(uint64_t value);
size_t varint_write(uint8_t *out, uint64_t value); /* needs up to 10 bytes; returns the size */
void buf_varint(buf_t *self, uint64_t value);
/* A varint field; like proto3, nothing is written for zero. */
void buf_field_u64(buf_t *self, uint32_t field, uint64_t value);
/* A length-delimited field, written even when empty. */
void buf_field_bytes(buf_t *self, uint32_t field, slice_t value);
/* Only the tag and length of a length-delimited field whose `len` bytes the caller writes next. */
void buf_field_header(buf_t *self, uint32_t field, size_t len);
