#include "actors/gateway/zmq/router.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/zmq/fifo.h"
#include "base/big_endian.h"
#include "base/containers/table.h"
#include "base/xalloc.h"
#include "messages/zmq/native_frame.h"

enum {
    COPIED_BYTES_MAX = 2048, /* larger bodies are cheaper to reference than to copy */
    SENT_KEPT_BYTES = 65536  /* sent bytes that may remain at the front of `own` */
};

/* A referenced body. It is sent at offset `at` of `own`, counted from the start of the connection. */
typedef struct {
    uint64_t at;
    bytes_t *bytes;
} router_body_t;

typedef struct {
    zmtp_client_t client; /* must be first, because the callbacks cast it */
    bytes_t *name;
    uint64_t name_hash;
    bool is_registered; /* registered in `by_name` */
    size_t frames;      /* frames received of an incomplete message */
    uint64_t own_base;  /* bytes that have been removed from the front of `own` */
    fifo_t bodies;      /* router_body_t */
    size_t body_sent;   /* bytes sent of the first body */
    size_t body_bytes;  /* total size of `bodies` */
} dealer_t;

struct router {
    zmtp_server_t server;
    router_cfg_t cfg;
    router_sink_t sink;
    table_t by_name;
    /* An item of `by_name`, or NULL. It saves hashing the route of consecutive messages. */
    dealer_t *last_receiver;
    uint32_t next_name;
};

/* ---- routing ids ---- */

static dealer_t *find(const router_t *self, slice_t name, uint64_t hash)
{
    size_t cursor = 0;
    dealer_t *dealer = NULL;
    while ((dealer = table_next(&self->by_name, hash, &cursor))) {
        if (slice_equal(bytes_slice(dealer->name), name)) {
            return dealer;
        }
    }
    return NULL;
}

/* Registers the client's routing id if necessary. Returns false if another connection has it. */
static bool claim_name(router_t *self, dealer_t *dealer)
{
    if (!dealer->is_registered && !find(self, bytes_slice(dealer->name), dealer->name_hash)) {
        table_add(&self->by_name, dealer->name_hash, dealer);
        dealer->is_registered = true;
    }
    return dealer->is_registered;
}

static void set_name(dealer_t *dealer, slice_t name)
{
    bytes_unref(&dealer->name);
    dealer->name = bytes_new(name.data, name.len);
    dealer->name_hash = hash_slice(name);
}

static bool on_greeted(void *context, zmtp_client_t *client, slice_t name)
{
    router_t *self = context;
    dealer_t *dealer = (dealer_t *)client;
    if (name.len > 0) {
        set_name(dealer, name);
        (void)claim_name(self, dealer);
        return true;
    }
    do { /* a client may have chosen the same id itself */
        uint8_t given[5] = {0};
        write_be(given + 1, self->next_name++, 4);
        set_name(dealer, slice(given, sizeof given));
    } while (!claim_name(self, dealer));
    return true;
}

/* ---- input ---- */

/* The first frames of a message. The slices point into the input. */
typedef struct {
    slice_t whole[NATIVE_FRAMES_MAX], bodies[NATIVE_FRAMES_MAX];
    size_t count; /* all frames, including those that are not stored */
} router_message_t;

static size_t kept_frames(size_t count)
{
    return count < NATIVE_FRAMES_MAX ? count : NATIVE_FRAMES_MAX;
}

/* Frames beyond NATIVE_FRAMES_MAX are only counted. */
static void add_frame(router_message_t *message, const zmtp_frame_t *frame, slice_t *in)
{
    if (message->count < NATIVE_FRAMES_MAX) {
        message->whole[message->count] = slice(in->data, frame->size);
        message->bodies[message->count] = frame->body;
    }
    message->count++;
}

static void deliver(router_t *self, dealer_t *dealer, const router_message_t *message)
{
    if (claim_name(self, dealer)) {
        self->sink.message(self->sink.context, &dealer->client, bytes_slice(dealer->name),
                           message->bodies, message->count);
    }
}

/* Parses again the frames that were kept of an incomplete message. They are at the front of the input, without the
 * commands that arrived between them. */
static void reparse_frames(const router_t *self, size_t count, slice_t *in,
                           router_message_t *message)
{
    zmtp_frame_t frame;
    for (size_t i = kept_frames(count); i > 0; i--) {
        int rc = zmtp_read_frame(*in, self->cfg.frame_max, &frame);
        assert(rc == 0);
        (void)rc;
        add_frame(message, &frame, in);
        *in = slice_skip(*in, frame.size);
    }
    message->count = count;
}

static zmtp_state_t on_input(void *context, zmtp_client_t *client, slice_t in, zmtp_rest_t *rest)
{
    router_t *self = context;
    dealer_t *dealer = (dealer_t *)client;
    router_message_t message = {.count = 0};
    zmtp_frame_t frame;
    int rc = 0;
    reparse_frames(self, dealer->frames, &in, &message);
    while ((rc = zmtp_read_frame(in, self->cfg.frame_max, &frame)) == 0) {
        if (frame.flags & ZMTP_COMMAND) {
            zmtp_server_command(&self->server, client, frame.body);
        } else {
            add_frame(&message, &frame, &in);
            if (!(frame.flags & ZMTP_MORE)) {
                deliver(self, dealer, &message);
                message.count = 0;
            }
        }
        in = slice_skip(in, frame.size);
    }
    dealer->frames = message.count;
    rest->count = kept_frames(message.count);
    memcpy(rest->parts, message.whole, rest->count * sizeof *rest->parts);
    rest->parts[rest->count++] = in;
    return rc == ZMTP_PARTIAL ? ZMTP_OK : ZMTP_BROKEN;
}

/* ---- output ---- */

/* Removes sent bytes from the front of `own`, rarely enough that the copying is amortised. */
static void compact_output(dealer_t *dealer)
{
    zmtp_client_t *client = &dealer->client;
    if (client->own_sent == client->own.len) {
        dealer->own_base += client->own.len;
        buf_deinit(&client->own);
        client->own_sent = 0;
    } else if (client->own_sent > SENT_KEPT_BYTES && client->own_sent > client->own.len / 2) {
        client->own.len -= client->own_sent;
        memmove(client->own.data, client->own.data + client->own_sent, client->own.len);
        dealer->own_base += client->own_sent;
        client->own_sent = 0;
    }
}

static size_t unsent_bytes(const dealer_t *dealer)
{
    return zmtp_client_wire(&dealer->client).len + zmtp_client_own(&dealer->client).len +
           dealer->body_bytes - dealer->body_sent;
}

/* The limits apply to what is already queued, so a single response may have any size. */
static bool can_queue(const router_t *self, const dealer_t *dealer, bool has_body)
{
    return zmtp_client_own(&dealer->client).len <= self->cfg.waiting_max &&
           !(has_body && dealer->client.is_blocked && unsent_bytes(dealer) > MEMORY_LIGHT_BYTES &&
             memory_is_exhausted(self->cfg.memory));
}

bool router_send(router_t *self, slice_t route, slice_t header, const bytes_t *body)
{
    dealer_t *dealer = self->last_receiver;
    if (!dealer || !slice_equal(bytes_slice(dealer->name), route)) {
        dealer = find(self, route, hash_slice(route));
        self->last_receiver = dealer;
    }
    if (!dealer || !can_queue(self, dealer, body)) {
        return false;
    }
    buf_t *own = &dealer->client.own;
    zmtp_write_frame(own, body ? ZMTP_MORE : 0, header);
    if (body && bytes_len(body) <= COPIED_BYTES_MAX) {
        zmtp_write_frame(own, 0, bytes_slice(body));
    } else if (body) {
        zmtp_write_head(own, 0, bytes_len(body));
        router_body_t *place = fifo_push(&dealer->bodies);
        *place = (router_body_t){.at = dealer->own_base + own->len, .bytes = bytes_ref(body)};
        dealer->body_bytes += bytes_len(body);
    }
    zmtp_server_wake(&self->server, &dealer->client);
    return true;
}

zmtp_client_t *router_client(const router_t *self, slice_t route)
{
    dealer_t *dealer = find(self, route, hash_slice(route));
    return dealer ? &dealer->client : NULL;
}

size_t router_unsent(const router_t *self, slice_t route)
{
    const dealer_t *dealer = find(self, route, hash_slice(route));
    return dealer ? unsent_bytes(dealer) : 0;
}

static size_t on_output(const void *context, const zmtp_client_t *client, slice_t *parts)
{
    (void)context;
    const dealer_t *dealer = (const dealer_t *)client;
    size_t from = client->own_sent;
    size_t count = 0;
    size_t i = 0;
    for (; i < dealer->bodies.count && count + 2 < ZMTP_PARTS_MAX; i++) {
        const router_body_t *body = fifo_at(&dealer->bodies, i);
        size_t to = (size_t)(body->at - dealer->own_base);
        if (to > from) {
            parts[count++] = slice(client->own.data + from, to - from);
        }
        parts[count++] = slice_skip(bytes_slice(body->bytes), i == 0 ? dealer->body_sent : 0);
        from = to;
    }
    if (i == dealer->bodies.count && client->own.len > from) {
        parts[count++] = slice(client->own.data + from, client->own.len - from);
    }
    return count;
}

static size_t step(size_t left, size_t bytes)
{
    return left < bytes ? left : bytes;
}

static void drop_body(dealer_t *dealer)
{
    router_body_t *body = fifo_front(&dealer->bodies);
    dealer->body_bytes -= bytes_len(body->bytes);
    dealer->body_sent = 0;
    bytes_unref(&body->bytes);
    fifo_pop(&dealer->bodies);
}

static bool on_sent(void *context, zmtp_client_t *client, size_t bytes)
{
    (void)context;
    dealer_t *dealer = (dealer_t *)client;
    while (bytes > 0) {
        const router_body_t *body = fifo_front(&dealer->bodies);
        size_t to = body ? (size_t)(body->at - dealer->own_base) : client->own.len;
        size_t of_own = step(to - client->own_sent, bytes);
        client->own_sent += of_own;
        bytes -= of_own;
        assert(body || bytes == 0);
        if (bytes > 0) {
            size_t of_body = step(bytes_len(body->bytes) - dealer->body_sent, bytes);
            dealer->body_sent += of_body;
            bytes -= of_body;
            if (dealer->body_sent == bytes_len(body->bytes)) {
                drop_body(dealer);
            }
        }
    }
    compact_output(dealer);
    return client->own.len > client->own_sent || dealer->bodies.count > 0;
}

/* ---- lifecycle ---- */

static zmtp_client_t *create(void *context)
{
    (void)context;
    dealer_t *dealer = xcalloc(1, sizeof *dealer);
    fifo_init(&dealer->bodies, sizeof(router_body_t));
    return &dealer->client;
}

static void destroy(void *context, zmtp_client_t *client)
{
    router_t *self = context;
    dealer_t *dealer = (dealer_t *)client;
    if (dealer->is_registered) {
        table_remove(&self->by_name, dealer->name_hash, dealer);
        self->last_receiver = NULL;
        self->sink.left(self->sink.context, client, bytes_slice(dealer->name));
    }
    while (dealer->bodies.count) {
        drop_body(dealer);
    }
    fifo_deinit(&dealer->bodies);
    bytes_unref(&dealer->name);
    free(dealer);
}

router_t *router_new(const router_cfg_t *cfg, const router_sink_t *sink)
{
    static const zmtp_ops_t ops = {.create = create,
                                   .greeted = on_greeted,
                                   .input = on_input,
                                   .output = on_output,
                                   .sent = on_sent,
                                   .destroy = destroy};
    enum { TYPE_IN_ZMTP_2 = 6 };
    const zmtp_server_cfg_t server = {.type = "ROUTER",
                                      .peers = {"DEALER", "REQ", "ROUTER"},
                                      .type_2 = TYPE_IN_ZMTP_2,
                                      .frame_max = cfg->frame_max,
                                      .memory = cfg->memory,
                                      .queued_bytes = cfg->queued_bytes,
                                      .pongs_max = 65536,
                                      .handshake_us = cfg->handshake_us};
    router_t *self = xcalloc(1, sizeof *self);
    zmtp_server_init(&self->server, &server, &ops, self);
    self->cfg = *cfg;
    self->sink = *sink;
    return self;
}

void router_destroy(router_t **self_p)
{
    router_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        zmtp_server_deinit(&self->server);
        table_deinit(&self->by_name);
        free(self);
    }
}

zmtp_server_t *router_server(router_t *self)
{
    return &self->server;
}
