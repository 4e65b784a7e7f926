/* Handing the leadership over, and hashes of the store. Both are questions to others:
 * they leave at the end of the turn. */
#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "messages/field_numbers.h"

/* ---- questions ---- */

static void ask_for_transfer(api_t *self, maintenance_service_t *service, call_t *call)
{
    msg_t *msg = msg_new(MSG_TRANSFER);
    msg->u.transfer = (msg_transfer_t){.req_id = call->request_id, .target = call->member_id};
    outbox_put(self->out, ACTOR_REPLICATOR, &msg);
    call_list_add(&service->transfers, PHASE_SERVICE, call);
}

static void ask_for_hash(api_t *self, call_t *call)
{
    msg_t *msg = msg_new(MSG_HASH);
    msg->u.hash = (msg_hash_t){.req_id = call->request_id, .revision = call->range.revision};
    outbox_put(self->out, ACTOR_KEEPER, &msg);
}

static void flush_queued(api_t *self, maintenance_service_t *service)
{
    call_t *call = NULL;
    while ((call = call_list_take(&service->queued))) {
        bool is_transfer = call->method == METHOD_MOVE_LEADER;
        bool is_overview = call->method == METHOD_NATIVE_OVERVIEW ||
                           call->method == METHOD_NATIVE_TOP ||
                           call->method == METHOD_NATIVE_CREDENTIAL_LIST;
        if (!outbox_room(self->out, is_transfer   ? ACTOR_REPLICATOR
                                    : is_overview ? ACTOR_MAINTENANCE
                                                  : ACTOR_KEEPER)) {
            api_fail(self, call, API_TOO_MANY_REQUESTS);
        } else if (is_transfer) {
            ask_for_transfer(self, service, call);
        } else if (is_overview) {
            api_ask_overview(self, call);
        } else {
            ask_for_hash(self, call);
        }
    }
}

void api_maintenance_ask(api_t *self, call_t *call)
{
    maintenance_service_t *service = call->service;
    api_request_id(self, call);
    call_list_add(&service->queued, PHASE_SERVICE, call);
}

/* ---- leadership ---- */

/* Its response is without any field, a header included. */
static void answer_transfer(api_t *self, call_t *call)
{
    bytes_t *answer = bytes_new(NULL, 0);
    api_answer(self, call, &answer);
}

static bool may_lead(const api_t *self, uint64_t target)
{
    const Quoral__Configuration *applied = self->members;
    const Quoral__ConfigurationMember *member =
        applied ? configuration_member(applied, target) : NULL;
    return member && !member->learner;
}

void api_on_move_leader(api_t *self, call_t *call, request_t *request)
{
    call->member_id = request->number;
    if (self->role.leader != self->cfg.member_id) {
        api_fail(self, call, API_NOT_LEADER);
    } else if (!may_lead(self, call->member_id)) {
        api_fail(self, call, API_BAD_LEADER_TRANSFEREE);
    } else if (call->member_id == self->cfg.member_id) {
        answer_transfer(self, call);
    } else {
        api_maintenance_ask(self, call);
    }
}

/* Success shows by who leads. */
static void on_event(api_t *self, void *state, api_event_t event)
{
    const maintenance_service_t *service = state;
    call_t *call = event == API_EVENT_ROLE ? service->transfers.first : NULL;
    while (call) {
        call_t *next = call->next;
        if (call->member_id == self->role.leader) {
            answer_transfer(self, call);
        }
        call = next;
    }
}

void api_transfer_refused(api_t *self, call_t *call, api_error_t error)
{
    api_fail(self, call, error == API_TIMEOUT ? API_TIMEOUT_LEADER_TRANSFER : error);
}

/* ---- hashes ---- */

/* As in etcd it takes what it takes; but for the client's own deadline. */
static void ask_keeper(api_t *self, call_t *call, uint64_t revision)
{
    call->range.revision = (int64_t)revision;
    call->measured_us = self->now_us;
    api_clear_timeout(self, call);
    api_maintenance_ask(self, call);
}

void api_on_hash_kv(api_t *self, call_t *call, request_t *request)
{
    if (api_catches_up_to(self, call, (int64_t)request->number)) {
        return;
    }
    ask_keeper(self, call, request->number);
}

/* The files of two stores with the same content differ, so there is nothing more to say about the whole of
 * one than about its keys at the current revision. */
void api_on_hash(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    ask_keeper(self, call, 0);
}

_Static_assert(PB_HASH_RESPONSE_HASH == PB_HASH_KV_RESPONSE_HASH,
               "one code path serves these messages");

static void on_hashed(api_t *self, const msg_hash_t *hash)
{
    call_t *call = api_find_request(self, hash->req_id);
    if (!call) {
        return; /* cancelled, or out of its client's time */
    }
    if (hash->error) {
        api_fail(self, call, hash->error);
        return;
    }
    bool is_whole = call->method == METHOD_HASH;
    metrics_observe(self->metrics, is_whole ? HISTOGRAM_HASH : HISTOGRAM_HASH_REVISION,
                    metrics_elapsed_us(call->measured_us, self->now_us));
    buf_t out = {0};
    header_append(&self->header, &out, hash->current, self->role.term);
    buf_field_u64(&out, PB_HASH_KV_RESPONSE_HASH, hash->hash);
    if (!is_whole) {
        buf_field_u64(&out, PB_HASH_KV_RESPONSE_COMPACT_REVISION, (uint64_t)hash->compacted);
        buf_field_u64(&out, PB_HASH_KV_RESPONSE_HASH_REVISION, (uint64_t)hash->revision);
    }
    api_answer_buf(self, call, &out);
}

/* ---- the service ---- */

static bool on_message(api_t *self, void *state, msg_t *msg)
{
    switch (msg->kind) {
    case MSG_HASHED: on_hashed(self, &msg->u.hash); return true;
    case MSG_OVERVIEW:
        if (msg->u.overview.is_usage) {
            api_on_usage(self, &msg->u.overview);
        } else {
            api_on_overview(self, &msg->u.overview);
        }
        return true;
    case MSG_EXPORTED: api_on_exported(self, state, &msg->u.exported); return true;
    default: return false;
    }
}

static void end_turn(api_t *self, void *state)
{
    maintenance_service_t *service = state;
    flush_queued(self, service);
    api_flush_snapshots(self, service);
    api_run_defragment(self, &service->defragment);
}

static uint64_t deadline(const api_t *self, const void *state)
{
    (void)self;
    const maintenance_service_t *service = state;
    const defragment_t *defragment = &service->defragment;
    return defragment->store || defragment->next.count ? defragment->poll_us : DEADLINE_NONE;
}

static void destroy(api_t *self, void *state)
{
    (void)self;
    maintenance_service_t *service = state;
    shared_unref(&service->defragment.store);
}

const api_service_t api_maintenance_service = {.state_size = sizeof(maintenance_service_t),
                                               .message = on_message,
                                               .event = on_event,
                                               .end_turn = end_turn,
                                               .deadline = deadline,
                                               .destroy = destroy};
