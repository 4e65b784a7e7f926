/* The order in which a session's responses leave. A client that does not accept PART messages gets them first in,
 * first out. For the others, lease renewals go first, and small responses alternate with watch events and with
 * the parts of large ones. The responses of one call always keep their order. */
#include "actors/gateway/zmq/sessions_private.h"

#include <stdlib.h>

#include "base/xalloc.h"

/* The responses of one call, beginning with one that is sent in parts or belongs to a Watch. */
typedef struct {
    uint64_t id;        /* the client's call id */
    fifo_t responses;   /* session_out_t */
    size_t offset;      /* bytes of the first body that have been sent */
    size_t turn_octets; /* sent since the lane came to the front */
} lane_t;

void session_replies_init(session_replies_t *self)
{
    *self = (session_replies_t){.lane_by_id.is_keyed = true};
    fifo_init(&self->urgent, sizeof(session_out_t));
    fifo_init(&self->ordinary, sizeof(session_out_t));
    fifo_init(&self->lanes, sizeof(lane_t *));
}

static void drop_all(fifo_t *responses)
{
    for (session_out_t *out = NULL; (out = fifo_front(responses)); fifo_pop(responses)) {
        bytes_unref(&out->body);
    }
    fifo_deinit(responses);
}

void session_replies_clear(session_replies_t *self)
{
    for (lane_t **lane = NULL; (lane = fifo_front(&self->lanes)); fifo_pop(&self->lanes)) {
        drop_all(&(*lane)->responses);
        free(*lane);
    }
    fifo_deinit(&self->lanes);
    id_map_deinit(&self->lane_by_id);
    drop_all(&self->urgent);
    drop_all(&self->ordinary);
    session_replies_init(self);
}

void session_replies_add(session_replies_t *self, const session_out_t *out, bool is_urgent)
{
    *(session_out_t *)fifo_push(is_urgent ? &self->urgent : &self->ordinary) = *out;
    self->octets += native_octets(bytes_len(out->body));
    self->dones += out->header.command == NATIVE_DONE;
}

/* The response has left the queue or is being replaced. */
static void discount(session_replies_t *self, const session_out_t *out)
{
    self->octets -= native_octets(bytes_len(out->body));
    self->dones -= out->header.command == NATIVE_DONE;
    if (out->body == self->largest) {
        self->largest = NULL;
    }
}

static void take_whole(session_replies_t *self, fifo_t *responses, session_piece_t *piece)
{
    const session_out_t *next = fifo_front(responses);
    *piece = (session_piece_t){.out = *next, .whole_bytes = bytes_len(next->body)};
    discount(self, next);
    fifo_pop(responses);
}

static void move_to_lane(session_replies_t *self, lane_t *lane)
{
    const session_out_t *next = fifo_front(&self->ordinary);
    if (!lane) {
        lane = xcalloc(1, sizeof *lane);
        lane->id = next->header.call;
        fifo_init(&lane->responses, sizeof(session_out_t));
        id_map_put(&self->lane_by_id, lane->id, lane);
        *(lane_t **)fifo_push(&self->lanes) = lane;
    }
    *(session_out_t *)fifo_push(&lane->responses) = *next;
    fifo_pop(&self->ordinary);
}

/* The lane must be empty, and no longer in `lanes`. */
static void free_lane(session_replies_t *self, lane_t *lane)
{
    id_map_remove(&self->lane_by_id, lane->id);
    fifo_deinit(&lane->responses);
    free(lane);
}

/* Takes one message from the first lane, which moves to the back once it has sent the size of a part. */
static void take_from_lane(session_replies_t *self, session_piece_t *piece)
{
    lane_t *lane = *(lane_t **)fifo_front(&self->lanes);
    const session_out_t *next = fifo_front(&lane->responses);
    slice_t rest = slice_skip(bytes_slice(next->body), lane->offset);
    if (rest.len > NATIVE_PART_BYTES) {
        *piece = (session_piece_t){.out = {.header = {.command = NATIVE_PART, .call = lane->id},
                                           .body = bytes_new(rest.data, NATIVE_PART_BYTES)}};
        lane->offset += NATIVE_PART_BYTES;
        if (!next->is_produced_part && bytes_len(next->body) > bytes_len(self->largest)) {
            self->largest = next->body;
        }
    } else {
        take_whole(self, &lane->responses, piece);
        if (lane->offset > 0) {
            bytes_t *whole = piece->out.body;
            piece->out.body = bytes_new(rest.data, rest.len);
            bytes_unref(&whole);
        }
        lane->offset = 0;
    }
    lane->turn_octets += native_octets(bytes_len(piece->out.body));
    if (lane->responses.count > 0 && lane->turn_octets < NATIVE_PART_BYTES) {
        return;
    }
    lane->turn_octets = 0;
    fifo_pop(&self->lanes);
    if (lane->responses.count > 0) {
        *(lane_t **)fifo_push(&self->lanes) = lane;
    } else {
        free_lane(self, lane);
    }
}

bool session_replies_take_urgent(session_replies_t *self, session_piece_t *piece)
{
    if (self->urgent.count == 0) {
        return false;
    }
    take_whole(self, &self->urgent, piece);
    return true;
}

bool session_replies_take(session_replies_t *self, bool accepts_parts, session_piece_t *piece)
{
    const session_out_t *next = NULL;
    while ((next = fifo_front(&self->ordinary)) &&
           (self->lanes.count == 0 || self->small_octets < NATIVE_PART_BYTES)) {
        lane_t *lane = id_map_get(&self->lane_by_id, next->header.call);
        bool is_small = !next->is_produced_part && bytes_len(next->body) <= NATIVE_PART_BYTES;
        if (!lane && (!accepts_parts || is_small)) {
            take_whole(self, &self->ordinary, piece);
            self->small_octets += native_octets(piece->whole_bytes);
            return true;
        }
        move_to_lane(self, lane);
    }
    if (self->lanes.count == 0) {
        return false;
    }
    take_from_lane(self, piece);
    self->small_octets = 0;
    return true;
}

static bool has_done(const fifo_t *responses, uint64_t id)
{
    for (size_t i = 0; i < responses->count; i++) {
        const session_out_t *out = fifo_at(responses, i);
        if (out->header.call == id && out->header.command == NATIVE_DONE) {
            return true;
        }
    }
    return false;
}

/* Removes a call's responses from a queue. The others keep their order. */
static void drop_from(session_replies_t *self, fifo_t *responses, uint64_t id)
{
    for (size_t left = responses->count; left > 0; left--) {
        session_out_t out = *(session_out_t *)fifo_front(responses);
        fifo_pop(responses);
        if (out.header.call == id) {
            discount(self, &out);
            bytes_unref(&out.body);
        } else {
            *(session_out_t *)fifo_push(responses) = out;
        }
    }
}

void session_replies_drop(session_replies_t *self, uint64_t id)
{
    lane_t *lane = id_map_get(&self->lane_by_id, id);
    /* A client may reuse an id, and the responses of the earlier call must still arrive. */
    if (has_done(&self->ordinary, id) || (lane && has_done(&lane->responses, id))) {
        return;
    }
    drop_from(self, &self->ordinary, id);
    if (!lane) {
        return;
    }
    drop_from(self, &lane->responses, id);
    for (size_t left = self->lanes.count; left > 0; left--) {
        lane_t *other = *(lane_t **)fifo_front(&self->lanes);
        fifo_pop(&self->lanes);
        if (other != lane) {
            *(lane_t **)fifo_push(&self->lanes) = other;
        }
    }
    free_lane(self, lane);
}

void session_replies_cancel(session_replies_t *self, uint64_t id)
{
    lane_t *lane = id_map_get(&self->lane_by_id, id);
    session_out_t *done = lane ? fifo_front(&lane->responses) : NULL;
    if (!done || done->header.command != NATIVE_DONE || done->header.argument != GRPC_OK) {
        return;
    }
    const char *text = api_error_text(API_CANCELED);
    discount(self, done);
    bytes_unref(&done->body);
    done->header.argument = (uint32_t)api_error_code(API_CANCELED);
    done->body = bytes_new(text, strlen(text));
    self->octets += native_octets(bytes_len(done->body));
    self->dones++;
    lane->offset = 0;
}
