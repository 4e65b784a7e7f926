/* local_member: finds the member on this machine for a command that runs with the cluster secret. The secret keeps the
 * addresses that it was created with, so it outlives them. Uses sockets, and prints nothing. */
#pragma once

#include "cli/cli.h"

/* Returns comma-separated endpoints, which the caller frees: first the local member's, and then those of the other
 * voters that it knows. Returns NULL if the credentials are not a secret, or if no member with that secret answers on
 * this machine at one of the secret's ports. cli->tls must be set up. */
char *local_member_endpoints(cli_t *cli);
