/* A connection's grants may add up to half of what is free (Choudhury and Hahne's dynamic threshold). One connection
 * can therefore hold a third of GRANTED_BYTES, many connections get equal shares, and space is always left for a
 * smaller request. A connection without any grant waits in a queue. The others ask again when one of theirs ends.
 *
 * The queue is fair to connections, not to users. While authentication is enabled, each user may therefore have a few
 * priority grants, which skip it.
 *
 * Slow senders can hold their grants for minutes. When the queue stands still and little arrives, a new epoch begins,
 * and the grants of earlier epochs no longer count against GRANTED_BYTES.
 *
 * The gateways that have grants divide GRANTED_BYTES equally, so a connection only waits for grants of its own gateway,
 * unless its request is larger than that gateway's part. The other budgets count the bytes of all gateways. */
#include "actors/gateway/grpc/intake.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/id_map.h"
#include "actors/gateway/grpc/conn.h"
#include "base/deadline.h"
#include "base/hash.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/http/exchange_transport.h"

enum {
    GRANTED_BYTES = 32 << 20,
    /* A larger request, such as a restore, needs no more free space than one of this size. */
    COMPARED_BYTES_MAX = GRANTED_BYTES / 8,
    TALLY_STEP_BYTES = 64 << 10,
    PRIORITY_GRANTS = 16,
    PRIORITY_GRANTS_PER_USER = 4,
    /* A request up to this size skips the queue if it fits. */
    OVERTAKING_BYTES_MAX = 256 << 10,
    /* The senders are slow if the queue has not moved for this long, and less than SLOW_BYTES has arrived. */
    QUEUE_STALL_US = 100000,
    SLOW_BYTES = 1 << 20,
    /* Between overdrafts (see fits_member) that grant more than the request core would accept at once. */
    OVERDRAFT_US = 2000000,
    EARLIER_BYTES_MAX = LIMIT_RECEIVING_BYTES / 2 - GRANTED_BYTES, /* granted in earlier epochs */
    /* What a paused connection can hold: one frame, one more read, and a buffered TLS record. */
    UNGRANTED_BYTES = 3 * INTAKE_SMALL_BYTES,
    PAUSE_BYTES = 32 << 20,        /* charged: see intake_must_pause() */
    UNKNOWN_LENGTH_BYTES = 2 << 20 /* assumed for a body without Content-Length */
};

typedef struct {
    const conn_t *conn; /* NULL = unused */
    uint64_t user;      /* a hash of the name */
    size_t bytes;
} priority_grant_t;

struct intake {
    calls_t *calls;
    size_t charged_bytes, granted_bytes;
    size_t recent_bytes; /* of granted_bytes, those that were granted in this epoch */
    uint64_t epoch;
    priority_grant_t priority[PRIORITY_GRANTS];
    conn_t *first, *last;  /* the queue */
    uint64_t queue_due_us; /* when it counts as stalled */
    size_t arrived_bytes;  /* since queue_due_us was set */
    id_map_t resumable;    /* connections that wait for the request core, by their id */
    tally_t charged_tally, granted_tally;
    tally_t receiver_tally; /* 1 while this gateway has grants */
    siblings_t *siblings;   /* NULL = there are no other gateways */
};

intake_t *intake_new(calls_t *calls)
{
    intake_t *self = xcalloc(1, sizeof *self);
    self->calls = calls;
    return self;
}

void intake_share_limits(intake_t *self, siblings_t *siblings)
{
    self->siblings = siblings;
    self->charged_tally.total = &siblings->charged_bytes;
    self->granted_tally.total = &siblings->granted_bytes;
    self->receiver_tally.total = &siblings->receivers;
}

void intake_publish(intake_t *self)
{
    tally_set(&self->granted_tally, self->granted_bytes, TALLY_STEP_BYTES);
    tally_set(&self->receiver_tally, self->granted_bytes > 0, 1);
}

static void count_charged(intake_t *self, size_t bytes)
{
    self->charged_bytes = bytes;
    tally_set(&self->charged_tally, bytes, TALLY_STEP_BYTES);
}

static size_t all_charged_bytes(const intake_t *self)
{
    return self->charged_bytes + tally_others(&self->charged_tally);
}

static size_t grant_budget(const intake_t *self)
{
    return GRANTED_BYTES / (1 + tally_others(&self->receiver_tally));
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
    if (self->first) {
        calls_mark_dirty(self->calls, self->first);
    }
}

static void restart_stall_timer(intake_t *self, uint64_t now_us)
{
    self->queue_due_us = now_us + QUEUE_STALL_US;
    self->arrived_bytes = 0;
}

static void join_queue(intake_t *self, conn_t *conn, uint64_t now_us)
{
    if (!self->first) {
        restart_stall_timer(self, now_us);
    }
    conn->intake.is_queued = true;
    conn->intake.prev = self->last;
    conn->intake.next = NULL;
    *(self->last ? &self->last->intake.next : &self->first) = conn;
    self->last = conn;
}

static void leave_queue(intake_t *self, conn_t *conn)
{
    intake_share_t *share = &conn->intake;
    if (!share->is_queued) {
        return;
    }
    share->is_queued = false;
    *(share->prev ? &share->prev->intake.next : &self->first) = share->next;
    *(share->next ? &share->next->intake.prev : &self->last) = share->prev;
    if (!share->prev) {
        wake_first(self);
    }
}

/* ---- grants ---- */

/* One huge request, such as a restore, must not stop the queue either, however fast it arrives. */
static void handle_stall(intake_t *self, uint64_t now_us)
{
    bool is_blocked = self->arrived_bytes < SLOW_BYTES || self->recent_bytes >= grant_budget(self);
    if (is_blocked &&
        self->granted_bytes + tally_others(&self->granted_tally) <= EARLIER_BYTES_MAX) {
        self->epoch++;
        self->recent_bytes = 0;
    }
    restart_stall_timer(self, now_us);
}

static void update_epoch(const intake_t *self, intake_share_t *share)
{
    share->recent_bytes = share->epoch == self->epoch ? share->recent_bytes : 0;
    share->epoch = self->epoch;
}

static void add_grant(intake_t *self, conn_t *conn, size_t bytes, uint64_t now_us)
{
    intake_share_t *share = &conn->intake;
    if (self->first == conn) {
        restart_stall_timer(self, now_us);
    }
    intake_withdraw(self, conn);
    update_epoch(self, share);
    share->granted_bytes += bytes;
    share->recent_bytes += bytes;
    self->granted_bytes += bytes;
    intake_publish(self);
    self->recent_bytes += bytes;
}

static bool has_space(const intake_t *self, const conn_t *conn, size_t bytes)
{
    bool is_first = self->first == conn;
    size_t budget = grant_budget(self);
    size_t compared_max = budget / (GRANTED_BYTES / COMPARED_BYTES_MAX);
    size_t compared_bytes = bytes < compared_max ? bytes : compared_max;
    return (is_first || !self->first || bytes <= OVERTAKING_BYTES_MAX) &&
           self->recent_bytes + 2 * (conn->intake.granted_bytes + compared_bytes) <= budget;
}

/* Without this check, every gateway could receive a huge request at once, and most would then be refused as too many
 * writes. When queues have stalled, one such request at a time may overdraw the budget, as in a new epoch. */
static bool fits_member(intake_t *self, size_t bytes, bool is_stalled, uint64_t now_us)
{
    size_t others_bytes = tally_others(&self->granted_tally);
    if (others_bytes == 0 || bytes <= grant_budget(self) ||
        others_bytes + self->recent_bytes + bytes <= GRANTED_BYTES) {
        return true;
    }
    size_t all_bytes = others_bytes + self->granted_bytes;
    uint64_t last_us = self->siblings->last_overdraft_us;
    uint64_t pause_us = all_bytes + bytes <= LIMIT_INFLIGHT_BYTES ? QUEUE_STALL_US : OVERDRAFT_US;
    return is_stalled && now_us >= last_us + pause_us && all_bytes <= EARLIER_BYTES_MAX &&
           atomic_compare_exchange_strong(&self->siblings->last_overdraft_us, &last_us, now_us);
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
    bool is_stalled = self->first == conn && self->queue_due_us <= now_us;
    if (is_stalled) {
        handle_stall(self, now_us);
    }
    bool is_granted = has_space(self, conn, bytes) && fits_member(self, bytes, is_stalled, now_us);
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
    if (!unused || user_count == PRIORITY_GRANTS_PER_USER || user_bytes > COMPARED_BYTES_MAX ||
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
    update_epoch(self, share);
    size_t recent_bytes = bytes < share->recent_bytes ? bytes : share->recent_bytes;
    share->granted_bytes -= bytes;
    share->recent_bytes -= recent_bytes;
    self->granted_bytes -= bytes;
    self->recent_bytes -= recent_bytes;
    /* A connection's grants of the same size are interchangeable. */
    for (size_t i = 0; i < PRIORITY_GRANTS; i++) {
        if (self->priority[i].conn == conn && self->priority[i].bytes == bytes) {
            self->priority[i].conn = NULL;
            break;
        }
    }
    wake_first(self);
}

uint64_t intake_deadline(const intake_t *self, const conn_t *conn)
{
    return self->first == conn ? self->queue_due_us : DEADLINE_NONE;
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

/* ---- bytes that have arrived ---- */

/* A connection that stays within its grants is never refused, whatever the others hold. */
bool intake_charge(intake_t *self, conn_t *conn, size_t bytes)
{
    size_t own_bytes = conn->intake.charged_bytes + bytes;
    if (own_bytes > conn->intake.granted_bytes + UNGRANTED_BYTES &&
        !conn_may_hold(own_bytes, all_charged_bytes(self) + bytes, LIMIT_RECEIVING_BYTES)) {
        return false;
    }
    self->arrived_bytes += bytes;
    conn->intake.charged_bytes += bytes;
    count_charged(self, self->charged_bytes + bytes);
    return true;
}

void intake_refund(intake_t *self, conn_t *conn, size_t bytes)
{
    assert(bytes <= conn->intake.charged_bytes);
    conn->intake.charged_bytes -= bytes;
    count_charged(self, self->charged_bytes - bytes);
}

size_t intake_charged_bytes(const intake_t *self)
{
    return self->charged_bytes;
}

void intake_note_call(conn_t *conn, method_t method)
{
    conn->intake.has_leases |= method == METHOD_LEASE_GRANT || method == METHOD_LEASE_KEEP_ALIVE;
}

bool intake_must_pause(const intake_t *self, const conn_t *conn)
{
    const intake_share_t *share = &conn->intake;
    return all_charged_bytes(self) > PAUSE_BYTES && (share->is_queued || share->awaits_resume) &&
           share->granted_bytes == 0 && share->charged_bytes > INTAKE_SMALL_BYTES &&
           !share->has_leases;
}

/* What is read with the start of a large request stays in memory while that request waits. */
size_t intake_read_bytes(const intake_t *self, const conn_t *conn)
{
    bool has_waiters = self->first || self->resumable.count > 0;
    bool has_grant = conn && conn->intake.granted_bytes > 0;
    return has_waiters && !has_grant ? INTAKE_SMALL_BYTES : LIMIT_READ_BYTES;
}
