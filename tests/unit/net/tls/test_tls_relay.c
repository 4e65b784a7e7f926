/* tls_relay: libzmq sockets connected through TLS. Messages arrive, both sides log why a handshake was refused, and
 * libzmq's monitor reports connections that were closed or refused. */
#include <czmq.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "actors/support/peer/peer_socket_shell.h"
#include "base/xalloc.h"
#include "net/listen_shell.h"
#include "net/private_socket_shell.h"
#include "net/tls/tls_relay_shell.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { WAIT_MS = 60000 };

/* One member: a relay, and its log. */
typedef struct {
    tls_relay_t *relay;
    pthread_mutex_t lock;
    buf_t log;
} member_t;

typedef struct {
    char *dir;
    identity_t ca, foreign;
    member_t server, client;
    zsock_t *router, *dealer, *monitor;
    char *url;
    uint64_t greeting_us;
} fixture_t;

static void write_log(void *context, bool is_warning, const char *text, const log_field_t *fields)
{
    member_t *self = context;
    (void)is_warning;
    pthread_mutex_lock(&self->lock);
    buf_t members = {0};
    log_fields_append(&members, fields);
    buf_printf(&self->log, "%s ", text);
    buf_append(&self->log, members.data, members.len);
    buf_byte(&self->log, '\n');
    buf_deinit(&members);
    pthread_mutex_unlock(&self->lock);
}

static char *write_file(const fixture_t *f, bool is_server, const char *name, const char *text)
{
    char *path = xasprintf("%s/%s-%s", f->dir, is_server ? "server" : "client", name);
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
    return path;
}

/* With a certificate for `names` by `issuer`; NULL = without one. */
static tls_files_t *open_files(fixture_t *f, bool is_server, const identity_t *issuer,
                               const char *names, const char *allowed_cns)
{
    char *error = NULL;
    identity_t own = {0};
    if (issuer) {
        own = identity_new("member", issuer, names, 5);
    }
    char *ca = write_file(f, is_server, "ca", f->ca.certificate);
    char *certificate = issuer ? write_file(f, is_server, "certificate", own.certificate) : NULL;
    char *key = issuer ? write_file(f, is_server, "key", own.key) : NULL;
    tls_files_t *files = tls_files_new(
        &(tls_paths_t){.certificate = certificate, .key = key, .ca = ca},
        &(tls_cfg_t){.is_server = is_server, .verifies = true, .allowed_cns = allowed_cns}, &error);
    assert_null(error);
    identity_deinit(&own);
    free(ca);
    free(certificate);
    free(key);
    return files;
}

/* Returns the TCP listener. */
static int new_server(fixture_t *f, const char *names, const char *allowed_cns)
{
    char *error = NULL;
    url_t url = {.scheme = "https", .host = "127.0.0.1", .port = "0"};
    struct sockaddr_in address = {0};
    socklen_t len = sizeof address;
    int fd = listen_on(&url, false, &error);
    assert_true(fd >= 0 && getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    f->url = xasprintf("https://127.0.0.1:%u", ntohs(address.sin_port));
    f->server.relay =
        tls_relay_new(&(tls_relay_cfg_t){.server = open_files(f, true, &f->ca, names, allowed_cns),
                                         .checks_origin = true,
                                         .log = write_log,
                                         .log_context = &f->server});
    return fd;
}

static void serve(fixture_t *f, const char *names, bool may_be_plain, const char *allowed_cns)
{
    f->router = zsock_new(ZMQ_ROUTER);
    int fd = new_server(f, names, allowed_cns);
    assert_null(peer_socket_bind_relay(f->router, f->server.relay));
    tls_relay_listen(f->server.relay, fd, may_be_plain);
}

static void call(fixture_t *f, const char *url, tls_files_t *files)
{
    f->client.relay = tls_relay_new(&(tls_relay_cfg_t){.client = files,
                                                       .greeting_us = f->greeting_us,
                                                       .log = write_log,
                                                       .log_context = &f->client});
    f->dealer = zsock_new(ZMQ_DEALER);
    zsock_set_rcvtimeo(f->dealer, WAIT_MS);
    zsock_set_sndtimeo(f->dealer, WAIT_MS);
    /* libzmq releases the address of an earlier monitor asynchronously, so each one gets a new address. */
    static unsigned monitors;
    char address[32];
    snprintf(address, sizeof address, "inproc://monitor-%u", monitors++);
    assert_int_equal(zmq_socket_monitor(zsock_resolve(f->dealer), address, ZMQ_EVENT_DISCONNECTED),
                     0);
    f->monitor = zsock_new(ZMQ_PAIR);
    zsock_set_rcvtimeo(f->monitor, WAIT_MS);
    assert_int_equal(zmq_connect(zsock_resolve(f->monitor), address), 0);
    assert_true(peer_socket_connect(f->dealer, url, "127.0.0.1", f->client.relay, false));
}

static void assert_disconnected(fixture_t *f)
{
    zmsg_t *event = zmsg_recv(f->monitor);
    assert_non_null(event);
    zmsg_destroy(&event);
}

static void assert_logged(member_t *member, const char *text)
{
    bool is_logged = false;
    for (int i = 0; i < WAIT_MS && !is_logged; i++) {
        pthread_mutex_lock(&member->lock);
        is_logged = member->log.len &&
                    memmem(member->log.data, member->log.len, text, strlen(text)) != NULL;
        pthread_mutex_unlock(&member->lock);
        if (!is_logged) {
            usleep(1000);
        }
    }
    if (!is_logged) {
        print_error("%.*s\n", (int)member->log.len, (char *)member->log.data);
    }
    assert_true(is_logged);
}

static void assert_echo(fixture_t *f, size_t size)
{
    zsock_set_rcvtimeo(f->router, WAIT_MS);
    zframe_t *text = zframe_new(NULL, size);
    memset(zframe_data(text), 'x', size);
    assert_int_equal(zframe_send(&text, f->dealer, ZFRAME_REUSE), 0);
    zmsg_t *got = zmsg_recv(f->router);
    assert_non_null(got);
    assert_true(zframe_eq(zmsg_last(got), text));
    assert_int_equal(zmsg_send(&got, f->router), 0);
    zframe_t *back = zframe_recv(f->dealer);
    assert_true(back && zframe_eq(back, text));
    zframe_destroy(&back);
    zframe_destroy(&text);
}

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    f->dir = tmpdir_new();
    f->ca = identity_new("ca", NULL, NULL, 5);
    f->foreign = identity_new("foreign", NULL, NULL, 5);
    pthread_mutex_init(&f->server.lock, NULL);
    pthread_mutex_init(&f->client.lock, NULL);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    if (f->dealer) {
        zmq_socket_monitor(zsock_resolve(f->dealer), NULL, 0);
    }
    zsock_destroy(&f->monitor);
    zsock_destroy(&f->dealer);
    zsock_destroy(&f->router);
    tls_relay_destroy(&f->client.relay);
    tls_relay_destroy(&f->server.relay);
    identity_deinit(&f->ca);
    identity_deinit(&f->foreign);
    buf_deinit(&f->server.log);
    buf_deinit(&f->client.log);
    tmpdir_destroy(&f->dir);
    free(f->url);
    free(f);
    return 0;
}

FIXTURE(set_up, tear_down)

TEST(small_and_large_messages_go_both_ways)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", NULL));
    assert_echo(f, 1);
    assert_echo(f, 3000000);
    assert_echo(f, 300);
    assert_null(tls_relay_last_error(f->client.relay, f->url, "127.0.0.1"));
}

/* Connects to every private listener of the parent process. Returns how many of them closed the connection without a
 * greeting, or 0 if one of them sent one. Runs in a forked child, so it does not allocate. */
static int count_refusals(void)
{
    int count = 0;
    for (int listener = 0; listener < 1024; listener++) {
        struct sockaddr_storage address;
        socklen_t len = sizeof address;
        char byte = 0;
        if (!private_socket_is_listener(listener) ||
            getsockname(listener, (struct sockaddr *)&address, &len) != 0) {
            continue;
        }
        int fd = socket(AF_UNIX, SOCK_STREAM, 0);
        if (connect(fd, (struct sockaddr *)&address, len) != 0 || read(fd, &byte, 1) != 0) {
            return 0;
        }
        count++;
    }
    return count;
}

/* Admission control is off here, which must not disable the check. */
TEST(another_process_is_refused_on_both_local_sockets)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", NULL));
    assert_echo(f, 1);
    pid_t child = fork();
    if (child == 0) {
        _exit(count_refusals());
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status),
                     4); /* each listener, and the connection that inherited its name */
    assert_echo(f, 1);
}

TEST(an_abandoned_handshake_is_closed)
{
    fixture_t *f = *state;
    char bytes[4096];
    int silent = new_server(f, "IP:127.0.0.1", NULL);
    call(f, f->url, NULL);
    assert_int_equal(poll(&(struct pollfd){.fd = silent, .events = POLLIN}, 1, WAIT_MS), 1);
    int fd = accept(silent, NULL, NULL);
    assert_true(read(fd, bytes, sizeof bytes) > 0);
    zmq_socket_monitor(zsock_resolve(f->dealer), NULL, 0);
    zsock_destroy(&f->dealer);
    while (read(fd, bytes, sizeof bytes) > 0) {
    }
    assert_null(tls_relay_last_error(f->client.relay, f->url,
                                     "127.0.0.1")); /* it did not wait for the timeout */
    close(fd);
    close(silent);
}

/* The server accepts connections and never answers, like a member that has no CPU time to spare. */
TEST(retries_beside_a_slow_handshake_become_rare)
{
    enum { RETRIES = 40, RETRY_MS = 25 };
    fixture_t *f = *state;
    char bytes[4096];
    struct pollfd silent = {.fd = new_server(f, "IP:127.0.0.1", NULL), .events = POLLIN};
    call(f, f->url, NULL);
    assert_int_equal(poll(&silent, 1, WAIT_MS), 1);
    int first = accept(silent.fd, NULL, NULL);
    assert_true(read(first, bytes, sizeof bytes) > 0);
    int connections[RETRIES];
    int count = 0;
    for (int i = 0; i < RETRIES; i++) {
        int retry = tls_relay_connect(f->client.relay, f->url, "127.0.0.1", false);
        if (poll(&silent, 1, RETRY_MS) == 1) {
            connections[count] = accept(silent.fd, NULL, NULL);
            (void)!read(connections[count++], bytes, sizeof bytes);
        }
        close(retry);
    }
    assert_in_range(count, 0, RETRIES / 2);
    while (count > 0) {
        close(connections[--count]);
    }
    close(first);
    close(silent.fd);
}

TEST(a_spare_is_not_dialed_beside_a_connection_that_loses_no_packets)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1,DNS:localhost", false, NULL);
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", NULL));
    assert_echo(f, 1);
    struct pollfd spare = {.fd = tls_relay_connect(f->client.relay, f->url, "127.0.0.1", true),
                           .events = POLLIN};
    /* Later attempts at another URL give the spare the time to connect. */
    char *other_url = xasprintf("https://localhost%s", strrchr(f->url, ':'));
    for (int i = 0; i < 3; i++) {
        struct pollfd later = {.fd =
                                   tls_relay_connect(f->client.relay, other_url, "127.0.0.1", true),
                               .events = POLLIN};
        assert_int_equal(poll(&later, 1, WAIT_MS), 1);
        close(later.fd);
    }
    assert_int_equal(poll(&spare, 1, 0), 0);
    zmq_socket_monitor(zsock_resolve(f->dealer), NULL, 0);
    zsock_destroy(&f->dealer);
    assert_int_equal(poll(&spare, 1, WAIT_MS), 1);
    close(spare.fd);
    free(other_url);
}

TEST(a_plain_client_is_served_on_the_same_port_if_allowed)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", true, NULL);
    f->dealer = zsock_new(ZMQ_DEALER);
    zsock_set_rcvtimeo(f->dealer, WAIT_MS);
    char *endpoint = xasprintf("tcp://%s", f->url + strlen("https://"));
    assert_int_equal(zmq_connect(zsock_resolve(f->dealer), endpoint), 0);
    assert_echo(f, 100000);
    free(endpoint);
}

/* Returns a socket that is bound but does not listen. The caller frees the URL. */
static int bind_port(struct sockaddr_in *address, char **url_p)
{
    *address =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof *address;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)address, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)address, &len), 0);
    *url_p = xasprintf("https://127.0.0.1:%u", ntohs(address->sin_port));
    return fd;
}

/* Counts the connections to this loopback port that are waiting for an answer to their SYN. */
static size_t count_dials(const struct sockaddr_in *address)
{
    char pattern[32];
    char line[256];
    size_t count = 0;
    snprintf(pattern, sizeof pattern, " 0100007F:%04X %02X ", ntohs(address->sin_port),
             TCP_SYN_SENT);
    FILE *table = fopen("/proc/net/tcp", "re");
    assert_non_null(table);
    while (fgets(line, sizeof line, table)) {
        count += strstr(line, pattern) != NULL;
    }
    fclose(table);
    return count;
}

TEST(abandoned_dials_do_not_pile_up)
{
    fixture_t *f = *state;
    struct sockaddr_in address;
    char *refusing_url = NULL;
    int refusing = bind_port(&address, &refusing_url);
    int silent = bind_port(&address, &f->url);
    int first = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(listen(silent, 0), 0); /* After one connection, the kernel drops SYNs. */
    assert_int_equal(connect(first, (struct sockaddr *)&address, sizeof address), 0);
    f->client.relay =
        tls_relay_new(&(tls_relay_cfg_t){.log = write_log, .log_context = &f->client});
    for (int i = 0; i < 30; i++) {
        int abandoned = tls_relay_connect(f->client.relay, f->url, "127.0.0.1", false);
        /* Once a later call has failed, the relay has seen this one. */
        struct pollfd later = {
            .fd = tls_relay_connect(f->client.relay, refusing_url, "127.0.0.1", false),
            .events = POLLIN};
        assert_int_equal(poll(&later, 1, WAIT_MS), 1);
        close(later.fd);
        close(abandoned);
    }
    assert_in_range(count_dials(&address), 0, 10);
    close(first);
    close(silent);
    close(refusing);
    free(refusing_url);
}

TEST(a_refused_dial_is_reported_as_a_disconnect)
{
    fixture_t *f = *state;
    struct sockaddr_in address;
    int taken = bind_port(&address, &f->url);
    call(f, f->url, NULL);
    assert_disconnected(f);
    assert_disconnected(f); /* it is tried again */
    char *why = tls_relay_last_error(f->client.relay, f->url, "127.0.0.1");
    assert_string_equal(why, "Connection refused");
    assert_false(tls_relay_is_rejected(f->client.relay, f->url, "127.0.0.1"));
    free(why);
    close(taken);
}

TEST(closing_the_remote_connection_closes_the_local_one)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", NULL));
    assert_echo(f, 10);
    zsock_destroy(&f->router);
    assert_disconnected(f);
}

TEST(a_member_that_sends_no_greeting_is_dialed_again)
{
    fixture_t *f = *state;
    f->greeting_us = 20000;
    int fd = new_server(f, "IP:127.0.0.1", NULL);
    int unserved = tls_relay_open_inbound(f->server.relay);
    tls_relay_listen(f->server.relay, fd, false);
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", NULL));
    assert_disconnected(f);
    assert_disconnected(f);
    assert_false(tls_relay_is_rejected(f->client.relay, f->url, "127.0.0.1"));
    close(unserved);
}

static void assert_refused(fixture_t *f, const identity_t *issuer, const char *names,
                           const char *at_server, const char *at_client)
{
    call(f, f->url, open_files(f, false, issuer, names, NULL));
    assert_disconnected(f);
    assert_logged(&f->server, at_server);
    assert_logged(&f->client, at_client);
    char *why = tls_relay_last_error(f->client.relay, f->url, "127.0.0.1");
    assert_non_null(why);
    assert_true(tls_relay_is_rejected(f->client.relay, f->url, "127.0.0.1"));
    free(why);
}

TEST(a_member_without_a_certificate_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    assert_refused(f, NULL, NULL,
                   "rejected connection on peer endpoint \"remote-addr\":\"127.0.0.1:",
                   "\"error\":\"remote error: tls: certificate required\"");
    assert_logged(&f->server, "tls: client didn't provide a certificate");
}

TEST(a_member_of_a_foreign_authority_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    assert_refused(
        f, &f->foreign, "IP:127.0.0.1",
        "tls: failed to verify certificate: x509: certificate signed by unknown authority",
        "remote error: tls: unknown certificate authority");
}

TEST(a_common_name_that_is_not_allowed_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, "members,membe");
    assert_refused(f, &f->ca, "IP:127.0.0.1", "client certificate authentication failed",
                   "remote error: tls: bad certificate");
}

TEST(a_common_name_that_is_allowed_gets_in)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, "x,member");
    call(f, f->url, open_files(f, false, &f->ca, "IP:127.0.0.1", "member"));
    assert_echo(f, 10);
}

TEST(a_certificate_for_another_address_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    assert_refused(f, &f->ca, "IP:10.9.9.9",
                   "\"error\":\"x509: certificate is valid for 10.9.9.9, not 127.0.0.1\"",
                   "\"error\":\"the peer closed the connection after the TLS handshake");
    assert_logged(&f->server, "\"ip-addresses\":[\"10.9.9.9\"]");
}

/* A wildcard is held against the names of the address alone, which /etc/hosts has. */
TEST(a_certificate_for_other_host_names_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    assert_refused(
        f, &f->ca, "DNS:*.members.example",
        "tls: \\\"127.0.0.1\\\" does not match any of DNSNames [\\\"*.members.example\\\"]",
        "\"error\":\"the peer closed the connection after the TLS handshake");
}

TEST(a_certificate_for_names_that_no_host_has_is_refused)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    assert_refused(f, &f->ca, "DNS:no host",
                   "tls: \\\"127.0.0.1\\\" does not match any of DNSNames []",
                   "cannot connect to a peer by TLS");
}

TEST(a_certificate_for_the_name_of_the_address_gets_in)
{
    fixture_t *f = *state;
    serve(f, "IP:127.0.0.1", false, NULL);
    call(f, f->url, open_files(f, false, &f->ca, "DNS:localhost,IP:10.9.9.9", NULL));
    assert_echo(f, 10);
}

TEST(a_server_for_another_name_is_not_connected_to)
{
    fixture_t *f = *state;
    serve(f, "IP:10.9.9.9", false, NULL);
    assert_refused(f, &f->ca, "IP:127.0.0.1", "remote error: tls: bad certificate",
                   "x509: certificate is valid for 10.9.9.9, not 127.0.0.1");
}
