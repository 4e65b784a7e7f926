/* tls_relay_jobs: the TLS relay's blocking work, which runs as background jobs: connecting to a host, and checking that
 * the DNS names in a certificate match the address that presented it. Uses sockets and the resolver. */
#pragma once

#include "base/threads/background_jobs_shell.h"
#include "net/tls/tls_handshaker_shell.h"

typedef struct {
    background_job_t job; /* must be first */
    char *host, *port;
    uint64_t timeout_us;
    void *tag;
    int fd;      /* the connection, or -1 */
    char *error; /* set if fd is -1 */
} relay_dial_t;

typedef struct {
    background_job_t job; /* must be first */
    tls_handshake_result_t connection;
    char *host;  /* the connection's remote address */
    char *names; /* comma-separated, such as "a,*.b" */
    char *error; /* NULL if one of the names matches */
} relay_lookup_t;

background_job_t *relay_dial_new(const char *host, const char *port, uint64_t timeout_us,
                                 void *tag);
/* Takes ownership of the connection, and leaves *connection empty. */
background_job_t *relay_lookup_new(tls_handshake_result_t *connection, const char *host,
                                   const char *names);
relay_lookup_t *relay_lookup_of(background_job_t *job); /* returns NULL for a relay_dial_t */

/* Returns the host part of an address, such as "::1" for "[::1]:41636". The caller frees it. */
char *relay_host_of(const char *address);
