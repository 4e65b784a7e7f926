/* client_context_shell: creates the ZeroMQ context of a pool or a worker. Uses libzmq. */
#pragma once

/* Returns a context whose threads are running. Returns NULL and sets errno if file descriptors are short. */
void *client_context_new(void);
