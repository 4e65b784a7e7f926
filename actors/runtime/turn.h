/* turn: decides what time a core sees, and when its turn ends. Pure, apart from the clock that its owner provides.
 * Embedded in the actor's shell, or in the simulator.
 *
 * A thread can stall anywhere, for example when its container is throttled. Two rules keep timers correct:
 * 1. The clock is read for each step, after its message was received. With an older time, a timer that the message
 *    starts, such as a lease's TTL, would end early by the length of the stall.
 * 2. After a stall, the shell reads its mailboxes again before the core checks its deadlines, because a message that
 *    renews a timer may have arrived meanwhile. For the replicator, that includes the peer actor's sockets. */
#pragma once

#include "actors/runtime/step.h"

typedef struct {
    const core_ops_t *ops;
    void *core;
    outbox_t *outbox;
    uint64_t (*read_clock_us)(void *context); /* monotonic */
    void *clock_context;
    uint64_t start_us; /* set by the shell: when it began to collect this turn's input */
    bool is_postponed; /* turn_end has just returned false */
} turn_t;

/* Returns the time for a step with a message that has just been received. */
uint64_t turn_now_us(const turn_t *self);
bool turn_has_stalled(const turn_t *self, uint64_t now_us);
/* Steps the core with NULL, unless rule 2 postpones that. It then returns false, and the shell must read its mailboxes
 * and call this again. The step is never postponed twice in a row. */
bool turn_end(turn_t *self);
