/* Corrects the counts and records unverified keys, block by block. An unverified key is written no later than the
 * correction of the count that made it suspect, so the repair can be interrupted at any point. */
#include "store/migrate/unverified.h"
#include "store/migrate/legacy_repair_private.h"

typedef struct {
    size_t unattached; /* keys that have a lease but no `attached` row */
} block_suspects_t;

/* Only resurrected keys, and keys written over resurrected ones, can lack their `attached` row. No such key was
 * counted. */
static int is_unattached(legacy_repair_t *self, slice_t key, const mvcc_record_t *record, bool *yes)
{
    *yes = false;
    if (!record->lease) {
        return 0;
    }
    kv_value_t value = {0};
    mvcc_key_attached(&self->scratch, record->lease, key);
    int rc = kv_get(kv_latest(self->kv), buf_slice(&self->scratch), &value);
    kv_value_deinit(&value);
    *yes = rc == KV_ABSENT;
    return rc == KV_ABSENT ? 0 : rc;
}

static void mark_unverified(legacy_repair_t *self, slice_t stored, const mvcc_record_t *record)
{
    unverified_marker_key(&self->scratch, stored);
    buf_clear(&self->value);
    buf_varint(&self->value, (uint64_t)record->mod_revision);
    buf_varint(&self->value, (uint64_t)record->sub);
    kv_batch_put(self->batch, buf_slice(&self->scratch), buf_slice(&self->value));
    self->result.unverified++;
    legacy_report(self, LEGACY_KEY_UNVERIFIED, mvcc_after_prefix(stored));
}

/* Visits the block's live keys, starting at `first`. If `only_unattached` is NULL, counts the unattached keys in
 * *suspects. Otherwise records the keys that may have been resurrected: all of them, or only the unattached ones. */
static int walk_block(legacy_repair_t *self, slice_t first, const count_block_t *block,
                      block_suspects_t *suspects, const bool *only_unattached)
{
    kv_iter_t *iter = kv_iter_new(kv_latest(self->kv));
    mvcc_key_latest(&self->scratch, first);
    iter->ops->seek(iter, buf_slice(&self->scratch));
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < block->found && mvcc_iter_in_column(iter, COLUMN_LATEST);
         i++) {
        mvcc_record_t record;
        slice_t key = mvcc_after_prefix(iter->ops->key(iter));
        bool unattached = false;
        rc = mvcc_record_parse(iter->ops->value(iter), &record);
        rc = rc ? rc : is_unattached(self, key, &record, &unattached);
        if (rc == 0 && !only_unattached) {
            suspects->unattached += unattached;
        } else if (rc == 0 && legacy_may_be_resurrected(self, &record) &&
                   (unattached || !*only_unattached)) {
            mark_unverified(self, iter->ops->key(iter), &record);
        }
        iter->ops->next(iter);
    }
    rc = rc ? rc : mvcc_iter_error(iter);
    kv_iter_destroy(&iter);
    self->rows_left -= self->rows_left < block->found ? self->rows_left : block->found;
    return rc;
}

/* If the unattached keys account for the block's whole surplus, the other keys were counted and are not suspect. */
static int mark_block(legacy_repair_t *self, slice_t first, const count_block_t *block)
{
    block_suspects_t suspects = {0};
    int rc = walk_block(self, first, block, &suspects, NULL);
    bool only_unattached = block->found > block->stored_count &&
                           suspects.unattached == block->found - block->stored_count;
    return rc ? rc : walk_block(self, first, block, NULL, &only_unattached);
}

/* Returns the correct count of a block, including the following blocks whose counts were resurrected. */
static uint64_t found_from(const legacy_repair_t *self, size_t at)
{
    uint64_t found = self->blocks[at].found;
    for (size_t i = at + 1; i < self->block_count && self->blocks[i].is_resurrected; i++) {
        found += self->blocks[i].found;
    }
    return found;
}

static int repair_count(legacy_repair_t *self, slice_t stored)
{
    const count_block_t *block = &self->blocks[self->next_block];
    int rc = block->is_suspect ? mark_block(self, mvcc_after_prefix(stored), block) : 0;
    if (block->is_resurrected) {
        kv_batch_delete(self->batch, stored);
        self->result.others++;
        return rc;
    }
    uint64_t found = found_from(self, self->next_block);
    if (found != block->stored_count) {
        buf_clear(&self->value);
        buf_varint(&self->value, found);
        kv_batch_put(self->batch, stored, buf_slice(&self->value));
        self->result.others++;
    }
    return rc;
}

int legacy_repair_counts(legacy_repair_t *self)
{
    kv_iter_t *iter = legacy_iter(self, &self->from, COLUMN_COUNT);
    int rc = 0;
    while (rc == 0 && self->next_block < self->block_count &&
           mvcc_iter_in_column(iter, COLUMN_COUNT)) {
        if (self->rows_left == 0) {
            rc = MVCC_MORE_WORK;
            break;
        }
        self->rows_left--;
        rc = repair_count(self, iter->ops->key(iter));
        self->next_block++;
        iter->ops->next(iter);
    }
    int failed = legacy_iter_end(&iter, &self->from);
    return failed ? failed : rc;
}

/* Records unconfirmed leases as unverified, because a deleted lease leaves no other trace in the store. A resurrected
 * lease expires again eventually, but the other members may refute it sooner. */
int legacy_mark_leases(legacy_repair_t *self)
{
    for (; self->next_lease < self->lease_count; self->next_lease++) {
        const legacy_lease_t *lease = &self->leases[self->next_lease];
        if (lease->is_confirmed) {
            continue;
        }
        if (self->rows_left == 0) {
            return MVCC_MORE_WORK;
        }
        self->rows_left--;
        mvcc_key_lease(&self->value, lease->id);
        unverified_marker_key(&self->scratch, buf_slice(&self->value));
        kv_batch_put(self->batch, buf_slice(&self->scratch), slice("\0\0", 2));
    }
    return 0;
}
