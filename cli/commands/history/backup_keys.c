#include "cli/commands/history/backup_keys.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/hints.h"
#include "cli/kv_requests.h"

static void fill_page(backup_keys_t *self)
{
    size_t count = self->latest.count;
    self->kvs = xcalloc(count + 1, sizeof *self->kvs);
    self->page.kvs = xcalloc(count + 1, sizeof(Mvccpb__KeyValue *));
    self->page.n_kvs = count;
    for (size_t i = 0; i < count; i++) {
        const native_kv_t *kv = &self->latest.items[i];
        mvccpb__key_value__init(&self->kvs[i]);
        self->kvs[i].key = kv_borrow(kv->key);
        self->kvs[i].value = kv_borrow(kv->value);
        self->kvs[i].lease = kv->lease;
        self->page.kvs[i] = &self->kvs[i];
    }
}

/* The hash is optional, because a copy of snap/db has none. */
static char *read_file(backup_keys_t *self, FILE *err, const char *path, slice_t prefix)
{
    char *error = NULL;
    bolt_t bolt;
    if (snapshot_file_open(&self->file, io_posix(), path, &error)) {
        return error;
    }
    if (snapshot_file_has_partial_hash(&self->file)) {
        hint_partial_hash(err, path);
    }
    if (self->file.hash.len && snapshot_file_check_hash(&self->file, &error)) {
        hint_changed_file(err, path);
        return error;
    }
    if (snapshot_file_database(&self->file, &bolt, &error)) {
        return error;
    }
    return etcd_latest_read(&bolt, prefix, &self->latest);
}

int backup_keys_read(backup_keys_t *self, cli_t *cli, const char *path, const char *prefix)
{
    *self = (backup_keys_t){.page = ETCDSERVERPB__RANGE_RESPONSE__INIT};
    char *error = read_file(self, cli->err, path, slice_str(prefix));
    if (error) {
        bool names_it = strstr(error, path) != NULL;
        int code =
            cli_fail(cli, EXIT_ERROR, "%s%s%s", names_it ? "" : path, names_it ? "" : ": ", error);
        free(error);
        return code;
    }
    fill_page(self);
    return EXIT_DONE;
}

void backup_keys_end(backup_keys_t *self)
{
    free(self->page.kvs);
    free(self->kvs);
    etcd_latest_deinit(&self->latest);
    snapshot_file_close(&self->file);
}
