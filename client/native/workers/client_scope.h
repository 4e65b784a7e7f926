/* client_scope: finds out whether a cluster is confined to this host, in which case an unsecured worker stays on
 * loopback. Pure; embedded in a client_binding_t. Keep it equal to the Python package's _scope.py.
 *
 * It reads etcd's member list, which every version serves. Native/Endpoints would not do: it is empty without --join,
 * and callers on other hosts may use their own member, or etcd's API. So peer URLs count as well as client URLs. */
#pragma once

#include "client/native/connection/client_session.h"

typedef enum {
    CLIENT_SCOPE_UNKNOWN,
    CLIENT_SCOPE_LOOPBACK,
    CLIENT_SCOPE_NETWORK
} client_scope_kind_t;

/* Starts zeroed. */
typedef struct {
    client_scope_kind_t kind; /* does not change once it is known */
    client_call_t call;
    uint64_t ask_us;
} client_scope_t;

/* Returns what a MemberListResponse shows, which is CLIENT_SCOPE_UNKNOWN if it is malformed or has no URL. */
client_scope_kind_t client_scope_read(slice_t response);

/* Asks the cluster until `kind` is known. Lowers *deadline_us to when it needs the next call. */
void client_scope_step(client_scope_t *self, client_session_t *session, uint64_t now_us,
                       uint64_t *deadline_us);
void client_scope_deinit(client_scope_t *self, client_session_t *session, uint64_t now_us);
