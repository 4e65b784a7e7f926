/* grpc_tls: TLS settings that several gRPC clients share. Reads files; not thread-safe. */
#pragma once

#include "net/tls/tls_files_shell.h"

/* When zeroed, endpoints without a scheme are plain, and https endpoints are verified with the system's CAs. */
typedef struct grpc_tls {
    bool is_wanted;     /* use TLS for endpoints without a scheme, too */
    tls_files_t *files; /* NULL means the system's CAs, which are loaded on first use */
    const char *name;   /* static; the name to verify instead of each endpoint's host, or NULL */
} grpc_tls_t;

/* Returns the certificates, loading the system's CAs if necessary. On failure, returns NULL and sets *error_p, which
 * the caller frees. */
tls_files_t *grpc_tls_files(grpc_tls_t *self, char **error_p) __attribute__((warn_unused_result));
void grpc_tls_deinit(grpc_tls_t *self);
