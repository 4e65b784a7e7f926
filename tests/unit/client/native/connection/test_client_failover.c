/* Learned endpoints, tested through client_session against scripted servers. tests/python/test_failover.py has the same
 * tests for the Python package. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "client/native/connection/client_failover.h"
#include "client/native/connection/client_session.h"
#include "messages/field_numbers.h"
#include "tests/support/test.h"

enum { SECOND_US = 1000000, CLUSTER = 7, SERVERS = 5 };

typedef enum { REFUSES, SILENT, ACCEPTS, SERVES } behavior_t;

/* Server 0 is the configured endpoint, and the same member as server 1. */
static char *urls[SERVERS] = {"tcp://localhost:1", "tcp://m1:1", "tcp://m2:1", "tcp://m3:1",
                              "tcp://m4:1"};

typedef struct {
    client_session_t *session;
    uint64_t now_us;
    behavior_t behavior[SERVERS];
    uint64_t
        foreign_ids[SERVERS]; /* member IDs in other clusters, a tenth of which is the cluster ID */
    bool has_two_endpoints;  /* the first two servers are configured, instead of only the first */
    bool is_old;             /* WELCOME lacks lists_endpoints */
    bool wants_login;
    bool accepts_recall;
    unsigned recalls;
    uint64_t unsent;   /* the ID of a write that the second RECALL returns */
    uint64_t leader;   /* what Maintenance/Status reports */
    unsigned statuses; /* the number of such calls */
    uint64_t round_trip_us; /* to a server that only accepts connections */
    uint64_t sent;
    uint64_t stream;           /* the ID of the latest Native/Endpoints call */
    unsigned streams;          /* the number of such calls */
    unsigned calls[SERVERS];   /* all calls, by server */
    unsigned dials[SERVERS];   /* HELLOs, by server */
    uint64_t configured_us[8]; /* when server 0 was first dialed */
} rig_t;

static size_t server_of(const rig_t *rig)
{
    size_t server = 0;
    while (strcmp(urls[server], client_session_endpoint(rig->session)) != 0) {
        server++;
    }
    return server;
}

static void say(rig_t *rig, native_command_t command, uint64_t call, uint32_t code, slice_t body)
{
    uint8_t header[NATIVE_HEADER_BYTES];
    native_header_write(
        header, &(native_header_t){
                    .command = command, .call = call, .argument = code, .octets = rig->sent});
    rig->sent += command == NATIVE_REPLY || command == NATIVE_DONE ? native_octets(body.len) : 0;
    slice_t frames[] = {slice(header, sizeof header), body};
    client_session_message(rig->session, client_session_link(rig->session).number, frames,
                           command == NATIVE_PONG ? 1 : 2, rig->now_us);
}

static void greet(rig_t *rig, size_t server, uint64_t hello)
{
    if (server == 0 && rig->dials[0] < sizeof rig->configured_us / sizeof *rig->configured_us) {
        rig->configured_us[rig->dials[0]] = rig->now_us;
    }
    rig->dials[server]++;
    if (rig->behavior[server] == REFUSES) {
        client_session_broken(rig->session, client_session_link(rig->session).number, "refused",
                              rig->now_us);
    } else if (rig->behavior[server] == ACCEPTS) {
        client_session_reached(rig->session, client_session_link(rig->session).number,
                               rig->round_trip_us, rig->now_us);
    } else if (rig->behavior[server] == SERVES) {
        buf_t body = {0};
        uint64_t foreign_id = rig->foreign_ids[server];
        uint64_t own_id = server ? server : 1;
        buf_field_u64(&body, PB_NATIVE_WELCOME_CLUSTER_ID, foreign_id ? foreign_id / 10 : CLUSTER);
        buf_field_u64(&body, PB_NATIVE_WELCOME_MEMBER_ID, foreign_id ? foreign_id : own_id);
        buf_field_u64(&body, PB_NATIVE_WELCOME_HEARTBEAT_MS, 1000);
        buf_field_u64(&body, PB_NATIVE_WELCOME_CALLS_MAX, 64);
        buf_field_u64(&body, PB_NATIVE_WELCOME_WINDOW_BYTES, 1 << 20);
        buf_field_u64(&body, PB_NATIVE_WELCOME_LISTS_ENDPOINTS, !rig->is_old);
        buf_field_u64(&body, PB_NATIVE_WELCOME_ACCEPTS_RECALL, rig->accepts_recall);
        rig->sent = 0;
        say(rig, NATIVE_WELCOME, hello, 0, buf_slice(&body));
        buf_deinit(&body);
    }
}

static void answer(rig_t *rig, const native_message_t *message)
{
    size_t server = server_of(rig);
    uint64_t call = message->header.call;
    if (message->header.command == NATIVE_HELLO) {
        greet(rig, server, call);
    } else if (message->header.command == NATIVE_PING) {
        say(rig, NATIVE_PONG, 0, 0, slice(NULL, 0));
    } else if (message->header.command == NATIVE_RECALL && ++rig->recalls == 2 && rig->unsent) {
        say(rig, NATIVE_DONE, rig->unsent, GRPC_UNAVAILABLE,
            slice_str(api_error_text(API_NOT_SENT)));
    } else if (message->header.command == NATIVE_CALL) {
        rig->calls[server]++;
        if (slice_equal(message->method, slice_str("etcdserverpb.Auth/Authenticate"))) {
            say(rig, NATIVE_DONE, call, GRPC_OK, slice_str(""));
        } else if (slice_equal(message->method, slice_str("etcdserverpb.Maintenance/Status"))) {
            buf_t body = {0};
            buf_field_u64(&body, PB_STATUS_RESPONSE_LEADER, rig->leader);
            rig->statuses++;
            say(rig, NATIVE_DONE, call, GRPC_OK, body.len ? buf_slice(&body) : slice_str(""));
            buf_deinit(&body);
        } else if (slice_equal(message->method, slice_str("quoral.Native/Endpoints"))) {
            rig->stream = call;
            rig->streams++;
            if (rig->wants_login) {
                say(rig, NATIVE_DONE, call, GRPC_INVALID_ARGUMENT,
                    slice_str(api_error_text(API_USER_EMPTY)));
            }
        }
    }
}

/* Steps the session only when it has had input or its deadline has come, as the shell does. */
static void run_for(rig_t *rig, uint64_t duration_us)
{
    uint64_t end_us = rig->now_us + duration_us;
    for (;;) {
        client_session_step(rig->session, rig->now_us);
        slice_t frames[NATIVE_FRAMES_MAX];
        size_t count = 0;
        if (client_session_output(rig->session, rig->now_us, frames, &count)) {
            native_message_t message;
            assert_int_equal(native_decode(NATIVE_FROM_CLIENT, frames, count, &message), NATIVE_OK);
            answer(rig, &message);
            continue;
        }
        uint64_t next_us = client_session_deadline(rig->session);
        assert_true(next_us > rig->now_us);
        if (next_us > end_us) {
            rig->now_us = end_us;
            return;
        }
        rig->now_us = next_us;
    }
}

static void append_entry(buf_t *out, uint64_t id, const char *name, slice_t url, bool is_active)
{
    buf_t fields = {0};
    buf_field_u64(&fields, PB_NATIVE_MEMBER_ENDPOINT_ID, id);
    buf_field_bytes(&fields, PB_NATIVE_MEMBER_ENDPOINT_NAME, slice_str(name));
    buf_field_bytes(&fields, PB_NATIVE_MEMBER_ENDPOINT_URL, url);
    buf_field_u64(&fields, PB_NATIVE_MEMBER_ENDPOINT_IS_ACTIVE, is_active);
    buf_field_bytes(out, PB_NATIVE_ENDPOINTS_RESPONSE_ENDPOINTS, buf_slice(&fields));
    buf_deinit(&fields);
}

/* `states` has a character for each member, from m1: '+' is active, '-' is inactive, and ' ' is not listed. */
static void report(rig_t *rig, const char *states)
{
    buf_t body = {0};
    for (size_t i = 0; states[i]; i++) {
        if (states[i] != ' ') {
            append_entry(&body, i + 1, urls[i + 1], slice_str(urls[i + 1]), states[i] == '+');
        }
    }
    say(rig, NATIVE_REPLY, rig->stream, 0, buf_slice(&body));
    buf_deinit(&body);
}

static void connect_rig(rig_t *rig, uint64_t seed)
{
    rig->session = client_session_new(&(client_session_cfg_t){.endpoints = urls,
                                                              .endpoints_n = 1 + rig->has_two_endpoints,
                                                              .dial_timeout_us = SECOND_US,
                                                              .waiting_max = 10,
                                                              .nonce = seed,
                                                              .learns = true});
    rig->now_us = SECOND_US;
    rig->behavior[0] = SERVES;
    run_for(rig, 0);
}

static void end(rig_t *rig)
{
    client_session_close(rig->session, rig->now_us);
    client_session_destroy(&rig->session);
}

static void stop_current(rig_t *rig)
{
    rig->behavior[server_of(rig)] = REFUSES;
    client_session_broken(rig->session, client_session_link(rig->session).number, "lost",
                          rig->now_us);
    run_for(rig, 0);
}

static void expect_on(const rig_t *rig, size_t server)
{
    assert_non_null(client_session_member(rig->session));
    assert_int_equal(server_of(rig), server);
}

static void expect_list(const rig_t *rig, const char *expected)
{
    buf_t list = {0};
    client_session_list_endpoints(rig->session, &list);
    buf_byte(&list, 0);
    assert_string_equal(list.data, expected);
    buf_deinit(&list);
}

/* Returns a rig that has failed over to m2. */
static rig_t on_fallback(void)
{
    rig_t rig = {.behavior[2] = SERVES};
    connect_rig(&rig, 1);
    report(&rig, "++");
    stop_current(&rig);
    expect_on(&rig, 2);
    return rig;
}

TEST(only_a_host_that_accepts_the_connection_gets_more_time)
{
    static const struct {
        behavior_t configured, learned;
        uint64_t round_trip_us, dials_ms[6];
    } cases[] = {{SILENT, REFUSES, 0, {2100, 3300, 4700, 6500, 9100, 12100}},
                 {ACCEPTS, REFUSES, 0, {2100, 4300, 8700, 17500, 27100, 37100}},
                 {ACCEPTS, REFUSES, 600000, {5900, 10900, 16100, 24900, 34500, 44500}},
                 {REFUSES, ACCEPTS, 0, {1100, 1300, 1700, 2500, 4100, 12100}}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        rig_t rig = {.behavior[2] = cases[i].learned, .round_trip_us = cases[i].round_trip_us};
        connect_rig(&rig, 1);
        report(&rig, " +");
        rig.behavior[0] = cases[i].configured;
        client_session_broken(rig.session, client_session_link(rig.session).number, "lost", rig.now_us);
        run_for(&rig, (uint64_t)60 * SECOND_US);
        for (size_t dial = 0; dial < 6; dial++) {
            assert_int_equal(rig.configured_us[2 + dial], 1000 * cases[i].dials_ms[dial]);
        }
        end(&rig);
    }
}

TEST(a_client_follows_the_cluster_through_members_that_it_was_never_given)
{
    rig_t rig = on_fallback();
    report(&rig, " + +");
    expect_list(&rig, "tcp://localhost:1,tcp://m2:1,tcp://m4:1");
    rig.behavior[0] = SILENT;
    rig.behavior[4] = SERVES;
    stop_current(&rig);
    expect_on(&rig, 4); /* without waiting for the configured endpoint */
    assert_int_equal(rig.streams, 3);
    end(&rig);
}

TEST(unreachable_learned_endpoints_neither_delay_the_configured_one_nor_hide_its_error)
{
    rig_t rigs[2] = {0};
    for (size_t i = 0; i < 2; i++) {
        rigs[i] = (rig_t){.behavior = {[1] = SILENT, [2] = REFUSES, [3] = SILENT}};
        connect_rig(&rigs[i], 1);
        report(&rigs[i], i ? "+++" : "");
        stop_current(&rigs[i]);
        run_for(&rigs[i], 10 * SECOND_US);
        assert_string_equal(client_session_reason(rigs[i].session), "tcp://localhost:1: refused");
        end(&rigs[i]);
    }
    assert_true(rigs[1].dials[1] && rigs[1].dials[2] && rigs[1].dials[3] && rigs[0].dials[0] > 8);
    assert_memory_equal(rigs[0].configured_us, rigs[1].configured_us, sizeof rigs[0].configured_us);
}

TEST(another_cluster_at_a_learned_endpoint_gets_no_password_and_no_call)
{
    rig_t rig = {.behavior[2] = SERVES, .foreign_ids[2] = 82};
    connect_rig(&rig, 1);
    client_session_login(rig.session, slice_str("secret"), LOGIN_ACCEPTED);
    report(&rig, "++");
    stop_current(&rig);
    run_for(&rig, 10 * SECOND_US);
    assert_null(client_session_member(rig.session));
    assert_true(rig.dials[2] > 0);
    assert_int_equal(rig.calls[2], 0);
    assert_string_equal(
        client_session_reason(rig.session),
        "tcp://localhost:1: refused; the learned endpoint tcp://m2:1 belongs to another cluster");
    end(&rig);
}

/* Stops the current server, and starts others. `servers` has a character for each, from m1: its cluster ID, '=' for
 * another address of the previous server, or ' ' if it is down. Returns the ID of the client's cluster, or 0. */
static uint64_t replace(rig_t *rig, const char *servers)
{
    rig->behavior[server_of(rig)] = REFUSES;
    for (size_t i = 1; i <= strlen(servers); i++) {
        char server = servers[i - 1];
        rig->behavior[i] = server == ' ' ? REFUSES : SERVES;
        rig->foreign_ids[i] =
            server == '=' ? rig->foreign_ids[i - 1] : 10 * (uint64_t)(server - '0') + i;
    }
    client_session_broken(rig->session, client_session_link(rig->session).number, "lost",
                          rig->now_us);
    run_for(rig, 10 * SECOND_US);
    const client_member_t *member = client_session_member(rig->session);
    return member ? member->cluster_id : 0;
}

TEST(another_cluster_is_accepted_only_if_it_has_replaced_a_majority)
{
    static const struct {
        const char *states, *servers;
        uint64_t expected;
    } cases[] = {{"+++", "88 ", 8}, {"++++", "8 88", 8}, {"+++", "8  ", 0}, {"++++", "88  ", 0},
                 {"+++", "89 ", 0}, {"+++", "8==", 0},   {"++-", "887", 7}, {"+", "8", 0}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (uint64_t seed = 0; seed < 5; seed++) {
            rig_t rig = {0};
            connect_rig(&rig, seed);
            report(&rig, cases[i].states);
            assert_int_equal(replace(&rig, cases[i].servers), cases[i].expected);
            end(&rig);
        }
    }
}

TEST(a_configured_endpoint_is_tried_before_another_cluster_is_accepted)
{
    rig_t rig = on_fallback();
    report(&rig, "+++");
    rig.behavior[0] = SERVES;
    assert_int_equal(replace(&rig, "888"), CLUSTER);
    end(&rig);
}

TEST(a_client_follows_an_empty_cluster_that_lists_nothing_and_then_the_restored_one)
{
    static const char *const cases[][3] = {{" +++", " 888", " 999"}, {" +", " 8", " 9"}};
    for (size_t i = 0; i < 2; i++) {
        rig_t rig = on_fallback();
        report(&rig, cases[i][0]);
        assert_int_equal(replace(&rig, cases[i][1]), 8);
        assert_int_equal(replace(&rig, cases[i][2]), 9);
        assert_int_equal(client_session_history_changes(rig.session), 2);
        end(&rig);
    }
}

TEST(another_cluster_at_a_configured_endpoint_replaces_the_list)
{
    rig_t rig = {0};
    connect_rig(&rig, 1);
    report(&rig, "++");
    stop_current(&rig);
    rig.behavior[0] = SERVES;
    rig.foreign_ids[0] = 81;
    run_for(&rig, SECOND_US);
    expect_on(&rig, 0);
    expect_list(&rig, "tcp://localhost:1");
    end(&rig);
}

/* Returns the index of the endpoint that is dialed next, and ends that connection. */
static size_t dial_and_lose(client_failover_t *failover, client_loss_t loss)
{
    uint64_t until_us = 0;
    assert_true(client_failover_next(failover, 0, &until_us));
    size_t at = failover->at;
    assert_string_equal(failover->url, urls[at]);
    client_failover_lost(failover, loss, false, 0);
    return at;
}

TEST(each_client_fails_over_in_an_order_of_its_own)
{
    for (client_loss_t loss = CLIENT_LOSS_BROKEN; loss <= CLIENT_LOSS_UNUSABLE; loss++) {
        unsigned orders = 0;
        for (uint64_t seed = 0; seed < 50; seed++) {
            client_failover_t failover;
            client_failover_init(&failover, urls, 4, 1, SECOND_US, seed);
            size_t at[8];
            for (size_t i = 0; i < 8; i++) {
                at[i] = dial_and_lose(&failover, loss);
            }
            assert_int_equal(1 << at[0] | 1 << at[1] | 1 << at[2] | 1 << at[3], 15);
            assert_memory_equal(at, at + 4, sizeof at / 2);
            orders |= 1u << (4 * at[1] + at[2]);
            buf_t list = {0};
            client_failover_list(&failover, &list);
            buf_append(&list, "", 1);
            assert_string_equal((char *)list.data, "tcp://localhost:1,tcp://m1:1,tcp://m2:1,tcp://m3:1");
            buf_deinit(&list);
            client_failover_deinit(&failover);
        }
        assert_int_equal(__builtin_popcount(orders), 6);
    }
}

TEST(a_new_client_completes_its_round_in_the_configured_order)
{
    for (uint64_t seed = 0; seed < 50; seed++) {
        client_failover_t failover;
        client_failover_init(&failover, urls, 4, 1, SECOND_US, seed);
        assert_int_equal(dial_and_lose(&failover, CLIENT_LOSS_FAILED), 1);
        assert_int_equal(dial_and_lose(&failover, CLIENT_LOSS_UNUSABLE), 2);
        assert_int_equal(dial_and_lose(&failover, CLIENT_LOSS_FAILED), 3);
        assert_int_equal(dial_and_lose(&failover, CLIENT_LOSS_FAILED), 0);
        client_failover_deinit(&failover);
    }
}

TEST(clients_spread_over_the_active_members)
{
    unsigned chosen[SERVERS] = {0};
    for (uint64_t seed = 0; seed < 20; seed++) {
        rig_t rig = {.behavior = {[2] = SERVES, [3] = SERVES, [4] = SERVES}};
        connect_rig(&rig, seed);
        report(&rig, "++-+");
        stop_current(&rig);
        chosen[server_of(&rig)]++;
        end(&rig);
    }
    assert_true(chosen[2] > 0 && chosen[4] > 0 && chosen[2] + chosen[4] == 20);
}

TEST(a_member_that_cannot_serve_is_left_for_a_learned_one_and_not_for_itself)
{
    rig_t rig = {.behavior = {[1] = SERVES, [2] = SERVES}};
    connect_rig(&rig, 1);
    report(&rig, "+");
    client_session_move(rig.session, rig.now_us);
    run_for(&rig, 0);
    assert_int_equal(rig.dials[0] + rig.dials[1], 1);
    report(&rig, "+-");
    client_session_move(rig.session, rig.now_us);
    run_for(&rig, 0);
    expect_on(&rig, 2);
    client_session_move(rig.session, rig.now_us);
    run_for(&rig, 0);
    expect_on(&rig, 0);
    end(&rig);
}

static void ignore_result(client_call_t *call, uint64_t now_us)
{
    (void)call, (void)now_us;
}

/* Sends a write that the member never answers. */
static void send_write(rig_t *rig, client_call_t *call, bool is_application, uint64_t timeout_us)
{
    *call = (client_call_t){.method = "a.B/Write",
                            .yields = is_application,
                            .deadline_us = rig->now_us + timeout_us,
                            .on_done = ignore_result};
    client_session_call(rig->session, call, rig->now_us);
    run_for(rig, 0);
}

TEST(a_timeout_causes_a_failover_only_if_the_member_has_no_leader)
{
    rig_t rig = {.behavior[2] = SERVES, .leader = 2};
    client_call_t calls[2];
    connect_rig(&rig, 1);
    send_write(&rig, &calls[0], true, SECOND_US);
    run_for(&rig, SECOND_US);
    assert_int_equal(rig.statuses, 0); /* there is nowhere to go */
    report(&rig, "+-");
    send_write(&rig, &calls[0], true, SECOND_US);
    run_for(&rig, 10 * SECOND_US);
    assert_int_equal(rig.statuses, 1);
    expect_on(&rig, 0);

    rig.leader = 0;
    send_write(&rig, &calls[0], false, 4 * SECOND_US); /* such as a lease renewal */
    send_write(&rig, &calls[1], true, SECOND_US);
    say(&rig, NATIVE_DONE, calls[1].id, GRPC_DEADLINE_EXCEEDED, slice_str("late"));
    run_for(&rig, 0);
    expect_on(&rig, 2);
    end(&rig);
}

TEST(a_client_also_leaves_a_member_without_a_leader_in_a_cluster_without_join)
{
    rig_t rig = {.behavior[1] = SERVES, .has_two_endpoints = true, .is_old = true};
    client_call_t call;
    connect_rig(&rig, 1);
    size_t first = server_of(&rig);
    send_write(&rig, &call, true, SECOND_US);
    run_for(&rig, 2 * SECOND_US);
    expect_on(&rig, 1 - first);
    end(&rig);
}

TEST(leaving_a_member_without_a_leader_waits_for_the_writes_of_the_application)
{
    rig_t rig = {.behavior[2] = SERVES};
    client_call_t calls[2];
    connect_rig(&rig, 1);
    report(&rig, "+-");
    send_write(&rig, &calls[0], true, SECOND_US);
    send_write(&rig, &calls[1], true, 3 * SECOND_US);
    run_for(&rig, 2 * SECOND_US);
    expect_on(&rig, 0);
    run_for(&rig, SECOND_US);
    expect_on(&rig, 2);
    end(&rig);
}

static void let_time_out(rig_t *rig, const char *method)
{
    client_call_t call = {.method = method,
                          .is_repeatable = true,
                          .deadline_us = rig->now_us + SECOND_US,
                          .on_done = ignore_result};
    client_session_call(rig->session, &call, rig->now_us);
    run_for(rig, SECOND_US);
    assert_false(client_call_is_open(&call));
}

TEST(a_late_renewal_does_not_hurry_the_failover_from_the_next_member)
{
    rig_t rig = {.behavior[2] = SERVES, .accepts_recall = true};
    client_call_t write;
    connect_rig(&rig, 1);
    report(&rig, "+-");
    send_write(&rig, &write, true, 60 * SECOND_US);
    rig.unsent = write.id;
    let_time_out(&rig, "etcdserverpb.Lease/LeaseKeepAlive");
    run_for(&rig, SECOND_US);
    expect_on(&rig, 2);
    assert_int_not_equal(write.id, 0);
    let_time_out(&rig, "etcdserverpb.KV/Range");
    expect_on(&rig, 2);
    assert_true(client_call_is_open(&write));
    end(&rig);
}

TEST(a_late_renewal_leaves_at_once_while_a_new_credential_waits_for_a_write)
{
    rig_t rig = {.behavior[2] = SERVES, .accepts_recall = true};
    client_call_t write;
    connect_rig(&rig, 1);
    report(&rig, "+-");
    send_write(&rig, &write, true, 60 * SECOND_US);
    client_session_rotate(rig.session, rig.now_us);
    let_time_out(&rig, "etcdserverpb.Lease/LeaseKeepAlive");
    expect_on(&rig, 2);
    end(&rig);
}

TEST(a_client_leaves_a_minority_partition_without_visiting_a_member_twice)
{
    rig_t rig = {.behavior = {[1] = SERVES, [2] = SERVES, [3] = SILENT}};
    connect_rig(&rig, 1);
    for (size_t expected = 2; expected <= 3; expected++) {
        report(&rig, "++-");
        client_session_move(rig.session, rig.now_us);
        run_for(&rig, SECOND_US / 2);
        assert_int_equal(server_of(&rig), expected);
    }
    run_for(&rig, SECOND_US / 2);
    expect_on(&rig, 0);
    rig.behavior[2] = REFUSES;
    client_session_move(rig.session, rig.now_us);
    run_for(&rig, SECOND_US - 1);
    assert_int_equal(server_of(&rig), 3); /* it gets a whole dial timeout */
    end(&rig);
}

TEST(a_client_returns_when_its_member_is_back_and_no_request_is_in_flight)
{
    rig_t rig = on_fallback();
    unsigned dials = rig.dials[0];
    report(&rig, "-+");
    run_for(&rig, 60 * SECOND_US);
    assert_int_equal(rig.dials[0], dials);

    client_call_t write = {
        .method = "a.B/Write", .yields = true, .deadline_us = UINT64_MAX, .on_done = ignore_result};
    client_session_call(rig.session, &write, rig.now_us);
    rig.behavior[0] = SERVES;
    report(&rig, "++");
    run_for(&rig, 60 * SECOND_US);
    expect_on(&rig, 2);
    say(&rig, NATIVE_DONE, write.id, GRPC_OK, slice_str(""));
    run_for(&rig, SECOND_US);
    expect_on(&rig, 0);
    end(&rig);
}

TEST(returns_that_fail_become_rare)
{
    rig_t rig = on_fallback();
    unsigned dials = rig.dials[0];
    for (int second = 0; second < 3600; second++) {
        report(&rig, "++");
        run_for(&rig, SECOND_US);
        expect_on(&rig, 2);
    }
    assert_in_range(rig.dials[0] - dials, 6, 30);
    end(&rig);
}

TEST(turning_learning_off_leaves_only_the_configured_endpoints)
{
    rig_t rig = on_fallback();
    unsigned dials = rig.dials[2];
    client_session_set_learning(rig.session, false, rig.now_us);
    run_for(&rig, 10 * SECOND_US);
    assert_int_equal(rig.dials[2], dials);
    rig.behavior[0] = SERVES;
    run_for(&rig, 10 * SECOND_US);
    expect_on(&rig, 0);
    expect_list(&rig, "tcp://localhost:1");
    assert_int_equal(rig.streams, 2);
    client_session_set_learning(rig.session, true, rig.now_us);
    run_for(&rig, 0);
    assert_int_equal(rig.streams, 3);
    end(&rig);
}

TEST(a_member_without_join_is_not_asked)
{
    rig_t rig = on_fallback();
    rig.is_old = true;
    rig.behavior[0] = SERVES;
    stop_current(&rig);
    run_for(&rig, 100 * SECOND_US);
    expect_on(&rig, 0);
    assert_int_equal(rig.streams, 2);
    end(&rig);
}

TEST(a_refused_call_is_repeated_rarely_or_after_a_login)
{
    rig_t rig = {.wants_login = true};
    connect_rig(&rig, 1);
    run_for(&rig, 29 * SECOND_US);
    assert_int_equal(rig.streams, 1);
    run_for(&rig, 31 * SECOND_US - 1);
    assert_int_equal(rig.streams, 2);
    rig.wants_login = false;
    client_session_login(rig.session, slice_str("secret"), LOGIN_ACCEPTED);
    run_for(&rig, 0);
    assert_int_equal(rig.streams, 3);
    end(&rig);
}

/* ---- the list ---- */

static size_t count_accepted(const char *url, size_t copies)
{
    buf_t body = {0};
    for (size_t i = 0; i < copies; i++) {
        append_entry(&body, i + 1, "m", slice_str(url), true);
    }
    client_learned_t list = {0};
    assert_true(client_learned_update(&list, buf_slice(&body)));
    size_t count = list.n;
    client_learned_clear(&list);
    buf_deinit(&body);
    return count;
}

TEST(only_tcp_urls_with_a_host_and_a_port_are_learned)
{
    static const char *const bad[] = {
        "ipc:///run/q", "tcp://a",       "tcp://a:",      "tcp://:1",    "tcp://a:0",
        "tcp://*:1",    "tcp://a:65536", "tcp://a:1;b:1", "tcp://a,b:1", "tcp://a\n:1",
        "tcp://[::1:1", "tcp://[]:1",    "tcp://a:1\n",   "tcp://::1:1", "tcp://a:000001"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_int_equal(count_accepted(bad[i], 1), 0);
    }
    assert_int_equal(count_accepted("tcp://[fd00::1]:65535", 1), 1);
    assert_int_equal(count_accepted("tcp://quoral_1.my-zone:2381", 100), LIMIT_MEMBERS);
}

TEST(a_damaged_response_is_ignored_or_yields_plain_urls)
{
    prng_t random = {1};
    client_learned_t list = {0};
    for (int round = 0; round < 2000; round++) {
        buf_t body = {0};
        append_entry(&body, 1, "m1", slice_str("tcp://m1:2381"), true);
        append_entry(&body, 2, "m2", slice_str("tcp://[::1]:2381"), false);
        assert_true(client_learned_update(&list, buf_slice(&body)));
        body.data[prng_below(&random, body.len)] = (uint8_t)prng_next(&random);
        body.len -= round % 2 ? prng_below(&random, body.len) : 0;
        bool is_accepted = client_learned_update(&list, buf_slice(&body));
        assert_true(is_accepted ? list.n <= 2 : list.n == 2);
        for (size_t i = 0; i < list.n; i++) {
            assert_memory_equal(list.members[i].url, "tcp://", 6);
            assert_null(strpbrk(list.members[i].url + 6, ",;* \n/"));
        }
        buf_deinit(&body);
    }
    client_learned_clear(&list);
}
