#include "cli/service/bridge/bridge_forward.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/service/bridge/bridge_exposure.h"
#include "cli/service/bridge/bridge_fields.h"
#include "cli/service/bridge/bridge_idle.h"
#include "cli/service/bridge/bridge_path.h"
#include "cli/service/bridge/bridge_port.h"
#include "cli/service/bridge/bridge_proxy.h"
#include "cli/service/bridge/bridge_socket.h"
#include "client/native/client_thread_shell.h"
#include "client/native/workers/client_meter.h"
#include "messages/log_limiter.h"

enum {
    HTTP_CONCURRENCY = 16,
    ZEROMQ_CONCURRENCY = 1, /* requests that are queued inside a program cannot be handed back */
    RETRY_US = 50000,
    HAND_BACK_US = 1000000, /* a pool waits as long before it tries the same worker again */
    DRAIN_CHECK_US = 250000,
    /* A server that stops may wait for its connections. But pyzmq overlooks a signal if one closes at the same time. */
    CLOSE_AFTER_SIGNAL_US = 1000000,
    PATIENCE_US = 30000000, /* for a program that does not listen, or is exiting */
    OVERTIME_US = 60000000, /* how long a job may occupy its handler after it was canceled */
    /* For a job without a deadline, which would hold its handler forever if a ROUTER ignored it. */
    ROUTER_TIMEOUT_US = 60000000,
    UNANSWERED_US = 10000000, /* from then on, a ROUTER may have ignored its job */
};

struct bridge_forward {
    http_probe_target_t target; /* only for HTTP */
    bool is_zeromq, takes_heads;
    size_t concurrency;
    FILE *warnings;
    bool warns_of_router; /* only once */
    bool must_be_private;
    char *failure;
    uint64_t kill_us; /* when to kill a program whose port is open; 0 if it is not */
    int cancel_fd;
    _Atomic pid_t program;
    atomic_bool is_draining, is_canceled;
    uint64_t close_us;       /* when to close the last connections; 0 until the port is released */
    atomic_bool needs_probe; /* a handler has found an unsupported socket, or none */
    bridge_port_t port;
    bridge_idle_t idle;
    pthread_mutex_t lock; /* protects the fields below */
    log_limiter_t limiter;
    pthread_cond_t connected;
    size_t connecting_n;
};

typedef struct {
    bridge_link_t link;
    uint64_t deadline_us;
    const client_serve_host_t *host;
    quoral_answer_t *answer;
    bridge_message_t reply; /* for ZeroMQ, only its error is used */
} forwarded_job_t;

typedef enum { JOB_REPLIED, JOB_INVALID, JOB_BROKEN, JOB_LATE } job_outcome_t;

/* Logs each text at most once a minute. */
static void warn(bridge_forward_t *self, const char *text)
{
    pthread_mutex_lock(&self->lock);
    bool is_admitted =
        log_limiter_admit(&self->limiter, 0, slice_str(text), clock_monotonic_us(), &(uint64_t){0});
    pthread_mutex_unlock(&self->lock);
    if (is_admitted) {
        (void)fprintf(self->warnings, "Warning: %s\n", text);
    }
}

/* ---- connections ---- */

/* Returns the events of `fd`, which may be -1. Returns 0 at `until_us`, or -1 after bridge_forward_cancel. */
static int wait_for(const bridge_forward_t *self, int fd, short events, uint64_t until_us)
{
    struct pollfd items[] = {{.fd = fd, .events = events},
                             {.fd = self->cancel_fd, .events = POLLIN}};
    while (clock_monotonic_us() < until_us) {
        if (poll(items, 2, clock_poll_ms(until_us)) > 0) {
            return items[0].revents ? items[0].revents : -1;
        }
    }
    return 0;
}

/* Leaves half of the job's time, so that its caller gets the reason for a failure instead of a timeout. */
static uint64_t give_up_us(const forwarded_job_t *job)
{
    uint64_t now_us = clock_monotonic_us();
    uint64_t left_us = job->deadline_us - earlier(now_us, job->deadline_us);
    return now_us + earlier(left_us / 2, PATIENCE_US);
}

/* A program may close its port while it reloads. Its accept queue may be full too, and TCP retries only after 1 s. */
static int retry_connecting(const bridge_forward_t *self, uint64_t until_us)
{
    for (uint64_t gap_us = US_PER_MS;; gap_us = earlier(2 * gap_us, RETRY_US)) {
        uint64_t retry_us = clock_monotonic_us() + gap_us;
        if (retry_us > until_us || self->is_canceled) {
            return bridge_socket_connect_to(&self->port.address);
        }
        int fd = bridge_socket_connect_within(&self->port.address, (int)(gap_us / US_PER_MS));
        if (fd >= 0) {
            return fd;
        }
        wait_for(self, -1, 0, retry_us);
    }
}

/* Returns -1 with errno set on failure. The handlers take turns: if two competed for the last place in the accept
 * queue, both would seem connected, and one could be reset after it has sent its request. */
static int connect_until(bridge_forward_t *self, uint64_t until_us)
{
    pthread_mutex_lock(&self->lock);
    for (uint64_t now_us; self->connecting_n > 0 && (now_us = clock_monotonic_us()) < until_us;) {
        client_cond_wait(&self->connected, &self->lock, until_us - now_us);
    }
    self->connecting_n++;
    pthread_mutex_unlock(&self->lock);
    int fd = retry_connecting(self, until_us);
    int error = errno;
    pthread_mutex_lock(&self->lock);
    self->connecting_n--;
    pthread_mutex_unlock(&self->lock);
    pthread_cond_signal(&self->connected);
    errno = error;
    return fd;
}

/* Returns NULL, or why the link cannot carry a request. */
static const char *open_link(bridge_forward_t *self, bridge_link_t *link, uint64_t until_us)
{
    if (self->is_canceled) { /* whatever still listens is about to be stopped */
        *link = (bridge_link_t){.fd = -1};
        return "it has exited";
    }
    *link = (bridge_link_t){.fd = bridge_idle_take(&self->idle), .req.phase = ZMTP_REQ_IDLE};
    if (link->fd >= 0) {
        return NULL;
    }
    int fd = connect_until(self, until_us);
    if (fd < 0) {
        /* A server can close its port and keep its connections, so the standing probe would not notice. */
        if (self->is_zeromq && errno == ECONNREFUSED) {
            self->needs_probe = true;
        }
        return strerror(errno);
    }
    bridge_link_init(link, fd, self->is_zeromq);
    if (!self->is_zeromq) {
        return NULL;
    }
    /* A job that has spent its time in a queue must not make the program look unreachable. */
    uint64_t least_us = clock_monotonic_us() + HAND_BACK_US;
    bridge_link_handshake_t result = bridge_link_handshake(link);
    while (result == BRIDGE_LINK_PENDING &&
           wait_for(self, fd, POLLIN, until_us > least_us ? until_us : least_us) > 0) {
        result = bridge_link_handshake(link);
    }
    if (result == BRIDGE_LINK_UNSUPPORTED ||
        (result == BRIDGE_LINK_CLOSED && link->req.phase == ZMTP_REQ_METADATA)) {
        self->needs_probe = true;
    }
    return result == BRIDGE_LINK_READY ? NULL : "it did not complete the ZeroMQ handshake";
}

/* ---- the program's death ---- */

/* Returns true, after bridge_forward_cancel, if the program is exiting. The kernel closes a process's sockets before it
 * notifies the parent, but it releases the executable even earlier. */
static bool await_exit(const bridge_forward_t *self, const forwarded_job_t *job)
{
    char path[sizeof "/proc/-2147483648/exe"];
    (void)snprintf(path, sizeof path, "/proc/%d/exe", (int)self->program);
    return access(path, F_OK) != 0 && errno == ENOENT && access("/proc/self/exe", F_OK) == 0 &&
           wait_for(self, -1, 0, give_up_us(job)) < 0;
}

/* Holds the handler after a broken connection, until it is clear whether the program survives. A dying program's port
 * may close after its connections, and would accept the next job and lose it. A wrapper such as `npm start` exits some
 * time after its server, whose closed port is the only sign until then. */
static void await_survival(bridge_forward_t *self, const forwarded_job_t *job)
{
    uint64_t until_us = give_up_us(job);
    if (wait_for(self, -1, 0, earlier(until_us, clock_monotonic_us() + RETRY_US)) == 0 &&
        !await_exit(self, job)) {
        int fd = connect_until(self, until_us);
        if (fd >= 0) {
            close(fd);
        }
    }
}

/* ---- one job ---- */

/* Adds the frames to the answer as they arrive. A failure discards them. */
static bridge_progress_t read_frames(forwarded_job_t *job)
{
    bridge_link_t *link = &job->link;
    zmtp_req_event_t event = ZMTP_REQ_FRAME;
    while (event == ZMTP_REQ_FRAME) {
        slice_t frame = {0};
        event = zmtp_req_read(&link->req, &link->input, &link->output, &frame);
        if (event == ZMTP_REQ_FRAME || event == ZMTP_REQ_LAST_FRAME) {
            quoral_answer_add(job->answer, (quoral_bytes_t){frame.data, frame.len});
        }
    }
    if (link->req.error[0]) {
        job->reply.status = event == ZMTP_REQ_TOO_LARGE ? 413 : 400;
        job->reply.error = link->req.error;
        return BRIDGE_INVALID;
    }
    return event == ZMTP_REQ_LAST_FRAME ? BRIDGE_COMPLETE : BRIDGE_MORE;
}

/* Reads while it writes, and after a failed write, because a program may respond before it has read the whole body. */
static job_outcome_t exchange(const bridge_forward_t *self, forwarded_job_t *job, uint64_t until_us)
{
    bridge_link_t *link = &job->link;
    for (;;) {
        int events =
            wait_for(self, link->fd, bridge_link_send(link) ? POLLIN | POLLOUT : POLLIN, until_us);
        if (events <= 0) {
            return events == 0 ? JOB_LATE : JOB_BROKEN;
        }
        ssize_t got = bridge_socket_read(link->fd, &link->input);
        if (got == 0 || (got < 0 && errno != EAGAIN)) {
            bool is_whole = got == 0 && job->reply.ends_at_close && !await_exit(self, job);
            return is_whole ? JOB_REPLIED : JOB_BROKEN;
        }
        bridge_progress_t progress = self->is_zeromq
                                         ? read_frames(job)
                                         : bridge_message_read_reply(&job->reply, &link->input);
        if (progress != BRIDGE_MORE) {
            return progress == BRIDGE_COMPLETE ? JOB_REPLIED : JOB_INVALID;
        }
        /* A server that uses Nagle's algorithm holds back the body until its head is acknowledged. */
        (void)setsockopt(link->fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
    }
}

/* Takes `text`. */
static void fail(quoral_answer_t *answer, quoral_code_t code, char *text)
{
    quoral_answer_fail(answer, code, text);
    free(text);
}

/* A job that a ROUTER ignores looks like a slow one, so it keeps its handler. Returns JOB_LATE once there is nothing
 * more to log before `until_us`. */
static job_outcome_t watch_router(bridge_forward_t *self, forwarded_job_t *job, uint64_t until_us)
{
    for (uint64_t gap_us = UNANSWERED_US;; gap_us = US_PER_S) {
        uint64_t check_us = clock_monotonic_us() + gap_us;
        job_outcome_t outcome = check_us < until_us ? exchange(self, job, check_us) : JOB_LATE;
        if (outcome != JOB_LATE || check_us >= until_us) {
            return outcome;
        }
        if (client_serve_has_waiting(job->host)) {
            warn(self, "the program's ROUTER socket has not answered a request for 10 s, while "
                       "others wait. If it ignores some requests, or can handle several at a time, "
                       "raise --concurrency");
            return JOB_LATE;
        }
    }
}

/* A job is canceled only once it is overdue. Node closes a canceled connection although its handler continues, so
 * canceling at the deadline would make a hung program look idle and healthy. A stream is not worth that wait. */
static job_outcome_t await_reply(bridge_forward_t *self, forwarded_job_t *job)
{
    uint64_t now_us = clock_monotonic_us();
    if (job->link.req.is_router && quoral_answer_remaining_ms(job->answer) == UINT32_MAX) {
        job->deadline_us = now_us + ROUTER_TIMEOUT_US;
    }
    uint64_t twice_us = 2 * job->deadline_us - earlier(now_us, job->deadline_us);
    uint64_t late_us = job->deadline_us + CLIENT_METER_GRACE_US;
    job_outcome_t outcome = job->link.req.is_router ? watch_router(self, job, twice_us) : JOB_LATE;
    outcome = outcome == JOB_LATE ? exchange(self, job, late_us) : outcome;
    return outcome == JOB_LATE && !job->reply.has_head ? exchange(self, job, twice_us) : outcome;
}

/* Until the program has stopped, the job keeps its handler, or an overloaded program would get ever more work. However,
 * a ROUTER may never reply, and a stream ends only when its connection is closed. The caller has already timed out, so
 * the advice goes to the log. */
static void cancel_job(bridge_forward_t *self, forwarded_job_t *job)
{
    static const char late[] =
        "the program did not reply in time. If its jobs are slow, raise the callers' timeout "
        "(--command-timeout). If they queue inside it, lower --concurrency";
    static const char unanswered[] =
        "the program did not reply in time. If its jobs are slow, raise the callers' timeout "
        "(--command-timeout). Raise --concurrency if it ignores some requests, and lower it if "
        "they queue inside it";
    static const char endless[] =
        "the program did not finish a response in time. Responses are buffered: raise the callers' "
        "timeout (--command-timeout), or for streams, " BRIDGE_USE_WEB_PROXY;
    const char *text = job->reply.has_head ? endless : late;
    text = job->link.req.is_router ? unanswered : text;
    warn(self, text);
    /* The end of its input tells an HTTP server to stop. libzmq would only drop the connection. */
    if (!self->is_zeromq && !job->reply.has_head) {
        bridge_link_half_close(&job->link);
    }
    uint64_t until_us = clock_monotonic_us() + OVERTIME_US;
    while (!job->link.req.is_router && !job->reply.has_head && !self->is_draining &&
           clock_monotonic_us() < until_us &&
           exchange(self, job, clock_monotonic_us() + DRAIN_CHECK_US) == JOB_LATE) {
    }
    fail(job->answer, QUORAL_UNAVAILABLE, xasprintf("quoral: outcome unknown: %s", text));
}

static void hand_back(quoral_answer_t *answer, const char *reason)
{
    char *text = xasprintf("the worker cannot connect to its program: %s", reason);
    client_answer_hand_back(answer, text);
    free(text);
}

/* Returns false after answering the job. Only a pool can take a request back, so other jobs wait longer. */
static bool connect_job(bridge_forward_t *self, forwarded_job_t *job)
{
    quoral_answer_t *answer = job->answer;
    uint64_t hand_back_us =
        client_answer_is_for_pool(answer) ? clock_monotonic_us() + HAND_BACK_US : DEADLINE_NONE;
    const char *reason = open_link(self, &job->link, earlier(give_up_us(job), hand_back_us));
    if (reason) {
        hand_back(answer, reason);
    }
    return !reason;
}

/* A caller that sent no head reads no status, so an error page must fail its request. */
static void pass_reply(const bridge_forward_t *self, const bridge_message_t *reply,
                       quoral_answer_t *answer)
{
    const quoral_head_t *head = client_answer_head(answer);
    quoral_code_t code = bridge_message_code(reply->status);
    if (!head && code != QUORAL_OK) {
        fail(answer, code, bridge_message_error_text(reply));
        return;
    }
    quoral_answer_add(answer, (quoral_bytes_t){reply->body.data, reply->body.len});
    if (head) {
        bridge_headers_t headers = bridge_proxy_reply_headers(reply, &self->target, head->path);
        client_answer_respond(answer, reply->status, headers.items, headers.n);
        free(headers.items);
    }
}

/* Returns whether the connection can carry another request. */
static bool run_job(bridge_forward_t *self, forwarded_job_t *job)
{
    quoral_answer_t *answer = job->answer;
    job_outcome_t outcome = await_reply(self, job);
    const bridge_message_t *reply = &job->reply;
    if (outcome == JOB_LATE) {
        cancel_job(self, job);
    } else if (outcome == JOB_BROKEN && !job->link.has_written) {
        hand_back(answer, strerror(ECONNRESET));
    } else if (outcome == JOB_BROKEN) {
        await_survival(self, job);
        client_answer_fail_retryable(
            answer,
            "quoral: outcome unknown: the program closed the connection without a complete reply");
    } else if (outcome == JOB_INVALID) {
        fail(answer, reply->status == 400 ? QUORAL_INTERNAL : bridge_message_code(reply->status),
             xasprintf("quoral: the program's reply is invalid: %s", reply->error));
    } else if (!self->is_zeromq) {
        pass_reply(self, reply, answer);
    }
    return outcome == JOB_REPLIED && self->is_zeromq && !job->link.req.is_router &&
           byte_queue_len(&job->link.input) + byte_queue_len(&job->link.output) == 0;
}

/* Returns false after failing a request that the program must not get. */
static bool write_request(const bridge_forward_t *self, forwarded_job_t *job,
                          const quoral_bytes_t *frames, size_t frames_n)
{
    bridge_link_t *link = &job->link;
    if (self->is_zeromq) {
        for (size_t i = 0; i < frames_n; i++) {
            zmtp_req_write(&link->req, slice(frames[i].data, frames[i].len), i + 1 < frames_n,
                           &link->output);
        }
        return true;
    }
    link->body = slice(frames->data, frames->len);
    buf_t *out = byte_queue_end(&link->output);
    quoral_answer_t *answer = job->answer;
    const quoral_head_t *head = client_answer_head(answer);
    bridge_job_t details = {.program = &self->target,
                            .caller = quoral_answer_caller(answer),
                            .remaining_ms = quoral_answer_remaining_ms(answer),
                            .body = link->body};
    if (!head) {
        bridge_message_write_job(out, &details);
    } else if (!bridge_proxy_write_request(out, &details, head, &job->reply)) {
        fail(answer, bridge_message_code(job->reply.status),
             xasprintf("quoral: %s", job->reply.error));
        return false;
    }
    return true;
}

void bridge_forward_handle(bridge_forward_t *self, const client_serve_host_t *host,
                           const quoral_bytes_t *frames, size_t frames_n, quoral_answer_t *answer)
{
    if (frames_n != 1 && !self->is_zeromq) {
        fail(answer, QUORAL_INVALID_ARGUMENT,
             xasprintf("quoral: an HTTP worker takes one frame, not %zu", frames_n));
        return;
    }
    uint64_t remaining_ms = quoral_answer_remaining_ms(answer);
    forwarded_job_t job = {.deadline_us = clock_monotonic_us() + remaining_ms * US_PER_MS,
                           .host = host,
                           .answer = answer};
    if (connect_job(self, &job) && write_request(self, &job, frames, frames_n) &&
        run_job(self, &job)) {
        bridge_idle_keep(&self->idle, bridge_link_detach(&job.link));
    }
    bridge_link_deinit(&job.link);
    bridge_message_deinit(&job.reply);
}

/* ---- the owner's side ---- */

bool bridge_forward_takes_heads(const bridge_forward_t *self)
{
    return self->takes_heads;
}

size_t bridge_forward_concurrency(const bridge_forward_t *self)
{
    return self->concurrency;
}

void bridge_forward_expect_private(bridge_forward_t *self)
{
    const char *allows_open = getenv("QUORAL_ALLOW_OPEN_PROGRAM");
    self->must_be_private = !allows_open || strcmp(allows_open, "true") != 0;
}

static void review_socket(bridge_forward_t *self)
{
    self->failure =
        self->must_be_private ? bridge_exposure_check(&self->port.address, self->program) : NULL;
    if (self->failure) {
        self->kill_us = clock_monotonic_us() + PATIENCE_US;
    } else if (self->warns_of_router && self->port.is_router) {
        self->warns_of_router = false;
        (void)fputs(
            "Note: the program's ROUTER socket gets one request at a time. If it can handle "
            "more, set --concurrency\n",
            self->warnings);
    }
}

bool bridge_forward_check(bridge_forward_t *self, pid_t program)
{
    self->program = program;
    if (!self->close_us) {
        bridge_idle_close_expired(&self->idle, clock_monotonic_us());
    } else if (clock_monotonic_us() >= self->close_us) {
        bridge_idle_close_expired(&self->idle, DEADLINE_NONE);
        bridge_port_close(&self->port);
    }
    if (atomic_exchange(&self->needs_probe, false)) {
        bridge_port_doubt(&self->port);
    }
    /* The owner sends only SIGTERM, and ignoring that must not keep the port open. */
    if (self->kill_us && program > 0 && clock_monotonic_us() >= self->kill_us) {
        (void)kill(program, SIGKILL);
    }
    if (self->failure) {
        return false;
    }
    bool was_ready = self->port.is_ready;
    if (bridge_port_check(&self->port) && !was_ready) {
        review_socket(self);
    } else if (self->port.unsupported) {
        self->failure = xasprintf("--proxy cannot use the program: %s", self->port.unsupported);
    } else if (self->port.was_silent) {
        warn(self,
             "the program does not answer the ZeroMQ handshake. For HTTP, use --proxy http://");
    }
    return self->port.is_ready && !self->failure;
}

bool bridge_forward_is_taken(const bridge_forward_t *self)
{
    return bridge_socket_check_unused(&self->port.address) != NULL;
}

const char *bridge_forward_failure(const bridge_forward_t *self)
{
    return self->failure;
}

void bridge_forward_release_port(bridge_forward_t *self)
{
    self->close_us = clock_monotonic_us() + CLOSE_AFTER_SIGNAL_US;
    bridge_port_release(&self->port);
}

void bridge_forward_drain(bridge_forward_t *self)
{
    self->is_draining = true;
}

void bridge_forward_cancel(bridge_forward_t *self)
{
    self->is_canceled = true;
    (void)eventfd_write(self->cancel_fd, 1);
    bridge_port_close(&self->port);
}

static const char *parse_url(bridge_forward_t *self, const char *url, bridge_address_t *address)
{
    if (self->is_zeromq) {
        return bridge_address_parse(address, url);
    }
    if (http_probe_parse_url(url, &self->target) || self->target.is_tls ||
        bridge_address_init(address, self->target.host, self->target.port)) {
        return "it must be an http URL on the loopback interface, such as http://127.0.0.1:8080. "
               "For ZeroMQ, use --proxy with tcp://127.0.0.1:PORT or ipc://PATH";
    }
    if (self->takes_heads &&
        (strchr(self->target.path, '?') || bridge_path_check(slice_str(self->target.path)))) {
        return "it is a base URL, so it cannot have a query or a \"..\" segment";
    }
    return NULL;
}

bridge_forward_t *bridge_forward_new(const char *url, bool is_proxy, size_t concurrency,
                                     FILE *warnings, const char **error_p)
{
    bool is_zeromq = is_proxy && bridge_address_is_zeromq(url);
    size_t usual = is_zeromq ? ZEROMQ_CONCURRENCY : HTTP_CONCURRENCY;
    size_t handlers = concurrency ? concurrency : usual;
    bridge_forward_t *self = xmalloc(sizeof *self);
    *self = (bridge_forward_t){.is_zeromq = is_zeromq,
                               .takes_heads = is_proxy && !is_zeromq,
                               .concurrency = handlers,
                               .warnings = warnings,
                               .warns_of_router = concurrency == 0,
                               .cancel_fd = eventfd(0, EFD_CLOEXEC)};
    bridge_address_t address;
    *error_p = self->cancel_fd < 0 ? strerror(errno) : parse_url(self, url, &address);
    *error_p = *error_p ? *error_p : bridge_port_init(&self->port, &address, is_zeromq);
    bridge_idle_init(&self->idle, handlers);
    pthread_mutex_init(&self->lock, NULL);
    client_cond_init(&self->connected);
    if (*error_p) {
        bridge_forward_destroy(&self);
    }
    return self;
}

void bridge_forward_destroy(bridge_forward_t **self_p)
{
    bridge_forward_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    bridge_idle_deinit(&self->idle);
    if (self->cancel_fd >= 0) {
        close(self->cancel_fd);
    }
    bridge_port_close(&self->port);
    http_probe_target_deinit(&self->target);
    pthread_cond_destroy(&self->connected);
    pthread_mutex_destroy(&self->lock);
    free(self->failure);
    free(self);
}
