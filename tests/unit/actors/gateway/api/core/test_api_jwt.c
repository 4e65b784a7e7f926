/* JWTs whose auth revision this member has not reached: valid if the member lags, refused otherwise. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { REVISION = 9, NOW_S = 1800000000 };

static jwt_key_t *key;

static uint64_t read_clock_ms(void *context)
{
    (void)context;
    return NOW_S * UINT64_C(1000);
}

static void put_user(api_rig_t *rig, const char *name, bool is_root)
{
    buf_t row = {0};
    auth_user_t user = {.name = slice_str(name)};
    if (is_root) {
        auth_user_add_role(&user, slice_str("root"));
    }
    auth_user_encode(&user, &row);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, slice_str(name), buf_slice(&row)), 0);
    auth_user_deinit(&user);
    buf_deinit(&row);
}

/* Applies an entry that raises the auth revision, and gives alice the root role or takes it away. */
static void apply_auth_change(api_rig_t *rig, uint64_t revision, bool is_alice_root)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    put_user(rig, "alice", is_alice_root);
    auth_state_t state = {.is_enabled = true, .revision = revision};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &state), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    rig->users_index = rig->index;
    api_rig_applied(rig);
}

static int setup(void **state)
{
    char *error = NULL;
    int rc = jwt_key_new(&key, "HS256", slice_str("a secret"), slice(NULL, 0), &error);
    assert_int_equal(rc, 0);
    api_rig_t *rig = api_rig_new_ready();
    tokens_destroy(&rig->api->core->users.tokens);
    rig->api->core->users.tokens =
        tokens_new(&(tokens_cfg_t){.key = key, .clock.read_ms = read_clock_ms});
    apply_auth_change(rig, REVISION, true);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    jwt_key_unref(&key);
    return 0;
}

FIXTURE(setup, teardown)

/* Sends a request as alice, and ends the turn. */
static uint64_t ask(api_rig_t *rig, method_t method, uint64_t revision, slice_t request)
{
    buf_t signed_token = {0};
    const jwt_claims_t claims = {
        .user = slice_str("alice"), .revision = revision, .expires_s = NOW_S + 60};
    assert_int_equal(jwt_sign(key, &claims, &signed_token), 0);
    char *token = buf_take_text(&signed_token);
    uint64_t call = api_rig_begin_as(rig, method, token, NULL);
    free(token);
    api_rig_send_bytes(rig, call, request.data, request.len);
    api_rig_turn(rig);
    return call;
}

#define KEY_A        slice_str("\x0a\x01\x61")
#define SERIALIZABLE slice_str("\x0a\x01\x61\x38\x01")

/* A read that is released in one turn runs in the next, which the core asks for immediately. */
static void run_turns(api_rig_t *rig)
{
    api_rig_turn(rig);
    if (api_ops.deadline(rig->api) <= rig->api->now_us) {
        api_rig_turn(rig);
    }
}

typedef struct {
    size_t reads, proposals;
} asked_t;

/* Answers the requests for a read index with this index, and counts what the replicator was asked for. */
static asked_t answer_reads(api_rig_t *rig, uint64_t index)
{
    asked_t asked = {0};
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = NULL;
    while ((msg = core_test_take(&rig->core, &to))) {
        asked.proposals += msg->kind == MSG_PROPOSE;
        if (msg->kind == MSG_READ) {
            msg_t *answer = msg_new(MSG_READ_AT);
            answer->u.read = (msg_read_t){.read_id = msg->u.read.read_id, .index = index};
            core_test_send(&rig->core, ACTOR_REPLICATOR, &answer);
            run_turns(rig);
            asked.reads++;
        }
        msg_free(&msg);
    }
    return asked;
}

static void expect_success(const api_rig_t *rig, uint64_t call)
{
    assert_true(api_rig_call(rig, call)->finished);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
}

TEST(a_current_token_needs_no_read_index)
{
    api_rig_t *rig = *state;
    expect_success(rig, ask(rig, METHOD_RANGE, REVISION, SERIALIZABLE));
    assert_int_equal(answer_reads(rig, rig->index).reads, 0);
}

TEST(a_future_token_is_refused_once_the_member_is_known_to_be_current)
{
    api_rig_t *rig = *state;
    const struct {
        method_t method;
        slice_t request;
    } cases[] = {{METHOD_RANGE, SERIALIZABLE},
                 {METHOD_RANGE, KEY_A},
                 {METHOD_PUT, KEY_A},
                 {METHOD_DELETE_RANGE, KEY_A},
                 {METHOD_COMPACT, slice_str("\x08\x01")},
                 {METHOD_LEASE_GRANT, slice_str("\x08\x09")},
                 {METHOD_LEASE_KEEP_ALIVE, slice_str("\x08\x09")},
                 {METHOD_AUTH_ROLE_ADD, KEY_A},
                 {METHOD_LOCK, KEY_A}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        uint64_t call = ask(rig, cases[i].method, REVISION + 1, cases[i].request);
        api_rig_expect_open(rig, call);
        assert_int_equal(answer_reads(rig, rig->index).proposals, 0);
        api_rig_expect_error(rig, call, API_AUTH_OLD_REVISION);
    }
}

TEST(a_watch_with_a_future_token_is_cancelled)
{
    api_rig_t *rig = *state;
    uint64_t call = ask(rig, METHOD_WATCH, REVISION + 1, slice_str("\x0a\x03\x0a\x01\x61"));
    api_rig_expect_open(rig, call);
    assert_int_equal(answer_reads(rig, rig->index).reads, 1);
    Etcdserverpb__WatchResponse *response =
        api_rig_next(rig, call, &etcdserverpb__watch_response__descriptor);
    assert_true(response->canceled);
    assert_non_null(strstr(response->cancel_reason, api_error_text(API_AUTH_OLD_REVISION)));
    api_rig_free_message(response);
}

TEST(a_lagging_member_serves_the_token_as_soon_as_it_reaches_its_revision)
{
    api_rig_t *rig = *state;
    uint64_t read = ask(rig, METHOD_RANGE, REVISION + 1, SERIALIZABLE);
    uint64_t write = ask(rig, METHOD_PUT, REVISION + 1, KEY_A);
    assert_int_equal(answer_reads(rig, rig->index + 5).proposals, 0);
    api_rig_put(rig, "b", "an entry that changes no user");
    api_rig_turn(rig);
    api_rig_expect_open(rig, read);

    apply_auth_change(rig, REVISION + 1, true);
    api_rig_turn(rig);
    expect_success(rig, read);
    assert_int_equal(answer_reads(rig, rig->index).proposals, 1);
    api_rig_expect_open(rig, write);
}

TEST(a_held_request_is_checked_against_the_permissions_of_its_token)
{
    api_rig_t *rig = *state;
    uint64_t call = ask(rig, METHOD_RANGE, REVISION + 1, SERIALIZABLE);
    apply_auth_change(rig, REVISION + 1, false);
    api_rig_turn(rig);
    assert_int_equal(answer_reads(rig, rig->index).reads, 2); /* for the token, and for the denial */
    api_rig_expect_error(rig, call, API_PERMISSION_DENIED);
}

TEST(a_token_is_refused_if_the_member_catches_up_without_reaching_its_revision)
{
    api_rig_t *rig = *state;
    uint64_t call = ask(rig, METHOD_RANGE, REVISION + 2, SERIALIZABLE);
    (void)answer_reads(rig, rig->index + 1);
    api_rig_expect_open(rig, call);
    apply_auth_change(rig, REVISION + 1, true);
    run_turns(rig);
    api_rig_expect_error(rig, call, API_AUTH_OLD_REVISION);
}

TEST(a_cancelled_call_stops_waiting)
{
    api_rig_t *rig = *state;
    api_call_cancel(rig->api, ask(rig, METHOD_PUT, REVISION + 1, KEY_A));
    assert_int_equal(answer_reads(rig, rig->index).proposals, 0);
    assert_int_equal(rig->api->core->clients.used[API_SHARE_HELD], 0);
}

TEST(a_token_that_cannot_be_checked_in_time_is_not_called_invalid)
{
    api_rig_t *rig = *state;
    uint64_t without_index = ask(rig, METHOD_RANGE, REVISION + 1, SERIALIZABLE);
    rig->core.now_us += rig->api->cfg.request_timeout_us;
    api_rig_turn(rig);
    api_rig_expect_error(rig, without_index, API_TIMEOUT);

    uint64_t lagging = ask(rig, METHOD_PUT, REVISION + 1, KEY_A);
    assert_int_equal(answer_reads(rig, rig->index + 1).proposals, 0);
    rig->core.now_us += rig->api->cfg.request_timeout_us;
    api_rig_turn(rig);
    api_rig_expect_error(rig, lagging, API_TIMEOUT);
    assert_int_equal(rig->api->core->clients.used[API_SHARE_HELD], 0);
}
