/* Lease checkpoints in the applier and the store. */
#include "base/prng.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "tests/support/applier_rig.h"
#include "tests/support/test.h"

enum { LEASE = 7, TTL_S = 100 };

static void add_numbers(applier_rig_t *rig, uint32_t op, int64_t first, int64_t second)
{
    buf_t request = {0};
    buf_field_u64(&request, 1, (uint64_t)first);
    buf_field_u64(&request, 2, (uint64_t)second);
    rig_add_request_of(rig, 0, op, buf_slice(&request));
    buf_deinit(&request);
}

static void add_checkpoint(applier_rig_t *rig, int64_t id, int64_t remaining_s, uint64_t as_of)
{
    buf_t lease = {0};
    buf_t request = {0};
    buf_field_u64(&lease, 1, (uint64_t)id);
    buf_field_u64(&lease, 2, (uint64_t)remaining_s);
    buf_field_bytes(&request, OP_CHECKPOINT_LEASE, buf_slice(&lease));
    buf_field_u64(&request, OP_CHECKPOINT_AS_OF, as_of);
    rig_add_request_of(rig, 0, OP_LEASE_CHECKPOINT, buf_slice(&request));
    buf_deinit(&request);
    buf_deinit(&lease);
}

/* The lease is granted in the layout of the previous level. */
static applier_rig_t *rig_with_lease(uint64_t level)
{
    applier_rig_t *rig = rig_new(1000);
    add_numbers(rig, OP_LEASE_GRANT, TTL_S, LEASE);
    add_numbers(rig, OP_FEATURE_LEVEL_SET, (int64_t)level, 0);
    rig_send(rig);
    rig_drain(rig);
    return rig;
}

static int64_t stored_checkpoint(applier_rig_t *rig, int64_t id)
{
    mvcc_lease_t lease;
    assert_int_equal(mvcc_lease_get(kv_latest(rig_kv(rig)), id, &lease), 0);
    assert_int_equal(lease.ttl_s, TTL_S);
    return lease.remaining_s;
}

/* Returns the last LEASE_APPLIED and drops all other messages. */
static msg_t *take_lease_changes(applier_rig_t *rig)
{
    msg_t *found = NULL;
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->test, &to));) {
        if (msg->kind == MSG_LEASE_APPLIED) {
            msg_free(&found);
            found = msg;
        } else {
            msg_free(&msg);
        }
    }
    assert_non_null(found);
    return found;
}

TEST(a_checkpoint_is_stored_and_reported_to_the_lease_actor)
{
    applier_rig_t *rig = rig_with_lease(LEVEL_CHECKPOINTS);
    add_checkpoint(rig, LEASE, 40, rig->index);
    add_checkpoint(rig, LEASE + 1, 30, rig->index); /* no such lease */
    rig_send(rig);
    assert_int_equal(stored_checkpoint(rig, LEASE), 40);
    msg_t *msg = take_lease_changes(rig);
    const lease_change_t *changes = msg->u.lease_applied.items;
    assert_int_equal(msg->u.lease_applied.count, 3);
    assert_int_equal(changes[0].type, LEASE_CHECKPOINTED);
    assert_int_equal(changes[0].remaining_s, 40);
    assert_int_equal(changes[1].type, LEASE_CHECKPOINTS_END);
    assert_int_equal(changes[2].type, LEASE_CHECKPOINTS_END);
    msg_free(&msg);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_LEASE_CHECKPOINTS), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_LEVEL_IN_FORCE), LEVEL_CHECKPOINTS);
    rig_destroy(&rig);
}

TEST(a_lease_does_not_inherit_the_checkpoint_of_an_earlier_one_with_its_id)
{
    applier_rig_t *rig = rig_with_lease(LEVEL_CHECKPOINTS);
    uint64_t as_of = rig->index;
    add_checkpoint(rig, LEASE, 50, as_of);
    add_numbers(rig, OP_LEASE_REVOKE, LEASE, 0);
    add_numbers(rig, OP_LEASE_GRANT, TTL_S, LEASE);
    add_checkpoint(rig, LEASE, 40, as_of);
    rig_send(rig);
    assert_int_equal(stored_checkpoint(rig, LEASE), 0);
    rig_destroy(&rig);
}

TEST(random_entries_give_the_checkpoints_of_a_simple_model)
{
    enum { IDS = 4 };
    applier_rig_t *rig = rig_with_lease(LEVEL_CHECKPOINTS);
    prng_t prng = {.state = 1};
    struct {
        uint64_t granted; /* 0 = it does not exist */
        int64_t remaining_s;
    } model[IDS + 1] = {0};
    for (int i = 0; i < 2000; i++) {
        int64_t id = 1 + (int64_t)prng_below(&prng, IDS);
        uint64_t choice = prng_below(&prng, 6);
        if (choice == 0) {
            add_numbers(rig, OP_LEASE_REVOKE, id, 0);
            model[id].granted = 0;
            model[id].remaining_s = 0;
        } else if (choice == 1) {
            add_numbers(rig, OP_LEASE_GRANT, TTL_S, id);
            model[id].granted = model[id].granted ? model[id].granted : rig->index;
        } else {
            int64_t remaining_s = (int64_t)prng_below(&prng, TTL_S + 20) - 10;
            uint64_t as_of = rig->index - prng_below(&prng, rig->index < 9 ? rig->index : 9);
            add_checkpoint(rig, id, remaining_s, as_of);
            if (model[id].granted && model[id].granted <= as_of) {
                model[id].remaining_s = remaining_s > 0 && remaining_s < TTL_S ? remaining_s : 0;
            }
        }
        rig_send(rig);
        rig_drain(rig);
        if (model[id].granted) {
            assert_int_equal(stored_checkpoint(rig, id), model[id].remaining_s);
        }
    }
    rig_destroy(&rig);
}

TEST(a_checkpoint_below_its_feature_level_is_not_applied)
{
    applier_rig_t *rig = rig_with_lease(LEVEL_CHECKPOINTS - 1);
    add_checkpoint(rig, LEASE, 40, rig->index);
    rig_send(rig);
    assert_non_null(outbox_fatal_text(rig->test.outbox));
    assert_int_equal(stored_checkpoint(rig, LEASE), 0);
    rig_destroy(&rig);
}
