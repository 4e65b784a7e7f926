/* registration: tells the leader about a running member that uses --join, from a thread of its own. It does so at the
 * start, which adopts --join and updates the member's addresses, and again whenever the member has had no leader for a
 * while, which readmits a replica that was removed during its absence. Owned by the main thread. */
#pragma once

#include "actors/runtime/metrics.h"
#include "server/joining/node_join_shell.h"

typedef struct join_registration join_registration_t;

/* Borrows the options, the log, the CURVE domain and the relay of `cfg`, and `election`, which provides
 * METRIC_HAS_LEADER. Returns NULL, or an error that the caller frees. */
char *registration_start(const node_join_cfg_t *cfg, const wal_recovered_t *recovered,
                         uint64_t incarnation, const metrics_t *election,
                         join_registration_t **self_p) __attribute__((warn_unused_result));
/* Stops the thread without waiting for other members. Nulls the pointer; accepts NULL. */
void registration_destroy(join_registration_t **self_p);
