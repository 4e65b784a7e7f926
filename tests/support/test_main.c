/* main() of unit tests that have none of their own.
 *
 *   test_MODULE [PATTERN]          a program of one module, or a symbolic link to unit_tests
 *   unit_tests MODULE [PATTERN] */
#include <stdio.h>
#include <string.h>

#include "tests/support/test.h"

int main(int argc, char **argv)
{
    int next = 1;
    if (test_has_several_modules()) {
        const char *program = basename(argv[0]);
        const char *module = "";
        if (strncmp(program, "test_", strlen("test_")) == 0) {
            module = program + strlen("test_");
        } else if (next < argc) {
            module = argv[next++];
        }
        if (test_select_module(module) == 0) {
            (void)fprintf(stderr, "usage: unit_tests MODULE [PATTERN]; no module \"%s\"\n", module);
            return 2;
        }
    }
    if (next < argc) {
        if (!test_name_matches(argv[next])) {
            (void)fprintf(stderr, "no test matches \"%s\"\n", argv[next]);
            return 2;
        }
        cmocka_set_test_filter(argv[next]);
    }
    return test_run(NULL, NULL);
}
