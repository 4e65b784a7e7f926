/* After the sickness of one member, some seeds of sim --programs leave members without a leader for a long time. The
 * rules of sim_etcd_outcomes.c say which calls must succeed nevertheless. The other programs only have to recover. */
#include <stdio.h>

#include "tests/sim/sim_etcd.h"

typedef enum {
    MAJORITY_KILLED,
    MAJORITY_WITHOUT_POWER,
    ALL_APART,
    LEADER_PAUSED,
    PARTITION,
    PARTITION_WITH_RESTART,
    LINKS_LOST_IN_TURN,
    OUTAGE_KINDS
} outage_kind_t;

enum {
    OUTAGE_US = 20 * US_PER_S, /* at least */
    PARTITION_US = 14 * US_PER_S,
    NOTICE_US = 4 * ELECTION_US, /* until a member knows that it is cut off */
    RECOVERY_US = 30 * US_PER_S
};

static void cut_link(sim_t *sim, const member_t *one, const member_t *other)
{
    network_cut(sim->network, one->slot, other->slot, true);
    network_cut(sim->network, other->slot, one->slot, true);
}

/* Cuts all links of the member, except the one to `spared`, which may be NULL. */
static void cut_links(member_t *member, const member_t *spared)
{
    sim_t *sim = member->sim;
    for (const member_t *other = sim->members; other < sim->members + SIM_MEMBERS_MAX; other++) {
        if (other != spared) {
            cut_link(sim, member, other);
        }
    }
}

static void lose_quorum(outage_kind_t kind, member_t *const *voters, size_t count)
{
    sim_t *sim = voters[0]->sim;
    size_t first = sim_below(sim, count);
    for (size_t i = 0; i < count - count / 2; i++) {
        member_t *member = voters[(first + i) % count];
        if (kind == ALL_APART) {
            cut_links(member, NULL);
        } else {
            member_crash(member, kind == MAJORITY_KILLED ? CRASH_PROCESS : CRASH_LOSE);
        }
    }
    sim_run(sim, 0, NOTICE_US);
    etcd_set_weather(sim->programs->etcd, (etcd_weather_t){.is_outage = true, .are_all_cut_off = true});
    sim_run(sim, 0, OUTAGE_US - NOTICE_US + sim_below(sim, REQUEST_TIMEOUT_US));
}

static void partition(programs_t *programs, outage_kind_t kind, member_t *member, const member_t *leader)
{
    sim_t *sim = programs->sim;
    if (kind == LINKS_LOST_IN_TURN) {
        cut_links(member, leader);
        sim_run(sim, 0, REQUEST_TIMEOUT_US + US_PER_S);
    }
    etcd_rush(programs->etcd);
    cut_links(member, NULL);
    if (kind == PARTITION_WITH_RESTART) {
        sim_run(sim, 0, sim_below(sim, NOTICE_US));
        member_crash(member, CRASH_PROCESS);
        member_start(member);
    }
    sim_run(sim, 0, NOTICE_US);
    etcd_set_weather(
        programs->etcd,
        (etcd_weather_t){.is_outage = true, .cut_off = member, .has_restarted = kind == PARTITION_WITH_RESTART});
    for (uint64_t until_us = sim->now_us + PARTITION_US; sim->now_us < until_us;) {
        etcd_rush(programs->etcd);
        sim_run(sim, 0, US_PER_S);
    }
}

/* A waiter that has walked away keeps its place for a while, and the rule for that needs to see the end. */
static bool has_absent_waiter(const etcd_clients_t *etcd)
{
    bool has_one = false;
    for (const etcd_client_t *client = etcd->items; client < etcd->items + ETCD_CLIENTS; client++) {
        has_one |= client->lease.step == LEASE_WALKED_AWAY;
    }
    return has_one;
}

static void recover(programs_t *programs, member_t *const *voters, size_t count)
{
    sim_t *sim = programs->sim;
    uint64_t healed_us = sim->now_us;
    sim_trace(sim, "THE OUTAGE IS OVER");
    etcd_set_weather(programs->etcd, (etcd_weather_t){.is_outage = true});
    network_heal(sim->network);
    for (size_t i = 0; i < count; i++) {
        if (!voters[i]->up) {
            member_start(voters[i]);
        }
    }
    const rpc_t *pending = NULL;
    do {
        sim_run(sim, 0, US_PER_S);
        pending = etcd_find_pending(programs->etcd, healed_us);
    } while ((pending || has_absent_waiter(programs->etcd)) && sim->now_us < healed_us + RECOVERY_US + NOTICE_US);
    if (pending) {
        programs_fail(programs, "recovery", "stream %d of e%u gets no response from m%u", pending->attempt->stream,
                      pending->client->index, pending->attempt->connection->slot);
    }
}

void outages_run(programs_t *programs, member_t *const *voters, size_t count)
{
    static const char *const names[] = {
        "majority killed", "majority without power", "no majority connected", "leader paused",
        "partition",       "partition with restart", "links lost in turn"};
    sim_t *sim = programs->sim;
    outage_kind_t kind = (outage_kind_t)sim_below(sim, OUTAGE_KINDS);
    member_t *leader = voters[0];
    for (size_t i = 0; i < count; i++) {
        leader = api_status(voters[i]->apis[0]).role == ROLE_LEADER ? voters[i] : leader;
    }
    programs->outage = names[kind];
    sim_trace(sim, "OUTAGE: %s", names[kind]);
    sim->counts[COUNT_OUTAGES]++;
    etcd_set_weather(programs->etcd, (etcd_weather_t){.is_outage = true});
    etcd_rush(programs->etcd);
    if (kind == LEADER_PAUSED) {
        leader->paused_until_us = sim->now_us + ELECTION_US + sim_below(sim, 10ULL * US_PER_S);
        sim_run(sim, 0, leader->paused_until_us - sim->now_us + NOTICE_US);
    } else if (kind < LEADER_PAUSED) {
        lose_quorum(kind, voters, count);
    } else {
        size_t at = sim_below(sim, count);
        at += kind == LINKS_LOST_IN_TURN && voters[at] == leader;
        partition(programs, kind, voters[at % count], leader);
    }
    recover(programs, voters, count);
}
