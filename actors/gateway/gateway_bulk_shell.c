/* Keeps the gateway's turns short when many connections transfer large amounts.
 *
 * A connection whose last read or write was small is served in every turn, and first. The others wait in one queue for
 * each direction, and a turn serves that queue only for a limited time. Time is the measure because the cost of a byte
 * varies widely with TLS, JSON and the number of requests. */
#include "actors/gateway/gateway_private_shell.h"
#include "base/time/clock_shell.h"

enum {
    BULK_BYTES = INTAKE_SMALL_BYTES, /* the smallest read that intake_read_bytes() allows */
    BULK_TURN_US = 500               /* for each direction */
};

void gateway_bulk_note(client_t *client, bulk_kind_t kind, size_t bytes)
{
    client->bulk[kind].is_bulk = bytes >= BULK_BYTES;
}

bool gateway_bulk_defer(gateway_t *self, client_t *client, bulk_kind_t kind)
{
    bulk_link_t *link = &client->bulk[kind];
    if (link->is_bulk && !link->is_queued) {
        link->is_queued = true;
        TAILQ_INSERT_TAIL(&self->bulk[kind], client, bulk[kind].entry);
    }
    return link->is_queued;
}

static void leave_queue(gateway_t *self, client_t *client, bulk_kind_t kind)
{
    bulk_link_t *link = &client->bulk[kind];
    if (link->is_queued) {
        link->is_queued = false;
        TAILQ_REMOVE(&self->bulk[kind], client, bulk[kind].entry);
    }
}

void gateway_bulk_serve(gateway_t *self, bulk_kind_t kind,
                        void (*serve)(gateway_t *self, client_t *client))
{
    client_t *client = TAILQ_FIRST(&self->bulk[kind]);
    uint64_t end_us =
        client && TAILQ_NEXT(client, bulk[kind].entry) ? clock_monotonic_us() + BULK_TURN_US : 0;
    while ((client = TAILQ_FIRST(&self->bulk[kind]))) {
        leave_queue(self, client, kind);
        serve(self, client);
        if (TAILQ_FIRST(&self->bulk[kind]) && clock_monotonic_us() >= end_us) {
            return;
        }
    }
}

void gateway_bulk_forget(gateway_t *self, client_t *client)
{
    leave_queue(self, client, BULK_READ);
    leave_queue(self, client, BULK_WRITE);
}
