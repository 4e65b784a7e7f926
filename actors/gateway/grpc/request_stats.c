#include "actors/gateway/grpc/request_stats.h"

#include <etcd/rpc.pb-c.h>
#include <inttypes.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

/* Requests that nest transactions deeper than this are rejected, but may still be logged. */
enum { DEPTH_MAX = 16 };

/* ---- numbers ---- */

/* Counts only the operations of the branch that was executed. */
static void measure_txn(request_stats_t *self, slice_t request, slice_t response)
{
    uint32_t branch = wire_get_u64(response, PB_TXN_RESPONSE_SUCCEEDED) ? PB_TXN_REQUEST_SUCCESS
                                                                        : PB_TXN_REQUEST_FAILURE;
    wire_field_t field;
    self->request_size = 0;
    while (response.data && wire_next(&request, &field) == 0) {
        if (field.number == branch && field.type == WIRE_LEN) {
            self->request_count++;
            self->request_size += (int64_t)field.data.len;
        }
    }
}

/* ---- text ---- */

static bool is_full(const buf_t *out, size_t start)
{
    return out->len - start >= LIMIT_LOGGED_REQUEST_BYTES;
}

static void print_bytes(buf_t *out, size_t start, slice_t data)
{
    size_t capacity = is_full(out, start) ? 0 : LIMIT_LOGGED_REQUEST_BYTES - (out->len - start);
    buf_go_quoted(out, slice(data.data, data.len < capacity ? data.len : capacity));
}

static void print_message(buf_t *out, size_t start, const ProtobufCMessageDescriptor *type,
                          slice_t message, unsigned depth);

static void print_number(buf_t *out, const ProtobufCFieldDescriptor *descriptor, uint64_t value)
{
    const ProtobufCEnumValue *name =
        descriptor->type == PROTOBUF_C_TYPE_ENUM
            ? protobuf_c_enum_descriptor_get_value(descriptor->descriptor, (int)value)
            : NULL;
    if (name) {
        buf_printf(out, "%s:%s", descriptor->name, name->name);
    } else if (descriptor->type == PROTOBUF_C_TYPE_BOOL) {
        buf_printf(out, "%s:true", descriptor->name);
    } else {
        buf_printf(out, "%s:%" PRId64, descriptor->name, (int64_t)value);
    }
}

static void print_field(buf_t *out, size_t start, const ProtobufCFieldDescriptor *descriptor,
                        const wire_field_t *field, unsigned depth)
{
    if (descriptor->type == PROTOBUF_C_TYPE_MESSAGE) {
        buf_printf(out, "%s:<", descriptor->name);
        print_message(out, start, descriptor->descriptor, field->data, depth + 1);
        buf_byte(out, '>');
    } else if (descriptor->type != PROTOBUF_C_TYPE_BYTES) {
        print_number(out, descriptor, field->value);
    } else if (strcmp(descriptor->name, "value") == 0) {
        buf_printf(out, "value_size:%zu", field->data.len);
    } else {
        buf_printf(out, "%s:", descriptor->name);
        print_bytes(out, start, field->data);
    }
}

/* Returns false for unknown fields, fields with the wrong wire type, and default values, none of which are printed. */
static bool is_printable(const ProtobufCFieldDescriptor *descriptor, const wire_field_t *field)
{
    bool is_text = descriptor && (descriptor->type == PROTOBUF_C_TYPE_MESSAGE ||
                                  descriptor->type == PROTOBUF_C_TYPE_BYTES);
    return descriptor && field->type == (is_text ? WIRE_LEN : WIRE_VARINT) &&
           (is_text ? field->data.len > 0 || descriptor->type == PROTOBUF_C_TYPE_MESSAGE
                    : field->value != 0);
}

/* Prints the fields whose number is `only`, or all fields if that is 0. */
static void print_fields(buf_t *out, size_t start, const ProtobufCMessageDescriptor *type,
                         slice_t message, uint32_t only, unsigned depth)
{
    wire_field_t field;
    const char *separator = "";
    while (wire_next(&message, &field) == 0 && !is_full(out, start)) {
        const ProtobufCFieldDescriptor *descriptor =
            protobuf_c_message_descriptor_get_field(type, field.number);
        if (!is_printable(descriptor, &field) || (only && field.number != only)) {
            continue;
        }
        buf_text(out, separator);
        separator = " ";
        if (only) { /* the caller has printed the field's name once for all of them */
            print_message(out, start, descriptor->descriptor, field.data, depth + 1);
        } else {
            print_field(out, start, descriptor, &field, depth);
        }
    }
}

static void print_message(buf_t *out, size_t start, const ProtobufCMessageDescriptor *type,
                          slice_t message, unsigned depth)
{
    if (depth > DEPTH_MAX) {
        buf_text(out, "...");
    } else if (type != &etcdserverpb__txn_request__descriptor) {
        print_fields(out, start, type, message, 0, depth);
    } else {
        buf_text(out, "compare:<");
        print_fields(out, start, type, message, PB_TXN_REQUEST_COMPARE, depth);
        buf_text(out, "> success:<");
        print_fields(out, start, type, message, PB_TXN_REQUEST_SUCCESS, depth);
        buf_text(out, "> failure:<");
        print_fields(out, start, type, message, PB_TXN_REQUEST_FAILURE, depth);
        buf_byte(out, '>');
    }
}

request_stats_t request_stats(method_t method, slice_t request, slice_t response, buf_t *content)
{
    request_stats_t self = {.request_size = (int64_t)request.len,
                            .response_size = (int64_t)response.len};
    const ProtobufCMessageDescriptor *type = NULL;
    switch (method) {
    case METHOD_RANGE:
        type = &etcdserverpb__range_request__descriptor;
        self.response_count = (int64_t)wire_get_u64(response, PB_RANGE_RESPONSE_COUNT);
        break;
    case METHOD_PUT:
        type = &etcdserverpb__put_request__descriptor;
        self.request_count = 1;
        break;
    case METHOD_DELETE_RANGE:
        type = &etcdserverpb__delete_range_request__descriptor;
        self.response_count = (int64_t)wire_get_u64(response, PB_DELETE_RANGE_RESPONSE_DELETED);
        break;
    case METHOD_TXN:
        type = &etcdserverpb__txn_request__descriptor;
        measure_txn(&self, request, response);
        break;
    default: return (request_stats_t){-1, -1, -1, -1};
    }
    size_t start = content->len;
    print_message(content, start, type, request, 0);
    if (is_full(content, start)) {
        buf_text(content, "...");
    }
    return self;
}

/* A RangeResponse with keys ends with `count`. Only the last byte of a varint is below 0x80, and so is the tag. */
static int64_t final_count(const response_ends_t *response)
{
    size_t tag = sizeof response->tail - 2;
    while (tag > 0 && response->tail[tag] >= 0x80) {
        tag--;
    }
    return (int64_t)wire_get_u64(slice(response->tail + tag, sizeof response->tail - tag),
                                 PB_RANGE_RESPONSE_COUNT);
}

request_stats_t request_stats_of_parts(method_t method, slice_t request,
                                       const response_ends_t *response, buf_t *content)
{
    size_t head_len = response->len < sizeof response->head ? response->len : sizeof response->head;
    request_stats_t self = request_stats(method, request, slice(response->head, head_len), content);
    if (self.response_size >= 0) {
        self.response_size = (int64_t)response->len;
    }
    if (method == METHOD_RANGE) {
        self.response_count = final_count(response);
    }
    return self;
}
