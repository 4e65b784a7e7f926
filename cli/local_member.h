/* local_member: keeps root's commands in the cluster of the member on this machine. A credentials file keeps the
 * addresses that it was created with. They may be gone, or lead to production while a copy runs here. Uses sockets. */
#pragma once

#include "cli/cli.h"

/* Sets *endpoints_p to comma-separated endpoints, which the caller frees: first the local member's, and then those of
 * the other voters that it knows. Sets it to NULL if the credentials are not a secret, or if no member with that secret
 * answers on this machine at one of the secret's ports. cli->tls must be set up.
 *
 * Prints an error and returns an exit code if the command would use the file's addresses to reach another cluster.
 * It does not use them if `has_native_endpoints` is set. */
int local_member_endpoints(cli_t *cli, bool has_native_endpoints, char **endpoints_p)
    __attribute__((warn_unused_result));
