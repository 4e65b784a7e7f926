/* Scans of the log must limit each step by bytes as well as by rows, because one row can hold a megabyte. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/test.h"

enum { VALUE_BYTES = 1 << 20, PUTS = 20, SLICE_ROWS = 1000, FIRST = 2 /* revision */ };

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
} rig_t;

static void end_entry(rig_t *self)
{
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

/* One key, written PUTS times. */
static void set_up(rig_t *self)
{
    char *error = NULL;
    *self = (rig_t){.kv = kv_memory_new()};
    assert_int_equal(mvcc_new(&self->mvcc, self->kv, &error), 0);
    mvcc_collect_changes(self->mvcc, false);
    mvcc_entry_begin(self->mvcc, ++self->index, 1, 1);
    mvcc_raise_level(self->mvcc, FEATURE_LEVEL);
    end_entry(self);
    uint8_t *value = xcalloc(1, VALUE_BYTES);
    for (int i = 0; i < PUTS; i++) {
        mvcc_put_t put = {.key = slice_str("key"), .value = slice(value, VALUE_BYTES)};
        bool existed;
        mvcc_entry_begin(self->mvcc, ++self->index, 1, 1);
        assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
        end_entry(self);
    }
    free(value);
}

static void tear_down(rig_t *self)
{
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
}

static bool is_compacted(const rig_t *self)
{
    bool yes = false;
    assert_int_equal(mvcc_is_compacted(kv_latest(self->kv), mvcc_current(self->mvcc), &yes), 0);
    return yes;
}

TEST(compaction_stops_after_some_megabytes)
{
    rig_t rig;
    set_up(&rig);
    mvcc_entry_begin(rig.mvcc, ++rig.index, 1, 1);
    assert_int_equal(mvcc_compact(rig.mvcc, FIRST + PUTS - 1), 0);
    end_entry(&rig);
    size_t removed = 0;
    size_t all = 0;
    int slices = 1;
    assert_false(is_compacted(&rig));
    while (mvcc_compact_step(rig.mvcc, SLICE_ROWS, &removed) == MVCC_MORE_WORK) {
        assert_in_range(removed, 1, 4);
        all += removed;
        slices++;
        assert_false(is_compacted(&rig));
    }
    assert_true(is_compacted(&rig));
    assert_int_equal(all + removed, PUTS - 1);
    assert_in_range(slices, 5, PUTS);
    tear_down(&rig);
}

static int count_event(void *context, const mvcc_event_t *event)
{
    (void)event;
    ++*(int *)context;
    return 0;
}

TEST(events_stop_after_some_megabytes)
{
    rig_t rig;
    set_up(&rig);
    int events = 0;
    int64_t next = 0;
    assert_int_equal(mvcc_events(kv_latest(rig.kv), mvcc_current(rig.mvcc), FIRST, FIRST + PUTS - 1,
                                 NULL, 0, false, SLICE_ROWS, count_event, &events, &next),
                     0);
    assert_in_range(events, 1, 4);
    assert_int_equal(next, FIRST + events);
    tear_down(&rig);
}

TEST(a_count_at_an_old_revision_stops_after_some_megabytes)
{
    rig_t rig;
    set_up(&rig);
    mvcc_interval_t all = {.key = slice("", 1), .range_end = slice("", 1)};
    mvcc_counter_t *counter = mvcc_counter_new(kv_latest(rig.kv), mvcc_current(rig.mvcc),
                                               mvcc_end_of(FIRST), &all, all.key);
    int slices = 0;
    int rc = MVCC_MORE_WORK;
    for (; rc == MVCC_MORE_WORK; slices++) {
        size_t rows_left = SLICE_ROWS;
        rc = mvcc_counter_step(counter, &rows_left);
    }
    assert_int_equal(rc, 0);
    assert_int_equal(mvcc_counter_result(counter), 1);
    assert_in_range(slices, 5, PUTS);
    mvcc_counter_destroy(&counter);
    tear_down(&rig);
}
