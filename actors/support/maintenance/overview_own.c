/* Builds this member's status report: the fields of quoral.MemberOverview from `version` onwards. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/open_join.h"
#include "messages/remedies.h"
#include "messages/version.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/meta/mvcc_alarm.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "base/time/time_units.h"

/* Sums a metric over all actors. */
static uint64_t sum(const maintenance_t *self, metric_t id)
{
    const metrics_t *blocks = self->overview.stats.blocks;
    uint64_t total = 0;
    for (size_t i = 0; blocks && i < ACTOR_COUNT + self->overview.stats.extra_gateways; i++) {
        total += metrics_get(&blocks[i], id);
    }
    return total;
}

static void put_problem(buf_t *out, slice_t what, const char *remedy)
{
    buf_t problem = {0};
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_WHAT, what);
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_REMEDY, slice_str(remedy));
    buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_PROBLEMS, buf_slice(&problem));
    buf_deinit(&problem);
}

void maintenance_put_problem(buf_t *out, slice_t what, const char *remedy)
{
    put_problem(out, what, remedy);
}

static void put_space_alarm(const maintenance_t *self, const alarm_t *alarm, slice_t what,
                            buf_t *out)
{
    char *cure = self->space.ample_since_us ? xstrdup("There is enough space again.")
                 : self->fullness.warning
                     ? fullness_remedy(self)
                     : xstrdup("Free some disk space, delete unneeded keys and compact, or restart "
                               "the members with a larger --quota-backend-bytes.");
    bool do_writes_wait = slice_equal(alarm->note, slice_str(CAPACITY_WAIT_NOTE));
    char *remedy = xasprintf(
        "%s%s %s", do_writes_wait ? "" : "Writes are refused. ", cure,
        alarm->by_server
            ? "The alarm clears within a minute of freeing space, or with `quoralctl alarm disarm`."
            : "Only `quoralctl alarm disarm` clears this alarm.");
    put_problem(out, what, remedy);
    free(remedy);
    free(cure);
}

/* Every member stores all alarms of the cluster, but reports only its own. */
static int put_alarms(const maintenance_t *self, const kv_reader_t *reader, buf_t *out)
{
    alarms_t alarms = {0};
    int rc = mvcc_alarms(reader, &alarms);
    for (size_t i = 0; rc == 0 && i < alarms.count; i++) {
        const alarm_t *alarm = &alarms.items[i];
        /* A frozen member does not learn that the leader has cleared its alarm. */
        bool is_cleared = self->overview.behind.others_have_space && space_alarm_is_for_disk(alarm);
        if (alarm->member_id != self->cfg.member_id || is_cleared) {
            continue;
        }
        buf_t what = {0};
        alarm_describe(&what, alarm);
        if (alarm->type == ALARM_NOSPACE) {
            put_space_alarm(self, alarm, buf_slice(&what), out);
        } else {
            put_problem(out, buf_slice(&what),
                        alarm->type == ALARM_CORRUPT ? CORRUPT_ALARM_REMEDY : CLIENT_ALARM_REMEDY);
        }
        buf_deinit(&what);
    }
    alarms_deinit(&alarms);
    return rc;
}

/* The phase is the whole cluster's, so only the leader reports it. */
static int put_migration(const maintenance_t *self, const kv_reader_t *reader, buf_t *out)
{
    static const struct {
        const char *what, *remedy;
    } problems[MOVE_FINISHED] = {
        [MOVE_COPYING] = {"the cluster is copying etcd, and refuses clients",
                          "To switch over, run `quoralctl migrate --switch`."},
        [MOVE_SWITCHING] =
            {"the switch from etcd is unfinished, so both clusters may refuse writes",
             "If `quoralctl migrate --switch` is not running, run it again."},
        [MOVE_SWITCHED] = {"the cluster has taken over from etcd, but its leases do not expire yet",
                           "Stop and disable etcd. If `quoralctl migrate --switch` is not running, "
                           "run it again."},
    };
    live_move_t move;
    int rc = live_move_read(reader, &move);
    if (rc == 0 && self->term && live_move_keeps_leases(&move)) {
        put_problem(out, slice_str(problems[move.phase].what), problems[move.phase].remedy);
    }
    return rc;
}

/* These texts include their remedies. */
static void put_conflicts(const msg_conflict_t *conflict, buf_t *out)
{
    if (conflict->own) {
        buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_CONFLICT,
                        slice_str(conflict_name(conflict->own)));
        put_problem(out, slice_str(conflict_explain(conflict->own)), "");
    }
    for (slice_t rest = bytes_slice(conflict->others); rest.len > 0;) {
        put_problem(out, slice_take_until(&rest, '\n'), "");
    }
}

static char *space_remedy(const maintenance_t *self)
{
    return xasprintf(
        "Free %" PRIu64
        " MiB on that disk or enlarge it, and the member catches up automatically. %s%s",
        (sum(self, METRIC_DISK_LACKING) >> 20) + 1,
        self->overview.behind.would_reset_help
            ? "Or stop it, run `quorald reset`, delete the previous data that this command names, "
              "and start it. "
            : "",
        behind_remedy(BEHIND_FULL));
}

/* A stalled disk keeps a member from following or becoming a leader, so it is reported instead of "no leader". */
static void put_availability(const maintenance_t *self, buf_t *out)
{
    behind_t behind = self->overview.behind;
    if (behind.others_serve && !sum(self, METRIC_IN_REPAIR)) {
        char *what = xasprintf("it is behind, because %s", behind_reason(behind.cause));
        char *remedy =
            behind.cause == BEHIND_FULL ? space_remedy(self) : xstrdup(behind_remedy(behind.cause));
        put_problem(out, slice_str(what), remedy);
        free(remedy);
        free(what);
    } else if (behind.is_disk_stalled) {
        put_problem(out, slice_str(behind_reason(BEHIND_DISK)), behind_remedy(BEHIND_DISK));
    } else if (self->overview.role.leader == 0 && !self->conflict.is_restoring) {
        put_problem(out, slice_str("no leader"),
                    "A majority of the voters must be running, and able to reach each other and "
                    "to write to their disks. Only if a majority has lost its data, recover from "
                    "quorum loss.");
    }
}

static void put_own_problems(const maintenance_t *self, buf_t *out)
{
    if (!self->conflict.own) {
        put_availability(self, out);
    }
    /* The leader reports this for the whole cluster. Having none yet is part of a restore, not a lost quorum. */
    msg_role_t role = self->overview.role;
    if (self->conflict.is_restoring && (role.role == ROLE_LEADER || role.leader == 0)) {
        put_problem(out, slice_str(RESTORING_PROBLEM), RESTORING_REMEDY);
    }
    if (self->cfg.has_force_flag) {
        put_problem(out, slice_str("it runs with --force-new-cluster"),
                    "Restart it without that flag.");
    }
    if (self->cfg.max_level) {
        buf_t what = {0};
        buf_printf(&what, "it holds the feature level at %" PRIu64 " to allow a rollback",
                   self->cfg.max_level);
        put_problem(out, buf_slice(&what),
                    "To finish the upgrade, restart it without --max-feature-level.");
        buf_deinit(&what);
    }
    if (sum(self, METRIC_DATA_SET_ASIDE)) {
        put_problem(out, slice_str("it has replaced its damaged data, and still keeps a copy"),
                    "Check the disk, then delete set-aside/ in --data-dir and --wal-dir. Until "
                    "then, the member cannot repair itself again.");
    }
    if (sum(self, METRIC_IN_REPAIR)) {
        put_problem(
            out, slice_str("its data has diverged from the majority and is being resynchronized"),
            "No action is needed. If it takes long, check that the cluster has a leader and that "
            "another member is running.");
    }
    if (sum(self, METRIC_SLOW_SYNCS)) {
        put_problem(out, slice_str("it syncs its log much more slowly than the other voters"),
                    "Check the disk of the write-ahead log, and what else uses it. If this member "
                    "is the leader, run `quoralctl move-leader`.");
    }
    if (sum(self, METRIC_SLOW_APPLIES)) {
        put_problem(out, slice_str("it applies writes much more slowly than the other voters"),
                    "Check its CPU, its memory and the disk of the data directory. If this member "
                    "is the leader, run `quoralctl move-leader`.");
    }
    if (sum(self, METRIC_BACKUP_RESULT) == METRIC_FAILED) {
        put_problem(
            out, slice_str("the last backup has failed"),
            "See the member's log for the reason. Usually --backup-dir is full, not writable "
            "or not responding, or the member cannot reach a quorum.");
    }
}

/* The server's certificate watcher sets these metrics. */
static void put_certificates(const maintenance_t *self, uint64_t unix_us, buf_t *out)
{
    static const struct {
        metric_t due, end;
        const char *audience;
    } sides[] = {{METRIC_CERTIFICATE_CLIENT_DUE, METRIC_CERTIFICATE_CLIENT, "clients"},
                 {METRIC_CERTIFICATE_PEER_DUE, METRIC_CERTIFICATE_PEER, "other members"}};
    for (size_t i = 0; i < sizeof sides / sizeof *sides; i++) {
        uint64_t end_s = sum(self, sides[i].end);
        uint64_t now_s = unix_us / US_PER_S;
        buf_t what = {0};
        if (!sum(self, sides[i].due)) {
            continue;
        }
        buf_printf(&what, "its certificate for %s ", sides[i].audience);
        if (end_s > now_s) {
            buf_printf(&what, "expires in %" PRIu64 " days", (end_s - now_s) / S_PER_DAY);
        } else {
            buf_text(&what, "has expired");
        }
        put_problem(out, buf_slice(&what),
                    "Replace the certificate and key files; no restart is needed.");
        buf_deinit(&what);
    }
}

/* The credential is not named, because only root may list users. */
static void put_credentials(const maintenance_t *self, uint64_t unix_us, buf_t *out)
{
    uint64_t end_s = metrics_get(self->metrics, METRIC_CREDENTIAL_EXPIRES);
    uint64_t now_s = unix_us / US_PER_S;
    if (!end_s) {
        return;
    }
    buf_t what = {0};
    buf_text(&what, "a credential that its clients use ");
    if (end_s <= now_s) {
        buf_text(&what, "has expired");
    } else if (end_s - now_s <= S_PER_DAY) {
        buf_text(&what, "expires within a day");
    } else {
        buf_printf(&what, "expires within %" PRIu64 " days", (end_s - now_s - 1) / S_PER_DAY + 1);
    }
    put_problem(
        out, buf_slice(&what),
        "`quoralctl credentials list --usage` marks it as due for renewal. Replace it with "
        "`quoralctl credentials create USER --replace`, and revoke it once its clients have "
        "the new one.");
    buf_deinit(&what);
}

static void put_backup(const maintenance_t *self, buf_t *out)
{
    buf_t backup = {0};
    buf_field_u64(&backup, PB_NATIVE_BACKUP_OVERVIEW_LAST_MS, sum(self, METRIC_BACKUP_LAST) * 1000);
    buf_field_u64(&backup, PB_NATIVE_BACKUP_OVERVIEW_BYTES, sum(self, METRIC_BACKUP_BYTES));
    buf_field_u64(&backup, PB_NATIVE_BACKUP_OVERVIEW_HAS_FAILED,
                  sum(self, METRIC_BACKUP_RESULT) == METRIC_FAILED);
    buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_BACKUP, buf_slice(&backup));
    buf_deinit(&backup);
}

uint64_t maintenance_copied_s(const maintenance_t *self, uint64_t now_us)
{
    return continuous_backup_copied_s(self->cfg.continuous_backup, now_us,
                                      wall_clock_ms(&self->cfg.clock) / MS_PER_S);
}

static void put_continuous_backup(const maintenance_t *self, uint64_t now_us, buf_t *out)
{
    const continuous_backup_t *backup = self->cfg.continuous_backup;
    if (!backup) {
        return;
    }
    uint64_t copied_s = maintenance_copied_s(self, now_us);
    buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_COPIED_MS, copied_s * MS_PER_S);
    if (copied_s > BACKUP_NO_COPY_S) {
        buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_COPY_CHECK,
                        slice_str(backup->is_verified ? "verified" : "unverified"));
    }
    buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_BACKUP_EPOCH, backup->epoch);
    buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_SAVED_BACKUP_EPOCH, backup->saved_epoch);
}

/* The ID is a string, because JSON readers round 64-bit numbers. */
static void put_history(const Quoral__Configuration *members, buf_t *out)
{
    if (members && members->n_history > 0) {
        buf_t id = {0};
        buf_printf(&id, "%" PRIx64, members->history[members->n_history - 1]);
        buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_HISTORY, buf_slice(&id));
        buf_deinit(&id);
    }
}

/* Returns 0, or < 0 if the store cannot be read. */
static int put_store(const maintenance_t *self, buf_t *out)
{
    kv_t *kv = shared_object(self->store);
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    const kv_reader_t *reader = kv_snapshot_reader(snapshot);
    mvcc_head_t head = {0};
    store_capacity_t usage = {0};
    auth_state_t auth = {0};
    Quoral__Configuration *members = NULL;
    int rc = mvcc_head(reader, &head);
    rc = rc ? rc : mvcc_auth_state(reader, &auth);
    rc = rc ? rc : maintenance_read_members(reader, &members);
    rc = rc ? rc : capacity_measure(&self->cfg.quota, kv, reader, &usage);
    if (rc == 0) {
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_CLUSTER_LEVEL, head.level);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_APPLIED_INDEX, head.applied_index);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_REVISION, (uint64_t)head.revision);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_COMPACTED_REVISION,
                      head.compacted > 0 ? (uint64_t)head.compacted : 0);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_SIZE_BYTES, usage.total_bytes);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_IN_USE_BYTES, usage.used_bytes);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_QUOTA_BYTES,
                      usage.quota_bytes > 0 ? (uint64_t)usage.quota_bytes : 0);
        buf_field_u64(out, PB_NATIVE_MEMBER_OVERVIEW_DISK_LIMIT_BYTES,
                      fullness_disk_limit(&self->cfg.quota, &usage));
        if (usage.disk.left == 0 && sum(self, METRIC_IS_REPLICA)) { /* a replica raises no alarm */
            put_problem(out, slice_str("its disk is nearly full"),
                        "Free some disk space, or this replica will exit when the disk is full.");
        }
        if (auth.is_enabled && self->cfg.is_open_join &&
            self->term) { /* the leader admits members */
            put_problem(out, slice_str(OPEN_JOIN_PROBLEM), OPEN_JOIN_REMEDY);
        }
        rc = put_alarms(self, reader, out);
        fullness_put_problem(self, out);
        future_time_put_problem(self, out);
        rc = rc ? rc : put_migration(self, reader, out);
        maintenance_put_join(self, members, out);
        put_history(members, out);
    }
    quoral__configuration__free_unpacked(members, NULL);
    kv_snapshot_destroy(&snapshot);
    return rc;
}

bytes_t *maintenance_own_overview(const maintenance_t *self, uint64_t now_us)
{
    const overview_t *overview = &self->overview;
    uint64_t unix_offset_us = wall_clock_offset_us(&self->cfg.clock, now_us);
    buf_t out = {0};
    buf_field_bytes(&out, PB_NATIVE_MEMBER_OVERVIEW_VERSION, slice_str(QUORAL_VERSION));
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_FEATURE_LEVEL, FEATURE_LEVEL);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_STARTED_MS,
                  (overview->began_us + unix_offset_us) / 1000);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_NOW_MS, (now_us + unix_offset_us) / 1000);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_LEADER,
                  self->conflict.own ? 0 : overview->role.leader);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_TERM, overview->role.term);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_COMMIT_INDEX,
                  sum(self, METRIC_PROPOSALS_COMMITTED));
    put_conflicts(&self->conflict, &out);
    if (self->store && put_store(self, &out)) {
        put_problem(&out, slice_str("its store cannot be read"),
                    "See the member's log for the reason.");
    }
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_KEYS, sum(self, METRIC_KEYS));
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_CONNECTIONS, sum(self, METRIC_CONNECTIONS));
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_NATIVE_CLIENTS, sum(self, METRIC_NATIVE_CLIENTS));
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_WATCHERS, sum(self, METRIC_WATCHERS));
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_IS_OPEN_JOIN, self->cfg.is_open_join);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_JOIN_HASH, self->cfg.join.hash);
    if (self->cfg.makes_backups) {
        put_backup(self, &out);
    }
    put_continuous_backup(self, now_us, &out);
    put_own_problems(self, &out);
    put_certificates(self, now_us + unix_offset_us, &out);
    put_credentials(self, now_us + unix_offset_us, &out);
    buf_field_u64(&out, PB_NATIVE_MEMBER_OVERVIEW_LEADER_CHANGES, sum(self, METRIC_LEADER_CHANGES));
    stats_history_write(&overview->stats, now_us, unix_offset_us, &out);
    bytes_t *text = buf_bytes(&out);
    buf_deinit(&out);
    return text;
}
