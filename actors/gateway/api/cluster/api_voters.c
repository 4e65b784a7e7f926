/* Native/Voters: returns or sets the number of voters that a managed cluster maintains.
 *
 * Every call begins with a linearizable read. A change is proposed only if that read shows a managed cluster, in which
 * every member understands SET_VOTERS. Without a quorum, the read fails and the log stays unchanged. */
#include "actors/gateway/api/cluster/api_cluster.h"

#include "messages/field_numbers.h"

void api_on_native_voters(api_t *self, call_t *call, request_t *request)
{
    _Static_assert(LIMIT_MEMBERS == 64, "the text of API_TOO_MANY_VOTERS names the limit");
    if (request->number > LIMIT_MEMBERS) {
        api_fail(self, call, API_TOO_MANY_VOTERS);
        return;
    }
    call->range.limit = (int64_t)request->number; /* the new target; 0 = none */
    api_read_soon(self, call, false);
}

static void propose_target(api_t *self, call_t *call)
{
    Quoral__MembershipChange change = QUORAL__MEMBERSHIP_CHANGE__INIT;
    change.kind = QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS;
    change.voters = (uint32_t)call->range.limit;
    api_propose_membership(self, call, &change);
}

static void respond(api_t *self, call_t *call, const Quoral__Configuration *members)
{
    member_roles_t roles = members_count_roles(members);
    buf_t out = {0};
    header_append(&self->header, &out, 0, self->role.term);
    buf_field_u64(&out, PB_NATIVE_VOTERS_RESPONSE_TARGET, members->voters);
    buf_field_u64(&out, PB_NATIVE_VOTERS_RESPONSE_VOTERS, roles.voters);
    buf_field_u64(&out, PB_NATIVE_VOTERS_RESPONSE_REPLICAS, roles.replicas);
    buf_field_u64(&out, PB_NATIVE_VOTERS_RESPONSE_CANDIDATES, roles.candidates);
    api_answer_buf(self, call, &out);
}

/* For a change, this runs twice: before the proposal, and after it has been applied. */
void api_voters_read(api_t *self, call_t *call)
{
    Quoral__Configuration *members = NULL;
    int rc = members_read(&members, self->view->reader);
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    if (members->voters == 0) {
        api_fail(self, call, API_NOT_MANAGED);
    } else if (call->range.limit && !call->is_change) {
        propose_target(self, call);
    } else {
        respond(self, call, members);
    }
    members_free(&members);
}
