/* json_reply: writes the response of a JSON call to its exchange, as fast as the client reads it. Status codes, headers
 * and error bodies follow grpc-gateway, which etcd uses. Pure; embedded in its call (pages_json.c). */
#pragma once

#include "actors/gateway/api/message_queue.h"
#include "messages/errors.h"
#include "messages/json/json_message.h"
#include "net/http/exchange.h"

typedef struct {
    exchange_t *exchange;
    const ProtobufCMessageDescriptor *type;
    bool is_stream; /* each message is one line */

    /* The caller initializes the fields above, and zeroes these. */
    bytes_t *whole;   /* a unary response that came in one piece */
    size_t parts_len; /* of a unary response that comes in parts; otherwise 0 */
    /* A stream's messages, or parts. They wait until the exchange has capacity, because their JSON is larger. */
    message_queue_t waiting;
    json_encoder_t *encoder; /* set while a large message is written in pieces */
    size_t line_bytes;       /* of the large message, as far as it has been measured */
    bool is_measured;
    size_t
        encoded_bytes; /* of messages and parts, since json_reply_take_sent() last returned them */
    char *end_text;    /* not NULL: a stream ends with this status after the waiting messages */
    grpc_code_t end_code;
} json_reply_t;

/* Responds with an error. The response must not have started. */
void json_reply_refuse(exchange_t *x, grpc_code_t code, slice_t text);

/* These mirror api_sink_t, and do not call the request core. Wake the exchange afterwards. */
void json_reply_message(json_reply_t *self, bytes_t **message_p);
bool json_reply_begin_parts(json_reply_t *self, size_t len);
void json_reply_part(json_reply_t *self, bytes_t **part_p);
void json_reply_finish(json_reply_t *self, grpc_code_t code, slice_t text);

/* Writes as much as the exchange has capacity for. Call this in every step of the route. */
void json_reply_continue(json_reply_t *self);
/* Returns the bytes to report with api_call_sent(), which are 0 while the client is behind. */
size_t json_reply_take_sent(json_reply_t *self);
void json_reply_deinit(json_reply_t *self);
