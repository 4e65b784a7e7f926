/* wal_dir: a write-ahead log as a directory: making a new one, opening what is there.
 * Not pure: reads and writes through io. The caller holds the lock on the data directory.
 *
 *   0000000000000001.wal, …2.wal   segments, in hexadecimal sequence, without gaps
 *   end-<sequence>-<offset>        the log reaches at least this far (wal_end.h)
 *   spare.tmp                      the next segment being prepared; removed at start */
#pragma once

#include "store/io/io.h"
#include "store/wal/wal_recover.h"

enum { WAL_ABSENT = 4, WAL_PRESENT = 5 }; /* besides WAL_CORRUPT */

/* Returns true if `name` is that of a segment or an end marker. */
bool wal_is_own_file(const char *name);

/* What a new log begins with. */
typedef struct {
    wal_identity_t identity;
    uint64_t segment_bytes; /* 0 = LIMIT_WAL_SEGMENT_BYTES */
    uint64_t term, vote;
    uint64_t base_index, base_term; /* of the snapshot it begins after; 0, 0 without one */
    uint64_t configuration_index;
    const bytes_t *configuration; /* in force at base_index; NULL = none yet */
    entries_t entries;            /* follow base_index; borrowed */
    uint64_t commit;
} wal_initial_t;

/* The initial log of a new cluster, by convention of this project: term 1, no vote, and at (1, 1)
 * one CONFIGURATION entry with the first members, committed: every first member writes the same.
 * `initial.entries` is yours to deinit. */
wal_initial_t wal_initial_cluster(wal_identity_t identity, bytes_t *configuration);

/* Makes the directory and its first segment, durably. 0, WAL_PRESENT (a log is there: nothing is
 * touched), or < 0; both set *error. A crash on the way leaves no log. */
int wal_create(io_t *io, const char *dir, const wal_initial_t *initial, char **error);

typedef struct {
    size_t memory_bytes_max; /* as in wal_recovered_t; 0 = all entries stay in memory */
    uint64_t first_sequence; /* older segments are ignored; 0 = none is. For reading past damage. */
} wal_read_cfg_t;

/* Reads and verifies the log, one segment at a time. Opens files read-only and changes nothing.
 * 0; WAL_ABSENT: no log there; WAL_CORRUPT: refuse to start; < 0. All but 0 set *error, which names
 * file, offset and reason. After a failure *recovered describes the log up to the damage (nothing if its
 * segment_count is 0). *recovered: zeroed before, deinit after, whatever is returned. */
int wal_read(io_t *io, const char *dir, const wal_read_cfg_t *cfg, wal_recovered_t *recovered,
             char **error);

/* Makes a log that wal_read has accepted ready for writing: zeroes an unfinished last write, removes the spare,
 * syncs, and moves the end marker. Only afterwards is everything in *recovered known to be on the disk, so call it
 * before anything else is written on the strength of the log. 0, or < 0 with *error. */
int wal_repair(io_t *io, const char *dir, wal_recovered_t *recovered, char **error);

/* Sets *error to the message for a damaged segment and returns WAL_CORRUPT. */
int wal_segment_corrupt(const char *path, wal_fault_t fault, char **error);
