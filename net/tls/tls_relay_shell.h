/* tls_relay: TLS for libzmq's sockets, since libzmq has none. The relay terminates TLS and gives libzmq one local
 * connection (net/private_socket_shell.h) for each remote one.
 *
 * When either connection closes, the relay closes the other. A failed attempt to connect reaches libzmq as a connection
 * that closes at once. So socket monitors report lost members as they do without TLS.
 *
 * One thread copies the bytes, and another does the handshakes. Both start with the first target or listener. */
#pragma once

#include "net/tls/tls_log_shell.h"
#include "net/tls/tls_session.h"

typedef struct tls_relay tls_relay_t;

typedef struct {
    /* The relay takes ownership of both. Without `server` it cannot listen. Without `client` it presents no
     * certificate, trusts the system's CAs, and takes its other settings from the next field, whose strings must
     * outlive the relay. */
    tls_files_t *server, *client;
    tls_cfg_t client_defaults;
    /* If a client's certificate has addresses or DNS names, one of them must match the client's address. */
    bool checks_origin;
    /* The members share a cluster secret. http:// URLs then use TLS too, and a server's certificate is verified for
     * TLS_MEMBER_HOST instead of the URL's host. */
    bool has_secret;
    uint64_t greeting_us; /* the time a dialed member has to send a byte; 0 = 5 s */
    /* Called from any thread. */
    tls_log_fn_t log;
    void *log_context;
    /* Optional. Called on the relay's thread with the result of each incoming handshake. */
    void (*count)(void *context, bool is_accepted);
    void *count_context;
} tls_relay_cfg_t;

tls_relay_t *tls_relay_new(const tls_relay_cfg_t *cfg);
/* Call this after closing libzmq's sockets. The relay still delivers their last data, for up to a second. */
void tls_relay_destroy(tls_relay_t **self_p);

/* Returns the private listener on which libzmq accepts all incoming connections, or -1 with errno set. The caller owns
 * it and must refuse other processes on it. Call this only once. */
int tls_relay_open_inbound(tls_relay_t *self);
/* Takes ownership of a TCP listener. With `may_be_plain`, each client may use TLS or not. Call this only after the
 * function above. */
void tls_relay_listen(tls_relay_t *self, int fd, bool may_be_plain);

/* Returns whether all connections must use the relay, whatever their URL. Accepts NULL. */
bool tls_relay_is_required(const tls_relay_t *self);
/* Connects to an https://host:port URL at one of the host's IP addresses, and reconnects until the returned private
 * listener is closed. The caller owns the listener and must refuse other processes on it. Returns -1 if the URL is
 * invalid or there is no listener. Thread-safe.
 *
 * A spare is meant to replace a connection that may be losing packets. It is not dialed while all other attempts at
 * that destination have a TCP connection that shows no loss. */
int tls_relay_connect(tls_relay_t *self, const char *url, const char *address, bool is_spare);
/* Returns why the last attempt to connect there failed, or NULL if none did. The caller frees it. Thread-safe. */
char *tls_relay_last_error(tls_relay_t *self, const char *url, const char *address);
/* Returns whether either side rejected the other's certificate in that attempt. Thread-safe. */
bool tls_relay_is_rejected(tls_relay_t *self, const char *url, const char *address);
