/* login: authenticates quoralctl with --user and the related flags. Calls the server, and may prompt at the
 * terminal. */
#pragma once

#include "cli/cli.h"

/* Logs in with --user and --password, or uses --auth-jwt-token, and sets the client's token. `prefix` is "" or "dest-".
 * Does nothing without these flags, or if authentication is disabled. Returns 0 or an exit code. */
int login_if_needed(cli_t *cli, grpc_client_t *client, const char *prefix)
    __attribute__((warn_unused_result));
/* Fills cli->login, or cli->login_there if there is a prefix, from the flags. It prompts for a missing password, and
 * contacts no server. Returns 0 or an exit code. */
int login_read(cli_t *cli, const char *prefix) __attribute__((warn_unused_result));
/* Tries to log in after login_read. An unreachable or unsuitable server is ignored, but a wrong password is an error.
 * Returns 0 or an exit code. */
int login_try(cli_t *cli, grpc_client_t *client, int64_t timeout_ms)
    __attribute__((warn_unused_result));
/* Whether the error, or a watch's cancel reason, is about the token, and a password is known to get a new one. */
bool login_can_renew(cli_t *cli, const grpc_client_t *client, const char *error);
/* Gets a new token for later calls. It runs the client, so callbacks must not call it. Returns NULL, or an error that
 * the caller frees. After an error, the client has no token. */
char *login_renew(cli_t *cli, grpc_client_t *client) __attribute__((warn_unused_result));
/* Renews the token if `status` is a token error. Returns true if the failed call should be retried. */
bool login_again(cli_t *cli, grpc_client_t *client, const grpc_status_t *status);

void login_deinit(login_t *self);

/* Prompts and reads a line, without echo if the input is a terminal. Returns 0 or an exit code. The caller frees
 * *line_p, which is NULL after an error and at the end of the input. */
int login_prompt(cli_t *cli, const char *question, char **line_p)
    __attribute__((warn_unused_result));
/* The same without a prompt, and with echo. */
int login_read_line(cli_t *cli, char **line_p) __attribute__((warn_unused_result));
