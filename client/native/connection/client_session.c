/* What always holds:
 *
 *   1. A call is in `calls`, waiting or in flight, from client_session_call to just before on_done.
 *   2. It is in flight only while `phase` is UP, and has been handed to the current link exactly once.
 *   3. A write of the program is not sent while a later one is in flight, or once that may have been applied.
 *   4. `received` is what the member has sent in this session, as far as it has arrived. */
#include "client/native/connection/client_session_private.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/connection/client_welcome.h"

#define ROTATION_REASON "reconnecting with the new credential"

enum {
    RETURN_RETRY_US = 100000, /* a busy client postpones its return to a configured endpoint */
    RESPONSE_BYTES_MAX = INT32_MAX, /* protobuf's limit */
};

client_session_t *client_session_new(const client_session_cfg_t *cfg)
{
    client_session_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->hello = cfg->nonce;
    client_failover_init(&self->failover, cfg->endpoints, cfg->endpoints_n, cfg->first,
                         cfg->dial_timeout_us, cfg->nonce);
    client_calls_init(&self->calls);
    client_login_init(&self->login);
    return self;
}

void client_session_destroy(client_session_t **self_p)
{
    client_session_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        client_session_login(self, slice(NULL, 0), LOGIN_ACCEPTED); /* wipes the passwords */
        client_failover_deinit(&self->failover);
        free(self->controls);
        free(self);
    }
}

/* Callers may have several endpoints: a reason says which one it is about. */
static void tell_reason(const client_session_t *self, const char *what, char reason[REASON_BYTES])
{
    int len = snprintf(reason, REASON_BYTES, "%.125s: %.255s", self->failover.url, what);
    const char *foreign = client_failover_foreign_url(&self->failover);
    if (foreign) {
        snprintf(reason + len, REASON_BYTES - (size_t)len,
                 "; the learned endpoint %s belongs to another cluster", foreign);
    }
}

/* The call has been applied, or may yet be. No earlier write of the program may be sent from now on. */
static void note_effect(client_session_t *self, const client_call_t *call)
{
    if (client_call_is_application_write(call) && call->number > self->newest_write) {
        self->newest_write = call->number;
    }
}

/* Ends a call that has been removed from `calls`. */
static void fail(client_session_t *self, client_call_t *call, grpc_code_t code, slice_t text,
                 bool may_have_happened, uint64_t now_us)
{
    if (may_have_happened) {
        note_effect(self, call);
    }
    client_call_fail(call, code, text, may_have_happened, now_us);
}

/* ---- the link ---- */

static void dial(client_session_t *self, uint64_t now_us)
{
    if (!client_failover_next(&self->failover, now_us, &self->phase_until_us)) {
        return;
    }
    self->phase = DIALLING;
    self->link = (client_link_t){.number = ++self->links, .is_learned = self->failover.is_learned};
    self->controls_n = 0;
    self->seen[0] = '\0';
    self->counts.links++;
    client_session_control(self, NATIVE_HELLO, ++self->hello);
}

/* What was sent and not answered: reads wait for the next session, of writes nobody knows. Two passes, because on_done
 * may bring new calls. */
static void abandon_flight(client_session_t *self, uint64_t now_us)
{
    client_call_t *lost = NULL;
    for (client_call_t *call = NULL; (call = client_calls_any_flight(&self->calls));) {
        client_calls_remove(&self->calls, call);
        if (call->is_repeatable) {
            self->counts.repeated++;
            client_calls_wait(&self->calls, call, true);
        } else {
            call->next = lost;
            lost = call;
        }
    }
    while (lost) {
        client_call_t *call = lost;
        lost = call->next;
        self->counts.unknown++;
        fail(self, call, GRPC_UNAVAILABLE,
             slice_str("quoral: the connection was lost before the response arrived"), true,
             now_us);
    }
}

/* Forgets a call of the session's own that is meant only for the current member. */
static void drop_call(client_session_t *self, client_call_t *call)
{
    if (client_call_is_open(call)) {
        client_calls_remove(&self->calls, call);
    }
}

/* The link is of no use. With `stay` the same endpoint is dialled at once, since it did answer. */
static void give_up(client_session_t *self, const char *reason, client_loss_t loss, bool stay,
                    uint64_t now_us)
{
    bool was_up = self->phase == UP;
    /* Users need to know why their own endpoints fail. Learned ones may never be reachable from here. */
    if (was_up || !self->link.is_learned) {
        tell_reason(self, reason, self->reason);
    }
    self->phase = PAUSED;
    self->phase_until_us = now_us;
    self->link = (client_link_t){0};
    self->is_failing_over = false;
    self->rotation = ROTATION_NONE;
    self->refusals = 0;
    self->controls_n = 0;
    self->generation += was_up;
    client_failover_lost(&self->failover, was_up && !self->is_learner ? loss : CLIENT_LOSS_FAILED,
                         stay, now_us);
    drop_call(self, &self->endpoints_call);
    drop_call(self, &self->status_call);
    self->is_renewal_late = false;
    abandon_flight(self, now_us);
    client_session_fail_overtaken(self, now_us);
}

static void lose(client_session_t *self, const char *reason, bool stay, uint64_t now_us)
{
    give_up(self, reason, CLIENT_LOSS_BROKEN, stay, now_us);
}

void client_session_login(client_session_t *self, slice_t request, client_login_outcome_t outcome)
{
    client_login_set(&self->login, &self->calls, request, outcome);
    if (outcome == LOGIN_ACCEPTED) {
        self->ask_endpoints_us = 0;
    }
}

static void welcome(client_session_t *self, slice_t body, uint64_t now_us)
{
    client_welcome_t read;
    if (client_welcome_read(body, &read)) {
        lose(self, "the server's WELCOME message is malformed", false, now_us);
        return;
    }
    /* It may be a machine that has missed a restore, and must not cost the client its locks. */
    if (read.is_unavailable && client_session_is_other_history(self, &read.member)) {
        lose(self, "the server belongs to another cluster, which is unavailable", false, now_us);
        return;
    }
    bool is_expected = self->counts.sessions > 0 || self->cfg.cluster_id == 0 ||
                       self->cfg.cluster_id == read.member.cluster_id;
    if (!is_expected || !client_failover_connected(&self->failover, read.member.cluster_id,
                                                   read.member.member_id, now_us)) {
        lose(self, "the server belongs to another cluster", false, now_us);
        return;
    }
    client_session_note_history(self, &read.member);
    self->phase = UP;
    self->ask_endpoints_us = 0;
    self->is_learner = self->is_member_stopping = false;
    self->member = read.member;
    self->heartbeat_us = read.heartbeat_us;
    self->window = read.window;
    self->upload = (client_upload_t){0};
    self->calls_max =
        read.calls_max < CLIENT_CALLS_FLIGHT_MAX ? read.calls_max : CLIENT_CALLS_FLIGHT_MAX;
    self->received = 0;
    self->acknowledged = 0;
    self->asked_us = now_us;
    self->generation++;
    self->counts.sessions++;
    self->reason[0] = '\0';
    client_login_begin(&self->login, &self->calls);
}

/* A member repeats WELCOME when it stops, and when its cluster gets a history ID after its founding or upgrade. */
static void welcome_again(client_session_t *self, slice_t body, uint64_t now_us)
{
    client_welcome_t read;
    if (client_welcome_read(body, &read) == 0 && client_session_note_history(self, &read.member)) {
        lose(self, "the cluster was replaced", true, now_us);
    } else if (read.is_stopping) {
        self->is_member_stopping = true;
        client_session_redial(self, now_us);
    }
}

/* ---- what comes ---- */

static void on_done(client_session_t *self, const native_message_t *message, uint64_t now_us)
{
    client_call_t *call = client_calls_find(&self->calls, message->header.call);
    if (!call) {
        return; /* it was given up */
    }
    grpc_code_t code = (grpc_code_t)message->header.argument;
    client_calls_remove(&self->calls, call);
    if (client_session_resend_if_unsent(self, call, code, message->body, now_us)) {
        return;
    }
    /* Caches call at the start of each session, so counting their refusals would reconnect without a pause. */
    self->refusals = code == GRPC_UNAVAILABLE ? self->refusals + !call->is_for_cache : 0;
    if (code == GRPC_DEADLINE_EXCEEDED) {
        client_session_check_leader(self, call, now_us);
    }
    uint64_t again_us = now_us + client_call_backoff_us(call);
    if (client_session_rotate_if_refused(self, code, message->body, now_us)) {
        if (call->on_message && !call->is_repeatable) { /* its owner knows where to resume */
            client_call_fail(call, GRPC_UNAVAILABLE, slice_str("quoral: " ROTATION_REASON), false,
                             now_us);
        } else {
            client_calls_wait_again(&self->calls, call);
        }
    } else if (client_call_needs_voter(code, message->body) && self->cfg.endpoints_n > 1) {
        self->is_learner = true;
        client_calls_wait_again(&self->calls, call); /* for another member */
        client_session_move(self, now_us);
    } else if (client_session_move_if_refused(self, call, code, message->body, now_us)) {
        client_calls_wait_again(&self->calls, call);
    } else if (client_login_should_retry(&self->login, call, code, message->body)) {
        call->had_login = true;
        client_calls_wait_again(&self->calls, call);
        client_login_begin(&self->login, &self->calls);
    } else if (client_call_should_repeat(call, code, message->body) &&
               again_us < call->deadline_us) {
        call->refusals++;
        call->not_before_us = again_us;
        self->counts.repeated++;
        client_calls_wait(&self->calls, call, false);
    } else if (code == GRPC_OK) {
        note_effect(self, call);
        self->accepted_in = self->history_changes;
        call->code = code;
        call->text = slice(NULL, 0);
        call->answer = message->body;
        call->may_have_happened = false;
        call->on_done(call, now_us);
    } else if (!client_expiry_retry(self, call, message->body, now_us)) {
        client_session_report_denial(self, call, message->body, now_us);
        bool maybe = !call->is_repeatable && client_call_may_be_done(code, message->body);
        fail(self, call, code, message->body, maybe, now_us);
    }
    if (self->refusals >= REFUSALS_IN_A_ROW) {
        client_session_move(self, now_us);
    }
}

static void on_reply(client_session_t *self, const native_message_t *message, uint64_t now_us)
{
    client_call_t *call = client_calls_find(&self->calls, message->header.call);
    if (call && call->on_message) {
        call->on_message(call, message->body, now_us);
    }
}

static void on_part(client_session_t *self, const native_message_t *message, uint64_t now_us)
{
    client_call_t *call = client_calls_find(&self->calls, message->header.call);
    if (!call) {
        return;
    }
    if (call->parts.len + message->body.len > RESPONSE_BYTES_MAX) {
        client_session_control(self, NATIVE_CANCEL, call->id);
        client_calls_remove(&self->calls, call);
        fail(self, call, GRPC_RESOURCE_EXHAUSTED,
             slice_str("quoral: the response is larger than 2 GiB"), !call->is_repeatable, now_us);
        return;
    }
    buf_append(&call->parts, message->body.data, message->body.len);
    if (call->moves_deadline && call->deadline_us < now_us + CLIENT_QUESTION_US) {
        call->deadline_us = now_us + CLIENT_QUESTION_US;
    }
}

/* A REPLY or DONE carries the last piece of its body. A failure discards the earlier pieces. */
static void on_response(client_session_t *self, native_message_t message, uint64_t now_us)
{
    client_call_t *call = client_calls_find(&self->calls, message.header.call);
    bool is_reply = message.header.command == NATIVE_REPLY;
    if (call && call->parts.len > 0 && (is_reply || message.header.argument == GRPC_OK)) {
        self->joined = call->parts;
        call->parts = (buf_t){0};
        buf_append(&self->joined, message.body.data, message.body.len);
        message.body = buf_slice(&self->joined);
    }
    if (is_reply) {
        on_reply(self, &message, now_us);
    } else {
        on_done(self, &message, now_us);
    }
    buf_deinit(&self->joined);
}

buf_t client_session_take_joined(client_session_t *self)
{
    buf_t joined = self->joined;
    self->joined = (buf_t){0};
    return joined;
}

static void on_error(client_session_t *self, const native_message_t *message, uint64_t now_us)
{
    char reason[REASON_BYTES];
    client_session_error_text(self, message, reason);
    client_call_t *call = client_calls_find(&self->calls, message->header.call);
    uint64_t code = message->header.argument;
    if (code == NATIVE_HELLO_FIRST || code == NATIVE_BAD_OCTETS) {
        lose(self, reason, true, now_us);
    } else if (self->phase == DIALLING) {
        lose(self, reason, false, now_us);
    } else if (call && message->header.argument != NATIVE_BAD_CALL) {
        client_calls_remove(&self->calls, call);
        client_call_fail(call, GRPC_INTERNAL, slice_str(reason), false, now_us);
    }
}

/* Whatever was sent before this message must be here; see "octets" in docs/reference/protocol.md. */
static bool is_complete(const client_session_t *self, const native_header_t *header)
{
    return header->octets == self->received;
}

static void on_session_message(client_session_t *self, const native_message_t *message,
                               uint64_t now_us)
{
    if (message->header.command != NATIVE_ERROR && !is_complete(self, &message->header)) {
        lose(self, "a message from the server was lost", true, now_us);
        return;
    }
    switch (message->header.command) {
    case NATIVE_PART:
        self->received += native_octets(message->body.len);
        on_part(self, message, now_us);
        break;
    case NATIVE_REPLY:
    case NATIVE_DONE:
        self->received += native_octets(message->body.len);
        on_response(self, *message, now_us);
        break;
    case NATIVE_PONG: client_upload_ponged(&self->upload, now_us); break;
    case NATIVE_PING: client_session_control(self, NATIVE_PONG, 0); break;
    case NATIVE_ERROR: on_error(self, message, now_us); break;
    default: break;
    }
}

void client_session_message(client_session_t *self, uint64_t link, const slice_t *frames,
                            size_t count, uint64_t now_us)
{
    if (link != self->link.number || (self->phase != DIALLING && self->phase != UP)) {
        return;
    }
    native_message_t message;
    if (native_decode(NATIVE_FROM_SERVER, frames, count, &message)) {
        lose(self, "the server does not support this version of Quoral's ZeroMQ protocol", false,
             now_us);
        return;
    }
    self->heard_us = now_us;
    bool is_welcome =
        message.header.command == NATIVE_WELCOME && message.header.call == self->hello;
    if (self->phase == UP && is_welcome) {
        welcome_again(self, message.body, now_us);
    } else if (self->phase == UP) {
        on_session_message(self, &message, now_us);
    } else if (is_welcome) {
        welcome(self, message.body, now_us);
    } else if (message.header.command == NATIVE_ERROR) {
        on_error(self, &message, now_us);
    }
}

void client_session_broken(client_session_t *self, uint64_t link, const char *reason,
                           uint64_t now_us)
{
    if (link == self->link.number && (self->phase == DIALLING || self->phase == UP)) {
        lose(self, reason, false, now_us);
    }
}

/* ---- calls ---- */

void client_session_call(client_session_t *self, client_call_t *call, uint64_t now_us)
{
    call->id = 0;
    call->number = self->counts.calls;
    call->refusals = 0;
    call->had_login = false;
    call->not_before_us = 0;
    call->parts = (buf_t){0};
    call->is_waiting = false;
    self->counts.calls++;
    if (self->phase == CLOSED) {
        client_call_fail(call, GRPC_CANCELLED, slice_str("quoral: the client is closed"), false,
                         now_us);
    } else if (call->yields && self->calls.waiting_n >= self->cfg.waiting_max) {
        client_call_fail(call, GRPC_RESOURCE_EXHAUSTED,
                         slice_str("quoral: too many calls are waiting"), false, now_us);
    } else {
        client_calls_wait(&self->calls, call, false);
    }
}

static void take_back(client_session_t *self, client_call_t *call)
{
    if (call->id) {
        client_session_control(self, NATIVE_CANCEL, call->id);
    }
    client_calls_remove(&self->calls, call);
}

void client_session_cancel(client_session_t *self, client_call_t *call, uint64_t now_us)
{
    bool is_sent = call->id != 0;
    if (client_call_is_open(call)) {
        take_back(self, call);
        fail(self, call, GRPC_CANCELLED, slice_str("quoral: canceled by the application"),
             is_sent && !call->is_repeatable, now_us);
    }
}

void client_session_request_progress(client_session_t *self, const client_call_t *call)
{
    if (call->id) {
        client_session_control(self, NATIVE_DATA, call->id);
    }
}

void client_session_timeout_text(const client_session_t *self, char text[CLIENT_TIMEOUT_TEXT_BYTES])
{
    char reason[REASON_BYTES] = "";
    if (self->reason[0]) {
        memcpy(reason, self->reason, sizeof reason);
    } else if (self->phase == DIALLING && self->seen[0]) {
        tell_reason(self, self->seen, reason);
    }
    if (self->phase == UP) {
        snprintf(text, CLIENT_TIMEOUT_TEXT_BYTES, "quoral: no answer in time from %.125s",
                 self->failover.url);
    } else {
        snprintf(text, CLIENT_TIMEOUT_TEXT_BYTES,
                 "quoral: no member could be reached in time%s%s%s", reason[0] ? " (" : "", reason,
                 reason[0] ? ")" : "");
    }
}

static void expire(client_session_t *self, client_call_t *call, uint64_t now_us)
{
    bool is_sent = call->id != 0;
    char text[CLIENT_TIMEOUT_TEXT_BYTES];
    client_session_timeout_text(self, text);
    take_back(self, call);
    if (is_sent) {
        client_session_check_leader(self, call, now_us);
    }
    fail(self, call, GRPC_DEADLINE_EXCEEDED, slice_str(text), is_sent && !call->is_repeatable,
         now_us);
}

void client_session_close(client_session_t *self, uint64_t now_us)
{
    bool was_up = self->phase == UP;
    self->phase = CLOSED;
    self->generation += was_up;
    self->controls_n = 0;
    while (self->calls.waiting_n > 0) {
        client_session_cancel(self, TAILQ_FIRST(&self->calls.waiting), now_us);
    }
    for (client_call_t *call = NULL; (call = client_calls_any_flight(&self->calls));) {
        client_session_cancel(self, call, now_us);
    }
    self->controls_n = 0; /* the farewell says it for all of them */
    if (was_up) {
        client_session_control(self, NATIVE_BYE, 0);
    }
}

/* ---- time ---- */

static void step_up(client_session_t *self, uint64_t now_us)
{
    if (now_us > self->heard_us + SILENT_INTERVALS * self->heartbeat_us) {
        lose(self, "the server has been silent for three heartbeats", false, now_us);
        return;
    }
    client_session_step_resend(self, now_us);
    client_session_step_rotation(self, now_us);
    bool may_leave = self->calls.flight_writes == 0 || now_us >= self->failover_until_us;
    if (self->is_member_stopping && may_leave) {
        lose(self, "the member is stopping", false, now_us);
        return;
    }
    if (self->rotation == ROTATION_LEAVING && may_leave) {
        lose(self, ROTATION_REASON, true, now_us);
        return;
    }
    if (self->is_failing_over && may_leave) {
        give_up(self,
                self->is_learner
                    ? "it is a learner, which does not serve clients until it is promoted"
                    : "the member was unable to serve requests",
                CLIENT_LOSS_UNUSABLE, false, now_us);
        return;
    }
    if (now_us >= self->failover.return_us) {
        if (client_calls_are_idle(&self->calls)) {
            give_up(self, "returning to a configured endpoint", CLIENT_LOSS_RETURN, false, now_us);
            return;
        }
        self->failover.return_us = now_us + RETURN_RETRY_US;
    }
    client_session_ask_endpoints(self, now_us);
    bool is_silent = now_us >= self->heard_us + self->heartbeat_us &&
                     now_us >= self->asked_us + self->heartbeat_us;
    if (is_silent || self->received - self->acknowledged >= self->window / 4) {
        client_session_control(self, NATIVE_PING, 0);
        self->asked_us = now_us;
        self->acknowledged = self->received;
    } else if (self->received - self->acknowledged >= NATIVE_PART_BYTES) {
        client_session_control(self, NATIVE_PONG, 0); /* the member paces its responses by these */
        self->acknowledged = self->received;
    }
}

void client_session_step(client_session_t *self, uint64_t now_us)
{
    client_session_note_step(self, now_us);
    for (client_call_t *call = NULL; (call = client_calls_expired(&self->calls, now_us));) {
        expire(self, call, now_us);
    }
    if (self->phase == UP) {
        step_up(self, now_us);
    } else if (self->phase == DIALLING && now_us >= self->phase_until_us) {
        lose(self, self->seen[0] ? self->seen : "no answer to hello", false, now_us);
    }
    if (self->phase == PAUSED && now_us >= self->phase_until_us) {
        dial(self, now_us);
    }
}

uint64_t client_session_deadline(const client_session_t *self)
{
    uint64_t deadline_us =
        client_calls_deadline(&self->calls, self->phase == UP ? self->stepped_us : UINT64_MAX);
    uint64_t phase_us = UINT64_MAX;
    if (self->phase == PAUSED || self->phase == DIALLING) {
        phase_us = self->phase_until_us;
    } else if (self->phase == UP) {
        uint64_t since_us = self->heard_us > self->asked_us ? self->heard_us : self->asked_us;
        uint64_t gone_us = self->heard_us + SILENT_INTERVALS * self->heartbeat_us + 1;
        phase_us = since_us + self->heartbeat_us;
        phase_us = gone_us < phase_us ? gone_us : phase_us;
        phase_us = earlier(phase_us, self->failover.return_us);
        phase_us = earlier(phase_us, client_session_endpoints_deadline(self));
        phase_us = self->resend_us ? earlier(phase_us, self->resend_us) : phase_us;
        if (self->is_failing_over) {
            uint64_t leave_us = self->calls.flight_writes == 0 ? 0 : self->failover_until_us;
            phase_us = leave_us < phase_us ? leave_us : phase_us;
        }
    }
    return phase_us < deadline_us ? phase_us : deadline_us;
}
