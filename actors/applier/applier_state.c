/* What the applier's files share: failure, the position and results. This file calls none of the others. */
#include "actors/applier/applier_state.h"

#include "base/xalloc.h"
#include "messages/damage.h"

void applier_fail(applier_t *self, outbox_t *out, int rc)
{
    self->failed = true;
    outbox_fatal_with(out, kv_damage(self->kv), "the store failed (%d): %s", rc,
                      kv_error_or(self->kv, DAMAGE_MALFORMED));
}

enum { FIRST_REVISION = 1 };

int64_t applier_watched_revision(const applier_t *self)
{
    return live_move_is_copying(&self->move) ? FIRST_REVISION : mvcc_current(self->mvcc)->revision;
}

static int find_any(void *context, const mvcc_lease_t *lease)
{
    (void)context;
    (void)lease;
    return 1;
}

int applier_is_unused(applier_t *self, bool *yes)
{
    int rc = mvcc_current(self->mvcc)->revision == FIRST_REVISION
                 ? mvcc_leases(mvcc_reader(self->mvcc), 0, find_any, NULL)
                 : 1;
    *yes = rc == 0;
    return rc < 0 ? rc : 0;
}

msg_applied_t applier_position(const applier_t *self)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    return (msg_applied_t){
        .index = head->applied_index,
        .term = head->term,
        .revision = head->revision,
        .commit = self->commit,
        .bytes = self->applied_bytes,
        .members_index = self->members_index,
        .users_index = self->users.changed,
        .level = head->level,
        .is_in_repair = self->is_in_repair,
        .has_auth = self->users.state.is_enabled,
        .is_empty = self->is_empty,
        .is_replaying = !restore_is_replayed(self),
        .is_catching_up = !self->writes.has_caught_up,
        .use = self->writes.use,
        .is_copying = live_move_is_copying(&self->move),
        .alarms = self->alarms,
    };
}

void applier_send_position(const applier_t *self, actor_id_t to, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_APPLIED);
    msg->u.applied = applier_position(self);
    if (to == ACTOR_PEER) {
        msg->u.applied.positions = xmalloc(sizeof self->writes.positions);
        *msg->u.applied.positions = self->writes.positions;
    }
    outbox_put(out, to, &msg);
}

/* A store that has applied nothing new since the start may lack committed entries. */
bool applier_has_caught_up(const applier_t *self)
{
    uint64_t index = mvcc_current(self->mvcc)->applied_index;
    return index > self->cfg.start_commit && index >= self->commit;
}

/* Terms never fall along a log: behind an entry of a later term there is none of an earlier one. */
bool restore_is_replayed(const applier_t *self)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    return !head->is_partial && head->applied_index >= self->cfg.start_commit &&
           (head->applied_index >= self->cfg.repair_index || head->term > self->cfg.repair_term);
}

void restore_tell(const applier_t *self, actor_id_t to, outbox_t *out)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored = (msg_restored_t){
        .store = shared_ref(self->cfg.store),
        .index = head->applied_index,
        .term = head->term,
        .revision = to == ACTOR_WATCH ? applier_watched_revision(self) : head->revision,
        .level = head->level,
        .is_in_repair = self->is_in_repair,
        .alarms = self->alarms,
    };
    outbox_put(out, to, &msg);
}

void results_add(results_t *self, const result_t *result)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    self->items[self->count++] = *result;
}

void results_send(results_t *self, unsigned gateway, outbox_t *out)
{
    if (self->count) {
        msg_t *msg = msg_new(MSG_RESULT);
        msg->u.result = (msg_result_t){.items = self->items, .count = self->count};
        *self = (results_t){0};
        outbox_put(out, gateway_at(gateway), &msg);
    }
}
