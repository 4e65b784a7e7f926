/* Schedules consistency checks. The leader asks its keeper to compare the members' stores every --corrupt-check-time,
 * and every --compact-hash-check-time if there was a compaction. If a majority agrees and one member differs, a log
 * entry orders that member's store to be replaced (see docs/internals/consensus.md). */

#include "actors/support/maintenance/maintenance_private.h"
#include "base/time/deadline.h"
#include "messages/raft_log/alarm.h"
#include "messages/raft_log/operations.h"

enum { RECHECK_US = 10000000 }; /* after an inconclusive check or a repair */

/* ---- the verdict ---- */

static void propose_repair(maintenance_t *self, const msg_compared_t *compared, outbox_t *out)
{
    repair_t repair = {.member = compared->member,
                       .revision = compared->revision,
                       .hash = compared->hash,
                       .after = compared->last_repair};
    buf_t request = {0};
    repair_encode(&repair, &request);
    /* on failure, the next check retries */
    (void)maintenance_propose(self, OP_REPAIR, buf_slice(&request), out);
    buf_deinit(&request);
    outbox_log(
        out, LEVEL_ERROR,
        "a member's store has diverged from the majority: resynchronizing it from a snapshot",
        LOG_FIELDS(log_hex("member", compared->member), log_i64("revision", compared->revision),
                   log_u64("hash", compared->hash)));
}

/* As in etcd, the CORRUPT alarm blocks requests until an operator has resolved the split. */
static void raise_alarm(maintenance_t *self, const msg_compared_t *compared, outbox_t *out)
{
    const alarm_t alarm = {.member_id = compared->member,
                           .type = ALARM_CORRUPT,
                           .by_server = true,
                           .note = slice_str("its data has diverged, and no majority agrees")};
    buf_t request = {0};
    alarm_request_append(&request, ALARM_ACTIVATE, &alarm);
    /* on failure, the next check retries */
    (void)maintenance_propose(self, OP_ALARM, buf_slice(&request), out);
    buf_deinit(&request);
    outbox_log(
        out, LEVEL_ERROR,
        "the members' stores differ, and no majority agrees: you must choose which member's data "
        "to keep",
        LOG_FIELDS(log_hex("member", compared->member), log_i64("revision", compared->revision)));
}

void maintenance_on_compared(maintenance_t *self, const msg_compared_t *compared, uint64_t now_us,
                             outbox_t *out)
{
    check_schedule_t *checks = &self->checks;
    /* A check at startup can end before the first election. */
    if (self->overview.role.leader == 0) {
        checks->deferred = *compared;
        return;
    }
    bool is_ours = self->term || compared->is_own; /* a member may ask for its own repair */
    if (compared->agreement == AGREEMENT_DIFFERS && is_ours) {
        propose_repair(self, compared, out);
    } else if (compared->agreement == AGREEMENT_SPLIT && self->term) {
        raise_alarm(self, compared, out);
    }
    bool is_periodic = checks->due_us != 0 && checks->due_us != DEADLINE_NONE;
    bool may_change =
        compared->agreement == AGREEMENT_OPEN || compared->agreement == AGREEMENT_DIFFERS;
    if (is_periodic && may_change) {
        checks->due_us = earlier(checks->due_us, now_us + RECHECK_US);
    }
    if (may_change) {
        checks->compacted = 0; /* the last compaction is still unchecked */
    }
}

void maintenance_resume_compared(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    msg_compared_t deferred = self->checks.deferred;
    self->checks.deferred = (msg_compared_t){0};
    if (deferred.member) {
        maintenance_on_compared(self, &deferred, now_us, out);
    }
}

/* ---- the policy ---- */

/* The schedule survives leader changes, so a cluster with frequent elections is still checked. */
static void begin(maintenance_t *self, uint64_t now_us)
{
    check_schedule_t *checks = &self->checks;
    const maintenance_cfg_t *cfg = &self->cfg;
    if (checks->due_us == 0) {
        checks->due_us = cfg->corrupt_check_us ? now_us + cfg->corrupt_check_us : DEADLINE_NONE;
        checks->compaction_due_us =
            cfg->compact_hash_check_us ? now_us + cfg->compact_hash_check_us : DEADLINE_NONE;
    }
}

static bool has_new_compaction(maintenance_t *self, outbox_t *out)
{
    maintenance_view_t view;
    bool is_read = maintenance_view_open(self, &view, out);
    int64_t compacted = view.head.compacted;
    maintenance_view_close(&view);
    bool is_new = is_read && compacted > self->checks.compacted;
    self->checks.compacted = is_new ? compacted : self->checks.compacted;
    return is_new;
}

static void step(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    check_schedule_t *checks = &self->checks;
    bool is_due = !msg && now_us >= checks->due_us;
    if (is_due) {
        checks->due_us = now_us + self->cfg.corrupt_check_us;
    }
    if (!msg && now_us >= checks->compaction_due_us) {
        checks->compaction_due_us = now_us + self->cfg.compact_hash_check_us;
        is_due |= self->term && has_new_compaction(self, out);
    }
    if (is_due && self->term) {
        msg_t *request = msg_new(MSG_COMPARE);
        outbox_put(out, ACTOR_KEEPER, &request);
    }
}

static uint64_t deadline(const maintenance_t *self)
{
    return earlier(self->checks.due_us, self->checks.compaction_due_us);
}

const policy_t consistency_policy = {.begin = begin, .step = step, .deadline = deadline};
