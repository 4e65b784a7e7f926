#include "actors/gateway/discovery/dns_records.h"

#include <stdio.h>

enum { TEXT_BYTES_MAX = 255 };

static void push_text(ldns_rr *record, const char *name, const char *value)
{
    uint8_t bytes[TEXT_BYTES_MAX + 2];
    int len = snprintf((char *)bytes + 1, sizeof bytes - 1, "%s=%s", name, value);
    if (len <= TEXT_BYTES_MAX) { /* omit a long pair, because truncating would change its value */
        bytes[0] = (uint8_t)len;
        dns_push(record, LDNS_RDF_TYPE_STR, bytes, (size_t)len + 1);
    }
}

/* The instance's name and address come first, which makes the records of different instances distinct. */
ldns_rr *dns_txt_record(const ldns_rdf *owner, const service_instance_t *instance, uint32_t ttl_s)
{
    ldns_rr *record = dns_record(owner, LDNS_RR_TYPE_TXT, ttl_s);
    push_text(record, "instance", instance->name);
    push_text(record, "address", instance->value.address);
    for (size_t i = 0; i < instance->value.metadata_n; i++) {
        push_text(record, instance->value.metadata[i].name, instance->value.metadata[i].value);
    }
    if (ldns_rr_rd_count(record) == 0) {
        dns_push(record, LDNS_RDF_TYPE_STR, "", 1);
    }
    return record;
}

ldns_rr *dns_soa_record(const ldns_rdf *zone, uint32_t ttl_s)
{
    enum { SERIAL = 1, REFRESH = 3600, RETRY = 600, EXPIRE = 86400 };
    ldns_rr *record = dns_record(zone, LDNS_RR_TYPE_SOA, ttl_s);
    const uint32_t numbers[] = {SERIAL, REFRESH, RETRY, EXPIRE, ttl_s};
    for (int i = 0; i < 2; i++) { /* MNAME and RNAME */
        dns_push(record, LDNS_RDF_TYPE_DNAME, ldns_rdf_data(zone), ldns_rdf_size(zone));
    }
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        dns_push_number(record, numbers[i], 4);
    }
    return record;
}

ldns_rr *dns_any_record(const ldns_rdf *owner, uint32_t ttl_s)
{
    static const char text[] = "\x07"
                               "RFC8482";
    ldns_rr *record = dns_record(owner, LDNS_RR_TYPE_HINFO, ttl_s);
    dns_push(record, LDNS_RDF_TYPE_STR, text, sizeof text - 1);
    dns_push(record, LDNS_RDF_TYPE_STR, "", 1);
    return record;
}
