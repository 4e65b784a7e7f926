/* node_wal: prepares the write-ahead log at startup. It reads an existing WAL, or creates one to bootstrap or join a
 * cluster, and it implements --force-new-cluster. Touches files and sockets, and blocks the main thread: with --join
 * until the member has a cluster, and otherwise for a bounded time. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "net/tls/tls_relay_shell.h"
#include "server/joining/node_join_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"
#include "store/wal/wal_recover.h"

typedef struct {
    const options_t *options;
    const node_join_cfg_t *join;
    log_t *log;
    curve_domain_t *curve; /* for peers; NULL without CURVE */
    tls_relay_t *relay;    /* for peers with https URLs */
    const char *dir;       /* the WAL directory */
    /* Called before a new WAL is created, to acquire what the member cannot run without. `is_founding` is set for
     * the initial members of a cluster. Returns NULL, or an error that the caller frees. */
    char *(*before_new)(void *context, bool is_founding);
    void *context;
} node_wal_cfg_t;

/* Reads the WAL without changing it, and replaces the content of *recovered. Returns what wal_read does. */
int node_wal_read(const node_wal_cfg_t *cfg, wal_recovered_t *recovered, char **error)
    __attribute__((warn_unused_result));
/* For a WAL that existed at startup. Returns an error, which the caller frees, if the member has been removed. */
char *node_wal_check_member(const node_wal_cfg_t *cfg, const wal_recovered_t *recovered)
    __attribute__((warn_unused_result));
/* Creates the WAL of an empty member. Returns NULL, or an error that the caller frees. */
char *node_wal_create(const node_wal_cfg_t *cfg) __attribute__((warn_unused_result));
/* Creates the WAL of a member that runs with --join, once it has founded a cluster or has been admitted to one.
 * `damage` is that of node_join, and *is_admitted tells whether that has succeeded. Returns NULL, or an error that the
 * caller frees. */
char *node_wal_join(const node_wal_cfg_t *cfg, const node_join_damage_t *damage, bool *is_admitted)
    __attribute__((warn_unused_result));
/* Erases a torn last write, deletes a founding promise, and applies --force-new-cluster. Call it only after all
 * startup checks have passed. Returns NULL, or an error that the caller frees. */
char *node_wal_make_writable(const node_wal_cfg_t *cfg, wal_recovered_t *recovered, bool is_new)
    __attribute__((warn_unused_result));
/* For a sole voter: numbers and appends the entries, and reads the WAL again. Uses only cfg->dir. Returns NULL, or an
 * error that the caller frees. */
char *node_wal_append(const node_wal_cfg_t *cfg, wal_recovered_t *recovered,
                      const entries_t *entries) __attribute__((warn_unused_result));
/* For a sole voter whose store has applied and flushed the whole log: deletes all entries, so that other members get a
 * snapshot instead (Raft paper, section 7). Otherwise like node_wal_append, but leaves *recovered outdated. */
char *node_wal_discard(const node_wal_cfg_t *cfg, wal_recovered_t *recovered)
    __attribute__((warn_unused_result));
/* For a member that had a usable log when it started: works out its addresses if it has --join. After
 * `quorald restore`, it first waits for the founders' confirmations, and appends the new configuration. */
char *node_wal_resume(const node_wal_cfg_t *cfg, wal_recovered_t *recovered)
    __attribute__((warn_unused_result));
