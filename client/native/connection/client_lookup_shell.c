#include "client/native/connection/client_lookup_shell.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <unistd.h>

#include "base/text/host_port.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/client_thread_shell.h"

enum {
    NAMES_MAX = 1024,
    THREADS_MAX = 256,    /* enough for the members and all connections of a pool */
    PATIENCE_US = 100000, /* how long a query may take before lookups use the last answer */
    /* A query that is older than this waits for the network, and holds no lock meanwhile. */
    FORK_WAIT_US = 250000,
    FORK_POLL_US = 1000,
};

typedef struct {
    char *host;
    struct addrinfo *answer; /* from getaddrinfo, without ports */
    bool is_running;
    uint64_t started_us;
    LIST_HEAD(, client_lookup) waiting;
} lookup_name_t;

typedef struct {
    lookup_name_t names[NAMES_MAX];
    size_t names_n;
    size_t threads;
} lookup_cache_t;

struct client_lookup {
    int fd; /* a timer that fires at `done_us`, or -1 */
    uint16_t port;
    uint64_t done_us;
    struct addrinfo *addresses;
    bool is_waiting;
    LIST_ENTRY(client_lookup) link;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* for the cache and all lookups */
static lookup_cache_t cache;

/* ---- addresses ---- */

typedef struct {
    struct addrinfo info;
    struct sockaddr_in6 address;
} lookup_address_t;

static struct addrinfo *copy_with_port(const struct addrinfo *list, uint16_t port)
{
    _Static_assert(offsetof(struct sockaddr_in, sin_port) ==
                       offsetof(struct sockaddr_in6, sin6_port),
                   "both families have the port in the same place");
    size_t n = 0;
    for (const struct addrinfo *item = list; item; item = item->ai_next) {
        n++;
    }
    lookup_address_t *copies = list ? xcalloc(n, sizeof *copies) : NULL;
    for (lookup_address_t *copy = copies; list; copy++, list = list->ai_next) {
        memcpy(&copy->address, list->ai_addr, earlier(list->ai_addrlen, sizeof copy->address));
        copy->address.sin6_port = htons(port);
        copy->info = *list;
        copy->info.ai_addr = (struct sockaddr *)&copy->address;
        copy->info.ai_next = list->ai_next ? &copy[1].info : NULL;
    }
    return (struct addrinfo *)copies;
}

static struct addrinfo *parse_numeric(const char *host, uint16_t port)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
    struct addrinfo *found = NULL;
    if (getaddrinfo(host, "0", &hints, &found) != 0) {
        return NULL;
    }
    struct addrinfo *addresses = copy_with_port(found, port);
    freeaddrinfo(found);
    return addresses;
}

static uint16_t parse_port(const char *text)
{
    return (uint16_t)strtoul(text, NULL, 10);
}

/* Returns HOST:PORT of tcp://[SOURCE;]HOST:PORT. */
static const char *target_of(const char *url)
{
    const char *semicolon = strrchr(url, ';');
    return semicolon ? semicolon + 1 : url + strlen("tcp://");
}

/* The URL has a port. */
static host_port_t split_target(const char *url)
{
    host_port_t parts;
    bool has_port = host_port_split(slice_str(target_of(url)), &parts);
    assert(has_port);
    return parts;
}

static char *host_of(const char *url)
{
    slice_t host = split_target(url).host;
    return xstrndup(host.data, host.len);
}

static const char *port_of(const char *url)
{
    return (const char *)split_target(url).port.data;
}

bool client_lookup_is_needed(const char *url)
{
    if (strncmp(url, "tcp://", strlen("tcp://")) != 0 || !strchr(target_of(url), ':')) {
        return false;
    }
    char *host = host_of(url);
    struct addrinfo *numeric = parse_numeric(host, 0);
    bool is_name = !numeric;
    free(numeric);
    free(host);
    return is_name;
}

char *client_lookup_to_url(const char *url, const struct addrinfo *addresses, size_t index)
{
    char host[NI_MAXHOST];
    for (int is_ipv6 = 0; is_ipv6 <= 1; is_ipv6++) {
        for (const struct addrinfo *item = addresses; item; item = item->ai_next) {
            if ((item->ai_family == AF_INET6) == is_ipv6 && index-- == 0 &&
                getnameinfo(item->ai_addr, item->ai_addrlen, host, sizeof host, NULL, 0,
                            NI_NUMERICHOST) == 0) {
                char *target = host_port_join(NULL, host, port_of(url));
                char *numeric = xasprintf("%.*s%s", (int)(target_of(url) - url), url, target);
                free(target);
                return numeric;
            }
        }
    }
    return NULL;
}

struct sockaddr_storage client_lookup_source(const void *peer, socklen_t peer_size)
{
    struct sockaddr_storage source = {0};
    socklen_t size = sizeof source;
    int family = ((const struct sockaddr *)peer)->sa_family;
    /* Connecting a UDP socket chooses a source address without sending a packet. */
    int fd = family ? socket(family, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;
    if (fd >= 0) {
        if (connect(fd, (const struct sockaddr *)peer, peer_size) == 0) {
            (void)getsockname(fd, (struct sockaddr *)&source, &size);
        }
        close(fd);
    }
    return source;
}

static void shuffle_family(struct addrinfo *list, int family, client_dial_order_t order)
{
    client_dial_route_t *routes = NULL;
    size_t n = 0;
    for (struct addrinfo *item = list; item; item = item->ai_next) {
        if (item->ai_family == family) {
            struct sockaddr_storage source = client_lookup_source(item->ai_addr, item->ai_addrlen);
            routes = xrealloc(routes, (n + 1) * sizeof *routes);
            routes[n].address = ((lookup_address_t *)item)->address;
            memcpy(&routes[n++].source, &source, sizeof routes->source);
        }
    }
    client_dial_shuffle(routes, n, order);
    size_t i = 0;
    for (struct addrinfo *item = list; item && i < n; item = item->ai_next) {
        if (item->ai_family == family) {
            ((lookup_address_t *)item)->address = routes[i++].address;
        }
    }
    free(routes);
}

void client_lookup_shuffle(struct addrinfo *addresses, client_dial_order_t order)
{
    shuffle_family(addresses, AF_INET, order);
    shuffle_family(addresses, AF_INET6, order);
}

/* ---- the cache ---- */

/* Requires the lock. */
static bool has_new_query(uint64_t now_us)
{
    for (size_t i = 0; i < cache.names_n; i++) {
        if (cache.names[i].is_running && now_us < cache.names[i].started_us + FORK_WAIT_US) {
            return true;
        }
    }
    return false;
}

/* Lets new queries finish and keeps others from starting, because a child would inherit the resolver's locks. */
static void before_fork(void)
{
    uint64_t end_us = client_now_us() + 2 * (uint64_t)FORK_WAIT_US;
    pthread_mutex_lock(&lock);
    while (has_new_query(client_now_us()) && client_now_us() < end_us) {
        pthread_mutex_unlock(&lock);
        usleep(FORK_POLL_US);
        pthread_mutex_lock(&lock);
    }
}

static void after_fork(void)
{
    pthread_mutex_unlock(&lock);
}

/* A forked child has none of its parent's threads, so nothing would finish their queries. */
static void after_fork_in_child(void)
{
    for (size_t i = 0; i < cache.names_n; i++) {
        lookup_name_t *name = &cache.names[i];
        for (client_lookup_t *one = LIST_FIRST(&name->waiting); one; one = LIST_NEXT(one, link)) {
            one->is_waiting = false;
        }
        LIST_INIT(&name->waiting);
        name->is_running = false;
    }
    cache.threads = 0;
    after_fork();
}

/* The first lookup would be too late: it runs on a client's thread, and a fork may already have begun. */
__attribute__((constructor)) static void watch_forks(void)
{
    if (pthread_atfork(before_fork, after_fork, after_fork_in_child) != 0) {
        abort(); /* out of memory */
    }
}

static void set_answer(lookup_name_t *name, struct addrinfo *answer)
{
    if (name->answer) {
        freeaddrinfo(name->answer);
    }
    name->answer = answer;
}

/* Requires the lock. If the cache is full, evicts the name whose last query is the oldest. */
static lookup_name_t *find_or_add(const char *host)
{
    _Static_assert(THREADS_MAX < NAMES_MAX, "a full cache has a name without a running query");
    lookup_name_t *oldest = cache.names;
    for (lookup_name_t *name = cache.names; name < cache.names + cache.names_n; name++) {
        if (strcmp(name->host, host) == 0) {
            return name;
        }
        if (!name->is_running && (oldest->is_running || name->started_us < oldest->started_us)) {
            oldest = name;
        }
    }
    lookup_name_t *name = cache.names_n < NAMES_MAX ? &cache.names[cache.names_n++] : oldest;
    set_answer(name, NULL);
    free(name->host);
    *name = (lookup_name_t){.host = xstrdup(host)};
    return name;
}

/* Requires the lock. Gives the lookup the name's last answer, to be used from `done_us`. */
static void offer(client_lookup_t *self, const lookup_name_t *name, uint64_t done_us)
{
    free(self->addresses);
    self->addresses = copy_with_port(name->answer, self->port);
    self->done_us = done_us;
    if (self->fd >= 0) {
        client_timer_set(self->fd, done_us);
    }
}

static void *run_query(void *arg)
{
    lookup_name_t *name = arg;
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(name->host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found);
    pthread_mutex_lock(&lock);
    if (rc == 0 || rc == EAI_NONAME || rc == EAI_NODATA) {
        set_answer(name, rc == 0 ? found : NULL);
    }
    for (client_lookup_t *one = LIST_FIRST(&name->waiting); one; one = LIST_NEXT(one, link)) {
        one->is_waiting = false;
        offer(one, name, 1);
    }
    LIST_INIT(&name->waiting);
    name->is_running = false;
    cache.threads--;
    pthread_mutex_unlock(&lock);
    return NULL;
}

/* ---- lookups ---- */

static client_lookup_t *start(const char *host, uint16_t port, int fd)
{
    client_lookup_t *self = xmalloc(sizeof *self);
    *self = (client_lookup_t){.fd = fd, .port = port, .done_us = DEADLINE_NONE};
    pthread_mutex_lock(&lock);
    lookup_name_t *name = find_or_add(host);
    pthread_t thread;
    if (!name->is_running && cache.threads < THREADS_MAX &&
        client_thread_start(&thread, run_query, name) == 0) {
        pthread_detach(thread);
        cache.threads++;
        name->is_running = true;
        name->started_us = client_now_us();
    }
    if (name->is_running) {
        self->is_waiting = true;
        LIST_INSERT_HEAD(&name->waiting, self, link);
        offer(self, name, name->answer && fd >= 0 ? name->started_us + PATIENCE_US : DEADLINE_NONE);
    } else {
        offer(self, name, 1);
    }
    pthread_mutex_unlock(&lock);
    return self;
}

client_lookup_t *client_lookup_new(const char *host, const char *port,
                                   struct addrinfo **addresses_p)
{
    *addresses_p = parse_numeric(host, parse_port(port));
    int fd = *addresses_p ? -1 : client_timer_new();
    return fd < 0 ? NULL : start(host, parse_port(port), fd);
}

client_lookup_t *client_lookup_url(const char *url, struct addrinfo **addresses_p)
{
    char *host = host_of(url);
    client_lookup_t *self = client_lookup_new(host, port_of(url), addresses_p);
    free(host);
    return self;
}

client_lookup_t *client_lookup_refresh(const char *url)
{
    char *host = host_of(url);
    client_lookup_t *self = start(host, parse_port(port_of(url)), -1);
    free(host);
    return self;
}

void client_lookup_prefetch(const char *url)
{
    client_lookup_t *self = client_lookup_is_needed(url) ? client_lookup_refresh(url) : NULL;
    client_lookup_destroy(&self);
}

int client_lookup_fd(const client_lookup_t *self)
{
    return self->fd;
}

bool client_lookup_is_done(const client_lookup_t *self)
{
    pthread_mutex_lock(&lock);
    bool is_done = client_now_us() >= self->done_us;
    pthread_mutex_unlock(&lock);
    return is_done;
}

struct addrinfo *client_lookup_take(client_lookup_t *self)
{
    pthread_mutex_lock(&lock);
    struct addrinfo *addresses = self->addresses;
    self->addresses = NULL;
    pthread_mutex_unlock(&lock);
    return addresses;
}

void client_lookup_destroy(client_lookup_t **self_p)
{
    client_lookup_t *self = *self_p;
    if (!self) {
        return;
    }
    pthread_mutex_lock(&lock);
    if (self->is_waiting) {
        LIST_REMOVE(self, link);
    }
    pthread_mutex_unlock(&lock);
    if (self->fd >= 0) {
        close(self->fd);
    }
    free(self->addresses);
    free(self);
    *self_p = NULL;
}
