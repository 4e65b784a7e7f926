/* node_join: the steps of a start with --join that come before the member runs. Touches files and sockets, and blocks
 * the main thread. The functions return NULL, or an error that the caller frees. */
#pragma once

#include "server/listeners/node_listeners_shell.h"
#include "store/data_dir/data_dir.h"
#include "store/wal/wal_recover.h"

typedef struct {
    options_t *options; /* gets the member's advertised URLs */
    log_t *log;
    curve_domain_t *curve; /* for peers; NULL without CURVE */
    tls_relay_t *relay;
    data_dir_t *dir;
    node_listeners_t *listeners;
    inbound_t *inbound;
    bool *is_removed_p; /* see node_join_removed; may be NULL */
} node_join_cfg_t;

/* Records that the start fails because the cluster has removed this member. Returns a copy of `text` as the error. */
char *node_join_removed(const node_join_cfg_t *cfg, const char *text)
    __attribute__((warn_unused_result));

/* What is known about a member whose data is damaged. */
typedef struct {
    wal_identity_t identity; /* zero if it cannot be read */
    slice_t configuration;   /* may be empty */
    uint64_t timeout_us;     /* for being admitted as its own successor */
} node_join_damage_t;

typedef struct {
    bool is_founding; /* the configuration is the first entry of a new cluster's log */
    wal_identity_t identity;
    bytes_t *configuration; /* the caller unrefs it */
} node_join_result_t;

/* For a member without a usable log: opens the peer listeners, and waits until the member may create its WAL. `damage`
 * is NULL for an empty member, which waits without a time limit. `is_ephemeral` is as in joiner_cfg_t. */
char *node_join(const node_join_cfg_t *cfg, const node_join_damage_t *damage, bool is_ephemeral,
                node_join_result_t *result) __attribute__((warn_unused_result));
/* For a member that had a usable log when it started: works out its addresses, without waiting for other members. */
char *node_join_resume(const node_join_cfg_t *cfg, const wal_recovered_t *recovered)
    __attribute__((warn_unused_result));
/* For a restored member that has not run yet: opens the peer listeners, and waits for the founders' confirmations. */
char *node_join_restored(const node_join_cfg_t *cfg, const wal_recovered_t *recovered,
                         bool has_auth, node_join_result_t *result)
    __attribute__((warn_unused_result));
