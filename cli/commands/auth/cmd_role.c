/* role: manages roles and their permissions on keys. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/kv_requests.h"
#include "cli/commands/auth/role_text.h"

/* ---- key ranges ---- */

typedef struct {
    ProtobufCBinaryData key, end; /* owned */
} keys_t;

static void keys_deinit(keys_t *self)
{
    free(self->key.data);
    free(self->end.data);
}

/* Parses a key range from the arguments and flags. Returns NULL or a static error. An empty key means the smallest
 * key. */
static const char *read_keys(const cli_t *cli, char *const *args, size_t n, keys_t *out)
{
    bool prefix = flags_bool(&cli->flags, "prefix");
    bool from_key = flags_bool(&cli->flags, "from-key");
    const char *key = args[0];
    bool is_empty = key[0] == 0;
    *out = (keys_t){.key = kv_bytes(key, is_empty ? 1 : strlen(key))};
    if (prefix && from_key && (is_empty || n == 1)) {
        return "--from-key and --prefix flags are mutually exclusive";
    }
    if (!is_empty && n > 1 && (prefix || from_key)) {
        return prefix ? "unexpected endkey argument with --prefix flag"
                      : "unexpected endkey argument with --from-key flag";
    }
    if (is_empty || n == 1) {
        out->end = prefix && !is_empty  ? kv_prefix_end(key)
                   : prefix || from_key ? kv_bytes("", 1)
                                        : (ProtobufCBinaryData){0};
    } else {
        out->end = kv_bytes(args[1], strlen(args[1]));
    }
    return NULL;
}

/* ---- changes ---- */

static int change(cli_t *cli, const char *method, const char *name, const char *done)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.name = (char *)(uintptr_t)name;
    return auth_change(cli, method, &request.base, xasprintf("Role %s %s\n", name, done));
}

static int need_name(cli_t *cli, const strings_t *args, const char *command)
{
    return args->n == 1 ? EXIT_DONE
                        : cli_fail(cli, EXIT_BAD_ARGS,
                                   "role %s command requires role name as its argument", command);
}

static int run_add(cli_t *cli, const strings_t *args)
{
    int code = need_name(cli, args, "add");
    return code != EXIT_DONE ? code : change(cli, "RoleAdd", args->items[0], "created");
}

static int run_delete(cli_t *cli, const strings_t *args)
{
    int code = need_name(cli, args, "delete");
    return code != EXIT_DONE ? code : change(cli, "RoleDelete", args->items[0], "deleted");
}

/* Parses a permission type. Returns false if it is unknown. */
static bool read_type(const char *text, Etcdserverpb__AuthPermission__Type *type)
{
    static const char *const names[] = {"read", "write", "readwrite"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcasecmp(names[i], text) == 0) {
            *type = (Etcdserverpb__AuthPermission__Type)i;
            return true;
        }
    }
    return false;
}

static int run_grant(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Etcdserverpb__AuthPermission permission = ETCDSERVERPB__AUTH_PERMISSION__INIT;
    if (args->n < 3) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "role grant command requires role name, permission type, and key [endkey] "
                        "as its argument");
    }
    if (!read_type(args->items[1], &permission.permtype)) {
        return cli_fail(cli, EXIT_BAD_ARGS, "invalid permission type: %s", args->items[1]);
    }
    keys_t keys;
    const char *error = read_keys(cli, args->items + 2, args->n - 2, &keys);
    request.name = args->items[0];
    request.perm = &permission;
    permission.key = keys.key;
    permission.range_end = keys.end;
    int code = error ? cli_fail(cli, EXIT_BAD_ARGS, "%s", error)
                     : auth_change(cli, "RoleGrantPermission", &request.base,
                                   xasprintf("Role %s updated\n", args->items[0]));
    keys_deinit(&keys);
    return code;
}

static char *revoked(const char *role, const char *key, const keys_t *keys)
{
    const ProtobufCBinaryData *end = &keys->end;
    if (end->len == 0) {
        return xasprintf("Permission of key %s is revoked from role %s\n", key, role);
    }
    if (end->len == 1 && end->data[0] == 0) {
        return xasprintf("Permission of range [%s, <open ended> is revoked from role %s\n", key,
                         role);
    }
    return xasprintf("Permission of range [%s, %.*s) is revoked from role %s\n", key, (int)end->len,
                     (const char *)end->data, role);
}

static int run_revoke(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    if (args->n < 2) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "role revoke-permission command requires role name and key [endkey] as its "
                        "argument");
    }
    keys_t keys;
    const char *error = read_keys(cli, args->items + 1, args->n - 1, &keys);
    request.role = args->items[0];
    request.key = keys.key;
    request.range_end = keys.end;
    int code = error ? cli_fail(cli, EXIT_BAD_ARGS, "%s", error)
                     : auth_change(cli, "RoleRevokePermission", &request.base,
                                   revoked(args->items[0], args->items[1], &keys));
    keys_deinit(&keys);
    return code;
}

/* ---- reads ---- */

static int run_get(cli_t *cli, const strings_t *args)
{
    int code = need_name(cli, args, "get");
    code = code != EXIT_DONE ? code : cli_connect(cli);
    return code != EXIT_DONE ? code : role_print(cli, args->items[0]);
}

static int run_list(cli_t *cli, const strings_t *args)
{
    return args->n != 0 ? cli_fail(cli, EXIT_BAD_ARGS, "role list command requires no arguments")
                        : role_print_names(cli, "RoleList", "roles", false);
}

/* ---- the commands ---- */

static const flag_def_t key_flags[] = {
    {"prefix", 0, FLAG_BOOL, "false", "apply to all keys with this prefix"},
    {"from-key", 0, FLAG_BOOL, "false", "apply to this key and all keys that sort after it"},
    {0},
};

static const command_t role_add = {
    .name = "add", .arguments = "<role>", .summary = "Creates a role", .run = run_add};
static const command_t role_delete = {.name = "delete",
                                      .arguments = "<role>",
                                      .summary = "Deletes a role and revokes it from all users",
                                      .run = run_delete};
static const command_t role_get = {.name = "get",
                                   .arguments = "<role>",
                                   .summary = "Shows the permissions of a role",
                                   .run = run_get};
static const command_t role_list = {.name = "list", .summary = "Lists all roles", .run = run_list};
static const command_t role_grant = {.name = "grant-permission",
                                     .arguments =
                                         "[options] <role> read|write|readwrite <key> [end]",
                                     .summary = "Grants a role read or write access to keys",
                                     .text = "Grants a role read or write access to a key, to a "
                                             "prefix, or to the keys from <key> up to,\n"
                                             "but not including, [end].\n\n"
                                             "  role grant-permission --prefix app readwrite /app/",
                                     .flags = key_flags,
                                     .run = run_grant};
static const command_t role_revoke = {
    .name = "revoke-permission",
    .arguments = "[options] <role> <key> [end]",
    .summary = "Revokes a permission from a role",
    .text =
        "Revokes a permission from a role. Specify the same key, range or prefix as when it was\n"
        "granted.",
    .flags = key_flags,
    .run = run_revoke};
static const command_t *const role_commands[] = {&role_add,   &role_delete, &role_get, &role_list,
                                                 &role_grant, &role_revoke, NULL};

const command_t command_role = {
    .name = "role",
    .summary = "Manages roles, which grant access to keys",
    .text =
        "Manages roles. A role is a named set of permissions to read or write keys. Assign it to\n"
        "users with \"user grant-role\". Permissions take effect while authentication is enabled.",
    .group = GROUP_AUTH,
    .children = role_commands,
};
