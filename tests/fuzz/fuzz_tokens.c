/* Fuzzes auth tokens. The input is used as a token, as correctly signed claims, and as a user name at login. A token
 * without a valid signature must never authenticate, and a signed name must be returned unchanged. */
#include <assert.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <string.h>

#include "actors/gateway/api/tokens.h"
#include "base/encoding/base64.h"
#include "base/text/utf8.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static const char secret[] = "a secret of 32 bytes, or more ...";

static jwt_key_t *make_key(void)
{
    jwt_key_t *key = NULL;
    char *error = NULL;
    int rc = jwt_key_new(&key, "HS256", slice_str(secret), slice(NULL, 0), &error);
    assert(rc == 0);
    (void)rc;
    return key;
}

static void append_part(slice_t part, buf_t *out)
{
    size_t begin = out->len;
    base64_encode(part, out);
    for (size_t at = begin; at < out->len; at++) {
        uint8_t *digit = &out->data[at];
        if (*digit == '=') {
            out->len = at;
        } else {
            *digit = *digit == '+' ? '-' : *digit == '/' ? '_' : *digit;
        }
    }
}

/* Creates a token with a valid signature over arbitrary claims. */
static void sign(slice_t claims, buf_t *out)
{
    uint8_t mac[EVP_MAX_MD_SIZE];
    unsigned mac_len = 0;
    append_part(slice_str("{\"alg\":\"HS256\",\"typ\":\"JWT\"}"), out);
    buf_append(out, ".", 1);
    append_part(claims, out);
    HMAC(EVP_sha256(), secret, (int)strlen(secret), out->data, out->len, mac, &mac_len);
    buf_append(out, ".", 1);
    append_part(slice(mac, mac_len), out);
}

static void check_name(const jwt_key_t *key, slice_t name)
{
    buf_t token = {0}, user = {0};
    jwt_claims_t claims = {.user = name, .revision = 3, .expires_s = 1800000000}, back;
    if (utf8_is_valid(name)) { /* user names are always valid UTF-8 */
        int rc = jwt_sign(key, &claims, &token);
        assert(rc == 0);
        rc = jwt_verify(key, buf_slice(&token), &user, &back);
        assert(rc == 0 && slice_equal(back.user, name) && back.revision == 3);
        (void)rc;
    }
    buf_deinit(&token);
    buf_deinit(&user);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    slice_t input = slice(data, len);
    jwt_key_t *key = make_key();
    tokens_cfg_t cfg = {.ttl_us = 1000000};
    for (int is_signed = 0; is_signed < 2; is_signed++) {
        cfg.key = is_signed ? key : NULL;
        tokens_t *tokens = tokens_new(&cfg);
        (void)tokens_index(tokens, input);
        assert(!tokens_find(tokens, input, 1).user);
        tokens_destroy(&tokens);
    }
    static const char head[] = "{\"exp\":1800000000,\"revision\":1,\"username\":";
    buf_t claims = {0}, token = {0}, user = {0};
    jwt_claims_t found;
    buf_append(&claims, head, len % 2 ? sizeof head - 1 : 0);
    buf_append(&claims, data, len);
    buf_append(&claims, "}", len % 2);
    sign(buf_slice(&claims), &token);
    if (jwt_verify(key, buf_slice(&token), &user, &found) == 0) {
        check_name(key, found.user);
    }
    check_name(key, input);
    buf_deinit(&claims);
    buf_deinit(&token);
    buf_deinit(&user);
    jwt_key_unref(&key);
    return 0;
}
