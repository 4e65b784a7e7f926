#include "server/storage/node_store_shell.h"

#include <unistd.h>

#include "actors/runtime/libc/exhaustion_shell.h"
#include "messages/version.h"
#include "server/options/cgroup.h"
#include "server/options/options_shell.h"
#include "server/process/node_descriptors_shell.h"
#include "server/process/start_timeout_shell.h"
#include "store/mvcc/mvcc_read.h"

static void observe_write(void *context, uint64_t micros)
{
    metrics_observe(context, HISTOGRAM_COMMIT, micros);
}

/* A migration can take minutes, so each progress report also extends the service manager's start timeout. */
static void report_migration(void *context, bool is_warning, const char *text,
                             const log_field_t *fields)
{
    log_write(context, is_warning ? LEVEL_WARN : LEVEL_INFO, LOG_HERE, text, fields);
    start_timeout_extend();
}

/* A cgroup also limits the page cache, which RLIMIT_DATA does not. */
static uint64_t cacheable_bytes(void)
{
    uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t cgroup = cgroup_memory_bytes(options_read_file);
    return cgroup < machine ? cgroup : machine;
}

generations_t *node_store_new(data_dir_t *dir, log_t *log, metrics_t *applier_metrics)
{
    generations_leveldb_cfg_t cfg = {.dir = dir,
                                     .on_write = observe_write,
                                     .on_write_context = applier_metrics,
                                     .open_tables = node_descriptors_tables(),
                                     .memory_bytes = cacheable_bytes(),
                                     .memory = exhaustion_budget(),
                                     .discards_diagnostics = true,
                                     .migration = {.log = report_migration, .context = log}};
    return generations_leveldb_new(&cfg);
}

static bool is_from_newer_version(kv_t *kv)
{
    mvcc_head_t head;
    return mvcc_head(kv_latest(kv), &head) == 0 && head.level > FEATURE_LEVEL;
}

char *node_store_verify(generations_t *generations, const options_t *options,
                        const wal_recovered_t *wal, metrics_t metrics[ACTOR_COUNT],
                        bool *is_damaged)
{
    cores_cfg_t cfg = {
        .options = options, .log = wal, .generations = generations, .metrics = metrics};
    char *error = NULL;
    int rc = generations_leveldb_inspect(generations, wal->generation, &cfg.store, &error);
    *is_damaged = rc == DATA_DIR_CORRUPT || rc == KV_ECORRUPT;
    if (rc == 0) {
        kv_t *kv = shared_object(cfg.store);
        error = cores_check(&cfg);
        *is_damaged = error && kv_damage(kv) != DAMAGE_NONE && !is_from_newer_version(kv);
    }
    shared_unref(&cfg.store);
    return error;
}
