#include "base/wire.h"

#include "base/little_endian.h"

enum { VARINT_BYTES_MAX = 10 };

int wire_varint(slice_t *rest, uint64_t *value)
{
    uint64_t result = 0;
    for (size_t i = 0; i < VARINT_BYTES_MAX && i < rest->len; i++) {
        uint8_t byte = rest->data[i];
        if (i == VARINT_BYTES_MAX - 1 && byte > 1) {
            return WIRE_MALFORMED; /* does not fit 64 bits */
        }
        result |= (uint64_t)(byte & 0x7f) << (7 * i);
        if (!(byte & 0x80)) {
            *rest = slice_skip(*rest, i + 1);
            *value = result;
            return 0;
        }
    }
    return WIRE_MALFORMED;
}

static int take_fixed(slice_t *rest, wire_field_t *field, size_t len)
{
    if (rest->len < len) {
        return WIRE_MALFORMED;
    }
    field->value = read_le(rest->data, len);
    *rest = slice_skip(*rest, len);
    return 0;
}

static int take_bytes(slice_t *rest, wire_field_t *field)
{
    uint64_t len = 0;
    if (wire_varint(rest, &len) || len > rest->len) {
        return WIRE_MALFORMED;
    }
    field->data = slice(rest->data, (size_t)len);
    *rest = slice_skip(*rest, (size_t)len);
    return 0;
}

static int take_tag(slice_t *rest, wire_field_t *field)
{
    uint64_t tag = 0;
    if (wire_varint(rest, &tag) || tag >> 3 == 0 || tag >> 3 > 0x1fffffff) {
        return WIRE_MALFORMED;
    }
    *field = (wire_field_t){.number = (uint32_t)(tag >> 3), .type = (uint8_t)(tag & 7)};
    return 0;
}

static int take_value(slice_t *rest, wire_field_t *field)
{
    switch (field->type) {
    case WIRE_VARINT: return wire_varint(rest, &field->value);
    case WIRE_FIXED64: return take_fixed(rest, field, 8);
    case WIRE_LEN: return take_bytes(rest, field);
    case WIRE_FIXED32: return take_fixed(rest, field, 4);
    default: return WIRE_MALFORMED;
    }
}

/* Everything up to the end of the group that `number` has opened, groups inside it included. */
static int skip_group(slice_t *rest, uint32_t number)
{
    uint32_t open[WIRE_GROUPS_MAX];
    size_t depth = 1;
    open[0] = number;
    while (depth > 0) {
        wire_field_t inner;
        if (take_tag(rest, &inner)) {
            return WIRE_MALFORMED;
        }
        if (inner.type == WIRE_GROUP_END) {
            if (inner.number != open[--depth]) {
                return WIRE_MALFORMED;
            }
        } else if (inner.type == WIRE_GROUP) {
            if (depth == WIRE_GROUPS_MAX) {
                return WIRE_MALFORMED;
            }
            open[depth++] = inner.number;
        } else if (take_value(rest, &inner)) {
            return WIRE_MALFORMED;
        }
    }
    return 0;
}

/* Not inlined, so that common fields do not pay for its stack frame. */
__attribute__((noinline)) static int take_any_field(slice_t *rest, wire_field_t *field)
{
    if (take_tag(rest, field)) {
        return WIRE_MALFORMED;
    }
    return field->type == WIRE_GROUP ? skip_group(rest, field->number) : take_value(rest, field);
}

/* Nearly every field is a one-byte tag followed by a number or a length. Anything else, including every error, is left
 * to take_any_field. */
int wire_next(slice_t *rest, wire_field_t *field)
{
    const uint8_t *in = rest->data;
    size_t left = rest->len;
    if (left < 2 || in[0] >> 3 == 0 || in[0] >= 0x80) {
        return left ? take_any_field(rest, field) : WIRE_END;
    }
    uint8_t type = in[0] & 7;
    uint32_t number = in[0] >> 3;
    uint64_t value = in[1] & 0x7f;
    size_t used = 2;
    for (; in[used - 1] >= 0x80; used++) {
        if (used == left || (used == VARINT_BYTES_MAX && in[used] > 1)) {
            return take_any_field(rest, field);
        }
        value |= (uint64_t)(in[used] & 0x7f) << (7 * (used - 1));
    }
    if (type == WIRE_VARINT) {
        *field = (wire_field_t){.number = number, .type = type, .value = value};
    } else if (type == WIRE_LEN && value <= left - used) {
        slice_t data = slice(in + used, (size_t)value);
        *field = (wire_field_t){.number = number, .type = type, .data = data};
        used += data.len;
    } else {
        return take_any_field(rest, field);
    }
    *rest = slice(in + used, left - used);
    return 0;
}

static wire_field_t last_field(slice_t message, uint32_t number, uint8_t type)
{
    wire_field_t found = {0};
    wire_field_t field;
    while (wire_next(&message, &field) == 0) {
        found = field.number == number && field.type == type ? field : found;
    }
    return found;
}

uint64_t wire_get_u64(slice_t message, uint32_t number)
{
    return last_field(message, number, WIRE_VARINT).value;
}

slice_t wire_get_bytes(slice_t message, uint32_t number)
{
    return last_field(message, number, WIRE_LEN).data;
}

bool wire_is_valid(slice_t message)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&message, &field)) == 0) {
    }
    return rc == WIRE_END;
}
