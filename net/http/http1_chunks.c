#include "net/http/http1_chunks.h"

#include "base/text/digit.h"
#include "messages/limits.h"

typedef enum {
    AT_SIZE,
    AT_EXTENSION,
    AT_SIZE_END,
    AT_DATA,
    AT_DATA_CR,
    AT_DATA_END,
    AT_TRAILER, /* at the start of a trailer line */
    IN_TRAILER,
    AT_TRAILER_END,
    AT_END,
    AT_DONE, /* the body is complete */
    AT_ERROR
} chunks_state_t;

enum { DIGITS_MAX = 15 }; /* keeps a chunk size from overflowing 64 bits */

static chunks_state_t expect(uint8_t c, uint8_t wanted, chunks_state_t next)
{
    return c == wanted ? next : AT_ERROR;
}

static chunks_state_t bounded(http1_chunks_t *self, chunks_state_t next)
{
    return ++self->extra_bytes <= LIMIT_HEADER_LIST_BYTES ? next : AT_ERROR;
}

static chunks_state_t on_size(http1_chunks_t *self, uint8_t c)
{
    int digit = digit_value((char)c);
    if (digit < 16) {
        self->left = self->left * 16 + (uint64_t)digit;
        return ++self->digits <= DIGITS_MAX ? AT_SIZE : AT_ERROR;
    }
    if (self->digits == 0) {
        return AT_ERROR;
    }
    bool has_extension = c == ';' || c == ' ' || c == '\t';
    return has_extension ? AT_EXTENSION : expect(c, '\r', AT_SIZE_END);
}

/* Handles the end of a chunk-size line. */
static chunks_state_t on_size_end(http1_chunks_t *self)
{
    self->digits = 0;
    self->extra_bytes = 0;
    return self->left ? AT_DATA : AT_TRAILER;
}

static chunks_state_t on_byte(http1_chunks_t *self, uint8_t c)
{
    switch ((chunks_state_t)self->state) {
    case AT_SIZE: return on_size(self, c);
    case AT_EXTENSION:
        return c == '\r' ? AT_SIZE_END : c == '\n' ? AT_ERROR : bounded(self, AT_EXTENSION);
    case AT_SIZE_END: return c == '\n' ? on_size_end(self) : AT_ERROR;
    case AT_DATA_CR: return expect(c, '\r', AT_DATA_END);
    case AT_DATA_END: return expect(c, '\n', AT_SIZE);
    case AT_TRAILER: return c == '\r' ? AT_END : c == '\n' ? AT_ERROR : bounded(self, IN_TRAILER);
    case IN_TRAILER:
        return c == '\r' ? AT_TRAILER_END : c == '\n' ? AT_ERROR : bounded(self, IN_TRAILER);
    case AT_TRAILER_END: return expect(c, '\n', AT_TRAILER);
    case AT_END: return expect(c, '\n', AT_DONE);
    case AT_DATA:
    case AT_DONE:
    case AT_ERROR: break;
    }
    return AT_ERROR;
}

http1_chunks_result_t http1_chunks_next(http1_chunks_t *self, slice_t *in, slice_t *data)
{
    while (in->len > 0 && self->state != AT_DONE && self->state != AT_ERROR) {
        if (self->state == AT_DATA) {
            *data = slice(in->data, in->len < self->left ? in->len : (size_t)self->left);
            *in = slice_skip(*in, data->len);
            self->left -= data->len;
            self->state = self->left ? AT_DATA : AT_DATA_CR;
            return CHUNKS_DATA;
        }
        self->state = (uint8_t)on_byte(self, in->data[0]);
        *in = slice_skip(*in, 1);
    }
    return self->state == AT_DONE    ? CHUNKS_END
           : self->state == AT_ERROR ? CHUNKS_MALFORMED
                                     : CHUNKS_MORE;
}
