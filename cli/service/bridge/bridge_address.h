/* bridge_address: the local address of a --proxy or an --upstream. Pure; a plain value. */
#pragma once

#include <netinet/in.h>
#include <stdbool.h>
#include <sys/un.h>

typedef struct {
    char host[INET6_ADDRSTRLEN]; /* "localhost", or a loopback address without brackets */
    uint16_t port;
    /* Empty for TCP. As in libzmq, a leading '@' stands for the abstract namespace. */
    char path[sizeof((struct sockaddr_un){0}).sun_path];
} bridge_address_t;

typedef union {
    struct sockaddr_in6 v6;
    struct sockaddr_in v4;
    struct sockaddr any;
} loopback_address_t;

/* Converts a numeric host for the socket calls. Returns false unless it is a loopback address. */
bool bridge_address_parse_ip(const char *host, uint16_t port, loopback_address_t *address);
/* Returns whether the text begins with tcp:// or ipc://. */
bool bridge_address_is_zeromq(const char *text);
/* These take "tcp://HOST:PORT" or "ipc://PATH", and the parts of a URL, respectively. They return NULL, or a static
 * error, also if the host is not on the loopback interface. */
const char *bridge_address_parse(bridge_address_t *self, const char *text)
    __attribute__((warn_unused_result));
const char *bridge_address_init(bridge_address_t *self, const char *host, uint16_t port)
    __attribute__((warn_unused_result));
