#include "actors/gateway/api/core/fair_queue.h"
#include "base/prng.h"
#include "tests/support/test.h"

TEST(cheap_work_overtakes_a_round_of_expensive_work)
{
    fair_node_t root = {0};
    fair_node_t leaves[65];
    for (size_t i = 0; i < 65; i++) {
        leaves[i] = (fair_node_t){.parent = &root};
    }
    for (size_t i = 0; i < 64; i++) {
        fair_enter(&leaves[i], 1 << 20);
    }
    for (size_t i = 0; i < 60; i++) {
        assert_ptr_equal(fair_next(&root), &leaves[i]);
        fair_charge(&leaves[i], 1 << 20);
        fair_enter(&leaves[64], 300);
        assert_ptr_equal(fair_next(&root), &leaves[64]);
        fair_charge(&leaves[64], 300);
        fair_leave(&leaves[64]);
    }
    for (size_t i = 0; i < 64; i++) {
        fair_leave(&leaves[i]);
    }
    assert_null(fair_next(&root));
    fair_deinit(&root);
}

TEST(newcomers_do_not_starve_expensive_work)
{
    fair_node_t root = {0};
    fair_node_t large = {.parent = &root};
    fair_enter(&large, 100000);
    size_t served = 0;
    for (bool is_large_next = false; !is_large_next; served++) {
        fair_node_t small = {.parent = &root};
        fair_enter(&small, 1000);
        is_large_next = fair_next(&root) == &large;
        fair_charge(&small, 1000);
        fair_leave(&small);
        assert_true(served <= 200);
    }
    fair_leave(&large);
    fair_deinit(&root);
}

/* Group g has g + 1 leaves. Costs are random, and another leaf comes and goes. */
TEST(groups_get_equal_service_and_divide_it_equally)
{
    enum { GROUPS = 4, COST_MAX = 1000 };
    prng_t prng = {1};
    fair_node_t root = {0};
    fair_node_t visitor = {.parent = &root};
    fair_node_t groups[GROUPS], leaves[GROUPS][GROUPS];
    uint64_t service[GROUPS][GROUPS] = {{0}};
    uint64_t total = 0;
    for (size_t g = 0; g < GROUPS; g++) {
        groups[g] = (fair_node_t){.parent = &root};
        for (size_t i = 0; i <= g; i++) {
            leaves[g][i] = (fair_node_t){.parent = &groups[g], .owner = &service[g][i]};
            fair_enter(&leaves[g][i], 1);
        }
    }
    for (size_t step = 0; step < 20000; step++) {
        if (prng_next(&prng) % 4) {
            fair_leave(&visitor);
        } else {
            fair_enter(&visitor, prng_next(&prng) % COST_MAX);
        }
        fair_node_t *leaf = fair_next(&root);
        if (leaf->owner) {
            *(uint64_t *)leaf->owner += leaf->cost;
            total += leaf->cost;
        }
        fair_charge(leaf, leaf->cost);
        fair_enter(leaf, 1 + prng_next(&prng) % COST_MAX);
    }
    for (size_t g = 0; g < GROUPS; g++) {
        uint64_t share = total / GROUPS / (g + 1);
        for (size_t i = 0; i <= g; i++) {
            assert_in_range(service[g][i], share - 2 * COST_MAX, share + 2 * COST_MAX);
            fair_leave(&leaves[g][i]);
        }
        fair_deinit(&groups[g]);
    }
    fair_leave(&visitor);
    fair_deinit(&root);
}
