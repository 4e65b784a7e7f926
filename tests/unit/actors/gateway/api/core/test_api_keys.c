/* With a cluster secret, every method but the health checks needs a valid key. */
#include <stdio.h>

#include "actors/gateway/api/watch_response.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/rights.h"
#include "tests/support/access_rig.h"

enum { EXPIRES_S = 1000 };
static uint64_t wall_s;

static uint64_t read_wall_us(void)
{
    return wall_s * 1000000;
}

static const cluster_secret_t secret = {.built_in = {.tls_key = {1}}, .unix_us = read_wall_us};

static api_rig_t *new_rig(rig_options_t options)
{
    wall_s = 1;
    options.secret = &secret;
    api_rig_t *rig = api_rig_new(&options);
    rig->last_call = 100; /* lower IDs are for the steps of locks */
    api_rig_role(rig, ROLE_FOLLOWER, 2);
    api_rig_restored(rig);
    api_rig_level(rig, FEATURE_LEVEL);
    serve(rig);
    return rig;
}

static api_rig_t *new_with_secret(void)
{
    return new_rig((rig_options_t){0});
}

/* Gives root the keys that start with the bytes `first`, which is built in, to `last`. */
static void store_keys(api_rig_t *rig, uint8_t first, uint8_t last)
{
    auth_user_t root = {.name = slice_str("root")};
    auth_user_add_role(&root, root.name);
    for (uint8_t key = first; key <= last; key++) {
        auth_user_add_credential(&root, &(credential_t){.tls_key = {key},
                                                        .curve_key = {key, 1},
                                                        .expires_s = EXPIRES_S,
                                                        .is_built_in = key == first});
    }
    buf_t row = {0};
    auth_user_encode(&root, &row);
    begin(rig);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, root.name, buf_slice(&row)), 0);
    commit_silently(rig, rig->index + 1);
    buf_deinit(&row);
    auth_user_deinit(&root);
}

static void set_keys(api_rig_t *rig, uint8_t first, uint8_t last)
{
    store_keys(rig, first, last);
    api_rig_applied(rig);
}

#define KEY_2 "tls:0200000000000000000000000000000000000000000000000000000000000000"

static uint64_t start(api_rig_t *rig, method_t method, const char *token, const char *name)
{
    buf_t request = {0};
    uint64_t call = api_rig_begin_as(rig, method, token, name);
    write_request(&request, method, false);
    api_rig_send_bytes(rig, call, request.data, request.len);
    buf_deinit(&request);
    return call;
}

static void expect_only_health(api_rig_t *rig, const char *token, const char *name,
                               api_error_t error)
{
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        uint64_t call = start(rig, method, token, name);
        assert_int_equal(serve(rig), 0);
        if (error == API_NOT_SECURED) {
            rig->core.now_us += 8000000; /* more than the request timeout */
            serve(rig);
        }
        if (strstr(method_info(method)->service, "Health")) {
            assert_true(api_rig_call(rig, call)->count > 0);
            api_call_cancel(rig->api, call);
        } else {
            api_rig_expect_error(rig, call, error);
        }
    }
}

TEST(nothing_is_served_until_the_store_knows_the_secret)
{
    api_rig_t *rig = new_with_secret();
    expect_only_health(rig, NULL, NULL, API_NOT_SECURED);
    set_keys(rig, 2, 3); /* of another secret */
    expect_only_health(rig, NULL, KEY_2, API_NOT_SECURED);
    assert_false(api_status(rig->api).serving);
    uint64_t call = start(rig, METHOD_RANGE, NULL, KEY_2);
    set_keys(rig, 1, 2);
    serve(rig);
    assert_int_equal(api_rig_call(rig, call)->count, 1);
    api_rig_free(&rig);
}

TEST(neither_a_name_nor_a_token_replaces_a_valid_key)
{
    api_rig_t *rig = new_with_secret();
    set_keys(rig, 1, 1);
    log_in(rig, "root", "rootrootrootroot", 1);
    const char *names[] = {NULL, "root", "0100000000000000", KEY_2};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        expect_only_health(rig, NULL, names[i], API_CREDENTIAL_REFUSED);
        expect_only_health(rig, "rootrootrootroot.1", names[i], API_CREDENTIAL_REFUSED);
    }
    set_keys(rig, 1, 2);
    wall_s = EXPIRES_S;
    expect_only_health(rig, "rootrootrootroot.1", KEY_2, API_CREDENTIAL_EXPIRED);
    api_rig_free(&rig);
}

TEST(a_member_catches_up_before_it_refuses_a_key)
{
    api_rig_t *rig = new_with_secret();
    set_keys(rig, 1, 1);
    uint64_t call = start(rig, METHOD_PUT, NULL, KEY_2);
    api_rig_turn(rig);
    api_rig_expect_open(rig, call);
    set_keys(rig, 1, 2);
    assert_int_equal(serve(rig), 1);
    api_rig_free(&rig);
}

TEST(revocation_and_expiry_end_running_calls)
{
    static const method_t methods[] = {METHOD_WATCH,    METHOD_LEASE_KEEP_ALIVE, METHOD_LOCK,
                                       METHOD_SNAPSHOT, METHOD_NATIVE_ENDPOINTS, METHOD_OBSERVE};
    for (size_t i = 0; i < 2 * (sizeof methods / sizeof *methods); i++) {
        api_rig_t *rig = new_with_secret();
        set_keys(rig, 1, 3);
        const rig_call_t *call = api_rig_call(rig, start(rig, methods[i / 2], NULL, KEY_2));
        serve(rig);
        set_keys(rig, 1, 2);
        serve(rig);
        assert_false(call->finished);
        if (i % 2) {
            wall_s = EXPIRES_S;
        } else {
            set_keys(rig, 1, 1);
        }
        serve(rig);
        assert_int_equal(call->code, GRPC_UNAUTHENTICATED);
        api_rig_free(&rig);
    }
}

TEST(a_repaired_store_replaces_the_keys_although_its_auth_revision_is_the_same)
{
    api_rig_t *rig = new_with_secret();
    set_keys(rig, 1, 2);
    uint64_t revision = rights_revision(shared_object(api_rights(rig->api)));
    const rig_call_t *watch = api_rig_call(rig, start(rig, METHOD_WATCH, NULL, KEY_2));
    serve(rig);
    api_rig_restored(rig);
    serve(rig);
    assert_false(watch->finished);

    store_keys(rig, 1, 1);
    begin(rig);
    commit_silently(rig, revision);
    api_rig_restored(rig);
    serve(rig);
    assert_int_equal(watch->code, GRPC_UNAUTHENTICATED);
    expect_only_health(rig, NULL, KEY_2, API_CREDENTIAL_REFUSED);
    api_rig_free(&rig);
}

TEST(events_cannot_overtake_a_revocation)
{
    api_rig_t *rig = new_with_secret();
    set_keys(rig, 1, 2);
    uint64_t call = start(rig, METHOD_WATCH, NULL, KEY_2);
    serve(rig);
    send_watch_item(rig, call, WATCH_ITEM_CREATED);
    store_keys(rig, 1, 1);
    send_watch_item(rig, call, WATCH_ITEM_EVENTS);
    serve(rig);
    assert_int_equal(api_rig_call(rig, call)->count, 1);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_UNAUTHENTICATED);
    api_rig_free(&rig);
}

TEST(a_write_names_its_credential_and_is_not_proposed_again_without_it)
{
    api_rig_t *rig = new_with_secret();
    set_keys(rig, 1, 2);
    serve(rig);
    uint64_t call = start(rig, METHOD_PUT, NULL, KEY_2);
    Etcdserverpb__InternalRaftRequest *entry = next_proposal(rig);
    assert_string_equal(entry->header->username, "root");
    const ProtobufCMessage *header = &entry->header->base;
    assert_true(header->n_unknown_fields > 0);
    assert_memory_equal(header->unknown_fields[header->n_unknown_fields - 1].data + 1,
                        "0200000000000000", CREDENTIAL_ID_TEXT);
    set_keys(rig, 1, 1);
    api_rig_expect_open(rig, call);
    apply_proposal(rig, entry, API_AUTH_OLD_REVISION);
    assert_null(next_proposal(rig));
    assert_true(api_rig_call(rig, call)->finished);
    api_rig_free(&rig);
}

/* ---- --allow-password-login ---- */

#define TOKEN "rootrootrootroot.1"

static api_rig_t *new_with_login(void)
{
    api_rig_t *rig = new_rig((rig_options_t){.allows_passwords = true});
    set_keys(rig, 1, 1);
    log_in(rig, "root", "rootrootrootroot", 1);
    return rig;
}

static void expect_bare_refusal(const rig_call_t *watch, api_error_t error)
{
    const watch_response_t refusal = {.watch_id = -1,
                                      .created = true,
                                      .canceled = true,
                                      .cancel_reason = watch_cancel_reason(error)};
    bytes_t *expected = watch_response_encode(&refusal, &(header_t){0}, 0);
    assert_int_equal(watch->count, 1);
    assert_true(slice_equal(bytes_slice(watch->messages[0]), bytes_slice(expected)));
    bytes_unref(&expected);
}

/* The open methods are listed here, and not taken from methods.h, so that no new row can open one. */
static void expect_only_health_and_login(api_rig_t *rig, const char *token, api_error_t error)
{
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        uint64_t call = start(rig, method, token, NULL);
        assert_int_equal(serve(rig), 0);
        if (method == METHOD_HEALTH_CHECK || method == METHOD_HEALTH_LIST ||
            method == METHOD_HEALTH_WATCH) {
            assert_true(api_rig_call(rig, call)->count > 0);
        } else if (method == METHOD_AUTHENTICATE) {
            api_rig_expect_open(rig, call); /* for the auth actor */
        } else if (method == METHOD_WATCH && token) {
            expect_bare_refusal(api_rig_call(rig, call), error);
        } else {
            api_rig_expect_error(rig, call, error);
            assert_int_equal(api_rig_call(rig, call)->count, 0);
        }
        api_call_cancel(rig->api, call);
    }
}

TEST(without_a_login_a_client_gets_only_health_checks)
{
    api_rig_t *rig = new_with_login();
    expect_only_health_and_login(rig, NULL, API_USER_EMPTY);
    expect_only_health_and_login(rig, "wrongwrongwrongw.1", API_INVALID_AUTH_TOKEN);
    expect_only_health(rig, TOKEN, KEY_2, API_CREDENTIAL_REFUSED);
    api_rig_free(&rig);
}

TEST(a_login_opens_every_method_until_its_token_expires)
{
    api_rig_t *rig = new_with_login();
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        uint64_t id = start(rig, method, TOKEN, NULL);
        serve(rig);
        const rig_call_t *call = api_rig_call(rig, id);
        assert_int_not_equal(call->code, GRPC_UNAUTHENTICATED);
        assert_false(call->finished && strcmp(call->text, api_error_text(API_USER_EMPTY)) == 0);
        api_call_cancel(rig->api, id);
    }
    rig->core.now_us += (uint64_t)24 * 3600 * 1000000;
    serve(rig);
    expect_only_health_and_login(rig, TOKEN, API_INVALID_AUTH_TOKEN);
    api_rig_free(&rig);
}

TEST(no_login_works_until_the_store_knows_the_secret)
{
    api_rig_t *rig = new_rig((rig_options_t){.allows_passwords = true});
    expect_only_health(rig, NULL, NULL, API_NOT_SECURED);
    set_keys(rig, 2, 3); /* of another secret */
    log_in(rig, "root", "rootrootrootroot", 1);
    expect_only_health(rig, TOKEN, NULL, API_NOT_SECURED);
    api_rig_free(&rig);
}

static void revoke_tokens(api_rig_t *rig, const char *user)
{
    msg_t *msg = msg_new(MSG_TOKENS);
    msg->u.tokens = (msg_tokens_t){.change = user ? TOKENS_OF_USER : TOKENS_OF_ALL,
                                   .user = user ? bytes_new(user, strlen(user)) : NULL};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    serve(rig);
}

TEST(running_calls_outlive_their_token_but_not_their_password)
{
    static const method_t methods[] = {METHOD_WATCH,    METHOD_LEASE_KEEP_ALIVE, METHOD_LOCK,
                                       METHOD_SNAPSHOT, METHOD_NATIVE_ENDPOINTS, METHOD_OBSERVE};
    for (size_t i = 0; i < 2 * (sizeof methods / sizeof *methods); i++) {
        api_rig_t *rig = new_with_login();
        method_t method = methods[i / 2];
        const rig_call_t *call = api_rig_call(rig, start(rig, method, TOKEN, NULL));
        serve(rig);
        if (method != METHOD_LOCK && method != METHOD_SNAPSHOT) { /* nobody answers those here */
            rig->core.now_us += (uint64_t)24 * 3600 * 1000000;
        }
        set_keys(rig, 1, 2);
        revoke_tokens(rig, "other");
        assert_false(call->finished);
        revoke_tokens(rig, i % 2 ? "root" : NULL);
        assert_int_equal(call->code, GRPC_UNAVAILABLE);
        api_rig_free(&rig);
    }
}

TEST(every_method_waits_for_a_login_that_another_member_has_applied_first)
{
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        api_rig_t *rig = new_with_login();
        char token[32];
        (void)snprintf(token, sizeof token, "latelatelatelate.%d", (int)rig->index + 1);
        const rig_call_t *call = api_rig_call(rig, start(rig, method, token, NULL));
        api_rig_turn(rig);
        log_in(rig, "root", "latelatelatelate", rig->index + 1);
        set_keys(rig, 1, 1);
        serve(rig);
        assert_int_not_equal(call->code, GRPC_UNAUTHENTICATED);
        api_rig_free(&rig);
    }
}
