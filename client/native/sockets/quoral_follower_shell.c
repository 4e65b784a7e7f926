#include <errno.h>
#include <stdlib.h>
#include <unistd.h>
#include <zmq.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/sockets/client_address.h"
#include "client/native/sockets/client_borrowed_shell.h"
#include "client/native/sockets/client_follower.h"
#include "client/native/sockets/client_names_shell.h"
#include "client/native/connection/client_lookup_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/client_thread_shell.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

enum {
    /* A disconnected PUSH socket delivers its queue for this long. If the peer is dead, zmq_ctx_term waits as long. */
    FLUSH_MS = 10000,
    /* A queue this short is often empty right after a receive although the kernel holds more, so a check waits for
     * libzmq's I/O thread to refill it. */
    SHORT_QUEUE = 100,
    REFILL_MS = 10,
    /* Programs that start together find no instances at first, so that is logged only after this long. */
    UNCONNECTED_US = 3 * US_PER_S,
    CONNECT_TIMEOUT_MS = 5000, /* the kernel's own retries get a minute apart */
};

/* A socket that only receives would never notice that its peer has vanished. These options close such a connection
 * after 25 s, and libzmq then reconnects. */
static const struct {
    int option, value;
} keepalive[] = {{ZMQ_TCP_KEEPALIVE, 1},
                 {ZMQ_TCP_KEEPALIVE_IDLE, 10},
                 {ZMQ_TCP_KEEPALIVE_INTVL, 5},
                 {ZMQ_TCP_KEEPALIVE_CNT, 3}};
enum { KEEPALIVE_OPTIONS = sizeof keepalive / sizeof *keepalive };

struct quoral_follower {
    quoral_client_t *client;
    quoral_discovery_t *discovery;
    int timer_fd;           /* fires at the next check, or at once after a change */
    atomic_bool is_changed; /* since the owner last read the instances */
    atomic_llong revision;  /* up to which the discovery has reported all events */
    bool has_events;        /* in the current revision; only for the client's thread */

    /* Only for the socket's owner. */
    void *socket;
    char *name;
    client_filter_t filter;
    client_follower_t core;
    client_names_t names;
    bool announces;
    bool has_logged_secured;
    size_t left_out;
    uint64_t
        report_us; /* when to log that the socket has no connections; UINT64_MAX if that is not planned */
    bool is_reported; /* since it last had one */
};

/* ---- the client's thread ---- */

static void wake_owner(quoral_follower_t *self)
{
    self->is_changed = true;
    client_timer_set(self->timer_fd, 1);
}

/* Suspects are dropped without a new revision, so an event has to wake the owner as well. */
static void on_event(void *arg, quoral_discovery_t *discovery, quoral_event_t event,
                     const quoral_instance_t *instance)
{
    (void)discovery, (void)event, (void)instance;
    quoral_follower_t *self = arg;
    self->has_events = true;
    if (!self->is_changed) {
        wake_owner(self);
    }
}

static void on_revision(void *arg, quoral_discovery_t *discovery, int64_t revision)
{
    (void)discovery;
    quoral_follower_t *self = arg;
    self->revision = revision;
    if (self->has_events) {
        self->has_events = false;
        wake_owner(self);
    }
}

/* ---- the owner's thread ---- */

static void log_problem(const quoral_follower_t *self, const char *address, const char *problem)
{
    char *printable = client_address_printable(address);
    client_borrowed_log(self->client, "cannot connect to an instance of %s at \"%s\": %s",
                        self->name, printable, problem);
    free(printable);
}

static void log_unresolved(void *arg, const char *address)
{
    log_problem(arg, address, "the host name does not resolve yet");
}

/* A proxy resolves names itself, including those that this host does not know. */
static bool has_proxy(void *socket)
{
    char empty[1]; /* any proxy's address is too long for it */
    return zmq_getsockopt(socket, ZMQ_SOCKS_PROXY, empty, &(size_t){sizeof empty}) != 0;
}

static const char *resolve_address(void *arg, const service_instance_t *instance)
{
    quoral_follower_t *self = arg;
    const char *address = instance->value.address;
    return client_address_problem(address) || !client_lookup_is_needed(address) ||
                   has_proxy(self->socket)
               ? address
               : client_names_get(&self->names, address, instance->create_revision);
}

static bool connect_address(void *arg, const char *address)
{
    quoral_follower_t *self = arg;
    const char *problem = client_address_problem(address);
    if (problem) {
        log_problem(self, address, problem);
        return false;
    }
    /* A connection keeps the options that the socket had when it was made. */
    int ipv6 = client_borrowed_get(self->socket, ZMQ_IPV6);
    client_borrowed_swap(self->socket, ZMQ_IPV6, ipv6 || client_address_is_ipv6(address));
    int timeout_ms = client_borrowed_get(self->socket, ZMQ_CONNECT_TIMEOUT);
    client_borrowed_swap(self->socket, ZMQ_CONNECT_TIMEOUT,
                         timeout_ms ? timeout_ms : CONNECT_TIMEOUT_MS);
    bool has_chosen = client_borrowed_get(self->socket, ZMQ_TCP_KEEPALIVE) >= 0;
    int before[KEEPALIVE_OPTIONS] = {0};
    for (size_t i = 0; i < KEEPALIVE_OPTIONS && !has_chosen; i++) {
        before[i] = client_borrowed_swap(self->socket, keepalive[i].option, keepalive[i].value);
    }
    bool is_connected = client_borrowed_call(zmq_connect, self->socket, address);
    if (!is_connected) {
        log_problem(self, address, zmq_strerror(errno));
    }
    for (size_t i = 0; i < KEEPALIVE_OPTIONS && !has_chosen; i++) {
        client_borrowed_swap(self->socket, keepalive[i].option, before[i]);
    }
    client_borrowed_swap(self->socket, ZMQ_CONNECT_TIMEOUT, timeout_ms);
    client_borrowed_swap(self->socket, ZMQ_IPV6, ipv6);
    return is_connected;
}

/* The connection lingers for the time that the socket has at this moment. CZMQ's default of 0 would discard a PUSH
 * socket's queue. libzmq's default has no limit, so a dead peer would block zmq_ctx_term forever. */
static void disconnect_address(void *arg, const char *address)
{
    quoral_follower_t *self = arg;
    int linger =
        client_borrowed_swap(self->socket, ZMQ_LINGER, self->core.is_receiver ? 0 : FLUSH_MS);
    client_borrowed_call(zmq_disconnect, self->socket, address);
    client_borrowed_swap(self->socket, ZMQ_LINGER, linger);
}

static void apply_instances(quoral_follower_t *self)
{
    int64_t revision = self->revision; /* read first, so that the list is at least this recent */
    quoral_instances_t *list = quoral_discovery_instances(self->discovery);
    size_t instances_n = 0;
    const service_instance_t **instances = xcalloc(quoral_instances_size(list) + 1, sizeof(void *));
    for (size_t i = 0; i < quoral_instances_size(list); i++) {
        const service_instance_t *instance = client_listed_instance(list, i);
        if (!instance->value.curve_key) {
            instances[instances_n++] = instance;
        } else if (!self->has_logged_secured &&
                   client_filter_matches(&self->filter, &instance->value)) {
            self->has_logged_secured = true;
            log_problem(self, instance->value.address, "it is a secured worker; use a pool");
        }
    }
    size_t left_out =
        client_follower_set(&self->core, &self->filter, instances, instances_n, client_now_us());
    client_names_sweep(&self->names);
    free(instances);
    quoral_instances_destroy(&list);
    if (left_out > 0 && self->left_out == 0) {
        client_borrowed_log(self->client,
                            "a socket can follow at most %d addresses, so it is not connected to "
                            "%zu of %s; use a filter",
                            LIMIT_FOLLOWED_ADDRESSES, left_out, self->name);
    }
    self->left_out = left_out;
    if (self->announces) {
        quoral_discovery_announce(self->discovery, revision);
    }
}

/* Polling a SUB socket prefetches the first frame of a message. If its peer is disconnected before the other frames
 * are read, libzmq aborts (fq.cpp, "!_more"). A socket that is empty in this sense has no such message. */
static bool is_empty(void *socket)
{
    int queue = client_borrowed_get(socket, ZMQ_RCVHWM);
    return client_borrowed_get(socket, ZMQ_RCVMORE) == 0 &&
           client_borrowed_has_input(socket, queue > 0 && queue < SHORT_QUEUE ? REFILL_MS : 0) == 0;
}

static void report_if_unconnected(quoral_follower_t *self, uint64_t now_us)
{
    bool is_connected = false;
    for (size_t i = 0; i < self->core.items_n && !is_connected; i++) {
        is_connected = self->core.items[i].is_connected;
    }
    if (is_connected) {
        self->report_us = UINT64_MAX;
        self->is_reported = false;
    } else if (now_us >= self->report_us && self->revision > 0) {
        client_borrowed_log(self->client,
                            "the socket that follows %s is waiting for a usable instance",
                            self->name);
        self->report_us = UINT64_MAX;
        self->is_reported = true;
    } else if (!self->is_reported && (self->report_us == UINT64_MAX || now_us >= self->report_us)) {
        self->report_us = now_us + UNCONNECTED_US;
    }
}

void quoral_follower_update(quoral_follower_t *self)
{
    if (!self || client_is_inherited(self->client)) {
        return;
    }
    if (atomic_exchange(&self->is_changed, false)) {
        apply_instances(self);
    }
    if (client_now_us() >= self->core.check_us) {
        client_follower_check(&self->core, is_empty(self->socket), client_now_us());
        if (self->left_out > 0) {
            apply_instances(self);
        }
    }
    if (client_now_us() >= self->names.due_us && client_names_step(&self->names, client_now_us())) {
        apply_instances(self);
    }
    report_if_unconnected(self, client_now_us());
    /* Setting the timer clears it, and may undo a concurrent wake_owner. */
    client_timer_set(self->timer_fd,
                     earlier(self->report_us, earlier(self->core.check_us, self->names.due_us)));
    if (self->is_changed) {
        client_timer_set(self->timer_fd, 1);
    }
}

static bool wait_failed(const quoral_follower_t *self, int error)
{
    size_t connected = 0;
    for (size_t i = 0; i < self->core.items_n; i++) {
        connected += self->core.items[i].is_connected;
    }
    if (error != EAGAIN) {
        client_refuse("waiting for the socket failed: %s", zmq_strerror(error));
    } else if (connected > 0) {
        client_refuse("timed out: no instance of %s %s (following %zu); if none ever does, check "
                      "their socket type and CURVE keys",
                      self->name, self->core.is_receiver ? "sent a message" : "accepts a message",
                      connected);
    } else if (quoral_discovery_wait(self->discovery, 1, 0)) {
        client_refuse("timed out: %s has no usable instance", self->name);
    } /* Otherwise quoral_discovery_wait has reported why the instances are not loaded. */
    errno = error;
    return false;
}

bool quoral_follower_wait(quoral_follower_t *self, uint32_t timeout_ms)
{
    if (!self) {
        errno = EINVAL;
        return client_refuse_missing(CLIENT_MISSING_FOLLOWER);
    }
    if (client_is_inherited(self->client)) {
        errno = EINVAL;
        return false;
    }
    short wanted = self->core.is_receiver ? ZMQ_POLLIN : ZMQ_POLLOUT;
    uint64_t now_us = client_now_us();
    uint64_t until_us = client_is_own_thread(self->client) ? 0
                        : timeout_ms == UINT32_MAX         ? INT64_MAX
                                                   : now_us + (uint64_t)timeout_ms * US_PER_MS;
    bool is_due = self->is_changed || now_us >= earlier(self->core.check_us, self->names.due_us);
    for (;;) {
        if (is_due) {
            quoral_follower_update(self);
        }
        zmq_pollitem_t items[] = {{.socket = self->socket, .events = wanted},
                                  {.fd = self->timer_fd, .events = ZMQ_POLLIN}};
        if (zmq_poll(items, 2, client_poll_ms(until_us, now_us)) < 0) {
            return wait_failed(self, errno);
        }
        if (items[0].revents) {
            return true;
        }
        is_due = items[1].revents;
        now_us = client_now_us();
        if (now_us >= until_us) {
            return wait_failed(self, EAGAIN);
        }
    }
}

int quoral_follower_fd(quoral_follower_t *self)
{
    return self && !client_is_inherited(self->client) ? self->timer_fd : -1;
}

static bool is_followable(void *socket, int type)
{
    if (type == ZMQ_REQ || type == ZMQ_DEALER) {
        return client_refuse("a REQ or DEALER socket cannot follow a service, because "
                             "disconnecting it loses replies; use a pool");
    }
    if (type != ZMQ_SUB && type != ZMQ_PULL && type != ZMQ_PUSH) {
        return client_refuse("only SUB, PULL and PUSH sockets can follow a service");
    }
    return type == ZMQ_PUSH || client_borrowed_get(socket, ZMQ_IMMEDIATE) == 0 ||
           client_refuse("a SUB or PULL socket with ZMQ_IMMEDIATE discards its unread messages "
                         "when an instance exits; do not set that option");
}

static quoral_follower_t *new_follower(quoral_client_t *client, void *socket, const char *name,
                                       const quoral_follower_options_t *given)
{
    if (!client_check(client)) {
        return NULL;
    }
    if (!instance_is_name(name)) {
        return client_refuse(INSTANCE_INVALID_NAME, "name");
    }
    quoral_follower_options_t options;
    client_filter_t filter;
    int type = client_borrowed_type(socket);
    if (type < 0 || !is_followable(socket, type) ||
        !client_read_options(given, &options, sizeof options, "quoral_follower_options_t") ||
        !client_read_filter(options.filter, &filter)) {
        return NULL;
    }
    int timer_fd = client_timer_new();
    if (timer_fd < 0) {
        client_refuse("cannot create a file descriptor: %s", zmq_strerror(errno));
        client_filter_deinit(&filter);
        return NULL;
    }
    quoral_follower_t *self = xmalloc(sizeof *self);
    *self = (quoral_follower_t){
        .client = client,
        .timer_fd = timer_fd,
        .socket = socket,
        .name = xstrdup(name),
        .filter = filter,
        .announces = !options.unannounced,
        .names = {.due_us = DEADLINE_NONE, .on_failure = log_unresolved, .arg = self},
        .report_us = client_now_us() + UNCONNECTED_US};
    client_timer_set(self->timer_fd, self->report_us);
    client_follower_init(
        &self->core, type != ZMQ_PUSH,
        (client_follower_io_t){connect_address, disconnect_address, self, resolve_address});
    self->core.is_subscriber = type == ZMQ_SUB;
    quoral_discovery_options_t callbacks = {
        .on_event = on_event, .on_revision = on_revision, .arg = self};
    self->discovery = quoral_discovery_new(client, name, &callbacks);
    if (self->announces) {
        quoral_discovery_announce(self->discovery, 0);
    }
    return self;
}

quoral_follower_t *quoral_follower_new(quoral_client_t *client, void *socket, const char *name,
                                       const quoral_follower_options_t *options)
{
    quoral_follower_t *self = new_follower(client, socket, name, options);
    client_refusal_keep(CLIENT_MISSING_FOLLOWER);
    return self;
}

void quoral_follower_destroy(quoral_follower_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_follower_t *self = *self_p;
    *self_p = NULL;
    if (client_is_inherited(self->client)) {
        return;
    }
    client_discovery_withdraw(self->discovery);
    quoral_discovery_destroy(&self->discovery);
    client_names_deinit(&self->names);
    client_follower_deinit(&self->core);
    client_filter_deinit(&self->filter);
    close(self->timer_fd);
    free(self->name);
    free(self);
}
