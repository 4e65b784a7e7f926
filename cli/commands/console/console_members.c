#include "cli/commands/console/console_members.h"

#include <jansson.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/login.h"
#include "etcd/auth.pb-c.h"

enum { PROBE_INTERVAL_MS = 1000, QUOTED_BYTES_MAX = 300 };

int console_members_init(console_members_t *self, cli_t *cli)
{
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    *self =
        (console_members_t){.cli = cli,
                            .items = xcalloc(GRPC_CLIENT_ENDPOINTS_MAX, sizeof(console_member_t)),
                            .clients = xcalloc(GRPC_CLIENT_ENDPOINTS_MAX, sizeof(grpc_client_t *)),
                            .authorization = xstrdup(flags_string(&cli->flags, "auth-jwt-token"))};
    self->current = self->items;
    if (endpoints->n == 0 || endpoints->n > GRPC_CLIENT_ENDPOINTS_MAX) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--endpoints needs 1 to %d addresses",
                        GRPC_CLIENT_ENDPOINTS_MAX);
    }
    int code = login_read(cli, "");
    for (size_t i = 0; code == 0 && i < endpoints->n; i++) {
        console_member_t *member = &self->items[self->count++];
        self->clients[i] = cli_new_client_with(cli, &cli->tls, &endpoints->items[i], 1, &code);
        code = code ? code : grpc_endpoint_parse(endpoints->items[i], &member->endpoint);
        grpc_security_t security = member->endpoint.security;
        member->has_tls = security == GRPC_SECURITY_TLS ||
                          (security == GRPC_SECURITY_BY_SETTINGS && cli->tls.is_wanted);
    }
    return code;
}

void console_members_deinit(console_members_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        grpc_client_destroy(&self->clients[i]);
        grpc_endpoint_deinit(&self->items[i].endpoint);
        grpc_status_deinit(&self->items[i].status);
        buf_deinit(&self->items[i].response);
        free(self->items[i].problem);
    }
    free(self->items);
    free(self->clients);
    free(self->authorization);
}

/* ---- probes ---- */

static void on_body(void *arg, const uint8_t *body, size_t size)
{
    console_member_t *member = arg;
    buf_append(&member->response, body, size);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    console_member_t *member = arg;
    grpc_status_set(&member->status, status->code, status->message ? status->message : "");
    member->has_response = true;
}

static void start_probe(console_members_t *self, size_t i)
{
    grpc_stream_cfg_t cfg = {.path = "/console/session",
                             .is_get = true,
                             .timeout_ms = cli_command_timeout_ms(self->cli),
                             .on_message = on_body,
                             .on_done = on_done,
                             .arg = &self->items[i]};
    self->items[i].probe_ms = INT64_MAX;
    grpc_client_set_token(self->clients[i], self->authorization);
    grpc_stream_close_send(grpc_client_start(self->clients[i], &cfg));
}

static char *describe_problem(const console_member_t *member)
{
    if (member->has_console) {
        return xstrdup("not logged in: pass --user, or --credentials that are neither expired nor "
                       "revoked");
    }
    if (member->status.code == GRPC_OK || member->status.code == GRPC_UNIMPLEMENTED) {
        return xstrdup("the server has no console; see quorald's --console");
    }
    slice_t text = slice_trim(buf_slice(&member->response), "\n");
    return text.len > 0 && text.len <= QUOTED_BYTES_MAX ? go_quoted(text.data, text.len)
                                                        : cli_status_text(&member->status);
}

/* `wanted_user` is from --user, or NULL. It takes precedence over the user of a certificate. */
static void evaluate(console_member_t *member, const char *wanted_user)
{
    json_t *session =
        json_loadb((const char *)member->response.data, member->response.len, 0, NULL);
    const char *user = json_string_value(json_object_get(session, "user"));
    bool is_logged_in = user && user[0] && (!wanted_user || strcmp(user, wanted_user) == 0);
    member->has_console = json_is_string(json_object_get(session, "mode"));
    member->is_current = member->has_console && json_is_true(json_object_get(session, "current"));
    member->accepts_user =
        member->has_console && (is_logged_in || json_is_false(json_object_get(session, "users")));
    json_decref(session);
    free(member->problem);
    member->problem = member->accepts_user ? NULL : describe_problem(member);
    buf_deinit(&member->response);
    member->has_response = false;
    member->probe_ms = cli_now_ms() + PROBE_INTERVAL_MS;
}

/* Blocks, which is harmless because the browser's requests would fail without a login. Returns 0 or an exit code. */
static int log_in(console_members_t *self, size_t i)
{
    console_member_t *member = &self->items[i];
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.name = self->cli->login.user;
    request.second = self->cli->login.password;
    ProtobufCMessage *response = NULL;
    grpc_client_set_token(self->clients[i], NULL);
    member->accepts_user =
        grpc_client_call(self->clients[i], "/etcdserverpb.Auth/Authenticate", &request.base,
                         &etcdserverpb__authenticate_response__descriptor,
                         cli_command_timeout_ms(self->cli), &response, &member->status) == 0;
    free(member->problem);
    member->problem = member->accepts_user ? NULL : cli_status_text(&member->status);
    if (member->problem) {
        bool is_wrong = member->status.code == GRPC_INVALID_ARGUMENT;
        return is_wrong ? cli_fail(self->cli, EXIT_ERROR, "%s", member->problem) : 0;
    }
    free(self->authorization);
    self->authorization = xstrdup(((Etcdserverpb__AuthenticateResponse *)response)->token);
    protobuf_c_message_free_unpacked(response, NULL);
    return 0;
}

/* ---- choosing ---- */

/* A member that is behind or has no leader still counts, because the console is needed most during an outage. */
static int rank(const console_member_t *member)
{
    return member->has_console + member->is_current + 2 * member->accepts_user;
}

int console_members_tick(console_members_t *self)
{
    int code = 0;
    const char *user = self->cli->login.user;
    for (size_t i = 0; code == 0 && i < self->count; i++) {
        console_member_t *member = &self->items[i];
        bool is_fresh = member->has_response;
        if (is_fresh) {
            evaluate(member, user);
        }
        grpc_trouble_t trouble;
        if (grpc_client_trouble(self->clients[i], 0, &trouble) && trouble.is_refused) {
            /* Fail over now, because the probe keeps redialing until its timeout. */
            member->has_console = member->is_current = member->accepts_user = false;
        }
        if (rank(member) > rank(self->current)) {
            self->current = member;
        }
        if (is_fresh && user && member == self->current && member->has_console &&
            !member->accepts_user) {
            code = log_in(self, i);
        }
        if (cli_now_ms() >= member->probe_ms) {
            start_probe(self, i);
        }
    }
    return code;
}

bool console_members_all_fail(const console_members_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (!self->items[i].problem) {
            return false;
        }
    }
    return true;
}
