/* top: this member's recent load and largest prefixes, and the responses to Native/Top. Pure; part of the maintenance
 * actor. overview.c collects the load of the other members. */
#pragma once

#include "actors/support/maintenance/top_tables.h"
#include "messages/actor/msg.h"
#include "messages/limits.h"
#include "store/mvcc/maintenance/prefix_sizes.h"

/* Each gateway reports at most once per second. */
enum { TOP_WINDOW_S = 10, TOP_INTERVALS = GATEWAYS_MAX * (TOP_WINDOW_S + 1) };

/* Tables are built again only when a report has changed, so frequent requests cost little. */
typedef struct {
    top_tables_t *tables;
    bytes_t *reports[LIMIT_MEMBERS]; /* that they were built from; NULL = a missing member */
    size_t count;
} top_cache_t;

typedef struct {
    struct {
        uint64_t received_us;
        bytes_t *report;
    } intervals[TOP_INTERVALS]; /* oldest first */
    size_t interval_count;
    bytes_t *own;            /* their concatenation; NULL = not built yet */
    uint64_t own_expires_us; /* it also reports the memory, which changes without any load */
    top_cache_t of_one, of_several;

    prefix_sizes_t *scan; /* NULL = not running */
    shared_t *scanned_store;
    kv_snapshot_t *snapshot;
    uint64_t used_bytes;      /* of the store, when the scan began */
    uint64_t scan_expires_us; /* until then, `largest` is recent enough */
    prefix_size_t largest[TOP_LIMIT_MAX];
    size_t largest_count;
} top_t;
