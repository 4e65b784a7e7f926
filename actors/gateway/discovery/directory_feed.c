/* The feed has one source for /services/, one for the setting, and one for each prefix that the setting maps. They load
 * one at a time, so that at most one prefix is in memory twice. The directory is offered only when all of them have
 * been loaded, because resolvers would cache the answer that a service does not exist. */
#include "actors/gateway/discovery/directory_feed.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/discovery/directory_source.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum { IDLE_US = 180000000 /* Prometheus polls once a minute */, POLL_US = 1000000 };
enum { SERVICES, SETTING, FIRST_MAPPED }; /* indexes of the sources */

struct directory_feed {
    directory_feed_cfg_t cfg;
    directory_shared_t shared;
    directory_source_t *sources[FIRST_MAPPED + LIMIT_LAYOUT_PREFIXES];
    size_t sources_n; /* 0 = closed */
    bool is_complete; /* every source has been loaded */
    bool is_stopped;
    uint64_t idle_us;   /* when the last use no longer counts */
    uint64_t polled_us; /* the same for a poll that waits for the load */
    uint64_t due_us;    /* when the sources need their next turn */
    LIST_HEAD(, directory_waiter) waiters;
    tally_t bytes; /* see cfg.siblings */
};

directory_feed_t *directory_feed_new(const directory_feed_cfg_t *cfg)
{
    directory_feed_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->bytes.total = cfg->siblings ? &cfg->siblings->spare_directory_bytes : NULL;
    self->shared =
        (directory_shared_t){.api = cfg->api, .metrics = cfg->metrics, .is_local = cfg->is_local};
    return self;
}

static void free_sources(directory_feed_t *self)
{
    while (self->sources_n > 0) {
        directory_source_destroy(&self->sources[--self->sources_n]);
    }
    directory_destroy(&self->shared.directory);
    layout_map_deinit(&self->shared.map);
}

void directory_feed_destroy(directory_feed_t **self_p)
{
    directory_feed_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    while (!LIST_EMPTY(&self->waiters)) {
        directory_feed_cancel_wait(LIST_FIRST(&self->waiters));
    }
    free_sources(self);
    free(self);
}

/* ---- users of the directory ---- */

static const directory_t *loaded(const directory_feed_t *self)
{
    /* A source without an open watch does not notice a conflict, or the start of a copy from etcd. */
    api_status_t status = api_status(self->cfg.api);
    bool is_wrong = self->shared.is_diverged || status.conflict || status.is_copying;
    return self->is_complete && !is_wrong && !status.withholds_data ? self->shared.directory : NULL;
}

const directory_t *directory_feed_get(directory_feed_t *self, uint64_t now_us)
{
    self->shared.needs_turn |= self->shared.now_us >= self->idle_us; /* a poll opens no watches */
    self->idle_us = now_us + IDLE_US;
    return loaded(self);
}

const directory_t *directory_feed_poll(directory_feed_t *self, uint64_t now_us)
{
    self->polled_us = loaded(self) ? 0 : now_us + POLL_US;
    return self->shared.has_keys ? directory_feed_get(self, now_us) : loaded(self);
}

uint64_t directory_feed_time_ms(const directory_feed_t *self, uint64_t now_us)
{
    return cluster_time_at(&self->shared.time,
                           now_us > self->shared.now_us ? now_us : self->shared.now_us);
}

void directory_feed_wait(directory_feed_t *self, directory_waiter_t *waiter)
{
    assert(!waiter->is_waiting);
    waiter->is_waiting = true;
    LIST_INSERT_HEAD(&self->waiters, waiter, link);
}

void directory_feed_cancel_wait(directory_waiter_t *waiter)
{
    if (waiter->is_waiting) {
        waiter->is_waiting = false;
        LIST_REMOVE(waiter, link);
    }
}

static uint64_t wanted_until_us(const directory_feed_t *self)
{
    return self->idle_us > self->polled_us ? self->idle_us : self->polled_us;
}

static bool is_wanted(const directory_feed_t *self)
{
    bool is_in_use = self->shared.now_us < wanted_until_us(self);
    bool has_memory =
        tally_others(&self->bytes) <
        memory_fraction(self->cfg.memory, SHARE_DIRECTORY_COPIES, LIMIT_DIRECTORY_BYTES);
    return !self->is_stopped && has_memory && (self->cfg.is_permanent || is_in_use);
}

/* ---- sources ---- */

static size_t allowed_bytes(const directory_feed_t *self)
{
    return memory_fraction(self->cfg.memory, SHARE_DIRECTORY, LIMIT_DIRECTORY_BYTES);
}

static void open_sources(directory_feed_t *self)
{
    self->shared.directory = directory_new(allowed_bytes(self));
    self->sources[SERVICES] = directory_source_new(&self->shared, SOURCE_SERVICES, NULL);
    self->sources[SETTING] = directory_source_new(&self->shared, SOURCE_SETTING, NULL);
    self->sources_n = FIRST_MAPPED;
    self->shared.needs_turn = true;
}

static void close_sources(directory_feed_t *self)
{
    for (size_t i = 0; i < self->sources_n; i++) {
        local_call_cancel(&self->sources[i]->call, self->cfg.api);
    }
    free_sources(self);
    tally_set(&self->bytes, 0, 1);
    self->is_complete = false;
    self->shared.is_diverged = false;
    self->shared.has_new_map = false;
    self->shared.has_keys = false;
    directory_shared_update_metrics(&self->shared);
}

/* Gives each mapping a source, keeping those whose prefix and layout are unchanged. */
static void apply_map(directory_feed_t *self)
{
    const layout_map_t *map = &self->shared.map;
    directory_source_t *kept[LIMIT_LAYOUT_PREFIXES] = {0};
    for (size_t i = FIRST_MAPPED; i < self->sources_n; i++) {
        directory_source_t *source = self->sources[i];
        const layout_mapping_t *mapping = layout_map_find(map, slice_str(source->mapping.prefix));
        if (mapping && mapping->layout == source->mapping.layout &&
            strcmp(mapping->prefix, source->mapping.prefix) == 0) {
            kept[mapping - map->items] = source;
        } else {
            local_call_cancel(&source->call, self->cfg.api);
            directory_replace(self->shared.directory, &source->mapping, &(directory_t *){NULL},
                              directory_shared_time_ms(&self->shared));
            directory_source_destroy(&source);
        }
    }
    for (size_t i = 0; i < map->n; i++) {
        self->sources[FIRST_MAPPED + i] =
            kept[i] ? kept[i] : directory_source_new(&self->shared, SOURCE_MAPPED, &map->items[i]);
    }
    self->sources_n = FIRST_MAPPED + map->n;
    self->shared.has_new_map = false;
    directory_shared_update_metrics(&self->shared);
}

static void complete(directory_feed_t *self)
{
    self->is_complete = true;
    while (!LIST_EMPTY(&self->waiters)) {
        directory_waiter_t *waiter = LIST_FIRST(&self->waiters);
        directory_feed_cancel_wait(waiter);
        waiter->wake(waiter->context);
    }
}

static void turn_sources(directory_feed_t *self)
{
    self->shared.needs_turn = false;
    if (self->shared.has_new_map) {
        apply_map(self);
    }
    bool is_loading = false;
    bool is_complete = true;
    for (size_t i = 0; i < self->sources_n; i++) {
        is_loading |= directory_source_is_loading(self->sources[i]);
        is_complete &= self->sources[i]->was_loaded;
    }
    if (is_complete) {
        complete(self);
    }
    bool may_watch = self->cfg.is_permanent || self->shared.now_us < self->idle_us;
    self->due_us = DEADLINE_NONE;
    for (size_t i = 0; i < self->sources_n; i++) {
        directory_source_t *source = self->sources[i];
        bool may_load = !is_loading && (i == SERVICES || self->sources[SERVICES]->was_loaded);
        bool is_held = (source->state == SOURCE_UNLOADED && !may_load) ||
                       (source->state == SOURCE_LOADED && !may_watch);
        if (!is_held) {
            directory_source_turn(source);
            is_loading |= directory_source_is_loading(source);
            self->due_us = earlier(self->due_us, directory_source_deadline(source));
        }
    }
}

/* ---- turns ---- */

static size_t held_bytes(const directory_feed_t *self)
{
    size_t bytes = directory_bytes(self->shared.directory);
    for (size_t i = 0; self->cfg.siblings && i < self->sources_n; i++) {
        bytes += self->sources[i]->part ? directory_bytes(self->sources[i]->part) : 0;
    }
    return bytes;
}

void directory_feed_turn(directory_feed_t *self, uint64_t now_us)
{
    self->shared.now_us = now_us;
    if (self->sources_n > 0 && (!is_wanted(self) || self->shared.is_diverged)) {
        close_sources(self);
    }
    if (!is_wanted(self)) {
        return;
    }
    if (self->sources_n == 0) {
        open_sources(self);
    }
    directory_set_bytes_max(self->shared.directory, allowed_bytes(self));
    if (self->shared.needs_turn || now_us >= self->due_us) {
        turn_sources(self);
    }
    tally_set(&self->bytes, held_bytes(self), 1);
    uint64_t now_ms = directory_shared_time_ms(&self->shared);
    if (now_ms >= directory_deadline_ms(self->shared.directory)) {
        directory_update(self->shared.directory, now_ms);
    }
}

uint64_t directory_feed_deadline(const directory_feed_t *self)
{
    if (!is_wanted(self)) {
        return self->sources_n > 0 ? 0 : DEADLINE_NONE;
    }
    if (self->sources_n == 0 || self->shared.needs_turn) {
        return 0;
    }
    uint64_t due_us =
        self->cfg.is_permanent ? self->due_us : earlier(self->due_us, wanted_until_us(self));
    uint64_t update_ms = directory_deadline_ms(self->shared.directory);
    return update_ms == UINT64_MAX
               ? due_us
               : earlier(due_us,
                         cluster_time_until(&self->shared.time, update_ms, self->shared.now_us));
}

void directory_feed_stop(directory_feed_t *self)
{
    self->is_stopped = true;
}
