#include "client/native/workers/client_serve_streams.h"

#include <assert.h>

#include "base/min_max.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "client/native/workers/client_serve_callers.h"

static const char not_a_stream[] = "quoral: the handler replies in pieces, but the caller expects "
                                   "one reply; call it with quoral_pool_stream or pool.stream()";
static const char *const stop_texts[] = {
    [QUORAL_CANCELLED] = "quoral: the stream was canceled",
    [QUORAL_DEADLINE_EXCEEDED] =
        "quoral: the handler did not send the stream's next piece within the timeout",
    [QUORAL_PERMISSION_DENIED] = "quoral: the caller may no longer call this service",
    [QUORAL_FAILED_PRECONDITION] = not_a_stream,
    [QUORAL_UNAVAILABLE] = "quoral: the worker is draining, and has ended the stream",
};

/* ---- deadlines ---- */

static void notify(const client_serve_t *self, client_serve_job_t *job)
{
    if (self->cfg.on_change) {
        self->cfg.on_change(self->cfg.arg, job);
    }
}

/* A job that has been told to stop must return in any case, so its deadline runs without credit too. */
static void restart_deadline(client_serve_job_t *job, uint64_t from_us)
{
    bool is_suspended = job->credit <= 0 && job->stopped == QUORAL_OK;
    job->restarted_us = from_us;
    job->deadline_us = is_suspended || job->timeout_ms == CLIENT_POOL_NO_DEADLINE
                           ? DEADLINE_NONE
                           : from_us + (uint64_t)job->timeout_ms * US_PER_MS;
}

/* A deadline that has passed never restarts, because the handler may already be skipping the rest of its work. */
static bool check_late(client_serve_job_t *job, uint64_t now_us)
{
    job->is_late |= now_us >= job->deadline_us;
    return job->is_late;
}

static uint32_t finite_timeout_ms(const client_serve_job_t *job)
{
    return job->timeout_ms == CLIENT_POOL_NO_DEADLINE ? CLIENT_POOL_CANCELED_MS : job->timeout_ms;
}

void client_serve_streams_stop(client_serve_t *self, client_serve_job_t *job, quoral_code_t code,
                               uint64_t now_us)
{
    if (job->stopped != QUORAL_OK) {
        return;
    }
    job->stopped = code;
    if (job->deadline_us == DEADLINE_NONE) {
        job->timeout_ms = finite_timeout_ms(job);
        restart_deadline(job, now_us);
    }
    notify(self, job);
}

/* ---- pieces ---- */

/* Returns why the job's stream cannot continue, or QUORAL_OK. */
static quoral_code_t obstacle(client_serve_job_t *job, uint64_t now_us)
{
    if (!job->takes_pieces) {
        return QUORAL_FAILED_PRECONDITION;
    }
    if (job->stopped != QUORAL_OK) {
        return job->stopped;
    }
    return check_late(job, now_us) ? QUORAL_DEADLINE_EXCEEDED : QUORAL_OK;
}

bool client_serve_send_piece(client_serve_t *self, client_serve_job_t *job, size_t bytes,
                             slice_t head, uint64_t now_us)
{
    job->is_stream = true;
    if (job->is_disconnected) {
        client_serve_streams_stop(self, job, QUORAL_CANCELLED, now_us);
    } else if (job->takes_pieces && self->cfg.may_call && !self->cfg.may_call(self->cfg.arg, job)) {
        /* Unlike a reply, a stream could go on forever. */
        client_serve_streams_stop(self, job, QUORAL_PERMISSION_DENIED, now_us);
    }
    if (obstacle(job, now_us) != QUORAL_OK) {
        return false;
    }
    assert(job->credit > 0);
    if (!job->has_begun) {
        job->has_begun = true;
        job->begun_us = now_us;
        TAILQ_INSERT_TAIL(&self->streams, job, stream_link);
        self->streams_us = 0;
    }
    job->has_data |= bytes > 0;
    job->credit -= (int64_t)bytes + CLIENT_POOL_PIECE_OVERHEAD;
    restart_deadline(job, now_us);
    client_serve_send_envelope(
        self, job->caller,
        (client_pool_header_t){.status = CLIENT_POOL_PIECE, .id = job->id, .extension = head});
    return true;
}

void client_serve_streams_credit(client_serve_t *self, client_serve_job_t *job,
                                 const client_pool_header_t *control, uint64_t now_us)
{
    if (!job->has_begun || obstacle(job, now_us) != QUORAL_OK) {
        return;
    }
    bool had_credit = job->credit > 0;
    bool has_new_timeout = job->timeout_ms != control->remaining_ms;
    job->credit += job->credit < UINT32_MAX ? control->credit : 0; /* it cannot overflow */
    job->timeout_ms = control->remaining_ms;
    if (has_new_timeout || had_credit != (job->credit > 0)) {
        restart_deadline(job, had_credit ? job->restarted_us : now_us);
        self->streams_us = has_new_timeout ? 0 : self->streams_us;
        notify(self, job);
    }
}

void client_serve_streams_finish(client_serve_t *self, client_serve_job_t *job,
                                 client_serve_outcome_t *outcome, uint64_t now_us)
{
    if (job->has_begun) {
        TAILQ_REMOVE(&self->streams, job, stream_link);
        outcome->is_handed_back = false;
    }
    quoral_code_t code = job->is_stream ? obstacle(job, now_us) : QUORAL_OK;
    if (code != QUORAL_OK) {
        *outcome =
            (client_serve_outcome_t){.code = code, .counts_as = code, .text = stop_texts[code]};
    }
}

/* ---- drains ---- */

void client_serve_drain_streams(client_serve_t *self, uint64_t window_us, uint64_t now_us)
{
    if (self->drain_us == DEADLINE_NONE) {
        self->drain_us = now_us;
        self->drain_window_us = window_us;
    }
}

static uint64_t drain_end_us(const client_serve_t *self, const client_serve_job_t *job)
{
    return larger(self->drain_us, job->begun_us) +
           larger(self->drain_window_us, (uint64_t)finite_timeout_ms(job) * US_PER_MS);
}

/* The caller need not wait for a handler that is slow to return. */
static void end_by_drain(client_serve_t *self, client_serve_job_t *job, uint64_t now_us)
{
    job->is_answered = true;
    client_serve_block(self, job->caller);
    client_serve_send_envelope(self, job->caller,
                               (client_pool_header_t){.status = CLIENT_POOL_FAILED,
                                                      .code = QUORAL_UNAVAILABLE,
                                                      .id = job->id});
    self->cfg.send(self->cfg.arg, slice_str(stop_texts[QUORAL_UNAVAILABLE]), false);
    client_serve_streams_stop(self, job, QUORAL_UNAVAILABLE, now_us);
}

uint64_t client_serve_streams_step(client_serve_t *self, uint64_t now_us)
{
    if (self->drain_us == DEADLINE_NONE) {
        return DEADLINE_NONE;
    }
    if (now_us < self->streams_us) {
        return self->streams_us;
    }
    self->streams_us = DEADLINE_NONE;
    client_serve_job_t *job = NULL;
    TAILQ_FOREACH (job, &self->streams, stream_link) {
        uint64_t end_us = job->stopped == QUORAL_OK ? drain_end_us(self, job) : DEADLINE_NONE;
        if (now_us >= end_us) {
            end_by_drain(self, job, now_us);
        } else {
            self->streams_us = earlier(self->streams_us, end_us);
        }
    }
    return self->streams_us;
}
