#include "store/mvcc/maintenance/mvcc_audit.h"

#include "store/mvcc/mvcc_internal.h"

static void report_loss(mvcc_audit_t *self, mvcc_loss_t loss, int64_t history_from)
{
    self->losses++;
    self->history_from = history_from > self->history_from ? history_from : self->history_from;
    if (self->on_loss) {
        self->on_loss(self->context, &loss);
    }
}

/* Returns 0 if the log or history has the record of `key` at `at`, KV_ABSENT if not, or < 0. */
static int find_record(const mvcc_audit_t *self, slice_t key, mvcc_position_t at)
{
    mvcc_log_row_t row;
    int rc = mvcc_log_row_get(self->reader, at, &row);
    if (rc != KV_ABSENT) {
        return rc ? rc : row.is_delete || !slice_equal(row.key, key) ? KV_ECORRUPT : 0;
    }
    kv_value_t value;
    mvcc_record_t record;
    rc = mvcc_record_at(self->reader, key, at, &value, &record);
    kv_value_deinit(&value);
    return rc == KV_ECORRUPT ? KV_ABSENT : rc; /* history has only a signpost to the lost row */
}

/* Keys of a restored store can have leases that are gone, so only a lease in a gap counts as lost. */
static bool is_lease_lost(const mvcc_audit_t *self, int64_t lease, buf_t *scratch)
{
    mvcc_key_lease(scratch, lease);
    return lease != 0 && kv_damage_find(self->damage, buf_slice(scratch));
}

static int check_latest(mvcc_audit_t *self, slice_t stored, slice_t value, buf_t *scratch)
{
    mvcc_record_t record;
    slice_t key = mvcc_after_prefix(stored);
    int rc = mvcc_record_parse(value, &record);
    mvcc_position_t at = {.main = record.mod_revision, .sub = record.sub};
    rc = rc || !record.in_log ? rc : find_record(self, key, at);
    if (rc == KV_ABSENT) {
        report_loss(self, (mvcc_loss_t){LOSS_VALUE, key, at.main}, at.main + 1);
        return 0;
    }
    if (rc == 0 && is_lease_lost(self, record.lease, scratch)) {
        report_loss(self, (mvcc_loss_t){LOSS_LEASE, key, at.main}, 0);
    }
    self->keys += rc == 0;
    return rc;
}

static int check_tombstone(mvcc_audit_t *self, slice_t stored, slice_t value, buf_t *scratch)
{
    mvcc_position_t at;
    int rc = mvcc_history_position(stored, &at);
    if (rc || value.len > 0 || at.main < self->head.compacted) {
        return rc;
    }
    kv_value_t row = {0};
    mvcc_key_log(scratch, at);
    rc = kv_get(self->reader, buf_slice(scratch), &row);
    kv_value_deinit(&row);
    if (rc == KV_ABSENT && (rc = mvcc_history_parse(stored, scratch, &at)) == 0) {
        report_loss(self, (mvcc_loss_t){LOSS_DELETION, buf_slice(scratch), at.main}, at.main + 1);
    }
    return rc;
}

static int check_superseded(mvcc_audit_t *self, slice_t stored, slice_t value, buf_t *scratch)
{
    (void)scratch;
    mvcc_position_t at;
    mvcc_log_row_t row;
    int rc = mvcc_log_key_parse(stored, &at);
    rc = rc ? rc : mvcc_log_row_parse(value, &row);
    if (rc || !row.has_superseded || at.main <= self->head.compacted) {
        return rc;
    }
    rc = find_record(self, row.key, row.superseded);
    if (rc == KV_ABSENT) {
        report_loss(self, (mvcc_loss_t){LOSS_OLD_VALUE, row.key, row.superseded.main}, at.main);
        rc = 0;
    }
    return rc;
}

static int check_column(mvcc_audit_t *self, uint8_t column,
                        int (*check)(mvcc_audit_t *self, slice_t stored, slice_t value,
                                     buf_t *scratch))
{
    buf_t scratch = {0};
    int rc = 0;
    kv_iter_t *iter = mvcc_column_iter(self->reader, column);
    for (; rc == 0 && mvcc_iter_in_column(iter, column); iter->ops->next(iter)) {
        rc = check(self, iter->ops->key(iter), iter->ops->value(iter), &scratch);
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    buf_deinit(&scratch);
    return rc;
}

int mvcc_audit_run(mvcc_audit_t *self)
{
    int rc = check_column(self, COLUMN_LATEST, check_latest);
    rc = rc ? rc : check_column(self, COLUMN_HISTORY, check_tombstone);
    return rc ? rc : check_column(self, COLUMN_LOG, check_superseded);
}

/* ---- gaps ---- */

uint8_t mvcc_log_column(void)
{
    return COLUMN_LOG;
}

bool mvcc_damage_hides_auth(const kv_damage_t *damage)
{
    return kv_damage_touches(damage, COLUMN_META) || kv_damage_touches(damage, COLUMN_AUTH);
}

bool mvcc_damage_hides_leases(const kv_damage_t *damage)
{
    return kv_damage_touches(damage, COLUMN_LEASE);
}

bool mvcc_damage_hides_history(const kv_damage_t *damage)
{
    bool has_lost_references =
        kv_damage_touches(damage, COLUMN_HISTORY) || kv_damage_touches(damage, COLUMN_LATEST);
    return kv_damage_touches(damage, COLUMN_LOG) ||
           (has_lost_references && !damage->has_exact_records);
}

bool mvcc_gap_keys(const kv_gap_t *gap, mvcc_interval_t *keys)
{
    static const uint8_t first[] = {COLUMN_LATEST, 0};
    static const uint8_t zero[] = {0}; /* the smallest key, and also "no end" */
    slice_t from = buf_slice(&gap->from);
    slice_t to = buf_slice(&gap->to);
    if ((from.len > 0 && from.data[0] > COLUMN_LATEST) ||
        slice_compare(to, slice(first, sizeof first)) <= 0) {
        return false;
    }
    bool has_start = from.len > 1 && from.data[0] == COLUMN_LATEST;
    keys->key = has_start ? mvcc_after_prefix(from) : slice(zero, sizeof zero);
    keys->range_end =
        to.data[0] == COLUMN_LATEST ? mvcc_after_prefix(to) : slice(zero, sizeof zero);
    return true;
}
