/* operations: what a log entry may hold: field numbers of etcd's InternalRaftRequest. The gateway's core writes such a
 * message, the applier reads it, maybe years later: a number never changes its meaning. */
#pragma once

#include "base/buf.h"
#include "messages/field_numbers.h"

enum {
    OP_ID = PB_INTERNAL_RAFT_REQUEST_ID, /* no operation: which run of which member proposed it */
    OP_PUT = PB_INTERNAL_RAFT_REQUEST_PUT,
    OP_DELETE_RANGE = PB_INTERNAL_RAFT_REQUEST_DELETE_RANGE,
    OP_TXN = PB_INTERNAL_RAFT_REQUEST_TXN,
    OP_COMPACTION = PB_INTERNAL_RAFT_REQUEST_COMPACTION,
    OP_LEASE_GRANT = PB_INTERNAL_RAFT_REQUEST_LEASE_GRANT,
    OP_LEASE_REVOKE = PB_INTERNAL_RAFT_REQUEST_LEASE_REVOKE,
    OP_ALARM = PB_INTERNAL_RAFT_REQUEST_ALARM, /* messages/raft_log/alarm.h */
    OP_LEASE_CHECKPOINT = PB_ETCD_REQUEST_LEASE_CHECKPOINT,
    /* no operation: in it the request's number within that run */
    OP_HEADER = PB_INTERNAL_RAFT_REQUEST_HEADER,
    /* Users and roles. What only reads them is not in the log. */
    OP_AUTH_ENABLE = PB_ETCD_REQUEST_AUTH_ENABLE,
    OP_AUTH_DISABLE = PB_ETCD_REQUEST_AUTH_DISABLE,
    /* its password was right: {1: user, 3: letters of its simple token} */
    OP_AUTHENTICATE = PB_ETCD_REQUEST_AUTHENTICATE,
    OP_USER_ADD = PB_ETCD_REQUEST_USER_ADD,
    OP_USER_DELETE = PB_ETCD_REQUEST_USER_DELETE,
    OP_USER_CHANGE_PASSWORD = PB_ETCD_REQUEST_USER_CHANGE_PASSWORD,
    OP_USER_GRANT_ROLE = PB_ETCD_REQUEST_USER_GRANT_ROLE,
    OP_USER_REVOKE_ROLE = PB_ETCD_REQUEST_USER_REVOKE_ROLE,
    OP_ROLE_ADD = PB_ETCD_REQUEST_ROLE_ADD,
    OP_ROLE_DELETE = PB_ETCD_REQUEST_ROLE_DELETE,
    OP_ROLE_GRANT_PERMISSION = PB_ETCD_REQUEST_ROLE_GRANT_PERMISSION,
    OP_ROLE_REVOKE_PERMISSION = PB_ETCD_REQUEST_ROLE_REVOKE_PERMISSION,
    OP_CLUSTER_VERSION_SET = PB_INTERNAL_RAFT_REQUEST_CLUSTER_VERSION_SET,
    OP_MEMBER_ATTR_SET = PB_INTERNAL_RAFT_REQUEST_CLUSTER_MEMBER_ATTR_SET,
    /* Of our own, {1: level, 2: with the default quota}: from here on the cluster has this feature level. No .proto can
     * have a field with one of the numbers 19000 to 19999, since protoc keeps them for itself; so etcd never will. */
    OP_FEATURE_LEVEL_SET = 19000,
    /* Of our own, repair_t: a majority agrees that this member's store differs. */
    OP_REPAIR = 19001,
    OP_RESTORE = 19002,      /* of our own: messages/raft_log/restore_request.h */
    OP_RESTORE_KEYS = 19003, /* the same with only_changes */
    /* Credentials (docs/internals/design.md). The requests are in log_entry.proto and native.proto. */
    OP_SECURE = 19004,
    OP_CREDENTIAL_ADD = 19005,
    OP_CREDENTIAL_REVOKE = 19006,
    OP_MIGRATE = 19007 /* store/mvcc/meta/migrate_request.h */
};

/* Fields of OP_HEADER. Those of clients are there while users are enforced. */
enum {
    OP_HEADER_ID = PB_REQUEST_HEADER_ID,
    OP_HEADER_USER = PB_REQUEST_HEADER_USERNAME,
    /* of the users and roles that the request was admitted by */
    OP_HEADER_AUTH_REVISION = PB_REQUEST_HEADER_AUTH_REVISION,
    OP_HEADER_ADDRESS = 19000,   /* of our own: the client's, for people to read */
    OP_HEADER_CREDENTIAL = 19001 /* our own, with --secret: the ID of the client's credential */
};

/* Fields of OP_LEASE_CHECKPOINT. */
enum {
    OP_CHECKPOINT_LEASE = PB_LEASE_CHECKPOINT_REQUEST_CHECKPOINTS,
    OP_CHECKPOINT_AS_OF = 19000 /* our own: the log index that the leader had applied */
};

/* The feature level that a process needs to apply an entry with this payload, an encoded InternalRaftRequest; 0 if
 * every process that may be a member can. A new operation gets its level here: then no process below it is ever sent
 * such an entry, and who proposes it asks first whether that level is in force (actors/gateway/api/core/core.h). */
uint64_t operation_level(slice_t payload);
/* Returns true if the operation can change keys, leases or history. OP_MIGRATE does not count. */
bool operation_changes_keys(uint32_t op);
/* Returns true if it can change users, roles or credentials. A login and OP_MIGRATE do not count. */
bool operation_changes_users(uint32_t op);

/* What OP_REPAIR says. */
typedef struct {
    uint64_t member;
    int64_t revision; /* at which most members have this hash, and it has another one */
    uint64_t hash;
    uint64_t after; /* index of the last repair that was known: there is one at a time */
} repair_t;
void repair_encode(const repair_t *self, buf_t *out);
/* 0, or < 0: it names no member. */
int repair_decode(slice_t request, repair_t *out) __attribute__((warn_unused_result));
/* The member that an entry with this payload wants repaired; 0 = it is another operation. */
uint64_t operation_repairs(slice_t payload);
