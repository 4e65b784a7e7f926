/* wire: fields off untrusted bytes; what is cut off or impossible is refused, groups are skipped. */
#include <string.h>

#include "base/buf.h"
#include "base/wire.h"
#include "tests/support/test.h"

#define SLICE(text) slice(text, sizeof(text) - 1)

TEST(fields_of_every_type)
{
    slice_t rest = SLICE("\x08\x96\x01"
                         "\x12\x02hi"
                         "\x19\x01\x00\x00\x00\x00\x00\x00\x80"
                         "\x25\x02\x00\x00\x00");
    wire_field_t field;
    assert_int_equal(wire_next(&rest, &field), 0);
    assert_int_equal(field.number, 1);
    assert_int_equal(field.value, 150);
    assert_int_equal(wire_next(&rest, &field), 0);
    assert_int_equal(field.number, 2);
    assert_memory_equal(field.data.data, "hi", 2);
    assert_int_equal(wire_next(&rest, &field), 0);
    assert_int_equal(field.type, 1);
    assert_true(field.value == 0x8000000000000001u);
    assert_int_equal(wire_next(&rest, &field), 0);
    assert_int_equal(field.type, 5);
    assert_int_equal(field.value, 2);
    assert_int_equal(wire_next(&rest, &field), WIRE_END);
}

/* wire_next has a fast path for short tags, values and lengths. */
TEST(numbers_and_lengths_of_every_size)
{
    static const uint8_t zeros[1 << 15];
    static const size_t values[] = {0, 1, 127, 128, 129, 16383, 16384, sizeof zeros};
    for (uint32_t number = 1; number <= 17; number++) {
        for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
            buf_t buf = {0};
            buf_varint(&buf, number << 3 | WIRE_VARINT);
            buf_varint(&buf, values[i]);
            buf_field_bytes(&buf, number, slice(zeros, values[i]));
            slice_t rest = buf_slice(&buf);
            wire_field_t field;
            assert_int_equal(wire_next(&rest, &field), 0);
            assert_true(field.number == number && field.value == values[i] && field.data.len == 0);
            slice_t cut = slice(rest.data, rest.len - 1);
            assert_int_equal(wire_next(&cut, &field), WIRE_MALFORMED);
            assert_int_equal(wire_next(&rest, &field), 0);
            assert_true(field.number == number && field.value == 0 && field.data.len == values[i]);
            assert_ptr_equal(field.data.data, buf.data + buf.len - values[i]);
            assert_int_equal(wire_next(&rest, &field), WIRE_END);
            buf_deinit(&buf);
        }
    }
}

TEST(fields_with_long_numbers)
{
    for (unsigned bits = 0; bits < 64; bits++) {
        buf_t buf = {0};
        buf_field_u64(&buf, 1, UINT64_MAX >> bits);
        slice_t rest = buf_slice(&buf);
        slice_t cut = slice(rest.data, rest.len - 1);
        wire_field_t field;
        assert_int_equal(wire_next(&cut, &field), WIRE_MALFORMED);
        assert_int_equal(wire_next(&rest, &field), 0);
        assert_true(field.value == UINT64_MAX >> bits && rest.len == 0);
        buf_deinit(&buf);
    }
    slice_t too_long = SLICE("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02");
    assert_int_equal(wire_next(&too_long, &(wire_field_t){0}), WIRE_MALFORMED);
}

TEST(groups_are_skipped)
{
    const struct {
        slice_t group;
        int rc;
    } cases[] = {
        {SLICE("\x0b\x0c"), 0},                        /* empty */
        {SLICE("\x0b\x10\x01\x1a\x02zz\x0c"), 0},      /* with fields */
        {SLICE("\x0b\x13\x13\x14\x14\x0c"), 0},        /* in each other */
        {SLICE("\x0b\x15\x01\x02\x03\x04\x0c"), 0},    /* fixed32 inside */
        {SLICE("\x0b"), WIRE_MALFORMED},               /* never ends */
        {SLICE("\x0b\x10\x01"), WIRE_MALFORMED},       /* never ends, after a field */
        {SLICE("\x0b\x14"), WIRE_MALFORMED},           /* another one's end */
        {SLICE("\x0b\x13\x0c\x14"), WIRE_MALFORMED},   /* crossed */
        {SLICE("\x0c"), WIRE_MALFORMED},               /* an end alone */
        {SLICE("\x0b\x1a\x09zz\x0c"), WIRE_MALFORMED}, /* a field inside is cut off */
        {SLICE("\x0b\x16\x0c"), WIRE_MALFORMED},       /* a type that does not exist */
        {SLICE("\x0b\x03\x04\x0c"), WIRE_MALFORMED},   /* field number 0 */
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char bytes[64];
        memcpy(bytes, cases[i].group.data, cases[i].group.len);
        memcpy(bytes + cases[i].group.len, "\x10\x07", 2);
        slice_t rest = slice(bytes, cases[i].group.len + (cases[i].rc ? 0 : 2));
        wire_field_t field;
        assert_int_equal(wire_next(&rest, &field), cases[i].rc);
        if (cases[i].rc == 0) {
            assert_int_equal(field.type, WIRE_GROUP);
            assert_int_equal(wire_next(&rest, &field), 0);
            assert_int_equal(field.value, 7);
            assert_int_equal(rest.len, 0);
        }
    }
}

TEST(groups_are_bounded)
{
    for (size_t depth = WIRE_GROUPS_MAX; depth <= WIRE_GROUPS_MAX + 1; depth++) {
        char bytes[2 * (WIRE_GROUPS_MAX + 1)];
        memset(bytes, 0x0b, depth);
        memset(bytes + depth, 0x0c, depth);
        slice_t rest = slice(bytes, 2 * depth);
        wire_field_t field;
        assert_int_equal(wire_next(&rest, &field), depth > WIRE_GROUPS_MAX ? WIRE_MALFORMED : 0);
    }
}

TEST(cut_off_anywhere_is_refused)
{
    static const char whole[] = "\x0a\x03"
                                "abc\x10\x80\x01\x1d\x01\x02\x03\x04\x23\x28\x05\x24";
    static const size_t starts[] = {0, 5, 8, 13, sizeof whole - 1};
    for (size_t len = 0; len < sizeof whole; len++) {
        slice_t rest = slice(whole, len);
        wire_field_t field;
        size_t fields = 0;
        int rc = 0;
        while ((rc = wire_next(&rest, &field)) == 0) {
            fields++;
        }
        assert_int_equal(rc, starts[fields] == len ? WIRE_END : WIRE_MALFORMED);
    }
}

TEST(varints_fit_64_bits)
{
    slice_t rest = SLICE("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01");
    uint64_t value = 0;
    assert_int_equal(wire_varint(&rest, &value), 0);
    assert_true(value == UINT64_MAX);
    rest = SLICE("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02");
    assert_int_equal(wire_varint(&rest, &value), WIRE_MALFORMED);
    wire_field_t field;
    rest = SLICE("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01");
    assert_true(wire_next(&rest, &field) == 0 && field.value == UINT64_MAX && rest.len == 0);
    rest = SLICE("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02");
    assert_int_equal(wire_next(&rest, &field), WIRE_MALFORMED);
    rest = SLICE("\x80\x80\x80");
    assert_int_equal(wire_varint(&rest, &value), WIRE_MALFORMED);
}

TEST(a_lookup_returns_the_last_field_of_its_number_and_type)
{
    slice_t message = SLICE("\x08\x01\x0a\x01x\x08\x02\x10\x03");
    assert_true(wire_is_valid(message));
    assert_int_equal(wire_get_u64(message, 1), 2);
    assert_true(slice_equal(wire_get_bytes(message, 1), SLICE("x")));
    assert_int_equal(wire_get_bytes(message, 2).len, 0);
    message.len--;
    assert_false(wire_is_valid(message));
    assert_int_equal(wire_get_u64(message, 2), 0);
}
