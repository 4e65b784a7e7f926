/* pem: reads certificates, keys and revocation lists from the contents of PEM files. It accepts what etcd accepts
 * (Go's encoding/pem, crypto/tls and crypto/x509) and what OpenSSL's own reader accepts. Pure.
 *
 * Each function returns NULL on success. Otherwise it returns an error that the caller frees, and *out is NULL. An
 * error starts with Go's text where Go has one, because users search for it, and ends with the cause. */
#pragma once

#include <openssl/x509.h>

#include "net/pem/pem_skipped.h"

/* A certificate followed by its intermediates. Damaged blocks are skipped and recorded in *skipped, which may be NULL.
 * The list is never empty; free it with pem_certificates_destroy. */
char *pem_read_chain(slice_t file, STACK_OF(X509) * *out, pem_skipped_t *skipped)
    __attribute__((warn_unused_result));
/* Like pem_read_chain, for a bundle of CA certificates. As in etcd, a TRUSTED CERTIFICATE without trust settings is
 * accepted too. */
char *pem_read_bundle(slice_t file, STACK_OF(X509) * *out, pem_skipped_t *skipped)
    __attribute__((warn_unused_result));
void pem_certificates_destroy(STACK_OF(X509) * *self_p); /* nulls the pointer; accepts NULL */

/* The first key whose label ends in PRIVATE KEY. It may be in PKCS#1, PKCS#8 or SEC 1, whatever the label says. */
char *pem_read_private_key(slice_t file, EVP_PKEY **out) __attribute__((warn_unused_result));
/* Keys for JWTs, where etcd ignores the label. A public key may be inside a certificate. */
char *pem_read_signing_key(slice_t file, EVP_PKEY **out) __attribute__((warn_unused_result));
char *pem_read_public_key(slice_t file, EVP_PKEY **out) __attribute__((warn_unused_result));

/* Revocation lists in PEM or DER. A damaged block is an error: skipping it would admit revoked certificates. */
char *pem_read_crls(slice_t file, STACK_OF(X509_CRL) * *out) __attribute__((warn_unused_result));

/* The period in which all certificates of a chain are valid, in seconds since 1970. False if there is no chain. */
bool pem_read_validity(slice_t file, int64_t *from_s, int64_t *until_s);
