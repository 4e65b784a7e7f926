/* client_target_shell: turns an endpoint into the numeric URLs that a libzmq socket tries, one after another. Not pure;
 * embedded in the socket's owner. */
#pragma once

#include "client/native/connection/client_lookup_shell.h"

typedef struct {
    char *url;
    bool is_name;
    client_lookup_t *lookup; /* poll its descriptor while it is set */
    struct addrinfo *addresses;
    client_dial_order_t order;
    size_t tried;
} client_target_t; /* zero-initialized has no URLs */

void client_target_init(client_target_t *self, const char *url, client_dial_order_t order);
void client_target_deinit(client_target_t *self);
/* Returns the next URL, which the caller frees. Returns NULL if there is no other, or if `lookup` is still running. */
char *client_target_next(client_target_t *self);
