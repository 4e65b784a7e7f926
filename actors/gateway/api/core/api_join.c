/* Follows this member's own entry. Client requests are held until the member has caught up with its own joining.
 *
 * A new member starts with an empty store and fills it from the leader's log or from a snapshot. Reading that store
 * would show a state from long before the member existed, and a watch "from now" would replay history. Each member
 * publishes its client URLs through the log (api_publish.c). Once the store contains them, it also contains everything
 * that was committed before the member first started, including users and roles.
 *
 * The members of a restored cluster also wait until enough of them have the data. */
#include "actors/gateway/api/core/core_private.h"

/* A member with a leader is catching up, however long that takes. A keepalive still times out, so that its client can
 * renew the lease at another member. A watch needs no leader unless its client asked for one. */
bool api_keeps_holding(const api_t *self, const call_t *call)
{
    if (call->phase != PHASE_JOIN || call->ops->is_urgent) {
        return false;
    }
    bool is_catching_up = self->store && self->role.leader != 0;
    return is_catching_up || (call->ops->works_leaderless && !(call->flags & CALL_REQUIRE_LEADER));
}

/* Names do not prove publication in general: the first configuration has the names from --initial-cluster. */
static bool is_published(const api_t *self, const Quoral__ConfigurationMember *me)
{
    return me && (me->n_client_urls > 0 || (self->cfg.has_no_client_urls && me->name[0] != '\0'));
}

static void check_joined(api_t *self, const Quoral__ConfigurationMember *me)
{
    if (!self->core->join.since_us) {
        self->core->join.since_us = self->now_us;
    }
    if (self->has_joined || api_is_restoring(self) ||
        !(self->cfg.has_joined || is_published(self, me))) {
        return;
    }
    self->has_joined = true;
    api_resume_joined(self);
}

void api_members_changed(api_t *self, uint64_t index)
{
    if (index != self->core->members.index) {
        self->core->members.index = index;
        self->core->members.is_stale = true;
    }
}

/* After a forced recovery, only the log has the new ID until the member has elected itself. A client that was told the
 * store's ID meanwhile would never learn of the change. */
uint64_t api_history_id(const api_t *self)
{
    const Quoral__Configuration *members = self->members;
    uint64_t applied = members && members->n_history ? members->history[members->n_history - 1] : 0;
    bool is_behind = applied == 0;
    for (size_t i = 0; i < self->cfg.history.count; i++) {
        is_behind |= applied == self->cfg.history.ids[i];
    }
    return is_behind ? history_id(&self->cfg.history) : applied;
}

/* The gauges of all actors are added up, so only one gateway sets these. */
static void measure_roles(api_t *self)
{
    if (self->cfg.publishes) {
        metrics_set(self->metrics, METRIC_IS_REPLICA, self->is_replica);
        metrics_set(self->metrics, METRIC_VOTERS, members_count_roles(self->members).voters);
        metrics_set(self->metrics, METRIC_VOTERS_TARGET, self->members->voters);
    }
}

/* A member that joins while a voter is missing is about to be promoted. If it were ready before that, an orchestrator
 * might stop one of the remaining voters. Later changes of role do not affect its readiness. */
static void settle_role(api_t *self, const Quoral__ConfigurationMember *me)
{
    bool awaits_seat = me && self->is_replica && !me->never_votes &&
                       members_count_roles(self->members).voters < self->members->voters;
    /* After a crash, the store may be back at a state from before this member's admission. */
    bool is_role_known = me || !self->cfg.uses_join;
    self->core->members.has_settled_role |= self->has_joined && is_role_known && !awaits_seat;
}

void api_refresh_members(api_t *self)
{
    member_tracking_t *members = &self->core->members;
    if (!members->is_stale || !api_can_read(self)) {
        return;
    }
    Quoral__Configuration *applied = NULL;
    int rc = api_refresh_view(self);
    if (rc == 0) {
        rc = members_read(&applied, self->view->reader);
    }
    if (rc != 0) {
        api_broken(self, rc);
        return;
    }
    members_free(&self->members);
    self->members = applied;
    members->is_stale = false;
    const Quoral__ConfigurationMember *me = configuration_member(applied, self->cfg.member_id);
    self->is_replica = me && member_is_replica(me);
    self->is_learner = me && me->learner && !self->is_replica;
    measure_roles(self);
    check_joined(self, me);
    settle_role(self, me);
}
