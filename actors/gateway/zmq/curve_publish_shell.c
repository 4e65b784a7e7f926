#include "actors/gateway/zmq/curve_publish_shell.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "actors/runtime/libc/curve_flow_shell.h"
#include "actors/runtime/libc/poll_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* ZMQ_XPUB_MANUAL_LAST_VALUE. zmq.h declares it only in draft builds, but every libzmq since 4.3.2 implements it. */
enum { XPUB_MANUAL_LAST_VALUE = 98 };

#define CLOSED UINT64_MAX

static zsock_t *new_xpub(const curve_sockets_cfg_t *cfg)
{
    (void)cfg;
    zsock_t *socket = curve_socket_create(
        ZMQ_XPUB, LIMIT_NATIVE_SUBSCRIPTION_MESSAGE_BYTES + LIMIT_CURVE_OVERHEAD_BYTES,
        LIMIT_NATIVE_PUBLISH_QUEUE);
    if (socket) {
        /* Report repeated subscriptions too: the first attempt may have been refused. */
        curve_socket_set_int(socket, ZMQ_XPUB_VERBOSE, 1);
    }
    return socket;
}

static zsock_t *new_manual_xpub(const curve_sockets_cfg_t *cfg)
{
    zsock_t *socket = new_xpub(cfg);
    if (socket) {
        curve_socket_set_int(socket, ZMQ_XPUB_MANUAL, 1);
    }
    return socket;
}

void curve_publish_init(curve_publish_t *self, const curve_sockets_cfg_t *cfg)
{
    *self = (curve_publish_t){0};
    curve_socket_init(&self->socket, cfg, new_xpub);
}

void curve_publish_deinit(curve_publish_t *self)
{
    curve_socket_deinit(&self->socket);
    free(self->reused_in);
}

static void begin_batch(curve_publish_t *self)
{
    self->batch++;
    self->is_misaligned = false;
    self->has_unverified_grant = false;
}

void curve_publish_restart(curve_publish_t *self, publish_mode_t mode)
{
    self->is_manual = mode == PUBLISH_PER_USER;
    self->socket.create = self->is_manual ? new_manual_xpub : new_xpub;
    self->socket.reports_connections = self->is_manual;
    self->descriptor_count = 0;
    begin_batch(self);
    curve_socket_reopen(&self->socket);
}

static void send_message(curve_publish_t *self, const slice_t *frames, size_t count)
{
    bool is_sent = self->socket.socket;
    for (size_t i = 0; i < count && is_sent; i++) {
        is_sent = curve_socket_send(&self->socket, frames[i], i + 1 < count ? ZMQ_SNDMORE : 0);
    }
}

/* libzmq bounds its queues only in messages, so stalled subscribers are disconnected before memory runs out. If that is
 * not enough, because encryption does not keep up, publications are dropped. Subscribers detect the gap. */
void curve_publish_send(curve_publish_t *self, const slice_t *frames, size_t count)
{
    enum { SWEEP_US = 100 * 1000, SMALL_BYTES = 1 << 10 };
    const curve_sockets_cfg_t *cfg = self->socket.cfg;
    size_t room = memory_room(cfg->memory);
    if (room < memory_fraction(cfg->memory, 8, SIZE_MAX) &&
        clock_monotonic_us() >= self->next_sweep_us) {
        metrics_add(cfg->metrics, METRIC_MEMORY_REFUSALS, curve_flow_close_stalled_subscribers());
        self->next_sweep_us = clock_monotonic_us() + SWEEP_US;
    }
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += frames[i].len;
    }
    if (bytes > room && (bytes > SMALL_BYTES || memory_is_exhausted(cfg->memory))) {
        metrics_add(cfg->metrics, METRIC_NATIVE_DROPPED, 1);
    } else {
        send_message(self, frames, count);
    }
}

/* ---- connections ---- */

typedef struct {
    curve_publish_t *self;
    zmq_gateway_t *core;
} publish_turn_t;

static uint64_t *descriptor(curve_publish_t *self, size_t fd)
{
    self->reused_in =
        xgrow(self->reused_in, &self->descriptor_capacity, fd + 1, sizeof *self->reused_in);
    while (self->descriptor_count <= fd) {
        self->reused_in[self->descriptor_count++] = 0;
    }
    return &self->reused_in[fd];
}

/* Subscriptions of a descriptor's previous connection may be queued until the end of this batch. */
static void on_connection(void *context, unsigned fd, bool is_open)
{
    const publish_turn_t *turn = context;
    uint64_t *reused_in = descriptor(turn->self, fd);
    if (!is_open) {
        *reused_in = CLOSED;
        grants_disconnected(zmq_gateway_grants(turn->core), fd, clock_monotonic_us());
    } else if (*reused_in == CLOSED) {
        *reused_in = turn->self->batch;
        turn->self->socket.is_readable = true; /* so that the batch ends soon */
    }
}

/* libzmq reports the end of a connection before it frees it. So after this call, every connection that is not known to
 * be closed still exists, until the XPUB next processes its internal commands. */
static void read_monitor(publish_turn_t *turn)
{
    curve_socket_t *socket = &turn->self->socket;
    handshakes_news_t news = {.connection = on_connection, .context = turn};
    while (handshakes_take(socket->cfg->handshakes, socket->monitor, HANDSHAKES_SERVER,
                           clock_monotonic_us(), &news)) {
    }
    socket->is_monitor_readable = false;
}

/* ---- subscriptions in manual mode ---- */

static void set_topic(const curve_publish_t *self, int option, slice_t topic)
{
    if (topic.len) {
        int rc = zmq_setsockopt(zsock_resolve(self->socket.socket), option, topic.data, topic.len);
        assert(rc == 0);
        (void)rc;
    }
}

/* Sends the notice only to the connection that subscribed last, although others may hold a prefix of its topic. Sending
 * processes the XPUB's internal commands first, and if one of them ended any connection, libzmq would forget the last
 * one and send to all that match. So the commands are held back meanwhile. */
static void send_notice(curve_publish_t *self, const grants_decision_t *decision)
{
    zsock_t *socket = self->socket.socket;
    const slice_t frames[] = {decision->notice_topic, decision->notice};
    set_topic(self, ZMQ_SUBSCRIBE, decision->notice_topic);
    curve_socket_set_int(socket, XPUB_MANUAL_LAST_VALUE, 1);
    poll_hold((int)zsock_fd(socket));
    send_message(self, frames, 2);
    poll_release();
    curve_socket_set_int(socket, XPUB_MANUAL_LAST_VALUE, 0); /* also turns manual mode off */
    curve_socket_set_int(socket, ZMQ_XPUB_MANUAL, 1);
}

/* When libzmq frees a connection, it queues an unsubscription for each of its subscriptions. So if the queue is empty,
 * the sender of the last subscription still exists. */
static bool is_queue_empty(const curve_publish_t *self)
{
    poll_hold((int)zsock_fd(self->socket.socket));
    bool is_empty = !(zsock_events(self->socket.socket) & ZMQ_POLLIN);
    poll_release();
    return is_empty;
}

/* Returns NULL, or the reason why the socket must be replaced. */
static const char *take_frame(publish_turn_t *turn, zmq_msg_t *frame)
{
    static const char *const closed_early = "a subscriber disconnected while it was subscribing";
    curve_publish_t *self = turn->self;
    slice_t message = curve_frame_slice(frame);
    const char *user = zmq_msg_gets(frame, "Name");
    int fd = zmq_msg_get(frame, ZMQ_SRCFD);
    if (message.len == 0 || message.data[0] > 1) {
        self->is_misaligned = true;
        return NULL;
    }
    if (!user || fd < 0) { /* an unsubscription that libzmq queued when it freed a connection */
        return self->has_unverified_grant ? closed_early : NULL;
    }
    if (self->is_misaligned) {
        return "a client sent a message that is not a subscription";
    }
    read_monitor(turn);
    uint64_t reused_in = *descriptor(self, (size_t)fd);
    if (reused_in == CLOSED) {
        return NULL;
    }
    const grants_sender_t sender = {.connection = (size_t)fd, .user = slice_str(user)};
    grants_decision_t decision =
        zmq_gateway_decide(turn->core, sender, message, clock_monotonic_us());
    set_topic(self, ZMQ_UNSUBSCRIBE, decision.withdraw);
    set_topic(self, ZMQ_SUBSCRIBE, decision.grant);
    bool is_unverified = reused_in == self->batch;
    self->has_unverified_grant |= is_unverified && decision.grant.len;
    if (decision.notice.len) {
        if (is_unverified && !is_queue_empty(self)) {
            return closed_early;
        }
        send_notice(self, &decision);
    }
    return NULL;
}

/* Frame by frame, because libzmq takes each frame of a message for a subscription if it looks like one. */
static const char *take_burst(publish_turn_t *turn)
{
    curve_publish_t *self = turn->self;
    for (int i = 0; i < LIMIT_NATIVE_BURST; i++) {
        zmq_msg_t frame;
        zmq_msg_init(&frame);
        if (zmq_msg_recv(&frame, zsock_resolve(self->socket.socket), ZMQ_DONTWAIT) < 0) {
            zmq_msg_close(&frame);
            if (zmq_errno() != EAGAIN) {
                continue; /* interrupted */
            }
            self->socket.is_readable = false;
            begin_batch(self);
            return NULL;
        }
        const char *reason = take_frame(turn, &frame);
        zmq_msg_close(&frame);
        if (reason) {
            return reason;
        }
    }
    return self->has_unverified_grant ? "many subscribers disconnected and connected at once"
                                      : NULL;
}

static void receive_manually(publish_turn_t *turn)
{
    curve_socket_t *socket = &turn->self->socket;
    if (socket->is_monitor_readable) {
        read_monitor(turn);
    }
    const char *reason = socket->is_readable ? take_burst(turn) : NULL;
    if (reason) {
        socket->cfg->log(socket->cfg->log_context, LEVEL_WARN, ACTOR_ZMQ_GATEWAY,
                         "cannot match a subscription to its connection: all subscribers reconnect",
                         LOG_FIELDS(log_text("reason", reason)));
        zmq_gateway_disconnect_subscribers(turn->core, clock_monotonic_us());
    }
}

/* ---- receiving ---- */

void curve_publish_receive(curve_publish_t *self, zmq_gateway_t *core)
{
    if (self->socket.is_readable) {
        zmq_gateway_refresh_users(
            core, clock_monotonic_us()); /* may restart the socket in another mode */
    }
    if (self->is_manual) {
        receive_manually(&(publish_turn_t){.self = self, .core = core});
        return;
    }
    for (int i = 0; i < LIMIT_NATIVE_BURST; i++) {
        zmq_msg_t frame;
        size_t count = curve_socket_receive(&self->socket, &frame, 1);
        if (count == 0) {
            break;
        }
        if (count == 1) { /* a SUB socket never sends several frames */
            publisher_subscription(zmq_gateway_publisher(core), curve_frame_slice(&frame),
                                   clock_monotonic_us());
        }
        zmq_msg_close(&frame);
    }
    curve_socket_take_handshakes(&self->socket);
}
