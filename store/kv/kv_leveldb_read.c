/* kv_leveldb_read: reads the latest state of the store. */
#include "base/xalloc.h"
#include "store/kv/kv_leveldb_private.h"

kv_value_t store_value_copy(slice_t value)
{
    kv_value_t copy = {.data = xmalloc(value.len + 1), .len = value.len};
    memcpy(copy.data, value.data, value.len);
    return copy;
}

int store_get_by_seek(kv_iter_t *iter, slice_t key, kv_value_t *value)
{
    *value = (kv_value_t){0};
    iter->ops->seek(iter, key);
    int error = iter->ops->error(iter);
    if (error || !iter->ops->valid(iter) || !slice_equal(iter->ops->key(iter), key)) {
        return error ? error : KV_ABSENT;
    }
    *value = store_value_copy(iter->ops->value(iter));
    return 0;
}

int store_get_row(store_t *self, slice_t key, kv_value_t *value)
{
    char *text = NULL;
    bool is_miss_certain = store_tables_are_open(self); /* must be read before the get */
    value->data = (uint8_t *)leveldb_get(self->db, self->latest.options, (const char *)key.data,
                                         key.len, &value->len, &text);
    if (text) {
        *value = (kv_value_t){0};
        return store_fail(self, &text);
    }
    if (value->data || is_miss_certain) {
        return value->data ? 0 : KV_ABSENT;
    }
    /* An iterator is slower than leveldb_get, but it reports a missing table. */
    kv_iter_t *iter = store_iter_new(self, NULL, true);
    int rc = store_get_by_seek(iter, key, value);
    kv_iter_destroy(&iter);
    return rc;
}

int store_copy_appended(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    slice_t found;
    int rc = reader->appended(reader, key, &found);
    *value = rc == 0 ? store_value_copy(found) : (kv_value_t){0};
    return rc;
}

static int latest_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    store_t *store = ((const store_latest_t *)reader)->store;
    record_position_t at;
    return appended_has(&store->appended, key, &at) ? store_copy_appended(reader, key, value)
                                                    : store_get_row(store, key, value);
}

/* The view lives until the next write, and so do the values that it returns. */
static const record_log_view_t *latest_records(store_t *store)
{
    if (!store->latest.records) {
        store->latest.records = record_log_view_new(store->records);
    }
    return store->latest.records;
}

static int latest_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    store_t *store = ((const store_latest_t *)reader)->store;
    record_position_t at;
    if (!appended_has(&store->appended, key, &at)) {
        return KV_ABSENT;
    }
    return store_record_get(store, latest_records(store), at, value);
}

static void latest_expect(const kv_reader_t *reader, const slice_t *keys, size_t count,
                          kv_place_t *places)
{
    store_t *store = ((const store_latest_t *)reader)->store;
    record_position_t at[KV_EXPECT_MAX];
    size_t known = 0;
    while (known < count && appended_has(&store->appended, keys[known], &at[known])) {
        known++;
    }
    if (known > 0) {
        record_log_prefetch(latest_records(store), at, known, places);
    }
}

static int latest_expected(const kv_reader_t *reader, kv_place_t place, slice_t key, slice_t *value)
{
    store_t *store = ((const store_latest_t *)reader)->store;
    return store_record_get_prefetched(store, store->latest.records, place, key, value);
}

static kv_iter_t *latest_iter(const kv_reader_t *reader)
{
    store_t *store = ((const store_latest_t *)reader)->store;
    return store_iter_new(store, &store->appended, true);
}

void store_latest_init(store_latest_t *self, store_t *store)
{
    self->reader = (kv_reader_t){
        .get = latest_get,
        .appended = latest_appended,
        .expect = latest_expect,
        .expected = latest_expected,
        .iter = latest_iter,
        .keys = store->kv.keys,
    };
    self->store = store;
    self->options = leveldb_readoptions_create();
    leveldb_readoptions_set_verify_checksums(self->options, 1);
}

const kv_reader_t *store_latest(kv_t *kv)
{
    return &((store_t *)kv)->latest.reader;
}
