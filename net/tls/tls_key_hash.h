/* tls_key_hash: identifies a certificate's key by the SHA-256 hash of its SubjectPublicKeyInfo in DER. Pure. */
#pragma once

#include "net/tls/tls_session.h"

enum { TLS_KEY_HASH_BYTES = 32 };

/* Hashes the key of the first certificate. Returns false if there is none. */
bool tls_key_hash_of_pem(slice_t certificate, uint8_t hash[TLS_KEY_HASH_BYTES]);
/* Hashes the other side's key. Returns false if it has presented no verified certificate. */
bool tls_key_hash_of_session(const tls_session_t *session, uint8_t hash[TLS_KEY_HASH_BYTES]);
