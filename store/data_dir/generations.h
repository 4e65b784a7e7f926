/* generations: the stores of one member: the one in force, and the one that is being received from
 * another member. Two implementations: LevelDB databases in the data directory, and maps in memory for
 * the simulator. Not pure.
 *
 * Two actors use it: the keeper makes a generation, fills it, seals it, and removes what nobody needs any
 * more; the applier puts a sealed one in force. One installation runs at a time, and what they do to it is
 * ordered by the messages between them (docs/internals/consensus.md, "Snapshot transfer"), so nothing is
 * locked here.
 *
 * All int functions return 0, or < 0 and *error (yours): the node stops. After a start that
 * was refused nothing has been changed that matters. */
#pragma once

#include "base/memory/memory_budget.h"
#include "base/memory/shared.h"
#include "store/data_dir/data_dir.h"
#include "store/kv/kv.h"
#include "store/migrate/migration.h"

typedef struct generations generations_t;

typedef struct {
    int (*open)(generations_t *self, uint64_t marked, shared_t **store_p, char **error);
    uint64_t (*current)(const generations_t *self);
    int (*prepare)(generations_t *self, uint64_t *generation, shared_t **store_p, char **error);
    int (*seal)(generations_t *self, uint64_t generation, shared_t *store, char **error);
    int (*put_in_force)(generations_t *self, uint64_t generation, shared_t *store, char **error);
    int (*remove)(generations_t *self, uint64_t generation, char **error);
    int (*keep)(generations_t *self, slice_t differing_keys, char **error);
    int (*space)(generations_t *self, disk_space_t *space, char **error);
    void (*destroy)(generations_t **self_p);
} generations_ops_t;

/* Implementations put this first in their own struct. */
struct generations {
    const generations_ops_t *ops;
};

/* The start: finishes an installation whose mark is in the log (`marked`: the generation that
 * wal_recovered_t names, 0 = none), removes what is not in force, and opens what is. *store_p: kv_t. */
int generations_open(generations_t *self, uint64_t marked, shared_t **store_p, char **error)
    __attribute__((warn_unused_result));
/* The number of the one in force. */
uint64_t generations_current(const generations_t *self);

/* A new, empty store, with a number that was never in use. */
int generations_prepare(generations_t *self, uint64_t *generation, shared_t **store_p, char **error)
    __attribute__((warn_unused_result));
/* 0: everything written to it is on the disk and can be found there: it may be marked in the log. KV_LATER, without an
 * error: it is not, as in kv_flush; ask again in a while. */
int generations_seal(generations_t *self, uint64_t generation, shared_t *store, char **error)
    __attribute__((warn_unused_result));
/* From now on a start opens this one. Only after its mark is durable. */
int generations_put_in_force(generations_t *self, uint64_t generation, shared_t *store,
                             char **error) __attribute__((warn_unused_result));
/* Not the one in force, and nobody holds its store any more. */
int generations_remove(generations_t *self, uint64_t generation, char **error)
    __attribute__((warn_unused_result));
/* The one in force differs from what most members have: when another one has taken its place, generations_remove
 * only sets it aside, with this list. Before that one is sealed. */
int generations_keep(generations_t *self, slice_t differing_keys, char **error)
    __attribute__((warn_unused_result));
/* Room for more stores. */
int generations_space(generations_t *self, disk_space_t *space, char **error)
    __attribute__((warn_unused_result));
/* Accepts NULL and nulls the pointer. */
void generations_destroy(generations_t **self_p);

/* ---- implementations ---- */
typedef struct {
    data_dir_t *dir; /* borrowed; opened, not yet settled */
    /* Told how long each write to the store in force took, on the writer's thread; or NULL. */
    void (*on_write)(void *context, uint64_t micros);
    void *on_write_context;
    size_t open_tables;         /* as in kv_leveldb_cfg_t */
    uint64_t record_file_bytes; /* the same */
    uint64_t memory_bytes;      /* the same */
    migration_cfg_t migration;  /* for a store that has to be migrated at the start */
    memory_budget_t *memory;
    bool discards_diagnostics; /* see kv_leveldb_discard_diagnostics */
} generations_leveldb_cfg_t;
generations_t *generations_leveldb_new(const generations_leveldb_cfg_t *cfg);
/* Verifies the store that generations_open is going to open, without changing the data directory. *store_p: that store,
 * read-only, for further checks; an empty one if there is none yet. Release it before generations_open, and pass the
 * same `marked`. generations_open does this step itself if the caller has not. */
int generations_leveldb_inspect(generations_t *self, uint64_t marked, shared_t **store_p,
                                char **error) __attribute__((warn_unused_result));
