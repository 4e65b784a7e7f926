/* client_signals_shell: turns SIGTERM and SIGINT into calls on a thread, for all workers of the process. Not pure.
 *
 * The handlers are installed while there is at least one listener. A signal that the process ignores stays ignored.
 * The earlier handlers are not called in that time: CZMQ's would set zsys_interrupted, which stops every zpoller and
 * zloop just when the worker has to keep serving. They receive the signal after the last listener is removed.
 * Only two signals go to the listeners. A third goes to the earlier handler, or has its default action.
 * The child of a fork starts with the earlier handlers, and without listeners. */
#pragma once

#include <stdbool.h>
#include <sys/queue.h>
#include <sys/types.h>

typedef struct client_signal_listener {
    void (*on_signal)(void *arg); /* must not add or remove listeners */
    void *arg;
    pid_t pid; /* of the process that added it */
    LIST_ENTRY(client_signal_listener) link;
} client_signal_listener_t;

/* Adds a listener, which must stay valid until it is removed. If a signal has already arrived, the listener is called
 * at once, so that a late worker does not keep the process alive. Returns false if no thread can be started. */
bool client_signals_add(client_signal_listener_t *listener) __attribute__((warn_unused_result));
/* Removes a listener. Its function is not running when this returns. An inherited listener is ignored. */
void client_signals_remove(client_signal_listener_t *listener);
/* Returns true, once, if the application has replaced the handler of SIGTERM. It never blocks. SIGINT does not count,
 * because system() replaces its handler for the duration of each command. */
bool client_signals_note_replacement(void);
