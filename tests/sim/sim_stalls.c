/* With --stalls, single threads stop in the middle of a turn, as under CPU throttling. The member's other actors
 * keep running, and the stalled turn receives what they send meanwhile. */
#include "tests/sim/sim.h"

/* The lease actor gets few messages, but its timer fires ten times per election timeout. */
enum { STALL_PERMILLE = 1, LEASE_STALL_PERMILLE = 500, LEASE_TIMER_STALL_PERMILLE = 100 };

static actor_id_t actor_of(const occurrence_t *event)
{
    switch (event->kind) {
    case EVENT_DELIVER:
    case EVENT_BURST:
    case EVENT_TIMER: return (actor_id_t)event->a;
    case EVENT_DISK: return ACTOR_WAL_WRITER;
    case EVENT_FRAME:
    case EVENT_CLOSED: return ACTOR_PEER;
    default: return ACTOR_NONE;
    }
}

uint64_t stalls_hold_until_us(member_t *member, const occurrence_t *event)
{
    sim_t *sim = member->sim;
    actor_id_t id = actor_of(event);
    bool is_void = event->life != 0 && event->life != member->life; /* `id` may mean nothing */
    if (id == ACTOR_NONE || is_void) {
        return 0;
    }
    sim_actor_t *actor = &member->actors[id];
    bool starts_turn =
        !actor->burst_pending && (event->kind == EVENT_DELIVER || event->kind == EVENT_TIMER);
    bool may_stall = sim->options.has_stalls && starts_turn && event->life == member->life &&
                     !actor->stalled_until_us && !sim->healed;
    unsigned lease_permille =
        event->kind == EVENT_TIMER ? LEASE_TIMER_STALL_PERMILLE : LEASE_STALL_PERMILLE;
    if (may_stall && sim_chance(sim, id == ACTOR_LEASE ? lease_permille : STALL_PERMILLE)) {
        /* Most stalls are too short for a core to recognize as a pause. */
        uint64_t stall_us =
            1 + sim_below(sim, sim_chance(sim, 50) ? 2 * ELECTION_US : ELECTION_US / 2);
        actor->turn.start_us = member_local_us(member);
        actor->stalled_until_us = sim->now_us + stall_us;
        sim->counts[COUNT_ACTOR_STALLS]++;
        sim_trace(sim, "m%u %s STALLS for %.3f s", member->slot, actor_name(id),
                  (double)stall_us / 1e6);
    }
    return actor->stalled_until_us;
}
