/* dns_names: maps DNS names to services and instances, and back. Pure.
 *
 *     resize.service.quoral           the service "resize" in the zone "quoral"
 *     _resize._tcp.service.quoral     the same service, for SRV queries (RFC 2782)
 *     web-1.resize.service.quoral     its instance "web-1"
 *     10-0-0-7.resize.service.quoral  the instance at this address, if its own name is not valid in DNS
 *     resize.service.version-2.filter.quoral   the service, with conditions (dns_filter.h)
 *
 * An instance resolves in any state, because a client may have just received its name in an SRV record. Names may
 * contain dots: "v1.api.service.quoral" is the service "v1.api" if that exists, and otherwise the instance "v1" of
 * "api". */
#pragma once

#include <ldns/ldns.h>

#include "actors/gateway/discovery/directory.h"
#include "actors/gateway/discovery/dns_filter.h"
#include "messages/services/address.h"

enum { DNS_NAME_BYTES_MAX = 255, DNS_ADDRESS_LABEL_BYTES = 33 };

/* Returns the zone's name in lower-case wire format, or NULL if it is invalid. The caller frees the result. */
ldns_rdf *dns_zone_read(const char *text);

typedef enum {
    DNS_OUT_OF_ZONE, /* outside our zone */
    DNS_MISSING,
    DNS_EMPTY_NON_TERMINAL, /* has no records, but names exist under it (RFC 8020) */
    DNS_APEX,               /* the zone itself */
    DNS_SERVICE,
    DNS_INSTANCE
} dns_kind_t;

typedef struct {
    dns_kind_t kind;
    const directory_service_t *service;
    const service_instance_t *instance; /* set for DNS_INSTANCE */
    bool is_only_srv;                   /* the query used the _service._tcp form */
    uint8_t
        base[DNS_NAME_BYTES_MAX]; /* the service's domain, in lower case and without conditions */
    size_t base_bytes;
    dns_filter_t filter;
} dns_name_t;

dns_name_t dns_name_find(const directory_t *directory, const ldns_rdf *zone, const ldns_rdf *name);

/* Returns the domain name of an instance that has an IP address, or NULL if it would be too long. The caller frees the
 * result. */
ldns_rdf *dns_name_of(const directory_t *directory, const dns_name_t *service,
                      const service_instance_t *instance, const address_t *address);
/* Writes "10-0-0-7" for an IPv4 address, 32 hexadecimal digits for an IPv6 address, and "" otherwise. */
void dns_address_label(const address_t *address, char out[DNS_ADDRESS_LABEL_BYTES]);
