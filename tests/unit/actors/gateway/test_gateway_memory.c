/* gateway_memory_shell: which connections a gateway admits and closes. The test plays the gateway's loop. */
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "actors/gateway/gateway_private_shell.h"
#include "base/xalloc.h"
#include "tests/support/certificates.h"
#include "tests/support/fake_api.h"
#include "tests/support/test.h"

enum { BUDGET = 8 << 20, GUARANTEED = 32, PROVISIONAL = 4, SECOND_US = 1000000 };

typedef struct {
    api_t api;
    metrics_t metrics;
    memory_budget_t memory;
    calls_t *calls;
    gateway_t *gateway;
    int fds[64];
    size_t count;
} rig_t;

static void no_log(void *context, log_level_t level, actor_id_t actor, const char *text, const log_field_t *fields)
{
    (void)context, (void)level, (void)actor, (void)text, (void)fields;
}

static int set_up(void **state)
{
    rig_t *rig = *state = xcalloc(1, sizeof *rig);
    rig->memory.limit = BUDGET;
    rig->calls = calls_new();
    rig->gateway = gateway_new(&(gateway_cfg_t){
        .env = {.api = &rig->api, .calls = rig->calls, .metrics = &rig->metrics, .memory = &rig->memory},
        .tls.log = no_log,
        .connections_max = LIMIT_CONNECTIONS});
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    while (rig->gateway->client_count > 0) {
        gateway_close_client(rig->gateway, rig->gateway->clients[0]);
    }
    while (rig->count > 0) {
        close(rig->fds[--rig->count]);
    }
    gateway_destroy(&rig->gateway);
    calls_destroy(&rig->calls);
    free(rig);
    return 0;
}

FIXTURE(set_up, tear_down)

/* Returns NULL if the client is refused. */
static client_t *add_client(rig_t *rig)
{
    gateway_t *gateway = rig->gateway;
    size_t before = gateway->client_count;
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    rig->fds[rig->count++] = fds[0];
    client_t *client = gateway_adopt(gateway, (stream_t){.fd = fds[1]},
                                     &gateway->listener_configs[LISTENER_CLIENTS][LISTENER_TLS_OFF]);
    gateway_begin_client(gateway, client, slice_str("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    (void)gateway_flush_dirty(gateway);
    return gateway->client_count > before ? client : NULL;
}

static void pass_seconds(rig_t *rig, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        rig->gateway->now_us += SECOND_US;
        gateway_sweep(rig->gateway);
    }
}

TEST(idle_connections_do_not_lock_out_a_lease_holder)
{
    rig_t *rig = *state;
    rig->memory.overhead = BUDGET / 16 * 9;
    for (int i = 1; i < GUARANTEED + PROVISIONAL; i++) {
        assert_non_null(add_client(rig));
    }
    client_t *holder = add_client(rig);
    assert_null(add_client(rig));
    intake_note_call(holder->conn, METHOD_LEASE_KEEP_ALIVE);
    pass_seconds(rig, 3);
    assert_int_equal(rig->gateway->client_count, GUARANTEED + 1);
    assert_ptr_equal(rig->gateway->clients[GUARANTEED], holder);
    for (int i = 0; i < PROVISIONAL; i++) {
        assert_non_null(add_client(rig));
    }
}

TEST(a_lease_holder_is_closed_after_somewhat_lighter_connections)
{
    rig_t *rig = *state;
    client_t *other = add_client(rig);
    client_t *holder = add_client(rig);
    intake_note_call(holder->conn, METHOD_LEASE_KEEP_ALIVE);
    intake_charge(calls_intake(rig->calls), other->conn, &(size_t){0}, 200000);
    intake_charge(calls_intake(rig->calls), holder->conn, &(size_t){0}, 400000);
    rig->memory.overhead = BUDGET;
    pass_seconds(rig, 1);
    assert_int_equal(rig->gateway->client_count, 1);
    assert_ptr_equal(rig->gateway->clients[0], holder);
    pass_seconds(rig, 1);
    assert_int_equal(rig->gateway->client_count, 0);
}

TEST(a_tls_connection_is_closed_for_its_silence_only_after_its_request_could_have_arrived)
{
    enum { CLIENTS = 16 };
    rig_t *rig = *state;
    identity_t server = identity_new("server", NULL, NULL, 1);
    char *error = NULL;
    tls_context_t *context = tls_context_new(
        &(tls_cfg_t){.is_server = true,
                     .certificate = {.bytes = slice_str(server.certificate)},
                     .key = {.bytes = slice_str(server.key)}},
        &error);
    identity_deinit(&server);
    client_t *newest = NULL;
    for (size_t i = 0; i < CLIENTS; i++) {
        int fds[2];
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
        rig->fds[rig->count++] = fds[0];
        newest = gateway_adopt(rig->gateway, (stream_t){.fd = fds[1], .tls = tls_session_accept(context, 0)},
                               &rig->gateway->listener_configs[LISTENER_CLIENTS][LISTENER_TLS_OFF]);
        newest->sniff_due_us = rig->gateway->now_us + LIMIT_HANDSHAKE_US;
    }
    tls_context_unref(&context);
    pass_seconds(rig, 1);
    assert_int_equal(rig->gateway->client_count, CLIENTS);
    rig->memory.overhead = BUDGET;
    newest->sniff_due_us = rig->gateway->now_us + SECOND_US + LIMIT_HANDSHAKE_US - 50000;
    int newest_fd = newest->stream.fd;
    pass_seconds(rig, 1);
    assert_in_range(rig->gateway->client_count, 1, CLIENTS - 1);
    assert_true(fcntl(newest_fd, F_GETFD) >= 0);
}

/* Returns true if a large read makes the gateway set the size of the client's receive buffer. */
static bool is_limited_after_upload(rig_t *rig, client_t *client)
{
    int bytes = 4096;
    assert_int_equal(setsockopt(client->stream.fd, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes), 0);
    gateway_bulk_note(client, BULK_READ, LIMIT_READ_BYTES);
    calls_mark_dirty(rig->calls, client->conn);
    (void)gateway_flush_dirty(rig->gateway);
    assert_int_equal(getsockopt(client->stream.fd, SOL_SOCKET, SO_RCVBUF, &bytes, &(socklen_t){sizeof bytes}), 0);
    return bytes == 128 << 10;
}

TEST(only_uploaders_compete_for_large_socket_buffers)
{
    rig_t *rig = *state;
    add_client(rig);
    client_t *first = add_client(rig);
    assert_false(is_limited_after_upload(rig, first));
    assert_true(is_limited_after_upload(rig, add_client(rig)));
    gateway_close_client(rig->gateway, first);
    assert_false(is_limited_after_upload(rig, add_client(rig)));
}
