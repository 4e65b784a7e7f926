/* The state of the maintenance actor, shared by the files of this folder only. Pure.
 *
 * To add a policy, write a file with the three functions of policy_t, add its state to the actor's struct, and add it
 * to the `policies` table. */
#pragma once

#include "actors/support/maintenance/credential_usage.h"
#include "actors/support/maintenance/overview.h"
#include "actors/support/maintenance/maintenance.h"
#include "actors/support/maintenance/top.h"
#include "messages/raft_log/alarm.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/maintenance/prefix_sizes.h"
#include "store/mvcc/read/mvcc_garbage.h"

/* compaction.c: automatic compaction. */
typedef enum {
    COMPACTION_IDLE,           /* until due_us */
    COMPACTION_AWAITING_TIME,  /* waiting for the cluster's time */
    COMPACTION_AWAITING_STORE, /* checks at due_us whether the store has applied read_index */
    COMPACTION_PROPOSED        /* checks at due_us whether it was applied */
} auto_compaction_state_t;

typedef struct {
    auto_compaction_state_t state;
    uint64_t due_us;              /* DEADLINE_NONE: nothing to do */
    uint64_t request_id;          /* AWAITING_TIME, PROPOSED: id of the read or proposal */
    int64_t revision;             /* PROPOSED: the revision to compact to */
    uint64_t began_us;            /* PROPOSED: when it was proposed */
    uint64_t read_index, time_ms; /* AWAITING_STORE: the response to the read */
} auto_compaction_t;

/* The cluster's time, without its recent steps forward. An epoch is that time minus this process's monotonic time. */
typedef struct {
    bool is_known;
    uint64_t since_us; /* the first reading */
    int64_t epoch_ms;
    int64_t stepped_epoch_ms; /* replaces epoch_ms at trusted_us */
    uint64_t trusted_us;      /* 0 = the time has not stepped forward */
    uint64_t last_ms;         /* the last reading; 0 = the store was behind it */
    int64_t last_revision;    /* the store's revision at that time */
} steady_time_t;

/* fullness.c: how full the store is, and with what. */
typedef enum {
    FULLNESS_FINE,
    FULLNESS_HISTORY,
    FULLNESS_LIVE_DATA,
    FULLNESS_WARNINGS
} fullness_warning_t;

typedef struct {
    int64_t revision, compacted;
    uint64_t used_bytes, history_bytes;
    uint64_t limit_bytes; /* UINT64_MAX = unlimited */
    uint64_t quota_bytes; /* likewise */
    bool is_disk;         /* the limit is the disk, not the quota */
    bool is_disk_full;    /* only its reserve is left */
} fullness_sample_t;

typedef struct {
    uint64_t due_us;
    fullness_sample_t last, next;
    bool is_scanning; /* for next.history_bytes */
    mvcc_garbage_t garbage;
    fullness_warning_t warning;
    uint64_t quiet_until_us[FULLNESS_WARNINGS];
    uint64_t request_id, proposed_us; /* of the compaction in flight; id 0 = none */
    uint64_t stalls_at_us; /* when the needed compaction is overdue; 0 = none is needed */
    bool is_beyond_relief; /* it is overdue, or live data has reached the limit */
    bool is_copying;       /* the store is an unfinished copy of etcd */
    uint64_t needed_us; /* since when the cluster has needed this member's disk; 0 = it does not */
    uint64_t
        retaining_us; /* since when the retention has prevailed over that disk; 0 = it does not */
} fullness_t;

/* future_time.c: writes that are dated in the future. */
typedef struct {
    uint64_t due_us, quiet_until_us;
    uint64_t ahead_ms; /* 0 = the latest write is not */
} future_time_t;

/* consistency.c: the schedule of consistency checks. */
typedef struct {
    uint64_t due_us, compaction_due_us; /* 0: not set yet; DEADLINE_NONE: never */
    int64_t compacted;                  /* the compacted revision at the last check */
    msg_compared_t deferred; /* a verdict that arrived while there was no leader; member 0 = none */
} check_schedule_t;
/* A snapshot of the store. */
typedef struct {
    kv_snapshot_t *snapshot;
    const kv_reader_t *reader;
    mvcc_head_t head;
} maintenance_view_t;

/* space_alarm.c: this member's NOSPACE alarm. */
typedef enum {
    SPACE_ALARM_KEEP,
    SPACE_ALARM_RAISE,
    SPACE_ALARM_WAIT,    /* raise it with CAPACITY_WAIT_NOTE */
    SPACE_ALARM_EXPLAIN, /* add the largest prefixes as a note */
    SPACE_ALARM_CLEAR
} space_alarm_change_t;

typedef struct {
    uint64_t due_us;      /* time of the next check */
    store_capacity_t now; /* usage at the last check */
    /* since when the alarm is raised although space is ample; 0 = it is not */
    uint64_t ample_since_us;
    uint64_t raised_since_us;      /* 0 = the alarm is not raised */
    bool was_absent;               /* the alarm has been absent at some time since startup */
    space_alarm_change_t proposed; /* proposed, but not yet seen in the store */
    uint64_t request_id;           /* the id of that proposal */
    uint64_t proposed_us;
    uint64_t cleared_us;  /* when this leader last proposed to clear the alarms of full disks */
    int64_t defragmented; /* the compacted revision of the last early defragmentation */
    bool is_for_disk;     /* the alarm that is being explained */
    prefix_sizes_t *prefix_scan; /* finds the largest prefixes; NULL = not running */
    shared_t *scanned_store;     /* the store that it reads */
    maintenance_view_t view;     /* the snapshot that it reads */
} space_alarm_t;

struct maintenance {
    maintenance_cfg_t cfg;
    metrics_t *metrics;
    shared_t *store; /* kv_t; NULL until the first RESTORED */
    uint64_t term;   /* the term that this member leads; 0 = not the leader */
    uint64_t last_request_id;
    msg_conflict_t conflict;
    auto_compaction_t compaction;
    steady_time_t time;
    fullness_t fullness;
    future_time_t future_time;
    uint64_t lease_warning_us; /* when to warn of frozen leases; 0 = they have not been frozen */
    check_schedule_t checks;
    space_alarm_t space;
    overview_t overview;
    top_t top;
    credential_usage_t usage;
};

/* A policy's callbacks. They are called only while self->store is set. */
typedef struct {
    /* Called when this member gains or loses leadership, or the store is replaced. The policy abandons its work in
     * progress and ignores responses to its earlier requests. */
    void (*begin)(maintenance_t *self, uint64_t now_us);
    /* Handles a message (REJECTED, OUTCOME_UNKNOWN, READ_AT, READ_FAIL or ALARM_CLEARED), which may be meant for
     * another policy. `msg` is NULL at the end of a burst; the policy then does the work that is due. */
    void (*step)(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out);
    /* Returns the time of the next step, or DEADLINE_NONE. */
    uint64_t (*deadline)(const maintenance_t *self);
} policy_t;

/* ---- services for policies ---- */

/* Takes a snapshot of the store. Returns false if the store cannot be read, which stops the node. The caller closes the
 * view in either case. */
bool maintenance_view_open(maintenance_t *self, maintenance_view_t *view, outbox_t *out);
void maintenance_view_close(maintenance_view_t *view);
/* Stops the node because the store cannot be read. */
void maintenance_fail(const maintenance_t *self, outbox_t *out);

/* Asks for a read index, which confirms a leader's leadership. The response, READ_AT, carries the cluster's time in
 * msg_read_t.time_ms. Returns the request's id, or 0 if the replicator's queue is full. */
uint64_t maintenance_read_time(maintenance_t *self, outbox_t *out);
/* Proposes an operation (messages/raft_log/operations.h). A leader's proposal is valid only in its current term; a
 * follower's is forwarded to any leader. Success is not reported, so the policy must check the store. Returns the
 * request's id, or 0 if the replicator's queue is full. */
uint64_t maintenance_propose(maintenance_t *self, uint32_t operation, slice_t request,
                             outbox_t *out);
/* Returns whether the message reports that this read or proposal has failed or may have failed. */
bool maintenance_has_failed(const msg_t *msg, uint64_t request_id);

/* ---- the policies ---- */
extern const policy_t compaction_policy;
extern const policy_t fullness_policy;
/* Forgets all measurements. */
void fullness_deinit(maintenance_t *self);
/* Returns whether a compaction should soon free space, so that reaching the quota needs no alarm. */
bool fullness_expects_relief(const maintenance_t *self);
/* Returns the size that the store can reach on its disk, or UINT64_MAX. */
uint64_t fullness_disk_limit(const capacity_cfg_t *cfg, const store_capacity_t *space);
/* Returns the remedy for the current warning, which the caller frees. */
char *fullness_remedy(const maintenance_t *self);
/* These two append their policy's problem, if any, to this member's quoral.MemberOverview. */
void fullness_put_problem(const maintenance_t *self, buf_t *out);
void future_time_put_problem(const maintenance_t *self, buf_t *out);
extern const policy_t future_time_policy;
extern const policy_t consistency_policy;
/* Acts on the verdict that was deferred for lack of a leader, if there is one now. */
void maintenance_resume_compared(maintenance_t *self, uint64_t now_us, outbox_t *out);
/* Handles the result of a consistency check. After a start it can arrive before the store and the role are known. */
void maintenance_on_compared(maintenance_t *self, const msg_compared_t *compared, uint64_t now_us,
                             outbox_t *out);
extern const policy_t space_alarm_policy;
void space_alarm_deinit(maintenance_t *self);
/* Returns whether a member has raised this alarm because of its disk. */
bool space_alarm_is_for_disk(const alarm_t *alarm);
/* Sets *is_replica from the applied members. Returns 0 or < 0. */
int maintenance_read_role(const maintenance_t *self, const kv_reader_t *reader, bool *is_replica);

/* ---- overview.c ---- */
void maintenance_overview_deinit(overview_t *self);
void maintenance_on_overview_ask(maintenance_t *self, actor_id_t from, msg_overview_t *asked,
                                 uint64_t now_us, outbox_t *out);
/* Handles another member's overview request or response. */
void maintenance_on_peer(maintenance_t *self, msg_peer_t *peer, uint64_t now_us, outbox_t *out);
/* Called at the end of a burst. Answers the requests that are complete or have timed out. */
void maintenance_overview_step(maintenance_t *self, uint64_t now_us, outbox_t *out);
uint64_t maintenance_overview_deadline(const maintenance_t *self);
/* Requests another member's status, which then arrives in the cache. */
void maintenance_ask_status(uint64_t member, outbox_t *out);
/* Returns the last status that has arrived from the member, or NULL. */
const overview_report_t *maintenance_status_of(const maintenance_t *self, uint64_t member);

/* ---- other_disks.c ---- */
/* Called at the end of a burst. Notes whether the cluster needs this member's disk. */
void other_disks_step(maintenance_t *self, uint64_t now_us);
/* Sets *suffice to whether the cluster can do without this member's disk, because a majority of the voters has filled
 * less than `percent` of its own. Asks the voters for the next call. Returns 0 or < 0. */
int other_disks_suffice(const maintenance_t *self, const kv_reader_t *reader, uint64_t percent,
                        uint64_t now_us, outbox_t *out, bool *suffice);

/* ---- overview_join.c ---- */
/* Reads the applied configuration, or NULL if the store has none. Returns 0, or < 0 if the store cannot be read. The
 * caller frees the result with protobuf-c's free_unpacked. */
int maintenance_read_members(const kv_reader_t *reader, Quoral__Configuration **members_p);
/* Updates the metric for a stale --join, and asks for the lists of the members on which the next result depends. */
void maintenance_measure_join(maintenance_t *self, outbox_t *out);
/* Appends a problem to this member's quoral.MemberOverview if its --join is stale. `members` may be NULL. */
void maintenance_put_join(const maintenance_t *self, const Quoral__Configuration *members,
                          buf_t *out);

/* ---- frozen_leases.c ---- */
/* Updates the metric for leases that an unfinished migration keeps alive, and logs a warning if one is due. */
void maintenance_report_frozen_leases(maintenance_t *self, uint64_t now_us, outbox_t *out);

/* ---- top.c ---- */
void top_deinit(top_t *self);
/* Takes a gateway's report of its last interval. */
void top_on_load(top_t *self, bytes_t **report_p, uint64_t now_us);
/* Returns this member's load report for the current window. The caller owns the reference. */
bytes_t *top_own_report(maintenance_t *self, uint64_t now_us);
/* Starts to sample the store for its largest prefixes, unless the last result is recent. */
void top_refresh_prefixes(maintenance_t *self, uint64_t now_us, outbox_t *out);
/* Called at the end of a burst. Continues that sampling. */
void top_step(maintenance_t *self, uint64_t now_us, outbox_t *out);
/* Turns the members' load reports in `response` into the response to Native/Top. */
void top_respond(top_t *self, msg_overview_t *response);

/* ---- overview_own.c ---- */
/* Returns the value of METRIC_BACKUP_COPIED. */
uint64_t maintenance_copied_s(const maintenance_t *self, uint64_t now_us);
/* Appends a problem to a quoral.MemberOverview. */
void maintenance_put_problem(buf_t *out, slice_t what, const char *remedy);
/* Returns this member's encoded part of quoral.MemberOverview. The caller owns the reference. */
bytes_t *maintenance_own_overview(const maintenance_t *self, uint64_t now_us);
