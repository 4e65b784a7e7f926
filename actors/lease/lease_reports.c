/* Tracks how far service instances have applied changes. An instance reports, under its lease, the revision up to which
 * it has acted on the keys that it watches (docs/guides/subscribe.md#distribute-configuration).
 *
 * A report never becomes false, so neither leadership nor ordering matters. Each member broadcasts the reports that it
 * receives, and any member can answer queries. Reports are not written to the log: instances repeat them with each
 * keepalive, which makes up for lost ones. A report is dropped with its lease. */
#include <assert.h>
#include <stdlib.h>

#include "actors/lease/lease_private.h"
#include "base/buf.h"
#include "base/little_endian.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ---- reports ---- */

static lease_entry_t *record_report(lease_t *self, int64_t lease, int64_t revision)
{
    lease_entry_t *entry = lease_table_find(&self->table, lease);
    if (entry && entry->reported < revision) {
        entry->reported = revision;
    }
    return entry;
}

/* A report for an unknown lease is ignored. If the lease is new, the report will be repeated. */
void lease_on_report(lease_t *self, const msg_report_t *report)
{
    lease_entry_t *entry = record_report(self, report->lease, report->revision);
    if (entry && !entry->is_unsent) {
        reports_t *reports = &self->reports;
        entry->is_unsent = true;
        reports->unsent = xgrow(reports->unsent, &reports->unsent_capacity,
                                reports->unsent_count + 1, sizeof *reports->unsent);
        reports->unsent[reports->unsent_count++] = report->lease;
    }
}

/* Encodes the next batch of reports to broadcast, newest first. Skips leases that have ended in the meantime. */
static bytes_t *take_unsent(lease_t *self)
{
    reports_t *reports = &self->reports;
    buf_t pairs = {0};
    while (reports->unsent_count && pairs.len < (size_t)LIMIT_REPORTS * PEER_REPORT_BYTES) {
        lease_entry_t *entry =
            lease_table_find(&self->table, reports->unsent[--reports->unsent_count]);
        if (entry && entry->is_unsent) {
            uint8_t pair[PEER_REPORT_BYTES];
            entry->is_unsent = false;
            write_le(pair, (uint64_t)entry->id, 8);
            write_le(pair + 8, (uint64_t)entry->reported, 8);
            buf_append(&pairs, pair, sizeof pair);
        }
    }
    bytes_t *bytes = pairs.len ? buf_bytes(&pairs) : NULL;
    buf_deinit(&pairs);
    return bytes;
}

static void broadcast_reports(lease_t *self, outbox_t *out)
{
    while (self->reports.unsent_count && outbox_room(out, ACTOR_PEER)) {
        bytes_t *pairs = take_unsent(self);
        if (pairs) {
            peer_msg_t *content = peer_msg_new(PEER_REPORTS, 0);
            content->u.reports.pairs = pairs;
            msg_t *msg = msg_new(MSG_PEER);
            msg->u.peer = (msg_peer_t){.member = EVERY_MEMBER, .content = content};
            outbox_put(out, ACTOR_PEER, &msg);
        }
    }
}

void lease_on_peer_reports(lease_t *self, const peer_msg_t *content)
{
    slice_t pairs = bytes_slice(content->u.reports.pairs);
    for (size_t at = 0; at + PEER_REPORT_BYTES <= pairs.len; at += PEER_REPORT_BYTES) {
        record_report(self, (int64_t)read_le(pairs.data + at, 8),
                      (int64_t)read_le(pairs.data + at + 8, 8));
    }
}

/* ---- queries ---- */

static void answer(lease_t *self, const reports_wait_t *wait, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_REPORTS);
    msg_reports_t *reports = &msg->u.reports;
    *reports = (msg_reports_t){.req_id = wait->asked.req_id,
                               .revisions = xcalloc(wait->asked.count, sizeof(int64_t)),
                               .count = wait->asked.count};
    for (size_t i = 0; i < wait->asked.count; i++) {
        const lease_entry_t *entry = lease_table_find(&self->table, wait->asked.leases[i]);
        reports->revisions[i] = entry ? entry->reported : REPORT_ENDED;
    }
    outbox_put(out, wait->from, &msg);
}

void lease_on_reports_ask(lease_t *self, msg_t *msg, uint64_t now_us)
{
    reports_t *reports = &self->reports;
    msg_reports_ask_t *ask = &msg->u.reports_ask;
    reports->waits = xgrow(reports->waits, &reports->wait_capacity, reports->wait_count + 1,
                           sizeof *reports->waits);
    reports->waits[reports->wait_count++] =
        (reports_wait_t){.from = msg->from, .asked = *ask, .due_us = now_us + ask->patience_us};
    ask->leases = NULL;
}

/* Returns whether all leases have reported the revision or ended. Reports only advance, so the scan resumes where it
 * stopped last time. */
static bool is_complete(const lease_t *self, reports_wait_t *wait)
{
    if (wait->asked.waits_anyway) {
        return false;
    }
    while (wait->checked < wait->asked.count) {
        const lease_entry_t *entry =
            lease_table_find(&self->table, wait->asked.leases[wait->checked]);
        if (entry && entry->reported < wait->asked.revision) {
            return false;
        }
        wait->checked++;
    }
    return true;
}

/* Until this member has applied as much as the requester, an unknown lease may be new rather than ended. */
static bool may_answer(const lease_t *self, const reports_wait_t *wait)
{
    return !self->listing && wait->asked.applied_index <= self->applied_index;
}

static void answer_waits(lease_t *self, uint64_t now_us, outbox_t *out)
{
    reports_t *reports = &self->reports;
    size_t kept = 0;
    for (size_t i = 0; i < reports->wait_count; i++) {
        reports_wait_t *wait = &reports->waits[i];
        if (may_answer(self, wait) && (now_us >= wait->due_us || is_complete(self, wait))) {
            answer(self, wait, out);
            free(wait->asked.leases);
        } else {
            reports->waits[kept++] = *wait;
        }
    }
    reports->wait_count = kept;
}

void lease_run_reports(lease_t *self, uint64_t now_us, outbox_t *out)
{
    broadcast_reports(self, out);
    answer_waits(self, now_us, out);
}

uint64_t lease_reports_index(const lease_t *self)
{
    uint64_t index = 0;
    for (size_t i = 0; i < self->reports.wait_count; i++) {
        uint64_t wanted = self->reports.waits[i].asked.applied_index;
        if (wanted > self->applied_index && (index == 0 || wanted < index)) {
            index = wanted;
        }
    }
    return index;
}

uint64_t lease_reports_deadline(const lease_t *self)
{
    uint64_t due_us = DEADLINE_NONE;
    for (size_t i = 0; i < self->reports.wait_count; i++) {
        const reports_wait_t *wait = &self->reports.waits[i];
        due_us = may_answer(self, wait) ? earlier(due_us, wait->due_us) : due_us;
    }
    return due_us;
}

void lease_reports_deinit(lease_t *self)
{
    for (size_t i = 0; i < self->reports.wait_count; i++) {
        free(self->reports.waits[i].asked.leases);
    }
    free(self->reports.waits);
    free(self->reports.unsent);
}
