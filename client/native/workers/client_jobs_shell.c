#include "client/native/workers/client_jobs_shell.h"

#include <errno.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "client/native/client_thread_shell.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/workers/client_drain_shell.h"
#include "client/native/workers/quoral_worker_shell.h"

enum {
    QUIET_US = CLIENT_WORKER_QUIET_MS * 1000,
    LOGGED_TEXT_BYTES = 200,
    DELIVERY_CHECK_US = 5000,
    /* Output is held back for jobs that usually take less than this, which is about what a write costs both sides. */
    QUICK_JOB_US = 20,
    /* It is held for this long, so that the caller works on one batch while the worker makes the next. */
    BATCH_US = 50,
};

struct client_jobs {
    quoral_client_t *client;
    quoral_service_options_t service; /* the application's, with a copy of the name */
    char *name;
    client_jobs_heads_t heads;
    _Atomic quoral_service_state_t state;
    atomic_bool is_lost;

    client_serve_port_t port;
    client_serve_t core;
    client_monitor_t *monitor;
    quoral_worker_t *worker;
    client_drain_t drain;
    client_caller_t caller;               /* the one that may_call found last */
    STAILQ_HEAD(, quoral_answer) delayed; /* started, and not taken yet */
    TAILQ_HEAD(, quoral_answer) changed;
    bool has_new_changes;
    bool is_muted;       /* the current reply is discarded */
    uint64_t started_us; /* when the last job started */
    uint64_t held_us;    /* since when output is held back */
    uint64_t lost_us;    /* when `is_lost` was first seen */
    uint64_t end_us;     /* when to check the last replies next */
    int error;           /* an errno value once the socket has failed */
    bool is_stopping;    /* no further job starts */
    bool has_ended;
};

/* ---- other threads ---- */

void client_jobs_wake(client_jobs_t *self)
{
    client_signal(self->port.wake_fd);
}

void client_jobs_lose(client_jobs_t *self)
{
    self->is_lost = true;
    client_jobs_wake(self);
}

static bool is_ready(void *arg)
{
    const client_jobs_t *self = arg;
    return self->service.is_ready(self->service.arg);
}

static void on_state(void *arg, quoral_service_t *service, quoral_service_state_t state)
{
    client_jobs_t *self = arg;
    self->state = state;
    client_jobs_wake(self);
    if (self->service.on_state) {
        self->service.on_state(self->service.arg, service, state);
    }
}

/* ---- for the core ---- */

static void send_frame(void *arg, slice_t frame, bool has_more)
{
    client_jobs_t *self = arg;
    if (!self->is_muted) {
        client_router_send(&self->port.router, (client_block_t){.bytes = frame}, has_more);
    }
}

static bool may_call(void *arg, const client_serve_job_t *job)
{
    client_jobs_t *self = arg;
    const client_request_t *request = (const client_request_t *)job;
    return client_guard_find(self->port.guard, request->peer->key, &self->caller);
}

/* A secured worker has no aliases, because another service would have other callers. */
static bool is_alias(void *arg, slice_t service)
{
    const client_jobs_t *self = arg;
    return !self->port.guard && client_service_has_name(client_jobs_service(self), service);
}

static void write_report(void *arg, buf_t *out)
{
    const client_jobs_t *self = arg;
    client_monitor_write_report(self->monitor, out);
}

static void follow_deadline(const client_jobs_t *self, quoral_answer_t *job)
{
    const client_serve_job_t *state = &job->request->job;
    client_monitor_set_deadline(self->monitor, &job->timing, state->restarted_us,
                                state->deadline_us);
    client_answer_publish(job);
}

static void on_change(void *arg, client_serve_job_t *changed)
{
    client_jobs_t *self = arg;
    quoral_answer_t *job = ((client_request_t *)changed)->answer;
    follow_deadline(self, job);
    if (job->is_taken && !job->has_changed) {
        job->has_changed = self->has_new_changes = true;
        TAILQ_INSERT_TAIL(&self->changed, job, change_link);
    }
}

/* ---- draining ---- */

static void drain(client_jobs_t *self, bool is_closed)
{
    if (!self->core.is_draining) {
        client_serve_drain_streams(&self->core,
                                   client_service_drain_window_us(client_jobs_service(self)),
                                   client_now_us());
    }
    client_serve_drain(&self->core, is_closed);
}

static void stop(client_jobs_t *self)
{
    self->is_stopping = true;
    drain(self, true);
}

static void follow_state(client_jobs_t *self)
{
    quoral_service_state_t state = self->state;
    if (state >= QUORAL_SERVICE_DRAINING || self->is_lost) {
        bool is_closed = state > QUORAL_SERVICE_DRAINING || self->is_lost || self->is_stopping;
        drain(self, is_closed);
    }
    if (client_guard_failure(self->port.guard)) {
        stop(self);
    }
}

/* Pools send until they learn of the deregistration, and then disconnect. If the socket closed before, they could not
 * tell that those requests never ran. The wait does not depend on the cluster: a pool that is sending soon has a
 * rejection, which stops it too, and the caller of a job that has failed waits for the socket to close. */
static uint64_t check_lost(client_jobs_t *self, uint64_t now_us)
{
    self->lost_us = earlier(self->lost_us, now_us);
    if (now_us >= self->lost_us + QUIET_US || !client_serve_port_has_callers(&self->port)) {
        stop(self);
    }
    return self->lost_us + QUIET_US;
}

/* Returns when to check again. */
static uint64_t check_drain(client_jobs_t *self, uint64_t now_us)
{
    uint64_t due_us = self->is_lost ? check_lost(self, now_us) : DEADLINE_NONE;
    if (!self->is_stopping &&
        !client_drain_step(&self->drain, self->state, self->started_us, now_us)) {
        stop(self);
    }
    return self->is_stopping ? DEADLINE_NONE : earlier(due_us, client_drain_deadline(&self->drain));
}

static uint64_t check_end(client_jobs_t *self, uint64_t now_us)
{
    if (!self->is_stopping || self->core.running > 0) {
        return DEADLINE_NONE;
    }
    if (now_us >= self->end_us) {
        self->end_us = now_us + DELIVERY_CHECK_US;
        self->has_ended = !client_serve_port_is_delivering(&self->port, 0, now_us);
    }
    if (self->has_ended) {
        client_serve_port_close(&self->port);
    }
    return self->end_us;
}

/* ---- input ---- */

static void read_input(client_jobs_t *self, pthread_mutex_t *lock)
{
    bool is_woken = client_serve_port_read(&self->port, lock);
    if (self->has_ended) {
        return;
    }
    if (is_woken && self->state == QUORAL_SERVICE_PENDING && !client_worker_widen(self->worker)) {
        self->error = errno;
        stop(self);
    }
    follow_state(self);
    /* The sockets are never unwatched for more than a few milliseconds, so the requests have just arrived. */
    uint64_t now_us = client_now_us();
    client_serve_job_t *job = NULL;
    while ((job = client_router_receive(&self->port.router))) {
        client_serve_receive(&self->core, &job, now_us, now_us);
    }
    (void)check_drain(self, now_us);
}

void client_jobs_read(client_jobs_t *self)
{
    read_input(self, NULL);
}

void client_jobs_wait(client_jobs_t *self, pthread_mutex_t *lock)
{
    read_input(self, lock);
}

/* ---- jobs ---- */

static uint64_t delayed_until(const client_jobs_t *self)
{
    const quoral_answer_t *job = STAILQ_FIRST(&self->delayed);
    return job ? job->timing.started_us + job->request->job.delay_us : DEADLINE_NONE;
}

bool client_jobs_can_take(const client_jobs_t *self)
{
    return (!STAILQ_EMPTY(&self->delayed) && client_now_us() >= delayed_until(self)) ||
           (!self->is_stopping && !STAILQ_EMPTY(&self->core.queue) &&
            self->core.running < self->core.cfg.concurrency);
}

static quoral_answer_t *begin(client_jobs_t *self, client_serve_job_t *started)
{
    if (self->heads == CLIENT_JOBS_NO_HEADS) {
        started->extension = slice(NULL, 0);
    }
    quoral_answer_t *job = client_answer_new((client_request_t *)started);
    job->caller = self->caller;
    self->started_us = started->moved_us;
    client_monitor_start(self->monitor, &job->timing);
    return job;
}

quoral_answer_t *client_jobs_take(client_jobs_t *self)
{
    follow_state(self);
    while (client_jobs_can_take(self)) {
        uint64_t now_us = client_now_us();
        quoral_answer_t *job = STAILQ_FIRST(&self->delayed);
        if (now_us >= delayed_until(self)) {
            STAILQ_REMOVE_HEAD(&self->delayed, next);
            job->is_taken = client_answer_stopped(job) == QUORAL_OK;
            if (job->is_taken) {
                return job;
            }
            quoral_answer_fail(job, QUORAL_CANCELLED, "quoral: it was canceled before it ran");
            client_jobs_finish(self, &job);
            continue;
        }
        (void)check_drain(self, now_us); /* callers may keep the queue from ever emptying */
        client_serve_job_t *started =
            self->is_stopping ? NULL : client_serve_start(&self->core, now_us);
        if (!started) {
            break;
        }
        job = begin(self, started);
        if (job->code != QUORAL_OK) {
            client_jobs_finish(self, &job);
        } else if (started->delay_us > 0) {
            STAILQ_INSERT_TAIL(&self->delayed, job, next);
        } else {
            job->is_taken = true;
            return job;
        }
    }
    return NULL;
}

static void forget_change(client_jobs_t *self, quoral_answer_t *job)
{
    if (job && job->has_changed) {
        job->has_changed = false;
        TAILQ_REMOVE(&self->changed, job, change_link);
    }
}

quoral_answer_t *client_jobs_next_changed(client_jobs_t *self)
{
    quoral_answer_t *job = TAILQ_FIRST(&self->changed);
    forget_change(self, job);
    return job;
}

bool client_jobs_send(client_jobs_t *self, quoral_answer_t *job, void *block, slice_t piece)
{
    if (piece.len > LIMIT_POOL_BYTES) {
        quoral_answer_fail(job, QUORAL_RESOURCE_EXHAUSTED,
                           "quoral: a piece of the handler's reply is larger than 64 MiB");
    }
    client_serve_job_t *request = &job->request->job;
    request->is_late |= job->has_run_out;
    self->port.router.is_piece = true;
    bool is_sent = job->code == QUORAL_OK &&
                   client_serve_send_piece(&self->core, request, piece.len,
                                           buf_slice(&job->extension), client_now_us());
    if (is_sent) {
        client_router_send(&self->port.router, (client_block_t){block, piece}, false);
        buf_clear(&job->extension);
        follow_deadline(self, job);
    } else {
        free(block);
    }
    self->port.router.is_piece = false;
    return is_sent;
}

static void count(client_jobs_t *self, quoral_answer_t *job, const client_serve_outcome_t *outcome,
                  uint64_t now_us)
{
    client_meter_end_t end = {.has_failed =
                                  outcome->counts_as != QUORAL_OK && !outcome->is_canceled,
                              .is_fault = outcome->is_fault,
                              .is_canceled = outcome->is_canceled};
    client_monitor_finish(self->monitor, &job->timing, end, now_us);
    if (!end.is_canceled) {
        client_worker_note_result(self->worker, end.is_fault ? QUORAL_UNKNOWN : outcome->counts_as,
                                  now_us);
    } else if (outcome->has_data) {
        client_worker_note_stream(self->worker, now_us);
    }
}

void client_jobs_finish(client_jobs_t *self, quoral_answer_t **job_p)
{
    quoral_answer_t *job = *job_p;
    client_serve_outcome_t outcome = client_answer_complete(job);
    uint64_t now_us = client_now_us();
    forget_change(self, job);
    self->is_muted = job->code != QUORAL_OK && !job->is_handed_back && self->is_lost;
    client_serve_job_t *request = &job->request->job;
    bool is_for_pool = client_answer_is_for_pool(job);
    request->is_late |= job->has_run_out;
    bool has_reply = client_serve_finish(&self->core, &request, &outcome, now_us);
    count(self, job, &outcome, now_us);
    if (self->is_muted) {
        self->is_muted = false;
    } else if (has_reply) {
        for (size_t i = 0; i < job->frames_n; i++) {
            client_router_send(&self->port.router, job->frames[i], i + 1 < job->frames_n);
        }
        job->frames_n = 0;
    } else if (!is_for_pool) {
        slice_t text = outcome.text ? slice_str(outcome.text) : job->frames[0].bytes;
        client_borrowed_log(
            self->client, "the handler of %s failed, so its plain caller gets no reply: %.*s",
            self->name, (int)earlier(text.len, LOGGED_TEXT_BYTES), (const char *)text.data);
    }
    client_answer_destroy(job_p);
}

void client_jobs_count_overdue(client_jobs_t *self)
{
    client_monitor_count_fault(self->monitor);
    client_worker_note_result(self->worker, QUORAL_UNKNOWN, client_now_us());
}

bool client_jobs_has_waiting(client_jobs_t *self)
{
    return client_serve_probe_demand(&self->core, client_now_us());
}

/* ---- output ---- */

/* A retry may be what has crashed its last worker, and would take the other replies with it. */
static bool holds_output(client_jobs_t *self, const quoral_answer_t *next, uint64_t now_us)
{
    if (!next || next->request->job.is_retry || self->core.typical_us == 0 ||
        self->core.typical_us >= QUICK_JOB_US || !client_serve_port_has_output(&self->port)) {
        return false;
    }
    self->held_us = earlier(self->held_us, now_us);
    return now_us < self->held_us + BATCH_US;
}

uint64_t client_jobs_flush_before(client_jobs_t *self, const quoral_answer_t *next)
{
    if (self->has_ended) {
        return DEADLINE_NONE;
    }
    uint64_t now_us = client_now_us();
    self->has_new_changes = false;
    follow_state(self);
    uint64_t due_us = client_serve_port_step(&self->port, now_us);
    uint64_t read_us = client_serve_port_read_deadline(&self->port, now_us);
    if (read_us <= now_us) {
        client_jobs_read(self);
        now_us = client_now_us();
    }
    due_us = earlier(earlier(due_us, read_us), check_drain(self, now_us));
    due_us = earlier(due_us, client_serve_step(&self->core, now_us));
    if (holds_output(self, next, now_us)) {
        due_us = earlier(due_us, self->held_us + CLIENT_SERVE_STALL_MIN_US);
    } else if (client_serve_port_has_output(&self->port)) {
        self->held_us = DEADLINE_NONE;
        due_us = client_serve_port_write(&self->port) ? now_us : due_us;
        if (next) { /* or the write would make it a slow job */
            next->request->job.moved_us = client_now_us();
        }
    }
    due_us = self->has_new_changes ? now_us : due_us;
    return earlier(earlier(due_us, delayed_until(self)), check_end(self, now_us));
}

uint64_t client_jobs_flush(client_jobs_t *self)
{
    return client_jobs_flush_before(self, NULL);
}

/* ---- life cycle ---- */

quoral_service_t *client_jobs_service(const client_jobs_t *self)
{
    return quoral_worker_service(self->worker);
}

bool client_jobs_is_secured(const client_jobs_t *self)
{
    return self->port.guard != NULL;
}

int client_jobs_fd(const client_jobs_t *self)
{
    return zmtp_sockets_fd(self->port.sockets);
}

bool client_jobs_has_ended(const client_jobs_t *self)
{
    return self->has_ended;
}

bool client_jobs_read_options(quoral_client_t *client, const quoral_worker_options_t *given,
                              quoral_worker_options_t *out)
{
    if (!client_read_options(given, out, sizeof *out, "quoral_worker_options_t")) {
        return false;
    }
    if (out->concurrency > LIMIT_WORKER_CONCURRENCY) {
        return client_refuse("concurrency must be at most %d", LIMIT_WORKER_CONCURRENCY);
    }
    out->size = sizeof *out;
    out->concurrency += out->concurrency == 0;
    /* Only a credentials file proves that the cluster runs with --secret. Other keys may be the operator's own. */
    if (!client_check(client) || !client_guard_read_variable(&out->secure, out->secret_key != NULL,
                                                             client->rotation.path != NULL)) {
        return false;
    }
    if (out->secure && out->secret_key) {
        return client_refuse("secure cannot be combined with secret_key");
    }
    return !out->secure || client_guard_has_credentials(client);
}

static bool register_worker(client_jobs_t *self, quoral_worker_options_t options)
{
    quoral_client_t *client = self->client;
    /* With a credentials file, the user has asked for an open worker. */
    if (!options.secure && client->has_keys && !client->rotation.path) {
        client_borrowed_log(client,
                            "the worker of %s accepts any caller; to secure it, use a "
                            "credentials file instead of CURVE keys",
                            self->name);
    }
    char curve_key[CURVE_KEY_TEXT + 1];
    curve_key_encode(self->port.keys.public_key, curve_key);
    client_worker_traits_t traits = {.curve_key = options.secure ? curve_key : NULL,
                                     .is_open = !options.secure && client->has_keys,
                                     .reads_headers = self->heads == CLIENT_JOBS_READS_HEADERS,
                                     .serves_http = self->core.cfg.serves_http,
                                     .monitor = self->monitor,
                                     .may_confine = !options.secure,
                                     .widen_fd = self->port.wake_fd};
    quoral_service_options_t service = self->service;
    service.is_ready = service.is_ready ? is_ready : NULL;
    service.on_state = on_state;
    service.arg = self;
    options.size = offsetof(quoral_worker_options_t, concurrency); /* the rest is handled here */
    client_bindable_t target = client_serve_port_bindable(&self->port);
    self->worker = client_worker_new(client, &target, &service, &options, &traits);
    client_drain_init(&self->drain,
                      &(client_drain_cfg_t){client, self->worker, &self->core, &self->port});
    return self->worker != NULL;
}

client_jobs_t *client_jobs_new(quoral_client_t *client, const quoral_service_options_t *service,
                               const quoral_worker_options_t *options, client_jobs_heads_t heads)
{
    quoral_worker_options_t known;
    if (!client_jobs_read_options(client, options, &known)) {
        return NULL;
    }
    client_jobs_t *self = xmalloc(sizeof *self);
    *self = (client_jobs_t){.client = client,
                            .service = *service,
                            .name = xstrdup(service->name ? service->name : ""),
                            .heads = heads,
                            .held_us = DEADLINE_NONE,
                            .lost_us = DEADLINE_NONE};
    self->service.name = self->name;
    STAILQ_INIT(&self->delayed);
    TAILQ_INIT(&self->changed);
    client_serve_init(&self->core,
                      &(client_serve_cfg_t){.service = self->name,
                                            .concurrency = (int)known.concurrency,
                                            .serves_http = heads == CLIENT_JOBS_SERVES_HTTP,
                                            .stats = known.stats,
                                            .send = send_frame,
                                            .free_job = client_router_free_job,
                                            .is_alias = is_alias,
                                            .may_call = known.secure ? may_call : NULL,
                                            .write_report = write_report,
                                            .on_change = on_change,
                                            .arg = self});
    self->monitor = client_monitor_new(self->name, (int)known.concurrency, known.stats);
    client_serve_port_cfg_t port = {.client = client,
                                    .service = self->name,
                                    .is_secured = known.secure,
                                    .secret_key = known.secret_key};
    if (!client_serve_port_init(&self->port, &port) || !register_worker(self, known)) {
        (void)client_jobs_destroy(&self);
    }
    return self;
}

bool client_jobs_destroy(client_jobs_t **self_p)
{
    client_jobs_t *self = *self_p;
    *self_p = NULL;
    while (!STAILQ_EMPTY(&self->delayed)) {
        quoral_answer_t *job = STAILQ_FIRST(&self->delayed);
        STAILQ_REMOVE_HEAD(&self->delayed, next);
        client_answer_hand_back(job, "it has stopped");
        client_jobs_finish(self, &job);
    }
    const char *failure = self->worker ? client_guard_failure(self->port.guard) : NULL;
    char *error = self->error ? xasprintf("the worker's socket failed: %s", strerror(self->error))
                  : failure   ? xstrdup(failure)
                              : NULL;
    /* This passes the signal to the application's handler, which may exit. Until then, callbacks use the port. */
    quoral_worker_destroy(&self->worker);
    client_serve_deinit(&self->core);
    client_serve_port_deinit(&self->port);
    client_monitor_destroy(&self->monitor);
    free(self->name);
    free(self);
    bool has_drained = !error || client_refuse("%s", error);
    free(error);
    return has_drained;
}
