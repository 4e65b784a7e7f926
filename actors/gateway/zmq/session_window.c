#include "actors/gateway/zmq/sessions_private.h"

#include <assert.h>

#include "base/memory/memory_shares.h"
#include "messages/limits.h"

/* What stands in `replies` remembers whom to tell in the header's octets, which are not known before it is sent. */

/* While all sessions have less than this unacknowledged, parts are produced ahead of the acknowledgements. That
 * keeps a link with a long round trip busy. */
enum { PRODUCE_AHEAD_BYTES = 32 << 20 };

uint64_t session_outstanding(const session_t *session)
{
    uint64_t octets = session->sent - session->acknowledged + session->replies.octets;
    uint64_t exempt = bytes_len(session->replies.largest) + session->parts_bytes;
    return octets > exempt ? octets - exempt : 0;
}

/* The request core does not account for a response once it has returned it whole. So the session starts only as many
 * ranges at a time as would fit its window, judging by the previous ones. */
static bool is_one_read_too_many(const sessions_t *self, const session_t *session,
                                 const session_request_t *request)
{
    const session_call_t *call =
        request->begins && session->reads_open ? session_call_find(self, request->call) : NULL;
    return call && call->method == METHOD_RANGE &&
           session_outstanding(session) + session->reads_open * session->read_octets >=
               session_window(self);
}

void session_read_ended(session_t *session, uint64_t octets)
{
    enum { PARTS = 8 };
    assert(session->reads_open > 0);
    session->reads_open--;
    if (octets > session->read_octets) {
        session->read_octets = octets;
    } else if (octets) {
        session->read_octets -= (session->read_octets - octets) / PARTS;
    }
}

/* All sessions count as one client of the budget. Beyond that, each has an equal share of a part of the free memory. */
uint64_t session_window(const sessions_t *self)
{
    enum { WINDOW_MIN = 8 << 10 };
    if (memory_admits(self->cfg.memory, self->outstanding_total, 0)) {
        return self->cfg.window_octets;
    }
    uint64_t share = WINDOW_MIN + memory_room(self->cfg.memory) / 4 / self->count;
    return share < self->cfg.window_octets ? share : self->cfg.window_octets;
}

bool session_has_window(const sessions_t *self, const session_t *session)
{
    return session_outstanding(session) < session_window(self);
}

/* The window only stops new requests. While memory is scarce, those that the request core has must wait too. */
static void update_backlog(sessions_t *self, session_t *session)
{
    uint64_t window = session_window(self);
    if (session->is_backlogged !=
        (window < self->cfg.window_octets && session_outstanding(session) >= window)) {
        session->is_backlogged = !session->is_backlogged;
        self->touched = true;
        api_set_backlogged(self->api, session->number, session->is_backlogged);
    }
}

void session_probe(sessions_t *self, session_t *session)
{
    update_backlog(self, session);
    uint64_t window = session_window(self);
    if (window < self->cfg.window_octets && session->sent - session->acknowledged >= window &&
        session->probed <= session->acknowledged) {
        session->probed = session->sent;
        session_control(self, session, &(native_header_t){.command = NATIVE_PING}, NULL);
    }
}

bool session_awaits_acknowledgement(const sessions_t *self, const session_t *session)
{
    return !session_has_window(self, session) ||
           session->on_the_way.count >= LIMIT_NATIVE_ON_THE_WAY;
}

bool session_admits(const sessions_t *self, const session_t *session,
                    const session_request_t *request)
{
    return self->is_ready && session_has_window(self, session) &&
           !is_one_read_too_many(self, session, request) &&
           api_may_receive(self->api, session->number, bytes_len(request->body));
}

void session_answer(sessions_t *self, session_t *session, session_out_t out, uint64_t call)
{
    out.header.octets = call;
    session_replies_add(&session->replies, &out, session_is_urgent(self, session, out.header.call));
    self->outstanding_total += native_octets(bytes_len(out.body));
    update_backlog(self, session);
    if (out.body && out.body == session->large.message) {
        session->large.queued_us = self->now_us;
    }
    session_mark_dirty(self, session);
}

void session_cancel_answer(sessions_t *self, session_t *session, uint64_t id)
{
    self->outstanding_total -= session->replies.octets;
    session_replies_cancel(&session->replies, id);
    self->outstanding_total += session->replies.octets;
    session_mark_dirty(self, session);
}

void session_drop_answers(sessions_t *self, session_t *session, uint64_t id)
{
    self->outstanding_total -= session->replies.octets;
    session_replies_drop(&session->replies, id);
    self->outstanding_total += session->replies.octets;
}

static void report_sent(sessions_t *self, uint64_t call, size_t bytes)
{
    if (call && session_call_find(self, call)) {
        self->touched = true;
        api_call_sent(self->api, call, bytes);
    }
}

static void report_part(sessions_t *self, uint64_t id, size_t bytes)
{
    session_call_t *call = session_call_find(self, id);
    if (call) {
        call->unreported -= bytes;
        call->session->parts_bytes -= bytes;
        report_sent(self, id, bytes);
    }
}

/* A client may leave up to NATIVE_PART_BYTES unacknowledged, so a part never waits for those. */
static void on_part_taken(sessions_t *self, session_t *session, uint64_t call, size_t bytes)
{
    if (self->outstanding_total <
            memory_fraction(self->cfg.memory, SHARE_PRODUCED_AHEAD, PRODUCE_AHEAD_BYTES) ||
        session->sent - session->acknowledged <= NATIVE_PART_BYTES) {
        report_part(self, call, bytes);
    } else {
        *(session_sent_t *)fifo_push(&session->unreported) = (session_sent_t){
            .end = session->sent - NATIVE_PART_BYTES, .call = call, .bytes = bytes};
    }
}

static bool take_piece(const sessions_t *self, session_t *session, session_piece_t *piece)
{
    uint64_t in_flight = session->sent - session->acknowledged;
    if (!session->greeted || session->on_the_way.count >= LIMIT_NATIVE_ON_THE_WAY) {
        return false;
    }
    if (session_replies_take_urgent(&session->replies, piece)) {
        return true;
    }
    bool has_room =
        in_flight < self->cfg.window_octets &&
        (!session->accepts_parts || native_pace_allows(&session->pace, in_flight, self->now_us));
    return has_room && session_replies_take(&session->replies, session->accepts_parts, piece);
}

bool session_take_answer(sessions_t *self, session_t *session, session_out_t *out)
{
    session_piece_t piece;
    uint64_t queued = session->replies.octets;
    if (!take_piece(self, session, &piece)) {
        return false;
    }
    *out = piece.out;
    size_t bytes = piece.whole_bytes;
    uint64_t call = out->header.octets;
    uint64_t octets = native_octets(bytes_len(out->body));
    out->header.octets = session->sent;
    session->sent += octets;
    self->outstanding_total += octets;
    self->outstanding_total -= queued - session->replies.octets;
    if (out->body && out->body == session->large.message) {
        session->large.message = NULL;
        session->large.end = session->sent;
    }
    if (out->is_produced_part) {
        on_part_taken(self, session, call, bytes);
        call = 0;
    }
    /* A stream goes on at once while the window has room, else when this is acknowledged. */
    bool has_room = session->sent - session->acknowledged < session_window(self);
    session_sent_t *sent = fifo_push(&session->on_the_way);
    *sent = (session_sent_t){.end = session->sent, .call = has_room ? 0 : call, .bytes = bytes};
    if (has_room) {
        report_sent(self, call, bytes);
    }
    return true;
}

native_error_t session_acknowledge(sessions_t *self, session_t *session, uint64_t octets)
{
    if (octets == session->acknowledged) {
        return NATIVE_OK;
    }
    if (octets < session->acknowledged || octets > session->sent) {
        return NATIVE_BAD_OCTETS;
    }
    self->outstanding_total -= octets - session->acknowledged;
    native_pace_confirm(&session->pace, octets - session->acknowledged, self->now_us);
    session->acknowledged = octets;
    const session_sent_t *sent = NULL;
    while ((sent = fifo_front(&session->on_the_way)) && sent->end <= octets) {
        session_sent_t taken = *sent;
        fifo_pop(&session->on_the_way);
        report_sent(self, taken.call, taken.bytes);
    }
    while ((sent = fifo_front(&session->unreported)) && sent->end <= octets) {
        session_sent_t taken = *sent;
        fifo_pop(&session->unreported);
        report_part(self, taken.call, taken.bytes);
    }
    if (session->replies.octets || session->is_backlogged) {
        session_mark_dirty(self, session);
    }
    session_release(self, session);
    return NATIVE_OK;
}

static void drop_output(sessions_t *self, session_t *session)
{
    session_out_t *out = NULL;
    while ((out = fifo_front(&session->control))) {
        bytes_unref(&out->body);
        fifo_pop(&session->control);
    }
    self->outstanding_total -= session->replies.octets;
    session_replies_clear(&session->replies);
    if (session->large.queued_us) {
        session_drop_large(self, session);
    }
}

void session_take_all(sessions_t *self, session_t *session)
{
    drop_output(self, session);
    (void)session_acknowledge(self, session, session->sent);
    update_backlog(self, session);
    session_release(self, session);
}

void session_drop_window(sessions_t *self, session_t *session)
{
    drop_output(self, session);
    self->outstanding_total -= session->sent - session->acknowledged;
    while (session->unreported.count) {
        fifo_pop(&session->unreported);
    }
    while (session->on_the_way.count) {
        fifo_pop(&session->on_the_way);
    }
    session->sent = 0;
    session->probed = 0;
    session->acknowledged = 0;
    update_backlog(self, session);
}
