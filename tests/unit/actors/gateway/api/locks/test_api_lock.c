/* Locks and elections in a complete member: holders, waiters, and the cleanup after clients that disconnect. */
#include <etcd/auth.pb-c.h>
#include <etcd/election.pb-c.h>
#include <etcd/lock.pb-c.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "tests/support/test.h"
#include "tests/support/virtual_node.h"

enum { CALLS_MAX = 4000, S = 1000000 };

typedef struct {
    bytes_t *answer; /* the last response */
    unsigned answers;
    bool ended;
    grpc_code_t code;
    char text[120];
} seen_t;

typedef struct {
    virtual_node_t *node;
    memory_budget_t memory;
    seen_t calls[CALLS_MAX];
} world_t;

static void on_trace(void *context, const char *queue_text)
{
    (void)context;
    (void)queue_text;
}

static void on_answer(void *context, uint64_t call, slice_t message)
{
    world_t *world = context;
    seen_t *seen = &world->calls[call];
    bytes_unref(&seen->answer);
    seen->answer = bytes_new(message.data, message.len);
    seen->answers++;
}

static void on_end(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    world_t *world = context;
    seen_t *seen = &world->calls[call];
    assert_false(seen->ended);
    seen->ended = true;
    seen->code = code;
    snprintf(seen->text, sizeof seen->text, "%s", text);
}

static int set_up(void **state)
{
    world_t *world = xcalloc(1, sizeof *world);
    world->memory.limit = 256 << 20;
    virtual_node_hooks_t hooks = {.context = world,
                                  .trace = on_trace,
                                  .answer = on_answer,
                                  .end = on_end,
                                  .memory = &world->memory};
    world->node = virtual_node_new(&hooks, 1);
    virtual_node_start(world->node);
    *state = world;
    return 0;
}

static int tear_down(void **state)
{
    world_t *world = *state;
    virtual_node_destroy(&world->node);
    for (size_t i = 0; i < CALLS_MAX; i++) {
        bytes_unref(&world->calls[i].answer);
    }
    free(world);
    return 0;
}

FIXTURE(set_up, tear_down)

/* ---- calls ---- */

static uint64_t ask(world_t *world, method_t method, const void *message)
{
    uint8_t packed[1000];
    assert_true(protobuf_c_message_get_packed_size(message) <= sizeof packed);
    size_t len = protobuf_c_message_pack(message, packed);
    return virtual_node_call(world->node, method, slice(packed, len), false);
}

static ProtobufCBinaryData text(const char *text)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)text, .len = strlen(text)};
}

static void grant(world_t *world, int64_t id, int64_t ttl_s)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = id;
    request.ttl = ttl_s;
    uint64_t call = ask(world, METHOD_LEASE_GRANT, &request);
    assert_true(world->calls[call].ended && world->calls[call].code == GRPC_OK);
}

static void revoke(world_t *world, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    ask(world, METHOD_LEASE_REVOKE, &request);
}

static uint64_t lock(world_t *world, int64_t lease)
{
    V3lockpb__LockRequest request = V3LOCKPB__LOCK_REQUEST__INIT;
    request.name = text("l");
    request.lease = lease;
    return ask(world, METHOD_LOCK, &request);
}

static void unlock(world_t *world, const char *key)
{
    V3lockpb__UnlockRequest request = V3LOCKPB__UNLOCK_REQUEST__INIT;
    request.key = text(key);
    uint64_t call = ask(world, METHOD_UNLOCK, &request);
    assert_true(world->calls[call].code == GRPC_OK && world->calls[call].answers == 1);
}

/* The keys that begin with the prefix, oldest first, as "key@created/written …". */
static const char *queue_text(world_t *world, const char *prefix)
{
    static char out[600];
    char end[20];
    snprintf(end, sizeof end, "%s~", prefix);
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = text(prefix);
    request.range_end = text(end);
    request.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    request.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    uint64_t call = ask(world, METHOD_RANGE, &request);
    slice_t answer = bytes_slice(world->calls[call].answer);
    Etcdserverpb__RangeResponse *got =
        etcdserverpb__range_response__unpack(NULL, answer.len, answer.data);
    assert_non_null(got);
    out[0] = '\0';
    for (size_t i = 0; i < got->n_kvs; i++) {
        size_t len = strlen(out);
        snprintf(out + len, sizeof out - len, "%s%.*s@%d/%d", i ? " " : "",
                 (int)got->kvs[i]->key.len, (const char *)got->kvs[i]->key.data,
                 (int)got->kvs[i]->create_revision, (int)got->kvs[i]->mod_revision);
    }
    etcdserverpb__range_response__free_unpacked(got, NULL);
    return out;
}

static bool waits(const world_t *world, uint64_t call)
{
    return !world->calls[call].ended && world->calls[call].answers == 0;
}

static void expect_lock(world_t *world, uint64_t call, const char *key, int64_t revision)
{
    const seen_t *seen = &world->calls[call];
    assert_string_equal(seen->text, "");
    assert_true(seen->ended && seen->answers == 1);
    slice_t answer = bytes_slice(seen->answer);
    V3lockpb__LockResponse *got = v3lockpb__lock_response__unpack(NULL, answer.len, answer.data);
    assert_non_null(got);
    assert_int_equal(got->key.len, strlen(key));
    assert_memory_equal(got->key.data, key, got->key.len);
    assert_int_equal(got->header->revision, revision);
    v3lockpb__lock_response__free_unpacked(got, NULL);
}

static void expect_error(const world_t *world, uint64_t call, const char *words)
{
    assert_true(world->calls[call].ended);
    assert_string_equal(world->calls[call].text, words);
    assert_int_equal(world->calls[call].code, GRPC_UNKNOWN);
}

/* ---- locks ---- */

TEST(waiters_get_the_lock_in_order)
{
    world_t *world = *state;
    uint64_t calls[5] = {0};
    for (int i = 1; i < 5; i++) {
        grant(world, i, 100);
        calls[i] = lock(world, i);
    }
    expect_lock(world, calls[1], "l/1", 2);
    for (int i = 1; i < 4; i++) {
        for (int later = i + 1; later < 5; later++) {
            assert_true(waits(world, calls[later]));
        }
        char key[10];
        snprintf(key, sizeof key, "l/%d", i);
        unlock(world, key);
        snprintf(key, sizeof key, "l/%d", i + 1);
        expect_lock(world, calls[i + 1], key, 5 + i);
    }
    assert_string_equal(queue_text(world, "l"), "l/4@5/5");
}

static uint64_t ranges_in_transactions(const world_t *world)
{
    return metrics_get(virtual_node_metrics(world->node, ACTOR_APPLIER), METRIC_RANGES);
}

/* A range counts the keys of the queue. */
TEST(joining_a_queue_reads_no_range)
{
    world_t *world = *state;
    grant(world, 1, 100);
    lock(world, 1);
    uint64_t ranges = ranges_in_transactions(world);
    assert_true(ranges > 0);
    for (int i = 2; i < 50; i++) {
        grant(world, i, 100);
        assert_true(waits(world, lock(world, i)));
    }
    assert_int_equal(ranges_in_transactions(world), ranges);
}

TEST(a_claim_finds_the_other_keys_if_the_previous_claim_is_gone)
{
    world_t *world = *state;
    for (int i = 1; i < 5; i++) {
        grant(world, i, 100);
    }
    lock(world, 1);
    virtual_node_cancel(world->node, lock(world, 2));
    uint64_t third = lock(world, 3);
    assert_true(waits(world, third));
    unlock(world, "l/1");
    expect_lock(world, third, "l/3", 6);
    unlock(world, "l/3");
    expect_lock(world, lock(world, 4), "l/4", 8);
}

/* The model of a long queue. Contenders without a call stand for those of other members. */
enum { CONTENDERS = 400 };
typedef struct {
    int64_t lease;
    uint64_t call;
} contender_t;

typedef struct {
    contender_t items[CONTENDERS]; /* oldest first */
    size_t count;
} contenders_t;

static void join_queue(world_t *world, contenders_t *queue, int64_t lease, bool is_local)
{
    char key[20];
    snprintf(key, sizeof key, "l/%x", (unsigned)lease);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = text(key);
    uint64_t call = is_local ? lock(world, lease) : ask(world, METHOD_PUT, &put);
    queue->items[queue->count++] = (contender_t){lease, is_local ? call : 0};
}

/* Returns its lease. */
static int64_t leave_queue(world_t *world, contenders_t *queue, size_t at)
{
    const contender_t gone = queue->items[at];
    char key[20];
    snprintf(key, sizeof key, "l/%x", (unsigned)gone.lease);
    unlock(world, key);
    if (at > 0 && gone.call) {
        expect_error(world, gone.call, "mutex: session is expired");
    }
    memmove(&queue->items[at], &queue->items[at + 1], (--queue->count - at) * sizeof gone);
    return gone.lease;
}

static void expect_only_the_oldest_holds(const world_t *world, const contenders_t *queue)
{
    for (size_t i = 0; i < queue->count; i++) {
        uint64_t call = queue->items[i].call;
        assert_true(!call || (i ? waits(world, call) : world->calls[call].answers == 1));
    }
}

TEST(a_long_queue_keeps_its_order_through_random_changes)
{
    world_t *world = *state;
    contenders_t queue = {.count = 0};
    prng_t random = {1};
    for (int64_t lease = 1; lease <= CONTENDERS; lease++) {
        grant(world, lease, 1000);
        join_queue(world, &queue, lease, lease % 50 > 20 && prng_below(&random, 4));
    }
    for (int step = 0; step < 1200; step++) {
        uint64_t reach = (uint64_t[]){1, 1, 30, CONTENDERS}[prng_below(&random, 4)];
        int64_t lease = leave_queue(world, &queue, prng_below(&random, reach));
        expect_only_the_oldest_holds(world, &queue);
        join_queue(world, &queue, lease, step % 50 > 20 && prng_below(&random, 4));
        expect_only_the_oldest_holds(world, &queue);
    }
}

TEST(a_waiter_finds_the_holder_behind_many_listed_keys_that_are_gone)
{
    enum { OTHERS = 30 };
    world_t *world = *state;
    contenders_t queue = {.count = 0};
    for (int64_t lease = 1; lease <= CONTENDERS; lease++) {
        grant(world, lease, 1000);
        join_queue(world, &queue, lease, lease > OTHERS);
    }
    leave_queue(world, &queue, OTHERS - 1); /* the first waiter wakes, and lists the keys */
    while (!queue.items[1].call) {
        leave_queue(world, &queue, 1);
    }
    expect_only_the_oldest_holds(world, &queue);
    leave_queue(world, &queue, 0);
    expect_only_the_oldest_holds(world, &queue);
}

/* The metric counts the reads of all keys of the lock, but not the transactions that read listed keys. */
TEST(most_handoffs_of_a_long_queue_do_not_read_all_keys)
{
    enum { HANDOFFS = 300 };
    world_t *world = *state;
    contenders_t queue = {.count = 0};
    for (int64_t lease = 1; lease <= CONTENDERS; lease++) {
        grant(world, lease, 1000);
        join_queue(world, &queue, lease, true);
    }
    const metrics_t *metrics = virtual_node_metrics(world->node, ACTOR_GRPC_GATEWAY);
    uint64_t before = metrics_get(metrics, METRIC_RANGES);
    for (int i = 0; i < HANDOFFS; i++) {
        leave_queue(world, &queue, 0);
        expect_only_the_oldest_holds(world, &queue);
    }
    assert_in_range(metrics_get(metrics, METRIC_RANGES) - before, 1, HANDOFFS / 100);
}

/* The client's first call went to another member, which has failed. */
TEST(a_waiter_that_fails_over_keeps_its_position)
{
    world_t *world = *state;
    uint64_t calls[5] = {0};
    for (int i = 1; i < 5; i++) {
        grant(world, i, 100);
    }
    lock(world, 1);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = text("l/4");
    put.lease = 4;
    ask(world, METHOD_PUT, &put);
    for (int i = 2; i < 5; i++) {
        calls[i] = lock(world, i);
        assert_true(waits(world, calls[i]));
    }
    unlock(world, "l/1");
    expect_lock(world, calls[4], "l/4", 7);
    assert_true(waits(world, calls[2]) && waits(world, calls[3]));
    unlock(world, "l/4");
    expect_lock(world, calls[2], "l/2", 8);
    assert_true(waits(world, calls[3]));
}

TEST(a_lock_of_a_dead_lease_is_refused)
{
    world_t *world = *state;
    expect_error(world, lock(world, 9), "etcdserver: requested lease not found");
    assert_string_equal(queue_text(world, "l"), "");
}

TEST(a_waiter_fails_immediately_when_its_lease_ends)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 5);
    grant(world, 3, 100);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    uint64_t third = lock(world, 3);
    virtual_node_advance(world->node, 8 * S);
    expect_error(world, second, "mutex: session is expired");
    assert_true(waits(world, third));
    unlock(world, "l/1");
    expect_lock(world, third, "l/3", 6);
}

TEST(a_lock_is_free_when_its_holders_lease_ends)
{
    world_t *world = *state;
    grant(world, 1, 5);
    grant(world, 2, 100);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    virtual_node_advance(world->node, 4 * S);
    assert_true(waits(world, second));
    virtual_node_advance(world->node, 4 * S);
    expect_lock(world, second, "l/2", 4);
}

TEST(a_cancelled_waiter_leaves_the_queue)
{
    world_t *world = *state;
    for (int i = 1; i < 4; i++) {
        grant(world, i, 100);
    }
    lock(world, 1);
    uint64_t second = lock(world, 2);
    uint64_t third = lock(world, 3);
    virtual_node_cancel(world->node, second);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2 l/3@4/4");
    assert_true(waits(world, third));
    unlock(world, "l/1");
    expect_lock(world, third, "l/3", 6);
}

static void set_corrupt(world_t *world, bool is_raised)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = is_raised ? ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE
                               : ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    request.memberid = 1;
    request.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    uint64_t call = ask(world, METHOD_ALARM, &request);
    assert_true(world->calls[call].ended && world->calls[call].code == GRPC_OK);
}

/* The alarm may last for days, so deleting the key is retried with backoff. */
TEST(a_waiter_cancelled_under_an_alarm_is_removed_once_it_is_disarmed)
{
    world_t *world = *state;
    grant(world, 1, 1000);
    grant(world, 2, 1000);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    set_corrupt(world, true);
    virtual_node_cancel(world->node, second);
    virtual_node_advance(world->node, 110 * (uint64_t)S);
    set_corrupt(world, false);
    virtual_node_advance(world->node, 2 * S);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2 l/2@3/3");
    virtual_node_advance(world->node, 9 * S);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2");
}

static void change_users(world_t *world, method_t method, const char *name, const char *second)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    request.name = (char *)(uintptr_t)name;
    request.second = (char *)(uintptr_t)second;
    uint64_t call = ask(world, method, &request);
    assert_true(world->calls[call].ended && world->calls[call].code == GRPC_OK);
}

/* The user may no longer delete the key, so it expires with its lease. */
TEST(a_waiter_that_loses_its_permission_stops_waiting)
{
    world_t *world = *state;
    grant(world, 1, 1000);
    grant(world, 2, 1000);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    uint64_t third = lock(world, 0);
    assert_int_equal(virtual_node_composites(world->node), 2);
    change_users(world, METHOD_AUTH_USER_ADD, "root", "secret");
    change_users(world, METHOD_AUTH_USER_GRANT_ROLE, "root", "root");
    change_users(world, METHOD_AUTH_ENABLE, "", "");
    virtual_node_advance(world->node, 20 * S);
    assert_string_equal(world->calls[second].text, api_error_text(API_USER_EMPTY));
    assert_string_equal(world->calls[third].text, api_error_text(API_USER_EMPTY));
    assert_int_equal(virtual_node_composites(world->node), 0);
}

TEST(a_waiter_that_is_denied_while_it_reads_its_position_stops_waiting)
{
    world_t *world = *state;
    grant(world, 1, 1000);
    grant(world, 2, 1000);
    lock(world, 1);
    change_users(world, METHOD_AUTH_USER_ADD, "root", "secret");
    change_users(world, METHOD_AUTH_USER_GRANT_ROLE, "root", "root");
    virtual_node_hold_disk(world->node, true);
    uint64_t second = lock(world, 2);
    ask(world, METHOD_AUTH_ENABLE, &(Etcdserverpb__AuthRequest)ETCDSERVERPB__AUTH_REQUEST__INIT);
    virtual_node_hold_disk(world->node, false);
    virtual_node_advance(world->node, 20 * S);
    assert_true(world->calls[second].ended);
    assert_string_equal(world->calls[second].text, api_error_text(API_USER_EMPTY));
    assert_int_equal(virtual_node_composites(world->node), 0);
}

TEST(a_server_granted_lease_is_revoked_when_the_call_is_cancelled)
{
    world_t *world = *state;
    uint64_t first = lock(world, 0);
    assert_true(world->calls[first].ended && world->calls[first].answers == 1);
    uint64_t second = lock(world, 0);
    assert_true(waits(world, second));
    virtual_node_cancel(world->node, second);
    uint64_t call = virtual_node_call(world->node, METHOD_LEASE_LEASES, slice(NULL, 0), false);
    slice_t answer = bytes_slice(world->calls[call].answer);
    Etcdserverpb__LeaseLeasesResponse *leases =
        etcdserverpb__lease_leases_response__unpack(NULL, answer.len, answer.data);
    assert_int_equal(leases->n_leases, 1);
    etcdserverpb__lease_leases_response__free_unpacked(leases, NULL);
    virtual_node_advance(world->node, 63 * S); /* it has 60 s, and nobody keeps it alive */
    assert_string_equal(queue_text(world, "l"), "");
}

TEST(a_call_cancelled_before_it_is_queued_leaves_nothing_behind)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    virtual_node_hold_disk(world->node, true);
    uint64_t second = lock(world, 2);
    uint64_t third = lock(world, 0);
    virtual_node_cancel(world->node, second);
    virtual_node_cancel(world->node, third);
    virtual_node_hold_disk(world->node, false);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2");
}

/* ---- retries with the same lease ---- */

TEST(a_holder_that_asks_again_has_the_lock_and_nothing_is_written)
{
    world_t *world = *state;
    grant(world, 1, 100);
    lock(world, 1);
    expect_lock(world, lock(world, 1), "l/1", 2);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2");
}

/* The first call's connection is lost, which this member notices late. */
TEST(a_call_that_is_given_up_does_not_take_the_lock_from_the_next_one)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    uint64_t lost = lock(world, 2);
    uint64_t again = lock(world, 2);
    assert_true(waits(world, lost) && waits(world, again));
    assert_string_equal(queue_text(world, "l"), "l/1@2/2 l/2@3/4");
    virtual_node_cancel(world->node, lost);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2 l/2@3/4");
    unlock(world, "l/1");
    expect_lock(world, again, "l/2", 5);
    virtual_node_cancel(world->node, again); /* it has already ended */
    assert_string_equal(queue_text(world, "l"), "l/2@3/4");
}

/* The put stands for the client's next retry, which overtakes this one at another member. */
TEST(a_late_rewrite_does_not_take_the_key_from_a_newer_call)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = text("l/2");
    put.lease = 2;
    ask(world, METHOD_PUT, &put);
    virtual_node_hold_disk(world->node, true);
    uint64_t slow = lock(world, 2);
    ask(world, METHOD_PUT, &put);
    virtual_node_pass_write(world->node);
    virtual_node_cancel(world->node, slow);
    virtual_node_hold_disk(world->node, false);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2 l/2@3/4");
}

/* The member cannot tell the key from that of another call with the same lease, which may hold the lock. */
TEST(a_key_whose_write_had_an_unknown_outcome_is_left_to_its_lease)
{
    world_t *world = *state;
    grant(world, 1, 1000);
    grant(world, 2, 1000);
    lock(world, 1);
    virtual_node_hold_disk(world->node, true);
    uint64_t unknown = lock(world, 2);
    for (int i = 0; i < 60 && !world->calls[unknown].ended; i++) {
        virtual_node_advance(world->node, S);
    }
    assert_true(world->calls[unknown].ended && world->calls[unknown].code != GRPC_OK);
    virtual_node_hold_disk(world->node, false);
    for (int i = 0; i < 60; i++) {
        virtual_node_advance(world->node, S);
    }
    assert_int_equal(virtual_node_composites(world->node), 0);
    assert_non_null(strstr(queue_text(world, "l"), "l/2@3/"));
    revoke(world, 2);
    assert_string_equal(queue_text(world, "l"), "l/1@2/2");
}

TEST(a_retry_rewrites_a_key_that_has_waited)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    lock(world, 2);
    unlock(world, "l/1");
    expect_lock(world, lock(world, 2), "l/2", 5);
    assert_string_equal(queue_text(world, "l"), "l/2@3/5");
}

/* ---- concurrent changes of the store ---- */

TEST(a_compaction_does_not_affect_waiters)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compaction.revision = 3;
    ask(world, METHOD_COMPACT, &compaction);
    assert_true(waits(world, second));
    unlock(world, "l/1");
    expect_lock(world, second, "l/2", 4);
}

TEST(a_key_that_somebody_else_deletes_is_lost)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    lock(world, 1);
    uint64_t second = lock(world, 2);
    unlock(world, "l/2");
    expect_error(world, second, "mutex: session is expired");
}

/* ---- elections ---- */

static uint64_t campaign(world_t *world, int64_t lease, const char *value)
{
    V3electionpb__CampaignRequest request = V3ELECTIONPB__CAMPAIGN_REQUEST__INIT;
    request.name = text("e");
    request.lease = lease;
    request.value = text(value);
    return ask(world, METHOD_CAMPAIGN, &request);
}

static uint64_t proclaim(world_t *world, const char *key, int64_t rev, const char *value)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.key = text(key);
    leader.rev = rev;
    V3electionpb__ProclaimRequest request = V3ELECTIONPB__PROCLAIM_REQUEST__INIT;
    request.leader = &leader;
    request.value = text(value);
    return ask(world, METHOD_PROCLAIM, &request);
}

static void resign(world_t *world, const char *key, int64_t rev)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.key = text(key);
    leader.rev = rev;
    V3electionpb__ResignRequest request = V3ELECTIONPB__RESIGN_REQUEST__INIT;
    request.leader = &leader;
    uint64_t call = ask(world, METHOD_RESIGN, &request);
    assert_true(world->calls[call].ended && world->calls[call].code == GRPC_OK);
}

static uint64_t observe(world_t *world)
{
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = text("e");
    return ask(world, METHOD_OBSERVE, &request);
}

/* Expects the number of values received so far, and the last one. */
static void expect_leader(const world_t *world, uint64_t call, unsigned answers, const char *value)
{
    const seen_t *seen = &world->calls[call];
    assert_int_equal(seen->answers, answers);
    slice_t answer = bytes_slice(seen->answer);
    V3electionpb__LeaderResponse *got =
        v3electionpb__leader_response__unpack(NULL, answer.len, answer.data);
    assert_non_null(got);
    assert_int_equal(got->kv->value.len, strlen(value));
    assert_memory_equal(got->kv->value.data, value, got->kv->value.len);
    v3electionpb__leader_response__free_unpacked(got, NULL);
}

TEST(observers_see_what_each_leader_proclaims)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    uint64_t observer = observe(world);
    assert_true(waits(world, observer));
    campaign(world, 1, "one");
    expect_leader(world, observer, 1, "one");
    uint64_t second = campaign(world, 2, "two");
    assert_true(waits(world, second));
    proclaim(world, "e/1", 2, "still one");
    expect_leader(world, observer, 2, "still one");
    resign(world, "e/1", 2);
    expect_leader(world, observer, 3, "two");
    assert_true(world->calls[second].ended && world->calls[second].code == GRPC_OK);
    uint64_t late = observe(world);
    expect_leader(world, late, 1, "two");
    revoke(world, 2);
    assert_int_equal(world->calls[observer].answers, 3);
    campaign(world, 1, "one again");
    expect_leader(world, observer, 4, "one again");
    expect_leader(world, late, 2, "one again");
    virtual_node_cancel(world->node, observer);
}

TEST(only_the_leader_proclaims)
{
    world_t *world = *state;
    grant(world, 1, 100);
    campaign(world, 1, "one");
    expect_error(world, proclaim(world, "e/1", 1, "x"), "election: not leader");
    resign(world, "e/1", 1); /* a non-leader's key: no effect */
    assert_string_equal(queue_text(world, "e"), "e/1@2/2");
    resign(world, "e/1", 2);
    expect_error(world, proclaim(world, "e/1", 2, "x"), "election: not leader");
    assert_string_equal(queue_text(world, "e"), "");
}

/* etcd wrongly makes such a candidate the leader. */
TEST(a_candidate_whose_lease_ends_while_it_waits_does_not_lead)
{
    world_t *world = *state;
    grant(world, 1, 100);
    grant(world, 2, 100);
    campaign(world, 1, "one");
    uint64_t second = campaign(world, 2, "two");
    revoke(world, 2);
    expect_error(world, second, "election: not leader");
}

TEST(a_leader_that_campaigns_again_proclaims)
{
    world_t *world = *state;
    grant(world, 1, 100);
    campaign(world, 1, "one");
    campaign(world, 1, "one");
    assert_string_equal(queue_text(world, "e"), "e/1@2/2");
    campaign(world, 1, "more");
    assert_string_equal(queue_text(world, "e"), "e/1@2/3");
}

/* ---- memory ---- */

/* The observer reads nothing. */
TEST(while_memory_is_short_an_observer_skips_values_only_once_they_pile_up)
{
    world_t *world = *state;
    grant(world, 1, 100);
    uint64_t observer = observe(world);
    world->memory.overhead = world->memory.limit / 8 * 5;
    campaign(world, 1, "one");
    for (int i = 0; i < 100; i++) {
        proclaim(world, "e/1", 2, "again");
    }
    assert_in_range(world->calls[observer].answers, 10, 50);
    virtual_node_cancel(world->node, observer);
}

TEST(exhausted_memory_refuses_new_waiters_but_keeps_the_queue)
{
    world_t *world = *state;
    for (int64_t id = 1; id <= 4; id++) {
        grant(world, id, 100);
    }
    lock(world, 1);
    uint64_t second = lock(world, 2);
    uint64_t third = lock(world, 3);
    world->memory.overhead = world->memory.limit;
    expect_error(world, lock(world, 4), "etcdserver: too many requests");
    virtual_node_cancel(world->node, second); /* the third must watch another key */
    virtual_node_advance(world->node, S);
    assert_true(waits(world, third));
    world->memory.limit = 16 << 10; /* a single paused waiter reaches their limit */
    unlock(world, "l/1");
    virtual_node_advance(world->node, S);
    assert_true(world->calls[third].ended && world->calls[third].code == GRPC_OK);
}
