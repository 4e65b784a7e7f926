/* targets: services as Prometheus wants to be told of them over HTTP (http_sd). Pure. */
#pragma once

#include "actors/directory/directory.h"

/* Appends a JSON array: all instances that can be reached, of one service or of all (NULL), whatever their state.
 * The metadata "metrics" is the port to ask, or a host and a port, if it is not that of the address. */
void targets_write(const directory_t *directory, const char *service, buf_t *out);
