#include "server/joining/own_name.h"

#include <string.h>
#include <strings.h>

#include "messages/limits.h"

/* A name that other hosts share does not identify this member. */
static bool is_only_local(const own_facts_t *facts, const char *host)
{
    struct in6_addr literal;
    host_addresses_t addresses = host_parse_address(host, &literal)
                                     ? (host_addresses_t){.items = &literal, .count = 1}
                                     : facts->names->lookup(facts->names->context, host);
    for (size_t i = 0; i < addresses.count; i++) {
        if (!facts->is_local(facts->context, &addresses.items[i])) {
            return false;
        }
    }
    return addresses.count > 0;
}

static bool is_listed_once(const urls_t *founders, const char *host)
{
    size_t count = 0;
    for (size_t i = 0; i < founders->count; i++) {
        count += strcasecmp(host, founders->items[i].host) == 0;
    }
    return count == 1;
}

static bool is_own(const options_t *options, const own_facts_t *facts, const url_t *url)
{
    if (options->advertise_peer_is_given) {
        return urls_have_match(&options->advertise_peer, url, NULL);
    }
    for (size_t i = 0; i < options->listen_peer.count; i++) {
        const url_t *listener = &options->listen_peer.items[i];
        if (!url_is_unix(listener) && strcmp(listener->port, url->port) == 0 &&
            url_host_is_any(listener->host)) {
            return is_only_local(facts, url->host);
        }
    }
    return false;
}

const char *own_name_find(const options_t *options, const own_facts_t *facts)
{
    const join_options_t *join = &options->join;
    for (size_t i = 0; !join->expected && !join->never_votes && i < join->founders.count; i++) {
        const url_t *url = &join->founders.items[i];
        const char *name = *join->names[i] ? join->names[i] : url->host;
        bool is_unique = *join->names[i] || is_listed_once(&join->founders, url->host);
        if (is_unique && strlen(name) <= LIMIT_NAME_BYTES && is_own(options, facts, url)) {
            return name;
        }
    }
    return NULL;
}
