/* user: manages users and their roles. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/commands/auth/auth_calls.h"
#include "cli/commands/auth/managed_users.h"
#include "cli/commands/commands.h"
#include "cli/login.h"
#include "base/buf.h"
#include "cli/commands/auth/role_text.h"

/* ---- passwords ---- */

/* Prompts for a password twice. On failure, prints the error, sets *code_p and returns NULL. */
static char *ask_for_password(cli_t *cli, const char *name, int *code_p)
{
    char *question = xasprintf("Password of %s: ", name);
    char *again = xasprintf("Type password of %s again for confirmation: ", name);
    char *first = NULL;
    char *second = NULL;
    *code_p = login_prompt(cli, question, &first);
    if (first && first[0]) {
        *code_p = login_prompt(cli, again, &second);
    }
    const char *error = !first || !first[0]                     ? "empty password"
                        : !second || strcmp(first, second) != 0 ? "given passwords are different"
                                                                : NULL;
    if (error && *code_p == EXIT_DONE) {
        *code_p = cli_fail(cli, EXIT_BAD_ARGS, "%s", error);
    }
    if (error) {
        free(first);
        first = NULL;
    }
    free(second);
    free(question);
    free(again);
    return first;
}

/* Prompts for a password, or with --interactive=false reads the first word of the input. Returns NULL after an
 * error. */
static char *read_password(cli_t *cli, const char *name, int *code_p)
{
    if (flags_bool(&cli->flags, "interactive")) {
        return ask_for_password(cli, name, code_p);
    }
    char *line = NULL;
    *code_p = login_read_line(cli, &line);
    if (!line) {
        return *code_p == EXIT_DONE ? xstrdup("") : NULL;
    }
    line[strcspn(line, " \t\r\n")] = '\0';
    return line;
}

/* ---- changes ---- */

/* Gets the name and password from "name:password", the flags or the input. Returns 0 or an exit code. */
static int split(cli_t *cli, const char *typed, char **name, char **password)
{
    int code = EXIT_DONE;
    const char *apart = flags_string(&cli->flags, "new-user-password");
    const char *colon = strchr(typed, ':');
    bool has_none = flags_bool(&cli->flags, "no-password");
    if (has_none || apart[0] || !colon) {
        *name = xstrdup(typed);
        *password = has_none   ? xstrdup("")
                    : apart[0] ? xstrdup(apart)
                               : read_password(cli, typed, &code);
        return code;
    }
    *name = xstrndup(typed, (size_t)(colon - typed));
    *password = xstrdup(colon + 1);
    return (*name)[0] ? EXIT_DONE : cli_fail(cli, EXIT_BAD_ARGS, "empty user name is not allowed");
}

static int run_add(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "user add command requires user name as its argument");
    }
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Etcdserverpb__AuthUserAddOptions options = ETCDSERVERPB__AUTH_USER_ADD_OPTIONS__INIT;
    char *name = NULL, *password = NULL;
    int code = split(cli, args->items[0], &name, &password);
    if (code == EXIT_DONE) {
        request.name = name;
        request.password = password;
        request.options = &options;
        options.no_password = flags_bool(&cli->flags, "no-password");
        code = auth_change(cli, "UserAdd", &request.base, xasprintf("User %s created\n", name));
    }
    free(name);
    free(password);
    return code;
}

static int change(cli_t *cli, const char *method, const char *name, const char *second, char *text)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.name = (char *)(uintptr_t)name;
    request.second = (char *)(uintptr_t)second;
    return auth_change(cli, method, &request.base, text);
}

static int run_delete(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "user delete command requires user name as its argument");
    }
    int code = change(cli, "UserDelete", args->items[0], "",
                      xasprintf("User %s deleted\n", args->items[0]));
    if (code == EXIT_DONE) {
        managed_users_warn_of_return(cli, args->items[0], true);
    }
    return code;
}

static int run_passwd(cli_t *cli, const strings_t *args)
{
    int code = EXIT_DONE;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "user passwd command requires user name as its argument");
    }
    char *password = read_password(cli, args->items[0], &code);
    if (password) {
        code = change(cli, "UserChangePassword", args->items[0], password,
                      xstrdup("Password updated\n"));
        free(password);
    }
    return code;
}

static int run_grant_role(cli_t *cli, const strings_t *args)
{
    if (args->n != 2) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "user grant command requires user name and role name as its argument");
    }
    return change(cli, "UserGrantRole", args->items[0], args->items[1],
                  xasprintf("Role %s is granted to user %s\n", args->items[1], args->items[0]));
}

static int run_revoke_role(cli_t *cli, const strings_t *args)
{
    if (args->n != 2) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "user revoke-role requires user name and role name as its argument");
    }
    return change(cli, "UserRevokeRole", args->items[0], args->items[1],
                  xasprintf("Role %s is revoked from user %s\n", args->items[1], args->items[0]));
}

/* ---- reads ---- */

static int print_roles(cli_t *cli, const char *name, const Etcdserverpb__AuthResponse *user)
{
    auth_view_t view = {.header = user->header,
                        .answer = &user->base,
                        .list_name = "roles",
                        .names = user->names,
                        .names_n = user->n_names,
                        .has_no_fields = true};
    buf_printf(&view.text, "User: %s\nRoles:", name);
    for (size_t i = 0; i < user->n_names; i++) {
        buf_printf(&view.text, " %s", user->names[i]);
    }
    buf_byte(&view.text, '\n');
    return auth_view_print(cli, &view);
}

static int print_details(cli_t *cli, const char *name, const Etcdserverpb__AuthResponse *user)
{
    int code = EXIT_DONE;
    fprintf(cli->out, "User: %s\n", name);
    for (size_t i = 0; i < user->n_names && code == EXIT_DONE; i++) {
        fputc('\n', cli->out);
        code = role_print(cli, user->names[i]);
    }
    return code;
}

static int run_get(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "user get command requires user name as its argument");
    }
    Etcdserverpb__AuthResponse *user = NULL;
    int code = cli_connect(cli);
    code = code != EXIT_DONE ? code : auth_names(cli, "UserGet", args->items[0], &user);
    if (code == EXIT_DONE) {
        code = flags_bool(&cli->flags, "detail") ? print_details(cli, args->items[0], user)
                                                 : print_roles(cli, args->items[0], user);
    }
    etcdserverpb__auth_response__free_unpacked(user, NULL);
    return code;
}

static int run_list(cli_t *cli, const strings_t *args)
{
    return args->n != 0 ? cli_fail(cli, EXIT_BAD_ARGS, "user list command requires no arguments")
                        : role_print_names(cli, "UserList", "users", true);
}

/* ---- the commands ---- */

#define INTERACTIVE                                                                                \
    {                                                                                              \
        "interactive", 0, FLAG_BOOL, "true",                                                       \
            "prompt for the password; if false, read it from stdin"                                \
    }

static const flag_def_t add_flags[] = {
    INTERACTIVE,
    {"new-user-password", 0, FLAG_STRING, "", "password of the new user, instead of a prompt"},
    {"no-password", 0, FLAG_BOOL, "false",
     "create a user who can authenticate only with a TLS certificate or a CURVE key"},
    {0},
};
static const flag_def_t passwd_flags[] = {INTERACTIVE, {0}};
static const flag_def_t get_flags[] = {
    {"detail", 0, FLAG_BOOL, "false", "also show the permissions of each role"}, {0}};

static const command_t user_add = {.name = "add",
                                   .arguments = "<name or name:password> [options]",
                                   .summary = "Creates a user",
                                   .flags = add_flags,
                                   .run = run_add};
static const command_t user_delete = {
    .name = "delete", .arguments = "<name>", .summary = "Deletes a user", .run = run_delete};
static const command_t user_get = {.name = "get",
                                   .arguments = "<name> [options]",
                                   .summary = "Shows the roles of a user",
                                   .flags = get_flags,
                                   .run = run_get};
static const command_t user_list = {.name = "list", .summary = "Lists all users", .run = run_list};
static const command_t user_passwd = {.name = "passwd",
                                      .arguments = "<name> [options]",
                                      .summary = "Changes the password of a user",
                                      .flags = passwd_flags,
                                      .run = run_passwd};
static const command_t user_grant_role = {.name = "grant-role",
                                          .arguments = "<name> <role>",
                                          .summary = "Grants a role to a user",
                                          .run = run_grant_role};
static const command_t user_revoke_role = {.name = "revoke-role",
                                           .arguments = "<name> <role>",
                                           .summary = "Revokes a role from a user",
                                           .run = run_revoke_role};
static const command_t *const user_commands[] = {&user_add,         &user_delete, &user_get,
                                                 &user_list,        &user_passwd, &user_grant_role,
                                                 &user_revoke_role, NULL};

const command_t command_user = {
    .name = "user",
    .summary = "Manages users and their roles",
    .text =
        "Manages users. While authentication is enabled, clients log in as a user and can access\n"
        "only the keys that the user's roles permit.\n\n"
        "  user add alice\n"
        "  user grant-role alice app",
    .group = GROUP_AUTH,
    .children = user_commands,
};
