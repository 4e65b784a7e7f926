/* test: unit tests that register themselves. A file with tests is a list of
 *
 *     TEST(what_holds)
 *     {
 *         assert_int_equal(1 + 1, 2);
 *     }
 *
 * which run in this order. `./test_x 'what_*'` runs those whose names match. */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#define CMOCKA_DISABLE_DEPRECATION_WARNINGS /* cmocka 1 lacks the replacements */
#include <cmocka.h>
#undef stop /* cmocka 2 defines this, and tests have functions of that name */

#ifdef __clang_analyzer__
#include "tests/support/analyzer_asserts.h"
#endif

/* The function below it has the argument `void **state`, which the fixture has filled. */
#define TEST(name)                                                                                 \
    static void name(void **state);                                                                \
    __attribute__((constructor)) static void register_##name(void)                                 \
    {                                                                                              \
        test_add(__FILE__, #name, name);                                                           \
    }                                                                                              \
    static void name(__attribute__((unused)) void **state)

/* Each of the tests that follow in this file runs between `set_up` and `tear_down`; NULL = nothing. */
#define FIXTURE(set_up, tear_down)           FIXTURE_AT(set_up, tear_down, __LINE__)
#define FIXTURE_AT(set_up, tear_down, line)  FIXTURE_OF(set_up, tear_down, line) /* expands __LINE__ */
#define FIXTURE_OF(set_up, tear_down, line)                                                        \
    __attribute__((constructor)) static void fixture_of_line_##line(void)                          \
    {                                                                                              \
        test_fixture(__FILE__, set_up, tear_down);                                                 \
    }

void test_add(const char *file, const char *name, CMUnitTestFunction function);
void test_fixture(const char *file, CMFixtureFunction set_up, CMFixtureFunction tear_down);

/* Whether the tests of this program come from more than one file. */
int test_has_several_modules(void);

/* Drops all tests but those of test_<module>.c, and returns how many are left. */
size_t test_select_module(const char *module);
/* Whether the name of any selected test matches this shell pattern. */
bool test_name_matches(const char *pattern);

/* Runs them; for a program with a main() of its own. The arguments are run once, before and after all tests.
 * Returns what main returns. */
int test_run(CMFixtureFunction set_up_all, CMFixtureFunction tear_down_all);
