#include "client/native/api/quoral_discovery_shell.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "client/native/services/client_instances.h"
#include "client/native/api/client_shell.h"
#include "messages/log_limiter.h"
#include "base/time/time_units.h"

enum { ANNOUNCE_TTL_S = 10 };

/* One entry of a list: what programs see, and what it lies in. */
typedef struct {
    quoral_instance_t shown;
    shared_t *instance; /* a service_instance_t */
} entry_t;

struct quoral_instances {
    entry_t *entries;
    size_t n;
    int64_t revision;
};

struct quoral_discovery {
    client_object_t object;
    quoral_cache_t *cache;
    client_instances_t *fleet;
    char *name;
    quoral_discovery_options_t options;
    instance_set_change_t
        told; /* the last change that the program was told, without its instance */
    bool is_told_suspect;
    client_registration_t *announcement; /* NULL: it does not announce itself */
    bool is_by_hand;                     /* the program says what to announce */
    int64_t announced;                   /* a revision; 0: none yet */
    bool has_drainers;     /* the revision that is being told has instances that began to drain */
    int64_t last_drainers; /* the last revision that had some; 0: none, or it has been announced */
    char refusal[CLIENT_REFUSAL_BYTES]; /* why the announcement was refused, as last logged */
    log_burst_t skipped_lines;
};

/* ---- instances ---- */

static const service_instance_t *of(const entry_t *entry)
{
    return shared_object(entry->instance);
}

/* Programs that know nothing of suspects see what they would not choose by themselves, either. */
static quoral_instance_state_t state_of(const service_instance_t *instance)
{
    return instance->state == INSTANCE_SET_SUSPECT ? QUORAL_UNREADY
                                                   : (quoral_instance_state_t)instance->state;
}

/* Takes the reference. */
static entry_t entry_of(shared_t *instance)
{
    _Static_assert(sizeof(instance_metadata_t) == sizeof(quoral_metadata_t), "the same two texts");
    const service_instance_t *what = shared_object(instance);
    static const instance_metadata_t none; /* programs may rely on a pointer that is never NULL */
    const void *metadata = what->value.metadata ? what->value.metadata : &none;
    return (entry_t){.instance = instance,
                     .shown = {.name = what->name,
                               .address = what->value.address,
                               .metadata = metadata,
                               .metadata_n = what->value.metadata_n,
                               .weight = what->value.weight,
                               .state = state_of(what),
                               .revision = what->revision}};
}

void quoral_instances_destroy(quoral_instances_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_instances_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; i < self->n; i++) {
        shared_unref(&self->entries[i].instance);
    }
    free(self->entries);
    free(self);
}

size_t quoral_instances_size(const quoral_instances_t *self)
{
    return self ? self->n : 0;
}

const quoral_instance_t *quoral_instances_at(const quoral_instances_t *self, size_t i)
{
    return self && i < self->n ? &self->entries[i].shown : NULL;
}

bool quoral_instances_is_suspect(const quoral_instances_t *self, size_t i)
{
    return self && i < self->n && of(&self->entries[i])->state == INSTANCE_SET_SUSPECT;
}

int64_t quoral_instances_revision(const quoral_instances_t *self)
{
    return self ? self->revision : 0;
}

quoral_instances_t *quoral_discovery_instances(quoral_discovery_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return NULL;
    }
    quoral_instances_t *list = xcalloc(1, sizeof *list);
    pthread_mutex_lock(&self->object.client->lock);
    const instance_set_t *fleet = client_instances_set(self->fleet);
    list->revision = client_instances_revision(self->fleet);
    list->n = instance_set_size(fleet);
    list->entries = xcalloc(list->n + 1, sizeof *list->entries);
    for (size_t i = 0; i < list->n; i++) {
        list->entries[i] = entry_of(instance_set_ref(fleet, i));
    }
    pthread_mutex_unlock(&self->object.client->lock);
    return list;
}

const service_instance_t *client_listed_instance(const quoral_instances_t *list, size_t i)
{
    return of(&list->entries[i]);
}

bool client_read_filter(const quoral_filter_t *given, client_filter_t *filter)
{
    quoral_filter_t known;
    *filter = (client_filter_t){0};
    if (!client_read_options(given, &known, sizeof known, "quoral_filter_t")) {
        return false;
    }
    const char *problem = client_filter_init(filter, &known);
    return !problem || client_refuse("%s", problem);
}

quoral_instances_t *quoral_discovery_candidates(quoral_discovery_t *self,
                                                const quoral_filter_t *given)
{
    if (!self) {
        return client_refuse("the discovery is NULL");
    }
    if (client_is_inherited(self->object.client)) {
        return NULL;
    }
    client_filter_t filter;
    if (!client_read_filter(given, &filter)) {
        return NULL;
    }
    quoral_instances_t *list = xcalloc(1, sizeof *list);
    pthread_mutex_lock(&self->object.client->lock);
    const instance_set_t *set = client_instances_set(self->fleet);
    client_rank_t best = client_filter_best(&filter, set);
    list->revision = client_instances_revision(self->fleet);
    list->entries = xcalloc(instance_set_size(set) + 1, sizeof *list->entries);
    for (size_t i = 0; i < instance_set_size(set) && best != CLIENT_RANK_NONE; i++) {
        if (client_filter_rank(&filter, instance_set_at(set, i)) == best) {
            list->entries[list->n++] = entry_of(instance_set_ref(set, i));
        }
    }
    pthread_mutex_unlock(&self->object.client->lock);
    client_filter_deinit(&filter);
    return list;
}

/* Returns the index of a random entry, by weight. The list is not empty, and every weight is above 0. */
static size_t choose(const quoral_instances_t *list)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < list->n; i++) {
        sum += list->entries[i].shown.weight;
    }
    uint64_t mark = client_random() % sum;
    size_t chosen = 0;
    while (list->entries[chosen].shown.weight <= mark) {
        mark -= list->entries[chosen++].shown.weight;
    }
    return chosen;
}

quoral_instances_t *quoral_discovery_choose_with(quoral_discovery_t *self,
                                                 const quoral_filter_t *filter)
{
    quoral_instances_t *list = quoral_discovery_candidates(self, filter);
    if (!list || list->n == 0) {
        return list;
    }
    size_t chosen = choose(list);
    entry_t entry = list->entries[chosen];
    list->entries[chosen] = list->entries[0];
    list->entries[0] = entry;
    for (size_t i = 1; i < list->n; i++) {
        shared_unref(&list->entries[i].instance);
    }
    list->n = 1;
    return list;
}

quoral_instances_t *quoral_discovery_choose(quoral_discovery_t *self)
{
    return self ? quoral_discovery_choose_with(self, NULL) : NULL;
}

/* ---- what the program is told ---- */

/* The next change; its instance is the caller's. */
static bool take_change(quoral_discovery_t *self, instance_set_change_t *change)
{
    pthread_mutex_lock(&self->object.client->lock);
    bool is_there = !self->object.is_dead &&
                    instance_set_take_change(client_instances_set(self->fleet), change);
    if (is_there) {
        self->told = *change;
        self->told.instance = NULL;
        const service_instance_t *instance = shared_object(change->instance);
        self->is_told_suspect = instance->state == INSTANCE_SET_SUSPECT;
    }
    pthread_mutex_unlock(&self->object.client->lock);
    return is_there;
}

/* Without the lock. */
static void tell_changes(quoral_discovery_t *self)
{
    _Static_assert((int)INSTANCE_SET_ADDED == (int)QUORAL_ADDED &&
                       (int)INSTANCE_SET_REMOVED == (int)QUORAL_REMOVED &&
                       (int)INSTANCE_SET_DELETED == (int)QUORAL_REASON_BY_HAND,
                   "the same numbers");
    instance_set_change_t change;
    while (take_change(self, &change)) {
        entry_t entry = entry_of(change.instance);
        self->has_drainers = self->has_drainers || (change.event != INSTANCE_SET_REMOVED &&
                                                    entry.shown.state == QUORAL_DRAINING);
        if (self->options.on_event) {
            self->options.on_event(self->options.arg, self, (quoral_event_t)change.event,
                                   &entry.shown);
        }
        shared_unref(&entry.instance);
    }
}

static void on_advance(void *arg, const client_cache_changes_t *changes, uint64_t now_us)
{
    client_instances_change(((quoral_discovery_t *)arg)->fleet, changes, now_us);
}

static void announce(quoral_discovery_t *self, int64_t revision)
{
    char text[24];
    snprintf(text, sizeof text, "%lld", (long long)revision);
    client_registration_set(self->announcement, slice_str(text));
    self->announced = revision;
}

/* The program has been told of everything up to the revision. Those that drain are told so; nobody else has to wait.
 * What was announced of a history that the cluster does not have any more would be a lie. */
static void on_revision(void *arg, quoral_cache_t *cache, int64_t revision)
{
    (void)cache;
    quoral_discovery_t *self = arg;
    tell_changes(self);
    /* The callback may wake another thread that calls quoral_discovery_announce at once. That call writes to the
     * cluster only if it knows of a drain. */
    if (self->has_drainers) {
        pthread_mutex_lock(&self->object.client->lock);
        self->last_drainers = revision;
        pthread_mutex_unlock(&self->object.client->lock);
    }
    if (self->options.on_revision && !self->object.is_dead) {
        self->options.on_revision(self->options.arg, self, revision);
    }
    pthread_mutex_lock(&self->object.client->lock);
    bool is_other_history = revision < self->announced;
    if (self->is_by_hand && is_other_history) {
        announce(self, 0);
    } else if (self->announcement && !self->is_by_hand &&
               (self->has_drainers || is_other_history || self->announced == 0)) {
        announce(self, revision);
    }
    self->has_drainers = false;
    pthread_mutex_unlock(&self->object.client->lock);
}

static void on_stale(void *arg, quoral_cache_t *cache, bool stale)
{
    (void)cache;
    quoral_discovery_t *self = arg;
    if (self->options.on_stale) {
        self->options.on_stale(self->options.arg, self, stale);
    }
}

/* ---- its life ---- */

static client_registration_t *new_announcement(const char *name)
{
    char subscriber[24];
    snprintf(subscriber, sizeof subscriber, "%016llx", (unsigned long long)client_random());
    buf_t key = {0};
    instance_subscriber_key(&key, name, subscriber);
    client_registration_cfg_t cfg = {.key = buf_slice(&key), .ttl_s = ANNOUNCE_TTL_S};
    client_registration_t *announcement = client_registration_new(&cfg);
    buf_deinit(&key);
    return announcement;
}

void quoral_discovery_announce(quoral_discovery_t *self, int64_t revision)
{
    if (!self || client_is_inherited(self->object.client) || self->options.announce ||
        revision < 0) {
        return;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    bool is_first = !self->is_by_hand;
    if (is_first) {
        self->is_by_hand = true;
        self->announcement = new_announcement(self->name);
    }
    if (is_first || self->last_drainers > 0) {
        self->last_drainers = revision >= self->last_drainers ? 0 : self->last_drainers;
        announce(self, revision);
        client_wake(client);
    }
    pthread_mutex_unlock(&client->lock);
}

void client_discovery_withdraw(quoral_discovery_t *self)
{
    pthread_mutex_lock(&self->object.client->lock);
    self->is_by_hand = false;
    pthread_mutex_unlock(&self->object.client->lock);
}

quoral_discovery_t *quoral_discovery_new(quoral_client_t *client, const char *name,
                                         const quoral_discovery_options_t *options)
{
    if (!client_check(client)) {
        return NULL;
    }
    if (!instance_is_name(name)) {
        return client_refuse(INSTANCE_INVALID_NAME, "name");
    }
    quoral_discovery_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->name = xstrdup(name);
    self->options = options ? *options : (quoral_discovery_options_t){0};
    buf_t prefix = {0};
    instance_prefix(&prefix, name);
    self->fleet = client_instances_new(buf_slice(&prefix));
    self->announcement = self->options.announce ? new_announcement(name) : NULL;
    quoral_cache_options_t cache_options = {
        .on_revision = on_revision, .on_stale = on_stale, .arg = self};
    quoral_bytes_t key = {prefix.data, prefix.len};
    pthread_mutex_lock(&client->lock);
    client_list_add(&client->discoveries, self);
    self->cache = client_caches_add(client, key, &cache_options);
    client_cache_listen(self->cache, on_advance, self);
    pthread_mutex_unlock(&client->lock);
    client_clear_error();
    buf_deinit(&prefix);
    return self;
}

void quoral_discovery_destroy(quoral_discovery_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_discovery_t *self = *self_p;
    *self_p = NULL;
    if (client_is_inherited(self->object.client)) {
        return;
    }
    quoral_client_t *client = self->object.client;
    self->object.is_dead = true;
    quoral_cache_t *cache = self->cache; /* a callback that runs may still ask for it */
    quoral_cache_destroy(&cache);
    pthread_mutex_lock(&client->lock);
    if (self->announcement && !self->is_by_hand) {
        client_registration_leave(self->announcement, client_now_us());
    }
    client_object_retire(&self->object);
    pthread_mutex_unlock(&client->lock);
}

static bool is_gone(const quoral_discovery_t *self)
{
    return client_object_is_gone(&self->object, !self->announcement || self->is_by_hand ||
                                                    client_registration_state(self->announcement) ==
                                                        CLIENT_REGISTRATION_LEFT);
}

/* What changes by itself: the past is known, or a suspicion is over. */
static void mind_fleet(quoral_discovery_t *self, uint64_t now_us, uint64_t *deadline_us)
{
    if (self->object.is_dead) {
        return;
    }
    bool was_whole = client_instances_is_complete(self->fleet);
    bool is_old = client_cache_is_old(self->cache, now_us);
    client_instances_step(self->fleet, self->object.client->session, is_old, now_us);
    if (was_whole != client_instances_is_complete(self->fleet)) {
        pthread_cond_broadcast(&self->object.client->changed);
    }
    client_object_enter(&self->object);
    tell_changes(self);
    client_object_leave(&self->object);
    if (!self->object.is_dead) {
        uint64_t next_us = client_instances_deadline(self->fleet, is_old, now_us);
        *deadline_us = next_us < *deadline_us ? next_us : *deadline_us;
    }
}

/* Until the cache has reloaded after a change of history, the announced revision is one of the old history. A restored
 * cluster may reuse it for a drain that this subscriber has not seen. */
static void retract_old_revision(quoral_discovery_t *self)
{
    if (self->announced > 0 && !self->object.is_dead &&
        !client_cache_has_reached(client_feed_cache(client_cache_feed(self->cache)),
                                  self->announced)) {
        announce(self, 0);
    }
}

/* Logs why the server refuses the announcement, once for each reason. */
static void log_refusal(quoral_discovery_t *self)
{
    if (client_refusal_is_new(self->refusal, client_registration_refusal(self->announcement))) {
        char *line = xasprintf("cannot announce this subscriber under /subscribers/%s/, so "
                               "draining instances will not wait for it: %s",
                               self->name, self->refusal);
        client_object_log(&self->object, line);
    }
}

/* Lines beyond the rate limit wait for a later turn. The client takes one at least every second. */
static void log_skipped(quoral_discovery_t *self, uint64_t now_us)
{
    quoral_client_t *client = self->object.client;
    skipped_keys_t *skipped = client_instances_skipped(self->fleet);
    while (skipped->unreported > 0 && client->on_log && !self->object.is_dead &&
           log_burst_admit(&self->skipped_lines, now_us, &(uint64_t){0})) {
        client_object_log(&self->object, skipped_keys_report(skipped));
    }
}

char *client_discovery_report_skipped(quoral_discovery_t *self)
{
    return self->object.client->on_log ? NULL
                                       : skipped_keys_report(client_instances_skipped(self->fleet));
}

bool client_discoveries_turn(void *object, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_discovery_t *self = object;
    client_session_t *session = self->object.client->session;
    log_skipped(self, now_us);
    mind_fleet(self, now_us, deadline_us);
    if (self->announcement) {
        retract_old_revision(self);
        client_registration_step(self->announcement, session, now_us);
        log_refusal(self);
        uint64_t next_us = client_registration_deadline(self->announcement, now_us);
        *deadline_us = next_us < *deadline_us ? next_us : *deadline_us;
    }
    if (is_gone(self)) {
        client_registration_destroy(&self->announcement, session, now_us);
        client_instances_destroy(&self->fleet, session, now_us);
        free(self->name);
        free(self);
        return false;
    }
    return true;
}

bool quoral_discovery_wait(quoral_discovery_t *self, int64_t revision, uint32_t timeout_ms)
{
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    if (!self || !quoral_cache_wait(self->cache, revision, timeout_ms)) {
        return false;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    while (!client_instances_is_complete(self->fleet) && client_wait(client, until_us)) {
    }
    pthread_mutex_unlock(&client->lock);
    return true;
}

bool client_discovery_is_denied(quoral_discovery_t *self)
{
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    const client_feed_t *feed = client_cache_feed(self->cache);
    bool is_denied = client_session_member(client->session) && client_feed_refusal(feed).len > 0 &&
                     client_feed_denial(feed) == GRPC_PERMISSION_DENIED;
    pthread_mutex_unlock(&client->lock);
    return is_denied;
}

int64_t quoral_discovery_revision(quoral_discovery_t *self)
{
    return self ? quoral_cache_revision(self->cache) : 0;
}

/* What was told last. */
static instance_set_change_t told(quoral_discovery_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return (instance_set_change_t){0};
    }
    pthread_mutex_lock(&self->object.client->lock);
    instance_set_change_t change = self->told;
    pthread_mutex_unlock(&self->object.client->lock);
    return change;
}

uint64_t quoral_discovery_time_ms(quoral_discovery_t *self)
{
    return told(self).time_ms;
}

quoral_reason_t quoral_discovery_reason(quoral_discovery_t *self)
{
    return (quoral_reason_t)told(self).reason;
}

const instance_t *client_instance_value(const quoral_instance_t *instance)
{
    const entry_t *entry = (const void *)((const char *)instance - offsetof(entry_t, shown));
    const service_instance_t *listed = shared_object(entry->instance);
    return &listed->value;
}

bool quoral_discovery_is_suspect(quoral_discovery_t *self)
{
    if (!self || client_is_inherited(self->object.client)) {
        return false;
    }
    pthread_mutex_lock(&self->object.client->lock);
    bool is_suspect = self->is_told_suspect;
    pthread_mutex_unlock(&self->object.client->lock);
    return is_suspect;
}

bool quoral_discovery_is_stale(quoral_discovery_t *self)
{
    return !self || quoral_cache_is_stale(self->cache);
}
