/* Responses that the applier leaves to a gateway: they have the same bytes as those that it builds itself, however they
 * are sliced and whatever happens to the store meanwhile, and they cost the applier little. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "messages/field_numbers.h"
#include "messages/version.h"
#include "store/mvcc/read/mvcc_response.h"
#include "tests/support/applier_rig.h"
#include "tests/support/peer_sample.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { NEVER = 1000000, KEYS = 40, LEASE = 7, ROUNDS = 40, BATCH_MAX = 6 };
enum { SUCCESS = 2, FAILURE = 3 };
enum { RANGE = 1, PUT = 2, DELETE = 3, TXN = 4 };

static void nest(buf_t *out, uint32_t field, buf_t content)
{
    buf_field_bytes(out, field, buf_slice(&content));
    buf_deinit(&content);
}

static void add_op(buf_t *txn, uint32_t branch, uint32_t kind, buf_t request)
{
    buf_t op = {0};
    nest(&op, kind, request);
    nest(txn, branch, op);
}

static void add_key(buf_t *out, uint32_t field, uint64_t number)
{
    char text[16];
    snprintf(text, sizeof text, "k%04d", (int)number);
    buf_field_bytes(out, field, slice_str(text));
}

static void raise_level(applier_rig_t *rig)
{
    bytes_t *raise = peer_sample_raise(FEATURE_LEVEL);
    rig_add_entry(rig, ENTRY_NORMAL, bytes_slice(raise));
    bytes_unref(&raise);
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

/* Applies the batch, and moves its results to `results`, which may be NULL. Returns their number. */
static size_t apply(applier_rig_t *rig, result_t *results)
{
    size_t count = 0;
    rig_send(rig);
    do {
        rig->test.now_us += RIG_SLEEP_US; /* so that compaction deletes rows */
        core_test_flush(&rig->test);
        actor_id_t to;
        for (msg_t *msg; (msg = core_test_take(&rig->test, &to)); msg_free(&msg)) {
            for (size_t i = 0; results && msg->kind == MSG_RESULT && i < msg->u.result.count; i++) {
                results[count++] = msg->u.result.items[i];
                msg->u.result.items[i] = (result_t){0};
            }
        }
    } while (applier_ops.deadline(rig->applier) <= rig->test.now_us + RIG_SLEEP_US);
    assert_int_equal(applier_applied_index(rig->applier), rig->index);
    return count;
}

/* ---- random requests ---- */

static bool one_in(prng_t *prng, uint64_t n)
{
    return prng_below(prng, n) == 0;
}

static buf_t random_interval(prng_t *prng, uint64_t width_max)
{
    buf_t request = {0};
    uint64_t first = prng_below(prng, KEYS);
    add_key(&request, 1, first);
    if (one_in(prng, 12)) {
        buf_field_bytes(&request, 2, slice("", 1));
    } else if (!one_in(prng, 4)) {
        add_key(&request, 2, first + prng_below(prng, width_max));
    }
    return request;
}

static uint64_t recent(prng_t *prng, int64_t revision)
{
    return (uint64_t)revision - prng_below(prng, revision < 12 ? (uint64_t)revision : 12);
}

static buf_t random_range(prng_t *prng, int64_t revision)
{
    buf_t range = random_interval(prng, KEYS);
    buf_field_u64(&range, PB_RANGE_REQUEST_LIMIT, one_in(prng, 2) ? prng_below(prng, 8) : 0);
    buf_field_u64(&range, PB_RANGE_REQUEST_REVISION, one_in(prng, 5) ? recent(prng, revision) : 0);
    if (one_in(prng, 2)) {
        buf_field_u64(&range, PB_RANGE_REQUEST_SORT_ORDER, prng_below(prng, 3));
        buf_field_u64(&range, PB_RANGE_REQUEST_SORT_TARGET, prng_below(prng, 5));
    }
    buf_field_u64(&range, PB_RANGE_REQUEST_KEYS_ONLY, one_in(prng, 4));
    buf_field_u64(&range, PB_RANGE_REQUEST_COUNT_ONLY, one_in(prng, 8));
    for (uint32_t field = PB_RANGE_REQUEST_MIN_MOD_REVISION;
         field <= PB_RANGE_REQUEST_MAX_CREATE_REVISION; field++) {
        buf_field_u64(&range, field, one_in(prng, 10) ? recent(prng, revision + 1) : 0);
    }
    return range;
}

/* Some values are large enough to be split, and many are equal. */
static buf_t random_put(prng_t *prng)
{
    uint8_t value[9000];
    size_t len = one_in(prng, 12) ? 4000 + prng_below(prng, 5000) : prng_below(prng, 4) * 50;
    for (size_t i = 0; i < len; i++) {
        value[i] = (uint8_t)(i + 1 < len ? i % 251 : prng_below(prng, 3));
    }
    buf_t put = {0};
    add_key(&put, PB_PUT_REQUEST_KEY, prng_below(prng, KEYS));
    buf_field_bytes(&put, PB_PUT_REQUEST_VALUE, slice(value, len));
    buf_field_u64(&put, PB_PUT_REQUEST_LEASE, one_in(prng, 3) ? LEASE : 0);
    buf_field_u64(&put, PB_PUT_REQUEST_PREV_KV, one_in(prng, 2));
    return put;
}

static buf_t random_delete(prng_t *prng)
{
    buf_t request = random_interval(prng, 8);
    buf_field_u64(&request, PB_DELETE_RANGE_REQUEST_PREV_KV, !one_in(prng, 4));
    return request;
}

/* Its writes may overlap in ways that a gateway would refuse. */
static buf_t random_txn(prng_t *prng, int64_t revision, int depth)
{
    buf_t txn = {0};
    uint32_t branch = one_in(prng, 4) ? FAILURE : SUCCESS;
    if (branch == FAILURE) { /* the version of a key that does not exist is not 1 */
        buf_t compare = {0};
        buf_field_bytes(&compare, PB_COMPARE_KEY, slice_str("missing"));
        buf_field_u64(&compare, PB_COMPARE_VERSION, 1);
        nest(&txn, PB_TXN_REQUEST_COMPARE, compare);
    }
    for (uint64_t ops = prng_below(prng, 10); ops > 0; ops--) {
        uint64_t pick = prng_below(prng, depth < 3 ? 12 : 11);
        if (pick < 5) {
            add_op(&txn, branch, PUT, random_put(prng));
        } else if (pick < 10) {
            add_op(&txn, branch, RANGE, random_range(prng, revision));
        } else if (pick < 11) {
            add_op(&txn, branch, DELETE, random_delete(prng));
        } else {
            add_op(&txn, branch, TXN, random_txn(prng, revision, depth + 1));
        }
    }
    return txn;
}

static void add_random_entry(prng_t *prng, applier_rig_t *rigs[2], int64_t revision)
{
    uint32_t op = one_in(prng, 12) ? RIG_COMPACTION : one_in(prng, 8) ? RIG_DELETE_RANGE : RIG_TXN;
    op = one_in(prng, 8) ? RIG_PUT : op;
    buf_t request = op == RIG_TXN            ? random_txn(prng, revision, 0)
                    : op == RIG_PUT          ? random_put(prng)
                    : op == RIG_DELETE_RANGE ? random_delete(prng)
                                             : (buf_t){0};
    if (op == RIG_COMPACTION) { /* often beyond what the entries before it in the batch read */
        buf_field_u64(&request, PB_COMPACTION_REQUEST_REVISION, recent(prng, revision) + BATCH_MAX);
    }
    for (int i = 0; i < 2; i++) {
        rig_add_request_of(rigs[i], RIG_ORIGIN, op, buf_slice(&request));
    }
    buf_deinit(&request);
}

/* ---- a gateway's part ---- */

typedef struct {
    shared_t *deferred; /* NULL once it is done */
    bytes_t *expected;
    kv_snapshot_t *snapshot; /* that it has moved to */
    size_t keep_bytes;
    bool is_prepared;
    buf_t out;
} pending_t;

static size_t moves, completed;

static void move(pending_t *self, kv_t *kv)
{
    kv_snapshot_t *snapshot = kv_snapshot_new(kv);
    mvcc_head_t head;
    assert_int_equal(mvcc_head(kv_snapshot_reader(snapshot), &head), 0);
    if (mvcc_response_move(shared_object(self->deferred), kv_snapshot_reader(snapshot), &head)) {
        kv_snapshot_t *old = self->snapshot;
        self->snapshot = snapshot;
        snapshot = old;
        moves++;
    }
    kv_snapshot_destroy(&snapshot);
}

static void run_slice(pending_t *self, prng_t *prng)
{
    mvcc_response_t *response = shared_object(self->deferred);
    mvcc_budget_t budget = {.keys = 1 + prng_below(prng, one_in(prng, 2) ? 4 : 100),
                            .bytes = 1 + prng_below(prng, one_in(prng, 2) ? 100 : 10000)};
    int rc = self->is_prepared ? mvcc_response_emit(response, &budget, &self->out)
                               : mvcc_response_prepare(response, self->keep_bytes, &budget);
    if (one_in(prng, 3)) {
        mvcc_response_close_iterators(response);
    }
    if (rc == MVCC_MORE_WORK) {
        return;
    }
    assert_int_equal(rc, 0);
    assert_int_equal(mvcc_response_size(response), bytes_len(self->expected));
    if (self->is_prepared) {
        assert_true(slice_equal(buf_slice(&self->out), bytes_slice(self->expected)));
        shared_unref(&self->deferred);
        kv_snapshot_destroy(&self->snapshot);
        bytes_unref(&self->expected);
        buf_deinit(&self->out);
        completed++;
    }
    self->is_prepared = true;
}

/* ---- the property ---- */

static void start_rigs(prng_t *prng, applier_rig_t *rigs[2], const char *directory)
{
    rigs[0] = rig_new_stopped();
    rigs[1] = rig_new_stopped();
    rigs[0]->inline_budget = (mvcc_budget_t){SIZE_MAX, SIZE_MAX};
    rigs[1]->inline_budget = (mvcc_budget_t){1 + prng_below(prng, 20), 1 + prng_below(prng, 600)};
    rigs[1]->entry_bytes_max = one_in(prng, 2) ? 2000 : 0; /* entries are written in parts */
    if (directory) {
        kv_t *kv = NULL;
        char *error = NULL;
        assert_int_equal(kv_leveldb_open(&kv, &(kv_leveldb_cfg_t){.path = directory}, &error), 0);
        shared_unref(&rigs[1]->store);
        rigs[1]->store = shared_new(kv, close_store);
    }
    for (int i = 0; i < 2; i++) {
        rig_start(rigs[i], 0, NEVER, NULL);
        rig_add_request_of(rigs[i], RIG_ORIGIN, RIG_LEASE_GRANT,
                           slice((uint8_t[]){0x08, 60, 0x10, LEASE}, 4));
    }
}

static void compare_responses(uint64_t seed, const char *directory)
{
    prng_t prng = {.state = seed};
    applier_rig_t *rigs[2];
    start_rigs(&prng, rigs, directory);
    pending_t pending[ROUNDS * BATCH_MAX];
    size_t count = 0;
    int64_t revision = 1;
    uint64_t raise_round =
        one_in(&prng, 2) ? 0 : prng_below(&prng, ROUNDS / 2); /* the old layout comes first */
    for (uint64_t round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < 2 && round == raise_round; i++) {
            raise_level(rigs[i]);
        }
        for (uint64_t entries = 1 + prng_below(&prng, BATCH_MAX); entries > 0; entries--) {
            add_random_entry(&prng, rigs, revision);
        }
        result_t built[BATCH_MAX + 1] = {0};
        result_t results[BATCH_MAX + 1] = {0};
        size_t answered = apply(rigs[0], built);
        assert_int_equal(apply(rigs[1], results), answered);
        for (size_t i = 0; i < answered; i++) {
            assert_null(built[i].deferred);
            assert_int_equal(results[i].error, built[i].error);
            assert_int_equal(results[i].revision, revision = built[i].revision);
            if (results[i].deferred) {
                pending[count++] =
                    (pending_t){.deferred = results[i].deferred,
                                .expected = bytes_take(&built[i].body),
                                .keep_bytes = prng_below(&prng, 3) * prng_below(&prng, 4000)};
            }
            assert_true(slice_equal(bytes_slice(results[i].body), bytes_slice(built[i].body)));
            bytes_unref(&results[i].body);
            bytes_unref(&built[i].body);
        }
        for (size_t i = 0; i < count; i++) {
            for (uint64_t slices = prng_below(&prng, 20); slices > 0 && pending[i].deferred;
                 slices--) {
                if (one_in(&prng, 8)) {
                    move(&pending[i], rig_kv(rigs[1]));
                }
                run_slice(&pending[i], &prng);
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        while (pending[i].deferred) {
            run_slice(&pending[i], &prng);
        }
    }
    rig_destroy(&rigs[0]);
    rig_destroy(&rigs[1]);
}

TEST(deferred_responses_have_the_same_bytes_as_inline_ones)
{
    enum { SEEDS = SCALED(24) };
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        char *directory = seed % 2 ? tmpdir_new_in_memory() : NULL;
        compare_responses(seed, directory);
        if (directory) {
            tmpdir_destroy(&directory);
        }
    }
    assert_true(completed > SEEDS * ROUNDS && moves > SEEDS * ROUNDS);
}

/* ---- what is deferred ---- */

enum { MANY_KEYS = 2000, LARGE_BYTES = 200000 };

/* MANY_KEYS small keys, followed by one large one. */
static applier_rig_t *filled_rig(size_t response_bytes_max)
{
    static const uint8_t value[LARGE_BYTES];
    applier_rig_t *rig = rig_new_stopped();
    rig->response_bytes_max = response_bytes_max;
    rig_start(rig, 0, NEVER, NULL);
    raise_level(rig);
    for (uint64_t i = 0; i <= MANY_KEYS; i++) {
        buf_t put = {0};
        add_key(&put, PB_PUT_REQUEST_KEY, i);
        buf_field_bytes(&put, PB_PUT_REQUEST_VALUE, slice(value, i < MANY_KEYS ? 50 : LARGE_BYTES));
        rig_add_request_of(rig, RIG_ORIGIN, RIG_PUT, buf_slice(&put));
        buf_deinit(&put);
    }
    apply(rig, NULL);
    return rig;
}

/* A transaction with one operation on the keys from `first` up to `end`, or on one key if that is 0. */
static result_t apply_op(applier_rig_t *rig, uint32_t kind, uint64_t first, uint64_t end,
                         slice_t options)
{
    buf_t request = {0};
    buf_t txn = {0};
    add_key(&request, 1, first);
    if (end) {
        add_key(&request, 2, end);
    }
    buf_append(&request, options.data, options.len);
    add_op(&txn, SUCCESS, kind, request);
    rig_add_request_of(rig, RIG_ORIGIN, RIG_TXN, buf_slice(&txn));
    buf_deinit(&txn);
    result_t result = {0};
    assert_int_equal(apply(rig, &result), 1);
    assert_int_equal(result.error, API_NONE);
    return result;
}

static bool is_deferred(result_t result)
{
    bool yes = result.deferred != NULL;
    assert_true(yes != (result.body != NULL));
    bytes_unref(&result.body);
    shared_unref(&result.deferred);
    return yes;
}

#define OPTIONS(...) slice((uint8_t[]){__VA_ARGS__}, sizeof((uint8_t[]){__VA_ARGS__}))
#define TAG(field)   (PB_##field << 3)

TEST(expensive_reads_are_deferred_even_if_their_results_are_small)
{
    applier_rig_t *rig = filled_rig(0);
    const slice_t options[] = {
        slice(NULL, 0),
        OPTIONS(TAG(RANGE_REQUEST_LIMIT), 1, TAG(RANGE_REQUEST_SORT_ORDER), SORT_DESCEND),
        OPTIONS(TAG(RANGE_REQUEST_MAX_MOD_REVISION), 1),
        OPTIONS(TAG(RANGE_REQUEST_REVISION), 2, TAG(RANGE_REQUEST_COUNT_ONLY), 1),
    };
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        assert_true(is_deferred(apply_op(rig, RANGE, 0, MANY_KEYS, options[i])));
        assert_false(is_deferred(apply_op(rig, RANGE, 0, 20, options[i])));
    }
    assert_true(is_deferred(apply_op(rig, RANGE, MANY_KEYS, 0, slice(NULL, 0))));
    assert_true(
        is_deferred(apply_op(rig, PUT, MANY_KEYS, 0, OPTIONS(TAG(PUT_REQUEST_PREV_KV), 1))));
    assert_false(
        is_deferred(apply_op(rig, DELETE, 0, 20, OPTIONS(TAG(DELETE_RANGE_REQUEST_PREV_KV), 1))));
    assert_true(is_deferred(
        apply_op(rig, DELETE, 0, MANY_KEYS, OPTIONS(TAG(DELETE_RANGE_REQUEST_PREV_KV), 1))));
    rig_destroy(&rig);
}

TEST(a_large_previous_value_of_a_put_is_deferred_and_never_refused)
{
    applier_rig_t *rig = filled_rig(1000);
    for (uint64_t key = MANY_KEYS - 1; key <= MANY_KEYS; key++) {
        buf_t put = {0};
        add_key(&put, PB_PUT_REQUEST_KEY, key);
        buf_field_u64(&put, PB_PUT_REQUEST_PREV_KV, 1);
        rig_add_request_of(rig, RIG_ORIGIN, RIG_PUT, buf_slice(&put));
        buf_deinit(&put);
    }
    result_t results[2] = {0};
    assert_int_equal(apply(rig, results), 2);
    assert_false(is_deferred(results[0]));
    assert_non_null(results[1].deferred);
    mvcc_response_t *response = shared_object(results[1].deferred);
    assert_int_equal(mvcc_response_prepare(response, 0, &(mvcc_budget_t){SIZE_MAX, SIZE_MAX}), 0);
    assert_in_range(mvcc_response_size(response), LARGE_BYTES, LARGE_BYTES + 100);
    shared_unref(&results[1].deferred);
    rig_destroy(&rig);
}

static int prepare(const result_t *result)
{
    return mvcc_response_prepare(shared_object(result->deferred), 1000,
                                 &(mvcc_budget_t){SIZE_MAX, SIZE_MAX});
}

TEST(a_deferred_response_is_held_to_max_response_bytes)
{
    applier_rig_t *rig = filled_rig(LARGE_BYTES);
    result_t results[] = {
        apply_op(rig, RANGE, 0, MANY_KEYS, slice(NULL, 0)),
        apply_op(rig, RANGE, MANY_KEYS, 0, slice(NULL, 0)),
        apply_op(rig, DELETE, MANY_KEYS, 0, OPTIONS(TAG(DELETE_RANGE_REQUEST_PREV_KV), 1)),
    };
    const int expected[] = {0, API_UNCHANGED_RESPONSE_TOO_LARGE, API_APPLIED_RESPONSE_TOO_LARGE};
    for (size_t i = 0; i < sizeof results / sizeof *results; i++) {
        assert_int_equal(prepare(&results[i]), expected[i]);
        shared_unref(&results[i].deferred);
    }
    rig_destroy(&rig);
}

/* After a snapshot is installed, a response may be the last holder of the old store. */
TEST(a_deferred_response_outlives_the_applier_and_emits_a_large_value_in_slices)
{
    enum { SLICE_BYTES = 10000 };
    applier_rig_t *rig = filled_rig(0);
    result_t result =
        apply_op(rig, DELETE, MANY_KEYS, 0, OPTIONS(TAG(DELETE_RANGE_REQUEST_PREV_KV), 1));
    core_test_end(&rig->test);
    mvcc_response_t *response = shared_object(result.deferred);
    assert_int_equal(prepare(&result), 0);
    assert_in_range(mvcc_response_held_bytes(response), 0, SLICE_BYTES);
    buf_t out = {0};
    size_t total = 0;
    for (int rc = MVCC_MORE_WORK; rc; total += out.len) {
        buf_clear(&out);
        rc = mvcc_response_emit(response, &(mvcc_budget_t){1, SLICE_BYTES}, &out);
        assert_true(rc >= 0 && out.len <= SLICE_BYTES);
    }
    assert_in_range(total, LARGE_BYTES, LARGE_BYTES + 100);
    buf_deinit(&out);
    shared_unref(&result.deferred);
    rig_start(rig, 0, NEVER, NULL);
    rig_destroy(&rig);
}
