/* version: what this program calls itself, which level of the API it speaks, and what it knows of Quoral's own
 * formats. Pure. */
#pragma once

#define QUORAL_VERSION "0.25.0"

/* Which log operations, messages of other members and layouts of the store this program knows, as one number. What is
 * new belongs to a level and is used only once every member has it: docs/guides/upgrading.md#feature-levels, which
 * lists the levels. */
#define FEATURE_LEVEL 13
/* The lowest level of a process that may be a member: that of version 0.24.0. Stored data may have any lower level, and
 * is applied by its rules until a leader has raised the level through the log. */
#define LEVEL_FLOOR 12

/* What begins with a level. Those up to the floor are here because logs and stores of lower levels are still read. */
#define LEVEL_RECORD_LOG                                                                           \
    2 /* the store keeps each record once, in the row of its log: docs/internals/data_directory.md */
#define LEVEL_REVISION_TIME 2 /* leaders say the time of each entry: docs/internals/consensus.md */
#define LEVEL_REPAIR        2 /* members compare their stores, and the log says whose is replaced */
#define LEVEL_ALARMS        2 /* alarms, and with them quotas */
#define LEVEL_ETCD_FILES    3 /* hashes of the store are etcd's; it may hold users and roles */
#define LEVEL_REMOVALS      5 /* the store says why a key has gone */
#define LEVEL_ENTRY_PARTS   6 /* all members can resume a partly written entry: mvcc_parts.c */
#define LEVEL_CHECKPOINTS   7 /* the remaining TTL of leases: actors/lease/lease_checkpoints.c */
#define LEVEL_COMPRESSION   9 /* the store compresses large values: mvcc_compression.h */
#define LEVEL_HISTORY       11 /* configurations have a history ID: docs/internals/consensus.md */
#define LEVEL_CREATION_TIME 12 /* the store records when a credential was created */
#define LEVEL_CLOCK_ERAS    12 /* timestamps can step back: messages/raft_log/entry_time.h */
#define LEVEL_MIGRATION     12 /* the cluster can follow a running etcd: docs/internals/design.md */
#define LEVEL_DEADLINES     13 /* leases with a fixed deadline: actors/lease/lease_deadlines.c */

/* What clients and tools see: they compare it with the versions of etcd. */
#define API_VERSION         "3.7.1"
#define API_CLUSTER_VERSION "3.7.0"
#define API_STORAGE_VERSION "3.7.0"
#define API_CLUSTER_MINOR   "3.7" /* the label of etcd_cluster_version */
