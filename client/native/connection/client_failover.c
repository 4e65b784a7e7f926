#include "client/native/connection/client_failover.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"

enum {
    PAUSE_FIRST_US = 100000, /* after all configured endpoints have failed in turn; doubles */
    PAUSE_MAX_US = 2000000,
    STABLE_US = 30000000,    /* a session that lasts this long shows that its endpoint works */
    RETURN_MIN_US = 1000000, /* lets a member that has restarted catch up */
    /* Clients return at random times within this interval, which doubles with each attempt. */
    RETURN_SPREAD_FIRST_US = 10000000,
    RETURN_SPREAD_MAX_US = 600000000,
};

void client_failover_init(client_failover_t *self, char *const *configured, size_t configured_n,
                          size_t first, uint64_t dial_timeout_us, uint64_t seed)
{
    assert(first < configured_n && configured_n <= CLIENT_ENDPOINTS_MAX);
    *self = (client_failover_t){.configured = configured,
                                .configured_n = configured_n,
                                .dial_timeout_us = dial_timeout_us,
                                .seed = seed,
                                .random = {seed},
                                .at = first,
                                .return_us = DEADLINE_NONE};
    for (size_t i = 0; i < configured_n; i++) {
        self->after[i] = (i + 1) % configured_n;
    }
}

void client_failover_deinit(client_failover_t *self)
{
    client_failover_forget(self);
}

void client_failover_forget(client_failover_t *self)
{
    client_learned_clear(&self->learned);
    for (size_t i = 0; i < self->configured_n; i++) {
        free(self->names[i]);
        self->names[i] = NULL;
    }
    self->return_us = DEADLINE_NONE;
}

static bool is_configured(const client_failover_t *self, const char *url)
{
    for (size_t i = 0; i < self->configured_n; i++) {
        if (strcmp(self->configured[i], url) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- the next endpoint ---- */

static uint64_t penalty(const client_learned_member_t *member)
{
    return (uint64_t)member->failures + !member->is_active;
}

/* Returns the untried member that is most likely to work, or NULL. Ties are broken at random, to spread clients. */
static client_learned_member_t *choose_fallback(client_failover_t *self)
{
    client_learned_member_t *best = NULL;
    uint64_t ties = 0;
    for (size_t i = 0; i < self->learned.n; i++) {
        client_learned_member_t *member = &self->learned.members[i];
        if (member->is_tried || is_configured(self, member->url) ||
            (best && penalty(member) > penalty(best))) {
            continue;
        }
        ties = best && penalty(member) == penalty(best) ? ties + 1 : 1;
        best = prng_below(&self->random, ties) == 0 ? member : best;
    }
    return best;
}

bool client_failover_next(client_failover_t *self, uint64_t now_us, uint64_t *until_us)
{
    client_learned_member_t *member =
        now_us < self->fallback_until_us ? choose_fallback(self) : NULL;
    if (!member && now_us < self->pause_until_us) {
        *until_us = self->pause_until_us;
        return false;
    }
    self->dialed_us = now_us;
    *until_us = now_us + self->dial_timeout_us;
    if (member) {
        member->is_tried = member->is_dialed = true;
        member->found_cluster_id = member->found_member_id = 0;
        *until_us = earlier(*until_us, self->fallback_until_us);
    } else {
        self->fallback_until_us = 0;
    }
    self->is_learned = member != NULL;
    self->member_id = member ? member->id : 0;
    self->address_order = (client_dial_order_t){
        .seed = self->seed, .first = member ? member->failures : self->losses[self->at]};
    snprintf(self->url, sizeof self->url, "%s", member ? member->url : self->configured[self->at]);
    return true;
}

/* Counts the members of a cluster that have answered at learned endpoints. Several endpoints may lead to one. */
static size_t count_found(const client_learned_t *learned, uint64_t cluster_id)
{
    size_t count = 0;
    for (size_t i = 0; i < learned->n; i++) {
        const client_learned_member_t *member = &learned->members[i];
        bool is_new = member->is_dialed && member->found_cluster_id == cluster_id;
        for (const client_learned_member_t *other = learned->members; other < member; other++) {
            is_new &= other->found_cluster_id != cluster_id ||
                      other->found_member_id != member->found_member_id;
        }
        count += is_new;
    }
    return count;
}

/* Returns whether this cluster has replaced the client's own, as after a restore. That takes a majority of the learned
 * members' addresses, and no endpoint may be left that could still lead to the old cluster. A single address is weak
 * evidence, so it counts only if the client already depended on it. */
static bool is_successor(const client_failover_t *self, uint64_t cluster_id)
{
    bool has_tried_all = self->failures >= self->configured_n;
    for (size_t i = 0; i < self->learned.n; i++) {
        const client_learned_member_t *member = &self->learned.members[i];
        has_tried_all &= member->is_dialed || is_configured(self, member->url);
    }
    size_t found = count_found(&self->learned, cluster_id);
    return has_tried_all && 2 * found > self->learned.n && (found > 1 || self->was_on_learned);
}

const char *client_failover_foreign_url(const client_failover_t *self)
{
    for (size_t i = 0; i < self->learned.n; i++) {
        if (self->learned.members[i].found_cluster_id) {
            return self->learned.members[i].url;
        }
    }
    return NULL;
}

bool client_failover_connected(client_failover_t *self, uint64_t cluster_id, uint64_t member_id,
                               uint64_t now_us)
{
    if (cluster_id != self->cluster_id && self->is_learned) {
        client_learned_member_t *dialed = client_learned_find(&self->learned, self->member_id);
        if (dialed) {
            dialed->found_cluster_id = cluster_id;
            dialed->found_member_id = member_id;
        }
        /* The list stays, because the successor may refuse to send its own: it is empty until it is restored. */
        if (!is_successor(self, cluster_id)) {
            return false;
        }
    } else if (cluster_id != self->cluster_id) {
        client_failover_forget(self);
    }
    for (size_t i = 0; i < self->learned.n; i++) {
        client_learned_member_t *member = &self->learned.members[i];
        member->is_dialed = false;
        member->found_cluster_id = member->found_member_id = 0;
    }
    self->was_on_learned = self->is_learned;
    self->cluster_id = cluster_id;
    self->member_id = member_id;
    self->connected_us = now_us;
    self->is_returning = false;
    self->pause_until_us = 0;
    self->fallback_until_us = 0;
    return true;
}

/* ---- lost connections ---- */

static void start_fallback(client_failover_t *self, uint64_t until_us)
{
    self->fallback_until_us = until_us;
    for (size_t i = 0; i < self->learned.n; i++) {
        self->learned.members[i].is_tried = false;
    }
}

static bool ends_round(const client_failover_t *self, size_t count)
{
    return count > 0 && count % self->configured_n == 0;
}

/* Returns the pause before the next configured endpoint, which is 0 within a round. */
static uint64_t next_pause(const client_failover_t *self)
{
    size_t rounds = self->failures / self->configured_n;
    return ends_round(self, self->failures)
               ? backoff_delay((unsigned)earlier(rounds - 1, 20), PAUSE_FIRST_US, PAUSE_MAX_US)
               : 0;
}

uint64_t client_failover_reached(const client_failover_t *self, uint64_t round_trip_us,
                                 uint64_t now_us)
{
    uint64_t until_us = now_us + client_dial_handshake_us(round_trip_us);
    if (self->is_learned && next_pause(self) < PAUSE_MAX_US) {
        return until_us; /* a configured endpoint may be just restarting */
    }
    unsigned rounds = (unsigned)(self->failures / self->configured_n);
    uint64_t grown_us = self->dialed_us + client_dial_grown_us(self->dial_timeout_us, rounds);
    return grown_us > until_us ? grown_us : until_us;
}

/* Makes `after` a random cycle, by inserting each endpoint after one of the earlier ones. */
static void shuffle(client_failover_t *self)
{
    self->after[0] = 0;
    for (size_t i = 1; i < self->configured_n; i++) {
        size_t previous = prng_below(&self->random, i);
        self->after[i] = self->after[previous];
        self->after[previous] = i;
    }
    self->is_shuffled = true;
}

static void lose_configured(client_failover_t *self, client_loss_t loss, bool stay, uint64_t now_us)
{
    if (loss != CLIENT_LOSS_FAILED && now_us >= self->connected_us + STABLE_US) {
        self->departures = 0;
        self->returns = 0;
    }
    self->failures = loss == CLIENT_LOSS_FAILED ? self->failures + 1 : 0;
    self->departures = loss == CLIENT_LOSS_BROKEN ? 0 : self->departures + 1;
    /* A shuffle later in a round would repeat some endpoints and skip others. */
    if (!self->is_shuffled && loss != CLIENT_LOSS_FAILED && self->departures <= 1) {
        shuffle(self);
    }
    if (!stay) {
        self->losses[self->at]++;
        self->at = self->after[self->at];
    }
    uint64_t pause_us = next_pause(self);
    self->pause_until_us = now_us + pause_us;
    /* A member that responds but cannot serve may be in a minority partition. Finding that out again takes seconds, so
     * the learned endpoints get a whole dial timeout. */
    bool had_unusable = ends_round(self, self->departures) && self->failures < self->configured_n;
    /* A slow network may need a dial timeout above the longest pause. */
    bool is_too_short = pause_us == PAUSE_MAX_US && pause_us < self->dial_timeout_us;
    bool is_full = self->is_returning || had_unusable || is_too_short;
    self->is_returning = false;
    start_fallback(self, now_us + (is_full ? self->dial_timeout_us : pause_us));
}

/* Returns the index of a configured endpoint whose member is active, or `configured_n`. Members are compared by name,
 * because one that has lost its data comes back with a new ID. */
static size_t find_active_configured(const client_failover_t *self)
{
    size_t at = self->at;
    for (size_t tried = 0; tried < self->configured_n; tried++, at = self->after[at]) {
        for (size_t i = 0; self->names[at] && i < self->learned.n; i++) {
            const client_learned_member_t *member = &self->learned.members[i];
            if (member->is_active && strcmp(member->name, self->names[at]) == 0) {
                return at;
            }
        }
    }
    return self->configured_n;
}

void client_failover_lost(client_failover_t *self, client_loss_t loss, bool stay, uint64_t now_us)
{
    self->return_us = DEADLINE_NONE;
    if (loss == CLIENT_LOSS_RETURN) {
        self->at = find_active_configured(self);
        assert(self->at < self->configured_n); /* otherwise `return_us` is not set */
        self->is_returning = true;
        self->returns++;
        return;
    }
    if (!self->is_learned) {
        lose_configured(self, loss, stay, now_us);
    } else if (loss != CLIENT_LOSS_FAILED) {
        self->failures = 0;
        /* Learned endpoints work from here, and the configured ones did not when they were last tried. */
        uint64_t until_us = now_us + self->dial_timeout_us;
        if (loss == CLIENT_LOSS_BROKEN) {
            start_fallback(self, until_us);
        } else {
            self->fallback_until_us = until_us; /* for the untried ones, so that the period ends */
        }
    }
    client_learned_member_t *member = client_learned_find(&self->learned, self->member_id);
    if (member && !stay) {
        member->failures++;
        member->is_tried = true;
    }
}

/* ---- the list ---- */

void client_failover_learn(client_failover_t *self, slice_t response, uint64_t now_us)
{
    if (!client_learned_update(&self->learned, response)) {
        return;
    }
    if (!self->is_learned) {
        const client_learned_member_t *member =
            client_learned_find(&self->learned, self->member_id);
        free(self->names[self->at]);
        self->names[self->at] = member ? xstrdup(member->name) : NULL;
    } else if (find_active_configured(self) == self->configured_n) {
        self->return_us = DEADLINE_NONE;
    } else if (self->return_us == DEADLINE_NONE) {
        uint64_t spread_us =
            backoff_delay(self->returns, RETURN_SPREAD_FIRST_US, RETURN_SPREAD_MAX_US);
        self->return_us = now_us + RETURN_MIN_US + prng_below(&self->random, spread_us);
    }
}

bool client_failover_has_alternative(const client_failover_t *self)
{
    bool has_one = self->configured_n > 1 || self->is_learned;
    for (size_t i = 0; i < self->learned.n && !has_one; i++) {
        const client_learned_member_t *member = &self->learned.members[i];
        has_one = member->id != self->member_id && !is_configured(self, member->url);
    }
    return has_one;
}

static void append_url(buf_t *out, const char *url)
{
    buf_append(out, ",", out->len > 0);
    buf_append(out, url, strlen(url));
}

void client_failover_list(const client_failover_t *self, buf_t *out)
{
    for (size_t i = 0; i < self->configured_n; i++) {
        append_url(out, self->configured[i]);
    }
    for (size_t i = 0; i < self->learned.n; i++) {
        if (!is_configured(self, self->learned.members[i].url)) {
            append_url(out, self->learned.members[i].url);
        }
    }
}
