#include "actors/gateway/discovery/dns.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/dns_names.h"
#include "actors/gateway/discovery/dns_records.h"
#include "actors/gateway/discovery/dns_reply.h"
#include "actors/gateway/discovery/dns_selection.h"
#include "base/containers/hash.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum { PRIORITY_SUSPECT = 1, WEIGHT_MAX = 65535 };
enum { MUST_WAIT = -1 }; /* in place of a response code */

struct dns {
    dns_cfg_t cfg;
    ldns_rdf *zone;
    prng_t random;
    dns_hosts_t *hosts;
};

/* One answer under construction. */
typedef struct {
    dns_t *dns;
    const dns_request_t *request;
    bool is_pending;       /* a host name is being looked up */
    const ldns_rdf *owner; /* the name in the question, in its original case */
    ldns_rr_type type;
    dns_name_t name;
    dns_reply_t *reply;
    uint32_t weight_max; /* of the instances in an SRV answer */
} dns_answer_state_t;

/* An instance that may appear in the answer. */
typedef struct {
    const service_instance_t *instance;
    address_t address;
    size_t position; /* in the order of selection */
    double rank;     /* random; smaller ones come first in the answer */
    ldns_rr *record; /* set once it is selected for the answer */
} dns_candidate_t;

bool dns_zone_is_valid(const char *text)
{
    ldns_rdf *zone = dns_zone_read(text);
    ldns_rdf_deep_free(zone);
    return zone != NULL;
}

dns_t *dns_new(const dns_cfg_t *cfg)
{
    dns_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->zone = dns_zone_read(cfg->zone);
    self->random = (prng_t){.state = cfg->seed};
    self->hosts = dns_hosts_new();
    assert(self->zone);
    return self;
}

void dns_destroy(dns_t **self_p)
{
    dns_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        ldns_rdf_deep_free(self->zone);
        dns_hosts_destroy(&self->hosts);
        free(self);
    }
}

dns_hosts_t *dns_host_cache(dns_t *self)
{
    return self->hosts;
}

/* ---- selecting instances ---- */

/* Sorting by this rank gives a weighted random order: each position goes to one of the remaining instances with a
 * probability proportional to its weight (Efraimidis and Spirakis). */
static double draw_rank(dns_t *self, uint64_t weight)
{
    enum { MANTISSA_SHIFT = 11 };
    double chance = ((double)(prng_next(&self->random) >> MANTISSA_SHIFT) + 1) * 0x1p-53;
    return -log(chance) / (double)weight;
}

static int by_position(const void *a, const void *b)
{
    const dns_candidate_t *x = a;
    const dns_candidate_t *y = b;
    return x->position < y->position ? -1 : x->position > y->position;
}

/* The order within the answer. */
static int by_rank(const void *a, const void *b)
{
    const dns_candidate_t *x = a;
    const dns_candidate_t *y = b;
    bool is_suspect = x->instance->state == INSTANCE_SET_SUSPECT;
    if (is_suspect != (y->instance->state == INSTANCE_SET_SUSPECT)) {
        return is_suspect ? 1 : -1;
    }
    return x->rank < y->rank ? -1 : x->rank > y->rank;
}

/* Takes the next instance of the selection. Returns false if there is none. */
static bool next_candidate(dns_answer_state_t *self, dns_selection_t *selection,
                           dns_candidate_t *out)
{
    const dns_choice_t *choice = dns_selection_next(selection);
    if (choice) {
        const service_instance_t *instance = directory_entry_instance(choice->entry);
        *out = (dns_candidate_t){.instance = instance,
                                 .address = address_read(instance->value.address),
                                 .rank = draw_rank(self->dns, choice->weight)};
    }
    return choice;
}

/* ---- records ---- */

static bool add(dns_answer_state_t *self, ldns_pkt_section section, ldns_rr *record)
{
    return dns_reply_add(self->reply, section, &record);
}

static size_t ip_bytes(const address_t *address)
{
    return address->kind == ADDRESS_IPV4 ? 4 : sizeof address->ip;
}

static bool is_ip(const address_t *address)
{
    return address->kind == ADDRESS_IPV4 || address->kind == ADDRESS_IPV6;
}

/* Returns the IP addresses that an instance's address stands for. A machine's own name often resolves to a loopback
 * address, which only clients on that machine can use. */
static dns_addresses_t resolve(dns_answer_state_t *self, const address_t *address)
{
    dns_addresses_t found = {.items = {*address}, .count = is_ip(address)};
    if (address->kind != ADDRESS_NAME) {
        return found;
    }
    self->is_pending |=
        !dns_hosts_find(self->dns->hosts, address->host, self->request->now_us, &found);
    size_t kept = 0;
    for (const address_t *item = found.items; item < found.items + found.count; item++) {
        if (!address_is_loopback(slice(item->ip, ip_bytes(item))) ||
            address_is_loopback(self->request->client)) {
            found.items[kept++] = *item;
        }
    }
    found.count = kept;
    return found;
}

static ldns_rr *address_record(const dns_answer_state_t *self, const ldns_rdf *owner,
                               const address_t *address)
{
    bool is_v4 = address->kind == ADDRESS_IPV4;
    ldns_rr *record =
        dns_record(owner, is_v4 ? LDNS_RR_TYPE_A : LDNS_RR_TYPE_AAAA, self->dns->cfg.ttl_s);
    dns_push(record, is_v4 ? LDNS_RDF_TYPE_A : LDNS_RDF_TYPE_AAAA, address->ip, ip_bytes(address));
    return record;
}

static ldns_rdf *host_name(const address_t *address)
{
    char text[DNS_NAME_BYTES_MAX + 1];
    snprintf(text, sizeof text, "%.*s", (int)address->host.len, (const char *)address->host.data);
    return ldns_dname_new_frm_str(text);
}

/* Adds a CNAME. For a service the TTL must be 0: the target is only one of several, and a cached CNAME would also apply
 * to other record types. */
static void add_alias(dns_answer_state_t *self, const address_t *address, uint32_t ttl_s)
{
    ldns_rdf *target = host_name(address);
    if (target) {
        ldns_rr *record = dns_record(self->owner, LDNS_RR_TYPE_CNAME, ttl_s);
        dns_push(record, LDNS_RDF_TYPE_DNAME, ldns_rdf_data(target), ldns_rdf_size(target));
        add(self, LDNS_SECTION_ANSWER, record);
        ldns_rdf_deep_free(target);
    }
}

/* ---- the answer section ---- */

/* The candidates that have been selected for the answer section, in that order. */
typedef struct {
    dns_candidate_t *items;
    size_t count, capacity;
    size_t bytes; /* of their records */
} dns_listing_t;

/* Takes the candidate's record, which is NULL if it has none. Returns false if the answer is full. */
static bool list_record(dns_answer_state_t *self, dns_listing_t *listing,
                        const dns_candidate_t *candidate, ldns_rr *record)
{
    const size_t capacity = dns_reply_capacity(self->reply);
    size_t bytes = record ? dns_answer_bytes(record) : 0;
    if (listing->bytes + bytes > capacity) {
        ldns_rr_free(record);
        self->reply->is_truncated = true;
        return bytes > capacity; /* A record that can never fit must not hide the others. */
    }
    if (record) {
        listing->items =
            xgrow(listing->items, &listing->capacity, listing->count + 1, sizeof *listing->items);
        listing->items[listing->count] = *candidate;
        listing->items[listing->count].position = listing->count;
        listing->items[listing->count++].record = record;
        listing->bytes += bytes;
    }
    return true;
}

static void sort_listing(dns_listing_t *listing, int (*order)(const void *a, const void *b))
{
    if (listing->count) {
        qsort(listing->items, listing->count, sizeof *listing->items, order);
    }
}

/* Adds the listed records in random order. */
static void add_listed(dns_answer_state_t *self, dns_listing_t *listing)
{
    sort_listing(listing, by_rank);
    for (size_t i = 0; i < listing->count; i++) {
        dns_reply_add(self->reply, LDNS_SECTION_ANSWER, &listing->items[i].record);
    }
}

/* Returns the candidate's record for the answer section, or NULL if it has none. */
typedef ldns_rr *make_record_t(const dns_answer_state_t *self, const dns_candidate_t *candidate);

/* Adds records for as many of the first instances as fit. The caller frees the result's items. */
static dns_listing_t add_first(dns_answer_state_t *self, dns_selection_t *selection,
                               make_record_t *make)
{
    dns_listing_t listing = {0};
    dns_candidate_t candidate;
    while (selection->next < LIMIT_DNS_INSTANCES && next_candidate(self, selection, &candidate) &&
           list_record(self, &listing, &candidate, make(self, &candidate))) {
    }
    add_listed(self, &listing);
    return listing;
}

/* ---- A and AAAA ---- */

typedef struct {
    dns_listing_t listing;
    instance_address_kind_t kind; /* that the query asks for */
    bool has_names;
    bool has_ip; /* of either kind */
    size_t left_out;
} address_list_t;

/* Lists the candidate's address. If it is listed already, which only host names can cause, it gets the better rank. */
static void list_address(dns_answer_state_t *self, address_list_t *list,
                         const dns_candidate_t *candidate)
{
    const address_t *address = &candidate->address;
    for (size_t i = 0; list->has_names && i < list->listing.count; i++) {
        dns_candidate_t *listed = &list->listing.items[i];
        if (memcmp(listed->address.ip, address->ip, ip_bytes(address)) == 0) {
            listed->rank = fmin(listed->rank, candidate->rank);
            return;
        }
    }
    if (list->left_out || list->listing.count == LIMIT_DNS_INSTANCES ||
        !list_record(self, &list->listing, candidate, address_record(self, self->owner, address))) {
        list->left_out++;
    }
}

/* Returns one of the instances with a host name, drawn by weight, or NULL. */
static const service_instance_t *draw_alias(dns_t *self, const dns_selection_t *selection)
{
    if (!dns_selection_may_have(selection, ADDRESS_NAME)) {
        return NULL;
    }
    uint64_t total = 0;
    for (size_t i = 0; i < selection->count; i++) {
        const dns_choice_t *choice = &selection->items[i];
        total += choice->entry->address_kind == ADDRESS_NAME ? choice->weight : 0;
    }
    uint64_t left = total ? prng_next(&self->random) % total : 0;
    for (const dns_choice_t *choice = selection->items; total; choice++) {
        uint64_t weight = choice->entry->address_kind == ADDRESS_NAME ? choice->weight : 0;
        if (left < weight) {
            return directory_entry_instance(choice->entry);
        }
        left -= weight;
    }
    return NULL;
}

/* Once the answer is full, a host name can still add its weight to a listed address. */
static bool needs_more(const address_list_t *list)
{
    return list->listing.count + list->left_out < LIMIT_DNS_INSTANCES &&
           (list->has_names || !list->left_out);
}

/* If no IP address is known, falls back to a CNAME, which the client's resolver may be able to follow. */
static void add_addresses(dns_answer_state_t *self, dns_selection_t *selection)
{
    const bool is_v4 = self->type == LDNS_RR_TYPE_A;
    address_list_t list = {.kind = is_v4 ? ADDRESS_IPV4 : ADDRESS_IPV6};
    list.has_ip = dns_selection_drop(selection, is_v4 ? ADDRESS_IPV6 : ADDRESS_IPV4) > 0;
    const service_instance_t *alias = draw_alias(self->dns, selection);
    list.has_names = alias != NULL;
    dns_selection_drop(selection, ADDRESS_UNUSABLE);
    selection->merges_addresses = true;
    size_t names = 0;
    dns_candidate_t candidate;
    while (needs_more(&list) && next_candidate(self, selection, &candidate)) {
        if (candidate.address.kind == ADDRESS_NAME && ++names == LIMIT_DNS_INSTANCES) {
            dns_selection_drop(selection, ADDRESS_NAME); /* One query must not flush the cache. */
        }
        const dns_addresses_t found = resolve(self, &candidate.address);
        list.has_ip |= found.count > 0;
        for (size_t i = 0; i < found.count; i++) {
            candidate.address = found.items[i];
            if (candidate.address.kind == list.kind) {
                list_address(self, &list, &candidate);
            }
        }
    }
    if (alias && !list.has_ip) {
        const address_t address = address_read(alias->value.address);
        add_alias(self, &address, 0);
    }
    add_listed(self, &list.listing);
    free(list.listing.items);
}

/* ---- SRV ---- */

static uint32_t max_weight(const dns_selection_t *selection)
{
    uint64_t weight = 0;
    for (size_t i = 0; i < selection->count; i++) {
        weight = selection->items[i].weight > weight ? selection->items[i].weight : weight;
    }
    return (uint32_t)weight;
}

/* SRV weights have 16 bits. If the largest weight needs more, all are scaled down. */
static uint32_t scale(uint32_t weight, uint32_t max)
{
    uint32_t scaled = max > WEIGHT_MAX ? (uint32_t)((uint64_t)weight * WEIGHT_MAX / max) : weight;
    return scaled ? scaled : 1;
}

static ldns_rdf *target_of(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    return candidate->address.kind == ADDRESS_NAME
               ? host_name(&candidate->address)
               : dns_name_of(self->request->directory, &self->name, candidate->instance,
                             &candidate->address);
}

static ldns_rr *make_srv(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    ldns_rdf *target = target_of(self, candidate);
    if (!target) {
        return NULL;
    }
    ldns_rr *record = dns_record(self->owner, LDNS_RR_TYPE_SRV, self->dns->cfg.ttl_s);
    dns_push_number(record,
                    candidate->instance->state == INSTANCE_SET_SUSPECT ? PRIORITY_SUSPECT : 0, 2);
    dns_push_number(record, scale(candidate->instance->value.weight, self->weight_max), 2);
    dns_push_number(record, candidate->address.port, 2);
    ldns_rr_push_rdf(record, target);
    return record;
}

/* The targets' addresses follow as far as they fit, in the order of selection. */
static void add_srv(dns_answer_state_t *self, dns_selection_t *selection)
{
    self->weight_max = max_weight(selection);
    dns_listing_t listing = add_first(self, selection, make_srv);
    sort_listing(&listing, by_position);
    for (size_t i = 0; i < listing.count && !self->reply->is_full; i++) {
        const dns_addresses_t found = resolve(self, &listing.items[i].address);
        ldns_rdf *target = target_of(self, &listing.items[i]);
        for (size_t j = 0; j < found.count; j++) {
            add(self, LDNS_SECTION_ADDITIONAL, address_record(self, target, &found.items[j]));
        }
        ldns_rdf_deep_free(target);
    }
    free(listing.items);
}

/* ---- TXT ---- */

static ldns_rr *make_text(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    return dns_txt_record(self->owner, candidate->instance, self->dns->cfg.ttl_s);
}

/* ---- by name and type ---- */

static void add_selection(dns_answer_state_t *self, dns_selection_t *selection)
{
    if (self->type == LDNS_RR_TYPE_SRV) {
        add_srv(self, selection);
    } else if (self->name.is_only_srv) {
        /* the _service._tcp form has only SRV records */
    } else if (self->type == LDNS_RR_TYPE_TXT) {
        free(add_first(self, selection, make_text).items);
    } else if (self->type == LDNS_RR_TYPE_A || self->type == LDNS_RR_TYPE_AAAA) {
        add_addresses(self, selection);
    }
}

static void add_service(dns_answer_state_t *self)
{
    const dns_criteria_t criteria = {.filter = &self->name.filter,
                                     .client_hash = hash_slice_stable(self->request->client),
                                     .is_srv = self->type == LDNS_RR_TYPE_SRV,
                                     .needs_no_address = self->type == LDNS_RR_TYPE_TXT};
    dns_selection_t selection = dns_select(self->name.service, &criteria);
    add_selection(self, &selection);
    dns_selection_deinit(&selection);
}

/* An instance resolves in any state and with any weight. */
static void add_instance(dns_answer_state_t *self)
{
    const directory_service_t *service = self->name.service;
    const dns_candidate_t candidate = {.instance = self->name.instance,
                                       .address = address_read(self->name.instance->value.address)};
    const directory_entry_t *entry =
        &service->entries[directory_find_instance(service, slice_str(candidate.instance->name))];
    if (candidate.address.kind == ADDRESS_NAME && resolve(self, &candidate.address).count == 0) {
        add_alias(self, &candidate.address, self->dns->cfg.ttl_s);
    } else if (self->type == LDNS_RR_TYPE_TXT) {
        add(self, LDNS_SECTION_ANSWER, make_text(self, &candidate));
    } else if (self->type != LDNS_RR_TYPE_SRV || dns_has_srv_target(entry)) {
        dns_selection_t selection = dns_select_one(entry);
        add_selection(self, &selection);
        dns_selection_deinit(&selection);
    }
}

static void add_authority(dns_answer_state_t *self, ldns_pkt_section section)
{
    add(self, section, dns_soa_record(self->dns->zone, self->dns->cfg.ttl_s));
}

static int add_answers(dns_answer_state_t *self)
{
    self->name = dns_name_find(self->request->directory, self->dns->zone, self->owner);
    switch (self->name.kind) {
    case DNS_OUT_OF_ZONE: return LDNS_RCODE_REFUSED;
    case DNS_MISSING: add_authority(self, LDNS_SECTION_AUTHORITY); return LDNS_RCODE_NXDOMAIN;
    case DNS_EMPTY_NON_TERMINAL: break;
    case DNS_APEX:
        if (self->type == LDNS_RR_TYPE_SOA) {
            add_authority(self, LDNS_SECTION_ANSWER);
        }
        break;
    case DNS_SERVICE:
    case DNS_INSTANCE:
        if (self->type == LDNS_RR_TYPE_ANY) {
            add(self, LDNS_SECTION_ANSWER, dns_any_record(self->owner, self->dns->cfg.ttl_s));
        } else if (self->name.kind == DNS_SERVICE) {
            add_service(self);
        } else if (dns_filter_matches(&self->name.filter, &self->name.instance->value)) {
            add_instance(self);
        }
        break;
    }
    if (self->reply->counts[1] == 0 && !self->reply->is_truncated) {
        add_authority(self, LDNS_SECTION_AUTHORITY);
    }
    return LDNS_RCODE_NOERROR;
}

/* ---- messages ---- */

static bool is_transfer(const ldns_rr *question)
{
    ldns_rr_type type = ldns_rr_get_type(question);
    return type == LDNS_RR_TYPE_AXFR || type == LDNS_RR_TYPE_IXFR;
}

static int answer_question(dns_t *self, const dns_request_t *request, const dns_query_t *query,
                           dns_reply_t *reply)
{
    if (query->rcode) {
        return query->rcode;
    }
    if (request->is_refused || ldns_rr_get_class(query->question) != LDNS_RR_CLASS_IN ||
        is_transfer(query->question)) {
        return LDNS_RCODE_REFUSED;
    }
    if (!request->directory) {
        return LDNS_RCODE_SERVFAIL; /* resolvers then try another member */
    }
    if (request->must_truncate) {
        reply->is_truncated = true;
        return LDNS_RCODE_NOERROR;
    }
    dns_answer_state_t answer = {.dns = self,
                                 .request = request,
                                 .owner = ldns_rr_owner(query->question),
                                 .type = ldns_rr_get_type(query->question),
                                 .reply = reply};
    int rcode = add_answers(&answer);
    return answer.is_pending && request->may_wait ? MUST_WAIT : rcode;
}

static void count(const dns_t *self, int rcode, bool is_truncated)
{
    metric_t metric = rcode == LDNS_RCODE_NOERROR    ? METRIC_DNS_NOERROR
                      : rcode == LDNS_RCODE_NXDOMAIN ? METRIC_DNS_NXDOMAIN
                      : rcode == LDNS_RCODE_REFUSED  ? METRIC_DNS_REFUSED
                      : rcode == LDNS_RCODE_SERVFAIL ? METRIC_DNS_SERVFAIL
                                                     : METRIC_DNS_MALFORMED;
    metrics_add(self->cfg.metrics, metric, 1);
    metrics_add(self->cfg.metrics, METRIC_DNS_TRUNCATED, is_truncated);
}

/* Returns the largest response that the client accepts (RFC 6891, section 6.2.3). */
static size_t response_limit(const dns_request_t *request, const dns_query_t *query)
{
    if (request->transport == DNS_TCP) {
        return LDNS_MAX_PACKETLEN;
    }
    size_t capacity = query->edns_bytes < LIMIT_DNS_DATAGRAM_BYTES
                          ? query->edns_bytes
                          : (size_t)LIMIT_DNS_DATAGRAM_BYTES;
    return capacity > DNS_PLAIN_BYTES ? capacity : (size_t)DNS_PLAIN_BYTES;
}

bool dns_answer(dns_t *self, const dns_request_t *request, buf_t *out)
{
    dns_query_t query;
    dns_reply_t reply;
    if (!dns_query_read(request->message, &query)) {
        return true;
    }
    size_t capacity = response_limit(request, &query);
    bool is_budget_tight = request->budget_bytes > 0 && request->budget_bytes < capacity;
    dns_reply_begin(&reply, &query, is_budget_tight ? request->budget_bytes : capacity);
    int rcode = answer_question(self, request, &query, &reply);
    if (is_budget_tight && reply.is_truncated) {
        /* Clients such as HAProxy would take a smaller subset to mean that instances are gone. */
        dns_reply_deinit(&reply);
        dns_reply_begin(&reply, &query, capacity);
        reply.is_truncated = true;
    }
    if (rcode != MUST_WAIT) {
        /* TC tells the client to retry over TCP, so it is never set there. */
        bool is_truncated = reply.is_truncated && request->transport == DNS_UDP;
        slice_t message = dns_reply_end(&reply, &query, rcode, is_truncated);
        buf_append(out, message.data, message.len);
        count(self, rcode, is_truncated);
    }
    dns_reply_deinit(&reply);
    dns_query_deinit(&query);
    return rcode != MUST_WAIT;
}
