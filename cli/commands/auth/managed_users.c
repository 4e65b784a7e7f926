#include "cli/commands/auth/managed_users.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/auth/role_text.h"
#include "cli/print/screen_text.h"

#define ROLE_PREFIX "apply/"

int managed_users_init(managed_users_t *self, cli_t *cli, const char *list_name, bool is_dry_run)
{
    *self = (managed_users_t){.cli = cli,
                              .is_dry_run = is_dry_run,
                              .role_prefix = xasprintf(ROLE_PREFIX "%s/", list_name)};
    int code = credentials_fetch(cli, &self->credentials);
    code = code ? code : auth_names(cli, "UserList", NULL, &self->users);
    return code ? code : auth_names(cli, "RoleList", NULL, &self->roles);
}

void managed_users_deinit(managed_users_t *self)
{
    quoral__credential_list_response__free_unpacked(self->credentials, NULL);
    etcdserverpb__auth_response__free_unpacked(self->users, NULL);
    etcdserverpb__auth_response__free_unpacked(self->roles, NULL);
    free(self->role_prefix);
}

static bool announce_escaped(managed_users_t *self, const char *user, const char *verb,
                             slice_t object)
{
    buf_t line = {0};
    screen_escape(&line, slice_str(user), "", (locale_t)0);
    buf_printf(&line, ": %s ", verb);
    buf_append(&line, object.data, object.len);
    (void)fprintf(self->cli->out, "%.*s\n", (int)line.len, (const char *)line.data);
    (void)fflush(self->cli->out); /* an error on stderr must follow the change that failed */
    buf_deinit(&line);
    self->changes++;
    return !self->is_dry_run;
}

bool managed_users_announce(managed_users_t *self, const char *user, const char *verb,
                            const char *object)
{
    buf_t escaped = {0};
    screen_escape(&escaped, slice_str(object), "", (locale_t)0);
    bool proceeds = announce_escaped(self, user, verb, buf_slice(&escaped));
    buf_deinit(&escaped);
    return proceeds;
}

/* ---- ownership ---- */

static bool has_name(const Etcdserverpb__AuthResponse *list, const char *name)
{
    return list && strings_contain(list->names, list->n_names, name);
}

static bool has_credentials(const managed_users_t *self, const char *user)
{
    for (size_t i = 0; i < self->credentials->n_credentials; i++) {
        if (strcmp(self->credentials->credentials[i]->user, user) == 0) {
            return true;
        }
    }
    return false;
}

bool managed_users_was_listed(const managed_users_t *self, const char *user)
{
    char *role = xasprintf("%s%s", self->role_prefix, user);
    bool exists = has_name(self->roles, role);
    free(role);
    return exists;
}

int managed_users_find_ownership(managed_users_t *self, const char *user, ownership_t *ownership_p)
{
    char *role = xasprintf("%s%s", self->role_prefix, user);
    Etcdserverpb__AuthResponse *held = NULL;
    permissions_t *content = NULL;
    int code = EXIT_DONE;
    *ownership_p = has_name(self->users, user) ? OWNERSHIP_FOREIGN : OWNERSHIP_MANAGED;
    if (*ownership_p == OWNERSHIP_FOREIGN && has_name(self->roles, role) &&
        !(code = role_fetch(self->cli, role, &content)) &&
        !(code = auth_names(self->cli, "UserGet", user, &held))) {
        /* Someone may have revoked the role, or deleted the user and reused its name. In contrast, a run that
         * stopped before it granted the role has also left the role empty. */
        bool is_unfinished =
            content->n_perm == 0 && held->n_names == 0 && !has_credentials(self, user);
        *ownership_p =
            has_name(held, role) || is_unfinished ? OWNERSHIP_MANAGED : OWNERSHIP_CUT_OFF;
    }
    etcdserverpb__auth_role_get_response__free_unpacked(content, NULL);
    etcdserverpb__auth_response__free_unpacked(held, NULL);
    free(role);
    return code;
}

bool managed_users_is_role_of(const char *role, const char *user)
{
    const char *slash = slice_starts_with(slice_str(role), slice_str(ROLE_PREFIX))
                            ? strchr(role + strlen(ROLE_PREFIX), '/')
                            : NULL;
    return slash && strcmp(slash + 1, user) == 0;
}

void managed_users_warn_of_return(cli_t *cli, const char *user, bool is_deleted)
{
    if (cli->credentials.user && strcmp(cli->credentials.user, user) == 0) {
        return; /* the caller may have just lost its own access */
    }
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    char *error = NULL;
    request.name = (char *)(uintptr_t)(is_deleted ? "" : user);
    /* The command has already succeeded, so a failure here is not its error. */
    if (cli_call(cli, cli->client,
                 is_deleted ? "/etcdserverpb.Auth/RoleList" : "/etcdserverpb.Auth/UserGet",
                 &request.base, &etcdserverpb__auth_response__descriptor,
                 cli_command_timeout_ms(cli), RETRY_REPEATABLE, &response, &error) != 0) {
        free(error);
        return;
    }
    const Etcdserverpb__AuthResponse *roles = (const Etcdserverpb__AuthResponse *)response;
    for (size_t i = 0; i < roles->n_names; i++) {
        if (managed_users_is_role_of(roles->names[i], user)) {
            (void)fprintf(
                cli->err,
                "Warning: \"%s\" comes from a list of programs (role %s). If its listed file no "
                "longer works, the next `credentials apply` or `docker compose up` replaces that "
                "file and lets it back in. To cut it off, delete its line from the list, and apply "
                "the list unless it is then empty\n",
                user, roles->names[i]);
        }
    }
    protobuf_c_message_free_unpacked(response, NULL);
}

/* ---- permissions ---- */

int managed_users_fetch(managed_users_t *self, const char *user, permissions_t **permissions_p)
{
    char *role = xasprintf("%s%s", self->role_prefix, user);
    int code = has_name(self->roles, role) ? role_fetch(self->cli, role, permissions_p) : EXIT_DONE;
    free(role);
    return code;
}

static bool announce_permission(managed_users_t *self, const char *user, const char *verb,
                                permission_message_t *permission)
{
    enum { INDENT = 2 };
    buf_t line = {0};
    role_summarize(&(permissions_t){.perm = &permission, .n_perm = 1}, &line);
    bool proceeds =
        announce_escaped(self, user, verb, slice(line.data + INDENT, line.len - INDENT - 1));
    buf_deinit(&line);
    return proceeds;
}

/* Grants come first, so that a running program never loses a key that both versions of the list allow. */
static int update_permissions(managed_users_t *self, const program_entry_t *program, char *role,
                              const permissions_t *present)
{
    permissions_t *wanted = permissions_new(&program->grants);
    int code = EXIT_DONE;
    for (size_t i = 0; !code && i < wanted->n_perm; i++) {
        Etcdserverpb__AuthRoleGrantPermissionRequest request =
            ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
        request.name = role;
        request.perm = wanted->perm[i];
        const permission_message_t *old = permissions_find(present, request.perm);
        if ((!old || old->permtype != request.perm->permtype) &&
            announce_permission(self, program->user, old ? "change to" : "grant", request.perm)) {
            code = credentials_change(self->cli, "RoleGrantPermission", &request.base);
        }
    }
    for (size_t i = 0; !code && present && i < present->n_perm; i++) {
        Etcdserverpb__AuthRoleRevokePermissionRequest request =
            ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
        request.role = role;
        request.key = present->perm[i]->key;
        request.range_end = present->perm[i]->range_end;
        if (!permissions_find(wanted, present->perm[i]) &&
            announce_permission(self, program->user, "revoke", present->perm[i])) {
            code = credentials_change(self->cli, "RoleRevokePermission", &request.base);
        }
    }
    permissions_destroy(&wanted);
    return code;
}

/* ---- users ---- */

int managed_users_update(managed_users_t *self, const program_entry_t *program,
                         const permissions_t *present)
{
    cli_t *cli = self->cli;
    const char *user = program->user;
    char *role = xasprintf("%s%s", self->role_prefix, user);
    Etcdserverpb__AuthResponse *held = NULL;
    int code = has_name(self->users, user) ? auth_names(cli, "UserGet", user, &held) : EXIT_DONE;
    if (!code && !has_name(held, role) &&
        managed_users_announce(self, user, "create", "the user")) {
        code =
            has_name(self->roles, role) ? code : credentials_change_named(cli, "RoleAdd", role, "");
        code = code || held ? code : credentials_add_user(cli, user);
        code = code ? code : credentials_change_named(cli, "UserGrantRole", user, role);
    }
    code = code ? code : update_permissions(self, program, role, present);
    for (size_t i = 0; !code && held && i < held->n_names; i++) {
        if (strcmp(held->names[i], role) != 0 &&
            managed_users_announce(self, user, "revoke the role", held->names[i])) {
            code = credentials_change_named(cli, "UserRevokeRole", user, held->names[i]);
        }
    }
    etcdserverpb__auth_response__free_unpacked(held, NULL);
    free(role);
    return code;
}

static int delete_program(managed_users_t *self, const char *user, const char *role)
{
    ownership_t ownership = OWNERSHIP_FOREIGN;
    int code = managed_users_find_ownership(self, user, &ownership);
    if (!code && ownership == OWNERSHIP_CUT_OFF) {
        (void)fprintf(
            self->cli->err,
            "Warning: keeping the user \"%s\" and its credentials, because it lacks the role %s. "
            "To remove it, use `user delete`\n",
            user, role);
    }
    if (!code && ownership == OWNERSHIP_MANAGED && has_name(self->users, user) &&
        managed_users_announce(self, user, "delete", "the user and its credentials")) {
        code = credentials_change_named(self->cli, "UserDelete", user, "");
    }
    if (!code && managed_users_announce(self, user, "delete the role", role)) {
        code = credentials_change_named(self->cli, "RoleDelete", role, "");
    }
    return code;
}

int managed_users_prune(managed_users_t *self, const program_list_t *list)
{
    const size_t len = strlen(self->role_prefix);
    int code = EXIT_DONE;
    for (size_t i = 0; !code && i < self->roles->n_names; i++) {
        const char *role = self->roles->names[i];
        if (strncmp(role, self->role_prefix, len) == 0 && !program_list_has(list, role + len)) {
            code = delete_program(self, role + len, role);
        }
    }
    return code;
}
