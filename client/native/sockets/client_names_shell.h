/* client_names_shell: the numeric endpoints of those addresses of a followed socket that have a host name. Not pure;
 * belongs to the socket's thread. Keep it equal to the Python package's _names.py.
 *
 * The library cannot see an application's socket lose a connection, so it resolves each name again periodically, and
 * when an instance registers with it. An endpoint changes only if the name has addresses, and its own is not one. */
#pragma once

#include "base/containers/table.h"

typedef struct {
    table_t items;
    uint64_t due_us; /* when to call client_names_step */
    /* Called when the first lookup of an address fails. */
    void (*on_failure)(void *arg, const char *address);
    void *arg;
} client_names_t;

void client_names_deinit(client_names_t *self);
/* Returns the endpoint of an instance's address, or NULL if it has none yet. It is valid until the next step. */
const char *client_names_get(client_names_t *self, const char *address, int64_t create_revision);
/* Forgets the addresses that client_names_get was not asked for since the previous sweep. */
void client_names_sweep(client_names_t *self);
/* Advances the lookups without blocking. Returns whether an endpoint has changed. */
bool client_names_step(client_names_t *self, uint64_t now_us);
