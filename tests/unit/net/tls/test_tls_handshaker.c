/* tls_handshaker: connections over socket pairs, with the handshaker at one end or at both. */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/tls/tls_handshaker_shell.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

enum { PATIENCE_MS = 60000 };

typedef struct {
    tls_handshaker_t *handshaker;
    identity_t ca, server;
    tls_context_t *at_server, *at_client;
    tls_handshake_cfg_t server_terms, client_terms;
    int ends[2]; /* the accepted one first */
} fixture_t;

static tls_context_t *give_context(void *arg, uint64_t now_us)
{
    assert_true(now_us > 0);
    return arg;
}

static tls_file_t file(const char *text)
{
    return (tls_file_t){.bytes = slice_str(text), .path = "x.pem"};
}

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    char *error = NULL;
    f->ca = identity_new("ca", NULL, NULL, 10);
    f->server = identity_new("server", &f->ca, "DNS:store.example", 5);
    f->at_server = tls_context_new(&(tls_cfg_t){.is_server = true,
                                                .certificate = file(f->server.certificate),
                                                .key = file(f->server.key)},
                                   &error);
    assert_non_null(f->at_server);
    f->at_client =
        tls_context_new(&(tls_cfg_t){.verifies = true, .ca = file(f->ca.certificate)}, &error);
    assert_non_null(f->at_client);
    f->server_terms = (tls_handshake_cfg_t){.context = give_context,
                                    .arg = f->at_server,
                                    .protocols = TLS_HTTP2,
                                    .http_answer = "HTTP/1.0 400 Bad Request\r\n\r\n"};
    f->client_terms =
        (tls_handshake_cfg_t){.context = give_context, .arg = f->at_client, .protocols = TLS_HTTP2};
    f->handshaker = tls_handshaker_new();
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, f->ends),
                     0);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    tls_handshaker_destroy(&f->handshaker);
    virtual_clock_stop();
    tls_context_unref(&f->at_server);
    tls_context_unref(&f->at_client);
    identity_deinit(&f->ca);
    identity_deinit(&f->server);
    free(f);
    return 0;
}

/* Unlike poll(), ppoll() really waits while the virtual clock runs. */
static void wait_for(int fd)
{
    struct pollfd wanted = {.fd = fd, .events = POLLIN};
    assert_int_equal(ppoll(&wanted, 1, &(struct timespec){.tv_sec = PATIENCE_MS / 1000}, NULL), 1);
}

/* Reads what the other end has sent, until it closes its side. */
static void read_to_the_end(int fd, char *buffer, size_t size)
{
    size_t total = 0;
    ssize_t len = 0;
    do {
        wait_for(fd);
        len = read(fd, buffer + total, size - 1 - total);
        assert_true(len >= 0 || errno == ECONNRESET); /* it closed with our data unread */
        total += len > 0 ? (size_t)len : 0;
    } while (len > 0);
    buffer[total] = '\0';
}

static tls_handshake_result_t next_guest(fixture_t *f)
{
    tls_handshake_result_t result;
    while (!tls_handshaker_take(f->handshaker, &result)) {
        wait_for(tls_handshaker_fd(f->handshaker));
    }
    return result;
}

/* Waits for this count, and checks that no result arrives meanwhile. */
static void wait_count(fixture_t *f, size_t count)
{
    tls_handshake_result_t result;
    while (tls_handshaker_count(f->handshaker) > count) {
        wait_for(tls_handshaker_fd(f->handshaker));
        assert_false(tls_handshaker_take(f->handshaker, &result));
    }
}

/* Takes the results for both ends, ordered by their tags. */
static void meet(fixture_t *f, const char *host, tls_handshake_result_t results[2])
{
    static int tags[2];
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, &tags[0]);
    tls_handshaker_submit(f->handshaker, f->ends[1], &f->client_terms, host, &tags[1]);
    for (int i = 0; i < 2; i++) {
        tls_handshake_result_t result = next_guest(f);
        results[(const int *)result.tag - tags] = result;
    }
}

FIXTURE(set_up, tear_down)

static void assert_open(fixture_t *f)
{
    tls_handshake_result_t results[2] = {0};
    size_t taken = 0;
    uint8_t buffer[2000];
    meet(f, "store.example", results);
    assert_true(results[0].is_open && results[1].is_open);
    assert_int_equal(tls_handshaker_count(f->handshaker), 0);
    assert_int_equal(tls_session_protocol(results[0].stream.tls), TLS_HTTP2);
    assert_int_equal(stream_write(&results[1].stream, slice_str("question"), &taken), STREAM_DONE);
    wait_for(f->ends[0]);
    ssize_t len = read(f->ends[0], buffer, sizeof buffer);
    assert_true(len > 0);
    tls_session_receive(results[0].stream.tls, slice(buffer, (size_t)len));
    uint8_t text[100];
    assert_int_equal(tls_session_read(results[0].stream.tls, text, sizeof text), 8);
    assert_memory_equal(text, "question", 8);
    tls_handshake_result_deinit(&results[0]);
    tls_handshake_result_deinit(&results[1]);
}

TEST(both_ends_are_returned_open)
{
    assert_open(*state);
}

TEST(tls_is_accepted_where_plaintext_is_allowed)
{
    fixture_t *f = *state;
    f->server_terms.may_be_plain = true;
    assert_open(f);
}

/* Sends a request directly after the handshake, optionally followed by close_notify. */
static tls_handshake_result_t ask_at_once(fixture_t *f, bool says_goodbye)
{
    tls_session_t *client = tls_session_connect(f->at_client, "store.example", TLS_HTTP2);
    uint8_t buffer[10000];
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, f);
    while (tls_session_state(client) == TLS_HANDSHAKING) {
        slice_t out = tls_session_output(client);
        assert_int_equal(write(f->ends[1], out.data, out.len), out.len);
        tls_session_sent(client, out.len);
        wait_for(f->ends[1]);
        ssize_t len = read(f->ends[1], buffer, sizeof buffer);
        assert_true(len > 0);
        tls_session_receive(client, slice(buffer, (size_t)len));
        assert_int_equal(tls_session_read(client, buffer, sizeof buffer), 0);
    }
    tls_session_write(client, slice_str("question"));
    if (says_goodbye) {
        tls_session_close(client);
    }
    slice_t out = tls_session_output(client);
    assert_int_equal(write(f->ends[1], out.data, out.len), out.len);
    tls_session_destroy(&client);
    return next_guest(f);
}

static tls_context_t *give_context_late(void *arg, uint64_t now_us)
{
    nanosleep(&(struct timespec){.tv_sec = LIMIT_TLS_HANDSHAKE_US / 1000000 + 1}, NULL);
    return give_context(arg, now_us);
}

/* Only the worker uses the virtual clock once it has started. */
static void starve_worker(fixture_t *f)
{
    tls_handshaker_destroy(&f->handshaker);
    virtual_clock_start(NULL);
    f->handshaker = tls_handshaker_new();
    f->server_terms.context = give_context_late;
}

TEST(the_delay_of_a_starved_worker_does_not_count_against_its_peers)
{
    starve_worker(*state);
    assert_open(*state);
}

TEST(an_incomplete_message_does_not_extend_the_timeout)
{
    fixture_t *f = *state;
    starve_worker(f);
    assert_int_equal(write(f->ends[1], "\x16", 1), 1);
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, f);
    tls_handshake_result_t result = next_guest(f);
    assert_string_equal(result.error, "tls: handshake timed out");
    tls_handshake_result_deinit(&result);
    close(f->ends[1]);
}

TEST(what_comes_with_the_end_of_a_handshake_is_not_lost)
{
    fixture_t *f = *state;
    tls_handshake_result_t result = ask_at_once(f, false);
    assert_true(result.is_open);
    assert_ptr_equal(result.tag, f);
    assert_true(slice_equal(buf_slice(&result.text), slice_str("question")));
    tls_handshake_result_deinit(&result);
    close(f->ends[1]);
}

TEST(a_client_that_sends_a_request_and_closes_can_be_accepted)
{
    fixture_t *f = *state;
    f->server_terms.allows_half_closed = true;
    tls_handshake_result_t result = ask_at_once(f, true);
    assert_true(result.is_open);
    assert_int_equal(tls_session_state(result.stream.tls), TLS_ENDED);
    assert_true(slice_equal(buf_slice(&result.text), slice_str("question")));
    tls_handshake_result_deinit(&result);
    close(f->ends[1]);
}

TEST(a_client_that_closes_at_once_is_dropped_by_default)
{
    fixture_t *f = *state;
    tls_handshake_result_t result = ask_at_once(f, true);
    assert_false(result.is_open);
    assert_null(result.error);
    tls_handshake_result_deinit(&result);
    close(f->ends[1]);
}

TEST(both_ends_report_why_a_certificate_is_refused)
{
    fixture_t *f = *state;
    tls_handshake_result_t results[2] = {0};
    meet(f, "other.example", results);
    assert_false(results[0].is_open || results[1].is_open);
    assert_string_equal(results[0].error, "remote error: tls: bad certificate");
    assert_string_equal(results[0].server_name, "other.example");
    assert_string_equal(results[0].address, "@");
    assert_string_equal(results[1].error,
                        "tls: failed to verify certificate: x509: certificate is valid for "
                        "store.example, not other.example");
    buf_byte(&results[1].certificate_names, '\0');
    assert_string_equal(
        (const char *)results[1].certificate_names.data,
        "\"ip-addresses\":[],\"dns-names\":[\"store.example\"],\"common-name\":\"server\"");
    tls_handshake_result_deinit(&results[0]);
    tls_handshake_result_deinit(&results[1]);
    wait_count(f, 0); /* each sees the other shut its side */
}

TEST(plaintext_is_accepted_where_it_is_allowed)
{
    fixture_t *f = *state;
    f->server_terms.may_be_plain = true;
    assert_int_equal(write(f->ends[1], "GET /", 5), 5);
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, f);
    tls_handshake_result_t result = next_guest(f);
    assert_true(result.is_open);
    assert_null(result.stream.tls);
    assert_true(slice_equal(buf_slice(&result.text), slice_str("GET /")));
    tls_handshake_result_deinit(&result);
    close(f->ends[1]);
}

TEST(plaintext_gets_a_response_where_tls_is_required)
{
    fixture_t *f = *state;
    char answer[100];
    assert_int_equal(write(f->ends[1], "GET / HTTP/1.1\r\n", 16), 16);
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, f);
    tls_handshake_result_t result = next_guest(f);
    assert_false(result.is_open);
    assert_string_equal(result.error, "tls: first record does not look like a TLS handshake");
    tls_handshake_result_deinit(&result);
    read_to_the_end(f->ends[1], answer, sizeof answer);
    assert_string_equal(answer, f->server_terms.http_answer);
    close(f->ends[1]);
}

TEST(a_client_that_closes_without_sending_causes_no_error)
{
    fixture_t *f = *state;
    tls_handshaker_submit(f->handshaker, f->ends[0], &f->server_terms, NULL, f);
    close(f->ends[1]);
    tls_handshake_result_t result = next_guest(f);
    assert_false(result.is_open);
    assert_null(result.error);
    tls_handshake_result_deinit(&result);
}

TEST(a_cancelled_handshake_ends_and_the_others_continue)
{
    fixture_t *f = *state;
    int ends[2][2];
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(
            socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends[i]), 0);
        tls_handshaker_submit(f->handshaker, ends[i][0], &f->client_terms, "localhost", &ends[i]);
    }
    tls_handshaker_cancel(f->handshaker, &ends[1]);
    tls_handshake_result_t result = next_guest(f);
    assert_ptr_equal(result.tag, &ends[1]);
    assert_false(result.is_open);
    assert_null(result.error);
    tls_handshake_result_deinit(&result);
    wait_count(f, 1);
    for (size_t i = 0; i < 2; i++) {
        close(ends[i][1]);
        close(f->ends[i]);
    }
}

TEST(the_oldest_silent_connection_is_evicted)
{
    enum { COUNT = 3 };
    fixture_t *f = *state;
    int ends[COUNT][2];
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(
            socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends[i]), 0);
        tls_handshaker_submit(f->handshaker, ends[i][0], &f->server_terms, NULL, &ends[i]);
    }
    for (size_t i = 0; i < COUNT - 1; i++) {
        tls_handshaker_evict_one(f->handshaker);
        tls_handshake_result_t result = next_guest(f);
        assert_false(result.is_open);
        assert_ptr_equal(result.tag, &ends[i]);
        assert_non_null(strstr(result.error, "too many handshakes are in progress"));
        tls_handshake_result_deinit(&result);
    }
    wait_count(f, 1);
    for (size_t i = 0; i < COUNT; i++) {
        close(ends[i][1]);
    }
    close(f->ends[0]);
    close(f->ends[1]);
}

/* Destroys the handshaker and checks that it closes five connections: one is silent, one in mid-handshake, one
 * rejected, one open and not taken, and one that the worker may not have seen yet. Returns whether the handshaker still
 * had all five. */
static bool destroy_with_connections(fixture_t *f)
{
    static const char *const words[] = {"", "\x16", "x", "GET /", ""};
    enum { COUNT = sizeof words / sizeof *words };
    tls_handshake_cfg_t plain = f->server_terms;
    int ends[COUNT][2];
    char answer[100];
    plain.may_be_plain = true;
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(
            socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends[i]), 0);
        assert_int_equal(write(ends[i][1], words[i], strlen(words[i])), strlen(words[i]));
        tls_handshaker_submit(f->handshaker, ends[i][0], i == 3 ? &plain : &f->server_terms, NULL, f);
        if (i == 3) {
            wait_for(tls_handshaker_fd(f->handshaker));
        }
    }
    bool has_all = tls_handshaker_count(f->handshaker) == COUNT;
    tls_handshaker_destroy(&f->handshaker);
    for (size_t i = 0; i < COUNT; i++) {
        read_to_the_end(ends[i][1], answer, sizeof answer);
        assert_string_equal(answer, "");
        close(ends[i][1]);
    }
    return has_all;
}

/* A refused connection expires after a second, so the test starts over if this thread was delayed for that long. */
TEST(destroy_closes_all_connections)
{
    fixture_t *f = *state;
    uint64_t end_us = clock_monotonic_us() + (PATIENCE_MS * UINT64_C(1000));
    while (!destroy_with_connections(f)) {
        assert_true(clock_monotonic_us() < end_us);
        f->handshaker = tls_handshaker_new();
    }
    close(f->ends[0]);
    close(f->ends[1]);
}
