/* kv_leveldb_appended: write-once rows are stored in the record log (store/record_log/record_log.h) instead of LevelDB.
 *
 * A batch's appended rows are written to the record log first, as one frame. LevelDB's part of the batch then stores
 * that frame's number in a hidden row. So whichever state LevelDB recovers to, it determines where the record log
 * ends. */
#include <assert.h>
#include <stdlib.h>

#include "base/big_endian.h"
#include "base/memory/memory_shares.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "store/kv/kv_leveldb_private.h"

enum { MAIN_BYTES = 8, SUB_BYTES = 4, POSITION_BYTES = MAIN_BYTES + SUB_BYTES, FRAME_BYTES = 8 };
/* column | position of the first row | last frame | position of the last row */
enum { END_ROW_BYTES = 1 + POSITION_BYTES + FRAME_BYTES + POSITION_BYTES };

/* ---- keys ---- */

static uint8_t *write_position(uint8_t *out, record_position_t at)
{
    write_be(out, at.main, MAIN_BYTES);
    write_be(out + MAIN_BYTES, at.sub, SUB_BYTES);
    return out + POSITION_BYTES;
}

static record_position_t read_position(const uint8_t *data)
{
    return (record_position_t){.main = read_be(data, MAIN_BYTES),
                               .sub = (uint32_t)read_be(data + MAIN_BYTES, SUB_BYTES)};
}

void appended_key(const appended_t *self, record_position_t at, uint8_t out[KV_APPENDED_KEY_BYTES])
{
    out[0] = self->column;
    write_position(out + 1, at);
}

bool appended_has(const appended_t *self, slice_t key, record_position_t *at)
{
    if (self->column == 0 || key.len != KV_APPENDED_KEY_BYTES || key.data[0] != self->column) {
        return false;
    }
    *at = read_position(key.data + 1);
    return record_position_compare(*at, self->first) >= 0;
}

/* A seek key may be shorter or longer than the keys of appended rows. */
bool appended_seek_position(const appended_t *self, slice_t key, record_position_t *at)
{
    if (self->column == 0 || key.len == 0 || key.data[0] < self->column) {
        return false;
    }
    uint8_t padded[KV_APPENDED_KEY_BYTES] = {0};
    memcpy(padded, key.data, key.len < sizeof padded ? key.len : sizeof padded);
    *at = key.data[0] > self->column ? (record_position_t){UINT64_MAX, UINT32_MAX}
                                     : read_position(padded + 1);
    if (key.len > sizeof padded && at->sub < UINT32_MAX) {
        at->sub++;
    } else if (key.len > sizeof padded) {
        *at = (record_position_t){.main = at->main + 1};
    }
    return record_position_compare(*at, self->first) >= 0;
}

/* ---- the hidden row ---- */

slice_t appended_row_key(void)
{
    return slice("", 1);
}

static void put_end(const appended_t *self, leveldb_writebatch_t *batch)
{
    uint8_t row[END_ROW_BYTES] = {self->column};
    uint8_t *frame = write_position(row + 1, self->first);
    write_be(frame, self->end.frame, FRAME_BYTES);
    write_position(frame + FRAME_BYTES, self->end.last);
    slice_t key = appended_row_key();
    leveldb_writebatch_put(batch, (const char *)key.data, key.len, (const char *)row, sizeof row);
}

bool appended_parse(appended_t *self, slice_t row)
{
    *self = (appended_t){0};
    if (row.len != END_ROW_BYTES || row.data[0] == 0) {
        return false;
    }
    const uint8_t *frame = row.data + 1 + POSITION_BYTES;
    self->column = row.data[0];
    self->first = read_position(row.data + 1);
    self->end.frame = read_be(frame, FRAME_BYTES);
    self->end.last = read_position(frame + FRAME_BYTES);
    return true;
}

/* ---- batches ---- */

typedef struct {
    record_position_t at;
    size_t len;
} appended_row_header_t;

static const appended_t *known(const appended_batch_t *self, const store_t *store)
{
    return store->appended.column ? &store->appended : &self->begun;
}

void appended_batch_add(appended_batch_t *self, const store_t *store, slice_t key, slice_t value)
{
    appended_row_header_t header = {.at = read_position(key.data + 1), .len = value.len};
    if (known(self, store)->column == 0) {
        self->begun = (appended_t){.column = key.data[0], .first = header.at};
    }
    assert(known(self, store)->column == key.data[0]);
    buf_append(&self->rows, &header, sizeof header);
    buf_append(&self->rows, value.data, value.len);
}

bool appended_batch_delete(appended_batch_t *self, const store_t *store, slice_t key)
{
    record_position_t at;
    if (!appended_has(known(self, store), key, &at)) {
        return false;
    }
    buf_append(&self->deleted, &at, sizeof at);
    return true;
}

/* A larger buffer is freed after its batch. */
static size_t buffer_bytes_max(const store_t *store)
{
    return memory_fraction(store->memory, SHARE_RECORD_BUFFER, LIMIT_RECORD_BUFFER_BYTES);
}

void appended_batch_clear(appended_batch_t *self, const store_t *store)
{
    if (self->rows.capacity > buffer_bytes_max(store)) {
        buf_deinit(&self->rows);
    }
    buf_clear(&self->rows);
    buf_clear(&self->deleted);
    self->begun = (appended_t){0};
}

void appended_batch_deinit(appended_batch_t *self)
{
    buf_deinit(&self->rows);
    buf_deinit(&self->deleted);
}

static void add_to_record_log(const appended_batch_t *self, record_log_t *records)
{
    for (slice_t rest = buf_slice(&self->rows); rest.len > 0;) {
        appended_row_header_t header;
        memcpy(&header, rest.data, sizeof header);
        rest = slice_skip(rest, sizeof header);
        record_log_add(records, header.at, slice(rest.data, header.len));
        rest = slice_skip(rest, header.len);
    }
    for (slice_t rest = buf_slice(&self->deleted); rest.len > 0;) {
        record_position_t at;
        memcpy(&at, rest.data, sizeof at);
        record_log_delete(records, at);
        rest = slice_skip(rest, sizeof at);
    }
}

static int fail(store_t *self, int rc, char *text)
{
    kv_fail_with(&self->kv, rc == KV_ECORRUPT, text);
    free(text);
    return rc == KV_ECORRUPT ? rc : KV_EIO;
}

int store_end_damaged(store_t *self)
{
    return fail(self, KV_ECORRUPT,
                xasprintf("%s: the row that stores the end position of the record log is damaged%s",
                          self->path, DAMAGE_REMEDY));
}

int appended_batch_write(const appended_batch_t *self, store_t *store, leveldb_writebatch_t *batch,
                         appended_t *next)
{
    *next = store->appended;
    if (self->rows.len == 0 && self->deleted.len == 0) {
        return 0;
    }
    char *text = NULL;
    next->column = known(self, store)->column;
    next->first = known(self, store)->first;
    add_to_record_log(self, store->records);
    int rc = record_log_write(store->records, &next->end, &text);
    if (rc) {
        return fail(store, rc, text);
    }
    put_end(next, batch);
    store->memory_bytes += END_ROW_BYTES + STORE_ROW_MEMORY;
    return 0;
}

/* ---- the record log ---- */

int store_records_open(store_t *self, const kv_leveldb_cfg_t *cfg)
{
    kv_value_t row = {0};
    int rc = store_get_row(self, appended_row_key(), &row);
    bool is_valid = rc != 0 || appended_parse(&self->appended, kv_value_slice(&row));
    kv_value_deinit(&row);
    if (rc < 0) {
        return rc;
    }
    if (!is_valid) {
        return store_end_damaged(self);
    }
    char *text = NULL;
    record_log_cfg_t log = {
        .io = cfg->io ? cfg->io : io_posix(),
        .path = self->path,
        .file_bytes = cfg->record_file_bytes,
        .memory_bytes = cfg->memory_bytes,
        .memory = self->memory,
        .buffer_bytes = buffer_bytes_max(self),
        .disk_space = disk_space_of,
        .is_read_only = self->mirror != NULL,
    };
    rc = record_log_open(&self->records, &log, &self->appended.end, &text);
    return rc ? fail(self, rc, text) : 0;
}

int store_records_sync(store_t *self, char **text_p)
{
    int rc = self->appended.column ? record_log_sync(self->records, text_p) : 0;
    if (rc < 0) {
        rc = fail(self, rc, *text_p);
        *text_p = NULL;
    }
    return rc;
}

int store_records_sync_ahead(store_t *self)
{
    char *text = NULL;
    int rc = record_log_sync_ahead(self->records, &text);
    return rc ? fail(self, rc, text) : 0;
}

int store_record_get_prefetched(store_t *self, const record_log_view_t *view, kv_place_t place,
                                slice_t key, slice_t *value)
{
    int rc = record_log_get_prefetched(view, place, read_position(key.data + 1), value);
    if (rc < 0) {
        kv_fail_with(&self->kv, true, record_log_damage(self->records));
    }
    return rc;
}

int store_record_get(store_t *self, const record_log_view_t *view, record_position_t at,
                     slice_t *value)
{
    int rc = record_log_get(view, at, value);
    if (rc < 0) {
        kv_fail_with(&self->kv, true, record_log_damage(self->records));
    }
    return rc;
}
