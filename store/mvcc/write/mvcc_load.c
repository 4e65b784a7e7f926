#include "store/mvcc/write/mvcc_load.h"

#include <assert.h>

#include "messages/version.h"
#include "store/mvcc/write/mvcc_state.h"

/* This row exists if keys with missing leases were imported. Such a key must be attached when it is written again with
 * a new lease of the same id, even though its lease id does not change. */
#define META_UNATTACHED "unattached"

enum { BATCH_BYTES = 4 << 20, COMPACT_ROWS = 10000 };

int mvcc_has_unattached(const kv_reader_t *reader, bool *yes)
{
    return mvcc_meta_has(reader, META_UNATTACHED, yes);
}

void mvcc_load_begin(mvcc_t *self)
{
    assert(self->head.applied_index == 0);
    mvcc_collect_changes(self, MVCC_COLLECT_NOTHING);
    mvcc_entry_begin(self, LOAD_INDEX, LOAD_TERM, 0);
    /* Without compression, a restored store could exceed the quota that the original stayed within. */
    mvcc_raise_level(self, FEATURE_LEVEL);
}

/* Commits in the middle of the entry. That is safe because the store has no readers yet. */
int mvcc_load_flush(mvcc_t *self)
{
    self->in_entry = false;
    int rc = mvcc_commit(self);
    self->in_entry = true;
    return rc;
}

int mvcc_load_write(mvcc_t *self)
{
    assert(self->in_entry);
    return mvcc_span_bytes(self) >= BATCH_BYTES ? mvcc_load_flush(self) : 0;
}

static int attach(mvcc_t *self, int64_t lease, bool *is_attached)
{
    *is_attached = false;
    if (lease == 0) {
        return 0;
    }
    int64_t ttl_s = 0;
    int rc = mvcc_lease_ttl(overlay_reader(self->overlay), lease, &ttl_s);
    if (rc != KV_ABSENT) {
        *is_attached = rc == 0;
        return rc;
    }
    if (self->has_unattached) {
        return 0;
    }
    self->has_unattached = true;
    return mvcc_meta_put(self, META_UNATTACHED, slice(NULL, 0));
}

static int write_change(mvcc_t *self, const mvcc_load_change_t *change, bool is_attached)
{
    assert(change->main >= 1 && change->sub >= 0 && change->sub <= LOAD_SUB_MAX);
    self->head.revision = change->main - 1;
    self->next_sub = change->sub;
    kv_value_t value = {0};
    mvcc_record_t found;
    int rc = mvcc_get_revisions(overlay_reader(self->overlay), change->key, &value, &found);
    if (rc < 0) {
        return rc;
    }
    const mvcc_record_t *old = rc == 0 ? &found : NULL;
    if (change->is_delete) {
        rc = mvcc_delete_key(self, change->key, old);
    } else {
        mvcc_record_t record = {.create_revision = change->create_revision,
                                .version = change->version,
                                .lease = change->lease,
                                .value = change->value};
        rc = mvcc_write_record(self, change->key, record, is_attached, old);
    }
    kv_value_deinit(&value);
    return rc;
}

int mvcc_load_change(mvcc_t *self, const mvcc_load_change_t *change)
{
    bool is_attached = false;
    int rc = mvcc_load_write(self);
    rc = rc || change->is_delete ? rc : attach(self, change->lease, &is_attached);
    return rc ? rc : write_change(self, change, is_attached);
}

int mvcc_load_attach(mvcc_t *self, slice_t key, int64_t ttl_s, int64_t *granted)
{
    kv_value_t value = {0};
    mvcc_record_t record = {0};
    int rc = self->has_unattached
                 ? mvcc_get_revisions(overlay_reader(self->overlay), key, &value, &record)
                 : KV_ABSENT;
    kv_value_deinit(&value);
    if (rc || record.lease == 0) {
        return rc < 0 ? rc : 0;
    }
    enum { OVERDUE_MS = 1 };
    rc = mvcc_lease_grant_until(self, record.lease, ttl_s, OVERDUE_MS);
    *granted = rc == 0 ? record.lease : 0;
    mvcc_key_attached(&self->key, record.lease, key);
    overlay_put(self->overlay, buf_slice(&self->key), slice(NULL, 0));
    return rc < 0 ? rc : mvcc_load_write(self);
}

void mvcc_load_drop_lease(mvcc_t *self, int64_t id)
{
    mvcc_key_lease(&self->key, id);
    overlay_delete(self->overlay, buf_slice(&self->key));
    self->leases -= self->knows_leases;
}

int mvcc_load_end(mvcc_t *self, int64_t revision, int64_t compacted)
{
    assert(compacted <= revision);
    self->next_sub = 0;
    mvcc_entry_end(self);
    self->head.revision = revision;
    self->head.compacted = compacted;
    int rc = mvcc_commit(self);
    rc = rc ? rc : MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        size_t removed = 0;
        rc = mvcc_compact_step(self, COMPACT_ROWS, &removed);
    }
    return rc;
}

/* ---- a store that is in use ---- */

int mvcc_load_raise_revision(mvcc_t *self, int64_t revision)
{
    assert(!self->in_entry && !self->head.is_partial && revision > self->head.revision);
    self->head.revision = self->head.compacted = revision;
    return mvcc_commit(self);
}

int mvcc_load_live_change(mvcc_t *self, const mvcc_load_change_t *change)
{
    assert(self->in_entry && self->next_sub == 0 && change->main >= self->head.revision);
    /* A reader that has seen only a part of this revision must not put what it finds into the index. */
    mvcc_index_remove(overlay_reader(self->overlay), change->key, change->main + 1);
    /* etcd does not record when, why or by whom a key was changed. */
    self->time_ms = 0;
    self->author = (mvcc_author_t){0};
    self->removal = (removal_t){.cause = REMOVAL_UNKNOWN};
    mvcc_collect_t mode = self->changes.mode;
    self->changes.mode = MVCC_COLLECT_NOTHING;
    int rc = write_change(self, change, true);
    self->changes.mode = mode;
    self->head.revision = change->main;
    self->next_sub = 0;
    return rc;
}

void mvcc_load_live_revisions(mvcc_t *self, int64_t revision, int64_t compacted)
{
    assert(self->in_entry && revision >= self->head.revision);
    compacted = compacted < revision ? compacted : revision;
    self->head.revision = revision;
    if (compacted > 0 && compacted > self->head.compacted) {
        self->head.compacted = compacted;
    }
}
