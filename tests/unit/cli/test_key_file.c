/* A key file keeps every byte, and one that could be misread is rejected. */
#include <jansson.h>
#include <stdlib.h>

#include "base/prng.h"
#include "cli/commands/transfer/key_file.h"
#include "tests/support/test.h"

#define RECORD "{\"key\":\"YQ==\",\"mod_revision\":2,\"value\":\"Yg==\"}"

static void assert_pair(slice_t text, slice_t key, slice_t value)
{
    key_file_t file;
    const char *error = key_file_read(&file, text);
    if (error || file.count != 1 || !slice_equal(bytes_slice(file.entries[0].key), key) ||
        !slice_equal(bytes_slice(file.entries[0].value), value)) {
        fail_msg("%s: %.*s", error ? error : "misread", (int)text.len, (const char *)text.data);
    }
    key_file_deinit(&file);
}

static void append_random(prng_t *random, uint64_t count, buf_t *out)
{
    static const char *const pieces[] = {"a",
                                         "no",
                                         "007",
                                         "\n",
                                         "\n",
                                         "a\nb",
                                         "\r",
                                         "\t",
                                         " ",
                                         "#",
                                         ":",
                                         "-",
                                         "---",
                                         "'",
                                         "\"",
                                         "\\",
                                         "\\ud83d\\ude00",
                                         "!!binary ",
                                         "{",
                                         "/",
                                         "@",
                                         "\x7f",
                                         "\x1b",
                                         "\xff",
                                         "",
                                         "\xc2\x85",
                                         "\xc2\xa0",
                                         "\xe2\x80\xa8",
                                         "\xef\xbb\xbf",
                                         "\xef\xbf\xbf",
                                         "\xf0\x9f\x98\x80",
                                         "header"};
    while (count-- > 0) {
        const char *piece = pieces[prng_below(random, sizeof pieces / sizeof *pieces)];
        for (int i = prng_below(random, 100) ? 1 : 600; i > 0; i--) {
            buf_append(out, piece, *piece ? strlen(piece) : 1);
        }
    }
}

/* Another program may save the JSON with escapes, including surrogate pairs. */
static void assert_pair_in_ascii(slice_t text, slice_t key, slice_t value)
{
    json_t *json = json_loadb((const char *)text.data, text.len, 0, NULL);
    assert_non_null(json);
    char *ascii = json_dumps(json, JSON_ENSURE_ASCII | JSON_ESCAPE_SLASH | JSON_COMPACT);
    assert_pair(slice_str(ascii), key, value);
    free(ascii);
    json_decref(json);
}

TEST(round_trip_keeps_every_byte)
{
    for (uint64_t seed = 1; seed <= 20000; seed++) {
        prng_t random = {seed};
        bool is_json = seed % 4 == 0;
        buf_t key = {0};
        buf_t value = {0};
        buf_t text = {0};
        append_random(&random, 1 + prng_below(&random, 3), &key);
        append_random(&random, prng_below(&random, 6), &value);
        key_file_write(&text, is_json, buf_slice(&key), buf_slice(&value));
        key_file_write_end(&text, is_json);
        assert_pair(buf_slice(&text), buf_slice(&key), buf_slice(&value));
        if (is_json) {
            assert_pair_in_ascii(buf_slice(&text), buf_slice(&key), buf_slice(&value));
        }
        buf_deinit(&key);
        buf_deinit(&value);
        buf_deinit(&text);
    }
}

TEST(values_stay_as_typed)
{
    static const char *const cases[][2] = {
        {"a: no", "no"},
        {"a: 1.10", "1.10"},
        {"a: 007 # agent", "007"},
        {"a: null", "null"},
        {"{\"a\":1.10}", "1.10"},
        {"---\na: !!str 1\n---\n", "1"},
        {"\xef\xbb\xbf'a': |\r\n  x\r\n", "x\n"},
        {"{a: '\"\\ud83d\\ude00\"'}", "\"\\ud83d\\ude00\""},
        {"{\"count\":1,\"header\":{\"revision\":2},\"kvs\":[" RECORD "]}", "b"},
        {"[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"Yg==\"\n\t}\n]\n", "b"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_pair(slice_str(cases[i][0]), slice_str("a"), slice_str(cases[i][1]));
    }
}

TEST(doubtful_file_is_rejected)
{
    static const char *const cases[][2] = {
        {"a: 1\nb: 2\n!!binary YQ==: 3", "line 3: duplicate key \"a\", which is also in line 1"},
        {"a:\n  b: 1", "line 2: nested"},
        {"a: {\"port\": 1}", "single quotes"},
        {"header: {color: red}", "nested"},
        {"a: #fff", "value is missing"},
        {"a: !vault x", "begins with !"},
        {"a: !!binary ?x", "base64"},
        {"'': 1", "must not be empty"},
        {"a: 1\n---\nb: 2", "second document"},
        {"PORT=1", "environment variable"},
        {"{\"a\": \"\\ud83d\"}", "invalid Unicode"},
        {"{\"a\": 1,", "line "},
        {"{/* x */ \"a\": 1}", "comments begin"},
        {"- key: a\n  value: test", "expected KEY: VALUE"},
        {"[[[[", "expected KEY: VALUE"},
        {"{\"kvs\":[" RECORD "],\"more\":true}", "--limit"},
        {"{\"kvs\":[{\"key\":\"YQ==\",\"mod_revision\":2}]}", "--keys-only"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        key_file_t file;
        char *error = key_file_read(&file, slice_str(cases[i][0]));
        if (!error || !strstr(error, cases[i][1])) {
            fail_msg("%s: %s", cases[i][0], error ? error : "accepted");
        }
        free(error);
        key_file_deinit(&file);
    }
}
