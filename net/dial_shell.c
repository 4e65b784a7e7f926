#include "net/dial_shell.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "net/connect_shell.h"
#include "net/hosts_shell.h"
#include "net/name_cache_shell.h"

enum { /* The same values as for peer connections without TLS (actors/support/peer/peer_socket_shell.c). */
       USER_TIMEOUT_MS = 5000,
       KEEPALIVE_IDLE_S = 10,
       KEEPALIVE_INTERVAL_S = 5,
       KEEPALIVE_PROBES = 3
};
enum { PARALLEL_LOOKUPS_MAX = 8 }; /* for one certificate; each takes a thread and a descriptor */
enum { SOURCE_CHECK_MAX_US = 10000000 }; /* the other member has given up by then */

static void set(int fd, int level, int option, int value)
{
    /* fails harmlessly on a Unix socket */
    (void)setsockopt(fd, level, option, &value, sizeof value);
}

void dial_set_socket_options(int fd)
{
    set(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, USER_TIMEOUT_MS);
    set(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    set(fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    set(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_PROBES);
    set(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
}

bool dial_may_be_losing_packets(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof info;
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) < 0 || info.tcpi_retransmits > 0 ||
           info.tcpi_probes > 0;
}

static int send_buffer_bytes(int fd)
{
    int bytes = 0;
    socklen_t len = sizeof bytes;
    return getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, &len) == 0 ? bytes : 0;
}

void dial_grow_send_buffer(int fd)
{
    enum { AUTOTUNED_BYTES = 4 << 20 };
    if (send_buffer_bytes(fd) != AUTOTUNED_BYTES) {
        return;
    }
    /* Linux caps the request silently, and then doubles it. A smaller result could not be undone, so another socket
     * tries first. */
    int trial = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (trial >= 0) {
        set(trial, SOL_SOCKET, SO_SNDBUF, AUTOTUNED_BYTES);
        if (send_buffer_bytes(trial) > AUTOTUNED_BYTES) {
            set(fd, SOL_SOCKET, SO_SNDBUF, AUTOTUNED_BYTES);
        }
        close(trial);
    }
}

/* ---- connecting ---- */

int dial(const char *address, const char *port, uint64_t timeout_us, char **why_p)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST};
    struct addrinfo *found = NULL;
    int rc = getaddrinfo(address, port, &hints, &found);
    if (rc) {
        *why_p = xstrdup(gai_strerror(rc));
        return -1;
    }
    int fd = connect_within(found->ai_addr, found->ai_addrlen,
                            clock_poll_ms(clock_monotonic_us() + timeout_us));
    *why_p = fd < 0 ? xstrdup(strerror(errno)) : NULL;
    freeaddrinfo(found);
    if (fd < 0) {
        return -1;
    }
    dial_set_socket_options(fd);
    return fd;
}

/* ---- matching a source address to host names ---- */

/* Returns whether `name` is in the comma-separated list. "*.b" matches any name that ends in ".b". */
static bool is_one_of(const char *names, const char *name)
{
    size_t size = strlen(name);
    size = size > 0 && name[size - 1] == '.' ? size - 1 : size;
    for (; *names; names += *names == ',') {
        size_t len = strcspn(names, ",");
        bool is_wildcard = len > 1 && names[0] == '*' && names[1] == '.';
        const char *part = names + is_wildcard;
        size_t part_len = len - is_wildcard;
        if ((is_wildcard ? size >= part_len : size == part_len) &&
            memcmp(name + size - part_len, part, part_len) == 0) {
            return true;
        }
        names += len;
    }
    return false;
}

/* gethostbyaddr_r reads only the first line of /etc/hosts that has the address. */
static bool is_named_in_hosts_file(const char *names, const char *address)
{
    buf_t listed = {0};
    bool is_found = false;
    hosts_names_of(address, &listed);
    for (size_t at = 0; at < listed.len && !is_found;) {
        const char *name = (const char *)listed.data + at;
        is_found = is_one_of(names, name);
        at += strlen(name) + 1;
    }
    buf_deinit(&listed);
    return is_found;
}

typedef struct {
    const char *names, *address;
    uint64_t since_us;
    uint64_t check_us; /* DEADLINE_NONE once all lookups have finished */
    char *why;
} source_check_t;

static bool has_reverse_name(source_check_t *check)
{
    name_answer_t found = name_cache_names(check->address, check->since_us);
    bool is_found = false;
    for (size_t i = 0; i < found.count && !is_found; i++) {
        is_found = is_one_of(check->names, found.items[i]);
    }
    check->check_us = earlier(check->check_us, found.check_us);
    name_answer_deinit(&found);
    return is_found;
}

static bool has_forward_name(source_check_t *check)
{
    bool is_found = false;
    size_t pending = 0;
    for (const char *names = check->names; *names && !is_found && pending < PARALLEL_LOOKUPS_MAX;) {
        size_t len = strcspn(names, ",");
        char *name = xstrndup(names, len);
        if (*name && *name != '*') {
            name_answer_t found = name_cache_addresses(name, check->since_us);
            is_found = name_answer_find(&found, check->address) < found.count;
            pending += found.is_pending;
            check->check_us = earlier(check->check_us, found.check_us);
            if (found.status && !found.is_pending) {
                free(check->why);
                check->why = xasprintf("lookup %s: %s", name,
                                       found.status == EAI_NONAME ? "no such host"
                                                                  : gai_strerror(found.status));
            }
            name_answer_deinit(&found);
        }
        free(name);
        names += len + (names[len] == ',');
    }
    return is_found;
}

/* A match with a cached answer suffices, so that members can reconnect while DNS is slow or down. A refusal needs new
 * answers. The lookups run in parallel, because the other member waits only a few seconds. */
char *dial_check_source_address(const char *names, const char *address)
{
    if (is_named_in_hosts_file(names, address)) {
        return NULL;
    }
    source_check_t check = {.names = names, .address = address, .since_us = clock_monotonic_us()};
    while (check.check_us < check.since_us + SOURCE_CHECK_MAX_US) {
        (void)poll(NULL, 0, clock_poll_ms(check.check_us));
        check.check_us = DEADLINE_NONE;
        if (has_reverse_name(&check) || has_forward_name(&check)) {
            free(check.why);
            return NULL;
        }
    }
    return check.why
               ? check.why
               : xstrdup(check.check_us == DEADLINE_NONE ? "" : "the name server does not answer");
}
