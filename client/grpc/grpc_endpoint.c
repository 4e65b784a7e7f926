#include "client/grpc/grpc_endpoint.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"

/* Schemes are written in any case (RFC 3986, section 3.1). */
static const char *after_prefix(const char *text, const char *prefix)
{
    size_t size = strlen(prefix);
    return strncasecmp(text, prefix, size) == 0 ? text + size : NULL;
}

static int parse_unix(const char *path, grpc_endpoint_t *self)
{
    if (path[0] == 0) {
        return GRPC_ENDPOINT_NO_PATH;
    }
    const char *slash = strrchr(path, '/');
    self->unix_socket = true;
    self->path = xstrdup(path);
    self->authority = xstrdup(slash != NULL && slash[1] != 0 ? slash + 1 : "localhost");
    /* clientv3 takes localhost:2379 in a path for a host and its port. */
    const char *file = slash != NULL ? slash + 1 : path;
    const char *colon = strrchr(file, ':');
    self->tls_name = colon != NULL ? xstrndup(file, (size_t)(colon - file)) : xstrdup(file);
    return 0;
}

/* A number, or the name of a service. */
static bool is_port(const char *text)
{
    size_t digits = strspn(text, "0123456789");
    long number = digits > 0 && digits <= 5 ? strtol(text, NULL, 10) : 0;
    return digits == 0 || (text[digits] == 0 && number > 0 && number <= 65535);
}

static int parse_host_port(const char *text, grpc_endpoint_t *self)
{
    size_t size = strcspn(text, "/?#");
    if (strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:[]%") <
        size) {
        return GRPC_ENDPOINT_CHARACTER;
    }
    char *authority = xstrndup(text, size);
    host_port_t parts = host_port_parse(slice_str(authority));
    const char *port = (const char *)parts.port.data;
    bool bare_ipv6 = !parts.has_port && authority[0] != '[' && strchr(authority, ':');
    bool only_digits = size > 0 && strspn(authority, "0123456789") == size;
    int outcome = bare_ipv6             ? GRPC_ENDPOINT_NO_BRACKETS
                  : only_digits         ? GRPC_ENDPOINT_NO_HOST
                  : parts.port.len == 0 ? GRPC_ENDPOINT_NO_PORT
                  : !is_port(port)      ? GRPC_ENDPOINT_BAD_PORT
                                        : 0;
    if (outcome != 0) {
        free(authority);
        return outcome;
    }
    /* An empty host is this machine, as for Go's dialler. */
    self->host =
        parts.host.len == 0 ? xstrdup("localhost") : xstrndup(parts.host.data, parts.host.len);
    self->port = xstrdup(port);
    self->tls_name = xstrdup(self->host);
    self->authority = authority;
    return 0;
}

static bool is_named(const char *text)
{
    return text[strcspn(text, "=:/?#")] == '=';
}

static const struct {
    const char *prefix;
    grpc_security_t security;
    bool is_unix;
} schemes[] = {
    {"http://", GRPC_SECURITY_NONE, false},       {"https://", GRPC_SECURITY_TLS, false},
    {"unix://", GRPC_SECURITY_BY_SETTINGS, true}, {"unix:", GRPC_SECURITY_BY_SETTINGS, true},
    {"unixs://", GRPC_SECURITY_TLS, true},        {"unixs:", GRPC_SECURITY_TLS, true},
};

static int parse(const char *text, grpc_endpoint_t *self)
{
    if (is_named(text)) {
        return GRPC_ENDPOINT_NAMED;
    }
    if (after_prefix(text, "tcp://") != NULL || after_prefix(text, "ipc://") != NULL) {
        return GRPC_ENDPOINT_NATIVE;
    }
    for (size_t i = 0; i < sizeof schemes / sizeof schemes[0]; i++) {
        const char *rest = after_prefix(text, schemes[i].prefix);
        if (rest != NULL) {
            self->security = schemes[i].security;
            return schemes[i].is_unix ? parse_unix(rest, self) : parse_host_port(rest, self);
        }
    }
    return strstr(text, ":/") != NULL ? GRPC_ENDPOINT_SCHEME : parse_host_port(text, self);
}

int grpc_endpoint_parse(const char *text, grpc_endpoint_t *self)
{
    *self = (grpc_endpoint_t){0};
    int outcome = parse(text, self);
    self->text = outcome == 0 ? xstrdup(text) : NULL;
    return outcome;
}

#define EXPECTED "; an endpoint is a member's client URL, as in http://127.0.0.1:2379"

const char *grpc_endpoint_reason(int outcome)
{
    switch (outcome) {
    case GRPC_ENDPOINT_NATIVE: return "it is a ZeroMQ address" EXPECTED;
    case GRPC_ENDPOINT_SCHEME: return "the scheme must be http://, https://, unix: or unixs:";
    case GRPC_ENDPOINT_NAMED:
        return "it starts with NAME=, which is the format of --initial-cluster" EXPECTED;
    case GRPC_ENDPOINT_CHARACTER:
        return "it contains an invalid character; separate endpoints with commas";
    case GRPC_ENDPOINT_NO_HOST: return "the host is missing; use the form 127.0.0.1:2379";
    case GRPC_ENDPOINT_NO_PORT: return "the port is missing; use the form 127.0.0.1:2379";
    case GRPC_ENDPOINT_BAD_PORT: return "the port is not between 1 and 65535";
    case GRPC_ENDPOINT_NO_BRACKETS:
        return "it has several colons; put an IPv6 address in brackets, as in [::1]:2379";
    default: return "the socket path is missing";
    }
}

void grpc_endpoint_deinit(grpc_endpoint_t *self)
{
    free(self->text);
    free(self->path);
    free(self->host);
    free(self->port);
    free(self->authority);
    free(self->tls_name);
    *self = (grpc_endpoint_t){0};
}
