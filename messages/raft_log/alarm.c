#include "messages/raft_log/alarm.h"

#include <inttypes.h>

#include "base/wire.h"
#include "messages/field_numbers.h"

/* Quoral's extra fields in AlarmRequest and AlarmMember. protoc reserves these numbers, so etcd can never use them. */
enum { BY_SERVER = 19000, NOTE = 19001 };

void alarm_name(buf_t *out, int32_t type)
{
    switch (type) {
    case ALARM_NONE: buf_text(out, "NONE"); break;
    case ALARM_NOSPACE: buf_text(out, "NOSPACE"); break;
    case ALARM_CORRUPT: buf_text(out, "CORRUPT"); break;
    default: buf_printf(out, "%" PRId32, type); break;
    }
}

void alarm_describe(buf_t *out, const alarm_t *alarm)
{
    buf_text(out, "alarm ");
    alarm_name(out, alarm->type);
    if (alarm->note.len) {
        buf_text(out, ": ");
        buf_append(out, alarm->note.data, alarm->note.len);
    }
}

void alarm_text(buf_t *out, const alarm_t *alarm)
{
    buf_printf(out, "memberID:%" PRIu64 "  alarm:", alarm->member_id);
    alarm_name(out, alarm->type);
}

/* Protobuf sign-extends enum values to 64 bits. */
static uint64_t enum_value(int32_t number)
{
    return (uint64_t)(int64_t)number;
}

static void append_own(buf_t *out, const alarm_t *alarm)
{
    buf_field_u64(out, BY_SERVER, alarm->by_server);
    if (alarm->note.len) {
        buf_field_bytes(out, NOTE, alarm->note);
    }
}

void alarm_request_append(buf_t *out, int32_t action, const alarm_t *alarm)
{
    buf_field_u64(out, PB_ALARM_REQUEST_ACTION, enum_value(action));
    buf_field_u64(out, PB_ALARM_REQUEST_MEMBER_ID, alarm->member_id);
    buf_field_u64(out, PB_ALARM_REQUEST_ALARM, enum_value(alarm->type));
    append_own(out, alarm);
}

int alarm_request_parse(slice_t request, int32_t *action, alarm_t *alarm)
{
    *action = (int32_t)wire_get_u64(request, PB_ALARM_REQUEST_ACTION);
    *alarm = (alarm_t){
        .member_id = wire_get_u64(request, PB_ALARM_REQUEST_MEMBER_ID),
        .type = (int32_t)wire_get_u64(request, PB_ALARM_REQUEST_ALARM),
        .by_server = wire_get_u64(request, BY_SERVER) != 0,
        .note = wire_get_bytes(request, NOTE),
    };
    return wire_is_valid(request) ? 0 : ALARM_MALFORMED;
}

void alarm_append(buf_t *out, const alarm_t *alarm)
{
    buf_field_u64(out, PB_ALARM_MEMBER_MEMBER_ID, alarm->member_id);
    buf_field_u64(out, PB_ALARM_MEMBER_ALARM, enum_value(alarm->type));
    append_own(out, alarm);
}

int alarm_parse(slice_t stored, alarm_t *alarm)
{
    *alarm = (alarm_t){
        .member_id = wire_get_u64(stored, PB_ALARM_MEMBER_MEMBER_ID),
        .type = (int32_t)wire_get_u64(stored, PB_ALARM_MEMBER_ALARM),
        .by_server = wire_get_u64(stored, BY_SERVER) != 0,
        .note = wire_get_bytes(stored, NOTE),
    };
    return wire_is_valid(stored) ? 0 : ALARM_MALFORMED;
}
