/* Limits users and roles to what the smallest voter can hold, because its applier and each of its gateways may keep a
 * copy of them all. Only additions are refused, so that a cluster above the limit can be cleaned up. */
#include "actors/gateway/api/auth/api_auth.h"
#include "base/memory/memory_shares.h"
#include "store/mvcc/auth/mvcc_auth.h"

enum {
    /* Of the limit. Gateways do not see each other's proposals, so each can exceed the limit by this much. */
    PROPOSED_DIVISOR = 16,
    /* Measuring reads all rows, which would make a bulk import quadratic if every change did it. */
    CHANGES_PER_MEASUREMENT = 64
};

/* Sums up this gateway's changes that have not been answered yet. A row holds its name twice. */
static rights_size_t proposed_size(api_t *self, const call_t *call)
{
    rights_size_t size = {0};
    size_t at = 0;
    for (const call_t *other = NULL; (other = api_next_call(self, &at));) {
        if (other->ops->service == call->ops->service && other->proposal) {
            size.stored_bytes += 2 * bytes_len(other->proposal);
            size.compiled_bytes += RIGHTS_CHANGE_BYTES + bytes_len(other->proposal);
        }
    }
    return size;
}

/* Updates service->size from the compiled rights. If there are none, reads the rows, but only after `changes` auth
 * changes. Returns 0 or < 0. */
static int measure(api_t *self, auth_service_t *service, uint64_t changes)
{
    if (!api_can_read(self)) {
        return 0;
    }
    auth_state_t state = {0};
    int rc = api_refresh_view(self);
    if (rc == 0 && self->view->rights) {
        service->size = rights_size(shared_object(self->view->rights));
        service->size_revision = 0;
        return 0;
    }
    rc = rc ? rc : mvcc_auth_state(self->view->reader, &state);
    if (rc == 0 &&
        (service->size_revision == 0 || state.revision - service->size_revision >= changes)) {
        service->size_revision = state.revision;
        rc = rights_measure(self->view->reader, &service->size);
    }
    return rc;
}

static bool refuse(api_t *self, call_t *call, const char *text)
{
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    if (text) {
        api_finish(self, call, GRPC_RESOURCE_EXHAUSTED, text);
    } else {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
    }
    return false;
}

bool api_auth_admit_addition(api_t *self, call_t *call, size_t bytes)
{
    if (bytes > self->cfg.max_request_bytes) {
        return true; /* api_propose has the more precise error */
    }
    auth_service_t *service = call->service;
    size_t budget = memory_cluster_limit(self->cfg.memory);
    size_t limit = budget / SHARE_USERS;
    rights_size_t proposed = proposed_size(self, call);
    size_t added = RIGHTS_CHANGE_BYTES + bytes;
    bool is_long = bytes > LIMIT_SHORT_KEY_BYTES;
    size_t unmeasured =
        (size_t)CHANGES_PER_MEASUREMENT * (RIGHTS_CHANGE_BYTES + LIMIT_SHORT_KEY_BYTES);
    bool may_be_full =
        service->size.compiled_bytes + unmeasured + proposed.compiled_bytes + added > limit;
    int rc = measure(self, service, is_long || may_be_full ? 1 : CHANGES_PER_MEASUREMENT);
    if (rc < 0) {
        api_broken(self, rc);
        return false;
    }
    if (is_long &&
        service->size.stored_bytes + proposed.stored_bytes + bytes > budget / SHARE_LONG_NAMES) {
        return refuse(self, call,
                      "quoral: names and permissions above 8 KiB exceed the memory budget of the "
                      "smallest voter: use shorter ones, or add memory");
    }
    if (service->size.compiled_bytes + added > limit) {
        return refuse(self, call,
                      "quoral: users and roles exceed the memory budget of the smallest voter: "
                      "delete unused ones, or add memory");
    }
    bool is_busy = proposed.compiled_bytes > limit / PROPOSED_DIVISOR ||
                   service->size.compiled_bytes + proposed.compiled_bytes + added > limit;
    return !is_busy || refuse(self, call, NULL);
}
