#include "client/native/workers/client_serve.h"

#include <assert.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/workers/client_meter.h"
#include "client/native/workers/client_serve_callers.h"
#include "client/native/workers/client_serve_streams.h"
#include "base/time/time_units.h"

enum {
    /* This much work may wait for each handler, so that it is not idle during a round trip. */
    BACKLOG_US = 10000,
    /* Beside a job of this length a round trip costs little, so no request waits for one. */
    LONG_JOB_US = 50000,
    SHORTEST_JOB_US = 10, /* shorter jobs count as this long, which bounds the queue */
    INVITE_GAP_US = 2000, /* how long invited callers have before the next ones are invited too */
    UPLOAD_BYTES_PER_US = 50, /* how fast an invited caller is assumed to send */
    /* A last attempt may kill the worker, so the requests behind it get this long to be handed back. */
    LAST_DELAY_US = 20000,
};

/* ---- capacity ---- */

/* Updates a moving average in which a rare slow job has little weight. */
static void measure(client_serve_t *self, uint64_t duration_us)
{
    double typical_us = self->typical_us;
    double us = duration_us > SHORTEST_JOB_US ? (double)duration_us : SHORTEST_JOB_US;
    double capped_us = us < 4 * typical_us ? us : 4 * typical_us;
    typical_us = typical_us > 0 ? typical_us + (capped_us - typical_us) / 8 : us;
    int each = typical_us < BACKLOG_US ? (int)(BACKLOG_US / typical_us) : 1;
    self->backlog = typical_us < LONG_JOB_US ? self->cfg.concurrency * each : 0;
    self->typical_us = typical_us;
}

/* Returns how many more requests the worker can start soon, which may be negative. An invited request gets an extra
 * place, or else a distant caller would always lose its turn to a near one. */
static int free_places(const client_serve_t *self, bool is_invited, uint64_t now_us)
{
    if (self->is_closed || now_us >= self->stall_us) {
        return 0;
    }
    int backlog = self->retries > 0 ? 0 : self->backlog + is_invited;
    return self->cfg.concurrency + backlog - self->running - self->waiting;
}

static uint16_t window_of(const client_serve_caller_t *caller, int places)
{
    return (uint16_t)(caller->held + places < UINT16_MAX ? caller->held + places : UINT16_MAX);
}

/* Returns how long to wait for an invited request, since inviting more callers would waste their uploads. The caller
 * may have nothing left to send, so the wait is short beside a job, and all waits last one job at most. */
static uint64_t invite_gap_us(const client_serve_t *self, size_t bytes, uint64_t now_us)
{
    uint64_t typical_us = (uint64_t)self->typical_us;
    uint64_t idle_us = now_us - self->finished_us;
    /* After the first invitation, a second invited request still gets the extra place. */
    if (idle_us == 0 || idle_us >= typical_us) {
        return INVITE_GAP_US;
    }
    uint64_t gap_us =
        earlier(bytes / UPLOAD_BYTES_PER_US, earlier(typical_us / 4, typical_us - idle_us));
    return gap_us > INVITE_GAP_US ? gap_us : INVITE_GAP_US;
}

/* Shares the free places among the pools that have waited longest. Returns the window of `replying_to`, if any. */
static uint16_t invite(client_serve_t *self, const client_serve_caller_t *replying_to,
                       uint64_t now_us)
{
    int places = free_places(self, false, now_us);
    int count = places < self->blocked ? places : self->blocked;
    uint16_t found = 0;
    client_serve_caller_t *next = TAILQ_FIRST(&self->wait_list);
    for (int i = 0; i < count; i++) {
        client_serve_caller_t *caller = next;
        assert(caller);
        next = TAILQ_NEXT(caller, link);
        client_serve_unblock(self, caller);
        self->invite_us = now_us + invite_gap_us(self, caller->bytes, now_us);
        uint16_t window = window_of(caller, places / count);
        if (caller == replying_to) {
            found = window;
            continue;
        }
        client_serve_send_envelope(
            self, caller, (client_pool_header_t){.status = CLIENT_POOL_READY, .window = window});
        self->cfg.send(self->cfg.arg, slice_str(""), false);
        client_serve_free_if_unused(self, caller);
    }
    return found;
}

/* Returns the window for a pool that has just been answered. */
static uint16_t offer(client_serve_t *self, client_serve_caller_t *caller, uint64_t now_us)
{
    int places = free_places(self, false, now_us);
    if (self->blocked == 0 && places > 0) {
        return window_of(caller, places);
    }
    client_serve_block(self, caller);
    return invite(self, caller, now_us);
}

static void note_size(const client_serve_job_t *job)
{
    job->caller->bytes = 0;
    for (size_t i = job->body_at; i < job->frames_n; i++) {
        job->caller->bytes += job->frames[i].len;
    }
}

/* ---- the queue ---- */

static void release_place(client_serve_t *self, client_serve_job_t *job)
{
    TAILQ_REMOVE(&job->caller->jobs, job, caller_link);
    self->retries -= job->is_retry;
    job->caller->held--;
}

/* Answers and frees a job that holds no place. */
static void refuse(client_serve_t *self, client_serve_job_t *job, client_pool_status_t status,
                   uint8_t code, const char *why)
{
    client_stats_add(self->cfg.stats, QUORAL_STAT_REFUSALS, 1);
    client_serve_send_envelope(
        self, job->caller, (client_pool_header_t){.status = status, .code = code, .id = job->id});
    self->cfg.send(self->cfg.arg, slice_str(why), false);
    client_serve_free_if_unused(self, job->caller);
    self->cfg.free_job(job);
}

static bool rejects(const client_serve_t *self, const client_serve_job_t *job)
{
    return job->is_fallback ? self->is_closed : self->is_draining;
}

static void hand_back(client_serve_t *self, client_serve_job_t *job)
{
    if (rejects(self, job)) {
        refuse(self, job, CLIENT_POOL_REJECTED, self->is_closed ? 0 : CLIENT_POOL_FALLBACK,
               "it is draining");
    } else {
        self->has_turned_away = true;
        note_size(job);
        client_serve_block(self, job->caller);
        refuse(self, job, CLIENT_POOL_BUSY, 0, "");
    }
}

static bool is_denied(const client_serve_t *self, const client_serve_job_t *job)
{
    return self->cfg.may_call && !self->cfg.may_call(self->cfg.arg, job);
}

static void deny(client_serve_t *self, client_serve_job_t *job)
{
    if (job->caller) {
        client_serve_unblock(self, job->caller);
        refuse(self, job, CLIENT_POOL_REJECTED, QUORAL_PERMISSION_DENIED, "permission denied");
    } else { /* a plain caller would take a message for a result */
        client_stats_add(self->cfg.stats, QUORAL_STAT_REFUSALS, 1);
        self->cfg.free_job(job);
    }
}

static void hand_back_queue(client_serve_t *self)
{
    if (self->waiting == 0) {
        return;
    }
    client_serve_job_t *next = STAILQ_FIRST(&self->queue);
    STAILQ_INIT(&self->queue);
    self->waiting = 0;
    while (next) {
        client_serve_job_t *job = next;
        next = STAILQ_NEXT(job, link);
        if (job->caller) {
            release_place(self, job);
            hand_back(self, job);
        } else {
            STAILQ_INSERT_TAIL(&self->queue, job, link);
        }
    }
}

static void admit(client_serve_t *self, client_serve_job_t *job, const client_pool_header_t *header,
                  uint64_t now_us)
{
    uint64_t remaining_us = (uint64_t)header->remaining_ms * US_PER_MS;
    bool is_invited =
        header->flags & CLIENT_POOL_INVITED && (double)remaining_us > 2 * self->typical_us;
    job->id = header->id;
    job->extension = header->extension;
    job->needs_http = header->needs_http;
    job->is_retry = header->flags & CLIENT_POOL_RETRY;
    job->is_idempotent = header->flags & CLIENT_POOL_IDEMPOTENT;
    job->is_fallback = header->flags & CLIENT_POOL_FALLBACK;
    job->ends_with_connection = header->flags & CLIENT_POOL_CANCELS;
    job->takes_pieces = header->flags & CLIENT_POOL_STREAM;
    job->timeout_ms = header->remaining_ms;
    if (header->flags & CLIENT_POOL_LAST) {
        job->delay_us = (uint32_t)earlier(LAST_DELAY_US, remaining_us / 10);
    }
    if (header->remaining_ms != CLIENT_POOL_NO_DEADLINE) {
        job->deadline_us = job->moved_us + remaining_us;
    }
    client_stats_add(self->cfg.stats, QUORAL_STAT_RETRIES, job->is_retry);
    if (!slice_equal(header->service, slice_str(self->cfg.service)) &&
        !self->cfg.is_alias(self->cfg.arg, header->service)) {
        char *why = xasprintf("it serves %s", self->cfg.service);
        refuse(self, job, CLIENT_POOL_REJECTED, 0, why);
        free(why);
    } else if (is_denied(self, job)) {
        deny(self, job);
    } else if (job->needs_http && !self->cfg.serves_http) {
        refuse(self, job, CLIENT_POOL_REJECTED, 0, "it does not run with --proxy");
    } else if (rejects(self, job) || free_places(self, is_invited, now_us) <= 0) {
        hand_back(self, job);
    } else {
        STAILQ_INSERT_TAIL(&self->queue, job, link);
        self->waiting++;
        self->retries += job->is_retry;
        TAILQ_INSERT_TAIL(&job->caller->jobs, job, caller_link);
        if (++job->caller->held >= header->window) {
            note_size(job);
            client_serve_block(self, job->caller);
        }
    }
}

/* The question needs no handler and no place, so a full or draining worker answers it too. */
static void report(client_serve_t *self, client_serve_job_t *job, uint32_t id)
{
    job->id = id;
    job->caller = client_serve_add_caller(self, job->frames[0]);
    if (is_denied(self, job)) {
        deny(self, job);
        return;
    }
    buf_t body = {0};
    self->cfg.write_report(self->cfg.arg, &body);
    client_serve_send_envelope(
        self, job->caller, (client_pool_header_t){.status = CLIENT_POOL_OK, .window = 1, .id = id});
    self->cfg.send(self->cfg.arg, buf_slice(&body), false);
    buf_deinit(&body);
    client_serve_free_if_unused(self, job->caller);
    self->cfg.free_job(job);
}

/* ---- controls ---- */

static void drop_queued(client_serve_t *self, client_serve_job_t *job)
{
    STAILQ_REMOVE(&self->queue, job, client_serve_job, link);
    self->waiting--;
    release_place(self, job);
    self->cfg.free_job(job);
}

static void cancel(client_serve_t *self, client_serve_job_t *job, uint64_t now_us)
{
    if (job->is_started) {
        client_serve_streams_stop(self, job, QUORAL_CANCELLED, now_us);
        return;
    }
    client_serve_caller_t *caller = job->caller;
    client_pool_header_t header = {.status = CLIENT_POOL_BUSY, .id = job->id};
    drop_queued(self, job);
    header.window = offer(self, caller, now_us);
    client_serve_send_envelope(self, caller, header);
    self->cfg.send(self->cfg.arg, slice_str(""), false);
}

static void disconnect(client_serve_t *self, client_serve_caller_t *caller, uint64_t now_us)
{
    client_serve_unblock(self, caller);
    for (client_serve_job_t *job = TAILQ_FIRST(&caller->jobs), *next = NULL; job; job = next) {
        next = TAILQ_NEXT(job, caller_link);
        job->is_disconnected = true;
        if (job->ends_with_connection && !job->is_started) {
            drop_queued(self, job);
        } else if (job->ends_with_connection || job->has_begun) {
            client_serve_streams_stop(self, job, QUORAL_CANCELLED, now_us);
        }
    }
}

/* The pool has a large request. It waits for its turn like any other, so that only one uploads for each place. */
static void tell_window(client_serve_t *self, client_serve_caller_t *caller, uint64_t now_us)
{
    client_serve_block(self, caller);
    uint16_t window = now_us >= self->invite_us ? invite(self, caller, now_us) : 0;
    self->has_turned_away |= window == 0;
    client_serve_send_envelope(
        self, caller, (client_pool_header_t){.status = CLIENT_POOL_READY, .window = window});
    self->cfg.send(self->cfg.arg, slice_str(""), false);
}

static void obey(client_serve_t *self, client_serve_caller_t *caller,
                 const client_pool_header_t *control, uint64_t now_us)
{
    client_serve_job_t *job = TAILQ_FIRST(&caller->jobs);
    while (job && job->id != control->id) {
        job = TAILQ_NEXT(job, caller_link);
    }
    if (control->status == CLIENT_POOL_READY) {
        tell_window(self, caller, now_us);
    } else if (job && control->status == CLIENT_POOL_CANCEL) {
        cancel(self, job, now_us);
    } else if (job) {
        client_serve_streams_credit(self, job, control, now_us);
    }
}

/* Takes a message that is no request. Unless it is a control or the end of a connection, a REP socket would discard it
 * too. */
static void take_other(client_serve_t *self, const client_serve_job_t *message, uint64_t now_us)
{
    client_pool_header_t control;
    bool is_control =
        message->frames_n == 2 && client_pool_header_read_control(message->frames[1], &control);
    if (!is_control && message->frames_n != 1) {
        return;
    }
    client_serve_caller_t *caller = client_serve_add_caller(self, message->frames[0]);
    if (is_control) {
        obey(self, caller, &control, now_us);
    } else {
        disconnect(self, caller, now_us);
    }
    client_serve_free_if_unused(self, caller);
}

/* ---- events ---- */

void client_serve_receive(client_serve_t *self, client_serve_job_t **job_p, uint64_t arrived_us,
                          uint64_t now_us)
{
    client_serve_job_t *job = *job_p;
    *job_p = NULL;
    size_t end = 0;
    while (end < job->frames_n && job->frames[end].len > 0) {
        end++;
    }
    if (end + 1 >= job->frames_n) {
        take_other(self, job, now_us);
        self->cfg.free_job(job);
        return;
    }
    job->body_at = end + 1;
    job->moved_us = arrived_us;
    job->deadline_us = DEADLINE_NONE;
    job->timeout_ms = CLIENT_POOL_NO_DEADLINE;
    job->credit = CLIENT_POOL_FIRST_CREDIT;
    client_pool_header_t header;
    /* More routing frames mean a proxy. The pool would take this worker's name, window and drain for the proxy's. */
    bool has_header = end == 2 && client_pool_header_read_request(job->frames[1], &header);
    if (has_header && slice_equal(header.service, slice_str(CLIENT_POOL_STATS_SERVICE))) {
        report(self, job, header.id);
        return;
    }
    client_stats_add(self->cfg.stats, QUORAL_STAT_REQUESTS, 1);
    if (has_header) {
        job->caller = client_serve_add_caller(self, job->frames[0]);
        admit(self, job, &header, now_us);
    } else if (is_denied(self, job)) {
        deny(self, job);
    } else {
        STAILQ_INSERT_TAIL(&self->queue, job, link);
    }
}

client_serve_job_t *client_serve_start(client_serve_t *self, uint64_t now_us)
{
    while (!STAILQ_EMPTY(&self->queue) && self->running < self->cfg.concurrency) {
        client_serve_job_t *job = STAILQ_FIRST(&self->queue);
        STAILQ_REMOVE_HEAD(&self->queue, link);
        self->waiting -= job->caller != NULL;
        /* The job may have arrived later than assumed, so its pool decides whether it has timed out. */
        if (job->caller && now_us >= job->deadline_us) {
            release_place(self, job);
            hand_back(self, job);
            continue;
        }
        if (is_denied(self, job)) {
            if (job->caller) {
                release_place(self, job);
            }
            deny(self, job);
            continue;
        }
        if (++self->running == self->cfg.concurrency) {
            uint64_t slow_us = (uint64_t)(2 * self->typical_us);
            self->stall_us =
                now_us +
                (slow_us > CLIENT_SERVE_STALL_MIN_US ? slow_us : CLIENT_SERVE_STALL_MIN_US);
        }
        client_stats_add(self->cfg.stats, QUORAL_STAT_QUEUE_US, now_us - job->moved_us);
        job->moved_us = now_us;
        job->is_started = true;
        return job;
    }
    return NULL;
}

static void reply_to_pool(client_serve_t *self, const client_serve_job_t *job,
                          const client_serve_outcome_t *outcome, uint64_t now_us)
{
    client_serve_caller_t *caller = job->caller;
    client_pool_header_t header = {.status = outcome->code ? CLIENT_POOL_FAILED : CLIENT_POOL_OK,
                                   .code = (uint8_t)outcome->code,
                                   .id = job->id,
                                   .extension = outcome->extension};
    client_serve_unblock(self, caller);
    if (outcome->is_handed_back) {
        client_stats_add(self->cfg.stats, QUORAL_STAT_REFUSALS, 1);
        header = (client_pool_header_t){.status = CLIENT_POOL_REJECTED, .id = job->id};
    } else if (!job->is_disconnected) { /* or it would take an invitation from another pool */
        note_size(job);
        header.window = offer(self, caller, now_us);
    }
    client_serve_send_envelope(self, caller, header);
    if (outcome->text) {
        self->cfg.send(self->cfg.arg, slice_str(outcome->text), false);
    }
}

/* A job that was told to stop says nothing about the worker, unless it has hung. */
static void judge(const client_serve_job_t *job, client_serve_outcome_t *outcome, uint64_t now_us)
{
    bool is_overdue = job->is_hung || client_meter_is_overdue(
                                          &(client_meter_job_t){.started_us = job->moved_us,
                                                                .restarted_us = job->restarted_us,
                                                                .deadline_us = job->deadline_us},
                                          now_us);
    outcome->is_canceled = job->stopped != QUORAL_OK && !is_overdue;
    outcome->has_data = job->has_data;
    outcome->is_fault =
        is_overdue || (!outcome->is_canceled && client_pool_code_is_fault(outcome->counts_as));
}

bool client_serve_finish(client_serve_t *self, client_serve_job_t **job_p,
                         client_serve_outcome_t *outcome, uint64_t now_us)
{
    client_serve_job_t *job = *job_p;
    *job_p = NULL;
    assert(self->running > 0);
    self->running--;
    self->stall_us = DEADLINE_NONE;
    self->finished_us = now_us;
    self->has_turned_away = false;
    measure(self, now_us - job->moved_us);
    client_serve_streams_finish(self, job, outcome, now_us);
    judge(job, outcome, now_us);
    client_stats_add(self->cfg.stats, QUORAL_STAT_ERRORS,
                     outcome->counts_as != QUORAL_OK && !outcome->is_canceled);
    bool has_reply = job->caller ? !outcome->text : outcome->code == QUORAL_OK;
    if (job->caller) {
        release_place(self, job);
        if (!job->is_answered) {
            reply_to_pool(self, job, outcome, now_us);
        }
        client_serve_free_if_unused(self, job->caller);
    } else {
        invite(self, NULL, now_us);
        client_serve_send_frames(self, job->frames, has_reply ? job->body_at : 0);
    }
    self->cfg.free_job(job);
    return has_reply;
}

bool client_serve_probe_demand(client_serve_t *self, uint64_t now_us)
{
    if (self->running < self->cfg.concurrency) {
        return false;
    }
    if (self->has_turned_away || !STAILQ_EMPTY(&self->queue)) {
        return true;
    }
    self->stall_us = earlier(self->stall_us, now_us);
    const client_serve_caller_t *caller = NULL;
    TAILQ_FOREACH (caller, &self->wait_list, link) {
        if (caller->held > 0) {
            client_serve_send_envelope(self, caller,
                                       (client_pool_header_t){.status = CLIENT_POOL_READY,
                                                              .window = window_of(caller, 1)});
            self->cfg.send(self->cfg.arg, slice_str(""), false);
        }
    }
    return false;
}

void client_serve_drain(client_serve_t *self, bool is_closed)
{
    if (is_closed || !self->is_draining) {
        self->is_draining = true;
        self->is_closed = is_closed;
        hand_back_queue(self);
    }
}

uint64_t client_serve_step(client_serve_t *self, uint64_t now_us)
{
    uint64_t due_us = client_serve_streams_step(self, now_us);
    if (now_us >= self->stall_us) {
        hand_back_queue(self);
    }
    if (self->blocked > 0 && now_us >= self->invite_us) {
        invite(self, NULL, now_us);
    }
    bool can_invite = self->blocked > 0 && free_places(self, false, now_us) > 0;
    due_us = earlier(due_us, self->waiting > 0 ? self->stall_us : DEADLINE_NONE);
    return earlier(due_us, can_invite ? self->invite_us : DEADLINE_NONE);
}

/* ---- life cycle ---- */

void client_serve_init(client_serve_t *self, const client_serve_cfg_t *cfg)
{
    *self = (client_serve_t){.cfg = *cfg, .stall_us = DEADLINE_NONE, .drain_us = DEADLINE_NONE};
    TAILQ_INIT(&self->streams);
    STAILQ_INIT(&self->queue);
    TAILQ_INIT(&self->wait_list);
}

void client_serve_deinit(client_serve_t *self)
{
    assert(self->running == 0);
    while (!STAILQ_EMPTY(&self->queue)) {
        client_serve_job_t *job = STAILQ_FIRST(&self->queue);
        STAILQ_REMOVE_HEAD(&self->queue, link);
        self->cfg.free_job(job);
    }
    size_t cursor = 0;
    void *caller = NULL;
    while ((caller = table_each(&self->callers, &cursor))) {
        free(caller);
    }
    table_deinit(&self->callers);
}
