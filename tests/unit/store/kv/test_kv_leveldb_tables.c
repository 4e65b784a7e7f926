/* kv_leveldb_tables: a store with more tables than LevelDB keeps open. It opens the others by name for each read. */
#include <dirent.h>
#include <dlfcn.h>
#include <leveldb/c.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/resource.h>
#include <unistd.h>

#include "store/kv/kv.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

/* LevelDB maps 1,000 tables and may take a fifth of the descriptors. */
enum { TABLES = 1100, DESCRIPTORS = 100, KEPT_OPEN = 1000 + DESCRIPTORS / 5 };

static bool next_get_finds_nothing;

/* Can simulate LevelDB's result for a table that fails to open. */
char *leveldb_get(leveldb_t *db, const leveldb_readoptions_t *options, const char *key,
                  size_t keylen, size_t *vallen, char **errptr)
{
    if (next_get_finds_nothing) {
        next_get_finds_nothing = false;
        *vallen = 0;
        return NULL;
    }
    __typeof__(leveldb_get) *real;
    void *symbol = dlsym(RTLD_NEXT, "leveldb_get");
    memcpy(&real, &symbol, sizeof real);
    return real(db, options, key, keylen, vallen, errptr);
}

static slice_t key_of(int number, char name[16])
{
    return slice(name, (size_t)snprintf(name, 16, "%05d", number));
}

/* Tables that do not overlap are never merged while they are small. */
static void write_tables(kv_t *kv)
{
    kv_batch_t *batch = kv_batch_new(kv);
    for (int i = 0; i < TABLES; i++) {
        char name[16];
        kv_batch_put(batch, key_of(i, name), slice("value", 5));
        assert_int_equal(kv_write(kv, batch), 0);
        assert_int_equal(kv_flush(kv), 0);
    }
    kv_batch_destroy(&batch);
}

static int remove_tables(const char *path)
{
    int count = 0;
    DIR *dir = opendir(path);
    assert_non_null(dir);
    for (const struct dirent *entry = readdir(dir); entry; entry = readdir(dir)) {
        if (strstr(entry->d_name, ".ldb")) {
            assert_int_equal(unlinkat(dirfd(dir), entry->d_name, 0), 0);
            count++;
        }
    }
    assert_int_equal(closedir(dir), 0);
    return count;
}

TEST(a_table_that_is_not_kept_open_is_missed)
{
    char *path = tmpdir_new_in_memory();
    kv_leveldb_cfg_t cfg = {.path = path, .open_tables = KEPT_OPEN};
    kv_t *kv = NULL;
    char *error = NULL;
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    write_tables(kv);
    assert_int_equal(remove_tables(path), TABLES);
    assert_int_equal(kv_flush(kv), 0); /* it counts the tables again */
    int failed = 0;
    for (int i = 0; i < TABLES; i++) {
        char name[16];
        kv_value_t value = {0};
        int rc = kv_get(kv_latest(kv), key_of(i, name), &value);
        assert_true(rc == 0 || (rc < 0 && strstr(kv_error(kv), ".ldb")));
        kv_value_deinit(&value);
        failed += rc < 0;
    }
    assert_int_equal(failed, TABLES - KEPT_OPEN);
    assert_int_equal(kv_damage(kv), DAMAGE_FILES);
    kv_close(&kv);
    tmpdir_destroy(&path);
}

TEST(a_failed_write_is_not_damage)
{
    char *path = tmpdir_new_in_memory();
    kv_t *kv = NULL;
    char *error = NULL;
    assert_int_equal(kv_leveldb_open(&kv, &(kv_leveldb_cfg_t){.path = path}, &error), 0);
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("key"), slice_str("value"));
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    assert_true(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){1, before.rlim_max}), 0);
    int rc = kv_write(kv, batch);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(rc, KV_EIO);
    assert_int_equal(kv_damage(kv), DAMAGE_NONE);
    kv_batch_destroy(&batch);
    kv_close(&kv);
    tmpdir_destroy(&path);
}

/* A get can fail to open a removed table while another thread, which opened it earlier, is about to cache it. */
TEST(a_key_is_found_if_its_table_is_opened_just_after_the_get)
{
    char *path = tmpdir_new_in_memory();
    kv_leveldb_cfg_t cfg = {.path = path, .open_tables = KEPT_OPEN};
    kv_t *kv = NULL;
    char *error = NULL;
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    write_tables(kv);
    char name[16];
    kv_value_t value = {0};
    next_get_finds_nothing = true;
    assert_int_equal(kv_get(kv_latest(kv), key_of(7, name), &value), 0);
    assert_false(next_get_finds_nothing);
    assert_int_equal(value.len, 5);
    assert_memory_equal(value.data, "value", 5);
    kv_value_deinit(&value);
    assert_int_equal(kv_get(kv_latest(kv), slice("00007x", 6), &value), KV_ABSENT);
    kv_close(&kv);
    tmpdir_destroy(&path);
}

int main(void)
{
    /* LevelDB reads the limit once, when it is first used. */
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return 1;
    }
    limit.rlim_cur = DESCRIPTORS;
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return 1;
    }
    return test_run(NULL, NULL);
}
