#include "server/listeners/node_native_shell.h"

#include <netinet/in.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "actors/runtime/libc/admission_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

typedef struct {
    zmq_gateway_shell_t *shell;
    connection_kind_t kind;
    uint32_t port; /* the first TCP port; 0 = none */
} native_listener_t;

static char *take(void *context, const url_t *url, int fd)
{
    native_listener_t *self = context;
    admission_listen(fd, self->kind);
    if (self->kind == CONNECTION_NATIVE) {
        zmq_gateway_shell_requests(self->shell, fd);
    } else {
        zmq_gateway_shell_events(self->shell, fd);
    }
    if (!url_is_unix(url) && self->port == 0) {
        self->port = (uint32_t)strtoul(url->port, NULL, 10);
    }
    return NULL;
}

static void report_request_port(const node_native_t *self, uint32_t port)
{
    zmq_gateway_set_port(self->core, port);
    for (api_t *const *api = self->grpc_apis; *api; api++) {
        api_set_native_port(*api, port);
    }
}

/* ---- handover ---- */

static void log_handover(const node_native_t *self, const url_t *url, flag_t flag)
{
    char *text =
        xasprintf("closed the unused ZeroMQ port %s, because another member on this host is "
                  "configured to listen there; set --%s to serve ZeroMQ clients elsewhere",
                  url->text, flag_info(flag)->name);
    log_write(self->log, LEVEL_WARN, LOG_HERE, text, NULL);
    free(text);
}

/* Returns whether a flag gives a ZeroMQ address, which shows that clients are expected. */
static bool has_zeromq_address(const options_t *options)
{
    return (!options->native_is_derived && options->listen_native.count > 0) ||
           (!options->publish_is_derived && options->listen_publish.count > 0) ||
           options->advertise_publish.count > 0;
}

static handover_answer_t release_port(void *context, const url_t *wanted, bool is_permitted)
{
    node_native_t *self = context;
    bool is_request = self->derived_request && urls_collide(self->derived_request, wanted);
    bool is_publish = self->derived_publish && urls_collide(self->derived_publish, wanted);
    if (!is_request && !is_publish) {
        return HANDOVER_NOT_HELD;
    }
    if (!is_permitted) {
        return HANDOVER_OTHER_USER;
    }
    if (zmq_gateway_shell_is_used(self->shell) || has_zeromq_address(self->options)) {
        return HANDOVER_IN_USE;
    }
    if (is_request) {
        zmq_gateway_shell_close_requests(self->shell);
        report_request_port(self, 0);
        log_handover(self, self->derived_request, FLAG_LISTEN_NATIVE);
        self->derived_request = NULL;
    } else {
        zmq_gateway_shell_close_events(self->shell);
        sessions_set_publish_port(zmq_gateway_sessions(self->core), 0);
        log_handover(self, self->derived_publish, FLAG_LISTEN_PUBLISH);
        self->derived_publish = NULL;
    }
    return HANDOVER_RELEASED;
}

static void on_handover_request(void *context)
{
    node_native_t *self = context;
    port_handover_serve(self->handover, release_port, self);
}

static void offer_handover(node_native_t *self)
{
    if (!self->derived_request && !self->derived_publish) {
        return;
    }
    self->handover = port_handover_new(&self->options->listen_client.items[0]);
    if (self->handover) {
        zmq_gateway_shell_watch(self->shell, port_handover_fd(self->handover), on_handover_request,
                                self);
    }
}

static const url_t *derived_url(const urls_t *urls, bool is_derived)
{
    return is_derived && urls->count > 0 ? &urls->items[0] : NULL;
}

char *node_native_listen(node_native_t *self, node_listeners_t *listeners)
{
    const options_t *options = self->options;
    native_listener_t requests = {.shell = self->shell, .kind = CONNECTION_NATIVE};
    native_listener_t events = {.shell = self->shell, .kind = CONNECTION_SUBSCRIBER};
    bool is_open = false;
    zmq_gateway_shell_attach(self->shell, self->core);
    self->derived_request = derived_url(&options->listen_native, options->native_is_derived);
    self->derived_publish = derived_url(&options->listen_publish, options->publish_is_derived);
    offer_handover(self); /* before the ports are bound, so that their holder can always be found */
    char *error =
        node_listeners_hand_over(listeners, FLAG_LISTEN_NATIVE, take, &requests, &is_open);
    report_request_port(self, is_open ? requests.port : 0);
    self->derived_request = is_open ? self->derived_request : NULL;
    if (!error) {
        error = node_listeners_hand_over(listeners, FLAG_LISTEN_PUBLISH, take, &events, &is_open);
        sessions_set_publish_port(zmq_gateway_sessions(self->core), is_open ? events.port : 0);
        self->derived_publish = is_open ? self->derived_publish : NULL;
    }
    return error;
}

void node_native_deinit(node_native_t *self)
{
    port_handover_destroy(&self->handover);
}
