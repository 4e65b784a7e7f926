/* shared_map: random changes to several versions of a map, compared with arrays of flags. */
#include "base/memory/shared_map.h"

#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { ITEMS = 600, VERSIONS = 4 };

typedef struct {
    shared_map_t map;
    bool has[ITEMS];
} map_version_t;

/* A third of the hashes are equal, and a third differ only in their lowest bits. */
static uint64_t hash_of(size_t number)
{
    return number % 3 == 0 ? UINT64_MAX : number % 3 == 1 ? number : hash_u64(number);
}

static void new_items(shared_t *items[ITEMS])
{
    for (size_t i = 0; i < ITEMS; i++) {
        items[i] = shared_new(xmemdup(&i, sizeof i), free);
    }
}

static void free_items(shared_t *items[ITEMS])
{
    for (size_t i = 0; i < ITEMS; i++) {
        assert_true(shared_is_last(items[i]));
        shared_unref(&items[i]);
    }
}

static bool count_visit(void *visits, const void *object)
{
    ((unsigned *)visits)[*(const size_t *)object]++;
    return false;
}

static bool is_object(void *wanted, const void *object)
{
    return object == wanted;
}

static void expect_range(const map_version_t *version, uint64_t a, uint64_t b)
{
    uint64_t first = a < b ? a : b, last = a < b ? b : a;
    unsigned visits[ITEMS] = {0};
    assert_null(shared_map_find(&version->map, first, last, count_visit, visits));
    for (size_t i = 0; i < ITEMS; i++) {
        assert_int_equal(visits[i], version->has[i] && first <= hash_of(i) && hash_of(i) <= last);
    }
}

TEST(copies_change_independently)
{
    shared_t *items[ITEMS];
    map_version_t versions[VERSIONS] = {0};
    prng_t random = {1};
    new_items(items);
    for (int step = 0; step < SCALED(30000); step++) {
        map_version_t *version = &versions[prng_below(&random, VERSIONS)];
        const map_version_t *other = &versions[prng_below(&random, VERSIONS)];
        size_t i = prng_below(&random, ITEMS);
        void *object = shared_object(items[i]);
        assert_ptr_equal(shared_map_find(&version->map, hash_of(i), hash_of(i), is_object, object),
                         version->has[i] ? object : NULL);
        if (version->has[i]) {
            shared_map_remove(&version->map, hash_of(i), object);
        } else {
            shared_map_add(&version->map, hash_of(i), items[i]);
        }
        version->has[i] = !version->has[i];
        if (step % 50 == 0 && version != other) {
            expect_range(other, 0, UINT64_MAX);
            expect_range(other, hash_of(i), hash_of(prng_below(&random, ITEMS)));
            shared_map_deinit(&version->map);
            *version = *other;
            version->map = shared_map_copy(&other->map);
        }
    }
    for (size_t i = 0; i < VERSIONS; i++) {
        shared_map_deinit(&versions[i].map);
    }
    free_items(items);
}

/* An item has a second reference if its leaf was copied. */
TEST(a_change_copies_one_leaf_and_an_emptied_map_holds_no_memory)
{
    shared_t *items[ITEMS];
    shared_t *borrowed[ITEMS];
    shared_map_t map = {0};
    new_items(items);
    for (size_t i = 0; i < ITEMS; i++) {
        shared_map_add(&map, hash_u64(i), items[i]);
        borrowed[i] = items[i];
        shared_unref(&items[i]);
    }
    shared_map_t copy = shared_map_copy(&map);
    shared_map_remove(&copy, hash_u64(0), shared_object(borrowed[0]));
    size_t copied = 0;
    for (size_t i = 0; i < ITEMS; i++) {
        copied += !shared_is_last(borrowed[i]);
    }
    assert_true(copied <= 32);
    shared_map_deinit(&copy);
    for (size_t i = 0; i < ITEMS; i++) {
        shared_map_remove(&map, hash_u64(i), shared_object(borrowed[i]));
    }
    assert_null(map.root);
}
