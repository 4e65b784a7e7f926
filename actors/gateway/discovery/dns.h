/* dns: answers DNS queries for services. Takes the bytes of a query and produces those of the response. Pure.
 *
 *     A, AAAA   the addresses of the ready instances, in weighted random order
 *     SRV       their ports, weights and names; suspects follow with priority 1
 *     TXT       each instance's metadata, as name=value
 *
 * If no instance is ready, answers list the suspects (messages/services/instance_set.h). Instances with weight 0 are
 * never listed.
 *
 * An instance that registers a host name is listed with that host's addresses (dns_hosts.h), because dnsmasq, nginx
 * and HAProxy do not follow a name into another zone.
 *
 * If not all instances fit into an answer, the client's address selects a subset. A client gets the same subset from
 * every member each time, and different clients get different ones. Only the order within the answer is random. */
#pragma once

#include "actors/gateway/discovery/directory.h"
#include "actors/gateway/discovery/dns_hosts.h"
#include "actors/runtime/metrics.h"

typedef struct dns dns_t;

typedef struct {
    const char *zone; /* must satisfy dns_zone_is_valid */
    uint32_t ttl_s;   /* of all answers, including negative ones */
    uint64_t seed;
    metrics_t *metrics;
} dns_cfg_t;

bool dns_zone_is_valid(const char *text);

dns_t *dns_new(const dns_cfg_t *cfg);
void dns_destroy(dns_t **self_p);
/* Returns the cache of host names. The caller runs its lookups. */
dns_hosts_t *dns_host_cache(dns_t *self);

typedef enum { DNS_UDP, DNS_TCP } dns_transport_t;

typedef struct {
    slice_t message;
    slice_t client; /* the client's IP address, 4 or 16 bytes */
    dns_transport_t transport;
    const directory_t *directory; /* NULL = not loaded: respond with SERVFAIL */
    bool is_refused;              /* respond with REFUSED */
    bool must_truncate;           /* respond only with TC, so that the client uses TCP */
    /* A larger response is replaced by an empty one with TC. At least 512, or 0 for no limit. */
    size_t budget_bytes;
    uint64_t now_us;
    bool may_wait; /* for the lookup of a host name */
} dns_request_t;

/* Appends the response to `out`. Appends nothing if the message must be ignored. Returns false, and appends
 * nothing, if the request must be repeated later because it waits for a lookup. */
bool dns_answer(dns_t *self, const dns_request_t *request, buf_t *out);
