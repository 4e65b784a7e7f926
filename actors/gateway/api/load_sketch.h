/* load_sketch: a heavy-hitters sketch of one gateway's work during one interval. Pure; owned by the gateway's thread.
 *
 * It keeps a fixed number of samples per measure, chosen by priority sampling (Duffield, Lund and Thorup, "Priority
 * sampling for estimation of arbitrary subset sums", 2007): each piece of work gets the priority amount / u, with u
 * uniform in (0, 1], and the highest priorities are kept. Therefore
 *
 *   - one sample set gives estimates for any grouping, such as by user, host or key prefix;
 *   - a single large request is always kept, with its exact amount;
 *   - an interval with few requests is exact;
 *   - most work is rejected by one comparison, without looking at its names. */
#pragma once

#include "base/prng.h"
#include "messages/peer/load_report.h"

/* Per measure and interval. Over ten intervals, a 10 % share of the load has a standard error of one tenth. */
enum { LOAD_SKETCH_SAMPLES = 128 };

/* A key or prefix, truncated as in a sample. */
typedef struct {
    uint8_t scope; /* load_scope_t */
    uint8_t len;
    uint8_t data[LOAD_KEY_BYTES + 1];
} load_key_t;

/* Sets a single key if `range_end` is empty, and otherwise a prefix of all keys in the range. */
void load_key_set(load_key_t *self, slice_t key, slice_t range_end);

/* A truncated copy of a load_source_t. */
typedef struct {
    load_key_t key;
    uint8_t user_len, client_len;
    uint8_t user[LOAD_NAME_BYTES + 1], client[LOAD_NAME_BYTES + 1];
} load_names_t;

void load_names_set(load_names_t *self, const load_source_t *source);
load_source_t load_names_get(const load_names_t *self);

typedef struct load_heap load_heap_t;

/* Work beats the threshold with probability amount / threshold. To save a random number for each offer, the chances of
 * rejection are multiplied until their product falls below one random number. */
typedef struct {
    uint64_t total;
    double chance_per_unit; /* 1 / threshold; 1 while the heap has room */
    double rejections;      /* that product, divided by the random number */
} load_filter_t;

typedef struct {
    load_filter_t filters[LOAD_MEASURES];
    prng_t prng;
    load_heap_t *heaps;
} load_sketch_t;

void load_sketch_init(load_sketch_t *self, uint64_t seed);
void load_sketch_deinit(load_sketch_t *self);

/* Counts some work. If it returns true, the caller must call load_sketch_keep next, with the same arguments. */
static inline bool load_sketch_offer(load_sketch_t *self, load_measure_t measure, uint64_t amount)
{
    load_filter_t *filter = &self->filters[measure];
    filter->total += amount;
    filter->rejections *= 1 - (double)(int64_t)amount * filter->chance_per_unit;
    return filter->rejections < 1;
}
void load_sketch_keep(load_sketch_t *self, load_measure_t measure, uint64_t amount,
                      const load_source_t *source);

bool load_sketch_is_empty(const load_sketch_t *self);
/* Appends the samples to a report and starts a new interval. The amounts of each measure add up to its exact total. */
void load_sketch_take(load_sketch_t *self, buf_t *report);
