/* Native/Top in the maintenance actor: the window, the other members, and the tables. */
#include <stdio.h>
#include <stdlib.h>

#include <native.pb-c.h>
#include <peer.pb-c.h>

#include "actors/support/maintenance/maintenance.h"
#include "actors/support/maintenance/top_tables.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/core_test.h"
#include "tests/support/test.h"

enum { ME = 1, OTHER = 2, SECOND = 1000000 };

typedef struct {
    core_test_t test;
    metrics_t metrics;
    buf_t report;
    uint64_t auth_revision; /* of the gateway that asks */
    Quoral__TopResponse *top;
    overview_item_t other; /* of the last response; `text` only shows whether it was missing */
} rig_t;

static int setup(void **state)
{
    rig_t *rig = xcalloc(1, sizeof *rig);
    maintenance_t *core = maintenance_new(&(maintenance_cfg_t){.member_id = ME}, &rig->metrics);
    rig->test = core_test_new(ACTOR_MAINTENANCE, &maintenance_ops, core);
    rig->test.now_us = SECOND;
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    rig_t *rig = *state;
    core_test_expect_nothing(&rig->test);
    core_test_end(&rig->test);
    buf_deinit(&rig->report);
    quoral__top_response__free_unpacked(rig->top, NULL);
    free(rig);
    return 0;
}

/* A key that ends in '*' is a prefix. */
static void add(rig_t *rig, load_measure_t measure, uint64_t amount, const char *user,
                const char *client, const char *key)
{
    size_t len = strlen(key);
    bool is_prefix = len && key[len - 1] == '*';
    load_source_t source = {slice_str(user), slice_str(client),
                            is_prefix ? LOAD_KEY_PREFIX
                            : len     ? LOAD_ONE_KEY
                                      : LOAD_NO_KEY,
                            slice(key, len - is_prefix)};
    load_report_append(&rig->report, &(load_sample_t){measure, amount, amount < 100, source});
}

static bytes_t *take_report(rig_t *rig)
{
    bytes_t *report = buf_bytes(&rig->report);
    buf_clear(&rig->report);
    return report;
}

static void report_load(rig_t *rig, actor_id_t gateway)
{
    msg_t *msg = msg_new(MSG_LOAD);
    msg->u.load.report = take_report(rig);
    core_test_send(&rig->test, gateway, &msg);
}

static void ask(rig_t *rig, size_t members, uint32_t limit)
{
    msg_t *msg = msg_new(MSG_OVERVIEW_ASK);
    msg->u.overview = (msg_overview_t){
        .items = xcalloc(members, sizeof(overview_item_t)), .count = members, .top_limit = limit};
    msg->u.overview.auth_revision = rig->auth_revision;
    for (size_t i = 0; i < members; i++) {
        msg->u.overview.items[i].member = ME + i;
    }
    core_test_send(&rig->test, ACTOR_GRPC_GATEWAY, &msg);
    core_test_flush(&rig->test);
}

static const Quoral__TopResponse *expect_response(rig_t *rig)
{
    msg_t *msg = core_test_expect(&rig->test, ACTOR_GRPC_GATEWAY, MSG_OVERVIEW);
    const msg_overview_t *response = &msg->u.overview;
    buf_t fields = {0};
    buf_append(&fields, bytes_slice(response->top_head).data, bytes_len(response->top_head));
    buf_append(&fields, bytes_slice(response->top_tail).data, bytes_len(response->top_tail));
    quoral__top_response__free_unpacked(rig->top, NULL);
    rig->top = quoral__top_response__unpack(NULL, fields.len, fields.data);
    assert_non_null(rig->top);
    rig->other = response->items[response->count - 1];
    buf_deinit(&fields);
    msg_free(&msg);
    return rig->top;
}

static const Quoral__TopResponse *own_top(rig_t *rig, uint32_t limit)
{
    if (rig->report.len) {
        report_load(rig, ACTOR_GRPC_GATEWAY);
    }
    ask(rig, 1, limit);
    return expect_response(rig);
}

static void from_peer(rig_t *rig, peer_kind_t kind, peer_overview_t content)
{
    msg_t *msg = msg_new(MSG_PEER);
    msg->u.peer = (msg_peer_t){.member = OTHER, .content = peer_msg_new(kind, 0)};
    msg->u.peer.content->u.overview = content;
    core_test_send(&rig->test, ACTOR_PEER, &msg);
    core_test_flush(&rig->test);
}

static void ask_both(rig_t *rig)
{
    ask(rig, 2, 10);
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    assert_int_equal(msg->u.peer.content->kind, PEER_OVERVIEW_ASK);
    assert_true(msg->u.peer.content->u.overview.is_load);
    msg_free(&msg);
    core_test_expect_nothing(&rig->test);
}

static bool is(ProtobufCBinaryData bytes, const char *text)
{
    return slice_equal(slice(bytes.data, bytes.len), slice_str(text));
}

static const Quoral__TopEntry *find(Quoral__TopEntry **entries, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (is(entries[i]->name, name)) {
            return entries[i];
        }
    }
    fail_msg("no entry %s", name);
    return NULL;
}
#define FIND(top, table, name) find((top)->table, (top)->n_##table, name)

FIXTURE(setup, teardown)

TEST(the_load_of_both_gateways_counts_for_ten_seconds)
{
    rig_t *rig = *state;
    assert_int_equal(own_top(rig, 10)->total->requests, 0);
    for (uint64_t second = 1; second <= 30; second++) {
        for (unsigned gateway = 0; gateway < GATEWAY_COUNT; gateway++) {
            add(rig, LOAD_REQUESTS, 1, "", "", "");
            report_load(rig, gateway_at(gateway));
        }
        assert_int_equal(own_top(rig, 10)->total->requests, 2 * (second < 10 ? second : 10));
        rig->test.now_us += SECOND;
    }
    rig->test.now_us += 9 * SECOND;
    assert_int_equal(own_top(rig, 10)->total->requests, 0);
    assert_int_equal(rig->top->window_ms, 10000);
}

TEST(the_load_of_all_members_is_added)
{
    rig_t *rig = *state;
    add(rig, LOAD_REQUESTS, 3, "app", "h:1", "k");
    report_load(rig, ACTOR_ZMQ_GATEWAY);
    ask_both(rig);
    add(rig, LOAD_REQUESTS, 4, "app", "h:2", "k");
    from_peer(
        rig, PEER_OVERVIEW,
        (peer_overview_t){
            .is_load = true, .text = take_report(rig), .supports_load = true, .auth_revision = 0});
    const Quoral__TopResponse *top = expect_response(rig);
    assert_int_equal(FIND(top, users, "app")->load->requests, 7);
    assert_int_equal(FIND(top, hosts, "h")->load->requests, 7);
    assert_int_equal(FIND(top, keys, "k")->load->requests, 7);
    assert_int_equal(FIND(top, clients, "h:2")->load->requests, 4);
    assert_int_equal(own_top(rig, 10)->total->requests, 3);
}

TEST(idle_and_silent_members_are_told_apart)
{
    rig_t *rig = *state;
    ask_both(rig);
    from_peer(rig, PEER_OVERVIEW, (peer_overview_t){.is_load = true, .supports_load = true});
    expect_response(rig);
    assert_true(rig->other.text);

    rig->test.now_us += 2 * SECOND;
    ask_both(rig);
    from_peer(rig, PEER_OVERVIEW,
              (peer_overview_t){.text = bytes_new("x", 1), .supports_load = true});
    core_test_expect_nothing(&rig->test); /* that was the reply to an overview */
    rig->test.now_us += 2 * SECOND;
    core_test_flush(&rig->test);
    expect_response(rig);
    assert_true(!rig->other.text);
}

TEST(a_member_that_has_missed_a_change_of_users_shows_no_load_of_the_others)
{
    rig_t *rig = *state;
    ask_both(rig);
    add(rig, LOAD_REQUESTS, 4, "app", "h:2", "secret");
    from_peer(
        rig, PEER_OVERVIEW,
        (peer_overview_t){
            .is_load = true, .text = take_report(rig), .supports_load = true, .auth_revision = 7});
    assert_int_equal(expect_response(rig)->n_keys, 0);
    for (rig->auth_revision = 6; rig->auth_revision <= 8; rig->auth_revision++) {
        ask(rig, 2, 10);
        assert_int_equal(expect_response(rig)->n_keys, rig->auth_revision >= 7);
        assert_int_equal(rig->other.is_withheld, rig->auth_revision < 7);
    }
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

TEST(a_report_carries_the_auth_revision_while_authentication_is_enabled)
{
    rig_t *rig = *state;
    kv_t *kv = kv_memory_new();
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    assert_int_equal(mvcc_new(&mvcc, kv, &error), 0);
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_new(kv, close_store);
    core_test_send(&rig->test, ACTOR_APPLIER, &msg);
    for (uint64_t is_enabled = 0; is_enabled <= 1; is_enabled++) {
        mvcc_entry_begin(mvcc, 1 + is_enabled, 1, 0);
        assert_int_equal(mvcc_auth_set_state(mvcc, &(auth_state_t){is_enabled, 7}), 0);
        mvcc_entry_end(mvcc);
        assert_int_equal(mvcc_commit(mvcc), 0);
        from_peer(rig, PEER_OVERVIEW_ASK, (peer_overview_t){.is_load = true});
        msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
        assert_int_equal(msg->u.peer.content->u.overview.auth_revision, 7 * is_enabled);
        msg_free(&msg);
    }
    mvcc_destroy(&mvcc);
}

TEST(another_member_gets_a_report_that_protobuf_can_read)
{
    rig_t *rig = *state;
    add(rig, LOAD_TIME_US, 300, "app", "h:1", "/a/*");
    report_load(rig, ACTOR_GRPC_GATEWAY);
    from_peer(rig, PEER_OVERVIEW_ASK, (peer_overview_t){.is_load = true});
    msg_t *msg = core_test_expect(&rig->test, ACTOR_PEER, MSG_PEER);
    const peer_overview_t *reply = &msg->u.peer.content->u.overview;
    assert_true(reply->is_load && reply->supports_load);
    Quoral__LoadReport *report =
        quoral__load_report__unpack(NULL, bytes_len(reply->text), bytes_slice(reply->text).data);
    assert_int_equal(report->n_samples, 1);
    const Quoral__LoadSample *sample = report->samples[0];
    assert_true(sample->measure == 3 && sample->amount == 300 && sample->scope == 2);
    assert_true(is(sample->user, "app") && is(sample->client, "h:1") && is(sample->key, "/a/"));
    quoral__load_report__free_unpacked(report, NULL);
    msg_free(&msg);
}

TEST(a_table_has_the_leaders_of_each_measure)
{
    rig_t *rig = *state;
    add(rig, LOAD_REQUESTS, 90, "many", "", "");
    add(rig, LOAD_REQUESTS, 50, "second", "", "");
    add(rig, LOAD_REQUESTS, 1, "slow", "", "");
    add(rig, LOAD_TIME_US, 5000, "slow", "", "");
    add(rig, LOAD_WATCH_EVENTS, 1, "watcher", "", "");
    const Quoral__TopResponse *top = own_top(rig, 1);
    assert_int_equal(top->n_users, 3);
    assert_true(is(top->users[0]->name, "slow") && top->users[0]->load->requests == 1);
    assert_non_null(FIND(top, users, "many"));
    assert_non_null(FIND(top, users, "watcher"));
    assert_int_equal(top->n_hosts + top->n_clients + top->n_prefixes + top->n_keys, 0);
    assert_int_equal(own_top(rig, 2)->n_users, 4);
}

TEST(a_client_that_reconnects_for_each_request_shows_in_its_host)
{
    rig_t *rig = *state;
    for (int port = 0; port < 500; port++) {
        char client[32];
        snprintf(client, sizeof client, "[::1]:%d", port);
        add(rig, LOAD_REQUESTS, 1, "app", client, "/config/x");
    }
    add(rig, LOAD_REQUESTS, 20, "other", "10.0.0.1:5", "/own/x");
    add(rig, LOAD_REQUESTS, 10, "other", "fe80::1#7", "/own/x");
    const Quoral__TopResponse *top = own_top(rig, 10);
    const Quoral__TopEntry *host = FIND(top, hosts, "::1");
    assert_int_equal(host->load->requests, 500);
    assert_string_equal(host->user, "app");
    assert_string_equal(host->client, "");
    assert_true(is(host->prefix, "/config/"));
    assert_int_equal(FIND(top, hosts, "fe80::1")->load->requests, 10);
    assert_string_equal(FIND(top, prefixes, "/own/")->client, "10.0.0.1:5");
    assert_int_equal(top->n_clients, 10);
}

TEST(each_measure_of_a_shared_host_names_its_own_cause)
{
    rig_t *rig = *state;
    add(rig, LOAD_REQUESTS, 60, "web", "h:1", "/web/x");
    add(rig, LOAD_TIME_US, 3, "web", "h:1", "/web/x");
    add(rig, LOAD_REQUESTS, 4, "batch", "h:2", "/jobs/*");
    add(rig, LOAD_TIME_US, 97, "batch", "h:2", "/jobs/*");
    add(rig, LOAD_READ_BYTES, 5000, "batch", "h:2", "/jobs/*");
    const Quoral__TopResponse *top = own_top(rig, 10);
    const Quoral__TopEntry *host = FIND(top, hosts, "h");
    assert_string_equal(host->user, "batch");
    assert_string_equal(host->client, "h:2");
    assert_true(is(host->prefix, "/jobs/"));
    assert_int_equal(host->n_causes, 1);
    assert_string_equal(host->causes[0]->measure, "requests");
    assert_string_equal(host->causes[0]->user, "web");
    assert_string_equal(host->causes[0]->client, "h:1");
    assert_true(is(host->causes[0]->prefix, "/web/"));
    assert_true(top->resolution->read_bytes == 5000 && top->resolution->time_us == 0);
}

TEST(prefixes_are_as_deep_as_their_load_is_concentrated)
{
    rig_t *rig = *state;
    for (int i = 0; i < 100; i++) {
        char key[64];
        snprintf(key, sizeof key, "/jobs/%d/state", i);
        add(rig, LOAD_REQUESTS, 1, "", "", key);
        snprintf(key, sizeof key, "/registry/pods/%s/%d", i < 98 ? "busy" : "calm", i);
        add(rig, LOAD_REQUESTS, 1, "", "", key);
        snprintf(key, sizeof key, "flat%d", i);
        add(rig, LOAD_REQUESTS, 1, "", "", key);
    }
    add(rig, LOAD_TIME_US, 5000, "", "", "/jobs/old-*");
    add(rig, LOAD_READ_BYTES, 5000, "", "", "*");
    const Quoral__TopResponse *top = own_top(rig, 10);
    assert_int_equal(top->n_prefixes, 6);
    assert_int_equal(FIND(top, prefixes, "/jobs/")->load->requests, 100);
    assert_int_equal(FIND(top, prefixes, "/registry/pods/busy/")->load->requests, 98);
    assert_int_equal(FIND(top, prefixes, "/registry/pods/")->load->requests, 2);
    assert_int_equal(FIND(top, prefixes, "flat")->load->requests, 100);
    assert_int_equal(FIND(top, prefixes, "/jobs/old-")->load->time_us, 5000);
    assert_int_equal(FIND(top, prefixes, "")->load->read_bytes, 5000);
}

TEST(a_key_that_was_sampled_by_chance_is_not_hot)
{
    rig_t *rig = *state;
    for (int i = 0; i < 10; i++) {
        add(rig, LOAD_REQUESTS, 1000, "", "", i < 2 ? "lucky" : "hot");
    }
    const Quoral__TopResponse *top = own_top(rig, 10);
    assert_int_equal(top->n_keys, 1);
    assert_true(is(top->keys[0]->name, "hot"));
}

TEST(long_names_are_truncated_between_characters)
{
    rig_t *rig = *state;
    char key[LOAD_KEY_BYTES + 2] = {0};
    char user[LOAD_NAME_BYTES + 2] = {0};
    memset(key, 'k', LOAD_KEY_BYTES + 1);
    memset(user, 'u', LOAD_NAME_BYTES - 1);
    memcpy(user + LOAD_NAME_BYTES - 1, "\xc3\xa4", 3);
    add(rig, LOAD_REQUESTS, 1, user, "", key);
    const Quoral__TopResponse *top = own_top(rig, 10);
    assert_true(top->keys[0]->is_truncated && top->keys[0]->name.len == LOAD_KEY_BYTES);
    assert_true(top->users[0]->is_truncated && top->users[0]->name.len == LOAD_NAME_BYTES - 1);
    assert_int_equal(strlen(top->keys[0]->user), LOAD_NAME_BYTES - 1);
}

static uint64_t sum_requests(Quoral__TopEntry **entries, size_t count)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < count; i++) {
        sum += entries[i]->load->requests;
    }
    return sum;
}

TEST(each_sample_is_in_exactly_one_entry_of_each_table)
{
    rig_t *rig = *state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        prng_t prng = {seed};
        for (uint64_t n = 1 + prng_below(&prng, TOP_LIMIT_MAX); n > 0; n--) {
            char names[3][16] = {{0}};
            for (size_t i = 0; i < 3; i++) {
                for (uint64_t len = 1 + prng_below(&prng, 14); len-- > 0;) {
                    names[i][len] = "a1//:[]#"[prng_below(&prng, 8)];
                }
            }
            names[1][0] = 'h';
            add(rig, LOAD_REQUESTS, 1 + prng_below(&prng, 99), names[0], names[1], names[2]);
        }
        const Quoral__TopResponse *top = own_top(rig, TOP_LIMIT_MAX);
        assert_int_equal(sum_requests(top->users, top->n_users), top->total->requests);
        assert_int_equal(sum_requests(top->hosts, top->n_hosts), top->total->requests);
        assert_int_equal(sum_requests(top->clients, top->n_clients), top->total->requests);
        assert_int_equal(sum_requests(top->prefixes, top->n_prefixes), top->total->requests);
        assert_int_equal(sum_requests(top->keys, top->n_keys), top->total->requests);
        rig->test.now_us += 10 * SECOND;
    }
}
