/* elect: campaigns in an election and leads until interrupted, or observes its leaders. */
#include <stdlib.h>
#include <string.h>

#include "cli/commands/commands.h"
#include "cli/kv_requests.h"
#include "cli/leader.h"
#include "cli/login.h"
#include "cli/commands/leases/session.h"
#include "cli/streams.h"
#include "etcd/election.pb-c.h"

static const flag_def_t elect_flags[] = {
    {"listen", 'l', FLAG_BOOL, "false", "print each leader instead of running for election"},
    {0},
};

enum { TTL_S = 60, RETRY_MS = 500 };

/* ---- campaigning ---- */

static int campaign(cli_session_t *session, const strings_t *args)
{
    static const char lost[] = "elect: session expired";
    ProtobufCBinaryData key = {0};
    int code = cli_session_campaign(session, args->items[0], args->items[1], lost, &key);
    code = code ? code : cli_session_hold(session, key, lost, lost);
    free(key.data);
    return code;
}

/* ---- observing ---- */

typedef struct {
    cli_session_t *session;
    int64_t printed; /* mod revision of the last value printed */
    bool is_open, has_failed, needs_login;
    bool is_reconnecting; /* it has seen a leader, but not since its stream broke */
    bool has_warned;      /* about a refused credential, while it is reconnecting */
    int code;
} elect_observer_t;

static void on_leader(void *arg, const uint8_t *message, size_t size)
{
    elect_observer_t *self = arg;
    self->is_reconnecting = self->has_warned = false;
    V3electionpb__LeaderResponse *leader =
        v3electionpb__leader_response__unpack(NULL, size, message);
    if (leader != NULL && leader->kv != NULL && leader->kv->mod_revision != self->printed) {
        self->printed = leader->kv->mod_revision;
        Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
        range.header = leader->header;
        range.kvs = &leader->kv;
        range.n_kvs = 1;
        self->code = PRINT(&self->session->cli->printer, range, &range);
    }
    v3electionpb__leader_response__free_unpacked(leader, NULL);
}

/* After Unavailable, the observer fails over to another endpoint. An unknown credential is not final then, because a
 * restore may begin with an empty cluster. */
static void on_done(void *arg, const grpc_status_t *status)
{
    elect_observer_t *self = arg;
    self->is_open = false;
    cli_t *cli = self->session->cli;
    bool may_be_restoring = self->is_reconnecting && status->message &&
                            strcmp(status->message, api_error_text(API_CREDENTIAL_REFUSED)) == 0;
    if (may_be_restoring && !self->has_warned) {
        self->has_warned = true;
        fprintf(cli->err, "Warning: retrying, in case the cluster is being restored: %s\n",
                status->message);
    }
    self->has_failed = status->code != GRPC_UNAVAILABLE && !may_be_restoring;
    self->is_reconnecting = self->printed != 0 && !self->has_failed;
    self->needs_login = login_can_renew(cli, cli->client, status->message);
    /* The error itself is etcdctl's, which names no cause. */
    if (self->has_failed && !self->needs_login && status->message && *status->message) {
        fprintf(cli->err, "Warning: %s\n", status->message);
    }
}

static int observe(cli_session_t *session, char *name)
{
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = kv_borrow(slice_str(name));
    elect_observer_t self = {.session = session};
    grpc_stream_t *stream = NULL;
    while (!session->is_interrupted && !self.has_failed && self.code == EXIT_DONE) {
        if (!self.is_open) {
            self.is_open = true;
            leader_seek_for_stream(session->cli->client);
            stream = streams_start(session->cli->client, &request.base,
                                   (grpc_stream_cfg_t){.path = "/v3electionpb.Election/Observe",
                                                       .timeout_ms = GRPC_NO_TIMEOUT,
                                                       .is_resumable = true,
                                                       .require_leader = true,
                                                       .on_message = on_leader,
                                                       .on_done = on_done,
                                                       .arg = &self});
        }
        cli_session_turn(session, -1);
        if (self.needs_login) {
            self.needs_login = false;
            char *error = login_renew(session->cli, session->cli->client);
            self.has_failed = error != NULL;
            if (error != NULL) {
                fprintf(session->cli->err, "Warning: %s\n", error);
            }
            free(error);
        }
        if (!self.is_open && !self.has_failed) {
            cli_session_turn(session, RETRY_MS);
        }
    }
    if (self.is_open) {
        grpc_stream_cancel(stream);
    }
    return self.has_failed ? cli_fail(session->cli, EXIT_ERROR, "elect: observer lost") : self.code;
}

/* ---- the command ---- */

static int run_elect(cli_t *cli, const strings_t *args)
{
    bool listens = flags_bool(&cli->flags, "listen");
    if (args->n != 1 && args->n != 2) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "elect takes one election name argument and an optional proposal argument");
    }
    if (args->n == 1 && !listens) {
        return cli_fail(cli, EXIT_BAD_ARGS, "no proposal argument but -l not set");
    }
    if (args->n == 2 && listens) {
        return cli_fail(cli, EXIT_BAD_ARGS, "proposal given but -l is set");
    }
    cli_session_t session;
    int code = cli_session_begin(&session, cli, listens ? 0 : TTL_S);
    if (code == EXIT_DONE) {
        code = listens ? observe(&session, args->items[0]) : campaign(&session, args);
    }
    return cli_session_end(&session, code);
}

const command_t command_elect = {
    .name = "elect",
    .arguments = "<election-name> [proposal]",
    .summary = "Runs for leader in a named election, or shows its leader",
    .text =
        "Elects one leader among the clients that use the same election name. The command waits\n"
        "until it is elected, prints its key and the proposal (any text, such as its address), "
        "and\n"
        "stays the leader until it is interrupted. With -l, it only observes the election and\n"
        "prints each leader's key and proposal.\n\n"
        "  elect scheduler host-a\n"
        "  elect -l scheduler",
    .group = GROUP_CONCURRENCY,
    .flags = elect_flags,
    .run = run_elect,
};
