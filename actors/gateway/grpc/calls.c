/* Calls are slots of an array. An id is the slot's number and, above it, how often the slot has
 * been used: an answer that comes too late names a generation that is gone. */
#include "actors/gateway/grpc/conn.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct {
    conn_t *conn; /* NULL = free */
    uint32_t generation;
    int32_t stream;
    uint32_t next_free;
} call_slot_t;

#define SLOT_NONE UINT32_MAX

struct calls {
    call_slot_t *slots;
    size_t capacity;
    uint32_t used; /* slots ever used */
    uint32_t free_first;
    size_t open;
    uint64_t last_connection_id, connection_id_step;
    TAILQ_HEAD(, conn) dirty;
    size_t dirty_count;
    intake_t *intake;
    bool touched;
    pool_t *pool;
    void (*address)(const void *conn, char text[CLIENT_ADDRESS_BYTES]); /* NULL = nobody knows */
    bool (*has_hung_up)(const conn_t *conn);                            /* may be NULL */
};

calls_t *calls_new(void)
{
    calls_t *self = xcalloc(1, sizeof *self);
    self->free_first = SLOT_NONE;
    self->connection_id_step = 1;
    TAILQ_INIT(&self->dirty);
    self->pool = pool_new();
    self->intake = intake_new(self);
    return self;
}

/* Load reports name clients on Unix sockets by their connection's id, so the gateways must not use the same ids. The
 * step is odd, because tables of a power-of-two size are indexed by these ids. */
void calls_set_gateway(calls_t *self, unsigned index)
{
    self->last_connection_id = index;
    self->connection_id_step = LIMIT_GATEWAYS | 1;
}

void calls_destroy(calls_t **self_p)
{
    calls_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        pool_destroy(&self->pool);
        intake_destroy(&self->intake);
        free(self->slots);
        free(self);
    }
}

uint64_t calls_next_connection_id(calls_t *self)
{
    self->last_connection_id += self->connection_id_step;
    return self->last_connection_id;
}

static uint32_t take_slot(calls_t *self)
{
    uint32_t slot = self->free_first;
    if (slot != SLOT_NONE) {
        self->free_first = self->slots[slot].next_free;
        return slot;
    }
    slot = self->used++;
    self->slots = xgrow(self->slots, &self->capacity, self->used, sizeof *self->slots);
    self->slots[slot].generation = 0;
    return slot;
}

uint64_t calls_open(calls_t *self, conn_t *conn, int32_t stream)
{
    assert(conn);
    uint32_t number = take_slot(self);
    call_slot_t *slot = &self->slots[number];
    slot->conn = conn;
    slot->stream = stream;
    slot->generation++; /* so that no id is 0; wraps after 4 billion calls in one slot */
    slot->generation += slot->generation == 0;
    self->open++;
    return (uint64_t)slot->generation << 32 | number;
}

static call_slot_t *find(const calls_t *self, uint64_t call)
{
    uint32_t number = (uint32_t)call;
    if (number >= self->used) {
        return NULL;
    }
    call_slot_t *slot = &self->slots[number];
    return slot->conn && slot->generation == call >> 32 ? slot : NULL;
}

void calls_close(calls_t *self, uint64_t call)
{
    call_slot_t *slot = find(self, call);
    assert(slot);
    slot->conn = NULL;
    slot->next_free = self->free_first;
    self->free_first = (uint32_t)call;
    self->open--;
}

conn_t *calls_find(const calls_t *self, uint64_t call, int32_t *stream_p)
{
    const call_slot_t *slot = find(self, call);
    if (!slot) {
        return NULL;
    }
    *stream_p = slot->stream;
    return slot->conn;
}

size_t calls_count(const calls_t *self)
{
    return self->open;
}

static void sink_message(void *context, uint64_t call, bytes_t **message_p)
{
    calls_t *self = context;
    int32_t stream = 0;
    conn_t *conn = calls_find(self, call, &stream);
    if (!conn) {
        bytes_unref(message_p);
        return;
    }
    calls_mark_dirty(self, conn);
    conn->ops->message(conn, stream, message_p);
}

static bool sink_begin_parts(void *context, uint64_t call, size_t len)
{
    int32_t stream = 0;
    conn_t *conn = calls_find(context, call, &stream);
    return !conn || conn->ops->begin_parts(conn, stream, len);
}

static void sink_part(void *context, uint64_t call, bytes_t **part_p)
{
    calls_t *self = context;
    int32_t stream = 0;
    conn_t *conn = calls_find(self, call, &stream);
    if (!conn) {
        bytes_unref(part_p);
        return;
    }
    calls_mark_dirty(self, conn);
    conn->ops->part(conn, stream, part_p);
}

static void sink_finish(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    calls_t *self = context;
    int32_t stream = 0;
    conn_t *conn = calls_find(self, call, &stream);
    if (conn) {
        calls_mark_dirty(self, conn);
        conn->ops->finish(conn, stream, code, text);
    }
}

void calls_address(const calls_t *self, const conn_t *conn, buf_t *out)
{
    if (self->address) {
        char text[CLIENT_ADDRESS_BYTES];
        self->address(conn, text);
        buf_text(out, text);
    }
}

static void sink_address(void *context, uint64_t call, buf_t *out)
{
    const calls_t *self = context;
    int32_t stream = 0;
    const conn_t *conn = calls_find(self, call, &stream);
    if (conn) {
        calls_address(self, conn, out);
    }
}

static void sink_resume(void *context, uint64_t connection)
{
    intake_resume(calls_intake(context), connection);
}

static void sink_logged_in(void *context, uint64_t call)
{
    int32_t stream = 0;
    conn_t *conn = calls_find(context, call, &stream);
    if (conn) {
        (conn->outer ? conn->outer : conn)->is_logged_in = true;
    }
}

void calls_set_address(calls_t *self,
                       void (*address)(const void *conn, char text[CLIENT_ADDRESS_BYTES]))
{
    self->address = address;
}

void calls_set_hangup_check(calls_t *self, bool (*has_hung_up)(const conn_t *conn))
{
    self->has_hung_up = has_hung_up;
}

static bool sink_is_abandoned(void *context, uint64_t call)
{
    const calls_t *self = context;
    int32_t stream = 0;
    const conn_t *conn = calls_find(self, call, &stream);
    return !conn || (self->has_hung_up && self->has_hung_up(conn));
}

api_sink_t calls_sink(calls_t *self)
{
    return (api_sink_t){.context = self,
                        .message = sink_message,
                        .begin_parts = sink_begin_parts,
                        .part = sink_part,
                        .finish = sink_finish,
                        .address = sink_address,
                        .resume = sink_resume,
                        .logged_in = sink_logged_in,
                        .is_abandoned = sink_is_abandoned};
}

void conn_tell_if_slow(const conn_env_t *env, const conn_t *conn, completed_call_t *call,
                       uint64_t asked_us, uint64_t now_us)
{
    const slow_calls_t *slow = &env->slow;
    if (slow->coarse_us && slow->coarse_us() + SLOW_CALLS_LAG_US < asked_us + slow->from_us) {
        return;
    }
    call->took_us = metrics_elapsed_us(asked_us, metrics_clock_us(env->metrics, now_us));
    if (call->took_us >= slow->from_us) {
        slow->report(slow->context, conn, call);
    }
}

void calls_mark_dirty(calls_t *self, conn_t *conn)
{
    if (conn->dirty || conn->outer) {
        return;
    }
    conn->dirty = true;
    TAILQ_INSERT_TAIL(&self->dirty, conn, dirty_link);
    self->dirty_count++;
}

void calls_clear_dirty(calls_t *self, conn_t *conn)
{
    if (!conn->dirty) {
        return;
    }
    conn->dirty = false;
    TAILQ_REMOVE(&self->dirty, conn, dirty_link);
    self->dirty_count--;
}

conn_t *calls_take_dirty(calls_t *self)
{
    conn_t *conn = TAILQ_FIRST(&self->dirty);
    if (conn) {
        calls_clear_dirty(self, conn);
    }
    return conn;
}

size_t calls_dirty(const calls_t *self)
{
    return self->dirty_count;
}

pool_t *calls_pool(calls_t *self)
{
    return self->pool;
}

void calls_touch(calls_t *self)
{
    self->touched = true;
}

bool calls_take_touched(calls_t *self)
{
    bool touched = self->touched;
    self->touched = false;
    return touched;
}

intake_t *calls_intake(const calls_t *self)
{
    return self->intake;
}

protocol_t protocol_sniff(slice_t first)
{
    slice_t preface = slice_str("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    if (first.len < preface.len) {
        return slice_starts_with(preface, first) ? PROTOCOL_UNDECIDED : PROTOCOL_HTTP1;
    }
    return slice_starts_with(first, preface) ? PROTOCOL_HTTP2 : PROTOCOL_HTTP1;
}
