/* backup: writes scheduled backups of the store, in etcd's snapshot format. It is a separate actor because its calls to
 * the store and to io_t block; otherwise it is pure. One instance per node, owned by one thread.
 *
 * It receives RESTORED from the applier, with the store to read, at startup and after a snapshot is installed;
 * READ_AT and READ_FAIL from the replicator; and STOP.
 *
 * A backup is a linearizable read: it waits until the store has applied a read index (Raft dissertation, 6.4), so it
 * contains every write that was acknowledged before the time in its name.
 *
 * A backup is written to a temporary file, synced, read back and checked against its hash, and only then renamed. Old
 * backups are deleted after that. A failure is logged, shown in the metrics and retried; the member keeps serving. */
#pragma once

#include "actors/runtime/continuous_backup.h"
#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "actors/runtime/wall_clock.h"
#include "store/io/io.h"
#include "store/mvcc/meta/capacity.h"

typedef struct backup backup_t;

typedef struct {
    io_t *io;
    const char *directory; /* must exist; NULL = backups are disabled */
    uint64_t member_id;
    uint64_t interval_us;
    size_t keep;        /* how many backups of this member to keep; 0 = all */
    wall_clock_t clock; /* for the files' names */
    disk_capacity_t (*disk)(
        void *context); /* returns the directory's free space; NULL = unlimited */
    void *context;
    const metrics_t *maintenance; /* of that actor, for METRIC_IN_CONFLICT; may be NULL */
    const continuous_backup_t *continuous_backup;
    bool exports_checkpoints; /* snapshot files include the checkpoints of leases */
} backup_cfg_t;

/* Returns how long a backup waits for the cluster or for its directory before it fails. */
uint64_t backup_timeout_us(uint64_t interval_us);

/* Copies the directory name. */
backup_t *backup_new(const backup_cfg_t *cfg, metrics_t *metrics);
extern const core_ops_t backup_ops;
