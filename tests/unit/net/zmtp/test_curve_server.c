/* The server side of CURVE accepts a correct client, and closes the connection at the first thing that RFC 26 forbids.
 * These tests must find the planted bugs in tests/unit/bugs/curve. */
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "net/zmtp/curve_server.h"
#include "net/zmtp/zmtp.h"
#include "tests/support/curve_client.h"
#include "tests/support/test.h"

#define METADATA      "\13Socket-Type\0\0\0\6DEALER"
#define LITERAL(text) slice(text, sizeof(text) - 1)

typedef enum { HELLO, INITIATE, MESSAGE, STEPS } step_t;

typedef struct {
    curve_server_t server;
    curve_t curve;
    curve_client_t client;
    curve_peer_t peer;
    prng_t prng;
    uint8_t random[CURVE_RANDOM_BYTES]; /* of the last HELLO */
    buf_t body;                         /* what the client sends next */
    buf_t out; /* the server's answer to it, or the frame inside a MESSAGE */
} world_t;

static world_t w;

static void fill(uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)prng_next(&w.prng);
    }
}

static void reconnect(void)
{
    w.curve = (curve_t){0};
    curve_client_init(&w.client, w.server.public_key, prng_next(&w.prng));
    buf_clear(&w.body);
}

static int set_up(__attribute__((unused)) void **state)
{
    uint8_t secret[CURVE_KEY_BYTES];
    w = (world_t){.prng = {.state = 1}};
    fill(secret, sizeof secret);
    curve_server_init(&w.server, secret);
    reconnect();
    return 0;
}

static int tear_down(__attribute__((unused)) void **state)
{
    buf_deinit(&w.body);
    buf_deinit(&w.out);
    return 0;
}

FIXTURE(set_up, tear_down)

static void expect_closed(void)
{
    assert_int_equal(w.curve.phase, CURVE_CLOSED);
    assert_true(sodium_is_zero(w.curve.key, sizeof w.curve.key));
}

/* Passes `body` to the server's function for `step`, in memory of its exact size for the sanitizer. A refusal must
 * close the connection without an answer. */
static bool offer(step_t step, slice_t body)
{
    uint8_t *exact = xmalloc(body.len + !body.len);
    body = slice(body.len ? memcpy(exact, body.data, body.len) : exact, body.len);
    buf_clear(&w.out);
    bool is_accepted;
    if (step == HELLO) {
        uint8_t random[CURVE_RANDOM_BYTES];
        fill(w.random, sizeof w.random);
        memcpy(random, w.random, sizeof random);
        is_accepted = curve_hello(&w.curve, &w.server, body, random, &w.out);
        assert_true(sodium_is_zero(random, sizeof random));
    } else if (step == INITIATE) {
        is_accepted = curve_initiate(&w.curve, &w.server, body, &w.peer);
    } else {
        size_t size = curve_open(&w.curve, body, exact);
        buf_append(&w.out, exact, size);
        is_accepted = size > 0;
    }
    free(exact);
    if (!is_accepted) {
        assert_int_equal(w.out.len, 0);
        expect_closed();
    }
    return is_accepted;
}

static bool send_body(step_t step)
{
    bool is_accepted = offer(step, buf_slice(&w.body));
    buf_clear(&w.body);
    return is_accepted;
}

/* Returns the body of the one frame in w.out. */
static slice_t only_frame(uint8_t flags)
{
    zmtp_frame_t frame;
    assert_int_equal(zmtp_read_frame(buf_slice(&w.out), SIZE_MAX, &frame), 0);
    assert_int_equal(frame.size, w.out.len);
    assert_int_equal(frame.flags & ~ZMTP_LONG, flags);
    return frame.body;
}

static void write_valid(step_t step)
{
    if (step == HELLO) {
        curve_client_hello(&w.client, &w.body);
    } else if (step == INITIATE) {
        curve_client_initiate(&w.client, LITERAL(METADATA), &w.body);
    } else {
        curve_client_seal(&w.client, LITERAL("\0hello"), &w.body);
    }
}

static void accept_client(void)
{
    buf_t metadata = {0};
    curve_accept(&w.curve, LITERAL("ours"), &w.out);
    assert_true(curve_client_ready(&w.client, only_frame(ZMTP_COMMAND), &metadata));
    assert_true(slice_equal(buf_slice(&metadata), LITERAL("ours")));
    buf_deinit(&metadata);
}

/* Runs the steps before `step` on the current connection. */
static void proceed_to(step_t step)
{
    if (step > HELLO) {
        write_valid(HELLO);
        assert_true(send_body(HELLO));
        assert_true(curve_client_welcome(&w.client, only_frame(ZMTP_COMMAND)));
    }
    if (step > INITIATE) {
        write_valid(INITIATE);
        assert_true(send_body(INITIATE));
        accept_client();
    }
}

static void connect_until(step_t step)
{
    reconnect();
    proceed_to(step);
}

static bool contains(const void *memory, size_t size, const uint8_t *part, size_t len)
{
    return memmem(memory, size, part, len);
}

/* ---- a correct client ---- */

TEST(a_handshake_proves_the_key_and_carries_the_metadata)
{
    proceed_to(MESSAGE);
    assert_int_equal(w.curve.phase, CURVE_ACTIVE);
    assert_memory_equal(w.peer.key, w.client.public_key, CURVE_KEY_BYTES);
    assert_true(slice_equal(slice(w.peer.metadata, w.peer.metadata_len), LITERAL(METADATA)));
}

TEST(a_refused_client_gets_the_status_that_libzmq_reports)
{
    proceed_to(INITIATE);
    write_valid(INITIATE);
    assert_true(send_body(INITIATE));
    curve_refuse(&w.curve, "400", &w.out);
    assert_true(slice_equal(only_frame(ZMTP_COMMAND), LITERAL("\5ERROR\003400")));
    expect_closed();
}

static const uint8_t outer_flags[] = {0, ZMTP_MORE, ZMTP_COMMAND}; /* by inner flags */

/* Returns a text for a MESSAGE, often near the length at which a head or a cipher block changes. */
static slice_t random_text(uint8_t *bytes, size_t size)
{
    static const size_t starts[] = {0, 28, 218, 250};
    size_t kind = prng_below(&w.prng, 5);
    size_t len =
        1 + (kind < 4 ? starts[kind] + prng_below(&w.prng, 10) : prng_below(&w.prng, size));
    fill(bytes, len);
    bytes[0] %= 3;
    return slice(bytes, len);
}

/* The client's frames are decrypted in place as one run, and each is echoed. */
static void exchange_frames(void)
{
    buf_t wire = {0};
    buf_t plain = {0};
    buf_t echo = {0};
    for (size_t count = 1 + prng_below(&w.prng, 20); count > 0; count--) {
        uint8_t bytes[3000];
        slice_t text = random_text(bytes, sizeof bytes);
        buf_clear(&w.body);
        curve_client_seal(&w.client, text, &w.body);
        zmtp_write_frame(&wire, 0, buf_slice(&w.body));
        zmtp_write_frame(&plain, outer_flags[text.data[0]], slice_skip(text, 1));

        buf_clear(&w.out);
        buf_clear(&echo);
        curve_seal(&w.curve, outer_flags[text.data[0]], slice_skip(text, 1), &w.out);
        assert_true(curve_client_open(&w.client, only_frame(0), &echo));
        assert_true(slice_equal(buf_slice(&echo), text));
    }
    size_t len = 0;
    zmtp_frame_t frame;
    for (slice_t in = buf_slice(&wire); in.len > 0; in = slice_skip(in, frame.size)) {
        assert_int_equal(zmtp_read_frame(in, SIZE_MAX, &frame), 0);
        len += curve_open(&w.curve, frame.body, wire.data + len);
    }
    assert_true(slice_equal(slice(wire.data, len), buf_slice(&plain)));
    buf_deinit(&wire);
    buf_deinit(&plain);
    buf_deinit(&echo);
}

TEST(random_frames_arrive_unchanged_in_both_directions)
{
    const char *many = getenv("QUORAL_SEEDS"); /* "FIRST COUNT", for ./dev hunt */
    uint64_t first = 1;
    uint64_t count = 40;
    assert_true(!many || sscanf(many, "%" SCNu64 " %" SCNu64, &first, &count) == 2);
    for (uint64_t seed = first; seed < first + count; seed++) {
        w.prng.state = seed;
        reconnect();
        w.client.sent_nonce = prng_next(&w.prng) >> 1; /* the RFC does not say where nonces start */
        proceed_to(MESSAGE);
        exchange_frames();
        exchange_frames();
    }
}

/* ---- keys ---- */

TEST(every_secret_and_long_nonce_comes_from_its_own_random_bytes)
{
    uint8_t transient[CURVE_KEY_BYTES];
    proceed_to(INITIATE);
    crypto_scalarmult_base(transient, w.random);
    assert_memory_equal(w.client.server_transient, transient, CURVE_KEY_BYTES);
    assert_memory_equal(w.curve.key, w.random + 32, CURVE_KEY_BYTES);
    assert_memory_equal(w.client.cookie, w.random + 64, 16);
    assert_memory_equal(only_frame(ZMTP_COMMAND).data + sizeof "WELCOME", w.random + 80, 16);
}

TEST(keys_are_forgotten_as_soon_as_possible)
{
    proceed_to(INITIATE);
    assert_false(contains(&w.curve, sizeof w.curve, w.random, CURVE_KEY_BYTES));
    write_valid(INITIATE);
    assert_true(send_body(INITIATE));
    assert_false(contains(&w.curve, sizeof w.curve, w.random + 32, CURVE_KEY_BYTES));
    curve_close(&w.curve);
    expect_closed();
    curve_server_deinit(&w.server);
    assert_true(sodium_is_zero(w.server.secret_key, CURVE_KEY_BYTES));
}

/* ---- damaged commands ---- */

/* Prepares a valid command, and returns the connection's state before it. Only a test may copy that state. */
static curve_t prepare(step_t step)
{
    connect_until(step);
    write_valid(step);
    return w.curve;
}

TEST(every_truncation_and_extension_is_refused)
{
    for (step_t step = HELLO; step < STEPS; step++) {
        curve_t before = prepare(step);
        size_t valid = w.body.len;
        buf_append(&w.body, "\0\0", 2);
        for (size_t len = 0; len <= w.body.len; len++) {
            w.curve = before;
            assert_int_equal(offer(step, slice(w.body.data, len)), len == valid);
        }
    }
}

/* X25519 ignores the top bit of a public key. Changing it in HELLO changes the C' that the vouch must name. */
TEST(every_changed_bit_is_refused)
{
    enum { IGNORED_BIT = 111 * 8 + 7, PADDING_BEGIN = 8, PADDING_END = 80 };
    for (step_t step = HELLO; step < STEPS; step++) {
        curve_t before = prepare(step);
        for (size_t bit = 0; bit < w.body.len * 8; bit++) {
            w.curve = before;
            w.body.data[bit / 8] ^= 1u << bit % 8;
            bool is_padding = bit / 8 >= PADDING_BEGIN && bit / 8 < PADDING_END;
            assert_int_equal(offer(step, buf_slice(&w.body)),
                             step == HELLO && (is_padding || bit == IGNORED_BIT));
            w.body.data[bit / 8] ^= 1u << bit % 8;
        }
    }
    prepare(HELLO);
    w.body.data[IGNORED_BIT / 8] ^= 1u << IGNORED_BIT % 8;
    assert_true(send_body(HELLO));
    assert_true(curve_client_welcome(&w.client, only_frame(ZMTP_COMMAND)));
    write_valid(INITIATE);
    assert_false(send_body(INITIATE));
}

TEST(a_command_out_of_turn_is_refused)
{
    for (step_t expected = HELLO; expected < STEPS; expected++) {
        for (step_t sent = HELLO; sent < STEPS; sent++) {
            for (step_t called = HELLO; called < STEPS; called++) {
                connect_until(expected);
                crypto_scalarmult_base(w.client.server_transient,
                                       w.random); /* also before WELCOME */
                write_valid(sent);
                assert_int_equal(send_body(called), sent == expected && called == expected);
            }
        }
    }
}

TEST(a_message_before_the_verdict_is_refused)
{
    prepare(INITIATE);
    assert_true(send_body(INITIATE));
    write_valid(MESSAGE);
    assert_false(send_body(MESSAGE));
}

/* A new or closed connection has a key of zeros, which anyone can use. */
TEST(nothing_is_accepted_under_a_key_of_zeros)
{
    for (int is_closed = 0; is_closed <= 1; is_closed++) {
        for (step_t step = INITIATE; step < STEPS; step++) {
            connect_until(INITIATE);
            uint8_t nonce[24] = "COOKIE--";
            uint8_t keys[64];
            const uint8_t zeros[32] = {0};
            memcpy(nonce + 8, w.client.cookie, 16);
            memcpy(keys, w.client.transient_public, 32);
            memcpy(keys + 32, w.random, 32);
            crypto_secretbox_easy(w.client.cookie + 16, keys, sizeof keys, nonce, zeros);
            if (step == MESSAGE) {
                memset(w.client.session_key, 0, CURVE_KEY_BYTES);
            }
            w.client.sent_nonce = 0;
            w.curve = (curve_t){.phase = is_closed ? CURVE_CLOSED : CURVE_EXPECT_HELLO};
            write_valid(step);
            assert_false(send_body(step));
        }
    }
}

/* ---- HELLO ---- */

TEST(a_hello_for_another_server_is_refused)
{
    memcpy(w.client.server_key, w.client.public_key, CURVE_KEY_BYTES);
    write_valid(HELLO);
    assert_false(send_body(HELLO));
}

TEST(a_hello_must_box_zeros)
{
    const uint8_t text[64] = {[63] = 1};
    curve_client_hello_with(&w.client, slice(text, sizeof text), &w.body);
    assert_false(send_body(HELLO));
}

/* With a public key of small order, such as 0 or 1, the shared secret is zero whatever the other key is. */
static void box_for_small_order(uint8_t *box, slice_t text, const char *prefix, const uint8_t *rest)
{
    const uint8_t zeros[32] = {0};
    uint8_t key[32];
    uint8_t nonce[24];
    size_t len = strlen(prefix);
    memcpy(nonce, prefix, len + 1);
    memcpy(nonce + len, rest, sizeof nonce - len);
    crypto_core_hsalsa20(key, zeros, zeros, NULL);
    crypto_box_easy_afternm(box, text.data, text.len, nonce, key);
}

TEST(keys_of_small_order_are_refused)
{
    for (uint8_t point = 0; point <= 1; point++) {
        const uint8_t key[64] = {point};
        uint8_t text[64] = {0};
        prepare(HELLO);
        memcpy(w.body.data + 80, key, 32);
        box_for_small_order(w.body.data + 120, slice(text, 64), "CurveZMQHELLO---",
                            w.body.data + 112);
        assert_false(send_body(HELLO));

        uint8_t vouch[128] = {point};
        connect_until(INITIATE);
        memcpy(text, w.client.transient_public, 32);
        memcpy(text + 32, w.client.server_key, 32);
        box_for_small_order(vouch + 48, slice(text, 64), "VOUCH---", vouch + 32);
        curve_client_initiate_with(&w.client, slice(vouch, sizeof vouch), &w.body);
        assert_false(send_body(INITIATE));
    }
}

/* ---- INITIATE ---- */

TEST(a_replayed_handshake_is_refused)
{
    curve_client_t recorded = w.client;
    proceed_to(INITIATE);
    curve_client_t welcomed = w.client;
    write_valid(INITIATE);
    assert_true(send_body(INITIATE));

    w.curve = (curve_t){0};
    curve_client_hello(&recorded, &w.body);
    assert_true(send_body(HELLO));
    curve_client_initiate(&welcomed, LITERAL(METADATA), &w.body);
    assert_false(send_body(INITIATE));
}

TEST(the_cookie_of_another_connection_is_refused)
{
    proceed_to(INITIATE);
    curve_client_t other = w.client;
    connect_until(INITIATE);
    memcpy(w.client.cookie, other.cookie, sizeof other.cookie);
    write_valid(INITIATE);
    assert_false(send_body(INITIATE));
}

TEST(a_client_cannot_claim_a_key_whose_secret_it_lacks)
{
    proceed_to(INITIATE);
    memcpy(w.client.public_key, w.server.public_key, CURVE_KEY_BYTES);
    write_valid(INITIATE);
    assert_false(send_body(INITIATE));
}

/* An attacker between a client and this server would have such a vouch. */
TEST(a_vouch_for_another_transient_key_is_refused)
{
    proceed_to(INITIATE);
    w.client.transient_public[31] ^= 1;
    write_valid(INITIATE);
    assert_false(send_body(INITIATE));
}

/* Another server that the client has contacted would have such a vouch. */
TEST(a_vouch_for_another_server_is_refused)
{
    proceed_to(INITIATE);
    w.client.server_key[31] ^= 1;
    write_valid(INITIATE);
    assert_false(send_body(INITIATE));
}

TEST(a_correctly_boxed_initiate_needs_a_whole_vouch)
{
    buf_t text = {0};
    curve_t before = prepare(INITIATE);
    curve_client_vouch(&w.client, &text);
    for (size_t len = text.len + 1; len-- > 0;) {
        w.curve = before;
        w.client.sent_nonce = before.received_nonce;
        buf_clear(&w.body);
        curve_client_initiate_with(&w.client, slice(text.data, len), &w.body);
        assert_int_equal(send_body(INITIATE), len == text.len);
    }
    buf_deinit(&text);
}

/* CVE-2019-13132 was a stack overflow in libzmq at this place. */
TEST(metadata_is_limited)
{
    static uint8_t metadata[1 << 17];
    static const size_t lens[] = {0, CURVE_METADATA_MAX, CURVE_METADATA_MAX + 1, sizeof metadata};
    fill(metadata, sizeof metadata);
    for (size_t i = 0; i < sizeof lens / sizeof *lens; i++) {
        connect_until(INITIATE);
        curve_client_initiate(&w.client, slice(metadata, lens[i]), &w.body);
        bool fits = lens[i] <= CURVE_METADATA_MAX;
        assert_int_equal(send_body(INITIATE), fits);
        assert_true(!fits || slice_equal(slice(w.peer.metadata, w.peer.metadata_len),
                                         slice(metadata, lens[i])));
    }
}

/* ---- nonces and MESSAGE ---- */

TEST(a_repeated_or_decreasing_nonce_is_refused)
{
    for (step_t step = INITIATE; step < STEPS; step++) {
        for (uint64_t back = 1; back <= 3; back++) {
            reconnect();
            w.client.sent_nonce = 10;
            proceed_to(step);
            w.client.sent_nonce -= back;
            write_valid(step);
            assert_false(send_body(step));
        }
    }
}

TEST(a_replayed_message_is_refused)
{
    prepare(MESSAGE);
    assert_true(offer(MESSAGE, buf_slice(&w.body)));
    assert_false(offer(MESSAGE, buf_slice(&w.body)));
}

TEST(a_deleted_message_is_noticed)
{
    prepare(MESSAGE);
    buf_clear(&w.body);
    write_valid(MESSAGE);
    assert_false(send_body(MESSAGE));
}

TEST(a_nonce_does_not_wrap)
{
    w.client.sent_nonce = UINT64_MAX - 3;
    proceed_to(MESSAGE);
    write_valid(MESSAGE);
    assert_true(send_body(MESSAGE));
    write_valid(MESSAGE);
    assert_false(send_body(MESSAGE));
}

/* Both directions use the same key, so only the prefix of the nonce tells them apart. */
TEST(a_reflected_message_is_refused)
{
    proceed_to(MESSAGE);
    w.curve.sent_nonce = w.curve.received_nonce;
    buf_clear(&w.out);
    curve_seal(&w.curve, 0, LITERAL("hello"), &w.out);
    slice_t body = only_frame(0);
    buf_append(&w.body, body.data, body.len);
    assert_false(send_body(MESSAGE));
}

TEST(a_message_needs_valid_flags)
{
    curve_t before = prepare(MESSAGE);
    for (unsigned flags = 0; flags <= UINT8_MAX + 1; flags++) {
        uint8_t text = (uint8_t)flags;
        w.curve = before;
        w.client.sent_nonce = before.received_nonce;
        buf_clear(&w.body);
        curve_client_seal(&w.client, slice(&text, flags <= UINT8_MAX),
                          &w.body); /* the last has none */
        assert_int_equal(send_body(MESSAGE), flags < 3);
    }
}
