/* Each service has an ordinary discovery. The setting and each mapped prefix have one watch cache, which all services
 * share. The client's lock protects the state, and only the client's thread changes it. */
#include "cli/service/service_view.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "cli/service/service_union.h"
#include "client/native/services/client_instances.h"
#include "client/native/api/client_shell.h"
#include "client/native/api/quoral_discovery_shell.h"
#include "messages/errors.h"
#include "messages/field_numbers.h"
#include "base/time/time_units.h"

/* Members log and count denied requests, so a denied prefix is read again only after users or roles have changed. The
 * view polls the auth revision for that, often at first, in case a permission was revoked by mistake. */
#define AUTH_POLL_FIRST_US 1000000u
#define AUTH_POLL_MAX_US   60000000u

typedef struct {
    service_view_t *view;
    quoral_discovery_t *discovery;
    service_union_t merged;
    bool has_events; /* in the current revision */
    bool is_loaded;
    bool is_stale;
} viewed_service_t;

/* The keys of the setting, or of a mapped prefix. */
typedef struct {
    layout_mapping_t mapping;      /* has no layout for the setting */
    quoral_cache_t *cache;         /* NULL while the user may not read the keys */
    client_instances_t *instances; /* NULL without a cache, and for the setting */
    bool was_denied;
    uint64_t auth_changes; /* auth_poll_t.changes when the source was last opened */
} view_source_t;

typedef struct {
    client_call_t call;
    bool is_in_flight;
    unsigned count;  /* polls since a permission was lost */
    uint64_t due_us; /* 0 if no poll is scheduled */
    uint64_t revision;
    uint64_t changes; /* how often a poll has found that permissions may have changed */
} auth_poll_t;

struct service_view {
    client_object_t object;
    service_view_options_t options;
    const char *const *names;
    viewed_service_t *services;
    size_t services_n;
    view_source_t setting;
    bool is_setting_changed;
    view_source_t *sources;
    size_t sources_n;
    auth_poll_t auth;
    instance_set_change_t *changes; /* of the merged lists; reported at the end of the turn */
    size_t changes_n, changes_capacity;
    int64_t
        revision; /* that all sources have reached, with their suspects; 0 while one is loading */
    bool is_loaded;
    bool is_stale;
};

/* ---- rows ---- */

static service_row_t discovered_row(const quoral_instance_t *instance, bool is_suspect)
{
    const instance_t *value = client_instance_value(instance);
    service_row_t row = {.instance = *instance,
                         .layout = "",
                         .curve_key = value->curve_key,
                         .health_error = value->health_error,
                         .is_failing = value->is_failing};
    if (is_suspect) {
        row.instance.state = (quoral_instance_state_t)INSTANCE_SET_SUSPECT;
    }
    return row;
}

static service_row_t foreign_row(const shared_t *shared)
{
    const service_instance_t *instance = shared_object(shared);
    const void *metadata = instance->value.metadata;
    return (service_row_t){.instance = {.name = instance->name,
                                        .address = instance->value.address,
                                        .metadata = metadata,
                                        .metadata_n = instance->value.metadata_n,
                                        .weight = instance->value.weight,
                                        .state = (quoral_instance_state_t)instance->state,
                                        .revision = instance->revision},
                           .layout = instance->layout->name};
}

/* Takes the first foreign instance of each name. */
static void take_foreign(const service_union_t *merged, service_rows_t *rows)
{
    const char *last = NULL;
    rows->foreign = xcalloc(merged->n + 1, sizeof(shared_t *));
    for (size_t i = 0; i < merged->n; i++) {
        const service_union_entry_t *entry = &merged->entries[i];
        if (entry->instance && (!last || strcmp(last, entry->name) != 0)) {
            rows->foreign[rows->foreign_n++] = shared_ref(entry->instance);
            last = entry->name;
        }
    }
}

/* The union's entries under /services/ are not used here, because they may reflect only part of a revision. */
service_rows_t service_view_rows(service_view_t *self, size_t service)
{
    service_rows_t rows = {.discovered =
                               quoral_discovery_instances(self->services[service].discovery)};
    pthread_mutex_lock(&self->object.client->lock);
    take_foreign(&self->services[service].merged, &rows);
    for (char *line; (line = client_discovery_report_skipped(self->services[service].discovery));
         free(line)) {
        fprintf(self->options.warnings, "Warning: %s\n", line);
    }
    pthread_mutex_unlock(&self->object.client->lock);
    size_t own_n = quoral_instances_size(rows.discovered);
    rows.revision = quoral_instances_revision(rows.discovered);
    rows.items = xcalloc(own_n + rows.foreign_n + 1, sizeof *rows.items);
    for (size_t own = 0, foreign = 0; own < own_n || foreign < rows.foreign_n;) {
        const quoral_instance_t *instance = quoral_instances_at(rows.discovered, own);
        int order = !instance ? 1
                    : foreign == rows.foreign_n
                        ? -1
                        : strcmp(instance->name, foreign_row(rows.foreign[foreign]).instance.name);
        rows.items[rows.n++] =
            order > 0 ? foreign_row(rows.foreign[foreign])
                      : discovered_row(instance, quoral_instances_is_suspect(rows.discovered, own));
        own += order <= 0;
        foreign += order >= 0;
    }
    return rows;
}

void service_rows_deinit(service_rows_t *rows)
{
    for (size_t i = 0; i < rows->foreign_n; i++) {
        shared_unref(&rows->foreign[i]);
    }
    free(rows->foreign);
    free(rows->items);
    quoral_instances_destroy(&rows->discovered);
    *rows = (service_rows_t){0};
}

/* ---- callbacks, without the lock ---- */

static void report_update(const service_view_t *self)
{
    if (self->options.on_update) {
        self->options.on_update(self->options.arg);
    }
}

static void report_change(const service_view_t *self, const instance_set_change_t *change,
                          service_row_t row)
{
    if (self->options.on_event) {
        self->options.on_event(self->options.arg, &(service_event_t){.event = change->event,
                                                                     .reason = change->reason,
                                                                     .time_ms = change->time_ms,
                                                                     .row = row});
    }
}

static void on_discovery_event(void *arg, quoral_discovery_t *discovery, quoral_event_t event,
                               const quoral_instance_t *instance)
{
    viewed_service_t *service = arg;
    service_view_t *self = service->view;
    instance_set_change_t change = {.event = (instance_set_event_t)event,
                                    .reason =
                                        (instance_set_reason_t)quoral_discovery_reason(discovery),
                                    .time_ms = quoral_discovery_time_ms(discovery)};
    pthread_mutex_lock(&self->object.client->lock);
    (void)service_union_apply(&service->merged, "", instance->name, &change); /* is never hidden */
    pthread_mutex_unlock(&self->object.client->lock);
    service->has_events = true;
    report_change(self, &change,
                  change.instance
                      ? foreign_row(change.instance)
                      : discovered_row(instance, quoral_discovery_is_suspect(discovery)));
    report_update(self);
    shared_unref(&change.instance);
}

static void on_discovery_revision(void *arg, quoral_discovery_t *discovery, int64_t revision)
{
    (void)discovery;
    (void)revision;
    viewed_service_t *service = arg;
    service->is_loaded = true;
    if (service->has_events) { /* a drain can be announced only once its revision is complete */
        service->has_events = false;
        report_update(service->view);
    }
}

static void on_discovery_stale(void *arg, quoral_discovery_t *discovery, bool stale)
{
    (void)discovery;
    ((viewed_service_t *)arg)->is_stale = stale;
}

/* ---- sources, under the lock ---- */

static void on_setting(void *arg, const client_cache_changes_t *changes, uint64_t now_us)
{
    (void)now_us;
    service_view_t *self = arg;
    self->is_setting_changed = self->is_setting_changed || changes->n > 0;
}

static void on_keys(void *instances, const client_cache_changes_t *changes, uint64_t now_us)
{
    client_instances_change(instances, changes, now_us);
}

static void open_source(service_view_t *self, view_source_t *source)
{
    source->auth_changes = self->auth.changes;
    source->cache =
        client_caches_add(self->object.client, quoral_str(source->mapping.prefix), NULL);
    if (source->mapping.layout) {
        source->instances =
            client_instances_new_with_layout(&source->mapping, self->names, self->services_n);
        client_cache_listen(source->cache, on_keys, source->instances);
    } else {
        client_cache_listen(source->cache, on_setting, self);
    }
}

/* Takes the change's reference. */
static void merge(service_view_t *self, const client_folder_t *folder, instance_set_change_t change)
{
    const service_instance_t *instance = shared_object(change.instance);
    if (service_union_apply(&self->services[folder->service].merged, folder->key, instance->name,
                            &change)) {
        self->changes = xgrow(self->changes, &self->changes_capacity, self->changes_n + 1,
                              sizeof *self->changes);
        self->changes[self->changes_n++] = change;
    } else {
        shared_unref(&change.instance);
    }
}

static void merge_changes(service_view_t *self, const view_source_t *source)
{
    const client_folder_t *folder = NULL;
    for (size_t i = 0; (folder = client_instances_folder(source->instances, i)); i++) {
        instance_set_change_t change;
        while (instance_set_take_change(folder->set, &change)) {
            merge(self, folder, change);
        }
    }
}

/* Stops watching the keys, and removes their instances. */
static void close_source(service_view_t *self, view_source_t *source, uint64_t now_us)
{
    if (source->instances) {
        merge_changes(self, source);
        const client_folder_t *folder = NULL;
        for (size_t i = 0; (folder = client_instances_folder(source->instances, i)); i++) {
            for (size_t k = 0; k < instance_set_size(folder->set); k++) {
                merge(self, folder,
                      (instance_set_change_t){.event = INSTANCE_SET_REMOVED,
                                              .instance = instance_set_ref(folder->set, k)});
            }
        }
    }
    client_caches_remove(&source->cache);
    client_instances_destroy(&source->instances, self->object.client->session, now_us);
}

static void on_auth_status(client_call_t *call, uint64_t now_us)
{
    (void)now_us;
    auth_poll_t *auth = call->owner;
    auth->is_in_flight = false;
    if (call->code != GRPC_OK) {
        return;
    }
    bool is_enabled = false;
    uint64_t revision = 0;
    slice_t rest = call->answer;
    for (wire_field_t field; wire_next(&rest, &field) == 0;) {
        is_enabled |= field.number == PB_AUTH_STATUS_RESPONSE_ENABLED && field.value;
        revision = field.number == PB_AUTH_STATUS_RESPONSE_AUTH_REVISION ? field.value : revision;
    }
    auth->changes += !is_enabled || revision != auth->revision;
    auth->revision = revision;
}

/* Call it while a source is denied. Every user may read the auth revision. Returns when the next call is due. */
static uint64_t poll_auth(service_view_t *self, uint64_t now_us)
{
    auth_poll_t *auth = &self->auth;
    if (!auth->is_in_flight && auth->due_us == 0) {
        auth->due_us = now_us + backoff_delay(auth->count++, AUTH_POLL_FIRST_US, AUTH_POLL_MAX_US);
    } else if (!auth->is_in_flight && now_us >= auth->due_us) {
        auth->due_us = 0;
        auth->is_in_flight = true;
        auth->call = (client_call_t){.method = "etcdserverpb.Auth/AuthStatus",
                                     .is_repeatable = true,
                                     .deadline_us = now_us + CLIENT_QUESTION_US,
                                     .on_done = on_auth_status,
                                     .owner = auth};
        client_session_call(self->object.client->session, &auth->call, now_us);
    }
    /* A call can end after this turn's last step, without an event that would start another turn. */
    return auth->due_us ? auth->due_us : now_us + AUTH_POLL_FIRST_US;
}

/* Closes a source that the user may not read, and opens it again when that may have changed. It runs before libquoral
 * would log the refusal. Other errors leave the cache stale, so that its instances stay in use. */
static void check_access(service_view_t *self, view_source_t *source, uint64_t now_us)
{
    if (source->cache && slice_starts_with(client_feed_refusal(client_cache_feed(source->cache)),
                                           slice_str(api_error_text(API_PERMISSION_DENIED)))) {
        bool was_in_use = source == &self->setting && self->sources_n > 0;
        size_t changes_n = self->changes_n;
        if (client_cache_told(source->cache).revision > 0) {
            self->auth.count = 0;
            self->auth.due_us = 0;
        }
        close_source(self, source, now_us);
        source->was_denied = true;
        self->is_setting_changed = self->is_setting_changed || source == &self->setting;
        if (was_in_use || self->changes_n > changes_n) {
            fprintf(self->options.warnings,
                    "Warning: the permission to read %s was lost, so instances of other frameworks "
                    "may be missing\n",
                    source->mapping.prefix);
        }
    } else if (!source->cache &&
               (!source->was_denied || source->auth_changes != self->auth.changes)) {
        open_source(self, source);
    }
}

static layout_map_t read_setting(const service_view_t *self)
{
    layout_map_t map = {0};
    if (self->setting.cache) {
        const keymap_t *keys =
            client_cache_map(client_feed_cache(client_cache_feed(self->setting.cache)));
        keymap_place_t place = keymap_seek(keys, slice_str(LAYOUT_MAP_PREFIX));
        for (const keymap_item_t *item = NULL; (item = keymap_next(keys, &place));) {
            (void)layout_map_add(&map, slice_skip(item->key, strlen(LAYOUT_MAP_PREFIX)),
                                 item->value);
        }
    }
    return map;
}

/* Makes the sources equal to the mappings. Those that are unchanged keep their state. */
static void set_sources(service_view_t *self, const layout_map_t *map, uint64_t now_us)
{
    view_source_t *sources = xcalloc(map->n + 1, sizeof *sources);
    for (size_t i = 0; i < self->sources_n; i++) {
        view_source_t *old = &self->sources[i];
        const layout_mapping_t *same = layout_map_find(map, slice_str(old->mapping.prefix));
        if (same && same->layout == old->mapping.layout &&
            strcmp(same->prefix, old->mapping.prefix) == 0) {
            sources[same - map->items] = *old;
        } else {
            close_source(self, old, now_us);
            free(old->mapping.prefix);
        }
    }
    for (size_t i = 0; i < map->n; i++) {
        if (!sources[i].mapping.prefix) {
            sources[i].mapping =
                (layout_mapping_t){xstrdup(map->items[i].prefix), map->items[i].layout};
        }
    }
    free(self->sources);
    self->sources = sources;
    self->sources_n = map->n;
}

/* ---- a turn of the client's thread ---- */

typedef struct {
    int64_t revision;
    bool is_loaded;
    bool is_stale;
    uint64_t deadline_us;
} view_status_t;

static void step_source(service_view_t *self, view_source_t *source, uint64_t now_us,
                        view_status_t *status)
{
    if (!source->cache) {
        status->deadline_us = earlier(status->deadline_us, poll_auth(self, now_us));
        return;
    }
    int64_t revision = client_cache_told(source->cache).revision;
    bool is_stale = client_cache_is_old(source->cache, now_us);
    status->is_loaded = status->is_loaded && revision > 0;
    /* A prefix that was just added to the setting does not make the view stale while it loads. */
    status->is_stale = status->is_stale || (revision > 0 && is_stale);
    if (source->instances) {
        client_instances_step(source->instances, self->object.client->session, is_stale, now_us);
        merge_changes(self, source);
        status->deadline_us = earlier(
            status->deadline_us, client_instances_deadline(source->instances, is_stale, now_us));
        revision = client_instances_is_complete(source->instances) ? revision : 0;
    }
    status->revision = revision < status->revision ? revision : status->revision;
}

static void report(service_view_t *self, const view_status_t *status)
{
    bool is_updated = self->changes_n > 0 || (status->is_loaded && !self->is_loaded);
    self->is_loaded = self->is_loaded || status->is_loaded;
    bool was_stale = self->is_stale;
    self->is_stale = status->is_stale || !self->is_loaded;
    if (self->is_stale && !was_stale) {
        self->auth.revision =
            0; /* a restored cluster can have other permissions at the same revision */
    }
    if (!is_updated && was_stale == self->is_stale) {
        return;
    }
    client_object_enter(&self->object);
    for (size_t i = 0; i < self->changes_n; i++) {
        report_change(self, &self->changes[i], foreign_row(self->changes[i].instance));
        shared_unref(&self->changes[i].instance);
    }
    self->changes_n = 0;
    if (is_updated) {
        report_update(self);
    }
    if (was_stale != self->is_stale && self->options.on_stale) {
        self->options.on_stale(self->options.arg, self->is_stale,
                               quoral_discovery_revision(self->services[0].discovery));
    }
    client_object_leave(&self->object);
}

static uint64_t turn(void *arg, uint64_t now_us)
{
    service_view_t *self = arg;
    view_status_t status = {.revision = INT64_MAX, .is_loaded = true, .deadline_us = DEADLINE_NONE};
    check_access(self, &self->setting, now_us);
    step_source(self, &self->setting, now_us, &status);
    if (self->is_setting_changed) {
        self->is_setting_changed = false;
        layout_map_t map = read_setting(self);
        set_sources(self, &map, now_us);
        layout_map_deinit(&map);
    }
    for (size_t i = 0; i < self->sources_n; i++) {
        check_access(self, &self->sources[i], now_us);
        step_source(self, &self->sources[i], now_us, &status);
    }
    for (size_t i = 0; i < self->services_n; i++) {
        status.is_loaded = status.is_loaded && self->services[i].is_loaded;
        status.is_stale = status.is_stale || self->services[i].is_stale;
    }
    if (status.revision != self->revision) {
        self->revision = status.revision;
        pthread_cond_broadcast(&self->object.client->changed);
    }
    report(self, &status);
    return status.deadline_us;
}

/* ---- the owner's side ---- */

service_view_t *service_view_new(quoral_client_t *client, const char *const *names, size_t n,
                                 const service_view_options_t *options)
{
    service_view_t *self = xcalloc(1, sizeof *self);
    self->object.client = client;
    self->options = *options;
    self->names = names;
    self->services = xcalloc(n + 1, sizeof *self->services);
    self->services_n = n;
    self->setting.mapping.prefix = xstrdup(LAYOUT_MAP_PREFIX);
    self->is_stale = true;
    for (size_t i = 0; i < n; i++) {
        self->services[i] = (viewed_service_t){.view = self, .is_stale = true};
        quoral_discovery_options_t discovery = {.on_event = on_discovery_event,
                                                .on_revision = on_discovery_revision,
                                                .on_stale = on_discovery_stale,
                                                .arg = &self->services[i],
                                                .announce = options->announce};
        self->services[i].discovery = quoral_discovery_new(client, names[i], &discovery);
    }
    pthread_mutex_lock(&client->lock);
    client->on_turn = turn;
    client->turn_arg = self;
    client_wake(client);
    pthread_mutex_unlock(&client->lock);
    return self;
}

void service_view_destroy(service_view_t **self_p)
{
    service_view_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    quoral_client_t *client = self->object.client;
    pthread_mutex_lock(&client->lock);
    client->on_turn = NULL;
    client_object_retire(&self->object);
    if (self->auth.is_in_flight) {
        client_session_cancel(client->session, &self->auth.call, client_now_us());
    }
    close_source(self, &self->setting, client_now_us());
    set_sources(self, &(layout_map_t){0}, client_now_us());
    pthread_mutex_unlock(&client->lock);
    for (size_t i = 0; i < self->services_n; i++) {
        quoral_discovery_destroy(&self->services[i].discovery);
        service_union_deinit(&self->services[i].merged);
    }
    for (size_t i = 0; i < self->changes_n; i++) {
        shared_unref(&self->changes[i].instance);
    }
    free(self->changes);
    free(self->sources);
    free(self->setting.mapping.prefix);
    free(self->services);
    free(self);
}

bool service_view_is_loaded(service_view_t *self)
{
    pthread_mutex_lock(&self->object.client->lock);
    bool is_loaded = self->is_loaded;
    pthread_mutex_unlock(&self->object.client->lock);
    return is_loaded;
}

bool service_view_wait(service_view_t *self, int64_t revision, uint32_t timeout_ms)
{
    for (size_t i = 0; i < self->services_n; i++) {
        if (!quoral_discovery_wait(self->services[i].discovery, revision, timeout_ms)) {
            return false;
        }
    }
    quoral_client_t *client = self->object.client;
    uint64_t until_us = client_now_us() + (uint64_t)timeout_ms * US_PER_MS;
    pthread_mutex_lock(&client->lock);
    while (self->revision < revision && client_wait(client, until_us)) {
    }
    bool is_there = self->revision >= revision;
    if (!is_there) {
        client_wait_failed(client, client_feeds_refusal(&client->feeds),
                           "the instances of other frameworks");
    }
    pthread_mutex_unlock(&client->lock);
    return is_there;
}

void service_view_announce(service_view_t *self, size_t service, int64_t revision)
{
    quoral_discovery_announce(self->services[service].discovery, revision);
}
