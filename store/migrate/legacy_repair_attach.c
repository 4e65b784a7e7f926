/* Both `attached` and `latest` record which keys a lease has. They nearly always agree, so their checksums are compared
 * first, and individual rows are looked up only if those differ. */
#include "store/migrate/legacy_repair_private.h"

enum { LEASE_BYTES = 8 };

void attachment_sum_add(attachment_sum_t *self, int64_t lease, slice_t key)
{
    uint64_t hash = ((uint64_t)lease ^ 0xcbf29ce484222325u) * 0x9e3779b97f4a7c15u;
    hash ^= hash >> 32;
    for (size_t i = 0; i < key.len; i++) { /* FNV-1a */
        hash = (hash ^ key.data[i]) * 0x100000001b3u;
    }
    self->sum += hash ^ hash >> 29;
    self->count++;
}

static int parse_attached(slice_t stored, int64_t *lease, slice_t *key)
{
    if (stored.len < 1 + LEASE_BYTES) {
        return KV_ECORRUPT;
    }
    int rc = mvcc_lease_key_parse(slice(stored.data, 1 + LEASE_BYTES), lease);
    *key = slice(stored.data + 1 + LEASE_BYTES, stored.len - 1 - LEASE_BYTES);
    return rc;
}

typedef int (*legacy_row_fn)(legacy_repair_t *self, const kv_iter_t *iter);

static int each_row(legacy_repair_t *self, uint8_t column, legacy_row_fn fn)
{
    kv_iter_t *iter = legacy_iter(self, &self->from, column);
    int rc = 0;
    while (rc == 0 && mvcc_iter_in_column(iter, column)) {
        if (self->rows_left == 0) {
            rc = MVCC_MORE_WORK;
            break;
        }
        self->rows_left--;
        rc = fn(self, iter);
        if (rc == 0) {
            iter->ops->step(iter);
        }
    }
    int failed = legacy_iter_end(&iter, &self->from);
    return failed ? failed : rc;
}

static int sum_row(legacy_repair_t *self, const kv_iter_t *iter)
{
    int64_t lease = 0;
    slice_t key;
    int rc = parse_attached(iter->ops->key(iter), &lease, &key);
    if (rc == 0) {
        attachment_sum_add(&self->attached, lease, key);
    }
    return rc;
}

int legacy_sum_attached(legacy_repair_t *self)
{
    return each_row(self, COLUMN_ATTACHED, sum_row);
}

/* An `attached` row is stale if its key was deleted or has another lease. */
static int drop_row(legacy_repair_t *self, const kv_iter_t *iter)
{
    int64_t lease = 0;
    slice_t key;
    kv_value_t value = {0};
    mvcc_record_t record = {0};
    int rc = parse_attached(iter->ops->key(iter), &lease, &key);
    rc = rc ? rc : mvcc_get(kv_latest(self->kv), key, &value, &record);
    kv_value_deinit(&value);
    if (rc == KV_ABSENT || (rc == 0 && record.lease != lease)) {
        kv_batch_delete(self->batch, iter->ops->key(iter));
        self->result.others++;
        return 0;
    }
    return rc;
}

int legacy_drop_attached(legacy_repair_t *self)
{
    return each_row(self, COLUMN_ATTACHED, drop_row);
}

static int add_row(legacy_repair_t *self, const kv_iter_t *iter)
{
    mvcc_record_t record;
    int rc = mvcc_record_parse(iter->ops->value(iter), &record);
    if (rc || !record.lease) {
        return rc;
    }
    kv_value_t value = {0};
    mvcc_key_attached(&self->scratch, record.lease, mvcc_after_prefix(iter->ops->key(iter)));
    rc = kv_get(kv_latest(self->kv), buf_slice(&self->scratch), &value);
    kv_value_deinit(&value);
    if (rc == KV_ABSENT) {
        kv_batch_put(self->batch, buf_slice(&self->scratch), slice(NULL, 0));
        self->result.others++;
        rc = 0;
    }
    return rc;
}

int legacy_add_attached(legacy_repair_t *self)
{
    return each_row(self, COLUMN_LATEST, add_row);
}
