/* jansson parses the text, and its tree is converted directly to the wire format. The accepted forms of numbers, bytes
 * and enums, and the error messages, are those of Go's protojson. */
#include <assert.h>
#include <jansson.h>
#include <stdlib.h>

#include "messages/json/json_placeholders.h"
#include "messages/json/json_message.h"
#include "messages/json/json_numbers.h"
#include "messages/json/json_scan.h"
#include "base/encoding/base64.h"
#include "messages/limits.h"

typedef struct {
    slice_t text; /* the original text, without placeholders */
    buf_t *wire;
    buf_t *error;
} json_reader_t;

/* ---- names ---- */

/* Appends the name in lowerCamelCase: create_revision becomes createRevision. */
static void append_name(buf_t *out, const char *declared)
{
    bool is_upper = false;
    for (; *declared; declared++) {
        bool is_lower = *declared >= 'a' && *declared <= 'z';
        if (*declared != '_') {
            buf_byte(out, (uint8_t)(is_upper && is_lower ? *declared - 'a' + 'A' : *declared));
        }
        is_upper = *declared == '_';
    }
}

/* Whether `name` is the declared name or its lowerCamelCase form. */
static bool is_name(const char *declared, const char *name)
{
    buf_t other = {0};
    if (strcmp(declared, name) == 0) {
        return true;
    }
    if (!strchr(declared, '_')) {
        return false;
    }
    append_name(&other, declared);
    bool is_same = slice_equal(buf_slice(&other), slice_str(name));
    buf_deinit(&other);
    return is_same;
}

static unsigned find_field(const ProtobufCMessageDescriptor *type, const char *name)
{
    unsigned i = 0;
    while (i < type->n_fields && !is_name(type->fields[i].name, name)) {
        i++;
    }
    return i;
}

/* ---- errors ---- */

/* Appends the offending token to the error, approximately as the client wrote it. */
static void append_token(const json_reader_t *self, const json_t *value)
{
    buf_t *error = self->error;
    enum { SHOWN_BYTES = 200 };
    if (json_is_object(value) || json_is_array(value)) {
        buf_text(error, json_is_object(value) ? "{" : "[");
        return;
    }
    slice_t shown = json_original_text(value, self->text);
    char *text = NULL;
    if (!json_is_number_placeholder(value, self->text)) {
        json_t *plain =
            json_is_string(value) ? json_stringn((const char *)shown.data, shown.len) : NULL;
        text = json_dumps(plain ? plain : value, JSON_ENCODE_ANY | JSON_COMPACT);
        shown = slice(text, text ? strlen(text) : 0);
        json_decref(plain);
    }
    if (shown.len > SHOWN_BYTES) {
        buf_printf(error, "a value of %zu bytes", shown.len);
    } else {
        buf_append(error, shown.data, shown.len);
    }
    free(text);
}

static bool refuse_token(json_reader_t *self, const json_t *value)
{
    buf_text(self->error, "proto: syntax error: unexpected token ");
    append_token(self, value);
    return false;
}

static bool refuse_value(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                         const char *kind, const json_t *value)
{
    buf_printf(self->error, "proto: invalid value for %s field ", kind);
    append_name(self->error, field->name);
    buf_text(self->error, ": ");
    append_token(self, value);
    return false;
}

/* ---- values ---- */

/* A zero is omitted unless the field is repeated or part of a oneof. */
static void put_varint(const json_reader_t *self, const ProtobufCFieldDescriptor *field,
                       uint64_t value)
{
    bool is_optional =
        field->label != PROTOBUF_C_LABEL_REPEATED && !(field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF);
    if (value != 0 || !is_optional) {
        buf_varint(self->wire, (uint64_t)field->id << 3);
        buf_varint(self->wire, value);
    }
}

static bool read_enum(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                      const json_t *value)
{
    uint64_t number = 0;
    if (json_is_string(value) && !json_is_number_placeholder(value, self->text)) {
        const ProtobufCEnumValue *known = protobuf_c_enum_descriptor_get_value_by_name(
            field->descriptor, json_string_value(value));
        if (known) { /* unknown names are ignored */
            put_varint(self, field, (uint64_t)known->value);
        }
        return true;
    }
    if (!json_read_signed(json_original_text(value, self->text), 32, &number)) {
        return refuse_value(self, field, "enum", value);
    }
    put_varint(self, field, number);
    return true;
}

static bool read_integer(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                         const json_t *value)
{
    slice_t text = json_original_text(value, self->text);
    uint64_t number = 0;
    bool is_valid = false;
    const char *kind = NULL;
    switch (field->type) {
    case PROTOBUF_C_TYPE_INT32:
        kind = "int32";
        is_valid = json_read_signed(text, 32, &number);
        break;
    case PROTOBUF_C_TYPE_INT64:
        kind = "int64";
        is_valid = json_read_signed(text, 64, &number);
        break;
    case PROTOBUF_C_TYPE_UINT32:
        kind = "uint32";
        is_valid = json_read_unsigned(text, 32, &number);
        break;
    case PROTOBUF_C_TYPE_UINT64:
        kind = "uint64";
        is_valid = json_read_unsigned(text, 64, &number);
        break;
    default: assert(!"a type that none of our messages has");
    }
    if (!is_valid) {
        return refuse_value(self, field, kind, value);
    }
    put_varint(self, field, number);
    return true;
}

/* Decodes a large value straight into the message. Returns false, and appends nothing, unless the text is standard
 * padded base64. */
static bool append_large_bytes(buf_t *wire, uint32_t number, slice_t text)
{
    enum { LARGE_BYTES = 1024 };
    if (text.len < LARGE_BYTES || text.len % 4 != 0) {
        return false;
    }
    size_t start = wire->len;
    size_t len =
        text.len / 4 * 3 - (text.data[text.len - 1] == '=') - (text.data[text.len - 2] == '=');
    buf_field_header(wire, number, len);
    bool is_valid = base64_decode(text, wire) == 0;
    wire->len = is_valid ? wire->len : start;
    return is_valid;
}

static bool read_text(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                      const json_t *value)
{
    bool is_bytes = field->type == PROTOBUF_C_TYPE_BYTES;
    slice_t text = json_original_text(value, self->text);
    bool is_string = json_is_string(value) && !json_is_number_placeholder(value, self->text);
    if (is_string && is_bytes && append_large_bytes(self->wire, field->id, text)) {
        return true;
    }
    buf_t bytes = {0};
    if (!is_string || (is_bytes && base64_decode_any(text, &bytes) != 0)) {
        buf_deinit(&bytes);
        return refuse_value(self, field, is_bytes ? "bytes" : "string", value);
    }
    slice_t content = is_bytes ? buf_slice(&bytes) : text;
    if (content.len > 0 || field->label == PROTOBUF_C_LABEL_REPEATED ||
        (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)) {
        buf_field_bytes(self->wire, field->id, content);
    }
    buf_deinit(&bytes);
    return true;
}

static bool read_message(json_reader_t *self, const ProtobufCMessageDescriptor *type,
                         const json_t *value, unsigned depth);

/* A nested message needs its own buffer, because its length precedes it. */
static bool read_inner(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                       const json_t *value, unsigned depth)
{
    buf_t inner = {0};
    json_reader_t reader = {.text = self->text, .wire = &inner, .error = self->error};
    bool is_valid = read_message(&reader, field->descriptor, value, depth);
    if (is_valid) {
        buf_field_bytes(self->wire, field->id, buf_slice(&inner));
    }
    buf_deinit(&inner);
    return is_valid;
}

static bool read_value(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                       const json_t *value, unsigned depth)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_MESSAGE: return read_inner(self, field, value, depth);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES: return read_text(self, field, value);
    case PROTOBUF_C_TYPE_ENUM: return read_enum(self, field, value);
    case PROTOBUF_C_TYPE_BOOL:
        if (!json_is_boolean(value)) {
            return refuse_value(self, field, "bool", value);
        }
        put_varint(self, field, json_is_true(value));
        return true;
    default: return read_integer(self, field, value);
    }
}

/* ---- messages ---- */

static bool read_list(json_reader_t *self, const ProtobufCFieldDescriptor *field,
                      const json_t *value, unsigned depth)
{
    if (!json_is_array(value)) {
        return refuse_token(self, value);
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        if (!read_value(self, field, json_array_get(value, i), depth)) {
            return false;
        }
    }
    return true;
}

/* Whether a field of the same oneof is already in `set`. In protobuf-c, such fields share their quantifier_offset. */
static bool is_oneof_set(const ProtobufCMessageDescriptor *type, uint64_t set,
                         const ProtobufCFieldDescriptor *field)
{
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *other = &type->fields[i];
        if ((set & 1ull << i) && (other->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) &&
            other->quantifier_offset == field->quantifier_offset) {
            return true;
        }
    }
    return false;
}

static bool read_message(json_reader_t *self, const ProtobufCMessageDescriptor *type,
                         const json_t *value, unsigned depth)
{
    uint64_t seen = 0;
    uint64_t set = 0;
    assert(type->n_fields < 64);
    if (!json_is_object(value)) {
        return refuse_token(self, value);
    }
    if (depth == LIMIT_JSON_DEPTH) {
        buf_text(self->error, "proto: exceeded max recursion depth");
        return false;
    }
    void *end = NULL;
    json_t *object = (json_t *)(uintptr_t)value; /* jansson's iterators are not const */
    for (void *at = json_object_iter(object); at != end; at = json_object_iter_next(object, at)) {
        const char *name = json_object_iter_key(at);
        const json_t *member = json_object_iter_value(at);
        unsigned i = find_field(type, name);
        if (i == type->n_fields) {
            continue;
        }
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        bool is_oneof = field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF;
        if (seen & 1ull << i) {
            buf_printf(self->error, "proto: duplicate field \"%s\"", name);
            return false;
        }
        seen |= 1ull << i;
        if (json_is_null(member)) {
            continue;
        }
        if (is_oneof && is_oneof_set(type, set, field)) {
            buf_printf(self->error, "proto: error parsing \"%s\", its oneof is already set", name);
            return false;
        }
        set |= 1ull << i;
        bool is_valid = field->label == PROTOBUF_C_LABEL_REPEATED
                            ? read_list(self, field, member, depth + 1)
                            : read_value(self, field, member, depth + 1);
        if (!is_valid) {
            return false;
        }
    }
    return true;
}

/* ---- parsing ---- */

static json_t *load(slice_t text, json_error_t *error)
{
    return json_loadb(
        (const char *)text.data, text.len,
        JSON_DECODE_ANY | JSON_DISABLE_EOF_CHECK | JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, error);
}

json_read_t json_read_message(slice_t *text, const ProtobufCMessageDescriptor *type, buf_t *wire,
                              buf_t *error)
{
    json_error_t problem;
    json_scan_t first = {0};
    if (json_next_token(&first, *text).len == 0 && !first.in_string) {
        return JSON_READ_END;
    }
    *text = slice_skip(*text, first.begin);
    json_placeholders_t marked = {0};
    json_insert_placeholders(*text, &marked);
    if (marked.values > LIMIT_JSON_VALUES) {
        buf_text(error, "the request has too many values");
        buf_deinit(&marked.text);
        return JSON_READ_REFUSED;
    }
    json_t *value = load(marked.text.len > 0 ? buf_slice(&marked.text) : *text, &problem);
    if (!value && marked.text.len > 0) { /* report the error for the original text */
        json_decref(load(*text, &problem));
    }
    buf_deinit(&marked.text);
    if (!value) {
        bool is_truncated = json_error_code(&problem) == json_error_premature_end_of_input;
        char *excerpt = strstr(problem.text, " near '"); /* may be a password */
        if (excerpt) {
            *excerpt = '\0';
        }
        buf_printf(error, is_truncated ? "unexpected EOF" : "invalid JSON, line %d, column %d: %s",
                   problem.line, problem.column, problem.text);
        return is_truncated ? JSON_READ_MORE : JSON_READ_REFUSED;
    }
    size_t start = wire->len;
    json_reader_t reader = {.text = *text, .wire = wire, .error = error};
    bool is_valid = read_message(&reader, type, value, 0);
    json_decref(value);
    wire->len = is_valid ? wire->len : start;
    *text = slice_skip(*text, marked.used);
    return is_valid ? JSON_READ : JSON_READ_REFUSED;
}
