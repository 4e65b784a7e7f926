/* memory: reads a server's memory use from its /metrics page. Uses sockets. */
#pragma once

#include "cli/cli.h"

/* Returns the server's resident memory in bytes. On failure, prints the reason and returns 0. */
double memory_of_server(cli_t *cli, const char *endpoint);
