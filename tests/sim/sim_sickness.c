/* The end of sim --programs. Random faults mostly end before the request timeout, at which many of a member's refusals
 * begin. So after they have healed, one member stays sick for 40 s. The first rule is for all programs:
 *
 *   recovery      Once all faults are healed, every member catches up, and every program works again.
 *
 * The others hold while the member is sick, for programs that know all voters:
 *
 *   failover      The other members take writes within ten seconds, plus a follower's catching up. Each program's
 *                 requests succeed again, and its caches, watches and subscriptions follow.
 *   lease-kept    A lease of 10 s survives.
 *   lock-moves    A lock that its holders release keeps changing hands, whichever endpoints they know. A hung disk is
 *                 the exception.
 *   revoked       The lease of a deleted user ends, whichever endpoints its program knows. A hung disk is the
 *                 exception.
 *   no-error      An orderly stop fails no request. A short pause of a follower's disk fails none whose deadline allows
 *                 for it, even with one endpoint. A quick change of leader fails no write on a healthy member.
 *   no-election   A short pause of all disks causes no election, unless the leader lacks a write that others have. */
#include <stdio.h>

#include "actors/replicator/replicator_state.h"
#include "tests/sim/sim_etcd.h"

typedef enum {
    CUT_OFF,
    DEAF, /* it sends, but receives nothing */
    FULL_DISK,
    HUNG_DISK,
    FROZEN,
    POWER_OFF,
    KILLED,
    STOPPED,
    DISK_PAUSE,
    ALL_DISKS_PAUSE
} sickness_kind_t;

enum {
    SICK_US = 40 * US_PER_S,
    RESUME_US = 12 * US_PER_S, /* with two seconds for catching up */
    RECENT_US = 15 * US_PER_S,
    SETTLE_US = (PROGRAM_TTL_S + 2) * US_PER_S, /* every lease has been renewed or has ended */
    RECOVERY_US = 150 * US_PER_S,               /* an alarm clears after a minute */
    QUICK_ELECTION_US = 3 * ELECTION_US - 2 * HEARTBEAT_US,
    SLOW_CLAIMS_US = 20 * US_PER_S,
    STOP_US = 10 * US_PER_S,
    OUTAGE_PERMILLE = 400,
    AMPLE_BYTES = 1 << 30
};

struct sickness {
    sickness_kind_t kind;
    member_t *member;
    bool was_leader;
    char text[64];
    uint64_t began_us, led_us; /* the second is when a healthy member first led, or 0 */
    uint64_t pause_us;         /* of disks that only pause */
    uint64_t snapshots, elections;
    bool knows_voters[PROGRAMS];
};

const char *sickness_text(const programs_t *self)
{
    if (self->outage) {
        return self->outage;
    }
    return self->sickness ? self->sickness->text : self->sim->healed ? "all is healed" : "random faults";
}

static bool can_fail_over(const program_t *program)
{
    const sickness_t *self = program->all->sickness;
    return self && self->knows_voters[program->index] && !users_is_dismissed(program);
}

static unsigned running_slots(const sim_t *sim)
{
    unsigned slots = 0;
    for (uint32_t slot = 0; slot < SIM_MEMBERS_MAX; slot++) {
        slots |= (unsigned)(sim->members[slot].up && sim->members[slot].belongs) << slot;
    }
    return slots;
}

/* ---- what programs report ---- */

void sickness_on_expiry(const program_t *program, const char *what)
{
    if (can_fail_over(program)) {
        programs_fail(program->all, "lease-kept", "the %s of p%u has lost its lease", what, program->index);
    }
}

/* A write fails if a later one overtakes it, which can happen when its member recovers between the two. */
static bool must_outlast_pause(const sickness_t *self, const program_t *program, const client_call_t *call)
{
    return !self->was_leader && call->deadline_us > self->began_us + self->pause_us + US_PER_S &&
           (program_known_slots(program) & running_slots(program->sim)) && !requests_is_overtaken(call);
}

static bool must_succeed(const sickness_t *self, const program_t *program, const client_call_t *call, uint32_t slot)
{
    bool is_quick = self->led_us && self->led_us < self->began_us + QUICK_ELECTION_US;
    bool is_healthy = slot < SIM_MEMBERS_MAX && slot != self->member->slot;
    switch (self->kind) {
    case STOPPED: return can_fail_over(program);
    case DISK_PAUSE: return must_outlast_pause(self, program, call);
    case HUNG_DISK:
    case ALL_DISKS_PAUSE: return false;
    default: return is_quick && is_healthy && !call->is_repeatable;
    }
}

void sickness_on_failure(const program_t *program, const client_call_t *call, uint32_t slot)
{
    const sickness_t *self = program->all->sickness;
    /* A write can fail if its member needs a snapshot, or if it was delayed beyond the TTL of its key. */
    bool has_expired = call->expiring && call->code == GRPC_NOT_FOUND;
    if (self && self->snapshots == program->sim->counts[COUNT_SNAPSHOTS] && !has_expired &&
        !users_is_dismissed(program) && must_succeed(self, program, call, slot)) {
        programs_fail(program->all, "no-error", "%s of p%u fails at m%u: %.*s", call->method, program->index, slot,
                      (int)call->text.len, (const char *)call->text.data);
    }
}

/* ---- progress ---- */

/* Returns what the program has not done since this time or up to this revision, or NULL. */
static const char *find_stalled(program_t *program, uint64_t since_us, int64_t revision)
{
    if (program->habits.writes && program->requester.written_us < since_us) {
        return "writes";
    }
    if (program->habits.reads && !program->habits.writes && program->requester.read_us < since_us) {
        return "reads";
    }
    if (program->habits.registers && !services_is_present(program)) {
        return "registration";
    }
    return readers_find_lagging(program, revision);
}

static bool takes_put(member_t *member)
{
    pipelines_t *pipelines = member->sim->pipelines;
    return pipelines_await(pipelines, pipelines_put(pipelines, member, 0, 0)) == GRPC_OK;
}

/* Does what the manual asks after a change of members: programs get the new endpoints. */
static void update_endpoints(programs_t *self)
{
    unsigned wanted = programs_configured_slots(self->sim);
    for (program_t *program = self->items; program <= self->items + PROGRAMS; program++) {
        unsigned known = program->session ? program_known_slots(program) : wanted;
        if (!self->sim->join && (program->habits.has_one_endpoint ? known & ~wanted : known ^ wanted)) {
            program_restart(program);
        }
    }
}

static void await_recovery(programs_t *self)
{
    sim_t *sim = self->sim;
    uint64_t since_us = programs_now_us(sim);
    int64_t revision = reference_revision(sim->reference);
    for (const member_t *member = sim->members; member < sim->members + SIM_MEMBERS_MAX; member++) {
        while (member->up && member->belongs && api_status(member->apis[0]).revision < revision) {
            if (programs_now_us(sim) > since_us + RECOVERY_US || !sim_step(sim)) {
                programs_fail(self, "recovery", "m%u does not catch up", member->slot);
            }
        }
    }
    for (program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        const char *stalled = NULL;
        while ((stalled = users_are_ready(self) ? find_stalled(program, since_us, revision) : "user") != NULL &&
               (program_known_slots(program) & running_slots(sim)) && !users_is_dismissed(program)) {
            if (programs_now_us(sim) > since_us + RECOVERY_US) {
                programs_fail(self, "recovery", "p%u at m%u makes no progress: %s", program->index,
                              program_slot(program), stalled);
            }
            update_endpoints(self);
            sim_run(sim, 0, US_PER_S / 2);
        }
    }
}

/* ---- falling sick ---- */

/* As server/node_shell.c does, it stops the gateways first, and then lets the leader hand over. */
static void stop_actors(member_t *member, actor_id_t first, actor_id_t second)
{
    sim_t *sim = member->sim;
    uint64_t until_us = sim->now_us + STOP_US;
    const actor_id_t actors[] = {first, second};
    for (size_t i = 0; i < 2; i++) {
        msg_t *stop = msg_new(MSG_STOP);
        member_step(member, actors[i], stop);
        member_step(member, actors[i], NULL);
        msg_free(&stop);
    }
    while (!outbox_is_stopped(member->actors[first].outbox) || !outbox_is_stopped(member->actors[second].outbox)) {
        if (sim->now_us > until_us || !sim_step(sim)) {
            sim_fail(sim, "m%u does not stop", member->slot);
        }
    }
}

static void stop_in_order(member_t *member)
{
    programs_t *programs = member->sim->programs;
    if (programs->rush_until_us > programs_now_us(member->sim)) {
        programs_rush(programs, STOP_US);
    }
    ports_stop_listening(member->ports);
    etcd_port_stop(member->etcd_port);
    stop_actors(member, ACTOR_GRPC_GATEWAY, ACTOR_ZMQ_GATEWAY);
    ports_close(member->ports, false);
    etcd_port_close(member->etcd_port, false);
    stop_actors(member, ACTOR_ELECTION, ACTOR_REPLICATOR);
    member_crash(member, CRASH_PROCESS);
    programs_rush(programs, 0);
}

static void make_sick(member_t *member, sickness_kind_t kind, uint64_t pause_us)
{
    sim_t *sim = member->sim;
    uint64_t until_us = sim->now_us + SICK_US;
    for (uint32_t other = 0; other < SIM_MEMBERS_MAX; other++) {
        network_cut(sim->network, other, member->slot, kind == CUT_OFF || kind == DEAF);
        network_cut(sim->network, member->slot, other, kind == CUT_OFF);
        if (kind == ALL_DISKS_PAUSE || (kind == DISK_PAUSE && other == member->slot)) {
            sim->members[other].disk_stuck_until_us = sim->now_us + pause_us;
        }
    }
    switch (kind) {
    case FULL_DISK: disks_fill_for(member, SICK_US); break;
    case HUNG_DISK: member->disk_stuck_until_us = until_us; break;
    case FROZEN: member->paused_until_us = until_us; break;
    case POWER_OFF: member_crash(member, CRASH_LOSE); break;
    case KILLED: member_crash(member, CRASH_PROCESS); break;
    case STOPPED: stop_in_order(member); break;
    default: break;
    }
}

static replicator_t *replicator_of(const member_t *member)
{
    return member->actors[ACTOR_REPLICATOR].core;
}

static bool leads(const member_t *member)
{
    return member->up && api_status(member->apis[0]).role == ROLE_LEADER;
}

/* A follower misses more than the leader keeps in memory, so it needs the leader's disk to catch up. */
static void make_follower_lag(programs_t *self, member_t *leader, member_t *follower)
{
    leader->log_memory = (memory_budget_t){.limit = 64 << 10};
    replicator_of(leader)->cfg.memory = &leader->log_memory;
    member_crash(follower, CRASH_PROCESS);
    programs_rush(self, US_PER_S);
    sim_run(self->sim, 0, 3ULL * US_PER_S);
    leader->log_memory.limit = AMPLE_BYTES;
    member_start(follower);
}

static bool has_synced_all(const member_t *member)
{
    return replicator_of(member)->durable == raft_log_last_index(&replicator_of(member)->log);
}

/* Prefers the leader, and a member that a program uses, above all one that has no other. */
static member_t *choose_victim(programs_t *self, member_t *leader, member_t *const *voters, size_t count)
{
    uint32_t slot = program_slot(&self->items[sim_below(self->sim, PROGRAMS)]);
    for (const program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        bool is_tied = program_known_slots(program) == 1U << program_slot(program);
        slot = is_tied && sim_chance(self->sim, 700) ? program_slot(program) : slot;
    }
    member_t *victim = voters[sim_below(self->sim, count)];
    for (size_t i = 0; i < count; i++) {
        victim = voters[i]->slot == slot ? voters[i] : victim;
    }
    return sim_chance(self->sim, 200) ? leader : victim;
}

/* Runs until the moment at which the sickness begins. */
static void prepare(programs_t *self, const sickness_t *sickness, member_t *leader, member_t *other)
{
    sim_t *sim = self->sim;
    bool stalls_leader =
        sickness->kind == ALL_DISKS_PAUSE || (sickness->kind == HUNG_DISK && sickness->member == leader);
    if (stalls_leader && other != leader) {
        make_follower_lag(self, leader, other);
    } else if (sim_chance(sim, 700)) { /* other faults need an idle client */
        programs_rush(self, 40000);
        sim_run(sim, 0, 10000);
    }
    /* A leader does step down if the others have just synced a write that it lacks. */
    while (sickness->kind == ALL_DISKS_PAUSE && !has_synced_all(leader) && sim_step(sim)) {
    }
}

static void begin(programs_t *self, sickness_t *sickness, member_t *const *voters, size_t count)
{
    static const sickness_kind_t kinds[] = {CUT_OFF,    DEAF,       FULL_DISK,       FULL_DISK, HUNG_DISK,
                                            HUNG_DISK,  FROZEN,     KILLED,          STOPPED,   STOPPED,
                                            DISK_PAUSE, DISK_PAUSE, ALL_DISKS_PAUSE, POWER_OFF};
    static const char *const names[] = {"cut off",   "deaf",   "full disk",    "hung disk",  "frozen",
                                        "power off", "killed", "orderly stop", "disk pause", "all disks pause"};
    sim_t *sim = self->sim;
    member_t *leader = voters[0];
    unsigned voter_slots = 0;
    for (size_t i = 0; i < count; i++) {
        voter_slots |= 1U << voters[i]->slot;
        leader = leads(voters[i]) ? voters[i] : leader;
    }
    *sickness = (sickness_t){.kind = kinds[sim_below(sim, sizeof kinds / sizeof *kinds)]};
    sickness->member = choose_victim(self, leader, voters, count);
    sickness->pause_us = (sickness->kind == DISK_PAUSE ? 3ULL : 1ULL) * US_PER_S + sim_below(sim, 3ULL * US_PER_S);
    for (size_t i = 0; i < PROGRAMS; i++) {
        sickness->knows_voters[i] = (program_known_slots(&self->items[i]) & voter_slots) == voter_slots;
    }
    etcd_set_weather(self->etcd, (etcd_weather_t){0});
    if (sickness->kind == FULL_DISK || sickness->kind == HUNG_DISK) {
        self->etcd->favorite = sickness->member;
        if (sim_chance(sim, 700)) {
            leases_contend(self->etcd);
        }
        sim_run(sim, 0, 3ULL * US_PER_S);
    }
    prepare(self, sickness, leader, voters[sim_below(sim, count)]);
    if (self->etcd->favorite) {
        etcd_set_weather(self->etcd,
                         (etcd_weather_t){.slow_disk = sickness->member, .is_full = sickness->kind == FULL_DISK});
    }
    sickness->was_leader = leads(sickness->member);
    sickness->began_us = programs_now_us(sim);
    sickness->snapshots = sim->counts[COUNT_SNAPSHOTS];
    sickness->elections = sim->counts[COUNT_ELECTIONS];
    (void)snprintf(sickness->text, sizeof sickness->text, "%s m%u: %s", sickness->was_leader ? "leader" : "follower",
                   sickness->member->slot, names[sickness->kind]);
    sim_trace(sim, "SICKNESS OF THE %s", sickness->text);
    sim->counts[COUNT_SICKNESSES]++;
    self->sickness = sickness;
    make_sick(sickness->member, sickness->kind, sickness->pause_us);
}

/* ---- being sick ---- */

static void run_until(programs_t *self, uint64_t since_began_us)
{
    sickness_t *sickness = self->sickness;
    sim_t *sim = self->sim;
    while (programs_now_us(sim) < sickness->began_us + since_began_us && sim_step(sim)) {
        if (!sickness->led_us && (!sickness->was_leader || sim->counts[COUNT_ELECTIONS] > sickness->elections)) {
            sickness->led_us = programs_now_us(sim);
        }
    }
}

static void check_programs(programs_t *self, int64_t revision)
{
    const sickness_t *sickness = self->sickness;
    uint64_t since_us = programs_now_us(self->sim) - RECENT_US;
    for (program_t *program = self->items; program < self->items + PROGRAMS; program++) {
        const char *stalled = can_fail_over(program) ? find_stalled(program, since_us, revision) : NULL;
        if (stalled) {
            programs_fail(self, "failover", "p%u at m%u makes no progress: %s", program->index, program_slot(program),
                          stalled);
        }
        bool waits = program->habits.locks == LOCKS_WAITING && can_fail_over(program);
        if (waits && self->acquired_us < since_us && sickness->kind != HUNG_DISK) {
            programs_fail(self, "lock-moves", "p%u waits for the lock, and nobody gets it", program->index);
        }
    }
}

static void endure(programs_t *self, member_t *healthy)
{
    const sickness_t *sickness = self->sickness;
    sim_t *sim = self->sim;
    /* After a change of users, the writes of a member that is behind fail, so they could do no harm. */
    run_until(self, sickness->kind == HUNG_DISK ? REQUEST_TIMEOUT_US : 3ULL * US_PER_S);
    self->deletes_guest = self->security != SECURITY_NONE;
    run_until(self, RESUME_US);
    if (!takes_put(healthy)) {
        programs_fail(self, "failover", "the healthy m%u takes no writes", healthy->slot);
    }
    run_until(self, SICK_US - RECENT_US);
    int64_t revision = reference_revision(sim->reference);
    bool is_guest_deleted = self->is_guest_deleted;
    run_until(self, SICK_US - HEARTBEAT_US);
    check_programs(self, revision);
    if (is_guest_deleted && self->listed_leases[PROGRAMS - 1] && sickness->kind != HUNG_DISK) {
        programs_fail(self, "revoked", "a deleted user keeps its lease at m%u",
                      program_slot(&self->items[PROGRAMS - 1]));
    }
    if (sickness->kind == ALL_DISKS_PAUSE && sim->counts[COUNT_ELECTIONS] > sickness->elections) {
        programs_fail(self, "no-election", "the leader has changed");
    }
}

static void cure(programs_t *self)
{
    member_t *member = self->sickness->member;
    self->sickness = NULL;
    self->etcd->favorite = NULL;
    etcd_set_weather(self->etcd, (etcd_weather_t){0});
    sim_trace(self->sim, "m%u IS WELL AGAIN", member->slot);
    network_heal(self->sim->network);
    disks_free(self->sim);
    if (!member->up) {
        member_start(member);
    }
    sim_run(self->sim, 0, 2ULL * US_PER_S);
}

/* The manual's times assume that threads and disks are not slow as well, and that memory is not short. */
void programs_heal(programs_t *self)
{
    self->sim->options.slow_hop_us = 1000;
    self->sim->options.disk_us = earlier(self->sim->options.disk_us, 5000);
    self->sim->has_ample_memory = true;
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        self->sim->members[i].log_memory.limit = AMPLE_BYTES;
    }
    sockets_heal(self->sim->sockets);
    etcd_set_weather(self->etcd, (etcd_weather_t){0});
}

void programs_finish(programs_t *self)
{
    sim_t *sim = self->sim;
    update_endpoints(self);
    await_recovery(self);
    if (self->has_slow_claims) { /* the lock changes hands more often now */
        sim_run(sim, 0, SLOW_CLAIMS_US);
        self->has_slow_claims = false;
    }
    self->keeps_roles = users_are_ready(self); /* a change of users can make a lost write fail */
    etcd_update_endpoints(self->etcd);
    sim_run(sim, 0, SETTLE_US / 2);
    etcd_set_weather(self->etcd, (etcd_weather_t){.is_calm = users_are_ready(self)});
    sim_run(sim, 0, SETTLE_US / 2);
    await_recovery(self);
    member_t *voters[SIM_MEMBERS_MAX];
    size_t count = sim_voters(sim, voters);
    if (count >= 3) {
        sickness_t sickness;
        begin(self, &sickness, voters, count);
        endure(self, voters[voters[0] == sickness.member]);
        cure(self);
    }
    if (count >= 3 && sim_chance(sim, OUTAGE_PERMILLE)) {
        await_recovery(self);
        etcd_update_endpoints(self->etcd);
        sim_run(sim, 0, US_PER_S);
        count = sim_voters(sim, voters);
        if (count >= 3) {
            outages_run(self, voters, count);
            await_recovery(self);
        }
    }
    pools_finish(self->pools);
    programs_end(self);
    sim_run(sim, 0, SETTLE_US); /* the leadership may move back, which restarts each lease's TTL */
}
