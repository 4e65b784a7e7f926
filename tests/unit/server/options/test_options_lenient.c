/* A configuration that starts etcd also starts Quoral, with a warning for whatever is ignored or adjusted. The
 * exception is a mistake that affects the data directory, membership or security. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options.h"
#include "tests/support/test.h"

#define CLIENT_HTTPS "listen-client-urls: https://127.0.0.1:1\n"
#define PEER_HTTPS   "listen-peer-urls: https://127.0.0.1:2\n"
#define CLIENT_TLS   CLIENT_HTTPS "client-transport-security:\n  cert-file: c\n  key-file: k\n"
#define PEER_TLS     PEER_HTTPS "peer-transport-security:\n  cert-file: c\n  key-file: k\n"
#define CA           "  trusted-ca-file: a\n"

typedef enum { STARTS, STARTS_ONLY_WITH_DATA, STOPS } outcome_t;

static const char *file;

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    buf_text(content, file);
    return NULL;
}

/* The input is a file if it has a newline. Otherwise it is flags and variables, separated by spaces. */
static outcome_t load(const char *input, options_t *options)
{
    enum { WORDS_MAX = 8 };
    char *argv[WORDS_MAX + 1] = {(char[]){"quorald"}};
    char *environment[WORDS_MAX + 1] = {NULL};
    char *words = xstrdup(strchr(input, '\n') ? "--config-file=c" : input);
    int argc = 1;
    size_t variables = 0;
    for (char *rest = words, *word; (word = strsep(&rest, " ")) != NULL;) {
        assert_true(argc < WORDS_MAX && variables < WORDS_MAX);
        *(*word == '-' ? &argv[argc++] : &environment[variables++]) = word;
    }
    file = input;
    *options = (options_t){0};
    char *message = NULL;
    int code = options_parse(argc, argv, environment, read_file, options, &message);
    free(message);
    free(words);
    return code != 0 ? STOPS : options->refuses_new ? STARTS_ONLY_WITH_DATA : STARTS;
}

static bool has_note(const options_t *options, log_level_t level, const char *part)
{
    for (size_t i = 0; i < options->note_count; i++) {
        const option_note_t *note = &options->notes[i];
        if (note->level == level && (strstr(note->text, part) || strstr(note->fields, part))) {
            return true;
        }
    }
    return false;
}

typedef struct {
    const char *input;
    const char *message; /* a part of the warning or error */
} example_t;

static void check_examples(const example_t *examples, size_t count, outcome_t expected)
{
    for (size_t i = 0; i < count; i++) {
        options_t options;
        outcome_t outcome = load(examples[i].input, &options);
        if (outcome != expected ||
            !has_note(&options, outcome == STOPS ? LEVEL_FATAL : LEVEL_WARN, examples[i].message)) {
            const option_note_t *last = &options.notes[options.note_count - 1];
            fail_msg("%s: outcome %d, last note: %s %s", examples[i].input, outcome, last->text,
                     last->fields);
        }
        options_deinit(&options);
    }
}

TEST(keys_that_change_nothing_important_get_a_warning)
{
    static const example_t examples[] = {
        {PEER_TLS CA "  peer-client-cert-auth: true\n", "write it as client-cert-auth"},
        {PEER_TLS "  peer-client-cert-auth: no\n", "write it as client-cert-auth"},
        {PEER_TLS CA "  ca-file: a\n", "write it as trusted-ca-file"},
        {PEER_TLS "  log-level: debug\n", "it belongs at the top level"},
        {PEER_TLS "  force-new-cluster: false\n", "it belongs at the top level"},
        {PEER_TLS "  tls-min-version: TLS1.2\n", "it belongs at the top level"},
        {PEER_TLS "  enable-v2: true\n", "peer-transport-security.enable-v2"},
        {PEER_TLS "  insecure: false\n", "peer-transport-security.insecure"},
        {CLIENT_TLS CA "client-cert-auth: true\n", "it belongs in client-transport-security"},
        {CLIENT_TLS "cert-file: c\n", "or in peer-transport-security"},
        {CLIENT_TLS "  skip-client-san-verification: true\n", "in peer-transport-security"},
        {CLIENT_TLS "peer-cert-file: x\n", "in peer-transport-security, as cert-file"},
        {"cert-file: x\n", "it belongs in client-transport-security"},
        {"client-crl-file: x\n", "cannot be set in a configuration file"},
        {"name: a\nclient-transport-securty: {cert-file: }\n", "client-transport-security"},
        {"socket-reuse-port: true\n", "in socket-options, as reuse-port"},
        {"election_timeout: 2000\n", "write it as election-timeout"},
        {"--heartbeat-interval: 100\n", "without the leading dashes"},
        {"listen_client_urls: http://127.0.0.1:1\n", "write it as listen-client-urls"},
        {"data-dir: d\ndata_dir: d\n", "write it as data-dir"},
        {"discovery-fallback: proxy\n", "cannot be set in a configuration file"},
        {"experimental-max-learners: 2\n", "\"did-you-mean\":\"max-learners\""},
        {"name: a\n---\nlog-level: debug\n", "log-level is in a second YAML document"},
        {"v2-deprecation: not-yet\n", "v2-deprecation is deprecated"},
    };
    check_examples(examples, sizeof examples / sizeof *examples, STARTS);
}

TEST(keys_about_data_membership_or_security_stop_the_start)
{
    static const example_t examples[] = {
        {PEER_TLS "  peer-client-cert-auth: true\n", "line 5: there is no key"},
        {PEER_TLS "  ca-file: a\n", "write it as trusted-ca-file"},
        {PEER_TLS CA "  crl-file: x\n", "cannot be set in a configuration file"},
        {PEER_TLS "  tls-min-version: TLS1.3\n", "it belongs at the top level"},
        {PEER_TLS "  cipher-suites: [TLS_AES_128_GCM_SHA256]\n", "it belongs at the top level"},
        {PEER_TLS "  name: x\n", "it belongs at the top level"},
        {PEER_TLS "  curve-secret-key: x\n", "at the top level, as peer-curve-secret-key"},
        {PEER_TLS "  require-certificates: true\n", "there is no key"},
        {PEER_TLS "client-cert-auth: true\n", "or in peer-transport-security"},
        {PEER_TLS CA "allowed-cn: [x]\n", "or in peer-transport-security"},
        {CLIENT_TLS "trusted-ca-file: a\n", "it belongs in client-transport-security"},
        {CLIENT_TLS CA "client-crl-file: x\n", "cannot be set in a configuration file"},
        {CLIENT_TLS "  allowed-cn: [x]\n", "allowed-cn needs trusted-ca-file"},
        {CLIENT_HTTPS "client-transport-security:\ncert-file: x\n", "line 3: there is no key"},
        {PEER_HTTPS "client-transport-security:\n  peer-transport-security: {cert-file: x}\n",
         "it belongs at the top level"},
        {"clientTransportSecurity: {certFile: x}\n", "write it as client-transport-security"},
        {"client-transport-security: {cert_file: x}\n", "write it as cert-file"},
        {"listen_client_urls: https://127.0.0.1:1\n", "write it as listen-client-urls"},
        {"data_dir: /d\n", "write it as data-dir"},
        {"data-dir: /d\ndata_dir: /e\n", "write it as data-dir"},
        {"initial_cluster_state: existing\n", "write it as initial-cluster-state"},
        {"listen_client_urls: unix://socket:1\n", "write it as listen-client-urls"},
        {"listen_client_http_urls: http://127.0.0.1:1\n", "write it as listen-client-http-urls"},
        {"enable_grpc_gateway: false\n", "write it as enable-grpc-gateway"},
        {"advertise_client_urls: http://a:1\n", "write it as advertise-client-urls"},
        {"discovery-srv: a\ndiscovery_srv_name: b\n", "write it as discovery-srv-name"},
        {"name: a\ndiscovery_config: {token: t}\n", "write it as discovery-config"},
        {"discovery-config:\n  token:\n  data-dir: /d\n", "it belongs at the top level"},
        {PEER_TLS "  tls-min-version: TLSv1.3\n", "it belongs at the top level"},
        {PEER_TLS CA "  client-crl-file: x\n", "cannot be set in a configuration file"},
        {PEER_TLS "  client-cert-auth: true\n  <<: {client-cert-auth: false}\n", "move << before"},
        {"name: a\n---\ndata-dir: /d\n", "line 3: data-dir is in a second YAML document"},
        {CLIENT_TLS "---\nclient-transport-security:\n" CA, "is in a second YAML document"},
    };
    check_examples(examples, sizeof examples / sizeof *examples, STOPS);
}

TEST(some_mistakes_stop_only_a_new_member)
{
    static const example_t examples[] = {
        {"data-dri: /d\n", "\"did-you-mean\":\"data-dir\""},
        {"nmae: m1\n", "\"did-you-mean\":\"name\""},
        {"Inital-Cluster: a=http://a:1\n", "\"did-you-mean\":\"initial-cluster\""},
        {"listen-client-url: https://127.0.0.1:1\n", "\"did-you-mean\":\"listen-client-urls\""},
        {"--name=${NAME}", "placeholder"},
        {"--initial-cluster=default=http://localhost:2380,b=http://$(IP):2380", "placeholder"},
        {"discovery-config: {token: x}\n", "discovery services are not supported"},
        {"--discovery-token=t --discovery-endpoints=a:1", "discovery services are not supported"},
    };
    check_examples(examples, sizeof examples / sizeof *examples, STARTS_ONLY_WITH_DATA);
}

TEST(values_that_etcd_accepts_get_a_warning)
{
    static const example_t examples[] = {
        {"--metrics=none", "using basic"},
        {"--discovery-srv-name=x", "has no effect without --discovery-srv"},
        {"--auth-token=", "using simple"},
        {"--name=${N} --data-dir=d --initial-cluster=${N}=http://localhost:2380", "placeholder"},
        {"--log-outputs=systemd/journal", "logs to stderr"},
        {"--auto-compaction-mode=revision --auto-compaction-retention=5m", "never compacted"},
        {"--auto-compaction-retention=-1h", "automatic compaction is off"},
        {"--auto-compaction-retention=2562048", "automatic compaction is off"},
        {"-v --snapshot=true", "\"flag-name\":\"snapshot\""},
        {"--peer-auto-tls --peer-client-cert-auth", "has no effect while all peer URLs are http"},
        {"--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b", "all peer URLs are http"},
        {"ETCD_INITIAL_CLUSTER_TOKEN=\"t\"", "quotation marks"},
        {"ETCD_NAME=m1\r", "carriage return"},
        {"ETCD_PORT=tcp://10.0.0.1:2379 ETCD_SERVICE_HOST=10.0.0.1", "ETCD_SERVICE_HOST"},
        {"ETCD_BACKUP_KEEP=3 ETCD_DNS_ZONE=example.test", "the feature that it configures is disabled"},
        {"ETCD_BACKUP_DIR=/b ETCD_BACKUP_INTERVAL=3600", "ignored environment variable"},
    };
    check_examples(examples, sizeof examples / sizeof *examples, STARTS);
    static const example_t stopped[] = {
        {"QUORAL_BACKUP_KEEP=3", "need --backup-dir"},
        {"QUORAL_BACKUP_DIR=/b QUORAL_BACKUP_INTERVAL=3600", "QUORAL_BACKUP_INTERVAL"},
        {"--peer-auto-tls --peer-client-cert-auth --initial-cluster=b=https://b:1", "mutually exclusive"},
    };
    check_examples(stopped, sizeof stopped / sizeof *stopped, STOPS);
}

TEST(a_configuration_file_given_with_the_obsolete_flag_is_not_ignored)
{
    options_t options;
    assert_int_equal(load("--config=/etc/etcd.yml", &options), STOPS);
    options_deinit(&options);
}

TEST(limits_above_ours_are_lowered)
{
    options_t options;
    assert_int_equal(load("--max-request-bytes=104857600 --max-txn-ops=100001 "
                          "--max-response-bytes=9999999999 --self-signed-cert-validity=9999",
                          &options),
                     STARTS);
    assert_int_equal(options.max_request_bytes, 33554432);
    assert_int_equal(options.max_txn_ops, 100000);
    assert_int_equal(options.max_response_bytes, 1073741824);
    assert_int_equal(options.peer_tls.validity_years, 1000);
    assert_true(has_note(&options, LEVEL_WARN,
                         "--max-request-bytes is lowered from 104857600 to the maximum, 33554432"));
    options_deinit(&options);
}

TEST(zero_and_negative_values_mean_the_default)
{
    options_t options;
    assert_int_equal(load("--max-request-bytes=0 --max-concurrent-streams=0 "
                          "--compaction-batch-limit=-1 --watch-progress-notify-interval=0",
                          &options),
                     STARTS);
    assert_int_equal(options.max_request_bytes, 1572864);
    assert_int_equal(options.max_concurrent_streams, UINT32_MAX);
    assert_int_equal(options.compaction_batch_limit, 1000);
    assert_int_equal(options.progress_notify_us, 600000000);
    options_deinit(&options);
    assert_int_equal(load("self-signed-cert-validity: 0\n", &options), STARTS);
    assert_int_equal(options.client_tls.validity_years, 1);
    options_deinit(&options);
}

TEST(log_outputs_may_be_file_urls_and_may_repeat)
{
    options_t options;
    assert_int_equal(load("--log-outputs=file:///var/log/q", &options), STARTS);
    assert_string_equal(options.log.outputs[0], "/var/log/q");
    options_deinit(&options);
    assert_int_equal(load("--log-outputs=default,default", &options), STARTS);
    assert_int_equal(options.log.output_count, 1);
    options_deinit(&options);
}

TEST(clients_can_be_restricted_to_common_names)
{
    options_t options;
    assert_int_equal(load(CLIENT_TLS CA "  allowed-cn: [x, y]\n", &options), STARTS);
    assert_string_equal(options.client_tls.allowed_cns, "x,y");
    assert_string_equal(options.peer_tls.allowed_cns, "");
    options_deinit(&options);
}

TEST(aliases_and_merge_keys_are_expanded_as_in_etcd)
{
    static const struct {
        const char *content, *name;
    } cases[] = {
        {"x: &n a\nname: *n\n", "a"},
        {"x: &n a\ny: &n b\nname: *n\n", "b"},
        {"x: &m {y: &n a, name: *n}\n<<: *m\n", "a"},
        {"<<: {name: a}\nname: b\n", "b"},
        {"name: b\n<<: {name: a}\n", "a"},
        {"<<: {name: a}\nname:\n", "default"},
        {"<<: [{name: a}, {name: b}]\n", "a"},
        {"<<: [{<<: {name: a}, name: b}, {<<: {name: c}}]\n", "b"},
    };
    options_t options;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(load(cases[i].content, &options), STARTS);
        assert_string_equal(options.name, cases[i].name);
        options_deinit(&options);
    }
    assert_int_equal(load(CLIENT_HTTPS PEER_HTTPS
                          "client-transport-security: &tls\n  cert-file: c\n  key-file: k\n" CA
                          "peer-transport-security:\n  <<: *tls\n  cert-file: p\n",
                          &options),
                     STARTS);
    assert_string_equal(options.peer_tls.certificate, "p");
    assert_string_equal(options.peer_tls.ca, "a");
    assert_false(has_note(&options, LEVEL_WARN, "duplicate key"));
    options_deinit(&options);
}

TEST(a_merge_key_does_not_combine_two_sections)
{
#define LAX    "peer-transport-security: {skip-client-san-verification: true, cert-file: x}"
#define STRICT "peer-transport-security: {cert-file: c, key-file: k}"
    static const char *const files[] = {PEER_HTTPS "<<: {" LAX "}\n" STRICT "\n",
                                        PEER_HTTPS "<<: [{" STRICT "}, {" LAX "}]\n"};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        options_t options;
        assert_int_equal(load(files[i], &options), STARTS);
        assert_string_equal(options.peer_tls.certificate, "c");
        assert_true(options.peer_tls.checks_origin);
        options_deinit(&options);
    }
}

TEST(aliases_are_bounded)
{
    buf_t nested = {0};
    buf_t many = {0};
    buf_text(&nested, "a0: &a0 x\n");
    for (int i = 1; i < 10; i++) {
        buf_printf(&nested, "a%d: &a%d [", i, i);
        for (int k = 0; k < 10; k++) {
            buf_printf(&nested, "*a%d, ", i - 1);
        }
        buf_text(&nested, "]\n");
    }
    for (int i = 0; i <= 256; i++) {
        buf_printf(&many, "a%d: &a%d x\n", i, i);
    }
    char *texts[] = {buf_take_text(&nested), buf_take_text(&many)};
    const example_t examples[] = {
        {texts[0], "anchors and aliases expand to more than"},
        {texts[1], "line 257: more than 256 anchors"},
        {"a: &a [*a]\n", "an anchor contains itself"},
        {"<<: x\n", "<< must be a mapping"},
        {"<<: [x]\n", "<< must be a mapping"},
    };
    check_examples(examples, sizeof examples / sizeof *examples, STOPS);
    free(texts[0]);
    free(texts[1]);
}

/* This machine has the address 10.0.0.1. */
static host_addresses_t lookup(void *context, const char *host)
{
    assert_true(host_parse_address("10.0.0.1", context));
    return (host_addresses_t){.items = context, .count = *host == '\0'};
}

TEST(a_member_that_listens_everywhere_needs_no_advertised_peer_url)
{
    static const struct {
        const char *line;
        bool starts;
    } cases[] = {
        {"--listen-peer-urls=http://0.0.0.0:7 --initial-cluster=default=http://10.0.0.1:7", true},
        {"--listen-peer-urls=http://0.0.0.0:7 --initial-cluster=default=http://10.0.0.2:7", false},
        {"--listen-peer-urls=http://0.0.0.0:7 --initial-cluster=default=http://10.0.0.1:8", false},
        {"--listen-peer-urls=http://127.0.0.1:7 --initial-cluster=default=http://10.0.0.1:7",
         false},
    };
    struct in6_addr address;
    const host_lookup_t names = {.lookup = lookup, .context = &address};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options_t options;
        assert_int_equal(load(cases[i].line, &options), STARTS);
        bootstrap_t bootstrap;
        char *error = options_bootstrap(&options, &names, &bootstrap);
        assert_int_equal(error == NULL, cases[i].starts);
        free(error);
        bootstrap_deinit(&bootstrap);
        options_deinit(&options);
    }
}
