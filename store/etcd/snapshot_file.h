/* snapshot_file: maps an etcd database file read-only. The file is either the output of `snapshot save`, which ends
 * with a SHA-256, or a copy of a member's snap/db, which has none. One owner; zero-initialised is closed.
 *
 * Call snapshot_file_open, optionally snapshot_file_check_hash, and then snapshot_file_database. */
#pragma once

#include "store/etcd/bolt_read.h"
#include "store/io/io.h"

enum {
    SNAPSHOT_FILE_LOCKED = 1, /* another process, such as a running etcd, has locked it */
    SNAPSHOT_FILE_REFUSED = 2 /* it is not a valid snapshot */
};

typedef struct {
    io_t *io;
    io_file_t *file;
    slice_t mapped;
    slice_t content; /* without the hash */
    slice_t hash;    /* empty if the file has none */
} snapshot_file_t;

/* Opens and locks the file, so that etcd cannot open it for writing. Returns 0, SNAPSHOT_FILE_LOCKED, < 0, or
 * SNAPSHOT_FILE_REFUSED for a file that is empty, compressed, an archive or truncated. All but 0 set *error, which the
 * caller frees, and leave the file closed. */
int snapshot_file_open(snapshot_file_t *self, io_t *io, const char *path, char **error)
    __attribute__((warn_unused_result));
/* Idempotent. */
void snapshot_file_close(snapshot_file_t *self);
/* Whether the file is truncated inside the hash that follows the complete database. */
bool snapshot_file_has_partial_hash(const snapshot_file_t *self);
/* Reads the whole file and verifies its hash. Returns 0, SNAPSHOT_FILE_REFUSED if the hash is missing or wrong, or < 0.
 * All but 0 set *error. */
int snapshot_file_check_hash(const snapshot_file_t *self, char **error)
    __attribute__((warn_unused_result));
/* Opens the database, which is valid while the file is open. Only the meta pages are checked here. Other pages are
 * checked when they are read, or by bolt_check. Returns 0, or SNAPSHOT_FILE_REFUSED with *error. */
int snapshot_file_database(const snapshot_file_t *self, bolt_t *bolt, char **error)
    __attribute__((warn_unused_result));
