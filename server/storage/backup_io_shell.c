#include "server/storage/backup_io_shell.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "store/io/disk_space.h"
#include "store/io/io.h"

typedef struct {
    io_file_t *file;
    char **names;
    size_t name_count;
    backup_io_packet_t packet; /* the request, and then its reply */
    size_t reply_bytes;
} backup_io_t;

static int reply_with(backup_io_t *self, const void *data, size_t len)
{
    memcpy(self->packet.data, data, len);
    self->reply_bytes = len;
    return 0;
}

static int64_t execute(backup_io_t *self)
{
    io_t *io = io_posix();
    const backup_io_header_t *request = &self->packet.header;
    char *data = self->packet.data;
    int rc = 0;
    switch (request->op) {
    case BACKUP_IO_OPEN:
        (void)io_close(io, &self->file); /* a backup that timed out has left its file open */
        return io_open(io, data, request->flags, &self->file);
    case BACKUP_IO_CLOSE: return io_close(io, &self->file);
    case BACKUP_IO_READ:
        rc = io_read(io, self->file, data, request->len, request->offset, &self->reply_bytes);
        return rc ? rc : (int64_t)self->reply_bytes;
    case BACKUP_IO_WRITE:
        rc = io_write(io, self->file, slice(data, request->len), request->offset);
        return rc ? rc : (int64_t)request->len;
    case BACKUP_IO_WRITE_BEHIND:
        io_write_behind(io, self->file, request->offset, request->len);
        return 0;
    case BACKUP_IO_SYNC: return io_sync(io, self->file);
    case BACKUP_IO_RENAME: return io_rename(io, data, data + strlen(data) + 1);
    case BACKUP_IO_REMOVE: return io_remove(io, data);
    case BACKUP_IO_SYNC_DIR: return io_sync_dir(io, data);
    case BACKUP_IO_LIST:
        io_names_free(&self->names, self->name_count);
        rc = io_list(io, data, &self->names, &self->name_count);
        return rc ? rc : (int64_t)self->name_count;
    case BACKUP_IO_NAME_AT: {
        const char *name = request->offset < self->name_count ? self->names[request->offset] : NULL;
        return name ? reply_with(self, name, strlen(name) + 1) : -EINVAL;
    }
    case BACKUP_IO_SPACE: {
        disk_space_t space = disk_space_of(data);
        return reply_with(self, &space, sizeof space);
    }
    case BACKUP_IO_DEVICE: {
        struct stat info;
        return stat(data, &info) ? -errno : reply_with(self, &info.st_dev, sizeof info.st_dev);
    }
    }
    return -EINVAL;
}

int backup_io_main(void)
{
    static backup_io_t self;
    (void)prctl(PR_SET_NAME, BACKUP_IO_NAME);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* a blocked call would not notice the closed socket */
    while (recv(STDIN_FILENO, &self.packet, sizeof self.packet, 0) > 0) {
        self.reply_bytes = 0;
        self.packet.header.result = execute(&self);
        size_t len = sizeof self.packet.header + self.reply_bytes;
        if (send(STDIN_FILENO, &self.packet, len, MSG_NOSIGNAL) < 0) {
            return 1;
        }
    }
    return 0;
}
