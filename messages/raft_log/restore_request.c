#include "messages/raft_log/restore_request.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

static int parse_change(slice_t in, restored_key_t *out)
{
    *out = (restored_key_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&in, &field)) == 0) {
        bool is_bytes = field.number == PB_NATIVE_RESTORED_KEY_KEY ||
                        field.number == PB_NATIVE_RESTORED_KEY_VALUE;
        if (field.number <= PB_NATIVE_RESTORED_KEY_IS_DELETED &&
            field.type != (is_bytes ? WIRE_LEN : WIRE_VARINT)) {
            return RESTORE_REQUEST_MALFORMED;
        }
        switch (field.number) {
        case PB_NATIVE_RESTORED_KEY_KEY: out->key = field.data; break;
        case PB_NATIVE_RESTORED_KEY_VALUE: out->value = field.data; break;
        case PB_NATIVE_RESTORED_KEY_LEASE: out->lease = (int64_t)field.value; break;
        case PB_NATIVE_RESTORED_KEY_IS_DELETED: out->is_delete = field.value != 0; break;
        default:
            /* ignoring a field would restore something other than what was requested */
            return RESTORE_REQUEST_MALFORMED;
        }
    }
    return rc == WIRE_END && out->key.len ? 0 : RESTORE_REQUEST_MALFORMED;
}

/* The field order is fixed: prefix and revision, then the changes, then optionally only_changes. */
int restore_request_parse(slice_t request, restore_request_t *out)
{
    *out = (restore_request_t){0};
    slice_t last = {0};
    wire_field_t field;
    int rc = 0;
    bool is_over = false;
    for (slice_t before = request; (rc = wire_next(&request, &field)) == 0; before = request) {
        restored_key_t change;
        bool is_first = out->count == 0;
        if (is_over) {
            return RESTORE_REQUEST_MALFORMED;
        }
        if (field.number == PB_NATIVE_RESTORE_REQUEST_PREFIX && field.type == WIRE_LEN &&
            is_first) {
            out->prefix = field.data;
        } else if (field.number == PB_NATIVE_RESTORE_REQUEST_UNCHANGED_SINCE &&
                   field.type == WIRE_VARINT && is_first) {
            out->unchanged_since = (int64_t)field.value;
        } else if (field.number == PB_NATIVE_RESTORE_REQUEST_CHANGES && field.type == WIRE_LEN &&
                   parse_change(field.data, &change) == 0 &&
                   slice_starts_with(change.key, out->prefix) &&
                   (is_first || slice_compare(last, change.key) < 0)) {
            out->rest = is_first ? before : out->rest;
            out->count++;
            out->bytes += change.is_delete ? 0 : change.key.len + change.value.len;
            last = change.key;
        } else if (field.number == PB_NATIVE_RESTORE_REQUEST_ONLY_CHANGES &&
                   field.type == WIRE_VARINT && !is_first) {
            out->only_changes = field.value != 0;
            out->has_only_changes = true;
            is_over = true;
        } else {
            return RESTORE_REQUEST_MALFORMED;
        }
    }
    return rc == WIRE_END && out->count && out->unchanged_since > 0 ? 0 : RESTORE_REQUEST_MALFORMED;
}

bool restore_request_next(slice_t *rest, restored_key_t *out)
{
    wire_field_t field;
    return wire_next(rest, &field) == 0 && parse_change(field.data, out) == 0;
}
