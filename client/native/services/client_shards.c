#include "client/native/services/client_shards.h"

#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "base/time/time_units.h"

enum {
    /* Shards are reported as lost when only 1/MARGIN of the lease's TTL remains. */
    MARGIN = 5,
    RETRY_FIRST_US = 20000,
    RETRY_MAX_US = 1000000,
    /* Maximum wait for the view to reach a revision, which may belong to a history that has been replaced. */
    VIEW_US = 5000000,
};

typedef enum { NOT_OURS, OWNED, ENDING, ENDED } shard_phase_t;

typedef struct {
    shard_phase_t phase;
    int64_t token;
    uint64_t until_us; /* in ENDING, the deadline for the release */
} own_shard_t;

struct client_shards {
    client_shards_view_t view;
    client_shards_plan_t plan;
    client_lease_t lease;
    char *instance;
    uint64_t release_us;
    own_shard_t *own;
    uint32_t weight;
    bool is_leaving;
    bool has_joined;
    bool has_history_changed;
    bool is_changed;  /* the input has changed since the last plan */
    bool is_followed; /* `own` is up to date with the view */
    bool was_secure;
    uint64_t ending_us; /* earliest release deadline */
    client_shards_event_t *events;
    size_t events_n;
    size_t events_capacity;
    size_t events_taken;
    bool is_in_flight;
    int64_t needed; /* send no request until the view has reached this revision */
    uint64_t needed_until_us;
    unsigned failures;
    uint64_t retry_us;
};

client_shards_t *client_shards_new(const client_shards_cfg_t *cfg)
{
    client_shards_t *self = xcalloc(1, sizeof *self);
    client_shards_view_init(&self->view, cfg->service, cfg->shards);
    client_shards_plan_init(&self->plan, cfg->stable_us);
    client_lease_init(&self->lease, cfg->ttl_s);
    self->instance = xstrdup(cfg->instance);
    self->release_us = cfg->release_us;
    self->own = xcalloc(cfg->shards, sizeof *self->own);
    return self;
}

void client_shards_destroy(client_shards_t **self_p)
{
    client_shards_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        client_shards_view_deinit(&self->view);
        free(self->instance);
        free(self->own);
        free(self->events);
        free(self);
    }
}

/* ---- input ---- */

void client_shards_change(client_shards_t *self, const client_shards_change_t *change,
                          uint64_t now_us)
{
    client_shards_view_change(&self->view, change, now_us);
    self->is_changed = true;
    self->is_followed = false;
}

void client_shards_revision(client_shards_t *self, int64_t revision)
{
    self->is_changed = self->is_changed || self->view.revision == 0;
    self->view.revision = revision;
}

void client_shards_set(client_shards_t *self, uint32_t weight, bool is_leaving)
{
    self->is_changed = self->is_changed || self->weight != weight || self->is_leaving != is_leaving;
    self->weight = is_leaving ? 0 : weight;
    self->is_leaving = is_leaving;
}

bool client_shards_release(client_shards_t *self, uint32_t shard, int64_t token)
{
    bool is_asked_for = shard < self->view.shards && self->own[shard].phase == ENDING &&
                        self->own[shard].token == token;
    if (is_asked_for) {
        self->own[shard].phase = ENDED;
    }
    return is_asked_for;
}

void client_shards_history_changed(client_shards_t *self)
{
    self->has_history_changed = true;
    self->has_joined = false; /* the backup may hold the instance's key under an older lease */
    self->needed = 0;
}

void client_shards_leave(client_shards_t *self, uint64_t now_us)
{
    client_lease_release(&self->lease, now_us);
}

/* ---- shards ---- */

static void queue_event(client_shards_t *self, client_shards_event_kind_t kind, uint32_t shard)
{
    self->events =
        xgrow(self->events, &self->events_capacity, self->events_n + 1, sizeof *self->events);
    self->events[self->events_n++] =
        (client_shards_event_t){.kind = kind, .shard = shard, .token = self->own[shard].token};
}

bool client_shards_event(client_shards_t *self, client_shards_event_t *event)
{
    if (self->events_taken == self->events_n) {
        self->events_taken = self->events_n = 0;
        return false;
    }
    *event = self->events[self->events_taken++];
    return true;
}

static void lose(client_shards_t *self, uint32_t shard, shard_phase_t phase)
{
    if (self->own[shard].phase == OWNED || self->own[shard].phase == ENDING) {
        queue_event(self, CLIENT_SHARDS_LOST, shard);
    }
    self->own[shard].phase = phase;
}

/* Returns the time at which the application must stop, unless the lease is renewed first. */
static uint64_t secure_until(const client_shards_t *self)
{
    uint64_t margin_us = (uint64_t)self->lease.ttl_s * US_PER_S / MARGIN;
    return self->lease.alive_until_us > margin_us ? self->lease.alive_until_us - margin_us : 0;
}

static bool is_secure(const client_shards_t *self, uint64_t now_us)
{
    return self->lease.state == CLIENT_LEASE_ALIVE && !self->lease.releasing &&
           now_us < secure_until(self);
}

/* Updates a shard's phase from its key, which is authoritative, and queues events for the application. */
static void follow(client_shards_t *self, uint32_t shard, bool secure, uint64_t now_us)
{
    own_shard_t *own = &self->own[shard];
    const client_shards_owner_t *owner = &self->view.owners[shard];
    bool is_ours = owner->token && self->lease.id && owner->lease == self->lease.id;
    if (!is_ours || (own->phase != NOT_OURS && own->token != owner->token)) {
        lose(self, shard, NOT_OURS);
    } else if (!secure && own->phase != ENDED) {
        /* A shard that was being released is given up even if the lease turns out to be alive. */
        lose(self, shard, own->phase == ENDING ? ENDED : NOT_OURS);
    }
    if (own->phase == NOT_OURS && is_ours && secure) {
        own->token = owner->token;
        own->phase = OWNED;
        queue_event(self, CLIENT_SHARDS_OWNED, shard);
    }
    if (own->phase == ENDING && now_us >= own->until_us) {
        lose(self, shard, ENDED);
    }
}

static int compare_tokens(const void *a, const void *b)
{
    const own_shard_t *one = *(own_shard_t *const *)a;
    const own_shard_t *other = *(own_shard_t *const *)b;
    return one->token != other->token ? (one->token < other->token ? 1 : -1)
                                      : (one < other ? 1 : -1);
}

/* Asks the application to release `surplus` shards, newest first, so that long-held shards stay in place. */
static void release_surplus(client_shards_t *self, uint32_t surplus, uint64_t now_us)
{
    if (surplus == 0) {
        return;
    }
    own_shard_t **owned = xcalloc(self->view.shards, sizeof(own_shard_t *));
    size_t n = 0;
    for (uint32_t i = 0; i < self->view.shards; i++) {
        owned[n] = &self->own[i];
        n += self->own[i].phase == OWNED;
    }
    qsort(owned, n, sizeof(own_shard_t *), compare_tokens);
    uint64_t until_us = self->release_us ? now_us + self->release_us : UINT64_MAX;
    for (size_t i = 0; i < surplus; i++) {
        owned[i]->phase = ENDING;
        owned[i]->until_us = until_us;
        queue_event(self, CLIENT_SHARDS_ENDING, (uint32_t)(owned[i] - self->own));
    }
    self->ending_us = earlier(self->ending_us, until_us);
    free(owned);
}

/* ---- time ---- */

static void follow_all(client_shards_t *self, bool secure, uint64_t now_us)
{
    self->ending_us = UINT64_MAX;
    for (uint32_t i = 0; i < self->view.shards; i++) {
        follow(self, i, secure, now_us);
        if (self->own[i].phase == ENDING) {
            self->ending_us = earlier(self->ending_us, self->own[i].until_us);
        }
    }
    self->was_secure = secure;
    self->is_followed = true;
}

static bool is_own(const client_shards_t *self, const client_shards_member_t *member)
{
    return member && self->lease.id && member->lease == self->lease.id;
}

static void make_plan(client_shards_t *self, uint64_t now_us)
{
    uint32_t owned = 0;
    for (uint32_t i = 0; i < self->view.shards; i++) {
        owned += self->own[i].phase == OWNED;
    }
    const client_shards_member_t *member = client_shards_view_member(&self->view, self->instance);
    bool is_member = is_own(self, member);
    self->has_joined = self->has_joined || is_member;
    if (is_member && !self->is_leaving) {
        client_shards_plan_make(&self->plan, &self->view, member, owned, now_us);
    } else {
        /* Keep the shards while waiting for the instance's key, unless it is leaving, has no weight, or another process
         * has taken its name. */
        bool is_over = self->is_leaving || self->weight == 0 || member;
        client_shards_plan_end(&self->plan, is_over ? owned : 0);
    }
    release_surplus(self, self->plan.surplus, now_us);
    self->is_changed = false;
}

void client_shards_step(client_shards_t *self, uint64_t now_us)
{
    client_lease_step(&self->lease, now_us);
    if (self->lease.state == CLIENT_LEASE_LOST) {
        client_lease_restart(&self->lease);
        self->is_followed = false; /* all keys are lost, even if the view still shows them */
    }
    bool secure = is_secure(self, now_us);
    if (!self->is_followed || secure != self->was_secure || now_us >= self->ending_us) {
        follow_all(self, secure, now_us);
    }
    if (secure && self->view.revision && (self->is_changed || now_us >= self->plan.next_us)) {
        make_plan(self, now_us);
    }
}

static bool may_send(const client_shards_t *self, uint64_t now_us)
{
    bool is_behind = self->view.revision < self->needed && now_us < self->needed_until_us;
    return is_secure(self, now_us) && self->view.revision && !self->is_in_flight && !is_behind &&
           now_us >= self->retry_us;
}

uint64_t client_shards_deadline(const client_shards_t *self, uint64_t now_us)
{
    uint64_t deadline_us = earlier(client_lease_deadline(&self->lease, now_us), self->ending_us);
    if (is_secure(self, now_us)) {
        deadline_us = earlier(deadline_us, secure_until(self));
        deadline_us = earlier(deadline_us, self->plan.next_us);
        deadline_us = earlier(deadline_us, now_us < self->retry_us ? self->retry_us : UINT64_MAX);
        deadline_us = earlier(deadline_us,
                              now_us < self->needed_until_us ? self->needed_until_us : UINT64_MAX);
    }
    return deadline_us;
}

/* ---- requests ---- */

/* Decides whether to write the instance's own key or the shard count. */
static void want_membership(const client_shards_t *self, client_shards_want_t *want)
{
    const client_shards_view_t *view = &self->view;
    const client_shards_member_t *member = client_shards_view_member(view, self->instance);
    bool is_member = is_own(self, member);
    want->weight = self->weight;
    want->revision = member ? member->revision : 0;
    if (view->number != view->shards) {
        bool is_first = view->members_n == 0 && self->weight > 0;
        want->revision = view->number_revision;
        want->kind = is_first                              ? CLIENT_SHARDS_WANTS_NUMBER
                     : is_member && !view->number_revision ? CLIENT_SHARDS_WANTS_REPAIR
                                                           : CLIENT_SHARDS_WANTS_NOTHING;
    } else if (is_member ? member->weight != self->weight
                         : self->weight > 0 && (!member || !self->has_joined)) {
        want->kind = CLIENT_SHARDS_WANTS_JOIN;
    }
}

static void want_delete(const client_shards_t *self, client_shards_want_t *want)
{
    for (uint32_t i = 0; i < self->view.shards && want->n < CLIENT_SHARDS_AT_ONCE; i++) {
        if (self->own[i].phase == ENDED) {
            want->kind = CLIENT_SHARDS_WANTS_DELETE;
            want->tokens[want->n] = self->own[i].token;
            want->shards[want->n++] = i;
        }
    }
}

static void want_claim(const client_shards_t *self, client_shards_want_t *want)
{
    if (self->view.number == self->view.shards && self->plan.claims_n > 0 && !self->is_changed) {
        want->kind = CLIENT_SHARDS_WANTS_CLAIM;
        want->n = self->plan.claims_n;
        memcpy(want->shards, self->plan.claims, want->n * sizeof *want->shards);
    }
}

bool client_shards_want(client_shards_t *self, uint64_t now_us, client_shards_want_t *want)
{
    *want = (client_shards_want_t){0};
    if (!may_send(self, now_us)) {
        return false;
    }
    want_delete(self, want);
    if (want->kind == CLIENT_SHARDS_WANTS_NOTHING) {
        want_membership(self, want);
    }
    if (want->kind == CLIENT_SHARDS_WANTS_NOTHING) {
        want_claim(self, want);
    }
    self->is_in_flight = want->kind != CLIENT_SHARDS_WANTS_NOTHING;
    return self->is_in_flight;
}

static void pause_after_failure(client_shards_t *self, uint64_t now_us)
{
    self->retry_us = now_us + backoff_delay(self->failures++, RETRY_FIRST_US, RETRY_MAX_US);
}

void client_shards_answered(client_shards_t *self, uint64_t now_us, bool succeeded,
                            int64_t revision)
{
    self->is_in_flight = false;
    self->needed = revision;
    self->needed_until_us = now_us + VIEW_US;
    if (succeeded) {
        self->failures = 0;
    } else {
        pause_after_failure(self, now_us);
    }
}

void client_shards_failed(client_shards_t *self, uint64_t now_us)
{
    self->is_in_flight = false;
    pause_after_failure(self, now_us);
}

/* ---- state ---- */

client_lease_t *client_shards_lease(client_shards_t *self)
{
    return &self->lease;
}

int64_t client_shards_token(const client_shards_t *self, uint32_t shard, uint64_t now_us)
{
    bool is_there = shard < self->view.shards &&
                    (self->own[shard].phase == OWNED || self->own[shard].phase == ENDING);
    bool is_certain =
        self->lease.state == CLIENT_LEASE_ALIVE && now_us < self->lease.alive_until_us;
    return is_there && is_certain ? self->own[shard].token : 0;
}

bool client_shards_is_token_void(const client_shards_t *self, uint32_t shard, int64_t token)
{
    bool is_current = shard < self->view.shards && self->own[shard].phase != NOT_OURS &&
                      self->own[shard].token == token;
    return self->has_history_changed && !is_current;
}

bool client_shards_is_refused(const client_shards_t *self, uint32_t *number)
{
    const client_shards_view_t *view = &self->view;
    *number = view->number;
    return view->number_revision && view->number != view->shards && view->members_n > 0;
}

const client_shards_view_t *client_shards_view(const client_shards_t *self)
{
    return &self->view;
}
