/* wal_disk: the WAL writer's hands: carries out DISK_WRITE on the files of a log directory.
 * Not pure; used by one thread, between two steps of the core. A write of one batch is one pwrite
 * and one fdatasync into zeros that are already on the disk. The next segment's zeros are written in
 * small slices after the batches of the second half of a segment, so that changing segments never
 * waits for them. */
#pragma once

#include "actors/runtime/metrics.h"
#include "messages/actor/msg.h"
#include "messages/limits.h"
#include "store/io/disk_space.h"
#include "store/io/io.h"
#include "store/wal/wal_recover.h"

typedef struct wal_disk wal_disk_t;

/* Opens the newest segment of `dir`, as recovery left it, for writing. `segment_bytes` as given to the
 * core; `metrics` may be NULL. 0 or < 0 with *error. */
int wal_disk_new(io_t *io, const char *dir, const wal_recovered_t *recovered,
                 uint64_t segment_bytes, metrics_t *metrics, wal_disk_t **self_p, char **error);
void wal_disk_destroy(wal_disk_t **self_p);
/* Sets how free space is measured. Segments that are kept only for followers take at most half of it, and the next
 * segment is prepared only if a quarter of the reserve remains. */
void wal_disk_set_space(wal_disk_t *self, disk_space_t (*space_of)(const char *dir));

/* 0: everything in `request` is on the disk. That there is no room to prepare the next segment is no error
 * before the current one is full: done->lacks_room. done->entries and done->read_error are yours.
 * < 0 with *error: the node must stop at once and acknowledge nothing more; no second call is allowed. */
int wal_disk_execute(wal_disk_t *self, const msg_disk_write_t *request, msg_disk_done_t *done,
                     char **error) __attribute__((warn_unused_result));

/* For an orderly stop, after the last write: moves the end marker (store/wal/wal_end.h) to the end of the log, so that
 * the next start notices if even the last batch is lost. 0 or < 0 with *error. */
int wal_disk_record_end(wal_disk_t *self, char **error) __attribute__((warn_unused_result));

/* wal_disk_execute as runtime_cfg_t.port wants it; context is a wal_disk_t. */
int wal_disk_port(void *context, const msg_t *request, msg_t **done_p, char **error_p);
