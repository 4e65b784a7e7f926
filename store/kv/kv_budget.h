/* kv_budget: what a store takes from the memory budget. Pure; any thread may call these functions. */
#pragma once

#include "store/kv/kv.h"

/* Returns an estimate of the store's memory, for the metrics. */
size_t kv_budget_used(const kv_t *kv);
