/* api, large responses: parts, the bounds on their memory, and slow clients. Parts and the budget are
 * scaled down. */
#include <stdio.h>
#include <stdlib.h>

#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/read/mvcc_response.h"
#include "tests/support/api_rig.h"
#include "tests/support/migration_steps.h"
#include "tests/support/test.h"

#define RANGE_TYPE &etcdserverpb__range_response__descriptor

enum { BUDGET = 1 << 20, PART_BYTES = 1024, KEYS = 200, SECOND_US = 1000000 };

static void fill(api_rig_t *rig, char prefix, int count, size_t value_len)
{
    static char value[100001];
    memset(value, 'v', value_len);
    value[value_len] = '\0';
    for (int i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof key, "%c%05d", prefix, i);
        api_rig_put(rig, key, value);
    }
}

static int setup(void **state)
{
    api_rig_t *rig = *state =
        api_rig_new(&(rig_options_t){.part_bytes = PART_BYTES, .max_request_bytes = 8192});
    api_rig_ready(rig);
    api_rig_level(rig, 2); /* values are in the log, and can be split */
    rig->memory.limit = BUDGET;
    rig->takes_parts = true;
    rig->connection = 1;
    fill(rig, 'k', KEYS, 100);
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

FIXTURE(setup, teardown)

static Etcdserverpb__RangeRequest range_of(const char *key, const char *end)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text(key);
    request.range_end = rig_text(end);
    request.serializable = true;
    return request;
}

static uint64_t ask(api_rig_t *rig, method_t method, const void *request)
{
    uint64_t call = api_rig_begin(rig, method);
    api_rig_send(rig, call, request);
    return call;
}

static uint64_t list(api_rig_t *rig, const char *key, const char *end)
{
    Etcdserverpb__RangeRequest request = range_of(key, end);
    return ask(rig, METHOD_RANGE, &request);
}

static uint64_t sorted_list(api_rig_t *rig, const char *key, const char *end)
{
    Etcdserverpb__RangeRequest request = range_of(key, end);
    request.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    request.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    return ask(rig, METHOD_RANGE, &request);
}

/* Reads these calls until they have ended, and returns the most bytes that were unread at any time. */
static size_t read_all(api_rig_t *rig, uint64_t first, uint64_t last)
{
    size_t peak = 0;
    for (bool is_open = true; is_open;) {
        api_rig_serve(rig);
        size_t unread = 0;
        is_open = false;
        for (uint64_t call = first; call <= last; call++) {
            unread += rig->calls[call].unread;
            is_open |= !rig->calls[call].finished;
            api_rig_read(rig, call);
        }
        assert_true(unread > 0 || !is_open); /* otherwise they wait for each other */
        peak = unread > peak ? unread : peak;
    }
    return peak;
}

static void expect_keys(api_rig_t *rig, uint64_t call, size_t count)
{
    Etcdserverpb__RangeResponse *answer = api_rig_expect_answer(rig, call, RANGE_TYPE);
    assert_int_equal(answer->n_kvs, count);
    assert_int_equal(answer->count, count);
    api_rig_free_message(answer);
}

static void expect_failure(const api_rig_t *rig, uint64_t call, grpc_code_t code, const char *part)
{
    assert_true(rig->calls[call].finished);
    assert_int_equal(rig->calls[call].code, code);
    assert_non_null(strstr(rig->calls[call].text, part));
}

static void wait_seconds(api_rig_t *rig, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        rig->core.now_us += SECOND_US;
        api_rig_serve(rig);
    }
}

static void expect_same(const api_rig_t *rig, uint64_t a, uint64_t b)
{
    assert_int_equal(rig->calls[a].code, GRPC_OK);
    assert_int_equal(rig->calls[b].code, GRPC_OK);
    assert_true(slice_equal(bytes_slice(rig->calls[a].messages[0]),
                            bytes_slice(rig->calls[b].messages[0])));
}

/* ---- parts ---- */

TEST(a_small_response_is_one_message)
{
    api_rig_t *rig = *state;
    uint64_t call = list(rig, "k00001", "k00004");
    api_rig_turn(rig);
    assert_int_equal(rig->calls[call].announced, 0);
    expect_keys(rig, call, 3);
}

TEST(parts_add_up_to_the_whole_message)
{
    api_rig_t *rig = *state;
    Etcdserverpb__RangeRequest ranges[] = {range_of("k", "l"), range_of("k00007", ""),
                                           range_of("k00100", "l")};
    ranges[2].limit = 50;
    ranges[2].sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    Etcdserverpb__RequestOp ops[3];
    Etcdserverpb__RequestOp *pointers[3];
    for (size_t i = 0; i < 3; i++) {
        ops[i] = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        ops[i].request_range = &ranges[i];
        pointers[i] = &ops[i];
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = pointers;
    txn.n_success = 3;
    for (int is_txn = 0; is_txn < 2; is_txn++) {
        uint64_t calls[2];
        for (int in_parts = 0; in_parts < 2; in_parts++) {
            rig->takes_parts = in_parts;
            uint64_t call = calls[in_parts] =
                is_txn ? ask(rig, METHOD_TXN, &txn) : ask(rig, METHOD_RANGE, &ranges[0]);
            read_all(rig, call, call);
            assert_int_equal(rig->calls[call].announced > 0, in_parts);
        }
        expect_same(rig, calls[0], calls[1]);
    }
}

TEST(a_response_waits_for_its_client_without_turns_or_a_timeout)
{
    api_rig_t *rig = *state;
    uint64_t call = list(rig, "k", "l");
    api_rig_serve(rig);
    wait_seconds(rig, 20);
    api_rig_expect_open(rig, call);
    assert_in_range(rig->calls[call].unread, PART_BYTES, 10 * PART_BYTES);
    assert_true(api_ops.deadline(rig->api) > rig->core.now_us);
    read_all(rig, call, call);
    expect_keys(rig, call, KEYS);
    assert_int_equal(api_ops.deadline(rig->api), DEADLINE_NONE);
    assert_int_equal(core_test_observed(&rig->metrics, HISTOGRAM_REQUEST_RANGE), 1);
    assert_true(core_test_observed_sum(&rig->metrics, HISTOGRAM_REQUEST_RANGE) < SECOND_US);
}

TEST(only_a_client_without_parts_is_limited_by_the_budget)
{
    api_rig_t *rig = *state;
    fill(rig, 'b', 3, 100000);
    uint64_t call = list(rig, "b", "c");
    read_all(rig, call, call);
    expect_keys(rig, call, 3);
    rig->takes_parts = false;
    call = list(rig, "b", "c");
    api_rig_serve(rig);
    expect_failure(rig, call, GRPC_RESOURCE_EXHAUSTED, "in one piece");
}

/* ---- memory ---- */

TEST(any_number_of_lists_share_bounded_memory)
{
    api_rig_t *rig = *state;
    enum { CALLS = 1000 };
    for (int i = 0; i < CALLS; i++) {
        rig->connection = i < CALLS / 2 ? 1 : (uint64_t)i;
        list(rig, "k", "k00040");
    }
    wait_seconds(rig, 10);
    assert_in_range(read_all(rig, 1, CALLS), 1, BUDGET * 3 / 4);
    for (uint64_t call = 1; call <= CALLS; call++) {
        expect_keys(rig, call, 40);
    }
}

TEST(concurrent_gets_of_a_large_value_are_not_copied_in_advance)
{
    api_rig_t *rig = *state;
    enum { CALLS = 100 };
    fill(rig, 'b', 1, 20000);
    for (int i = 0; i < CALLS; i++) {
        list(rig, "b00000", "");
    }
    assert_in_range(read_all(rig, 1, CALLS), 1, BUDGET / 6);
    for (uint64_t call = 1; call <= CALLS; call++) {
        expect_keys(rig, call, 1);
    }
}

static size_t streamed_keys(api_rig_t *rig, uint64_t call)
{
    size_t keys = 0;
    assert_int_equal(rig->calls[call].code, GRPC_OK);
    while (rig->calls[call].seen < rig->calls[call].count) {
        Etcdserverpb__RangeStreamResponse *chunk =
            api_rig_next(rig, call, &etcdserverpb__range_stream_response__descriptor);
        keys += chunk->range_response->n_kvs;
        api_rig_free_message(chunk);
    }
    return keys;
}

TEST(concurrent_streams_share_bounded_memory)
{
    api_rig_t *rig = *state;
    enum { CALLS = 100 };
    Etcdserverpb__RangeRequest request = range_of("k", "l");
    for (int i = 0; i < CALLS; i++) {
        rig->connection = (uint64_t)i % 4 + 1;
        ask(rig, METHOD_RANGE_STREAM, &request);
    }
    wait_seconds(rig, 10);
    assert_in_range(read_all(rig, 1, CALLS), 1, BUDGET / 2);
    for (uint64_t call = 1; call <= CALLS; call++) {
        assert_int_equal(streamed_keys(rig, call), KEYS);
    }
}

TEST(a_sorted_chunk_of_large_values_is_bounded)
{
    api_rig_t *rig = *state;
    fill(rig, 'l', 100, 5000); /* they follow many small values, so the chunks have grown */
    Etcdserverpb__RangeRequest request = range_of("k", "m");
    request.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    uint64_t call = ask(rig, METHOD_RANGE_STREAM, &request);
    assert_in_range(read_all(rig, call, call), 1, BUDGET / 16);
    assert_int_equal(streamed_keys(rig, call), KEYS + 100);
}

TEST(stalled_lists_block_neither_another_connection_nor_short_reads)
{
    api_rig_t *rig = *state;
    for (int i = 0; i < 300; i++) {
        rig->connection = (uint64_t)i % 3 + 1;
        list(rig, "k", "l");
    }
    api_rig_serve(rig);
    Etcdserverpb__RangeRequest first = range_of("k00199", "l");
    first.limit = 1;
    uint64_t call = ask(rig, METHOD_RANGE, &first);
    api_rig_serve(rig);
    expect_keys(rig, call, 1);
    rig->connection = 4;
    call = list(rig, "k", "l");
    read_all(rig, call, call);
    expect_keys(rig, call, KEYS);
}

/* Starts streams of large values that are never read, each on a connection of its own. */
static void stall_streams(api_rig_t *rig, const char *user)
{
    Etcdserverpb__RangeRequest request = range_of("b", "c");
    for (uint64_t i = 0; i < 100; i++) {
        rig->connection = 100 + i;
        api_rig_send(rig, api_rig_begin_as(rig, METHOD_RANGE_STREAM, NULL, user), &request);
    }
    api_rig_serve(rig);
    assert_in_range(metrics_get(&rig->metrics, METRIC_READ_MEMORY), BUDGET / 8, BUDGET * 3 / 4);
    assert_in_range(metrics_get(&rig->metrics, METRIC_READ_MEMORY_WAITING), 10, 100);
    rig->connection = 1;
}

TEST(stalled_connections_that_exhaust_the_memory_block_no_list_of_another)
{
    api_rig_t *rig = *state;
    fill(rig, 'b', 3, 8000);
    stall_streams(rig, NULL);
    uint64_t first = list(rig, "k00001", "k00004");
    list(rig, "k", "l");
    sorted_list(rig, "k", "k00020");
    list(rig, "b00000", "");
    read_all(rig, first, first + 3);
    const size_t counts[] = {3, KEYS, 20, 1};
    for (size_t i = 0; i < 4; i++) {
        expect_keys(rig, first + i, counts[i]);
    }
    for (uint64_t call = 1; call < first; call++) {
        api_call_cancel(rig->api, call);
    }
    api_rig_serve(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READ_MEMORY), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READ_MEMORY_WAITING), 0);
}

static void enable_users(api_rig_t *rig)
{
    api_rig_level(rig, FEATURE_LEVEL);
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    const char *names[] = {"careless", "modest"};
    for (size_t i = 0; i < 2; i++) {
        buf_t row = {0};
        auth_user_t user = {.name = slice_str(names[i])};
        auth_user_add_role(&user, slice_str("root"));
        auth_user_encode(&user, &row);
        assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, user.name, buf_slice(&row)), 0);
        auth_user_deinit(&user);
        buf_deinit(&row);
    }
    assert_int_equal(
        mvcc_auth_set_state(rig->mvcc, &(auth_state_t){.is_enabled = true, .revision = 3}), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    rig->users_index = rig->index;
    api_rig_applied(rig);
}

TEST(a_user_with_many_stalled_connections_blocks_no_stream_of_another_user)
{
    api_rig_t *rig = *state;
    fill(rig, 'b', 3, 8000);
    enable_users(rig);
    stall_streams(rig, "careless");
    rig->connection = 100; /* through a proxy, which shares the connection */
    Etcdserverpb__RangeRequest request = range_of("k", "l");
    uint64_t call = api_rig_begin_as(rig, METHOD_RANGE_STREAM, NULL, "modest");
    api_rig_send(rig, call, &request);
    read_all(rig, call, call);
    assert_int_equal(streamed_keys(rig, call), KEYS);
}

/* Each of these responses is one message, which no longer counts as read memory once its call has ended. */
TEST(reads_wait_while_their_connection_is_backlogged)
{
    api_rig_t *rig = *state;
    uint64_t get = list(rig, "k00001", "");
    uint64_t range = list(rig, "k00001", "k00004");
    api_set_backlogged(rig->api, 1, true);
    rig->connection = 2;
    uint64_t other = list(rig, "k00001", "");
    wait_seconds(rig, 20);
    expect_keys(rig, other, 1);
    api_rig_expect_open(rig, get);
    api_rig_expect_open(rig, range);
    assert_true(api_ops.deadline(rig->api) > rig->core.now_us);
    api_set_backlogged(rig->api, 1, false);
    assert_true(api_ops.deadline(rig->api) <= rig->core.now_us);
    api_rig_serve(rig);
    expect_keys(rig, get, 1);
    expect_keys(rig, range, 3);
}

TEST(canceled_lists_make_way_for_those_that_wait)
{
    api_rig_t *rig = *state;
    enum { CALLS = 200 };
    for (int i = 0; i < CALLS; i++) {
        list(rig, "k", "l");
    }
    api_rig_serve(rig);
    assert_int_equal(rig->calls[CALLS].announced, 0);
    for (uint64_t call = 1; call < CALLS; call++) {
        api_call_cancel(rig->api, call);
    }
    read_all(rig, CALLS, CALLS);
    expect_keys(rig, CALLS, KEYS);
}

TEST(sorts_wait_for_memory_and_all_complete)
{
    api_rig_t *rig = *state;
    enum { CALLS = 8, COUNT = 2500 };
    fill(rig, 's', COUNT, 1);
    for (int i = 0; i < CALLS; i++) {
        rig->connection = (uint64_t)i % 2 + 1;
        sorted_list(rig, "s", "t");
    }
    api_rig_serve(rig);
    assert_true(rig->calls[CALLS].unread < 100);
    read_all(rig, 1, CALLS);
    for (uint64_t call = 1; call <= CALLS; call++) {
        expect_keys(rig, call, COUNT);
    }
}

TEST(a_sort_that_can_never_fit_is_refused)
{
    api_rig_t *rig = *state;
    fill(rig, 's', 8000, 1);
    uint64_t call = sorted_list(rig, "s", "t");
    read_all(rig, call, call);
    expect_failure(rig, call, GRPC_RESOURCE_EXHAUSTED, "set a limit");
}

TEST(a_list_waits_for_memory_that_another_thread_frees)
{
    api_rig_t *rig = *state;
    rig->memory.overhead = BUDGET;
    uint64_t call = list(rig, "k", "l");
    wait_seconds(rig, 20);
    assert_int_equal(rig->calls[call].announced, 0);
    assert_int_equal(api_ops.deadline(rig->api), rig->core.now_us + MEMORY_RETRY_US);
    rig->memory.overhead = BUDGET * 23 / 32; /* only light clients continue */
    rig->core.now_us += MEMORY_RETRY_US;
    assert_in_range(read_all(rig, call, call), 1, PART_BYTES / 4);
    expect_keys(rig, call, KEYS);
    assert_int_equal(api_ops.deadline(rig->api), DEADLINE_NONE);
    assert_int_equal(rig->memory.reserved, 0);
}

TEST(a_whole_response_fails_if_the_memory_for_it_is_never_freed)
{
    api_rig_t *rig = *state;
    rig->takes_parts = false;
    rig->memory.overhead = BUDGET * 23 / 32;
    uint64_t call = list(rig, "k", "l");
    wait_seconds(rig, 50);
    api_rig_expect_open(rig, call);
    wait_seconds(rig, 20);
    expect_failure(rig, call, GRPC_RESOURCE_EXHAUSTED, "memory budget");
}

TEST(sorts_and_long_keys_do_not_keep_the_memory_of_light_clients)
{
    api_rig_t *rig = *state;
    char key[2000] = {0};
    api_rig_put(rig, memset(key, 'm', sizeof key - 1), "v");
    rig->memory.overhead = BUDGET * 23 / 32;
    fill(rig, 'n', 10, 100);
    uint64_t calls[] = {sorted_list(rig, "k", "l"), list(rig, "m", "o")};
    api_rig_serve(rig);
    for (size_t i = 0; i < 2; i++) {
        expect_failure(rig, calls[i], GRPC_RESOURCE_EXHAUSTED, "memory budget");
    }
}

TEST(stalled_lists_of_long_keys_leave_room_for_other_work)
{
    api_rig_t *rig = *state;
    static char key[6000];
    api_rig_put(rig, memset(key, 'm', sizeof key - 1), "v");
    fill(rig, 'n', 200, 100);
    for (rig->connection = 1; rig->connection <= 100; rig->connection++) {
        list(rig, "m", "o");
        api_rig_serve(rig);
    }
    assert_true(memory_room(&rig->memory) > MEMORY_LIGHT_BYTES);
}

/* Returns a stream whose first chunk ends with a key of this length, and which then has `sixteenths` of the budget in
 * use by others. */
static uint64_t stream_after_key(api_rig_t *rig, size_t key_len, size_t sixteenths)
{
    static char key[6000], value[2000];
    memset(key, 0, sizeof key);
    api_rig_put(rig, memset(key, 'm', key_len), memset(value, 'v', sizeof value - 1));
    fill(rig, 'n', 10, 100);
    Etcdserverpb__RangeRequest request = range_of("m", "o");
    uint64_t call = ask(rig, METHOD_RANGE_STREAM, &request);
    rig->memory.overhead = BUDGET * 5 / 8;
    api_rig_serve(rig);
    assert_int_equal(rig->calls[call].count, 1);
    rig->memory.overhead = BUDGET * sixteenths / 16;
    api_rig_read(rig, call);
    api_rig_serve(rig);
    return call;
}

TEST(a_stream_may_not_wait_for_memory_with_a_long_key)
{
    api_rig_t *rig = *state;
    expect_failure(rig, stream_after_key(rig, 5000, 11), GRPC_UNKNOWN, "too many requests");
}

TEST(a_stream_continues_after_a_long_key_if_it_gets_memory)
{
    api_rig_t *rig = *state;
    uint64_t call = stream_after_key(rig, 5000, 10);
    read_all(rig, call, call);
    assert_int_equal(streamed_keys(rig, call), 11);
}

TEST(a_stream_may_wait_for_memory_with_a_short_key)
{
    api_rig_t *rig = *state;
    uint64_t call = stream_after_key(rig, 500, 11);
    assert_false(rig->calls[call].finished);
    rig->memory.overhead = 0;
    rig->core.now_us += MEMORY_RETRY_US;
    read_all(rig, call, call);
    assert_int_equal(streamed_keys(rig, call), 11);
}

TEST(a_stream_gives_up_its_view_when_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    fill(rig, 's', 10000, 1);
    Etcdserverpb__RangeRequest request = range_of("s", "t");
    request.revision = KEYS; /* its first chunk has to skip all these keys */
    uint64_t call = ask(rig, METHOD_RANGE_STREAM, &request);
    api_rig_turn(rig);
    assert_false(rig->calls[call].finished);
    rig->memory.overhead = BUDGET * 3 / 4;
    api_rig_turn(rig);
    expect_failure(rig, call, GRPC_UNKNOWN, "too many requests");
}

TEST(one_sort_may_take_the_memory_that_other_work_does_not_need)
{
    const size_t mibs[][2] = {{128, 32}, {256, 64}, {320, 128}, {512, 256}, {2048, 256}};
    for (size_t i = 0; i < sizeof mibs / sizeof *mibs; i++) {
        const api_cfg_t cfg = {.memory = &(memory_budget_t){.limit = mibs[i][0] << 20}};
        assert_int_equal(api_whole_bytes_max(&cfg), mibs[i][1] << 20);
    }
}

TEST(a_client_sorts_one_range_at_a_time_while_memory_is_low)
{
    api_rig_t *rig = *state;
    rig->memory.overhead = BUDGET * 3 / 8;
    uint64_t first = sorted_list(rig, "k", "l");
    uint64_t second = sorted_list(rig, "k", "l");
    api_rig_serve(rig);
    assert_int_equal(rig->calls[second].announced, 0);
    read_all(rig, first, second);
    expect_keys(rig, second, KEYS);
}

/* ---- slow clients ---- */

TEST(old_views_are_released_early_while_memory_is_short)
{
    api_rig_t *rig = *state;
    uint64_t call = list(rig, "k", "l");
    api_rig_serve(rig);
    api_rig_put(rig, "a", "b");
    list(rig, "a", "");
    wait_seconds(rig, 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 2);
    rig->memory.overhead = BUDGET / 2;
    wait_seconds(rig, 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 1);
    api_rig_compact(rig, KEYS + 2);
    wait_seconds(rig, 10);
    api_rig_expect_open(rig, call);
    rig->memory.overhead = BUDGET * 3 / 4;
    wait_seconds(rig, 1);
    expect_failure(rig, call, GRPC_ABORTED, "too slowly");
}

/* No time passes, because a few turns among long keys can fill the rest of the memory with the views' iterators. */
TEST(responses_leave_their_old_views_at_once_while_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    uint64_t fast = list(rig, "k", "l");
    read_all(rig, fast, fast);
    uint64_t last = 0;
    for (rig->connection = 1; rig->connection <= 5; rig->connection++) {
        last = list(rig, "k", "l");
        api_rig_serve(rig);
        api_rig_put(rig, "a", "b");
    }
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 5);
    rig->memory.overhead = BUDGET * 3 / 4;
    api_rig_read(rig, last);
    api_rig_serve(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 1);
    read_all(rig, fast + 1, last);
    for (uint64_t call = fast + 1; call <= last; call++) {
        expect_keys(rig, call, KEYS);
    }
}

TEST(a_waiting_sort_releases_its_memory_when_that_is_exhausted)
{
    api_rig_t *rig = *state;
    fill(rig, 's', 3000, 100);
    uint64_t slow = sorted_list(rig, "s", "t");
    api_rig_serve(rig);
    rig->connection = 2;
    uint64_t waiting = sorted_list(rig, "s", "t");
    api_rig_serve(rig);
    wait_seconds(rig, 1);
    api_rig_expect_open(rig, waiting);
    rig->memory.overhead = BUDGET * 3 / 4;
    wait_seconds(rig, 1);
    expect_failure(rig, waiting, GRPC_RESOURCE_EXHAUSTED, "memory budget");
    rig->memory.overhead = 0;
    read_all(rig, slow, slow);
    expect_keys(rig, slow, 3000);
}

TEST(a_trickling_sort_gives_way_to_another_connection)
{
    api_rig_t *rig = *state;
    fill(rig, 's', 3000, 100);
    uint64_t slow = sorted_list(rig, "s", "t");
    api_rig_serve(rig);
    uint64_t own = sorted_list(rig, "s", "t");
    for (int i = 0; i < 4; i++) {
        wait_seconds(rig, 30);
        api_rig_read(rig, slow);
    }
    api_rig_expect_open(rig, slow);
    api_call_cancel(rig->api, own);
    rig->connection = 2;
    uint64_t other = sorted_list(rig, "s", "t");
    for (int i = 0; i < 3; i++) {
        wait_seconds(rig, 30);
        api_rig_read(rig, slow);
    }
    expect_failure(rig, slow, GRPC_ABORTED, "too slowly");
    read_all(rig, other, other);
    expect_keys(rig, other, 3000);
}

TEST(a_slow_reader_keeps_its_revision_but_no_old_view)
{
    api_rig_t *rig = *state;
    uint64_t fast = list(rig, "k", "l");
    read_all(rig, fast, fast);
    uint64_t slow = list(rig, "k", "l");
    api_rig_serve(rig);
    api_rig_delete(rig, "k00199");
    api_rig_put(rig, "k00198", "changed");
    api_rig_put(rig, "k99999", "added");
    wait_seconds(rig, 1000);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 1);
    read_all(rig, slow, slow);
    expect_same(rig, fast, slow);
}

TEST(a_compaction_limits_the_time_of_a_slow_reader)
{
    api_rig_t *rig = *state;
    uint64_t slow = list(rig, "k", "l");
    uint64_t too_slow = list(rig, "k", "l");
    api_rig_serve(rig);
    api_rig_delete(rig, "k00199");
    api_rig_compact(rig, KEYS + 2);
    wait_seconds(rig, 290);
    read_all(rig, slow, slow);
    expect_keys(rig, slow, KEYS);
    api_rig_read(rig, too_slow);
    wait_seconds(rig, 20);
    expect_failure(rig, too_slow, GRPC_ABORTED, "too slowly");
    assert_true(metrics_get(&rig->metrics, METRIC_OPEN_READS) <= 1);
}

/* ---- writes ---- */

static void destroy_response(void *object)
{
    mvcc_response_t *response = object;
    mvcc_response_destroy(&response);
}

/* Plays an applier whose result is the range of all keys, `copies` times. */
static uint64_t write_deferred(api_rig_t *rig, int copies)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = rig_text("x");
    uint64_t call = api_rig_unary(rig, METHOD_DELETE_RANGE, &request);
    msg_t *propose = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    const mvcc_head_t *head = mvcc_current(rig->mvcc);
    mvcc_response_t *response = mvcc_response_new();
    mvcc_range_t range = {.interval = {.key = slice_str("a"), .range_end = slice_str("z")}};
    for (int i = 0; i < copies; i++) {
        mvcc_response_add_range(response, &range, (mvcc_place_t){.revision = head->revision + 1});
    }
    mvcc_response_pin(response, rig->store, head);
    msg_t *msg = msg_new(MSG_RESULT);
    msg->u.result.count = 1;
    msg->u.result.items = calloc(1, sizeof(result_t));
    msg->u.result.items[0] = (result_t){.req_id = propose->u.propose.items[0].req_id,
                                        .revision = head->revision,
                                        .deferred = shared_new(response, destroy_response),
                                        .too_large = API_APPLIED_RESPONSE_TOO_LARGE};
    msg_free(&propose);
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_serve(rig);
    return call;
}

TEST(the_deferred_result_of_a_write_is_streamed)
{
    api_rig_t *rig = *state;
    uint64_t read = list(rig, "a", "z");
    read_all(rig, read, read);
    uint64_t write = write_deferred(rig, 1);
    api_rig_delete(rig, "k00199");
    wait_seconds(rig, 20);
    read_all(rig, write, write);
    expect_same(rig, read, write);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PROPOSALS_FAILED), 0);
}

TEST(a_shutdown_does_not_invite_a_retry_of_an_applied_write)
{
    api_rig_t *rig = *state;
    uint64_t read = list(rig, "k", "l");
    uint64_t write = write_deferred(rig, 1);
    msg_t *stop = msg_new(MSG_STOP);
    core_test_send(&rig->core, ACTOR_NONE, &stop);
    rig->core.now_us += 2 * SECOND_US;
    api_rig_turn(rig);
    api_rig_expect_error(rig, read, API_STOPPED);
    expect_failure(rig, write, GRPC_UNKNOWN, "the write was applied");
}

TEST(a_repair_does_not_invite_a_retry_of_an_applied_write)
{
    api_rig_t *rig = *state;
    uint64_t read = list(rig, "k", "l");
    uint64_t write = write_deferred(rig, 1);
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied = (msg_applied_t){.index = rig->index, .level = 2, .is_in_repair = true};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_turn(rig);
    api_rig_expect_error(rig, read, API_UNHEALTHY);
    expect_failure(rig, write, GRPC_UNKNOWN, "the write was applied");
    assert_int_equal(metrics_get(&rig->metrics, METRIC_READ_MEMORY), 0);
}

/* The installed snapshot has the same history, and a later write. */
TEST(responses_continue_on_an_installed_snapshot_and_release_the_old_store)
{
    api_rig_t *rig = *state;
    fill(rig, 'b', 1, 20000); /* the responses stop in the middle of this value */
    uint64_t fast = list(rig, "a", "z");
    read_all(rig, fast, fast);
    uint64_t read = list(rig, "a", "z");
    uint64_t write = write_deferred(rig, 1);
    void *other_state = NULL;
    setup(&other_state);
    api_rig_t *other = other_state;
    fill(other, 'b', 1, 20000);
    api_rig_delete(other, "k00199");
    mvcc_destroy(&rig->mvcc);
    shared_unref(&rig->store);
    rig->store = shared_ref(other->store);
    rig->kv = other->kv;
    rig->mvcc = other->mvcc;
    rig->index = other->index;
    other->mvcc = NULL;
    teardown(&other_state);
    api_rig_restored(rig);
    wait_seconds(rig, 400); /* longer than they could stay on the old store */
    assert_int_equal(metrics_get(&rig->metrics, METRIC_OPEN_READS), 1);
    read_all(rig, read, write);
    expect_same(rig, fast, read);
    expect_same(rig, fast, write);
}

TEST(a_slow_response_does_not_see_the_newest_revision_of_a_copy_grow)
{
    api_rig_t *rig = *state;
    mvcc_load_change_t change = step_put(KEYS + 2, 0, "k00150a", 0);
    step_store(rig->mvcc, ++rig->index, MOVE_COPYING, &change);
    api_rig_restored(rig);
    uint64_t fast = list(rig, "k", "l");
    read_all(rig, fast, fast);
    uint64_t slow = list(rig, "k", "l");
    api_rig_serve(rig);
    change = step_put(KEYS + 2, 1, "k00150b", 0);
    step_store(rig->mvcc, ++rig->index, MOVE_COPYING, &change);
    api_rig_applied(rig);
    wait_seconds(rig, 10);
    read_all(rig, slow, slow);
    expect_same(rig, fast, slow);
}

TEST(a_response_beyond_the_limit_of_protobuf_is_refused_before_it_begins)
{
    api_rig_t *rig = *state;
    fill(rig, 'b', 40, 100000);
    uint64_t call = write_deferred(rig, 540);
    assert_int_equal(rig->calls[call].announced, 0);
    expect_failure(rig, call, GRPC_UNKNOWN, "the write was applied");
    expect_failure(rig, call, GRPC_UNKNOWN, "use RangeStream");
}
