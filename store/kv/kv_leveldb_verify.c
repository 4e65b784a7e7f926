/* kv_leveldb_verify: checks LevelDB's CURRENT and MANIFEST against the files in the store's directory. Only reads. */
#include "store/kv/kv_leveldb_verify.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "messages/damage.h"
#include "store/io/io.h"
#include "store/kv/kv_budget.h"

enum { CURRENT_BYTES_MAX = 64 };
/* While LevelDB reads a MANIFEST, it keeps the bounds of every table that was ever added, including deleted ones. */
enum { LARGE_MANIFEST_BYTES = 1 << 20 };

static int damaged(const char *path, const char *name, const char *reason, char **error_p)
{
    *error_p = xasprintf("%s/%s is damaged: %s" DAMAGE_REMEDY, path, name, reason);
    return KV_ECORRUPT;
}

static int unreadable(const char *path, const char *name, int rc, char **error_p)
{
    if (rc == -ENOENT) {
        return damaged(path, name, "it is missing", error_p);
    }
    io_error(error_p, rc, "cannot read %s/%s", path, name);
    return KV_EIO;
}

static int open_file(const char *path, const char *name, io_file_t **file_p)
{
    char *file_path = xasprintf("%s/%s", path, name);
    int rc = io_open(io_posix(), file_path, 0, file_p);
    free(file_path);
    return rc;
}

static int file_size(const char *path, const char *name, uint64_t *bytes)
{
    char *file_path = xasprintf("%s/%s", path, name);
    struct stat status;
    int rc = stat(file_path, &status) == 0 ? 0 : -errno;
    *bytes = rc == 0 ? (uint64_t)status.st_size : 0;
    free(file_path);
    return rc;
}

/* The number of a file named like "000123.log"; 0 if the name has another form. */
static uint64_t file_number(const char *name, const char *suffix)
{
    size_t digits = strspn(name, "0123456789");
    return digits > 0 && strcmp(name + digits, suffix) == 0 ? strtoull(name, NULL, 10) : 0;
}

static int read_current(store_inventory_t *self, const char *path, char **error_p)
{
    static const char prefix[] = "MANIFEST-";
    char text[CURRENT_BYTES_MAX + 1] = "";
    size_t len = 0;
    io_file_t *file = NULL;
    int rc = open_file(path, "CURRENT", &file);
    rc = rc ? rc : io_read(io_posix(), file, text, CURRENT_BYTES_MAX, 0, &len);
    (void)io_close(io_posix(), &file); /* nothing was written */
    if (rc < 0) {
        return unreadable(path, "CURRENT", rc, error_p);
    }
    if (strlen(text) != len || strncmp(text, prefix, sizeof prefix - 1) != 0 ||
        file_number(text + sizeof prefix - 1, "\n") == 0) {
        return damaged(path, "CURRENT", "it does not refer to a MANIFEST file", error_p);
    }
    text[len - 1] = '\0';
    self->manifest_name = xstrdup(text);
    return 0;
}

/* LevelDB has switched memtables once, and has not removed the old memtable's log. The manifest names the old log, or
 * the new one if the flush's record is complete. */
static bool is_in_flush(const leveldb_manifest_t *manifest, char **names, size_t count)
{
    bool has_own_log = false;
    size_t logs = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t log = file_number(names[i], ".log");
        has_own_log |= log > 0 && log == manifest->log_number;
        logs += log > 0;
    }
    return has_own_log && logs == 2;
}

/* If a flush during one of LevelDB's compactions cannot write or sync its record, for example on a full disk, LevelDB
 * retries and appends more records. They may follow an incomplete record, or add a second table with the same keys, on
 * which LevelDB would abort. It removes no file after the first error, so the earlier records still describe a complete
 * store, and no later flush was reported as durable. The two logs distinguish an incomplete record from damage, because
 * a completed flush would have removed the older one. */
static bool ignore_failed_flush(store_inventory_t *self, slice_t intact, char **names, size_t count)
{
    bool is_repeated = self->manifest.has_repeated_flush;
    uint64_t offset = 0;
    leveldb_manifest_deinit(&self->manifest);
    if (leveldb_manifest_parse(&self->manifest, intact, &offset) ||
        !(is_repeated || is_in_flush(&self->manifest, names, count))) {
        return false;
    }
    self->intact_bytes = intact.len;
    return true;
}

static int read_manifest(store_inventory_t *self, const char *path, char **names, size_t count,
                         char **error_p)
{
    io_t *io = io_posix();
    io_file_t *file = NULL;
    uint64_t bytes = 0;
    const uint8_t *data = NULL;
    int rc = open_file(path, self->manifest_name, &file);
    rc = rc ? rc : io_size(io, file, &bytes);
    rc = rc || bytes == 0 ? rc : io_map(io, file, bytes, &data);
    (void)io_close(io, &file); /* nothing was written */
    if (rc == -ENOENT) {
        *error_p = xasprintf("%s/CURRENT refers to %s, which is missing" DAMAGE_REMEDY, path,
                             self->manifest_name);
        return KV_ECORRUPT;
    }
    if (rc < 0) {
        return unreadable(path, self->manifest_name, rc, error_p);
    }
    uint64_t offset = 0;
    const char *reason =
        leveldb_manifest_parse(&self->manifest, slice(data, (size_t)bytes), &offset);
    if (reason && ignore_failed_flush(self, slice(data, (size_t)offset), names, count)) {
        reason = NULL;
    }
    io_unmap(io, data, bytes);
    if (reason) {
        char *text = xasprintf("%s (at offset %" PRIu64 ")", reason, offset);
        rc = damaged(path, self->manifest_name, text, error_p);
        free(text);
    } else if (self->intact_bytes > 0 || bytes > LARGE_MANIFEST_BYTES) {
        leveldb_manifest_shorten(&self->manifest, LIMIT_SHORT_KEY_BYTES);
        leveldb_manifest_write(&self->manifest, &self->condensed);
    }
    return rc;
}

/* A truncated MANIFEST looks like an older one. The WAL cannot always make up the difference, because the older state
 * may be a half-written snapshot. The other files give the loss away: LevelDB deletes a log only after a synced
 * MANIFEST record has named its successor and the table with its contents.
 *
 * One case looks the same and is harmless. A start deletes all logs, LevelDB creates an empty one with the number
 * next_file + 1, and the process dies before the new MANIFEST is in place. */
static bool has_lost_records(const leveldb_manifest_t *manifest, const char *path, char **names,
                             size_t count)
{
    bool has_own_log = false;
    bool has_newer_log = false;
    bool has_newer_table = false;
    for (size_t i = 0; i < count; i++) {
        uint64_t log = file_number(names[i], ".log");
        uint64_t bytes = 0;
        bool is_from_failed_start =
            log == manifest->next_file + 1 && file_size(path, names[i], &bytes) == 0 && bytes == 0;
        has_own_log |= log > 0 && log == manifest->log_number;
        has_newer_log |= log > manifest->log_number && !is_from_failed_start;
        has_newer_table |= file_number(names[i], ".ldb") >= manifest->next_file;
    }
    return !has_own_log && has_newer_log && has_newer_table;
}

/* LevelDB writes CURRENT before any table, and the record log is created later still. */
static bool has_store(char **names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(names[i], "CURRENT") == 0 || file_number(names[i], ".ldb") > 0 ||
            strncmp(names[i], "records", strlen("records")) == 0) {
            return true;
        }
    }
    return false;
}

int store_inventory_read(store_inventory_t *self, const char *path, const char *manifest,
                         char **error_p)
{
    *self = (store_inventory_t){0};
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io_posix(), path, &names, &count);
    if (rc < 0) {
        io_error(error_p, rc, "cannot list %s", path);
        return KV_EIO;
    }
    if (manifest) {
        self->manifest_name = xstrdup(manifest);
    } else {
        rc = has_store(names, count) ? read_current(self, path, error_p) : KV_ABSENT;
    }
    rc = rc ? rc : read_manifest(self, path, names, count, error_p);
    if (rc == 0 && has_lost_records(&self->manifest, path, names, count)) {
        rc = damaged(path, self->manifest_name,
                     "its last records are missing: the directory has newer tables and logs",
                     error_p);
    }
    io_names_free(&names, count);
    return rc;
}

int store_inventory_check_tables(const store_inventory_t *self, const char *path, char **error_p)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < self->manifest.table_count; i++) {
        const leveldb_table_t *table = &self->manifest.tables[i];
        char *name = xasprintf("%06" PRIu64 ".ldb", table->number);
        uint64_t bytes = 0;
        rc = file_size(path, name, &bytes);
        if (rc < 0) {
            rc = unreadable(path, name, rc, error_p);
        } else if (bytes < table->bytes) {
            rc = damaged(path, name, "it has been truncated", error_p);
        }
        free(name);
    }
    return rc;
}

void store_inventory_deinit(store_inventory_t *self)
{
    free(self->manifest_name);
    buf_deinit(&self->condensed);
    leveldb_manifest_deinit(&self->manifest);
    *self = (store_inventory_t){0};
}
