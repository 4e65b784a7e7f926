/* client_spread: how many of a service's shards each instance should have. Pure.
 * All instances compute the same from the same keys, so nobody has to decide for the others. */
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct {
    uint32_t weight; /* 0: gets none */
    uint32_t held;   /* what it has */
    uint32_t share;  /* what it should have */
} client_spread_t;

/* Fills the shares: even by weight, which means at most one more or less than that. Where that leaves a choice, who has
 * more keeps it, so that as few as possible move. */
void client_spread(client_spread_t *items, size_t n, uint32_t shards);
