/* credentials export: converts a credentials file to a client's directory, as `quoralutl certificates` writes it. */
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/credentials.h"
#include "cli/pki_files.h"
#include "client/native/client_credentials_shell.h"
#include "net/credentials_file_shell.h"

/* The file's mode protects the key, as it does client.key. Some key stores reject an empty password, and AES. */
#define P12_PASSWORD "quoral"
enum { P12_CIPHER = NID_pbe_WithSHA1And3_Key_TripleDES_CBC };

/* Returns false if the certificate or the key is damaged, or if they do not match. */
static bool make_p12(const credentials_file_t *file, buf_t *out)
{
    char no_passphrase[] = ""; /* OpenSSL would otherwise prompt for one */
    BIO *certificate_pem = BIO_new_mem_buf(file->certificate, -1);
    BIO *key_pem = BIO_new_mem_buf(file->key, -1);
    X509 *certificate = PEM_read_bio_X509(certificate_pem, NULL, NULL, no_passphrase);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(key_pem, NULL, NULL, no_passphrase);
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
    X509_free(certificate);
    BIO_free(key_pem);
    BIO_free(certificate_pem);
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

/* Replacing ca.crt in the directory of a CA or a member would break that cluster. */
static char *refuse_if_present(const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    bool exists = access(path, F_OK) == 0;
    free(path);
    return exists ? xasprintf("%s contains %s: choose a directory for this client alone", dir, name)
                  : NULL;
}

static char *write_all(const char *dir, const credentials_file_t *file, slice_t p12)
{
    char *error = refuse_if_present(dir, "ca.key");
    error = error ? error : refuse_if_present(dir, "member.key");
    error = error ? error : pki_make_dir(dir);
    error = error ? error : pki_write(dir, "ca.crt", PKI_MODE_PUBLIC, slice_str(file->ca));
    error = error ? error : pki_write(dir, "client.key", PKI_MODE_OWNER, slice_str(file->key));
    error =
        error ? error : pki_write(dir, "client.crt", PKI_MODE_PUBLIC, slice_str(file->certificate));
    error = error ? error : pki_write(dir, "client.p12", PKI_MODE_OWNER, p12);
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
    pki_wipe(&p12);
    credentials_file_deinit(&file);
    return credentials_report(cli, EXIT_ERROR, error);
}

const command_t credentials_export = {
    .name = "export",
    .arguments = "<file> <directory>",
    .summary = "Converts a credentials file for etcd clients, curl, browsers and ZeroMQ sockets",
    .text =
        "Writes the certificates and keys of a credentials file to a directory, in the formats\n"
        "that other programs read. It replaces an earlier export, and needs no cluster.\n\n"
        "  credentials export app.creds app",
    .run = run,
};
