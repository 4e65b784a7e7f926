/* heap: items come out in order, however pushes and pops alternate. */
#include "base/containers/heap.h"
#include "base/prng.h"
#include "tests/support/test.h"

static int by_value(const void *a, const void *b)
{
    return *(const int *)a - *(const int *)b;
}

TEST(the_smallest_item_comes_first)
{
    enum { VALUES = 50 };
    static const heap_order_t order = {sizeof(int), by_value, NULL};
    prng_t prng = {.state = 1};
    heap_t heap = {0};
    int counts[VALUES] = {0};
    for (int i = 0; i < 2000 || heap.count > 0; i++) {
        int value = (int)prng_below(&prng, VALUES);
        if (i < 2000 && (heap.count == 0 || prng_below(&prng, 5) < 3)) {
            heap_push(&heap, &order, &value);
            counts[value]++;
            continue;
        }
        int smallest = 0;
        while (counts[smallest] == 0) {
            smallest++;
        }
        heap_pop(&heap, &order, &value);
        assert_int_equal(value, smallest);
        counts[value]--;
    }
    heap_deinit(&heap);
}
