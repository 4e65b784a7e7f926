/* Leases as data: grants, checkpoints and revocations. When a lease ends is the lease actor's business. */
#include "store/mvcc/write/mvcc_write.h"

#include <assert.h>

#include "messages/errors.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/write/mvcc_state.h"

static void write_lease(mvcc_t *self, const mvcc_lease_t *lease)
{
    buf_clear(&self->value);
    buf_varint(&self->value, (uint64_t)lease->ttl_s);
    if (self->head.level >= LEVEL_CHECKPOINTS) {
        buf_varint(&self->value, (uint64_t)lease->remaining_s);
        buf_varint(&self->value, lease->granted_index);
    }
    if (lease->fixed_ms) {
        buf_varint(&self->value, lease->fixed_ms);
    }
    mvcc_key_lease(&self->key, lease->id);
    overlay_put(self->overlay, buf_slice(&self->key), buf_slice(&self->value));
}

int mvcc_lease_grant(mvcc_t *self, int64_t id, int64_t ttl_s)
{
    return mvcc_lease_grant_until(self, id, ttl_s, 0);
}

int mvcc_lease_grant_until(mvcc_t *self, int64_t id, int64_t ttl_s, uint64_t fixed_ms)
{
    assert(self->in_entry && (fixed_ms == 0 || self->head.level >= LEVEL_DEADLINES));
    int64_t old_ttl_s = 0;
    int rc = mvcc_lease_ttl(overlay_reader(self->overlay), id, &old_ttl_s);
    if (rc != KV_ABSENT) {
        return rc ? rc : API_LEASE_EXISTS;
    }
    write_lease(self,
                &(mvcc_lease_t){
                    .id = id, .ttl_s = ttl_s, .granted_index = self->index, .fixed_ms = fixed_ms});
    self->granted = self->index;
    self->leases += self->knows_leases;
    return 0;
}

int mvcc_lease_checkpoint(mvcc_t *self, int64_t id, uint64_t as_of, int64_t *remaining_s)
{
    assert(self->in_entry && self->head.level >= LEVEL_CHECKPOINTS);
    mvcc_lease_t lease;
    int rc = mvcc_lease_get(overlay_reader(self->overlay), id, &lease);
    if (rc) {
        return rc == KV_ABSENT ? API_LEASE_NOT_FOUND : rc;
    }
    if (lease.granted_index > as_of) {
        return API_LEASE_NOT_FOUND;
    }
    lease.remaining_s = *remaining_s > 0 && *remaining_s < lease.ttl_s ? *remaining_s : 0;
    *remaining_s = lease.remaining_s;
    write_lease(self, &lease);
    return 0;
}

/* Some attached keys, copied: deleting them invalidates iterators and removes their rows. */
typedef struct {
    buf_t bytes;
    size_t lens[LIMIT_DELETE_CHUNK_KEYS];
    size_t count;
    const kv_reader_t *reader;
    const mvcc_lease_visitor_t *visitor;
} attached_t;

static int collect(void *context, slice_t key)
{
    attached_t *attached = context;
    if (attached->count == LIMIT_DELETE_CHUNK_KEYS ||
        attached->bytes.len >= LIMIT_DELETE_CHUNK_BYTES) {
        return MVCC_MORE_WORK;
    }
    attached->lens[attached->count++] = key.len;
    buf_append(&attached->bytes, key.data, key.len);
    const mvcc_lease_visitor_t *visitor = attached->visitor;
    return visitor->on_key ? visitor->on_key(visitor->context, attached->reader, key) : 0;
}

static int delete_attached(mvcc_t *self, const attached_t *attached)
{
    slice_t rest = buf_slice(&attached->bytes);
    slice_t keys[LIMIT_DELETE_CHUNK_KEYS];
    for (size_t i = 0; i < attached->count; i++) {
        keys[i] = slice(rest.data, attached->lens[i]);
        rest = slice_skip(rest, keys[i].len);
    }
    int rc = mvcc_delete_keys(self, keys, attached->count);
    return rc == KV_ABSENT ? KV_ECORRUPT : rc; /* an attached key is live */
}

/* The next keys are looked for behind the last one: from the first on, all that is deleted already would be stepped
 * over again. */
static void go_behind(const attached_t *attached, buf_t *from)
{
    if (attached->count) {
        size_t len = attached->lens[attached->count - 1];
        slice_t last = slice_skip(buf_slice(&attached->bytes), attached->bytes.len - len);
        buf_clear(from);
        buf_append(from, last.data, last.len);
        buf_byte(from, 0);
    }
}

static int end_lease(mvcc_t *self, int64_t id, removal_cause_t cause, mvcc_lease_visitor_t *visitor)
{
    assert(self->in_entry);
    int64_t ttl_s = 0;
    int rc = mvcc_lease_ttl(overlay_reader(self->overlay), id, &ttl_s);
    if (rc) {
        return rc == KV_ABSENT ? API_LEASE_NOT_FOUND : rc;
    }
    visitor->ttl_s = ttl_s;
    self->removal = (removal_t){.cause = cause, .ttl_s = cause == REMOVAL_EXPIRED ? ttl_s : 0};
    (void)mvcc_parts_begin_operation(self); /* an entry's only operation is never skipped */
    attached_t attached;                    /* `lens` is large, and needs no initialization */
    attached.bytes = (buf_t){0};
    attached.reader = overlay_reader(self->overlay);
    attached.visitor = visitor;
    buf_t from = {0};
    rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        attached.count = 0;
        buf_clear(&attached.bytes);
        rc = mvcc_lease_keys(overlay_reader(self->overlay), id, buf_slice(&from), collect,
                             &attached);
        if (rc >= 0) {
            int failed = delete_attached(self, &attached);
            rc = failed ? failed : rc;
            go_behind(&attached, &from);
        }
    }
    buf_deinit(&from);
    buf_deinit(&attached.bytes);
    if (rc == 0) {
        mvcc_key_lease(&self->key, id);
        overlay_delete(self->overlay, buf_slice(&self->key));
        self->leases -= self->knows_leases;
    }
    return rc;
}

int mvcc_lease_revoke(mvcc_t *self, int64_t id)
{
    return end_lease(self, id, REMOVAL_REVOKED, &(mvcc_lease_visitor_t){0});
}

int mvcc_lease_expire(mvcc_t *self, int64_t id, mvcc_lease_visitor_t *visitor)
{
    return end_lease(self, id, REMOVAL_EXPIRED, visitor);
}

void mvcc_know_leases(mvcc_t *self, uint64_t count)
{
    self->leases = count;
    self->knows_leases = true;
    kv_note_rows(self->kv, count);
}
