/* jwt_private: the types that jwt.c and jwt_key.c share. */
#pragma once

#include <openssl/evp.h>
#include <stdatomic.h>

#include "base/memory/secret.h"
#include "net/jwt/jwt.h"

typedef enum { JWT_HMAC, JWT_RSA, JWT_RSA_PSS, JWT_ECDSA, JWT_EDDSA } jwt_family_t;

typedef struct {
    const char *name;
    jwt_family_t family;
    const char *digest; /* NULL if the algorithm does its own hashing */
    const char *group;  /* ECDSA: the curve */
    size_t half;        /* ECDSA: the size in bytes of each of r and s */
} jwt_method_t;

struct jwt_key {
    _Atomic uint32_t refs;
    const jwt_method_t *method;
    EVP_PKEY *key;    /* NULL with HMAC */
    secret_t *secret; /* the HMAC secret */
    bool signs;
};
