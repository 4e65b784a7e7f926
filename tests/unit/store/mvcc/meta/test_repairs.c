/* The store's record of diverged members. */
#include "messages/limits.h"
#include "messages/raft_log/operations.h"
#include "messages/version.h"
#include "store/mvcc/meta/repairs.h"
#include "tests/support/test.h"

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    uint64_t index;
} store_t;

static store_t start(void)
{
    store_t store = {.kv = kv_memory_new()};
    char *error = NULL;
    assert_int_equal(mvcc_new(&store.mvcc, store.kv, &error), 0);
    return store;
}

static void end(store_t *self)
{
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
}

static void add(store_t *self, uint64_t member)
{
    mvcc_entry_begin(self->mvcc, ++self->index, 1, 0);
    assert_int_equal(repairs_add(self->mvcc, member, self->index), 0);
    mvcc_entry_end(self->mvcc);
}

static void expect(const store_t *self, uint64_t member, uint64_t last, uint64_t of_member)
{
    repairs_t repairs;
    assert_int_equal(repairs_read(mvcc_reader(self->mvcc), member, &repairs), 0);
    assert_int_equal(repairs.last, last);
    assert_int_equal(repairs.member, of_member);
}

TEST(the_latest_repair_of_each_member_is_known)
{
    store_t store = start();
    expect(&store, 7, 0, 0);
    add(&store, 7);
    add(&store, UINT64_MAX);
    add(&store, 7);
    expect(&store, 7, 3, 3);
    expect(&store, UINT64_MAX, 3, 2);
    expect(&store, 8, 3, 0);
    end(&store);
}

TEST(the_oldest_repairs_are_dropped)
{
    store_t store = start();
    for (uint64_t member = 1; member <= LIMIT_REPAIRS + 1; member++) {
        add(&store, member);
    }
    expect(&store, 1, LIMIT_REPAIRS + 1, 0);
    expect(&store, 2, LIMIT_REPAIRS + 1, 2);
    end(&store);
}

TEST(the_diverged_store_is_marked)
{
    store_t store = start();
    bool is_marked = true;
    assert_int_equal(repairs_is_diverged(mvcc_reader(store.mvcc), &is_marked), 0);
    assert_false(is_marked);
    mvcc_entry_begin(store.mvcc, 1, 1, 0);
    assert_int_equal(repairs_mark_diverged(store.mvcc), 0);
    mvcc_entry_end(store.mvcc);
    assert_int_equal(mvcc_commit(store.mvcc), 0);
    assert_int_equal(repairs_is_diverged(kv_latest(store.kv), &is_marked), 0);
    assert_true(is_marked);
    end(&store);
}

static uint32_t hash_for_members(const store_t *self)
{
    mvcc_hasher_t *hasher = NULL;
    const kv_reader_t *reader = kv_latest(self->kv);
    assert_int_equal(mvcc_hasher_new_of_all(&hasher, reader, mvcc_current(self->mvcc), 0), 0);
    assert_int_equal(mvcc_hasher_step(hasher, SIZE_MAX), 0);
    uint32_t hash = mvcc_hasher_result(hasher);
    mvcc_hasher_destroy(&hasher);
    return hash;
}

/* The history is intact, but reads return a different value. */
TEST(the_comparison_hash_covers_what_reads_return)
{
    store_t store = start();
    bool existed = false;
    const mvcc_put_t put = {.key = slice_str("k"), .value = slice_str("v")};
    mvcc_entry_begin(store.mvcc, 1, 1, 0);
    mvcc_raise_level(store.mvcc, FEATURE_LEVEL);
    assert_int_equal(mvcc_put(store.mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(store.mvcc);
    assert_int_equal(mvcc_commit(store.mvcc), 0);
    uint32_t before = hash_for_members(&store);
    assert_int_equal(hash_for_members(&store), before);

    buf_t row = {0};
    buf_byte(&row, 0);
    buf_field_u64(&row, 2, 2);
    buf_field_u64(&row, 3, 2);
    buf_field_u64(&row, 4, 1);
    buf_field_bytes(&row, 5, slice_str("w"));
    kv_batch_t *batch = kv_batch_new(store.kv);
    kv_batch_put(batch, slice_str("Kk"), buf_slice(&row));
    assert_int_equal(kv_write(store.kv, batch), 0);
    kv_batch_destroy(&batch);
    buf_deinit(&row);
    assert_int_not_equal(hash_for_members(&store), before);
    end(&store);
}

/* ---- the log entry ---- */

TEST(a_repair_is_read_as_it_was_written)
{
    repair_t repair = {.member = UINT64_MAX, .revision = 9, .hash = 0xffffffff, .after = 5};
    buf_t request = {0};
    repair_encode(&repair, &request);
    repair_t read;
    assert_int_equal(repair_decode(buf_slice(&request), &read), 0);
    assert_true(read.member == repair.member && read.revision == 9 && read.hash == 0xffffffff &&
                read.after == 5);
    buf_t payload = {0};
    buf_field_u64(&payload, OP_ID, 3);
    buf_field_bytes(&payload, OP_REPAIR, buf_slice(&request));
    assert_true(operation_repairs(buf_slice(&payload)) == UINT64_MAX);
    buf_clear(&payload);
    buf_field_bytes(&payload, OP_PUT, buf_slice(&request));
    assert_int_equal(operation_repairs(buf_slice(&payload)), 0);
    assert_true(repair_decode(slice(NULL, 0), &read) < 0);
    buf_deinit(&payload);
    buf_deinit(&request);
}
