#include "base/buf.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"

void buf_deinit(buf_t *self)
{
    free(self->data);
    *self = (buf_t){0};
}

void buf_wipe(buf_t *self)
{
    if (self->data) {
        explicit_bzero(self->data, self->capacity);
    }
    buf_deinit(self);
}

void buf_clear(buf_t *self)
{
    self->len = 0;
}

void buf_grow(buf_t *self, size_t len)
{
    enum { FIRST_BYTES = 64 }; /* most buffers get there in several steps otherwise */
    size_t needed = self->len + len;
    self->data = xgrow(self->data, &self->capacity, needed > FIRST_BYTES ? needed : FIRST_BYTES, 1);
}

void buf_advance(buf_t *self, size_t len)
{
    assert(self->len + len <= self->capacity);
    self->len += len;
}

void buf_printf(buf_t *self, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    va_start(args, format);
    vsnprintf((char *)buf_reserve(self, (size_t)len + 1), (size_t)len + 1, format, args);
    va_end(args);
    buf_advance(self, (size_t)len);
}

void buf_number(buf_t *self, uint64_t value)
{
    uint8_t text[20];
    size_t at = sizeof text;
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";
    do {
        at -= 2;
        memcpy(text + at, pairs + 2 * (value % 100), 2);
        value /= 100;
    } while (value);
    at += text[at] == '0';
    buf_append(self, text + at, sizeof text - at);
}

slice_t buf_slice(const buf_t *self)
{
    return slice(self->data, self->len);
}

char *buf_take_text(buf_t *self)
{
    buf_byte(self, '\0');
    char *text = (char *)self->data;
    *self = (buf_t){0};
    return text;
}

bytes_t *buf_bytes(const buf_t *self)
{
    return bytes_new(self->data, self->len);
}

bytes_t *buf_take_bytes(buf_t *self)
{
    bytes_t *content = bytes_adopt(xrealloc(self->data, self->len), self->len);
    *self = (buf_t){0};
    return content;
}

size_t varint_size(uint64_t value)
{
    size_t size = 1;
    while (value >= 0x80) {
        value >>= 7;
        size++;
    }
    return size;
}

size_t varint_write(uint8_t *out, uint64_t value)
{
    size_t size = 0;
    while (value >= 0x80) {
        out[size++] = (uint8_t)(value | 0x80);
        value >>= 7;
    }
    out[size++] = (uint8_t)value;
    return size;
}

void buf_varint(buf_t *self, uint64_t value)
{
    buf_advance(self, varint_write(buf_reserve(self, 10), value));
}

void buf_field_u64(buf_t *self, uint32_t field, uint64_t value)
{
    if (value) {
        buf_varint(self, (uint64_t)field << 3 | WIRE_VARINT);
        buf_varint(self, value);
    }
}

void buf_field_header(buf_t *self, uint32_t field, size_t len)
{
    buf_varint(self, (uint64_t)field << 3 | WIRE_LEN);
    buf_varint(self, len);
}

void buf_field_bytes(buf_t *self, uint32_t field, slice_t value)
{
    buf_field_header(self, field, value.len);
    buf_append(self, value.data, value.len);
}
