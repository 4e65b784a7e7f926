#include "net/hosts.h"

#include <arpa/inet.h>

#include "net/url_match.h"

#define BLANKS " \t\r\n"

static bool is_same_address(const char *a, const char *b)
{
    struct in6_addr first = {0};
    struct in6_addr second = {0};
    int family = strchr(a, ':') ? AF_INET6 : AF_INET;
    return inet_pton(family, a, &first) == 1 && inet_pton(family, b, &second) == 1 &&
           IN6_ARE_ADDR_EQUAL(&first, &second);
}

void hosts_parse_line(char *line, const char *address, buf_t *out)
{
    char *rest = NULL;
    line[strcspn(line, "#")] = '\0';
    const char *word = strtok_r(line, BLANKS, &rest);
    bool is_wanted = word && (!address || is_same_address(word, address));
    while (is_wanted && (word = strtok_r(NULL, BLANKS, &rest)) != NULL) {
        buf_append(out, word, strlen(word) + 1);
    }
}

bool hosts_is_name(const char *text)
{
    enum { HOST_BYTES_MAX = 254 }; /* RFC 1035, with a trailing dot */
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    size_t len = strlen(text);
    return len > 0 && len <= HOST_BYTES_MAX && strspn(text, allowed) == len && *text != '.' &&
           !strstr(text, "..");
}

bool hosts_is_valid(const char *host)
{
    struct in6_addr address;
    bool is_numeric = host[strspn(host, "0123456789.")] == '\0';
    return host_parse_address(host, &address) ? !url_host_is_any(host)
                                              : !is_numeric && hosts_is_name(host);
}
