/* A grant needs memory for twice the request: its buffer, which is allocated at once, and the copy that decoding or the
 * log entry makes, which is reserved. A connection without any grant waits in a queue. The others ask again when one of
 * theirs ends.
 *
 * The queue is fair to connections, not to users. While authentication is enabled, each user may therefore have a few
 * priority grants, which skip it.
 *
 * Clients with neither a key nor a valid token (--allow-password-login) never join the queue, where they could hold up
 * everyone. They share the priority grants of one user, because their token may come from a login that this member is
 * about to apply. Without one, they are told to log in. */
#include "actors/gateway/grpc/intake.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/id_map.h"
#include "actors/gateway/grpc/conn.h"
#include "base/containers/hash.h"
#include "base/memory/memory_shares.h"
#include "base/memory/tally.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/http/exchange_transport.h"

enum {
    /* Flow control, whatever the budget: above this, each connection sends one large request at a time. */
    WINDOW_BYTES = 32 << 20,
    TALLY_STEP_BYTES = 64 << 10,
    PRIORITY_GRANTS = 16,
    PRIORITY_GRANTS_PER_USER = 4,
    PRIORITY_BYTES_PER_USER = 4 << 20,
    /* A request up to this size skips the queue if it fits. */
    OVERTAKING_BYTES_MAX = 256 << 10,
    /* Larger requests leave SHARE_REQUEST_HEADROOM free until the queue has stood still for QUEUE_STALL_US. Other work
     * then finds memory beside a flood of them, and so does a still larger request at another gateway. */
    QUEUE_STALL_US = 100000,
    /* If the queue stands still for longer than a stalled sender can keep its grant, waiting does not help. */
    QUEUE_TIMEOUT_US = 2 * LIMIT_REQUEST_US,
    UNKNOWN_LENGTH_BYTES = 2 << 20 /* assumed for a body without Content-Length */
};

typedef struct {
    const conn_t *conn; /* NULL = unused */
    uint64_t user;      /* a hash of the name */
    size_t bytes;
} priority_grant_t;

struct intake {
    calls_t *calls;
    memory_budget_t *memory;
    metrics_t *metrics;
    size_t charged_bytes, granted_bytes;
    tally_t reserved;
    priority_grant_t priority[PRIORITY_GRANTS];
    TAILQ_HEAD(, conn) queue;
    uint64_t moved_us;  /* when it formed, or its first connection last got a grant */
    uint64_t retry_us;  /* when that connection asks again */
    id_map_t resumable; /* connections that wait for the request core, by their id */
};

intake_t *intake_new(calls_t *calls)
{
    intake_t *self = xcalloc(1, sizeof *self);
    self->calls = calls;
    TAILQ_INIT(&self->queue);
    return self;
}

void intake_set_budget(intake_t *self, memory_budget_t *memory, metrics_t *metrics)
{
    self->memory = memory;
    self->metrics = metrics;
    self->reserved.total = memory ? &memory->reserved : NULL;
}

void intake_destroy(intake_t **self_p)
{
    intake_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        id_map_deinit(&self->resumable);
        free(self);
    }
}

/* ---- the queue ---- */

static void wake_first(const intake_t *self)
{
    if (TAILQ_FIRST(&self->queue)) {
        calls_mark_dirty(self->calls, TAILQ_FIRST(&self->queue));
    }
}

static void join_queue(intake_t *self, conn_t *conn, uint64_t now_us)
{
    if (TAILQ_EMPTY(&self->queue)) {
        self->moved_us = now_us;
    }
    conn->intake.is_queued = true;
    TAILQ_INSERT_TAIL(&self->queue, conn, intake.link);
}

static void leave_queue(intake_t *self, conn_t *conn)
{
    intake_share_t *share = &conn->intake;
    if (!share->is_queued) {
        return;
    }
    share->is_queued = false;
    bool was_first = TAILQ_FIRST(&self->queue) == conn;
    TAILQ_REMOVE(&self->queue, conn, intake.link);
    if (was_first) {
        wake_first(self);
    }
}

/* ---- grants ---- */

static void add_grant(intake_t *self, conn_t *conn, size_t bytes, uint64_t now_us)
{
    intake_share_t *share = &conn->intake;
    if (TAILQ_FIRST(&self->queue) == conn) {
        self->moved_us = now_us;
    }
    intake_withdraw(self, conn);
    share->granted_bytes += bytes;
    self->granted_bytes += bytes;
    tally_set(&self->reserved, self->granted_bytes, TALLY_STEP_BYTES);
}

static bool has_space(const intake_t *self, const conn_t *conn, size_t bytes, uint64_t now_us)
{
    size_t held = conn->intake.granted_bytes;
    size_t wanted = 2 * bytes;
    if (held > 0 && self->granted_bytes + 2 * held > WINDOW_BYTES) {
        return false;
    }
    if (bytes > OVERTAKING_BYTES_MAX) {
        if (TAILQ_FIRST(&self->queue) && TAILQ_FIRST(&self->queue) != conn) {
            return false;
        }
        bool is_stalled = TAILQ_FIRST(&self->queue) && self->moved_us + QUEUE_STALL_US <= now_us;
        wanted += is_stalled ? 0 : memory_fraction(self->memory, SHARE_REQUEST_HEADROOM, INT32_MAX);
    }
    return memory_admits(self->memory, 2 * held, wanted);
}

static bool grant_in_turn(intake_t *self, api_t *api, conn_t *conn, size_t bytes, uint64_t now_us)
{
    intake_share_t *share = &conn->intake;
    if (share->awaits_resume) {
        return false;
    }
    if (!api_may_receive(api, conn->id, bytes)) {
        leave_queue(self, conn);
        share->awaits_resume = true;
        id_map_put(&self->resumable, conn->id, conn);
        return false;
    }
    bool is_granted = has_space(self, conn, bytes, now_us);
    if (is_granted) {
        add_grant(self, conn, bytes, now_us);
    } else if (share->granted_bytes == 0 && !share->is_queued) {
        join_queue(self, conn, now_us);
    }
    return is_granted;
}

static bool grant_with_priority(intake_t *self, const api_t *api, conn_t *conn, slice_t name,
                                size_t bytes, uint64_t now_us)
{
    uint64_t user = hash_slice(name);
    priority_grant_t *unused = NULL;
    size_t user_count = 0;
    size_t user_bytes = bytes;
    for (size_t i = 0; i < PRIORITY_GRANTS; i++) {
        priority_grant_t *grant = &self->priority[i];
        if (!grant->conn) {
            unused = grant;
        } else if (grant->user == user) {
            user_count++;
            user_bytes += grant->bytes;
        }
    }
    if (!unused || user_count == PRIORITY_GRANTS_PER_USER || user_bytes > PRIORITY_BYTES_PER_USER ||
        !memory_admits(self->memory, user_bytes - bytes, 2 * bytes) ||
        !api_is_user_light(api, name, user_bytes)) {
        return false;
    }
    *unused = (priority_grant_t){.conn = conn, .user = user, .bytes = bytes};
    add_grant(self, conn, bytes, now_us);
    return true;
}

bool intake_grant(intake_t *self, api_t *api, conn_t *conn, intake_request_t request,
                  uint64_t now_us)
{
    conn->intake.refusal =
        request.common_name ? API_NONE : api_check_client(api, request.token, NULL, now_us);
    if (conn->intake.refusal) {
        return grant_with_priority(self, api, conn, slice_str(""), request.bytes, now_us);
    }
    if (grant_in_turn(self, api, conn, request.bytes, now_us)) {
        return true;
    }
    buf_t name = {0};
    bool is_granted =
        api_find_user(api, request.token, request.common_name, now_us, &name) == API_NONE &&
        name.len > 0 &&
        grant_with_priority(self, api, conn, buf_slice(&name), request.bytes, now_us);
    buf_deinit(&name);
    return is_granted;
}

static bool can_ever_fit(const intake_t *self, size_t wanted)
{
    return wanted <= memory_fraction(self->memory, SHARE_INCOMING_REQUEST, SIZE_MAX);
}

api_error_t intake_refuse(intake_t *self, size_t wanted)
{
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    return can_ever_fit(self, wanted) ? API_TOO_MANY_REQUESTS : API_REQUEST_EXCEEDS_MEMORY;
}

api_error_t intake_check_wait(intake_t *self, const conn_t *conn, size_t bytes, uint64_t now_us)
{
    if (conn->intake.refusal) {
        return conn->intake.refusal;
    }
    bool is_late = TAILQ_FIRST(&self->queue) == conn && self->moved_us + QUEUE_TIMEOUT_US <= now_us;
    return is_late || !can_ever_fit(self, 2 * bytes) ? intake_refuse(self, 2 * bytes) : API_NONE;
}

void intake_withdraw(intake_t *self, conn_t *conn)
{
    leave_queue(self, conn);
    if (conn->intake.awaits_resume) {
        conn->intake.awaits_resume = false;
        id_map_remove(&self->resumable, conn->id);
    }
}

void intake_release(intake_t *self, conn_t *conn, size_t bytes)
{
    intake_share_t *share = &conn->intake;
    assert(bytes <= share->granted_bytes);
    share->granted_bytes -= bytes;
    self->granted_bytes -= bytes;
    tally_set(&self->reserved, self->granted_bytes, TALLY_STEP_BYTES);
    /* A connection's grants of the same size are interchangeable. */
    for (size_t i = 0; i < PRIORITY_GRANTS; i++) {
        if (self->priority[i].conn == conn && self->priority[i].bytes == bytes) {
            self->priority[i].conn = NULL;
            break;
        }
    }
    wake_first(self);
}

uint64_t intake_deadline(const intake_t *self)
{
    return TAILQ_FIRST(&self->queue) ? self->retry_us : DEADLINE_NONE;
}

void intake_turn(intake_t *self, uint64_t now_us)
{
    if (intake_deadline(self) <= now_us) {
        self->retry_us = now_us + MEMORY_RETRY_US;
        wake_first(self);
    }
}

void intake_resume(intake_t *self, uint64_t connection)
{
    conn_t *conn = id_map_get(&self->resumable, connection);
    if (conn) {
        intake_withdraw(self, conn);
        calls_mark_dirty(self->calls, conn);
    }
}

/* The body of a stream holds many requests, so its length says nothing once the response has started. */
size_t intake_exchange_bytes(const exchange_t *x)
{
    if (!exchange_wants_body(x)) {
        return 0;
    }
    if (x->body_bytes > 0 && !x->status) {
        return x->body_bytes > INTAKE_SMALL_BYTES ? (size_t)x->body_bytes : 0;
    }
    return exchange_body(x).len > INTAKE_SMALL_BYTES ? UNKNOWN_LENGTH_BYTES : 0;
}

void intake_fail_exchange(exchange_t *x, api_error_t error)
{
    bool is_temporary = error == API_TOO_MANY_REQUESTS || error == API_NOT_SECURED;
    int status = is_temporary ? 503 : error == API_REQUEST_EXCEEDS_MEMORY ? 413 : 401;
    exchange_fail(x, status, api_error_text(error));
}

/* ---- bytes without a grant ---- */

/* A light connection is never refused here, because its bytes may be a keepalive or a health check. */
bool intake_admits(intake_t *self, const conn_t *conn, size_t bytes)
{
    size_t held = conn->intake.charged_bytes;
    if (held + bytes <= MEMORY_LIGHT_BYTES || memory_admits(self->memory, held, bytes)) {
        return true;
    }
    (void)intake_refuse(self, bytes);
    return false;
}

void intake_charge(intake_t *self, conn_t *conn, size_t *charged_p, size_t bytes)
{
    assert(*charged_p <= conn->intake.charged_bytes);
    conn->intake.charged_bytes = conn->intake.charged_bytes - *charged_p + bytes;
    self->charged_bytes = self->charged_bytes - *charged_p + bytes;
    *charged_p = bytes;
}

size_t intake_held_bytes(const intake_t *self)
{
    return self->charged_bytes + self->granted_bytes;
}

size_t intake_charged_bytes(const intake_t *self)
{
    return self->charged_bytes;
}

void intake_note_call(conn_t *conn, method_t method)
{
    conn->intake.has_leases |= method == METHOD_LEASE_GRANT || method == METHOD_LEASE_KEEP_ALIVE;
}

/* Waiting requests may take only a small part of the free memory, because their grants need the rest. */
bool intake_must_pause(const intake_t *self, const conn_t *conn)
{
    enum { ROOM_DIVISOR = 16 };
    const intake_share_t *share = &conn->intake;
    return (share->is_queued || share->awaits_resume) && share->granted_bytes == 0 &&
           share->charged_bytes > INTAKE_SMALL_BYTES && !share->has_leases &&
           (self->charged_bytes > WINDOW_BYTES ||
            self->charged_bytes > memory_room(self->memory) / ROOM_DIVISOR);
}

/* What is read with the start of a large request stays in memory while that request waits. */
size_t intake_read_bytes(const intake_t *self, const conn_t *conn)
{
    bool may_wait =
        TAILQ_FIRST(&self->queue) || self->resumable.count > 0 || memory_is_tight(self->memory);
    bool has_grant = conn && conn->intake.granted_bytes > 0;
    return may_wait && !has_grant ? INTAKE_SMALL_BYTES : LIMIT_READ_BYTES;
}
