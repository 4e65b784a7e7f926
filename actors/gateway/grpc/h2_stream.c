#include "actors/gateway/grpc/h2_private.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"

enum { CHUNK_STREAMS = 4, INDEX_NONE = -1, QUEUE_INLINE = 2 };

static void add_chunk(h2_conn_t *conn)
{
    conn->chunks =
        xgrow(conn->chunks, &conn->chunk_capacity, conn->chunk_count + 1, sizeof *conn->chunks);
    h2_stream_t *chunk = xcalloc(CHUNK_STREAMS, sizeof *chunk);
    int32_t base = (int32_t)(conn->chunk_count * CHUNK_STREAMS);
    conn->chunks[conn->chunk_count++] = chunk;
    for (int32_t i = CHUNK_STREAMS - 1; i >= 0; i--) {
        chunk[i].index = conn->free_first; /* of a free stream: the next free one */
        conn->free_first = base + i;
    }
}

static h2_stream_t *slot(const h2_conn_t *conn, int32_t index)
{
    assert(index >= 0);
    assert((size_t)index / CHUNK_STREAMS < conn->chunk_count);
    return &conn->chunks[index / CHUNK_STREAMS][index % CHUNK_STREAMS];
}

h2_stream_t *h2_stream_at(const h2_conn_t *conn, int32_t index)
{
    h2_stream_t *stream = slot(conn, index);
    assert(stream->id != 0);
    return stream;
}

h2_stream_t *h2_stream_next(const h2_conn_t *conn, int32_t *index_p)
{
    while ((size_t)*index_p < conn->chunk_count * CHUNK_STREAMS) {
        h2_stream_t *stream = slot(conn, (*index_p)++);
        if (stream->id != 0) {
            return stream;
        }
    }
    return NULL;
}

h2_stream_t *h2_stream_new(h2_conn_t *conn, int32_t id)
{
    assert(id != 0);
    if (conn->free_first == INDEX_NONE) {
        add_chunk(conn);
    }
    int32_t index = conn->free_first;
    h2_stream_t *stream = slot(conn, index);
    conn->free_first = stream->index;
    *stream = (h2_stream_t){.id = id,
                            .index = index,
                            .method = METHOD_UNKNOWN,
                            .begun_us = conn->now_us,
                            .initial_window_bytes = h2_upload_initial_window(conn),
                            .queue_capacity = QUEUE_INLINE};
    stream->queue = stream->inline_queue;
    conn->open_streams++;
    return stream;
}

void h2_stream_free(h2_conn_t *conn, h2_stream_t *stream)
{
    if (stream->call) {
        uint64_t call = stream->call;
        stream->call = 0;
        calls_close(conn->env->calls, call);
        api_call_cancel(conn->env->api, call);
    }
    if (stream->exchange) {
        h2_exchange_free(conn, stream);
    }
    h2_list_remove(stream, LINK_REQUEST);
    h2_list_remove(stream, LINK_SENDING);
    h2_list_remove(stream, LINK_TURN);
    conn->turns.current = conn->turns.current == stream ? NULL : conn->turns.current;
    h2_request_discard(conn, stream);
    bytes_unref(&stream->asked);
    if (stream->token) {
        nghttp2_rcbuf_decref(stream->token);
    }
    for (size_t i = 0; i < stream->queue_count; i++) {
        bytes_unref(&stream->queue[stream->queue_first + i].bytes);
    }
    if (stream->queue != stream->inline_queue) {
        free(stream->queue);
    }
    free(stream->text);
    h2_backlog_set(conn, stream, 0);
    h2_upload_forget(conn, stream);
    conn->open_streams--;
    conn->recent = NULL;
    int32_t index = stream->index;
    stream->id = 0;
    stream->index = conn->free_first;
    conn->free_first = index;
}

void h2_streams_trim(h2_conn_t *conn)
{
    size_t old_count = conn->chunk_count;
    while (conn->chunk_count > 0) {
        int32_t index = (int32_t)((conn->chunk_count - 1) * CHUNK_STREAMS);
        if (h2_stream_next(conn, &index)) {
            break;
        }
        free(conn->chunks[--conn->chunk_count]);
    }
    if (conn->chunk_count == old_count) {
        return;
    }
    conn->free_first = INDEX_NONE;
    for (int32_t index = (int32_t)(conn->chunk_count * CHUNK_STREAMS) - 1; index >= 0; index--) {
        if (slot(conn, index)->id == 0) {
            slot(conn, index)->index = conn->free_first;
            conn->free_first = index;
        }
    }
}

void h2_streams_deinit(h2_conn_t *conn)
{
    h2_stream_t *stream = NULL;
    for (int32_t index = 0; (stream = h2_stream_next(conn, &index));) {
        h2_stream_free(conn, stream);
    }
    h2_streams_trim(conn);
    free(conn->chunks);
    conn->chunks = NULL;
}

bool h2_is_unary(const h2_stream_t *stream)
{
    return stream->method == METHOD_UNKNOWN || method_info(stream->method)->type == RPC_UNARY;
}

slice_t h2_stream_token(const h2_stream_t *stream)
{
    if (!stream->token) {
        return slice(NULL, 0);
    }
    slice_t bearer = slice_str("Bearer ");
    slice_t token = h2_text(stream->token);
    return slice_starts_with(token, bearer) ? slice_skip(token, bearer.len) : token;
}

void h2_list_append(h2_list_t *list, h2_stream_t *stream, uint64_t deadline_us)
{
    h2_link_t *link = &stream->links[list->link];
    assert(!link->list);
    *link = (h2_link_t){.list = list, .prev = list->last, .deadline_us = deadline_us};
    *(list->last ? &list->last->links[list->link].next : &list->first) = stream;
    list->last = stream;
}

void h2_list_remove(h2_stream_t *stream, h2_link_id_t link_id)
{
    h2_link_t *link = &stream->links[link_id];
    h2_list_t *list = link->list;
    if (!list) {
        return;
    }
    *(link->prev ? &link->prev->links[link_id].next : &list->first) = link->next;
    *(link->next ? &link->next->links[link_id].prev : &list->last) = link->prev;
    *link = (h2_link_t){0};
}

static void queue_make_room(h2_stream_t *stream)
{
    size_t end = stream->queue_first + stream->queue_count;
    if (end < stream->queue_capacity) {
        return;
    }
    if (stream->queue_first >= stream->queue_count) { /* at least half is free: move down */
        memcpy(stream->queue, stream->queue + stream->queue_first,
               stream->queue_count * sizeof *stream->queue);
    } else {
        size_t capacity = stream->queue_capacity * 2;
        h2_piece_t *queue = xmalloc(capacity * sizeof *queue);
        memcpy(queue, stream->queue + stream->queue_first,
               stream->queue_count * sizeof *stream->queue);
        if (stream->queue != stream->inline_queue) {
            free(stream->queue);
        }
        stream->queue = queue;
        stream->queue_capacity = capacity;
    }
    stream->queue_first = 0;
}

/* The stall clock runs while bytes wait and starts again with every byte taken. */
static void restart_stall_clock(h2_conn_t *conn, h2_stream_t *stream)
{
    h2_list_remove(stream, LINK_SENDING);
    if (stream->unsent_bytes > 0) {
        bool unary = h2_is_unary(stream);
        h2_list_append(unary ? &conn->sending_unary : &conn->sending_stream, stream,
                       conn->now_us + (unary ? LIMIT_UNARY_STALL_US : LIMIT_STREAM_STALL_US));
    }
}

void h2_queue_put(h2_conn_t *conn, h2_stream_t *stream, h2_piece_t piece)
{
    queue_make_room(stream);
    stream->queue[stream->queue_first + stream->queue_count++] = piece;
    size_t bytes = piece.prefix_bytes + bytes_len(piece.bytes);
    h2_backlog_set(conn, stream, stream->unsent_bytes + bytes);
    if (!stream->links[LINK_SENDING].list) {
        restart_stall_clock(conn, stream);
    }
}

size_t h2_queue_message_bytes(const h2_stream_t *stream, size_t bytes_max)
{
    const h2_piece_t *pieces = stream->queue + stream->queue_first;
    size_t end = 0; /* counted from the start of the first piece, as sent_bytes is */
    for (size_t i = 0; i < stream->queue_count && (i == 0 || pieces[i].prefix_bytes == 0); i++) {
        end += pieces[i].prefix_bytes + bytes_len(pieces[i].bytes);
        if (end - stream->sent_bytes >= bytes_max) {
            return bytes_max;
        }
    }
    return end - stream->sent_bytes;
}

/* Copies from the first piece of the queue, and frees it when nothing is left of it. */
static size_t copy_first(h2_stream_t *stream, uint8_t *out, size_t len, size_t *body_bytes)
{
    h2_piece_t *piece = &stream->queue[stream->queue_first];
    slice_t bytes = bytes_slice(piece->bytes);
    size_t copied = 0;
    if (stream->sent_bytes < piece->prefix_bytes) {
        uint8_t prefix[GRPC_PREFIX_BYTES];
        grpc_prefix_write(prefix, piece->message_len);
        size_t left = GRPC_PREFIX_BYTES - stream->sent_bytes;
        copied = left < len ? left : len;
        memcpy(out, prefix + stream->sent_bytes, copied);
        stream->sent_bytes += copied;
    }
    size_t left = piece->prefix_bytes + bytes.len - stream->sent_bytes;
    size_t body = left < len - copied ? left : len - copied;
    if (body > 0) { /* only when the whole prefix is out */
        memcpy(out + copied, bytes.data + (stream->sent_bytes - piece->prefix_bytes), body);
        stream->sent_bytes += body;
        *body_bytes += body;
        copied += body;
    }
    if (stream->sent_bytes == piece->prefix_bytes + bytes.len) {
        bytes_unref(&piece->bytes);
        stream->queue_count--;
        stream->queue_first = stream->queue_count ? stream->queue_first + 1 : 0;
        stream->sent_bytes = 0;
    }
    return copied;
}

size_t h2_queue_copy(h2_conn_t *conn, h2_stream_t *stream, uint8_t *out, size_t len)
{
    assert(len <= stream->unsent_bytes);
    size_t done = 0;
    size_t body_bytes = 0;
    while (done < len) {
        done += copy_first(stream, out + done, len - done, &body_bytes);
    }
    h2_backlog_set(conn, stream, stream->unsent_bytes - len);
    restart_stall_clock(conn, stream);
    return body_bytes;
}
