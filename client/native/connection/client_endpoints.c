#include "client/native/connection/client_endpoints.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/digit.h"
#include "base/text/host_port.h"
#include "base/text/redact.h"
#include "base/xalloc.h"
#include "messages/endpoint_list.h"

enum { ENDPOINT_BYTES_MAX = 256 };

/* < 0: it has no host and port. */
static long port_of(const char *address)
{
    host_port_t parts;
    bool has_port = host_port_split(slice_str(address), &parts) &&
                    (parts.host.len > 0 || parts.has_brackets) && parts.port.len >= 1 &&
                    parts.port.len <= 5;
    return has_port ? digits_value(parts.port.data, parts.port.len, 10) : -1;
}

/* In any case: RFC 3986, section 3.1. */
static bool is_scheme(const char *text, size_t len, const char *scheme)
{
    return len == strlen(scheme) && strncasecmp(text, scheme, len) == 0;
}

/* NULL, or why not. */
static char *parse_one(slice_t text, char **endpoint_p)
{
    char *item = xstrndup(text.data, text.len);
    char *scheme_end = strstr(item, "://");
    const char *rest = scheme_end ? scheme_end + 3 : item;
    size_t scheme = (size_t)(rest - item);
    long port = port_of(rest);
    char *error = NULL;
    if (is_scheme(item, scheme, "ipc://") && rest[0]) {
        *endpoint_p = xasprintf("ipc://%s", rest);
    } else if (scheme_end && !is_scheme(item, scheme, "tcp://") &&
               !is_scheme(item, scheme, "http://")) {
        error = xasprintf("endpoint \"%s\": the scheme must be tcp, ipc or http", item);
    } else if (strpbrk(rest, " \t\r\v\f")) {
        error = xasprintf(
            "endpoint \"%s\": an address cannot contain spaces; separate endpoints with commas",
            item);
    } else if (port < 0) {
        error = xasprintf("endpoint \"%s\": expected HOST:PORT", item);
    } else if (port < 1 || port > UINT16_MAX) {
        /* ZeroMQ would take its last 16 bits. */
        error = xasprintf("endpoint \"%s\": the port is not between 1 and 65535", item);
    } else {
        *endpoint_p = xasprintf("tcp://%s", rest);
    }
    free(item);
    return error;
}

char *client_endpoints_parse(const char *list, char ***endpoints_p, size_t *count)
{
    *endpoints_p = xcalloc(CLIENT_ENDPOINTS_MAX, sizeof **endpoints_p);
    *count = 0;
    const char *problem = list ? redact_check_addresses(list) : NULL;
    if (problem) {
        return redact_in(xasprintf("endpoints \"%s\": %s", list, problem), list, NULL);
    }
    slice_t text;
    while (list && endpoint_list_next(&list, &text)) {
        if (text.len >= ENDPOINT_BYTES_MAX || *count == CLIENT_ENDPOINTS_MAX) {
            return xstrdup("endpoints: at most 64 are allowed, each of at most 255 bytes");
        }
        char *error = parse_one(text, &(*endpoints_p)[*count]);
        if (error) {
            return error;
        }
        ++*count;
    }
    return *count > 0 ? NULL : xstrdup("no endpoints were given");
}
