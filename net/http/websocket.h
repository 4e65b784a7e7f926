/* websocket: the server side of the WebSocket protocol (RFC 6455): the opening handshake and framing. Pure. Both
 * directions process messages in pieces. */
#pragma once

#include "net/http/http_fields.h"

typedef enum {
    WEBSOCKET_MORE,     /* more input is needed */
    WEBSOCKET_TEXT,     /* *text is part of a message, valid until the next call */
    WEBSOCKET_END,      /* the current message is complete */
    WEBSOCKET_PING,     /* send *text back with websocket_pong() */
    WEBSOCKET_CLOSE,    /* the last event; pass *text to websocket_close_reply() */
    WEBSOCKET_INVALID,  /* the client violated the protocol */
    WEBSOCKET_OVERSIZED /* a frame announces more than frame_bytes_max; the last event */
} websocket_event_t;

typedef struct {
    uint64_t frame_bytes_max; /* of a data frame's payload */
    uint64_t left;            /* payload bytes left in the current frame */
    uint8_t mask[4];
    uint8_t masked;  /* position in the mask */
    bool in_frame;   /* inside a data frame */
    bool is_last;    /* the current frame has FIN set */
    bool in_message; /* a continuation frame is expected */
    buf_t text;
} websocket_reader_t; /* set frame_bytes_max, and zero the rest */

/* Consumes input from *in up to the next event, and returns that event. */
websocket_event_t websocket_read(websocket_reader_t *self, slice_t *in, slice_t *text);
void websocket_reader_deinit(websocket_reader_t *self);

/* Appends one frame of a text message. An unfragmented message sets both `is_first` and `is_last`. */
void websocket_write(buf_t *out, slice_t text, bool is_first, bool is_last);
void websocket_pong(buf_t *out, slice_t text);

/* Statuses of Close frames (RFC 6455, 7.4). */
enum {
    WEBSOCKET_NORMAL = 1000,
    WEBSOCKET_GOING_AWAY = 1001,
    WEBSOCKET_PROTOCOL_ERROR = 1002,
    WEBSOCKET_TOO_BIG = 1009,
    WEBSOCKET_INTERNAL_ERROR = 1011,
    WEBSOCKET_TRY_AGAIN = 1013
};
/* `reason` is UTF-8 of at most 123 bytes, and may be empty. */
void websocket_close(buf_t *out, uint16_t status, const char *reason);
/* Returns the status with which to answer a client's Close frame: the client's own, if the payload is valid. */
uint16_t websocket_close_reply(slice_t payload);

/* Returns true if the request asks for an upgrade to WebSocket. */
bool websocket_is_upgrade(const http_fields_t *request);
/* Adds the headers that accept the upgrade. Returns false if the key or the version is invalid. */
bool websocket_accept(const http_fields_t *request, http_fields_t *answer);
/* Returns the token from "Sec-WebSocket-Protocol: Bearer, TOKEN", or an empty slice. Browsers send it that way because
 * scripts cannot add headers to a handshake. */
slice_t websocket_token(const http_fields_t *request);
