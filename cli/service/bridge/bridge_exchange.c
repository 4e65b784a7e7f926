#include "cli/service/bridge/bridge_exchange.h"

#include <assert.h>

#include "base/min_max.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "cli/service/bridge/bridge_fields.h"
#include "client/native/workers/client_meter.h"
#include "messages/limits.h"

enum {
    HAND_BACK_US = 1000000, /* a pool waits as long before it tries the same worker again */
    PATIENCE_US = 30000000, /* for a program that does not listen, or is exiting */
    BROKEN_US = 50000,      /* a program that is about to exit needs a moment to begin */
    OVERTIME_US = 60000000,
    DRAIN_CHECK_US = 250000,
    /* For a job without a deadline, which nobody cancels. It would hold its place forever if a ROUTER ignored it. */
    ROUTER_TIMEOUT_US = 60000000,
    UNANSWERED_US = 10000000, /* from then on, a ROUTER may have ignored its job */
    /* Many servers send even a short response in chunks. It keeps its retries if it ends within both of these. */
    BUFFER_US = 100000,
    BUFFER_BYTES = 4 << 20,
};

static void enter(bridge_exchange_t *self, bridge_exchange_phase_t phase, uint64_t due_us)
{
    self->phase = phase;
    self->due_us = due_us;
}

/* A head alone is no answer, because frameworks send a stream's head before they run its generator. */
static void finish(bridge_exchange_t *self, bridge_outcome_t outcome)
{
    if (self->is_canceled && outcome != BRIDGE_OUTCOME_REPLIED && outcome != BRIDGE_OUTCOME_LATE) {
        const bridge_message_t *reply = &self->reply;
        bool is_unanswered = reply->has_head ? reply->body.len + reply->taken_bytes == 0
                                             : outcome == BRIDGE_OUTCOME_LOST;
        outcome = is_unanswered ? BRIDGE_OUTCOME_UNANSWERED : BRIDGE_OUTCOME_CANCELED;
    }
    self->outcome = outcome;
    enter(self, BRIDGE_EXCHANGE_DONE, DEADLINE_NONE);
}

static uint64_t left_us(const bridge_exchange_t *self, uint64_t now_us)
{
    return self->deadline_us - earlier(now_us, self->deadline_us);
}

/* Leaves half of the job's time, so that its caller gets the reason for a failure instead of a timeout. */
static uint64_t give_up_us(const bridge_exchange_t *self, uint64_t now_us)
{
    return now_us + earlier(left_us(self, now_us) / 2, PATIENCE_US);
}

/* A request that is being repeated may have run, so its pool must not take it for unsent. */
static void give_up(bridge_exchange_t *self, const char *why)
{
    self->why = why;
    finish(self, self->has_written ? BRIDGE_OUTCOME_LOST : BRIDGE_OUTCOME_UNSENT);
}

/* An error page fails a request without a head, and becomes the error's text. */
static bool fits_stream(const bridge_message_t *reply)
{
    return reply->has_head &&
           (reply->is_chunked || reply->ends_at_close || reply->body_bytes > LIMIT_POOL_BYTES) &&
           (reply->is_proxied || bridge_message_code(reply->status) == QUORAL_OK);
}

/* ---- connecting ---- */

/* Only a pool can take a request back, so other jobs wait longer. The time counts only once an attempt has failed. */
static void start_connecting(bridge_exchange_t *self, uint64_t now_us)
{
    self->cfg.has_connection = false;
    self->until_us = earlier(give_up_us(self, now_us),
                             self->cfg.is_for_pool ? now_us + HAND_BACK_US : DEADLINE_NONE);
    enter(self, BRIDGE_EXCHANGE_CONNECTING, DEADLINE_NONE);
}

static void start_running(bridge_exchange_t *self, uint64_t now_us)
{
    if (self->is_router && self->cfg.remaining_ms == UINT32_MAX && !self->cfg.ends_with_caller) {
        self->deadline_us = now_us + ROUTER_TIMEOUT_US;
    }
    uint64_t late_us = self->deadline_us + CLIENT_METER_GRACE_US;
    self->until_us = larger(late_us, self->deadline_us + left_us(self, now_us));
    enter(self, BRIDGE_EXCHANGE_RUNNING,
          self->is_router ? earlier(now_us + UNANSWERED_US, self->until_us) : late_us);
}

static void on_connecting(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                          bridge_event_t event)
{
    if (event == BRIDGE_EVENT_REFUSED) {
        self->due_us = self->until_us;
    } else if (event != BRIDGE_EVENT_CONNECTED) {
        give_up(self, event == BRIDGE_EVENT_EXITED ? "it has exited" : self->why);
    } else if (env->is_zeromq) {
        /* A job that has spent its time in a queue must not make the program look unreachable. */
        enter(self, BRIDGE_EXCHANGE_GREETING, larger(self->until_us, env->now_us + HAND_BACK_US));
    } else {
        start_running(self, env->now_us);
    }
}

static void on_greeting(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                        bridge_event_t event)
{
    if (event == BRIDGE_EVENT_GREETED) {
        start_running(self, env->now_us);
    } else {
        give_up(self, "it did not complete the ZeroMQ handshake");
    }
}

/* ---- overdue jobs ---- */

/* A ROUTER may never reply, and a stream ends only when its connection is closed. */
static void continue_overtime(bridge_exchange_t *self, const bridge_exchange_env_t *env)
{
    if (self->is_router || self->reply.has_head || env->is_draining(env->arg) ||
        env->now_us >= self->until_us) {
        finish(self, BRIDGE_OUTCOME_LATE);
    } else {
        enter(self, BRIDGE_EXCHANGE_OVERTIME, env->now_us + DRAIN_CHECK_US);
    }
}

/* The caller has already timed out, so the advice goes to the log. */
static void start_overtime(bridge_exchange_t *self, const bridge_exchange_env_t *env)
{
    static const char late[] =
        "the program did not reply in time. If its jobs are slow, raise the callers' timeout "
        "(--command-timeout). If they queue inside it, lower --concurrency";
    static const char unanswered[] =
        "the program did not reply in time. If its jobs are slow, raise the callers' timeout "
        "(--command-timeout). Raise --concurrency if it ignores some requests, and lower it if "
        "they queue inside it";
    static const char endless[] =
        "the program did not finish a response in time. It was buffered, because it has a "
        "Content-Length or its caller takes no streams. Raise the callers' timeout "
        "(--command-timeout)";
    static const char silent[] =
        "the program did not continue a stream in time. Make it send something more often, or "
        "raise the callers' timeout (--command-timeout)";
    self->why = self->reply.has_head ? endless : late;
    self->why = self->phase == BRIDGE_EXCHANGE_STREAMING ? silent : self->why;
    self->why = self->is_router ? unanswered : self->why;
    env->warn(env->arg, self->why);
    self->until_us = env->now_us + OVERTIME_US;
    continue_overtime(self, env);
}

/* Returns whether a canceled job is late only because its reply is buffered. As a stream, it would be in time. */
static bool is_lively_stream(const bridge_exchange_t *self, uint64_t now_us)
{
    return self->forgoes_stream && fits_stream(&self->reply) &&
           now_us < self->heard_us + (uint64_t)self->cfg.remaining_ms * US_PER_MS;
}

/* A late job is stopped only once it is overdue. Node closes a half-closed connection although its handler continues,
 * so stopping at the deadline would make a hung program look idle and healthy. A response that has begun is not worth
 * that wait. A job that a ROUTER ignores looks like a slow one, so it keeps its place too. */
static void check_running(bridge_exchange_t *self, const bridge_exchange_env_t *env)
{
    if (is_lively_stream(self, env->now_us)) {
        finish(self, BRIDGE_OUTCOME_CANCELED);
    } else if (self->reply.has_head || env->now_us >= self->until_us) {
        start_overtime(self, env);
    } else if (!self->is_router) {
        self->due_us = self->until_us;
    } else if (env->has_waiting(env->arg)) {
        env->warn(env->arg,
                  "the program's ROUTER socket has not answered a request for 10 s, while "
                  "others wait. If it ignores some requests, or can handle several at a time, "
                  "raise --concurrency. Callers of ignored requests need a --command-timeout");
        self->due_us = self->until_us;
    } else {
        self->due_us = earlier(env->now_us + US_PER_S, self->until_us);
    }
}

void bridge_exchange_move_deadline(bridge_exchange_t *self, uint64_t deadline_us,
                                   uint64_t overdue_us)
{
    self->deadline_us = deadline_us;
    if (self->phase == BRIDGE_EXCHANGE_RUNNING || self->phase == BRIDGE_EXCHANGE_STREAMING) {
        uint64_t late_us =
            deadline_us == DEADLINE_NONE ? DEADLINE_NONE : deadline_us + CLIENT_METER_GRACE_US;
        self->until_us = overdue_us;
        self->due_us = self->is_router ? earlier(self->due_us, overdue_us) : late_us;
    }
}

/* ---- streams and cancellation ---- */

static void consider_stream(bridge_exchange_t *self, uint64_t now_us)
{
    const bridge_message_t *reply = &self->reply;
    self->stream_us = self->stream_us ? self->stream_us : now_us + BUFFER_US;
    if (now_us >= self->stream_us || reply->body.len >= BUFFER_BYTES ||
        reply->body_bytes > LIMIT_POOL_BYTES || bridge_fields_are_event_stream(&reply->fields)) {
        enter(self, BRIDGE_EXCHANGE_STREAMING, self->until_us);
    } else {
        self->due_us = self->stream_us;
    }
}

/* A program may not notice a half-close while it writes, so a stream loses its connection. Any other job that the
 * program has got keeps its place, and its reply is delivered whole. */
static void cancel(bridge_exchange_t *self)
{
    self->is_canceled = true;
    self->forgoes_stream |= self->reply.may_stream;
    self->reply.may_stream = false;
    if (self->phase == BRIDGE_EXCHANGE_CONNECTING || self->phase == BRIDGE_EXCHANGE_GREETING ||
        self->phase == BRIDGE_EXCHANGE_STREAMING) {
        finish(self, BRIDGE_OUTCOME_CANCELED);
    }
}

/* ---- the reply ---- */

bool bridge_exchange_may_repeat(const bridge_exchange_t *self, const bridge_exchange_env_t *env)
{
    return self->cfg.has_connection && !self->reply.has_head && !self->is_canceled &&
           (!self->has_written || (self->cfg.is_idempotent && !env->is_zeromq));
}

static void on_running(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                       bridge_event_t event)
{
    /* What looks like a malformed head may be the surplus of the previous response. */
    bool has_failed = event == BRIDGE_EVENT_CLOSED || event == BRIDGE_EVENT_RESET ||
                      (event == BRIDGE_EVENT_INVALID && self->reply.status == 400);
    if (event == BRIDGE_EVENT_UNFRAMED || (has_failed && bridge_exchange_may_repeat(self, env))) {
        bridge_message_deinit(&self->reply);
        start_connecting(self, env->now_us);
    } else if (event == BRIDGE_EVENT_DUE) {
        check_running(self, env);
    } else if (event == BRIDGE_EVENT_REPLIED || event == BRIDGE_EVENT_INVALID) {
        finish(self,
               event == BRIDGE_EVENT_REPLIED ? BRIDGE_OUTCOME_REPLIED : BRIDGE_OUTCOME_INVALID);
    } else if (event == BRIDGE_EVENT_EXITED || !self->has_written) {
        give_up(self, "Connection reset by peer");
    } else if (event == BRIDGE_EVENT_RESET || !self->reply.ends_at_close) {
        self->until_us = give_up_us(self, env->now_us);
        enter(self, BRIDGE_EXCHANGE_BROKEN, earlier(self->until_us, env->now_us + BROKEN_US));
    } else if (env->is_exiting(env->arg)) {
        enter(self, BRIDGE_EXCHANGE_ENDING, give_up_us(self, env->now_us));
    } else {
        finish(self, BRIDGE_OUTCOME_REPLIED);
    }
}

static void on_broken(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                      bridge_event_t event)
{
    if (event == BRIDGE_EVENT_REFUSED) {
        self->due_us = self->until_us;
    } else if (event != BRIDGE_EVENT_DUE || self->phase != BRIDGE_EXCHANGE_BROKEN) {
        finish(self, BRIDGE_OUTCOME_LOST);
    } else if (env->is_exiting(env->arg)) {
        enter(self, BRIDGE_EXCHANGE_EXITING, give_up_us(self, env->now_us));
    } else {
        enter(self, BRIDGE_EXCHANGE_CHECKING, DEADLINE_NONE);
    }
}

static void step_phase(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                       bridge_event_t event)
{
    switch (self->phase) {
    case BRIDGE_EXCHANGE_CONNECTING: on_connecting(self, env, event); break;
    case BRIDGE_EXCHANGE_GREETING: on_greeting(self, env, event); break;
    case BRIDGE_EXCHANGE_RUNNING:
    case BRIDGE_EXCHANGE_STREAMING: on_running(self, env, event); break;
    case BRIDGE_EXCHANGE_OVERTIME:
        event == BRIDGE_EVENT_DUE ? continue_overtime(self, env)
                                  : finish(self, BRIDGE_OUTCOME_LATE);
        break;
    case BRIDGE_EXCHANGE_ENDING:
        finish(self, event == BRIDGE_EVENT_DUE ? BRIDGE_OUTCOME_REPLIED : BRIDGE_OUTCOME_LOST);
        break;
    case BRIDGE_EXCHANGE_BROKEN:
    case BRIDGE_EXCHANGE_EXITING:
    case BRIDGE_EXCHANGE_CHECKING: on_broken(self, env, event); break;
    case BRIDGE_EXCHANGE_DONE: break;
    }
}

void bridge_exchange_step(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                          bridge_event_t event)
{
    assert(self->phase != BRIDGE_EXCHANGE_DONE);
    self->heard_us = event == BRIDGE_EVENT_PARTIAL ? env->now_us : self->heard_us;
    if (event == BRIDGE_EVENT_CANCELED) {
        cancel(self);
    } else if ((event == BRIDGE_EVENT_PARTIAL || event == BRIDGE_EVENT_DUE) &&
               self->phase == BRIDGE_EXCHANGE_RUNNING && self->reply.may_stream &&
               fits_stream(&self->reply)) {
        consider_stream(self, env->now_us);
    } else if (event != BRIDGE_EVENT_PARTIAL) {
        step_phase(self, env, event);
    }
}

void bridge_exchange_init(bridge_exchange_t *self, const bridge_exchange_env_t *env,
                          bridge_exchange_cfg_t cfg)
{
    *self = (bridge_exchange_t){
        .cfg = cfg, .deadline_us = env->now_us + (uint64_t)cfg.remaining_ms * US_PER_MS};
    cfg.has_connection ? start_running(self, env->now_us) : start_connecting(self, env->now_us);
}

void bridge_exchange_deinit(bridge_exchange_t *self)
{
    bridge_message_deinit(&self->reply);
}
