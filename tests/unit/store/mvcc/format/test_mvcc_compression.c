/* Compression must be invisible. Two stores get the same writes, and only one of them is at LEVEL_COMPRESSION. Every
 * way to read them must return the same bytes. */
#include <stdlib.h>

#include "base/prng.h"
#include "messages/limits.h"
#include "messages/version.h"
#include "store/mvcc/maintenance/mvcc_salvage.h"
#include "store/mvcc/mvcc_internal.h"
#include "store/mvcc/read/mvcc_response.h"
#include "store/mvcc/write/mvcc_write.h"
#include "tests/support/mvcc_events.h"
#include "tests/support/mvcc_whole.h"
#include "tests/support/test.h"

enum { KEYS = 12, POD_BYTES = 20000, LEASE = 7, FIRST_REVISION = 2 };

typedef struct {
    kv_t *kv;
    mvcc_t *mvcc;
    buf_t seen; /* everything that the store has returned */
} store_t;

static const mvcc_interval_t all_keys = {{(const uint8_t *)"", 1}, {(const uint8_t *)"", 1}};

static void begin_entry(store_t *self)
{
    mvcc_entry_begin(self->mvcc, mvcc_current(self->mvcc)->applied_index + 1, 1, 1);
}

static void end_entry(store_t *self)
{
    size_t count = 0;
    mvcc_entry_end(self->mvcc);
    mvcc_change_t *changes = mvcc_changes_take(self->mvcc, &count);
    for (size_t i = 0; i < count; i++) {
        buf_field_bytes(&self->seen, 1, bytes_slice(changes[i].kv));
        buf_field_bytes(&self->seen, 2, bytes_slice(changes[i].prev_kv));
        bytes_unref(&changes[i].kv);
        bytes_unref(&changes[i].prev_kv);
    }
    free(changes);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

static store_t store_open(uint64_t level)
{
    char *error = NULL;
    store_t self = {.kv = kv_memory_new()};
    assert_int_equal(mvcc_new(&self.mvcc, self.kv, &error), 0);
    begin_entry(&self);
    mvcc_raise_level(self.mvcc, level);
    assert_int_equal(mvcc_lease_grant(self.mvcc, LEASE, 60), 0);
    end_entry(&self);
    return self;
}

static void store_close(store_t *self)
{
    mvcc_destroy(&self->mvcc);
    kv_close(&self->kv);
    buf_deinit(&self->seen);
}

/* Every `period`-th byte is random, and the others repeat. So the values differ late as well as early. */
static slice_t make_value(prng_t *prng, size_t len, size_t period)
{
    static uint8_t value[LIMIT_COMPRESSED_VALUE_BYTES + 1];
    for (size_t i = 0; i < len; i++) {
        value[i] = (uint8_t)(i % period == period - 1 ? prng_next(prng) : i % 7);
    }
    return slice(value, len);
}

static void put(store_t *self, mvcc_put_t request)
{
    bool existed = false;
    if (mvcc_put_check(self->mvcc, &request) == 0) {
        assert_int_equal(mvcc_put(self->mvcc, &request, &self->seen, &existed), 0);
    }
}

static void put_alone(store_t *self, const char *key, slice_t value)
{
    begin_entry(self);
    put(self, (mvcc_put_t){.key = slice_str(key), .value = value});
    end_entry(self);
}

static void change_randomly(store_t *self, prng_t *prng)
{
    static const size_t sizes[] = {
        10,        LIMIT_COMPRESSED_VALUE_MIN_BYTES, 5000,
        POD_BYTES, LIMIT_COMPRESSED_VALUE_BYTES,     LIMIT_COMPRESSED_VALUE_BYTES + 1};
    static const size_t periods[] = {1, 20, 3000};
    uint8_t key = (uint8_t)('a' + prng_below(prng, KEYS));
    uint8_t end = key + 2;
    if (prng_below(prng, 6) == 0) {
        int64_t deleted = 0;
        mvcc_previous_t previous = {.bytes_max = SIZE_MAX};
        mvcc_interval_t keys = {slice(&key, 1), slice(&end, prng_below(prng, 2))};
        assert_int_equal(mvcc_delete_range(self->mvcc, &keys, &deleted, &previous), 0);
        buf_field_bytes(&self->seen, 3, buf_slice(&previous.kvs));
        buf_deinit(&previous.kvs);
        return;
    }
    size_t len = sizes[prng_below(prng, sizeof sizes / sizeof *sizes)];
    mvcc_put_t request = {.key = slice(&key, 1)};
    request.value = make_value(prng, len, periods[prng_below(prng, 3)]);
    request.lease = prng_below(prng, 2) ? LEASE : 0;
    request.ignore_value = prng_below(prng, 6) == 0;
    put(self, request);
}

static int see_record(void *context, slice_t key, const mvcc_record_t *record)
{
    mvcc_kv_append(context, key, record->wire);
    return 0;
}

static int see_event(void *context, const mvcc_event_t *event)
{
    buf_field_bytes(context, 1, event->kv);
    buf_field_bytes(context, 2, event->prev_kv);
    return 0;
}

/* Streams a range and the previous values of the last revision in small slices, and moves between the slices. */
static void see_response(store_t *self, prng_t *prng, int64_t changes)
{
    const kv_reader_t *reader = kv_latest(self->kv);
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    mvcc_range_t range = {.interval = all_keys};
    range.limit = (int64_t)prng_below(prng, KEYS);
    range.revision = head->revision - (int64_t)prng_below(prng, 5);
    range.revision = range.revision < head->compacted ? 0 : range.revision;
    range.sort_order = (mvcc_sort_order_t)prng_below(prng, 3);
    range.sort_target = prng_below(prng, 2) ? SORT_VALUE : (mvcc_sort_target_t)prng_below(prng, 4);
    range.keys_only = prng_below(prng, 5) == 0;
    mvcc_response_t *response = mvcc_response_new();
    mvcc_response_add_range(response, &range, (mvcc_place_t){.revision = head->revision + 1});
    mvcc_response_add_previous(response, 9, (mvcc_place_t){.revision = head->revision}, changes);
    mvcc_response_bind(response, reader, head);
    size_t keep_bytes = prng_below(prng, 3) * POD_BYTES;
    size_t before = self->seen.len;
    int rc = MVCC_MORE_WORK;
    while (rc == MVCC_MORE_WORK) {
        rc = mvcc_response_prepare(response, keep_bytes, &(mvcc_budget_t){3, 3000});
    }
    assert_int_equal(rc, 0);
    do {
        size_t emitted = self->seen.len;
        rc = mvcc_response_emit(response, &(mvcc_budget_t){3, 3000}, &self->seen);
        assert_in_range(self->seen.len - emitted, 0, 3100); /* large values are split */
        mvcc_response_move(response, reader, head);
    } while (rc == MVCC_MORE_WORK);
    assert_int_equal(rc, 0);
    assert_int_equal(self->seen.len - before, mvcc_response_size(response));
    mvcc_response_destroy(&response);
}

static void see_history_and_hashes(store_t *self)
{
    const kv_reader_t *reader = kv_latest(self->kv);
    const mvcc_head_t *head = mvcc_current(self->mvcc);
    int64_t next = 0;
    buf_t place = {0};
    uint32_t hash = 0;
    mvcc_hasher_t *hasher = NULL;
    assert_int_equal(mvcc_each(reader, &all_keys, see_record, &self->seen), 0);
    assert_int_equal(
        mvcc_each(reader, &(mvcc_interval_t){.key = slice_str("c")}, see_record, &self->seen), 0);
    assert_int_equal(mvcc_events(reader, head, head->compacted, head->revision, NULL, 0, true,
                                 SIZE_MAX, see_event, &self->seen, &next),
                     0);
    assert_int_equal(mvcc_removals(reader, head, &all_keys, 0, head->revision, SIZE_MAX, see_event,
                                   &self->seen, &place),
                     0);
    assert_int_equal(mvcc_hash(reader, head, 0, &hash), 0);
    assert_int_equal(mvcc_hasher_new_of_all(&hasher, reader, head, 0), 0);
    assert_int_equal(mvcc_hasher_step(hasher, SIZE_MAX), 0);
    buf_varint(&self->seen, hash);
    buf_varint(&self->seen, mvcc_hasher_result(hasher));
    mvcc_hasher_destroy(&hasher);
    buf_deinit(&place);
}

static void compact(store_t *self, int64_t revision)
{
    size_t removed = 0;
    begin_entry(self);
    assert_int_equal(mvcc_compact(self->mvcc, revision), 0);
    end_entry(self);
    assert_int_equal(mvcc_compact_step(self->mvcc, SIZE_MAX, &removed), 0);
}

static void run_round(store_t *self, uint64_t seed)
{
    enum { ENTRIES = 12 };
    prng_t prng = {.state = seed};
    buf_clear(&self->seen);
    for (int entry = 0; entry < ENTRIES; entry++) {
        begin_entry(self);
        for (uint64_t left = 1 + prng_below(&prng, 3); left > 0; left--) {
            change_randomly(self, &prng);
        }
        int64_t changes = mvcc_entry_changes(self->mvcc);
        end_entry(self);
        see_response(self, &prng, changes);
    }
    see_history_and_hashes(self);
    compact(self, mvcc_current(self->mvcc)->revision - 3);
}

static mvcc_log_row_t last_row(const store_t *self)
{
    mvcc_log_row_t row;
    mvcc_position_t at = {.main = mvcc_current(self->mvcc)->revision};
    assert_int_equal(mvcc_log_row_get(kv_latest(self->kv), at, &row), 0);
    return row;
}

/* The second store has rows from before its level was raised, as after an upgrade. */
TEST(every_read_returns_the_same_bytes_with_and_without_compression)
{
    enum { ROUNDS = 25, RAISED_AFTER = 2 };
    store_t plain = store_open(LEVEL_COMPRESSION - 1);
    store_t compressed = store_open(LEVEL_COMPRESSION - 1);
    for (uint64_t round = 0; round < ROUNDS; round++) {
        if (round == RAISED_AFTER) {
            begin_entry(&compressed);
            mvcc_raise_level(compressed.mvcc, LEVEL_COMPRESSION);
            end_entry(&compressed);
        }
        run_round(&plain, round);
        run_round(&compressed, round);
        assert_true(slice_equal(buf_slice(&plain.seen), buf_slice(&compressed.seen)));
    }
    assert_true(kv_size_bytes(compressed.kv) < kv_size_bytes(plain.kv));
    store_close(&plain);
    store_close(&compressed);
}

TEST(only_compressible_values_within_the_limits_are_compressed_and_only_from_the_level_on)
{
    static const struct {
        uint64_t level;
        size_t len, period;
        bool is_compressed;
    } cases[] = {
        {LEVEL_COMPRESSION - 1, POD_BYTES, 20, false},
        {LEVEL_COMPRESSION, POD_BYTES, 20, true},
        {LEVEL_COMPRESSION, POD_BYTES, 1, false},
        {LEVEL_COMPRESSION, LIMIT_COMPRESSED_VALUE_MIN_BYTES - 1, 20, false},
        {LEVEL_COMPRESSION, LIMIT_COMPRESSED_VALUE_MIN_BYTES, 20, true},
        {LEVEL_COMPRESSION, LIMIT_COMPRESSED_VALUE_BYTES, 20, true},
        {LEVEL_COMPRESSION, LIMIT_COMPRESSED_VALUE_BYTES + 1, 20, false},
    };
    prng_t prng = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        store_t store = store_open(cases[i].level);
        put_alone(&store, "k", make_value(&prng, cases[i].len, cases[i].period));
        assert_int_equal(last_row(&store).compressed.len > 0, cases[i].is_compressed);
        store_close(&store);
    }
}

/* A slice is bounded by the bytes that it produces, which can be 250 times the bytes that it reads. */
TEST(history_and_sorting_are_bounded_by_the_size_of_the_values)
{
    enum { PUTS = 40, SLICE_ROWS = 100 };
    prng_t prng = {0};
    store_t store = store_open(LEVEL_COMPRESSION);
    for (int i = 0; i < PUTS; i++) {
        char key[] = {(char)('A' + i), 0};
        put_alone(&store, key, make_value(&prng, LIMIT_COMPRESSED_VALUE_BYTES, 3000));
    }
    const kv_reader_t *reader = kv_latest(store.kv);
    const mvcc_head_t *head = mvcc_current(store.mvcc);
    int64_t next = 0;
    assert_int_equal(mvcc_events(reader, head, 0, head->revision, NULL, 0, false, SLICE_ROWS,
                                 see_event, &store.seen, &next),
                     0);
    assert_in_range(next - FIRST_REVISION, 1, 7);

    mvcc_cursor_t *cursor = NULL;
    mvcc_range_t range = {
        .interval = all_keys, .sort_order = SORT_ASCEND, .sort_target = SORT_VALUE};
    assert_int_equal(mvcc_cursor_new(&cursor, reader, head, &range), 0);
    assert_int_equal(mvcc_cursor_step(cursor, (mvcc_budget_t){SIZE_MAX, 1}, &store.seen),
                     MVCC_MORE_WORK);
    assert_int_equal(mvcc_cursor_emitted(cursor), 1);
    assert_in_range(mvcc_cursor_held_bytes(cursor), 1, PUTS * 100);
    mvcc_cursor_destroy(&cursor);
    store_close(&store);
}

TEST(salvage_rebuilds_a_lost_key_from_its_compressed_row)
{
    prng_t prng = {0};
    store_t store = store_open(LEVEL_COMPRESSION);
    slice_t written = make_value(&prng, POD_BYTES, 20);
    put_alone(&store, "k", written);
    mvcc_destroy(&store.mvcc);
    kv_gap_t gap = {0};
    mvcc_key_latest(&gap.from, slice_str("k"));
    mvcc_key_latest(&gap.to, slice_str("l"));
    kv_batch_t *batch = kv_batch_new(store.kv);
    kv_batch_delete(batch, buf_slice(&gap.from));
    assert_int_equal(kv_write(store.kv, batch), 0);
    kv_batch_destroy(&batch);

    bool has_all_keys = false;
    kv_value_t value;
    mvcc_record_t record;
    kv_damage_t damage = {.gaps = &gap, .gap_count = 1, .has_exact_records = true};
    assert_int_equal(mvcc_salvage_rebuild(store.kv, &damage, &has_all_keys), 0);
    assert_int_equal(mvcc_get(kv_latest(store.kv), slice_str("k"), &value, &record), 0);
    assert_true(slice_equal(record.value, written));
    kv_value_deinit(&value);
    buf_deinit(&gap.from);
    buf_deinit(&gap.to);
    store_close(&store);
}

static int read_row(slice_t stored, kv_value_t *value, mvcc_record_t *record)
{
    mvcc_log_row_t row;
    int rc = mvcc_log_row_parse(stored, &row);
    return rc ? rc : mvcc_log_row_record(&row, (mvcc_position_t){0}, value, record);
}

/* The block is written by hand, so this test does not depend on the version of liblz4. It has nine literals, a match of
 * 19 bytes at distance 1, and five literals. */
TEST(a_row_in_the_documented_format_is_read_and_a_malformed_one_is_damage)
{
    uint8_t stored[] = "\x14\0\n\1k\x21"
                       "\x9f\x10\2\x18\2 \1*\x19x\1\0\0\x50yyyyy";
    enum { LEN = sizeof stored - 1, FLAGS = 0, PLAIN_LENGTH = 5, DISTANCE = 16 };
    kv_value_t value = {0};
    mvcc_record_t record;
    assert_int_equal(read_row(slice(stored, LEN), &value, &record), 0);
    assert_true(slice_equal(record.value, slice_str("xxxxxxxxxxxxxxxxxxxxyyyyy")));
    assert_int_equal(record.mod_revision, 2);
    kv_value_deinit(&value);

    for (size_t len = 0; len < LEN; len++) {
        assert_int_equal(read_row(slice(stored, len), &value, &record), KV_ECORRUPT);
    }
    static const uint8_t changes[][2] = {
        {FLAGS, 0x10},        {FLAGS, 0x15},        {FLAGS, 0x34}, {PLAIN_LENGTH, 0x20},
        {PLAIN_LENGTH, 0x22}, {PLAIN_LENGTH, 0xff}, {DISTANCE, 10}};
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        uint8_t intact = stored[changes[i][0]];
        stored[changes[i][0]] = changes[i][1];
        assert_int_equal(read_row(slice(stored, LEN), &value, &record), KV_ECORRUPT);
        assert_null(value.data);
        stored[changes[i][0]] = intact;
    }
}
