#include "net/local_address_shell.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <string.h>
#include <unistd.h>

enum { IPV4_OFFSET = 12, IPV4_LOOPBACK_NET = 127, DISCARD_PORT = 9 };

typedef union {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
} ip_socket_address_t;

bool local_address_read(const struct sockaddr *from, struct in6_addr *address)
{
    if (from && from->sa_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)from;
        *address = (struct in6_addr){.s6_addr = {[10] = 0xff, [11] = 0xff}};
        memcpy(&address->s6_addr[IPV4_OFFSET], &v4->sin_addr, sizeof v4->sin_addr);
        return true;
    }
    if (from && from->sa_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)from;
        *address = v6->sin6_addr;
        return true;
    }
    return false;
}

static bool is_loopback(const struct in6_addr *address)
{
    return IN6_IS_ADDR_V4MAPPED(address) ? address->s6_addr[IPV4_OFFSET] == IPV4_LOOPBACK_NET
                                         : IN6_IS_ADDR_LOOPBACK(address);
}

/* Connecting a UDP socket selects a route, and sends nothing. */
bool local_address_toward(const struct in6_addr *target, struct in6_addr *source)
{
    ip_socket_address_t address = {
        .v6 = {.sin6_family = AF_INET6, .sin6_port = htons(DISCARD_PORT), .sin6_addr = *target}};
    socklen_t len = sizeof address.v6;
    if (IN6_IS_ADDR_V4MAPPED(target)) {
        address.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(DISCARD_PORT)};
        memcpy(&address.v4.sin_addr, &target->s6_addr[IPV4_OFFSET], sizeof address.v4.sin_addr);
        len = sizeof address.v4;
    }
    int fd = socket(address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    bool is_found = connect(fd, &address.any, len) == 0 &&
                    getsockname(fd, &address.any, &len) == 0 &&
                    local_address_read(&address.any, source);
    close(fd);
    return is_found;
}

bool local_address_is_own(const struct in6_addr *address)
{
    struct in6_addr own;
    /* The route answers this even in a sandbox that forbids netlink, except for a secondary address. */
    bool is_own = is_loopback(address) ||
                  (local_address_toward(address, &own) && IN6_ARE_ADDR_EQUAL(&own, address));
    struct ifaddrs *interfaces = NULL;
    if (is_own || getifaddrs(&interfaces) != 0) {
        return is_own;
    }
    for (const struct ifaddrs *item = interfaces; item && !is_own; item = item->ifa_next) {
        is_own = local_address_read(item->ifa_addr, &own) && IN6_ARE_ADDR_EQUAL(&own, address);
    }
    freeifaddrs(interfaces);
    return is_own;
}

static bool is_in_subnet(const struct in6_addr *address, const struct ifaddrs *interface)
{
    struct in6_addr own;
    struct in6_addr mask;
    if (!local_address_read(interface->ifa_addr, &own) ||
        !local_address_read(interface->ifa_netmask, &mask) ||
        !IN6_IS_ADDR_V4MAPPED(&own) != !IN6_IS_ADDR_V4MAPPED(address)) {
        return false;
    }
    unsigned difference = 0;
    for (size_t i = 0; i < sizeof own.s6_addr; i++) {
        difference |= (unsigned)(own.s6_addr[i] ^ address->s6_addr[i]) & mask.s6_addr[i];
    }
    return difference == 0;
}

bool local_address_is_on_link(const struct in6_addr *address)
{
    bool is_on_link = is_loopback(address);
    struct ifaddrs *interfaces = NULL;
    if (is_on_link || getifaddrs(&interfaces) != 0) {
        return is_on_link;
    }
    for (const struct ifaddrs *item = interfaces; item && !is_on_link; item = item->ifa_next) {
        is_on_link = is_in_subnet(address, item);
    }
    freeifaddrs(interfaces);
    return is_on_link;
}

bool local_address_find_only(struct in6_addr *address)
{
    struct ifaddrs *interfaces = NULL;
    if (getifaddrs(&interfaces) != 0) {
        return false;
    }
    struct in6_addr found[2] = {0}; /* IPv6, IPv4 */
    size_t counts[2] = {0};
    for (const struct ifaddrs *item = interfaces; item; item = item->ifa_next) {
        struct in6_addr own;
        if ((item->ifa_flags & IFF_UP) && local_address_read(item->ifa_addr, &own) &&
            !is_loopback(&own) && !IN6_IS_ADDR_LINKLOCAL(&own)) {
            found[IN6_IS_ADDR_V4MAPPED(&own) != 0] = own;
            counts[IN6_IS_ADDR_V4MAPPED(&own) != 0]++;
        }
    }
    freeifaddrs(interfaces);
    size_t family = counts[1] > 0;
    *address = found[family];
    return counts[family] == 1;
}
