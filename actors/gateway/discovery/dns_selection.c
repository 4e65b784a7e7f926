#include "actors/gateway/discovery/dns_selection.h"

#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/xalloc.h"

/* ---- conditions ---- */

/* Instances mostly have the same few sets of metadata, so a filter's verdicts are cached by the metadata's hash. */
enum { VERDICTS = 256, PROBES = 4 };
typedef struct {
    uint64_t metadata_hash;
    bool is_known, matches, is_preferred;
} filter_verdict_t;

typedef struct {
    const dns_filter_t *filter;
    filter_verdict_t verdicts[VERDICTS];
} filter_cache_t;

static const filter_verdict_t *verdict_of(filter_cache_t *cache, const directory_entry_t *entry)
{
    filter_verdict_t *verdict = &cache->verdicts[entry->metadata_hash % (VERDICTS - PROBES)];
    for (size_t i = 1;
         i < PROBES && verdict->is_known && verdict->metadata_hash != entry->metadata_hash; i++) {
        verdict++;
    }
    if (!verdict->is_known || verdict->metadata_hash != entry->metadata_hash) {
        const instance_t *value = &directory_entry_instance(entry)->value;
        *verdict = (filter_verdict_t){.metadata_hash = entry->metadata_hash,
                                      .is_known = true,
                                      .matches = dns_filter_matches(cache->filter, value),
                                      .is_preferred = dns_filter_prefers(cache->filter, value)};
    }
    return verdict;
}

static bool is_offered(const directory_entry_t *entry, const dns_criteria_t *criteria)
{
    return (entry->state == INSTANCE_SET_READY || entry->state == INSTANCE_SET_SUSPECT) &&
           entry->weight > 0 && (!criteria->is_srv || dns_has_srv_target(entry));
}

/* Keeps only the preferred zone, unless it has nothing to offer, or only suspects while another zone has a ready
 * instance. Other zones are omitted rather than given a lower priority, because A records have none. */
static void keep_preferred(dns_selection_t *self, const dns_criteria_t *criteria,
                           filter_cache_t *cache, instance_set_state_t best)
{
    bool has_preferred = false;
    for (size_t i = 0; i < self->count && !has_preferred; i++) {
        const directory_entry_t *entry = self->items[i].entry;
        has_preferred = entry->state == best &&
                        (criteria->needs_no_address || entry->address_kind != ADDRESS_UNUSABLE) &&
                        verdict_of(cache, entry)->is_preferred;
    }
    size_t kept = 0;
    for (size_t i = 0; has_preferred && i < self->count; i++) {
        self->items[kept] = self->items[i];
        kept += verdict_of(cache, self->items[i].entry)->is_preferred;
    }
    self->count = has_preferred ? kept : self->count;
}

static void drop_suspects(dns_selection_t *self)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->count; i++) {
        self->items[kept] = self->items[i];
        kept += self->items[i].entry->state == INSTANCE_SET_READY;
    }
    self->count = kept;
}

/* Scores are those of rendezvous hashing. All members must order the instances alike for a given client, so they
 * deliberately use hashes without a key. They index no table, so chosen collisions do no harm. Weights are left out
 * because they already apply within the answer. */
dns_selection_t dns_select(const directory_service_t *service, const dns_criteria_t *criteria)
{
    filter_cache_t cache = {.filter = criteria->filter};
    dns_choice_t *items = xmalloc(service->entries_n * sizeof *items);
    size_t count = 0;
    size_t ready = 0;
    unsigned kinds = 0;
    for (size_t i = 0; i < service->entries_n; i++) {
        const directory_entry_t *entry = &service->entries[i];
        if (is_offered(entry, criteria) &&
            (criteria->filter->required_n == 0 || verdict_of(&cache, entry)->matches)) {
            items[count++] =
                (dns_choice_t){.entry = entry,
                               .score = hash_u64(criteria->client_hash ^ entry->name_hash),
                               .weight = entry->weight};
            ready += entry->state == INSTANCE_SET_READY;
            kinds |= 1u << entry->address_kind;
        }
    }
    dns_selection_t self = {.items = items, .count = count, .kinds = kinds};
    if (ready > 0 && ready < count && !criteria->is_srv) {
        drop_suspects(&self);
    }
    if (*criteria->filter->preferred) {
        keep_preferred(&self, criteria, &cache, ready ? INSTANCE_SET_READY : INSTANCE_SET_SUSPECT);
    }
    return self;
}

dns_selection_t dns_select_one(const directory_entry_t *entry)
{
    const dns_choice_t choice = {.entry = entry, .weight = entry->weight ? entry->weight : 1};
    return (dns_selection_t){
        .items = xmemdup(&choice, sizeof choice), .count = 1, .kinds = 1u << entry->address_kind};
}

void dns_selection_deinit(dns_selection_t *self)
{
    free(self->items);
    *self = (dns_selection_t){0};
}

size_t dns_selection_drop(dns_selection_t *self, instance_address_kind_t kind)
{
    if (!dns_selection_may_have(self, kind)) {
        return 0;
    }
    self->kinds &= ~(1u << kind);
    size_t kept = self->next;
    for (size_t i = self->next; self->kinds && i < self->count; i++) {
        self->items[kept] = self->items[i];
        kept += self->items[i].entry->address_kind != kind;
    }
    size_t dropped = self->count - kept;
    self->count = kept;
    self->sorted = self->next;
    return dropped;
}

/* ---- order ---- */

static int by_score(const void *a, const void *b)
{
    const dns_choice_t *x = a;
    const dns_choice_t *y = b;
    if (x->entry->state != y->entry->state) {
        return x->entry->state == INSTANCE_SET_SUSPECT ? 1 : -1;
    }
    if (x->score != y->score) {
        return x->score < y->score ? -1 : 1;
    }
    return (x->entry > y->entry) - (x->entry < y->entry); /* by name */
}

/* Merges all later items into the first of the newly sorted ones with the same IP address. Most lookups find nothing.
 * They are several times faster than in a table_t, because this table is almost empty and has small slots. */
static void merge_addresses(dns_selection_t *self)
{
    enum { SLOTS_PER_ITEM = 32 };
    size_t mask = 1;
    while (mask < SLOTS_PER_ITEM * (self->sorted - self->next)) {
        mask = 2 * mask + 1;
    }
    uint32_t *slots = xcalloc(mask + 1, sizeof *slots); /* 1 + an item's index; 0 = free */
    dns_choice_t *items = self->items;
    size_t kept = self->next;
    for (size_t i = kept, count = self->count, sorted = self->sorted; i < count; i++) {
        uint64_t hash = items[i].entry->address_hash;
        size_t at = hash & mask;
        while (slots[at] && items[slots[at] - 1].entry->address_hash != hash) {
            at = (at + 1) & mask;
        }
        if (slots[at]) {
            items[slots[at] - 1].weight += items[i].weight;
            self->sorted -= i < sorted;
            continue;
        }
        items[kept++] = items[i];
        if (i < sorted && hash) {
            slots[at] = (uint32_t)kept;
        }
    }
    self->count = kept;
    free(slots);
}

/* Appends the unsorted items that have this state and at most this score to the sorted ones. */
static void sort_up_to(dns_selection_t *self, instance_set_state_t state, uint64_t score_max)
{
    dns_choice_t *items = self->items;
    size_t end = self->sorted;
    for (size_t i = end, count = self->count; i < count; i++) {
        if (items[i].score <= score_max && items[i].entry->state == state) {
            dns_choice_t item = items[i];
            items[i] = items[end];
            items[end++] = item;
        }
    }
    qsort(&items[self->sorted], end - self->sorted, sizeof *items, by_score);
    self->sorted = end;
}

/* Scores are uniform, so a threshold finds the next few items in one pass. It rises until there are any. */
static void sort_more(dns_selection_t *self)
{
    enum { FIRST_ITEMS = 48, GROWTH = 3 };
    static const instance_set_state_t states[] = {INSTANCE_SET_READY, INSTANCE_SET_SUSPECT};
    for (size_t i = 0; i < sizeof states / sizeof *states; i++) {
        uint64_t score_max = 0;
        for (size_t wanted = FIRST_ITEMS + GROWTH * self->next;
             self->sorted == self->next && score_max < UINT64_MAX; wanted *= GROWTH) {
            score_max = wanted < self->count ? UINT64_MAX / self->count * wanted : UINT64_MAX;
            sort_up_to(self, states[i], score_max);
        }
    }
}

const dns_choice_t *dns_selection_next(dns_selection_t *self)
{
    if (self->next == self->count) {
        return NULL;
    }
    if (self->next == self->sorted && self->next + 1 < self->count) {
        sort_more(self);
        if (self->merges_addresses) {
            merge_addresses(self);
        }
    }
    return &self->items[self->next++];
}
