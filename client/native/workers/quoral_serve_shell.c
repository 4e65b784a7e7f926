/* The threads of quoral_serve.
 *
 * There is one thread for each handler, and the calling thread is the first. Between jobs they do the I/O themselves,
 * under one lock, so a quick job costs no thread switch. Of the idle ones, one (the leader) waits for the socket, and
 * the others for a condition variable. A standby thread runs the timers, and takes over the socket while all handlers
 * are in long jobs, so that requests are handed back without delay.
 *
 * The lock is taken before the client's, and is not held while a handler runs. */
#include "client/native/workers/quoral_serve_shell.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "client/native/client_thread_shell.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/workers/client_drain_shell.h"
#include "client/native/workers/client_guard_shell.h"
#include "client/native/workers/client_outflow_shell.h"
#include "client/native/workers/client_serve_socket_shell.h"
#include "client/native/workers/quoral_worker_shell.h"

enum {
    QUIET_US = CLIENT_WORKER_QUIET_MS * 1000,
    CONCURRENCY_MAX = 1024, /* each handler has a thread */
    READ_BURST = 1024, /* messages between two jobs, so that a flood cannot starve the handlers */
    READ_GAP_US = 1000,
    LOGGED_TEXT_BYTES = 200,
    LOST_CHECK_US = 5000, /* libzmq does not report that a caller has disconnected */
};

typedef struct serving {
    quoral_client_t *client;
    quoral_service_options_t service; /* the application's */
    quoral_handler_t *handler;
    client_serve_host_t *host; /* may be NULL */
    _Atomic quoral_service_state_t state;
    int state_fd;                       /* wakes the standby thread */
    int timer_fd;                       /* wakes the standby thread at `timer_us` */
    int leader_fd;                      /* wakes the leader */
    pthread_t threads[CONCURRENCY_MAX]; /* the standby thread, and all handlers but the first */
    size_t threads_n;

    pthread_mutex_t lock;
    pthread_cond_t changed; /* there is a job or no leader, or the worker is stopping */
    quoral_worker_t *worker;
    client_guard_t *guard;  /* NULL unless the worker is secured */
    client_caller_t caller; /* the one that may_call found last */
    client_serve_t core;
    client_monitor_t *monitor;
    client_serve_socket_t socket;
    client_drain_t drain;
    bool is_muted; /* the current reply is discarded */
    bool has_leader;
    size_t followers_n;
    size_t watchers_n; /* threads that wait for the socket */
    uint64_t empty_us; /* no unread message has arrived before this time */
    uint64_t due_us;   /* when the next turn is needed without any input */
    uint64_t timer_us;
    uint64_t started_us; /* when the last job started */
    uint64_t lost_us;    /* when the host was first seen to have lost its process */
    uint64_t callers_us; /* when to check whether such a worker still has callers */
    bool is_stopping;    /* no further job starts */
} serving_t;

/* ---- the client's thread ---- */

static bool is_ready(void *arg)
{
    const serving_t *self = arg;
    return self->service.is_ready(self->service.arg);
}

static void on_state(void *arg, quoral_service_t *service, quoral_service_state_t state)
{
    serving_t *self = arg;
    self->state = state;
    client_signal(self->state_fd);
    if (self->service.on_state) {
        self->service.on_state(self->service.arg, service, state);
    }
}

/* ---- one turn, under the lock ---- */

static void send_frame(void *arg, slice_t frame, bool has_more)
{
    serving_t *self = arg;
    if (!self->is_muted) {
        client_serve_socket_send(&self->socket, frame, has_more);
    }
}

static bool is_lost(const serving_t *self)
{
    return self->host && self->host->is_lost;
}

static bool may_call(void *arg, const client_serve_job_t *job)
{
    serving_t *self = arg;
    return client_guard_find(self->guard, client_serve_socket_key(job), &self->caller);
}

/* A secured worker has no aliases, because another service would have other callers. */
static bool is_alias(void *arg, slice_t service)
{
    const serving_t *self = arg;
    return !self->guard && client_service_has_name(quoral_worker_service(self->worker), service);
}

static void write_report(void *arg, buf_t *out)
{
    const serving_t *self = arg;
    client_monitor_write_report(self->monitor, out);
}

static void stop(serving_t *self)
{
    self->is_stopping = true;
    pthread_cond_broadcast(&self->changed);
    client_signal(self->leader_fd);
}

/* Pools send until they learn of the deregistration, and then disconnect. If the socket closed before, they could not
 * tell that those requests never ran. The wait does not depend on the cluster: a pool that is sending soon has a
 * rejection, which stops it too, and the caller of a job that has failed waits for the socket to close. */
static void check_lost(serving_t *self, uint64_t now_us)
{
    client_serve_drain(&self->core, true);
    if (self->lost_us == DEADLINE_NONE) {
        self->lost_us = self->callers_us = now_us;
    }
    if (now_us < self->callers_us) {
        return;
    }
    self->callers_us = now_us + LOST_CHECK_US;
    if (now_us >= self->lost_us + QUIET_US || !client_outflow_has_callers(self->socket.router)) {
        self->callers_us = DEADLINE_NONE;
        stop(self);
    }
}

/* Finding the socket empty costs system calls, so an only handler starts its job at once if it was empty recently. */
static void read_input(serving_t *self, uint64_t now_us)
{
    bool wants_one = self->core.cfg.concurrency == 1 && self->core.running == 0 &&
                     self->watchers_n == 0 && now_us < self->empty_us + READ_GAP_US;
    quoral_service_state_t state = self->state;
    if (state >= QUORAL_SERVICE_DRAINING) {
        client_serve_drain(&self->core, state > QUORAL_SERVICE_DRAINING);
    }
    if (client_guard_failure(self->guard)) {
        client_serve_drain(&self->core, true);
        stop(self);
    } else if (is_lost(self)) {
        check_lost(self, now_us);
    }
    if (self->watchers_n > 0) { /* an older message would have woken that thread */
        self->empty_us = now_us;
    }
    for (int i = 0; i < READ_BURST && (!wants_one || STAILQ_EMPTY(&self->core.queue)); i++) {
        client_serve_job_t *job = client_serve_socket_receive(&self->socket);
        if (!job) {
            self->empty_us = now_us;
            break;
        }
        client_serve_receive(&self->core, &job, self->empty_us, now_us);
    }
    if (self->socket.error) {
        stop(self);
    }
    if (!self->is_stopping && !client_drain_step(&self->drain, state, self->started_us, now_us)) {
        stop(self);
    }
}

static void step(serving_t *self, uint64_t now_us)
{
    self->due_us = earlier(earlier(client_serve_step(&self->core, now_us), self->callers_us),
                           self->is_stopping ? DEADLINE_NONE : client_drain_deadline(&self->drain));
}

/* Returns from when the standby thread must watch the socket. */
static uint64_t take_over_us(const serving_t *self)
{
    bool is_unwatched = self->is_stopping || self->core.running == self->core.cfg.concurrency;
    return is_unwatched ? self->started_us + CLIENT_SERVE_STALL_MIN_US : DEADLINE_NONE;
}

/* A timer that is too early is moved only shortly before it fires, so a stream of quick jobs rarely costs a system
 * call, and does not wake the standby thread. */
static void wake_standby_by(serving_t *self, uint64_t at_us, uint64_t now_us)
{
    uint64_t soon_us = now_us + CLIENT_SERVE_STALL_MIN_US / 2;
    bool is_put_off = self->timer_us < soon_us && soon_us <= at_us && at_us != DEADLINE_NONE;
    if (at_us < self->timer_us || is_put_off) {
        self->timer_us = at_us;
        client_timer_set(self->timer_fd, at_us);
    }
}

/* Wakes one idle handler thread if there is work for it. That thread wakes the next. */
static void wake_handler(serving_t *self)
{
    bool has_work = !STAILQ_EMPTY(&self->core.queue) || self->socket.is_unread;
    if (self->followers_n > 0 && (has_work || !self->has_leader)) {
        pthread_cond_signal(&self->changed);
    } else if (self->has_leader && has_work) {
        client_signal(self->leader_fd);
    }
}

/* Releases the lock until the event descriptor, the timer (unless it is -1) or the watched socket is readable. */
static void wait_for(serving_t *self, int event_fd, int timer_fd, bool watches)
{
    struct pollfd items[] = {{.fd = event_fd, .events = POLLIN},
                             {.fd = timer_fd, .events = POLLIN},
                             {.fd = watches ? self->socket.fd : -1, .events = POLLIN}};
    bool is_unread = watches && self->socket.is_unread;
    bool is_watcher = watches && !is_unread;
    self->watchers_n += is_watcher;
    pthread_mutex_unlock(&self->lock);
    poll(items, sizeof items / sizeof *items, is_unread ? 0 : -1);
    if (items[0].revents) {
        client_unsignal(event_fd);
    }
    pthread_mutex_lock(&self->lock);
    if (is_watcher) {
        self->watchers_n--;
        self->empty_us = client_now_us();
    }
}

/* ---- the threads ---- */

static size_t size_of(const quoral_answer_t *answer)
{
    size_t bytes = 0;
    for (size_t i = 0; i < answer->frames.n; i++) {
        bytes += zmq_msg_size(&answer->frames.items[i]);
    }
    return bytes;
}

static void run_job(serving_t *self, client_serve_job_t *job)
{
    quoral_answer_t answer;
    client_caller_t caller = self->caller;
    client_meter_job_t timing = {.started_us = job->moved_us, .deadline_us = job->deadline_us};
    client_monitor_start(self->monitor, &timing);
    pthread_mutex_unlock(&self->lock);
    if (job->delay_us > 0) {
        usleep(job->delay_us);
    }
    if (self->host && !self->host->serves_http) {
        job->extension = slice(NULL, 0);
    }
    client_answer_compute(&answer, job, self->guard ? caller.user : NULL, self->handler,
                          self->host ? self->host->arg : self->service.arg);
    client_serve_outcome_t outcome = client_answer_outcome(&answer);
    pthread_mutex_lock(&self->lock);
    uint64_t now_us = client_now_us();
    client_monitor_finish(self->monitor, &timing, outcome.counts_as != QUORAL_OK, now_us);
    client_worker_note_result(self->worker, client_meter_is_overdue(&timing, now_us)
                                                ? QUORAL_UNKNOWN
                                                : outcome.counts_as);
    self->is_muted = answer.code != QUORAL_OK && !answer.is_handed_back && is_lost(self);
    bool has_reply = client_serve_finish(&self->core, &job, &outcome, now_us);
    if (self->is_muted) {
        self->is_muted = false;
    } else if (has_reply) {
        if (self->state >= QUORAL_SERVICE_DRAINING) {
            client_outflow_note(&self->drain.outflow, size_of(&answer), client_now_us());
        }
        client_serve_socket_send_answer(&self->socket, &answer);
    } else {
        zmq_msg_t *text = answer.frames.items;
        client_borrowed_log(self->client,
                            "the handler of %s failed, so its plain caller gets no reply: %.*s",
                            self->service.name, (int)earlier(zmq_msg_size(text), LOGGED_TEXT_BYTES),
                            (const char *)zmq_msg_data(text));
    }
    client_answer_deinit(&answer);
}

static void take_turn(serving_t *self)
{
    uint64_t now_us = client_now_us();
    read_input(self, now_us);
    if (self->is_stopping) {
        return;
    }
    client_serve_job_t *job = client_serve_start(&self->core, now_us);
    self->started_us = job ? now_us : self->started_us;
    step(self, now_us);
    wake_standby_by(self, earlier(self->due_us, take_over_us(self)), now_us);
    if (job) {
        wake_handler(self);
        run_job(self, job);
    } else if (!self->has_leader) {
        self->has_leader = true;
        wait_for(self, self->leader_fd, -1, true);
        self->has_leader = false;
    } else if (!self->socket.is_unread) {
        self->followers_n++;
        pthread_cond_wait(&self->changed, &self->lock);
        self->followers_n--;
    }
}

static void *handle_requests(void *arg)
{
    serving_t *self = arg;
    pthread_mutex_lock(&self->lock);
    while (!self->is_stopping) {
        take_turn(self);
    }
    pthread_mutex_unlock(&self->lock);
    client_signal(self->state_fd);
    return NULL;
}

static void widen(serving_t *self)
{
    if (!client_worker_widen(self->worker)) {
        self->socket.error = errno;
        stop(self);
    }
    self->socket.is_unread = true; /* binding may have consumed the signal of ZMQ_FD */
    wake_handler(self);
}

static void *stand_by(void *arg)
{
    serving_t *self = arg;
    pthread_mutex_lock(&self->lock);
    while (!self->is_stopping || self->core.running > 0) {
        uint64_t now_us = client_now_us();
        if (self->state == QUORAL_SERVICE_PENDING) {
            widen(self);
        }
        bool watches = now_us >= take_over_us(self);
        if (watches || now_us >= self->due_us || self->state >= QUORAL_SERVICE_DRAINING) {
            read_input(self, now_us);
            step(self, now_us);
            wake_handler(self);
        }
        self->timer_us = earlier(self->due_us, watches ? DEADLINE_NONE : take_over_us(self));
        client_timer_set(self->timer_fd, self->timer_us);
        wait_for(self, self->state_fd, self->timer_fd, watches);
    }
    pthread_mutex_unlock(&self->lock);
    return NULL;
}

bool client_serve_has_waiting(const client_serve_host_t *host)
{
    serving_t *self = host->serving;
    pthread_mutex_lock(&self->lock);
    bool has_waiting = client_serve_probe_demand(&self->core, client_now_us());
    pthread_mutex_unlock(&self->lock);
    client_signal(self->state_fd); /* after a send, the socket must be read */
    return has_waiting;
}

/* ---- life cycle ---- */

/* Handlers keep the calling thread's signal mask, because the programs that they start inherit it. */
static bool start_threads(serving_t *self)
{
    int rc = client_thread_start(&self->threads[0], stand_by, self);
    while (rc == 0 && ++self->threads_n < (size_t)self->core.cfg.concurrency) {
        rc = pthread_create(&self->threads[self->threads_n], NULL, handle_requests, self);
    }
    return rc == 0 || client_refuse("cannot create a thread: %s", strerror(rc));
}

/* Applies the option `secure` before the socket is bound. */
static bool protect(serving_t *self, const quoral_worker_options_t *options)
{
    if (!options->secure) {
        /* With a credentials file, the user has asked for an open worker. */
        if (self->client->has_keys && !self->client->rotation.path) {
            client_borrowed_log(self->client,
                                "the worker of %s accepts any caller; to secure it, use a "
                                "credentials file instead of CURVE keys",
                                self->service.name);
        }
        return true;
    }
    if (options->secret_key) {
        return client_refuse("secure cannot be combined with secret_key");
    }
    if (client_guard_has_credentials(self->client)) {
        self->guard = client_guard_new(&(client_guard_cfg_t){.client = self->client,
                                                             .service = self->service.name,
                                                             .context = self->socket.context,
                                                             .router = self->socket.router,
                                                             .failure_fd = self->leader_fd});
    }
    return self->guard != NULL;
}

/* The threads wait for the lock, which the caller holds. They come first, so that a registered worker has them. */
static bool start(serving_t *self, quoral_worker_options_t options)
{
    client_serve_init(
        &self->core,
        &(client_serve_cfg_t){.service = self->service.name,
                              .concurrency = options.concurrency ? (int)options.concurrency : 1,
                              .serves_http = self->host && self->host->serves_http,
                              .stats = options.stats,
                              .send = send_frame,
                              .free_job = client_serve_socket_free_job,
                              .is_alias = is_alias,
                              .may_call = options.secure ? may_call : NULL,
                              .write_report = write_report,
                              .arg = self});
    self->monitor =
        client_monitor_new(self->service.name, self->core.cfg.concurrency, options.stats);
    self->state_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    self->leader_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    self->timer_fd = client_timer_new();
    if (self->state_fd < 0 || self->leader_fd < 0 || self->timer_fd < 0 ||
        !client_serve_socket_open(&self->socket)) {
        return client_refuse("cannot create a socket: %s", zmq_strerror(errno));
    }
    quoral_service_options_t service = self->service;
    service.is_ready = service.is_ready ? is_ready : NULL;
    service.on_state = on_state;
    service.arg = self;
    options.size = offsetof(quoral_worker_options_t, concurrency); /* the rest is handled here */
    if (protect(self, &options) && start_threads(self)) {
        client_worker_traits_t traits = {
            .curve_key = self->guard ? client_guard_public_key(self->guard) : NULL,
            .is_open = !self->guard && self->client->has_keys,
            .reads_headers = !self->host,
            .serves_http = self->core.cfg.serves_http,
            .monitor = self->monitor,
            .may_confine = !self->guard,
            .widen_fd = self->state_fd};
        self->worker =
            client_worker_new(self->client, self->socket.router, &service, &options, &traits);
    }
    client_drain_init(&self->drain, &(client_drain_cfg_t){self->client, self->worker, &self->core,
                                                          self->socket.router});
    self->empty_us = client_now_us();
    return self->worker != NULL;
}

static bool run(serving_t *self, const quoral_worker_options_t *options)
{
    pthread_mutex_lock(&self->lock);
    bool is_started = start(self, *options);
    self->is_stopping = !is_started;
    pthread_mutex_unlock(&self->lock);
    if (is_started && self->host) {
        self->host->is_secured = self->guard != NULL;
        self->host->on_start(self->host->arg, quoral_worker_service(self->worker));
    }
    if (is_started) {
        handle_requests(self);
        client_clear_error();
    }
    for (size_t i = 0; i < self->threads_n; i++) {
        pthread_join(self->threads[i], NULL);
    }
    if (self->socket.error) {
        return client_refuse("the worker's socket failed: %s", zmq_strerror(self->socket.error));
    }
    const char *failure = client_guard_failure(self->guard);
    return is_started && (!failure || client_refuse("%s", failure));
}

static void destroy(serving_t *self)
{
    client_serve_deinit(&self->core);
    client_serve_socket_close(&self->socket);
    client_guard_destroy(&self->guard);
    if (self->worker && self->host) {
        self->host->on_end(self->host->arg);
    }
    /* This follows the last replies, because it passes the signal to the application's handler, which may exit. */
    quoral_worker_destroy(&self->worker);
    client_monitor_destroy(&self->monitor);
    const int fds[] = {self->state_fd, self->leader_fd, self->timer_fd};
    for (size_t i = 0; i < sizeof fds / sizeof *fds; i++) {
        if (fds[i] >= 0) {
            close(fds[i]);
        }
    }
    pthread_cond_destroy(&self->changed);
    pthread_mutex_destroy(&self->lock);
    free(self);
}

bool quoral_serve(quoral_client_t *client, const quoral_service_options_t *service,
                  const quoral_worker_options_t *options, quoral_handler_t *handler)
{
    return client_serve_hosted(client, service, options, handler, NULL);
}

bool client_serve_hosted(quoral_client_t *client, const quoral_service_options_t *service,
                         const quoral_worker_options_t *options, quoral_handler_t *handler,
                         client_serve_host_t *host)
{
    if (!handler) {
        return client_refuse("the handler is NULL");
    }
    if (!service) {
        return client_refuse("the service's options are NULL");
    }
    if (client_is_any_thread()) {
        return client_refuse("quoral_serve cannot be called from a callback");
    }
    quoral_worker_options_t known;
    if (!client_read_options(options, &known, sizeof known, "quoral_worker_options_t")) {
        return false;
    }
    if (known.concurrency > CONCURRENCY_MAX) {
        return client_refuse("concurrency must be at most %d", CONCURRENCY_MAX);
    }
    /* Only a credentials file proves that the cluster runs with --secret. Other keys may be the operator's own. */
    if (!client_check(client) ||
        !client_guard_read_variable(&known.secure, known.secret_key != NULL,
                                    client->rotation.path != NULL)) {
        return false;
    }
    char *name = xstrdup(service->name ? service->name : "");
    serving_t *self = xmalloc(sizeof *self);
    *self = (serving_t){.client = client,
                        .service = *service,
                        .handler = handler,
                        .host = host,
                        .due_us = DEADLINE_NONE,
                        .timer_us = DEADLINE_NONE,
                        .lost_us = DEADLINE_NONE,
                        .callers_us = DEADLINE_NONE};
    self->service.name = name;
    if (host) {
        host->serving = self;
    }
    pthread_mutex_init(&self->lock, NULL);
    pthread_cond_init(&self->changed, NULL);
    bool has_drained = run(self, &known);
    destroy(self);
    free(name);
    return has_drained;
}
