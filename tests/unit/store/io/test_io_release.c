#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/io/io_release.h"
#include "tests/support/test.h"

static bool maps_a_file_in(const char *dir)
{
    FILE *maps = fopen("/proc/self/maps", "r");
    assert_non_null(maps);
    char line[1024];
    bool is_found = false;
    while (!is_found && fgets(line, sizeof line, maps)) {
        is_found = strstr(line, dir) != NULL;
    }
    assert_int_equal(fclose(maps), 0);
    return is_found;
}

/* There are more files than the queue holds, and the second round needs a new thread. */
TEST(names_go_at_once_and_no_file_is_kept)
{
    char dir[] = "/tmp/quoral-release-XXXXXX";
    assert_non_null(mkdtemp(dir));
    char *path = xasprintf("%s/file", dir);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 100; i++) {
            assert_int_equal(io_write_file(io_posix_unsynced(), path, slice_str("data")), 0);
            assert_int_equal(io_remove_in_background(io_posix(), path), 0);
            assert_int_equal(access(path, F_OK), -1);
        }
        while (maps_a_file_in(dir)) {
            (void)sched_yield();
        }
    }
    assert_int_equal(io_remove_in_background(io_posix(), path), 0); /* missing */
    assert_int_equal(io_write_file(io_posix_unsynced(), path, slice_str("data")), 0);
    assert_true(io_remove_in_background(io_posix(), dir) < 0); /* not empty */
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(dir), 0);
    free(path);
}
