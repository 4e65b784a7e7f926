#include "messages/raft_log/operations.h"

#include "base/wire.h"
#include "messages/field_numbers.h"

static uint64_t level_in(slice_t request)
{
    wire_field_t field;
    uint64_t level = 0;
    while (wire_next(&request, &field) == 0) {
        level = field.number == PB_FEATURE_LEVEL_SET_LEVEL ? field.value : level;
    }
    return level;
}

uint64_t operation_level(slice_t payload)
{
    wire_field_t field;
    while (wire_next(&payload, &field) == 0) {
        switch (field.number) {
        case OP_ID:
        case OP_HEADER: break; /* part of the envelope */
        case OP_FEATURE_LEVEL_SET: return level_in(field.data);
        default: return 0;
        }
    }
    return 0;
}

bool operation_changes_keys(uint32_t op)
{
    return op == OP_PUT || op == OP_DELETE_RANGE || op == OP_TXN || op == OP_COMPACTION ||
           op == OP_LEASE_GRANT || op == OP_LEASE_REVOKE || op == OP_RESTORE ||
           op == OP_RESTORE_KEYS;
}

bool operation_changes_users(uint32_t op)
{
    switch (op) {
    case OP_SECURE:
    case OP_CREDENTIAL_ADD:
    case OP_CREDENTIAL_REVOKE:
    case OP_AUTH_ENABLE:
    case OP_AUTH_DISABLE:
    case OP_USER_ADD:
    case OP_USER_DELETE:
    case OP_USER_CHANGE_PASSWORD:
    case OP_USER_GRANT_ROLE:
    case OP_USER_REVOKE_ROLE:
    case OP_ROLE_ADD:
    case OP_ROLE_DELETE:
    case OP_ROLE_GRANT_PERMISSION:
    case OP_ROLE_REVOKE_PERMISSION: return true;
    }
    return false;
}

void repair_encode(const repair_t *self, buf_t *out)
{
    buf_field_u64(out, PB_REPAIR_REQUEST_MEMBER, self->member);
    buf_field_u64(out, PB_REPAIR_REQUEST_REVISION, (uint64_t)self->revision);
    buf_field_u64(out, PB_REPAIR_REQUEST_HASH, self->hash);
    buf_field_u64(out, PB_REPAIR_REQUEST_AFTER, self->after);
}

int repair_decode(slice_t request, repair_t *out)
{
    *out = (repair_t){0};
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&request, &field)) == 0) {
        switch (field.number) {
        case PB_REPAIR_REQUEST_MEMBER: out->member = field.value; break;
        case PB_REPAIR_REQUEST_REVISION: out->revision = (int64_t)field.value; break;
        case PB_REPAIR_REQUEST_HASH: out->hash = field.value; break;
        case PB_REPAIR_REQUEST_AFTER: out->after = field.value; break;
        default: break; /* added by a later version */
        }
    }
    return rc == WIRE_END && out->member ? 0 : -1;
}

uint64_t operation_repairs(slice_t payload)
{
    wire_field_t field;
    while (wire_next(&payload, &field) == 0) {
        repair_t repair;
        if (field.number == OP_REPAIR) {
            return repair_decode(field.data, &repair) == 0 ? repair.member : 0;
        }
        if (field.number != OP_ID && field.number != OP_HEADER) {
            return 0;
        }
    }
    return 0;
}
