/* bridge_exposure: finds out whether other hosts can reach the program's port. Reads /proc; stateless. */
#pragma once

#include <sys/types.h>

#include "cli/service/bridge/bridge_address.h"

/* Call it once the program accepts connections at `address`. If it listens on that port beyond loopback, this returns
 * the error with which to stop it, which the caller frees. It returns NULL otherwise, and if /proc does not tell. */
char *bridge_exposure_check(const bridge_address_t *address, pid_t program);
