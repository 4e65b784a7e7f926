/* A key file keeps every byte, and one that could be misread is rejected. */
#include <jansson.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "cli/commands/transfer/key_file.h"
#include "messages/json/json_scan.h"
#include "tests/support/test.h"

#define RECORD "{\"key\":\"YQ==\",\"mod_revision\":2,\"value\":\"Yg==\"}"

static char *read_text(key_file_t *file, slice_t text, const char *under)
{
    buf_t content = {0};
    buf_append(&content, text.data, text.len);
    return key_file_read(file, &content, &(key_file_options_t){under, KEY_FILE_BYTES_MAX});
}

static void assert_rejected(const char *text, const char *under, const char *cause)
{
    key_file_t file;
    char *error = read_text(&file, slice_str(text), under);
    if (!error || !strstr(error, cause)) {
        fail_msg("%.200s: %s", text, error ? error : "accepted");
    }
    free(error);
    key_file_deinit(&file);
}

static void assert_pair(slice_t text, slice_t key, slice_t value)
{
    key_file_t file;
    const char *error = read_text(&file, text, NULL);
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
        {"a: 'null'", "null"},
        {"a: nullable", "nullable"},
        {"[{\"Key\":\"a\",\"Flags\":0,\"Value\":null}]", ""},
        {"a: 30 // 2", "30 // 2"},
        {"{a: http://b/*}", "http://b/*"},
        {"{a: //b/c}", "//b/c"},
        {"{a: /*}", "/*"},
        {"{a: ls /*}", "ls /*"},
        {"a: !!binary |\n  YWJj\n  ZA==\n", "abcd"},
        {"[{\"key\": \"a\", \"value\": \"ODA=\"}]", "80"},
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
        {"a:\n  b: 1", "line 2: the file is nested: add --under"},
        {"a: {\"port\": 1}", "single quotes"},
        {"header: {color: red}", "nested"},
        {"a: #fff", "value is missing"},
        {"a: 1\nb: null", "line 2: the key \"b\" cannot be null"},
        {"a: ~", "cannot be null"},
        {"{\"a\": null}", "cannot be null"},
        {"", "empty"},
        {"\xef\xbb\xbf \r\n---\n# a: 1\n", "empty"},
        {"a: 1\n//b: 2", "line 2: comments begin"},
        {"a: 1\n/* b: 2 */", "line 2: comments begin"},
        {"{a: 1,\n//b: 2\n}", "line 2: comments begin"},
        {"a: !!merge x", "begins with !"},
        {"a: !vault x", "begins with !"},
        {"a: !!binary ?x", "base64"},
        {"'': 1", "must not be empty"},
        {"a: 1\n---\nb: 2", "each document in its own file"},
        {"PORT=1", "environment variable"},
        {"{\"a\": \"\\ud83d\"}", "invalid Unicode"},
        {"{\"a\": 1,", "line "},
        {"{/* x */ \"a\": b}", "comments begin"},
        {"{\"a\": http://b\n, \"c\": 1 // d\n}", "comments begin"},
        {"{\"a\": 1} /*/", "line 1"},
        {"// nothing else", "comments begin"},
        {"{/* x\r\ny */ \"a\": 1, // z\n\"a\": 2}", "line 3: duplicate key \"a\", which is also in line 2"},
        {"- key: a\n  value: test", "expected KEY: VALUE"},
        {"{a: 30 // seconds\n}", "comments begin"},
        {"{a: true/* x */}", "comments begin"},
        {"{a: 30\n\n// seconds\n}", "comments begin"},
        {"{a: /*x*/30}", "comments begin"},
        {"{a: //x\n30}", "comments begin"},
        {"a: */5 * * * *", "in quotes"},
        {"[{\"key\": \"a\", \"value\": \"5432\"}]", "does not decode to text"},
        {"[[[[", "expected KEY: VALUE"},
        {"{\"kvs\":[" RECORD "],\"more\":true}", "--limit"},
        {"{\"kvs\":[{\"key\":\"YQ==\",\"mod_revision\":2}]}", "--keys-only"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_rejected(cases[i][0], NULL, cases[i][1]);
    }
}

/* ---- nested files ---- */

/* `expected` has "KEY=VALUE " for each key, in order. */
static void assert_keys(const char *text, const char *under, const char *expected)
{
    key_file_t file;
    const char *error = read_text(&file, slice_str(text), under);
    if (error) {
        fail_msg("%s: %s", text, error);
    }
    buf_t keys = {0};
    for (size_t i = 0; i < file.count; i++) {
        slice_t key = bytes_slice(file.entries[i].key);
        slice_t value = bytes_slice(file.entries[i].value);
        buf_append(&keys, key.data, key.len);
        buf_byte(&keys, '=');
        buf_append(&keys, value.data, value.len);
        buf_byte(&keys, ' ');
    }
    char *actual = buf_take_text(&keys);
    assert_string_equal(actual, expected);
    free(actual);
    key_file_deinit(&file);
}

TEST(nested_names_are_joined_under_the_prefix)
{
    static const char *const cases[][2] = {
        {"a:\n  b: 1.10\n  c:\n  - no\n  - d: 007", "p/a/b=1.10 p/a/c/0=no p/a/c/1/d=007 "},
        {"/a: 1", "p/a=1 "},
        {"a:\nb: # none\nc: {}\nd: []", "p/a= p/b= p/c= p/d= "},
        {"{}", ""},
        {"[]", ""},
        {"<<: {a: null}\na: '~'\nnull: 1", "p/a=~ p/null=1 "},
        {"a: &a {x: 1}\nb:\n  !!merge <<: *a", "p/a/x=1 p/b/x=1 "},
        {"[{\"LockIndex\":0,\"Key\":\"a\",\"Flags\":0,\"Value\":\"ODA=\",\"ModifyIndex\":7}]", "p/a=80 "},
        {"[{\"Key\":\"a\",\"Value\":\"ODA=\"}]", "p/0/Key=a p/0/Value=ODA= "},
        {"a: &a {x: {y: 1}, z: 2}\nb: {x: {w: 3}, <<: *a}", "p/a/x/y=1 p/a/z=2 p/b/x/w=3 p/b/z=2 "},
        {"<<: [{<<: {a: 1, b: 1}, b: 2}, {a: 3, c: 3}]\n'<<': 4", "p/<<=4 p/a=1 p/b=2 p/c=3 "},
        {"header: {revision: 1}\ncount: 2", "p/count=2 p/header/revision=1 "},
        {"[{\"key\": \"a\", \"value\": \"test\"}]", "p/0/key=a p/0/value=test "},
        {"[{\"key\": \"a\", \"value\": \"ODA=\"}]", "p/a=80 "},
        {"{\"kvs\":[" RECORD "]}", "p/a=b "},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_keys(cases[i][0], "p/", cases[i][1]);
        assert_keys(cases[i][0], "p", cases[i][1]);
    }
    assert_keys("a: [1]\n/b: 2", "", "/b=2 a/0=1 ");
}

TEST(doubtful_nested_file_is_rejected)
{
    static const char *const cases[][2] = {
        {"a: {b: 1}\na/b: 2", "line 2: duplicate key \"/a/b\", which is also in line 1"},
        {"a: {b: 1}\na: {c: 2}", "line 2: duplicate key \"a\""},
        {"a:\n  b:\n  c: #fff", "line 3: the value is missing"},
        {"a:\n- &x1", "value is missing"},
        {"a:\n\u00a0\u00a0b: 1", "line 2: found a no-break space"},
        {"a: [1, ~]", "\"/a/1\" cannot be null"},
        {"a:\n  //b: 1", "comments begin"},
        {"a: {name}", "value is missing"},
        {"a: {{ name }}", "template"},
        {"a: !Join [b, c]", "tag"},
        {"<<: 1", "needs a mapping"},
        {"<<: {}\n<<: {}", "twice"},
        {"[1\n2]", "comma"},
        {"[a, //x\n]", "a comment begins"},
        {"{a: [1 /* x */, 2]}", "comments begin"},
        {"a: &a [*a]", "contains itself"},
        {"[[[[[[[[[[[[[[[[[[[[", "too deeply"},
        {"{\"kvs\":[" RECORD "],\"more\":true}", "--limit"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_rejected(cases[i][0], "/", cases[i][1]);
    }
}

TEST(under_is_suggested_only_if_it_is_missing)
{
    static const char *const cases[] = {
        "{\"kvs\":[" RECORD ",[]]}",
        "{\"header\":{\"raft_term\":2,\"a\":{}}}",
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_rejected(cases[i], NULL, "--under");
        key_file_t file;
        char *error = read_text(&file, slice_str(cases[i]), "/");
        assert_non_null(error);
        assert_null(strstr(error, "--under"));
        free(error);
        key_file_deinit(&file);
    }
}

TEST(other_formats_get_a_link_to_their_conversions)
{
    static const char *const cases[] = {"A=1\nB=2",   "A=1\nB=a: b",      "a.b c",
                                        "[db]\na = 1", "; x\n[db]\na = 1", "<a>\n</a>"};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_rejected(cases[i], NULL, "docs/guides/importing.md");
        assert_rejected(cases[i], "/", "docs/guides/importing.md");
    }
}

TEST(only_the_outermost_lists_that_no_merge_overrides_are_reported)
{
    static const char *const cases[][2] = {
        {"a: [[1], {b: [2], c: ''}]\nd: {e: []}\nf: {}", "p/a/ p/d/e/ "},
        {"a:\nb:\n- c:", "p/a/? p/b/ "},
        {"<<: {a: [1], b: [2]}\na: 3", "p/b/ "},
        {"[1]", "p/ "},
        {"[]", "p/? "},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        key_file_t file;
        assert_null(read_text(&file, slice_str(cases[i][0]), "p"));
        buf_t lists = {0};
        for (size_t k = 0; k < file.list_count; k++) {
            slice_t prefix = bytes_slice(file.lists[k].prefix);
            buf_append(&lists, prefix.data, prefix.len);
            buf_text(&lists, file.lists[k].is_implied ? "? " : " ");
        }
        char *actual = buf_take_text(&lists);
        assert_string_equal(actual, cases[i][1]);
        free(actual);
        key_file_deinit(&file);
    }
}

TEST(a_small_file_cannot_expand_without_bound)
{
    buf_t aliases = {0};
    buf_t names = {0};
    buf_text(&aliases, "- &0 x\n");
    buf_printf(&names, "? %0100000d\n:\n", 0);
    for (int i = 0; i < 1000; i++) {
        buf_printf(&aliases, "- &%d [*%d, *%d, *%d, *%d]\n", i + 1, i, i, i, i);
        buf_text(&names, "- x\n");
    }
    buf_byte(&aliases, 0);
    buf_byte(&names, 0);
    assert_rejected((const char *)aliases.data, "/", "aliases expand");
    assert_rejected((const char *)names.data, "/", "64 MiB");
    buf_deinit(&aliases);
    buf_deinit(&names);
}

/* Returns a random tree, and appends its leaves to `expected`. */
static json_t *random_tree(prng_t *random, const char *path, unsigned depth, buf_t *expected)
{
    if (depth > prng_below(random, 6)) {
        int value = (int)prng_below(random, 1000);
        buf_printf(expected, "%s=%d ", path, value);
        return json_integer(value);
    }
    bool is_list = prng_below(random, 2);
    json_t *tree = is_list ? json_array() : json_object();
    static const char *const names[] = {"<<", "header", "key", "kvs"};
    for (size_t i = 0, count = 1 + prng_below(random, 4); i < count; i++) {
        char *key = is_list ? xasprintf("%s/%zu", path, i) : xasprintf("%s/%s", path, names[i]);
        json_t *child = random_tree(random, key, depth + 1, expected);
        assert_int_equal(is_list ? json_array_append_new(tree, child)
                                 : json_object_set_new(tree, names[i], child),
                         0);
        free(key);
    }
    return tree;
}

TEST(each_leaf_of_a_random_tree_becomes_one_key)
{
    for (uint64_t seed = 1; seed <= 500; seed++) {
        prng_t random = {seed};
        buf_t expected = {0};
        json_t *tree = random_tree(&random, "/app", 0, &expected);
        char *text = json_dumps(tree, seed % 2 ? JSON_COMPACT : JSON_INDENT(2));
        buf_byte(&expected, 0);
        assert_keys(text, "/app/", (const char *)expected.data);
        free(text);
        json_decref(tree);
        buf_deinit(&expected);
    }
}

/* ---- comments in JSON ---- */

static void append_comment(prng_t *random, buf_t *out)
{
    static const char *const pieces[] = {
        "a", " ", "\t", "\"", "'", "\\", " //", " /*", "*", "#", ": ", ",", "}", "\xe9"};
    static const char *const forms[][2] = {
        {"//", "\n"}, {"\t// ", "\r\n"}, {"//", "\r"}, {"/*", "*/"}, {" /*\n", "*/"}};
    const char *const *form = forms[prng_below(random, sizeof forms / sizeof *forms)];
    buf_text(out, form[0]);
    for (uint64_t i = prng_below(random, 5); i > 0; i--) {
        buf_text(out, pieces[prng_below(random, sizeof pieces / sizeof *pieces)]);
    }
    buf_text(out, form[1]);
}

TEST(random_comments_change_no_key)
{
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        prng_t random = {seed};
        buf_t expected = {0};
        buf_t text = {0};
        json_t *tree = json_pack("{sos[sbf]}", "a", random_tree(&random, "/a", 2, &expected), "b/*",
                                 "\"http://*/\U0001f600\\", 1, -1.5);
        buf_text(&expected, "/b/*/0=\"http://*/\U0001f600\\ /b/*/1=true /b/*/2=-1.5 ");
        char *plain = json_dumps(tree, JSON_ENSURE_ASCII);
        json_scan_t scan = {0};
        for (slice_t token; (token = json_next_token(&scan, slice_str(plain))).len;) {
            if (token.data[0] != ':' && prng_below(&random, 3) == 0) { /* YAML needs a colon on its name's line */
                append_comment(&random, &text);
            }
            buf_append(&text, token.data, token.len);
        }
        buf_byte(&text, 0);
        buf_byte(&expected, 0);
        assert_keys((const char *)text.data, "/", (const char *)expected.data);
        free(plain);
        json_decref(tree);
        buf_deinit(&text);
        buf_deinit(&expected);
    }
}

TEST(a_comment_is_never_a_key_but_a_path_is)
{
    assert_keys("{\"a\": 1,\n//b: 2\n}", "", "a=1 ");
    assert_keys("'//b': //c/d\n/*: 1\n/*.js: 2", "", "/*=1 /*.js=2 //b=//c/d ");
}
