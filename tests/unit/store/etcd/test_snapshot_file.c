/* Files of etcd, with and without a hash at their end. */
#include "store/etcd/snapshot_file.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/support/bolt_sample.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

static const bolt_sample_t sample = {.seed = 1, .buckets = 4, .rows = 100, .value_max = 5000};

static char *dir;
static char *path;

static int set_up(void **state)
{
    (void)state;
    dir = tmpdir_new();
    path = xasprintf("%s/db", dir);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    free(path);
    tmpdir_destroy(&dir);
    return 0;
}

FIXTURE(set_up, tear_down)

static void append_hash(buf_t *file)
{
    uint8_t hash[32];
    assert_int_equal(EVP_Digest(file->data, file->len, hash, NULL, EVP_sha256(), NULL), 1);
    buf_append(file, hash, sizeof hash);
}

static void write_file(const buf_t *content)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(fwrite(content->data, 1, content->len, file), content->len);
    assert_int_equal(fclose(file), 0);
}

/* Checks the results of verifying the hash and of opening the database. */
static void expect(const buf_t *content, const char *hash, const char *database)
{
    snapshot_file_t file;
    bolt_t bolt;
    char *error = NULL;
    write_file(content);
    assert_int_equal(snapshot_file_open(&file, io_posix(), path, &error), 0);
    assert_int_equal(snapshot_file_check_hash(&file, &error), hash ? SNAPSHOT_FILE_REFUSED : 0);
    assert_true(hash == NULL || strncmp(error, hash, strlen(hash)) == 0);
    free(error);
    error = NULL;
    assert_int_equal(snapshot_file_database(&file, &bolt, &error),
                     database ? SNAPSHOT_FILE_REFUSED : 0);
    assert_true(database == NULL || strcmp(error, database) == 0);
    free(error);
    snapshot_file_close(&file);
    snapshot_file_close(&file);
}

TEST(a_hash_is_recognised_and_checked)
{
    buf_t content = {0};
    bolt_sample_write(&sample, &content);
    expect(&content, "snapshot missing hash but --skip-hash-check=false", NULL);
    append_hash(&content);
    expect(&content, NULL, NULL);
    content.data[content.len / 2] ^= 1;
    expect(&content, "expected sha256 [", NULL);
    buf_deinit(&content);
}

TEST(what_is_no_database_is_refused)
{
    buf_t content = {0};
    append_hash(&content);
    expect(&content, NULL, "invalid database");
    buf_clear(&content);
    buf_text(&content, "hello");
    expect(&content, "snapshot missing hash", "invalid database");
    buf_deinit(&content);
}

static void expect_flaw(const buf_t *content, const char *flaw)
{
    snapshot_file_t file;
    char *error = NULL;
    char *expected = xasprintf("invalid database: %s %s", path, flaw);
    write_file(content);
    assert_int_equal(snapshot_file_open(&file, io_posix(), path, &error), SNAPSHOT_FILE_REFUSED);
    assert_string_equal(error, expected);
    free(expected);
    free(error);
}

TEST(a_truncated_file_is_named_wherever_it_ends)
{
    buf_t content = {0};
    bolt_sample_write(&sample, &content);
    const size_t whole = content.len;
    append_hash(&content);
    const size_t lengths[] = {1, 20, 32, 79, 80, 544, 4096, 8192, whole - 512 + 32, whole - 1};
    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++) {
        content.len = lengths[i];
        char *flaw = content.len < 80
                         ? xasprintf("is truncated after %zu bytes", content.len)
                         : xasprintf("is truncated after %zu of %zu bytes",
                                     content.len, whole);
        expect_flaw(&content, flaw);
        free(flaw);
    }
    content.len = whole + 31;
    expect(&content,
           "snapshot missing hash but --skip-hash-check=false: the file is truncated inside its "
           "checksum",
           NULL);
    content.len = 0;
    expect_flaw(&content, "is empty");
    buf_deinit(&content);
}

/* A tar archive can place a meta page just where a database with a damaged first page has its second. */
TEST(an_archive_is_not_mistaken_for_a_damaged_database)
{
    buf_t content = {0};
    buf_t database = {0};
    bolt_sample_write(&sample, &database);
    memset(buf_reserve(&content, 1024), 0, 1024);
    buf_advance(&content, 1024);
    memcpy(content.data + 257, "ustar", sizeof "ustar");
    buf_append(&content, database.data, database.len);
    expect_flaw(&content, "is a tar archive; extract it first (tar -xf)");
    buf_deinit(&database);
    buf_deinit(&content);
}

TEST(missing_files_and_directories_are_reported)
{
    snapshot_file_t file;
    char *error = NULL;
    char *expected = xasprintf("stat %s: no such file or directory", path);
    assert_int_equal(snapshot_file_open(&file, io_posix(), path, &error), -ENOENT);
    assert_string_equal(error, expected);
    free(error);
    free(expected);
    expected = xasprintf("%s is not a regular file", dir);
    assert_int_equal(snapshot_file_open(&file, io_posix(), dir, &error), -EINVAL);
    assert_string_equal(error, expected);
    free(error);
    free(expected);
}

/* A running etcd holds an exclusive lock on its database, while readers share theirs. */
TEST(only_a_writer_keeps_readers_out)
{
    snapshot_file_t one;
    snapshot_file_t two;
    io_file_t *writer = NULL;
    char *error = NULL;
    buf_t content = {0};
    bolt_sample_write(&sample, &content);
    write_file(&content);
    assert_int_equal(snapshot_file_open(&one, io_posix(), path, &error), 0);
    assert_int_equal(snapshot_file_open(&two, io_posix(), path, &error), 0);
    assert_int_equal(io_open(io_posix(), path, IO_WRITE, &writer), 0);
    assert_int_equal(io_lock(io_posix(), writer), -EWOULDBLOCK);
    snapshot_file_close(&one);
    snapshot_file_close(&two);
    assert_int_equal(io_lock(io_posix(), writer), 0);
    assert_int_equal(snapshot_file_open(&one, io_posix(), path, &error), SNAPSHOT_FILE_LOCKED);
    assert_non_null(strstr(error, "is in use"));
    free(error);
    assert_int_equal(io_close(io_posix(), &writer), 0);
    buf_deinit(&content);
}
