/* A member whose store has diverged, or is in conflict, serves nothing from it. */
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

static void differ(api_rig_t *rig)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied = (msg_applied_t){.index = rig->index, .revision = 1, .is_in_repair = true};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_turn(rig);
}

static uint64_t get(api_rig_t *rig, bool serializable)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = rig_text("k");
    request.serializable = serializable;
    return api_rig_unary(rig, METHOD_RANGE, &request);
}

TEST(clients_are_sent_to_other_members)
{
    api_rig_t *rig = api_rig_new_ready();
    uint64_t watch = api_rig_begin(rig, METHOD_WATCH);
    uint64_t waiting = get(rig, false);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("k");
    uint64_t write = api_rig_unary(rig, METHOD_PUT, &put);
    differ(rig);
    api_rig_expect_error(rig, watch, API_UNHEALTHY);
    api_rig_expect_error(rig, waiting, API_UNHEALTHY);
    api_rig_expect_error(rig, write, API_TIMEOUT); /* the other members may still apply it */
    api_rig_expect_error(rig, get(rig, true), API_UNHEALTHY);
    api_rig_expect_error(rig, api_rig_begin(rig, METHOD_WATCH), API_UNHEALTHY);
    api_rig_expect_error(rig, api_rig_begin(rig, METHOD_LEASE_GRANT), API_UNHEALTHY);
    assert_false(api_status(rig->api).serving);
    api_rig_free(&rig);
}

TEST(the_member_can_still_be_asked_about_itself)
{
    api_rig_t *rig = api_rig_new_ready();
    differ(rig);
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    uint64_t call = api_rig_unary(rig, METHOD_STATUS, &request);
    api_rig_free_message(
        api_rig_expect_answer(rig, call, &etcdserverpb__status_response__descriptor));
    api_rig_free(&rig);
}

TEST(a_new_store_ends_the_repair)
{
    api_rig_t *rig = api_rig_new_ready();
    differ(rig);
    api_rig_restored(rig);
    uint64_t call = get(rig, true);
    api_rig_free_message(
        api_rig_expect_answer(rig, call, &etcdserverpb__range_response__descriptor));
    assert_true(api_status(rig->api).serving);
    api_rig_free(&rig);
}

static void set_conflict(api_rig_t *rig, conflict_t own)
{
    msg_t *msg = msg_new(MSG_CONFLICT);
    msg->u.conflict = (msg_conflict_t){.own = own, .others = bytes_new("another\n", 8)};
    core_test_send(&rig->core, ACTOR_PEER, &msg);
    api_rig_turn(rig);
}

static uint64_t list_members(api_rig_t *rig, bool linearizable)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = linearizable;
    return api_rig_unary(rig, METHOD_MEMBER_LIST, &request);
}

TEST(a_member_serves_no_data_while_it_is_in_conflict)
{
    api_rig_t *rig = api_rig_new_ready();
    uint64_t open[] = {api_rig_begin(rig, METHOD_WATCH), api_rig_begin(rig, METHOD_LEASE_KEEP_ALIVE),
                       get(rig, false), list_members(rig, true)};
    set_conflict(rig, CONFLICT_NONE);
    api_rig_expect_open(rig, open[0]);
    set_conflict(rig, CONFLICT_RIVAL);
    for (size_t i = 0; i < sizeof open / sizeof *open; i++) {
        api_rig_expect_error(rig, open[i], API_UNHEALTHY);
    }
    api_rig_restored(rig);
    api_rig_expect_error(rig, get(rig, true), API_UNHEALTHY);
    api_rig_expect_error(rig, list_members(rig, true), API_UNHEALTHY);
    api_rig_expect_error(rig, api_rig_begin(rig, METHOD_AUTHENTICATE), API_UNHEALTHY);
    assert_false(api_status(rig->api).serving);
    set_conflict(rig, CONFLICT_NONE);
    api_rig_free_message(
        api_rig_expect_answer(rig, get(rig, true), &etcdserverpb__range_response__descriptor));
    assert_true(api_status(rig->api).serving);
    api_rig_free(&rig);
}

TEST(a_member_in_conflict_can_be_inspected_and_saved_even_if_it_never_joined)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true});
    api_rig_restored(rig);
    uint64_t held = get(rig, true);
    api_rig_expect_open(rig, held);
    set_conflict(rig, CONFLICT_RIVAL);
    api_rig_expect_error(rig, held, API_UNHEALTHY);
    assert_false(api_status(rig->api).is_joining);
    api_rig_free_message(api_rig_expect_answer(rig, list_members(rig, false),
                                               &etcdserverpb__member_list_response__descriptor));
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    Etcdserverpb__StatusResponse *status = api_rig_expect_answer(
        rig, api_rig_unary(rig, METHOD_STATUS, &empty), &etcdserverpb__status_response__descriptor);
    assert_string_equal(status->errors[status->n_errors - 1], conflict_explain(CONFLICT_RIVAL));
    api_rig_free_message(status);
    api_rig_unary(rig, METHOD_SNAPSHOT, &empty);
    msg_t *export = core_test_expect(&rig->core, ACTOR_KEEPER, MSG_EXPORT);
    msg_free(&export);
    api_rig_free(&rig);
}
