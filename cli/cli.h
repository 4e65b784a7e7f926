/* cli: what every command works with: the parsed flags, the streams, the printer; and what those of quoralctl share:
 * calls to the server. Created by cli_run, one per process (or per test), one thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "cli/print/printer.h"
#include "cli/program.h"
#include "client/grpc/grpc_client.h"
#include "etcd/rpc.pb-c.h"
#include "net/credentials_file.h"

/* Who has logged in at a cluster: cli/login.h. */
typedef struct login {
    char *user, *password; /* NULL = nobody yet */
    const grpc_client_t *client;
    bool is_at_it;
} login_t;

/* What a running command has last read from its credentials file. */
typedef struct {
    credentials_file_t file; /* the last valid content; empty until the file has changed */
    char *current_ca;        /* of the credential in use; NULL until the file has changed */
    char *problem;           /* why the last read failed, or NULL */
} cli_rotation_t;

typedef struct cli {
    const program_t *program;
    FILE *in; /* NULL: nothing to read a value from */
    FILE *out;
    FILE *err;
    char *const *argv; /* the whole command line; watch looks for its "--" there */
    size_t argc;
    char *const *env;
    const char *command; /* name of the command that runs */
    flags_t flags;
    printer_t printer;
    grpc_tls_t tls;             /* after cli_configure */
    grpc_client_t *client;      /* after cli_connect */
    login_t login, login_there; /* the latter at a destination */
    char *native_endpoints;     /* after native_connect */
    bool native_is_learnt;      /* the members have said them */
    uint64_t native_cluster_id; /* of those members, or 0 */

    credentials_file_t credentials; /* after cli_configure; empty unless --credentials is a file */
    bool has_default_endpoints;     /* neither --endpoints nor its etcdctl-style variable is set */
    bool has_local_member;          /* it is the first of --endpoints: cli/local_member.h */
    cli_rotation_t rotation;        /* cli/tls_flags.c */
    strings_t wait_reasons;         /* already printed by cli/diagnosis.c */
} cli_t;

/* The flags that every command of quoralctl accepts. */
extern const flag_def_t cli_global_flags[];

/* Reads the environment, checks the global flags, sets the printer up. 0 or an exit code. Must be
 * called before the global flags and the printer are used. */
int cli_configure(cli_t *self) __attribute__((warn_unused_result));
/* cli_configure, then a client for --endpoints. */
int cli_connect(cli_t *self) __attribute__((warn_unused_result));
/* A client for the given endpoints. NULL: *code_p is the exit code and the error is printed. */
grpc_client_t *cli_new_client(cli_t *self, char *const *endpoints, size_t n, int *code_p);
/* The same for another cluster, with settings of its own, which must outlive the client. */
grpc_client_t *cli_new_client_with(cli_t *self, grpc_tls_t *tls, char *const *endpoints, size_t n,
                                   int *code_p);
int64_t cli_command_timeout_ms(const cli_t *self);
/* For calls that etcdctl never times out. Returns --command-timeout if it is positive and on the command line,
 * and otherwise `default_ms`. A variable does not count, because scripts set it for their other commands. */
int64_t cli_explicit_timeout_ms(const cli_t *self, int64_t default_ms);
/* How long a server that is not there is waited for, by --dial-timeout; 0: until the command's timeout. */
int64_t cli_refused_ms(const cli_t *self);
/* Of the monotonic clock. */
int64_t cli_now_ms(void);

/* Whether a call that ended as Unavailable may be sent again. Any call is sent again that the server
 * has not begun, or that a learner has refused when there are other endpoints. */
typedef enum retry {
    RETRY_NEVER,      /* the server may have done it already */
    RETRY_REPEATABLE, /* reads, and what does no harm twice */
    RETRY_LEADERLESS, /* the same, and a member without a leader answers, too */
    RETRY_BRIEFLY,    /* a read without a deadline, which a full member would turn away for days */
} retry_t;

typedef struct cli_call {
    /* Once, within timeout_ms. 0, or 1 with `status`. */
    int (*run)(void *arg, grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status);
    void *arg;
    int64_t timeout_ms; /* for all attempts; as grpc_client_call's */
    retry_t retry;
} cli_call_t;
/* A call, at one endpoint after the other as long as it may be sent again. Returns 0, or the failure's grpc_code_t:
 * *error_p is then a fresh text for people, and what is wrong with the servers has been said. */
int cli_repeat(cli_t *self, grpc_client_t *client, const cli_call_t *call, char **error_p)
    __attribute__((warn_unused_result));
/* The same with one unary call. 0: *answer_p is the caller's. */
int cli_call(cli_t *self, grpc_client_t *client, const char *path, const ProtobufCMessage *request,
             const ProtobufCMessageDescriptor *answer_type, int64_t timeout_ms, retry_t retry,
             ProtobufCMessage **answer_p, char **error_p) __attribute__((warn_unused_result));
/* The usual cli_call: on self->client, within --command-timeout. Returns 0, or EXIT_ERROR after printing the error. */
int cli_ask(cli_t *self, const char *path, const ProtobufCMessage *request,
            const ProtobufCMessageDescriptor *answer_type, retry_t retry,
            ProtobufCMessage **answer_p) __attribute__((warn_unused_result));
/* What etcdctl says about a failed call: an etcd error as it is, "context deadline exceeded", or
 * "rpc error: code = X desc = Y". A fresh string. */
char *cli_status_text(const grpc_status_t *status);
/* The server's text is one that clients know. */
bool cli_known_error(const char *text);
/* It is this one: clients tell errors by their texts. */
bool cli_is_error(const grpc_status_t *status, api_error_t error);

/* Hexadecimal lease id. 0 or an exit code; the error is printed. */
int cli_parse_lease(cli_t *self, const char *what, const char *text, int64_t *id_p)
    __attribute__((warn_unused_result));
/* --consistency is "l" or "s". */
int cli_parse_consistency(cli_t *self, const flags_t *flags, bool *serializable_p)
    __attribute__((warn_unused_result));
