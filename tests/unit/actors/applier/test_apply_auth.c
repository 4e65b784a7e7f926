/* Users and roles in the log: etcd's results and errors, their effect on later entries, and token notifications. */
#include <stdio.h>

#include "base/prng.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "store/mvcc/auth/rights.h"
#include "tests/support/applier_rig.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/test.h"

enum { USER = 1, ROLE = 2, OPTIONS = 3, HASHED = 4, KEY = 2, RANGE_END = 3, LETTERS = 3 };

typedef struct {
    uint32_t number;
    const char *text;
} field_t;

/* Applies a request with these fields. A field with number 0 ends the list. */
static api_error_t ask(applier_rig_t *rig, uint32_t op, const field_t *fields)
{
    buf_t request = {0};
    for (; fields->number; fields++) {
        buf_field_bytes(&request, fields->number, slice_str(fields->text));
    }
    rig_add_request_of(rig, RIG_ORIGIN, op, buf_slice(&request));
    buf_deinit(&request);
    result_t result = rig_result(rig);
    bytes_unref(&result.body);
    return result.error;
}
#define ASK(rig, op, ...) ask(rig, op, (const field_t[]){__VA_ARGS__, {0, NULL}})

static api_error_t grant(applier_rig_t *rig, const char *role, permission_t type, const char *key,
                         slice_t range_end)
{
    buf_t permission = {0};
    buf_t request = {0};
    auth_permission_encode(&(auth_permission_t){type, slice_str(key), range_end}, &permission);
    buf_field_bytes(&request, 1, slice_str(role));
    buf_field_bytes(&request, 2, buf_slice(&permission));
    rig_add_request_of(rig, RIG_ORIGIN, OP_ROLE_GRANT_PERMISSION, buf_slice(&request));
    buf_deinit(&request);
    buf_deinit(&permission);
    return rig_result(rig).error;
}

static uint64_t revision(applier_rig_t *rig)
{
    auth_state_t state;
    assert_int_equal(mvcc_auth_state(kv_latest(rig_kv(rig)), &state), 0);
    return state.revision;
}

static void expect_user(applier_rig_t *rig, const char *name, const char *password,
                        const char *roles)
{
    kv_value_t row = {0};
    auth_user_t user;
    buf_t found = {0};
    assert_int_equal(mvcc_auth_get(kv_latest(rig_kv(rig)), AUTH_USER, slice_str(name), &row), 0);
    assert_int_equal(auth_user_decode(kv_value_slice(&row), &user), 0);
    assert_true(slice_equal(user.name, slice_str(name)));
    assert_true(slice_equal(user.password, slice_str(password)));
    for (size_t i = 0; i < user.role_count; i++) {
        buf_append(&found, user.roles[i].data, user.roles[i].len);
        buf_byte(&found, ' ');
    }
    assert_true(slice_equal(buf_slice(&found), slice_str(roles)));
    buf_deinit(&found);
    auth_user_deinit(&user);
    kv_value_deinit(&row);
}

static int list_permissions(void *context, slice_t name, slice_t row)
{
    buf_t *out = context;
    auth_role_t role;
    assert_int_equal(auth_role_decode(row, &role), 0);
    assert_true(slice_equal(role.name, name));
    for (size_t i = 0; i < role.permission_count; i++) {
        const auth_permission_t *permission = &role.permissions[i];
        buf_printf(out, "%c%.*s-%.*s ", "rwb"[permission->type], (int)permission -> key.len,
                   (const char *)permission->key.data, (int)permission->range_end.len,
                   (const char *)permission->range_end.data);
    }
    auth_role_deinit(&role);
    return 0;
}

static void expect_permissions(applier_rig_t *rig, const char *expected)
{
    buf_t found = {0};
    assert_int_equal(mvcc_auth_each(kv_latest(rig_kv(rig)), AUTH_ROLE, list_permissions, &found),
                     0);
    assert_true(slice_equal(buf_slice(&found), slice_str(expected)));
    buf_deinit(&found);
}

TEST(users_change_as_in_etcd)
{
    applier_rig_t *rig = rig_new(1000);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, ""}), API_USER_EMPTY);
    assert_int_equal(revision(rig), 0);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_AUTH_REVISION), 1);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}, {HASHED, "c2VjcmV0"}), 0);
    assert_int_equal(revision(rig), 2);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), API_USER_EXISTS);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "eve"}, {HASHED, "%"}), API_NO_PASSWORD_USER);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "bot"}, {OPTIONS, "\x08\x01"}), 0);
    assert_int_equal(ASK(rig, OP_USER_CHANGE_PASSWORD, {USER, "eve"}), API_USER_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_USER_CHANGE_PASSWORD, {USER, "ada"}, {3, "b3RoZXI="}), 0);
    assert_int_equal(ASK(rig, OP_USER_CHANGE_PASSWORD, {USER, "bot"}, {3, "b3RoZXI="}), 0);
    assert_int_equal(revision(rig), 5);
    expect_user(rig, "ada", "other", "");
    expect_user(rig, "bot", "", "");
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "eve"}, {ROLE, "r"}), API_USER_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), API_ROLE_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "root"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), 0);
    assert_int_equal(revision(rig), 8);
    expect_user(rig, "ada", "other", "r root ");
    assert_int_equal(ASK(rig, OP_USER_REVOKE_ROLE, {USER, "bot"}, {ROLE, "r"}),
                     API_ROLE_NOT_GRANTED);
    assert_int_equal(ASK(rig, OP_USER_REVOKE_ROLE, {USER, "ada"}, {ROLE, "root"}), 0);
    expect_user(rig, "ada", "other", "r ");
    assert_int_equal(ASK(rig, OP_USER_DELETE, {USER, "bot"}), 0);
    assert_int_equal(ASK(rig, OP_USER_DELETE, {USER, "bot"}), API_USER_NOT_FOUND);
    assert_int_equal(revision(rig), 10);
    assert_int_equal(metrics_get(&rig->metrics, METRIC_AUTH_REVISION), 10);
    rig_destroy(&rig);
}

TEST(roles_change_as_in_etcd)
{
    applier_rig_t *rig = rig_new(1000);
    slice_t none = slice(NULL, 0);
    slice_t open = slice("", 1);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, ""}), API_ROLE_EMPTY);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), API_ROLE_EXISTS);
    assert_int_equal(ASK(rig, OP_ROLE_GRANT_PERMISSION, {1, "r"}), API_PERMISSION_NOT_GIVEN);
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "", none), API_INVALID_AUTH_MGMT);
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "b", slice_str("a")), API_INVALID_AUTH_MGMT);
    assert_int_equal(grant(rig, "s", PERMISSION_READ, "b", none), API_ROLE_NOT_FOUND);
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "k", none), 0);
    assert_int_equal(grant(rig, "r", PERMISSION_WRITE, "z", slice_str("zz")), 0);
    assert_int_equal(grant(rig, "r", PERMISSION_READWRITE, "k", slice_str("m")), 0);
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "b", slice_str("c")), 0);
    expect_permissions(rig, "rb-c rk- bk-m wz-zz ");
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "k", slice_str("m")), 0);
    expect_permissions(rig, "rb-c rk- rk-m wz-zz ");
    assert_int_equal(revision(rig), 7);
    assert_int_equal(ASK(rig, OP_ROLE_REVOKE_PERMISSION, {1, "r"}, {KEY, "k"}, {RANGE_END, "n"}),
                     API_PERMISSION_NOT_GRANTED);
    assert_int_equal(ASK(rig, OP_ROLE_REVOKE_PERMISSION, {1, "s"}, {KEY, "k"}), API_ROLE_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_ROLE_REVOKE_PERMISSION, {1, "r"}, {KEY, "k"}), 0);
    expect_permissions(rig, "rb-c rk-m wz-zz ");
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "zzz", open), 0);

    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), 0);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "eve"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "root"}), 0);
    uint64_t before = revision(rig);
    assert_int_equal(ASK(rig, OP_ROLE_DELETE, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_DELETE, {1, "r"}), API_ROLE_NOT_FOUND);
    assert_int_equal(revision(rig), before + 1);
    expect_user(rig, "ada", "", "root ");
    expect_permissions(rig, "");
    rig_destroy(&rig);
}

static void as(applier_rig_t *rig, const char *user)
{
    rig->user = user;
    rig->auth_revision = revision(rig);
}

/* Creates root, and eve, who may write "e" and read "p". */
static applier_rig_t *rig_with_users(void)
{
    applier_rig_t *rig = rig_new(1000);
    assert_int_equal(ASK(rig, OP_AUTH_ENABLE, {9, ""}), API_ROOT_USER_NOT_EXIST);
    assert_int_equal(ASK(rig, OP_AUTHENTICATE, {USER, "root"}, {LETTERS, "abc"}),
                     API_AUTH_NOT_ENABLED);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "root"}, {HASHED, "c2VjcmV0"}), 0);
    assert_int_equal(ASK(rig, OP_AUTH_ENABLE, {9, ""}), API_ROOT_ROLE_NOT_EXIST);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "root"}, {ROLE, "root"}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), 0);
    assert_int_equal(grant(rig, "r", PERMISSION_WRITE, "e", slice(NULL, 0)), 0);
    assert_int_equal(grant(rig, "r", PERMISSION_READ, "p", slice(NULL, 0)), 0);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "eve"}, {HASHED, "c2VjcmV0"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "eve"}, {ROLE, "r"}), 0);
    uint64_t before = revision(rig);
    assert_int_equal(ASK(rig, OP_AUTH_ENABLE, {9, ""}), 0);
    assert_int_equal(revision(rig), before);
    return rig;
}

TEST(root_cannot_be_removed_while_authentication_is_enabled)
{
    applier_rig_t *rig = rig_with_users();
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "s"}), API_USER_EMPTY);
    as(rig, "mallory");
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "s"}), API_USER_NOT_FOUND);
    as(rig, "eve");
    assert_int_equal(ASK(rig, OP_AUTH_DISABLE, {9, ""}), API_PERMISSION_DENIED);
    as(rig, "root");
    assert_int_equal(ASK(rig, OP_AUTH_ENABLE, {9, ""}), 0);
    assert_int_equal(ASK(rig, OP_USER_DELETE, {USER, "root"}), API_INVALID_AUTH_MGMT);
    assert_int_equal(ASK(rig, OP_USER_REVOKE_ROLE, {USER, "root"}, {ROLE, "root"}),
                     API_INVALID_AUTH_MGMT);
    assert_int_equal(ASK(rig, OP_ROLE_DELETE, {1, "root"}), API_INVALID_AUTH_MGMT);
    uint64_t before = revision(rig);
    assert_int_equal(ASK(rig, OP_AUTH_DISABLE, {9, ""}), 0);
    assert_int_equal(revision(rig), before + 1);
    rig->user = NULL;
    assert_int_equal(ASK(rig, OP_AUTH_DISABLE, {9, ""}), 0);
    assert_int_equal(ASK(rig, OP_USER_DELETE, {USER, "root"}), 0);
    rig_destroy(&rig);
}

static api_error_t put(applier_rig_t *rig, const char *key)
{
    result_t result = rig_put(rig, key, "v");
    bytes_unref(&result.body); /* a denial describes the missing right */
    return result.error;
}

TEST(a_write_is_checked_when_it_is_applied)
{
    applier_rig_t *rig = rig_with_users();
    assert_int_equal(put(rig, "e"), API_USER_EMPTY);
    as(rig, "eve");
    assert_int_equal(put(rig, "e"), 0);
    assert_int_equal(put(rig, "f"), API_PERMISSION_DENIED);
    Etcdserverpb__DeleteRangeRequest delete = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    delete.key = pb_text("e");
    delete.range_end = pb_text("f");
    rig_add_request(rig, RIG_DELETE_RANGE, &delete.base);
    rig_expect(rig, API_PERMISSION_DENIED, 0);
    Etcdserverpb__PutRequest mine = put_request("e", "w");
    Etcdserverpb__PutRequest other = put_request("f", "w");
    Etcdserverpb__RequestOp ops[] = {ETCDSERVERPB__REQUEST_OP__INIT,
                                     ETCDSERVERPB__REQUEST_OP__INIT};
    ops[0].request_case = ops[1].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    ops[0].request_put = &mine;
    ops[1].request_put = &other;
    Etcdserverpb__RequestOp *success[] = {&ops[0], &ops[1]};
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = success;
    txn.n_success = 2;
    rig_add_request(rig, RIG_TXN, &txn.base);
    rig_expect(rig, API_PERMISSION_DENIED, 0);
    assert_false(rig_exists(rig, "f"));
    assert_int_equal(rig_put(rig, "e", "v").revision, 3); /* only the first put took effect */
    rig_destroy(&rig);
}

TEST(a_revoked_permission_takes_effect_within_the_same_span)
{
    applier_rig_t *rig = rig_with_users();
    as(rig, "eve");
    rig_add_put(rig, "e", "1");
    rig->user = "root";
    buf_t request = {0};
    buf_field_bytes(&request, 1, slice_str("eve"));
    buf_field_bytes(&request, 2, slice_str("r"));
    rig_add_request_of(rig, RIG_ORIGIN, OP_USER_REVOKE_ROLE, buf_slice(&request));
    buf_deinit(&request);
    rig->user = "eve";
    rig_add_put(rig, "e", "2"); /* admitted before */
    rig->auth_revision++;
    rig_add_put(rig, "e", "3");
    rig_send(rig);
    static const api_error_t expected[] = {API_NONE, API_NONE, API_AUTH_OLD_REVISION,
                                           API_PERMISSION_DENIED};
    actor_id_t to;
    msg_t *msg = NULL;
    size_t results = 0;
    while ((msg = core_test_take(&rig->test, &to))) {
        for (size_t i = 0; msg->kind == MSG_RESULT && i < msg->u.result.count; i++) {
            assert_int_equal(msg->u.result.items[i].error, expected[results++]);
        }
        msg_free(&msg);
    }
    assert_int_equal(results, 4);
    rig_destroy(&rig);
}

static void add_alarm(applier_rig_t *rig, bool by_server)
{
    const alarm_t alarm = {.member_id = RIG_MEMBER, .type = ALARM_NOSPACE, .by_server = by_server};
    buf_t request = {0};
    alarm_request_append(&request, ALARM_ACTIVATE, &alarm);
    rig_add_request_of(rig, RIG_ORIGIN, OP_ALARM, buf_slice(&request));
    buf_deinit(&request);
}

TEST(a_write_of_any_user_may_raise_the_nospace_alarm)
{
    applier_rig_t *rig = rig_with_users();
    as(rig, "eve");
    add_alarm(rig, false);
    rig_expect(rig, API_PERMISSION_DENIED, 0);
    add_alarm(rig, true);
    rig_expect(rig, API_NONE, 1);
    rig_destroy(&rig);
}

TEST(only_the_leader_may_revoke_the_leases_of_other_users)
{
    enum { LEASE = 7 };
    applier_rig_t *rig = rig_with_users();
    slice_t grant_request = slice("\x08\x3c\x10\x07", 4);
    slice_t revoke_request = slice("\x08\x07", 2);
    as(rig, "root");
    rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_GRANT, grant_request);
    rig_expect(rig, API_NONE, 1);
    Etcdserverpb__PutRequest leased = put_request("f", "v");
    leased.lease = LEASE;
    rig_add_request(rig, RIG_PUT, &leased.base);
    rig_expect(rig, API_NONE, 2);
    as(rig, "eve");
    rig_add_request_of(rig, RIG_ORIGIN, RIG_LEASE_REVOKE, revoke_request);
    rig_expect(rig, API_PERMISSION_DENIED, 0);
    leased = put_request("e", "v");
    leased.lease = LEASE;
    rig_add_request(rig, RIG_PUT, &leased.base);
    rig_expect(rig, API_PERMISSION_DENIED, 0);
    rig->user = NULL;
    rig_add_request_of(rig, 0, RIG_LEASE_REVOKE, revoke_request);
    rig_send(rig);
    rig_drain(rig);
    assert_false(rig_exists(rig, "f"));
    rig_destroy(&rig);
}

/* Describes the token changes, such as "issued eve abc@5; ". Both gateways must receive the same. */
static void expect_tokens(applier_rig_t *rig, const char *expected)
{
    static const char *const names[] = {"issued", "user", "all"};
    buf_t heard[GATEWAY_COUNT] = {{0}, {0}};
    bool has_result = false;
    actor_id_t to;
    msg_t *msg = NULL;
    rig_send(rig);
    while ((msg = core_test_take(&rig->test, &to))) {
        has_result = has_result || msg->kind == MSG_RESULT;
        if (msg->kind == MSG_TOKENS) {
            assert_false(has_result);
            const msg_tokens_t *tokens = &msg->u.tokens;
            buf_t *out = &heard[gateway_number(to)];
            buf_text(out, names[tokens->change]);
            buf_byte(out, ' ');
            buf_append(out, bytes_slice(tokens->user).data, bytes_len(tokens->user));
            buf_byte(out, ' ');
            buf_append(out, bytes_slice(tokens->letters).data, bytes_len(tokens->letters));
            buf_text(out, tokens->index == rig->index ? "; " : "?; ");
        }
        msg_free(&msg);
    }
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        assert_true(slice_equal(buf_slice(&heard[i]), slice_str(expected)));
        buf_deinit(&heard[i]);
    }
}

static void add(applier_rig_t *rig, uint32_t op, const char *user, const char *letters)
{
    buf_t request = {0};
    buf_field_bytes(&request, USER, slice_str(user));
    buf_field_bytes(&request, LETTERS, slice_str(letters));
    rig_add_request_of(rig, RIG_ORIGIN, op, buf_slice(&request));
    buf_deinit(&request);
}

TEST(gateways_get_tokens_before_the_results)
{
    applier_rig_t *rig = rig_with_users();
    rig->user = NULL;
    add(rig, OP_AUTHENTICATE, "eve", "abc");
    result_t result = rig_result(rig);
    char token[32];
    int len = snprintf(token, sizeof token, "abc.%u", (unsigned)rig->index);
    assert_int_equal(bytes_slice(result.body).data[1], len);
    assert_memory_equal(bytes_slice(result.body).data + 2, token, (size_t)len);
    bytes_unref(&result.body);
    add(rig, OP_AUTHENTICATE, "eve", "abc");
    expect_tokens(rig, "issued eve abc; ");
    add(rig, OP_AUTHENTICATE, "mallory", "abc");
    expect_tokens(rig, "");
    as(rig, "root");
    add(rig, OP_USER_CHANGE_PASSWORD, "eve", "");
    expect_tokens(rig, "user eve ; ");
    add(rig, OP_USER_DELETE, "eve", "");
    expect_tokens(rig, "user eve ; ");
    add(rig, OP_AUTH_DISABLE, "", "");
    expect_tokens(rig, "all  ; ");
    rig_destroy(&rig);
}

static int note_author(void *context, const mvcc_event_t *event)
{
    buf_t *out = context;
    buf_append(out, event->author.user.data, event->author.user.len);
    buf_byte(out, '@');
    buf_append(out, event->author.address.data, event->author.address.len);
    buf_byte(out, ' ');
    return 0;
}

TEST(each_revision_records_its_author)
{
    applier_rig_t *rig = rig_new(1000);
    rig_add_request_of(rig, RIG_ORIGIN, OP_FEATURE_LEVEL_SET, slice("\x08\x04", 2));
    rig_send(rig);
    rig_drain(rig);
    assert_int_equal(put(rig, "a"), 0);
    rig->user = "ada";
    rig->address = "192.0.2.7:4711";
    assert_int_equal(put(rig, "b"), 0);
    char name[200] = "o"; /* and 63 letters of two bytes are kept */
    for (size_t i = 1; i + 2 < sizeof name; i += 2) {
        memcpy(name + i, "\xc3\xb6", 3);
    }
    rig->user = name;
    rig->address = NULL;
    assert_int_equal(put(rig, "c"), 0);
    buf_t found = {0};
    mvcc_head_t head;
    int64_t next = 0;
    assert_int_equal(mvcc_head(kv_latest(rig_kv(rig)), &head), 0);
    assert_int_equal(mvcc_events(kv_latest(rig_kv(rig)), &head, 2, 4, NULL, 0, false, 100,
                                 note_author, &found, &next),
                     0);
    buf_t expected = {0};
    buf_text(&expected, "@ ada@192.0.2.7:4711 ");
    buf_append(&expected, name, 127);
    buf_text(&expected, "@ ");
    assert_true(slice_equal(buf_slice(&found), buf_slice(&expected)));
    buf_deinit(&found);
    buf_deinit(&expected);
    rig_destroy(&rig);
}

/* ---- credentials ---- */

static api_error_t apply_buf(applier_rig_t *rig, uint32_t op, buf_t *request)
{
    rig_add_request_of(rig, RIG_ORIGIN, op, buf_slice(request));
    buf_deinit(request);
    result_t result = rig_result(rig);
    bytes_unref(&result.body);
    return result.error;
}

/* The secret's keys start with the bytes `key` and `key` + 1. */
static void secure(applier_rig_t *rig, uint8_t key)
{
    buf_t request = {0};
    uint8_t next = (uint8_t)(key + 1);
    credential_encode(&(credential_t){.tls_key = {key}, .curve_key = {key}},
                      PB_SECURE_REQUEST_BUILT_IN, &request);
    credential_encode(&(credential_t){.tls_key = {next}, .curve_key = {next}},
                      PB_SECURE_REQUEST_FIRST_ROOT, &request);
    rig->user = NULL;
    assert_int_equal(apply_buf(rig, OP_SECURE, &request), 0);
    rig->user = "root";
}

static api_error_t add_credential(applier_rig_t *rig, const char *user, uint8_t tls, uint8_t curve)
{
    buf_t request = {0};
    buf_field_bytes(&request, PB_CREDENTIAL_ADD_REQUEST_USER, slice_str(user));
    credential_encode(&(credential_t){.tls_key = {tls}, .curve_key = {curve}},
                      PB_CREDENTIAL_ADD_REQUEST_CREDENTIAL, &request);
    return apply_buf(rig, OP_CREDENTIAL_ADD, &request);
}

static int list_credentials(void *context, slice_t name, slice_t row)
{
    auth_user_t user;
    assert_int_equal(auth_user_decode(row, &user), 0);
    for (size_t i = 0; i < user.credential_count; i++) {
        buf_append(context, name.data, name.len);
        buf_printf(context, "%d ", user.credentials[i].tls_key[0]);
    }
    auth_user_deinit(&user);
    return 0;
}

static void expect_credentials(applier_rig_t *rig, const char *expected)
{
    buf_t found = {0};
    assert_int_equal(mvcc_auth_each(kv_latest(rig_kv(rig)), AUTH_USER, list_credentials, &found),
                     0);
    buf_byte(&found, 0);
    assert_string_equal((const char *)found.data, expected);
    buf_deinit(&found);
}

TEST(only_another_secret_replaces_the_credentials)
{
    applier_rig_t *rig = rig_new(1000);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "root"}, {HASHED, "c2VjcmV0"}), 0);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), 0);
    secure(rig, 1);
    expect_user(rig, "root", "secret", "root ");
    assert_int_equal(add_credential(rig, "ada", 3, 3), 0);
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {2, "root"}), 0);
    uint64_t before = revision(rig);
    secure(rig, 1);
    assert_int_equal(revision(rig), before);
    assert_int_equal(ASK(rig, OP_AUTH_DISABLE, {0, NULL}), 0); /* by a member without the secret */
    secure(rig, 1);
    assert_int_equal(add_credential(rig, "ada", 4, 4), 0);
    expect_credentials(rig, "ada3 ada4 root1 ");
    secure(rig, 7);
    expect_credentials(rig, "root7 root8 ");
    rig_destroy(&rig);
}

TEST(credentials_are_unique_and_last_as_long_as_their_user)
{
    applier_rig_t *rig = rig_new(1000);
    secure(rig, 1);
    assert_int_equal(add_credential(rig, "ada", 3, 3), API_USER_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), 0);
    assert_int_equal(add_credential(rig, "ada", 2, 3), API_CREDENTIAL_EXISTS);
    assert_int_equal(add_credential(rig, "ada", 3, 2), API_CREDENTIAL_EXISTS);
    assert_int_equal(add_credential(rig, "ada", 3, 3), 0);
    assert_int_equal(ASK(rig, OP_USER_CHANGE_PASSWORD, {USER, "ada"}, {3, "b3RoZXI="}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_DELETE, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {1, ""}), API_CREDENTIAL_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {1, "0300000000000000"}, {2, "root"}),
                     API_CREDENTIAL_NOT_FOUND);
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {1, "0100000000000000"}),
                     API_CREDENTIAL_BUILT_IN);
    expect_credentials(rig, "ada3 root1 root2 ");
    assert_int_equal(ASK(rig, OP_USER_DELETE, {USER, "ada"}), 0);
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), 0);
    expect_credentials(rig, "root1 root2 ");
    rig_destroy(&rig);
}

TEST(an_entry_has_no_effect_after_its_credential_is_revoked)
{
    applier_rig_t *rig = rig_new(1000);
    secure(rig, 1);
    rig->credential = "0200000000000000";
    rig->auth_revision = revision(rig);
    assert_int_equal(add_credential(rig, "root", 3, 3), 0);
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {1, rig->credential}), 0);
    assert_int_equal(add_credential(rig, "root", 4, 4), API_CREDENTIAL_REFUSED);
    assert_int_equal(put(rig, "a"), API_CREDENTIAL_REFUSED);
    expect_credentials(rig, "root1 root3 ");
    rig_destroy(&rig);
}

/* A credential that was compiled again would have another address, because the first is still in use. */
TEST(a_change_compiles_no_other_user)
{
    applier_rig_t *rig = rig_new(1000);
    secure(rig, 1);
    shared_t *before = rights_find_shared(rig_kv(rig), revision(rig));
    assert_int_equal(ASK(rig, OP_USER_ADD, {USER, "ada"}), 0);
    assert_int_equal(ASK(rig, OP_ROLE_ADD, {1, "r"}), 0);
    assert_int_equal(ASK(rig, OP_USER_GRANT_ROLE, {USER, "ada"}, {ROLE, "r"}), 0);
    assert_int_equal(add_credential(rig, "ada", 3, 3), 0);
    shared_t *after = rights_find_shared(rig_kv(rig), revision(rig));
    assert_true(before && after);
    assert_true(rights_has_role(shared_object(after), slice_str("ada"), slice_str("r")));
    assert_non_null(rights_built_in_credential(shared_object(before)));
    assert_ptr_equal(rights_built_in_credential(shared_object(after)),
                     rights_built_in_credential(shared_object(before)));
    shared_unref(&before);
    shared_unref(&after);
    rig_destroy(&rig);
}

enum { RANDOM_NAMES = 6 };
static const char *const random_names[RANDOM_NAMES] = {"a", "b", "c", "d", "e", "root"};

static void change_at_random(applier_rig_t *rig, prng_t *random)
{
    const char *user = random_names[prng_below(random, RANDOM_NAMES - 1)];
    const char *role = random_names[prng_below(random, RANDOM_NAMES)];
    const char *key = random_names[prng_below(random, RANDOM_NAMES)];
    uint8_t number = (uint8_t)(3 + prng_below(random, 12));
    char id[CREDENTIAL_ID_TEXT + 1];
    credential_id(&(credential_t){.tls_key = {number}}, id);
    switch (prng_below(random, 16)) {
    case 0: ASK(rig, OP_USER_DELETE, {USER, user}); break;
    case 1: ASK(rig, OP_ROLE_DELETE, {1, role}); break;
    case 2: ASK(rig, OP_USER_REVOKE_ROLE, {USER, user}, {ROLE, role}); break;
    case 3: ASK(rig, OP_ROLE_REVOKE_PERMISSION, {1, role}, {KEY, key}); break;
    case 4: ASK(rig, OP_CREDENTIAL_REVOKE, {1, id}); break;
    case 5: ASK(rig, OP_CREDENTIAL_REVOKE, {2, user}); break;
    case 6:
    case 7: add_credential(rig, user, number, (uint8_t)(3 + prng_below(random, 12))); break;
    case 8:
    case 9: ASK(rig, OP_USER_ADD, {USER, user}); break;
    case 10:
    case 11: ASK(rig, OP_ROLE_ADD, {1, role}); break;
    case 12:
    case 13: ASK(rig, OP_USER_GRANT_ROLE, {USER, user}, {ROLE, role}); break;
    default: grant(rig, role, (permission_t)prng_below(random, 3), key, slice(NULL, 0));
    }
}

/* Appends all that the rights say about the random names. */
static void describe_rights(const shared_t *shared, buf_t *out)
{
    const rights_t *rights = shared_object(shared);
    buf_printf(out, "%zu %zu ", rights_size(rights).stored_bytes,
               rights_size(rights).compiled_bytes);
    for (size_t i = 0; i < (size_t)RANDOM_NAMES * RANDOM_NAMES; i++) {
        const principal_t who = {.user = slice_str(random_names[i / RANDOM_NAMES]),
                                 .revision = rights_revision(rights)};
        const mvcc_interval_t other = {.key = slice_str(random_names[i % RANDOM_NAMES])};
        slice_t holder;
        buf_printf(out, "%d %d %d %d %d,", rights_check(rights, &who, ACCESS_READ, &other),
                   rights_check(rights, &who, ACCESS_WRITE, &other),
                   rights_check_root(rights, &who), rights_has_role(rights, who.user, other.key),
                   rights_find_holder(rights, other.key, &holder));
    }
    const user_credential_t *item = NULL;
    for (size_t i = 0; (item = rights_credential_at(rights, i)); i++) {
        buf_printf(out, "%.*s %s,", (int)item->user.len, (const char *)item->user.data,
                   item->names[CREDENTIAL_BY_ID]);
    }
    for (uint8_t number = 0; number < 16; number++) {
        char name[CREDENTIAL_NAME_SIZE];
        credential_name(CREDENTIAL_BY_CURVE, (uint8_t[CREDENTIAL_KEY_BYTES]){number}, name);
        item = rights_find_credential(rights, slice_str(name));
        buf_printf(out, "%s,", item ? item->names[CREDENTIAL_BY_ID] : "");
    }
    buf_byte(out, 0);
}

static void expect_rights(const shared_t *rights, const buf_t *expected)
{
    buf_t found = {0};
    assert_non_null(rights);
    describe_rights(rights, &found);
    assert_string_equal((const char *)found.data, (const char *)expected->data);
    buf_deinit(&found);
}

static int expect_roles_exist(void *rig, slice_t name, slice_t row)
{
    (void)name;
    auth_user_t user;
    assert_int_equal(auth_user_decode(row, &user), 0);
    for (size_t i = 0; i < user.role_count; i++) {
        kv_value_t role = {0};
        assert_true(slice_equal(user.roles[i], slice_str(ROLE_ROOT)) ||
                    mvcc_auth_get(kv_latest(rig_kv(rig)), AUTH_ROLE, user.roles[i], &role) == 0);
        kv_value_deinit(&role);
    }
    auth_user_deinit(&user);
    return 0;
}

TEST(rights_after_random_changes_equal_those_of_the_rows_and_earlier_ones_stay_unchanged)
{
    applier_rig_t *rig = rig_new(1000);
    prng_t random = {1};
    secure(rig, 1);
    buf_t expected = {0};
    shared_t *shared = NULL;
    for (int i = 0; i < 2000; i++) {
        change_at_random(rig, &random);
        if (shared) {
            expect_rights(shared, &expected);
        }
        shared_unref(&shared);
        assert_int_equal(rights_read(kv_latest(rig_kv(rig)), &shared), 0);
        buf_clear(&expected);
        describe_rights(shared, &expected);
        shared_unref(&shared);
        shared = rights_find_shared(rig_kv(rig), revision(rig));
        expect_rights(shared, &expected);
        assert_int_equal(mvcc_auth_each(kv_latest(rig_kv(rig)), AUTH_USER, expect_roles_exist, rig),
                         0);
    }
    shared_unref(&shared);
    buf_deinit(&expected);
    rig_destroy(&rig);
}

static uint64_t newest_creation_time(applier_rig_t *rig)
{
    kv_value_t row = {0};
    auth_user_t root;
    assert_int_equal(mvcc_auth_get(kv_latest(rig_kv(rig)), AUTH_USER, slice_str("root"), &row), 0);
    assert_int_equal(auth_user_decode(kv_value_slice(&row), &root), 0);
    uint64_t created_s = root.credentials[root.credential_count - 1].created_s;
    auth_user_deinit(&root);
    kv_value_deinit(&row);
    return created_s;
}

TEST(creation_times_are_stored_only_once_all_members_keep_them)
{
    applier_rig_t *rig = rig_new(1000);
    secure(rig, 1);
    for (uint8_t level = LEVEL_CREATION_TIME - 1; level <= LEVEL_CREATION_TIME; level++) {
        buf_t request = {0};
        buf_field_u64(&request, 1, level);
        assert_int_equal(apply_buf(rig, OP_FEATURE_LEVEL_SET, &request), 0);
        request = (buf_t){0};
        buf_field_bytes(&request, PB_CREDENTIAL_ADD_REQUEST_USER, slice_str("root"));
        credential_encode(&(credential_t){.tls_key = {level}, .curve_key = {level}, .created_s = 7},
                          PB_CREDENTIAL_ADD_REQUEST_CREDENTIAL, &request);
        assert_int_equal(apply_buf(rig, OP_CREDENTIAL_ADD, &request), 0);
        assert_int_equal(newest_creation_time(rig), level == LEVEL_CREATION_TIME ? 7 : 0);
    }
    rig_destroy(&rig);
}

TEST(random_credentials_survive_encoding_and_cut_ones_are_rejected)
{
    prng_t prng = {1};
    for (int round = 0; round < 200; round++) {
        credential_t credential = {.expires_s = prng_next(&prng), .is_built_in = round % 2};
        for (size_t i = 0; i < CREDENTIAL_KEY_BYTES; i++) {
            credential.tls_key[i] = (uint8_t)prng_next(&prng);
            credential.curve_key[i] = (uint8_t)prng_next(&prng);
        }
        buf_t wire = {0};
        credential_encode(&credential, 1, &wire);
        slice_t content = slice_skip(buf_slice(&wire), 2);
        credential_t found;
        assert_true(credential_decode(content, &found));
        assert_memory_equal(&found, &credential, offsetof(credential_t, is_built_in) + 1);
        content.len = (size_t)prng_below(&prng, 2 * (2 + CREDENTIAL_KEY_BYTES));
        assert_false(credential_decode(content, &found));
        buf_deinit(&wire);
    }
}

/* Lets two seconds pass, and returns true if the applier asks for a flush. */
static bool flushes_soon(applier_rig_t *rig)
{
    bool flushes = false;
    actor_id_t to = ACTOR_NONE;
    rig->test.now_us += 2000000;
    core_test_flush(&rig->test);
    for (msg_t *msg = NULL; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
        flushes |= msg->kind == MSG_FLUSH;
    }
    return flushes;
}

TEST(a_revocation_is_flushed_so_that_a_restart_cannot_undo_it)
{
    applier_rig_t *rig = rig_new(1000);
    secure(rig, 1);
    rig->credential = "0100000000000000";
    assert_int_equal(ASK(rig, OP_CREDENTIAL_REVOKE, {2, "root"}), 0);
    assert_true(flushes_soon(rig));
    assert_false(flushes_soon(rig));
    rig_destroy(&rig);
}
