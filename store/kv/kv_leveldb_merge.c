/* kv_leveldb_merge: compacts LevelDB's tables manually, to reclaim the space of deleted rows. This is called a merge
 * here, because "compaction" means discarding MVCC history.
 *
 * LevelDB compacts only key ranges that receive writes, so elsewhere a deleted row and its tombstone can stay forever.
 * leveldb_compact_range removes them, but switches memtables first. Tables must not refer to unsynced rows of the
 * record log, so nothing may be written between that sync and the switch, and only a new log file reveals the switch.
 * The call therefore runs in a separate thread while this one blocks writers, for about as long as a flush does.
 *
 * The call cannot be interrupted and delays LevelDB's automatic compactions, so it gets one key range (a part) at a
 * time. It also keeps running as long as new tables overlap its range. To limit that, memtables may grow larger during
 * a merge, and the last part ends at the key that was last when the merge began, which excludes later ascending
 * writes. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "store/kv/kv_budget.h"
#include "store/kv/kv_leveldb_private.h"

enum {
    PART_BYTES = 32 << 20,       /* takes up to about a second */
    GARBAGE_BYTES_MIN = 4 << 20, /* less garbage is not worth a merge */
    SMALL_PART_BYTES = 4 << 20,  /* while a part has to borrow from the disk's reserve */
    BOUNDARY_BYTES = 256,        /* keys with a common prefix of this length stay in one part */
    POLL_NS = 50000
};

static const char past_all_keys[] = "\xff\xff\xff\xff\xff\xff\xff\xff";

slice_t store_end_of_all(void)
{
    return slice(past_all_keys, sizeof past_all_keys - 1);
}

/* Estimates the size on disk of a key range. */
static uint64_t bytes_between(const store_t *self, slice_t from, slice_t to)
{
    const char *start = (const char *)from.data;
    const char *limit = (const char *)to.data;
    uint64_t bytes = 0;
    leveldb_approximate_sizes(self->db, 1, &start, &from.len, &limit, &to.len, &bytes);
    return bytes;
}

bool store_wants_merge(const store_t *self)
{
    if (kv_long_keys_need_merge(&self->kv, self->memory)) {
        return true;
    }
    return self->deleted_bytes >= GARBAGE_BYTES_MIN &&
           self->deleted_bytes >= bytes_between(self, slice("", 0), store_end_of_all()) / 2;
}

/* ---- parts ---- */

/* A merge also rewrites the tables that overlap the ends of its part. */
static uint64_t space_for(uint64_t part_bytes)
{
    return 2 * part_bytes;
}

static bool has_space(const store_t *self, uint64_t part_bytes)
{
    return disk_space_leaves_half(disk_space_of(self->path), space_for(part_bytes));
}

/* Returns the greatest last byte for *end that keeps the range from `from` within `part_bytes`. */
static uint8_t next_byte(const store_t *self, slice_t from, uint64_t part_bytes, buf_t *end)
{
    unsigned low = 0;
    unsigned high = UINT8_MAX;
    while (low < high) {
        unsigned middle = (low + high + 1) / 2;
        end->data[end->len - 1] = (uint8_t)middle;
        if (bytes_between(self, from, buf_slice(end)) <= part_bytes) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return (uint8_t)low;
}

/* Finds the end of the part that starts at `from`. Returns false if the rest, up to `last`, is the final part. */
static bool find_end(const store_t *self, slice_t from, slice_t last, buf_t *end)
{
    bool has_spare = disk_space_spare(disk_space_of(self->path)) >= space_for(PART_BYTES);
    uint64_t part_bytes = has_spare ? PART_BYTES : SMALL_PART_BYTES;
    buf_clear(end);
    if (bytes_between(self, from, last) <= part_bytes) {
        return false;
    }
    do {
        buf_append(end, "", 1);
        end->data[end->len - 1] = next_byte(self, from, part_bytes, end);
    } while (end->len < BOUNDARY_BYTES &&
             bytes_between(self, from, buf_slice(end)) < part_bytes / 2);
    return slice_compare(buf_slice(end), from) > 0 && slice_compare(buf_slice(end), last) < 0;
}

/* Approximates the last key in any table, including deleted keys. The result is empty if the tables are. */
static void find_last(const store_t *self, buf_t *last)
{
    buf_clear(last);
    while (last->len < BOUNDARY_BYTES &&
           bytes_between(self, buf_slice(last), store_end_of_all()) > 0) {
        buf_append(last, "", 1);
        unsigned low = 0;
        unsigned high = UINT8_MAX;
        while (low < high) { /* find the greatest byte with data at or after it */
            unsigned middle = (low + high + 1) / 2;
            last->data[last->len - 1] = (uint8_t)middle;
            if (bytes_between(self, buf_slice(last), store_end_of_all()) > 0) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        last->data[last->len - 1] = (uint8_t)low;
    }
}

/* ---- one part ---- */

typedef struct {
    store_t *store;
    slice_t from, to;
    atomic_bool is_done;
} merge_part_t;

static void *merge_part(void *context)
{
    merge_part_t *part = context;
    leveldb_compact_range(part->store->db, (const char *)part->from.data, part->from.len,
                          (const char *)part->to.data, part->to.len);
    atomic_store(&part->is_done, true);
    return NULL;
}

static int newest_log(store_t *self, uint64_t *number)
{
    store_files_t files = {0};
    char *text = NULL;
    int rc = store_dir_list(self->path, &files, &text);
    *number = files.newest_log;
    if (rc < 0) {
        kv_fail(&self->kv, text);
    }
    free(text);
    return rc;
}

/* Waits until LevelDB has switched memtables. The caller holds the write lock. If there is no descriptor for a new log,
 * LevelDB compacts without switching, and this waits for the compaction instead. */
static int wait_for_switch(store_t *self, merge_part_t *part, uint64_t log)
{
    uint64_t newest = log;
    bool is_done = false;
    int rc = 0;
    while (newest <= log && !is_done) { /* also after an error: no write may precede the switch */
        nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        is_done = atomic_load(&part->is_done);
        rc = rc < 0 ? rc : newest_log(self, &newest);
    }
    if (newest > log) {
        /* The log appears before LevelDB releases its mutex, for which this waits. */
        (void)store_property(self, "leveldb.num-files-at-level0");
        store_memtable_switched(self);
    }
    return rc < 0 ? rc : 0;
}

static int begin_part(store_t *self, merge_part_t *part, pthread_t *thread, bool *has_thread)
{
    char *text = NULL;
    uint64_t log = 0;
    store_lock_writes(self);
    int rc = store_records_sync(self, &text);
    rc = rc ? rc : newest_log(self, &log);
    if (rc == 0) {
        store_prepare_switch(self);
        *has_thread = pthread_create(thread, NULL, merge_part, part) == 0;
        self->is_merging = *has_thread;
        rc = *has_thread ? wait_for_switch(self, part, log) : KV_NO_SPACE;
        store_gate_open(&self->gate);
    }
    store_unlock_writes(self);
    free(text);
    return rc == KV_LATER ? KV_NO_SPACE : rc;
}

/* Returns 0, KV_NO_SPACE or < 0. */
static int merge_one(store_t *self, merge_part_t *part)
{
    if (!has_space(self, bytes_between(self, part->from, part->to))) {
        return KV_NO_SPACE;
    }
    int rc = store_flush(&self->kv); /* so that the next switch does not have to wait */
    if (rc) {
        return rc < 0 ? rc : KV_NO_SPACE;
    }
    pthread_t thread;
    bool has_thread = false;
    rc = begin_part(self, part, &thread, &has_thread);
    if (has_thread) {
        int error = pthread_join(thread, NULL);
        assert(error == 0);
    }
    store_lock_writes(self);
    self->is_merging = false;
    int background = store_background_error(self);
    store_unlock_writes(self);
    return background < 0 ? background : rc;
}

/* Long bounds are shortened, because LevelDB writes them to its LOG file. */
int store_merge_between(store_t *self, slice_t first, slice_t last)
{
    buf_t from = {0};
    buf_t to = {0};
    buf_t end = {0};
    buf_append(&from, first.data, first.len < BOUNDARY_BYTES ? first.len : BOUNDARY_BYTES);
    buf_append(&end, last.data, last.len < BOUNDARY_BYTES ? last.len : BOUNDARY_BYTES);
    if (last.len >= BOUNDARY_BYTES) {
        buf_append(&end, past_all_keys, sizeof past_all_keys - 1);
    }
    int rc = 0;
    bool has_more = true;
    while (rc == 0 && has_more && !atomic_load(&self->is_closing)) {
        has_more = find_end(self, buf_slice(&from), buf_slice(&end), &to);
        merge_part_t part = {
            .store = self, .from = buf_slice(&from), .to = buf_slice(has_more ? &to : &end)};
        pthread_mutex_lock(&self->merge_turn_lock);
        pthread_mutex_lock(&self->merge_lock);
        pthread_mutex_unlock(&self->merge_turn_lock);
        rc = merge_one(self, &part);
        pthread_mutex_unlock(&self->merge_lock);
        buf_clear(&from);
        buf_append(&from, to.data, to.len);
    }
    buf_deinit(&from);
    buf_deinit(&to);
    buf_deinit(&end);
    return rc;
}

int store_merge(store_t *self)
{
    uint64_t bytes = bytes_between(self, slice("", 0), store_end_of_all());
    if (!has_space(self, bytes < SMALL_PART_BYTES ? bytes : SMALL_PART_BYTES)) {
        return KV_NO_SPACE; /* the merge stays due */
    }
    store_lock_writes(self);
    self->deleted_bytes = 0;
    size_t deleted_cost = atomic_load(&self->kv.long_keys.deleted);
    store_unlock_writes(self);
    buf_t last = {0};
    int rc = store_flush(&self->kv);
    rc = rc > 0 ? KV_NO_SPACE : rc;
    find_last(self, &last);
    if (rc == 0 && last.len > 0) {
        rc = store_merge_between(self, slice("", 0), buf_slice(&last));
    }
    atomic_fetch_sub(&self->kv.long_keys.deleted, rc == 0 ? deleted_cost : 0);
    buf_deinit(&last);
    return rc;
}
