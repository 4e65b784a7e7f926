#include <stdio.h>

#include "base/prng.h"
#include "server/storage/data_mount.h"
#include "tests/support/test.h"

#define ID      "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define UNNAMED "/var/lib/docker/volumes/" ID "/_data"
#define NAMED   "/var/lib/docker/volumes/app_" ID "/_data"
#define TOP     "1 0 0:1 / / rw - overlay overlay rw\n"

TEST(a_mount_covers_only_whole_path_components)
{
    slice_t mounts = slice_str(TOP "2 1 8:1 " UNNAMED " /my\\040data rw - ext4 /dev/sda1 rw\n");
    assert_int_equal(data_mount_find(mounts, "/my data"), DATA_MOUNT_UNNAMED_VOLUME);
    assert_int_equal(data_mount_find(mounts, "/my data/a"), DATA_MOUNT_UNNAMED_VOLUME);
    assert_int_equal(data_mount_find(mounts, "/my data-backups"), DATA_MOUNT_CONTAINER);
    assert_int_equal(data_mount_find(mounts, "/my"), DATA_MOUNT_CONTAINER);
}

TEST(malformed_lines_cause_no_warning)
{
    assert_int_equal(data_mount_find(slice_str("\n1\n1 2 3 " UNNAMED), "/a"), DATA_MOUNT_OTHER);
}

TEST(the_last_of_the_innermost_mounts_decides)
{
    static const char *const points[] = {"/a", "/a/b", "/a/b/c", "/a/b/c/d", "/a/bb", "/b"};
    static const char *const roots[] = {UNNAMED, NAMED, ("/srv/" ID), "/"};
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        prng_t prng = {seed};
        char text[1024] = TOP;
        data_mount_t expected = DATA_MOUNT_CONTAINER;
        uint64_t innermost = 0;
        for (uint64_t left = prng_below(&prng, 6); left > 0; left--) {
            uint64_t point = prng_below(&prng, 6);
            uint64_t root = prng_below(&prng, 4);
            size_t len = strlen(text);
            (void)snprintf(text + len, sizeof text - len, "2 1 8:1 %s %s rw\n", roots[root], points[point]);
            if (point >= innermost && point <= 2) {
                innermost = point;
                expected = root == 0 ? DATA_MOUNT_UNNAMED_VOLUME : DATA_MOUNT_OTHER;
            }
        }
        assert_int_equal(data_mount_find(slice_str(text), "/a/b/c"), expected);
    }
}
