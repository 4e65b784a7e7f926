/* The set keeps two lists sorted by name: present instances, and instances that expired recently enough to become
 * suspects. An instance that expires in the current revision is in neither list until that revision is complete. */
#include "messages/services/instance_set.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/services/service_instance.h"
#include "messages/services/instance_set_private.h"
#include "base/time/time_units.h"

#define DEFAULT_TTL_MS 10000u /* assumed if the lease's TTL is unknown */

/* ---- instances ---- */

static shared_t *new_suspect(const instance_entry_t *entry)
{
    shared_t *copy = service_instance_copy(instance_of(entry), INSTANCE_SET_SUSPECT);
    service_instance_t *instance = shared_object(copy);
    instance->revision = entry->revision;
    instance->until_ms = entry->expired_ms + instance->value.suspect_ms;
    return copy;
}

/* ---- present instances ---- */

static void count(instance_set_t *self, const instance_entry_t *entry, bool is_added)
{
    size_t *counter = instance_of(entry)->state == INSTANCE_SET_READY     ? &self->ready_n
                      : instance_of(entry)->state == INSTANCE_SET_SUSPECT ? &self->suspects_n
                                                                          : NULL;
    if (counter) {
        *counter = is_added ? *counter + 1 : *counter - 1;
    }
}

/* When an expired instance stops being offered, if it is or becomes a suspect. */
static uint64_t drop_ms(const instance_set_t *self, const instance_entry_t *entry)
{
    uint64_t until_ms = entry->expired_ms + instance_of(entry)->value.suspect_ms;
    bool has_successor = entry->revision < self->successor_revision;
    return has_successor ? earlier(entry->forget_ms, until_ms) : until_ms;
}

static void add_present(instance_set_t *self, instance_entry_t entry)
{
    count(self, &entry, true);
    if (instance_of(&entry)->state == INSTANCE_SET_SUSPECT) {
        self->end_ms = earlier(self->end_ms, drop_ms(self, &entry));
        if (entry.revision > self->expiry_revision) {
            self->expiry_revision = entry.revision;
        }
    }
    instance_list_add(&self->present, entry);
}

static instance_entry_t remove_present(instance_set_t *self, slice_t name)
{
    instance_entry_t entry = instance_list_take(&self->present, name);
    if (entry.instance) {
        count(self, &entry, false);
    }
    return entry;
}

/* Queues a change for instance_set_take_change. Takes the reference to `instance`. */
static void queue_change(instance_set_t *self, instance_set_event_t event,
                         instance_set_reason_t reason, shared_t *instance, uint64_t time_ms)
{
    if (self->first_change == self->changes_n) {
        self->first_change = 0;
        self->changes_n = 0;
    }
    self->changes =
        xgrow(self->changes, &self->changes_capacity, self->changes_n + 1, sizeof *self->changes);
    self->changes[self->changes_n++] = (instance_set_change_t){
        .event = event, .reason = reason, .time_ms = time_ms, .instance = instance};
}

/* ---- lifecycle ---- */

instance_set_t *instance_set_new(void)
{
    instance_set_t *self = xcalloc(1, sizeof *self);
    self->end_ms = UINT64_MAX;
    return self;
}

instance_set_t *instance_set_new_with_layout(const layout_t *layout)
{
    instance_set_t *self = instance_set_new();
    self->layout = layout;
    return self;
}

void instance_set_destroy(instance_set_t **self_p)
{
    instance_set_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        instance_set_change_t change;
        while (instance_set_take_change(self, &change)) {
            shared_unref(&change.instance);
        }
        free(self->changes);
        instance_list_deinit(&self->present);
        instance_list_deinit(&self->missing);
        instance_list_deinit(&self->expired);
        free(self);
    }
}

/* ---- input ---- */

/* Returns whether the list had this name. */
static bool forget(instance_list_t *list, slice_t name)
{
    instance_entry_t entry = instance_list_take(list, name);
    bool was_listed = entry.instance != NULL;
    shared_unref(&entry.instance);
    return was_listed;
}

static void note_successor(instance_set_t *self, const instance_entry_t *entry, uint64_t time_ms)
{
    const service_instance_t *instance = instance_of(entry);
    if (entry->is_back || instance->state != INSTANCE_SET_READY || instance->value.weight == 0 ||
        instance->create_revision <= self->successor_revision) {
        return;
    }
    /* If every suspect has a successor already, no deadline changes. */
    if (self->suspects_n && self->successor_revision <= self->expiry_revision) {
        self->end_ms = 0; /* instance_set_advance recomputes it */
    }
    self->successor_revision = instance->create_revision;
    self->successor_ms = time_ms;
}

shared_t *instance_set_replace(instance_set_t *self, slice_t name, shared_t *instance,
                               uint64_t time_ms)
{
    instance_entry_t before = remove_present(self, name);
    if (!before.instance) {
        before = instance_list_take(&self->expired, name);
    }
    bool was_missing = forget(&self->missing, name);
    if (instance) {
        instance_entry_t entry = {.instance = instance,
                                  .is_back = was_missing || before.revision != 0 || before.is_back};
        add_present(self, entry);
        note_successor(self, &entry, time_ms);
    }
    return before.instance;
}

bool instance_set_put(instance_set_t *self, slice_t name, const native_kv_t *kv, uint64_t time_ms)
{
    shared_t *instance = service_instance_new(self->layout, name, kv);
    shared_t *before = instance_set_replace(self, name, instance, time_ms);
    if (instance) {
        queue_change(self, before ? INSTANCE_SET_CHANGED : INSTANCE_SET_ADDED, INSTANCE_SET_UNKNOWN,
                     shared_ref(instance), time_ms);
        shared_unref(&before);
    } else if (before) {
        queue_change(self, INSTANCE_SET_REMOVED, INSTANCE_SET_DELETED, before, time_ms);
    }
    return instance != NULL;
}

instance_set_reason_t instance_set_reason_of(const service_instance_t *instance,
                                             removal_cause_t cause)
{
    if (cause == REMOVAL_DELETED && instance->layout && instance->layout->leaves_by_delete) {
        cause = REMOVAL_REVOKED;
    }
    switch (cause) {
    case REMOVAL_DELETED: return INSTANCE_SET_DELETED;
    case REMOVAL_REVOKED:
        return instance->state == INSTANCE_SET_DRAINING ? INSTANCE_SET_DRAINED : INSTANCE_SET_LEFT;
    case REMOVAL_EXPIRED: return INSTANCE_SET_EXPIRED;
    default: return INSTANCE_SET_UNKNOWN;
    }
}

void instance_set_delete(instance_set_t *self, slice_t name, int64_t revision, removal_t removal,
                         uint64_t time_ms)
{
    instance_entry_t entry = remove_present(self, name);
    if (!entry.instance) {
        return;
    }
    instance_set_state_t state = instance_of(&entry)->state;
    if (state == INSTANCE_SET_READY && removal.cause == REMOVAL_EXPIRED) {
        uint64_t ttl_ms = removal.ttl_s > 0 ? (uint64_t)removal.ttl_s * MS_PER_S : DEFAULT_TTL_MS;
        entry.revision = revision;
        entry.expired_ms = time_ms ? time_ms : self->now_ms;
        entry.forget_ms = entry.expired_ms + ttl_ms;
        instance_list_add(&self->expired, entry);
        if (self->successor_revision > revision) { /* a restore has lowered the revision */
            self->successor_revision = revision;
        }
    } else {
        queue_change(self, INSTANCE_SET_REMOVED,
                     instance_set_reason_of(instance_of(&entry), removal.cause), entry.instance,
                     time_ms);
    }
}

/* ---- suspects ---- */

/* Takes ownership of the entry. The name is remembered until the next expiry, but does not count towards it. The
 * history does not show whether an instance registered again before or after it was dropped, so both orders must have
 * the same effect. */
static void drop_suspect(instance_set_t *self, instance_entry_t entry)
{
    uint64_t replaced_ms =
        self->successor_ms > entry.forget_ms ? self->successor_ms : entry.forget_ms;
    uint64_t until_ms = instance_of(&entry)->until_ms;
    count(self, &entry, false);
    queue_change(self, INSTANCE_SET_REMOVED, INSTANCE_SET_EXPIRED, shared_ref(entry.instance),
                 drop_ms(self, &entry) < until_ms ? earlier(replaced_ms, until_ms) : until_ms);
    entry.forget_ms = 0;
    instance_list_add(&self->missing, entry);
}

static void drop_overdue_suspects(instance_set_t *self)
{
    if (self->now_ms < self->end_ms) {
        return;
    }
    self->end_ms = UINT64_MAX;
    size_t kept = 0;
    for (size_t i = 0; i < self->present.n; i++) {
        instance_entry_t *entry = &self->present.items[i];
        uint64_t end_ms =
            instance_of(entry)->state == INSTANCE_SET_SUSPECT ? drop_ms(self, entry) : UINT64_MAX;
        if (end_ms <= self->now_ms) {
            drop_suspect(self, *entry);
        } else {
            self->end_ms = earlier(self->end_ms, end_ms);
            self->present.items[kept++] = *entry;
        }
    }
    self->present.n = kept;
}

/* Removes the expiries that no longer count. `at_ms` is the time of the revision being evaluated, not the current time,
 * so that a late subscriber or one with a fast clock reaches the same result. */
static void forget_missing(instance_set_t *self, uint64_t at_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->missing.n; i++) {
        instance_entry_t *entry = &self->missing.items[i];
        if (entry->forget_ms < at_ms) {
            shared_unref(&entry->instance);
        } else {
            self->missing.items[kept++] = *entry;
        }
    }
    self->missing.n = kept;
}

/* `gone` instances, more than half of the service, have expired. If the rule for suspects applies to this one, marks it
 * as a suspect, takes ownership of the entry and returns true. */
static bool suspect(instance_set_t *self, instance_entry_t *entry, size_t gone,
                    instance_set_event_t event)
{
    const instance_t *value = &instance_of(entry)->value;
    bool applies = gone >= INSTANCE_MASS_EXPIRY_MIN || value->has_suspect_ms;
    if (!applies || drop_ms(self, entry) <= self->now_ms) {
        return false;
    }
    instance_entry_t suspected = *entry;
    suspected.instance = new_suspect(entry);
    add_present(self, suspected);
    queue_change(self, event, INSTANCE_SET_EXPIRED, shared_ref(suspected.instance), self->now_ms);
    shared_unref(&entry->instance);
    return true;
}

/* After a mass expiry, instances that expired shortly before it are added back as suspects. */
static void suspect_missing(instance_set_t *self, size_t gone)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->missing.n; i++) {
        instance_entry_t *entry = &self->missing.items[i];
        if (!suspect(self, entry, gone, INSTANCE_SET_ADDED)) {
            self->missing.items[kept++] = *entry;
        }
    }
    self->missing.n = kept;
}

static void evaluate_expired(instance_set_t *self)
{
    size_t gone = self->missing.n + self->suspects_n + self->expired.n;
    bool is_mass = gone > self->ready_n;
    if (is_mass) {
        suspect_missing(self, gone);
    }
    for (size_t i = 0; i < self->expired.n; i++) {
        instance_entry_t *entry = &self->expired.items[i];
        if (!is_mass || !suspect(self, entry, gone, INSTANCE_SET_CHANGED)) {
            queue_change(self, INSTANCE_SET_REMOVED, INSTANCE_SET_EXPIRED,
                         shared_ref(entry->instance), entry->expired_ms);
            instance_list_add(&self->missing, *entry);
        }
    }
    self->expired.n = 0;
}

static void rewind_list(instance_list_t *list, uint64_t time_ms)
{
    for (size_t i = 0; i < list->n; i++) {
        instance_entry_t *entry = &list->items[i];
        uint64_t ahead_ms = entry->expired_ms > time_ms ? entry->expired_ms - time_ms : 0;
        entry->expired_ms -= ahead_ms;
        entry->forget_ms -= earlier(ahead_ms, entry->forget_ms);
    }
}

void instance_set_rewind(instance_set_t *self, uint64_t time_ms)
{
    rewind_list(&self->present, time_ms);
    rewind_list(&self->missing, time_ms);
    rewind_list(&self->expired, time_ms);
    self->successor_ms = earlier(self->successor_ms, time_ms);
    self->now_ms = time_ms;
    self->end_ms = 0; /* the next advance finds the new deadline */
}

void instance_set_advance(instance_set_t *self, uint64_t time_ms)
{
    self->now_ms = time_ms > self->now_ms ? time_ms : self->now_ms;
    drop_overdue_suspects(self);
    if (self->expired.n) {
        forget_missing(self, self->expired.items[0].expired_ms);
        evaluate_expired(self);
    }
    /* Members forget an empty service (actors/gateway/discovery), so clients must not count its past expiries
     * either. */
    if (self->present.n == 0) {
        instance_list_deinit(&self->missing);
    }
}

uint64_t instance_set_deadline_ms(const instance_set_t *self)
{
    return self->end_ms;
}

/* ---- replaying the history ---- */

/* Returns the present entry with the same name, or NULL. */
static instance_entry_t *find_present(instance_set_t *self, const instance_entry_t *entry)
{
    bool found = false;
    size_t at = instance_list_find(&self->present, slice_str(instance_of(entry)->name), &found);
    return found ? &self->present.items[at] : NULL;
}

/* is_back is copied too, because a snapshot cannot distinguish successors from instances that registered again. */
void instance_set_merge_replay(instance_set_t *self, const instance_set_t *replay)
{
    self->successor_revision = replay->successor_revision;
    self->end_ms = 0; /* instance_set_advance recomputes it */
    for (size_t i = 0; i < replay->present.n; i++) {
        instance_entry_t entry = replay->present.items[i];
        instance_entry_t *known = find_present(self, &entry);
        if (known) {
            known->is_back = entry.is_back;
        } else if (instance_of(&entry)->state == INSTANCE_SET_SUSPECT) {
            forget(&self->missing, slice_str(instance_of(&entry)->name));
            entry.instance = shared_ref(entry.instance);
            add_present(self, entry);
            queue_change(self, INSTANCE_SET_ADDED, INSTANCE_SET_EXPIRED, shared_ref(entry.instance),
                         replay->now_ms);
        }
    }
    for (size_t i = 0; i < replay->missing.n; i++) {
        instance_entry_t entry = replay->missing.items[i];
        if (!find_present(self, &entry)) {
            forget(&self->missing, slice_str(instance_of(&entry)->name));
            entry.instance = shared_ref(entry.instance);
            instance_list_add(&self->missing, entry);
        }
    }
}

/* ---- output ---- */

bool instance_set_take_change(instance_set_t *self, instance_set_change_t *change)
{
    if (self->first_change == self->changes_n) {
        return false;
    }
    *change = self->changes[self->first_change++];
    return true;
}

size_t instance_set_size(const instance_set_t *self)
{
    return self->present.n;
}

const service_instance_t *instance_set_at(const instance_set_t *self, size_t i)
{
    return instance_of(&self->present.items[i]);
}

shared_t *instance_set_ref(const instance_set_t *self, size_t i)
{
    return shared_ref(self->present.items[i].instance);
}

size_t instance_set_suspects(const instance_set_t *self)
{
    return self->suspects_n;
}

const service_instance_t *instance_set_next_missing(const instance_set_t *self, size_t *at_p)
{
    while (*at_p < self->missing.n) {
        const instance_entry_t *entry = &self->missing.items[(*at_p)++];
        if (entry->forget_ms >= self->now_ms &&
            entry->expired_ms + instance_of(entry)->value.suspect_ms > self->now_ms) {
            return instance_of(entry);
        }
    }
    return NULL;
}
