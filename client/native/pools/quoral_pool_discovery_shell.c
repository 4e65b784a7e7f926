/* Passes the instances of a pool's service from its discovery to its core. */
#include <stdio.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/api/quoral_discovery_shell.h"
#include "client/native/client_thread_shell.h"
#include "client/native/pools/quoral_pool_private_shell.h"
#include "client/native/pools/quoral_pool_shell.h"

enum {
    /* Reading the instances of a large service that keeps changing takes about a tenth of the time. */
    REFRESH_SHARE = 10,
    REFRESH_DELAY_MAX_US = 100000,
};

static void mark_changed(quoral_pool_t *self)
{
    if (!atomic_exchange(&self->is_changed, true)) {
        client_signal(self->thread_fd);
    }
}

static void on_event(void *arg, quoral_discovery_t *discovery, quoral_event_t event,
                     const quoral_instance_t *instance)
{
    (void)discovery, (void)event, (void)instance;
    mark_changed(arg);
}

static void on_revision(void *arg, quoral_discovery_t *discovery, int64_t revision)
{
    (void)discovery;
    quoral_pool_t *self = arg;
    self->reported = revision;
    mark_changed(self);
}

bool client_pool_start_discovery(quoral_pool_t *self)
{
    quoral_discovery_options_t callbacks = {
        .on_event = on_event, .on_revision = on_revision, .arg = self};
    self->discovery = quoral_discovery_new(self->client, self->name, &callbacks);
    if (self->discovery && self->announces) {
        quoral_discovery_announce(self->discovery, 0);
    }
    return self->discovery != NULL;
}

void client_pool_refresh(quoral_pool_t *self)
{
    self->is_changed = false;
    quoral_instances_t *list = quoral_discovery_instances(self->discovery);
    uint64_t start_us = client_now_us();
    size_t n = quoral_instances_size(list);
    const service_instance_t **instances = xcalloc(n + 1, sizeof(void *));
    for (size_t i = 0; i < n; i++) {
        instances[i] = client_listed_instance(list, i);
    }
    service_instance_t only;
    if (self->only_instance) {
        n = client_filter_keep_only(self->only_instance, instances, n, &only);
    }
    client_pool_workers_update(&self->core.workers, instances, n, quoral_instances_revision(list),
                               start_us);
    free(instances);
    quoral_instances_destroy(&list);
    self->refresh_us =
        start_us + earlier((client_now_us() - start_us) * REFRESH_SHARE, REFRESH_DELAY_MAX_US);
}

void client_pool_check_discovery(quoral_pool_t *self)
{
    client_pool_workers_t *workers = &self->core.workers;
    snprintf(workers->unknown, sizeof workers->unknown, "%s",
             quoral_discovery_wait(self->discovery, 1, 0) ? "" : quoral_error());
    workers->is_discovery_denied =
        self->fails_while_denied && client_discovery_is_denied(self->discovery);
    workers->was_denied |= workers->is_discovery_denied;
}
