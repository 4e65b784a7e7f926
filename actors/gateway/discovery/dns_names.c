#include "actors/gateway/discovery/dns_names.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

enum { LABELS_MAX = 128 };

/* ---- labels ---- */

/* Stores the offset of each label except the root, and returns their number. ldns must have validated the name. */
static size_t split(const uint8_t *name, uint8_t at[LABELS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; name[i]; i += name[i] + 1u) {
        at[count++] = (uint8_t)i;
    }
    return count;
}

static bool label_is(const uint8_t *label, const char *text)
{
    return *label == strlen(text) && memcmp(label + 1, text, *label) == 0;
}

/* Joins the labels in [from, to) with dots. */
static void join(const uint8_t *name, const uint8_t *at, size_t from, size_t to,
                 char out[DNS_NAME_BYTES_MAX + 1])
{
    size_t len = 0;
    for (size_t i = from; i < to; i++) {
        const uint8_t *label = name + at[i];
        memcpy(out + len, label + 1, *label);
        len += *label;
        out[len++] = '.';
    }
    out[len ? len - 1 : 0] = '\0';
}

ldns_rdf *dns_zone_read(const char *text)
{
    size_t len = strlen(text);
    len -= len > 0 && text[len - 1] == '.';
    ldns_rdf *zone = address_is_host_name(slice(text, len)) ? ldns_dname_new_frm_str(text) : NULL;
    if (zone) {
        ldns_dname2canonical(zone);
    }
    return zone;
}

/* ---- instances ---- */

void dns_address_label(const address_t *address, char out[DNS_ADDRESS_LABEL_BYTES])
{
    const uint8_t *ip = address->ip;
    *out = '\0';
    if (address->kind == ADDRESS_IPV4) {
        snprintf(out, DNS_ADDRESS_LABEL_BYTES, "%u-%u-%u-%u", ip[0], ip[1], ip[2], ip[3]);
    }
    for (size_t i = 0; address->kind == ADDRESS_IPV6 && i < sizeof address->ip; i++) {
        snprintf(out + 2 * i, DNS_ADDRESS_LABEL_BYTES - 2 * i, "%02x", ip[i]);
    }
}

/* The inverse of dns_address_label. Returns an unusable address if the label is not one of those. */
static address_t read_address_label(const char *label)
{
    enum { GROUP_DIGITS = 4, IPV6_DIGITS = DNS_ADDRESS_LABEL_BYTES - 1 };
    char text[2 * DNS_ADDRESS_LABEL_BYTES] = "";
    size_t len = strlen(label);
    for (size_t i = 0, at = 0; len <= IPV6_DIGITS && i < len; i++) {
        if (len == IPV6_DIGITS && i > 0 && i % GROUP_DIGITS == 0) {
            text[at++] = ':';
        }
        text[at++] = (char)(label[i] == '-' ? '.' : label[i]);
    }
    address_t address = address_read(text);
    address.host = slice(NULL, 0);
    char written[DNS_ADDRESS_LABEL_BYTES];
    dns_address_label(&address, written);
    return *written && strcmp(written, label) == 0 ? address : (address_t){0};
}

/* Finds an instance by name, or else by address label. `name` must be in lower case. Returns NULL if there is none. */
static const service_instance_t *find_instance(const directory_service_t *service, const char *name)
{
    size_t exact = directory_find_instance(service, slice_str(name));
    if (exact < directory_instance_count(service)) {
        return directory_instance_at(service, exact);
    }
    const address_t address = read_address_label(name);
    const uint64_t hash = address_ip_hash(&address);
    const service_instance_t *found = NULL;
    for (size_t i = 0; i < service->entries_n; i++) {
        const directory_entry_t *entry = &service->entries[i];
        if (entry->has_capitals && strcasecmp(directory_entry_instance(entry)->name, name) == 0) {
            return directory_entry_instance(entry);
        }
        if (entry->address_hash == hash && hash && !found) {
            found = directory_entry_instance(entry);
        }
    }
    return found;
}

/* ---- resolving names ---- */

static bool is_under(const char *name, const char *domain)
{
    size_t len = strlen(name);
    size_t domain_len = strlen(domain);
    return len > domain_len && name[len - domain_len - 1] == '.' &&
           strcasecmp(name + len - domain_len, domain) == 0;
}

static bool has_service_under(const directory_t *directory, const char *domain)
{
    for (size_t i = 0; i < directory_size(directory); i++) {
        if (is_under(directory_at(directory, i)->name, domain)) {
            return true;
        }
    }
    return false;
}

static bool has_instance_under(const directory_service_t *service, const char *domain)
{
    for (size_t i = 0; i < service->entries_n; i++) {
        if (service->entries[i].has_dots &&
            is_under(directory_instance_at(service, i)->name, domain)) {
            return true;
        }
    }
    return false;
}

typedef struct {
    dns_kind_t kind;
    const directory_service_t *service;
    const service_instance_t *instance;
    size_t service_at; /* offset of the service's name in the text */
} dns_match_t;

/* Resolves text such as "v1.api" to a service or an instance. The longest matching service name wins. */
static dns_match_t look_up(const directory_t *directory, const char *text)
{
    char instance[DNS_NAME_BYTES_MAX + 1];
    dns_match_t match = {.kind = DNS_MISSING};
    const char *next = NULL;
    for (const char *at = text; at; at = next ? next + 1 : NULL) {
        next = strchr(at, '.');
        const directory_service_t *service = directory_find_any_case(directory, at);
        if (service && at == text) {
            return (dns_match_t){.kind = DNS_SERVICE, .service = service};
        }
        if (service) {
            snprintf(instance, sizeof instance, "%.*s", (int)(at - text - 1), text);
            match.instance = find_instance(service, instance);
        }
        if (match.instance) {
            return (dns_match_t){.kind = DNS_INSTANCE,
                                 .service = service,
                                 .instance = match.instance,
                                 .service_at = (size_t)(at - text)};
        }
        if (service && has_instance_under(service, instance)) {
            match.kind = DNS_EMPTY_NON_TERMINAL;
        }
    }
    if (has_service_under(directory, text)) {
        match.kind = DNS_EMPTY_NON_TERMINAL;
    }
    return match;
}

/* Returns true if the name ends with the zone's labels. */
static bool is_in_zone(slice_t name, const uint8_t *at, size_t count, const ldns_rdf *zone)
{
    size_t labels = ldns_dname_label_count(zone);
    return count >= labels &&
           slice_equal(slice_skip(name, count == labels ? 0 : at[count - labels]),
                       slice(ldns_rdf_data(zone), ldns_rdf_size(zone)));
}

/* Sets self->base to the labels in [from, to), without a leading underscore, followed by "service" and the zone. That
 * is never longer than the name. */
static void set_base(dns_name_t *self, const uint8_t *name, const uint8_t *at, size_t from,
                     size_t to, const ldns_rdf *zone, bool has_underscore)
{
    const slice_t service = slice_str("\7service");
    size_t skip = has_underscore ? 1 : 0;
    const uint8_t *first = name + at[from];
    size_t head = (size_t)(name + at[to] - first) - skip;
    memcpy(self->base, first + skip, head);
    self->base[0] = (uint8_t)(*first - skip);
    memcpy(self->base + head, service.data, service.len);
    memcpy(self->base + head + service.len, ldns_rdf_data(zone), ldns_rdf_size(zone));
    self->base_bytes = head + service.len + ldns_rdf_size(zone);
}

/* Resolves the labels before "service", which is label `to`. */
static void find_in_services(dns_name_t *self, const directory_t *directory, const ldns_rdf *zone,
                             const uint8_t *name, const uint8_t *at, size_t to)
{
    char text[DNS_NAME_BYTES_MAX + 1];
    bool has_protocol = label_is(name + at[to - 1], "_tcp");
    if (has_protocol && to == 1) {
        self->kind = DNS_EMPTY_NON_TERMINAL;
        return;
    }
    size_t end = has_protocol ? to - 1 : to;
    join(name, at, 0, end, text);
    if (strlen(text) + 1 != at[end] || (has_protocol && *text != '_')) {
        return; /* a label contains a zero byte, or lacks the underscore that _tcp requires */
    }
    dns_match_t match = look_up(directory, text + has_protocol);
    size_t from = 0;
    while (at[from] < match.service_at) {
        from++;
    }
    if (at[from] != match.service_at || (has_protocol && match.kind == DNS_INSTANCE)) {
        return; /* a dot inside a label is not a separator */
    }
    self->kind = match.kind;
    self->service = match.service;
    self->instance = match.instance;
    self->is_only_srv = has_protocol;
    if (match.service) {
        set_base(self, name, at, from, end, zone, has_protocol);
    }
}

dns_name_t dns_name_find(const directory_t *directory, const ldns_rdf *zone, const ldns_rdf *name)
{
    uint8_t at[LABELS_MAX] = {0};
    uint8_t lower[DNS_NAME_BYTES_MAX] = {0};
    dns_name_t self = {.kind = DNS_MISSING};
    for (size_t i = 0; i < ldns_rdf_size(name); i++) {
        lower[i] = (uint8_t)LDNS_DNAME_NORMALIZE((int)ldns_rdf_data(name)[i]);
    }
    size_t count = split(lower, at);
    if (!is_in_zone(slice(lower, ldns_rdf_size(name)), at, count, zone)) {
        self.kind = DNS_OUT_OF_ZONE;
        return self;
    }
    size_t own = count - ldns_dname_label_count(zone);
    if (own == 0) {
        self.kind = DNS_APEX;
        return self;
    }
    /* Conditions have a branch of their own, because any name under service.ZONE may be that of a service. Resolvers
     * that minimize their queries (RFC 9156) ask for each label in turn, so the names on the way must exist. */
    if (label_is(lower + at[own - 1], "filter")) {
        own--;
        while (own > 0 &&
               dns_filter_add(&self.filter, slice(lower + at[own - 1] + 1, lower[at[own - 1]]))) {
            own--;
        }
    }
    bool has_service = own > 0 && label_is(lower + at[own - 1], "service");
    if (own == 0 || (own == 1 && has_service)) {
        self.kind = DNS_EMPTY_NON_TERMINAL;
    } else if (has_service) {
        find_in_services(&self, directory, zone, lower, at, own - 1);
    }
    return self;
}

/* ---- naming instances ---- */

/* Returns true if the instance's own name resolves back to it. DNS does not preserve capital letters, and another
 * service or instance may shadow the name. */
static bool resolves_to_itself(const directory_t *directory, const dns_name_t *service,
                               const service_instance_t *instance)
{
    char text[2 * DNS_NAME_BYTES_MAX + 2];
    for (const char *c = instance->name; *c; c++) {
        if (*c >= 'A' && *c <= 'Z') {
            return false;
        }
    }
    snprintf(text, sizeof text, "%s.%s", instance->name, service->service->name);
    return strlen(text) <= DNS_NAME_BYTES_MAX && address_is_host_name(slice_str(instance->name)) &&
           look_up(directory, text).instance == instance;
}

ldns_rdf *dns_name_of(const directory_t *directory, const dns_name_t *service,
                      const service_instance_t *instance, const address_t *address)
{
    uint8_t name[2 * DNS_NAME_BYTES_MAX + 1];
    char label[DNS_ADDRESS_LABEL_BYTES];
    size_t len = 0;
    const char *rest = instance->name;
    if (!resolves_to_itself(directory, service, instance)) {
        dns_address_label(address, label);
        rest = label;
    }
    while (*rest) {
        size_t bytes = strcspn(rest, ".");
        name[len++] = (uint8_t)bytes;
        memcpy(name + len, rest, bytes);
        len += bytes;
        rest += bytes + (rest[bytes] == '.');
    }
    memcpy(name + len, service->base, service->base_bytes);
    len += service->base_bytes;
    return len <= DNS_NAME_BYTES_MAX ? ldns_dname_new_frm_data((uint16_t)len, name) : NULL;
}
