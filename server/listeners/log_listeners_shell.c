#include "server/listeners/log_listeners_shell.h"

#include <netdb.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"

void log_listeners_deinit(log_listeners_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        free(self->clients[i].address);
    }
    free(self->clients);
    *self = (log_listeners_t){0};
}

/* Returns the socket's local address. The caller frees it. */
static char *local_address(int fd)
{
    union {
        struct sockaddr any;
        struct sockaddr_un file;
        struct sockaddr_storage storage; /* longer than `file`, so the path is terminated */
    } address = {.storage = {0}};
    socklen_t len = sizeof address;
    char host[NI_MAXHOST] = "";
    char port[NI_MAXSERV] = "";
    if (getsockname(fd, &address.any, &len) == 0 && address.any.sa_family != AF_UNIX) {
        (void)getnameinfo(&address.any, len, host, sizeof host, port, sizeof port,
                          NI_NUMERICHOST | NI_NUMERICSERV);
    }
    return address.any.sa_family == AF_UNIX ? xstrdup(address.file.sun_path)
                                            : host_port_join(NULL, host, port);
}

static void log_address(log_t *log, const char *text, int fd)
{
    char *address = local_address(fd);
    log_write(log, LEVEL_INFO, LOG_HERE, text, LOG_FIELDS(log_text("address", address)));
    free(address);
}

void log_listeners_add_peer(log_t *log, int fd)
{
    log_address(log, "serving peer traffic", fd);
}

static void add_client(log_listeners_t *self, listener_kind_t kind, bool has_tls, int fd)
{
    const char *traffic = kind == LISTENER_GRPC   ? "grpc"
                          : kind == LISTENER_HTTP ? "http"
                                                  : "grpc+http";
    self->clients = xgrow(self->clients, &self->capacity, self->count + 1, sizeof *self->clients);
    self->clients[self->count++] =
        (struct log_listener){.has_tls = has_tls, .traffic = traffic, .address = local_address(fd)};
}

void log_listeners_add(log_listeners_t *self, listener_kind_t kind, listener_tls_mode_t tls_mode,
                       int fd)
{
    if (kind == LISTENER_METRICS) {
        log_address(self->log, "serving metrics", fd);
        return;
    }
    if (tls_mode != LISTENER_TLS_REQUIRED) {
        add_client(self, kind, false, fd);
    }
    if (tls_mode != LISTENER_TLS_OFF) {
        add_client(self, kind, true, fd);
    }
}

void log_listeners_write(const log_listeners_t *self, log_level_t level, const char *caller,
                         const char *text, const log_field_t *fields)
{
    bool is_ready = strcmp(text, "ready to serve client requests") == 0;
    if (is_ready) {
        log_write(self->log, LEVEL_INFO, caller, "published local member to cluster through raft",
                  LOG_FIELDS(log_hex("local-member-id", self->identity.member_id),
                             log_hex("cluster-id", self->identity.cluster_id)));
    }
    log_write(self->log, level, caller, text, fields);
    for (size_t i = 0; is_ready && i < self->count; i++) {
        log_write(self->log, LEVEL_INFO, caller,
                  self->clients[i].has_tls
                      ? "serving client traffic securely"
                      : "serving client traffic insecurely; this is strongly discouraged!",
                  LOG_FIELDS(log_text("traffic", self->clients[i].traffic),
                             log_text("address", self->clients[i].address)));
    }
}
