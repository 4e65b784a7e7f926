#include "client/native/sockets/client_host_shell.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "client/native/client_thread_shell.h"
#include "client/native/connection/client_lookup_shell.h"
#include "client/native/sockets/client_address.h"

/* A name that hangs must not hold up a worker whose session can use another member. */
enum { LOOKUPS_US = 1000000 };

/* Returns the address as text, or NULL if other hosts cannot use it. `family` is AF_INET or AF_UNSPEC. */
static char *usable_text(const void *address, int family)
{
    enum { MAPPED_AT = 12 }; /* where an IPv6 socket reports the address of an IPv4 connection */
    int kind = ((const struct sockaddr *)address)->sa_family;
    const uint8_t *bytes = NULL;
    if (kind == AF_INET) {
        bytes = (const uint8_t *)&((const struct sockaddr_in *)address)->sin_addr;
    } else if (kind == AF_INET6) {
        const struct in6_addr *ip = &((const struct sockaddr_in6 *)address)->sin6_addr;
        if (IN6_IS_ADDR_V4MAPPED(ip)) {
            kind = AF_INET;
            bytes = ip->s6_addr + MAPPED_AT;
        } else if (family != AF_INET && !IN6_IS_ADDR_LOOPBACK(ip) && !IN6_IS_ADDR_LINKLOCAL(ip)) {
            bytes = ip->s6_addr;
        }
    }
    char text[INET6_ADDRSTRLEN];
    bool is_usable = bytes && (kind != AF_INET || bytes[0] != IN_LOOPBACKNET);
    return is_usable && inet_ntop(kind, bytes, text, sizeof text) ? xstrdup(text) : NULL;
}

/* Sets *member if this host reaches one of the `peers` from a usable address. IPv4 is preferred, because ZeroMQ sockets
 * use only IPv4 by default. Returns whether any of them has a route. */
static bool choose_member(const struct addrinfo *peers, int family, struct sockaddr_storage *member)
{
    bool has_route = false;
    for (; peers && member->ss_family != AF_INET; peers = peers->ai_next) {
        struct sockaddr_storage peer = {0};
        memcpy(&peer, peers->ai_addr, peers->ai_addrlen);
        struct sockaddr_storage source = client_lookup_source(&peer, sizeof peer);
        char *text = usable_text(&source, family);
        if (text && (!member->ss_family || peer.ss_family == AF_INET)) {
            *member = peer;
        }
        free(text);
        has_route = has_route || source.ss_family;
    }
    return has_route;
}

/* Returns the addresses, which the caller frees, or NULL if there are none in time. */
static struct addrinfo *resolve(const char *url, uint64_t until_us)
{
    struct addrinfo *addresses = NULL;
    client_lookup_t *lookup = client_lookup_url(url, &addresses);
    if (!lookup) {
        return addresses;
    }
    struct pollfd item = {.fd = client_lookup_fd(lookup), .events = POLLIN};
    for (uint64_t now_us = client_now_us(); now_us < until_us && !client_lookup_is_done(lookup);
         now_us = client_now_us()) {
        poll(&item, 1, client_poll_ms(until_us, now_us));
    }
    addresses = client_lookup_is_done(lookup) ? client_lookup_take(lookup) : NULL;
    client_lookup_destroy(&lookup);
    return addresses;
}

client_host_hint_t client_host_hint(char *const *endpoints, size_t endpoints_n, int family)
{
    client_host_hint_t hint = {0};
    uint64_t until_us = client_now_us() + LOOKUPS_US;
    for (size_t i = 0; i < endpoints_n && !hint.member.ss_family; i++) {
        if (strncmp(endpoints[i], "tcp://", strlen("tcp://")) == 0) {
            struct addrinfo *peers = resolve(endpoints[i], until_us);
            hint.is_unknown |= !choose_member(peers, family, &hint.member);
            free(peers);
        }
    }
    hint.is_unknown = hint.is_unknown && !hint.member.ss_family;
    return hint;
}

/* Writes the interface of the IPv4 default route with the lowest metric, or "" if there is none. */
static void find_default_interface(char interface[IF_NAMESIZE])
{
    interface[0] = '\0';
    FILE *routes = fopen("/proc/net/route", "re");
    if (!routes) {
        return;
    }
    unsigned long best = ULONG_MAX;
    char line[256];
    while (fgets(line, sizeof line, routes)) {
        /* The columns are Iface, Destination, Gateway, Flags, RefCnt, Use, Metric and Mask. */
        _Static_assert(IF_NAMESIZE == 16, "the format below limits the name's length");
        char name[IF_NAMESIZE];
        char metric[16];
        char mask[16];
        if (sscanf(line, "%15s %*s %*s %*s %*s %*s %15s %15s", name, metric, mask) == 3 &&
            strcmp(mask, "00000000") == 0 && strtoul(metric, NULL, 10) < best) {
            best = strtoul(metric, NULL, 10);
            memcpy(interface, name, IF_NAMESIZE);
        }
    }
    fclose(routes);
}

static char *default_route_address(void)
{
    char interface[IF_NAMESIZE];
    find_default_interface(interface);
    struct ifaddrs *all = NULL;
    if (!interface[0] || getifaddrs(&all) != 0) {
        return NULL;
    }
    char *text = NULL;
    for (const struct ifaddrs *one = all; one && !text; one = one->ifa_next) {
        if (one->ifa_addr && one->ifa_addr->sa_family == AF_INET &&
            strcmp(one->ifa_name, interface) == 0) {
            text = usable_text(one->ifa_addr, AF_INET);
        }
    }
    freeifaddrs(all);
    return text;
}

char *client_host_find(const struct sockaddr_storage *source, const client_host_hint_t *hint,
                       int family)
{
    char *host = usable_text(source, family);
    if (!host) {
        struct sockaddr_storage routed = client_lookup_source(&hint->member, sizeof hint->member);
        host = usable_text(&routed, family);
    }
    host = host ? host : default_route_address();
    return host ? host : xstrdup("127.0.0.1");
}

bool client_host_has_only_ipv6(const char *address)
{
    char *host = client_address_host(address);
    struct addrinfo *all = NULL;
    bool has_only_ipv6 = client_address_is_ipv6(address);
    if (host && !has_only_ipv6 &&
        getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &all) == 0) {
        has_only_ipv6 = true;
        for (const struct addrinfo *one = all; one; one = one->ai_next) {
            has_only_ipv6 = has_only_ipv6 && one->ai_family == AF_INET6;
        }
        freeaddrinfo(all);
    }
    free(host);
    return has_only_ipv6;
}
