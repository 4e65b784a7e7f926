/* bridge_cookies: a cookie returns only to the service that has set it. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "cli/service/bridge/bridge_cookies.h"
#include "tests/support/test.h"

/* The start of the SHA-256 of "shop", "sid" and "sid1". Jars hold labels that earlier versions have written. */
#define LABEL "quoral-owner-8d9001d32c6a703d-34b36454cab2e784=53453a19cbc7f603"

static void assert_filtered(const char *cookies, const char *service, const char *expected)
{
    http_fields_t request = {0};
    http_fields_add(&request, slice_str("COOKIE"), slice_str(cookies));
    bridge_cookies_filter(&request, service);
    assert_true(slice_equal(http_fields_first(&request, "cookie"), slice_str(expected)));
    http_fields_deinit(&request);
}

TEST(a_label_has_the_attributes_of_its_cookie)
{
    buf_t out = {0};
    bridge_cookies_write_label(&out, "shop", slice_str("sid=1; Path=/a; Domain=localhost;Secure; Max-Age=9"));
    char *text = buf_take_text(&out);
    assert_string_equal(text, LABEL "; Path=/a; Domain=localhost;Secure; Max-Age=9");
    free(text);
}

TEST(a_cookie_is_removed_however_its_jar_quotes_it)
{
    assert_filtered("sid=1; " LABEL, "shop", "sid=1");
    assert_filtered("sid=1; " LABEL, "ads", "");
    assert_filtered("quoral-owner-8d9001d32c6a703d-34b36454cab2e784=\"53453a19cbc7f603\";sid = \"1\"; a=2",
                    "ads", "a=2");
    assert_filtered("a=2;$Path=/a; sid=1;$Path=/;$Domain=b; " LABEL ";$Path=/;$Domain=b", "ads", "a=2; $Path=/a");
}

TEST(a_cookie_that_was_set_by_hand_passes)
{
    assert_filtered("sid=1;;role=quoral-owner-a", "ads", "sid=1;;role=quoral-owner-a");
    assert_filtered("sid=2; sid=1; " LABEL, "ads", "sid=2");
    assert_filtered("sid=1; sid=1; " LABEL, "ads", "sid=1");
    assert_filtered("sid=1, " LABEL, "ads", "sid=1");
}

TEST(a_label_applies_to_every_cookie_header)
{
    http_fields_t request = {0};
    http_fields_add(&request, slice_str("Cookie"), slice_str("sid=1"));
    http_fields_add(&request, slice_str("Other"), slice_str("sid=1"));
    http_fields_add(&request, slice_str("Cookie"), slice_str(LABEL));
    bridge_cookies_filter(&request, "ads");
    assert_false(http_fields_find(&request, &(size_t){0}, "cookie", &(slice_t){0}));
    assert_true(slice_equal(http_fields_first(&request, "other"), slice_str("sid=1")));
    http_fields_deinit(&request);
}

TEST(a_service_cannot_set_a_label)
{
    static const char *const cases[][2] = {{LABEL "; Max-Age=0", ""},
                                           {"a=1; Path=/, " LABEL "; Path=/", "a=1; Path=/"},
                                           {"a=1;" LABEL, "a=1"},
                                           {"role=quoral-owner-a", "role=quoral-owner-a"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_true(slice_equal(bridge_cookies_without_labels(slice_str(cases[i][0])), slice_str(cases[i][1])));
    }
}

enum { KINDS = 3, JAR_MAX = KINDS + KINDS * KINDS };

/* Replaces the cookie of the same name, as a jar does. */
static void store(char **jar, buf_t *pair)
{
    char *text = buf_take_text(pair);
    while (*jar && strncmp(*jar, text, strcspn(text, "=") + 1) != 0) {
        jar++;
    }
    free(*jar);
    *jar = text;
}

TEST(a_service_gets_the_cookies_of_a_shared_jar_that_it_has_set_itself)
{
    static const char *const services[KINDS] = {"a", "b", "c"};
    for (uint64_t seed = 0; seed < 200; seed++) {
        prng_t prng = {seed};
        char *jar[JAR_MAX + 1] = {0};
        char last_set[KINDS][KINDS][sizeof "0=0"] = {0}; /* by service and name */
        for (uint64_t n = prng_below(&prng, 12); n > 0; n--) {
            uint64_t service = prng_below(&prng, KINDS);
            uint64_t name = prng_below(&prng, KINDS);
            char *pair = last_set[service][name];
            (void)snprintf(pair, sizeof "0=0", "%c=%c", "xyz"[name], "123"[prng_below(&prng, KINDS)]);
            buf_t text = {0};
            buf_text(&text, pair);
            store(jar, &text);
            bridge_cookies_write_label(&text, services[service], slice_str(pair));
            store(jar, &text);
        }
        for (size_t service = 0; service < KINDS; service++) {
            buf_t sent = {0};
            buf_t own = {0};
            for (char **pair = jar; *pair; pair++) {
                buf_printf(&sent, "%s; ", *pair);
                if (**pair >= 'x' && strcmp(*pair, last_set[service][**pair - 'x']) == 0) {
                    buf_printf(&own, "%s%s", own.len ? "; " : "", *pair);
                }
            }
            char *texts[] = {buf_take_text(&sent), buf_take_text(&own)};
            assert_filtered(texts[0], services[service], texts[1]);
            free(texts[0]);
            free(texts[1]);
        }
        for (char **pair = jar; *pair; pair++) {
            free(*pair);
        }
    }
}
