/* The metric and the warning for a migration that has switched but not finished. */
#include <stdlib.h>

#include "actors/support/maintenance/maintenance.h"
#include "base/xalloc.h"
#include "store/mvcc/meta/live_move.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static int count_warnings(core_test_t *test, int seconds)
{
    int count = 0;
    for (int i = 0; i < seconds; i++) {
        test->now_us += 1000000;
        core_test_flush(test);
        for (const outbox_line_t *line; (line = outbox_next_line(test->outbox)); count++) {
            assert_int_equal(line->level, LEVEL_WARN);
            assert_non_null(strstr(line->fields, "--etcd-is-stopped"));
        }
    }
    return count;
}

TEST(frozen_leases_are_reported_from_the_switch_until_the_migration_finishes)
{
    static const struct {
        move_phase_t phase;
        int seconds, warnings, metric;
    } steps[] = {{MOVE_COPYING, 900, 0, 0},   {MOVE_SWITCHING, 900, 0, 0},
                 {MOVE_SWITCHED, 50, 0, 1},   {MOVE_SWITCHED, 20, 1, 1},
                 {MOVE_SWITCHED, 1200, 2, 1}, {MOVE_FINISHED, 900, 0, 0}};
    metrics_t *metrics = xcalloc(ACTOR_COUNT, sizeof *metrics);
    metrics_t *own = &metrics[ACTOR_MAINTENANCE];
    maintenance_cfg_t cfg = {.member_id = 1, .all_metrics = metrics};
    core_test_t test =
        core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, maintenance_new(&cfg, own));
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_new(kv, close_store);
    core_test_send(&test, ACTOR_APPLIER, &msg);
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        mvcc_entry_begin(mvcc, i + 1, 1, 0);
        assert_int_equal(live_move_write(mvcc, &(live_move_t){.phase = steps[i].phase}), 0);
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
        assert_int_equal(count_warnings(&test, steps[i].seconds), steps[i].warnings);
        assert_int_equal(metrics_get(own, METRIC_LEASES_FROZEN), steps[i].metric);
    }
    mvcc_destroy(&mvcc);
    core_test_end(&test);
    free(metrics);
}
