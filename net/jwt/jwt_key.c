/* Parses and checks the JWT keys, from the contents of the files that --auth-token names. */
#include <openssl/err.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "net/jwt/jwt_private.h"
#include "net/pem/pem.h"

static const jwt_method_t methods[] = {
    {"HS256", JWT_HMAC, "SHA256", NULL, 0},
    {"HS384", JWT_HMAC, "SHA384", NULL, 0},
    {"HS512", JWT_HMAC, "SHA512", NULL, 0},
    {"RS256", JWT_RSA, "SHA256", NULL, 0},
    {"RS384", JWT_RSA, "SHA384", NULL, 0},
    {"RS512", JWT_RSA, "SHA512", NULL, 0},
    {"PS256", JWT_RSA_PSS, "SHA256", NULL, 0},
    {"PS384", JWT_RSA_PSS, "SHA384", NULL, 0},
    {"PS512", JWT_RSA_PSS, "SHA512", NULL, 0},
    {"ES256", JWT_ECDSA, "SHA256", "prime256v1", 32},
    {"ES384", JWT_ECDSA, "SHA384", "secp384r1", 48},
    {"ES512", JWT_ECDSA, "SHA512", "secp521r1", 66},
    {"EdDSA", JWT_EDDSA, NULL, NULL, 0},
};

static const jwt_method_t *find_method(const char *name)
{
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        if (strcmp(methods[i].name, name) == 0) {
            return &methods[i];
        }
    }
    return NULL;
}

static bool fits(const jwt_method_t *method, const EVP_PKEY *key)
{
    switch (method->family) {
    case JWT_RSA:
    case JWT_RSA_PSS: return EVP_PKEY_is_a(key, "RSA");
    case JWT_EDDSA: return EVP_PKEY_is_a(key, "ED25519");
    case JWT_ECDSA: {
        char group[32] = "";
        return EVP_PKEY_is_a(key, "EC") &&
               EVP_PKEY_get_group_name(key, group, sizeof group, NULL) == 1 &&
               strcmp(group, method->group) == 0;
    }
    default: return false;
    }
}

/* Prefixes an error with the option that names the file. Takes the error; NULL stays NULL. */
static char *name_option(const char *option, char *error)
{
    char *text = error ? xasprintf("%s: %s", option, error) : NULL;
    free(error);
    return text;
}

/* Reads the keys that are given. Returns NULL, or an error that the caller frees. */
static char *read_keys(const jwt_method_t *method, slice_t secret_key, slice_t public_key,
                       EVP_PKEY **secret_p, EVP_PKEY **public_p)
{
    char *error =
        secret_key.data || public_key.data ? NULL : xstrdup("priv-key or pub-key is required");
    if (secret_key.data) {
        error = name_option("priv-key", pem_read_signing_key(secret_key, secret_p));
    }
    if (public_key.data && !error) {
        error = name_option("pub-key", pem_read_public_key(public_key, public_p));
    }
    if (error) {
        return error;
    }
    if ((*secret_p && !fits(method, *secret_p)) || (*public_p && !fits(method, *public_p))) {
        return xstrdup("the key type does not match sign-method");
    }
    bool is_pair = !*secret_p || !*public_p || EVP_PKEY_eq(*secret_p, *public_p) == 1;
    return is_pair ? NULL : xstrdup("priv-key and pub-key are not a key pair");
}

static char *fill(jwt_key_t *self, slice_t secret_key, slice_t public_key)
{
    if (self->method->family == JWT_HMAC) {
        self->signs = true;
        self->secret = secret_key.len ? secret_new(secret_key) : NULL;
        return self->secret ? NULL
                            : xstrdup("priv-key is required: a file that contains the secret");
    }
    EVP_PKEY *secret = NULL;
    EVP_PKEY *public = NULL;
    char *error = read_keys(self->method, secret_key, public_key, &secret, &public);
    ERR_clear_error();
    self->signs = secret != NULL;
    self->key = secret ? secret : public;
    if (secret) {
        EVP_PKEY_free(public);
    }
    return error;
}

int jwt_key_new(jwt_key_t **self_p, const char *method, slice_t secret_key, slice_t public_key,
                char **error_p)
{
    jwt_key_t *self = xcalloc(1, sizeof *self);
    atomic_init(&self->refs, 1);
    self->method = find_method(method);
    char *error =
        self->method ? fill(self, secret_key, public_key) : xstrdup("unknown sign-method");
    if (error) {
        *error_p = error;
        jwt_key_unref(&self);
    }
    *self_p = self;
    return error ? -1 : 0;
}

jwt_key_t *jwt_key_ref(jwt_key_t *self)
{
    if (self) {
        atomic_fetch_add_explicit(&self->refs, 1, memory_order_relaxed);
    }
    return self;
}

void jwt_key_unref(jwt_key_t **self_p)
{
    jwt_key_t *self = *self_p;
    *self_p = NULL;
    if (self && atomic_fetch_sub_explicit(&self->refs, 1, memory_order_acq_rel) == 1) {
        EVP_PKEY_free(self->key);
        secret_free(&self->secret);
        free(self);
    }
}
