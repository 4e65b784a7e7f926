#include "net/http/websocket.h"

#include <assert.h>
#include <sha1.h>

#include "base/big_endian.h"
#include "base/encoding/base64.h"
#include "base/text/utf8.h"

enum {
    FRAME_CONTINUATION = 0,
    FRAME_TEXT = 1,
    FRAME_BINARY = 2,
    FRAME_CLOSE = 8,
    FRAME_PING = 9,
    FRAME_PONG = 10
};
enum {
    FIN = 0x80,
    RESERVED = 0x70,
    MASKED = 0x80,
    LENGTH_16 = 126,
    LENGTH_64 = 127,
    MASK_BYTES = 4
};

/* ---- reading ---- */

void websocket_reader_deinit(websocket_reader_t *self)
{
    buf_deinit(&self->text);
}

typedef struct {
    uint8_t first, opcode;
    size_t len; /* size of the frame header, including the mask */
    uint64_t payload_bytes;
} frame_header_t;

/* Returns false if the frame header is incomplete. */
static bool read_header(slice_t in, frame_header_t *header)
{
    if (in.len < 2) {
        return false;
    }
    uint8_t length = in.data[1] & ~MASKED;
    size_t more = length == LENGTH_16 ? 2 : length == LENGTH_64 ? 8 : 0;
    *header = (frame_header_t){
        .first = in.data[0], .opcode = in.data[0] & 15, .len = 2 + more + MASK_BYTES};
    if (in.len < header->len) {
        return false;
    }
    header->payload_bytes = more ? read_be(in.data + 2, more) : length;
    return true;
}

static bool is_valid_frame(const websocket_reader_t *self, const frame_header_t *header)
{
    if (header->first & RESERVED) {
        return false;
    }
    switch (header->opcode) {
    case FRAME_CONTINUATION: return self->in_message;
    case FRAME_TEXT:
    case FRAME_BINARY: return !self->in_message;
    case FRAME_CLOSE:
    case FRAME_PING:
    case FRAME_PONG: return (header->first & FIN) && header->payload_bytes < LENGTH_16;
    default: return false;
    }
}

/* Consumes and unmasks as much of the frame's payload as has arrived. */
static slice_t unmask(websocket_reader_t *self, slice_t *in)
{
    size_t len = in->len < self->left ? in->len : (size_t)self->left;
    buf_clear(&self->text);
    if (len == 0) {
        return slice(NULL, 0);
    }
    uint8_t *out = buf_reserve(&self->text, len);
    for (size_t i = 0; i < len; i++) {
        out[i] = in->data[i] ^ self->mask[(self->masked + i) % MASK_BYTES];
    }
    buf_advance(&self->text, len);
    self->masked = (uint8_t)((self->masked + len) % MASK_BYTES);
    self->left -= len;
    *in = slice_skip(*in, len);
    return buf_slice(&self->text);
}

static void begin_frame(websocket_reader_t *self, const frame_header_t *header, slice_t *in)
{
    memcpy(self->mask, in->data + header->len - MASK_BYTES, MASK_BYTES);
    self->masked = 0;
    self->left = header->payload_bytes;
    *in = slice_skip(*in, header->len);
}

/* Advances to the next data frame and returns WEBSOCKET_TEXT. Skips PONGs, and returns other control frames as
 * events. */
static websocket_event_t find_frame(websocket_reader_t *self, slice_t *in, slice_t *text)
{
    frame_header_t header;
    while (!self->in_frame) {
        if (in->len >= 2 && !(in->data[1] & MASKED)) {
            return WEBSOCKET_INVALID;
        }
        if (!read_header(*in, &header)) {
            return WEBSOCKET_MORE;
        }
        if (!is_valid_frame(self, &header)) {
            return WEBSOCKET_INVALID;
        }
        if (header.opcode < FRAME_CLOSE) {
            if (header.payload_bytes > self->frame_bytes_max) {
                return WEBSOCKET_OVERSIZED;
            }
            begin_frame(self, &header, in);
            self->in_frame = true;
            self->is_last = header.first & FIN;
            /* control frames are short, and are read whole */
        } else if (in->len < header.len + header.payload_bytes) {
            return WEBSOCKET_MORE;
        } else {
            begin_frame(self, &header, in);
            *text = unmask(self, in);
            if (header.opcode != FRAME_PONG) {
                return header.opcode == FRAME_PING ? WEBSOCKET_PING : WEBSOCKET_CLOSE;
            }
        }
    }
    return WEBSOCKET_TEXT;
}

websocket_event_t websocket_read(websocket_reader_t *self, slice_t *in, slice_t *text)
{
    websocket_event_t event = WEBSOCKET_TEXT;
    while ((event = find_frame(self, in, text)) == WEBSOCKET_TEXT && self->left == 0) {
        self->in_frame = false;
        self->in_message = !self->is_last;
        if (self->is_last) {
            return WEBSOCKET_END;
        }
    }
    if (event != WEBSOCKET_TEXT) {
        return event;
    }
    *text = unmask(self, in);
    return text->len > 0 ? WEBSOCKET_TEXT : WEBSOCKET_MORE;
}

/* ---- writing ---- */

static void write_frame(buf_t *out, uint8_t first, slice_t text)
{
    size_t more = text.len < LENGTH_16 ? 0 : text.len <= UINT16_MAX ? 2 : 8;
    buf_byte(out, first);
    buf_byte(out, more == 0 ? (uint8_t)text.len : more == 2 ? LENGTH_16 : LENGTH_64);
    for (size_t i = more; i > 0; i--) {
        buf_byte(out, (uint8_t)((uint64_t)text.len >> (8 * (i - 1))));
    }
    buf_append(out, text.data, text.len);
}

void websocket_write(buf_t *out, slice_t text, bool is_first, bool is_last)
{
    write_frame(out, (is_first ? FRAME_TEXT : FRAME_CONTINUATION) | (is_last ? FIN : 0), text);
}

void websocket_pong(buf_t *out, slice_t text)
{
    write_frame(out, FIN | FRAME_PONG, text);
}

void websocket_close(buf_t *out, uint16_t status, const char *reason)
{
    uint8_t payload[LENGTH_16 - 1] = {(uint8_t)(status >> 8), (uint8_t)status};
    slice_t text = slice_str(reason);
    assert(sizeof status + text.len <= sizeof payload);
    memcpy(payload + sizeof status, text.data, text.len);
    write_frame(out, FIN | FRAME_CLOSE, slice(payload, sizeof status + text.len));
}

uint16_t websocket_close_reply(slice_t payload)
{
    if (payload.len < 2) {
        return payload.len == 0 ? WEBSOCKET_NORMAL : WEBSOCKET_PROTOCOL_ERROR;
    }
    uint16_t status = (uint16_t)read_be(payload.data, 2);
    /* Codes 1004 to 1006 must not be sent. Codes from 3000 on belong to libraries and applications. */
    bool is_valid = (status >= 1000 && status <= 1003) || (status >= 1007 && status <= 1013) ||
                    (status >= 3000 && status <= 4999);
    return is_valid && utf8_is_valid(slice_skip(payload, 2)) ? status : WEBSOCKET_PROTOCOL_ERROR;
}

/* ---- the opening handshake ---- */

bool websocket_is_upgrade(const http_fields_t *request)
{
    return http_list_has(http_fields_first(request, "upgrade"), "websocket") &&
           http_list_has(http_fields_first(request, "connection"), "upgrade");
}

slice_t websocket_token(const http_fields_t *request)
{
    slice_t protocols = http_fields_first(request, "sec-websocket-protocol");
    slice_t name;
    slice_t token;
    bool has_token = http_next_item(&protocols, &name) && http_is_word(name, "bearer") &&
                     http_next_item(&protocols, &token);
    return has_token ? token : slice(NULL, 0);
}

bool websocket_accept(const http_fields_t *request, http_fields_t *answer)
{
    static const char name[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"; /* RFC 6455 section 1.3 */
    enum { KEY_BYTES = 24 };
    slice_t key = http_fields_first(request, "sec-websocket-key");
    uint8_t digest[SHA1_DIGEST_LENGTH];
    SHA1_CTX context;
    buf_t text = {0};
    if (key.len != KEY_BYTES ||
        !slice_equal(http_fields_first(request, "sec-websocket-version"), slice_str("13"))) {
        return false;
    }
    SHA1Init(&context);
    SHA1Update(&context, key.data, key.len);
    SHA1Update(&context, (const uint8_t *)name, sizeof name - 1);
    SHA1Final(digest, &context);
    base64_encode(slice(digest, sizeof digest), &text);
    http_fields_add(answer, slice_str("Upgrade"), slice_str("websocket"));
    http_fields_add(answer, slice_str("Connection"), slice_str("Upgrade"));
    http_fields_add(answer, slice_str("Sec-WebSocket-Accept"), buf_slice(&text));
    if (websocket_token(request).len > 0) {
        http_fields_add(answer, slice_str("Sec-WebSocket-Protocol"), slice_str("Bearer"));
    }
    buf_deinit(&text);
    return true;
}
