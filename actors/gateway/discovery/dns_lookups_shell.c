#include "actors/gateway/discovery/dns_lookups_shell.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/threads/thread_shell.h"
#include "base/xalloc.h"
#include "net/hosts_shell.h"

typedef struct dns_lookup {
    atomic_int references; /* the owner's, and the thread's until the result is complete */
    char *name;
    bool is_definite; /* false if the name server failed */
    dns_addresses_t addresses;
} dns_lookup_t;

static void unref(dns_lookup_t *lookup)
{
    if (atomic_fetch_sub(&lookup->references, 1) == 1) {
        free(lookup->name);
        free(lookup);
    }
}

/* Each family gets half of the space, so that neither can displace the other. */
static void add_family(dns_addresses_t *addresses, const struct addrinfo *found, int family)
{
    const size_t end = addresses->count + LIMIT_DNS_HOST_ADDRESSES / 2;
    for (const struct addrinfo *info = found; info && addresses->count < end;
         info = info->ai_next) {
        char text[NI_MAXHOST];
        if (info->ai_family == family && getnameinfo(info->ai_addr, info->ai_addrlen, text,
                                                     sizeof text, NULL, 0, NI_NUMERICHOST) == 0) {
            address_t address = address_read(text);
            address.host = (slice_t){0};
            if (address.kind != ADDRESS_UNUSABLE) { /* a link-local address has a scope */
                addresses->items[addresses->count++] = address;
            }
        }
    }
}

static void *run_lookup(void *context)
{
    dns_lookup_t *lookup = context;
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    int status = hosts_getaddrinfo(lookup->name, NULL, &hints, &found);
    if (status == 0) {
        add_family(&lookup->addresses, found, AF_INET);
        add_family(&lookup->addresses, found, AF_INET6);
        freeaddrinfo(found);
    }
    lookup->is_definite = status == 0 || status == EAI_NONAME || status == EAI_NODATA;
    unref(lookup);
    return NULL;
}

void dns_lookups_deinit(dns_lookups_t *self)
{
    while (self->count > 0) {
        unref(self->running[--self->count]);
    }
}

void dns_lookups_poll(dns_lookups_t *self, dns_hosts_t *hosts, uint64_t now_us)
{
    for (size_t i = self->count; i > 0; i--) {
        dns_lookup_t *lookup = self->running[i - 1];
        if (atomic_load(&lookup->references) == 1) {
            dns_hosts_finish(hosts, lookup->name, lookup->is_definite ? &lookup->addresses : NULL,
                             now_us);
            self->running[i - 1] = self->running[--self->count];
            unref(lookup);
        }
    }
    const char *name = NULL;
    while (self->count < LIMIT_DNS_LOOKUPS && (name = dns_hosts_next_lookup(hosts))) {
        dns_lookup_t *lookup = xcalloc(1, sizeof *lookup);
        atomic_init(&lookup->references, 2);
        lookup->name = xstrdup(name);
        self->running[self->count++] = lookup;
        pthread_detach(thread_start("host-lookup", run_lookup, lookup));
    }
}
