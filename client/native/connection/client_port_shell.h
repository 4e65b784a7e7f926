/* client_port_shell: the probe connection for client_port. Uses a ZeroMQ STREAM socket, which exposes the raw bytes. */
#pragma once

#include "client/native/connection/client_port.h"

typedef struct {
    void *socket; /* NULL if no probe is running */
    int fd;       /* becomes readable when input arrives after client_port_receive */
    bool is_connected;
    client_port_t port;
} client_port_probe_t; /* zero-initialised is closed */

/* Connects to a ZeroMQ URL. Returns 0, or -1 if the URL is invalid or no socket can be created. */
int client_port_open(client_port_probe_t *self, void *context, const char *url)
    __attribute__((warn_unused_result));
/* Processes the available input and replies to it. After CLIENT_PORT_UNKNOWN, call it again when `fd` is readable. */
client_port_kind_t client_port_receive(client_port_probe_t *self);
void client_port_close(client_port_probe_t *self);

/* Runs a whole probe, blocking for up to `timeout_ms`. Returns CLIENT_PORT_UNKNOWN if it has no result by then. */
client_port_kind_t client_port_identify(const char *url, int timeout_ms);
