#include "server/storage/recover_locks.h"

#include "messages/raft_log/credential.h"
#include "messages/raft_log/operations.h"
#include "store/etcd/import_locks.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"

typedef struct {
    buf_t header; /* empty unless authentication is enabled */
    buf_t request;
    uint64_t time_ms;
    entries_t *entries;
    uint64_t keys;
} lock_entries_t;

static void add_entry(lock_entries_t *self, uint32_t op)
{
    buf_t payload = {0};
    buf_field_bytes(&payload, op, buf_slice(&self->request));
    buf_field_bytes(&payload, OP_HEADER, buf_slice(&self->header));
    entry_t entry = {.time_ms = self->time_ms, .payload = buf_bytes(&payload)};
    entries_append(self->entries, &entry);
    bytes_unref(&entry.payload);
    buf_deinit(&payload);
    buf_clear(&self->request);
}

static int delete_key(void *context, slice_t key)
{
    lock_entries_t *self = context;
    buf_field_bytes(&self->request, PB_DELETE_RANGE_REQUEST_KEY, key);
    add_entry(self, OP_DELETE_RANGE);
    self->keys++;
    return 0;
}

static void revoke_lease(void *context, int64_t id)
{
    lock_entries_t *self = context;
    buf_field_u64(&self->request, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)id);
    add_entry(self, OP_LEASE_REVOKE);
}

int recover_locks_entries(const kv_reader_t *store, uint64_t time_ms, entries_t *entries,
                          uint64_t *keys)
{
    lock_entries_t self = {.time_ms = time_ms, .entries = entries};
    auth_state_t auth;
    int rc = mvcc_auth_state(store, &auth);
    if (rc == 0 && auth.is_enabled) { /* root then always exists, and has its role */
        buf_field_bytes(&self.header, OP_HEADER_USER, slice_str(USER_ROOT));
        buf_field_u64(&self.header, OP_HEADER_AUTH_REVISION, auth.revision);
    }
    const lock_visitor_t visitor = {
        .on_key = delete_key, .on_lease = revoke_lease, .context = &self};
    rc = rc ? rc : import_locks_visit(store, &visitor);
    *keys = self.keys;
    buf_deinit(&self.header);
    buf_deinit(&self.request);
    return rc;
}
