#include "store/migrate/unverified.h"

#include <assert.h>

#include "store/mvcc/write/mvcc_state.h"

static bool is_key(const unverified_row_t *row)
{
    return mvcc_in_column(row->stored, COLUMN_LATEST);
}

void unverified_marker_key(buf_t *out, slice_t stored)
{
    buf_clear(out);
    buf_byte(out, COLUMN_UNVERIFIED);
    buf_append(out, stored.data, stored.len);
}

void unverified_append(buf_t *list, const unverified_row_t *row)
{
    buf_varint(list, row->stored.len);
    buf_append(list, row->stored.data, row->stored.len);
    buf_varint(list, (uint64_t)row->revision);
    buf_varint(list, (uint64_t)row->sub);
}

static int take_position(slice_t *rest, unverified_row_t *row)
{
    uint64_t revision = 0;
    uint64_t sub = 0;
    if (wire_varint(rest, &revision) || wire_varint(rest, &sub) || revision > INT64_MAX ||
        sub > UINT32_MAX) {
        return KV_ECORRUPT;
    }
    row->revision = (int64_t)revision;
    row->sub = (int64_t)sub;
    return 0;
}

int unverified_next(slice_t *rest, unverified_row_t *row)
{
    uint64_t len = 0;
    if (rest->len == 0) {
        return KV_ABSENT;
    }
    if (wire_varint(rest, &len) || len < 2 || len > rest->len) {
        return KV_ECORRUPT;
    }
    row->stored = slice(rest->data, (size_t)len);
    int64_t lease = 0;
    if (!is_key(row) &&
        (!mvcc_in_column(row->stored, COLUMN_LEASE) || mvcc_lease_key_parse(row->stored, &lease))) {
        return KV_ECORRUPT;
    }
    *rest = slice(rest->data + len, rest->len - (size_t)len);
    return take_position(rest, row);
}

/* ---- lookups ---- */

/* Sets *yes if the row still exists at the same position. For a key, *record is then its record, whose bytes *value
 * owns. Returns 0 or < 0. */
static int is_live(const kv_reader_t *reader, const unverified_row_t *row, kv_value_t *value,
                   mvcc_record_t *record, bool *yes)
{
    if (!is_key(row)) {
        int found = kv_get(reader, row->stored, value);
        *yes = found == 0;
        return found == KV_ABSENT ? 0 : found;
    }
    int rc = mvcc_get(reader, mvcc_after_prefix(row->stored), value, record);
    *yes = rc == 0 && record->mod_revision == row->revision && record->sub == row->sub;
    return rc == KV_ABSENT ? 0 : rc;
}

static int verdict_of(const kv_reader_t *reader, const unverified_row_t *row, buf_t *key,
                      uint8_t *verdict)
{
    kv_value_t value = {0};
    int rc = kv_get(reader, row->stored, &value);
    *verdict = VERDICT_LACKS;
    if (rc == 0) {
        kv_value_deinit(&value);
        unverified_marker_key(key, row->stored);
        rc = kv_get(reader, buf_slice(key), &value);
        *verdict = rc == 0 ? VERDICT_UNSURE : VERDICT_HAS;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int unverified_verdicts(const kv_reader_t *reader, slice_t list, buf_t *verdicts)
{
    unverified_row_t row;
    buf_t key = {0};
    int rc;
    while ((rc = unverified_next(&list, &row)) == 0) {
        uint8_t verdict;
        rc = verdict_of(reader, &row, &key, &verdict);
        if (rc) {
            break;
        }
        buf_byte(verdicts, verdict);
    }
    buf_deinit(&key);
    return rc == KV_ABSENT ? 0 : rc;
}

/* ---- the column ---- */

static bool in_column(const kv_iter_t *iter)
{
    return mvcc_iter_in_column(iter, COLUMN_UNVERIFIED);
}

int unverified_count(const kv_reader_t *reader, uint64_t *keys, bool *has_leases)
{
    kv_iter_t *iter = mvcc_column_iter(reader, COLUMN_UNVERIFIED);
    *keys = 0;
    *has_leases = false;
    for (; in_column(iter); iter->ops->next(iter)) {
        if (mvcc_in_column(mvcc_after_prefix(iter->ops->key(iter)), COLUMN_LEASE)) {
            *has_leases = true; /* lease rows sort after all keys */
            break;
        }
        ++*keys;
    }
    int rc = mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    return rc;
}

static int list_one(const kv_reader_t *reader, const kv_iter_t *iter, buf_t *open, buf_t *obsolete)
{
    unverified_row_t row = {.stored = mvcc_after_prefix(iter->ops->key(iter))};
    slice_t rest = iter->ops->value(iter);
    kv_value_t value = {0};
    mvcc_record_t record;
    bool yes = false;
    int rc = take_position(&rest, &row);
    rc = rc ? rc : is_live(reader, &row, &value, &record, &yes);
    kv_value_deinit(&value);
    if (rc == 0) {
        unverified_append(yes ? open : obsolete, &row);
    }
    return rc;
}

int unverified_list(const kv_reader_t *reader, size_t bytes, buf_t *last, buf_t *open,
                    buf_t *obsolete)
{
    kv_iter_t *iter = kv_iter_new(reader);
    if (last->len == 0) {
        buf_byte(last, COLUMN_UNVERIFIED);
    } else {
        buf_byte(last, 0); /* the smallest key after the cursor */
    }
    iter->ops->seek(iter, buf_slice(last));
    buf_clear(last);
    int rc = 0;
    while (rc == 0 && in_column(iter) && open->len + obsolete->len < bytes) {
        slice_t key = iter->ops->key(iter);
        buf_clear(last);
        buf_append(last, key.data, key.len);
        rc = list_one(reader, iter, open, obsolete);
        iter->ops->next(iter);
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    return rc;
}

/* ---- resolving ---- */

static int is_recorded(mvcc_t *self, const unverified_row_t *row, bool *yes)
{
    kv_value_t value = {0};
    unverified_row_t recorded = {0};
    unverified_marker_key(&self->key, row->stored);
    int rc = kv_get(overlay_reader(self->overlay), buf_slice(&self->key), &value);
    slice_t rest = kv_value_slice(&value);
    if (rc == 0) {
        rc = take_position(&rest, &recorded);
    }
    *yes = rc == 0 && recorded.revision == row->revision && recorded.sub == row->sub;
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

/* Removes a resurrected key from `latest`, the key index, its lease and the counts. */
static void delete_key(mvcc_t *self, const unverified_row_t *row, int64_t lease)
{
    slice_t key = mvcc_after_prefix(row->stored);
    overlay_delete(self->overlay, row->stored);
    mvcc_index_remove(overlay_reader(self->overlay), key, self->head.revision + 1);
    if (lease) {
        mvcc_key_attached(&self->key, lease, key);
        overlay_delete(self->overlay, buf_slice(&self->key));
    }
    mvcc_blocks_remove(&self->blocks, self->overlay, key);
}

static int found_key(void *context, slice_t key)
{
    (void)key;
    *(bool *)context = true;
    return 1;
}

/* A lease that still has keys is valid, and is kept. */
static int delete_lease(mvcc_t *self, const unverified_row_t *row, unverified_deletion_t *deleted)
{
    int64_t id = 0;
    bool has_keys = false;
    int rc = mvcc_lease_key_parse(row->stored, &id);
    rc = rc ? rc
            : mvcc_lease_keys(overlay_reader(self->overlay), id, slice(NULL, 0), found_key,
                              &has_keys);
    if (rc >= 0 && !has_keys) {
        overlay_delete(self->overlay, row->stored);
        deleted->lease = id;
    }
    return rc < 0 ? rc : 0;
}

int unverified_resolve(mvcc_t *self, const unverified_row_t *row, bool is_resurrected,
                       uint64_t index, unverified_deletion_t *deleted)
{
    assert(!self->in_entry);
    *deleted = (unverified_deletion_t){0};
    bool yes = false;
    int rc = is_recorded(self, row, &yes);
    /* A lease granted after `index` may have reused this id, so the row stays unverified and the members are asked
     * again. */
    bool may_be_regranted = is_resurrected && !is_key(row) && self->granted > index;
    if (rc || !yes || may_be_regranted) {
        return rc;
    }
    unverified_marker_key(&self->key, row->stored);
    overlay_delete(self->overlay, buf_slice(&self->key));
    kv_value_t value = {0};
    mvcc_record_t record = {0};
    rc = is_live(overlay_reader(self->overlay), row, &value, &record, &yes);
    if (rc == 0 && yes && is_resurrected) {
        if (is_key(row)) {
            delete_key(self, row, record.lease);
            deleted->key = mvcc_after_prefix(row->stored);
        } else {
            rc = delete_lease(self, row, deleted);
        }
    }
    kv_value_deinit(&value);
    return rc;
}
