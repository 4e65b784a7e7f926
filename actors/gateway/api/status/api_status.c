/* Status, and the standard health service. */
#include "actors/gateway/api/status/api_status.h"
#include "base/text/go_value.h"
#include "messages/field_numbers.h"
#include "messages/version.h"
#include "net/urls.h"
#include "store/mvcc/meta/mvcc_alarm.h"

void api_on_status(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    api_read_soon(self, call, true);
}

/* Never 0: clients divide by it. */
static uint64_t at_least_1(uint64_t bytes)
{
    return bytes ? bytes : 1;
}

/* Members that are full for the same reason say so in the same words. */
static bool is_said(const alarms_t *alarms, size_t i)
{
    size_t before = 0;
    while (before < i && !slice_equal(alarms->items[before].note, alarms->items[i].note)) {
        before++;
    }
    return before < i;
}

/* Backups are missed when they are needed: so this says it before. */
static void append_backup_error(const api_t *self, buf_t *out)
{
    const metrics_t *backups = self->cfg.backups;
    if (!backups || metrics_get(backups, METRIC_BACKUP_RESULT) != METRIC_FAILED) {
        return;
    }
    uint64_t last_s = metrics_get(backups, METRIC_BACKUP_LAST);
    uint64_t now_s = wall_clock_ms(&self->cfg.clock) / 1000;
    buf_t text = {0};
    buf_text(&text, "quoral: the last backup failed; ");
    if (last_s && last_s <= now_s) {
        char age[GO_DURATION_BYTES];
        go_format_duration((int64_t)(now_s - last_s) * 1000000000, age);
        buf_printf(&text, "the newest backup is %s old", age);
    } else {
        buf_text(&text, "no backup exists");
    }
    buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS, buf_slice(&text));
    buf_deinit(&text);
}

static void append_errors(const api_t *self, buf_t *out, const alarms_t *alarms)
{
    if (self->role.leader == 0) {
        buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS, slice_str(api_error_text(API_NO_LEADER)));
    }
    if (self->conflict) {
        buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS,
                        slice_str(conflict_explain(self->conflict)));
    } else if (!self->has_joined) {
        buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS, slice_str(api_error_text(API_JOINING)));
    }
    buf_t text = {0};
    for (size_t i = 0; i < alarms->count; i++) {
        buf_clear(&text);
        alarm_text(&text, &alarms->items[i]);
        buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS, buf_slice(&text));
        if (alarms->items[i].note.len && !is_said(alarms, i)) {
            buf_field_bytes(out, PB_STATUS_RESPONSE_ERRORS, alarms->items[i].note);
        }
    }
    buf_deinit(&text);
    append_backup_error(self, out);
}

static void append_status(const api_t *self, buf_t *out, bool is_learner, const alarms_t *alarms,
                          const store_capacity_t *room)
{
    const mvcc_head_t *head = &self->view->head;
    header_append(&self->header, out, head->revision, self->role.term);
    buf_field_bytes(out, PB_STATUS_RESPONSE_VERSION, slice_str(API_VERSION));
    buf_field_u64(out, PB_STATUS_RESPONSE_DB_SIZE, at_least_1(room->total_bytes));
    /* A sole voter in conflict still leads, but tools send their writes to any member that reports a leader. */
    buf_field_u64(out, PB_STATUS_RESPONSE_LEADER, self->conflict ? 0 : self->role.leader);
    buf_field_u64(out, PB_STATUS_RESPONSE_RAFT_INDEX, self->commit_index);
    buf_field_u64(out, PB_STATUS_RESPONSE_RAFT_TERM, self->role.term);
    buf_field_u64(out, PB_STATUS_RESPONSE_RAFT_APPLIED_INDEX, head->applied_index);
    append_errors(self, out, alarms);
    buf_field_u64(out, PB_STATUS_RESPONSE_DB_SIZE_IN_USE, at_least_1(room->used_bytes));
    buf_field_u64(out, PB_STATUS_RESPONSE_IS_LEARNER, is_learner);
    buf_field_bytes(out, PB_STATUS_RESPONSE_STORAGE_VERSION, slice_str(API_STORAGE_VERSION));
    buf_field_u64(out, PB_STATUS_RESPONSE_DB_SIZE_QUOTA, (uint64_t)room->quota_bytes);
    buf_field_bytes(out, PB_STATUS_RESPONSE_DOWNGRADE_INFO,
                    slice(NULL, 0)); /* present: no downgrade is going on */
}

void api_status_read(api_t *self, call_t *call)
{
    Quoral__Configuration *members = NULL;
    alarms_t alarms = {0};
    store_capacity_t room;
    int rc = members_read(&members, self->view->reader);
    rc = rc < 0 ? rc : mvcc_alarms(self->view->reader, &alarms);
    rc = rc < 0 ? rc : api_read_space(self, &room);
    if (rc < 0) {
        members_free(&members);
        alarms_deinit(&alarms);
        api_broken(self, rc);
        return;
    }
    const Quoral__ConfigurationMember *me = configuration_member(members, self->cfg.member_id);
    buf_t out = {0};
    append_status(self, &out, me && me->learner, &alarms, &room);
    members_free(&members);
    alarms_deinit(&alarms);
    api_answer_buf(self, call, &out);
}

/* ---- what etcd's clients are not told ---- */

void api_on_native_member(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    buf_t out = {0};
    store_capacity_t room = {.quota_bytes = self->cfg.quota.quota_bytes};
    if (api_can_read(self) && api_read_space(self, &room) < 0) {
        room.quota_bytes = 0; /* the next read of the store ends the node */
    }
    buf_field_bytes(&out, PB_NATIVE_MEMBER_RESPONSE_VERSION, slice_str(QUORAL_VERSION));
    buf_field_u64(&out, PB_NATIVE_MEMBER_RESPONSE_QUOTA_BYTES,
                  room.quota_bytes > 0 ? (uint64_t)room.quota_bytes : 0);
    bytes_t *address = api_address(self, call);
    bool is_hidden = self->cfg.native_is_local && client_address_is_remote(bytes_slice(address));
    bytes_unref(&address);
    buf_field_u64(&out, PB_NATIVE_MEMBER_RESPONSE_NATIVE_PORT, is_hidden ? 0 : self->native_port);
    api_answer_buf(self, call, &out);
}

/* ---- health ---- */

enum { HEALTH_SERVING = 1, HEALTH_NOT_SERVING = 2, HEALTH_SERVICE_UNKNOWN = 3 };

typedef struct {
    call_list_t health_watchers;
    uint64_t health_told;
} status_service_t;

static bytes_t *encode_health(uint64_t status)
{
    buf_t out = {0};
    buf_field_u64(&out, PB_HEALTH_CHECK_RESPONSE_STATUS, status);
    bytes_t *message = buf_bytes(&out);
    buf_deinit(&out);
    return message;
}

/* As in etcd, a member that has become ready stays SERVING when it loses its leader. */
static uint64_t health_of(const api_t *self)
{
    bool is_serving = self->has_joined && self->has_seen_leader && !api_is_fenced(self) &&
                      !api_awaits_secret(self) && !self->is_copying;
    return is_serving ? HEALTH_SERVING : HEALTH_NOT_SERVING;
}

void api_on_health_check(api_t *self, call_t *call, request_t *request)
{
    if (request->service.len) {
        api_finish(self, call, GRPC_NOT_FOUND, "unknown service");
    } else {
        bytes_t *answer = encode_health(health_of(self));
        api_answer(self, call, &answer);
    }
}

/* The one service there is: the server itself, without a name. */
void api_on_health_list(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    bytes_t *health = encode_health(health_of(self));
    buf_t entry = {0}, out = {0};
    buf_field_bytes(&entry, PB_HEALTH_LIST_RESPONSE_ENTRY_SERVICE, slice_str(""));
    buf_field_bytes(&entry, PB_HEALTH_LIST_RESPONSE_ENTRY_STATUS, bytes_slice(health));
    buf_field_bytes(&out, PB_HEALTH_LIST_RESPONSE_STATUSES, buf_slice(&entry));
    buf_deinit(&entry);
    bytes_unref(&health);
    api_answer_buf(self, call, &out);
}

void api_on_health_watch(api_t *self, call_t *call, request_t *request)
{
    api_clear_timeout(self, call); /* it lives as long as its client wants */
    bool is_known = request->service.len == 0;
    bytes_t *message = encode_health(is_known ? health_of(self) : HEALTH_SERVICE_UNKNOWN);
    api_send(self, call, &message);
    if (is_known) {
        status_service_t *service = call->service;
        call_list_add(&service->health_watchers, PHASE_SERVICE, call);
    }
}

static void flush_health(api_t *self, void *state)
{
    status_service_t *service = state;
    uint64_t health = health_of(self);
    if (health == service->health_told) {
        return;
    }
    service->health_told = health;
    for (call_t *call = service->health_watchers.first; call; call = call->next) {
        bytes_t *message = encode_health(health);
        api_send(self, call, &message);
    }
}

const api_service_t api_status_service = {.state_size = sizeof(status_service_t),
                                          .end_turn = flush_health};
