/* Decides which calls a member refuses or ends because of its own state, and with which error. This file changes
 * nothing, and calls nothing else in the core. tests/unit/actors/gateway/api/core/verdicts.txt shows the results. */
#include "actors/gateway/api/core/core_private.h"

/* Both texts promise that the call had no effect, so clients send even a write to another member. */
static api_error_t repeatable_error(const local_call_t *local, unsigned flags)
{
    return local ? API_STOPPED : flags & CALL_FAILS_OVER ? API_NO_LEADER : API_RETRY_ELSEWHERE;
}

/* What a waiting call needs in order to go on. Verdicts see a call's phase only through this function. */
typedef enum {
    AWAITS_MEMBER, /* only this member, the client, or an answer that its effect and method describe */
    AWAITS_JOIN,
    AWAITS_SENDING, /* a leader that takes its proposal */
    AWAITS_READ_INDEX,
    AWAITS_APPLIER
} awaited_t;

static awaited_t awaited_by(const call_t *call)
{
    switch (call->phase) {
    case PHASE_JOIN: return AWAITS_JOIN;
    case PHASE_WRITE_TURN:
    case PHASE_BATCH: return AWAITS_SENDING;
    case PHASE_READ_INDEX: return AWAITS_READ_INDEX;
    case PHASE_APPLY: return AWAITS_APPLIER;
    case PHASE_ACTIVE:
    case PHASE_SERVICE:
    case PHASE_LEVEL:
    case PHASE_SPACE:
    case PHASE_REVISION:
    case PHASE_READY:
    case PHASE_READ_TURN:
    case PHASE_READING:
    case PHASE_MEMORY:
    case PHASE_BULK_MEMORY:
    case PHASE_PAUSED:
    case PHASE_ENDING:
    case PHASE_ENDED: break;
    }
    return AWAITS_MEMBER;
}

static bool waits_to_read(const call_t *call)
{
    return awaited_by(call) == AWAITS_READ_INDEX || awaited_by(call) == AWAITS_APPLIER;
}

/* Returns true if the call has had no effect, and can have none after it has ended. A library would resend a lost
 * write, possibly after a later one of its session. */
static bool is_repeatable(const call_t *call)
{
    bool may_be_overtaken = call->was_lost && (call->flags & CALL_FAILS_OVER);
    return call->effect == EFFECT_NONE &&
           (!call->has_taken_request || awaited_by(call) == AWAITS_READ_INDEX ||
            (awaited_by(call) == AWAITS_SENDING && !may_be_overtaken));
}

/* Returns true for a write of a library that can be told that it was never sent. */
static bool is_known_unsent(const call_t *call)
{
    return (call->flags & CALL_RECALLS) && call->ops->writes && is_repeatable(call);
}

/* ---- a member that is behind (messages/behind.h), while the others serve ----
 *
 * A call is turned away only where it would wait for the cluster, so serializable reads and status calls still work.
 * ZeroMQ clients get "no leader", and gRPC clients get API_RETRY_ELSEWHERE.
 *
 * Until the request timeout, the fault may be a pause, which must cause only delay. The member then turns away only
 * what the client will resend, and ends nothing that has begun. Lease renewals are the exception, because a lease can
 * expire within that time. */

/* A joining member holds its requests until it has caught up, and a fenced one has errors of its own. */
bool api_sheds_clients(const api_t *self)
{
    return self->behind.others_serve && self->has_joined && !api_is_fenced(self);
}

/* ZeroMQ libraries that do not resend a write still fail over after "no leader". Other clients, such as Patroni, fail
 * over only after a timeout, so they always wait. */
static bool sheds(const api_t *self, unsigned flags)
{
    bool retries = flags & CALL_RETRIES;
    return api_sheds_clients(self) &&
           (flags & CALL_FAILS_OVER ? retries || self->behind.is_timed_out
                                    : retries && self->behind.is_sustained);
}

/* A keepalive needs only the leader's answer, and refusing it can cost a client its lease. So it is turned away only if
 * that answer cannot come. Any client that keeps its keepalive stream open has to reopen it after an error, and every
 * ZeroMQ library retries a renewal. */
bool api_is_unanswered(const api_t *self, const call_t *call)
{
    bool is_keepalive = call->ops->asks_leader && call->ops->is_endless;
    bool is_withheld = is_keepalive && api_withholds_renewals(self);
    bool reopens =
        is_keepalive && !call->local && (!call->half_closed || (call->flags & CALL_FAILS_OVER));
    return call->ops->asks_leader && (self->behind.is_unanswered || is_withheld) &&
           sheds(self, call->flags | (reopens ? CALL_RETRIES : 0));
}

/* A frozen member never sees a lock's release, while another member may renew the waiter's lease. The waiter would thus
 * hold the lock without knowing it, and block all others. */
static bool requires_leader(const api_t *self, const api_method_t *method, unsigned flags)
{
    bool waits_for_keys = method->is_endless && method->uses_keys && !method->works_leaderless;
    return (flags & CALL_REQUIRE_LEADER) || (waits_for_keys && api_withholds_data(self, 0));
}

static api_error_t refusal_as_behind(const api_t *self, const api_method_t *method, unsigned flags)
{
    if (!api_sheds_clients(self) || !requires_leader(self, method, flags) || method->asks_leader) {
        return API_NONE;
    }
    if (flags & CALL_FAILS_OVER) {
        return API_NO_LEADER; /* a cache would take a response as proof that it is current */
    }
    if (!method->is_endless) {
        return API_NONE; /* it is left to api_turn_away */
    }
    if (sheds(self, flags)) {
        return API_RETRY_ELSEWHERE; /* clientv3 would abandon a new watch after "no leader" */
    }
    return self->behind.is_timed_out ? API_NO_LEADER : API_NONE;
}

bool api_may_be_pausing(const api_t *self)
{
    return api_sheds_clients(self) && !self->behind.is_timed_out;
}

api_error_t api_verdict_on_wait(const api_t *self, const call_t *call)
{
    bool is_refused = sheds(self, call->flags) || api_is_unanswered(self, call);
    return is_refused && call->effect == EFFECT_NONE ? repeatable_error(NULL, call->flags)
                                                     : API_NONE;
}

bool api_has_lost_leader(const api_t *self, const call_t *call)
{
    bool is_leaderless = self->has_seen_leader && self->role.leader == 0 &&
                         self->core->leaderless_due_us == DEADLINE_NONE;
    return ((call->flags & CALL_REQUIRE_LEADER) && is_leaderless) ||
           refusal_as_behind(self, call->ops, call->flags) != API_NONE;
}

/* ---- a member that a full disk has frozen; the method table says which calls would reveal its data ----
 *
 * A disk can stay full for days. etcd would exit, and all its clients would move. This member keeps running in order to
 * vote, so it must not let a client, such as a Patroni standby or a backup job, take its store for a current one.
 * Without a leader it withholds nothing, because its copy may be the best one left. */

/* A client that would not retry elsewhere is served until the request timeout, because the fault may be brief. */
bool api_withholds_data(const api_t *self, unsigned flags)
{
    return self->behind.cause == BEHIND_FULL && self->behind.others_serve && !api_is_fenced(self) &&
           (self->behind.is_timed_out || sheds(self, flags));
}

/* A lease must not outlive what its client can learn here: that it has got a lock, or that its user was deleted. */
bool api_withholds_renewals(const api_t *self)
{
    return api_withholds_data(self, 0);
}

static api_error_t refusal_as_frozen(const api_t *self, method_t method, unsigned flags)
{
    const api_method_t *ops = &self->core->methods[method];
    /* Of the endless calls, only clientv3's watch is known to resume on another member. */
    bool is_retried = !ops->is_endless || (ops->works_leaderless && !(flags & CALL_FAILS_OVER));
    if (ops->withholds != WITHHOLD_CALL || !api_withholds_data(self, is_retried ? flags : 0)) {
        return API_NONE;
    }
    if (flags & CALL_FAILS_OVER) {
        return API_NO_LEADER;
    }
    /* `etcdctl snapshot save` has one endpoint and no deadline, so it needs a final error. */
    bool is_download = !ops->is_endless && method_info(method)->type == RPC_SERVER_STREAM;
    return is_download && self->behind.is_timed_out ? API_WITHHELD : API_RETRY_ELSEWHERE;
}

api_error_t api_verdict_on_stuck(const api_t *self, const call_t *call)
{
    api_error_t refusal = refusal_as_frozen(self, call->method, call->flags);
    if (refusal && call->ops->is_endless && !call->local) {
        return refusal;
    }
    if (self->behind.is_timed_out && call->ops->is_endless &&
        refusal_as_behind(self, call->ops, call->flags)) {
        return API_NO_LEADER;
    }
    /* A library fails over only after its writes have ended. It never resends one whose outcome is unknown. */
    if (call->proposal && (call->flags & CALL_FAILS_OVER) && self->behind.is_timed_out) {
        return is_known_unsent(call) ? API_NO_LEADER : API_TIMEOUT;
    }
    bool waits = waits_to_read(call) || api_is_unanswered(self, call);
    return waits ? api_verdict_on_wait(self, call) : API_NONE;
}

/* ---- a member without a leader ---- */

static bool is_resent(const call_t *call)
{
    return (call->flags & (CALL_RETRIES | CALL_SEEKS_LEADER)) == CALL_RETRIES &&
           (method_info(call->method)->type == RPC_UNARY || call->ops->asks_leader);
}

/* clientv3 resends any unary call after DEADLINE_EXCEEDED, until its own deadline. That is how its writes outlast an
 * outage of etcd. It would also resend a write that may yet be applied, so such a write must get another error. */
bool api_invites_retry(const api_t *self, const call_t *call, const call_t *client)
{
    return self->role.leader == 0 && is_resent(client) && !(client->flags & CALL_FAILS_OVER) &&
           is_repeatable(call);
}

bool api_is_returnable(const api_t *self, const call_t *call)
{
    return self->role.leader == 0 && is_known_unsent(call);
}

/* At its own deadline, a library must assume that the write may have happened. So it is told just before. */
api_error_t api_verdict_on_leaderless(const api_t *self, const call_t *call)
{
    bool is_due = self->now_us + API_UNSENT_NOTICE_US >= call->client_due_us &&
                  self->now_us >= call->started_us + REFUSAL_DELAY_US;
    return is_due && api_is_returnable(self, call) ? API_NOT_SENT : API_NONE;
}

/* A member whose clock runs fast reaches a call's deadline before its client does, so clientv3 has time to retry. */
bool api_would_be_applied_twice(const call_t *call)
{
    return is_resent(call) && !(call->flags & CALL_FAILS_OVER) && call->effect != EFFECT_NONE;
}

/* A member that is cut off cannot know whether the others serve. If they have lost power, a retry hangs on one of them,
 * although the call would have succeeded here after their restart. So a call is turned away only when it is about to
 * fail. For clientv3 that is at its deadline, but a keepalive does not survive the request timeout. */
static uint64_t refusal_due_us(const call_t *call, const call_t *client)
{
    /* This is enough for several retries, but rarely for reconnecting to the others and finding a leader. */
    enum { LAST_CHANCE_US = 500000 };
    bool is_keepalive = call->ops->asks_leader && call->ops->is_endless;
    if (is_keepalive && (call->flags & CALL_REQUIRE_LEADER)) {
        return 0; /* clientv3 reopens the stream without limit, but soon gives up its leases */
    }
    uint64_t fails_us =
        is_keepalive || (call->flags & CALL_FAILS_OVER) ? call->due_us : client->client_due_us;
    return fails_us - earlier(fails_us, LAST_CHANCE_US);
}

/* Once the member has had a leader, the retry of a call that requires one would fail at once. The lock service passes
 * on only one retryable code of its steps, and libraries do not retry that. */
api_error_t api_verdict_on_cut_off(const api_t *self, const call_t *call, const call_t *client)
{
    bool is_due = self->now_us >= refusal_due_us(call, client) &&
                  self->now_us >= call->started_us + REFUSAL_DELAY_US;
    if (!is_due || !is_resent(client) ||
        ((client->flags & CALL_REQUIRE_LEADER) && self->has_seen_leader) ||
        !(is_repeatable(call) || call->ops->asks_leader)) {
        return API_NONE;
    }
    if (call != client) {
        return api_invites_retry(self, call, client) ? API_DEADLINE_EXCEEDED : API_NONE;
    }
    return repeatable_error(NULL, call->flags);
}

/* ---- a member that is stopping ---- */

/* A single renewal, or a request for a free lock, is short although its method may last for ever. */
static bool may_be_short(const api_t *self, method_t method, uint64_t started_us)
{
    return (self->core->methods[method].asks_leader || method_info(method)->type == RPC_UNARY) &&
           self->now_us < earlier(started_us, self->core->stop.since_us) + SHORT_CALL_US;
}

/* Local streams stay until the core closes, because clients' calls may depend on them. */
static bool must_end(const api_t *self, method_t method, const local_call_t *local,
                     uint64_t started_us)
{
    return self->core->methods[method].is_endless &&
           (self->core->stop.is_closed || (!local && !may_be_short(self, method, started_us)));
}

static api_error_t refusal_as_stopping(const api_t *self, const api_call_t *info)
{
    if (!self->is_stopping) {
        return API_NONE;
    }
    if ((info->flags & CALL_HEALTH_CHECK) || self->core->methods[info->method].checks_health) {
        return API_STOPPED;
    }
    bool is_refused =
        self->core->stop.is_closed || must_end(self, info->method, info->local, self->now_us);
    return is_refused ? repeatable_error(info->local, info->flags) : API_NONE;
}

api_error_t api_verdict_on_stop(const api_t *self, const call_t *call)
{
    return must_end(self, call->method, call->local, call->started_us) ? API_STOPPED : API_NONE;
}

api_error_t api_verdict_after_grace(const call_t *call)
{
    return is_repeatable(call) ? repeatable_error(call->local, call->flags) : API_STOPPED;
}

/* ---- a member whose store clients must not use ---- */

bool api_is_refused_as_learner(const api_t *self, const api_method_t *method)
{
    /* A joining voter is a learner in its initial configuration, so the role means nothing yet. */
    return self->has_joined && self->is_learner && !method->for_learners;
}

static bool is_refused_as_fenced(const api_t *self, const api_method_t *method)
{
    return (self->is_in_repair && !method->in_repair) || (self->conflict && !method->in_conflict);
}

bool api_is_refused_as_copying(const api_t *self, const api_method_t *method)
{
    return self->is_copying && method->uses_keys;
}

api_error_t api_verdict_on_fence(const api_t *self, const call_t *call)
{
    bool needs_cluster = awaited_by(call) == AWAITS_JOIN || waits_to_read(call);
    if (!needs_cluster && !is_refused_as_fenced(self, call->ops)) {
        return API_NONE;
    }
    return call->proposal || call->request_id ? API_TIMEOUT : API_UNHEALTHY;
}

/* ---- a new call ---- */

/* Clients abandon a watch that is rejected for lack of a leader, so that must not happen right after the member has
 * started or during an election. */
api_error_t api_verdict_on_begin(const api_t *self, const api_call_t *info)
{
    const api_method_t *method = &self->core->methods[info->method];
    api_error_t refusal = refusal_as_stopping(self, info);
    if (refusal) {
        return refusal;
    }
    if (!info->local && api_is_refused_as_learner(self, method)) {
        return API_NOT_SUPPORTED_FOR_LEARNER;
    }
    if (is_refused_as_fenced(self, method)) {
        return API_UNHEALTHY;
    }
    if (method->is_endless && api_is_refused_as_copying(self, method)) {
        return API_COPYING; /* other calls are refused when they read or write */
    }
    bool waits = method->works_leaderless && self->core->leaderless_due_us != DEADLINE_NONE;
    /* A member whose disk hangs can hear a leader without being able to follow it. */
    bool is_leaderless = self->role.leader == 0 && !self->behind.others_serve;
    if ((info->flags & CALL_REQUIRE_LEADER) && self->has_seen_leader && is_leaderless && !waits) {
        return API_NO_LEADER;
    }
    refusal = info->local ? API_NONE : refusal_as_frozen(self, info->method, info->flags);
    return refusal ? refusal : refusal_as_behind(self, method, info->flags);
}
