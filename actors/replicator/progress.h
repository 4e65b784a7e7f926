/* progress: what a leader knows about one follower, and what it may send it. Pure; embedded in the
 * replicator, one per other member, for one term.
 *
 *   probe      where do our logs agree? One append at a time, repeated once per heartbeat interval
 *   replicate  they agree up to `match`; appends are sent ahead, up to a window
 *   snapshot   it needs what our log has forgotten: the keeper streams the store
 *
 *   probe --ack--> replicate --refusal, another incarnation--> probe
 *   probe, replicate --entries forgotten--> snapshot --sent, failed, ack--> probe
 *
 * What a follower says is not trusted to be in order or said once; it never moves `match` backwards. */
#pragma once

#include <stdbool.h>

#include "actors/replicator/catch_up.h"
#include "actors/replicator/standing.h"
#include "base/slice.h"
#include "messages/limits.h"
#include "messages/raft_log/log_mark.h"

typedef enum { PROGRESS_PROBE, PROGRESS_REPLICATE, PROGRESS_SNAPSHOT } progress_state_t;

typedef struct {
    uint64_t last_index;
    size_t bytes;
} progress_append_t;

typedef struct {
    uint64_t member;
    bool is_voter;
    bool may_vote; /* it is a voter, or may be promoted */
    progress_state_t state;
    uint64_t match;             /* known to be on its disk */
    uint64_t next;              /* index of the next entry to send */
    uint64_t commit_told;       /* it has been told to be committed, by whatever was sent last */
    uint64_t incarnation;       /* of the process that answered last; 0 = none has */
    bool was_heard;             /* in this term */
    bool has_closed;            /* its connection has closed since it was last heard */
    uint64_t heard_us;          /* when it acknowledged anything last */
    uint64_t round;             /* highest confirmed read round: docs/internals/consensus.md */
    uint64_t round_order;       /* when it confirmed that round, relative to the other followers */
    uint64_t round_sent;        /* highest round that a heartbeat has asked it to confirm */
    uint64_t epoch_ms;          /* its clock, as replicator_time.c keeps it; 0 = not known */
    uint64_t not_before_us;     /* of the next probe */
    uint64_t snapshot_retry_us; /* the end of the wait after a failed snapshot */
    bool is_repeated;           /* the next probe says again what has not been answered */
    uint64_t match_at_tick;     /* at the last heartbeat: whether appends in flight get anywhere */
    uint64_t snapshot_id;       /* of the transfer under way */
    uint64_t keep_from;         /* entries from here on are kept for it; 0 = none on purpose */
    uint64_t
        repair_above;   /* it is being repaired: it needs a store above this index; 0 = it is not */
    uint64_t repair_id; /* of the transfer under way for that, beside appends; 0 = none */
    uint64_t repair_after_us;                              /* when the next one may begin */
    unsigned repair_failures;                              /* one after the other */
    progress_append_t window[LIMIT_PEER_INFLIGHT_APPENDS]; /* ring: appends not acknowledged yet */
    size_t window_head, window_count;
    size_t window_bytes, window_bytes_max;
    uint64_t acked_bytes; /* the total that has left the window */
    peer_budgets_t budgets;
    bool needs_read;      /* its next append must come from the WAL */
    uint64_t progress_us; /* when it last was not stuck */
    uint64_t behind_us;   /* when it last was catching up */
    uint64_t held_up_us;  /* since when the leader's disk may have held it up: replicator_disk.c */
    uint64_t checked_sync_ms; /* its latency when that was last checked */
    catch_up_t catch_up;
    member_standing_t standing;
    space_need_t need;
    peer_space_t space;             /* for its heartbeats */
    catch_up_sample_t space_sample; /* when that was computed */
    log_mark_t evidence; /* a committed entry that contradicts the follower's; index 0 = none */
} progress_t;

void progress_init(progress_t *self, uint64_t member, uint64_t next);
/* May an append go out now? */
bool progress_may_send(const progress_t *self, uint64_t now_us);
/* An append up to `last_index` (next - 1 when it has no entries) with so many bytes of entries went out. */
void progress_sent(progress_t *self, uint64_t last_index, size_t bytes, uint64_t probe_again_us);
/* Any answer in the term that is led. True: another process than before answers for the member, which
 * remembers nothing of what was sent to the one before. */
bool progress_heard(progress_t *self, uint64_t incarnation, uint64_t now_us);
/* It has everything up to `index` on its disk. True: that is news. The caller checks that the log reaches so far. */
bool progress_acked(progress_t *self, uint64_t index);
/* It refused an append after `prev_index`. True: not an old story, sending goes on after `agree_index`
 * (where the logs may agree), or after what it is known to have. */
bool progress_refused(progress_t *self, uint64_t prev_index, uint64_t agree_index);
/* Its next entry is not in the log any more. Entries from `keep_from` on are kept for it. */
void progress_snapshot(progress_t *self, uint64_t snapshot_id, uint64_t keep_from);
/* The transfer is over: it holds everything up to `index` (0 = it failed); next probe not before that time. */
void progress_snapshot_ended(progress_t *self, uint64_t index, uint64_t not_before_us);
/* Once per heartbeat interval. True: appends are in flight and none was acknowledged since the last time:
 * ask whether they have arrived. */
bool progress_tick(progress_t *self);
