/* Asynchronous calls against a mock member: each call gets exactly one result, whatever happens. */
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zmq.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "client/quoral.h"
#include "messages/zmq/native_frame.h"
#include "native.pb-c.h"
#include "tests/support/test.h"

enum { WAIT_MS = 60000, CALLS = 500, OPEN_MAX = 10000 };

/* ---- a member ---- */

typedef struct {
    void *context;
    void *socket;
    char endpoint[64];
    pthread_t thread;
    atomic_bool is_stopping;
    atomic_int held; /* calls that are not answered */
    uint64_t sent;
    buf_t request; /* the parts that have arrived */
} member_t;

static void say(member_t *self, zmq_msg_t *id, native_header_t header, slice_t body)
{
    uint8_t bytes[NATIVE_HEADER_BYTES];
    header.octets = self->sent;
    native_header_write(bytes, &header);
    zmq_msg_t copy;
    zmq_msg_init(&copy);
    zmq_msg_copy(&copy, id);
    zmq_msg_send(&copy, self->socket, ZMQ_SNDMORE);
    bool has_body = header.command != NATIVE_PONG;
    zmq_send(self->socket, bytes, sizeof bytes, has_body ? ZMQ_SNDMORE : 0);
    if (has_body) {
        zmq_send(self->socket, body.data, body.len, 0);
    }
    self->sent += header.command == NATIVE_DONE ? native_octets(body.len) : 0;
}

static void welcome(member_t *self, zmq_msg_t *id, uint64_t hello)
{
    Quoral__Welcome welcome = QUORAL__WELCOME__INIT;
    welcome.heartbeat_ms = 3600000;
    welcome.calls_max = 100;
    welcome.window_bytes = 1 << 30;
    uint8_t body[64];
    self->sent = 0;
    say(self, id, (native_header_t){.command = NATIVE_WELCOME, .call = hello},
        slice(body, quoral__welcome__pack(&welcome, body)));
}

/* "test/Echo" returns its request, and "test/Hold" never responds. */
static void answer(member_t *self, zmq_msg_t *id, const native_message_t *message)
{
    native_header_t done = {.command = NATIVE_DONE, .call = message->header.call};
    if (message->header.command == NATIVE_HELLO) {
        welcome(self, id, message->header.call);
    } else if (message->header.command == NATIVE_PING) {
        say(self, id, (native_header_t){.command = NATIVE_PONG}, slice_str(""));
    } else if (message->header.command == NATIVE_PART) {
        buf_append(&self->request, message->body.data, message->body.len);
    } else if (message->header.command == NATIVE_CALL) {
        buf_append(&self->request, message->body.data, message->body.len);
        if (slice_equal(message->method, slice_str("test/Echo"))) {
            say(self, id, done, buf_slice(&self->request));
        } else {
            atomic_fetch_add(&self->held, 1);
        }
        buf_clear(&self->request);
    }
}

static void *serve(void *arg)
{
    member_t *self = arg;
    while (!atomic_load(&self->is_stopping)) {
        zmq_msg_t parts[4];
        slice_t frames[4];
        size_t n = 0;
        zmq_msg_init(&parts[0]);
        if (zmq_msg_recv(&parts[0], self->socket, 0) < 0) {
            continue; /* check whether the test has finished */
        }
        for (n = 1; zmq_msg_more(&parts[n - 1]) && n < 4; n++) {
            zmq_msg_init(&parts[n]);
            zmq_msg_recv(&parts[n], self->socket, 0);
            frames[n] = slice(zmq_msg_data(&parts[n]), zmq_msg_size(&parts[n]));
        }
        native_message_t message;
        if (native_decode(NATIVE_FROM_CLIENT, frames + 1, n - 1, &message) == NATIVE_OK) {
            answer(self, &parts[0], &message);
        }
        for (size_t i = 0; i < n; i++) {
            zmq_msg_close(&parts[i]);
        }
    }
    zmq_close(self->socket);
    buf_deinit(&self->request);
    return NULL;
}

static void start_at(member_t *self, const char *address)
{
    *self = (member_t){.context = zmq_ctx_new()};
    self->socket = zmq_socket(self->context, ZMQ_ROUTER);
    int wait_ms = 5;
    int linger_ms = 0;
    zmq_setsockopt(self->socket, ZMQ_RCVTIMEO, &wait_ms, sizeof wait_ms);
    zmq_setsockopt(self->socket, ZMQ_LINGER, &linger_ms, sizeof linger_ms);
    assert_int_equal(zmq_bind(self->socket, address), 0);
    size_t size = sizeof self->endpoint;
    zmq_getsockopt(self->socket, ZMQ_LAST_ENDPOINT, self->endpoint, &size);
    assert_int_equal(pthread_create(&self->thread, NULL, serve, self), 0);
}

static void start(member_t *self)
{
    start_at(self, "tcp://127.0.0.1:*");
}

static void stop(member_t *self)
{
    atomic_store(&self->is_stopping, true);
    pthread_join(self->thread, NULL);
    zmq_ctx_term(self->context);
}

static quoral_client_t *new_client(const char *endpoint)
{
    quoral_client_options_t options = {.endpoints = endpoint,
                                       .timeout_ms = WAIT_MS,
                                       .dial_timeout_ms = WAIT_MS,
                                       .heartbeat_ms = WAIT_MS};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    assert_non_null(client);
    return client;
}

static void wait_until_held(member_t *member, int n)
{
    while (atomic_load(&member->held) < n) {
        poll(NULL, 0, 1);
    }
}

/* ---- callbacks ---- */

typedef struct {
    quoral_client_t *client;
    sem_t is_over;
    int next;
    int n;
    int codes[QUORAL_UNAUTHENTICATED + 1];
    int unsure;
    int in_order;
} tally_t;

static quoral_code_t begin(quoral_client_t *client, const char *method, int number,
                           const quoral_reply_t *reply)
{
    return quoral_call_async(client, method, (quoral_bytes_t){&number, sizeof number}, false, 0,
                             reply);
}

static void count(void *arg, quoral_result_t *result)
{
    tally_t *tally = arg;
    quoral_bytes_t body = quoral_result_body(result);
    int number = -1;
    memcpy(&number, body.data ? body.data : &number, body.len);
    tally->in_order += number == tally->n;
    tally->n++;
    tally->codes[quoral_result_code(result)]++;
    tally->unsure += quoral_result_may_have_happened(result);
    quoral_result_destroy(&result);
    sem_post(&tally->is_over);
}

static void wait_for(tally_t *tally, int n)
{
    for (int i = 0; i < n; i++) {
        assert_int_equal(sem_wait(&tally->is_over), 0);
    }
}

TEST(callbacks_get_results_in_the_order_of_the_answers)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    tally_t tally = {0};
    quoral_reply_t reply = {.on_result = count, .arg = &tally};
    for (int i = 0; i < CALLS; i++) {
        assert_int_equal(begin(client, "test/Echo", i, &reply), QUORAL_OK);
    }
    wait_for(&tally, CALLS);
    assert_int_equal(tally.codes[QUORAL_OK], CALLS);
    assert_int_equal(tally.in_order, CALLS);
    quoral_client_destroy(&client);
    stop(&member);
}

/* Each callback starts the next call. A synchronous call from a callback is rejected. */
static void go_on(void *arg, quoral_result_t *result)
{
    tally_t *tally = arg;
    tally->codes[quoral_result_code(result)]++;
    quoral_result_destroy(&result);
    quoral_result_t *refusal = quoral_get(tally->client, quoral_str("a"), NULL);
    tally->unsure += quoral_result_code(refusal) != QUORAL_FAILED_PRECONDITION;
    quoral_result_destroy(&refusal);
    quoral_reply_t reply = {.on_result = go_on, .arg = tally};
    if (++tally->n == CALLS || begin(tally->client, "test/Echo", tally->n, &reply)) {
        sem_post(&tally->is_over);
    }
}

TEST(callbacks_begin_calls_and_cannot_wait)
{
    member_t member;
    start(&member);
    tally_t tally = {.client = new_client(member.endpoint)};
    quoral_reply_t reply = {.on_result = go_on, .arg = &tally};
    assert_int_equal(begin(tally.client, "test/Echo", 0, &reply), QUORAL_OK);
    wait_for(&tally, 1);
    assert_int_equal(tally.codes[QUORAL_OK], CALLS);
    assert_int_equal(tally.unsure, 0);
    quoral_client_destroy(&tally.client);
    stop(&member);
}

/* ---- calls that wait, beside them ---- */

TEST(a_synchronous_call_follows_earlier_asynchronous_ones)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    tally_t tally = {0};
    quoral_reply_t reply = {.on_result = count, .arg = &tally};
    for (int i = 0; i < CALLS; i++) {
        if (i % 7 == 0) {
            poll(NULL, 0, i % 2); /* vary whether the client's thread is asleep */
        }
        assert_int_equal(begin(client, "test/Echo", i, &reply), QUORAL_OK);
        if (i % 3 == 0) {
            quoral_result_t *result = quoral_call(client, "test/Echo", quoral_str(""), false, 0);
            assert_true(quoral_result_is_ok(result));
            quoral_result_destroy(&result);
            assert_int_equal(tally.n, i + 1); /* this member answers in order */
        }
    }
    wait_for(&tally, CALLS);
    assert_int_equal(tally.in_order, CALLS);
    quoral_client_destroy(&client);
    stop(&member);
}

static void *ask_often(void *arg)
{
    quoral_client_t *client = arg;
    for (uintptr_t i = 0; i < 200; i++) {
        uintptr_t question[] = {i, (uintptr_t)&question};
        quoral_result_t *result =
            quoral_call(client, "test/Echo", (quoral_bytes_t){question, sizeof question}, i % 2, 0);
        quoral_bytes_t answer = quoral_result_body(result);
        if (answer.len != sizeof question || memcmp(answer.data, question, answer.len) != 0) {
            return "another call's answer";
        }
        quoral_result_destroy(&result);
    }
    return NULL;
}

TEST(each_thread_gets_its_own_answers)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    pthread_t threads[8];
    for (size_t i = 0; i < 8; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, ask_often, client), 0);
    }
    for (size_t i = 0; i < 8; i++) {
        void *trouble = NULL;
        pthread_join(threads[i], &trouble);
        assert_null(trouble);
    }
    quoral_client_destroy(&client);
    stop(&member);
}

/* ---- queues ---- */

static bool is_readable(const quoral_queue_t *queue, int timeout_ms)
{
    struct pollfd item = {.fd = quoral_queue_fd(queue), .events = POLLIN};
    return poll(&item, 1, timeout_ms) == 1;
}

TEST(a_queue_is_readable_while_it_has_results)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    quoral_queue_t *queue = quoral_queue_new();
    assert_false(is_readable(queue, 0));
    assert_null(quoral_queue_next(queue, 0, NULL));
    int args[CALLS];
    for (int i = 0; i < CALLS; i++) {
        quoral_reply_t reply = {.queue = queue, .arg = &args[i]};
        assert_int_equal(begin(client, "test/Echo", i, &reply), QUORAL_OK);
    }
    for (int i = 0; i < CALLS; i++) {
        assert_true(is_readable(queue, WAIT_MS));
        void *arg = NULL;
        quoral_result_t *result = quoral_queue_next(queue, 0, &arg);
        assert_true(quoral_result_is_ok(result));
        assert_ptr_equal(arg, &args[i]);
        quoral_result_destroy(&result);
    }
    assert_false(is_readable(queue, 0));
    void *arg = &args[0];
    assert_null(quoral_queue_next(queue, 1, &arg));
    assert_null(arg);
    quoral_queue_destroy(&queue);
    quoral_client_destroy(&client);
    stop(&member);
}

TEST(a_queue_may_go_before_its_results_have_come)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    quoral_queue_t *queue = quoral_queue_new();
    quoral_reply_t reply = {.queue = queue};
    assert_int_equal(begin(client, "test/Echo", 1, &reply), QUORAL_OK);
    assert_true(is_readable(queue, WAIT_MS));
    assert_int_equal(begin(client, "test/Hold", 2, &reply), QUORAL_OK);
    wait_until_held(&member, 1);
    quoral_queue_destroy(&queue);
    assert_null(queue);
    quoral_client_destroy(&client);
    stop(&member);
}

/* ---- addresses ---- */

static void expect_answer(const char *endpoint)
{
    quoral_client_t *client = new_client(endpoint);
    quoral_result_t *result = quoral_call(client, "test/Echo", quoral_str("a"), true, 0);
    assert_string_equal(quoral_result_text(result), "");
    assert_int_equal(quoral_result_body(result).len, 1);
    quoral_result_destroy(&result);
    quoral_client_destroy(&client);
}

TEST(a_member_has_a_number_a_name_or_a_file)
{
    member_t member;
    char endpoint[64];
    start(&member);
    expect_answer(member.endpoint);
    snprintf(endpoint, sizeof endpoint, "tcp://localhost%s", strrchr(member.endpoint, ':'));
    expect_answer(endpoint);
    stop(&member);
    snprintf(endpoint, sizeof endpoint, "ipc:///tmp/libquoral_async.%d", (int)getpid());
    start_at(&member, endpoint);
    expect_answer(endpoint);
    stop(&member);
    unlink(endpoint + strlen("ipc://"));
}

TEST(large_answers_come_whole)
{
    enum { BYTES = 3000000 };
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    char *large = xmalloc(BYTES);
    for (int i = 0; i < BYTES; i++) {
        large[i] = (char)(i / 1000);
    }
    for (size_t len = BYTES; len > 1000; len /= 3) {
        quoral_result_t *result =
            quoral_call(client, "test/Echo", (quoral_bytes_t){large, len}, true, 0);
        quoral_bytes_t body = quoral_result_body(result);
        assert_int_equal(body.len, len);
        assert_memory_equal(body.data, large, len);
        quoral_result_destroy(&result);
    }
    free(large);
    quoral_client_destroy(&client);
    stop(&member);
}

/* ---- ends ---- */

TEST(a_destroyed_client_leaves_one_result_for_each_call)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    quoral_queue_t *queue = quoral_queue_new();
    tally_t tally = {0};
    quoral_reply_t reply = {.on_result = count, .arg = &tally};
    for (int i = 0; i < CALLS; i++) { /* more than the member takes at a time */
        assert_int_equal(begin(client, "test/Hold", i, &reply), QUORAL_OK);
        assert_int_equal(begin(client, "test/Hold", i, &(quoral_reply_t){.queue = queue}), 0);
    }
    wait_until_held(&member, 94); /* of 100: a sixteenth is kept for the library's own */
    quoral_client_destroy(&client);
    assert_int_equal(tally.codes[QUORAL_CANCELLED], CALLS);
    for (int i = 0; i < CALLS; i++) {
        quoral_result_t *result = quoral_queue_next(queue, 0, NULL);
        assert_int_equal(quoral_result_code(result), QUORAL_CANCELLED);
        tally.unsure += quoral_result_may_have_happened(result);
        quoral_result_destroy(&result);
    }
    assert_int_equal(tally.unsure, 94); /* those that were sent */
    assert_null(quoral_queue_next(queue, 0, NULL));
    quoral_queue_destroy(&queue);
    stop(&member);
}

TEST(calls_are_given_up_by_what_they_were_begun_with)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    tally_t kept = {0};
    tally_t given_up = {0};
    for (int i = 0; i < 10; i++) {
        tally_t *tally = i % 2 ? &kept : &given_up;
        quoral_reply_t reply = {.on_result = count, .arg = tally};
        assert_int_equal(begin(client, "test/Hold", i, &reply), QUORAL_OK);
    }
    quoral_cancel(client, &given_up);
    wait_for(&given_up, 5);
    assert_int_equal(given_up.codes[QUORAL_CANCELLED], 5);
    assert_int_equal(kept.n, 0);
    quoral_cancel(client, &given_up); /* no call is outstanding */
    quoral_client_destroy(&client);
    assert_int_equal(kept.codes[QUORAL_CANCELLED], 5);
    assert_int_equal(given_up.n, 5);
    stop(&member);
}

TEST(time_and_connections_end_calls)
{
    member_t member;
    start(&member);
    quoral_client_t *client = new_client(member.endpoint);
    tally_t tally = {0};
    quoral_reply_t reply = {.on_result = count, .arg = &tally};
    assert_int_equal(quoral_call_async(client, "test/Hold", quoral_str(""), false, 1, &reply), 0);
    wait_for(&tally, 1);
    assert_int_equal(tally.codes[QUORAL_DEADLINE_EXCEEDED], 1);
    /* The member handles calls in order: after this answer it has counted the first call, if that was sent. */
    quoral_result_t *echo = quoral_call(client, "test/Echo", quoral_str(""), false, 0);
    assert_true(quoral_result_is_ok(echo));
    quoral_result_destroy(&echo);
    int before = atomic_load(&member.held); /* it may not have been sent in that time */
    assert_int_equal(begin(client, "test/Hold", 0, &reply), QUORAL_OK);
    wait_until_held(&member, before + 1);
    stop(&member);
    wait_for(&tally, 1);
    assert_int_equal(tally.codes[QUORAL_UNAVAILABLE], 1);
    assert_true(tally.unsure >= 1);
    quoral_client_destroy(&client);
}

TEST(there_are_bounds_and_wrong_arguments)
{
    quoral_client_t *client = new_client("ipc:///nonexistent/quoral");
    tally_t tally = {0};
    quoral_reply_t reply = {.on_result = count, .arg = &tally};
    for (int i = 0; i < OPEN_MAX; i++) {
        assert_int_equal(begin(client, "test/Echo", i, &reply), QUORAL_OK);
    }
    assert_int_equal(begin(client, "test/Echo", 0, &reply), QUORAL_RESOURCE_EXHAUSTED);
    assert_string_equal(quoral_error(), "too many calls are pending");
    quoral_cancel(client, &tally);
    wait_for(&tally, OPEN_MAX);
    static const char large[(64 << 20) + 1];
    quoral_bytes_t value = {large, sizeof large};
    assert_int_equal(quoral_put_async(client, quoral_str("a"), value, NULL, &reply),
                     QUORAL_RESOURCE_EXHAUSTED);

    quoral_queue_t *queue = quoral_queue_new();
    quoral_reply_t both = {.on_result = count, .queue = queue};
    assert_int_equal(quoral_get_async(client, quoral_str("a"), NULL, &both),
                     QUORAL_INVALID_ARGUMENT);
    assert_string_equal(quoral_error(), "a reply needs exactly one of on_result and queue");
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_put(txn, (quoral_branch_t)0, quoral_str("a"), quoral_str("b"), NULL);
    assert_int_equal(quoral_commit_async(client, txn, 0, &reply), QUORAL_INVALID_ARGUMENT);
    quoral_txn_destroy(&txn);
    quoral_queue_destroy(&queue);
    quoral_client_destroy(&client);
    assert_int_equal(tally.n, OPEN_MAX);
}
