/* methods: every RPC this server knows, one row each. Pure.
 *
 *   id, service, name, type   as in its gRPC path, and how many messages go each way
 *   needs                     what its client must be while users are enforced: need_t
 *   decoder                   reads a request message (decode.h)
 *   owner, handler            the api_service_id_t that implements it, and the function that gets each request
 *
 * The remaining columns are the optional hooks and flags of api_method_t (core/service.h). */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

typedef enum { RPC_UNARY, RPC_SERVER_STREAM, RPC_CLIENT_STREAM, RPC_BIDI_STREAM } rpc_type_t;

typedef enum {
    NEEDS_NOTHING = 1, /* anybody may make the call */
    NEEDS_USER,        /* any user */
    NEEDS_ROOT,        /* one with the role root */
    NEEDS_RIGHTS       /* one with rights to what the request names */
} need_t;

/* The services, one per folder. Their hooks run in this order. */
typedef enum {
    API_SERVICE_KV,
    API_SERVICE_LOCKS,
    API_SERVICE_CLUSTER,
    API_SERVICE_AUTH,
    API_SERVICE_WATCH,
    API_SERVICE_LEASE,
    API_SERVICE_REPORTS,
    API_SERVICE_MAINTENANCE,
    API_SERVICE_STATUS,
    API_SERVICE_ENDPOINTS,
    API_SERVICE_COUNT
} api_service_id_t;

/* clang-format off */
#define API_METHODS(X) \
    X(RANGE, "etcdserverpb.KV", "Range", RPC_UNARY, NEEDS_RIGHTS, decode_range, \
      KV, api_on_range, .check_read = api_check_read_range, .read = api_range_read, .slice = api_response_slice, \
      .for_learners = true, .prefetches = true, .uses_keys = true, .reads_copy = true, .withholds = WITHHOLD_READ, \
      .timeout_error = API_TIMEOUT) \
    X(RANGE_STREAM, "etcdserverpb.KV", "RangeStream", RPC_SERVER_STREAM, NEEDS_RIGHTS, decode_range, \
      KV, api_on_range_stream, .check_read = api_check_read_range, .read = api_range_stream_read, \
      .slice = api_range_stream_slice, .destroy = api_range_stream_destroy, .uses_keys = true, \
      .withholds = WITHHOLD_READ) \
    X(PUT, "etcdserverpb.KV", "Put", RPC_UNARY, NEEDS_RIGHTS, decode_put, \
      KV, api_on_put, .slice = api_response_slice, .costs_its_size = true, .uses_keys = true, \
      .writes = true, .is_ordered = true) \
    X(DELETE_RANGE, "etcdserverpb.KV", "DeleteRange", RPC_UNARY, NEEDS_RIGHTS, decode_delete_range, \
      KV, api_on_delete_range, .slice = api_response_slice, .uses_keys = true, \
      .writes = true, .is_ordered = true) \
    X(TXN, "etcdserverpb.KV", "Txn", RPC_UNARY, NEEDS_RIGHTS, decode_txn, \
      KV, api_on_txn, .check_read = api_txn_check_read, .read = api_txn_read, .slice = api_txn_slice, \
      .destroy = api_txn_destroy, .unpacks = true, .uses_keys = true, .withholds = WITHHOLD_READ, \
      .writes = true, .is_ordered = true) \
    X(COMPACT, "etcdserverpb.KV", "Compact", RPC_UNARY, NEEDS_ROOT, decode_compaction, \
      KV, api_on_compact, .uses_keys = true, .writes = true) \
    X(WATCH, "etcdserverpb.Watch", "Watch", RPC_BIDI_STREAM, NEEDS_RIGHTS, decode_watch, \
      WATCH, api_on_watch, .sent = api_watch_sent, .destroy = api_watch_destroy, .is_endless = true, \
      .works_leaderless = true, .refuses_tokens = true, .uses_keys = true, .withholds = WITHHOLD_CALL) \
    X(LEASE_GRANT, "etcdserverpb.Lease", "LeaseGrant", RPC_UNARY, NEEDS_USER, decode_lease_grant, \
      LEASE, api_on_lease_grant, .uses_keys = true, .writes = true) \
    X(LEASE_REVOKE, "etcdserverpb.Lease", "LeaseRevoke", RPC_UNARY, NEEDS_USER, decode_lease, \
      LEASE, api_on_lease_revoke, .uses_keys = true, .writes = true) \
    X(LEASE_KEEP_ALIVE, "etcdserverpb.Lease", "LeaseKeepAlive", RPC_BIDI_STREAM, NEEDS_USER, decode_lease, \
      LEASE, api_on_keep_alive, .half_closed = api_keep_alive_half_closed, .destroy = api_keep_alive_destroy, \
      .is_endless = true, .asks_leader = true, .is_urgent = true, .uses_keys = true) \
    X(LEASE_TIME_TO_LIVE, "etcdserverpb.Lease", "LeaseTimeToLive", RPC_UNARY, NEEDS_USER, decode_lease, \
      LEASE, api_on_time_to_live, .check_read = api_time_to_live_check_read, .read = api_time_to_live_read, \
      .slice = api_response_slice, .destroy = api_lease_reply_destroy, .asks_leader = true, .uses_keys = true, \
      .withholds = WITHHOLD_READ) \
    X(LEASE_LEASES, "etcdserverpb.Lease", "LeaseLeases", RPC_UNARY, NEEDS_USER, decode_empty, \
      LEASE, api_on_leases, .check_read = api_leases_check_read, .read = api_leases_read, \
      .destroy = api_lease_reply_destroy, .withholds = WITHHOLD_CALL) \
    X(MEMBER_LIST, "etcdserverpb.Cluster", "MemberList", RPC_UNARY, NEEDS_USER, decode_member_list, \
      CLUSTER, api_on_member_list, .read = api_members_read, .in_conflict = true, .timeout_error = API_TIMEOUT) \
    X(MEMBER_ADD, "etcdserverpb.Cluster", "MemberAdd", RPC_UNARY, NEEDS_ROOT, decode_member_add, \
      CLUSTER, api_on_member_add, .read = api_members_read, .applied = api_change_applied, \
      .in_doubt = api_change_in_doubt) \
    X(MEMBER_REMOVE, "etcdserverpb.Cluster", "MemberRemove", RPC_UNARY, NEEDS_ROOT, decode_number, \
      CLUSTER, api_on_member_remove, .read = api_members_read, .applied = api_change_applied, \
      .in_doubt = api_change_in_doubt) \
    X(MEMBER_UPDATE, "etcdserverpb.Cluster", "MemberUpdate", RPC_UNARY, NEEDS_ROOT, decode_member_update, \
      CLUSTER, api_on_member_update, .read = api_members_read, .applied = api_change_applied, \
      .in_doubt = api_change_in_doubt) \
    X(MEMBER_PROMOTE, "etcdserverpb.Cluster", "MemberPromote", RPC_UNARY, NEEDS_ROOT, decode_number, \
      CLUSTER, api_on_member_promote, .read = api_members_read, .applied = api_change_applied, \
      .in_doubt = api_change_in_doubt) \
    X(STATUS, "etcdserverpb.Maintenance", "Status", RPC_UNARY, NEEDS_USER, decode_empty, \
      STATUS, api_on_status, .read = api_status_read, .for_learners = true, .while_joining = true, \
      .in_repair = true, .in_conflict = true) \
    X(ALARM, "etcdserverpb.Maintenance", "Alarm", RPC_UNARY, NEEDS_USER, decode_alarm, \
      MAINTENANCE, api_on_alarm, .read = api_alarm_read) \
    X(DEFRAGMENT, "etcdserverpb.Maintenance", "Defragment", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      MAINTENANCE, api_on_defragment) \
    X(MOVE_LEADER, "etcdserverpb.Maintenance", "MoveLeader", RPC_UNARY, NEEDS_ROOT, decode_number, \
      MAINTENANCE, api_on_move_leader, .failed = api_transfer_refused, \
      .timeout_error = API_TIMEOUT_LEADER_TRANSFER, .in_repair = true) \
    X(DOWNGRADE, "etcdserverpb.Maintenance", "Downgrade", RPC_UNARY, NEEDS_ROOT, decode_downgrade, \
      MAINTENANCE, api_on_downgrade) \
    X(SNAPSHOT, "etcdserverpb.Maintenance", "Snapshot", RPC_SERVER_STREAM, NEEDS_ROOT, decode_empty, \
      MAINTENANCE, api_on_snapshot, .sent = api_snapshot_sent, .destroy = api_snapshot_destroy, \
      .for_learners = true, .in_conflict = true, .withholds = WITHHOLD_CALL) \
    X(HASH, "etcdserverpb.Maintenance", "Hash", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      MAINTENANCE, api_on_hash, .in_repair = true, .in_conflict = true) \
    X(HASH_KV, "etcdserverpb.Maintenance", "HashKV", RPC_UNARY, NEEDS_ROOT, decode_number, \
      MAINTENANCE, api_on_hash_kv, .in_repair = true, .in_conflict = true) \
    X(LOCK, "v3lockpb.Lock", "Lock", RPC_UNARY, NEEDS_RIGHTS, decode_lock, \
      LOCKS, api_on_lock, .destroy = api_composite_destroy, .is_endless = true, .uses_keys = true, .writes = true) \
    X(UNLOCK, "v3lockpb.Lock", "Unlock", RPC_UNARY, NEEDS_RIGHTS, decode_lock, \
      LOCKS, api_on_unlock, .destroy = api_composite_destroy, .writes = true) \
    X(CAMPAIGN, "v3electionpb.Election", "Campaign", RPC_UNARY, NEEDS_RIGHTS, decode_lock, \
      LOCKS, api_on_campaign, .destroy = api_composite_destroy, .is_endless = true, .uses_keys = true, .writes = true) \
    X(PROCLAIM, "v3electionpb.Election", "Proclaim", RPC_UNARY, NEEDS_RIGHTS, decode_leader, \
      LOCKS, api_on_proclaim, .destroy = api_composite_destroy, .writes = true) \
    X(LEADER, "v3electionpb.Election", "Leader", RPC_UNARY, NEEDS_RIGHTS, decode_lock, \
      LOCKS, api_on_leader, .destroy = api_composite_destroy) \
    X(OBSERVE, "v3electionpb.Election", "Observe", RPC_SERVER_STREAM, NEEDS_RIGHTS, decode_lock, \
      LOCKS, api_on_observe, .sent = api_composite_sent, .destroy = api_composite_destroy, .is_endless = true, \
      .uses_keys = true, .withholds = WITHHOLD_CALL) \
    X(RESIGN, "v3electionpb.Election", "Resign", RPC_UNARY, NEEDS_RIGHTS, decode_leader, \
      LOCKS, api_on_resign, .destroy = api_composite_destroy, .writes = true) \
    X(AUTH_ENABLE, "etcdserverpb.Auth", "AuthEnable", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_DISABLE, "etcdserverpb.Auth", "AuthDisable", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_STATUS, "etcdserverpb.Auth", "AuthStatus", RPC_UNARY, NEEDS_NOTHING, decode_empty, \
      AUTH, api_on_auth_read, .read = api_auth_status_read) \
    X(AUTHENTICATE, "etcdserverpb.Auth", "Authenticate", RPC_UNARY, NEEDS_NOTHING, decode_auth_texts, \
      AUTH, api_on_authenticate, .read = api_authenticate_read, .destroy = api_password_destroy, \
      .applied = api_retry_stale_login, .is_login = true) \
    X(AUTH_USER_ADD, "etcdserverpb.Auth", "UserAdd", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_new_password, .destroy = api_password_destroy, .writes = true) \
    X(AUTH_USER_GET, "etcdserverpb.Auth", "UserGet", RPC_UNARY, NEEDS_RIGHTS, decode_auth_texts, \
      AUTH, api_on_auth_read, .check_read = api_auth_check_get, .read = api_auth_user_read) \
    X(AUTH_USER_LIST, "etcdserverpb.Auth", "UserList", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      AUTH, api_on_auth_read, .read = api_auth_list_read) \
    X(AUTH_USER_DELETE, "etcdserverpb.Auth", "UserDelete", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_USER_CHANGE_PASSWORD, "etcdserverpb.Auth", "UserChangePassword", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_new_password, .destroy = api_password_destroy, .writes = true) \
    X(AUTH_USER_GRANT_ROLE, "etcdserverpb.Auth", "UserGrantRole", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_USER_REVOKE_ROLE, "etcdserverpb.Auth", "UserRevokeRole", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_ROLE_ADD, "etcdserverpb.Auth", "RoleAdd", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_ROLE_GET, "etcdserverpb.Auth", "RoleGet", RPC_UNARY, NEEDS_RIGHTS, decode_auth_texts, \
      AUTH, api_on_auth_read, .check_read = api_auth_check_get, .read = api_auth_role_read) \
    X(AUTH_ROLE_LIST, "etcdserverpb.Auth", "RoleList", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      AUTH, api_on_auth_read, .read = api_auth_list_read) \
    X(AUTH_ROLE_DELETE, "etcdserverpb.Auth", "RoleDelete", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_ROLE_GRANT_PERMISSION, "etcdserverpb.Auth", "RoleGrantPermission", RPC_UNARY, NEEDS_ROOT, decode_auth_grant, \
      AUTH, api_on_auth_change, .writes = true) \
    X(AUTH_ROLE_REVOKE_PERMISSION, "etcdserverpb.Auth", "RoleRevokePermission", RPC_UNARY, NEEDS_ROOT, decode_auth, \
      AUTH, api_on_auth_change, .writes = true) \
    X(HEALTH_CHECK, "grpc.health.v1.Health", "Check", RPC_UNARY, NEEDS_NOTHING, decode_health, \
      STATUS, api_on_health_check, .while_joining = true, .in_repair = true, .in_conflict = true, \
      .is_public = true, .checks_health = true) \
    X(HEALTH_LIST, "grpc.health.v1.Health", "List", RPC_UNARY, NEEDS_NOTHING, decode_empty, \
      STATUS, api_on_health_list, .while_joining = true, .in_repair = true, .in_conflict = true, \
      .is_public = true, .checks_health = true) \
    X(HEALTH_WATCH, "grpc.health.v1.Health", "Watch", RPC_SERVER_STREAM, NEEDS_NOTHING, decode_health, \
      STATUS, api_on_health_watch, .is_endless = true, .while_joining = true, .in_repair = true, .in_conflict = true, \
      .is_public = true) \
    X(NATIVE_SNAPSHOT, "quoral.Native", "Snapshot", RPC_SERVER_STREAM, NEEDS_RIGHTS, decode_snapshot, \
      KV, api_on_native_snapshot, .check_read = api_check_read_range, .read = api_native_snapshot_read, \
      .slice = api_range_stream_slice, .destroy = api_range_stream_destroy, .uses_keys = true, \
      .withholds = WITHHOLD_READ) \
    X(NATIVE_EVENTS, "quoral.Native", "Events", RPC_SERVER_STREAM, NEEDS_RIGHTS, decode_events, \
      KV, api_on_native_events, .check_read = api_check_read_range, .read = api_native_events_read, \
      .slice = api_native_events_slice, .destroy = api_native_events_destroy, .uses_keys = true, \
      .withholds = WITHHOLD_READ) \
    X(NATIVE_RESTORE, "quoral.Native", "Restore", RPC_UNARY, NEEDS_RIGHTS, decode_restore, \
      KV, api_on_restore, .uses_keys = true, .writes = true) \
    X(NATIVE_REPORT, "quoral.Native", "Report", RPC_UNARY, NEEDS_RIGHTS, decode_report, \
      REPORTS, api_on_report, .check_read = api_report_check_read, .read = api_report_read, .uses_keys = true) \
    X(NATIVE_APPLIED, "quoral.Native", "Applied", RPC_UNARY, NEEDS_RIGHTS, decode_applied, \
      REPORTS, api_on_applied_ask, .check_read = api_check_read_range, .read = api_applied_read, \
      .slice = api_applied_slice, .destroy = api_applied_destroy, .uses_keys = true) \
    X(NATIVE_OVERVIEW, "quoral.Native", "Overview", RPC_UNARY, NEEDS_USER, decode_number, \
      MAINTENANCE, api_on_native_overview, .for_learners = true, .while_joining = true, .in_repair = true, \
      .in_conflict = true) \
    X(NATIVE_TOP, "quoral.Native", "Top", RPC_UNARY, NEEDS_ROOT, decode_top, \
      MAINTENANCE, api_on_native_top, .for_learners = true) \
    X(NATIVE_ENDPOINTS, "quoral.Native", "Endpoints", RPC_SERVER_STREAM, NEEDS_USER, decode_empty, \
      ENDPOINTS, api_on_endpoints, .is_endless = true, .works_leaderless = true) \
    X(NATIVE_VOTERS, "quoral.Native", "Voters", RPC_UNARY, NEEDS_ROOT, decode_number, \
      CLUSTER, api_on_native_voters, .read = api_voters_read, .applied = api_change_applied, \
      .in_doubt = api_change_in_doubt) \
    X(NATIVE_CREDENTIAL_CREATE, "quoral.Native", "CredentialCreate", RPC_UNARY, NEEDS_ROOT, decode_credential, \
      AUTH, api_on_credential_create, .writes = true) \
    X(NATIVE_CREDENTIAL_LIST, "quoral.Native", "CredentialList", RPC_UNARY, NEEDS_ROOT, decode_number, \
      MAINTENANCE, api_on_credential_list, .read = api_credential_list_read) \
    X(NATIVE_CREDENTIAL_REVOKE, "quoral.Native", "CredentialRevoke", RPC_UNARY, NEEDS_ROOT, decode_auth_texts, \
      AUTH, api_on_credential_revoke, .writes = true) \
    X(NATIVE_CALLERS, "quoral.Native", "Callers", RPC_UNARY, NEEDS_RIGHTS, decode_auth, \
      AUTH, api_on_callers, .check_read = api_callers_check_read, .read = api_callers_read) \
    X(NATIVE_MIGRATE, "quoral.Native", "Migrate", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      KV, api_on_migrate, .read = api_migrate_read) \
    X(NATIVE_BACKUP, "quoral.Native", "Backup", RPC_SERVER_STREAM, NEEDS_ROOT, decode_empty, \
      MAINTENANCE, api_on_backup, .read = api_backup_read, .sent = api_snapshot_sent, \
      .destroy = api_snapshot_destroy) \
    X(NATIVE_BACKUP_COPIED, "quoral.Native", "BackupCopied", RPC_UNARY, NEEDS_ROOT, decode_empty, \
      MAINTENANCE, api_on_backup_copied) \
    X(NATIVE_BACKUP_RETIRE, "quoral.Native", "BackupRetire", RPC_UNARY, NEEDS_ROOT, decode_number, \
      MAINTENANCE, api_on_backup_retire) \
    X(NATIVE_MEMBER, "quoral.Native", "Member", RPC_UNARY, NEEDS_USER, decode_empty, \
      STATUS, api_on_native_member, .for_learners = true, .while_joining = true, .in_repair = true, .in_conflict = true)
/* clang-format on */

typedef enum {
#define X(id, ...) METHOD_##id,
    API_METHODS(X)
#undef X
        METHOD_COUNT,
    METHOD_UNKNOWN = METHOD_COUNT
} method_t;

typedef struct {
    const char *path; /* "/etcdserverpb.KV/Range" */
    const char *service;
    const char *name;
    rpc_type_t type;
} method_info_t;

/* METHOD_UNKNOWN when the path (len bytes, not terminated) is none of ours. */
method_t method_find(const char *path, unsigned long len);
const method_info_t *method_info(method_t method);
/* Returns true if any method belongs to this service, such as "etcdserverpb.KV". */
bool method_is_service(slice_t service);
bool method_takes_one_message(method_t method);
/* Releases a request message of this method, like bytes_unref. If the method carries a password, it first wipes the
 * whole message, also for other holders of a reference: a password may be anywhere in a malformed request. */
void method_release_request(method_t method, bytes_t **message_p);
