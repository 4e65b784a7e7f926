/* The replay puts the registrations and removals in revision order, applies them to an empty set, and copies that
 * set's suspects. Only a key's create revision and its last value are known. A draining instance was normally ready
 * before, so an instance that is not ready is assumed to have been ready until its last change. */
#include "messages/services/instance_replay.h"

#include <stdlib.h>

#include "base/containers/heap.h"
#include "base/time/budget.h"
#include "base/xalloc.h"
#include "messages/services/cluster_time.h"
#include "messages/services/instance_set_private.h"
#include "messages/services/service_instance.h"

/* A change of a set moves or scans the entries of its lists. So many of them cost one unit of the budget. */
enum { ENTRIES_PER_UNIT = 1000 };

typedef struct {
    int64_t revision;
    size_t number;                     /* keeps steps of the same kind and revision in order */
    const removed_instance_t *removed; /* NULL for a creation or a change */
    shared_t *instance;                /* a reference, if `removed` is NULL */
} replay_step_t;

struct instance_replay {
    instance_set_t *set;
    const removed_instance_t *items;
    size_t n;
    int64_t revision;
    size_t collected; /* first the set's instances, then the items */
    heap_t steps;
    size_t steps_n;       /* ever added */
    instance_set_t *past; /* as of the last step that was applied */
    replay_step_t last;   /* without its instance */
};

/* Within a revision, removals come first. */
static int by_revision(const void *a, const void *b)
{
    const replay_step_t *x = a;
    const replay_step_t *y = b;
    if (x->revision != y->revision) {
        return x->revision < y->revision ? -1 : 1;
    }
    int order = (y->removed != NULL) - (x->removed != NULL);
    return order ? order : (x->number > y->number) - (x->number < y->number);
}

static const heap_order_t step_order = {sizeof(replay_step_t), by_revision, NULL};

instance_replay_t *instance_replay_new(instance_set_t *set, const removed_instance_t *items,
                                       size_t n, int64_t revision)
{
    instance_replay_t *self = xmalloc(sizeof *self);
    *self = (instance_replay_t){.set = set, .items = items, .n = n, .revision = revision};
    self->past = instance_set_new();
    return self;
}

void instance_replay_destroy(instance_replay_t **self_p)
{
    instance_replay_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (replay_step_t step; self->steps.count > 0; shared_unref(&step.instance)) {
        heap_pop(&self->steps, &step_order, &step);
    }
    heap_deinit(&self->steps);
    instance_set_destroy(&self->past);
    free(self);
}

/* ---- collecting the steps ---- */

static void add_step(instance_replay_t *self, replay_step_t step)
{
    step.number = self->steps_n++;
    heap_push(&self->steps, &step_order, &step);
}

/* Adds the steps that create an instance and bring it to its last state. Takes the reference. */
static void add_instance_steps(instance_replay_t *self, shared_t *instance)
{
    const service_instance_t *last = shared_object(instance);
    bool has_changed = last->state != INSTANCE_SET_READY && last->create_revision < last->revision;
    if (has_changed) {
        add_step(self,
                 (replay_step_t){.revision = last->create_revision,
                                 .instance = service_instance_copy(last, INSTANCE_SET_READY)});
    }
    add_step(self, (replay_step_t){.revision = has_changed ? last->revision : last->create_revision,
                                   .instance = instance});
}

static void collect_next(instance_replay_t *self)
{
    size_t at = self->collected++;
    size_t present_n = instance_set_size(self->set);
    if (at < present_n) {
        if (instance_set_at(self->set, at)->state != INSTANCE_SET_SUSPECT) {
            add_instance_steps(self, instance_set_ref(self->set, at));
        }
        return;
    }
    const removed_instance_t *item = &self->items[at - present_n];
    shared_t *instance = item->revision <= self->revision
                             ? service_instance_new(self->set->layout, item->name, &item->kv)
                             : NULL;
    if (instance) {
        add_instance_steps(self, instance);
        add_step(self, (replay_step_t){.revision = item->revision, .removed = item});
    }
}

/* ---- applying them ---- */

static void end_revision(instance_replay_t *self)
{
    instance_set_advance(self->past, self->last.removed ? self->last.removed->time_ms : 0);
}

static void apply_next(instance_replay_t *self)
{
    replay_step_t step;
    heap_pop(&self->steps, &step_order, &step);
    if (step.revision != self->last.revision) {
        end_revision(self);
    }
    if (step.removed) {
        const removed_instance_t *item = step.removed;
        if (item->time_ms && item->time_ms + CLUSTER_TIME_STEP_MS < self->past->now_ms) {
            instance_set_rewind(self->past, item->time_ms);
        }
        instance_set_delete(self->past, item->name, item->revision, item->removal, item->time_ms);
    } else {
        slice_t name = slice_str(((service_instance_t *)shared_object(step.instance))->name);
        shared_t *before = instance_set_replace(self->past, name, step.instance, 0);
        shared_unref(&before);
    }
    self->last = (replay_step_t){.revision = step.revision, .removed = step.removed};
    /* Queued changes would keep every removed instance in memory. */
    for (instance_set_change_t change; instance_set_take_change(self->past, &change);) {
        shared_unref(&change.instance);
    }
}

bool instance_replay_run(instance_replay_t *self, uint64_t now_ms, size_t *budget)
{
    size_t total = instance_set_size(self->set) + self->n;
    for (; *budget > 0 && self->collected < total; budget_spend(budget, 1)) {
        collect_next(self);
    }
    while (*budget > 0 && self->steps.count > 0) {
        apply_next(self);
        budget_spend(budget,
                     1 + (self->past->present.n + self->past->missing.n) / ENTRIES_PER_UNIT);
    }
    if (self->collected < total || self->steps.count > 0) {
        return false;
    }
    end_revision(self);
    instance_set_advance(self->past, now_ms);
    instance_set_merge_replay(self->set, self->past);
    instance_set_advance(self->set, now_ms);
    return true;
}

void instance_set_replay_removals(instance_set_t *self, const removed_instance_t *items, size_t n,
                                  int64_t revision, uint64_t now_ms)
{
    instance_replay_t *replay = instance_replay_new(self, items, n, revision);
    size_t budget = SIZE_MAX;
    (void)instance_replay_run(replay, now_ms, &budget);
    instance_replay_destroy(&replay);
}
