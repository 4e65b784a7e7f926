#include "client/native/calls/client_inbox.h"

/* Sentinels that `last` points to when the consumer is asleep or the inbox is closed. */
static const client_call_t asleep = {0};
static const client_call_t closed = {0};

static client_call_t *sentinel(const client_call_t *which)
{
    return (client_call_t *)(uintptr_t)which; /* compared, never written to */
}

client_inbox_answer_t client_inbox_put(client_inbox_t *self, client_call_t *call)
{
    client_call_t *last = atomic_load_explicit(&self->last, memory_order_relaxed);
    do {
        if (last == sentinel(&closed)) {
            return CLIENT_INBOX_CLOSED;
        }
        call->next = last == sentinel(&asleep) ? NULL : last;
    } while (!atomic_compare_exchange_weak_explicit(&self->last, &last, call, memory_order_acq_rel,
                                                    memory_order_relaxed));
    return last == sentinel(&asleep) ? CLIENT_INBOX_PUT_WAKE : CLIENT_INBOX_PUT;
}

static client_call_t *replace(client_inbox_t *self, client_call_t *with)
{
    client_call_t *last = atomic_exchange_explicit(&self->last, with, memory_order_acq_rel);
    client_call_t *first = NULL;
    while (last && last != sentinel(&asleep) && last != sentinel(&closed)) {
        client_call_t *before = last->next;
        last->next = first;
        first = last;
        last = before;
    }
    return first;
}

client_call_t *client_inbox_take(client_inbox_t *self)
{
    return atomic_load(&self->last) == sentinel(&closed) ? NULL : replace(self, NULL);
}

bool client_inbox_sleep(client_inbox_t *self)
{
    client_call_t *empty = NULL;
    return atomic_compare_exchange_strong(&self->last, &empty, sentinel(&asleep));
}

bool client_inbox_is_asleep(const client_inbox_t *self)
{
    return atomic_load(&self->last) == sentinel(&asleep);
}

client_call_t *client_inbox_close(client_inbox_t *self)
{
    return replace(self, sentinel(&closed));
}
