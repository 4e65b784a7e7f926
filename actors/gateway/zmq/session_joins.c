/* Joins the parts of a response for a client that does not accept PART messages.
 *
 * The request core produces parts only as fast as api_call_sent reports them, so a response waits for memory simply by
 * not being reported. A large response holds its memory from its allocation until it has left the member. Each session
 * has at most one, and sessions get theirs in order of arrival. */
#include "actors/gateway/zmq/sessions_private.h"

#include <assert.h>
#include <stdlib.h>

#include "base/memory/memory_shares.h"
#include "base/memory/tally.h"
#include "base/xalloc.h"

enum {
    /* Smaller responses, such as any single value by default, are bounded by the windows and never wait for others. */
    LARGE_BYTES = 2 << 20,
    /* A client that has not taken its response after this time no longer delays other clients. */
    STALLED_US = 500 * 1000,
    /* After this time it may also lose its session. With the default heartbeat, it would consider the member dead. */
    EVICT_US = 3 * 1000 * 1000,
    /* Nothing signals that a socket has been drained, so the sessions poll while a response waits. */
    POLL_US = 10 * 1000
};

struct session_join {
    size_t len, offset;
    uint64_t waits_since_us;
    bytes_t *message; /* NULL while it waits for memory */
    uint8_t *data;
    tally_t copies; /* reserves the memory for its encrypted copy */
    fifo_t early;   /* bytes_t *: the parts that have arrived meanwhile */
};

/* ---- the memory of large responses ---- */

static bool is_unsent(const sessions_t *self, const session_t *session)
{
    const sessions_transport_t *transport = &self->transport;
    return transport->unsent &&
           transport->unsent(transport->context, bytes_slice(session->route)) > LARGE_BYTES;
}

/* A client need not acknowledge promptly, so a response also counts as gone once it has been written. */
static bool has_left(const sessions_t *self, const session_t *session)
{
    if (!session->large.end) {
        return false;
    }
    return session->acknowledged >= session->large.end || !is_unsent(self, session);
}

void session_drop_large(sessions_t *self, session_t *session)
{
    if (session->large.end && is_unsent(self, session)) {
        self->transport.close(self->transport.context, bytes_slice(session->route));
    }
    session->large = (session_large_t){0};
}

typedef struct {
    size_t active, stalled; /* bytes */
    session_t *largest_stalled;
} large_usage_t;

static large_usage_t measure_usage(sessions_t *self)
{
    large_usage_t usage = {0};
    for (size_t i = 0; i < self->count; i++) {
        session_t *session = self->list[i];
        session_large_t *large = &session->large;
        if (has_left(self, session)) {
            *large = (session_large_t){0};
        } else if (!large->queued_us || self->now_us < large->queued_us + STALLED_US) {
            usage.active += large->bytes;
        } else {
            usage.stalled += large->bytes;
            if (!usage.largest_stalled || large->bytes > usage.largest_stalled->large.bytes) {
                usage.largest_stalled = session;
            }
        }
    }
    return usage;
}

/* ---- one response ---- */

static void append(session_join_t *join, bytes_t **part_p)
{
    slice_t part = bytes_slice(*part_p);
    assert(part.len <= join->len - join->offset);
    if (part.len > 0) {
        memcpy(join->data + join->offset, part.data, part.len);
    }
    join->offset += part.len;
    bytes_unref(part_p);
}

static void allocate(session_join_t *join)
{
    join->message = bytes_alloc(join->len, &join->data);
    for (bytes_t **part = NULL; (part = fifo_front(&join->early)); fifo_pop(&join->early)) {
        append(join, part);
    }
}

static void destroy(session_join_t **join_p)
{
    session_join_t *join = *join_p;
    *join_p = NULL;
    if (join) {
        for (bytes_t **part = NULL; (part = fifo_front(&join->early)); fifo_pop(&join->early)) {
            bytes_unref(part);
        }
        fifo_deinit(&join->early);
        tally_set(&join->copies, 0, 1);
        bytes_unref(&join->message);
        free(join);
    }
}

void session_join_begin(sessions_t *self, session_call_t *call, uint64_t id, size_t len)
{
    assert(!call->join);
    call->join = xcalloc(1, sizeof *call->join);
    call->join->len = len;
    call->join->waits_since_us = self->now_us;
    fifo_init(&call->join->early, sizeof(bytes_t *));
    if (!call->is_in_joins) {
        call->is_in_joins = true;
        *(uint64_t *)fifo_push(&self->joins) = id;
    }
    self->touched = true;
}

bytes_t *session_join_add(sessions_t *self, session_call_t *call, bytes_t **part_p)
{
    session_join_t *join = call->join;
    call->unreported += bytes_len(*part_p);
    self->touched = true;
    if (join->message) {
        append(join, part_p);
    } else {
        *(bytes_t **)fifo_push(&join->early) = bytes_take(part_p);
    }
    if (call->parts_left > 0) {
        return NULL;
    }
    if (!join->message) { /* the parts already occupy as much memory */
        allocate(join);
    }
    bytes_t *message = bytes_take(&join->message);
    destroy(&call->join);
    return message;
}

void session_join_drop(session_call_t *call)
{
    session_large_t *large = &call->session->large;
    const bytes_t *message = call->join ? call->join->message : call->answer;
    if (message && message == large->message) {
        *large = (session_large_t){0};
    }
    destroy(&call->join);
}

/* ---- scheduling ---- */

typedef struct {
    large_usage_t usage;
    bool is_measured;
    bool is_blocked;   /* a large response waits for other sessions, so later ones wait too */
    bool is_exhausted; /* it waits for stalled sessions */
} join_round_t;

/* With CURVE, a response and its encrypted copy exist together for a moment. */
static size_t cost_of(const sessions_t *self, size_t len)
{
    return self->log.user ? 2 * len : len;
}

/* Large responses count as one client of the budget. Caches do not shrink for a waiter, so a response that runs alone
 * may extend into the zone for light clients. */
static bool reserve(sessions_t *self, join_round_t *round, const session_t *session, size_t len)
{
    if (!round->is_measured) {
        round->is_measured = true;
        round->usage = measure_usage(self);
    }
    large_usage_t *usage = &round->usage;
    if (round->is_blocked || session->large.bytes) {
        return false;
    }
    size_t held = usage->active + usage->stalled;
    size_t wanted = cost_of(self, len);
    wanted -= held ? 0 : memory_fraction(self->cfg.memory, SHARE_JOINED_OVERDRAFT, wanted / 3);
    round->is_blocked =
        !memory_admits(self->cfg.memory, usage->active + usage->stalled / 4, wanted);
    round->is_exhausted = round->is_blocked && usage->stalled && !usage->active;
    usage->active += round->is_blocked ? 0 : len;
    return !round->is_blocked;
}

/* Returns false if the response can never fit, or has waited too long for memory. */
static bool try_allocate(sessions_t *self, join_round_t *round, session_call_t *call)
{
    session_t *session = call->session;
    session_join_t *join = call->join;
    bool is_large = join->len > LARGE_BYTES;
    if (cost_of(self, join->len) / 2 >
        memory_fraction(self->cfg.memory, SHARE_JOINED_RESPONSE, SIZE_MAX)) {
        return false;
    }
    if (!session_has_window(self, session) ||
        (is_large ? round->is_blocked : session->joining_bytes >= session_window(self))) {
        join->waits_since_us = self->now_us;
        return true;
    }
    size_t held =
        session->joining_bytes + (join->len > MEMORY_LIGHT_BYTES ? self->outstanding_total / 8 : 0);
    if (is_large ? !reserve(self, round, session, join->len)
                 : !memory_admits(self->cfg.memory, held, 2 * join->len)) {
        uint64_t since_us = is_large || join->waits_since_us > self->joins_advanced_us
                                ? join->waits_since_us
                                : self->joins_advanced_us;
        return session->large.bytes || self->now_us < since_us + ZMTP_MEMORY_WAIT_US;
    }
    allocate(join);
    self->joins_advanced_us = self->now_us;
    if (is_large) {
        session->large = (session_large_t){.bytes = join->len, .message = join->message};
        join->copies.total = self->cfg.memory ? &self->cfg.memory->reserved : NULL;
        tally_set(&join->copies, cost_of(self, join->len) - join->len, 1);
    } else {
        call->joining_bytes = join->len;
        session->joining_bytes += join->len;
    }
    return true;
}

/* A write has been applied by this time, so its error must not invite a retry. */
static void give_up(sessions_t *self, const session_call_t *call, uint64_t id)
{
    bool may_have_written = call->method == METHOD_PUT || call->method == METHOD_DELETE_RANGE ||
                            call->method == METHOD_TXN;
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    session_end_call(self, id, may_have_written ? GRPC_UNKNOWN : GRPC_RESOURCE_EXHAUSTED,
                     "quoral: the request was executed, but the member has no memory for its whole "
                     "response: set accepts_parts, or request less");
}

/* Returns false once the call needs no more attention. */
static bool advance(sessions_t *self, join_round_t *round, uint64_t id)
{
    session_call_t *call = session_call_find(self, id);
    if (call && call->join && !call->join->message && !try_allocate(self, round, call)) {
        give_up(self, call, id);
        return false;
    }
    if (call && call->unreported &&
        (call->join ? call->join->message != NULL : session_has_window(self, call->session))) {
        size_t bytes = call->unreported;
        call->unreported = 0;
        api_call_sent(self->api, id, bytes);
        call = session_call_find(self, id);
    }
    if (call) {
        call->is_in_joins = call->join || call->unreported;
    }
    return call && call->is_in_joins;
}

void session_joins_advance(sessions_t *self)
{
    join_round_t round = {0};
    size_t count = self->joins.count;
    for (size_t i = 0; i < count; i++) {
        uint64_t id = *(const uint64_t *)fifo_front(&self->joins);
        fifo_pop(&self->joins);
        if (advance(self, &round, id)) {
            *(uint64_t *)fifo_push(&self->joins) = id;
        }
    }
    /* The oldest holder may be a modest client on a slow link, so the largest one is evicted. */
    session_t *stalled = round.usage.largest_stalled;
    if (round.is_exhausted && self->now_us >= stalled->large.queued_us + EVICT_US) {
        metrics_add(self->metrics, METRIC_NATIVE_LOST, 1);
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        session_end(self, stalled);
    }
}

uint64_t session_joins_deadline(const sessions_t *self)
{
    return self->joins.count ? self->now_us + POLL_US : DEADLINE_NONE;
}
