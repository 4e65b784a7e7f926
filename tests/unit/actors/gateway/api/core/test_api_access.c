/* Authorization: every method, called by every kind of user. The applier checks writes again; see test_apply_auth.c. */
#include <etcd/raft_internal.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/api/core/core.h"
#include "actors/gateway/api/key_user.h"
#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/version.h"
#include "store/mvcc/auth/auth_rows.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/access_rig.h"
#include "tests/support/test.h"

/* ---- users ---- */

static void put_user(api_rig_t *rig, const char *name, const char *role)
{
    buf_t row = {0};
    auth_user_t user = {.name = slice_str(name)};
    if (role) {
        auth_user_add_role(&user, slice_str(role));
    }
    auth_user_encode(&user, &row);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_USER, slice_str(name), buf_slice(&row)), 0);
    auth_user_deinit(&user);
    buf_deinit(&row);
}

static void put_role(api_rig_t *rig, const char *name, permission_t type)
{
    buf_t row = {0};
    auth_role_t role = {.name = slice_str(name)};
    auth_role_add(&role, &(auth_permission_t){
                             .type = type, .key = slice_str("a/"), .range_end = slice_str("a0")});
    auth_role_encode(&role, &row);
    assert_int_equal(mvcc_auth_put(rig->mvcc, AUTH_ROLE, slice_str(name), buf_slice(&row)), 0);
    auth_role_deinit(&role);
    buf_deinit(&row);
}

static int setup(void **state)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_level(rig, FEATURE_LEVEL);
    begin(rig);
    assert_int_equal(mvcc_lease_grant(rig->mvcc, LEASE, 60), 0);
    mvcc_put_t put = {.key = slice_str("a/x"), .value = slice_str("v"), .lease = LEASE};
    bool existed = false;
    assert_int_equal(mvcc_put(rig->mvcc, &put, NULL, &existed), 0);
    put_role(rig, "reads", PERMISSION_READ);
    put_role(rig, "writes", PERMISSION_WRITE);
    put_user(rig, "reader", "reads");
    put_user(rig, "writer", "writes");
    put_user(rig, "root", "root");
    commit(rig, 9);
    log_in(rig, "reader", "readerreaderread", 1);
    log_in(rig, "writer", "writerwriterwrit", 2);
    log_in(rig, "root", "rootrootrootroot", 3);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

/* ---- every method ---- */

typedef struct {
    const char *token, *common_name;
} caller_sample_t;
enum { NO_ONE, READER, WRITER, ROOT, EXPIRED, FOREIGN, CALLERS };
static const caller_sample_t callers[CALLERS] = {
    [NO_ONE] = {NULL, NULL},
    [READER] = {"readerreaderread.1", NULL},
    [WRITER] = {"writerwriterwrit.2", "reader" /* the token overrides the certificate */},
    [ROOT] = {NULL, "root"},
    [EXPIRED] = {"rootrootrootrooT.3", "root" /* even if it is invalid */},
    [FOREIGN] = {NULL, "stranger"}};

#define OK API_NONE
#define NU API_USER_EMPTY
#define NF API_USER_NOT_FOUND
#define PD API_PERMISSION_DENIED
#define TK API_INVALID_AUTH_TOKEN

/* clang-format off */
static const struct {
    method_t method;
    api_error_t expected[CALLERS];
} matrix[] = {
    {METHOD_RANGE,              {NU, OK, PD, OK, TK, PD}},
    {METHOD_RANGE_STREAM,       {NU, OK, PD, OK, TK, PD}},
    {METHOD_PUT,                {NU, PD, OK, OK, TK, PD}},
    {METHOD_DELETE_RANGE,       {NU, PD, OK, OK, TK, PD}},
    {METHOD_TXN,                {NU, PD, OK, OK, TK, PD}},
    {METHOD_COMPACT,            {NU, PD, PD, OK, TK, NF}},
    {METHOD_WATCH,              {NU, OK, PD, OK, TK, PD}},
    {METHOD_LEASE_GRANT,        {NU, OK, OK, OK, TK, OK}},
    {METHOD_LEASE_REVOKE,       {NU, OK, OK, OK, TK, OK}}, /* the applier checks its keys */
    {METHOD_LEASE_KEEP_ALIVE,   {NU, PD, OK, OK, TK, PD}},
    {METHOD_LEASE_TIME_TO_LIVE, {NU, OK, PD, OK, TK, PD}},
    {METHOD_LEASE_LEASES,       {NU, OK, PD, OK, TK, PD}},
    {METHOD_MEMBER_LIST,        {NU, OK, OK, OK, TK, OK}},
    {METHOD_MEMBER_ADD,         {NU, PD, PD, OK, TK, NF}},
    {METHOD_MEMBER_REMOVE,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_MEMBER_UPDATE,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_MEMBER_PROMOTE,     {NU, PD, PD, OK, TK, NF}},
    {METHOD_STATUS,             {NU, OK, OK, OK, TK, OK}},
    {METHOD_ALARM,              {NU, PD, PD, OK, TK, NF}},
    {METHOD_DEFRAGMENT,         {NU, PD, PD, OK, TK, NF}},
    {METHOD_MOVE_LEADER,        {NU, PD, PD, OK, TK, NF}},
    {METHOD_DOWNGRADE,          {NU, PD, PD, OK, TK, NF}},
    {METHOD_SNAPSHOT,           {NU, PD, PD, OK, TK, NF}},
    {METHOD_HASH,               {NU, PD, PD, OK, TK, NF}},
    {METHOD_HASH_KV,            {NU, PD, PD, OK, TK, NF}},
    {METHOD_LOCK,               {NU, PD, PD, OK, TK, PD}},
    {METHOD_UNLOCK,             {NU, PD, OK, OK, TK, PD}},
    {METHOD_CAMPAIGN,           {NU, PD, PD, OK, TK, PD}},
    {METHOD_PROCLAIM,           {NU, PD, PD, OK, TK, PD}},
    {METHOD_LEADER,             {NU, OK, PD, OK, TK, PD}},
    {METHOD_OBSERVE,            {NU, OK, PD, OK, TK, PD}},
    {METHOD_RESIGN,             {NU, PD, PD, OK, TK, PD}},
    {METHOD_AUTH_ENABLE,        {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_DISABLE,       {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_STATUS,        {OK, OK, OK, OK, OK, OK}},
    {METHOD_AUTHENTICATE,       {OK, OK, OK, OK, OK, OK}},
    {METHOD_AUTH_USER_ADD,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_GET,      {NU, OK, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_LIST,     {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_DELETE,   {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_CHANGE_PASSWORD, {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_GRANT_ROLE,  {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_USER_REVOKE_ROLE, {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_ADD,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_GET,      {NU, OK, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_LIST,     {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_DELETE,   {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_GRANT_PERMISSION,  {NU, PD, PD, OK, TK, NF}},
    {METHOD_AUTH_ROLE_REVOKE_PERMISSION, {NU, PD, PD, OK, TK, NF}},
    {METHOD_HEALTH_CHECK,       {OK, OK, OK, OK, OK, OK}},
    {METHOD_HEALTH_LIST,        {OK, OK, OK, OK, OK, OK}},
    {METHOD_HEALTH_WATCH,       {OK, OK, OK, OK, OK, OK}},
    {METHOD_NATIVE_SNAPSHOT,    {NU, OK, PD, OK, TK, PD}},
    {METHOD_NATIVE_EVENTS,      {NU, OK, PD, OK, TK, PD}},
    {METHOD_NATIVE_RESTORE,     {NU, PD, PD, OK, TK, PD}},
    {METHOD_NATIVE_REPORT,      {NU, PD, OK, OK, TK, PD}},
    {METHOD_NATIVE_APPLIED,     {NU, PD, PD, OK, TK, PD}},
    {METHOD_NATIVE_OVERVIEW,    {NU, OK, OK, OK, TK, OK}},
    {METHOD_NATIVE_TOP,         {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_ENDPOINTS,   {NU, OK, OK, OK, TK, OK}},
    {METHOD_NATIVE_VOTERS,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_CREDENTIAL_CREATE, {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_CREDENTIAL_LIST,   {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_CREDENTIAL_REVOKE, {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_MIGRATE,     {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_BACKUP,      {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_BACKUP_COPIED, {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_BACKUP_RETIRE, {NU, PD, PD, OK, TK, NF}},
    {METHOD_NATIVE_CALLERS,     {OK, OK, OK, OK, OK, OK}}, /* fails for all without a secret */
    {METHOD_NATIVE_MEMBER,      {NU, OK, OK, OK, TK, OK}},
};
/* clang-format on */

static const api_error_t refusals[] = {NU, NF, PD, TK, API_AUTH_OLD_REVISION, API_AUTH_FAILED};

/* Returns the call's authorization error, or API_NONE. Also checks the status code, except for composite RPCs, which
 * fail with UNKNOWN as in etcd. */
static api_error_t refusal_of(api_rig_t *rig, uint64_t id, method_t method)
{
    const rig_call_t *call = api_rig_call(rig, id);
    const char *reason = call->text;
    Etcdserverpb__WatchResponse *response = NULL;
    if (method == METHOD_WATCH && call->count) {
        response = api_rig_next(rig, id, &etcdserverpb__watch_response__descriptor);
        assert_true(response->created && response->canceled && response->watch_id == -1);
        reason = strstr(response->cancel_reason, "etcdserver: ");
        assert_true(
            slice_starts_with(slice_str(response->cancel_reason), slice_str("rpc error: code = ")));
    }
    api_error_t found = API_NONE;
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        if (strcmp(reason, api_error_text(refusals[i])) == 0) {
            found = refusals[i];
        }
    }
    if (found && !response && call->code != GRPC_UNKNOWN) {
        assert_int_equal(call->code, api_error_code(found));
    }
    if (response) {
        api_rig_free_message(response);
    }
    return found;
}

static api_error_t ask(api_rig_t *rig, method_t method, const caller_sample_t *who, bool is_nested)
{
    buf_t request = {0};
    uint64_t call = api_rig_begin_as(rig, method, who->token, who->common_name);
    write_request(&request, method, is_nested);
    api_rig_send_bytes(rig, call, request.data, request.len);
    buf_deinit(&request);
    size_t proposals = serve(rig);
    api_error_t refusal = refusal_of(rig, call, method);
    if (refusal) {
        assert_int_equal(proposals, 0);
    }
    if (!api_rig_call(rig, call)->finished) {
        api_call_cancel(rig->api, call);
        serve(rig);
    }
    return refusal;
}

FIXTURE(setup, teardown)

TEST(every_user_calls_every_method)
{
    api_rig_t *rig = *state;
    bool seen[METHOD_COUNT] = {0};
    for (size_t i = 0; i < sizeof matrix / sizeof *matrix; i++) {
        method_t method = matrix[i].method;
        seen[method] = true;
        for (int who = 0; who < CALLERS; who++) {
            for (int is_nested = 0; is_nested <= (method == METHOD_TXN); is_nested++) {
                api_error_t refusal = ask(rig, method, &callers[who], is_nested);
                if (refusal != matrix[i].expected[who]) {
                    fail_msg("%s, caller %d: \"%s\" instead of \"%s\"", method_info(method)->path,
                             who, api_error_text(refusal), api_error_text(matrix[i].expected[who]));
                }
            }
        }
    }
    for (int method = 0; method < METHOD_COUNT; method++) {
        if (!seen[method]) {
            fail_msg("%s is not in the matrix", method_info((method_t)method)->path);
        }
    }
}

/* ---- the publish socket ---- */

static bool reader_may_subscribe(const api_rig_t *api)
{
    return key_user_may_read(api_rights(api->api), slice_str("reader"), slice_str("a/"),
                             slice_str("a0"));
}

/* Events can reach the gateway before the APPLIED that announces a revocation. */
TEST(catching_up_finds_a_change_that_was_not_announced_yet)
{
    api_rig_t *api = *state;
    int64_t revision = api_status(api->api).revision;
    begin(api);
    put_user(api, "reader", NULL);
    assert_int_equal(
        mvcc_auth_set_state(api->mvcc, &(auth_state_t){.is_enabled = true, .revision = 10}), 0);
    bool existed = false;
    assert_int_equal(mvcc_put(api->mvcc, &(mvcc_put_t){.key = slice_str("a/y")}, NULL, &existed),
                     0);
    mvcc_entry_end(api->mvcc);
    assert_int_equal(mvcc_commit(api->mvcc), 0);
    assert_true(reader_may_subscribe(api));
    assert_int_equal(api_catch_up(api->api, revision + 1), 0);
    assert_false(reader_may_subscribe(api));
    assert_int_equal(api_catch_up(api->api, revision + 2), API_IS_BEHIND);
}

/* ---- the user in log entries ---- */

TEST(an_entry_names_its_user)
{
    api_rig_t *rig = *state;
    uint64_t call = api_rig_begin_as(rig, METHOD_PUT, "writerwriterwrit.2", NULL);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("a/x");
    api_rig_send(rig, call, &put);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    Etcdserverpb__InternalRaftRequest *entry =
        etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
    assert_string_equal(entry->header->username, "writer");
    assert_int_equal(entry->header->auth_revision, 9);
    etcdserverpb__internal_raft_request__free_unpacked(entry, NULL);
    msg_free(&msg);
}

/* ---- tokens ---- */

static void answer_read(api_rig_t *rig, msg_read_t read)
{
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_READ);
    read.read_id = msg->u.read.read_id;
    msg_free(&msg);
    msg = msg_new(MSG_READ_AT);
    msg->u.read = read;
    core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
}

TEST(a_token_of_another_log_is_refused_like_an_expired_one_without_a_timeout)
{
    const caller_sample_t migrated = {"etcdetcdetcdetcd.999999", NULL};
    const method_t methods[] = {
        METHOD_PUT,  METHOD_RANGE,  METHOD_TXN,         METHOD_WATCH,
        METHOD_LOCK, METHOD_STATUS, METHOD_LEASE_GRANT, METHOD_LEASE_KEEP_ALIVE};
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        assert_int_equal(ask(*state, methods[i], &migrated, false), TK);
    }
}

/* A sole voter needs no read index, and another gateway may already have answered the login. */
TEST(a_login_that_is_stored_but_not_announced_yet_is_waited_for)
{
    api_rig_t *rig = *state;
    uint64_t call = api_rig_begin_as(rig, METHOD_STATUS, "etcdetcdetcdetcd.999999", NULL);
    api_rig_send_bytes(rig, call, NULL, 0);
    answer_read(rig, (msg_read_t){.index = rig->index, .is_free = true});
    serve(rig);
    api_rig_expect_error(rig, call, API_INVALID_AUTH_TOKEN);

    begin(rig);
    commit_silently(rig, 9);
    char token[40];
    snprintf(token, sizeof token, "latelatelatelate.%d", (int)rig->index);
    call = api_rig_begin_as(rig, METHOD_STATUS, token, NULL);
    api_rig_send_bytes(rig, call, NULL, 0);
    serve(rig);
    api_rig_expect_open(rig, call);
    log_in(rig, "reader", "latelatelatelate", rig->index);
    api_rig_applied(rig);
    serve(rig);
    assert_int_equal(api_rig_call(rig, call)->count, 1);
}

TEST(a_token_of_a_login_that_is_not_applied_here_yet_is_waited_for)
{
    api_rig_t *rig = *state;
    uint64_t index = rig->index + 1;
    char token[40];
    snprintf(token, sizeof token, "latelatelatelate.%d", (int)index);
    uint64_t call = api_rig_begin_as(rig, METHOD_STATUS, token, NULL);
    api_rig_send_bytes(rig, call, NULL, 0);
    answer_read(rig, (msg_read_t){.index = index});
    serve(rig);
    api_rig_expect_open(rig, call);
    log_in(rig, "reader", "latelatelatelate", index);
    api_rig_put(rig, "b", "v");
    serve(rig);
    assert_string_equal(api_rig_call(rig, call)->text, "");
    assert_int_equal(api_rig_call(rig, call)->count, 1);
}

/* Any client can forge a token with an index far in the future. */
TEST(requests_that_wait_for_a_login_use_bounded_memory)
{
    enum { CALLS = 4, BYTES = 4 << 20 };
    api_rig_t *rig = *state;
    rig->memory.limit = 256 << 20;
    rig->memory.allocated = 163 << 20; /* leaves 13 MiB for requests */
    void *body = xcalloc(1, BYTES);
    uint64_t calls[CALLS];
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < CALLS; i++) {
            calls[i] = api_rig_begin_as(rig, METHOD_PUT, "nobodynobodynobo.999999", NULL);
            api_rig_send_bytes(rig, calls[i], body, BYTES);
        }
        api_rig_turn(rig);
        api_rig_expect_open(rig, calls[0]);
        api_rig_expect_open(rig, calls[CALLS - 2]);
        api_rig_expect_error(rig, calls[CALLS - 1], API_TOO_MANY_REQUESTS);
        for (int i = 0; i < CALLS - 1; i++) {
            api_call_cancel(rig->api, calls[i]);
        }
    }
    free(body);
}

TEST(a_token_expires_after_its_last_use_and_is_revoked_with_its_user)
{
    api_rig_t *rig = *state;
    const uint64_t ttl_us = 300000000;
    for (int i = 0; i < 3; i++) {
        rig->core.now_us += ttl_us - 1;
        assert_int_equal(ask(rig, METHOD_STATUS, &callers[READER], false), OK);
    }
    assert_int_equal(ask(rig, METHOD_STATUS, &callers[WRITER], false), TK);
    msg_t *msg = msg_new(MSG_TOKENS);
    msg->u.tokens.change = TOKENS_OF_USER;
    msg->u.tokens.user = bytes_new("reader", 6);
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    assert_int_equal(ask(rig, METHOD_STATUS, &callers[READER], false), TK);
}

/* ---- permission changes ---- */

static uint64_t watch(api_rig_t *rig, const char *token)
{
    buf_t request = {0};
    uint64_t call = api_rig_begin_as(rig, METHOD_WATCH, token, NULL);
    write_request(&request, METHOD_WATCH, false);
    api_rig_send_bytes(rig, call, request.data, request.len);
    buf_deinit(&request);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
    msg_free(&msg);
    return call;
}

static Etcdserverpb__WatchResponse *next_response(api_rig_t *rig, uint64_t call)
{
    return api_rig_next(rig, call, &etcdserverpb__watch_response__descriptor);
}

TEST(a_watch_is_cancelled_when_its_permission_is_revoked)
{
    api_rig_t *rig = *state;
    uint64_t call = watch(rig, "readerreaderread.1");
    send_watch_item(rig, call, WATCH_ITEM_CREATED);
    api_rig_free_message(next_response(rig, call));
    begin(rig);
    put_user(rig, "reader", "writes");
    commit(rig, 10);
    Etcdserverpb__WatchResponse *response = next_response(rig, call);
    assert_true(response->canceled);
    assert_string_equal(response->cancel_reason,
                        "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    assert_int_equal(response->header->revision, 0); /* resuming from it would skip events */
    api_rig_free_message(response);
    send_watch_item(rig, call, WATCH_ITEM_EVENTS); /* was already in flight */
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CANCEL);
    msg_free(&msg);
    send_watch_item(rig, call, WATCH_ITEM_CANCELED);
    api_rig_expect_open(rig, call); /* neither was passed on to the client */
}

TEST(events_cannot_overtake_the_loss_of_a_permission)
{
    api_rig_t *rig = *state;
    uint64_t call = watch(rig, "readerreaderread.1");
    send_watch_item(rig, call, WATCH_ITEM_CREATED);
    api_rig_free_message(next_response(rig, call));
    begin(rig);
    put_user(rig, "reader", "writes");
    commit_silently(rig, 10);
    send_watch_item(rig, call, WATCH_ITEM_EVENTS);
    Etcdserverpb__WatchResponse *response = next_response(rig, call);
    assert_true(response->canceled);
    api_rig_free_message(response);
    serve(rig);
    api_rig_expect_open(rig, call);
}

TEST(watchers_that_lose_their_permission_are_cancelled_in_the_order_of_their_ids)
{
    enum { WATCHERS = 20 };
    api_rig_t *rig = *state;
    uint64_t call = watch(rig, "readerreaderread.1");
    buf_t request = {0};
    write_request(&request, METHOD_WATCH, false);
    for (int i = 1; i < WATCHERS; i++) {
        api_rig_send_bytes(rig, call, request.data, request.len);
        api_rig_turn(rig);
        msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
        msg_free(&msg);
    }
    buf_deinit(&request);
    begin(rig);
    put_user(rig, "reader", "writes");
    commit(rig, 10);
    api_rig_turn(rig);
    for (int id = 0; id < WATCHERS; id++) {
        msg_t *msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CANCEL);
        assert_int_equal(msg->u.watch_stream.watch_id, id);
        msg_free(&msg);
    }
}

/* This includes watches that were created before authentication was enabled. */
TEST(an_anonymous_watch_is_cancelled_when_authentication_is_enabled)
{
    api_rig_t *rig = api_rig_new_ready();
    uint64_t call = watch(rig, NULL);
    begin(rig);
    put_user(rig, "root", "root");
    commit(rig, 3);
    api_rig_expect_open(rig, call); /* its creation has to be answered first */
    send_watch_item(rig, call, WATCH_ITEM_CREATED);
    Etcdserverpb__WatchResponse *response = next_response(rig, call);
    assert_true(response->created && !response->canceled);
    api_rig_free_message(response);
    response = next_response(rig, call);
    assert_true(response->canceled);
    assert_string_equal(response->cancel_reason,
                        "rpc error: code = InvalidArgument desc = etcdserver: user name is empty");
    api_rig_free_message(response);
    api_rig_free(&rig);
}

/* The store is ahead of the APPLIED messages. A read is checked against the permissions in its own view. */
TEST(a_read_is_checked_against_what_it_reads_from)
{
    api_rig_t *rig = *state;
    begin(rig);
    put_user(rig, "reader", "writes");
    auth_state_t state_now = {.is_enabled = true, .revision = 10};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &state_now), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_put(rig, "b", "v"); /* this APPLIED does not report the change of users yet */
    assert_int_equal(ask(rig, METHOD_RANGE, &callers[READER], false), PD);
}

/* A member that catches up can apply the first user, `auth enable` and later writes in one batch, before the gateway
 * has heard of any user. */
TEST(a_read_sees_enabled_authentication_before_it_is_announced)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_put(rig, "a", "v"); /* makes the next read take a new view */
    begin(rig);
    put_user(rig, "root", "root");
    auth_state_t enforced = {.is_enabled = true, .revision = 3};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &enforced), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_text("a");
    range.serializable = true;
    uint64_t call = api_rig_begin(rig, METHOD_RANGE);
    api_rig_send(rig, call, &range);
    api_rig_turn(rig);
    rig->core.now_us += LIMIT_RECHECK_US;
    api_rig_turn(rig);
    api_rig_expect_error(rig, call, NU);
    api_rig_free(&rig);
}

/* ---- passwords ---- */

static bool has_word(const bytes_t *bytes, const char *word)
{
    slice_t text = bytes_slice(bytes);
    return memmem(text.data, text.len, word, strlen(word)) != NULL;
}

/* UserAdd{name, password}, with the token. */
static void add_user(api_rig_t *rig, const char *token)
{
    buf_t request = {0};
    text(&request, 1, "eve");
    text(&request, 2, "secret");
    bytes_t *message = buf_bytes(&request);
    bytes_t *seen = bytes_ref(message);
    uint64_t call = api_rig_begin_as(rig, METHOD_AUTH_USER_ADD, token, NULL);
    api_call_message(rig->api, call, &message, rig->core.now_us);
    api_call_cancel(rig->api, call);
    assert_false(has_word(seen, "secret"));
    bytes_unref(&seen);
    buf_deinit(&request);
}

TEST(a_password_does_not_outlast_its_request)
{
    api_rig_t *rig = *state;
    add_user(rig, "rootrootrootroot.3");
    add_user(rig, "readerreaderread.1");       /* is denied */
    add_user(rig, "nobodynobodynobo.9999999"); /* is held */
}

TEST(a_request_that_exceeds_the_memory_budget_is_wiped)
{
    api_rig_t *rig = *state;
    const char *tokens[] = {"nobodynobodynobo.999999", "rootrootrootroot.3"};
    for (size_t i = 0; i < 2; i++) {
        rig->memory.limit = SIZE_MAX;
        uint64_t call = api_rig_begin_as(rig, METHOD_AUTH_USER_ADD, tokens[i], NULL);
        rig->memory.limit = 0;
        static const char request[8192] = "secret";
        bytes_t *message = bytes_new(request, sizeof request);
        bytes_t *seen = bytes_ref(message);
        api_call_message(rig->api, call, &message, rig->core.now_us);
        api_rig_expect_error(rig, call, API_TOO_MANY_REQUESTS);
        assert_false(has_word(seen, "secret"));
        bytes_unref(&seen);
    }
}

/* ---- before the store is open ---- */

TEST(no_request_bypasses_authentication_before_the_store_is_open)
{
    const method_t methods[] = {METHOD_MOVE_LEADER, METHOD_MEMBER_LIST, METHOD_STATUS,
                                METHOD_LEASE_GRANT, METHOD_LEASE_LEASES};
    enum { CALLS = sizeof methods / sizeof *methods };
    api_rig_t *rig = api_rig_new(NULL);
    begin(rig);
    put_user(rig, "root", "root");
    auth_state_t enforced = {.is_enabled = true, .revision = 3};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &enforced), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    uint64_t calls[CALLS];
    for (size_t i = 0; i < CALLS; i++) {
        calls[i] = api_rig_begin(rig, methods[i]);
        api_rig_send_bytes(rig, calls[i], NULL, 0);
        api_rig_turn(rig);
        api_rig_expect_open(rig, calls[i]);
    }
    assert_false(api_knows_users(rig->api));
    api_rig_restored(rig);
    api_rig_turn(rig);
    serve(rig);
    assert_true(api_knows_users(rig->api));
    for (size_t i = 0; i < CALLS; i++) {
        api_rig_expect_error(rig, calls[i], NU);
    }
    api_rig_free(&rig);
}

/* A watch and a write arrive with a certificate or a token. The token's login is applied later. */
TEST(an_early_client_is_identified_once_the_store_is_open)
{
    api_rig_t *rig = api_rig_new(NULL);
    begin(rig);
    put_user(rig, "root", "root");
    auth_state_t enforced = {.is_enabled = true, .revision = 3};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &enforced), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    api_rig_role(rig, ROLE_LEADER, RIG_MEMBER_ID);
    uint64_t index = rig->index + 1;
    char token[40];
    snprintf(token, sizeof token, "latelatelatelate.%d", (int)index);
    buf_t request = {0};
    uint64_t stream = api_rig_begin_as(rig, METHOD_WATCH, token, NULL);
    write_request(&request, METHOD_WATCH, false);
    api_rig_send_bytes(rig, stream, request.data, request.len);
    buf_clear(&request);
    uint64_t put = api_rig_begin_as(rig, METHOD_PUT, NULL, "root");
    write_request(&request, METHOD_PUT, false);
    api_rig_send_bytes(rig, put, request.data, request.len);
    buf_deinit(&request);
    api_rig_turn(rig);
    api_rig_restored(rig);
    api_rig_turn(rig);
    msg_t *msg = core_test_expect(&rig->core, ACTOR_REPLICATOR, MSG_PROPOSE);
    slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
    assert_non_null(memmem(payload.data, payload.len, "root", 4));
    msg_free(&msg);
    assert_int_equal(api_rig_call(rig, stream)->count, 0);
    answer_read(rig, (msg_read_t){.index = index});
    log_in(rig, "root", "latelatelatelate", index);
    api_rig_put(rig, "b", "v");
    api_rig_turn(rig);
    msg = core_test_expect(&rig->core, ACTOR_WATCH, MSG_WATCH_CREATE);
    msg_free(&msg);
    assert_int_equal(api_rig_call(rig, stream)->count, 0);
    api_rig_free(&rig);
}

static bool has_gone(void *context, uint64_t call)
{
    (void)context, (void)call;
    return true;
}

TEST(a_write_that_a_change_of_users_overtook_is_not_proposed_again_without_its_client)
{
    api_rig_t *rig = *state;
    uint64_t call = api_rig_begin_as(rig, METHOD_PUT, NULL, "writer");
    api_rig_send_bytes(rig, call, "\x0a\003a/x", 5);
    Etcdserverpb__InternalRaftRequest *entry = next_proposal(rig);
    rig->api->sink.is_abandoned = has_gone;
    apply_proposal(rig, entry, API_AUTH_OLD_REVISION);
    assert_null(next_proposal(rig));
    api_rig_expect_error(rig, call, API_AUTH_OLD_REVISION);
}

TEST(a_write_that_a_change_of_users_overtook_is_proposed_again_if_its_credentials_are_valid)
{
    enum { CERTIFICATE, TOKEN, REVOKED_TOKEN };
    api_rig_t *rig = *state;
    for (uint64_t kind = CERTIFICATE; kind <= REVOKED_TOKEN; kind++) {
        uint64_t call = api_rig_begin_as(
            rig, METHOD_PUT, kind == CERTIFICATE ? NULL : "writerwriterwrit.2", "writer");
        api_rig_send_bytes(rig, call, "\x0a\003a/x", 5);
        Etcdserverpb__InternalRaftRequest *entry = next_proposal(rig);
        assert_int_equal(entry->header->auth_revision, 9 + kind);
        if (kind == REVOKED_TOKEN) {
            msg_t *msg = msg_new(MSG_TOKENS);
            msg->u.tokens =
                (msg_tokens_t){.change = TOKENS_OF_USER, .user = bytes_new("writer", 6)};
            core_test_send(&rig->core, ACTOR_APPLIER, &msg);
        }
        begin(rig);
        put_user(rig, "reader", NULL);
        commit(rig, 10 + kind);
        apply_proposal(rig, entry, API_AUTH_OLD_REVISION);
        entry = next_proposal(rig);
        if (kind == REVOKED_TOKEN) {
            assert_null(entry);
            api_rig_expect_error(rig, call, API_AUTH_OLD_REVISION);
            break;
        }
        api_rig_expect_open(rig, call);
        assert_int_equal(entry->header->auth_revision, 10 + kind);
        assert_string_equal(entry->header->username, "writer");
        assert_memory_equal(entry->put->key.data, "a/x", 3);
        apply_proposal(rig, entry, API_NONE);
        assert_true(api_rig_call(rig, call)->finished && api_rig_call(rig, call)->code == GRPC_OK);
    }
}

/* ---- a stalled store; api_refresh_view asserts that nothing reads it ---- */

static uint64_t start(api_rig_t *rig, method_t method, const caller_sample_t *who)
{
    buf_t request = {0};
    uint64_t call = api_rig_begin_as(rig, method, who->token, who->common_name);
    write_request(&request, method, false);
    api_rig_send_bytes(rig, call, request.data, request.len);
    buf_deinit(&request);
    serve(rig);
    return call;
}

static bool renews(api_rig_t *rig, int who)
{
    return api_rig_call(rig, start(rig, METHOD_LEASE_KEEP_ALIVE, &callers[who]))->count == 1;
}

/* A real switch would wait for the end of the turn. */
static void begin_stall(api_rig_t *rig)
{
    api_rig_turn(rig);
    kv_memory_stall(rig->kv, true);
}

static void end_stall(api_rig_t *rig)
{
    uint64_t due_us = api_ops.deadline(rig->api);
    assert_in_range(due_us, rig->core.now_us + 1, rig->core.now_us + 50000);
    kv_memory_stall(rig->kv, false);
    rig->core.now_us = due_us;
    serve(rig);
}

TEST(a_stall_changes_no_permission)
{
    api_rig_t *rig = *state;
    for (size_t i = 0; i < sizeof matrix / sizeof *matrix; i++) {
        for (int who = 0; who < CALLERS; who++) {
            begin_stall(rig);
            uint64_t call = start(rig, matrix[i].method, &callers[who]);
            kv_memory_stall(rig->kv, false);
            serve(rig);
            assert_int_equal(refusal_of(rig, call, matrix[i].method), matrix[i].expected[who]);
            api_call_cancel(rig->api, call);
            serve(rig);
        }
    }
}

TEST(a_read_waits_for_the_end_of_a_stall)
{
    api_rig_t *rig = *state;
    begin_stall(rig);
    uint64_t call = start(rig, METHOD_RANGE, &callers[READER]);
    api_rig_expect_open(rig, call);
    end_stall(rig);
    api_rig_free_message(
        api_rig_expect_answer(rig, call, &etcdserverpb__range_response__descriptor));
}

TEST(a_stall_keeps_the_metrics_of_the_store)
{
    api_rig_t *rig = *state;
    buf_t before = {0}, during = {0};
    api_space_metrics(rig->api, &before);
    assert_int_equal(api_ops.deadline(rig->api), rig->core.now_us); /* for releasing the store */
    begin_stall(rig);
    api_space_metrics(rig->api, &during);
    assert_true(before.len > 0 && slice_equal(buf_slice(&before), buf_slice(&during)));
    buf_deinit(&before);
    buf_deinit(&during);
}

TEST(during_a_stall_a_lease_is_renewed_by_root_and_by_its_last_user)
{
    api_rig_t *rig = *state;
    assert_true(renews(rig, WRITER));
    begin_stall(rig);
    assert_true(renews(rig, WRITER));
    assert_true(renews(rig, ROOT));
    uint64_t other = start(rig, METHOD_LEASE_KEEP_ALIVE, &callers[READER]);
    api_rig_expect_open(rig, other);
    end_stall(rig);
    api_rig_expect_error(rig, other, API_PERMISSION_DENIED);
}

TEST(a_first_renewal_waits_for_the_end_of_a_stall)
{
    api_rig_t *rig = *state;
    begin_stall(rig);
    uint64_t call = start(rig, METHOD_LEASE_KEEP_ALIVE, &callers[WRITER]);
    api_rig_expect_open(rig, call);
    end_stall(rig);
    assert_int_equal(api_rig_call(rig, call)->count, 1);
}

/* Grants a lease, and returns whether its user can renew it during a stall. */
static bool renews_new_lease(api_rig_t *rig, int64_t id)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.id = id;
    api_rig_send(rig, api_rig_begin_as(rig, METHOD_LEASE_GRANT, callers[READER].token, NULL),
                 &grant);
    Etcdserverpb__InternalRaftRequest *entry = next_proposal(rig);
    Etcdserverpb__LeaseKeepAliveRequest renewal = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    renewal.id = entry->lease_grant->id;
    api_rig_free_message(entry);
    begin_stall(rig);
    uint64_t call = api_rig_begin_as(rig, METHOD_LEASE_KEEP_ALIVE, callers[READER].token, NULL);
    api_rig_send(rig, call, &renewal);
    serve(rig);
    kv_memory_stall(rig->kv, false);
    return api_rig_call(rig, call)->count == 1;
}

TEST(a_grant_counts_as_a_renewal_unless_it_names_the_lease)
{
    assert_true(renews_new_lease(*state, 0));
    assert_false(renews_new_lease(*state, LEASE));
}

TEST(a_refused_renewal_is_not_remembered)
{
    api_rig_t *rig = *state;
    assert_true(renews(rig, WRITER));
    begin(rig);
    bool existed = false;
    mvcc_put_t put = {.key = slice_str("b/x"), .lease = LEASE};
    assert_int_equal(mvcc_put(rig->mvcc, &put, NULL, &existed), 0);
    commit(rig, 9);
    assert_false(renews(rig, WRITER));
    begin_stall(rig);
    assert_false(renews(rig, WRITER));
}

TEST(a_change_of_users_makes_the_gateway_forget_renewals)
{
    api_rig_t *rig = *state;
    assert_true(renews(rig, WRITER));
    begin(rig);
    put_user(rig, "writer", NULL);
    commit(rig, 10);
    serve(rig);
    begin_stall(rig);
    assert_false(renews(rig, WRITER));
}

TEST(a_revocation_that_cannot_be_read_holds_requests_and_events)
{
    api_rig_t *rig = *state;
    assert_true(renews(rig, WRITER));
    uint64_t watch = start(rig, METHOD_WATCH, &callers[READER]);
    send_watch_item(rig, watch, WATCH_ITEM_CREATED);
    api_rig_turn(rig);
    api_rig_free_message(api_rig_next(rig, watch, &etcdserverpb__watch_response__descriptor));
    begin_stall(rig);
    begin(rig);
    put_user(rig, "reader", NULL);
    put_user(rig, "writer", NULL);
    commit(rig, 10);
    send_watch_item(rig, watch, WATCH_ITEM_EVENTS);
    uint64_t renewal = start(rig, METHOD_LEASE_KEEP_ALIVE, &callers[WRITER]);
    uint64_t permitted = start(rig, METHOD_LEASE_KEEP_ALIVE, &callers[ROOT]);
    api_rig_expect_open(rig, watch);
    api_rig_expect_open(rig, renewal);
    end_stall(rig);
    api_rig_expect_error(rig, renewal, API_PERMISSION_DENIED);
    assert_int_equal(api_rig_call(rig, permitted)->count, 1);
    while (api_rig_call(rig, watch)->seen < api_rig_call(rig, watch)->count) {
        Etcdserverpb__WatchResponse *response =
            api_rig_next(rig, watch, &etcdserverpb__watch_response__descriptor);
        assert_int_equal(response->n_events, 0);
        api_rig_free_message(response);
    }
}

TEST(an_outdated_write_is_proposed_again_after_a_stall)
{
    api_rig_t *rig = *state;
    uint64_t call = api_rig_begin_as(rig, METHOD_PUT, callers[WRITER].token, NULL);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = rig_text("a/x");
    api_rig_send(rig, call, &put);
    Etcdserverpb__InternalRaftRequest *entry = next_proposal(rig);
    begin_stall(rig);
    begin(rig);
    commit_silently(rig, 10);
    apply_proposal(rig, entry, API_AUTH_OLD_REVISION);
    assert_null(next_proposal(rig));
    kv_memory_stall(rig->kv, false);
    entry = next_proposal(rig);
    assert_int_equal(entry->header->auth_revision, 10);
    api_rig_free_message(entry);
}
