#include "client/native/connection/client_credentials_shell.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "base/file_shell.h"
#include "base/text/redact.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/credentials_file_shell.h"

char *client_credentials_read_file(const char *path, bool is_secret, curve_certificate_t *out,
                                   unsigned *mode)
{
    buf_t content = {0};
    file_result_t result =
        file_read(path, LIMIT_CURVE_FILE_BYTES, FILE_ONLY_REGULAR | FILE_MAY_BE_CUT, &content);
    *mode = result.mode & ALLPERMS;
    *out = (curve_certificate_t){0};
    char *error = result.failure ? xstrdup(file_problem(result))
                                 : curve_certificate_parse(buf_slice(&content), out);
    if (!error && out->has_secret != is_secret) {
        error = xstrdup(is_secret
                            ? "the file contains no secret key"
                            : "the file contains a secret key, but only a public key is expected");
    }
    buf_wipe(&content);
    return error;
}

/* `secret` is NULL for a file that has only a public key. */
static char *read_keys(const char *directory, const char *name, char *public, char *secret)
{
    curve_certificate_t certificate;
    unsigned mode = 0;
    char *path = xasprintf("%s/%s", directory, name);
    char *why = client_credentials_read_file(path, secret != NULL, &certificate, &mode);
    char *error = why ? xasprintf("%s: %s (expected a client's directory from `quoralutl "
                                  "certificates` 0.7.0 or later)",
                                  path, why)
                      : NULL;
    curve_key_encode(certificate.public_key, public);
    if (secret) {
        curve_key_encode(certificate.secret_key, secret);
    }
    curve_certificate_deinit(&certificate);
    free(why);
    free(path);
    return error;
}

char *client_credentials_read(const char *directory, client_credentials_t *out)
{
    char *error = read_keys(directory, CREDENTIALS_SERVER_FILE, out->server, NULL);
    return error ? error : read_keys(directory, CREDENTIALS_SECRET_FILE, out->public, out->secret);
}

char *client_credentials_load(const char *path, credentials_file_t *out)
{
    struct stat info;
    *out = (credentials_file_t){0};
    bool exists = stat(path, &info) == 0;
    if (!exists && redact_is_content(path)) {
        return xstrdup("expected the path of a credentials file, but got its content or a key");
    }
    char *error = exists && S_ISDIR(info.st_mode) ? NULL : credentials_file_read(path, out);
    return error && !exists ? redact_in(error, path, NULL) : error;
}

char *client_credentials_keys(const char *path, const credentials_file_t *file,
                              client_credentials_t *out)
{
    if (!file->user) {
        return client_credentials_read(path, out);
    }
    memcpy(out->server, file->curve_server_key, sizeof out->server);
    memcpy(out->public, file->curve_public_key, sizeof out->public);
    memcpy(out->secret, file->curve_secret_key, sizeof out->secret);
    return NULL;
}
