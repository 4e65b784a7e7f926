#include "store/etcd/import_locks.h"

#include <inttypes.h>
#include <stdio.h>

/* `quoralctl lock --cron` keeps its lock busy with a second key, which has this after its own lease's ID. */
#define CRON_MARKER ".cron"

typedef struct {
    const kv_reader_t *reader;
    const lock_visitor_t *visitor;
    slice_t suffix; /* of the current lease's lock keys */
    bool has_locks;
    bool has_data; /* the current lease has other keys too */
} lock_scan_t;

static int visit_key(void *context, slice_t key)
{
    lock_scan_t *self = context;
    const slice_t marker = slice_str(CRON_MARKER);
    size_t len = slice_ends_with(key, marker) ? key.len - marker.len : key.len;
    if (!slice_ends_with(slice(key.data, len), self->suffix)) {
        self->has_data = true;
        return 0;
    }
    self->has_locks = true;
    return self->visitor->on_key(self->visitor->context, key);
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
    self->has_locks = false;
    int rc = mvcc_lease_keys(self->reader, lease->id, slice(NULL, 0), visit_key, self);
    if (rc == 0 && self->has_locks && !self->has_data) {
        self->visitor->on_lease(self->visitor->context, lease->id);
    }
    return rc;
}

int import_locks_visit(const kv_reader_t *reader, const lock_visitor_t *visitor)
{
    return mvcc_leases(reader, 0, visit_lease,
                       &(lock_scan_t){.reader = reader, .visitor = visitor});
}

typedef struct {
    mvcc_t *mvcc;
    mvcc_load_change_t deletion;
    imported_t *out;
} lock_removal_t;

static int load_deletion(void *context, slice_t key)
{
    lock_removal_t *self = context;
    self->deletion.key = key;
    int rc = mvcc_load_change(self->mvcc, &self->deletion);
    self->deletion.sub++;
    return rc;
}

static void drop_lease(void *context, int64_t id)
{
    lock_removal_t *self = context;
    mvcc_load_drop_lease(self->mvcc, id);
    self->out->leases--;
}

int import_end_locks(mvcc_t *mvcc, kv_t *kv, int64_t revision, imported_t *out)
{
    int rc = mvcc_load_flush(mvcc);
    if (rc) {
        return rc;
    }
    kv_snapshot_t *snapshot = kv_snapshot_new(kv); /* does not see the deletions */
    lock_removal_t self = {.mvcc = mvcc,

                           .deletion = {.main = revision, .is_delete = true},
                           .out = out};
    const lock_visitor_t visitor = {
        .on_key = load_deletion, .on_lease = drop_lease, .context = &self};
    rc = import_locks_visit(kv_snapshot_reader(snapshot), &visitor);
    kv_snapshot_destroy(&snapshot);
    out->lock_keys = (uint64_t)self.deletion.sub;
    return rc;
}
