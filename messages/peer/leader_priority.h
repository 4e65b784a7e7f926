/* leader_priority: the value of --leader-priority. Pure.
 * A zeroed struct means the default priority, not priority 0. The same encoding is used between members, so a member
 * of an older version, which sends no priority, also has the default. */
#pragma once

#include <stdint.h>

enum { LEADER_PRIORITY_DEFAULT = 1, LEADER_PRIORITY_MAX = 100 };

typedef struct {
    uint64_t plus_one; /* 0 = LEADER_PRIORITY_DEFAULT */
} leader_priority_t;

static inline leader_priority_t leader_priority_of(uint64_t value)
{
    return (leader_priority_t){value == LEADER_PRIORITY_DEFAULT ? 0 : value + 1};
}

static inline uint64_t leader_priority_value(leader_priority_t priority)
{
    return priority.plus_one ? priority.plus_one - 1 : LEADER_PRIORITY_DEFAULT;
}
