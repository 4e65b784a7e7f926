/* An actor's thread: how it starts and ends, when it sleeps, and whose turn it is if the thread has a guest. */
#include <assert.h>
#include <sys/prctl.h>
#include <sys/resource.h>

#include "actors/runtime/actor_private_shell.h"
#include "actors/runtime/libc/poll_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"

enum { ACTORS_PER_THREAD = 2 };
_Static_assert(RUNTIME_POLL_FDS == 1 + ACTORS_PER_THREAD * MAILBOX_COUNT, "a pipe, and mailboxes");

/* ---- turns ---- */

/* The guest goes first, because its loop has just delivered input. Three rounds take a message to the host and its
 * answer back, and give each actor the empty turn that follows a busy one. The thread then polls, so that no amount of
 * traffic between the two can starve their mailboxes. Returns the number of messages in the actors' last turns. */
static size_t take_turns(runtime_t *guest, uint64_t polled_us, uint64_t *now_us)
{
    enum { ROUNDS = 3 };
    runtime_t *const actors[] = {guest, guest->cfg.host};
    size_t handled[ACTORS_PER_THREAD] = {0};
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < ACTORS_PER_THREAD; i++) {
            bool has_work = handled[i] > 0 || actors[i]->local_count > 0;
            if (round == 0 || (has_work && !actors[i]->turn.is_postponed)) {
                handled[i] = actor_turn(actors[i], polled_us, now_us);
            }
        }
    }
    return handled[0] + handled[1];
}

size_t runtime_turn(runtime_t *self, uint64_t start_us)
{
    uint64_t now_us = start_us;
    size_t handled =
        self->cfg.host ? take_turns(self, start_us, &now_us) : actor_turn(self, start_us, &now_us);
    poll_cache_clear();
    if (turn_has_stalled(&self->turn, now_us)) {
        runtime_woken(self); /* the next turn may start without a poll */
    }
    return handled;
}

bool runtime_poll(runtime_t *self, struct pollfd *fds, size_t count, uint64_t due_us)
{
    actor_thread_t *thread = self->thread;
    runtime_t *const actors[] = {thread->host, thread->guest};
    fds[0] = (struct pollfd){.fd = thread->pipe_fd, .events = POLLIN};
    for (int i = 0; i < ACTORS_PER_THREAD; i++) {
        for (int box = 0; box < MAILBOX_COUNT; box++) {
            const mailbox_t *mailbox = actors[i] ? actors[i]->mailboxes[box] : NULL;
            fds[1 + i * MAILBOX_COUNT + box] =
                (struct pollfd){.fd = mailbox ? mailbox_fd(mailbox) : -1, .events = POLLIN};
        }
        if (actors[i]) {
            due_us = runtime_pending(actors[i]) ? 0 : earlier(due_us, runtime_deadline(actors[i]));
        }
    }
    if (poll_cache_poll(fds, count, due_us == DEADLINE_NONE ? -1 : clock_poll_ms(due_us)) <= 0) {
        return false;
    }
    thread->pipe_wet |= fds[0].revents != 0;
    for (int i = 0; i < ACTORS_PER_THREAD && actors[i]; i++) {
        for (int box = 0; box < MAILBOX_COUNT; box++) {
            actors[i]->mailbox_wet[box] |= fds[1 + i * MAILBOX_COUNT + box].revents != 0;
        }
    }
    return true;
}

/* Besides CZMQ's $TERM, the pipe carries the name of each actor that is to stop. */
bool runtime_ended(runtime_t *self)
{
    actor_thread_t *thread = self->thread;
    while (!thread->ended && thread->pipe_wet) {
        if (!(zsock_events(thread->pipe) & ZMQ_POLLIN)) {
            thread->pipe_wet = false;
            break;
        }
        char *command = zstr_recv(thread->pipe);
        thread->ended = !command || streq(command, "$TERM");
        if (!thread->ended) {
            bool is_for_guest = thread->guest && streq(command, actor_name(thread->guest->cfg.id));
            actor_begin_stop(is_for_guest ? thread->guest : thread->host);
        }
        zstr_free(&command);
    }
    return thread->ended;
}

static void generic_loop(runtime_t *self)
{
    struct pollfd fds[RUNTIME_POLL_FDS];
    while (!runtime_ended(self)) {
        /* A turn that did something is followed by another, in which the core may continue its work. */
        if (runtime_turn(self, clock_monotonic_us()) == 0) {
            (void)runtime_poll(self, fds, RUNTIME_POLL_FDS, DEADLINE_NONE);
        }
    }
}

/* ---- starting and stopping ---- */

/* In Linux, each thread has its own nice value. It stays unchanged if the process may not lower it. */
static void ask_for_priority(int nicer)
{
    if (nicer) {
        setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) - nicer);
    }
}

static void thread_main(zsock_t *pipe, void *argument)
{
    actor_thread_t *self = argument;
    self->pipe = pipe;
    self->pipe_fd = (int)zsock_fd(pipe);
    prctl(PR_SET_NAME, actor_name(self->host->cfg.id)); /* what top -H and perf show */
    ask_for_priority(self->host->cfg.nicer);
    affinity_shell_join(self->host->cfg.affinity);
    zsock_signal(pipe, 0);
    runtime_woken(self->host);
    if (self->guest) {
        runtime_woken(self->guest);
    }
    runtime_t *looping = self->guest ? self->guest : self->host;
    if (looping->cfg.loop) {
        looping->cfg.loop(looping, looping->cfg.loop_context);
    } else {
        generic_loop(looping);
    }
}

void runtime_start(runtime_t *self)
{
    if (!self->cfg.host) {
        self->thread->actor = zactor_new(thread_main, self->thread);
        assert(self->thread->actor);
    }
}

void runtime_begin_stop(runtime_t *self)
{
    if (self->thread->actor && !self->is_stop_sent) {
        self->is_stop_sent = true;
        zstr_send(self->thread->actor, actor_name(self->cfg.id));
    }
}

void runtime_stop(runtime_t *self)
{
    runtime_begin_stop(self);
    if (self->thread->actor) {
        zsock_wait(self->thread->actor);
    }
}

void runtime_join(runtime_t *self)
{
    zactor_destroy(&self->thread->actor);
}
