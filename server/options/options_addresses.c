/* Resolves conflicts between listen addresses.
 *
 * The two ZeroMQ sockets have derived default addresses. A configured address takes precedence over them, whether it
 * belongs to another flag of this member (such as --listen-metrics-urls on etcd's usual port 2381) or to another member
 * on this host that may start later. Members on one host often use consecutive pairs of ports, of which only the peer
 * ports are known here, so a conflict disables both sockets. They are not moved, because clients would not find them on
 * an unexpected port. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

/* Returns `flag` if one of its URLs collides with `wanted`, or else NULL. */
static const char *find_in(const char *flag, const urls_t *urls, const url_t *wanted)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (urls_collide(&urls->items[i], wanted)) {
            return flag;
        }
    }
    return NULL;
}

static bool is_own_host(const options_t *self, const url_t *url)
{
    for (size_t i = 0; i < self->advertise_peer.count; i++) {
        const url_t *own = &self->advertise_peer.items[i];
        if (!url_is_unix(own) && !url_is_unix(url) && strcmp(own->host, url->host) == 0) {
            return true;
        }
    }
    return false;
}

static const char *find_member(const options_t *self, const url_t *wanted)
{
    bootstrap_t bootstrap;
    size_t count = 0;
    bool is_found = false;
    char *error = options_bootstrap(self, NULL, &bootstrap);
    const char **texts = bootstrap.own ? bootstrap_other_urls(&bootstrap, &count) : NULL;
    for (size_t i = 0; i < count && !is_found; i++) {
        urls_t one = {0};
        char *reason = urls_parse_each(&one, &texts[i], 1);
        is_found = !reason && is_own_host(self, &one.items[0]) &&
                   strcmp(one.items[0].port, wanted->port) == 0;
        free(reason);
        urls_deinit(&one);
    }
    free(texts);
    free(error); /* a member that has data needs no valid --initial-cluster */
    bootstrap_deinit(&bootstrap);
    return is_found ? "initial-cluster" : NULL;
}

typedef struct {
    const char *flag;
    const urls_t *urls;
} listen_flag_t;

enum { LISTEN_FLAGS = 7 };

/* Lists the configured addresses of each flag. Derived ones are left out. */
static void list_listen_flags(const options_t *self, listen_flag_t flags[LISTEN_FLAGS])
{
    static const urls_t none;
    flags[0] = (listen_flag_t){"listen-client-urls", &self->listen_client};
    flags[1] = (listen_flag_t){"listen-peer-urls", &self->listen_peer};
    flags[2] = (listen_flag_t){"listen-metrics-urls", &self->listen_metrics};
    flags[3] = (listen_flag_t){"listen-client-http-urls", &self->listen_client_http};
    flags[4] = (listen_flag_t){"listen-native-urls",
                               self->native_is_derived ? &none : &self->listen_native};
    flags[5] = (listen_flag_t){"listen-publish-urls",
                               self->publish_is_derived ? &none : &self->listen_publish};
    flags[6] = (listen_flag_t){"listen-dns", &self->listen_dns};
}

/* Returns the first of `count` flags that has an address colliding with `wanted`, or NULL. */
static const char *find_conflict(const listen_flag_t *flags, size_t count, const url_t *wanted)
{
    const char *flag = NULL;
    for (size_t i = 0; i < count && !flag; i++) {
        flag = find_in(flags[i].flag, flags[i].urls, wanted);
    }
    return flag;
}

char *options_check_address_conflicts(const options_t *self)
{
    listen_flag_t flags[LISTEN_FLAGS];
    list_listen_flags(self, flags);
    for (size_t i = 0; i < LISTEN_FLAGS && !self->socket_reuse_port; i++) {
        for (size_t k = 0; k < flags[i].urls->count; k++) {
            const url_t *url = &flags[i].urls->items[k];
            const char *flag = find_conflict(flags, i, url);
            if (flag) {
                return xasprintf(
                    "--%s: cannot listen on %s: address already in use by this member for --%s",
                    flags[i].flag, url->text, flag);
            }
        }
    }
    return NULL;
}

void options_disable_conflicting_defaults(options_t *self)
{
    urls_t *derived[] = {self->native_is_derived ? &self->listen_native : NULL,
                         self->publish_is_derived ? &self->listen_publish : NULL};
    char *text = NULL;
    listen_flag_t flags[LISTEN_FLAGS];
    list_listen_flags(self, flags);
    for (size_t i = 0; i < 2 && !text; i++) {
        const url_t *url = derived[i] && derived[i]->count ? &derived[i]->items[0] : NULL;
        const char *flag = url ? find_conflict(flags, LISTEN_FLAGS, url) : NULL;
        flag = url && !flag ? find_member(self, url) : flag;
        if (flag) {
            text = xasprintf("--%s uses port %s, so the default ZeroMQ ports stay closed; set "
                             "--listen-native-urls and --listen-publish-urls to other addresses",
                             flag, url->port);
        }
    }
    for (size_t i = 0; i < 2 && text; i++) {
        if (derived[i]) {
            urls_deinit(derived[i]);
        }
    }
    if (text) {
        options_note(self, LEVEL_WARN, text, NULL);
    }
    free(text);
}
