/* Checks the flags of the DNS server. Its addresses are host:port, without a URL scheme. */
#include <stdlib.h>
#include <string.h>

#include "actors/gateway/discovery/dns.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"
#include "base/time/time_units.h"

enum { TTL_MAX_S = 86400 };

/* Prefixes each address with http://, so that the URL parser accepts it. The caller frees the result. */
static char *with_schemes(const char *text)
{
    buf_t out = {0};
    for (const char *rest = text; *rest;) {
        size_t len = strcspn(rest, ",");
        slice_t one = slice_trim(slice(rest, len), " ");
        buf_text(&out, "http://");
        buf_append(&out, one.data, one.len);
        rest += len;
        if (*rest == ',') {
            buf_byte(&out, ',');
            rest++;
        }
    }
    return buf_take_text(&out);
}

static char *check_addresses(const char *text, urls_t *out)
{
    char *mapped = with_schemes(text);
    char *reason = urls_parse(out, mapped);
    free(mapped);
    if (reason) {
        free(reason);
        return xasprintf("--listen-dns: %s is not a list of host:port", text);
    }
    for (size_t i = 0; i < out->count; i++) {
        url_t *url = &out->items[i];
        free(url->text);
        url->text = host_port_join(NULL, url->host, url->port);
    }
    reason = urls_check_bind(out);
    for (size_t i = 0; i < out->count && !reason; i++) {
        if (strtoul(out->items[i].port, NULL, 10) == 0) {
            reason = xasprintf("%s has no port", out->items[i].text);
        }
    }
    char *error = reason ? xasprintf("--listen-dns: %s", reason) : NULL;
    free(reason);
    return error;
}

char *options_check_dns(const flag_set_t *flags, options_t *self)
{
    const flag_value_t *values = flags->values;
    const char *addresses = values[FLAG_LISTEN_DNS].text;
    int64_t ttl = values[FLAG_DNS_TTL].integer;
    if (*addresses == '\0' && (values[FLAG_DNS_ZONE].is_set || values[FLAG_DNS_TTL].is_set ||
                               values[FLAG_DNS_OPEN].is_set)) {
        return xstrdup("--dns-zone, --dns-ttl and --dns-without-login need --listen-dns");
    }
    if (!dns_zone_is_valid(values[FLAG_DNS_ZONE].text)) {
        return xstrdup("--dns-zone must be a domain such as quoral or quoral.example.com");
    }
    if (ttl < 0 || ttl % NS_PER_S != 0 || ttl / NS_PER_S > TTL_MAX_S) {
        return xstrdup("--dns-ttl must be in whole seconds, at most 24h");
    }
    self->dns_zone = xstrdup(values[FLAG_DNS_ZONE].text);
    self->dns_ttl_s = (uint32_t)(ttl / NS_PER_S);
    self->dns_without_login = values[FLAG_DNS_OPEN].yes;
    return *addresses ? check_addresses(addresses, &self->listen_dns) : NULL;
}
