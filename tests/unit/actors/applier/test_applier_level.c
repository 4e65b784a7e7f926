/* The cluster's feature level in the applier: it follows from the log, is stored in the head, and is announced to other
 * actors. A log or store that needs a later version is refused. */
#include <stdlib.h>

#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/applier_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"

static void add_raise(applier_rig_t *rig, uint64_t level)
{
    bytes_t *payload = peer_sample_raise(level);
    rig_add_entry(rig, ENTRY_NORMAL, bytes_slice(payload));
    bytes_unref(&payload);
}

static uint64_t level_of(applier_rig_t *rig)
{
    mvcc_head_t head;
    assert_int_equal(mvcc_head(kv_latest(rig_kv(rig)), &head), 0);
    return head.level;
}

/* Returns the next level sent to the peer actor, or -1. Drops all other messages. */
static int64_t told_peer(applier_rig_t *rig)
{
    int64_t level = -1;
    actor_id_t to;
    for (msg_t *msg; (msg = core_test_take(&rig->test, &to)) != NULL;) {
        level =
            to == ACTOR_PEER && msg->kind == MSG_APPLIED ? (int64_t)msg->u.applied.level : level;
        msg_free(&msg);
    }
    return level;
}

static unsigned lines_about_levels(applier_rig_t *rig)
{
    unsigned count = 0;
    for (const outbox_line_t *line; (line = outbox_next_line(rig->test.outbox)) != NULL;) {
        count += strcmp(line->text, "the cluster's feature level has risen") == 0 &&
                 strcmp(line->fields, "\"from\":0,\"to\":1") == 0;
    }
    return count;
}

TEST(the_level_rises_once_and_survives_a_restart)
{
    applier_rig_t *rig = rig_new(1000);
    rig_put(rig, "a", "1");
    assert_int_equal(level_of(rig), 0);
    add_raise(rig, 1);
    rig_send(rig);
    assert_int_equal(told_peer(rig), 1);
    assert_int_equal(lines_about_levels(rig), 1);
    assert_int_equal(level_of(rig), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_LEVEL_IN_FORCE), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_LEVEL_KNOWN), FEATURE_LEVEL);
    add_raise(rig, 1); /* a duplicate from another leader */
    rig_send(rig);
    assert_int_equal(told_peer(rig), -1);
    assert_int_equal(lines_about_levels(rig), 0);

    core_test_end(&rig->test); /* after a restart it is known at once, and not logged again */
    rig_start(rig, 0, 1000, NULL);
    core_test_flush(&rig->test);
    assert_int_equal(told_peer(rig), 1);
    assert_int_equal(lines_about_levels(rig), 0);
    rig_destroy(&rig);
}

TEST(gateways_get_the_level_before_the_result)
{
    applier_rig_t *rig = rig_new(1000);
    uint64_t request =
        rig_add_request_of(rig, RIG_ORIGIN, OP_FEATURE_LEVEL_SET, slice("\x08\1", 2));
    rig_send(rig);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_APPLIED);
    msg_free(&msg);
    msg = core_test_expect(&rig->test, ACTOR_REPLICATOR, MSG_APPLIED);
    assert_int_equal(msg->u.applied.level, 1);
    msg_free(&msg);
    msg = core_test_expect(&rig->test, ACTOR_GRPC_GATEWAY, MSG_APPLIED);
    assert_int_equal(msg->u.applied.level, 1);
    msg_free(&msg);
    msg = core_test_expect(&rig->test, ACTOR_GRPC_GATEWAY, MSG_RESULT);
    assert_int_equal(msg->u.result.items[0].req_id, request);
    assert_int_equal(msg->u.result.items[0].error, API_NONE);
    msg_free(&msg);
    rig_destroy(&rig);
}

TEST(a_level_of_a_later_version_stops_the_applier)
{
    applier_rig_t *rig = rig_new(1000);
    add_raise(rig, FEATURE_LEVEL + 1);
    rig_send(rig);
    assert_string_equal(
        outbox_fatal_text(rig->test.outbox),
        "entry 1 of term 3 raises the cluster's feature level above 13, the highest "
        "that this version supports: "
        "run a newer version; no further entries are applied");
    assert_int_equal(level_of(rig), 0);
    rig_destroy(&rig);
}

TEST(a_store_of_a_later_version_is_refused)
{
    kv_t *kv = kv_memory_new();
    kv_batch_t *batch = kv_batch_new(kv);
    buf_t head = {0};
    mvcc_head_write(&(mvcc_head_t){.revision = 1, .level = FEATURE_LEVEL + 1}, &head);
    kv_batch_put(batch, slice_str("Mhead"), buf_slice(&head));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
    buf_deinit(&head);
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_true(mvcc_new(&mvcc, kv, &error) < 0);
    assert_string_equal(error,
                        "the store is at feature level 14, but this version only supports up "
                        "to 13: run a newer version");
    free(error);
    kv_close(&kv);
}

/* Versions without feature levels accept only the shorter head, so they refuse this store. */
TEST(a_head_with_a_level_is_longer)
{
    buf_t head = {0};
    mvcc_head_write(&(mvcc_head_t){.revision = 1}, &head);
    assert_int_equal(head.len, 32);
    mvcc_head_write(&(mvcc_head_t){.revision = 1, .level = 1}, &head);
    assert_int_equal(head.len, 40);
    buf_deinit(&head);
}
