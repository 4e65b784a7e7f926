/* The flags for peer TLS. Errors that etcd 3.7.1 also has use its texts. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options.h"
#include "tests/support/test.h"

#define PEER_HTTPS "--listen-peer-urls=https://127.0.0.1:1"
#define PEER_TLS   PEER_HTTPS " --peer-cert-file=c --peer-key-file=k"

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    (void)content;
    return xstrdup("no file");
}

/* `line` contains flags separated by spaces. Returns the result of options_parse. */
static int run(const char *line, options_t *options)
{
    enum { FLAGS_MAX = 8 };
    char *argv[FLAGS_MAX + 1] = {(char[]){"quorald"}};
    char *environment[] = {NULL};
    char *message = NULL;
    char *copy = xstrdup(line);
    int argc = 1;
    for (char *rest = copy, *flag; (flag = strsep(&rest, " ")) != NULL;) {
        assert_true(argc < FLAGS_MAX);
        argv[argc++] = flag;
    }
    *options = (options_t){0};
    int code = options_parse(argc, argv, environment, read_file, options, &message);
    assert_null(message);
    free(copy);
    return code;
}

static bool has_warning(const options_t *options, const char *text)
{
    for (size_t i = 0; i < options->note_count; i++) {
        if (strcmp(options->notes[i].text, text) == 0) {
            return options->notes[i].level == LEVEL_WARN;
        }
    }
    return false;
}

static const struct {
    const char *line, *error;
} refusals[] = {
    {PEER_HTTPS, "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented "
                 "(--peer-key-file, --peer-cert-file)"},
    {"--listen-peer-urls=unixs://x --peer-auto-tls",
     "--listen-peer-urls: unixs://x: TLS between members requires an https:// URL"},
    {PEER_HTTPS " --peer-cert-file=c",
     "KeyFile and CertFile must both be present[key: , cert: c] (--peer-key-file, "
     "--peer-cert-file)"},
    {PEER_TLS " --peer-client-key-file=x",
     "ClientKeyFile and ClientCertFile must both be present or both absent: key: x, cert: ] "
     "(--peer-client-key-file, --peer-client-cert-file)"},
    {PEER_TLS " --peer-trusted-ca-file=x --peer-cert-allowed-cn=a,b "
              "--peer-cert-allowed-hostname=c",
     "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\\\"a\\\" \\\"b\\\"], "
     "hostnames=[\\\"c\\\"]) (--peer-cert-allowed-cn, --peer-cert-allowed-hostname)"},
    {PEER_TLS " --peer-cert-allowed-cn=a",
     "--peer-cert-allowed-cn needs --peer-trusted-ca-file or --peer-client-cert-auth: otherwise "
     "connecting members are not asked for a certificate"},
    {PEER_TLS " --peer-crl-file=a",
     "--peer-crl-file needs --peer-trusted-ca-file or --peer-client-cert-auth: otherwise "
     "connecting members are not asked for a certificate"},
    {PEER_HTTPS " --peer-auto-tls --peer-client-cert-auth",
     "--peer-client-cert-auth and --peer-auto-tls are mutually exclusive: self-signed "
     "certificates cannot be verified"},
    {PEER_HTTPS " --peer-auto-tls --self-signed-cert-validity=0",
     "selfSignedCertValidity is invalid,it should be greater than 0 (--self-signed-cert-validity)"},
    {PEER_TLS " --peer-curve-secret-key=k --peer-curve-allowed-keys=d",
     "--peer-curve-secret-key requires http:// peer URLs, but https://127.0.0.1:1 uses TLS: "
     "choose either CURVE or TLS"},
};

TEST(flags_that_do_not_fit_are_refused)
{
    for (size_t i = 0; i < sizeof refusals / sizeof *refusals; i++) {
        options_t options;
        assert_int_equal(run(refusals[i].line, &options), 1);
        char *expected = xasprintf("\"error\":\"%s\"", refusals[i].error);
        assert_string_equal(options.notes[options.note_count - 1].fields, expected);
        free(expected);
        options_deinit(&options);
    }
}

TEST(members_use_tls_at_https_urls)
{
    options_t options;
    const tls_options_t *tls = &options.peer_tls;
    assert_int_equal(run(PEER_TLS " --peer-trusted-ca-file=a --peer-cert-allowed-cn=x "
                                  "--tls-min-version=TLS1.3 --peer-skip-client-san-verification",
                         &options),
                     0);
    assert_true(tls->is_on && tls->verifies && !tls->is_auto && !tls->checks_origin);
    assert_string_equal(tls->certificate, "c");
    assert_string_equal(tls->allowed_cns, "x");
    assert_int_equal(tls->version_min, 13);
    assert_false(has_warning(&options, "--tls-min-version has no effect: TLS is off"));
    options_deinit(&options);
    assert_int_equal(run(PEER_HTTPS " --peer-auto-tls", &options), 0);
    assert_true(tls->is_on && !tls->verifies && tls->is_auto && tls->checks_origin);
    options_deinit(&options);
    assert_int_equal(run(PEER_TLS " --peer-auto-tls", &options), 0);
    assert_false(tls->is_auto);
    assert_true(has_warning(&options, "ignoring peer auto TLS since certs given"));
    options_deinit(&options);
}

TEST(certificates_that_no_url_needs_warn)
{
    options_t options;
    assert_int_equal(run("--peer-cert-file=c --peer-key-file=k --peer-client-cert-auth", &options),
                     0);
    assert_false(options.peer_tls.is_on);
    assert_true(has_warning(&options,
                            "scheme is HTTP while key and cert files are present; ignoring key and "
                            "cert files"));
    assert_true(has_warning(&options,
                            "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring "
                            "client cert auth for this URL"));
    options_deinit(&options);
}
