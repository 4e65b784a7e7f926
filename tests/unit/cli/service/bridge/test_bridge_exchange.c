/* bridge_exchange: the phases and times of one job. */
#include "base/prng.h"
#include "base/time/deadline.h"
#include "cli/service/bridge/bridge_exchange.h"
#include "tests/support/test.h"

enum { SECOND_US = 1000000 };

typedef struct {
    bridge_exchange_env_t env;
    bridge_exchange_t job;
    bool is_exiting, is_draining;
    int warnings;
} exchange_rig_t;

static exchange_rig_t rig;

static bool is_exiting(void *arg)
{
    return ((exchange_rig_t *)arg)->is_exiting;
}

static bool is_draining(void *arg)
{
    return ((exchange_rig_t *)arg)->is_draining;
}

static bool has_waiting(void *arg)
{
    (void)arg;
    return true;
}

static void warn(void *arg, const char *text)
{
    ((exchange_rig_t *)arg)->warnings += text != NULL;
}

static void start(bool is_zeromq, bridge_exchange_cfg_t cfg)
{
    rig = (exchange_rig_t){.env = {is_zeromq, 0, is_exiting, is_draining, has_waiting, warn, &rig}};
    bridge_exchange_init(&rig.job, &rig.env, cfg);
}

static bridge_exchange_phase_t step(bridge_event_t event)
{
    if (event == BRIDGE_EVENT_DUE) {
        assert_true(rig.job.due_us != DEADLINE_NONE);
        rig.env.now_us = rig.job.due_us > rig.env.now_us ? rig.job.due_us : rig.env.now_us;
    }
    bridge_exchange_step(&rig.job, &rig.env, event);
    return rig.job.phase;
}

/* Returns the time at which the phase has ended. */
static uint64_t wait_out(void)
{
    for (bridge_exchange_phase_t phase = rig.job.phase; step(BRIDGE_EVENT_DUE) == phase;) {
    }
    return rig.env.now_us;
}

TEST(a_job_that_cannot_connect_leaves_time_for_its_caller)
{
    static const struct {
        uint32_t remaining_ms;
        bool is_for_pool;
        uint64_t end_us;
    } cases[] = {{400, true, 200000}, {9000, true, 1000000}, {9000, false, 4500000}, {UINT32_MAX, false, 30000000}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        start(false, (bridge_exchange_cfg_t){.remaining_ms = cases[i].remaining_ms,
                                             .is_for_pool = cases[i].is_for_pool});
        assert_true(rig.job.due_us == DEADLINE_NONE); /* it gets one attempt, however late */
        step(BRIDGE_EVENT_REFUSED);
        assert_int_equal(wait_out(), cases[i].end_us);
        assert_int_equal(rig.job.outcome, BRIDGE_OUTCOME_UNSENT);
    }
}

TEST(an_overdue_job_keeps_its_place_for_a_minute_unless_the_worker_drains)
{
    for (int is_drained = 0; is_drained < 2; is_drained++) {
        start(false, (bridge_exchange_cfg_t){.remaining_ms = 10000, .has_connection = true});
        assert_int_equal(wait_out(), 20 * SECOND_US);
        assert_int_equal(rig.job.phase, BRIDGE_EXCHANGE_OVERTIME);
        rig.is_draining = is_drained;
        assert_int_equal(wait_out(), is_drained ? 20250000 : 80 * SECOND_US);
        assert_true(rig.job.outcome == BRIDGE_OUTCOME_LATE && rig.warnings == 1);
    }
}

TEST(a_response_that_has_begun_ends_two_seconds_after_the_deadline)
{
    start(false, (bridge_exchange_cfg_t){.remaining_ms = 10000, .has_connection = true});
    rig.job.reply.has_head = true;
    assert_int_equal(wait_out(), 12 * SECOND_US);
    assert_int_equal(rig.job.phase, BRIDGE_EXCHANGE_DONE);
}

TEST(a_router_without_a_deadline_frees_its_place_after_two_minutes)
{
    start(true, (bridge_exchange_cfg_t){.remaining_ms = UINT32_MAX});
    step(BRIDGE_EVENT_CONNECTED);
    rig.job.is_router = true;
    step(BRIDGE_EVENT_GREETED);
    assert_int_equal(wait_out(), 120 * SECOND_US);
    assert_true(rig.job.phase == BRIDGE_EXCHANGE_DONE && rig.warnings == 2);
}

TEST(a_zeromq_job_without_a_deadline_runs_until_its_caller_has_left)
{
    for (int is_router = 0; is_router < 2; is_router++) {
        start(true, (bridge_exchange_cfg_t){.remaining_ms = UINT32_MAX, .ends_with_caller = true});
        step(BRIDGE_EVENT_CONNECTED);
        rig.job.is_router = is_router;
        step(BRIDGE_EVENT_GREETED);
        if (is_router) {
            step(BRIDGE_EVENT_DUE); /* the warning */
        }
        assert_true(rig.job.due_us > 86400ULL * SECOND_US);
        rig.env.now_us = 1000 * SECOND_US;
        bridge_exchange_move_deadline(&rig.job, 1060 * SECOND_US, 1120 * SECOND_US);
        assert_int_equal(step(BRIDGE_EVENT_CANCELED), BRIDGE_EXCHANGE_RUNNING);
        assert_int_equal(wait_out(), 1120 * SECOND_US);
    }
}

/* The job's reply has begun at the time 0. */
static bridge_exchange_phase_t respond(const char *head, bool may_stream, bool is_proxied)
{
    start(false, (bridge_exchange_cfg_t){.remaining_ms = 10000, .has_connection = true});
    rig.job.has_written = true;
    rig.job.reply = (bridge_message_t){.may_stream = may_stream, .is_proxied = is_proxied};
    byte_queue_t input = {0};
    buf_printf(byte_queue_end(&input), "HTTP/1.1 %s\r\n\r\n", head);
    assert_int_equal(bridge_message_read_reply(&rig.job.reply, &input), BRIDGE_MORE);
    byte_queue_deinit(&input);
    return step(BRIDGE_EVENT_PARTIAL);
}

TEST(a_response_becomes_a_stream_only_if_it_must)
{
    enum { NEVER = 12 * SECOND_US };
    static const struct {
        const char *head;
        bool may_stream, is_proxied;
        uint64_t at_us;
    } cases[] = {
        {"200 OK\r\nContent-Type: text/event-stream", true, true, 0},
        {"200 OK\r\nContent-Type: text/event-stream\r\nContent-Length: 9", true, true, NEVER},
        {"200 OK\r\nContent-Length: 67108864", true, true, NEVER},
        {"200 OK\r\nContent-Length: 67108865", true, true, 0},
        {"200 OK\r\nTransfer-Encoding: chunked", true, false, 100000},
        {"200 OK\r\nTransfer-Encoding: chunked", false, true, NEVER},
        {"404 No", true, true, 100000},
        {"404 No", true, false, NEVER},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (respond(cases[i].head, cases[i].may_stream, cases[i].is_proxied) == BRIDGE_EXCHANGE_RUNNING) {
            wait_out();
        }
        assert_int_equal(rig.env.now_us, cases[i].at_us);
        assert_int_equal(rig.job.phase == BRIDGE_EXCHANGE_STREAMING, cases[i].at_us != NEVER);
        bridge_exchange_deinit(&rig.job);
    }
}

TEST(a_fast_response_becomes_a_stream_before_it_fills_the_memory)
{
    respond("200 OK", true, true);
    rig.job.reply.body.len = (4 << 20) - 1;
    assert_int_equal(step(BRIDGE_EVENT_PARTIAL), BRIDGE_EXCHANGE_RUNNING);
    rig.job.reply.body.len++;
    assert_int_equal(step(BRIDGE_EVENT_PARTIAL), BRIDGE_EXCHANGE_STREAMING);
    bridge_exchange_deinit(&rig.job);
}

TEST(a_stream_follows_its_deadline_and_has_none_without_credit)
{
    respond("200 OK\r\nContent-Type: text/event-stream", true, true);
    bridge_exchange_move_deadline(&rig.job, DEADLINE_NONE, DEADLINE_NONE);
    assert_true(rig.job.due_us == DEADLINE_NONE);
    bridge_exchange_move_deadline(&rig.job, 500 * SECOND_US, 510 * SECOND_US);
    assert_int_equal(wait_out(), 502 * SECOND_US);
    assert_int_equal(rig.job.outcome, BRIDGE_OUTCOME_LATE);
    bridge_exchange_deinit(&rig.job);
}

TEST(a_canceled_response_is_delivered_whole_unless_it_is_a_stream_already)
{
    respond("200 OK", true, true);
    step(BRIDGE_EVENT_CANCELED);
    rig.env.now_us = SECOND_US;
    assert_int_equal(step(BRIDGE_EVENT_PARTIAL), BRIDGE_EXCHANGE_RUNNING);
    step(BRIDGE_EVENT_REPLIED);
    assert_int_equal(rig.job.outcome, BRIDGE_OUTCOME_REPLIED);
    bridge_exchange_deinit(&rig.job);

    for (uint64_t sent_bytes = 0; sent_bytes < 2; sent_bytes++) {
        respond("200 OK", true, true);
        step(BRIDGE_EVENT_DUE);
        rig.job.reply.taken_bytes = sent_bytes;
        assert_int_equal(step(BRIDGE_EVENT_CANCELED), BRIDGE_EXCHANGE_DONE);
        assert_int_equal(rig.job.outcome, sent_bytes ? BRIDGE_OUTCOME_CANCELED : BRIDGE_OUTCOME_UNANSWERED);
        bridge_exchange_deinit(&rig.job);
    }
}

TEST(a_body_that_ends_with_the_program_is_no_reply)
{
    start(false, (bridge_exchange_cfg_t){.remaining_ms = 10000, .has_connection = true});
    rig.job.has_written = rig.job.reply.has_head = rig.job.reply.ends_at_close = rig.is_exiting = true;
    step(BRIDGE_EVENT_CLOSED);
    step(BRIDGE_EVENT_EXITED);
    assert_int_equal(rig.job.outcome, BRIDGE_OUTCOME_LOST);
}

/* Returns an event that the owner could report in the job's phase. */
static bridge_event_t choose_event(prng_t *prng)
{
    static const bridge_event_t dialing[] = {BRIDGE_EVENT_CONNECTED, BRIDGE_EVENT_REFUSED};
    static const bridge_event_t reading[] = {BRIDGE_EVENT_REPLIED, BRIDGE_EVENT_INVALID, BRIDGE_EVENT_CLOSED,
                                             BRIDGE_EVENT_RESET};
    if (prng_below(prng, 20) == 0) {
        return BRIDGE_EVENT_EXITED;
    }
    if (prng_below(prng, 20) == 0) {
        return BRIDGE_EVENT_CANCELED;
    }
    if (rig.job.due_us != DEADLINE_NONE && prng_below(prng, 3) == 0) {
        return BRIDGE_EVENT_DUE;
    }
    switch (rig.job.phase) {
    case BRIDGE_EXCHANGE_CONNECTING:
    case BRIDGE_EXCHANGE_CHECKING: return dialing[prng_below(prng, 2)];
    case BRIDGE_EXCHANGE_GREETING: return prng_below(prng, 4) ? BRIDGE_EVENT_GREETED : BRIDGE_EVENT_RESET;
    case BRIDGE_EXCHANGE_RUNNING:
    case BRIDGE_EXCHANGE_OVERTIME: return reading[prng_below(prng, 4)];
    default: return BRIDGE_EVENT_DUE;
    }
}

TEST(only_an_idempotent_request_is_written_twice_and_a_written_one_is_never_handed_back)
{
    int repeated = 0;
    for (uint64_t seed = 0; seed < 20000; seed++) {
        prng_t prng = {seed};
        bridge_exchange_cfg_t cfg = {(uint32_t)prng_below(&prng, 9000), seed & 1, seed & 2, seed & 4, false};
        start(seed & 8, cfg);
        int writes = 0;
        for (bridge_exchange_phase_t before = BRIDGE_EXCHANGE_DONE; rig.job.phase != BRIDGE_EXCHANGE_DONE;) {
            if (rig.job.phase == BRIDGE_EXCHANGE_RUNNING && before != rig.job.phase && prng_below(&prng, 4)) {
                assert_false(rig.job.is_canceled);
                rig.job.has_written = true;
                writes++;
            }
            before = rig.job.phase;
            rig.is_exiting = prng_below(&prng, 2);
            rig.job.reply.status = 400;
            bridge_event_t event = choose_event(&prng);
            assert_true(step(event) == BRIDGE_EXCHANGE_DONE || event != BRIDGE_EVENT_EXITED);
        }
        assert_true(writes <= 1 + (cfg.is_idempotent && cfg.has_connection && !rig.env.is_zeromq));
        assert_true(writes == 0 || rig.job.outcome != BRIDGE_OUTCOME_UNSENT);
        assert_true(rig.job.outcome != BRIDGE_OUTCOME_UNANSWERED || (writes > 0 && rig.job.is_canceled));
        assert_true(rig.job.outcome != BRIDGE_OUTCOME_LOST || !rig.job.is_canceled);
        repeated += writes == 2;
    }
    assert_true(repeated > 0);
}
