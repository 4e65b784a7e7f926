/* Maps a WebSocket onto an exchange, as etcd does. Each incoming message becomes one line of the request body, and each
 * line of the response becomes one message. The response's status and headers are not sent. */
#include "actors/gateway/web/http1_private.h"

void http1_open_websocket(http1_conn_t *self)
{
    exchange_t *x = &self->exchange;
    if (!websocket_accept(&x->fields, &x->response_fields)) {
        exchange_add_header(x, "Sec-WebSocket-Version", "13");
        exchange_fail(x, 400,
                      "400 Bad Request: a WebSocket handshake requires Sec-WebSocket-Version 13 "
                      "and a valid Sec-WebSocket-Key");
        return;
    }
    buf_t *out = byte_queue_end(&self->out);
    buf_text(out, "HTTP/1.1 101 Switching Protocols\r\n");
    http1_write_fields(out, &x->response_fields);
    buf_text(out, "\r\n");
    self->body = (http1_body_t){.kind = BODY_FRAMES, .frames.frame_bytes_max = x->route->body_max};
    self->is_websocket = true;
    self->head_sent = true;
    self->keep_alive = false;
}

void http1_abort_websocket(http1_conn_t *self)
{
    self->body.kind = BODY_NONE;
    exchange_abort(&self->exchange);
}

void http1_read_frames(http1_conn_t *self, slice_t *in)
{
    while (self->body.kind == BODY_FRAMES && !self->closing) {
        slice_t text = {0};
        websocket_event_t event = websocket_read(&self->body.frames, in, &text);
        switch (event) {
        case WEBSOCKET_MORE: return;
        case WEBSOCKET_TEXT: http1_feed(self, text); break;
        case WEBSOCKET_END: http1_feed(self, slice("\n", 1)); break;
        case WEBSOCKET_PING: websocket_pong(byte_queue_end(&self->out), text); break;
        case WEBSOCKET_OVERSIZED:
            exchange_fail_too_large(&self->exchange, self->body.frames.frame_bytes_max);
            return;
        case WEBSOCKET_CLOSE:
        case WEBSOCKET_INVALID:
            metrics_add(self->env->metrics, METRIC_PROTOCOL_ERRORS, event == WEBSOCKET_INVALID);
            websocket_close(byte_queue_end(&self->out),
                            event == WEBSOCKET_INVALID ? WEBSOCKET_PROTOCOL_ERROR
                                                       : websocket_close_reply(text),
                            "");
            http1_abort_websocket(self);
            break;
        }
    }
}

static uint16_t close_status(const http1_conn_t *self)
{
    const exchange_t *x = &self->exchange;
    if (x->failure == 413) {
        return WEBSOCKET_TOO_BIG;
    }
    if (x->failure == 503) {
        return WEBSOCKET_TRY_AGAIN;
    }
    if (x->failure || x->broken) {
        return WEBSOCKET_INTERNAL_ERROR;
    }
    return self->draining ? WEBSOCKET_GOING_AWAY : WEBSOCKET_NORMAL;
}

/* Sends each line as one message. A line may be written in pieces, and the last line needs no newline. */
void http1_write_frames(http1_conn_t *self, slice_t text)
{
    bool is_ended = self->exchange.ended;
    buf_t *out = byte_queue_end(&self->out);
    if (self->body.kind != BODY_FRAMES) { /* the client has already closed the WebSocket */
        return;
    }
    while (text.len > 0 || (is_ended && self->in_message)) {
        const uint8_t *end = text.len > 0 ? memchr(text.data, '\n', text.len) : NULL;
        slice_t line = slice(text.data, end ? (size_t)(end - text.data) : text.len);
        bool is_last = end || is_ended;
        websocket_write(out, line, !self->in_message, is_last);
        self->in_message = !is_last;
        text = slice_skip(text, line.len + (end != NULL));
    }
    if (is_ended || self->exchange.broken) {
        websocket_close(out, close_status(self), self->exchange.failure_text);
    }
}
