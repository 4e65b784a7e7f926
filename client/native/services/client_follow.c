#include "client/native/services/client_follow.h"

#include "messages/field_numbers.h"
#include "base/time/time_units.h"

#define GAP_US 250000u /* minimum gap between reports, and the delay before a retry */
enum { REPORTS = 3 /* periodic reports per TTL, as for lease renewals */ };
#define PAUSE_MAX_US 10000000u /* bounds how long a restarted member lacks the instance's report */

void client_follow_init(client_follow_t *self, int64_t ttl_s)
{
    uint64_t pause_us = (uint64_t)ttl_s * US_PER_S / REPORTS;
    *self = (client_follow_t){.pause_us = pause_us < PAUSE_MAX_US ? pause_us : PAUSE_MAX_US};
    self->call.owner = self;
}

void client_follow_deinit(client_follow_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->is_in_flight) {
        client_session_cancel(session, &self->call, now_us);
    }
    buf_deinit(&self->call.body);
    bytes_unref(&self->unready_value);
    bytes_unref(&self->value);
}

void client_follow_begin(client_follow_t *self, slice_t unready_value)
{
    bytes_unref(&self->unready_value);
    self->unready_value = bytes_new(unready_value.data, unready_value.len);
}

void client_follow_applied(client_follow_t *self, int64_t applied, int64_t changed)
{
    self->applied = applied;
    self->changed = changed;
}

/* ---- the value ---- */

static void set_entry_value(client_entry_t *entry, const bytes_t *value)
{
    slice_t wanted = bytes_slice(value);
    if (!entry->value || !slice_equal(bytes_slice(entry->value), wanted)) {
        client_entry_set(entry, wanted);
    }
}

void client_follow_set(client_follow_t *self, client_entry_t *entry, slice_t value)
{
    if (!self->unready_value) {
        client_entry_set(entry, value);
        return;
    }
    bytes_unref(&self->value);
    self->value = bytes_new(value.data, value.len);
    set_entry_value(entry,
                    self->state == CLIENT_FOLLOW_CAUGHT_UP ? self->value : self->unready_value);
}

void client_follow_update(client_follow_t *self, client_entry_t *entry)
{
    if (!self->value) {
        return; /* tracking is off, or there is no value yet */
    }
    bool is_there = entry->lease.id == self->lease && entry->again == self->again;
    if (self->state != CLIENT_FOLLOW_ABSENT && !is_there) {
        self->state = CLIENT_FOLLOW_ABSENT;
    }
    if (self->state == CLIENT_FOLLOW_APPEARED && self->applied >= self->appeared) {
        self->state = CLIENT_FOLLOW_CAUGHT_UP;
        self->report_us = 0;
    }
    set_entry_value(entry,
                    self->state == CLIENT_FOLLOW_CAUGHT_UP ? self->value : self->unready_value);
}

bool client_follow_replaces(const client_follow_t *self)
{
    return self->state == CLIENT_FOLLOW_CAUGHT_UP;
}

bool client_follow_has_caught_up(const client_follow_t *self)
{
    return !self->unready_value || self->state == CLIENT_FOLLOW_CAUGHT_UP;
}

void client_follow_put_done(client_follow_t *self, const client_entry_t *entry)
{
    if (self->unready_value && self->state == CLIENT_FOLLOW_ABSENT) {
        self->state = CLIENT_FOLLOW_APPEARED;
        self->appeared = entry->put_revision;
        self->lease = entry->put_lease;
        self->again = entry->again;
        self->reported = 0;
    } else if (self->lease != entry->put_lease) { /* a draining instance lost its old lease */
        self->lease = entry->put_lease;
        self->reported = 0;
        self->report_us = 0;
    }
}

/* ---- reports ---- */

static bool has_new_progress(const client_follow_t *self)
{
    return self->applied >= self->changed && self->changed > self->reported;
}

/* Returns when the next report is due. An instance reports only while it holds its key's lease. */
static uint64_t due_us(const client_follow_t *self, const client_entry_t *entry)
{
    bool is_held = entry->lease.id == self->lease && entry->state != CLIENT_ENTRY_REMOVING &&
                   entry->state != CLIENT_ENTRY_REMOVED;
    if (self->state != CLIENT_FOLLOW_CAUGHT_UP || self->is_in_flight || !is_held) {
        return UINT64_MAX;
    }
    return has_new_progress(self) && self->soon_us < self->report_us ? self->soon_us
                                                                     : self->report_us;
}

/* A rejected report is retried only at the periodic interval. */
static void on_done(client_call_t *call, uint64_t now_us)
{
    client_follow_t *self = call->owner;
    bool is_refused = call->code != GRPC_OK && call->code != GRPC_UNAVAILABLE &&
                      call->code != GRPC_DEADLINE_EXCEEDED;
    self->is_in_flight = false;
    self->soon_us = is_refused ? self->report_us : now_us + GAP_US;
    if (call->code != GRPC_OK) {
        self->reported = 0;
        self->report_us = self->soon_us;
    }
}

void client_follow_report(client_follow_t *self, const client_entry_t *entry,
                          client_session_t *session, uint64_t now_us)
{
    if (now_us < due_us(self, entry)) {
        return;
    }
    client_call_t *call = &self->call;
    self->is_in_flight = true;
    self->reported = self->applied;
    self->report_us = now_us + self->pause_us;
    buf_clear(&call->body);
    buf_field_u64(&call->body, PB_NATIVE_REPORT_REQUEST_LEASE, (uint64_t)self->lease);
    buf_field_u64(&call->body, PB_NATIVE_REPORT_REQUEST_REVISION, (uint64_t)self->applied);
    call->method = "quoral.Native/Report";
    call->is_repeatable = true;
    call->deadline_us = now_us + CLIENT_QUESTION_US;
    call->on_done = on_done;
    client_session_call(session, call, now_us);
}

uint64_t client_follow_deadline(const client_follow_t *self, const client_entry_t *entry)
{
    return due_us(self, entry);
}
