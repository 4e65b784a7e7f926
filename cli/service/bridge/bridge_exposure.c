#include "cli/service/bridge/bridge_exposure.h"

#include <arpa/inet.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"

enum { LINE_BYTES = 512, WORD_DIGITS = 8 };

typedef struct {
    char host[INET6_ADDRSTRLEN];
    char inode[sizeof "18446744073709551615"];
} open_listener_t;

/* The sockets that listen on one port. */
typedef struct {
    open_listener_t *open; /* beyond loopback */
    size_t open_n, capacity;
    bool has_loopback;
} port_listeners_t;

/* ---- sockets ---- */

/* The table has an address as one or four words in the machine's byte order. With ZMQ_IPV6, IPv4 addresses are
 * mapped. */
static void decode_host(const char *digits, char host[INET6_ADDRSTRLEN])
{
    struct in6_addr ip = {0};
    size_t words = strlen(digits) / WORD_DIGITS;
    for (size_t i = 0; i < words; i++) {
        char word[WORD_DIGITS + 1] = "";
        memcpy(word, digits + i * WORD_DIGITS, WORD_DIGITS);
        ip.s6_addr32[i] = (uint32_t)strtoul(word, NULL, 16);
    }
    bool is_mapped = IN6_IS_ADDR_V4MAPPED(&ip);
    (void)inet_ntop(words == 1 || is_mapped ? AF_INET : AF_INET6, &ip.s6_addr32[is_mapped ? 3 : 0],
                    host, INET6_ADDRSTRLEN);
}

/* State 0A is LISTEN. See proc_net(5). */
static void read_table(port_listeners_t *self, const char *path, uint16_t port)
{
    FILE *table = fopen(path, "re");
    if (!table) {
        return;
    }
    for (char line[LINE_BYTES]; fgets(line, sizeof line, table);) {
        char host_digits[2 * sizeof(struct in6_addr) + 1];
        char port_digits[sizeof "FFFF"];
        open_listener_t listener;
        if (sscanf(line, "%*s %32[0-9A-F]:%4s %*s 0A %*s %*s %*s %*s %*s %20s", host_digits,
                   port_digits, listener.inode) != 3 ||
            strtoul(port_digits, NULL, 16) != port) {
            continue;
        }
        decode_host(host_digits, listener.host);
        if (bridge_address_parse_ip(listener.host, port, &(loopback_address_t){0})) {
            self->has_loopback = true;
        } else {
            self->open = xgrow(self->open, &self->capacity, self->open_n + 1, sizeof listener);
            self->open[self->open_n++] = listener;
        }
    }
    (void)fclose(table);
}

/* ---- processes ---- */

/* The caller frees the result with globfree. */
static glob_t list_files(pid_t process, const char *pattern)
{
    glob_t files = {0};
    char *path = xasprintf("/proc/%d/%s", (int)process, pattern);
    (void)glob(path, GLOB_NOSORT, NULL, &files);
    free(path);
    return files;
}

static bool has_socket(pid_t process, const char *inode)
{
    char *wanted = xasprintf("socket:[%s]", inode);
    glob_t files = list_files(process, "fd/*");
    bool is_found = false;
    for (size_t i = 0; i < files.gl_pathc && !is_found; i++) {
        char target[LINE_BYTES] = "";
        is_found = readlink(files.gl_pathv[i], target, sizeof target - 1) > 0 &&
                   strcmp(target, wanted) == 0;
    }
    globfree(&files);
    free(wanted);
    return is_found;
}

typedef struct {
    pid_t *items;
    size_t n, capacity;
} pids_t;

static void add_pid(pids_t *pids, pid_t process)
{
    pids->items = xgrow(pids->items, &pids->capacity, pids->n + 1, sizeof process);
    pids->items[pids->n++] = process;
}

static void add_children(pids_t *pids, pid_t parent)
{
    glob_t files = list_files(parent, "task/*/children");
    for (size_t i = 0; i < files.gl_pathc; i++) {
        FILE *file = fopen(files.gl_pathv[i], "re");
        if (!file) {
            continue;
        }
        for (char child[sizeof "2147483647"]; fscanf(file, "%10s", child) == 1;) {
            add_pid(pids, (pid_t)strtol(child, NULL, 10));
        }
        (void)fclose(file);
    }
    globfree(&files);
}

/* The server may be a descendant, as under `npm start`. */
static bool belongs_to(pid_t program, const char *inode)
{
    pids_t pids = {0};
    add_pid(&pids, program);
    bool is_found = false;
    for (size_t i = 0; i < pids.n && !is_found; i++) {
        is_found = has_socket(pids.items[i], inode);
        add_children(&pids, pids.items[i]);
    }
    free(pids.items);
    return is_found;
}

/* ---- the verdict ---- */

/* If nothing listens on loopback itself, a wildcard socket has accepted the connection, so it counts whoever owns it,
 * as with `docker run -p`. Otherwise, another process, even the worker, may use the port on another interface. */
static char *find_open_address(uint16_t port, pid_t program)
{
    port_listeners_t listeners = {0};
    read_table(&listeners, "/proc/net/tcp", port);
    read_table(&listeners, "/proc/net/tcp6", port);
    char *address = NULL;
    for (size_t i = 0; i < listeners.open_n && !address; i++) {
        const char *host = listeners.open[i].host;
        bool is_wildcard = strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
        if ((is_wildcard && !listeners.has_loopback) ||
            belongs_to(program, listeners.open[i].inode)) {
            address = host_port_join_number(NULL, host, port);
        }
    }
    free(listeners.open);
    return address;
}

char *bridge_exposure_check(const bridge_address_t *address, pid_t program)
{
    char *open = address->path[0] ? NULL : find_open_address(address->port, program);
    if (!open) {
        return NULL;
    }
    char *error =
        xasprintf("the program was stopped, because it listens on %s, where other hosts "
                  "can call it without credentials. Make it listen only on %s. If probes "
                  "or scrapers need that port, set QUORAL_ALLOW_OPEN_PROGRAM=true instead",
                  open, address->host);
    free(open);
    return error;
}
