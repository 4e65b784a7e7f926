#include "cli/pki_files.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>
#include <zmq.h>

#include "base/file_shell.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "cli/atomic_file.h"
#include "messages/limits.h"
#include "net/tls/tls_issue.h"

char *pki_read(const char *path, size_t bytes_max, buf_t *content)
{
    const char *problem = file_problem(file_read(path, bytes_max, 0, content));
    return problem ? xasprintf("%s: %s", path, problem) : NULL;
}

char *pki_write(const char *dir, const char *name, mode_t mode, slice_t content)
{
    char *path = xasprintf("%s/%s", dir, name);
    atomic_file_t target = {0};
    char *error = atomic_file_init(&target, path);
    target.mode = mode;
    error = error ? error : atomic_file_write(&target, content);
    error = error ? error : atomic_file_commit(&target);
    atomic_file_deinit(&target);
    free(path);
    return error;
}

bool pki_exists(const char *dir, const char *name)
{
    char *path = xasprintf("%s/%s", dir, name);
    bool is_there = access(path, F_OK) == 0 || (errno != ENOENT && errno != ENOTDIR);
    free(path);
    return is_there;
}

char *pki_make_dir(const char *path)
{
    return mkdir(path, S_IRWXU) != 0 && errno != EEXIST ? xasprintf("%s: %s", path, strerror(errno))
                                                        : NULL;
}

char *pki_curve_keypair(char **public_p, char **secret_p)
{
    enum { Z85_KEY_BYTES = 41 };
    *public_p = xcalloc(1, Z85_KEY_BYTES);
    *secret_p = xcalloc(1, Z85_KEY_BYTES);
    return zmq_has("curve") && zmq_curve_keypair(*public_p, *secret_p) == 0
               ? NULL
               : xstrdup("cannot generate a key pair: libzmq was built without CURVE support");
}

char *pki_generate_curve(curve_certificate_t *pair)
{
    char *public = NULL;
    char *secret = NULL;
    char *error = pki_curve_keypair(&public, &secret);
    pair->has_secret = !error && curve_key_decode(slice_str(public), pair->public_key) &&
                       curve_key_decode(slice_str(secret), pair->secret_key);
    explicit_bzero(secret, strlen(secret));
    free(secret);
    free(public);
    return error;
}

char *pki_write_curve(const char *dir, const char *name, mode_t mode,
                      const curve_certificate_t *pair)
{
    buf_t text = {0};
    buf_reserve(&text, LIMIT_CURVE_FILE_BYTES); /* reallocation would leave copies of the key */
    curve_certificate_print(pair, mode != PKI_MODE_PUBLIC, &text);
    char *error = pki_write(dir, name, mode, buf_slice(&text));
    buf_wipe(&text);
    return error;
}

char *pki_check_client_name(const char *name)
{
    slice_t text = slice_str(name);
    bool is_valid = text.len > 0 && *name != '.' && !strchr(name, '/') && utf8_is_valid(text) &&
                    strlen(name) <= TLS_COMMON_NAME_MAX;
    for (size_t i = 0; i < text.len; i++) {
        is_valid = is_valid && (uint8_t)name[i] >= ' ' && name[i] != 0x7f;
    }
    return is_valid ? NULL
                    : xasprintf("\"%s\" is not a valid client name: it must have at most %d bytes, "
                                "contain no \"/\", and not start with a dot",
                                name, TLS_COMMON_NAME_MAX);
}
