/* Restoring a data directory: what a starting member finds in it, and what a failed or killed restore leaves behind. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/data_dir/data_dir_reset.h"
#include "store/data_dir/generations.h"
#include "store/mvcc/write/mvcc_load.h"
#include "store/data_dir/restore.h"
#include "store/io/dir.h"
#include "store/wal/wal_dir.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"
#include "tests/support/wal_open.h"

#define OLD_SEGMENT "0000000000000007.wal"

typedef struct {
    char *root, *data, *wal;
    const char *refusal; /* the error that loading the store returns; NULL = none */
    bytes_t *configuration;
    const char *backup; /* if not NULL, restores replace an existing member with this backup */
} fixture_t;

static int set_up(void **state)
{
    fixture_t *self = xcalloc(1, sizeof *self);
    self->root = tmpdir_new_in_memory();
    self->data = xasprintf("%s/a/data", self->root);
    self->wal = xasprintf("%s/log", self->root);
    self->configuration = bytes_new("", 0);
    *state = self;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *self = *state;
    bytes_unref(&self->configuration);
    tmpdir_destroy(&self->root);
    free(self->data);
    free(self->wal);
    free(self);
    return 0;
}

static char *fill(void *context, kv_t *kv)
{
    const fixture_t *self = context;
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_load_begin(mvcc);
    mvcc_load_change_t put = {.main = 7, .key = slice_str("a"), .create_revision = 7, .version = 1};
    assert_int_equal(mvcc_load_change(mvcc, &put), 0);
    assert_int_equal(mvcc_load_end(mvcc, 9, -1), 0);
    mvcc_destroy(&mvcc);
    return self->refusal ? xstrdup(self->refusal) : NULL;
}

static char *restore(fixture_t *self, io_t *io, const char *wal_dir)
{
    const restore_cfg_t cfg = {.data_dir = self->data,
                               .wal_dir = wal_dir,
                               .identity = {.cluster_id = 1, .member_id = 2},
                               .configuration = self->configuration,
                               .fill = fill,
                               .context = self};
    if (!self->backup) {
        return restore_member(io, &cfg);
    }
    const data_dir_reset_cfg_t reset = {.name = "before",
                                        .restore = &cfg,
                                        .backup = slice_str(self->backup),
                                        .has_auth = &(bool){false}};
    const data_dir_cfg_t paths = {.path = self->data, .wal_path = wal_dir};
    data_dir_t *dir = NULL;
    char *error = NULL;
    char *aside = NULL;
    assert_int_equal(data_dir_lock(&dir, io, &paths, &error), 0);
    error = data_dir_reset(dir, &reset, &aside);
    free(aside);
    data_dir_close(&dir);
    return error;
}

/* Opens the directory as a starting member would, and checks its contents. */
static void expect_member(const fixture_t *self, const char *wal_dir)
{
    char *error = NULL;
    data_dir_t *dir = NULL;
    const data_dir_cfg_t cfg = {.path = self->data, .wal_path = wal_dir};
    assert_int_equal(data_dir_open(&dir, io_posix(), &cfg, &error), 0);
    assert_true(data_dir_is_limited(dir));
    wal_recovered_t log = {0};
    assert_int_equal(wal_open(io_posix(), data_dir_wal(dir), &log, &error), 0);
    assert_int_equal(log.identity.member_id, 2);
    generations_leveldb_cfg_t stores = {.dir = dir};
    generations_t *generations = generations_leveldb_new(&stores);
    shared_t *store = NULL;
    mvcc_head_t head;
    assert_int_equal(generations_open(generations, log.generation, &store, &error), 0);
    assert_int_equal(mvcc_head(kv_latest(shared_object(store)), &head), 0);
    assert_int_equal(head.revision, 9);
    assert_int_equal(head.applied_index, log.base_index);
    assert_int_equal(head.term, log.base_term);
    assert_int_equal(log.commit, log.base_index);
    shared_unref(&store);
    generations_destroy(&generations);
    wal_recovered_deinit(&log);
    data_dir_close(&dir);
}

static size_t count_names(const char *path)
{
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io_posix(), path, &names, &count);
    assert_true(rc == 0 || rc == -ENOENT);
    io_names_free(&names, count);
    return count;
}

FIXTURE(set_up, tear_down)

/* ---- killed at every step ---- */

/* The real file system, except that the process is killed after a given number of opens, renames, removals and
 * mkdirs. */
static struct {
    io_t io;
    io_ops_t ops;
    uint64_t left;
} mortal;

static void live(void)
{
    if (mortal.left-- == 0) {
        raise(SIGKILL);
    }
}

static int mortal_open(io_t *self, const char *path, unsigned flags, io_file_t **file_p)
{
    live();
    return io_posix()->ops->open(self, path, flags, file_p);
}

static int mortal_rename(io_t *self, const char *from, const char *to)
{
    live();
    return io_posix()->ops->rename(self, from, to);
}

static int mortal_remove(io_t *self, const char *path)
{
    live();
    return io_posix()->ops->remove(self, path);
}

static int mortal_make_dir(io_t *self, const char *path)
{
    live();
    return io_posix()->ops->make_dir(self, path);
}

/* Returns true if the restore finished before it was killed. */
static bool restore_killed_after(fixture_t *self, const char *wal_dir, uint64_t changes)
{
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        mortal.ops = *io_posix()->ops;
        mortal.ops.open = mortal_open;
        mortal.ops.rename = mortal_rename;
        mortal.ops.remove = mortal_remove;
        mortal.ops.make_dir = mortal_make_dir;
        mortal.io.ops = &mortal.ops;
        mortal.left = changes;
        _exit(restore(self, &mortal.io, wal_dir) ? 1 : 0);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) || WEXITSTATUS(status) == 0);
    return !WIFSIGNALED(status);
}

/* Repeats the restore and checks the result. This also runs in a child process, because LevelDB's background thread
 * does not survive a fork. Returns true if the first attempt had already completed the directory. */
static bool restore_again(fixture_t *self, const char *wal_dir)
{
    enum { IS_DONE = 41, WAS_DONE = 42 };
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        char *error = restore(self, io_posix(), wal_dir);
        expect_member(self, wal_dir);
        _exit(error ? WAS_DONE : IS_DONE);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_true(WEXITSTATUS(status) == IS_DONE || WEXITSTATUS(status) == WAS_DONE);
    return WEXITSTATUS(status) == WAS_DONE;
}

/* This test must run first, before this process has used LevelDB. */
TEST(a_killed_restore_is_complete_or_can_be_repeated)
{
    fixture_t *self = *state;
    size_t finished = 0; /* consecutive runs that were not killed; three WAL locations alternate */
    size_t complete = 0;
    for (uint64_t changes = 0; finished < 3; changes++) {
        if (changes % 3 == 2) { /* the WAL directory may be inside the data directory */
            free(self->wal);
            self->wal = xasprintf("%s/log", self->data);
        }
        const char *wal_dir = changes % 3 ? self->wal : NULL;
        bool is_done = restore_killed_after(self, wal_dir, changes);
        finished = is_done ? finished + 1 : 0;
        complete += restore_again(self, wal_dir) && !is_done;
        tmpdir_destroy(&self->root);
        free(self->data);
        free(self->wal);
        self->root = tmpdir_new_in_memory();
        self->data = xasprintf("%s/a/data", self->root);
        self->wal = xasprintf("%s/log", self->root);
    }
    assert_true(complete > 0); /* some runs were killed during the final cleanup */
}

static bool has_file(const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    bool yes = dir_has_file(io_posix(), path);
    free(path);
    return yes;
}

static bool may_start(const fixture_t *self, const char *wal_dir)
{
    const data_dir_cfg_t paths = {.path = self->data, .wal_path = wal_dir};
    data_dir_t *dir = NULL;
    char *error = NULL;
    assert_int_equal(data_dir_lock(&dir, io_posix(), &paths, &error), 0);
    error = data_dir_check_reset(dir);
    bool yes = !error;
    free(error);
    data_dir_close(&dir);
    return yes;
}

/* The old member's files are stand-ins, which count as damaged. */
static void create_old_member(const fixture_t *self, const char *wal_dir)
{
    const data_dir_cfg_t paths = {.path = self->data, .wal_path = wal_dir};
    data_dir_t *dir = NULL;
    char *error = NULL;
    assert_int_equal(data_dir_open(&dir, io_posix(), &paths, &error), 0);
    assert_int_equal(dir_create_file(io_posix(), data_dir_store(dir), "old", &error), 0);
    assert_int_equal(dir_create_file(io_posix(), data_dir_wal(dir), OLD_SEGMENT, &error), 0);
    data_dir_close(&dir);
}

TEST(a_killed_replacement_keeps_the_old_data_together_and_never_starts_a_mixture)
{
    bool is_done = false;
    for (uint64_t changes = 0; !is_done; changes++) {
        tear_down(state);
        set_up(state);
        fixture_t *self = *state;
        const char *wal_dir = changes % 2 ? self->wal : NULL;
        self->backup = "backup";
        create_old_member(self, wal_dir);
        is_done = restore_killed_after(self, wal_dir, changes);
        bool is_old =
            has_file(self->data, "member/store/1/old") &&
            (has_file(self->data, "member/wal/" OLD_SEGMENT) || has_file(self->wal, OLD_SEGMENT));
        bool is_new = may_start(self, wal_dir) && !is_old;
        assert_int_equal(restore_again(self, wal_dir), is_new);
        assert_true(may_start(self, wal_dir));
        assert_true(has_file(self->data, "member/UNCONFIRMED"));
        assert_true(has_file(self->data, "member/EARLIER_CLUSTER"));
        assert_true(has_file(self->data, "before/member/store/1/old"));
        assert_true(wal_dir ? has_file(wal_dir, "before/" OLD_SEGMENT)
                            : has_file(self->data, "before/member/wal/" OLD_SEGMENT));
    }
}

/* ---- in this process ---- */

TEST(a_member_can_start_from_the_restored_directory)
{
    fixture_t *self = *state;
    for (int apart = 0; apart < 2; apart++) {
        const char *wal_dir = apart ? self->wal : NULL;
        assert_null(restore(self, io_posix(), wal_dir));
        expect_member(self, wal_dir);
        assert_int_equal(count_names(self->data), 1);
        free(self->data);
        self->data = xasprintf("%s/b", self->root);
    }
}

static void expect_error(char *error, const char *what, const char *path, const char *end)
{
    char *expected = xasprintf("%s%s%s", what, path, end);
    assert_non_null(error);
    assert_string_equal(error, expected);
    free(expected);
    free(error);
}

TEST(a_directory_with_something_in_it_is_left_alone)
{
    fixture_t *self = *state;
    char *inside = xasprintf("%s/something", self->wal);
    assert_int_equal(io_make_dir(io_posix(), self->wal), 0);
    assert_int_equal(io_make_dir(io_posix(), inside), 0);
    expect_error(restore(self, io_posix(), self->wal), "wal-dir \"", self->wal, "\" exists");
    assert_int_equal(count_names(self->wal), 1);
    assert_int_equal(count_names(self->data), 0);
    free(self->data);
    self->data = xstrdup(self->wal);
    expect_error(restore(self, io_posix(), NULL), "data-dir \"", self->data,
                 "\" not empty or could not be read");
    assert_int_equal(count_names(self->data), 1);
    free(inside);
}

TEST(an_empty_wal_directory_is_used_and_survives_a_failure)
{
    fixture_t *self = *state;
    char *inside = xasprintf("%s/lost+found", self->wal);
    assert_int_equal(io_make_dir(io_posix(), self->wal), 0);
    assert_int_equal(io_make_dir(io_posix(), inside), 0);
    self->refusal = "no";
    expect_error(restore(self, io_posix(), self->wal), "no", "", "");
    assert_int_equal(count_names(self->wal), 2); /* and LOCK */
    self->refusal = NULL;
    assert_null(restore(self, io_posix(), self->wal));
    expect_member(self, self->wal);
    free(inside);
}

TEST(a_failed_restore_leaves_nothing_behind)
{
    fixture_t *self = *state;
    self->refusal = "no";
    for (int apart = 0; apart < 2; apart++) {
        expect_error(restore(self, io_posix(), apart ? self->wal : NULL), "no", "", "");
        assert_int_equal(count_names(self->data), 0);
        assert_int_equal(count_names(self->wal), 0);
    }
    self->refusal = NULL;
    assert_null(restore(self, io_posix(), NULL));
    expect_member(self, NULL);
}
