#include "store/mvcc/maintenance/mvcc_salvage.h"

#include "messages/limits.h"
#include "store/mvcc/write/mvcc_blocks.h"

/* Exists only in the copy: positions of the records that rows after the compacted revision have superseded. */
enum { COLUMN_NEEDED = 'N' };
/* The approximate size of a row in a batch, in addition to its key and value. */
enum { ROW_OVERHEAD_BYTES = 32 };

typedef struct {
    kv_t *kv;
    kv_batch_t *batch;
    size_t batch_bytes;
    buf_t key, value;
    /* Rebuilding. */
    const kv_damage_t *damage;
    uint64_t counted, live; /* keys according to `count` and to `latest` */
    buf_t block;            /* the stored key of the block of `count` that is being filled */
    uint64_t block_keys;
    /* Trimming. */
    int64_t revision;
} salvage_pass_t;

static void pass_deinit(salvage_pass_t *self)
{
    kv_batch_destroy(&self->batch);
    buf_deinit(&self->key);
    buf_deinit(&self->value);
    buf_deinit(&self->block);
}

static void put(salvage_pass_t *self, slice_t key, slice_t value)
{
    kv_batch_put(self->batch, key, value);
    self->batch_bytes += key.len + value.len + ROW_OVERHEAD_BYTES;
}

static void remove_row(salvage_pass_t *self, slice_t key)
{
    kv_batch_delete(self->batch, key);
    self->batch_bytes += key.len + ROW_OVERHEAD_BYTES;
}

static int write_batch(salvage_pass_t *self)
{
    self->batch_bytes = 0;
    return kv_write(self->kv, self->batch);
}

/* Visits the rows that the column had at the start, and writes what the visitor has added to the batch. */
static int each_row(salvage_pass_t *self, uint8_t column,
                    int (*visit)(salvage_pass_t *self, slice_t stored, slice_t value))
{
    kv_snapshot_t *snapshot = kv_snapshot_new(self->kv);
    kv_iter_t *iter = mvcc_column_iter(kv_snapshot_reader(snapshot), column);
    int rc = 0;
    for (; rc == 0 && mvcc_iter_in_column(iter, column); iter->ops->next(iter)) {
        rc = visit(self, iter->ops->key(iter), iter->ops->value(iter));
        rc = rc || self->batch_bytes < LIMIT_SPAN_BYTES ? rc : write_batch(self);
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    kv_snapshot_destroy(&snapshot);
    return rc ? rc : write_batch(self);
}

static int parse_log(slice_t stored, slice_t value, mvcc_position_t *at, mvcc_log_row_t *row)
{
    int rc = mvcc_log_key_parse(stored, at);
    return rc ? rc : mvcc_log_row_parse(value, row);
}

/* ---- rebuilding ---- */

static int rebuild_latest(salvage_pass_t *self, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    mvcc_log_row_t row;
    int rc = parse_log(stored, value, &at, &row);
    if (rc || !row.has_kv) {
        return rc;
    }
    mvcc_key_latest(&self->key, row.key);
    if (!kv_damage_find(self->damage, buf_slice(&self->key))) {
        return 0;
    }
    if (row.is_delete) {
        remove_row(self, buf_slice(&self->key));
        return 0;
    }
    mvcc_record_t record;
    kv_value_t decompressed = {0};
    rc = mvcc_log_row_record(&row, at, &decompressed, &record);
    if (rc == 0) {
        mvcc_record_write(&self->value, &record);
        put(self, buf_slice(&self->key), buf_slice(&self->value));
    }
    kv_value_deinit(&decompressed);
    return rc;
}

static int remove_count(salvage_pass_t *self, slice_t stored, slice_t value)
{
    uint64_t keys = 0;
    remove_row(self, stored);
    int rc = wire_varint(&value, &keys) ? KV_ECORRUPT : 0;
    self->counted += keys;
    return rc;
}

static void end_block(salvage_pass_t *self)
{
    buf_clear(&self->value);
    buf_varint(&self->value, self->block_keys);
    put(self, buf_slice(&self->block), buf_slice(&self->value));
    self->block_keys = 0;
}

static int count_and_attach(salvage_pass_t *self, slice_t stored, slice_t value)
{
    slice_t key = mvcc_after_prefix(stored);
    if (self->block_keys == BLOCK_KEYS_MERGED_MAX) {
        end_block(self);
        mvcc_key_count(&self->block, key);
    }
    self->block_keys++;
    self->live++;
    mvcc_record_t record;
    int rc = mvcc_record_parse(value, &record);
    if (rc || record.lease == 0) {
        return rc;
    }
    mvcc_key_attached(&self->key, record.lease, key);
    if (!kv_damage_find(self->damage, buf_slice(&self->key))) {
        return 0;
    }
    int64_t ttl_s = 0;
    rc = mvcc_lease_ttl(kv_latest(self->kv), record.lease, &ttl_s);
    if (rc == 0) {
        put(self, buf_slice(&self->key), slice(NULL, 0));
    }
    return rc == KV_ABSENT ? 0 : rc;
}

int mvcc_salvage_rebuild(kv_t *copy, const kv_damage_t *damage, bool *has_all_keys)
{
    enum { FIRST_CHANGE = 2 }; /* the revision of a store's first write */
    salvage_pass_t self = {.kv = copy, .batch = kv_batch_new(copy), .damage = damage};
    bool has_lost_keys = kv_damage_touches(damage, COLUMN_LATEST);
    int rc = has_lost_keys && damage->has_exact_records
                 ? each_row(&self, COLUMN_LOG, rebuild_latest)
                 : 0;
    rc = rc ? rc : each_row(&self, COLUMN_COUNT, remove_count);
    mvcc_key_count(&self.block, slice("", 1));
    rc = rc ? rc : each_row(&self, COLUMN_LATEST, count_and_attach);
    end_block(&self);
    rc = rc ? rc : write_batch(&self);
    /* Keys from before feature level 2 are not in the record log. */
    bool is_all_in_log = damage->has_exact_records && damage->first_appended == FIRST_CHANGE;
    bool count_agrees = !kv_damage_touches(damage, COLUMN_COUNT) && self.counted == self.live;
    *has_all_keys = !has_lost_keys || is_all_in_log || count_agrees;
    pass_deinit(&self);
    return rc;
}

/* ---- trimming ---- */

static void key_needed(buf_t *out, mvcc_position_t at)
{
    mvcc_key_log(out, at);
    out->data[0] = COLUMN_NEEDED;
}

static int mark_needed(salvage_pass_t *self, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    mvcc_log_row_t row;
    int rc = parse_log(stored, value, &at, &row);
    if (rc == 0 && at.main > self->revision && row.has_superseded &&
        row.superseded.main <= self->revision) {
        key_needed(&self->key, row.superseded);
        put(self, buf_slice(&self->key), slice(NULL, 0));
    }
    return rc;
}

/* Removes the row `stored`, which holds the record of `key` at `at`, unless that is the key's value at the revision. */
static int trim_record(salvage_pass_t *self, slice_t stored, slice_t key, mvcc_position_t at)
{
    kv_value_t value = {0};
    mvcc_record_t latest = {0};
    mvcc_key_latest(&self->key, key);
    int rc = kv_get(kv_latest(self->kv), buf_slice(&self->key), &value);
    rc = rc ? rc : mvcc_record_parse(kv_value_slice(&value), &latest);
    kv_value_deinit(&value);
    if (rc < 0 || (latest.mod_revision == at.main && latest.sub == at.sub)) {
        return rc;
    }
    key_needed(&self->key, at);
    rc = kv_get(kv_latest(self->kv), buf_slice(&self->key), &value);
    kv_value_deinit(&value);
    if (rc == KV_ABSENT) {
        remove_row(self, stored);
    }
    return rc < 0 ? rc : 0;
}

/* Rows of the first layout hold no record. Without them, the export finds the records in `latest` and history. */
static int trim_log(salvage_pass_t *self, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    mvcc_log_row_t row;
    int rc = parse_log(stored, value, &at, &row);
    if (rc || at.main > self->revision || (row.is_delete && at.main == self->revision)) {
        return rc;
    }
    if (row.is_delete || !row.has_kv) {
        remove_row(self, stored);
        return 0;
    }
    return trim_record(self, stored, row.key, at);
}

/* The export ignores tombstones and signposts. */
static int trim_history(salvage_pass_t *self, slice_t stored, slice_t value)
{
    mvcc_position_t at;
    int rc = mvcc_history_parse(stored, &self->value, &at);
    if (rc || at.main > self->revision || value.len == 0 || mvcc_is_signpost(value)) {
        return rc;
    }
    return trim_record(self, stored, buf_slice(&self->value), at);
}

static int record_compaction(salvage_pass_t *self)
{
    mvcc_head_t head;
    int rc = mvcc_head(kv_latest(self->kv), &head);
    head.compacted = self->revision;
    mvcc_key_meta(&self->key, META_HEAD);
    mvcc_head_write(&head, &self->value);
    put(self, buf_slice(&self->key), buf_slice(&self->value));
    /* One revision further than usual, because trim_log also removes first-layout rows at the revision itself. */
    const mvcc_compaction_t progress = {.target = self->revision + 1,
                                        .next = {.main = self->revision + 2}};
    mvcc_key_meta(&self->key, META_COMPACTION);
    mvcc_compaction_write(&progress, &self->value);
    put(self, buf_slice(&self->key), buf_slice(&self->value));
    return rc ? rc : write_batch(self);
}

int mvcc_salvage_trim(kv_t *copy, int64_t revision)
{
    salvage_pass_t self = {.kv = copy, .batch = kv_batch_new(copy), .revision = revision};
    int rc = each_row(&self, COLUMN_LOG, mark_needed);
    rc = rc ? rc : each_row(&self, COLUMN_LOG, trim_log);
    rc = rc ? rc : each_row(&self, COLUMN_HISTORY, trim_history);
    rc = rc ? rc : record_compaction(&self);
    pass_deinit(&self);
    return rc;
}
