#include <assert.h>

#include "messages/json/json_message.h"
#include "base/encoding/base64.h"
#include "base/text/json_writer.h"
#include "base/wire.h"
#include "messages/limits.h"

/* ---- scalars ---- */

static void write_enum(json_writer_t *json, const ProtobufCEnumDescriptor *type, uint64_t value)
{
    const ProtobufCEnumValue *known = protobuf_c_enum_descriptor_get_value(type, (int)value);
    if (known) {
        json_write_text(json, NULL, known->name);
    } else {
        json_write_i64(json, NULL, (int32_t)value);
    }
}

/* 64-bit integers are written as strings, because JavaScript's numbers cannot hold them. */
static void write_quoted(json_writer_t *json, bool is_negative, uint64_t value)
{
    buf_t *out = json_write_raw(json, NULL);
    buf_append(out, "\"-", 1 + is_negative);
    buf_number(out, is_negative ? 0 - value : value);
    buf_byte(out, '"');
}

static void write_varint(json_writer_t *json, const ProtobufCFieldDescriptor *field, uint64_t value)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_BOOL: json_write_bool(json, NULL, value != 0); break;
    case PROTOBUF_C_TYPE_ENUM: write_enum(json, field->descriptor, value); break;
    case PROTOBUF_C_TYPE_INT32: json_write_i64(json, NULL, (int32_t)value); break;
    case PROTOBUF_C_TYPE_UINT32: json_write_u64(json, NULL, (uint32_t)value); break;
    case PROTOBUF_C_TYPE_INT64: write_quoted(json, (int64_t)value < 0, value); break;
    case PROTOBUF_C_TYPE_UINT64: write_quoted(json, false, value); break;
    default: assert(!"a type that none of our messages has");
    }
}

static void append_value(buf_t *out, const ProtobufCFieldDescriptor *field, const wire_field_t *in)
{
    json_writer_t json = {.out = out};
    switch (field->type) {
    case PROTOBUF_C_TYPE_STRING: json_write_slice(&json, NULL, in->data); break;
    case PROTOBUF_C_TYPE_BYTES: json_write_base64(&json, NULL, in->data); break;
    default: write_varint(&json, field, in->value); break;
    }
}

/* ---- messages ---- */

static bool has_bytes(const ProtobufCFieldDescriptor *field)
{
    return field->type == PROTOBUF_C_TYPE_MESSAGE || field->type == PROTOBUF_C_TYPE_STRING ||
           field->type == PROTOBUF_C_TYPE_BYTES;
}

/* A field with the wrong wire type is treated as unknown. Repeated numbers may be packed. */
static bool fits(const ProtobufCFieldDescriptor *field, const wire_field_t *in)
{
    bool is_list = field->label == PROTOBUF_C_LABEL_REPEATED;
    return has_bytes(field) ? in->type == WIRE_LEN
                            : in->type == WIRE_VARINT || (in->type == WIRE_LEN && is_list);
}

/* Zero values are omitted, except in repeated fields, messages and oneofs. */
static bool is_shown(const ProtobufCFieldDescriptor *field, const wire_field_t *in)
{
    return field->label == PROTOBUF_C_LABEL_REPEATED || field->type == PROTOBUF_C_TYPE_MESSAGE ||
           (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) || in->value != 0 || in->data.len > 0;
}

/* Appends the items of a packed repeated field. */
static bool append_packed(buf_t *out, const ProtobufCFieldDescriptor *field, slice_t numbers)
{
    uint64_t value = 0;
    json_writer_t json = {.out = out};
    while (numbers.len > 0) {
        if (wire_varint(&numbers, &value)) {
            return false;
        }
        write_varint(&json, field, value);
    }
    return true;
}

/* Appends the punctuation and name that precede a value. `open` is the field whose array is open, or NULL. Returns the
 * new value of `open`. Field names are identifiers, so they need no escaping. */
static const ProtobufCFieldDescriptor *begin_value(buf_t *out,
                                                   const ProtobufCFieldDescriptor *field,
                                                   const ProtobufCFieldDescriptor *open,
                                                   bool is_first)
{
    bool is_list = field->label == PROTOBUF_C_LABEL_REPEATED;
    size_t name_len = open != field ? strlen(field->name) : 0;
    uint8_t *at = buf_reserve(out, name_len + sizeof "],\"\":[");
    if (open && open != field) {
        *at++ = ']';
    }
    if (!is_first) {
        *at++ = ',';
    }
    if (open != field) {
        *at++ = '"';
        at = mempcpy(at, field->name, name_len);
        *at++ = '"';
        *at++ = ':';
        if (is_list) {
            *at++ = '[';
        }
    }
    out->len = (size_t)(at - out->data);
    return is_list ? field : NULL;
}

/* Whether fields are in ascending order, with singular ones at most once. Our own encoders write responses that way. */
static bool is_in_order(const ProtobufCMessageDescriptor *type, slice_t wire)
{
    wire_field_t in = {0};
    uint32_t last = 0;
    while (wire_next(&wire, &in) == 0) {
        if (in.number < last) {
            return false;
        }
        if (in.number == last) {
            const ProtobufCFieldDescriptor *field =
                protobuf_c_message_descriptor_get_field(type, in.number);
            if (field && field->label != PROTOBUF_C_LABEL_REPEATED) {
                return false;
            }
        }
        last = in.number;
    }
    return true;
}

/* Copies the known fields in ascending order. If a singular field is repeated, the last value wins. */
static bool put_in_order(buf_t *sorted, const ProtobufCMessageDescriptor *type, slice_t wire)
{
    int rc = WIRE_END;
    for (unsigned i = 0; i < type->n_fields && rc == WIRE_END; i++) {
        bool is_list = type->fields[i].label == PROTOBUF_C_LABEL_REPEATED;
        size_t start = sorted->len;
        wire_field_t in = {0};
        slice_t rest = wire;
        for (const uint8_t *at = rest.data; (rc = wire_next(&rest, &in)) == 0; at = rest.data) {
            if (in.number == type->fields[i].id) {
                sorted->len = is_list ? sorted->len : start;
                buf_append(sorted, at, (size_t)(rest.data - at));
            }
        }
    }
    return rc == WIRE_END;
}

/* The levels are not cleared, because they are large and most messages use few. */
static void init(json_encoder_t *self)
{
    self->depth = 0;
    self->input = (byte_queue_t){0};
    self->value_bytes = 0;
    self->needs_part = false;
}

/* Returns false if the message is malformed or nested too deeply. */
static bool open_message(json_encoder_t *self, buf_t *out, const ProtobufCMessageDescriptor *type,
                         slice_t wire)
{
    if (self->depth == LIMIT_JSON_DEPTH) {
        return false;
    }
    json_level_t *level = &self->levels[self->depth++];
    *level = (json_level_t){.type = type, .rest = wire};
    if (!is_in_order(type, wire)) {
        if (!put_in_order(&level->sorted, type, wire)) {
            return false;
        }
        level->rest = buf_slice(&level->sorted);
    }
    buf_byte(out, '{');
    return true;
}

static void close_message(json_encoder_t *self, buf_t *out)
{
    json_level_t *level = &self->levels[--self->depth];
    buf_text(out, level->open ? "]}" : "}");
    buf_deinit(&level->sorted);
}

/* Returns NULL for an unknown field. Numbers must be looked up in ascending order. */
static const ProtobufCFieldDescriptor *find_field(json_level_t *level, uint32_t number)
{
    const ProtobufCMessageDescriptor *type = level->type;
    while (level->at < type->n_fields && type->fields[level->at].id < number) {
        level->at++;
    }
    bool is_known = level->at < type->n_fields && type->fields[level->at].id == number;
    return is_known ? &type->fields[level->at] : NULL;
}

static bool write_field(json_encoder_t *self, buf_t *out, const wire_field_t *in)
{
    json_level_t *level = &self->levels[self->depth - 1];
    const ProtobufCFieldDescriptor *field = find_field(level, in->number);
    bool is_known = field && fits(field, in);
    bool is_packed = is_known && in->type == WIRE_LEN && !has_bytes(field);
    if (!is_known || !is_shown(field, in) || (is_packed && in->data.len == 0)) {
        return true;
    }
    level->open = begin_value(out, field, level->open, !level->has_fields);
    level->has_fields = true;
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        return open_message(self, out, field->descriptor, in->data);
    }
    if (is_packed) {
        return append_packed(out, field, in->data);
    }
    append_value(out, field, in);
    return true;
}

/* ---- messages that arrive in parts ---- */

static bool open_split_message(json_encoder_t *self, buf_t *out,
                               const ProtobufCMessageDescriptor *type, size_t len)
{
    if (self->depth == LIMIT_JSON_DEPTH) {
        return false;
    }
    self->levels[self->depth++] = (json_level_t){.type = type, .is_split = true, .left_bytes = len};
    buf_byte(out, '{');
    return true;
}

/* Takes a field of `len` bytes out of a split message, of which `read_bytes` leave the input now. Returns false if the
 * field is out of order. */
static bool take_field(json_encoder_t *self, uint32_t number, size_t len, size_t read_bytes)
{
    json_level_t *level = &self->levels[self->depth - 1];
    const ProtobufCFieldDescriptor *field = find_field(level, number);
    bool may_repeat = !field || field->label == PROTOBUF_C_LABEL_REPEATED;
    bool is_next = number > level->last_number || (number == level->last_number && may_repeat);
    level->last_number = number;
    level->left_bytes -= len;
    byte_queue_take(&self->input, read_bytes);
    return is_next;
}

/* Handles a field of which only `start` has arrived. Large messages and bytes fields are encoded as they arrive. Any
 * other field waits until it is complete. */
static bool begin_split_field(json_encoder_t *self, buf_t *out, slice_t start)
{
    json_level_t *level = &self->levels[self->depth - 1];
    slice_t rest = start;
    uint64_t tag = 0;
    uint64_t len = 0;
    bool has_length = wire_varint(&rest, &tag) == 0 && (tag & 7) == WIRE_LEN && tag <= UINT32_MAX &&
                      wire_varint(&rest, &len) == 0;
    size_t header_bytes = start.len - rest.len;
    if (start.len == level->left_bytes || (has_length && len > level->left_bytes - header_bytes)) {
        return false;
    }
    const ProtobufCFieldDescriptor *field =
        has_length && len > JSON_JOINED_BYTES ? find_field(level, (uint32_t)(tag >> 3)) : NULL;
    if (!field ||
        (field->type != PROTOBUF_C_TYPE_MESSAGE && field->type != PROTOBUF_C_TYPE_BYTES)) {
        self->needs_part = true;
        return true;
    }
    if (!take_field(self, field->id, header_bytes + len, header_bytes)) {
        return false;
    }
    level->open = begin_value(out, field, level->open, !level->has_fields);
    level->has_fields = true;
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        return open_split_message(self, out, field->descriptor, len);
    }
    buf_byte(out, '"');
    self->value_bytes = len;
    return true;
}

/* Only whole groups of three bytes are encoded before the end, because base64 would pad any others. */
static void continue_split_value(json_encoder_t *self, buf_t *out)
{
    slice_t piece = byte_queue_slice(&self->input);
    self->needs_part = piece.len < self->value_bytes;
    piece.len = self->needs_part ? piece.len - piece.len % 3 : self->value_bytes;
    base64_encode(piece, out);
    byte_queue_take(&self->input, piece.len);
    self->value_bytes -= piece.len;
    buf_text(out, self->needs_part ? "" : "\"");
}

/* A complete field is encoded in place. That is safe because the input changes only when a part is needed. */
static bool step_split_message(json_encoder_t *self, buf_t *out)
{
    const json_level_t *level = &self->levels[self->depth - 1];
    if (self->value_bytes > 0) {
        continue_split_value(self, out);
        return true;
    }
    if (level->left_bytes == 0) {
        close_message(self, out);
        return true;
    }
    slice_t start = byte_queue_slice(&self->input);
    start.len = start.len < level->left_bytes ? start.len : level->left_bytes;
    slice_t rest = start;
    wire_field_t in = {0};
    if (wire_next(&rest, &in) != 0) {
        return begin_split_field(self, out, start);
    }
    size_t len = start.len - rest.len;
    return take_field(self, in.number, len, len) && write_field(self, out, &in);
}

void json_encoder_begin_parts(json_encoder_t *self, buf_t *out,
                              const ProtobufCMessageDescriptor *type, size_t len)
{
    init(self);
    (void)open_split_message(self, out, type, len);
}

bool json_encoder_needs_part(const json_encoder_t *self)
{
    return self->needs_part;
}

void json_encoder_add_part(json_encoder_t *self, slice_t part)
{
    assert(self->needs_part);
    self->needs_part = false;
    byte_queue_append(&self->input, part.data, part.len);
}

/* ---- the incremental encoder ---- */

bool json_encoder_begin(json_encoder_t *self, buf_t *out, const ProtobufCMessageDescriptor *type,
                        slice_t wire)
{
    init(self);
    return open_message(self, out, type, wire);
}

static bool step_whole_message(json_encoder_t *self, buf_t *out)
{
    wire_field_t in = {0};
    int rc = wire_next(&self->levels[self->depth - 1].rest, &in);
    if (rc == WIRE_END) {
        close_message(self, out);
        return true;
    }
    return rc == 0 && write_field(self, out, &in);
}

bool json_encoder_continue(json_encoder_t *self, buf_t *out, size_t enough)
{
    size_t start = out->len;
    bool is_valid = true;
    while (is_valid && self->depth > 0 && !self->needs_part && out->len - start < enough) {
        is_valid = self->levels[self->depth - 1].is_split ? step_split_message(self, out)
                                                          : step_whole_message(self, out);
    }
    return is_valid;
}

bool json_encoder_is_done(const json_encoder_t *self)
{
    return self->depth == 0;
}

void json_encoder_deinit(json_encoder_t *self)
{
    while (self->depth > 0) {
        buf_deinit(&self->levels[--self->depth].sorted);
    }
    byte_queue_deinit(&self->input);
}

bool json_write_message(buf_t *out, const ProtobufCMessageDescriptor *type, slice_t wire)
{
    json_encoder_t writer;
    size_t start = out->len;
    bool is_valid = json_encoder_begin(&writer, out, type, wire) &&
                    json_encoder_continue(&writer, out, SIZE_MAX);
    json_encoder_deinit(&writer);
    if (!is_valid) {
        out->len = start;
    }
    return is_valid;
}
