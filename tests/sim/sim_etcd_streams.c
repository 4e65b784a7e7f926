/* The member's end of a gRPC connection. It makes the same calls into the request core as actors/gateway/grpc/h2_*.c,
 * but its frames are plain structures, because HTTP/2 would add nothing to the rules but CPU time. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_etcd.h"

typedef struct {
    int32_t number;
    uint64_t call;
    size_t unsent_bytes;
} open_stream_t;

typedef struct {
    conn_t conn; /* must be first, for casts */
    const conn_env_t *env;
    member_t *member;
    open_stream_t streams[RPCS];
    buf_t out;
} streams_t;

void streams_write(buf_t *out, stream_frame_t frame, slice_t body)
{
    frame.len = body.len;
    buf_append(out, &frame, sizeof frame);
    buf_append(out, body.data, body.len);
}

slice_t streams_read(slice_t *rest, stream_frame_t *frame)
{
    memcpy(frame, rest->data, sizeof *frame);
    slice_t body = slice(rest->data + sizeof *frame, frame->len);
    *rest = slice_skip(*rest, sizeof *frame + frame->len);
    return body;
}

/* Returns NULL if the stream has ended. */
static open_stream_t *find(streams_t *self, int32_t number)
{
    for (open_stream_t *stream = self->streams; stream < self->streams + RPCS; stream++) {
        if (stream->call && stream->number == number) {
            return stream;
        }
    }
    return NULL;
}

static uint64_t close_stream(streams_t *self, open_stream_t *stream)
{
    uint64_t call = stream->call;
    calls_close(self->env->calls, call);
    *stream = (open_stream_t){0};
    return call;
}

/* ---- from the client ---- */

static void cancel(streams_t *self, open_stream_t *stream)
{
    outcomes_on_departure(self->member, stream->number);
    api_call_cancel(self->env->api, close_stream(self, stream));
}

static void begin(streams_t *self, const stream_frame_t *frame, uint64_t now_us)
{
    open_stream_t *stream = self->streams;
    while (stream->call) {
        stream++;
    }
    *stream =
        (open_stream_t){.number = frame->stream, .call = calls_open(self->env->calls, &self->conn, frame->stream)};
    outcomes_on_arrival(self->member, frame->stream);
    api_call_t info = {.method = frame->method,
                       .deadline_us = frame->timeout_us ? now_us + frame->timeout_us : DEADLINE_NONE,
                       .flags = CALL_TIMES_UPLOAD | frame->flags,
                       .client_version = frame->flags & CALL_RETRIES ? slice_str("3.7") : slice(NULL, 0),
                       .common_name = self->conn.common_name,
                       .connection = self->conn.id};
    api_call_begin(self->env->api, stream->call, &info, now_us);
}

static int input(conn_t *conn, slice_t bytes, uint64_t now_us)
{
    streams_t *self = (streams_t *)conn;
    while (bytes.len) {
        stream_frame_t frame;
        slice_t body = streams_read(&bytes, &frame);
        if (frame.kind == FRAME_CALL) {
            begin(self, &frame, now_us);
        }
        open_stream_t *stream = frame.kind == FRAME_HELLO ? NULL : find(self, frame.stream);
        if (stream && frame.kind == FRAME_CANCEL) {
            cancel(self, stream);
        } else if (stream) {
            bytes_t *message = bytes_new(body.data, body.len);
            api_call_message(self->env->api, stream->call, &message, now_us);
        }
        if (stream && stream->call && frame.kind == FRAME_CALL && method_takes_one_message(frame.method)) {
            api_call_half_close(self->env->api, stream->call, now_us);
        }
    }
    return 0;
}

/* ---- to the client ---- */

static void on_message(conn_t *conn, int32_t number, bytes_t **message_p)
{
    streams_t *self = (streams_t *)conn;
    find(self, number)->unsent_bytes += bytes_len(*message_p);
    streams_write(&self->out, (stream_frame_t){.kind = FRAME_MESSAGE, .stream = number}, bytes_slice(*message_p));
    bytes_unref(message_p);
}

static bool refuse_parts(conn_t *conn, int32_t number, size_t len)
{
    (void)conn;
    (void)number;
    (void)len;
    return false;
}

static void on_finish(conn_t *conn, int32_t number, grpc_code_t code, const char *text)
{
    streams_t *self = (streams_t *)conn;
    (void)close_stream(self, find(self, number));
    streams_write(&self->out, (stream_frame_t){.kind = FRAME_END, .stream = number, .code = code}, slice_str(text));
}

static slice_t output(conn_t *conn, uint64_t now_us)
{
    (void)now_us;
    return buf_slice(&((streams_t *)conn)->out);
}

/* The port always writes the whole output. */
static void written(conn_t *conn, size_t len)
{
    (void)len;
    streams_t *self = (streams_t *)conn;
    buf_clear(&self->out);
    for (open_stream_t *stream = self->streams; stream < self->streams + RPCS; stream++) {
        size_t bytes = stream->unsent_bytes;
        stream->unsent_bytes = 0;
        if (bytes) {
            api_call_sent(self->env->api, stream->call, bytes);
            calls_touch(self->env->calls);
        }
    }
}

/* ---- the connection, which only its client or the end of the process closes ---- */

static bool is_finished(const conn_t *conn)
{
    (void)conn;
    return false;
}

static void stop(conn_t *conn, uint64_t now_us)
{
    (void)now_us;
    streams_write(&((streams_t *)conn)->out, (stream_frame_t){.kind = FRAME_GO_AWAY}, slice(NULL, 0));
}

static void destroy(conn_t **self_p)
{
    streams_t *self = (streams_t *)*self_p;
    *self_p = NULL;
    for (open_stream_t *stream = self->streams; stream < self->streams + RPCS; stream++) {
        if (stream->call) {
            cancel(self, stream);
        }
    }
    calls_clear_dirty(self->env->calls, &self->conn);
    buf_deinit(&self->out);
    free(self);
}

conn_t *streams_new(const conn_env_t *env, member_t *member)
{
    static const conn_ops_t ops = {.input = input,
                                   .output = output,
                                   .written = written,
                                   .finished = is_finished,
                                   .message = on_message,
                                   .begin_parts = refuse_parts,
                                   .finish = on_finish,
                                   .stop = stop,
                                   .destroy = destroy};
    streams_t *self = xmalloc(sizeof *self);
    *self =
        (streams_t){.conn = {.ops = &ops, .id = calls_next_connection_id(env->calls)}, .env = env, .member = member};
    streams_write(&self->out, (stream_frame_t){.kind = FRAME_HELLO}, slice(NULL, 0));
    return &self->conn;
}
