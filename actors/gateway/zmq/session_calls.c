#include "actors/gateway/zmq/sessions_private.h"

#include <assert.h>
#include <stdio.h>

#include "base/text/go_quote.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

/* ---- slots ---- */

uint64_t session_call_id(const sessions_t *self, const session_call_t *call)
{
    return (uint64_t)call->generation << 32 | (uint32_t)(call - self->slots);
}

session_call_t *session_call_find(const sessions_t *self, uint64_t call)
{
    uint32_t number = (uint32_t)call;
    if (number >= self->slots_used) {
        return NULL;
    }
    session_call_t *slot = &self->slots[number];
    return slot->session && slot->generation == call >> 32 ? slot : NULL;
}

static uint64_t find_by_client_id(const sessions_t *self, const session_t *session, uint64_t id)
{
    uintptr_t known = (uintptr_t)id_map_get(&session->calls, id);
    return known ? session_call_id(self, &self->slots[known - 1]) : 0;
}

static uint64_t open_call(sessions_t *self, session_t *session, const session_call_t *call)
{
    uint32_t number = self->slot_free;
    if (number != SLOT_NONE) {
        self->slot_free = self->slots[number].next_free;
    } else {
        number = self->slots_used++;
        self->slots =
            xgrow(self->slots, &self->slot_capacity, self->slots_used, sizeof *self->slots);
        self->slots[number].generation = 0;
    }
    session_call_t *slot = &self->slots[number];
    uint32_t generation = slot->generation + 1;
    *slot = *call;
    slot->generation = generation ? generation : 1; /* so that no id is below 2^32 */
    slot->session = session;
    self->call_count++;
    id_map_put(&session->calls, call->id, (void *)((uintptr_t)number + 1));
    return session_call_id(self, &self->slots[number]);
}

/* `octets`: of its whole answer; 0 = there was none. */
static void end_read(session_call_t *call, uint64_t octets)
{
    if (call->is_read) {
        call->is_read = false;
        session_read_ended(call->session, octets);
    }
}

static void end_joining(session_call_t *call)
{
    call->session->joining_bytes -= call->joining_bytes;
    call->joining_bytes = 0;
}

static void close_call(sessions_t *self, session_call_t *slot, uint64_t octets)
{
    end_read(slot, octets);
    slot->session->parts_bytes -= slot->session->accepts_parts ? slot->unreported : 0;
    if (slot->has_parts) {
        end_joining(slot);
        session_join_drop(slot);
    }
    id_map_remove(&slot->session->calls, slot->id);
    bytes_unref(&slot->answer);
    bytes_unref(&slot->asked);
    slot->session = NULL;
    slot->next_free = self->slot_free;
    self->slot_free = (uint32_t)(slot - self->slots);
    self->call_count--;
}

/* ---- answers ---- */

static void send_done(sessions_t *self, session_t *session, uint64_t id, grpc_code_t code,
                      bytes_t *body)
{
    native_header_t header = {.command = NATIVE_DONE, .call = id, .argument = (uint32_t)code};
    session_answer(self, session, (session_out_t){.header = header, .body = body}, 0);
}

static void fail(sessions_t *self, session_t *session, uint64_t id, grpc_code_t code,
                 const char *text)
{
    send_done(self, session, id, code, bytes_new(text, strlen(text)));
}

static bool has_one_answer(method_t method)
{
    return method_info(method)->type == RPC_UNARY;
}

/* The watch actor limits and accounts for a Watch's unsent responses, so they are treated like produced parts. A few
 * watches that are behind would otherwise fill the window, and hold all of their client's requests. */
static bool is_paced_watch(const session_call_t *call)
{
    return call->method == METHOD_WATCH && call->session->accepts_parts;
}

/* Sends a PART or REPLY that the request core accounts for until it has been reported as sent. */
static void send_produced(sessions_t *self, session_call_t *call, uint64_t id,
                          native_command_t command, bytes_t *body)
{
    session_out_t out = {
        .header = {.command = command, .call = call->id}, .body = body, .is_produced_part = true};
    call->unreported += bytes_len(body);
    call->session->parts_bytes += bytes_len(body);
    session_answer(self, call->session, out, id);
}

/* `report_to`: as `call` of session_answer. */
static void take_message(sessions_t *self, session_call_t *call, bytes_t *message,
                         uint64_t report_to)
{
    if (has_one_answer(call->method)) {
        bytes_unref(&call->answer);
        call->answer = message;
    } else {
        native_header_t header = {.command = NATIVE_REPLY, .call = call->id};
        session_answer(self, call->session, (session_out_t){.header = header, .body = message},
                       report_to);
    }
}

void sessions_message(sessions_t *self, uint64_t id, bytes_t **message_p)
{
    session_call_t *call = session_call_find(self, id);
    if (call && is_paced_watch(call)) {
        send_produced(self, call, id, NATIVE_REPLY, bytes_take(message_p));
    } else if (call) {
        take_message(self, call, bytes_take(message_p), id);
    }
    bytes_unref(message_p);
}

bool sessions_begin_parts(sessions_t *self, uint64_t id, size_t len)
{
    session_call_t *call = session_call_find(self, id);
    if (!call) {
        return true;
    }
    if (call->session->is_abandoned) { /* it ends in session_advance_abandoned */
        call->has_parts = true;
        session_mark_dirty(self, call->session);
        return true;
    }
    if (!call->session->accepts_parts && len > self->cfg.whole_bytes_max) {
        return false;
    }
    call->has_parts = true;
    call->parts_left = len;
    if (call->session->accepts_parts) {
        end_read(call, NATIVE_PART_BYTES);       /* the request core accounts for the rest */
        session_mark_dirty(self, call->session); /* the next range may start */
    } else {
        session_join_begin(self, call, id, len);
    }
    return true;
}

/* The DONE of a unary call carries an empty last piece, because the call may still fail after its last part. */
static void send_part(sessions_t *self, session_call_t *call, uint64_t id, bytes_t *part)
{
    bool is_reply = call->parts_left == 0 && !has_one_answer(call->method);
    send_produced(self, call, id, is_reply ? NATIVE_REPLY : NATIVE_PART, part);
    if (call->parts_left == 0 && !is_reply) {
        take_message(self, call, bytes_new("", 0), 0);
    }
}

void sessions_part(sessions_t *self, uint64_t id, bytes_t **part_p)
{
    session_call_t *call = session_call_find(self, id);
    if (!call || call->session->is_abandoned) {
        bytes_unref(part_p);
        return;
    }
    assert(bytes_len(*part_p) <= call->parts_left);
    call->parts_left -= bytes_len(*part_p);
    response_ends_add(&call->parts, bytes_slice(*part_p));
    if (!call->join) {
        send_part(self, call, id, bytes_take(part_p));
        return;
    }
    bytes_t *message = session_join_add(self, call, part_p);
    if (message) {
        end_joining(call);
        take_message(self, call, message, 0);
    }
}

static void tell_if_slow(const sessions_t *self, const session_call_t *call)
{
    const slow_calls_t *slow = &self->log.slow;
    if (slow->coarse_us && slow->coarse_us() + SLOW_CALLS_LAG_US < call->asked_us + slow->from_us) {
        return;
    }
    uint64_t now_us = metrics_clock_us(self->metrics, self->now_us);
    uint64_t took_us = metrics_elapsed_us(call->asked_us, now_us);
    if (took_us >= slow->from_us) {
        const char *address = call->session->address;
        const completed_call_t answered = {.method = call->method,
                                           .took_us = took_us,
                                           .request = bytes_slice(call->asked),
                                           .response = bytes_slice(call->answer),
                                           .parts = call->answer ? &call->parts : NULL};
        slow->report(slow->context, address ? address : "@", &answered);
    }
}

/* All that the session asks for from now on, it asks for as this user. */
static void note_token(session_t *session, slice_t answer)
{
    wire_field_t field;
    while (wire_next(&answer, &field) == 0) {
        if (field.number == PB_AUTHENTICATE_RESPONSE_TOKEN) {
            bytes_unref(&session->token);
            session->token = bytes_new(field.data.data, field.data.len);
        }
    }
}

void sessions_finish(sessions_t *self, uint64_t id, grpc_code_t code, const char *text)
{
    session_call_t *call = session_call_find(self, id);
    if (!call) {
        return;
    }
    session_t *session = call->session;
    uint64_t client_id = call->id;
    uint64_t octets = call->answer ? native_octets(bytes_len(call->answer)) : 0;
    if (call->asked) {
        tell_if_slow(self, call);
    }
    if (code != GRPC_OK) {
        fail(self, session, client_id, code, text);
    } else if (!has_one_answer(call->method)) {
        send_done(self, session, client_id, code, NULL);
    } else {
        if (call->method == METHOD_AUTHENTICATE) {
            note_token(session, bytes_slice(call->answer));
        }
        send_done(self, session, client_id, code, bytes_take(&call->answer));
    }
    close_call(self, call, octets);
    session_mark_dirty(self, session); /* what waits behind it may go on */
}

/* ---- requests ---- */

void session_end_call(sessions_t *self, uint64_t id, grpc_code_t code, const char *text)
{
    session_call_t *call = session_call_find(self, id);
    if (call->begun) {
        self->touched = true;
        api_call_cancel(self->api, id);
    }
    fail(self, call->session, call->id, code, text);
    close_call(self, call, 0);
}

static void note_request(const sessions_t *self, session_call_t *call, const bytes_t *body)
{
    if (self->log.slow.report && !call->asked && has_one_answer(call->method)) {
        call->asked = bytes_ref(body);
        call->asked_us = self->now_us;
    }
}

/* The request core may end the call within each of these. */
void session_deliver(sessions_t *self, session_request_t *request)
{
    session_call_t *call = session_call_find(self, request->call);
    if (call && request->begins) {
        if (call->deadline_us <= self->now_us) { /* over while it waited */
            session_end_call(self, request->call, api_error_code(API_DEADLINE_EXCEEDED),
                             api_error_text(API_DEADLINE_EXCEEDED));
            call = NULL;
        } else {
            api_call_t info = {.method = call->method,
                               .deadline_us = call->deadline_us,
                               .flags = call->flags | CALL_FAILS_OVER |
                                        (call->session->retries ? CALL_RETRIES : 0) |
                                        (call->session->recalls ? CALL_RECALLS : 0),
                               .client_version = bytes_slice(call->session->client_version),
                               .token = bytes_slice(call->session->token),
                               .common_name = call->session->user,
                               .connection = call->session->number};
            call->begun = true;
            self->touched = true;
            call->is_read = call->method == METHOD_RANGE;
            call->session->reads_open += call->is_read;
            api_call_begin(self->api, request->call, &info, self->now_us);
            call = session_call_find(self, request->call);
        }
    }
    call = call && call->closed ? NULL : call; /* it has said that this would not come */
    bool ends = request->ends;
    self->touched = self->touched || call;
    if (call && request->body) {
        /* As with gRPC: a call that takes one message has got it. */
        ends = ends || method_info(call->method)->type != RPC_BIDI_STREAM;
        note_request(self, call, request->body);
        api_call_message(self->api, request->call, &request->body, self->now_us);
        call = session_call_find(self, request->call);
    }
    bytes_unref(&request->body);
    if (call && ends) {
        call->closed = true;
        api_call_half_close(self->api, request->call, self->now_us);
    }
}

bool session_is_urgent(const sessions_t *self, const session_t *session, uint64_t id)
{
    uint64_t call = session->accepts_parts ? find_by_client_id(self, session, id) : 0;
    return call && session_call_find(self, call)->is_urgent;
}

/* Lease renewals and health checks do not wait behind the client's other requests. */
static bool may_overtake(const sessions_t *self, const session_t *session,
                         const session_call_t *call)
{
    return (call->method == METHOD_LEASE_KEEP_ALIVE || call->method == METHOD_HEALTH_CHECK) &&
           call->waiting == 0 && self->is_ready &&
           session_outstanding(session) < self->cfg.window_octets;
}

static void take_request(sessions_t *self, session_t *session, session_request_t *request)
{
    /* A call that has to wait once stays ordinary, which keeps its own messages in order. */
    session_call_t *call = session_call_find(self, request->call);
    session->has_leases |=
        call->method == METHOD_LEASE_GRANT || call->method == METHOD_LEASE_KEEP_ALIVE;
    call->is_urgent =
        call->is_urgent && self->is_ready && session->replies.urgent.count < LIMIT_NATIVE_CALLS;
    if (call->is_urgent || may_overtake(self, session, call) ||
        (session->waiting.count == 0 && session_admits(self, session, request))) {
        session_deliver(self, request);
        return;
    }
    const char *refusal = session_wait(self, session, request);
    if (refusal) {
        bytes_unref(&request->body);
        session_end_call(self, request->call, GRPC_RESOURCE_EXHAUSTED, refusal);
    } else {
        self->next_tick_us = earlier(self->next_tick_us, session_return_due_us(self, call));
    }
}

void session_drop_upload(sessions_t *self, session_t *session)
{
    self->upload_total -= session->upload.body.len;
    buf_deinit(&session->upload.body);
    self->admitted_uploads -= session->upload.is_admitted;
    session->upload = (session_upload_t){0};
    session_update_pressure(self, session);
}

/* Beyond a limit the bytes are only counted, and the CALL that follows fails. */
static void extend_upload(sessions_t *self, session_upload_t *upload, slice_t piece)
{
    bool is_intact = upload->body.len == upload->bytes;
    upload->bytes += piece.len;
    bool has_memory = upload->is_admitted
                          ? !memory_is_exhausted(self->cfg.memory)
                          : memory_admits(self->cfg.memory, self->upload_total / 4, upload->bytes);
    if (is_intact && upload->bytes <= self->cfg.message_bytes_max && has_memory) {
        buf_append(&upload->body, piece.data, piece.len);
        self->upload_total += piece.len;
    } else {
        self->upload_total -= upload->body.len;
        buf_deinit(&upload->body);
    }
}

void session_on_part(sessions_t *self, session_t *session, const native_message_t *message)
{
    if (!session->accepts_parts) {
        session_refuse(self, session, message->header.call, NATIVE_BAD_COMMAND);
        return;
    }
    if (session->upload.id != message->header.call) {
        session_drop_upload(self, session);
        session->upload.id = message->header.call;
        session_queue_upload(self, session);
    }
    extend_upload(self, &session->upload, message->body);
    session_update_pressure(self, session);
}

/* Copies the body, and joins it with the PARTs before it. Returns false if it is too large and the call has ended. */
static bool take_body(sessions_t *self, const native_message_t *message, uint64_t call,
                      bytes_t **body_p)
{
    session_upload_t *upload = &session_call_find(self, call)->session->upload;
    bool has_parts = message->header.command == NATIVE_CALL && upload->id == message->header.call;
    if (has_parts) {
        extend_upload(self, upload, message->body);
    }
    size_t len = has_parts ? upload->bytes : message->body.len;
    if (len > self->cfg.message_bytes_max) {
        char text[96];
        (void)snprintf(text, sizeof text, "grpc: received message larger than max (%zu vs. %zu)",
                       len, self->cfg.message_bytes_max);
        rpc_metrics_receive_failed(self->metrics, session_call_find(self, call)->method);
        session_end_call(self, call, GRPC_RESOURCE_EXHAUSTED, text);
        return false;
    }
    if (has_parts && upload->body.len != len) {
        metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
        session_end_call(self, call, GRPC_RESOURCE_EXHAUSTED,
                         "quoral: too many large requests are being received at once");
        return false;
    }
    slice_t body = has_parts ? buf_slice(&upload->body) : message->body;
    *body_p = message->has_body || has_parts ? bytes_new(body.data, len) : NULL;
    return true;
}

static method_t find_method(slice_t name)
{
    char path[NATIVE_METHOD_BYTES_MAX + 1];
    assert(name.len < sizeof path);
    path[0] = '/';
    memcpy(path + 1, name.data, name.len);
    return method_find(path, name.len + 1);
}

/* In grpc-go's words. */
static void fail_unknown(sessions_t *self, session_t *session, uint64_t id, slice_t name)
{
    const uint8_t *cut = memrchr(name.data, '/', name.len);
    slice_t service = slice(name.data, cut ? (size_t)(cut - name.data) : 0);
    buf_t text = {0};
    if (!cut) {
        buf_text(&text, "malformed method name: ");
        buf_go_quoted(&text, name);
    } else if (method_is_service(service)) {
        buf_printf(&text, "unknown method %.*s for service %.*s", (int)(name.len - service.len - 1),
                   (const char *)cut + 1, (int)service.len, (const char *)service.data);
    } else {
        buf_printf(&text, "unknown service %.*s", (int)service.len, (const char *)service.data);
    }
    send_done(self, session, id, GRPC_UNIMPLEMENTED, buf_bytes(&text));
    buf_deinit(&text);
}

/* The last tenth of the gateway's calls is reserved for clients that have less than an equal share. */
static bool has_too_many_calls(const sessions_t *self, const session_t *session)
{
    enum { SHARED_CALLS = LIMIT_CALLS - LIMIT_CALLS / 10 };
    return session->calls.count >= self->cfg.calls_max || self->call_count >= LIMIT_CALLS ||
           (self->call_count >= SHARED_CALLS && session->calls.count >= SHARED_CALLS / self->count);
}

static void begin_call(sessions_t *self, session_t *session, const native_message_t *message)
{
    const native_header_t *header = &message->header;
    if (find_by_client_id(self, session, header->call)) {
        session_refuse(self, session, header->call, NATIVE_BAD_CALL);
        return;
    }
    method_t method = find_method(message->method);
    if (method == METHOD_UNKNOWN) {
        fail_unknown(self, session, header->call, message->method);
        return;
    }
    session->used_us = self->now_us;
    if (session_is_overstaying(self, session)) {
        fail(self, session, header->call, api_error_code(API_NO_LEADER),
             api_error_text(API_NO_LEADER));
        return;
    }
    if (has_too_many_calls(self, session)) {
        fail(self, session, header->call, GRPC_RESOURCE_EXHAUSTED,
             "quoral: too many calls are open");
        return;
    }
    session_call_t call = {
        .id = header->call,
        .method = method,
        .is_urgent = session->accepts_parts && method == METHOD_LEASE_KEEP_ALIVE,
        .flags = header->flags & NATIVE_FLAG_REQUIRE_LEADER ? CALL_REQUIRE_LEADER : 0,
        .deadline_us =
            header->argument ? self->now_us + (uint64_t)header->argument * 1000 : DEADLINE_NONE};
    session_request_t request = {.call = open_call(self, session, &call),
                                 .begins = true,
                                 .ends = header->flags & NATIVE_FLAG_END};
    if (take_body(self, message, request.call, &request.body)) {
        take_request(self, session, &request);
    }
}

void session_on_call(sessions_t *self, session_t *session, const native_message_t *message)
{
    begin_call(self, session, message);
    if (session->upload.id == message->header.call) {
        session_drop_upload(self, session);
    }
}

void session_on_data(sessions_t *self, session_t *session, const native_message_t *message)
{
    uint64_t id = find_by_client_id(self, session, message->header.call);
    session_call_t *call = id ? session_call_find(self, id) : NULL;
    if (!call || call->closed) {
        return; /* its DONE is on the way */
    }
    session_request_t request = {.call = id, .ends = message->header.flags & NATIVE_FLAG_END};
    if (take_body(self, message, id, &request.body)) {
        take_request(self, session, &request);
    }
}

void session_on_end(sessions_t *self, session_t *session, uint64_t client_id)
{
    uint64_t id = find_by_client_id(self, session, client_id);
    session_call_t *call = id ? session_call_find(self, id) : NULL;
    if (call && !call->closed) {
        session_request_t request = {.call = id, .ends = true};
        take_request(self, session, &request);
    }
}

void session_on_cancel(sessions_t *self, session_t *session, uint64_t client_id)
{
    uint64_t id = find_by_client_id(self, session, client_id);
    if (id) {
        if (is_paced_watch(session_call_find(self, id))) {
            session_drop_answers(self, session, client_id);
        }
        session_end_call(self, id, api_error_code(API_CANCELED), api_error_text(API_CANCELED));
    } else if (session->upload.id == client_id) {
        session_drop_upload(self, session);
    } else {
        session_cancel_answer(self, session, client_id);
    }
}

/* Streams and ranges only inform their client. Locks and campaigns may wait indefinitely for another holder. */
static bool is_useless_without_client(method_t method)
{
    return !has_one_answer(method) || method == METHOD_RANGE || method == METHOD_LOCK ||
           method == METHOD_CAMPAIGN;
}

void session_drop_calls(sessions_t *self, session_t *session, bool only_useless)
{
    size_t at = 0;
    void *known = NULL;
    while ((known = id_map_next(&session->calls, &at))) {
        session_call_t *call = &self->slots[(uintptr_t)known - 1];
        if (only_useless && !is_useless_without_client(call->method) && !call->has_parts) {
            continue;
        }
        if (call->begun) {
            self->touched = true;
            api_call_cancel(self->api, session_call_id(self, call));
        }
        close_call(self, call, 0);
        id_map_again(&at);
    }
}

void sessions_address(const sessions_t *self, uint64_t id, buf_t *out)
{
    const session_call_t *call = session_call_find(self, id);
    if (call && call->session->address) {
        buf_text(out, call->session->address);
    }
}
