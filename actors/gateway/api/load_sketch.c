#include "actors/gateway/api/load_sketch.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

/* ---- names ---- */

static uint8_t copy_name(uint8_t *out, size_t capacity, slice_t name)
{
    size_t len = name.len < capacity ? name.len : capacity;
    if (len) {
        /* gcc would expand memcpy to `rep movs`, which starts slowly. */
        memmove(out, name.data, len);
    }
    return (uint8_t)len;
}

/* A range that ends at the successor of a prefix lies within that prefix, even if it starts in the middle, as the later
 * pages of a list do. */
static size_t covering_prefix_len(slice_t key, slice_t range_end)
{
    size_t len = 0;
    while (len < key.len && len < range_end.len && len <= LOAD_KEY_BYTES &&
           key.data[len] == range_end.data[len]) {
        len++;
    }
    bool ends_at_successor =
        len < key.len && len + 1 == range_end.len && key.data[len] + 1 == range_end.data[len];
    return len + ends_at_successor;
}

void load_key_set(load_key_t *self, slice_t key, slice_t range_end)
{
    if (range_end.len) {
        key.len = covering_prefix_len(key, range_end);
    }
    self->scope = range_end.len ? LOAD_KEY_PREFIX : key.len ? LOAD_ONE_KEY : LOAD_NO_KEY;
    self->len = copy_name(self->data, sizeof self->data, key);
}

void load_names_set(load_names_t *self, const load_source_t *source)
{
    self->key.scope = (uint8_t)source->scope;
    self->key.len = copy_name(self->key.data, sizeof self->key.data, source->key);
    self->user_len = copy_name(self->user, sizeof self->user, source->user);
    self->client_len = copy_name(self->client, sizeof self->client, source->client);
}

load_source_t load_names_get(const load_names_t *self)
{
    return (load_source_t){.user = slice(self->user, self->user_len),
                           .client = slice(self->client, self->client_len),
                           .scope = (load_scope_t)self->key.scope,
                           .key = slice(self->key.data, self->key.len)};
}

/* ---- sampling ---- */

/* The lowest priority in a full heap is the threshold, and its work is not a sample. */
enum { HEAP_SLOTS = LOAD_SKETCH_SAMPLES + 1 };

typedef struct {
    double priority;
    uint64_t amount;
    load_names_t *names;
} load_slot_t;

/* A min-heap by priority. It is unordered until it is full. */
struct load_heap {
    size_t count;
    load_slot_t slots[HEAP_SLOTS];
    load_names_t names[HEAP_SLOTS];
};

/* Uniform in (0, 1]. */
static double draw(load_sketch_t *self)
{
    return (double)(int64_t)((prng_next(&self->prng) >> 11) + 1) * 0x1p-53;
}

static void start_interval(load_sketch_t *self)
{
    for (size_t measure = 0; measure < LOAD_MEASURES; measure++) {
        self->filters[measure] = (load_filter_t){.chance_per_unit = 1, .rejections = 1};
        self->heaps[measure].count = 0;
    }
}

void load_sketch_init(load_sketch_t *self, uint64_t seed)
{
    *self = (load_sketch_t){.prng = {seed}, .heaps = xcalloc(LOAD_MEASURES, sizeof *self->heaps)};
    start_interval(self);
}

void load_sketch_deinit(load_sketch_t *self)
{
    free(self->heaps);
    self->heaps = NULL;
}

static void sift_down(load_slot_t *slots, size_t at, load_slot_t slot)
{
    for (size_t child = 2 * at + 1; child < HEAP_SLOTS; at = child, child = 2 * at + 1) {
        child += child + 1 < HEAP_SLOTS && slots[child + 1].priority < slots[child].priority;
        if (slots[child].priority >= slot.priority) {
            break;
        }
        slots[at] = slots[child];
    }
    slots[at] = slot;
}

void load_sketch_keep(load_sketch_t *self, load_measure_t measure, uint64_t amount,
                      const load_source_t *source)
{
    load_heap_t *heap = &self->heaps[measure];
    bool was_full = heap->count == HEAP_SLOTS;
    load_filter_t *filter = &self->filters[measure];
    /* Given that the work has beaten the threshold, u is uniform below amount / threshold. */
    double threshold = was_full ? heap->slots[0].priority : 0;
    double lowest = (double)amount > threshold ? (double)amount : threshold;
    filter->rejections = 1 / draw(self);
    load_slot_t slot = {.priority = lowest / draw(self),
                        .amount = amount,
                        .names = was_full ? heap->slots[0].names : &heap->names[heap->count]};
    load_names_set(slot.names, source);
    if (was_full) {
        sift_down(heap->slots, 0, slot);
    } else {
        heap->slots[heap->count++] = slot;
        if (heap->count < HEAP_SLOTS) {
            return;
        }
        for (size_t i = HEAP_SLOTS / 2; i-- > 0;) {
            sift_down(heap->slots, i, heap->slots[i]);
        }
    }
    filter->chance_per_unit = 1 / heap->slots[0].priority;
}

bool load_sketch_is_empty(const load_sketch_t *self)
{
    uint64_t any = 0;
    for (size_t measure = 0; measure < LOAD_MEASURES; measure++) {
        any |= self->filters[measure].total;
    }
    return any == 0;
}

/* Work of at least the threshold was certain to be kept, so it stands for itself. The paper gives the other samples the
 * threshold as their weight. Here they share the rest of the known total instead, so that shares add up to 100 %. */
static void take_measure(load_sketch_t *self, load_measure_t measure, buf_t *report)
{
    const load_heap_t *heap = &self->heaps[measure];
    size_t first = heap->count == HEAP_SLOTS;
    double threshold = first ? heap->slots[0].priority : 0;
    uint64_t rest = self->filters[measure].total;
    size_t sharing = 0;
    for (size_t i = first; i < heap->count; i++) {
        bool is_exact = (double)heap->slots[i].amount >= threshold;
        rest -= is_exact ? heap->slots[i].amount : 0;
        sharing += !is_exact;
    }
    for (size_t i = first; i < heap->count; i++) {
        const load_slot_t *slot = &heap->slots[i];
        load_sample_t sample = {.measure = measure,
                                .amount = slot->amount,
                                .is_exact = (double)slot->amount >= threshold,
                                .source = load_names_get(slot->names)};
        if (!sample.is_exact) {
            assert(sharing > 0);
            /* Rounding at random keeps the remainder from always going to the same heap positions. */
            sample.amount = (rest + prng_below(&self->prng, sharing)) / sharing;
            rest -= sample.amount;
            sharing--;
        }
        load_report_append(report, &sample);
    }
    if (rest) { /* all samples were exact, so nothing is known about the remaining work */
        load_report_append(report, &(load_sample_t){.measure = measure, .amount = rest});
    }
}

void load_sketch_take(load_sketch_t *self, buf_t *report)
{
    for (load_measure_t measure = 0; measure < LOAD_MEASURES; measure++) {
        take_measure(self, measure, report);
    }
    start_interval(self);
}
