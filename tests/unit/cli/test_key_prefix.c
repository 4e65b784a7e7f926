/* A prefix that could match a neighbor must be explicit, and every prefix can be expressed. */
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "cli/key_prefix.h"
#include "tests/support/test.h"

TEST(prefix_is_accepted_or_gets_advice)
{
    static const char *const cases[][3] = {
        /* as typed, its meaning, and the advice */
        {"", "", NULL},
        {"/app/", "/app/", NULL},
        {"app:", "app:", NULL},
        {"/a*b/", "/a*b/", NULL},
        {"/app*", "/app", NULL},
        {"/app/**", "/app/*", NULL},
        {"/caf\xc3\xa9*", "/caf\xc3\xa9", NULL},
        {"/app", "/app", "write /app/, or '/app*' for"},
        {"/v1", "/v1", "write /v1/, or '/v1*' for"},
        {"/caf\xc3\xa9", "/caf\xc3\xa9", "'/caf\xc3\xa9*'"},
        {"/app/*", "/app/*", "write /app/, or '/app/**' if"},
        {"*", "*", "write '', or '**' if"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *prefix = key_prefix_of(cases[i][0]);
        char *error = key_prefix_check("prefix", cases[i][0]);
        assert_string_equal(prefix, cases[i][1]);
        if (cases[i][2] ? !error || !strstr(error, cases[i][2]) : error != NULL) {
            fail_msg("%s: %s", cases[i][0], error ? error : "accepted");
        }
        free(error);
        free(prefix);
    }
}

TEST(every_prefix_has_exactly_one_accepted_form)
{
    static const char alphabet[] = "aZ0/*-' \n\xc3\xff";
    prng_t random = {1};
    for (int round = 0; round < 2000; round++) {
        char wanted[6] = "";
        for (size_t i = 0, len = prng_below(&random, sizeof wanted); i < len; i++) {
            wanted[i] = alphabet[prng_below(&random, sizeof alphabet - 1)];
        }
        int forms = 0;
        for (int stars = 0; stars <= 2; stars++) {
            char *typed = xasprintf("%s%.*s", wanted, stars, "**");
            char *prefix = key_prefix_of(typed);
            char *error = key_prefix_check("prefix", typed);
            forms += !error && strcmp(prefix, wanted) == 0;
            assert_true(!error || !strchr(error, '\n'));
            free(error);
            free(prefix);
            free(typed);
        }
        assert_int_equal(forms, 1);
    }
}
