/* gateway: the event loop of the gRPC gateway. It waits for listening sockets, client sockets and the actor's mailbox.
 * Uses sockets and the clock; the protocols are implemented by pure connection objects (conn.h).
 *
 * Each turn reads every ready socket into its connection, steps the actor's core, and then writes once to every
 * connection that has output. The gateway actor's thread owns the gateway once gateway_loop starts. */
#pragma once

#include "actors/gateway/discovery/directory_feed.h"
#include "actors/gateway/discovery/dns_sockets_shell.h"
#include "actors/gateway/grpc/conn.h"
#include "actors/gateway/gateway_group_shell.h"
#include "actors/gateway/gateway_tls_shell.h"
#include "actors/gateway/web/pages.h"
#include "actors/runtime/actor_shell.h"

typedef struct gateway gateway_t;

/* The protocols that a listening socket serves. */
typedef enum {
    LISTENER_CLIENTS, /* gRPC and HTTP */
    LISTENER_GRPC,    /* only gRPC, because HTTP has its own port */
    LISTENER_HTTP,    /* only HTTP */
    LISTENER_METRICS, /* only metrics and health checks */
    LISTENER_HEALTH,  /* only health checks */
    LISTENER_KIND_COUNT
} listener_kind_t;

/* Whether a listening socket uses TLS. */
typedef enum {
    LISTENER_TLS_OFF,
    LISTENER_TLS_REQUIRED,
    LISTENER_TLS_OPTIONAL, /* detected per connection: http and https share one address */
    LISTENER_TLS_MODE_COUNT
} listener_tls_mode_t;

typedef struct {
    conn_env_t env;            /* whatever it borrows must outlive the gateway */
    const http_pages_t *pages; /* NULL = HTTP clients are disconnected */
    gateway_tls_cfg_t tls;
    size_t connections_max; /* at most LIMIT_CONNECTIONS */
    size_t
        anonymous_max; /* connections without a certificate or a login; 0 = they are not limited */
    bool names_users;  /* client certificates identify users */
    directory_feed_cfg_t services;
    bool dns_without_login; /* answer DNS queries even if authentication is enabled */
    /* Called once, on the gateway's thread, when the member starts serving clients. May be NULL. */
    void (*on_serving)(void *context);
    void *serving_context;
    /* NULL if this is the only gRPC gateway. Only the gateway with index 0 gets listeners and DNS. */
    gateway_group_t *group;
    unsigned index;
} gateway_cfg_t;

gateway_t *gateway_new(const gateway_cfg_t *cfg);
/* Takes ownership of the listening socket. Call this before the actor starts. */
void gateway_add_listener(gateway_t *self, listener_kind_t kind, listener_tls_mode_t tls_mode,
                          int fd);
/* Takes ownership of the DNS server. Call this before the actor starts. */
void gateway_add_dns(gateway_t *self, dns_sockets_t **dns_p);
/* Writes the address of a connection's client: "127.0.0.1:41636", or "@" for a Unix socket. */
void gateway_client_address(const void *conn, char text[CLIENT_ADDRESS_BYTES]);
/* Returns true if a connection's client has closed or half-closed it. */
bool gateway_client_has_hung_up(const conn_t *conn);
/* The actor's loop (runtime_cfg_t.loop, with the gateway as .loop_context). Closes all connections before it
 * returns. */
void gateway_loop(runtime_t *runtime, void *gateway);
/* For runtime_cfg_t.on_handover. */
void gateway_on_handover(void *gateway, msg_t *msg);
/* Call this after the loop has returned. Nulls the pointer. */
void gateway_destroy(gateway_t **self_p);
