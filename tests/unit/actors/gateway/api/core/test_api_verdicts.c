/* Tries each kind of call, from each kind of client, on a member in each state, and compares what happens with the
 * table in verdicts.txt. A change to the gateway's refusal rules therefore shows as a change to that table. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { LEADER = 2, FOLLOWER = 3, CALL = 1000 };
enum { DEADLINE_US = 5000000, OBSERVED_US = 6900000, CELL = 17, WIDTH = 160 };

static const char legend[] =
    "What a member does with a call. test_api_verdicts.c checks this file, and says how to update it.\n"
    "\n"
    "The test observes each call until it would time out. No other member answers. Deadlines default to 5 s.\n"
    "\n"
    "  serve       the member answers by itself, or keeps the stream open\n"
    "  wait        the call waits for the cluster\n"
    "  elsewhere   \"there is no connection available\", after which clientv3 resends even a write\n"
    "  retry       DEADLINE_EXCEEDED before the deadline, after which clientv3 does the same\n"
    "  no leader   \"etcdserver: no leader\", after which Quoral's libraries do the same\n"
    "  not sent    API_NOT_SENT, after which they resend a write to the same member\n"
    "  a number    the seconds that pass first\n"
    "\n"
    "A new call arrives in the state. An open one arrived just before, so an open write has been proposed.\n"
    "The leased library has set Hello.recalls, and holds a lease.\n"
    "A call with * requires a leader. Each state lists only the calls that differ from a healthy member's.\n";

/* ---- clients ---- */

typedef struct {
    const char *name;
    unsigned flags;
    bool is_local;
} client_t;

static const client_t clients[] = {
    {.name = "other"},
    {.name = "clientv3", .flags = CALL_RETRIES},
    {.name = "old library", .flags = CALL_FAILS_OVER},
    {.name = "library", .flags = CALL_FAILS_OVER | CALL_RETRIES},
    {.name = "leased library", .flags = CALL_FAILS_OVER | CALL_RETRIES | CALL_RECALLS},
    {.name = "member itself", .is_local = true},
};

/* ---- calls ---- */

/* What has happened to an open call before the member enters its state. */
typedef enum {
    NOTHING,
    REJECTED, /* the replicator has handed its proposal back */
    LOST,     /* the log has proved that its proposal was lost */
    WRITTEN,  /* it reads again after a proposal, as a login does whose user has changed */
    UNSENT    /* its request has not arrived */
} past_t;

typedef struct {
    const char *name;
    const char *request; /* in protobuf's encoding */
    method_t method;
    unsigned flags;
    past_t past;
    uint64_t timeout_us; /* 0 = DEADLINE_US */
    bool stays_open; /* its client does not half-close it */
} kind_t;

#define KEY   "\x0a\x01k"
#define LEASE "\x08\x01"

static const kind_t kinds[] = {
    {"put", KEY, .method = METHOD_PUT},
    {"put*", KEY, METHOD_PUT, .flags = CALL_REQUIRE_LEADER},
    {"rejected put", KEY, METHOD_PUT, .past = REJECTED},
    {"lost put", KEY, METHOD_PUT, .past = LOST},
    {"upload", KEY, METHOD_PUT, .past = UNSENT},
    {"grant", "\x08\x3c", .method = METHOD_LEASE_GRANT},
    {"60 s member update", "\x08\x05\x12\x0ahttp://h:1", METHOD_MEMBER_UPDATE, .timeout_us = 60000000},
    {"get", KEY, .method = METHOD_RANGE},
    {"read after a write", KEY, METHOD_RANGE, .past = WRITTEN},
    {"range stream", KEY, .method = METHOD_RANGE_STREAM},
    {"serializable get", KEY "\x38\x01", .method = METHOD_RANGE},
    {"serializable get*", KEY "\x38\x01", METHOD_RANGE, .flags = CALL_REQUIRE_LEADER},
    {"watch", "\x0a\x03" KEY, METHOD_WATCH, .stays_open = true},
    {"watch*", "\x0a\x03" KEY, METHOD_WATCH, CALL_REQUIRE_LEADER, .stays_open = true},
    {"keepalives", LEASE, METHOD_LEASE_KEEP_ALIVE, .stays_open = true},
    {"keepalives*", LEASE, METHOD_LEASE_KEEP_ALIVE, CALL_REQUIRE_LEADER, .stays_open = true},
    {"one keepalive", LEASE, .method = METHOD_LEASE_KEEP_ALIVE},
    {"time to live", LEASE, .method = METHOD_LEASE_TIME_TO_LIVE},
    {"lease list", "", .method = METHOD_LEASE_LEASES},
    {"lock", KEY "\x10\x01", .method = METHOD_LOCK},
    {"lock*", KEY "\x10\x01", METHOD_LOCK, .flags = CALL_REQUIRE_LEADER},
    {"observe", KEY, .method = METHOD_OBSERVE},
    {"snapshot", "", .method = METHOD_SNAPSHOT},
    {"status", "", .method = METHOD_STATUS},
    {"status*", "", METHOD_STATUS, .flags = CALL_REQUIRE_LEADER},
    {"health check", "", .method = METHOD_HEALTH_CHECK},
    {"probe", KEY, METHOD_RANGE, .flags = CALL_HEALTH_CHECK},
    {"endpoints", "", .method = METHOD_NATIVE_ENDPOINTS},
    {"get*", KEY, METHOD_RANGE, .flags = CALL_REQUIRE_LEADER},
    {"60 s put", KEY, METHOD_PUT, .timeout_us = 60000000},
    {"60 s get", KEY, METHOD_RANGE, .timeout_us = 60000000},
    {"60 s keepalive", LEASE, METHOD_LEASE_KEEP_ALIVE, .timeout_us = 60000000},
};

/* ---- members ---- */

/* How a member without a leader has lost the two others. */
typedef enum { BOTH_SILENT, ONLY_LEADER_SILENT, SILENT_IN_TURN, NEVER_REACHED } loss_t;

typedef struct {
    const char *name;
    uint64_t age_us; /* of the state when a new call arrives; if set, no open calls are tried */
    behind_t behind;
    loss_t loss;
    bool is_leaderless, is_joining, is_in_conflict, is_stopping, has_clients;
} state_t;

#define BEHIND(why)    .cause = (why), .others_serve = true
#define SUSTAINED(why) BEHIND(why), .is_sustained = true
#define TIMED_OUT(why) SUSTAINED(why), .is_timed_out = true

static const state_t states[] = {
    {.name = "Healthy"},
    {"Has just lost its leader in a partition", .is_leaderless = true},
    {"Partitioned for 5 s", .age_us = 5000000, .is_leaderless = true},
    {"In an election for 8 s", .age_us = 8000000, .is_leaderless = true, .loss = ONLY_LEADER_SILENT},
    {"Without a quorum for 8 s, after the others fell silent in turn", .age_us = 8000000,
     .is_leaderless = true, .loss = SILENT_IN_TURN},
    {"Restarted in a partition 8 s ago", .age_us = 8000000,
     .is_leaderless = true, .loss = NEVER_REACHED},
    {"Just behind", .behind = {BEHIND(BEHIND_DISK)}},
    {"Behind for an election timeout", .behind = {SUSTAINED(BEHIND_DISK)}},
    {"Behind for the request timeout", .behind = {TIMED_OUT(BEHIND_DISK)}},
    {"Just behind, and hears a leader that it cannot follow", .behind = {BEHIND(BEHIND_DISK)},
     .is_leaderless = true},
    {"Behind for an election timeout, because the leader does not answer",
     .behind = {SUSTAINED(BEHIND_UNANSWERED), .is_unanswered = true}},
    {"Just frozen by a full disk", .behind = {BEHIND(BEHIND_FULL)}},
    {"Frozen for an election timeout", .behind = {SUSTAINED(BEHIND_FULL)}},
    {"Frozen for the request timeout", .behind = {TIMED_OUT(BEHIND_FULL)}},
    {"Frozen for the request timeout, but the others do not serve",
     .behind = {.cause = BEHIND_FULL, .is_sustained = true, .is_timed_out = true}},
    {"Frozen for the request timeout, and in conflict", .behind = {TIMED_OUT(BEHIND_FULL)},
     .is_in_conflict = true},
    {"Joining, and behind for the request timeout", .behind = {TIMED_OUT(BEHIND_LINK)},
     .is_joining = true},
    {"Stopping, while its clients leave", .is_stopping = true, .has_clients = true},
    {"Stopping, after its clients have left", .is_stopping = true},
    {"Stopping, without a leader", .is_leaderless = true, .is_stopping = true, .has_clients = true},
};

/* test_native_sessions.c tests which libraries have something to lose. */
static bool may_leave(void *context, uint64_t call)
{
    const api_rig_t *rig = context;
    return !(api_find_call(rig->api, call)->flags & CALL_RECALLS);
}

static api_rig_t *new_follower(bool is_joining)
{
    const rig_member_t members[] = {
        {.id = LEADER}, {.id = FOLLOWER}, {.name = is_joining ? NULL : "m1"}};
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = is_joining});
    api_rig_role(rig, ROLE_FOLLOWER, LEADER);
    rig->api->sink.may_leave = may_leave;
    api_rig_restored(rig);
    api_rig_members(rig, members, COUNT(members));
    return rig;
}

static void report_peer(api_rig_t *rig, msg_peer_status_t status)
{
    msg_t *msg = msg_new(MSG_PEER_STATUS);
    msg->u.peer_status = status;
    msg->u.peer_status.since_us = rig->core.now_us;
    core_test_send(&rig->core, ACTOR_PEER, &msg);
}

static void lose_leader(api_rig_t *rig, loss_t loss)
{
    if (loss != NEVER_REACHED) {
        report_peer(rig, (msg_peer_status_t){.member = LEADER, .is_active = true});
        report_peer(rig, (msg_peer_status_t){.member = FOLLOWER, .is_active = true});
        report_peer(rig, (msg_peer_status_t){.member = FOLLOWER, .is_active = loss == ONLY_LEADER_SILENT});
        rig->core.now_us += loss == SILENT_IN_TURN ? 10000000 : 0;
        report_peer(rig, (msg_peer_status_t){.member = LEADER});
    }
    api_rig_role(rig, ROLE_FOLLOWER, 0);
    rig->api->has_seen_leader = loss != NEVER_REACHED;
}

static void enter(api_rig_t *rig, const state_t *state)
{
    if (state->is_leaderless) {
        lose_leader(rig, state->loss);
    }
    if (state->is_in_conflict) {
        msg_t *msg = msg_new(MSG_CONFLICT);
        msg->u.conflict.own = CONFLICT_RIVAL;
        core_test_send(&rig->core, ACTOR_PEER, &msg);
    }
    api_rig_behind(rig, state->behind);
    if (state->is_stopping) {
        api_set_has_clients(rig->api, state->has_clients);
        msg_t *msg = msg_new(MSG_STOP);
        core_test_send(&rig->core, ACTOR_NONE, &msg);
    }
}

/* ---- one trial ---- */

typedef struct {
    api_rig_t *rig;
    local_call_t local;
    uint64_t served_us; /* DEADLINE_NONE = not yet */
    uint64_t deadline_us;
} trial_t;

static void note_served(trial_t *trial)
{
    trial->served_us = earlier(trial->served_us, trial->rig->core.now_us);
}

static void on_local_message(void *context, slice_t message)
{
    (void)message;
    note_served(context);
}

static void on_local_finish(void *context, grpc_code_t code, const char *text)
{
    const api_sink_t *sink = &((trial_t *)context)->rig->api->sink;
    sink->finish(sink->context, CALL, code, text);
}

static void turn(trial_t *trial)
{
    api_rig_turn(trial->rig);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&trial->rig->core, &to)); msg_free(&msg)) {
        if (to == ACTOR_WATCH || to == ACTOR_KEEPER) {
            note_served(trial);
        }
    }
    if (trial->rig->calls[CALL].count) {
        note_served(trial);
    }
}

static void begin(trial_t *trial, const kind_t *kind, const client_t *client)
{
    api_rig_t *rig = trial->rig;
    trial->local = (local_call_t){
        .context = trial, .message = on_local_message, .finish = on_local_finish, .id = CALL};
    api_call_t info = {.method = kind->method,
                       .deadline_us = rig->core.now_us + (kind->timeout_us ? kind->timeout_us : DEADLINE_US),
                       .flags = kind->flags | client->flags,
                       .local = client->is_local ? &trial->local : NULL,
                       .connection = !client->is_local};
    rig->last_call = CALL;
    trial->deadline_us = info.deadline_us;
    api_call_begin(rig->api, CALL, &info, rig->core.now_us);
    if (kind->past != UNSENT) {
        api_rig_send_bytes(rig, CALL, kind->request, strlen(kind->request));
    }
    if (kind->past != UNSENT && !kind->stays_open) {
        api_call_half_close(rig->api, CALL, rig->core.now_us);
    }
    turn(trial);
    if (kind->past == WRITTEN) {
        api_find_call(rig->api, CALL)->effect = EFFECT_APPLIED;
    }
}

static void hand_back(api_rig_t *rig, past_t past)
{
    const call_t *call = api_find_call(rig->api, CALL);
    if (call && (past == REJECTED || past == LOST)) {
        msg_t *msg = msg_new(MSG_REJECTED);
        msg->u.refusal = (msg_refusal_t){.req_ids = xmemdup(&call->request_id, sizeof(uint64_t)),
                                         .count = 1,
                                         .error = API_NO_LEADER,
                                         .is_lost = past == LOST};
        core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    }
}

static const char *error_name(const char *text)
{
    static const char *const names[] = {
        [API_RETRY_ELSEWHERE] = "elsewhere", [API_NO_LEADER] = "no leader",
        [API_STOPPED] = "stopped",           [API_TIMEOUT] = "timed out",
        [API_UNHEALTHY] = "unhealthy",       [API_WITHHELD] = "out of date",
        [API_DEADLINE_EXCEEDED] = "retry",   [API_NOT_SENT] = "not sent"};
    for (api_error_t i = 0; i < COUNT(names); i++) {
        if (names[i] && slice_starts_with(slice_str(text), slice_str(api_error_text(i)))) {
            return names[i];
        }
    }
    return text;
}

/* Gives the core a turn only when it asks for one, so that a missing deadline changes the table too. */
static void observe(trial_t *trial, buf_t *row)
{
    api_rig_t *rig = trial->rig;
    const rig_call_t *call = &rig->calls[CALL];
    uint64_t since_us = rig->core.now_us;
    turn(trial);
    uint64_t until_us = earlier(trial->deadline_us, since_us + OBSERVED_US);
    for (int turns = 0; !call->finished && api_ops.deadline(rig->api) < until_us; turns++) {
        assert_true(turns < 1000);
        uint64_t due_us = api_ops.deadline(rig->api);
        rig->core.now_us = due_us > rig->core.now_us ? due_us : rig->core.now_us;
        turn(trial);
    }
    bool has_failed = call->finished && call->code != GRPC_OK;
    uint64_t at_us = has_failed ? rig->core.now_us : trial->served_us;
    size_t end = row->len + CELL;
    buf_text(row, has_failed ? error_name(call->text) : at_us == DEADLINE_NONE ? "wait" : "serve");
    if (at_us != DEADLINE_NONE && at_us > since_us) {
        buf_printf(row, " %g", (double)(at_us - since_us) / 1e6);
    }
    buf_printf(row, "%*s", row->len < end ? (int)(end - row->len) : 1, "");
}

/* Returns one cell for each client, or an empty text if there is no such call. */
static char *try_clients(const state_t *state, const kind_t *kind, bool is_open)
{
    buf_t row = {0};
    bool exists = is_open ? !state->age_us : kind->past == NOTHING;
    for (size_t i = 0; exists && i < COUNT(clients); i++) {
        trial_t trial = {.rig = new_follower(state->is_joining), .served_us = DEADLINE_NONE};
        turn(&trial);
        if (is_open) {
            begin(&trial, kind, &clients[i]);
            enter(trial.rig, state);
            hand_back(trial.rig, kind->past);
        } else {
            enter(trial.rig, state);
            turn(&trial);
            trial.rig->core.now_us += state->age_us;
            turn(&trial);
            begin(&trial, kind, &clients[i]);
        }
        observe(&trial, &row);
        api_rig_free(&trial.rig);
    }
    return buf_take_text(&row);
}

/* ---- the table ---- */

/* Prints rows[first], with the names of all calls that have the same row, and empties those rows. */
static void print_row(buf_t *out, char **rows, size_t first, const char *phase)
{
    size_t line = out->len;
    buf_printf(out, "%s%-5s %s", rows[first], phase, kinds[first].name);
    for (size_t i = first + 1; i < COUNT(kinds); i++) {
        if (strcmp(rows[i], rows[first]) != 0) {
            continue;
        }
        buf_text(out, ",");
        if (out->len - line + strlen(kinds[i].name) >= WIDTH) {
            line = out->len;
            buf_printf(out, "\n%*s", (int)(CELL * COUNT(clients) + strlen("open:")), "");
        }
        buf_printf(out, " %s", kinds[i].name);
        rows[i][0] = '\0';
    }
    buf_text(out, "\n");
}

static void print_calls(buf_t *out, const state_t *state, bool is_open, char **healthy)
{
    char *rows[COUNT(kinds)];
    for (size_t i = 0; i < COUNT(kinds); i++) {
        rows[i] = try_clients(state, &kinds[i], is_open);
        if (!healthy[i]) {
            healthy[i] = xstrdup(rows[i]);
        } else if (strcmp(rows[i], healthy[i]) == 0) {
            rows[i][0] = '\0';
        }
    }
    for (size_t i = 0; i < COUNT(kinds); i++) {
        if (rows[i][0]) {
            print_row(out, rows, i, is_open ? "open:" : "new:");
        }
        free(rows[i]);
    }
}

static char *print_table(void)
{
    char *healthy_new[COUNT(kinds)] = {0};
    char *healthy_open[COUNT(kinds)] = {0};
    buf_t out = {0};
    buf_text(&out, legend);
    for (size_t i = 0; i < COUNT(states); i++) {
        buf_printf(&out, "\n== %s\n", states[i].name);
        for (size_t client = 0; client < COUNT(clients); client++) {
            buf_printf(&out, "%-*s", CELL, clients[client].name);
        }
        buf_text(&out, "calls\n");
        print_calls(&out, &states[i], false, healthy_new);
        print_calls(&out, &states[i], true, healthy_open);
    }
    for (size_t i = 0; i < COUNT(kinds); i++) {
        free(healthy_new[i]);
        free(healthy_open[i]);
    }
    return buf_take_text(&out);
}

TEST(members_do_what_the_table_says)
{
    char *actual = print_table();
    FILE *file = fopen(ACTUAL_TABLE, "w");
    assert_non_null(file);
    assert_true(fputs(actual, file) >= 0 && fclose(file) == 0);

    size_t len = strlen(actual);
    char *expected = xmalloc(len + 1);
    file = fopen(EXPECTED_TABLE, "r");
    assert_non_null(file);
    bool is_equal = fread(expected, 1, len + 1, file) == len && memcmp(expected, actual, len) == 0;
    assert_int_equal(fclose(file), 0);
    free(expected);
    free(actual);
    if (!is_equal) {
        fail_msg("the table has changed. Run `diff %s %s`, and copy the second file over the first if "
                 "the change is intended",
                 EXPECTED_TABLE, ACTUAL_TABLE);
    }
}

/* ---- sequences on a member without a leader ---- */

enum { SECOND_US = 1000000, REQUEST_TIMEOUT_US = 7000000 };

static trial_t leaderless(loss_t loss)
{
    trial_t trial = {.rig = new_follower(false)};
    lose_leader(trial.rig, loss);
    turn(&trial);
    trial.rig->core.now_us += SECOND_US;
    return trial;
}

static void run_until_finished(trial_t *trial)
{
    api_rig_t *rig = trial->rig;
    while (!rig->calls[CALL].finished) {
        uint64_t due_us = api_ops.deadline(rig->api);
        assert_true(due_us != DEADLINE_NONE);
        rig->core.now_us = due_us > rig->core.now_us ? due_us : rig->core.now_us;
        turn(trial);
    }
}

/* Resends a put as clientv3 does with one endpoint, and returns the number of attempts. */
static int put_until_it_fails(trial_t *trial, unsigned flags, uint64_t timeout_us)
{
    api_rig_t *rig = trial->rig;
    const rig_call_t *call = &rig->calls[CALL];
    uint64_t deadline_us = rig->core.now_us + timeout_us;
    int attempts = 0;
    do {
        kind_t put = {"put", KEY, METHOD_PUT, flags, .timeout_us = deadline_us - rig->core.now_us};
        rig->calls[CALL].finished = false;
        begin(trial, &put, &(client_t){.flags = CALL_RETRIES});
        run_until_finished(trial);
    } while (++attempts < 100 && rig->core.now_us < deadline_us &&
             (call->code == GRPC_DEADLINE_EXCEEDED || strcmp(error_name(call->text), "elsewhere") == 0));
    return attempts;
}

TEST(clientv3_retries_a_write_until_its_deadline)
{
    for (loss_t loss = BOTH_SILENT; loss <= NEVER_REACHED; loss++) {
        for (uint64_t timeout_us = SECOND_US; timeout_us < 60000000; timeout_us += 700000) {
            trial_t trial = leaderless(loss);
            uint64_t since_us = trial.rig->core.now_us;
            assert_in_range(put_until_it_fails(&trial, 0, timeout_us), 1, 25);
            assert_int_equal(trial.rig->core.now_us - since_us, timeout_us);
            api_rig_free(&trial.rig);
        }
    }
}

TEST(quoralctl_is_neither_turned_away_nor_invited_to_retry)
{
    for (uint64_t timeout_us = DEADLINE_US; timeout_us < 60000000; timeout_us *= 4) {
        trial_t trial = leaderless(BOTH_SILENT);
        assert_int_equal(put_until_it_fails(&trial, CALL_SEEKS_LEADER, timeout_us), 1);
        api_rig_free(&trial.rig);
    }
}

static const kind_t patient_put = {"put", KEY, METHOD_PUT, .timeout_us = 60000000};

TEST(only_clientv3_gets_deadline_exceeded_at_the_request_timeout)
{
    static const struct {
        kind_t kind;
        grpc_code_t for_clientv3;
    } cases[] = {
        {{"put", KEY, .method = METHOD_PUT}, GRPC_DEADLINE_EXCEEDED},
        {{"grant", "\x08\x3c", .method = METHOD_LEASE_GRANT}, GRPC_DEADLINE_EXCEEDED},
        {{"read-only transaction", "\x12\x05\x0a\x03" KEY, .method = METHOD_TXN}, GRPC_DEADLINE_EXCEEDED},
        {{"auth status", "", .method = METHOD_AUTH_STATUS}, GRPC_DEADLINE_EXCEEDED},
        {{"lock", KEY "\x10\x01", .method = METHOD_LOCK}, GRPC_DEADLINE_EXCEEDED},
        {{"unlock", KEY, .method = METHOD_UNLOCK}, GRPC_DEADLINE_EXCEEDED},
        {{"get", KEY, .method = METHOD_RANGE}, GRPC_UNAVAILABLE},
        {{"time to live", LEASE, .method = METHOD_LEASE_TIME_TO_LIVE}, GRPC_UNAVAILABLE},
    };
    for (size_t i = 0; i < COUNT(cases) * COUNT(clients); i++) {
        const client_t *client = &clients[i % COUNT(clients)];
        kind_t kind = cases[i / COUNT(clients)].kind;
        kind.timeout_us = patient_put.timeout_us;
        trial_t trial = leaderless(ONLY_LEADER_SILENT);
        uint64_t since_us = trial.rig->core.now_us;
        begin(&trial, &kind, client);
        run_until_finished(&trial);
        assert_int_equal(trial.rig->core.now_us - since_us, REQUEST_TIMEOUT_US);
        if (client->flags == CALL_RETRIES) {
            assert_int_equal(trial.rig->calls[CALL].code, cases[i / COUNT(clients)].for_clientv3);
        } else {
            assert_int_not_equal(trial.rig->calls[CALL].code, GRPC_DEADLINE_EXCEEDED);
        }
        api_rig_free(&trial.rig);
    }
}

TEST(a_write_that_may_be_in_a_log_invites_no_retry)
{
    static const past_t pasts[] = {NOTHING, REJECTED, LOST};
    for (size_t i = 0; i < COUNT(pasts); i++) {
        trial_t trial = {.rig = new_follower(false)};
        begin(&trial, &patient_put, &(client_t){.flags = CALL_RETRIES});
        lose_leader(trial.rig, BOTH_SILENT);
        hand_back(trial.rig, pasts[i]);
        run_until_finished(&trial);
        api_rig_expect_error(trial.rig, CALL,
                             pasts[i] == NOTHING ? API_TIMEOUT_CONNECTION_LOST : API_DEADLINE_EXCEEDED);
        api_rig_free(&trial.rig);
    }
}

TEST(a_library_gets_back_only_a_write_that_is_in_no_log)
{
    static const past_t pasts[] = {NOTHING, REJECTED, LOST};
    for (size_t i = 0; i < 2 * COUNT(pasts); i++) {
        trial_t trial = {.rig = new_follower(false)};
        begin(&trial, &patient_put, &(client_t){.flags = CALL_FAILS_OVER | CALL_RETRIES | CALL_RECALLS});
        lose_leader(trial.rig, BOTH_SILENT);
        hand_back(trial.rig, pasts[i / 2]);
        if (i % 2) {
            api_call_recall(trial.rig->api, CALL);
            assert_int_equal(trial.rig->calls[CALL].finished, pasts[i / 2] == REJECTED);
        }
        run_until_finished(&trial);
        api_rig_expect_error(trial.rig, CALL, pasts[i / 2] == REJECTED ? API_NOT_SENT : API_TIMEOUT_CONNECTION_LOST);
        api_rig_free(&trial.rig);
    }
}

TEST(a_member_that_stays_behind_sends_an_unsent_write_elsewhere)
{
    for (int i = 0; i < 4; i++) {
        trial_t trial = {.rig = new_follower(false)};
        begin(&trial, &patient_put, &(client_t){.flags = CALL_FAILS_OVER | CALL_RETRIES | (i & 1 ? CALL_RECALLS : 0)});
        hand_back(trial.rig, i & 2 ? REJECTED : NOTHING);
        api_rig_behind(trial.rig, (behind_t){TIMED_OUT(BEHIND_DISK)});
        api_rig_expect_error(trial.rig, CALL, i == 3 ? API_NO_LEADER : API_TIMEOUT);
        api_rig_free(&trial.rig);
    }
}

/* The member's clock may have reached the deadline before the client's. */
TEST(a_write_that_may_be_in_a_log_invites_no_retry_at_its_deadline)
{
    static const kind_t put = {"put", KEY, METHOD_PUT, .timeout_us = SECOND_US};
    for (size_t i = 0; i < COUNT(clients); i++) {
        trial_t trial = {.rig = new_follower(false)};
        begin(&trial, &put, &clients[i]);
        run_until_finished(&trial);
        assert_int_equal(trial.rig->calls[CALL].code,
                         clients[i].flags == CALL_RETRIES ? GRPC_UNAVAILABLE : GRPC_DEADLINE_EXCEEDED);
        api_rig_free(&trial.rig);
    }
}

TEST(a_write_that_is_sent_just_before_the_request_timeout_gets_time_to_commit)
{
    trial_t trial = leaderless(BOTH_SILENT);
    begin(&trial, &patient_put, &(client_t){.flags = CALL_RETRIES});
    trial.rig->core.now_us += REQUEST_TIMEOUT_US - 1;
    uint64_t elected_us = trial.rig->core.now_us;
    api_rig_role(trial.rig, ROLE_FOLLOWER, LEADER);
    turn(&trial);
    run_until_finished(&trial);
    assert_int_equal(trial.rig->core.now_us - elected_us, SECOND_US);
    api_rig_expect_error(trial.rig, CALL, API_TIMEOUT_CONNECTION_LOST);
    api_rig_free(&trial.rig);
}

static bool has_hung_up(void *context, uint64_t call)
{
    (void)context, (void)call;
    return true;
}

/* Returns true if a write is proposed in the next turns. */
static bool proposes(api_rig_t *rig)
{
    bool has_proposed = false;
    for (int turns = 0; turns < 3; turns++) {
        rig->core.now_us += API_LEADER_RETRY_US;
        api_rig_turn(rig);
        actor_id_t to = ACTOR_NONE;
        for (msg_t *msg = NULL; (msg = core_test_take(&rig->core, &to)); msg_free(&msg)) {
            has_proposed |= msg->kind == MSG_PROPOSE;
        }
    }
    return has_proposed;
}

TEST(a_write_that_has_waited_for_a_leader_is_sent_only_if_its_client_is_still_there)
{
    static const kind_t writes[] = {
        {"put", KEY, .method = METHOD_PUT},
        {"unlock", KEY, .method = METHOD_UNLOCK},
        {"lock", KEY "\x10\x01", .method = METHOD_LOCK},
        {"member update", "\x08\x02\x12\x0ahttp://h:1", .method = METHOD_MEMBER_UPDATE}};
    for (size_t i = 0; i < 2 * COUNT(writes); i++) {
        bool has_left = i % 2;
        trial_t trial = leaderless(BOTH_SILENT);
        trial.rig->api->sink.is_abandoned = has_left ? has_hung_up : NULL;
        begin(&trial, &writes[i / 2], &clients[0]);
        assert_false(proposes(trial.rig));
        api_rig_role(trial.rig, ROLE_FOLLOWER, LEADER);
        assert_int_equal(proposes(trial.rig), !has_left);
        assert_int_equal(trial.rig->calls[CALL].finished, has_left);
        api_rig_free(&trial.rig);
    }
}

TEST(a_write_that_a_joining_member_has_held_is_sent_only_if_its_client_is_still_there)
{
    for (int has_left = 0; has_left < 2; has_left++) {
        trial_t trial = {.rig = new_follower(true)};
        trial.rig->api->sink.is_abandoned = has_left ? has_hung_up : NULL;
        begin(&trial, &patient_put, &clients[0]);
        const rig_member_t joined[] = {{.id = LEADER}, {.id = FOLLOWER}, {.name = "m1"}};
        api_rig_members(trial.rig, joined, COUNT(joined));
        (void)proposes(trial.rig);
        assert_true(trial.rig->api->has_joined);
        const call_t *call = api_find_call(trial.rig->api, CALL);
        assert_int_equal(call && call->flight, !has_left);
        api_rig_free(&trial.rig);
    }
}

TEST(a_half_closed_connection_gets_one_attempt_while_there_is_a_leader)
{
    trial_t trial = {.rig = new_follower(false)};
    trial.rig->api->sink.is_abandoned = has_hung_up;
    begin(&trial, &patient_put, &clients[0]);
    assert_int_not_equal(api_find_call(trial.rig->api, CALL)->flight, 0);
    hand_back(trial.rig, REJECTED);
    assert_false(proposes(trial.rig));
    api_rig_expect_error(trial.rig, CALL, API_TIMEOUT_LEADER_FAIL);
    api_rig_free(&trial.rig);
}
