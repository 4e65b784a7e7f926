/* mvcc_alarm: the active alarms, which are stored in one replicated row of the `meta` column. Pure.
 *
 * Each module in this folder keeps one such fact about the cluster in that column. The rows are part of the store, so
 * they outlast the log entries that wrote them. */
#pragma once

#include "messages/raft_log/alarm.h"
#include "store/mvcc/mvcc_read.h"
#include "store/mvcc/write/mvcc_write.h"

typedef struct {
    alarm_t *items; /* sorted by type, then by member */
    size_t count, capacity;
    kv_value_t row; /* owns the bytes of the alarms' notes */
} alarms_t;         /* zero-initialised means empty */
void alarms_deinit(alarms_t *self);
/* Returns the set of types in the list. */
alarm_types_t alarms_types(const alarms_t *self);

/* Replaces the contents of *out with the active alarms. Returns 0 or < 0. */
int mvcc_alarms(const kv_reader_t *reader, alarms_t *out) __attribute__((warn_unused_result));
/* Reads only the set of active alarm types. Returns 0 or < 0. */
int mvcc_alarm_types(const kv_reader_t *reader, alarm_types_t *types)
    __attribute__((warn_unused_result));

/* ---- changes, which need an open entry: they return 0 or < 0, and set *types to the types active afterwards ---- */
typedef enum {
    ALARM_UNCHANGED,
    ALARM_IS_NEW, /* or a client's alarm has replaced a server's */
    ALARM_NOTE_CHANGED
} alarm_change_t;
/* Raises an alarm. An existing alarm of that member and type is kept, except that one raised by a server is replaced by
 * a client's, or by a server's with a new note. Returns API_TOO_MANY_ALARMS for a client's alarm if LIMIT_ALARMS are
 * already active. */
int mvcc_alarm_raise(mvcc_t *mvcc, const alarm_t *alarm, alarm_change_t *change,
                     alarm_types_t *types) __attribute__((warn_unused_result));
/* Clears an alarm. If alarm->by_server is set, an alarm that a client raised is kept. */
int mvcc_alarm_clear(mvcc_t *mvcc, const alarm_t *alarm, bool *changed, alarm_types_t *types)
    __attribute__((warn_unused_result));
/* Clears the alarms that a removed member raised itself, since no other member would clear them. */
int mvcc_alarms_clear_member(mvcc_t *mvcc, uint64_t member_id, alarm_types_t *types)
    __attribute__((warn_unused_result));
