/* The peer actor on its thread with real sockets; the test is the other member: what is said arrives there, what it
 * says arrives at whom it belongs, also in floods and after the other one has died and come back; what
 * is too large or no frame goes nowhere. */
#include <arpa/inet.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "actors/support/peer/endpoint.h"
#include "actors/support/peer/peer.h"
#include "actors/support/peer/peer_shell.h"
#include "actors/runtime/mailbox_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "net/listen_shell.h"
#include "membership.pb-c.h"
#include "messages/limits.h"
#include "messages/peer/peer_codec.h"
#include "tests/support/peer_sample.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { CLUSTER = 77, ME = 1, OTHER = 2, WAIT_MS = 60000 };

/* The actor, its neighbours' mailboxes, and the other member's sockets. */
typedef struct {
    metrics_t metrics;
    peer_metrics_t by_member;
    peer_shell_t *shell;
    runtime_t *runtime;
    mailbox_t *election, *replicator, *gateway;
    mailslot_t *slot; /* to the actor, as the replicator */
    char *url;        /* the actor's */
    zsock_t *router, *dealer;
} rig_t;

static void no_log(void *context, log_level_t level, actor_id_t actor, const char *text,
                   const log_field_t *fields)
{
    (void)context;
    (void)level;
    (void)actor;
    (void)text;
    (void)fields;
}

static bytes_t *members_at(const char *other_url)
{
    Quoral__ConfigurationMember members[2];
    Quoral__ConfigurationMember *list[2] = {&members[0], &members[1]};
    char *url = xstrdup(other_url);
    for (size_t i = 0; i < 2; i++) {
        quoral__configuration_member__init(&members[i]);
        members[i].id = i + 1;
    }
    members[1].peer_urls = &url;
    members[1].n_peer_urls = 1;
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = list;
    configuration.n_members = 2;
    uint8_t *room = NULL;
    bytes_t *encoded = bytes_alloc(quoral__configuration__get_packed_size(&configuration), &room);
    quoral__configuration__pack(&configuration, room);
    free(url);
    return encoded;
}

/* `address`: NULL = TCP, else a socket file. Returns the URL, yours. */
static char *listen_somewhere(inbound_t *inbound, const char *path)
{
    const char *host = path ? path : "127.0.0.1";
    url_t address = {
        .scheme = path ? "unix" : "http", .host = (char *)(uintptr_t)host, .port = "0"};
    char *error = NULL;
    int fd = listen_on(&address, false, &error);
    assert_true(fd >= 0);
    char *url = NULL;
    if (path) {
        url = xasprintf("unix://%s", path);
    } else {
        struct sockaddr_in name;
        socklen_t len = sizeof name;
        assert_int_equal(getsockname(fd, (struct sockaddr *)&name, &len), 0);
        url = xasprintf("http://127.0.0.1:%u", ntohs(name.sin_port));
    }
    error = inbound_listen(inbound, url, fd);
    assert_null(error);
    return url;
}

/* NULL: there is no such address here. */
static zsock_t *other_router(const char *address, const char *name, char **url_p)
{
    zsock_t *router = zsock_new(ZMQ_ROUTER);
    zsock_set_linger(router, 0);
    zsock_set_rcvtimeo(router, WAIT_MS);
    zsock_set_ipv6(router, address[0] == '[');
    int port = zsock_bind(router, "tcp://%s:*", address);
    if (port <= 0) {
        zsock_destroy(&router);
        return NULL;
    }
    *url_p = xasprintf("http://%s:%d", name, port);
    return router;
}

static zsock_t *other_dealer(const char *url)
{
    char *endpoint = endpoint_of(url);
    zsock_t *dealer = zsock_new(ZMQ_DEALER);
    zsock_set_linger(dealer, 0);
    zsock_set_sndhwm(dealer, 0);
    zsock_set_rcvtimeo(dealer, WAIT_MS);
    assert_int_equal(zsock_connect(dealer, "%s", endpoint), 0);
    free(endpoint);
    return dealer;
}

/* Each test has one of its own: ThreadSanitizer does not see that the actor of the test before has ended. */
static rig_t *start_rig(const char *path, bool follows_links)
{
    static rig_t rigs[13];
    static size_t used;
    assert_true(used < sizeof rigs / sizeof *rigs);
    rig_t *rig = &rigs[used++];
    peer_shell_cfg_t shell_cfg = {
        .metrics = &rig->metrics, .by_member = &rig->by_member, .log = no_log};
    inbound_t *inbound = inbound_new(NULL, NULL);
    rig->url = listen_somewhere(inbound, path);
    char *other_url = NULL;
    rig->router = other_router("127.0.0.1", "127.0.0.1", &other_url);
    rig->dealer = other_dealer(rig->url);
    bytes_t *members = members_at(other_url);
    peer_cfg_t cfg = {.cluster_id = CLUSTER,
                      .member_id = ME,
                      .incarnation = 5,
                      .level = FEATURE_LEVEL,
                      .configuration = members,
                      .configuration_is_committed = true,
                      .heartbeat_us = 100000,
                      .election_timeout_us = WAIT_MS * 1000};
    peer_t *core = peer_new(&cfg, &rig->metrics, &rig->by_member);
    shell_cfg.peer = follows_links ? core : NULL;
    rig->shell = peer_shell_new(&shell_cfg, &inbound);
    runtime_cfg_t runtime_cfg = {.id = ACTOR_PEER,
                                 .ops = &peer_ops,
                                 .core = core,
                                 .network = peer_shell_network,
                                 .port_context = rig->shell,
                                 .log = no_log,
                                 .loop = peer_shell_loop,
                                 .loop_context = rig->shell};
    bytes_unref(&members);
    free(other_url);
    rig->election = mailbox_new("inproc://election-control");
    rig->replicator = mailbox_new("inproc://replicator-control");
    rig->gateway = mailbox_new("inproc://grpc_gateway-data");
    rig->runtime = runtime_new(&runtime_cfg);
    rig->slot = mailslot_new("inproc://peer-data");
    runtime_connect(rig->runtime);
    runtime_start(rig->runtime);
    return rig;
}

static rig_t *start(const char *path)
{
    return start_rig(path, false);
}

static void end(rig_t *rig)
{
    runtime_stop(rig->runtime);
    runtime_join(rig->runtime);
    mailslot_destroy(&rig->slot);
    runtime_destroy(&rig->runtime);
    peer_shell_destroy(&rig->shell);
    mailbox_destroy(&rig->election);
    mailbox_destroy(&rig->replicator);
    mailbox_destroy(&rig->gateway);
    zsock_destroy(&rig->router);
    zsock_destroy(&rig->dealer);
    free(rig->url);
}

/* ---- the other member ---- */

/* NULL: not from the actor. A socket of another test, which looks for a port that is ours now, may have said it. */
static peer_msg_t *read_frame(zframe_t *part)
{
    peer_frame_t frame;
    peer_msg_t *msg = NULL;
    if (peer_frame_open(slice(zframe_data(part), zframe_size(part)), PEER_FRAME_ANY_LEVEL,
                        &frame) ||
        frame.header.from != ME) {
        return NULL;
    }
    assert_int_equal(frame.header.to, OTHER);
    assert_int_equal(peer_frame_decode(&frame, &msg), 0);
    return msg;
}

/* What its ROUTER receives next, other than PINGs; *msg_p is yours. */
static void other_receives(rig_t *rig, peer_kind_t kind, peer_msg_t **msg_p)
{
    for (int i = 0; i < 1000; i++) {
        zmsg_t *parts = zmsg_recv(rig->router);
        assert_non_null(parts);
        assert_int_equal(zmsg_size(parts), 2);
        zframe_t *route = zmsg_pop(parts);
        zframe_t *part = zmsg_pop(parts);
        peer_msg_t *msg = read_frame(part);
        zframe_destroy(&route);
        zframe_destroy(&part);
        zmsg_destroy(&parts);
        if (!msg) {
            continue;
        }
        if (msg->kind == kind) {
            *msg_p = msg;
            return;
        }
        assert_true(msg->kind == PEER_PING || msg->kind == PEER_PONG);
        peer_msg_free(&msg);
    }
    fail_msg("it never came");
}

static void other_says(zsock_t *dealer, const peer_msg_t *msg)
{
    const peer_header_t header = {
        .cluster_id = CLUSTER, .from = OTHER, .to = ME, .incarnation = 9, .level = FEATURE_LEVEL};
    bytes_t *frame = peer_frame_encode(&header, msg);
    slice_t content = bytes_slice(frame);
    assert_int_equal(zmq_send(zsock_resolve(dealer), content.data, content.len, 0), content.len);
    bytes_unref(&frame);
}

/* A message in an actor's mailbox; borrowed until the next call. */
static const msg_t *wait_for(mailbox_t *mailbox)
{
    struct pollfd fd = {.fd = mailbox_fd(mailbox), .events = POLLIN};
    uint64_t end_us = clock_monotonic_us() + WAIT_MS * 1000;
    while (clock_monotonic_us() < end_us) {
        const msg_t *msg = mailbox_receive(mailbox);
        if (msg && msg->kind != MSG_CREDIT) {
            return msg;
        }
        if (!msg) {
            poll(&fd, 1, 100);
        }
    }
    fail_msg("nothing came");
    return NULL;
}

static void give_credit(rig_t *rig, actor_id_t from, const msg_t *taken)
{
    msg_t *credit = msg_new(MSG_CREDIT);
    credit->from = from;
    credit->u.credit = (msg_credit_t){.messages = 1, .bytes = taken->cost};
    mailslot_send(rig->slot, &credit);
}

static void say(rig_t *rig, peer_msg_t *content)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->from = ACTOR_REPLICATOR;
    msg->u.peer = (msg_peer_t){.member = OTHER, .content = content};
    mailslot_send(rig->slot, &msg);
}

/* ---- tests ---- */

TEST(messages_go_both_ways)
{
    rig_t *rig = start(NULL);
    peer_msg_t *ping = NULL;
    other_receives(rig, PEER_PING, &ping); /* now it is connected */
    peer_msg_free(&ping);
    peer_msg_t *out = peer_msg_new(PEER_HEARTBEAT, 3);
    out->u.heartbeat.commit = 8;
    say(rig, out);
    peer_msg_t *heard = NULL;
    other_receives(rig, PEER_HEARTBEAT, &heard);
    assert_int_equal(heard->u.heartbeat.commit, 8);
    peer_msg_free(&heard);

    peer_msg_t *in = peer_msg_new(PEER_VOTE, 4);
    in->u.vote.granted = true;
    other_says(rig->dealer, in);
    peer_msg_free(&in);
    const msg_t *msg = wait_for(rig->election);
    assert_int_equal(msg->kind, MSG_PEER);
    assert_int_equal(msg->u.peer.member, OTHER);
    assert_true(msg->u.peer.content->u.vote.granted);
    assert_int_equal(wait_for(rig->gateway)->kind, MSG_PEERS_LEVEL);
    msg = wait_for(rig->gateway);
    assert_int_equal(msg->kind, MSG_PEER_STATUS);
    assert_true(msg->u.peer_status.is_active);
    end(rig);
    assert_true(peer_metrics_of(&rig->by_member, OTHER)->sent_bytes > 0);
    assert_true(peer_metrics_of(&rig->by_member, OTHER)->received_bytes > 0);
}

TEST(bulk_has_a_connection_of_its_own)
{
    rig_t *rig = start(NULL);
    peer_msg_t *msg = NULL;
    other_receives(rig, PEER_PING, &msg);
    peer_msg_free(&msg);
    for (int lane = 0; lane < 600; lane++) { /* until both are connected */
        prng_t prng = {.state = 1};
        say(rig, peer_sample(PEER_SNAP_CHUNK, &prng));
        zsock_set_rcvtimeo(rig->router, 100);
        zmsg_t *parts = zmsg_recv(rig->router);
        bool chunk = parts && zframe_size(zmsg_last(parts)) > 100;
        zmsg_destroy(&parts);
        if (chunk) {
            end(rig);
            return;
        }
    }
    fail_msg("no chunk came");
}

/* More than one burst, so that the descriptor's edge is long gone. */
TEST(a_flood_arrives_whole)
{
    enum { FLOOD = 5000 };
    rig_t *rig = start(NULL);
    for (uint64_t i = 1; i <= FLOOD; i++) {
        peer_msg_t *msg = peer_msg_new(PEER_HB_ACK, i);
        other_says(rig->dealer, msg);
        peer_msg_free(&msg);
        if (i % 100 == 0) { /* stay within the edge's credit: without it the actor drops */
            for (uint64_t k = i - 99; k <= i; k++) {
                const msg_t *got = wait_for(rig->replicator);
                assert_int_equal(got->u.peer.content->term, k);
                give_credit(rig, ACTOR_REPLICATOR, got);
            }
        }
    }
    end(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PEER_DROPPED), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PEER_REFUSED), 0);
}

TEST(a_burst_without_credit_is_bounded)
{
    enum { FLOOD = 6000 };
    rig_t *rig = start(NULL);
    for (uint64_t i = 1; i <= FLOOD; i++) {
        peer_msg_t *msg = peer_msg_new(PEER_HB_ACK, i);
        other_says(rig->dealer, msg);
        peer_msg_free(&msg);
    }
    peer_msg_t *last = peer_msg_new(PEER_VOTE, 1);
    other_says(rig->dealer, last);
    peer_msg_free(&last);
    const msg_t *msg = wait_for(rig->election); /* behind all of them */
    assert_int_equal(msg->u.peer.content->kind, PEER_VOTE);
    end(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PEER_DROPPED), FLOOD - 4096);
}

TEST(who_asks_is_answered_on_its_own_connection)
{
    rig_t *rig = start(NULL);
    zsock_t *stranger = other_dealer(rig->url);
    const peer_header_t header = {.from = 123456};
    peer_msg_t *who = peer_msg_new(PEER_WHO, 0);
    bytes_t *frame = peer_frame_encode(&header, who);
    slice_t content = bytes_slice(frame);
    zmq_send(zsock_resolve(stranger), content.data, content.len, 0);
    zmsg_t *answer = zmsg_recv(stranger);
    assert_non_null(answer);
    peer_frame_t opened;
    zframe_t *part = zmsg_first(answer);
    assert_int_equal(
        peer_frame_open(slice(zframe_data(part), zframe_size(part)), PEER_FRAME_ANY_LEVEL, &opened),
        0);
    assert_int_equal(opened.kind, PEER_CLUSTER);
    assert_int_equal(opened.header.cluster_id, CLUSTER);
    zmsg_destroy(&answer);
    bytes_unref(&frame);
    peer_msg_free(&who);
    zsock_destroy(&stranger);
    end(rig);
}

TEST(what_is_no_frame_goes_nowhere)
{
    rig_t *rig = start(NULL);
    zstr_send(rig->dealer, "not a frame");
    zstr_sendx(rig->dealer, "one", "two", "three", NULL);
    zstr_send(rig->dealer, "");
    peer_msg_t *last = peer_msg_new(PEER_VOTE, 1);
    other_says(rig->dealer, last);
    peer_msg_free(&last);
    assert_int_equal(wait_for(rig->election)->kind, MSG_PEER);
    end(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PEER_REFUSED), 3);
}

/* libzmq closes such a connection before the bytes are there. */
TEST(what_is_too_large_is_not_even_received)
{
    rig_t *rig = start(NULL);
    zsock_t *stranger = other_dealer(rig->url);
    zmq_msg_t huge;
    assert_int_equal(zmq_msg_init_size(&huge, LIMIT_PEER_FRAME_BYTES + 1), 0);
    memset(zmq_msg_data(&huge), 'x', 1000);
    assert_true(zmq_msg_send(&huge, zsock_resolve(stranger), 0) >= 0);
    peer_msg_t *msg = peer_msg_new(PEER_VOTE, 1);
    other_says(rig->dealer, msg);
    peer_msg_free(&msg);
    assert_int_equal(wait_for(rig->election)->kind, MSG_PEER);
    zsock_destroy(&stranger);
    end(rig);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_PEER_REFUSED), 0);
}

TEST(a_member_that_comes_back_is_found_again)
{
    rig_t *rig = start(NULL);
    peer_msg_t *msg = NULL;
    other_receives(rig, PEER_PING, &msg);
    peer_msg_free(&msg);
    char *endpoint = xstrdup(zsock_endpoint(rig->router));
    zsock_unbind(rig->router, "%s", endpoint);
    zsock_destroy(&rig->router);
    rig->router = zsock_new(ZMQ_ROUTER);
    zsock_set_linger(rig->router, 0);
    zsock_set_rcvtimeo(rig->router, WAIT_MS);
    int port = -1;
    for (int tries = 0; port < 0 && tries < WAIT_MS / 10;
         tries++) { /* the old one closes in its own time */
        port = zsock_bind(rig->router, "%s", endpoint);
        zclock_sleep(port < 0 ? 10 : 0);
    }
    assert_true(port > 0);
    other_receives(rig, PEER_PING, &msg);
    peer_msg_free(&msg);
    free(endpoint);
    end(rig);
}

TEST(a_member_that_ends_is_missed_at_once)
{
    rig_t *rig = start(NULL);
    peer_msg_t *msg = NULL;
    other_receives(rig, PEER_PING, &msg); /* now it is connected */
    peer_msg_free(&msg);
    msg = peer_msg_new(PEER_VOTE, 1);
    other_says(rig->dealer, msg);
    peer_msg_free(&msg);
    assert_int_equal(wait_for(rig->election)->kind, MSG_PEER);
    zsock_destroy(&rig->router);
    const msg_t *gone = wait_for(rig->election);
    assert_int_equal(gone->kind, MSG_PEER_ENDED);
    assert_int_equal(gone->u.peer_ended.member, OTHER);
    end(rig);
}

/* The other member has gone: what ZeroMQ still takes before it knows is lost, and then nothing is. */
TEST(a_forward_without_a_connection_comes_back)
{
    rig_t *rig = start(NULL);
    peer_msg_t *msg = NULL;
    other_receives(rig, PEER_PING, &msg); /* now it is connected */
    peer_msg_free(&msg);
    zsock_destroy(&rig->router);
    struct pollfd fd = {.fd = mailbox_fd(rig->replicator), .events = POLLIN};
    const msg_t *unsent = NULL;
    uint64_t id = 0;
    for (uint64_t end_us = clock_monotonic_us() + WAIT_MS * 1000;
         !unsent && clock_monotonic_us() < end_us; unsent = mailbox_receive(rig->replicator)) {
        msg = peer_msg_new(PEER_PROPOSE_FWD, 3);
        msg->u.propose.id = ++id;
        say(rig, msg);
        poll(&fd, 1, 20);
    }
    assert_non_null(unsent);
    assert_int_equal(unsent->kind, MSG_UNSENT);
    assert_in_range(unsent->u.unsent.ids[0], 1, id);
    end(rig);
}

TEST(a_forward_to_a_silent_member_comes_back_although_it_is_connected)
{
    rig_t *rig = start_rig(NULL, true);
    peer_msg_t *msg = NULL;
    other_receives(rig, PEER_PING, &msg);
    peer_msg_free(&msg);
    msg = peer_msg_new(PEER_PROPOSE_FWD, 3);
    msg->u.propose.id = 7;
    say(rig, msg);
    const msg_t *unsent = wait_for(rig->replicator);
    assert_int_equal(unsent->kind, MSG_UNSENT);
    assert_int_equal(unsent->u.unsent.ids[0], 7);
    end(rig);
}

TEST(a_socket_file_will_do)
{
    char *dir = tmpdir_new();
    char *path = xasprintf("%s/peer", dir);
    rig_t *rig = start(path);
    peer_msg_t *msg = peer_msg_new(PEER_VOTE, 1);
    other_says(rig->dealer, msg);
    peer_msg_free(&msg);
    assert_int_equal(wait_for(rig->election)->kind, MSG_PEER);
    end(rig);
    free(path);
    tmpdir_destroy(&dir);
}

TEST(urls_are_endpoints)
{
    static const struct {
        const char *url, *endpoint;
    } cases[] = {
        {"http://10.0.0.1:2380", "tcp://10.0.0.1:2380"},
        {"http://[::1]:2380", "tcp://[::1]:2380"},
        {"http://host.example:1", "tcp://host.example:1"},
        {"http://10.example:1", "tcp://10.example:1"},
        {"unix:///run/peer", "ipc:///run/peer"},
        {"unix:/run/peer", "ipc:///run/peer"},
        {"unix://peer", "ipc://peer"},
        {"https://10.0.0.1:2380", "https://10.0.0.1:2380"},
        {"http://host", NULL},
        {"http://host:", NULL},
        {"http://:1", NULL},
        {"unix:", NULL},
        {"unix://", NULL},
        {"", NULL},
        {"inproc://replicator-control", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *endpoint = endpoint_of(cases[i].url);
        if (cases[i].endpoint) {
            assert_non_null(endpoint);
            assert_string_equal(endpoint, cases[i].endpoint);
        } else {
            assert_null(endpoint);
        }
        free(endpoint);
    }
}

static void link_to(peer_shell_t *shell, const char *url)
{
    msg_t *link = msg_new(MSG_LINK);
    link->u.link = (msg_link_t){.member = OTHER, .urls = bytes_new(url, strlen(url))};
    peer_shell_network(shell, &link);
}

static void say_text(peer_shell_t *shell, const char *text)
{
    msg_t *frame = msg_new(MSG_FRAME);
    frame->u.frame = (msg_frame_t){.member = OTHER, .frame = bytes_new(text, strlen(text))};
    peer_shell_network(shell, &frame);
}

/* Says something to member OTHER until it arrives: nothing is kept before there is a connection. */
static bool reaches(peer_shell_t *shell, const char *url, zsock_t *router)
{
    link_to(shell, url);
    zsock_set_rcvtimeo(router, 20);
    bool arrived = false;
    for (uint64_t end_us = clock_monotonic_us() + WAIT_MS * 1000;
         !arrived && clock_monotonic_us() < end_us;) {
        say_text(shell, "x");
        zmsg_t *parts = zmsg_recv(router);
        arrived = parts != NULL;
        zmsg_destroy(&parts);
    }
    return arrived;
}

/* Changes a member's URL and checks that the next frame goes to the old one. That is guaranteed only for REST_US
 * (draining_shell.c). Returns false, without that check, if this thread was delayed for longer. */
static bool check_url_change(void)
{
    enum { REST_US = 20000 };
    static metrics_t metrics;
    static peer_metrics_t by_member;
    char *old_url = NULL;
    char *new_url = NULL;
    zsock_t *old_router = other_router("127.0.0.1", "127.0.0.1", &old_url);
    zsock_t *new_router = other_router("127.0.0.1", "127.0.0.1", &new_url);
    inbound_t *inbound = inbound_new(NULL, NULL);
    peer_shell_t *shell = peer_shell_new(
        &(peer_shell_cfg_t){.metrics = &metrics, .by_member = &by_member, .log = no_log}, &inbound);
    assert_true(reaches(shell, old_url, old_router));
    uint64_t start_us = clock_monotonic_us();
    link_to(shell, new_url);
    say_text(shell, "once");
    bool is_in_time = clock_monotonic_us() - start_us < REST_US;
    zsock_set_rcvtimeo(old_router, WAIT_MS);
    for (bool is_there = false; is_in_time && !is_there;) {
        zmsg_t *parts = zmsg_recv(old_router);
        assert_non_null(parts);
        is_there = zframe_streq(zmsg_last(parts), "once");
        zmsg_destroy(&parts);
    }
    assert_true(reaches(shell, new_url, new_router));
    peer_shell_destroy(&shell);
    zsock_destroy(&old_router);
    zsock_destroy(&new_router);
    free(old_url);
    free(new_url);
    return is_in_time;
}

/* What a follower forwards to its leader is said once: it must not get lost while the leader's URL changes. */
TEST(a_member_with_a_new_url_is_reached_at_the_old_one_meanwhile)
{
    uint64_t end_us = clock_monotonic_us() + WAIT_MS * 1000;
    while (!check_url_change()) {
        assert_true(clock_monotonic_us() < end_us);
    }
}

int main(void)
{
    zsys_handler_set(NULL);
    return test_run(NULL, NULL);
}
