/* json_message: converts between the protobuf wire format and JSON, using protobuf-c's descriptors but no C structs.
 * Pure.
 *
 * It implements the standard mapping (https://protobuf.dev/programming-guides/json/) with the options of etcd's
 * gateway: field names as declared, 64-bit numbers as strings, bytes in base64, and zero values omitted. */
#pragma once

#include <protobuf-c/protobuf-c.h>

#include "base/containers/byte_queue.h"
#include "messages/limits.h"

/* Appends the message as a JSON object. If `wire` is malformed, returns false and leaves `out` unchanged. */
bool json_write_message(buf_t *out, const ProtobufCMessageDescriptor *type, slice_t wire);

/* The incremental encoder for large messages keeps one of these for each nested message. */
typedef struct {
    const ProtobufCMessageDescriptor *type;
    const ProtobufCFieldDescriptor *open; /* the repeated field whose array is open */
    slice_t rest;                         /* the bytes not yet encoded */
    buf_t sorted;                         /* backs `rest` if the fields had to be sorted */
    unsigned at;                          /* index into type->fields */
    bool has_fields;
    bool is_split; /* the message arrives in parts, and is read from `input` instead of `rest` */
    size_t left_bytes;    /* of a split message, after the field that is being encoded */
    uint32_t last_number; /* of a field of a split message */
} json_level_t;

typedef struct {
    json_level_t levels[LIMIT_JSON_DEPTH]; /* a stack of nested messages */
    size_t depth;
    byte_queue_t input; /* the bytes of parts that are not encoded yet */
    size_t value_bytes; /* left of a large bytes field whose string is open */
    bool needs_part;
} json_encoder_t;

/* `wire` must stay valid until the encoder is done. This function and the next return false if it is malformed. */
bool json_encoder_begin(json_encoder_t *self, buf_t *out, const ProtobufCMessageDescriptor *type,
                        slice_t wire) __attribute__((warn_unused_result));
/* Appends values until at least `enough` bytes have been added, the message is complete, or a part is needed. */
bool json_encoder_continue(json_encoder_t *self, buf_t *out, size_t enough)
    __attribute__((warn_unused_result));
bool json_encoder_is_done(const json_encoder_t *self);
void json_encoder_deinit(json_encoder_t *self); /* at any time after json_encoder_begin */

/* Like json_encoder_begin, for a message of `len` bytes that arrives in parts. The parts may end anywhere, and the text
 * is the same as for the whole message. A message that is split counts as malformed unless its fields are in ascending
 * order, with singular ones at most once. Nested messages of up to JSON_JOINED_BYTES are exempt. */
enum { JSON_JOINED_BYTES = 256 };
void json_encoder_begin_parts(json_encoder_t *self, buf_t *out,
                              const ProtobufCMessageDescriptor *type, size_t len);
bool json_encoder_needs_part(const json_encoder_t *self);
/* Copies the next part. Requires json_encoder_needs_part(). */
void json_encoder_add_part(json_encoder_t *self, slice_t part);

typedef enum {
    JSON_READ,        /* a message was read */
    JSON_READ_END,    /* only whitespace was left */
    JSON_READ_MORE,   /* the value is incomplete */
    JSON_READ_REFUSED /* invalid input; see `error` */
} json_read_t;

/* Consumes the next JSON value of *text and appends it to `wire` in the wire format. Unknown members are ignored. On
 * failure, appends a message for the client to `error`, without a NUL terminator. */
json_read_t json_read_message(slice_t *text, const ProtobufCMessageDescriptor *type, buf_t *wire,
                              buf_t *error) __attribute__((warn_unused_result));
