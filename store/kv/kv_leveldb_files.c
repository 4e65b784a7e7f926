/* kv_leveldb_files: operations on the store's directory that bypass LevelDB. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/text.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "store/kv/kv_leveldb_private.h"

/* LevelDB's logs have numeric names. Other *.log files must stay, because store/migrate uses one as a marker. */
static bool is_log(const char *name)
{
    return name[0] >= '0' && name[0] <= '9' && text_ends_with(name, ".log");
}

/* Without CURRENT LevelDB would take the directory for a new store and delete every table in it. */
static int check_current(const char *path, char **names, size_t count, bool *is_new, char **error_p)
{
    bool has_current = false;
    bool has_table = false;
    for (size_t i = 0; i < count; i++) {
        has_current = has_current || strcmp(names[i], "CURRENT") == 0;
        has_table =
            has_table || text_ends_with(names[i], ".ldb") || text_ends_with(names[i], ".sst");
    }
    if (has_table && !has_current) {
        *error_p = xasprintf(
            "%s: the directory contains tables, but its CURRENT file is missing" DAMAGE_REMEDY,
            path);
        return KV_ECORRUPT;
    }
    *is_new = !has_current;
    return 0;
}

static int compare_newest_first(const void *a, const void *b)
{
    uint64_t first = strtoull(*(char *const *)a, NULL, 10);
    uint64_t second = strtoull(*(char *const *)b, NULL, 10);
    return first > second ? -1 : first < second;
}

/* Newest first: if the process died in between, a newer log without the older one would look like a truncated MANIFEST
 * (kv_leveldb_verify.c). */
static int remove_logs(const char *path, char **names, size_t count, char **error_p)
{
    int rc = 0;
    if (count > 0) {
        qsort(names, count, sizeof *names, compare_newest_first);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        char *file = xasprintf("%s/%s", path, names[i]);
        rc = is_log(names[i]) ? io_remove(io_posix(), file) : 0;
        if (rc < 0) {
            io_error(error_p, rc, "%s: cannot remove", file);
        }
        free(file);
    }
    return rc < 0 ? KV_EIO : 0;
}

int store_dir_sync(const char *path, char **error_p)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        *error_p = xasprintf("%s: cannot open: %s", path, strerror(errno));
        return KV_EIO;
    }
    int failed = fsync(fd);
    int reason = errno;
    (void)close(fd); /* opened for reading: nothing can be lost here */
    if (failed != 0) {
        *error_p = xasprintf("%s: cannot sync the directory: %s", path, strerror(reason));
        return KV_EIO;
    }
    return 0;
}

int store_file_truncate(const char *path, uint64_t bytes, char **error_p)
{
    io_t *io = io_posix();
    io_file_t *file = NULL;
    int rc = io_open(io, path, IO_WRITE, &file);
    rc = rc ? rc : io_cut(io, file, bytes);
    rc = rc ? rc : io_sync(io, file);
    int closed = io_close(io, &file);
    if (rc || closed) {
        io_error(error_p, rc ? rc : closed, "%s: cannot truncate", path);
        return KV_EIO;
    }
    return 0;
}

/* Both files describe the same tables, so a crash may leave either. After an error, such as a full disk, LevelDB reads
 * the original. It also removes a temporary file with this name. */
void store_manifest_replace(const char *path, const char *name, slice_t content)
{
    io_t *io = io_posix();
    char *temporary = xasprintf("%s/000000.dbtmp", path);
    char *manifest = xasprintf("%s/%s", path, name);
    if (io_write_file(io, temporary, content) || io_rename(io, temporary, manifest)) {
        (void)io_remove(io, temporary);
    }
    free(manifest);
    free(temporary);
}

int store_dir_prepare(const char *path, bool *is_new, char **error_p)
{
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        *error_p = xasprintf("%s: cannot create: %s", path, strerror(errno));
        return KV_EIO;
    }
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io_posix(), path, &names, &count);
    if (rc < 0) {
        io_error(error_p, rc, "%s: cannot open", path);
        return KV_EIO;
    }
    rc = check_current(path, names, count, is_new, error_p);
    rc = rc ? rc : remove_logs(path, names, count, error_p);
    io_names_free(&names, count);
    return rc;
}

/* ---- LevelDB's files ---- */

/* Returns the number in a name such as "000123.log", or 0 for other files. */
static uint64_t log_number(const char *name)
{
    char *end = NULL;
    errno = 0;
    uint64_t number = name[0] >= '0' && name[0] <= '9' ? strtoull(name, &end, 10) : 0;
    return number > 0 && errno == 0 && strcmp(end, ".log") == 0 ? number : 0;
}

/* Running out of descriptors or memory is temporary, and is not treated as a disk error. */
static int listing_failed(const char *path, int reason, char **error_p)
{
    if (reason == EMFILE || reason == ENFILE || reason == ENOMEM) {
        return KV_LATER;
    }
    *error_p = xasprintf("%s: cannot read the directory: %s", path, strerror(reason));
    return KV_EIO;
}

int store_dir_list(const char *path, store_files_t *files, char **error_p)
{
    *files = (store_files_t){0};
    DIR *dir = opendir(path);
    if (!dir) {
        return listing_failed(path, errno, error_p);
    }
    errno = 0;
    for (const struct dirent *entry = readdir(dir); entry; entry = readdir(dir)) {
        uint64_t number = log_number(entry->d_name);
        if (number > 0) {
            uint64_t oldest = files->oldest_log;
            files->oldest_log = oldest == 0 || number < oldest ? number : oldest;
            files->newest_log = number > files->newest_log ? number : files->newest_log;
        }
        files->tables += text_ends_with(entry->d_name, ".ldb");
        errno = 0;
    }
    int reason = errno;
    (void)closedir(dir);
    return reason == 0 ? 0 : listing_failed(path, reason, error_p);
}

/* Returns this process's descriptor for a file, or -1. */
static int find_descriptor(const struct stat *file)
{
    DIR *dir = opendir("/proc/self/fd");
    if (!dir) {
        return -1;
    }
    int found = -1;
    for (struct dirent *item = readdir(dir); item && found < 0; item = readdir(dir)) {
        int fd = item->d_name[0] == '.' ? -1 : (int)strtol(item->d_name, NULL, 10);
        struct stat info;
        if (fd >= 0 && fstat(fd, &info) == 0 && info.st_dev == file->st_dev &&
            info.st_ino == file->st_ino) {
            found = fd;
        }
    }
    closedir(dir);
    return found;
}

/* LevelDB's C API cannot create a logger, so this redirects the descriptor of the default one. */
void kv_leveldb_discard_diagnostics(kv_t *kv)
{
    char *path = xasprintf("%s/LOG", ((store_t *)kv)->path);
    struct stat file;
    int log_fd = stat(path, &file) == 0 ? find_descriptor(&file) : -1;
    int null_fd = log_fd >= 0 ? open("/dev/null", O_WRONLY | O_CLOEXEC) : -1;
    if (null_fd >= 0) {
        (void)dup3(null_fd, log_fd, O_CLOEXEC);
        close(null_fd);
    }
    free(path);
}
