/* kv_leveldb_view: implements snapshots (views) without LevelDB's own snapshots.
 *
 * While a LevelDB 1.23 snapshot is held, a compaction may split a tombstone and the older row that it hides into two
 * tables. If the tombstone is later compacted away without the other table, the row reappears (fixed upstream in commit
 * 13e3c4e). Without snapshots, a compaction keeps only one row per key, so this cannot happen. An iterator also pins
 * the state in which it was created, but does not affect compactions.
 *
 * A view costs nothing until the next write. Just before that write, the writer *pins* the view by creating an iterator
 * for it, and from then on the view reads through that iterator.
 *
 * Invariants:
 * - If a view is still unpinned after a read of the store, the read saw the view's state, because the writer marks
 *   views as pinned before its write becomes visible.
 * - All iterators of a view show the same state. Those created before the view was pinned keep working. Later ones
 *   share the pinning iterator, which is slower when they alternate but gives the same results.
 *
 * Appended rows need no pinning, because the record log keeps every row that its views can see, and the view knows its
 * own end. A frame is written to the record log before views are pinned, so their record log views may have one extra
 * frame. Only a view created during a write must ask its iterator whether that write's rows belong to it, and usually
 * only iteration needs to know.
 *
 * A view belongs to one thread at a time, which need not be the writer's. */
#include <assert.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "store/io/mutex.h"
#include "store/kv/kv_leveldb_private.h"

typedef struct shared_iter shared_iter_t;

struct store_view {
    kv_snapshot_t base;
    kv_reader_t reader;
    store_t *store;
    LIST_ENTRY(store_view) link; /* in the list of unpinned views; guarded by views_lock */
    atomic_bool is_pinned;
    kv_iter_t *pin; /* set before is_pinned */
    appended_t appended;
    record_position_t certain;  /* rows up to here belong to the view even if is_exact is false */
    bool is_exact;              /* if false, only `pin` knows the exact range of appended rows */
    record_log_view_t *records; /* created lazily, and only while the view is unpinned */
    const shared_iter_t *user;  /* the iterator that last positioned `pin`, or NULL */
};

/* An iterator that shares the view's pinning iterator. It keeps a copy of its current row. */
struct shared_iter {
    kv_iter_t base;
    store_view_t *view;
    bool valid;
    int error;
    buf_t key, value;
};

/* ---- the list of unpinned views ---- */

static void pin(store_view_t *self)
{
    self->pin = store_iter_new(self->store, &self->appended, self->is_exact);
    atomic_store_explicit(&self->is_pinned, true, memory_order_release);
}

static bool is_pinned(const store_view_t *self)
{
    return atomic_load_explicit(&self->is_pinned, memory_order_acquire);
}

void store_views_before_write(store_t *store, const appended_t *next)
{
    mutex_lock(&store->views_lock);
    while (!LIST_EMPTY(&store->unpinned_views)) {
        store_view_t *view = LIST_FIRST(&store->unpinned_views);
        LIST_REMOVE(view, link);
        pin(view);
    }
    store->is_writing = true;
    store->next = *next;
    mutex_unlock(&store->views_lock);
}

void store_views_after_write(store_t *store)
{
    mutex_lock(&store->views_lock);
    store->is_writing = false;
    store->appended = store->next;
    mutex_unlock(&store->views_lock);
}

/* ---- shared iterators ---- */

/* Copies the current row and status of the pinning iterator. */
static void moved(shared_iter_t *self)
{
    const kv_iter_t *pin = self->view->pin;
    self->view->user = self;
    self->error = pin->ops->error(pin);
    self->valid = pin->ops->valid(pin);
    buf_clear(&self->key);
    buf_clear(&self->value);
    if (self->valid) {
        slice_t key = pin->ops->key(pin);
        slice_t value = pin->ops->value(pin);
        buf_append(&self->key, key.data, key.len);
        buf_append(&self->value, value.data, value.len);
    }
}

static void shared_iter_seek(kv_iter_t *base, slice_t key)
{
    shared_iter_t *self = (shared_iter_t *)base;
    self->view->pin->ops->seek(self->view->pin, key);
    moved(self);
}

static void shared_iter_seek_last(kv_iter_t *base)
{
    shared_iter_t *self = (shared_iter_t *)base;
    self->view->pin->ops->seek_last(self->view->pin);
    moved(self);
}

/* Moves the pinning iterator back to this iterator's row, which still exists because the state is fixed. */
static bool reposition(const shared_iter_t *self)
{
    kv_iter_t *pin = self->view->pin;
    assert(self->valid);
    if (self->view->user != self) {
        pin->ops->seek(pin, buf_slice(&self->key));
    }
    return pin->ops->valid(pin);
}

static void shared_iter_next(kv_iter_t *base)
{
    shared_iter_t *self = (shared_iter_t *)base;
    if (reposition(self)) {
        self->view->pin->ops->next(self->view->pin);
    }
    moved(self);
}

static void shared_iter_prev(kv_iter_t *base)
{
    shared_iter_t *self = (shared_iter_t *)base;
    if (reposition(self)) {
        self->view->pin->ops->prev(self->view->pin);
    }
    moved(self);
}

static bool shared_iter_valid(const kv_iter_t *base)
{
    return ((const shared_iter_t *)base)->valid;
}

static slice_t shared_iter_key(const kv_iter_t *base)
{
    const shared_iter_t *self = (const shared_iter_t *)base;
    assert(self->valid);
    return buf_slice(&self->key);
}

static slice_t shared_iter_value(const kv_iter_t *base)
{
    const shared_iter_t *self = (const shared_iter_t *)base;
    assert(self->valid);
    return buf_slice(&self->value);
}

static int shared_iter_error(const kv_iter_t *base)
{
    return ((const shared_iter_t *)base)->error;
}

static void shared_iter_destroy(kv_iter_t *base)
{
    shared_iter_t *self = (shared_iter_t *)base;
    if (self->view->user == self) {
        self->view->user = NULL;
    }
    buf_deinit(&self->key);
    buf_deinit(&self->value);
    free(self);
}

static void shared_iter_scan(kv_iter_t *base)
{
    kv_iter_scan(((shared_iter_t *)base)->view->pin);
}

static const kv_iter_ops_t shared_iter_ops = {
    .seek = shared_iter_seek,
    .seek_last = shared_iter_seek_last,
    .next = shared_iter_next,
    .step = shared_iter_next,
    .prev = shared_iter_prev,
    .valid = shared_iter_valid,
    .key = shared_iter_key,
    .value = shared_iter_value,
    .error = shared_iter_error,
    .destroy = shared_iter_destroy,
    .scan = shared_iter_scan,
};

static kv_iter_t *shared_iter_new(store_view_t *view)
{
    shared_iter_t *self = xcalloc(1, sizeof *self);
    self->base.ops = &shared_iter_ops;
    self->view = view;
    return &self->base;
}

/* ---- reading ---- */

static store_view_t *view_of(const kv_reader_t *reader)
{
    return (store_view_t *)((char *)(uintptr_t)reader - offsetof(store_view_t, reader));
}

static bool has_appended(store_view_t *self, slice_t key, record_position_t *at)
{
    if (!appended_has(&self->appended, key, at)) {
        return false;
    }
    if (!self->is_exact && record_position_compare(*at, self->certain) > 0) {
        self->appended = *store_iter_appended(self->pin);
        self->is_exact = true;
        self->user = NULL;
    }
    return record_position_compare(*at, self->appended.end.last) <= 0;
}

/* A record log view created while this view is unpinned has all of its rows, because none can have been reclaimed. */
static const record_log_view_t *records_of(store_view_t *self)
{
    if (!self->records && !is_pinned(self)) {
        self->records = record_log_view_new(self->store->records);
        if (is_pinned(self)) {
            record_log_view_destroy(&self->records);
        }
    }
    return self->records ? self->records : store_iter_records(self->pin);
}

static int view_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    store_view_t *self = view_of(reader);
    record_position_t at;
    return has_appended(self, key, &at) ? store_record_get(self->store, records_of(self), at, value)
                                        : KV_ABSENT;
}

/* A row that is newer than the view must not get a place, although the record log may already have it. */
static void view_expect(const kv_reader_t *reader, const slice_t *keys, size_t count,
                        kv_place_t *places)
{
    store_view_t *self = view_of(reader);
    record_position_t at[KV_EXPECT_MAX];
    for (size_t first = 0; first < count;) {
        size_t end = first;
        while (end < count && has_appended(self, keys[end], &at[end])) {
            end++;
        }
        if (end > first) {
            record_log_prefetch(records_of(self), at + first, end - first, places + first);
        }
        first = end + 1;
    }
}

static int view_expected(const kv_reader_t *reader, kv_place_t place, slice_t key, slice_t *value)
{
    store_view_t *self = view_of(reader);
    return store_record_get_prefetched(self->store, records_of(self), place, key, value);
}

static int view_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    store_view_t *self = view_of(reader);
    record_position_t at;
    if (appended_has(&self->appended, key, &at)) {
        return store_copy_appended(reader, key, value);
    }
    if (!is_pinned(self)) {
        int rc = store_get_row(self->store, key, value);
        if (!is_pinned(self)) {
            return rc;
        }
        if (rc == 0) {
            kv_value_deinit(value);
        }
    }
    self->user = NULL;
    return store_get_by_seek(self->pin, key, value);
}

static kv_iter_t *view_iter(const kv_reader_t *reader)
{
    store_view_t *self = view_of(reader);
    if (!is_pinned(self)) {
        kv_iter_t *iter = store_iter_new(self->store, &self->appended, true);
        if (!is_pinned(self)) {
            return iter;
        }
        kv_iter_destroy(&iter);
    }
    return shared_iter_new(self);
}

/* ---- lifecycle ---- */

static void view_destroy(kv_snapshot_t *base)
{
    store_view_t *self = (store_view_t *)base;
    mutex_lock(&self->store->views_lock);
    if (!is_pinned(self)) {
        LIST_REMOVE(self, link);
    }
    mutex_unlock(&self->store->views_lock);
    kv_iter_destroy(&self->pin);
    record_log_view_destroy(&self->records);
    free(self);
}

kv_snapshot_t *store_snapshot(kv_t *kv)
{
    store_t *store = (store_t *)kv;
    store_view_t *self = xcalloc(1, sizeof *self);
    self->reader = (kv_reader_t){
        .get = view_get,
        .appended = view_appended,
        .expect = view_expect,
        .expected = view_expected,
        .peek = record_log_peek,
        .iter = view_iter,
        .keys = kv->keys,
    };
    self->base = (kv_snapshot_t){.reader = &self->reader, .destroy = view_destroy};
    self->store = store;
    mutex_lock(&store->views_lock);
    self->certain = store->appended.end.last;
    if (store->is_writing) { /* an iterator decides whether the write in progress is visible */
        self->appended = store->next;
        self->is_exact = store->next.end.frame == store->appended.end.frame;
        pin(self);
    } else {
        self->appended = store->appended;
        self->is_exact = true;
        LIST_INSERT_HEAD(&store->unpinned_views, self, link);
    }
    mutex_unlock(&store->views_lock);
    return &self->base;
}
