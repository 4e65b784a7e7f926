/* client_pool_growth: decides how many workers a pool uses beyond LIMIT_POOL_WORKERS. Pure; its state is part of
 * client_pool_t. _pool_growth.py does the same. */
#pragma once

#include "client/native/pools/client_pool.h"

/* Call it after sending, in each step. It sets `growth.due_us`. */
void client_pool_growth_step(client_pool_t *pool, uint64_t now_us);
