/* wait_reason: tells quoralctl on the same machine why a member waits to form or join a cluster. Touches sockets. A
 * process publishes at most one reason.
 *
 * The client port cannot carry the reason, because it stays closed while the member waits, so that clients, probes and
 * load balancers pass the member over. The member uses an abstract Unix socket instead, whose name contains that port.
 * It writes the reason to each connection of root or its own user, who can also read its log, and reads nothing. */
#pragma once

#include "base/buf.h"

/* Starts answering, on a thread. A failure is ignored, because the log has the reason too. Copies `name`. */
void wait_reason_open(const char *client_port, const char *name);
/* Copies the reason. Does nothing unless the socket is open. Call it from the thread that opens and closes it. */
void wait_reason_set(const char *reason);
/* Does nothing unless the socket is open. */
void wait_reason_close(void);

/* Calls `take` with a sentence from each member on this machine that has this client port, and is starting or waiting.
 * Any local process can bind such a socket, so the text is untrusted. */
void wait_reason_query(const char *client_port, void (*take)(void *context, slice_t text),
                       void *context);
