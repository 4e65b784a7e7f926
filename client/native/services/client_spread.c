#include "client/native/services/client_spread.h"

#include <stdbool.h>
#include <stdlib.h>

#include "base/xalloc.h"

/* An instance whose exact share is fractional, and can therefore be rounded up. */
typedef struct {
    bool has_more; /* it already holds more than its rounded-down share */
    uint64_t rest;
    size_t index;
} candidate_t;

static int compare(const void *a, const void *b)
{
    const candidate_t *one = a;
    const candidate_t *other = b;
    if (one->has_more != other->has_more) {
        return one->has_more ? -1 : 1;
    }
    if (one->rest != other->rest) {
        return one->rest > other->rest ? -1 : 1;
    }
    return one->index < other->index ? -1 : one->index > other->index;
}

void client_spread(client_spread_t *items, size_t n, uint32_t shards)
{
    uint64_t weights = 0;
    for (size_t i = 0; i < n; i++) {
        items[i].share = 0;
        weights += items[i].weight;
    }
    if (weights == 0) {
        return;
    }
    candidate_t *candidates = xcalloc(n, sizeof *candidates);
    size_t candidates_n = 0;
    uint32_t left = shards;
    for (size_t i = 0; i < n; i++) {
        uint64_t part = (uint64_t)shards * items[i].weight;
        items[i].share = (uint32_t)(part / weights);
        left -= items[i].share;
        if (part % weights) {
            candidates[candidates_n++] = (candidate_t){
                .has_more = items[i].held > items[i].share, .rest = part % weights, .index = i};
        }
    }
    /* The fractions are each below one and add up to `left`, so there are enough candidates. */
    qsort(candidates, candidates_n, sizeof *candidates, compare);
    for (size_t i = 0; i < left; i++) {
        items[candidates[i].index].share++;
    }
    free(candidates);
}
