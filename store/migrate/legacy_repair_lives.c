/* A key's "life" is its versions from the put that created it to its deletion. When 0.1.0 wrote to a resurrected key,
 * it continued the previous life, with the old create_revision and version number. The tombstone between the two lives
 * reveals this until it is compacted. This file renumbers such versions. */
#include "store/migrate/legacy_repair_private.h"

enum { BATCH_BYTES = 1 << 20 };

bool legacy_version_follows(const legacy_version_t *newer, const mvcc_record_t *older)
{
    if (newer->version == 0) {
        return true; /* a deletion, or there is no newer version */
    }
    return older ? newer->create_revision == older->create_revision
                 : newer->version == 1 && newer->create_revision == newer->at.main;
}

typedef struct {
    legacy_repair_t *repair;
    int64_t create_revision, version; /* of the last version that was renumbered */
    size_t batch_bytes;
    buf_t stored; /* separate from the repair's `scratch`, which the caller still uses */
} key_life_t;

/* Renumbers one version. Versions are written oldest first, so after an interruption the next start finds the rest. */
static int write_next(key_life_t *self, slice_t stored, slice_t value)
{
    legacy_repair_t *repair = self->repair;
    mvcc_record_t record;
    if (mvcc_record_parse(value, &record)) {
        return KV_ECORRUPT;
    }
    record.create_revision = self->create_revision;
    record.version = ++self->version;
    mvcc_record_write(&repair->value, &record);
    kv_batch_put(repair->batch, stored, buf_slice(&repair->value));
    repair->result.others++;
    self->batch_bytes += repair->value.len;
    if (self->batch_bytes < BATCH_BYTES) {
        return 0;
    }
    self->batch_bytes = 0;
    return kv_write(repair->kv, repair->batch);
}

/* Rewrites the log row of the life's first put, so that it supersedes nothing. */
static void write_creation(key_life_t *self, mvcc_position_t at)
{
    legacy_repair_t *repair = self->repair;
    mvcc_log_row_t row = {.key = buf_slice(&repair->key)};
    mvcc_key_log(&self->stored, at);
    mvcc_log_row_write(&repair->value, &row);
    kv_batch_put(repair->batch, buf_slice(&self->stored), buf_slice(&repair->value));
    repair->result.others++;
}

/* Renumbers the versions in `history`, oldest first. Returns KV_ABSENT if it stops at a deletion, 0 if the life
 * continues in `latest`, or < 0. */
static int write_replaced(key_life_t *self, kv_iter_t *history)
{
    legacy_repair_t *repair = self->repair;
    mvcc_key_history_first(&self->stored, buf_slice(&repair->key));
    for (history->ops->prev(history);
         mvcc_iter_in_column(history, COLUMN_HISTORY) &&
         slice_starts_with(history->ops->key(history), buf_slice(&self->stored));
         history->ops->prev(history)) {
        slice_t value = history->ops->value(history);
        int rc = value.len ? write_next(self, history->ops->key(history), value) : KV_ABSENT;
        if (rc) {
            return rc;
        }
    }
    return mvcc_iter_error(history);
}

static int write_live(key_life_t *self)
{
    legacy_repair_t *repair = self->repair;
    kv_value_t value = {0};
    mvcc_key_latest(&self->stored, buf_slice(&repair->key));
    int rc = kv_get(kv_latest(repair->kv), buf_slice(&self->stored), &value);
    rc = rc ? rc : write_next(self, buf_slice(&self->stored), kv_value_slice(&value));
    kv_value_deinit(&value);
    return rc;
}

int legacy_renumber_life(legacy_repair_t *self, slice_t stored, const mvcc_record_t *older)
{
    key_life_t life = {.repair = self, .create_revision = self->newer.at.main};
    if (older) {
        life.create_revision = older->create_revision;
        life.version = older->version;
    } else {
        write_creation(&life, self->newer.at);
    }
    kv_iter_t *history = kv_iter_new(kv_latest(self->kv));
    history->ops->seek(history, stored);
    int rc = write_replaced(&life, history);
    kv_iter_destroy(&history);
    rc = rc ? rc : write_live(&life);
    buf_deinit(&life.stored);
    return rc == KV_ABSENT ? 0 : rc;
}
