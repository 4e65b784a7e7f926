#include "client/native/sockets/client_follower.h"

#include <stdlib.h>
#include <string.h>

#include "base/containers/table.h"
#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct {
    const char *address; /* first, for compare_addresses */
    uint64_t publisher;
} follower_missing_t;

void client_follower_init(client_follower_t *self, bool is_receiver, client_follower_io_t io)
{
    *self = (client_follower_t){.io = io,
                                .is_receiver = is_receiver,
                                .items = xcalloc(1, sizeof *self->items),
                                .check_us = UINT64_MAX};
}

void client_follower_deinit(client_follower_t *self)
{
    for (size_t i = 0; i < self->items_n; i++) {
        free(self->items[i].address);
    }
    free(self->items);
    *self = (client_follower_t){0};
}

static int compare_addresses(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static client_followed_t *find(const client_follower_t *self, const char *address)
{
    _Static_assert(offsetof(client_followed_t, address) == 0, "items are compared as addresses");
    return bsearch(&address, self->items, self->items_n, sizeof *self->items, compare_addresses);
}

/* Removes the leaving addresses that need no further check, and schedules the next check for the others. */
static void sweep(client_follower_t *self, uint64_t now_us)
{
    size_t kept = 0;
    bool needs_check = false;
    for (size_t i = 0; i < self->items_n; i++) {
        client_followed_t item = self->items[i];
        bool may_have_input =
            self->is_receiver && item.is_connected && item.empty_checks < CLIENT_FOLLOWER_CHECKS;
        if (!item.is_leaving || may_have_input) {
            item.empty_checks = item.is_leaving ? item.empty_checks : 0;
            needs_check = needs_check || item.is_leaving;
            self->items[kept++] = item;
            continue;
        }
        if (item.is_connected) {
            self->io.disconnect(self->io.arg, item.address);
        }
        free(item.address);
    }
    self->items_n = kept;
    if (!needs_check) {
        self->check_us = UINT64_MAX;
    } else if (self->check_us == UINT64_MAX) {
        self->check_us = now_us + CLIENT_FOLLOWER_CHECK_US;
    }
}

/* Connects each of the addresses once, although several instances may share one. Returns how many did not fit. */
static size_t add(client_follower_t *self, follower_missing_t *addresses, size_t addresses_n)
{
    size_t left_out = 0;
    qsort(addresses, addresses_n, sizeof *addresses, compare_addresses);
    self->items = xrealloc(self->items, (self->items_n + addresses_n + 1) * sizeof *self->items);
    for (size_t i = 0; i < addresses_n; i++) {
        if (i > 0 && strcmp(addresses[i].address, addresses[i - 1].address) == 0) {
            continue;
        }
        if (self->items_n == LIMIT_FOLLOWED_ADDRESSES) {
            left_out++;
            continue;
        }
        self->items[self->items_n++] = (client_followed_t){
            .address = xstrdup(addresses[i].address),
            .publisher = addresses[i].publisher,
            .is_connected = self->io.connect(self->io.arg, addresses[i].address)};
    }
    qsort(self->items, self->items_n, sizeof *self->items, compare_addresses);
    return left_out;
}

/* An instance that takes no new work may still send the results of earlier work. A ready instance that is no longer a
 * candidate is different: it is in another zone, and the preferred zone has recovered. */
static bool may_still_send(const client_filter_t *filter, const service_instance_t *instance)
{
    return client_filter_matches(filter, &instance->value) &&
           client_filter_rank(filter, instance) != CLIENT_RANK_READY_REMOTE;
}

/* Identifies the socket behind an address, whichever IP address leads to it. */
static uint64_t publisher_of(const service_instance_t *instance)
{
    const char *port = strrchr(instance->value.address, ':');
    return hash_u64(hash_slice(slice_str(instance->name)) + (uint64_t)instance->create_revision) ^
           hash_slice(slice_str(port ? port : instance->value.address));
}

/* Lets the next sweep disconnect the publisher's earlier address, unless another instance has it. */
static void skip_checks(client_follower_t *self, uint64_t publisher)
{
    for (size_t i = 0; self->is_subscriber && i < self->items_n; i++) {
        if (self->items[i].publisher == publisher) {
            self->items[i].empty_checks = CLIENT_FOLLOWER_CHECKS;
        }
    }
}

size_t client_follower_set(client_follower_t *self, const client_filter_t *filter,
                           const service_instance_t *const *instances, size_t instances_n,
                           uint64_t now_us)
{
    client_rank_t best = CLIENT_RANK_NONE;
    for (size_t i = 0; i < instances_n; i++) {
        client_rank_t rank = client_filter_rank(filter, instances[i]);
        best = rank < best ? rank : best;
    }
    for (size_t i = 0; i < self->items_n; i++) {
        self->items[i].is_leaving = true;
    }
    follower_missing_t *missing = xcalloc(instances_n + 1, sizeof *missing);
    size_t missing_n = 0;
    for (size_t i = 0; i < instances_n; i++) {
        const service_instance_t *instance = instances[i];
        bool is_candidate =
            best != CLIENT_RANK_NONE && client_filter_rank(filter, instance) == best;
        if (!is_candidate && !(self->is_receiver && may_still_send(filter, instance))) {
            continue;
        }
        const char *address =
            self->io.resolve ? self->io.resolve(self->io.arg, instance) : instance->value.address;
        client_followed_t *item = address ? find(self, address) : NULL;
        uint64_t publisher = address && self->is_subscriber ? publisher_of(instance) : 0;
        if (item) {
            item->publisher = publisher;
            item->is_leaving = false;
        } else if (address && is_candidate) {
            missing[missing_n++] = (follower_missing_t){address, publisher};
            skip_checks(self, publisher);
        }
    }
    sweep(self, now_us);
    size_t left_out = add(self, missing, missing_n);
    free(missing);
    return left_out;
}

void client_follower_check(client_follower_t *self, bool is_empty, uint64_t now_us)
{
    for (size_t i = 0; i < self->items_n; i++) {
        client_followed_t *item = &self->items[i];
        item->empty_checks = item->is_leaving && is_empty ? item->empty_checks + 1 : 0;
    }
    self->check_us = UINT64_MAX;
    sweep(self, now_us);
}
