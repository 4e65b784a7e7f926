/* kv_leveldb_mirror: a scratch directory in which LevelDB can open a store without touching it.
 *
 *   store -> /real/directory          keeps the other links short enough to fit into their inodes
 *   MANIFEST-0 -> store/MANIFEST-n    LevelDB never creates number 0, so it cannot truncate the file through the link
 *                                     (a condensed copy instead, if it is large or ends with a failed flush)
 *   CURRENT                           names MANIFEST-0
 *   n.ldb -> store/n.ldb              every live table; LevelDB only creates higher numbers
 *   (next_file + 2).ldb/              a directory, see block_compactions
 *
 * LevelDB's logs are left out, because a start does not use them either. Whatever LevelDB deletes here is a link. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/io/disk_space.h"
#include "store/io/io.h"
#include "store/kv/kv_leveldb_verify.h"

enum { NAME_BYTES = 32 };

/* Errors are ignored: a leftover is harmless, and the next mirror with this path removes it. */
static void remove_mirror(const char *mirror)
{
    int fd = open(mirror, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (!dir) {
        if (fd >= 0) {
            (void)close(fd);
        }
        return;
    }
    for (const struct dirent *entry = readdir(dir); entry; entry = readdir(dir)) {
        if (entry->d_name[0] != '.' && unlinkat(fd, entry->d_name, 0) != 0) {
            (void)unlinkat(fd, entry->d_name, AT_REMOVEDIR);
        }
    }
    (void)closedir(dir);
    (void)rmdir(mirror);
}

static int link_file(int dir, const char *real_name, const char *name)
{
    char *target = xasprintf("store/%s", real_name);
    int rc = symlinkat(target, dir, name) == 0 ? 0 : -errno;
    free(target);
    return rc;
}

static int write_file(const char *mirror, const char *name, slice_t content)
{
    char *path = xasprintf("%s/%s", mirror, name);
    io_file_t *file = NULL;
    int rc = io_open(io_posix(), path, IO_WRITE | IO_CREATE, &file);
    rc = rc ? rc : io_write(io_posix(), file, content, 0);
    int closed = io_close(io_posix(), &file);
    free(path);
    return rc ? rc : closed;
}

/* LevelDB starts compactions on its own, even if it is only read, and they could copy the whole store into the scratch
 * directory. When it opens a database it uses next_file for the MANIFEST and the following number for the log, so its
 * first table gets next_file + 2. If it cannot create that file it stops compacting for good, and reads still work. */
static int block_compactions(int dir, const leveldb_manifest_t *manifest)
{
    char name[NAME_BYTES];
    (void)snprintf(name, sizeof name, "%06" PRIu64 ".ldb", manifest->next_file + 2);
    return mkdirat(dir, name, 0700) == 0 ? 0 : -errno;
}

/* LevelDB will add a few small files and a MANIFEST that is no larger than the old one. On a full disk that must not
 * refuse the start, which is about to free space by removing LevelDB's logs and unused generations. */
static int check_space(int dir, const char *path)
{
    enum { FILES = 16, MARGIN_BYTES = 1 << 20 };
    struct stat manifest;
    struct statvfs disk;
    if (fstatat(dir, "MANIFEST-0", &manifest, 0) != 0 || fstatvfs(dir, &disk) != 0) {
        return -errno;
    }
    bool lacks_bytes = disk_space_of(path).free_bytes < (uint64_t)manifest.st_size + MARGIN_BYTES;
    /* A file system without a fixed limit reports a total of 0. */
    bool lacks_inodes = disk.f_files > 0 && disk.f_favail < FILES;
    return lacks_bytes || lacks_inodes ? -ENOSPC : 0;
}

/* Returns 0 or a negative errno. */
static int fill(const char *mirror, const store_inventory_t *inventory, const char *path)
{
    const leveldb_manifest_t *manifest = &inventory->manifest;
    int dir = open(mirror, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return -errno;
    }
    char *real = realpath(path, NULL);
    int rc = real && symlinkat(real, dir, "store") == 0 ? 0 : -errno;
    free(real);
    if (rc == 0) {
        rc = inventory->condensed.len > 0
                 ? write_file(mirror, "MANIFEST-0", buf_slice(&inventory->condensed))
                 : link_file(dir, inventory->manifest_name, "MANIFEST-0");
    }
    rc = rc ? rc : write_file(mirror, "CURRENT", slice_str("MANIFEST-0\n"));
    rc = rc ? rc : block_compactions(dir, manifest);
    for (size_t i = 0; rc == 0 && i < manifest->table_count; i++) {
        char name[NAME_BYTES];
        (void)snprintf(name, sizeof name, "%06" PRIu64 ".ldb", manifest->tables[i].number);
        /* A number that LevelDB considers unused would be opened for writing. It never records one. */
        rc =
            manifest->tables[i].number < manifest->next_file ? link_file(dir, name, name) : -EINVAL;
    }
    rc = rc ? rc : check_space(dir, mirror);
    (void)close(dir);
    return rc;
}

/* Returns 0 with *mirror_p, or a negative errno. Takes `name`, which is a template for mkdtemp if `is_temporary`. */
static int create(char **mirror_p, char *name, bool is_temporary,
                  const store_inventory_t *inventory, const char *path)
{
    bool is_created = is_temporary ? mkdtemp(name) != NULL : mkdir(name, 0700) == 0;
    if (!is_created) {
        int rc = -errno;
        free(name);
        return rc;
    }
    *mirror_p = name;
    int rc = fill(name, inventory, path);
    if (rc) {
        store_mirror_destroy(mirror_p);
    }
    return rc;
}

/* The file system of `scratch` may be full, or may not support symbolic links. A container with a read-only root has
 * no writable /tmp, but does have /dev/shm. */
char *store_mirror_new(const store_inventory_t *inventory, const char *path, const char *scratch,
                       char **error_p)
{
    char *mirror = NULL;
    int rc = 0;
    if (scratch) {
        remove_mirror(scratch);
        rc = create(&mirror, xstrdup(scratch), false, inventory, path);
    }
    const char *tmp = getenv("TMPDIR");
    const char *parents[] = {tmp && *tmp ? tmp : "/tmp", "/dev/shm"};
    for (size_t i = 0; !mirror && i < sizeof parents / sizeof *parents; i++) {
        int failure =
            create(&mirror, xasprintf("%s/quoral-XXXXXX", parents[i]), true, inventory, path);
        rc = rc ? rc : failure;
    }
    if (!mirror) {
        io_error(error_p, rc, "cannot create a scratch directory in %s",
                 scratch ? scratch : parents[0]);
    }
    return mirror;
}

void store_mirror_destroy(char **mirror_p)
{
    if (*mirror_p) {
        remove_mirror(*mirror_p);
        free(*mirror_p);
        *mirror_p = NULL;
    }
}
