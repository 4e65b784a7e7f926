#include "store/etcd/etcd_wal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/etcd/wal_scan.h"

enum { NUMBER_DIGITS = 16, NAME_BYTES = 2 * NUMBER_DIGITS + 5 /* 0…0-0…0.wal */ };

/* Parses a segment's sequence number. Returns false for other files, such as the ones that etcd preallocates. */
static bool parse_name(const char *name, uint64_t *number)
{
    static const char digits[] = "0123456789abcdef";
    if (strlen(name) != NAME_BYTES || strspn(name, digits) != NUMBER_DIGITS ||
        name[NUMBER_DIGITS] != '-' || strspn(name + NUMBER_DIGITS + 1, digits) != NUMBER_DIGITS ||
        strcmp(name + NAME_BYTES - 4, ".wal") != 0) {
        return false;
    }
    *number = strtoull(name, NULL, 16);
    return true;
}

/* Returns 0, ETCD_WAL_DAMAGED or < 0. */
static int scan_file(io_t *io, const char *path, bool is_last, wal_scan_t *scan, char **error)
{
    io_file_t *file = NULL;
    const uint8_t *data = NULL;
    uint64_t bytes = 0;
    int rc = io_open(io, path, 0, &file);
    rc = rc ? rc : io_size(io, file, &bytes);
    rc = rc || bytes == 0 ? rc : io_map(io, file, bytes, &data);
    if (file) {
        (void)io_close(io, &file); /* nothing was written */
    }
    if (rc) {
        return io_error(error, rc, "read %s", path);
    }
    char *why = wal_scan_segment(scan, slice(data, bytes), is_last);
    if (data) {
        io_unmap(io, data, bytes);
    }
    if (why) {
        *error = xasprintf("%s: %s", path, why);
        free(why);
        return ETCD_WAL_DAMAGED;
    }
    return 0;
}

/* `names` must be sorted. */
static int scan_files(io_t *io, const char *dir, char *const *names, size_t count, wal_scan_t *scan,
                      char **error)
{
    uint64_t expected = 0;
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        uint64_t number;
        uint64_t after;
        if (!parse_name(names[i], &number)) {
            continue;
        }
        if (expected && number != expected) {
            *error = xasprintf("%s: the segment before %s is missing", dir, names[i]);
            return ETCD_WAL_DAMAGED;
        }
        expected = number + 1;
        bool is_last = true;
        for (size_t k = i + 1; k < count; k++) {
            is_last = is_last && !parse_name(names[k], &after);
        }
        char *path = xasprintf("%s/%s", dir, names[i]);
        rc = scan_file(io, path, is_last, scan, error);
        free(path);
    }
    if (rc == 0 && !expected) {
        *error = xasprintf("%s: no write-ahead log found", dir);
        return ETCD_WAL_DAMAGED;
    }
    return rc;
}

int etcd_wal_compare(io_t *io, const char *dir, uint64_t applied, etcd_wal_t *out, char **error)
{
    wal_scan_t scan;
    char **names = NULL;
    size_t count = 0;
    int rc = io_list(io, dir, &names, &count);
    if (rc) {
        return io_error(error, rc, "read %s", dir);
    }
    wal_scan_begin(&scan, applied);
    rc = scan_files(io, dir, names, count, &scan, error);
    io_names_free(&names, count);
    *out = (etcd_wal_t){.applied = applied, .last = scan.last};
    if (rc) {
        return rc;
    }
    if (scan.last < applied) {
        *error = xasprintf("%s: the log ends at entry %" PRIu64
                           ", but the database has already applied entry %" PRIu64
                           ": they do not belong together",
                           dir, scan.last, applied);
        return ETCD_WAL_DAMAGED;
    }
    return wal_scan_is_ahead(&scan) ? ETCD_WAL_AHEAD : 0;
}
