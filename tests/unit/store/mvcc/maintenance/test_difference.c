/* The report that lists the keys in which two stores differ. */
#include <stdlib.h>
#include <string.h>

#include "store/mvcc/maintenance/difference.h"
#include "store/mvcc/write/mvcc_write.h"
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

static void put(store_t *self, slice_t key, const char *value)
{
    mvcc_entry_begin(self->mvcc, ++self->index, 1, 0);
    mvcc_put_t put = {.key = key, .value = slice_str(value)};
    bool existed = false;
    assert_int_equal(mvcc_put(self->mvcc, &put, NULL, &existed), 0);
    mvcc_entry_end(self->mvcc);
    assert_int_equal(mvcc_commit(self->mvcc), 0);
}

/* Returns the report, which the caller frees. */
static char *compare(const store_t *here, const store_t *others, size_t keys)
{
    difference_t *difference = NULL;
    assert_int_equal(difference_new(&difference, kv_latest(here->kv), kv_latest(others->kv)), 0);
    int rc = 0;
    while ((rc = difference_step(difference, keys)) == MVCC_MORE_WORK) {
    }
    assert_int_equal(rc, 0);
    buf_t text = {0};
    difference_text(difference, &text);
    difference_destroy(&difference);
    return buf_take_text(&text);
}

static void expect(const store_t *here, const store_t *others, const char *expected)
{
    for (size_t keys = 1; keys < 5; keys++) {
        char *text = compare(here, others, keys);
        assert_string_equal(text, expected);
        free(text);
    }
}

TEST(each_key_that_differs_is_listed)
{
    store_t here = start();
    store_t others = start();
    static const char *const both[] = {"a", "b", "c", "d"};
    for (size_t i = 0; i < 4; i++) {
        put(&here, slice_str(both[i]), "x");
        put(&others, slice_str(both[i]), i == 1 ? "y" : "x");
    }
    put(&here, slice_str("only\nhere"), "x");
    put(&others, slice_str("only there"), "x");
    put(&others, slice_str("a"), "later"); /* the other store is ahead */
    expect(&here, &others,
           "{\"key\":\"b\",\"here\":3,\"others\":3}\n"
           "{\"key\":\"only\\nhere\",\"here\":6,\"others\":0}\n"
           "{\"key\":\"only there\",\"here\":0,\"others\":6}\n"
           "{\"revision\":6,\"differing-keys\":3,\"listed\":3,\"complete\":true}\n");
    end(&here);
    end(&others);
}

TEST(equal_stores_have_an_empty_list)
{
    store_t here = start();
    store_t others = start();
    expect(&here, &others,
           "{\"revision\":1,\"differing-keys\":0,\"listed\":0,\"complete\":true}\n");
    end(&here);
    end(&others);
}

TEST(compacted_revisions_cannot_be_compared)
{
    store_t here = start();
    store_t others = start();
    put(&here, slice_str("a"), "x");
    put(&others, slice_str("a"), "x");
    put(&others, slice_str("a"), "x");
    mvcc_entry_begin(others.mvcc, ++others.index, 1, 0);
    assert_int_equal(mvcc_compact(others.mvcc, 3), 0);
    mvcc_entry_end(others.mvcc);
    assert_int_equal(mvcc_commit(others.mvcc), 0);
    expect(&here, &others,
           "{\"revision\":0,\"differing-keys\":0,\"listed\":0,\"complete\":false}\n");
    end(&here);
    end(&others);
}

TEST(the_list_is_bounded)
{
    enum { KEYS = 40, KEY_BYTES = 60000 };
    store_t here = start();
    store_t others = start();
    char *key = malloc(KEY_BYTES);
    memset(key, 'k', KEY_BYTES);
    for (int i = 0; i < KEYS; i++) {
        key[0] = (char)('A' + i);
        put(&here, slice(key, KEY_BYTES), "x");
        put(&others, slice_str("z"), "x");
    }
    char *text = compare(&here, &others, 10);
    const char *last = strstr(text, "{\"revision\":41,\"differing-keys\":41,\"listed\":1");
    assert_non_null(last);
    assert_true(strlen(text) < 1100000);
    free(text);
    free(key);
    end(&here);
    end(&others);
}
