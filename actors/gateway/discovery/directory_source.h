/* directory_source: reads one key prefix page by page through local calls, and then watches it. The prefix is
 * /services/, a prefix that has a layout, or the setting that maps prefixes to layouts. Pure; owned by the feed. */
#pragma once

#include "actors/gateway/api/local_calls.h"
#include "actors/gateway/discovery/directory_restore.h"
#include "messages/services/cluster_time.h"

/* What the sources of one feed share. */
typedef struct {
    api_t *api;
    metrics_t *metrics;
    bool is_local; /* see directory_feed_cfg_t */
    directory_t *directory;
    cluster_time_t time;
    uint64_t now_us;
    layout_map_t map; /* the setting as it was last read */
    bool has_new_map;
    bool has_keys;    /* a load has found a key or a removal */
    bool needs_turn;  /* a source has changed its state */
    bool is_diverged; /* the store has diverged, so the directory may be wrong */
} directory_shared_t;

typedef enum { SOURCE_SERVICES, SOURCE_SETTING, SOURCE_MAPPED } directory_source_kind_t;

typedef enum {
    SOURCE_UNLOADED,
    SOURCE_READING_PAGES,
    SOURCE_READING_REMOVALS,
    SOURCE_LOADED, /* complete at `revision`, and watched from there */
} directory_source_state_t;

typedef struct {
    directory_shared_t *shared;
    directory_source_kind_t kind;
    layout_mapping_t mapping; /* the layout is NULL unless the kind is SOURCE_MAPPED */
    directory_source_state_t state;
    bool was_loaded;   /* at least once */
    local_call_t call; /* the current read, or the watch */
    bool must_cancel;  /* the watch is open but of no more use */
    uint64_t retry_us;
    int64_t revision;
    /* The rest is used while loading. */
    directory_t *part;
    layout_map_t map;
    buf_t last_key;
    int64_t page_keys;
    bool has_more;
    directory_restore_t *restore; /* NULL until the removals have been requested */
    buf_t removals;               /* responses that have not been reported as consumed */
    size_t removals_read;         /* so many of those bytes have been processed */
    bool has_all_removals;        /* the call has succeeded */
} directory_source_t;

/* Copies `mapping`, which is needed only for SOURCE_MAPPED. */
directory_source_t *directory_source_new(directory_shared_t *shared, directory_source_kind_t kind,
                                         const layout_mapping_t *mapping);
/* Cancel the source's call first, unless the request core is gone. Its instances stay in the directory. */
void directory_source_destroy(directory_source_t **self_p);

/* Starts the next call if one is due, or processes a slice of the removals. */
void directory_source_turn(directory_source_t *self);
/* Returns when directory_source_turn has work to do, or DEADLINE_NONE while the source waits for a call. */
uint64_t directory_source_deadline(const directory_source_t *self);
bool directory_source_is_loading(const directory_source_t *self);

uint64_t directory_shared_time_ms(const directory_shared_t *shared);
void directory_shared_update_metrics(const directory_shared_t *shared);
