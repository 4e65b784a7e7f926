/* alarm: cluster-wide alarms, and their encodings in the Raft log (OP_ALARM, etcd's AlarmRequest) and in the store.
 * Pure. */
#pragma once

#include "base/buf.h"

/* The types of etcd's API. Operators may raise alarms with other numbers, which block no requests. */
enum { ALARM_NONE = 0, ALARM_NOSPACE = 1, ALARM_CORRUPT = 2 };

/* `by_server` means that the member raised the alarm automatically and may clear it. An alarm raised by an operator is
 * cleared only by an operator. */
typedef struct {
    uint64_t member_id;
    int32_t type;
    bool by_server;
    slice_t note; /* a human-readable explanation; only with by_server */
} alarm_t;

/* A bit set of the active alarm types. */
typedef uint32_t alarm_types_t;
static inline alarm_types_t alarm_bit(int32_t type)
{
    enum { OTHERS = 31 }; /* all other types share this bit */
    return 1u << (type > 0 && type < OTHERS ? type : OTHERS);
}

/* Appends the type's name, such as "NOSPACE", or its number if the API has no name for it. */
void alarm_name(buf_t *out, int32_t type);
/* Appends the type and the note, as the overview shows them. */
void alarm_describe(buf_t *out, const alarm_t *alarm);
/* Appends the alarm as etcd's clients print it. */
void alarm_text(buf_t *out, const alarm_t *alarm);

/* ---- the request in the log ---- */
enum { ALARM_GET = 0, ALARM_ACTIVATE = 1, ALARM_DEACTIVATE = 2 };

/* Appends the request of an OP_ALARM entry. With by_server, neither ACTIVATE nor DEACTIVATE affects an alarm that an
 * operator raised. */
void alarm_request_append(buf_t *out, int32_t action, const alarm_t *alarm);
enum { ALARM_MALFORMED = 1 };
/* Returns 0 or ALARM_MALFORMED. */
int alarm_request_parse(slice_t request, int32_t *action, alarm_t *alarm)
    __attribute__((warn_unused_result));

/* ---- in the store, and in responses to clients ---- */
/* Appends etcd's AlarmMember, with Quoral's extra fields if by_server is set. */
void alarm_append(buf_t *out, const alarm_t *alarm);
int alarm_parse(slice_t stored, alarm_t *alarm) __attribute__((warn_unused_result));
