#include "actors/gateway/discovery/service_history.h"

#include <stdlib.h>

#include "base/time/budget.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/services/address.h"
#include "messages/services/service_instance.h"

enum {
    ADDRESS_BYTES_MAX = 255,
    EXPIRY_DELAY_MS = 1000, /* the leader revokes a lease slightly after its TTL */
    RENEWALS = 3,           /* per TTL, by a worker */
};

struct service_history {
    service_record_t **records;
    size_t n, capacity;
    size_t lost_n;           /* records with changes but without keys */
    size_t bytes, bytes_max; /* of the changes that can be dropped: all but each record's newest */
    bool is_started;
    size_t started_n; /* records that service_history_start_some has passed */
};

service_history_t *service_history_new(size_t bytes_max)
{
    service_history_t *self = xcalloc(1, sizeof *self);
    self->bytes_max = bytes_max;
    return self;
}

static size_t change_bytes(const service_change_t *change)
{
    return sizeof *change + strlen(change->instance) + strlen(change->address) +
           strlen(change->health_error);
}

static int by_value(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a;
    int64_t y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

/* Within a revision, the older key comes first, so that a key's removal follows its registration and precedes the
 * registration of its replacement. */
static int by_revision(const void *a, const void *b)
{
    const service_change_t *x = *(service_change_t *const *)a;
    const service_change_t *y = *(service_change_t *const *)b;
    int order = by_value(&x->revision, &y->revision);
    order = order ? order : by_value(&x->create_revision, &y->create_revision);
    order = order ? order : strcmp(x->instance, y->instance);
    return order ? order : (int)x->event - (int)y->event;
}

static const heap_order_t change_order = {sizeof(service_change_t *), by_revision, NULL};

/* Drops the `n` oldest changes. At least one must remain. */
static void drop_oldest(service_history_t *self, service_record_t *record, size_t n)
{
    if (n == 0) {
        return;
    }
    for (size_t i = 0; i < n; i++) {
        self->bytes -= change_bytes(record->changes[i]);
        free(record->changes[i]);
    }
    record->changes_n -= n;
    memmove(record->changes, record->changes + n, record->changes_n * sizeof *record->changes);
}

static void free_record(service_history_t *self, service_record_t *record)
{
    if (record->changes_n > 0) {
        drop_oldest(self, record, record->changes_n - 1);
        free(record->changes[0]);
    }
    for (service_change_t *change = NULL; record->loaded.count > 0; free(change)) {
        heap_pop(&record->loaded, &change_order, &change);
    }
    heap_deinit(&record->loaded);
    free(record->changes);
    free(record->last_crash);
    free(record->service);
    free(record->folder);
    free(record->mapped_prefix);
    free(record);
}

void service_history_destroy(service_history_t **self_p)
{
    service_history_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        for (size_t i = 0; i < self->n; i++) {
            free_record(self, self->records[i]);
        }
        free(self->records);
        free(self);
    }
}

/* ---- records ---- */

static int compare(const service_record_t *record, const service_folder_t *folder)
{
    int order = strcmp(record->service, folder->service);
    return order ? order : slice_compare(slice_str(record->folder), folder->folder);
}

static size_t lower_bound(const service_history_t *self, const service_folder_t *folder)
{
    size_t from = 0;
    size_t to = self->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (compare(self->records[middle], folder) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

static service_record_t *find_or_add(service_history_t *self, const service_folder_t *folder)
{
    size_t at = lower_bound(self, folder);
    if (at < self->n && compare(self->records[at], folder) == 0) {
        return self->records[at];
    }
    service_record_t *record = xcalloc(1, sizeof *record);
    record->service = xstrdup(folder->service);
    record->folder = xstrndup(folder->folder.data, folder->folder.len);
    if (folder->mapping) {
        record->mapped_prefix = xstrdup(folder->mapping->prefix);
        record->layout = folder->mapping->layout;
    }
    self->records = xgrow(self->records, &self->capacity, self->n + 1, sizeof *self->records);
    memmove(&self->records[at + 1], &self->records[at], (self->n - at) * sizeof *self->records);
    self->records[at] = record;
    self->n++;
    return record;
}

static const service_change_t *newest(const service_record_t *record)
{
    return record->changes[record->changes_n - 1];
}

static bool is_lost(const service_record_t *record)
{
    return record->changes_n > 0 && record->keys == 0;
}

/* Forgets the folders that have been empty the longest. It waits for twice the limit, so that it runs rarely. */
static void bound_lost(service_history_t *self)
{
    if (self->lost_n <= (size_t)2 * LIMIT_SERVICES_LOST) {
        return;
    }
    int64_t *revisions = xcalloc(self->lost_n, sizeof *revisions);
    size_t count = 0;
    for (size_t i = 0; i < self->n; i++) {
        if (is_lost(self->records[i])) {
            revisions[count++] = newest(self->records[i])->revision;
        }
    }
    qsort(revisions, count, sizeof *revisions, by_value);
    size_t excess = count - LIMIT_SERVICES_LOST;
    int64_t last = revisions[excess - 1];
    size_t ties = 0; /* how many of those that were lost in revision `last` are forgotten */
    while (ties < excess && revisions[excess - 1 - ties] == last) {
        ties++;
    }
    free(revisions);
    size_t kept = 0;
    for (size_t i = 0; i < self->n; i++) {
        service_record_t *record = self->records[i];
        int64_t revision = is_lost(record) ? newest(record)->revision : INT64_MAX;
        if (revision < last || (revision == last && ties > 0)) {
            ties -= revision == last;
            free_record(self, record);
            self->lost_n--;
        } else {
            self->records[kept++] = record;
        }
    }
    self->n = kept;
}

/* All records give up changes, because otherwise services that were lost long ago would keep the memory forever. */
static void enforce_limits(service_history_t *self)
{
    bound_lost(self);
    while (self->bytes > self->bytes_max) {
        for (size_t i = 0; i < self->n; i++) {
            drop_oldest(self, self->records[i], self->records[i]->changes_n / 2);
        }
    }
}

/* ---- changes ---- */

/* Copies a change and its texts into one allocation. */
static service_change_t *copy_change(const service_change_t *from, const char *name)
{
    size_t name_bytes = strlen(name) + 1;
    size_t address_len = strnlen(from->address, ADDRESS_BYTES_MAX);
    size_t error_at = name_bytes + address_len + 1;
    size_t error_bytes = strlen(from->health_error) + 1;
    service_change_t *change = xcalloc(1, sizeof *change + error_at + error_bytes);
    *change = *from;
    memcpy(change->instance, name, name_bytes);
    change->address = memcpy(change->instance + name_bytes, from->address, address_len);
    change->health_error = memcpy(change->instance + error_at, from->health_error, error_bytes);
    return change;
}

static service_change_t *new_change(const service_instance_t *instance, change_event_t event,
                                    int64_t revision, uint64_t time_ms)
{
    const char *error = instance->value.health_error;
    bool has_failed = event >= CHANGE_EVENT_LEFT && error &&
                      slice_starts_with(slice_str(error), slice_str(INSTANCE_CRASH_PREFIX));
    bool has_expired = event == CHANGE_EVENT_EXPIRED && instance->state != INSTANCE_SET_DRAINING;
    service_change_t change = {.event = event,
                               .is_crash = has_failed || has_expired,
                               .revision = revision,
                               .create_revision = instance->create_revision,
                               .time_ms = time_ms,
                               .restart_ms = time_ms ? time_ms : instance->value.started_ms,
                               .started_ms = instance->value.started_ms,
                               .address = instance->value.address,
                               .health_error = has_failed ? error : ""};
    return copy_change(&change, instance->name);
}

/* A program that is restarted after a crash often registers under a new name before its old lease has expired. */
static bool is_replaced(const service_record_t *record, const service_change_t *expiry)
{
    for (size_t i = record->changes_n; i > 0; i--) {
        const service_change_t *change = record->changes[i - 1];
        if (change->create_revision > expiry->create_revision &&
            strcmp(change->address, expiry->address) == 0) {
            return change->event < CHANGE_EVENT_LEFT;
        }
    }
    return false;
}

/* Unix sockets are all on their callers' host. Any other text without a host says nothing about its machine. */
static bool is_same_host(const char *one, const char *other)
{
    address_t a = address_read(one);
    address_t b = address_read(other);
    if (a.host.len == 0) {
        return (a.is_unix_socket && b.is_unix_socket) || strcmp(one, other) == 0;
    }
    return slice_equal(a.host, b.host);
}

/* A restarted worker usually has another port. So a registration on the same host since the last renewal of the expired
 * lease is a replacement too, but for one instance only. Returns whether there is one. */
static bool claim_restart(service_record_t *record, const service_change_t *expiry)
{
    for (size_t i = 0; i < record->changes_n; i++) {
        service_change_t *change = record->changes[i];
        if (change->event == CHANGE_EVENT_REGISTERED &&
            change->create_revision > expiry->create_revision &&
            change->restart_ms > expiry->restart_ms &&
            is_same_host(change->address, expiry->address)) {
            change->restart_ms = 0;
            return true;
        }
    }
    return false;
}

/* A network fault stops all renewals within one TTL, even of leases whose TTLs differ. But a worker that started after
 * a renewal had been missed was not cut off by the same fault; its start is ignored if its clock is evidently ahead. */
static bool is_same_outage(const service_record_t *record, const service_change_t *expiry)
{
    uint64_t renewed_ms = expiry->restart_ms;
    uint64_t ttl_ms = expiry->time_ms - renewed_ms;
    ttl_ms = ttl_ms > record->outage_ttl_ms ? ttl_ms : record->outage_ttl_ms;
    uint64_t missed_ms = record->outage_ms + EXPIRY_DELAY_MS + record->outage_ttl_ms / RENEWALS;
    bool is_restart =
        expiry->started_ms > missed_ms && expiry->started_ms <= renewed_ms + EXPIRY_DELAY_MS;
    return renewed_ms <= record->outage_ms + ttl_ms && record->outage_ms <= renewed_ms + ttl_ms &&
           !is_restart;
}

static void count_crash(service_record_t *record, const service_change_t *crash)
{
    if (!crash->health_error[0]) {
        if (is_same_outage(record, crash)) {
            return;
        }
        record->outage_ms = crash->restart_ms;
        record->outage_ttl_ms = crash->time_ms - crash->restart_ms;
    }
    uint64_t *times_ms = record->crashes_ms;
    memmove(times_ms, times_ms + 1, (SERVICE_CRASH_LOOP_MIN - 1) * sizeof *times_ms);
    times_ms[SERVICE_CRASH_LOOP_MIN - 1] = crash->time_ms;
    free(record->last_crash);
    record->last_crash = copy_change(crash, crash->instance);
}

static void count(service_history_t *self, service_record_t *record, service_change_t *change)
{
    if (change->event == CHANGE_EVENT_REGISTERED) {
        self->lost_n -= record->keys == 0;
        record->keys++;
        if (service_history_expired(record, change->restart_ms) > 0) {
            change->restart_ms = 0;
        }
        record->expired -= record->expired > 0;
    } else if (change->event >= CHANGE_EVENT_LEFT && record->keys > 0) {
        record->keys--;
        self->lost_n += record->keys == 0;
    }
    if (change->is_crash && change->time_ms) {
        count_crash(record, change);
    }
    if (change->event == CHANGE_EVENT_EXPIRED && !claim_restart(record, change) &&
        !is_replaced(record, change)) {
        record->expired = service_history_expired(record, change->time_ms) + 1;
        record->expired_ms = change->time_ms;
    }
}

/* Takes ownership of the change. */
static void append(service_history_t *self, service_record_t *record, service_change_t *change)
{
    self->lost_n += record->changes_n == 0;
    count(self, record, change);
    self->bytes += record->changes_n ? change_bytes(newest(record)) : 0;
    if (record->changes_n == LIMIT_SERVICE_CHANGES) {
        drop_oldest(self, record, 1);
    }
    record->changes = xgrow(record->changes, &record->changes_capacity, record->changes_n + 1,
                            sizeof *record->changes);
    record->changes[record->changes_n++] = change;
}

static change_event_t event_of_state(const service_instance_t *instance)
{
    return instance->state == INSTANCE_SET_READY     ? CHANGE_EVENT_READY
           : instance->state == INSTANCE_SET_UNREADY ? CHANGE_EVENT_UNREADY
                                                     : CHANGE_EVENT_DRAINING;
}

static change_event_t event_of_removal(const service_instance_t *instance, removal_t removal)
{
    static const change_event_t events[] = {[INSTANCE_SET_UNKNOWN] = CHANGE_EVENT_REMOVED,
                                            [INSTANCE_SET_LEFT] = CHANGE_EVENT_LEFT,
                                            [INSTANCE_SET_DRAINED] = CHANGE_EVENT_DRAINED,
                                            [INSTANCE_SET_EXPIRED] = CHANGE_EVENT_EXPIRED,
                                            [INSTANCE_SET_DELETED] = CHANGE_EVENT_DELETED};
    return events[instance_set_reason_of(instance, removal.cause)];
}

static service_change_t *new_removal(const service_instance_t *instance, removal_t removal,
                                     int64_t revision, uint64_t time_ms)
{
    service_change_t *change =
        new_change(instance, event_of_removal(instance, removal), revision, time_ms);
    change->restart_ms = time_ms - (uint64_t)removal.ttl_s * MS_PER_S - EXPIRY_DELAY_MS;
    return change;
}

static bool is_same_value(const instance_t *a, const instance_t *b)
{
    bool is_same = strcmp(a->address, b->address) == 0 && a->weight == b->weight &&
                   a->metadata_n == b->metadata_n;
    for (size_t i = 0; is_same && i < a->metadata_n; i++) {
        is_same = strcmp(a->metadata[i].name, b->metadata[i].name) == 0 &&
                  strcmp(a->metadata[i].value, b->metadata[i].value) == 0;
    }
    return is_same;
}

static void collect(service_record_t *record, service_change_t *change)
{
    heap_push(&record->loaded, &change_order, &change);
}

/* Adds what an instance's last value shows of its past: its registration and its last write. */
static void add_loaded(service_record_t *record, const service_instance_t *instance)
{
    collect(record, new_change(instance, CHANGE_EVENT_REGISTERED, instance->create_revision, 0));
    if (instance->revision > instance->create_revision) {
        bool is_ready = instance->state == INSTANCE_SET_READY;
        change_event_t event = is_ready ? CHANGE_EVENT_UPDATED : event_of_state(instance);
        collect(record, new_change(instance, event, instance->revision, 0));
    }
}

void service_history_add(service_history_t *self, const service_folder_t *folder,
                         const service_instance_t *before, const service_instance_t *after,
                         int64_t revision, removal_t removal, uint64_t time_ms)
{
    before = before && before->state != INSTANCE_SET_SUSPECT ? before : NULL;
    if (!self->is_started) {
        if (after) {
            add_loaded(find_or_add(self, folder), after);
        }
        return;
    }
    change_event_t event = CHANGE_EVENT_REGISTERED;
    if (!before && !after) {
        return;
    }
    if (before && after && before->state != after->state) {
        event = event_of_state(after);
    } else if (before && after && is_same_value(&before->value, &after->value)) {
        return; /* some programs rewrite their key as a heartbeat */
    } else if (before) {
        event = CHANGE_EVENT_UPDATED;
    }
    append(self, find_or_add(self, folder),
           after ? new_change(after, event, revision, time_ms)
                 : new_removal(before, removal, revision, time_ms));
    enforce_limits(self);
}

void service_history_add_removed(service_history_t *self, const service_folder_t *folder,
                                 const removed_instance_t *removed)
{
    shared_t *shared = service_instance_new(folder->mapping ? folder->mapping->layout : NULL,
                                            removed->name, &removed->kv);
    if (shared) {
        const service_instance_t *instance = shared_object(shared);
        service_record_t *record = find_or_add(self, folder);
        add_loaded(record, instance);
        collect(record,
                new_removal(instance, removed->removal, removed->revision, removed->time_ms));
        shared_unref(&shared);
    }
}

static bool start_record(service_history_t *self, service_record_t *record, size_t *budget)
{
    for (; *budget > 0 && record->loaded.count > 0; budget_spend(budget, 1)) {
        service_change_t *change = NULL;
        heap_pop(&record->loaded, &change_order, &change);
        append(self, record, change);
    }
    if (record->loaded.count > 0) {
        return false;
    }
    heap_deinit(&record->loaded);
    return true;
}

bool service_history_start_folder(service_history_t *self, const service_folder_t *folder,
                                  size_t *budget)
{
    size_t at = lower_bound(self, folder);
    bool has_record = at < self->n && compare(self->records[at], folder) == 0;
    if (has_record && !start_record(self, self->records[at], budget)) {
        return false;
    }
    enforce_limits(self);
    return true;
}

bool service_history_start_some(service_history_t *self, size_t *budget)
{
    for (; !self->is_started && self->started_n < self->n; self->started_n++) {
        if (!start_record(self, self->records[self->started_n], budget)) {
            return false;
        }
    }
    self->is_started = true;
    enforce_limits(self);
    return true;
}

void service_history_start(service_history_t *self)
{
    (void)service_history_start_some(self, &(size_t){SIZE_MAX});
}

static int by_folder(const service_record_t *a, const service_record_t *b)
{
    return compare(a, &(service_folder_t){.service = b->service, .folder = slice_str(b->folder)});
}

/* Both are sorted. Merging from the end moves each record at most once. */
static void merge_records(service_history_t *self, const service_history_t *other)
{
    self->records =
        xgrow(self->records, &self->capacity, self->n + other->n, sizeof *self->records);
    for (size_t own = self->n, left = other->n; left > 0;) {
        size_t at = own + left - 1;
        bool is_own = own > 0 && by_folder(self->records[own - 1], other->records[left - 1]) > 0;
        self->records[at] = is_own ? self->records[--own] : other->records[--left];
    }
    self->n += other->n;
}

void service_history_replace(service_history_t *self, const layout_mapping_t *mapping,
                             service_history_t *other)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->n; i++) {
        service_record_t *record = self->records[i];
        if (mapping ? record->layout && strcmp(record->mapped_prefix, mapping->prefix) == 0
                    : !record->layout) {
            self->lost_n -= record->keys == 0;
            free_record(self, record);
        } else {
            self->records[kept++] = record;
        }
    }
    self->n = kept;
    if (other && other->n > 0) {
        merge_records(self, other);
        self->lost_n += other->lost_n;
        self->bytes += other->bytes;
        other->n = other->lost_n = other->bytes = 0;
        enforce_limits(self);
    }
}

/* ---- reading ---- */

size_t service_history_size(const service_history_t *self)
{
    return self->n;
}

const service_record_t *service_history_at(const service_history_t *self, size_t i)
{
    return self->records[i];
}

size_t service_history_lower_bound(const service_history_t *self, const char *service)
{
    return lower_bound(self, &(service_folder_t){.service = service, .folder = slice_str("")});
}

bool service_history_is_recent(const service_record_t *record, uint64_t now_ms)
{
    return record->keys > 0 || now_ms < newest(record)->time_ms + LIMIT_SERVICE_LOST_MS;
}

size_t service_history_expired(const service_record_t *record, uint64_t now_ms)
{
    return now_ms < record->expired_ms + LIMIT_SERVICE_EXPIRED_MS ? record->expired : 0;
}

const service_change_t *service_history_crash_loop(const service_record_t *record, uint64_t now_ms)
{
    uint64_t first_ms = record->crashes_ms[0];
    return first_ms && now_ms < first_ms + LIMIT_SERVICE_EXPIRED_MS ? record->last_crash : NULL;
}

const char *change_event_name(change_event_t event)
{
    static const char *const names[] = {"registered", "ready",   "unready", "draining", "updated",
                                        "left",       "drained", "expired", "deleted",  "removed"};
    return names[event];
}
