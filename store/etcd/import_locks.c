#include "store/etcd/import_locks.h"

#include <inttypes.h>
#include <stdio.h>

typedef struct {
    mvcc_t *mvcc;
    const kv_reader_t *reader; /* does not see the deletions */
    mvcc_load_change_t deletion;
    slice_t suffix; /* of the current lease's lock keys */
    bool has_data;  /* the current lease has other keys too */
    imported_t *out;
} lock_scan_t;

static int visit_key(void *context, slice_t key)
{
    lock_scan_t *self = context;
    size_t len = self->suffix.len;
    if (key.len < len || !slice_equal(slice(key.data + key.len - len, len), self->suffix)) {
        self->has_data = true;
        return 0;
    }
    self->deletion.key = key;
    int rc = mvcc_load_change(self->mvcc, &self->deletion);
    self->deletion.sub++;
    return rc;
}

/* A lock's key is its name, a slash and its lease ID as Go's %x prints it. A lease that held only locks is revoked too,
 * because a leader that uses etcd's Go client watches its lease and not its key. */
static int visit_lease(void *context, const mvcc_lease_t *lease)
{
    lock_scan_t *self = context;
    char suffix[sizeof "/-8000000000000000"];
    uint64_t magnitude = lease->id < 0 ? 0 - (uint64_t)lease->id : (uint64_t)lease->id;
    snprintf(suffix, sizeof suffix, "/%s%" PRIx64, lease->id < 0 ? "-" : "", magnitude);
    self->suffix = slice_str(suffix);
    self->has_data = false;
    int64_t before = self->deletion.sub;
    int rc = mvcc_lease_keys(self->reader, lease->id, slice(NULL, 0), visit_key, self);
    if (rc == 0 && self->deletion.sub > before && !self->has_data) {
        mvcc_load_drop_lease(self->mvcc, lease->id);
        self->out->leases--;
    }
    return rc;
}

int import_end_locks(mvcc_t *mvcc, kv_t *kv, int64_t revision, imported_t *out)
{
    int rc = mvcc_load_flush(mvcc);
    if (rc) {
        return rc;
    }
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    lock_scan_t self = {.mvcc = mvcc,
                        .reader = kv_snapshot_reader(snapshot),
                        .deletion = {.main = revision, .is_delete = true},
                        .out = out};
    rc = mvcc_leases(self.reader, 0, visit_lease, &self);
    kv_snapshot_destroy(&snapshot);
    out->lock_keys = (uint64_t)self.deletion.sub;
    return rc;
}
