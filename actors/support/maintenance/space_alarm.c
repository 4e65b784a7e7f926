/* Raises and clears this member's NOSPACE alarm.
 *
 * The alarm is raised when the store reaches its quota or a disk reaches its reserve, unless the gateway has already
 * raised it for a rejected write. It is cleared automatically once ample space has been free for a while, so that the
 * returning writes do not raise it again at once. An alarm that an operator has raised or taken over is left alone.
 *
 * With --compact-when-full, the quota raises no alarm while a compaction is about to free space (fullness.c). A disk
 * cannot be overdrawn, and only an alarm stops the writes that come through other members. So its alarm first makes
 * writes wait (CAPACITY_WAIT_NOTE), and is cleared as soon as space is back. It is raised a little before the reserve
 * is reached, because this member's gateways already hold back the writes that would reach it.
 *
 * A disk raises no alarm if the cluster can do without its member: that is a read replica, or a majority of the voters
 * is running and has space (actors/replicator/space_rule.h). The leader then clears the alarms of all disks, because
 * their members may have paused or stopped.
 *
 * While the alarm is raised, the largest key prefixes are computed, a few hundred rows per step, and attached as a
 * note. */
#include <assert.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "membership.pb-c.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/meta/mvcc_alarm.h"

enum {
    CHECK_US = 1000000,
    FAST_CHECK_US = 100000,  /* used while space is running out quickly, */
    FAST_CHECKS = 4,         /* which means within this many checks */
    NEAR_CHECK_US = 20000,   /* used near a disk's reserve, with --compact-when-full */
    APPLY_MAX_US = 10000000, /* then it is proposed again, which is harmless */
    AMPLE_DIVISOR = 10,      /* ample = a tenth of the quota is free */
    TIGHT_DIVISOR = 5        /* with less than a fifth of the quota free, defragment early */
};

static void stop_prefix_scan(space_alarm_t *space)
{
    prefix_sizes_destroy(&space->prefix_scan);
    if (space->scanned_store) {
        maintenance_view_close(&space->view);
        shared_unref(&space->scanned_store);
    }
}

void space_alarm_deinit(maintenance_t *self)
{
    stop_prefix_scan(&self->space);
}

/* The time for which space has been ample does not depend on which member leads, so it is kept. */
static void begin(maintenance_t *self, uint64_t now_us)
{
    stop_prefix_scan(&self->space);
    self->space = (space_alarm_t){.due_us = now_us,
                                  .now.quota_left = UINT64_MAX,
                                  .ample_since_us = self->space.ample_since_us,
                                  .was_absent = self->space.was_absent};
}

/* ---- checking the space ---- */

static uint64_t free_bytes(const store_capacity_t *space)
{
    return earlier(space->quota_left, space->disk.left);
}

static bool has_ample_disk(const store_capacity_t *space)
{
    return disk_capacity_is_ample(space->disk);
}

static bool has_ample_space(const store_capacity_t *space)
{
    bool has_quota = space->quota_bytes >= 0;
    return (!has_quota || space->quota_left >= (uint64_t)space->quota_bytes / AMPLE_DIVISOR) &&
           has_ample_disk(space);
}

static bool is_disk_full(const maintenance_t *self)
{
    const store_capacity_t *now = &self->space.now;
    return self->cfg.quota.compacts_when_full ? !has_ample_disk(now) : now->disk.left == 0;
}

/* Returns this member's NOSPACE alarm, or NULL. */
static const alarm_t *own_alarm(const maintenance_t *self, const alarms_t *alarms)
{
    for (size_t i = 0; i < alarms->count; i++) {
        const alarm_t *alarm = &alarms->items[i];
        if (alarm->member_id == self->cfg.member_id && alarm->type == ALARM_NOSPACE) {
            return alarm;
        }
    }
    return NULL;
}

bool space_alarm_is_for_disk(const alarm_t *alarm)
{
    return alarm->type == ALARM_NOSPACE && alarm->by_server &&
           (slice_equal(alarm->note, slice_str(CAPACITY_WAIT_NOTE)) ||
            slice_starts_with(alarm->note, slice_str(CAPACITY_DISK_NOTE)));
}

static space_alarm_change_t wanted_change(const maintenance_t *self, const alarm_t *alarm,
                                          bool is_replica, uint64_t now_us)
{
    const space_alarm_t *space = &self->space;
    const behind_t *behind = &self->overview.behind;
    if (behind->cause == BEHIND_FULL) { /* the alarms in its store are out of date */
        return behind->others_have_space ? SPACE_ALARM_KEEP : SPACE_ALARM_RAISE;
    }
    if (!alarm) {
        if (space->now.quota_left == 0 && !fullness_expects_relief(self)) {
            return SPACE_ALARM_RAISE;
        }
        if (!is_disk_full(self) || is_replica || behind->others_have_space) {
            return SPACE_ALARM_KEEP;
        }
        return self->cfg.quota.compacts_when_full ? SPACE_ALARM_WAIT : SPACE_ALARM_RAISE;
    }
    if (!alarm->by_server) {
        return SPACE_ALARM_KEEP;
    }
    if (behind->others_have_space && space_alarm_is_for_disk(alarm)) {
        return SPACE_ALARM_CLEAR;
    }
    if (slice_equal(alarm->note, slice_str(CAPACITY_WAIT_NOTE))) {
        if (has_ample_disk(&space->now)) {
            return SPACE_ALARM_CLEAR;
        }
        bool is_overdue = now_us - space->raised_since_us >= CAPACITY_WAIT_US;
        return is_overdue ? SPACE_ALARM_EXPLAIN : SPACE_ALARM_KEEP;
    }
    uint64_t clear_us = self->cfg.quota.compacts_when_full ? 0 : self->cfg.alarm_clear_us;
    if (space->ample_since_us && now_us - space->ample_since_us >= clear_us) {
        return SPACE_ALARM_CLEAR;
    }
    /* An alarm from before a restart needs no note if space is ample now, for example because the quota was raised. */
    bool has_prefixes = alarm->note.len && !slice_equal(alarm->note, slice_str(CAPACITY_DISK_NOTE));
    bool is_explained = has_prefixes || (!space->was_absent && has_ample_space(&space->now));
    return is_explained ? SPACE_ALARM_KEEP : SPACE_ALARM_EXPLAIN;
}

/* ---- changing the alarm ---- */

static void propose(maintenance_t *self, space_alarm_change_t change, slice_t note, uint64_t now_us,
                    outbox_t *out)
{
    space_alarm_t *space = &self->space;
    const alarm_t alarm = {
        .member_id = self->cfg.member_id, .type = ALARM_NOSPACE, .by_server = true, .note = note};
    buf_t request = {0};
    alarm_request_append(&request, change == SPACE_ALARM_CLEAR ? ALARM_DEACTIVATE : ALARM_ACTIVATE,
                         &alarm);
    space->request_id = maintenance_propose(self, OP_ALARM, buf_slice(&request), out);
    space->proposed = space->request_id ? change : SPACE_ALARM_KEEP;
    space->proposed_us = now_us;
    buf_deinit(&request);
}

static void begin_prefix_scan(maintenance_t *self, outbox_t *out)
{
    space_alarm_t *space = &self->space;
    space->scanned_store = shared_ref(self->store);
    if (maintenance_view_open(self, &space->view, out)) {
        space->prefix_scan = prefix_sizes_new(space->view.reader, &space->view.head);
    } else {
        stop_prefix_scan(space);
    }
}

/* The note stays until the alarm clears, so it is in the past tense. */
static void explain(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    space_alarm_t *space = &self->space;
    bool is_disk = space->is_for_disk || space->now.disk.left < space->now.quota_left;
    buf_t note = {0};
    buf_printf(&note, "%s; largest prefixes with their history: ",
               is_disk ? CAPACITY_DISK_NOTE : "the quota was used up");
    size_t len = note.len;
    prefix_sizes_report(space->prefix_scan, space->now.used_bytes, &note);
    buf_text(&note, note.len == len ? "none" : "");
    propose(self, SPACE_ALARM_EXPLAIN, buf_slice(&note), now_us, out);
    buf_deinit(&note);
}

/* The explanation is proposed as an activation, so it would bring back an alarm that was disarmed during the search. */
static bool is_still_raised(maintenance_t *self, outbox_t *out)
{
    maintenance_view_t view;
    alarms_t alarms = {0};
    if (maintenance_view_open(self, &view, out) && mvcc_alarms(view.reader, &alarms) < 0) {
        maintenance_fail(self, out);
    }
    const alarm_t *alarm = own_alarm(self, &alarms);
    bool is_raised = alarm && alarm->by_server;
    alarms_deinit(&alarms);
    maintenance_view_close(&view);
    return is_raised;
}

static void step_prefix_scan(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    int rc = prefix_sizes_step(self->space.prefix_scan);
    if (rc == MVCC_MORE_WORK) {
        return;
    }
    if (rc < 0) {
        maintenance_fail(self, out);
    } else if (is_still_raised(self, out)) {
        explain(self, now_us, out);
    }
    stop_prefix_scan(&self->space);
}

static const char *first_note(const maintenance_t *self, space_alarm_change_t change)
{
    if (change == SPACE_ALARM_WAIT) {
        return CAPACITY_WAIT_NOTE;
    }
    bool is_disk = self->space.now.quota_left > 0 || self->overview.behind.cause == BEHIND_FULL;
    return change == SPACE_ALARM_RAISE && is_disk ? CAPACITY_DISK_NOTE : "";
}

static void change(maintenance_t *self, const alarm_t *alarm, bool is_replica, uint64_t now_us,
                   outbox_t *out)
{
    space_alarm_t *space = &self->space;
    space_alarm_change_t wanted = wanted_change(self, alarm, is_replica, now_us);
    if (wanted == space->proposed && now_us - space->proposed_us < APPLY_MAX_US) {
        return; /* the change is in flight, or none is needed */
    }
    space->proposed = SPACE_ALARM_KEEP;
    if (wanted == SPACE_ALARM_EXPLAIN) {
        space->is_for_disk = space_alarm_is_for_disk(alarm);
        begin_prefix_scan(self, out);
    } else if (wanted != SPACE_ALARM_KEEP) {
        propose(self, wanted, slice_str(first_note(self, wanted)), now_us, out);
    }
}

/* A proposal that fails is repeated by a later check. */
static void clear_disk_alarms(maintenance_t *self, const alarms_t *alarms, uint64_t now_us,
                              outbox_t *out)
{
    space_alarm_t *space = &self->space;
    if (!self->overview.behind.majority_has_space || now_us - space->cleared_us < FAST_CHECK_US) {
        return;
    }
    for (size_t i = 0; i < alarms->count; i++) {
        if (space_alarm_is_for_disk(&alarms->items[i])) {
            buf_t request = {0};
            alarm_request_append(&request, ALARM_DEACTIVATE, &alarms->items[i]);
            (void)maintenance_propose(self, OP_ALARM, buf_slice(&request), out);
            buf_deinit(&request);
            space->cleared_us = now_us;
        }
    }
}

/* ---- the policy ---- */

/* The store reclaims disk space automatically, but only once there is much garbage. If space is tight, this triggers it
 * as soon as a compaction has deleted all its rows. History that is not compacted is not garbage. Returns 0 or < 0. */
static int defragment_if_tight(maintenance_t *self, const maintenance_view_t *view)
{
    space_alarm_t *space = &self->space;
    const store_capacity_t *now = &space->now;
    bool is_tight =
        (now->quota_bytes >= 0 && now->quota_left < (uint64_t)now->quota_bytes / TIGHT_DIVISOR) ||
        now->disk.left < now->disk.reserve;
    bool is_compacted = false;
    int rc = 0;
    if (is_tight && view->head.compacted > space->defragmented) {
        rc = mvcc_is_compacted(view->reader, &view->head, &is_compacted);
    }
    if (is_compacted) {
        space->defragmented = view->head.compacted;
        kv_defragment(shared_object(self->store));
    }
    return rc;
}

/* Without a quota or a disk limit, it can only clear an alarm from an earlier run, or another member's. */
static bool can_change(const maintenance_t *self, const alarm_t *alarm)
{
    const store_capacity_t *now = &self->space.now;
    return now->quota_bytes >= 0 || now->disk.left != UINT64_MAX || (alarm && alarm->by_server) ||
           self->overview.behind.majority_has_space;
}

/* Records a measurement. Ample space counts only while the alarm is raised: a write may have found the disk full
 * between two checks that both saw free space. */
static void record_usage(space_alarm_t *space, const store_capacity_t *now, bool is_raised,
                         uint64_t now_us)
{
    uint64_t before = free_bytes(&space->now);
    uint64_t left = free_bytes(now);
    bool is_soon_full = before > left && (before - left) * FAST_CHECKS > left;
    space->due_us = now_us + (is_soon_full ? FAST_CHECK_US : CHECK_US);
    space->now = *now;
    space->was_absent |= !is_raised;
    if (!is_raised || space->raised_since_us == 0) {
        space->raised_since_us = is_raised ? now_us : 0;
    }
    if (!is_raised || !has_ample_space(now)) {
        space->ample_since_us = 0;
    } else if (space->ample_since_us == 0) {
        space->ample_since_us = now_us;
    }
}

int maintenance_read_role(const maintenance_t *self, const kv_reader_t *reader, bool *is_replica)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &value);
    Quoral__Configuration *members =
        rc ? NULL : quoral__configuration__unpack(NULL, value.len, value.data);
    const Quoral__ConfigurationMember *own = configuration_member(members, self->cfg.member_id);
    *is_replica = own && own->learner && own->is_managed;
    quoral__configuration__free_unpacked(members, NULL);
    kv_value_deinit(&value);
    return rc == KV_ABSENT ? 0 : rc;
}

static void check_space(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    maintenance_view_t view;
    alarms_t alarms = {0};
    store_capacity_t now = {0};
    bool is_replica = false; /* only read when it matters */
    if (maintenance_view_open(self, &view, out)) {
        int rc = capacity_measure(&self->cfg.quota, shared_object(self->store), view.reader, &now);
        rc = rc ? rc : mvcc_alarms(view.reader, &alarms);
        record_usage(&self->space, &now, own_alarm(self, &alarms) != NULL, now_us);
        metrics_set(self->metrics, METRIC_STORE_USED, now.used_bytes);
        clear_disk_alarms(self, &alarms, now_us, out);
        /* Writes stop and resume at full speed here, and the reserve must absorb what arrives between checks. */
        if (self->cfg.quota.compacts_when_full && now.disk.left / 2 < now.disk.reserve) {
            self->space.due_us = now_us + NEAR_CHECK_US;
        }
        rc = rc ? rc : defragment_if_tight(self, &view);
        rc = rc || !is_disk_full(self) ? rc : maintenance_read_role(self, view.reader, &is_replica);
        if (rc < 0) {
            maintenance_fail(self, out);
        } else if (!can_change(self, own_alarm(self, &alarms))) {
            self->space.due_us = DEADLINE_NONE;
        } else if (view.head.level >= LEVEL_ALARMS) { /* quotas require this feature level */
            change(self, own_alarm(self, &alarms), is_replica, now_us, out);
        }
    }
    alarms_deinit(&alarms);
    maintenance_view_close(&view);
}

static void step(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    space_alarm_t *space = &self->space;
    if (msg && msg->kind == MSG_ALARM_CLEARED) {
        /* A write may raise the alarm again before the next check, which must treat it as new. */
        space->ample_since_us = space->raised_since_us = 0;
        space->was_absent = true;
        space->proposed = SPACE_ALARM_KEEP;
    } else if (msg) {
        if (space->proposed && maintenance_has_failed(msg, space->request_id)) {
            space->proposed = SPACE_ALARM_KEEP; /* the next check proposes it again */
        }
    } else if (space->prefix_scan) {
        step_prefix_scan(self, now_us, out);
    } else if (now_us >= space->due_us) {
        check_space(self, now_us, out);
    }
}

static uint64_t deadline(const maintenance_t *self)
{
    return self->space.prefix_scan ? 0 : self->space.due_us;
}

const policy_t space_alarm_policy = {.begin = begin, .step = step, .deadline = deadline};
