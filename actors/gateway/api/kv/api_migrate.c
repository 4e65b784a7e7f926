/* Native/Migrate: the steps of the live move from etcd. A step becomes one log entry, unchanged. */
#include "actors/gateway/api/kv/api_kv.h"
#include "base/memory/memory_shares.h"
#include "messages/field_numbers.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/meta/live_move.h"

/* Applies the limit of api_auth_memory.c. Each user, role, granted role and permission counts as one change. */
static bool do_users_fit(const api_t *self, slice_t fields)
{
    size_t bytes = 0;
    slice_t row;
    for (slice_t rest = fields;
         migrate_request_next(&rest, PB_NATIVE_MIGRATE_REQUEST_ROLES, &row);) {
        auth_role_t role;
        bytes += auth_role_decode(row, &role)
                     ? 0
                     : row.len + RIGHTS_CHANGE_BYTES * (1 + role.permission_count);
        auth_role_deinit(&role);
    }
    for (slice_t rest = fields;
         migrate_request_next(&rest, PB_NATIVE_MIGRATE_REQUEST_USERS, &row);) {
        auth_user_t user;
        bytes += auth_user_decode(row, &user)
                     ? 0
                     : row.len + RIGHTS_CHANGE_BYTES * (1 + user.role_count);
        auth_user_deinit(&user);
    }
    return bytes <= memory_cluster_limit(self->cfg.memory) / SHARE_USERS;
}

/* Deletions and compactions cost nothing, so they can make room in a full store. */
static void write_copy(api_t *self, call_t *call, slice_t fields)
{
    write_cost_t cost = {0};
    migrated_lease_t lease;
    for (slice_t rest = fields; migrate_request_next_lease(&rest, &lease);) {
        cost.disk_bytes += lease.ttl_s ? API_LEASE_COST : 0;
    }
    bool adds_leases = cost.disk_bytes > 0;
    migrated_change_t change;
    for (slice_t rest = fields; migrate_request_next_change(&rest, &change);) {
        if (!change.is_delete) {
            api_kv_add_put(&cost, change.kv.key, change.kv.value.len, change.kv.lease);
        }
    }
    if (!do_users_fit(self, fields)) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        api_finish(self, call, GRPC_RESOURCE_EXHAUSTED,
                   "quoral: etcd's users and roles exceed the memory budget of the smallest voter: "
                   "delete unused ones, or add memory");
    } else if (!adds_leases || api_may_add_lease(self, call)) {
        api_kv_write(self, call, OP_MIGRATE, fields, cost);
    }
}

void api_on_migrate(api_t *self, call_t *call, request_t *request)
{
    migrate_request_t migrate;
    if (!api_require_level(self, call, request, LEVEL_FLOOR)) {
        return;
    }
    if (!migrate_request_parse(bytes_slice(request->message), &migrate)) {
        api_fail(self, call, API_MIGRATION_INVALID);
    } else if (migrate.step == MIGRATE_GET_STATE) {
        api_read_soon(self, call, false);
    } else if (migrate.step == MIGRATE_COPY) {
        write_copy(self, call, migrate.fields);
    } else if (migrate.step == MIGRATE_PREPARE || migrate.step == MIGRATE_SWITCH) {
        /* Any cost makes the alarms apply: clients must not be moved to a cluster that refuses writes. */
        api_write(self, call, OP_MIGRATE, migrate.fields, 1);
    } else {
        api_propose(self, call, OP_MIGRATE, migrate.fields);
    }
}

void api_migrate_read(api_t *self, call_t *call)
{
    buf_t out = {0};
    header_append(&self->header, &out, self->view->head.revision, self->role.term);
    int rc = live_move_describe(self->view->reader, &self->view->head, &out);
    if (rc) {
        buf_deinit(&out);
        api_broken(self, rc);
    } else {
        api_answer_buf(self, call, &out);
    }
}
