#include "actors/gateway/zmq/grants.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/key_user.h"
#include "actors/gateway/zmq/plain.h"
#include "actors/gateway/zmq/topics.h"
#include "base/big_endian.h"
#include "base/xalloc.h"

/* Three sets, each with the connections that hold its entries. An entry of ALLOWED or DENIED is a user and a
 * subscription. An entry of REGISTERED is what the publisher has registered for these connections. */
typedef enum { ALLOWED, DENIED, REGISTERED, SETS } grants_set_t;

enum { USER_LENGTH_BYTES = 4 };

typedef struct {
    topic_member_t in[SETS];
} grants_connection_t;

struct grants {
    publisher_t *publisher;
    metrics_t *metrics;
    const cluster_secret_t *secret; /* NULL without --secret */
    topics_t sets[SETS];
    grants_connection_t **connections; /* indexed by their numbers; NULL = has not subscribed */
    size_t connection_count, connection_capacity;
    uint64_t now_us;
    buf_t entry, mark_topic, grant, withdraw, notice_topic, notice;
};

/* The arguments of one call of grants_decide. */
typedef struct {
    const shared_t *rights;
    grants_connection_t *connection;
    slice_t user;
    slice_t text; /* as the subscriber sent it */
} grants_request_t;

/* ---- permissions ---- */

static bool is_plain(slice_t text)
{
    return text.len && text.data[0] == NATIVE_PLAIN;
}

static bool is_for_marks(slice_t text)
{
    return text.len && text.data[0] == NATIVE_MARKS;
}

/* With --secret, replaces the name of a key with its user. */
static api_error_t resolve(const grants_t *self, const shared_t *rights, slice_t *user)
{
    const user_credential_t *found = NULL;
    api_error_t error =
        self->secret ? key_user_find(self->secret, rights, *user, &found) : API_NONE;
    *user = found ? found->user : *user;
    return error;
}

/* `text` is a valid subscription or mark-subscription. The user needs read permission for its whole key range. */
static bool may_read(const grants_t *self, const shared_t *rights, slice_t user, slice_t text)
{
    if (resolve(self, rights, &user)) {
        return false;
    }
    buf_t native = {0}, key = {0}, range_end = {0};
    if (is_plain(text)) {
        plain_read_prefix(text, &key);
        native_subscription(&native, NATIVE_EVENTS, buf_slice(&key), false);
        text = buf_slice(&native);
    } else if (is_for_marks(text)) {
        bool is_optional = false;
        text = native_mark_subscription_read(text, &is_optional);
    }
    int rc = native_subscription_interval(text, &key, &range_end);
    assert(rc == 0);
    bool may = key_user_may_read(rights, user, buf_slice(&key), buf_slice(&range_end));
    buf_deinit(&native);
    buf_deinit(&key);
    buf_deinit(&range_end);
    return may;
}

bool grants_match(const grants_t *self, const shared_t *rights)
{
    for (grants_set_t set = ALLOWED; set <= DENIED; set++) {
        for (size_t i = 0; i < self->sets[set].set.count; i++) {
            slice_t entry = bytes_slice(self->sets[set].set.items[i]->text);
            slice_t user =
                slice(entry.data + USER_LENGTH_BYTES, read_be(entry.data, USER_LENGTH_BYTES));
            slice_t text = slice_skip(entry, USER_LENGTH_BYTES + user.len);
            if (may_read(self, rights, user, text) != (set == ALLOWED)) {
                return false;
            }
        }
    }
    return true;
}

bool grants_are_empty(const grants_t *self)
{
    return self->sets[ALLOWED].set.count == 0 && self->sets[DENIED].set.count == 0;
}

/* ---- what a connection holds ---- */

static slice_t entry_of(grants_t *self, slice_t user, slice_t text)
{
    buf_clear(&self->entry);
    write_be(buf_reserve(&self->entry, USER_LENGTH_BYTES), user.len, USER_LENGTH_BYTES);
    buf_advance(&self->entry, USER_LENGTH_BYTES);
    buf_append(&self->entry, user.data, user.len);
    buf_append(&self->entry, text.data, text.len);
    return buf_slice(&self->entry);
}

/* Returns false if a limit is reached. */
static bool remember(grants_t *self, const grants_request_t *request, grants_set_t set)
{
    return topics_join(&self->sets[set], &request->connection->in[set],
                       entry_of(self, request->user, request->text));
}

static void forget(grants_t *self, const grants_request_t *request, slice_t text)
{
    slice_t entry = entry_of(self, request->user, text);
    for (grants_set_t set = ALLOWED; set <= DENIED; set++) {
        (void)topics_leave(&self->sets[set], &request->connection->in[set], entry);
    }
}

/* Writes the topic on which the publisher sends the messages of this registration. */
static void write_topic(buf_t *out, slice_t registration)
{
    if (is_plain(registration) || is_for_marks(registration)) {
        buf_append(out, registration.data, registration.len);
    } else {
        native_own_topic(out, registration);
    }
}

/* Returns false if a limit is reached. */
static bool grant(grants_t *self, const grants_request_t *request, slice_t registration)
{
    topic_member_t *member = &request->connection->in[REGISTERED];
    if (!topics_join(&self->sets[REGISTERED], member, registration)) {
        return false;
    }
    if (!publisher_register(self->publisher, registration, self->now_us)) {
        (void)topics_leave(&self->sets[REGISTERED], member, registration);
        return false;
    }
    write_topic(&self->grant, registration);
    return true;
}

static void withdraw(grants_t *self, const grants_request_t *request, slice_t registration)
{
    if (topics_leave(&self->sets[REGISTERED], &request->connection->in[REGISTERED], registration)) {
        publisher_unregister(self->publisher, registration, self->now_us);
    }
    write_topic(&self->withdraw, registration);
}

/* ---- notices ---- */

/* The topic starts with the subscription, or the SUB socket would drop the notice. Its ending keeps it from being a
 * prefix of any topic with data: the connection is granted this topic, and libzmq cannot take that back. */
static void refuse(grants_t *self, slice_t text, const char *reason)
{
    buf_t *topic = &self->notice_topic;
    uint8_t space = text.len ? text.data[0] : 0;
    if (space == NATIVE_EVENTS || space == NATIVE_PREVIOUS || space == NATIVE_MARKS) {
        native_notice_topic(topic, text);
    } else {
        bool lacks_star = space == NATIVE_PLAIN && !memchr(text.data, '*', text.len);
        buf_append(topic, text.data, text.len);
        buf_text(topic, lacks_star ? "*!" : "!");
    }
    buf_text(&self->notice, reason);
    metrics_add(self->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED, 1);
}

static void deny(grants_t *self, const grants_request_t *request)
{
    slice_t user = request->user;
    api_error_t error = resolve(self, request->rights, &user);
    if (error == API_NOT_SECURED) {
        return; /* all subscribers reconnect when the store is secured */
    }
    if (error) {
        refuse(self, request->text, api_error_text(error));
        return;
    }
    bool is_unknown = !key_user_exists(request->rights, user);
    char *reason =
        xasprintf("permission denied: this CURVE key belongs to the user \"%.*s\", %s",
                  (int)user.len, (const char *)user.data,
                  is_unknown ? "which does not exist"
                             : "which has no read permission for the whole subscription");
    refuse(self, request->text, reason);
    free(reason);
}

/* ---- decisions ---- */

/* Returns true if the connection already receives `closed` for this subscription (see decide_marks). */
static bool receives_closed(grants_t *self, const grants_request_t *request)
{
    buf_clear(&self->mark_topic);
    native_mark_topic(&self->mark_topic, request->text);
    return topics_has_joined(&self->sets[REGISTERED], &request->connection->in[REGISTERED],
                             buf_slice(&self->mark_topic));
}

static void subscribe(grants_t *self, const grants_request_t *request)
{
    const char *error = plain_validate(request->text);
    if (error) {
        refuse(self, request->text, error);
        return;
    }
    bool may = may_read(self, request->rights, request->user, request->text);
    if (may && receives_closed(self, request)) {
        return;
    }
    if (!remember(self, request, may ? ALLOWED : DENIED) ||
        (may && !grant(self, request, request->text))) {
        forget(self, request, request->text);
        refuse(self, request->text, PLAIN_TOO_MANY);
    } else if (!may) {
        deny(self, request);
    }
}

static void unsubscribe(grants_t *self, const grants_request_t *request)
{
    if (!plain_validate(request->text)) {
        forget(self, request, request->text);
        withdraw(self, request, request->text);
    }
}

/* Handles a subscription to progress notifications. While authentication is enabled their topic carries only `closed`,
 * so any client may have it. A watch cache that receives `closed` watches over its request connection instead, where it
 * may be logged in as a different user. */
static void decide_marks(grants_t *self, const grants_request_t *request, bool is_subscribing)
{
    bool is_optional = false;
    slice_t subscription = native_mark_subscription_read(request->text, &is_optional);
    if (subscription.len == 0) {
        if (is_subscribing) {
            refuse(self, request->text, PLAIN_HINT);
        }
        return;
    }
    buf_clear(&self->mark_topic);
    native_mark_topic(&self->mark_topic, subscription);
    slice_t topic = buf_slice(&self->mark_topic);
    bool fits = true;
    if (!is_subscribing) {
        forget(self, request, request->text);
        withdraw(self, request, topic);
    } else if (is_optional) {
        bool may = may_read(self, request->rights, request->user, request->text);
        fits =
            remember(self, request, may ? ALLOWED : DENIED) && (may || grant(self, request, topic));
    } else {
        /* Caches up to 0.6.0 cannot use the progress notifications on the subscription's own topic. Events without them
         * would put such a cache ahead of its watch, and it would conclude that this member lags. */
        forget(self, request, subscription);
        withdraw(self, request, subscription);
        fits = grant(self, request, topic);
    }
    if (!fits) {
        refuse(self, request->text, PLAIN_TOO_MANY);
    }
}

static grants_connection_t *connection_of(grants_t *self, size_t number)
{
    self->connections = xgrow(self->connections, &self->connection_capacity, number + 1,
                              sizeof(grants_connection_t *));
    while (self->connection_count <= number) {
        self->connections[self->connection_count++] = NULL;
    }
    if (!self->connections[number]) {
        self->connections[number] = xcalloc(1, sizeof(grants_connection_t));
    }
    return self->connections[number];
}

grants_decision_t grants_decide(grants_t *self, const shared_t *rights, grants_sender_t sender,
                                slice_t message, uint64_t now_us)
{
    assert(message.len > 0 && message.data[0] <= 1);
    bool is_subscribing = message.data[0];
    const grants_request_t request = {.rights = rights,
                                      .connection = connection_of(self, sender.connection),
                                      .user = sender.user,
                                      .text = slice_skip(message, 1)};
    self->now_us = now_us;
    buf_clear(&self->grant);
    buf_clear(&self->withdraw);
    buf_clear(&self->notice_topic);
    buf_clear(&self->notice);
    if (is_for_marks(request.text)) {
        decide_marks(self, &request, is_subscribing);
    } else if (is_subscribing) {
        subscribe(self, &request);
    } else {
        unsubscribe(self, &request);
    }
    return (grants_decision_t){.grant = buf_slice(&self->grant),
                               .withdraw = buf_slice(&self->withdraw),
                               .notice_topic = buf_slice(&self->notice_topic),
                               .notice = buf_slice(&self->notice)};
}

/* ---- connections that end ---- */

static void unregister(void *context, slice_t registration)
{
    const grants_t *self = context;
    publisher_unregister(self->publisher, registration, self->now_us);
}

static void ignore(void *context, slice_t entry)
{
    (void)context;
    (void)entry;
}

void grants_disconnected(grants_t *self, size_t number, uint64_t now_us)
{
    grants_connection_t *connection =
        number < self->connection_count ? self->connections[number] : NULL;
    if (!connection) {
        return;
    }
    self->now_us = now_us;
    for (grants_set_t set = ALLOWED; set < SETS; set++) {
        topics_leave_all(&self->sets[set], &connection->in[set],
                         set == REGISTERED ? unregister : ignore, self);
    }
    free(connection);
    self->connections[number] = NULL;
}

void grants_clear(grants_t *self, uint64_t now_us)
{
    for (size_t i = 0; i < self->connection_count; i++) {
        grants_disconnected(self, i, now_us);
    }
}

/* ---- lifecycle ---- */

grants_t *grants_new(publisher_t *publisher, const cluster_secret_t *secret,
                     const memory_budget_t *memory, metrics_t *metrics)
{
    grants_t *self = xcalloc(1, sizeof *self);
    self->publisher = publisher;
    self->metrics = metrics;
    self->secret = secret;
    for (grants_set_t set = ALLOWED; set < SETS; set++) {
        topics_init(&self->sets[set], LIMIT_NATIVE_TOPICS, memory);
    }
    return self;
}

void grants_destroy(grants_t **self_p)
{
    grants_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    grants_clear(self, self->now_us);
    for (grants_set_t set = ALLOWED; set < SETS; set++) {
        topics_deinit(&self->sets[set]);
    }
    buf_t *buffers[] = {&self->entry,    &self->mark_topic,   &self->grant,
                        &self->withdraw, &self->notice_topic, &self->notice};
    for (size_t i = 0; i < sizeof buffers / sizeof *buffers; i++) {
        buf_deinit(buffers[i]);
    }
    free(self->connections);
    free(self);
}
