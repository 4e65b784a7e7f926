/* Runs the leader's policy for members with --join (join_policy.h): queues their applications, tracks their health, and
 * appends the changes that the policy decides on. */
#include <assert.h>
#include <stdlib.h>

#include "actors/replicator/join_policy.h"
#include "actors/replicator/replicator_state.h"
#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "messages/remedies.h"
#include "messages/version.h"

/* Writes pause during a leadership transfer, so a failed one is retried only after this many election timeouts. */
enum { HAND_OVER_PAUSE_TIMEOUTS = 10 };

struct policy_state {
    Quoral__Configuration *configuration; /* the newest in the log; NULL if there is none */
    bytes_t *applications[LIMIT_MEMBERS]; /* encoded and distinct, oldest first */
    size_t application_count;
    uint64_t term;                         /* in which `health` was observed */
    member_health_t health[LIMIT_MEMBERS]; /* in the order of the configuration */
    size_t health_count;
    uint64_t next_check_us, next_hand_over_us;
    bool has_logged_restore;
};

/* ---- lifecycle ---- */

policy_state_t *replicator_join_new(void)
{
    return xcalloc(1, sizeof(policy_state_t));
}

static void drop_applications(policy_state_t *join)
{
    while (join->application_count) {
        bytes_unref(&join->applications[--join->application_count]);
    }
}

void replicator_join_destroy(policy_state_t **join_p)
{
    policy_state_t *join = *join_p;
    *join_p = NULL;
    if (join) {
        drop_applications(join);
        quoral__configuration__free_unpacked(join->configuration, NULL);
        free(join);
    }
}

void replicator_join_adopt(replicator_t *self, slice_t configuration)
{
    quoral__configuration__free_unpacked(self->join->configuration, NULL);
    self->join->configuration = join_configuration_decode(configuration);
}

bool replicator_is_managed(const replicator_t *self)
{
    return self->join->configuration && self->join->configuration->voters > 0;
}

bool replicator_is_surplus(const replicator_t *self, uint64_t member)
{
    return self->join->configuration && policy_is_surplus(self->join->configuration, member);
}

static bool has_free_seat(const replicator_t *self)
{
    const Quoral__Configuration *configuration = self->join->configuration;
    return configuration && membership_count_voters(configuration) < configuration->voters;
}

bool replicator_never_votes(const replicator_t *self, uint64_t member)
{
    const policy_member_t *found = configuration_member(self->join->configuration, member);
    return found && found->never_votes;
}

bool replicator_stays_replica(const replicator_t *self, uint64_t member)
{
    const policy_member_t *found = configuration_member(self->join->configuration, member);
    return found && found->is_managed && found->learner &&
           (found->never_votes || !has_free_seat(self));
}

bool replicator_leaves_seat_free(const replicator_t *self, uint64_t member)
{
    const policy_member_t *found = configuration_member(self->join->configuration, member);
    return has_free_seat(self) && !(found && policy_may_vote(found));
}

/* ---- the policy's input ---- */

static member_health_t observe_member(replicator_t *self, uint64_t id)
{
    const policy_state_t *join = self->join;
    const progress_t *follower = replicator_find_follower(self, id);
    if (!follower) {
        assert(id == self->cfg.member_id);
        return (member_health_t){.id = id,
                                 .incarnation = self->cfg.incarnation,
                                 .is_alive = true,
                                 .is_healthy = !self->is_in_repair && !self->stalled};
    }
    member_health_t health;
    member_health_init(&health, id, self->now_us);
    for (size_t i = 0; join->term == self->lead && i < join->health_count; i++) {
        health = join->health[i].id == id ? join->health[i] : health;
    }
    member_health_observe(&health, follower, self->commit, self->cfg.election_timeout_us,
                          self->now_us);
    return health;
}

/* Updates the health of all members. The result is valid until the configuration changes. */
static policy_view_t observe(replicator_t *self)
{
    policy_state_t *join = self->join;
    member_health_t health[LIMIT_MEMBERS];
    size_t count = join->configuration->n_members;
    for (size_t i = 0; i < count; i++) {
        health[i] = observe_member(self, join->configuration->members[i]->id);
    }
    memcpy(join->health, health, count * sizeof *health);
    join->health_count = count;
    join->term = self->lead;
    return (policy_view_t){.configuration = join->configuration,
                           .health = join->health,
                           .leader = self->cfg.member_id,
                           .election_timeout_us = self->cfg.election_timeout_us,
                           .uses_join = self->cfg.uses_join,
                           .founder_count = self->cfg.founder_count,
                           .is_open = self->cfg.is_open_join,
                           .is_auth_known = self->applied >= self->lead_first,
                           .has_auth = self->has_auth};
}

/* ---- changes ---- */

static void log_change(const policy_decision_t *decision, outbox_t *out)
{
    static const char *const texts[] = {
        [POLICY_ADMIT] = "admitting a member as a read replica",
        [POLICY_REPLACE] = "replacing a member with its successor",
        [POLICY_UPDATE] = "updating a member's registration",
        [POLICY_PROMOTE] = "promoting a read replica to a voter",
        [POLICY_DEMOTE] = "demoting a voter to a read replica",
        [POLICY_EXPIRE] = "removing a read replica that has been unreachable for too long",
    };
    const Quoral__ConfigurationMember *member = &decision->member;
    outbox_log(
        out, LEVEL_INFO, texts[decision->action],
        LOG_FIELDS(log_hex("member-id", member->id), log_text("name", member->name),
                   log_texts("peer-urls", member->peer_urls, member->n_peer_urls),
                   log_if(decision->replaced != 0, log_hex("replaced-id", decision->replaced)),
                   log_u64("target-voters", decision->voters)));
}

/* Appends the change, which invalidates the view and the decision. Returns NULL, or the reason why it cannot. */
static const char *make_change(replicator_t *self, const policy_view_t *view,
                               const policy_decision_t *decision, outbox_t *out)
{
    assert(replicator_may_change(self) && self->free_readers == 0);
    bytes_t *configuration = policy_apply(view, decision);
    const char *error = NULL;
    if (!configuration) {
        error = "the cluster's configuration has reached its size limit";
    } else if (!replicator_is_safe_next(self, configuration)) {
        error = "the cluster's second voter is still catching up";
    } else {
        log_change(decision, out);
        replicator_append_configuration(self, configuration);
    }
    bytes_unref(&configuration);
    return error;
}

/* ---- applications ---- */

void replicator_on_application(replicator_t *self, msg_application_t *received)
{
    policy_state_t *join = self->join;
    if (!self->lead || join->application_count == LIMIT_MEMBERS) {
        return; /* Applicants repeat their requests. */
    }
    for (size_t i = 0; i < join->application_count; i++) {
        if (slice_equal(bytes_slice(join->applications[i]), bytes_slice(received->application))) {
            return;
        }
    }
    join->applications[join->application_count++] = bytes_take(&received->application);
}

bool replicator_has_applications(const replicator_t *self)
{
    return self->join->application_count > 0;
}

/* Removes the oldest application from the queue, and passes the verdict to the peer actor. Takes the reason. */
static void send_verdict(policy_state_t *join, const policy_decision_t *decision, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_VERDICT);
    msg->u.application = (msg_application_t){.application = join->applications[0],
                                             .verdict = (int)decision->verdict,
                                             .reason = decision->reason};
    join->application_count--;
    memmove(join->applications, join->applications + 1,
            join->application_count * sizeof(bytes_t *));
    if (outbox_room(out, ACTOR_PEER)) {
        outbox_put(out, ACTOR_PEER, &msg);
    }
    msg_free(&msg);
}

/* Returns true if the oldest application has its verdict. One that causes a change stays in the queue, and is accepted
 * once that change is committed. */
static bool decide_oldest(replicator_t *self, outbox_t *out)
{
    Quoral__JoinApplication *application =
        join_application_decode(bytes_slice(self->join->applications[0]));
    assert(application); /* The peer actor has validated it. */
    policy_view_t view = observe(self);
    policy_decision_t decision = policy_decide(&view, application);
    if (decision.action != POLICY_NOTHING && replicator_recall_readers(self, out)) {
        const char *error = make_change(self, &view, &decision, out);
        if (error) {
            decision = (policy_decision_t){.verdict = QUORAL__JOIN_REPLY__VERDICT__WAIT,
                                           .reason = xstrdup(error)};
        }
    }
    bool is_decided = decision.action == POLICY_NOTHING;
    if (is_decided) {
        send_verdict(self->join, &decision, out);
    }
    quoral__join_application__free_unpacked(application, NULL);
    return is_decided;
}

/* ---- voters and expiry ---- */

static void maintain(replicator_t *self, const policy_view_t *view, outbox_t *out)
{
    policy_state_t *join = self->join;
    policy_decision_t decision = policy_maintain(view);
    if (decision.action == POLICY_HAND_OVER) {
        if (self->now_us >= join->next_hand_over_us) {
            join->next_hand_over_us =
                self->now_us + HAND_OVER_PAUSE_TIMEOUTS * self->cfg.election_timeout_us;
            replicator_hand_over(self, out);
        }
    } else if (decision.action != POLICY_NOTHING && replicator_recall_readers(self, out)) {
        (void)make_change(self, view, &decision, out); /* The next check tries again. */
    }
}

/* ---- the history ---- */

/* Any leader rebuilds configurations from the fields that it knows, so all members must know this one. */
static void begin_history(replicator_t *self, outbox_t *out)
{
    const Quoral__Configuration *old = self->join->configuration;
    if (old->n_history > 0 || self->level < LEVEL_HISTORY || self->cfg.history_id == 0) {
        return;
    }
    const policy_view_t view = observe(self);
    if (!policy_may_begin_history(&view)) {
        if (old->is_restoring && !self->join->has_logged_restore) {
            self->join->has_logged_restore = true;
            outbox_log(out, LEVEL_INFO, RESTORING_PROBLEM,
                       LOG_FIELDS(log_u64("founders", view.founder_count),
                                  log_text("remedy", RESTORING_REMEDY)));
        }
        return;
    }
    const membership_edit_t edit = {.voters = old->voters, .history_id = self->cfg.history_id};
    bytes_t *configuration = membership_edit(old, &edit);
    if (configuration && replicator_is_safe_next(self, configuration) &&
        replicator_recall_readers(self, out)) {
        outbox_log(out, LEVEL_INFO, "starting the cluster's history",
                   LOG_FIELDS(log_hex("history-id", edit.history_id)));
        replicator_append_configuration(self, configuration);
    }
    bytes_unref(&configuration);
}

/* An operator's changes take precedence. A leader that is being removed or stopped leaves the work to the next one. */
static bool may_act(const replicator_t *self)
{
    return replicator_may_change(self) && self->change_count == 0 && replicator_is_voter(self) &&
           !self->is_stopping;
}

void replicator_run_join_policy(replicator_t *self, outbox_t *out)
{
    policy_state_t *join = self->join;
    if (!self->lead || !join->configuration) {
        drop_applications(join);
        return;
    }
    /* A leader with followers wakes up once per heartbeat interval, so this needs no deadline of its own. */
    if ((self->cfg.uses_join || replicator_is_managed(self)) &&
        self->now_us >= join->next_check_us) {
        join->next_check_us = self->now_us + self->cfg.heartbeat_us / 2;
        policy_view_t view = observe(self);
        if (may_act(self)) {
            maintain(self, &view, out);
        }
    }
    if (may_act(self)) {
        begin_history(self, out);
    }
    bool continues = true;
    while (continues && join->application_count && may_act(self)) {
        continues = decide_oldest(self, out);
    }
}
