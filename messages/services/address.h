/* address: parses the address that an instance has registered, such as "tcp://10.0.0.7:5555", "10.0.0.7:80",
 * "http://web1.example.com/" or "[::1]:5". DNS, Prometheus targets, templates and a service's health all use it, so
 * that they agree on the host and the port. Pure. */
#pragma once

#include "base/slice.h"

typedef enum {
    ADDRESS_UNUSABLE, /* a Unix socket, a wildcard address or invalid text */
    ADDRESS_IPV4,
    ADDRESS_IPV6,
    ADDRESS_NAME
} instance_address_kind_t;

typedef struct {
    instance_address_kind_t kind;
    bool is_unix_socket;
    slice_t host;   /* points into the text; without brackets */
    uint8_t ip[16]; /* IPv4 uses the first four bytes */
    uint16_t port;  /* 0 = no port, and no default for the scheme */
} address_t;

address_t address_read(const char *text);
/* Returns a keyed hash of the IP address, or 0 if it is none. */
uint64_t address_ip_hash(const address_t *self);
/* Returns true if the text is a valid host name: labels of letters, digits, hyphens and underscores. */
bool address_is_host_name(slice_t text);
/* `ip` has 4 or 16 bytes. */
bool address_is_loopback(slice_t ip);
