/* zmq_probe: tests whether the loaded libzmq uses the libc functions that this folder replaces, and in the expected
 * way. A libzmq that was built for select(), or that bypasses the dynamic linker, would not.
 *
 * The probe takes about a millisecond. It uses a ZeroMQ context of its own, inproc sockets and one private Unix socket,
 * and it leaves no thread or descriptor behind. Run it before process_id_cache(), with the poll cache enabled, and
 * while no other thread accepts connections. */
#pragma once

#include <stdbool.h>

typedef struct {
    bool calls_getpid; /* libzmq calls our getpid() */
    bool obeys_cache;  /* poll_cache_poll() answers libzmq's polls, and no message is lost */
    bool calls_accept; /* libzmq accepts connections through our accept() or accept4() */
    int accept_error;  /* the errno if there was no connection to test that with, or 0 */
} zmq_probe_t;

zmq_probe_t zmq_probe_run(void);
