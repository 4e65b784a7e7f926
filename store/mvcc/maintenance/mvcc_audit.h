/* mvcc_audit: lists the keys and revisions that a damaged store has lost. Pure; it only reads, and needs no memory that
 * grows with the store.
 *
 * Every row of the log that a read can reach is referred to from elsewhere: a current value from `latest`, an older one
 * from the row that superseded it, and a deletion from its tombstone. The audit follows all these references.
 *
 * This folder has the jobs that cover a whole store. mvcc_hash.c detects that members differ, difference.h lists the
 * keys, and snapshot_stream.h copies one member's store to another. If no intact copy is left, mvcc_salvage.h recovers
 * what it can. */
#pragma once

#include "store/kv/kv_damage.h"
#include "store/mvcc/mvcc_read.h"

typedef enum {
    LOSS_VALUE,     /* the current value of `key`, written at `revision` */
    LOSS_OLD_VALUE, /* a value of `key`, written at `revision` and since replaced or deleted */
    LOSS_DELETION,  /* the event that deleted `key` at `revision`; the key is known to be deleted */
    LOSS_LEASE      /* the lease of `key` */
} mvcc_loss_kind_t;

typedef struct {
    mvcc_loss_kind_t kind;
    slice_t key;
    int64_t revision;
} mvcc_loss_t;

typedef struct {
    const kv_reader_t *reader;
    mvcc_head_t head;
    const kv_damage_t *damage;
    void (*on_loss)(void *context, const mvcc_loss_t *loss); /* may be NULL */
    void *context;
    /* Results. */
    uint64_t keys;        /* live, with an intact value */
    uint64_t losses;      /* of all kinds */
    int64_t history_from; /* no loss affects the history after this revision; 0 without losses */
} mvcc_audit_t;

/* Returns 0 or < 0. */
int mvcc_audit_run(mvcc_audit_t *self) __attribute__((warn_unused_result));

/* ---- what the gaps in LevelDB's tables mean ---- */
/* Returns the first byte of the keys of the log, for kv_rescue_open_records. */
uint8_t mvcc_log_column(void);
/* Returns true if the head, users, roles or the authentication switch may be in a gap. */
bool mvcc_damage_hides_auth(const kv_damage_t *damage);
bool mvcc_damage_hides_leases(const kv_damage_t *damage);
/* Returns true if rows of the log may be missing without the audit noticing. */
bool mvcc_damage_hides_history(const kv_damage_t *damage);
/* If the gap covers rows of `latest`, sets *keys to their keys and returns true. The slices point into the gap. */
bool mvcc_gap_keys(const kv_gap_t *gap, mvcc_interval_t *keys);
