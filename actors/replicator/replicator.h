/* replicator: the log: positions, what is durable, what is committed, proposals, read index. Pure.
 * One instance per node, owned by one thread. It is the only actor that acknowledges anything; the
 * two marks `fence` and `open` (docs/internals/consensus.md) make that safe across term changes. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "actors/runtime/wall_clock.h"
#include "base/memory/memory_budget.h"
#include "messages/disk_capacity.h"

/* Logged for a message from a member with another history. */
#define REPLICATOR_OTHER_HISTORY "ignored a member whose entries conflict with committed entries"

typedef struct replicator replicator_t;

typedef struct {
    uint64_t member_id;
    uint64_t
        incarnation;  /* as the peer actor's: what this run asks of others has names of its own */
    uint64_t term;    /* recovered hard state */
    uint64_t commit;  /* highest commit index found in the log's batches */
    uint64_t applied; /* by the store; the applier is fed from here on */
    /* The entry before the first of `entries`. Those between `applied` and this one are fetched with READ_LOG. */
    uint64_t base_index, base_term;
    const bytes_t *configuration; /* encoded, at the base */
    uint64_t configuration_index;
    const entries_t *entries; /* recovered, all durable; borrowed */
    uint64_t last_lsn;
    uint64_t latest_ms;           /* nothing that the store has applied has a later time */
    wall_clock_t clock;           /* times of entries */
    uint64_t catchup_entries;     /* --snapshot-catchup-entries: a longer lag needs a snapshot */
    uint64_t election_timeout_us; /* a log record in flight for longer is a disk stall */
    uint64_t heartbeat_us;        /* a leader says so often that it leads */
    size_t max_learners;          /* --max-learners */
    bool strict_reconfig;         /* --strict-reconfig-check */
    bool uses_join;               /* --join: as leader, this member admits others */
    size_t founder_count;         /* in --join, or --bootstrap-expect */
    uint64_t history_id;          /* random; it becomes the cluster's if that has none. 0 = never */
    bool is_open_join;            /* --allow-open-join */
    leader_priority_t priority;   /* --leader-priority */
    bool is_in_conflict; /* the member takes no part in consensus (messages/peer/conflict.h) */
    memory_budget_t *memory;
    disk_capacity_t (*disk)(void *context); /* must not block; NULL = disks are not watched */
    void *disk_context;
    bool compacts_when_full;      /* --compact-when-full */
    const metrics_t *all_metrics; /* one block per actor, or NULL */
} replicator_cfg_t;

replicator_t *replicator_new(const replicator_cfg_t *cfg, metrics_t *metrics);
extern const core_ops_t replicator_ops;
