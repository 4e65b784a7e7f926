/* The time that a core sees in the real runtime when its thread stalls. The test's thread runs the turns, on the
 * virtual clock. */
#include "actors/runtime/actor_shell.h"
#include "actors/runtime/mailbox_shell.h"
#include "base/time/clock_shell.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

enum { TTL_US = 500000 };

/* A core with one timer, which every message renews. */
static struct {
    runtime_t *runtime;
    mailslot_t *slot;
    unsigned stalls; /* so many of the next steps stall */
    bool wants_disk, has_expired;
    uint64_t seen_us, due_us;
} t;

static void stall(void)
{
    nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
}

static void send_renewal(void)
{
    msg_t *msg = msg_new(MSG_FLUSHED);
    msg->from = ACTOR_KEEPER;
    mailslot_send(t.slot, &msg);
}

static void step(void *core, const step_in_t *in, outbox_t *out)
{
    (void)core;
    assert_true(in->now_us >= t.seen_us);
    t.seen_us = in->now_us;
    if (in->msg) {
        t.due_us = in->now_us + TTL_US;
    }
    t.has_expired |= in->now_us >= t.due_us;
    if (t.stalls > 0) {
        t.stalls--;
        stall();
        send_renewal();
    }
    if (t.wants_disk) {
        t.wants_disk = false;
        msg_t *msg = msg_new(MSG_DISK_WRITE);
        outbox_put(out, PORT_DISK, &msg);
    }
}

static uint64_t deadline(const void *core)
{
    (void)core;
    return t.due_us;
}

static void destroy(void **core_p)
{
    *core_p = NULL;
}

static int slow_disk(void *context, const msg_t *request, msg_t **done_p, char **error_p)
{
    (void)context;
    (void)request;
    (void)error_p;
    stall();
    *done_p = msg_new(MSG_DISK_DONE);
    return 0;
}

/* Returns the time at which the first turn starts. */
static uint64_t begin(void)
{
    static const core_ops_t ops = {.step = step, .deadline = deadline, .destroy = destroy};
    memset(&t, 0, sizeof t);
    virtual_clock_start(NULL);
    t.runtime =
        runtime_new(&(runtime_cfg_t){.id = ACTOR_WAL_WRITER, .ops = &ops, .port = slow_disk});
    t.slot = mailslot_new("inproc://wal_writer-data");
    t.due_us = clock_monotonic_us() + TTL_US;
    return clock_monotonic_us();
}

static void end(void)
{
    mailslot_destroy(&t.slot);
    runtime_destroy(&t.runtime);
    virtual_clock_stop();
}

static void end_with_full_ttl(void)
{
    uint64_t now_us = clock_monotonic_us();
    end();
    assert_int_equal(t.due_us, now_us + TTL_US);
    assert_false(t.has_expired);
}

TEST(a_message_that_arrives_during_a_turn_is_not_backdated)
{
    uint64_t start_us = begin();
    t.stalls = 1;
    send_renewal();
    runtime_woken(t.runtime);
    runtime_turn(t.runtime, start_us);
    end_with_full_ttl();
}

TEST(the_completion_of_a_disk_write_is_not_backdated)
{
    uint64_t start_us = begin();
    t.wants_disk = true;
    runtime_turn(t.runtime, start_us);
    end_with_full_ttl();
}

TEST(a_renewal_that_arrives_during_a_stall_precedes_the_deadline_check)
{
    uint64_t start_us = begin();
    stall();
    send_renewal();
    runtime_turn(t.runtime, start_us);
    end_with_full_ttl();
}

TEST(the_turn_after_a_stall_reads_the_mailbox_without_a_poll)
{
    uint64_t start_us = begin();
    t.stalls = 1;
    runtime_turn(t.runtime, start_us);
    runtime_turn(t.runtime, clock_monotonic_us());
    end_with_full_ttl();
}

TEST(a_stalled_turn_still_checks_deadlines)
{
    uint64_t start_us = begin();
    stall();
    runtime_turn(t.runtime, start_us);
    end();
    assert_true(t.has_expired);
}
