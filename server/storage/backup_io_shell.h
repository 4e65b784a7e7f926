/* backup_io: the child process that makes all system calls on --backup-dir, on behalf of backup_disk_shell.h.
 *
 * A thread would not do. A call on a hung FUSE mount can outlast SIGKILL, and so can the closing of its files at exit.
 * The member could then neither exit nor release its ports and its data directory.
 *
 * The child is quorald itself under another name. Its standard input is a SOCK_SEQPACKET socket, on which it answers
 * each request with one reply. It has at most one open file. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#define BACKUP_IO_NAME "quoral-backup"

enum { BACKUP_IO_DATA_BYTES = 64 << 10 }; /* fits the default socket buffer */

/* Most operations are those of io_ops_t. A request's data is a path with its terminator, unless noted otherwise. */
typedef enum {
    BACKUP_IO_OPEN,
    BACKUP_IO_CLOSE,
    BACKUP_IO_READ,
    BACKUP_IO_WRITE, /* takes the bytes to write */
    BACKUP_IO_WRITE_BEHIND,
    BACKUP_IO_SYNC,
    BACKUP_IO_RENAME, /* takes two paths */
    BACKUP_IO_REMOVE,
    BACKUP_IO_SYNC_DIR,
    BACKUP_IO_LIST,    /* reads the directory, and returns the number of names */
    BACKUP_IO_NAME_AT, /* replies with name number `offset` of the last LIST */
    BACKUP_IO_SPACE,   /* replies with a disk_space_t */
    BACKUP_IO_DEVICE,  /* replies with a dev_t */
} backup_io_op_t;

typedef struct {
    backup_io_op_t op;
    unsigned flags;
    uint64_t offset, len;
    int64_t result; /* in a reply: 0, a count or a negative errno */
} backup_io_header_t;

/* Only the used part of `data` is sent. */
typedef struct {
    backup_io_header_t header;
    char data[BACKUP_IO_DATA_BYTES];
} backup_io_packet_t;

/* The child's main function. Returns its exit code when the member has closed the socket. */
int backup_io_main(void);
