#include "actors/gateway/discovery/dns.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/dns_names.h"
#include "actors/gateway/discovery/dns_records.h"
#include "actors/gateway/discovery/dns_reply.h"
#include "base/containers/table.h"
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
    uint64_t client_hash;
    uint32_t weight_max; /* of the instances in an SRV answer */
} dns_answer_state_t;

/* An instance that may appear in the answer. */
typedef struct {
    const service_instance_t *instance;
    address_t address;
    uint64_t score;  /* fixed for each client; smaller ones are selected first */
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
static double draw_rank(dns_t *self, const service_instance_t *instance)
{
    enum { MANTISSA_SHIFT = 11 };
    double chance = ((double)(prng_next(&self->random) >> MANTISSA_SHIFT) + 1) * 0x1p-53;
    return -log(chance) / instance->value.weight;
}

/* Rendezvous hashing. All members must order the instances alike for a given client, so this score and client_hash
 * deliberately use hash_slice_stable, not the keyed hash_slice. They index no table, so chosen collisions do no harm.
 * Weights are left out because they already apply within the answer. */
static uint64_t score_of(const dns_answer_state_t *self, const service_instance_t *instance)
{
    return hash_u64(self->client_hash ^ hash_slice_stable(slice_str(instance->name)));
}

/* The order of selection: ready instances first, then by score. */
static int by_score(const void *a, const void *b)
{
    const dns_candidate_t *x = a;
    const dns_candidate_t *y = b;
    if (x->instance->state != y->instance->state) {
        return x->instance->state == INSTANCE_SET_SUSPECT ? 1 : -1;
    }
    if (x->score != y->score) {
        return x->score < y->score ? -1 : 1;
    }
    return strcmp(x->instance->name, y->instance->name);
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

/* Returns the instances that may be offered, in the order of selection. */
static dns_candidate_t *collect(dns_answer_state_t *self, size_t *count)
{
    const directory_service_t *service = self->name.service;
    dns_candidate_t *candidates = xcalloc(directory_instance_count(service), sizeof *candidates);
    *count = 0;
    for (size_t i = 0; i < directory_instance_count(service); i++) {
        const service_instance_t *instance = directory_instance_at(service, i);
        bool is_candidate =
            instance->state == INSTANCE_SET_READY || instance->state == INSTANCE_SET_SUSPECT;
        if (is_candidate && instance->value.weight > 0 &&
            dns_filter_matches(&self->name.filter, &instance->value)) {
            candidates[(*count)++] =
                (dns_candidate_t){.instance = instance,
                                  .address = address_read(instance->value.address),
                                  .score = score_of(self, instance),
                                  .rank = draw_rank(self->dns, instance)};
        }
    }
    qsort(candidates, *count, sizeof *candidates, by_score);
    return candidates;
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

/* Returns true if a record of the queried type can represent the instance. */
static bool is_wanted(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    switch (self->type) {
    case LDNS_RR_TYPE_A: return candidate->address.kind == ADDRESS_IPV4;
    case LDNS_RR_TYPE_AAAA: return candidate->address.kind == ADDRESS_IPV6;
    case LDNS_RR_TYPE_SRV:
        return candidate->address.port && candidate->address.kind != ADDRESS_UNUSABLE;
    default: return true;
    }
}

/* Moves the wanted candidates to the front and returns their number. */
static size_t keep_wanted(const dns_answer_state_t *self, dns_candidate_t *candidates, size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (is_wanted(self, &candidates[i])) {
            candidates[kept++] = candidates[i];
        }
    }
    return kept;
}

/* Moves the candidates of the preferred zone to the front and returns their number, unless the zone has nothing to
 * offer, or only suspects while another zone has a ready instance. Other zones are omitted rather than given a lower
 * priority, because A records have none. */
static size_t keep_preferred(const dns_answer_state_t *self, dns_candidate_t *candidates,
                             size_t count)
{
    const dns_filter_t *filter = &self->name.filter;
    bool has_preferred = false;
    for (size_t i = 0; i < count && !has_preferred; i++) {
        const service_instance_t *instance = candidates[i].instance;
        has_preferred =
            instance->state == candidates[0].instance->state &&
            (self->type == LDNS_RR_TYPE_TXT || candidates[i].address.kind != ADDRESS_UNUSABLE) &&
            dns_filter_prefers(filter, &instance->value);
    }
    size_t kept = 0;
    for (size_t i = 0; has_preferred && i < count; i++) {
        if (dns_filter_prefers(filter, &candidates[i].instance->value)) {
            candidates[kept++] = candidates[i];
        }
    }
    return has_preferred ? kept : count;
}

/* Returns how many leading candidates to use for record types without a priority: the ready ones, or the suspects if
 * none is ready. */
static size_t count_best(const dns_candidate_t *candidates, size_t count)
{
    size_t best = 0;
    while (best < count && candidates[best].instance->state == candidates[0].instance->state) {
        best++;
    }
    return best;
}

/* Returns the candidate's record for the answer section, or NULL if it has none. */
typedef ldns_rr *make_record_t(const dns_answer_state_t *self, const dns_candidate_t *candidate);

/* Adds records for as many of the first candidates as fit, in random order. Moves those candidates to the front, in the
 * order of selection, and returns their number. */
static size_t add_candidates(dns_answer_state_t *self, dns_candidate_t *candidates, size_t count,
                             make_record_t *make)
{
    const size_t capacity = dns_reply_capacity(self->reply);
    size_t used = 0;
    size_t selected = 0;
    for (size_t i = 0; i < count && i < LIMIT_DNS_INSTANCES; i++) {
        ldns_rr *record = make(self, &candidates[i]);
        size_t bytes = record ? dns_answer_bytes(record) : 0;
        if (used + bytes > capacity) {
            ldns_rr_free(record);
            self->reply->is_truncated = true;
            if (bytes <= capacity) { /* A record that can never fit must not hide the others. */
                break;
            }
        } else if (record) {
            used += bytes;
            candidates[selected] = candidates[i];
            candidates[selected++].record = record;
        }
    }
    qsort(candidates, selected, sizeof *candidates, by_rank);
    for (size_t i = 0; i < selected; i++) {
        dns_reply_add(self->reply, LDNS_SECTION_ANSWER, &candidates[i].record);
    }
    qsort(candidates, selected, sizeof *candidates, by_score);
    return selected;
}

/* ---- A and AAAA ---- */

/* Appends the candidate, unless one with its address is listed, which gets the better rank. Returns the new count. */
static size_t merge_address(dns_candidate_t *listed, size_t count, const dns_candidate_t *candidate)
{
    const address_t *address = &candidate->address;
    for (size_t i = 0; i < count; i++) {
        if (memcmp(listed[i].address.ip, address->ip, ip_bytes(address)) == 0) {
            listed[i].rank = fmin(listed[i].rank, candidate->rank);
            return count;
        }
    }
    listed[count] = *candidate;
    return count + 1;
}

static ldns_rr *make_address(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    return address_record(self, self->owner, &candidate->address);
}

/* If no IP address is known, falls back to a CNAME, which the client's resolver may be able to follow. */
static void add_addresses(dns_answer_state_t *self, const dns_candidate_t *candidates, size_t count)
{
    dns_candidate_t *listed = xmalloc(LIMIT_DNS_INSTANCES * sizeof *listed);
    size_t listed_count = 0;
    size_t names = 0;
    const dns_candidate_t *alias = NULL;
    bool has_ip = false;
    for (size_t i = 0; i < count && listed_count < LIMIT_DNS_INSTANCES; i++) {
        dns_candidate_t candidate = candidates[i];
        if (candidate.address.kind == ADDRESS_NAME) {
            alias = !alias || candidate.rank < alias->rank ? &candidates[i] : alias;
            if (++names > LIMIT_DNS_INSTANCES) { /* One query must not flush the cache. */
                continue;
            }
        }
        const dns_addresses_t found = resolve(self, &candidate.address);
        has_ip |= found.count > 0;
        for (size_t j = 0; j < found.count && listed_count < LIMIT_DNS_INSTANCES; j++) {
            candidate.address = found.items[j];
            if (is_wanted(self, &candidate)) {
                listed_count = merge_address(listed, listed_count, &candidate);
            }
        }
    }
    if (alias && !has_ip) {
        add_alias(self, &alias->address, 0);
    }
    add_candidates(self, listed, listed_count, make_address);
    free(listed);
}

/* ---- SRV ---- */

static uint32_t max_weight(const dns_candidate_t *candidates, size_t count)
{
    uint32_t weight = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t own = candidates[i].instance->value.weight;
        weight = own > weight ? own : weight;
    }
    return weight;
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
static void add_srv(dns_answer_state_t *self, dns_candidate_t *candidates, size_t count)
{
    self->weight_max = max_weight(candidates, count);
    count = add_candidates(self, candidates, count, make_srv);
    for (size_t i = 0; i < count && !self->reply->is_full; i++) {
        const dns_addresses_t found = resolve(self, &candidates[i].address);
        ldns_rdf *target = target_of(self, &candidates[i]);
        for (size_t j = 0; j < found.count; j++) {
            add(self, LDNS_SECTION_ADDITIONAL, address_record(self, target, &found.items[j]));
        }
        ldns_rdf_deep_free(target);
    }
}

/* ---- TXT ---- */

static ldns_rr *make_text(const dns_answer_state_t *self, const dns_candidate_t *candidate)
{
    return dns_txt_record(self->owner, candidate->instance, self->dns->cfg.ttl_s);
}

/* ---- by name and type ---- */

static void add_service(dns_answer_state_t *self)
{
    size_t count = 0;
    dns_candidate_t *candidates = collect(self, &count);
    count = self->type == LDNS_RR_TYPE_SRV ? keep_wanted(self, candidates, count) : count;
    count = keep_preferred(self, candidates, count);
    if (self->type == LDNS_RR_TYPE_SRV) {
        add_srv(self, candidates, count);
    } else if (self->name.is_only_srv) {
        /* the _service._tcp form has only SRV records */
    } else if (self->type == LDNS_RR_TYPE_TXT) {
        add_candidates(self, candidates, count_best(candidates, count), make_text);
    } else if (self->type == LDNS_RR_TYPE_A || self->type == LDNS_RR_TYPE_AAAA) {
        add_addresses(self, candidates, count_best(candidates, count));
    }
    free(candidates);
}

static void add_instance(dns_answer_state_t *self)
{
    const service_instance_t *instance = self->name.instance;
    dns_candidate_t candidate = {.instance = instance,
                                 .address = address_read(instance->value.address)};
    if (candidate.address.kind == ADDRESS_NAME && resolve(self, &candidate.address).count == 0) {
        add_alias(self, &candidate.address, self->dns->cfg.ttl_s);
    } else if (self->type == LDNS_RR_TYPE_TXT) {
        add(self, LDNS_SECTION_ANSWER, make_text(self, &candidate));
    } else if (self->type == LDNS_RR_TYPE_SRV) {
        add_srv(self, &candidate, keep_wanted(self, &candidate, 1));
    } else if (self->type == LDNS_RR_TYPE_A || self->type == LDNS_RR_TYPE_AAAA) {
        add_addresses(self, &candidate, 1);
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
                                 .reply = reply,
                                 .client_hash = hash_slice_stable(request->client)};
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
