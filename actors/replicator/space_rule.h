/* space_rule: decides what a member does about its full disk (docs/internals/consensus.md, "Full disks"). Pure. No
 * safety rule depends on it: to Raft, a paused member is a slow follower. */
#pragma once

#include "messages/disk_capacity.h"
#include "messages/peer/peer_space.h"

/* Less than CAPACITY_WAIT_US, so that the writes which wait for one member do not fail. */
enum { SPACE_RECLAIM_US = 3000000 };

typedef struct {
    disk_capacity_t disk;
    uint64_t store_bytes;     /* in use in this member's store */
    uint64_t wal_free_bytes;  /* in the current segment, which is already allocated */
    uint64_t wal_spare_bytes; /* allocated to the next segment, and so not free in `disk` */
    uint64_t unapplied_bytes; /* of the entries in its log */
    peer_space_t leader;
    bool is_leader, is_behind;
    bool may_reclaim;     /* fast writes have just filled the disk, with --compact-when-full */
    bool has_just_frozen; /* perhaps only because the leader had not heard of other full disks */
} space_facts_t;

space_state_t space_rule_next(space_state_t state, const space_facts_t *facts);
/* Whether a member that has just frozen can apply the log up to its own writes, which follow all that it has missed. */
bool space_rule_can_finish_writes(const space_facts_t *facts);
/* Whether the WAL can take this many bytes of entries at once, and still record votes. */
bool space_rule_can_log(const space_facts_t *facts, uint64_t bytes);
/* Returns how much more free space a frozen member needs in order to catch up. */
uint64_t space_rule_lacking_bytes(const space_facts_t *facts);
/* Whether the leader's store would fit in the place of this member's. */
bool space_rule_fits_if_emptied(const space_facts_t *facts);
