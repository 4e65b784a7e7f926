#include "base/memory/memory_budget.h"
#include "tests/support/test.h"

enum { MIB = 1 << 20 };

TEST(caches_shrink_before_heavy_clients_wait_and_light_ones_wait_last)
{
    memory_budget_t budget = {.limit = 256 * MIB, .allocated = 95 * MIB};
    assert_false(memory_is_low(&budget));
    budget.reserved = MIB;
    assert_true(memory_is_low(&budget) && memory_admits(&budget, 0, 64 * MIB));
    budget.overhead = 64 * MIB;
    assert_false(memory_admits(&budget, MEMORY_LIGHT_BYTES, 1));
    assert_true(memory_admits(&budget, 1000, 1000));
    budget.allocated += 32 * MIB;
    assert_false(memory_admits(&budget, 0, 1));
}

TEST(each_greedy_client_leaves_room_for_the_next)
{
    memory_budget_t budget = {.limit = 256 * MIB};
    for (int client = 0; client < 8; client++) {
        size_t room = memory_room(&budget), held = 0;
        for (; memory_admits(&budget, held, MIB); held += MIB) {
            budget.allocated += MIB;
        }
        assert_in_range(held, MIB, room / 3 + MIB);
    }
}

TEST(extreme_amounts_do_not_wrap_around)
{
    memory_budget_t budget = {.limit = 256 * MIB, .allocated = -1};
    assert_int_equal(memory_used(&budget), 0);
    assert_false(memory_admits(&budget, SIZE_MAX, 2) || memory_admits(&budget, 2, SIZE_MAX));
    assert_true(memory_admits(NULL, SIZE_MAX / 8, SIZE_MAX / 8));
}

TEST(writes_are_admitted_by_the_smallest_known_budget)
{
    memory_budget_t budget = {.limit = 512 * MIB};
    assert_int_equal(memory_cluster_limit(&budget), 512 * MIB);
    budget.smallest_limit = 256 * MIB;
    assert_int_equal(memory_cluster_limit(&budget), 256 * MIB);
}
