#include "cli/service/bridge/bridge_slots.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "cli/service/bridge/bridge_dial.h"
#include "cli/service/bridge/bridge_job.h"
#include "cli/service/bridge/bridge_socket.h"
#include "cli/service/bridge/bridge_unanswered.h"
#include "client/native/client_thread_shell.h"

typedef TAILQ_HEAD(job_slots, job_slot) job_slots_t;

typedef struct job_slot {
    job_slots_t *list; /* that it is in, or NULL */
    TAILQ_ENTRY(job_slot) entry;
    bridge_job_t job;
    bridge_link_t link;
    /* These describe the link. */
    uint32_t events;
    uint64_t opened_us;
    bool is_kept;             /* its last request has not asked the program to close it */
    bridge_reuse_term_t term; /* while it is idle */
    uint64_t unread_us;       /* when to check whether kept connections block this new one, or 0 */
} job_slot_t;

struct bridge_slots {
    bridge_program_t *program;
    client_jobs_t *jobs;
    int epoll_fd;
    bridge_exchange_env_t env;
    bridge_reuse_t reuse;
    bridge_dial_t dial;
    bridge_unanswered_t unanswered;
    log_limiter_t limiter;
    bool is_canceled;
    job_slots_t empty;   /* without a job or a connection */
    job_slots_t idle;    /* with only a connection; the one that was used last is last */
    job_slots_t dialing; /* with a job that waits for a connection, oldest first */
    size_t kept_n;
    uint64_t due_us; /* no slot is due before this time */
    job_slot_t slots[];
};

static void move_to(job_slot_t *slot, job_slots_t *list)
{
    if (slot->list) {
        TAILQ_REMOVE(slot->list, slot, entry);
    }
    slot->list = list;
    if (list) {
        TAILQ_INSERT_TAIL(list, slot, entry);
    }
}

static uint64_t due_of(const job_slot_t *slot)
{
    if (slot->job.answer) {
        return earlier(slot->job.exchange.due_us,
                       slot->unread_us ? slot->unread_us : DEADLINE_NONE);
    }
    return slot->link.fd >= 0 ? slot->term.close_us : DEADLINE_NONE;
}

static void schedule(bridge_slots_t *self, const job_slot_t *slot)
{
    self->due_us = earlier(self->due_us, due_of(slot));
}

/* ---- connections ---- */

static void set_kept(bridge_slots_t *self, job_slot_t *slot, bool is_kept)
{
    self->kept_n = self->kept_n - slot->is_kept + is_kept;
    slot->is_kept = is_kept;
}

/* The socket leaves the epoll set first, because a health command that is being started may share it. */
static void close_link(bridge_slots_t *self, job_slot_t *slot)
{
    if (slot->link.fd >= 0) {
        (void)epoll_ctl(self->epoll_fd, EPOLL_CTL_DEL, slot->link.fd, NULL);
        bridge_link_deinit(&slot->link);
    }
    set_kept(self, slot, false);
    slot->unread_us = 0;
}

static void close_idle(bridge_slots_t *self, job_slot_t *slot)
{
    close_link(self, slot);
    move_to(slot, &self->empty);
}

static void close_all_idle(bridge_slots_t *self)
{
    while (!TAILQ_EMPTY(&self->idle)) {
        close_idle(self, TAILQ_FIRST(&self->idle));
    }
}

static void end_reuse(bridge_slots_t *self, const char *warning)
{
    bridge_program_warn(self->program, &self->limiter, warning);
    bridge_reuse_end(&self->reuse);
    close_all_idle(self);
}

/* Stray bytes that look like a response would reach the wrong caller, so such a program gets no second chance. */
static void note_stray_bytes(bridge_slots_t *self)
{
    end_reuse(self, "the program sent bytes after the end of a response, so each request now gets "
                    "a new connection. Check its Content-Length headers");
}

/* Returns whether an idle connection is still open and silent, and closes it otherwise. ZeroMQ may send PINGs. */
static bool check_idle(bridge_slots_t *self, job_slot_t *slot)
{
    bridge_link_t *link = &slot->link;
    if (self->program->is_zeromq) {
        if (bridge_link_keep_alive(link) && byte_queue_len(&link->input) == 0) {
            return true;
        }
    } else {
        ssize_t got = bridge_socket_read(link->fd, &link->input);
        if (got < 0 && errno == EAGAIN) {
            return true;
        }
        if (got > 0) {
            note_stray_bytes(self);
        }
    }
    close_idle(self, slot);
    return false;
}

/* Returns the slot of a connection that can take a request, or NULL. This turn's events have shown that they were all
 * silent. A request that cannot be repeated is worth another look. */
static job_slot_t *find_idle(bridge_slots_t *self, bool is_repeatable)
{
    for (job_slot_t *slot = TAILQ_LAST(&self->idle, job_slots); slot;) {
        if (self->env.now_us >= slot->term.usable_us) {
            slot = TAILQ_PREV(slot, job_slots, entry);
        } else if (is_repeatable || check_idle(self, slot)) {
            return slot;
        } else {
            slot = TAILQ_LAST(&self->idle, job_slots);
        }
    }
    return NULL;
}

/* Decides about the connection of a job that is done. A ROUTER's second reply would reach another caller. */
static bool keep_link(bridge_slots_t *self, job_slot_t *slot)
{
    const bridge_link_t *link = &slot->link;
    const bridge_job_t *job = &slot->job;
    if (!slot->is_kept || job->exchange.outcome != BRIDGE_OUTCOME_REPLIED || self->is_canceled) {
        return false;
    }
    if (self->program->is_zeromq ? link->req.is_router
                                 : !bridge_reuse_fits(&job->exchange.reply, job->has_body)) {
        return false;
    }
    if (byte_queue_len(&link->input) > 0 && !self->program->is_zeromq) {
        note_stray_bytes(self);
    }
    slot->term = bridge_reuse_term(&self->reuse, slot->opened_us, self->env.now_us);
    return self->env.now_us < slot->term.close_us && !link->is_write_closed &&
           byte_queue_len(&link->input) + bridge_output_len(&link->output) == 0;
}

static void check_unread(bridge_slots_t *self, job_slot_t *slot)
{
    slot->unread_us = 0;
    if (!bridge_socket_is_read(slot->link.fd)) {
        bridge_reuse_note_blocked(&self->reuse, self->env.now_us);
        close_all_idle(self);
    }
}

/* ---- jobs ---- */

/* The link is read while it is written, and after a failed write, because a program may respond before it has read the
 * whole body. It is not read without credit. epoll reports a hangup even then, so EPOLLONESHOT prevents a spin. */
static void watch_link(const bridge_slots_t *self, job_slot_t *slot, bool has_output)
{
    uint32_t events =
        (client_answer_has_credit(slot->job.answer) ? EPOLLIN : 0U) | (has_output ? EPOLLOUT : 0U);
    struct epoll_event event = {.events = events ? events : EPOLLONESHOT, .data.ptr = slot};
    if (event.events != slot->events) {
        slot->events = event.events;
        (void)epoll_ctl(self->epoll_fd, EPOLL_CTL_MOD, slot->link.fd, &event);
    }
}

/* A canceled request is written to its end, because some servers would run it with a part of its body. */
static void send_output(bridge_slots_t *self, job_slot_t *slot)
{
    bridge_exchange_t *exchange = &slot->job.exchange;
    bool has_more = bridge_link_send(&slot->link);
    exchange->has_written |= slot->link.has_written;
    watch_link(self, slot, has_more);
    if (!has_more && exchange->is_canceled && !self->program->is_zeromq) {
        bridge_link_half_close(&slot->link);
    }
    if (!has_more && !bridge_exchange_may_repeat(exchange, &self->env)) {
        client_answer_release_request(slot->job.answer);
    }
}

static void end_job(bridge_slots_t *self, job_slot_t *slot, bool keeps_link)
{
    if (keeps_link) {
        bridge_link_reset(&slot->link);
    } else {
        close_link(self, slot);
    }
    bridge_exchange_deinit(&slot->job.exchange);
    client_jobs_finish(self->jobs, &slot->job.answer);
    move_to(slot, keeps_link ? &self->idle : &self->empty);
}

static void conclude(bridge_slots_t *self, job_slot_t *slot)
{
    /* A server can close its port and keep its connections, so the standing probe would not notice. */
    if (slot->job.exchange.outcome == BRIDGE_OUTCOME_UNSENT && self->program->is_zeromq &&
        self->dial.error == ECONNREFUSED) {
        self->program->needs_probe = true;
    }
    const quoral_answer_t *answer = slot->job.answer;
    if (slot->job.exchange.outcome == BRIDGE_OUTCOME_REPLIED) {
        bridge_unanswered_clear(&self->unanswered);
    } else if (slot->job.exchange.outcome == BRIDGE_OUTCOME_UNANSWERED &&
               !client_answer_is_overdue(answer, self->env.now_us)) {
        bridge_unanswered_add(&self->unanswered, client_answer_overdue_us(answer));
    }
    bool keeps_link = keep_link(self, slot);
    bridge_job_conclude(&slot->job);
    end_job(self, slot, keeps_link);
}

static void send_request(bridge_slots_t *self, job_slot_t *slot)
{
    bridge_job_t *job = &slot->job;
    bool is_new = !job->exchange.cfg.has_connection;
    if (is_new && self->kept_n > 0 && !self->program->is_zeromq) {
        slot->unread_us = self->env.now_us + BRIDGE_REUSE_UNREAD_US;
    }
    set_kept(self, slot, job->keeps_alive);
    if (bridge_job_write(job, &slot->link)) {
        send_output(self, slot);
    } else {
        end_job(self, slot, false);
    }
}

/* Does what the job's new phase requires. */
static void begin_phase(bridge_slots_t *self, job_slot_t *slot)
{
    move_to(slot, NULL);
    switch (slot->job.exchange.phase) {
    case BRIDGE_EXCHANGE_CONNECTING:
    case BRIDGE_EXCHANGE_CHECKING:
        close_link(self, slot);
        move_to(slot, &self->dialing);
        break;
    case BRIDGE_EXCHANGE_GREETING: (void)bridge_link_send(&slot->link); break;
    case BRIDGE_EXCHANGE_RUNNING: send_request(self, slot); break;
    case BRIDGE_EXCHANGE_STREAMING: break; /* continue_stream follows each step */
    case BRIDGE_EXCHANGE_OVERTIME:
        if (!self->program->is_zeromq) { /* libzmq would only drop the connection */
            bridge_link_half_close(&slot->link);
            send_output(self, slot);
        }
        break;
    case BRIDGE_EXCHANGE_ENDING:
    case BRIDGE_EXCHANGE_BROKEN:
    case BRIDGE_EXCHANGE_EXITING: close_link(self, slot); break;
    case BRIDGE_EXCHANGE_DONE: conclude(self, slot); break;
    }
}

static void follow_deadline(job_slot_t *slot)
{
    const quoral_answer_t *answer = slot->job.answer;
    bridge_exchange_move_deadline(&slot->job.exchange, client_answer_deadline_us(answer),
                                  client_answer_overdue_us(answer));
}

static void continue_stream(bridge_slots_t *self, job_slot_t *slot)
{
    if (slot->job.exchange.reply.body.len > 0) {
        bridge_unanswered_clear(&self->unanswered);
    }
    if (bridge_job_send_piece(&slot->job, self->jobs)) {
        follow_deadline(slot);
        send_output(self, slot);
    } else {
        bridge_exchange_step(&slot->job.exchange, &self->env, BRIDGE_EVENT_CANCELED);
        conclude(self, slot);
    }
}

static void step(bridge_slots_t *self, job_slot_t *slot, bridge_event_t event)
{
    bridge_exchange_t *exchange = &slot->job.exchange;
    bridge_exchange_phase_t before = exchange->phase;
    bridge_exchange_step(exchange, &self->env, event);
    if (exchange->phase == BRIDGE_EXCHANGE_CONNECTING && before != exchange->phase) {
        slot->job.keeps_alive = self->program->is_zeromq; /* a repetition takes no further risk */
    }
    if (exchange->phase != before) {
        begin_phase(self, slot);
    }
    if (exchange->phase == BRIDGE_EXCHANGE_STREAMING) {
        continue_stream(self, slot);
    }
    schedule(self, slot);
}

static void start_job(bridge_slots_t *self, quoral_answer_t *answer)
{
    bridge_job_t job;
    if (!bridge_job_init(&job, self->program, answer)) {
        client_jobs_finish(self->jobs, &answer);
        return;
    }
    bridge_exchange_cfg_t cfg = {.remaining_ms = quoral_answer_remaining_ms(answer),
                                 .is_for_pool = client_answer_is_for_pool(answer),
                                 .is_idempotent = client_answer_is_idempotent(answer),
                                 .ends_with_caller = client_answer_ends_with_connection(answer)};
    job.keeps_alive =
        bridge_reuse_allows(&self->reuse, cfg.is_idempotent, job.has_body, self->env.now_us);
    bool is_repeatable = cfg.is_idempotent && !self->program->is_zeromq;
    job_slot_t *slot = job.keeps_alive ? find_idle(self, is_repeatable) : NULL;
    cfg.has_connection = slot != NULL;
    slot = slot ? slot : TAILQ_LAST(&self->empty, job_slots);
    slot = slot ? slot : TAILQ_FIRST(&self->idle);
    assert(slot); /* client_jobs_take keeps to the concurrency */
    slot->job = job;
    answer->owner = slot;
    bridge_exchange_init(&slot->job.exchange, &self->env, cfg);
    begin_phase(self, slot);
    if (self->is_canceled) { /* whatever still listens is about to be stopped */
        step(self, slot, BRIDGE_EVENT_EXITED);
    }
    schedule(self, slot);
}

/* Serves the job that has waited longest. Returns whether there may be more to do at once. */
static bool dial(bridge_slots_t *self)
{
    job_slot_t *slot = TAILQ_FIRST(&self->dialing);
    if (!slot) {
        bridge_dial_stop(&self->dial);
        return false;
    }
    self->env.now_us = client_now_us();
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = slot};
    int fd = bridge_dial_next(&self->dial, event, self->env.now_us);
    if (fd >= 0) {
        bridge_link_init(&slot->link, fd, self->program->is_zeromq);
        slot->events = event.events;
        slot->opened_us = self->env.now_us;
        step(self, slot, BRIDGE_EVENT_CONNECTED);
    }
    for (; fd == BRIDGE_DIAL_FAILED && slot; slot = TAILQ_NEXT(slot, entry)) {
        slot->job.exchange.why = strerror(self->dial.error);
        step(self, slot, BRIDGE_EVENT_REFUSED);
    }
    return fd >= 0;
}

/* ---- events ---- */

static void read_greeting(bridge_slots_t *self, job_slot_t *slot)
{
    bridge_link_handshake_t result = bridge_link_handshake(&slot->link);
    if (result == BRIDGE_LINK_UNSUPPORTED ||
        (result == BRIDGE_LINK_CLOSED && slot->link.req.phase == ZMTP_REQ_METADATA)) {
        self->program->needs_probe = true;
    }
    slot->job.exchange.is_router = slot->link.req.is_router;
    if (result != BRIDGE_LINK_PENDING) {
        step(self, slot, result == BRIDGE_LINK_READY ? BRIDGE_EVENT_GREETED : BRIDGE_EVENT_RESET);
    }
}

/* A handler that forgets Content-Length relies on "Connection: close", without which its server waits for more. A
 * half-close ends that wait, but makes other servers cut the response short, so it is the last resort. */
static bridge_event_t on_unframed(bridge_slots_t *self, job_slot_t *slot)
{
    end_reuse(self, "a response has neither a Content-Length nor chunks, so each request now gets "
                    "a new connection");
    const bridge_job_t *job = &slot->job;
    if (job->exchange.cfg.is_idempotent && !job->has_body && !job->has_pieces) {
        return BRIDGE_EVENT_UNFRAMED;
    }
    bridge_link_half_close(&slot->link);
    return BRIDGE_EVENT_PARTIAL;
}

/* Returns whether the job has got a part of its reply, and waits for more. */
static bool read_reply(bridge_slots_t *self, job_slot_t *slot)
{
    const bridge_exchange_t *exchange = &slot->job.exchange;
    bridge_event_t event = BRIDGE_EVENT_RESET;
    bool has_read = bridge_job_read(&slot->job, &slot->link, &event);
    if (slot->unread_us && exchange->reply.has_head) {
        slot->unread_us = 0;
        if (!TAILQ_EMPTY(&self->idle)) {
            bridge_reuse_note_parallel(&self->reuse);
        }
    }
    if (!has_read) {
        return false;
    }
    if (event == BRIDGE_EVENT_INVALID && exchange->cfg.has_connection &&
        !self->program->is_zeromq && !exchange->reply.has_head && exchange->reply.status == 400) {
        note_stray_bytes(self);
    }
    event = event == BRIDGE_EVENT_UNFRAMED ? on_unframed(self, slot) : event;
    step(self, slot, event);
    return event == BRIDGE_EVENT_PARTIAL && slot->job.answer;
}

static bool awaits_reply(const job_slot_t *slot)
{
    return slot->job.answer && slot->link.fd >= 0 &&
           slot->job.exchange.phase != BRIDGE_EXCHANGE_GREETING;
}

/* The link may have been closed since the event was reported. */
static void on_event(bridge_slots_t *self, job_slot_t *slot, uint32_t events)
{
    if (awaits_reply(slot)) {
        bool is_open = events == EPOLLOUT || !(slot->events & EPOLLIN) || read_reply(self, slot);
        if (is_open && (slot->events & EPOLLOUT || bridge_output_len(&slot->link.output) > 0)) {
            send_output(self, slot);
        }
    } else if (slot->link.fd >= 0) {
        slot->job.answer ? read_greeting(self, slot) : (void)check_idle(self, slot);
    }
}

/* The job has been stopped, or its stream has new credit or another deadline. */
static void on_change(bridge_slots_t *self, job_slot_t *slot)
{
    follow_deadline(slot);
    if (client_answer_stopped(slot->job.answer) != QUORAL_OK) {
        step(self, slot, BRIDGE_EVENT_CANCELED);
    }
    if (awaits_reply(slot)) {
        send_output(self, slot);
    }
    schedule(self, slot);
}

static void expire(bridge_slots_t *self, job_slot_t *slot)
{
    uint64_t now_us = self->env.now_us;
    if (slot->job.answer && slot->unread_us && now_us >= slot->unread_us) {
        check_unread(self, slot);
    }
    if (now_us >= due_of(slot)) {
        slot->job.answer ? step(self, slot, BRIDGE_EVENT_DUE) : close_idle(self, slot);
    }
    schedule(self, slot);
}

uint64_t bridge_slots_turn(bridge_slots_t *self, const struct epoll_event *events, size_t events_n)
{
    self->env.now_us = client_now_us();
    for (size_t i = 0; i < events_n; i++) {
        if (events[i].data.ptr && events[i].data.ptr != &self->dial) {
            on_event(self, events[i].data.ptr, events[i].events);
        }
    }
    for (const quoral_answer_t *answer; (answer = client_jobs_next_changed(self->jobs));) {
        on_change(self, answer->owner);
    }
    while (bridge_unanswered_take(&self->unanswered, self->env.now_us)) {
        client_jobs_count_overdue(self->jobs);
    }
    if (self->env.now_us >= self->due_us) {
        self->due_us = DEADLINE_NONE;
        for (size_t i = 0; i < self->program->concurrency; i++) {
            expire(self, &self->slots[i]);
        }
    }
    do {
        for (quoral_answer_t *answer; (answer = client_jobs_take(self->jobs));) {
            start_job(self, answer);
        }
    } while (dial(self));
    uint64_t due_us = earlier(self->due_us, bridge_unanswered_due_us(&self->unanswered));
    return earlier(due_us, TAILQ_EMPTY(&self->dialing) ? DEADLINE_NONE : self->dial.due_us);
}

/* A program may exit right after its reply, so what it has sent is read first. */
bool bridge_slots_cancel(bridge_slots_t *self)
{
    if (self->is_canceled) {
        return false;
    }
    self->is_canceled = true;
    self->env.now_us = client_now_us();
    close_all_idle(self);
    for (job_slot_t *slot = self->slots; slot < self->slots + self->program->concurrency; slot++) {
        while (awaits_reply(slot) && read_reply(self, slot)) {
        }
        if (slot->job.answer) {
            step(self, slot, BRIDGE_EVENT_EXITED);
        }
    }
    return true;
}

/* ---- life cycle ---- */

static bool is_exiting(void *arg)
{
    const bridge_slots_t *self = arg;
    return bridge_program_is_exiting(self->program);
}

static bool is_draining(void *arg)
{
    const bridge_slots_t *self = arg;
    return self->program->is_draining;
}

static bool has_waiting(void *arg)
{
    const bridge_slots_t *self = arg;
    return client_jobs_has_waiting(self->jobs);
}

static void warn(void *arg, const char *text)
{
    bridge_slots_t *self = arg;
    bridge_program_warn(self->program, &self->limiter, text);
}

bridge_slots_t *bridge_slots_new(bridge_program_t *program, client_jobs_t *jobs, int epoll_fd)
{
    bridge_slots_t *self = xcalloc(1, sizeof *self + program->concurrency * sizeof *self->slots);
    self->program = program;
    self->jobs = jobs;
    self->epoll_fd = epoll_fd;
    self->env = (bridge_exchange_env_t){.is_zeromq = program->is_zeromq,
                                        .is_exiting = is_exiting,
                                        .is_draining = is_draining,
                                        .has_waiting = has_waiting,
                                        .warn = warn,
                                        .arg = self};
    self->reuse.mode = program->reuse;
    bridge_dial_init(&self->dial, &program->address, epoll_fd);
    TAILQ_INIT(&self->empty);
    TAILQ_INIT(&self->idle);
    TAILQ_INIT(&self->dialing);
    for (size_t i = 0; i < program->concurrency; i++) {
        self->slots[i].link.fd = -1;
        move_to(&self->slots[i], &self->empty);
    }
    return self;
}

void bridge_slots_destroy(bridge_slots_t **self_p)
{
    bridge_slots_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        close_all_idle(self);
        bridge_dial_stop(&self->dial);
        free(self);
    }
}
