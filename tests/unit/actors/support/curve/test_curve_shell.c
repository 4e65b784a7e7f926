/* The thread that answers ZAP, with real sockets and files: allowed keys get in, others do not, changes of the
 * directory come through, nonsense gets an answer; and what a look at a directory finds. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "actors/support/curve/curve_shell.h"
#include "actors/support/curve/handshakes_shell.h"
#include "actors/support/curve/keys_dir_shell.h"
#include "base/xalloc.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { WAIT_MS = 60000 };

/* ---- keys and files ---- */

typedef struct {
    uint8_t open_key[CURVE_KEY_BYTES], secret_key[CURVE_KEY_BYTES];
} pair_t;

static pair_t new_pair(void)
{
    char open_text[CURVE_KEY_TEXT + 1];
    char secret_text[CURVE_KEY_TEXT + 1];
    pair_t pair;
    assert_int_equal(zmq_curve_keypair(open_text, secret_text), 0);
    assert_true(curve_key_decode(slice_str(open_text), pair.open_key));
    assert_true(curve_key_decode(slice_str(secret_text), pair.secret_key));
    return pair;
}

static void write_text(const char *dir, const char *name, slice_t text)
{
    char *path = xasprintf("%s/%s", dir, name);
    char *new = xasprintf("%s/.%s", dir, name);
    FILE *file = fopen(new, "wb");
    assert_non_null(file);
    assert_int_equal(fwrite(text.data, 1, text.len, file), text.len);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(chmod(new, 0600), 0);
    assert_int_equal(rename(new, path), 0);
    free(new);
    free(path);
}

static void write_certificate(const char *dir, const char *name, const pair_t *pair,
                              const char *urls, bool with_secret)
{
    curve_certificate_t it = {
        .has_secret = true, .name = xstrdup(name), .peer_urls = xstrdup(urls)};
    buf_t out = {0};
    memcpy(it.public_key, pair->open_key, CURVE_KEY_BYTES);
    memcpy(it.secret_key, pair->secret_key, CURVE_KEY_BYTES);
    curve_certificate_print(&it, with_secret, &out);
    write_text(dir, name, buf_slice(&out));
    buf_deinit(&out);
    curve_certificate_deinit(&it);
}

static void remove_file(const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    assert_int_equal(unlink(path), 0);
    free(path);
}

/* ---- a directory ---- */

TEST(a_look_finds_what_is_new_and_names_what_is_skipped)
{
    char *path = tmpdir_new();
    pair_t a = new_pair();
    pair_t b = new_pair();
    keys_dir_t *dir = keys_dir_new(path);
    allowed_keys_t keys = {0};
    char *error = NULL;
    size_t count = 0;
    write_certificate(path, "a", &a, "", false);
    write_certificate(path, "twice", &a, "", false);
    write_certificate(path, "b_secret", &b, "", true);
    write_text(path, "broken", slice_str("curve\n    public-key = \"x\"\n"));
    assert_int_equal(keys_dir_look(dir, &keys, &error), KEYS_DIR_CHANGED);
    assert_int_equal(keys.count, 1);
    assert_int_equal(keys_dir_skipped(dir), 3);
    const complaint_t *complaints = keys_dir_complaints(dir, &count);
    assert_int_equal(count, 3);
    assert_string_equal(complaints[0].file, "b_secret");
    assert_string_equal(complaints[1].file, "broken");
    assert_string_equal(complaints[1].why, "line 2: the public key is not 40 characters of Z85");
    assert_string_equal(complaints[2].file, "twice");
    assert_true(complaints[0].is_new && complaints[1].is_new && complaints[2].is_new);
    allowed_keys_deinit(&keys);
    /* So young that it is read again, with the same complaints. */
    write_certificate(path, "b", &b, "", false);
    assert_int_equal(keys_dir_look(dir, &keys, &error), KEYS_DIR_CHANGED);
    assert_int_equal(keys.count, 2);
    complaints = keys_dir_complaints(dir, &count);
    assert_int_equal(count, 3);
    assert_false(complaints[0].is_new || complaints[1].is_new || complaints[2].is_new);
    allowed_keys_deinit(&keys);
    keys_dir_destroy(&dir);
    tmpdir_destroy(&path);
}

TEST(without_a_directory_there_is_no_look)
{
    keys_dir_t *dir = keys_dir_new("/nowhere/at/all");
    allowed_keys_t keys = {0};
    char *error = NULL;
    assert_true(keys_dir_look(dir, &keys, &error) < 0);
    assert_string_equal(error, "open /nowhere/at/all: No such file or directory");
    free(error);
    keys_dir_destroy(&dir);
}

TEST(more_broken_files_than_lines_are_counted)
{
    char *path = tmpdir_new();
    for (int i = 0; i < LIMIT_CURVE_COMPLAINTS + 10; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "%d", i);
        write_text(path, name, slice_str("nothing"));
    }
    keys_dir_t *dir = keys_dir_new(path);
    allowed_keys_t keys = {0};
    char *error = NULL;
    size_t count = 0;
    assert_int_equal(keys_dir_look(dir, &keys, &error), KEYS_DIR_CHANGED);
    (void)keys_dir_complaints(dir, &count);
    assert_int_equal(count, LIMIT_CURVE_COMPLAINTS);
    assert_int_equal(keys_dir_skipped(dir), LIMIT_CURVE_COMPLAINTS + 10);
    keys_dir_destroy(&dir);
    tmpdir_destroy(&path);
}

/* ---- the thread ---- */

typedef struct {
    char *own, *allowed; /* directories */
    pair_t server, client;
    metrics_t metrics;
    curve_service_t *curve;
    curve_domain_t *domain;
    zsock_t *router;
    int port;
    _Atomic int loaded; /* what holds for the client's key when the log tells of new ones */
} rig_t;

enum { IS_NO_MATTER, IS_AWAITED, IS_ALLOWED, IS_REFUSED };

static void on_log(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    rig_t *rig = context;
    (void)level;
    (void)fields;
    if (rig->loaded == IS_AWAITED && strncmp(text, "loaded allowed keys", 19) == 0) {
        bool is_known = curve_is_key_of(rig->domain, "http://client:1", rig->client.open_key);
        rig->loaded = is_known ? IS_ALLOWED : IS_REFUSED;
    }
}

static int wait_until_loaded(rig_t *rig)
{
    while (rig->loaded == IS_AWAITED) {
        (void)poll(NULL, 0, 1);
    }
    return rig->loaded;
}

static void no_log(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    (void)context;
    (void)level;
    (void)text;
    (void)fields;
}

static void open_router(rig_t *rig)
{
    rig->router = zsock_new(ZMQ_ROUTER);
    zsock_set_rcvtimeo(rig->router, WAIT_MS);
    curve_serve(rig->domain, rig->router);
    rig->port = zsock_bind(rig->router, "tcp://127.0.0.1:*");
    assert_true(rig->port > 0);
}

/* The server's own certificate says a URL; the client's is not there yet. Each test has its rig, as ThreadSanitizer
 * does not see that the thread of the test before has ended. */
static rig_t *start(void)
{
    static rig_t rigs[8];
    static size_t used;
    rig_t *rig = &rigs[used++];
    assert_true(used <= sizeof rigs / sizeof *rigs);
    rig->own = tmpdir_new();
    rig->allowed = tmpdir_new();
    rig->server = new_pair();
    rig->client = new_pair();
    write_certificate(rig->own, "s_secret", &rig->server, "", true);
    write_certificate(rig->allowed, "s", &rig->server, "http://server:1", false);
    char *secret = xasprintf("%s/s_secret", rig->own);
    curve_cfg_t cfg = {.secret_key = {[CURVE_PEER] = secret},
                       .allowed_keys = {[CURVE_PEER] = rig->allowed},
                       .metrics = &rig->metrics,
                       .log = on_log,
                       .log_context = rig};
    char *error = curve_start(&cfg, &rig->curve);
    assert_null(error);
    free(secret);
    rig->domain = curve_domain(rig->curve, CURVE_PEER);
    assert_non_null(rig->domain);
    assert_int_equal(curve_take_change(rig->domain), CURVE_SAME);
    open_router(rig);
    return rig;
}

static void end(rig_t *rig)
{
    zsock_destroy(&rig->router);
    curve_stop(&rig->curve);
    tmpdir_destroy(&rig->own);
    tmpdir_destroy(&rig->allowed);
}

static zsock_t *client(const rig_t *rig, zsock_t **monitor)
{
    zsock_t *dealer = zsock_new(ZMQ_DEALER);
    void *handle = zsock_resolve(dealer);
    zmq_setsockopt(handle, ZMQ_CURVE_SERVERKEY, rig->server.open_key, CURVE_KEY_BYTES);
    zmq_setsockopt(handle, ZMQ_CURVE_PUBLICKEY, rig->client.open_key, CURVE_KEY_BYTES);
    zmq_setsockopt(handle, ZMQ_CURVE_SECRETKEY, rig->client.secret_key, CURVE_KEY_BYTES);
    zsock_set_linger(dealer, 0);
    *monitor = handshakes_watch(dealer, HANDSHAKES_EVENTS);
    assert_non_null(*monitor);
    assert_int_equal(zsock_connect(dealer, "tcp://127.0.0.1:%d", rig->port), 0);
    return dealer;
}

static void expect_refused(const rig_t *rig)
{
    zsock_t *monitor = NULL;
    zsock_t *dealer = client(rig, &monitor);
    zmq_pollitem_t item = {.socket = zsock_resolve(monitor), .events = ZMQ_POLLIN};
    unsigned event = 0;
    unsigned value = 0;
    char address[64];
    const char *text = NULL;
    assert_int_equal(zmq_poll(&item, 1, WAIT_MS), 1);
    assert_true(handshakes_next(monitor, &event, &value, address, sizeof address));
    assert_int_equal(event, ZMQ_EVENT_HANDSHAKE_FAILED_AUTH);
    assert_int_equal(value, 400);
    assert_true(handshakes_explain(event, value, HANDSHAKES_CLIENT, true, &text));
    assert_string_equal(text, "the other side does not allow this key");
    handshakes_unwatch(dealer, &monitor);
    zsock_destroy(&dealer);
}

/* What it says arrives, and with it who says it. */
static void expect_let_in(const rig_t *rig)
{
    zsock_t *monitor = NULL;
    zsock_t *dealer = client(rig, &monitor);
    char key[CURVE_KEY_TEXT + 1];
    zstr_send(dealer, "hello");
    zmq_msg_t part;
    zmq_msg_init(&part);
    assert_true(zmq_msg_recv(&part, zsock_resolve(rig->router), 0) >= 0);
    assert_true(zmq_msg_recv(&part, zsock_resolve(rig->router), 0) == 5);
    curve_key_encode(rig->client.open_key, key);
    assert_string_equal(zmq_msg_gets(&part, "User-Id"), key);
    assert_string_equal(zmq_msg_gets(&part, "Name"), "c");
    zmq_msg_close(&part);
    handshakes_unwatch(dealer, &monitor);
    zsock_destroy(&dealer);
}

static curve_change_t wait_for_change(const rig_t *rig)
{
    struct pollfd fd = {.fd = curve_change_fd(rig->domain), .events = POLLIN};
    curve_change_t change = CURVE_SAME;
    while (change == CURVE_SAME) { /* the descriptor may be a moment ahead */
        assert_int_equal(poll(&fd, 1, WAIT_MS), 1);
        change = curve_take_change(rig->domain);
    }
    assert_int_equal(poll(&fd, 1, 0), 0);
    assert_int_equal(curve_take_change(rig->domain), CURVE_SAME);
    return change;
}

TEST(keys_come_and_go)
{
    rig_t *rig = start();
    expect_refused(rig);
    write_certificate(rig->allowed, "c", &rig->client, "", false);
    assert_int_equal(wait_for_change(rig), CURVE_CHANGED);
    expect_let_in(rig);
    remove_file(rig->allowed, "c");
    assert_int_equal(wait_for_change(rig), CURVE_REVOKED);
    expect_refused(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_CURVE_PEER_ALLOWED), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_CURVE_PEER_REFUSED), 2);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_CURVE_PEER_KEYS), 1);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_CURVE_PEER_REVOKED), 1);
    end(rig);
}

/* Whoever has read in the log or the metrics that a key has come or gone relies on it. */
TEST(what_is_told_of_keys_is_in_force)
{
    rig_t *rig = start();
    rig->loaded = IS_AWAITED;
    write_certificate(rig->allowed, "c", &rig->client, "http://client:1", false);
    assert_int_equal(wait_until_loaded(rig), IS_ALLOWED);
    rig->loaded = IS_AWAITED;
    remove_file(rig->allowed, "c");
    assert_int_equal(wait_until_loaded(rig), IS_REFUSED);
    end(rig);
}

TEST(a_server_is_known_by_its_certificate)
{
    rig_t *rig = start();
    uint8_t key[CURVE_KEY_BYTES] = {0};
    zsock_t *dealer = zsock_new(ZMQ_DEALER);
    assert_false(curve_connect(rig->domain, dealer, "http://other:1", 0, key));
    assert_true(curve_connect(rig->domain, dealer, "http://server:1", 0, key));
    assert_memory_equal(key, rig->server.open_key, CURVE_KEY_BYTES);
    assert_true(curve_is_key_of(rig->domain, "http://server:1", key));
    assert_false(curve_is_key_of(rig->domain, "http://other:1", key));
    assert_false(curve_is_key_of(rig->domain, "http://server:1", rig->client.open_key));
    write_certificate(rig->allowed, "s", &rig->server, "http://other:1", false);
    assert_int_equal(wait_for_change(rig), CURVE_CHANGED);
    assert_false(curve_is_key_of(rig->domain, "http://server:1", key));
    assert_true(curve_is_key_of(rig->domain, "http://other:1", key));
    zsock_destroy(&dealer);
    end(rig);
}

/* ---- nonsense ---- */

/* The status that a request gets. */
static void ask(const char *const *frames, size_t count, char status[8])
{
    zsock_t *asker = zsock_new(ZMQ_DEALER);
    zsock_set_rcvtimeo(asker, WAIT_MS);
    assert_int_equal(zsock_connect(asker, "inproc://zeromq.zap.01"), 0);
    for (size_t i = 0; i < count; i++) {
        assert_true(zmq_send(zsock_resolve(asker), frames[i], strlen(frames[i]),
                             i + 1 < count ? ZMQ_SNDMORE : 0) >= 0);
    }
    zmsg_t *answer = zmsg_recv(asker);
    assert_non_null(answer);
    assert_int_equal(zmsg_size(answer), 7);
    zframe_t *frame = zmsg_first(answer);
    for (int i = 0; i < 3; i++) {
        frame = zmsg_next(answer);
    }
    (void)snprintf(status, 8, "%.*s", (int)zframe_size(frame), (const char *)zframe_data(frame));
    zmsg_destroy(&answer);
    zsock_destroy(&asker);
}

TEST(nonsense_gets_an_answer)
{
    rig_t *rig = start();
    const char *frames[40];
    char status[8];
    for (size_t i = 0; i < 40; i++) {
        frames[i] = "";
    }
    for (size_t count = 1; count <= 40; count++) {
        ask(frames, count, status);
        assert_string_equal(status, "500");
    }
    const char *const plain[] = {"", "1.0", "1", "peer", "::1", "", "PLAIN", "user", "word"};
    const char *const short_key[] = {"", "1.0", "1", "peer", "::1", "", "CURVE", "key"};
    const char *const other[] = {"", "1.0", "1", "global", "::1", "", "CURVE", "key"};
    ask(plain, 9, status);
    assert_string_equal(status, "400");
    ask(short_key, 8, status);
    assert_string_equal(status, "400");
    ask(other, 8, status);
    assert_string_equal(status, "400");
    write_certificate(rig->allowed, "c", &rig->client, "", false);
    assert_int_equal(wait_for_change(rig), CURVE_CHANGED);
    expect_let_in(rig);
    end(rig);
}

TEST(without_keys_there_is_no_thread)
{
    curve_cfg_t cfg = {.log = no_log};
    curve_service_t *curve = (curve_service_t *)state;
    assert_null(curve_start(&cfg, &curve));
    assert_null(curve);
    assert_null(curve_domain(curve, CURVE_PEER));
    curve_stop(&curve);
}

/* ---- another member's key ---- */

static void keep_warning(void *context, log_level_t level, const char *text, const log_field_t *fields)
{
    (void)fields;
    if (level == LEVEL_WARN) {
        (void)snprintf(context, 512, "%s", text);
    }
}

/* What is said at the start of a member that advertises `urls`, with a key for http://a:1 and http://b:1. */
static void expect_warning(const char *urls, const char *expected)
{
    char *dir = tmpdir_new();
    char *secret = xasprintf("%s/s_secret", dir);
    char *allowed = tmpdir_new();
    char warning[512] = "";
    pair_t pair = new_pair();
    metrics_t metrics = {0};
    urls_t advertised = {0};
    curve_service_t *curve = NULL;
    assert_null(urls ? urls_parse(&advertised, urls) : NULL);
    write_certificate(dir, "s_secret", &pair, "http://a:1,http://b:1", true);
    curve_cfg_t cfg = {.secret_key = {[CURVE_PEER] = secret},
                       .allowed_keys = {[CURVE_PEER] = allowed},
                       .peer_urls = urls ? &advertised : NULL,
                       .metrics = &metrics,
                       .log = keep_warning,
                       .log_context = warning};
    assert_null(curve_start(&cfg, &curve));
    curve_stop(&curve);
    assert_string_equal(warning[0] ? strstr(warning, "s_secret") : "", expected);
    urls_deinit(&advertised);
    free(secret);
    tmpdir_destroy(&allowed);
    tmpdir_destroy(&dir);
}

TEST(another_members_key_is_named)
{
    expect_warning("http://c:1,http://b:1", "");
    expect_warning(NULL, "");
    expect_warning("http://c:1", "s_secret is for http://a:1,http://b:1, but this member is "
                                 "http://c:1: is it another member's secret key?");
}

/* libzmq gives the name of the socket back some time after it is closed. */
TEST(another_start_may_follow_at_once)
{
    for (int i = 0; i < 200; i++) {
        expect_warning(NULL, "");
    }
}

/* ---- failed handshakes ---- */

static void count_lines(void *context, log_level_t level, actor_id_t actor, const char *text,
                        const log_field_t *fields)
{
    (void)level;
    (void)actor;
    (void)text;
    (void)fields;
    ++*(unsigned *)context;
}

/* Connects and says nothing; returns when the monitor has told of it. */
static void knock(zsock_t *monitor, int port)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                                  .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    close(fd);
    zmq_pollitem_t item = {.socket = zsock_resolve(monitor), .events = ZMQ_POLLIN};
    assert_int_equal(zmq_poll(&item, 1, WAIT_MS), 1);
}

TEST(who_looks_at_its_own_port_has_not_failed)
{
    unsigned lines = 0;
    metrics_t metrics = {0};
    handshakes_t handshakes = {.has_curve = true,
                               .metrics = &metrics,
                               .counter = METRIC_PEER_HANDSHAKES_FAILED,
                               .log = count_lines,
                               .log_context = &lines};
    zsock_t *router = zsock_new(ZMQ_ROUTER);
    zsock_t *monitor = handshakes_watch(router, HANDSHAKES_EVENTS);
    int port = zsock_bind(router, "tcp://127.0.0.1:*");
    handshakes_excuse(&handshakes, 1);
    for (unsigned knocks = 0; knocks < 2; knocks++) {
        handshakes_news_t news = {0};
        knock(monitor, port);
        (void)handshakes_take(&handshakes, monitor, HANDSHAKES_SERVER, 1, &news);
        assert_int_equal(lines, knocks); /* the second one was somebody else */
        assert_int_equal(metrics_get(&metrics, METRIC_PEER_HANDSHAKES_FAILED), knocks);
    }
    assert_false(handshakes_take_excuse(&handshakes));
    handshakes_unwatch(router, &monitor);
    zsock_destroy(&router);
}

int main(void)
{
    zsys_handler_set(NULL);
    return test_run(NULL, NULL);
}
