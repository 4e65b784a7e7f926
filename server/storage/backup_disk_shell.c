#include "server/storage/backup_disk_shell.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "actors/support/backup/backup.h"
#include "base/time/clock_shell.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "server/process/own_program_shell.h"
#include "server/storage/backup_io_shell.h"
#include "store/io/disk_space.h"

enum {
    POLL_MS = 100,
    STOP_TIMEOUT_S = 1,
    SLOWEST_BYTES_PER_S = 100000, /* a slower share counts as hung */
};

struct backup_disk {
    io_t io;
    const char *directory;
    uint64_t timeout_us;
    const data_disks_t *data;
    log_t *log;
    pid_t child; /* 0 if it could not be started */
    int socket;
    bool awaits_reply;
    bool has_compared_disks;
    atomic_bool is_stopping;
    uint64_t file_bytes; /* the largest size that a file has reached */
    backup_io_packet_t packet;
};

/* ---- calls to the child ---- */

static int receive_reply(backup_disk_t *self, uint64_t timeout_us)
{
    uint64_t began_us = clock_monotonic_us();
    struct pollfd input = {.fd = self->socket, .events = POLLIN};
    while (poll(&input, 1, POLL_MS) <= 0) {
        uint64_t waited_us = clock_monotonic_us() - began_us;
        if (waited_us >= timeout_us ||
            (atomic_load(&self->is_stopping) && waited_us / US_PER_S >= STOP_TIMEOUT_S)) {
            return -ETIMEDOUT;
        }
    }
    self->awaits_reply = false;
    return recv(self->socket, &self->packet, sizeof self->packet, 0) > 0 ? 0 : -ECHILD;
}

/* Depending on the share, syncing, closing or renaming a file transfers all of it. */
static uint64_t timeout_us_of(const backup_disk_t *self, backup_io_op_t op)
{
    bool may_transfer = op == BACKUP_IO_SYNC || op == BACKUP_IO_CLOSE || op == BACKUP_IO_RENAME;
    uint64_t transfer_s = may_transfer ? self->file_bytes / SLOWEST_BYTES_PER_S : 0;
    return self->timeout_us + transfer_s * US_PER_S;
}

/* Returns the operation's result, and leaves the reply's data in self->packet. */
static int call(io_t *io, backup_io_header_t request, slice_t data)
{
    backup_disk_t *self = (backup_disk_t *)io;
    if (data.len > BACKUP_IO_DATA_BYTES) {
        return -ENAMETOOLONG;
    }
    int rc = self->awaits_reply ? receive_reply(self, 0) : 0;
    if (rc) {
        return rc;
    }
    self->packet.header = request;
    memcpy(self->packet.data, data.data, data.len);
    if (send(self->socket, &self->packet, sizeof request + data.len, MSG_NOSIGNAL) < 0) {
        return -ECHILD;
    }
    self->awaits_reply = true;
    rc = receive_reply(self, timeout_us_of(self, request.op));
    return rc ? rc : (int)self->packet.header.result;
}

static int call_with_path(io_t *io, backup_io_op_t op, const char *path)
{
    return call(io, (backup_io_header_t){.op = op}, slice(path, strlen(path) + 1));
}

static int call_with_range(io_t *io, backup_io_op_t op, uint64_t offset, uint64_t len)
{
    return call(io, (backup_io_header_t){.op = op, .offset = offset, .len = len}, slice_str(""));
}

/* ---- the disk ---- */

static bool is_on_device(const char *path, dev_t device)
{
    struct stat info;
    return stat(path, &info) == 0 && info.st_dev == device;
}

static void warn_once_of_same_disk(backup_disk_t *self)
{
    dev_t device;
    if (self->has_compared_disks ||
        call_with_path(&self->io, BACKUP_IO_DEVICE, self->directory) != 0) {
        return;
    }
    self->has_compared_disks = true;
    memcpy(&device, self->packet.data, sizeof device);
    if (is_on_device(self->data->store, device) || is_on_device(self->data->wal, device)) {
        log_write(self->log, LEVEL_WARN, LOG_HERE,
                  "--backup-dir is on the same disk as the data: if that disk fails, the backups "
                  "are lost too",
                  NULL);
    }
}

disk_capacity_t backup_disk_measure(void *context)
{
    backup_disk_t *self = context;
    disk_space_t space = {.free_bytes = UINT64_MAX};
    if (call_with_path(&self->io, BACKUP_IO_SPACE, self->directory) == 0) {
        memcpy(&space, self->packet.data, sizeof space);
    }
    return (disk_capacity_t){.left = disk_space_spare(space), .reserve = space.reserve_bytes};
}

/* ---- io_ops_t ---- */

static int disk_open(io_t *io, const char *path, unsigned flags, io_file_t **file_p)
{
    backup_io_header_t request = {.op = BACKUP_IO_OPEN, .flags = flags};
    int rc = call(io, request, slice(path, strlen(path) + 1));
    *file_p = rc ? NULL : (io_file_t *)io; /* the child has only one file, so any handle will do */
    return rc;
}

static int disk_close(io_t *io, io_file_t *file)
{
    (void)file;
    return call_with_range(io, BACKUP_IO_CLOSE, 0, 0);
}

static size_t fit_packet(size_t len)
{
    return len < BACKUP_IO_DATA_BYTES ? len : BACKUP_IO_DATA_BYTES;
}

static ssize_t disk_read(io_t *io, io_file_t *file, void *data, size_t len, uint64_t offset)
{
    (void)file;
    int count = call_with_range(io, BACKUP_IO_READ, offset, fit_packet(len));
    if (count > 0) {
        memcpy(data, ((backup_disk_t *)io)->packet.data, (size_t)count);
    }
    return count;
}

static ssize_t disk_write(io_t *io, io_file_t *file, const void *data, size_t len, uint64_t offset)
{
    (void)file;
    backup_disk_t *self = (backup_disk_t *)io;
    self->file_bytes = offset + len > self->file_bytes ? offset + len : self->file_bytes;
    backup_io_header_t request = {.op = BACKUP_IO_WRITE, .offset = offset, .len = fit_packet(len)};
    return call(io, request, slice(data, request.len));
}

static void disk_write_behind(io_t *io, io_file_t *file, uint64_t offset, uint64_t len)
{
    (void)file;
    (void)call_with_range(io, BACKUP_IO_WRITE_BEHIND, offset, len);
}

static int disk_sync(io_t *io, io_file_t *file)
{
    (void)file;
    return call_with_range(io, BACKUP_IO_SYNC, 0, 0);
}

static int disk_rename(io_t *io, const char *from, const char *to)
{
    buf_t paths = {0};
    buf_append(&paths, from, strlen(from) + 1);
    buf_append(&paths, to, strlen(to) + 1);
    int rc = call(io, (backup_io_header_t){.op = BACKUP_IO_RENAME}, buf_slice(&paths));
    buf_deinit(&paths);
    return rc;
}

static int disk_remove(io_t *io, const char *path)
{
    return call_with_path(io, BACKUP_IO_REMOVE, path);
}

static int disk_sync_dir(io_t *io, const char *path)
{
    return call_with_path(io, BACKUP_IO_SYNC_DIR, path);
}

static int disk_list(io_t *io, const char *path, char ***names_p, size_t *count)
{
    backup_disk_t *self = (backup_disk_t *)io;
    warn_once_of_same_disk(self);
    int total = call_with_path(io, BACKUP_IO_LIST, path);
    if (total <= 0) {
        return total;
    }
    *names_p = xcalloc((size_t)total, sizeof **names_p);
    for (size_t i = 0; i < (size_t)total; i++) {
        int rc = call_with_range(io, BACKUP_IO_NAME_AT, i, 0);
        if (rc) {
            io_names_free(names_p, i);
            return rc;
        }
        (*names_p)[i] = xstrdup(self->packet.data);
    }
    *count = (size_t)total;
    return 0;
}

static const io_ops_t ops = {
    .open = disk_open,
    .close = disk_close,
    .read = disk_read,
    .write = disk_write,
    .write_behind = disk_write_behind,
    .sync = disk_sync,
    .rename = disk_rename,
    .remove = disk_remove,
    .sync_dir = disk_sync_dir,
    .list = disk_list,
};

/* ---- lifecycle ---- */

/* The child blocks all signals, because those for the process group are meant for the member. It does not inherit the
 * output, whose reader would otherwise wait for a hung child. Returns 0 or an errno. */
static int start_child(backup_disk_t *self)
{
    char program[PATH_MAX];
    own_program_path(program);
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return errno;
    }
    sigset_t signals;
    sigfillset(&signals);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &signals);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, ends[1], STDIN_FILENO);
    posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
    char name[] = BACKUP_IO_NAME;
    char *argv[] = {name, NULL};
    int error = posix_spawnp(&self->child, program, &files, &attributes, argv, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    close(ends[1]);
    self->socket = ends[0];
    return error;
}

backup_disk_t *backup_disk_new(const options_t *options, const data_disks_t *data, log_t *log)
{
    if (!options->backup_dir) {
        return NULL;
    }
    backup_disk_t *self = xcalloc(1, sizeof *self);
    self->io.ops = &ops;
    self->directory = options->backup_dir;
    self->timeout_us = backup_timeout_us(options->backup_interval_us);
    self->data = data;
    self->log = log;
    self->socket = -1;
    int error = start_child(self);
    if (error) {
        self->child = 0;
        log_write(log, LEVEL_WARN, LOG_HERE,
                  "cannot start the " BACKUP_IO_NAME " process, so scheduled backups will fail",
                  LOG_FIELDS(log_text("error", strerror(error))));
    }
    return self;
}

io_t *backup_disk_io(backup_disk_t *self)
{
    return &self->io;
}

void backup_disk_begin_stop(backup_disk_t *self)
{
    if (self) {
        atomic_store(&self->is_stopping, true);
    }
}

void backup_disk_destroy(backup_disk_t **self_p)
{
    backup_disk_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    /* Only a child that responds and has no open file is certain to exit. Otherwise init reaps it. */
    if (self->child && disk_close(&self->io, NULL) == 0) {
        (void)kill(self->child, SIGKILL);
        (void)waitpid(self->child, NULL, 0);
    }
    if (self->socket >= 0) {
        close(self->socket);
    }
    free(self);
}
