#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/json_writer.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

enum {
    KEY_BYTES_MAX =
        2000, /* escaped and as a subscription it is no longer than LIMIT_NATIVE_TOPIC_BYTES */
    QUEUE_MAX = 20000, /* events held while one is missing: two seconds of many */
    QUEUE_BYTES_MAX = 32 << 20,
};
_Static_assert(2 * KEY_BYTES_MAX + 8 <= LIMIT_NATIVE_TOPIC_BYTES, "longer ones get no positions");

struct quoral_cache {
    client_object_t object;
    client_feed_t *feed; /* NULL once it is dead */
    quoral_cache_options_t options;
    bool is_stale;    /* as it was told last */
    uint64_t time_ms; /* of the changes that were told last */
    bytes_t *key;
    client_told_t told;
    client_cache_listener_t *listener;
    void *listener_arg;
    bool has_logged_outside_key;
};

quoral_cache_t *client_caches_add(quoral_client_t *client, quoral_bytes_t key,
                                  const quoral_cache_options_t *options)
{
    if (is_missing(key)) {
        return client_refuse("the key is NULL but has a nonzero length");
    }
    if (key.len > KEY_BYTES_MAX) {
        return client_refuse("the key has %zu bytes, but the maximum is %d", key.len,
                             KEY_BYTES_MAX);
    }
    if (options && options->exact && key.len == 0) {
        return client_refuse("the key must not be empty if `exact` is set");
    }
    quoral_cache_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->options = options ? *options : (quoral_cache_options_t){0};
    self->is_stale = true;
    self->key = bytes_new(key.data, key.len);
    client_cache_cfg_t cfg = {.key = slice_of(key),
                              .prefix = !self->options.exact,
                              .queue_max = QUEUE_MAX,
                              .queue_bytes_max = QUEUE_BYTES_MAX};
    self->feed = client_feed_new(&cfg);
    client_feed_t *given = self->feed;
    client_list_add(&client->caches, self);
    client_feeds_add(&client->feeds, &given, client->session, client_now_us());
    client_wake(client);
    client_clear_error();
    return self;
}

quoral_cache_t *quoral_cache_new(quoral_client_t *client, quoral_bytes_t key,
                                 const quoral_cache_options_t *options)
{
    quoral_cache_t *self = NULL;
    if (client_check(client)) {
        pthread_mutex_lock(&client->lock);
        self = client_caches_add(client, key, options);
        pthread_mutex_unlock(&client->lock);
    }
    client_refusal_keep(CLIENT_MISSING_CACHE);
    return self;
}

void client_caches_remove(quoral_cache_t **self_p)
{
    quoral_cache_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        quoral_client_t *client = self->object.client;
        client_object_retire(&self->object);
        client_feeds_remove(&client->feeds, &self->feed, client->session, client_now_us());
    }
}

void quoral_cache_destroy(quoral_cache_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_client_t *client = (*self_p)->object.client;
    if (client_is_inherited(client)) {
        *self_p = NULL;
        return;
    }
    pthread_mutex_lock(&client->lock);
    client_caches_remove(self_p);
    pthread_mutex_unlock(&client->lock);
}

/* ---- the thread's part ---- */

static quoral_change_t change_of(const client_cache_change_t *change,
                                 const client_cache_changes_t *changes)
{
    return (quoral_change_t){.deleted = change->deleted,
                             .kv = client_kv_of(&change->item),
                             .has_previous = change->before.record != NULL,
                             .previous = client_kv_of(&change->before),
                             .revision = changes->revision,
                             .reset = changes->reset};
}

static void tell_changes(quoral_cache_t *self, const client_cache_changes_t *changes)
{
    self->time_ms = changes->n ? changes->time_ms : self->time_ms;
    if (changes->reset && self->told.revision > 0) {
        client_services_reset(self->object.client, self);
    }
    client_object_enter(&self->object);
    for (size_t i = 0; i < changes->n && self->options.on_change && !self->object.is_dead; i++) {
        quoral_change_t change = change_of(&changes->items[i], changes);
        self->options.on_change(self->options.arg, self, &change);
    }
    if (self->options.on_revision && !self->object.is_dead) {
        self->options.on_revision(self->options.arg, self, changes->revision);
    }
    client_object_leave(&self->object);
    self->told.changed = changes->n || changes->reset ? changes->revision : self->told.changed;
    self->told.changes += changes->n > 0;
    self->told.revision = changes->revision;
}

void client_cache_listen(quoral_cache_t *self, client_cache_listener_t *listener, void *arg)
{
    self->listener = listener;
    self->listener_arg = arg;
}

const client_feed_t *client_cache_feed(const quoral_cache_t *self)
{
    return self->feed;
}

bool client_cache_is_old(const quoral_cache_t *self, uint64_t now_us)
{
    return client_cache_stale(client_feed_cache(self->feed), now_us);
}

bool client_owns(const quoral_client_t *self, const quoral_cache_t *cache)
{
    return cache->object.client == self;
}

client_told_t client_cache_told(const quoral_cache_t *self)
{
    return self->told;
}

slice_t client_cache_key(const quoral_cache_t *self, bool *is_exact)
{
    *is_exact = self->options.exact;
    return bytes_slice(self->key);
}

static void tell_staleness(quoral_cache_t *self, uint64_t now_us)
{
    bool is_stale = client_cache_stale(client_feed_cache(self->feed), now_us);
    if (is_stale != self->is_stale) {
        self->is_stale = is_stale;
        pthread_cond_broadcast(&self->object.client->changed);
        if (self->options.on_stale) {
            client_object_enter(&self->object);
            self->options.on_stale(self->options.arg, self, is_stale);
            client_object_leave(&self->object);
        }
    }
}

static void turn(quoral_cache_t *self, uint64_t now_us)
{
    client_cache_changes_t changes = {0};
    while (!self->object.is_dead &&
           client_cache_advance(client_feed_cache(self->feed), now_us, &changes)) {
        if (self->listener) {
            self->listener(self->listener_arg, &changes, now_us);
        }
        tell_changes(self, &changes);
        client_cache_changes_clear(&changes);
    }
    client_cache_changes_deinit(&changes);
    if (!self->object.is_dead) {
        tell_staleness(self, now_us);
    }
}

bool client_caches_turn(void *object, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_cache_t *self = object;
    (void)deadline_us; /* client_feeds_deadline has them */
    turn(self, now_us);
    if (self->object.is_retired && !self->feed) {
        client_services_forget(self->object.client, self);
        bytes_unref(&self->key);
        free(self);
        return false;
    }
    return true;
}

/* ---- what programs ask ---- */

/* Sets quoral_error to the reason why the cache has not reached `revision`. Call it under the lock. */
static void explain_timeout(const quoral_cache_t *self, int64_t revision)
{
    const quoral_client_t *client = self->object.client;
    const client_cache_t *cache = client_feed_cache(self->feed);
    slice_t refusal = client_feed_refusal(self->feed);
    char what[128] = "the watch cache to load";
    if (client_cache_loaded(cache)) {
        snprintf(what, sizeof what, "revision %" PRId64 "; the watch cache is at revision %" PRId64,
                 revision, client_cache_revision(cache));
    }
    client_wait_failed(client, refusal, what);
}

bool quoral_cache_wait(quoral_cache_t *self, int64_t revision, uint32_t timeout_ms)
{
    if (!self || client_is_inherited(self->object.client)) {
        return false;
    }
    quoral_client_t *client = self->object.client;
    const client_cache_t *cache = client_feed_cache(self->feed);
    pthread_mutex_lock(&client->lock);
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    bool is_there = false;
    do {
        is_there = client_cache_has_reached(cache, revision);
    } while (!is_there && client_wait(client, until_us));
    if (!is_there) {
        explain_timeout(self, revision);
    }
    pthread_mutex_unlock(&client->lock);
    return is_there;
}

int64_t quoral_cache_revision(quoral_cache_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return 0;
    }
    pthread_mutex_lock(&self->object.client->lock);
    int64_t revision = client_cache_revision(client_feed_cache(self->feed));
    pthread_mutex_unlock(&self->object.client->lock);
    return revision;
}

uint64_t quoral_cache_time_ms(quoral_cache_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return 0;
    }
    pthread_mutex_lock(&self->object.client->lock);
    uint64_t time_ms = self->time_ms;
    pthread_mutex_unlock(&self->object.client->lock);
    return time_ms;
}

bool quoral_cache_is_stale(quoral_cache_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return true;
    }
    pthread_mutex_lock(&self->object.client->lock);
    bool is_stale = client_cache_stale(client_feed_cache(self->feed), client_now_us());
    pthread_mutex_unlock(&self->object.client->lock);
    return is_stale;
}

quoral_cache_counts_t quoral_cache_counts(quoral_cache_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return (quoral_cache_counts_t){0};
    }
    pthread_mutex_lock(&self->object.client->lock);
    const client_cache_counts_t *counts = client_cache_counts(client_feed_cache(self->feed));
    quoral_cache_counts_t copy = {.snapshots = counts->snapshots,
                                  .resets = counts->resets,
                                  .repairs = counts->repairs,
                                  .events = counts->events,
                                  .unanswered = client_feed_unanswered(self->feed)};
    pthread_mutex_unlock(&self->object.client->lock);
    return copy;
}

/* Why nothing can be looked up; NULL: it can. */
static quoral_result_t *refuse(const quoral_cache_t *self, quoral_bytes_t key)
{
    return !self                                      ? client_refused_call(CLIENT_MISSING_CACHE)
           : client_is_inherited(self->object.client) ? client_inherited_call()
           : is_missing(key)
               ? client_result_refused("quoral: the key is NULL but has a nonzero length")
               : NULL;
}

/* Returns an empty result for a lookup. A denied cache has no keys to add, and must not pass for an empty prefix. */
static quoral_result_t *new_result(const client_feed_t *feed)
{
    grpc_code_t denial = client_feed_denial(feed);
    return denial == GRPC_OK
               ? client_result_of_cache(client_cache_revision(client_feed_cache(feed)))
               : client_result_failed((quoral_code_t)denial, client_feed_refusal(feed), false);
}

/* Logs the first lookup that the cache can never answer. Call it under the lock. */
static void log_outside_key(quoral_cache_t *self, slice_t key)
{
    enum { LOGGED_BYTES = 200 };
    quoral_client_t *client = self->object.client;
    bool is_exact = false;
    slice_t own = client_cache_key(self, &is_exact);
    if (!client->on_log || self->has_logged_outside_key ||
        (is_exact ? slice_equal(key, own) : slice_starts_with(key, own))) {
        return;
    }
    self->has_logged_outside_key = true;
    buf_t line = {0};
    buf_text(&line, "the key ");
    json_write_slice(&(json_writer_t){.out = &line}, NULL,
                     slice(key.data, earlier(key.len, LOGGED_BYTES)));
    buf_text(&line, " is outside the cache of ");
    json_write_slice(&(json_writer_t){.out = &line}, NULL,
                     slice(own.data, earlier(own.len, LOGGED_BYTES)));
    client_list_add(
        &client->log_lines,
        xasprintf(
            "%.*s, so it appears missing; pass the whole key, or cache a prefix that covers it",
            (int)line.len, (const char *)line.data));
    buf_deinit(&line);
    client_wake(client);
}

quoral_result_t *quoral_cache_get(quoral_cache_t *self, quoral_bytes_t key)
{
    quoral_result_t *refusal = refuse(self, key);
    if (refusal) {
        return refusal;
    }
    pthread_mutex_lock(&self->object.client->lock);
    const client_cache_t *cache = client_feed_cache(self->feed);
    quoral_result_t *result = new_result(self->feed);
    const keymap_item_t *item = keymap_get(client_cache_map(cache), slice_of(key));
    if (item) {
        client_result_add(result, item);
    } else {
        log_outside_key(self, slice_of(key));
    }
    pthread_mutex_unlock(&self->object.client->lock);
    return result;
}

quoral_result_t *quoral_cache_range(quoral_cache_t *self, quoral_bytes_t prefix)
{
    quoral_result_t *refusal = refuse(self, prefix);
    if (refusal) {
        return refusal;
    }
    assert(prefix.data || prefix.len == 0);
    pthread_mutex_lock(&self->object.client->lock);
    const client_cache_t *cache = client_feed_cache(self->feed);
    const keymap_t *map = client_cache_map(cache);
    quoral_result_t *result = new_result(self->feed);
    keymap_place_t place = keymap_seek(map, slice_of(prefix));
    const keymap_item_t *item = NULL;
    while ((item = keymap_next(map, &place)) && slice_starts_with(item->key, slice_of(prefix))) {
        client_result_add(result, item);
    }
    pthread_mutex_unlock(&self->object.client->lock);
    return result;
}
