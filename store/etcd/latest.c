#include "store/etcd/latest.h"

#include <stdlib.h>

#include "base/xalloc.h"

typedef struct {
    slice_t prefix;
    int64_t revision;
    row_map_t *rows;
} latest_reader_t;

void etcd_latest_deinit(etcd_latest_t *self)
{
    free(self->items);
    row_map_deinit(&self->rows);
    *self = (etcd_latest_t){0};
}

char *etcd_change_read(const backup_row_t *row, etcd_revision_t *place, native_kv_t *kv)
{
    *kv = (native_kv_t){0};
    bool is_valid = etcd_revision_parse(row->key, place) &&
                    (row->value.len == 0 || (native_kv_read(row->value, kv) == 0 && kv->key.len));
    return is_valid ? NULL : xstrdup(BOLT_DAMAGED);
}

static char *take(void *context, const backup_row_t *row)
{
    const latest_reader_t *self = context;
    etcd_revision_t place = {0};
    native_kv_t kv;
    char *error = etcd_change_read(row, &place, &kv);
    if (error || !kv.key.len || place.main > self->revision ||
        !slice_starts_with(kv.key, self->prefix)) {
        return error;
    }
    if (place.is_delete) {
        row_map_remove(self->rows, kv.key);
    } else {
        row_map_put(self->rows, kv.key, row->value);
    }
    return NULL;
}

char *etcd_latest_read(const backup_chain_t *chain, slice_t prefix, int64_t revision,
                       etcd_latest_t *out)
{
    *out = (etcd_latest_t){0};
    char *error =
        backup_chain_rows(chain, ETCD_KEY, take, &(latest_reader_t){prefix, revision, &out->rows});
    if (error) {
        etcd_latest_deinit(out);
        return error;
    }
    size_t count = 0;
    map_row_t *rows = row_map_sorted(&out->rows, prefix, &count);
    out->items = xcalloc(count + 1, sizeof *out->items);
    for (size_t i = 0; i < count; i++) {
        out->count += native_kv_read(rows[i].value, &out->items[out->count]) == 0;
    }
    free(rows);
    return NULL;
}
