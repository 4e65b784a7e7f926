/* deadline: helpers for deadlines and retry delays. Pure. */
#pragma once

#include <stdint.h>

#define DEADLINE_NONE UINT64_MAX

static inline uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Exponential backoff: returns `first`, doubled for each failure and capped at `max`. Any unit works. */
static inline uint64_t backoff_delay(unsigned failures, uint64_t first, uint64_t max)
{
    return failures < 20 && first << failures < max ? first << failures : max;
}
