/* certificate_watch: exports the expiry times of this server's certificates as metrics, and logs warnings before they
 * expire. A thread reads the files every minute, because handshakes, which also reload them, may not occur for days. */
#pragma once

#include "actors/runtime/metrics.h"
#include "server/log/log_shell.h"

typedef struct certificate_watch certificate_watch_t;

/* The paths are copied, and each may be NULL. There are two for peers, because a member may present different
 * certificates on incoming and outgoing connections. The watch is the only writer of its values in `metrics`. Returns
 * NULL if all paths are NULL. */
certificate_watch_t *certificate_watch_new(const char *for_clients, const char *const for_peers[2],
                                           log_t *log, metrics_t *metrics);
void certificate_watch_destroy(certificate_watch_t **self_p); /* nulls the pointer; accepts NULL */
