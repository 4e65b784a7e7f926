/* capacity: how much a member's store may still grow, given its quota and the free disk space. Pure: the free space
 * comes from a callback.
 *
 * The quota is set with --quota-backend-bytes. Without that flag etcd's default applies, but only in clusters that were
 * created with it, because a cluster that predates quotas may already be larger. That fact is recorded in a replicated
 * row of the store, and in the data directory of each founding member (data_dir_is_limited). */
#pragma once

#include "messages/disk_capacity.h"
#include "store/kv/kv_budget.h" /* the capacity of memory */
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/write/mvcc_write.h"

#ifndef CAPACITY_DEFAULT_QUOTA_BYTES            /* overridden by tests that exceed the quota */
#define CAPACITY_DEFAULT_QUOTA_BYTES 2147483648 /* 2 GiB, as in etcd */
#endif

/* With --compact-when-full, a full disk usually holds data that is about to be deleted. Its member then raises NOSPACE
 * with this note, which makes the writes of all members wait instead of fail. Neither the note nor a write's wait lasts
 * longer than CAPACITY_WAIT_US, which is less than the request timeout. Members compare the text, so keep it. */
#define CAPACITY_WAIT_NOTE "writes are waiting for disk space to be reclaimed"
enum { CAPACITY_WAIT_US = 4000000 };

/* The note of any other alarm for a full disk begins with this. Members compare this text too. */
#define CAPACITY_DISK_NOTE "a disk was full"

typedef struct {
    int64_t quota_bytes; /* the flag: 0 = the default quota, if it applies; negative = no quota */
    bool has_default;    /* the data directory records that the default quota applies */
    bool compacts_when_full;                /* --compact-when-full */
    disk_capacity_t (*disk)(void *context); /* called on any thread; NULL = unlimited */
    void *context;
} capacity_cfg_t;

typedef struct {
    int64_t quota_bytes;              /* the effective quota; -1 = none */
    uint64_t total_bytes, used_bytes; /* store size with and without deleted data */
    uint64_t quota_left;              /* UINT64_MAX = unlimited, as for disk.left */
    disk_capacity_t disk;
} store_capacity_t;

/* Measures the current capacity, which takes a few microseconds. `reader` may be any reader of `kv`. Returns 0 or <
 * 0. */
int capacity_measure(const capacity_cfg_t *cfg, kv_t *kv, const kv_reader_t *reader,
                     store_capacity_t *out) __attribute__((warn_unused_result));

/* Returns how much may be written before the quota refuses writes. With --compact-when-full, that is more than
 * `quota_left`, so that a fast writer is not refused while a compaction frees space. */
uint64_t capacity_writable_bytes(const capacity_cfg_t *cfg, const store_capacity_t *space);

/* Records, in the open entry, that this cluster was created with the default quota. */
int capacity_enable_default_quota(mvcc_t *mvcc) __attribute__((warn_unused_result));
