/* Fuzzes the server side of CURVE. Random bytes never open a box, so the input steers a real client: it chooses the
 * commands, the texts inside their boxes, and the damage to them. The server must accept exactly the commands that are
 * undamaged, valid and in turn, and must report what the client has sent. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "net/zmtp/curve_server.h"
#include "net/zmtp/zmtp.h"
#include "tests/fuzz/input.h"
#include "tests/support/curve_client.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

typedef struct {
    slice_t input;
    curve_server_t server;
    curve_t curve;
    curve_client_t client;
    buf_t text; /* the metadata of INITIATE, or the flags and data of MESSAGE */
    buf_t body, out;
} world_t;

/* Appends bytes of the input, and sometimes enough filler to reach a long head or the limit of metadata. */
static void choose_text(world_t *w)
{
    slice_t bytes = input_bytes(&w->input, 40);
    uint8_t choice = input_byte(&w->input);
    int filler = choice % 4 == 1    ? 200 + choice / 4
                 : choice % 16 == 2 ? CURVE_METADATA_MAX - choice / 16
                                    : 0;
    buf_append(&w->text, bytes.data, bytes.len);
    while (filler-- > 0) {
        buf_byte(&w->text, choice);
    }
}

/* Writes the command that `phase` expects. Returns whether its text is valid. */
static bool write_command(world_t *w, curve_phase_t phase)
{
    if (phase == CURVE_EXPECT_HELLO) {
        curve_client_hello(&w->client, &w->body);
        return true;
    }
    if (phase == CURVE_EXPECT_INITIATE) {
        choose_text(w);
        curve_client_initiate(&w->client, buf_slice(&w->text), &w->body);
        return w->text.len <= CURVE_METADATA_MAX;
    }
    uint8_t flags = input_byte(&w->input);
    buf_byte(&w->text, flags < 240 ? flags % 3 : flags - 240);
    choose_text(w);
    curve_client_seal(&w->client, buf_slice(&w->text), &w->body);
    return w->text.data[0] < 3;
}

/* Damages the text inside INITIATE's box, which only a client with the session key can do. */
static void write_bad_vouch(world_t *w)
{
    curve_client_vouch(&w->client, &w->text);
    size_t at = input_byte(&w->input) % w->text.len;
    w->text.data[at] ^= 1;
    w->text.len = input_byte(&w->input) % 2 ? at : w->text.len;
    curve_client_initiate_with(&w->client, buf_slice(&w->text), &w->body);
}

static void damage(world_t *w)
{
    size_t at = (input_byte(&w->input) * 256u + input_byte(&w->input)) % w->body.len;
    uint8_t how = input_byte(&w->input);
    if (how % 3 == 0) {
        w->body.len = at;
    } else if (how % 3 == 1) {
        buf_byte(&w->body, how);
    } else {
        bool is_padding = w->curve.phase == CURVE_EXPECT_HELLO && at >= 8 && at < 80; /* ignored */
        w->body.data[is_padding ? 0 : at] ^= 1u
                                             << how % 7; /* X25519 ignores the top bit of a key */
    }
}

/* Writes the client's next command, and returns whether the server must accept it. */
static bool write_next(world_t *w)
{
    curve_phase_t phase = w->curve.phase;
    switch (input_byte(&w->input) % 32) {
    case 7:
        write_command(w, phase);
        damage(w);
        return false;
    case 8:
        w->client.sent_nonce += input_byte(&w->input) * UINT64_C(0x0101010101010101) | 1;
        return write_command(w, phase) && phase == CURVE_EXPECT_HELLO;
    case 9:
        write_command(w, phase == CURVE_ACTIVE ? CURVE_EXPECT_INITIATE : CURVE_ACTIVE);
        return false;
    case 10:
        buf_append(&w->body, w->input.data,
                   w->input.len < 199 ? w->input.len : 199); /* shorter than HELLO */
        return false;
    case 11:
        if (phase == CURVE_EXPECT_INITIATE) {
            write_bad_vouch(w);
            return false;
        }
        break;
    }
    return write_command(w, phase) && (phase == CURVE_EXPECT_HELLO || w->client.sent_nonce != 0);
}

static slice_t only_frame(slice_t bytes)
{
    zmtp_frame_t frame;
    int rc = zmtp_read_frame(bytes, SIZE_MAX, &frame);
    assert(rc == 0 && frame.size == bytes.len);
    return frame.body;
}

static bool take_hello(world_t *w, slice_t body)
{
    uint8_t random[CURVE_RANDOM_BYTES];
    for (size_t i = 0; i < sizeof random; i++) {
        random[i] = (uint8_t)i;
    }
    if (!curve_hello(&w->curve, &w->server, body, random, &w->out)) {
        return false;
    }
    bool is_valid = curve_client_welcome(&w->client, only_frame(buf_slice(&w->out)));
    assert(is_valid);
    return true;
}

static bool take_initiate(world_t *w, slice_t body)
{
    curve_peer_t peer;
    if (!curve_initiate(&w->curve, &w->server, body, &peer)) {
        return false;
    }
    slice_t metadata = slice(peer.metadata, peer.metadata_len);
    assert(memcmp(peer.key, w->client.public_key, sizeof peer.key) == 0);
    assert(slice_equal(metadata, buf_slice(&w->text)));
    curve_accept(&w->curve, metadata, &w->out);
    buf_clear(&w->text);
    bool is_valid = curve_client_ready(&w->client, only_frame(buf_slice(&w->out)), &w->text);
    assert(is_valid && slice_equal(metadata, buf_slice(&w->text)));
    return true;
}

/* Decrypts in place, and echoes the frame. */
static bool take_message(world_t *w, uint8_t *body, size_t len)
{
    size_t size = curve_open(&w->curve, slice(body, len), body);
    if (size == 0) {
        return false;
    }
    buf_t echo = {0};
    curve_seal(&w->curve, body[0] & ~ZMTP_LONG, only_frame(slice(body, size)), &w->out);
    bool is_valid = curve_client_open(&w->client, only_frame(buf_slice(&w->out)), &echo);
    assert(is_valid && slice_equal(buf_slice(&echo), buf_slice(&w->text)));
    buf_deinit(&echo);
    return true;
}

static void step(world_t *w)
{
    buf_clear(&w->text);
    buf_clear(&w->body);
    buf_clear(&w->out);
    bool is_valid = write_next(w);
    size_t len = w->body.len;
    uint8_t *exact = xmalloc(len + !len); /* so that a sanitizer sees access beyond the end */
    slice_t body = slice(len ? memcpy(exact, w->body.data, len) : exact, len);
    bool is_accepted = w->curve.phase == CURVE_EXPECT_HELLO      ? take_hello(w, body)
                       : w->curve.phase == CURVE_EXPECT_INITIATE ? take_initiate(w, body)
                                                                 : take_message(w, exact, len);
    assert(is_accepted == is_valid);
    assert(is_accepted || (w->curve.phase == CURVE_CLOSED && w->out.len == 0));
    free(exact);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    world_t w = {.input = slice(data, len)};
    curve_server_init(&w.server, (const uint8_t[CURVE_KEY_BYTES]){1, 2, 3});
    curve_client_init(&w.client, w.server.public_key, 1);
    while (w.input.len > 0 && w.curve.phase != CURVE_CLOSED) {
        step(&w);
    }
    buf_deinit(&w.text);
    buf_deinit(&w.body);
    buf_deinit(&w.out);
    return 0;
}
