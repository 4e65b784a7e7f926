/* credentials export: converts a credentials file to a client's directory, as `quoralutl certificates` writes it. */
#include <errno.h>
#include <openssl/pkcs12.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/auth/credentials.h"
#include "cli/pki_files.h"
#include "client/native/connection/client_credentials_shell.h"
#include "net/credentials_file_shell.h"
#include "net/pem/pem.h"

/* The file's mode protects the key, as it does client.key. Some key stores reject an empty password, and AES. */
#define P12_PASSWORD "quoral"
enum { P12_CIPHER = NID_pbe_WithSHA1And3_Key_TripleDES_CBC };

/* Returns false if the certificate or the key is damaged, or if they do not match. */
static bool make_p12(const credentials_file_t *file, buf_t *out)
{
    STACK_OF(X509) *chain = NULL;
    EVP_PKEY *key = NULL;
    free(pem_read_chain(slice_str(file->certificate), &chain, NULL));
    free(pem_read_private_key(slice_str(file->key), &key));
    X509 *certificate = sk_X509_value(chain, 0);
    PKCS12 *p12 = certificate && key ? PKCS12_create(P12_PASSWORD, file->user, key, certificate,
                                                     NULL, P12_CIPHER, P12_CIPHER, 0, -1, 0)
                                     : NULL;
    uint8_t *der = NULL;
    int len = p12 && PKCS12_set_mac(p12, P12_PASSWORD, -1, NULL, 0, PKCS12_DEFAULT_ITER, EVP_sha1())
                  ? i2d_PKCS12(p12, &der)
                  : 0;
    if (len > 0) {
        buf_append(out, der, (size_t)len);
        OPENSSL_clear_free(der, (size_t)len);
    }
    PKCS12_free(p12);
    EVP_PKEY_free(key);
    pem_certificates_destroy(&chain);
    return len > 0;
}

/* `secret` is NULL for a file that has only a public key. */
static char *write_curve(const char *dir, const char *name, const char *public, const char *secret)
{
    curve_certificate_t pair = {.name = xstrdup(""), .peer_urls = xstrdup("")};
    (void)curve_key_decode(slice_str(public), pair.public_key);
    pair.has_secret = secret && curve_key_decode(slice_str(secret), pair.secret_key);
    char *error = pki_write_curve(dir, name, secret ? PKI_MODE_OWNER : PKI_MODE_PUBLIC, &pair);
    curve_certificate_deinit(&pair);
    return error;
}

/* Only an earlier export may be replaced. Any other key may be the only copy, and a cluster may depend on ca.crt. */
static char *check_directory(const char *dir)
{
    static const char *const names[] = {"ca.key",
                                        "member.key",
                                        "ca.crt",
                                        "client.crt",
                                        "client.key",
                                        CREDENTIALS_SERVER_FILE,
                                        CREDENTIALS_SECRET_FILE};
    enum { NEVER_EXPORTED = 2 };
    size_t count = pki_exists(dir, "client.p12") ? NEVER_EXPORTED : sizeof names / sizeof *names;
    for (size_t i = 0; i < count; i++) {
        if (pki_exists(dir, names[i])) {
            return xasprintf("%s contains %s: choose a directory for this client alone", dir,
                             names[i]);
        }
    }
    return NULL;
}

static char *write_all(const char *dir, const credentials_file_t *file, slice_t p12)
{
    char *error = pki_make_dir(dir);
    if (!error && access(dir, X_OK) != 0) {
        return xasprintf("%s: %s", dir, strerror(errno));
    }
    error = error ? error : check_directory(dir);
    /* This file comes first, so that an interrupted export can be repeated. */
    error = error ? error : pki_write(dir, "client.p12", PKI_MODE_OWNER, p12);
    error = error ? error : pki_write(dir, "ca.crt", PKI_MODE_PUBLIC, slice_str(file->ca));
    error = error ? error : pki_write(dir, "client.key", PKI_MODE_OWNER, slice_str(file->key));
    error =
        error ? error : pki_write(dir, "client.crt", PKI_MODE_PUBLIC, slice_str(file->certificate));
    error = error ? error : write_curve(dir, CREDENTIALS_SERVER_FILE, file->curve_server_key, NULL);
    return error ? error
                 : write_curve(dir, CREDENTIALS_SECRET_FILE, file->curve_public_key,
                               file->curve_secret_key);
}

static int run(cli_t *cli, const strings_t *args)
{
    if (args->n != 2 || !args->items[1][0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "credentials export takes a credentials file and a directory");
    }
    if (strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(cli, EXIT_BAD_FEATURE, "credentials export supports only -w simple");
    }
    const char *path = args->items[0];
    const char *dir = args->items[1];
    credentials_file_t file;
    buf_t p12 = {0};
    char *error = credentials_file_read(path, &file);
    if (!error && file.cluster.ca_key) {
        error = xasprintf(
            "%s is the cluster secret, whose credential cannot be revoked: export a file from "
            "`credentials create` instead",
            path);
    } else if (!error && !make_p12(&file, &p12)) {
        error = xasprintf("%s: its certificate or key is damaged", path);
    }
    error = error ? error : write_all(dir, &file, buf_slice(&p12));
    if (!error) {
        (void)fprintf(cli->out,
                      "%s: ca.crt, client.crt, client.key (etcd clients, curl, Prometheus)\n"
                      "%s: client.p12 (browsers; the password is \"" P12_PASSWORD "\")\n"
                      "%s: " CREDENTIALS_SERVER_FILE ", " CREDENTIALS_SECRET_FILE
                      " (ZeroMQ sockets)\n",
                      dir, dir, dir);
    }
    buf_wipe(&p12);
    credentials_file_deinit(&file);
    return cli_report(cli, EXIT_ERROR, error);
}

const command_t credentials_export = {
    .name = "export",
    .arguments = "<file> <directory>",
    .summary = "Converts a credentials file for etcd clients, curl, browsers and ZeroMQ sockets",
    .text =
        "Writes the certificates and keys of a credentials file to a directory, in the formats\n"
        "that other programs read. It replaces only an earlier export, and needs no cluster.\n\n"
        "  credentials export app.creds app",
    .run = run,
};
