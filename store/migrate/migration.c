#include "store/migrate/migration.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "store/io/disk_space.h"
#include "store/kv/kv_copy.h"
#include "store/kv/kv_read_only.h"
#include "store/migrate/legacy_repair.h"

enum {
    REPORT_INTERVAL_US = 3000000,
    BATCH_BYTES = 1 << 20,   /* copied at once */
    STEP_ROWS = 100000,      /* repaired per step */
    LOGGED_KEYS_MAX = 20,    /* logged per kind of finding; the store records all unverified keys */
    SPARE_BYTES = 128 << 20, /* for LevelDB's buffers and merges, and the write-ahead log */
    MIB = 1 << 20
};

typedef struct {
    const migration_cfg_t *cfg;
    uint64_t bytes; /* the store's size on disk */
    uint64_t next_report_us;
    unsigned logged[LEGACY_KEY_UNVERIFIED + 1];
} migration_t;

static void report(const migration_t *self, bool is_warning, const char *text,
                   const log_field_t *fields)
{
    if (self->cfg->log) {
        self->cfg->log(self->cfg->context, is_warning, text, fields);
    }
}

/* ---- disk space ---- */

static uint64_t dir_bytes(const char *path)
{
    uint64_t bytes = 0;
    DIR *dir = opendir(path);
    for (struct dirent *item = dir ? readdir(dir) : NULL; item; item = readdir(dir)) {
        struct stat info;
        if (fstatat(dirfd(dir), item->d_name, &info, 0) == 0 && S_ISREG(info.st_mode)) {
            bytes += (uint64_t)info.st_size;
        }
    }
    if (dir) {
        closedir(dir);
    }
    return bytes;
}

static int check_disk_space(migration_t *self, const char *from, const char *to, char **error)
{
    self->bytes = dir_bytes(from);
    uint64_t copied = dir_bytes(to);
    uint64_t needed = SPARE_BYTES + (copied < self->bytes ? self->bytes - copied : 0);
    disk_space_t space;
    int rc = disk_space_measure(to, &space);
    if (rc < 0) {
        return io_error(error, rc, "cannot determine the free disk space for %s", to);
    }
    if (space.free_bytes >= needed) {
        return 0;
    }
    *error = xasprintf(
        "%s: this version migrates the store by copying it at first startup, which needs %" PRIu64
        " MiB of free disk space; only %" PRIu64 " MiB are available",
        from, needed / MIB + 1, space.free_bytes / MIB);
    return -ENOSPC;
}

/* ---- the copy ---- */

/* With `read_only`, a directory without a database yields an empty store. */
static int open_database(const kv_leveldb_cfg_t *cfg, const kv_read_only_cfg_t *read_only,
                         kv_t **kv_p, char **error)
{
    char *text = NULL;
    int rc = read_only ? kv_leveldb_open_read_only(kv_p, cfg, read_only, &text)
                       : kv_leveldb_open(kv_p, cfg, &text);
    if (rc == KV_ABSENT) {
        *kv_p = kv_memory_new();
        return 0;
    }
    if (rc) {
        *error = xasprintf("cannot open the store in %s: %s", cfg->path, text);
        free(text);
    }
    return rc;
}

/* Errors such as a malformed record do not come from LevelDB, so kv_error does not describe them. */
static const char *reason(int rc)
{
    return rc == KV_ECORRUPT ? "its data is damaged"
           : rc == KV_LATER  ? "not enough disk space, inodes or file descriptors to flush it"
                             : "I/O error";
}

static bool is_report_due(migration_t *self)
{
    uint64_t now_us = clock_monotonic_us();
    if (now_us < self->next_report_us) {
        return false;
    }
    self->next_report_us = now_us + REPORT_INTERVAL_US;
    return true;
}

static int copy_rows(migration_t *self, kv_t *from, kv_t *to, const char *to_path, char **error)
{
    kv_copy_t *copy = NULL;
    int rc = kv_copy_new(&copy, kv_latest(from), to);
    rc = rc ? rc : KV_COPY_MORE;
    while (rc == KV_COPY_MORE) {
        rc = kv_copy_step(copy, BATCH_BYTES);
        if (rc == KV_COPY_MORE && is_report_due(self)) {
            report(self, false, "copying the store",
                   LOG_FIELDS(log_u64("rows", kv_copy_rows(copy)),
                              log_u64("mib", dir_bytes(to_path) / MIB),
                              log_u64("of-mib", self->bytes / MIB)));
        }
    }
    kv_copy_destroy(&copy);
    if (rc) {
        *error = xasprintf("the store cannot be copied: %s (reading: %s; writing: %s)", reason(rc),
                           kv_error(from), kv_error(to));
    }
    return rc;
}

/* ---- the repair ---- */

static void log_key(void *context, legacy_finding_t finding, slice_t key)
{
    migration_t *self = context;
    if (self->logged[finding]++ >= LOGGED_KEYS_MAX) {
        return;
    }
    report(self, true,
           finding == LEGACY_KEY_RESURRECTED ? "a deleted key had reappeared and was deleted again"
                                             : "a key may have reappeared after it was deleted",
           LOG_FIELDS(log_slice("key", key)));
}

/* Versions that lose deletions cannot open a store that has a feature level, so such a store has only lost its marker
 * file and needs no repair. The repair's proofs also do not hold for rows written from level 2 on. */
static int begin_repair(migration_t *self, kv_t *kv, legacy_repair_t **repair)
{
    mvcc_head_t head;
    int rc = mvcc_head(kv_latest(kv), &head);
    return rc || head.level > 0 ? rc : legacy_repair_new(repair, kv, log_key, self);
}

static int repair_rows(migration_t *self, kv_t *kv, char **error)
{
    legacy_repair_t *repair = NULL;
    int rc = begin_repair(self, kv, &repair);
    rc = rc || !repair ? rc : MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = legacy_repair_step(repair, STEP_ROWS);
        if (rc == MVCC_MORE_WORK && is_report_due(self)) {
            report(self, false, "checking the copy of the store",
                   LOG_FIELDS(log_u64("rows", legacy_repair_result(repair)->scanned)));
        }
    }
    if (rc == 0 && repair) {
        const legacy_repair_result_t *found = legacy_repair_result(repair);
        report(self, found->live > 0 || found->unverified > 0,
               "finished checking the copy of the store",
               LOG_FIELDS(log_u64("returned-keys", found->live),
                          log_u64("other-rows", found->others),
                          log_u64("doubtful-keys", found->unverified)));
    }
    legacy_repair_destroy(&repair);
    rc = rc ? rc : kv_flush(kv);
    if (rc) {
        *error =
            xasprintf("cannot repair the copy of the store: %s (%s)", reason(rc), kv_error(kv));
    }
    return rc;
}

/* ---- the whole migration ---- */

/* The old store is opened read-only, so that it is unchanged if the copy runs into damage. */
static int make_copy(migration_t *self, migration_dir_t dir, const char *to_path, char **error)
{
    const char *from_path = dir.store;
    const kv_read_only_cfg_t read_only = {.scratch = dir.scratch};
    kv_t *from = NULL;
    kv_t *to = NULL;
    int rc = check_disk_space(self, from_path, to_path, error);
    kv_leveldb_cfg_t from_cfg = {.path = from_path, .io = dir.io};
    kv_leveldb_cfg_t to_cfg = {.path = to_path, .io = from_cfg.io, .expected_bytes = self->bytes};
    rc = rc ? rc : open_database(&from_cfg, &read_only, &from, error);
    rc = rc ? rc : open_database(&to_cfg, NULL, &to, error);
    if (rc == 0) {
        report(self, false,
               "the store was written by an older version: migrating it with a one-time copy",
               LOG_FIELDS(log_u64("mib", self->bytes / MIB)));
        self->next_report_us = clock_monotonic_us() + REPORT_INTERVAL_US;
        rc = copy_rows(self, from, to, to_path, error);
    }
    if (from) {
        kv_close(&from);
    }
    rc = rc ? rc : repair_rows(self, to, error);
    if (to) {
        kv_close(&to);
    }
    /* A store that has never been reopened would look newly restored (store/data_dir/restore_leftovers.h). */
    rc = rc ? rc : open_database(&to_cfg, NULL, &to, error);
    if (rc == 0) {
        kv_close(&to);
    }
    return rc;
}

int migration_run(migration_dir_t dir, const migration_cfg_t *cfg, char **error)
{
    migration_t self = {.cfg = cfg};
    char *path = NULL;
    int rc = migration_dir_begin_copy(dir, &path, error);
    rc = rc ? rc : make_copy(&self, dir, path, error);
    rc = rc ? rc : migration_dir_commit_copy(dir, error);
    free(path);
    return rc;
}
