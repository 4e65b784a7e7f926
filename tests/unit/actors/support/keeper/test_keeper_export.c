/* The keeper exports its store in etcd's snapshot format, piece by piece, while writes continue. */
#include "messages/limits.h"
#include "store/etcd/bolt_read.h"
#include "store/etcd/export.h"
#include "store/etcd/rows.h"
#include "tests/support/keeper_rig.h"
#include "tests/support/test.h"

enum { MEMBER = 0xa, KEYS = 3000, VALUE_BYTES = 1000 };

static void ask(keeper_member_t *self, actor_id_t from, uint64_t id, bool is_over)
{
    msg_t *msg = msg_new(MSG_EXPORT);
    msg->u.exported = (msg_export_t){.id = id, .is_over = is_over};
    core_test_send(&self->test, from, &msg);
    keeper_run(self);
}

/* Appends the next piece. Returns whether it was the last. */
static bool take(keeper_member_t *self, actor_id_t from, uint64_t id, buf_t *file)
{
    ask(self, from, id, false);
    msg_t *msg = core_test_expect(&self->test, from, MSG_EXPORTED);
    const msg_export_t *piece = &msg->u.exported;
    slice_t bytes = bytes_slice(piece->bytes);
    bool is_over = piece->is_over;
    assert_int_equal(piece->id, id);
    assert_int_equal(piece->revision, KEYS + 2);
    assert_true(is_over || (bytes.len && bytes.len % LIMIT_EXPORT_BLOCK_BYTES == 0));
    assert_true(bytes.len < (size_t)2 * LIMIT_EXPORT_PIECE_BYTES);
    buf_append(file, bytes.data, bytes.len);
    assert_true(!is_over || file->len == piece->total + EXPORT_HASH_BYTES);
    msg_free(&msg);
    return is_over;
}

static void expect_keys(const buf_t *file)
{
    bolt_t bolt;
    bolt_cursor_t cursor;
    bolt_row_t row;
    const char *why = NULL;
    size_t count = 0;
    slice_t content = slice(file->data, file->len - EXPORT_HASH_BYTES);
    assert_int_equal(bolt_open(&bolt, content, &why), 0);
    assert_int_equal(bolt_find(&bolt, ETCD_KEY, &cursor), 0);
    while (bolt_next(&cursor, &row) == 0) {
        count++;
    }
    assert_int_equal(count, KEYS + 1);
}

/* The store gets a valid member list and one more key. */
static void write_more(keeper_member_t *self)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    bool existed = false;
    assert_int_equal(mvcc_new(&mvcc, keeper_member_kv(self), &error), 0);
    mvcc_entry_begin(mvcc, mvcc_current(mvcc)->applied_index + 1, 2, 0);
    assert_int_equal(mvcc_meta_put(mvcc, MVCC_META_MEMBERS, slice("", 0)), 0);
    mvcc_put_t put = {.key = slice_str("later"), .value = slice_str("not in it")};
    assert_int_equal(mvcc_put(mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(mvcc);
    assert_int_equal(mvcc_commit(mvcc), 0);
    mvcc_destroy(&mvcc);
}

TEST(all_pieces_are_of_one_revision)
{
    keeper_member_t member;
    buf_t files[2] = {{0}, {0}};
    keeper_member_init(&member, MEMBER);
    keeper_member_fill(&member, KEYS, VALUE_BYTES);
    write_more(&member);
    bool is_over[2] = {take(&member, ACTOR_GRPC_GATEWAY, 7, &files[0]),
                       take(&member, ACTOR_ZMQ_GATEWAY, 7, &files[1])};
    write_more(&member);
    while (!is_over[0] || !is_over[1]) {
        is_over[0] = is_over[0] || take(&member, ACTOR_GRPC_GATEWAY, 7, &files[0]);
        is_over[1] = is_over[1] || take(&member, ACTOR_ZMQ_GATEWAY, 7, &files[1]);
    }
    expect_keys(&files[0]);
    assert_int_equal(files[0].len, files[1].len);
    assert_memory_equal(files[0].data, files[1].data, files[0].len);
    buf_deinit(&files[0]);
    buf_deinit(&files[1]);
    keeper_member_deinit(&member);
}

TEST(exactly_one_piece_is_prepared_ahead)
{
    keeper_member_t member;
    core_test_t *test = &member.test;
    keeper_member_init(&member, MEMBER);
    keeper_member_fill(&member, KEYS, VALUE_BYTES);
    write_more(&member);
    msg_t *msg = msg_new(MSG_EXPORT);
    msg->u.exported.id = 7;
    core_test_send(test, ACTOR_GRPC_GATEWAY, &msg);
    for (actor_id_t to; !msg; msg = core_test_take(test, &to)) {
        core_test_flush(test);
    }
    assert_int_equal(msg->kind, MSG_EXPORTED);
    msg_free(&msg);
    assert_int_equal(test->ops->deadline(test->core), 0);
    core_test_flush(test);
    assert_true(test->ops->deadline(test->core) > test->now_us);
    core_test_expect_nothing(test);
    keeper_member_deinit(&member);
}

/* An export whose client disconnects frees its slot at once. */
TEST(export_slots_are_reused)
{
    keeper_member_t member;
    keeper_member_init(&member, MEMBER);
    keeper_member_fill(&member, KEYS, VALUE_BYTES);
    write_more(&member);
    for (uint64_t id = 1; id <= (uint64_t)5 * LIMIT_EXPORTS; id++) {
        buf_t file = {0};
        assert_false(take(&member, ACTOR_GRPC_GATEWAY, id, &file));
        if (id >= LIMIT_EXPORTS) {
            ask(&member, ACTOR_GRPC_GATEWAY, id - LIMIT_EXPORTS + 1, true);
        }
        buf_deinit(&file);
    }
    ask(&member, ACTOR_GRPC_GATEWAY, 1, true); /* an export that ended long ago */
    core_test_expect_nothing(&member.test);
    keeper_member_deinit(&member);
}
