/* peer_probe: diagnoses why this member has no leader. It periodically logs which members are unreachable and why, and
 * whether this member can be reached at its own advertised URLs. Probes are slow, so they run on a thread of their own.
 * Uses sockets and the clock.
 *
 * Owned by the peer actor's shell and called on its thread. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/outbox.h"
#include "actors/support/curve/curve_shell.h"
#include "actors/support/curve/handshakes_shell.h"
#include "actors/support/peer/peer.h"
#include "net/tls/tls_relay_shell.h"

typedef struct peer_probe peer_probe_t;

typedef struct {
    const metrics_t *election; /* provides METRIC_HAS_LEADER */
    const peer_cfg_t *core;    /* this member's identity; borrowed during peer_probe_new */
    curve_domain_t *curve;     /* NULL = without CURVE */
    tls_relay_t *relay;        /* or NULL */
    handshakes_t *handshakes;  /* with CURVE: the monitor of this member's listeners */
    void (*log)(void *context, log_level_t level, actor_id_t actor, const char *text,
                const log_field_t *fields);
    void *log_context;
    bool logs_mismatch; /* also log etcd's line for each URL at which another cluster answers */
} peer_probe_cfg_t;

peer_probe_t *peer_probe_new(const peer_probe_cfg_t *cfg);
/* Adds a URL that this member listens on, for the log line. Accepts a NULL `self`. */
void peer_probe_add_listener(peer_probe_t *self, const char *url);

/* Returns whether a probe is due. The first is due a few election timeouts after the leader was lost, and the interval
 * then doubles. If it returns true, call peer_probe_add_member for each other member, and then peer_probe_begin. */
bool peer_probe_is_due(peer_probe_t *self, uint64_t now_us);
/* Adds a member to probe. `urls` are separated by NUL. */
void peer_probe_add_member(peer_probe_t *self, uint64_t id, const bytes_t *urls);
/* Starts the probe and returns at once. */
void peer_probe_begin(peer_probe_t *self, uint64_t now_us);

/* Waits for a running probe, which takes a few seconds. Nulls the pointer; accepts NULL. */
void peer_probe_destroy(peer_probe_t **self_p);
