/* endpoint: where ZeroMQ finds what a peer URL names. Pure. */
#pragma once

#include "net/urls.h"

/* "http://host:port" is TCP, "unix://path" a socket file, "https://host:port" the relay's business and left as it is;
 * yours. NULL = nothing that could be connected to. */
char *endpoint_of(const char *url);
/* By TLS, which ZeroMQ does not speak. */
bool endpoint_is_encrypted(const char *endpoint);
/* Like endpoint_of, but a TCP endpoint gets this IP address in place of the URL's host. ZeroMQ must never see a name,
 * because it would resolve it on an I/O thread and stall that thread's connections. */
char *endpoint_at(const char *url, const char *address);
