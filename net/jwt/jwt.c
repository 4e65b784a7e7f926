/* A token consists of three base64url parts separated by dots: the header, the claims, and the signature over both. */
#include "net/jwt/jwt.h"

#include <jansson.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/rsa.h>
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "net/jwt/jwt_private.h"

enum {
    SIGNATURE_BYTES_MAX = 2048 /* for a 16384-bit RSA key, the largest that OpenSSL accepts */
};

/* Replaces the contents of `out` with one decoded part of a token. Returns 0, or -1 if it is not base64url. */
static int decode(buf_t *out, slice_t part)
{
    buf_clear(out);
    return base64url_decode(part, out);
}

/* ---- signatures ---- */

static const EVP_MD *digest_of(const jwt_key_t *self)
{
    return self->method->digest ? EVP_get_digestbyname(self->method->digest) : NULL;
}

static void hmac(const jwt_key_t *self, slice_t text, buf_t *out)
{
    unsigned len = 0;
    slice_t secret = secret_slice(self->secret);
    buf_clear(out);
    uint8_t *target = buf_reserve(out, EVP_MAX_MD_SIZE);
    HMAC(digest_of(self), secret.data, (int)secret.len, text.data, text.len, target, &len);
    buf_advance(out, len);
}

static bool set_padding(const jwt_key_t *self, EVP_PKEY_CTX *context, int salt_len)
{
    return self->method->family != JWT_RSA_PSS ||
           (EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) > 0 &&
            EVP_PKEY_CTX_set_rsa_pss_saltlen(context, salt_len) > 0);
}

/* OpenSSL encodes the numbers r and s in DER, whereas a token has them concatenated (RFC 7518, 3.4). */
static bool ecdsa_from_der(const jwt_key_t *self, buf_t *signature)
{
    const uint8_t *at = signature->data;
    int half = (int)self->method->half;
    ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &at, (long)signature->len);
    buf_clear(signature);
    uint8_t *target = buf_reserve(signature, 2 * self->method->half);
    bool is_done = pair && BN_bn2binpad(ECDSA_SIG_get0_r(pair), target, half) == half &&
                   BN_bn2binpad(ECDSA_SIG_get0_s(pair), target + half, half) == half;
    ECDSA_SIG_free(pair);
    buf_advance(signature, 2 * self->method->half);
    return is_done;
}

static bool ecdsa_to_der(const jwt_key_t *self, buf_t *signature)
{
    int half = (int)self->method->half;
    if (signature->len != 2 * self->method->half) {
        return false;
    }
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(signature->data, half, NULL);
    BIGNUM *s = BN_bin2bn(signature->data + half, half, NULL);
    if (!pair || !r || !s || ECDSA_SIG_set0(pair, r, s) != 1) {
        abort(); /* out of memory, as in xmalloc */
    }
    uint8_t *der = NULL;
    int len = i2d_ECDSA_SIG(pair, &der);
    ECDSA_SIG_free(pair);
    buf_clear(signature);
    if (len > 0) {
        buf_append(signature, der, (size_t)len);
    }
    OPENSSL_free(der);
    return len > 0;
}

static bool sign(const jwt_key_t *self, slice_t text, buf_t *signature)
{
    if (self->method->family == JWT_HMAC) {
        hmac(self, text, signature);
        return true;
    }
    size_t len = SIGNATURE_BYTES_MAX;
    buf_clear(signature);
    uint8_t *target = buf_reserve(signature, len);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *padding = NULL;
    bool is_done = EVP_DigestSignInit(context, &padding, digest_of(self), NULL, self->key) == 1 &&
                   set_padding(self, padding, RSA_PSS_SALTLEN_DIGEST) &&
                   EVP_DigestSign(context, target, &len, text.data, text.len) == 1;
    EVP_MD_CTX_free(context);
    ERR_clear_error();
    if (is_done) {
        buf_advance(signature, len);
    }
    return is_done && (self->method->family != JWT_ECDSA || ecdsa_from_der(self, signature));
}

static bool is_signed(const jwt_key_t *self, slice_t text, buf_t *signature)
{
    if (self->method->family == JWT_HMAC) {
        buf_t expected = {0};
        hmac(self, text, &expected);
        bool is_equal = secret_equal(buf_slice(&expected), buf_slice(signature));
        buf_deinit(&expected);
        return is_equal;
    }
    if (self->method->family == JWT_ECDSA && !ecdsa_to_der(self, signature)) {
        return false;
    }
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *padding = NULL;
    bool is_valid =
        EVP_DigestVerifyInit(context, &padding, digest_of(self), NULL, self->key) == 1 &&
        set_padding(self, padding, RSA_PSS_SALTLEN_AUTO) &&
        EVP_DigestVerify(context, signature->data, signature->len, text.data, text.len) == 1;
    EVP_MD_CTX_free(context);
    ERR_clear_error();
    return is_valid;
}

/* ---- tokens ---- */

int jwt_sign(const jwt_key_t *self, const jwt_claims_t *claims, buf_t *out)
{
    buf_t part = {0};
    size_t start = out->len;
    json_writer_t header = {.out = &part};
    json_write_open(&header, NULL, '{');
    json_write_text(&header, "alg", self->method->name);
    json_write_text(&header, "typ", "JWT");
    json_write_close(&header, '}');
    base64url_encode(buf_slice(&part), out);
    buf_byte(out, '.');
    buf_clear(&part);
    json_writer_t payload = {.out = &part};
    json_write_open(&payload, NULL, '{');
    json_write_u64(&payload, "exp", claims->expires_s);
    json_write_u64(&payload, "revision", claims->revision);
    json_write_slice(&payload, "username", claims->user);
    json_write_close(&payload, '}');
    base64url_encode(buf_slice(&part), out);
    bool is_done = self->signs && sign(self, slice(out->data + start, out->len - start), &part);
    if (is_done) {
        buf_byte(out, '.');
        base64url_encode(buf_slice(&part), out);
    } else {
        out->len = start;
    }
    buf_deinit(&part);
    return is_done ? 0 : -1;
}

static json_t *read_object(slice_t text)
{
    json_t *json = json_loadb((const char *)text.data, text.len,
                              JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
    if (json && !json_is_object(json)) {
        json_decref(json);
        json = NULL;
    }
    return json;
}

static bool names_method(const jwt_key_t *self, slice_t header)
{
    json_t *json = read_object(header);
    const char *method = json_string_value(json_object_get(json, "alg"));
    bool is_ours = method && strcmp(method, self->method->name) == 0;
    json_decref(json);
    return is_ours;
}

/* As in Go, any number is accepted, and its fraction is dropped. */
static bool read_number(const json_t *json, uint64_t *out)
{
    double value = json_number_value(json);
    *out = value >= 0 && value < 0x1p63 ? (uint64_t)value : 0;
    return json_is_number(json) && value >= 0 && value < 0x1p63;
}

static bool read_time(const json_t *claims, const char *name, uint64_t *out)
{
    const json_t *time = json_object_get(claims, name);
    return !time || read_number(time, out);
}

static bool read_claims(slice_t text, buf_t *user, jwt_claims_t *out)
{
    json_t *json = read_object(text);
    const json_t *name = json_object_get(json, "username");
    *out = (jwt_claims_t){.expires_s = UINT64_MAX};
    bool is_whole =
        json_is_string(name) && read_number(json_object_get(json, "revision"), &out->revision) &&
        read_time(json, "exp", &out->expires_s) && read_time(json, "nbf", &out->begins_s);
    buf_clear(user);
    if (is_whole) {
        buf_append(user, json_string_value(name), json_string_length(name));
        out->user = buf_slice(user);
    }
    json_decref(json);
    return is_whole;
}

/* The signature is verified first, so that only the header of an unauthenticated token is ever parsed. */
int jwt_verify(const jwt_key_t *self, slice_t token, buf_t *user, jwt_claims_t *out)
{
    slice_t rest = token;
    slice_t header = slice_take_until(&rest, '.');
    slice_t claims = slice_take_until(&rest, '.');
    buf_t part = {0};
    bool is_valid = decode(&part, header) == 0 && names_method(self, buf_slice(&part)) &&
                    decode(&part, rest) == 0 &&
                    is_signed(self, slice(token.data, header.len + 1 + claims.len), &part) &&
                    decode(&part, claims) == 0 && read_claims(buf_slice(&part), user, out);
    buf_deinit(&part);
    return is_valid ? 0 : -1;
}

void jwt_digest(slice_t token, uint8_t out[JWT_DIGEST_BYTES])
{
    unsigned len = 0;
    if (EVP_Digest(token.data, token.len, out, &len, EVP_sha256(), NULL) != 1) {
        abort();
    }
}
