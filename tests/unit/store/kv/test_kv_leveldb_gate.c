/* A thread that asks first never blocks on a switch of memtables, and never keeps one from happening.
 *
 * The switch is held where a hung disk would hold it: the next log file exists already, and this process has a lease
 * on it, so LevelDB's open() waits with its mutex locked. */
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/xalloc.h"
#include "store/kv/kv_group.h"
#include "store/kv/kv_leveldb_private.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { BUFFER_BYTES = 16384, READERS = 3 };

FIXTURE(tmpdir_set_up, tmpdir_tear_down)

static void put(kv_t *kv, size_t bytes)
{
    static const uint8_t value[2 * BUFFER_BYTES];
    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("A"), slice(value, bytes));
    if (kv_write(kv, batch) != 0) {
        abort(); /* other threads must not use cmocka */
    }
    kv_batch_destroy(&batch);
}

/* Its next write switches memtables. */
static kv_t *open_full(void)
{
    char *error = NULL;
    kv_t *kv = NULL;
    kv_leveldb_cfg_t cfg = {.path = tmpdir, .write_buffer_bytes = BUFFER_BYTES};
    assert_int_equal(kv_leveldb_open(&kv, &cfg, &error), 0);
    put(kv, BUFFER_BYTES + 1);
    return kv;
}

static uint64_t newest_log(void)
{
    char *error = NULL;
    store_files_t files;
    assert_int_equal(store_dir_list(tmpdir, &files, &error), 0);
    return files.newest_log;
}

/* Returns a descriptor. Until it is closed, LevelDB blocks when it creates that file. */
static int block_file(uint64_t number, const char *suffix)
{
    char *path = xasprintf("%s/%06" PRIu64 ".%s", tmpdir, number, suffix);
    int fd = open(path, O_RDONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    free(path);
    assert_int_equal(fcntl(fd, F_SETSIG, SIGURG), 0); /* which is ignored */
    assert_int_equal(fcntl(fd, F_SETLEASE, F_RDLCK), 0);
    return fd;
}

static void wait_until_blocked(int fd)
{
    while (fcntl(fd, F_GETLEASE) == F_RDLCK) {
        sched_yield();
    }
}

static void *write_once(void *kv)
{
    put(kv, 1);
    return NULL;
}

static bool can_read(kv_t *kv)
{
    bool is_open = kv_begin_reads(kv, 0);
    if (is_open) {
        kv_end_reads(kv);
    }
    return is_open;
}

static void wait_until_closed(kv_t *kv)
{
    while (can_read(kv)) {
        sched_yield();
    }
}

static void *iterate(void *snapshot)
{
    kv_iter_t *iter = kv_iter_new(kv_snapshot_reader(snapshot));
    kv_iter_destroy(&iter);
    return NULL;
}

TEST(a_hung_switch_refuses_readers_and_blocks_no_cleanup)
{
    kv_t *kv = open_full();
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    kv_iter_t *iter = kv_iter_new(kv_snapshot_reader(snapshot));
    kv_group_begin(kv);
    kv_snapshot_t *proxies[] = {kv_snapshot_new(kv), kv_snapshot_new(kv)};
    kv_iter_t *proxy_iter = kv_iter_new(kv_snapshot_reader(proxies[0]));
    int fd = block_file(newest_log() + 1, "log");
    pthread_t writer = thread_start("writer", write_once, kv);
    wait_until_blocked(fd);
    pthread_t reader =
        thread_start("reader", iterate, proxies[1]); /* blocks with the group's lock */

    assert_false(kv_begin_reads(kv, 20000));
    kv_iter_destroy(&iter);
    kv_iter_destroy(&proxy_iter);
    kv_snapshot_destroy(&snapshot);
    kv_snapshot_destroy(&proxies[0]);
    assert_false(can_read(kv)); /* the kernel has not ended the lease meanwhile */

    close(fd);
    assert_true(kv_begin_reads(kv, UINT64_MAX));
    kv_end_reads(kv);
    assert_int_equal(pthread_join(writer, NULL) | pthread_join(reader, NULL), 0);
    kv_snapshot_destroy(&proxies[1]);
    kv_close(&kv);
}

TEST(a_switch_waits_for_a_reader_and_admits_no_other)
{
    kv_t *kv = open_full();
    int fd = block_file(newest_log() + 1, "log");
    assert_true(kv_begin_reads(kv, 0));
    pthread_t writer = thread_start("writer", write_once, kv);
    wait_until_closed(kv);
    assert_false(kv_begin_reads(kv, 20000));
    assert_true(kv_size_bytes(kv) > BUFFER_BYTES);
    assert_int_equal(fcntl(fd, F_GETLEASE), F_RDLCK);
    kv_end_reads(kv);
    wait_until_blocked(fd);
    close(fd);
    assert_int_equal(pthread_join(writer, NULL), 0);
    kv_close(&kv);
}

static void *write_twice(void *kv)
{
    put(kv, BUFFER_BYTES + 1);
    put(kv, 1);
    return NULL;
}

static off_t log_bytes(uint64_t number)
{
    char *path = xasprintf("%s/%06" PRIu64 ".log", tmpdir, number);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    off_t bytes = lseek(fd, 0, SEEK_END);
    close(fd);
    free(path);
    return bytes;
}

/* The switch that waits polls LevelDB with empty writes, which make the log grow. */
TEST(reads_continue_while_a_switch_waits_for_the_previous_table)
{
    enum { POLLS_BYTES = 4096 }; /* more polls than precede the first look at the MANIFEST */
    kv_t *kv = open_full();
    uint64_t log = newest_log() + 1;
    int fd = block_file(log + 1, "ldb");
    pthread_t writer = thread_start("writer", write_twice, kv);
    wait_until_blocked(fd);
    while (log_bytes(log) < BUFFER_BYTES + POLLS_BYTES) {
        usleep(1000);
    }
    assert_true(can_read(kv));
    assert_int_equal(newest_log(), log);
    close(fd);
    assert_int_equal(pthread_join(writer, NULL), 0);
    assert_true(newest_log() > log);
    kv_close(&kv);
}

typedef struct {
    kv_t *kv;
    atomic_bool is_done;
} readers_t;

/* The readers overlap, and each takes the gate again at once. */
static void *read_always(void *context)
{
    readers_t *self = context;
    while (!self->is_done && kv_begin_reads(self->kv, UINT64_MAX)) {
        kv_snapshot_t *snapshot = kv_snapshot_new(self->kv);
        iterate(snapshot);
        kv_snapshot_destroy(&snapshot);
        usleep(100);
        kv_end_reads(self->kv);
    }
    return NULL;
}

TEST(busy_readers_starve_no_flush_and_no_merge)
{
    readers_t readers = {.kv = open_full()};
    pthread_t threads[READERS];
    for (size_t i = 0; i < READERS; i++) {
        threads[i] = thread_start("reader", read_always, &readers);
    }
    for (int i = 0; i < 5; i++) {
        put(readers.kv, BUFFER_BYTES + 1);
        assert_int_equal(kv_flush(readers.kv), 0);
    }
    assert_int_equal(store_merge((store_t *)readers.kv), 0);
    readers.is_done = true;
    for (size_t i = 0; i < READERS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    kv_close(&readers.kv);
}
