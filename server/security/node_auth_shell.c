#include "server/security/node_auth_shell.h"

#include <stdlib.h>

#include "base/text/redact.h"
#include "base/xalloc.h"
#include "server/options/options_shell.h"

/* Reads a key file. If `path` is NULL, content->data stays NULL. */
static char *read_key(const char *path, buf_t *content)
{
    if (!path) {
        return NULL;
    }
    char *why = options_read_file(path, content);
    char *error = why ? redact_in(xasprintf("--auth-token: %s: %s", path, why), path, NULL) : NULL;
    free(why);
    buf_reserve(content, 1); /* an empty file must differ from no file */
    return error;
}

char *node_auth_key(const options_t *options, jwt_key_t **out)
{
    const auth_options_t *auth = &options->auth;
    buf_t secret = {0}, public = {0};
    char *why = NULL;
    *out = NULL;
    if (!auth->sign_method) {
        return NULL;
    }
    char *error = read_key(auth->secret_key, &secret);
    error = error ? error : read_key(auth->public_key, &public);
    if (!error &&
        jwt_key_new(out, auth->sign_method, buf_slice(&secret), buf_slice(&public), &why)) {
        error = xasprintf("--auth-token: auth: invalid auth options: %s", why);
    }
    free(why);
    buf_wipe(&secret);
    buf_deinit(&public);
    return error;
}
