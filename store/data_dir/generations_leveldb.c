/* generations_leveldb: one LevelDB database per generation, in the data directory. */
#include "store/data_dir/generations.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "store/kv/kv_read_only.h"

typedef struct {
    generations_t base;
    generations_leveldb_cfg_t cfg;
    bool is_inspected;
    shared_t *inspected; /* the read-only store until disk_open; NULL = there is no store yet */
} disk_t;

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

static kv_leveldb_cfg_t database_cfg(const disk_t *self, const char *path)
{
    return (kv_leveldb_cfg_t){
        .path = path,
        .io = data_dir_io(self->cfg.dir),
        .record_file_bytes = self->cfg.record_file_bytes,
        .memory_bytes = self->cfg.memory_bytes,
        .memory = self->cfg.memory,
        .open_tables = self->cfg.open_tables,
    };
}

/* Takes `text` over. */
static int cannot_open(int rc, const char *path, char *text, char **error)
{
    *error = xasprintf("cannot open the store in %s: %s", path, text);
    free(text);
    return rc;
}

static int open_database(const disk_t *self, const char *path, shared_t **store_p, char **error)
{
    kv_leveldb_cfg_t cfg = database_cfg(self, path);
    kv_t *kv = NULL;
    char *text = NULL;
    int rc = kv_leveldb_open(&kv, &cfg, &text);
    if (rc != 0) {
        return cannot_open(rc, path, text, error);
    }
    *store_p = shared_new(kv, close_store);
    return 0;
}

static int inspect(disk_t *self, uint64_t marked, char **error)
{
    char *path = NULL;
    int rc = data_dir_find(self->cfg.dir, marked, &path, error);
    if (path) {
        kv_leveldb_cfg_t cfg = database_cfg(self, path);
        kv_read_only_cfg_t read_only = {.scratch = data_dir_scratch(self->cfg.dir)};
        kv_t *kv = NULL;
        char *text = NULL;
        rc = kv_leveldb_open_read_only(&kv, &cfg, &read_only, &text);
        rc = rc < 0 ? cannot_open(rc, path, text, error) : 0;
        self->inspected = kv ? shared_new(kv, close_store) : NULL;
        free(path);
    }
    self->is_inspected = rc == 0;
    return rc;
}

int generations_leveldb_inspect(generations_t *base, uint64_t marked, shared_t **store_p,
                                char **error)
{
    disk_t *self = (disk_t *)base;
    assert(!self->is_inspected);
    *store_p = NULL;
    *error = NULL;
    int rc = inspect(self, marked, error);
    if (rc == 0) {
        *store_p = self->inspected ? shared_ref(self->inspected)
                                   : shared_new(kv_memory_new(), close_store);
    }
    return rc;
}

/* The inspected store is reused, so that the record log is read only once. */
static int open_inspected(disk_t *self, shared_t **store_p, char **error)
{
    char *text = NULL;
    int rc = kv_leveldb_make_writable(shared_object(self->inspected), &text);
    if (rc != 0) {
        return cannot_open(rc, data_dir_store(self->cfg.dir), text, error);
    }
    *store_p = shared_ref(self->inspected);
    return 0;
}

/* Whoever writes to it from now on is the applier. */
static void observe(const disk_t *self, shared_t *store)
{
    kv_leveldb_on_write(shared_object(store), self->cfg.on_write, self->cfg.on_write_context);
    if (self->cfg.discards_diagnostics) {
        kv_leveldb_discard_diagnostics(shared_object(store));
    }
}

static int disk_open(generations_t *base, uint64_t marked, shared_t **store_p, char **error)
{
    disk_t *self = (disk_t *)base;
    data_dir_t *dir = self->cfg.dir;
    bool is_migrated = false;
    int rc = self->is_inspected ? 0 : inspect(self, marked, error);
    rc = rc ? rc : data_dir_settle(dir, marked, error);
    rc = rc ? rc : migration_dir_is_migrated(data_dir_migration(dir), &is_migrated, error);
    if (rc == 0 && !is_migrated) {
        shared_unref(&self->inspected);
        rc = migration_run(data_dir_migration(dir), &self->cfg.migration, error);
    }
    if (rc == 0) {
        rc = self->inspected ? open_inspected(self, store_p, error)
                             : open_database(self, data_dir_store(dir), store_p, error);
    }
    shared_unref(&self->inspected);
    self->is_inspected = false;
    if (rc == 0) {
        observe(self, *store_p);
    }
    return rc;
}

static uint64_t disk_current(const generations_t *base)
{
    return data_dir_generation(((const disk_t *)base)->cfg.dir);
}

static int disk_prepare(generations_t *base, uint64_t *generation, shared_t **store_p, char **error)
{
    disk_t *self = (disk_t *)base;
    char *path = NULL;
    int rc = data_dir_prepare(self->cfg.dir, generation, &path, error);
    rc = rc ? rc : open_database(self, path, store_p, error);
    free(path);
    return rc;
}

static int disk_seal(generations_t *base, uint64_t generation, shared_t *store, char **error)
{
    disk_t *self = (disk_t *)base;
    kv_t *kv = shared_object(store);
    int rc = kv_flush(kv);
    if (rc < 0) {
        *error = xasprintf("cannot flush the new store: %s", kv_error(kv));
    }
    if (rc != 0) {
        return rc;
    }
    rc = data_dir_seal(self->cfg.dir, generation, error);
    if (rc == -EMFILE || rc == -ENFILE) { /* of open: the sync has not been tried */
        free(*error);
        *error = NULL;
        return KV_LATER;
    }
    return rc;
}

static int disk_put_in_force(generations_t *base, uint64_t generation, shared_t *store,
                             char **error)
{
    disk_t *self = (disk_t *)base;
    observe(self, store);
    return data_dir_switch(self->cfg.dir, generation, error);
}

static int disk_remove(generations_t *base, uint64_t generation, char **error)
{
    return data_dir_remove(((disk_t *)base)->cfg.dir, generation, error);
}

static int disk_keep(generations_t *base, slice_t differing_keys, char **error)
{
    return data_dir_keep(((disk_t *)base)->cfg.dir, differing_keys, error);
}

static int disk_measure(generations_t *base, disk_space_t *space, char **error)
{
    return data_dir_space(((disk_t *)base)->cfg.dir, space, error);
}

static void disk_destroy(generations_t **self_p)
{
    shared_unref(&((disk_t *)*self_p)->inspected);
    free(*self_p);
    *self_p = NULL;
}

static const generations_ops_t ops = {
    .open = disk_open,
    .current = disk_current,
    .prepare = disk_prepare,
    .seal = disk_seal,
    .put_in_force = disk_put_in_force,
    .remove = disk_remove,
    .keep = disk_keep,
    .space = disk_measure,
    .destroy = disk_destroy,
};

generations_t *generations_leveldb_new(const generations_leveldb_cfg_t *cfg)
{
    disk_t *self = xcalloc(1, sizeof *self);
    self->base.ops = &ops;
    self->cfg = *cfg;
    return &self->base;
}
