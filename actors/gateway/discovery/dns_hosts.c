#include "actors/gateway/discovery/dns_hosts.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/containers/table.h"
#include "base/xalloc.h"

/* getaddrinfo reports no TTL. A name in steady use is refreshed in the background, so its queries never wait. */
enum { REFRESH_US = 2000000, STALE_US = 10000000 };

typedef struct dns_host {
    char *name;
    dns_addresses_t addresses;
    bool is_pending; /* a lookup is queued or running */
    uint64_t refresh_us, stale_us;
    uint64_t wait_end_us; /* a lookup that hangs delays no query after this time */
    TAILQ_ENTRY(dns_host) link;
} dns_host_t;

struct dns_hosts {
    table_t by_name;
    TAILQ_HEAD(, dns_host) queued, idle; /* oldest first; a host whose lookup runs is in neither */
};

dns_hosts_t *dns_hosts_new(void)
{
    dns_hosts_t *self = xcalloc(1, sizeof *self);
    TAILQ_INIT(&self->queued);
    TAILQ_INIT(&self->idle);
    return self;
}

static void free_host(dns_host_t *host)
{
    free(host->name);
    free(host);
}

void dns_hosts_destroy(dns_hosts_t **self_p)
{
    dns_hosts_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        size_t cursor = 0;
        for (dns_host_t *host = NULL; (host = table_each(&self->by_name, &cursor));) {
            free_host(host);
        }
        table_deinit(&self->by_name);
        free(self);
    }
}

static dns_host_t *find_host(const dns_hosts_t *self, slice_t name)
{
    const uint64_t hash = hash_slice(name);
    size_t cursor = 0;
    for (dns_host_t *host = NULL; (host = table_next(&self->by_name, hash, &cursor));) {
        if (slice_equal(slice_str(host->name), name)) {
            return host;
        }
    }
    return NULL;
}

/* Returns NULL if the cache is full of pending lookups. */
static dns_host_t *add_host(dns_hosts_t *self, slice_t name)
{
    if (self->by_name.count == LIMIT_DNS_HOSTS) {
        dns_host_t *oldest = TAILQ_FIRST(&self->idle);
        if (!oldest) {
            return NULL;
        }
        TAILQ_REMOVE(&self->idle, oldest, link);
        table_remove(&self->by_name, hash_slice(slice_str(oldest->name)), oldest);
        free_host(oldest);
    }
    dns_host_t *host = xcalloc(1, sizeof *host);
    host->name = xstrndup(name.data, name.len);
    table_add(&self->by_name, hash_slice(name), host);
    TAILQ_INSERT_TAIL(&self->idle, host, link);
    return host;
}

bool dns_hosts_find(dns_hosts_t *self, slice_t name, uint64_t now_us, dns_addresses_t *out)
{
    dns_host_t *host = find_host(self, name);
    host = host ? host : add_host(self, name);
    if (!host) {
        out->count = 0;
        return true;
    }
    if (!host->is_pending && now_us >= host->refresh_us) {
        host->is_pending = true;
        host->wait_end_us = now_us >= host->stale_us ? now_us + LIMIT_DNS_WAIT_US : 0;
        TAILQ_REMOVE(&self->idle, host, link);
        TAILQ_INSERT_TAIL(&self->queued, host, link);
    }
    *out = host->addresses;
    return !host->is_pending || now_us >= host->wait_end_us;
}

const char *dns_hosts_next_lookup(dns_hosts_t *self)
{
    dns_host_t *host = TAILQ_FIRST(&self->queued);
    if (!host) {
        return NULL;
    }
    TAILQ_REMOVE(&self->queued, host, link);
    return host->name;
}

void dns_hosts_finish(dns_hosts_t *self, const char *name, const dns_addresses_t *found,
                      uint64_t now_us)
{
    dns_host_t *host = find_host(self, slice_str(name));
    assert(host && host->is_pending);
    if (found) {
        host->addresses = *found;
    }
    host->is_pending = false;
    host->refresh_us = now_us + REFRESH_US;
    host->stale_us = now_us + STALE_US;
    TAILQ_INSERT_TAIL(&self->idle, host, link);
}
