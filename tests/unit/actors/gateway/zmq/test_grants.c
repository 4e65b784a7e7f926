/* grants: a subscriber gets only topics that its user may read, and a change of permissions affects only the
 * subscriptions that it concerns, on connections that stay open. */
#include <stdlib.h>

#include "actors/gateway/zmq/grants.h"
#include "base/xalloc.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"
#include "tests/support/publisher_rig.h"
#include "tests/support/test.h"
#include "tests/support/zmtp_peer.h"

#define TEXT(literal) slice(literal, sizeof(literal) - 1)
#define ROW(literal)                                                                               \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }

enum { EXPIRES_S = 1000, LONG_US = 100000000, BUDGET_BYTES = 256 << 20 };

typedef struct {
    publisher_rig_t *publisher;
    subscribers_t *subscribers;
    zmtp_server_t *server;
    grants_t *grants;
    feeds_t *feeds;
    metrics_t metrics;
    memory_budget_t for_topics, for_requests;
    shared_t *rights;
} rig_t;

static uint64_t wall_s;

static uint64_t read_wall_us(void)
{
    return wall_s * 1000000;
}

static const cluster_secret_t secret = {.built_in = {.tls_key = {'a'}}, .unix_us = read_wall_us};

/* The user and its role are named after the first byte of its keys. */
static void put_user(mvcc_t *mvcc, const char *name, const char *prefix)
{
    const uint8_t end[] = {(uint8_t)(prefix[0] + 1)};
    auth_role_t role = {.name = slice_str(name)};
    auth_user_t user = {.name = role.name};
    auth_role_add(&role,
                  &(auth_permission_t){.key = slice_str(prefix), .range_end = slice(end, 1)});
    auth_user_add_role(&user, role.name); /* the role root may read everything */
    auth_user_add_credential(&user,
                             &(credential_t){.tls_key = {(uint8_t)name[0]},
                                             .curve_key = {(uint8_t)name[0]},
                                             .expires_s = name[0] == 'a' ? UINT32_MAX : EXPIRES_S,
                                             .is_built_in = name[0] == 'a'});
    buf_t row = {0};
    auth_role_encode(&role, &row);
    assert_int_equal(mvcc_auth_put(mvcc, AUTH_ROLE, role.name, buf_slice(&row)), 0);
    buf_clear(&row);
    auth_user_encode(&user, &row);
    assert_int_equal(mvcc_auth_put(mvcc, AUTH_USER, user.name, buf_slice(&row)), 0);
    buf_deinit(&row);
    auth_role_deinit(&role);
    auth_user_deinit(&user);
}

/* User a reads the prefix x. User b reads `prefix`, or does not exist. */
static void permit(rig_t *rig, const char *prefix)
{
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    mvcc_entry_begin(mvcc, 1, 1, 0);
    assert_int_equal(mvcc_auth_set_state(mvcc, &(auth_state_t){.is_enabled = true, .revision = 1}),
                     0);
    put_user(mvcc, "a", "x");
    put_user(mvcc, "root", "z");
    if (prefix) {
        put_user(mvcc, "b", prefix);
    }
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    shared_unref(&rig->rights);
    assert_int_equal(rights_read(kv_latest(kv), &rig->rights), 0);
    mvcc_destroy(&mvcc);
    kv_close(&kv);
    grants_review(rig->grants, rig->rights);
}

static void ignore(void *context, slice_t message)
{
    (void)context;
    (void)message;
}

static int set_up(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    wall_s = 1;
    rig->for_topics.limit = rig->for_requests.limit = BUDGET_BYTES;
    subscribers_cfg_t cfg = {.topics_max = 100,
                             .queue_max = 100,
                             .backlog_max = 100,
                             .handshake_us = LONG_US,
                             .memory = &rig->for_topics};
    rig->subscribers =
        subscribers_new(&cfg, &(subscribers_sink_t){.subscription = ignore}, &rig->metrics);
    rig->server = subscribers_server(rig->subscribers);
    rig->publisher = publisher_rig_new(0, 0);
    publisher_set_mode(rig->publisher->publisher, PUBLISH_PER_USER);
    rig->grants = grants_new(rig->publisher->publisher, &secret, &rig->for_requests, &rig->metrics);
    const feeds_cfg_t feeds = {.progress_us = LONG_US, .feeds_max = 1, .recipients_max = 1, .memory = &rig->for_topics};
    rig->feeds = feeds_new(&feeds, NULL, &rig->metrics);
    feeds_attach(rig->feeds, rig->subscribers);
    grants_set_feeds(rig->grants, rig->feeds);
    grants_guard(rig->grants, rig->subscribers, true);
    *state = rig;
    return 0;
}

static int tear_down(void **state)
{
    rig_t *rig = *state;
    while (rig->server->count > 0) {
        zmtp_peer_t *peer = TAILQ_FIRST(&rig->server->clock)->connection;
        zmtp_peer_hang_up(rig->server, &peer);
    }
    publisher_turn(rig->publisher->publisher, LONG_US);
    assert_false(publisher_is_wanted(rig->publisher->publisher));
    assert_true(grants_are_empty(rig->grants));
    subscribers_destroy(&rig->subscribers);
    grants_destroy(&rig->grants);
    feeds_destroy(&rig->feeds);
    publisher_rig_free(&rig->publisher);
    shared_unref(&rig->rights);
    free(rig);
    return 0;
}

static void say(rig_t *rig, zmtp_peer_t *peer, const char *command, slice_t text)
{
    buf_t out = {0};
    zmtp_write_command(&out, command, text);
    assert_int_equal(zmtp_server_input(rig->server, peer->client, buf_slice(&out), 1), ZMTP_OK);
    buf_deinit(&out);
}

/* Grants need only the name of the key, so the connection is not encrypted. */
static zmtp_peer_t *subscriber(rig_t *rig, uint8_t user, slice_t subscription)
{
    zmtp_peer_t *peer = zmtp_peer_dial(rig->server, 1);
    buf_t out = {0};
    buf_append(&out, zmtp_greeting().data, ZMTP_GREETING_BYTES);
    zmtp_write_ready(&out, "XSUB");
    assert_int_equal(zmtp_server_input(rig->server, peer->client, buf_slice(&out), 1), ZMTP_OK);
    buf_deinit(&out);
    zmtp_peers_run(rig->server);
    buf_clear(&peer->got);
    peer->client->user = xmalloc(CREDENTIAL_NAME_SIZE);
    credential_name(CREDENTIAL_BY_CURVE, (uint8_t[CREDENTIAL_KEY_BYTES]){user}, peer->client->user);
    say(rig, peer, "SUBSCRIBE", subscription);
    return peer;
}

static void publish_all(rig_t *rig)
{
    const slice_t topics[] = {TEXT("Px\0\3"), TEXT("Py\0\3"),  TEXT("Px\0\3longer"),
                              TEXT("Ex\0\3"), TEXT("Exx\0\3"), TEXT("MEx\0\2")};
    for (size_t i = 0; i < sizeof topics / sizeof *topics; i++) {
        subscribers_publish(rig->subscribers, (slice_t[]){topics[i], TEXT("data")}, 2);
    }
}

/* The topics that have arrived, each with a comma after it. */
static void expect(rig_t *rig, zmtp_peer_t *peer, slice_t topics)
{
    zmtp_peers_run(rig->server);
    buf_t got = {0};
    zmtp_frame_t frame;
    for (slice_t rest = buf_slice(&peer->got); zmtp_read_frame(rest, SIZE_MAX, &frame) == 0;
         rest = slice_skip(rest, frame.size)) {
        if (frame.flags & ZMTP_MORE) {
            buf_append(&got, frame.body.data, frame.body.len);
            buf_byte(&got, ',');
        }
    }
    assert_int_equal(got.len, topics.len);
    assert_true(slice_equal(buf_slice(&got), topics));
    assert_false(peer->client->is_closing);
    buf_deinit(&got);
    buf_clear(&peer->got);
}

FIXTURE(set_up, tear_down)

/* Per user: G = granted `topic`, F = joins a feed, N = gets a notice on `notice`, . = none of these. The users are a, b
 * and root. */
/* clang-format off */
static const struct {
    slice_t subscription;
    const char *expected;
    slice_t topic, notice;
} subscriptions[] = {
    {ROW("Wx/*"),        "FNF",  ROW(""),                ROW("Wx/*!")},
    {ROW("Jx/%2A%25*"),  "FNF",  ROW(""),                ROW("Jx/%2A%25*!")},
    {ROW("Ww*"),         "NNF",  ROW(""),                ROW("Ww*!")},
    {ROW("J*"),          "NNF",  ROW(""),                ROW("J*!")},
    {ROW("Ex/"),         "GNG",  ROW("Ex/\0\3"),         ROW("Ex/\0\4")},
    {ROW("Px/x\0\1"),    "GNG",  ROW("Px/x\0\1\0\3"),    ROW("Px/x\0\1\0\4")},
    {ROW("Eb\0\1"),      "NNG",  ROW("Eb\0\1\0\3"),      ROW("Eb\0\1\0\4")},
    {ROW("E"),           "NNG",  ROW("E\0\3"),           ROW("E\0\4")},
    /* `closed`: for everybody, or only for those whose subscription is refused */
    {ROW("MEx/\0\2"),    "GGG",  ROW("MEx/\0\2"),        ROW("")},
    {ROW("MEx/\0"),      ".G.",  ROW("MEx/\0\2"),        ROW("")},
    /* Prefixes of other topics are no subscriptions, even for root. */
    {ROW(""),            "NNN",  ROW(""),                ROW("!")},
    {ROW("x/"),          "NNN",  ROW(""),                ROW("x/!")},
    {ROW("W"),           "NNN",  ROW(""),                ROW("W*!")},
    {ROW("Wx/"),         "NNN",  ROW(""),                ROW("Wx/*!")},
    {ROW("Wx/*!"),       "NNN",  ROW(""),                ROW("Wx/*!!")},
    {ROW("Kx/*"),        "NNN",  ROW(""),                ROW("Kx/*!")},
    {ROW("M"),           "NNN",  ROW(""),                ROW("M\0\4")},
    {ROW("MEx/"),        "NNN",  ROW(""),                ROW("MEx/\0\4")},
    {ROW("Ex/\0"),       "NNN",  ROW(""),                ROW("Ex/\0\0\4")},
    {ROW("Ex/\0\3"),     "NNN",  ROW(""),                ROW("Ex/\0\3\0\4")},
};
/* clang-format on */

TEST(every_subscription_for_every_user)
{
    rig_t *rig = *state;
    permit(rig, "y");
    for (size_t i = 0; i < sizeof subscriptions / sizeof *subscriptions; i++) {
        for (size_t user = 0; user < 3; user++) {
            char result = subscriptions[i].expected[user];
            zmtp_peer_t *peer =
                subscriber(rig, (uint8_t) "abr"[user], subscriptions[i].subscription);
            subscribers_publish(rig->subscribers, (slice_t[]){subscriptions[i].topic, TEXT("data")},
                                2);
            assert_int_equal(feeds_are_wanted(rig->feeds), result == 'F');
            slice_t topic = result == 'G' || result == 'F' ? subscriptions[i].topic : subscriptions[i].notice;
            buf_t expected = {0};
            buf_append(&expected, topic.data, topic.len);
            buf_text(&expected, topic.len ? "," : "");
            expect(rig, peer, buf_slice(&expected));
            buf_deinit(&expected);
            zmtp_peer_hang_up(rig->server, &peer);
        }
    }
}

TEST(no_prefix_yields_a_message_of_another_subscriber)
{
    rig_t *rig = *state;
    permit(rig, "y");
    zmtp_peer_t *reader = subscriber(rig, 'a', TEXT("Px"));
    say(rig, reader, "SUBSCRIBE", TEXT("Ex"));
    zmtp_peer_t *nosy = subscriber(rig, 'b', TEXT(""));
    const slice_t tries[] = {TEXT("P"),      TEXT("Px"), TEXT("E"),
                             TEXT("Ex\0\3"), TEXT("M"),   TEXT("Py")};
    for (size_t i = 0; i < sizeof tries / sizeof *tries; i++) {
        say(rig, nosy, "SUBSCRIBE", tries[i]);
    }
    publish_all(rig);
    expect(rig, reader, TEXT("Px\0\3,Ex\0\3,"));
    expect(rig, nosy, TEXT("!,P\0\4,Px\0\4,E\0\4,Ex\0\3\0\4,M\0\4,Py\0\3,"));
}

TEST(a_change_of_permissions_affects_only_its_subscriptions)
{
    rig_t *rig = *state;
    permit(rig, "x");
    zmtp_peer_t *bystander = subscriber(rig, 'a', TEXT("Px"));
    zmtp_peer_t *peers[] = {subscriber(rig, 'b', TEXT("Px")), subscriber(rig, 'b', TEXT("Px"))};
    say(rig, peers[0], "SUBSCRIBE", TEXT("Py"));
    publish_all(rig);
    permit(rig, "y");
    permit(rig, "y");
    publish_all(rig);
    expect(rig, peers[0], TEXT("Py\0\4,Px\0\3,Px\0\4,Py\0\3,"));
    expect(rig, peers[1], TEXT("Px\0\3,Px\0\4,"));
    expect(rig, bystander, TEXT("Px\0\3,Px\0\3,"));
    say(rig, peers[1], "CANCEL", TEXT("Px"));
    permit(rig, "x");
    publish_all(rig);
    expect(rig, peers[0], TEXT("Py\0\4,Px\0\3,"));
    expect(rig, peers[1], TEXT(""));
}

TEST(a_cache_gets_either_events_or_closed)
{
    rig_t *rig = *state;
    permit(rig, "y");
    zmtp_peer_t *cache = subscriber(rig, 'b', TEXT("Ex"));
    say(rig, cache, "SUBSCRIBE", TEXT("MEx\0"));
    zmtp_peer_t *old_cache = subscriber(rig, 'a', TEXT("Ex"));
    say(rig, old_cache, "SUBSCRIBE", TEXT("MEx\0\2"));
    zmtp_peer_t *reconnected = subscriber(rig, 'a', TEXT("MEx\0\2")); /* the other order */
    say(rig, reconnected, "SUBSCRIBE", TEXT("Ex"));
    publish_all(rig);
    expect(rig, reconnected, TEXT("MEx\0\2,"));
    expect(rig, cache, TEXT("Ex\0\4,MEx\0\2,"));
    expect(rig, old_cache, TEXT("MEx\0\2,"));
    permit(rig, "x");
    publish_all(rig);
    expect(rig, cache, TEXT("Ex\0\3,"));
}

TEST(a_key_gets_nothing_before_it_is_known_or_after_it_expires)
{
    rig_t *rig = *state;
    zmtp_peer_t *peer = subscriber(rig, 'b', TEXT("Ex"));
    say(rig, peer, "SUBSCRIBE", TEXT("MEx\0"));
    publish_all(rig);
    expect(rig, peer, TEXT("")); /* the member is starting */
    permit(rig, NULL);
    publish_all(rig);
    expect(rig, peer, TEXT("Ex\0\4,MEx\0\2,"));
    assert_false(publisher_is_wanted(rig->publisher->publisher));
    permit(rig, "x");
    publish_all(rig);
    expect(rig, peer, TEXT("Ex\0\3,"));
    wall_s = EXPIRES_S;
    (void)subscriber(rig, 'b', TEXT("Ex")); /* it must not hide the change from the review */
    grants_review(rig->grants, rig->rights);
    publish_all(rig);
    expect(rig, peer, TEXT("Ex\0\4,MEx\0\2,"));
}

/* libzmq repeats a subscription only when it reconnects, so a refusal would outlast the shortage. */
TEST(a_subscriber_that_gets_no_memory_is_closed_so_that_it_tries_again)
{
    rig_t *rig = *state;
    permit(rig, "y");
    zmtp_peer_t *bystander = subscriber(rig, 'a', TEXT("Px"));
    memory_budget_t *budgets[] = {&rig->for_topics, &rig->for_requests};
    for (size_t i = 0; i < 2; i++) {
        budgets[i]->reserved = BUDGET_BYTES;
        assert_true(subscriber(rig, 'a', TEXT("Px"))->client->is_closing);
        budgets[i]->reserved = 0;
    }
    zmtp_peer_t *again = subscriber(rig, 'a', TEXT("Px"));
    publish_all(rig);
    expect(rig, again, TEXT("Px\0\3,"));
    expect(rig, bystander, TEXT("Px\0\3,"));
}

TEST(subscriptions_from_before_authentication_end_with_their_connections)
{
    rig_t *rig = *state;
    grants_guard(rig->grants, rig->subscribers, false);
    zmtp_peer_t *early = subscriber(rig, 'b', TEXT("Px"));
    grants_guard(rig->grants, rig->subscribers, true);
    permit(rig, "y");
    publish_all(rig);
    zmtp_peers_run(rig->server);
    assert_int_equal(early->got.len, 0);
    assert_ptr_equal(zmtp_server_expire(rig->server, 1), early->client);
}
