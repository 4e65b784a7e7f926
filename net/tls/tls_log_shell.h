/* tls_log: the rate-limited log of TLS failures between members. It also remembers why the last connection attempt to
 * each peer URL failed. It reads the clock, and any thread may call it. */
#pragma once

#include <pthread.h>

#include "messages/log_limiter.h"
#include "net/tls/tls_failure.h"
#include "net/tls/tls_files_shell.h"

/* The result of the last connection attempt to one address of a peer URL. */
typedef struct {
    char *url, *address; /* NULL if the slot is unused */
    char *error;         /* NULL if the attempt succeeded */
    tls_failure_t failure;
    uint64_t next_log_us; /* the same error is not logged again before this time */
} tls_log_peer_t;

typedef struct {
    tls_log_fn_t write;
    void *context;
    pthread_mutex_t lock; /* protects the fields below */
    log_limiter_t rejections;
    tls_log_peer_t peers[LIMIT_LOG_SOURCES]; /* a new URL replaces the oldest one */
    size_t next_peer;
} tls_log_t;

void tls_log_init(tls_log_t *self, tls_log_fn_t write, void *context);
void tls_log_deinit(tls_log_t *self);

/* Logs a rejected incoming connection, at most once a minute for each remote host and error. `certificate_names` is the
 * output of tls_session_refused_names. */
void tls_log_rejected(tls_log_t *self, const char *address, const char *server_name,
                      slice_t certificate_names, const char *error);
/* Records the result of an outgoing connection attempt; `error` is NULL on success. Only TLS failures are
 * logged, because the peer actor already reports members that are down. */
void tls_log_connect_result(tls_log_t *self, const char *url, const char *address,
                            const char *error, tls_failure_t failure);
/* Returns the error of the last attempt to connect to `url`, or NULL if there is none. The caller frees it. */
char *tls_log_last_error(tls_log_t *self, const char *url, const char *address);
/* Returns the kind of that error. */
tls_failure_t tls_log_last_failure(tls_log_t *self, const char *url, const char *address);
