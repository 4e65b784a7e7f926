#include "actors/support/peer/outbound_shell.h"

#include <stdlib.h>

#include "actors/support/peer/endpoint.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "net/name_cache_shell.h"

enum {
    REFUSED_US = 1000000, /* the pause after a failed CURVE handshake */
    BULK_RETRY_US = 1000000,
    /* The primary attempt is abandoned after this many retries, even if it has not failed. */
    RETRIES_MAX = 32,
    /* It gets only this many if no spare can run beside it, or once it has connected: spare attempts are too short to
     * replace a dead connection over a slow link. */
    RETRIES_SHORT_MAX = 8,
    /* After this many futile attempts, each further one is followed by BACKOFF_RETRIES skipped retries. */
    FUTILE_ATTEMPTS_MAX = 4,
    BACKOFF_RETRIES = 7
};

/* ---- sockets ---- */

/* Selects the URL and key for the attempt with this number. A socket uses one URL at a time, because ZeroMQ would
 * distribute the frames over several. */
static void select_target(const outbound_t *self, unsigned attempt, outbound_target_t *target)
{
    slice_t urls = bytes_slice(self->urls);
    size_t count = 1;
    for (size_t i = 0; i < urls.len; i++) {
        count += urls.data[i] == '\0';
    }
    for (size_t skip = attempt % count; skip > 0; skip--) {
        urls = slice_skip(urls, strnlen((const char *)urls.data, urls.len) + 1);
    }
    free(target->url);
    target->url = xstrndup(urls.data, strnlen((const char *)urls.data, urls.len));
    target->key_turn = attempt / count;
}

/* Returns when to check the lookup that this may have started. */
static uint64_t select_address(const outbound_t *self, size_t turn, outbound_target_t *target)
{
    name_answer_t found = name_cache_url_addresses(target->url, self->lookup_since_us);
    size_t first = name_answer_find(&found, self->last_address);
    uint64_t check_us = found.check_us;
    free(target->address);
    target->address = found.count > 0 ? xstrdup(found.items[(first + turn) % found.count]) : NULL;
    target->address_turn = turn;
    target->address_count = found.count;
    name_answer_deinit(&found);
    return check_us;
}

static bool is_at_last_address(const outbound_t *self)
{
    return self->last_address && self->target.address &&
           strcmp(self->last_address, self->target.address) == 0;
}

static void clear_target(outbound_target_t *target)
{
    free(target->url);
    free(target->address);
    *target = (outbound_target_t){0};
}

static zsock_t *open_monitor(zsock_t *socket)
{
    return handshakes_watch(socket, HANDSHAKES_EVENTS | ZMQ_EVENT_DISCONNECTED | ZMQ_EVENT_CLOSED);
}

/* Returns a socket that is connecting to the target, or NULL if the target cannot be used. With `monitor_p`, it also
 * opens a monitor. */
static zsock_t *open_socket(const outbound_t *self, outbound_target_t *target, bool is_spare,
                            zsock_t **monitor_p)
{
    const outbound_env_t *env = self->env;
    zsock_t *socket = target->address ? peer_socket_dealer(env->curve ? self->place : 0) : NULL;
    bool is_usable = socket && (!env->curve || curve_connect(env->curve, socket, target->url,
                                                             target->key_turn, target->key));
    zsock_t *monitor = is_usable && monitor_p ? open_monitor(socket) : NULL;
    if (!is_usable ||
        !peer_socket_connect(socket, target->url, target->address, env->relay, is_spare)) {
        handshakes_unwatch(socket, &monitor);
        zsock_destroy(&socket);
    }
    if (monitor_p) {
        *monitor_p = monitor;
    }
    return socket;
}

/* True once all handshakes are complete, as long as the queue is not full. */
static bool can_send(zsock_t *socket)
{
    return socket && (zsock_events(socket) & ZMQ_POLLOUT);
}

/* Closes all sockets and resets what is known about them. */
static void disconnect(outbound_t *self)
{
    handshakes_unwatch(self->sockets[LANE_CONSENSUS], &self->monitor);
    for (int lane = 0; lane < LANES; lane++) {
        zsock_destroy(&self->sockets[lane]);
        zsock_destroy(&self->spares[lane]);
    }
    self->retries = 0;
    self->has_failed = false;
    self->was_connected = false;
    self->has_bulk = false;
    self->reconnect_us = 0;
    self->bulk_retry_us = 0;
}

void outbound_deinit(outbound_t *self)
{
    disconnect(self);
    draining_close(&self->draining);
    bytes_unref(&self->urls);
    clear_target(&self->target);
    clear_target(&self->spare_target);
    free(self->last_address);
}

/* ---- backoff ---- */

static void count_futile_attempt(outbound_t *self)
{
    if (self->futile_attempts < FUTILE_ATTEMPTS_MAX) {
        self->futile_attempts++;
    } else {
        self->retries_to_skip = BACKOFF_RETRIES;
    }
}

void outbound_reset_backoff(outbound_t *self)
{
    self->futile_attempts = 0;
    self->retries_to_skip = 0;
}

/* ---- the primary attempt ---- */

static void log_unusable_url(const outbound_t *self)
{
    char *endpoint = endpoint_of(self->target.url);
    bool is_valid = endpoint != NULL;
    free(endpoint);
    handshakes_t *handshakes = self->env->handshakes;
    uint64_t held_back = 0;
    slice_t url = slice_str(self->target.url);
    if (!log_limiter_admit(&handshakes->noted, is_valid, url, clock_monotonic_us(), &held_back)) {
        return;
    }
    handshakes->log(handshakes->log_context, LEVEL_WARN, ACTOR_PEER,
                    is_valid && self->env->curve
                        ? "no allowed CURVE certificate has this peer URL: cannot connect"
                        : "cannot connect to a peer URL: its address is not usable",
                    LOG_FIELDS(log_hex("remote-peer-id", self->member), log_slice("url", url)));
}

static void connect_to_address(outbound_t *self, size_t turn)
{
    disconnect(self);
    self->lookup_check_us = select_address(self, turn, &self->target);
    self->sockets[LANE_CONSENSUS] = open_socket(self, &self->target, false, &self->monitor);
    self->has_failed = self->sockets[LANE_CONSENSUS] == NULL;
    if (!self->has_failed) {
        self->sockets[LANE_BULK] = open_socket(self, &self->target, false, NULL);
    } else if (self->target.address) {
        log_unusable_url(self);
    }
}

void outbound_reconnect(outbound_t *self)
{
    select_target(self, self->attempts++, &self->target);
    self->spare_attempts = self->attempts;
    self->lookup_since_us = name_cache_recent_us();
    connect_to_address(self, 0);
}

void outbound_follow_name(outbound_t *self)
{
    const outbound_target_t *target = &self->target;
    name_answer_t found = name_cache_url_addresses(target->url, self->lookup_since_us);
    bool has_changed =
        found.count != target->address_count ||
        (target->address && name_answer_find(&found, target->address) == found.count);
    self->lookup_check_us = found.check_us;
    name_answer_deinit(&found);
    if (has_changed && !can_send(self->sockets[LANE_CONSENSUS])) {
        outbound_reset_backoff(self);
        connect_to_address(self, 0);
    }
}

void outbound_connect(outbound_t *self, const bytes_t *urls)
{
    outbound_reset_backoff(self);
    if (self->urls && slice_equal(bytes_slice(self->urls), bytes_slice(urls))) {
        outbound_retry(self);
        return;
    }
    if (self->urls) {
        handshakes_unwatch(self->sockets[LANE_CONSENSUS], &self->monitor);
        draining_take(&self->draining, self->sockets);
    }
    bytes_t *previous = self->urls;
    self->urls = bytes_ref(urls);
    bytes_unref(&previous);
    outbound_reconnect(self);
}

void outbound_check_key(outbound_t *self)
{
    zsock_destroy(&self->spares[LANE_CONSENSUS]);
    if (!self->sockets[LANE_CONSENSUS] ||
        !curve_is_key_of(self->env->curve, self->target.url, self->target.key)) {
        outbound_reconnect(self);
    }
}

bool outbound_read_events(outbound_t *self, uint64_t now_us, bool *is_closed)
{
    handshakes_news_t news = {0};
    bool has_more = self->monitor && handshakes_take(self->env->handshakes, self->monitor,
                                                     HANDSHAKES_CLIENT, now_us, &news);
    if (news.anew && !self->reconnect_us) {
        self->reconnect_us = now_us + REFUSED_US;
    }
    if (news.closed) {
        self->has_failed = true;
        self->was_connected = false;
        self->has_bulk = false;
        self->bulk_retry_us = 0;
    }
    const outbound_target_t *target = &self->target;
    size_t next_turn = target->address_turn + 1;
    /* A refusal at an address that the member may not listen on does not show that its process has ended. */
    *is_closed = news.closed && (is_at_last_address(self) || next_turn >= target->address_count);
    if (news.closed && target->address_count > 1 && next_turn <= target->address_count) {
        connect_to_address(self, next_turn);
        return true; /* the monitor is new */
    }
    return has_more;
}

/* ---- spare attempts ---- */

static bool may_open_spare(const outbound_t *self)
{
    return self->place <= self->env->spare_places;
}

static void open_spare(outbound_t *self, int lane, outbound_target_t *target)
{
    zsock_destroy(&self->spares[LANE_CONSENSUS]);
    zsock_destroy(&self->spares[LANE_BULK]);
    self->spares[lane] = open_socket(self, target, true, NULL);
}

/* Replaces the primary sockets with the spare one, which is connected. The old bulk connection took the same path as
 * the old consensus connection, so it is replaced too. */
static void promote_spare(outbound_t *self)
{
    zsock_t *spare = self->spares[LANE_CONSENSUS];
    self->spares[LANE_CONSENSUS] = NULL;
    disconnect(self);
    clear_target(&self->target);
    self->target = self->spare_target;
    self->spare_target = (outbound_target_t){0};
    self->attempts = self->spare_attempts;
    self->sockets[LANE_CONSENSUS] = spare;
    self->monitor = open_monitor(spare);
    self->sockets[LANE_BULK] = open_socket(self, &self->target, false, NULL);
    count_futile_attempt(self); /* until the member answers */
}

/* Ends the race between the primary and the spare attempt as soon as one of them has connected. */
static void pick_winner(outbound_t *self)
{
    if (!self->spares[LANE_CONSENSUS]) {
        return;
    }
    if (!self->was_connected && can_send(self->sockets[LANE_CONSENSUS])) {
        zsock_destroy(&self->spares[LANE_CONSENSUS]);
    } else if (can_send(self->spares[LANE_CONSENSUS])) {
        promote_spare(self);
    }
}

void outbound_retry(outbound_t *self)
{
    pick_winner(self);
    bool is_connected = can_send(self->sockets[LANE_CONSENSUS]);
    bool is_new = is_connected && !self->was_connected;
    self->was_connected = is_connected;
    if (is_new) {
        self->has_failed = false;
        self->retries = 0;
        return; /* A PING has until the next retry to get through. */
    }
    self->lookup_since_us = name_cache_recent_us();
    outbound_follow_name(self);
    if (self->retries_to_skip > 0) {
        self->retries_to_skip--; /* Meanwhile ZeroMQ or the TLS relay redials once per second. */
        return;
    }
    if (self->has_failed && self->retries == 0) { /* refused, rather than timed out */
        count_futile_attempt(self);
    }
    unsigned retries_max = may_open_spare(self) && !is_connected ? RETRIES_MAX : RETRIES_SHORT_MAX;
    if (self->has_failed || ++self->retries >= retries_max) {
        outbound_reconnect(self);
    } else if (may_open_spare(self)) {
        select_target(self, self->spare_attempts++, &self->spare_target);
        (void)select_address(self, self->spare_target.key_turn, &self->spare_target);
        open_spare(self, LANE_CONSENSUS, &self->spare_target);
    }
}

void outbound_confirm(outbound_t *self)
{
    zsock_destroy(&self->spares[LANE_CONSENSUS]);
    self->retries = 0;
    self->has_failed = false;
    self->was_connected = true;
    if (!is_at_last_address(self) && self->target.address &&
        can_send(self->sockets[LANE_CONSENSUS])) {
        free(self->last_address);
        self->last_address = xstrdup(self->target.address);
    }
    outbound_reset_backoff(self);
}

/* The consensus connection is established, so the bulk connection should be too. No PINGs use it, so the core cannot
 * notice that its handshake is stuck. */
static void check_bulk(outbound_t *self)
{
    uint64_t now_us = clock_monotonic_us();
    if (can_send(self->sockets[LANE_BULK])) {
        zsock_destroy(&self->spares[LANE_BULK]);
        self->has_bulk = true;
    } else if (can_send(self->spares[LANE_BULK])) {
        zsock_destroy(&self->sockets[LANE_BULK]);
        self->sockets[LANE_BULK] = self->spares[LANE_BULK];
        self->spares[LANE_BULK] = NULL;
        self->has_bulk = true;
    } else if (self->bulk_retry_us == 0) {
        self->bulk_retry_us = now_us + BULK_RETRY_US;
    } else if (now_us >= self->bulk_retry_us && may_open_spare(self) &&
               !self->spares[LANE_CONSENSUS]) {
        self->bulk_retry_us = now_us + BULK_RETRY_US;
        open_spare(self, LANE_BULK, &self->target);
    }
}

/* ---- sending ---- */

bool outbound_send(outbound_t *self, int lane, const bytes_t *frame)
{
    pick_winner(self);
    zsock_t *socket = draining_choose(&self->draining, lane, self->sockets[lane]);
    bool is_sent = socket && peer_socket_send(socket, frame, 0);
    if (is_sent && !self->has_bulk && socket == self->sockets[LANE_CONSENSUS]) {
        check_bulk(self);
    }
    return is_sent;
}
