#include "server/options/founders.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/go_quote.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "net/hosts.h"
#include "net/url_match.h"

_Static_assert(LIMIT_MEMBERS <= LIMIT_URLS, "the founders fit into one list of URLs");

/* The texts point into a copy of the list, or are constants. */
typedef struct {
    const char *name, *scheme, *host;
    unsigned long port;
} founder_entry_t;

static bool is_address(const char *host)
{
    struct in6_addr address;
    return host_parse_address(host, &address);
}

/* ---- one entry ---- */

static char *trim(char *text)
{
    static const char blanks[] = " \t\r\n";
    text += strspn(text, blanks);
    for (size_t len = strlen(text); len > 0 && strchr(blanks, text[len - 1]); len--) {
        text[len - 1] = '\0';
    }
    return text;
}

/* This function and the next overwrite separators in `text`, and return NULL or what is wrong with the entry. */
static const char *parse_address(char *text, founder_entry_t *entry)
{
    host_port_t parts = host_port_parse(slice_str(text));
    if (*text == '[' && !parts.has_brackets) {
        return "expected [IPV6] or [IPV6]:PORT";
    }
    text += parts.has_brackets;
    text[parts.host.len] = '\0';
    entry->host = text;
    if (parts.has_brackets && (!strchr(entry->host, ':') || !is_address(entry->host))) {
        return "the brackets must contain an IPv6 address";
    }
    bool is_numeric = entry->host[strspn(entry->host, "0123456789.")] == '\0';
    if (!is_address(entry->host) && (is_numeric || !hosts_is_name(entry->host))) {
        return "the host must be a DNS name or an IP address";
    }
    if (url_host_is_any(entry->host)) {
        return "other members cannot connect to a wildcard address";
    }
    entry->port = parts.has_port ? parts.port_number : entry->port;
    return parts.has_port && entry->port == 0 ? "the port must be from 1 to 65535" : NULL;
}

static const char *parse_entry(char *text, founder_entry_t *entry)
{
    char *equals = strchr(text, '=');
    if (equals) {
        *equals = '\0';
        entry->name = trim(text);
        text = trim(equals + 1);
        if (!*entry->name || strlen(entry->name) > LIMIT_NAME_BYTES) {
            return "the name before = is empty or too long";
        }
    }
    char *separator = strstr(text, "://");
    if (separator) {
        *separator = '\0';
        bool has_tls = strcasecmp(text, "https") == 0;
        if (!has_tls && strcasecmp(text, "http") != 0) {
            return "the scheme must be http or https";
        }
        entry->scheme = has_tls ? "https" : "http";
        text = separator + strlen("://");
    }
    return strchr(text, '/') ? "a peer URL has no path" : parse_address(text, entry);
}

/* ---- the list ---- */

static bool is_same_host(const char *a, const char *b)
{
    struct in6_addr first;
    struct in6_addr second;
    return host_parse_address(a, &first) && host_parse_address(b, &second)
               ? IN6_ARE_ADDR_EQUAL(&first, &second)
               : strcasecmp(a, b) == 0;
}

static const char *find_duplicate(const founder_entry_t *earlier, size_t count,
                                  const founder_entry_t *entry)
{
    for (size_t i = 0; i < count; i++) {
        if (*entry->name && strcmp(earlier[i].name, entry->name) == 0) {
            return "the name is listed twice; each founder has exactly one entry";
        }
        if (earlier[i].port == entry->port && is_same_host(earlier[i].host, entry->host)) {
            return "the address is listed twice";
        }
    }
    return NULL;
}

static void store(const founder_entry_t *entries, size_t count, urls_t *urls, char ***names_p)
{
    char *texts[LIMIT_MEMBERS];
    for (size_t i = 0; i < count; i++) {
        char *port = xasprintf("%lu", entries[i].port);
        texts[i] = host_port_join(entries[i].scheme, entries[i].host, port);
        free(port);
    }
    char *error = urls_parse_each(urls, (const char *const *)texts, count);
    assert(!error && urls->count == count);
    *names_p = xcalloc(count, sizeof **names_p);
    for (size_t i = 0; i < count; i++) {
        size_t sorted = 0;
        while (strcmp(urls->items[sorted].text, texts[i]) != 0) {
            sorted++;
        }
        (*names_p)[sorted] = xstrdup(entries[i].name);
        free(texts[i]);
    }
}

char *founders_parse(const char *text, const char *scheme, urls_t *urls, char ***names_p)
{
    founder_entry_t entries[LIMIT_MEMBERS];
    size_t count = 0;
    char *error = NULL;
    char *copy = xstrdup(text);
    for (char *rest = copy; rest && !error; count++) {
        if (count == LIMIT_MEMBERS) {
            error = xasprintf("there are more than %d founders", LIMIT_MEMBERS);
            break;
        }
        char *item = trim(strsep(&rest, ","));
        char *quoted = quoted_as_typed(item);
        founder_entry_t *entry = &entries[count];
        *entry = (founder_entry_t){
            .name = "", .scheme = scheme, .host = "", .port = FOUNDERS_DEFAULT_PORT};
        const char *problem = *item ? parse_entry(item, entry) : "it is empty";
        problem = problem ? problem : find_duplicate(entries, count, entry);
        error = problem ? xasprintf("invalid entry %s: %s", quoted, problem) : NULL;
        free(quoted);
    }
    if (!error) {
        store(entries, count, urls, names_p);
    }
    free(copy);
    return error;
}

void founders_deinit(urls_t *urls, char ***names_p)
{
    for (size_t i = 0; *names_p && i < urls->count; i++) {
        free((*names_p)[i]);
    }
    free(*names_p);
    *names_p = NULL;
    urls_deinit(urls);
}

void founders_append(char **list_p, const char *text)
{
    char *before = *list_p ? xasprintf(",%s,", *list_p) : xstrdup("");
    buf_t list = {0};
    buf_text(&list, *list_p ? *list_p : "");
    const char *separator = *list_p ? "," : "";
    char *copy = xstrdup(text);
    for (char *rest = copy; rest; separator = ",") {
        const char *item = trim(strsep(&rest, ","));
        char *delimited = xasprintf(",%s,", item);
        if (!strstr(before, delimited)) {
            buf_printf(&list, "%s%s", separator, item);
        }
        free(delimited);
    }
    free(copy);
    free(before);
    free(*list_p);
    *list_p = buf_take_text(&list);
}

void founders_add_host(urls_t *urls, const url_t *model, const char *host)
{
    char *before = urls_text(urls);
    char *url = host_port_join(model->scheme, host, model->port);
    char *list = xasprintf("%s%s%s", before, *before ? "," : "", url);
    free(urls_parse(urls, list));
    free(list);
    free(url);
    free(before);
}

/* ---- names ---- */

static bool is_first_label(const char *label, const char *host)
{
    size_t len = strcspn(host, ".");
    return strlen(label) == len && strncasecmp(label, host, len) == 0;
}

/* Returns how well an entry matches the name: higher is better, and 0 is no match. */
static int rank_match(const char *entry_name, const char *host, const char *name)
{
    enum { NONE, LABEL, HOST, EXPLICIT };
    if (*entry_name) {
        return strcmp(entry_name, name) == 0 ? EXPLICIT : NONE;
    }
    if (strcasecmp(host, name) == 0) {
        return HOST;
    }
    bool is_label = is_first_label(name, host) || is_first_label(host, name);
    return is_label && !is_address(host) ? LABEL : NONE;
}

const url_t *founders_find_name(const urls_t *urls, char *const *names, const char *name)
{
    const url_t *found = NULL;
    int best = 0;
    for (size_t i = 0; i < urls->count; i++) {
        int rank = rank_match(names[i], urls->items[i].host, name);
        if (rank > 0 && rank >= best) {
            found = rank > best ? &urls->items[i] : NULL;
            best = rank;
        }
    }
    return found;
}
