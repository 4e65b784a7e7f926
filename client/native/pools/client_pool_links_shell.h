/* client_pool_links_shell: the connections of a pool. Uses libzmq and epoll; embedded in a quoral_pool_t, whose lock
 * lets the sockets move between threads.
 *
 * A link is one DEALER socket for one connection, with its monitor. It never reconnects, so every message and event on
 * it belongs to that connection. A probe precedes it, to learn whether the worker understands PINGs. */
#pragma once

#include <sys/epoll.h>

#include "client/native/connection/client_credentials_shell.h"
#include "client/native/pools/client_pool_frames_shell.h"

typedef struct client_pool_link client_pool_link_t;

typedef struct {
    quoral_client_t *client; /* for its log and its credential */
    uint64_t log_us;         /* nothing is logged before this time */
    void *context;
    int epoll_fd; /* the owner may add descriptors, with `data.u64` 0 */
    /* The pool's own keys, for every worker. If `server` is empty, the client's key pair, for secured workers. */
    client_credentials_t keys;
    uint64_t key_changes; /* client_rotation_t.changes when the client's key pair was copied */
    int heartbeat_timeout_ms;
    uint64_t check_us; /* when client_pool_links_check is due */
    client_pool_link_t *slots[CLIENT_POOL_LINKS_MAX];
    size_t slots_n; /* all later slots are free */
    uint64_t next_number;
    /* Some link must be read before anybody waits on `epoll_fd`, because ZMQ_FD signals only changes. */
    bool is_unread;
    client_pool_frames_t frames;
} client_pool_links_t;

typedef struct {
    struct epoll_event
        items[2 * LIMIT_POOL_CONNECTIONS + 1]; /* further ones come with the next wait */
    int n;
} client_pool_events_t;

/* Returns 0, or -1 with errno set. Call client_pool_links_deinit in either case. */
int client_pool_links_init(client_pool_links_t *self, quoral_client_t *client,
                           const quoral_pool_options_t *options)
    __attribute__((warn_unused_result));
/* All links must be closed. */
void client_pool_links_deinit(client_pool_links_t *self);
client_pool_io_t client_pool_links_io(client_pool_links_t *self);

/* Takes over the client's credential if that has changed, and then retires the secured workers. Returns whether
 * client_pool_workers_update must follow. Call it before client_pool_step, which would fail denied requests. */
bool client_pool_links_follow_credential(client_pool_links_t *self, client_pool_workers_t *workers);

/* Waits for events. This function alone needs no lock. */
void client_pool_links_wait(const client_pool_links_t *self, int timeout_ms,
                            client_pool_events_t *events);
/* Marks the links that have events as unread. Events of links that have been closed since are ignored. */
void client_pool_links_mark(client_pool_links_t *self, const client_pool_events_t *events);
/* Marks the links of idle workers, which signal nothing until they are read again. Call it some time after a read. */
void client_pool_links_mark_deferred(client_pool_links_t *self);
/* Passes the replies and connection events of the unread links to the pool. */
void client_pool_links_read(client_pool_links_t *self, client_pool_t *pool, uint64_t now_us);
/* Logs the workers of client_pool_workers_next_unreached. The client's thread calls on_log later, without a lock. */
void client_pool_links_log_unreached(const client_pool_links_t *self,
                                     client_pool_workers_t *workers);
/* Checks that the workers are alive, and reports the lost ones to the pool. Call it at `check_us`. */
void client_pool_links_check(client_pool_links_t *self, client_pool_t *pool, uint64_t now_us);
