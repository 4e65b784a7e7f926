#include "store/mvcc/meta/capacity.h"

#include "messages/limits.h"

#define META_DEFAULT_QUOTA "default_quota" /* only the presence of the row matters */

int capacity_enable_default_quota(mvcc_t *mvcc)
{
    return mvcc_meta_put(mvcc, META_DEFAULT_QUOTA, slice(NULL, 0));
}

static int64_t quota_of(const capacity_cfg_t *cfg, bool has_default)
{
    if (cfg->quota_bytes != 0) {
        return cfg->quota_bytes > 0 ? cfg->quota_bytes : -1;
    }
    return has_default ? CAPACITY_DEFAULT_QUOTA_BYTES : -1;
}

static uint64_t remaining(uint64_t whole, uint64_t used)
{
    return whole > used ? whole - used : 0;
}

/* Estimates the size of the live data. LevelDB does not report how much of its size is replaced or deleted rows, and
 * keeps those until a merge, which may never come once writes stop. But if all records are in the record log, LevelDB
 * holds only a key and a few numbers per record, plus the leases, which are counted. That gives an upper bound.
 *
 * A cluster with the default quota appends all records from its first feature level on. Each revision before that may
 * have left a whole request in LevelDB. */
static uint64_t used_bytes(const kv_usage_t *usage, bool are_records_appended,
                           uint64_t early_revisions)
{
    enum { ROW_BYTES = 64, BASE_BYTES = 4096 };
    uint64_t others = remaining(usage->bytes, usage->appended_bytes + usage->deleted_bytes);
    uint64_t rows = usage->appended_rows + usage->other_rows;
    uint64_t upper_bound = usage->appended_bytes + rows * ROW_BYTES + BASE_BYTES +
                           early_revisions * LIMIT_REQUEST_BYTES;
    return usage->appended_bytes +
           (are_records_appended && upper_bound < others ? upper_bound : others);
}

int capacity_measure(const capacity_cfg_t *cfg, kv_t *kv, const kv_reader_t *reader,
                     store_capacity_t *out)
{
    bool is_limited = false;
    uint64_t level_revision = 0;
    kv_usage_t usage;
    int rc = mvcc_meta_has(reader, META_DEFAULT_QUOTA, &is_limited);
    rc = rc ? rc : mvcc_level_revision(reader, &level_revision);
    kv_usage(kv, &usage);
    out->quota_bytes = quota_of(cfg, is_limited || cfg->has_default);
    out->total_bytes = usage.bytes;
    out->used_bytes = used_bytes(&usage, is_limited, remaining(level_revision, 1));
    out->quota_left =
        out->quota_bytes < 0 ? UINT64_MAX : remaining((uint64_t)out->quota_bytes, out->used_bytes);
    out->disk = cfg->disk ? cfg->disk(cfg->context) : (disk_capacity_t){.left = UINT64_MAX};
    return rc;
}

uint64_t capacity_writable_bytes(const capacity_cfg_t *cfg, const store_capacity_t *space)
{
    enum { OVERDRAFT_BYTES = 512 << 20 }; /* a few seconds of the fastest writes */
    return cfg->compacts_when_full && space->quota_bytes >= 0
               ? remaining((uint64_t)space->quota_bytes + OVERDRAFT_BYTES, space->used_bytes)
               : space->quota_left;
}
