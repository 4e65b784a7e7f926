/* Defragment responds when the store has finished, and does not block other requests. */
#include "store/kv/kv_impl.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { LOOK_US = 50000 };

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

FIXTURE(setup, teardown)

static uint64_t defragment(api_rig_t *rig)
{
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    return api_rig_unary(rig, METHOD_DEFRAGMENT, &request);
}

/* As in etcd, the response has no header. */
static void expect_done(api_rig_t *rig, uint64_t call)
{
    assert_true(rig->calls[call].finished);
    assert_int_equal(rig->calls[call].code, GRPC_OK);
    assert_int_equal(rig->calls[call].count, 1);
    assert_int_equal(bytes_len(rig->calls[call].messages[0]), 0);
}

/* The rig's store is in memory and has no space to reclaim. */
TEST(it_is_answered_when_the_store_is_done)
{
    api_rig_t *rig = *state;
    uint64_t call = defragment(rig);
    assert_false(rig->calls[call].finished);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_DEFRAG_INFLIGHT), 1);
    assert_int_equal(api_ops.deadline(rig->core.core), rig->core.now_us + LOOK_US);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    expect_done(rig, call);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_DEFRAG_INFLIGHT), 0);
    assert_int_equal(core_test_observed(&rig->metrics, HISTOGRAM_DEFRAG), 1);
    assert_int_equal(core_test_observed_sum(&rig->metrics, HISTOGRAM_DEFRAG), LOOK_US);
}

TEST(calls_during_a_run_share_the_next_run)
{
    api_rig_t *rig = *state;
    uint64_t first = defragment(rig);
    uint64_t second = defragment(rig);
    uint64_t third = defragment(rig);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    expect_done(rig, first);
    assert_false(rig->calls[second].finished || rig->calls[third].finished);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    expect_done(rig, second);
    expect_done(rig, third);
    assert_int_equal(core_test_observed(&rig->metrics, HISTOGRAM_DEFRAG), 2);
}

static int is_still_running(kv_t *kv)
{
    (void)kv;
    return KV_LATER;
}

TEST(a_call_does_not_join_the_run_of_another_gateway)
{
    api_rig_t *rig = *state;
    const struct kv_ops *idle = rig->kv->ops;
    struct kv_ops busy = *idle;
    busy.defragmented = is_still_running;
    rig->kv->ops = &busy;
    uint64_t call = defragment(rig);
    rig->kv->ops = idle;
    assert_int_equal(api_ops.deadline(rig->core.core), rig->core.now_us + LOOK_US);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    assert_false(rig->calls[call].finished);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    expect_done(rig, call);
}

TEST(cancelling_the_call_does_not_stop_the_run)
{
    api_rig_t *rig = *state;
    uint64_t call = defragment(rig);
    api_call_cancel(rig->api, call);
    rig->core.now_us += LOOK_US;
    api_rig_turn(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_DEFRAG_INFLIGHT), 0);
    assert_int_equal(core_test_observed(&rig->metrics, HISTOGRAM_DEFRAG), 1);
}
