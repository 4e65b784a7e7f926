/* wire: reads protobuf fields from untrusted bytes, without allocating. Pure.
 * Every read is bounds-checked; a malformed field ends the scan with an error. */
#pragma once

#include "base/slice.h"

/* Protobuf's wire types. proto3 has no groups, but one that comes in is skipped like any unknown field. */
enum {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_LEN = 2, /* length-delimited: bytes, strings, messages and packed numbers */
    WIRE_GROUP = 3,
    WIRE_GROUP_END = 4,
    WIRE_FIXED32 = 5
};
enum { WIRE_GROUPS_MAX = 32 }; /* how deeply groups may be nested */

typedef struct {
    uint32_t number;
    uint8_t type;   /* a wire type; never WIRE_GROUP_END */
    uint64_t value; /* varint and fixed */
    slice_t data;   /* length-delimited */
} wire_field_t;

/* Results of the functions below. These are not wire types. */
enum { WIRE_END = 1, WIRE_MALFORMED = 2 };

/* Takes the next field off *rest. 0 = *field is set; WIRE_END = nothing left; WIRE_MALFORMED. */
int wire_next(slice_t *rest, wire_field_t *field) __attribute__((warn_unused_result));
/* Takes a varint off *rest. 0 or WIRE_MALFORMED. */
int wire_varint(slice_t *rest, uint64_t *value) __attribute__((warn_unused_result));

/* For a few fields of a small message, since each call scans all of it. As in protobuf, the last occurrence counts, and
 * a missing field is 0 or empty. The scan stops at a malformed field, which wire_is_valid reports. */
uint64_t wire_get_u64(slice_t message, uint32_t number);
slice_t wire_get_bytes(slice_t message, uint32_t number);
bool wire_is_valid(slice_t message);
