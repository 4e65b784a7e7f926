/* tally: one thread's part of a total that several threads share, such as the bytes that they hold of one budget. Pure;
 * embedded in its owner, and only that thread uses it.
 *
 * The owner keeps its own exact amount, and publishes it when it has moved by a step. The total is therefore rarely
 * written, and is off by less than one step per thread. A zeroed tally is alone: the others hold nothing. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>

typedef struct {
    _Atomic size_t *total; /* NULL = there are no other threads */
    size_t published;
} tally_t;

/* Notes the owner's amount. Zero is always published, so an idle owner leaves nothing behind. */
static inline void tally_set(tally_t *self, size_t amount, size_t step)
{
    if (!self->total || amount == self->published) {
        return;
    }
    size_t distance =
        amount > self->published ? amount - self->published : self->published - amount;
    if (distance >= step || amount == 0) {
        /* The difference wraps around for a decrease. */
        atomic_fetch_add_explicit(self->total, amount - self->published, memory_order_relaxed);
        self->published = amount;
    }
}

/* Returns the sum of the other threads' amounts. */
static inline size_t tally_others(const tally_t *self)
{
    return self->total ? atomic_load_explicit(self->total, memory_order_relaxed) - self->published
                       : 0;
}
