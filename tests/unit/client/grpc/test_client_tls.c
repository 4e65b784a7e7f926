/* client with TLS: the server is a unix socket in the same thread, and its certificates are made here. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "client/grpc/grpc_client.h"
#include "net/tls/tls_session.h"
#include "tests/support/certificates.h"
#include "tests/support/h2_server.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

enum { TURNS_MAX = 20000, LONG_BYTES = 300000 };

/* An echo server that handles one connection at a time. */
typedef struct {
    char directory[64];
    char path[96]; /* ends in localhost:1, so that its certificate is for localhost */
    int listener;
    int fd; /* -1 without a connection */
    tls_context_t *context;
    tls_session_t *tls; /* NULL for plain text */
    bool is_patient;    /* keeps waiting where other servers would disconnect */
    h2_server_t *h2;
    byte_queue_t out; /* plain text */
    size_t answered, accepted;
    uint64_t delay_us, reads_at_us; /* it is busy with others */
} server_t;

typedef struct {
    buf_t text;
    int code;
    bool is_done;
} probe_t;

/* ---- the server ---- */

/* Takes ownership of `context`, which is NULL for plain text. */
static void server_start(server_t *self, tls_context_t *context)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    *self = (server_t){.fd = -1, .context = context};
    snprintf(self->directory, sizeof self->directory, "/tmp/quoral-test-tls-XXXXXX");
    assert_non_null(mkdtemp(self->directory));
    snprintf(self->path, sizeof self->path, "%s/localhost:1", self->directory);
    snprintf(address.sun_path, sizeof address.sun_path, "%s", self->path);
    self->listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(self->listener, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(self->listener, 8), 0);
}

static void hang_up(server_t *self)
{
    if (self->fd >= 0) {
        close(self->fd);
    }
    self->fd = -1;
    tls_session_destroy(&self->tls);
    h2_server_destroy(&self->h2);
    byte_queue_deinit(&self->out);
    self->answered = 0;
}

static void server_stop(server_t *self)
{
    hang_up(self);
    close(self->listener);
    unlink(self->path);
    rmdir(self->directory);
    tls_context_unref(&self->context);
}

static void answer_calls(server_t *self)
{
    for (; self->answered < self->h2->streams_n; self->answered++) {
        h2_server_stream_t *stream = &self->h2->streams[self->answered];
        if (!stream->in_ended) {
            return;
        }
        slice_t request = byte_queue_slice(&stream->in);
        h2_server_headers(self->h2, stream);
        h2_server_raw(self->h2, stream, request.data, request.len);
        h2_server_trailers(self->h2, stream, "0", "");
    }
}

static void take(server_t *self, const uint8_t *data, size_t size)
{
    uint8_t text[16384];
    size_t len = 0;
    if (self->tls == NULL) {
        h2_server_feed(self->h2, data, size);
        return;
    }
    tls_session_receive(self->tls, slice(data, size));
    while ((len = tls_session_read(self->tls, text, sizeof text)) > 0) {
        h2_server_feed(self->h2, text, len);
    }
}

static void flush(server_t *self)
{
    h2_server_output(self->h2, &self->out);
    if (self->tls == NULL) {
        slice_t bytes = byte_queue_slice(&self->out);
        ssize_t n = send(self->fd, bytes.data, bytes.len, MSG_NOSIGNAL);
        byte_queue_take(&self->out, n > 0 ? (size_t)n : 0);
        return;
    }
    if (tls_session_state(self->tls) == TLS_OPEN) {
        tls_session_write(self->tls, byte_queue_slice(&self->out));
        byte_queue_clear(&self->out);
    }
    slice_t bytes = tls_session_output(self->tls);
    ssize_t n = send(self->fd, bytes.data, bytes.len, MSG_NOSIGNAL);
    tls_session_sent(self->tls, n > 0 ? (size_t)n : 0);
}

static void server_turn(server_t *self)
{
    uint8_t data[16384];
    if (self->fd < 0) {
        self->fd = accept4(self->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (self->fd < 0) {
            return;
        }
        self->accepted++;
        self->reads_at_us = clock_monotonic_us() + self->delay_us;
        self->h2 = h2_server_new();
        self->tls = self->context ? tls_session_accept(self->context, TLS_HTTP2) : NULL;
    }
    if (clock_monotonic_us() < self->reads_at_us) {
        return;
    }
    ssize_t n = read(self->fd, data, sizeof data);
    if (n > 0 && self->tls == NULL && data[0] == 22) {
        n = self->is_patient ? -1 : 0; /* a TLS handshake is not HTTP/2 */
    } else if (n > 0) {
        take(self, data, (size_t)n);
    }
    answer_calls(self);
    flush(self);
    if (n == 0 || (self->tls && tls_session_state(self->tls) == TLS_FAILED)) {
        hang_up(self);
    }
}

/* ---- the client ---- */

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    probe_t *probe = arg;
    buf_append(&probe->text, message, size);
}

static void on_done(void *arg, const grpc_status_t *status)
{
    probe_t *probe = arg;
    probe->code = status->code;
    probe->is_done = true;
}

/* Runs until the call has completed or cannot succeed. */
static void call(server_t *server, grpc_client_t *client, slice_t text, probe_t *probe)
{
    *probe = (probe_t){0};
    grpc_stream_t *stream =
        grpc_client_start(client, &(grpc_stream_cfg_t){.path = "/echo.Echo/Echo",
                                                       .timeout_ms = 20000,
                                                       .on_message = on_message,
                                                       .on_done = on_done,
                                                       .arg = probe});
    grpc_stream_send(stream, text.data, text.len);
    grpc_stream_close_send(stream);
    for (int i = 0; i < TURNS_MAX && !probe->is_done; i++) {
        grpc_client_run(client, 1);
        server_turn(server);
    }
    assert_true(probe->is_done);
}

static void expect_echo(server_t *server, grpc_client_t *client, slice_t text)
{
    probe_t probe;
    call(server, client, text, &probe);
    assert_int_equal(probe.code, GRPC_OK);
    assert_int_equal(probe.text.len, text.len);
    assert_memory_equal(probe.text.data, text.data, text.len);
    buf_deinit(&probe.text);
}

static void expect_trouble(server_t *server, grpc_client_t *client, const char *reason)
{
    probe_t probe;
    grpc_trouble_t trouble;
    call(server, client, slice_str("x"), &probe);
    assert_int_equal(probe.code, GRPC_DEADLINE_EXCEEDED);
    assert_int_equal(probe.text.len, 0);
    assert_true(grpc_client_trouble(client, 0, &trouble));
    assert_string_equal(trouble.reason, reason);
    assert_true(trouble.is_hopeless);
    buf_deinit(&probe.text);
}

/* Builds an endpoint from the scheme and the server's path. */
static grpc_client_t *new_hasty_client(const server_t *server, const char *scheme, grpc_tls_t *tls,
                                       int64_t dial_timeout_ms)
{
    char *error = NULL;
    char *endpoint = xasprintf("%s%s", scheme, server->path);
    const char *const endpoints[] = {endpoint};
    grpc_client_t *client = grpc_client_new(&(grpc_client_cfg_t){.endpoints = endpoints,
                                                                 .endpoints_n = 1,
                                                                 .tls = tls,
                                                                 .dial_timeout_ms = dial_timeout_ms,
                                                                 .hopeless_ms = 100,
                                                                 .recv_bytes_max = 1 << 20,
                                                                 .send_bytes_max = 1 << 20},
                                            &error);
    assert_non_null(client);
    free(endpoint);
    return client;
}

static grpc_client_t *new_client(const server_t *server, const char *scheme, grpc_tls_t *tls)
{
    return new_hasty_client(server, scheme, tls, 10000);
}

/* ---- files ---- */

typedef struct {
    char directory[64];
    char ca[96], certificate[96], key[96];
} files_t;

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

static void files_show(const files_t *self, const identity_t *who)
{
    write_file(self->certificate, who->certificate);
    write_file(self->key, who->key);
}

static void files_make(files_t *self, const identity_t *ca, const identity_t *who)
{
    snprintf(self->directory, sizeof self->directory, "/tmp/quoral-test-tls-XXXXXX");
    assert_non_null(mkdtemp(self->directory));
    snprintf(self->ca, sizeof self->ca, "%s/ca", self->directory);
    snprintf(self->certificate, sizeof self->certificate, "%s/crt", self->directory);
    snprintf(self->key, sizeof self->key, "%s/key", self->directory);
    write_file(self->ca, ca->certificate);
    files_show(self, who);
}

static void files_remove(const files_t *self)
{
    unlink(self->ca);
    unlink(self->certificate);
    unlink(self->key);
    rmdir(self->directory);
}

static grpc_tls_t read_files(const files_t *files, bool has_certificate, bool verifies)
{
    char *error = NULL;
    tls_paths_t paths = {.ca = files->ca,
                         .certificate = has_certificate ? files->certificate : NULL,
                         .key = has_certificate ? files->key : NULL};
    tls_files_t *tls = tls_files_new(&paths, &(tls_cfg_t){.verifies = verifies}, &error);
    assert_non_null(tls);
    return (grpc_tls_t){.is_wanted = true, .files = tls};
}

/* Creates a server's context. `clients` is the CA of client certificates, or NULL if none are required. */
static tls_context_t *new_context(const identity_t *who, const identity_t *clients)
{
    char *error = NULL;
    tls_cfg_t cfg = {.is_server = true, .verifies = clients != NULL};
    cfg.certificate.bytes = slice_str(who->certificate);
    cfg.key.bytes = slice_str(who->key);
    if (clients != NULL) {
        cfg.ca.bytes = slice_str(clients->certificate);
    }
    tls_context_t *context = tls_context_new(&cfg, &error);
    assert_non_null(context);
    return context;
}

/* ---- the tests ---- */

typedef struct {
    identity_t ca, other, server, client, foreign;
    files_t files;
} world_t;

static void world_begin(world_t *self, const char *server_names)
{
    self->ca = identity_new("ca", NULL, NULL, 10);
    self->other = identity_new("other", NULL, NULL, 10);
    self->server = identity_new("server", &self->ca, server_names, 10);
    self->client = identity_new("alice", &self->ca, NULL, 10);
    self->foreign = identity_new("mallory", &self->other, NULL, 10);
    files_make(&self->files, &self->ca, &self->client);
}

static void world_end(world_t *self)
{
    files_remove(&self->files);
    identity_deinit(&self->ca);
    identity_deinit(&self->other);
    identity_deinit(&self->server);
    identity_deinit(&self->client);
    identity_deinit(&self->foreign);
}

FIXTURE(virtual_clock_set_up, virtual_clock_tear_down)

TEST(calls_of_any_size_go_through_tls)
{
    world_t world;
    server_t server;
    buf_t text = {0};
    world_begin(&world, "DNS:localhost");
    server_start(&server, new_context(&world.server, &world.ca));
    grpc_tls_t tls = read_files(&world.files, true, true);
    for (uint32_t i = 0; i < LONG_BYTES; i++) {
        buf_byte(&text, (uint8_t)(i * i >> 3));
    }
    static const char *const schemes[] = {"unixs://",
                                          /* the second endpoint uses TLS because of the settings */
                                          "unix://"};
    for (size_t i = 0; i < 2; i++) {
        grpc_client_t *client = new_client(&server, schemes[i], &tls);
        expect_echo(&server, client, slice_str("hello"));
        expect_echo(&server, client, buf_slice(&text));
        expect_echo(&server, client, slice_str("again"));
        grpc_client_destroy(&client);
    }
    assert_int_equal(server.accepted, 2);
    buf_deinit(&text);
    grpc_tls_deinit(&tls);
    server_stop(&server);
    world_end(&world);
}

TEST(servers_are_verified_unless_told_otherwise)
{
    world_t world;
    server_t server;
    world_begin(&world, "DNS:elsewhere");
    server_start(&server, new_context(&world.server, NULL));
    grpc_tls_t tls = read_files(&world.files, false, true);
    grpc_client_t *client = new_client(&server, "unixs://", &tls);
    expect_trouble(&server, client,
                   "tls: failed to verify certificate: x509: certificate is valid for elsewhere, "
                   "not localhost");
    grpc_client_destroy(&client);
    grpc_tls_deinit(&tls);
    client = new_client(&server, "unixs://", NULL); /* verified with the system's CAs */
    expect_trouble(&server, client,
                   "tls: failed to verify certificate: x509: certificate signed by unknown "
                   "authority");
    grpc_client_destroy(&client);
    tls = read_files(&world.files, false, false);
    client = new_client(&server, "unixs://", &tls);
    expect_echo(&server, client, slice_str("anybody"));
    grpc_client_destroy(&client);
    grpc_tls_deinit(&tls);
    server_stop(&server);
    world_end(&world);
}

TEST(a_refused_client_learns_why_and_shows_its_new_certificate)
{
    world_t world;
    server_t server;
    world_begin(&world, "DNS:localhost");
    server_start(&server, new_context(&world.server, &world.ca));
    grpc_tls_t tls = read_files(&world.files, false, true);
    grpc_client_t *client = new_client(&server, "unixs://", &tls);
    expect_trouble(&server, client, "remote error: tls: certificate required");
    grpc_client_destroy(&client);
    grpc_tls_deinit(&tls);

    files_show(&world.files, &world.foreign);
    tls = read_files(&world.files, true, true);
    client = new_client(&server, "unixs://", &tls);
    expect_trouble(&server, client, "remote error: tls: unknown certificate authority");
    grpc_client_destroy(&client);
    client = new_client(&server, "unixs://", &tls);
    files_show(&world.files, &world.client);
    expect_echo(&server, client, slice_str("renewed"));
    grpc_client_destroy(&client);
    grpc_tls_deinit(&tls);
    server_stop(&server);
    world_end(&world);
}

TEST(the_wrong_scheme_is_named)
{
    world_t world;
    server_t server;
    world_begin(&world, "DNS:localhost");
    grpc_tls_t tls = read_files(&world.files, false, true);
    server_start(&server, NULL);
    grpc_client_t *client = new_client(&server, "unixs://", &tls);
    expect_trouble(&server, client,
                   "answers, but without TLS: use an http:// URL, or give the member --secret");
    grpc_client_destroy(&client);
    server.is_patient = true;
    client = new_hasty_client(&server, "unixs://", &tls, 200);
    expect_trouble(&server, client,
                   "answers, but without TLS: use an http:// URL, or give the member --secret");
    grpc_client_destroy(&client);
    server_stop(&server);
    server_start(&server, new_context(&world.server, NULL));
    client = new_client(&server, "unix://", NULL);
    expect_trouble(&server, client, "answers, but only with TLS: use an https:// URL");
    grpc_client_destroy(&client);
    server_stop(&server);
    grpc_tls_deinit(&tls);
    world_end(&world);
}

TEST(a_busy_server_has_time_for_its_handshake)
{
    world_t world;
    server_t server;
    world_begin(&world, "DNS:localhost");
    server_start(&server, new_context(&world.server, NULL));
    server.delay_us = 150000;
    grpc_tls_t tls = read_files(&world.files, false, true);
    grpc_client_t *client = new_hasty_client(&server, "unixs://", &tls, 100);
    expect_echo(&server, client, slice_str("at last"));
    assert_int_equal(server.accepted, 1);
    grpc_client_destroy(&client);
    server_stop(&server);
    grpc_tls_deinit(&tls);
    world_end(&world);
}
