#include "server/storage/recover_locks.h"

#include <string.h>

#include "base/containers/row_map.h"
#include "messages/raft_log/credential.h"
#include "messages/raft_log/operations.h"
#include "store/etcd/import_locks.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/mvcc_read.h"

typedef struct {
    int64_t create_revision;
    bool is_marker;
} lock_key_t;

typedef struct {
    const kv_reader_t *store;
    buf_t header; /* empty unless authentication is enabled */
    buf_t request;
    uint64_t time_ms;
    entries_t *entries;
    uint64_t keys;
    row_map_t oldest; /* the oldest lock_key_t so far, by the name of its lock */
    bool has_waiters;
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

/* Every key of a lock but the oldest is a waiter, except for the marker that a cron job adds after its own key. */
static int find_waiter(lock_entries_t *self, slice_t key)
{
    kv_value_t value = {0};
    mvcc_record_t record = {0};
    int rc = mvcc_get_revisions(self->store, key, &value, &record);
    lock_key_t oldest = {record.create_revision, import_locks_is_marker(key)};
    kv_value_deinit(&value);
    if (rc < 0) {
        return rc;
    }
    while (key.len > 0 && key.data[key.len - 1] != '/') {
        key.len--;
    }
    const map_row_t *row = row_map_find(&self->oldest, key);
    if (row) {
        lock_key_t other;
        memcpy(&other, row->value.data, sizeof other);
        bool is_newer = oldest.create_revision > other.create_revision;
        self->has_waiters |= !(is_newer ? oldest : other).is_marker;
        oldest = is_newer ? other : oldest;
    }
    row_map_put(&self->oldest, key, slice((const uint8_t *)&oldest, sizeof oldest));
    return 0;
}

static int delete_key(void *context, slice_t key)
{
    lock_entries_t *self = context;
    buf_field_bytes(&self->request, PB_DELETE_RANGE_REQUEST_KEY, key);
    add_entry(self, OP_DELETE_RANGE);
    self->keys++;
    return find_waiter(self, key);
}

static void revoke_lease(void *context, int64_t id)
{
    lock_entries_t *self = context;
    buf_field_u64(&self->request, PB_LEASE_REVOKE_REQUEST_ID, (uint64_t)id);
    add_entry(self, OP_LEASE_REVOKE);
}

/* A candidate in etcd's Go client wins when the keys ahead of it are deleted, without checking its own. All waiters
 * would therefore win at once. A compaction fails their watches instead, as after a restore. */
static int fail_waiters(lock_entries_t *self)
{
    mvcc_head_t head;
    int rc = mvcc_head(self->store, &head);
    if (rc == 0 && self->has_waiters) {
        buf_field_u64(&self->request, PB_COMPACTION_REQUEST_REVISION,
                      (uint64_t)head.revision + self->keys);
        add_entry(self, OP_COMPACTION);
    }
    return rc;
}

int recover_locks_entries(const kv_reader_t *store, uint64_t time_ms, entries_t *entries,
                          uint64_t *keys)
{
    lock_entries_t self = {.store = store, .time_ms = time_ms, .entries = entries};
    auth_state_t auth;
    int rc = mvcc_auth_state(store, &auth);
    if (rc == 0 && auth.is_enabled) { /* root then always exists, and has its role */
        buf_field_bytes(&self.header, OP_HEADER_USER, slice_str(USER_ROOT));
        buf_field_u64(&self.header, OP_HEADER_AUTH_REVISION, auth.revision);
    }
    const lock_visitor_t visitor = {
        .on_key = delete_key, .on_lease = revoke_lease, .context = &self};
    rc = rc ? rc : import_locks_visit(store, &visitor);
    rc = rc ? rc : fail_waiters(&self);
    *keys = self.keys;
    row_map_deinit(&self.oldest);
    buf_deinit(&self.header);
    buf_deinit(&self.request);
    return rc;
}
