/* The user and role of `credentials create`. Each step is skipped if it is already done, so that an interrupted command
 * can be repeated. The role gets its permissions only after the user has it: a role that has permissions, but that the
 * user does not have, therefore belongs to someone else. */
#include <stdlib.h>

#include "cli/commands/auth/auth_calls.h"
#include "cli/commands/auth/credentials.h"
#include "cli/commands/auth/role_text.h"
#include "cli/kv_requests.h"

/* Sets *is_listed_p to whether the method's response contains `name`. */
static int find(cli_t *cli, const char *method, const char *argument, const char *name,
                bool *is_listed_p)
{
    Etcdserverpb__AuthResponse *list = NULL;
    int code = auth_names(cli, method, argument, &list);
    *is_listed_p = list && strings_contain(list->names, list->n_names, name);
    etcdserverpb__auth_response__free_unpacked(list, NULL);
    return code;
}

int credentials_change(cli_t *cli, const char *method, const ProtobufCMessage *request)
{
    ProtobufCMessage *response = NULL;
    int code = auth_ask(cli, method, request, &etcdserverpb__auth_response__descriptor, &response);
    protobuf_c_message_free_unpacked(response, NULL);
    return code;
}

int credentials_change_named(cli_t *cli, const char *method, const char *name, const char *second)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.name = (char *)(uintptr_t)name;
    request.second = (char *)(uintptr_t)second;
    return credentials_change(cli, method, &request.base);
}

int credentials_add_user(cli_t *cli, const char *name)
{
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Etcdserverpb__AuthUserAddOptions options = ETCDSERVERPB__AUTH_USER_ADD_OPTIONS__INIT;
    options.no_password = true;
    request.name = (char *)(uintptr_t)name;
    request.options = &options;
    return credentials_change(cli, "UserAdd", &request.base);
}

static bool is_same(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
    return slice_equal(slice(a.data, a.len), slice(b.data, b.len));
}

/* A grant replaces the permission for the same range, so it must include what the role (NULL if new) already has. */
static int grant(cli_t *cli, const char *name, const Etcdserverpb__AuthRoleGetResponse *role,
                 const char *prefix, bool writes)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Etcdserverpb__AuthPermission wanted = ETCDSERVERPB__AUTH_PERMISSION__INIT;
    const Etcdserverpb__AuthPermission *present = NULL;
    wanted.key = kv_bytes(prefix, prefix[0] ? strlen(prefix) : 1); /* the first key is one NUL */
    wanted.range_end = kv_prefix_end(prefix);
    for (size_t i = 0; role && i < role->n_perm; i++) {
        if (is_same(role->perm[i]->key, wanted.key) &&
            is_same(role->perm[i]->range_end, wanted.range_end)) {
            present = role->perm[i];
        }
    }
    if (writes || (present && present->permtype != ETCDSERVERPB__AUTH_PERMISSION__TYPE__READ)) {
        wanted.permtype = ETCDSERVERPB__AUTH_PERMISSION__TYPE__READWRITE;
    }
    request.name = (char *)(uintptr_t)name;
    request.perm = &wanted;
    bool is_granted = present && present->permtype == wanted.permtype;
    int code =
        is_granted ? EXIT_DONE : credentials_change(cli, "RoleGrantPermission", &request.base);
    free(wanted.key.data);
    free(wanted.range_end.data);
    return code;
}

/* Refuses an existing role that would give this user more than was asked for, or give other users anything. */
static int check_role(cli_t *cli, const char *name, bool has_foreign_permissions,
                      const Etcdserverpb__AuthResponse *users)
{
    if (strcmp(name, "root") == 0) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "root may do everything, so it takes no permission flags");
    }
    if (has_foreign_permissions) {
        return cli_fail(
            cli, EXIT_ERROR,
            "the role \"%s\" already exists, and the user does not have it: choose another name, "
            "or remove the role with `role delete`",
            name);
    }
    int code = EXIT_DONE;
    bool is_shared = false;
    for (size_t i = 0; i < users->n_names && !code && !is_shared; i++) {
        if (strcmp(users->names[i], name) != 0) {
            code = find(cli, "UserGet", users->names[i], name, &is_shared);
        }
    }
    return is_shared
               ? cli_fail(cli, EXIT_ERROR,
                          "other users have the role \"%s\", and would get these permissions too: "
                          "choose another name, or omit the permission flags",
                          name)
               : code;
}

static int ensure_grants(cli_t *cli, const char *name, const credentials_grants_t *grants,
                         const Etcdserverpb__AuthResponse *users)
{
    Etcdserverpb__AuthRoleGetResponse *role = NULL;
    const bool user_exists = strings_contain(users->names, users->n_names, name);
    bool role_exists = false;
    bool has_role = false;
    int code = find(cli, "RoleList", NULL, name, &role_exists);
    code = code || !user_exists ? code : find(cli, "UserGet", name, name, &has_role);
    code = code || !role_exists ? code : role_fetch(cli, name, &role);
    if (!code && (role || has_role)) {
        code = check_role(cli, name, !has_role && role->n_perm > 0, users);
    }
    code = code || user_exists ? code : credentials_add_user(cli, name);
    code = code || role_exists ? code : credentials_change_named(cli, "RoleAdd", name, "");
    code = code || has_role ? code : credentials_change_named(cli, "UserGrantRole", name, name);
    for (size_t i = 0; i < grants->read.n && !code; i++) {
        code = grant(cli, name, role, grants->read.items[i], false);
    }
    for (size_t i = 0; i < grants->readwrite.n && !code; i++) {
        code = grant(cli, name, role, grants->readwrite.items[i], true);
    }
    etcdserverpb__auth_role_get_response__free_unpacked(role, NULL);
    return code;
}

int credentials_ensure_user(cli_t *cli, const char *name, const credentials_grants_t *grants)
{
    Etcdserverpb__AuthResponse *users = NULL;
    int code = auth_names(cli, "UserList", NULL, &users);
    if (code) {
        return code;
    }
    const bool exists = strings_contain(users->names, users->n_names, name);
    if (grants->read.n + grants->readwrite.n == 0) {
        code = exists ? EXIT_DONE : credentials_add_user(cli, name);
    } else if (!(code = ensure_grants(cli, name, grants, users)) && exists) {
        (void)fprintf(cli->err,
                      "Warning: the user \"%s\" already existed; it keeps its earlier permissions, "
                      "and all its "
                      "credentials have the new ones\n",
                      name);
    }
    etcdserverpb__auth_response__free_unpacked(users, NULL);
    return code;
}

int credentials_describe_user(cli_t *cli, const char *name, buf_t *out)
{
    Etcdserverpb__AuthResponse *roles = NULL;
    int code = auth_names(cli, "UserGet", name, &roles);
    for (size_t i = 0; !code && i < roles->n_names; i++) {
        Etcdserverpb__AuthRoleGetResponse *role = NULL;
        if (strcmp(roles->names[i], "root") == 0) {
            buf_text(out, "  all (role root)\n");
        } else if (!(code = role_fetch(cli, roles->names[i], &role))) {
            role_summarize(role, out);
        }
        etcdserverpb__auth_role_get_response__free_unpacked(role, NULL);
    }
    if (out->len == 0) {
        buf_text(out, "  none\n");
    }
    etcdserverpb__auth_response__free_unpacked(roles, NULL);
    return code;
}
