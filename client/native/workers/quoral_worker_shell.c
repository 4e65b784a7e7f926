#include "client/native/workers/quoral_worker_shell.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>
#include <zmq.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_address.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/workers/client_failing.h"
#include "client/native/workers/client_signals_shell.h"
#include "base/time/time_units.h"

enum {
    DRAIN_MS = 10000,
    /* A PUSH socket confirms a drain when it disconnects, and flushes its queue after that. */
    PULL_QUIET_MS = 1000,
    SIGNAL_CHECK_US = 1000000,
};

_Static_assert(offsetof(quoral_worker_options_t, concurrency) % _Alignof(quoral_worker_options_t) ==
                   0,
               "a new field must not lie in the uninitialized padding of an older program");

struct quoral_worker {
    quoral_client_t *client;
    quoral_service_t *service;
    quoral_service_options_t callbacks; /* only is_ready, on_state and arg are set */
    client_service_extras_t extras;     /* its key is borrowed until the instance is created */
    client_binding_t binding;
    client_failing_t failing;
    client_monitor_t *monitor; /* NULL unless the worker belongs to quoral_serve */
    char host[INSTANCE_HOST_BYTES_MAX + 1];
    uint32_t drain_ms;
    int widen_fd; /* borrowed */
    int gone_fd;
    atomic_bool is_gone;
    atomic_ullong drained_us; /* when its drain ended, and later when it deregistered */

    client_signal_listener_t listener; /* unused if its `arg` is NULL */
    uint64_t signal_check_us;          /* only for the client's thread */
    atomic_uint signals_n;
    atomic_bool
        has_service; /* the listener comes first, so that a registered instance always drains */

    /* Only for the owner of a libzmq socket. */
    void *socket;
    uint32_t quiet_ms; /* 0 if the socket only sends */
    bool is_finished;
};

/* ---- other threads ---- */

static bool is_ready(void *arg)
{
    const quoral_worker_t *self = arg;
    return self->callbacks.is_ready(self->callbacks.arg);
}

static void on_state(void *arg, quoral_service_t *service, quoral_service_state_t state)
{
    quoral_worker_t *self = arg;
    if (state >= QUORAL_SERVICE_LEAVING) {
        self->drained_us = client_now_us();
    }
    if (state == QUORAL_SERVICE_GONE) {
        self->is_gone = true;
        client_signal(self->gone_fd);
    }
    if (self->callbacks.on_state) { /* last, because it may destroy the worker */
        self->callbacks.on_state(self->callbacks.arg, service, state);
    }
}

static void check_signal_handler(quoral_worker_t *self, uint64_t now_us, uint64_t *deadline_us)
{
    if (!self->listener.arg || !self->client->on_log) {
        return;
    }
    if (now_us >= self->signal_check_us) {
        self->signal_check_us = now_us + SIGNAL_CHECK_US;
        if (client_signals_note_replacement()) {
            client_list_add(&self->client->log_lines,
                            xstrdup("the worker's signal handler was replaced, so SIGTERM will not "
                                    "drain it; with CZMQ, call zsys_init before you start the "
                                    "worker, or set no_signals to handle signals yourself"));
        }
    }
    *deadline_us = earlier(*deadline_us, self->signal_check_us);
}

static bool refresh(void *arg, instance_t *value, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_worker_t *self = arg;
    check_signal_handler(self, now_us, deadline_us);
    char *line = self->monitor
                     ? client_monitor_check(self->monitor, &self->failing, now_us, deadline_us)
                     : NULL;
    if (line && self->client->on_log) {
        client_list_add(&self->client->log_lines, line);
    } else {
        free(line);
    }
    bool was_failing = value->is_failing;
    value->is_failing = client_failing_step(&self->failing, now_us, deadline_us);
    char *address = client_binding_check(&self->binding, self->client, now_us, deadline_us);
    if (!address || strcmp(address, value->address) == 0) {
        free(address);
        return value->is_failing != was_failing;
    }
    if (self->client->on_log) {
        client_list_add(
            &self->client->log_lines,
            xasprintf("the worker's address has changed from %s to %s", value->address, address));
    }
    free(value->address);
    value->address = address;
    return true;
}

static bool may_register(void *arg, uint64_t now_us, uint64_t *deadline_us)
{
    quoral_worker_t *self = arg;
    return client_binding_settle(&self->binding, self->client, self->widen_fd, now_us, deadline_us);
}

bool client_worker_widen(quoral_worker_t *self)
{
    return client_binding_widen(&self->binding, self->client);
}

void client_worker_note_result(quoral_worker_t *self, quoral_code_t code, uint64_t now_us)
{
    if (client_failing_note(&self->failing, code, now_us)) {
        client_signal(self->client->wake_fd);
    }
}

void client_worker_note_stream(quoral_worker_t *self, uint64_t now_us)
{
    if (client_failing_note_stream(&self->failing, now_us)) {
        client_signal(self->client->wake_fd);
    }
}

static void obey_signals(quoral_worker_t *self)
{
    unsigned signals_n = self->has_service ? self->signals_n : 0;
    if (signals_n > 1) {
        client_service_leave(self->service);
    } else if (signals_n == 1) {
        client_service_drain(self->service, self->drain_ms, false);
    }
}

static void on_signal(void *arg)
{
    quoral_worker_t *self = arg;
    self->signals_n++;
    obey_signals(self);
}

/* ---- running ---- */

bool client_worker_gives_up(quoral_worker_t *self)
{
    bool is_overdue = client_now_us() >= self->drained_us + (uint64_t)self->drain_ms * US_PER_MS;
    if (is_overdue) {
        client_borrowed_log(self->client,
                            "instance %s stops with unread messages, %u ms after its drain ended; "
                            "raise drain_ms if it needs more time",
                            quoral_service_instance(self->service), self->drain_ms);
    }
    return is_overdue;
}

bool quoral_worker_is_running(quoral_worker_t *self)
{
    if (!self || client_is_inherited(self->client) || self->is_finished) {
        return false;
    }
    if (!self->is_gone) {
        return true;
    }
    bool has_input = self->quiet_ms && client_borrowed_has_input(self->socket, self->quiet_ms) > 0;
    self->is_finished = !has_input || client_worker_gives_up(self);
    return !self->is_finished;
}

bool quoral_worker_wait(quoral_worker_t *self)
{
    if (!self) {
        return client_refuse_missing(CLIENT_MISSING_WORKER);
    }
    if (client_is_inherited(self->client)) {
        return false;
    }
    if (client_is_own_thread(self->client)) {
        return client_refuse("quoral_worker_wait cannot be called from a callback");
    }
    while (quoral_worker_is_running(self)) {
        zmq_pollitem_t items[] = {
            {.socket = self->socket, .events = self->quiet_ms ? ZMQ_POLLIN : ZMQ_POLLOUT},
            {.fd = self->gone_fd, .events = ZMQ_POLLIN}};
        int ready = zmq_poll(items, 2, -1);
        if (ready < 0 && errno != EINTR) {
            return client_refuse("waiting for the socket failed: %s", zmq_strerror(errno));
        }
        if (ready > 0 && items[0].revents) {
            return true;
        }
    }
    client_clear_error();
    return false;
}

int quoral_worker_fd(quoral_worker_t *self)
{
    return self && !client_is_inherited(self->client) ? self->gone_fd : -1;
}

quoral_service_t *quoral_worker_service(quoral_worker_t *self)
{
    return self && !client_is_inherited(self->client) ? self->service : NULL;
}

/* ---- binding and registering ---- */

static bool bind_socket(void *socket, const char *endpoint, bool is_ipv6,
                        char bound[CLIENT_BINDING_ENDPOINT_BYTES])
{
    if (is_ipv6) {
        client_borrowed_swap(socket, ZMQ_IPV6, 1);
    }
    size_t size = CLIENT_BINDING_ENDPOINT_BYTES;
    return client_borrowed_call(zmq_bind, socket, endpoint) &&
           zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, bound, &size) == 0;
}

static void unbind_socket(void *socket, const char *bound)
{
    client_borrowed_call(zmq_unbind, socket, bound);
}

bool client_worker_read_key(const char *secret_key, uint8_t key[CURVE_KEY_BYTES])
{
    return curve_key_decode(slice_str(secret_key), key) ||
           client_refuse("secret_key is not 40 characters of Z85");
}

static bool use_curve(void *socket, const char *secret_key)
{
    uint8_t decoded[CURVE_KEY_BYTES];
    if (!client_worker_read_key(secret_key, decoded)) {
        return false;
    }
    int yes = 1;
    bool is_set = zmq_setsockopt(socket, ZMQ_CURVE_SECRETKEY, decoded, sizeof decoded) == 0 &&
                  zmq_setsockopt(socket, ZMQ_CURVE_SERVER, &yes, sizeof yes) == 0;
    explicit_bzero(decoded, sizeof decoded);
    return is_set || client_refuse("libzmq was built without CURVE support");
}

/* Appends the zone to a copy of the metadata in `entries`. Returns false after setting quoral_error. */
static bool add_zone(quoral_service_options_t *service, const char *zone,
                     quoral_metadata_t entries[INSTANCE_METADATA_MAX])
{
    if (service->metadata_n >= INSTANCE_METADATA_MAX) {
        return client_refuse("metadata and zone together have more than %d entries",
                             INSTANCE_METADATA_MAX);
    }
    if (!service->metadata && service->metadata_n > 0) {
        return client_refuse("metadata is NULL, but metadata_n is %zu", service->metadata_n);
    }
    for (size_t i = 0; i < service->metadata_n; i++) {
        entries[i] = service->metadata[i];
        if (entries[i].name && strcmp(entries[i].name, "zone") == 0) {
            return client_refuse("the zone is given both as an option and in the metadata");
        }
    }
    entries[service->metadata_n++] = (quoral_metadata_t){"zone", zone};
    service->metadata = entries;
    return true;
}

static bool register_address(quoral_worker_t *self, const char *address,
                             quoral_service_options_t service,
                             const quoral_worker_options_t *options)
{
    const char *problem = client_address_problem(address);
    if (problem) {
        return client_refuse("cannot register the address %s: %s", address, problem);
    }
    quoral_metadata_t entries[INSTANCE_METADATA_MAX];
    if (options->zone && options->zone[0] && !add_zone(&service, options->zone, entries)) {
        return false;
    }
    service.address = address;
    service.is_ready = service.is_ready ? is_ready : NULL;
    service.on_state = on_state;
    service.arg = self;
    self->service = client_service_new(self->client, &service, options->plan, &self->extras);
    self->has_service = self->service != NULL;
    obey_signals(self);
    return self->has_service;
}

static bool handle_signals(quoral_worker_t *self)
{
    self->listener = (client_signal_listener_t){.on_signal = on_signal, .arg = self};
    if (!client_signals_add(&self->listener)) {
        self->listener.arg = NULL;
        return client_refuse("cannot start a thread for SIGTERM and SIGINT");
    }
    return true;
}

static bool adopt_socket(quoral_worker_t *self, const quoral_worker_options_t *options)
{
    int type = client_borrowed_type(self->socket);
    if (type < 0) {
        return false;
    }
    if (type == ZMQ_REP || type == ZMQ_ROUTER || type == ZMQ_PULL) {
        self->quiet_ms = type == ZMQ_PULL ? PULL_QUIET_MS : CLIENT_WORKER_QUIET_MS;
    } else if (type != ZMQ_PUSH && type != ZMQ_PUB && type != ZMQ_XPUB) {
        return client_refuse("a worker's socket must be REP, ROUTER, PULL, PUSH, PUB or XPUB");
    }
    if (options->secret_key && !use_curve(self->socket, options->secret_key)) {
        return false;
    }
    /* CZMQ's default of 0 would discard the last messages, and with -1, a stalled peer would block the exit. */
    if (client_borrowed_get(self->socket, ZMQ_LINGER) <= 0) {
        client_borrowed_swap(self->socket, ZMQ_LINGER, CLIENT_WORKER_LINGER_MS);
    }
    if (client_borrowed_get(self->socket, ZMQ_TCP_KEEPALIVE) < 0) {
        client_borrowed_swap(self->socket, ZMQ_TCP_KEEPALIVE, 1);
        client_borrowed_swap(self->socket, ZMQ_TCP_KEEPALIVE_IDLE, CLIENT_KEEPALIVE_IDLE_S);
        client_borrowed_swap(self->socket, ZMQ_TCP_KEEPALIVE_INTVL, CLIENT_KEEPALIVE_INTERVAL_S);
        client_borrowed_swap(self->socket, ZMQ_TCP_KEEPALIVE_CNT, CLIENT_KEEPALIVE_PROBES);
    }
    return true;
}

static bool start(quoral_worker_t *self, const quoral_service_options_t *service,
                  const quoral_worker_options_t *options, bool may_confine)
{
    if (self->gone_fd < 0) {
        return client_refuse("cannot create a file descriptor: %s", zmq_strerror(errno));
    }
    char *address = client_binding_open(&self->binding, self->client, options->bind,
                                        service->address, may_confine);
    self->extras.may_register = self->binding.is_confined ? may_register : NULL;
    bool is_started = address && (options->no_signals || handle_signals(self)) &&
                      register_address(self, address, *service, options);
    if (is_started) {
        client_borrowed_log(self->client, "instance %s of %s has the address %s",
                            quoral_service_instance(self->service), service->name, address);
    } else if (address) {
        self->binding.target.unbind(self->binding.target.socket, self->binding.bound);
    }
    free(address);
    return is_started;
}

static void warn_if_security_is_expected(quoral_client_t *client, const char *name)
{
    const char *value = secure_getenv("QUORAL_SECURE_WORKERS");
    if (value && strcmp(value, "true") == 0) {
        client_borrowed_log(client,
                            "the socket of %s accepts any caller, because QUORAL_SECURE_WORKERS "
                            "does not apply to quoral_worker_new; use quoral_serve, or protect the "
                            "socket with CURVE and a ZAP handler",
                            name);
    }
}

quoral_worker_t *client_worker_new(quoral_client_t *client, const client_bindable_t *target,
                                   const quoral_service_options_t *service,
                                   const quoral_worker_options_t *given,
                                   const client_worker_traits_t *traits)
{
    if (!client_check(client)) {
        return NULL;
    }
    if (!service) {
        return client_refuse("the service's options are NULL");
    }
    quoral_worker_options_t options;
    if (!client_read_options(given, &options, sizeof options, "quoral_worker_options_t")) {
        return NULL;
    }
    if (options.concurrency || options.stats || options.secure) {
        return client_refuse("secure, concurrency and stats are options of quoral_serve only");
    }
    quoral_worker_t *self = xcalloc(1, sizeof *self);
    self->client = client;
    self->callbacks = (quoral_service_options_t){
        .is_ready = service->is_ready, .on_state = service->on_state, .arg = service->arg};
    self->drain_ms = service->drain_ms ? service->drain_ms : DRAIN_MS;
    self->binding.target = *target;
    self->socket = traits->is_own_socket ? target->socket : NULL;
    self->monitor = traits->monitor;
    self->widen_fd = traits->widen_fd;
    if (traits->is_own_socket && !adopt_socket(self, &options)) {
        free(self);
        return NULL;
    }
    bool is_unprotected =
        traits->is_own_socket && client_borrowed_get(self->socket, ZMQ_MECHANISM) == ZMQ_NULL;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    self->extras = (client_service_extras_t){
        .curve_key = traits->curve_key,
        .host = gethostname(self->host, sizeof self->host - 1) == 0 ? self->host : NULL,
        .started_ms = (uint64_t)now.tv_sec * MS_PER_S + (uint64_t)now.tv_nsec / NS_PER_MS,
        .is_open = traits->is_open || (is_unprotected && client->has_keys),
        .reads_headers = traits->reads_headers,
        .serves_http = traits->serves_http,
        .outlasts_drain = !traits->is_own_socket,
        .has_stats = traits->monitor != NULL,
        .takes_cancel = !traits->is_own_socket,
        .refresh = refresh};
    self->gone_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (!start(self, service, &options, traits->may_confine)) {
        quoral_worker_destroy(&self);
    } else if (is_unprotected) {
        warn_if_security_is_expected(client, service->name);
    }
    return self;
}

quoral_worker_t *quoral_worker_new(quoral_client_t *client, void *socket,
                                   const quoral_service_options_t *service,
                                   const quoral_worker_options_t *options)
{
    client_bindable_t target = {.bind = bind_socket, .unbind = unbind_socket, .socket = socket};
    quoral_worker_t *self = client_worker_new(client, &target, service, options,
                                              &(client_worker_traits_t){.is_own_socket = true});
    client_refusal_keep(CLIENT_MISSING_WORKER);
    return self;
}

void quoral_worker_destroy(quoral_worker_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_worker_t *self = *self_p;
    *self_p = NULL;
    if (client_is_inherited(self->client)) {
        return;
    }
    if (self->listener.arg) {
        client_signals_remove(&self->listener);
    }
    quoral_service_destroy(&self->service);
    pthread_mutex_lock(&self->client->lock);
    client_scope_deinit(&self->binding.scope, self->client->session, client_now_us());
    pthread_mutex_unlock(&self->client->lock);
    if (self->gone_fd >= 0) {
        close(self->gone_fd);
    }
    free(self);
}
