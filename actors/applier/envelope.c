#include "actors/applier/envelope.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

static int end_of(int rc)
{
    return rc == WIRE_END ? 0 : ENVELOPE_MALFORMED;
}

static int header_decode(slice_t header, envelope_t *out)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&header, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case OP_HEADER_ID << 3 | WIRE_VARINT: out->request_id = field.value; break;
        case OP_HEADER_USER << 3 | WIRE_LEN: out->user = field.data; break;
        case OP_HEADER_AUTH_REVISION << 3 | WIRE_VARINT: out->auth_revision = field.value; break;
        case OP_HEADER_ADDRESS << 3 | WIRE_LEN: out->address = field.data; break;
        case OP_HEADER_CREDENTIAL << 3 | WIRE_LEN: out->credential = field.data; break;
        default: break; /* from a later version */
        }
    }
    return end_of(rc);
}

int envelope_decode(slice_t payload, envelope_t *out)
{
    *out = (envelope_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&payload, &field)) == 0) {
        if (field.number == OP_ID && field.type == WIRE_VARINT) {
            out->origin = field.value;
        } else if (field.type != WIRE_LEN) {
            return ENVELOPE_MALFORMED;
        } else if (field.number == OP_HEADER) {
            if (header_decode(field.data, out)) {
                return ENVELOPE_MALFORMED;
            }
        } else {
            if (out->op) {
                return ENVELOPE_MALFORMED;
            }
            out->op = field.number;
            out->request = field.data;
        }
    }
    return out->op ? end_of(rc) : ENVELOPE_MALFORMED;
}

int op_put_decode(slice_t request, op_put_t *out)
{
    *out = (op_put_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&request, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case PB_PUT_REQUEST_KEY << 3 | WIRE_LEN: out->key = field.data; break;
        case PB_PUT_REQUEST_VALUE << 3 | WIRE_LEN: out->value = field.data; break;
        case PB_PUT_REQUEST_LEASE << 3 | WIRE_VARINT: out->lease = (int64_t)field.value; break;
        case PB_PUT_REQUEST_PREV_KV << 3 | WIRE_VARINT: out->prev_kv = field.value != 0; break;
        case PB_PUT_REQUEST_IGNORE_VALUE << 3 | WIRE_VARINT:
            out->ignore_value = field.value != 0;
            break;
        case PB_PUT_REQUEST_IGNORE_LEASE << 3 | WIRE_VARINT:
            out->ignore_lease = field.value != 0;
            break;
        default: break; /* from a later version: ignored, as protobuf wants it */
        }
    }
    return end_of(rc);
}

int op_delete_range_decode(slice_t request, op_delete_range_t *out)
{
    *out = (op_delete_range_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&request, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case PB_DELETE_RANGE_REQUEST_KEY << 3 | WIRE_LEN: out->key = field.data; break;
        case PB_DELETE_RANGE_REQUEST_RANGE_END << 3 | WIRE_LEN: out->range_end = field.data; break;
        case PB_DELETE_RANGE_REQUEST_PREV_KV << 3 | WIRE_VARINT:
            out->prev_kv = field.value != 0;
            break;
        default: break;
        }
    }
    return end_of(rc);
}

_Static_assert(PB_COMPACTION_REQUEST_REVISION == PB_LEASE_GRANT_REQUEST_TTL &&
                   PB_COMPACTION_REQUEST_PHYSICAL == PB_LEASE_GRANT_REQUEST_ID &&
                   PB_LEASE_REVOKE_REQUEST_ID == PB_LEASE_GRANT_REQUEST_TTL &&
                   PB_LEASE_CHECKPOINT_ID == PB_LEASE_GRANT_REQUEST_TTL &&
                   PB_LEASE_CHECKPOINT_REMAINING_TTL == PB_LEASE_GRANT_REQUEST_ID,
               "op_numbers_decode reads all these messages");

int op_numbers_decode(slice_t request, op_numbers_t *out)
{
    *out = (op_numbers_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&request, &field)) == 0) {
        switch (field.number << 3 | field.type) {
        case PB_LEASE_GRANT_REQUEST_TTL << 3 | WIRE_VARINT:
            out->first = (int64_t)field.value;
            break;
        case PB_LEASE_GRANT_REQUEST_ID << 3 | WIRE_VARINT:
            out->second = (int64_t)field.value;
            break;
        default: break;
        }
    }
    return end_of(rc);
}
