/* credentials: lists and revokes the credentials of a cluster that runs with --secret. */
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/time/time_units.h"
#include "cli/commands/auth/credentials.h"
#include "cli/commands/auth/managed_users.h"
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
    if (rc == GRPC_UNIMPLEMENTED) {
        (void)fputs("Warning: credentials need a Quoral server\n", cli->err);
    } else if (rc == GRPC_NOT_FOUND) {
        (void)fputs("Warning: nothing was revoked; `credentials list` shows the users and IDs\n",
                    cli->err);
    }
    return cli_report(cli, EXIT_ERROR, error);
}

static int fetch(cli_t *cli, bool with_usage, Quoral__CredentialListResponse **all_p)
{
    Quoral__CredentialListRequest request = QUORAL__CREDENTIAL_LIST_REQUEST__INIT;
    request.with_usage = with_usage;
    return call(cli, "/quoral.Native/CredentialList", &request.base, RETRY_REPEATABLE, all_p);
}

int credentials_fetch(cli_t *cli, Quoral__CredentialListResponse **all_p)
{
    return fetch(cli, false, all_p);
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

enum { DATE_SIZE = 32 };

static void format_date(uint64_t unix_s, char text[DATE_SIZE])
{
    const time_t seconds = (time_t)unix_s;
    struct tm parts;
    if (!gmtime_r(&seconds, &parts) || !strftime(text, DATE_SIZE, "%Y-%m-%dT%H:%M:%SZ", &parts)) {
        text[0] = '\0';
    }
}

static void print_escaped(FILE *out, const char *before, const char *text)
{
    buf_t escaped = {0};
    locale_t locale = screen_locale_new();
    screen_escape(&escaped, slice_str(text), "", locale);
    char *printable = buf_take_text(&escaped);
    (void)fprintf(out, "%s%s", before, printable);
    free(printable);
    if (locale) {
        freelocale(locale);
    }
}

static void write_usage(json_writer_t *json, const Quoral__Credential *credential,
                        const Quoral__CredentialListResponse *list)
{
    char last_used[DATE_SIZE];
    format_date(credential->last_used_ms / MS_PER_S, last_used);
    json_write_u64(json, "connections", credential->connections);
    json_write_bool(json, "renewal_due", credential->is_renewal_due);
    json_omitempty_text(json, "last_used", credential->last_used_ms ? last_used : "");
    json_omitempty_texts(json, "missing_members", list->missing_members, list->n_missing_members);
}

static void print_usage(FILE *out, const Quoral__Credential *credential,
                        const Quoral__CredentialListResponse *list)
{
    if (credential->connections) {
        (void)fprintf(out, ": in use, %" PRIu32 " connection%s", credential->connections,
                      credential->connections == 1 ? "" : "s");
        return;
    }
    char last_used[DATE_SIZE];
    format_date(credential->last_used_ms / MS_PER_S, last_used);
    if (credential->last_used_ms) {
        (void)fprintf(out, ": last used %s", last_used);
    } else {
        (void)fputs(": no use seen", out);
    }
    (void)fputs(list->n_missing_members ? ", but not all members reported" : "", out);
}

/* Also prints the credential's usage, unless `list` is NULL. */
static void print_credential(const cli_t *cli, FILE *out, const char *verb,
                             const Quoral__Credential *credential,
                             const Quoral__CredentialListResponse *list)
{
    char expires[DATE_SIZE];
    const bool is_expired = (time_t)credential->expires_s <= time(NULL);
    format_date(credential->expires_s, expires);
    if (cli->printer.ops == &printer_json) {
        json_writer_t *json = json_line_begin(out);
        json_write_open(json, NULL, '{');
        json_write_text(json, "user", credential->user);
        json_write_text(json, "id", credential->id);
        json_write_text(json, "expires", expires);
        json_write_bool(json, "expired", is_expired);
        json_write_bool(json, "built_in", credential->is_built_in);
        if (list) {
            write_usage(json, credential, list);
        }
        json_write_close(json, '}');
        json_line_end(&json);
        return;
    }
    print_escaped(out, verb, credential->user);
    (void)fprintf(out, " %s (%s %s%s)", credential->id, is_expired ? "expired" : "expires", expires,
                  credential->is_built_in ? ", part of the cluster secret" : "");
    if (list) {
        print_usage(out, credential, list);
        (void)fputs(credential->is_renewal_due ? "; due for renewal" : "", out);
    }
    (void)fputc('\n', out);
}

void credentials_print(const cli_t *cli, FILE *out, const char *verb,
                       const Quoral__Credential *credential)
{
    print_credential(cli, out, verb, credential, NULL);
}

/* Prints those of one user, or all if `user` is NULL, and frees the list. */
static int print_list(cli_t *cli, const char *verb, const char *user,
                      Quoral__CredentialListResponse *list)
{
    for (size_t i = 0; i < list->n_credentials; i++) {
        if (!user || strcmp(user, list->credentials[i]->user) == 0) {
            print_credential(cli, cli->out, verb, list->credentials[i],
                             list->has_usage ? list : NULL);
        }
    }
    quoral__credential_list_response__free_unpacked(list, NULL);
    return printer_flush(&cli->printer);
}

static void warn_of_missing_usage(const cli_t *cli, const Quoral__CredentialListResponse *list)
{
    for (size_t i = 0; i < list->n_missing_members; i++) {
        print_escaped(cli->err, "Warning: the usage does not include member ",
                      list->missing_members[i]);
        (void)fputc('\n', cli->err);
    }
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
    /* Scripts parse the plain lines, so those get longer only for a person or on request. */
    bool shows_usage = flags_bool(&cli->flags, "usage") || isatty(fileno(cli->out));
    code = code ? code : fetch(cli, shows_usage || cli->printer.ops == &printer_json, &all);
    if (code == 0 && shows_usage) {
        warn_of_missing_usage(cli, all);
    }
    return code ? code : print_list(cli, "", args->n ? args->items[0] : NULL, all);
}

/* The cluster lists credentials oldest first. */
static int find_is_newest(cli_t *cli, const char *user, const char *id, bool *is_newest_p)
{
    Quoral__CredentialListResponse *all = NULL;
    int code = credentials_fetch(cli, &all);
    for (size_t i = 0; !code && i < all->n_credentials; i++) {
        if (strcmp(all->credentials[i]->user, user) == 0) {
            *is_newest_p = strcmp(all->credentials[i]->id, id) == 0;
        }
    }
    quoral__credential_list_response__free_unpacked(all, NULL);
    return code;
}

static int run_revoke(cli_t *cli, const strings_t *args)
{
    /* An unset shell variable in place of the ID must not revoke all credentials. */
    if (args->n < 1 || args->n > 2 || !args->items[0][0] || !args->items[args->n - 1][0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "credentials revoke takes a user name and an optional ID, "
                        "which must not be empty");
    }
    const char *user = args->items[0];
    const char *id = args->n == 2 ? args->items[1] : "";
    bool revokes_newest = true;
    Quoral__CredentialListResponse *revoked = NULL;
    int code = cli_connect(cli);
    code = code ? code : service_check_format(cli);
    code = code || !id[0] ? code : find_is_newest(cli, user, id, &revokes_newest);
    code = code ? code : credentials_revoke(cli, user, id, &revoked);
    code = code ? code : print_list(cli, "Revoked ", NULL, revoked);
    /* Revoking an older credential completes a rotation, which a list does not undo. */
    if (!code && revokes_newest) {
        managed_users_warn_of_return(cli, user, false);
    }
    return code;
}

static const flag_def_t list_flags[] = {
    {"usage", 0, FLAG_BOOL, "false", "show the usage even if the output is not a terminal"}, {0}};

static const command_t command_list = {
    .name = "list",
    .arguments = "[user]",
    .summary = "Lists credentials with their user, ID, expiry and usage, oldest first",
    .text = "Lists credentials with their user, ID and expiry, oldest first. On a terminal, in "
            "JSON and\n"
            "with --usage, it adds their connections to all members, or when they were last used.\n"
            "A member forgets earlier use when it restarts. Credentials that are in use and about\n"
            "to expire are marked as due for renewal.",
    .flags = list_flags,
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

static const command_t *const commands[] = {&credentials_apply,  &credentials_create,
                                            &credentials_export, &command_list,
                                            &command_revoke,     NULL};

const command_t command_credentials = {
    .name = "credentials",
    .summary = "Manages the credentials files of a cluster that runs with --secret",
    .group = GROUP_AUTH,
    .is_own = true,
    .children = commands,
};
