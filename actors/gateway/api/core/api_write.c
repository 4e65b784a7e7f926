/* The path of every client write: alarms and free space are checked before it is proposed. They cannot be checked when
 * the entry is applied, because members may see different alarms and sizes and must still get the same result.
 *
 * The alarms that this member has applied may be out of date. A write that one of them would reject first waits for a
 * read index, so that it succeeds if another member has already confirmed that the alarm is disarmed. The same goes
 * for the switch that ends a copy from etcd.
 *
 * The store is asked for its free space periodically, and proposals are subtracted from it in between. The first write
 * that does not fit raises the NOSPACE alarm, which rejects writes on all members. With --compact-when-full, it first
 * waits for space, as all writes do while an alarm asks for that (CAPACITY_WAIT_NOTE). */
#include <inttypes.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"
#include "actors/runtime/metrics_text.h"
#include "base/memory/memory_shares.h"
#include "messages/remedies.h"
#include "messages/version.h"
#include "store/mvcc/meta/mvcc_alarm.h"

enum {
    CHECK_US = 250 * 1000,     /* writes through other gateways use space, too */
    CHECK_FULL_US = 10 * 1000, /* while the store seems full; rejecting a write must stay cheap */
    TALLY_STEP_BYTES = 16 << 10,
    /* A lease takes up to 256 bytes at every member. */
    BUDGET_PER_LEASE_BYTES = SHARE_LEASES * 256,
    DISK_SHARE = 4 /* a write takes space in the log, in the store, and again in a compaction */
};

/* ---- free space ---- */

void api_expire_space(api_t *self)
{
    self->core->space.checked_us = self->now_us - CHECK_US; /* may wrap; only the age is used */
}

void api_note_alarms(api_t *self, uint64_t level, alarm_types_t alarms)
{
    if (level != self->level || alarms != self->core->alarms) {
        api_expire_space(self);
    }
    /* The other members would refuse this one, and the operator would count on a rollback that cannot work. */
    if (self->cfg.max_level && level > self->cfg.max_level && self->cfg.publishes) {
        outbox_fatal(self->out, ABOVE_MAX_LEVEL, (unsigned long long)level);
    }
    self->level = level;
    self->core->alarms = alarms;
}

int api_read_space(api_t *self, store_capacity_t *out)
{
    int rc = api_refresh_view(self);
    return rc < 0 ? rc
                  : capacity_measure(&self->cfg.quota, shared_object(self->store),
                                     self->view->reader, out);
}

/* There is no limit below LEVEL_ALARMS, where each member would reject writes on its own. While the store is
 * stalled, the write window is the only limit. If reading fails, the next read of the store stops the node. */
static uint64_t free_bytes(api_t *self)
{
    store_capacity_t space;
    if (self->level < LEVEL_ALARMS || !api_can_read(self) || api_read_space(self, &space) < 0) {
        return UINT64_MAX;
    }
    /* The full disk of a member that the cluster does not depend on must not stop writes. */
    bool is_dispensable = self->is_replica || self->behind.others_have_space;
    uint64_t disk_left = is_dispensable ? UINT64_MAX : space.disk.left / DISK_SHARE;
    uint64_t quota_left = capacity_writable_bytes(&self->cfg.quota, &space);
    self->core->space.is_disk = disk_left < quota_left;
    return quota_left < disk_left ? quota_left : disk_left;
}

static void subtract_siblings(write_space_t *space)
{
    size_t others_bytes = tally_others(&space->proposed);
    size_t new_bytes = others_bytes - space->others_bytes;
    space->others_bytes = others_bytes;
    space->left -= new_bytes < space->left ? new_bytes : space->left;
}

static bool reserve_space(api_t *self, uint64_t cost_bytes)
{
    write_space_t *space = &self->core->space;
    subtract_siblings(space);
    uint64_t age_us = self->now_us - space->checked_us;
    if (age_us >= CHECK_US || (cost_bytes >= space->left && age_us >= CHECK_FULL_US)) {
        space->checked_us = self->now_us;
        space->left = free_bytes(self);
    }
    if (cost_bytes >= space->left) {
        return false;
    }
    space->left -= cost_bytes;
    space->own_bytes += cost_bytes;
    tally_set(&space->proposed, space->own_bytes, TALLY_STEP_BYTES);
    return true;
}

/* The call proposes the alarm instead of its write, so that its client gets the error only after the alarm is
 * committed. */
static void raise_no_space(api_t *self, call_t *call)
{
    api_core_t *core = self->core;
    if (api_find_request(self, core->space.alarm_request_id)) {
        api_fail(self, call, API_NO_SPACE);
        return;
    }
    const alarm_t alarm = {.member_id = self->cfg.member_id,
                           .type = ALARM_NOSPACE,
                           .by_server = true,
                           .note = slice_str(core->space.is_disk ? CAPACITY_DISK_NOTE : "")};
    buf_t request = {0};
    alarm_request_append(&request, ALARM_ACTIVATE, &alarm);
    call->refusal = API_NO_SPACE;
    uint64_t before = core->last_request_id;
    api_propose(self, call, OP_ALARM, buf_slice(&request)); /* may end the call */
    core->space.alarm_request_id = core->last_request_id != before ? core->last_request_id : 0;
    buf_deinit(&request);
}

bool api_may_add_lease(api_t *self, call_t *call)
{
    uint64_t leases = self->cfg.leases ? metrics_get(self->cfg.leases, METRIC_LEASES) : 0;
    if (leases < memory_cluster_limit(self->cfg.memory) / BUDGET_PER_LEASE_BYTES) {
        return true;
    }
    metrics_add(self->metrics, METRIC_MEMORY_REFUSALS, 1);
    api_fail(self, call, API_LEASES_EXCEED_MEMORY);
    return false;
}

/* ---- writes ---- */

static api_error_t alarm_error(const api_t *self, uint64_t cost_bytes)
{
    alarm_types_t alarms = self->core->alarms;
    if (alarms & alarm_bit(ALARM_CORRUPT)) {
        return API_CORRUPT;
    }
    return (alarms & alarm_bit(ALARM_NOSPACE)) && cost_bytes ? API_NO_SPACE : API_NONE;
}

/* Only the alarm's member ends the wait, and its full disk may have stopped it. */
static bool asks_to_wait(const api_t *self, const alarm_t *alarm)
{
    return slice_equal(alarm->note, slice_str(CAPACITY_WAIT_NOTE)) &&
           api_unreachable_us(self, alarm->member_id) < CAPACITY_WAIT_US;
}

/* Returns true if no NOSPACE alarm asks for more than a wait. If reading fails, the next read stops the node. */
static bool do_alarms_ask_to_wait(api_t *self)
{
    alarms_t alarms = {0};
    bool asks = api_can_read(self) && api_refresh_view(self) >= 0 &&
                mvcc_alarms(self->view->reader, &alarms) == 0;
    for (size_t i = 0; asks && i < alarms.count; i++) {
        const alarm_t *alarm = &alarms.items[i];
        asks = alarm->type != ALARM_NOSPACE || asks_to_wait(self, alarm);
    }
    alarms_deinit(&alarms);
    return asks;
}

static void hold(call_t *call, uint32_t op, slice_t request)
{
    call->held_op = op;
    call->request = bytes_new(request.data, request.len);
}

/* Returns false, and leaves the call alone, if the write must wait for space. `is_current` means that the call has
 * waited for a read index, so an alarm may reject it. */
static bool try_write(api_t *self, call_t *call, uint32_t op, slice_t request, bool is_current)
{
    bool may_wait = self->now_us - call->started_us < CAPACITY_WAIT_US;
    api_error_t error = alarm_error(self, call->cost_bytes);
    if (error == API_NO_SPACE && may_wait && do_alarms_ask_to_wait(self)) {
        return false;
    }
    if (!is_current && (error || api_is_refused_as_copying(self, call->ops))) {
        hold(call, op, request);
        api_read_soon(self, call, false);
    } else if (error) {
        api_fail(self, call, error);
    } else if (call->cost_bytes == 0 || reserve_space(self, call->cost_bytes)) {
        api_propose(self, call, op, request);
    } else if (may_wait && self->cfg.quota.compacts_when_full) {
        return false;
    } else {
        raise_no_space(self, call);
    }
    return true;
}

/* The same for a write that is held in its call. */
static bool try_held_write(api_t *self, call_t *call, bool is_current)
{
    uint32_t op = call->held_op;
    call->held_op = 0;
    bytes_t *request = bytes_take(&call->request);
    if (!try_write(self, call, op, bytes_slice(request), is_current)) {
        call->held_op = op;
        call->request = request;
        return false;
    }
    bytes_unref(&request);
    return true;
}

/* Even a write that needs no space queues behind those that wait, so that a delete cannot overtake a put. A
 * compaction changes no key, and frees the space that they wait for. */
void api_write(api_t *self, call_t *call, uint32_t op, slice_t request, uint64_t cost_bytes)
{
    call_list_t *waiting = &self->core->space.waiting;
    call->cost_bytes = cost_bytes;
    if ((waiting->first && op != OP_COMPACTION) || !try_write(self, call, op, request, false)) {
        hold(call, op, request);
        call_list_leave(call);
        call_list_add(waiting, PHASE_SPACE, call);
    }
}

void api_write_resume(api_t *self, call_t *call)
{
    if (!try_held_write(self, call, true)) {
        call_list_add(&self->core->space.waiting, PHASE_SPACE, call);
    }
}

void api_resume_space_waiters(api_t *self)
{
    write_space_t *space = &self->core->space;
    while (space->waiting.first && self->now_us >= space->retry_us) {
        call_t *call = call_list_take(&space->waiting);
        if (!try_held_write(self, call, false)) {
            call_list_insert(&space->waiting, PHASE_SPACE, call, space->waiting.first);
            space->retry_us = self->now_us + CHECK_FULL_US;
        }
    }
}

/* A view keeps the files of compacted history on disk. Normally the next write retires it. */
void api_release_space(api_t *self)
{
    if (self->core->space.waiting.first || self->behind.cause == BEHIND_FULL ||
        (self->core->alarms & alarm_bit(ALARM_NOSPACE))) {
        view_retire(&self->view);
    }
}

uint64_t api_space_deadline(const api_t *self)
{
    return self->core->space.waiting.first ? self->core->space.retry_us : DEADLINE_NONE;
}

bool api_is_in_flight(const api_t *self, uint64_t flight)
{
    return flight >= self->core->writes.window.oldest;
}

/* ---- metrics ---- */

/* Omits an alarm that only delays writes: it is routine on a small disk, and would trigger critical alerts. */
static void append_alarms(const api_t *self, const alarms_t *alarms, buf_t *out)
{
    const char name[] = "etcd_debugging_server_alarms";
    metrics_text_head(out, name, "gauge", "Active alarms, labeled with the affected member.");
    for (size_t i = 0; i < alarms->count; i++) {
        if (asks_to_wait(self, &alarms->items[i])) {
            continue;
        }
        buf_t labels = {0};
        buf_text(&labels, "alarm_type=\"");
        alarm_name(&labels, alarms->items[i].type);
        buf_printf(&labels, "\",server_id=\"%" PRIx64 "\"", alarms->items[i].member_id);
        char *text = buf_take_text(&labels);
        metrics_text_value(out, name, text, 1);
        free(text);
    }
}

static void append_bytes(buf_t *out, const char *name, const char *help, int64_t bytes)
{
    metrics_text_head(out, name, "gauge", help);
    buf_printf(out, "%s %" PRId64 "\n", name, bytes);
}

static void append_disk(disk_capacity_t disk, buf_t *out)
{
    if (disk.left != UINT64_MAX) {
        append_bytes(out, "quoral_disk_available_bytes",
                     "Free bytes beyond the reserve, on the fuller of the data and WAL disks.",
                     (int64_t)disk.left);
        append_bytes(out, "quoral_disk_reserve_bytes",
                     "Bytes that this member keeps free on its disk.", (int64_t)disk.reserve);
    }
}

static void append_space(api_t *self, buf_t *out)
{
    alarms_t alarms = {0};
    store_capacity_t space;
    /* On errors, the next read stops the node. */
    if (api_read_space(self, &space) == 0 && mvcc_alarms(self->view->reader, &alarms) == 0) {
        append_bytes(out, "etcd_server_quota_backend_bytes",
                     "Storage quota in bytes, or -1 if there is no quota.", space.quota_bytes);
        append_bytes(out, "etcd_mvcc_db_total_size_in_bytes",
                     "Total size of the underlying database physically allocated in bytes.",
                     (int64_t)space.total_bytes);
        append_bytes(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
                     "Total size of the underlying database logically in use in bytes.",
                     (int64_t)space.used_bytes);
        append_disk(space.disk, out);
        if (alarms.count) {
            append_alarms(self, &alarms, out);
        }
    }
    alarms_deinit(&alarms);
}

/* A stalled store repeats its last values, so that no alert about its size or alarms resolves. */
void api_space_metrics(api_t *self, buf_t *out)
{
    buf_t *text = &self->core->space.metrics;
    if (api_can_read(self)) {
        buf_clear(text);
        append_space(self, text);
    }
    buf_append(out, text->data, text->len);
}
