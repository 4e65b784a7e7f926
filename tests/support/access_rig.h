/* access_rig: what the tests of authorization add to api_rig: logins, the other actors, and a request per method. */
#pragma once

#include <etcd/raft_internal.pb-c.h>

#include "base/xalloc.h"
#include "store/mvcc/auth/mvcc_auth.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { LEASE = 7 };

static inline void begin(api_rig_t *rig)
{
    mvcc_entry_begin(rig->mvcc, ++rig->index, RIG_TERM, 0);
}

/* Enables authentication at this auth revision, without telling the gateway. */
static inline void commit_silently(api_rig_t *rig, uint64_t revision)
{
    auth_state_t state = {.is_enabled = true, .revision = revision};
    assert_int_equal(mvcc_auth_set_state(rig->mvcc, &state), 0);
    mvcc_entry_end(rig->mvcc);
    assert_int_equal(mvcc_commit(rig->mvcc), 0);
    rig->users_index = rig->index;
}

static inline void commit(api_rig_t *rig, uint64_t revision)
{
    commit_silently(rig, revision);
    api_rig_applied(rig);
}

static inline void log_in(api_rig_t *rig, const char *user, const char *letters, uint64_t index)
{
    msg_t *msg = msg_new(MSG_TOKENS);
    msg->u.tokens = (msg_tokens_t){.change = TOKENS_ISSUED,
                                   .index = index,
                                   .user = bytes_new(user, strlen(user)),
                                   .letters = bytes_new(letters, strlen(letters))};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
}

/* ---- the other actors ---- */

static inline void answer_lease(api_rig_t *rig, const msg_lease_ask_t *ask)
{
    msg_t *msg = msg_new(MSG_LEASE_ANSWER);
    msg->u.lease_answer = (msg_lease_answer_t){
        .req_id = ask->req_id, .op = ask->op, .id = ask->id, .ttl_s = 60, .granted_ttl_s = 60};
    if (ask->op == LEASE_OP_LIST) {
        int64_t id = LEASE;
        msg->u.lease_answer.ids = xmemdup(&id, sizeof id);
        msg->u.lease_answer.id_count = 1;
    }
    core_test_send(&rig->core, ACTOR_LEASE, &msg);
}

static inline void send_watch_item(api_rig_t *rig, uint64_t call, watch_item_type_t type)
{
    msg_t *msg = msg_new(MSG_WATCH_OUT);
    msg->u.watch_out.items = xcalloc(1, sizeof(watch_item_t));
    msg->u.watch_out.count = 1;
    msg->u.watch_out.items[0] = (watch_item_t){.type = type, .stream = call, .revision = 5};
    if (type == WATCH_ITEM_EVENTS) {
        msg->u.watch_out.items[0].events = bytes_new("\x5a\0", 2);
    }
    core_test_send(&rig->core, ACTOR_WATCH, &msg);
}

static inline size_t answer(api_rig_t *rig, const msg_t *asked)
{
    if (asked->kind == MSG_READ) {
        msg_t *msg = msg_new(MSG_READ_AT);
        msg->u.read = asked->u.read;
        msg->u.read.index = rig->index;
        core_test_send(&rig->core, ACTOR_REPLICATOR, &msg);
    } else if (asked->kind == MSG_LEASE_ASK) {
        answer_lease(rig, &asked->u.lease_ask);
    }
    return asked->kind == MSG_PROPOSE ? asked->u.propose.count : 0;
}

/* Answers the requests to other actors, but only counts proposals. Composite RPCs need several turns. */
static inline size_t serve(api_rig_t *rig)
{
    enum { TURNS = 3 };
    size_t proposals = 0;
    actor_id_t to = ACTOR_NONE;
    msg_t *msg = NULL;
    for (int idle = 0; idle < TURNS; idle++) {
        api_rig_turn(rig);
        while ((msg = core_test_take(&rig->core, &to))) {
            proposals += answer(rig, msg);
            msg_free(&msg);
            idle = 0;
        }
    }
    return proposals;
}

/* ---- requests ---- */

/* All requests refer to the key a/x, its lease, or the user "reader". */
static inline void text(buf_t *out, uint32_t field, const char *value)
{
    buf_field_bytes(out, field, slice_str(value));
}

static inline void nest(buf_t *out, uint32_t field, buf_t *inner)
{
    buf_field_bytes(out, field, buf_slice(inner));
    buf_deinit(inner);
}

/* Writes Txn{success: {put}}, optionally nested in another Txn. */
static inline void write_txn(buf_t *out, bool is_nested)
{
    enum { SUCCESS = 2, OP_OF_PUT = 2, OP_OF_TXN = 4 };
    buf_t put = {0}, op = {0}, txn = {0};
    text(&put, 1, "a/x");
    nest(&op, OP_OF_PUT, &put);
    nest(&txn, SUCCESS, &op);
    if (is_nested) {
        nest(&op, OP_OF_TXN, &txn);
        nest(&txn, SUCCESS, &op);
    }
    buf_append(out, txn.data, txn.len);
    buf_deinit(&txn);
}

static inline void write_request(buf_t *out, method_t method, bool is_nested)
{
    buf_t inner = {0};
    switch (method) {
    case METHOD_TXN: write_txn(out, is_nested); break;
    case METHOD_WATCH:
        text(&inner, 1, "a/x");
        nest(out, 1, &inner);
        break;
    case METHOD_LEASE_GRANT:
    case METHOD_LEASE_REVOKE:
    case METHOD_LEASE_KEEP_ALIVE:
    case METHOD_NATIVE_REPORT: buf_field_u64(out, 1, LEASE); break;
    case METHOD_LEASE_TIME_TO_LIVE:
        buf_field_u64(out, 1, LEASE);
        buf_field_u64(out, 2, true);
        break;
    case METHOD_PROCLAIM:
    case METHOD_RESIGN:
        text(&inner, 1, "a/x");
        text(&inner, 2, "a/x/7");
        buf_field_u64(&inner, 3, 1);
        nest(out, 1, &inner);
        break;
    case METHOD_LOCK:
    case METHOD_CAMPAIGN:
        text(out, 1, "a/x");
        buf_field_u64(out, 2, LEASE);
        break;
    case METHOD_ALARM:
        buf_field_u64(out, 1, 1);
        buf_field_u64(out, 3, 1);
        break;
    case METHOD_NATIVE_SNAPSHOT:
    case METHOD_NATIVE_EVENTS: text(out, 1, "Ea/x"); break;
    case METHOD_NATIVE_RESTORE:
        text(out, 1, "a/");
        buf_field_u64(out, 2, 1);
        text(&inner, 1, "a/x");
        nest(out, 3, &inner);
        break;
    case METHOD_NATIVE_APPLIED: text(out, 1, "service"); break;
    case METHOD_AUTH_USER_GET: text(out, 1, "reader"); break;
    case METHOD_AUTH_ROLE_GET: text(out, 1, "reads"); break;
    case METHOD_PUT:
    case METHOD_RANGE:
    case METHOD_RANGE_STREAM:
    case METHOD_DELETE_RANGE:
    case METHOD_UNLOCK:
    case METHOD_LEADER:
    case METHOD_OBSERVE: text(out, 1, "a/x"); break;
    default: break; /* an empty request is enough */
    }
}

/* Returns the next proposal, or NULL. */
static inline Etcdserverpb__InternalRaftRequest *next_proposal(api_rig_t *rig)
{
    Etcdserverpb__InternalRaftRequest *entry = NULL;
    actor_id_t to = ACTOR_NONE;
    api_rig_turn(rig);
    for (msg_t *msg; (msg = core_test_take(&rig->core, &to)); msg_free(&msg)) {
        if (msg->kind == MSG_PROPOSE) {
            slice_t payload = bytes_slice(msg->u.propose.items[0].payload);
            entry = etcdserverpb__internal_raft_request__unpack(NULL, payload.len, payload.data);
        }
    }
    return entry;
}

static inline void apply_proposal(api_rig_t *rig, Etcdserverpb__InternalRaftRequest *entry,
                                  api_error_t error)
{
    msg_t *msg = msg_new(MSG_RESULT);
    result_t result = {.req_id = entry->header->id, .revision = 2, .error = error};
    msg->u.result = (msg_result_t){.items = xmemdup(&result, sizeof result), .count = 1};
    core_test_send(&rig->core, ACTOR_APPLIER, &msg);
    api_rig_free_message(entry);
}
