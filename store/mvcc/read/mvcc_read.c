/* head, one key, meta, leases as data. */
#include "base/little_endian.h"
#include "store/kv/key_index.h"
#include "store/mvcc/mvcc_internal.h"

/* A head with a feature level is longer: what knows no levels must not take the store for its own. */
enum { HEAD_BYTES = 32, HEAD_LEVEL_BYTES = 40, COMPACTION_BYTES = 24 };

static void write_u64(buf_t *out, uint64_t value)
{
    write_le(buf_reserve(out, 8), value, 8);
    buf_advance(out, 8);
}

void mvcc_head_write(const mvcc_head_t *head, buf_t *out)
{
    buf_clear(out);
    write_u64(out, head->applied_index);
    write_u64(out, head->term);
    write_u64(out, (uint64_t)head->revision);
    write_u64(out, (uint64_t)head->compacted);
    if (head->level || head->is_partial) {
        write_u64(out, head->level);
    }
}

int mvcc_meta_get(const kv_reader_t *reader, const char *name, kv_value_t *value)
{
    buf_t key = {0};
    mvcc_key_meta(&key, name);
    int rc = kv_get(reader, buf_slice(&key), value);
    buf_deinit(&key);
    return rc;
}

int mvcc_meta_has(const kv_reader_t *reader, const char *name, bool *yes)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, name, &value);
    *yes = rc == 0;
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int mvcc_meta_number(const kv_reader_t *reader, const char *name, uint64_t *number)
{
    kv_value_t value = {0};
    *number = 0;
    int rc = mvcc_meta_get(reader, name, &value);
    slice_t rest = kv_value_slice(&value);
    if (rc == 0 && (wire_varint(&rest, number) || rest.len)) {
        rc = KV_ECORRUPT;
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int mvcc_head(const kv_reader_t *reader, mvcc_head_t *head)
{
    *head = (mvcc_head_t){.revision = 1, .compacted = -1};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_HEAD, &value);
    if (rc) {
        return rc == KV_ABSENT ? 0 : rc;
    }
    if (value.len != HEAD_BYTES && value.len < HEAD_LEVEL_BYTES) {
        kv_value_deinit(&value);
        return KV_ECORRUPT;
    }
    *head = (mvcc_head_t){
        .applied_index = read_le(value.data, 8),
        .term = read_le(value.data + 8, 8),
        .revision = (int64_t)read_le(value.data + 16, 8),
        .compacted = (int64_t)read_le(value.data + 24, 8),
        .level = value.len >= HEAD_LEVEL_BYTES ? read_le(value.data + 32, 8) : 0,
        .is_partial = value.len > HEAD_LEVEL_BYTES,
    };
    kv_value_deinit(&value);
    return 0;
}

int mvcc_head_progress(const kv_reader_t *reader, buf_t *progress)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_HEAD, &value);
    if (rc == 0 && value.len > HEAD_LEVEL_BYTES) {
        buf_append(progress, value.data + HEAD_LEVEL_BYTES, value.len - HEAD_LEVEL_BYTES);
    }
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

int mvcc_level_revision(const kv_reader_t *reader, uint64_t *revision)
{
    return mvcc_meta_number(reader, META_LEVEL_REVISION, revision);
}

void mvcc_compaction_write(const mvcc_compaction_t *progress, buf_t *out)
{
    buf_clear(out);
    write_u64(out, (uint64_t)progress->target);
    write_u64(out, (uint64_t)progress->next.main);
    write_u64(out, (uint64_t)progress->next.sub);
}

int mvcc_compaction_read(const kv_reader_t *reader, mvcc_compaction_t *progress)
{
    *progress = (mvcc_compaction_t){.target = -1};
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, META_COMPACTION, &value);
    if (rc) {
        return rc == KV_ABSENT ? 0 : rc;
    }
    if (value.len != COMPACTION_BYTES) {
        kv_value_deinit(&value);
        return KV_ECORRUPT;
    }
    progress->target = (int64_t)read_le(value.data, 8);
    progress->next.main = (int64_t)read_le(value.data + 8, 8);
    progress->next.sub = (int64_t)read_le(value.data + 16, 8);
    kv_value_deinit(&value);
    return 0;
}

/* Rows at the revision that it aims at stay. */
int mvcc_compaction_passed(const kv_reader_t *reader, mvcc_position_t *at)
{
    mvcc_compaction_t progress;
    int rc = mvcc_compaction_read(reader, &progress);
    *at = (mvcc_position_t){.main = progress.target > 0 ? progress.target : 0};
    if (mvcc_position_compare(progress.next, *at) < 0) {
        *at = progress.next;
    }
    return rc;
}

int mvcc_is_compacted(const kv_reader_t *reader, const mvcc_head_t *head, bool *yes)
{
    mvcc_compaction_t progress;
    int rc = mvcc_compaction_read(reader, &progress);
    *yes = rc == 0 && progress.target >= head->compacted && progress.next.main > progress.target;
    return rc;
}

/* ---- where keys have their records: store/kv/key_index.h ---- */

/* Whoever finds a record in the index reads and checks all of it, though a put that replaces it, or a range of keys
 * alone, needs no value. For a large one that takes longer than a search for the small row that leads to it, and brings
 * into memory what nobody has asked for. */
enum { INDEXED_VALUE_BYTES = 2048 };

static bool is_worth_an_entry(const mvcc_record_t *record)
{
    return record->in_log && record->value.len <= INDEXED_VALUE_BYTES;
}

void mvcc_index_set(const kv_reader_t *reader, slice_t key, const mvcc_record_t *record)
{
    if (!is_worth_an_entry(record)) {
        mvcc_index_remove(reader, key, record->mod_revision);
    } else if (reader->keys) {
        key_index_set(reader->keys, key, (uint64_t)record->mod_revision, (uint64_t)record->sub);
    }
}

void mvcc_index_remove(const kv_reader_t *reader, slice_t key, int64_t revision)
{
    if (reader->keys) {
        key_index_remove(reader->keys, key, (uint64_t)revision);
    }
}

/* The index may name another key's record, or one that this view does not have yet. */
static int get_indexed(const kv_reader_t *reader, slice_t key, kv_value_t *value,
                       mvcc_record_t *record)
{
    uint64_t revision = 0;
    uint64_t sub = 0;
    if (!reader->keys || !key_index_find(reader->keys, key, &revision, &sub)) {
        return KV_ABSENT;
    }
    mvcc_position_t at = {.main = (int64_t)revision, .sub = (int64_t)sub};
    mvcc_log_row_t row;
    int rc = mvcc_log_row_get(reader, at, &row);
    if (rc) {
        return rc;
    }
    if (row.is_delete || !slice_equal(row.key, key)) {
        return KV_ABSENT;
    }
    return mvcc_log_row_record(&row, at, value, record);
}

void mvcc_expect(const kv_reader_t *reader, const slice_t *keys, size_t count)
{
    if (!reader->keys || count < 2) { /* a single read has nothing to overlap with */
        return;
    }
    for (size_t i = 0; i < count; i++) {
        key_index_prefetch(reader->keys, keys[i]);
    }
    mvcc_position_t at[KV_EXPECT_MAX];
    size_t found = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t revision = 0;
        uint64_t sub = 0;
        if (key_index_find(reader->keys, keys[i], &revision, &sub)) {
            at[found++] = (mvcc_position_t){.main = (int64_t)revision, .sub = (int64_t)sub};
        }
    }
    if (found > 0) {
        kv_place_t places[KV_EXPECT_MAX];
        mvcc_log_expect(reader, at, found, places);
    }
}

/* In the column itself. */
static int search(const kv_reader_t *reader, slice_t key, kv_value_t *value, mvcc_record_t *record)
{
    uint8_t room[256]; /* most keys; a longer one is built on the heap */
    buf_t long_key = {0};
    slice_t stored = {.data = room, .len = 1 + key.len};
    if (key.len && key.len < sizeof room) { /* an empty key may be NULL, which memcpy forbids */
        room[0] = COLUMN_LATEST;
        memcpy(room + 1, key.data, key.len);
    } else {
        mvcc_key_latest(&long_key, key);
        stored = buf_slice(&long_key);
    }
    int rc = kv_get(reader, stored, value);
    buf_deinit(&long_key);
    if (rc == 0) {
        rc = mvcc_record_parse(kv_value_slice(value), record);
        if (rc) {
            kv_value_deinit(value);
        }
    }
    return rc;
}

int mvcc_get_revisions(const kv_reader_t *reader, slice_t key, kv_value_t *value,
                       mvcc_record_t *record)
{
    *value = (kv_value_t){0};
    int rc = get_indexed(reader, key, value, record);
    return rc == KV_ABSENT ? search(reader, key, value, record) : rc;
}

int mvcc_get(const kv_reader_t *reader, slice_t key, kv_value_t *value, mvcc_record_t *record)
{
    int rc = mvcc_get_revisions(reader, key, value, record);
    if (rc == 0) {
        rc = mvcc_record_load(reader, value, record);
        if (rc) {
            kv_value_deinit(value);
        }
    }
    return rc;
}

int mvcc_get_latest(const kv_reader_t *reader, const mvcc_head_t *head, slice_t key,
                    kv_value_t *value, mvcc_record_t *record)
{
    int rc = mvcc_get(reader, key, value, record);
    bool is_searched = rc == 0 && value->data;
    if (is_searched && is_worth_an_entry(record) && reader->keys) {
        key_index_learn(reader->keys, key, (uint64_t)record->mod_revision, (uint64_t)record->sub,
                        (uint64_t)head->revision);
    }
    return rc;
}

/* The row holds the TTL. From LEVEL_CHECKPOINTS on, the checkpoint and the index of the grant may follow, and
 * from LEVEL_DEADLINES on, a fixed deadline after those. */
static int parse_lease(int64_t id, slice_t row, mvcc_lease_t *lease)
{
    uint64_t ttl = 0;
    uint64_t remaining = 0;
    uint64_t granted_index = 0;
    uint64_t fixed_ms = 0;
    int rc = wire_varint(&row, &ttl);
    if (rc == 0 && row.len) {
        rc = wire_varint(&row, &remaining);
        rc = rc ? rc : wire_varint(&row, &granted_index);
    }
    if (rc == 0 && row.len) {
        rc = wire_varint(&row, &fixed_ms) || fixed_ms == 0;
    }
    *lease = (mvcc_lease_t){.id = id,
                            .ttl_s = (int64_t)ttl,
                            .remaining_s = (int64_t)remaining,
                            .granted_index = granted_index,
                            .fixed_ms = fixed_ms};
    return rc || row.len || (remaining && remaining >= ttl) ? KV_ECORRUPT : 0;
}

int mvcc_lease_get(const kv_reader_t *reader, int64_t id, mvcc_lease_t *lease)
{
    buf_t key = {0};
    mvcc_key_lease(&key, id);
    kv_value_t value = {0};
    int rc = kv_get(reader, buf_slice(&key), &value);
    buf_deinit(&key);
    if (rc) {
        return rc;
    }
    rc = parse_lease(id, kv_value_slice(&value), lease);
    kv_value_deinit(&value);
    return rc;
}

int mvcc_lease_ttl(const kv_reader_t *reader, int64_t id, int64_t *ttl_s)
{
    mvcc_lease_t lease = {0};
    int rc = mvcc_lease_get(reader, id, &lease);
    *ttl_s = lease.ttl_s;
    return rc;
}

int mvcc_leases(const kv_reader_t *reader, int64_t from, mvcc_lease_fn fn, void *context)
{
    buf_t first = {0};
    mvcc_key_lease(&first, from);
    kv_iter_t *iter = kv_iter_new(reader);
    int rc = 0;
    for (iter->ops->seek(iter, buf_slice(&first)); rc == 0 && iter->ops->valid(iter);
         iter->ops->next(iter)) {
        slice_t stored = iter->ops->key(iter);
        if (!mvcc_in_column(stored, COLUMN_LEASE)) {
            break;
        }
        int64_t id = 0;
        mvcc_lease_t lease;
        if (mvcc_lease_key_parse(stored, &id) || parse_lease(id, iter->ops->value(iter), &lease)) {
            rc = KV_ECORRUPT;
            break;
        }
        rc = fn(context, &lease);
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    buf_deinit(&first);
    kv_iter_destroy(&iter);
    return rc;
}

int mvcc_lease_keys(const kv_reader_t *reader, int64_t id, slice_t from, mvcc_key_fn fn,
                    void *context)
{
    buf_t prefix = {0};
    buf_t start = {0};
    mvcc_key_attached(&prefix, id, slice(NULL, 0));
    mvcc_key_attached(&start, id, from);
    kv_iter_t *iter = kv_iter_new(reader);
    int rc = 0;
    for (iter->ops->seek(iter, buf_slice(&start)); rc == 0 && iter->ops->valid(iter);
         iter->ops->next(iter)) {
        slice_t stored = iter->ops->key(iter);
        if (!slice_starts_with(stored, buf_slice(&prefix))) {
            break;
        }
        rc = fn(context, slice(stored.data + prefix.len, stored.len - prefix.len));
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    buf_deinit(&start);
    buf_deinit(&prefix);
    return rc;
}
