/* Entries, and the rows that a put or a delete writes. Each change appends a row to the log; a put's row holds the
 * record, and latest leads to it. What is replaced stays where it is. A delete leaves a tombstone in history.
 *
 * Below feature level 2 latest holds the record, and moves it to history when it is replaced. Such records are still
 * there when the level rises, and move as ever. */
#include "store/mvcc/write/mvcc_write.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/errors.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/write/mvcc_state.h"
#include "store/mvcc/write/mvcc_sweep.h"

static char *explain(const mvcc_t *self, int rc)
{
    if (self->head.level > FEATURE_LEVEL) {
        return xasprintf("the store is at feature level %llu, but this version only supports up to "
                         "%d: run a newer version",
                         (unsigned long long)self->head.level, FEATURE_LEVEL);
    }
    char *malformed = xasprintf("the store's metadata is malformed (%d)" DAMAGE_REMEDY, rc);
    char *text = xstrdup(kv_error_or(self->kv, malformed));
    free(malformed);
    return text;
}

int mvcc_new(mvcc_t **self_p, kv_t *kv, char **error_p)
{
    mvcc_t *self = xcalloc(1, sizeof *self);
    self->kv = kv;
    self->overlay = overlay_new(kv_latest(kv));
    self->batch = kv_batch_new(kv);
    self->entry_bytes_max = LIMIT_ENTRY_BYTES;
    self->changes.mode = MVCC_COLLECT_WITH_PREVIOUS;
    int rc = mvcc_head(kv_latest(kv), &self->head);
    rc = rc == 0 && self->head.level > FEATURE_LEVEL ? KV_ECORRUPT : rc;
    self->granted = self->head.applied_index;
    rc = rc ? rc : mvcc_parts_load(self);
    rc = rc ? rc : mvcc_compaction_read(kv_latest(kv), &self->compaction);
    rc = rc ? rc : mvcc_blocks_load(&self->blocks, kv_latest(kv));
    rc = rc ? rc : mvcc_has_unattached(kv_latest(kv), &self->has_unattached);
    if (rc) {
        *error_p = explain(self, rc);
        mvcc_destroy(&self);
    }
    *self_p = self;
    return rc;
}

void mvcc_destroy(mvcc_t **self_p)
{
    mvcc_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    mvcc_changes_clear(&self->changes);
    free(self->changes.items);
    buf_deinit(&self->parts.plan);
    bytes_unref(&self->author_fields);
    mvcc_blocks_deinit(&self->blocks);
    mvcc_sweep_destroy(&self->sweep);
    kv_batch_destroy(&self->batch);
    overlay_destroy(&self->overlay);
    buf_deinit(&self->key);
    buf_deinit(&self->value);
    buf_deinit(&self->record);
    buf_deinit(&self->compressed);
    free(self);
}

const mvcc_head_t *mvcc_current(const mvcc_t *self)
{
    return &self->head;
}

uint64_t mvcc_keys(const mvcc_t *self)
{
    return self->blocks.live;
}

uint64_t mvcc_deletions(const mvcc_t *self)
{
    return self->deletions;
}

const kv_reader_t *mvcc_reader(mvcc_t *self)
{
    mvcc_blocks_flush(&self->blocks, self->overlay);
    return overlay_reader(self->overlay);
}

/* ---- entries ---- */

void mvcc_entry_begin(mvcc_t *self, uint64_t index, uint64_t term, uint64_t time_ms)
{
    assert(!self->in_entry);
    assert(index > self->head.applied_index);
    self->in_entry = true;
    self->index = index;
    self->term = term;
    self->time_ms = time_ms;
    self->author = (mvcc_author_t){0};
    bytes_unref(&self->author_fields);
    /* What has no time is from elsewhere, and nobody knows more of it. */
    self->removal = (removal_t){.cause = time_ms ? REMOVAL_DELETED : REMOVAL_UNKNOWN};
    self->next_sub = 0;
    mvcc_parts_begin_entry(self);
}

void mvcc_entry_of(mvcc_t *self, const mvcc_author_t *author)
{
    assert(self->in_entry && self->parts.operations == 0);
    self->author = *author;
}

void mvcc_entry_end(mvcc_t *self)
{
    assert(self->in_entry);
    self->in_entry = false;
    self->head.applied_index = self->index;
    self->head.term = self->term;
    self->head.is_partial = false;
    self->head.revision += self->next_sub > 0;
}

int64_t mvcc_entry_revision(const mvcc_t *self)
{
    return self->head.revision + 1;
}

bool mvcc_entry_changed(const mvcc_t *self)
{
    return self->next_sub > 0;
}

int64_t mvcc_entry_changes(const mvcc_t *self)
{
    return self->next_sub;
}

/* ---- one change ---- */

/* A superseded record whose place is the log needs nothing, or a signpost. */
static bool move_to_history(mvcc_t *self, slice_t key, const mvcc_record_t *old)
{
    static const uint8_t signpost = 0;
    bool is_in_log = old->in_log;
    if (is_in_log && old->version % VERSIONS_PER_SIGNPOST != 0) {
        return false;
    }
    mvcc_key_history(&self->key, key,
                     (mvcc_position_t){.main = old->mod_revision, .sub = old->sub});
    if (!is_in_log) {
        mvcc_record_write(&self->value, old);
    }
    overlay_put(self->overlay, buf_slice(&self->key),
                is_in_log ? slice(&signpost, 1) : buf_slice(&self->value));
    return true;
}

static bool keeps_records_in_log(const mvcc_t *self)
{
    return self->head.level >= LEVEL_RECORD_LOG;
}

/* What puts and deletes have in common. `record`: what is written; its position is set already. *row points into
 * self->value. */
static void record_change(mvcc_t *self, slice_t key, bool is_delete, const mvcc_record_t *old,
                          const mvcc_record_t *record, mvcc_log_row_t *row)
{
    mvcc_position_t at = {.main = record->mod_revision, .sub = record->sub};
    *row = (mvcc_log_row_t){.is_delete = is_delete, .has_superseded = old != NULL, .key = key};
    if (old) {
        row->superseded = (mvcc_position_t){.main = old->mod_revision, .sub = old->sub};
        row->in_history = move_to_history(self, key, old);
    }
    mvcc_key_log(&self->key, at);
    if (keeps_records_in_log(self)) {
        row->time_ms = self->time_ms;
        row->author = self->author;
        if (is_delete && self->head.level >= LEVEL_REMOVALS) {
            row->removal = self->removal;
        }
        mvcc_log_row_write_record(&self->value, row, record);
        slice_t stored = buf_slice(&self->value);
        if (self->head.level >= LEVEL_COMPRESSION) {
            stored = mvcc_log_row_compress(&self->compressed, stored, row, record);
        }
        overlay_append(self->overlay, buf_slice(&self->key), stored);
    } else {
        mvcc_log_row_write(&self->value, row);
        overlay_put(self->overlay, buf_slice(&self->key), buf_slice(&self->value));
    }
}

static void move_lease(mvcc_t *self, slice_t key, int64_t from, int64_t to)
{
    if (from == to && !self->has_unattached) {
        return;
    }
    if (from && from != to) {
        mvcc_key_attached(&self->key, from, key);
        overlay_delete(self->overlay, buf_slice(&self->key));
    }
    if (to) {
        mvcc_key_attached(&self->key, to, key);
        overlay_put(self->overlay, buf_slice(&self->key), slice(NULL, 0));
    }
}

/* ---- put ---- */

int mvcc_put_check(mvcc_t *self, const mvcc_put_t *put)
{
    if (put->lease) {
        int64_t ttl_s = 0;
        int rc = mvcc_lease_ttl(overlay_reader(self->overlay), put->lease, &ttl_s);
        if (rc) {
            return rc == KV_ABSENT ? API_LEASE_NOT_FOUND : rc;
        }
    }
    if (put->ignore_value || put->ignore_lease) {
        kv_value_t value = {0};
        mvcc_record_t record;
        int rc = mvcc_get_revisions(overlay_reader(self->overlay), put->key, &value, &record);
        if (rc) {
            return rc == KV_ABSENT ? API_KEY_NOT_FOUND : rc;
        }
        kv_value_deinit(&value);
    }
    return 0;
}

static mvcc_position_t next_position(mvcc_t *self)
{
    assert(self->in_entry);
    return (mvcc_position_t){.main = mvcc_entry_revision(self), .sub = self->next_sub++};
}

int mvcc_write_record(mvcc_t *self, slice_t key, mvcc_record_t record, bool is_attached,
                      const mvcc_record_t *old)
{
    mvcc_position_t at = next_position(self);
    record.mod_revision = at.main;
    record.sub = at.sub;
    mvcc_log_row_t row;
    record_change(self, key, false, old, &record, &row);
    record.in_log = row.has_kv;
    mvcc_record_write(&self->record, &record);
    mvcc_key_latest(&self->key, key);
    overlay_put(self->overlay, buf_slice(&self->key), buf_slice(&self->record));
    mvcc_index_set(overlay_reader(self->overlay), key, &record);
    move_lease(self, key, old ? old->lease : 0, is_attached ? record.lease : 0);
    slice_t wire = row.wire;
    if (!row.has_kv) {
        uint64_t sub = 0;
        wire = buf_slice(&self->record);
        int rc = wire_varint(&wire, &sub);
        assert(rc == 0);
    }
    mvcc_changes_add(self, &row, at, wire, old);
    return old ? 0 : mvcc_blocks_add(&self->blocks, self->overlay, key);
}

/* A lease that a put names exists. One that the key has already may be gone: store/mvcc/write/mvcc_load.h. */
static int has_lease(mvcc_t *self, const mvcc_put_t *put, int64_t lease, bool *yes)
{
    int64_t ttl_s = 0;
    *yes = true;
    if (!self->has_unattached || !put->ignore_lease || !lease) {
        return 0;
    }
    int rc = mvcc_lease_ttl(overlay_reader(self->overlay), lease, &ttl_s);
    *yes = rc == 0;
    return rc == KV_ABSENT ? 0 : rc;
}

static int write_put(mvcc_t *self, const mvcc_put_t *put, const mvcc_record_t *old)
{
    static const mvcc_record_t nothing = {0};
    const mvcc_record_t *before = old ? old : &nothing;
    mvcc_record_t record = {
        .create_revision = old ? old->create_revision : mvcc_entry_revision(self),
        .version = before->version + 1,
        .lease = put->ignore_lease ? before->lease : put->lease,
        .value = put->ignore_value ? before->value : put->value,
    };
    bool is_attached = true;
    int rc = has_lease(self, put, record.lease, &is_attached);
    return rc ? rc : mvcc_write_record(self, put->key, record, is_attached, old);
}

int mvcc_put(mvcc_t *self, const mvcc_put_t *put, buf_t *prev, bool *existed)
{
    const kv_reader_t *reader = overlay_reader(self->overlay);
    kv_value_t value = {0};
    mvcc_record_t old;
    *existed = false;
    if (!mvcc_parts_begin_operation(self)) {
        return 0;
    }
    int rc = mvcc_parts_write_if_full(self);
    rc = rc ? rc : mvcc_get_revisions(reader, put->key, &value, &old);
    if (rc < 0) {
        return rc;
    }
    *existed = rc == 0;
    bool needs_value = prev || put->ignore_value || mvcc_changes_need_previous(self);
    rc = *existed && needs_value ? mvcc_record_load(reader, &value, &old) : 0;
    if (rc == 0) {
        if (*existed && prev) {
            mvcc_kv_append(prev, put->key, old.wire);
        }
        rc = write_put(self, put, *existed ? &old : NULL);
    }
    kv_value_deinit(&value);
    return rc;
}

/* ---- delete ---- */

int mvcc_delete_key(mvcc_t *self, slice_t key, const mvcc_record_t *old)
{
    mvcc_position_t at = next_position(self);
    mvcc_record_t tombstone = {.mod_revision = at.main, .sub = at.sub};
    mvcc_log_row_t row;
    record_change(self, key, true, old, &tombstone, &row);
    mvcc_key_history(&self->key, key, at);
    overlay_put(self->overlay, buf_slice(&self->key), slice(NULL, 0));
    mvcc_key_latest(&self->key, key);
    overlay_delete(self->overlay, buf_slice(&self->key));
    mvcc_index_remove(overlay_reader(self->overlay), key, at.main);
    move_lease(self, key, old ? old->lease : 0, 0);
    mvcc_tombstone_wire(&self->value, at.main);
    mvcc_changes_add(self, &row, at, buf_slice(&self->value), old);
    if (old) {
        mvcc_blocks_remove(&self->blocks, self->overlay, key);
        self->deletions++;
    }
    return 0;
}

/* ---- the rest of an entry ---- */

int mvcc_compact(mvcc_t *self, int64_t revision)
{
    assert(self->in_entry);
    if (revision <= self->head.compacted) {
        return API_COMPACTED;
    }
    if (revision > self->head.revision) {
        return API_FUTURE_REVISION;
    }
    self->head.compacted = revision;
    return 0;
}

void mvcc_raise_level(mvcc_t *self, uint64_t level)
{
    assert(self->in_entry);
    assert(level <= FEATURE_LEVEL);
    /* Once: members may be a level apart when they compare it. */
    if (level > 0 && self->head.level == 0) {
        mvcc_key_meta(&self->key, META_LEVEL_REVISION);
        buf_clear(&self->value);
        buf_varint(&self->value, (uint64_t)self->head.revision);
        overlay_put(self->overlay, buf_slice(&self->key), buf_slice(&self->value));
    }
    self->head.level = level > self->head.level ? level : self->head.level;
}

int mvcc_meta_put(mvcc_t *self, const char *name, slice_t value)
{
    assert(self->in_entry);
    mvcc_key_meta(&self->key, name);
    overlay_put(self->overlay, buf_slice(&self->key), value);
    return 0;
}

/* ---- the span ---- */

size_t mvcc_span_bytes(const mvcc_t *self)
{
    return overlay_bytes(self->overlay) + self->changes.bytes;
}

bool mvcc_span_must_end(const mvcc_t *self)
{
    return self->parts.is_split || self->changes.is_omitted;
}

int mvcc_write_batch(mvcc_t *self)
{
    mvcc_blocks_flush(&self->blocks, self->overlay);
    mvcc_key_meta(&self->key, META_HEAD);
    mvcc_head_write(&self->head, &self->value);
    mvcc_parts_append_progress(self, &self->value);
    overlay_put(self->overlay, buf_slice(&self->key), buf_slice(&self->value));
    overlay_drain(self->overlay, self->batch);
    return kv_write(self->kv, self->batch);
}

int mvcc_commit(mvcc_t *self)
{
    assert(!self->in_entry);
    mvcc_changes_clear(&self->changes);
    if (self->value.capacity > self->entry_bytes_max) {
        buf_deinit(&self->value);
    }
    if (self->knows_leases) {
        kv_note_rows(self->kv, self->leases);
    }
    int rc = mvcc_write_batch(self);
    return rc ? rc : mvcc_parts_finish(self);
}
