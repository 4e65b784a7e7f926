#include "actors/gateway/api/locks/lock_front.h"

#include <stdlib.h>

#include "base/xalloc.h"

void lock_front_deinit(lock_front_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->keys[i].key);
    }
    free(self->keys);
    *self = (lock_front_t){0};
}

/* Keys of one transaction have no order among them, so the list ends before those too. The last key of an incomplete
 * response could be one of them. */
void lock_front_replace(lock_front_t *self, const Etcdserverpb__RangeResponse *oldest)
{
    lock_front_deinit(self);
    self->keys = xcalloc(oldest->n_kvs, sizeof *self->keys);
    for (size_t i = 0; i < oldest->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = oldest->kvs[i];
        bool may_tie = i + 1 < oldest->n_kvs
                           ? oldest->kvs[i + 1]->create_revision == kv->create_revision
                           : oldest->more;
        if (may_tie || kv->key.len > LOCK_FRONT_KEY_BYTES) {
            break;
        }
        self->keys[self->count++] =
            (front_key_t){bytes_new(kv->key.data, kv->key.len), kv->create_revision};
    }
}

size_t lock_front_find(const lock_front_t *self, slice_t key, int64_t created)
{
    size_t at = 0;
    while (at < self->count && (self->keys[at].created != created ||
                                !slice_equal(bytes_slice(self->keys[at].key), key))) {
        at++;
    }
    return at;
}

void lock_front_remove(lock_front_t *self, int64_t from, int64_t to)
{
    size_t kept = 0;
    for (size_t i = 0; i < self->count; i++) {
        if (from <= self->keys[i].created && self->keys[i].created < to) {
            bytes_unref(&self->keys[i].key);
        } else {
            self->keys[kept++] = self->keys[i];
        }
    }
    self->count = kept;
}
