#include "client/native/api/service_follows_shell.h"

#include <assert.h>

#include "base/text/json_writer.h"
#include "base/text/utf8.h"

enum { KEYS_BYTES_MAX = 4000 };

/* ---- the plan ---- */

bool service_follows_are_usable(const quoral_service_plan_t *plan)
{
    if (plan->follows_n > SERVICE_FOLLOWS_MAX) {
        return client_refuse("follows_n is %zu, more than %d", plan->follows_n,
                             SERVICE_FOLLOWS_MAX);
    }
    if (!plan->follows && plan->follows_n > 0) {
        return client_refuse("follows is NULL, but follows_n is %zu", plan->follows_n);
    }
    return plan->follows_n > 0 || !plan->applies_itself ||
           client_refuse("applies_itself is true, but follows is empty");
}

/* The keys must be valid text, because they are stored in JSON. */
bool service_follows_belong_to(const quoral_service_plan_t *plan, const quoral_client_t *client)
{
    size_t bytes = 0;
    for (size_t i = 0; i < plan->follows_n; i++) {
        const quoral_cache_t *cache = plan->follows[i];
        if (!cache || !client_owns(client, cache)) {
            return client_refuse("follows[%zu] is %s", i,
                                 cache ? "a cache of another client" : "NULL");
        }
        bool is_exact = false;
        slice_t key = client_cache_key(cache, &is_exact);
        if (!utf8_is_valid(key) || (key.len && memchr(key.data, 0, key.len))) {
            return client_refuse("follows[%zu] has a key that is not valid text", i);
        }
        bytes += key.len;
    }
    return bytes <= KEYS_BYTES_MAX ||
           client_refuse("the followed keys total %zu bytes, more than %d", bytes, KEYS_BYTES_MAX);
}

/* ---- the value ---- */

/* Writes the keys of the exact caches, or of the prefix caches, as an array. Omits an empty array. */
static void write_keys(const service_follows_t *self, const char *name, bool exact,
                       json_writer_t *json)
{
    size_t written = 0;
    for (size_t i = 0; i < self->count; i++) {
        bool is_exact = false;
        slice_t key = client_cache_key(self->caches[i], &is_exact);
        if (is_exact != exact) {
            continue;
        }
        if (written++ == 0) {
            json_write_open(json, name, '[');
        }
        json_write_slice(json, NULL, key);
    }
    if (written) {
        json_write_close(json, ']');
    }
}

void service_follows_init(service_follows_t *self, const quoral_service_plan_t *plan)
{
    *self = (service_follows_t){.count = plan->follows_n, .applies_itself = plan->applies_itself};
    for (size_t i = 0; i < self->count; i++) {
        self->caches[i] = plan->follows[i];
    }
    /* These members are appended to an object that already has others. */
    json_writer_t json = {.out = &self->members, .needs_comma = true};
    write_keys(self, "follows", false, &json);
    write_keys(self, "follows_keys", true, &json);
}

void service_follows_deinit(service_follows_t *self)
{
    buf_deinit(&self->members);
}

void service_follows_write(const service_follows_t *self, buf_t *value)
{
    if (self->members.len) {
        assert(value->len && value->data[value->len - 1] == '}');
        value->len--;
        buf_append(value, self->members.data, self->members.len);
        buf_text(value, "}");
    }
}

/* ---- progress ---- */

void service_follows_forget(service_follows_t *self, const quoral_cache_t *cache)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->caches[i] == cache) {
            self->last[i] = client_cache_told(cache);
            self->caches[i] = NULL;
        }
    }
}

static client_told_t progress_of(const service_follows_t *self, size_t i)
{
    return self->caches[i] ? client_cache_told(self->caches[i]) : self->last[i];
}

static bool is_applied(const service_follows_t *self, size_t i)
{
    client_told_t told = progress_of(self, i);
    return self->applied >= told.changed || self->carried[i] == told.changes + 1;
}

void service_follows_set_applied(service_follows_t *self, int64_t revision)
{
    self->applied = revision;
}

/* The other caches may switch to the new history earlier or later than this one. */
void service_follows_reset(service_follows_t *self, const quoral_cache_t *cache)
{
    bool is_followed = false;
    for (size_t i = 0; i < self->count; i++) {
        is_followed |= self->caches[i] == cache;
    }
    if (is_followed) {
        for (size_t i = 0; i < self->count; i++) {
            self->carried[i] = is_applied(self, i) ? progress_of(self, i).changes + 1 : 0;
        }
        self->applied = 0;
    }
}

/* Returns false while the cache awaits a reset. */
static bool is_current(const quoral_cache_t *cache)
{
    const client_cache_t *core = client_feed_cache(client_cache_feed(cache));
    return client_cache_has_reached(core, client_cache_told(cache).revision);
}

/* An application that has applied the last change of the followed keys is as current as its slowest cache. */
client_told_t service_follows_progress(const service_follows_t *self)
{
    client_told_t all = {0};
    bool has_all = true, is_outdated = false;
    for (size_t i = 0; i < self->count; i++) {
        client_told_t one = progress_of(self, i);
        all.revision = i == 0 || one.revision < all.revision ? one.revision : all.revision;
        all.changed = one.changed > all.changed ? one.changed : all.changed;
        has_all &= is_applied(self, i);
        is_outdated |= self->caches[i] && !is_current(self->caches[i]);
    }
    if (self->applies_itself && (!has_all || self->applied > all.revision)) {
        all.revision = self->applied;
    }
    if (is_outdated) {
        all.revision = 0; /* it belongs to a history that the cluster no longer has */
    }
    return all;
}
