/* The part of client_session that keeps a Native/Endpoints call open, and passes its responses to client_failover. */
#include "client/native/connection/client_session_private.h"

#include "base/time/deadline.h"

/* A refused call is repeated after one to two of these intervals, or after a login. */
enum { RETRY_US = 30000000 };

static void on_message(client_call_t *call, slice_t body, uint64_t now_us)
{
    client_session_t *self = call->owner;
    client_failover_learn(&self->failover, body, now_us);
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    client_session_t *self = call->owner;
    self->ask_endpoints_us = now_us + RETRY_US + prng_below(&self->failover.random, RETRY_US);
}

uint64_t client_session_endpoints_deadline(const client_session_t *self)
{
    bool may_ask = self->phase == UP && self->member.lists_endpoints && self->cfg.learns &&
                   !client_call_is_open(&self->endpoints_call);
    return may_ask ? self->ask_endpoints_us : DEADLINE_NONE;
}

void client_session_ask_endpoints(client_session_t *self, uint64_t now_us)
{
    if (now_us >= client_session_endpoints_deadline(self)) {
        self->endpoints_call = (client_call_t){.method = "quoral.Native/Endpoints",
                                               .is_repeatable = true,
                                               .deadline_us = DEADLINE_NONE,
                                               .on_message = on_message,
                                               .on_done = on_done,
                                               .owner = self};
        client_session_call(self, &self->endpoints_call, now_us);
    }
}

void client_session_set_learning(client_session_t *self, bool learns, uint64_t now_us)
{
    self->cfg.learns = learns;
    if (!learns) {
        client_session_cancel(self, &self->endpoints_call, now_us);
        client_failover_forget(&self->failover);
    }
    if (!learns && self->failover.is_learned) {
        client_session_move(self, now_us);
        if (self->phase == DIALLING) {
            client_session_broken(self, self->link.number, "learning was turned off", now_us);
        }
    }
    self->ask_endpoints_us = 0;
}

void client_session_list_endpoints(const client_session_t *self, buf_t *out)
{
    client_failover_list(&self->failover, out);
}

const char *client_session_endpoint(const client_session_t *self)
{
    return self->failover.url;
}

client_dial_order_t client_session_address_order(const client_session_t *self)
{
    return self->failover.address_order;
}
