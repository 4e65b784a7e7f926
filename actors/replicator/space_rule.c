#include "actors/replicator/space_rule.h"

#include "messages/limits.h"

enum {
    COPIES = 2, /* an entry is written to the WAL and to the store */
    FEW_BYTES = 64 << 10
};

static uint64_t minus(uint64_t whole, uint64_t part)
{
    return whole > part ? whole - part : 0;
}

/* Returns how much a full member may write in order to catch up from the log. Reclaiming space needs the other half of
 * the reserve (store/io/disk_space.h). */
static uint64_t borrowable_bytes(disk_capacity_t disk)
{
    return minus(disk_capacity_free(disk), disk.reserve / 2);
}

/* Returns how much of a snapshot the keeper would accept. Some space remains for one even after the WAL has taken all
 * that it may, because only a snapshot can free a member that has logged more than it can apply. */
static uint64_t receivable_bytes(disk_capacity_t disk)
{
    uint64_t free_bytes = disk_capacity_free(disk);
    return minus(free_bytes, disk_capacity_snapshot_floor(free_bytes, disk.reserve));
}

/* Returns the size of the further segments that the WAL may use. The early allocation of the next one must not lower
 * the result, or a member would stop halfway. */
static uint64_t further_segment_bytes(const space_facts_t *facts)
{
    uint64_t unused = disk_capacity_free(facts->disk) + facts->wal_spare_bytes;
    uint64_t segments = minus(unused, facts->disk.reserve / 4) / LIMIT_WAL_SEGMENT_BYTES;
    return segments * LIMIT_WAL_SEGMENT_BYTES;
}

/* Returns how many bytes of entries the WAL can take at best, and still record votes. */
static uint64_t loggable_bytes(const space_facts_t *facts)
{
    return minus(facts->wal_free_bytes + further_segment_bytes(facts), FEW_BYTES);
}

/* A batch never spans segments, so entries that exceed the rest of the current one may be unable to use any of it. */
bool space_rule_can_log(const space_facts_t *facts, uint64_t bytes)
{
    return bytes <= minus(facts->wal_free_bytes, FEW_BYTES) ||
           bytes <= minus(further_segment_bytes(facts), FEW_BYTES);
}

/* A member resumes later than it freezes, because each change moves its clients. */
static uint64_t resume_bytes(disk_capacity_t disk)
{
    return disk.reserve + 2 * disk_capacity_margin(disk);
}

/* The size of the leader's store is an estimate. */
static uint64_t copy_bytes(const space_facts_t *facts)
{
    return facts->leader.store_bytes + facts->leader.store_bytes / 16;
}

/* Returns the free space for a copy of the leader's store. */
static uint64_t snapshot_bytes(const space_facts_t *facts)
{
    return resume_bytes(facts->disk) + copy_bytes(facts);
}

/* Entries help even if only some of them fit. A snapshot that does not fit would be sent again and again. */
static bool has_space(space_state_t state, const space_facts_t *facts)
{
    bool needs_snapshot =
        facts->leader.missing_bytes == SPACE_MISSING_SNAPSHOT && !facts->is_leader;
    if (needs_snapshot && copy_bytes(facts) > receivable_bytes(facts->disk)) {
        return false; /* even if it has resumed or restarted meanwhile */
    }
    uint64_t needed = needs_snapshot ? snapshot_bytes(facts) : resume_bytes(facts->disk);
    return disk_capacity_is_ample(facts->disk) &&
           (!space_is_frozen(state) || facts->disk.left >= needed - facts->disk.reserve);
}

/* The leader keeps at most a reserve's worth of log for a frozen member (replicator_serve_full). */
uint64_t space_rule_lacking_bytes(const space_facts_t *facts)
{
    uint64_t missing = facts->leader.missing_bytes;
    uint64_t needed = missing < LIMIT_DISK_RESERVE
                          ? resume_bytes(facts->disk) + COPIES * missing + facts->unapplied_bytes +
                                LIMIT_WAL_SEGMENT_BYTES
                          : snapshot_bytes(facts);
    return minus(needed, disk_capacity_free(facts->disk));
}

bool space_rule_fits_if_emptied(const space_facts_t *facts)
{
    return facts->leader.store_bytes != 0 &&
           snapshot_bytes(facts) <= disk_capacity_free(facts->disk) + facts->store_bytes;
}

/* Whether the cluster has deleted and compacted data that still fills this member's disk. The compaction may
 * already be in this member's log, and an idle cluster appends nothing after it. */
static bool would_shrink(const space_facts_t *facts)
{
    bool has_entries_to_apply = facts->leader.missing_bytes != 0 || facts->unapplied_bytes != 0;
    return facts->leader.store_bytes != 0 && has_entries_to_apply &&
           minus(facts->store_bytes, facts->leader.store_bytes) > disk_capacity_margin(facts->disk);
}

/* A frozen member that misses no entries may still have logged more of them than its store can take. */
static bool is_current(space_state_t state, const space_facts_t *facts)
{
    if (!space_is_frozen(state)) {
        return !facts->is_behind;
    }
    return facts->has_just_frozen && facts->leader.missing_bytes <= FEW_BYTES &&
           facts->unapplied_bytes <= FEW_BYTES + receivable_bytes(facts->disk);
}

/* The WAL allocates whole segments, so it can grow by one more than the entries need. */
static uint64_t wal_slack_bytes(uint64_t missing_bytes)
{
    return missing_bytes > FEW_BYTES ? LIMIT_WAL_SEGMENT_BYTES : 0;
}

bool space_rule_can_finish_writes(const space_facts_t *facts)
{
    uint64_t missing = facts->leader.missing_bytes;
    if (missing == SPACE_MISSING_UNKNOWN) { /* the leader has not heard of the full disk yet */
        missing = 0;
    }
    return COPIES * (facts->unapplied_bytes + missing) + wal_slack_bytes(missing) <
           borrowable_bytes(facts->disk);
}

/* A member starts to catch up only if it can finish. Otherwise it would use up its reserve for nothing, and leave less
 * for the snapshot after a compaction. It risks a close fit only if it has no other way. */
static space_state_t catch_up(space_state_t state, const space_facts_t *facts)
{
    const peer_space_t *leader = &facts->leader;
    uint64_t borrowable = borrowable_bytes(facts->disk);
    uint64_t receivable = receivable_bytes(facts->disk);
    bool is_needed = leader->need == NEED_QUORUM;
    bool fits_store = leader->store_bytes != 0 && leader->store_bytes < receivable - receivable / 4;
    bool has_choice = space_is_frozen(state) && (would_shrink(facts) ? fits_store : !is_needed);
    uint64_t slack = has_choice ? wal_slack_bytes(leader->missing_bytes) : 0;
    if (leader->missing_bytes < minus(borrowable, facts->unapplied_bytes + slack) / COPIES) {
        return SPACE_BORROWING;
    }
    if (fits_store && would_shrink(facts)) {
        return SPACE_WANTS_SNAPSHOT;
    }
    if (is_needed && leader->missing_bytes < loggable_bytes(facts)) {
        return SPACE_LOG_ONLY;
    }
    return is_needed && fits_store ? SPACE_WANTS_SNAPSHOT : SPACE_PAUSED;
}

space_state_t space_rule_next(space_state_t state, const space_facts_t *facts)
{
    if (has_space(state, facts)) {
        return SPACE_AMPLE;
    }
    if (state <= SPACE_RECLAIMING && facts->may_reclaim) {
        return SPACE_RECLAIMING;
    }
    if (facts->is_leader || facts->leader.need == NEED_ALWAYS) {
        return SPACE_BORROWING;
    }
    if (facts->leader.need == NEED_NONE) {
        return would_shrink(facts) ? catch_up(state, facts) : SPACE_PAUSED;
    }
    /* The NOSPACE alarm protects the reserve now, and deletes must reach this member. */
    return is_current(state, facts) ? SPACE_BORROWING : catch_up(state, facts);
}
