/* What each method does while a full disk has frozen the member. A new method fails until it is listed here. */
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

typedef enum {
    UNLISTED,
    WITHHELD,      /* only a member that is not frozen serves it */
    NEEDS_CLUSTER, /* it cannot succeed without a read index or a log entry */
    UNAFFECTED     /* it returns no keys, and clients or operators need it */
} expectation_t;

#define SERIALIZABLE_RANGE "\x0a\x01k\x38\x01"
#define NAME               "\x0a\x01k"

/* clang-format off */
static const struct {
    expectation_t expected;
    const char *request;
} methods[METHOD_COUNT] = {
    [METHOD_RANGE] = {WITHHELD, SERIALIZABLE_RANGE},
    [METHOD_RANGE_STREAM] = {WITHHELD, SERIALIZABLE_RANGE},
    [METHOD_TXN] = {WITHHELD, "\x12\x07\x0a\x05" SERIALIZABLE_RANGE},
    [METHOD_WATCH] = {WITHHELD, "\x0a\x03" NAME},
    [METHOD_LOCK] = {WITHHELD, NAME},
    [METHOD_CAMPAIGN] = {WITHHELD, NAME},
    [METHOD_OBSERVE] = {WITHHELD, NAME},
    [METHOD_LEASE_TIME_TO_LIVE] = {WITHHELD, "\x08\x01\x10\x01"}, /* with its keys */
    [METHOD_LEASE_KEEP_ALIVE] = {WITHHELD, "\x08\x01"},
    [METHOD_LEASE_LEASES] = {WITHHELD, ""},
    [METHOD_SNAPSHOT] = {WITHHELD, ""},
    [METHOD_NATIVE_SNAPSHOT] = {WITHHELD, "\x0a\x02" "Ek\x20\x01"},
    [METHOD_NATIVE_EVENTS] = {WITHHELD, "\x0a\x02" "Ek"},
    [METHOD_PUT] = {NEEDS_CLUSTER, NAME},
    [METHOD_DELETE_RANGE] = {NEEDS_CLUSTER, NAME},
    [METHOD_UNLOCK] = {NEEDS_CLUSTER, NAME},
    [METHOD_LEADER] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTHENTICATE] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_ADD] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_GET] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_DELETE] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_CHANGE_PASSWORD] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_GRANT_ROLE] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_USER_REVOKE_ROLE] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_ROLE_ADD] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_ROLE_GET] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_ROLE_DELETE] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_ROLE_GRANT_PERMISSION] = {NEEDS_CLUSTER, NAME},
    [METHOD_AUTH_ROLE_REVOKE_PERMISSION] = {NEEDS_CLUSTER, NAME},
    [METHOD_NATIVE_CALLERS] = {NEEDS_CLUSTER, NAME},
    [METHOD_NATIVE_CREDENTIAL_CREATE] = {NEEDS_CLUSTER, NAME},
    [METHOD_NATIVE_CREDENTIAL_REVOKE] = {NEEDS_CLUSTER, NAME},
    [METHOD_NATIVE_APPLIED] = {NEEDS_CLUSTER, NAME},
    [METHOD_COMPACT] = {NEEDS_CLUSTER, ""},
    [METHOD_LEASE_GRANT] = {NEEDS_CLUSTER, ""},
    [METHOD_LEASE_REVOKE] = {NEEDS_CLUSTER, ""},
    [METHOD_MEMBER_ADD] = {NEEDS_CLUSTER, ""},
    [METHOD_MEMBER_REMOVE] = {NEEDS_CLUSTER, ""},
    [METHOD_MEMBER_UPDATE] = {NEEDS_CLUSTER, ""},
    [METHOD_MEMBER_PROMOTE] = {NEEDS_CLUSTER, ""},
    [METHOD_PROCLAIM] = {NEEDS_CLUSTER, ""},
    [METHOD_RESIGN] = {NEEDS_CLUSTER, ""},
    [METHOD_ALARM] = {NEEDS_CLUSTER, ""},
    [METHOD_AUTH_ENABLE] = {NEEDS_CLUSTER, ""},
    [METHOD_AUTH_DISABLE] = {NEEDS_CLUSTER, ""},
    [METHOD_AUTH_STATUS] = {NEEDS_CLUSTER, ""},
    [METHOD_AUTH_USER_LIST] = {NEEDS_CLUSTER, ""},
    [METHOD_AUTH_ROLE_LIST] = {NEEDS_CLUSTER, ""},
    [METHOD_NATIVE_RESTORE] = {NEEDS_CLUSTER, ""},
    [METHOD_NATIVE_VOTERS] = {NEEDS_CLUSTER, ""},
    [METHOD_NATIVE_CREDENTIAL_LIST] = {NEEDS_CLUSTER, ""},
    [METHOD_NATIVE_MIGRATE] = {NEEDS_CLUSTER, ""},
    [METHOD_NATIVE_BACKUP] = {NEEDS_CLUSTER, ""},
    [METHOD_MEMBER_LIST] = {UNAFFECTED, ""},
    [METHOD_STATUS] = {UNAFFECTED, ""},
    [METHOD_DEFRAGMENT] = {UNAFFECTED, ""},
    [METHOD_MOVE_LEADER] = {UNAFFECTED, ""},
    [METHOD_DOWNGRADE] = {UNAFFECTED, ""},
    [METHOD_HASH] = {UNAFFECTED, ""},
    [METHOD_HASH_KV] = {UNAFFECTED, ""},
    [METHOD_HEALTH_CHECK] = {UNAFFECTED, ""},
    [METHOD_HEALTH_LIST] = {UNAFFECTED, ""},
    [METHOD_HEALTH_WATCH] = {UNAFFECTED, ""},
    [METHOD_NATIVE_REPORT] = {UNAFFECTED, ""},
    [METHOD_NATIVE_OVERVIEW] = {UNAFFECTED, ""},
    [METHOD_NATIVE_TOP] = {UNAFFECTED, ""},
    [METHOD_NATIVE_ENDPOINTS] = {UNAFFECTED, ""},
    [METHOD_NATIVE_BACKUP_COPIED] = {UNAFFECTED, ""},
    [METHOD_NATIVE_BACKUP_RETIRE] = {UNAFFECTED, ""},
    [METHOD_NATIVE_MEMBER] = {UNAFFECTED, ""},
};
/* clang-format on */

static const behind_t FROZEN = {
    .cause = BEHIND_FULL, .others_serve = true, .is_sustained = true, .is_timed_out = true};

typedef struct {
    bool has_response;
    grpc_code_t code; /* GRPC_OK while it is open */
} outcome_t;

/* Only the lease actor answers. */
static outcome_t try_call(behind_t behind, method_t method, const char *request, unsigned flags)
{
    api_rig_t *rig = api_rig_new_ready();
    api_rig_behind(rig, behind);
    rig->last_call = 100; /* above the IDs of local calls */
    uint64_t call = rig->last_call;
    api_call_begin(rig->api, call,
                   &(api_call_t){.method = method, .deadline_us = DEADLINE_NONE, .flags = flags},
                   rig->core.now_us);
    api_rig_send_bytes(rig, call, request, strlen(request));
    api_rig_turn(rig);
    bool asks_leader = method == METHOD_LEASE_TIME_TO_LIVE || method == METHOD_LEASE_KEEP_ALIVE;
    actor_id_t to = ACTOR_NONE;
    msg_t *ask = asks_leader ? core_test_take(&rig->core, &to) : NULL;
    if (ask) {
        assert_int_equal(ask->kind, MSG_LEASE_ASK);
        msg_t *answer = msg_new(MSG_LEASE_ANSWER);
        answer->u.lease_answer = (msg_lease_answer_t){
            .req_id = ask->u.lease_ask.req_id, .op = ask->u.lease_ask.op, .ttl_s = 5};
        msg_free(&ask);
        core_test_send(&rig->core, ACTOR_LEASE, &answer);
        api_rig_turn(rig);
    }
    outcome_t outcome = {api_rig_call(rig, call)->count > 0, api_rig_call(rig, call)->code};
    api_rig_free(&rig);
    return outcome;
}

static bool is_as_listed(method_t method, unsigned flags)
{
    behind_t slow = FROZEN;
    slow.cause = BEHIND_LINK;
    const char *request = methods[method].request;
    outcome_t frozen = try_call(FROZEN, method, request, flags);
    outcome_t behind = try_call(slow, method, request, flags);
    bool is_same = frozen.has_response == behind.has_response && frozen.code == behind.code;
    bool has_steps = method == METHOD_LOCK || method == METHOD_CAMPAIGN || method == METHOD_OBSERVE;
    bool is_turned_away = has_steps && flags; /* by any member that is behind */
    switch (is_turned_away ? NEEDS_CLUSTER : methods[method].expected) {
    case WITHHELD: return !is_same && !frozen.has_response && behind.code == GRPC_OK;
    case NEEDS_CLUSTER: return is_same && !frozen.has_response;
    default: return is_same;
    }
}

TEST(every_method_says_whether_it_is_withheld)
{
    (void)state;
    const unsigned clients[] = {0, CALL_RETRIES, CALL_FAILS_OVER, CALL_FAILS_OVER | CALL_RETRIES};
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        for (size_t i = 0; i < sizeof clients / sizeof *clients; i++) {
            if (methods[method].expected == UNLISTED || !is_as_listed(method, clients[i])) {
                fail_msg("%s, with the flags %u", method_info(method)->path, clients[i]);
            }
        }
    }
}

TEST(nothing_is_withheld_without_a_leader)
{
    (void)state;
    behind_t alone = FROZEN;
    alone.others_serve = false;
    for (method_t method = 0; method < METHOD_COUNT; method++) {
        if (methods[method].expected == WITHHELD) {
            assert_int_equal(try_call(alone, method, methods[method].request, CALL_RETRIES).code,
                             GRPC_OK);
        }
    }
}

TEST(a_waiting_lock_ends_although_it_does_not_require_a_leader)
{
    (void)state;
    api_rig_t *rig = api_rig_new_ready();
    uint64_t call = rig->last_call = 100;
    api_call_t info = {.method = METHOD_LOCK, .deadline_us = DEADLINE_NONE};
    api_call_begin(rig->api, call, &info, rig->core.now_us);
    api_rig_send_bytes(rig, call, NAME, strlen(NAME));
    behind_t brief = FROZEN;
    brief.is_timed_out = false;
    api_rig_behind(rig, brief);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
    api_rig_behind(rig, FROZEN);
    api_rig_expect_error(rig, call, API_NO_LEADER);
    api_rig_free(&rig);
}

TEST(the_ttl_of_a_lease_is_still_served)
{
    (void)state;
    assert_true(try_call(FROZEN, METHOD_LEASE_TIME_TO_LIVE, "\x08\x01", CALL_RETRIES).has_response);
}
