#include "server/listeners/node_dns_shell.h"

#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"

static char *take(void *context, const url_t *url, int fd)
{
    char *reason = dns_sockets_listen(context, fd);
    char *error = reason ? xasprintf("--listen-dns: %s: %s", url->text, reason) : NULL;
    free(reason);
    return error;
}

char *node_dns_listen(const options_t *options, node_listeners_t *listeners, gateway_t *gateway,
                      metrics_t *metrics)
{
    if (options->listen_dns.count == 0) {
        return NULL;
    }
    bool all = false;
    dns_cfg_t cfg = {.zone = options->dns_zone,
                     .ttl_s = options->dns_ttl_s,
                     .seed = clock_random_seed(),
                     .metrics = metrics};
    dns_t *dns = dns_new(&cfg);
    dns_sockets_t *sockets = dns_sockets_new(&dns, clock_random_seed());
    char *error = node_listeners_hand_over(listeners, FLAG_LISTEN_DNS, take, sockets, &all);
    gateway_add_dns(gateway, &sockets);
    return error;
}
