#include <string.h>

#include "server/storage/recover_locks.h"
#include "store/mvcc/write/mvcc_load.h"
#include "tests/support/test.h"

/* Returns whether a recovery compacts the history. The keys, oldest first, have lease IDs of one digit. */
static bool compacts(const char *const *keys, size_t count)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_load_begin(mvcc);
    for (size_t i = 0; i < count; i++) {
        int64_t granted = 0;
        mvcc_load_change_t put = {.main = (int64_t)i + 2,
                                  .key = slice_str(keys[i]),
                                  .create_revision = (int64_t)i + 2,
                                  .version = 1,
                                  .lease = strchr(keys[i], '/')[1] - '0'};
        assert_int_equal(mvcc_load_change(mvcc, &put), 0);
        assert_int_equal(mvcc_load_attach(mvcc, put.key, 60, &granted), 0);
    }
    assert_int_equal(mvcc_load_end(mvcc, (int64_t)count + 1, -1), 0);
    entries_t entries = {0};
    uint64_t ended = 0;
    assert_int_equal(recover_locks_entries(kv_latest(kv), 1, &entries, &ended), 0);
    assert_int_equal(ended, count);
    bool has_compaction = entries.count > 2 * count; /* each key has a deletion and a revocation */
    entries_deinit(&entries);
    mvcc_destroy(&mvcc);
    kv_close(&kv);
    return has_compaction;
}

#define COMPACTS(...)                                                                              \
    compacts((const char *[]){__VA_ARGS__}, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))

TEST(only_a_waiter_costs_the_history)
{
    assert_false(COMPACTS("a/1", "b/2"));
    assert_true(COMPACTS("a/1", "a/2"));
    assert_true(COMPACTS("a/2", "a/1"));
}

TEST(the_marker_of_a_cron_job_is_no_waiter)
{
    assert_false(COMPACTS("a/1.cron"));
    assert_false(COMPACTS("a/1", "a/2.cron"));
    assert_false(COMPACTS("a/2", "a/1.cron"));
}

TEST(a_key_behind_a_cron_job_or_its_marker_is_a_waiter)
{
    assert_true(COMPACTS("a/1.cron", "a/2"));
    assert_true(COMPACTS("a/2.cron", "a/1"));
    assert_true(COMPACTS("a/1", "a/2.cron", "a/3"));
    assert_true(COMPACTS("a/2", "a/3", "a/1.cron"));
}
