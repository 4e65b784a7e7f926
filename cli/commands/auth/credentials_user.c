/* The user and role of `credentials create`. Each step is skipped if it is already done, so that an interrupted command
 * can be repeated. The role gets its permissions only after the user has it: a role that has permissions, but that the
 * user does not have, therefore belongs to someone else. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/auth/managed_users.h"
#include "cli/commands/auth/role_text.h"
#include "cli/shell_word.h"

/* The cluster's state before the command. */
typedef struct {
    cli_t *cli;
    const char *name;
    Etcdserverpb__AuthResponse *users;
    bool exists, role_exists, has_role; /* the role is the one with the user's name */
    bool is_root, is_listed;
    permissions_t *of_role;
    permissions_t *present; /* of all the user's roles */
    permissions_t *wanted;
} credentials_user_t;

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

/* ---- checks ---- */

static int read_user(credentials_user_t *self)
{
    cli_t *cli = self->cli;
    Etcdserverpb__AuthResponse *held = NULL;
    int code = find(cli, "RoleList", NULL, self->name, &self->role_exists);
    code = code || !self->role_exists ? code : role_fetch(cli, self->name, &self->of_role);
    code = code || !self->exists ? code : auth_names(cli, "UserGet", self->name, &held);
    for (size_t i = 0; !code && held && i < held->n_names; i++) {
        permissions_t *role = NULL;
        self->has_role |= strcmp(held->names[i], self->name) == 0;
        self->is_listed |= managed_users_is_role_of(held->names[i], self->name);
        if (strcmp(held->names[i], "root") == 0) {
            self->is_root = true;
        } else if (!(code = role_fetch(cli, held->names[i], &role))) {
            permissions_merge(self->present, &role);
        }
    }
    etcdserverpb__auth_response__free_unpacked(held, NULL);
    return code;
}

/* Refuses an existing role that would give this user more than was asked for, or give other users anything. */
static int check_role(const credentials_user_t *self)
{
    cli_t *cli = self->cli;
    const char *name = self->name;
    const Etcdserverpb__AuthResponse *users = self->users;
    if (!self->has_role && self->of_role->n_perm > 0) {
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

/* --serve and --call stand for several prefixes, so the commands are spelled out. */
static void suggest_grants(const credentials_user_t *self, buf_t *out)
{
    buf_t word = {0};
    shell_word_append(&word, self->name);
    char *name = buf_take_text(&word);
    buf_text(out, "To add the new ones to all its credentials, run:");
    if (!self->role_exists) {
        buf_printf(out, "\n  quoralctl role add %s", name);
    }
    if (!self->has_role) {
        buf_printf(out, "\n  quoralctl user grant-role %s %s", name, name);
    }
    for (size_t i = 0; i < self->wanted->n_perm; i++) {
        const permission_message_t *permission = self->wanted->perm[i];
        if (!permissions_cover(self->present, permission)) {
            /* A grant replaces the permission for the same keys, which here can only be a right to write. */
            const bool writes = permission->permtype != ETCDSERVERPB__AUTH_PERMISSION__TYPE__READ ||
                                permissions_find(self->of_role, permission);
            char *prefix = xstrndup(permission->key.data, permission->key.len);
            buf_printf(out, "\n  quoralctl role grant-permission %s %s ", name,
                       writes ? "readwrite" : "read");
            shell_word_append(out, prefix);
            buf_text(out, " --prefix");
            free(prefix);
        }
    }
    free(name);
}

static int refuse_other_permissions(const credentials_user_t *self)
{
    buf_t text = {0};
    int code = credentials_describe_user(self->cli, self->name, &text);
    buf_text(&text, "For a program with its own permissions, choose another name. For another file "
                    "with these, omit the permission flags.\n");
    if (self->is_listed) {
        buf_text(&text, "To change them, edit the user's line in its list of programs.");
    } else if (self->is_root || permissions_cover_all(self->present, self->wanted)) {
        buf_text(&text, "To remove some, use `role revoke-permission` or `user revoke-role`.");
    } else {
        suggest_grants(self, &text);
    }
    code = code ? code
                : cli_fail(self->cli, EXIT_ERROR,
                           "the user \"%s\" already exists with other permissions, so nothing was "
                           "changed. All its credentials have these:\n%.*s",
                           self->name, (int)text.len, (const char *)text.data);
    buf_deinit(&text);
    return code;
}

/* ---- changes ---- */

static int add_permissions(const credentials_user_t *self)
{
    cli_t *cli = self->cli;
    const char *name = self->name;
    int code = self->exists ? EXIT_DONE : credentials_add_user(cli, name);
    code = code || self->role_exists ? code : credentials_change_named(cli, "RoleAdd", name, "");
    code =
        code || self->has_role ? code : credentials_change_named(cli, "UserGrantRole", name, name);
    for (size_t i = 0; !code && i < self->wanted->n_perm; i++) {
        Etcdserverpb__AuthRoleGrantPermissionRequest request =
            ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
        request.name = (char *)(uintptr_t)name;
        request.perm = self->wanted->perm[i];
        code = credentials_change(cli, "RoleGrantPermission", &request.base);
    }
    return code;
}

/* The new file must have exactly the permissions that were named, and no other file may gain any. Only a user without
 * credentials, as after an interrupted command, can therefore get more. */
static int ensure_grants(credentials_user_t *self, const credentials_grants_t *grants,
                         bool has_credentials)
{
    if (strcmp(self->name, "root") == 0) {
        return cli_fail(self->cli, EXIT_BAD_ARGS,
                        "root may do everything, so it takes no permission flags");
    }
    int code = read_user(self);
    code =
        code ? code
             : cli_report(self->cli, EXIT_BAD_ARGS, permissions_check_bare(self->present, grants));
    const bool has_more = self->is_root || !permissions_cover_all(self->wanted, self->present);
    if (code || (!has_more && permissions_cover_all(self->present, self->wanted))) {
        return code;
    }
    code = self->role_exists ? check_role(self) : EXIT_DONE;
    if (!code && (has_more || has_credentials || self->is_listed)) {
        return refuse_other_permissions(self);
    }
    return code ? code : add_permissions(self);
}

int credentials_ensure_user(cli_t *cli, const char *name, const credentials_grants_t *grants,
                            bool has_credentials)
{
    credentials_user_t self = {.cli = cli, .name = name};
    int code = auth_names(cli, "UserList", NULL, &self.users);
    if (code) {
        return code;
    }
    self.exists = strings_contain(self.users->names, self.users->n_names, name);
    self.present = permissions_new(&(credentials_grants_t){0});
    self.wanted = permissions_new(grants);
    if (self.wanted->n_perm > 0) {
        code = ensure_grants(&self, grants, has_credentials);
    } else if (!self.exists) {
        code = credentials_add_user(cli, name);
    }
    permissions_destroy(&self.of_role);
    permissions_destroy(&self.present);
    permissions_destroy(&self.wanted);
    etcdserverpb__auth_response__free_unpacked(self.users, NULL);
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
