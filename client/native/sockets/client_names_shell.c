#include "client/native/sockets/client_names_shell.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/connection/client_lookup_shell.h"

enum {
    REFRESH_US = 5000000,
    RETRY_FIRST_US = 100000, /* after a name did not resolve; doubles */
    RETRY_MAX_US = 2000000,
    POLL_FIRST_US = 2000, /* while a lookup runs; doubles */
    POLL_MAX_US = 100000,
    STARTS_MAX = 16, /* lookups per step, because each starts a thread */
};

typedef struct {
    char *address;
    char *endpoint; /* NULL until the name has resolved */
    int64_t create_revision;
    bool is_used;
    client_lookup_t *lookup; /* NULL between lookups */
    unsigned polls, failures;
    uint64_t due_us;
} followed_name_t;

static void free_name(followed_name_t *name)
{
    client_lookup_destroy(&name->lookup);
    free(name->address);
    free(name->endpoint);
    free(name);
}

void client_names_deinit(client_names_t *self)
{
    followed_name_t *name = NULL;
    for (size_t cursor = 0; (name = table_each(&self->items, &cursor));) {
        free_name(name);
    }
    table_deinit(&self->items);
}

const char *client_names_get(client_names_t *self, const char *address, int64_t create_revision)
{
    uint64_t hash = hash_slice(slice_str(address));
    followed_name_t *name = NULL;
    size_t cursor = 0;
    do {
        name = table_next(&self->items, hash, &cursor);
    } while (name && strcmp(name->address, address) != 0);
    if (!name) {
        name = xmalloc(sizeof *name);
        *name = (followed_name_t){.address = xstrdup(address), .create_revision = -1};
        table_add(&self->items, hash, name);
    }
    if (create_revision > name->create_revision) {
        name->create_revision = create_revision;
        name->due_us = self->due_us = 1;
    }
    name->is_used = true;
    return name->endpoint;
}

void client_names_sweep(client_names_t *self)
{
    table_t kept = {0};
    followed_name_t *name = NULL;
    for (size_t cursor = 0; (name = table_each(&self->items, &cursor));) {
        if (name->is_used) {
            name->is_used = false;
            table_add(&kept, hash_slice(slice_str(name->address)), name);
        } else {
            free_name(name);
        }
    }
    table_deinit(&self->items);
    self->items = kept;
}

static bool has_endpoint(const followed_name_t *name, const struct addrinfo *addresses)
{
    bool is_found = false;
    char *url = NULL;
    for (size_t i = 0; (url = client_lookup_to_url(name->address, addresses, i)); i++) {
        is_found |= name->endpoint && strcmp(url, name->endpoint) == 0;
        free(url);
    }
    return is_found;
}

/* Returns whether the endpoint has changed. */
static bool finish_lookup(const client_names_t *self, followed_name_t *name, uint64_t now_us)
{
    struct addrinfo *addresses = client_lookup_take(name->lookup);
    client_lookup_destroy(&name->lookup);
    if (!addresses) {
        if (!name->endpoint && name->failures == 0) {
            self->on_failure(self->arg, name->address);
        }
        name->due_us = now_us + backoff_delay(name->failures++, RETRY_FIRST_US, RETRY_MAX_US);
        return false;
    }
    bool is_changed = !has_endpoint(name, addresses);
    if (is_changed) {
        free(name->endpoint);
        name->endpoint = client_lookup_to_url(name->address, addresses, 0);
    }
    free(addresses);
    name->failures = 0;
    name->due_us = now_us + REFRESH_US;
    return is_changed;
}

bool client_names_step(client_names_t *self, uint64_t now_us)
{
    bool is_changed = false;
    size_t started = 0;
    followed_name_t *name = NULL;
    self->due_us = DEADLINE_NONE;
    for (size_t cursor = 0; (name = table_each(&self->items, &cursor));) {
        if (name->lookup && client_lookup_is_done(name->lookup)) {
            is_changed |= finish_lookup(self, name, now_us);
        } else if (now_us >= name->due_us) {
            if (!name->lookup) {
                name->lookup = started++ < STARTS_MAX ? client_lookup_refresh(name->address) : NULL;
                name->polls = 0;
            }
            name->due_us = now_us + backoff_delay(name->polls++, POLL_FIRST_US, POLL_MAX_US);
        }
        self->due_us = earlier(self->due_us, name->due_us);
    }
    return is_changed;
}
