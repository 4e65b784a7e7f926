#include "net/name_cache_shell.h"

#include <arpa/inet.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "base/threads/thread_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "net/hosts_shell.h"
#include "net/url_match.h"

enum {
    ENTRIES_MAX = 512,  /* several names and addresses for each member of the largest cluster */
    RECENT_US = 400000, /* bounds the delay until a changed record is seen */
    /* Callers poll, so that they need no descriptor. The interval grows with the age of the lookup. */
    CHECK_MIN_US = 1000,
    CHECK_MAX_US = 100000,
    HOSTENT_BYTES = 8192
};

typedef name_answer_t (*name_query_t)(const char *key);

typedef struct {
    name_query_t query; /* this and `key` do not change while a lookup runs */
    char *key;
    name_answer_t answer;
    bool is_running;
    uint64_t used_us, started_us;
    uint64_t finished_us; /* 0 = never */
} name_entry_t;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static name_entry_t entries[ENTRIES_MAX];

/* ---- answers ---- */

void name_answer_deinit(name_answer_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        free(self->items[i]);
    }
    free(self->items);
    *self = (name_answer_t){0};
}

size_t name_answer_find(const name_answer_t *self, const char *item)
{
    for (size_t i = 0; item && i < self->count; i++) {
        if (strcmp(self->items[i], item) == 0) {
            return i;
        }
    }
    return self->count;
}

static void add_item(name_answer_t *self, const char *item)
{
    if (name_answer_find(self, item) == self->count) {
        self->items = xrealloc(self->items, (self->count + 1) * sizeof *self->items);
        self->items[self->count++] = xstrdup(item);
    }
}

static bool is_same_set(const name_answer_t *a, const name_answer_t *b)
{
    bool is_same = a->count == b->count;
    for (size_t i = 0; i < a->count && is_same; i++) {
        is_same = name_answer_find(b, a->items[i]) < b->count;
    }
    return is_same;
}

static char *host_of(const char *url)
{
    urls_t urls = {0};
    free(urls_parse_each(&urls, &url, 1));
    char *host = xstrdup(urls.count > 0 && !url_is_unix(urls.items) ? urls.items->host : "");
    urls_deinit(&urls);
    return host;
}

char *name_answer_explain(const name_answer_t *self, const char *url)
{
    if (self->status == 0) {
        return xstrdup("the name server has not answered yet");
    }
    char *host = host_of(url);
    char *text = xasprintf("%s cannot be resolved: %s", host, gai_strerror(self->status));
    free(host);
    return text;
}

/* ---- lookups ---- */

static void add_family(name_answer_t *answer, const struct addrinfo *found, int family)
{
    for (const struct addrinfo *info = found; info; info = info->ai_next) {
        char text[NI_MAXHOST];
        if (info->ai_family == family && getnameinfo(info->ai_addr, info->ai_addrlen, text,
                                                     sizeof text, NULL, 0, NI_NUMERICHOST) == 0) {
            add_item(answer, text);
        }
    }
}

/* IPv4 comes first, because a host with both kinds of address often listens only on that one. */
static name_answer_t query_addresses(const char *host)
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    name_answer_t answer = {.status = hosts_getaddrinfo(host, NULL, &hints, &found)};
    if (answer.status == 0) {
        add_family(&answer, found, AF_INET);
        add_family(&answer, found, AF_INET6);
        freeaddrinfo(found);
    }
    return answer;
}

/* Unlike getnameinfo, gethostbyaddr_r also returns the aliases. */
static name_answer_t query_names(const char *address)
{
    int family = strchr(address, ':') ? AF_INET6 : AF_INET;
    struct in6_addr bytes;
    socklen_t len = family == AF_INET6 ? sizeof bytes : sizeof(struct in_addr);
    struct hostent entry;
    struct hostent *found = NULL;
    char buffer[HOSTENT_BYTES];
    int error = 0;
    if (inet_pton(family, address, &bytes) != 1 ||
        gethostbyaddr_r(&bytes, len, family, &entry, buffer, sizeof buffer, &found, &error) != 0 ||
        !found) {
        return (name_answer_t){.status = error == TRY_AGAIN ? EAI_AGAIN : EAI_NONAME};
    }
    name_answer_t answer = {0};
    add_item(&answer, found->h_name);
    for (char **alias = found->h_aliases; *alias; alias++) {
        add_item(&answer, *alias);
    }
    return answer;
}

static void *run_lookup(void *context)
{
    name_entry_t *entry = context;
    name_answer_t found = entry->query(entry->key);
    /* The address of a deleted name is forgotten, because another machine may get it. */
    bool is_definite =
        found.status == 0 || found.status == EAI_NONAME || found.status == EAI_NODATA;
    pthread_mutex_lock(&lock);
    if (is_definite && !is_same_set(&entry->answer, &found)) {
        name_answer_deinit(&entry->answer);
        entry->answer = found;
    } else {
        entry->answer.status = found.status;
        name_answer_deinit(&found);
    }
    entry->is_running = false;
    entry->finished_us = clock_monotonic_us();
    pthread_mutex_unlock(&lock);
    return NULL;
}

/* ---- the cache ---- */

/* Requires the lock. Evicts the least recently used entry, and returns NULL if a lookup is running for every entry. */
static name_entry_t *find_or_add(name_query_t query, const char *key)
{
    name_entry_t *oldest = NULL;
    for (name_entry_t *entry = entries; entry < entries + ENTRIES_MAX; entry++) {
        if (entry->query == query && strcmp(entry->key, key) == 0) {
            return entry;
        }
        if (!entry->is_running && (!oldest || entry->used_us < oldest->used_us)) {
            oldest = entry;
        }
    }
    if (oldest) {
        free(oldest->key);
        name_answer_deinit(&oldest->answer);
        *oldest = (name_entry_t){.query = query, .key = xstrdup(key)};
    }
    return oldest;
}

static name_answer_t get(name_query_t query, const char *key, uint64_t since_us)
{
    name_answer_t answer = {.status = EAI_AGAIN, .check_us = DEADLINE_NONE};
    pthread_mutex_lock(&lock);
    uint64_t now_us = clock_monotonic_us();
    name_entry_t *entry = find_or_add(query, key);
    if (entry) {
        entry->used_us = now_us;
        answer.status = entry->answer.status;
        answer.is_pending = entry->finished_us <= since_us;
        for (size_t i = 0; i < entry->answer.count; i++) {
            add_item(&answer, entry->answer.items[i]);
        }
    }
    if (entry && answer.is_pending) {
        if (!entry->is_running) {
            entry->is_running = true;
            entry->started_us = now_us;
            pthread_detach(thread_start("name-lookup", run_lookup, entry));
        }
        answer.check_us =
            now_us + earlier(CHECK_MIN_US + (now_us - entry->started_us) / 4, CHECK_MAX_US);
    }
    pthread_mutex_unlock(&lock);
    return answer;
}

name_answer_t name_cache_addresses(const char *host, uint64_t since_us)
{
    struct in6_addr address;
    if (*host && !host_parse_address(host, &address)) {
        return get(query_addresses, host, since_us);
    }
    name_answer_t answer = {.check_us = DEADLINE_NONE};
    add_item(&answer, host);
    return answer;
}

name_answer_t name_cache_url_addresses(const char *url, uint64_t since_us)
{
    char *host = host_of(url);
    name_answer_t answer = name_cache_addresses(host, since_us);
    free(host);
    return answer;
}

name_answer_t name_cache_names(const char *address, uint64_t since_us)
{
    return get(query_names, address, since_us);
}

void name_cache_wait(slice_t urls, uint64_t since_us, uint64_t timeout_us)
{
    uint64_t end_us = clock_monotonic_us() + timeout_us;
    for (uint64_t check_us = 0; check_us < end_us;) {
        (void)poll(NULL, 0, clock_poll_ms(check_us));
        check_us = DEADLINE_NONE;
        for (size_t at = 0; at < urls.len;) {
            size_t len = strnlen((const char *)urls.data + at, urls.len - at);
            char *url = xstrndup(urls.data + at, len);
            name_answer_t answer = name_cache_url_addresses(url, since_us);
            check_us = earlier(check_us, answer.check_us);
            name_answer_deinit(&answer);
            free(url);
            at += len + 1;
        }
    }
}

uint64_t name_cache_recent_us(void)
{
    uint64_t now_us = clock_monotonic_us();
    return now_us > RECENT_US ? now_us - RECENT_US : 0;
}
