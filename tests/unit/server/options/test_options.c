/* The command line and the environment: what is accepted, what is refused and in which words. Exit codes and texts
 * were compared with etcd 3.7.1's. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "server/options/options.h"
#include "tests/support/test.h"

enum { WORDS_MAX = 20 };

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    (void)content;
    return xstrdup("open: No such file or directory");
}

typedef struct {
    options_t options;
    int code;
    char *message;
} result_of_t;

/* `line` and `environment`: words separated by blanks. */
static result_of_t run(const char *line, const char *environment)
{
    char *argv[WORDS_MAX + 1] = {(char[]){"quorald"}};
    char *env[WORDS_MAX + 1] = {NULL};
    char *line_copy = xstrdup(line);
    char *env_copy = xstrdup(environment);
    int argc = 1;
    for (char *rest = line_copy, *word; (word = strsep(&rest, " ")) != NULL;) {
        if (*word) {
            assert_true(argc < WORDS_MAX);
            argv[argc++] = strcmp(word, "''") == 0 ? word + 2 : word;
        }
    }
    size_t count = 0;
    for (char *rest = env_copy, *word; (word = strsep(&rest, " ")) != NULL;) {
        if (*word) {
            assert_true(count < WORDS_MAX);
            env[count++] = word;
        }
    }
    result_of_t result = {0};
    result.code = options_parse(argc, argv, env, read_file, &result.options, &result.message);
    free(line_copy);
    free(env_copy);
    return result;
}

static void done(result_of_t *result)
{
    options_deinit(&result->options);
    free(result->message);
}

static const char *last_fields(const result_of_t *result)
{
    assert_true(result->options.note_count > 0);
    return result->options.notes[result->options.note_count - 1].fields;
}

/* Exit 1, and the last note's fields are `"error":"<error>"` with quotes escaped. */
static void assert_error(const result_of_t *result, const char *error)
{
    assert_int_equal(result->code, 1);
    char *expected = xasprintf("\"error\":\"%s\"", error);
    assert_string_equal(last_fields(result), expected);
    free(expected);
    assert_string_equal(result->options.notes[result->options.note_count - 1].text,
                        "failed to verify flags");
    assert_int_equal(result->options.notes[result->options.note_count - 1].level, LEVEL_FATAL);
}

static bool has_note(const options_t *options, log_level_t level, const char *text)
{
    for (size_t i = 0; i < options->note_count; i++) {
        if (options->notes[i].level == level && strcmp(options->notes[i].text, text) == 0) {
            return true;
        }
    }
    return false;
}

TEST(test_defaults)
{
    result_of_t r = run("", "");
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.action, OPTIONS_RUN);
    assert_string_equal(r.options.name, "default");
    assert_string_equal(r.options.data_dir, "default.etcd");
    assert_null(r.options.wal_dir);
    assert_string_equal(r.options.listen_client.items[0].text, "http://localhost:2379");
    assert_string_equal(r.options.advertise_peer.items[0].text, "http://localhost:2380");
    assert_int_equal(r.options.snapshot_count, 10000);
    assert_int_equal(r.options.snapshot_catchup_entries, 5000);
    assert_int_equal(r.options.heartbeat_ms, 100);
    assert_int_equal(r.options.election_ms, 1000);
    assert_int_equal(r.options.max_request_bytes, 1572864);
    assert_int_equal(r.options.max_txn_ops, 128);
    assert_int_equal(r.options.max_learners, 1);
    assert_int_equal(r.options.max_concurrent_streams, UINT32_MAX);
    assert_int_equal(r.options.keepalive_min_us, 5000000);
    assert_true(r.options.keepalive_interval_us == 7200000000ULL);
    assert_int_equal(r.options.compaction_batch_limit, 1000);
    assert_int_equal(r.options.compaction_sleep_us, 10000);
    assert_int_equal(r.options.progress_notify_us, 600000000);
    assert_int_equal(r.options.warning_apply_us, 100000);
    assert_true(r.options.pre_vote);
    assert_false(r.options.force_new_cluster);
    assert_true(r.options.tick_advance);
    assert_true(r.options.strict_reconfig);
    assert_int_equal(r.options.log.level, LEVEL_INFO);
    assert_int_equal(r.options.log.output_count, 1);
    assert_string_equal(r.options.log.outputs[0], "stderr");
    assert_false(r.options.log.console);
    done(&r);
}

TEST(test_values)
{
    result_of_t r = run("-name n1 --data-dir=/d --wal-dir /w -heartbeat-interval=0x10 "
                        "--election-timeout 80 --pre-vote=false --strict-reconfig-check=false "
                        "--initial-election-tick-advance=false --enable-pprof --log-level=debug "
                        "--log-format=console --name=n2",
                        "");
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.name, "n2");
    assert_string_equal(r.options.data_dir, "/d");
    assert_string_equal(r.options.wal_dir, "/w");
    assert_int_equal(r.options.heartbeat_ms, 16);
    assert_int_equal(r.options.election_ms, 80);
    assert_false(r.options.pre_vote);
    assert_false(r.options.strict_reconfig);
    assert_false(r.options.tick_advance);
    assert_true(r.options.enable_pprof);
    assert_int_equal(r.options.log.level, LEVEL_DEBUG);
    assert_true(r.options.log.console);
    done(&r);
    r = run("--grpc-keepalive-min-time=0 --grpc-keepalive-interval=-1s --max-concurrent-streams=7 "
            "--compaction-batch-limit=0 --compaction-sleep-interval=0 --snapshot-count=0 "
            "--watch-progress-notify-interval=1ms --unsafe-no-fsync --metrics=extensive "
            "--force-new-cluster",
            "");
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.keepalive_min_us, 0);
    assert_int_equal(r.options.keepalive_interval_us, 0);
    assert_int_equal(r.options.max_concurrent_streams, 7);
    assert_int_equal(r.options.compaction_batch_limit, 1000);
    assert_int_equal(r.options.compaction_sleep_us, 10000);
    assert_int_equal(r.options.snapshot_count, 10000);
    assert_int_equal(r.options.progress_notify_us, 100000);
    assert_true(r.options.unsafe_no_fsync);
    assert_true(r.options.metrics_extensive);
    assert_true(r.options.force_new_cluster);
    done(&r);
    /* As 10 in a file is read. */
    r = run("--grpc-keepalive-interval=10ns --grpc-keepalive-timeout=999ms", "");
    assert_int_equal(r.options.keepalive_interval_us, 1000000);
    assert_int_equal(r.options.keepalive_timeout_us, 1000000);
    assert_true(has_note(&r.options, LEVEL_WARN,
                         "--grpc-keepalive-timeout: adjusting keepalive time to minimum period "
                         "of 1s"));
    done(&r);
    r = run("--force-new-cluster --watch-progress-notify-interval=1ms", "");
    assert_true(
        has_note(&r.options, LEVEL_WARN,
                 "UNSAFE: --force-new-cluster is set: all other members may be dropped; remove the "
                 "flag before the next start"));
    assert_true(has_note(&r.options, LEVEL_WARN,
                         "--watch-progress-notify-interval: adjusting watch progress notify "
                         "interval to minimum period"));
    done(&r);
}

TEST(test_log_outputs)
{
    result_of_t r = run("--log-outputs=stdout,/b,/a,stdout", "");
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.log.output_count, 3);
    assert_string_equal(r.options.log.outputs[0], "/a");
    assert_string_equal(r.options.log.outputs[2], "stdout");
    done(&r);
}

TEST(test_actions)
{
    static const struct {
        const char *line;
        options_action_t action;
    } cases[] = {
        {"-h", OPTIONS_HELP},
        {"--help --bogus", OPTIONS_HELP},
        {"-help=x stray", OPTIONS_HELP},
        {"--help-all --bogus", OPTIONS_HELP_ALL},
        {"restore --help", OPTIONS_HELP},
        {"--version", OPTIONS_VERSION},
        {"--version --heartbeat-interval=0", OPTIONS_VERSION},
        {"--print-wiring", OPTIONS_PRINT_WIRING},
        {"--health", OPTIONS_HEALTH},
        {"--check-config", OPTIONS_CHECK_CONFIG},
        {"--version=false --", OPTIONS_RUN},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, "");
        assert_int_equal(r.code, 0);
        assert_int_equal(r.options.action, cases[i].action);
        done(&r);
    }
}

/* Exit 2: first line of stderr, then the usage. */
static const struct {
    const char *line, *message;
} bad_syntax[] = {
    {"--bogus", "flag provided but not defined: -bogus\n"},
    {"-bogus=3", "flag provided but not defined: -bogus\n"},
    {"--datadir d5", "flag provided but not defined: -datadir: did you mean --data-dir\n"},
    {"--initial_advertise_peer_url=x",
     "flag provided but not defined: -initial_advertise_peer_url: did you mean "
     "--initial-advertise-peer-urls\n"},
    {"--name", "flag needs an argument: -name\n"},
    {"--=x", "bad flag syntax: --=x\n"},
    {"---name", "bad flag syntax: ---name\n"},
    {"--pre-vote=maybe",
     "invalid boolean value \"maybe\" for -pre-vote: parse error (expected true or false)\n"},
    {"--heartbeat-interval=1us",
     "invalid value \"1us\" for flag -heartbeat-interval: parse "
     "error (expected a whole number of milliseconds, such as 500 or 2s)\n"},
    {"--quota-backend-bytes=10M", "invalid value \"10M\" for flag -quota-backend-bytes: "
                                  "parse error (expected a size, such as 1048576, 64MiB or 8GB)\n"},
    {"--heartbeat-interval=99999999999999999999",
     "invalid value \"99999999999999999999\" for flag -heartbeat-interval: value out of "
     "range (expected a whole number of milliseconds, such as 500 or 2s)\n"},
    {"--snapshot-count=-1", "invalid value \"-1\" for flag -snapshot-count: parse error "
                            "(expected a whole number, 0 or more)\n"},
    {"--grpc-keepalive-min-time=5",
     "invalid value \"5\" for flag -grpc-keepalive-min-time: parse error (expected a duration "
     "with a unit, such as 300ms or 1h30m)\n"},
    {"--max-concurrent-streams=4294967296",
     "invalid value \"4294967296\" for flag -max-concurrent-streams: strconv.ParseUint: "
     "parsing "
     "\"4294967296\": value out of range (expected a whole number, 0 or more)\n"},
    {"--log-level=foo", "invalid value \"foo\" for flag -log-level: invalid value (expected "
                        "one of debug,info,warn,warning,error,dpanic,panic,fatal)\n"},
    {"--data-dir=/d\xc2\xa0", "invalid value \"/d\xc2\xa0\" for flag -data-dir: it ends with a "
                              "no-break space (U+00A0)\n"},
    {"--initial-cluster=a=http://x:1,\xe2\x80\x8b"
     "b=http://y:1",
     "invalid value \"a=http://x:1,\xe2\x80\x8b"
     "b=http://y:1\" for flag -initial-cluster: it "
     "contains a zero-width space (U+200B)\n"},
    {"--wal-dir='m1'",
     "invalid value \"'m1'\" for flag -wal-dir: it is enclosed in quotation marks, which are "
     "treated as part of the value\n"},
    {"--data-dir=m1\r",
     "invalid value \"m1\\r\" for flag -data-dir: it ends with a carriage return (Windows line "
     "ending), which is treated as part of the value\n"},
    {"--data\xe2\x80\x91"
     "dir=/d",
     "flag provided but not defined: -data\xe2\x80\x91"
     "dir: it contains a no-break hyphen (U+2011)\n"},
    {"--initial-cluster-state=foo", "invalid value \"foo\" for flag -initial-cluster-state: "
                                    "invalid value (expected one of new,existing)\n"},
    {"--initial-cluster-state ''", "invalid value \"\" for flag -initial-cluster-state: "
                                   "invalid value (expected one of new,existing)\n"},
    {"--v2-deprecation=not-yet",
     "invalid value \"not-yet\" for flag -v2-deprecation: invalid value (expected one of "
     "write-only,write-only-skip-check,write-only-drop-data,gone)\n"},
    {"--listen-client-urls=foo", "invalid value \"foo\" for flag -listen-client-urls: URL "
                                 "scheme must be http, https, unix, "
                                 "or unixs: foo\n"},
    {"--feature-gates=Foo=true",
     "invalid value \"Foo=true\" for flag -feature-gates: unrecognized feature gate: Foo\n"},
    {"--feature-gates=AllBeta",
     "invalid value \"AllBeta\" for flag -feature-gates: missing bool value for AllBeta\n"},
};

TEST(test_bad_syntax)
{
    for (size_t i = 0; i < sizeof bad_syntax / sizeof *bad_syntax; i++) {
        result_of_t r = run(bad_syntax[i].line, "");
        assert_int_equal(r.code, 2);
        char *expected = xasprintf("%sUsage:\n", bad_syntax[i].message);
        assert_memory_equal(r.message, expected, strlen(expected));
        free(expected);
        done(&r);
    }
}

#define HTTPS "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1"

/* Exit 1 with the reason as a log line. */
static const struct {
    const char *line, *error;
} refusals[] = {
    {"init", "to create a cluster secret, run `quoralutl init`"},
    {"stray", "\\\"stray\\\" is not a valid flag"},
    {"--pre-vote true", "\\\"true\\\" is not a valid flag: attach a boolean value with =, as in "
                        "--client-cert-auth=true"},
    {"\xe2\x80\x93name=m1",
     "\\\"\xe2\x80\x93name=***\\\" is not a valid flag: it begins with an en dash (U+2013)"},
    {"--name=", "--name must not be empty; omit it to use \\\"default\\\""},
    {"--cipher-suites=foo", "--cipher-suites: unexpected TLS cipher suite \\\"foo\\\""},
    {"--tls-max-version=1.3",
     "--tls-max-version: unexpected TLS version \\\"1.3\\\" (must be one of: TLS1.2, TLS1.3)"},
    {"--tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
     "min version (TLS1.3) is greater than max version (TLS1.2) (--tls-min-version, "
     "--tls-max-version)"},
    {"--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256",
     "cipher suites cannot be configured when only TLS1.3 is enabled (--cipher-suites, "
     "--tls-min-version)"},
    {"--compact-hash-check-time=0", "--compact-hash-check-time must be >0"},
    {"--corrupt-check-time=-1s", "--corrupt-check-time must not be negative"},
    {"--feature-gates=LeaseCheckpointPersist=true",
     "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"},
    {"-", "\\\"-\\\" is not a valid flag"},
    {"-- --name=x", "\\\"--name=***\\\" is not a valid flag"},
    {"--version x", "\\\"x\\\" is not a valid flag"},
    {"--heartbeat-interval=0", "--heartbeat-interval must be >0 (set to 0ms)"},
    {"--election-timeout=0", "--election-timeout must be >0 (set to 0ms)"},
    {"--leader-priority=101", "--leader-priority must be between 0 and 100 (set to 101)"},
    {"--heartbeat-interval=16 --election-timeout=10",
     "--election-timeout[10ms] should be at least as 5 times as --heartbeat-interval[16ms]"},
    {"--election-timeout=50001",
     "--election-timeout[50001ms] is too long, and should be set less than 50000ms"},
    {"--logger=foo", "--logger: unknown logger option \\\"foo\\\" (expected zap)"},
    {"--log-format=foo", "--log-format: unknown log format: foo, supported values json, console"},
    {"--log-outputs=default,stdout",
     "--log-outputs: multi logoutput for \\\"default\\\" is not supported yet"},
    {"--log-outputs=a,,b", "--log-outputs contains an empty name"},
    {"--listen-client-urls=http://foo.bar:1",
     "--listen-client-urls: expected IP in URL for binding (http://foo.bar:1)"},
    {"--listen-client-urls=http://127.0.0.1:1",
     "--advertise-client-urls is required when --listen-client-urls is set explicitly"},
    {"--listen-peer-urls=http://foo.bar:1",
     "--listen-peer-urls: expected IP in URL for binding (http://foo.bar:1)"},
    {"--advertise-client-urls=http://:1",
     "--advertise-client-urls \\\"http://:1\\\" must be in the format \\\"host:port\\\", "
     "\\\"unix:/path/to/socket\\\" or \\\"unixs:/path/to/socket\\\" (unexpected empty host "
     "(http://:1))"},
    {"--initial-advertise-peer-urls=http://:1",
     "--initial-advertise-peer-urls \\\"http://:1\\\" must be \\\"host:port\\\" (unexpected "
     "empty host (http://:1))"},
    {HTTPS, "TLS key/cert (--cert-file, --key-file) must be provided for client url "
            "https://127.0.0.1:1 with HTTPS scheme"},
    {"--listen-client-http-urls=https://127.0.0.1:1",
     "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 "
     "with HTTPS scheme"},
    {"--listen-metrics-urls=https://127.0.0.1:1",
     "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"},
    {HTTPS " --cert-file=c", "KeyFile and CertFile must both be present[key: , cert: c] "
                             "(--key-file, --cert-file)"},
    {HTTPS " --cert-file=c --key-file=k --client-cert-file=x",
     "ClientKeyFile and ClientCertFile must both be present or both absent: key: , cert: x] "
     "(--client-key-file, --client-cert-file)"},
    {HTTPS " --cert-file=c --key-file=k --client-crl-file=x",
     "--client-crl-file needs --trusted-ca-file or --client-cert-auth: otherwise clients are not "
     "asked for a certificate"},
    {HTTPS " --cert-file=c --key-file=k --client-cert-allowed-hostname=x",
     "--client-cert-allowed-hostname needs --trusted-ca-file or --client-cert-auth: otherwise "
     "clients are not asked for a certificate"},
    {HTTPS " --auto-tls --self-signed-cert-validity=0",
     "selfSignedCertValidity is invalid,it should be greater than 0 (--self-signed-cert-validity)"},
    {"--discovery-fallback=proxy", "v2 proxy is deprecated, and --discovery-fallback can't be "
                                   "configured as \\\"proxy\\\""},
    {"--auto-compaction-mode=x",
     "unknown auto-compaction-mode \\\"x\\\" (--auto-compaction-mode, expected periodic or "
     "revision)"},
    {"--auto-compaction-mode ''",
     "undefined auto-compaction-mode (--auto-compaction-mode, expected periodic or revision)"},
    {"--auto-compaction-retention=x",
     "error parsing --auto-compaction-retention: time: invalid duration \\\"x\\\""},
    {"--auto-compaction-retention=1w",
     "error parsing --auto-compaction-retention: time: unknown unit \\\"w\\\" in duration "
     "\\\"1w\\\""},
    {"--auto-compaction-retention=-1",
     "error parsing --auto-compaction-retention: time: missing unit in duration \\\"-1\\\""},
    {"--cors=console.example",
     "--cors must be * or a list of origins such as https://console.example, not "
     "\\\"console.example\\\""},
    {"--peer-curve-secret-key=k",
     "--peer-curve-secret-key and --peer-curve-allowed-keys must be given together"},
    {"--config-file=/x", "configuration file /x: open: No such file or directory"},
};

TEST(test_refusals)
{
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        result_of_t r = run(refusals[i].line, "");
        assert_error(&r, refusals[i].error);
        done(&r);
    }
}

/* A value of each type that is not the default. */
static const char *other_value(const flag_info_t *info)
{
    if (strcmp(info->name, "cipher-suites") == 0) {
        return "TLS_AES_128_GCM_SHA256";
    }
    if (strncmp(info->name, "tls-m", 5) == 0) {
        return "TLS1.3";
    }
    switch (info->type) {
    case FLAG_TYPE_BOOL: return strcmp(info->initial, "true") == 0 ? "false" : "true";
    case FLAG_TYPE_UINT:
    case FLAG_TYPE_UINT32:
    case FLAG_TYPE_INT: return "77";
    case FLAG_TYPE_DURATION: return "77s";
    case FLAG_TYPE_URLS: return "http://127.0.0.1:7777";
    default: return "other";
    }
}

TEST(test_knobs_without_effect_warn)
{
    unsigned inert = 0;
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->support != FLAG_SUPPORT_INERT) {
            continue;
        }
        inert++;
        char *line = xasprintf("--%s=%s", info->name, other_value(info));
        result_of_t r = run(line, "");
        char *text = xasprintf("--%s has no effect: %s", info->name, info->detail);
        assert_int_equal(r.code, 0);
        assert_true(has_note(&r.options, LEVEL_WARN, text));
        free(text);
        free(line);
        done(&r);
    }
    assert_true(inert > 5);
}

TEST(test_tls_for_clients)
{
    result_of_t r = run(HTTPS " --cert-file=c --key-file=k", "");
    const tls_options_t *tls = &r.options.client_tls;
    assert_int_equal(r.code, 0);
    assert_true(tls->is_on && !tls->verifies && !tls->is_auto);
    assert_string_equal(tls->certificate, "c");
    assert_string_equal(tls->key, "k");
    assert_int_equal(tls->version_min, 12);
    assert_int_equal(tls->version_max, 0);
    assert_int_equal(r.options.listen_native.count, 0); /* it would have no TLS */
    assert_int_equal(r.options.listen_publish.count, 0);
    done(&r);
    r = run(HTTPS " --cert-file=c --key-file=k --trusted-ca-file=ca --client-crl-file=r "
                  "--client-cert-allowed-hostname=a,b --tls-min-version=TLS1.3 --auto-tls",
            "");
    assert_int_equal(r.code, 0);
    assert_true(tls->is_on && tls->verifies && !tls->is_auto);
    assert_string_equal(tls->ca, "ca");
    assert_string_equal(tls->revoked, "r");
    assert_string_equal(tls->allowed_names, "a,b");
    assert_int_equal(tls->version_min, 13);
    assert_true(has_note(&r.options, LEVEL_WARN, "ignoring client auto TLS since certs given"));
    done(&r);
    r = run(HTTPS " --auto-tls --self-signed-cert-validity=3", "");
    assert_int_equal(r.code, 0);
    assert_true(tls->is_on && tls->is_auto);
    assert_int_equal(tls->validity_years, 3);
    done(&r);
}

TEST(test_tls_that_no_url_asks_for_warns)
{
    result_of_t r = run("--cert-file=c --key-file=k --client-cert-auth --trusted-ca-file=ca", "");
    assert_int_equal(r.code, 0);
    assert_false(r.options.client_tls.is_on);
    assert_true(has_note(&r.options, LEVEL_WARN,
                         "scheme is http or unix while key and cert files are present; ignoring "
                         "key and cert files"));
    assert_true(has_note(&r.options, LEVEL_WARN,
                         "scheme is http or unix while --client-cert-auth is enabled; ignoring "
                         "client cert auth for this URL"));
    assert_true(has_note(&r.options, LEVEL_WARN, "--trusted-ca-file has no effect: TLS is off"));
    done(&r);
}

TEST(test_native_clients_with_curve_are_served_beside_tls)
{
    result_of_t r = run(HTTPS " --cert-file=c --key-file=k --native-curve-secret-key=s "
                              "--native-curve-allowed-keys=d",
                        "");
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.listen_native.count, 1);
    done(&r);
    r = run("--listen-client-urls=https://10.0.0.1:1,http://127.0.0.1:1 "
            "--advertise-client-urls=https://a:1 --cert-file=c --key-file=k",
            "");
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.listen_native.items[0].host, "127.0.0.1");
    done(&r);
}

static void expect_native(const char *line, const char *requests, const char *events,
                          bool is_derived)
{
    result_of_t r = run(line, "");
    assert_int_equal(r.code, 0);
    char *native = urls_text(&r.options.listen_native);
    char *publish = urls_text(&r.options.listen_publish);
    assert_string_equal(native, requests);
    assert_string_equal(publish, events);
    assert_int_equal(r.options.native_is_derived, is_derived);
    assert_int_equal(r.options.publish_is_derived, is_derived);
    free(native);
    free(publish);
    done(&r);
}

/* Where native clients are listened to: two ports above the first client URL, or as given, or not at all. */
TEST(test_native_addresses)
{
    expect_native("", "tcp://localhost:2381", "tcp://localhost:2382", true);
    expect_native("--listen-client-urls=http://[::1]:12379 --advertise-client-urls=http://a:1",
                  "tcp://[::1]:12381", "tcp://[::1]:12382", true);
    expect_native("--listen-client-urls=unix:/a/socket --advertise-client-urls=http://a:1", "", "",
                  true);
    expect_native("--listen-client-urls=http://127.0.0.1:65534 --advertise-client-urls=http://a:1",
                  "", "", true);
    expect_native("--listen-native-urls=none --listen-publish-urls ''", "", "", false);
    expect_native("--listen-native-urls=tcp://127.0.0.1:1,ipc:///r/s "
                  "--listen-publish-urls=http://[::1]:2,unix:///r/e",
                  "tcp://127.0.0.1:1,ipc:///r/s", "tcp://[::1]:2,ipc:///r/e", false);
    result_of_t r =
        run("--advertise-publish-urls=tcp://some.host:1 --native-progress-interval=250ms", "");
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.advertise_publish.items[0].text, "tcp://some.host:1");
    assert_int_equal(r.options.native_progress_us, 250000);
    done(&r);
    r = run("", "QUORAL_LISTEN_NATIVE_URLS=none QUORAL_LISTEN_PUBLISH_URLS=tcp://127.0.0.1:9");
    assert_int_equal(r.code, 0);
    assert_int_equal(r.options.listen_native.count, 0);
    assert_string_equal(r.options.listen_publish.items[0].text, "tcp://127.0.0.1:9");
    done(&r);
}

TEST(test_log_levels)
{
    static const struct {
        const char *text;
        log_level_t level;
    } cases[] = {
        {"debug", LEVEL_DEBUG},  {"Debug", LEVEL_DEBUG}, {"INFO", LEVEL_INFO},
        {"''", LEVEL_INFO},      {"warn", LEVEL_WARN},   {"warning", LEVEL_WARN},
        {"Warning", LEVEL_WARN}, {"ERROR", LEVEL_ERROR}, {"dpanic", LEVEL_FATAL},
        {"Panic", LEVEL_FATAL},  {"FATAL", LEVEL_FATAL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *line = xasprintf("--log-level %s", cases[i].text);
        result_of_t r = run(line, "");
        assert_int_equal(r.code, 0);
        assert_int_equal(r.options.log.level, cases[i].level);
        done(&r);
        free(line);
    }
}

TEST(test_members_compare_their_data_when_told)
{
    static const char idle[] = "--compact-hash-check-time has no effect without "
                               "--feature-gates=CompactHashCheck=true";
    result_of_t r = run("--compact-hash-check-time=10s", "");
    assert_int_equal(r.code, 0);
    assert_false(r.options.initial_corrupt_check);
    assert_int_equal(r.options.corrupt_check_us, 0);
    assert_int_equal(r.options.compact_hash_check_us, 0);
    assert_true(has_note(&r.options, LEVEL_WARN, idle));
    done(&r);
    r = run("--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true "
            "--corrupt-check-time=1500ms",
            "");
    assert_int_equal(r.code, 0);
    assert_true(r.options.initial_corrupt_check);
    assert_int_equal(r.options.corrupt_check_us, 1500000);
    assert_int_equal(r.options.compact_hash_check_us, 60000000);
    assert_false(has_note(&r.options, LEVEL_WARN, idle));
    done(&r);
    r = run("--feature-gates=InitialCorruptCheck=true,InitialCorruptCheck=false", "");
    assert_int_equal(r.code, 0);
    assert_false(r.options.initial_corrupt_check);
    done(&r);
}

/* Whoever asks for a port by name gets it. */
TEST(test_derived_addresses_yield)
{
    static const struct {
        const char *line, *claim;
    } cases[] = {
        {"--listen-metrics-urls=http://127.0.0.1:2381", "--listen-metrics-urls uses port 2381"},
        {"--listen-metrics-urls=http://0.0.0.0:2382", "--listen-metrics-urls uses port 2382"},
        {"--listen-client-urls=http://127.0.0.1:1,http://127.0.0.1:3 "
         "--advertise-client-urls=http://a:1",
         "--listen-client-urls uses port 3"},
        {"--initial-cluster=default=http://localhost:2380,b=http://localhost:2382",
         "--initial-cluster uses port 2382"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, "");
        assert_int_equal(r.code, 0);
        assert_int_equal(r.options.listen_native.count + r.options.listen_publish.count, 0);
        char *text =
            xasprintf("%s, so the default ZeroMQ ports stay closed; set --listen-native-urls and "
                      "--listen-publish-urls to other addresses",
                      cases[i].claim);
        assert_true(has_note(&r.options, LEVEL_WARN, text));
        free(text);
        done(&r);
    }
    expect_native("--listen-metrics-urls=http://127.0.0.2:2381 "
                  "--initial-cluster=default=http://localhost:2380,b=http://b:2382",
                  "tcp://localhost:2381", "tcp://localhost:2382", true);
    expect_native(
        "--listen-metrics-urls=http://127.0.0.1:2381 --listen-native-urls=tcp://[::1]:2381 "
        "--listen-publish-urls=tcp://127.0.0.1:1",
        "tcp://[::1]:2381", "tcp://127.0.0.1:1", false);
}

TEST(test_two_flags_want_one_address)
{
    result_of_t r = run("--listen-peer-urls=http://0.0.0.0:2379", "");
    assert_error(&r, "--listen-peer-urls: cannot listen on http://0.0.0.0:2379: address already "
                     "in use by this member for --listen-client-urls");
    done(&r);
    r = run("--listen-peer-urls=http://127.0.0.1:2379 --socket-reuse-port", "");
    assert_int_equal(r.code, 0);
    done(&r);
    r = run("--listen-peer-urls=http://127.0.0.1:0 --listen-metrics-urls=http://127.0.0.1:0", "");
    assert_int_equal(r.code, 0);
    done(&r);
}

TEST(test_native_refusals)
{
    static const struct {
        const char *line, *error;
    } cases[] = {
        {"--listen-native-urls=foo",
         "--listen-native-urls: URL scheme must be http, https, unix, or "
         "unixs: foo (expected tcp://host:port or ipc://path)"},
        {"--listen-native-urls=tcp://foo.bar:1",
         "--listen-native-urls: expected IP in URL for binding (tcp://foo.bar:1) (expected "
         "tcp://host:port or ipc://path)"},
        {"--listen-publish-urls=tcp://127.0.0.1:",
         "--listen-publish-urls: tcp://127.0.0.1: has no port (expected tcp://host:port or "
         "ipc://path)"},
        {"--listen-publish-urls=https://127.0.0.1:1",
         "--listen-publish-urls: https://127.0.0.1:1: the ZeroMQ ports support CURVE, not TLS "
         "(expected tcp://host:port or ipc://path)"},
        {"--advertise-publish-urls=tcp://:1",
         "--advertise-publish-urls: unexpected empty host (tcp://:1) (expected tcp://host:port or "
         "ipc://path)"},
        {"--backup-interval=1h", "--backup-interval and --backup-keep need --backup-dir"},
        {"--dns-ttl=1s", "--dns-zone, --dns-ttl and --dns-without-login need --listen-dns"},
        {"--listen-dns=127.0.0.1:53 --dns-zone=a..b",
         "--dns-zone must be a domain such as quoral or quoral.example.com"},
        {"--listen-dns=127.0.0.1:53 --dns-ttl=1500ms",
         "--dns-ttl must be in whole seconds, at most 24h"},
        {"--listen-dns=127.0.0.1", "--listen-dns: 127.0.0.1 is not a list of host:port"},
        {"--listen-dns=ns.example.com:53",
         "--listen-dns: expected IP in URL for binding (ns.example.com:53)"},
        {"--listen-dns=127.0.0.1:2380",
         "--listen-dns: cannot listen on 127.0.0.1:2380: address already in use by this member "
         "for --listen-peer-urls"},
        {"--backup-dir=/b --backup-interval=10ms", "--backup-interval must be at least 1s"},
        {"--native-progress-interval=1ms",
         "--native-progress-interval must be between 10ms and 1h"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, "");
        assert_error(&r, cases[i].error);
        done(&r);
    }
}

TEST(test_equal_to_default_is_fine)
{
    result_of_t r = run("--compact-hash-check-time=60s --corrupt-check-time=0 "
                        "--feature-gates=FastLeaseKeepAlive=true,AllAlpha=false "
                        "--auto-compaction-retention=0h --quota-backend-bytes=-1 "
                        "--enable-grpc-gateway=false --strict-reconfig-check",
                        "");
    assert_int_equal(r.code, 0);
    done(&r);
}

TEST(test_how_much_history_stays)
{
    static const struct {
        const char *line;
        uint64_t ms;
        int64_t revisions;
    } cases[] = {
        {"", 0, 0},
        {"--auto-compaction-retention ''", 0, 0},
        {"--auto-compaction-retention=10", 36000000, 0},
        {"--auto-compaction-retention=010", 36000000, 0},
        {"--auto-compaction-retention=1h30m", 5400000, 0},
        {"--auto-compaction-retention=1ns", 1, 0},
        {"--auto-compaction-retention=2562047", 9223369200000, 0},
        {"--auto-compaction-mode=revision --auto-compaction-retention=1000", 0, 1000},
        {"--auto-compaction-mode=revision --auto-compaction-retention=0h", 0, 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, "");
        assert_int_equal(r.code, 0);
        assert_int_equal(r.options.history_ms, cases[i].ms);
        assert_int_equal(r.options.history_revisions, cases[i].revisions);
        done(&r);
    }
}

TEST(test_a_compaction_mode_alone_does_nothing_and_says_so)
{
    static const char text[] =
        "--auto-compaction-mode has no effect without --auto-compaction-retention";
    result_of_t r = run("--auto-compaction-mode=revision", "");
    assert_int_equal(r.code, 0);
    assert_true(has_note(&r.options, LEVEL_WARN, text));
    done(&r);
    r = run("--auto-compaction-mode=revision --auto-compaction-retention=0", "");
    assert_false(has_note(&r.options, LEVEL_WARN, text));
    done(&r);
}

TEST(test_a_package_compacts_when_full_unless_the_operator_decides)
{
    static const struct {
        const char *line, *environment;
        bool compacts;
    } cases[] = {
        {"", "", false},
        {"", "QUORAL_PACKAGED=true", true},
        {"--auto-compaction-retention=24h", "QUORAL_PACKAGED=true", false},
        {"", "QUORAL_PACKAGED=true ETCD_AUTO_COMPACTION_RETENTION=0", false},
        {"--compact-when-full=false", "QUORAL_PACKAGED=true", false},
        {"--compact-when-full --auto-compaction-retention=1h", "", true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, cases[i].environment);
        assert_int_equal(r.code, 0);
        assert_int_equal(r.options.compacts_when_full, cases[i].compacts);
        assert_false(has_note(&r.options, LEVEL_WARN, "unrecognized environment variable"));
        done(&r);
    }
}

TEST(test_environment)
{
    result_of_t r = run("--data-dir=/d",
                        "PATH=/bin ETCD_NAME=e QUORAL_ELECTION_TIMEOUT=900 ETCD_WAL_DIR= "
                        "ETCD_VERSION=3 ETCD_FOO=secret QUORAL_PRE_VOTE=false ETCD_PRE_VOTE=false");
    assert_int_equal(r.code, 0);
    assert_string_equal(r.options.name, "e");
    assert_int_equal(r.options.election_ms, 900);
    assert_null(r.options.wal_dir);
    assert_false(r.options.pre_vote);
    assert_true(has_note(&r.options, LEVEL_WARN, "unrecognized environment variable"));
    assert_true(has_note(&r.options, LEVEL_WARN, "cannot set special environment variable"));
    assert_true(has_note(&r.options, LEVEL_INFO, "recognized and used environment variable"));
    for (size_t i = 0; i < r.options.note_count; i++) {
        assert_null(strstr(r.options.notes[i].fields, "secret"));
    }
    done(&r);
}

TEST(test_environment_conflicts)
{
    static const struct {
        const char *line, *environment, *text, *fields;
    } cases[] = {
        {"--name=y", "ETCD_NAME=x",
         "conflicting environment variable is shadowed by corresponding command-line flag (either "
         "unset environment variable or disable flag))",
         "\"environment-variable\":\"ETCD_NAME\""},
        {"--name=y", "QUORAL_NAME=y",
         "conflicting environment variable is shadowed by corresponding command-line flag (either "
         "unset environment variable or disable flag))",
         "\"environment-variable\":\"QUORAL_NAME\""},
        {"", "QUORAL_NAME=x ETCD_NAME=y", "environment variables contradict each other",
         "\"environment-variable\":\"QUORAL_NAME, ETCD_NAME\""},
        {"", "QUORAL_CONFIG_FILE=x ETCD_CONFIG_FILE=y",
         "environment variables contradict each other",
         "\"environment-variable\":\"QUORAL_CONFIG_FILE, ETCD_CONFIG_FILE\""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, cases[i].environment);
        assert_int_equal(r.code, 1);
        assert_true(has_note(&r.options, LEVEL_FATAL, cases[i].text));
        assert_string_equal(last_fields(&r), cases[i].fields);
        done(&r);
    }
    result_of_t r = run("", "ETCD_HEARTBEAT_INTERVAL=zzz");
    assert_error(&r, "invalid value \\\"zzz\\\" for ETCD_HEARTBEAT_INTERVAL: parse error (expected "
                     "a whole number of milliseconds, such as 500 or 2s)");
    done(&r);
    r = run("", "ETCD_DATA_DIR=\"m1\"");
    assert_error(&r,
                 "invalid value \\\"\\\\\\\"m1\\\\\\\"\\\" for ETCD_DATA_DIR: it is enclosed in "
                 "quotation marks, which are treated as part of the value");
    done(&r);
    r = run("--name=y", "ETCD_NAME=");
    assert_int_equal(r.code, 0);
    done(&r);
}

TEST(test_bootstrap)
{
    static const struct {
        const char *line, *error;
    } cases[] = {
        {"", NULL},
        {"--name=a", NULL},
        {"--initial-cluster=b=http://x:1", "couldn't find local name \"default\" in the initial "
                                           "cluster configuration (--name, --initial-cluster)"},
        {"--initial-cluster ''", "couldn't find local name \"default\" in the initial cluster "
                                 "configuration (--name, --initial-cluster)"},
        {"--initial-cluster=default=foo",
         "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: foo "
         "(--initial-cluster)"},
        {"--initial-cluster=default=http://localhost:2380,b=foo",
         "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: foo "
         "(--initial-cluster)"},
        {"--initial-cluster=default=http://localhost:2380,b",
         "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: "
         "\"b\", where name=url is expected (--initial-cluster)"},
        {"--initial-cluster=default=http://localhost:2380,b=http://localhost:2380",
         "initial cluster default=http://localhost:2380,b=http://localhost:2380 has duplicate url "
         "(--initial-cluster)"},
        {"--initial-advertise-peer-urls=http://x:1",
         "--initial-cluster has default=http://localhost:2380 but missing from "
         "--initial-advertise-peer-urls=http://x:1; add --initial-cluster default=http://x:1"},
        {"--initial-advertise-peer-urls=http://x:1 --initial-cluster=default=http://y:1",
         "--initial-cluster has default=http://y:1 but missing from "
         "--initial-advertise-peer-urls=http://x:1"},
        {"--initial-advertise-peer-urls=http://localhost:2380,http://x:1",
         "--initial-advertise-peer-urls has http://x:1 but missing from "
         "--initial-cluster=default=http://localhost:2380; add --initial-cluster "
         "default=http://localhost:2380,default=http://x:1"},
        {"--initial-cluster=default=http://localhost:2380,default=http://localhost:2380",
         "initial cluster default=http://localhost:2380,default=http://localhost:2380 has "
         "duplicate url (--initial-cluster)"},
        {"--initial-cluster-state=existing", NULL},
        {"--initial-cluster-state=existing --initial-advertise-peer-urls=http://x:1", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        result_of_t r = run(cases[i].line, "");
        assert_int_equal(r.code, 0);
        bootstrap_t bootstrap;
        char *error = options_bootstrap(&r.options, NULL, &bootstrap);
        if (cases[i].error) {
            assert_non_null(error);
            assert_string_equal(error, cases[i].error);
        } else {
            assert_null(error);
            assert_int_equal(bootstrap.count, 1);
            assert_true(bootstrap.own->id == 0x8e9e05c52164694dULL);
            assert_true(bootstrap.cluster_id == 0xcdf818194e3a8c32ULL);
        }
        bootstrap_deinit(&bootstrap);
        free(error);
        done(&r);
    }
}

/* All first members must write the same first entry, in whatever order their command lines name them. */
TEST(test_bootstrap_of_several)
{
    static const char *const lines[] = {
        "--name=a --initial-advertise-peer-urls=http://10.0.0.1:1,http://10.0.0.2:1 "
        "--initial-cluster="
        "a=http://10.0.0.1:1,b=http://10.0.0.3:1,a=http://10.0.0.2:1,c=http://10.0.0.4:1",
        "--name=c --initial-advertise-peer-urls=http://10.0.0.4:1 --initial-cluster="
        "c=http://10.0.0.4:1,b=http://10.0.0.3:1,a=http://10.0.0.2:1,a=http://10.0.0.1:1",
        "--name=c --initial-advertise-peer-urls=http://10.0.0.4:1 --initial-cluster-token=other "
        "--initial-cluster=c=http://10.0.0.4:1,b=http://10.0.0.3:1,a=http://10.0.0.2:1,"
        "a=http://10.0.0.1:1",
    };
    bootstrap_t parsed[3];
    bytes_t *encoded[3];
    for (size_t i = 0; i < 3; i++) {
        result_of_t r = run(lines[i], "");
        assert_int_equal(r.code, 0);
        assert_null(options_bootstrap(&r.options, NULL, &parsed[i]));
        assert_int_equal(parsed[i].count, 3);
        encoded[i] = bootstrap_configuration(&parsed[i]);
        done(&r);
    }
    assert_string_equal(parsed[0].own->name, "a");
    assert_string_equal(parsed[1].own->name, "c");
    assert_true(parsed[0].cluster_id == parsed[1].cluster_id);
    assert_true(slice_equal(bytes_slice(encoded[0]), bytes_slice(encoded[1])));
    /* The token makes it another cluster. */
    assert_false(parsed[0].cluster_id == parsed[2].cluster_id);
    assert_false(parsed[1].own->id == parsed[2].own->id);
    size_t count = 0;
    const char **others = bootstrap_other_urls(&parsed[1], &count);
    assert_int_equal(count, 3);
    for (size_t i = 0; i < count; i++) {
        assert_string_not_equal(others[i], "http://10.0.0.4:1");
    }
    free(others);
    configuration_t configuration = {0};
    assert_int_equal(configuration_decode(&configuration, bytes_slice(encoded[0])), 0);
    assert_int_equal(configuration_voters(&configuration), 3);
    for (size_t i = 0; i < 3; i++) {
        assert_true(configuration.members[i].id == parsed[0].members[i].id);
    }
    configuration_deinit(&configuration);
    for (size_t i = 0; i < 3; i++) {
        bytes_unref(&encoded[i]);
        bootstrap_deinit(&parsed[i]);
    }
}

TEST(test_bootstrap_is_bounded)
{
    buf_t line = {0};
    buf_append(&line, "--initial-cluster=default=http://localhost:2380", 47);
    for (int i = 0; i < 1000; i++) {
        char *pair = xasprintf(",m%d=http://localhost:%d", i, 3000 + i);
        buf_append(&line, pair, strlen(pair));
        free(pair);
    }
    buf_byte(&line, '\0');
    result_of_t r = run((const char *)line.data, "");
    bootstrap_t bootstrap;
    char *error = options_bootstrap(&r.options, NULL, &bootstrap);
    assert_string_equal(error, "--initial-cluster lists more than 64 members");
    free(error);
    bootstrap_deinit(&bootstrap);
    done(&r);
    buf_deinit(&line);
}

TEST(test_help_fits_on_one_screen)
{
    buf_t out = {0};
    flags_print_help(&out);
    char *text = buf_take_text(&out);
    size_t lines = 0;
    for (const char *line = text, *end; (end = strchr(line, '\n')); line = end + 1) {
        assert_in_range(end - line, 0, 80);
        lines++;
    }
    assert_in_range(lines, 1, 40);
    assert_non_null(strstr(text, "\n  --join "));
    assert_non_null(strstr(text, "--help-all"));
    assert_non_null(strstr(text, "quorald restore")); /* docker/quoral-compose depends on it */
    free(text);
}

TEST(test_help_names_every_flag)
{
    buf_t out = {0};
    flags_print_help_all(&out);
    buf_byte(&out, '\0');
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        char *line = xasprintf("\n  --%s", flag_info((flag_t)i)->name);
        assert_non_null(strstr((const char *)out.data, line));
        free(line);
    }
    buf_deinit(&out);
}
