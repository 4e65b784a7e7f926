/* Snapshot forwards the keeper's pieces in blocks, only as fast as the client reads them. */
#include "messages/limits.h"
#include "messages/version.h"
#include "tests/support/api_rig.h"
#include "tests/support/test.h"

enum { HASH_BYTES = 32, PIECE_BYTES = 8 * LIMIT_EXPORT_BLOCK_BYTES };

static int setup(void **state)
{
    *state = api_rig_new_ready();
    return 0;
}

static int teardown(void **state)
{
    api_rig_free((api_rig_t **)state);
    return 0;
}

static uint64_t begin(api_rig_t *rig)
{
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    uint64_t call = api_rig_unary(rig, METHOD_SNAPSHOT, &request);
    api_rig_catch_up(rig);
    return call;
}

static uint64_t expect_request(api_rig_t *rig, bool is_over)
{
    msg_t *msg = core_test_expect(&rig->core, ACTOR_KEEPER, MSG_EXPORT);
    uint64_t id = msg->u.exported.id;
    assert_int_equal(msg->u.exported.is_over, is_over);
    msg_free(&msg);
    return id;
}

static void give(api_rig_t *rig, uint64_t id, size_t len, uint64_t total, bool is_over)
{
    static uint8_t zeros[PIECE_BYTES + HASH_BYTES];
    msg_t *msg = msg_new(MSG_EXPORTED);
    msg->u.exported = (msg_export_t){
        .id = id, .bytes = bytes_new(zeros, len), .total = total, .is_over = is_over};
    core_test_send(&rig->core, ACTOR_KEEPER, &msg);
    api_rig_turn(rig);
}

static void expect_block(api_rig_t *rig, uint64_t call, size_t len, uint64_t remaining)
{
    Etcdserverpb__SnapshotResponse *got =
        api_rig_next(rig, call, &etcdserverpb__snapshot_response__descriptor);
    assert_int_equal(got->blob.len, len);
    assert_int_equal(got->remaining_bytes, remaining);
    assert_string_equal(got->version, API_STORAGE_VERSION);
    assert_null(got->header);
    api_rig_free_message(got);
}

FIXTURE(setup, teardown)

TEST(a_snapshot_comes_in_blocks_and_ends_with_its_hash)
{
    api_rig_t *rig = *state;
    uint64_t call = begin(rig);
    uint64_t id = expect_request(rig, false);
    uint64_t total = PIECE_BYTES + 4096;
    give(rig, id, PIECE_BYTES, total, false);
    for (size_t i = 1; i <= 8; i++) {
        expect_block(rig, call, LIMIT_EXPORT_BLOCK_BYTES, total - i * LIMIT_EXPORT_BLOCK_BYTES);
    }
    assert_int_equal(expect_request(rig, false), id);
    api_rig_expect_open(rig, call);
    give(rig, id, 4096 + HASH_BYTES, total, true);
    expect_block(rig, call, 4096, 0);
    expect_block(rig, call, HASH_BYTES, 0);
    assert_true(api_rig_call(rig, call)->finished);
    assert_int_equal(api_rig_call(rig, call)->code, GRPC_OK);
    core_test_expect_nothing(&rig->core);
}

TEST(nothing_more_is_made_while_a_client_does_not_read)
{
    api_rig_t *rig = *state;
    uint64_t call = begin(rig);
    uint64_t id = expect_request(rig, false);
    size_t pieces = 0;
    for (;; pieces++) {
        give(rig, id, PIECE_BYTES, (uint64_t)100 * PIECE_BYTES, false);
        actor_id_t to;
        msg_t *msg = core_test_take(&rig->core, &to);
        if (!msg) {
            break;
        }
        assert_int_equal(msg->kind, MSG_EXPORT);
        msg_free(&msg);
    }
    assert_true(pieces <= 1 + LIMIT_EXPORT_UNSENT_BYTES / PIECE_BYTES);
    api_call_sent(rig->api, call, 1);
    api_rig_turn(rig);
    core_test_expect_nothing(&rig->core);
    api_call_sent(rig->api, call, (size_t)2 * PIECE_BYTES);
    api_rig_turn(rig);
    assert_int_equal(expect_request(rig, false), id);
}

TEST(a_cancelled_snapshot_frees_its_slot_immediately)
{
    api_rig_t *rig = *state;
    uint64_t calls[LIMIT_EXPORTS];
    uint64_t ids[LIMIT_EXPORTS];
    for (size_t i = 0; i < LIMIT_EXPORTS; i++) {
        calls[i] = begin(rig);
        ids[i] = expect_request(rig, false);
    }
    uint64_t refused = begin(rig);
    assert_true(api_rig_call(rig, refused)->finished);
    assert_int_equal(api_rig_call(rig, refused)->code, GRPC_RESOURCE_EXHAUSTED);
    core_test_expect_nothing(&rig->core);
    api_call_cancel(rig->api, calls[1]);
    api_rig_turn(rig);
    assert_int_equal(expect_request(rig, true), ids[1]);
    give(rig, ids[1], PIECE_BYTES, (uint64_t)100 * PIECE_BYTES, false); /* was already in flight */
    core_test_expect_nothing(&rig->core);
    api_rig_expect_open(rig, begin(rig));
    assert_true(expect_request(rig, false) > ids[LIMIT_EXPORTS - 1]);
}

TEST(a_snapshot_needs_memory_for_its_buffers)
{
    api_rig_t *rig = *state;
    rig->memory.limit = 128 << 20;
    rig->memory.overhead = (88 << 20) - MEMORY_LIGHT_BYTES;
    api_rig_expect_error(rig, begin(rig), API_TOO_MANY_REQUESTS);
    rig->memory.overhead = 64 << 20;
    uint64_t call = begin(rig);
    expect_request(rig, false);
    api_rig_expect_open(rig, call);
}
