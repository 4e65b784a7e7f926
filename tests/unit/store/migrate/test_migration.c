/* The first start on a store without the migration marker. The store is copied and repaired, keeps its generation
 * number, and is left alone by the next start. The findings are logged, and an interrupted copy is resumed. */
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "messages/version.h"
#include "store/data_dir/generations.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

typedef struct {
    char *top;
    data_dir_t *dir;
    generations_t *generations;
    shared_t *store;
    unsigned copied, resurrected; /* counts of log lines */
} member_t;

static void on_log(void *context, bool is_warning, const char *text, const log_field_t *fields)
{
    member_t *self = context;
    self->copied += strstr(text, "one-time copy") != NULL;
    if (strstr(text, "was deleted again")) {
        assert_true(is_warning);
        assert_string_equal(fields[0].name, "key");
        assert_true(slice_equal(slice(fields[0].data, fields[0].number), slice_str("lock")));
        assert_int_equal(fields[1].type, LOG_FIELD_END);
        self->resurrected++;
    }
}

static void open_dir(member_t *self)
{
    char *error = NULL;
    data_dir_cfg_t cfg = {.path = self->top};
    assert_int_equal(data_dir_open(&self->dir, io_posix(), &cfg, &error), 0);
}

static void start(member_t *self)
{
    char *error = NULL;
    open_dir(self);
    generations_leveldb_cfg_t cfg = {.dir = self->dir, .migration = {.log = on_log, .context = self}};
    self->generations = generations_leveldb_new(&cfg);
    if (generations_open(self->generations, 0, &self->store, &error) != 0) {
        fail_msg("%s", error);
    }
}

static void stop(member_t *self)
{
    assert_int_equal(kv_flush(shared_object(self->store)), 0);
    shared_unref(&self->store);
    generations_destroy(&self->generations);
    data_dir_close(&self->dir);
}

/* 0.1.0 removes the marker at startup. */
static void remove_marker(const member_t *self)
{
    char *path = xasprintf("%s/member/store/1/sound.log", self->top);
    assert_int_equal(unlink(path), 0);
    free(path);
}

static void put(mvcc_t *mvcc, const char *key)
{
    bool existed = false;
    mvcc_put_t change = {.key = slice_str(key), .value = slice_str("v")};
    mvcc_entry_begin(mvcc, mvcc_current(mvcc)->applied_index + 1, 1, 0);
    assert_int_equal(mvcc_put(mvcc, &change, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
}

/* Deletes "lock" and resurrects it. */
static void damage(kv_t *kv)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    int64_t deleted = 0;
    mvcc_interval_t lock = {.key = slice_str("lock")};
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    put(mvcc, "a");
    put(mvcc, "lock");
    kv_value_t row = {0};
    assert_int_equal(kv_get(kv_latest(kv), slice_str("Klock"), &row), 0);
    mvcc_entry_begin(mvcc, mvcc_current(mvcc)->applied_index + 1, 1, 0);
    assert_int_equal(mvcc_delete_range(mvcc, &lock, &deleted, NULL), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("Klock"), kv_value_slice(&row));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
    kv_value_deinit(&row);
}

static bool has_key(const member_t *self, const char *stored)
{
    kv_value_t row = {0};
    int rc = kv_get(kv_latest(shared_object(self->store)), slice_str(stored), &row);
    kv_value_deinit(&row);
    return rc == 0;
}

static void make_old(member_t *self)
{
    *self = (member_t){.top = tmpdir_new()};
    start(self);
    assert_int_equal(self->copied, 0); /* an empty store needs no migration */
    damage(shared_object(self->store));
    stop(self);
    remove_marker(self);
}

TEST(the_first_start_migrates_the_store)
{
    member_t self;
    make_old(&self);
    for (int i = 0; i < 2; i++) {
        start(&self);
        assert_int_equal(self.copied, 1);
        assert_int_equal(self.resurrected, 1);
        assert_true(has_key(&self, "Ka"));
        assert_false(has_key(&self, "Klock"));
        assert_int_equal(generations_current(self.generations), 1);
        stop(&self);
    }
    remove_marker(&self); /* the old version has run again */
    start(&self);
    assert_int_equal(self.copied, 2);
    stop(&self);
    tmpdir_destroy(&self.top);
}

static size_t count_rows(const member_t *self)
{
    size_t rows = 0;
    kv_iter_t *iter = kv_iter_new(kv_latest(shared_object(self->store)));
    for (iter->ops->seek(iter, slice(NULL, 0)); iter->ops->valid(iter); iter->ops->next(iter)) {
        rows++;
    }
    assert_int_equal(iter->ops->error(iter), 0);
    kv_iter_destroy(&iter);
    return rows;
}

/* An operator's cleanup of *.log files removes the marker. The repair must not run then, because at this feature level
 * compaction keeps the records of live keys in the log. */
TEST(a_store_with_a_feature_level_loses_nothing)
{
    member_t self = {.top = tmpdir_new()};
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    size_t removed = 0;
    start(&self);
    assert_int_equal(mvcc_new(&mvcc, shared_object(self.store), &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    mvcc_raise_level(mvcc, FEATURE_LEVEL);
    mvcc_entry_end(mvcc);
    put(mvcc, "a");
    put(mvcc, "b");
    put(mvcc, "b");
    mvcc_entry_begin(mvcc, mvcc_current(mvcc)->applied_index + 1, 1, 0);
    assert_int_equal(mvcc_compact(mvcc, mvcc_current(mvcc)->revision), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    assert_int_equal(mvcc_compact_step(mvcc, SIZE_MAX, &removed), 0);
    mvcc_destroy(&mvcc);
    size_t rows = count_rows(&self);
    stop(&self);
    remove_marker(&self);
    start(&self);
    assert_int_equal(self.copied, 1);
    assert_int_equal(count_rows(&self), rows);
    stop(&self);
    tmpdir_destroy(&self.top);
}

/* The copy already holds the first rows. One has a value that the original lacks, which shows that the copy was
 * resumed. */
TEST(an_interrupted_copy_is_resumed)
{
    member_t self;
    make_old(&self);
    char *error = NULL;
    char *path = NULL;
    kv_t *kv = NULL;
    open_dir(&self);
    assert_int_equal(migration_dir_begin_copy(data_dir_migration(self.dir), &path, &error), 0);
    kv_leveldb_cfg_t cfg = {.path = path};
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice("C\0", 2), slice("\1", 1));
    kv_batch_put(batch, slice("Ka", 2), slice("\0\x10\2\x18\2\x20\1\x2a\1n", 10));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);
    assert_int_equal(kv_flush(kv), 0);
    kv_close(&kv);
    free(path);
    data_dir_close(&self.dir);
    start(&self);
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(
        mvcc_get(kv_latest(shared_object(self.store)), slice_str("a"), &value, &record), 0);
    assert_true(slice_equal(record.value, slice_str("n")));
    kv_value_deinit(&value);
    assert_true(has_key(&self, "Mhead"));
    stop(&self);
    tmpdir_destroy(&self.top);
}
