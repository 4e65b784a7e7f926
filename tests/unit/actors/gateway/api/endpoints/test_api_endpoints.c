/* Native/Endpoints, and the publication of the ZeroMQ port from which it is served. */
#include <etcd/raft_internal.pb-c.h>
#include <membership.pb-c.h>
#include <native.pb-c.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { SECOND_US = 1000000, MEMBERS_MAX = 8 };

typedef struct {
    uint64_t id;
    char *name;
    char *urls[2];
    uint32_t port;
    bool is_learner, is_managed;
} test_member_t;

#define ME(native_port)                                                                            \
    {                                                                                              \
        RIG_MEMBER_ID, "m1", {"http://127.0.0.1:2379"}, .port = (native_port)                      \
    }

static void commit(api_rig_t *rig)
{
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_applied(rig);
    api_rig_turn(rig);
}

static void apply_members(api_rig_t *rig, uint32_t voters, test_member_t *list, size_t count)
{
    Quoral__ConfigurationMember members[MEMBERS_MAX];
    Quoral__ConfigurationMember *pointers[MEMBERS_MAX];
    for (size_t i = 0; i < count; i++) {
        pointers[i] = &members[i];
        quoral__configuration_member__init(pointers[i]);
        members[i].id = list[i].id;
        members[i].name = list[i].name;
        members[i].client_urls = list[i].urls;
        members[i].n_client_urls = list[i].urls[1] ? 2 : 1;
        members[i].native_port = list[i].port;
        members[i].learner = list[i].is_learner;
        members[i].is_managed = list[i].is_managed;
    }
    Quoral__Configuration configuration = QUORAL__CONFIGURATION__INIT;
    configuration.members = pointers;
    configuration.n_members = count;
    configuration.voters = voters;
    uint8_t packed[1024];
    size_t len = quoral__configuration__pack(&configuration, packed);
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    assert_int_equal(mvcc_meta_put(rig->mvcc, MVCC_META_MEMBERS, slice(packed, len)), 0);
    rig->members_index = rig->index;
    commit(rig);
}

static uint64_t open_stream(api_rig_t *rig)
{
    Quoral__EndpointsRequest request = QUORAL__ENDPOINTS_REQUEST__INIT;
    return api_rig_unary(rig, METHOD_NATIVE_ENDPOINTS, &request);
}

/* `expected` has "NAME=URL " for each member, with "?" before an inactive one. */
static void expect_list(api_rig_t *rig, uint64_t call, const char *expected)
{
    Quoral__EndpointsResponse *response =
        api_rig_next(rig, call, &quoral__endpoints_response__descriptor);
    char text[512] = "";
    for (size_t i = 0; i < response->n_endpoints; i++) {
        const Quoral__MemberEndpoint *member = response->endpoints[i];
        snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s=%s ",
                 member->is_active ? "" : "?", member->name, member->url);
    }
    assert_string_equal(text, expected);
    api_rig_free_message(response);
    api_rig_expect_open(rig, call);
}

static void wait_a_second(api_rig_t *rig)
{
    rig->core.now_us += SECOND_US;
    api_rig_turn(rig);
}

static int setup(void **state)
{
    api_rig_t *rig = api_rig_new_ready();
    api_set_native_port(rig->api, 2381);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

FIXTURE(setup, teardown)

TEST(the_port_is_published_only_once_the_cluster_uses_join)
{
    api_rig_t *rig = *state;
    test_member_t members[] = {ME(0)};
    apply_members(rig, 0, members, 1);
    core_test_expect_nothing(&rig->core);
    expect_list(rig, open_stream(rig), "");

    apply_members(rig, 1, members, 1);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    Etcdserverpb__InternalRaftRequest *entry =
        etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
    assert_int_equal(entry->cluster_member_attr_set->member_attributes->native_port, 2381);
    assert_true(api_status(rig->api).serving);
    api_rig_free_message(entry);
    msg_free(&msg);
}

/* A joining member first publishes itself before its store shows that the cluster uses --join. */
TEST(the_port_is_published_without_delay_after_the_client_urls)
{
    api_rig_t *rig = api_rig_new(&(rig_options_t){.unpublished = true});
    api_set_native_port(rig->api, 2381);
    api_rig_role(rig, ROLE_FOLLOWER, 2);
    api_rig_restored(rig);
    api_rig_turn(rig);
    msg_t *proposal = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_t *result = msg_new(MSG_RESULT);
    result->u.result.count = 1;
    result->u.result.items = xcalloc(1, sizeof(result_t));
    result->u.result.items[0].req_id = proposal->u.propose.items[0].req_id;
    msg_free(&proposal);

    test_member_t members[] = {ME(0)};
    apply_members(rig, 1, members, 1);
    core_test_send(&rig->core, ACTOR_APPLIER, &result);
    api_rig_turn(rig);
    proposal = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    msg_free(&proposal);
    api_rig_free(&rig);
}

TEST(voters_and_replicas_with_a_tcp_port_are_listed)
{
    api_rig_t *rig = *state;
    test_member_t members[] = {
        ME(2381),
        {2, "replica", {"https://[fd00::2]:2379"}, 7, .is_learner = true, .is_managed = true},
        {3, "learner", {"http://c:2379"}, 7, .is_learner = true},
        {4, "no-port", {"http://d:2379"}, .port = 0},
        {5, "two-urls", {"unix:///run/e", "http://e:2379"}, .port = 8},
        {6, "wildcard", {"http://0.0.0.0:2379"}, .port = 7},
        {7, "bad-url", {"g"}, .port = 7}};
    apply_members(rig, 3, members, sizeof members / sizeof *members);
    expect_list(rig, open_stream(rig),
                "?replica=tcp://[fd00::2]:7 ?two-urls=tcp://e:8 m1=tcp://127.0.0.1:2381 ");
    core_test_expect_nothing(&rig->core);
}

TEST(only_changes_are_sent_and_a_slow_client_gets_the_newest)
{
    api_rig_t *rig = *state;
    test_member_t members[] = {ME(2381), {2, "m2", {"http://b:2379"}, .port = 7}};
    apply_members(rig, 1, members, 1);
    uint64_t calls[] = {open_stream(rig), open_stream(rig)};
    for (size_t i = 0; i < 2; i++) {
        expect_list(rig, calls[i], "m1=tcp://127.0.0.1:2381 ");
    }
    api_rig_read(rig, calls[0]);
    wait_a_second(rig);
    api_rig_expect_open(rig, calls[0]);

    apply_members(rig, 1, members, 2);
    assert_true(api_ops.deadline(rig->api) <= rig->core.now_us + SECOND_US);
    wait_a_second(rig);
    expect_list(rig, calls[0], "?m2=tcp://b:7 m1=tcp://127.0.0.1:2381 ");
    api_rig_expect_open(rig, calls[1]);

    msg_t *msg = msg_new(MSG_PEER_STATUS);
    msg->u.peer_status = (msg_peer_status_t){.member = 2, .is_active = true};
    core_test_send(&rig->core, ACTOR_PEER, &msg);
    for (size_t i = 0; i < 2; i++) {
        api_rig_read(rig, calls[i]);
    }
    wait_a_second(rig);
    for (size_t i = 0; i < 2; i++) {
        expect_list(rig, calls[i], "m2=tcp://b:7 m1=tcp://127.0.0.1:2381 ");
        api_call_cancel(rig->api, calls[i]);
    }
    assert_int_equal(api_ops.deadline(rig->api), DEADLINE_NONE);
}

TEST(enabling_authentication_ends_anonymous_streams)
{
    api_rig_t *rig = *state;
    uint64_t anonymous = open_stream(rig);
    uint64_t known = api_rig_begin_as(rig, METHOD_NATIVE_ENDPOINTS, NULL, "worker");
    api_rig_send_bytes(rig, known, "", 0);
    expect_list(rig, known, "");
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
    auth_state_t auth = {.is_enabled = true, .revision = 2};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &auth), 0);
    rig->users_index = rig->index;
    commit(rig);
    assert_true(api_rig_call(rig, anonymous)->finished);
    assert_string_equal(api_rig_call(rig, anonymous)->text, api_error_text(API_USER_EMPTY));
    api_rig_expect_open(rig, known);
}
