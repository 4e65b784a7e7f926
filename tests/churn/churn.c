/* churn: a differential test of mvcc on real LevelDB, under constant merging, against mvcc on the in-memory store.
 *
 * The workload has random transactions of puts and deletes, leases, compactions, snapshots that stay open across
 * merges, and restarts that fall back to the last flush. Periodically both stores must hold the same rows in all
 * columns, and each pair of open snapshots must still agree.
 *
 *     churn [--seed N] [--entries N] [--level-2-from ENTRY] [--lockstep] [--until-different]
 *
 * Keys are long and values short, so each table holds few rows and many keys lie on table boundaries, which is where
 * merges have gone wrong before.
 *
 * - --level-2-from: the entry that raises the feature level to 2, after which records go to the record log (default
 *   5000).
 * - --lockstep: waits for LevelDB's background work after each batch, so that a seed always gives the same merges.
 * - --until-different: for planted bugs. The run succeeds only if it finds a difference. */
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/tmpdir.h"

enum {
    KEYS = 100000,
    KEY_BYTES = 300,
    LEASES = 40,
    CHANGES_MAX = 16,     /* per entry */
    SPAN_ENTRIES = 20,    /* written as one batch */
    HISTORY = 300,        /* revisions that a compaction keeps */
    COMPACT_EVERY = 150,  /* entries */
    COMPARE_EVERY = 3000, /* entries */
    READERS = 3,          /* each stays open for up to READER_ENTRIES */
    READER_ENTRIES = 9000,
    RESTART_CHANCE = 400, /* a restart follows one in this many spans */
    RECORD_FILE_BYTES = 256 << 10,
    /* With LevelDB's minimum of 64 KiB, merges would rewrite the same 10 MB over and over. */
    WRITE_BUFFER =
        512 << 10,
};

static uint64_t level_2_entry; /* from this entry on, records go to the record log */

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
} test_store_t;

typedef struct {
    kv_snapshot_t *snapshots[2];
    uint64_t until; /* the entry from which it may be closed */
} snapshot_pair_t;

typedef struct {
    test_store_t disk, memory;
    char *path;
    uint64_t seed;
    uint64_t entries; /* applied so far */
    prng_t prng;      /* for decisions outside entries */
    snapshot_pair_t readers[READERS];
    uint64_t comparisons, restarts, rows, replayed;
    bool wants_difference, in_lockstep;
} churn_t;

static void check(const test_store_t *side, int rc, const char *what)
{
    if (rc < 0) {
        (void)fprintf(stderr, "churn: %s: %d %s\n", what, rc, kv_error(side->kv));
        exit(2);
    }
}

/* ---- entries: each is derived from the seed and its index, so that it can be replayed ---- */

static slice_t make_key(prng_t *prng, char *key)
{
    (void)memset(key, '.', KEY_BYTES);
    int len = snprintf(key, KEY_BYTES, "%05" PRIu64, prng_below(prng, KEYS));
    key[len] = '.';
    return slice(key, KEY_BYTES);
}

static void change(const test_store_t *side, prng_t *prng)
{
    char key[KEY_BYTES];
    char value[16] = "a short value";
    uint64_t what = prng_below(prng, 100);
    int64_t lease = what < 10 ? 1 + (int64_t)prng_below(prng, LEASES) : 0;
    if (what < 55) {
        mvcc_put_t put = {.key = make_key(prng, key),
                          .value = slice(value, prng_below(prng, sizeof value)),
                          .lease = lease};
        bool existed = false;
        if (mvcc_put_check(side->mvcc, &put) != 0) {
            put.lease = 0;
        }
        check(side, mvcc_put(side->mvcc, &put, NULL, &existed), "put");
        return;
    }
    mvcc_interval_t one = {.key = make_key(prng, key)};
    int64_t deleted = 0;
    check(side, mvcc_delete_range(side->mvcc, &one, &deleted, NULL), "delete");
}

static void apply(const test_store_t *side, uint64_t seed, uint64_t index)
{
    prng_t prng = {.state = seed ^ (index * 0x9e3779b97f4a7c15u)};
    (void)prng_next(&prng);
    mvcc_entry_begin(side->mvcc, index, 1, 0);
    if (index == level_2_entry) {
        mvcc_raise_level(side->mvcc, 2);
    }
    int64_t lease = 1 + (int64_t)prng_below(&prng, LEASES);
    if (index % COMPACT_EVERY == 0) {
        check(side, mvcc_compact(side->mvcc, mvcc_current(side->mvcc)->revision - HISTORY),
              "compact");
    } else if (prng_below(&prng, 20) == 0 && mvcc_lease_grant(side->mvcc, lease, 60) == 0) {
        /* the grant is the whole entry */
    } else if (prng_below(&prng, 20) == 0) {
        check(side, mvcc_lease_revoke(side->mvcc, lease), "revoke");
    } else {
        for (uint64_t i = prng_below(&prng, CHANGES_MAX) + 1; i > 0; i--) {
            change(side, &prng);
        }
    }
    mvcc_entry_end(side->mvcc);
}

static void commit(const test_store_t *side)
{
    size_t count = 0;
    size_t removed = 0;
    mvcc_change_t *changes = mvcc_changes_take(side->mvcc, &count);
    for (size_t i = 0; i < count; i++) {
        bytes_unref(&changes[i].kv);
        bytes_unref(&changes[i].prev_kv);
    }
    free(changes);
    check(side, mvcc_commit(side->mvcc), "commit");
    check(side, mvcc_compact_step(side->mvcc, 1000, &removed), "compaction");
}

static void finish_compaction(const test_store_t *side)
{
    size_t removed = 0;
    while (mvcc_compact_pending(side->mvcc)) {
        check(side, mvcc_compact_step(side->mvcc, 1000, &removed), "compaction");
    }
}

/* ---- lockstep ---- */

/* Returns true if a thread is running, runnable or waiting for the disk. `path` is its stat file in /proc. */
static bool is_busy(const char *path)
{
    char text[128] = "";
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false; /* it has exited */
    }
    ssize_t len = read(fd, text, sizeof text - 1);
    close(fd);
    const char *name_end = len > 0 ? strrchr(text, ')') : NULL;
    return name_end && name_end[2] != 'S';
}

static bool other_threads_sleep(void)
{
    glob_t threads = {0};
    size_t busy = 0;
    (void)glob("/proc/self/task/*/stat", GLOB_NOSORT, NULL, &threads);
    for (size_t i = 0; i < threads.gl_pathc; i++) {
        busy += is_busy(threads.gl_pathv[i]);
    }
    globfree(&threads);
    return busy <= 1;
}

/* LevelDB has no call that waits for its merges. Two consecutive idle checks are needed, because one can miss work that
 * is passing from one thread to another. */
static void wait_for_background(const churn_t *self)
{
    for (int quiet = 0; self->in_lockstep && quiet < 2;) {
        if (other_threads_sleep()) {
            quiet++;
        } else {
            quiet = 0;
            usleep(500);
        }
    }
}

/* ---- the LevelDB store ---- */

static void open_disk(churn_t *self)
{
    kv_leveldb_cfg_t cfg = {.path = self->path,
                            .record_file_bytes = RECORD_FILE_BYTES,
                            .write_buffer_bytes = WRITE_BUFFER};
    char *error = NULL;
    if (kv_leveldb_open(&self->disk.kv, &cfg, &error) != 0 ||
        mvcc_new(&self->disk.mvcc, self->disk.kv, &error) != 0) {
        (void)fprintf(stderr, "churn: %s\n", error);
        exit(2);
    }
}

/* Reopens the store and replays the unflushed entries, as recovery from the WAL would. No snapshot may be open. */
static void restart(churn_t *self)
{
    mvcc_destroy(&self->disk.mvcc);
    kv_close(&self->disk.kv);
    open_disk(self);
    wait_for_background(self);
    uint64_t index = mvcc_current(self->disk.mvcc)->applied_index;
    self->replayed += self->entries - index;
    while (index < self->entries) {
        apply(&self->disk, self->seed, ++index);
        if (index % SPAN_ENTRIES == 0 || index == self->entries) {
            commit(&self->disk);
            wait_for_background(self);
        }
    }
    self->restarts++;
}

/* ---- comparing ---- */

static void show_key(const char *where, const kv_iter_t *iter)
{
    slice_t key = iter->ops->valid(iter) ? iter->ops->key(iter) : slice("end", 3);
    (void)fprintf(stderr, "  %s: ", where);
    for (size_t i = 0; i < key.len && i < 24; i++) {
        (void)fprintf(stderr, key.data[i] >= ' ' && key.data[i] < 0x7f ? "%c" : "\\x%02x",
                      key.data[i]);
    }
    (void)fprintf(stderr, "%s\n", key.len > 24 ? "..." : "");
}

static bool is_same_row(const kv_iter_t *a, const kv_iter_t *b)
{
    return slice_equal(a->ops->key(a), b->ops->key(b)) &&
           slice_equal(a->ops->value(a), b->ops->value(b));
}

/* Compares all rows, by iterating over both stores. */
static bool rows_are_same(churn_t *self, const kv_reader_t *disk, const kv_reader_t *memory)
{
    kv_iter_t *a = kv_iter_new(disk);
    kv_iter_t *b = kv_iter_new(memory);
    a->ops->seek(a, slice(NULL, 0));
    b->ops->seek(b, slice(NULL, 0));
    while (a->ops->valid(a) && b->ops->valid(b) && is_same_row(a, b)) {
        a->ops->next(a);
        b->ops->next(b);
        self->rows++;
    }
    check(&self->disk, a->ops->error(a), "read");
    bool same = !a->ops->valid(a) && !b->ops->valid(b);
    if (!same) {
        (void)fprintf(stderr, "churn: after %" PRIu64 " entries the stores differ\n",
                      self->entries);
        show_key("disk", a);
        show_key("memory", b);
    }
    kv_iter_destroy(&a);
    kv_iter_destroy(&b);
    return same;
}

/* Compares point lookups of random keys. */
static bool gets_are_same(churn_t *self, const kv_reader_t *disk, const kv_reader_t *memory)
{
    for (int i = 0; i < 200; i++) {
        char name[KEY_BYTES];
        buf_t key = {0};
        buf_byte(&key, 'K');
        slice_t user = make_key(&self->prng, name);
        buf_append(&key, user.data, user.len);
        kv_value_t a = {0};
        kv_value_t b = {0};
        int found = kv_get(disk, buf_slice(&key), &a);
        check(&self->disk, found, "get");
        bool same = found == kv_get(memory, buf_slice(&key), &b) &&
                    slice_equal(kv_value_slice(&a), kv_value_slice(&b));
        kv_value_deinit(&a);
        kv_value_deinit(&b);
        buf_deinit(&key);
        if (!same) {
            (void)fprintf(stderr, "churn: after %" PRIu64 " entries a get differs: %.5s\n",
                          self->entries, name);
            return false;
        }
    }
    return true;
}

static bool readers_are_same(churn_t *self, const kv_reader_t *disk, const kv_reader_t *memory)
{
    return gets_are_same(self, disk, memory) && rows_are_same(self, disk, memory);
}

static bool close_reader(churn_t *self, snapshot_pair_t *reader)
{
    bool same = true;
    if (reader->snapshots[0]) {
        same = readers_are_same(self, kv_snapshot_reader(reader->snapshots[0]),
                                kv_snapshot_reader(reader->snapshots[1]));
        kv_snapshot_destroy(&reader->snapshots[0]);
        kv_snapshot_destroy(&reader->snapshots[1]);
    }
    return same;
}

/* No compaction may be pending, so that both stores hold the same rows. */
static void open_reader(churn_t *self, snapshot_pair_t *reader)
{
    reader->snapshots[0] = kv_snapshot_new(self->disk.kv);
    reader->snapshots[1] = kv_snapshot_new(self->memory.kv);
    reader->until = self->entries + prng_below(&self->prng, READER_ENTRIES);
}

static bool compare(churn_t *self)
{
    finish_compaction(&self->disk);
    finish_compaction(&self->memory);
    wait_for_background(self);
    self->comparisons++;
    bool same = readers_are_same(self, kv_latest(self->disk.kv), kv_latest(self->memory.kv));
    /* Sometimes no snapshot is open, which lets merges drop deletion markers. */
    for (size_t i = 0; same && i < READERS;
         i++) {
        snapshot_pair_t *reader = &self->readers[i];
        if (!reader->snapshots[0] && prng_below(&self->prng, 2)) {
            open_reader(self, reader);
        } else if (self->entries >= reader->until) {
            same = close_reader(self, reader);
        }
    }
    return same;
}

/* ---- the run ---- */

static uint64_t seconds(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec;
}

static bool run(churn_t *self, uint64_t entries)
{
    while (self->entries < entries) {
        uint64_t index = ++self->entries;
        apply(&self->disk, self->seed, index);
        apply(&self->memory, self->seed, index);
        if (index % SPAN_ENTRIES == 0) {
            wait_for_background(self); /* reads can start a merge, too */
            commit(&self->disk);
            commit(&self->memory);
            wait_for_background(self);
            if (prng_below(&self->prng, RESTART_CHANCE) == 0) {
                for (size_t i = 0; i < READERS; i++) {
                    if (!close_reader(self, &self->readers[i])) {
                        return false;
                    }
                }
                restart(self);
            }
        }
        if (index % COMPARE_EVERY == 0 && !compare(self)) {
            return false;
        }
    }
    return true;
}

static void clean_up(churn_t *self)
{
    for (size_t i = 0; i < READERS; i++) {
        kv_snapshot_destroy(&self->readers[i].snapshots[0]);
        kv_snapshot_destroy(&self->readers[i].snapshots[1]);
    }
    mvcc_destroy(&self->disk.mvcc);
    mvcc_destroy(&self->memory.mvcc);
    kv_close(&self->disk.kv);
    kv_close(&self->memory.kv);
    tmpdir_destroy(&self->path);
}

static uint64_t number_option(int argc, char **argv, const char *name, uint64_t fallback)
{
    for (int i = 1; i + 1 < argc; i++) {
        if (strcmp(argv[i], name) == 0) {
            return strtoull(argv[i + 1], NULL, 10);
        }
    }
    return fallback;
}

int main(int argc, char **argv)
{
    churn_t self = {.seed = number_option(argc, argv, "--seed", 1), .path = tmpdir_new()};
    for (int i = 1; i < argc; i++) {
        self.wants_difference = self.wants_difference || strcmp(argv[i], "--until-different") == 0;
        self.in_lockstep = self.in_lockstep || strcmp(argv[i], "--lockstep") == 0;
    }
    self.prng.state = ~self.seed;
    level_2_entry = number_option(argc, argv, "--level-2-from", 5000);
    self.memory.kv = kv_memory_new();
    char *error = NULL;
    if (mvcc_new(&self.memory.mvcc, self.memory.kv, &error) != 0) {
        (void)fprintf(stderr, "churn: %s\n", error);
        return 2;
    }
    open_disk(&self);
    uint64_t begin = seconds();
    bool same = run(&self, number_option(argc, argv, "--entries", 40000));
    printf("COUNT: %" PRIu64 " entries in %" PRIu64 " s, %" PRIu64 " comparisons of %" PRIu64
           " rows in all, %" PRIu64 " restarts (%" PRIu64 " entries again): %s\n",
           self.entries, seconds() - begin, self.comparisons, self.rows, self.restarts,
           self.replayed, same ? "no difference" : "different");
    clean_up(&self);
    return same == !self.wants_difference ? 0 : 1;
}
