/* Deleting a key or a range of keys. A deleted value is read only if a client or a watcher has asked for it. */
#include "store/mvcc/write/mvcc_write.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"
#include "store/mvcc/write/mvcc_state.h"

static void add_previous(mvcc_previous_t *previous, slice_t key, slice_t wire)
{
    size_t size = mvcc_kv_size(key, wire);
    if (previous->kvs.len + 1 + varint_size(size) + size > previous->bytes_max) {
        previous->is_too_large = true;
        buf_deinit(&previous->kvs);
    } else {
        mvcc_kv_field(&previous->kvs, PB_DELETE_RANGE_RESPONSE_PREV_KVS, key, wire);
    }
}

static int delete_record(mvcc_t *self, slice_t key, mvcc_record_t *record,
                         mvcc_previous_t *previous)
{
    bool returns_value = previous && !previous->is_too_large;
    kv_value_t value = {0};
    if (returns_value || mvcc_changes_need_previous(self)) {
        int rc = mvcc_record_load(overlay_reader(self->overlay), &value, record);
        if (rc) {
            return rc;
        }
    }
    if (returns_value) {
        add_previous(previous, key, record->wire);
    }
    int rc = mvcc_delete_key(self, key, record);
    kv_value_deinit(&value);
    return rc;
}

static int delete_if_live(mvcc_t *self, slice_t key, mvcc_previous_t *previous)
{
    kv_value_t value = {0};
    mvcc_record_t record;
    int rc = mvcc_parts_write_if_full(self);
    rc = rc ? rc : mvcc_get_revisions(overlay_reader(self->overlay), key, &value, &record);
    rc = rc ? rc : delete_record(self, key, &record, previous);
    kv_value_deinit(&value);
    return rc;
}

/* The keys and records of one chunk. They are copied out of the iterator, because a write invalidates it. */
typedef struct {
    size_t at, key_len; /* in the chunk's bytes */
    size_t stored_len; /* of the record that follows the key; 0 if its value is in the record log */
    mvcc_record_t record; /* valid only if its value is in the record log */
} chunk_item_t;

typedef struct {
    buf_t bytes;
    chunk_item_t items[LIMIT_DELETE_CHUNK_KEYS];
    size_t count;
} delete_chunk_t;

static delete_chunk_t *chunk_new(void)
{
    delete_chunk_t *chunk = xmalloc(sizeof *chunk);
    chunk->bytes = (buf_t){0};
    return chunk;
}

static void chunk_free(delete_chunk_t *chunk)
{
    buf_deinit(&chunk->bytes);
    free(chunk);
}

static slice_t chunk_key(const delete_chunk_t *chunk, size_t i)
{
    slice_t rest = slice_skip(buf_slice(&chunk->bytes), chunk->items[i].at);
    return slice(rest.data, chunk->items[i].key_len);
}

static void chunk_add(mvcc_t *self, delete_chunk_t *chunk, slice_t key, const mvcc_record_t *record)
{
    chunk_item_t *item = &chunk->items[chunk->count++];
    *item = (chunk_item_t){.at = chunk->bytes.len, .key_len = key.len, .record = *record};
    buf_append(&chunk->bytes, key.data, key.len);
    if (!record->in_log) {
        mvcc_record_write(&self->record, record);
        buf_append(&chunk->bytes, self->record.data, self->record.len);
        item->stored_len = self->record.len;
    }
}

/* Returns MVCC_MORE_WORK if the interval may have more keys, KV_ABSENT if it has not, or < 0. */
static int read_chunk(mvcc_t *self, const mvcc_interval_t *interval, delete_chunk_t *chunk)
{
    mvcc_walk_t walk;
    size_t rows_left = LIMIT_DELETE_CHUNK_KEYS;
    buf_clear(&chunk->bytes);
    chunk->count = 0;
    mvcc_walk_interval(&walk, overlay_reader(self->overlay), &self->head, self->head.revision,
                       interval);
    int rc = 0;
    while (rc == 0) {
        slice_t key;
        mvcc_record_t record;
        rc = mvcc_walk_next(&walk, &rows_left, &key, &record);
        if (rc == 0) {
            chunk_add(self, chunk, key, &record);
            rc = chunk->bytes.len < LIMIT_DELETE_CHUNK_BYTES ? 0 : MVCC_MORE_WORK;
        }
    }
    mvcc_walk_deinit(&walk);
    return rc;
}

static int delete_item(mvcc_t *self, const delete_chunk_t *chunk, size_t i,
                       mvcc_previous_t *previous)
{
    slice_t key = chunk_key(chunk, i);
    mvcc_record_t record = chunk->items[i].record;
    int rc = mvcc_parts_write_if_full(self);
    if (rc == 0 && !record.in_log) {
        rc = mvcc_record_parse(slice(key.data + key.len, chunk->items[i].stored_len), &record);
    }
    return rc ? rc : delete_record(self, key, &record, previous);
}

static int delete_chunk(mvcc_t *self, const delete_chunk_t *chunk, mvcc_previous_t *previous)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < chunk->count; i++) {
        rc = delete_item(self, chunk, i, previous);
    }
    return rc;
}

/* Returns the smallest key after the chunk, or `key` if the chunk is empty. Starting each chunk at `key` would take
 * quadratic time, because the iterator would have to skip all keys that are already deleted. */
static slice_t key_after(const delete_chunk_t *chunk, slice_t key, buf_t *from)
{
    if (chunk->count == 0) {
        return key;
    }
    slice_t last = chunk_key(chunk, chunk->count - 1);
    buf_clear(from);
    buf_append(from, last.data, last.len);
    buf_byte(from, 0);
    return buf_slice(from);
}

static int delete_interval(mvcc_t *self, const mvcc_interval_t *interval, mvcc_previous_t *previous)
{
    delete_chunk_t *chunk = chunk_new();
    mvcc_interval_t rest = *interval;
    buf_t from = {0};
    int rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = read_chunk(self, &rest, chunk);
        if (rc >= 0) {
            int failed = delete_chunk(self, chunk, previous);
            rc = failed ? failed : rc;
            rest.key = key_after(chunk, rest.key, &from);
        }
    }
    buf_deinit(&from);
    chunk_free(chunk);
    return rc;
}

int mvcc_delete_range(mvcc_t *self, const mvcc_interval_t *interval, int64_t *deleted,
                      mvcc_previous_t *previous)
{
    int64_t before = self->next_sub;
    int rc = 0;
    if (mvcc_parts_begin_operation(self)) {
        rc = mvcc_is_single(interval) ? delete_if_live(self, interval->key, previous)
                                      : delete_interval(self, interval, previous);
    }
    *deleted = self->next_sub - before;
    return rc == KV_ABSENT ? 0 : rc;
}

/* The many keys of one lease are usually neighbors, and reading a chunk costs far less than a search for each. Keys
 * that the chunk does not reach are searched for, so scattered keys cost only one useless chunk more. */
int mvcc_delete_keys(mvcc_t *self, const slice_t *keys, size_t count)
{
    enum { CHUNK_KEYS_MIN = 64 };
    size_t done = 0;
    int rc = 0;
    if (count >= CHUNK_KEYS_MIN) {
        delete_chunk_t *chunk = chunk_new();
        mvcc_interval_t before_last = {.key = keys[0], .range_end = keys[count - 1]};
        rc = read_chunk(self, &before_last, chunk);
        rc = rc < 0 ? rc : 0;
        for (size_t i = 0; rc == 0 && i < chunk->count && done < count; i++) {
            if (slice_equal(chunk_key(chunk, i), keys[done])) {
                rc = delete_item(self, chunk, i, NULL);
                done++;
            }
        }
        chunk_free(chunk);
    }
    while (rc == 0 && done < count) {
        rc = delete_if_live(self, keys[done++], NULL);
    }
    return rc;
}
