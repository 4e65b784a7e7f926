/* core_private: the state and the functions that only the request core's own files use. Pure.
 *
 * In each turn, the framing calls api_call_* and other actors' messages arrive as steps. A step without a message ends
 * the turn and does the work that requests share: one PROPOSE, one READ, one view for all reads that can run, and a
 * bounded number of slices of long reads.
 *
 * Each api_*.c file calls only those that follow it here:
 *
 *     the turn    api.c, pages, stop, behind, timeout, join, read, read_turns
 *     a request   admit, cut_off, level, write, propose, renewals, access, keys, logins, recheck
 *     the call    calls, write_turns, respond
 *     state       delay, members, siblings, load, state, stall, whole_bytes, verdict
 *
 * The exception is the third row: a queued write or a response can end its call, and a call that ends frees both. */
#pragma once

#include "actors/gateway/api/core/core.h"
#include "actors/gateway/api/core/read_memory.h"
#include "actors/gateway/api/core/refusals.h"
#include "actors/gateway/api/core/write_window.h"
#include "actors/gateway/api/id_map.h"
#include "messages/peer/key_usage.h"

/* Reads that share one read index. A round without calls is free, and a late response for it is ignored. */
typedef struct {
    uint64_t id;
    call_list_t calls;
} read_round_t;

/* Another member, as the peer actor reports it. */
typedef struct {
    uint64_t id;
    uint64_t since_us; /* reachable since then; 0 = unreachable */
    uint64_t lost_us;  /* while unreachable: since when; 0 = it has not been reached yet */
} reachable_t;

typedef struct {
    uint64_t index; /* the APPLIED.members_index that api_t.members reflects */
    bool is_stale;
    reachable_t others[LIMIT_MEMBERS];
    size_t other_count;
    bool has_settled_role; /* the wait for a promotion after joining is over; never reset */
} member_tracking_t;

/* An estimate of the free space for writes. */
typedef struct {
    uint64_t left;             /* bytes that may be proposed before the next check */
    uint64_t checked_us;       /* when the store was last asked */
    uint64_t alarm_request_id; /* of the last proposed NOSPACE alarm */
    tally_t proposed;          /* the bytes of all writes so far */
    size_t own_bytes;          /* this gateway's part of them */
    size_t others_bytes;       /* the other gateways' part, as far as `left` accounts for it */
    call_list_t waiting;       /* writes that wait for space, in order of arrival */
    uint64_t retry_us;         /* when the first of them is tried again */
    buf_t metrics;             /* the last text of api_space_metrics */
    bool is_disk;              /* the disk limits `left`, not the quota */
} write_space_t;

typedef struct {
    bool
        may_be_enabled; /* users exist, so each new view must be checked for enabled authentication */
    uint64_t index;     /* the last APPLIED.users_index */
    uint64_t loaded_index; /* the rights include all changes up to this one; 0 = none */
    /* The auth revision identifies the rights only within one store, because a repair replaces rows that have diverged.
     * So checks of keys are cached by generation, which counts how often this gateway has replaced its rights. */
    uint64_t generation;
    bool has_new_store; /* since the rights were read */
    tokens_t *tokens;
    uint64_t *held; /* ids of the calls whose requests wait for the store, a token or a level */
    size_t held_count, held_capacity;
    refusals_t refusals;
    denial_t denial;            /* from the permission checks since the last api_identify */
    uint64_t notified_revision; /* the auth revision at the last API_EVENT_RIGHTS */
    /* With --secret: the generation and Unix time at which the keys of all calls were last checked. */
    uint64_t reviewed_generation, reviewed_s;
    uint64_t next_expiry_s, review_due_us;
    uint64_t reviews;
    key_usage_t usage_changes; /* that the maintenance actor does not know yet */
    uint64_t usage_due_us;     /* they are not sent before this time */
} access_state_t;

typedef struct {
    call_list_t calls; /* held until the member has joined */
    uint64_t since_us; /* when the store was opened */
} join_state_t;

typedef struct {
    read_memory_t memory;
    LIST_HEAD(, api_response) list; /* all that are being produced */
    uint64_t check_us;              /* when to look for slow ones */
    const call_t *blocker;          /* other calls wait for its memory */
    uint64_t blocker_since_us;
    call_list_t paused_streams; /* wait for their clients */
    call_list_t ending_streams; /* the same, after their last message */
    call_list_t ended_streams;  /* end in this turn */
} responses_t;

typedef struct {
    write_window_t window;
    call_list_t
        batch; /* proposals that are sent at the end of the turn, without waiting for their client's turn */
    size_t batch_cost;
    uint64_t term;        /* in which the window's proposals were sent */
    uint64_t retry_us;    /* after an overloaded leader has refused proposals; 0 = it has not */
    uint64_t progress_us; /* when the last result arrived */
    uint64_t generation;  /* of the rights, at the last api_update_queued_writes */
    uint64_t epoch;       /* rises with each new term and each REJECTED */
    uint64_t arrivals;    /* counts the writes */
    bool has_resumed;     /* a session may send again since the last flush */
} write_turns_t;

typedef struct {
    bool is_subscribed; /* the applier sends an APPLIED for every span */
    uint64_t subscribed_until_us;
    size_t weight; /* of the clients whose writes were queued at weighed_us */
    uint64_t weighed_us;
    tally_t weight_tally;
    uint64_t
        clock_offset; /* added to the clock of the write queue, to compare it with the other gateways' */
    size_t others_delivered; /* the cost of the other gateways' results, as last seen */
    bool has_queue;          /* the other gateways wait for its clock */
} sibling_state_t;

typedef struct {
    uint64_t id, due_us;
} delayed_refusal_t;

/* Calls that have been turned away and released, but whose clients do not know it yet. The oldest is first. */
typedef struct {
    delayed_refusal_t *items;
    size_t count, capacity;
} delayed_refusals_t;

typedef struct {
    bool has_clients; /* see api_set_has_clients */
    uint64_t since_us;
    uint64_t streams_due_us; /* when keepalives and lock waits stop counting as short calls */
    bool is_closed;          /* no further call begins */
    bool is_confirmed;
} stop_state_t;

typedef struct {
    const call_t *call; /* NULL = no handler is running */
    request_t *request;
} handled_request_t;

typedef struct recheck_waiter recheck_waiter_t;
typedef struct {
    recheck_waiter_t *waiters; /* in order of arrival */
    size_t count, capacity;
    size_t answered;        /* those before this position have their index */
    uint64_t pass;          /* starts at 1 */
    uint64_t due_us, index; /* the next pass runs at this time, or when this index is applied */
    uint64_t wanted_id,
        ask_us; /* a READ with this id is needed, but is not sent before this time */
    handled_request_t handled;
    const recheck_waiter_t *resumed; /* NULL outside a pass */
} recheck_t;

typedef struct {
    msg_t **items; /* oldest first */
    size_t count, capacity;
} deferred_messages_t;

typedef struct {
    shared_t *held;  /* the store that cannot switch memtables in this turn, or NULL */
    bool is_stalled; /* the last attempt to hold it has failed */
    bool has_ended;  /* since the last api_resume_after_stall */
    deferred_messages_t applier, watch;
} stall_state_t;

/* Maps from lease ids to the names (bytes_t) of the users that may renew them. */
typedef struct {
    id_map_t recent, older;
    uint64_t generation; /* of the rights that they were checked against */
} renewals_t;

struct api_core {
    const api_method_t *methods;
    const api_service_t *const *services;
    void *service_states[API_SERVICE_COUNT];
    rpc_metrics_t rpc;
    stop_state_t stop;

    /* Calls. */
    id_map_t calls; /* by the framing's id */
    size_t call_count;
    uint64_t last_local_id;
    call_t *spare_calls; /* a free list, linked by `next` */
    size_t spare_count;
    size_t protocol_request_bytes, protocol_response_bytes;
    heap_t heap;
    api_clients_t clients;

    /* The leader and the other members. */
    uint64_t leader_since_us;   /* when the current leader became known */
    uint64_t leaderless_due_us; /* when streams that require a leader end, or DEADLINE_NONE */
    uint64_t election_timeout_us;
    uint64_t again_us; /* after a "no leader" response, nothing is retried before this time */
    member_tracking_t members;
    uint64_t cut_off_check_us; /* api_cut_off.c does not check the calls again before this time */

    /* Admission. */
    access_state_t users;
    renewals_t renewals;
    join_state_t join;
    recheck_t recheck;
    call_list_t level_waiters; /* held until the feature level rises */
    bool is_in_use;   /* the store has keys of its own, so it can never become a copy of etcd */
    bool was_copying; /* at the end of the last turn */

    /* Writes. */
    alarm_types_t alarms; /* the active ones, as applied here */
    write_space_t space;
    id_map_t requests; /* calls by request id */
    uint64_t last_request_id;
    write_turns_t writes;

    /* Reads. */
    int64_t compacted;
    bool view_stale;
    bool skips_read_index; /* this is the only member, so reads need no read index */
    uint64_t
        skips_from_index; /* but only from this index on: until then it may be replaying its log */
    bool recall_due;      /* the replicator awaits notice that skips_read_index is cleared */
    uint64_t last_read_id;
    call_list_t reads_next; /* will share the next read index */
    read_round_t rounds[LIMIT_READ_ROUNDS];
    call_list_t reads_applying; /* wait until their read index is applied; in index order */
    call_list_t reads_behind;   /* wait for their min_revision */
    delayed_refusals_t delayed;
    int64_t behind_min; /* the lowest of those revisions */
    /* For health checks: the applier's parts_written as last sampled, and a time after which it has grown. */
    uint64_t parts_seen, parts_sampled_us, parts_grew_after_us;
    call_list_t reads_ready;
    uint64_t read_progress_us; /* when reads were last served */

    stall_state_t stall;
    responses_t responses;
    sibling_state_t siblings;
};

/* ---- api_state.c ---- */
/* Runs the `event` hook of all services. */
void api_notify(api_t *self, api_event_t event);
/* Returns true if the gateway's rights include the change of users at this log index. */
static inline bool api_has_loaded_users(const api_t *self, uint64_t index)
{
    return index > 0 && index <= self->core->users.loaded_index;
}

/* ---- api_stall.c ---- */
/* Returns true, and takes the message's content, if it has to wait for the store. */
bool api_defer_message(api_t *self, msg_t *msg);
/* Passes on the deferred messages that no longer have to wait. Returns true if a stall has ended. */
bool api_resume_after_stall(api_t *self, void (*handle)(api_t *, msg_t *));
uint64_t api_stall_deadline(const api_t *self);
void api_stall_deinit(api_t *self);

/* ---- api_renewals.c ---- */
void api_forget_renewals(api_t *self);

/* ---- api_siblings.c ---- */
void api_siblings_init(api_t *self);
/* These are only for a gateway that has siblings. The first two run before and after the work that ends a turn.
 * The first returns a newer applied index for api_on_applied, or 0. */
uint64_t api_siblings_begin_flush(api_t *self);
void api_siblings_end_turn(api_t *self);
uint64_t api_siblings_deadline(const api_t *self);
/* Returns how far the write queue's clock may advance before this gateway must yield. Writes must be queued. */
uint64_t api_siblings_write_credit(api_t *self);

/* ---- api_recheck.c ---- */
/* These return true if the call now waits. The first is for a request that its handler would deny, the second for a
 * denied read, and the third for a new request, which it then takes. */
bool api_recheck_request(api_t *self, call_t *call);
bool api_recheck_read(api_t *self, call_t *call);
bool api_queue_if_blocked(api_t *self, call_t *call, bytes_t **message_p);
/* Takes every READ_AT, and returns true if no round of reads has asked for it. */
bool api_recheck_on_read_at(api_t *self, const msg_read_t *read);
void api_recheck_on_read_fail(api_t *self);
/* Passes an admitted request to its handler. `is_new` is false if the handler has already seen it. */
typedef void api_resume_t(api_t *self, call_t *call, bytes_t **message_p, bool is_new);
/* These two run at the end of a turn, before and after its proposals and reads. */
void api_resume_rechecks(api_t *self, api_resume_t *handle);
void api_ask_for_rechecks(api_t *self);
uint64_t api_recheck_deadline(const api_t *self);

/* ---- api_admit.c ---- */
api_resume_t api_handle_request;
/* Dispatches the requests that were held until the member joined. */
void api_resume_joined(api_t *self);
/* Dispatches the held requests that no longer have to wait. */
void api_resume_held(api_t *self);
/* Resumes the calls whose wait is over. */
void api_resume_level_waiters(api_t *self);
/* Clears the timeouts of the streams that waited for the first leader. */
void api_on_first_leader(api_t *self);

/* ---- api_calls.c ---- */
/* Local calls are not counted in the RPC metrics. */
static inline void api_count_rpc(_Atomic uint64_t *cell, const local_call_t *local)
{
    if (!local) {
        rpc_metrics_add(cell);
    }
}
void api_count_refusal(const api_t *self);
void api_send_status(const api_t *self, uint64_t id, local_call_t *local, grpc_code_t code,
                     const char *text);
/* Frees the call's proposal, if it has one, and counts it as failed. */
void api_drop_proposal(api_t *self, call_t *call);
/* Like api_fail, for a call that its client will send again. */
void api_return(api_t *self, call_t *call, api_error_t error);
/* Returns the open call of which this one is a step, or else the call itself. */
const call_t *api_client_call(const api_t *self, const call_t *call);
/* Frees a call without notifying its client. */
void api_release_call(api_t *self, call_t *call);

/* Returns false if the client cannot take the response in parts. */
bool api_begin_parts(api_t *self, call_t *call, size_t len);
/* Takes the reference. */
void api_send_part(api_t *self, call_t *call, bytes_t **part_p);

/* ---- api_respond.c ---- */
/* Responds to an applied write whose result is deferred, and takes that from the result. */
void api_respond_deferred(api_t *self, call_t *call, result_t *result);
/* For a call with a share of the read memory, after call->unsent_bytes has fallen. */
void api_response_sent(api_t *self, call_t *call);
/* Frees the response and the read memory of a call that ends. */
void api_drop_response(api_t *self, call_t *call);
/* Resumes the responses that have waited for memory, and deals with slow clients. Runs before api_run_reads. */
void api_run_responses(api_t *self);
uint64_t api_responses_deadline(const api_t *self);

/* ---- api_access.c ---- */
/* Ends the calls and watchers that have lost access. */
void api_review_calls(api_t *self);
/* Returns the fields of OP_HEADER that identify the call's user. They are empty for an anonymous call. */
slice_t api_caller_fields(api_t *self, const call_t *call);
/* Fails the call because of who its client is, and logs that. Its request may wait for a recheck instead. */
void api_deny(api_t *self, call_t *call, api_error_t error);
/* Checks the method's `needs` while authentication is enabled. Returns false if the call has failed. */
bool api_admits(api_t *self, call_t *call);
/* Returns true if `rc` is 0. An api_error_t fails the call, and a value below 0 stops the node. */
bool api_accept_result(api_t *self, call_t *call, int rc);
void api_access_deinit(api_t *self);

/* ---- api_keys.c; without --secret, these do nothing ---- */
/* Looks up the call's key, and sets its user unless it has a token. Returns API_NONE or the reason for refusing it. */
api_error_t api_resolve_key(const api_t *self, const call_t *call);
/* Ends the running calls whose credentials have been revoked or have expired. */
void api_review_keys(api_t *self);
/* Tells the maintenance actor which keys have gained or lost connections. */
void api_report_usage(api_t *self);
uint64_t api_keys_deadline(const api_t *self);

/* ---- api_logins.c ---- */
/* The part of api_resolve_key for a call with api_needs_login. Returns API_NONE or the reason for refusing it. */
api_error_t api_resolve_login(const api_t *self, const call_t *call);
/* Calls api_report_login for a valid token that no request may check: that of a health check or a silent stream. */
void api_report_token(const api_t *self, const call_t *call);
/* Ends the streams and waits of the clients without a key whose tokens are revoked. */
void api_end_logins(api_t *self, const msg_tokens_t *change);

/* ---- api_level.c ---- */
/* Returns true if the call needs a level that the cluster does not have yet but is expected to reach. */
bool api_awaits_level(const api_t *self, const call_t *call);

/* ---- api_join.c ---- */
/* Notes the index of the last applied membership change. */
void api_members_changed(api_t *self, uint64_t index);
/* Reloads self->members if they have changed. */
void api_refresh_members(api_t *self);
/* Returns true if a held call keeps waiting after the request timeout. */
bool api_keeps_holding(const api_t *self, const call_t *call);

/* ---- api_members.c ---- */
void api_on_peer_status(api_t *self, const msg_peer_status_t *status);

/* ---- api_write.c ---- */
/* Proposes or rejects a write that has waited for a read index. */
void api_write_resume(api_t *self, call_t *call);
/* Proposes or rejects the writes that no longer have to wait for space. */
void api_resume_space_waiters(api_t *self);
/* Retires the view while writes are stopped for lack of space. Runs at the end of a turn. */
void api_release_space(api_t *self);
uint64_t api_space_deadline(const api_t *self);
/* Makes the next write check the free space. */
void api_expire_space(api_t *self);
/* Stores the applied feature level and alarms. */
void api_note_alarms(api_t *self, uint64_t level, alarm_types_t alarms);

/* ---- api_stop.c ---- */
void api_on_stop(api_t *self);
/* Runs at the end of a turn. */
void api_advance_stop(api_t *self);
uint64_t api_stop_deadline(const api_t *self);

/* ---- api_verdict.c ---- */
/* On a stopping member, a keepalive, Lock or Campaign that is older than this counts as a stream. */
enum { SHORT_CALL_US = 500000 };
/* clientv3 makes 100 attempts, 25 ms apart. With this delay, they last longer than the default request timeout. */
enum { REFUSAL_DELAY_US = 50000 };
/* Each verdict is the error with which the call must end, or API_NONE. This one is for a new call. */
api_error_t api_verdict_on_begin(const api_t *self, const api_call_t *info);
/* For a call that is about to wait for the cluster. */
api_error_t api_verdict_on_wait(const api_t *self, const call_t *call);
/* These are for every open call: when self->behind changes while the member sheds clients, when the member is fenced,
 * at each stage of a stop, and when the stop's grace period is over. The last never returns API_NONE. */
api_error_t api_verdict_on_stuck(const api_t *self, const call_t *call);
api_error_t api_verdict_on_fence(const api_t *self, const call_t *call);
api_error_t api_verdict_on_stop(const api_t *self, const call_t *call);
api_error_t api_verdict_after_grace(const call_t *call);
bool api_is_refused_as_learner(const api_t *self, const api_method_t *method);
bool api_is_refused_as_copying(const api_t *self, const api_method_t *method);
/* Returns true if the member is behind, and its clients have somewhere else to go. */
bool api_sheds_clients(const api_t *self);
/* Returns true if the member is behind, but not yet for long enough to end calls that have begun. */
bool api_may_be_pausing(const api_t *self);
/* Returns true if a client with these CALL_* flags must not get this member's data. */
bool api_withholds_data(const api_t *self, unsigned flags);
/* Returns true if the call needs an answer of the leader that will not come, and another member should serve it. */
bool api_is_unanswered(const api_t *self, const call_t *call);
/* For a call at its request timeout, and its api_client_call. Returns true if it must end with DEADLINE_EXCEEDED. */
bool api_invites_retry(const api_t *self, const call_t *call, const call_t *client);
/* For a call at its client's deadline. Returns true if it must not end with DEADLINE_EXCEEDED. */
bool api_would_be_applied_twice(const call_t *call);
/* Returns true if the call is a write that may end with API_NOT_SENT. */
bool api_is_returnable(const api_t *self, const call_t *call);
/* For every open call, while the member has no leader. */
api_error_t api_verdict_on_leaderless(const api_t *self, const call_t *call);
/* For every open call and its api_client_call, while the member has no leader and reaches no quorum. */
api_error_t api_verdict_on_cut_off(const api_t *self, const call_t *call, const call_t *client);

/* ---- api_cut_off.c ---- */
/* Runs at the end of a turn. */
void api_turn_away_if_cut_off(api_t *self);
uint64_t api_cut_off_deadline(const api_t *self);

/* ---- api_behind.c ---- */
void api_on_behind(api_t *self, behind_t behind);
/* Applies api_turn_away to the calls that have begun to wait for a read index or for their user. */
void api_turn_away_waiting(api_t *self);

/* ---- api_delay.c ---- */
/* Returns true if this status of a client's call is a refusal that api_send_delayed_refusals will send. */
bool api_delay_refusal(const api_t *self, uint64_t id, const char *text);
void api_send_delayed_refusals(api_t *self);
uint64_t api_delayed_refusals_deadline(const api_t *self);

/* ---- api_propose.c ---- */
void api_on_result(api_t *self, msg_result_t *result);
/* Gives the queued writes of ZeroMQ sessions the current auth revision. Runs before they are sent. */
void api_update_queued_writes(api_t *self);
/* Handles REJECTED and OUTCOME_UNKNOWN. */
void api_on_refusal(api_t *self, msg_kind_t kind, const msg_refusal_t *refusal);
/* Returns true if the call is a membership change that may be in the log. */
bool api_is_change_outcome_unknown(const call_t *call);
/* Like api_fail, for a call that may still take effect. */
void api_give_up(api_t *self, call_t *call, api_error_t error);
/* Returns true for the errors that only mean that no leader was reached. */
bool api_has_no_leader(api_error_t error);
/* Suspends proposals and read indexes until a leader is known or API_LEADER_RETRY_US have passed. */
void api_wait_for_leader(api_t *self);
/* Returns when read indexes may be requested again, or DEADLINE_NONE. */
uint64_t api_leader_retry_deadline(const api_t *self);

/* ---- api_write_turns.c ---- */
/* Takes every request as it arrives. A ZeroMQ session's put, delete or transaction gets its place in the order. */
void api_enter_order(api_t *self, call_t *call);
/* Queues call->proposal. */
void api_queue_write(api_t *self, call_t *call);
/* Queues a proposal again that has had no effect, and never will. */
void api_requeue_write(api_t *self, call_t *call);
/* Detaches the call from its proposal. One that has been sent keeps using the window until its result arrives. */
void api_withdraw_write(api_t *self, call_t *call);
/* A result has arrived. `call` is NULL if it has ended. */
void api_write_delivered(api_t *self, call_t *call, const result_t *result);
/* The call's proposal will have no result. `rejection` is NULL if its outcome is unknown. */
void api_write_lost(api_t *self, call_t *call, const msg_refusal_t *rejection);
/* Backs off, because the leader is overloaded. */
void api_slow_writes(api_t *self);
/* Sends the proposals that the window has room for. */
void api_flush_proposals(api_t *self);
uint64_t api_write_deadline(const api_t *self);
/* Returns when the queue that the call's proposal waits in, or has waited in, last advanced; 0 = never. */
uint64_t api_write_progress(const api_t *self, const call_t *call);

/* ---- api_read_turns.c ---- */
enum { READ_START_KEYS = 4 }; /* the least that a read or a slice costs */
bool api_has_reads(const api_t *self);
/* Runs one turn's worth of reads. Returns true if held requests may now be resumed. */
bool api_serve_reads(api_t *self);
/* Like api_write_progress, for a read that waits for its client's turn. */
uint64_t api_read_progress(const api_t *self, const call_t *call);

/* ---- api_read.c ---- */
void api_on_read_at(api_t *self, const msg_read_t *read);
void api_on_read_fail(api_t *self, const msg_read_t *read);
/* Handles RECALL: a member is about to be added, so reads need read indexes again. */
void api_on_recall(api_t *self);
void api_on_applied(api_t *self, uint64_t index);
/* Handles a call whose timer has expired. Returns true if it is a health check that has not timed out. */
bool api_poll_health_check(api_t *self, call_t *call);
/* Requests read indexes and runs the reads that are ready. */
void api_run_reads(api_t *self);

/* ---- api_timeout.c ---- */
/* Ends the calls whose deadline has passed. */
void api_expire_calls(api_t *self);
