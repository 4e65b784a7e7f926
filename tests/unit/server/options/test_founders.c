#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/options/founders.h"
#include "tests/support/test.h"

/* Returns the parsed list as NAME=URL,NAME=URL, or the error. The caller frees it. */
static char *describe(const char *text)
{
    urls_t urls = {0};
    char **names = NULL;
    char *error = founders_parse(text, "http", &urls, &names);
    buf_t list = {0};
    for (size_t i = 0; i < urls.count; i++) {
        buf_printf(&list, "%s%s%s%s", i ? "," : "", names[i], *names[i] ? "=" : "",
                   urls.items[i].text);
    }
    founders_deinit(&urls, &names);
    return error ? error : buf_take_text(&list);
}

TEST(entries_become_sorted_urls)
{
    static const char *const cases[][2] = {
        {"b,a", "http://a:2380,http://b:2380"},
        {" y = b:1 , z=a\r\n", "z=http://a:2380,y=http://b:1"},
        {"HTTPS://a.example.:02380", "https://a.example.:2380"},
        {"::1,[::1]:7,[fd00::2]", "http://[::1]:2380,http://[::1]:7,http://[fd00::2]:2380"},
        {"m=10.0.0.1,project_quoral_1", "m=http://10.0.0.1:2380,http://project_quoral_1:2380"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *result = describe(cases[i][0]);
        assert_string_equal(result, cases[i][1]);
        free(result);
    }
}

TEST(an_invalid_entry_is_named_with_the_reason)
{
    static const char *const cases[][2] = {
        {"a,,b", "\"\": it is empty"},
        {"a,", "\"\": it is empty"},
        {"a b", "\"a b\": the host must be"},
        {"10.0.0", "\"10.0.0\": the host must be"},
        {"${HOST}", "\"${HOST}\": the host must be"},
        {"m=", "\"m=\": the host must be"},
        {"=a", "\"=a\": the name before"},
        {"a:", "\"a:\": the port"},
        {"a:0", "\"a:0\": the port"},
        {"a:65536", "\"a:65536\": the port"},
        {"[::1", "\"[::1\": expected [IPV6]"},
        {"[a]:1", "\"[a]:1\": the brackets"},
        {"0.0.0.0", "wildcard"},
        {"unix://a", "the scheme"},
        {"http://a/", "no path"},
        {"a,A:2380", "\"A:2380\": the address is listed twice"},
        {"::1,[0::1]", "the address is listed twice"},
        {"m=a,m=b", "\"m=b\": the name is listed twice"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *result = describe(cases[i][0]);
        assert_non_null(strstr(result, "invalid entry "));
        assert_non_null(strstr(result, cases[i][1]));
        free(result);
    }
}

TEST(a_name_selects_at_most_one_founder)
{
    static const char *const cases[][3] = {
        {"a,b", "B", "http://b:2380"},
        {"q-0.q.ns,q-1.q.ns", "q-1", "http://q-1.q.ns:2380"},
        {"a,b", "a.example.com", "http://a:2380"},
        {"db.east,db.west", "db.west", "http://db.west:2380"},
        {"a=b,a.example", "a", "http://b:2380"},
        {"db.east,db.west", "db", ""},
        {"db.east", "db.north", ""},
        {"a:1,a:2", "a", ""},
        {"m=a", "a", ""},
        {"10.0.0.1", "10", ""},
        {"q-10.q", "q-1", ""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        urls_t urls = {0};
        char **names = NULL;
        assert_null(founders_parse(cases[i][0], "http", &urls, &names));
        const url_t *found = founders_find_name(&urls, names, cases[i][1]);
        assert_string_equal(found ? found->text : "", cases[i][2]);
        founders_deinit(&urls, &names);
    }
}

/* Appends the entry of founder `number` in one of its equivalent spellings. */
static void spell(buf_t *out, unsigned number, prng_t *prng)
{
    enum { FORMS = 3 };
    bool has_port = number % 2 || prng_below(prng, 2);
    buf_printf(out, "%s%s", out->len ? "," : "", prng_below(prng, 2) ? " " : "");
    if (number % 4 == 0) {
        buf_printf(out, "name %u=", number);
    }
    buf_text(out, prng_below(prng, 2) ? "http://" : "");
    if (number % FORMS == 0) {
        buf_printf(out, has_port || prng_below(prng, 2) ? "[fd00::%x]" : "fd00::%x", number);
    } else {
        buf_printf(out, number % FORMS == 1 ? "10.0.0.%u" : "host-%u.example", number);
    }
    if (has_port) {
        buf_printf(out, ":%u", number % 2 ? number : FOUNDERS_DEFAULT_PORT);
    }
}

/* Founders compare their lists before they form a cluster, so order and spelling must not matter. */
TEST(any_order_and_spelling_gives_the_same_list)
{
    enum { SEEDS = 200 };
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        prng_t prng = {seed};
        unsigned count = 1 + (unsigned)(seed % (LIMIT_MEMBERS + 1));
        char *results[2];
        for (size_t k = 0; k < 2; k++) {
            buf_t list = {0};
            unsigned first = (unsigned)prng_below(&prng, count);
            for (unsigned i = 0; i < count; i++) {
                spell(&list, 1 + (first + (k ? i : count - i)) % count, &prng);
            }
            char *text = buf_take_text(&list);
            results[k] = describe(text);
            free(text);
        }
        assert_string_equal(results[0], results[1]);
        assert_null(strstr(results[0], "invalid"));
        assert_int_equal(strstr(results[0], "more than") != NULL, count > LIMIT_MEMBERS);
        free(results[0]);
        free(results[1]);
    }
}
