/* credentials: lists and revokes the credentials of a cluster that runs with --secret. */
#include <stdlib.h>
#include <time.h>

#include "cli/commands/auth/credentials.h"
#include "cli/commands/commands.h"
#include "cli/print/json.h"
#include "cli/print/screen_text.h"
#include "cli/service/service.h"

/* ---- calls ---- */

static int call(cli_t *cli, const char *path, const ProtobufCMessage *request, retry_t retry,
                Quoral__CredentialListResponse **response_p)
{
    ProtobufCMessage *response = NULL;
    char *error = NULL;
    int rc =
        cli_call(cli, cli->client, path, request, &quoral__credential_list_response__descriptor,
                 cli_command_timeout_ms(cli), retry, &response, &error);
    *response_p = (Quoral__CredentialListResponse *)response;
    if (rc != 0 && strstr(error, "Unimplemented")) {
        (void)fputs("Warning: credentials need a server that runs Quoral 0.15.0 or later\n",
                    cli->err);
    } else if (rc != 0 && strstr(error, "NotFound")) {
        (void)fputs("Warning: nothing was revoked; `credentials list` shows the users and IDs\n",
                    cli->err);
    }
    return cli_report(cli, EXIT_ERROR, error);
}

int credentials_fetch(cli_t *cli, Quoral__CredentialListResponse **all_p)
{
    Quoral__CredentialListRequest request = QUORAL__CREDENTIAL_LIST_REQUEST__INIT;
    return call(cli, "/quoral.Native/CredentialList", &request.base, RETRY_REPEATABLE, all_p);
}

int credentials_revoke(cli_t *cli, const char *user, const char *id,
                       Quoral__CredentialListResponse **revoked_p)
{
    Quoral__CredentialRevokeRequest request = QUORAL__CREDENTIAL_REVOKE_REQUEST__INIT;
    request.user = (char *)(uintptr_t)user;
    request.id = (char *)(uintptr_t)id;
    return call(cli, "/quoral.Native/CredentialRevoke", &request.base, RETRY_NEVER, revoked_p);
}

/* ---- output ---- */

void credentials_print(const cli_t *cli, FILE *out, const char *verb,
                       const Quoral__Credential *credential)
{
    char expires[32] = "";
    const time_t expires_s = (time_t)credential->expires_s;
    const bool is_expired = expires_s <= time(NULL);
    struct tm parts;
    if (gmtime_r(&expires_s, &parts)) {
        (void)strftime(expires, sizeof expires, "%Y-%m-%dT%H:%M:%SZ", &parts);
    }
    if (cli->printer.ops == &printer_json) {
        json_writer_t *json = json_line_begin(out);
        json_write_open(json, NULL, '{');
        json_write_text(json, "user", credential->user);
        json_write_text(json, "id", credential->id);
        json_write_text(json, "expires", expires);
        json_write_bool(json, "expired", is_expired);
        json_write_bool(json, "built_in", credential->is_built_in);
        json_write_close(json, '}');
        json_line_end(&json);
        return;
    }
    buf_t user = {0};
    locale_t locale = screen_locale_new();
    screen_escape(&user, slice_str(credential->user), "", locale);
    char *name = buf_take_text(&user);
    (void)fprintf(out, "%s%s %s (%s %s%s)\n", verb, name, credential->id,
                  is_expired ? "expired" : "expires", expires,
                  credential->is_built_in ? ", part of the cluster secret" : "");
    free(name);
    if (locale) {
        freelocale(locale);
    }
}

/* Prints those of one user, or all if `user` is NULL, and frees the list. */
static int print_list(cli_t *cli, const char *verb, const char *user,
                      Quoral__CredentialListResponse *list)
{
    for (size_t i = 0; i < list->n_credentials; i++) {
        if (!user || strcmp(user, list->credentials[i]->user) == 0) {
            credentials_print(cli, cli->out, verb, list->credentials[i]);
        }
    }
    quoral__credential_list_response__free_unpacked(list, NULL);
    return printer_flush(&cli->printer);
}

/* ---- commands ---- */

static int run_list(cli_t *cli, const strings_t *args)
{
    if (args->n > 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "credentials list takes at most one user name");
    }
    Quoral__CredentialListResponse *all = NULL;
    int code = cli_connect(cli);
    code = code ? code : service_check_format(cli);
    code = code ? code : credentials_fetch(cli, &all);
    return code ? code : print_list(cli, "", args->n ? args->items[0] : NULL, all);
}

static int run_revoke(cli_t *cli, const strings_t *args)
{
    /* An unset shell variable in place of the ID must not revoke all credentials. */
    if (args->n < 1 || args->n > 2 || !args->items[0][0] || !args->items[args->n - 1][0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "credentials revoke takes a user name and an optional ID, "
                        "which must not be empty");
    }
    Quoral__CredentialListResponse *revoked = NULL;
    int code = cli_connect(cli);
    code = code ? code : service_check_format(cli);
    code = code ? code
                : credentials_revoke(cli, args->items[0], args->n == 2 ? args->items[1] : "",
                                     &revoked);
    return code ? code : print_list(cli, "Revoked ", NULL, revoked);
}

static const command_t command_list = {
    .name = "list",
    .arguments = "[user]",
    .summary = "Lists credentials with their user, ID and expiry, oldest first",
    .run = run_list,
};

static const command_t command_revoke = {
    .name = "revoke",
    .arguments = "<user> [id]",
    .summary = "Revokes one credential of a user, or all of them",
    .text =
        "Revokes one credential of a user, or all of them, for TLS and CURVE. This also affects\n"
        "open connections. The user and its roles remain.",
    .run = run_revoke,
};

static const command_t *const commands[] = {&credentials_create, &credentials_export, &command_list,
                                            &command_revoke, NULL};

const command_t command_credentials = {
    .name = "credentials",
    .summary = "Manages the credentials files of a cluster that runs with --secret",
    .group = GROUP_AUTH,
    .is_own = true,
    .children = commands,
};
