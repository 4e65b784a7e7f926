/* The comments use the notation of RFC 26. C and S are the permanent public keys of client and server, C' and S' the
 * transient ones, and s' is the secret key of S'. Box [X](A->B) is X, encrypted and authenticated by A for B.
 *
 * The comments note each departure from the RFCs, and each check that libzmq does not make. */
#include "net/zmtp/curve_server.h"

#include <assert.h>
#include <sodium.h>

#include "base/big_endian.h"
#include "net/zmtp/zmtp.h"

enum {
    KEY = CURVE_KEY_BYTES,
    MAC = crypto_box_MACBYTES,
    NONCE = crypto_box_NONCEBYTES,
    SHORT_NONCE = 8,
    LONG_NONCE = 16,
};

/* ---- the RFC's grammar; a command's name is not part of its struct ---- */

typedef struct {
    uint8_t first[KEY], second[KEY];
} two_keys_t;

/* A cookie is Box [C' + s'](K), where K is the cookie key. A vouch is Box [C' + S](C->S'). */
typedef struct {
    uint8_t nonce[LONG_NONCE], box[MAC + sizeof(two_keys_t)];
} boxed_keys_t;

enum { HELLO_PADDING = 72, HELLO_ZEROS = 64 };
typedef struct {
    uint8_t major, minor, padding[HELLO_PADDING], client[KEY], nonce[SHORT_NONCE];
    uint8_t box[MAC + HELLO_ZEROS]; /* Box [zeros](C'->S) */
} hello_t;

typedef struct {
    uint8_t server[KEY];
    boxed_keys_t cookie;
} welcome_text_t;

typedef struct {
    uint8_t nonce[LONG_NONCE], box[MAC + sizeof(welcome_text_t)]; /* Box [S' + cookie](S->C') */
} welcome_t;

typedef struct {
    boxed_keys_t cookie;
    uint8_t nonce[SHORT_NONCE]; /* followed by Box [C + vouch + metadata](C'->S') */
} initiate_t;

typedef struct {
    uint8_t client[KEY];
    boxed_keys_t vouch;
    uint8_t metadata[CURVE_METADATA_MAX];
} initiate_text_t;

/* The flags inside a MESSAGE. The RFC reserves the second bit, but libzmq marks commands with it. We refuse the other
 * reserved bits, which libzmq ignores. */
enum { INNER_MORE = 1, INNER_COMMAND = 2 };

typedef struct {
    uint8_t transient_secret[KEY], cookie_key[KEY], cookie_nonce[LONG_NONCE],
        welcome_nonce[LONG_NONCE];
} random_t;

/* sizeof counts a name's terminator, which stands for its length byte. */
static_assert(sizeof "HELLO" + sizeof(hello_t) == 200, "RFC 26");
static_assert(sizeof "WELCOME" + sizeof(welcome_t) == 168, "RFC 26");
static_assert(sizeof "INITIATE" + sizeof(initiate_t) + MAC + sizeof(initiate_text_t) ==
                  CURVE_HANDSHAKE_BODY_MAX,
              "RFC 26");
static_assert(sizeof "MESSAGE" + SHORT_NONCE + MAC + 1 == CURVE_MESSAGE_OVERHEAD, "RFC 26");
static_assert(sizeof(random_t) == CURVE_RANDOM_BYTES, "every random byte has one use");

/* ---- nonces ---- */

typedef struct {
    uint8_t bytes[NONCE];
} nonce_t;

/* A prefix of 16 characters takes a short nonce, and one of 8 characters a long nonce. */
static nonce_t full_nonce(const char *prefix, const uint8_t *rest)
{
    nonce_t nonce;
    size_t len = strlen(prefix);
    memcpy(nonce.bytes, prefix, len);
    memcpy(nonce.bytes + len, rest, NONCE - len);
    return nonce;
}

/* Accepts only the successor of the client's last nonce. libzmq also accepts a gap, which lets an attacker on the path
 * delete frames unnoticed. */
static bool take_nonce(curve_t *self, const uint8_t nonce[SHORT_NONCE])
{
    return self->received_nonce != UINT64_MAX &&
           read_be(nonce, SHORT_NONCE) == ++self->received_nonce;
}

/* ---- lifecycle ---- */

void curve_server_init(curve_server_t *self, const uint8_t secret_key[CURVE_KEY_BYTES])
{
    memcpy(self->secret_key, secret_key, KEY);
    crypto_scalarmult_base(self->public_key, secret_key);
}

void curve_server_deinit(curve_server_t *self)
{
    sodium_memzero(self, sizeof *self);
}

void curve_close(curve_t *self)
{
    sodium_memzero(self, sizeof *self);
    self->phase = CURVE_CLOSED;
}

/* Enters the phase `next` if the client's command was valid, and otherwise closes the connection. */
static bool advance(curve_t *self, bool is_valid, curve_phase_t next)
{
    self->phase = next;
    if (!is_valid) {
        curve_close(self);
    }
    return is_valid;
}

/* ---- HELLO and WELCOME ---- */

/* Stores the key that C' and S share in `shared`. libsodium refuses a C' of small order, for which anyone could
 * compute that key. The RFC wants zeros in the padding and in the box, and libzmq checks neither. We check only the
 * box, because NetMQ does not clear the padding when it reuses a buffer. */
static bool read_hello(const curve_server_t *server, slice_t body, hello_t *hello,
                       uint8_t shared[KEY])
{
    slice_t content;
    if (!zmtp_is_command(body, "HELLO", &content) || content.len != sizeof *hello) {
        return false;
    }
    memcpy(hello, content.data, sizeof *hello);
    nonce_t nonce = full_nonce("CurveZMQHELLO---", hello->nonce);
    uint8_t zeros[HELLO_ZEROS];
    return hello->major == 1 && hello->minor == 0 &&
           crypto_box_beforenm(shared, hello->client, server->secret_key) == 0 &&
           crypto_box_open_easy_afternm(zeros, hello->box, sizeof hello->box, nonce.bytes,
                                        shared) == 0 &&
           sodium_is_zero(zeros, sizeof zeros);
}

/* Only the cookie remembers C' and s'. */
static void write_welcome(const hello_t *hello, const uint8_t shared[KEY], const random_t *random,
                          buf_t *out)
{
    two_keys_t keys;
    memcpy(keys.first, hello->client, KEY);
    memcpy(keys.second, random->transient_secret, KEY);

    welcome_text_t text;
    crypto_scalarmult_base(text.server, random->transient_secret);
    memcpy(text.cookie.nonce, random->cookie_nonce, LONG_NONCE);
    nonce_t nonce = full_nonce("COOKIE--", text.cookie.nonce);
    crypto_secretbox_easy(text.cookie.box, (uint8_t *)&keys, sizeof keys, nonce.bytes,
                          random->cookie_key);
    sodium_memzero(&keys, sizeof keys);

    welcome_t welcome;
    memcpy(welcome.nonce, random->welcome_nonce, LONG_NONCE);
    nonce = full_nonce("WELCOME-", welcome.nonce);
    crypto_box_easy_afternm(welcome.box, (uint8_t *)&text, sizeof text, nonce.bytes, shared);
    zmtp_write_command(out, "WELCOME", slice(&welcome, sizeof welcome));
}

bool curve_hello(curve_t *self, const curve_server_t *server, slice_t body,
                 uint8_t random[CURVE_RANDOM_BYTES], buf_t *out)
{
    const random_t *fresh = (const random_t *)random;
    hello_t hello;
    uint8_t shared[KEY];
    bool is_valid = self->phase == CURVE_EXPECT_HELLO && read_hello(server, body, &hello, shared);
    if (is_valid) {
        write_welcome(&hello, shared, fresh, out);
        /* Each connection has its own cookie key, so an INITIATE cannot be replayed on another one. */
        memcpy(self->key, fresh->cookie_key, KEY);
        self->received_nonce = read_be(hello.nonce, SHORT_NONCE);
    }
    sodium_memzero(shared, sizeof shared);
    sodium_memzero(random, CURVE_RANDOM_BYTES);
    return advance(self, is_valid, CURVE_EXPECT_INITIATE);
}

/* ---- INITIATE, and READY or ERROR ---- */

static bool open_cookie(const curve_t *self, const boxed_keys_t *cookie, two_keys_t *keys)
{
    nonce_t nonce = full_nonce("COOKIE--", cookie->nonce);
    return crypto_secretbox_open_easy((uint8_t *)keys, cookie->box, sizeof cookie->box, nonce.bytes,
                                      self->key) == 0;
}

/* The vouch proves that the holder of C chose C', in order to talk to S. libzmq does not check S.
 * `cookie` holds C' and s'. */
static bool is_vouched(const curve_server_t *server, const initiate_text_t *text,
                       const two_keys_t *cookie)
{
    two_keys_t vouched;
    nonce_t nonce = full_nonce("VOUCH---", text->vouch.nonce);
    return crypto_box_open_easy((uint8_t *)&vouched, text->vouch.box, sizeof text->vouch.box,
                                nonce.bytes, text->client, cookie->second) == 0 &&
           crypto_verify_32(vouched.first, cookie->first) == 0 &&
           crypto_verify_32(vouched.second, server->public_key) == 0;
}

/* Replaces the cookie key with the session key. The caller wipes `cookie`. */
static bool read_initiate(curve_t *self, const curve_server_t *server, slice_t body,
                          two_keys_t *cookie, curve_peer_t *peer)
{
    enum { BOX_MIN = MAC + offsetof(initiate_text_t, metadata) };
    slice_t content;
    if (!zmtp_is_command(body, "INITIATE", &content) ||
        content.len < sizeof(initiate_t) + BOX_MIN || body.len > CURVE_HANDSHAKE_BODY_MAX) {
        return false;
    }
    initiate_t initiate;
    memcpy(&initiate, content.data, sizeof initiate);
    slice_t box = slice_skip(content, sizeof initiate);
    nonce_t nonce = full_nonce("CurveZMQINITIATE", initiate.nonce);
    initiate_text_t text;
    if (!take_nonce(self, initiate.nonce) || !open_cookie(self, &initiate.cookie, cookie) ||
        crypto_box_beforenm(self->key, cookie->first, cookie->second) != 0 ||
        crypto_box_open_easy_afternm((uint8_t *)&text, box.data, box.len, nonce.bytes, self->key) !=
            0 ||
        !is_vouched(server, &text, cookie)) {
        return false;
    }
    memcpy(peer->key, text.client, KEY);
    peer->metadata_len = box.len - BOX_MIN;
    memcpy(peer->metadata, text.metadata, peer->metadata_len);
    return true;
}

bool curve_initiate(curve_t *self, const curve_server_t *server, slice_t body, curve_peer_t *peer)
{
    two_keys_t cookie;
    bool is_valid =
        self->phase == CURVE_EXPECT_INITIATE && read_initiate(self, server, body, &cookie, peer);
    sodium_memzero(&cookie, sizeof cookie);
    return advance(self, is_valid, CURVE_EXPECT_VERDICT);
}

/* Appends the next short nonce and Box [head + text](S'->C'). At a billion frames per second, the nonce would wrap
 * after five centuries. */
static void write_box(curve_t *self, const char *prefix, slice_t head, slice_t text, buf_t *out)
{
    assert(self->sent_nonce != UINT64_MAX);
    size_t len = head.len + text.len;
    uint8_t *at = buf_reserve(out, SHORT_NONCE + MAC + len);
    write_be(at, ++self->sent_nonce, SHORT_NONCE);
    nonce_t nonce = full_nonce(prefix, at);
    buf_advance(out, SHORT_NONCE + MAC);
    buf_append(out, head.data, head.len);
    buf_append(out, text.data, text.len);
    uint8_t *box = at + SHORT_NONCE;
    crypto_box_easy_afternm(box, box + MAC, len, nonce.bytes, self->key);
}

void curve_accept(curve_t *self, slice_t metadata, buf_t *out)
{
    assert(self->phase == CURVE_EXPECT_VERDICT);
    zmtp_write_head(out, ZMTP_COMMAND, sizeof "READY" + SHORT_NONCE + MAC + metadata.len);
    buf_text(out, "\5READY");
    write_box(self, "CurveZMQREADY---", slice(NULL, 0), metadata, out);
    self->phase = CURVE_ACTIVE;
}

void curve_refuse(curve_t *self, const char *status, buf_t *out)
{
    size_t len = strlen(status);
    assert(len <= UINT8_MAX);
    zmtp_write_head(out, ZMTP_COMMAND, sizeof "ERROR" + 1 + len);
    buf_text(out, "\5ERROR");
    buf_byte(out, (uint8_t)len);
    buf_text(out, status);
    curve_close(self);
}

/* ---- MESSAGE ---- */

static size_t read_message(curve_t *self, slice_t body, uint8_t *out)
{
    slice_t content;
    if (body.len < CURVE_MESSAGE_OVERHEAD || !zmtp_is_command(body, "MESSAGE", &content) ||
        !take_nonce(self, content.data)) {
        return 0;
    }
    nonce_t nonce = full_nonce("CurveZMQMESSAGEC", content.data);
    slice_t box = slice_skip(content, SHORT_NONCE);
    size_t len = body.len - CURVE_MESSAGE_OVERHEAD;
    size_t head = len > UINT8_MAX ? ZMTP_HEAD_BYTES_MAX : 2;
    /* The inner flags land on the last byte of the head. libsodium writes nothing before it has verified the box,
     * and allows overlap. */
    uint8_t *text = out + head - 1;
    if (crypto_box_open_easy_afternm(text, box.data, box.len, nonce.bytes, self->key) != 0) {
        return 0;
    }
    uint8_t inner = text[0];
    if (inner != 0 && inner != INNER_MORE && inner != INNER_COMMAND) {
        return 0;
    }
    out[0] = (inner == INNER_MORE ? ZMTP_MORE : 0) | (inner == INNER_COMMAND ? ZMTP_COMMAND : 0) |
             (len > UINT8_MAX ? ZMTP_LONG : 0);
    write_be(out + 1, len, head - 1);
    return head + len;
}

size_t curve_open(curve_t *self, slice_t body, uint8_t *out)
{
    size_t size = self->phase == CURVE_ACTIVE ? read_message(self, body, out) : 0;
    advance(self, size > 0, CURVE_ACTIVE);
    return size;
}

/* RFCs 25 and 37 make MESSAGE a command, but libzmq sends it without flags, and would add ours to the inner ones.
 * RFC 37 also recommends random padding and noise, for which RFC 26 has no format. */
void curve_seal(curve_t *self, uint8_t flags, slice_t body, buf_t *out)
{
    assert(self->phase == CURVE_ACTIVE);
    uint8_t inner =
        (flags & ZMTP_MORE ? INNER_MORE : 0) | (flags & ZMTP_COMMAND ? INNER_COMMAND : 0);
    zmtp_write_head(out, 0, CURVE_MESSAGE_OVERHEAD + body.len);
    buf_text(out, "\7MESSAGE");
    write_box(self, "CurveZMQMESSAGES", slice(&inner, 1), body, out);
}
