#include "server/log/log_output_shell.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct queued_line {
    struct queued_line *next;
    slice_t text;
    bool is_exit_reason;
} queued_line_t;

struct log_output {
    log_output_cfg_t cfg;
    bool is_journal;
    pthread_t thread;
    sem_t wake;
    atomic_bool has_thread, is_stopping;
    atomic_bool skips_backlog; /* the process is about to exit, and the output is too slow */

    _Atomic(queued_line_t *) newest; /* each line links to the one before it */
    queued_line_t last;              /* for log_output_put_last, which cannot allocate */
    _Atomic size_t queued_bytes;
    _Atomic uint64_t accepted, finished, lost; /* running totals of lines */
    uint64_t reported;                         /* the part of `lost` that a warning has covered */
};

/* ---- the writer thread ---- */

/* Each line gets its own write(), so that it does not mix with the lines of processes that share the output. */
static bool write_line(const log_output_t *self, slice_t line)
{
    size_t first = self->is_journal ? 0 : LOG_PRIORITY_BYTES;
    for (size_t at = first; at < line.len;) {
        ssize_t done = write(self->cfg.fd, line.data + at, line.len - at);
        if (done > 0) {
            at += (size_t)done;
        } else if (done < 0 && errno == EAGAIN) { /* the parent process has set O_NONBLOCK */
            (void)poll(&(struct pollfd){.fd = self->cfg.fd, .events = POLLOUT}, 1, -1);
        } else if (done == 0 || errno != EINTR) {
            return false;
        }
    }
    if (self->cfg.rotating) {
        log_file_written(self->cfg.rotating, line.len - first);
    }
    return true;
}

static void report_loss(log_output_t *self)
{
    uint64_t lost = self->lost;
    if (lost == self->reported) {
        return;
    }
    buf_t line = {0};
    self->cfg.describe_loss(self->cfg.context, lost - self->reported, &line);
    if (write_line(self, buf_slice(&line))) {
        self->reported = lost;
    }
    buf_deinit(&line);
}

/* Empties the queue, and returns its lines with the oldest first. */
static queued_line_t *take_lines(log_output_t *self)
{
    queued_line_t *oldest = NULL;
    queued_line_t *line = atomic_exchange(&self->newest, NULL);
    while (line) {
        queued_line_t *older = line->next;
        line->next = oldest;
        oldest = line;
        line = older;
    }
    return oldest;
}

static void write_queued(log_output_t *self)
{
    queued_line_t *next = NULL;
    for (queued_line_t *line = take_lines(self); line; line = next) {
        next = line->next;
        if ((self->skips_backlog && !line->is_exit_reason) || !write_line(self, line->text)) {
            self->lost++;
        }
        self->queued_bytes -= line->text.len;
        if (line != &self->last) {
            free(line);
        }
        if (!next && !self->newest) {
            report_loss(self);
            self->skips_backlog = false;
        }
        self->finished++;
    }
}

static void *run_writer(void *context)
{
    log_output_t *self = context;
    while (!self->is_stopping) {
        (void)sem_wait(&self->wake);
        write_queued(self);
    }
    return NULL;
}

/* ---- queueing ---- */

static void enqueue(log_output_t *self, queued_line_t *line)
{
    self->queued_bytes += line->text.len;
    self->accepted++;
    queued_line_t *previous = self->newest;
    do {
        line->next = previous;
    } while (!atomic_compare_exchange_weak(&self->newest, &previous, line));
    sem_post(&self->wake);
}

void log_output_put(log_output_t *self, slice_t line, bool is_exit_reason)
{
    if (!is_exit_reason && self->queued_bytes >= LOG_QUEUE_BYTES) {
        self->lost++;
        return;
    }
    queued_line_t *copy = xmalloc(sizeof *copy + line.len);
    memcpy(copy + 1, line.data, line.len);
    *copy = (queued_line_t){.text = slice(copy + 1, line.len), .is_exit_reason = is_exit_reason};
    enqueue(self, copy);
}

void log_output_put_last(log_output_t *self, slice_t line)
{
    /* The reason may be that the writer thread could not be created, or has itself run out of memory. */
    if (!self->has_thread || pthread_equal(self->thread, pthread_self())) {
        (void)write_line(self, line);
        return;
    }
    self->last = (queued_line_t){.text = line, .is_exit_reason = true};
    enqueue(self, &self->last);
}

uint64_t log_output_lost(const log_output_t *self)
{
    return self->lost;
}

/* ---- flushing ---- */

/* A pipe outlives the process. Enlarging a full one leaves the reason for the exit to a reader that resumes later. */
static void skip_backlog(log_output_t *self)
{
    enum { EXTRA_BYTES = 128 << 10 }; /* enough to finish a long line first */
    if (atomic_exchange(&self->skips_backlog, true)) {
        return;
    }
    int pipe_bytes = fcntl(self->cfg.fd, F_GETPIPE_SZ);
    if (pipe_bytes > 0) {
        (void)fcntl(self->cfg.fd, F_SETPIPE_SZ, pipe_bytes + EXTRA_BYTES);
    }
}

bool log_outputs_flush(log_output_t *const *outputs, size_t count)
{
    assert(count <= LIMIT_LOG_OUTPUTS);
    uint64_t targets[LIMIT_LOG_OUTPUTS]; /* other threads may keep logging */
    for (size_t i = 0; i < count; i++) {
        targets[i] = outputs[i]->accepted;
    }
    uint64_t began_us = clock_monotonic_us();
    for (;;) {
        uint64_t waited_s = (clock_monotonic_us() - began_us) / 1000000;
        bool is_done = true;
        for (size_t i = 0; i < count; i++) {
            bool is_pending = outputs[i]->finished < targets[i];
            if (is_pending && waited_s >= LOG_FLUSH_S - 1) {
                skip_backlog(outputs[i]);
            }
            is_done &= !is_pending;
        }
        if (is_done || waited_s >= LOG_FLUSH_S) {
            return is_done;
        }
        (void)poll(NULL, 0, 1);
    }
}

/* ---- lifecycle ---- */

/* $JOURNAL_STREAM holds the device and inode of the stream that the journal reads (systemd.exec(5)). */
static bool is_journal(int file)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat info;
    if (!stream || fstat(file, &info) != 0) {
        return false;
    }
    char *own = xasprintf("%ju:%ju", (uintmax_t)info.st_dev, (uintmax_t)info.st_ino);
    bool is_same = strcmp(own, stream) == 0;
    free(own);
    return is_same;
}

log_output_t *log_output_new(const log_output_cfg_t *cfg)
{
    log_output_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->is_journal = is_journal(cfg->fd);
    sem_init(&self->wake, 0, 0);
    return self;
}

void log_output_start(log_output_t *self)
{
    self->thread = thread_start("log-writer", run_writer, self);
    self->has_thread = true;
}

void log_output_destroy(log_output_t **self_p)
{
    log_output_t *self = *self_p;
    *self_p = NULL;
    if (self->has_thread) {
        self->is_stopping = true;
        sem_post(&self->wake);
        pthread_join(self->thread, NULL);
    }
    sem_destroy(&self->wake);
    free(self);
}
