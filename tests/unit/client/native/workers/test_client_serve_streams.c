/* Tests a worker's rules for controls and streams. A caller is a letter, and a request's ID is its number, from 0. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/workers/client_pool_header.h"
#include "client/native/workers/client_serve.h"
#include "tests/support/test.h"

#define S       UINT64_C(1000000)
#define FOREVER CLIENT_POOL_NO_DEADLINE
enum { STREAM = CLIENT_POOL_STREAM, CANCELS = CLIENT_POOL_CANCELS, MIB = 1 << 20, STEPS = 200 };

typedef struct {
    client_serve_job_t job;
    char caller;
    uint8_t header[CLIENT_POOL_HEADER_BYTES_MAX];
    slice_t frames[4];
} message_t;

static struct {
    client_serve_t core;
    uint64_t now_us;
    uint32_t requests_n;
    size_t frame_at;
    char sent[256]; /* "CALLER STATUS CODE ID WINDOW;" for each message */
    int changes;
    bool is_revoked;
    bool has_ended[STEPS]; /* by ID: the request has its answer */
} rig;

static void on_send(void *arg, slice_t frame, bool has_more)
{
    (void)arg;
    static const char *const names[] = {"plain", "ok", "failed", "busy", "rejected", "ready", "split", "piece"};
    size_t len = strlen(rig.sent);
    client_pool_header_t header;
    assert_int_equal(has_more, rig.frame_at < 3);
    if (rig.frame_at == 0) {
        snprintf(rig.sent + len, sizeof rig.sent - len, "%c ", frame.data[0]);
    } else if (rig.frame_at == 1) {
        assert_true(client_pool_header_read_reply(frame, &header));
        snprintf(rig.sent + len, sizeof rig.sent - len, "%s %u %u %u;", names[header.status], header.code,
                 header.id, header.window);
        if (header.status != CLIENT_POOL_READY) {
            assert_false(rig.has_ended[header.id]);
            rig.has_ended[header.id] = header.status != CLIENT_POOL_PIECE;
        }
    }
    rig.frame_at = has_more ? rig.frame_at + 1 : 0;
}

static void on_free(client_serve_job_t *job)
{
    free(job);
}

static void on_change(void *arg, client_serve_job_t *job)
{
    (void)arg;
    assert_true(job->is_started);
    rig.changes++;
}

static bool may_call(void *arg, const client_serve_job_t *job)
{
    (void)arg;
    (void)job;
    return !rig.is_revoked;
}

static void expect(const char *sent)
{
    assert_string_equal(rig.sent, sent);
    rig.sent[0] = '\0';
}

static void receive(char caller, client_pool_header_t header, size_t frames_n)
{
    message_t *message = xcalloc(1, sizeof *message);
    message->caller = caller;
    message->frames[0] = slice(&message->caller, 1);
    message->frames[1] = client_pool_header_write(&header, message->header);
    message->job = (client_serve_job_t){.frames = message->frames, .frames_n = frames_n};
    client_serve_receive(&rig.core, &(client_serve_job_t *){&message->job}, rig.now_us, rig.now_us);
}

/* Returns the job if it has started. */
static client_serve_job_t *ask(char caller, uint8_t flags, uint32_t remaining_ms)
{
    receive(caller,
            (client_pool_header_t){.flags = flags, .window = 16, .id = rig.requests_n++,
                                   .remaining_ms = remaining_ms, .service = slice_str("llm")},
            4);
    return client_serve_start(&rig.core, rig.now_us);
}

static void control(char caller, client_pool_status_t status, uint32_t id)
{
    receive(caller, (client_pool_header_t){.status = status, .id = id}, 2);
}

static void credit(uint32_t bytes, uint32_t timeout_ms)
{
    receive('a', (client_pool_header_t){.status = CLIENT_POOL_CREDIT, .credit = bytes, .remaining_ms = timeout_ms}, 2);
}

static void disconnect(char caller)
{
    receive(caller, (client_pool_header_t){.status = CLIENT_POOL_OK}, 1);
}

static bool piece(client_serve_job_t *job, size_t bytes)
{
    bool is_sent = client_serve_send_piece(&rig.core, job, bytes, slice(NULL, 0), rig.now_us);
    if (is_sent) {
        on_send(NULL, slice_str(""), false);
    }
    return is_sent;
}

static client_serve_outcome_t finish(client_serve_job_t *job, quoral_code_t code)
{
    client_serve_outcome_t outcome = {.code = code, .counts_as = code};
    if (client_serve_finish(&rig.core, &job, &outcome, rig.now_us)) {
        on_send(NULL, slice_str(""), false);
    }
    assert_int_equal(rig.frame_at, 0);
    return outcome;
}

static void start(int concurrency)
{
    memset(&rig, 0, sizeof rig);
    client_serve_init(&rig.core, &(client_serve_cfg_t){.service = "llm", .concurrency = concurrency,
                                                       .send = on_send, .free_job = on_free,
                                                       .may_call = may_call, .on_change = on_change});
}

static void stop(void)
{
    assert_true(TAILQ_EMPTY(&rig.core.streams));
    client_serve_deinit(&rig.core);
}

/* Returns a stream of caller `a` that has sent one piece. */
static client_serve_job_t *start_stream(uint32_t remaining_ms)
{
    start(1);
    client_serve_job_t *job = ask('a', STREAM, remaining_ms);
    assert_true(piece(job, 0));
    expect("a piece 0 0 0;");
    return job;
}

TEST(a_canceled_job_that_was_queued_never_runs)
{
    start(1);
    rig.core.backlog = 3;
    client_serve_job_t *job = ask('a', 0, FOREVER);
    assert_null(ask('a', 0, FOREVER));
    control('b', CLIENT_POOL_CANCEL, 1);
    control('a', CLIENT_POOL_CANCEL, 7);
    expect("");
    control('a', CLIENT_POOL_CANCEL, 1);
    expect("a busy 0 1 4;");
    assert_false(finish(job, QUORAL_OK).is_canceled);
    assert_null(client_serve_start(&rig.core, 0));
    stop();
}

TEST(a_canceled_job_keeps_its_place_and_its_deadline_and_is_no_fault)
{
    start(1);
    client_serve_job_t *job = ask('a', 0, 5000);
    control('a', CLIENT_POOL_CANCEL, 0);
    control('a', CLIENT_POOL_CANCEL, 0);
    assert_int_equal(rig.changes, 1);
    assert_int_equal(job->stopped, QUORAL_CANCELLED);
    assert_int_equal(job->deadline_us, 5 * S);
    assert_null(ask('b', 0, 5000));
    expect("b busy 0 1 0;");
    rig.now_us = 9 * S;
    client_serve_outcome_t outcome = finish(job, QUORAL_INTERNAL);
    assert_true(outcome.is_canceled && !outcome.is_fault);
    expect("b ready 0 0 1;a failed 13 0 0;");
    stop();
}

TEST(only_a_piece_that_is_not_empty_shows_that_a_stream_works)
{
    start(1);
    for (size_t bytes = 0; bytes < 2; bytes++) {
        client_serve_job_t *job = ask('a', STREAM, 5000);
        assert_true(piece(job, bytes));
        control('a', CLIENT_POOL_CANCEL, job->id);
        assert_int_equal(finish(job, QUORAL_OK).has_data, bytes);
    }
    stop();
}

TEST(a_canceled_job_that_hangs_is_a_fault_even_without_a_deadline)
{
    start(1);
    client_serve_job_t *job = ask('a', 0, FOREVER);
    rig.now_us = 1000 * S;
    control('a', CLIENT_POOL_CANCEL, 0);
    assert_int_equal(job->deadline_us, 1060 * S);
    rig.now_us = 1120 * S;
    client_serve_outcome_t outcome = finish(job, QUORAL_OK);
    assert_true(!outcome.is_canceled && outcome.is_fault);
    stop();
}

TEST(the_end_of_a_connection_stops_streams_and_the_jobs_that_ask_for_it)
{
    start(5);
    rig.core.backlog = 2;
    client_serve_job_t *asks = ask('a', CANCELS, FOREVER);
    client_serve_job_t *stays = ask('a', 0, FOREVER);
    client_serve_job_t *begun = ask('a', STREAM, FOREVER);
    client_serve_job_t *not_begun = ask('a', STREAM, FOREVER);
    client_serve_job_t *other = ask('b', CANCELS, FOREVER);
    assert_null(ask('a', CANCELS, FOREVER));
    assert_null(ask('a', 0, FOREVER));
    assert_true(piece(begun, 0));
    disconnect('a');
    assert_true(finish(asks, QUORAL_OK).is_canceled);
    assert_false(finish(stays, QUORAL_OK).is_canceled);
    assert_true(finish(begun, QUORAL_OK).is_canceled);
    assert_int_equal(not_begun->stopped, QUORAL_OK);
    assert_false(piece(not_begun, 0));
    assert_true(finish(not_begun, QUORAL_OK).is_canceled);
    assert_false(finish(other, QUORAL_OK).is_canceled);
    client_serve_job_t *last = client_serve_start(&rig.core, 0);
    assert_int_equal(last->id, 6);
    finish(last, QUORAL_OK);
    assert_int_equal(rig.core.callers.count, 0);
    stop();
}

TEST(a_pool_that_asks_for_the_window_gets_it_now_or_later)
{
    start(1);
    control('a', CLIENT_POOL_READY, 0);
    expect("a ready 0 0 1;");
    control('b', CLIENT_POOL_READY, 0); /* the place is meant for `a` */
    expect("b ready 0 0 0;");
    client_serve_job_t *job = ask('a', 0, FOREVER);
    rig.now_us = S;
    control('c', CLIENT_POOL_READY, 0);
    control('b', CLIENT_POOL_READY, 0); /* it keeps its turn */
    expect("c ready 0 0 0;b ready 0 0 0;");
    finish(job, QUORAL_OK);
    expect("b ready 0 0 1;a ok 0 0 0;");
    stop();
}

TEST(pieces_and_credit_restart_the_deadline)
{
    client_serve_job_t *job = start_stream(1000);
    rig.now_us = S / 2;
    credit(0, 10000);
    assert_int_equal(job->deadline_us, 10 * S);
    rig.now_us = 9 * S;
    assert_true(piece(job, 0));
    assert_int_equal(job->deadline_us, 19 * S);
    assert_true(piece(job, MIB - 3 * CLIENT_POOL_PIECE_OVERHEAD));
    assert_int_equal(job->credit, 0);
    assert_int_equal(job->deadline_us, DEADLINE_NONE);
    rig.now_us = 1000 * S;
    credit(1, 10000);
    assert_int_equal(rig.changes, 2);
    rig.now_us = 1005 * S;
    credit(MIB, 10000); /* it was not waiting for this */
    assert_int_equal(job->deadline_us, 1010 * S);
    assert_false(finish(job, QUORAL_OK).is_fault);
    expect("a piece 0 0 0;a piece 0 0 0;a ok 0 0 1;");
    stop();
}

TEST(a_stream_that_has_missed_its_deadline_cannot_continue_or_succeed)
{
    client_serve_job_t *job = start_stream(1000);
    rig.now_us = S;
    credit(0, 10000);
    assert_false(piece(job, 0));
    finish(job, QUORAL_OK);
    expect("a failed 4 0 1;");
    stop();
}

TEST(a_canceled_stream_fails_and_has_a_deadline_without_credit)
{
    client_serve_job_t *job = start_stream(1000);
    assert_true(piece(job, 2 * MIB));
    rig.now_us = 100 * S;
    control('a', CLIENT_POOL_CANCEL, 0);
    assert_int_equal(job->deadline_us, 101 * S);
    assert_false(piece(job, 0));
    assert_true(finish(job, QUORAL_OK).is_canceled);
    expect("a piece 0 0 0;a failed 1 0 1;");
    stop();
}

TEST(a_caller_that_takes_no_pieces_gets_an_error)
{
    start(1);
    client_serve_job_t *job = ask('a', 0, FOREVER);
    assert_false(piece(job, 0));
    rig.now_us = S;
    assert_false(finish(job, QUORAL_INTERNAL).is_fault);
    expect("a failed 9 0 1;");
    stop();
}

TEST(a_revoked_caller_gets_no_further_piece)
{
    client_serve_job_t *job = start_stream(FOREVER);
    rig.is_revoked = true;
    assert_false(piece(job, 0));
    assert_int_equal(finish(job, QUORAL_OK).code, QUORAL_PERMISSION_DENIED);
    stop();
}

TEST(a_stream_is_never_handed_back)
{
    client_serve_job_t *job = start_stream(FOREVER);
    client_serve_outcome_t outcome = {.code = QUORAL_UNAVAILABLE, .is_handed_back = true};
    assert_true(client_serve_finish(&rig.core, &job, &outcome, S));
    expect("a failed 14 0 1;");
    stop();
}

TEST(a_drain_ends_a_stream_after_the_longer_of_its_window_and_the_timeout)
{
    static const struct {
        uint32_t timeout_ms;
        uint64_t first_piece_us, end_us;
    } cases[] = {{5000, 0, 11 * S}, {30000, 0, 31 * S}, {FOREVER, 0, 61 * S}, {5000, 3 * S, 13 * S}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        start(1);
        client_serve_job_t *job = ask('a', STREAM, cases[i].timeout_ms);
        client_serve_drain(&rig.core, true);
        client_serve_drain_streams(&rig.core, 10 * S, S);
        assert_int_equal(client_serve_step(&rig.core, 0), DEADLINE_NONE);
        rig.now_us = cases[i].first_piece_us;
        assert_true(piece(job, MIB));
        assert_int_equal(client_serve_step(&rig.core, cases[i].end_us - 1), cases[i].end_us);
        expect("a piece 0 0 0;");
        rig.now_us = cases[i].end_us;
        assert_int_equal(client_serve_step(&rig.core, rig.now_us), DEADLINE_NONE);
        expect("a failed 14 0 0;");
        assert_int_equal(rig.changes, 1);
        assert_false(piece(job, 0));
        assert_true(finish(job, QUORAL_OK).is_canceled);
        expect("");
        stop();
    }
}

/* Takes a random step, which may start or finish the job in `slot`. */
static void act(prng_t *prng, client_serve_job_t **slot)
{
    char caller = (char)('a' + prng_below(prng, 3));
    uint32_t id = rig.requests_n - (uint32_t)prng_below(prng, 6);
    uint64_t choice = prng_below(prng, 100);
    client_serve_job_t *job = *slot;
    if (choice < 25) {
        receive(caller,
                (client_pool_header_t){.flags = (uint8_t)prng_next(prng), .window = 2, .id = rig.requests_n++,
                                       .remaining_ms = choice % 2 ? FOREVER : 20, .service = slice_str("llm")},
                4);
    } else if (choice < 50) {
        static const client_pool_status_t statuses[] = {CLIENT_POOL_READY, CLIENT_POOL_CANCEL, CLIENT_POOL_CREDIT};
        receive(caller,
                (client_pool_header_t){.status = statuses[choice % 3], .id = id, .credit = (uint32_t)prng_next(prng),
                                       .remaining_ms = (uint32_t)prng_below(prng, 30)},
                2);
    } else if (choice < 53) {
        disconnect(caller);
    } else if (choice < 54) {
        client_serve_drain_streams(&rig.core, 1000, rig.now_us);
    } else if (!job) {
        *slot = client_serve_start(&rig.core, rig.now_us);
    } else if (choice < 80 && job->credit > 0) {
        (void)piece(job, prng_below(prng, MIB));
    } else {
        bool may_be_short = job->is_stream && (job->stopped != QUORAL_OK || rig.now_us >= job->deadline_us);
        assert_true(finish(job, QUORAL_OK).code != QUORAL_OK || !may_be_short);
        *slot = NULL;
    }
}

TEST(nothing_follows_an_answer_in_any_order_of_events)
{
    for (uint64_t seed = 1; seed <= 300; seed++) {
        prng_t prng = {seed};
        client_serve_job_t *running[3] = {0};
        start(3);
        for (int i = 0; i < STEPS; i++) {
            act(&prng, &running[prng_below(&prng, 3)]);
            rig.now_us += prng_below(&prng, 1500);
            assert_true(client_serve_step(&rig.core, rig.now_us) > rig.now_us);
            rig.sent[0] = '\0';
        }
        for (size_t i = 0; i < 3; i++) {
            if (running[i]) {
                finish(running[i], QUORAL_OK);
            }
        }
        stop();
    }
}
