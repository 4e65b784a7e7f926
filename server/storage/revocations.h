/* revocations: finds the credentials of a backup that have been revoked since, so that a restore can omit them
 * (docs/internals/design.md#credentials). Pure; one owner. */
#pragma once

#include "store/etcd/backup_chain.h"
#include "store/kv/kv.h"

typedef struct {
    row_map_t keys;  /* their `tls_key`, without a value */
    buf_t lines;     /* one for each, for the operator */
    bool is_checked; /* the member's newest data continues the backup, and was read to its end */
} revocations_t;     /* zero-initialized is empty */

/* Adds the credentials that `later`, a store that continues the backup's history, lacks. Returns false, and adds none,
 * if its users are older than the backup's or cannot be read. */
bool revocations_find(revocations_t *self, const backup_chain_t *backup, const kv_reader_t *later);
void revocations_deinit(revocations_t *self);
