#include "store/etcd/export_file.h"

#include <inttypes.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "store/etcd/export.h"

static char *write_error(int rc, const char *path)
{
    char *error = NULL;
    return rc && io_error(&error, rc, "cannot write %s", path) ? error : NULL;
}

static char *write_rows(kv_t *kv, io_t *io, io_file_t *file, const char *path, uint64_t spare_bytes)
{
    const export_budget_t budget = {.rows = LIMIT_SPAN_ENTRIES, .bytes = LIMIT_SPAN_BYTES};
    mvcc_head_t head;
    uint64_t offset = 0;
    char *error = NULL;
    int rc = mvcc_head(kv_latest(kv), &head);
    etcd_export_t *export = etcd_export_new(kv_latest(kv), &head);
    for (rc = rc ? rc : MVCC_MORE_WORK; rc == MVCC_MORE_WORK && !error;) {
        rc = etcd_export_step(export, budget);
        buf_t *out = etcd_export_out(export);
        uint64_t bytes = etcd_export_bytes(export);
        error = bytes > spare_bytes ? xasprintf("%s needs %" PRIu64 " MiB more disk space", path,
                                                ((bytes - spare_bytes) >> 20) + 1)
                                    : write_error(io_write(io, file, buf_slice(out), offset), path);
        offset += out->len;
        buf_clear(out);
    }
    etcd_export_destroy(&export);
    if (!error && rc < 0) {
        error = xasprintf("cannot export the store: %s", kv_error_or(kv, "its rows are malformed"));
    }
    return error ? error : write_error(io_sync(io, file), path);
}

char *export_file_write(kv_t *kv, io_t *io, const char *path, uint64_t spare_bytes)
{
    io_file_t *file = NULL;
    char *error = write_error(io_open(io, path, IO_WRITE | IO_CREATE | IO_EMPTY, &file), path);
    error = error ? error : write_rows(kv, io, file, path, spare_bytes);
    int rc = io_close(io, &file);
    return error ? error : write_error(rc, path);
}
