/* Compaction of damaged history. A store on disk and an undamaged twin in memory get the same writes. */
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/write/mvcc_sweep.h"
#include "store/record_log/record_log_format.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { DISK, TWIN, STORES, KEYS = 6, SEEDS = 60 };

typedef struct {
    char *dir;
    uint64_t file_bytes;
    kv_t *kv[STORES];
    mvcc_t *mvcc[STORES];
    uint64_t index;
    prng_t prng;
} rig_t;

static void open_disk(rig_t *self)
{
    const kv_leveldb_cfg_t cfg = {.path = self->dir, .record_file_bytes = self->file_bytes};
    char *error = NULL;
    if (kv_leveldb_open(&self->kv[DISK], &cfg, &error)) {
        fail_msg("%s", error);
    }
    assert_int_equal(mvcc_new(&self->mvcc[DISK], self->kv[DISK], &error), 0);
    mvcc_collect_changes(self->mvcc[DISK], false);
}

static void restart(rig_t *self)
{
    assert_int_equal(kv_flush(self->kv[DISK]), 0);
    mvcc_destroy(&self->mvcc[DISK]);
    kv_close(&self->kv[DISK]);
    open_disk(self);
}

static rig_t rig_new(uint64_t seed, uint64_t file_bytes)
{
    rig_t self = {.dir = tmpdir_new_in_memory(), .file_bytes = file_bytes, .prng = {seed}};
    char *error = NULL;
    open_disk(&self);
    self.kv[TWIN] = kv_memory_new();
    assert_int_equal(mvcc_new(&self.mvcc[TWIN], self.kv[TWIN], &error), 0);
    return self;
}

static void rig_deinit(rig_t *self)
{
    for (int i = 0; i < STORES; i++) {
        mvcc_destroy(&self->mvcc[i]);
        kv_close(&self->kv[i]);
    }
    tmpdir_destroy(&self->dir);
}

/* One entry. A lower-case letter puts that key, an upper-case one deletes it, '^' raises the feature level. */
static void apply(rig_t *self, const char *changes, int64_t compact)
{
    self->index++;
    for (int i = 0; i < STORES; i++) {
        mvcc_t *mvcc = self->mvcc[i];
        mvcc_entry_begin(mvcc, self->index, 1, 0);
        for (const char *change = changes; *change; change++) {
            char key = (char)(*change | 0x20);
            const mvcc_put_t put = {.key = slice(&key, 1), .value = slice_str("a value")};
            const mvcc_interval_t interval = {.key = put.key};
            bool existed = false;
            int64_t deleted = 0;
            if (*change == '^') {
                mvcc_raise_level(mvcc, FEATURE_LEVEL);
            } else {
                assert_int_equal(key == *change
                                     ? mvcc_put(mvcc, &put, NULL, &existed)
                                     : mvcc_delete_range(mvcc, &interval, &deleted, NULL),
                                 0);
            }
        }
        assert_int_equal(compact ? mvcc_compact(mvcc, compact) : 0, 0);
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
    }
}

static void write_randomly(rig_t *self, int entries)
{
    for (int i = 0; i < entries; i++) {
        char changes[4] = "";
        for (uint64_t j = 0, count = 1 + prng_below(&self->prng, 3); j < count; j++) {
            /* Key 'a' is rarely deleted, so that it reaches the version that leaves a signpost. */
            uint64_t key = prng_below(&self->prng, 2) ? 0 : prng_below(&self->prng, KEYS);
            changes[j] = (char)((prng_below(&self->prng, key ? 3 : 150) ? 'a' : 'A') + key);
        }
        apply(self, changes, 0);
    }
}

static int64_t revision(const rig_t *self)
{
    return mvcc_current(self->mvcc[TWIN])->revision;
}

/* Flips a bit in one of every `one_in` rows of the revisions from `first` to `last`. Returns how many. */
static size_t damage(rig_t *self, int64_t first, int64_t last, uint64_t one_in)
{
    char *pattern = xasprintf("%s/records-*", self->dir);
    glob_t files;
    size_t count = 0;
    assert_int_equal(glob(pattern, 0, NULL, &files), 0);
    for (size_t i = 0; i < files.gl_pathc; i++) {
        int fd = open(files.gl_pathv[i], O_RDWR);
        size_t size = (size_t)lseek(fd, 0, SEEK_END);
        uint8_t *data = xmalloc(size);
        assert_int_equal(pread(fd, data, size, 0), size);
        for (size_t offset = 0; offset < size; offset += 8) {
            record_position_t at;
            slice_t value;
            if (record_row_read(data, offset, size, &at, &value) && (int64_t)at.main >= first &&
                (int64_t)at.main <= last && prng_below(&self->prng, one_in) == 0) {
                size_t byte = offset + prng_below(&self->prng, RECORD_ROW_HEADER + value.len);
                uint8_t flipped = data[byte] ^ (uint8_t)(1u << prng_below(&self->prng, 8));
                assert_int_equal(pwrite(fd, &flipped, 1, (off_t)byte), 1);
                count++;
            }
        }
        free(data);
        close(fd);
    }
    globfree(&files);
    free(pattern);
    return count;
}

/* Runs the background work of both stores. One step in `disturbance` is followed by a write or a restart. */
static void finish_compaction(rig_t *self, uint64_t disturbance)
{
    int restarts = 0;
    for (int i = 0; i < STORES; i++) {
        while (mvcc_compact_pending(self->mvcc[i])) {
            size_t removed = 0;
            int rc = mvcc_compact_step(self->mvcc[i], 1 + prng_below(&self->prng, 40), &removed);
            assert_true(rc == 0 || rc == MVCC_MORE_WORK);
            if (i == DISK && disturbance && prng_below(&self->prng, disturbance) == 0) {
                apply(self, "b", 0);
                if (self->file_bytes && restarts++ < 3) {
                    restart(self);
                }
            }
        }
    }
}

static void assert_equal_stores(const rig_t *self)
{
    kv_iter_t *disk = mvcc_column_iter(kv_latest(self->kv[DISK]), 1);
    kv_iter_t *twin = mvcc_column_iter(kv_latest(self->kv[TWIN]), 1);
    for (; twin->ops->valid(twin); twin->ops->next(twin), disk->ops->next(disk)) {
        assert_true(disk->ops->valid(disk));
        assert_true(slice_equal(disk->ops->key(disk), twin->ops->key(twin)));
        assert_true(slice_equal(disk->ops->value(disk), twin->ops->value(twin)));
    }
    assert_false(disk->ops->valid(disk));
    assert_int_equal(disk->ops->error(disk), 0);
    kv_iter_destroy(&disk);
    kv_iter_destroy(&twin);
}

TEST(compacting_damaged_history_leaves_the_same_rows_as_compacting_intact_history)
{
    size_t damaged = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        /* With the default file size, the damage is in the file that is still growing. */
        rig_t rig = rig_new(seed, seed % 3 ? 2048 : 0);
        write_randomly(&rig, seed % 2 ? 20 : 0); /* in the first layout */
        apply(&rig, "^", 0);
        write_randomly(&rig, 150);
        int64_t last_damaged = revision(&rig);
        apply(&rig, "abcdef", 0);
        for (int i = 0; i < 40; i++) {
            apply(&rig, "b", 0);
        }
        damaged += damage(&rig, 1, last_damaged, 1 + prng_below(&rig.prng, seed % 4 ? 30 : 3));
        apply(&rig, "", 2 + (int64_t)prng_below(&rig.prng, (uint64_t)last_damaged - 2));
        finish_compaction(&rig, 20);
        apply(&rig, "", revision(&rig));
        finish_compaction(&rig, 20);
        assert_equal_stores(&rig);
        restart(&rig);
        kv_defragment(rig.kv[DISK]);
        while (kv_defragmented(rig.kv[DISK]) == KV_LATER) {
        }
        assert_int_equal(kv_defragmented(rig.kv[DISK]), 0);
        assert_equal_stores(&rig);
        rig_deinit(&rig);
    }
    assert_true(damaged > SEEDS);
}

TEST(a_key_stays_deleted_when_its_deletion_is_damaged)
{
    rig_t rig = rig_new(1, 0);
    apply(&rig, "^a", 0);
    apply(&rig, "A", 0);
    apply(&rig, "b", 0);
    assert_int_equal(damage(&rig, 3, 3, 1), 1);
    apply(&rig, "", 4);
    finish_compaction(&rig, 0);
    assert_equal_stores(&rig);
    assert_int_equal(mvcc_compact_take_damaged(rig.mvcc[DISK]), 1);
    assert_int_equal(mvcc_compact_take_damaged(rig.mvcc[DISK]), 0);
    rig_deinit(&rig);
}

TEST(a_damaged_current_value_stays_an_error)
{
    rig_t rig = rig_new(1, 0);
    apply(&rig, "^a", 0);
    apply(&rig, "a", 0);
    apply(&rig, "b", 0);
    assert_int_equal(damage(&rig, 3, 3, 1), 1);
    apply(&rig, "", 4);
    finish_compaction(&rig, 0);
    restart(&rig);
    kv_value_t value;
    mvcc_record_t record;
    assert_int_equal(mvcc_get(kv_latest(rig.kv[DISK]), slice_str("a"), &value, &record),
                     KV_ECORRUPT);
    apply(&rig, "a", 0);
    apply(&rig, "", 5);
    finish_compaction(&rig, 0);
    assert_equal_stores(&rig);
    rig_deinit(&rig);
}
