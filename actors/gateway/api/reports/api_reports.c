/* Native/Report and Native/Applied (docs/guides/subscribe.md). Instances of a service report the revisions
 * that they have applied, and a client waits until all of them have reported a given revision. The lease actor collects
 * the reports from all members.
 *
 * The instances come from one linearizable read, whose revision is at least the requested one. An instance that
 * registers later starts from newer data, as registration guarantees, so the call need not wait for it.
 *
 * An instance whose lease has expired may be a suspect (suspects.h). Only the store shows that, so an expiry after the
 * read requires another read. The call therefore only reports success if the read found no suspects, no compaction can
 * have hidden any, and no lease ended before it had reported. Otherwise the instances are read again every second until
 * the time is up. */
#include <stdlib.h>

#include "actors/gateway/api/reports/api_reports.h"
#include "actors/gateway/api/reports/suspects.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/services/follows.h"
#include "store/mvcc/read/mvcc_age.h"

enum {
    WAIT_MAX_US = 5 * 1000 * 1000, /* per request to the lease actor, which is then repeated */
    RESCAN_US = 1000 * 1000,       /* between two scans of the instances */
};

enum { STATE_BEHIND, STATE_APPLIED, STATE_GONE, STATE_NOT_FOLLOWING }; /* quoral.AppliedState */

typedef struct {
    size_t name_at, name_len; /* in `names` */
    bool follows;
} scanned_instance_t;

/* The state of a Native/Applied call. */
typedef struct {
    int64_t revision; /* to wait for; 0 = only list the instances */
    uint64_t until_us;
    key_range_t *changed;
    size_t changed_count;
    uint64_t scanned_us; /* when the last scan started */
    uint64_t now_ms;     /* the cluster time of that scan */
    bool scans_all;      /* search the full history for suspects */
    bool is_last;        /* the scan started after until_us */
    view_t *view;        /* held during a scan */
    suspects_t *suspects;
    bool knows_suspects; /* removed instances have been scanned; live ones are next */
    mvcc_cursor_t *cursor;
    uint64_t index;          /* the applied index of the scan */
    int64_t header_revision; /* its revision */
    scanned_instance_t *instances;
    size_t count, capacity;
    buf_t names;
    int64_t *leases; /* of the instances that watch the changed keys */
    size_t lease_count, lease_capacity;
} applied_job_t;

typedef struct {
    size_t pending; /* requests to the lease actor without a response yet */
} reports_service_t;

/* ---- Report ---- */

void api_on_report(api_t *self, call_t *call, request_t *request)
{
    call->lease.id = request->report.lease;
    call->min_revision = request->report.revision;
    api_read_soon(self, call, true);
}

int api_report_check_read(const api_t *self, const call_t *call, const rights_t *rights,
                          const principal_t *who)
{
    return rights_check_lease(rights, who, ACCESS_WRITE, self->view->reader, call->lease.id);
}

static int stop_at_key(void *context, slice_t key)
{
    (void)context;
    (void)key;
    return 1;
}

/* A revision that the store has not reached may belong to the history before a restore, so the call waits briefly and
 * then fails. A lease without keys is rejected, because permission to report is derived from its keys. */
void api_report_read(api_t *self, call_t *call)
{
    if (api_awaits_revision(self, call)) {
        return;
    }
    int rc = mvcc_lease_keys(self->view->reader, call->lease.id, slice(NULL, 0), stop_at_key, NULL);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc == 0) {
        api_fail(self, call, API_LEASE_UNBOUND);
    } else if (!outbox_room(self->out, ACTOR_LEASE)) {
        api_fail(self, call, API_TOO_MANY_REQUESTS);
    } else {
        msg_t *msg = msg_new(MSG_REPORT);
        msg->u.report = (msg_report_t){.lease = call->lease.id, .revision = call->min_revision};
        outbox_put(self->out, ACTOR_LEASE, &msg);
        bytes_t *answer =
            header_wrap(&self->header, self->view->head.revision, self->role.term, slice(NULL, 0));
        api_answer(self, call, &answer);
    }
}

/* ---- Applied ---- */

/* Discards the results of the last scan. */
static void clear_scan(applied_job_t *job)
{
    mvcc_cursor_destroy(&job->cursor);
    suspects_destroy(&job->suspects);
    buf_clear(&job->names);
    job->knows_suspects = false;
    job->count = job->lease_count = 0;
}

void api_applied_destroy(api_t *self, call_t *call)
{
    (void)self;
    applied_job_t *job = call->state;
    if (!job) {
        return;
    }
    clear_scan(job);
    view_unref(&job->view);
    buf_deinit(&job->names);
    free(job->changed);
    free(job->instances);
    free(job->leases);
    free(job);
}

/* Parses the repeated field `changed` of a request that has already been validated. Returns false if it has too many
 * ranges. */
static bool read_changed(applied_job_t *job, slice_t rest)
{
    wire_field_t field;
    size_t capacity = 0;
    while (wire_next(&rest, &field) == 0) {
        request_t request;
        if (field.number == PB_NATIVE_APPLIED_REQUEST_CHANGED && field.type == WIRE_LEN &&
            decode_range(field.data, &request) == 0) {
            job->changed =
                xgrow(job->changed, &capacity, job->changed_count + 1, sizeof *job->changed);
            job->changed[job->changed_count++] =
                (key_range_t){.key = request.range.key, .range_end = request.range.range_end};
        }
        if (job->changed_count > LIMIT_RANGES_ASKED) {
            return false;
        }
    }
    return true;
}

/* Copies the request into call->request, followed by the key range of the service's instances. */
static void keep_request(call_t *call, slice_t message, slice_t service)
{
    buf_t all = {0};
    buf_append(&all, message.data, message.len);
    size_t prefix_len = 0;
    for (uint8_t last = '/'; last != '1'; last++) { /* '/' for the start, '0' for the end */
        buf_text(&all, "/services/");
        buf_append(&all, service.data, service.len);
        buf_byte(&all, last);
        prefix_len = prefix_len ? prefix_len : all.len - message.len;
    }
    call->request = buf_bytes(&all);
    buf_deinit(&all);
    const uint8_t *prefix = bytes_slice(call->request).data + message.len;
    call->range = (range_request_t){.key = slice(prefix, prefix_len),
                                    .range_end = slice(prefix + prefix_len, prefix_len)};
}

void api_on_applied_ask(api_t *self, call_t *call, request_t *request)
{
    const applied_request_t *ask = &request->applied;
    slice_t message = bytes_slice(request->message);
    if (!decode_is_service(ask->service)) {
        api_fail(self, call, API_NO_SERVICE);
        return;
    }
    keep_request(call, message, ask->service);
    applied_job_t *job = xcalloc(1, sizeof *job);
    call->state = job;
    job->revision = ask->revision;
    job->until_us = self->now_us + ask->wait_ms * 1000;
    if (read_changed(job, slice(bytes_slice(call->request).data, message.len))) {
        api_read_soon(self, call, false);
    } else {
        api_fail(self, call, API_REQUEST_TOO_LARGE);
    }
}

/* Uses cluster time, because a wrong local clock could make suspects expire too early. Returns 0 or < 0. */
static int find_time(api_t *self, applied_job_t *job)
{
    uint64_t latest_ms = 0;
    const view_t *view = self->view;
    int rc = mvcc_first_time(view->reader, &view->head, view->head.revision, &latest_ms);
    cluster_time_observe(&self->time, latest_ms, self->now_us);
    job->now_ms = cluster_time_at(&self->time, self->now_us);
    return rc;
}

/* Starts or restarts the scan in the job's view. */
static int begin_scan(const api_t *self, applied_job_t *job, const call_t *call)
{
    mvcc_range_t range;
    range_to_mvcc(&range, &call->range);
    clear_scan(job);
    job->suspects = suspects_new(job->now_ms, job->scans_all, self->cfg.memory);
    return mvcc_cursor_new(&job->cursor, job->view->reader, &job->view->head, &range);
}

void api_applied_read(api_t *self, call_t *call)
{
    applied_job_t *job = call->state;
    job->scanned_us = self->now_us;
    job->is_last = self->now_us >= job->until_us;
    job->view = view_ref(self->view);
    job->index = job->view->head.applied_index;
    job->header_revision = job->view->head.revision;
    int rc = job->revision > job->header_revision ? (int)API_FUTURE_REVISION : find_time(self, job);
    rc = rc ? rc : begin_scan(self, job, call);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc > 0) {
        api_fail(self, call, (api_error_t)rc);
    } else {
        api_read_activate(self, call);
    }
}

static void add_instance(applied_job_t *job, const call_t *call, const native_kv_t *kv)
{
    size_t prefix_len = call->range.key.len;
    slice_t name = slice(kv->key.data + prefix_len, kv->key.len - prefix_len);
    follows_t follows = follows_check(kv->value, job->changed, job->changed_count);
    if (name.len == 0 || memchr(name.data, '/', name.len) || follows == FOLLOWS_NO_INSTANCE) {
        return;
    }
    suspects_put(job->suspects, name, kv);
    scanned_instance_t instance = {.name_at = job->names.len,
                                   .name_len = name.len,
                                   .follows = follows == FOLLOWS_ALL && kv->lease != 0};
    buf_append(&job->names, name.data, name.len);
    job->instances = xgrow(job->instances, &job->capacity, job->count + 1, sizeof *job->instances);
    job->instances[job->count++] = instance;
    if (instance.follows) {
        job->leases =
            xgrow(job->leases, &job->lease_capacity, job->lease_count + 1, sizeof *job->leases);
        job->leases[job->lease_count++] = kv->lease;
    }
}

/* Asks the lease actor for the reports. With `waits_anyway`, it waits the full time even if they are complete, which
 * serves as the timer for the next scan. */
static void request_reports(api_t *self, call_t *call, uint64_t patience_us, bool waits_anyway)
{
    const applied_job_t *job = call->state;
    reports_service_t *service = call->service;
    /* Above the limit, a client may have a sixteenth of what is left below twice the limit. */
    size_t own = call->client->used[API_SHARE_REPORT_WAITS];
    if ((service->pending >= LIMIT_REPORTS_ASKED &&
         service->pending + 16 * own >= 2 * (size_t)LIMIT_REPORTS_ASKED) ||
        !outbox_room(self->out, ACTOR_LEASE)) {
        metrics_add(self->metrics, METRIC_OVER_SHARE, 1);
        api_fail(self, call, API_TOO_MANY_REQUESTS);
        return;
    }
    service->pending++;
    api_hold(self, call, API_SHARE_REPORT_WAITS, 1);
    uint64_t left_us = job->until_us > self->now_us ? job->until_us - self->now_us : 0;
    msg_t *msg = msg_new(MSG_REPORTS_ASK);
    msg->u.reports_ask =
        (msg_reports_ask_t){.req_id = api_request_id(self, call),
                            .revision = job->revision,
                            .leases = xmemdup(job->leases, job->lease_count * sizeof *job->leases),
                            .count = job->lease_count,
                            .applied_index = job->index,
                            .patience_us = earlier(left_us, patience_us),
                            .waits_anyway = waits_anyway};
    outbox_put(self->out, ACTOR_LEASE, &msg);
}

static size_t scan_suspects(api_t *self, call_t *call)
{
    applied_job_t *job = call->state;
    int rc = suspects_scan(
        job->suspects, job->view,
        &(mvcc_interval_t){.key = call->range.key, .range_end = call->range.range_end});
    job->knows_suspects = rc == 0;
    if (rc < 0) {
        api_broken(self, rc);
    } else if (rc == SUSPECTS_TOO_MANY) {
        api_fail(self, call, API_BUSY);
    }
    return LIMIT_CATCHUP_EVENTS;
}

/* Runs when all live instances have been read. */
static void end_scan(api_t *self, call_t *call)
{
    applied_job_t *job = call->state;
    if (suspects_need_full_scan(job->suspects)) {
        job->scans_all = true;
        int rc = begin_scan(self, job, call);
        if (rc) {
            api_broken(self, rc);
        }
        return;
    }
    mvcc_cursor_destroy(&job->cursor);
    view_unref(&job->view);
    suspects_finish(job->suspects, job->header_revision);
    call_list_leave(call);
    request_reports(self, call, WAIT_MAX_US, false);
}

size_t api_applied_slice(api_t *self, call_t *call)
{
    static const mvcc_budget_t budget = {.keys =
                                             /* parsing JSON is slower */
                                         LIMIT_RANGE_SLICE_KEYS / 10,
                                         .bytes = LIMIT_RANGE_SLICE_BYTES};
    applied_job_t *job = call->state;
    if (job->view != self->view && api_refuse_if_exhausted(self, call)) {
        return 1;
    }
    if (!job->knows_suspects) {
        return scan_suspects(self, call);
    }
    buf_t kvs = {0};
    int rc = mvcc_cursor_step(job->cursor, budget, &kvs);
    slice_t rest = buf_slice(&kvs);
    wire_field_t field;
    native_kv_t kv;
    while (rc >= 0 && wire_next(&rest, &field) == 0) {
        if (native_kv_read(field.data, &kv) == 0) {
            add_instance(job, call, &kv);
        }
    }
    buf_deinit(&kvs);
    if (rc < 0) {
        api_broken(self, rc);
    } else if (job->count > LIMIT_INSTANCES_ASKED) {
        api_fail(self, call, API_BUSY);
    } else if (api_may_keep(self, call, job->names.len + job->count * sizeof *job->instances) &&
               rc == 0) {
        end_scan(self, call);
    }
    return LIMIT_RANGE_SLICE_KEYS;
}

/* ---- the response ---- */

static unsigned state_of(const applied_job_t *job, const scanned_instance_t *instance,
                         int64_t reported)
{
    if (!instance->follows) {
        return STATE_NOT_FOLLOWING;
    }
    if (reported == REPORT_ENDED && job->revision == 0) {
        return STATE_GONE;
    }
    return reported > 0 && reported >= job->revision ? STATE_APPLIED : STATE_BEHIND;
}

static void add_answer(buf_t *out, slice_t name, unsigned state, int64_t reported, bool has_expired)
{
    buf_t item = {0};
    buf_field_bytes(&item, PB_NATIVE_APPLIED_INSTANCE_NAME, name);
    buf_field_u64(&item, PB_NATIVE_APPLIED_INSTANCE_STATE, state);
    buf_field_u64(&item, PB_NATIVE_APPLIED_INSTANCE_REVISION,
                  reported > 0 ? (uint64_t)reported : 0);
    buf_field_u64(&item, PB_NATIVE_APPLIED_INSTANCE_EXPIRED, has_expired);
    buf_field_bytes(out, PB_NATIVE_APPLIED_RESPONSE_INSTANCES, buf_slice(&item));
    buf_deinit(&item);
}

/* Appends the suspects that sort before `name`, or all remaining ones if it is NULL. */
static void add_suspects(buf_t *out, const applied_job_t *job, size_t *at, const slice_t *name)
{
    for (; *at < suspects_count(job->suspects); (*at)++) {
        slice_t suspect = slice_str(suspects_name(job->suspects, *at));
        if (name && slice_compare(suspect, *name) > 0) {
            return;
        }
        add_answer(out, suspect, STATE_BEHIND, 0, true);
    }
}

static bool may_be_suspects(const applied_job_t *job)
{
    return suspects_count(job->suspects) || suspects_unknown_through(job->suspects);
}

static void answer(api_t *self, call_t *call, const msg_reports_t *reports)
{
    const applied_job_t *job = call->state;
    buf_t out = {0};
    bool is_applied = job->count > 0 && !may_be_suspects(job);
    size_t next = 0;
    size_t suspect = 0;
    for (size_t i = 0; i < job->count; i++) {
        const scanned_instance_t *instance = &job->instances[i];
        slice_t name = slice(job->names.data + instance->name_at, instance->name_len);
        int64_t reported = instance->follows ? reports->revisions[next++] : 0;
        unsigned state = state_of(job, instance, reported);
        is_applied = is_applied && (state == STATE_APPLIED || state == STATE_GONE);
        add_suspects(&out, job, &suspect, &name);
        add_answer(&out, name, state, reported, false);
    }
    add_suspects(&out, job, &suspect, NULL);
    buf_field_u64(&out, PB_NATIVE_APPLIED_RESPONSE_APPLIED, is_applied);
    buf_field_u64(&out, PB_NATIVE_APPLIED_RESPONSE_COMPACTED,
                  (uint64_t)suspects_unknown_through(job->suspects));
    bytes_t *bytes =
        header_wrap(&self->header, job->header_revision, self->role.term, buf_slice(&out));
    buf_deinit(&out);
    api_answer(self, call, &bytes);
}

/* ---- waiting ---- */

static bool is_complete(const applied_job_t *job, const msg_reports_t *reports)
{
    for (size_t i = 0; i < reports->count; i++) {
        if (reports->revisions[i] != REPORT_ENDED && reports->revisions[i] < job->revision) {
            return false;
        }
    }
    return true;
}

/* Returns true if a lease has ended since the scan, so that its instance may now be a suspect. */
static bool has_ended(const msg_reports_t *reports)
{
    for (size_t i = 0; i < reports->count; i++) {
        if (reports->revisions[i] == REPORT_ENDED) {
            return true;
        }
    }
    return false;
}

/* Returns true if another scan could turn the result into success. Waiting out a compaction is pointless if some live
 * instance never reports. */
static bool is_worth_waiting(const applied_job_t *job)
{
    bool all_follow = job->lease_count == job->count;
    return suspects_count(job->suspects) || (all_follow && suspects_unknown_through(job->suspects));
}

static void rescan(api_t *self, call_t *call)
{
    clear_scan(call->state);
    api_set_timeout(self, call, self->now_us);
    api_read_soon(self, call, false);
}

static void continue_waiting(api_t *self, call_t *call, const msg_reports_t *reports)
{
    const applied_job_t *job = call->state;
    bool is_over = job->revision == 0 || self->now_us >= job->until_us;
    uint64_t rescan_us = job->scanned_us + RESCAN_US;
    if (!is_over && !is_complete(job, reports)) {
        request_reports(self, call, WAIT_MAX_US, false);
    } else if (job->revision == 0 || job->is_last ||
               !(has_ended(reports) || (!is_over && is_worth_waiting(job)))) {
        answer(self, call, reports);
    } else if (is_over || self->now_us >= rescan_us) {
        rescan(self, call);
    } else {
        request_reports(self, call, rescan_us - self->now_us, true);
    }
}

static void on_reports(api_t *self, reports_service_t *service, const msg_reports_t *reports)
{
    service->pending--;
    call_t *call = api_find_request(self, reports->req_id);
    if (!call) {
        return; /* the call has ended */
    }
    api_end_request(self, call);
    api_hold(self, call, API_SHARE_REPORT_WAITS, 0);
    continue_waiting(self, call, reports);
}

static bool on_message(api_t *self, void *state, msg_t *msg)
{
    if (msg->kind != MSG_REPORTS) {
        return false;
    }
    on_reports(self, state, &msg->u.reports);
    return true;
}

const api_service_t api_reports_service = {.state_size = sizeof(reports_service_t),
                                           .message = on_message};
