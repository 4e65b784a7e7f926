/* dns_selection: the instances that one DNS answer may list, in the order in which they are selected: ready ones before
 * suspects, and then by a score that is fixed for each client. Pure; embedded in its owner.
 *
 * An answer holds few of a large service's instances. The selection therefore reads only the service's index
 * (directory_service.h), and sorts no further than its caller reads. */
#pragma once

#include "actors/gateway/discovery/directory_service.h"
#include "actors/gateway/discovery/dns_filter.h"

typedef struct {
    const directory_entry_t *entry;
    uint64_t score;
    uint64_t weight; /* includes those of the instances that were merged into this one */
} dns_choice_t;

typedef struct {
    dns_choice_t *items; /* [0, next) have been taken, and [next, sorted) are in order */
    size_t count, next, sorted;
    unsigned kinds; /* a bit for each kind of address that may occur */
    /* Instances with the same IP address are merged into the first of them. Set this before taking any. */
    bool merges_addresses;
} dns_selection_t;

typedef struct {
    const dns_filter_t *filter;
    uint64_t client_hash;
    bool is_srv; /* needs ports, and lists suspects after ready instances, not just instead */
    bool needs_no_address; /* for TXT */
} dns_criteria_t;

static inline bool dns_has_srv_target(const directory_entry_t *entry)
{
    return entry->has_port && entry->address_kind != ADDRESS_UNUSABLE;
}

/* The selection is valid until the service changes. */
dns_selection_t dns_select(const directory_service_t *service, const dns_criteria_t *criteria);
/* Selects one instance, whatever its state and weight. */
dns_selection_t dns_select_one(const directory_entry_t *entry);
void dns_selection_deinit(dns_selection_t *self);

static inline bool dns_selection_may_have(const dns_selection_t *self, instance_address_kind_t kind)
{
    return self->kinds & 1u << kind;
}
/* Removes the instances with this kind of address that have not been taken yet, and returns their number. */
size_t dns_selection_drop(dns_selection_t *self, instance_address_kind_t kind);
/* Takes the next instance, or returns NULL. */
const dns_choice_t *dns_selection_next(dns_selection_t *self);
