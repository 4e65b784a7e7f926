/* client_registration over a session: a small server at the other end keeps keys and leases, and answers what is
 * asked. */
#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/services/instance.h"
#include "client/native/services/client_registration.h"
#include "etcd/rpc.pb-c.h"
#include "native.pb-c.h"
#include "tests/support/test.h"

enum { TTL_S = 9, SUBSCRIBERS_MAX = 4 };
#define KEY "/services/s/one"

typedef struct {
    client_session_t *session;
    client_registration_t *registration;
    uint64_t now_us;
    uint64_t sent;
    int64_t revision;
    int64_t lease; /* the one there is; 0: none */
    int64_t leases;
    char value[64]; /* of the key; empty: it is not there */
    int64_t key_lease;
    size_t subscribers_n;
    char subscribers[SUBSCRIBERS_MAX][16];
    unsigned puts;
    int64_t key_revision; /* in which the key was put last */
    bool is_forbidden;    /* to write the key */
    int64_t reported;
    unsigned reports;
    uint64_t history_id;
    bool is_down;
    bool ignores_txns;
    bool hides_puts;        /* it applies them, but reports an unknown outcome */
    char revoked_value[64]; /* of the key, when a revocation has removed it */
    int64_t revoked;        /* the last lease that was */
    bool is_write_only;     /* the user may not read the key, so a comparison is denied too */
    bool holds_write;       /* it keeps the next write in `held` and does not respond */
    buf_t held;
    bool held_is_txn;
    unsigned overloads;     /* revocations that it will refuse */
} rig_t;

static void say(rig_t *rig, native_command_t command, uint64_t call, uint32_t code, slice_t body)
{
    uint8_t header[NATIVE_HEADER_BYTES];
    native_header_write(
        header, &(native_header_t){
                    .command = command, .call = call, .argument = code, .octets = rig->sent});
    slice_t frames[2] = {slice(header, sizeof header), body};
    rig->sent += command == NATIVE_WELCOME ? 0 : native_octets(body.len);
    client_session_message(rig->session, client_session_link(rig->session).number, frames, 2,
                           rig->now_us);
}

static void say_message(rig_t *rig, native_command_t command, uint64_t call,
                        const ProtobufCMessage *message)
{
    uint8_t bytes[1024];
    assert_true(protobuf_c_message_get_packed_size(message) <= sizeof bytes);
    say(rig, command, call, 0, slice(bytes, protobuf_c_message_pack(message, bytes)));
}

static void welcome(rig_t *rig, uint64_t hello)
{
    Quoral__Welcome message = QUORAL__WELCOME__INIT;
    message.heartbeat_ms = 60000;
    message.calls_max = 10;
    message.history_id = rig->history_id;
    message.window_bytes = 1 << 20;
    say_message(rig, NATIVE_WELCOME, hello, &message.base);
}

static void grant(rig_t *rig, uint64_t call)
{
    Etcdserverpb__LeaseGrantResponse answer = ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    rig->lease = ++rig->leases;
    answer.id = rig->lease;
    answer.ttl = TTL_S;
    say_message(rig, NATIVE_DONE, call, &answer.base);
}

static void keep_alive(rig_t *rig, uint64_t call, slice_t body)
{
    Etcdserverpb__LeaseKeepAliveRequest *request =
        etcdserverpb__lease_keep_alive_request__unpack(NULL, body.len, body.data);
    Etcdserverpb__LeaseKeepAliveResponse answer = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    answer.id = request->id;
    answer.ttl = request->id == rig->lease ? TTL_S : 0;
    say_message(rig, NATIVE_REPLY, call, &answer.base);
    uint8_t none = 0;
    say(rig, NATIVE_DONE, call, 0, slice(&none, 0));
    etcdserverpb__lease_keep_alive_request__free_unpacked(request, NULL);
}

static void revoke(rig_t *rig, uint64_t call, slice_t body)
{
    Etcdserverpb__LeaseRevokeResponse answer = ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;
    if (rig->overloads > 0) {
        rig->overloads--;
        say(rig, NATIVE_DONE, call, GRPC_UNKNOWN, slice_str("etcdserver: too many requests"));
        return;
    }
    memcpy(rig->revoked_value, rig->value, sizeof rig->value);
    rig->revoked = (int64_t)wire_get_u64(body, PB_LEASE_REVOKE_REQUEST_ID);
    rig->value[0] = rig->key_lease == rig->revoked ? '\0' : rig->value[0];
    rig->lease = rig->lease == rig->revoked ? 0 : rig->lease;
    say_message(rig, NATIVE_DONE, call, &answer.base);
}

/* Returns whether the write has succeeded. Otherwise it has responded with an error. */
static bool store(rig_t *rig, uint64_t call, const Etcdserverpb__PutRequest *request)
{
    assert_int_equal(request->key.len, strlen(KEY));
    if (rig->is_forbidden) {
        say(rig, NATIVE_DONE, call, GRPC_PERMISSION_DENIED, slice_str("permission denied"));
        return false;
    }
    if (request->lease != rig->lease) {
        say(rig, NATIVE_DONE, call, GRPC_NOT_FOUND,
            slice_str("etcdserver: requested lease not found"));
        return false;
    }
    rig->key_revision = ++rig->revision;
    snprintf(rig->value, sizeof rig->value, "%.*s", (int)request->value.len,
             (const char *)request->value.data);
    rig->key_lease = request->lease;
    rig->puts++;
    if (rig->hides_puts) {
        say(rig, NATIVE_DONE, call, GRPC_UNAVAILABLE, slice_str("etcdserver: request timed out"));
    }
    return !rig->hides_puts;
}

/* If the key is at a revision, or has a lease, it is put. */
static void txn(rig_t *rig, uint64_t call, slice_t body)
{
    Etcdserverpb__TxnRequest *request =
        etcdserverpb__txn_request__unpack(NULL, body.len, body.data);
    assert_int_equal(request->n_compare, 1);
    const Etcdserverpb__Compare *compare = request->compare[0];
    bool is_by_lease = compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    assert_true(is_by_lease || compare->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__TxnResponse answer = ETCDSERVERPB__TXN_RESPONSE__INIT;
    answer.succeeded = is_by_lease ? compare->lease == (rig->value[0] ? rig->key_lease : 0)
                                   : rig->value[0] && compare->mod_revision == rig->key_revision;
    answer.succeeded ^= compare->result == ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL;
    if (!answer.succeeded || store(rig, call, request->success[0]->request_put)) {
        header.revision = rig->revision;
        answer.header = &header;
        say_message(rig, NATIVE_DONE, call, &answer.base);
    }
    etcdserverpb__txn_request__free_unpacked(request, NULL);
}

static void report(rig_t *rig, uint64_t call, slice_t body)
{
    Quoral__ReportRequest *request = quoral__report_request__unpack(NULL, body.len, body.data);
    Quoral__ReportResponse answer = QUORAL__REPORT_RESPONSE__INIT;
    if (request->lease != rig->lease) {
        say(rig, NATIVE_DONE, call, GRPC_FAILED_PRECONDITION, slice_str("no key"));
    } else {
        rig->reported = request->revision;
        rig->reports++;
        say_message(rig, NATIVE_DONE, call, &answer.base);
    }
    quoral__report_request__free_unpacked(request, NULL);
}

static void put(rig_t *rig, uint64_t call, slice_t body)
{
    Etcdserverpb__PutRequest *request =
        etcdserverpb__put_request__unpack(NULL, body.len, body.data);
    if (store(rig, call, request)) {
        Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
        Etcdserverpb__PutResponse answer = ETCDSERVERPB__PUT_RESPONSE__INIT;
        header.revision = rig->revision;
        answer.header = &header;
        say_message(rig, NATIVE_DONE, call, &answer.base);
    }
    etcdserverpb__put_request__free_unpacked(request, NULL);
}

static void range(rig_t *rig, uint64_t call, slice_t body)
{
    Etcdserverpb__RangeRequest *request =
        etcdserverpb__range_request__unpack(NULL, body.len, body.data);
    Etcdserverpb__RangeResponse answer = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kvs[SUBSCRIBERS_MAX];
    Mvccpb__KeyValue *pointers[SUBSCRIBERS_MAX];
    bool is_of_subscribers = request->range_end.len > 0;
    size_t n = is_of_subscribers ? rig->subscribers_n : rig->value[0] != '\0';
    for (size_t i = 0; i < n; i++) {
        kvs[i] = (Mvccpb__KeyValue)MVCCPB__KEY_VALUE__INIT;
        char *value = is_of_subscribers ? rig->subscribers[i] : rig->value;
        kvs[i].value = (ProtobufCBinaryData){strlen(value), (uint8_t *)value};
        kvs[i].lease = is_of_subscribers ? 0 : rig->key_lease;
        kvs[i].mod_revision = is_of_subscribers ? 0 : rig->key_revision;
        pointers[i] = &kvs[i];
    }
    answer.n_kvs = n;
    answer.kvs = pointers;
    say_message(rig, NATIVE_DONE, call, &answer.base);
    etcdserverpb__range_request__free_unpacked(request, NULL);
}

static void serve(rig_t *rig, const native_message_t *got, slice_t body)
{
    slice_t method = got->method;
    uint64_t call = got->header.call;
    bool is_txn = slice_equal(method, slice_str("etcdserverpb.KV/Txn"));
    bool is_put = slice_equal(method, slice_str("etcdserverpb.KV/Put"));
    bool is_range = slice_equal(method, slice_str("etcdserverpb.KV/Range"));
    if (rig->is_down || (rig->ignores_txns && is_txn)) {
        return;
    }
    if (got->header.command == NATIVE_HELLO) {
        rig->sent = 0;
        welcome(rig, call);
    } else if (slice_equal(method, slice_str("etcdserverpb.Lease/LeaseGrant"))) {
        grant(rig, call);
    } else if (slice_equal(method, slice_str("etcdserverpb.Lease/LeaseKeepAlive"))) {
        keep_alive(rig, call, body);
    } else if (slice_equal(method, slice_str("etcdserverpb.Lease/LeaseRevoke"))) {
        revoke(rig, call, body);
    } else if (rig->is_write_only && (is_txn || is_range)) {
        say(rig, NATIVE_DONE, call, GRPC_PERMISSION_DENIED, slice_str("etcdserver: permission denied"));
    } else if (rig->holds_write && (is_txn || is_put)) {
        rig->holds_write = false;
        rig->held_is_txn = is_txn;
        buf_append(&rig->held, body.data, body.len);
    } else if (is_put) {
        put(rig, call, body);
    } else if (is_txn) {
        txn(rig, call, body);
    } else if (slice_equal(method, slice_str("quoral.Native/Report"))) {
        report(rig, call, body);
    } else if (is_range) {
        range(rig, call, body);
    }
}

/* Until nobody has anything to say. */
static void settle(rig_t *rig)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    for (bool is_quiet = false; !is_quiet;) {
        is_quiet = true;
        client_session_step(rig->session, rig->now_us);
        client_registration_step(rig->registration, rig->session, rig->now_us);
        while (client_session_output(rig->session, rig->now_us, frames, &count)) {
            native_message_t got;
            assert_int_equal(native_decode(NATIVE_FROM_CLIENT, frames, count, &got), NATIVE_OK);
            buf_t body = {0}; /* the frames are gone with the next call of the session */
            buf_append(&body, got.body.data, got.body.len);
            serve(rig, &got, buf_slice(&body));
            buf_deinit(&body);
            is_quiet = false;
        }
    }
}

/* Time goes on, from one deadline to the next. */
static void run(rig_t *rig, uint64_t us)
{
    uint64_t until_us = rig->now_us + us;
    settle(rig);
    while (rig->now_us < until_us) {
        uint64_t next_us = client_registration_deadline(rig->registration, rig->now_us);
        uint64_t session_us = client_session_deadline(rig->session);
        next_us = session_us < next_us ? session_us : next_us;
        assert_true(next_us > rig->now_us);
        rig->now_us = next_us < until_us ? next_us : until_us;
        settle(rig);
    }
}

static rig_t new_rig(void)
{
    static char *endpoints[] = {"tcp://a:1"};
    client_session_cfg_t session = {
        .endpoints = endpoints, .endpoints_n = 1, .dial_timeout_us = 1000000, .waiting_max = 10};
    client_registration_cfg_t registration = {.key = slice_str(KEY),
                                              .subscribers = slice_str("/subscribers/s/"),
                                              .ttl_s = TTL_S,
                                              .drain_us = 7000000};
    return (rig_t){.session = client_session_new(&session),
                   .registration = client_registration_new(&registration),
                   .now_us = 1000000,
                   .history_id = 1,
                   .revision = 10};
}

static void end(rig_t *rig)
{
    client_registration_destroy(&rig->registration, rig->session, rig->now_us);
    client_session_close(rig->session, rig->now_us);
    client_session_destroy(&rig->session);
}

static rig_t registered_rig(void)
{
    rig_t rig = new_rig();
    settle(&rig);
    assert_int_equal(rig.lease, 0); /* nothing to register yet */
    client_registration_set(rig.registration, slice_str("ready"));
    settle(&rig);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    assert_string_equal(rig.value, "ready");
    return rig;
}

static void leave_with(rig_t *rig, const char *value)
{
    client_registration_set_last(rig->registration, slice_str(value));
    client_registration_leave(rig->registration, rig->now_us);
    settle(rig);
}

TEST(the_last_value_is_written_before_the_revocation)
{
    rig_t rig = registered_rig();
    leave_with(&rig, "crashed");
    assert_string_equal(rig.revoked_value, "crashed");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    end(&rig);
}

TEST(the_last_value_does_not_replace_a_successor)
{
    rig_t rig = registered_rig();
    rig.key_lease = rig.lease + 1;
    leave_with(&rig, "crashed");
    assert_string_equal(rig.value, "ready");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    end(&rig);
}

TEST(the_revocation_waits_only_briefly_for_the_last_value)
{
    rig_t rig = registered_rig();
    rig.ignores_txns = true;
    leave_with(&rig, "crashed");
    assert_int_not_equal(rig.lease, 0);
    run(&rig, 250000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    end(&rig);
}

TEST(it_stays_registered)
{
    rig_t rig = registered_rig();
    run(&rig, 100 * 1000000);
    assert_int_equal(rig.puts, 1);
    rig.value[0] = '\0'; /* deleted by hand */
    run(&rig, TTL_S * 1000000 / 3);
    assert_string_equal(rig.value, "ready");
    rig.lease = 0; /* the lease is gone, and the key with it */
    rig.value[0] = '\0';
    run(&rig, TTL_S * 1000000 / 3);
    assert_string_equal(rig.value, "ready");
    assert_int_equal(rig.key_lease, rig.lease);
    assert_int_equal(client_registration_again(rig.registration), 2);
    client_registration_set(rig.registration, slice_str("unready"));
    settle(&rig);
    assert_string_equal(rig.value, "unready");
    end(&rig);
}

static void change_history(rig_t *rig)
{
    rig->history_id++;
    client_session_broken(rig->session, client_session_link(rig->session).number, "down",
                          rig->now_us);
    run(rig, 2 * 1000000);
}

TEST(leaving_revokes_the_old_lease_even_if_the_key_was_not_moved)
{
    rig_t rig = registered_rig();
    rig.ignores_txns = true;
    change_history(&rig);
    assert_string_equal(rig.value, "ready");
    client_registration_leave(rig.registration, rig.now_us);
    settle(&rig);
    assert_string_equal(rig.value, "");
    end(&rig);
}

TEST(a_drain_moves_a_restored_key_that_it_has_not_seen)
{
    rig_t rig = registered_rig();
    client_registration_drain(rig.registration, slice_str("draining"), 60000000, rig.now_us);
    settle(&rig);
    rig.value[0] = '\0';
    rig.is_forbidden = true;
    run(&rig, TTL_S * 1000000);
    snprintf(rig.value, sizeof rig.value, "draining");
    rig.is_forbidden = false;
    change_history(&rig);
    assert_string_equal(rig.value, "draining");
    assert_int_equal(rig.key_lease, 2);
    end(&rig);
}

TEST(it_registers_again_with_a_new_lease_when_the_history_changes)
{
    rig_t rig = registered_rig();
    change_history(&rig);
    assert_int_equal(rig.revoked, 1);
    assert_int_equal(rig.key_lease, 2);
    assert_string_equal(rig.value, "ready");
    assert_int_equal(client_registration_again(rig.registration), 1);
    end(&rig);
}

static void ignore_end(client_call_t *call, uint64_t now_us)
{
    (void)call;
    (void)now_us;
}

/* A new leader gives the lease a full TTL, so it does not expire during the outage. */
TEST(its_lease_is_revoked_after_an_outage_longer_than_the_ttl)
{
    rig_t rig = registered_rig();
    rig.is_down = true;
    client_session_broken(rig.session, client_session_link(rig.session).number, "down", rig.now_us);
    client_registration_leave(rig.registration, rig.now_us);
    run(&rig, 3 * TTL_S * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    assert_true(client_session_has_barriers(rig.session));
    rig.is_down = false;
    rig.overloads = 2;
    /* The rig accepts a put without a lease only after the revocation. */
    client_call_t write = {.method = "etcdserverpb.KV/Put",
                           .yields = true,
                           .deadline_us = UINT64_MAX,
                           .on_done = ignore_end};
    buf_field_bytes(&write.body, PB_PUT_REQUEST_KEY, slice_str(KEY));
    client_session_call(rig.session, &write, rig.now_us);
    run(&rig, TTL_S * 1000000);
    assert_int_equal(rig.puts, 2);
    buf_deinit(&write.body);
    assert_int_equal(rig.lease, 0);
    assert_false(client_session_has_barriers(rig.session));
    end(&rig);
}

TEST(who_is_refused_says_why_and_tries_on)
{
    rig_t rig = new_rig();
    rig.is_forbidden = true;
    client_registration_set(rig.registration, slice_str("ready"));
    run(&rig, 20 * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PENDING);
    assert_string_equal(client_registration_refusal(rig.registration), "permission denied");
    rig.is_forbidden = false;
    run(&rig, TTL_S * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    assert_string_equal(client_registration_refusal(rig.registration), "");
    end(&rig);
}

TEST(who_finds_another_in_its_place_waits)
{
    rig_t rig = registered_rig();
    snprintf(rig.value, sizeof rig.value, "another's");
    rig.key_lease = 4711;
    run(&rig, 50 * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_TAKEN);
    assert_string_equal(rig.value, "another's");
    rig.value[0] = '\0';
    run(&rig, TTL_S * 1000000 / 3);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    end(&rig);
}

TEST(a_drain_does_not_replace_a_successor)
{
    for (int is_reading = 0; is_reading < 2; is_reading++) {
        rig_t rig = registered_rig();
        rig.key_lease = 4711;
        if (is_reading) { /* the response arrives after the drain has begun */
            rig.now_us += TTL_S * 1000000 / 3;
            client_registration_step(rig.registration, rig.session, rig.now_us);
        }
        client_registration_drain(rig.registration, slice_str("draining"), 5000000, rig.now_us);
        run(&rig, 4999999);
        assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
        run(&rig, 1);
        assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
        assert_string_equal(rig.value, "ready");
        assert_int_equal(rig.puts, 1);
        end(&rig);
    }
}

TEST(a_drain_replaces_a_first_put_with_an_unknown_outcome)
{
    rig_t rig = new_rig();
    rig.hides_puts = true;
    client_registration_set(rig.registration, slice_str("ready"));
    settle(&rig);
    rig.hides_puts = false;
    client_registration_drain(rig.registration, slice_str("draining"), 5000000, rig.now_us);
    settle(&rig);
    assert_string_equal(rig.value, "draining");
    end(&rig);
}

TEST(subscribers_cannot_confirm_a_drain_whose_put_was_refused)
{
    rig_t rig = registered_rig();
    rig.subscribers_n = 1;
    snprintf(rig.subscribers[0], sizeof rig.subscribers[0], "%d", (int)rig.revision);
    rig.key_lease = 0; /* overwritten by hand */
    client_registration_drain(rig.registration, slice_str("draining"), 5000000, rig.now_us);
    run(&rig, 1000000);
    assert_string_equal(rig.value, "draining");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    end(&rig);
}

TEST(without_known_subscribers_the_window_is_waited)
{
    rig_t rig = registered_rig();
    client_registration_drain(rig.registration, slice_str("draining"), 5000000, rig.now_us);
    run(&rig, 4999999);
    assert_string_equal(rig.value, "draining");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    run(&rig, 1);
    assert_string_equal(rig.value, "");
    assert_int_equal(rig.lease, 0);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    client_registration_set(rig.registration, slice_str("ready"));
    run(&rig, 50 * 1000000);
    assert_string_equal(rig.value, ""); /* it does not come back */
    end(&rig);
}

TEST(nobody_waits_when_all_known_subscribers_have_seen_it)
{
    rig_t rig = registered_rig();
    rig.subscribers_n = 2;
    snprintf(rig.subscribers[0], sizeof rig.subscribers[0], "%d", 1000);
    snprintf(rig.subscribers[1], sizeof rig.subscribers[1], "%d", (int)rig.revision);
    client_registration_drain(rig.registration, slice_str("draining"), 60000000, rig.now_us);
    run(&rig, 5000000);
    assert_string_equal(rig.value, "draining"); /* the second has seen the revision before */
    snprintf(rig.subscribers[1], sizeof rig.subscribers[1], "nonsense");
    run(&rig, 5000000);
    assert_string_equal(rig.value, "draining");
    snprintf(rig.subscribers[1], sizeof rig.subscribers[1], "%d", (int)rig.revision);
    run(&rig, 500000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    assert_string_equal(rig.value, "");
    end(&rig);
}

TEST(who_was_never_registered_has_nothing_to_drain)
{
    rig_t rig = new_rig();
    settle(&rig);
    client_registration_drain(rig.registration, slice_str("draining"), 60000000, rig.now_us);
    settle(&rig);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    assert_int_equal(rig.puts, 0);
    end(&rig);
}

TEST(it_drains_when_an_operator_says_so)
{
    static const char order[] = "{\"address\":\"a\",\"state\":\"draining\"}";
    rig_t rig = registered_rig();
    snprintf(rig.value, sizeof rig.value, "%s", order);
    rig.key_lease = 4711; /* of somebody else's lease: not said to this one */
    run(&rig, TTL_S * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_TAKEN);
    rig.value[0] = '\0';
    run(&rig, TTL_S * 1000000);
    assert_string_equal(rig.value, "ready");
    snprintf(rig.value, sizeof rig.value, "%s", order);
    run(&rig, TTL_S * 1000000 / 3);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    assert_string_equal(rig.value, order);
    run(&rig, 7000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    end(&rig);
}

TEST(an_amendment_keeps_the_state_and_erases_no_drain_request)
{
    rig_t rig = registered_rig();
    client_registration_amend(rig.registration, slice_str("first"));
    client_registration_amend(rig.registration, slice_str("second"));
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    run(&rig, 1000);
    assert_string_equal(rig.value, "second");
    rig.value[0] = '\0';
    client_registration_amend(rig.registration, slice_str("restored"));
    run(&rig, 1000);
    assert_string_equal(rig.value, "restored");
    snprintf(rig.value, sizeof rig.value, "{\"address\":\"a\",\"state\":\"draining\"}");
    rig.key_revision = ++rig.revision;
    client_registration_amend(rig.registration, slice_str("too late"));
    run(&rig, 1000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    end(&rig);
}

TEST(a_repeated_put_erases_no_drain_request)
{
    rig_t rig = new_rig();
    rig.hides_puts = true;
    client_registration_set(rig.registration, slice_str("ready"));
    settle(&rig);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PENDING);
    rig.hides_puts = false;
    snprintf(rig.value, sizeof rig.value, "{\"address\":\"a\",\"state\":\"draining\"}");
    rig.key_revision = ++rig.revision;
    run(&rig, 2000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    assert_int_equal(rig.puts, 1);
    end(&rig);
}

TEST(a_first_put_that_arrives_late_erases_no_drain_request)
{
    rig_t rig = new_rig();
    rig.holds_write = true;
    client_registration_set(rig.registration, slice_str("ready"));
    settle(&rig);
    client_session_broken(rig.session, client_session_link(rig.session).number, "down", rig.now_us);
    run(&rig, 2000000);
    assert_string_equal(rig.value, "ready");
    snprintf(rig.value, sizeof rig.value, "{\"address\":\"a\",\"state\":\"draining\"}");
    rig.key_revision = ++rig.revision;
    (rig.held_is_txn ? txn : put)(&rig, UINT64_MAX, buf_slice(&rig.held));
    run(&rig, TTL_S * 1000000 / 3);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    assert_int_equal(rig.puts, 1);
    buf_deinit(&rig.held);
    end(&rig);
}

static rig_t refused_rig(void)
{
    rig_t rig = new_rig();
    rig.is_write_only = true;
    snprintf(rig.value, sizeof rig.value, "another's");
    rig.key_lease = 4711;
    client_registration_set(rig.registration, slice_str("ready"));
    run(&rig, TTL_S * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PENDING);
    assert_non_null(strstr(client_registration_refusal(rig.registration), "read and write the instance's key"));
    return rig;
}

TEST(a_new_instance_takes_over_the_key_with_one_write_once_it_may_read)
{
    rig_t rig = refused_rig();
    assert_int_equal(rig.puts, 0);
    rig.is_write_only = false;
    run(&rig, TTL_S * 1000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    assert_string_equal(client_registration_refusal(rig.registration), "");
    assert_int_equal(rig.key_lease, rig.lease);
    assert_int_equal(rig.puts, 1);
    end(&rig);
}

TEST(a_refused_instance_does_not_appear_by_draining)
{
    rig_t rig = refused_rig();
    client_registration_drain(rig.registration, slice_str("draining"), 1000000, rig.now_us);
    settle(&rig);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    assert_int_equal(rig.puts, 0);
    end(&rig);
}

TEST(a_drain_request_is_not_written_a_second_time)
{
    rig_t rig = registered_rig();
    unsigned puts = rig.puts;
    rig.subscribers_n = 1;
    snprintf(rig.subscribers[0], sizeof rig.subscribers[0], "%d", (int)rig.revision);
    snprintf(rig.value, sizeof rig.value, "{\"address\":\"a\",\"state\":\"draining\"}");
    rig.key_revision = ++rig.revision;
    run(&rig, TTL_S * 1000000 * 2 / 3);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    assert_int_equal(rig.puts, puts);
    /* The subscriber has to see the operator's write. */
    snprintf(rig.subscribers[0], sizeof rig.subscribers[0], "%d", (int)rig.key_revision);
    run(&rig, 300000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    end(&rig);
}

/* ---- who follows keys: client_follow ---- */

static rig_t following_rig(void)
{
    rig_t rig = new_rig();
    settle(&rig);
    client_registration_follow(rig.registration, slice_str("beginning"));
    client_registration_set(rig.registration, slice_str("ready"));
    client_registration_applied(rig.registration, 8, 8);
    settle(&rig);
    assert_string_equal(rig.value, "beginning"); /* in revision 11 */
    return rig;
}

static void apply(rig_t *rig, int64_t revision, int64_t changed)
{
    client_registration_applied(rig->registration, revision, changed);
    settle(rig);
}

TEST(who_follows_keys_is_ready_when_it_has_caught_up)
{
    rig_t rig = following_rig();
    apply(&rig, 10, 8);
    run(&rig, TTL_S * 1000000);
    assert_string_equal(rig.value, "beginning");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PENDING);
    assert_int_equal(rig.reports, 0);
    apply(&rig, 11, 8);
    assert_string_equal(rig.value, "ready");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_PRESENT);
    assert_int_equal(rig.reported, 11);
    end(&rig);
}

TEST(who_has_lost_its_key_begins_anew)
{
    rig_t rig = following_rig();
    apply(&rig, 11, 8);
    rig.revision = 20;
    rig.value[0] = '\0'; /* deleted by hand */
    run(&rig, TTL_S * 1000000 / 3);
    assert_string_equal(rig.value, "beginning"); /* in revision 21 */
    apply(&rig, 20, 8);
    assert_string_equal(rig.value, "beginning");
    apply(&rig, 21, 8);
    assert_string_equal(rig.value, "ready");
    rig.lease = 0; /* it has expired, as after a pause, and the key with it */
    rig.value[0] = '\0';
    run(&rig, TTL_S * 1000000 / 3);
    assert_string_equal(rig.value, "beginning");
    assert_int_equal(rig.key_lease, rig.lease);
    end(&rig);
}

/* It could be too late: the key may have been gone, and somebody has not waited for this instance. */
TEST(a_value_replaces_only_the_one_before)
{
    rig_t rig = following_rig();
    rig.value[0] = '\0';
    rig.revision = 20;
    apply(&rig, 11, 8);
    assert_string_equal(rig.value, "beginning");
    apply(&rig, 21, 8);
    client_registration_set(rig.registration, slice_str("unready"));
    settle(&rig);
    assert_string_equal(rig.value, "unready");
    end(&rig);
}

TEST(who_becomes_ready_sees_what_others_have_written_meanwhile)
{
    const char *order = "{\"address\":\"a\",\"state\":\"draining\"}";
    rig_t rig = following_rig();
    snprintf(rig.value, sizeof rig.value, "%s", order);
    rig.key_revision = ++rig.revision;
    apply(&rig, 12, 8);
    assert_string_equal(rig.value, order);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_DRAINING);
    end(&rig);
    rig = following_rig();
    snprintf(rig.value, sizeof rig.value, "another's");
    rig.key_lease = 4711;
    rig.key_revision = ++rig.revision;
    apply(&rig, 12, 8);
    assert_string_equal(rig.value, "another's");
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_TAKEN);
    end(&rig);
}

TEST(changes_are_reported_at_once_and_the_rest_with_the_lease)
{
    rig_t rig = following_rig();
    apply(&rig, 11, 8);
    assert_int_equal(rig.reports, 1);
    apply(&rig, 15, 8); /* others' changes */
    run(&rig, 1000000);
    assert_int_equal(rig.reports, 1);
    apply(&rig, 16, 17); /* one that has not been applied */
    run(&rig, 500000);
    assert_int_equal(rig.reports, 1);
    apply(&rig, 17, 17);
    assert_int_equal(rig.reported, 17);
    apply(&rig, 18, 18);
    apply(&rig, 19, 19);
    assert_int_equal(rig.reports, 2);
    run(&rig, 250000);
    assert_int_equal(rig.reported, 19);
    assert_int_equal(rig.reports, 3);
    run(&rig, TTL_S * 1000000);
    assert_int_equal(rig.reports, 6); /* the same again: some may have been lost */
    end(&rig);
}

/* Its thread would never rest otherwise: run() notices that. */
TEST(who_drains_reports_until_it_has_left)
{
    rig_t rig = following_rig();
    apply(&rig, 11, 8);
    client_registration_drain(rig.registration, slice_str("draining"), 60000000, rig.now_us);
    settle(&rig);
    rig.lease = 0;
    rig.value[0] = '\0';
    run(&rig, TTL_S * 1000000);
    assert_string_equal(rig.value, "draining");
    apply(&rig, 30, 30);
    run(&rig, 250000);
    assert_int_equal(rig.reported, 30);
    run(&rig, 60000000);
    assert_int_equal(client_registration_state(rig.registration), CLIENT_REGISTRATION_LEFT);
    unsigned reports = rig.reports;
    uint64_t sent = rig.sent;
    run(&rig, 50000000);
    assert_int_equal(rig.reports, reports);
    assert_int_equal(rig.sent, sent);
    end(&rig);
}
