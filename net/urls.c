#include "net/urls.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/url_syntax.h"

static void url_deinit(url_t *self)
{
    free(self->text);
    free(self->scheme);
    free(self->host);
    free(self->port);
    *self = (url_t){0};
}

void urls_deinit(urls_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        url_deinit(&self->items[i]);
    }
    free(self->items);
    *self = (urls_t){0};
}

static const char blanks[] = " \t\n\v\f\r";

static bool has_any(slice_t text, const char *characters)
{
    bool is_some = false;
    for (size_t i = 0; i < text.len && !is_some; i++) {
        is_some = text.data[i] && strchr(characters, text.data[i]);
    }
    return is_some;
}

static bool has_control_or_blank(const char *text)
{
    for (; *text; text++) {
        if ((unsigned char)*text <= ' ' || *text == 0x7f) {
            return true;
        }
    }
    return false;
}

/* "host:port", with brackets around an IPv6 address, as Go's net.SplitHostPort has it. False = it has another form. */
static bool split_host(slice_t text, slice_t *host, slice_t *port)
{
    host_port_t parts = host_port_parse(text);
    *host = parts.host;
    *port = parts.port;
    return parts.has_port && !has_any(*port, "[]") && !has_any(*host, "[]");
}

static char *refuse(const char *rule, slice_t text)
{
    return xasprintf("%s: %.*s", rule, (int)text.len, (const char *)text.data);
}

static bool is_tcp(const url_parts_t *parts)
{
    return url_scheme_is(parts, "http") || url_scheme_is(parts, "https");
}

/* What etcd asks of the URL of a member, in its servers and in its clients. */
static char *check_rules(const url_parts_t *parts, slice_t text)
{
    slice_t host = {0};
    slice_t port = {0};
    if (url_scheme_is(parts, "unix") || url_scheme_is(parts, "unixs")) {
        return NULL;
    }
    if (!is_tcp(parts)) {
        return refuse("URL scheme must be http, https, unix, or unixs", text);
    }
    if (!split_host(parts->host, &host, &port)) {
        return refuse("URL address does not have the form \"host:port\"", text);
    }
    return parts->path.len ? refuse("URL must not contain a path", text) : NULL;
}

char *url_check(const char *text)
{
    slice_t url = slice_trim(slice_str(text), blanks);
    url_parts_t parts = url_split(url);
    char *error = url_syntax_error(url);
    return error ? error : check_rules(&parts, url);
}

/* http and https: //host:port and nothing else. */
static char *take_tcp(url_t *url, const url_parts_t *parts)
{
    slice_t host = {0};
    slice_t port = {0};
    if (parts->query.data || parts->fragment.data) {
        return xasprintf("URL must not contain a query or fragment: %s", url->text);
    }
    (void)split_host(parts->host, &host, &port);
    url->host = xstrndup(host.data, host.len);
    url->port = xstrndup(port.data, port.len);
    bool digits = strspn(url->port, "0123456789") == port.len;
    if (!digits || port.len > 5 || strtoul(url->port, NULL, 10) > 65535) {
        return xasprintf("invalid port \":%s\" in URL: %s", url->port, url->text);
    }
    return NULL;
}

/* unix://relative/path, unix:///absolute/path, unix:/absolute/path */
static char *take_unix(url_t *url, const char *rest)
{
    const char *path = strncmp(rest, "//", 2) == 0 ? rest + 2 : rest;
    if (*path == '\0') {
        return xasprintf("URL has no socket path: %s", url->text);
    }
    url->host = xstrdup(path);
    url->port = xstrdup("");
    return NULL;
}

static char *parse_one(url_t *url)
{
    if (has_control_or_blank(url->text)) {
        return xasprintf("URL must not contain spaces or control characters: %s", url->text);
    }
    slice_t text = slice_str(url->text);
    url_parts_t parts = url_split(text);
    for (size_t i = 0; i < parts.scheme.len; i++) {
        url->text[i] = (char)tolower((unsigned char)url->text[i]);
    }
    if (is_tcp(&parts) && parts.user.data) {
        return xasprintf("URL must not contain user information: %s", url->text);
    }
    char *error = check_rules(&parts, text);
    if (error) {
        return error;
    }
    url->scheme = xstrndup(parts.scheme.data, parts.scheme.len);
    return is_tcp(&parts) ? take_tcp(url, &parts)
                          : take_unix(url, url->text + parts.scheme.len + 1);
}

static int compare_urls(const void *a, const void *b)
{
    return strcmp(((const url_t *)a)->text, ((const url_t *)b)->text);
}

static void sort_and_merge(urls_t *self)
{
    if (self->count == 0) {
        return;
    }
    qsort(self->items, self->count, sizeof *self->items, compare_urls);
    size_t kept = 0;
    for (size_t i = 0; i < self->count; i++) {
        if (kept > 0 && strcmp(self->items[kept - 1].text, self->items[i].text) == 0) {
            url_deinit(&self->items[i]);
        } else {
            self->items[kept++] = self->items[i];
        }
    }
    self->count = kept;
}

/* One more at the end of the list, which is not sorted yet. */
static char *add(urls_t *list, size_t *capacity, const char *text, size_t len)
{
    if (list->count == LIMIT_URLS) {
        return xasprintf("more than %d URLs", LIMIT_URLS);
    }
    list->items = xgrow(list->items, capacity, list->count + 1, sizeof *list->items);
    url_t *url = &list->items[list->count++];
    slice_t trimmed = slice_trim(slice(text, len), blanks);
    *url = (url_t){.text = xstrndup(trimmed.data, trimmed.len)};
    return parse_one(url);
}

/* Takes the fresh list, or what there is of it when there was an error. */
static char *finish(urls_t *self, urls_t *fresh, char *error)
{
    if (error) {
        urls_deinit(fresh);
        return error;
    }
    sort_and_merge(fresh);
    urls_deinit(self);
    *self = *fresh;
    return NULL;
}

char *urls_parse(urls_t *self, const char *text)
{
    urls_t fresh = {0};
    size_t capacity = 0;
    char *error = NULL;
    const char *rest = text;
    for (bool more = true; more && !error;) {
        size_t len = strcspn(rest, ",");
        more = rest[len] == ',';
        error = add(&fresh, &capacity, rest, len);
        rest += len + 1;
    }
    return finish(self, &fresh, error);
}

char *urls_parse_each(urls_t *self, const char *const *texts, size_t count)
{
    urls_t fresh = {0};
    size_t capacity = 0;
    char *error = count ? NULL : xstrdup("no valid URLs given");
    for (size_t i = 0; i < count && !error; i++) {
        error = add(&fresh, &capacity, texts[i], strlen(texts[i]));
    }
    return finish(self, &fresh, error);
}

void urls_copy(urls_t *self, const urls_t *from)
{
    urls_t fresh = {.items = xcalloc(from->count + 1, sizeof *fresh.items), .count = from->count};
    for (size_t i = 0; i < from->count; i++) {
        const url_t *url = &from->items[i];
        fresh.items[i] = (url_t){.text = xstrdup(url->text),
                                 .scheme = xstrdup(url->scheme),
                                 .host = xstrdup(url->host),
                                 .port = xstrdup(url->port)};
    }
    urls_deinit(self);
    *self = fresh;
}

bool urls_equal(const urls_t *a, const urls_t *b)
{
    if (a->count != b->count) {
        return false;
    }
    for (size_t i = 0; i < a->count; i++) {
        if (strcmp(a->items[i].text, b->items[i].text) != 0) {
            return false;
        }
    }
    return true;
}

char *urls_text(const urls_t *self)
{
    buf_t out = {0};
    for (size_t i = 0; i < self->count; i++) {
        if (i > 0) {
            buf_byte(&out, ',');
        }
        buf_text(&out, self->items[i].text);
    }
    return buf_take_text(&out);
}

bool url_is_unix(const url_t *self)
{
    return strcmp(self->scheme, "unix") == 0 || strcmp(self->scheme, "unixs") == 0;
}

bool url_host_is_any(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;
    return *host == '\0' || (inet_pton(AF_INET, host, &v4) == 1 && v4.s_addr == INADDR_ANY) ||
           (inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6));
}

static const char *address_of(const char *host)
{
    return strcmp(host, "localhost") == 0 ? "127.0.0.1" : host;
}

bool url_is_local(const url_t *self)
{
    return url_is_unix(self) || host_is_loopback(self->host);
}

bool urls_are_local(const urls_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (!url_is_local(&self->items[i])) {
            return false;
        }
    }
    return true;
}

bool client_address_is_remote(slice_t address)
{
    return address.len > 0 && !slice_starts_with(address, slice_str("@")) &&
           !slice_starts_with(address, slice_str("127.")) &&
           !slice_starts_with(address, slice_str("[::1]"));
}

bool urls_collide(const url_t *a, const url_t *b)
{
    unsigned long port = strtoul(a->port, NULL, 10);
    if (url_is_unix(a) || url_is_unix(b)) {
        return url_is_unix(a) && url_is_unix(b) && strcmp(a->host, b->host) == 0;
    }
    return port != 0 && port == strtoul(b->port, NULL, 10) &&
           (url_host_is_any(a->host) || url_host_is_any(b->host) ||
            strcmp(address_of(a->host), address_of(b->host)) == 0);
}

bool urls_share_socket(const url_t *a, const url_t *b)
{
    return urls_collide(a, b) &&
           (url_is_unix(a) || strcmp(address_of(a->host), address_of(b->host)) == 0 ||
            (url_host_is_any(a->host) && url_host_is_any(b->host)));
}

bool url_is_encrypted(const url_t *self)
{
    return strcmp(self->scheme, "https") == 0 || strcmp(self->scheme, "unixs") == 0;
}

char *urls_check_bind(const urls_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const url_t *url = &self->items[i];
        struct in6_addr address;
        if (url_is_unix(url) || strcmp(url->host, "localhost") == 0 ||
            inet_pton(AF_INET, url->host, &address) == 1 ||
            inet_pton(AF_INET6, url->host, &address) == 1) {
            continue;
        }
        return xasprintf("expected IP in URL for binding (%s)", url->text);
    }
    return NULL;
}

char *urls_check_host(const urls_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const url_t *url = &self->items[i];
        if (!url_is_unix(url) && url->host[0] == '\0') {
            return xasprintf("unexpected empty host (%s)", url->text);
        }
    }
    return NULL;
}
