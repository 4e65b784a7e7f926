#include "actors/gateway/api/reports/suspects.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/services/removed_instances.h"
#include "messages/limits.h"
#include "store/mvcc/read/mvcc_age.h"

enum { NEAR_MS = 600000 };

struct suspects {
    const memory_budget_t *memory;
    uint64_t now_ms;
    bool scans_all;
    bool has_live;        /* at least one instance is live */
    bool sets_suspect_ms; /* a live instance sets suspect_ms */
    int64_t from;         /* the first revision to scan; 0 = not determined yet */
    int64_t compacted;
    uint64_t compacted_ms; /* the time of that revision; 0 = none or unknown */
    bool was_set_back;     /* compacted_ms is the start of a later era instead */
    uint64_t longest_ms;   /* the longest suspect_ms among the service's instances */
    buf_t place;
    removed_instances_t removed;
    size_t prefix_len;
    bool has_recent_expiry; /* an instance has expired within its suspect_ms */
    instance_set_t *instances;
    const char **names; /* borrowed from the instance set */
    size_t count, capacity;
};

suspects_t *suspects_new(uint64_t now_ms, bool scans_all, const memory_budget_t *memory)
{
    suspects_t *self = xcalloc(1, sizeof *self);
    self->memory = memory;
    self->now_ms = now_ms;
    self->scans_all = scans_all;
    self->instances = instance_set_new();
    return self;
}

void suspects_destroy(suspects_t **self_p)
{
    suspects_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        buf_deinit(&self->place);
        removed_instances_deinit(&self->removed);
        instance_set_destroy(&self->instances);
        free(self->names);
        free(self);
    }
}

/* ---- removed instances ---- */

static void update_longest(suspects_t *self, uint64_t suspect_ms)
{
    self->longest_ms = suspect_ms > self->longest_ms ? suspect_ms : self->longest_ms;
}

static bool may_be_suspect(suspects_t *self, const removed_instance_t *past)
{
    instance_t value;
    if (past->removal.cause != REMOVAL_EXPIRED || instance_read(past->kv.value, &value)) {
        return false;
    }
    update_longest(self, value.suspect_ms);
    bool has_recent_expiry = past->time_ms + value.suspect_ms > self->now_ms;
    instance_deinit(&value);
    return has_recent_expiry;
}

/* Keeps all removals, not only expiries, because deciding whether most instances have expired needs the earlier
 * membership. */
static int on_removal(void *context, const mvcc_event_t *event)
{
    suspects_t *self = context;
    native_kv_t before;
    if (event->prev_kv.len == 0 || native_kv_read(event->prev_kv, &before)) {
        return 0;
    }
    removed_instance_t past = {
        .name = slice(before.key.data + self->prefix_len, before.key.len - self->prefix_len),
        .kv = before,
        .revision = event->revision,
        .removal = event->removal,
        .time_ms = event->time_ms};
    if (!memory_admits(self->memory, self->removed.texts.len, before.key.len + before.value.len)) {
        return SUSPECTS_TOO_MANY;
    }
    removed_instances_add(&self->removed, &past);
    self->has_recent_expiry = self->has_recent_expiry || may_be_suspect(self, &past);
    return 0;
}

/* If the clocks have been set back, the compacted revision can be dated years ahead, and the wait for its suspects
 * would last that long. It counts from the latest era's first revision instead, which was written afterwards. */
static int find_compacted_time(suspects_t *self, const view_t *view)
{
    int rc = mvcc_first_time(view->reader, &view->head, self->compacted, &self->compacted_ms);
    if (rc || self->compacted_ms <= self->now_ms) {
        return rc;
    }
    mvcc_eras_t eras;
    uint64_t start_ms = 0;
    rc = mvcc_eras(view->reader, &eras);
    for (size_t i = eras.count; rc == 0 && i > 0 && start_ms == 0; i--) {
        rc = mvcc_time_of(view->reader, eras.starts[i - 1], &start_ms);
    }
    self->was_set_back = start_ms != 0;
    self->compacted_ms = start_ms ? start_ms : self->compacted_ms;
    return rc;
}

static int find_begin(suspects_t *self, const view_t *view)
{
    int64_t before = 0;
    uint64_t past_ms = self->scans_all ? INSTANCE_SET_HISTORY_MS : NEAR_MS;
    uint64_t since_ms = self->now_ms > past_ms ? self->now_ms - past_ms : 0;
    int rc = mvcc_revision_at(view->reader, &view->head, since_ms, self->now_ms, &before);
    self->from = before + 1;
    self->compacted = view->head.compacted;
    return rc || self->compacted <= 0 ? rc : find_compacted_time(self, view);
}

int suspects_scan(suspects_t *self, const view_t *view, const mvcc_interval_t *keys)
{
    int rc = self->from ? 0 : find_begin(self, view);
    self->prefix_len = keys->key.len;
    rc = rc ? rc
            : mvcc_removals(view->reader, &view->head, keys, self->from, view->head.revision,
                            LIMIT_CATCHUP_EVENTS, on_removal, self, &self->place);
    if (rc == 0 && self->place.len) {
        return SUSPECTS_MORE;
    }
    if (!self->has_recent_expiry) {
        removed_instances_deinit(&self->removed);
    }
    return rc;
}

/* ---- live instances ---- */

/* Most instances do not set suspect_ms, and a substring search avoids parsing their JSON. */
static void read_suspect_ms(suspects_t *self, slice_t value)
{
    static const char member[] = "suspect_ms";
    instance_t instance;
    bool sets_suspect_ms = memmem(value.data, value.len, member, sizeof member - 1) != NULL;
    self->sets_suspect_ms = self->sets_suspect_ms || sets_suspect_ms;
    if (!sets_suspect_ms) {
        update_longest(self, INSTANCE_SUSPECT_MS);
    } else if (instance_read(value, &instance) == 0) {
        update_longest(self, instance.suspect_ms);
        instance_deinit(&instance);
    }
}

void suspects_put(suspects_t *self, slice_t name, const native_kv_t *kv)
{
    self->has_live = true;
    read_suspect_ms(self, kv->value);
    if (self->has_recent_expiry) {
        instance_set_put(self->instances, name, kv, 0);
    }
}

bool suspects_need_full_scan(const suspects_t *self)
{
    return !self->scans_all && (!self->has_live || self->sets_suspect_ms);
}

static void add(suspects_t *self, const service_instance_t *instance)
{
    self->names = xgrow(self->names, &self->capacity, self->count + 1, sizeof *self->names);
    self->names[self->count++] = instance->name;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

void suspects_finish(suspects_t *self, int64_t revision)
{
    if (!self->has_recent_expiry) {
        return;
    }
    instance_set_replay_removals(self->instances, removed_instances_items(&self->removed),
                                 self->removed.n, revision, self->now_ms);
    removed_instances_deinit(&self->removed);
    for (size_t i = 0; i < instance_set_size(self->instances); i++) {
        const service_instance_t *instance = instance_set_at(self->instances, i);
        if (instance->state == INSTANCE_SET_SUSPECT) {
            add(self, instance);
        }
    }
    const service_instance_t *missing = NULL;
    for (size_t at = 0; (missing = instance_set_next_missing(self->instances, &at));) {
        add(self, missing);
    }
    if (self->count) {
        qsort(self->names, self->count, sizeof *self->names, by_name);
    }
}

/* An instance that expired in the compacted history may stay a suspect for as long as any other instance of the
 * service. Instances that expired later are only suspects if most expired with them. The unknown ones count towards
 * that, too, which doubles the time. A client also restarts that time when it notices that the clocks were set back. */
int64_t suspects_unknown_through(const suspects_t *self)
{
    uint64_t longest_ms = self->has_live ? self->longest_ms : INSTANCE_SUSPECT_MS;
    uint64_t counts_ms = longest_ms * (1U + self->has_recent_expiry + self->was_set_back);
    return self->compacted_ms && self->compacted_ms + counts_ms > self->now_ms ? self->compacted
                                                                               : 0;
}

size_t suspects_count(const suspects_t *self)
{
    return self->count;
}

const char *suspects_name(const suspects_t *self, size_t i)
{
    return self->names[i];
}
