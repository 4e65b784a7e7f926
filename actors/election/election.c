/* The phases and invariants are in election_private.h. Here: life, dispatch, deadlines, and what the
 * replicator reports. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "actors/election/election_private.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"

static const sm_state_t states[] = {
    [IDLE] = {"idle", SM_TO(IDLE) | SM_TO(QUERYING) | SM_TO(FENCING)},
    [QUERYING] = {"querying", SM_TO(POLLING) | SM_TO(FENCING) | SM_TO(IDLE)},
    [POLLING] = {"polling", SM_TO(FENCING) | SM_TO(IDLE)},
    [FENCING] = {"fencing", SM_TO(PERSISTING) | SM_TO(IDLE)},
    [PERSISTING] = {"persisting", SM_TO(STANDING) | SM_TO(IDLE)},
    [STANDING] = {"standing", SM_TO(LEADING) | SM_TO(FENCING) | SM_TO(IDLE)},
    [LEADING] = {"leading", SM_TO(FENCING) | SM_TO(IDLE)},
};

enum { FIRST_HEARTBEATS = 3 }; /* intervals in which a leader would be heard after a start */
enum { REPAIR_TIMEOUTS = 3 };  /* that a member in repair leaves to the others before it stands */
enum { GONE_HEARTBEATS = 2 };  /* and by whom it was said to be gone, were it not true */
/* A member with priority 0 campaigns this many election timeouts later, when the others have had their turn. It must
 * still campaign, because its log may be the only complete one (Raft paper, section 5.4.1). */
enum { ZERO_PRIORITY_TIMEOUTS = 2 };

/* ---- life ---- */

election_t *election_new(const election_cfg_t *cfg, metrics_t *metrics)
{
    assert(cfg->member_id != 0);
    assert(cfg->election_timeout_us > 0 && cfg->heartbeat_us > 0);
    election_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->metrics = metrics;
    self->prng.state = cfg->seed;
    self->term = cfg->term;
    self->vote = cfg->vote;
    self->is_in_conflict = cfg->is_in_conflict;
    self->deadline_us = 0;
    self->gone_us = DEADLINE_NONE;
    sm_init(&self->phase, states, IDLE);
    int rc = configuration_decode(&self->configuration, bytes_slice(cfg->configuration));
    assert(rc == 0); /* checked when the log was read */
    (void)rc;
    self->cfg.configuration = NULL;
    return self;
}

static void election_destroy(void **self_p)
{
    election_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        election_close_ballot(self);
        configuration_deinit(&self->configuration);
        free(self);
    }
}

/* ---- the configuration ---- */

static bool is_voter(const election_t *self)
{
    return configuration_is_voter(&self->configuration, self->cfg.member_id);
}

/* Who votes; and a member that is removed by a configuration which is not committed yet: those whom it needs may
 * still count it, and refuse their votes to anybody with a shorter log. It does not count itself. */
bool election_may_stand(const election_t *self)
{
    return (is_voter(self) || self->is_needed) && !self->is_in_conflict;
}

bool election_is_alone(const election_t *self)
{
    return configuration_voters(&self->configuration) == 1 && is_voter(self);
}

static void count_learner(election_t *self)
{
    bool learns = false;
    for (size_t i = 0; i < self->configuration.count; i++) {
        const configuration_member_t *member = &self->configuration.members[i];
        learns |= member->id == self->cfg.member_id && member->learner;
    }
    metrics_set(self->metrics, METRIC_IS_LEARNER, learns);
}

int election_learn(election_t *self, const bytes_t *configuration, uint64_t index, outbox_t *out)
{
    int rc = configuration_decode(&self->configuration, bytes_slice(configuration));
    if (rc) {
        outbox_fatal(out, "the cluster configuration at log index %" PRIu64 " cannot be decoded",
                     index);
    }
    count_learner(self);
    return rc;
}

/* ---- time ---- */

static uint64_t priority_delay_us(const election_t *self)
{
    bool is_late = leader_priority_value(self->cfg.priority) == 0 && election_may_stand(self);
    return is_late ? ZERO_PRIORITY_TIMEOUTS * self->cfg.election_timeout_us : 0;
}

/* Without another voter there is nobody to wait for. Who may not stand wants to know
 * nevertheless when the leader is gone. */
void election_schedule(election_t *self, uint64_t now_us)
{
    uint64_t base_us = self->cfg.election_timeout_us;
    if (election_is_alone(self) && self->leader == 0) {
        self->deadline_us = now_us;
    } else if (!election_may_stand(self) && self->leader == 0) {
        self->deadline_us = DEADLINE_NONE;
    } else {
        uint64_t others_us =
            self->is_in_repair ? REPAIR_TIMEOUTS * base_us : priority_delay_us(self);
        self->deadline_us = now_us + base_us + others_us + prng_below(&self->prng, base_us);
    }
}

/* Before the first time-out: a leader that is there is heard within a few heartbeats, so a shorter wait
 * than usual tells that there is none. Were it wrong, the others would not vote: they hear the leader. */
static void schedule_first(election_t *self, uint64_t now_us)
{
    election_schedule(self, now_us);
    uint64_t base_us = self->cfg.election_timeout_us;
    if (election_is_alone(self)) {
        self->deadline_us = now_us + self->cfg.alone_delay_us;
    } else if (self->cfg.tick_advance && self->deadline_us != DEADLINE_NONE &&
               self->deadline_us > now_us) {
        uint64_t first_us = now_us + FIRST_HEARTBEATS * self->cfg.heartbeat_us +
                            priority_delay_us(self) + prng_below(&self->prng, base_us / 2 + 1);
        self->deadline_us = earlier(first_us, self->deadline_us);
    }
}

bool election_leader_is_gone(const election_t *self, uint64_t now_us)
{
    return self->gone_us != DEADLINE_NONE &&
           now_us - self->gone_us >= GONE_HEARTBEATS * self->cfg.heartbeat_us;
}

/* ---- messages ---- */

/* Logs a change of leader in the words of etcd's Raft library, which scripts and alert rules search for. */
static void log_leader_change(const election_t *self, outbox_t *out)
{
    uint64_t id = self->cfg.member_id;
    uint64_t before = self->told.leader;
    char *text = NULL;
    if (self->leader == id) {
        text = xasprintf("%" PRIx64 " became leader at term %" PRIu64, id, self->term);
        outbox_log(out, LEVEL_INFO, text, NULL);
        free(text);
    }
    if (before && self->leader) {
        text = xasprintf("raft.node: %" PRIx64 " changed leader from %" PRIx64 " to %" PRIx64
                         " at term %" PRIu64,
                         id, before, self->leader, self->term);
    } else {
        text = xasprintf("raft.node: %" PRIx64 " %s leader %" PRIx64 " at term %" PRIu64, id,
                         before ? "lost" : "elected", before ? before : self->leader, self->term);
    }
    outbox_log(out, LEVEL_INFO, text, NULL);
    free(text);
}

void election_announce(election_t *self, role_t role, outbox_t *out)
{
    static const actor_id_t others[] = {ACTOR_LEASE, ACTOR_MAINTENANCE, ACTOR_PEER};
    msg_role_t now = {.term = self->term, .role = role, .leader = self->leader};
    if (self->started && now.term == self->told.term && now.role == self->told.role &&
        now.leader == self->told.leader) {
        return;
    }
    unsigned gateways = outbox_gateway_count(out);
    for (unsigned i = 0; i < gateways + sizeof others / sizeof *others; i++) {
        msg_t *msg = msg_new(MSG_ROLE);
        msg->u.role = now;
        outbox_put(out, i < gateways ? gateway_at(i) : others[i - gateways], &msg);
    }
    if (now.leader != self->told.leader) {
        log_leader_change(self, out);
    }
    if (now.leader != 0 && now.leader != self->told.leader) {
        metrics_add(self->metrics, METRIC_LEADER_CHANGES, 1);
    }
    metrics_set(self->metrics, METRIC_IS_LEADER, role == ROLE_LEADER);
    metrics_set(self->metrics, METRIC_HAS_LEADER, now.leader != 0);
    self->told = now;
}

void election_tell_replicator(election_t *self, msg_kind_t kind, outbox_t *out)
{
    assert(self->phase.state == (kind == MSG_OPEN ? PERSISTING : LEADING));
    msg_t *msg = msg_new(kind);
    msg->u.term = (msg_term_t){.term = self->term, .member = self->cfg.member_id};
    msg->u.term.is_manual = kind == MSG_LEAD && self->term == self->manual_term;
    outbox_put(out, ACTOR_REPLICATOR, &msg);
}

uint64_t election_ask_replicator(election_t *self, msg_kind_t kind, uint64_t term,
                                 const peer_vote_request_t *candidate, outbox_t *out)
{
    assert(term >= self->term);
    msg_t *msg = msg_new(kind);
    msg->u.fence = (msg_fence_t){.seq = ++self->last_seq, .term = term};
    if (candidate) {
        msg->u.fence.candidate = *candidate;
    }
    outbox_put(out, ACTOR_REPLICATOR, &msg);
    return self->last_seq;
}

void election_say(uint64_t member, peer_msg_t **content_p, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = member, .content = *content_p};
    *content_p = NULL;
    outbox_put(out, ACTOR_PEER, &msg);
}

/* ---- roles ---- */

void election_follow(election_t *self, uint64_t now_us, outbox_t *out)
{
    sm_move(&self->phase, IDLE);
    election_close_ballot(self);
    self->leader = 0;
    election_announce(self, ROLE_FOLLOWER, out);
    election_schedule(self, now_us);
}

static bool campaigns(const election_t *self)
{
    unsigned phase = self->phase.state;
    return phase == QUERYING || phase == POLLING || phase == STANDING;
}

static void step_down(election_t *self, const char *why, uint64_t now_us, outbox_t *out)
{
    election_tell_replicator(self, MSG_STEP_DOWN, out);
    outbox_log(out, LEVEL_WARN, why, LOG_FIELDS(log_u64("term", self->term)));
    election_follow(self, now_us, out);
}

/* A member with a stalled disk does not campaign. The replicator decides whether such a leader steps down, because that
 * depends on the followers' disks. */
static void mind_disk(election_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->disk_stalled && campaigns(self) && !election_is_alone(self)) {
        election_follow(self, now_us, out);
    }
}

/* ---- what the replicator reports ---- */

static void on_position(election_t *self, const msg_position_t *position, uint64_t now_us,
                        outbox_t *out)
{
    if (self->pre_vote.seq && position->seq == self->pre_vote.seq) {
        election_on_pre_vote_position(self, position, now_us, out);
    } else if (self->phase.state == QUERYING && position->seq == self->open_seq) {
        election_on_own_position(self, position, now_us, out);
    }
}

/* Somebody leads our term. Were it led by ourselves, this would be a lie. */
static void on_leader_seen(election_t *self, const msg_term_t *seen, uint64_t now_us, outbox_t *out)
{
    bool follows = self->phase.state == IDLE || campaigns(self);
    if (!follows || seen->term != self->term || seen->member == 0 ||
        seen->member == self->cfg.member_id) {
        return;
    }
    if (seen->member != self->leader) {
        outbox_log(out, LEVEL_INFO, "found a leader",
                   LOG_FIELDS(log_u64("term", self->term), log_hex("leader", seen->member)));
    }
    if (campaigns(self)) {
        sm_move(&self->phase, IDLE);
        election_close_ballot(self);
    }
    self->leader = seen->member;
    self->leader_us = now_us;
    self->gone_us = DEADLINE_NONE;
    election_announce(self, ROLE_FOLLOWER, out);
    election_schedule(self, now_us);
}

static void on_quorum_seen(election_t *self, const msg_term_t *seen, uint64_t now_us)
{
    if (self->phase.state == LEADING && seen->term == self->term) {
        self->leader_us = now_us;
        if (!election_is_alone(self)) {
            self->deadline_us = now_us + self->cfg.election_timeout_us;
        }
    }
}

static void on_resigned(election_t *self, const msg_term_t *resigned, uint64_t now_us,
                        outbox_t *out)
{
    if (self->phase.state == LEADING && resigned->term == self->term) {
        election_follow(self, now_us, out);
    }
}

static void on_members(election_t *self, const msg_members_t *members, uint64_t now_us,
                       outbox_t *out)
{
    bool could_stand = election_may_stand(self);
    bool was_alone = election_is_alone(self);
    self->is_needed = members->is_needed;
    self->is_in_conflict |= members->is_in_conflict;
    bool was_in_repair = self->is_in_repair;
    self->is_in_repair = members->is_in_repair;
    if (election_learn(self, members->configuration, members->index, out)) {
        return;
    }
    bool may_stand = election_may_stand(self);
    bool is_alone = election_is_alone(self);
    if (self->phase.state == LEADING && is_alone != was_alone) {
        self->leader_us = now_us; /* from now on it needs others to answer, or no longer */
        self->deadline_us = is_alone ? DEADLINE_NONE : now_us + self->cfg.election_timeout_us;
    } else if (campaigns(self) && !may_stand) {
        election_follow(self, now_us, out);
    } else if (self->phase.state == IDLE && (may_stand != could_stand || is_alone != was_alone ||
                                             was_in_repair != self->is_in_repair)) {
        election_schedule(self, now_us);
    }
    mind_disk(self, now_us, out);
}

static void on_disk_ok(election_t *self, uint64_t now_us)
{
    self->disk_stalled = false;
    if (self->phase.state == IDLE) {
        election_schedule(self, now_us);
    }
}

/* ---- what members say, and what is seen of them ---- */

/* A leader whose process has ended does not come back as one, so nobody has to wait an election timeout for it:
 * only as long as it takes to hear it, were the hint wrong, and a random time, so that not all stand at once.
 * The pre-vote asks whether the others miss it, too; who was wrong changes nothing (docs/internals/consensus.md). */
static void on_gone(election_t *self, uint64_t member, uint64_t now_us)
{
    bool is_news = self->phase.state == IDLE && self->leader != 0 && self->leader == member &&
                   self->gone_us == DEADLINE_NONE;
    if (!is_news || !self->cfg.pre_vote || self->is_in_repair) {
        return;
    }
    self->gone_us = now_us;
    uint64_t sooner_us = now_us + GONE_HEARTBEATS * self->cfg.heartbeat_us +
                         priority_delay_us(self) +
                         prng_below(&self->prng, self->cfg.election_timeout_us / 2 + 1);
    if (sooner_us < self->deadline_us) {
        self->deadline_us = sooner_us;
    }
}

static void on_peer(election_t *self, const msg_peer_t *peer, uint64_t now_us, outbox_t *out)
{
    uint64_t member = peer->member;
    const peer_msg_t *content = peer->content;
    if (member == 0 || member == self->cfg.member_id || self->is_in_conflict) {
        return;
    }
    switch (content->kind) {
    case PEER_REQ_PREVOTE: election_on_pre_vote_request(self, member, content, now_us, out); break;
    case PEER_REQ_VOTE: election_on_vote_request(self, member, content, now_us, out); break;
    case PEER_PREVOTE: election_on_pre_vote(self, member, content, now_us, out); break;
    case PEER_VOTE: election_on_vote(self, member, content, now_us, out); break;
    case PEER_TIMEOUT_NOW: election_on_timeout_now(self, member, content, out); break;
    default: break; /* not for us */
    }
}

/* ---- the core ---- */

static void start(election_t *self, uint64_t now_us, outbox_t *out)
{
    election_announce(self, ROLE_FOLLOWER, out);
    self->started = true;
    count_learner(self);
    schedule_first(self, now_us);
}

static void on_timeout(election_t *self, uint64_t now_us, outbox_t *out)
{
    if (self->leader) {
        outbox_log(out, LEVEL_WARN, "lost the leader",
                   LOG_FIELDS(log_u64("term", self->term), log_hex("leader", self->leader)));
    }
    if (!election_may_stand(self) || self->disk_stalled || self->stopped) {
        election_follow(self, now_us, out);
        self->deadline_us = DEADLINE_NONE; /* until it may stand again */
        return;
    }
    if (self->phase.state != IDLE) {
        sm_move(&self->phase, IDLE); /* no majority in time */
        election_close_ballot(self);
    }
    election_start_campaign(self, out);
}

/* A member that wakes long after its deadline was not listening, so it waits again before it gives up on its leader or
 * quorum. It does so only once, or a process that is always late would never notice a failure. */
static void extend_after_pause(election_t *self, uint64_t now_us)
{
    bool was_paused =
        now_us > self->deadline_us && now_us - self->deadline_us > self->cfg.heartbeat_us;
    if (!was_paused || self->leader == 0 || self->deadline_us == self->extended_us) {
        return;
    }
    if (self->phase.state == LEADING) {
        self->deadline_us = now_us + self->cfg.election_timeout_us;
    } else {
        election_schedule(self, now_us);
    }
    self->extended_us = self->deadline_us;
}

static void on_deadline(election_t *self, uint64_t now_us, outbox_t *out)
{
    extend_after_pause(self, now_us);
    unsigned phase = self->phase.state;
    if (now_us >= self->deadline_us) {
        if (phase == LEADING) {
            step_down(self, "stepped down: lost contact with a majority of the members", now_us,
                      out);
        } else {
            on_timeout(self, now_us, out);
        }
    } else if ((phase == POLLING || phase == STANDING) && now_us >= self->repeat_us) {
        election_repeat_requests(self, now_us, out);
    }
}

static void on_stop(election_t *self, uint64_t now_us, outbox_t *out)
{
    self->stopped = true;
    if (campaigns(self)) {
        election_follow(self, now_us, out);
    }
    outbox_stopped(out);
}

static void dispatch(election_t *self, const step_in_t *in, outbox_t *out)
{
    msg_t *msg = in->msg;
    uint64_t now_us = in->now_us;
    if (!self->started) {
        start(self, now_us, out);
    }
    if (!msg) {
        on_deadline(self, now_us, out);
        return;
    }
    switch (msg->kind) {
    case MSG_POS: on_position(self, &msg->u.position, now_us, out); break;
    case MSG_FENCED: election_on_fenced(self, &msg->u.position, now_us, out); break;
    case MSG_HS_DURABLE: election_on_hardstate_durable(self, &msg->u.hardstate, now_us, out); break;
    case MSG_HIGHER_TERM: election_hear_term(self, msg->u.term.term, out); break;
    case MSG_LEADER_SEEN: on_leader_seen(self, &msg->u.term, now_us, out); break;
    case MSG_QUORUM_SEEN: on_quorum_seen(self, &msg->u.term, now_us); break;
    case MSG_RESIGNED: on_resigned(self, &msg->u.term, now_us, out); break;
    case MSG_MEMBERS: on_members(self, &msg->u.members, now_us, out); break;
    case MSG_DISK_STALL:
        self->disk_stalled = true;
        mind_disk(self, now_us, out);
        break;
    case MSG_DISK_OK: on_disk_ok(self, now_us); break;
    case MSG_PEER: on_peer(self, &msg->u.peer, now_us, out); break;
    case MSG_PEER_ENDED: on_gone(self, msg->u.peer_ended.member, now_us); break;
    case MSG_STOP: on_stop(self, now_us, out); break;
    default: assert(!"a message that the wiring table does not send to election");
    }
}

/* What holds between any two steps. */
static void assert_invariants(const election_t *self)
{
    unsigned phase = self->phase.state;
    bool changes_term = phase == FENCING || phase == PERSISTING;
    assert(self->led_term <= self->term);
    assert((phase == LEADING) == (self->leader == self->cfg.member_id));
    assert(phase != LEADING || self->led_term == self->term);
    /* A candidate has voted for itself, and a pre-vote changes nothing (Raft paper, 5.2; dissertation, 9.6). */
    assert((phase != STANDING && phase != LEADING) || self->vote == self->cfg.member_id);
    assert(phase != STANDING || self->ballot.term == self->term);
    assert(phase != POLLING || self->ballot.term == self->term + 1);
    assert(self->leader == 0 || phase == IDLE || phase == LEADING);
    /* No timeout may interrupt a term change (rule 6). */
    assert(!changes_term || self->deadline_us == DEADLINE_NONE);
}

static void election_step(void *context, const step_in_t *in, outbox_t *out)
{
    dispatch(context, in, out);
    assert_invariants(context);
}

static uint64_t election_deadline(const void *context)
{
    const election_t *self = context;
    unsigned phase = self->phase.state;
    bool repeats = phase == POLLING || phase == STANDING;
    return repeats ? earlier(self->repeat_us, self->deadline_us) : self->deadline_us;
}

const core_ops_t election_ops = {
    .step = election_step,
    .deadline = election_deadline,
    .destroy = election_destroy,
};
