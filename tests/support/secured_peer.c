#include "tests/support/secured_peer.h"

#include <assert.h>

#include "base/big_endian.h"

enum { INNER_MORE = 1, INNER_COMMAND = 2 };

static void consume(buf_t *got, size_t len)
{
    got->len -= len;
    memmove(got->data, got->data + len, got->len);
}

static zmtp_frame_t first_frame(const secured_peer_t *self)
{
    zmtp_frame_t frame = {0};
    int rc = zmtp_read_frame(buf_slice(&self->peer->got), SIZE_MAX, &frame);
    assert(rc != ZMTP_MALFORMED);
    return frame;
}

zmtp_state_t secured_peer_write(secured_peer_t *self, slice_t bytes)
{
    zmtp_state_t state = ZMTP_OK;
    while (state == ZMTP_OK && bytes.len > 0) {
        size_t len = bytes.len < self->piece ? bytes.len : self->piece;
        state = zmtp_server_input(self->server, self->peer->client, slice(bytes.data, len),
                                  self->now_us);
        bytes = slice_skip(bytes, len);
    }
    return state;
}

static void write_command(secured_peer_t *self, buf_t *body)
{
    buf_t out = {0};
    zmtp_write_frame(&out, ZMTP_COMMAND, buf_slice(body));
    zmtp_state_t state = secured_peer_write(self, buf_slice(&out));
    assert(state == ZMTP_OK);
    buf_deinit(&out);
    buf_deinit(body);
}

secured_peer_t secured_peer_dial(zmtp_server_t *server, uint64_t seed, uint64_t now_us)
{
    secured_peer_t self = {.server = server,
                           .peer = zmtp_peer_dial(server, now_us),
                           .piece = SIZE_MAX,
                           .now_us = now_us};
    curve_client_init(&self.curve, server->security.keys->public_key, seed);
    return self;
}

void secured_peer_hello(secured_peer_t *self)
{
    zmtp_state_t state = secured_peer_write(self, zmtp_curve_greeting());
    assert(state == ZMTP_OK);
    buf_t body = {0};
    curve_client_hello(&self->curve, &body);
    write_command(self, &body);
}

void secured_peer_initiate(secured_peer_t *self, const char *socket_type)
{
    assert(slice_starts_with(buf_slice(&self->peer->got), zmtp_curve_greeting()));
    consume(&self->peer->got, ZMTP_GREETING_BYTES);
    zmtp_frame_t welcome = first_frame(self);
    bool is_welcome = curve_client_welcome(&self->curve, welcome.body);
    assert(is_welcome);
    consume(&self->peer->got, welcome.size);
    buf_t metadata = {0}, body = {0};
    zmtp_write_metadata(&metadata, socket_type);
    curve_client_initiate(&self->curve, buf_slice(&metadata), &body);
    write_command(self, &body);
    buf_deinit(&metadata);
}

zmtp_state_t secured_peers_shake(zmtp_server_t *server, uint64_t now_us)
{
    static uint64_t count;
    uint8_t random[CURVE_RANDOM_BYTES] = {0};
    for (size_t at = 0; at < sizeof random; at += sizeof count) {
        write_be(random + at, ++count, sizeof count);
    }
    zmtp_client_t *client = zmtp_server_next_handshake(server);
    zmtp_state_t state = zmtp_server_handshake(server, client, random, now_us);
    if (zmtp_client_wire(client).len > 0) {
        zmtp_server_wake(server,
                         client); /* like the shell, which writes an ERROR before it closes */
    }
    zmtp_peers_run(server);
    return state;
}

secured_peer_t secured_peer_connect(zmtp_server_t *server, uint64_t seed, const char *socket_type,
                                    uint64_t now_us)
{
    secured_peer_t self = secured_peer_dial(server, seed, now_us);
    secured_peer_hello(&self);
    zmtp_state_t state = secured_peers_shake(server, now_us);
    assert(state == ZMTP_OK);
    secured_peer_initiate(&self, socket_type);
    state = secured_peers_shake(server, now_us);
    buf_t metadata = {0};
    zmtp_frame_t ready = first_frame(&self);
    bool is_ready = curve_client_ready(&self.curve, ready.body, &metadata);
    assert(state == ZMTP_OK && is_ready);
    consume(&self.peer->got, ready.size);
    buf_deinit(&metadata);
    return self;
}

void secured_peer_hang_up(secured_peer_t *self)
{
    zmtp_peer_hang_up(self->server, &self->peer);
}

void secured_peer_seal(secured_peer_t *self, uint8_t flags, slice_t body, buf_t *out)
{
    buf_t text = {0}, sealed = {0};
    buf_byte(&text,
             (flags & ZMTP_MORE ? INNER_MORE : 0) | (flags & ZMTP_COMMAND ? INNER_COMMAND : 0));
    buf_append(&text, body.data, body.len);
    curve_client_seal(&self->curve, buf_slice(&text), &sealed);
    zmtp_write_frame(out, 0, buf_slice(&sealed));
    buf_deinit(&text);
    buf_deinit(&sealed);
}

zmtp_state_t secured_peer_send(secured_peer_t *self, uint8_t flags, slice_t body)
{
    buf_t out = {0};
    secured_peer_seal(self, flags, body, &out);
    zmtp_state_t state = secured_peer_write(self, buf_slice(&out));
    buf_deinit(&out);
    return state;
}

void secured_peer_read(secured_peer_t *self, buf_t *plain)
{
    buf_t text = {0};
    for (zmtp_frame_t frame; (frame = first_frame(self)).size > 0;) {
        buf_clear(&text);
        bool is_valid = curve_client_open(&self->curve, frame.body, &text);
        assert(is_valid);
        uint8_t flags = (text.data[0] & INNER_MORE ? ZMTP_MORE : 0) |
                        (text.data[0] & INNER_COMMAND ? ZMTP_COMMAND : 0);
        zmtp_write_frame(plain, flags, slice_skip(buf_slice(&text), 1));
        consume(&self->peer->got, frame.size);
    }
    buf_deinit(&text);
}
