#include "cli/utl/pki_files.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <zmq.h>

#include "base/xalloc.h"
#include "cli/atomic_file.h"

char *pki_read(const char *path, size_t bytes_max, buf_t *content)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    size_t got = fread(buf_reserve(content, bytes_max), 1, bytes_max, file);
    char *error = ferror(file)       ? xasprintf("%s: %s", path, strerror(errno))
                  : got == bytes_max ? xasprintf("%s: the file is too large", path)
                                     : NULL;
    buf_advance(content, got);
    fclose(file);
    return error;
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

char *pki_make_dir(const char *path)
{
    return mkdir(path, S_IRWXU) != 0 && errno != EEXIST ? xasprintf("%s: %s", path, strerror(errno))
                                                        : NULL;
}

void pki_wipe(buf_t *secret)
{
    if (secret->len > 0) { /* otherwise `data` may be NULL */
        explicit_bzero(secret->data, secret->len);
    }
    buf_deinit(secret);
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
