/* Waits until etcd has stopped, because it renews its clients' leases until then.
 *
 * A refused connection is no proof. The fence fails etcd's readiness check, so a Kubernetes Service refuses new
 * connections and keeps the established ones. The command therefore holds a stream to each member, as a client does,
 * and also waits for those streams to end. Without that evidence, the operator must confirm. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/migrate/migrator.h"
#include "cli/endpoints.h"
#include "cli/kv_requests.h"
#include "cli/leader.h"
#include "cli/product.h"

enum {
    ADDRESSES_MAX = 64, /* the limit of MigrateRequest.source_urls */
    READ_TURNS = 4,     /* a connection's last frames and its end take separate reads */
    PROBE_MS = 1000,
    PROBE_PAUSE_MS = 250,
    /* A stopping etcd closes its port, but renews leases on open streams for five seconds plus two election timeouts,
     * for each address that it listens on. With the default timeout, that is seven seconds each. */
    DRAIN_MS = 30000,
    RETURN_MS = 30000 /* for a restarting member to respond again */
};

#define CONFIRM "; if etcd has stopped there, run this command again with --etcd-is-stopped"

/* ETCD_CONNECTED means that only a held stream still reaches etcd. */
typedef enum { ETCD_GONE, ETCD_UNKNOWN, ETCD_CONNECTED, ETCD_RUNNING } presence_t;

typedef struct {
    char *url;
    grpc_client_t *client; /* of the latest stream; NULL if etcd has never responded here */
    grpc_stream_t *stream; /* NULL once it has ended */
    uint64_t member_id;    /* of the member that responded on the latest stream, or 0 */
} etcd_address_t;

struct source {
    Etcdserverpb__MemberListResponse *list; /* NULL until etcd has sent it */
    size_t count;
    etcd_address_t addresses[];
};

static void source_new(migrator_t *self, char *const *urls, size_t count)
{
    self->source = xcalloc(1, sizeof *self->source + count * sizeof(etcd_address_t));
    self->source->count = count;
    for (size_t i = 0; i < count; i++) {
        self->source->addresses[i].url = xstrdup(urls[i]);
    }
}

void source_destroy(source_t **self_p)
{
    source_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = 0; i < self->count; i++) {
        grpc_client_destroy(&self->addresses[i].client);
        free(self->addresses[i].url);
    }
    etcdserverpb__member_list_response__free_unpacked(self->list, NULL);
    free(self);
}

/* ---- held streams ---- */

static void on_response(void *arg, const uint8_t *message, size_t size)
{
    Etcdserverpb__WatchResponse *response =
        etcdserverpb__watch_response__unpack(NULL, size, message);
    if (response && response->header) {
        ((etcd_address_t *)arg)->member_id = response->header->member_id;
    }
    etcdserverpb__watch_response__free_unpacked(response, NULL);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    (void)status;
    ((etcd_address_t *)arg)->stream = NULL;
}

/* Opens a watch stream on the client's connection. That needs no login: etcd keeps the stream open after it has
 * rejected the watch, and the rejection identifies the member too. */
static void hold(etcd_address_t *self, grpc_client_t **client_p, int64_t timeout_ms)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = kv_borrow(slice("", 1));
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    grpc_client_destroy(&self->client);
    self->client = *client_p;
    *client_p = NULL;
    self->member_id = 0;
    self->stream =
        grpc_client_start(self->client, &(grpc_stream_cfg_t){.path = "/etcdserverpb.Watch/Watch",
                                                             .timeout_ms = GRPC_UNTIL_REFUSED,
                                                             .on_message = on_response,
                                                             .on_done = on_done,
                                                             .arg = self});
    grpc_stream_send_message(self->stream, &request.base);
    for (int64_t end_ms = cli_now_ms() + timeout_ms;
         self->stream && !self->member_id && cli_now_ms() < end_ms;) {
        grpc_client_run(self->client, PROBE_PAUSE_MS);
    }
    if (self->stream && !self->member_id) { /* it could otherwise reconnect to another server */
        grpc_stream_cancel(self->stream);
        self->stream = NULL;
    }
}

/* Cancels a watch that does not exist, so that no proxy closes the streams as idle. Pings are unsuitable, because etcd
 * may answer them with a GOAWAY, which would look like a shutdown. */
static void keep_streams_busy(source_t *self)
{
    Etcdserverpb__WatchCancelRequest cancel = ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    cancel.watch_id = INT64_MAX;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    request.cancel_request = &cancel;
    for (size_t i = 0; i < self->count; i++) {
        if (self->addresses[i].stream) {
            grpc_stream_send_message(self->addresses[i].stream, &request.base);
        }
    }
}

/* A member whose stream ended before the switch may have restarted, and accepted clients again. */
static void forget_ended_streams(source_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        etcd_address_t *address = &self->addresses[i];
        for (int turn = 0; turn < READ_TURNS && address->stream; turn++) {
            grpc_client_run(address->client, 0);
        }
        address->member_id = address->stream ? address->member_id : 0;
    }
}

/* ---- addresses ---- */

static bool contains_address(char *const *urls, size_t count, const char *url)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(migrator_without_scheme(urls[i]), migrator_without_scheme(url)) == 0) {
            return true;
        }
    }
    return false;
}

/* Status may need a login, and Quoral may have etcd's cluster ID, but only Quoral has this service. */
static presence_t identify(grpc_client_t *client, int64_t timeout_ms)
{
    Quoral__MemberRequest request = QUORAL__MEMBER_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    grpc_status_t status = {0};
    bool is_quoral = grpc_client_call(client, "/quoral.Native/Member", &request.base,
                                      &quoral__member_response__descriptor, timeout_ms, &response,
                                      &status) == 0 ||
                     cli_is_error(&status, API_USER_EMPTY) ||
                     cli_is_error(&status, API_CREDENTIAL_REFUSED) ||
                     cli_is_error(&status, API_CREDENTIAL_EXPIRED);
    presence_t presence = is_quoral                           ? ETCD_GONE
                          : status.code == GRPC_UNIMPLEMENTED ? ETCD_RUNNING
                                                              : ETCD_UNKNOWN;
    protobuf_c_message_free_unpacked(response, NULL);
    grpc_status_deinit(&status);
    return presence;
}

/* Makes a new connection, and holds it if it is the only one to etcd at this address. ETCD_GONE means a closed port or
 * another server. The caller frees *reason. */
static presence_t probe(migrator_t *self, etcd_address_t *address, grpc_tls_t *tls,
                        int64_t timeout_ms, char **reason)
{
    const char *url = tls == &self->etcd_tls ? address->url : migrator_without_scheme(address->url);
    grpc_client_t *client = product_connect(tls, url, timeout_ms);
    if (!client) {
        return ETCD_UNKNOWN;
    }
    grpc_status_t status = {0};
    leader_state_t member = {0};
    grpc_trouble_t trouble;
    presence_t presence = ETCD_UNKNOWN;
    bool has_status = leader_query(client, timeout_ms, &member, &status) == 0;
    if (grpc_client_trouble(client, 0, &trouble)) {
        presence = trouble.is_refused && !trouble.is_hopeless ? ETCD_GONE : ETCD_UNKNOWN;
        *reason = *reason ? *reason : xstrdup(trouble.reason);
    } else if (status.code != GRPC_DEADLINE_EXCEEDED && status.code != GRPC_UNAVAILABLE) {
        bool is_other = has_status && member.cluster_id != self->state->source;
        presence = is_other ? ETCD_GONE : identify(client, timeout_ms);
    }
    if (presence == ETCD_RUNNING && !address->stream) {
        hold(address, &client, timeout_ms);
    }
    grpc_status_deinit(&status);
    grpc_client_destroy(&client);
    return presence;
}

static presence_t check_address(migrator_t *self, etcd_address_t *address, buf_t *report)
{
    char *reason = NULL;
    if (address->stream) {
        grpc_client_run(address->client, 0);
    }
    presence_t presence = probe(self, address, &self->etcd_tls, PROBE_MS, &reason);
    if (presence == ETCD_UNKNOWN) {
        /* Quoral may have taken over the port, with other TLS settings. */
        presence = probe(self, address, &self->cli->tls, PROBE_MS, &reason);
    }
    if (presence == ETCD_RUNNING) {
        buf_printf(report, "\n  %s: is still running", address->url);
    } else if (presence == ETCD_GONE && address->stream) {
        buf_printf(report,
                   "\n  %s: etcd accepts no new connections, but has not closed an existing one",
                   address->url);
        presence = ETCD_CONNECTED;
    } else if (presence == ETCD_UNKNOWN && !address->client && self->source->list) {
        /* The address may never have been reachable from here, so check_members decides. */
        presence = ETCD_GONE;
    } else if (presence == ETCD_UNKNOWN) {
        buf_printf(report, "\n  %s: %s" CONFIRM, address->url,
                   reason ? reason : "does not respond");
    }
    free(reason);
    return presence;
}

/* ---- members ---- */

/* Returns etcd's members, which the caller frees, or NULL. */
static Etcdserverpb__MemberListResponse *list_members(migrator_t *self)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    Etcdserverpb__MemberListResponse *list =
        ASK(self, etcd, "Cluster/MemberList", request, member_list);
    self->etcd.response = list ? NULL : self->etcd.response;
    return list;
}

/* A later run needs the list too, but must not wait for an etcd that has stopped. */
static void list_members_if_running(migrator_t *self)
{
    source_t *source = self->source;
    bool is_running = false;
    for (size_t i = 0; i < source->count; i++) {
        is_running |= source->addresses[i].stream != NULL;
    }
    if (is_running && !source->list) {
        self->is_impatient = true;
        source->list = list_members(self);
        self->is_impatient = false;
    }
}

/* A stream also ends when a tunnel or proxy fails, so its end counts only if etcd announced it, or if the address
 * is the member's own. A member that advertises only a local URL has no better address than the one in --from. */
static bool shows_stop(const etcd_address_t *address, const Etcdserverpb__Member *member)
{
    grpc_trouble_t trouble;
    const char *url = endpoints_choose_url(member);
    (void)grpc_client_trouble(address->client, 0, &trouble);
    return trouble.has_goaway || !url || endpoints_is_local(url) ||
           contains_address(member->clienturls, member->n_clienturls, address->url);
}

/* Judges a member by its streams. A learner accepts none, so it cannot renew leases either. */
static presence_t member_presence(const source_t *self, const Etcdserverpb__Member *member)
{
    presence_t presence = member->islearner ? ETCD_GONE : ETCD_UNKNOWN;
    for (size_t i = 0; i < self->count && presence != ETCD_CONNECTED; i++) {
        const etcd_address_t *address = &self->addresses[i];
        if (address->client && address->member_id == member->id) {
            presence = address->stream               ? ETCD_CONNECTED
                       : shows_stop(address, member) ? ETCD_GONE
                                                     : presence;
        }
    }
    return presence;
}

/* Returns whether each member has an open stream or was seen to stop, and describes the others. */
static bool check_members(const source_t *self, buf_t *report)
{
    size_t before = report->len;
    if (!self->list) {
        buf_text(report, "\n  etcd's members: this run cannot tell whether they are stopped or "
                         "unreachable" CONFIRM);
    }
    for (size_t i = 0; self->list && i < self->list->n_members; i++) {
        const Etcdserverpb__Member *member = self->list->members[i];
        if (member_presence(self, member) == ETCD_UNKNOWN) {
            buf_printf(report,
                       "\n  member %" PRIx64
                       " (%s): this run cannot tell whether it is stopped or unreachable" CONFIRM,
                       member->id, member->name);
        }
    }
    return report->len == before;
}

/* Whether some member has no open stream, and was not seen to stop either. */
static bool lacks_evidence(const source_t *self)
{
    buf_t ignored = {0};
    bool is_lacking = !check_members(self, &ignored);
    buf_deinit(&ignored);
    return is_lacking;
}

/* Probes each address once. It waits for `timeout_ms` only while some member has no stream. */
static void hold_members(migrator_t *self, int64_t timeout_ms)
{
    for (size_t i = 0; i < self->source->count; i++) {
        char *reason = NULL;
        (void)probe(self, &self->source->addresses[i], &self->etcd_tls,
                    lacks_evidence(self->source) ? timeout_ms : PROBE_MS, &reason);
        free(reason);
    }
    list_members_if_running(self);
}

bool migrator_find_members(migrator_t *self, strings_t *addresses)
{
    const strings_t *from = flags_strings(&self->cli->flags, "from");
    Etcdserverpb__MemberListResponse *list = list_members(self);
    if (!list) {
        return false;
    }
    for (size_t i = 0; i < from->n; i++) {
        strings_add(addresses, from->items[i]);
    }
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        for (size_t k = 0; k < member->n_clienturls && addresses->n < ADDRESSES_MAX; k++) {
            /* A local URL may lead to an unrelated server on this machine, so it only completes a short --from. */
            const char *url = member->clienturls[k];
            bool is_needed = list->n_members > from->n && url == endpoints_choose_url(member);
            if ((is_needed || !endpoints_is_local(url)) &&
                !contains_address(addresses->items, addresses->n, url)) {
                strings_add(addresses, url);
            }
        }
    }
    source_new(self, addresses->items, addresses->n);
    self->source->list = list;
    hold_members(self, cli_command_timeout_ms(self->cli));
    return true;
}

/* ---- waiting ---- */

/* Describes where etcd may still run, and returns the worst finding. */
static presence_t check_source(migrator_t *self, buf_t *report)
{
    presence_t worst = ETCD_GONE;
    for (size_t i = 0; i < self->source->count; i++) {
        presence_t presence = check_address(self, &self->source->addresses[i], report);
        worst = presence > worst ? presence : worst;
    }
    return worst == ETCD_GONE && !check_members(self->source, report) ? ETCD_UNKNOWN : worst;
}

/* Fails if only the operator can tell that etcd has stopped, so that a script does not wait forever. */
static bool wait_for_etcd(migrator_t *self)
{
    bool is_confirmed = flags_bool(&self->cli->flags, "etcd-is-stopped");
    int64_t give_up_ms = cli_now_ms() + RETURN_MS;
    self->progress_at_ms = 0;
    for (int64_t end_ms = INT64_MAX; cli_now_ms() < end_ms; (void)poll(NULL, 0, PROBE_PAUSE_MS)) {
        buf_t report = {0};
        presence_t presence = check_source(self, &report);
        if (is_confirmed || presence != ETCD_UNKNOWN || !lacks_evidence(self->source)) {
            give_up_ms = cli_now_ms() + RETURN_MS;
        } else if (cli_now_ms() >= give_up_ms) {
            migrator_fail(self, "etcd does not respond, but this run has not seen it stop:%.*s",
                          (int)report.len, (const char *)report.data);
            buf_deinit(&report);
            return false;
        }
        if (presence > (is_confirmed ? ETCD_UNKNOWN : ETCD_GONE)) {
            end_ms = INT64_MAX;
        } else if (end_ms == INT64_MAX) {
            end_ms = cli_now_ms() + (is_confirmed ? 0 : DRAIN_MS);
            migrator_say(self, "etcd accepts no connections.%s",
                         is_confirmed ? "" : " Waiting 30 seconds for its open ones to end.");
        }
        if (end_ms == INT64_MAX && migrator_is_progress_due(self)) {
            keep_streams_busy(self->source);
            list_members_if_running(self);
            migrator_say(self, "Waiting for etcd to stop:%.*s", (int)report.len,
                         (const char *)report.data);
            if (presence == ETCD_RUNNING) {
                migrator_warn_if_unfenced(self);
            }
        }
        buf_deinit(&report);
    }
    return true;
}

bool migrator_finish(migrator_t *self)
{
    Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
    self->etcd_condition = "Quoral accepts writes, so leave etcd's alarm in place. No lease "
                           "expires until this command has finished.";
    if (self->source) {
        forget_ended_streams(self->source);
    } else {
        source_new(self, self->state->source_urls, self->state->n_source_urls);
        hold_members(self, PROBE_MS);
    }
    fprintf(self->cli->out, "Switched at revision %" PRId64 ". Quoral accepts writes.\n",
            self->state->revision);
    if (!flags_bool(&self->cli->flags, "etcd-is-stopped")) {
        fputs("Point your clients to Quoral, and stop and disable etcd on every machine:\n"
              "  systemctl disable --now etcd\n"
              "etcd still serves old data and renews leases, so no lease expires until this "
              "command has\n"
              "seen it stop. If you interrupt the command, run it again.\n"
              "Add --etcd-is-stopped if you have stopped every etcd member by then.\n",
              self->cli->out);
    }
    fflush(self->cli->out);
    if (!wait_for_etcd(self) || !migrator_step(self, QUORAL__MIGRATION_STEP__FINISH, &request)) {
        return false;
    }
    self->etcd_condition = "Otherwise the migration is complete. Keep etcd disabled.";
    return self->etcd_revision <= self->state->revision ||
           migrator_fail(self,
                         "Quoral lacks at least %" PRId64
                         " of etcd's writes, because its alarm was lifted\n"
                         "To see them, start etcd where no client reaches it, and run `etcdctl "
                         "watch --prefix '' --rev %" PRId64 "`.",
                         self->etcd_revision - self->state->revision, self->state->revision + 1);
}
