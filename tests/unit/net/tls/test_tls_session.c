/* tls_session and tls_context: two sessions exchange their bytes in memory. The tests check which peers are accepted,
 * and the errors for the others. */
#include <openssl/pem.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "net/tls/tls_issue.h"
#include "net/tls/tls_session.h"
#include "net/tls/tls_stream_shell.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"

typedef struct {
    identity_t ca, other_ca, server, client;
    tls_cfg_t server_cfg, client_cfg;
    const char *host;
    unsigned server_protocols, client_protocols;
    tls_context_t *contexts[2];
    tls_session_t *at_server, *at_client;
    buf_t got_by_server, got_by_client;
} fixture_t;

static tls_file_t file(const char *text)
{
    return (tls_file_t){.bytes = slice_str(text), .path = "x.pem"};
}

static int set_up(void **state)
{
    fixture_t *f = xcalloc(1, sizeof *f);
    f->ca = identity_new("ca", NULL, NULL, 10);
    f->other_ca = identity_new("other ca", NULL, NULL, 10);
    f->server = identity_new("server", &f->ca, "DNS:store.example,IP:127.0.0.1", 5);
    f->client = identity_new("client", &f->ca, "DNS:a.clients.example,IP:10.9.9.9", 5);
    f->server_cfg = (tls_cfg_t){
        .is_server = true, .certificate = file(f->server.certificate), .key = file(f->server.key)};
    f->client_cfg = (tls_cfg_t){.verifies = true, .ca = file(f->ca.certificate)};
    f->host = "store.example";
    f->server_protocols = TLS_HTTP2 | TLS_HTTP1;
    f->client_protocols = TLS_HTTP2;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    fixture_t *f = *state;
    tls_session_destroy(&f->at_server);
    tls_session_destroy(&f->at_client);
    tls_context_unref(&f->contexts[0]);
    tls_context_unref(&f->contexts[1]);
    buf_deinit(&f->got_by_server);
    buf_deinit(&f->got_by_client);
    identity_deinit(&f->ca);
    identity_deinit(&f->other_ca);
    identity_deinit(&f->server);
    identity_deinit(&f->client);
    free(f);
    return 0;
}

static tls_context_t *context_of(const tls_cfg_t *cfg)
{
    char *error = NULL;
    tls_context_t *context = tls_context_new(cfg, &error);
    if (!context) {
        fail_msg("%s", error);
    }
    return context;
}

/* Moves one side's output to the other side, `step` bytes at a time. Returns whether there was any. */
static bool carry(tls_session_t *from, tls_session_t *to, size_t step, buf_t *got)
{
    slice_t output = tls_session_output(from);
    if (output.len == 0) {
        return false;
    }
    uint8_t *bytes = xmemdup(output.data, output.len);
    size_t total = output.len;
    tls_session_sent(from, total);
    for (size_t at = 0; at < total; at += step) {
        uint8_t buffer[1000];
        size_t len = 0;
        tls_session_receive(to, slice(bytes + at, total - at < step ? total - at : step));
        while ((len = tls_session_read(to, buffer, sizeof buffer)) > 0) {
            buf_append(got, buffer, len);
        }
    }
    free(bytes);
    return true;
}

static void talk(fixture_t *f, size_t step)
{
    bool is_said = true;
    while (is_said) {
        is_said = carry(f->at_client, f->at_server, step, &f->got_by_server);
        is_said |= carry(f->at_server, f->at_client, step, &f->got_by_client);
    }
}

static void meet(fixture_t *f, size_t step)
{
    f->contexts[0] = context_of(&f->server_cfg);
    f->contexts[1] = context_of(&f->client_cfg);
    f->at_server = tls_session_accept(f->contexts[0], f->server_protocols);
    f->at_client = tls_session_connect(f->contexts[1], f->host, f->client_protocols);
    talk(f, step);
}

static void present_certificate(fixture_t *f, const identity_t *identity)
{
    f->client_cfg.certificate = file(identity->certificate);
    f->client_cfg.key = file(identity->key);
}

static void ask_for_certificate(fixture_t *f)
{
    f->server_cfg.verifies = true;
    f->server_cfg.ca = file(f->ca.certificate);
}

#define assert_failed(session, text)                                                               \
    do {                                                                                           \
        assert_int_equal(tls_session_state(session), TLS_FAILED);                                  \
        assert_string_equal(tls_session_error(session), text);                                     \
    } while (0)

FIXTURE(set_up, tear_down)

TEST(text_goes_both_ways_whatever_the_pieces)
{
    static const size_t steps[] = {1, 7, 1000, 1000000};
    enum { LARGE = 300000 };
    fixture_t *f = *state;
    uint8_t *large = xcalloc(1, LARGE);
    for (size_t i = 0; i < LARGE; i++) {
        large[i] = (uint8_t)(i * 7 + i / 251);
    }
    for (size_t i = 0; i < 4; i++) {
        meet(f, steps[i]);
        assert_int_equal(tls_session_state(f->at_server), TLS_OPEN);
        assert_int_equal(tls_session_state(f->at_client), TLS_OPEN);
        tls_session_write(f->at_client, slice_str("question"));
        tls_session_write(f->at_server, slice(large, LARGE));
        talk(f, steps[i]);
        assert_true(slice_equal(buf_slice(&f->got_by_server), slice_str("question")));
        assert_true(slice_equal(buf_slice(&f->got_by_client), slice(large, LARGE)));
        buf_clear(&f->got_by_server);
        buf_clear(&f->got_by_client);
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
    free(large);
}

TEST(pieces_leave_a_stream_in_order_with_tls_and_without)
{
    fixture_t *f = *state;
    static uint8_t large[30000];
    const slice_t parts[] = {slice_str("one"), slice(large, sizeof large), slice_str("two")};
    const size_t total = 6 + sizeof large;
    int ends[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    meet(f, 100);
    for (int has_tls = 0; has_tls < 2; has_tls++) {
        stream_t stream = {.fd = ends[0], .tls = has_tls ? f->at_server : NULL};
        uint8_t buffer[4096];
        size_t taken = 0;
        ssize_t len = 0;
        buf_clear(&f->got_by_client);
        assert_int_equal(stream_write_parts(&stream, parts, 3, &taken), STREAM_DONE);
        assert_int_equal(taken, total);
        while ((len = read(ends[1], buffer, sizeof buffer)) > 0) {
            if (!has_tls) {
                buf_append(&f->got_by_client, buffer, (size_t)len);
                continue;
            }
            uint8_t text[4096];
            size_t more = 0;
            tls_session_receive(f->at_client, slice(buffer, (size_t)len));
            while ((more = tls_session_read(f->at_client, text, sizeof text)) > 0) {
                buf_append(&f->got_by_client, text, more);
            }
        }
        assert_int_equal(f->got_by_client.len, total);
        assert_memory_equal(f->got_by_client.data, "one", 3);
        assert_memory_equal(f->got_by_client.data + total - 3, "two", 3);
    }
    close(ends[0]);
    close(ends[1]);
}

TEST(close_notify_is_received_after_the_last_data)
{
    fixture_t *f = *state;
    meet(f, 1000);
    tls_session_write(f->at_client, slice_str("last"));
    tls_session_close(f->at_client);
    talk(f, 1000);
    assert_true(slice_equal(buf_slice(&f->got_by_server), slice_str("last")));
    assert_int_equal(tls_session_state(f->at_server), TLS_ENDED);
    assert_null(tls_session_error(f->at_server));
}

TEST(protocols_are_agreed_on)
{
    static const struct {
        unsigned offered, served, agreed;
    } cases[] = {{TLS_HTTP2, TLS_HTTP2 | TLS_HTTP1, TLS_HTTP2},
                 {TLS_HTTP2 | TLS_HTTP1, TLS_HTTP2 | TLS_HTTP1, TLS_HTTP2},
                 {TLS_HTTP2 | TLS_HTTP1, TLS_HTTP2, TLS_HTTP2},
                 {TLS_HTTP1, TLS_HTTP2 | TLS_HTTP1, TLS_HTTP1},
                 {0, TLS_HTTP2 | TLS_HTTP1, 0}};
    fixture_t *f = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        f->client_protocols = cases[i].offered;
        f->server_protocols = cases[i].served;
        meet(f, 1000);
        assert_int_equal(tls_session_state(f->at_server), TLS_OPEN);
        assert_int_equal(tls_session_protocol(f->at_server), cases[i].agreed);
        assert_int_equal(tls_session_protocol(f->at_client), cases[i].agreed);
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
}

TEST(a_protocol_that_is_not_served_is_refused)
{
    fixture_t *f = *state;
    f->server_protocols = TLS_HTTP1;
    meet(f, 1000);
    assert_failed(f->at_server, "tls: client requested unsupported application protocols");
    assert_failed(f->at_client, "remote error: tls: no application protocol");
}

TEST(clients_verify_the_host_name)
{
    static const struct {
        const char *host, *error;
    } cases[] = {
        {"store.example", NULL},
        {"127.0.0.1", NULL},
        {"other.example", "x509: certificate is valid for store.example, not other.example"},
        {"127.0.0.2", "x509: certificate is valid for 127.0.0.1, not 127.0.0.2"},
        {"", "x509: certificate is valid for store.example, not "},
    };
    fixture_t *f = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        f->host = cases[i].host;
        meet(f, 1000);
        if (cases[i].error) {
            char *text = xasprintf("tls: failed to verify certificate: %s", cases[i].error);
            assert_failed(f->at_client, text);
            assert_failed(f->at_server, "remote error: tls: bad certificate");
            free(text);
        } else {
            assert_int_equal(tls_session_state(f->at_client), TLS_OPEN);
        }
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
}

TEST(a_server_of_an_unknown_authority_is_refused)
{
    fixture_t *f = *state;
    f->client_cfg.ca = file(f->other_ca.certificate);
    meet(f, 1000);
    assert_failed(
        f->at_client,
        "tls: failed to verify certificate: x509: certificate signed by unknown authority");
    assert_failed(f->at_server, "remote error: tls: unknown certificate authority");
    assert_string_equal(tls_session_server_name(f->at_server), "store.example");
}

TEST(a_client_that_does_not_verify_takes_any_server)
{
    fixture_t *f = *state;
    f->client_cfg = (tls_cfg_t){0};
    f->host = "other.example";
    meet(f, 1000);
    assert_int_equal(tls_session_state(f->at_client), TLS_OPEN);
}

TEST(a_client_without_certificate_is_refused)
{
    fixture_t *f = *state;
    ask_for_certificate(f);
    meet(f, 1000);
    assert_failed(f->at_server, "tls: client didn't provide a certificate");
    assert_failed(f->at_client, "remote error: tls: certificate required");
}

TEST(a_client_with_a_certificate_is_accepted)
{
    fixture_t *f = *state;
    ask_for_certificate(f);
    present_certificate(f, &f->client);
    meet(f, 1000);
    assert_int_equal(tls_session_state(f->at_server), TLS_OPEN);
}

TEST(a_foreign_client_is_refused_and_its_names_are_known)
{
    fixture_t *f = *state;
    identity_t foreign =
        identity_new("x", &f->other_ca, "DNS:b.example,IP:10.0.0.1,DNS:c.example", 5);
    buf_t names = {0};
    ask_for_certificate(f);
    present_certificate(f, &foreign);
    meet(f, 1000);
    assert_failed(
        f->at_server,
        "tls: failed to verify certificate: x509: certificate signed by unknown authority");
    assert_failed(f->at_client, "remote error: tls: unknown certificate authority");
    tls_session_refused_names(f->at_server, &names);
    char *text = buf_take_text(&names);
    assert_string_equal(text, "\"ip-addresses\":[\"10.0.0.1\"],\"dns-names\":[\"b.example\",\"c."
                              "example\"],\"common-name\":\"x\"");
    free(text);
    identity_deinit(&foreign);
}

TEST(an_expired_client_is_refused)
{
    fixture_t *f = *state;
    identity_t expired = identity_new("x", &f->ca, NULL, -1);
    ask_for_certificate(f);
    present_certificate(f, &expired);
    meet(f, 1000);
    assert_int_equal(tls_session_state(f->at_server), TLS_FAILED);
    assert_non_null(strstr(tls_session_error(f->at_server),
                           "x509: certificate has expired or is not yet valid: it is valid from "));
    assert_failed(f->at_client, "remote error: tls: expired certificate");
    assert_int_equal(tls_session_failure(f->at_server), TLS_FAILURE_PEER_CERTIFICATE);
    assert_int_equal(tls_session_failure(f->at_client), TLS_FAILURE_OWN_CERTIFICATE);
    identity_deinit(&expired);
}

TEST(a_revoked_client_is_refused_by_lists_in_pem_and_der)
{
    fixture_t *f = *state;
    unsigned char der[2000];
    char *list = identity_revoke(&f->ca, &f->client);
    size_t len = certificate_der(list, der, sizeof der);
    ask_for_certificate(f);
    present_certificate(f, &f->client);
    for (int i = 0; i < 2; i++) {
        f->server_cfg.revoked =
            i ? (tls_file_t){.bytes = slice(der, len), .path = "x"} : file(list);
        meet(f, 1000);
        assert_int_equal(tls_session_state(f->at_server), TLS_FAILED);
        assert_non_null(strstr(tls_session_error(f->at_server), "transport: certificate serial "));
        assert_non_null(strstr(tls_session_error(f->at_server), " revoked"));
        assert_failed(f->at_client, "remote error: tls: revoked certificate");
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
    free(list);
}

TEST(names_of_clients_may_be_restricted)
{
    static const struct {
        const char *names;
        bool is_let_in;
    } cases[] = {{"a.clients.example", true}, {"other.example,a.clients.example", true},
                 {"10.9.9.9", true},          {"other.example", false},
                 {"client", false},           {"clients.example", false}};
    fixture_t *f = *state;
    ask_for_certificate(f);
    present_certificate(f, &f->client);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        f->server_cfg.allowed_names = cases[i].names;
        meet(f, 1000);
        if (cases[i].is_let_in) {
            assert_int_equal(tls_session_state(f->at_server), TLS_OPEN);
        } else {
            assert_failed(f->at_server, "client certificate authentication failed");
            assert_failed(f->at_client, "remote error: tls: bad certificate");
        }
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
}

TEST(versions_and_suites_are_limited)
{
    fixture_t *f = *state;
    f->server_cfg.version_min = 13;
    f->client_cfg.version_max = 12;
    meet(f, 1000);
    assert_failed(f->at_server, "tls: client offered only unsupported versions");
    assert_failed(f->at_client, "remote error: tls: protocol version not supported");
    tls_session_destroy(&f->at_server);
    tls_session_destroy(&f->at_client);
    tls_context_unref(&f->contexts[0]);
    tls_context_unref(&f->contexts[1]);
    f->server_cfg.version_min = 12;
    f->server_cfg.cipher_suites =
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"; /* but the key is no RSA key */
    meet(f, 1000);
    assert_failed(f->at_server, "tls: no cipher suite supported by both client and server");
}

TEST(input_that_is_not_tls_is_refused)
{
    static const char *const texts[] = {"GET /health HTTP/1.1\r\n\r\n",
                                        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"};
    fixture_t *f = *state;
    f->contexts[0] = context_of(&f->server_cfg);
    for (size_t i = 0; i < 2; i++) {
        uint8_t buffer[10];
        f->at_server = tls_session_accept(f->contexts[0], TLS_HTTP1);
        tls_session_receive(f->at_server, slice_str(texts[i]));
        assert_int_equal(tls_session_read(f->at_server, buffer, sizeof buffer), 0);
        assert_failed(f->at_server, "tls: first record does not look like a TLS handshake");
        tls_session_destroy(&f->at_server);
    }
}

TEST(a_self_signed_certificate_names_its_hosts)
{
    static const char *const hosts[] = {"a.example", "10.0.0.1", "::1"};
    fixture_t *f = *state;
    buf_t certificate = {0};
    buf_t key = {0};
    tls_self_signed("a.example,10.0.0.1,::1", 3, &certificate, &key);
    f->server_cfg.certificate.bytes = buf_slice(&certificate);
    f->server_cfg.key.bytes = buf_slice(&key);
    f->client_cfg.ca.bytes = buf_slice(&certificate);
    for (size_t i = 0; i < 3; i++) {
        f->host = hosts[i];
        meet(f, 1000);
        assert_int_equal(tls_session_state(f->at_client), TLS_OPEN);
        tls_session_destroy(&f->at_server);
        tls_session_destroy(&f->at_client);
        tls_context_unref(&f->contexts[0]);
        tls_context_unref(&f->contexts[1]);
    }
    f->host = "b.example";
    meet(f, 1000);
    assert_failed(f->at_client, "tls: failed to verify certificate: x509: certificate is valid for "
                                "a.example, not b.example");
    buf_deinit(&certificate);
    buf_deinit(&key);
}

/* Connects a server and a client that have certificates from this CA. */
static void meet_by(fixture_t *f, slice_t certificate, slice_t key)
{
    static const tls_subject_t subjects[] = {{"m1", "10.0.0.1,localhost", 1, 0},
                                             {"alice", "", 1, 0}};
    buf_t pems[4] = {0};
    tls_ca_t *authority = NULL;
    assert_null(tls_ca_new(certificate, key, &authority));
    tls_ca_sign(authority, &subjects[0], &pems[0], &pems[1]);
    tls_ca_sign(authority, &subjects[1], &pems[2], &pems[3]);
    tls_ca_destroy(&authority);
    f->server_cfg.certificate.bytes = buf_slice(&pems[0]);
    f->server_cfg.key.bytes = buf_slice(&pems[1]);
    f->server_cfg.verifies = true;
    f->client_cfg.certificate.bytes = buf_slice(&pems[2]);
    f->client_cfg.key.bytes = buf_slice(&pems[3]);
    f->server_cfg.ca.bytes = f->client_cfg.ca.bytes = certificate;
    f->host = "10.0.0.1";
    meet(f, 1000);
    assert_int_equal(tls_session_state(f->at_client), TLS_OPEN);
    assert_int_equal(tls_session_state(f->at_server), TLS_OPEN);
    for (size_t i = 0; i < 4; i++) {
        buf_deinit(&pems[i]);
    }
}

TEST(an_authority_signs_for_members_and_clients)
{
    buf_t certificate = {0};
    buf_t key = {0};
    tls_ca_generate("ours", 2, &certificate, &key);
    meet_by(*state, buf_slice(&certificate), buf_slice(&key));
    buf_deinit(&certificate);
    buf_deinit(&key);
}

/* The CA may have been created by another tool. */
TEST(the_key_of_an_authority_may_be_of_a_kind_without_digests)
{
    fixture_t *f = *state;
    EVP_PKEY *pair = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    X509 *made = X509_dup(f->ca.x509);
    BIO *certificate = BIO_new(BIO_s_mem());
    BIO *key = BIO_new(BIO_s_mem());
    uint8_t *texts[2];
    assert_int_equal(X509_set_pubkey(made, pair), 1);
    assert_true(X509_sign(made, pair, NULL) > 0);
    assert_int_equal(PEM_write_bio_X509(certificate, made), 1);
    assert_int_equal(PEM_write_bio_PrivateKey(key, pair, NULL, NULL, 0, NULL, NULL), 1);
    size_t certificate_len = (size_t)BIO_get_mem_data(certificate, &texts[0]);
    size_t key_len = (size_t)BIO_get_mem_data(key, &texts[1]);
    meet_by(f, slice(texts[0], certificate_len), slice(texts[1], key_len));
    BIO_free(certificate);
    BIO_free(key);
    X509_free(made);
    EVP_PKEY_free(pair);
}

TEST(an_authority_that_cannot_sign_is_refused)
{
    buf_t pems[4] = {0};
    tls_ca_t *authority = NULL;
    tls_ca_generate("ours", 2, &pems[0], &pems[1]);
    tls_self_signed("a", 1, &pems[2], &pems[3]);
    const struct {
        slice_t certificate, key;
        const char *why;
    } cases[] = {
        {slice_str("nothing"), buf_slice(&pems[1]),
         "tls: failed to find any PEM data in certificate input: the file has no -----BEGIN line"},
        {buf_slice(&pems[0]), slice_str(""),
         "tls: failed to find any PEM data in key input: the file is empty"},
        {buf_slice(&pems[0]), buf_slice(&pems[3]), "the key does not match the certificate"},
        {buf_slice(&pems[2]), buf_slice(&pems[3]), "the certificate is not a CA certificate"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *why = tls_ca_new(cases[i].certificate, cases[i].key, &authority);
        assert_string_equal(why, cases[i].why);
        assert_null(authority);
        free(why);
    }
    for (size_t i = 0; i < 4; i++) {
        buf_deinit(&pems[i]);
    }
}

TEST(unusable_files_are_reported)
{
    fixture_t *f = *state;
    const tls_cfg_t fine = f->server_cfg;
    tls_cfg_t cfgs[7] = {fine, fine, fine, fine, fine, fine, fine};
    cfgs[0].certificate = file("");
    cfgs[1].key = file("nothing");
    cfgs[2].key = file(f->client.key);
    cfgs[3].key = file("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n");
    cfgs[4].verifies = cfgs[5].verifies = cfgs[6].verifies = true;
    cfgs[4].ca = file("nothing");
    cfgs[5].ca = file("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    cfgs[6].ca = file(f->ca.certificate);
    cfgs[6].revoked = file("nothing");
    static const char *const errors[] = {
        "x.pem: tls: failed to find any PEM data in certificate input: the file is empty",
        "x.pem: tls: failed to find any PEM data in key input: the file has no -----BEGIN line",
        "x.pem: tls: private key does not match public key",
        "x.pem: tls: failed to parse private key: the PEM block at line 1 does not contain a "
        "PKCS#1, PKCS#8 or SEC 1 key",
        "x.pem: no CA certificate found: the file has no -----BEGIN line",
        "x.pem: x509: malformed certificate: the PEM block at line 1 does not contain a valid "
        "certificate",
        "x.pem: x509: malformed crl: the file has no -----BEGIN line",
    };
    for (size_t i = 0; i < 7; i++) {
        char *error = NULL;
        tls_context_t *context = tls_context_new(&cfgs[i], &error);
        assert_null(context);
        assert_string_equal(error, errors[i]);
        free(error);
    }
}
