/* peer_shell: the peer actor's sockets and its loop: one ROUTER for what comes in, per other member one DEALER for
 * consensus and one for bulk. Touches sockets and the clock; what is said and to whom is the core's
 * business (peer.h). The loop also runs the replicator, so nothing here may wait for a disk or a name.
 *
 * Owned by main until the actor starts, then by the actor's thread, then by main again. */
#pragma once

#include "actors/runtime/actor_shell.h"
#include "actors/support/curve/curve_shell.h"
#include "actors/support/peer/inbound_shell.h"
#include "actors/support/peer/peer.h"
#include "actors/support/peer/peer_metrics.h"
#include "net/tls/tls_relay_shell.h"

typedef struct peer_shell peer_shell_t;

typedef struct {
    const peer_t *peer; /* the core, used only by the loop; NULL = stalled links are not retried */
    metrics_t *metrics; /* the peer actor's; counted on its thread only, as in the core */
    peer_metrics_t *by_member;
    curve_domain_t *curve; /* NULL = without CURVE */
    tls_relay_t *relay;    /* outlives the shell; NULL = no member can be reached by TLS */
    void (*log)(void *context, log_level_t level, actor_id_t actor, const char *text,
                const log_field_t *fields);
    void *log_context;
    void (*store_conflict)(void *context, conflict_t conflict); /* must not block */
    void *conflict_context;
    const metrics_t
        *election; /* whether there is a leader; NULL = nobody is told why there is none */
    const peer_cfg_t
        *core; /* then: what the core is made of; borrowed until peer_shell_new returns */
} peer_shell_cfg_t;

/* Takes the ROUTER, whose listeners must be open. On a sole voter, it may wait for name lookups. */
peer_shell_t *peer_shell_new(const peer_shell_cfg_t *cfg, inbound_t **inbound_p);
/* For runtime_cfg_t: .network with the shell as .port_context, .loop with the shell as .loop_context. */
void peer_shell_network(void *shell, msg_t **msg_p);
void peer_shell_loop(runtime_t *runtime, void *shell);
/* After the loop has ended. Nulls the pointer; accepts NULL. */
void peer_shell_destroy(peer_shell_t **self_p);
