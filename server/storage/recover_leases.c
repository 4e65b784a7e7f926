#include "server/storage/recover_leases.h"

#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "store/mvcc/mvcc_read.h"

typedef struct {
    buf_t request;
    size_t count; /* of the leases in `request` */
    uint64_t time_ms;
    entries_t *entries;
} clear_entries_t;

static void add_entry(clear_entries_t *self)
{
    buf_t payload = {0};
    buf_field_u64(&self->request, OP_CHECKPOINT_AS_OF,
                  UINT64_MAX); /* a clear is safe for any grant */
    buf_field_bytes(&payload, OP_LEASE_CHECKPOINT, buf_slice(&self->request));
    entry_t entry = {.time_ms = self->time_ms, .payload = buf_bytes(&payload)};
    entries_append(self->entries, &entry);
    bytes_unref(&entry.payload);
    buf_deinit(&payload);
    buf_clear(&self->request);
    self->count = 0;
}

static int clear_lease(void *context, const mvcc_lease_t *lease)
{
    clear_entries_t *self = context;
    if (lease->remaining_s == 0) {
        return 0;
    }
    buf_t clear = {0};
    buf_field_u64(&clear, PB_LEASE_CHECKPOINT_ID, (uint64_t)lease->id);
    buf_field_bytes(&self->request, OP_CHECKPOINT_LEASE, buf_slice(&clear));
    buf_deinit(&clear);
    if (++self->count == LIMIT_CHECKPOINTS_PER_ENTRY) {
        add_entry(self);
    }
    return 0;
}

int recover_leases_entries(const kv_reader_t *store, uint64_t time_ms, entries_t *entries)
{
    clear_entries_t self = {.time_ms = time_ms, .entries = entries};
    int rc = mvcc_leases(store, 0, clear_lease, &self);
    if (self.count) {
        add_entry(&self);
    }
    buf_deinit(&self.request);
    return rc;
}
