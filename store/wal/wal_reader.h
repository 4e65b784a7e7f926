/* wal_reader: reads the entries of a write-ahead log back from its files, in pieces. Not pure: reads through io and
 * changes nothing. It holds one extent in memory at a time, and no file stays open between calls. Entries that a
 * later record replaced are skipped. One thread owns an instance. */
#pragma once

#include "store/io/io.h"
#include "store/wal/wal_recover.h"

typedef struct wal_reader wal_reader_t;

/* `log` is what wal_read found in `dir`, also if it stopped at damage; borrowed for the call. The reader covers the
 * entries after log->base_index up to wal_recovered_last_index(log). */
wal_reader_t *wal_reader_new(io_t *io, const char *dir, const wal_recovered_t *log);
void wal_reader_destroy(wal_reader_t **self_p);

/* Extends the reader to a batch that was written after wal_read. `chain` is the CRC before it; returns the next. */
uint32_t wal_reader_add_batch(wal_reader_t *self, uint64_t sequence, uint64_t offset,
                              uint32_t chain, slice_t batch);
/* Forgets the segments with a lower sequence number. */
void wal_reader_drop_before(wal_reader_t *self, uint64_t sequence);
/* Returns the sequence number of the segment that holds the entry, or 0 if the reader does not cover it. */
uint64_t wal_reader_segment_of(const wal_reader_t *self, uint64_t index);

/* Appends the entries from `first` to `last` to *entries, but stops once that holds `bytes_max`. The reader must cover
 * them (asserted). 0; WAL_CORRUPT (the files have changed) or < 0 with *error. */
int wal_reader_read_bytes(wal_reader_t *self, uint64_t first, uint64_t last, size_t bytes_max,
                          entries_t *entries, char **error) __attribute__((warn_unused_result));
/* The same for one span: up to LIMIT_SPAN_ENTRIES entries or LIMIT_SPAN_BYTES. */
int wal_reader_read(wal_reader_t *self, uint64_t first, uint64_t last, entries_t *entries,
                    char **error) __attribute__((warn_unused_result));
