#include "tests/support/zmtp_peer.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"

zmtp_peer_t *zmtp_peer_dial(zmtp_server_t *server, uint64_t now_us)
{
    zmtp_peer_t *self = xcalloc(1, sizeof *self);
    self->capacity = SIZE_MAX;
    self->at_once = SIZE_MAX;
    self->greeting = ZMTP_GREETING_BYTES;
    self->client = zmtp_server_add(server, self, now_us);
    return self;
}

void zmtp_peer_hang_up(zmtp_server_t *server, zmtp_peer_t **self_p)
{
    zmtp_server_remove(server, &(*self_p)->client);
    buf_deinit(&(*self_p)->got);
    free(*self_p);
    *self_p = NULL;
}

size_t zmtp_peer_take(zmtp_server_t *server, zmtp_client_t *client, size_t capacity, buf_t *got)
{
    slice_t parts[ZMTP_PARTS_MAX];
    size_t count = zmtp_server_output(server, client, SIZE_MAX, parts);
    size_t sent = 0;
    assert(count > 0 || client->is_closing);
    for (size_t i = 0; i < count; i++) {
        size_t taken = parts[i].len < capacity - sent ? parts[i].len : capacity - sent;
        assert(parts[i].len > 0);
        buf_append(got, parts[i].data, taken);
        sent += taken;
    }
    return sent;
}

void zmtp_peers_run(zmtp_server_t *server)
{
    zmtp_client_t *next = NULL;
    while ((next = zmtp_server_next(server))) {
        zmtp_peer_t *peer = next->connection;
        size_t capacity = peer->at_once < peer->capacity ? peer->at_once : peer->capacity;
        size_t sent = zmtp_peer_take(server, next, capacity, &peer->got);
        peer->capacity -= peer->capacity == SIZE_MAX ? 0 : sent;
        zmtp_server_sent(server, next, sent, peer->capacity == 0);
    }
}
