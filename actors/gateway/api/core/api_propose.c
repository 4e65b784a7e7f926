/* Turns requests into log entries, and matches results and refusals with their calls.
 *
 * A proposal that may still be committed is never sent again. One that the replicator has rejected never will be:
 * there was no leader, the leader was overloaded, or the log proves that it was lost. It is queued again
 * (api_write_turns.c) until its call times out. So is one that had no effect because users or roles changed before it
 * was applied. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"

#include "base/wire.h"
#include "base/xalloc.h"

/* ---- the entry ---- */

/* InternalRaftRequest{ID, <field> = request, header{ID, what says whose it is}}. */
static bytes_t *wrap(uint64_t origin, uint32_t field, slice_t request, uint64_t request_id,
                     slice_t header_fields)
{
    size_t inner = 1 + varint_size(request_id) + header_fields.len;
    size_t len = 1 + varint_size(origin) + varint_size((uint64_t)field << 3 | 2) +
                 varint_size(request.len) + request.len + 2 + varint_size(inner) + inner;
    uint8_t *data = NULL;
    bytes_t *entry = bytes_alloc(len, &data);
    uint8_t *at = data;
    *at++ = OP_ID << 3;
    at += varint_write(at, origin);
    at += varint_write(at, (uint64_t)field << 3 | 2);
    at += varint_write(at, request.len);
    if (request.len) {
        memcpy(at, request.data, request.len);
        at += request.len;
    }
    at += varint_write(at, (uint64_t)OP_HEADER << 3 | 2);
    at += varint_write(at, inner);
    *at++ = OP_HEADER_ID << 3;
    at += varint_write(at, request_id);
    if (header_fields.len) {
        memcpy(at, header_fields.data, header_fields.len);
        at += header_fields.len;
    }
    assert((size_t)(at - data) == len);
    return entry;
}

static void measure(const api_t *self, call_t *call, uint32_t field)
{
    switch (field) {
    case OP_PUT: api_measure(self, call, HISTOGRAM_REQUEST_PUT); break;
    case OP_DELETE_RANGE: api_measure(self, call, HISTOGRAM_REQUEST_DELETE_RANGE); break;
    case OP_TXN: api_measure(self, call, HISTOGRAM_REQUEST_TXN); break;
    case OP_COMPACTION: api_measure(self, call, HISTOGRAM_REQUEST_COMPACTION); break;
    case OP_LEASE_GRANT: api_measure(self, call, HISTOGRAM_REQUEST_LEASE_GRANT); break;
    case OP_LEASE_REVOKE: api_measure(self, call, HISTOGRAM_REQUEST_LEASE_REVOKE); break;
    case OP_ALARM: api_measure(self, call, HISTOGRAM_REQUEST_ALARM); break;
    case OP_CLUSTER_VERSION_SET: api_measure(self, call, HISTOGRAM_REQUEST_VERSION_SET); break;
    case OP_MEMBER_ATTR_SET: api_measure(self, call, HISTOGRAM_REQUEST_ATTR_SET); break;
    case OP_FEATURE_LEVEL_SET:
    case OP_RESTORE:
    case OP_RESTORE_KEYS: /* etcd has none for these three */
    case OP_MIGRATE:
    case OP_AUTHENTICATE: break; /* not worth a histogram each */
    default: assert(operation_changes_users(field));
    }
}

static void make_proposal(api_t *self, call_t *call, uint32_t field, slice_t request)
{
    call_set_effect(call, EFFECT_NONE);
    measure(self, call, field);
    uint64_t request_id = api_request_id(self, call);
    slice_t header_fields = self->rights ? api_caller_fields(self, call) : slice(NULL, 0);
    call->auth_revision = header_fields.len ? call->caller->revision : 0;
    call->proposal = wrap(self->cfg.origin, field, request, request_id, header_fields);
    assert(operation_level(bytes_slice(call->proposal)) <= self->level ||
           field == OP_FEATURE_LEVEL_SET);
}

/* A migration must be able to copy the largest value that etcd has accepted. */
size_t api_entry_bytes_max(const api_t *self, uint32_t op)
{
    bool is_large = op == OP_RESTORE || op == OP_RESTORE_KEYS || op == OP_MIGRATE;
    return is_large ? LIMIT_RESTORE_BYTES : self->cfg.max_request_bytes;
}

void api_propose(api_t *self, call_t *call, uint32_t field, slice_t request)
{
    if (api_turn_away(self, call)) {
        return;
    }
    make_proposal(self, call, field, request);
    if (bytes_len(call->proposal) > api_entry_bytes_max(self, field)) {
        bytes_unref(&call->proposal);
        api_fail(self, call, API_REQUEST_TOO_LARGE);
    } else {
        api_queue_write(self, call);
    }
}

void api_propose_own(api_t *self, call_t *owner, uint32_t field, slice_t request)
{
    make_proposal(self, owner, field, request);
    api_queue_write(self, owner);
}

/* In a message of its own, which says the term. The owner does not keep the proposal: it is never made again without
 * another look. */
void api_propose_leading(api_t *self, call_t *owner, uint32_t field, slice_t request)
{
    make_proposal(self, owner, field, request);
    call_set_effect(owner, EFFECT_POSSIBLE);
    msg_t *msg = msg_new(MSG_PROPOSE);
    msg->u.propose.items = xcalloc(1, sizeof(proposal_t));
    msg->u.propose.items[0] =
        (proposal_t){.req_id = owner->request_id, .payload = bytes_take(&owner->proposal)};
    msg->u.propose.count = 1;
    msg->u.propose.expect_term = self->role.term;
    outbox_put(self->out, ACTOR_REPLICATOR, &msg);
}

void api_propose_change(api_t *self, call_t *call, bytes_t **change_p)
{
    if (api_turn_away(self, call)) {
        bytes_unref(change_p);
        return;
    }
    call->proposal = bytes_take(change_p);
    call->is_change = true;
    /* Give up a little before the client does, or it would never see the advice of api_give_up. */
    if (call->client_due_us != DEADLINE_NONE && call->client_due_us > self->now_us) {
        call->client_due_us -= (call->client_due_us - self->now_us) / 10;
        api_set_timeout(self, call, self->now_us);
    }
    api_queue_write(self, call);
}

static void fail_request(api_t *self, call_t *call, api_error_t error)
{
    api_measured(self, call, false); /* unless its result has come */
    if (call->ops->failed) {
        call->ops->failed(self, call, error);
    } else {
        api_fail(self, call, error);
    }
}

/* ---- what became of them ---- */

void api_delay_requests(api_t *self, uint64_t until_us)
{
    self->core->again_us = until_us;
}

void api_wait_for_leader(api_t *self)
{
    api_delay_requests(self, self->now_us + API_LEADER_RETRY_US);
}

uint64_t api_leader_retry_deadline(const api_t *self)
{
    bool waits = self->core->reads_next.count > 0;
    return waits && self->core->again_us && self->role.leader ? self->core->again_us
                                                              : DEADLINE_NONE;
}

bool api_has_no_leader(api_error_t error)
{
    return error == API_NO_LEADER || error == API_NOT_LEADER;
}

bool api_is_change_outcome_unknown(const call_t *call)
{
    return call->is_change && call->effect == EFFECT_POSSIBLE;
}

void api_give_up(api_t *self, call_t *call, api_error_t error)
{
    if (api_is_change_outcome_unknown(call)) {
        call->ops->in_doubt(self, call, error);
    } else {
        api_fail(self, call, error);
    }
}

/* Takes a write that has had no effect. A member with a full disk would refuse it again. */
static bool turn_away_if_full(api_t *self, call_t *call)
{
    return !call->is_change && self->behind.cause == BEHIND_FULL && api_turn_away(self, call);
}

void api_on_refusal(api_t *self, msg_kind_t kind, const msg_refusal_t *refusal)
{
    bool never_entered = kind == MSG_REJECTED;
    self->core->writes.epoch += never_entered;
    for (size_t i = 0; i < refusal->count; i++) {
        call_t *call = id_map_get(&self->core->requests, refusal->req_ids[i]);
        if (!call) {
            continue; /* timed out or cancelled */
        }
        api_write_lost(self, call, never_entered ? refusal : NULL);
        if (never_entered) {
            call_set_effect(call, EFFECT_NONE);
        }
        bool may_retry = never_entered && call->proposal;
        /* Its client resends a write that is turned away, so the order of a lost one is checked first. */
        if (may_retry && !refusal->is_lost && turn_away_if_full(self, call)) {
            continue;
        }
        if (may_retry && api_has_no_leader(refusal->error)) {
            api_requeue_write(self, call);
            api_wait_for_leader(self);
        } else if (may_retry && refusal->error == API_TOO_MANY_REQUESTS && !call->is_change) {
            /* For a membership change, this error can mean that the cluster has too many members. */
            api_requeue_write(self, call);
            api_slow_writes(self);
        } else if (never_entered) {
            fail_request(self, call, refusal->error ? refusal->error : API_LEADER_CHANGED);
        } else if (call->is_change) {
            api_give_up(self, call, API_TIMEOUT_LEADER_FAIL);
        } else {
            /* Not "leader changed": to etcd's clients that means that the request had no effect. */
            fail_request(self, call, API_TIMEOUT_LEADER_FAIL);
        }
    }
}

static bool has_current_user(api_t *self, const call_t *call)
{
    const rights_t *rights = self->rights ? shared_object(self->rights) : NULL;
    principal_t who;
    return rights && !api_identify(self, call, rights, &who) &&
           who.revision == rights_revision(rights);
}

/* Takes an earlier proposal, and makes its operation the call's proposal, with the current user and request id. */
static void rewrap(api_t *self, call_t *call, bytes_t *previous)
{
    slice_t rest = bytes_slice(previous);
    wire_field_t operation = {.number = OP_ID};
    while (operation.number == OP_ID && wire_next(&rest, &operation) == 0) {
    }
    call->proposal = wrap(self->cfg.origin, operation.number, operation.data, call->request_id,
                          api_caller_fields(self, call));
    call->auth_revision = call->caller->revision;
    bytes_unref(&previous);
}

/* A session sends only writes with the same auth revision together. While users keep changing, each outdated group
 * would cost it a round trip, and its queue would grow. */
void api_update_queued_writes(api_t *self)
{
    api_core_t *core = self->core;
    bool is_due = core->writes.generation != core->users.generation && core->clients.write_count;
    core->writes.generation = core->users.generation;
    size_t at = 0;
    call_t *call = NULL;
    while (is_due && (call = api_next_call(self, &at))) {
        if ((call->flags & CALL_FAILS_OVER) && call->phase == PHASE_WRITE_TURN &&
            has_current_user(self, call)) {
            rewrap(self, call, call->proposal);
        }
    }
}

/* The applier rejects every write that was proposed before the latest change of users or roles, whoever that change
 * concerned. etcd's clients recover by logging in again, which a client with a certificate or CURVE key cannot do. So
 * the write is proposed again if the caller's credentials are still valid, and the applier then checks it against the
 * new permissions. Revoked tokens are already known, because the applier sends them before its results. */
static bool propose_again(api_t *self, call_t *call)
{
    int rc = api_refresh_view(self);
    if (rc < 0) {
        api_broken(self, rc);
        return false;
    }
    if (api_is_abandoned(self, call) || !has_current_user(self, call)) {
        return false;
    }
    bytes_t *rejected = bytes_take(&call->proposal);
    api_end_request(self, call);
    api_request_id(self, call);
    rewrap(self, call, rejected);
    api_requeue_write(self, call);
    return true;
}

static void log_refused_entry(api_t *self, const call_t *call, const result_t *result)
{
    denial_t denial = {0};
    if (bytes_len(result->body) == sizeof denial) {
        memcpy(&denial, bytes_slice(result->body).data, sizeof denial);
    }
    if (result->error == API_PERMISSION_DENIED && !call->is_own) {
        api_log_denied(self, call, result->error, &denial);
    }
}

void api_on_result(api_t *self, msg_result_t *result)
{
    self->core->view_stale =
        true; /* a client that has seen this result must find it in its next read */
    for (size_t i = 0; i < result->count; i++) {
        result_t *item = &result->items[i];
        if (item->revision > self->revision) {
            self->revision = item->revision;
        }
        call_t *call = id_map_get(&self->core->requests, item->req_id);
        api_load_on_result(self, call, item);
        api_write_delivered(self, call, item);
        if (!call) {
            continue; /* timed out or cancelled */
        }
        if (item->will_follow) {
            api_clear_timeout(self, call); /* it takes what it takes, as in etcd */
            continue;
        }
        call_set_effect(call, item->error || call->refusal ? EFFECT_NONE : EFFECT_APPLIED);
        /* A gateway that had not applied `auth enable` yet has proposed the write without its user. */
        bool is_outdated = item->error == API_AUTH_OLD_REVISION ||
                           (item->error == API_USER_EMPTY && !call->auth_revision);
        if (is_outdated && call->proposal && propose_again(self, call)) {
            continue;
        }
        api_measured(self, call, true); /* also an error is what the log has answered */
        bytes_unref(&call->proposal);
        if (item->error || call->refusal) {
            log_refused_entry(self, call, item);
            fail_request(self, call, call->refusal ? call->refusal : item->error);
            continue;
        }
        if (call->ops->applied && call->ops->applied(self, call)) {
            continue;
        }
        if (item->deferred) {
            api_respond_deferred(self, call, item);
            continue;
        }
        bytes_t *answer =
            header_wrap(&self->header, item->revision, self->role.term, bytes_slice(item->body));
        api_answer(self, call, &answer);
    }
}
