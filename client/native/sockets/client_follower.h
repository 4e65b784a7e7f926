/* client_follower: decides which addresses a followed socket is connected to (docs/guides/services.md). Pure; one
 * instance per socket.
 *
 * zmq_disconnect discards the unread messages of a peer, and libzmq does not reveal which peer a queued message came
 * from. A receiving socket therefore keeps an address that it no longer wants until several consecutive checks have
 * found the whole socket empty. A sending socket disconnects at once. So does a subscriber whose publisher has moved to
 * another IP address, because the old one may still work, and both connections would deliver every message.
 *
 * This folder is about sockets between applications, whose messages do not pass through the cluster. Workers and pools
 * share its helpers for addresses and contexts. */
#pragma once

#include "client/native/services/client_filter.h"

/* One check can find the socket empty while libzmq's I/O thread refills it from the kernel's buffer. The checks also
 * span the time in which an instance that has deregistered flushes its last messages. */
enum { CLIENT_FOLLOWER_CHECKS = 4, CLIENT_FOLLOWER_CHECK_US = 250000 };

/* The operations on the socket. */
typedef struct {
    /* Returns false if the address cannot be used. It is not tried again while an instance has it. */
    bool (*connect)(void *arg, const char *address);
    void (*disconnect)(void *arg, const char *address);
    void *arg;
    /* Optional. Returns the address to use in place of the instance's own, or NULL if that is not known yet. */
    const char *(*resolve)(void *arg, const service_instance_t *instance);
} client_follower_io_t;

typedef struct {
    char *address;
    uint64_t publisher; /* identifies the socket behind the address, for a subscriber */
    bool is_connected;
    bool is_leaving;
    unsigned empty_checks; /* consecutive, since it began to leave */
} client_followed_t;

typedef struct {
    client_follower_io_t io;
    bool is_receiver;
    bool is_subscriber;       /* set by the owner for a SUB socket */
    client_followed_t *items; /* sorted by address */
    size_t items_n;
    uint64_t check_us; /* when to call client_follower_check, or UINT64_MAX */
} client_follower_t;

void client_follower_init(client_follower_t *self, bool is_receiver, client_follower_io_t io);
/* Frees the memory without disconnecting. */
void client_follower_deinit(client_follower_t *self);

/* Applies the service's complete list of instances. Returns the number of addresses that were left out because of
 * LIMIT_FOLLOWED_ADDRESSES. */
size_t client_follower_set(client_follower_t *self, const client_filter_t *filter,
                           const service_instance_t *const *instances, size_t instances_n,
                           uint64_t now_us);
/* Reports whether the socket is empty, once `check_us` has passed. It may then disconnect addresses. */
void client_follower_check(client_follower_t *self, bool is_empty, uint64_t now_us);
