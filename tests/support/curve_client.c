#include "tests/support/curve_client.h"

#include <sodium.h>
#include <stdlib.h>

#include "base/big_endian.h"
#include "base/prng.h"

enum { MAC = crypto_box_MACBYTES };

static void require(bool holds)
{
    if (!holds) {
        abort();
    }
}

void curve_client_init(curve_client_t *self, const uint8_t server_key[32], uint64_t seed)
{
    require(sodium_init() >= 0);
    *self = (curve_client_t){0};
    prng_t prng = {.state = seed};
    for (size_t i = 0; i < 32; i++) {
        self->secret_key[i] = (uint8_t)prng_below(&prng, 256);
        self->transient_secret[i] = (uint8_t)prng_below(&prng, 256);
    }
    memcpy(self->server_key, server_key, 32);
    crypto_scalarmult_base(self->public_key, self->secret_key);
    crypto_scalarmult_base(self->transient_public, self->transient_secret);
}

/* Appends the next short nonce and the box. */
static void box(curve_client_t *self, const char *prefix, const uint8_t *key, slice_t text,
                buf_t *out)
{
    uint8_t nonce[24];
    memcpy(nonce, prefix, 16);
    write_be(nonce + 16, ++self->sent_nonce, 8);
    buf_append(out, nonce + 16, 8);
    uint8_t *at = buf_reserve(out, MAC + text.len);
    crypto_box_easy_afternm(at, text.len ? text.data : at, text.len, nonce, key);
    buf_advance(out, MAC + text.len);
}

static bool unbox(curve_client_t *self, const char *name, const char *prefix, slice_t body,
                  buf_t *text)
{
    size_t at = strlen(name);
    if (body.len < at + 8 + MAC || memcmp(body.data, name, at) != 0 ||
        read_be(body.data + at, 8) != ++self->received_nonce) {
        return false;
    }
    uint8_t nonce[24];
    memcpy(nonce, prefix, 16);
    memcpy(nonce + 16, body.data + at, 8);
    slice_t boxed = slice_skip(body, at + 8);
    if (crypto_box_open_easy_afternm(buf_reserve(text, boxed.len), boxed.data, boxed.len, nonce,
                                     self->session_key) != 0) {
        return false;
    }
    buf_advance(text, boxed.len - MAC);
    return true;
}

void curve_client_hello_with(curve_client_t *self, slice_t text, buf_t *body)
{
    static const uint8_t version_and_padding[74] = {1, 0};
    uint8_t key[32];
    require(crypto_box_beforenm(key, self->server_key, self->transient_secret) == 0);
    buf_text(body, "\5HELLO");
    buf_append(body, version_and_padding, sizeof version_and_padding);
    buf_append(body, self->transient_public, 32);
    box(self, "CurveZMQHELLO---", key, text, body);
}

void curve_client_hello(curve_client_t *self, buf_t *body)
{
    static const uint8_t zeros[64];
    curve_client_hello_with(self, slice(zeros, sizeof zeros), body);
}

bool curve_client_welcome(curve_client_t *self, slice_t body)
{
    uint8_t nonce[24] = "WELCOME-";
    uint8_t text[128];
    if (body.len != 168 || memcmp(body.data, "\7WELCOME", 8) != 0) {
        return false;
    }
    memcpy(nonce + 8, body.data + 8, 16);
    if (crypto_box_open_easy(text, body.data + 24, 144, nonce, self->server_key,
                             self->transient_secret) != 0) {
        return false;
    }
    memcpy(self->server_transient, text, 32);
    memcpy(self->cookie, text + 32, 96);
    return crypto_box_beforenm(self->session_key, self->server_transient, self->transient_secret) ==
           0;
}

void curve_client_vouch(const curve_client_t *self, buf_t *text)
{
    uint8_t nonce[24] = "VOUCH---";
    uint8_t keys[64];
    uint8_t boxed[80];
    memcpy(nonce + 8, self->server_transient, 16); /* unique enough for a test */
    memcpy(keys, self->transient_public, 32);
    memcpy(keys + 32, self->server_key, 32);
    require(crypto_box_easy(boxed, keys, sizeof keys, nonce, self->server_transient,
                            self->secret_key) == 0);
    buf_append(text, self->public_key, 32);
    buf_append(text, nonce + 8, 16);
    buf_append(text, boxed, sizeof boxed);
}

void curve_client_initiate_with(curve_client_t *self, slice_t text, buf_t *body)
{
    buf_text(body, "\10INITIATE");
    buf_append(body, self->cookie, sizeof self->cookie);
    box(self, "CurveZMQINITIATE", self->session_key, text, body);
}

void curve_client_initiate(curve_client_t *self, slice_t metadata, buf_t *body)
{
    buf_t text = {0};
    curve_client_vouch(self, &text);
    buf_append(&text, metadata.data, metadata.len);
    curve_client_initiate_with(self, buf_slice(&text), body);
    buf_deinit(&text);
}

bool curve_client_ready(curve_client_t *self, slice_t body, buf_t *metadata)
{
    return unbox(self, "\5READY", "CurveZMQREADY---", body, metadata);
}

void curve_client_seal(curve_client_t *self, slice_t text, buf_t *body)
{
    buf_text(body, "\7MESSAGE");
    box(self, "CurveZMQMESSAGEC", self->session_key, text, body);
}

bool curve_client_open(curve_client_t *self, slice_t body, buf_t *text)
{
    return unbox(self, "\7MESSAGE", "CurveZMQMESSAGES", body, text);
}
