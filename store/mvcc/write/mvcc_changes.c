/* The changes of the open span, collected for watchers. An entry whose changes need too much memory is omitted: only
 * the range of its keys is kept, and the watchers of that range read the revision from history instead. */
#include "store/mvcc/write/mvcc_write.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/zmq/native_event.h"
#include "store/mvcc/write/mvcc_state.h"

static slice_t key_of(const mvcc_change_t *change)
{
    return slice(bytes_slice(change->kv).data + change->key_offset, change->key_len);
}

static void drop_last(mvcc_changes_t *self)
{
    mvcc_change_t *change = &self->items[--self->count];
    bytes_unref(&change->kv);
    bytes_unref(&change->prev_kv);
    bytes_unref(&change->author);
}

void mvcc_changes_clear(mvcc_changes_t *self)
{
    while (self->count > 0) {
        drop_last(self);
    }
    self->bytes = 0;
    buf_deinit(&self->omitted_first);
    buf_deinit(&self->omitted_last);
    self->is_omitted = false;
}

/* ---- omitting an entry ---- */

static void replace(buf_t *bound, slice_t key)
{
    buf_clear(bound);
    buf_append(bound, key.data, key.len);
}

static void omit_key(mvcc_changes_t *self, slice_t key)
{
    if (!self->is_omitted || slice_compare(key, buf_slice(&self->omitted_first)) < 0) {
        replace(&self->omitted_first, key);
    }
    if (!self->is_omitted || slice_compare(key, buf_slice(&self->omitted_last)) > 0) {
        replace(&self->omitted_last, key);
    }
    self->is_omitted = true;
}

static void omit_revision(mvcc_changes_t *self, int64_t revision)
{
    while (self->count > 0 && self->items[self->count - 1].revision == revision) {
        omit_key(self, key_of(&self->items[self->count - 1]));
        drop_last(self);
    }
}

/* ---- collecting ---- */

/* For a key that the entry has already changed: returns its KeyValue from before the entry, which is the prev_kv of the
 * first change, or NULL if the key did not exist. */
static bytes_t *before_entry(const mvcc_t *self, const mvcc_log_row_t *row, int64_t revision,
                             const mvcc_record_t *old)
{
    if (!row->is_delete && old->create_revision == revision) {
        return NULL; /* a put that creates the key */
    }
    bytes_t *prev_kv = NULL;
    for (size_t i = self->changes.count; i > 0; i--) {
        const mvcc_change_t *change = &self->changes.items[i - 1];
        if (change->revision != revision) {
            break;
        }
        if (slice_equal(key_of(change), row->key)) {
            prev_kv = change->prev_kv;
        }
    }
    return bytes_ref(prev_kv);
}

static bytes_t *author_fields(mvcc_t *self)
{
    const mvcc_author_t *author = &self->author;
    if (!self->author_fields && (author->user.len || author->address.len)) {
        buf_t fields = {0};
        native_author_write(&fields, author->user, author->address);
        self->author_fields = buf_bytes(&fields);
        buf_deinit(&fields);
    }
    return bytes_ref(self->author_fields);
}

bool mvcc_changes_need_previous(const mvcc_t *self)
{
    return self->changes.mode == MVCC_COLLECT_WITH_PREVIOUS && !self->changes.is_omitted;
}

void mvcc_changes_add(mvcc_t *self, const mvcc_log_row_t *row, mvcc_position_t at, slice_t wire,
                      const mvcc_record_t *old)
{
    mvcc_changes_t *changes = &self->changes;
    if (changes->mode == MVCC_COLLECT_NOTHING) {
        return;
    }
    old = mvcc_changes_need_previous(self) ? old : NULL;
    size_t bytes = sizeof(mvcc_change_t) + mvcc_kv_size(row->key, wire) +
                   (old ? mvcc_kv_size(row->key, old->wire) : 0);
    changes->entry_bytes = (at.sub > 0 ? changes->entry_bytes : 0) + bytes;
    if (changes->is_omitted || changes->entry_bytes > self->entry_bytes_max) {
        omit_revision(changes, at.main);
        omit_key(changes, row->key);
        return;
    }
    mvcc_change_t change = {
        .is_delete = row->is_delete,
        .revision = at.main,
        .sub = at.sub,
        .time_ms = row->time_ms,
        .removal = row->removal,
        .key_len = row->key.len,
        .author = author_fields(self),
    };
    change.kv = mvcc_kv_bytes(row->key, wire, &change.key_offset);
    if (old) {
        size_t key_offset = 0;
        change.prev_kv = old->mod_revision == at.main
                             ? before_entry(self, row, at.main, old)
                             : mvcc_kv_bytes(row->key, old->wire, &key_offset);
    }
    changes->items = xgrow(changes->items, &changes->capacity, changes->count + 1, sizeof change);
    changes->items[changes->count++] = change;
    changes->bytes += bytes;
}

/* ---- the public interface ---- */

void mvcc_collect_changes(mvcc_t *self, mvcc_collect_t mode)
{
    self->changes.mode = mode;
}

bool mvcc_changes_omitted(const mvcc_t *self, slice_t *first, slice_t *last)
{
    *first = buf_slice(&self->changes.omitted_first);
    *last = buf_slice(&self->changes.omitted_last);
    return self->changes.is_omitted;
}

mvcc_change_t *mvcc_changes_take(mvcc_t *self, size_t *count)
{
    mvcc_changes_t *changes = &self->changes;
    mvcc_change_t *items = changes->count ? changes->items : NULL;
    *count = changes->count;
    if (items) {
        changes->items = NULL;
        changes->capacity = 0;
    }
    changes->count = 0;
    changes->bytes = 0;
    return items;
}
