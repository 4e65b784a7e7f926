/* Leases. Grant and revoke are proposals. Keepalive, time-to-live and the list
 * are questions to the lease actor; each carries the applied index this gateway has seen, so that a
 * lease whose grant a client has seen acknowledged is never unknown.
 *
 * Like proposals, questions wait while no leader is known, but for the list, which is what this member has
 * applied. A lease actor that has not heard of the leader yet answers "no leader": the question is asked
 * again a little later. Keepalives also wait while a full disk makes the member withhold its data.
 *
 * Keepalives of one stream are answered in the order they came, unless that would cost the client a lease. */
#include "actors/gateway/api/lease/api_lease.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/lease/api_overdue.h"
#include "base/prng.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/version.h"

enum {
    LISTED_LEASE_BYTES = 48, /* its id, and its entry in the response while that is built */
    KEEP_ALIVE_BYTES = 256,  /* an unanswered one, here and in the lease actor */
    UNSENT_FACTOR = 4,       /* a small response takes this multiple of its length */
    ORPHANS_MIN = 1024,
    /* A renewal waits this long for the responses before it. The maximum is below the stream's timeout. */
    HOLD_US_PER_TTL_S = US_PER_S / 5,
    HOLD_MAX_US = 3 * US_PER_S,
};

/* A keepalive on its way. */
typedef struct {
    uint64_t request_id;
    uint64_t since_us;
    int64_t revision; /* of the header, which etcd fills before it renews */
    bool answered;
    int64_t id, ttl_s;
} pending_keep_alive_t;

typedef struct {
    pending_keep_alive_t *items; /* in order, request ids growing */
    size_t count, capacity;
    size_t held_bytes;
    uint64_t
        overtake_us; /* when the renewals behind the first item stop waiting for it; 0 = none */
} lease_stream_t;

typedef struct {
    int64_t ttl_s, granted_ttl_s;
    int64_t *ids;
    size_t id_count;
} lease_reply_t;

/* Requests that wait for a leader or for credit on the edge to the lease actor. */
typedef struct {
    msg_lease_ask_t *items;
    size_t count, capacity;
    size_t local;      /* how many of them need no leader */
    uint64_t retry_us; /* not before; 0 = at once */
    size_t live_count; /* after the last drop_orphans */
    uint64_t list_id;  /* of the last list that was sent */
} lease_asks_t;

typedef struct {
    lease_asks_t asks;
    lease_asks_t unchecked; /* keepalives whose permission check waits for the store */
    overdue_t overdue;
    prng_t prng; /* for lease ids */
} lease_service_t;

void api_lease_reply_destroy(api_t *self, call_t *call)
{
    (void)self;
    lease_reply_t *reply = call->state;
    if (reply) {
        free(reply->ids);
        free(reply);
    }
}

static size_t count_leases(const api_t *self)
{
    return self->cfg.leases ? (size_t)metrics_get(self->cfg.leases, METRIC_LEASES) : 0;
}

/* ---- proposals ---- */

static bytes_t *encode_grant(const lease_grant_request_t *grant)
{
    buf_t out = {0};
    buf_field_u64(&out, PB_LEASE_GRANT_REQUEST_TTL, (uint64_t)grant->ttl_s);
    buf_field_u64(&out, PB_LEASE_GRANT_REQUEST_ID, (uint64_t)grant->id);
    buf_field_u64(&out, PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE, grant->has_fixed_deadline);
    bytes_t *bytes = buf_bytes(&out);
    buf_deinit(&out);
    return bytes;
}

void api_on_lease_grant(api_t *self, call_t *call, request_t *request)
{
    lease_service_t *service = call->service;
    lease_grant_request_t grant = request->lease_grant;
    if (grant.ttl_s > LIMIT_LEASE_TTL_S) {
        api_fail(self, call, API_LEASE_TTL_TOO_LARGE);
        return;
    }
    /* A new cluster serves a moment before it has its level. Where the level stays lower, the lease is ordinary. */
    if (grant.has_fixed_deadline && self->peers_level >= LEVEL_DEADLINES &&
        !api_require_level(self, call, request, LEVEL_DEADLINES)) {
        return;
    }
    if (!api_may_add_lease(self, call)) {
        return;
    }
    if (grant.ttl_s < self->cfg.lease_ttl_min_s) {
        grant.ttl_s = self->cfg.lease_ttl_min_s;
    }
    while (grant.id == 0) {
        grant.id = (int64_t)(prng_next(&service->prng) >> 1);
    }
    if (request->lease_grant.id == 0) {
        api_note_new_lease(self, call, grant.id);
    }
    bytes_t *encoded = encode_grant(&grant);
    api_write(self, call, OP_LEASE_GRANT, bytes_slice(encoded), API_LEASE_COST);
    bytes_unref(&encoded);
}

void api_on_lease_revoke(api_t *self, call_t *call, request_t *request)
{
    api_write(self, call, OP_LEASE_REVOKE, bytes_slice(request->message), 0);
}

/* ---- questions ---- */

static void ask(lease_asks_t *asks, uint64_t request_id, lease_op_t op, int64_t id)
{
    asks->items = xgrow(asks->items, &asks->capacity, asks->count + 1, sizeof *asks->items);
    asks->items[asks->count++] = (msg_lease_ask_t){.req_id = request_id, .op = op, .id = id};
    asks->local += op == LEASE_OP_LIST;
}

static void send(api_t *self, const msg_lease_ask_t *item)
{
    msg_t *msg = msg_new(MSG_LEASE_ASK);
    msg->u.lease_ask = *item;
    msg->u.lease_ask.applied_index = api_newest_index(self);
    outbox_put(self->out, ACTOR_LEASE, &msg);
}

/* A list is built whole, so long ones go one at a time, when there is room. */
static bool may_list(const api_t *self, const lease_asks_t *asks)
{
    size_t bytes = count_leases(self) * LISTED_LEASE_BYTES;
    return bytes * asks->local <= MEMORY_LIGHT_BYTES ||
           (!(asks->list_id && api_find_request(self, asks->list_id)) &&
            memory_admits(self->cfg.memory, 0, bytes));
}

static void check_keep_alives(api_t *self, lease_service_t *service)
{
    lease_asks_t *unchecked = &service->unchecked;
    if (unchecked->count == 0 || !api_can_read(self)) {
        return;
    }
    for (size_t i = 0; i < unchecked->count; i++) {
        const msg_lease_ask_t *item = &unchecked->items[i];
        call_t *call = api_find_request(self, item->req_id);
        if (call && api_check_renewal(self, call, item->id) == RENEWAL_PERMITTED) {
            ask(&service->asks, item->req_id, item->op, item->id);
        }
    }
    unchecked->count = unchecked->live_count = 0;
}

static void flush(api_t *self, void *state)
{
    lease_service_t *service = state;
    check_keep_alives(self, service);
    lease_asks_t *asks = &service->asks;
    bool is_led = self->role.leader != 0 && self->now_us >= asks->retry_us;
    if (asks->count == 0 || (!is_led && asks->local == 0)) {
        return;
    }
    asks->retry_us = is_led ? 0 : asks->retry_us;
    bool may_renew = !api_withholds_renewals(self);
    size_t kept = 0;
    for (size_t i = 0; i < asks->count; i++) {
        const msg_lease_ask_t *item = &asks->items[i];
        bool is_local = item->op == LEASE_OP_LIST;
        bool may_forward = is_led && (may_renew || item->op != LEASE_OP_KEEPALIVE);
        bool is_wanted = api_find_request(self, item->req_id); /* else its call has ended */
        if (is_wanted && (!outbox_room(self->out, ACTOR_LEASE) ||
                          !(is_local ? may_list(self, asks) : may_forward))) {
            asks->items[kept++] = *item;
            continue;
        }
        asks->local -= is_local;
        if (is_wanted) {
            asks->list_id = is_local ? item->req_id : asks->list_id;
            send(self, item);
        }
    }
    asks->count = kept;
}

static uint64_t deadline(const api_t *self, const void *state)
{
    const lease_service_t *service = state;
    uint64_t due_us = overdue_deadline(&service->overdue, self);
    if (service->asks.local) {
        return earlier(due_us, self->now_us + MEMORY_RETRY_US);
    }
    bool waits = service->asks.count && self->role.leader && service->asks.retry_us;
    return waits ? earlier(due_us, service->asks.retry_us) : due_us;
}

/* The questions of calls that have ended stay in the list while there is no leader to ask. */
static void drop_orphans(const api_t *self, lease_asks_t *asks)
{
    if (asks->count < 2 * asks->live_count + ORPHANS_MIN) {
        return;
    }
    size_t kept = 0;
    for (size_t i = 0; i < asks->count; i++) {
        if (api_find_request(self, asks->items[i].req_id)) {
            asks->items[kept++] = asks->items[i];
        } else {
            asks->local -= asks->items[i].op == LEASE_OP_LIST;
        }
    }
    asks->count = asks->live_count = kept;
}

static void ask_for_reply(api_t *self, call_t *call, lease_op_t op, int64_t id)
{
    lease_service_t *service = call->service;
    drop_orphans(self, &service->asks);
    ask(&service->asks, api_request_id(self, call), op, id);
}

void api_on_time_to_live(api_t *self, call_t *call, request_t *request)
{
    if (request->lease.keys && api_catches_up(self, call)) {
        return;
    }
    call->lease = request->lease;
    ask_for_reply(self, call, LEASE_OP_TIME_TO_LIVE, call->lease.id);
}

void api_on_leases(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    if (api_catches_up(self, call)) {
        return;
    }
    ask_for_reply(self, call, LEASE_OP_LIST, 0);
}

/* ---- keepalive streams ---- */

/* Unread responses count, because no flow control stops a client that keeps sending keepalives. */
static void hold_stream(api_t *self, call_t *call)
{
    lease_stream_t *stream = call->state;
    size_t call_bytes = call->shares[API_SHARE_KEEP_ALIVES] - stream->held_bytes;
    stream->held_bytes = stream->count * KEEP_ALIVE_BYTES + call->unsent_bytes * UNSENT_FACTOR;
    api_hold(self, call, API_SHARE_KEEP_ALIVES, call_bytes + stream->held_bytes);
}

/* A lease that is not there is no error: its TTL is 0. */
static void send_keep_alive(api_t *self, call_t *call, const pending_keep_alive_t *item)
{
    buf_t out = {0};
    header_append(&self->header, &out, item->revision, self->role.term);
    buf_field_u64(&out, PB_LEASE_KEEP_ALIVE_RESPONSE_ID, (uint64_t)item->id);
    buf_field_u64(&out, PB_LEASE_KEEP_ALIVE_RESPONSE_TTL, (uint64_t)item->ttl_s);
    bytes_t *message = buf_bytes(&out);
    buf_deinit(&out);
    api_send(self, call, &message);
}

/* A keepalive that clears a checkpoint waits behind large writes. clientv3 renews all leases on one stream, and gives
 * one up if it gets no response within the TTL. It repeats its requests meanwhile, so this needs no timer, and a client
 * that waits for its responses always gets them in order. The end of a lease never overtakes its renewal. */
static void send_overdue_renewals(api_t *self, call_t *call)
{
    lease_stream_t *stream = call->state;
    if (stream->overtake_us == 0 || self->now_us < stream->overtake_us) {
        return;
    }
    size_t kept = 0;
    for (size_t i = 0; i < stream->count; i++) {
        if (stream->items[i].ttl_s > 0) {
            send_keep_alive(self, call, &stream->items[i]);
        } else {
            stream->items[kept++] = stream->items[i];
        }
    }
    stream->count = kept;
    stream->overtake_us = 0;
}

void api_on_keep_alive(api_t *self, call_t *call, request_t *request)
{
    renewal_check_t check =
        self->rights ? api_check_renewal(self, call, request->lease.id) : RENEWAL_PERMITTED;
    if (check == RENEWAL_REFUSED) {
        return;
    }
    if (!call->state) {
        call->state = xcalloc(1, sizeof(lease_stream_t));
    }
    lease_stream_t *stream = call->state;
    lease_service_t *service = call->service;
    send_overdue_renewals(self, call);
    if (stream->count >= LIMIT_KEEP_ALIVES) {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
        return;
    }
    hold_stream(self, call);
    if (!api_may_keep(self, call, KEEP_ALIVE_BYTES)) {
        return;
    }
    lease_asks_t *asks = check == RENEWAL_PERMITTED ? &service->asks : &service->unchecked;
    drop_orphans(self, asks);
    stream->items =
        xgrow(stream->items, &stream->capacity, stream->count + 1, sizeof *stream->items);
    pending_keep_alive_t *item = &stream->items[stream->count++];
    *item = (pending_keep_alive_t){.request_id = api_add_request(self, call),
                                   .since_us = self->now_us,
                                   .revision = self->revision,
                                   .id = request->lease.id};
    ask(asks, item->request_id, LEASE_OP_KEEPALIVE, request->lease.id);
    if (stream->count == 1) {
        api_set_timeout(self, call, self->now_us);
    }
}

void api_keep_alive_destroy(api_t *self, call_t *call)
{
    lease_stream_t *stream = call->state;
    if (!stream) {
        return;
    }
    for (size_t i = 0; i < stream->count; i++) {
        api_remove_request(self, stream->items[i].request_id);
    }
    free(stream->items);
    free(stream);
}

static pending_keep_alive_t *find_keep_alive(lease_stream_t *stream, uint64_t request_id)
{
    size_t low = 0;
    size_t high = stream->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (stream->items[middle].request_id < request_id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    assert(low < stream->count);
    assert(stream->items[low].request_id == request_id);
    return &stream->items[low];
}

static void send_answered(api_t *self, call_t *call)
{
    lease_stream_t *stream = call->state;
    size_t sent = 0;
    while (sent < stream->count && stream->items[sent].answered) {
        send_keep_alive(self, call, &stream->items[sent++]);
    }
    if (sent == 0) {
        return;
    }
    stream->count -= sent;
    stream->overtake_us = 0;
    hold_stream(self, call);
    if (stream->count) {
        memmove(stream->items, stream->items + sent, stream->count * sizeof *stream->items);
        api_set_timeout(self, call, stream->items[0].since_us);
    } else if (call->half_closed) {
        api_finish(self, call, GRPC_OK, "");
    } else {
        api_clear_timeout(self, call);
    }
}

static void on_keep_alive(api_t *self, call_t *call, const msg_lease_answer_t *answer)
{
    lease_stream_t *stream = call->state;
    pending_keep_alive_t *item = find_keep_alive(stream, answer->req_id);
    item->answered = true;
    item->ttl_s = answer->ttl_s;
    if (item->ttl_s > 0) {
        uint64_t due_us =
            self->now_us + earlier((uint64_t)item->ttl_s * HOLD_US_PER_TTL_S, HOLD_MAX_US);
        stream->overtake_us = stream->overtake_us ? earlier(stream->overtake_us, due_us) : due_us;
    }
    send_answered(self, call);
}

void api_keep_alive_half_closed(api_t *self, call_t *call)
{
    const lease_stream_t *stream = call->state;
    if (!stream || stream->count == 0) {
        api_finish(self, call, GRPC_OK, "");
    }
}

/* ---- answers ---- */

static void on_answer(api_t *self, lease_service_t *service, msg_lease_answer_t *answer)
{
    if (answer->req_id == OVERDUE_REQUEST_ID) {
        overdue_on_answer(&service->overdue, self, answer);
        return;
    }
    call_t *call = api_find_request(self, answer->req_id);
    if (!call) {
        return;
    }
    /* etcd's C++ client gives up its lease when its stream ends. A client that requires a leader fails over instead. */
    bool awaits_next = answer->error == API_LEADER_CHANGED && !(call->flags & CALL_REQUIRE_LEADER);
    /* The lease actor cannot tell clients apart, so its refusal may hit one that has asked for little. */
    if (awaits_next || answer->error == API_NO_LEADER || answer->error == API_TOO_MANY_REQUESTS) {
        ask(&service->asks, answer->req_id, answer->op, answer->id);
        service->asks.retry_us = self->now_us + API_LEADER_RETRY_US;
        return;
    }
    if (answer->error) {
        api_fail(self, call, answer->error);
        return;
    }
    api_remove_request(self, answer->req_id);
    if (answer->op == LEASE_OP_KEEPALIVE) {
        on_keep_alive(self, call, answer);
        return;
    }
    call->request_id = 0;
    lease_reply_t *reply = xcalloc(1, sizeof *reply);
    call->state = reply;
    *reply = (lease_reply_t){.ttl_s = answer->ttl_s,
                             .granted_ttl_s = answer->granted_ttl_s,
                             .ids = answer->ids,
                             .id_count = answer->id_count};
    answer->ids = NULL;
    call->is_read_withheld =
        call->is_read_withheld && call->lease.keys; /* the TTL is the leader's */
    api_read_soon(self, call, true);
}

int api_time_to_live_check_read(const api_t *self, const call_t *call, const rights_t *rights,
                                const principal_t *who)
{
    return call->lease.keys
               ? rights_check_lease(rights, who, ACCESS_READ, self->view->reader, call->lease.id)
               : (int)rights_check_authenticated(rights, who);
}

void api_time_to_live_read(api_t *self, call_t *call)
{
    const lease_reply_t *reply = call->state;
    mvcc_response_t *fields = mvcc_response_new();
    buf_t *out = mvcc_response_literal(fields);
    buf_field_u64(out, PB_LEASE_TIME_TO_LIVE_RESPONSE_ID, (uint64_t)call->lease.id);
    buf_field_u64(out, PB_LEASE_TIME_TO_LIVE_RESPONSE_TTL, (uint64_t)reply->ttl_s);
    buf_field_u64(out, PB_LEASE_TIME_TO_LIVE_RESPONSE_GRANTED_TTL, (uint64_t)reply->granted_ttl_s);
    if (call->lease.keys && reply->ttl_s >= 0) {
        mvcc_response_add_lease_keys(fields, PB_LEASE_TIME_TO_LIVE_RESPONSE_KEYS, call->lease.id);
    }
    api_respond(self, call, &fields, self->view, RESPOND_FEW_KEYS);
}

int api_leases_check_read(const api_t *self, const call_t *call, const rights_t *rights,
                          const principal_t *who)
{
    (void)call;
    return rights_check_all_leases(rights, who, ACCESS_READ, self->view->reader);
}

void api_leases_read(api_t *self, call_t *call)
{
    const lease_reply_t *reply = call->state;
    buf_t out = {0};
    header_append(&self->header, &out, self->view->head.revision, self->role.term);
    for (size_t i = 0; i < reply->id_count; i++) {
        uint64_t id = (uint64_t)reply->ids[i];
        buf_field_header(&out, PB_LEASE_LEASES_RESPONSE_LEASES, id ? 1 + varint_size(id) : 0);
        buf_field_u64(&out, PB_LEASE_STATUS_ID, id);
    }
    api_answer_buf(self, call, &out);
}

/* ---- the service ---- */

static bool on_message(api_t *self, void *state, msg_t *msg)
{
    if (msg->kind != MSG_LEASE_ANSWER) {
        return false;
    }
    on_answer(self, state, &msg->u.lease_answer);
    return true;
}

static void on_event(api_t *self, void *state, api_event_t event)
{
    lease_service_t *service = state;
    overdue_on_event(&service->overdue, self, event);
}

static void before_flush(api_t *self, void *state)
{
    lease_service_t *service = state;
    overdue_run(&service->overdue, self);
}

static void init(api_t *self, void *state)
{
    lease_service_t *service = state;
    service->prng.state = self->cfg.seed;
}

static void destroy(api_t *self, void *state)
{
    (void)self;
    lease_service_t *service = state;
    free(service->asks.items);
    free(service->unchecked.items);
}

const api_service_t api_lease_service = {.state_size = sizeof(lease_service_t),
                                         .init = init,
                                         .message = on_message,
                                         .event = on_event,
                                         .before_flush = before_flush,
                                         .end_turn = flush,
                                         .deadline = deadline,
                                         .destroy = destroy};
