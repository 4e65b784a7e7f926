#include "cli/commands/leases/session.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/kv_requests.h"
#include "cli/leader.h"
#include "cli/login.h"
#include "cli/queued_output.h"
#include "cli/streams.h"
#include "etcd/election.pb-c.h"

enum { RETRY_MS = 100 };

/* Returns the time until the session's limit, or -1 if it has none. */
static int64_t left_ms(const cli_session_t *self)
{
    int64_t left = self->limit_ms - renewer_now_ms();
    return self->limit_ms == 0 ? -1 : left > 0 ? left : 0;
}

static bool may_wait(const cli_session_t *self)
{
    return !self->is_interrupted && !cli_session_is_lost(self) && left_ms(self) != 0;
}

/* ---- the lease ---- */

/* Records a call's status from a callback, so that cli_session_turn can renew an expired token. */
static void note_status(cli_session_t *self, const grpc_status_t *status)
{
    if (status->code != GRPC_OK) {
        grpc_status_set(&self->refusal, status->code, status->message);
    }
}

static void on_broken(void *arg, const grpc_status_t *status)
{
    note_status(arg, status);
}

static void on_renewed(void *arg, const Etcdserverpb__LeaseKeepAliveResponse *answer)
{
    (void)answer;
    cli_session_t *self = arg;
    self->is_renewed = true;
}

static int grant(cli_session_t *self, int64_t ttl_s)
{
    cli_t *cli = self->cli;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = ttl_s;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseGrant", &request.base,
                 &etcdserverpb__lease_grant_response__descriptor,
                 self->limit_ms ? left_ms(self) : GRPC_UNTIL_REFUSED, RETRY_REPEATABLE, &answer,
                 &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    queued_output_all(cli);
    const Etcdserverpb__LeaseGrantResponse *lease = (const void *)answer;
    self->renewer = (renewer_t){.client = cli->client,
                                .err = cli->err,
                                .id = lease->id,
                                .require_leader = true,
                                .on_renewed = on_renewed,
                                .on_broken = on_broken,
                                .arg = self,
                                .deadline_ms = renewer_now_ms() + lease->ttl * 1000};
    self->ttl_ms = lease->ttl * 1000;
    protobuf_c_message_free_unpacked(answer, NULL);
    return EXIT_DONE;
}

int cli_session_begin(cli_session_t *self, cli_t *cli, int64_t ttl_s)
{
    *self = (cli_session_t){.cli = cli, .signals = -1};
    int code = cli_connect(cli);
    return code ? code : cli_session_begin_limited(self, cli, ttl_s, 0);
}

int cli_session_begin_limited(cli_session_t *self, cli_t *cli, int64_t ttl_s, int64_t limit_ms)
{
    *self = (cli_session_t){.cli = cli, .signals = -1, .limit_ms = limit_ms};
    /* Signals are not blocked yet, because there is nothing to release. */
    int code = ttl_s != 0 ? grant(self, ttl_s) : EXIT_DONE;
    if (code != EXIT_DONE) {
        return code;
    }
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGCHLD);
    sigprocmask(SIG_BLOCK, &signals, &self->old_mask);
    self->signals = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
    if (self->signals < 0) {
        return cli_fail(cli, EXIT_ERROR, "%s", strerror(errno));
    }
    /* The TTL began at some point during the grant, which may have waited long for a connection. Only a renewal gives a
     * deadline that is certain to precede the server's. */
    while (ttl_s != 0 && !self->is_renewed && may_wait(self)) {
        cli_session_turn(self, left_ms(self));
    }
    return EXIT_DONE;
}

static int revoke_lease(cli_session_t *self)
{
    cli_t *cli = self->cli;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = self->renewer.id;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    int code = EXIT_DONE;
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseRevoke", &request.base,
                 &etcdserverpb__lease_revoke_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_REPEATABLE, &answer, &error) == 0) {
        protobuf_c_message_free_unpacked(answer, NULL);
    } else if (strcmp(error, api_error_text(API_LEASE_NOT_FOUND)) != 0) {
        code = cli_fail(cli, EXIT_ERROR, "%s", error);
    }
    free(error);
    return code;
}

int cli_session_end(cli_session_t *self, int code)
{
    if (self->holding.read) {
        grpc_stream_cancel(self->holding.read);
    }
    free(self->holding.key.data);
    if (self->renewer.id != 0) {
        renewer_check_stall(&self->renewer);
        renewer_stop(&self->renewer);
        int revoke_code = revoke_lease(self);
        code = code != EXIT_DONE ? code : revoke_code;
    }
    grpc_status_deinit(&self->refusal);
    if (self->signals >= 0) {
        close(self->signals);
        sigprocmask(SIG_SETMASK, &self->old_mask, NULL);
    }
    return code;
}

bool cli_session_is_lost(const cli_session_t *self)
{
    return self->renewer.id != 0 && (self->holding.lost || self->renewer.gone ||
                                     renewer_now_ms() >= self->renewer.deadline_ms);
}

/* ---- the lock's key ---- */

static void on_oldest_key(void *arg, const uint8_t *message, size_t size)
{
    cli_holding_t *holding = &((cli_session_t *)arg)->holding;
    Etcdserverpb__RangeResponse *range = etcdserverpb__range_response__unpack(NULL, size, message);
    const Mvccpb__KeyValue *oldest = range && range->n_kvs > 0 ? range->kvs[0] : NULL;
    if (oldest && oldest->create_revision < holding->created) {
        holding->lost = "a restore has given the lock to an earlier holder";
    } else if (range && (!oldest || oldest->create_revision != holding->created ||
                         !slice_equal(slice(oldest->key.data, oldest->key.len),
                                      slice(holding->key.data, holding->key.len)))) {
        holding->lost = "the lock's key was deleted";
    }
    etcdserverpb__range_response__free_unpacked(range, NULL);
}

static void on_key_checked(void *arg, const grpc_status_t *status)
{
    cli_session_t *self = arg;
    note_status(self, status);
    self->holding.read = NULL;
    self->holding.is_answered = status->code == GRPC_OK;
}

/* Checks that the session's key is still the oldest of the lock. A live lease does not prove that: an operator may
 * delete the key, and a restore may bring back an older one. gRPC does not report restores. */
static void check_key(cli_session_t *self)
{
    cli_holding_t *holding = &self->holding;
    const uint8_t *slash =
        holding->key.len ? memrchr(holding->key.data, '/', holding->key.len) : NULL;
    if (!slash || holding->read || holding->checked_for_ms == self->renewer.deadline_ms ||
        cli_session_is_lost(self)) {
        return;
    }
    holding->checked_for_ms = self->renewer.deadline_ms;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){(size_t)(slash + 1 - holding->key.data), holding->key.data};
    request.range_end = kv_bytes(request.key.data, request.key.len);
    request.range_end.data[request.key.len - 1]++;
    request.max_create_revision = holding->created;
    request.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    request.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    request.limit = 1;
    request.keys_only = true;
    holding->read = streams_start(self->cli->client, &request.base,
                                  (grpc_stream_cfg_t){.path = "/etcdserverpb.KV/Range",
                                                      .timeout_ms = self->ttl_ms,
                                                      .on_message = on_oldest_key,
                                                      .on_done = on_key_checked,
                                                      .arg = self});
    free(request.range_end.data);
}

/* ---- waiting ---- */

static void read_signals(cli_session_t *self)
{
    struct signalfd_siginfo info;
    while (read(self->signals, &info, sizeof info) == sizeof info) {
        if (info.ssi_signo != SIGCHLD && self->on_signal) {
            self->on_signal(self->signal_arg, &info);
        } else if (info.ssi_signo != SIGCHLD) {
            self->is_interrupted = true;
        }
    }
}

/* Returns the time until the renewer needs a tick, or -1 if it needs none. A command may keep running after the lease's
 * deadline. Renewal is then still retried, until the server reports that the lease is gone. */
static int64_t renewal_wait_ms(const cli_session_t *self)
{
    const renewer_t *renewer = &self->renewer;
    bool is_lost = cli_session_is_lost(self);
    if (renewer->id == 0 || renewer->gone) {
        return -1;
    }
    if (is_lost && renewer->waiting) {
        return RENEWER_WAIT_MAX_MS;
    }
    int64_t due = (is_lost ? renewer->next_ms : renewer_due_ms(renewer)) - renewer_now_ms();
    return streams_sooner(due > 0 ? due : 0, RENEWER_WAIT_MAX_MS);
}

void cli_session_turn(cli_session_t *self, int64_t wait_ms)
{
    grpc_client_t *client = self->cli->client;
    if (self->renewer.id != 0) {
        renewer_tick(&self->renewer);
        check_key(self);
    }
    struct pollfd signals = {.fd = self->signals, .events = POLLIN};
    streams_poll(&client, 1, &signals, 1, streams_sooner(wait_ms, renewal_wait_ms(self)));
    renewer_check_stall(&self->renewer);
    if (self->refusal.code != GRPC_OK) {
        grpc_status_t refusal = self->refusal; /* move it, because the login runs callbacks */
        self->refusal = (grpc_status_t){0};
        (void)login_again(self->cli, client, &refusal);
        renewer_excuse(&self->renewer);
        grpc_status_deinit(&refusal);
    }
    read_signals(self);
}

void cli_session_check_now(cli_session_t *self)
{
    if (self->holding.read) {
        grpc_stream_cancel(self->holding.read);
        self->holding.read = NULL;
    }
    self->limit_ms = renewer_now_ms() + cli_command_timeout_ms(self->cli);
    /* The second check is for a token that the first has found expired. */
    self->holding.is_answered = false;
    for (int checks = 0; checks < 2 && !self->holding.is_answered; checks++) {
        self->holding.checked_for_ms = 0;
        check_key(self);
        while (self->holding.read && may_wait(self)) {
            cli_session_turn(self, left_ms(self));
        }
    }
}

/* ---- calls ---- */

typedef struct {
    const ProtobufCMessageDescriptor *answer_type;
    ProtobufCMessage *answer;
    grpc_status_t status;
    bool is_done;
} attempt_t;

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    attempt_t *self = arg;
    self->answer = protobuf_c_message_unpack(self->answer_type, NULL, size, message);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    attempt_t *self = arg;
    grpc_status_set(&self->status, status->code, status->message);
    self->is_done = true;
}

/* Errors of the lock and election services have the code Unknown, and are printed without gRPC's prefix. */
static char *error_text(const grpc_status_t *status)
{
    return status->code == GRPC_UNKNOWN ? xstrdup(status->message) : cli_status_text(status);
}

/* Makes one attempt. It requires a leader, because a partitioned member would never see the lock released, while other
 * members keep the lease alive. */
static void try_once(cli_session_t *self, const char *path, const ProtobufCMessage *request,
                     attempt_t *attempt)
{
    leader_seek_for_stream(self->cli->client);
    renewer_excuse(&self->renewer);
    grpc_stream_t *stream = streams_start(self->cli->client, request,
                                          (grpc_stream_cfg_t){.path = path,
                                                              .timeout_ms = GRPC_NO_TIMEOUT,
                                                              .is_resumable = true,
                                                              .require_leader = true,
                                                              .on_message = on_message,
                                                              .on_done = on_done,
                                                              .arg = attempt});
    while (!attempt->is_done && may_wait(self)) {
        cli_session_turn(self, left_ms(self));
    }
    if (!attempt->is_done) {
        grpc_stream_cancel(stream);
    }
}

int cli_session_call(cli_session_t *self, const char *path, const ProtobufCMessage *request,
                     const ProtobufCMessageDescriptor *answer_type, const char *lost,
                     ProtobufCMessage **answer_p)
{
    while (may_wait(self)) {
        attempt_t attempt = {.answer_type = answer_type};
        try_once(self, path, request, &attempt);
        if (attempt.is_done && attempt.answer != NULL && attempt.status.code == GRPC_OK) {
            grpc_status_deinit(&attempt.status);
            *answer_p = attempt.answer;
            return EXIT_DONE;
        }
        protobuf_c_message_free_unpacked(attempt.answer, NULL);
        if (!attempt.is_done) {
            break;
        }
        bool is_transient = attempt.status.code == GRPC_UNAVAILABLE ||
                            login_again(self->cli, self->cli->client, &attempt.status);
        char *error = is_transient ? NULL : error_text(&attempt.status);
        grpc_status_deinit(&attempt.status);
        if (error) {
            return cli_report(self->cli, EXIT_ERROR, error);
        }
        renewer_excuse(&self->renewer); /* for the login */
        cli_session_turn(self, RETRY_MS);
    }
    if (!self->is_interrupted && left_ms(self) == 0) {
        return self->is_queued
                   ? cli_fail(self->cli, EXIT_LOCK_BUSY, "another client holds the lock")
                   : cli_fail(self->cli, EXIT_ERROR, "context deadline exceeded");
    }
    return cli_fail(self->cli, EXIT_ERROR, "%s", self->is_interrupted ? "context canceled" : lost);
}

int cli_session_take(cli_session_t *self, ProtobufCBinaryData key, const char *lost,
                     Etcdserverpb__RangeResponse **range_p)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.key = key;
    int code = cli_session_call(self, "/etcdserverpb.KV/Range", &request.base,
                                &etcdserverpb__range_response__descriptor, lost, &answer);
    *range_p = (Etcdserverpb__RangeResponse *)answer;
    if (!answer) {
        return code;
    }
    if ((*range_p)->n_kvs == 0) {
        return cli_fail(self->cli, EXIT_ERROR, "%s", lost);
    }
    self->holding = (cli_holding_t){.key = kv_bytes(key.data, key.len),
                                    .created = (*range_p)->kvs[0]->create_revision};
    return EXIT_DONE;
}

int cli_session_campaign(cli_session_t *self, const char *name, const char *value, const char *lost,
                         ProtobufCBinaryData *key_p)
{
    V3electionpb__CampaignRequest request = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.name = kv_borrow(slice_str(name));
    request.value = kv_borrow(slice_str(value));
    request.lease = self->renewer.id;
    int code = cli_session_call(self, "/v3electionpb.Election/Campaign", &request.base,
                                &v3electionpb__campaign_response__descriptor, lost, &answer);
    if (answer) {
        ProtobufCBinaryData key = ((V3electionpb__CampaignResponse *)answer)->leader->key;
        *key_p = kv_bytes(key.data, key.len);
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    return code;
}

int cli_session_hold(cli_session_t *self, ProtobufCBinaryData key, const char *lost_at_once,
                     const char *lost)
{
    Etcdserverpb__RangeResponse *range = NULL;
    int code = cli_session_take(self, key, lost_at_once, &range);
    code = code ? code : PRINT(&self->cli->printer, range, range);
    etcdserverpb__range_response__free_unpacked(range, NULL);
    while (code == EXIT_DONE && !self->is_interrupted && !cli_session_is_lost(self)) {
        cli_session_turn(self, -1);
    }
    return code || self->is_interrupted ? code : cli_fail(self->cli, EXIT_ERROR, "%s", lost);
}
