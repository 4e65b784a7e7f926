/* quoral_discovery_shell: what quoralctl needs from a discovery beyond the public interface. */
#pragma once

#include "client/quoral.h"
#include "messages/services/instance.h"

/* For a client without on_log: returns the next line about a skipped instance, or NULL. The caller holds the client's
 * lock, and frees the line. */
char *client_discovery_report_skipped(quoral_discovery_t *self);
/* Returns true while the connected member refuses the first load, for lack of a permission. Takes the client's lock. */
bool client_discovery_is_denied(quoral_discovery_t *self);
/* Returns the whole registered value. `instance` must be the pointer from a list or an event, not a copy. */
const instance_t *client_instance_value(const quoral_instance_t *instance);
