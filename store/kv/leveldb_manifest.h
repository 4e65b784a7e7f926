/* leveldb_manifest: parses and condenses LevelDB's MANIFEST, the log of changes to its set of tables. Pure.
 *
 * LevelDB treats some kinds of damage as the end of the file, and then deletes every table that the lost records
 * named. This parser reports such damage, so that the store can be checked before LevelDB opens it. */
#pragma once

#include "base/buf.h"

typedef struct {
    uint64_t number, bytes;
    uint32_t level;
    bytes_t *smallest, *largest; /* bounds of its keys, in LevelDB's internal form */
} leveldb_table_t;

typedef struct {
    uint64_t log_number; /* older logs have been flushed to tables */
    uint64_t next_file;  /* lowest file number that was unused when the last record was written */
    uint64_t last_sequence, previous_log;
    leveldb_table_t *tables; /* the live ones, by ascending number */
    size_t table_count, table_capacity;
    bool
        has_repeated_flush; /* parsing stopped at an intact record that flushes the same memtable again */
} leveldb_manifest_t;

/* Returns NULL, or a static description of the damage at *offset. An incomplete last record, as a crash leaves it, is
 * ignored. Call leveldb_manifest_deinit in either case. */
const char *leveldb_manifest_parse(leveldb_manifest_t *self, slice_t file, uint64_t *offset);
void leveldb_manifest_deinit(leveldb_manifest_t *self);

/* Returns the key in a table's bound, without LevelDB's sequence number. */
slice_t leveldb_bound_key(const bytes_t *bound);
/* Replaces long bounds by shorter ones that still enclose the table, as far as the tables of a level stay disjoint. A
 * shortened key keeps more than `keep_bytes`. */
void leveldb_manifest_shorten(leveldb_manifest_t *self, size_t keep_bytes);
/* Writes a MANIFEST with this state and no history into the empty `file`. */
void leveldb_manifest_write(const leveldb_manifest_t *self, buf_t *file);
