/* kv: dispatch to the implementation, and what all implementations share. */
#include "store/kv/kv.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/kv/key_index.h"
#include "store/kv/kv_group.h"
#include "store/kv/kv_impl.h"

void kv_value_deinit(kv_value_t *value)
{
    free(value->data);
    *value = (kv_value_t){0};
}

int kv_get(const kv_reader_t *reader, slice_t key, kv_value_t *value)
{
    return reader->get(reader, key, value);
}

int kv_appended(const kv_reader_t *reader, slice_t key, slice_t *value)
{
    return reader->appended(reader, key, value);
}

void kv_expect(const kv_reader_t *reader, const slice_t *keys, size_t count, kv_place_t *places)
{
    assert(count <= KV_EXPECT_MAX);
    memset(places, 0, count * sizeof *places);
    if (reader->expect) {
        reader->expect(reader, keys, count, places);
    }
}

int kv_expected(const kv_reader_t *reader, kv_place_t place, slice_t key, slice_t *value)
{
    return place.file ? reader->expected(reader, place, key, value)
                      : reader->appended(reader, key, value);
}

kv_iter_t *kv_iter_new(const kv_reader_t *reader)
{
    return reader->iter(reader);
}

void kv_iter_scan(kv_iter_t *self)
{
    if (self->ops->scan) {
        self->ops->scan(self);
    }
}

void kv_iter_destroy(kv_iter_t **self_p)
{
    if (*self_p) {
        (*self_p)->ops->destroy(*self_p);
        *self_p = NULL;
    }
}

void kv_snapshot_destroy(kv_snapshot_t **self_p)
{
    if (*self_p) {
        (*self_p)->destroy(*self_p);
        *self_p = NULL;
    }
}

const kv_reader_t *kv_snapshot_reader(const kv_snapshot_t *self)
{
    return self->reader;
}

bool kv_begin_reads(kv_t *kv, uint64_t patience_us)
{
    return !kv->ops->begin_reads || kv->ops->begin_reads(kv, patience_us);
}

void kv_end_reads(kv_t *kv)
{
    if (kv->ops->end_reads) {
        kv->ops->end_reads(kv);
    }
}

kv_batch_t *kv_batch_new(kv_t *kv)
{
    return kv->ops->batch(kv);
}

void kv_batch_destroy(kv_batch_t **self_p)
{
    if (*self_p) {
        (*self_p)->destroy(*self_p);
        *self_p = NULL;
    }
}

void kv_batch_put(kv_batch_t *batch, slice_t key, slice_t value)
{
    assert(key.len > 0 && key.data[0] != 0);
    batch->put(batch, key, value);
}

void kv_batch_append(kv_batch_t *batch, slice_t key, slice_t value)
{
    assert(key.len == KV_APPENDED_KEY_BYTES && key.data[0] != 0);
    batch->append(batch, key, value);
}

void kv_batch_delete(kv_batch_t *batch, slice_t key)
{
    assert(key.len > 0 && key.data[0] != 0);
    batch->remove(batch, key);
}

int kv_write(kv_t *kv, kv_batch_t *batch)
{
    assert(batch->kv == kv);
    return kv->ops->write(kv, batch);
}

const kv_reader_t *kv_latest(kv_t *kv)
{
    return kv->ops->latest(kv);
}

int kv_flush(kv_t *kv)
{
    return kv->ops->flush(kv);
}

uint64_t kv_size_bytes(kv_t *kv)
{
    return kv->ops->size_bytes(kv);
}

void kv_defragment(kv_t *kv)
{
    if (kv->ops->defragment) {
        kv->ops->defragment(kv);
    }
}

int kv_defragmented(kv_t *kv)
{
    return kv->ops->defragmented ? kv->ops->defragmented(kv) : 0;
}

void kv_usage(kv_t *kv, kv_usage_t *usage)
{
    *usage = (kv_usage_t){.bytes = kv_size_bytes(kv)};
    if (kv->ops->usage) {
        kv->ops->usage(kv, usage);
    }
    usage->other_rows = atomic_load_explicit(&kv->other_rows, memory_order_relaxed);
}

void kv_note_rows(kv_t *kv, uint64_t rows)
{
    atomic_store_explicit(&kv->other_rows, rows, memory_order_relaxed);
}

const char *kv_error_or(const kv_t *kv, const char *otherwise)
{
    const char *text = atomic_load(&kv->error);
    return text ? text : otherwise;
}

damage_t kv_damage(const kv_t *kv)
{
    return !atomic_load(&kv->error) || atomic_load(&kv->is_damaged) ? DAMAGE_FILES : DAMAGE_NONE;
}

const char *kv_error(const kv_t *kv)
{
    return kv_error_or(kv, "no error");
}

void kv_close(kv_t **self_p)
{
    if (*self_p) {
        kv_group_end(*self_p);
        (*self_p)->ops->close(*self_p);
        *self_p = NULL;
    }
}

/* ---- for implementations ---- */

void kv_init(kv_t *self, const kv_ops_t *ops)
{
    self->ops = ops;
    self->keys = key_index_new();
    atomic_init(&self->error, NULL);
    atomic_init(&self->is_damaged, false);
    self->group = NULL;
    self->memos[0] = self->memos[1] = (kv_memo_t){0};
    int error = pthread_mutex_init(&self->group_lock, NULL);
    error |= pthread_mutex_init(&self->memo_lock, NULL);
    assert(error == 0);
}

void kv_deinit(kv_t *self)
{
    free(atomic_load(&self->error));
    key_index_destroy(&self->keys);
    shared_unref(&self->memos[0].object);
    shared_unref(&self->memos[1].object);
    int in_use = pthread_mutex_destroy(&self->group_lock);
    in_use |= pthread_mutex_destroy(&self->memo_lock);
    assert(in_use == 0);
}

void kv_fail(kv_t *self, const char *text)
{
    char *mine = xstrdup(text);
    char *none = NULL;
    if (!atomic_compare_exchange_strong(&self->error, &none, mine)) {
        free(mine);
    }
}

void kv_fail_with(kv_t *self, bool is_damage, const char *text)
{
    if (is_damage) {
        atomic_store(&self->is_damaged, true);
    }
    kv_fail(self, text);
}
