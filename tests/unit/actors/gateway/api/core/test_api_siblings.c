/* What the request cores of several gRPC gateways share: the store's position, limits and memory. */
#include <stdlib.h>

#include "actors/gateway/api/core/clients.h"
#include "actors/gateway/api/core/read_memory.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

TEST(a_watch_starts_after_a_write_that_only_another_gateway_has_heard_of)
{
    siblings_t *siblings = xcalloc(1, sizeof *siblings);
    api_rig_t *rig = api_rig_new(&(rig_options_t){.siblings = siblings, .sibling_index = 1});
    api_rig_ready(rig);
    rig->applier_metrics.newest_revision = 7;
    rig->applier_metrics.announced_index = rig->applier_metrics.newest_index = rig->index + 6;
    assert_true(api_has_missed_announcement(rig->api));
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    api_rig_send(rig, api_rig_begin(rig, METHOD_WATCH), &request);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
    assert_int_equal(msg->u.watch_create.head_revision, 7);
    assert_true(api_has_missed_announcement(rig->api)); /* the position does not replace it */
    msg_free(&msg);
    api_rig_free(&rig);
    free(siblings);
}

TEST(an_idle_gateway_knows_how_far_the_applier_is_behind)
{
    siblings_t *siblings = xcalloc(1, sizeof *siblings);
    api_rig_t *rig = api_rig_new(&(rig_options_t){.siblings = siblings, .sibling_index = 1});
    api_rig_ready(rig);
    rig->applier_metrics.newest_commit = rig->index + 500;
    api_rig_turn(rig);
    api_status_t status = api_status(rig->api);
    assert_int_equal(status.commit_index - status.applied_index, 500);
    api_rig_free(&rig);
    free(siblings);
}

/* Returns true if the gateway proposes the put, and false if it proposes the NOSPACE alarm instead. */
static bool fits_quota(api_rig_t *rig, size_t bytes)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_text("k");
    request.value = (ProtobufCBinaryData){.data = xcalloc(1, bytes), .len = bytes};
    api_rig_unary(rig, METHOD_PUT, &request);
    free(request.value.data);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    bool is_put = bytes_len(msg->u.propose.items[0].payload) > bytes;
    msg_free(&msg);
    return is_put;
}

TEST(a_write_in_flight_at_one_gateway_uses_up_the_quota_at_the_others)
{
    enum { QUOTA = 200000 };
    siblings_t *siblings = xcalloc(1, sizeof *siblings);
    api_rig_t *rigs[2];
    for (unsigned i = 0; i < 2; i++) {
        rigs[i] = api_rig_new(&(rig_options_t){.quota_bytes = QUOTA, .siblings = siblings, .sibling_index = i});
        api_rig_ready(rigs[i]);
        api_rig_level(rigs[i], LEVEL_ALARMS);
        assert_true(fits_quota(rigs[i], 10)); /* it measures the free space */
    }
    assert_true(fits_quota(rigs[0], QUOTA * 3 / 5));
    assert_false(fits_quota(rigs[1], QUOTA * 3 / 5));
    api_rig_free(&rigs[0]);
    api_rig_free(&rigs[1]);
    free(siblings);
}

typedef struct {
    api_clients_t clients;
    read_memory_t memory;
    memory_budget_t budget;
    call_t call;
} sibling_rig_t;

enum { BUDGET = 1 << 20 };

static void open_pair(sibling_rig_t pair[2], siblings_t *siblings)
{
    for (unsigned i = 0; i < 2; i++) {
        clients_share_limits(&pair[i].clients, siblings);
        pair[i].budget.limit = 2 * BUDGET;
        pair[i].clients.memory = &pair[i].budget;
        read_memory_init(&pair[i].memory, &(api_cfg_t){.siblings = siblings, .sibling_index = i}, &pair[i].clients);
        pair[i].call = (call_t){.connection = 1, .client = clients_open(&pair[i].clients, 1)};
    }
}

static void close_pair(sibling_rig_t pair[2], siblings_t *siblings)
{
    for (unsigned i = 0; i < 2; i++) {
        call_list_leave(&pair[i].call);
        read_memory_release(&pair[i].memory, &pair[i].call);
        read_memory_deinit(&pair[i].memory);
        clients_hold(&pair[i].clients, &pair[i].call, API_SHARE_WRITES, 0);
        clients_unref(&pair[i].clients, &pair[i].call.client);
        clients_deinit(&pair[i].clients);
    }
    assert_int_equal(siblings->queued_bytes + siblings->bulk_waiters, 0);
    free(siblings);
}

TEST(a_user_that_is_heavy_at_one_gateway_is_heavy_at_the_others)
{
    siblings_t *siblings = xcalloc(1, sizeof *siblings);
    sibling_rig_t pair[2] = {0};
    open_pair(pair, siblings);
    bytes_t *name = bytes_new("heavy", 5);
    for (size_t i = 0; i < 2; i++) {
        clients_set_user(&pair[i].clients, &pair[i].call, name);
    }
    bytes_unref(&name);
    clients_hold(&pair[0].clients, &pair[0].call, API_SHARE_WRITES, 16 << 20);
    assert_false(clients_is_user_light(&pair[1].clients, slice_str("heavy"), 100));
    close_pair(pair, siblings);
}

TEST(only_the_oldest_sort_of_the_member_may_take_all_the_room)
{
    siblings_t *siblings = xcalloc(1, sizeof *siblings);
    sibling_rig_t pair[2] = {0};
    open_pair(pair, siblings);
    assert_true(read_memory_hold_bulk(&pair[0].memory, &pair[0].call, BUDGET, 0));
    assert_false(read_memory_hold_bulk(&pair[1].memory, &pair[1].call, BUDGET / 2, 0));
    call_list_t woken = {0};
    read_memory_wake(&pair[1].memory, &woken, MEMORY_RETRY_US);
    assert_int_equal(woken.count, 0);
    bool blocks_others = false;
    assert_ptr_equal(read_memory_blocker(&pair[0].memory, &blocks_others), &pair[0].call);
    assert_true(blocks_others);
    read_memory_release(&pair[0].memory, &pair[0].call);
    read_memory_wake(&pair[1].memory, &woken, 2 * MEMORY_RETRY_US);
    assert_ptr_equal(call_list_take(&woken), &pair[1].call);
    close_pair(pair, siblings);
}
