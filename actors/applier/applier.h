/* applier: applies committed entries to the store: the only writer of it. Pure: the store comes in
 * as a handle, time with each step. One instance per node, owned by one thread.
 *
 * What the store holds is a function of the log alone: nothing here looks at the clock, the
 * configuration of this member or who proposed an entry, except to decide who gets an answer. Entries
 * that have piled up are applied in spans, one store batch each; then, in this order, the gateway gets the
 * position and its answers, watch the span's events unless nobody watches (SUBSCRIBE_EVENTS), lease its grants and
 * revocations, and the position when it waits for it (NOTIFY_APPLIED_AT). The replicator only keeps its memory within
 * bounds by the position, so it hears of it every so many entries.
 * A snapshot of another member takes its place among them: everybody then gets the new store. */
#pragma once

#include "actors/runtime/metrics.h"
#include "actors/runtime/step.h"
#include "base/memory/memory_budget.h"
#include "store/data_dir/generations.h"
#include "store/mvcc/mvcc_read.h"

typedef struct applier applier_t;

typedef struct {
    shared_t *store;            /* kv_t; a reference of its own is taken */
    generations_t *generations; /* where SNAP_INSTALL puts another one in force; borrowed */
    /* By gateway: entries with this InternalRaftRequest.ID are answered to it. The first is not 0. */
    uint64_t origins[GATEWAYS_MAX];
    uint64_t member_id;    /* this one's */
    uint64_t start_commit; /* nothing is served before this index is applied, */
    uint64_t
        repair_index; /* nor before this one, which may not be committed and says that this store differs; */
    uint64_t repair_term;   /* unless a later leader has put others in its place */
    bool compares_first;    /* --feature-gates=InitialCorruptCheck=true: nor before COMPARED */
    bool uses_join;         /* --join: the replicator must know whether authentication is enabled */
    uint64_t flush_entries; /* --snapshot-count: entries between forced flushes */
    uint64_t catchup_entries; /* --snapshot-catchup-entries: what the replicator keeps; 0 = nothing,
                                   * and it hears of every span */
    /* The longest time for which the replicator is not told of an applied entry; 0 = no limit. */
    uint64_t report_interval_us;
    size_t compaction_rows;       /* --compaction-batch-limit */
    uint64_t compaction_sleep_us; /* --compaction-sleep-interval */
    size_t response_bytes_max;    /* --max-response-bytes, if it was given; 0 = no limit */
    mvcc_budget_t inline_budget; /* for the reads of one entry; 0 = the default; tests use others */
    size_t entry_bytes_max;      /* 0 = LIMIT_ENTRY_BYTES; tests use less */
    const bytes_t *configuration; /* the members before the log's first entry; may be NULL */
    memory_budget_t *memory;
} applier_cfg_t;

/* NULL with *error_p (yours) when the store cannot be read. */
applier_t *applier_new(const applier_cfg_t *cfg, metrics_t *metrics, char **error_p);
/* The applied index found in the store: what replicator_cfg_t.applied must be. */
uint64_t applier_applied_index(const applier_t *self);
uint64_t applier_applied_term(const applier_t *self);
/* The last entry that the store proves to be committed: the applied one, or the next if a part of it is written. */
uint64_t applier_committed_index(const applier_t *self);
/* No entry that the store has applied has a later time: replicator_cfg_t.latest_ms. */
uint64_t applier_latest_ms(const applier_t *self);
extern const core_ops_t applier_ops;
