/* Native/Report and Native/Applied. The tests play the lease actor. */
#include <stdio.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/entry_time.h"
#include "messages/services/instance.h"
#include "messages/version.h"
#include "native.pb-c.h"
#include "store/mvcc/meta/time_bound.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

#define ONE "{\"address\":\"a\",\"follows\":[\"/config/\"]}"
enum { LEASE = 77, TTL_S = 60, RESCAN_US = 1000000 };

static int setup(void **state)
{
    *state = api_rig_new_ready();
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static void register_instance(api_rig_t *rig, const char *name, const char *value, int64_t lease)
{
    char key[64];
    snprintf(key, sizeof key, "/services/s/%s", name);
    mvcc_put_t put = {.key = slice_str(key), .value = slice_str(value), .lease = lease};
    bool existed = false;
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, rig->wall_ms);
    assert_int_equal(lease ? mvcc_lease_grant(rig->mvcc, lease, TTL_S) : 0, 0);
    assert_int_equal(mvcc_put(rig->mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
}

/* Serves the linearizable read of the instances. */
static void serve_read(api_rig_t *rig)
{
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    msg_t *read_at = msg_new(MSG_READ_AT);
    read_at->u.read = msg->u.read;
    read_at->u.read.index = rig->index;
    read_at->u.read.time_ms = rig->wall_ms;
    core_test_send(&rig->core, ACTOR_REPLICATOR, &read_at);
    msg_free(&msg);
    for (int i = 0; i < 3; i++) { /* removed instances, then live ones */
        api_rig_turn(rig);
    }
}

static uint64_t ask(api_rig_t *rig, int64_t revision, char *changed, uint32_t wait_ms)
{
    Quoral__KeyRange range = QUORAL__KEY_RANGE__INIT;
    Quoral__KeyRange *ranges[] = {&range};
    Quoral__AppliedRequest request = QUORAL__APPLIED_REQUEST__INIT;
    range.key = rig_text(changed);
    request.service = (char *)(uintptr_t) "s";
    request.revision = revision;
    request.changed = ranges;
    request.n_changed = 1;
    request.wait_ms = wait_ms;
    uint64_t call = api_rig_unary(rig, METHOD_NATIVE_APPLIED, &request);
    serve_read(rig);
    return call;
}

/* Returns the request that was sent to the lease actor. */
static msg_reports_ask_t expect_request(api_rig_t *rig, size_t leases)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_LEASE, MSG_REPORTS_ASK);
    msg_reports_ask_t ask = msg->u.reports_ask;
    assert_int_equal(ask.count, leases);
    assert_int_equal(ask.applied_index, rig->index);
    msg_free(&msg);
    return ask;
}

static void answer(api_rig_t *rig, uint64_t req_id, const int64_t *revisions, size_t count)
{
    msg_t *msg = msg_new(MSG_REPORTS);
    msg->u.reports = (msg_reports_t){.req_id = req_id,
                                     .revisions = xmemdup(revisions, count * sizeof *revisions),
                                     .count = count};
    core_test_send(&rig->core, ACTOR_LEASE, &msg);
}

FIXTURE(setup, teardown)

TEST(a_scan_gives_up_its_old_view_when_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    for (int i = 0; i < 1550; i++) { /* they take five turns */
        char name[16];
        snprintf(name, sizeof name, "%d", i);
        register_instance(rig, name, "no instance", 0); /* so the scan itself needs no memory */
    }
    rig->memory.limit = 256 << 20;
    uint64_t call = ask(rig, 3, (char *)(uintptr_t) "/config/x", 1000);
    api_rig_expect_open(rig, call);
    api_rig_put(rig, "a", "b");
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    rig->memory.allocated = 192 << 20;
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, API_TOO_MANY_REQUESTS);
}

TEST(a_short_scan_continues_while_memory_is_exhausted)
{
    api_rig_t *rig = *state;
    register_instance(rig, "a", ONE, LEASE);
    rig->memory.overhead = rig->memory.limit = 256 << 20;
    api_rig_expect_open(rig, ask(rig, 2, (char *)(uintptr_t) "/config/x", 1000));
    expect_request(rig, 1);
}

TEST(the_response_lists_each_instance)
{
    api_rig_t *rig = *state;
    register_instance(rig, "a", ONE, LEASE);
    register_instance(rig, "b", ONE, LEASE + 1);
    register_instance(rig, "c", "{\"address\":\"a\"}", LEASE + 2); /* watches no keys */
    register_instance(rig, "d", "no instance", LEASE + 3);
    register_instance(rig, "e", ONE, 0); /* without a lease it cannot report */
    register_instance(rig, "f", ONE, LEASE + 4);
    uint64_t call = ask(rig, 3, (char *)(uintptr_t) "/config/x", 1000);
    msg_reports_ask_t question = expect_request(rig, 3);
    assert_int_equal(question.revision, 3);
    assert_int_equal(question.patience_us, 1000000);
    answer(rig, question.req_id, (int64_t[]){2, 3, REPORT_ENDED}, 3);
    question = expect_request(rig, 3); /* there is still time */
    rig->core.now_us += 1000000;
    answer(rig, question.req_id, (int64_t[]){2, 3, REPORT_ENDED}, 3);
    serve_read(rig); /* the instance whose lease has ended may be a suspect */
    question = expect_request(rig, 3);
    answer(rig, question.req_id, (int64_t[]){2, 3, REPORT_ENDED}, 3);
    Quoral__AppliedResponse *said =
        api_rig_expect_answer(rig, call, &quoral__applied_response__descriptor);
    static const Quoral__AppliedState expected[] = {
        QUORAL__APPLIED_STATE__BEHIND, QUORAL__APPLIED_STATE__APPLIED,
        QUORAL__APPLIED_STATE__NOT_FOLLOWING, QUORAL__APPLIED_STATE__NOT_FOLLOWING,
        QUORAL__APPLIED_STATE__BEHIND};
    assert_int_equal(said->n_instances, 5);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(said->instances[i]->state, expected[i]);
    }
    assert_string_equal(said->instances[4]->name, "f");
    assert_int_equal(said->instances[0]->revision, 2);
    assert_false(said->applied);
    api_rig_free_message(said);
}

TEST(the_call_returns_when_all_instances_have_applied_the_revision)
{
    api_rig_t *rig = *state;
    register_instance(rig, "a", ONE, LEASE);
    uint64_t call = ask(rig, 2, (char *)(uintptr_t) "/config/x", 60000);
    msg_reports_ask_t question = expect_request(rig, 1);
    answer(rig, question.req_id, (int64_t[]){2}, 1);
    Quoral__AppliedResponse *said =
        api_rig_expect_answer(rig, call, &quoral__applied_response__descriptor);
    assert_true(said->applied);
    api_rig_free_message(said);
}

TEST(too_many_waiting_calls_refuse_only_their_own_client)
{
    api_rig_t *rig = *state;
    register_instance(rig, "a", ONE, LEASE);
    rig->connection = 1;
    for (size_t i = 0; i < LIMIT_REPORTS_ASKED; i++) {
        ask(rig, 2, (char *)(uintptr_t) "/config/x", 60000);
        expect_request(rig, 1);
    }
    api_rig_expect_error(rig, ask(rig, 2, (char *)(uintptr_t) "/config/x", 60000),
                         API_TOO_MANY_REQUESTS);
    rig->connection = 2;
    api_rig_expect_open(rig, ask(rig, 2, (char *)(uintptr_t) "/config/x", 60000));
    expect_request(rig, 1);
}

/* ---- expired leases ---- */

/* Sets up a store that records why and when keys were removed. */
static void begin_with(api_rig_t *rig, size_t instances)
{
    rig->wall_ms = RIG_UNIX_S * UINT64_C(1000);
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, rig->wall_ms);
    mvcc_raise_level(rig->mvcc, LEVEL_REMOVALS);
    mvcc_entry_end(rig->mvcc);
    for (size_t i = 0; i < instances; i++) {
        register_instance(rig, (char[]){(char)('a' + i), '\0'}, ONE, LEASE + (int64_t)i);
    }
}

static void expire(api_rig_t *rig, int64_t lease)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, rig->wall_ms);
    assert_int_equal(mvcc_lease_expire(rig->mvcc, lease, &(mvcc_lease_visitor_t){0}), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
}

static void compact(api_rig_t *rig)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, rig->wall_ms);
    assert_int_equal(mvcc_compact(rig->mvcc, mvcc_current(rig->mvcc)->revision), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
}

static void pass(api_rig_t *rig, uint64_t ms)
{
    rig->core.now_us += ms * 1000;
    rig->wall_ms += ms;
}

/* All live instances have applied the revision, but that is not enough, so they are scanned again after a second. The
 * instance `comes`, if not NULL, registers before that scan. */
static void expect_rescan(api_rig_t *rig, size_t leases, const char *comes)
{
    static const int64_t revisions[] = {9, 9, 9};
    answer(rig, expect_request(rig, leases).req_id, revisions, leases);
    msg_reports_ask_t pause = expect_request(rig, leases);
    assert_true(pause.waits_anyway);
    assert_int_equal(pause.patience_us, RESCAN_US);
    pass(rig, RESCAN_US / 1000);
    if (comes) {
        register_instance(rig, comes, ONE, LEASE + 10);
    }
    answer(rig, pause.req_id, revisions, leases);
    serve_read(rig);
}

static void expect_applied(api_rig_t *rig, uint64_t call, bool is_applied, const char *expired)
{
    char names[64] = "";
    Quoral__AppliedResponse *said =
        api_rig_expect_answer(rig, call, &quoral__applied_response__descriptor);
    assert_int_equal(said->applied, is_applied);
    for (size_t i = 0; i < said->n_instances; i++) {
        const Quoral__AppliedInstance *instance = said->instances[i];
        assert_true(i == 0 || strcmp(said->instances[i - 1]->name, instance->name) < 0);
        if (instance->expired) {
            assert_int_equal(instance->state, QUORAL__APPLIED_STATE__BEHIND);
            strcat(names, instance->name);
        }
    }
    assert_string_equal(names, expired);
    api_rig_free_message(said);
}

static void expect_applied_after_rescan(api_rig_t *rig, uint64_t call)
{
    static const int64_t revisions[] = {9, 9};
    answer(rig, expect_request(rig, 2).req_id, revisions, 2);
    serve_read(rig);
    answer(rig, expect_request(rig, 2).req_id, revisions, 2);
    expect_applied(rig, call, true, "");
}

TEST(a_suspect_is_waited_for_until_it_is_back_or_given_up)
{
    api_rig_t *rig = *state;
    begin_with(rig, 4);
    expire(rig, LEASE);
    expire(rig, LEASE + 2);
    expire(rig, LEASE + 3);
    pass(rig, (TTL_S + 1) * 1000);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 600000);
    expect_rescan(rig, 1, "a");
    expect_rescan(rig, 2, NULL);
    api_rig_expect_open(rig, call);
    pass(rig, INSTANCE_SUSPECT_MS);
    expect_applied_after_rescan(rig, call);
}

/* Clients keep no suspects here, although most instances have expired. */
TEST(fewer_than_three_expired_instances_are_waited_for_only_one_ttl)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    expire(rig, LEASE);
    expire(rig, LEASE + 2);
    pass(rig, (TTL_S + 1) * 1000);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 1);
    answer(rig, expect_request(rig, 1).req_id, (int64_t[]){9}, 1);
    expect_applied(rig, call, true, "");
}

TEST(an_instance_that_expires_during_the_wait_may_be_a_suspect)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 1500);
    msg_reports_ask_t question = expect_request(rig, 3);
    expire(rig, LEASE);
    expire(rig, LEASE + 2);
    pass(rig, RESCAN_US / 1000);
    answer(rig, question.req_id, (int64_t[]){REPORT_ENDED, 9, REPORT_ENDED}, 3);
    serve_read(rig);
    question = expect_request(rig, 1);
    pass(rig, RESCAN_US / 1000); /* the wait time is over */
    answer(rig, question.req_id, (int64_t[]){9}, 1);
    expect_applied(rig, call, false, "ac");
}

/* Nothing has been written since, so the current time cannot be derived from a revision. */
TEST(an_instance_that_expired_long_ago_is_not_waited_for)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    expire(rig, LEASE);
    expire(rig, LEASE + 2);
    compact(rig);
    pass(rig, 2 * INSTANCE_SUSPECT_MS);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 600000);
    answer(rig, expect_request(rig, 1).req_id, (int64_t[]){9}, 1);
    expect_applied(rig, call, true, "");
}

/* Clients would use the instance again if most others expired now. */
TEST(a_single_expired_instance_is_waited_for_while_it_may_become_a_suspect)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    expire(rig, LEASE);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 600000);
    expect_rescan(rig, 2, NULL);
    pass(rig, TTL_S * 1000);
    expect_applied_after_rescan(rig, call);
}

/* The compacted history may contain an expiry of an instance that clients would use again. */
TEST(a_compacted_instance_is_waited_for_while_it_may_be_a_suspect)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    expire(rig, LEASE);
    compact(rig);
    uint64_t call = ask(rig, 4, (char *)(uintptr_t) "/config/x", 600000);
    expect_rescan(rig, 2, NULL);
    api_rig_expect_open(rig, call);
    pass(rig, INSTANCE_SUSPECT_MS);
    expect_applied_after_rescan(rig, call);
}

TEST(a_compaction_from_before_the_clocks_were_set_back_is_waited_for_twice_as_long)
{
    api_rig_t *rig = *state;
    begin_with(rig, 1);
    compact(rig);
    uint64_t latest_ms = rig->wall_ms;
    rig->wall_ms -= 100 * (uint64_t)INSTANCE_SUSPECT_MS;
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, rig->wall_ms);
    assert_int_equal(time_bound_raise(rig->mvcc, ENTRY_ERA_MS + rig->wall_ms, &latest_ms), 0);
    mvcc_entry_end(rig->mvcc);
    register_instance(rig, "b", ONE, LEASE + 1);
    pass(rig, 2 * INSTANCE_SUSPECT_MS - 5000);
    uint64_t call = ask(rig, 3, (char *)(uintptr_t) "/config/x", 600000);
    expect_rescan(rig, 2, NULL);
    api_rig_expect_open(rig, call);
    pass(rig, 5000);
    expect_applied_after_rescan(rig, call);
}

/* A later scan could not change the result. */
TEST(a_compaction_is_not_waited_for_if_an_instance_never_reports)
{
    api_rig_t *rig = *state;
    begin_with(rig, 1);
    register_instance(rig, "b", "{\"address\":\"b\"}", LEASE + 1);
    compact(rig);
    uint64_t call = ask(rig, 3, (char *)(uintptr_t) "/config/x", 600000);
    answer(rig, expect_request(rig, 1).req_id, (int64_t[]){9}, 1);
    expect_applied(rig, call, false, "");
}

TEST(the_response_reports_a_compaction_that_may_hide_suspects)
{
    api_rig_t *rig = *state;
    begin_with(rig, 2);
    compact(rig); /* revision 3 */
    uint64_t call = ask(rig, 3, (char *)(uintptr_t) "/config/x", 0);
    answer(rig, expect_request(rig, 2).req_id, (int64_t[]){9, 9}, 2);
    Quoral__AppliedResponse *said =
        api_rig_expect_answer(rig, call, &quoral__applied_response__descriptor);
    assert_false(said->applied);
    assert_int_equal(said->compacted, 3);
    api_rig_free_message(said);
}

/* An instance that cannot be a suspect gets no requests once it has expired. */
TEST(a_compaction_does_not_matter_if_instances_cannot_be_suspects)
{
    api_rig_t *rig = *state;
    begin_with(rig, 0);
    register_instance(rig, "a", "{\"address\":\"a\",\"follows\":[\"/config/\"],\"suspect_ms\":0}",
                      LEASE);
    compact(rig);
    uint64_t call = ask(rig, 2, (char *)(uintptr_t) "/config/x", 0);
    for (int i = 0; i < 3; i++) { /* it sets suspect_ms, so the full history is scanned */
        api_rig_turn(rig);
    }
    answer(rig, expect_request(rig, 1).req_id, (int64_t[]){9}, 1);
    expect_applied(rig, call, true, "");
}

TEST(a_service_without_instances_has_applied_nothing)
{
    api_rig_t *rig = *state;
    uint64_t call = ask(rig, 1, (char *)(uintptr_t) "/config/x", 60000);
    answer(rig, expect_request(rig, 0).req_id, (int64_t[]){0}, 0);
    expect_applied(rig, call, false, "");
}

TEST(invalid_requests_are_refused)
{
    api_rig_t *rig = *state;
    uint64_t call = ask(rig, 1000, (char *)(uintptr_t) "/config/x", 0);
    api_rig_expect_error(rig, call, API_FUTURE_REVISION);
    Quoral__AppliedRequest request = QUORAL__APPLIED_REQUEST__INIT;
    request.service = (char *)(uintptr_t) "a/b";
    api_rig_expect_error(rig, api_rig_unary(rig, METHOD_NATIVE_APPLIED, &request), API_NO_SERVICE);
    Quoral__KeyRange range = QUORAL__KEY_RANGE__INIT;
    Quoral__KeyRange *ranges[LIMIT_RANGES_ASKED + 1];
    for (size_t i = 0; i <= LIMIT_RANGES_ASKED; i++) {
        ranges[i] = &range;
    }
    request.service = (char *)(uintptr_t) "s";
    request.changed = ranges;
    request.n_changed = LIMIT_RANGES_ASKED + 1;
    api_rig_expect_error(rig, api_rig_unary(rig, METHOD_NATIVE_APPLIED, &request),
                         API_REQUEST_TOO_LARGE);
}

static uint64_t report(api_rig_t *rig, int64_t lease, int64_t revision)
{
    Quoral__ReportRequest request = QUORAL__REPORT_REQUEST__INIT;
    request.lease = lease;
    request.revision = revision;
    uint64_t call = api_rig_unary(rig, METHOD_NATIVE_REPORT, &request);
    api_rig_turn(rig);
    return call;
}

TEST(an_instance_reports_what_the_store_has_reached)
{
    api_rig_t *rig = *state;
    api_rig_expect_error(rig, report(rig, LEASE, 1), API_LEASE_UNBOUND);
    register_instance(rig, "a", ONE, LEASE); /* revision 2 */
    uint64_t early = report(rig, LEASE, 3);
    core_test_expect_nothing(&rig->core);
    api_rig_expect_open(rig, early);
    api_rig_put(rig, "x", "y");
    api_rig_applied(rig);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_LEASE, MSG_REPORT);
    assert_int_equal(msg->u.report.lease, LEASE);
    assert_int_equal(msg->u.report.revision, 3);
    msg_free(&msg);
    assert_true(api_rig_call(rig, early)->finished);
}

TEST(the_search_for_suspects_needs_memory)
{
    api_rig_t *rig = *state;
    begin_with(rig, 3);
    expire(rig, LEASE);
    rig->memory.overhead = rig->memory.limit = 128 << 20;
    api_rig_expect_error(rig, ask(rig, 4, (char *)(uintptr_t) "/config/x", 1000), API_BUSY);
}
