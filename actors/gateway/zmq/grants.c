#include "actors/gateway/zmq/grants.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/key_user.h"
#include "actors/gateway/zmq/plain.h"
#include "base/xalloc.h"

struct grants {
    publisher_t *publisher;
    feeds_t *feeds;
    api_t *api; /* NULL = nothing is logged */
    subscribers_t *subscribers;
    metrics_t *metrics;
    const cluster_secret_t *secret; /* NULL without --secret */
    const shared_t *rights;
    /* An entry is a user, a zero byte and a valid subscription, so equal requests of one user are checked once. Its tag
     * is the result of `check`. */
    topics_t requests;
    uint64_t now_us;
    buf_t entry, topic;
};

/* ---- permissions ---- */

static bool is_for_marks(slice_t text)
{
    return text.len && text.data[0] == NATIVE_MARKS;
}

/* Returns the subscription that a request is about. It is empty for a malformed request for progress notifications. */
static slice_t subscription_of(slice_t text)
{
    bool is_optional = false;
    return is_for_marks(text) ? native_mark_subscription_read(text, &is_optional) : text;
}

/* With --secret, replaces the name of a key with its user. */
static api_error_t resolve(const grants_t *self, slice_t *user)
{
    const user_credential_t *found = NULL;
    api_error_t error =
        self->secret ? key_user_find(self->secret, self->rights, *user, &found) : API_NONE;
    *user = found ? found->user : *user;
    return error;
}

slice_t grants_user(const grants_t *self, slice_t key_name)
{
    slice_t user = key_name;
    return resolve(self, &user) == API_NONE ? user : slice_str("");
}

/* Stores the subscription's key range in the two buffers. */
static void read_interval(slice_t subscription, buf_t *key, buf_t *range_end)
{
    buf_t native = {0};
    if (plain_is_feed(subscription)) {
        plain_read_prefix(subscription, key);
        native_subscription(&native, NATIVE_EVENTS, buf_slice(key), false);
        subscription = buf_slice(&native);
    }
    int rc = native_subscription_interval(subscription, key, range_end);
    assert(rc == 0);
    buf_deinit(&native);
}

/* Returns API_NONE if the user may read the subscription's whole key range, API_PERMISSION_DENIED if not, or an error
 * of key_user_find. */
static api_error_t check(const grants_t *self, slice_t user, slice_t subscription)
{
    api_error_t error = resolve(self, &user);
    if (error) {
        return error;
    }
    buf_t key = {0}, range_end = {0};
    read_interval(subscription, &key, &range_end);
    bool may = key_user_may_read(self->rights, user, buf_slice(&key), buf_slice(&range_end));
    buf_deinit(&key);
    buf_deinit(&range_end);
    return may ? API_NONE : API_PERMISSION_DENIED;
}

/* ---- notices ---- */

/* The topic starts with the subscription, or the SUB socket would drop the notice. */
static void refuse(grants_t *self, subscriber_t *subscriber, slice_t text, const char *reason)
{
    buf_t *topic = &self->topic;
    buf_clear(topic);
    uint8_t space = text.len ? text.data[0] : 0;
    if (space == NATIVE_EVENTS || space == NATIVE_PREVIOUS || space == NATIVE_MARKS) {
        native_notice_topic(topic, text);
    } else {
        bool lacks_star = space == PLAIN_FEED && !memchr(text.data, '*', text.len);
        buf_append(topic, text.data, text.len);
        buf_text(topic, lacks_star ? "*!" : "!");
    }
    const slice_t frames[] = {buf_slice(topic), slice_str(reason)};
    subscribers_send(self->subscribers, subscriber, frames, 2);
    metrics_add(self->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED, 1);
}

static void log_denied(const grants_t *self, slice_t user, slice_t subscription)
{
    buf_t key = {0}, range_end = {0};
    read_interval(subscription, &key, &range_end);
    denial_t denial = {0};
    denial_set(&denial, DENIAL_READ,
               &(mvcc_interval_t){.key = buf_slice(&key), .range_end = buf_slice(&range_end)});
    const refusal_t refusal = {
        .user = user, .method = "subscribe", .error = API_PERMISSION_DENIED, .denial = &denial};
    api_log_refusal(self->api, &refusal, self->now_us);
    buf_deinit(&key);
    buf_deinit(&range_end);
}

static void deny(grants_t *self, subscriber_t *subscriber, slice_t text)
{
    slice_t user = subscriber_user(subscriber);
    api_error_t error = resolve(self, &user);
    if (error) {
        refuse(self, subscriber, text, api_error_text(error));
        return;
    }
    if (self->api) {
        log_denied(self, user, text);
    }
    bool is_unknown = !key_user_exists(self->rights, user);
    char *reason =
        xasprintf("permission denied: this CURVE key belongs to the user \"%.*s\", %s",
                  (int)user.len, (const char *)user.data,
                  is_unknown ? "which does not exist"
                             : "which has no read permission for the whole subscription");
    refuse(self, subscriber, text, reason);
    free(reason);
}

/* An invalid key must not use up registrations, so it gets `closed` once instead of periodically. */
static void send_closed(grants_t *self, subscriber_t *subscriber, slice_t subscription)
{
    buf_t head = {0};
    native_closed_write(&head);
    buf_clear(&self->topic);
    native_mark_topic(&self->topic, subscription);
    const slice_t frames[] = {buf_slice(&self->topic), buf_slice(&head)};
    subscribers_send(self->subscribers, subscriber, frames, 2);
    buf_deinit(&head);
}

/* ---- topics ---- */

static slice_t entry_of(grants_t *self, const subscriber_t *subscriber, slice_t text)
{
    slice_t user = subscriber_user(subscriber);
    buf_clear(&self->entry);
    buf_append(&self->entry, user.data, user.len);
    buf_byte(&self->entry, 0);
    buf_append(&self->entry, text.data, text.len);
    return buf_slice(&self->entry);
}

static bool has_requested(grants_t *self, subscriber_t *subscriber, slice_t text)
{
    return topics_has_joined(&self->requests, subscriber_requests(subscriber),
                             entry_of(self, subscriber, text));
}

/* Undoes native_own_topic. Progress topics are registered as they are. */
static slice_t registration_of(slice_t topic)
{
    enum { OWN_ENDING_BYTES = 2 };
    return is_for_marks(topic) ? topic : slice(topic.data, topic.len - OWN_ENDING_BYTES);
}

/* Joins or leaves self->topic. Returns false if a limit is reached. */
static bool set_topic(grants_t *self, subscriber_t *subscriber, bool is_wanted)
{
    slice_t topic = buf_slice(&self->topic);
    if (is_wanted && subscribers_join(self->subscribers, subscriber, topic) &&
        publisher_register(self->publisher, registration_of(topic), self->now_us)) {
        return true;
    }
    subscribers_leave(self->subscribers, subscriber, topic);
    return !is_wanted;
}

/* Makes the subscriber's topics for one subscription match its requests and `verdict`. Returns false if a limit is
 * reached.
 *
 * While authentication is enabled, the progress topic carries only `closed`, so any user may have it. A watch cache
 * that receives `closed` watches over its request connection instead, where it may be logged in as a different user.
 * A cache that requests the whole topic cannot use the progress notifications on the subscription's own.
 * Events without them would put such a cache ahead of its watch, and it would conclude that this member lags. */
static bool update_topics(grants_t *self, subscriber_t *subscriber, slice_t subscription,
                          api_error_t verdict)
{
    buf_t *topic = &self->topic;
    bool may_read = verdict == API_NONE && has_requested(self, subscriber, subscription);
    if (plain_is_feed(subscription)) {
        if (!may_read) {
            feeds_leave(self->feeds, subscriber, subscription);
        }
        return !may_read || feeds_join(self->feeds, subscriber, subscription);
    }
    buf_clear(topic);
    native_optional_mark_topic(topic, subscription);
    bool is_refused =
        verdict == API_PERMISSION_DENIED && has_requested(self, subscriber, buf_slice(topic));
    buf_clear(topic);
    native_mark_topic(topic, subscription);
    bool is_old_cache = (verdict == API_NONE || verdict == API_PERMISSION_DENIED) &&
                        has_requested(self, subscriber, buf_slice(topic));
    bool fits = set_topic(self, subscriber, is_refused || is_old_cache);
    buf_clear(topic);
    native_own_topic(topic, subscription);
    return set_topic(self, subscriber, may_read && !is_old_cache) && fits;
}

/* Acts on a request that is new, or whose verdict has changed. */
static void apply(grants_t *self, subscriber_t *subscriber, slice_t text, api_error_t verdict)
{
    slice_t subscription = subscription_of(text);
    if (!update_topics(self, subscriber, subscription, verdict)) {
        refuse(self, subscriber, text, PLAIN_TOO_MANY);
    } else if (verdict == API_NONE || verdict == API_NOT_SECURED) {
        return; /* the latter changes as soon as the member knows its credentials */
    } else if (!is_for_marks(text)) {
        deny(self, subscriber, text);
    } else if (verdict != API_PERMISSION_DENIED) {
        send_closed(self, subscriber, subscription);
    }
}

void grants_review(grants_t *self, const shared_t *rights)
{
    self->rights = rights;
    for (size_t i = 0; i < self->requests.set.count; i++) {
        topic_t *request = (topic_t *)self->requests.set.items[i];
        slice_t entry = bytes_slice(request->node.text);
        slice_t user = slice_str((const char *)entry.data);
        slice_t text = slice_skip(entry, user.len + 1);
        api_error_t verdict = check(self, user, subscription_of(text));
        for (size_t k = 0; (int)verdict != request->tag && k < request->count; k++) {
            apply(self, subscriber_of_requests(request->places[k].member), text, verdict);
        }
        request->tag = (int)verdict;
    }
}

bool grants_are_empty(const grants_t *self)
{
    return self->requests.set.count == 0;
}

/* ---- the guard ---- */

static const char *validate(slice_t text)
{
    if (!is_for_marks(text)) {
        return plain_validate(text);
    }
    return subscription_of(text).len ? NULL : PLAIN_HINT;
}

/* An existing entry keeps its verdict until the next review. Otherwise a credential that has just expired could change
 * it unnoticed, and the entry's other subscribers would keep their topics. */
static void on_request(void *context, subscriber_t *subscriber, bool is_subscribing, slice_t text)
{
    grants_t *self = context;
    const char *error = validate(text);
    if (error) {
        if (is_subscribing) {
            refuse(self, subscriber, text, error);
        }
        return;
    }
    slice_t entry = entry_of(self, subscriber, text);
    const topic_t *known = prefix_set_find(&self->requests.set, entry);
    api_error_t verdict = known ? (api_error_t)known->tag
                                : check(self, subscriber_user(subscriber), subscription_of(text));
    if (!is_subscribing) {
        (void)topics_leave(&self->requests, subscriber_requests(subscriber), entry);
        (void)update_topics(self, subscriber, subscription_of(text), verdict);
    } else if (topics_join(&self->requests, subscriber_requests(subscriber), entry)) {
        topic_t *request = prefix_set_find(&self->requests.set, entry);
        request->tag = (int)verdict;
        apply(self, subscriber, text, verdict);
    } else {
        subscribers_reject(self->subscribers, subscriber);
    }
}

static void on_released(void *context, slice_t topic)
{
    const grants_t *self = context;
    publisher_unregister(self->publisher, registration_of(topic), self->now_us);
}

static void ignore(void *context, slice_t entry)
{
    (void)context;
    (void)entry;
}

static void on_left(void *context, subscriber_t *subscriber)
{
    grants_t *self = context;
    topics_leave_all(&self->requests, subscriber_requests(subscriber), ignore, NULL);
}

void grants_guard(grants_t *self, subscribers_t *subscribers, bool is_on)
{
    const subscribers_guard_t guard = {
        .context = self, .request = on_request, .released = on_released, .left = on_left};
    self->subscribers = subscribers;
    subscribers_set_guard(subscribers, is_on ? &guard : NULL);
}

void grants_set_time(grants_t *self, uint64_t now_us)
{
    self->now_us = now_us;
}

/* ---- lifecycle ---- */

grants_t *grants_new(publisher_t *publisher, const cluster_secret_t *secret,
                     const memory_budget_t *memory, metrics_t *metrics)
{
    grants_t *self = xcalloc(1, sizeof *self);
    self->publisher = publisher;
    self->metrics = metrics;
    self->secret = secret;
    topics_init(&self->requests, LIMIT_NATIVE_TOPICS, memory);
    return self;
}

void grants_set_feeds(grants_t *self, feeds_t *feeds)
{
    self->feeds = feeds;
}

void grants_set_api(grants_t *self, api_t *api)
{
    self->api = api;
}

void grants_destroy(grants_t **self_p)
{
    grants_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        topics_deinit(&self->requests);
        buf_deinit(&self->entry);
        buf_deinit(&self->topic);
        free(self);
    }
}
