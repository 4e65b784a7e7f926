/* cli against several endpoints: scripted servers answer on unix sockets, whenever the client
 * polls, and whole command lines are run against them. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "tests/support/h2_server.h"
#include "tests/support/test.h"
#include "tests/unit/virtual_clock.h"

enum { SERVERS_MAX = 3, CONNECTIONS_MAX = 16, RULES_MAX = 5, BYTES_MAX = 256 };

static const char unimplemented[] = "12";
static const char unavailable[] = "14";
static const char failed_precondition[] = "9";

/* How a server answers calls of one method. */
typedef struct {
    const char *path;   /* its end: "/MemberList" */
    const char *status; /* of the trailers; NULL: OK, with the answer */
    const char *message;
    uint32_t reset; /* not 0: a reset instead */
    uint8_t answer[BYTES_MAX];
    size_t answer_size;
    size_t calls_max; /* not 0: later rules apply once the server has had this many calls */
} rule_t;

typedef struct {
    int fd;
    h2_server_t *h2;
    size_t answered;
} connection_t;

typedef struct {
    char path[64];
    int listener;
    rule_t rules[RULES_MAX];
    size_t rules_n;
    connection_t connections[CONNECTIONS_MAX];
    size_t n;
    size_t calls;
    size_t behind_s; /* first it turns away this many calls, each after a second */
} server_t;

static server_t servers[SERVERS_MAX];
static size_t servers_n;

/* ---- the servers ---- */

static server_t *add_server(void)
{
    server_t *self = &servers[servers_n];
    *self = (server_t){.listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
    snprintf(self->path, sizeof self->path, "/tmp/quoral-cli-%d-%zu", (int)getpid(), servers_n);
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", self->path);
    unlink(self->path);
    assert_int_equal(bind(self->listener, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(self->listener, 8), 0);
    servers_n++;
    return self;
}

static rule_t *add_rule(server_t *self, const char *path)
{
    assert_true(self->rules_n < RULES_MAX);
    rule_t *rule = &self->rules[self->rules_n++];
    *rule = (rule_t){.path = path};
    return rule;
}

static void answers(server_t *self, const char *path, const ProtobufCMessage *message)
{
    rule_t *rule = add_rule(self, path);
    rule->answer_size = protobuf_c_message_get_packed_size(message);
    assert_true(rule->answer_size <= BYTES_MAX);
    protobuf_c_message_pack(message, rule->answer);
}

static void refuses(server_t *self, const char *path, const char *status, const char *message)
{
    rule_t *rule = add_rule(self, path);
    rule->status = status;
    rule->message = message;
}

static bool ends_with(const char *text, const char *end)
{
    size_t size = strlen(text);
    return size >= strlen(end) && strcmp(text + size - strlen(end), end) == 0;
}

/* A call without a rule is not answered. */
static void answer(server_t *self, h2_server_t *h2, h2_server_stream_t *stream)
{
    for (size_t i = 0; i < self->rules_n; i++) {
        const rule_t *rule = &self->rules[i];
        if (!ends_with(stream->path, rule->path) ||
            (rule->calls_max && self->calls >= rule->calls_max)) {
            continue;
        }
        self->calls++;
        if (rule->reset != 0) {
            h2_server_reset(h2, stream, rule->reset);
            return;
        }
        h2_server_headers(h2, stream);
        if (self->behind_s > 0) {
            self->behind_s--;
            nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
            h2_server_trailers(h2, stream, unavailable, "there is no connection available");
            return;
        }
        if (rule->status == NULL) {
            grpc_frame_append(&stream->out, rule->answer, rule->answer_size);
        }
        h2_server_trailers(h2, stream, rule->status != NULL ? rule->status : "0",
                           rule->status != NULL ? rule->message : "");
        return;
    }
    /* After a failure it is asked for its leader, which is no repetition. */
    if (ends_with(stream->path, "/Status")) {
        h2_server_headers(h2, stream);
        h2_server_trailers(h2, stream, unimplemented, "");
    }
}

static void serve(server_t *self, connection_t *connection)
{
    uint8_t data[4096];
    ssize_t n = 0;
    while ((n = read(connection->fd, data, sizeof data)) > 0) {
        h2_server_feed(connection->h2, data, (size_t)n);
    }
    if (n == 0) {
        close(connection->fd);
        connection->fd = -1;
        return;
    }
    while (connection->answered < connection->h2->streams_n &&
           connection->h2->streams[connection->answered].in_ended) {
        answer(self, connection->h2, &connection->h2->streams[connection->answered++]);
    }
    byte_queue_t out = {0};
    h2_server_output(connection->h2, &out);
    if (byte_queue_len(&out) > 0) {
        (void)!send(connection->fd, byte_queue_slice(&out).data, byte_queue_len(&out),
                    MSG_NOSIGNAL);
    }
    byte_queue_deinit(&out);
}

static void serve_all(void)
{
    for (size_t i = 0; i < servers_n; i++) {
        int fd = -1;
        while (servers[i].n < CONNECTIONS_MAX &&
               (fd = accept4(servers[i].listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
            servers[i].connections[servers[i].n++] =
                (connection_t){.fd = fd, .h2 = h2_server_new()};
        }
        for (size_t k = 0; k < servers[i].n; k++) {
            if (servers[i].connections[k].fd >= 0) {
                serve(&servers[i], &servers[i].connections[k]);
            }
        }
    }
}

static void start_servers(void)
{
    virtual_clock_start(serve_all);
}

static void stop_servers(void)
{
    virtual_clock_stop();
    for (size_t i = 0; i < servers_n; i++) {
        for (size_t k = 0; k < servers[i].n; k++) {
            if (servers[i].connections[k].fd >= 0) {
                close(servers[i].connections[k].fd);
            }
            h2_server_destroy(&servers[i].connections[k].h2);
        }
        close(servers[i].listener);
        unlink(servers[i].path);
    }
    servers_n = 0;
}

/* ---- the client ---- */

typedef struct {
    int code;
    char *out;
    char *err;
} result_t;

/* Runs `quoralctl --endpoints=all of them line`. `variable` and `in` may be NULL. */
static result_t run_with(const char *line, char *variable, FILE *in)
{
    result_t result = {0};
    size_t size = 0;
    char *env[] = {variable, NULL};
    strings_t words = {0};
    char *copy = strdup(line);
    char *endpoints = xstrdup("--endpoints=");
    for (size_t i = 0; i < servers_n; i++) {
        char *longer = xasprintf("%s%sunix://%s", endpoints, i > 0 ? "," : "", servers[i].path);
        free(endpoints);
        endpoints = longer;
    }
    strings_add(&words, "quoralctl");
    strings_add(&words, endpoints);
    for (char *word = strtok(copy, " "); word != NULL; word = strtok(NULL, " ")) {
        strings_add(&words, word);
    }
    FILE *out = open_memstream(&result.out, &size);
    FILE *err = open_memstream(&result.err, &size);
    result.code = cli_run(words.items, words.n, env, in, out, err);
    fclose(out);
    fclose(err);
    strings_deinit(&words);
    free(endpoints);
    free(copy);
    return result;
}

static result_t run(const char *line)
{
    return run_with(line, NULL, NULL);
}

static void expect(const char *line, int code, const char *out, const char *err)
{
    result_t result = run(line);
    assert_string_equal(result.err, err);
    assert_string_equal(result.out, out);
    assert_int_equal(result.code, code);
    free(result.out);
    free(result.err);
}

static size_t calls(size_t server)
{
    return servers[server].calls;
}

/* Members have the ids 1, 2, … as the servers' places. */
static void knows_leader(server_t *self, uint64_t leader)
{
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__StatusResponse status;
    etcdserverpb__status_response__init(&status);
    header.member_id = (uint64_t)(self - servers) + 1;
    status.header = &header;
    status.leader = leader;
    answers(self, "/Status", &status.base);
}

/* ---- tests ---- */

TEST(reads_go_to_the_next_endpoint_when_one_cannot)
{
    Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    for (size_t i = 0; i < 2; i++) {
        refuses(add_server(), "/Range", unavailable, "etcdserver: leader changed");
    }
    answers(add_server(), "/Range", &range.base);
    start_servers();
    for (int i = 0; i < 5; i++) {
        expect("get k", 0, "", "");
    }
    assert_int_equal(calls(2), 5);
    stop_servers();
}

/* Their IDs count from 1. */
static void lists_members(server_t *self)
{
    enum { COUNT = 7 };
    static char names[COUNT][8] = {"3", "two", "three", "db1", "twin", "twin", ""};
    Etcdserverpb__Member members[COUNT];
    Etcdserverpb__Member *items[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        etcdserverpb__member__init(&members[i]);
        members[i].id = i + 1;
        members[i].name = names[i];
        items[i] = &members[i];
    }
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    list.members = items;
    list.n_members = COUNT;
    answers(self, "/MemberList", &list.base);
}

TEST(writes_are_not_repeated)
{
    for (size_t i = 0; i < 2; i++) {
        server_t *server = add_server();
        refuses(server, "/Put", unavailable, "etcdserver: request timed out");
        lists_members(server);
        refuses(server, "/MemberRemove", unavailable, "etcdserver: unhealthy cluster");
    }
    start_servers();
    expect("put k v", 1, "", "Error: etcdserver: request timed out\n");
    assert_int_equal(calls(0) + calls(1), 1);
    expect("member remove 1", 1, "",
           "Warning: the members must have disk space, and have been connected for 5 seconds; retry shortly, or run "
           "\"endpoint overview\"\nError: etcdserver: unhealthy cluster\n");
    assert_int_equal(calls(0) + calls(1), 3); /* with the list of members */
    stop_servers();
}

TEST(what_a_server_has_not_begun_is_repeated)
{
    Etcdserverpb__PutResponse put = ETCDSERVERPB__PUT_RESPONSE__INIT;
    add_rule(add_server(), "/Put")->reset = NGHTTP2_REFUSED_STREAM;
    answers(add_server(), "/Put", &put.base);
    start_servers();
    for (int i = 0; i < 4; i++) {
        expect("put k v", 0, "OK\n", "");
    }
    assert_int_equal(calls(1), 4);
    stop_servers();
}

TEST(a_command_without_a_deadline_gives_up_only_on_what_a_full_member_withholds)
{
    Etcdserverpb__LeaseTimeToLiveResponse lease = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    Etcdserverpb__LeaseLeasesResponse list = ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    server_t *server = add_server();
    answers(server, "/LeaseTimeToLive", &lease.base);
    answers(server, "/LeaseLeases", &list.base);
    start_servers();
    static const char *const lines[] = {"lease timetolive 1", "lease timetolive 1 --keys",
                                        "lease list"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        server->behind_s = 30;
        result_t result = run(lines[i]);
        assert_int_equal(result.code, i == 0 ? EXIT_DONE : EXIT_BAD_CONNECTION);
        free(result.out);
        free(result.err);
    }
    stop_servers();
}

TEST(only_a_timeout_on_the_command_line_limits_a_txn_and_none_limits_a_lease_query)
{
    static char variable[] = "ETCDCTL_COMMAND_TIMEOUT=3s";
    static const struct {
        const char *line;
        char *variable;
        int code;
    } cases[] = {
        {"txn", NULL, EXIT_DONE},
        {"txn", variable, EXIT_DONE},
        {"txn --command-timeout=0", NULL, EXIT_DONE},
        {"txn --command-timeout=3s", NULL, EXIT_ERROR},
        {"txn -i --command-timeout=3s", NULL, EXIT_ERROR},
        {"lease timetolive 1 --command-timeout=3s", NULL, EXIT_DONE},
        {"lease list --command-timeout=3s", NULL, EXIT_DONE},
    };
    Etcdserverpb__TxnResponse empty = ETCDSERVERPB__TXN_RESPONSE__INIT;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        server_t *server = add_server();
        answers(server, "/Txn", &empty.base);
        answers(server, "/LeaseTimeToLive", &empty.base);
        answers(server, "/LeaseLeases", &empty.base);
        server->behind_s = 7;
        start_servers();
        char input[] = "\nget a\n\n\n";
        FILE *in = fmemopen(input, strlen(input), "r");
        result_t result = run_with(cases[i].line, cases[i].variable, in);
        assert_int_equal(result.code, cases[i].code);
        fclose(in);
        free(result.out);
        free(result.err);
        stop_servers();
    }
}

/* The first of the voters is healthy, and the others have never served. */
static void expect_health(size_t voters, const char *overview_status, const char *line, int code, const char *err)
{
    server_t *server = add_server();
    char *url = xasprintf("unix://%s", server->path);
    Etcdserverpb__Member started = ETCDSERVERPB__MEMBER__INIT;
    Etcdserverpb__Member unstarted = ETCDSERVERPB__MEMBER__INIT;
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    answers(server, "/Range", &list.base);
    answers(server, "/Alarm", &list.base);
    started.n_clienturls = 1;
    started.clienturls = &url;
    list.n_members = voters;
    list.members = (Etcdserverpb__Member *[]){&started, &unstarted};
    answers(server, "/MemberList", &list.base);
    refuses(server, "/Overview", overview_status, "");
    start_servers();
    result_t result = run(line);
    assert_int_equal(result.code, code);
    assert_true(*err ? strstr(result.err, err) != NULL : !*result.err);
    free(result.out);
    free(result.err);
    free(url);
    stop_servers();
}

TEST(a_check_of_the_cluster_fails_unless_each_voter_was_checked)
{
    expect_health(1, unimplemented, "endpoint health --all-voters", 0, "");
    expect_health(1, unimplemented, "endpoint health --cluster", 0, "");
    expect_health(2, unimplemented, "endpoint health --cluster", 1, "Error: voters are missing");
    expect_health(2, unimplemented, "endpoint health --cluster --all-voters=false", 0,
                  "Warning: only 1 of 2 voters");
    expect_health(2, unimplemented, "endpoint health --all-voters", 1, "Error: voters are missing");
    expect_health(1, unavailable, "endpoint health --cluster", 1, "did not report");
    expect_health(1, unavailable, "endpoint health --all-voters", 1, "did not report");
}

TEST(a_check_of_the_cluster_waits_for_a_voter_that_is_starting)
{
    server_t *server = add_server();
    char *url = xasprintf("unix://%s", server->path);
    Etcdserverpb__Member member = ETCDSERVERPB__MEMBER__INIT;
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    answers(server, "/Range", &list.base);
    answers(server, "/Alarm", &list.base);
    refuses(server, "/Overview", unimplemented, "");
    list.n_members = 1;
    list.members = (Etcdserverpb__Member *[]){&member};
    answers(server, "/MemberList", &list.base);
    server->rules[server->rules_n - 1].calls_max = 3;
    member.n_clienturls = 1;
    member.clienturls = &url;
    answers(server, "/MemberList", &list.base);
    start_servers();
    result_t result = run("endpoint health --cluster");
    assert_int_equal(result.code, 0);
    assert_non_null(strstr(result.out, "is healthy"));
    assert_string_equal(result.err, "");
    free(result.out);
    free(result.err);
    free(url);
    stop_servers();
}

TEST(voters_answer_for_learners)
{
    static const char text[] = "etcdserver: rpc not supported for learner";
    Etcdserverpb__PutResponse put = ETCDSERVERPB__PUT_RESPONSE__INIT;
    server_t *learner = add_server();
    refuses(learner, "/Put", failed_precondition, text);
    start_servers();
    expect("put k v", 1, "", "Error: etcdserver: rpc not supported for learner\n");
    assert_int_equal(calls(0), 1);
    stop_servers();
    refuses(add_server(), "/Put", failed_precondition, text);
    answers(add_server(), "/Put", &put.base);
    start_servers();
    for (int i = 0; i < 4; i++) {
        expect("put k v", 0, "OK\n", "");
    }
    assert_int_equal(calls(1), 4);
    stop_servers();
}

/* A member without a leader keeps what needs one: it has no rule for it here, so it does not answer. */
TEST(what_needs_a_leader_goes_where_one_is_known)
{
    Etcdserverpb__PutResponse put = ETCDSERVERPB__PUT_RESPONSE__INIT;
    Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    server_t *alone = add_server();
    knows_leader(alone, 0);
    answers(alone, "/MemberList", &list.base);
    server_t *member = add_server();
    knows_leader(member, 2);
    answers(member, "/Put", &put.base);
    answers(member, "/MemberList", &list.base);
    answers(member, "/Range", &range.base);
    start_servers();
    for (int i = 0; i < 4; i++) {
        expect("put k v", 0, "OK\n", "");
        expect("get k", 0, "", "");
    }
    /* A call that needs no leader goes to any member, after one Status call shows that it is not joining. */
    size_t before = calls(0) + calls(1);
    expect("member list --consistency=s", 0, "", "");
    assert_int_equal(calls(0) + calls(1), before + 2);
    stop_servers();
}

TEST(without_any_leader_one_is_waited_for)
{
    for (size_t i = 0; i < 2; i++) {
        knows_leader(add_server(), 0);
    }
    start_servers();
    char *err = xasprintf(
        "Warning: unix://%s: has no leader; it cannot reach a majority of the members, or an election is in "
        "progress\nWarning: unix://%s: has no leader; it cannot reach a majority of the members, or an election is "
        "in progress\nError: context deadline exceeded\n",
        servers[0].path, servers[1].path);
    expect("put k v --command-timeout=1s", 1, "", err);
    free(err);
    stop_servers();
}

TEST(the_leader_is_looked_for)
{
    Etcdserverpb__MoveLeaderResponse moved = ETCDSERVERPB__MOVE_LEADER_RESPONSE__INIT;
    knows_leader(add_server(), 2);
    server_t *leader = add_server();
    knows_leader(leader, 2);
    answers(leader, "/MoveLeader", &moved.base);
    lists_members(leader);
    knows_leader(add_server(), 2);
    start_servers();
    expect("move-leader 3", 0, "Leadership transferred from 2 to 3\n", "");
    assert_int_equal(calls(0), 1);
    assert_int_equal(calls(1), 3);
    assert_int_equal(calls(2), 0); /* not asked once the leader is found */
    expect("move-leader 3 -w json", 0, "{}\n", "");
    expect("move-leader 3 -w table", 4, "",
           "Warning: --write-out for this command must be one of json, protobuf, simple\nError: table not "
           "supported as output format\n");
    stop_servers();
}

TEST(a_member_is_found_by_its_name_unless_that_is_an_id)
{
    Etcdserverpb__MoveLeaderResponse moved = ETCDSERVERPB__MOVE_LEADER_RESPONSE__INIT;
    server_t *leader = add_server();
    knows_leader(leader, 1);
    lists_members(leader);
    answers(leader, "/MoveLeader", &moved.base);
    start_servers();
    expect("move-leader two", 0, "Leadership transferred from 1 to 2\n", "");
    expect("move-leader db1", 0, "Leadership transferred from 1 to 4\n", "");
    expect("move-leader 3", 0, "Leadership transferred from 1 to 3\n", "");
    expect("member remove twin", 128, "",
           "Error: 2 members have this name; use an ID from \"member list\"\n");
    expect("move-leader tw", 128, "",
           "Warning: \"tw\" is not the name of a member; see \"member list\"\n"
           "Error: strconv.ParseUint: parsing \"tw\": invalid syntax\n");
    stop_servers();
}

TEST(without_the_leader_there_is_nobody_to_ask)
{
    knows_leader(add_server(), 7);
    knows_leader(add_server(), 7);
    start_servers();
    char *error = xasprintf("Error: no leader endpoint given at [unix://%s unix://%s]\n",
                            servers[0].path, servers[1].path);
    expect("move-leader 3", 128, "", error);
    free(error);
    stop_servers();
}

TEST(every_endpoint_gives_its_hash)
{
    Etcdserverpb__HashKVResponse hash = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    hash.hash = 17;
    hash.hash_revision = 5;
    answers(add_server(), "/HashKV", &hash.base);
    refuses(add_server(), "/HashKV", "11",
            "etcdserver: mvcc: required revision has been compacted");
    hash.hash = 18;
    answers(add_server(), "/HashKV", &hash.base);
    start_servers();
    char *out = xasprintf("unix://%s, 17, 5\nunix://%s, 18, 5\n", servers[0].path, servers[2].path);
    char *err =
        xasprintf("Failed to get the hash of endpoint unix://%s (etcdserver: mvcc: required "
                  "revision has been compacted)\n"
                  "Error: etcdserver: mvcc: required revision has been compacted\n",
                  servers[1].path);
    expect("endpoint hashkv --rev=5", 1, out, err);
    free(out);
    free(err);
    stop_servers();
}

TEST(a_member_is_added_with_its_environment)
{
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__MemberAddResponse added = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    Etcdserverpb__Member one = ETCDSERVERPB__MEMBER__INIT;
    Etcdserverpb__Member two = ETCDSERVERPB__MEMBER__INIT;
    char name[] = "o\"ne";
    char urls[][11] = {"http://a:1", "http://b:2", "http://c:3"};
    char *one_urls[] = {urls[0], urls[1]};
    char *two_urls[] = {urls[2]};
    header.cluster_id = 0xc;
    one.id = 1;
    one.name = name;
    one.peerurls = one_urls;
    one.n_peerurls = 2;
    two.id = 2;
    two.peerurls = two_urls;
    two.n_peerurls = 1;
    Etcdserverpb__Member *members[] = {&two, &one};
    added.header = &header;
    added.member = &two;
    added.members = members;
    added.n_members = 2;
    answers(add_server(), "/MemberAdd", &added.base);
    start_servers();
    expect("member add t\"wo --peer-urls=http://c:3", 0,
           "Member                2 added to cluster                c\n\n"
           "ETCD_NAME=\"t\\\"wo\"\n"
           "ETCD_INITIAL_CLUSTER=\"t\\\"wo=http://c:3,o\\\"ne=http://a:1,o\\\"ne=http://b:2\"\n"
           "ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://c:3\"\n"
           "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
           "");
    expect("member add two --peer-urls=http://c:3 -w fields", 4, "",
           "Warning: --write-out for this command must be one of json, protobuf, simple\nError: fields not "
           "supported as output format\n");
    assert_int_equal(calls(0), 2);
    stop_servers();
}
