/* data_dir_private: the state that the files of data_dir share. No other module includes this.
 *
 *   data_dir.c           the layout, the lock, and which generation is active
 *   data_dir_keep.c      keeps the store of a diverged member when it is replaced
 *   data_dir_promise.c   stores a founder's promise
 *   data_dir_damage.c    marks damaged data and sets it aside
 *   data_dir_reset.c     empties a stopped member, or replaces it with a restored one
 *   restore.c            creates a new directory with a preloaded store
 *   restore_leftovers.c  recognizes a restored member that was copied over an older one */
#pragma once

#include "store/data_dir/data_dir.h"
#include "store/data_dir/restore.h"
#include "store/io/dir.h"

#define LIMITED_FILE "LIMITED"

struct data_dir {
    io_t *io;
    char *path;
    char *member;
    char *wal;
    char *root;    /* member/store */
    char *current; /* member/store/CURRENT */
    char *store;   /* member/store/<generation> */
    char *scratch; /* member/store/scratch.tmp */
    uint64_t generation;
    bool is_store_missing; /* there is a WAL but no store; the first generation is created later */
    uint64_t prepared;     /* the highest number given to a new generation */
    io_file_t *lock;
    io_file_t *wal_lock; /* locks a --wal-dir, so that two members cannot share a WAL */
};

/* ---- data_dir.c ---- */
/* Opens a directory only for data_dir_find and for reading notes, without locking or changing it. */
data_dir_t *data_dir_peek(io_t *io, const data_dir_cfg_t *cfg);
/* The caller frees the result. */
char *generation_path(const data_dir_t *self, uint64_t generation);

/* ---- data_dir_keep.c ---- */
/* Removes the generation in `path`, or renames it to "<path>.kept" if data_dir_keep has marked it. */
int keep_or_remove(data_dir_t *self, const char *path, char **error);

/* ---- data_dir_damage.c ---- */
/* Completes data_dir_set_aside if it has begun, and otherwise does nothing. */
int finish_setting_aside(const data_dir_t *self, char **error);
/* Moves the log, and the chosen entries of member/, into directories called `name`. Can be repeated. */
int move_data(const data_dir_t *self, const char *name, bool (*is_chosen)(const char *name),
              char **error);
/* Moves the store from one member/ directory to another. */
int move_store(io_t *io, const char *from, const char *to, char **error);

/* ---- restore.c ---- */
/* Removes a file or a directory recursively. A missing one is not an error. */
int restore_remove_tree(io_t *io, const char *path);
/* Creates the WAL as it would be after installing a snapshot from another member. Returns NULL or an error. */
char *restore_create_wal(io_t *io, const restore_cfg_t *cfg, const char *path);

/* ---- restore_leftovers.c ---- */
/* Returns DATA_DIR_CORRUPT if the member has just been restored, so that the file `marker` is an older member's. */
int check_not_restored(const data_dir_t *self, const char *marker, char **error);
