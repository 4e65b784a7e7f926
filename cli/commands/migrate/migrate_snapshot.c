/* Brings the copy up to a snapshot of etcd, whether it is empty, half finished, or behind a compaction. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "cli/commands/migrate/migrator.h"
#include "cli/kv_requests.h"
#include "cli/streams.h"
#include "cli/temporary.h"
#include "messages/field_numbers.h"
#include "store/etcd/history.h"
#include "store/etcd/key_states.h"
#include "store/etcd/snapshot_file.h"

enum { DOWNLOAD_TRIES = 3, MIB = 1 << 20 };

typedef struct {
    migrator_t *migrator;
    FILE *download;
    int write_errno;
    snapshot_file_t file;
    bolt_t bolt;
    bolt_cursor_t cursor;
    copy_change_t next; /* at the cursor; its revision is INT64_MAX at the end */
    int64_t revision, compacted;
    key_states_t keys; /* the revision of each key that exists at the copy's position */
} snapshot_t;

/* Takes over `error`, and returns true if it is NULL. */
static bool check(snapshot_t *self, char *error)
{
    bool is_good = !error || migrator_fail(self->migrator,
                                           "cannot read etcd's snapshot: %s\n"
                                           "Run this command again, with another member in --from.",
                                           error);
    free(error);
    return is_good;
}

/* ---- downloading ---- */

static bool on_blob(void *arg, const uint8_t *message, size_t size)
{
    snapshot_t *self = arg;
    slice_t blob = wire_get_bytes(slice(message, size), PB_SNAPSHOT_RESPONSE_BLOB);
    if (migrator_is_progress_due(self->migrator)) {
        migrator_say(self->migrator, "Downloaded %ld MiB.", ftell(self->download) / MIB);
    }
    bool is_written = blob.len == 0 || fwrite(blob.data, blob.len, 1, self->download) == 1;
    self->write_errno = is_written ? 0 : errno;
    return is_written;
}

/* The file has no name, so that its password hashes and its disk space are gone when the process is killed. */
static bool receive(snapshot_t *self)
{
    migrator_t *migrator = self->migrator;
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    const char *directory = temporary_directory(migrator->cli->env);
    char *path = xasprintf("%s/quoralctl-XXXXXX", directory);
    int fd = mkstemp(path);
    self->download = fd >= 0 && unlink(path) == 0 ? fdopen(fd, "w") : NULL;
    free(path);
    if (self->download &&
        streams_read(migrator->etcd.client, "/etcdserverpb.Maintenance/Snapshot", &request.base,
                     GRPC_UNTIL_REFUSED, on_blob, self, &migrator->etcd.status)) {
        (void)fclose(self->download);
        self->download = NULL;
        return migrator_fail_call(migrator, &migrator->etcd);
    }
    return (self->download && !self->write_errno && fflush(self->download) == 0) ||
           migrator_fail(migrator,
                         "cannot store etcd's snapshot in %s: %s\n"
                         "Set TMPDIR to a directory with enough space for etcd's database.",
                         directory, strerror(self->write_errno ? self->write_errno : errno));
}

static bool download(snapshot_t *self)
{
    migrator_t *migrator = self->migrator;
    bool is_done = false;
    for (int tries = 0; !self->download && tries < DOWNLOAD_TRIES; tries++) {
        /* The digest is read first, so that a concurrent change of users makes it outdated, and not the copy. */
        if (!migrator_read_auth(migrator) || !migrator_check_protection(migrator) ||
            !migrator_sync(migrator, &migrator->etcd)) {
            return false;
        }
        grpc_status_deinit(&migrator->etcd.status);
        is_done = receive(self);
    }
    if (!is_done) {
        return false;
    }
    char *path = xasprintf("/proc/self/fd/%d", fileno(self->download));
    char *error = NULL;
    is_done = !snapshot_file_open(&self->file, io_posix(), path, &error) &&
              !snapshot_file_check_hash(&self->file, &error) &&
              !snapshot_file_database(&self->file, &self->bolt, &error);
    free(path);
    return check(self, is_done ? etcd_compacted(&self->bolt, &self->compacted) : error);
}

/* ---- keys ---- */

static bool advance(snapshot_t *self)
{
    bolt_row_t row = {0};
    etcd_revision_t place = {0};
    while (row.value.len == 0) { /* --bump-revision leaves an empty row */
        int rc = bolt_next(&self->cursor, &row);
        if (rc) {
            self->next.position.revision = INT64_MAX;
            return check(self, rc == BOLT_END ? NULL : xstrdup(BOLT_DAMAGED));
        }
        if (!check(self, etcd_revision_check(row.key, &place))) {
            return false;
        }
        self->revision = place.main > self->revision ? place.main : self->revision;
    }
    self->next = (copy_change_t){{place.main, (uint32_t)place.sub}, place.is_delete, row.value};
    return true;
}

static bool copy_changes(snapshot_t *self, int64_t last, bool notes_keys)
{
    migrator_t *migrator = self->migrator;
    const copy_change_t *change = &self->next;
    while (change->position.revision <= last) {
        if (notes_keys) {
            key_states_set(&self->keys, wire_get_bytes(change->kv, PB_KEY_VALUE_KEY),
                           change->is_delete ? 0 : (uint64_t)change->position.revision);
        }
        if (migrator_is_progress_due(migrator)) {
            migrator_say(migrator, "Copied up to revision %" PRId64 " of %" PRId64 ".",
                         change->position.revision, migrator->etcd_revision);
        }
        if (!migrator_add_change(migrator, change) || !advance(self)) {
            return false;
        }
    }
    return migrator_flush(migrator, 0, 0);
}

/* Deletes one page of the keys that the snapshot does not have, and moves *from past it, or empties it at the end. */
static bool delete_page(snapshot_t *self, int64_t revision, buf_t *from, bool *has_deleted)
{
    migrator_t *migrator = self->migrator;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = kv_borrow(buf_slice(from));
    range.range_end = kv_borrow(slice("", 1));
    range.limit = COPY_BATCH_ITEMS;
    range.serializable = range.keys_only = true;
    const Etcdserverpb__RangeResponse *page =
        migrator_ask(migrator, &migrator->quoral, true, "/etcdserverpb.KV/Range", &range.base,
                     &etcdserverpb__range_response__descriptor);
    copy_change_t deletion = {.position = migrator_position(migrator), .is_delete = true};
    buf_clear(from);
    if (!page || deletion.position.revision != revision) {
        return page != NULL;
    }
    buf_t kv = {0};
    bool is_done = true;
    for (size_t i = 0; i < page->n_kvs && is_done; i++) {
        slice_t key = kv_slice(page->kvs[i]->key);
        if (key_states_row(&self->keys, key) != (uint64_t)page->kvs[i]->mod_revision) {
            buf_clear(&kv);
            buf_field_bytes(&kv, PB_KEY_VALUE_KEY, key);
            deletion.kv = buf_slice(&kv);
            deletion.position.sub++;
            is_done = migrator_add_change(migrator, &deletion);
            *has_deleted = true;
        }
        if (page->more && i + 1 == page->n_kvs) {
            buf_append(from, key.data, key.len);
            buf_byte(from, 0);
        }
    }
    buf_deinit(&kv);
    return is_done && migrator_flush(migrator, 0, 0);
}

/* A compaction erases deletions, so they are made up at the end of the copy's last revision, where the same compaction
 * erases them again. Concurrent runs may take each other's positions, so only a pass that finds nothing is final. */
static bool delete_compacted_keys(snapshot_t *self, int64_t revision)
{
    buf_t from = {0};
    bool is_done = true;
    for (bool has_deleted = true; is_done && has_deleted;) {
        has_deleted = false;
        buf_byte(&from, 0);
        while (is_done && from.len > 0) {
            is_done = delete_page(self, revision, &from, &has_deleted);
        }
    }
    buf_deinit(&from);
    return is_done;
}

/* The position's revision may be half copied. Its own changes come first, because their places are fixed. If a
 * concurrent run moves the position meanwhile, it may still be short of the compaction. */
static bool copy_history(snapshot_t *self)
{
    self->revision = self->compacted > 1 ? self->compacted : 1;
    int rc = bolt_find(&self->bolt, ETCD_KEY, &self->cursor);
    bool is_done = check(self, rc ? xstrdup(BOLT_DAMAGED) : NULL) && advance(self);
    for (int64_t bridged = 0; is_done;) {
        int64_t revision = migrator_position(self->migrator).revision;
        if (revision == bridged || revision > self->compacted) {
            return copy_changes(self, INT64_MAX - 1, false) &&
                   migrator_flush(self->migrator, self->revision, self->compacted);
        }
        is_done = copy_changes(self, revision, true) && delete_compacted_keys(self, revision);
        bridged = revision;
    }
    return false;
}

/* ---- users and roles ---- */

static bool read_rows(snapshot_t *self, const char *bucket, ProtobufCBinaryData **rows,
                      size_t *count)
{
    bolt_cursor_t cursor;
    bolt_row_t row;
    size_t capacity = 0;
    int rc = bolt_find(&self->bolt, bucket, &cursor);
    while (rc == 0 && (rc = bolt_next(&cursor, &row)) == 0) {
        *rows = xgrow(*rows, &capacity, *count + 1, sizeof **rows);
        (*rows)[(*count)++] = kv_borrow(row.value);
    }
    return check(self, rc == BOLT_END ? NULL : xstrdup(BOLT_DAMAGED));
}

static bool copy_auth(snapshot_t *self)
{
    Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
    request.auth_digest = (ProtobufCBinaryData){AUTH_DIGEST_BYTES, self->migrator->auth.digest};
    bool is_done = read_rows(self, ETCD_AUTH_ROLES, &request.roles, &request.n_roles) &&
                   read_rows(self, ETCD_AUTH_USERS, &request.users, &request.n_users) &&
                   migrator_step(self->migrator, QUORAL__MIGRATION_STEP__COPY, &request);
    free(request.roles);
    free(request.users);
    return is_done;
}

bool migrator_copy_snapshot(migrator_t *self, file_hash_t *hash)
{
    snapshot_t snapshot = {.migrator = self};
    migrator_say(self, "Taking a snapshot of etcd.");
    self->progress_at_ms = cli_now_ms() + PROGRESS_MS;
    bool is_done = download(&snapshot) && copy_history(&snapshot) && copy_auth(&snapshot);
    if (is_done) {
        migrator_say(self, "Copied a snapshot of revision %" PRId64 ".%s", snapshot.revision,
                     hash ? " Comparing the hashes." : "");
    }
    key_states_deinit(&snapshot.keys);
    is_done = is_done && (!hash || check(&snapshot, file_hash_of_import(&snapshot.bolt, hash)));
    snapshot_file_close(&snapshot.file);
    if (snapshot.download) {
        (void)fclose(snapshot.download);
    }
    return is_done;
}
