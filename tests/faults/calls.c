/* Each wrapper reaches the kernel through a related function that is not intercepted, such as openat for open. */
#include "tests/faults/calls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

typedef enum { OPEN, CREATE, READ, WRITE, SYNC, RENAME, REMOVE, CLOSE, MAP, STAT, MAKE_DIR } kind_t;

enum { DESCRIPTORS_MAX = 1024, NOT_OURS = 0, OURS = 1, FIRST_FILE = 2, SLOW_TABLE_US = 20000 };

static calls_t *calls;
static char top[200];
static size_t top_len;
static atomic_int descriptors[DESCRIPTORS_MAX]; /* NOT_OURS, OURS, or FIRST_FILE + index in calls->files */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

const char *calls_mode_name(calls_mode_t mode)
{
    static const char *const names[] = {"one call fails", "one call fails with EIO",
                                        "no descriptors from one call on", "no disk space from one call on"};
    return names[mode];
}

void calls_watch(calls_t *shared, const char *directory)
{
    top_len = strlen(directory);
    memcpy(top, directory, top_len + 1);
    calls = shared;
}

void calls_exit(int status)
{
    if (calls && calls->is_slow) {
        usleep(4 * SLOW_TABLE_US);
    }
    pthread_mutex_lock(&lock);
    _exit(status);
}

/* ---- which files are watched ---- */

static bool is_path_ours(const char *path)
{
    return calls && strncmp(path, top, top_len) == 0;
}

static int owner_of(int fd)
{
    return calls && fd >= 0 && fd < DESCRIPTORS_MAX ? atomic_load(&descriptors[fd]) : NOT_OURS;
}

/* Must be called for every opened descriptor, watched or not, because closedir closes one without calling our close. */
static void own(int fd, int owner)
{
    if (fd >= DESCRIPTORS_MAX) {
        abort(); /* the test opens a few dozen */
    }
    atomic_store(&descriptors[fd], owner);
}

/* ---- faults ---- */

static int errno_of(kind_t kind)
{
    switch (kind) {
    case OPEN: return EMFILE;
    case CREATE:
    case WRITE:
    case RENAME:
    case MAKE_DIR: return ENOSPC;
    case MAP: return ENOMEM;
    default: return EIO;
    }
}

static bool applies_to(calls_mode_t mode, kind_t kind)
{
    switch (mode) {
    case CALLS_NO_DESCRIPTORS: return kind == OPEN || kind == CREATE;
    case CALLS_NO_SPACE: return kind == CREATE || kind == WRITE || kind == MAKE_DIR;
    default: return true;
    }
}

/* Counts the call, and returns true with errno set if it is to fail. */
static bool fails(kind_t kind, const char *name, const char *path)
{
    if (!atomic_load(&calls->is_enabled) || (calls->only[0] && strcmp(calls->only, name) != 0) ||
        !strstr(path, calls->file)) {
        return false;
    }
    uint64_t number = atomic_fetch_add(&calls->count, 1) + 1;
    bool is_persistent = calls->mode == CALLS_NO_DESCRIPTORS || calls->mode == CALLS_NO_SPACE;
    if (number < calls->at || (number > calls->at && !is_persistent) || !applies_to(calls->mode, kind)) {
        return false;
    }
    if (atomic_fetch_add(&calls->injected, 1) == 0) {
        (void)snprintf(calls->first, sizeof calls->first, "%s(%s)", name, path);
    }
    errno = calls->mode == CALLS_FAIL_ONE_EIO     ? EIO
            : calls->mode == CALLS_NO_DESCRIPTORS ? EMFILE
            : calls->mode == CALLS_NO_SPACE        ? ENOSPC
                                                 : errno_of(kind);
    return true;
}

static const char *path_of(int owner)
{
    return owner >= FIRST_FILE ? calls->files[owner - FIRST_FILE].path : "";
}

/* ---- tracking syncs ---- */

static uint32_t find_file(const char *path)
{
    uint32_t i = 0;
    while (i < calls->file_count && strcmp(calls->files[i].path, path) != 0) {
        i++;
    }
    return i;
}

/* Returns the owner value for an existing file that is being opened. */
static int known_file(const char *path)
{
    pthread_mutex_lock(&lock);
    uint32_t i = find_file(path);
    int owner = i < calls->file_count ? FIRST_FILE + (int)i : OURS;
    pthread_mutex_unlock(&lock);
    return owner;
}

/* Starts tracking a file that was truncated, so nothing in it is synced. Returns its owner value. */
static int begin_file(const char *path)
{
    pthread_mutex_lock(&lock);
    uint32_t i = find_file(path);
    if (i == CALLS_FILES_MAX || strlen(path) >= sizeof calls->files[i].path) {
        abort();
    }
    calls->files[i] = (calls_file_t){.synced = 0};
    (void)snprintf(calls->files[i].path, sizeof calls->files[i].path, "%s", path);
    calls->file_count += i == calls->file_count;
    pthread_mutex_unlock(&lock);
    return FIRST_FILE + (int)i;
}

/* If `path` is `above` or lies under it, returns the remainder of `path`. Otherwise returns NULL. */
static const char *rest_of(const char *path, const char *above)
{
    size_t len = strlen(above);
    bool is_below = strncmp(path, above, len) == 0 && (path[len] == '/' || path[len] == '\0');
    return is_below ? path + len : NULL;
}

static void rename_files(const char *from, const char *to)
{
    for (uint32_t i = 0; i < calls->file_count; i++) {
        calls_file_t *file = &calls->files[i];
        const char *rest = rest_of(file->path, from);
        if (rest_of(file->path, to)) {
            file->path[0] = '\0';
        } else if (rest) {
            char path[sizeof file->path];
            (void)snprintf(path, sizeof path, "%s%s", to, rest);
            memcpy(file->path, path, sizeof path);
        }
    }
}

static int sync_file(int fd, const char *name)
{
    int owner = owner_of(fd);
    if (owner == NOT_OURS) {
        return 0;
    }
    bool failed = fails(SYNC, name, path_of(owner));
    if (owner >= FIRST_FILE) {
        calls_file_t *file = &calls->files[owner - FIRST_FILE];
        struct stat info;
        file->lost = file->lost || failed;
        if (!file->lost && fstatat(fd, "", &info, AT_EMPTY_PATH) == 0) {
            file->synced = (uint64_t)info.st_size;
        }
    }
    return failed ? -1 : 0;
}

/* This may also truncate LevelDB's *.log and LOG files, whose contents are not guaranteed anyway. */
void calls_lose_unsynced(const calls_t *self)
{
    for (uint32_t i = 0; i < self->file_count; i++) {
        const calls_file_t *file = &self->files[i];
        struct stat info;
        if (file->path[0] && fstatat(AT_FDCWD, file->path, &info, 0) == 0 &&
            (uint64_t)info.st_size > file->synced && truncate(file->path, (off_t)file->synced) != 0) {
            perror(file->path);
            abort();
        }
    }
}

/* ---- the C library's functions ---- */

int open(const char *path, int flags, ...)
{
    mode_t mode = 0;
    if (flags & O_CREAT) {
        va_list args;
        va_start(args, flags);
        mode = va_arg(args, mode_t);
        va_end(args);
    }
    bool ours = is_path_ours(path);
    if (ours && fails(flags & O_CREAT ? CREATE : OPEN, "open", path)) {
        return -1;
    }
    if (ours && calls->is_slow && atomic_load(&calls->is_enabled) && (flags & O_CREAT) && strstr(path, ".ldb")) {
        usleep(SLOW_TABLE_US);
    }
    int fd = openat(AT_FDCWD, path, flags, mode);
    if (fd >= 0) {
        own(fd, !ours ? NOT_OURS : flags & O_TRUNC ? begin_file(path) : known_file(path));
    }
    return fd;
}

int close(int fd)
{
    int owner = owner_of(fd);
    if (owner == NOT_OURS) {
        return (int)syscall(SYS_close, fd);
    }
    bool failed = fails(CLOSE, "close", path_of(owner));
    int reason = errno;
    own(fd, NOT_OURS);
    int rc = (int)syscall(SYS_close, fd); /* Linux closes the descriptor even if close fails */
    errno = failed ? reason : errno;
    return failed ? -1 : rc;
}

ssize_t read(int fd, void *data, size_t len)
{
    int owner = owner_of(fd);
    if (owner != NOT_OURS && fails(READ, "read", path_of(owner))) {
        return -1;
    }
    struct iovec part = {data, len};
    return readv(fd, &part, 1);
}

ssize_t pread(int fd, void *data, size_t len, off_t offset)
{
    int owner = owner_of(fd);
    if (owner != NOT_OURS && fails(READ, "pread", path_of(owner))) {
        return -1;
    }
    struct iovec part = {data, len};
    return preadv(fd, &part, 1, offset);
}

/* A failing write still writes half of the data. */
ssize_t write(int fd, const void *data, size_t len)
{
    int owner = owner_of(fd);
    struct iovec part = {(void *)(uintptr_t)data, len};
    if (owner != NOT_OURS && fails(WRITE, "write", path_of(owner))) {
        int reason = errno;
        part.iov_len = len / 2;
        ssize_t half = writev(fd, &part, 1);
        errno = half < 0 ? errno : reason;
        return -1;
    }
    return writev(fd, &part, 1);
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    int owner = owner_of(fd);
    if (owner != NOT_OURS && fails(WRITE, "pwrite", path_of(owner))) {
        return -1;
    }
    struct iovec part = {(void *)(uintptr_t)data, len};
    return pwritev(fd, &part, 1, offset);
}

int fsync(int fd)
{
    return sync_file(fd, "fsync");
}

int fdatasync(int fd)
{
    return sync_file(fd, "fdatasync");
}

int rename(const char *from, const char *to)
{
    bool ours = is_path_ours(from);
    if (ours && fails(RENAME, "rename", from)) {
        return -1;
    }
    pthread_mutex_lock(&lock);
    int rc = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (ours && rc == 0) {
        rename_files(from, to);
    }
    pthread_mutex_unlock(&lock);
    return rc;
}

int unlink(const char *path)
{
    return is_path_ours(path) && fails(REMOVE, "unlink", path) ? -1
                                                               : (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}

int unlinkat(int dir, const char *path, int flags)
{
    return owner_of(dir) != NOT_OURS && fails(REMOVE, "unlinkat", path)
               ? -1
               : (int)syscall(SYS_unlinkat, dir, path, flags);
}

int remove(const char *path)
{
    if (is_path_ours(path) && fails(REMOVE, "remove", path)) {
        return -1;
    }
    int rc = (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0);
    return rc != 0 && errno == EISDIR ? (int)syscall(SYS_unlinkat, AT_FDCWD, path, AT_REMOVEDIR) : rc;
}

int mkdir(const char *path, mode_t mode)
{
    return is_path_ours(path) && fails(MAKE_DIR, "mkdir", path) ? -1 : mkdirat(AT_FDCWD, path, mode);
}

void *mmap(void *address, size_t len, int protection, int flags, int fd, off_t offset)
{
    int owner = owner_of(fd);
    if (owner != NOT_OURS && fails(MAP, "mmap", path_of(owner))) {
        return MAP_FAILED;
    }
    return (void *)syscall(SYS_mmap, address, len, protection, flags, fd, offset); /* NOLINT */
}

int stat(const char *path, struct stat *info)
{
    return is_path_ours(path) && fails(STAT, "stat", path) ? -1 : fstatat(AT_FDCWD, path, info, 0);
}

int access(const char *path, int mode)
{
    return is_path_ours(path) && fails(STAT, "access", path) ? -1 : faccessat(AT_FDCWD, path, mode, 0);
}

DIR *opendir(const char *path)
{
    bool ours = is_path_ours(path);
    if (ours && fails(OPEN, "opendir", path)) {
        return NULL;
    }
    int fd = openat(AT_FDCWD, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (dir) {
        own(fd, ours ? OURS : NOT_OURS);
    }
    return dir;
}

struct dirent *readdir(DIR *dir)
{
    if (owner_of(dirfd(dir)) != NOT_OURS && fails(READ, "readdir", "")) {
        return NULL;
    }
    return (struct dirent *)readdir64(dir);
}
