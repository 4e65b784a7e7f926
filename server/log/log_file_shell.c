#include "server/log/log_file_shell.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

struct log_file {
    log_rotation_t rotation;
    char *path, *dir; /* `dir` ends with a slash, or is empty */
    const char *name; /* points into `path` */
    int fd;
    void (*warn)(void *context, const char *text);
    void *context;

    /* Shared with the threads that write log lines: */
    _Atomic uint64_t size;
    _Atomic bool is_full; /* the rotation thread has been woken */
    _Atomic bool is_stopping;
    sem_t wake;
    pthread_t thread;
    bool has_thread;
};

/* Rotation starts below the maximum size, to leave space for the lines that are written in the meantime. */
static uint64_t size_to_rotate(const log_file_t *self)
{
    return self->rotation.size_max - LIMIT_LOG_ROTATION_SLACK;
}

void log_file_written(log_file_t *self, size_t len)
{
    uint64_t size = atomic_fetch_add(&self->size, len) + len;
    if (size >= size_to_rotate(self) && !atomic_exchange(&self->is_full, true)) {
        sem_post(&self->wake);
    }
}

int log_file_descriptor(const log_file_t *self)
{
    return self->fd;
}

/* Logs a warning, and frees the text. */
static void log_warning(const log_file_t *self, char *text)
{
    self->warn(self->context, text);
    free(text);
}

/* ---- rotation ---- */

/* Returns a path for the rotated file that does not overwrite an older one. The caller frees it. */
static char *unused_rotated_path(const log_file_t *self)
{
    for (uint64_t unix_ms = clock_unix_us() / 1000;; unix_ms++) {
        char *name = log_rotation_name(self->name, unix_ms, self->rotation.is_local);
        char *path = xasprintf("%s%s", self->dir, name);
        char *compressed = xasprintf("%s.gz", path);
        bool is_free = access(path, F_OK) != 0 && access(compressed, F_OK) != 0;
        free(compressed);
        free(name);
        if (is_free) {
            return path;
        }
        free(path);
    }
}

/* Opens a new file at the log's path, with the owner and mode of the old one. Returns -1 and sets errno on failure. */
static int open_replacement(const log_file_t *self, const struct stat *old)
{
    bool is_free = access(self->path, F_OK) != 0;
    int fd = open(self->path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0 && is_free) {
        (void)!fchown(fd, old->st_uid, old->st_gid); /* fails harmlessly unless we are root */
        (void)fchmod(fd, old->st_mode & 07777);
    }
    return fd;
}

/* Returns false if lines still go to the old file. */
static bool replace(log_file_t *self, const struct stat *old)
{
    char *rotated_path = unused_rotated_path(self);
    struct stat current;
    /* Another process may have moved or removed the file. */
    bool is_in_place = stat(self->path, &current) == 0 && current.st_ino == old->st_ino &&
                       current.st_dev == old->st_dev;
    int fd =
        is_in_place && rename(self->path, rotated_path) != 0 ? -1 : open_replacement(self, old);
    if (fd < 0) {
        log_warning(self, xasprintf("cannot rotate the log %s: %s; the file will keep growing",
                                    self->path, strerror(errno)));
        if (is_in_place && access(self->path, F_OK) != 0) {
            (void)rename(rotated_path, self->path);
        }
    } else {
        (void)dup3(fd, self->fd, O_CLOEXEC); /* cannot fail: both are open */
        close(fd);
    }
    free(rotated_path);
    return fd >= 0;
}

static void rotate_if_full(log_file_t *self)
{
    struct stat old;
    if (!atomic_load(&self->is_full) || fstat(self->fd, &old) != 0) {
        return;
    }
    /* The file may be smaller than the count, for example after logrotate's copytruncate. */
    bool has_failed = (uint64_t)old.st_size >= size_to_rotate(self) && !replace(self, &old);
    /* The count restarts before the file is measured, so a concurrent line may count twice but is never missed. */
    atomic_store(&self->size, 0);
    atomic_store(&self->is_full, false);
    struct stat now;
    if (has_failed || fstat(self->fd, &now) != 0) {
        /* Retry after another eighth of the size limit has been written. */
        log_file_written(self, size_to_rotate(self) - size_to_rotate(self) / 8);
    } else {
        log_file_written(self, (size_t)now.st_size);
    }
}

/* ---- old files ---- */

/* Compresses `from` into `to`. Returns false on an error (see errno), or if the log is being closed. */
static bool copy_compressed(log_file_t *self, int from, gzFile to)
{
    uint8_t *chunk = xmalloc(LIMIT_READ_BYTES);
    ssize_t len = 0;
    bool is_ok = true;
    while (is_ok && (len = read(from, chunk, LIMIT_READ_BYTES)) > 0) {
        is_ok = gzwrite(to, chunk, (unsigned)len) == (int)len && !atomic_load(&self->is_stopping);
        rotate_if_full(self); /* compression may take seconds */
    }
    free(chunk);
    return is_ok && len == 0;
}

/* Compresses a file, and removes the original once the result is on disk. Returns 0, or -1 and sets errno. */
static int compress_file(log_file_t *self, const char *path, const char *compressed)
{
    struct stat info = {0};
    int from = open(path, O_RDONLY | O_CLOEXEC);
    if (from < 0 || fstat(from, &info) != 0) {
        return -1;
    }
    int fd = open(compressed, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, info.st_mode & 0777);
    int sync_fd = fd < 0 ? -1 : dup(fd); /* for fsync, since gzclose closes `fd` */
    gzFile to = sync_fd < 0 ? NULL : gzdopen(fd, "wb");
    bool is_ok = false;
    if (to) {
        (void)!fchown(sync_fd, info.st_uid, info.st_gid);
        is_ok = copy_compressed(self, from, to);
        is_ok = gzclose(to) == Z_OK && is_ok && fsync(sync_fd) == 0;
    } else if (fd >= 0) {
        close(fd);
    }
    int saved = errno;
    if (sync_fd >= 0) {
        close(sync_fd);
    }
    close(from);
    (void)unlink(is_ok ? path : compressed);
    errno = saved;
    return is_ok ? 0 : -1;
}

static void apply_action(log_file_t *self, const old_log_t *file)
{
    char *path = xasprintf("%s%s", self->dir, file->name);
    char *compressed = xasprintf("%s.gz", path);
    errno = 0;
    if (file->action == OLD_LOG_REMOVE && unlink(path) != 0 && errno != ENOENT) {
        log_warning(self, xasprintf("cannot remove the old log %s: %s", path, strerror(errno)));
    } else if (file->action == OLD_LOG_COMPRESS && compress_file(self, path, compressed) != 0 &&
               !atomic_load(&self->is_stopping)) {
        log_warning(self, xasprintf("cannot compress the old log %s: %s", path, strerror(errno)));
    }
    free(compressed);
    free(path);
}

static void clean_up_old_files(log_file_t *self)
{
    const log_rotation_t *rotation = &self->rotation;
    if (!rotation->age_max_s && !rotation->backups_max && !rotation->compresses) {
        return;
    }
    old_log_t *files = NULL;
    size_t count = 0;
    size_t capacity = 0;
    old_log_t old;
    DIR *dir = opendir(*self->dir ? self->dir : ".");
    for (struct dirent *entry = NULL; dir && (entry = readdir(dir));) {
        if (log_rotation_recognise(self->name, entry->d_name, rotation->is_local, &old)) {
            files = xgrow(files, &capacity, count + 1, sizeof *files);
            files[count++] = old;
        }
    }
    if (dir) {
        closedir(dir);
    }
    log_rotation_plan(rotation, clock_unix_us() / 1000, files, count);
    for (size_t i = 0; i < count; i++) {
        if (!atomic_load(&self->is_stopping)) {
            apply_action(self, &files[i]);
        }
        free(files[i].name);
    }
    free(files);
}

/* ---- lifecycle ---- */

static void *run(void *context)
{
    log_file_t *self = context;
    while (!atomic_load(&self->is_stopping)) {
        rotate_if_full(self);
        clean_up_old_files(self);
        while (sem_wait(&self->wake) != 0) {
            continue; /* EINTR */
        }
    }
    return NULL;
}

/* `dir` ends with a slash, or is empty. */
static void make_directories(const char *dir)
{
    char *path = xstrdup(dir);
    for (char *slash = strchr(path, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(
            path,
            /* Errors are ignored: the directory may exist, and opening the file reports any real problem. */
            0755);
        *slash = '/';
    }
    free(path);
}

static void destroy(log_file_t *self)
{
    if (self->fd >= 0) {
        close(self->fd);
    }
    sem_destroy(&self->wake);
    free(self->dir);
    free(self->path);
    free(self);
}

void log_file_start(log_file_t *self, void (*warn)(void *context, const char *text), void *context)
{
    self->warn = warn;
    self->context = context;
    self->has_thread = true;
    self->thread = thread_start("log", run, self);
}

char *log_file_open(const char *path, const log_rotation_t *rotation, log_file_t **self_p)
{
    const char *slash = strrchr(path, '/');
    size_t dir_len = slash ? (size_t)(slash - path) + 1 : 0;
    log_file_t *self = xcalloc(1, sizeof *self);
    self->rotation = *rotation;
    self->path = xstrdup(path);
    self->dir = xstrndup(path, dir_len);
    self->name = self->path + dir_len;
    sem_init(&self->wake, 0, 0);
    make_directories(self->dir);
    self->fd = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0600);
    struct stat info = {0};
    char *error = NULL;
    if (self->fd < 0 || fstat(self->fd, &info) != 0) {
        error = xasprintf("open %s: %s", path, strerror(errno));
    } else if (!S_ISREG(info.st_mode)) {
        error = xasprintf("%s is not a regular file, so it cannot be rotated", path);
    }
    if (error) {
        destroy(self);
        return error;
    }
    log_file_written(self, (size_t)info.st_size);
    *self_p = self;
    return NULL;
}

void log_file_stop(log_file_t *self)
{
    if (self && self->has_thread) {
        atomic_store(&self->is_stopping, true);
        sem_post(&self->wake);
        pthread_join(self->thread, NULL);
        self->has_thread = false;
    }
}

void log_file_close(log_file_t **self_p)
{
    log_file_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        log_file_stop(self);
        destroy(self);
    }
}
