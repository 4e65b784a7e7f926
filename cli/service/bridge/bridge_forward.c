#include "cli/service/bridge/bridge_forward.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/service/bridge/bridge_path.h"
#include "cli/service/bridge/bridge_port.h"
#include "cli/service/bridge/bridge_proxy.h"
#include "cli/service/bridge/bridge_socket.h"
#include "client/native/workers/client_meter.h"
#include "client/native/workers/quoral_serve_shell.h"

enum {
    /* A request fails if the server closes its idle connection just then. Gunicorn does that after only 2 s. */
    REUSE_US = 500000,
    RELOAD_US = 10000000,
    RETRY_US = 50000,
    HAND_BACK_US = 1000000, /* a pool waits as long before it tries the same worker again */
    DRAIN_CHECK_US = 250000,
    PATIENCE_US = 30000000, /* for a program that does not listen, or is exiting */
    OVERTIME_US = 60000000, /* how long a job may occupy its handler after it was canceled */
};

typedef struct {
    int fd;
    uint64_t expiry_us;
} idle_connection_t;

struct bridge_forward {
    http_probe_target_t target;
    bool is_proxy;
    int cancel_fd;
    _Atomic pid_t program;
    atomic_bool is_draining;
    _Atomic uint64_t reload_end_us;
    bridge_port_t port;
    pthread_mutex_t lock; /* protects the fields below */
    size_t idle_n;
    idle_connection_t idle[]; /* at most one for each handler; the newest is last */
};

typedef struct {
    int fd;
    uint64_t deadline_us;
    struct iovec unsent[2]; /* the head and the body */
    bool is_writable, has_written;
    byte_queue_t input;
    bridge_message_t reply;
} forwarded_job_t;

typedef enum { JOB_REPLIED, JOB_INVALID, JOB_BROKEN, JOB_LATE } job_outcome_t;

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

/* Returns the newest idle connection that is still usable, or -1. */
static int take_idle(bridge_forward_t *self)
{
    for (;;) {
        pthread_mutex_lock(&self->lock);
        idle_connection_t idle =
            self->idle_n > 0 ? self->idle[--self->idle_n] : (idle_connection_t){.fd = -1};
        pthread_mutex_unlock(&self->lock);
        uint64_t now_us = clock_monotonic_us();
        if (idle.fd < 0 || (now_us < idle.expiry_us && now_us >= self->reload_end_us &&
                            recv(idle.fd, &(char){0}, 1, MSG_PEEK) < 0 && errno == EAGAIN)) {
            return idle.fd;
        }
        close(idle.fd);
    }
}

static void keep_idle(bridge_forward_t *self, int fd)
{
    pthread_mutex_lock(&self->lock);
    self->idle[self->idle_n++] = (idle_connection_t){fd, clock_monotonic_us() + REUSE_US};
    pthread_mutex_unlock(&self->lock);
}

static void close_expired(bridge_forward_t *self, uint64_t now_us)
{
    pthread_mutex_lock(&self->lock);
    size_t closed = 0;
    while (closed < self->idle_n && self->idle[closed].expiry_us <= now_us) {
        close(self->idle[closed++].fd);
    }
    self->idle_n -= closed;
    memmove(self->idle, self->idle + closed, self->idle_n * sizeof *self->idle);
    pthread_mutex_unlock(&self->lock);
}

/* Leaves half of the job's time, so that its caller gets the reason for a failure instead of a timeout. */
static uint64_t give_up_us(const forwarded_job_t *job)
{
    uint64_t now_us = clock_monotonic_us();
    uint64_t left_us = job->deadline_us - earlier(now_us, job->deadline_us);
    return now_us + earlier(left_us / 2, PATIENCE_US);
}

/* Retries, because a program may close its port while it reloads. Returns -1 with errno set on failure. */
static int connect_until(const bridge_forward_t *self, uint64_t until_us)
{
    for (;;) {
        int fd = bridge_socket_connect(self->target.host, self->target.port);
        uint64_t retry_us = clock_monotonic_us() + RETRY_US;
        if (fd >= 0 || retry_us > until_us || wait_for(self, -1, 0, retry_us) < 0) {
            return fd;
        }
    }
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

/* Older pools do not retry after an error, so a broken connection is reported only if the program survives it. A
 * wrapper such as `npm start` exits some time after its server, whose closed port is the only sign until then. */
static void await_survival(const bridge_forward_t *self, const forwarded_job_t *job)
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

static bool is_sent(const forwarded_job_t *job)
{
    return job->unsent[0].iov_len + job->unsent[1].iov_len == 0;
}

static void send_some(forwarded_job_t *job)
{
    ssize_t sent =
        sendmsg(job->fd, &(struct msghdr){.msg_iov = job->unsent, .msg_iovlen = 2}, MSG_NOSIGNAL);
    bool has_failed = sent < 0 && errno != EAGAIN;
    job->has_written = job->has_written || sent > 0;
    for (size_t i = 0; i < 2 && sent > 0; i++) {
        size_t len = earlier((size_t)sent, job->unsent[i].iov_len);
        job->unsent[i].iov_base = (char *)job->unsent[i].iov_base + len;
        job->unsent[i].iov_len -= len;
        sent -= (ssize_t)len;
    }
    job->is_writable = !has_failed && !is_sent(job);
}

/* Reads while it writes, and after a failed write, because a program may respond before it has read the whole body. */
static job_outcome_t exchange(const bridge_forward_t *self, forwarded_job_t *job, uint64_t until_us)
{
    for (;;) {
        if (job->is_writable) {
            send_some(job);
        }
        int events =
            wait_for(self, job->fd, job->is_writable ? POLLIN | POLLOUT : POLLIN, until_us);
        if (events <= 0) {
            return events == 0 ? JOB_LATE : JOB_BROKEN;
        }
        ssize_t got = bridge_socket_read(job->fd, &job->input);
        if (got == 0 || (got < 0 && errno != EAGAIN)) {
            bool is_whole = got == 0 && job->reply.ends_at_close && !await_exit(self, job);
            return is_whole ? JOB_REPLIED : JOB_BROKEN;
        }
        bridge_progress_t progress = bridge_message_read_reply(&job->reply, &job->input);
        if (progress != BRIDGE_MORE) {
            return progress == BRIDGE_COMPLETE ? JOB_REPLIED : JOB_INVALID;
        }
        /* A server that uses Nagle's algorithm holds back the body until its head is acknowledged. */
        (void)setsockopt(job->fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1}, sizeof(int));
    }
}

/* Takes `text`. */
static void fail(quoral_answer_t *answer, quoral_code_t code, char *text)
{
    quoral_answer_fail(answer, code, text);
    free(text);
}

/* A job is canceled only once it is overdue. Node closes a canceled connection although its handler continues, so
 * canceling at the deadline would make a hung program look idle and healthy. */
static uint64_t cancel_at_us(const forwarded_job_t *job)
{
    uint64_t left_us = job->deadline_us - earlier(clock_monotonic_us(), job->deadline_us);
    return job->deadline_us + (left_us > CLIENT_METER_GRACE_US ? left_us : CLIENT_METER_GRACE_US);
}

/* The end of its input tells the program to stop. Until it has, the job keeps its handler, or an overloaded program
 * would get ever more work. */
static void cancel_job(const bridge_forward_t *self, forwarded_job_t *job, quoral_answer_t *answer)
{
    (void)shutdown(job->fd, SHUT_WR);
    job->is_writable = false;
    uint64_t until_us = clock_monotonic_us() + OVERTIME_US;
    while (!self->is_draining && clock_monotonic_us() < until_us &&
           exchange(self, job, clock_monotonic_us() + DRAIN_CHECK_US) == JOB_LATE) {
    }
    quoral_answer_fail(answer, QUORAL_UNAVAILABLE,
                       "quoral: outcome unknown: the program did not reply in time");
}

static const char unreachable[] = "the worker cannot connect to its program";

static void hand_back(quoral_answer_t *answer, const char *reason)
{
    char *text = xasprintf("%s: %s", unreachable, reason);
    client_answer_hand_back(answer, text);
    free(text);
}

/* Returns false after answering the job. While the program runs, a job without a head waits for the port and then
 * fails: callers of --forward expect UNAVAILABLE, and a plain ZeroMQ caller cannot take a request back. */
static bool connect_job(const bridge_forward_t *self, forwarded_job_t *job, quoral_answer_t *answer)
{
    bool has_head = client_answer_head(answer) != NULL;
    uint64_t hand_back_us = has_head ? clock_monotonic_us() + HAND_BACK_US : DEADLINE_NONE;
    job->fd = connect_until(self, earlier(give_up_us(job), hand_back_us));
    if (job->fd >= 0) {
        return true;
    }
    const char *reason = strerror(errno);
    bool has_exited = poll(&(struct pollfd){.fd = self->cancel_fd, .events = POLLIN}, 1, 0) > 0;
    if (has_head || has_exited) {
        hand_back(answer, reason);
    } else {
        char *text = xasprintf("quoral: %s: %s", unreachable, reason);
        client_answer_fail_retryable(answer, text);
        free(text);
    }
    return false;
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
static bool run_job(const bridge_forward_t *self, forwarded_job_t *job, quoral_answer_t *answer)
{
    job_outcome_t outcome = exchange(self, job, cancel_at_us(job));
    const bridge_message_t *reply = &job->reply;
    if (outcome == JOB_LATE) {
        cancel_job(self, job, answer);
    } else if (outcome == JOB_BROKEN && !job->has_written) {
        hand_back(answer, strerror(ECONNRESET));
    } else if (outcome == JOB_BROKEN) {
        await_survival(self, job);
        client_answer_fail_retryable(
            answer,
            "quoral: outcome unknown: the program closed the connection without a complete reply");
    } else if (outcome == JOB_INVALID) {
        fail(answer, reply->status == 400 ? QUORAL_INTERNAL : bridge_message_code(reply->status),
             xasprintf("quoral: the program's reply is invalid: %s", reply->error));
    } else {
        pass_reply(self, reply, answer);
    }
    return outcome == JOB_REPLIED && reply->keep_alive && is_sent(job) &&
           byte_queue_len(&job->input) == 0;
}

/* Returns false after failing a request that the program must not get. */
static bool write_head(const bridge_forward_t *self, forwarded_job_t *job, buf_t *out,
                       quoral_answer_t *answer)
{
    const quoral_head_t *head = client_answer_head(answer);
    bridge_job_t details = {.program = &self->target,
                            .caller = quoral_answer_caller(answer),
                            .remaining_ms = quoral_answer_remaining_ms(answer),
                            .body = slice(job->unsent[1].iov_base, job->unsent[1].iov_len)};
    if (!head) {
        bridge_message_write_job(out, &details, &job->reply);
    } else if (!bridge_proxy_write_request(out, &details, head, &job->reply)) {
        fail(answer, bridge_message_code(job->reply.status),
             xasprintf("quoral: %s", job->reply.error));
        return false;
    }
    job->unsent[0] = (struct iovec){out->data, out->len};
    return true;
}

void bridge_forward_handle(bridge_forward_t *self, const quoral_bytes_t *frames, size_t frames_n,
                           quoral_answer_t *answer)
{
    if (frames_n != 1) {
        fail(answer, QUORAL_INVALID_ARGUMENT,
             xasprintf("quoral: an HTTP worker takes one frame, not %zu", frames_n));
        return;
    }
    uint64_t remaining_ms = quoral_answer_remaining_ms(answer);
    forwarded_job_t job = {.fd = take_idle(self),
                           .deadline_us = clock_monotonic_us() + remaining_ms * US_PER_MS,
                           .unsent[1] = {(void *)(uintptr_t)frames->data, frames->len},
                           .is_writable = true};
    if (job.fd < 0 && !connect_job(self, &job, answer)) {
        return;
    }
    buf_t head = {0};
    if (write_head(self, &job, &head, answer) && run_job(self, &job, answer)) {
        keep_idle(self, job.fd);
    } else {
        close(job.fd);
    }
    buf_deinit(&head);
    byte_queue_deinit(&job.input);
    bridge_message_deinit(&job.reply);
}

/* ---- the owner's side ---- */

bool bridge_forward_is_proxy(const bridge_forward_t *self)
{
    return self->is_proxy;
}

bool bridge_forward_check(bridge_forward_t *self, pid_t program)
{
    self->program = program;
    close_expired(self, clock_monotonic_us());
    return bridge_port_check(&self->port);
}

void bridge_forward_release_port(bridge_forward_t *self)
{
    bridge_port_release(&self->port);
}

void bridge_forward_expect_reload(bridge_forward_t *self)
{
    self->reload_end_us = clock_monotonic_us() + RELOAD_US;
}

void bridge_forward_drain(bridge_forward_t *self)
{
    self->is_draining = true;
}

void bridge_forward_cancel(bridge_forward_t *self)
{
    (void)eventfd_write(self->cancel_fd, 1);
    bridge_port_release(&self->port);
}

bridge_forward_t *bridge_forward_new(const char *url, bool is_proxy, size_t concurrency,
                                     const char **error_p)
{
    bridge_forward_t *self = xcalloc(1, sizeof *self + concurrency * sizeof *self->idle);
    pthread_mutex_init(&self->lock, NULL);
    self->is_proxy = is_proxy;
    self->cancel_fd = eventfd(0, EFD_CLOEXEC);
    if (self->cancel_fd < 0) {
        *error_p = strerror(errno);
    } else if (http_probe_parse_url(url, &self->target) || self->target.is_tls ||
               !bridge_socket_is_loopback(self->target.host)) {
        *error_p =
            "it must be an http URL on the loopback interface, such as http://127.0.0.1:8080";
    } else if (is_proxy && (strchr(self->target.path, '?') ||
                            bridge_path_check(slice_str(self->target.path)))) {
        *error_p = "it is a base URL, so it cannot have a query or a \"..\" segment";
    } else {
        *error_p = bridge_port_init(&self->port, &self->target);
    }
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
    close_expired(self, DEADLINE_NONE);
    if (self->cancel_fd >= 0) {
        close(self->cancel_fd);
    }
    bridge_port_deinit(&self->port);
    http_probe_target_deinit(&self->target);
    pthread_mutex_destroy(&self->lock);
    free(self);
}
