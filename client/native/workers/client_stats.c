#include "client/native/workers/client_stats.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/xalloc.h"

enum { STATS = QUORAL_STAT_QUEUE_US + 1 };

struct quoral_stats {
    _Atomic uint64_t values[STATS];
};

quoral_stats_t *quoral_stats_new(void)
{
    return xcalloc(1, sizeof(quoral_stats_t));
}

void quoral_stats_destroy(quoral_stats_t **self_p)
{
    if (self_p) {
        free(*self_p);
        *self_p = NULL;
    }
}

uint64_t quoral_stats_get(const quoral_stats_t *self, quoral_stat_t stat)
{
    return self && (unsigned)stat < STATS ? self->values[stat] : 0;
}

void client_stats_add(quoral_stats_t *self, quoral_stat_t stat, uint64_t amount)
{
    if (self && amount > 0) {
        self->values[stat] += amount;
    }
}
