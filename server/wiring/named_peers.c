#include "server/wiring/named_peers.h"

#include <stdlib.h>

#include "base/buf.h"

static void append_others(buf_t *list, const urls_t *urls, const urls_t *own)
{
    for (size_t i = 0; i < urls->count; i++) {
        const char *url = urls->items[i].text;
        bool is_own = false;
        for (size_t k = 0; k < own->count; k++) {
            is_own |= strcmp(url, own->items[k].text) == 0;
        }
        if (!is_own) {
            buf_append(list, url, strlen(url) + 1);
        }
    }
}

bytes_t *named_peers(const options_t *options)
{
    buf_t list = {0};
    const join_options_t *join = &options->join;
    if (join->expected) {
        append_others(&list, &join->other_hosts, &options->advertise_peer);
    } else if (join->founders.count > (join->is_founder ? 1 : 0)) {
        append_others(&list, &join->founders, &options->advertise_peer);
    }
    bootstrap_t bootstrap = {0};
    if (options->has_initial_cluster) {
        free(options_bootstrap(options, NULL, &bootstrap)); /* a member with data ignores errors */
    }
    for (size_t i = 0; bootstrap.count > 1 && i < bootstrap.count; i++) {
        append_others(&list, &bootstrap.members[i].urls, &options->advertise_peer);
    }
    bootstrap_deinit(&bootstrap);
    bytes_t *urls = list.len ? buf_bytes(&list) : NULL;
    buf_deinit(&list);
    return urls;
}
