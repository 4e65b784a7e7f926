#include "client/native/api/client_sockets_shell.h"

#include <assert.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "base/time/time_units.h"

enum {
    REQUESTS_HWM = 1000,       /* for sending; the session has its own bounds */
    EVENTS_HWM = 4096,         /* of at most 22 KiB each; what is above is lost and fetched later */
    EVENT_BYTES_MAX = 1 << 20, /* of a publication */
    RECEIVE_BURST = 256,       /* messages, before the caches are looked at */
    KEEP_MIN = 4096,           /* octets of an answer; a smaller one may lie in 8 KiB of others */
    UNSENT_MAX = 1 << 20, /* octets, before calls wait in the session: there they are not sent */
    LINGER_MS = 100,      /* for the farewell */
    CONNECT_TIMEOUT_MS = 5000,
};

void client_sockets_init(client_sockets_t *self, uint64_t dial_timeout_us,
                         const client_credentials_t *keys)
{
    *self = (client_sockets_t){
        .context = zmq_ctx_new(), .patience_us = dial_timeout_us / 2, .keys = *keys};
}

static void close_ends(client_socket_t *self)
{
    if (self->end.socket) {
        zmq_socket_monitor(self->end.socket, NULL, 0);
    }
    client_zmq_close(&self->end);
    client_zmq_close(&self->monitor);
}

static void close_socket(client_socket_t *self)
{
    close_ends(self);
    client_target_deinit(&self->target);
    *self = (client_socket_t){0};
}

void client_sockets_deinit(client_sockets_t *self)
{
    client_port_close(&self->look.port);
    client_stream_close(&self->stream);
    close_socket(&self->requests);
    close_socket(&self->events);
    if (self->context) {
        zmq_ctx_term(self->context);
    }
    *self = (client_sockets_t){0};
}

static void set_int(void *socket, int option, int value)
{
    int rc = zmq_setsockopt(socket, option, &value, sizeof value);
    assert(rc == 0);
}

static void set_keys(const client_sockets_t *self, void *socket)
{
    if (self->keys.server[0]) {
        int rc = zmq_setsockopt(socket, ZMQ_CURVE_SERVERKEY, self->keys.server, 40);
        rc = rc ? rc : zmq_setsockopt(socket, ZMQ_CURVE_PUBLICKEY, self->keys.public, 40);
        rc = rc ? rc : zmq_setsockopt(socket, ZMQ_CURVE_SECRETKEY, self->keys.secret, 40);
        assert(rc == 0); /* they were checked */
    }
}

/* What happens to the connection comes as messages: otherwise only silence would tell. ZeroMQ's thread waits until they
 * are taken, and whoever closes the socket waits for that thread: so nothing is told where nobody can listen, and there
 * is no bound. It is a few events for each attempt to connect. */
static void watch_socket(client_sockets_t *self, client_socket_t *of, const char *name)
{
    char address[64];
    snprintf(address, sizeof address, "inproc://%s-%llu-%zu", name, (unsigned long long)of->number,
             of->target.tried);
    int events = ZMQ_EVENT_CONNECTED | ZMQ_EVENT_DISCONNECTED | ZMQ_EVENT_CONNECT_RETRIED |
                 ZMQ_EVENT_CLOSED | ZMQ_EVENT_HANDSHAKE_FAILED_NO_DETAIL |
                 ZMQ_EVENT_HANDSHAKE_FAILED_PROTOCOL | ZMQ_EVENT_HANDSHAKE_FAILED_AUTH;
    if (zmq_socket_monitor(of->end.socket, address, events) == 0) {
        bool is_open = client_zmq_open(&of->monitor, self->context, ZMQ_PAIR) == 0;
        if (is_open) {
            set_int(of->monitor.socket, ZMQ_RCVHWM, 0);
        }
        if (!is_open || zmq_connect(of->monitor.socket, address)) {
            client_zmq_close(&of->monitor);
            zmq_socket_monitor(of->end.socket, NULL, 0);
        }
    }
}

/* Returns 0, or -1 if there is no such address or no more sockets. ZMTP heartbeats stay off, because libzmq aborts when
 * one meets a full receive queue on a connection that was reset. Session pings and marks detect dead connections. */
static int open_socket(client_sockets_t *self, client_socket_t *of, const char *url)
{
    int type = of == &self->events ? ZMQ_SUB : ZMQ_DEALER;
    close_ends(of);
    of->is_tentative = of->target.is_name;
    snprintf(of->url, sizeof of->url, "%s", url);
    if (client_zmq_open(&of->end, self->context, type)) {
        return -1;
    }
    void *socket = of->end.socket;
    set_int(socket, ZMQ_LINGER, LINGER_MS);
    set_int(socket, ZMQ_IPV6, 1);
    set_int(socket, ZMQ_CONNECT_TIMEOUT, CONNECT_TIMEOUT_MS);
    set_keys(self, socket);
    if (type == ZMQ_SUB) {
        int64_t most = EVENT_BYTES_MAX;
        int rc = zmq_setsockopt(socket, ZMQ_MAXMSGSIZE, &most, sizeof most);
        assert(rc == 0);
        set_int(socket, ZMQ_RCVHWM, EVENTS_HWM);
    } else {
        set_int(socket, ZMQ_SNDHWM, REQUESTS_HWM);
        set_int(socket, ZMQ_RCVHWM, 0); /* the member's window bounds this queue */
    }
    watch_socket(self, of, type == ZMQ_SUB ? "events" : "requests");
    return zmq_connect(socket, url);
}

/* Connects to the target's next address. Returns false if that fails or none is left, but not during the lookup. */
static bool open_next(client_sockets_t *self, client_socket_t *of)
{
    char *url = client_target_next(&of->target);
    bool is_open = url && open_socket(self, of, url) == 0;
    free(url);
    return is_open || of->target.lookup;
}

/* ---- what is said of connections ---- */

static const char key_refused[] =
    "the server refuses this client's key: it is not in the member's --native-curve-allowed-keys";
static const char no_address[] = "the name server has not answered yet";
static const char no_connection[] = "no connection yet; the host may be down or behind a firewall";

/* libzmq closes a socket that could not connect. For a name without an address, or without descriptors, it had none.
 */
static const char *connect_trouble(uint16_t event)
{
    return event == ZMQ_EVENT_CLOSED
               ? "cannot connect: refused, or unreachable (a member with TLS opens its ZeroMQ "
                 "ports only if it has CURVE keys, and one with only etcd's flags opens them to "
                 "other hosts only with QUORAL_ALLOW_OPEN_MEMBER=true)"
               : "cannot connect: the host name does not resolve, or the process is out of file "
                 "descriptors";
}

/* ---- a link that gives no session ---- */

/* What a failed handshake means at a port of this kind. */
static const char *failure_at(const client_sockets_t *self, client_port_kind_t kind)
{
    bool has_keys = self->keys.server[0];
    if (kind == CLIENT_PORT_ENCRYPTED) {
        return has_keys
                   ? "CURVE handshake failed: check that this is the ZeroMQ request port (by "
                     "default, client port + 2) and that the credentials belong to this cluster"
                   : "CURVE handshake failed: the server requires CURVE keys, and this "
                     "client has none (set QUORAL_CREDENTIALS to its credentials)";
    }
    bool takes_all = kind == CLIENT_PORT_NATIVE || self->look.port.port.is_ready;
    return takes_all && has_keys
               ? "CURVE handshake failed: this client has CURVE keys, and the server has none"
               : "connection lost";
}

static void end_look(client_sockets_t *self, client_session_t *session, client_port_kind_t kind,
                     uint64_t now_us)
{
    uint64_t link = self->requests.number;
    bool has_spoken = self->look.port.port.is_greeted;
    bool may_answer =
        kind == CLIENT_PORT_UNKNOWN || kind == CLIENT_PORT_NATIVE || kind == CLIENT_PORT_ENCRYPTED;
    const char *reason =
        may_answer && self->look.has_failed ? failure_at(self, kind) : client_port_text(kind);
    client_port_close(&self->look.port);
    self->look.begin_us = UINT64_MAX;
    if (!may_answer || self->look.has_failed) {
        client_session_broken(session, link, reason, now_us);
    } else if (kind == CLIENT_PORT_UNKNOWN && !has_spoken) {
        client_session_seen(session, link, reason);
    }
}

static void step_look(client_sockets_t *self, client_session_t *session, uint64_t now_us)
{
    client_sockets_look_t *look = &self->look;
    if (self->requests.number == 0 || client_session_member(session)) {
        client_port_close(&look->port);
        look->begin_us = UINT64_MAX;
    } else if (look->port.socket) {
        client_port_kind_t kind = client_port_receive(&look->port);
        if (kind != CLIENT_PORT_UNKNOWN || now_us >= look->end_us) {
            end_look(self, session, kind, now_us);
        }
    } else if (now_us >= look->begin_us) {
        look->end_us = now_us + self->patience_us / 2;
        if (!look->has_connected) {
            look->begin_us = UINT64_MAX; /* there is nobody to look at */
        } else if (client_port_open(&look->port, self->context, self->requests.url)) {
            end_look(self, session, CLIENT_PORT_UNKNOWN, now_us);
        }
    }
}

uint64_t client_sockets_deadline(const client_sockets_t *self)
{
    return self->look.port.socket ? self->look.end_us : self->look.begin_us;
}

/* ---- what the cores want ---- */

static void begin_link(client_sockets_t *self, uint64_t number, const char *url, uint64_t now_us)
{
    close_socket(&self->requests);
    client_stream_close(&self->stream);
    self->has_more = false;
    client_port_close(&self->look.port);
    self->look = (client_sockets_look_t){.begin_us = now_us + self->patience_us};
    self->requests.number = number;
    /* libzmq is for keys, and for addresses that only it knows. */
    if (number && (self->keys.server[0] || !client_stream_supports(url))) {
        client_target_init(&self->requests.target, url, self->order);
    } else if (number) {
        snprintf(self->requests.url, sizeof self->requests.url, "%s", url);
        client_stream_open(&self->stream, url, self->order);
    }
}

static void follow_session(client_sockets_t *self, client_session_t *session, uint64_t now_us)
{
    client_socket_t *of = &self->requests;
    uint64_t number = client_session_link(session).number;
    if (number != of->number) {
        self->order = client_session_address_order(session);
        begin_link(self, number, client_session_endpoint(session), now_us);
    }
    if (of->target.url && !of->end.socket && !open_next(self, of)) {
        const char *reason =
            of->target.is_name ? connect_trouble(ZMQ_EVENT_CONNECT_RETRIED) : zmq_strerror(errno);
        client_session_broken(session, number, reason, now_us);
    } else if (!self->look.has_connected) {
        client_session_seen(session, number,
                            of->target.lookup || self->stream.lookup ? no_address : no_connection);
    }
}

static void follow_feeds(client_sockets_t *self, client_feeds_t *feeds, uint64_t now_us)
{
    const client_feeds_link_t *link = client_feeds_link(feeds);
    if (link->number != self->events.number) {
        close_socket(&self->events);
        self->events.number = link->number;
        if (link->number) {
            client_target_init(&self->events.target, link->url, self->order);
        }
    }
    if (link->number && !self->events.end.socket && !open_next(self, &self->events)) {
        client_feeds_broken(feeds, link->number, now_us);
    }
    slice_t topic;
    bool subscribe = false;
    while (self->events.end.socket && !self->events.is_tentative &&
           client_feeds_topic(feeds, &topic, &subscribe)) {
        int rc = zmq_setsockopt(self->events.end.socket,
                                subscribe ? ZMQ_SUBSCRIBE : ZMQ_UNSUBSCRIBE, topic.data, topic.len);
        assert(rc == 0);
        self->events.end.is_unread = true;
    }
}

static void send_stream(client_stream_t *stream, client_session_t *session, uint64_t now_us)
{
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    while (client_dealer_unsent(&stream->dealer) < UNSENT_MAX &&
           client_session_output(session, now_us, frames, &count)) {
        client_dealer_send(&stream->dealer, frames, count);
    }
    client_stream_flush(stream);
}

static void send_all(client_sockets_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->stream.is_open) {
        send_stream(&self->stream, session, now_us);
        return;
    }
    client_zmq_t *end = &self->requests.end;
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    int rc = end->out_n > 0 ? client_zmq_flush(end) : 0;
    while (end->socket && !self->requests.is_tentative && rc == 0 &&
           client_session_output(session, now_us, frames, &count)) {
        rc = client_zmq_send(end, frames, count);
    }
    if (rc < 0) {
        client_session_broken(session, self->requests.number, "cannot send on the connection",
                              now_us);
    }
}

bool client_sockets_send(client_sockets_t *self, client_session_t *session, uint64_t now_us)
{
    if (self->stream.is_open) {
        send_stream(&self->stream, session, now_us);
    }
    return self->stream.is_open && !self->stream.is_writer && !self->stream.is_ready;
}

void client_sockets_follow(client_sockets_t *self, client_session_t *session, client_feeds_t *feeds,
                           uint64_t now_us)
{
    follow_session(self, session, now_us);
    step_look(self, session, now_us);
    follow_feeds(self, feeds, now_us);
    send_all(self, session, now_us);
}

/* ---- sleep ---- */

bool client_sockets_are_idle(client_sockets_t *self)
{
    bool is_quiet = !self->stream.is_open || (!self->stream.is_ready && !self->has_more);
    return is_quiet && client_zmq_is_idle(&self->requests.end) &&
           client_zmq_is_idle(&self->requests.monitor) && client_zmq_is_idle(&self->events.end) &&
           client_zmq_is_idle(&self->events.monitor);
}

enum { REQUESTS, REQUESTS_MONITOR, EVENTS, EVENTS_MONITOR, LOOK, STREAM };
_Static_assert(STREAM + 1 == CLIENT_SOCKETS_ITEMS, "all of them are watched");

static struct pollfd watch(bool is_open, int fd, int events)
{
    return (struct pollfd){.fd = is_open ? fd : -1, .events = (short)events};
}

static struct pollfd watch_end(const client_zmq_t *end)
{
    return watch(end->socket, end->fd, POLLIN);
}

static struct pollfd watch_link(const client_socket_t *of)
{
    return of->target.lookup ? watch(true, client_lookup_fd(of->target.lookup), POLLIN)
                             : watch_end(&of->end);
}

void client_sockets_watch(const client_sockets_t *self, struct pollfd items[CLIENT_SOCKETS_ITEMS])
{
    const client_port_probe_t *look = &self->look.port;
    const client_stream_t *stream = &self->stream;
    items[REQUESTS] = watch_link(&self->requests);
    items[REQUESTS_MONITOR] = watch_end(&self->requests.monitor);
    items[EVENTS] = watch_link(&self->events);
    items[EVENTS_MONITOR] = watch_end(&self->events.monitor);
    items[LOOK] = watch(look->socket, look->fd, POLLIN);
    items[STREAM] = watch(stream->is_open, stream->fd, POLLIN | (stream->is_writer ? POLLOUT : 0));
}

void client_sockets_busy(client_sockets_t *self)
{
    self->stream.is_ready |= self->stream.is_connected;
}

void client_sockets_woken(client_sockets_t *self, const struct pollfd items[CLIENT_SOCKETS_ITEMS])
{
    self->requests.end.is_unread |= items[REQUESTS].revents != 0 && !self->requests.target.lookup;
    self->requests.monitor.is_unread |= items[REQUESTS_MONITOR].revents != 0;
    self->events.end.is_unread |= items[EVENTS].revents != 0 && !self->events.target.lookup;
    self->events.monitor.is_unread |= items[EVENTS_MONITOR].revents != 0;
    self->stream.is_ready |= items[STREAM].revents != 0;
}

/* ---- what came ---- */

static void release(void *message)
{
    zmq_msg_close(message);
    free(message);
}

client_body_t client_sockets_answer(client_sockets_t *self, client_session_t *session,
                                    slice_t answer)
{
    buf_t joined = client_session_take_joined(session);
    if (joined.data) {
        return (client_body_t){.content = answer, .owner = joined.data, .release = free};
    }
    if (self->stream.is_open && answer.len >= KEEP_MIN) {
        buf_t memory = client_dealer_take_buffer(&self->stream.dealer, answer);
        return (client_body_t){.content = answer, .owner = memory.data, .release = free};
    }
    client_received_t *heard = self->heard;
    if (answer.len < KEEP_MIN || !heard || heard->frames[heard->count - 1].data != answer.data) {
        return (client_body_t){.content = answer};
    }
    zmq_msg_t *message = xmalloc(sizeof *message);
    zmq_msg_init(message);
    zmq_msg_move(message, &heard->parts[heard->count - 1]);
    return (client_body_t){.content = answer, .owner = message, .release = release};
}

static bool hears(client_zmq_t *end, client_received_t *received)
{
    return end->socket && end->is_unread && client_zmq_receive(end, received);
}

/* What a monitor says: the number of the event and its value, then the address. */
static uint16_t event_of(const client_received_t *received)
{
    uint16_t event = 0;
    if (received->count > 0 && received->frames[0].len >= sizeof event) {
        memcpy(&event, received->frames[0].data, sizeof event);
    }
    return event;
}

/* Workers derive their address from the source. If libzmq has closed `fd`, the link is about to be replaced. */
static void note_connection(client_socket_t *of, client_session_t *session, int fd)
{
    socklen_t size = sizeof of->source;
    (void)getsockname(fd, (struct sockaddr *)&of->source, &size);
    struct tcp_info info = {0};
    size = sizeof info;
    (void)getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size);
    client_session_reached(session, of->number, info.tcpi_rtt, client_now_us());
}

/* Whether the event means that the connection is no more, or could not be. */
static bool is_end(uint16_t event)
{
    return event != 0 && event != ZMQ_EVENT_CONNECTED;
}

static void on_event(client_sockets_t *self, client_session_t *session, uint16_t event)
{
    switch (event) {
    case ZMQ_EVENT_CONNECTED:
        self->look.has_connected = true;
        client_session_seen(session, self->requests.number, client_port_text(CLIENT_PORT_NATIVE));
        return;
    case ZMQ_EVENT_HANDSHAKE_FAILED_AUTH:
        client_session_broken(session, self->requests.number, key_refused, client_now_us());
        return;
    default: break;
    }
    bool is_seen = self->look.begin_us == UINT64_MAX && !self->look.port.socket;
    if (client_session_member(session) || (self->look.has_connected && is_seen)) {
        client_session_broken(session, self->requests.number, "connection lost", client_now_us());
    } else if (self->look.has_connected) {
        self->look.has_failed = true;
        self->look.begin_us = 0;
    } else {
        client_session_broken(session, self->requests.number, connect_trouble(event),
                              client_now_us());
    }
}

/* Returns whether the event is a failure to connect, after which the name's next address is being tried. */
static bool tries_next(client_sockets_t *self, client_socket_t *of, uint16_t event)
{
    of->is_tentative &= event != ZMQ_EVENT_CONNECTED;
    return of->is_tentative && open_next(self, of);
}

static void receive_monitors(client_sockets_t *self, client_session_t *session,
                             client_feeds_t *feeds)
{
    client_received_t received;
    while (hears(&self->requests.monitor, &received)) {
        uint16_t event = event_of(&received);
        int32_t fd = -1;
        if (event == ZMQ_EVENT_CONNECTED && received.frames[0].len >= sizeof event + sizeof fd) {
            memcpy(&fd, received.frames[0].data + sizeof event, sizeof fd);
            note_connection(&self->requests, session, fd);
        }
        client_received_clear(&received);
        if (!tries_next(self, &self->requests, event)) {
            on_event(self, session, event);
        }
    }
    while (hears(&self->events.monitor, &received)) {
        uint16_t event = event_of(&received);
        client_received_clear(&received);
        if (!tries_next(self, &self->events, event) && is_end(event)) {
            client_feeds_broken(feeds, self->events.number, client_now_us());
        }
    }
}

static void hear_session(client_sockets_t *self, client_session_t *session,
                         client_received_t *received)
{
    self->heard = received;
    client_session_message(session, self->requests.number, received->frames,
                           received->all > received->count ? 0 : received->count, client_now_us());
    self->heard = NULL;
}

/* As libzmq's monitor calls it. */
static void tell_stream(client_sockets_t *self, client_session_t *session,
                        client_stream_event_t event)
{
    static const uint16_t events[] = {[CLIENT_STREAM_CONNECTED] = ZMQ_EVENT_CONNECTED,
                                      [CLIENT_STREAM_REFUSED] = ZMQ_EVENT_CLOSED,
                                      [CLIENT_STREAM_UNKNOWN] = ZMQ_EVENT_CONNECT_RETRIED,
                                      [CLIENT_STREAM_LOST] = ZMQ_EVENT_DISCONNECTED};
    if (event == CLIENT_STREAM_CONNECTED) {
        note_connection(&self->requests, session, self->stream.fd);
        client_stream_peer_url(&self->stream, self->requests.url, sizeof self->requests.url);
    } else {
        client_stream_close(&self->stream);
    }
    on_event(self, session, events[event]);
}

static void receive_stream(client_sockets_t *self, client_session_t *session)
{
    client_stream_event_t event = client_stream_step(&self->stream);
    uint64_t now_us = client_now_us();
    slice_t frames[NATIVE_FRAMES_MAX];
    size_t count = 0;
    int rc = 1;
    int n = 0;
    /* What had come before the connection broke counts. */
    while ((n < RECEIVE_BURST || event == CLIENT_STREAM_LOST) &&
           (rc = client_dealer_next(&self->stream.dealer, frames, &count)) > 0) {
        client_session_message(session, self->requests.number, frames, count, now_us);
        n++;
    }
    self->has_more = rc > 0;
    event = rc < 0 ? CLIENT_STREAM_LOST : event;
    if (event != CLIENT_STREAM_NOTHING) {
        tell_stream(self, session, event);
    }
}

static void receive_burst(client_sockets_t *self, client_session_t *session, client_feeds_t *feeds)
{
    client_received_t received;
    bool more = false;
    if (self->stream.is_open) {
        receive_stream(self, session);
    }
    for (int i = 0; i < RECEIVE_BURST && hears(&self->requests.end, &received); i++) {
        hear_session(self, session, &received);
        client_received_clear(&received);
        more = i + 1 == RECEIVE_BURST;
    }
    for (int i = 0; i < RECEIVE_BURST && hears(&self->events.end, &received); i++) {
        client_feeds_message(feeds, self->events.number, received.frames, received.count,
                             client_now_us());
        client_received_clear(&received);
        more = more || i + 1 == RECEIVE_BURST;
    }
    /* Last: what had come before the connection broke counts. */
    if (!more) {
        receive_monitors(self, session, feeds);
    }
}

uint64_t client_sockets_receive(client_sockets_t *self, client_session_t *session,
                                client_feeds_t *feeds, uint64_t polled_us)
{
    enum { STALL_US = 50000 }; /* longer than a burst takes */
    receive_burst(self, session, feeds);
    uint64_t now_us = client_now_us();
    if (now_us - polled_us <= STALL_US) {
        return now_us;
    }
    /* Responses that arrived during a stall must be read before their calls can time out. */
    struct pollfd items[CLIENT_SOCKETS_ITEMS];
    client_sockets_watch(self, items);
    (void)poll(items, CLIENT_SOCKETS_ITEMS, 0);
    client_sockets_woken(self, items);
    receive_burst(self, session, feeds);
    return client_now_us();
}
