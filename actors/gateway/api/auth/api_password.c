/* Logins and new passwords. The auth actor runs bcrypt, which is slow.
 *
 * - A new password is hashed, and only the hash goes into the log.
 * - A login reads the user's hash and has the password checked against it. A simple token is then announced to all
 *   members through the log. If users or roles have changed in the meantime, the login restarts.
 *
 * The password is copied out of the request immediately. The core then wipes the request. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/auth/api_auth.h"
#include "base/encoding/base64.h"
#include "base/memory/secret.h"
#include "base/text/host_port.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/open_join.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"

typedef struct {
    bytes_t *user;
    secret_t *password;
    bytes_t *options;  /* of UserAdd */
    bytes_t *hash;     /* that the login must match; NULL = no such user */
    uint64_t revision; /* the auth revision at which the hash was read */
} password_job_t;

void api_password_destroy(api_t *self, call_t *call)
{
    (void)self;
    password_job_t *job = call->state;
    if (job) {
        bytes_unref(&job->user);
        secret_free(&job->password);
        bytes_unref(&job->options);
        bytes_unref(&job->hash);
        free(job);
    }
}

_Static_assert(PB_AUTH_USER_CHANGE_PASSWORD_REQUEST_NAME == PB_AUTH_USER_ADD_REQUEST_NAME &&
                   PB_AUTHENTICATE_REQUEST_NAME == PB_AUTH_USER_ADD_REQUEST_NAME,
               "one code path serves these messages");
_Static_assert(PB_AUTH_USER_CHANGE_PASSWORD_REQUEST_PASSWORD == PB_AUTH_USER_ADD_REQUEST_PASSWORD &&
                   PB_AUTHENTICATE_REQUEST_PASSWORD == PB_AUTH_USER_ADD_REQUEST_PASSWORD,
               "one code path serves these messages");

static password_job_t *new_job(call_t *call, const auth_request_t *asked)
{
    password_job_t *job = xcalloc(1, sizeof *job);
    job->user = bytes_new(asked->fields[PB_AUTH_USER_ADD_REQUEST_NAME].data,
                          asked->fields[PB_AUTH_USER_ADD_REQUEST_NAME].len);
    job->password = secret_new(asked->fields[PB_AUTH_USER_ADD_REQUEST_PASSWORD]);
    call->state = job;
    return job;
}

/* ---- requests to the auth actor ---- */

static void enqueue_job(api_t *self, call_t *call)
{
    auth_service_t *service = call->service;
    api_request_id(self, call);
    call_list_add(&service->queued, PHASE_SERVICE, call);
}

/* Returns the client's address without the port, which differs for each connection. ZeroMQ addresses have no port, and
 * no brackets around IPv6 addresses. */
static bytes_t *host_of(const api_t *self, const call_t *call)
{
    bytes_t *address = api_address(self, call);
    slice_t text = bytes_slice(address);
    host_port_t parts = host_port_parse(text);
    bytes_t *host =
        parts.has_port ? bytes_new(text.data, text.len - parts.port.len - 1) : bytes_ref(address);
    bytes_unref(&address);
    return host;
}

static void send(api_t *self, call_t *call)
{
    const password_job_t *job = call->state;
    bool is_login = call->method == METHOD_AUTHENTICATE;
    msg_t *msg = msg_new(MSG_AUTH_ASK);
    msg->u.auth_ask = (msg_auth_ask_t){.req_id = call->request_id,
                                       .op = is_login ? AUTH_OP_CHECK : AUTH_OP_HASH,
                                       .due_us = call->due_us,
                                       .password = secret_new(secret_slice(job->password)),
                                       .user = bytes_ref(job->user),
                                       .hash = bytes_ref(job->hash),
                                       .address = is_login ? host_of(self, call) : NULL,
                                       .revision = job->revision};
    outbox_put(self->out, ACTOR_AUTH, &msg);
}

/* The auth actor works in order, so each client has only a few requests there, and the rest wait here. */
static void flush(api_t *self, void *state)
{
    enum { CLIENT_REQUESTS = 4 };
    auth_service_t *service = state;
    call_t *next = NULL;
    for (call_t *call = service->queued.first; call && outbox_room(self->out, ACTOR_AUTH);
         call = next) {
        next = call->next;
        if (call->client->used[API_SHARE_LOGINS] < CLIENT_REQUESTS) {
            call_list_leave(call);
            api_hold(self, call, API_SHARE_LOGINS, 1);
            send(self, call);
        }
    }
}

/* ---- new passwords ---- */

static bool has_no_password(slice_t options)
{
    wire_field_t field;
    bool found = false;
    while (wire_next(&options, &field) == 0) {
        found = field.number == PB_AUTH_USER_ADD_OPTIONS_NO_PASSWORD && field.type == WIRE_VARINT
                    ? field.value != 0
                    : found;
    }
    return found;
}

/* `hash` is bcrypt's output, or empty for a user without a password. etcd's entries store it in base64. */
static void propose_hash(api_t *self, call_t *call, slice_t hash)
{
    const password_job_t *job = call->state;
    bool is_new = call->method == METHOD_AUTH_USER_ADD;
    buf_t out = {0};
    buf_t text = {0};
    base64_encode(hash, &text);
    buf_field_bytes(&out, PB_AUTH_USER_ADD_REQUEST_NAME, bytes_slice(job->user));
    if (is_new && job->options) {
        buf_field_header(&out, PB_AUTH_USER_ADD_REQUEST_OPTIONS,
                         has_no_password(bytes_slice(job->options)) ? 2 : 0);
        buf_field_u64(&out, PB_AUTH_USER_ADD_OPTIONS_NO_PASSWORD,
                      has_no_password(bytes_slice(job->options)));
    }
    buf_field_bytes(&out,
                    is_new ? PB_AUTH_USER_ADD_REQUEST_HASHED_PASSWORD
                           : PB_AUTH_USER_CHANGE_PASSWORD_REQUEST_HASHED_PASSWORD,
                    buf_slice(&text));
    api_propose_users(self, call, is_new ? OP_USER_ADD : OP_USER_CHANGE_PASSWORD, buf_slice(&out));
    buf_deinit(&text);
    buf_deinit(&out);
}

static api_error_t check_password(slice_t password)
{
    if (password.len > LIMIT_PASSWORD_BYTES) {
        return API_PASSWORD_TOO_LONG;
    }
    return password.len && memchr(password.data, 0, password.len) ? API_PASSWORD_WITH_NUL
                                                                  : API_NONE;
}

/* Handles UserAdd and UserChangePassword. */
void api_on_new_password(api_t *self, call_t *call, request_t *request)
{
    if (!api_require_level(self, call, request, LEVEL_FLOOR)) {
        return;
    }
    slice_t options = request->auth.fields[PB_AUTH_USER_ADD_REQUEST_OPTIONS];
    bool is_new = call->method == METHOD_AUTH_USER_ADD;
    api_error_t error = check_password(request->auth.fields[PB_AUTH_USER_ADD_REQUEST_PASSWORD]);
    password_job_t *job = new_job(call, &request->auth);
    job->options = is_new && options.data ? bytes_new(options.data, options.len) : NULL;
    bool has_none = is_new ? has_no_password(options) : secret_slice(job->password).len == 0;
    if (has_none) {
        propose_hash(self, call, slice(NULL, 0));
    } else if (error) {
        api_fail(self, call, error);
    } else {
        enqueue_job(self, call);
    }
}

/* ---- logins ---- */

void api_on_authenticate(api_t *self, call_t *call, request_t *request)
{
    /* The auth actor's queue is not part of any client's memory. */
    enum { ANONYMOUS_BYTES_MAX = 16 << 10 };
    if (api_needs_login(self, call) && bytes_len(request->message) > ANONYMOUS_BYTES_MAX) {
        api_fail(self, call, API_AUTH_FAILED);
        return;
    }
    bool needs_entry = self->rights && !self->cfg.tokens.key; /* for a simple token */
    if (needs_entry && !api_require_level(self, call, request, LEVEL_FLOOR)) {
        return;
    }
    new_job(call, &request->auth);
    api_read_soon(self, call, false);
}

static int find_hash(const api_t *self, password_job_t *job)
{
    kv_value_t row;
    auth_user_t user;
    int rc = mvcc_auth_get(self->view->reader, AUTH_USER, bytes_slice(job->user), &row);
    if (rc) {
        return rc < 0 ? rc : 0;
    }
    rc = auth_user_decode(kv_value_slice(&row), &user);
    if (rc == 0 && user.no_password) {
        rc = API_NO_PASSWORD_USER;
    } else if (rc == 0) {
        job->hash = bytes_new(user.password.data, user.password.len);
    }
    auth_user_deinit(&user);
    kv_value_deinit(&row);
    return rc;
}

void api_authenticate_read(api_t *self, call_t *call)
{
    password_job_t *job = call->state;
    if (!self->view->rights) {
        api_fail(self, call, API_AUTH_NOT_ENABLED);
        return;
    }
    bytes_unref(&job->hash);
    job->revision = rights_revision(shared_object(self->view->rights));
    int rc = find_hash(self, job);
    /* Anyone can get here without a key, so a user without a password must look like an unknown one. */
    if (rc >= 0 && api_needs_login(self, call) &&
        (bytes_len(job->hash) == 0 || secret_slice(job->password).len == 0)) {
        bytes_unref(&job->hash);
        rc = 0;
    }
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc) {
        api_fail(self, call, (api_error_t)rc);
    } else {
        enqueue_job(self, call);
    }
}

bool api_retry_stale_login(api_t *self, call_t *call)
{
    const password_job_t *job = call->state;
    const shared_t *rights = self->rights;
    if (rights && rights_revision(shared_object(rights)) == job->revision) {
        return false;
    }
    if (call->request_id) {
        api_end_request(self, call);
    }
    api_read_soon(self, call, true);
    return true;
}

/* Completes a login whose password was correct. `text` is the JWT, or the random part of a simple token. */
static void complete_login(api_t *self, call_t *call, const bytes_t *text)
{
    if (api_retry_stale_login(self, call)) {
        return;
    }
    api_report_login(self, call);
    buf_t out = {0};
    if (self->cfg.tokens.key) {
        header_append(&self->header, &out, self->revision, self->role.term);
        buf_field_bytes(&out, PB_AUTHENTICATE_RESPONSE_TOKEN, bytes_slice(text));
        api_answer_buf(self, call, &out);
        return;
    }
    const password_job_t *job = call->state;
    buf_field_bytes(&out, PB_INTERNAL_AUTHENTICATE_REQUEST_NAME, bytes_slice(job->user));
    buf_field_bytes(&out, PB_INTERNAL_AUTHENTICATE_REQUEST_SIMPLE_TOKEN, bytes_slice(text));
    api_propose_users(self, call, OP_AUTHENTICATE, buf_slice(&out));
    buf_deinit(&out);
}

static void on_answer(api_t *self, msg_auth_answer_t *answer)
{
    call_t *call = api_find_request(self, answer->req_id);
    if (!call) {
        return; /* the call was cancelled or timed out */
    }
    api_end_request(self, call);
    api_hold(self, call, API_SHARE_LOGINS, 0);
    if (answer->error) {
        api_fail(self, call, answer->error);
    } else if (call->method == METHOD_AUTHENTICATE) {
        complete_login(self, call, answer->text);
    } else {
        propose_hash(self, call, bytes_slice(answer->text));
    }
}

static bool on_message(api_t *self, void *state, msg_t *msg)
{
    (void)state;
    if (msg->kind != MSG_AUTH_ANSWER) {
        return false;
    }
    on_answer(self, &msg->u.auth_answer);
    return true;
}

/* One gateway of each member warns when authentication is enabled, and at each start after that. */
static void on_event(api_t *self, void *state, api_event_t event)
{
    auth_service_t *service = state;
    if (event != API_EVENT_RIGHTS || !self->cfg.is_open_join || !self->cfg.publishes) {
        return;
    }
    if (self->rights && !service->was_enabled) {
        outbox_log(self->out, LEVEL_WARN, OPEN_JOIN_PROBLEM,
                   LOG_FIELDS(log_text("remedy", OPEN_JOIN_REMEDY)));
    }
    service->was_enabled = self->rights != NULL;
}

const api_service_t api_auth_service = {.state_size = sizeof(auth_service_t),
                                        .message = on_message,
                                        .event = on_event,
                                        .after_reads = flush};
