/* kv_leveldb_gaps: merges the key ranges in which iterators waste their time.
 *
 * A gap is a run of deleted and overwritten rows between two live ones. A LevelDB iterator has no upper bound, so even
 * a read of an empty range steps over the rest of its gap, which can have millions of rows. LevelDB does not report
 * that work, and the merge that reclaims disk space may never become due. So iterators report their slow moves. Once
 * these have taken about as long as a merge, a thread examines the place of the last one, and merges it if it is a
 * gap. Time only decides when tables are merged, and never what a read returns. */
#include <assert.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "store/kv/kv_leveldb_private.h"

enum {
    WASTE_US_MIN = 100000, /* the smallest merge takes about this long, because it syncs files */
    DELAY_US_MAX =
        2000000, /* so that one slow merge does not leave the next gap in place for long */
    KEY_BYTES_PER_US = 500 /* LevelDB copies and verifies live keys at least this fast */
};

static void copy_key(const leveldb_iterator_t *it, buf_t *out)
{
    size_t len = 0;
    const char *key = leveldb_iter_key(it, &len);
    buf_clear(out);
    buf_append(out, key, len);
}

/* Sets *from to the last live key before `to`, and returns whether a gap follows it. A move is also slow if it waits
 * for the disk or a core, so this measures CPU time, on blocks that it has just read. Errors are left to readers. */
static bool find_gap(const store_t *self, slice_t to, buf_t *from)
{
    leveldb_iterator_t *it = leveldb_create_iterator(self->db, self->latest.options);
    leveldb_iter_seek(it, (const char *)to.data, to.len);
    (leveldb_iter_valid(it) ? leveldb_iter_prev : leveldb_iter_seek_to_last)(it);
    if (leveldb_iter_valid(it)) {
        copy_key(it, from);
        leveldb_iter_seek(it, (const char *)from->data, from->len); /* turning around is slow too */
    }
    uint64_t began_us = clock_thread_cpu_us();
    (leveldb_iter_valid(it) ? leveldb_iter_next : leveldb_iter_seek_to_first)(it);
    uint64_t move_us = clock_thread_cpu_us() - began_us;
    leveldb_iter_destroy(it);
    return move_us >= STORE_SLOW_MOVE_US + (from->len + to.len) / KEY_BYTES_PER_US;
}

static void *merge_gap(void *context)
{
    store_t *self = context;
    store_gaps_t *gaps = &self->gaps;
    slice_t to = gaps->end.len ? buf_slice(&gaps->end) : store_end_of_all();
    buf_t from = {0};
    uint64_t began_us = clock_monotonic_us();
    if (find_gap(self, to, &from)) {
        int rc = store_merge_between(self, buf_slice(&from), to);
        if (rc < 0) {
            atomic_store(&self->reclaim_error, rc);
        }
        uint64_t merge_us = clock_monotonic_us() - began_us;
        bool has_helped = rc == 0 && !atomic_load(&self->is_closing) && !find_gap(self, to, &from);
        gaps->delay_us = has_helped ? earlier(merge_us, DELAY_US_MAX) : DELAY_US_MAX;
    }
    buf_deinit(&from);
    buf_deinit(&gaps->end);
    gaps->wasted_us = 0;
    atomic_store(&gaps->is_busy, false);
    return NULL;
}

void store_gaps_end(store_t *self)
{
    if (self->gaps.has_thread) {
        int error = pthread_join(self->gaps.thread, NULL);
        assert(error == 0);
        self->gaps.has_thread = false;
    }
}

void store_gaps_note(store_t *self, const leveldb_iterator_t *it, uint64_t move_us)
{
    store_gaps_t *gaps = &self->gaps;
    if (self->mirror || pthread_mutex_trylock(&gaps->lock) != 0) {
        return;
    }
    if (!atomic_load(&gaps->is_busy) &&
        (gaps->wasted_us += move_us) >= WASTE_US_MIN + gaps->delay_us) {
        store_gaps_end(self);
        if (leveldb_iter_valid(it)) {
            copy_key(it, &gaps->end);
        }
        atomic_store(&gaps->is_busy, true);
        gaps->thread = thread_start("merge-gap", merge_gap, self);
        gaps->has_thread = true;
    }
    pthread_mutex_unlock(&gaps->lock);
}
