/* lease_change: what the lease actor learns about the log, from the applier and from the replicator. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* No lease has this ID. A gateway asks for its TTL to wait for overdue leases: actors/lease/lease_deadlines.c. */
enum { LEASE_OVERDUE = 0 };

typedef enum {
    LEASE_GRANTED,
    LEASE_REVOKED,
    LEASE_CHECKPOINTED,
    LEASE_CHECKPOINTS_END, /* of one OP_LEASE_CHECKPOINT entry; names no lease */
    LEASE_REVOKE_FAILED    /* changes nothing, but keepalives may be waiting for the outcome */
} lease_change_type_t;
typedef struct {
    lease_change_type_t type;
    int64_t id;
    int64_t ttl_s;
    int64_t remaining_s; /* the checkpoint; 0 = none */
    uint64_t fixed_ms;   /* GRANTED: the fixed deadline, in the log's Unix time; 0 = none */
} lease_change_t;

typedef struct {
    uint64_t index; /* of the entry */
    int64_t id;
} lease_revoke_t;

/* The committed entries that can end or shorten a lease, as far as the lease actor may not have seen them yet. */
typedef struct {
    uint64_t unlisted_index; /* entries up to this index may affect any lease */
    size_t count;
    lease_revoke_t items[]; /* in log order */
} lease_revokes_t;
