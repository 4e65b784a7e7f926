/* legacy_repair: removes resurrected rows from a store written by 0.1.0. LevelDB 1.23 can drop the deletion of a row
 * while an older version of the row is still in another table. The row is then resurrected with a value that it once
 * had. Rows that were never deleted are never lost. (Resynchronizing a diverged member is a different kind of repair:
 * see store/mvcc/meta/repairs.h.)
 *
 * Rows that are provably resurrected are deleted, and the columns `attached` and `count` are derived again. Live keys
 * and leases that the local store can neither confirm nor refute are kept, and recorded in the column
 * `unverified` (docs/internals/data_directory.md), so that the other members can be asked (store/migrate/unverified.h).
 *
 * Pure; one owner, which must be the store's only writer. The repair can be interrupted at any point and started again.
 * It needs about 40 bytes of memory per thousand keys, and 16 bytes per lease. */
#pragma once

#include "store/mvcc/mvcc.h"
#include "store/mvcc/mvcc_read.h"

typedef struct legacy_repair legacy_repair_t;

typedef enum { LEGACY_KEY_RESURRECTED, LEGACY_KEY_UNVERIFIED } legacy_finding_t;
/* Called for each live key that is deleted again or recorded as unverified. */
typedef void (*legacy_repair_fn)(void *context, legacy_finding_t finding, slice_t key);

typedef struct {
    uint64_t scanned;    /* rows scanned */
    uint64_t live;       /* resurrected live keys that were deleted again */
    uint64_t others;     /* rows of other columns that were deleted again or corrected */
    uint64_t unverified; /* live keys recorded as unverified */
} legacy_repair_result_t;

/* `fn` may be NULL. Returns 0 or < 0. */
int legacy_repair_new(legacy_repair_t **self_p, kv_t *kv, legacy_repair_fn fn, void *context)
    __attribute__((warn_unused_result));
void legacy_repair_destroy(legacy_repair_t **self_p);
/* Processes about `rows` rows. Returns 0 when done, MVCC_MORE_WORK, or < 0. */
int legacy_repair_step(legacy_repair_t *self, size_t rows) __attribute__((warn_unused_result));
const legacy_repair_result_t *legacy_repair_result(const legacy_repair_t *self);
