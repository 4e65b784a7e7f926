#include "cli/commands/migrate/migrator.h"

#include <assert.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/kv_requests.h"
#include "cli/leader.h"
#include "etcd/auth.pb-c.h"

enum {
    PATIENCE_MS = 60000,
    RETRY_PAUSE_MS = 50,
    QUIET_MS = 2000,
    HASH_TIMEOUT_MS = 3600000,
    TRIES_MAX = 10
};

/* ---- messages ---- */

bool migrator_fail(migrator_t *self, const char *format, ...)
{
    char *error = NULL;
    va_list args;
    va_start(args, format);
    error = vasprintf(&error, format, args) < 0 ? xstrdup(format) : error;
    va_end(args);
    free(self->error);
    self->error = error;
    return false;
}

void migrator_say(migrator_t *self, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vfprintf(self->cli->err, format, args);
    va_end(args);
    fputc('\n', self->cli->err);
}

bool migrator_is_progress_due(migrator_t *self)
{
    bool is_due = !self->pause_end_ms && cli_now_ms() >= self->progress_at_ms;
    self->progress_at_ms = is_due ? cli_now_ms() + PROGRESS_MS : self->progress_at_ms;
    return is_due;
}

/* The Maintenance service of etcd 3.4 reports an invalid token with another prefix, and as Unknown. */
static bool is_token_error(const grpc_status_t *status)
{
    return cli_is_error(status, API_USER_EMPTY) || strstr(status->message, "invalid auth token") ||
           cli_is_error(status, API_AUTH_OLD_REVISION);
}

static const char *remedy(const side_t *side, bool is_etcd)
{
    const grpc_status_t *status = &side->status;
    if (is_token_error(status) || status->code == GRPC_PERMISSION_DENIED ||
        cli_is_error(status, API_AUTH_FAILED) || cli_is_error(status, API_USER_NOT_FOUND)) {
        return is_etcd ? "Pass --from-user NAME:PASSWORD for an etcd user with the root role."
                       : "Pass --credentials or --user for a Quoral user with the root role, "
                         "or --from-user if both clusters have the same password. Once "
                         "they are copied, etcd's passwords replace Quoral's.";
    }
    if (!is_etcd && (status->code == GRPC_UNIMPLEMENTED || cli_is_error(status, API_NOT_CAPABLE))) {
        return "QUORAL_ENDPOINTS or --endpoints must name Quoral, and --from must name etcd.";
    }
    if (!is_etcd && cli_is_error(status, API_NO_SPACE)) {
        return "Give Quoral more disk space or a higher quota, run `quoralctl alarm disarm` "
               "against "
               "Quoral, and run this command again.";
    }
    if (!side->member_id) {
        return is_etcd ? "Check --from, and for TLS --from-cacert, --from-cert and --from-key."
                       : "Check that Quoral is running, and check --endpoints and --credentials.";
    }
    return "When that is fixed, run this command again. It resumes where it stopped.";
}

bool migrator_fail_call(migrator_t *self, const side_t *side)
{
    bool is_late = side->status.code == GRPC_DEADLINE_EXCEEDED;
    buf_t text = {0};
    buf_printf(&text, "%s %s%s", side->name,
               is_late ? "does not respond" : "reports: ", is_late ? "" : side->status.message);
    for (size_t i = 0; i < grpc_client_endpoints(side->client); i++) {
        grpc_trouble_t trouble;
        if (grpc_client_trouble(side->client, i, &trouble) && is_late) {
            buf_printf(&text, "\n  %s: %s", trouble.endpoint, trouble.reason);
        } else if (side->status.code == GRPC_UNIMPLEMENTED) {
            buf_printf(&text, "\n  endpoint: %s", trouble.endpoint);
        }
    }
    buf_printf(&text, "\n%s", remedy(side, side == &self->etcd));
    free(self->error);
    self->error = buf_take_text(&text);
    return false;
}

/* ---- the pause ---- */

static volatile sig_atomic_t is_interrupted;

static void on_signal(int number)
{
    is_interrupted = number;
}

void migrator_set_paused(migrator_t *self, bool is_paused)
{
    self->pause_end_ms = is_paused ? cli_now_ms() + cli_command_timeout_ms(self->cli) : 0;
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
    static struct sigaction previous[sizeof signals / sizeof *signals];
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    for (size_t i = 0; i < sizeof signals / sizeof *signals; i++) {
        sigaction(signals[i], is_paused ? &action : &previous[i], is_paused ? &previous[i] : NULL);
    }
}

bool migrator_check_pause(migrator_t *self)
{
    if (self->pause_end_ms && is_interrupted) {
        return migrator_fail(self, "the switch was interrupted\n"
                                   "Run this command again to retry.");
    }
    return !self->pause_end_ms || cli_now_ms() < self->pause_end_ms ||
           migrator_fail(self, "the switch did not finish within --command-timeout\n"
                               "Check that both clusters are healthy, and run this command again. "
                               "A higher --command-timeout allows a longer pause.");
}

/* ---- calls ---- */

const char *migrator_without_scheme(const char *endpoint)
{
    const char *end = strstr(endpoint, "://");
    return end && strncmp(endpoint, "unix", 4) != 0 ? end + 3 : endpoint;
}

/* etcd reports dropped proposals and some timeouts as Unknown. */
static bool is_transient(const grpc_status_t *status)
{
    return status->code == GRPC_UNAVAILABLE || status->code == GRPC_DEADLINE_EXCEEDED ||
           status->code == GRPC_CANCELLED ||
           (status->code == GRPC_UNKNOWN && !is_token_error(status)) ||
           status->code == GRPC_INTERNAL || cli_is_error(status, API_TOO_MANY_REQUESTS) ||
           cli_is_error(status, API_BUSY) || cli_is_error(status, API_FUTURE_REVISION) ||
           cli_is_error(status, API_NOT_SUPPORTED_FOR_LEARNER);
}

/* Stores the response in *slot, unless it is from another cluster. */
static bool accept_response(migrator_t *self, side_t *side, ProtobufCMessage *response,
                            ProtobufCMessage **slot)
{
    /* Every response begins with a header, as this one does. */
    const Etcdserverpb__ResponseHeader *header = ((Etcdserverpb__AuthResponse *)response)->header;
    uint64_t id = header && header->cluster_id ? header->cluster_id : side->cluster_id;
    side->member_id = header && header->member_id ? header->member_id : side->member_id;
    if (side->cluster_id && id != side->cluster_id) {
        protobuf_c_message_free_unpacked(response, NULL);
        return migrator_fail(
            self,
            "this migration involves the %s cluster %" PRIx64 ", but %" PRIx64 " responded\n"
            "Check --from and --endpoints. To copy another etcd, first " MIGRATOR_START_OVER,
            side->name, side->cluster_id, id);
    }
    side->cluster_id = id;
    protobuf_c_message_free_unpacked(*slot, NULL);
    *slot = response;
    grpc_client_stay(side->client);
    return true;
}

/* Stays with a member for as long as it responds, because another one may be cut off. Retries transient failures on the
 * next member. */
static bool call(migrator_t *self, side_t *side, const char *path, const ProtobufCMessage *request,
                 const ProtobufCMessageDescriptor *type, ProtobufCMessage **slot)
{
    /* A short timeout during the pause leaves time to retry after a leader change. */
    int64_t timeout_ms = cli_command_timeout_ms(self->cli) / (self->pause_end_ms ? 3 : 1);
    int64_t call_ms =
        type == &etcdserverpb__hash_kvresponse__descriptor ? HASH_TIMEOUT_MS : timeout_ms;
    int64_t begin_ms = cli_now_ms();
    bool is_quiet = true;
    grpc_status_set(&side->status, GRPC_OK, "");
    for (bool seeks = !side->member_id; migrator_check_pause(self); seeks = true) {
        ProtobufCMessage *response = NULL;
        grpc_status_deinit(&side->status);
        if (!(seeks && leader_seek(side->client, timeout_ms, timeout_ms, &side->status)) &&
            !grpc_client_call(side->client, path, request, type, call_ms, &response,
                              &side->status)) {
            grpc_status_set(&side->status, GRPC_OK, "");
            return accept_response(self, side, response, slot);
        }
        if (!is_transient(&side->status)) {
            grpc_client_stay(side->client);
            return migrator_fail_call(self, side);
        }
        grpc_client_move_on(side->client);
        int64_t waited_ms = cli_now_ms() - begin_ms;
        /* A cluster that has never responded is more likely a wrong flag than an outage. */
        bool is_absent = !side->member_id &&
                         (side->status.code == GRPC_DEADLINE_EXCEEDED || waited_ms >= timeout_ms);
        if (is_absent || self->is_impatient || waited_ms >= timeout_ms + PATIENCE_MS) {
            return migrator_fail_call(self, side);
        }
        if (is_quiet && waited_ms >= QUIET_MS && !self->pause_end_ms) {
            migrator_say(self, "Warning: waiting for %s: %s", side->name, side->status.message);
            is_quiet = false;
        }
        (void)poll(NULL, 0, RETRY_PAUSE_MS);
    }
    return false;
}

static bool log_in_as(migrator_t *self, side_t *side, const login_t *who)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    request.name = who->user;
    request.second = who->password;
    grpc_client_set_token(side->client, NULL);
    if (!call(self, side, "/etcdserverpb.Auth/Authenticate", &request.base,
              &etcdserverpb__authenticate_response__descriptor, &response)) {
        return cli_is_error(&side->status, API_AUTH_NOT_ENABLED);
    }
    assert(response);
    grpc_client_set_token(side->client, ((Etcdserverpb__AuthenticateResponse *)response)->token);
    protobuf_c_message_free_unpacked(response, NULL);
    return true;
}

/* Quoral takes over etcd's passwords, and may enable authentication at the switch, so etcd's login is its fallback. */
bool migrator_log_in(migrator_t *self, side_t *side)
{
    const cli_t *cli = self->cli;
    bool has_own = side == &self->quoral && cli->login.user;
    if (has_own && log_in_as(self, side, &cli->login)) {
        return true;
    }
    return (!has_own || cli_is_error(&side->status, API_AUTH_FAILED)) && cli->login_there.user &&
           log_in_as(self, side, &cli->login_there);
}

static bool call_with_login(migrator_t *self, side_t *side, const char *path,
                            const ProtobufCMessage *request, const ProtobufCMessageDescriptor *type,
                            ProtobufCMessage **slot)
{
    for (int tries = 1; !call(self, side, path, request, type, slot); tries++) {
        if (tries == TRIES_MAX || !is_token_error(&side->status) || !migrator_log_in(self, side)) {
            return false;
        }
    }
    return true;
}

void *migrator_ask(migrator_t *self, side_t *side, bool is_current, const char *path,
                   const ProtobufCMessage *request, const ProtobufCMessageDescriptor *type)
{
    for (int tries = 0; tries < TRIES_MAX; tries++) {
        if (is_current && !migrator_sync(self, side)) {
            return NULL;
        }
        uint64_t synced_member = side->member_id;
        if (!call_with_login(self, side, path, request, type, &side->response)) {
            return NULL;
        }
        if (!is_current || side->member_id == synced_member) {
            return side->response;
        }
    }
    migrator_fail(self,
                  "each request to %s reaches another member\n"
                  "Pass the addresses of its members instead of a load balancer's.",
                  side->name);
    return NULL;
}

bool migrator_sync(migrator_t *self, side_t *side)
{
    if (side == &self->quoral) {
        Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
        return migrator_step(self, QUORAL__MIGRATION_STEP__GET_STATE, &request);
    }
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = kv_borrow(slice("", 1));
    if (!call_with_login(self, side, "/etcdserverpb.KV/Range", &range.base,
                         &etcdserverpb__range_response__descriptor, &side->response)) {
        return false;
    }
    const Etcdserverpb__ResponseHeader *header =
        ((Etcdserverpb__RangeResponse *)side->response)->header;
    self->etcd_revision = header ? header->revision : 0;
    return self->etcd_revision >= self->state->revision ||
           migrator_fail(self,
                         "etcd is at revision %" PRId64 ", behind the copy (%" PRId64
                         "), so it was restored or replaced\n"
                         "To start over, " MIGRATOR_START_OVER,
                         self->etcd_revision, self->state->revision);
}

/* ---- steps ---- */

native_position_t migrator_position(const migrator_t *self)
{
    const Quoral__Position *at = self->state ? self->state->position : NULL;
    return at ? (native_position_t){at->revision, at->sub} : (native_position_t){0};
}

bool migrator_step(migrator_t *self, Quoral__MigrationStep step, Quoral__MigrateRequest *request)
{
    native_position_t before = migrator_position(self);
    request->step = step;
    request->source = step == QUORAL__MIGRATION_STEP__GET_STATE ? 0 : self->etcd.cluster_id;
    if (!call_with_login(self, &self->quoral, "/quoral.Native/Migrate", &request->base,
                         &quoral__migrate_response__descriptor,
                         (ProtobufCMessage **)&self->state)) {
        return false;
    }
    return self->state->phase >= QUORAL__MIGRATION_PHASE__SWITCHED ||
           native_position_compare(migrator_position(self), before) >= 0 ||
           migrator_fail(self,
                         "Quoral has lost part of the copy, because it was reset or recovered\n"
                         "Run this command again to copy what is missing.");
}

bool migrator_flush(migrator_t *self, int64_t revision, int64_t compacted)
{
    copy_batch_t *batch = &self->batch;
    if (batch->items == 0 && revision <= self->state->revision &&
        (compacted <= 0 || compacted <= self->state->compacted)) {
        return true;
    }
    Quoral__MigrateRequest *request =
        quoral__migrate_request__unpack(NULL, batch->wire.len, batch->wire.data);
    buf_clear(&batch->wire);
    batch->items = 0;
    if (!request) {
        return migrator_fail(self, "etcd sent a malformed key\n"
                                   "Check its members for corruption.");
    }
    request->revision = revision;
    request->compacted = compacted > 0 ? compacted : 0;
    request->after = self->state->position;
    bool is_done = migrator_step(self, QUORAL__MIGRATION_STEP__COPY, request);
    request->after = NULL;
    quoral__migrate_request__free_unpacked(request, NULL);
    return is_done;
}

bool migrator_add_change(migrator_t *self, const copy_change_t *change)
{
    if (!copy_batch_fits(&self->batch, change->kv.len) && !migrator_flush(self, 0, 0)) {
        return false;
    }
    if (native_position_compare(change->position, migrator_position(self)) > 0) {
        copy_batch_add_change(&self->batch, change);
    }
    return true;
}

bool migrator_add_lease(migrator_t *self, int64_t id, int64_t ttl_s)
{
    if (!copy_batch_fits(&self->batch, 0) && !migrator_flush(self, 0, 0)) {
        return false;
    }
    copy_batch_add_lease(&self->batch, id, ttl_s);
    return true;
}
