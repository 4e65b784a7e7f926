#include "client/native/api/client_log_shell.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/queue.h>
#include <unistd.h>

#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/api/client_fork_shell.h"
#include "client/native/client_thread_shell.h"

typedef struct log_message {
    STAILQ_ENTRY(log_message) link;
    size_t lost_after; /* messages that were dropped between this one and the next */
    size_t len;
    char text[];
} log_message_t;

struct client_log {
    client_log_output_t output;
    void *arg;
    unsigned fork_count;

    pthread_mutex_t lock;
    pthread_cond_t has_work, has_written;
    pthread_t thread;
    bool has_thread;                  /* the first message starts it */
    STAILQ_HEAD(, log_message) queue; /* a message stays in it until it is written */
    log_message_t *newest;            /* valid unless the queue is empty */
    size_t bytes;
    uint64_t written_n;
    uint64_t waited_us, second_ends_us; /* how long callers have waited in the current second */
    int error;
    bool is_stopping;
    bool is_abandoned; /* the thread must free the log */
};

static _Thread_local const client_log_t *thread_log; /* the log that owns this thread */

static void remove_oldest(client_log_t *self)
{
    log_message_t *message = STAILQ_FIRST(&self->queue);
    STAILQ_REMOVE_HEAD(&self->queue, link);
    self->bytes -= sizeof *message + message->len;
    free(message);
}

static void free_log(client_log_t *self)
{
    while (!STAILQ_EMPTY(&self->queue)) {
        remove_oldest(self);
    }
    pthread_cond_destroy(&self->has_work);
    pthread_cond_destroy(&self->has_written);
    pthread_mutex_destroy(&self->lock);
    free(self->arg);
    free(self);
}

/* ---- the log's thread ---- */

/* Releases the lock while the output runs. */
static void write_oldest(client_log_t *self)
{
    log_message_t *message = STAILQ_FIRST(&self->queue);
    pthread_mutex_unlock(&self->lock);
    int error = self->output.write(self->arg, slice(message->text, message->len));
    pthread_mutex_lock(&self->lock);
    self->error = self->error ? self->error : error;
    while (message->lost_after > 0 && !self->is_abandoned) {
        size_t lost = message->lost_after;
        message->lost_after = 0;
        pthread_mutex_unlock(&self->lock);
        self->output.report_loss(self->arg, lost);
        pthread_mutex_lock(&self->lock);
    }
    remove_oldest(self);
    self->written_n++;
    pthread_cond_broadcast(&self->has_written);
}

static void *run(void *arg)
{
    client_log_t *self = arg;
    thread_log = self;
    pthread_mutex_lock(&self->lock);
    while (!self->is_stopping) {
        if (STAILQ_EMPTY(&self->queue)) {
            pthread_cond_wait(&self->has_work, &self->lock);
        } else {
            write_oldest(self);
        }
    }
    bool is_abandoned = self->is_abandoned;
    pthread_mutex_unlock(&self->lock);
    if (is_abandoned) {
        free_log(self);
    }
    return NULL;
}

int client_log_write_fd(int fd, slice_t text)
{
    for (size_t at = 0; at < text.len;) {
        ssize_t done = write(fd, text.data + at, text.len - at);
        if (done > 0) {
            at += (size_t)done;
        } else if (done < 0 && errno == EAGAIN) { /* another process has set O_NONBLOCK */
            (void)poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        } else if (done == 0 || errno != EINTR) {
            return done == 0 ? EIO : errno;
        }
    }
    return 0;
}

/* ---- other threads ---- */

/* Without a thread, the messages stay queued until a later attempt succeeds. */
static bool start_thread(client_log_t *self)
{
    self->has_thread = self->has_thread || client_thread_start(&self->thread, run, self) == 0;
    return self->has_thread;
}

static void wait_for_oldest(client_log_t *self)
{
    uint64_t began_us = client_now_us();
    if (began_us >= self->second_ends_us) {
        self->second_ends_us = began_us + US_PER_S;
        self->waited_us = 0;
    }
    uint64_t until_us =
        began_us + CLIENT_LOG_WAIT_US - earlier(self->waited_us, CLIENT_LOG_WAIT_US);
    uint64_t now_us = began_us;
    for (uint64_t seen_n = self->written_n; seen_n == self->written_n && now_us < until_us;) {
        client_cond_wait(&self->has_written, &self->lock, until_us - now_us);
        now_us = client_now_us();
    }
    self->waited_us += now_us - began_us;
}

static void enqueue(client_log_t *self, slice_t text)
{
    log_message_t *message = xcalloc(1, sizeof *message + text.len + 1);
    message->len = text.len;
    memcpy(message->text, text.data, text.len);
    bool is_only = STAILQ_EMPTY(&self->queue);
    STAILQ_INSERT_TAIL(&self->queue, message, link);
    self->newest = message;
    self->bytes += sizeof *message + text.len;
    pthread_cond_signal(&self->has_work);
    if (start_thread(self) && is_only) {
        wait_for_oldest(self);
    }
}

int client_log_put(client_log_t *self, slice_t text)
{
    if (self->fork_count !=
        client_fork_count()) { /* a child has neither the thread nor the lease */
        return self->output.write(self->arg, text);
    }
    pthread_mutex_lock(&self->lock);
    if (self->bytes < CLIENT_LOG_QUEUE_BYTES) {
        enqueue(self, text);
    } else {
        self->newest->lost_after++;
    }
    int error = self->error;
    pthread_mutex_unlock(&self->lock);
    return error;
}

void client_log_flush(client_log_t *self)
{
    if (!self) {
        return;
    }
    uint64_t timeout_us = self->output.must_finish ? UINT64_MAX : CLIENT_LOG_FLUSH_US;
    uint64_t began_us = client_now_us();
    pthread_mutex_lock(&self->lock);
    for (uint64_t waited_us = 0;
         !STAILQ_EMPTY(&self->queue) && waited_us < timeout_us && start_thread(self);
         waited_us = client_now_us() - began_us) {
        client_cond_wait(&self->has_written, &self->lock, timeout_us - waited_us);
    }
    pthread_mutex_unlock(&self->lock);
}

bool client_log_is_own_thread(const client_log_t *self)
{
    return self && thread_log == self;
}

/* ---- life cycle ---- */

client_log_t *client_log_new(client_log_output_t output, const void *arg, size_t arg_bytes)
{
    client_log_t *self = xcalloc(1, sizeof *self);
    self->output = output;
    self->arg = memcpy(xmalloc(arg_bytes), arg, arg_bytes);
    self->fork_count = client_fork_count();
    pthread_mutex_init(&self->lock, NULL);
    pthread_cond_init(&self->has_work, NULL);
    client_cond_init(&self->has_written);
    STAILQ_INIT(&self->queue);
    return self;
}

int client_log_destroy(client_log_t **self_p)
{
    client_log_t *self = *self_p;
    *self_p = NULL;
    if (!self || self->fork_count != client_fork_count()) {
        return 0;
    }
    client_log_flush(self);
    pthread_mutex_lock(&self->lock);
    bool is_blocked = self->has_thread && !STAILQ_EMPTY(&self->queue);
    int error = self->error || STAILQ_EMPTY(&self->queue) ? self->error : EAGAIN;
    self->is_stopping = true;
    self->is_abandoned = is_blocked;
    if (is_blocked) {
        pthread_detach(self->thread);
    }
    pthread_cond_signal(&self->has_work);
    pthread_mutex_unlock(&self->lock);
    if (!is_blocked) {
        if (self->has_thread) {
            pthread_join(self->thread, NULL);
        }
        free_log(self);
    }
    return error;
}
