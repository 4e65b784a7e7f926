/* budget: the work that is left in one slice of a long job. Pure. */
#pragma once

#include <stddef.h>

/* The last step of a slice may cost more than is left. */
static inline void budget_spend(size_t *budget, size_t cost)
{
    *budget -= cost < *budget ? cost : *budget;
}
