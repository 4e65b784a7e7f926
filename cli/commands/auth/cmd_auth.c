/* auth: enables and disables authentication, and shows its status. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/auth/auth_calls.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/commands/commands.h"
#include "messages/errors.h"
#include "messages/open_join.h"

static int refuse_arguments(cli_t *cli, const strings_t *args, const char *name)
{
    return args->n == 0 ? EXIT_DONE
                        : cli_fail(cli, EXIT_BAD_ARGS,
                                   "auth %s command does not accept any arguments", name);
}

static int ask(cli_t *cli, const char *method, char *name, char *second, char **error_p)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *path = xasprintf("/etcdserverpb.Auth/%s", method);
    request.name = name;
    request.second = second;
    int rc =
        cli_call(cli, cli->client, path, &request.base, &etcdserverpb__auth_response__descriptor,
                 cli_command_timeout_ms(cli), RETRY_NEVER, &answer, error_p);
    protobuf_c_message_free_unpacked(answer, NULL);
    free(path);
    return rc;
}

/* Like etcdctl, creates the role root and grants it to the user root if only that is missing. */
static int enable(cli_t *cli, char **error_p)
{
    char none[] = "", root[] = "root";
    int rc = ask(cli, "AuthEnable", none, none, error_p);
    if (rc == 0 || strcmp(*error_p, api_error_text(API_ROOT_ROLE_NOT_EXIST)) != 0) {
        return rc;
    }
    free(*error_p);
    rc = ask(cli, "RoleAdd", root, none, error_p);
    rc = rc ? rc : ask(cli, "UserGrantRole", root, root, error_p);
    return rc ? rc : ask(cli, "AuthEnable", none, none, error_p);
}

/* Prints `text`, or prints and frees `error` if `rc` is nonzero. Returns the exit code. */
static int finish(cli_t *cli, int rc, char *error, const char *text)
{
    if (rc != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    fputs(text, cli->out);
    return printer_flush(&cli->printer);
}

static int run_enable(cli_t *cli, const strings_t *args)
{
    char *error = NULL;
    int code = refuse_arguments(cli, args, "enable");
    code = code != EXIT_DONE ? code : cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    bool is_open = cluster_joining(cli).is_open; /* afterwards, this would need a login */
    int rc = enable(cli, &error);
    if (rc == 0 && is_open) {
        (void)fputs("Warning: " OPEN_JOIN_PROBLEM ". " OPEN_JOIN_REMEDY "\n", cli->err);
    }
    return finish(cli, rc, error, "Authentication Enabled\n");
}

static int run_disable(cli_t *cli, const strings_t *args)
{
    char none[] = "", *error = NULL;
    int code = refuse_arguments(cli, args, "disable");
    code = code != EXIT_DONE ? code : cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    int rc = ask(cli, "AuthDisable", none, none, &error);
    return finish(cli, rc, error, "Authentication Disabled\n");
}

static int run_status(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    int code = refuse_arguments(cli, args, "status");
    code = code != EXIT_DONE ? code : cli_connect(cli);
    if (code == EXIT_DONE) {
        code = auth_ask(cli, "AuthStatus", &request.base,
                        &etcdserverpb__auth_status_response__descriptor, &answer);
    }
    if (code != EXIT_DONE) {
        return code;
    }
    const Etcdserverpb__AuthStatusResponse *status = (const void *)answer;
    auth_view_t view = {.header = status->header, .answer = answer, .has_no_fields = true};
    buf_printf(&view.text, "Authentication Status: %s\nAuthRevision: %llu\n",
               status->enabled ? "true" : "false", (unsigned long long)status->authrevision);
    code = auth_view_print(cli, &view);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

static const command_t auth_enable = {
    .name = "enable",
    .summary = "Enables authentication",
    .text =
        "Enables authentication. Clients must then log in, and can access only the keys that "
        "their\n"
        "roles permit. Create the user root first; it is granted the role root automatically.\n\n"
        "  user add root\n"
        "  auth enable",
    .run = run_enable};
static const command_t auth_disable = {
    .name = "disable",
    .summary = "Disables authentication",
    .text =
        "Disables authentication, so that every client has full access. Users and roles are kept.\n"
        "Run this command as a user with the role root.",
    .run = run_disable};
static const command_t auth_status = {
    .name = "status", .summary = "Shows whether authentication is enabled", .run = run_status};
static const command_t *const auth_commands[] = {&auth_enable, &auth_disable, &auth_status, NULL};

const command_t command_auth = {
    .name = "auth",
    .summary = "Enables or disables authentication",
    .group = GROUP_AUTH,
    .children = auth_commands,
};
