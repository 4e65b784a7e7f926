#include "server/storage/data_mount.h"

#include <ctype.h>
#include <stdio.h>

/* Docker and Podman keep an unnamed volume in a directory ID/_data, where the ID is random. */
#define VOLUME_ID_DIGITS 64
#define VOLUME_SUFFIX    "/_data"

/* The mount's ID, its parent's ID and its device. */
#define FIELDS_BEFORE_ROOT 3

/* The kernel writes white space and backslashes in a mount point as octal escapes. */
static bool is_under(const char *path, slice_t point)
{
    for (; point.len && *path; path++) {
        char text[sizeof "\\000"] = {*path};
        if (strchr(" \t\n\\", *path)) {
            (void)snprintf(text, sizeof text, "\\%03o", (unsigned char)*path);
        }
        if (!slice_starts_with(point, slice_str(text))) {
            return false;
        }
        point = slice_skip(point, strlen(text));
    }
    return point.len == 0 && (*path == '/' || *path == 0);
}

static bool is_unnamed_volume(slice_t root)
{
    size_t len = 1 + VOLUME_ID_DIGITS + strlen(VOLUME_SUFFIX);
    if (root.len < len) {
        return false;
    }
    slice_t end = slice_skip(root, root.len - len);
    for (size_t i = 1; i <= VOLUME_ID_DIGITS; i++) {
        if (!isxdigit(end.data[i])) {
            return false;
        }
    }
    return end.data[0] == '/' &&
           slice_equal(slice_skip(end, 1 + VOLUME_ID_DIGITS), slice_str(VOLUME_SUFFIX));
}

data_mount_t data_mount_find(slice_t mountinfo, const char *path)
{
    data_mount_t found = DATA_MOUNT_OTHER;
    size_t longest = 1;
    while (mountinfo.len) {
        slice_t line = slice_take_until(&mountinfo, '\n');
        for (int i = 0; i < FIELDS_BEFORE_ROOT; i++) {
            (void)slice_take_until(&line, ' ');
        }
        slice_t root = slice_take_until(&line, ' ');
        slice_t point = slice_take_until(&line, ' ');
        bool is_top = slice_equal(point, slice_str("/"));
        /* Of two mounts at one point, the later one hides the earlier. */
        if (point.len >= longest && (is_top || is_under(path, point))) {
            longest = point.len;
            found = is_top                    ? DATA_MOUNT_CONTAINER
                    : is_unnamed_volume(root) ? DATA_MOUNT_UNNAMED_VOLUME
                                              : DATA_MOUNT_OTHER;
        }
    }
    return found;
}
