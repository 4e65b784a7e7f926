#include "server/storage/data_mount_shell.h"

#include <libgen.h>
#include <stdlib.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/storage/data_mount.h"

/* Returns the real path of the directory or of its nearest ancestor that exists, or NULL. */
static char *resolve(const char *dir)
{
    char *copy = xstrdup(dir);
    char *ancestor = copy;
    char *path = realpath(ancestor, NULL);
    while (!path && strcmp(ancestor, ".") != 0 && strcmp(ancestor, "/") != 0) {
        ancestor = dirname(ancestor);
        path = realpath(ancestor, NULL);
    }
    free(copy);
    return path;
}

static data_mount_t find_mount(const char *dir)
{
    const char *check = getenv("CHECK_DATA_MOUNT");
    if (!dir || !check || !*check) {
        return DATA_MOUNT_OTHER;
    }
    buf_t text = {0};
    char *path = resolve(dir);
    file_result_t result = file_read("/proc/self/mountinfo", LIMIT_PROC_FILE_BYTES, 0, &text);
    data_mount_t mount =
        path && !result.failure ? data_mount_find(buf_slice(&text), path) : DATA_MOUNT_OTHER;
    free(path);
    buf_deinit(&text);
    return mount;
}

bool data_mount_is_ephemeral(const char *dir)
{
    return find_mount(dir) != DATA_MOUNT_OTHER;
}

void data_mount_check(const char *dir, log_t *log)
{
    data_mount_t mount = find_mount(dir);
    if (mount == DATA_MOUNT_OTHER) {
        return;
    }
    /* docker/quoral-compose matches the start of this message. */
    char *text = xasprintf("the data will be lost with this container, because %s is on %s: take a "
                           "backup before you mount a named volume there (docs/reference/image.md)",
                           dir, mount == DATA_MOUNT_CONTAINER ? "no volume" : "an unnamed volume");
    log_write(log, LEVEL_WARN, LOG_HERE, text, NULL);
    free(text);
}
