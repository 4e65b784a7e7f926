/* joiner_shell: runs a joiner (server/joining/joiner.h) on real sockets, and logs what it waits for. One thread owns
 * it. */
#pragma once

#include "actors/support/peer/inbound_shell.h"
#include "server/joining/joiner.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"

#define WAITING_TO_JOIN "waiting to form or join a cluster"

typedef struct joiner_shell joiner_shell_t;

/* Everything is borrowed for the life of the shell. */
typedef struct {
    const options_t *options;
    log_t *log;
    curve_domain_t *curve; /* for peers; NULL without CURVE */
    tls_relay_t *relay;
    inbound_t *inbound; /* the open peer listeners; NULL if the peer actor has them */
    int stop_fd;        /* readable when the shell has to stop; -1 if it never has to */
} joiner_shell_cfg_t;

/* Fills in the fields of `joiner` that come from the options, and the seed. */
joiner_shell_t *joiner_shell_new(const joiner_shell_cfg_t *cfg, joiner_cfg_t joiner);
void joiner_shell_destroy(joiner_shell_t **self_p);

/* Blocks until the joiner has an action other than SEND or WAITING, which is valid until the next call. Returns false
 * instead if `stop_fd` is readable. */
bool joiner_shell_next(joiner_shell_t *self, joiner_action_t *action);

/* Logs why a member without a log is not running yet, and tells the service manager. `unreachable` may be NULL. */
void joiner_shell_log_wait(log_t *log, const char *reason, const char *unreachable);
