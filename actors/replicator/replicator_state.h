/* replicator_state: the replicator's inside, for its own files. Each of them does one job:
 *
 *   replicator.c           life, dispatch, end of burst, deadline
 *   replicator_terms.c     FENCE, OPEN, LEAD, STEP_DOWN, HIGHER_TERM: who may append in which term
 *   replicator_disk.c      what is on its way to the log's disk, and what it replaces
 *   replicator_time.c      the time of each entry
 *   replicator_store.c     what is committed, towards the store; what is kept in memory
 *   replicator_replay.c    after a start: committed entries that are only on the disk
 *   replicator_propose.c   proposals, and who waits for them
 *   replicator_forward.c   proposals on their way to the leader of another member
 *   replicator_outcome.c   whether such a proposal was committed or lost
 *   replicator_leader.c    followers: appends, heartbeats, acknowledgements, commit
 *   replicator_follower.c  what the leader says
 *   replicator_reads.c     read indexes
 *   replicator_alone.c     reads of a member without others, which needs none
 *   replicator_members.c   the configuration in force, and changes to it
 *   replicator_join.c      the changes that the leader makes automatically for members with --join
 *   replicator_transfer.c  handing the leadership over
 *   replicator_placement.c leader priorities and slow members
 *   replicator_behind.c    whether this member is behind the majority
 *   replicator_space*.c    members whose disk is full
 *   replicator_memory.c    the members' budgets, and the log's shares of them
 *   replicator_lagging.c   followers that are served from the WAL
 *   replicator_snapshot.c  followers too far behind, and being one
 *   replicator_repair.c    followers whose store differs, and being one
 *   replicator_history.c   members whose committed entries differ
 *   progress.h, membership.h, raft_log.h, lease_entries.h  the parts without actors
 *   slowness.h, standing.h, succession.h  the decisions behind replicator_placement.c
 *
 * Invariants (asserted where they could break; S numbers as in docs/internals/consensus.md):
 * 1. fence and open only grow; open <= fence. Entries are appended only while open == fence, as leader
 *    only if lead == fence too. Nothing below the fence is acknowledged (S3), and no append of a term below
 *    one that was acknowledged in is taken (S8).
 * 2. durable only moves by a LOG_DURABLE that names the record, never by index alone; a record that was
 *    replaced while it was on its way moves nothing (S5). No entry's term is above the open one, which is
 *    on the disk (S7).
 * 3. commit only grows, what is committed is never cut (S2), and a leader commits by counting only entries
 *    of its own term (Raft section 5.4.2), itself only when they are durable.
 * 4. The applier gets entries up to min(commit, durable), each once, in order.
 * What other members say is never asserted: it is dropped, counted and logged. */
#pragma once

#include "actors/replicator/replicator_behind.h"
#include "actors/replicator/lease_entries.h"
#include "actors/replicator/progress.h"
#include "actors/replicator/raft_log.h"
#include "actors/replicator/replicator.h"
#include "actors/replicator/replicator_memory.h"
#include "actors/replicator/replicator_outcome.h"
#include "actors/replicator/replicator_space.h"
#include "actors/replicator/replicator_transfer.h"
#include "actors/replicator/slowness.h"
#include "actors/replicator/succession.h"
#include "messages/log_limiter.h"

/* A record on its way to the disk. */
typedef struct {
    uint64_t lsn, last_index, sent_us;
    bool is_superseded; /* a later record replaces a part of it */
    bool is_mark;       /* of a snapshot: SNAP_MARK */
} inflight_t;

/* Proposals that came together: from an actor of this member, or forwarded by another one. */
typedef struct {
    actor_id_t from;              /* ACTOR_PEER: forwarded */
    uint64_t member, incarnation; /* by whom, */
    uint64_t id;                  /* and its name for it */
    proposal_t *items;
    size_t count;
    uint64_t held_us;           /* when it began to wait */
    uint64_t known_term, epoch; /* as in msg_propose_t */
} batch_t;

/* A process's newest epoch in which a batch was refused, and why. Only its ZeroMQ gateway uses epochs. */
typedef struct {
    uint64_t epoch;
    api_error_t error;
} refused_epoch_t;

/* A proposal whose fate is open: who must hear if the leader is lost first. */
typedef struct {
    uint64_t index; /* settled when that is delivered; 0 = not known yet */
    uint64_t term;  /* in which it was sent; for a change, of the entry at that index */
    uint64_t id;    /* of the batch it was forwarded in, 0 = it was not */
    uint64_t epoch; /* of that batch */
    uint64_t req_id;
    actor_id_t from; /* ACTOR_NONE: nobody waits any more */
    bool has_origin; /* its entry can be recognized in the log */
    size_t bytes;
} pending_t;

/* First in, first out; the array moves down when half of it is used up. */
typedef struct {
    pending_t *items;
    size_t head, count, capacity;
    size_t indexed; /* how many from the head have an index */
} pending_queue_t;

/* Proposals that wait, in order, until a handover is over or the leader's applier has caught up. */
typedef struct {
    batch_t *items;
    size_t count, capacity, bytes;
    size_t express_bytes; /* of small batches that have skipped the queue since it last moved */
    uint64_t paced_us;    /* while writes are slowed: when the next batch is due */
} held_batches_t;

/* A snapshot on its way into this member; see replicator_snapshot.c. */
typedef enum {
    INSTALL_NONE,
    INSTALL_TAKING,
    INSTALL_RECEIVED,
    INSTALL_MARKING,
    INSTALL_MARKED,
    INSTALL_RUNNING
} install_state_t;
typedef struct {
    install_state_t state;
    msg_snap_t snap;
} install_t;

/* See replicator_replay.c. */
typedef struct {
    uint64_t last;            /* the last entry that was not loaded into memory at the start */
    uint64_t read_at_applied; /* the next piece is read once this entry is applied */
} replay_t;

/* See replicator_lagging.c. */
typedef struct {
    uint64_t missing_index;  /* the highest entry that the WAL could not return */
    uint64_t keep_index;     /* of the last KEEP_LOG */
    uint64_t tick_applied;   /* the applied index at the last heartbeats */
    uint64_t appended_bytes; /* a running total */
    uint64_t bytes_per_s;    /* the limit on writes; 0 = none */
    size_t turn;
} lagging_t;

/* Whose forwards were taken in the fenced term, up to which id: none is taken twice. */
typedef struct {
    uint64_t member, incarnation;
    uint64_t last_id, heard_us;
    uint64_t acked_id, acked_index; /* to be said at the end of the burst; 0 = nothing */
    refused_epoch_t refused;
} origin_t;

/* A snapshot that the keeper was asked to send. */
typedef struct {
    uint64_t member, id;
} sending_t;

typedef struct {
    uint64_t read_id; /* of `from`, or the name `member` has for it */
    actor_id_t from;
    uint64_t member; /* 0 = an actor of this member */
    uint64_t seen;   /* the lease actor has seen the lease changes up to this index */
    uint64_t
        round; /* leader: confirmed by this one or a later one; follower: answered by this READ_FWD
                      * or a later one */
} waiting_read_t;

/* A leader's state for replicator_placement.c. */
typedef struct {
    member_standing_t own;
    peer_latency_t typical;
    /* A follower has caught up if it has what was committed an election timeout ago. */
    uint64_t caught_up_index;
    uint64_t interval_us;                    /* when the current interval began */
    uint64_t interval_commit, interval_last; /* the commit index and the last index then */
    /* It could take over at once if it has what was committed a heartbeat interval ago. */
    uint64_t close_index;
    uint64_t tick_commit;
    uint64_t hold_end_us; /* after a manual transfer, priorities are not followed before this */
    bool is_hold_logged;
} placement_t;

/* A leader whose log contradicts this member's committed entries. */
typedef struct {
    uint64_t member, incarnation, term; /* member 0 = none */
    log_mark_t mark;                    /* its entry that showed the contradiction */
    uint64_t since_us, heard_us;        /* the current series of its heartbeats */
} foreign_leader_t;

typedef struct policy_state policy_state_t; /* private to replicator_join.c */

struct replicator {
    replicator_cfg_t cfg;
    metrics_t *metrics;
    uint64_t now_us; /* of this step */
    log_pause_t complaint_pause;

    /* The log. */
    raft_log_t log;
    configuration_t configuration; /* decoded top of the log's stack */
    bool members_due, peers_due;   /* election, peer: have to hear of it */
    bool told_needed;              /* election, that this member may have to stand without a vote */
    bool is_settled;               /* it is committed, and peer knows */
    bool is_removed;               /* this member, by it */
    bool was_alone;                /* this member, by the one before it, and votes in both */
    batch_t changes[LIMIT_WAITING_CHANGES]; /* of one item each, until one may be made */
    size_t change_count;
    policy_state_t *join;
    bool has_auth; /* authentication is enabled, as of `applied` */

    /* Terms. */
    uint64_t fence, open;
    uint64_t lead;       /* the term this member leads, 0 = none */
    uint64_t led;        /* the last one it began to lead */
    uint64_t lead_first; /* index of the no-op that began it */
    uint64_t bounced;    /* highest term reported to election, */
    uint64_t bounced_us; /* and when: it may have been busy */

    /* Lost history. */
    foreign_leader_t foreign;
    bool is_in_conflict; /* never cleared: the member neither follows nor leads */
    bool conflict_due;   /* peer has not been told yet */

    /* Disk and store. */
    uint64_t written; /* last index handed to the WAL writer */
    uint64_t durable, commit, delivered, applied;
    replay_t replay;
    msg_read_log_t reading;   /* the READ_LOG in progress; first 0 = none */
    uint64_t smallest_budget; /* as published in cfg.memory; 0 = unknown */
    lease_entries_t lease_entries;
    uint64_t lsn;
    inflight_t *inflight;
    size_t inflight_count, inflight_capacity;
    bool stalled;
    uint64_t majority_index;  /* leader: an entry that a majority has synced; 0 = none */
    uint64_t majority_us;     /* when the leader noticed that */
    uint64_t checked_applied; /* leader: `applied` at the last check for a stall */
    size_t unapplied_bytes;   /* of entries above `applied`: proposals wait above the limit */
    uint64_t level;           /* the feature level in force, as the store says */
    bool is_in_repair; /* the store differs, and is to be replaced by one above the commit index */
    bool is_to_hand_over; /* this leader is behind, or cannot serve a member that needs its data */
    uint64_t latest_ms;   /* no entry has had a later time */
    uint64_t epoch_ms;    /* the cluster's time, as replicator_time.c keeps it; 0 = not known */

    /* Who waits. */
    pending_queue_t pending;   /* in this log */
    pending_queue_t forwarded; /* to the leader, or left open by an ended term */
    outcomes_t outcomes;
    size_t forwarded_bytes;
    pending_t forwarded_changes[LIMIT_WAITING_CHANGES]; /* answered one by one */
    size_t forwarded_change_count;
    uint64_t forward_id;             /* the last one used */
    uint64_t leader_run;             /* incarnation of the leader's process, as it answered last */
    uint64_t unsure_to;              /* forwards up to here may have reached an earlier one */
    uint64_t unseen_from, unseen_to; /* a snapshot brought these: this store does not answer them */
    waiting_read_t *reads;
    size_t read_count, read_capacity;
    uint64_t asked_id; /* the last READ_FWD */
    uint64_t asked_us;
    uint64_t answered_id;
    uint32_t free_readers; /* bits of the actors that may read without asking, */
    uint32_t recalled;     /* and of those that have been told to ask again */

    /* Of the fenced term. */
    origin_t *origins;
    size_t origin_count;

    /* Of one who follows in the open term. */
    uint64_t leader;      /* 0 = not heard of */
    uint64_t heard_us;    /* from it, */
    uint64_t reported_us; /* and when election was told */
    uint64_t match;       /* our log agrees with the leader's up to here */
    uint64_t match_run;   /* the incarnation of the leader that `match` refers to */
    uint64_t acked_index; /* acknowledged to this leader, perhaps before a restart */
    uint64_t round_seen;  /* highest round to confirm */
    uint64_t round_acked; /* the round in the last acknowledgment */
    uint64_t acked_us;    /* when the last acknowledgment was sent */
    uint64_t acked_term;  /* highest term acknowledged in */
    bool ack_due, heartbeat_ack_due;
    install_t install;

    /* Of one who leads. */
    progress_t *followers; /* by member id */
    size_t follower_count, follower_capacity;
    uint64_t *counted;    /* room for one number per voter */
    uint64_t tick_us;     /* of the last heartbeats */
    uint64_t round;       /* the last one begun */
    uint64_t round_us;    /* when it began */
    uint64_t round_acks;  /* counts confirmations, for progress_t.round_order */
    uint64_t tick_round;  /* `round` at the last heartbeats */
    uint64_t pause_round; /* after a pause, proposals wait for this round; otherwise 0 */
    bool round_asks_all;  /* the round goes to every voter, not only to the fastest majority */
    uint64_t snapshot_id; /* the last one given to a transfer */
    sending_t *sendings;  /* one per member at most, until SNAP_DONE or SNAP_DROP */
    size_t sending_count, sending_capacity;
    handover_t handover;
    bool is_leader_handing_over; /* according to its latest heartbeat */
    bool has_reported_settled;   /* the latest acknowledgment had no `may_forward` */
    held_batches_t held;
    refused_epoch_t refused; /* of this member */
    lagging_t lagging;
    bool is_stopping, is_stopped;

    /* Leader priorities and slow members. */
    slowness_t slowness;
    succession_t succession;
    placement_t placement;
    behind_state_t behind;
    own_space_t space;
};

/* ---- replicator.c ---- */
/* Another member said what no correct one says. Logged at most once a second. */
void replicator_complain(replicator_t *self, const msg_peer_t *peer, const char *what,
                         outbox_t *out);
/* A message of the open term to a member; NULL: there is no room, it is lost. Fill in, then put. */
void replicator_say(uint64_t member, peer_msg_t **content_p, outbox_t *out);

/* ---- replicator_terms.c ---- */
void replicator_send_position(replicator_t *self, msg_kind_t kind, const msg_fence_t *question,
                              outbox_t *out);
void replicator_on_fence(replicator_t *self, const msg_fence_t *fence, outbox_t *out);
void replicator_on_open(replicator_t *self, uint64_t term);
void replicator_on_lead(replicator_t *self, const msg_term_t *won, outbox_t *out);
/* The term that is led ends here; who waits is told. */
void replicator_stop_leading(replicator_t *self, outbox_t *out);
/* Nobody is known to lead the open term, or nobody any more. Fails reads and forwarded membership changes. */
void replicator_lose_leader(replicator_t *self, outbox_t *out);
/* Stops following a silent leader until it is heard again. */
void replicator_suspect_leader(replicator_t *self, outbox_t *out);
/* May what a member says be listened to? Tells election of a higher term, and the member of a lower one. */
bool replicator_term_is_open(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_report(replicator_t *self, msg_kind_t kind, uint64_t term, uint64_t member,
                       outbox_t *out);

/* ---- replicator_disk.c ---- */
void replicator_write_log(replicator_t *self, outbox_t *out);
void replicator_on_log_durable(replicator_t *self, const msg_log_durable_t *notice, outbox_t *out);
/* Reports a stalled disk to election. A leader gives way if a majority could work without that disk. */
void replicator_check_stall(replicator_t *self, outbox_t *out);
/* Whether the leader must write an empty entry to learn that a lagging voter waits for its disk in vain. */
bool replicator_could_miss_stall(const replicator_t *self);
/* The record with the last lsn, up to the last index written, is on its way. */
void replicator_push_inflight(replicator_t *self, bool is_mark);
uint64_t replicator_stall_due_us(const replicator_t *self);
/* Appends to the log in memory. */
void replicator_append(replicator_t *self, const entry_t *entry);
/* Replaces from `from` on, which is above the commit index (asserted). */
void replicator_cut(replicator_t *self, uint64_t from);

/* ---- replicator_time.c ---- */
/* A member's clock, in the form in which it is kept. */
uint64_t replicator_epoch_of(const replicator_t *self, uint64_t clock_ms);
/* The leader's heartbeat says what time it is; 0: it does not. */
void replicator_observe_time(replicator_t *self, uint64_t clock_ms);
/* What time it is: by the members' clocks at the leader, as that has said at the others; 0: not known. */
uint64_t replicator_clock_ms(replicator_t *self);
/* An entry with this time is in the log, or in the store. */
void replicator_note_time(replicator_t *self, uint64_t time_ms);
/* Of an entry that this leader appends now; 0: none, entries have no times yet. */
uint64_t replicator_next_time(replicator_t *self);
/* This leader is about to hear what time it is, and should append nothing before. */
bool replicator_awaits_time(replicator_t *self);

/* ---- replicator_store.c ---- */
void replicator_deliver(replicator_t *self, outbox_t *out);
void replicator_on_applied(replicator_t *self, const msg_applied_t *applied);
void replicator_raise_commit(replicator_t *self, uint64_t index);
/* True if so much is committed and not yet applied that a follower should not be sent more. */
bool replicator_has_backlog(const replicator_t *self);
/* Drops the applied entries that followers do not need or that exceed the cache. */
void replicator_trim(replicator_t *self);
/* The memory that the log's entries take. */
size_t replicator_log_memory(const replicator_t *self);

/* ---- replicator_replay.c ---- */
/* Asks for the next piece if it is due. True while entries from the disk remain to be delivered. */
bool replicator_replay(replicator_t *self, outbox_t *out);
bool replicator_may_read_log(const replicator_t *self, const outbox_t *out);
void replicator_read_log(replicator_t *self, msg_read_log_t read, outbox_t *out);
/* Takes the entries. */
void replicator_on_log_entries(replicator_t *self, entries_t *entries, outbox_t *out);

/* ---- replicator_propose.c ---- */
void replicator_on_propose(replicator_t *self, msg_t *msg, outbox_t *out);
/* Appends, forwards, holds or refuses. Takes the items. */
void replicator_submit(replicator_t *self, batch_t *batch, outbox_t *out);
/* Keeps the batch for replicator_release_held, or refuses it if too much is held. Takes the items. */
void replicator_hold(replicator_t *self, batch_t *batch, outbox_t *out);
/* Submits the held batches that no longer have to wait. */
void replicator_release_held(replicator_t *self, outbox_t *out);
uint64_t replicator_held_due_us(const replicator_t *self);
/* Refuses the held batches that other members have forwarded. */
void replicator_refuse_held_forwards(replicator_t *self, outbox_t *out);
/* A forward has been refused. Refuses this member's held and future batches of that epoch, which would overtake it. */
void replicator_refuse_epoch(replicator_t *self, refused_epoch_t refused, outbox_t *out);
/* It never entered the log. Takes the items. */
void replicator_refuse(replicator_t *self, batch_t *batch, api_error_t error, outbox_t *out);
void replicator_push_pending(pending_queue_t *queue, const pending_t *proposal);
/* What is delivered is settled: the store answers it. */
void replicator_settle(pending_queue_t *queue, uint64_t delivered);
/* Tells of each that it may or may not be committed, and forgets it. */
void replicator_give_up(pending_queue_t *queue, outbox_t *out);
/* One message to each actor about its proposals among these. */
void replicator_tell_fate(msg_kind_t kind, const pending_t *items, size_t count, api_error_t error,
                          outbox_t *out);
/* Sends REJECTED for proposals that were sent, but can never be committed. */
void replicator_tell_lost(const pending_t *items, size_t count, outbox_t *out);

/* ---- replicator_forward.c ---- */
void replicator_forward(replicator_t *self, batch_t *batch, outbox_t *out);
void replicator_on_forward(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_forward_reply(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
/* The leader has never seen these forwards. */
void replicator_on_unsent(replicator_t *self, const msg_unsent_t *unsent, outbox_t *out);
/* Returns the record of the process that has made the batch. */
refused_epoch_t *replicator_refused_epoch(replicator_t *self, const batch_t *batch);
/* A forwarded batch is in the log now, its last entry at the end of it. */
void replicator_taken(replicator_t *self, const batch_t *batch);
void replicator_say_taken(replicator_t *self, outbox_t *out);
/* What is delivered of what was forwarded is settled: the store answers it. Of what a snapshot has brought
 * nobody here knows. */
void replicator_settle_forwarded(replicator_t *self, outbox_t *out);
void replicator_give_up_changes(replicator_t *self, outbox_t *out);
/* Follows unanswered forwards with an empty transaction, whose answer shows whether they were lost. */
void replicator_probe_forwards(replicator_t *self, outbox_t *out);

/* ---- replicator_reads.c ---- */
void replicator_on_read(replicator_t *self, const msg_t *msg, outbox_t *out);
void replicator_on_read_forward(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_read_answer(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_fail_reads(replicator_t *self, api_error_t error, outbox_t *out);
/* At the leader: answers the confirmed reads, and starts a round for the others when one may start. */
void replicator_confirm_reads(replicator_t *self, outbox_t *out);
/* Returns true if the follower should get a heartbeat now, to confirm the current round. */
bool replicator_round_asks(const replicator_t *self, const progress_t *follower);
/* When the leader stops waiting for the current round alone, or DEADLINE_NONE. */
uint64_t replicator_round_due_us(const replicator_t *self);
/* Follower: asks the leader for what has come since, and again for what got lost. */
void replicator_ask_reads(replicator_t *self, outbox_t *out);
uint64_t replicator_reads_due_us(const replicator_t *self);

/* ---- replicator_alone.c ---- */
/* May this actor read without asking from now on? */
bool replicator_grant_local_reads(replicator_t *self, actor_id_t reader);
/* Asks all that may to ask again. True: nobody may, any more. */
bool replicator_recall_readers(replicator_t *self, outbox_t *out);
void replicator_on_recalled(replicator_t *self, actor_id_t reader);

/* ---- replicator_members.c ---- */
/* The log's newest configuration has changed. */
void replicator_adopt_configuration(replicator_t *self);
/* Tells election and peer, if there is anything new. */
void replicator_tell_members(replicator_t *self, outbox_t *out);
/* The first item of the batch is a change; it is made when no other one is under way. Takes that item. */
void replicator_submit_change(replicator_t *self, const batch_t *batch, proposal_t *item,
                              outbox_t *out);
void replicator_make_changes(replicator_t *self, outbox_t *out);
void replicator_drop_changes(replicator_t *self, outbox_t *out);
/* Whether this member leads, and Raft allows it to append a configuration now. */
bool replicator_may_change(const replicator_t *self);
/* Whether this configuration may follow the newest one, given what is on the voters' disks. */
bool replicator_is_safe_next(replicator_t *self, const bytes_t *encoded);
void replicator_append_configuration(replicator_t *self, const bytes_t *configuration);
/* Has this member been removed for good? */
bool replicator_must_leave(const replicator_t *self);
bool replicator_is_voter(const replicator_t *self);
/* Is this member's word alone a quorum? */
bool replicator_is_quorum(const replicator_t *self);
/* Up to here what this member has on its disk is committed, whoever leads. */
uint64_t replicator_alone_until(const replicator_t *self);

/* ---- replicator_join.c ---- */
policy_state_t *replicator_join_new(void);
void replicator_join_destroy(policy_state_t **join_p);
/* Notes the log's newest configuration. */
void replicator_join_adopt(replicator_t *self, slice_t configuration);
/* Whether the cluster uses --join. */
bool replicator_is_managed(const replicator_t *self);
/* Whether the policy is going to demote this voter. */
bool replicator_is_surplus(const replicator_t *self, uint64_t member);
/* Whether the member runs with --replica. */
bool replicator_never_votes(const replicator_t *self, uint64_t member);
/* Whether the member is a replica that has no free seat to take. */
bool replicator_stays_replica(const replicator_t *self, uint64_t member);
/* Whether a voter is missing, and this member cannot take its seat. */
bool replicator_leaves_seat_free(const replicator_t *self, uint64_t member);
/* Takes the application if this member leads. */
void replicator_on_application(replicator_t *self, msg_application_t *received);
bool replicator_has_applications(const replicator_t *self);
/* Decides on waiting applications, and promotes, demotes or removes a member if that is due. */
void replicator_run_join_policy(replicator_t *self, outbox_t *out);

/* ---- replicator_placement.c ---- */
void replicator_init_placement(replicator_t *self);
/* Times the WAL and the applier, and updates this member's condition. Called at the end of each turn. */
void replicator_measure(replicator_t *self, outbox_t *out);
/* What this member reports in its acknowledgments. */
peer_condition_t replicator_condition(const replicator_t *self);
/* This member begins to lead. `is_manual`: a client moved the leadership here. */
void replicator_begin_placement(replicator_t *self, bool is_manual);
/* Leader: decides which slow members may be unready, and hands over to a voter with a higher priority. */
void replicator_run_placement(replicator_t *self, outbox_t *out);
/* A leader that must hand over at once prefers the follower with the highest rank. */
uint64_t replicator_successor_rank(const replicator_t *self, const progress_t *follower);

/* ---- replicator_repair.c ---- */
/* What the applier says of the store. */
void replicator_note_repair(replicator_t *self, bool is_in_repair);
/* For acknowledgements: the index above which a store is needed; 0 = none is. */
uint64_t replicator_repair_above(const replicator_t *self);
/* No more appends are taken before there is another store. */
bool replicator_is_full(const replicator_t *self);
/* Leader: has a store sent to the follower if it needs one. */
void replicator_run_repair(replicator_t *self, progress_t *follower, outbox_t *out);
/* For SNAP_READ: the store has to hold this entry, and to be the right one; 0 = the follower needs no repair. */
uint64_t replicator_repair_index(const progress_t *follower);
/* A transfer to the follower is over, whatever it was for. */
void replicator_repair_ended(replicator_t *self, progress_t *follower, const msg_snap_t *snap);

/* ---- replicator_history.c ---- */
log_mark_t replicator_commit_mark(const replicator_t *self);
/* Whether a log with this mark cannot have all entries that are committed here. */
bool replicator_contradicts(const replicator_t *self, log_mark_t mark);
bool replicator_lacks_committed(const replicator_t *self, const peer_vote_request_t *candidate);
/* Returns false if the message, including its term, must be ignored. */
bool replicator_shares_history(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
/* Ignores the sender for the rest of its term, because its entry at `mark` contradicts a committed one. */
void replicator_reject_leader(replicator_t *self, const msg_peer_t *peer, log_mark_t mark,
                              outbox_t *out);
void replicator_tell_conflict(replicator_t *self, outbox_t *out);

/* ---- replicator_lagging.c ---- */
/* Whether a follower that has the log up to `index` can do without a snapshot. */
bool replicator_can_send_after(const replicator_t *self, const progress_t *follower,
                               uint64_t index);
/* Arranges a read from the WAL or a snapshot for a follower whose next entry is not in memory. */
void replicator_serve_lagging(replicator_t *self, progress_t *follower, outbox_t *out);
void replicator_read_for_lagging(replicator_t *self, outbox_t *out);
void replicator_send_read_entries(replicator_t *self, const msg_read_log_t *read,
                                  const entries_t *entries, outbox_t *out);
/* Once per heartbeat interval, before progress_tick: updates what is kept, and the limit on writes. */
void replicator_observe_lagging(replicator_t *self, outbox_t *out);
/* Tells the WAL writer the oldest entry that a follower needs. */
void replicator_keep_log(replicator_t *self, outbox_t *out);

/* ---- replicator_snapshot.c ---- */
/* The number of a new transfer to the member, which takes the place of one under way. */
uint64_t replicator_begin_sending(replicator_t *self, uint64_t member);
void replicator_send_snapshot(replicator_t *self, progress_t *follower, outbox_t *out);
void replicator_on_snap_done(replicator_t *self, const msg_snap_t *snap);
/* Ends those that nobody waits for any more: each pins a view of the store. */
void replicator_mind_sendings(replicator_t *self, outbox_t *out);
void replicator_on_snap_meta(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_snap_received(replicator_t *self, msg_snap_t *received, outbox_t *out);
void replicator_on_snap_installed(replicator_t *self, const msg_snap_t *installed);
/* SNAP_MARK is durable. */
void replicator_marked(replicator_t *self);
/* Goes on with what is being installed, where there is room. */
void replicator_mind_install(replicator_t *self, outbox_t *out);
/* Unless it can't be stopped any more. */
void replicator_drop_snapshot(replicator_t *self, outbox_t *out);
void replicator_forget_snapshot(replicator_t *self);
bool replicator_is_marking(const replicator_t *self);    /* nothing may be appended or committed */
bool replicator_is_installing(const replicator_t *self); /* nothing may be acknowledged */

/* ---- replicator_leader.c ---- */
progress_t *replicator_find_follower(replicator_t *self, uint64_t member);
/* Has it answered within an election timeout? */
bool replicator_is_alive(const replicator_t *self, const progress_t *follower);
/* One per other member of the configuration; who stays keeps what is known about it. */
void replicator_renew_followers(replicator_t *self);
void replicator_begin_leading(replicator_t *self);
/* Takes the entries from `read`, or from memory if that is NULL. The source must hold the entry before them. */
void replicator_send_append(replicator_t *self, progress_t *follower, const entries_t *read,
                            size_t bytes_max, outbox_t *out);
/* With `notifies_voters`, every voter gets a heartbeat even if none is due. */
void replicator_lead(replicator_t *self, bool notifies_voters, outbox_t *out);
void replicator_advance_commit(replicator_t *self);
/* Up to here the log is on the disks of a quorum. */
uint64_t replicator_quorum_match(replicator_t *self);
uint64_t replicator_quorum_applied(replicator_t *self);
/* Highest round that a quorum has confirmed. */
uint64_t replicator_confirmed_round(replicator_t *self);
/* The latest one that the clocks of a quorum have reached, given this member's own; 0: too few are known. */
uint64_t replicator_quorum_epoch(replicator_t *self, uint64_t own_ms);
/* Returns the earliest epoch that a quorum's clocks do not exceed, or UINT64_MAX if too few are known. */
uint64_t replicator_quorum_epoch_bound(replicator_t *self, uint64_t own_ms);
void replicator_on_append_ack(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_heartbeat_ack(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
/* When the next heartbeats are due, for the interval or for a read round. */
uint64_t replicator_lead_due_us(const replicator_t *self);

/* ---- replicator_follower.c ---- */
/* False: nonsense. Else the member leads the open term; election hears of it. */
bool replicator_heard_leader(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_append(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_on_heartbeat(replicator_t *self, const msg_peer_t *peer, outbox_t *out);
void replicator_follow(replicator_t *self, outbox_t *out);
uint64_t replicator_leader_due_us(const replicator_t *self);
