/* applier_state: the applier's inside, shared by the files of this folder. */
#pragma once

#include <membership.pb-c.h>

#include "actors/applier/applier.h"
#include "actors/applier/envelope.h"
#include "base/buf.h"
#include "messages/raft_log/restore_request.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/read/mvcc_response.h"
#include "store/mvcc/auth/rights.h"
#include "store/mvcc/meta/time_bound.h"
#include "store/mvcc/write/mvcc_write.h"

/* Start: LEASES (tell lease what exists), ANNOUNCE (RESTORED to everybody), SERVING. */
typedef enum { RESTORE_REPLAY, RESTORE_LEASES, RESTORE_ANNOUNCE, RESTORE_SERVING } restore_phase_t;

typedef struct {
    restore_phase_t phase;
    lease_change_t *leases; /* of the store, to be sent in batches */
    size_t lease_count, lease_capacity, lease_sent;
    bool lease_begun; /* the first message of the list is sent */
    size_t announced; /* how many of the receivers have RESTORED */
} restore_t;

typedef struct {
    uint64_t history_id;           /* of the applied configuration */
    history_use_t use;             /* as in the store, the open span included */
    history_positions_t positions; /* likewise */
    uint64_t reported_index;       /* the applied index that peer has been sent */
    uint64_t report_us;            /* when peer is sent a later one; 0 if there is none */
    bool has_caught_up;            /* at any time since startup */
    bool is_due;                   /* peer has not been sent the latest state */
} client_writes_t;

/* What an operation's client is told. Not built when nobody of ours waits. */
typedef struct {
    bool wanted;
    unsigned gateway; /* its number */
    api_error_t error;
    bool until_compacted; /* physical compaction: answered only when the work is done */
    buf_t body;           /* the answer's fields after the header */
    /* Transactions, deletes and puts with prev_kv use these instead of `body`: apply_response.c. */
    bool has_response;
    mvcc_response_t *response; /* reused until it has to be deferred */
    mvcc_budget_t budget;      /* what the entry may still read inline */
    size_t bytes_max;          /* of the response */
    uint64_t work_us;          /* how long the entry took to apply */
} answer_t;

/* Results of the open span, for one gateway. */
typedef struct {
    result_t *items;
    size_t count, capacity;
} results_t;

/* A physical compaction whose client waits. */
typedef struct {
    result_t result;
    unsigned gateway;
    int64_t revision;
} held_t;

/* What the replicator has handed over, in its order: entries, or a snapshot to be installed. */
typedef struct {
    entries_t entries;
    msg_snap_t *install; /* NULL: entries */
    uint64_t arrived_us; /* of entries */
} burst_t;

/* Who may do what, the open span included: users.c. */
typedef struct {
    auth_state_t state;
    uint64_t
        changed; /* index of the last entry that has changed any of it; 0: there are no users */
    shared_t *rights;     /* rights_t; NULL until they are needed */
    principal_t who;      /* of the open entry */
    denial_t denial;      /* what that entry lacks, if it is denied */
    bool is_own;          /* a member has proposed it by itself */
    msg_tokens_t *tokens; /* what the open span has done to them */
    size_t token_count, token_capacity;
    /* With --secret, changes are flushed soon. The WAL learns of a commit only with the next entry, so a member that
     * restarts without a quorum would otherwise admit a revoked key again. */
    bool needs_flush;
} users_t;

/* ---- expiries.c: instances of services whose leases expire ---- */
enum {
    EXPIRY_NAME_BYTES = 256,
    /* Services whose expiries are tracked at the same time. With more, they evict each other: a mass expiry may go
     * unreported, and each eviction costs a recount of a service's keys. */
    EXPIRIES_MAX = 256,
};

/* A service in which some have expired. */
typedef struct {
    char name[EXPIRY_NAME_BYTES];
    uint64_t until_ms; /* for one TTL from the first of them on */
    uint64_t before;   /* instances that there were then */
    uint64_t gone;
    uint64_t look_at;         /* how many have to be gone for another look at who is left */
    uint64_t counted;         /* `gone` plus the remaining keys, at the last count */
    uint64_t other_deletions; /* other_deletions() at that count */
    bool is_told;             /* that they are most of it */
    bool has_suspect_ms; /* one of the expired instances set it, so fewer than three are enough */
    uint64_t last_ms[2]; /* the times of the service's last two expiries, newest first */
} expiry_t;

/* What a lease that expires takes away. */
typedef struct {
    char name[EXPIRY_NAME_BYTES]; /* of the service */
    uint64_t count;
    bool has_suspect_ms; /* one of them set it to more than 0 */
    bool is_unexpected;  /* one of them was a valid instance that was not draining */
} expired_t;

struct applier {
    applier_cfg_t cfg;
    metrics_t *metrics;
    kv_t *kv;
    mvcc_t *mvcc;
    restore_t restore;
    bytes_t *configuration; /* cfg's, until the store knows members */
    bytes_t *published;     /* what peer was told last of who has published itself */
    bool members_changed;   /* it may have to be told again */
    msg_snap_t installed;   /* store in force, not everybody has it yet; index 0 = none */
    uint64_t members_index; /* of the last entry that changed them in this run */
    uint64_t
        level_told; /* to peer and replicator: the feature level; that in force is mvcc_current's */
    expiry_t expiries[EXPIRIES_MAX];
    uint64_t expired_instances; /* added to any of those windows */
    uint64_t latest_ms;         /* as the store has it: store/mvcc/meta/time_bound.h */
    uint64_t entry_ms;          /* the Unix time of the entry that is being applied; 0 = none */
    alarm_types_t alarms;       /* in force, the open span included */
    users_t users;
    client_writes_t writes;
    live_move_t move;                     /* the open span included */
    bool has_switched, has_finished_move; /* in the open span */
    bool is_empty,
        has_client_data;    /* see members_tell_emptiness; neither is set until that is known */
    uint64_t term_reported; /* to the replicator, with --join: see users_report_auth */
    bool auth_reported;
    /* What waits: whole messages, in order. */
    burst_t *bursts;
    size_t burst_count, burst_capacity;
    size_t burst_first, entry_next; /* the next entry to apply */
    uint64_t commit;
    /* The open span. */
    size_t span_bytes_max;
    results_t results[GATEWAYS_MAX];
    size_t result_bytes; /* of bodies */
    lease_change_t *lease_changes;
    size_t lease_change_count, lease_change_capacity;
    answer_t answer; /* reused */
    /* Physical compactions whose clients wait. */
    held_t *held;
    size_t held_count, held_capacity;
    uint64_t next_compaction_us;
    uint64_t compaction_since_us; /* the one in progress, by the metrics' clock; 0 = none */
    uint64_t
        clock_us; /* last reading of the metrics' clock: entries are measured one to the next */
    bool is_subscribed[GATEWAYS_MAX]; /* by gateway: it wants an APPLIED for every span */
    msg_applied_t announced;          /* the last position that was sent to all gRPC gateways */
    bool has_sent_tokens;             /* since then */
    msg_subscribe_events_t watching;  /* what watch has asked for last */
    bool watch_due;                   /* it has to be told the position */
    uint64_t lease_awaits;            /* lease waits for this to be applied; 0 = for nothing */
    uint64_t reported;                /* applied index of the last APPLIED to the replicator, */
    size_t unreported_bytes;          /* and what has been applied since */
    uint64_t next_report_us;          /* the earliest time for the next periodic report */
    uint64_t applied_bytes;           /* of all payloads since the start */
    msg_settle_t settle;              /* waits until its index is applied */
    bool
        is_in_repair; /* the store differs from what most members have: nothing more is applied to it */
    bool is_repair_told; /* and everybody knows */
    bool
        is_compared_first; /* nobody may see the store before the keeper has compared it with the others' */
    bool has_keeper_store;    /* the keeper has heard of the store though others have not */
    uint64_t flush_asked;     /* applied index of the last FLUSH */
    uint64_t unflushed_bytes; /* of entries since then, */
    uint64_t compacted_rows;  /* and what compaction has deleted */
    bool is_disk_full;        /* replication has paused since the last flush */
    bool has_unflushed_parts; /* a restart might have to resume a large entry */
    bool has_installed;       /* a snapshot since the last flush */
    uint64_t next_flush_us;   /* not before */
    uint64_t flush_due_us;    /* deadline of the next one */
    uint64_t last_span_us;
    bool work_left; /* entries wait and nothing holds them */
    bool failed;    /* fatal: touch nothing more */
};

/* Prefetches the records that the puts among the first KV_EXPECT_MAX entries will replace. */
void apply_prefetch(applier_t *self, const entry_t *entries, size_t count);

/* Operations: 0 = done (also when refused: answer->error), APPLY_MALFORMED = the entry says nothing
 * that can be applied, APPLY_LATER_VERSION = only a later version can, APPLY_DIFFERS_AGAIN = this member is not to be
 * repaired a second time, < 0 = the store is broken. Called between mvcc_entry_begin and _end. */
enum { APPLY_MALFORMED = 1, APPLY_LATER_VERSION = 2, APPLY_DIFFERS_AGAIN = 3 };
int apply_put(applier_t *self, slice_t request, answer_t *answer);
int apply_delete_range(applier_t *self, slice_t request, answer_t *answer);
int apply_compaction(applier_t *self, slice_t request, answer_t *answer);
int apply_txn(applier_t *self, slice_t request, answer_t *answer);
int apply_lease_grant(applier_t *self, slice_t request, answer_t *answer);
int apply_lease_revoke(applier_t *self, slice_t request, answer_t *answer, outbox_t *out);
int apply_lease_checkpoint(applier_t *self, slice_t request);
/* Adds a key of an expiring lease to `context`, an expired_t, before the key is deleted. Returns 0 or < 0. */
int expiries_note_key(void *context, const kv_reader_t *reader, slice_t key);
/* Updates the metrics and reports a mass expiry, after the lease's keys are deleted. Returns 0 or < 0. */
int expiries_count(applier_t *self, const expired_t *expired, int64_t ttl_s, outbox_t *out);
/* Call it when the store is replaced, so that the services' keys are counted again. */
void expiries_forget_counts(applier_t *self);
/* The lease actor hears of it with the next span. */
void apply_note_lease(applier_t *self, lease_change_t change);
/* Tells the gateways that a lease has a fixed deadline, unless `fixed_ms` is 0. */
void apply_note_deadline(applier_t *self, uint64_t fixed_ms);
int apply_alarm(applier_t *self, slice_t request, answer_t *answer, outbox_t *out);
/* Is it a member, as far as is known? 0 or < 0. */
int members_may_have(applier_t *self, uint64_t id, bool *yes);
int apply_cluster_version(applier_t *self, slice_t request);
int apply_feature_level(applier_t *self, slice_t request);
/* Updates the two feature level metrics. */
void apply_measure_level(const applier_t *self);
int apply_member_attributes(applier_t *self, slice_t request);
int apply_repair(applier_t *self, slice_t request);
int apply_restoration(applier_t *self, slice_t request, answer_t *answer);
/* A configuration entry's payload. *asked: who waits for the change. */
int apply_configuration(applier_t *self, slice_t encoded, envelope_t *asked);
/* ---- apply_response.c ---- */
/* Starts the response to a transaction, a put or a delete, and returns its literal bytes. */
buf_t *answer_begin_response(const applier_t *self, answer_t *answer);
/* Appends the header of an operation's response. */
void answer_add_header(const applier_t *self, answer_t *answer);
/* Appends the result of a range whose revision has been checked. 0 or < 0. */
int answer_add_range(applier_t *self, answer_t *answer, const mvcc_range_t *range)
    __attribute__((warn_unused_result));
/* These two make a change, and append its response if the answer is wanted. 0 or < 0. */
int answer_put(applier_t *self, answer_t *answer, const mvcc_put_t *put, bool prev_kv,
               bool with_header) __attribute__((warn_unused_result));
int answer_delete(applier_t *self, answer_t *answer, const mvcc_interval_t *interval, bool prev_kv,
                  bool with_header) __attribute__((warn_unused_result));
/* Moves the response into the result, after the end of its entry. */
void answer_end_response(applier_t *self, answer_t *answer, result_t *result);
/* Gives each deferred response of the span a snapshot. Call it directly after the span's commit. */
void results_pin(applier_t *self);

/* ---- users.c and apply_auth.c ---- */
/* Another store. 0 or < 0. */
int users_read(users_t *self, const kv_reader_t *reader, uint64_t index)
    __attribute__((warn_unused_result));
void users_deinit(users_t *self);
/* An entry begins: for whom? */
void users_begin_entry(applier_t *self, const envelope_t *envelope);
/* May its user do this? 0, why not, or < 0. Only while authentication is enabled. */
int users_check_put(applier_t *self, const op_put_t *put) __attribute__((warn_unused_result));
int users_check_delete(applier_t *self, const mvcc_interval_t *keys, bool prev_kv)
    __attribute__((warn_unused_result));
int users_check_txn(applier_t *self, const Etcdserverpb__TxnRequest *txn)
    __attribute__((warn_unused_result));
int users_check_restoration(applier_t *self, const restore_request_t *restore)
    __attribute__((warn_unused_result));
/* To revoke it. */
int users_check_lease(applier_t *self, int64_t lease) __attribute__((warn_unused_result));
/* At any time. */
int users_check_root(applier_t *self) __attribute__((warn_unused_result));
/* The same, but members do it by themselves, too: then no user is named. */
int users_check_named_root(applier_t *self) __attribute__((warn_unused_result));
/* For the metrics. */
void users_measure(const applier_t *self);
/* Users or roles are others from the open entry on. 0 or < 0. */
int users_changed(applier_t *self) __attribute__((warn_unused_result));
void users_note_tokens(applier_t *self, tokens_change_t change, slice_t user, slice_t letters);
/* The span is written: gateways hear what has become of tokens, unless they have no store yet. */
void users_send_token_changes(applier_t *self, outbox_t *out);
/* Notifies the replicator of whether authentication is enabled, if this member runs with --join. */
void users_report_auth(applier_t *self, outbox_t *out);
int apply_auth(applier_t *self, const envelope_t *envelope, answer_t *answer);
/* Also revokes the role from all users. Returns 0, an api_error_t, or < 0. */
int users_delete_role(applier_t *self, slice_t role) __attribute__((warn_unused_result));
/* Sets *rights to the current ones, which are valid until the next change. Returns 0 or < 0. */
int users_rights(applier_t *self, const rights_t **rights) __attribute__((warn_unused_result));
/* Call this before a span is committed. If users or roles have changed after `since_index`, it offers the rights to
 * the gateways. Returns 0 or < 0. */
int users_share_rights(applier_t *self, uint64_t since_index) __attribute__((warn_unused_result));
/* Returns 0, API_CREDENTIAL_REFUSED if the entry's credential was revoked after its admission, or < 0. */
int users_check_credential(applier_t *self, const envelope_t *envelope)
    __attribute__((warn_unused_result));
int users_bump_revision(applier_t *self) __attribute__((warn_unused_result));
/* Appends the user's row. First clears the fields that older members would drop at the current feature level. */
void users_encode(const applier_t *self, auth_user_t *user, buf_t *row);
/* Writes a user's or role's row, or deletes it if `row` is NULL, and updates the rights. The applier must not change
 * these rows in any other way. Returns 0 or < 0. */
int users_set_row(applier_t *self, auth_kind_t kind, slice_t name, const slice_t *row)
    __attribute__((warn_unused_result));
/* These call `edit` for every user, or for one if it exists, and save those for which it returns true. They return 0 or
 * < 0. */
typedef bool (*user_edit_fn)(void *context, auth_user_t *user);
int users_edit_one(applier_t *self, slice_t name, user_edit_fn edit, void *context)
    __attribute__((warn_unused_result));
int users_edit_all(applier_t *self, user_edit_fn edit, void *context)
    __attribute__((warn_unused_result));

/* An auth request has at most four length-delimited fields. The arrays are indexed by field number. */
enum { AUTH_CHANGE_FIELDS = 5 };
typedef struct {
    slice_t field[AUTH_CHANGE_FIELDS];
    bool has[AUTH_CHANGE_FIELDS];
} auth_change_t;
/* Returns 0 or APPLY_MALFORMED. */
int auth_change_decode(slice_t wire, auth_change_t *out) __attribute__((warn_unused_result));

/* ---- apply_credentials.c ---- */
int apply_secure(applier_t *self, slice_t request, outbox_t *out);
/* These two return 0, an api_error_t, or < 0. */
int apply_credential_add(applier_t *self, const auth_change_t *request, answer_t *answer);
int apply_credential_revoke(applier_t *self, const auth_change_t *request, answer_t *answer);

/* ---- apply_migration.c and apply_migration_users.c ---- */
int apply_migration(applier_t *self, slice_t encoded, answer_t *answer, outbox_t *out);
/* Returns true if the phase of the live move rules out the open entry's operation. */
bool migration_forbids(const applier_t *self, uint32_t op);
/* Takes the users and roles of a COPY request. Returns 0, API_MIGRATION_INVALID without any change, or < 0. */
int migration_copy_users(applier_t *self, slice_t fields) __attribute__((warn_unused_result));

/* Before the first entry of a new store: the members it starts with. */
int apply_first_members(applier_t *self);

/* Tells peer who has published itself, when that has changed; after the span's batch is written. */
void members_tell(applier_t *self, outbox_t *out);
/* Tells peer whether no client has written to the cluster, in which case a founder may give it up. */
void members_tell_emptiness(applier_t *self, outbox_t *out);
/* Sets *id to the applied configuration's history ID, or to 0. Returns 0 or < 0. */
int members_read_history_id(applier_t *self, uint64_t *id) __attribute__((warn_unused_result));
/* Returns whether the store has all entries that were committed before startup, and all known ones since. */
bool applier_has_caught_up(const applier_t *self);

/* Reads `writes` from a newly opened store. Returns 0 or < 0. */
int client_writes_load(applier_t *self) __attribute__((warn_unused_result));
/* Updates `writes` once the open entry's operation has been applied. Returns 0 or < 0. */
int client_writes_note(applier_t *self, const entry_t *entry, const envelope_t *envelope)
    __attribute__((warn_unused_result));
/* Sends APPLIED to peer if `writes` has changed. */
void client_writes_report(applier_t *self, uint64_t now_us, outbox_t *out);

/* One entry, with its begin and end; its answer, if anybody waits, joins the span's results.
 * False: fatal, said to the outbox. */
bool apply_entry(applier_t *self, const entry_t *entry, outbox_t *out);
/* Call this after a span is written. Divides the time that this took among its entries, in proportion to their own. */
void results_add_commit_time(applier_t *self, uint64_t span_began_us);

/* Goes on with the start as far as edges have room. True: SERVING, or still replaying. */
bool restore_step(applier_t *self, outbox_t *out);
void restore_deinit(restore_t *self);

/* ---- apply_repair.c ---- */
/* The store is not for others' eyes: it differs, or nobody knows yet whether it does. Tells those who have to know. */
bool repair_withholds_store(applier_t *self, outbox_t *out);
/* Another store is in force. */
void repair_ended(applier_t *self);

/* Puts a received store in force, and begins to tell everybody. Takes what the message holds. */
void install_snapshot(applier_t *self, msg_snap_t *snap, outbox_t *out);

/* Asks the keeper for a flush when one is due. */
void flush_step(applier_t *self, uint64_t now_us, outbox_t *out);

/* Background work of compaction that is due; answers clients whose physical compaction is done. */
void compaction_step(applier_t *self, uint64_t now_us, outbox_t *out);

/* ---- position_report.c ---- */
/* After a span: reports to the replicator if much has been applied since the last report. */
void position_report_span(applier_t *self, outbox_t *out);
/* At the end of a turn: reports whatever is left, at most once per interval. */
void position_report_step(applier_t *self, uint64_t now_us, outbox_t *out);
uint64_t position_report_due_us(const applier_t *self);
/* Holds back the answer to a physical compaction. */
void compaction_hold(applier_t *self, unsigned gateway, const result_t *result, int64_t revision);
bool compaction_is_crowded(const applier_t *self);
/* Another store, which may have been compacted further. */
void compaction_restored(applier_t *self, outbox_t *out);

/* What other members say of doubtful rows; done between spans. */
void verdicts_on_message(applier_t *self, msg_settle_t *settle);
void verdicts_step(applier_t *self, outbox_t *out);
void verdicts_deinit(applier_t *self);

/* How far the store is, and results. */
void applier_tell_gateways(applier_t *self, outbox_t *out);
/* Sends RESTORED to the gRPC gateways beyond the first. */
void applier_tell_store_to_extra_gateways(applier_t *self, outbox_t *out);
void applier_on_subscribe(applier_t *self, const msg_t *msg, outbox_t *out);

/* ---- applier_state.c ---- */
/* Is all applied that has to be before anybody sees the store? */
bool restore_is_replayed(const applier_t *self);
/* RESTORED, to one of those who read the store. */
void restore_tell(const applier_t *self, actor_id_t to, outbox_t *out);
/* Returns the revision up to which watchers may read. They get nothing of an unfinished copy of etcd. */
int64_t applier_watched_revision(const applier_t *self);
/* Sets *yes if the store has never had a key, and has no lease. Returns 0 or < 0. */
int applier_is_unused(applier_t *self, bool *yes) __attribute__((warn_unused_result));
msg_applied_t applier_position(const applier_t *self);
/* APPLIED. */
void applier_send_position(const applier_t *self, actor_id_t to, outbox_t *out);
/* The environment is broken. */
void applier_fail(applier_t *self, outbox_t *out, int rc);
/* Appends to those of a gateway. */
void results_add(results_t *self, const result_t *result);
/* Sends them as one message, if there are any. */
void results_send(results_t *self, unsigned gateway, outbox_t *out);
