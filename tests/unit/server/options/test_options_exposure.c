/* Which settings let other hosts reach a member without authentication. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options.h"
#include "tests/support/test.h"

enum { WORDS_MAX = 12 };

#define ANY   "--advertise-client-urls=http://a:2379 --listen-client-urls=http://0.0.0.0:2379 "
#define ON(x) "--advertise-client-urls=http://a:2379 --listen-client-urls=" x " "
#define FILES "--cert-file=c --key-file=k --trusted-ca-file=ca "
#define AUTH  FILES "--client-cert-auth "

/* A file's name selects its content. */
static char *read_file(const char *path, buf_t *content)
{
    buf_printf(content, "listen-client-urls: %s://%s:2379\n", strstr(path, "tls") ? "https" : "http",
               strstr(path, "local") ? "127.0.0.1" : "0.0.0.0");
    buf_text(content, "client-transport-security:\n  cert-file: c\n  key-file: k\n");
    buf_text(content, strstr(path, "auth") ? "  client-cert-auth: true\n" : "");
    return NULL;
}

/* Words that start with a capital letter are variables. */
static int parse(const char *line, options_t *options)
{
    char *argv[WORDS_MAX + 1] = {(char[]){"quorald"}};
    char *environment[WORDS_MAX + 1] = {NULL};
    char *copy = xstrdup(line);
    char *message = NULL;
    int argc = 1;
    size_t variables = 0;
    for (char *rest = copy, *word; (word = strsep(&rest, " ")) != NULL;) {
        assert_true(argc + variables < WORDS_MAX);
        if (*word >= 'A' && *word <= 'Z') {
            environment[variables++] = word;
        } else if (*word) {
            argv[argc++] = word;
        }
    }
    int code = options_parse(argc, argv, environment, read_file, options, &message);
    assert_null(message);
    free(copy);
    return code;
}

TEST(test_derived_ports_face_the_network_only_on_request)
{
    static const struct {
        const char *line, *requests, *events;
    } cases[] = {
        {"", "localhost", "localhost"},
        {ON("http://[::1]:2379"), "::1", "::1"},
        {ON("http://127.0.0.2:2379"), "127.0.0.2", "127.0.0.2"},
        {ANY, "127.0.0.1", "127.0.0.1"},
        {ON("http://[::]:2379"), "127.0.0.1", "127.0.0.1"},
        {ON("http://10.0.0.1:2379,http://127.0.0.1:2379"), "127.0.0.1", "127.0.0.1"},
        {"--config-file=open", "127.0.0.1", "127.0.0.1"},
        {ANY "QUORAL_ALLOW_OPEN_MEMBER=false", "127.0.0.1", "127.0.0.1"},
        {ANY "--peer-curve-secret-key=s --peer-curve-allowed-keys=a", "127.0.0.1", "127.0.0.1"},
        {ANY "QUORAL_ALLOW_OPEN_MEMBER=true", "0.0.0.0", "0.0.0.0"},
        {"--config-file=open QUORAL_ALLOW_OPEN_MEMBER=true", "0.0.0.0", "0.0.0.0"},
        {"QUORAL_ALLOW_OPEN_MEMBER=true", "localhost", "localhost"},
        {"--join=a,b --allow-open-join", "0.0.0.0", "0.0.0.0"},
        {ANY "--native-curve-secret-key=s --native-curve-allowed-keys=a", "0.0.0.0", "0.0.0.0"},
        {ANY "--listen-native-urls=tcp://0.0.0.0:1", "0.0.0.0", "127.0.0.1"},
        {ANY "--listen-publish-urls=tcp://0.0.0.0:1", "127.0.0.1", "0.0.0.0"},
        {ANY "--advertise-publish-urls=tcp://a:2382", "127.0.0.1", "0.0.0.0"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options_t options = {.host_name = "a"};
        assert_int_equal(parse(cases[i].line, &options), 0);
        assert_string_equal(options.listen_native.items[0].host, cases[i].requests);
        assert_string_equal(options.listen_publish.items[0].host, cases[i].events);
        options_deinit(&options);
    }
}

TEST(test_a_member_that_cannot_check_certificates_stays_off_the_network)
{
    static const struct {
        const char *line, *error;
    } cases[] = {
        {ANY AUTH, "--client-cert-auth needs https:// in --listen-client-urls"},
        {ANY "ETCD_CLIENT_CERT_AUTH=1", "needs https://"},
        {ON("http://127.0.0.1:2379,http://[2001:db8::1]:2379") AUTH, "needs https://"},
        {AUTH "--listen-client-http-urls=http://10.0.0.1:1", "in --listen-client-http-urls"},
        {ANY AUTH "--listen-metrics-urls=https://0.0.0.0:1", "needs https://"},
        {ANY AUTH "QUORAL_ALLOW_OPEN_MEMBER=true", "needs https://"},
        {"--config-file=auth", "needs https://"},
        {"--config-file=open --client-cert-auth", "is ignored beside this file"},
        {"--config-file=tls ETCD_CLIENT_CERT_AUTH=true", "is ignored beside this file"},
        {AUTH, NULL},
        {ON("http://127.0.0.1:2379,http://[::1]:2379,unix://socket:0") AUTH, NULL},
        {ON("https://0.0.0.0:2379") AUTH, NULL},
        {ON("https://10.0.0.1:2379,http://10.0.0.1:4001") AUTH, NULL},
        {AUTH "--listen-metrics-urls=http://0.0.0.0:1", NULL},
        {ANY FILES "--client-cert-auth=false", NULL},
        {ANY AUTH "--data-dir=d reset", NULL},
        {"--config-file=tls-auth --client-cert-auth", NULL},
        {"--config-file=local --client-cert-auth", NULL},
        {"--config-file=open ETCD_CLIENT_CERT_AUTH=false", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        options_t options = {0};
        int code = parse(cases[i].line, &options);
        const char *last = options.note_count ? options.notes[options.note_count - 1].fields : "";
        if (cases[i].error ? code != 1 || !strstr(last, cases[i].error) : code != 0) {
            fail_msg("%s: %d, %s", cases[i].line, code, last);
        }
        options_deinit(&options);
    }
}
