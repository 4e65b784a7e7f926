/* Refuses to serve the network without authentication if the operator has not asked for that, or has asked for the
 * opposite. */
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

char *options_prepare_exposure(char *const *environment, options_t *self)
{
    const char *value = options_variable(environment, ALLOW_OPEN_MEMBER);
    self->allows_open = strcmp(value, "true") == 0;
    bool is_valid = self->allows_open || !*value || strcmp(value, "false") == 0;
    return is_valid ? NULL : xstrdup(ALLOW_OPEN_MEMBER " must be true or false");
}

static char *check_image_default(char *const *environment, const options_t *self)
{
    /* docker/entrypoint sets this variable if only its own default makes the member listen on all addresses. */
    if (self->allows_open || !*options_variable(environment, "OPEN_BY_DEFAULT")) {
        return NULL;
    }
    return xstrdup(
        "without a secret, anyone who can reach this container could read and change all "
        "data. Either set QUORAL_SECRET and use the entry point quoral-secure-entrypoint, which "
        "generates that file, or ask for an "
        "open member with " ALLOW_OPEN_MEMBER "=true. docs/reference/image.md has both commands");
}

static bool has_tls(const urls_t *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (url_is_encrypted(&urls->items[i])) {
            return true;
        }
    }
    return false;
}

/* An http:// URL beside an https:// one is a deliberate exception, as in etcd, and so is one on loopback. */
static char *check_cert_auth(const flag_set_t *flags, const options_t *self)
{
    const urls_t *grpc = &self->listen_client;
    const urls_t *http = &self->listen_client_http;
    bool uses_tls = has_tls(grpc) || has_tls(http);
    if ((uses_tls && self->client_tls.verifies) || (urls_are_local(grpc) && urls_are_local(http))) {
        return NULL;
    }
    if (flags->values[FLAG_CLIENT_CERT_AUTH].yes) {
        return xasprintf(
            "--client-cert-auth needs https:// in --%s: with http://, anyone on the "
            "network would be served without a certificate. Change the scheme, or "
            "remove the setting",
            flag_info(urls_are_local(grpc) ? FLAG_LISTEN_CLIENT_HTTP : FLAG_LISTEN_CLIENT)->name);
    }
    if (self->file_hides_cert_auth) {
        return xstrdup("the flag or variable client-cert-auth is ignored beside this file, so "
                       "anyone on the network would be served without a certificate. Set it in the "
                       "file's client-transport-security, or remove it");
    }
    return NULL;
}

char *options_check_exposure(const flag_set_t *flags, char *const *environment,
                             const options_t *self)
{
    if (self->action != OPTIONS_RUN) {
        return NULL; /* restore, reset and recover accept no clients */
    }
    char *error = check_image_default(environment, self);
    return error ? error : check_cert_auth(flags, self);
}
