/* Invariants:
 * 1. Everything up to `position` is published, nothing above it. Registrations made at it begin there.
 * 2. While the watcher is live every registration is placed, and its `last` is not above `position`.
 * 3. A revision is published as a whole, since only then it is known which event is a registration's last.
 * 4. What was not published (a compaction overtook the watcher, a revision is too large) still moves
 *    `last`: the next event or mark shows the subscriber a hole. */
#include "actors/gateway/zmq/publisher_private.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/local_requests.h"
#include "actors/gateway/zmq/watched_event.h"
#include "base/wire.h"
#include "base/xalloc.h"

enum { RETRY_US = 1000000 /* after a watcher or a call that could not be */ };
enum { SUBSCRIBE = 1, UNSUBSCRIBE = 0 };

publisher_t *publisher_new(const publisher_cfg_t *cfg, const publisher_sink_t *sink,
                           metrics_t *metrics)
{
    assert(cfg->progress_us > 0);
    publisher_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->sink = *sink;
    self->metrics = metrics;
    registrations_init(&self->registrations, cfg->registrations_max, cfg->registration_bytes_max);
    return self;
}

void publisher_set_registration_bytes_max(publisher_t *self, size_t bytes)
{
    self->registrations.bytes_max = bytes;
}

void publisher_destroy(publisher_t **self_p)
{
    publisher_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    registrations_deinit(&self->registrations);
    plain_drop_notices(&self->plain);
    free(self->wanted);
    buf_deinit(&self->topic);
    buf_deinit(&self->header);
    free(self);
}

bool publisher_has_complaints(const publisher_t *self)
{
    return self->plain.notice_count != 0;
}

bool publisher_is_wanted(const publisher_t *self)
{
    return self->registrations.set.count != 0;
}

void publisher_leader(publisher_t *self, bool is_known)
{
    self->is_leaderless = !is_known;
}

static void skip_wanted(publisher_t *self, uint64_t now_us);

/* The next watcher delivers the unfinished revision again. */
static void forget_watcher(publisher_t *self)
{
    self->watcher = WATCHER_NONE;
    self->revision = self->position;
    self->wanted_count = 0;
    self->is_skipping = false;
    self->events_done = 0;
}

/* ---- registrations ---- */

static void place(const publisher_t *self, registration_t *item)
{
    item->is_placed = true;
    item->last = (native_position_t){.revision = self->position, .sub = NATIVE_SUB_MAX};
}

bool publisher_register(publisher_t *self, slice_t subscription, uint64_t now_us)
{
    registration_t *item = prefix_set_find(&self->registrations.set, subscription);
    if (item) {
        registrations_stay(&self->registrations, item);
        return true;
    }
    item = registrations_add(&self->registrations, subscription, now_us);
    if (!item) {
        return false;
    }
    metrics_add(self->metrics, METRIC_NATIVE_REGISTERED, 1);
    count_registrations(self);
    if (self->has_position) {
        place(self, item);
    }
    if (is_inside_revision(
            self)) { /* it may have missed events, so its subscriber fetches the revision */
        skip_wanted(self, now_us);
        item->last = (native_position_t){.revision = self->revision, .sub = self->next_sub - 1};
    }
    return true;
}

void publisher_unregister(publisher_t *self, slice_t subscription, uint64_t now_us)
{
    registration_t *item = prefix_set_find(&self->registrations.set, subscription);
    if (item) {
        registrations_linger(&self->registrations, item, now_us + self->cfg.linger_us);
    }
}

/* Is it E, P, or M followed by one of them? A complaint there would reach the subscribers of shorter prefixes. */
static bool is_binary(slice_t subscription)
{
    slice_t text = slice_skip(subscription, subscription.len > 1 && is_for_marks(subscription));
    return text.len && (text.data[0] == NATIVE_EVENTS || text.data[0] == NATIVE_PREVIOUS);
}

/* Only subscribers of the optional mark topic can receive the publisher's ID. */
static void request_identity(publisher_t *self, slice_t topic)
{
    bool is_optional = false;
    slice_t subscription = native_mark_subscription_read(topic, &is_optional);
    registration_t *item =
        subscription.len ? prefix_set_find(&self->registrations.set, subscription) : NULL;
    if (item && is_optional) {
        item->is_identity_due = true;
    }
}

void publisher_subscription(publisher_t *self, slice_t message, uint64_t now_us)
{
    assert(self->mode != PUBLISH_PER_USER);
    if (message.len == 0) {
        return;
    }
    slice_t subscription = slice_skip(message, 1);
    if (is_for_marks(subscription) && is_binary(subscription)) {
        if (message.data[0] == SUBSCRIBE) {
            request_identity(self, subscription);
        }
        return; /* it registers nothing: marks are about other subscriptions */
    }
    const char *fault = plain_validate(subscription);
    if (!fault && plain_is_feed(subscription)) {
        return; /* `feeds` serves it */
    }
    if (message.data[0] == UNSUBSCRIBE && !fault) {
        publisher_unregister(self, subscription, now_us);
    } else if (message.data[0] == SUBSCRIBE &&
               (fault || !publisher_register(self, subscription, now_us))) {
        metrics_add(self->metrics, METRIC_NATIVE_REGISTRATIONS_REFUSED, 1);
        if (fault && !is_binary(subscription)) {
            plain_queue_notice(&self->plain, subscription, fault);
        }
    }
}

void publisher_set_mode(publisher_t *self, publish_mode_t mode)
{
    registrations_t *all = &self->registrations;
    if (mode == PUBLISH_PER_USER || self->mode == PUBLISH_PER_USER) {
        plain_drop_notices(&self->plain);
        self->wanted_count = 0;
        while (all->set.count) {
            registrations_remove(all, (registration_t *)all->set.items[all->set.count - 1]);
        }
        count_registrations(self);
    }
    self->mode = mode;
}

bool publisher_refuses(const publisher_t *self, slice_t subscription)
{
    return !prefix_set_find(&self->registrations.set, subscription) &&
           !registrations_has_room(&self->registrations, subscription);
}

/* ---- the watcher ---- */

bool publisher_wants_call(const publisher_t *self, uint64_t now_us)
{
    return self->mode != PUBLISH_CLOSED && !self->call_is_open && self->registrations.set.count &&
           now_us >= self->retry_us;
}

void publisher_call_began(publisher_t *self)
{
    assert(!self->call_is_open);
    self->call_is_open = true;
}

/* Everything, from behind the position on if there is one, else from now. */
static bytes_t *create_watcher(publisher_t *self)
{
    self->watcher = WATCHER_CREATING;
    self->with_previous = self->registrations.previous_count > 0;
    self->watch_id++;
    return local_watch_request(
        &(local_watch_t){.key = slice("\0", 1),
                         .range_end = slice("\0", 1),
                         .start_revision = self->has_position ? self->position + 1 : 0,
                         .watch_id = self->watch_id,
                         .with_previous = self->with_previous});
}

static bytes_t *cancel_watcher(publisher_t *self)
{
    forget_watcher(self);
    return local_watch_cancel_request(self->watch_id);
}

bytes_t *publisher_next_request(publisher_t *self, uint64_t now_us)
{
    if (!self->call_is_open) {
        return NULL;
    }
    bool is_needed = self->registrations.set.count > 0;
    if (self->watcher == WATCHER_NONE) {
        return is_needed && now_us >= self->retry_us ? create_watcher(self) : NULL;
    }
    if (!is_needed) {
        self->has_position = false; /* the next registration begins at its own time */
        return cancel_watcher(self);
    }
    bool lacks_previous = self->registrations.previous_count > 0 && !self->with_previous;
    return lacks_previous ? cancel_watcher(self) : NULL; /* another one goes on where it was */
}

void publisher_store_differed(publisher_t *self)
{
    self->has_position = false;
    self->is_void = true;
}

void publisher_call_ended(publisher_t *self, uint64_t now_us)
{
    self->call_is_open = false;
    forget_watcher(self);
    self->retry_us = now_us + RETRY_US;
}

/* ---- events ---- */

/* One message with a link for each registration. With authentication each registration gets a message of its own,
 * because a link would tell subscribers what others have subscribed to. */
static void publish(publisher_t *self, const wanted_t *wanted, registration_t *longest,
                    slice_t body)
{
    native_event_t event = {.cluster_id = self->cfg.cluster_id,
                            .position = {.revision = self->revision, .sub = wanted->sub},
                            .time_ms = self->time_ms,
                            .removal = wanted->removal,
                            .is_omitted = body.len > LIMIT_NATIVE_INLINE_BYTES};
    for (registration_t *item = longest; item; item = item->node.parent) {
        event.links[event.link_count++] =
            (native_link_t){.subscription_len = (uint16_t)bytes_len(item->node.text),
                            .is_last = item->last_sub == wanted->sub,
                            .previous = item->last};
        item->last = event.position;
        if (self->mode == PUBLISH_PER_USER) {
            buf_clear(&self->topic);
            native_own_topic(&self->topic, bytes_slice(item->node.text));
        } else if (item->node.parent) {
            continue;
        }
        buf_clear(&self->header);
        native_event_write(&self->header, &event);
        send_frames(self, buf_slice(&self->topic), event.is_omitted ? slice(NULL, 0) : body, 3);
        metrics_add(self->metrics, METRIC_NATIVE_PUBLISHED, 1);
        metrics_add(self->metrics, METRIC_NATIVE_OMITTED, event.is_omitted);
        event.link_count = 0;
    }
}

static void publish_wanted(publisher_t *self, const wanted_t *wanted)
{
    buf_clear(&self->topic);
    native_topic(&self->topic, NATIVE_EVENTS, wanted->key);
    if (wanted->events) {
        publish(self, wanted, wanted->events, slice(wanted->body.data, wanted->plain_size));
    }
    if (wanted->previous) {
        self->topic.data[0] = NATIVE_PREVIOUS;
        publish(self, wanted, wanted->previous, wanted->body);
    }
}

/* More than a subscriber's queue would take: it is told at once that it has missed something. */
static void skip(publisher_t *self, uint32_t sub, registration_t *longest, uint64_t now_us)
{
    for (registration_t *item = longest; item; item = item->node.parent) {
        if (item->last.revision != self->revision) {
            registrations_mark_next(&self->registrations, item, now_us);
        }
        item->last = (native_position_t){.revision = self->revision, .sub = sub};
    }
}

static void skip_wanted(publisher_t *self, uint64_t now_us)
{
    for (size_t i = 0; i < self->wanted_count; i++) {
        const wanted_t *wanted = &self->wanted[i];
        skip(self, wanted->sub, wanted->events, now_us);
        skip(self, wanted->sub, wanted->previous, now_us);
    }
    metrics_add(self->metrics, METRIC_NATIVE_SKIPPED, self->wanted_count);
    self->wanted_count = 0;
    self->is_skipping = true;
}

static void end_revision(publisher_t *self, size_t *work)
{
    enum { PUBLISHING_WORK = 8 };
    size_t spent =
        is_inside_revision(self) ? self->next_sub + PUBLISHING_WORK * self->wanted_count : 0;
    *work -= spent < *work ? spent : *work;
    for (size_t i = 0; i < self->wanted_count; i++) {
        publish_wanted(self, &self->wanted[i]);
    }
    self->is_skipping = false;
    self->wanted_count = 0;
    if (self->revision > self->position) {
        self->position = self->revision;
    }
}

/* The registrations that want the event with this topic. All of them note it as their last so far. */
static registration_t *match(publisher_t *self, uint8_t space, uint32_t sub)
{
    self->topic.data[0] = space;
    registration_t *longest = prefix_set_match(&self->registrations.set, buf_slice(&self->topic));
    for (registration_t *item = longest; item; item = item->node.parent) {
        item->last_sub = sub;
    }
    return longest;
}

/* Returns false, without taking the event, if it begins a revision and no work is left. */
static bool take_event(publisher_t *self, slice_t event, size_t *work, uint64_t now_us)
{
    removal_t removal;
    uint64_t time_ms = watched_event_take_details(&event, &removal);
    wanted_t wanted = {.body = event, .removal = removal};
    bool is_delete = false;
    native_kv_t kv = watched_event_read(event, &is_delete, &wanted.plain_size);
    if (kv.mod_revision != self->revision) {
        end_revision(self, work);
        if (*work == 0) {
            return false;
        }
        assert(kv.mod_revision > self->position);
        self->revision = kv.mod_revision;
        self->time_ms = time_ms;
        self->next_sub = 0;
    }
    wanted.key = kv.key;
    wanted.sub = self->next_sub++;
    buf_clear(&self->topic);
    native_topic(&self->topic, NATIVE_EVENTS, kv.key);
    const registrations_t *all = &self->registrations;
    if (all->set.count > all->previous_count) {
        wanted.events = match(self, NATIVE_EVENTS, wanted.sub);
    }
    if (all->previous_count) {
        wanted.previous = match(self, NATIVE_PREVIOUS, wanted.sub);
    }
    if (wanted.events || wanted.previous) {
        self->wanted = xgrow(self->wanted, &self->wanted_capacity, self->wanted_count + 1,
                             sizeof *self->wanted);
        self->wanted[self->wanted_count++] = wanted;
    }
    if (self->is_skipping || self->wanted_count > LIMIT_NATIVE_REVISION_EVENTS) {
        skip_wanted(self, now_us);
    }
    return true;
}

/* ---- responses ---- */

static bool take_events(publisher_t *self, slice_t events, size_t *work, uint64_t now_us)
{
    wire_field_t event;
    for (slice_t rest = slice_skip(events, self->events_done); wire_next(&rest, &event) == 0;) {
        if (!take_event(self, event.data, work, now_us)) {
            return false;
        }
        self->events_done = events.len - rest.len;
        if (self->next_sub % PUBLISHER_TURN_WORK == 0) {
            return false;
        }
    }
    end_revision(self, work);
    self->events_done = 0;
    return true;
}

static void on_created(publisher_t *self, const local_watch_response_t *said, uint64_t now_us)
{
    self->watcher = WATCHER_LIVE;
    if (self->has_position) {
        return; /* it goes on from there */
    }
    self->has_position = true;
    self->position = said->revision;
    self->revision = said->revision;
    for (size_t i = 0; i < self->registrations.set.count; i++) {
        registration_t *item = (registration_t *)self->registrations.set.items[i];
        place(self, item);
        item->is_void = self->is_void;
        if (self->is_void) {
            registrations_mark_next(&self->registrations, item, now_us);
        }
    }
    self->is_void = false;
}

/* The next one begins now if what comes next is compacted: every subscriber finds a hole. */
static void on_canceled(publisher_t *self, const local_watch_response_t *said, uint64_t now_us)
{
    self->watcher = WATCHER_NONE;
    if (said->compact_revision > 0) {
        self->has_position = false;
    } else {
        self->retry_us = now_us + RETRY_US;
    }
}

bool publisher_response(publisher_t *self, slice_t in, size_t *work, uint64_t now_us)
{
    local_watch_response_t said = local_watch_read(in);
    bool is_ours = said.watch_id == self->watch_id || said.is_refused;
    if (self->watcher == WATCHER_NONE || !is_ours) {
        return true;
    }
    if (said.is_canceled) {
        on_canceled(self, &said, now_us);
    } else if (said.is_created) {
        on_created(self, &said, now_us);
    } else {
        return take_events(self, said.events, work, now_us);
    }
    return true;
}
