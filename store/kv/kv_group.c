/* kv_group: one snapshot is taken when a group begins, and all readers share it until the group ends.
 *
 * A snapshot belongs to one thread at a time, and LevelDB cannot copy the iterator that pins it. Each reader therefore
 * gets a proxy that locks the shared snapshot for every operation. */
#include "store/kv/kv_group.h"

#include <assert.h>
#include <stdlib.h>

#include "base/memory/shared.h"
#include "base/xalloc.h"
#include "store/io/mutex.h"
#include "store/kv/kv_impl.h"

typedef struct proxy_iter proxy_iter_t;

typedef struct {
    pthread_mutex_t lock;
    kv_snapshot_t *snapshot;
    _Atomic(proxy_iter_t *) unused; /* a list of iterators that wait to be destroyed */
} kv_group_t;

typedef struct {
    kv_reader_t reader;
    kv_snapshot_t base;
    shared_t *group; /* kv_group_t */
} group_proxy_t;

struct proxy_iter {
    kv_iter_t base;
    kv_group_t *group;
    kv_iter_t *inner;
    proxy_iter_t *next; /* in `unused` */
};

/* ---- iterators: moving needs the lock, but the current row belongs to the iterator alone ---- */

static kv_iter_t *inner_of(const kv_iter_t *base)
{
    return ((const proxy_iter_t *)base)->inner;
}

static void move(kv_iter_t *base, void (*operation)(kv_iter_t *inner))
{
    proxy_iter_t *self = (proxy_iter_t *)base;
    mutex_lock(&self->group->lock);
    operation(self->inner);
    mutex_unlock(&self->group->lock);
}

static void iter_seek(kv_iter_t *base, slice_t key)
{
    proxy_iter_t *self = (proxy_iter_t *)base;
    mutex_lock(&self->group->lock);
    self->inner->ops->seek(self->inner, key);
    mutex_unlock(&self->group->lock);
}

static void iter_seek_last(kv_iter_t *base)
{
    move(base, inner_of(base)->ops->seek_last);
}

static void iter_next(kv_iter_t *base)
{
    move(base, inner_of(base)->ops->next);
}

static void iter_prev(kv_iter_t *base)
{
    move(base, inner_of(base)->ops->prev);
}

static bool iter_valid(const kv_iter_t *base)
{
    return inner_of(base)->ops->valid(inner_of(base));
}

static slice_t iter_key(const kv_iter_t *base)
{
    return inner_of(base)->ops->key(inner_of(base));
}

static slice_t iter_value(const kv_iter_t *base)
{
    return inner_of(base)->ops->value(inner_of(base));
}

static int iter_error(const kv_iter_t *base)
{
    return inner_of(base)->ops->error(inner_of(base));
}

static void destroy_unused(kv_group_t *group)
{
    proxy_iter_t *next = NULL;
    for (proxy_iter_t *iter = atomic_exchange(&group->unused, NULL); iter; iter = next) {
        next = iter->next;
        kv_iter_destroy(&iter->inner);
        free(iter);
    }
}

/* This must not wait for the lock, whose holder may be blocked by a switch of memtables (see kv_begin_reads). */
static void iter_destroy(kv_iter_t *base)
{
    proxy_iter_t *self = (proxy_iter_t *)base;
    kv_group_t *group = self->group;
    while (!atomic_compare_exchange_weak(&group->unused, &self->next, self)) {
    }
    if (pthread_mutex_trylock(&group->lock) == 0) {
        destroy_unused(group);
        mutex_unlock(&group->lock);
    }
}

static const kv_iter_ops_t iter_ops = {
    .seek = iter_seek,
    .seek_last = iter_seek_last,
    .next = iter_next,
    .step = iter_next,
    .prev = iter_prev,
    .valid = iter_valid,
    .key = iter_key,
    .value = iter_value,
    .error = iter_error,
    .destroy = iter_destroy,
};

/* ---- the proxy ---- */

static kv_group_t *enter(const kv_reader_t *reader)
{
    kv_group_t *group = shared_object(((const group_proxy_t *)reader)->group);
    mutex_lock(&group->lock);
    return group;
}

static int proxy_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    kv_group_t *group = enter(reader);
    int rc = kv_get(group->snapshot->reader, key, value);
    mutex_unlock(&group->lock);
    return rc;
}

static int proxy_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    kv_group_t *group = enter(reader);
    int rc = kv_appended(group->snapshot->reader, key, value);
    mutex_unlock(&group->lock);
    return rc;
}

static kv_iter_t *proxy_iter(const kv_reader_t *reader)
{
    proxy_iter_t *iter = xmalloc(sizeof *iter);
    kv_group_t *group = enter(reader);
    *iter = (proxy_iter_t){
        .base.ops = &iter_ops, .group = group, .inner = kv_iter_new(group->snapshot->reader)};
    mutex_unlock(&group->lock);
    return &iter->base;
}

static void proxy_destroy(kv_snapshot_t *base)
{
    group_proxy_t *self = (group_proxy_t *)((char *)base - offsetof(group_proxy_t, base));
    shared_unref(&self->group);
    free(self);
}

static kv_snapshot_t *proxy_new(const kv_t *kv)
{
    group_proxy_t *self = xmalloc(sizeof *self);
    *self = (group_proxy_t){
        .reader = {.get = proxy_get,
                   .appended = proxy_appended,
                   .iter = proxy_iter,
                   .keys = kv->keys},
        .base = {.reader = &self->reader, .destroy = proxy_destroy},
        .group = shared_ref(kv->group),
    };
    return &self->base;
}

/* The lock keeps a group from beginning between the check and the snapshot. */
kv_snapshot_t *kv_snapshot_new(kv_t *kv)
{
    mutex_lock(&kv->group_lock);
    kv_snapshot_t *snapshot = kv->group ? proxy_new(kv) : kv->ops->snapshot(kv);
    mutex_unlock(&kv->group_lock);
    return snapshot;
}

/* ---- groups ---- */

static void group_destroy(void *object)
{
    kv_group_t *self = object;
    destroy_unused(self);
    kv_snapshot_destroy(&self->snapshot);
    int in_use = pthread_mutex_destroy(&self->lock);
    assert(in_use == 0);
    free(self);
}

void kv_group_begin(kv_t *kv)
{
    if (kv->group) {
        return;
    }
    kv_group_t *group = xcalloc(1, sizeof *group);
    int error = pthread_mutex_init(&group->lock, NULL);
    assert(error == 0);
    group->snapshot = kv->ops->snapshot(kv);
    mutex_lock(&kv->group_lock);
    kv->group = shared_new(group, group_destroy);
    mutex_unlock(&kv->group_lock);
}

void kv_group_end(kv_t *kv)
{
    shared_t *group = kv->group;
    if (group) {
        mutex_lock(&kv->group_lock);
        kv->group = NULL;
        mutex_unlock(&kv->group_lock);
        shared_unref(&group);
    }
}
