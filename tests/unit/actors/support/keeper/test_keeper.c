/* Shows that FLUSHED is said only of what is flushed: once for all FLUSHes of a burst, with the
 * highest index, of the store that RESTORED brought last; that a flush which cannot begin is tried again,
 * while one which fails stops the node and is not; and that STOP leaves nothing undone and no store held. */
#include "actors/support/keeper/keeper.h"
#include "messages/limits.h"
#include "store/kv/kv.h"
#include "store/kv/kv_impl.h"
#include "tests/support/core_test.h"
#include "tests/support/generations_memory.h"
#include "tests/support/test.h"

/* ---- a store that counts flushes, and fails when told ---- */

typedef struct {
    kv_t kv;
    kv_t *empty; /* what readers see */
    int flushes;
    int closes;
    bool fails;
    int put_off; /* flushes that cannot begin */
} fake_store_t;

static int fake_flush(kv_t *kv)
{
    fake_store_t *self = (fake_store_t *)kv;
    self->flushes++;
    if (self->fails) {
        kv_fail(kv, "no space left on the moon");
        return KV_EIO;
    }
    if (self->put_off > 0) {
        self->put_off--;
        return KV_LATER;
    }
    return 0;
}

static kv_snapshot_t *fake_snapshot(kv_t *kv)
{
    return kv_snapshot_new(((fake_store_t *)kv)->empty);
}

static const kv_ops_t fake_ops = {.flush = fake_flush, .snapshot = fake_snapshot};

static void fake_close(void *object)
{
    fake_store_t *self = object;
    kv_deinit(&self->kv);
    kv_close(&self->empty);
    self->closes++;
}

static void fake_init(fake_store_t *self)
{
    *self = (fake_store_t){.empty = kv_memory_new()};
    kv_init(&self->kv, &fake_ops);
}

/* ---- driving ---- */

static metrics_t metrics;
static generations_t *generations;

static int make_generations(void **state)
{
    (void)state;
    generations = generations_memory_new();
    return 0;
}

static int end_generations(void **state)
{
    (void)state;
    generations_destroy(&generations);
    return 0;
}

static core_test_t start(void)
{
    keeper_cfg_t cfg = {.generations = generations};
    return core_test_new(ACTOR_KEEPER, &keeper_ops, keeper_new(&cfg, &metrics));
}

static void restored(core_test_t *test, fake_store_t *store, uint64_t index)
{
    fake_init(store);
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_new(store, fake_close);
    msg->u.restored.index = index;
    core_test_send(test, ACTOR_APPLIER, &msg);
}

static void flush(core_test_t *test, uint64_t index)
{
    msg_t *msg = msg_new(MSG_FLUSH);
    msg->u.applied.index = index;
    core_test_send(test, ACTOR_APPLIER, &msg);
}

static void expect_flushed(core_test_t *test, uint64_t index)
{
    msg_t *msg = core_test_expect(test, ACTOR_WAL_WRITER, MSG_FLUSHED);
    assert_int_equal(msg->u.applied.index, index);
    msg_free(&msg);
    core_test_expect_nothing(test);
}

TEST(flushed_comes_after_the_flush)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 5);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    assert_int_equal(store.flushes, 0);

    flush(&test, 7);
    core_test_expect_nothing(&test);
    core_test_flush(&test);
    assert_int_equal(store.flushes, 1);
    expect_flushed(&test, 7);

    core_test_flush(&test);
    core_test_expect_nothing(&test);
    assert_int_equal(store.flushes, 1);
    core_test_end(&test);
    assert_int_equal(store.closes, 1);
}

TEST(a_burst_is_one_flush)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 0);
    flush(&test, 10);
    flush(&test, 30);
    flush(&test, 20);
    core_test_flush(&test);
    assert_int_equal(store.flushes, 1);
    expect_flushed(&test, 30);
    /* What is flushed already is not flushed again. */
    flush(&test, 25);
    core_test_flush(&test);
    assert_int_equal(store.flushes, 1);
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

/* Compaction writes without an entry. */
TEST(the_same_index_may_be_flushed_again)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 0);
    for (int flushes = 1; flushes <= 2; flushes++) {
        flush(&test, 10);
        core_test_flush(&test);
        assert_int_equal(store.flushes, flushes);
        expect_flushed(&test, 10);
    }
    core_test_end(&test);
}

TEST(the_store_that_came_last_is_flushed)
{
    fake_store_t first;
    fake_store_t second;
    core_test_t test = start();
    restored(&test, &first, 0);
    flush(&test, 10);
    restored(&test, &second, 50);
    assert_int_equal(first.closes, 1); /* nobody else holds it */
    flush(&test, 60);
    core_test_flush(&test);
    assert_int_equal(first.flushes, 0);
    assert_int_equal(second.flushes, 1);
    expect_flushed(&test, 60);
    core_test_end(&test);
    assert_int_equal(second.closes, 1);
}

/* The applier replays the log, and asks for flushes, before it lets anybody see the store. */
TEST(a_flush_waits_for_the_store)
{
    fake_store_t store;
    core_test_t test = start();
    flush(&test, 10);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    restored(&test, &store, 20);
    core_test_flush(&test);
    assert_int_equal(store.flushes, 1);
    expect_flushed(&test, 10);
    core_test_end(&test);
}

TEST(a_failed_flush_stops_the_node)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 0);
    store.fails = true;
    flush(&test, 10);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    assert_non_null(outbox_fatal_text(test.outbox));
    assert_non_null(strstr(outbox_fatal_text(test.outbox), "no space left on the moon"));
    store.fails = false;
    flush(&test, 20);
    core_test_flush(&test);
    core_test_expect_nothing(&test);
    assert_int_equal(store.flushes, 1);
    core_test_end(&test);
}

static int lines(core_test_t *test, log_level_t level)
{
    int count = 0;
    for (const outbox_line_t *line = outbox_next_line(test->outbox); line; line = outbox_next_line(test->outbox)) {
        count += line->level == level;
    }
    return count;
}

TEST(a_flush_that_cannot_begin_is_tried_again)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 0);
    store.put_off = 2;
    flush(&test, 10);
    core_test_flush(&test);
    assert_int_equal(lines(&test, LEVEL_WARN), 1);
    assert_int_equal(test.ops->deadline(test.core), test.now_us + LIMIT_FLUSH_AGAIN_US);
    flush(&test, 20); /* does not make it try earlier */
    core_test_flush(&test);
    assert_int_equal(store.flushes, 1);
    test.now_us += LIMIT_FLUSH_AGAIN_US;
    core_test_flush(&test);
    assert_int_equal(store.flushes, 2);
    assert_int_equal(lines(&test, LEVEL_WARN), 0); /* said once */
    core_test_expect_nothing(&test);
    test.now_us += LIMIT_FLUSH_AGAIN_US;
    core_test_flush(&test);
    assert_int_equal(store.flushes, 3);
    assert_int_equal(lines(&test, LEVEL_INFO), 1);
    expect_flushed(&test, 20);
    assert_true(test.ops->deadline(test.core) == DEADLINE_NONE);

    store.put_off = 1; /* the next time is a time of its own */
    flush(&test, 30);
    core_test_flush(&test);
    assert_int_equal(lines(&test, LEVEL_WARN), 1);
    assert_null(outbox_fatal_text(test.outbox));
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

TEST(stop_tries_a_flush_that_was_put_off)
{
    for (int put_off = 1; put_off < 3; put_off++) {
        fake_store_t store;
        core_test_t test = start();
        restored(&test, &store, 0);
        store.put_off = put_off;
        flush(&test, 10);
        core_test_flush(&test);
        msg_t *stop = msg_new(MSG_STOP);
        core_test_send(&test, ACTOR_NONE, &stop);
        assert_int_equal(store.flushes, 2);
        if (put_off == 1) {
            expect_flushed(&test, 10);
        }
        core_test_expect_nothing(&test);
        assert_true(outbox_is_stopped(test.outbox));
        core_test_end(&test);
    }
}

TEST(stop_finishes_what_was_asked)
{
    fake_store_t store;
    core_test_t test = start();
    restored(&test, &store, 0);
    flush(&test, 10);
    msg_t *stop = msg_new(MSG_STOP);
    core_test_send(&test, ACTOR_NONE, &stop);
    expect_flushed(&test, 10);
    assert_true(outbox_is_stopped(test.outbox));
    core_test_end(&test);
    assert_int_equal(store.closes, 1);
}

TEST(it_may_stop_before_there_is_a_store)
{
    core_test_t test = start();
    msg_t *stop = msg_new(MSG_STOP);
    core_test_send(&test, ACTOR_NONE, &stop);
    assert_true(outbox_is_stopped(test.outbox));
    core_test_expect_nothing(&test);
    core_test_end(&test);
}

static void close_store(void *object)
{
    kv_t *kv = object;
    kv_close(&kv);
}

/* Against a real store: what FLUSHED speaks of survives the worst crash. */
TEST(what_is_flushed_survives_a_crash)
{
    kv_t *kv = kv_memory_new();
    shared_t *store = shared_new(kv, close_store);
    core_test_t test = start();
    msg_t *msg = msg_new(MSG_RESTORED);
    msg->u.restored.store = shared_ref(store);
    core_test_send(&test, ACTOR_APPLIER, &msg);

    kv_batch_t *batch = kv_batch_new(kv);
    kv_batch_put(batch, slice_str("before"), slice_str("1"));
    assert_int_equal(kv_write(kv, batch), 0);
    flush(&test, 1);
    core_test_flush(&test);
    expect_flushed(&test, 1);
    kv_batch_put(batch, slice_str("after"), slice_str("2"));
    assert_int_equal(kv_write(kv, batch), 0);
    kv_batch_destroy(&batch);

    kv_memory_crash(kv, 0);
    kv_value_t value = {0};
    assert_int_equal(kv_get(kv_latest(kv), slice_str("before"), &value), 0);
    kv_value_deinit(&value);
    assert_int_equal(kv_get(kv_latest(kv), slice_str("after"), &value), KV_ABSENT);
    core_test_end(&test);
    shared_unref(&store);
}

int main(void)
{
    return test_run(make_generations, end_generations);
}
