/* store_faults: makes each system call of the store fail in turn, on real LevelDB, and checks that no data that was
 * reported as flushed is lost.
 *
 *     store_faults [--part NAME] [--call FUNCTION] [--file TEXT] [--slow] [--every N] [--seed N] [--finds]
 *
 * For each scenario in `parts`, each failure mode and each n, a child process starts up like the product and uses the
 * store as the applier and the keeper do. Its n-th call fails. It continues or stops as the product would, and exits
 * without closing anything. Unsynced data is then discarded.
 *
 * A second process must be able to start from what is left. It must find an exact prefix of the batches, including
 * every batch that a successful flush covered. A scenario ends after three consecutive runs without an n-th call,
 * because the background work varies slightly from run to run.
 *
 * --every N tries only every N-th call, and --seed shifts that selection. --call tries only the calls of one function,
 * and --file only those on files whose path contains TEXT. --slow simulates a slow disk, on which flushes happen during
 * merges. --finds is for planted bugs: the run succeeds only if it finds a violation. */
#include <getopt.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/big_endian.h"
#include "base/xalloc.h"
#include "store/data_dir/generations.h"
#include "tests/faults/calls.h"
#include "tests/support/tmpdir.h"

enum { KEYS = 40, PUTS = 6, ROWS = 8, VALUE_MAX = 1200, RECORD_FILE_BYTES = 4096 };
enum { DEFERRALS_MAX = 4, MERGE_FLUSHES_MAX = 20, MISSES_MAX = 3 };

/* Shared with the parent. */
typedef struct {
    calls_t calls;
    uint32_t written; /* batches passed to the store; the last one may have failed */
    uint32_t flushed; /* batches covered by a successful flush */
    uint32_t deferred; /* flushes that returned KV_LATER */
    uint64_t marked;  /* the generation that the WAL would name */
    bool stopped;     /* the member stopped because of an error */
    char violation[500];    /* the violation that was found; "" = none */
} run_t;

typedef struct {
    run_t *run;
    const char *path;
    data_dir_t *dir;
    generations_t *generations;
    shared_t *store;
} member_t;

static void __attribute__((format(printf, 2, 3), noreturn)) fail_run(run_t *run, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(run->violation, sizeof run->violation, format, args);
    va_end(args);
    calls_exit(1);
}

/* ---- what is written ---- */

/* Each batch puts some keys, and every third one deletes a key. `by` is the last batch that put each key, or 0 if the
 * key is absent. */
typedef struct {
    uint32_t by[KEYS];
} content_t;

static uint32_t put_key(uint32_t number, uint32_t i)
{
    return (number * 7 + i * 5) % KEYS;
}

static uint32_t deleted_key(uint32_t number)
{
    return number % 3 == 0 ? number * 11 % KEYS : KEYS;
}

static content_t content_after(uint32_t number)
{
    content_t content = {{0}};
    for (uint32_t batch = 1; batch <= number; batch++) {
        for (uint32_t i = 0; i < PUTS; i++) {
            content.by[put_key(batch, i)] = batch;
        }
        if (deleted_key(batch) < KEYS) {
            content.by[deleted_key(batch)] = 0;
        }
    }
    return content;
}

static slice_t key_of(uint32_t key, char text[16])
{
    (void)snprintf(text, 16, "key%02u", key % KEYS);
    return slice_str(text);
}

static slice_t value_of(uint32_t key, uint32_t batch, uint8_t value[VALUE_MAX])
{
    uint32_t seed = batch * KEYS + key;
    for (uint32_t i = 0; i < VALUE_MAX; i++) {
        seed = seed * 1664525u + 1013904223u;
        value[i] = (uint8_t)(seed >> 24);
    }
    return slice(value, 200 + seed % (VALUE_MAX - 200));
}

static void put_key_of(kv_batch_t *batch, uint32_t key, uint32_t number)
{
    char text[16];
    uint8_t value[VALUE_MAX];
    kv_batch_put(batch, key_of(key, text), value_of(key, number, value));
}

/* Each batch also appends a row, and deletes the oldest one beyond ROWS. */
static slice_t row_of(uint32_t number, uint8_t key[KV_APPENDED_KEY_BYTES])
{
    key[0] = 'r';
    write_be(key + 1, number, KV_APPENDED_KEY_BYTES - 1);
    return slice(key, KV_APPENDED_KEY_BYTES);
}

static void append_row(kv_batch_t *batch, uint32_t number)
{
    uint8_t key[KV_APPENDED_KEY_BYTES];
    uint8_t value[VALUE_MAX];
    kv_batch_append(batch, row_of(number, key), value_of(0, number, value));
    if (number > ROWS) {
        kv_batch_delete(batch, row_of(number - ROWS, key));
    }
}

static void put_head(kv_batch_t *batch, uint32_t number)
{
    kv_batch_put(batch, slice_str("head"), slice(&number, sizeof number));
}

/* ---- the member ---- */

/* Exits without cleanup, as the product does after a storage error. */
static void __attribute__((noreturn)) stop(member_t *self)
{
    self->run->stopped = true;
    calls_exit(0);
}

static int start(member_t *self, uint64_t marked, char **error)
{
    data_dir_cfg_t dir_cfg = {.path = self->path};
    int rc = data_dir_open(&self->dir, io_posix(), &dir_cfg, error);
    if (rc != 0) {
        return rc;
    }
    generations_leveldb_cfg_t cfg = {.dir = self->dir, .record_file_bytes = RECORD_FILE_BYTES};
    self->generations = generations_leveldb_new(&cfg);
    return generations_open(self->generations, marked, &self->store, error);
}

static void must_start(member_t *self)
{
    char *error = NULL;
    if (start(self, 0, &error) != 0) {
        stop(self);
    }
}

static void end(member_t *self)
{
    shared_unref(&self->store);
    generations_destroy(&self->generations);
    data_dir_close(&self->dir);
}

static void write_batch(member_t *self, kv_batch_t **batch_p)
{
    if (kv_write(shared_object(self->store), *batch_p) != 0) {
        stop(self);
    }
    kv_batch_destroy(batch_p);
}

static void write_next(member_t *self)
{
    uint32_t number = ++self->run->written;
    kv_batch_t *batch = kv_batch_new(shared_object(self->store));
    for (uint32_t i = 0; i < PUTS; i++) {
        put_key_of(batch, put_key(number, i), number);
    }
    if (deleted_key(number) < KEYS) {
        char text[16];
        kv_batch_delete(batch, key_of(deleted_key(number), text));
    }
    append_row(batch, number);
    put_head(batch, number);
    write_batch(self, &batch);
}

/* Handles a deferred flush. The second deferral ends the fault, and the flush must then succeed. */
static void on_deferred_flush(run_t *run, uint32_t times)
{
    run->deferred++;
    if (times == 2) {
        atomic_store(&run->calls.is_enabled, false);
    }
    if (times == DEFERRALS_MAX) {
        fail_run(run, "a flush is deferred forever");
    }
}

/* Retries the flush until it succeeds, as the keeper does, and keeps writing in between, as the applier does. */
static void flush(member_t *self)
{
    uint32_t asked = self->run->written;
    for (uint32_t times = 1;; times++) {
        int rc = kv_flush(shared_object(self->store));
        if (rc < 0) {
            stop(self);
        }
        if (rc == 0) {
            self->run->flushed = asked;
            return;
        }
        on_deferred_flush(self->run, times);
        write_next(self);
    }
}

static void write_and_flush(member_t *self, int flushes)
{
    for (int i = 0; i < flushes; i++) {
        write_next(self);
        write_next(self);
        flush(self);
    }
}

static void enable_faults(member_t *self)
{
    atomic_store(&self->run->calls.is_enabled, true);
}

/* ---- the scenarios ---- */

static void run_flush(member_t *self)
{
    must_start(self);
    enable_faults(self);
    write_and_flush(self, 2);
}

static int count_tables(const member_t *self)
{
    char **names = NULL;
    size_t count = 0;
    int tables = 0;
    if (io_list(io_posix(), data_dir_store(self->dir), &names, &count) == 0) {
        for (size_t i = 0; i < count; i++) {
            tables += strstr(names[i], ".ldb") != NULL;
        }
        io_names_free(&names, count);
    }
    return tables;
}

/* Flushes until LevelDB has too many tables, merges them and removes the inputs. The merge runs in the background, but
 * a flush waits for one that has begun. */
static void run_merge(member_t *self)
{
    must_start(self);
    write_and_flush(self, 5);
    enable_faults(self);
    int before = 0;
    int after = 0;
    for (int i = 0; i < MERGE_FLUSHES_MAX && after >= before; i++) {
        before = after;
        write_and_flush(self, 1);
        after = count_tables(self);
    }
}

static void run_start(member_t *self)
{
    must_start(self);
    write_and_flush(self, 2);
    write_next(self);
    end(self);
    self->run->written--; /* the unflushed batch is gone */
    enable_faults(self);
    must_start(self);
    write_and_flush(self, 1);
}

/* A table with one long key makes the MANIFEST large enough to be rewritten at the next start. */
static void run_condense(member_t *self)
{
    static const uint8_t key[600000] = {'a'};
    must_start(self);
    kv_batch_t *batch = kv_batch_new(shared_object(self->store));
    kv_batch_put(batch, slice(key, sizeof key), slice_str("value"));
    write_batch(self, &batch);
    flush(self);
    write_and_flush(self, 2);
    end(self);
    enable_faults(self);
    must_start(self);
    write_and_flush(self, 1);
}

static uint64_t receive(member_t *self, shared_t **store_p)
{
    uint64_t generation = 0;
    char *error = NULL;
    if (generations_prepare(self->generations, &generation, store_p, &error) != 0) {
        stop(self);
    }
    kv_t *kv = shared_object(*store_p);
    kv_batch_t *batch = kv_batch_new(kv);
    content_t content = content_after(self->run->written);
    for (uint32_t key = 0; key < KEYS; key++) {
        if (content.by[key] > 0) {
            put_key_of(batch, key, content.by[key]);
        }
    }
    uint32_t last = self->run->written;
    for (uint32_t row = last > ROWS ? last - ROWS + 1 : 1; row <= last; row++) {
        append_row(batch, row);
    }
    put_head(batch, last);
    if (kv_write(kv, batch) != 0) {
        stop(self);
    }
    kv_batch_destroy(&batch);
    int rc = 0;
    for (uint32_t times = 1; (rc = generations_seal(self->generations, generation, *store_p, &error)) > 0; times++) {
        on_deferred_flush(self->run, times);
    }
    if (rc < 0) {
        stop(self);
    }
    return generation;
}

/* Receives a snapshot, marks it in the WAL, activates it and removes the old store. */
static void run_snapshot(member_t *self)
{
    must_start(self);
    write_and_flush(self, 1);
    write_next(self);
    enable_faults(self);
    shared_t *next = NULL;
    char *error = NULL;
    uint64_t old = generations_current(self->generations);
    uint64_t generation = receive(self, &next);
    self->run->marked = generation;
    self->run->flushed = self->run->written;
    if (generations_put_in_force(self->generations, generation, next, &error) != 0) {
        stop(self);
    }
    shared_unref(&self->store);
    self->store = next;
    if (generations_remove(self->generations, old, &error) != 0) {
        stop(self);
    }
    write_and_flush(self, 1);
}

/* A scenario. In a run without a fault, LevelDB's LOG file must contain `log_text`, which proves that the scenario does
 * what it is meant to test. */
typedef struct {
    const char *name;
    void (*run)(member_t *self);
    const char *log_text;
} part_t;

static const part_t parts[] = {
    {"flush", run_flush, "Level-0 table"},
    {"merge", run_merge, "Delete type=2"},
    {"start", run_start, "Level-0 table"},
    {"condense", run_condense, "Level-0 table"},
    {"snapshot", run_snapshot, "Level-0 table"},
};
enum { PARTS = sizeof parts / sizeof *parts };

/* ---- checking the recovered store ---- */

static uint32_t read_head(run_t *run, kv_t *kv)
{
    uint32_t head = 0;
    kv_value_t value = {0};
    int rc = kv_get(kv_latest(kv), slice_str("head"), &value);
    if (rc < 0 || (rc == 0 && value.len != sizeof head)) {
        fail_run(run, "the next start cannot read the head: %s", kv_error(kv));
    }
    if (rc == 0) {
        memcpy(&head, value.data, sizeof head);
    }
    kv_value_deinit(&value);
    return head;
}

static bool is_key(const kv_iter_t *iter)
{
    return iter->ops->valid(iter) && iter->ops->key(iter).data[0] == 'k';
}

/* Checks the appended rows, from the iterator's position to the end. */
static void check_rows(run_t *run, kv_t *kv, kv_iter_t *iter, uint32_t head)
{
    uint8_t key[KV_APPENDED_KEY_BYTES];
    uint8_t bytes[VALUE_MAX];
    uint32_t row = head > ROWS ? head - ROWS + 1 : 1;
    for (; iter->ops->valid(iter); iter->ops->next(iter), row++) {
        slice_t value = value_of(0, row, bytes);
        slice_t found = {0};
        if (!slice_equal(iter->ops->key(iter), row_of(row, key)) || !slice_equal(iter->ops->value(iter), value) ||
            kv_appended(kv_latest(kv), slice(key, sizeof key), &found) != 0 || !slice_equal(found, value)) {
            fail_run(run, "the next start finds other rows than those of the batches up to %u, at row %u", head, row);
        }
    }
    if (iter->ops->error(iter) != 0 || row != head + 1) {
        fail_run(run, "the next start misses rows of the batches up to %u: %s", head, kv_error(kv));
    }
}

static void check_content(run_t *run, kv_t *kv, uint32_t head)
{
    content_t content = content_after(head);
    kv_iter_t *iter = kv_iter_new(kv_latest(kv));
    uint32_t found = 0;
    for (iter->ops->seek(iter, slice_str("key")); is_key(iter); iter->ops->next(iter), found++) {
        while (found < KEYS && content.by[found] == 0) {
            found++;
        }
        char text[16];
        uint8_t value[VALUE_MAX];
        if (found == KEYS || !slice_equal(iter->ops->key(iter), key_of(found, text)) ||
            !slice_equal(iter->ops->value(iter), value_of(found, content.by[found], value))) {
            fail_run(run, "the next start finds something else than the batches up to %u, at key %u", head, found);
        }
    }
    while (found < KEYS && content.by[found] == 0) {
        found++;
    }
    if (iter->ops->error(iter) != 0 || found != KEYS) {
        fail_run(run, "the next start misses keys of the batches up to %u: %s", head, kv_error(kv));
    }
    check_rows(run, kv, iter, head);
    kv_iter_destroy(&iter);
}

static void check(run_t *run, const char *path)
{
    member_t member = {.run = run, .path = path};
    char *error = NULL;
    if (start(&member, run->marked, &error) != 0) {
        fail_run(run, "the next start is refused: %s", error);
    }
    kv_t *kv = shared_object(member.store);
    uint32_t head = read_head(run, kv);
    if (head < run->flushed || head > run->written) {
        fail_run(run, "%u batches were written and %u reported as flushed, and the next start finds %u", run->written,
              run->flushed, head);
    }
    check_content(run, kv, head);
    end(&member);
}

/* ---- one run ---- */

typedef struct {
    char *path;
    const part_t *part;
} job_t;

static void work(run_t *run, const job_t *job)
{
    member_t member = {.run = run, .path = job->path};
    calls_watch(&run->calls, job->path);
    job->part->run(&member);
}

static void verify(run_t *run, const job_t *job)
{
    check(run, job->path);
}

/* Runs the function in a child process, which exits without cleaning up. */
static void in_child(run_t *run, const job_t *job, void (*function)(run_t *run, const job_t *job))
{
    pid_t child = fork();
    if (child == 0) {
        function(run, job);
        calls_exit(0);
    }
    int status = 0;
    if (child < 0 || waitpid(child, &status, 0) != child) {
        perror("fork");
        exit(2);
    }
    if (!run->violation[0] && status != 0) {
        (void)snprintf(run->violation, sizeof run->violation, "a process ended with status %#x", (unsigned)status);
    }
}

static bool leveldb_log_contains(const char *path, const char *text)
{
    char *command = xasprintf("grep -qsF '%s' %s/member/store/*/LOG*", text, path);
    int status = system(command); /* NOLINT(cert-env33-c): our own directory */
    free(command);
    return status == 0;
}

typedef struct {
    const char *call, *file;
    uint64_t every, seed;
    bool is_slow, finds;
    uint64_t runs, stopped, deferred;
} tally_t;

/* Returns false if no call failed, because the run made too few calls. */
static bool run_one(run_t *run, const part_t *part, const tally_t *tally, calls_mode_t mode, uint64_t at)
{
    *run = (run_t){.calls = {.mode = mode, .at = at, .is_slow = tally->is_slow}};
    (void)snprintf(run->calls.only, sizeof run->calls.only, "%s", tally->call);
    (void)snprintf(run->calls.file, sizeof run->calls.file, "%s", tally->file);
    job_t job = {.path = tmpdir_new(), .part = part};
    in_child(run, &job, work);
    bool injected = atomic_load(&run->calls.injected) > 0;
    if (!injected && !run->violation[0] && (run->stopped || !leveldb_log_contains(job.path, part->log_text))) {
        (void)snprintf(run->violation, sizeof run->violation,
                       "without a fault, the scenario does not reach what it is meant to test");
    }
    if (!run->violation[0]) {
        calls_lose_unsynced(&run->calls);
        in_child(run, &job, verify);
    }
    tmpdir_destroy(&job.path);
    return injected;
}

/* ---- all runs ---- */

static void found(const run_t *run, const part_t *part, const tally_t *tally)
{
    printf("%s: %s: call %" PRIu64 " of \"%s\", %s: %s\n", tally->finds ? "COUNT" : "FAILED",
           calls_mode_name(run->calls.mode), run->calls.at, part->name, run->calls.first, run->violation);
    exit(tally->finds ? 0 : 1);
}

static void run_part(run_t *run, const part_t *part, tally_t *tally)
{
    uint64_t calls = 0;
    for (int mode = 0; mode < CALLS_MODES; mode++) {
        /* Each failure mode starts at a different offset, so that together they cover more calls. */
        uint64_t at = 1 + (tally->seed + (uint64_t)mode * tally->every / CALLS_MODES) % tally->every;
        for (int misses = 0; misses < MISSES_MAX; at += tally->every) {
            bool injected = run_one(run, part, tally, (calls_mode_t)mode, at);
            misses = injected ? 0 : misses + 1;
            tally->runs += injected;
            tally->stopped += run->stopped;
            tally->deferred += run->deferred > 0;
            if (run->violation[0]) {
                found(run, part, tally);
            }
        }
        uint64_t made = atomic_load(&run->calls.count);
        calls = made > calls ? made : calls;
    }
    printf("%s: %" PRIu64 " calls\n", part->name, calls);
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    static const struct option options[] = {{"part", required_argument, NULL, 'p'},
                                            {"call", required_argument, NULL, 'c'},
                                            {"file", required_argument, NULL, 'F'},
                                            {"slow", no_argument, NULL, 'S'},
                                            {"every", required_argument, NULL, 'e'},
                                            {"seed", required_argument, NULL, 's'},
                                            {"finds", no_argument, NULL, 'f'},
                                            {0}};
    tally_t tally = {.call = "", .file = "", .every = 1};
    const char *only = NULL;
    for (int option = 0; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        switch (option) {
        case 'p': only = optarg; break;
        case 'c': tally.call = optarg; break;
        case 'F': tally.file = optarg; break;
        case 'S': tally.is_slow = true; break;
        case 'e': tally.every = strtoull(optarg, NULL, 10); break;
        case 's': tally.seed = strtoull(optarg, NULL, 10); break;
        case 'f': tally.finds = true; break;
        default: return 2;
        }
    }
    run_t *run = mmap(NULL, sizeof *run, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (run == MAP_FAILED || tally.every == 0) {
        return 2;
    }
    for (size_t i = 0; i < PARTS; i++) {
        if (!only || strcmp(only, parts[i].name) == 0) {
            run_part(run, &parts[i], &tally);
        }
    }
    printf("%s: the store's system calls: %" PRIu64 " runs with one or more failing, %" PRIu64
           " stopped by it, %" PRIu64 " with a deferred flush; nothing flushed was missing\n",
           tally.finds ? "FAILED" : "COUNT", tally.runs, tally.stopped, tally.deferred);
    return tally.finds || tally.runs == 0;
}
