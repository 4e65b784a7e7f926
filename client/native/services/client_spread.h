/* client_spread: computes how many shards each instance should have. Pure. The result is deterministic, so instances
 * agree without a coordinator. */
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct {
    uint32_t weight; /* input; 0 gets no shards */
    uint32_t held;   /* input: shards that it owns now */
    uint32_t share;  /* output: shards that it should own */
} client_spread_t;

/* Sets each `share` in proportion to the weight, rounded up or down. Rounding favours instances that already hold more,
 * so that as few shards as possible move. */
void client_spread(client_spread_t *items, size_t n, uint32_t shards);
