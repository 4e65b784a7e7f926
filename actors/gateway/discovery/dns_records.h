/* dns_records: builds the DNS records that describe an instance or the zone. Pure. The caller owns each result. */
#pragma once

#include "actors/gateway/discovery/directory.h"
#include "actors/gateway/discovery/dns_reply.h"

ldns_rr *dns_txt_record(const ldns_rdf *owner, const service_instance_t *instance, uint32_t ttl_s);
/* `ttl_s` is also the TTL for negative caching (RFC 2308). */
ldns_rr *dns_soa_record(const ldns_rdf *zone, uint32_t ttl_s);
/* Returns the minimal HINFO record that answers an ANY query (RFC 8482). */
ldns_rr *dns_any_record(const ldns_rdf *owner, uint32_t ttl_s);
