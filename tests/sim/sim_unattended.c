/* sim --unattended: a cluster that runs for hours without an operator. It has automatic compaction, a quota and
 * consistency checks, and no client compacts, disarms alarms or defragments. Clients pause between requests, so that a
 * simulated day takes minutes; faults occur at the usual rate. Rules:
 *
 *     1. History that is younger than the retention period is kept. A revision's age counts from when its leader
 *        appended it, by the simulator's clock, so a wrong timestamp breaks the rule too.
 *     2. After all faults have ended, older history is compacted and writes succeed.
 *
 * The quota is about the size of the retained history, so it is reached repeatedly. */
#include <inttypes.h>

#include "base/wire.h"
#include "messages/raft_log/operations.h"
#include "tests/sim/sim.h"

enum {
    HISTORY_MS = 600000,
    QUOTA_BYTES = 150000,
    CORRUPT_CHECK_US = 1000000,
    THINK_US = 2000000,
    MEMBERS_MIN = 3,     /* so that a single clock that jumps is outvoted */
    LATE_US = 300000000, /* how long a compaction may be overdue */
    SKEW_US = 60000000,  /* one clock is 30 s behind, and a pause delays what a member hears */
    FIRST_JOIN_US =
        600000000 /* when the first new member may join; doubles for each further one */
};

void unattended_options(sim_options_t *options)
{
    options->is_unattended = true;
    options->members = options->members < MEMBERS_MIN ? MEMBERS_MIN : options->members;
    options->history_ms = options->history_ms ? options->history_ms : HISTORY_MS;
    options->quota_bytes = QUOTA_BYTES;
    options->corrupt_check_us = CORRUPT_CHECK_US;
    options->think_us = THINK_US;
}

bool unattended_may_join(const sim_t *sim)
{
    size_t joined = 0;
    for (size_t i = sim->options.members; i < SIM_MEMBERS_MAX; i++) {
        joined += sim->members[i].exists;
    }
    return !sim->options.is_unattended || sim->now_us >= (uint64_t)FIRST_JOIN_US << joined;
}

/* ---- rule 1 ---- */

/* Returns the revision that the entry compacts to, or 0 if it is not a compaction. */
static int64_t compaction_in(slice_t payload)
{
    wire_field_t field;
    wire_field_t revision;
    while (wire_next(&payload, &field) == 0) {
        if (field.number == OP_COMPACTION && wire_next(&field.data, &revision) == 0) {
            return (int64_t)revision.value;
        }
    }
    return 0;
}

/* Compacting to revision R keeps R readable, and deletes what R replaced. */
static void check_compaction(sim_t *sim, const member_t *member, int64_t revision)
{
    size_t count = 0;
    const change_t *changes = reference_changes(sim->reference, &count);
    size_t at = reference_find(sim->reference, revision);
    uint64_t history_us = sim->options.history_ms * 1000;
    if (at < count && changes[at].appended_us + history_us > sim->now_us + SKEW_US) {
        sim_fail(sim,
                 "m%u ends history up to revision %" PRId64
                 ", which was appended at %.3f s, and has the time %.3f s",
                 member->slot, revision, (double)changes[at].appended_us / 1e6,
                 ((double)changes[at].time_ms - (double)SIM_BEGAN_MS) / 1e3);
    }
}

void unattended_observe(member_t *member, actor_id_t from, const msg_t *msg)
{
    sim_t *sim = member->sim;
    if (msg->kind != MSG_PROPOSE || from != ACTOR_MAINTENANCE) {
        return;
    }
    int64_t revision = compaction_in(bytes_slice(msg->u.propose.items[0].payload));
    sim->counts[COUNT_AUTO_COMPACTIONS] += revision != 0;
    if (revision && sim->options.is_unattended) {
        check_compaction(sim, member, revision);
    }
}

/* ---- rule 2 ---- */

uint64_t unattended_grace_us(const sim_t *sim)
{
    enum { ALARM_CLEAR_US = 60000000, PERIODS = 2 }; /* time to compact, and then to clear the alarm */
    return sim->options.is_unattended ? PERIODS * sim->options.history_ms * 1000 + 2 * ALARM_CLEAR_US : 0;
}

bool unattended_is_done(const sim_t *sim)
{
    size_t count = 0;
    const change_t *changes = reference_changes(sim->reference, &count);
    size_t at = reference_find(sim->reference, reference_compacted(sim->reference) + 1);
    while (at < count && changes[at].time_ms == 0) {
        /* has no time (below feature level 2), so it is compacted with the next one that has */
        at++;
    }
    uint64_t kept_us = 2 * sim->options.history_ms * 1000 + LATE_US;
    return !sim->options.is_unattended || at >= count || changes[at].at_us + kept_us >= sim->now_us;
}
