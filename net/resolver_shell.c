#include "net/resolver_shell.h"

#include <ifaddrs.h>
#include <netdb.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/name_cache_shell.h"

enum { RETRY_INTERVAL_MS = 1000, TIMEOUT_US = 30000000 }; /* etcd's values */

typedef struct {
    char *host;
    host_addresses_t addresses;
    int status; /* from getaddrinfo */
} cached_host_t;

struct resolver {
    host_lookup_t names;
    resolver_warn_t warn;
    void *context;
    uint64_t since_us;    /* older answers in the name cache are not used */
    uint64_t deadline_us; /* 0 before the first retry */
    cached_host_t *hosts;
    size_t count, capacity;
};

/* IPv4 only, like etcd's default host. */
static cached_host_t list_interfaces(void)
{
    cached_host_t entry = {.host = xstrdup("")};
    struct ifaddrs *interfaces = NULL;
    if (getifaddrs(&interfaces) != 0) {
        return entry;
    }
    host_addresses_t *addresses = &entry.addresses;
    size_t capacity = 0;
    for (const struct ifaddrs *item = interfaces; item; item = item->ifa_next) {
        if (item->ifa_addr && item->ifa_addr->sa_family == AF_INET) {
            const struct sockaddr_in *address = (const void *)item->ifa_addr;
            struct in6_addr mapped = {.s6_addr = {[10] = 0xff, [11] = 0xff}};
            memcpy(&mapped.s6_addr[12], &address->sin_addr, sizeof address->sin_addr);
            addresses->items =
                xgrow(addresses->items, &capacity, addresses->count + 1, sizeof *addresses->items);
            addresses->items[addresses->count++] = mapped;
        }
    }
    freeifaddrs(interfaces);
    return entry;
}

static cached_host_t resolve(const char *host, uint64_t since_us)
{
    name_answer_t found = name_cache_addresses(host, since_us);
    while (found.is_pending) {
        (void)poll(NULL, 0, clock_poll_ms(found.check_us));
        name_answer_deinit(&found);
        found = name_cache_addresses(host, since_us);
    }
    cached_host_t entry = {.host = xstrdup(host), .status = found.status};
    host_addresses_t *addresses = &entry.addresses;
    addresses->items = xcalloc(found.count + 1, sizeof *addresses->items);
    for (size_t i = 0; i < found.count; i++) {
        found.items[i][strcspn(found.items[i], "%")] = '\0'; /* drops an IPv6 zone */
        addresses->count += host_parse_address(found.items[i], &addresses->items[addresses->count]);
    }
    name_answer_deinit(&found);
    return entry;
}

static host_addresses_t lookup(void *context, const char *host)
{
    resolver_t *self = context;
    for (size_t i = 0; i < self->count; i++) {
        if (strcmp(self->hosts[i].host, host) == 0) {
            return self->hosts[i].addresses;
        }
    }
    self->hosts = xgrow(self->hosts, &self->capacity, self->count + 1, sizeof *self->hosts);
    self->hosts[self->count] = *host ? resolve(host, self->since_us) : list_interfaces();
    return self->hosts[self->count++].addresses;
}

static void clear_cache(resolver_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        free(self->hosts[i].host);
        free(self->hosts[i].addresses.items);
    }
    self->count = 0;
}

resolver_t *resolver_new(resolver_warn_t warn, void *context)
{
    resolver_t *self = xcalloc(1, sizeof *self);
    *self = (resolver_t){.names = {.lookup = lookup, .context = self},
                         .warn = warn,
                         .context = context,
                         .since_us = clock_monotonic_us()};
    return self;
}

void resolver_destroy(resolver_t **self_p)
{
    resolver_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        clear_cache(self);
        free(self->hosts);
        free(self);
    }
}

const host_lookup_t *resolver_names(resolver_t *self)
{
    return &self->names;
}

bool resolver_retry(resolver_t *self, char **error_p)
{
    size_t first = 0;
    while (first < self->count && self->hosts[first].status == 0) {
        first++;
    }
    if (!*error_p || first == self->count) {
        return false;
    }
    uint64_t now_us = clock_monotonic_us();
    self->deadline_us = self->deadline_us ? self->deadline_us : now_us + TIMEOUT_US;
    if (now_us >= self->deadline_us) {
        char *error = xasprintf("%s (failed to resolve %s: %s)", *error_p, self->hosts[first].host,
                                gai_strerror(self->hosts[first].status));
        free(*error_p);
        *error_p = error;
        return false;
    }
    for (size_t i = first; i < self->count; i++) {
        if (self->hosts[i].status != 0) {
            self->warn(self->context, self->hosts[i].host, gai_strerror(self->hosts[i].status));
        }
    }
    free(*error_p);
    *error_p = NULL;
    clear_cache(self);
    (void)poll(NULL, 0, RETRY_INTERVAL_MS);
    self->since_us = clock_monotonic_us();
    return true;
}
