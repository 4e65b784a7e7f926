/* kv_memory: store/kv/kv.h as an ordered map in memory, for the simulator and for tests.
 *
 * A snapshot is one more reference on the root of a persistent tree (store/kv/kv_tree.h), and so is
 * each batch boundary that a simulated crash may come back to. Reference counts are touched under
 * the lock; reading a tree needs none, since what a reader holds never changes. */
#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/io/mutex.h"
#include "store/kv/kv.h"
#include "store/kv/key_index.h"
#include "store/kv/kv_group.h"
#include "store/kv/kv_impl.h"
#include "store/kv/kv_tree.h"

/* Boundaries since the last flush. The oldest go first, as if LevelDB had flushed by itself. */
enum { BOUNDARIES_MAX = 4096 };

/* ---- the store ---- */

typedef struct {
    kv_reader_t reader;
    struct memory *memory;
    kv_node_t *root; /* a snapshot's; NULL in the reader of what is written now */
    bool is_latest;
} view_t;

typedef struct memory {
    kv_t kv;
    pthread_mutex_t lock;
    kv_node_t *root;
    view_t latest;
    /* What a crash may come back to: the last flush, then every batch since. Oldest first. */
    kv_node_t **boundaries;
    size_t boundary_count;
    size_t readers;   /* snapshots and iterators */
    uint32_t put_off; /* flushes that do nothing */
    atomic_bool is_stalled;
    uint8_t
        appended_first; /* with which the keys of appended rows begin; 0 = there were none yet */
} memory_t;

typedef struct {
    kv_snapshot_t base;
    view_t view;
} memory_snapshot_t;

typedef struct {
    kv_pair_t *pair;
    bool is_delete;
    bool is_appended;
} change_t;

typedef struct {
    kv_batch_t base;
    change_t *changes;
    size_t count;
    size_t capacity;
} memory_batch_t;

static kv_node_t *reader_enter(memory_t *self, kv_node_t *const *root)
{
    mutex_lock(&self->lock);
    kv_node_t *held = kv_node_ref(*root);
    self->readers++;
    mutex_unlock(&self->lock);
    return held;
}

static void reader_leave(memory_t *self, kv_node_t *root)
{
    mutex_lock(&self->lock);
    kv_node_unref(root);
    assert(self->readers > 0);
    self->readers--;
    mutex_unlock(&self->lock);
}

/* ---- iterators ---- */

typedef struct {
    kv_iter_t base;
    memory_t *memory;
    kv_node_t *root;
    int depth; /* 0 = not valid */
    const kv_node_t *path[KV_TREE_HEIGHT_MAX];
} memory_iter_t;

static void iter_push(memory_iter_t *self, const kv_node_t *node)
{
    assert(self->depth < KV_TREE_HEIGHT_MAX);
    self->path[self->depth++] = node;
}

/* Goes down from `node` to its outermost descendant on `side`. */
static void iter_descend(memory_iter_t *self, const kv_node_t *node, int side)
{
    while (node) {
        iter_push(self, node);
        node = node->child[side];
    }
}

/* To the neighbour on `side`: 1 = next, 0 = previous. */
static void iter_step(memory_iter_t *self, int side)
{
    assert(self->depth > 0);
    const kv_node_t *node = self->path[self->depth - 1];
    if (node->child[side]) {
        iter_descend(self, node->child[side], !side);
        return;
    }
    do {
        node = self->path[--self->depth];
    } while (self->depth > 0 && self->path[self->depth - 1]->child[side] == node);
}

static void iter_seek(kv_iter_t *base, slice_t key)
{
    memory_iter_t *self = (memory_iter_t *)base;
    self->depth = 0;
    int found = 0; /* depth of the smallest key so far that is large enough */
    const kv_node_t *node = self->root;
    while (node) {
        iter_push(self, node);
        int order = slice_compare(key, kv_pair_key(node->pair));
        if (order <= 0) {
            found = self->depth;
        }
        if (order == 0) {
            break;
        }
        node = node->child[order > 0];
    }
    self->depth = found;
}

static void iter_seek_last(kv_iter_t *base)
{
    memory_iter_t *self = (memory_iter_t *)base;
    self->depth = 0;
    iter_descend(self, self->root, 1);
}

static void iter_next(kv_iter_t *base)
{
    iter_step((memory_iter_t *)base, 1);
}

static void iter_prev(kv_iter_t *base)
{
    iter_step((memory_iter_t *)base, 0);
}

static bool iter_valid(const kv_iter_t *base)
{
    return ((const memory_iter_t *)base)->depth > 0;
}

static const kv_pair_t *iter_pair(const kv_iter_t *base)
{
    const memory_iter_t *self = (const memory_iter_t *)base;
    assert(self->depth > 0);
    return self->path[self->depth - 1]->pair;
}

static slice_t iter_key(const kv_iter_t *base)
{
    return kv_pair_key(iter_pair(base));
}

static slice_t iter_value(const kv_iter_t *base)
{
    return kv_pair_value(iter_pair(base));
}

static int iter_error(const kv_iter_t *base)
{
    (void)base;
    return 0;
}

static void iter_destroy(kv_iter_t *base)
{
    memory_iter_t *self = (memory_iter_t *)base;
    reader_leave(self->memory, self->root);
    free(self);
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

/* ---- readers ---- */

static kv_node_t *const *view_root(const view_t *self)
{
    return self->is_latest ? &self->memory->root : &self->root;
}

static int view_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    const view_t *self = (const view_t *)reader;
    const kv_pair_t *pair = kv_tree_find(*view_root(self), key);
    if (!pair) {
        *value = (kv_value_t){0};
        return KV_ABSENT;
    }
    slice_t found = kv_pair_value(pair);
    value->data = xmemdup(found.data, found.len);
    value->len = found.len;
    return 0;
}

static int view_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    const view_t *self = (const view_t *)reader;
    const kv_pair_t *pair = kv_tree_find(*view_root(self), key);
    *value = pair ? kv_pair_value(pair) : slice(NULL, 0);
    return pair ? 0 : KV_ABSENT;
}

static kv_iter_t *view_iter(const kv_reader_t *reader)
{
    const view_t *self = (const view_t *)reader;
    memory_iter_t *iter = xmalloc(sizeof *iter);
    iter->base.ops = &iter_ops;
    iter->memory = self->memory;
    iter->root = reader_enter(self->memory, view_root(self));
    iter->depth = 0;
    return &iter->base;
}

static void view_init(view_t *self, memory_t *memory, bool is_latest)
{
    self->reader = (kv_reader_t){
        .get = view_get, .appended = view_appended, .iter = view_iter, .keys = memory->kv.keys};
    self->memory = memory;
    self->root = NULL;
    self->is_latest = is_latest;
}

static void snapshot_destroy(kv_snapshot_t *base)
{
    memory_snapshot_t *self = (memory_snapshot_t *)base;
    reader_leave(self->view.memory, self->view.root);
    free(self);
}

static kv_snapshot_t *memory_snapshot(kv_t *kv)
{
    memory_t *memory = (memory_t *)kv;
    memory_snapshot_t *self = xcalloc(1, sizeof *self);
    view_init(&self->view, memory, false);
    self->view.root = reader_enter(memory, &memory->root);
    self->base = (kv_snapshot_t){.reader = &self->view.reader, .destroy = snapshot_destroy};
    return &self->base;
}

static const kv_reader_t *memory_latest(kv_t *kv)
{
    return &((memory_t *)kv)->latest.reader;
}

/* ---- writing ---- */

static void batch_add(kv_batch_t *base, slice_t key, slice_t value, bool is_delete)
{
    memory_batch_t *self = (memory_batch_t *)base;
    self->changes = xgrow(self->changes, &self->capacity, self->count + 1, sizeof *self->changes);
    self->changes[self->count++] =
        (change_t){.pair = kv_pair_new(key, value), .is_delete = is_delete};
}

static void batch_put(kv_batch_t *base, slice_t key, slice_t value)
{
    batch_add(base, key, value, false);
}

static void batch_append(kv_batch_t *base, slice_t key, slice_t value)
{
    batch_add(base, key, value, false);
    memory_batch_t *self = (memory_batch_t *)base;
    self->changes[self->count - 1].is_appended = true;
}

static void batch_remove(kv_batch_t *base, slice_t key)
{
    batch_add(base, key, slice(NULL, 0), true);
}

static void batch_destroy(kv_batch_t *base)
{
    memory_batch_t *self = (memory_batch_t *)base;
    for (size_t i = 0; i < self->count; i++) {
        kv_pair_unref(self->changes[i].pair);
    }
    free(self->changes);
    free(self);
}

static kv_batch_t *memory_batch(kv_t *kv)
{
    memory_batch_t *self = xcalloc(1, sizeof *self);
    self->base = (kv_batch_t){
        .kv = kv,
        .put = batch_put,
        .append = batch_append,
        .remove = batch_remove,
        .destroy = batch_destroy,
    };
    return &self->base;
}

static void boundaries_drop(memory_t *self, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        kv_node_unref(self->boundaries[i]);
    }
    self->boundary_count -= count;
    memmove(self->boundaries, self->boundaries + count,
            self->boundary_count * sizeof *self->boundaries);
}

/* Nothing lies at or behind the key of a row that is appended. */
static bool is_behind_all(const kv_node_t *root, slice_t key)
{
    while (root && root->child[1]) {
        root = root->child[1];
    }
    return !root || slice_compare(kv_pair_key(root->pair), key) < 0;
}

static int memory_write(kv_t *kv, kv_batch_t *base)
{
    memory_t *self = (memory_t *)kv;
    memory_batch_t *batch = (memory_batch_t *)base;
    mutex_lock(&self->lock);
    for (size_t i = 0; i < batch->count; i++) {
        change_t *change = &batch->changes[i];
        if (change->is_delete) {
            kv_tree_remove(&self->root, kv_pair_key(change->pair));
            kv_pair_unref(change->pair);
        } else {
            assert(!change->is_appended || is_behind_all(self->root, kv_pair_key(change->pair)));
            self->appended_first =
                change->is_appended ? kv_pair_key(change->pair).data[0] : self->appended_first;
            kv_tree_put(&self->root, change->pair);
        }
    }
    batch->count = 0;
    if (self->boundary_count == BOUNDARIES_MAX) {
        boundaries_drop(self, BOUNDARIES_MAX / 2);
    }
    self->boundaries[self->boundary_count++] = kv_node_ref(self->root);
    mutex_unlock(&self->lock);
    return 0;
}

static int memory_flush(kv_t *kv)
{
    memory_t *self = (memory_t *)kv;
    mutex_lock(&self->lock);
    bool is_put_off = self->put_off > 0;
    if (is_put_off) {
        self->put_off--;
    } else {
        boundaries_drop(self, self->boundary_count - 1);
    }
    mutex_unlock(&self->lock);
    return is_put_off ? KV_LATER : 0;
}

static void add_usage(const kv_node_t *node, uint8_t appended_first, kv_usage_t *usage)
{
    if (!node) {
        return;
    }
    uint64_t bytes =
        sizeof *node + sizeof *node->pair + node->pair->key_len + node->pair->value_len;
    bool is_appended = kv_pair_key(node->pair).data[0] == appended_first;
    usage->bytes += bytes;
    usage->appended_rows += is_appended;
    usage->appended_bytes += is_appended ? bytes : 0;
    add_usage(node->child[0], appended_first, usage);
    add_usage(node->child[1], appended_first, usage);
}

static void memory_usage(kv_t *kv, kv_usage_t *usage)
{
    memory_t *self = (memory_t *)kv;
    mutex_lock(&self->lock);
    *usage = (kv_usage_t){.bytes = sizeof *self};
    add_usage(self->root, self->appended_first, usage);
    mutex_unlock(&self->lock);
}

static uint64_t memory_size_bytes(kv_t *kv)
{
    kv_usage_t usage;
    memory_usage(kv, &usage);
    return usage.bytes;
}

static void memory_close(kv_t *kv)
{
    memory_t *self = (memory_t *)kv;
    assert(self->readers == 0);
    boundaries_drop(self, self->boundary_count);
    free(self->boundaries);
    kv_node_unref(self->root);
    (void)pthread_mutex_destroy(&self->lock);
    kv_deinit(&self->kv);
    free(self);
}

static bool memory_begin_reads(kv_t *kv, uint64_t patience_us)
{
    return !((memory_t *)kv)->is_stalled || patience_us == UINT64_MAX;
}

static const kv_ops_t memory_ops = {
    .snapshot = memory_snapshot,
    .batch = memory_batch,
    .write = memory_write,
    .latest = memory_latest,
    .flush = memory_flush,
    .size_bytes = memory_size_bytes,
    .usage = memory_usage,
    .begin_reads = memory_begin_reads,
    .close = memory_close,
};

kv_t *kv_memory_new(void)
{
    memory_t *self = xcalloc(1, sizeof *self);
    kv_init(&self->kv, &memory_ops);
    int error = pthread_mutex_init(&self->lock, NULL);
    assert(error == 0);
    view_init(&self->latest, self, true);
    self->boundaries = xcalloc(BOUNDARIES_MAX, sizeof *self->boundaries);
    self->boundary_count = 1; /* the empty store */
    return &self->kv;
}

void kv_memory_put_off(kv_t *kv, uint32_t count)
{
    assert(kv->ops == &memory_ops);
    memory_t *self = (memory_t *)kv;
    mutex_lock(&self->lock);
    self->put_off = count;
    mutex_unlock(&self->lock);
}

void kv_memory_stall(kv_t *kv, bool is_stalled)
{
    assert(kv->ops == &memory_ops);
    ((memory_t *)kv)->is_stalled = is_stalled;
}

void kv_memory_crash(kv_t *kv, uint64_t pick)
{
    assert(kv->ops == &memory_ops);
    memory_t *self = (memory_t *)kv;
    kv_group_end(kv);
    assert(self->readers == 0);
    shared_unref(&kv->memos[0].object);
    shared_unref(&kv->memos[1].object);
    size_t at = (size_t)(pick % self->boundary_count);
    key_index_destroy(&self->kv.keys);
    self->kv.keys = key_index_new();
    self->latest.reader.keys = self->kv.keys;
    kv_node_unref(self->root);
    self->root = kv_node_ref(self->boundaries[at]);
    /* What came back was on disk: no later crash goes below it. */
    boundaries_drop(self, at);
    while (self->boundary_count > 1) {
        kv_node_unref(self->boundaries[--self->boundary_count]);
    }
}
