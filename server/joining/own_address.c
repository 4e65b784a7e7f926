#include "server/joining/own_address.h"

#include <arpa/inet.h>
#include <assert.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "net/hosts.h"
#include "server/joining/joiner.h"
#include "server/options/founders.h"

enum { IPV4_OFFSET = 12, IPV4_LOOPBACK_NET = 127 };

typedef struct {
    const options_t *options;
    const own_facts_t *facts;
    const urls_t *founders;
    own_address_t *out;
    char *domain_name;             /* this member's name in the founders' DNS domain, or NULL */
    char listed[INET6_ADDRSTRLEN]; /* its address under the name for all founders, or "" */
} own_search_t;

/* ---- hosts ---- */

static bool is_address(const char *host)
{
    struct in6_addr address;
    return host_parse_address(host, &address);
}

/* `literal` holds the result if the host needs no lookup. */
static host_addresses_t resolve(const own_search_t *self, const char *host,
                                struct in6_addr *literal)
{
    const host_lookup_t *names = self->facts->names;
    return host_parse_address(strcmp(host, "localhost") == 0 ? "127.0.0.1" : host, literal)
               ? (host_addresses_t){.items = literal, .count = 1}
               : names->lookup(names->context, host);
}

static bool resolves(const own_search_t *self, const char *host)
{
    struct in6_addr literal;
    return resolve(self, host, &literal).count > 0;
}

static bool listens_at(const own_search_t *self, const url_t *listener,
                       const struct in6_addr *address)
{
    if (url_host_is_any(listener->host)) {
        return self->facts->is_local(self->facts->context, address);
    }
    struct in6_addr literal;
    host_addresses_t bound = resolve(self, listener->host, &literal);
    return bound.count > 0 && IN6_ARE_ADDR_EQUAL(&bound.items[0], address);
}

static bool has_fixed_port(const url_t *url)
{
    return !url_is_unix(url) && strtoul(url->port, NULL, 10) != 0;
}

/* Returns whether a connection to the host and port would arrive at one of this member's peer listeners. */
static bool leads_here(const own_search_t *self, const char *host, const char *port)
{
    const urls_t *listeners = &self->options->listen_peer;
    for (size_t i = 0; i < listeners->count; i++) {
        const url_t *listener = &listeners->items[i];
        if (!has_fixed_port(listener) ||
            strtoul(listener->port, NULL, 10) != strtoul(port, NULL, 10)) {
            continue;
        }
        struct in6_addr literal;
        host_addresses_t addresses = resolve(self, host, &literal);
        for (size_t k = 0; k < addresses.count; k++) {
            if (listens_at(self, listener, &addresses.items[k])) {
                return true;
            }
        }
    }
    return false;
}

static bool is_certified(const own_search_t *self, const tls_options_t *tls, const char *host)
{
    return !tls->is_on || tls->is_auto || self->options->secret_path ||
           self->facts->is_certified(self->facts->context, tls->certificate, host);
}

static void add_url(urls_t *urls, const char *text)
{
    char *earlier = urls_text(urls);
    char *list = xasprintf("%s%s%s", earlier, *earlier ? "," : "", text);
    free(urls_parse(urls, list)); /* the parts come from valid URLs, in no greater number */
    free(list);
    free(earlier);
}

static void format_address(const struct in6_addr *address, char text[INET6_ADDRSTRLEN])
{
    bool is_ipv4 = IN6_IS_ADDR_V4MAPPED(address);
    (void)inet_ntop(is_ipv4 ? AF_INET : AF_INET6, &address->s6_addr[is_ipv4 ? IPV4_OFFSET : 0],
                    text, INET6_ADDRSTRLEN);
}

static void set_doubt(own_address_t *out, own_certainty_t certainty, char *doubt)
{
    if (certainty > out->certainty) {
        free(out->doubt);
        out->certainty = certainty;
        out->doubt = doubt;
    } else {
        free(doubt);
    }
}

/* ---- names in the founders' domain ---- */

/* Returns NAME.DOMAIN if all founders are in one DNS domain, as the pods of a StatefulSet are. The caller frees it. */
static char *find_domain_name(const options_t *options)
{
    const urls_t *founders = &options->join.founders;
    const char *domain = strchr(founders->items[0].host, '.');
    for (size_t i = 0; i < founders->count; i++) {
        const char *host = founders->items[i].host;
        const char *own = strchr(host, '.');
        if (!domain || !own || is_address(host) || strcasecmp(own, domain) != 0) {
            return NULL;
        }
    }
    char *name = xasprintf("%.*s%s", (int)strcspn(options->name, "."), options->name, domain);
    if (!hosts_is_name(name)) {
        free(name);
        return NULL;
    }
    return name;
}

/* Returns the length of the first DNS label without its trailing number. */
static size_t stem_length(const char *host)
{
    size_t len = strcspn(host, ".");
    while (len > 0 && isdigit((unsigned char)host[len - 1])) {
        len--;
    }
    return len;
}

/* Returns whether the two differ only in the number of their first label, like quoral-0.quoral and quoral-3.quoral. */
static bool is_sibling(const own_search_t *self, const char *host)
{
    const char *own = self->domain_name;
    size_t len = stem_length(host);
    return own && strcasecmp(own, host) != 0 && stem_length(own) == len &&
           strncasecmp(own, host, len) == 0;
}

/* ---- the founder ---- */

static bool is_advertised(const own_search_t *self, const url_t *url, const host_lookup_t *names)
{
    const options_t *options = self->options;
    return options->advertise_peer_is_given ? urls_have_match(&options->advertise_peer, url, names)
                                            : urls_have_match(&self->facts->key_urls, url, names);
}

static char *match_address(const own_search_t *self, size_t index, const url_t **found)
{
    const url_t *url = &self->founders->items[index];
    const char *name = self->options->join.names[index];
    bool is_exact = is_advertised(self, url, NULL);
    /* The record of a sibling can be out of date, and point to an address that this member has inherited. The same goes
     * for any DNS name of a founder that is known to be another member. */
    if (!is_exact && (is_sibling(self, url->host) || (*name && !is_address(url->host)))) {
        return NULL;
    }
    if (!is_exact && !leads_here(self, url->host, url->port) &&
        !is_advertised(self, url, self->facts->names)) {
        if (!resolves(self, url->host) && !self->options->join.never_votes) {
            set_doubt(self->out, OWN_MAY_BE_FOUNDER,
                      xasprintf("the founder's name %s does not resolve yet", url->host));
        }
        return NULL;
    }
    if (*found) {
        return xasprintf("--join lists this member twice, as %s and as %s", (*found)->text,
                         url->text);
    }
    *found = url;
    if (!*name) {
        return NULL;
    }
    char *listed = quoted_as_typed(name);
    char *own = quoted_as_typed(self->options->name);
    char *error = xasprintf("--join lists this member's address %s under the name %s, but its "
                            "--name is %s",
                            url->text, listed, own);
    free(own);
    free(listed);
    return error;
}

static char *find_founder(const own_search_t *self, const url_t **found)
{
    const options_t *options = self->options;
    char *error = NULL;
    *found = founders_find_name(self->founders, options->join.names, options->name);
    bool is_named = *found != NULL;
    for (size_t i = 0; i < self->founders->count && !is_named && !error; i++) {
        error = match_address(self, i, found);
    }
    if (!error && *found && options->join.never_votes) {
        error = xstrdup(REPLICA_IS_FOUNDER);
    }
    return error;
}

/* ---- NAT ---- */

/* 1:1 NAT keeps the port. A sole entry that leads here indirectly is more likely a load balancer for all members, and
 * an entry that has another member's name is never this member's. */
static bool may_be_translated(const own_search_t *self, size_t index)
{
    const options_t *options = self->options;
    const url_t *url = &self->founders->items[index];
    bool has_port = false;
    for (size_t i = 0; i < options->listen_peer.count; i++) {
        has_port |= strcmp(options->listen_peer.items[i].port, url->port) == 0;
    }
    return has_port && self->founders->count > 1 && !*options->join.names[index] &&
           !is_sibling(self, url->host) && !options->join.never_votes &&
           !options->advertise_peer_is_given && self->facts->key_urls.count == 0 &&
           is_certified(self, &options->peer_tls, url->host);
}

static bool is_behind_router(const own_search_t *self, const char *host)
{
    struct in6_addr literal;
    host_addresses_t addresses = resolve(self, host, &literal);
    for (size_t i = 0; i < addresses.count; i++) {
        if (self->facts->is_on_link(self->facts->context, &addresses.items[i])) {
            return false;
        }
    }
    return addresses.count > 0;
}

/* Returns the entry that is known to lead here through NAT, or NULL. Its scheme changes when a secret is added. */
static const url_t *find_translated(const own_search_t *self)
{
    const char *known = self->facts->nat_url ? strchr(self->facts->nat_url, ':') : NULL;
    for (size_t i = 0; known && i < self->founders->count; i++) {
        const url_t *url = &self->founders->items[i];
        if (strcmp(url->text + strlen(url->scheme), known) == 0 && may_be_translated(self, i)) {
            return url;
        }
    }
    return NULL;
}

static void list_nat_urls(const own_search_t *self)
{
    for (size_t i = 0; self->facts->last_urls.count == 0 && i < self->founders->count; i++) {
        const url_t *url = &self->founders->items[i];
        if (may_be_translated(self, i) && is_behind_router(self, url->host)) {
            add_url(&self->out->nat_urls, url->text);
        }
    }
}

/* ---- one name for several hosts ---- */

/* Members connect to each address of the name, so the credentials must be for that address. */
static char *check_credentials(const own_search_t *self)
{
    const url_t *name = &self->founders->items[0];
    urls_t own = {0};
    founders_add_host(&own, name, self->listed);
    bool lacks_key = self->facts->key_urls.count > 0 &&
                     !urls_have_match(&self->facts->key_urls, &own.items[0], NULL);
    urls_deinit(&own);
    if (!lacks_key && is_certified(self, &self->options->peer_tls, self->listed)) {
        return NULL;
    }
    return xasprintf("with --bootstrap-expect, members connect to the IP addresses of %s, but the "
                     "peer %s is not valid for this member's address %s: issue one that is, or "
                     "list each founder's own DNS name in --join",
                     name->host, lacks_key ? "CURVE key" : "certificate", self->listed);
}

static char *find_among_hosts(own_search_t *self)
{
    const url_t *name = &self->founders->items[0];
    if (is_advertised(self, name, NULL)) {
        return xasprintf("%s stands for all founders, so it cannot be this member's peer URL: give "
                         "each member its own in %s",
                         name->text,
                         self->options->advertise_peer_is_given ? "--initial-advertise-peer-urls"
                                                                : "its CURVE key");
    }
    struct in6_addr literal;
    host_addresses_t addresses = resolve(self, name->host, &literal);
    for (size_t i = 0; i < addresses.count; i++) {
        char host[INET6_ADDRSTRLEN];
        format_address(&addresses.items[i], host);
        urls_t url = {0};
        founders_add_host(&url, name, host);
        if (!leads_here(self, host, name->port) &&
            !is_advertised(self, &url.items[0], self->facts->names)) {
            founders_add_host(&self->out->other_hosts, name, host);
        } else if (!*self->listed || IN6_IS_ADDR_V4MAPPED(&addresses.items[i])) {
            memcpy(self->listed, host, sizeof host);
        }
        urls_deinit(&url);
    }
    bool may_vote = !self->options->join.never_votes;
    self->out->is_founder = may_vote && *self->listed;
    if (may_vote && !*self->listed) {
        set_doubt(self->out, OWN_MAY_BE_FOUNDER,
                  xasprintf("%s does not resolve to this member yet; check that DNS lists members "
                            "before they are ready",
                            name->host));
    }
    return *self->listed && self->facts->last_urls.count == 0 ? check_credentials(self) : NULL;
}

/* A sole entry is likely meant for all servers, some of which may not have started. In a list, an address that accepts
 * no connection is more probably a stale record, or this host's address in another network. */
static bool is_unused(const own_search_t *self, const url_t *url, const char *address)
{
    return self->options->join.founders.count > 1 && !leads_here(self, address, url->port) &&
           !self->facts->is_reachable(self->facts->context, url->text, address);
}

/* A name stands for several hosts if it has several addresses in one family, and they are not all this machine's.
 * Members that share a machine by listening on different loopback addresses count as separate hosts. */
static bool has_several_hosts(const own_search_t *self, const url_t *url, bool is_ipv4)
{
    struct in6_addr literal;
    host_addresses_t addresses = resolve(self, url->host, &literal);
    const struct in6_addr *first = NULL;
    bool has_several = false;
    bool is_local = true;
    bool is_loopback = is_ipv4;
    bool is_listening = true;
    for (size_t i = 0; i < addresses.count; i++) {
        const struct in6_addr *address = &addresses.items[i];
        char host[INET6_ADDRSTRLEN];
        format_address(address, host);
        if ((IN6_IS_ADDR_V4MAPPED(address) != 0) == is_ipv4 && addresses.count > 1 &&
            !is_unused(self, url, host)) {
            first = first ? first : address;
            has_several |= !IN6_ARE_ADDR_EQUAL(first, address);
            is_local &= self->facts->is_local(self->facts->context, address);
            is_loopback &= address->s6_addr[IPV4_OFFSET] == IPV4_LOOPBACK_NET;
            is_listening &= leads_here(self, host, url->port);
        }
    }
    return has_several && (!is_local || (is_loopback && !is_listening));
}

char *own_address_check_unique(const options_t *options, const own_facts_t *facts)
{
    const own_search_t self = {.options = options, .facts = facts};
    const urls_t *founders = &options->join.founders;
    for (size_t i = 0; i < founders->count && !options->join.expected; i++) {
        const url_t *url = &founders->items[i];
        /* Only its own host can tell whether an entry has several hosts or several interfaces. */
        bool is_own = founders->count == 1 ||
                      urls_have_match(&options->advertise_peer, url, facts->names) ||
                      leads_here(&self, url->host, url->port);
        if (is_own &&
            (has_several_hosts(&self, url, true) || has_several_hosts(&self, url, false))) {
            return xasprintf(JOINER_SEVERAL_HOSTS, url->host);
        }
    }
    return NULL;
}

/* ---- peer URLs of other members than founders ---- */

/* Keeps the URLs that the cluster knows, unless they are out of date, so that a delay in DNS changes nothing. */
static void keep_last_urls(const own_search_t *self)
{
    const urls_t *last = &self->facts->last_urls;
    const tls_options_t *tls = &self->options->peer_tls;
    for (size_t i = 0; i < last->count; i++) {
        const url_t *url = &last->items[i];
        bool is_shared = self->options->join.expected &&
                         strcasecmp(url->host, self->founders->items[0].host) == 0;
        if (is_shared || url_is_unix(url) || url_is_encrypted(url) != tls->is_on) {
            continue;
        }
        bool has_port = false;
        for (size_t k = 0; k < self->options->listen_peer.count; k++) {
            has_port |= strcmp(self->options->listen_peer.items[k].port, url->port) == 0;
        }
        bool is_own_name = self->domain_name && strcasecmp(self->domain_name, url->host) == 0;
        if (has_port && is_certified(self, tls, url->host) &&
            (is_own_name || !resolves(self, url->host) || leads_here(self, url->host, url->port))) {
            add_url(&self->out->peer_urls, url->text);
        }
    }
}

static bool find_source(const own_search_t *self, char text[INET6_ADDRSTRLEN])
{
    const own_facts_t *facts = self->facts;
    struct in6_addr source;
    bool is_found = false;
    for (size_t i = 0; i < self->founders->count && !is_found; i++) {
        struct in6_addr literal;
        host_addresses_t targets = resolve(self, self->founders->items[i].host, &literal);
        /* Members prefer the IPv4 address of a name when they connect. */
        for (size_t k = 0; k < 2 * targets.count && !is_found; k++) {
            const struct in6_addr *target =
                &targets.items[k < targets.count ? k : k - targets.count];
            is_found = (k >= targets.count || IN6_IS_ADDR_V4MAPPED(target)) &&
                       facts->find_source(facts->context, target, &source);
        }
    }
    /* A member that has data cannot wait for the founders' names. */
    if (!is_found &&
        (facts->last_urls.count == 0 || !facts->find_source(facts->context, NULL, &source))) {
        return false;
    }
    format_address(&source, text);
    return true;
}

static bool try_host(const own_search_t *self, const url_t *listener, const char *host)
{
    bool is_usable = host && (is_address(host) || hosts_is_name(host)) &&
                     is_certified(self, &self->options->peer_tls, host) &&
                     leads_here(self, host, listener->port);
    if (is_usable) {
        founders_add_host(&self->out->peer_urls, listener, host);
    }
    return is_usable;
}

/* Prefers a listener that other machines can reach. options_check_join has made sure that there is a candidate. */
static const url_t *choose_listener(const options_t *options)
{
    const url_t *chosen = NULL;
    for (size_t i = 0; i < options->listen_peer.count; i++) {
        const url_t *url = &options->listen_peer.items[i];
        bool is_loopback = strncmp(url->host, "127.", strlen("127.")) == 0 ||
                           strcmp(url->host, "localhost") == 0 || strcmp(url->host, "::1") == 0;
        if (has_fixed_port(url) && !is_loopback) {
            return url;
        }
        chosen = !chosen && has_fixed_port(url) ? url : chosen;
    }
    assert(chosen);
    return chosen;
}

static char *derive_peer_url(const own_search_t *self)
{
    const options_t *options = self->options;
    const url_t *listener = choose_listener(options);
    const char *name = self->domain_name;
    bool is_specific = !url_host_is_any(listener->host);
    /* Only a certificate file restricts the choice of host. */
    bool has_tls = options->peer_tls.is_on && !options->secret_path;
    if (try_host(self, listener, self->listed) ||
        (is_specific && try_host(self, listener, listener->host)) ||
        try_host(self, listener, name)) {
        return NULL;
    }
    char source[INET6_ADDRSTRLEN] = "";
    bool has_source = !is_specific && find_source(self, source);
    if (has_source && try_host(self, listener, source)) {
        if (is_sibling(self, self->founders->items[0].host) &&
            is_certified(self, &options->peer_tls, name)) {
            set_doubt(self->out, OWN_MAY_HAVE_NAME,
                      xasprintf("the name %s does not resolve to this machine yet", name));
        }
        return NULL;
    }
    if (has_tls &&
        (try_host(self, listener, options->name) || try_host(self, listener, options->host_name))) {
        return NULL;
    }
    if (has_tls && name && is_certified(self, &options->peer_tls, name)) {
        /* No other host would work, and the other members retry until this one resolves. */
        founders_add_host(&self->out->peer_urls, listener, name);
    } else if (self->facts->last_urls.count > 0) {
        urls_copy(&self->out->peer_urls, &self->facts->last_urls);
    } else if (has_tls && (is_specific || has_source)) {
        return xasprintf("the peer certificate is not valid for this member's address %s: issue "
                         "one that is, or set --initial-advertise-peer-urls to a name in it",
                         is_specific ? listener->host : source);
    } else {
        set_doubt(self->out, OWN_UNKNOWN,
                  xstrdup("no name in --join resolves to a reachable address yet, so this member "
                          "cannot tell its own address"));
    }
    return NULL;
}

/* ---- all URLs ---- */

static char *find_peer_urls(const own_search_t *self, const url_t *founder)
{
    urls_t *urls = &self->out->peer_urls;
    if (self->options->advertise_peer_is_given) {
        urls_copy(urls, &self->options->advertise_peer);
    } else if (founder) {
        add_url(urls, founder->text);
    } else if (self->facts->key_urls.count > 0) {
        urls_copy(urls, &self->facts->key_urls); /* other members look the key up by these */
    } else {
        keep_last_urls(self);
    }
    return urls->count > 0 ? NULL : derive_peer_url(self);
}

static void find_client_urls(const own_search_t *self)
{
    const options_t *options = self->options;
    own_address_t *out = self->out;
    if (options->join.advertise_client_is_given) {
        urls_copy(&out->client_urls, &options->advertise_client);
        return;
    }
    const char *host = "localhost";
    for (size_t i = out->peer_urls.count; i-- > 0;) {
        host = url_is_unix(&out->peer_urls.items[i]) ? host : out->peer_urls.items[i].host;
    }
    for (size_t i = 0; i < options->listen_client.count; i++) {
        const url_t *url = &options->listen_client.items[i];
        bool needs_name = !url_is_unix(url) && url_is_encrypted(url) &&
                          !is_certified(self, &options->client_tls, url->host) &&
                          is_certified(self, &options->client_tls, host);
        if (!url_is_unix(url) && (url_host_is_any(url->host) || needs_name)) {
            founders_add_host(&out->client_urls, url, host);
        } else {
            add_url(&out->client_urls, url->text);
        }
    }
}

char *own_address_find(const options_t *options, const own_facts_t *facts, own_address_t *out)
{
    *out = (own_address_t){0};
    own_search_t self = {.options = options,
                         .facts = facts,
                         .founders = &options->join.founders,
                         .out = out,
                         .domain_name = options->join.expected ? NULL : find_domain_name(options)};
    const url_t *founder = NULL;
    char *error = options->join.expected ? find_among_hosts(&self) : find_founder(&self, &founder);
    founder = founder ? founder : find_translated(&self);
    if (founder) {
        free(out->doubt);
        *out = (own_address_t){.is_founder = true};
    } else {
        out->is_founder =
            out->certainty == OWN_MAY_BE_FOUNDER ? facts->was_founder : out->is_founder;
        list_nat_urls(&self);
    }
    error = error ? error : find_peer_urls(&self, founder);
    if (!error) {
        find_client_urls(&self);
    }
    free(self.domain_name);
    return error;
}

void own_address_deinit(own_address_t *self)
{
    urls_deinit(&self->peer_urls);
    urls_deinit(&self->client_urls);
    urls_deinit(&self->other_hosts);
    urls_deinit(&self->nat_urls);
    free(self->doubt);
    *self = (own_address_t){0};
}
