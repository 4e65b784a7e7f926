/* The output side of client_session: chooses and encodes the next message to send. */
#include "client/native/connection/client_session_private.h"

#include "base/wire.h"
#include "base/xalloc.h"
#include "client/native/connection/client_welcome.h"
#include "messages/field_numbers.h"

enum { OWN_SHARE = 16 }; /* 1/OWN_SHARE of the call slots is reserved for the library's own calls */
enum { CONTROL_MAX = 2 * CLIENT_CALLS_FLIGHT_MAX };

client_link_t client_session_link(const client_session_t *self)
{
    return self->link;
}

void client_session_control(client_session_t *self, native_command_t command, uint64_t call)
{
    if (self->controls_n < CONTROL_MAX) {
        self->controls = xgrow(self->controls, &self->controls_capacity, self->controls_n + 1,
                               sizeof *self->controls);
        self->controls[self->controls_n++] = (client_session_control_t){command, call};
    }
}

void client_session_recall(client_session_t *self)
{
    if (self->phase == UP && self->member.accepts_recall && self->calls.flight_writes > 0) {
        client_session_control(self, NATIVE_RECALL, 0);
    }
}

static void write_header(client_session_t *self, native_header_t header)
{
    header.octets = header.command == NATIVE_HELLO ? 0 : self->received;
    self->acknowledged = header.octets;
    native_header_write(self->header, &header);
}

/* Returns the first waiting call that may be sent now, or NULL. */
static client_call_t *next_waiting(client_session_t *self, bool skips_writes, uint64_t now_us)
{
    bool is_rotating = self->rotation != ROTATION_NONE;
    if (self->calls.flight_n >= self->calls_max || (is_rotating && self->is_failing_over)) {
        return NULL;
    }
    if (self->login.is_open) {
        return client_login_is_due(&self->login, now_us) ? &self->login.call : NULL;
    }
    bool is_crowded = self->calls.flight_n >= self->calls_max - self->calls_max / OWN_SHARE;
    bool holds_writes = self->is_failing_over || self->resend_us;
    client_call_t *call = TAILQ_FIRST(&self->calls.waiting);
    while (call && (now_us < call->not_before_us ||
                    ((holds_writes || (skips_writes && call->yields)) && !call->is_repeatable))) {
        call = TAILQ_NEXT(call, link);
    }
    bool must_yield =
        call && (is_crowded || is_rotating || client_calls_is_held(&self->calls, call));
    return must_yield && call->yields ? NULL : call;
}

/* A write that has to wait holds back the program's later writes, but not its reads. */
static client_call_t *next_ready(client_session_t *self, uint64_t now_us)
{
    bool skips_writes = false;
    client_call_t *call = NULL;
    while ((call = next_waiting(self, skips_writes, now_us))) {
        if (client_session_fail_if_overtaken(self, call, now_us)) {
            continue;
        }
        if (!client_session_awaits_later_write(self, call) &&
            (!call->expiring || client_expiry_prepare(self, call, now_us))) {
            break;
        }
        skips_writes = call->is_waiting;
    }
    return call;
}

/* The library's own small calls are sent immediately. All others are paced, and wait for the upload in progress. */
static client_call_t *next_call(client_session_t *self, uint64_t now_us)
{
    client_call_t *call = next_ready(self, now_us);
    if (call && !call->yields && call->body.len <= NATIVE_PART_BYTES) {
        return call;
    }
    if (!client_upload_has_credit(&self->upload, now_us)) {
        return NULL;
    }
    client_call_t *uploading = client_calls_find(&self->calls, self->upload.call);
    return uploading ? uploading : call;
}

/* Returns the number of frames. */
static size_t write_control(client_session_t *self, client_session_control_t control,
                            slice_t *frames)
{
    bool is_hello = control.command == NATIVE_HELLO;
    write_header(self, (native_header_t){.command = control.command,
                                         .call = control.call,
                                         .argument = is_hello ? self->cfg.heartbeat_ms : 0});
    if (control.command == NATIVE_PING) {
        client_upload_pinged(&self->upload);
    }
    if (control.command == NATIVE_DATA) {
        static const uint8_t progress[] = {PB_WATCH_REQUEST_PROGRESS_REQUEST << 3 | WIRE_LEN, 0};
        frames[1] = slice(progress, sizeof progress);
        return 2;
    }
    frames[1] = client_hello_body();
    return is_hello ? 2 : 1;
}

/* Writes the CALL, or its next PART. Returns the number of frames. */
static size_t write_call(client_session_t *self, client_call_t *call, uint64_t now_us,
                         slice_t *frames)
{
    if (!call->id) {
        client_calls_launch(&self->calls, call);
        if (client_call_is_application_write(call) && call->number > self->newest_sent) {
            self->newest_sent = call->number;
        }
    }
    bool is_last = true;
    slice_t body = client_upload_next(&self->upload, call, &is_last);
    if (!is_last) {
        write_header(self, (native_header_t){.command = NATIVE_PART, .call = call->id});
        frames[1] = body;
        return 2;
    }
    write_header(self,
                 (native_header_t){.command = NATIVE_CALL,
                                   .flags = (call->stays_open ? 0 : NATIVE_FLAG_END) |
                                            (call->needs_leader ? NATIVE_FLAG_REQUIRE_LEADER : 0),
                                   .call = call->id,
                                   .argument = client_call_timeout_ms(call, now_us)});
    frames[1] = slice_str(call->method);
    frames[2] = body;
    return 3;
}

bool client_session_output(client_session_t *self, uint64_t now_us,
                           slice_t frames[NATIVE_FRAMES_MAX], size_t *count)
{
    frames[0] = slice(self->header, sizeof self->header);
    if (self->controls_n > 0) {
        client_session_control_t control = self->controls[0];
        self->controls_n--;
        memmove(self->controls, self->controls + 1, self->controls_n * sizeof control);
        *count = write_control(self, control, frames);
        return true;
    }
    if (self->phase != UP) {
        return false;
    }
    if (client_upload_needs_ping(&self->upload)) {
        *count = write_control(self, (client_session_control_t){.command = NATIVE_PING}, frames);
        return true;
    }
    client_call_t *call = next_call(self, now_us);
    if (call) {
        *count = write_call(self, call, now_us, frames);
    }
    return call;
}
