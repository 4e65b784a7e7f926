/* session: support for commands that run until interrupted. It keeps a lease alive, receives SIGINT and SIGTERM as
 * events, and makes calls without a deadline. Embedded in its owner; at most one per process. */
#pragma once

#include <signal.h>
#include <sys/types.h>

#include "cli/commands/renewer.h"

typedef struct cli_session {
    cli_t *cli;
    renewer_t renewer; /* its id is 0 if there is no lease */
    int signals;       /* a signalfd */
    sigset_t old_mask;
    bool is_interrupted;
    bool is_renewed;
    bool is_key_gone;      /* only cli_session_run_bound detects this */
    grpc_status_t refusal; /* error of a call in this turn, which may be an expired token */
    int64_t ttl_ms;        /* TTL of the lease */
} cli_session_t;

/* Connects, and grants a lease unless `ttl_s` is 0. Returns 0, or prints the error and returns an exit code. Call
 * cli_session_end in either case. */
int cli_session_begin(cli_session_t *self, cli_t *cli, int64_t ttl_s)
    __attribute__((warn_unused_result));
/* Revokes the lease, which deletes its keys. Returns 0, or prints the error and returns an exit code. */
int cli_session_end(cli_session_t *self) __attribute__((warn_unused_result));

/* Waits for a response, a signal or a child's exit, for up to `wait_ms`. A negative `wait_ms` means no limit. */
void cli_session_turn(cli_session_t *self, int64_t wait_ms);
/* Records a call's status from a callback, so that cli_session_turn can renew an expired token. */
void cli_session_note_status(cli_session_t *self, const grpc_status_t *status);
/* Returns whether the lease has expired or the lock's key has been deleted. */
bool cli_session_is_lost(const cli_session_t *self);

typedef enum cli_session_outcome {
    SESSION_ANSWERED,
    SESSION_INTERRUPTED,
    SESSION_LOST,
    SESSION_FAILED, /* error is set */
} cli_session_outcome_t;

/* A unary call without a deadline, which is retried when its server becomes unavailable. */
typedef struct cli_session_call {
    const char *path;
    const ProtobufCMessage *request;
    const ProtobufCMessageDescriptor *answer_type;
    ProtobufCMessage *answer; /* the caller frees it */
    char *error;              /* the caller frees it */
} cli_session_call_t;
cli_session_outcome_t cli_session_call(cli_session_t *self, cli_session_call_t *call)
    __attribute__((warn_unused_result));

/* Prints the key as `get` does, or fails with the message `gone` if it no longer exists. Returns 0 or an exit code. */
int cli_session_print_key(cli_session_t *self, ProtobufCBinaryData key, const char *gone)
    __attribute__((warn_unused_result));
/* Runs a program with `variables` added to its environment, and waits for it to exit even after an interrupt. Returns
 * 0, or prints the error and returns the program's exit code. */
int cli_session_run(cli_session_t *self, char *const *argv, char *const *variables, size_t n)
    __attribute__((warn_unused_result));
/* Like cli_session_run, but kills the program and its descendants when the lease expires, this process exits, or the
 * key with the create revision `created` is deleted. Interrupts are forwarded to the program. */
int cli_session_run_bound(cli_session_t *self, ProtobufCBinaryData key, int64_t created,
                          char *const *argv, char *const *variables, size_t n)
    __attribute__((warn_unused_result));
