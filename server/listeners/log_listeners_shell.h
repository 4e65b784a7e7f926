/* log_listeners: writes etcd's log lines about the addresses that a member serves. Scripts and test containers wait for
 * these lines, so the messages must stay exactly as they are in etcd. The main thread fills in the struct before the
 * actors start; after that it is only read. */
#pragma once

#include "actors/gateway/gateway_shell.h"
#include "server/log/log_shell.h"
#include "store/wal/wal_recover.h"

typedef struct {
    log_t *log;
    wal_identity_t identity;
    struct log_listener {
        bool has_tls;
        const char *traffic; /* "grpc", "http" or "grpc+http" */
        char *address;
    } * clients; /* logged when the member is ready */
    size_t count, capacity;
} log_listeners_t; /* set the first two fields, and zero the rest */

void log_listeners_deinit(log_listeners_t *self);

/* Both borrow a listening socket. Listeners for peers and metrics are logged at once. */
void log_listeners_add_peer(log_t *log, int fd);
void log_listeners_add(log_listeners_t *self, listener_kind_t kind, listener_tls_mode_t tls_mode,
                       int fd);

/* Writes a core's log line. As in etcd, the line that reports readiness is preceded by one about publishing the member,
 * and followed by one for each client listener. */
void log_listeners_write(const log_listeners_t *self, log_level_t level, const char *caller,
                         const char *text, const log_field_t *fields);
