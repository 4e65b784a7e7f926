/* The subscription to APPLIED:
 *   none --the first client comes--> subscribed --APPLIED or RESTORED--> ready --the last client leaves--> none
 * Clients are welcomed and the publisher begins when ready: the request core then knows where the store is. An APPLIED
 * that was still under way from the subscription before makes it ready a little early. The position is then some spans
 * old, as every position is when it arrives. A member that is still joining is not ready: without WELCOME, clients
 * move on to their next endpoint. */
#include "actors/gateway/zmq/zmq_gateway.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/key_user.h"
#include "actors/gateway/api/local_calls.h"
#include "actors/gateway/zmq/fifo.h"
#include "actors/gateway/zmq/plain.h"
#include "base/memory/memory_shares.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/key_usage.h"

struct zmq_gateway {
    api_t *api;
    sessions_t *sessions;
    publisher_t *publisher;
    publisher_sink_t sink;
    grants_t *grants;
    feeds_t *feeds;
    const cluster_secret_t *secret; /* NULL without --secret */
    size_t registration_bytes_max;  /* with an ample budget */
    uint64_t now_us;
    bool is_subscribed, has_position, is_ready, is_stopping;
    bool has_disconnected_all, has_disconnected_leases; /* since the member fell behind */
    publish_mode_t mode, logged_mode;
    shared_t *rights; /* that `mode` and the grants follow; NULL = authentication is disabled */
    uint64_t next_expiry_s; /* they also follow api_next_expiry and api_awaits_secret */
    bool awaits_secret;
    int store_error;    /* to be reported; < 0 */
    local_call_t watch; /* the publisher's */
    fifo_t responses;   /* bytes_t *: of `watch`, not yet published */
};

/* ---- answers of the request core; it is not called from here ---- */

static void on_message(void *context, uint64_t call, bytes_t **message_p)
{
    const zmq_gateway_t *self = context;
    sessions_message(self->sessions, call, message_p);
}

static bool on_begin_parts(void *context, uint64_t call, size_t len)
{
    const zmq_gateway_t *self = context;
    return sessions_begin_parts(self->sessions, call, len);
}

static void on_part(void *context, uint64_t call, bytes_t **part_p)
{
    const zmq_gateway_t *self = context;
    sessions_part(self->sessions, call, part_p);
}

static void on_finish(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    const zmq_gateway_t *self = context;
    sessions_finish(self->sessions, call, code, text);
}

static void on_resume(void *context, uint64_t connection)
{
    const zmq_gateway_t *self = context;
    sessions_resume(self->sessions, connection);
}

static bool is_abandoned(void *context, uint64_t call)
{
    const zmq_gateway_t *self = context;
    return sessions_is_abandoned(self->sessions, call);
}

static bool may_leave(void *context, uint64_t call)
{
    const zmq_gateway_t *self = context;
    return sessions_may_leave(self->sessions, call);
}

static void on_address(void *context, uint64_t call, buf_t *out)
{
    const zmq_gateway_t *self = context;
    sessions_address(self->sessions, call, out);
}

static void on_watch_response(void *context, bytes_t **response_p)
{
    zmq_gateway_t *self = context;
    *(bytes_t **)fifo_push(&self->responses) = bytes_take(response_p);
}

/* The publisher's next call fetches these events again. */
static void drop_responses(zmq_gateway_t *self)
{
    for (bytes_t **next = NULL; (next = fifo_front(&self->responses)); fifo_pop(&self->responses)) {
        bytes_unref(next);
    }
}

static void on_watch_end(void *context, grpc_code_t code, const char *text)
{
    zmq_gateway_t *self = context;
    (void)code;
    drop_responses(self);
    if (strcmp(text, api_error_text(API_UNHEALTHY)) == 0) { /* a repair or a conflict */
        publisher_store_differed(self->publisher);
    }
    publisher_call_ended(self->publisher, self->now_us);
}

static bool refuses(void *context, slice_t subscription)
{
    const zmq_gateway_t *self = context;
    return publisher_refuses(self->publisher, subscription);
}

/* Registrations have a share of the budget to themselves, because they outlive their subscribers. */
static void follow_budget(zmq_gateway_t *self)
{
    const api_cfg_t *cfg = api_configuration(self->api);
    sessions_set_whole_bytes_max(self->sessions, api_whole_bytes_max(cfg));
    publisher_set_registration_bytes_max(
        self->publisher,
        memory_fraction(cfg->memory, SHARE_REGISTRATIONS, self->registration_bytes_max));
}

zmq_gateway_t *zmq_gateway_new(const zmq_gateway_cfg_t *cfg, const publisher_sink_t *sink,
                               metrics_t *metrics)
{
    assert(!cfg->api.publishes);
    zmq_gateway_t *self = xcalloc(1, sizeof *self);
    api_sink_t answers = {.context = self,
                          .message = on_message,
                          .begin_parts = on_begin_parts,
                          .part = on_part,
                          .finish = on_finish,
                          .address = on_address,
                          .refuses = refuses,
                          .is_abandoned = is_abandoned,
                          .may_leave = may_leave,
                          .resume = on_resume};
    self->api = api_new(&cfg->api, &answers, metrics);
    sessions_cfg_t sessions = cfg->sessions;
    sessions.memory = cfg->api.memory;
    self->sessions = sessions_new(&sessions, metrics);
    sessions_attach(self->sessions, self->api);
    self->publisher = publisher_new(&cfg->publisher, sink, metrics);
    self->registration_bytes_max = cfg->publisher.registration_bytes_max;
    follow_budget(self);
    self->sink = *sink;
    self->secret = cfg->api.secret;
    fifo_init(&self->responses, sizeof(bytes_t *));
    self->grants = grants_new(self->publisher, cfg->api.secret, cfg->api.memory, metrics);
    const feeds_cfg_t feeds = {.progress_us = cfg->publisher.progress_us,
                               .feeds_max = cfg->publisher.registrations_max,
                               .recipients_max = LIMIT_NATIVE_TOPICS,
                               .memory = cfg->api.memory};
    self->feeds = feeds_new(&feeds, self->api, metrics);
    grants_set_feeds(self->grants, self->feeds);
    grants_set_api(self->grants, self->api);
    self->watch = (local_call_t){
        .context = self, .take = on_watch_response, .finish = on_watch_end, .is_own = true};
    return self;
}

static void destroy(void **self_p)
{
    zmq_gateway_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    void *api = self->api;
    sessions_destroy(&self->sessions);
    api_ops.destroy(&api);
    drop_responses(self);
    fifo_deinit(&self->responses);
    shared_unref(&self->rights);
    grants_destroy(&self->grants);
    feeds_destroy(&self->feeds);
    publisher_destroy(&self->publisher);
    free(self);
}

sessions_t *zmq_gateway_sessions(zmq_gateway_t *self)
{
    return self->sessions;
}

publisher_t *zmq_gateway_publisher(zmq_gateway_t *self)
{
    return self->publisher;
}

grants_t *zmq_gateway_grants(zmq_gateway_t *self)
{
    return self->grants;
}

feeds_t *zmq_gateway_feeds(zmq_gateway_t *self)
{
    return self->feeds;
}

void zmq_gateway_set_port(zmq_gateway_t *self, uint32_t port)
{
    api_set_native_port(self->api, port);
}

void zmq_gateway_release_store(zmq_gateway_t *self)
{
    api_release_store(self->api);
}

load_sketch_t *zmq_gateway_load_sketch(const zmq_gateway_t *self)
{
    return api_load_sketch(self->api);
}

const rpc_metrics_t *zmq_gateway_rpc_metrics(const zmq_gateway_t *self)
{
    return api_rpc_metrics(self->api);
}

/* ---- the subscription to APPLIED ---- */

static void update_ready(zmq_gateway_t *self)
{
    bool is_ready =
        self->has_position && !api_status(self->api).is_joining && !api_awaits_secret(self->api);
    if (self->is_ready != is_ready) {
        self->is_ready = is_ready;
        sessions_set_ready(self->sessions, is_ready, self->now_us);
    }
}

static void subscribe(zmq_gateway_t *self, outbox_t *out)
{
    bool wanted = sessions_present(self->sessions) || self->watch.id ||
                  feeds_are_wanted(self->feeds) ||
                  publisher_wants_call(self->publisher, self->now_us) ||
                  (self->mode == PUBLISH_CLOSED && publisher_is_wanted(self->publisher)) ||
                  publisher_has_complaints(self->publisher) || !grants_are_empty(self->grants);
    if (wanted == self->is_subscribed) {
        return;
    }
    self->is_subscribed = wanted;
    if (!wanted) {
        self->has_position = false;
        update_ready(self);
    }
    msg_t *msg = msg_new(MSG_SUBSCRIBE_APPLIED);
    msg->u.subscribe_applied.wanted = wanted;
    outbox_put(out, ACTOR_APPLIER, &msg);
}

/* ---- authentication ---- */

static void end_watch(zmq_gateway_t *self)
{
    if (self->watch.id) {
        local_call_cancel(&self->watch, self->api);
        drop_responses(self);
        publisher_call_ended(self->publisher, self->now_us);
    }
}

static void follow_rights(zmq_gateway_t *self)
{
    shared_t *rights = api_rights(self->api);
    bool awaits_secret = api_awaits_secret(self->api);
    if (rights == self->rights && awaits_secret == self->awaits_secret &&
        api_next_expiry(self->api) == self->next_expiry_s) {
        return;
    }
    self->awaits_secret = awaits_secret;
    self->next_expiry_s = api_next_expiry(self->api);
    shared_t *previous = self->rights; /* `grants` borrows them until its review */
    self->rights = rights ? shared_ref(rights) : NULL;
    publish_mode_t mode = !api_enforces_users(self->api) ? PUBLISH_OPEN
                          : self->sink.has_curve         ? PUBLISH_PER_USER
                                                         : PUBLISH_CLOSED;
    if (self->sink.review) {
        self->sink.review(self->sink.context, mode);
    }
    if (mode != self->mode) {
        self->mode = mode;
        publisher_set_mode(self->publisher, mode);
        if (mode == PUBLISH_CLOSED) {
            end_watch(self);
        }
    }
    grants_review(self->grants, self->rights);
    shared_unref(&previous);
}

/* Returns false if the permissions at `revision` are not known. */
static bool catch_up(zmq_gateway_t *self, int64_t revision)
{
    int rc = api_catch_up(self->api, revision);
    if (rc < 0) {
        self->store_error = rc;
        return false;
    }
    follow_rights(self);
    return rc == 0;
}

void zmq_gateway_refresh_users(zmq_gateway_t *self, uint64_t now_us)
{
    self->now_us = now_us;
    grants_set_time(self->grants, now_us);
    (void)catch_up(self, INT64_MAX);
}

bool zmq_gateway_is_stranger(const zmq_gateway_t *self, const char *name)
{
    const user_credential_t *found = NULL;
    api_error_t error = key_user_find(self->secret, self->rights, slice_str(name), &found);
    return error != API_NONE && error != API_NOT_SECURED;
}

void zmq_gateway_count_connection(zmq_gateway_t *self, const uint8_t key[CREDENTIAL_KEY_BYTES],
                                  int change, uint64_t now_us)
{
    api_count_connection(self->api, key_usage_id(key), change, now_us);
}

/* Events come through the watch actor, and can overtake the APPLIED or RESTORED that announces a change of permissions
 * before them. If the store is not the one that they come from, the publisher fetches them again in a new call. */
static void guard_events(zmq_gateway_t *self, const msg_watch_out_t *answers)
{
    for (size_t i = 0; i < answers->count; i++) {
        const watch_item_t *item = &answers->items[i];
        if (item->type != WATCH_ITEM_EVENTS) {
            continue;
        }
        if (item->stream == self->watch.id && !catch_up(self, item->revision)) {
            end_watch(self);
        } else if (item->stream == feeds_watch_id(self->feeds) && !catch_up(self, item->revision)) {
            feeds_end_watch(self->feeds);
        }
    }
}

static void report(zmq_gateway_t *self, outbox_t *out)
{
    static const char *const texts[] = {
        [PUBLISH_OPEN] = "authentication is disabled: the publish socket serves all subscribers",
        [PUBLISH_CLOSED] = "the publish socket is closed: " PLAIN_NEEDS_CURVE,
        [PUBLISH_PER_USER] =
            "authentication is enabled: subscribers receive what their CURVE key's user may read"};
    if (self->mode != self->logged_mode) {
        self->logged_mode = self->mode;
        outbox_log(out, self->mode == PUBLISH_CLOSED ? LEVEL_WARN : LEVEL_INFO, texts[self->mode],
                   NULL);
    }
    if (self->store_error) {
        outbox_fatal_with(out, self->store_error == KV_ECORRUPT ? DAMAGE_FILES : DAMAGE_NONE,
                          "reading users and roles from the store failed (%d)", self->store_error);
        self->store_error = 0;
    }
}

/* ---- the publisher ---- */

/* Responses that wait here count as unsent, so the watch falls behind and catches up instead of filling memory. */
static void publish_responses(zmq_gateway_t *self)
{
    size_t work = PUBLISHER_TURN_WORK;
    bytes_t **next = NULL;
    while (work > 0 && (next = fifo_front(&self->responses)) &&
           publisher_response(self->publisher, bytes_slice(*next), &work, self->now_us)) {
        size_t len = bytes_len(*next);
        bytes_unref(next);
        fifo_pop(&self->responses);
        api_call_sent(self->api, self->watch.id, len);
    }
}

static void run_publisher(zmq_gateway_t *self)
{
    if (self->is_ready && !self->is_stopping &&
        publisher_wants_call(self->publisher, self->now_us)) {
        publisher_call_began(self->publisher);
        local_call_begin(&self->watch, self->api, METHOD_WATCH, self->now_us);
    }
    publish_responses(self);
    bytes_t *request = NULL;
    while ((request = publisher_next_request(self->publisher, self->now_us))) {
        api_call_message(self->api, self->watch.id, &request, self->now_us);
    }
}

/* ---- the core ---- */

static feeds_mode_t feeds_mode(const zmq_gateway_t *self)
{
    return !self->is_ready || self->is_stopping ? FEEDS_PAUSED
           : self->mode == PUBLISH_CLOSED       ? FEEDS_CLOSED
                                                : FEEDS_OPEN;
}

/* A client may fail over only after several refusals in a row, which keepalives can prevent for ever. After a lost
 * connection it dials its next endpoint. A client whose renewals cannot reach the leader is disconnected
 * earlier, because it would wait for its writes before it fails over. Each happens only once, so a client with one
 * endpoint can stay. */
static void disconnect_if_behind(zmq_gateway_t *self, behind_t behind)
{
    bool endangers_leases = behind.is_sustained && behind.is_unanswered;
    bool is_due = behind.is_timed_out ? !self->has_disconnected_all
                                      : endangers_leases && !self->has_disconnected_leases;
    if (is_due && !api_status(self->api).is_joining) {
        sessions_disconnect_all(self->sessions, !behind.is_timed_out);
    }
    self->has_disconnected_all = behind.is_timed_out;
    self->has_disconnected_leases =
        behind.is_sustained && (self->has_disconnected_leases || endangers_leases);
}

static void look_at(zmq_gateway_t *self, const msg_t *msg)
{
    if (msg->kind == MSG_BEHIND) {
        disconnect_if_behind(self, msg->u.behind);
    }
    switch (msg->kind) {
    case MSG_APPLIED:
    /* WELCOME waits for the end of the turn, when the request core has read the history ID. */
    case MSG_RESTORED: self->has_position = self->is_subscribed; break;
    case MSG_ROLE:
    case MSG_BEHIND: publisher_leader(self->publisher, api_status(self->api).is_current); break;
    case MSG_STOP:
        self->is_stopping = true;
        sessions_stop(self->sessions, self->now_us);
        break;
    default: break;
    }
}

static void step(void *state, const step_in_t *in, outbox_t *out)
{
    zmq_gateway_t *self = state;
    self->now_us = in->now_us;
    grants_set_time(self->grants, in->now_us);
    if (!in->msg) {
        follow_budget(self);
        sessions_tick(self->sessions, in->now_us);
        api_set_has_clients(self->api, sessions_present(self->sessions));
        run_publisher(self);
        feeds_begin_turn(self->feeds, feeds_mode(self), in->now_us);
        api_ops.step(self->api, in, out);
        follow_rights(self);
        update_ready(self);
        feeds_end_turn(self->feeds, feeds_mode(self), in->now_us);
        if (self->is_ready || !publisher_has_complaints(self->publisher)) {
            publisher_turn(self->publisher, in->now_us);
        }
        subscribe(self, out);
        report(self, out);
        return;
    }
    if (in->msg->kind == MSG_WATCH_OUT) {
        guard_events(self, &in->msg->u.watch_out);
    }
    api_ops.step(self->api, in, out);
    follow_rights(self);
    look_at(self, in->msg); /* may hand requests that have waited to the request core */
}

static uint64_t deadline(const void *state)
{
    const zmq_gateway_t *self = state;
    if (self->responses.count > 0) {
        return 0;
    }
    uint64_t due_us = earlier(api_ops.deadline(self->api), sessions_deadline(self->sessions));
    due_us = earlier(due_us, feeds_deadline(self->feeds));
    bool is_waiting = self->is_subscribed && !self->is_ready; /* so does the publisher */
    return is_waiting ? due_us : earlier(due_us, publisher_deadline(self->publisher));
}

const core_ops_t zmq_gateway_ops = {.step = step, .deadline = deadline, .destroy = destroy};
