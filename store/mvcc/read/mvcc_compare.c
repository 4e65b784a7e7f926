#include "store/mvcc/read/mvcc_compare.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "store/mvcc/mvcc_internal.h"

enum {
    SEEK_ROWS = 16,    /* the cost of opening an iterator */
    TESTS_PER_ROW = 16 /* further comparisons of a record that has been read */
};

struct mvcc_compare_scan {
    mvcc_walk_t walk;
    size_t group_end;
    bool has_key;
};

static int order_of(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

static slice_t value_of(const Etcdserverpb__Compare *compare)
{
    if (compare->target_union_case != ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE) {
        return slice(NULL, 0);
    }
    return slice(compare->value.data, compare->value.len);
}

/* The number to compare with; as in etcd it is 0 when the union holds something else. */
static int64_t number_of(const Etcdserverpb__Compare *compare)
{
    static const Etcdserverpb__Compare__TargetUnionCase cases[] = {
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION] =
            ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE] =
            ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD] =
            ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION,
        [ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE] = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE,
    };
    if (cases[compare->target] != compare->target_union_case) {
        return 0;
    }
    return compare->version; /* all numbers of the union share their place */
}

static int compare_order(const Etcdserverpb__Compare *compare, const mvcc_record_t *record)
{
    switch (compare->target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE:
        return slice_compare(record->value, value_of(compare));
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        return order_of(record->version, number_of(compare));
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        return order_of(record->create_revision, number_of(compare));
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        return order_of(record->mod_revision, number_of(compare));
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE:
        return order_of(record->lease, number_of(compare));
    default: return 0; /* an unknown target compares equal, as in etcd */
    }
}

/* A NULL record is a missing key, whose numbers are all zero. */
static bool holds(const Etcdserverpb__Compare *compare, const mvcc_record_t *record)
{
    static const mvcc_record_t missing = {0};
    if (!record && mvcc_compares_values(compare)) {
        return false; /* there is no way to spell "no value" */
    }
    int order = compare_order(compare, record ? record : &missing);
    switch (compare->result) {
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL: return order == 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER: return order > 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS: return order < 0;
    case ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL: return order != 0;
    default: return true; /* an unknown operator holds, as in etcd */
    }
}

/* ---- reading the keys ---- */

static mvcc_interval_t interval_of(const Etcdserverpb__Compare *compare)
{
    return (mvcc_interval_t){slice(compare->key.data, compare->key.len),
                             slice(compare->range_end.data, compare->range_end.len)};
}

static void charge(mvcc_comparison_t *self, size_t *rows_left, size_t rows)
{
    self->rows += rows;
    mvcc_spend(rows_left, rows);
}

static bool read_the_same(const Etcdserverpb__Compare *a, const Etcdserverpb__Compare *b)
{
    return slice_equal(interval_of(a).key, interval_of(b).key) &&
           slice_equal(interval_of(a).range_end, interval_of(b).range_end) &&
           mvcc_compares_values(a) == mvcc_compares_values(b);
}

/* Consecutive comparisons of the same keys form a group, which reads them once. Comparisons are not reordered, because
 * a cheap one that fails must still spare the ones after it. */
static size_t group_end(const mvcc_comparison_t *self)
{
    size_t end = self->next + 1;
    while (end < self->txn->n_compare &&
           read_the_same(self->txn->compare[self->next], self->txn->compare[end])) {
        end++;
    }
    return end;
}

static void test_group(mvcc_comparison_t *self, size_t end, const mvcc_record_t *record,
                       size_t *rows_left)
{
    size_t rows = record ? record->value.len / MVCC_COMPARE_ROW_BYTES : 0;
    charge(self, rows_left, rows + (1 + rows) * (end - self->next - 1) / TESTS_PER_ROW);
    for (size_t i = self->next; !self->failed && i < end; i++) {
        self->failed = !holds(self->txn->compare[i], record);
    }
}

static int compare_key(mvcc_comparison_t *self, size_t *rows_left)
{
    const Etcdserverpb__Compare *compare = self->txn->compare[self->next];
    slice_t key = interval_of(compare).key;
    kv_value_t value;
    mvcc_record_t record;
    int rc = mvcc_compares_values(compare) ? mvcc_get(self->reader, key, &value, &record)
                                           : mvcc_get_revisions(self->reader, key, &value, &record);
    if (rc < 0) {
        return rc;
    }
    size_t end = group_end(self);
    charge(self, rows_left, 1);
    test_group(self, end, rc == 0 ? &record : NULL, rows_left);
    kv_value_deinit(&value);
    self->next = end;
    return 0;
}

static void begin_scan(mvcc_comparison_t *self)
{
    static const mvcc_head_t latest = {.revision = INT64_MAX};
    const Etcdserverpb__Compare *compare = self->txn->compare[self->next];
    mvcc_interval_t interval = interval_of(compare);
    self->scan = xcalloc(1, sizeof *self->scan);
    self->scan->group_end = group_end(self);
    mvcc_walk_interval(&self->scan->walk, self->reader, &latest, latest.revision, &interval);
    self->scan->walk.trusting = true;
    self->scan->walk.loads = mvcc_compares_values(compare);
}

void mvcc_comparison_deinit(mvcc_comparison_t *self)
{
    if (self->scan) {
        mvcc_walk_deinit(&self->scan->walk);
        free(self->scan);
        self->scan = NULL;
    }
}

/* Returns 0 at the first key that fails, KV_ABSENT after the last key, MVCC_MORE_WORK or < 0. */
static int scan_keys(mvcc_comparison_t *self, size_t *rows_left)
{
    mvcc_walk_t *walk = &self->scan->walk;
    while (!self->failed) {
        slice_t key;
        mvcc_record_t record;
        int rc = mvcc_walk_next(walk, rows_left, &key, &record);
        rc = rc || !walk->loads ? rc : mvcc_record_load(self->reader, &walk->value, &record);
        if (rc) {
            return rc;
        }
        self->scan->has_key = true;
        self->rows++; /* the walk has subtracted this row from *rows_left */
        charge(self, rows_left, (walk->loads ? 1 : 0) + key.len / MVCC_COMPARE_ROW_BYTES);
        test_group(self, self->scan->group_end, &record, rows_left);
    }
    return 0;
}

static int compare_range(mvcc_comparison_t *self, size_t *rows_left)
{
    if (!self->scan) {
        begin_scan(self);
        charge(self, rows_left, SEEK_ROWS);
    }
    int rc = scan_keys(self, rows_left);
    int error = rc < 0 ? rc : mvcc_walk_error(&self->scan->walk);
    if (error || rc == MVCC_MORE_WORK) {
        return error ? error : rc;
    }
    if (!self->scan->has_key) {
        test_group(self, self->scan->group_end, NULL, rows_left);
    }
    self->next = self->scan->group_end;
    self->failed = self->failed && !self->only_measures;
    mvcc_comparison_deinit(self);
    return 0;
}

int mvcc_comparison_step(mvcc_comparison_t *self, size_t *rows_left)
{
    int rc = 0;
    while (rc == 0 && !self->failed && self->next < self->txn->n_compare) {
        if (*rows_left == 0) {
            rc = MVCC_MORE_WORK;
        } else if (self->txn->compare[self->next]->range_end.len) {
            rc = compare_range(self, rows_left);
        } else if (self->only_measures) {
            self->next++;
        } else {
            rc = compare_key(self, rows_left);
        }
    }
    return rc;
}
