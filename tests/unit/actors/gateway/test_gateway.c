/* gateway_shell: real sockets into a running gateway actor, whose core is a recorder: protocols are
 * told apart, calls are answered over TCP and unix sockets, limits hold, stopping says goodbye. */
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "actors/gateway/gateway_private_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/listen_shell.h"
#include "net/tls/tls_private.h"
#include "tests/support/certificates.h"
#include "tests/support/fake_api.h"
#include "tests/support/h2_peer.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { PATIENCE_MS = 60000 }; /* only ends a test that hangs */
enum { CONNECTIONS_MAX = 3 };

static _Atomic bool is_without_ipv6;

/* libc's, on a machine that may be without IPv6. */
int socket(int domain, int type, int protocol)
{
    if (domain == AF_INET6 && is_without_ipv6) {
        errno = EAFNOSUPPORT;
        return -1;
    }
    return (int)syscall(SYS_socket, domain, type, protocol);
}

static void core_step(void *self, const step_in_t *in, outbox_t *out)
{
    (void)self;
    if (in->msg && in->msg->kind == MSG_STOP) {
        outbox_stopped(out);
    }
}

static uint64_t core_deadline(const void *self)
{
    (void)self;
    return DEADLINE_NONE;
}

static void core_destroy(void **self_p)
{
    *self_p = NULL;
}

static const core_ops_t core_ops = {
    .step = core_step, .deadline = core_deadline, .destroy = core_destroy};

static void no_log(void *context, log_level_t level, actor_id_t actor, const char *text,
                   const log_field_t *fields)
{
    (void)context;
    (void)level;
    (void)actor;
    (void)text;
    (void)fields;
}

/* A connection of the peer that is a socket: what goes in is sent, what comes out was received. */
typedef struct {
    conn_t conn;
    int fd;
    tls_session_t *tls; /* NULL = plain text */
    uint8_t buffer[65536];
    size_t filled;
    bool closed;
    int patience_ms; /* how long silence means "no more" */
} socket_conn_t;

static void send_tls(socket_conn_t *conn)
{
    for (slice_t out = tls_session_output(conn->tls); out.len > 0;
         out = tls_session_output(conn->tls)) {
        ssize_t len = send(conn->fd, out.data, out.len, MSG_NOSIGNAL);
        assert_true(len > 0);
        tls_session_sent(conn->tls, (size_t)len);
    }
}

/* What is in the buffer, in the clear. */
static size_t decrypt(socket_conn_t *conn, size_t len)
{
    static uint8_t text[2 * sizeof conn->buffer];
    size_t total = 0;
    size_t got = 0;
    tls_session_receive(conn->tls, slice(conn->buffer, len));
    while ((got = tls_session_read(conn->tls, text + total, sizeof text - total)) > 0) {
        total += got;
    }
    assert_true(total <= sizeof conn->buffer);
    memcpy(conn->buffer, text, total);
    return total;
}

static int socket_input(conn_t *self, slice_t bytes, uint64_t now_us)
{
    (void)now_us;
    socket_conn_t *conn = (socket_conn_t *)self;
    if (conn->tls) {
        tls_session_write(conn->tls, bytes);
        send_tls(conn);
        return 0;
    }
    return send(conn->fd, bytes.data, bytes.len, MSG_NOSIGNAL) == (ssize_t)bytes.len ? 0 : 1;
}

static slice_t socket_output(conn_t *self, uint64_t now_us)
{
    (void)now_us;
    socket_conn_t *conn = (socket_conn_t *)self;
    struct pollfd item = {.fd = conn->fd, .events = POLLIN};
    conn->filled = 0;
    if (!conn->closed && poll(&item, 1, conn->patience_ms) == 1) {
        size_t room = sizeof conn->buffer - (conn->tls ? 20000 : 0); /* for the rest of a record */
        do {
            ssize_t len = recv(conn->fd, conn->buffer, room, 0);
            conn->closed = len <= 0;
            conn->filled = len > 0 ? (size_t)len : 0;
            if (conn->tls && !conn->closed) {
                conn->filled = decrypt(conn, conn->filled);
            }
        } while (conn->filled == 0 && !conn->closed && poll(&item, 1, conn->patience_ms) == 1);
    }
    return slice(conn->buffer, conn->filled);
}

static void socket_written(conn_t *self, size_t len)
{
    (void)self;
    (void)len;
}

static const conn_ops_t socket_ops = {
    .input = socket_input, .output = socket_output, .written = socket_written};

/* A second gateway. Its tests start its thread. */
typedef struct {
    gateway_group_t *group;
    api_t api;
    metrics_t metrics;
    calls_t *calls;
    gateway_t *gateway;
    runtime_t *runtime;
} extra_gateway_t;

typedef struct {
    extra_gateway_t extra; /* zeroed if there is none */
    api_t api;
    metrics_t metrics;
    calls_t *calls;
    gateway_t *gateway;
    runtime_t *runtime;
    bool stop_asked;
    uint16_t port;
    _Atomic unsigned served; /* how often it was said that clients are */
    char path[64];
    socket_conn_t client;
    h2_peer_t *peer;
    tls_files_t *tls; /* of the server; NULL = plain text */
    tls_context_t *client_tls;
} fixture_t;

static void count_served(void *context)
{
    fixture_t *f = context;
    f->served++;
}

static int listen_or_die(const url_t *address)
{
    char *error = NULL;
    int fd = listen_on(address, false, &error);
    if (fd < 0) {
        fail_msg("%s", error);
    }
    return fd;
}

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

/* Takes nothing but the fixture's place. */
static void make_tls(fixture_t *f)
{
    char *error = NULL;
    char *dir = tmpdir_new();
    char *certificate = xasprintf("%s/crt", dir);
    char *key = xasprintf("%s/key", dir);
    identity_t server = identity_new("server", NULL, "IP:127.0.0.1", 5);
    tls_paths_t paths = {.certificate = certificate, .key = key};
    tls_cfg_t trust = {.verifies = true,
                       .ca = {.bytes = slice_str(server.certificate), .path = "ca"}};
    write_file(certificate, server.certificate);
    write_file(key, server.key);
    f->tls = tls_files_new(&paths, &(tls_cfg_t){.is_server = true}, &error);
    assert_non_null(f->tls);
    f->client_tls = tls_context_new(&trust, &error);
    assert_non_null(f->client_tls);
    identity_deinit(&server);
    free(certificate);
    free(key);
    tmpdir_destroy(&dir); /* what was read stays in force */
}

enum { PAGE_BYTES = 100000 };

static void write_page(void *context, buf_t *out)
{
    (void)context;
    memset(buf_reserve(out, PAGE_BYTES), 'x', PAGE_BYTES);
    buf_advance(out, PAGE_BYTES);
}

static const http_pages_t pages = {.metrics_text = write_page};

static bool awaits_promotion, has_extra_gateway; /* for the next fixture */
static size_t next_memory_bytes;                 /* likewise; 0 = plenty */
static memory_budget_t memory;

static void add_extra_gateway(extra_gateway_t *extra, gateway_cfg_t cfg, runtime_cfg_t runtime)
{
    extra->group = cfg.group;
    extra->calls = calls_new();
    extra->api.sink = calls_sink(extra->calls);
    extra->api.status.serving = true;
    cfg.index = 1;
    cfg.on_serving = NULL;
    cfg.env.api = runtime.core = &extra->api;
    cfg.env.calls = extra->calls;
    cfg.env.metrics = runtime.metrics = &extra->metrics;
    runtime.id = grpc_gateway_at(1);
    runtime.loop_context = extra->gateway = gateway_new(&cfg);
    extra->runtime = runtime_new(&runtime);
    runtime_connect(extra->runtime);
}

static int set_up_door(void **state, listener_kind_t door, bool has_tls, const http_pages_t *site)
{
    zsys_handler_set(NULL);
    fixture_t *f = xcalloc(1, sizeof *f);
    if (has_tls) {
        make_tls(f);
    }
    memory = (memory_budget_t){.limit = next_memory_bytes ? next_memory_bytes : 1 << 30};
    next_memory_bytes = 0;
    f->calls = calls_new();
    f->api.sink = calls_sink(f->calls);
    gateway_cfg_t cfg = {.env = {.api = &f->api,
                                 .calls = f->calls,
                                 .metrics = &f->metrics,
                                 .memory = &memory,
                                 .max_message_bytes = 100000,
                                 .max_concurrent_streams = 100,
                                 .keepalive_min_us = 5000000},
                         .connections_max = CONNECTIONS_MAX,
                         .pages = site,
                         .tls = {.files = f->tls, .log = no_log},
                         .on_serving = count_served,
                         .serving_context = f};
    f->api.status.serving = true;
    f->api.status.awaits_promotion = awaits_promotion;
    cfg.group = has_extra_gateway ? gateway_group_new(2) : NULL;
    awaits_promotion = has_extra_gateway = false;
    f->gateway = gateway_new(&cfg);
    int fd = listen_or_die(&(url_t){.host = "127.0.0.1", .scheme = "http", .port = "0"});
    if (has_tls) { /* its connections have as little room, which fills up soon */
        int small = 4096;
        setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &small, sizeof small);
        setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
    }
    struct sockaddr_in name;
    socklen_t len = sizeof name;
    assert_int_equal(getsockname(fd, (struct sockaddr *)&name, &len), 0);
    f->port = ntohs(name.sin_port);
    gateway_add_listener(f->gateway, door, f->tls ? LISTENER_TLS_OPTIONAL : LISTENER_TLS_OFF, fd);
    snprintf(f->path, sizeof f->path, "/tmp/quoral-test-%d.sock", (int)getpid());
    gateway_add_listener(f->gateway, LISTENER_CLIENTS, LISTENER_TLS_OFF,
                         listen_or_die(&(url_t){.host = f->path, .scheme = "unix"}));
    runtime_cfg_t runtime = {.id = ACTOR_GRPC_GATEWAY,
                             .ops = &core_ops,
                             .core = &f->api,
                             .metrics = &f->metrics,
                             .log = no_log,
                             .loop = gateway_loop,
                             .on_handover = gateway_on_handover,
                             .extra_gateways = cfg.group != NULL,
                             .loop_context = f->gateway};
    f->runtime = runtime_new(&runtime);
    if (cfg.group) {
        add_extra_gateway(&f->extra, cfg, runtime);
    }
    runtime_connect(f->runtime);
    runtime_start(f->runtime);
    *state = f;
    return 0;
}

static int set_up(void **state)
{
    return set_up_door(state, LISTENER_CLIENTS, false, NULL);
}

static int set_up_successor(void **state)
{
    awaits_promotion = true;
    return set_up(state);
}

static int set_up_tls(void **state)
{
    return set_up_door(state, LISTENER_CLIENTS, true, NULL);
}

static int set_up_two(void **state)
{
    has_extra_gateway = true;
    return set_up_tls(state);
}

static int set_up_pages(void **state)
{
    return set_up_door(state, LISTENER_CLIENTS, true, &pages);
}

static int set_up_http(void **state)
{
    return set_up_door(state, LISTENER_HTTP, false, NULL);
}

static void stop(fixture_t *f)
{
    if (!f->stop_asked) {
        runtime_stop(f->runtime);
    }
    runtime_join(f->runtime);
    if (f->extra.runtime) {
        runtime_join(f->extra.runtime);
    }
    runtime_destroy(&f->runtime);
    runtime_destroy(&f->extra.runtime);
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    if (f->runtime) {
        stop(f);
    }
    gateway_destroy(&f->gateway);
    fake_clear(&f->api);
    calls_destroy(&f->calls);
    gateway_destroy(&f->extra.gateway);
    fake_clear(&f->extra.api);
    calls_destroy(&f->extra.calls);
    gateway_group_destroy(&f->extra.group);
    if (f->peer) {
        close(f->client.fd);
        h2_peer_destroy(&f->peer);
    }
    tls_session_destroy(&f->client.tls);
    tls_context_unref(&f->client_tls);
    tls_files_destroy(&f->tls);
    unlink(f->path);
    free(f);
    return 0;
}

static int end_sockets(void **state)
{
    (void)state;
    zsys_shutdown();
    return 0;
}

static int connect_tcp(const fixture_t *f)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in name = {.sin_family = AF_INET,
                               .sin_port = htons(f->port),
                               .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    assert_int_equal(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    return fd;
}

static int connect_unix(const fixture_t *f)
{
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    snprintf(name.sun_path, sizeof name.sun_path, "%s", f->path);
    assert_int_equal(connect(fd, (struct sockaddr *)&name, sizeof name), 0);
    return fd;
}

static void use(fixture_t *f, int fd)
{
    f->client = (socket_conn_t){.conn.ops = &socket_ops, .fd = fd, .patience_ms = 30};
    f->peer = h2_peer_new(&f->client.conn, 1u << 20);
}

/* The client's last words of the handshake are not sent. */
static void shake_hands(fixture_t *f, unsigned protocol)
{
    use(f, connect_tcp(f));
    f->client.tls = tls_session_connect(f->client_tls, "127.0.0.1", protocol);
    while (tls_session_state(f->client.tls) == TLS_HANDSHAKING) {
        send_tls(&f->client);
        ssize_t len = recv(f->client.fd, f->client.buffer, sizeof f->client.buffer, 0);
        assert_true(len > 0);
        assert_int_equal(decrypt(&f->client, (size_t)len), 0);
    }
    assert_null(tls_session_error(f->client.tls));
}

static void use_tls(fixture_t *f)
{
    shake_hands(f, TLS_HTTP2);
    send_tls(&f->client);
}

/* Silence is no answer: the machine may be busy. */
static void wait_answer(fixture_t *f, const peer_stream_t *stream)
{
    enum { TURNS_MAX = 2000 }; /* a minute and more */
    for (int i = 0; i < TURNS_MAX && stream->grpc_status < 0 && !f->client.closed; i++) {
        h2_peer_pump(f->peer);
    }
}

static void assert_echo(fixture_t *f)
{
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
    h2_peer_message(f->peer, stream, "hello", 5, true);
    wait_answer(f, stream);
    assert_int_equal(stream->grpc_status, GRPC_OK);
    assert_memory_equal(stream->body.data, "\0\0\0\0\5hello", 10);
}

/* Waits until the other side closes. */
static bool is_closed(int fd)
{
    uint8_t buffer[4096];
    struct pollfd item = {.fd = fd, .events = POLLIN};
    while (poll(&item, 1, PATIENCE_MS) == 1) {
        if (recv(fd, buffer, sizeof buffer, 0) <= 0) {
            return true;
        }
    }
    return false;
}

FIXTURE(set_up, tear_down)

TEST(calls_are_answered_over_tcp)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_echo(f);
    assert_echo(f);
    assert_int_equal(metrics_get(&f->metrics, METRIC_CONNECTIONS), 1);
    assert_int_equal(f->served, 1); /* after several turns */
}

TEST(calls_are_answered_over_a_unix_socket)
{
    fixture_t *f = *state;
    use(f, connect_unix(f));
    assert_echo(f);
}

static void assert_large_echoes(fixture_t *f)
{
    enum { CALLS = 60, LEN = 100000 };
    uint8_t *data = xcalloc(1, LEN);
    for (int i = 0; i < CALLS; i++) {
        peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.KV/Put", false);
        data[0] = (uint8_t)i;
        h2_peer_message(f->peer, stream, data, LEN, true);
    }
    for (int i = 0; i < CALLS; i++) {
        const peer_stream_t *stream = &f->peer->streams[i];
        wait_answer(f, stream);
        assert_int_equal(stream->grpc_status, GRPC_OK);
        assert_int_equal(stream->body.len, LEN + 5);
        assert_int_equal(stream->body.data[5], i);
    }
    free(data);
}

TEST(large_answers_survive_a_full_socket)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_large_echoes(f);
}

TEST(other_protocols_are_disconnected)
{
    fixture_t *f = *state;
    int fd = connect_tcp(f);
    assert_int_equal(send(fd, "SSH-2.0-x\r\n", 11, 0), 11);
    assert_true(is_closed(fd)); /* this gateway was given no HTTP/1.1 */
    close(fd);
    use(f, connect_tcp(f));
    assert_echo(f);
}

TEST(connections_over_the_limit_are_closed)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_echo(f);
    int fds[CONNECTIONS_MAX];
    for (int i = 0; i < CONNECTIONS_MAX; i++) {
        fds[i] = connect_tcp(f);
    }
    assert_true(is_closed(fds[CONNECTIONS_MAX - 1]));
    assert_int_equal(metrics_get(&f->metrics, METRIC_CONNECTIONS_REFUSED), 1);
    for (int i = 0; i < CONNECTIONS_MAX; i++) {
        close(fds[i]);
    }
    assert_echo(f); /* the others go on */
}

TEST(a_client_that_goes_away_cancels_its_calls)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    peer_stream_t *stream = h2_peer_call(f->peer, "/etcdserverpb.Watch/Watch", false);
    h2_peer_message(f->peer, stream, "w", 1, false);
    h2_peer_pump(f->peer);
    shutdown(f->client.fd, SHUT_WR);
    assert_true(is_closed(f->client.fd));
    stop(f);
    assert_int_equal(f->api.count, 1);
    assert_true(f->api.calls[0].cancelled);
}

TEST(stopping_says_goaway)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_echo(f);
    runtime_stop(f->runtime);
    f->stop_asked = true;
    f->client.patience_ms = PATIENCE_MS;
    h2_peer_pump(f->peer); /* until the gateway closes: nothing is in progress */
    assert_true(f->peer->goaway);
    assert_int_equal(f->peer->goaway_code, NGHTTP2_NO_ERROR);
    assert_true(f->client.closed);
}

TEST(addresses_in_use_are_refused_and_stale_files_replaced)
{
    fixture_t *f = *state;
    char *error = NULL;
    url_t address = {.host = f->path, .scheme = "unix"};
    assert_int_equal(listen_on(&address, false, &error), -1);
    assert_non_null(strstr(error, "Address already in use"));
    free(error);
    char port[8];
    snprintf(port, sizeof port, "%u", f->port);
    url_t tcp = {.host = "127.0.0.1", .scheme = "http", .port = port};
    assert_int_equal(listen_on(&tcp, false, &error), -1);
    assert_non_null(strstr(error, "Address already in use"));
    free(error);
    url_t nowhere = {.host = "no address", .scheme = "http", .port = "1"};
    assert_int_equal(listen_on(&nowhere, false, &error), -1);
    assert_non_null(error);
    free(error);
    stop(f); /* its socket file stays, and nobody listens */
    gateway_destroy(&f->gateway);
    int fd = listen_on(&address, false, &error);
    assert_true(fd >= 0);
    close(fd);
}

static bool is_reached(const char *host, uint16_t port)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
    bool is_v4 = inet_pton(AF_INET, host, &v4.sin_addr) == 1;
    assert_true(is_v4 || inet_pton(AF_INET6, host, &v6.sin6_addr) == 1);
    int fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_STREAM, 0);
    const void *name = is_v4 ? (const void *)&v4 : (const void *)&v6;
    bool is_there = connect(fd, name, is_v4 ? sizeof v4 : sizeof v6) == 0;
    close(fd);
    return is_there;
}

static uint16_t port_of(int fd)
{
    struct sockaddr_storage name;
    socklen_t len = sizeof name;
    assert_int_equal(getsockname(fd, (struct sockaddr *)&name, &len), 0);
    return ntohs(name.ss_family == AF_INET ? ((struct sockaddr_in *)&name)->sin_port
                                           : ((struct sockaddr_in6 *)&name)->sin6_port);
}

FIXTURE(NULL, NULL)

TEST(all_addresses_are_those_of_both_families)
{
    static char *const hosts[] = {"", "0.0.0.0", "::", "0:0::0"};
    int probe = socket(AF_INET6, SOCK_STREAM, 0);
    for (size_t i = 0; i < sizeof hosts / sizeof *hosts; i++) {
        int fd = listen_or_die(&(url_t){.host = hosts[i], .scheme = "http", .port = "0"});
        assert_true(is_reached("127.0.0.1", port_of(fd)));
        assert_true(probe < 0 || is_reached("::1", port_of(fd)));
        close(fd);
        is_without_ipv6 = true;
        fd = listen_or_die(&(url_t){.host = hosts[i], .scheme = "http", .port = "0"});
        assert_true(is_reached("127.0.0.1", port_of(fd)));
        close(fd);
        is_without_ipv6 = false;
    }
    close(probe);
}

FIXTURE(set_up, tear_down)

TEST(a_port_in_use_is_refused_on_all_addresses)
{
    const fixture_t *f = *state; /* it listens on 127.0.0.1 */
    static char *const hosts[] = {"", "0.0.0.0", "::"};
    char port[8];
    snprintf(port, sizeof port, "%u", f->port);
    for (size_t i = 0; i < sizeof hosts / sizeof *hosts; i++) {
        char *error = NULL;
        assert_int_equal(
            listen_on(&(url_t){.host = hosts[i], .scheme = "http", .port = port}, false, &error),
            -1);
        assert_non_null(strstr(error, "Address already in use"));
        free(error);
    }
}

FIXTURE(set_up_successor, tear_down)

TEST(a_member_that_awaits_promotion_serves_but_does_not_report_it)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_echo(f);
    assert_echo(f);
    assert_int_equal(f->served, 0);
}

FIXTURE(set_up_http, tear_down)

TEST(a_door_for_http_has_no_grpc)
{
    const fixture_t *f = *state;
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    int fd = connect_tcp(f);
    assert_int_equal(send(fd, preface, sizeof preface - 1, 0), sizeof preface - 1);
    assert_true(is_closed(fd));
    close(fd);
}

FIXTURE(set_up_tls, tear_down)

TEST(tls_and_plain_text_are_served_at_one_address)
{
    fixture_t *f = *state;
    use_tls(f);
    assert_echo(f);
    assert_int_equal(metrics_get(&f->metrics, METRIC_TLS_ACCEPTED), 1);
    tls_session_close(f->client.tls);
    send_tls(&f->client);
    assert_true(is_closed(f->client.fd)); /* after such a good-bye */
    tls_session_destroy(&f->client.tls);
    close(f->client.fd);
    h2_peer_destroy(&f->peer);
    use(f, connect_tcp(f));
    assert_echo(f);
    assert_int_equal(metrics_get(&f->metrics, METRIC_TLS_ACCEPTED), 1);
}

TEST(clients_without_a_handshake_make_room)
{
    fixture_t *f = *state;
    int silent[CONNECTIONS_MAX];
    for (int i = 0; i < CONNECTIONS_MAX; i++) {
        silent[i] = connect_tcp(f);
    }
    use_tls(f);
    assert_echo(f);
    assert_true(is_closed(silent[0]));
    for (int i = 0; i < CONNECTIONS_MAX; i++) {
        close(silent[i]);
    }
}

TEST(large_answers_survive_a_full_socket_below_tls)
{
    fixture_t *f = *state;
    use_tls(f);
    assert_large_echoes(f);
}

/* Each is answered by TLS itself. */
TEST(who_asks_for_new_keys_and_does_not_read_is_not_read)
{
    enum { ASKED_MAX = 1000000 };
    fixture_t *f = *state;
    use_tls(f);
    assert_echo(f);
    struct timeval patience = {.tv_usec = 300000};
    int small = 4096;
    setsockopt(f->client.fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
    setsockopt(f->client.fd, SOL_SOCKET, SO_SNDBUF, &small, sizeof small);
    setsockopt(f->client.fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
    bool is_stuck = false;
    for (int i = 0; i < ASKED_MAX && !is_stuck; i++) {
        assert_int_equal(SSL_key_update(f->client.tls->ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(SSL_do_handshake(f->client.tls->ssl), 1);
        slice_t out = tls_session_output(f->client.tls);
        ssize_t len = send(f->client.fd, out.data, out.len, MSG_NOSIGNAL);
        is_stuck = len < 0;
        tls_session_sent(f->client.tls, len > 0 ? (size_t)len : 0);
    }
    assert_true(is_stuck);
}

FIXTURE(set_up_pages, tear_down)

static size_t read_some(fixture_t *f)
{
    return socket_output(&f->client.conn, 0).len;
}

/* More than sockets hold; the client sends nothing more, and reads. */
static void assert_answered_after_goodbye(fixture_t *f)
{
    enum { REQUESTS = 30 };
    static const char request[] = "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n";
    buf_t asked = {0};
    size_t len = 0;
    for (int i = 0; i < REQUESTS; i++) {
        buf_text(&asked, request);
    }
    if (f->client.tls) {
        tls_session_write(f->client.tls, buf_slice(&asked));
        tls_session_close(f->client.tls);
        send_tls(&f->client);
    } else {
        assert_int_equal(send(f->client.fd, asked.data, asked.len, 0), asked.len);
        shutdown(f->client.fd, SHUT_WR);
    }
    buf_deinit(&asked);
    f->client.patience_ms = PATIENCE_MS;
    for (size_t more = 1; more > 0; len += more) {
        more = read_some(f);
    }
    assert_true(f->client.closed);
    assert_in_range(len, REQUESTS * PAGE_BYTES, REQUESTS * (PAGE_BYTES + 1000));
}

TEST(who_shuts_its_side_is_answered)
{
    fixture_t *f = *state;
    use(f, connect_tcp(f));
    assert_answered_after_goodbye(f);
}

TEST(who_says_goodbye_with_its_request_is_answered)
{
    fixture_t *f = *state;
    shake_hands(f, TLS_HTTP1);
    tls_session_write(f->client.tls, slice_str("GET /version HTTP/1.1\r\nHost: x\r\n\r\n"));
    send_tls(&f->client);
    f->client.patience_ms = PATIENCE_MS;
    assert_true(read_some(f) > 0); /* the porter has let it in */
    assert_answered_after_goodbye(f);
}

TEST(who_says_goodbye_with_its_handshake_is_answered)
{
    fixture_t *f = *state;
    shake_hands(f, TLS_HTTP1);
    assert_answered_after_goodbye(f);
}

FIXTURE(set_up_two, tear_down)

/* Gives the first gateway a connection, so that the next one goes to the other. Returns its socket. */
static int occupy_first_gateway(fixture_t *f)
{
    use(f, connect_tcp(f));
    assert_echo(f);
    h2_peer_destroy(&f->peer);
    return f->client.fd;
}

TEST(the_connection_limit_counts_the_connections_of_all_gateways)
{
    fixture_t *f = *state;
    runtime_start(f->extra.runtime);
    int first = occupy_first_gateway(f);
    use_tls(f);
    assert_echo(f);
    int last = connect_unix(f);
    int refused = connect_unix(f);
    assert_true(is_closed(refused));
    assert_int_equal(metrics_get(&f->metrics, METRIC_CONNECTIONS_REFUSED), 1);
    stop(f);
    assert_int_equal(f->extra.api.count, 1);
    close(first);
    close(last);
    close(refused);
}

TEST(a_connection_that_reaches_a_stopping_gateway_gets_goaway)
{
    fixture_t *f = *state;
    runtime_start(f->extra.runtime);
    int first = occupy_first_gateway(f);
    runtime_stop(f->extra.runtime);
    use(f, connect_tcp(f));
    while (!f->client.closed) {
        h2_peer_pump(f->peer);
    }
    assert_true(f->peer->goaway);
    assert_int_equal(f->peer->goaway_code, NGHTTP2_NO_ERROR);
    close(first);
}

TEST(a_connection_in_a_mailbox_that_is_never_read_is_closed)
{
    fixture_t *f = *state;
    int first = occupy_first_gateway(f);
    use_tls(f);
    while (gateway_group_handed_over(f->extra.group) == 0) {
        h2_peer_pump(f->peer);
    }
    stop(f);
    assert_true(is_closed(f->client.fd));
    close(first);
}

FIXTURE(NULL, NULL)

/* Takes longer than a turn may, and has more to write. */
static void write_slowly(gateway_t *gateway, client_t *client)
{
    for (uint64_t end_us = clock_monotonic_us() + 2000; clock_monotonic_us() < end_us;) {
    }
    client->sample_bytes++;
    assert_true(gateway_bulk_defer(gateway, client, BULK_WRITE));
}

TEST(large_transfers_take_turns_and_small_ones_do_not_wait)
{
    gateway_t *gateway = xcalloc(1, sizeof *gateway);
    TAILQ_INIT(&gateway->bulk[BULK_WRITE]);
    client_t clients[4] = {0};
    for (size_t i = 0; i < 4; i++) {
        gateway_bulk_note(&clients[i], BULK_WRITE, i < 3 ? LIMIT_OUTPUT_BYTES : 100);
        assert_int_equal(gateway_bulk_defer(gateway, &clients[i], BULK_WRITE), i < 3);
    }
    gateway_bulk_forget(gateway, &clients[1]);
    for (size_t turn = 1; turn <= 4; turn++) {
        gateway_bulk_serve(gateway, BULK_WRITE, write_slowly);
        assert_int_equal(clients[0].sample_bytes, (turn + 1) / 2);
        assert_int_equal(clients[1].sample_bytes, 0);
        assert_int_equal(clients[2].sample_bytes, turn / 2);
    }
    free(gateway);
}

int main(void)
{
    return test_run(NULL, end_sockets);
}

/* ---- memory ---- */

/* This budget guarantees two connections. */
static int set_up_little_memory(void **state)
{
    next_memory_bytes = 2 << 20;
    return set_up_door(state, LISTENER_CLIENTS, false, &pages);
}

FIXTURE(set_up_little_memory, tear_down)

static int send_request(const fixture_t *f, const char *text)
{
    int fd = connect_unix(f);
    assert_int_equal(send(fd, text, strlen(text), 0), strlen(text));
    return fd;
}

/* Waits until the gateway has closed the connection, and returns how many bytes it has sent before. */
static size_t bytes_before_close(int fd)
{
    char text[4096];
    size_t bytes = 0;
    assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLRDHUP}, 1, PATIENCE_MS), 1);
    for (ssize_t len = 0; (len = recv(fd, text, sizeof text, 0)) > 0;) {
        bytes += (size_t)len;
    }
    close(fd);
    return bytes;
}

TEST(a_full_member_serves_new_clients_and_probes_only_briefly)
{
    fixture_t *f = *state;
    memory.allocated = (int64_t)memory.limit;
    use(f, connect_unix(f));
    assert_echo(f);
    int second = send_request(f, "GET /livez HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_int_equal(poll(&(struct pollfd){.fd = second, .events = POLLIN}, 1, PATIENCE_MS), 1);
    assert_true(bytes_before_close(send_request(f, "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\n\r\n")) > 0);
    assert_true(bytes_before_close(send_request(f, "GET /livez HTTP/1.1\r\nHost: h\r\n\r\n")) > 0);
    close(second);
}

TEST(exhausted_memory_closes_only_the_connection_that_does_not_read)
{
    fixture_t *f = *state;
    memory.allocated = (int64_t)memory.limit;
    use(f, connect_unix(f));
    assert_echo(f);
    buf_t requests = {0};
    for (int i = 0; i < 100; i++) {
        buf_text(&requests, "GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n");
    }
    char *text = buf_take_text(&requests);
    bytes_before_close(send_request(f, text));
    free(text);
    assert_int_equal(metrics_get(&f->metrics, METRIC_MEMORY_REFUSALS), 1);
    assert_echo(f);
}
