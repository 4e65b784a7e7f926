/* session: support for commands that run until interrupted. It keeps a lease alive, receives SIGINT and SIGTERM as
 * events, and makes calls without a deadline. Embedded in its owner; at most one per process.
 *
 * Locks and elections last as long as that lease, which renewer.h renews. A program that runs under a lock must stop
 * before another can acquire it, so watchdog.h kills the program before the lease can expire. */
#pragma once

#include <signal.h>
#include <sys/signalfd.h>

#include "cli/commands/leases/renewer.h"

/* The lock or leadership that a session holds. */
typedef struct {
    ProtobufCBinaryData key; /* owned; empty until it is held */
    int64_t created;         /* the key's create revision */
    grpc_stream_t *read;     /* the check in flight, or NULL */
    int64_t checked_for_ms;  /* lease deadline at the last check; there is one check per renewal */
    bool is_answered;        /* the last check got a response */
    const char *lost;        /* why it is lost although the lease may be alive, or NULL */
} cli_holding_t;

typedef struct cli_session {
    cli_t *cli;
    renewer_t renewer; /* its id is 0 if there is no lease */
    int signals;       /* a signalfd */
    sigset_t old_mask;
    bool is_interrupted;
    bool is_renewed;
    cli_holding_t holding;
    grpc_status_t refusal; /* error of a call in this turn, which may be an expired token */
    int64_t ttl_ms;        /* TTL of the lease */
    int64_t limit_ms;      /* calls fail from this time of renewer_now_ms on; 0 means never */
    bool is_queued; /* reaching the limit means that a lock is busy, not that the cluster is down */
    /* If set, it gets the signals, and they do not interrupt the session. */
    void (*on_signal)(void *arg, const struct signalfd_siginfo *info);
    void *signal_arg;
} cli_session_t;

/* Exit code: the lock stayed busy. This is EX_TEMPFAIL, which scripts can tell from most commands' own failures. */
enum { EXIT_LOCK_BUSY = 75 };

/* Connects, and grants a lease unless `ttl_s` is 0. Returns 0, or prints the error and returns an exit code. Call
 * cli_session_end in either case. */
int cli_session_begin(cli_session_t *self, cli_t *cli, int64_t ttl_s)
    __attribute__((warn_unused_result));
/* Like cli_session_begin, for a client that is already connected, and with a `limit_ms`. */
int cli_session_begin_limited(cli_session_t *self, cli_t *cli, int64_t ttl_s, int64_t limit_ms)
    __attribute__((warn_unused_result));
/* Revokes the lease, which deletes its keys. Returns `code`, or the exit code of its own failure if that is 0. */
int cli_session_end(cli_session_t *self, int code) __attribute__((warn_unused_result));

/* Waits for a response, a signal or a child's exit, for up to `wait_ms`. A negative `wait_ms` means no limit. */
void cli_session_turn(cli_session_t *self, int64_t wait_ms);
/* Returns whether the lease has expired, or the session's key does not hold the lock any more. */
bool cli_session_is_lost(const cli_session_t *self);
/* Checks the lock's key once more, and waits up to --command-timeout for the result. */
void cli_session_check_now(cli_session_t *self);

/* The next four functions return 0, or print the error and return an exit code. `lost` is the message for a lost
 * session. The caller frees the results, even after an error. */

/* A unary call with no deadline but `limit_ms`, which is retried when its server becomes unavailable. */
int cli_session_call(cli_session_t *self, const char *path, const ProtobufCMessage *request,
                     const ProtobufCMessageDescriptor *answer_type, const char *lost,
                     ProtobufCMessage **answer_p) __attribute__((warn_unused_result));
/* Reads the key with which the session has acquired a lock, and from then on checks it after each renewal. A missing
 * key counts as a lost session. */
int cli_session_take(cli_session_t *self, ProtobufCBinaryData key, const char *lost,
                     Etcdserverpb__RangeResponse **range_p) __attribute__((warn_unused_result));
/* Waits to be elected, and sets *key_p to the leader's key. */
int cli_session_campaign(cli_session_t *self, const char *name, const char *value, const char *lost,
                         ProtobufCBinaryData *key_p) __attribute__((warn_unused_result));
/* Prints the key as `get` does, and waits for an interrupt. */
int cli_session_hold(cli_session_t *self, ProtobufCBinaryData key, const char *lost_at_once,
                     const char *lost) __attribute__((warn_unused_result));

typedef struct {
    char *const *argv;
    char *const *variables; /* added to the environment */
    size_t n_variables;
    bool stops_when_lost; /* also when this process exits */
    /* Standard input, signals and the exit status pass through unchanged. Otherwise there is no input, and interrupts
     * are forwarded as SIGTERM. */
    bool is_transparent;
} cli_locked_command_t;

/* Runs a command under the session's lock. Returns 0 if it succeeded and the lock was not lost. Otherwise it prints the
 * error and returns an exit code, which is the command's if that failed. */
int cli_session_run(cli_session_t *self, const cli_locked_command_t *command)
    __attribute__((warn_unused_result));
