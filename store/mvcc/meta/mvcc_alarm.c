#include "store/mvcc/meta/mvcc_alarm.h"

#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/errors.h"
#include "messages/field_numbers.h"
#include "messages/limits.h"

#define META_ALARMS "alarms"

void alarms_deinit(alarms_t *self)
{
    free(self->items);
    kv_value_deinit(&self->row);
    *self = (alarms_t){0};
}

alarm_types_t alarms_types(const alarms_t *self)
{
    alarm_types_t types = 0;
    for (size_t i = 0; i < self->count; i++) {
        types |= alarm_bit(self->items[i].type);
    }
    return types;
}

static int parse(alarms_t *self, slice_t row)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&row, &field)) == 0) {
        self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
        if (field.number != PB_STORED_ALARMS_ALARMS || field.type != WIRE_LEN ||
            alarm_parse(field.data, &self->items[self->count])) {
            return KV_ECORRUPT;
        }
        self->count++;
    }
    return rc == WIRE_END ? 0 : KV_ECORRUPT;
}

int mvcc_alarms(const kv_reader_t *reader, alarms_t *out)
{
    out->count = 0;
    kv_value_deinit(&out->row);
    int rc = mvcc_meta_get(reader, META_ALARMS, &out->row);
    return rc ? (rc == KV_ABSENT ? 0 : rc) : parse(out, kv_value_slice(&out->row));
}

int mvcc_alarm_types(const kv_reader_t *reader, alarm_types_t *types)
{
    alarms_t alarms = {0};
    int rc = mvcc_alarms(reader, &alarms);
    *types = alarms_types(&alarms);
    alarms_deinit(&alarms);
    return rc;
}

/* ---- changes ---- */

static int write_row(mvcc_t *mvcc, const alarms_t *alarms)
{
    buf_t row = {0};
    buf_t item = {0};
    for (size_t i = 0; i < alarms->count; i++) {
        buf_clear(&item);
        alarm_append(&item, &alarms->items[i]);
        buf_field_bytes(&row, PB_STORED_ALARMS_ALARMS, buf_slice(&item));
    }
    int rc = mvcc_meta_put(mvcc, META_ALARMS, buf_slice(&row));
    buf_deinit(&item);
    buf_deinit(&row);
    return rc;
}

static int compare(const alarm_t *a, const alarm_t *b)
{
    if (a->type != b->type) {
        return a->type < b->type ? -1 : 1;
    }
    return a->member_id < b->member_id ? -1 : a->member_id > b->member_id;
}

/* Returns the alarm's index in the sorted list, or the index at which to insert it. */
static size_t index_of(const alarms_t *self, const alarm_t *alarm, bool *exists)
{
    size_t at = 0;
    while (at < self->count && compare(&self->items[at], alarm) < 0) {
        at++;
    }
    *exists = at < self->count && compare(&self->items[at], alarm) == 0;
    return at;
}

static void insert(alarms_t *self, size_t at, const alarm_t *alarm)
{
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    memmove(&self->items[at + 1], &self->items[at], (self->count - at) * sizeof *self->items);
    self->items[at] = *alarm;
    self->count++;
}

/* LIMIT_ALARMS does not apply to alarms raised by servers, which are bounded by the number of members and types. */
static int add(alarms_t *self, const alarm_t *alarm, alarm_change_t *change)
{
    bool exists = false;
    size_t at = index_of(self, alarm, &exists);
    if (exists) {
        bool has_new_note = alarm->note.len && !slice_equal(alarm->note, self->items[at].note);
        if (self->items[at].by_server && (!alarm->by_server || has_new_note)) {
            *change = alarm->by_server ? ALARM_NOTE_CHANGED : ALARM_IS_NEW;
            self->items[at] = *alarm;
        }
        return 0;
    }
    if (!alarm->by_server && self->count >= LIMIT_ALARMS) {
        return API_TOO_MANY_ALARMS;
    }
    insert(self, at, alarm);
    *change = ALARM_IS_NEW;
    return 0;
}

int mvcc_alarm_raise(mvcc_t *mvcc, const alarm_t *alarm, alarm_change_t *change,
                     alarm_types_t *types)
{
    alarms_t alarms = {0};
    *change = ALARM_UNCHANGED;
    int rc = mvcc_alarms(mvcc_reader(mvcc), &alarms);
    rc = rc ? rc : add(&alarms, alarm, change);
    rc = rc || *change == ALARM_UNCHANGED ? rc : write_row(mvcc, &alarms);
    *types = alarms_types(&alarms);
    alarms_deinit(&alarms);
    return rc;
}

/* Removes the alarms that match the member and type of `which`. ALARM_NONE matches any type. If which->by_server is
 * set, only alarms raised by a server match. */
static int remove_matching(mvcc_t *mvcc, const alarm_t *which, bool *changed, alarm_types_t *types)
{
    alarms_t alarms = {0};
    int rc = mvcc_alarms(mvcc_reader(mvcc), &alarms);
    size_t kept = 0;
    for (size_t i = 0; i < alarms.count; i++) {
        const alarm_t *alarm = &alarms.items[i];
        bool matches = alarm->member_id == which->member_id &&
                       (which->type == ALARM_NONE || alarm->type == which->type) &&
                       (alarm->by_server || !which->by_server);
        if (!matches) {
            alarms.items[kept++] = *alarm;
        }
    }
    *changed = kept < alarms.count;
    alarms.count = kept;
    rc = rc || !*changed ? rc : write_row(mvcc, &alarms);
    *types = alarms_types(&alarms);
    alarms_deinit(&alarms);
    return rc;
}

int mvcc_alarm_clear(mvcc_t *mvcc, const alarm_t *alarm, bool *changed, alarm_types_t *types)
{
    return remove_matching(mvcc, alarm, changed, types);
}

int mvcc_alarms_clear_member(mvcc_t *mvcc, uint64_t member_id, alarm_types_t *types)
{
    bool changed = false;
    return remove_matching(mvcc, &(alarm_t){.member_id = member_id, .by_server = true}, &changed,
                           types);
}
