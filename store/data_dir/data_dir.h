/* data_dir: the layout of a member's data directory, its lock, and which generation of the store
 * is in force. Not pure: reads and writes through io. One owner, who may let two threads use it in turns
 * (store/data_dir/generations.h); docs/internals/data_directory.md.
 *
 *   <data>/member/LOCK            locked while a process uses the directory; holds its process id
 *   <data>/member/wal/            the write-ahead log, unless it has a directory of its own
 *   <data>/member/LIMITED         this member began its cluster with a version that has a default quota
 *   <data>/member/store/CURRENT   the number of the generation in force
 *   <data>/member/store/<n>/      one generation: a LevelDB database
 *   <data>/member/store/<n>.kept/ one that differed from the other members' and was replaced
 *
 * Installing a snapshot builds a new generation beside the one in force: data_dir_prepare, fill and
 * flush the database at the path it gives, data_dir_seal. Then a mark in the log decides: data_dir_switch
 * puts it in force, and if a crash comes before, data_dir_settle at the next start does. What has neither
 * a mark nor CURRENT behind it is removed there. */
#pragma once

#include "store/io/disk_space.h"
#include "store/io/io.h"
#include "store/migrate/migration_dir.h"

typedef struct data_dir data_dir_t;

enum {
    DATA_DIR_LOCKED = 8,  /* another process uses it */
    DATA_DIR_FOREIGN = 9, /* it belongs to etcd */
    DATA_DIR_CORRUPT = 10 /* CURRENT is missing, unreadable or names nothing */
};

typedef struct {
    const char *path;     /* --data-dir; made with its parents when missing */
    const char *wal_path; /* --wal-dir; NULL = inside the data directory */
} data_dir_cfg_t;

/* Makes what is missing, locks, finds the generation in force. The others stay until data_dir_settle.
 * 0, DATA_DIR_… or a negative errno; all but 0 leave *self_p NULL and set *error (yours). */
int data_dir_open(data_dir_t **self_p, io_t *io, const data_dir_cfg_t *cfg, char **error)
    __attribute__((warn_unused_result));
/* The two steps of data_dir_open, for callers that keep a damaged directory locked. Until data_dir_load has returned 0,
 * only data_dir_wal and the functions of data_dir_join.h may be used. */
int data_dir_lock(data_dir_t **self_p, io_t *io, const data_dir_cfg_t *cfg, char **error)
    __attribute__((warn_unused_result));
int data_dir_load(data_dir_t *self, char **error) __attribute__((warn_unused_result));
/* Unlocks. Close WAL and store first. */
void data_dir_close(data_dir_t **self_p);

const char *data_dir_wal(const data_dir_t *self);
/* Finds the generation that this start is going to use, and changes nothing. `marked`: the generation of the newest
 * snapshot in the log, 0 = none. Returns 0 with *path_p (yours; NULL if the store does not exist yet), or
 * DATA_DIR_CORRUPT with *error if log and store do not belong together. */
int data_dir_find(const data_dir_t *self, uint64_t marked, char **path_p, char **error)
    __attribute__((warn_unused_result));
/* Puts that generation in force and removes all others. Call it once, after the generation has been verified and before
 * it is opened for writing. 0, DATA_DIR_CORRUPT or < 0; all but 0 set *error. */
int data_dir_settle(data_dir_t *self, uint64_t marked, char **error)
    __attribute__((warn_unused_result));
/* The generation in force, and its path: a string that lives until the next switch. */
uint64_t data_dir_generation(const data_dir_t *self);
const char *data_dir_store(const data_dir_t *self);
/* The path for kv_read_only_cfg_t.scratch. */
const char *data_dir_scratch(const data_dir_t *self);
io_t *data_dir_io(const data_dir_t *self);

/* The log is made before the store: so a store without a log has lost it. 0, DATA_DIR_CORRUPT or < 0 with *error. */
int data_dir_check_new(const data_dir_t *self, char **error) __attribute__((warn_unused_result));

/* The cluster that this member begins has the default quota (store/mvcc/meta/capacity.h). Durable after 0; < 0 with
 * *error. */
int data_dir_limit(const data_dir_t *self, char **error) __attribute__((warn_unused_result));
bool data_dir_is_limited(const data_dir_t *self);

/* Makes an empty place for a new generation, with a number that was never in use. *path_p is yours. */
int data_dir_prepare(data_dir_t *self, uint64_t *generation, char **path_p, char **error)
    __attribute__((warn_unused_result));
/* Everything in its directory can be found after a power cut, and it is marked as migrated. Its database must be
 * flushed and repaired (store/migrate/legacy_repair.h). */
int data_dir_seal(data_dir_t *self, uint64_t generation, char **error)
    __attribute__((warn_unused_result));
/* Puts a sealed generation in force, durably. On failure nobody knows which one is in force: the node
 * stops. */
int data_dir_switch(data_dir_t *self, uint64_t generation, char **error)
    __attribute__((warn_unused_result));
/* Removes a generation that is not in force and whose database is closed, unless data_dir_keep was called for it: then
 * it is only set aside. */
int data_dir_remove(data_dir_t *self, uint64_t generation, char **error)
    __attribute__((warn_unused_result));
/* The generation in force differs from what most members have: it is to be kept, with this list (JSON lines), when
 * another one has taken its place. May be called again. */
int data_dir_keep(data_dir_t *self, slice_t differing_keys, char **error)
    __attribute__((warn_unused_result));
/* On the file system of the stores. */
int data_dir_space(const data_dir_t *self, disk_space_t *space, char **error)
    __attribute__((warn_unused_result));

/* Returns the paths that store/migrate works on. They are valid until the next data_dir_switch. */
migration_dir_t data_dir_migration(const data_dir_t *self);
