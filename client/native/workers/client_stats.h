/* client_stats: the counters behind a quoral_stats_t. Pure; owned by the application, and shared between threads. */
#pragma once

#include "client/quoral.h"

/* Does nothing if `self` is NULL. */
void client_stats_add(quoral_stats_t *self, quoral_stat_t stat, uint64_t amount);
