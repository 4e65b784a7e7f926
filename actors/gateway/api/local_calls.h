/* local_calls: calls that a member makes to itself, such as health probes, the publisher's watch and the steps of a
 * lock. They take the same path as a client's call, except that callbacks receive the responses, RPC metrics do not
 * count them, and learners serve them. Pure. */
#pragma once

#include "actors/gateway/api/api.h"
#include "actors/gateway/api/caller.h"

/* Embedded in its owner, which must outlive the call. The callbacks may run inside any function of the api and, like
 * those of a sink, must not call the api. */
struct local_call {
    void *context;
    /* Receives one response message. NULL discards responses. */
    void (*message)(void *context, slice_t message);
    /* Replaces `message` for owners that forward responses to a slow reader. Takes the reference. The bytes count as
     * unsent until the owner calls api_call_sent, which provides backpressure. */
    void (*take)(void *context, bytes_t **message_p);
    void (*finish)(void *context, grpc_code_t code, const char *text);
    uint64_t id;         /* for api_call_*; 0 = no call is open */
    uint64_t parent;     /* the call of which it is a step; 0 = none */
    bool is_own;         /* the member's own call, which has all permissions */
    caller_t *caller;    /* otherwise its credentials; borrowed, NULL = anonymous */
    unsigned flags;      /* CALL_* flags */
    uint64_t connection; /* of the client for which it works, as in api_call_t; 0 = none */
    size_t page_bytes; /* a stream's largest message, and how far it reads ahead; 0 = the default */
};

void local_call_begin(local_call_t *self, api_t *api, method_t method, uint64_t now_us);
/* Begins a call, sends its only request and half-closes it. Takes the reference. */
void local_call_unary(local_call_t *self, api_t *api, method_t method, bytes_t **request_p,
                      uint64_t now_us);
/* Cancels the call if it is still open. No callback runs afterwards. */
void local_call_cancel(local_call_t *self, api_t *api);

/* ---- for the request core ---- */

static inline void local_call_message(const local_call_t *self, api_t *api, bytes_t **message_p)
{
    size_t len = bytes_len(*message_p);
    if (self->take) {
        self->take(self->context, message_p);
        return;
    }
    if (self->message) {
        self->message(self->context, bytes_slice(*message_p));
    }
    bytes_unref(message_p);
    api_call_sent(api, self->id, len); /* it has been consumed */
}

static inline void local_call_finish(local_call_t *self, grpc_code_t code, const char *text)
{
    self->id = 0;
    self->finish(self->context, code, text);
}
