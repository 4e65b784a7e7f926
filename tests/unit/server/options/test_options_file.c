/* Configuration files as people, templates and editors write them. Each is either read as etcd 3.7.1 reads it, or
 * rejected with the line and the cause. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options.h"
#include "tests/support/test.h"

static slice_t file; /* what read_file returns */

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    buf_append(content, file.data, file.len);
    return NULL;
}

typedef struct {
    options_t options;
    int code;
} result_of_t;

static result_of_t load(slice_t content)
{
    char *argv[] = {(char[]){"quorald"}, (char[]){"--config-file=c"}, (char[]){"--name=ignored"},
                    (char[]){"--heartbeat-interval=0"}, NULL};
    char *environment[] = {(char[]){"ETCD_NAME=ignored"}, NULL};
    result_of_t result = {0};
    char *message = NULL;
    file = content;
    result.code = options_parse(4, argv, environment, read_file, &result.options, &message);
    assert_null(message);
    return result;
}

static void assert_error(slice_t content, const char *error)
{
    result_of_t r = load(content);
    assert_int_equal(r.code, 1);
    char *expected = xasprintf("\"error\":\"%s\"", error);
    assert_string_equal(r.options.notes[r.options.note_count - 1].fields, expected);
    free(expected);
    options_deinit(&r.options);
}

/* An error without a line number still starts with the file's name. */
static void assert_file_error(slice_t content, const char *error)
{
    char *whole = xasprintf("configuration file c: %s", error);
    assert_error(content, whole);
    free(whole);
}

static unsigned count_notes(const options_t *options, const char *text)
{
    unsigned count = 0;
    for (size_t i = 0; i < options->note_count; i++) {
        count += strcmp(options->notes[i].text, text) == 0;
    }
    return count;
}

TEST(test_file)
{
    result_of_t r = load(slice_str("# a comment\n"
                                   "name: 'from file'\n"
                                   "data-dir: /d\n"
                                   "wal-dir:\n"
                                   "heartbeat-interval: 50\n"
                                   "grpc-keepalive-min-time: 7000000000\n"
                                   "listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2\n"
                                   "pre-vote: off\n"
                                   "log-outputs: [stdout, /x]\n"
                                   "initial-cluster:\n"
                                   "cors:\n"
                                   "proxy: 'off'\n"
                                   "discovery-fallback: 'proxy'\n"
                                   "some: {deep: [1, {a: b}]}\n"
                                   "socket-options: {reuse-port: true}\n"
                                   "client-transport-security:\n"
                                   "  cert-file:\n"
                                   "  client-cert-auth: false\n"
                                   "peer-transport-security:\n"));
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.name, "from file");
    assert_int_equal(r.options.heartbeat_ms, 50);
    assert_int_equal(r.options.keepalive_min_us, 7000000);
    assert_int_equal(r.options.listen_client.count, 2);
    assert_false(r.options.pre_vote);
    assert_true(r.options.socket_reuse_port);
    assert_int_equal(r.options.log.output_count, 2);
    assert_string_equal(r.options.initial_cluster, "from file=http://localhost:2380");
    assert_int_equal(count_notes(&r.options, "ignored unknown key in configuration file"), 3);
    options_deinit(&r.options);
    r = load(
        slice_str("{\"name\": \"json\", \"enable-pprof\": true, \"log-outputs\": [\"stderr\"]}"));
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.name, "json");
    assert_true(r.options.enable_pprof);
    options_deinit(&r.options);
}

TEST(a_command_reads_the_packaged_file_only_if_it_has_no_settings)
{
    char *argv[] = {(char[]){"quorald"}, (char[]){"reset"}, NULL};
    char *variables[] = {NULL, (char[]){"QUORAL_DATA_DIR=/own"}, (char[]){"ETCD_LOG_LEVEL=warn"}};
    const char *directories[] = {"/packaged", "/own", NULL};
    file = slice_str("data-dir: /packaged");
    for (size_t i = 0; i < 3; i++) {
        options_t options = {0};
        char *message = NULL;
        int code =
            options_parse(2, argv, (char *[]){variables[i], NULL}, read_file, &options, &message);
        assert_int_equal(code, directories[i] ? 0 : 1);
        if (directories[i]) {
            assert_string_equal(options.data_dir, directories[i]);
        }
        options_deinit(&options);
    }
}

TEST(json_may_quote_a_number_and_escape_an_emoji)
{
    result_of_t r =
        load(slice_str("{\"heartbeat-interval\": \"50\", \"data-dir\": \"/\\ud83d\\ude00\"}"));
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.heartbeat_ms, 50);
    assert_string_equal(r.options.data_dir, "/\xf0\x9f\x98\x80");
    options_deinit(&r.options);
}

TEST(durations_and_sizes_take_units)
{
    result_of_t r = load(slice_str("grpc-keepalive-interval: 6h\n"
                                   "election-timeout: 1.5s\n"
                                   "auth-token-ttl: '10m'\n"
                                   "quota-backend-bytes: 8GiB\n"
                                   "max-request-bytes: \"2 MB\"\n"
                                   "memory-budget-bytes: 0x1000000B\n"));
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.keepalive_interval_us, UINT64_C(21600000000));
    assert_int_equal(r.options.election_ms, 1500);
    assert_int_equal(r.options.auth.simple_ttl_us, 600000000);
    assert_int_equal(r.options.quota_bytes, UINT64_C(8) << 30);
    assert_int_equal(r.options.max_request_bytes, 2000000);
    assert_int_equal(r.options.memory_bytes, 0x1000000B);
    options_deinit(&r.options);
}

/* A document marker with nothing after it does not start a document. */
TEST(test_files_that_say_nothing)
{
    static const char *const empty[] = {
        "",   "# nothing\n", "---\n",        "null\n",
        "{}", "---\n---\n",  "name:\n---\n", "---\n...\n---\n# end\n...\n"};
    for (size_t i = 0; i < sizeof empty / sizeof *empty; i++) {
        result_of_t r = load(slice_str(empty[i]));
        assert_int_equal(r.code, 0);
        assert_string_equal(r.options.name, "default");
        assert_int_equal(
            count_notes(&r.options,
                        "the configuration file sets nothing: all settings are defaults"),
            strstr(empty[i], "name") ? 0 : 1);
        options_deinit(&r.options);
    }
}

TEST(test_bad_files)
{
    static const struct {
        const char *content, *error;
    } cases[] = {
        {"foo", "line 1: the file must contain one mapping: lines of \\\"key: value\\\""},
        {"- a", "line 1: the file must contain one mapping: lines of \\\"key: value\\\""},
        {"name: [a]", "line 1: name must not be a list"},
        {"listen-client-urls: [http://127.0.0.1:1]",
         "line 1: listen-client-urls must not be a list; use a single comma-separated string"},
        {"name:m1", "line 1: the colon after a key must be followed by a space"},
        {"data-dir: /d\nwal-dir:/w\nname: m1",
         "line 2: the colon after a key must be followed by a space"},
        {"name: {a: b}", "line 1: name must not be a mapping"},
        {"initial-cluster: [a=http://a:1]",
         "line 1: initial-cluster must not be a list; use a single string: name=url,name=url"},
        {"initial-cluster:\n  a: http://a:1",
         "line 2: initial-cluster must not be a mapping; use a single string: name=url,name=url"},
        {"log-outputs: stderr", "line 1: log-outputs must be a list"},
        {"log-outputs: [[a]]", "line 1: log-outputs must contain only scalar values"},
        {"name: x\nheartbeat-interval: 'ten'", "line 2: heartbeat-interval must be a whole number "
                                               "of milliseconds, such as 500 or 2s"},
        {"heartbeat-interval: 1.5ms",
         "line 1: heartbeat-interval must be a whole number of milliseconds, such as 500 or 2s"},
        {"heartbeat-interval: 100.5",
         "line 1: heartbeat-interval must be a whole number of milliseconds, such as 500 or 2s"},
        {"quota-backend-bytes: 10M",
         "line 1: quota-backend-bytes must be a size, such as 1048576, 64MiB or 8GB"},
        {"snapshot-count: -1", "line 1: invalid value \\\"-1\\\" for snapshot-count: parse error "
                               "(expected a whole number, 0 or more)"},
        {"grpc-keepalive-timeout: long",
         "line 1: invalid value \\\"long\\\" for grpc-keepalive-timeout: parse error (expected a "
         "duration with a unit, such as 300ms or 1h30m)"},
        {"pre-vote: 'true'", "line 1: pre-vote must be true or false"},
        {"pre-vote: maybe", "line 1: pre-vote must be true or false"},
        {"name: *x", "line 1: unknown anchor referenced: put text that begins with * in quotes"},
        {"? [a]\n: b", "line 1: a key must be a plain name"},
        {"a: b: c", "line 1: mapping values are not allowed in this context"},
        {"a: [[[[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]]]]", "line 1: nested too deeply"},
        {"client-transport-security: x", "line 1: client-transport-security must be a mapping"},
        {"name: \"a\\0b\"", "line 1: zero byte in a value"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(slice_str(cases[i].content), cases[i].error);
    }
}

/* Errors from the checks of values also name the file's keys and lines. */
TEST(test_checks_name_lines)
{
    static const struct {
        const char *content, *error;
    } cases[] = {
        {"Name: ''", "line 1: name must not be empty; omit it to use \\\"default\\\""},
        {"heartbeat-interval: 50\n\nelection-timeout: 80",
         "line 3, line 1: election-timeout[80ms] should be at least as 5 times as "
         "heartbeat-interval[50ms]"},
        {"election-timeout: 400", "line 1: election-timeout[400ms] should be at least as 5 times "
                                  "as heartbeat-interval[100ms]"},
        {"listen-client-urls: http://a.b:1",
         "line 1: listen-client-urls: expected IP in URL for binding (http://a.b:1)"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(slice_str(cases[i].content), cases[i].error);
    }
    result_of_t r = load(slice_str("initial-cluster: b=http://localhost:2380\nmax-wals: 7"));
    assert_int_equal(r.code, 0);
    assert_int_equal(count_notes(&r.options,
                                 "configuration file c: line 2: max-wals has no effect: WAL "
                                 "files are deleted as soon as the store no longer needs them"),
                     1);
    bootstrap_t bootstrap;
    char *error = options_bootstrap(&r.options, NULL, &bootstrap);
    assert_string_equal(error, "configuration file c: line 1: couldn't find local name \"default\" "
                               "in the initial cluster configuration (name, initial-cluster)");
    free(error);
    bootstrap_deinit(&bootstrap);
    options_deinit(&r.options);
}

/* A file that sets nothing must not bootstrap a member with the defaults, but an existing member still starts. */
TEST(test_files_of_something_else)
{
    static const char *const contents[] = {
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: q}\ndata:\n  q.yml: |\n    name: m1\n",
        "etcd:\n  name: m1\n"};
    for (size_t i = 0; i < sizeof contents / sizeof *contents; i++) {
        result_of_t r = load(slice_str(contents[i]));
        assert_int_equal(r.code, 0);
        assert_int_equal(
            count_notes(&r.options,
                        "the configuration file sets nothing: all settings are defaults"),
            1);
        bootstrap_t bootstrap;
        char *error = options_bootstrap(&r.options, NULL, &bootstrap);
        assert_string_equal(error, "configuration file c: it sets nothing: settings must be at "
                                   "the top level, not nested under another key as in a "
                                   "Kubernetes ConfigMap");
        free(error);
        bootstrap_deinit(&bootstrap);
        options_deinit(&r.options);
    }
}

TEST(test_comments_of_other_languages)
{
#define COMMENT "comments begin with #, not with // or /*"
    static const struct {
        const char *content, *error;
    } cases[] = {
        {"{ /* first */ \"name\": \"m1\"}", "line 1: " COMMENT},
        {"{\"name\": \"m1\", // first\n \"data-dir\": \"/d\"}", "line 1: " COMMENT},
        {"{\"name\": \"m1\", // first, and last\n \"data-dir\": \"/d\"}", "line 1: " COMMENT},
        {"{\"name\": \"m1\",\n \"data-dir\": \"/d\" // last\n}",
         "line 2: comments begin with #, not with // or /*"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(slice_str(cases[i].content), cases[i].error);
    }
    result_of_t r = load(slice_str("{\"//\": \"a comment\", \"name\": \"m1\", \"x\": {\"y\": 1}}"));
    assert_int_equal(r.code, 0);
    options_deinit(&r.options);
}

TEST(test_templates)
{
#define UNFILLED "{{ }} is an unexpanded template placeholder"
    assert_file_error(slice_str("data-dir: /d\nname: {{ name }}"), "line 2: " UNFILLED);
    assert_file_error(slice_str("name: {{ name }}-1"), "line 1: " UNFILLED);
    assert_file_error(slice_str("client-transport-security: {{ tls }}"), "line 1: " UNFILLED);
    static const struct {
        const char *content, *doubt;
        bool is_unfilled;
    } cases[] = {
        {"name: '{{ name }}'", "name \"{{ name }}\" contains an unexpanded placeholder", true},
        {"data-dir: ${DATA}", "data-dir \"${DATA}\" contains an unexpanded placeholder", true},
        {"initial-cluster-token: ${TOKEN}",
         "initial-cluster-token \"${TOKEN}\" contains an unexpanded placeholder", false},
        {"data-dir: ~/x", "data-dir \"~/x\" is used literally: quorald does not expand ~ or $",
         false},
        {"advertise-client-urls: http://$IP:1",
         "advertise-client-urls \"http://$IP:1\" is used literally: quorald does not expand ~ or $",
         false},
        {"initial-cluster-token: x${7a",
         "initial-cluster-token \"x${7a\" is used literally: quorald does not expand ~ or $",
         false},
        {"name: 'm1 # first'",
         "name \"m1 # first\" is used literally, including what looks like a comment", false},
        {"name: m1 // first",
         "name \"m1 // first\" is used literally, including what looks like a comment", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = load(slice_str(cases[i].content));
        assert_int_equal(r.code, 0); /* a member that has data still starts */
        char *doubt = xasprintf("configuration file c: line 1: %s", cases[i].doubt);
        assert_int_equal(count_notes(&r.options, doubt), 1);
        bootstrap_t bootstrap;
        char *error = options_bootstrap(&r.options, NULL, &bootstrap);
        if (cases[i].is_unfilled) {
            assert_non_null(error);
            assert_string_equal(error, doubt);
        } else {
            assert_null(error);
        }
        free(error);
        free(doubt);
        bootstrap_deinit(&bootstrap);
        options_deinit(&r.options);
    }
}

TEST(test_octal_numbers)
{
    result_of_t r =
        load(slice_str("heartbeat-interval: 0100\nelection-timeout: 0800\nsnapshot-count: 007"));
    assert_int_equal(r.options.heartbeat_ms, 64);
    assert_int_equal(r.options.election_ms, 800);
    unsigned count = 0;
    for (size_t i = 0; i < r.options.note_count; i++) {
        count += strstr(r.options.notes[i].text, "octal") != NULL;
    }
    assert_int_equal(count, 1);
    assert_int_equal(count_notes(&r.options, "a number that begins with 0 is octal: this is 64"),
                     1);
    options_deinit(&r.options);
}

/* libyaml often detects an error several lines after its cause. */
TEST(test_errors_name_the_line_to_look_at)
{
    static const struct {
        const char *content, *error;
    } cases[] = {
        {"name: a\ndata-dir /d\nwal-dir: /w\n",
         "line 2: could not find expected ':' while scanning a simple key"},
        {"name: a\ndata-dir: \"/d\nwal-dir: /w\n\n",
         "line 2: found unexpected end of stream while scanning a quoted scalar"},
        {"name: a\nlog-outputs: [a, b\nwal-dir: /w\n",
         "line 3: did not find expected ',' or ']' while parsing a flow sequence that begins in "
         "line 2"},
        {"{\n  \"name\": \"a\",\n  \"data-dir\": \"/d\"\n  \"wal-dir\": \"/w\"\n}\n",
         "line 4: did not find expected ',' or '}' while parsing a flow mapping that begins in "
         "line 1"},
        {"name: a\ndata-dir: \"/d\n---\n",
         "line 2: found unexpected document indicator while scanning a quoted scalar"},
        {"name: a\n\nclient-transport-security:\n- a\n- b\n",
         "line 3: client-transport-security must be a mapping"},
        {"name: a\r\n\r\npre-vote: maybe\r\n", "line 3: pre-vote must be true or false"},
        {"name: a\r\rpre-vote: maybe\r", "line 3: pre-vote must be true or false"},
        {"name: a\ndata_dir:\n  x\n\n",
         "line 2: there is no key \\\"data_dir\\\" at the top level: write it as data-dir"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(slice_str(cases[i].content), cases[i].error);
    }
}

/* A suspicious line is not reported if the parser also fails without it. */
TEST(test_innocent_lines_are_not_named)
{
#define NO_KEY "did not find expected key while parsing a block mapping"
    static const struct {
        const char *content, *error;
    } cases[] = {
        {"initial-cluster-token: my\u2013cluster\nname: \"m1\" x\n", "line 2: " NO_KEY},
        {"initial-cluster: M1=http://127.0.0.1:1,\n  M2=http://127.0.0.1:2\nname: m1\n"
         "log-outputs: [a]\n - x\n",
         "line 5: " NO_KEY},
        {"data-dir: /d\nhost-whitelist: a,\n  b,\n  localhost:2379\nname: \"a\" b\n",
         "line 5: " NO_KEY},
        {"name: \"m1\ninitial-cluster-token: my\u201dcluster\n",
         "line 1: found unexpected end of stream while scanning a quoted scalar"},
        {"initial-cluster-token: my\u201dcluster\nwal-dir /w\nname: m1\n",
         "line 2: could not find expected ':' while scanning a simple key"},
        /* The real cause is found after them, even if the parser fails much later. */
        {"initial-cluster-token: my\u201dcluster\nname: \"m1\u201d\n\ndata-dir: /d\nwal-dir: "
         "\"/w\"\n",
         "line 2: found a typographic quotation mark (U+201D), which is not YAML syntax"},
        {"{\n\"initial-cluster-token\": \"my\u201dcluster\",\n// the first\n\"name\": \"m1\"\n}\n",
         "line 3: comments begin with #, not with // or /*"},
    };
#undef NO_KEY
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(slice_str(cases[i].content), cases[i].error);
    }
}

/* Every key is written in capitals, and must set its own flag and no other. */
TEST(test_letter_case_of_keys_does_not_matter)
{
    unsigned found = 0;
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        char *text = xasprintf("%s: {a: b}\n", info->name);
        for (char *c = text; *c != ':'; c++) {
            *c = (char)(*c >= 'a' && *c <= 'z' ? *c - 'a' + 'A' : *c);
        }
        if (info->in_file) {
            const char *instead =
                i == FLAG_INITIAL_CLUSTER      ? "; use a single string: name=url,name=url"
                : info->type == FLAG_TYPE_URLS ? "; use a single comma-separated string"
                                               : "";
            char *error = xasprintf("line 1: %s must not be a mapping%s", info->name, instead);
            assert_file_error(slice_str(text), error);
            free(error);
            found++;
        }
        free(text);
    }
    assert_true(found > 50);
    result_of_t r = load(slice_str("Name: m1\nData-Dir: /d\nSocket-Options: {Reuse-Port: true}\n"));
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.name, "m1");
    assert_string_equal(r.options.data_dir, "/d");
    assert_true(r.options.socket_reuse_port);
    options_deinit(&r.options);
    assert_file_error(slice_str("PEER-Transport-Security: {Cert-File: x}"),
                      "line 1: KeyFile and CertFile must both be present[key: , cert: x] "
                      "(peer-key-file, cert-file)");
}

TEST(test_documented_spelling_wins)
{
    static const char *const files[] = {"name: right\nName: wrong\n", "NAME: wrong\nname: right\n",
                                        "name: wrong\nname: right\n", "Name: wrong\nNAME: right\n"};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        result_of_t r = load(slice_str(files[i]));
        assert_int_equal(r.code, 0);
        assert_string_equal(r.options.name, "right");
        assert_int_equal(count_notes(&r.options, "duplicate key in configuration file"), 1);
        options_deinit(&r.options);
    }
}

TEST(test_mistyped_keys)
{
    static const struct {
        const char *content, *error;
    } refused[] = {
        {"client-transport-securty: {cert-file: x}",
         "there is no key \\\"client-transport-securty\\\" at the top level: did you mean "
         "client-transport-security"},
        {"client-transport-security: {cert-flie: x}",
         "there is no key \\\"cert-flie\\\" in client-transport-security: did you mean cert-file"},
        {"peer-transport-security: {certificate: x}",
         "there is no key \\\"certificate\\\" in peer-transport-security"},
        {"peer-curve-secret: x",
         "there is no key \\\"peer-curve-secret\\\" at the top level: did you "
         "mean peer-curve-secret-key"},
    };
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        char *error = xasprintf("line 1: %s", refused[i].error);
        assert_file_error(slice_str(refused[i].content), error);
        free(error);
    }
    static const struct {
        const char *content, *fields;
    } ignored[] = {
        {"heartbeat-intervall: 7",
         "\"key\":\"heartbeat-intervall\",\"line\":1,\"did-you-mean\":\"heartbeat-interval\""},
        {"data-dirr: x", "\"key\":\"data-dirr\",\"line\":1,\"did-you-mean\":\"data-dir\""},
        {"colour: red", "\"key\":\"colour\",\"line\":1"},
        {"a: b", "\"key\":\"a\",\"line\":1"},
        {"core: 4", "\"key\":\"core\",\"line\":1,\"did-you-mean\":\"cors\""},
    };
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++) {
        result_of_t r = load(slice_str(ignored[i].content));
        assert_int_equal(r.code, 0);
        bool is_said = false;
        for (size_t j = 0; j < r.options.note_count; j++) {
            is_said = is_said || strcmp(r.options.notes[j].fields, ignored[i].fields) == 0;
        }
        assert_true(is_said);
        options_deinit(&r.options);
    }
}

/* Templates print numbers in these notations. */
TEST(test_whole_numbers_in_any_spelling)
{
    result_of_t r = load(slice_str("max-request-bytes: 1.048576e+07\n"
                                   "heartbeat-interval: 100.0\n"
                                   "election-timeout: 1e3\n"
                                   "snapshot-count: +5000\n"
                                   "snapshot-catchup-entries: 10_000\n"
                                   "quota-backend-bytes: -1.0\n"
                                   "grpc-keepalive-min-time: 7e+09\n"));
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.max_request_bytes, 10485760);
    assert_int_equal(r.options.heartbeat_ms, 100);
    assert_int_equal(r.options.election_ms, 1000);
    assert_int_equal(r.options.snapshot_count, 5000);
    assert_int_equal(r.options.snapshot_catchup_entries, 10000);
    assert_int_equal(r.options.keepalive_min_us, 7000000);
    options_deinit(&r.options);
}

/* etcd's sample file sets some of these. */
TEST(test_settings_of_what_is_off_change_nothing)
{
    result_of_t r = load(slice_str("cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\n"
                                   "                TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305]\n"
                                   "tls-min-version: 'TLS1.2'\n"
                                   "tls-max-version: 'TLS1.3'\n"
                                   "self-signed-cert-validity: 10\n"));
    assert_int_equal(r.code, 0);
    assert_int_equal(
        count_notes(&r.options,
                    "configuration file c: line 1: cipher-suites has no effect: TLS is off"),
        1);
    assert_int_equal(
        count_notes(&r.options,
                    "configuration file c: line 4: tls-max-version has no effect: TLS is off"),
        1);
    options_deinit(&r.options);
}

/* The length includes embedded NUL bytes. */
#define BYTES(text) slice((const uint8_t *)(text), sizeof(text) - 1)

TEST(test_files_as_editors_save_them)
{
    const slice_t files[] = {
        BYTES("\xef\xbb\xbfname: m\xc3\xbc\ndata-dir: /d\n"),
        BYTES("name: m\xc3\xbc\r\ndata-dir: /d\r\n"),
        BYTES("name: m\xc3\xbc\rdata-dir: /d\r"),
        BYTES("name:\tm\xc3\xbc \t\ndata-dir: /d\t# \xe2\x80\x9cquoted\xe2\x80\x9d\n"),
        BYTES("\xff\xfen\0a\0m\0e\0:\0 \0m\0\xfc\0\r\0\n\0d\0a\0t\0a\0-\0d\0i\0r\0:\0 \0/\0d\0"),
        BYTES("n\0a\0m\0e\0:\0 \0m\0\xfc\0\n\0d\0a\0t\0a\0-\0d\0i\0r\0:\0 \0/\0d\0"),
        BYTES("\xfe\xff\0n\0a\0m\0e\0:\0 \0m\0\xfc\0\n\0d\0a\0t\0a\0-\0d\0i\0r\0:\0 \0/\0d"),
    };
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        result_of_t r = load(files[i]);
        assert_int_equal(r.code, 0);
        assert_string_equal(r.options.name, "m\xc3\xbc");
        assert_string_equal(r.options.data_dir, "/d");
        options_deinit(&r.options);
    }
}

TEST(test_what_editors_spoil_is_named)
{
    const struct {
        slice_t content;
        const char *error;
    } cases[] = {
        {BYTES("\xff\xfe\0\0n\0\0\0"), "the file is UTF-32; save it as UTF-8"},
        {BYTES("name: a\n# f\xfcr\n"),
         "line 2: the byte 0xFC is not UTF-8: save the file as UTF-8"},
        {BYTES("name: a\n\x1a"), "line 2: there is a control character (U+001A)"},
        {BYTES("name: m1\n\xc2\xa0"
               "data-dir: /d"),
         "line 2: the key \\\"\xc2\xa0"
         "data-dir\\\" contains a no-break space (U+00A0)"},
        {BYTES("data-dir: /d\nname:\xc2\xa0m1\nwal-dir: /w"),
         "line 2: found a no-break space (U+00A0), which is not YAML syntax"},
        {BYTES("client-transport-security:\n\tcert-file: x"),
         "line 2: found a tab in the indentation: YAML allows only spaces"},
        {BYTES("```yaml\nname: m1\n```\n"), "line 1: found a Markdown code fence (```)"},
        {BYTES("// the first\n{\"name\": \"m1\"}"),
         "line 1: comments begin with #, not with // or /*"},
        {BYTES("# sysconfig\nETCD_NAME=\"m1\"\nETCD_DATA_DIR=/d\n"),
         "line 2: this is an environment variable, not YAML (\\\"key: value\\\")"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_file_error(cases[i].content, cases[i].error);
    }
}
