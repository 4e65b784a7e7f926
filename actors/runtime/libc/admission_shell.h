/* admission: replaces accept() and accept4() for the whole process, to limit incoming connections. The limit keeps
 * descriptors free for the WAL and the store (actors/runtime/descriptors.h). One instance per process; thread-safe.
 *
 * libzmq accepts connections on its own threads, without a limit or a hook. When descriptors run out it spins, or
 * aborts if the listener is a Unix socket. A socket monitor reports a connection only after it was accepted, which is
 * too late for a burst. So the limit is enforced inside accept(): a connection above it is closed, and the caller gets
 * ECONNABORTED, as if the client had disconnected.
 *
 * Callers do not report closed connections. A connection counts as closed once its descriptor is closed or refers to
 * another inode. */
#pragma once

#include "actors/runtime/descriptors.h"
#include "actors/runtime/metrics.h"
#include "actors/runtime/outbox.h"

typedef struct {
    descriptors_cfg_t descriptors;
    metrics_t *metrics; /* no other code may update its counters of refused connections */
    void (*log)(void *context, log_level_t level, const char *text, const log_field_t *fields);
    void *log_context;
} admission_cfg_t;

/* Starts enforcing the limit. */
void admission_begin(const admission_cfg_t *cfg);
/* Stops enforcing the limit. The log and the metrics are not used after this call. */
void admission_end(void);
/* Counts connections accepted on this listener, or on a duplicate of it, as `kind`. Connections to the TLS relay's
 * private sockets count as CONNECTION_PEER. Those to other listeners are not counted. */
void admission_listen(int fd, connection_kind_t kind);
/* Returns how many connections of this kind fit while there are no others, or SIZE_MAX without a limit. */
size_t admission_capacity(connection_kind_t kind);
/* Updates the number of cluster members, which determines the descriptors reserved for peers. */
void admission_set_members(size_t members);
/* Returns the number of other members for which descriptors are reserved for a spare connection attempt. */
size_t admission_spare_attempts(void);
/* Returns how many connections accept() and accept4() have seen, admitted or not. */
uint64_t admission_accept_count(void);
