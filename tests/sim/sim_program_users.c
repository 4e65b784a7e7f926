/* The users of programs. With --secret or passwords, an operator creates them while the faults are already going on,
 * and then keeps changing a role that nobody has. Programs are refused until their user exists. */
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "tests/sim/sim_programs.h"

#define ROLE     "app"
#define PASSWORD "password"

enum { PERMISSION_READ_WRITE = 2 };

static const char *const user_names[] = {[USER_ROOT] = "root", [USER_APP] = "app", [USER_GUEST] = "guest"};

/* ---- the members' side ---- */

/* The simulator has no certificates. A signing request is the key itself, and serves for both TLS and CURVE. */
static credential_t credential_of(uint8_t number)
{
    credential_t credential = {.expires_s = UINT32_MAX};
    memset(credential.tls_key, 1 + number, sizeof credential.tls_key);
    memset(credential.curve_key, 1 + number, sizeof credential.curve_key);
    return credential;
}

static char *sign(void *context, slice_t user, slice_t request, uint64_t lifetime_s, buf_t *certificate,
                  credential_t *out)
{
    (void)context;
    (void)lifetime_s;
    buf_append(certificate, user.data, user.len);
    memcpy(out->tls_key, request.data, sizeof out->tls_key);
    out->expires_s = UINT32_MAX;
    return NULL;
}

static uint64_t unix_us(void)
{
    return SIM_BEGAN_MS * US_PER_MS;
}

void users_init(programs_t *self)
{
    self->secret = (cluster_secret_t){
        .built_in = credential_of(USERS), .first_root = credential_of(USER_ROOT), .sign = sign, .unix_us = unix_us};
    self->secret.built_in.is_built_in = true;
    for (uint8_t user = 0; user < (uint8_t)USERS; user++) {
        credential_t credential = credential_of(user);
        credential_name(CREDENTIAL_BY_CURVE, credential.curve_key, self->keys[user]);
    }
    const char *root = self->security == SECURITY_SECRET ? self->keys[USER_ROOT] : user_names[USER_ROOT];
    self->root_name = self->security == SECURITY_NONE ? NULL : bytes_new(root, strlen(root));
}

const cluster_secret_t *programs_secret(const programs_t *self)
{
    return self->security == SECURITY_SECRET ? &self->secret : NULL;
}

const bytes_t *programs_root_name(const programs_t *self)
{
    return self->root_name;
}

/* ---- the programs' side ---- */

const char *users_key(const program_t *program)
{
    return program->all->security == SECURITY_SECRET ? program->all->keys[program->habits.user] : NULL;
}

void users_log_in(program_t *program)
{
    if (program->all->security == SECURITY_PASSWORDS) {
        buf_t request = {0};
        buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_NAME, slice_str(user_names[program->habits.user]));
        buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_PASSWORD, slice_str(PASSWORD));
        client_session_login(program->session, buf_slice(&request), LOGIN_ACCEPTED);
        buf_deinit(&request);
    }
}

bool users_is_dismissed(const program_t *program)
{
    return program->habits.user == USER_GUEST && program->all->deletes_guest;
}

/* ---- the operator ---- */

typedef enum { ADD_ROLE, ALLOW_ALL, ADD_USER, GRANT_ROLE, ADD_KEY, ENABLE, DELETE_ROLE, DELETE_USER } action_t;

typedef struct {
    action_t action;
    user_t user;
    const char *role;
} operation_t;

/* --secret has created root, and has enabled authentication. */
static const operation_t with_secret[] = {
    {ADD_ROLE, .role = ROLE},       {ALLOW_ALL, .role = ROLE},     {ADD_USER, USER_APP, NULL},
    {GRANT_ROLE, USER_APP, ROLE},   {ADD_KEY, USER_APP, NULL},     {ADD_USER, USER_GUEST, NULL},
    {GRANT_ROLE, USER_GUEST, ROLE}, {ADD_KEY, USER_GUEST, NULL}};
static const operation_t with_passwords[] = {
    {ADD_ROLE, .role = ROLE},       {ALLOW_ALL, .role = ROLE},       {ADD_USER, USER_APP, NULL},
    {GRANT_ROLE, USER_APP, ROLE},   {ADD_USER, USER_GUEST, NULL},    {GRANT_ROLE, USER_GUEST, ROLE},
    {ADD_USER, USER_ROOT, NULL},    {GRANT_ROLE, USER_ROOT, "root"}, {.action = ENABLE}};

bool users_are_ready(const programs_t *self)
{
    switch (self->security) {
    case SECURITY_SECRET: return self->operations_done >= sizeof with_secret / sizeof *with_secret;
    case SECURITY_PASSWORDS: return self->operations_done >= sizeof with_passwords / sizeof *with_passwords;
    default: return true;
    }
}

static operation_t next_operation(const programs_t *self)
{
    if (!users_are_ready(self)) {
        return (self->security == SECURITY_SECRET ? with_secret : with_passwords)[self->operations_done];
    }
    if (self->deletes_guest && !self->is_guest_deleted) {
        return (operation_t){DELETE_USER, USER_GUEST, NULL};
    }
    return (operation_t){self->operations_done % 2 ? DELETE_ROLE : ADD_ROLE, .role = "unused"};
}

/* Writes the request, and returns its method. */
static const char *write_operation(const programs_t *self, operation_t operation, buf_t *out)
{
    static const uint8_t all_keys[] = {0};
    static const char *const methods[] = {
        [ADD_ROLE] = "etcdserverpb.Auth/RoleAdd",       [ALLOW_ALL] = "etcdserverpb.Auth/RoleGrantPermission",
        [ADD_USER] = "etcdserverpb.Auth/UserAdd",       [GRANT_ROLE] = "etcdserverpb.Auth/UserGrantRole",
        [ADD_KEY] = "quoral.Native/CredentialCreate",   [ENABLE] = "etcdserverpb.Auth/AuthEnable",
        [DELETE_ROLE] = "etcdserverpb.Auth/RoleDelete", [DELETE_USER] = "etcdserverpb.Auth/UserDelete"};
    action_t action = operation.action;
    bool is_about_role = action == ADD_ROLE || action == ALLOW_ALL || action == DELETE_ROLE;
    credential_t credential = credential_of((uint8_t)operation.user);
    slice_t key = slice(credential.curve_key, sizeof credential.curve_key);
    buf_t inner = {0};
    if (action != ENABLE) {
        const char *name = is_about_role ? operation.role : user_names[operation.user];
        buf_field_bytes(out, PB_AUTH_REQUEST_NAME, slice_str(name));
    }
    if (action == ALLOW_ALL) {
        buf_field_u64(&inner, PB_AUTH_PERMISSION_PERM_TYPE, PERMISSION_READ_WRITE);
        buf_field_bytes(&inner, PB_AUTH_PERMISSION_KEY, slice(all_keys, sizeof all_keys));
        buf_field_bytes(&inner, PB_AUTH_PERMISSION_RANGE_END, slice(all_keys, sizeof all_keys));
        buf_field_bytes(out, PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM, buf_slice(&inner));
    } else if (action == ADD_USER && self->security == SECURITY_PASSWORDS) {
        buf_field_bytes(out, PB_AUTH_USER_ADD_REQUEST_PASSWORD, slice_str(PASSWORD));
    } else if (action == ADD_USER) {
        buf_field_u64(&inner, PB_AUTH_USER_ADD_OPTIONS_NO_PASSWORD, 1);
        buf_field_bytes(out, PB_AUTH_USER_ADD_REQUEST_OPTIONS, buf_slice(&inner));
    } else if (action == GRANT_ROLE) {
        buf_field_bytes(out, PB_AUTH_USER_GRANT_ROLE_REQUEST_ROLE, slice_str(operation.role));
    } else if (action == ADD_KEY) {
        buf_field_bytes(out, PB_NATIVE_CREDENTIAL_CREATE_REQUEST_SIGNING_REQUEST, key);
        buf_field_bytes(out, PB_NATIVE_CREDENTIAL_CREATE_REQUEST_CURVE_KEY, key);
    }
    buf_deinit(&inner);
    return methods[action];
}

static bool says(const client_call_t *call, const char *words)
{
    return memmem(call->text.data, call->text.len, words, strlen(words)) != NULL;
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    programs_t *self = call->owner;
    /* An earlier attempt with an unknown outcome may have done it. */
    bool is_done = call->code == GRPC_OK || says(call, "already") || says(call, "not found");
    self->is_guest_deleted |= is_done && strstr(call->method, "UserDelete");
    self->operations_done += is_done;
    self->sim->counts[COUNT_USER_CHANGES] += call->code == GRPC_OK;
    self->operation_us = now_us + (is_done && !users_are_ready(self) ? 0 : sim_below(self->sim, US_PER_S));
}

uint64_t users_operate(program_t *operator)
{
    programs_t *self = operator->all;
    client_call_t *call = &self->operation;
    uint64_t now_us = programs_now_us(self->sim);
    if (self->keeps_roles && (!self->deletes_guest || self->is_guest_deleted)) {
        return DEADLINE_NONE;
    }
    if (now_us >= self->operation_us) {
        self->operation_us = DEADLINE_NONE;
        buf_deinit(&call->body);
        *call = (client_call_t){
            .yields = true, .deadline_us = now_us + CLIENT_QUESTION_US, .on_done = on_done, .owner = self};
        call->method = write_operation(self, next_operation(self), &call->body);
        client_session_call(operator->session, call, now_us);
    }
    return self->operation_us;
}
