/* A credentials file is read back as it was written, however an editor saves it, and damage gets a clear error. */
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "net/credentials_file.h"
#include "net/zmtp/curve_certificate.h"
#include "tests/support/test.h"

static char *random_text(prng_t *random)
{
    static const char *const pieces[] = {"a", "\n",   "\"",       "\\", "{",
                                         "}", "\x01", "\xc3\xa9", " ",  ","};
    buf_t text = {0};
    for (uint64_t count = 1 + prng_below(random, 12); count > 0; count--) {
        buf_text(&text, pieces[prng_below(random, sizeof pieces / sizeof *pieces)]);
    }
    return buf_take_text(&text);
}

static char *random_key(prng_t *random)
{
    uint8_t key[CURVE_KEY_BYTES];
    char text[CURVE_KEY_TEXT + 1];
    for (size_t i = 0; i < sizeof key; i++) {
        key[i] = (uint8_t)prng_next(random);
    }
    curve_key_encode(key, text);
    return xstrdup(text);
}

/* Odd seeds give a cluster secret with endpoints. */
static char *random_file(uint64_t seed)
{
    prng_t random = {seed};
    buf_t text = {0};
    credentials_file_t file = {0};
    char **texts[] = {&file.user,           &file.ca,
                      &file.certificate,    &file.key,
                      &file.cluster.ca_key, &file.cluster.root_certificate};
    char **keys[] = {&file.curve_server_key, &file.curve_public_key, &file.curve_secret_key,
                     &file.cluster.curve_secret_key, &file.cluster.root_curve_key};
    for (size_t i = 0; i < (seed % 2 ? 6 : 4); i++) {
        *texts[i] = random_text(&random);
    }
    for (size_t i = 0; i < (seed % 2 ? 5 : 3); i++) {
        *keys[i] = random_key(&random);
    }
    file.endpoints = seed % 2 ? xstrdup("https://a:1,https://[::1]:2") : NULL;
    credentials_file_print(&file, &text);
    credentials_file_deinit(&file);
    return buf_take_text(&text);
}

static void expect_error(slice_t content, const char *wanted)
{
    credentials_file_t file;
    char *error = credentials_file_parse(content, &file);
    assert_non_null(error);
    if (!strstr(error, wanted)) {
        fail_msg("%s", error);
    }
    assert_null(file.user);
    free(error);
}

enum { CRLF = 1, MARK = 2, WIDE = 4, NO_FINAL_NEWLINE = 8, STYLES = 16 };

static void save(const char *text, unsigned style, buf_t *out)
{
    size_t width = style & WIDE ? 2 : 1;
    buf_text(out, !(style & MARK) ? "" : style & WIDE ? "\xff\xfe" : "\xef\xbb\xbf");
    for (; *text && (text[1] || !(style & NO_FINAL_NEWLINE)); text++) {
        bool is_accent = (style & WIDE) && *text == '\xc3';
        const char unit[2] = {*text};
        buf_append(out, "\r", (style & CRLF) && *text == '\n' ? width : 0);
        buf_append(out, is_accent ? "\xe9" : unit, width);
        text += is_accent;
    }
}

TEST(a_random_file_survives_every_way_of_saving_it)
{
    for (unsigned round = 0; round < 20 * STYLES; round++) {
        char *text = random_file(round / STYLES);
        buf_t saved = {0};
        credentials_file_t file;
        save(text, round % STYLES, &saved);
        assert_null(credentials_file_parse(buf_slice(&saved), &file));
        buf_clear(&saved);
        credentials_file_print(&file, &saved);
        assert_true(slice_equal(buf_slice(&saved), slice_str(text)));
        credentials_file_deinit(&file);
        buf_deinit(&saved);
        free(text);
    }
}

TEST(every_prefix_of_a_random_file_is_reported_as_cut_off)
{
    for (uint64_t seed = 0; seed < 10; seed++) {
        char *text = random_file(seed);
        for (size_t len = 1; len < strlen(text) - 1; len++) {
            expect_error(slice(text, len), "cut off");
        }
        free(text);
    }
}

#define START "{\"quoral_credentials\":1,\"user\":\"u\","
#define PEMS  START "\"ca\":\"a\",\"certificate\":\"b\",\"key\":\"c\","

TEST(an_error_names_its_cause)
{
    static const char *const cases[][2] = {
        {" \r\n", "empty"},
        {"-----BEGIN CERTIFICATE-----\n", "not a Quoral credentials file"},
        {"[]", "not a Quoral credentials file"},
        {"{\"quoral_credentials\":2}", "upgrade"},
        {START "\n\"user\":\"v\"}", "invalid JSON in line 2"},
        {START "\"unknown\":1}", "\"ca\" is missing"},
        {START "\"ca\":1}", "non-empty string"},
        {START "\"endpoints\":[\"a,b\"]}", "one endpoint in each"},
        {PEMS "\"curve_server_key\":\"short\"}", "not a CURVE key"},
        {PEMS "\"curve_server_key\":\"#####WorldHelloWorldHelloWorldHelloWorld\"}",
         "not a CURVE key"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        expect_error(slice_str(cases[i][0]), cases[i][1]);
    }
}
