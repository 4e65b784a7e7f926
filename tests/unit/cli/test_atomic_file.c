/* atomic_file: a file is replaced atomically, and keeps its mode, owner and links. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/atomic_file.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

static char *directory;

static int set_up(void **state)
{
    (void)state;
    directory = tmpdir_new_in_memory();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tmpdir_destroy(&directory);
    return 0;
}
FIXTURE(set_up, tear_down)

static char *in_directory(const char *name)
{
    return xasprintf("%s/%s", directory, name);
}

static void write_file(const char *path, const char *text, mode_t mode)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
    assert_int_equal(chmod(path, mode), 0);
}

static void check_file(const char *path, const char *text, mode_t mode)
{
    char got[64] = "";
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    assert_int_equal(fread(got, 1, sizeof got - 1, file), strlen(text));
    fclose(file);
    assert_string_equal(got, text);
    struct stat now;
    assert_int_equal(stat(path, &now), 0);
    assert_int_equal(now.st_mode & 07777, mode);
}

static void replace(const char *path, const char *text)
{
    atomic_file_t target;
    assert_null(atomic_file_init(&target, path));
    assert_false(atomic_file_equals(&target, slice_str(text)));
    assert_null(atomic_file_write(&target, slice_str(text)));
    assert_false(atomic_file_equals(&target, slice_str(text)));
    assert_null(atomic_file_commit(&target));
    assert_true(atomic_file_equals(&target, slice_str(text)));
    atomic_file_deinit(&target);
}

TEST(a_file_keeps_its_mode_and_others_get_the_usual_one)
{
    char *path = in_directory("a.cfg");
    mode_t mask = umask(027);
    replace(path, "first");
    umask(mask);
    check_file(path, "first", 0640);
    assert_int_equal(chmod(path, 0604), 0);
    replace(path, "second");
    check_file(path, "second", 0604);
    free(path);
}

TEST(the_owner_stays)
{
    char *path = in_directory("owned");
    write_file(path, "old", 0600);
    if (chown(path, 1, 2) == 0) { /* as root */
        replace(path, "new");
        struct stat now;
        assert_int_equal(stat(path, &now), 0);
        assert_int_equal(now.st_uid, 1);
        assert_int_equal(now.st_gid, 2);
    }
    free(path);
}

TEST(a_symbolic_link_stays_one)
{
    char *first = in_directory("first");
    char *second = in_directory("second");
    char *file = in_directory("file");
    assert_int_equal(symlink("second", first), 0);
    assert_int_equal(symlink(file, second), 0);
    replace(first, "new"); /* a dangling link */
    char to[8] = "";
    assert_int_equal(readlink(first, to, sizeof to), 6);
    check_file(file, "new", 0644);
    free(first);
    free(second);
    free(file);
}

TEST(an_uncommitted_temporary_file_is_removed)
{
    char *path = in_directory("b.cfg");
    write_file(path, "old", 0600);
    atomic_file_t target;
    assert_null(atomic_file_init(&target, path));
    assert_null(atomic_file_write(&target, slice_str("new")));
    char *temporary = xstrdup(target.temporary);
    check_file(temporary, "new", 0600);
    atomic_file_deinit(&target);
    assert_int_equal(access(temporary, F_OK), -1);
    check_file(path, "old", 0600);
    free(temporary);
    free(path);
}

static void check_refusal(const char *path, const char *reason)
{
    atomic_file_t target;
    char *error = atomic_file_init(&target, path);
    assert_non_null(error);
    assert_non_null(strstr(error, reason));
    free(error);
    atomic_file_deinit(&target);
}

/* The directory is writable, but cannot be opened for syncing. */
TEST(a_directory_that_cannot_be_read_is_refused_at_once)
{
    enum { NOBODY = 65534 };
    char *closed = in_directory("closed");
    char *path = in_directory("closed/x");
    assert_int_equal(mkdir(closed, 0300), 0);
    pid_t pid = fork();
    if (pid == 0) {
        bool is_ready =
            getuid() != 0 || (chmod(directory, 0711) == 0 && chown(closed, NOBODY, NOBODY) == 0 &&
                              setuid(NOBODY) == 0);
        atomic_file_t target;
        _exit(is_ready && atomic_file_init(&target, path) ? 0 : 1);
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
    free(closed);
    free(path);
}

TEST(what_cannot_be_a_file_is_refused_at_once)
{
    char *loop = in_directory("loop");
    char *nowhere = in_directory("nowhere/x");
    assert_int_equal(symlink("loop", loop), 0);
    check_refusal(loop, "Too many levels of symbolic links");
    check_refusal(nowhere, "No such file or directory");
    check_refusal(directory, "is not a regular file");
    check_refusal("", "the file name is empty");
    free(loop);
    free(nowhere);
}
