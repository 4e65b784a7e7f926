/* log_file: no line is lost when a log is rotated while several threads write, across restarts, or when another process
 * moves the file. */
#include <dirent.h>
#include <glob.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/log/log_shell.h"
#include "tests/support/test.h"

enum { THREADS = 3, LINES = 2000, SIZE_MAX_BYTES = LIMIT_LOG_ROTATION_SLACK + 40000 };

typedef struct {
    char dir[64], path[80];
    char *outputs[1];
    log_options_t options;
    log_t *log;
} fixture_t;

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    snprintf(f->dir, sizeof f->dir, "/tmp/quoral-logs-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    snprintf(f->path, sizeof f->path, "%s/a/b.log", f->dir);
    f->outputs[0] = f->path;
    f->options = (log_options_t){.level = LEVEL_INFO,
                                 .outputs = f->outputs,
                                 .output_count = 1,
                                 .rotates = true,
                                 .rotation = {.size_max = SIZE_MAX_BYTES}};
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    log_close(&f->log);
    char *command = xasprintf("rm -rf %s", f->dir);
    assert_int_equal(system(command), 0);
    free(command);
    free(f);
    return 0;
}

static void open_log(fixture_t *f)
{
    char *error = log_open(&f->options, &f->log);
    if (error) {
        fail_msg("%s", error);
    }
}

typedef struct {
    log_t *log;
    int thread;
} writer_t;

static void *write_lines(void *context)
{
    const writer_t *writer = context;
    for (int i = 0; i < LINES; i++) {
        log_write(writer->log, LEVEL_INFO, LOG_HERE, "line",
                  LOG_FIELDS(log_i64("at", writer->thread * LINES + i)));
    }
    return NULL;
}

static void write_from_threads(log_t *log)
{
    pthread_t threads[THREADS];
    writer_t writers[THREADS];
    for (int i = 0; i < THREADS; i++) {
        writers[i] = (writer_t){.log = log, .thread = i};
        pthread_create(&threads[i], NULL, write_lines, &writers[i]);
    }
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
}

typedef struct {
    size_t files, compressed;
    off_t largest; /* among the uncompressed files */
    unsigned seen[THREADS * LINES];
} found_t;

/* gzopen reads plain files as they are. */
static void read_file(found_t *found, const char *path)
{
    struct stat info;
    bool is_compressed = strcmp(path + strlen(path) - 3, ".gz") == 0;
    assert_int_equal(stat(path, &info), 0);
    found->files++;
    found->compressed += is_compressed;
    found->largest = !is_compressed && info.st_size > found->largest ? info.st_size : found->largest;
    gzFile file = gzopen(path, "rb");
    assert_non_null(file);
    char line[512];
    while (gzgets(file, line, sizeof line)) {
        const char *at = strstr(line, "\"at\":");
        assert_string_equal(line + strlen(line) - 2, "}\n"); /* the line is complete */
        if (at) {
            found->seen[strtoul(at + 5, NULL, 10)]++;
        }
    }
    gzclose(file);
}

static found_t *read_all_logs(const fixture_t *f)
{
    found_t *found = xcalloc(1, sizeof *found);
    char *dir_path = xasprintf("%s/a", f->dir);
    DIR *dir = opendir(dir_path);
    assert_non_null(dir);
    for (struct dirent *entry = NULL; (entry = readdir(dir));) {
        if (entry->d_name[0] != '.') {
            char *path = xasprintf("%s/%s", dir_path, entry->d_name);
            read_file(found, path);
            free(path);
        }
    }
    closedir(dir);
    free(dir_path);
    return found;
}

static void assert_all_lines(const found_t *found, unsigned times)
{
    for (size_t i = 0; i < THREADS * LINES; i++) {
        assert_int_equal(found->seen[i], times);
    }
}

static size_t count_files(const fixture_t *f, const char *pattern)
{
    char *path = xasprintf("%s/a/%s", f->dir, pattern);
    glob_t found = {0};
    (void)glob(path, 0, NULL, &found);
    size_t count = found.gl_pathc;
    globfree(&found);
    free(path);
    return count;
}

static void write_long_line(log_t *log, const char *text, int number)
{
    char padded[201];
    snprintf(padded, sizeof padded, "%0200d", number);
    log_write(log, LEVEL_INFO, LOG_HERE, text, LOG_FIELDS(log_text("x", padded)));
}

/* Each round fills the file several times over. The number of rotations depends on scheduling, but there is at least
 * one. A round that is written entirely during the previous rotation does not trigger another one, so the wait keeps
 * writing filler lines. */
static void write_rounds(const fixture_t *f, size_t rounds)
{
    for (size_t i = 1; i <= rounds; i++) {
        write_from_threads(f->log);
        for (int k = 0; k < 10000 && count_files(f, "*") <= i; k++) {
            write_long_line(f->log, "filler", k);
            usleep(10000);
        }
        assert_true(count_files(f, "*") > i);
    }
}

FIXTURE(set_up, tear_down)

TEST(no_line_is_lost_while_files_are_replaced)
{
    fixture_t *f = *state;
    open_log(f);
    write_rounds(f, 3);
    assert_int_equal(log_lost(f->log), 0);
    log_close(&f->log);
    found_t *found = read_all_logs(f);
    assert_all_lines(found, 3);
    free(found);
}

TEST(a_restart_appends_to_the_same_file)
{
    fixture_t *f = *state;
    for (int start = 0; start < 40; start++) {
        open_log(f);
        log_write(f->log, LEVEL_INFO, LOG_HERE, "line", LOG_FIELDS(log_i64("at", 0)));
        log_close(&f->log);
    }
    found_t *found = read_all_logs(f);
    assert_int_equal(found->files, 1);
    assert_int_equal(found->seen[0], 40);
    free(found);
}

/* Waits until there are `old` rotated files, compressed or not. With ANY, it waits until none is left uncompressed. A
 * file that is being compressed exists in both forms. */
enum { ANY = 0 };
static found_t *wait_for_old(const fixture_t *f, size_t old, bool is_compressed)
{
    for (int i = 0; i < 10000; i++) {
        /* counted first, since their number can only grow */
        size_t compressed = count_files(f, "*.gz");
        size_t there = count_files(f, "b-*");
        if ((old == ANY || there == old) && compressed == (is_compressed ? there : 0)) {
            return read_all_logs(f);
        }
        usleep(10000);
    }
    fail_msg("not %zu old files", old);
    return NULL;
}

TEST(old_files_are_compressed_and_removed)
{
    fixture_t *f = *state;
    open_log(f);
    write_rounds(f, 4);
    log_close(&f->log);
    /* the next process finishes an interrupted compression */
    f->options.rotation.compresses = true;
    open_log(f);
    found_t *all = wait_for_old(f, ANY, true);
    assert_all_lines(all, 4);
    log_close(&f->log);
    f->options.rotation.backups_max = 3;
    open_log(f);
    free(wait_for_old(f, 3, true));
    free(all);
}

TEST(a_full_file_is_replaced_at_the_start)
{
    fixture_t *f = *state;
    f->options.rotates = false;
    snprintf(f->path, sizeof f->path, "%s/b.log", f->dir);
    open_log(f);
    write_from_threads(f->log);
    log_close(&f->log);
    char *from = xasprintf("%s/b.log", f->dir);
    char *dir = xasprintf("%s/a", f->dir);
    snprintf(f->path, sizeof f->path, "%s/a/b.log", f->dir);
    assert_int_equal(mkdir(dir, 0755) | rename(from, f->path) | chmod(f->path, 0640), 0);
    f->options.rotates = true;
    open_log(f);
    found_t *found = wait_for_old(f, 1, false);
    assert_all_lines(found, 1);
    log_close(&f->log); /* its thread may be about to create the new file */
    struct stat info;
    assert_int_equal(stat(f->path, &info), 0);
    assert_int_equal(info.st_mode & 0777, 0640);
    assert_int_equal(info.st_size, 0);
    free(found);
    free(from);
    free(dir);
}

TEST(a_file_that_was_truncated_is_not_rotated)
{
    fixture_t *f = *state;
    open_log(f);
    for (int i = 0; i < 30; i++) { /* logrotate's copytruncate, before our own limit is reached */
        for (int k = 0; k < 20; k++) {
            write_long_line(f->log, "line", k);
        }
        assert_int_equal(truncate(f->path, 0), 0);
    }
    log_close(&f->log);
    found_t *found = read_all_logs(f);
    assert_int_equal(found->files, 1);
    free(found);
}

static bool is_said(const char *path, const char *text)
{
    char line[512];
    bool found = false;
    FILE *file = fopen(path, "r");
    while (file && !found && fgets(line, sizeof line, file)) {
        found = strstr(line, text);
    }
    if (file) {
        fclose(file);
    }
    return found;
}

TEST(a_file_that_cannot_be_rotated_keeps_growing)
{
    fixture_t *f = *state;
    char *here = xasprintf("%s/a", f->dir);
    char *away = xasprintf("%s/away", f->dir);
    char *moved = xasprintf("%s/away/b.log", f->dir);
    open_log(f);
    assert_int_equal(rename(here, away), 0);
    write_from_threads(f->log);
    for (int i = 0; i < 10000 && !is_said(moved, "cannot rotate the log"); i++) {
        usleep(10000);
    }
    assert_true(is_said(moved, "cannot rotate the log"));
    assert_int_equal(rename(away, here), 0);
    write_rounds(f, 1); /* rotation is retried */
    log_close(&f->log);
    found_t *found = read_all_logs(f);
    assert_all_lines(found, 2);
    free(found);
    free(here);
    free(away);
    free(moved);
}

TEST(only_regular_files_can_be_rotated)
{
    fixture_t *f = *state;
    snprintf(f->path, sizeof f->path, "/dev/null");
    char *error = log_open(&f->options, &f->log);
    assert_string_equal(error, "/dev/null is not a regular file, so it cannot be rotated");
    free(error);
}
