/* The actor: what waits, spans, and who hears of them.
 *
 * Invariants:
 * 1. Entries are applied in index order, each once; applied index + 1 is always the next.
 * 2. Nobody hears of a span before its batch is written.
 * 3. A span is applied only when watch and lease have room for it; what holds the applier are only
 *    actors that always consume, so holding ends. */
#include "actors/applier/applier.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/damage.h"
#include "messages/limits.h"
#include "store/mvcc/meta/capacity.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/meta/restore_id.h"

/* Results wait for the end of their span, and gateways need them to slow down the clients with expensive writes. */
enum { SPAN_US = 20000 };

/* What it keeps in memory of the store. */
static int read_marks(applier_t *self, char **error_p)
{
    uint32_t restore_id = 0;
    int rc = restore_id_read(kv_latest(self->kv), &restore_id);
    /* docs/internals/consensus.md, "Restored members" */
    self->is_compared_first |= restore_id != 0;
    rc = rc ? rc : time_bound_read(kv_latest(self->kv), &self->latest_ms);
    rc = rc ? rc : repairs_is_diverged(kv_latest(self->kv), &self->is_in_repair);
    rc = rc ? rc : mvcc_alarm_types(kv_latest(self->kv), &self->alarms);
    rc = rc ? rc : live_move_read(kv_latest(self->kv), &self->move);
    rc = rc ? rc : client_writes_load(self);
    rc =
        rc ? rc
           : users_read(&self->users, kv_latest(self->kv), mvcc_current(self->mvcc)->applied_index);
    if (rc) {
        *error_p = xstrdup(kv_error_or(self->kv, DAMAGE_MALFORMED));
    }
    return rc;
}

applier_t *applier_new(const applier_cfg_t *cfg, metrics_t *metrics, char **error_p)
{
    assert(cfg->origins[0] != 0);
    assert(cfg->compaction_rows > 0);
    assert(cfg->flush_entries > 0);
    applier_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.configuration = NULL;
    self->span_bytes_max = memory_fraction(cfg->memory, SHARE_SPAN, LIMIT_SPAN_BYTES);
    self->cfg.store = shared_ref(cfg->store);
    self->configuration = bytes_ref(cfg->configuration);
    self->metrics = metrics;
    self->kv = shared_object(cfg->store);
    self->is_compared_first = cfg->compares_first;
    if (mvcc_new(&self->mvcc, self->kv, error_p) || read_marks(self, error_p)) {
        void *core = self;
        applier_ops.destroy(&core);
        return NULL;
    }
    apply_measure_level(self);
    users_measure(self);
    self->flush_asked = mvcc_current(self->mvcc)->applied_index;
    self->reported = self->flush_asked;
    self->watching.is_wanted = true; /* until watch says that nobody does */
    self->work_left = true; /* there may be nothing to replay: then RESTORED is due at once */
    return self;
}

static void free_burst(burst_t *burst)
{
    entries_deinit(&burst->entries);
    if (burst->install) {
        bytes_unref(&burst->install->configuration);
        shared_unref(&burst->install->store);
        free(burst->install);
        burst->install = NULL;
    }
}

static void free_results(results_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->items[i].body);
        shared_unref(&self->items[i].deferred);
    }
    free(self->items);
}

static void applier_destroy(void **self_p)
{
    applier_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    for (size_t i = self->burst_first; i < self->burst_count; i++) {
        free_burst(&self->bursts[i]);
    }
    free(self->bursts);
    for (unsigned i = 0; i < GATEWAYS_MAX; i++) {
        free_results(&self->results[i]);
    }
    free(self->lease_changes);
    for (size_t i = 0; i < self->held_count; i++) {
        bytes_unref(&self->held[i].result.body);
    }
    free(self->held);
    buf_deinit(&self->answer.body);
    mvcc_response_destroy(&self->answer.response);
    bytes_unref(&self->configuration);
    bytes_unref(&self->published);
    restore_deinit(&self->restore);
    verdicts_deinit(self);
    users_deinit(&self->users);
    mvcc_destroy(&self->mvcc);
    shared_unref(&self->cfg.store);
    free(self);
}

uint64_t applier_applied_index(const applier_t *self)
{
    return mvcc_current(self->mvcc)->applied_index;
}

uint64_t applier_applied_term(const applier_t *self)
{
    return mvcc_current(self->mvcc)->term;
}

uint64_t applier_committed_index(const applier_t *self)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    return head->applied_index + head->is_partial;
}

uint64_t applier_latest_ms(const applier_t *self)
{
    return self->latest_ms;
}

/* ---- what waits ---- */

static void add_burst(applier_t *self, burst_t burst)
{
    self->bursts =
        xgrow(self->bursts, &self->burst_capacity, self->burst_count + 1, sizeof *self->bursts);
    self->bursts[self->burst_count++] = burst;
}

static void on_committed(applier_t *self, msg_committed_t *committed, uint64_t now_us)
{
    if (committed->commit > self->commit) {
        self->commit = committed->commit;
    }
    if (committed->entries.count == 0) {
        return;
    }
    add_burst(self, (burst_t){.entries = committed->entries, .arrived_us = now_us});
    committed->entries = (entries_t){0};
}

static void on_snap_install(applier_t *self, msg_snap_t *snap)
{
    if (snap->index > self->commit) {
        self->commit = snap->index;
    }
    add_burst(self, (burst_t){.install = xmemdup(snap, sizeof *snap)});
    snap->configuration = NULL;
    snap->store = NULL;
}

static burst_t *next_burst(const applier_t *self)
{
    return self->burst_first < self->burst_count ? &self->bursts[self->burst_first] : NULL;
}

static const entry_t *next_entry(const applier_t *self)
{
    const burst_t *burst = next_burst(self);
    return burst && !burst->install ? &burst->entries.items[self->entry_next] : NULL;
}

static msg_snap_t *next_install(const applier_t *self)
{
    const burst_t *burst = next_burst(self);
    return burst ? burst->install : NULL;
}

static void drop_burst(applier_t *self)
{
    free_burst(&self->bursts[self->burst_first]);
    self->entry_next = 0;
    if (++self->burst_first == self->burst_count) {
        self->burst_first = 0;
        self->burst_count = 0;
    }
}

static void drop_entry(applier_t *self)
{
    if (++self->entry_next == self->bursts[self->burst_first].entries.count) {
        drop_burst(self);
    }
}

/* Those up to the next store: it has them. */
static void drop_entries(applier_t *self)
{
    while (next_entry(self)) {
        drop_burst(self);
    }
}

/* ---- who hears of a span ---- */

/* What a span has changed, taken before its batch is written. */
typedef struct {
    mvcc_change_t *items;
    size_t count;
    bool lacks_previous;
    bytes_t *omitted_first, *omitted_last; /* as in msg_events_t */
} changes_t;

static changes_t take_changes(applier_t *self)
{
    changes_t changes = {.lacks_previous = !self->watching.with_previous};
    changes.items = mvcc_changes_take(self->mvcc, &changes.count);
    slice_t first;
    slice_t last;
    if (mvcc_changes_omitted(self->mvcc, &first, &last)) {
        changes.omitted_first = bytes_new(first.data, first.len);
        changes.omitted_last = bytes_new(last.data, last.len);
    }
    return changes;
}

static void changes_deinit(changes_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->items[i].kv);
        bytes_unref(&self->items[i].prev_kv);
        bytes_unref(&self->items[i].author);
    }
    free(self->items);
    bytes_unref(&self->omitted_first);
    bytes_unref(&self->omitted_last);
    *self = (changes_t){0};
}

static void send_events(const applier_t *self, changes_t *changes, outbox_t *out)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    size_t count = changes->count;
    msg_t *msg = msg_new(MSG_EVENTS);
    msg->u.events.items = count ? xmalloc(count * sizeof(event_t)) : NULL;
    for (size_t i = 0; i < count; i++) {
        mvcc_change_t *change = &changes->items[i];
        const uint8_t *kv = bytes_slice(change->kv).data;
        msg->u.events.items[i] = (event_t){
            .is_delete = change->is_delete,
            .revision = change->revision,
            .sub = change->sub,
            .time_ms = change->time_ms,
            .removal = change->removal,
            .key = slice(kv + change->key_offset, change->key_len),
            .kv = bytes_take(&change->kv),
            .prev_kv = bytes_take(&change->prev_kv),
            .author = bytes_take(&change->author),
        };
    }
    msg->u.events.count = count;
    msg->u.events.lacks_previous = changes->lacks_previous;
    msg->u.events.omitted_first = bytes_take(&changes->omitted_first);
    msg->u.events.omitted_last = bytes_take(&changes->omitted_last);
    msg->u.events.revision = applier_watched_revision(self);
    msg->u.events.compacted = head->compacted;
    msg->u.events.asked = self->watching.number;
    outbox_put(out, ACTOR_WATCH, &msg);
}

/* Somebody watches again: the events that follow go on from this position. */
static void send_watch_position(applier_t *self, outbox_t *out)
{
    if (self->watch_due && outbox_room(out, ACTOR_WATCH)) {
        self->watch_due = false;
        send_events(self, &(changes_t){0}, out);
    }
}

static void on_watching(applier_t *self, const msg_subscribe_events_t *watching)
{
    if (watching->number != self->watching.number) {
        self->watch_due = watching->is_wanted;
    }
    self->watching = *watching;
}

static void send_lease_changes(applier_t *self, outbox_t *out)
{
    if (self->lease_change_count == 0 && !self->has_finished_move) {
        return;
    }
    self->has_finished_move = false;
    msg_t *msg = msg_new(MSG_LEASE_APPLIED);
    msg->u.lease_applied = (msg_lease_applied_t){
        .index = mvcc_current(self->mvcc)->applied_index,
        .keeps_leases = live_move_keeps_leases(&self->move),
        .items = self->lease_changes,
        .count = self->lease_change_count,
    };
    self->lease_changes = NULL;
    self->lease_change_count = 0;
    self->lease_change_capacity = 0;
    outbox_put(out, ACTOR_LEASE, &msg);
}

/* Lease waits for a position only when it has a question to answer. */
static void send_lease_position(applier_t *self, outbox_t *out)
{
    bool is_reached =
        self->lease_awaits > 0 && self->lease_awaits <= mvcc_current(self->mvcc)->applied_index;
    if (is_reached && outbox_room(out, ACTOR_LEASE)) {
        self->lease_awaits = 0;
        applier_send_position(self, ACTOR_LEASE, out);
    }
}

/* Gateways hear of it with each position; peer refuses processes below it, and the replicator uses what it brings. */
static void tell_level(applier_t *self, outbox_t *out)
{
    uint64_t level = mvcc_current(self->mvcc)->level;
    if (level == self->level_told) {
        return;
    }
    applier_send_position(self, ACTOR_PEER, out);
    applier_send_position(self, ACTOR_REPLICATOR, out);
    if (self->restore.phase == RESTORE_SERVING) { /* else it is known from before */
        outbox_log(out, LEVEL_INFO, "the cluster's feature level has risen",
                   LOG_FIELDS(log_u64("from", self->level_told), log_u64("to", level)));
    }
    self->level_told = level;
}

static void update_metrics(applier_t *self)
{
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    apply_measure_level(self);
    metrics_set(self->metrics, METRIC_PROPOSALS_APPLIED, head->applied_index);
    metrics_set(self->metrics, METRIC_REVISION, (uint64_t)head->revision);
    metrics_set(self->metrics, METRIC_COMPACT_REVISION,
                head->compacted < 0 ? 0 : (uint64_t)head->compacted);
    metrics_set(self->metrics, METRIC_KEYS, mvcc_keys(self->mvcc));
    metrics_set(self->metrics, METRIC_MEMORY_STORE, kv_budget_used(self->kv));
}

static void tell(applier_t *self, changes_t *changes, outbox_t *out)
{
    tell_level(self, out);
    members_tell_emptiness(self, out);
    users_report_auth(self, out);
    users_send_token_changes(self, out);
    if (self->restore.phase == RESTORE_SERVING) {
        /* In this order: once a client has its result, its gateway knows how far the store is, and
         * asks lease and watch accordingly, who answer when they are that far themselves. The
         * gateway is first, since a client waits for it: waking the others takes time, too. */
        applier_tell_gateways(self, out);
        if (self->has_switched) { /* watchers read the copy from history, as after a snapshot */
            self->has_switched = false;
            restore_tell(self, ACTOR_WATCH, out);
        } else if (self->watching.is_wanted) {
            send_events(self, changes, out);
        }
        send_lease_changes(self, out);
        send_lease_position(self, out);
        members_tell(self, out);
    } else {
        self->lease_change_count = 0; /* lease gets all there are when the replay is over */
        assert(self->result_bytes == 0);
    }
    position_report_span(self, out);
}

/* ---- spans ---- */

static bool has_room(const applier_t *self, const outbox_t *out)
{
    if (self->restore.phase != RESTORE_SERVING) {
        return true;
    }
    return outbox_room(out, ACTOR_WATCH) && outbox_room(out, ACTOR_LEASE) &&
           !compaction_is_crowded(self);
}

/* A replay ends exactly at the index from which on the node serves. */
static bool span_is_full(const applier_t *self, size_t entries)
{
    return entries >= LIMIT_SPAN_ENTRIES || mvcc_span_must_end(self->mvcc) ||
           mvcc_span_bytes(self->mvcc) + self->result_bytes >= self->span_bytes_max ||
           (self->restore.phase == RESTORE_REPLAY && !self->is_compared_first &&
            restore_is_replayed(self));
}

static bool can_go_on(const applier_t *self, size_t entries, uint64_t began_us)
{
    return !self->is_in_repair && !span_is_full(self, entries) &&
           self->clock_us < began_us + SPAN_US;
}

static mvcc_collect_t changes_wanted(const applier_t *self)
{
    if (!self->watching.is_wanted || self->restore.phase != RESTORE_SERVING) {
        return MVCC_COLLECT_NOTHING;
    }
    return self->watching.with_previous ? MVCC_COLLECT_WITH_PREVIOUS
                                        : MVCC_COLLECT_WITHOUT_PREVIOUS;
}

static void follow_budget(applier_t *self)
{
    const applier_cfg_t *cfg = &self->cfg;
    size_t entry_bytes = memory_fraction(cfg->memory, SHARE_ENTRY, LIMIT_ENTRY_BYTES);
    mvcc_limit_entry_bytes(self->mvcc, cfg->entry_bytes_max ? cfg->entry_bytes_max : entry_bytes);
    self->span_bytes_max = memory_fraction(cfg->memory, SHARE_SPAN, LIMIT_SPAN_BYTES);
}

static void apply_span(applier_t *self, uint64_t now_us, outbox_t *out)
{
    const entry_t *entry = NULL;
    uint64_t since_index = mvcc_current(self->mvcc)->applied_index;
    self->last_span_us = now_us;
    uint64_t began_us = metrics_clock_us(self->metrics, now_us);
    self->clock_us = began_us;
    mvcc_collect_changes(self->mvcc, changes_wanted(self));
    follow_budget(self);
    mvcc_count_parts(self->mvcc, &self->metrics->parts_written);
    for (size_t count = 0; can_go_on(self, count, began_us) && (entry = next_entry(self));
         count++) {
        assert(entry->index == mvcc_current(self->mvcc)->applied_index + 1);
        if (self->entry_next % KV_EXPECT_MAX == 0) {
            apply_prefetch(self, entry, next_burst(self)->entries.count - self->entry_next);
        }
        if (!apply_entry(self, entry, out)) {
            return;
        }
        self->unreported_bytes += bytes_len(entry->payload);
        self->applied_bytes += bytes_len(entry->payload);
        self->unflushed_bytes += bytes_len(entry->payload);
        self->has_unflushed_parts |= mvcc_entry_was_split(self->mvcc);
        drop_entry(self);
    }
    changes_t changes = take_changes(self);
    int rc = users_share_rights(self, since_index);
    rc = rc ? rc : mvcc_commit(self->mvcc);
    results_add_commit_time(self, began_us);
    if (rc) {
        applier_fail(self, out, rc);
    } else {
        results_pin(self);
        tell(self, &changes, out);
        update_metrics(self);
    }
    changes_deinit(&changes);
}

static void apply_install(applier_t *self, outbox_t *out)
{
    install_snapshot(self, next_install(self), out);
    drop_burst(self);
    int rc = self->failed ? 0 : client_writes_load(self);
    if (rc) {
        applier_fail(self, out, rc);
    }
    if (!self->failed) {
        tell_level(self, out);
        update_metrics(self);
    }
}

static void publish_backlog(const applier_t *self)
{
    const burst_t *burst = next_burst(self);
    atomic_store_explicit(&self->metrics->backlog_since_us, burst ? burst->arrived_us : 0,
                          memory_order_relaxed);
}

/* One span per step: its answers leave before the next is applied. */
static void pump(applier_t *self, uint64_t now_us, outbox_t *out)
{
    tell_level(self, out);
    bool ready = restore_step(self, out);
    if (self->restore.phase == RESTORE_SERVING) {
        send_watch_position(self, out);
        send_lease_position(self, out);
    }
    if (self->is_in_repair) {
        drop_entries(self);
    }
    bool has_install = ready && next_install(self);
    bool has_span = ready && next_entry(self) && has_room(self, out);
    publish_backlog(self);
    if (has_install) {
        apply_install(self, out);
    } else if (has_span) {
        apply_span(self, now_us, out);
    }
    if (has_install || has_span) {
        publish_backlog(self);
        ready = !self->failed && restore_step(self, out);
    }
    if (!self->failed) {
        (void)repair_withholds_store(self, out);
        verdicts_step(self, out);
        client_writes_report(self, now_us, out);
    }
    if (!self->failed) {
        compaction_step(self, now_us, out);
        flush_step(self, now_us, out);
    }
    self->work_left =
        ready && !self->failed && (next_install(self) || (next_entry(self) && has_room(self, out)));
}

/* ---- the core ---- */

static void applier_step(void *context, const step_in_t *in, outbox_t *out)
{
    applier_t *self = context;
    if (self->failed) {
        return;
    }
    if (!in->msg) {
        pump(self, in->now_us, out);
        position_report_step(self, in->now_us, out);
        return;
    }
    switch (in->msg->kind) {
    case MSG_COMMITTED: on_committed(self, &in->msg->u.committed, in->now_us); break;
    case MSG_SNAP_INSTALL: on_snap_install(self, &in->msg->u.snap); break;
    case MSG_DISK_FULL: self->is_disk_full = true; break;
    case MSG_SUBSCRIBE_APPLIED: applier_on_subscribe(self, in->msg, out); break;
    case MSG_SETTLE: verdicts_on_message(self, &in->msg->u.settle); break;
    case MSG_COMPARED: self->is_compared_first = false; break;
    case MSG_NOTIFY_APPLIED_AT: self->lease_awaits = in->msg->u.notify_applied_at.index; break;
    case MSG_SUBSCRIBE_EVENTS: on_watching(self, &in->msg->u.subscribe_events); break;
    case MSG_CREDIT: break; /* booked by the runner; the end of the burst goes on */
    case MSG_STOP:
        /* What is committed and not applied is applied at the next start. */
        outbox_stopped(out);
        break;
    default: assert(false && "a message that the wiring table does not send to the applier");
    }
}

static uint64_t applier_deadline(const void *context)
{
    const applier_t *self = context;
    if (self->failed) {
        return DEADLINE_NONE;
    }
    if (self->work_left) {
        return 0;
    }
    uint64_t compaction_us =
        mvcc_compact_pending(self->mvcc) ? self->next_compaction_us : DEADLINE_NONE;
    uint64_t writes_us = self->writes.report_us ? self->writes.report_us : DEADLINE_NONE;
    return earlier(earlier(compaction_us, self->flush_due_us),
                   earlier(writes_us, position_report_due_us(self)));
}

const core_ops_t applier_ops = {
    .step = applier_step,
    .deadline = applier_deadline,
    .destroy = applier_destroy,
};
