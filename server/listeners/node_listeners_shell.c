#include "server/listeners/node_listeners_shell.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/runtime/libc/admission_shell.h"
#include "base/xalloc.h"
#include "server/listeners/log_listeners_shell.h"
#include "server/listeners/port_handover_shell.h"

enum { GROUPS = 7 };

typedef struct {
    const url_t *url;
    int fd;
} bound_socket_t;

/* The addresses and sockets of one --listen-* flag. */
typedef struct {
    flag_t flag;
    const urls_t *urls;
    bool is_derived; /* the addresses are derived defaults, not configured */
    bool is_open;
    bool is_incomplete; /* at least one address could not be opened */
    bool is_taken;      /* the last attempt failed because an address is in use */
    bound_socket_t *listeners;
    size_t count, capacity;
} listen_group_t;

struct node_listeners {
    bool reuse_port, serves_peers;
    log_t *log;
    listen_group_t groups[GROUPS]; /* in the order in which they are opened */
};

node_listeners_t *node_listeners_new(const options_t *options, log_t *log)
{
    node_listeners_t *self = xcalloc(1, sizeof *self);
    const listen_group_t groups[GROUPS] = {
        {.flag = FLAG_LISTEN_PEER, .urls = &options->listen_peer},
        {.flag = FLAG_LISTEN_NATIVE,
         .urls = &options->listen_native,
         .is_derived = options->native_is_derived},
        {.flag = FLAG_LISTEN_PUBLISH,
         .urls = &options->listen_publish,
         .is_derived = options->publish_is_derived},
        {.flag = FLAG_LISTEN_CLIENT, .urls = &options->listen_client},
        {.flag = FLAG_LISTEN_CLIENT_HTTP, .urls = &options->listen_client_http},
        {.flag = FLAG_LISTEN_METRICS, .urls = &options->listen_metrics},
        {.flag = FLAG_LISTEN_DNS, .urls = &options->listen_dns},
    };
    memcpy(self->groups, groups, sizeof groups);
    self->reuse_port = options->socket_reuse_port;
    self->log = log;
    return self;
}

/* Turns an error on a derived address into a warning: the operator did not ask for that address, so another process may
 * keep it. Takes the error, and returns it or NULL. */
static char *tolerate_if_derived(const node_listeners_t *self, listen_group_t *group, char *error)
{
    group->is_incomplete |= error != NULL;
    if (!error || !group->is_derived) {
        return error;
    }
    char *text = xasprintf(
        "%s; ZeroMQ clients are not served there. Set --%s to another address, or to none", error,
        flag_info(group->flag)->name);
    log_write(self->log, LEVEL_WARN, LOG_HERE, text, NULL);
    free(text);
    free(error);
    return NULL;
}

static char *keep(void *context, const url_t *url, int fd)
{
    listen_group_t *group = context;
    group->listeners =
        xgrow(group->listeners, &group->capacity, group->count + 1, sizeof *group->listeners);
    group->listeners[group->count++] = (bound_socket_t){.url = url, .fd = fd};
    return NULL;
}

static void close_group(listen_group_t *group)
{
    for (size_t i = 0; i < group->count; i++) {
        if (group->listeners[i].fd >= 0) {
            close(group->listeners[i].fd);
        }
    }
    group->count = 0;
}

/* If another member on this host holds one of the addresses as a derived ZeroMQ port, asks for it and tries again. */
static char *open_configured(const node_listeners_t *self, listen_group_t *group)
{
    char *error = listen_on_all(group->urls, self->reuse_port, keep, group, &group->is_taken);
    if (group->flag == FLAG_LISTEN_NATIVE || group->flag == FLAG_LISTEN_PUBLISH) {
        return error; /* the other member's ZeroMQ clients would reach this one, maybe in another cluster */
    }
    /* Two members can derive the same port, and the second may bind it just after the first has closed it. */
    enum { ROUNDS = 2 };
    for (size_t i = 0; i < ROUNDS * group->urls->count && error; i++) {
        close_group(group);
        char *refusal = port_handover_request(&group->urls->items[i % group->urls->count]);
        free(error);
        error = listen_on_all(group->urls, self->reuse_port, keep, group, &group->is_taken);
        if (error && refusal) {
            char *explained =
                xasprintf("%s (--%s): %s", error, flag_info(group->flag)->name, refusal);
            free(refusal);
            free(error);
            return explained;
        }
        free(refusal);
    }
    return error;
}

static char *open_group(const node_listeners_t *self, listen_group_t *group)
{
    char *error = group->is_open || group->is_derived ? NULL : open_configured(self, group);
    group->is_open = true;
    return error;
}

char *node_listeners_open(node_listeners_t *self)
{
    char *error = NULL;
    for (size_t i = 0; i < GROUPS && !error; i++) {
        error = open_group(self, &self->groups[i]);
    }
    return error;
}

char *node_listeners_probe(node_listeners_t *self)
{
    assert(!self->serves_peers);
    char *error = node_listeners_open(self);
    for (size_t i = 0; i < GROUPS; i++) {
        close_group(&self->groups[i]);
        self->groups[i].is_open = false;
    }
    return error;
}

bool node_listeners_are_taken(const node_listeners_t *self)
{
    for (size_t i = 0; i < GROUPS; i++) {
        if (self->groups[i].is_taken && !self->groups[i].is_derived) {
            return true;
        }
    }
    return false;
}

static listen_group_t *find(node_listeners_t *self, flag_t flag)
{
    size_t i = 0;
    while (self->groups[i].flag != flag) {
        i++;
        assert(i < GROUPS);
    }
    return &self->groups[i];
}

char *node_listeners_hand_over(node_listeners_t *self, flag_t flag, listen_take_t take,
                               void *context, bool *all_p)
{
    listen_group_t *group = find(self, flag);
    /* Derived ports are bound last, so that two starting members never wait for each other's handover. They never
     * use SO_REUSEPORT, with which another member would share the port unnoticed. */
    char *error =
        group->is_derived ? listen_on_all(group->urls, false, keep, group, &group->is_taken) : NULL;
    for (size_t i = 0; i < group->count && !error; i++) {
        int fd = group->listeners[i].fd;
        group->listeners[i].fd = -1;
        error = take(context, group->listeners[i].url, fd);
    }
    error = tolerate_if_derived(self, group, error);
    *all_p = !group->is_incomplete;
    return error;
}

listener_tls_mode_t node_listeners_tls_mode(const urls_t *urls, const url_t *url)
{
    bool has_tls = url_is_encrypted(url);
    bool has_plain = !has_tls;
    for (size_t i = 0; i < urls->count; i++) {
        if (urls_share_socket(url, &urls->items[i])) {
            has_tls |= url_is_encrypted(&urls->items[i]);
            has_plain |= !url_is_encrypted(&urls->items[i]);
        }
    }
    return !has_tls ? LISTENER_TLS_OFF : has_plain ? LISTENER_TLS_OPTIONAL : LISTENER_TLS_REQUIRED;
}

typedef struct {
    log_t *log;
    const urls_t *urls;
    inbound_t *inbound;
} peer_listeners_t;

static char *take_for_peers(void *context, const url_t *url, int fd)
{
    const peer_listeners_t *peers = context;
    listener_tls_mode_t tls_mode = node_listeners_tls_mode(peers->urls, url);
    admission_listen(fd, CONNECTION_PEER);
    log_listeners_add_peer(peers->log, fd);
    return tls_mode == LISTENER_TLS_OFF ? inbound_listen(peers->inbound, url->text, fd)
                                        : inbound_listen_tls(peers->inbound, url->text, fd,
                                                             tls_mode == LISTENER_TLS_OPTIONAL);
}

char *node_listeners_serve_peers(node_listeners_t *self, inbound_t *inbound)
{
    if (self->serves_peers) {
        return NULL;
    }
    self->serves_peers = true;
    listen_group_t *group = find(self, FLAG_LISTEN_PEER);
    peer_listeners_t peers = {.log = self->log, .urls = group->urls, .inbound = inbound};
    bool all = false;
    char *error = open_group(self, group);
    return error ? error
                 : node_listeners_hand_over(self, FLAG_LISTEN_PEER, take_for_peers, &peers, &all);
}

void node_listeners_destroy(node_listeners_t **self_p)
{
    node_listeners_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; self && i < GROUPS; i++) {
        close_group(&self->groups[i]);
        free(self->groups[i].listeners);
    }
    free(self);
}
