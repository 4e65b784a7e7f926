/* The paths are the same as in etcd. Those under quoral/ are extensions. */
#include "actors/gateway/web/json_methods.h"

#include <etcd/auth.pb-c.h>
#include <etcd/auth_names.pb-c.h>
#include <etcd/election.pb-c.h>
#include <etcd/lock.pb-c.h>
#include <etcd/rpc.pb-c.h>
#include <native.pb-c.h>

#define ROW(path, method, request, response)                                                       \
    {                                                                                              \
        path, METHOD_##method, &request##__descriptor, &response##__descriptor                     \
    }
#define ETCD(path, method, request, response)                                                      \
    ROW(path, method, etcdserverpb__##request, etcdserverpb__##response)

/* clang-format off */
static const json_method_t methods[] = {
    ETCD("kv/range", RANGE, range_request, range_response),
    ETCD("kv/put", PUT, put_request, put_response),
    ETCD("kv/txn", TXN, txn_request, txn_response),
    ETCD("kv/deleterange", DELETE_RANGE, delete_range_request, delete_range_response),
    ETCD("kv/compaction", COMPACT, compaction_request, compaction_response),
    ETCD("watch", WATCH, watch_request, watch_response),
    ETCD("lease/grant", LEASE_GRANT, lease_grant_request, lease_grant_response),
    ETCD("lease/keepalive", LEASE_KEEP_ALIVE, lease_keep_alive_request, lease_keep_alive_response),
    ETCD("lease/revoke", LEASE_REVOKE, lease_revoke_request, lease_revoke_response),
    ETCD("lease/timetolive", LEASE_TIME_TO_LIVE, lease_time_to_live_request, lease_time_to_live_response),
    ETCD("lease/leases", LEASE_LEASES, lease_leases_request, lease_leases_response),
    ETCD("kv/lease/revoke", LEASE_REVOKE, lease_revoke_request, lease_revoke_response),
    ETCD("kv/lease/timetolive", LEASE_TIME_TO_LIVE, lease_time_to_live_request, lease_time_to_live_response),
    ETCD("kv/lease/leases", LEASE_LEASES, lease_leases_request, lease_leases_response),
    ETCD("cluster/member/add", MEMBER_ADD, member_add_request, member_add_response),
    ETCD("cluster/member/remove", MEMBER_REMOVE, member_remove_request, member_remove_response),
    ETCD("cluster/member/update", MEMBER_UPDATE, member_update_request, member_update_response),
    ETCD("cluster/member/list", MEMBER_LIST, member_list_request, member_list_response),
    ETCD("cluster/member/promote", MEMBER_PROMOTE, member_promote_request, member_promote_response),
    ETCD("maintenance/alarm", ALARM, alarm_request, alarm_response),
    ETCD("maintenance/status", STATUS, status_request, status_response),
    ETCD("maintenance/defragment", DEFRAGMENT, defragment_request, defragment_response),
    ETCD("maintenance/hash", HASH, hash_request, hash_response),
    ETCD("maintenance/hashkv", HASH_KV, hash_kvrequest, hash_kvresponse),
    ETCD("maintenance/snapshot", SNAPSHOT, snapshot_request, snapshot_response),
    ETCD("maintenance/transfer-leadership", MOVE_LEADER, move_leader_request, move_leader_response),
    ETCD("maintenance/downgrade", DOWNGRADE, downgrade_request, downgrade_response),
    ETCD("auth/enable", AUTH_ENABLE, status_request, auth_response),
    ETCD("auth/disable", AUTH_DISABLE, status_request, auth_response),
    ETCD("auth/status", AUTH_STATUS, status_request, auth_status_response),
    ETCD("auth/authenticate", AUTHENTICATE, authenticate_request, authenticate_response),
    ETCD("auth/user/add", AUTH_USER_ADD, auth_user_add_request, auth_response),
    ETCD("auth/user/get", AUTH_USER_GET, auth_user_get_request, auth_user_get_response),
    ETCD("auth/user/list", AUTH_USER_LIST, status_request, auth_user_list_response),
    ETCD("auth/user/delete", AUTH_USER_DELETE, auth_user_delete_request, auth_response),
    ETCD("auth/user/changepw", AUTH_USER_CHANGE_PASSWORD, auth_user_change_password_request, auth_response),
    ETCD("auth/user/grant", AUTH_USER_GRANT_ROLE, auth_user_grant_role_request, auth_response),
    ETCD("auth/user/revoke", AUTH_USER_REVOKE_ROLE, auth_user_revoke_role_request, auth_response),
    ETCD("auth/role/add", AUTH_ROLE_ADD, auth_role_add_request, auth_response),
    ETCD("auth/role/get", AUTH_ROLE_GET, auth_role_get_request, auth_role_get_response),
    ETCD("auth/role/list", AUTH_ROLE_LIST, status_request, auth_role_list_response),
    ETCD("auth/role/delete", AUTH_ROLE_DELETE, auth_role_delete_request, auth_response),
    ETCD("auth/role/grant", AUTH_ROLE_GRANT_PERMISSION, auth_role_grant_permission_request, auth_response),
    ETCD("auth/role/revoke", AUTH_ROLE_REVOKE_PERMISSION, auth_role_revoke_permission_request, auth_response),
    ROW("lock/lock", LOCK, v3lockpb__lock_request, v3lockpb__lock_response),
    ROW("lock/unlock", UNLOCK, v3lockpb__unlock_request, v3lockpb__unlock_response),
    ROW("election/campaign", CAMPAIGN, v3electionpb__campaign_request, v3electionpb__campaign_response),
    ROW("election/proclaim", PROCLAIM, v3electionpb__proclaim_request, v3electionpb__proclaim_response),
    ROW("election/leader", LEADER, v3electionpb__leader_request, v3electionpb__leader_response),
    ROW("election/observe", OBSERVE, v3electionpb__leader_request, v3electionpb__leader_response),
    ROW("election/resign", RESIGN, v3electionpb__resign_request, v3electionpb__resign_response),
    ROW("quoral/member", NATIVE_MEMBER, quoral__member_request, quoral__member_response),
    ROW("quoral/overview", NATIVE_OVERVIEW, quoral__overview_request, quoral__overview_response),
    ROW("quoral/top", NATIVE_TOP, quoral__top_request, quoral__top_response),
    ROW("quoral/voters", NATIVE_VOTERS, quoral__voters_request, quoral__voters_response),
    ROW("quoral/events", NATIVE_EVENTS, quoral__events_request, quoral__events_response),
    ROW("quoral/snapshot", NATIVE_SNAPSHOT, quoral__snapshot_request, quoral__snapshot_response),
    ROW("quoral/applied", NATIVE_APPLIED, quoral__applied_request, quoral__applied_response),
    ROW("quoral/restore", NATIVE_RESTORE, quoral__restore_request, quoral__restore_response),
};
/* clang-format on */
enum { COUNT = sizeof methods / sizeof *methods };

const json_method_t *json_method_find(slice_t path)
{
    for (size_t i = 0; i < COUNT; i++) {
        if (slice_equal(path, slice_str(methods[i].path))) {
            return &methods[i];
        }
    }
    return NULL;
}

const json_method_t *json_method_at(size_t i)
{
    return i < COUNT ? &methods[i] : NULL;
}
