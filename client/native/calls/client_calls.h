/* client_calls: which calls wait to be sent, and which wait for an answer. Pure; embedded in client_session. */
#pragma once

#include "client/native/calls/client_call.h"

enum { CLIENT_CALLS_FLIGHT_MAX = 4096 }; /* what servers take */

typedef struct {
    client_call_t *flight[CLIENT_CALLS_FLIGHT_MAX];
    uint16_t free_slots[CLIENT_CALLS_FLIGHT_MAX];
    size_t flight_n;
    size_t flight_writes; /* those that are not repeatable */
    size_t barriers;      /* waiting or in flight */
    uint64_t sequence;
    TAILQ_HEAD(client_call_list, client_call) waiting; /* in the order of sending */
    size_t waiting_n;
    size_t pauses;     /* of those waiting: how many have a `not_before_us` */
    uint64_t first_us; /* no deadline is earlier */
} client_calls_t;

void client_calls_init(client_calls_t *self);

/* With `in_front` before all others; otherwise behind them, but before those that yield unless it does. */
void client_calls_wait(client_calls_t *self, client_call_t *call, bool in_front);
/* Where it would be if it had never been sent, so that others do not overtake it. */
void client_calls_wait_again(client_calls_t *self, client_call_t *call);
/* From the waiting ones to those in flight, of which there must be fewer than CLIENT_CALLS_FLIGHT_MAX; gives it an
 * id. */
void client_calls_launch(client_calls_t *self, client_call_t *call);
/* From wherever it is. Its id is 0 then. */
void client_calls_remove(client_calls_t *self, client_call_t *call);
/* Whether it is waiting or in flight. */
bool client_call_is_open(const client_call_t *call);

/* In flight; NULL: none has that id. */
client_call_t *client_calls_find(const client_calls_t *self, uint64_t id);
/* Any one in flight, NULL: there is none. */
client_call_t *client_calls_any_flight(const client_calls_t *self);
/* Returns whether nothing is in flight but the library's endless streams, which any member can resume. */
bool client_calls_are_idle(const client_calls_t *self);
/* Returns whether a write of the application, as opposed to one of the library, is in flight. */
bool client_calls_has_application_write(const client_calls_t *self);
/* Returns whether a write of the application with at least this number is in flight. */
bool client_calls_has_write_since(const client_calls_t *self, uint64_t number);
/* Returns whether a barrier holds this waiting call back. */
bool client_calls_is_held(const client_calls_t *self, const client_call_t *call);
/* Any one whose deadline has passed; NULL: none. */
client_call_t *client_calls_expired(client_calls_t *self, uint64_t now_us);
/* When client_calls_expired may find one, though it may be none yet; or the end of a pause after `since_us`: calls
 * whose pause was over by then wait for something else. */
uint64_t client_calls_deadline(const client_calls_t *self, uint64_t since_us);

/* ---- one call ---- */

/* Returns whether it is a write of the application, as opposed to a read or a call of the library. */
bool client_call_is_application_write(const client_call_t *self);
/* A learner answers so, whatever most calls ask for: it has no vote yet, and has done nothing. */
bool client_call_needs_voter(grpc_code_t code, slice_t text);
/* Returns whether the session should send a failed call again after a pause. */
bool client_call_should_repeat(const client_call_t *self, grpc_code_t code, slice_t text);
/* Whether a write that ended so may be in the log. The server says by itself what was refused before. */
bool client_call_may_be_done(grpc_code_t code, slice_t text);
enum { CLIENT_REFUSAL_BYTES = 128 };
/* Why the server refuses a call that has ended, such as for want of a right. "" if it does not, or if that goes by
 * itself: a lease that has ended, a member that has no leader. */
void client_call_refusal(const client_call_t *call, char out[CLIENT_REFUSAL_BYTES]);
/* Returns an explanation to append to the server's error `text`, or "" if the text needs none. */
const char *client_call_explanation(slice_t text);
/* How long to wait before a read that was refused is said again. */
uint64_t client_call_backoff_us(const client_call_t *self);
/* What is left, for the server; 0: it is not told. */
uint32_t client_call_timeout_ms(const client_call_t *self, uint64_t now_us);
/* Ends a call with an error. It must already have been removed from its client_calls. */
void client_call_fail(client_call_t *self, grpc_code_t code, slice_t text, bool may_have_happened,
                      uint64_t now_us);
