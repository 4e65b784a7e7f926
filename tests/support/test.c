#include "tests/support/test.h"

#include <assert.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

enum { TESTS_MAX = 8192 };

static struct CMUnitTest tests[TESTS_MAX];
static const char *files[TESTS_MAX];
static size_t count;

static struct {
    const char *file;
    CMFixtureFunction set_up, tear_down;
} fixture = {.file = ""};

void test_add(const char *file, const char *name, CMUnitTestFunction function)
{
    assert(count < TESTS_MAX);
    if (strcmp(file, fixture.file) != 0) {
        test_fixture(file, NULL, NULL);
    }
    files[count] = file;
    tests[count++] = (struct CMUnitTest){
        .name = name,
        .test_func = function,
        .setup_func = fixture.set_up,
        .teardown_func = fixture.tear_down,
    };
}

void test_fixture(const char *file, CMFixtureFunction set_up, CMFixtureFunction tear_down)
{
    fixture.file = file;
    fixture.set_up = set_up;
    fixture.tear_down = tear_down;
}

int test_has_several_modules(void)
{
    return count > 0 && strcmp(files[0], files[count - 1]) != 0;
}

size_t test_select_module(const char *module)
{
    char wanted[100];
    (void)snprintf(wanted, sizeof wanted, "test_%s.c", module);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(basename(files[i]), wanted) == 0) {
            files[kept] = files[i];
            tests[kept++] = tests[i];
        }
    }
    count = kept;
    return count;
}

bool test_name_matches(const char *pattern)
{
    for (size_t i = 0; i < count; i++) {
        if (fnmatch(pattern, tests[i].name, 0) == 0) {
            return true;
        }
    }
    return false;
}

int test_run(CMFixtureFunction set_up_all, CMFixtureFunction tear_down_all)
{
    assert(count > 0);
    /* The macro cmocka_run_group_tests would take the size of the array for the count. */
    return _cmocka_run_group_tests("tests", tests, count, set_up_all, tear_down_all);
}
