#include "client/native/sockets/client_host_shell.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "client/native/sockets/client_address.h"

/* Returns the address as text, or NULL if other hosts cannot use it. */
static char *usable_text(const struct sockaddr *address)
{
    char text[INET6_ADDRSTRLEN];
    const void *bytes = NULL;
    if (address->sa_family == AF_INET) {
        const struct in_addr *ip = &((const struct sockaddr_in *)(const void *)address)->sin_addr;
        bytes = ntohl(ip->s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET ? NULL : ip;
    } else if (address->sa_family == AF_INET6) {
        const struct in6_addr *ip =
            &((const struct sockaddr_in6 *)(const void *)address)->sin6_addr;
        bool is_local = IN6_IS_ADDR_LOOPBACK(ip) || IN6_IS_ADDR_LINKLOCAL(ip);
        bytes = is_local || IN6_IS_ADDR_V4MAPPED(ip) ? NULL : ip;
    }
    return bytes && inet_ntop(address->sa_family, bytes, text, sizeof text) ? xstrdup(text) : NULL;
}

/* Connecting a UDP socket makes the kernel choose a source address without sending a packet. */
static char *source_toward(const struct addrinfo *peer)
{
    int fd = socket(peer->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return NULL;
    }
    struct sockaddr_storage source = {0};
    socklen_t size = sizeof source;
    bool has_route = connect(fd, peer->ai_addr, peer->ai_addrlen) == 0 &&
                     getsockname(fd, (struct sockaddr *)&source, &size) == 0;
    close(fd);
    return has_route ? usable_text((struct sockaddr *)&source) : NULL;
}

/* If the name has addresses of both families, IPv4 is preferred, because ZeroMQ sockets use only IPv4 by default. */
static char *source_toward_endpoint(const char *endpoint, int family)
{
    char *host = client_address_host(endpoint);
    struct addrinfo hints = {
        .ai_family = family, .ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *peers = NULL;
    char *source = NULL;
    if (host && getaddrinfo(host, strrchr(endpoint, ':') + 1, &hints, &peers) == 0) {
        for (const struct addrinfo *peer = peers; peer && !source; peer = peer->ai_next) {
            source = peer->ai_family == AF_INET ? source_toward(peer) : NULL;
        }
        for (const struct addrinfo *peer = peers; peer && !source; peer = peer->ai_next) {
            source = peer->ai_family == AF_INET6 ? source_toward(peer) : NULL;
        }
        freeaddrinfo(peers);
    }
    free(host);
    return source;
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
            text = usable_text(one->ifa_addr);
        }
    }
    freeifaddrs(all);
    return text;
}

char *client_host_find(char *const *endpoints, size_t endpoints_n, int family)
{
    char *host = NULL;
    for (size_t i = 0; i < endpoints_n && !host; i++) {
        host = source_toward_endpoint(endpoints[i], family);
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
