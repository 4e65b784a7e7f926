#include "client/native/calls/client_calls.h"

#include <assert.h>
#include <stdio.h>

#include "base/time/deadline.h"

/* An id says where the call is, and is never used twice. */
enum { ID_SLOT_BITS = 16 };

void client_calls_init(client_calls_t *self)
{
    *self = (client_calls_t){.first_us = UINT64_MAX};
    TAILQ_INIT(&self->waiting);
    for (size_t i = 0; i < CLIENT_CALLS_FLIGHT_MAX; i++) {
        self->free_slots[i] = (uint16_t)(CLIENT_CALLS_FLIGHT_MAX - 1 - i);
    }
}

/* Returns the first waiting call that yields, or NULL if the last one does not. */
static client_call_t *first_yielding(client_calls_t *self)
{
    const client_call_t *last = TAILQ_LAST(&self->waiting, client_call_list);
    client_call_t *call = last && last->yields ? TAILQ_FIRST(&self->waiting) : NULL;
    while (call && !call->yields) {
        call = TAILQ_NEXT(call, link);
    }
    return call;
}

static void insert(client_calls_t *self, client_call_t *call, client_call_t *next)
{
    if (next) {
        TAILQ_INSERT_BEFORE(next, call, link);
    } else {
        TAILQ_INSERT_TAIL(&self->waiting, call, link);
    }
    call->is_waiting = true;
    self->waiting_n++;
    self->barriers += call->is_barrier;
    self->pauses += call->not_before_us > 0;
    self->first_us = earlier(self->first_us, call->deadline_us);
}

void client_calls_wait(client_calls_t *self, client_call_t *call, bool in_front)
{
    insert(self, call,
           in_front       ? TAILQ_FIRST(&self->waiting)
           : call->yields ? NULL
                          : first_yielding(self));
}

/* A repeated read can be anywhere in the queue, so it says nothing about a write's place. */
static bool stays_ahead(const client_call_t *other, const client_call_t *call)
{
    if (client_call_is_application_write(call) && other->is_repeatable) {
        return true;
    }
    return other->yields == call->yields ? other->number < call->number : call->yields;
}

void client_calls_wait_again(client_calls_t *self, client_call_t *call)
{
    client_call_t *other = TAILQ_FIRST(&self->waiting);
    while (other && stays_ahead(other, call)) {
        other = TAILQ_NEXT(other, link);
    }
    insert(self, call, other);
}

static void stop_waiting(client_calls_t *self, client_call_t *call)
{
    TAILQ_REMOVE(&self->waiting, call, link);
    call->is_waiting = false;
    self->waiting_n--;
    self->barriers -= call->is_barrier;
    self->pauses -= call->not_before_us > 0;
}

void client_calls_launch(client_calls_t *self, client_call_t *call)
{
    assert(self->flight_n < CLIENT_CALLS_FLIGHT_MAX && call->id == 0);
    stop_waiting(self, call);
    self->flight_n++;
    self->barriers += call->is_barrier;
    uint16_t slot = self->free_slots[CLIENT_CALLS_FLIGHT_MAX - self->flight_n];
    assert(!self->flight[slot]);
    self->flight[slot] = call;
    call->id = ++self->sequence << ID_SLOT_BITS | slot;
    self->flight_writes += !call->is_repeatable;
}

static size_t slot_of(uint64_t id)
{
    return (size_t)(id & ((1u << ID_SLOT_BITS) - 1));
}

void client_calls_remove(client_calls_t *self, client_call_t *call)
{
    if (call->id == 0) {
        stop_waiting(self, call);
        return;
    }
    size_t slot = slot_of(call->id);
    assert(self->flight[slot] == call);
    self->flight[slot] = NULL;
    buf_deinit(&call->parts);
    self->free_slots[CLIENT_CALLS_FLIGHT_MAX - self->flight_n] = (uint16_t)slot;
    self->flight_n--;
    self->barriers -= call->is_barrier;
    self->flight_writes -= !call->is_repeatable;
    call->id = 0;
}

bool client_call_is_open(const client_call_t *call)
{
    return call->id || call->is_waiting;
}

client_call_t *client_calls_find(const client_calls_t *self, uint64_t id)
{
    size_t slot = slot_of(id);
    client_call_t *call = slot < CLIENT_CALLS_FLIGHT_MAX ? self->flight[slot] : NULL;
    return call && call->id == id ? call : NULL;
}

client_call_t *client_calls_any_flight(const client_calls_t *self)
{
    client_call_t *call = NULL;
    for (size_t slot = 0; slot < CLIENT_CALLS_FLIGHT_MAX && self->flight_n > 0 && !call; slot++) {
        call = self->flight[slot];
    }
    return call;
}

bool client_calls_are_idle(const client_calls_t *self)
{
    for (size_t slot = 0; slot < CLIENT_CALLS_FLIGHT_MAX; slot++) {
        const client_call_t *call = self->flight[slot];
        if (call && (call->yields || !call->on_message || call->deadline_us != UINT64_MAX)) {
            return false;
        }
    }
    return true;
}

bool client_calls_has_application_write(const client_calls_t *self)
{
    return client_calls_has_write_since(self, 0);
}

bool client_calls_has_write_since(const client_calls_t *self, uint64_t number)
{
    for (size_t slot = 0; slot < CLIENT_CALLS_FLIGHT_MAX; slot++) {
        const client_call_t *call = self->flight[slot];
        if (call && client_call_is_application_write(call) && call->number >= number) {
            return true;
        }
    }
    return false;
}

static bool holds(const client_call_t *barrier, const client_call_t *call)
{
    return barrier && barrier->is_barrier && barrier->holds_from <= call->number;
}

bool client_calls_is_held(const client_calls_t *self, const client_call_t *call)
{
    if (self->barriers == 0 || !client_call_is_application_write(call)) {
        return false;
    }
    for (const client_call_t *other = TAILQ_FIRST(&self->waiting); other;
         other = TAILQ_NEXT(other, link)) {
        if (holds(other, call)) {
            return true;
        }
    }
    for (size_t slot = 0; slot < CLIENT_CALLS_FLIGHT_MAX; slot++) {
        if (holds(self->flight[slot], call)) {
            return true;
        }
    }
    return false;
}

/* Most calls end long before their deadline, so all of them are looked at only when the first one may have passed. */
client_call_t *client_calls_expired(client_calls_t *self, uint64_t now_us)
{
    if (now_us < self->first_us) {
        return NULL;
    }
    uint64_t first_us = UINT64_MAX;
    for (client_call_t *call = TAILQ_FIRST(&self->waiting); call; call = TAILQ_NEXT(call, link)) {
        if (now_us >= call->deadline_us) {
            return call;
        }
        first_us = earlier(first_us, call->deadline_us);
    }
    for (size_t slot = 0; slot < CLIENT_CALLS_FLIGHT_MAX && self->flight_n > 0; slot++) {
        client_call_t *call = self->flight[slot];
        if (call && now_us >= call->deadline_us) {
            return call;
        }
        first_us = call ? earlier(first_us, call->deadline_us) : first_us;
    }
    self->first_us = first_us;
    return NULL;
}

uint64_t client_calls_deadline(const client_calls_t *self, uint64_t since_us)
{
    uint64_t deadline_us = self->first_us;
    for (const client_call_t *call = TAILQ_FIRST(&self->waiting); call && self->pauses > 0;
         call = TAILQ_NEXT(call, link)) {
        if (call->not_before_us > since_us) {
            deadline_us = earlier(deadline_us, call->not_before_us);
        }
    }
    return deadline_us;
}

/* ---- one call ---- */

void client_call_fail(client_call_t *self, grpc_code_t code, slice_t text, bool may_have_happened,
                      uint64_t now_us)
{
    self->code = code;
    self->text = text;
    self->answer = slice(NULL, 0);
    self->may_have_happened = may_have_happened;
    self->on_done(self, now_us);
}

bool client_call_is_application_write(const client_call_t *self)
{
    return self->yields && !self->is_repeatable;
}

bool client_call_needs_voter(grpc_code_t code, slice_t text)
{
    return code == GRPC_FAILED_PRECONDITION &&
           slice_equal(text, slice_str(api_error_text(API_NOT_SUPPORTED_FOR_LEARNER)));
}

bool client_call_should_repeat(const client_call_t *self, grpc_code_t code, slice_t text)
{
    bool is_overload = slice_equal(text, slice_str(api_error_text(API_TOO_MANY_REQUESTS)));
    return self->is_repeatable &&
           (code == GRPC_UNAVAILABLE || (code != GRPC_OK && self->is_barrier && is_overload));
}

bool client_call_may_be_done(grpc_code_t code, slice_t text)
{
    switch (code) {
    case GRPC_UNAVAILABLE:
        return !slice_equal(text, slice_str(api_error_text(API_NO_LEADER))) &&
               !slice_equal(text, slice_str(api_error_text(API_NOT_SENT)));
    case GRPC_UNKNOWN: return !slice_equal(text, slice_str(api_error_text(API_TOO_MANY_REQUESTS)));
    case GRPC_CANCELLED:
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_INTERNAL:
    case GRPC_DATA_LOSS: return true;
    default: return false;
    }
}

enum {
    REPEAT_FIRST_US = 50000, /* before a read that was refused is said again; doubles */
    REPEAT_MAX_US = 1000000,
};

uint64_t client_call_backoff_us(const client_call_t *self)
{
    return backoff_delay(self->refusals, REPEAT_FIRST_US, REPEAT_MAX_US);
}

uint32_t client_call_timeout_ms(const client_call_t *self, uint64_t now_us)
{
    if (self->deadline_us == UINT64_MAX || self->moves_deadline) {
        return 0;
    }
    uint64_t left_ms = self->deadline_us > now_us ? (self->deadline_us - now_us + 999) / 1000 : 1;
    return left_ms < UINT32_MAX ? (uint32_t)left_ms : UINT32_MAX;
}

const char *client_call_explanation(slice_t text)
{
    return slice_equal(text, slice_str(api_error_text(API_USER_EMPTY)))
               ? " (authentication is enabled, and this client is not logged in)"
               : "";
}

void client_call_refusal(const client_call_t *call, char out[CLIENT_REFUSAL_BYTES])
{
    /* Like etcd's, the lock and election services report a missing permission with the code UNKNOWN. */
    bool is_denied = call->code == GRPC_UNKNOWN &&
                     slice_equal(call->text, slice_str(api_error_text(API_PERMISSION_DENIED)));
    bool is_refused = is_denied || call->code == GRPC_PERMISSION_DENIED ||
                      call->code == GRPC_UNAUTHENTICATED || call->code == GRPC_INVALID_ARGUMENT ||
                      call->code == GRPC_RESOURCE_EXHAUSTED ||
                      client_call_needs_voter(call->code, call->text);
    snprintf(out, CLIENT_REFUSAL_BYTES, "%.*s%s", is_refused ? (int)call->text.len : 0,
             is_refused ? (const char *)call->text.data : "",
             is_refused ? client_call_explanation(call->text) : "");
}
