/* Watches how full the store is, and how much of it is history.
 *
 * Every member warns well before writes would stop, in its log and its overview. With --compact-when-full, it also
 * compacts the oldest history, but only if that frees a useful amount. Each compaction thus needs new history, and a
 * store full of live data is left alone. Followers do this too, because their disks fill at different times. Read
 * replicas do not: their settings must not cost the cluster its history. Nor does a paused member, which would not
 * apply the compaction. With a retention, a disk is no reason to compact while the others suffice (other_disks.c).
 *
 * A fast writer can use up the rest of the quota before a compaction has freed anything. With that flag, the gateways
 * therefore accept writes beyond the quota (capacity.h), and the NOSPACE alarm waits while compaction can help. */
#include <inttypes.h>
#include <stdlib.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/operations.h"
#include "store/mvcc/meta/live_move.h"
#include "store/mvcc/meta/mvcc_alarm.h"

/* In percent of the limit. */
enum {
    TARGET_PERCENT = 70, /* a compaction aims for this; below it, the history is not measured */
    CALM_PERCENT = 75,   /* a warning ends */
    WARN_PERCENT = 80,
    COMPACT_PERCENT = 90,
    KEPT_PERCENT = 2,  /* this much history stays, however large the live data is */
    USEFUL_PERCENT = 5 /* less history is not worth a compaction */
};

enum {
    CHECK_US = 1000000,
    FAST_CHECK_US = 100000,  /* while the size changes by more than a percent between checks */
    APPLY_MAX_US = 10000000, /* then it is proposed again, which is harmless */
    STALLED_US = 30000000,   /* then the alarm no longer waits for a compaction */
    REPORTS_US = 2000000,    /* by then, the other voters have said how full their disks are */
    MARKS = 256              /* for a history as large as the limit */
};

static uint64_t share(const fullness_sample_t *sample, uint64_t percent)
{
    return sample->limit_bytes / 100 * percent;
}

static bool has_reached(const fullness_sample_t *sample, uint64_t percent)
{
    return sample->used_bytes >= share(sample, percent);
}

static uint64_t live_bytes(const fullness_sample_t *sample)
{
    return sample->used_bytes - sample->history_bytes;
}

void fullness_deinit(maintenance_t *self)
{
    mvcc_garbage_deinit(&self->fullness.garbage);
    self->fullness = (fullness_t){0};
}

/* A copy of etcd is compacted only where etcd is. */
static bool may_compact(const maintenance_t *self)
{
    return self->cfg.quota.compacts_when_full && !self->fullness.is_copying;
}

bool fullness_expects_relief(const maintenance_t *self)
{
    return may_compact(self) && !self->fullness.is_beyond_relief;
}

/* ---- warnings ---- */

static const char *advice_of(const maintenance_t *self)
{
    bool is_disk = self->fullness.last.is_disk;
    if (self->fullness.is_copying) {
        return "Compact etcd, or give the members more disk space or a larger "
               "--quota-backend-bytes.";
    }
    if (self->fullness.retaining_us) {
        return "Free some space on that disk or enlarge it, or this member will pause. The history "
               "is kept, because a majority of the voters has space.";
    }
    if (self->fullness.warning == FULLNESS_LIVE_DATA) {
        return is_disk ? "Free some disk space, or delete unneeded keys and compact. `quoralctl "
                         "top` shows the largest prefixes."
                       : "Delete unneeded keys and compact, or restart the members with a larger "
                         "--quota-backend-bytes. `quoralctl top` shows the largest prefixes.";
    }
    if (self->cfg.quota.compacts_when_full) {
        return "No voter is compacting automatically. Give all members the same "
               "--compact-when-full, --quota-backend-bytes and disk space.";
    }
    return self->cfg.history_ms || self->cfg.history_revisions
               ? "Restart the members with a shorter --auto-compaction-retention, or with "
                 "--compact-when-full."
               : "Restart the members with --auto-compaction-retention=1h, or with "
                 "--compact-when-full.";
}

/* Returns the revision whose compaction reaches the target, or 0 if there is no history to compact. */
static int64_t target_revision(const fullness_t *self, const fullness_sample_t *last)
{
    uint64_t target = share(last, TARGET_PERCENT);
    uint64_t least = share(last, KEPT_PERCENT);
    return mvcc_garbage_revision(
        &self->garbage, live_bytes(last) + least < target ? target - live_bytes(last) : least);
}

char *fullness_remedy(const maintenance_t *self)
{
    const fullness_t *fullness = &self->fullness;
    if (fullness->warning != FULLNESS_HISTORY || fullness->is_copying || fullness->retaining_us) {
        return xstrdup(advice_of(self));
    }
    int64_t revision = target_revision(fullness, &fullness->last);
    return xasprintf("Run `quoralctl compaction %" PRId64 "` to discard the oldest history. %s",
                     revision ? revision : fullness->last.revision, advice_of(self));
}

static void describe(const fullness_t *self, buf_t *out)
{
    const fullness_sample_t *last = &self->last;
    uint64_t one_percent = share(last, 1) ? share(last, 1) : 1;
    uint64_t used = last->used_bytes / one_percent;
    uint64_t history = last->history_bytes / one_percent;
    buf_printf(out, "%s is filling the store: %" PRIu64 "%% of %s is in use",
               self->warning == FULLNESS_HISTORY ? "history" : "live data", used,
               last->is_disk ? "its disk space" : "the quota");
    buf_printf(out, " (live data %" PRIu64 "%%, history %" PRIu64 "%%), and %s at 100%%",
               used - history, history, self->retaining_us ? "it pauses" : "writes stop");
}

void fullness_put_problem(const maintenance_t *self, buf_t *out)
{
    if (self->fullness.warning) {
        buf_t what = {0};
        describe(&self->fullness, &what);
        char *remedy = fullness_remedy(self);
        maintenance_put_problem(out, buf_slice(&what), remedy);
        free(remedy);
        buf_deinit(&what);
    }
}

static fullness_warning_t wanted_warning(const maintenance_t *self, uint64_t now_us)
{
    const fullness_t *fullness = &self->fullness;
    /* A frozen store has seen no deletion or compaction, so its figures would lead to the wrong advice. */
    if (self->overview.behind.cause == BEHIND_FULL ||
        !has_reached(&fullness->last, fullness->warning ? CALM_PERCENT : WARN_PERCENT)) {
        return FULLNESS_FINE;
    }
    if (live_bytes(&fullness->last) >= share(&fullness->last, TARGET_PERCENT)) {
        return FULLNESS_LIVE_DATA;
    }
    bool is_retained = fullness->retaining_us && now_us - fullness->retaining_us >= REPORTS_US;
    return fullness_expects_relief(self) && !is_retained ? FULLNESS_FINE : FULLNESS_HISTORY;
}

/* Each cause is logged at most once an hour. */
static void warn(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    fullness->warning = wanted_warning(self, now_us);
    metrics_set(self->metrics, METRIC_COMPACTION_SUFFICES,
                fullness_expects_relief(self) && !fullness->warning);
    if (!fullness->warning || now_us < fullness->quiet_until_us[fullness->warning]) {
        return;
    }
    fullness->quiet_until_us[fullness->warning] = now_us + (uint64_t)MS_PER_HOUR * 1000;
    buf_t text = {0};
    describe(fullness, &text);
    buf_byte(&text, '\0');
    char *remedy = fullness_remedy(self);
    outbox_log(out, LEVEL_WARN, (const char *)text.data,
               LOG_FIELDS(log_u64("in-use-bytes", fullness->last.used_bytes),
                          log_u64("limit-bytes", fullness->last.limit_bytes),
                          log_text("remedy", remedy)));
    free(remedy);
    buf_deinit(&text);
}

/* ---- compaction ---- */

/* Returns the revision to compact to, or 0 if a compaction is unnecessary or would not help. */
static int64_t wanted_revision(const fullness_t *self, const fullness_sample_t *last)
{
    if (!has_reached(last, COMPACT_PERCENT) || last->history_bytes < share(last, USEFUL_PERCENT)) {
        return 0;
    }
    return target_revision(self, last);
}

/* Decides whether the retention prevails over this member's disk. It begins to ask the others well before a compaction
 * is due, so that disks which fill together lose no time. Returns 0 or < 0. */
static int weigh_retention(maintenance_t *self, const maintenance_view_t *view, uint64_t now_us,
                           outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    bool retains = false;
    int rc = 0;
    if (may_compact(self) && (self->cfg.history_ms || self->cfg.history_revisions) &&
        fullness->last.is_disk && has_reached(&fullness->last, TARGET_PERCENT)) {
        rc = other_disks_suffice(self, view->reader, TARGET_PERCENT, now_us, out, &retains);
    }
    if (!retains || !fullness->retaining_us) {
        fullness->retaining_us = retains ? now_us : 0;
    }
    return rc;
}

static void propose(maintenance_t *self, int64_t revision, uint64_t now_us, outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    buf_t request = {0};
    buf_field_u64(&request, PB_COMPACTION_REQUEST_REVISION, (uint64_t)revision);
    fullness->request_id = maintenance_propose(self, OP_COMPACTION, buf_slice(&request), out);
    fullness->proposed_us = now_us;
    buf_deinit(&request);
    if (fullness->request_id) {
        outbox_log(out, LEVEL_INFO,
                   "compacting the oldest history, because the store is nearly full",
                   LOG_FIELDS(log_i64("revision", revision),
                              log_u64("in-use-bytes", fullness->last.used_bytes),
                              log_u64("history-bytes", fullness->last.history_bytes),
                              log_u64("limit-bytes", fullness->last.limit_bytes)));
    }
}

/* Acts on a complete sample. As in compaction.c, the CORRUPT alarm preserves the history. Returns 0 or < 0. */
static int evaluate(maintenance_t *self, const maintenance_view_t *view, uint64_t now_us,
                    outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    bool has_progressed = fullness->next.compacted != fullness->last.compacted;
    fullness->last = fullness->next;
    int rc = weigh_retention(self, view, now_us, out);
    fullness_sample_t binding = fullness->last;
    binding.limit_bytes = fullness->retaining_us ? binding.quota_bytes : binding.limit_bytes;
    int64_t revision = rc == 0 && may_compact(self) ? wanted_revision(fullness, &binding) : 0;
    if (!revision || has_progressed || !fullness->stalls_at_us) {
        fullness->stalls_at_us = revision ? now_us + STALLED_US : 0;
        fullness->request_id = 0;
    }
    fullness->is_beyond_relief =
        revision ? now_us >= fullness->stalls_at_us : has_reached(&binding, 100);
    warn(self, now_us, out);
    bool is_in_flight = fullness->request_id && now_us - fullness->proposed_us < APPLY_MAX_US;
    if (!revision || is_in_flight) {
        return rc;
    }
    alarm_types_t alarms = 0;
    bool is_replica = false;
    rc = mvcc_alarm_types(view->reader, &alarms);
    rc = rc ? rc : maintenance_read_role(self, view->reader, &is_replica);
    if (rc == 0 && !is_replica && self->overview.behind.cause != BEHIND_FULL &&
        !(alarms & alarm_bit(ALARM_CORRUPT))) {
        propose(self, revision, now_us, out);
    }
    return rc;
}

/* ---- measuring ---- */

/* The store can grow into its deleted data and the free disk space. A store that is smaller than the disk's reserve
 * is not what fills the disk, so it keeps its history.
 *
 * A disk cannot be overdrawn like the quota, so compaction keeps a margin instead: the write-ahead log grows in steps,
 * and deleted data is reclaimed by copying what remains of its files. */
uint64_t fullness_disk_limit(const capacity_cfg_t *cfg, const store_capacity_t *space)
{
    uint64_t disk = space->disk.left > UINT64_MAX - space->total_bytes
                        ? UINT64_MAX
                        : space->total_bytes + space->disk.left;
    uint64_t margin = cfg->compacts_when_full ? space->disk.reserve : 0;
    return disk > space->disk.reserve + margin ? disk - margin : space->disk.reserve;
}

static fullness_sample_t sample_of(const capacity_cfg_t *cfg, const store_capacity_t *space,
                                   const mvcc_head_t *head)
{
    uint64_t quota = space->quota_bytes < 0 ? UINT64_MAX : (uint64_t)space->quota_bytes;
    uint64_t disk = fullness_disk_limit(cfg, space);
    return (fullness_sample_t){.revision = head->revision,
                               .compacted = head->compacted,
                               .used_bytes = space->used_bytes,
                               .limit_bytes = earlier(quota, disk),
                               .quota_bytes = quota,
                               .is_disk = disk < quota,
                               .is_disk_full = !disk_capacity_is_ample(space->disk)};
}

/* Until a compaction has deleted its rows, they would count as live data, so the sample waits. Returns 0 or < 0. */
static int begin_sample(maintenance_t *self, const maintenance_view_t *view, uint64_t now_us,
                        outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    store_capacity_t space = {0};
    bool is_compacted = true;
    live_move_t move;
    int rc = live_move_read(view->reader, &move);
    fullness->is_copying = live_move_is_copying(&move);
    rc = rc ? rc
            : capacity_measure(&self->cfg.quota, shared_object(self->store), view->reader, &space);
    if (rc == 0 && view->head.compacted > 0) {
        rc = mvcc_is_compacted(view->reader, &view->head, &is_compacted);
    }
    if (rc) {
        return rc;
    }
    fullness_sample_t sample = sample_of(&self->cfg.quota, &space, &view->head);
    uint64_t before = fullness->next.used_bytes;
    uint64_t change =
        sample.used_bytes > before ? sample.used_bytes - before : before - sample.used_bytes;
    fullness->next = sample;
    fullness->due_us = sample.limit_bytes == UINT64_MAX ? DEADLINE_NONE
                       : change > share(&sample, 1)     ? now_us + FAST_CHECK_US
                                                        : now_us + CHECK_US;
    if (!has_reached(&sample, TARGET_PERCENT)) {
        return evaluate(self, view, now_us, out);
    }
    fullness->is_scanning = is_compacted;
    return 0;
}

/* Returns 0 or < 0. */
static int continue_sample(maintenance_t *self, const maintenance_view_t *view, uint64_t now_us,
                           outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    fullness_sample_t *next = &fullness->next;
    if (view->head.compacted != next->compacted) {
        fullness->is_scanning = false;
        return 0;
    }
    /* A store may exceed a quota that has been lowered. */
    uint64_t size = next->used_bytes > next->limit_bytes ? next->used_bytes : next->limit_bytes;
    int rc = mvcc_garbage_scan(&fullness->garbage, view->reader, &view->head, next->revision,
                               size / MARKS);
    fullness->is_scanning = rc == MVCC_MORE_WORK;
    if (rc) {
        return rc < 0 ? rc : 0;
    }
    next->history_bytes = earlier(mvcc_garbage_bytes(&fullness->garbage), next->used_bytes);
    return evaluate(self, view, now_us, out);
}

/* ---- the policy ---- */

/* The measurements do not depend on which member leads, so they are kept. */
static void begin(maintenance_t *self, uint64_t now_us)
{
    self->fullness.due_us = now_us;
    self->fullness.request_id = 0;
}

static void step(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    fullness_t *fullness = &self->fullness;
    if (msg && fullness->request_id && maintenance_has_failed(msg, fullness->request_id)) {
        fullness->request_id = 0; /* the next check proposes it again */
    }
    if (!msg) {
        other_disks_step(self, now_us);
    }
    if (msg || (!fullness->is_scanning && now_us < fullness->due_us)) {
        return;
    }
    maintenance_view_t view;
    if (maintenance_view_open(self, &view, out)) {
        int rc = fullness->is_scanning ? 0 : begin_sample(self, &view, now_us, out);
        rc = rc || !fullness->is_scanning ? rc : continue_sample(self, &view, now_us, out);
        if (rc < 0) {
            maintenance_fail(self, out);
        }
    }
    maintenance_view_close(&view);
}

static uint64_t deadline(const maintenance_t *self)
{
    return self->fullness.is_scanning ? 0 : self->fullness.due_us;
}

const policy_t fullness_policy = {.begin = begin, .step = step, .deadline = deadline};
