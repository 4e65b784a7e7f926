/* Two actors on one real thread: scripted cores take the places of the replicator and its guest, the peer actor. */
#include <stdatomic.h>

#include "actors/runtime/actor_shell.h"
#include "actors/runtime/mailbox_shell.h"
#include "base/time/clock_shell.h"
#include "tests/support/test.h"

enum { MANY = 20000 }; /* several times the credit of both edges */

typedef struct {
    actor_id_t other;
    uint64_t to_send, sent, received;
    bool echoes, is_out_of_order, has_expired;
    uint64_t due_us; /* any message cancels it */
    _Atomic bool is_done, is_stopped;
    pthread_t thread;
} core_t;

static struct {
    core_t host_core, guest_core;
    runtime_t *host, *guest;
} rigs[8], *t = rigs; /* ThreadSanitizer does not see that the previous test's thread has ended. */

static msg_t *numbered(uint64_t number)
{
    msg_t *msg = msg_new(MSG_READ); /* it owns no memory */
    msg->u.read.read_id = number;
    return msg;
}

static void on_message(core_t *self, const msg_t *msg, outbox_t *out)
{
    self->due_us = DEADLINE_NONE;
    if (msg->kind == MSG_STOP) {
        self->is_stopped = true;
        outbox_stopped(out);
    } else if (msg->from == self->other) {
        self->is_out_of_order |= msg->u.read.read_id != ++self->received;
        self->to_send += self->echoes;
        self->is_done = self->is_done || (!self->echoes && self->received == MANY);
    } else if (msg->from == PORT_NETWORK) {
        self->to_send++;
    } else {
        self->is_done = true;
    }
}

static void step(void *context, const step_in_t *in, outbox_t *out)
{
    core_t *self = context;
    self->thread = pthread_self();
    if (in->msg) {
        on_message(self, in->msg, out);
        return;
    }
    while (self->sent < self->to_send && outbox_room(out, self->other)) {
        msg_t *msg = numbered(++self->sent);
        outbox_put(out, self->other, &msg);
    }
    if (in->now_us >= self->due_us) {
        self->due_us = DEADLINE_NONE;
        self->is_done = self->has_expired = true;
    }
}

static uint64_t deadline(const void *context)
{
    return ((const core_t *)context)->due_us;
}

static void keep(void **core_p)
{
    *core_p = NULL;
}

static void loop(runtime_t *runtime, void *context)
{
    (void)context;
    struct pollfd fds[RUNTIME_POLL_FDS];
    while (!runtime_ended(runtime)) {
        size_t handled = runtime_turn(runtime, clock_monotonic_us());
        (void)runtime_poll(runtime, fds, RUNTIME_POLL_FDS, handled > 0 ? 0 : DEADLINE_NONE);
    }
}

static void begin(void)
{
    static const core_ops_t ops = {.step = step, .deadline = deadline, .destroy = keep};
    assert_true(++t < rigs + sizeof rigs / sizeof *rigs);
    t->host_core.other = ACTOR_PEER;
    t->guest_core.other = ACTOR_REPLICATOR;
    t->host_core.due_us = t->guest_core.due_us = DEADLINE_NONE;
    t->host =
        runtime_new(&(runtime_cfg_t){.id = ACTOR_REPLICATOR, .ops = &ops, .core = &t->host_core});
    t->guest = runtime_new(&(runtime_cfg_t){
        .id = ACTOR_PEER, .host = t->host, .ops = &ops, .core = &t->guest_core, .loop = loop});
    runtime_connect(t->host);
    runtime_connect(t->guest);
}

static void start(void)
{
    runtime_start(t->guest);
    runtime_start(t->host);
}

static void wait_for(const core_t *core)
{
    for (int tries = 0; tries < 60000 && !core->is_done; tries++) {
        zclock_sleep(1);
    }
    assert_true(core->is_done);
}

static void end(void)
{
    if (!t->host_core.is_stopped) {
        runtime_stop(t->host);
    }
    runtime_stop(t->guest);
    runtime_join(t->host);
    runtime_join(t->guest);
    runtime_destroy(&t->host);
    runtime_destroy(&t->guest);
}

TEST(messages_stay_in_order_and_credits_return_in_both_directions)
{
    begin();
    t->host_core.to_send = t->guest_core.to_send = MANY;
    start();
    wait_for(&t->host_core);
    wait_for(&t->guest_core);
    end();
    assert_false(t->host_core.is_out_of_order || t->guest_core.is_out_of_order);
    assert_true(pthread_equal(t->host_core.thread, t->guest_core.thread));
}

static void send_from(actor_id_t from, const char *address, const core_t *receiver)
{
    mailslot_t *slot = mailslot_new(address);
    msg_t *msg = numbered(0);
    msg->from = from;
    mailslot_send(slot, &msg);
    wait_for(receiver);
    mailslot_destroy(&slot);
}

/* A message is always under way between the two, so one of them also has to free it. */
TEST(an_endless_exchange_starves_neither_the_mailboxes_nor_the_stop)
{
    begin();
    t->host_core.echoes = t->guest_core.echoes = true;
    t->host_core.to_send = 1;
    start();
    while (runtime_stats(t->host).messages == 0) { /* its first turn reads the mailboxes anyway */
        zclock_sleep(1);
    }
    send_from(ACTOR_ELECTION, "inproc://replicator-control", &t->host_core);
    send_from(ACTOR_ELECTION, "inproc://peer-data", &t->guest_core);
    end();
    assert_true(t->host_core.is_stopped && t->guest_core.is_stopped);
}

TEST(each_actor_is_woken_for_its_deadline)
{
    for (int is_guest = 0; is_guest < 2; is_guest++) {
        begin();
        core_t *core = is_guest ? &t->guest_core : &t->host_core;
        core->due_us = clock_monotonic_us() + 50000;
        start();
        wait_for(core);
        end();
    }
}

TEST(the_guest_keeps_running_after_its_host_has_stopped)
{
    begin();
    start();
    runtime_stop(t->host);
    send_from(ACTOR_ELECTION, "inproc://peer-data", &t->guest_core);
    assert_true(t->host_core.is_stopped && !t->guest_core.is_stopped);
    end();
}

/* The test's thread runs these turns. It claims to have polled a second ago. */
static void take_stalled_turn(void)
{
    (void)runtime_turn(t->guest, clock_monotonic_us() - 1000000);
}

TEST(after_a_stall_the_network_is_read_before_the_hosts_deadline_is_checked)
{
    begin();
    t->host_core.due_us = 1;
    take_stalled_turn();
    msg_t *msg = numbered(0);
    msg->from = PORT_NETWORK;
    runtime_deliver(t->guest, &msg);
    take_stalled_turn();
    end();
    assert_int_equal(t->host_core.received, 1);
    assert_false(t->host_core.has_expired);
}

TEST(repeated_stalls_do_not_postpone_the_hosts_deadline_again)
{
    begin();
    t->host_core.due_us = 1;
    take_stalled_turn();
    take_stalled_turn();
    end();
    assert_true(t->host_core.has_expired);
}

int main(void)
{
    zsys_handler_set(NULL);
    int failed = test_run(NULL, NULL);
    zsys_shutdown();
    return failed;
}
