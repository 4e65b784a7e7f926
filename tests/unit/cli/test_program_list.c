/* A list of programs means the same however it is laid out, and one doubtful line rejects all of it. */
#include <stdlib.h>

#include "base/buf.h"
#include "base/prng.h"
#include "cli/commands/auth/program_list.h"
#include "tests/support/test.h"

#define PICK(random, items) ((items)[prng_below(random, sizeof(items) / sizeof *(items))])

TEST(layout_does_not_change_the_meaning)
{
    static const char *const blanks[] = {" ", "\t", "  \t"};
    static const char *const separators[] = {" ", "=", "\t "};
    static const char *const ends[] = {"\n", "\r\n", " # it's --read-all\n", "\n\n#x --read /\n"};
    static const char *const prefixes[][2] = {{"/a#b/", "/a#b/"},
                                              {"\"/a #'/\"", "/a #'/"},
                                              {"'/$\\\"'/", "/$\\\"/"},
                                              {"/\xc3\xa9/", "/\xc3\xa9/"}};
    enum { PROGRAMS = 5 };
    for (uint64_t seed = 1; seed <= 300; seed++) {
        prng_t random = {seed};
        const char *expected[PROGRAMS];
        buf_t text = {0};
        for (int i = 0; i < PROGRAMS; i++) {
            const char *const *prefix = PICK(&random, prefixes);
            const char *blank = PICK(&random, blanks);
            buf_printf(&text, "%sp%d%s--read%s%s", blank, i, blank, PICK(&random, separators),
                       prefix[0]);
            buf_text(&text, PICK(&random, ends));
            expected[i] = prefix[1];
        }
        program_list_t list;
        assert_null(program_list_parse(buf_slice(&text), &list));
        assert_int_equal(list.count, PROGRAMS);
        for (int i = 0; i < PROGRAMS; i++) {
            assert_int_equal(list.items[i].grants.read.n, 1);
            assert_string_equal(list.items[i].grants.read.items[0], expected[i]);
        }
        program_list_deinit(&list);
        buf_deinit(&text);
    }
}

TEST(doubtful_line_rejects_the_list)
{
    static const char *const cases[][2] = {
        {"b", "needs a permission"},
        {"a --read /b/", "listed twice"},
        {"--read /b/", "one name"},
        {"b --read /b/ c --read /c/", "found \"b\" and \"c\""},
        {"b --read /b/ /c/", "found \"b\" and \"/c/\""},
        {"b --read /b/ --help", "one name"},
        {"b --reed /b/", "unknown flag"},
        {"b --read --call=x", "needs an argument"},
        {"b --read ''", "must not be empty"},
        {"b --read '/b/", "not closed"},
        {"b --read /b/ \\", "single quotes"},
        {"b --read $PREFIX", "single quotes"},
        {"b --read /b/\xc2\xa0", "no-break space"},
        {"../b --read /b/", "not a valid client name"},
        {"b --read /b/ --expires 0s", "--expires"},
        {"b --read /b/ -o -", "needs a file"},
        {"b --read /b/ --replace", "--replace"},
        {"b --read /b/ --advertise-endpoints x:1", "--advertise"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        buf_t text = {0};
        program_list_t list;
        buf_printf(&text, "a --read /a/\n%s\n", cases[i][0]);
        char *error = program_list_parse(buf_slice(&text), &list);
        if (!error || !strstr(error, "line 2: ") || !strstr(error, cases[i][1])) {
            fail_msg("%s: %s", cases[i][0], error ? error : "accepted");
        }
        assert_int_equal(list.count, 0);
        free(error);
        buf_deinit(&text);
    }
}
