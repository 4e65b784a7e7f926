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
#include "cli/service/bridge/bridge_message.h"
#include "cli/service/bridge/bridge_port.h"
#include "cli/service/bridge/bridge_socket.h"
#include "client/native/workers/client_meter.h"

enum {
    /* A request fails if the server closes its idle connection just then. Gunicorn does that after only 2 s. */
    REUSE_US = 500000,
    RELOAD_US = 10000000,
    RETRY_US = 50000,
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
    bool is_writable;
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

/* Pools do not retry after an error, so a broken connection is reported only if the program survives it. A wrapper
 * such as `npm start` exits some time after its server, whose closed port is the only sign until then. */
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

/* Returns whether the connection can carry another request. */
static bool run_job(const bridge_forward_t *self, forwarded_job_t *job, quoral_answer_t *answer)
{
    job_outcome_t outcome = exchange(self, job, cancel_at_us(job));
    const bridge_message_t *reply = &job->reply;
    quoral_code_t code = bridge_message_code(reply->status);
    if (outcome == JOB_LATE) {
        cancel_job(self, job, answer);
    } else if (outcome == JOB_BROKEN) {
        await_survival(self, job);
        quoral_answer_fail(
            answer, QUORAL_UNAVAILABLE,
            "quoral: outcome unknown: the program closed the connection without a complete reply");
    } else if (outcome == JOB_INVALID) {
        fail(answer, code == QUORAL_RESOURCE_EXHAUSTED ? code : QUORAL_INTERNAL,
             xasprintf("quoral: the program's reply is invalid: %s", reply->error));
    } else if (code != QUORAL_OK) {
        fail(answer, code, bridge_message_error_text(reply));
    } else {
        quoral_answer_add(answer, (quoral_bytes_t){reply->body.data, reply->body.len});
    }
    return outcome == JOB_REPLIED && reply->keep_alive && is_sent(job) &&
           byte_queue_len(&job->input) == 0;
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
                           .is_writable = true};
    job.fd = job.fd >= 0 ? job.fd : connect_until(self, give_up_us(&job));
    if (job.fd < 0) {
        fail(answer, QUORAL_UNAVAILABLE,
             xasprintf("quoral: the worker cannot connect to its program: %s", strerror(errno)));
        return;
    }
    buf_t head = {0};
    bridge_message_write_job(&head, &self->target, quoral_answer_caller(answer),
                             quoral_answer_remaining_ms(answer), frames->len);
    job.unsent[0] = (struct iovec){head.data, head.len};
    job.unsent[1] = (struct iovec){(void *)(uintptr_t)frames->data, frames->len};
    if (run_job(self, &job, answer)) {
        keep_idle(self, job.fd);
    } else {
        close(job.fd);
    }
    buf_deinit(&head);
    byte_queue_deinit(&job.input);
    bridge_message_deinit(&job.reply);
}

/* ---- the owner's side ---- */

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

bridge_forward_t *bridge_forward_new(const char *url, size_t concurrency, const char **error_p)
{
    bridge_forward_t *self = xcalloc(1, sizeof *self + concurrency * sizeof *self->idle);
    pthread_mutex_init(&self->lock, NULL);
    self->cancel_fd = eventfd(0, EFD_CLOEXEC);
    if (self->cancel_fd < 0) {
        *error_p = strerror(errno);
    } else if (http_probe_parse_url(url, &self->target) || self->target.is_tls ||
               !bridge_socket_is_loopback(self->target.host)) {
        *error_p =
            "it must be an http URL on the loopback interface, such as http://127.0.0.1:8080";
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
