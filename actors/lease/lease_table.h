/* lease_table: leases by id and by deadline. Pure; embedded in its owner.
 * A hash for ids beside a binary heap for deadlines; equal deadlines end in the order in which
 * they were set, so that leases granted in one burst keep the order of their grants. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/containers/heap.h"
#include "base/containers/table.h"

typedef struct {
    int64_t id;
    int64_t ttl_s;
    uint64_t deadline_us;
    uint64_t fixed_ms; /* the fixed deadline, in the log's Unix time; 0 = none */
    bool is_overdue;   /* that had passed when a leader checked it: lease_deadlines.c */
    uint64_t order;    /* of setting the deadline; kept by the table */
    bool expiring;     /* a revoke has been proposed */
    bool unlisted;     /* a list of all leases is coming in, and this one has not been in it yet */
    size_t heap_slot;  /* kept by the table */
    int64_t reported;  /* by its holder: lease_reports.c */
    bool is_unsent;    /* the other members have not heard that */
    bool has_grace;    /* the deadline includes the extra election timeout of a new leader */
    bool is_stale;     /* the entry that cleared its checkpoint may have been lost */
    int64_t remaining_s; /* the applied checkpoint; 0 = none */
    uint64_t proposal;   /* number of the last proposal that carried a checkpoint for it */
    uint64_t
        revoke_index; /* of the last committed entry that tries to revoke it; 0 = none is known */
} lease_entry_t;

typedef struct {
    heap_t heap; /* of lease_entry_t *, earliest deadline first */
    table_t by_id;
    uint64_t last_order;
} lease_table_t; /* zero-initialised is empty */

/* The order in which leases end: < 0 = a first. */
int lease_entry_compare(const lease_entry_t *a, const lease_entry_t *b);

void lease_table_deinit(lease_table_t *self);
lease_entry_t *lease_table_find(const lease_table_t *self, int64_t id);
/* Adds (the id must be new) or moves the deadline. */
lease_entry_t *lease_table_add(lease_table_t *self, int64_t id, int64_t ttl_s,
                               uint64_t deadline_us);
void lease_table_move(lease_table_t *self, lease_entry_t *entry, uint64_t deadline_us);
void lease_table_remove(lease_table_t *self, lease_entry_t *entry);
lease_entry_t *lease_table_first(const lease_table_t *self); /* NULL when empty */
/* For visiting all entries: `index` is below heap.count. */
lease_entry_t *lease_table_at(const lease_table_t *self, size_t index);
/* Returns all entries in the order in which they expire. The caller frees the array. Use this wherever the order has an
 * effect: the order of `by_id` depends on the process's hash key. */
lease_entry_t **lease_table_sorted(const lease_table_t *self);
