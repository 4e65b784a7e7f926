/* A member tries to catch up before it refuses a call. The user "app" may write a/ until grant() makes it root. */
#include "actors/gateway/api/core/core_private.h"
#include "store/mvcc/auth/auth_rows.h"
#include "messages/version.h"
#include "tests/support/access_rig.h"

enum { LIBRARY = CALL_FAILS_OVER | CALL_RETRIES, LEADER = 2 };

#define ALLOWED     "\x0a\003a/x"
#define DENIED      "\x0a\003b/x"
#define FUTURE_GET  ALLOWED "\x20\x02\x38\x01"
#define WATCH(key)  "\x0a\x05" key

static void set_role(api_rig_t *rig, const char *name, uint64_t revision)
{
    buf_t row = {0};
    auth_role_t role = {.name = slice_str("some")};
    auth_role_add(&role, &(auth_permission_t){.type = PERMISSION_READWRITE,
                                              .key = slice_str("a/"),
                                              .range_end = slice_str("a0")});
    auth_role_encode(&role, &row);
    begin(rig);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_ROLE, role.name, buf_slice(&row)), 0);
    auth_user_t user = {.name = slice_str("app")};
    auth_user_add_role(&user, slice_str(name));
    buf_clear(&row);
    auth_user_encode(&user, &row);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, user.name, buf_slice(&row)), 0);
    commit(rig, revision);
    auth_user_deinit(&user);
    auth_role_deinit(&role);
    buf_deinit(&row);
}

static void grant(api_rig_t *rig)
{
    set_role(rig, "root", 3);
}

static api_rig_t *new_rig(bool has_users)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_role(rig, ROLE_FOLLOWER, LEADER);
    api_rig_level(rig, FEATURE_LEVEL);
    if (has_users) {
        set_role(rig, "some", 2);
    }
    rig->connection = 1;
    return rig;
}

static int set_up(void **state)
{
    *state = new_rig(true);
    return 0;
}

static int tear_down(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

FIXTURE(set_up, tear_down)

static uint64_t start(api_rig_t *rig, method_t method, unsigned flags, const char *request)
{
    uint64_t call = api_rig_begin_as(rig, method, NULL, "app");
    api_find_call(rig->api, call)->flags = flags;
    api_rig_send_bytes(rig, call, request, strlen(request));
    return call;
}

/* Answers the READ with an index that the member has not applied yet. */
static void lag(api_rig_t *rig)
{
    api_rig_turn(rig);
    rig->index++;
    api_rig_catch_up(rig);
    rig->index--;
    core_test_expect_nothing(&rig->core);
}

/* `calls` has one digit for the id of each call whose proposal must be sent now, in order. */
static void expect_proposed(api_rig_t *rig, const char *calls)
{
    api_rig_turn(rig);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->core, &to)); msg_free(&msg)) {
        for (size_t i = 0; msg->kind == MSG_PROPOSE && i < msg->u.propose.count; i++) {
            assert_int_equal('0' + api_find_request(rig->api, msg->u.propose.items[i].req_id)->id,
                             *calls++);
        }
    }
    assert_string_equal(calls, "");
}

static void refuse(api_rig_t *rig, uint64_t call, api_error_t error)
{
    msg_t *msg = msg_new(MSG_RESULT);
    result_t result = {.req_id = api_find_call(rig->api, call)->request_id, .error = error};
    msg->u.result = (msg_result_t){.items = xmemdup(&result, sizeof result), .count = 1};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
}

TEST(calls_succeed_once_the_member_has_applied_their_permission_or_revision)
{
    api_rig_t *rig = *state;
    start(rig, METHOD_PUT, 0, DENIED);
    uint64_t get = start(rig, METHOD_RANGE, 0, DENIED "\x38\x01");
    lag(rig);
    grant(rig);
    expect_proposed(rig, "1");
    assert_int_equal(api_rig_call(rig, get)->count, 1);

    get = start(rig, METHOD_RANGE, 0, FUTURE_GET);
    lag(rig);
    api_rig_put(rig, "a/x", "v");
    serve(rig);
    assert_int_equal(api_rig_call(rig, get)->count, 1);
}

TEST(a_refusal_takes_one_read_index_and_a_success_takes_none)
{
    api_rig_t *rig = *state;
    uint64_t calls[] = {start(rig, METHOD_PUT, 0, DENIED), start(rig, METHOD_RANGE, 0, DENIED),
                        start(rig, METHOD_RANGE, 0, DENIED "\x20\x02\x38\x01")};
    api_rig_turn(rig);
    api_rig_catch_up(rig);
    for (size_t i = 0; i < 3; i++) {
        api_rig_expect_error(rig, calls[i], API_PERMISSION_DENIED);
    }
    uint64_t get = start(rig, METHOD_RANGE, 0, ALLOWED "\x20\x01\x38\x01");
    api_rig_turn(rig);
    assert_int_equal(api_rig_call(rig, get)->count, 1);
    core_test_expect_nothing(&rig->core);
}

TEST(a_read_index_from_before_the_request_does_not_count)
{
    api_rig_t *rig = *state;
    uint64_t first = start(rig, METHOD_PUT, 0, DENIED);
    api_rig_turn(rig);
    start(rig, METHOD_PUT, 0, DENIED);
    api_rig_catch_up(rig);
    api_rig_expect_error(rig, first, API_PERMISSION_DENIED);
    lag(rig);
    grant(rig);
    expect_proposed(rig, "2");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READ_INDEXES_SLOW), 0);
}

TEST(only_this_wait_falls_back_to_the_members_own_copy)
{
    enum { TIMEOUT, LEADERLESS, BEHIND, CAUSES };
    for (int cause = 0; cause < CAUSES; cause++) {
        api_rig_t *rig = new_rig(true);
        uint64_t put = start(rig, METHOD_PUT, LIBRARY, DENIED);
        uint64_t get = start(rig, METHOD_RANGE, LIBRARY, FUTURE_GET);
        uint64_t linearizable = start(rig, METHOD_RANGE, 0, ALLOWED);
        lag(rig);
        assert_int_equal(api_ops.deadline(rig->api), rig->core.now_us + LIMIT_RECHECK_US);
        rig->core.now_us += cause == TIMEOUT ? LIMIT_RECHECK_US : 0;
        api_rig_role(rig, ROLE_FOLLOWER, cause == LEADERLESS ? 0 : LEADER);
        if (cause == BEHIND) {
            api_rig_behind(rig, (behind_t){.cause = BEHIND_DISK, .others_serve = true});
        }
        expect_proposed(rig, "");
        api_rig_expect_error(rig, put, API_PERMISSION_DENIED);
        api_rig_expect_error(rig, get, API_FUTURE_REVISION);
        api_rig_expect_open(rig, linearizable);
        api_rig_free(&rig);
    }
}

TEST(the_wait_ends_before_the_deadline_of_a_call_a_lock_or_a_queued_write)
{
    enum { PUT, UNLOCK, QUEUED, CASES };
    for (int kind = 0; kind < CASES; kind++) {
        api_rig_t *rig = new_rig(true);
        rig->last_call = 100; /* above the ids of local calls */
        uint64_t first = kind == QUEUED ? start(rig, METHOD_PUT, LIBRARY, DENIED) : 0;
        uint64_t id = api_rig_begin_as(rig, kind == UNLOCK ? METHOD_UNLOCK : METHOD_PUT, NULL, "app");
        api_find_call(rig->api, id)->client_due_us = rig->core.now_us + 100000;
        api_find_call(rig->api, id)->flags = LIBRARY;
        api_rig_send_bytes(rig, id, DENIED, strlen(DENIED));
        lag(rig);
        rig->core.now_us += 50000;
        assert_int_equal(api_ops.deadline(rig->api), rig->core.now_us);
        api_rig_turn(rig);
        assert_string_equal(api_rig_call(rig, id)->text, api_error_text(API_PERMISSION_DENIED));
        assert_true(!first || api_rig_call(rig, first)->finished);
        api_rig_free(&rig);
    }
}

TEST(only_the_writes_of_the_same_zeromq_session_queue_behind_a_denied_one)
{
    api_rig_t *rig = *state;
    start(rig, METHOD_PUT, LIBRARY, DENIED);
    start(rig, METHOD_PUT, LIBRARY, ALLOWED);
    api_call_cancel(rig->api, start(rig, METHOD_PUT, LIBRARY, ALLOWED));
    uint64_t get = start(rig, METHOD_MEMBER_LIST, LIBRARY, "");
    lag(rig);
    assert_int_equal(api_rig_call(rig, get)->count, 1);
    assert_true(rig->api->core->clients.used[API_SHARE_WRITES] > 0);
    rig->connection = 2;
    start(rig, METHOD_PUT, LIBRARY, ALLOWED);
    expect_proposed(rig, "5");
    grant(rig);
    rig->connection = 1;
    start(rig, METHOD_PUT, LIBRARY, DENIED);
    expect_proposed(rig, "126");
    assert_int_equal(rig->api->core->clients.used[API_SHARE_WRITES], 0);
}

TEST(a_session_keeps_its_order_when_a_change_of_users_overtakes_its_writes)
{
    for (int had_users = 0; had_users < 2; had_users++) {
        api_rig_t *rig = new_rig(had_users);
        api_error_t error = had_users ? API_AUTH_OLD_REVISION : API_USER_EMPTY;
        start(rig, METHOD_PUT, LIBRARY, ALLOWED);
        start(rig, METHOD_PUT, LIBRARY, ALLOWED);
        expect_proposed(rig, "12");
        grant(rig);
        start(rig, METHOD_PUT, LIBRARY, ALLOWED);
        refuse(rig, 1, error);
        expect_proposed(rig, "");
        set_role(rig, "root", 4); /* the queued writes must not go out with an outdated revision */
        refuse(rig, 2, error);
        expect_proposed(rig, "123");
        refuse(rig, 1, API_USER_EMPTY); /* with a user, this error is about the request */
        api_rig_expect_error(rig, 1, API_USER_EMPTY);
        api_rig_free(&rig);
    }
}

static void expect_created(api_rig_t *rig, const char *key)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
    assert_true(slice_equal(bytes_slice(msg->u.watch_create.key), slice_str(key)));
    msg_free(&msg);
}

TEST(watches_are_created_in_order_while_the_others_get_their_events)
{
    api_rig_t *rig = *state;
    uint64_t stream = start(rig, METHOD_WATCH, 0, WATCH(ALLOWED));
    api_rig_turn(rig);
    expect_created(rig, "a/x");
    api_rig_send_bytes(rig, stream, WATCH(DENIED), 7);
    api_rig_send_bytes(rig, stream, WATCH(ALLOWED), 7);
    lag(rig);
    send_watch_item(rig, stream, WATCH_ITEM_CREATED);
    send_watch_item(rig, stream, WATCH_ITEM_EVENTS);
    assert_int_equal(api_rig_call(rig, stream)->count, 2);
    grant(rig);
    api_rig_turn(rig);
    expect_created(rig, "b/x");
    expect_created(rig, "a/x");
}

TEST(a_watch_stream_that_cannot_queue_more_stops_waiting_instead_of_ending)
{
    api_rig_t *rig = *state;
    uint64_t stream = start(rig, METHOD_WATCH, 0, WATCH(DENIED));
    for (int i = 0; i < LIMIT_RECHECK_REQUESTS; i++) {
        api_rig_send_bytes(rig, stream, "\x1a\0", 2);
    }
    api_rig_turn(rig);
    assert_int_equal(api_rig_call(rig, stream)->count, 1);

    api_rig_send_bytes(rig, stream, WATCH(DENIED), 7);
    lag(rig);
    assert_int_equal(api_rig_call(rig, stream)->count, 1);
    rig->memory.limit = 0;
    api_rig_send_bytes(rig, stream, WATCH(DENIED), 7);
    api_rig_turn(rig);
    assert_int_equal(api_rig_call(rig, stream)->count, 3);
    assert_false(api_rig_call(rig, stream)->finished);
}
