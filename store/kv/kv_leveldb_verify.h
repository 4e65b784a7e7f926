/* kv_leveldb_verify: the steps of a read-only open that precede LevelDB's. Private to kv_leveldb*.c. Callers free
 * *error_p. */
#pragma once

#include "base/buf.h"
#include "store/kv/leveldb_manifest.h"

typedef struct {
    char *manifest_name;
    leveldb_manifest_t manifest;
    /* If a failed flush left an incomplete or repeated record in the MANIFEST, the bytes before it. Otherwise 0. */
    uint64_t intact_bytes;
    /* What LevelDB should read instead of such a MANIFEST, or of a large one. Otherwise empty. */
    buf_t condensed;
} store_inventory_t;

/* ---- kv_leveldb_verify.c ---- */
/* Reads CURRENT and the MANIFEST, and checks them against the files in the directory. Returns 0, KV_ABSENT if there is
 * no store, or < 0 with *error_p. Call store_inventory_deinit in any case. For `manifest` see kv_read_only_cfg_t. */
int store_inventory_read(store_inventory_t *self, const char *path, const char *manifest,
                         char **error_p);
/* Checks that every table exists and is as long as the MANIFEST says. */
int store_inventory_check_tables(const store_inventory_t *self, const char *path, char **error_p);
void store_inventory_deinit(store_inventory_t *self);

/* ---- kv_leveldb_mirror.c ---- */
/* Creates a directory that LevelDB can open instead of `path`; see kv_read_only_cfg_t for `scratch`. Returns its path,
 * or NULL with *error_p. */
char *store_mirror_new(const store_inventory_t *inventory, const char *path, const char *scratch,
                       char **error_p);
/* Removes the directory and frees its path. Accepts NULL. */
void store_mirror_destroy(char **mirror_p);
