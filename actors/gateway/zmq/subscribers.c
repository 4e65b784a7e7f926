#include "actors/gateway/zmq/subscribers.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/zmq/backlog.h"
#include "actors/gateway/zmq/fifo.h"
#include "base/xalloc.h"

/* Messages of the feeder, shared by the subscribers that wait for them. */
typedef struct {
    bytes_t *messages;
    size_t holders;
} fed_t;

struct subscriber {
    zmtp_client_t client; /* first: a client is a subscriber */
    topic_member_t member;
    topic_member_t requests; /* the guard's */
    bool has_subscribed;
    bool is_skipping;       /* a message of several frames, which no subscription is */
    uint64_t matched;       /* number of the last publication that was for it */
    publication_t *partial; /* the rest of it goes out before anything else */
    size_t partial_sent;
    fifo_t queue; /* uint64_t: numbers of publications */
    void *feeds;  /* the feeder's */
    fifo_t fed;   /* fed_t *: goes out before `queue` */
    size_t fed_bytes;
    size_t fed_sent; /* of the first; if that has begun, its rest goes out before anything else */
};

struct subscribers {
    zmtp_server_t server;
    subscribers_cfg_t cfg;
    subscribers_sink_t sink;
    subscribers_guard_t guard;   /* zeroed = none */
    subscribers_feeder_t feeder; /* zeroed = none */
    metrics_t *metrics;
    topics_t topics;
    backlog_t backlog;
    size_t queued;    /* in all queues */
    size_t fed_bytes; /* of all fed_t */
    fed_t *last_fed;  /* the newest, while it has holders */
    buf_t scratch;
};

static subscriber_t *of_member(topic_member_t *member)
{
    return (subscriber_t *)((char *)member - offsetof(subscriber_t, member));
}

static uint64_t queue_at(const fifo_t *self, size_t i)
{
    return *(const uint64_t *)fifo_at(self, i);
}

/* ---- life ---- */

void subscribers_destroy(subscribers_t **self_p)
{
    subscribers_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        zmtp_server_deinit(&self->server);
        topics_deinit(&self->topics);
        backlog_deinit(&self->backlog);
        buf_deinit(&self->scratch);
        free(self);
    }
}

zmtp_server_t *subscribers_server(subscribers_t *self)
{
    return &self->server;
}

static zmtp_client_t *create(void *context)
{
    const subscribers_t *self = context;
    subscriber_t *subscriber = xcalloc(1, sizeof *subscriber);
    subscriber->matched = UINT64_MAX;
    fifo_init(&subscriber->queue, sizeof(uint64_t));
    fifo_init(&subscriber->fed, sizeof(fed_t *));
    metrics_set(self->metrics, METRIC_NATIVE_SUBSCRIBERS, self->server.count + 1);
    return &subscriber->client;
}

static bool on_greeted(void *context, zmtp_client_t *client, slice_t name)
{
    (void)context;
    (void)client;
    (void)name; /* libzmq's has none either */
    return true;
}

/* ---- subscriptions ---- */

enum { UNSUBSCRIBE = 0, SUBSCRIBE = 1 };

static void tell(subscribers_t *self, uint8_t what, slice_t text)
{
    buf_clear(&self->scratch);
    buf_byte(&self->scratch, what);
    buf_append(&self->scratch, text.data, text.len);
    self->sink.subscription(self->sink.context, buf_slice(&self->scratch));
}

static void tell_last(void *context, slice_t text)
{
    subscribers_t *self = context;
    if (self->guard.released) {
        self->guard.released(self->guard.context, text);
    } else {
        tell(self, UNSUBSCRIBE, text);
    }
}

static void leave_all(subscribers_t *self, subscriber_t *subscriber)
{
    topics_leave_all(&self->topics, &subscriber->member, tell_last, self);
    if (self->guard.left) {
        self->guard.left(self->guard.context, subscriber);
    }
    if (subscriber->feeds) {
        self->feeder.left(self->feeder.context, subscriber);
    }
}

void subscribers_set_guard(subscribers_t *self, const subscribers_guard_t *guard)
{
    zmtp_client_t *client = NULL;
    TAILQ_FOREACH (client, &self->server.clock, clock) {
        subscriber_t *subscriber = (subscriber_t *)client;
        if (subscriber->has_subscribed) {
            leave_all(self, subscriber);
            zmtp_server_close(&self->server, client);
        }
    }
    self->guard = guard ? *guard : (subscribers_guard_t){0};
}

void subscribers_reject(subscribers_t *self, subscriber_t *subscriber)
{
    metrics_add(self->metrics, METRIC_NATIVE_SUBSCRIBERS_REFUSED, !subscriber->client.is_closing);
    zmtp_server_close(&self->server, &subscriber->client);
}

bool subscribers_join(subscribers_t *self, subscriber_t *subscriber, slice_t topic)
{
    bool has_joined = topics_join(&self->topics, &subscriber->member, topic);
    if (!has_joined) {
        subscribers_reject(self, subscriber);
    }
    return has_joined;
}

void subscribers_leave(subscribers_t *self, subscriber_t *subscriber, slice_t topic)
{
    if (topics_leave(&self->topics, &subscriber->member, topic)) {
        tell_last(self, topic);
    }
}

slice_t subscriber_user(const subscriber_t *subscriber)
{
    return slice_str(subscriber->client.user);
}

topic_member_t *subscriber_requests(subscriber_t *subscriber)
{
    return &subscriber->requests;
}

subscriber_t *subscriber_of_requests(topic_member_t *requests)
{
    return (subscriber_t *)((char *)requests - offsetof(subscriber_t, requests));
}

static void unwait_first(subscribers_t *self, subscriber_t *subscriber)
{
    backlog_unwait(&self->backlog, queue_at(&subscriber->queue, 0));
    fifo_pop(&subscriber->queue);
    enum { CAPACITY_KEPT = 16 }; /* less than a fifo keeps, because subscribers are many */
    if (subscriber->queue.count == 0 && subscriber->queue.capacity > CAPACITY_KEPT) {
        fifo_deinit(&subscriber->queue);
    }
    self->queued--;
    metrics_set(self->metrics, METRIC_MEMORY_WATCHES, self->backlog.bytes);
}

static fed_t *fed_entry(const subscriber_t *subscriber, size_t i)
{
    return *(fed_t **)fifo_at(&subscriber->fed, i);
}

static void pop_fed(subscribers_t *self, subscriber_t *subscriber)
{
    fed_t *fed = fed_entry(subscriber, 0);
    fifo_pop(&subscriber->fed);
    if (--fed->holders == 0) {
        self->fed_bytes -= bytes_len(fed->messages);
        self->last_fed = self->last_fed == fed ? NULL : self->last_fed;
        bytes_unref(&fed->messages);
        free(fed);
    }
}

static void destroy(void *context, zmtp_client_t *client)
{
    subscribers_t *self = context;
    subscriber_t *subscriber = (subscriber_t *)client;
    leave_all(self, subscriber);
    while (subscriber->queue.count > 0) {
        unwait_first(self, subscriber);
    }
    fifo_deinit(&subscriber->queue);
    while (subscriber->fed.count > 0) {
        pop_fed(self, subscriber);
    }
    fifo_deinit(&subscriber->fed);
    publication_drop(&subscriber->partial);
    free(subscriber);
    metrics_set(self->metrics, METRIC_NATIVE_SUBSCRIBERS, self->server.count);
}

/* Longer ones match nothing that is published: they are only told of. */
static zmtp_state_t subscribe(subscribers_t *self, subscriber_t *subscriber, uint8_t what,
                              slice_t text)
{
    enum { LONGEST = LIMIT_NATIVE_TOPIC_BYTES + 3 }; /* of a mark */
    if (self->sink.prepare) {
        self->sink.prepare(self->sink.context);
    }
    if (subscriber->client.is_closing) {
        return ZMTP_OK;
    }
    subscriber->has_subscribed = true;
    if (self->guard.request) {
        self->guard.request(self->guard.context, subscriber, what == SUBSCRIBE, text);
        return ZMTP_OK;
    }
    if (self->feeder.request &&
        self->feeder.request(self->feeder.context, subscriber, what == SUBSCRIBE, text)) {
        return ZMTP_OK;
    }
    if (what == UNSUBSCRIBE) {
        subscribers_leave(self, subscriber, text);
        return ZMTP_OK;
    }
    if (text.len <= LONGEST && !topics_join(&self->topics, &subscriber->member, text)) {
        return ZMTP_BROKEN;
    }
    tell(self, SUBSCRIBE, text);
    return ZMTP_OK;
}

/* ---- what is heard ---- */

static zmtp_state_t on_command(subscribers_t *self, subscriber_t *subscriber, slice_t body)
{
    slice_t content;
    if (zmtp_is_command(body, "SUBSCRIBE", &content)) {
        return subscribe(self, subscriber, SUBSCRIBE, content);
    }
    if (zmtp_is_command(body, "CANCEL", &content)) {
        return subscribe(self, subscriber, UNSUBSCRIBE, content);
    }
    zmtp_server_command(&self->server, &subscriber->client, body);
    return ZMTP_OK;
}

/* Before ZMTP 3.1 a subscription is a message, %x00 or %x01 in front. */
static zmtp_state_t on_message(subscribers_t *self, subscriber_t *subscriber,
                               const zmtp_frame_t *frame)
{
    bool is_whole = !(frame->flags & ZMTP_MORE) && !subscriber->is_skipping;
    slice_t body = frame->body;
    subscriber->is_skipping = frame->flags & ZMTP_MORE;
    if (!is_whole || body.len == 0 || body.data[0] > SUBSCRIBE) {
        return ZMTP_OK;
    }
    return subscribe(self, subscriber, body.data[0], slice(body.data + 1, body.len - 1));
}

static zmtp_state_t on_input(void *context, zmtp_client_t *client, slice_t in, zmtp_rest_t *rest)
{
    subscribers_t *self = context;
    subscriber_t *subscriber = (subscriber_t *)client;
    zmtp_frame_t frame;
    int rc = 0;
    while ((rc = zmtp_read_frame(in, self->server.cfg.frame_max, &frame)) == 0) {
        zmtp_state_t state = frame.flags & ZMTP_COMMAND ? on_command(self, subscriber, frame.body)
                                                        : on_message(self, subscriber, &frame);
        if (state != ZMTP_OK) {
            return state;
        }
        in = slice_skip(in, frame.size);
    }
    *rest = (zmtp_rest_t){.parts = {in}, .count = 1};
    return rc == ZMTP_PARTIAL ? ZMTP_OK : ZMTP_BROKEN;
}

/* ---- what is said ---- */

/* Those who are behind cannot keep out those who are not. */
static bool has_room(const subscribers_t *self, const subscriber_t *subscriber)
{
    enum { NEARLY_UP_TO_DATE = 64 }; /* one part in so many of a queue */
    size_t max = self->cfg.queue_max;
    size_t count = subscriber->queue.count;
    return count <= max / NEARLY_UP_TO_DATE ||
           (count < max && memory_admits(self->cfg.memory, self->queued * 2 * sizeof(uint64_t), 0));
}

static void enqueue(subscribers_t *self, subscriber_t *subscriber, uint64_t number,
                    const slice_t *frames, size_t count)
{
    if (subscriber->matched == number) {
        return; /* by another of its subscriptions */
    }
    subscriber->matched = number;
    if (!has_room(self, subscriber)) {
        metrics_add(self->metrics, METRIC_NATIVE_DROPPED, 1);
        return;
    }
    *(uint64_t *)fifo_push(&subscriber->queue) = number;
    self->queued++;
    backlog_wait(&self->backlog, number);
    if (self->sink.queued) {
        self->sink.queued(self->sink.context, &subscriber->client, frames, count,
                          self->scratch.len);
    }
    zmtp_server_wake(&self->server, &subscriber->client);
}

static uint64_t add_publication(subscribers_t *self, const slice_t *frames, size_t count)
{
    buf_clear(&self->scratch);
    for (size_t i = 0; i < count; i++) {
        zmtp_write_frame(&self->scratch, i + 1 < count ? ZMTP_MORE : 0, frames[i]);
    }
    return backlog_add(&self->backlog, buf_slice(&self->scratch));
}

void subscribers_send(subscribers_t *self, subscriber_t *subscriber, const slice_t *frames,
                      size_t count)
{
    uint64_t number = add_publication(self, frames, count);
    enqueue(self, subscriber, number, frames, count);
    backlog_release(&self->backlog, number);
}

void subscribers_publish(subscribers_t *self, const slice_t *frames, size_t count)
{
    subscribers_publish_narrowly(self, 0, frames, count);
}

void subscribers_publish_narrowly(subscribers_t *self, size_t shortest, const slice_t *frames,
                                  size_t count)
{
    const topic_t *topic = prefix_set_match(&self->topics.set, frames[0]);
    if (!topic) {
        return;
    }
    shortest = self->guard.request ? frames[0].len : shortest;
    uint64_t number = add_publication(self, frames, count);
    for (; topic && bytes_len(topic->node.text) >= shortest; topic = topic->node.parent) {
        for (size_t i = 0; i < topic->count; i++) {
            enqueue(self, of_member(topic->places[i].member), number, frames, count);
        }
    }
    backlog_release(&self->backlog, number);
    metrics_set(self->metrics, METRIC_MEMORY_WATCHES, self->backlog.bytes);
}

/* ---- messages that are never dropped ---- */

enum {
    FED_BYTES = 1 << 20,
    FED_TIGHT_BYTES = 16 << 10,
    FED_ENTRY_BYTES = 64, /* what a reference counts besides its messages */
    FED_CAPACITY_KEPT = 16
};

void subscribers_set_feeder(subscribers_t *self, const subscribers_feeder_t *feeder)
{
    self->feeder = *feeder;
}

void **subscriber_feeds(subscriber_t *subscriber)
{
    return &subscriber->feeds;
}

bool subscribers_can_feed(const subscribers_t *self, const subscriber_t *subscriber, size_t bytes)
{
    size_t total = subscriber->fed_bytes + bytes;
    return subscriber->fed.count == 0 || total <= FED_TIGHT_BYTES ||
           (total <= FED_BYTES && !memory_is_tight(self->cfg.memory));
}

void subscribers_feed(subscribers_t *self, subscriber_t *subscriber, const bytes_t *messages,
                      slice_t topic, size_t changes)
{
    if (!self->last_fed || self->last_fed->messages != messages) {
        self->last_fed = xcalloc(1, sizeof *self->last_fed);
        self->last_fed->messages = bytes_ref(messages);
        self->fed_bytes += bytes_len(messages);
    }
    self->last_fed->holders++;
    *(fed_t **)fifo_push(&subscriber->fed) = self->last_fed;
    subscriber->fed_bytes += FED_ENTRY_BYTES + bytes_len(messages);
    if (self->sink.fed) {
        self->sink.fed(self->sink.context, &subscriber->client, topic, changes,
                       bytes_len(messages));
    }
    zmtp_server_wake(&self->server, &subscriber->client);
}

static slice_t fed_at(const subscriber_t *subscriber, size_t i)
{
    return bytes_slice(fed_entry(subscriber, i)->messages);
}

size_t subscribers_fed_bytes(const subscribers_t *self)
{
    return self->fed_bytes;
}

size_t subscriber_held_bytes(const zmtp_client_t *client)
{
    const subscriber_t *subscriber = (const subscriber_t *)client;
    size_t bytes = 0;
    for (size_t i = 0; i < subscriber->fed.count; i++) {
        bytes += fed_at(subscriber, i).len / fed_entry(subscriber, i)->holders;
    }
    return bytes;
}

/* ---- output ---- */

static size_t on_output(const void *context, const zmtp_client_t *client, slice_t *parts)
{
    const subscribers_t *self = context;
    const subscriber_t *subscriber = (const subscriber_t *)client;
    slice_t own = zmtp_client_own(client);
    size_t count = 0;
    const publication_t *partial = subscriber->partial;
    if (partial) {
        parts[count++] = slice(partial->data + subscriber->partial_sent,
                               partial->len - subscriber->partial_sent);
    }
    if (subscriber->fed_sent) {
        parts[count++] = slice_skip(fed_at(subscriber, 0), subscriber->fed_sent);
    }
    if (own.len > 0) {
        parts[count++] = own;
    }
    for (size_t i = subscriber->fed_sent > 0; i < subscriber->fed.count && count < ZMTP_PARTS_MAX;
         i++) {
        parts[count++] = fed_at(subscriber, i);
    }
    for (size_t i = 0; i < subscriber->queue.count && count < ZMTP_PARTS_MAX; i++) {
        const publication_t *next = backlog_get(&self->backlog, queue_at(&subscriber->queue, i));
        if (next) {
            parts[count++] = slice(next->data, next->len);
        }
    }
    return count;
}

/* Counts what was sent of the part that begins at `from`; true = all of it was. */
static bool advance(size_t *from, size_t end, size_t *bytes)
{
    size_t step = *bytes < end - *from ? *bytes : end - *from;
    *from += step;
    *bytes -= step;
    return *from == end;
}

static void send_partial(subscriber_t *subscriber, size_t *bytes)
{
    if (subscriber->partial &&
        advance(&subscriber->partial_sent, subscriber->partial->len, bytes)) {
        publication_drop(&subscriber->partial);
    }
}

/* Counts what was sent of the first entry. */
static void send_fed(subscribers_t *self, subscriber_t *subscriber, size_t *bytes)
{
    size_t len = fed_at(subscriber, 0).len;
    if (!advance(&subscriber->fed_sent, len, bytes)) {
        return;
    }
    pop_fed(self, subscriber);
    subscriber->fed_sent = 0;
    subscriber->fed_bytes -= FED_ENTRY_BYTES + len;
    if (subscriber->fed.count == 0) {
        if (subscriber->fed.capacity > FED_CAPACITY_KEPT) {
            fifo_deinit(&subscriber->fed);
        }
        self->feeder.drained(self->feeder.context, subscriber);
    }
}

static void send_own(subscriber_t *subscriber, size_t *bytes)
{
    zmtp_client_t *client = &subscriber->client;
    if (!subscriber->partial && client->own.len > 0 &&
        advance(&client->own_sent, client->own.len, bytes)) {
        buf_deinit(&client->own);
        client->own_sent = 0;
    }
}

/* What has begun is held, since the backlog may forget it. What is gone takes nothing along. */
static void send_queue(subscribers_t *self, subscriber_t *subscriber, size_t *bytes)
{
    const fifo_t *queue = &subscriber->queue;
    while (queue->count > 0) {
        publication_t *next = backlog_get(&self->backlog, queue_at(queue, 0));
        if (next && *bytes == 0) {
            return;
        }
        if (next) {
            subscriber->partial = publication_hold(next);
            subscriber->partial_sent = 0;
            send_partial(subscriber, bytes);
        } else {
            metrics_add(self->metrics, METRIC_NATIVE_DROPPED, 1);
        }
        unwait_first(self, subscriber);
    }
}

static bool on_sent(void *context, zmtp_client_t *client, size_t bytes)
{
    subscribers_t *self = context;
    subscriber_t *subscriber = (subscriber_t *)client;
    send_partial(subscriber, &bytes);
    if (subscriber->fed_sent) {
        send_fed(self, subscriber, &bytes);
    }
    send_own(subscriber, &bytes);
    while (bytes > 0 && subscriber->fed.count > 0) {
        send_fed(self, subscriber, &bytes);
    }
    if (!subscriber->partial && client->own.len == 0) {
        send_queue(self, subscriber, &bytes);
    }
    assert(bytes == 0);
    return subscriber->partial || client->own.len > 0 || subscriber->queue.count > 0 ||
           subscriber->fed.count > 0;
}

/* ---- life ---- */

subscribers_t *subscribers_new(const subscribers_cfg_t *cfg, const subscribers_sink_t *sink,
                               metrics_t *metrics)
{
    static const zmtp_ops_t ops = {.create = create,
                                   .greeted = on_greeted,
                                   .input = on_input,
                                   .output = on_output,
                                   .sent = on_sent,
                                   .destroy = destroy};
    const zmtp_server_cfg_t server = {.type = "XPUB",
                                      .peers = {"SUB", "XSUB"},
                                      .frame_max = LIMIT_NATIVE_SUBSCRIPTION_MESSAGE_BYTES,
                                      .memory = cfg->memory,
                                      .pongs_max = 256,
                                      .handshake_us = cfg->handshake_us};
    subscribers_t *self = xcalloc(1, sizeof *self);
    zmtp_server_init(&self->server, &server, &ops, self);
    self->cfg = *cfg;
    self->sink = *sink;
    self->metrics = metrics;
    topics_init(&self->topics, cfg->topics_max, cfg->memory);
    backlog_init(&self->backlog, cfg->backlog_max, cfg->memory);
    return self;
}
