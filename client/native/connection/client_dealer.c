#include "client/native/connection/client_dealer.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "net/zmtp/zmtp.h"

enum {
    READ_MIN = 65536,     /* minimum size of a read */
    READY_MAX = 4096,     /* largest READY command accepted */
    BODY_MAX = 1 << 30,   /* largest frame accepted, far above what members send */
    PIECE_BYTES = 262144, /* start a new piece above this size */
};

void client_dealer_begin(client_dealer_t *self)
{
    slice_t greeting = zmtp_greeting();
    buf_append(&self->commands, greeting.data, greeting.len);
}

void client_dealer_deinit(client_dealer_t *self)
{
    for (size_t i = 0; i < self->out_n; i++) {
        buf_deinit(&self->out[i]);
    }
    free(self->out);
    buf_deinit(&self->in);
    buf_deinit(&self->commands);
    *self = (client_dealer_t){0};
}

/* ---- input ---- */

/* Consumes the message that was returned last. */
static void skip_found(client_dealer_t *self)
{
    self->read = self->found > self->read ? self->found : self->read;
}

uint8_t *client_dealer_read_buffer(client_dealer_t *self, size_t *len)
{
    skip_found(self);
    size_t left = self->in.len - self->read;
    if (self->read > 0) {
        memmove(self->in.data, self->in.data + self->read, left);
        self->in.len = left;
        self->read = 0;
        self->found = 0;
    }
    /* Double the buffer, so that a long message needs few reads. */
    uint8_t *space = buf_reserve(&self->in, left > READ_MIN ? left : READ_MIN);
    *len = self->in.capacity - self->in.len;
    return space;
}

void client_dealer_received(client_dealer_t *self, size_t len)
{
    buf_advance(&self->in, len);
}

static slice_t rest(const client_dealer_t *self)
{
    return slice(self->in.data + self->read, self->in.len - self->read);
}

/* Reads the peer's greeting. Returns 0, ZMTP_PARTIAL, or an error if the peer is incompatible. */
static int greet(client_dealer_t *self)
{
    uint8_t minor = 0;
    int rc = self->in.len > self->read ? zmtp_read_greeting(rest(self), &minor) : ZMTP_PARTIAL;
    if (rc == 0) {
        self->read += ZMTP_GREETING_BYTES;
        self->phase = CLIENT_DEALER_HANDSHAKE;
        zmtp_write_ready(&self->commands, "DEALER");
    }
    return rc;
}

static int read_handshake(client_dealer_t *self)
{
    zmtp_frame_t frame;
    slice_t content;
    slice_t type;
    int rc = zmtp_read_frame(rest(self), READY_MAX, &frame);
    if (rc != 0) {
        return rc;
    }
    if (!(frame.flags & ZMTP_COMMAND) || !zmtp_is_command(frame.body, "READY", &content) ||
        zmtp_read_ready(content, &type) || !slice_equal(type, slice_str("ROUTER"))) {
        return ZMTP_MALFORMED;
    }
    self->read += frame.size;
    self->phase = CLIENT_DEALER_OPEN;
    return 0;
}

static void answer_command(client_dealer_t *self, slice_t body)
{
    slice_t ping;
    if (zmtp_is_command(body, "PING", &ping)) {
        zmtp_write_pong(&self->commands, ping);
    }
}

/* Parses one message or command at `read`. A command leaves *count at 0. */
static int read_message(client_dealer_t *self, slice_t frames[NATIVE_FRAMES_MAX], size_t *count)
{
    slice_t in = rest(self);
    zmtp_frame_t frame = {.flags = ZMTP_MORE};
    *count = 0;
    while (frame.flags & ZMTP_MORE) {
        int rc = zmtp_read_frame(in, BODY_MAX, &frame);
        if (rc != 0) {
            return rc;
        }
        if (frame.flags & ZMTP_COMMAND) {
            if (*count > 0) {
                return ZMTP_MALFORMED;
            }
            answer_command(self, frame.body);
            break;
        }
        if (*count == NATIVE_FRAMES_MAX) {
            return ZMTP_MALFORMED;
        }
        frames[(*count)++] = frame.body;
        in = slice_skip(in, frame.size);
    }
    size_t command = frame.flags & ZMTP_COMMAND ? frame.size : 0;
    self->found = self->read + (rest(self).len - in.len) + command;
    return 0;
}

int client_dealer_next(client_dealer_t *self, slice_t frames[NATIVE_FRAMES_MAX], size_t *count)
{
    int rc = 0;
    *count = 0;
    while (rc == 0 && *count == 0) {
        skip_found(self);
        if (self->phase == CLIENT_DEALER_GREETING) {
            rc = greet(self);
        } else if (self->in.len == self->read) {
            rc = ZMTP_PARTIAL;
        } else if (self->phase == CLIENT_DEALER_HANDSHAKE) {
            rc = read_handshake(self);
        } else {
            rc = read_message(self, frames, count);
        }
    }
    return rc == 0 ? 1 : rc == ZMTP_PARTIAL ? 0 : -1;
}

buf_t client_dealer_take_buffer(client_dealer_t *self, slice_t frame)
{
    if (frame.len < self->in.capacity / 2) {
        return (buf_t){0};
    }
    buf_t given = self->in;
    self->in = (buf_t){0};
    buf_append(&self->in, given.data + self->found, given.len - self->found);
    self->read = 0;
    self->found = 0;
    return given;
}

/* ---- output ---- */

static buf_t *new_piece(client_dealer_t *self)
{
    self->out = xgrow(self->out, &self->out_capacity, self->out_n + 1, sizeof *self->out);
    self->out[self->out_n] = (buf_t){0};
    return &self->out[self->out_n++];
}

void client_dealer_send(client_dealer_t *self, const slice_t *frames, size_t count)
{
    buf_t *piece = self->out_n > 0 ? &self->out[self->out_n - 1] : NULL;
    if (!piece || piece->len > PIECE_BYTES) {
        piece = new_piece(self);
    }
    for (size_t i = 0; i < count; i++) {
        uint8_t more = i + 1 < count ? ZMTP_MORE : 0;
        size_t before = piece->len;
        zmtp_write_head(piece, more, frames[i].len);
        buf_append(piece, frames[i].data, frames[i].len);
        self->out_bytes += piece->len - before;
    }
}

/* Returns whether a frame may be partly sent, in which case a command must wait. */
static bool is_within_frame(const client_dealer_t *self)
{
    return self->out_sent > 0;
}

size_t client_dealer_output(const client_dealer_t *self, slice_t *parts, size_t max)
{
    size_t n = 0;
    if (self->commands.len > 0 && !is_within_frame(self)) {
        parts[n++] = buf_slice(&self->commands);
    }
    for (size_t i = 0; self->phase == CLIENT_DEALER_OPEN && i < self->out_n && n < max; i++) {
        slice_t piece = slice_skip(buf_slice(&self->out[i]), i == 0 ? self->out_sent : 0);
        if (piece.len > 0) {
            parts[n++] = piece;
        }
    }
    return n;
}

/* The first piece is sent. The last one stays, to be filled again. */
static void drop_piece(client_dealer_t *self)
{
    self->out_sent = 0;
    if (self->out_n == 1 && self->out[0].capacity <= (size_t)2 * PIECE_BYTES) {
        buf_clear(&self->out[0]);
        return;
    }
    buf_deinit(&self->out[0]);
    self->out_n--;
    memmove(self->out, self->out + 1, self->out_n * sizeof *self->out);
}

void client_dealer_sent(client_dealer_t *self, size_t len)
{
    if (!is_within_frame(self)) {
        size_t commands = len < self->commands.len ? len : self->commands.len;
        self->commands.len -= commands;
        memmove(self->commands.data, self->commands.data + commands, self->commands.len);
        len -= commands;
    }
    self->out_bytes -= len;
    while (len > 0 || (self->out_n > 1 && self->out[0].len == self->out_sent)) {
        size_t left = self->out[0].len - self->out_sent;
        if (len < left) {
            self->out_sent += len;
            return;
        }
        len -= left;
        drop_piece(self);
    }
}

size_t client_dealer_unsent(const client_dealer_t *self)
{
    return self->out_bytes;
}
