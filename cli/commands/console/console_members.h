/* console_members: chooses the member that gets the browser's requests, and keeps a password login valid. Calls the
 * servers; embedded in its owner, which polls `clients`.
 *
 * Each endpoint is probed for its console session once a second. The probes use gRPC clients, so they also find out
 * when the members accept a credential of a new secret (client/grpc/grpc_tls_shell.h). */
#pragma once

#include "cli/cli.h"
#include "client/grpc/grpc_endpoint.h"

typedef struct {
    grpc_endpoint_t endpoint;
    bool has_tls;
    int64_t probe_ms; /* when the next probe is due; INT64_MAX during one */
    buf_t response;
    grpc_status_t status;
    bool has_response; /* `response` and `status` have not been evaluated yet */
    /* The result of the last probe. */
    bool has_console;
    bool is_current; /* it has a leader, and is not behind */
    bool accepts_user;
    char *problem; /* NULL if it accepts the user, or has not been probed yet */
} console_member_t;

typedef struct {
    cli_t *cli;
    console_member_t *items;
    grpc_client_t **clients; /* one for each item */
    size_t count;
    const console_member_t *current;
    char *authorization; /* the token of a password login, or "" */
} console_members_t;

/* Returns 0 or an exit code. Call console_members_deinit in either case. */
int console_members_init(console_members_t *self, cli_t *cli) __attribute__((warn_unused_result));
void console_members_deinit(console_members_t *self);
/* Evaluates and starts probes, and updates `current`. Returns 0, or an exit code if the password is wrong. */
int console_members_tick(console_members_t *self) __attribute__((warn_unused_result));
/* Returns whether the last probe of every member has found a problem. */
bool console_members_all_fail(const console_members_t *self);
