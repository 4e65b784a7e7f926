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

int backup_keys_read(backup_keys_t *self, cli_t *cli, const char *path, const char *prefix,
                     moment_t at)
{
    *self = (backup_keys_t){.page = ETCDSERVERPB__RANGE_RESPONSE__INIT};
    backup_reader_t backup = {.chain.progress = cli->err};
    char *error = backup_reader_open(&backup, path, at);
    if (!error && snapshot_file_has_partial_hash(&backup.chain.full)) {
        hint_partial_hash(cli->err, path);
    }
    error =
        error ? error
              : etcd_latest_read(&backup.chain, slice_str(prefix), backup.revision, &self->latest);
    backup_chain_close(&backup.chain);
    fill_page(self);
    return cli_report(cli, EXIT_ERROR, error);
}

void backup_keys_end(backup_keys_t *self)
{
    free(self->page.kvs);
    free(self->kvs);
    etcd_latest_deinit(&self->latest);
}
