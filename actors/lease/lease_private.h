/* lease_private: the state of the lease core, shared by its files. Pure; not for others.
 *
 * The way of a keepalive or a question after the time to live, at the leader:
 *
 *   asked --READ of the burst--> confirming --READ_AT--> applying --NOTIFY_APPLIED_AT, APPLIED--> answered
 *                                                                                        ^
 *                                keepalive of a lease that is being revoked: waiting ----+
 *                               keepalive of a lease that has a checkpoint: clearing ----+
 *
 * A keepalive skips `applying`, or leaves it early, if no unapplied entry can affect its lease.
 *
 * At any other member it becomes a forward: LEASE_FWD to the leader, LEASE_REPLY back. */
#pragma once

#include "actors/lease/lease.h"
#include "actors/lease/lease_table.h"

typedef struct {
    actor_id_t
        from; /* the gateway that asks; PEER: another member does; LEASE: lease_checkpoints.c */
    uint64_t member; /* PEER: which one */
    uint64_t req_id; /* the asker's number for it */
    lease_op_t op;
    int64_t id;
    uint64_t read_id; /* confirming: by this READ */
    uint64_t index;   /* applying: until this is applied here */
    uint64_t
        early_index; /* applying: a keepalive of a live lease needs only the changes up to here */
    bool is_on_time; /* a keepalive that was confirmed before its lease's deadline */
} question_t;

/* First in, first out; bounded by LIMIT_LEASE_QUESTIONS. */
typedef struct {
    question_t *items;
    size_t count, capacity;
} questions_t;

/* A question that was passed on. */
typedef struct {
    question_t question; /* from NONE: answered */
    uint64_t sent_us, due_us;
} forward_t;

/* A question for reports. */
typedef struct {
    actor_id_t from;
    msg_reports_ask_t asked; /* leases: ours */
    size_t checked;          /* so many of its leases need no further look */
    uint64_t due_us;
} reports_wait_t;
typedef struct {
    int64_t *unsent; /* leases whose reports the other members have not heard */
    size_t unsent_count, unsent_capacity;
    reports_wait_t *waits; /* bounded by their askers: LIMIT_REPORTS_ASKED */
    size_t wait_count, wait_capacity;
} reports_t;

/* The leader's work on checkpoints. Reset when the term changes. */
typedef struct {
    bool has_caught_up; /* all entries of earlier terms are applied */
    uint64_t caught_up_us;
    bool is_confirming; /* the next round waits for its read index */
    uint64_t next_round_us;
    size_t slot, slots_left; /* the current round's position in the lease table */
    uint64_t round_us;       /* when the current round began */
    uint64_t in_flight;      /* number of the proposal that is not applied yet; 0 = none */
    size_t
        clears_in_flight; /* it clears the checkpoints for so many keepalives at the front of `clearing` */
    uint64_t next_record_us; /* rate limit for new checkpoints */
    uint64_t retry_us;       /* no proposal before this time */
} checkpoints_t;

/* Fixed deadlines. An epoch is the quorum's time when this process's monotonic clock was 0; 0 = unknown. */
typedef struct {
    size_t count, overdue_count; /* of the leases in the table */
    uint64_t epoch_ms;           /* by the latest read index, less a tolerance */
    uint64_t enforced_epoch_ms;  /* the table's deadlines are right for this one */
    uint64_t next_ask_us;
} deadlines_t;

struct lease {
    lease_cfg_t cfg;
    metrics_t *metrics;
    lease_table_t table;
    msg_role_t role;
    uint64_t term; /* that this member leads; 0 = not the leader */
    uint64_t next_expiry_us;
    int64_t last_expiring_id; /* the last lease in the latest batch of expiries */
    uint64_t next_batch_us;   /* next_expiry_us moves up to this when that lease is revoked */
    uint64_t applied_index;   /* as far as it was asked for */
    uint64_t changes_index;   /* the table has all changes up to here; at least applied_index */
    bool has_new_changes;     /* keepalives in `applying` may no longer have to wait */
    bool is_awaiting;         /* NOTIFY_APPLIED_AT is not answered */
    bool listing;             /* a list of all leases is coming in; RESTORED ends it */

    questions_t asked, confirming, applying;
    questions_t waiting;  /* for the outcome of a revoke */
    questions_t clearing; /* for their checkpoints to be cleared */
    int64_t *listed;      /* the IDs by expiry, shared by consecutive list requests; or NULL */
    uint64_t last_read;
    unsigned open_reads;

    uint64_t last_step_us;
    bool suspended;           /* there was a pause: does this member still lead? */
    uint64_t suspended_after; /* READs up to this number don't tell */
    bool is_in_conflict;      /* a leader stays suspended */
    bool keeps_leases; /* deadlines do not count: the holders may still be renewing at etcd */

    forward_t *forwards; /* from forward_head on, numbered first_forward, first_forward + 1 … */
    size_t forward_head, forward_count, forward_capacity;
    uint64_t first_forward;
    uint64_t next_forward_us; /* when to look at them */

    reports_t reports;

    uint64_t level;        /* the cluster's feature level at applied_index */
    bool has_checkpoints;  /* at least one has been applied, whatever this member's gate says */
    bool has_long_leases;  /* at least one has been granted that CHECKPOINT_LONG applies to */
    bool is_out_of_space;  /* the NOSPACE alarm at applied_index */
    uint64_t refreshed_us; /* when an election or a pause last extended the deadlines */
    uint64_t last_proposal;
    checkpoints_t checkpoints;
    deadlines_t deadlines;
};

/* ---- lease.c ---- */
void lease_answer(lease_t *self, const question_t *question, msg_lease_answer_t answer,
                  outbox_t *out);
/* Of a question that is confirmed, or needs no confirmation. */
void lease_answer_now(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out);
/* Gives the keepalive's lease its full TTL again. Returns NULL if it is too late, or the lease is fixed or absent. */
lease_entry_t *lease_renew(lease_t *self, const question_t *question, uint64_t now_us);
/* Answers a confirmed keepalive from the table as it is. */
void lease_keep_alive(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out);
/* It was not known whether this member still leads; now it is. */
void lease_resume(lease_t *self, uint64_t now_us);

/* ---- lease_questions.c ---- */
void questions_deinit(questions_t *self);
/* For a question that lease_queue has already admitted, and that only moves to another queue. */
void questions_push(questions_t *self, const question_t *question);
void questions_drop_first(questions_t *self, size_t count);
void lease_fail(lease_t *self, const question_t *question, api_error_t error, outbox_t *out);
/* Queues it; a question too many is refused. */
void lease_queue(lease_t *self, questions_t *queue, const question_t *question, outbox_t *out);
/* The end of a lease that was being revoked. */
void lease_release_waiting(lease_t *self, int64_t id, outbox_t *out);
/* Leadership is lost or in doubt: nothing that depends on it can be answered. */
void lease_fail_questions(lease_t *self, outbox_t *out);
/* End of burst: one READ for all that was asked. With `is_forced`, also if nothing was. */
void lease_ask_read(lease_t *self, bool is_forced, outbox_t *out);
void lease_on_read_at(lease_t *self, const msg_read_t *read, uint64_t now_us, outbox_t *out);
void lease_on_read_fail(lease_t *self, const msg_read_t *read, outbox_t *out);
/* End of burst: asks to be told when what is waited for is applied. */
void lease_await(lease_t *self, outbox_t *out);
void lease_release_applied(lease_t *self, uint64_t now_us, outbox_t *out);
/* End of burst: answers the keepalives that no longer depend on unapplied entries. */
void lease_release_early(lease_t *self, uint64_t now_us, outbox_t *out);
void lease_on_ask(lease_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out);

/* ---- lease_forward.c ---- */
void lease_forward(lease_t *self, const question_t *question, uint64_t now_us, outbox_t *out);
/* The leader they were put to is the leader no more: their gateway asks again. */
void lease_return_forwards(lease_t *self, outbox_t *out);
/* Repeats what may have been lost, gives up what is too old. */
void lease_mind_forwards(lease_t *self, uint64_t now_us, outbox_t *out);
uint64_t lease_forward_deadline(const lease_t *self);
void lease_on_peer(lease_t *self, const msg_peer_t *peer, outbox_t *out);
/* The answer to another member's question. */
void lease_reply(lease_t *self, const question_t *question, const msg_lease_answer_t *answer,
                 outbox_t *out);

/* ---- lease_checkpoints.c ---- */
/* Notes a lease's checkpoint, from the log or from the store. */
void lease_set_checkpoint(lease_t *self, int64_t id, int64_t remaining_s);
/* Called before a confirmed question is answered. The first call in a term shortens deadlines to their checkpoints. */
void lease_catch_up(lease_t *self, uint64_t now_us);
/* Returns the deadline for a lease whose holder may have been unable to reach a leader until now. */
uint64_t lease_resumed_deadline(const lease_t *self, const lease_entry_t *entry, uint64_t now_us);
/* Returns true if the log has, or may soon have, a checkpoint of the lease. */
bool lease_needs_clearing(const lease_t *self, const lease_entry_t *entry);
/* The question that precedes a round has been confirmed. */
void lease_begin_round(lease_t *self, uint64_t now_us);
void lease_on_checkpoints_applied(lease_t *self, uint64_t now_us, outbox_t *out);
void lease_on_rejected(lease_t *self, const msg_refusal_t *refusal, uint64_t now_us);
/* End of burst: starts a round or proposes the next entry, if either is due. */
void lease_run_checkpoints(lease_t *self, uint64_t now_us, outbox_t *out);
uint64_t lease_checkpoints_deadline(const lease_t *self);

/* ---- lease_deadlines.c ---- */
/* Takes the quorum's time from a read index; 0 = unknown. */
void lease_observe_time(lease_t *self, uint64_t time_ms, uint64_t now_us);
/* Shortens leases to their fixed deadlines, if that may be needed. The leader must have caught up. */
void lease_enforce_deadlines(lease_t *self, uint64_t now_us);
/* Leases have been extended, or were loaded from a store. */
void lease_recheck_deadlines(lease_t *self);
/* Called before any lease is removed from the table. */
void lease_forget_deadline(lease_t *self, const lease_entry_t *entry, outbox_t *out);
/* End of burst: returns true if a READ should ask for the time. */
bool lease_asks_time(lease_t *self, uint64_t now_us);
uint64_t lease_time_due_us(const lease_t *self);

/* ---- lease_reports.c ---- */
void lease_on_report(lease_t *self, const msg_report_t *report);
void lease_on_peer_reports(lease_t *self, const peer_msg_t *content);
void lease_on_reports_ask(lease_t *self, msg_t *msg, uint64_t now_us);
/* End of burst: tells the other members, answers who waits. */
void lease_run_reports(lease_t *self, uint64_t now_us, outbox_t *out);
/* What has to be applied before somebody can be answered; 0 = nothing. */
uint64_t lease_reports_index(const lease_t *self);
uint64_t lease_reports_deadline(const lease_t *self);
void lease_reports_deinit(lease_t *self);
