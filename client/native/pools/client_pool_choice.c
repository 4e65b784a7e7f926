/* Chooses the worker for a pool's request, or explains why there is none. */
#include "base/prng.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/pools/client_pool_key.h"

enum {
    /* A new pool waits this long for a better worker to connect, or a tenth of the timeout. */
    FIRST_CHOICE_US = 100000,
    SKIPPED_TURNS_MAX = 1 << 16, /* bounds the time for a random start if the weights are huge */
    AVOIDED = CLIENT_RANK_NONE,  /* added to the rank of a worker that has failed recently */
    UNUSABLE = AVOIDED + CLIENT_RANK_NONE,
};

/* Returns the worker's group, or UNUSABLE if it cannot get requests. After its pause, a failed worker rejoins
 * its group only while it is idle, so it gets one request at a time. */
static unsigned group_of(const client_pool_worker_t *worker, client_pool_needs_t needs,
                         uint64_t now_us)
{
    if (!worker->is_wanted || !worker->is_connected || (needs.http && !worker->serves_http)) {
        return UNUSABLE;
    }
    if (worker->drain_number > 0) {
        return AVOIDED;
    }
    return client_pool_worker_is_avoided(worker, now_us) ? AVOIDED + worker->rank : worker->rank;
}

/* A plain worker may never answer a request that has failed, so only pending ones count toward the limit. A last
 * attempt runs alone, so that no other request can make it fail. Pieces do not correct a window that the pool has only
 * assumed, so streams must not fill it. */
bool client_pool_workers_can_take(const client_pool_workers_t *self,
                                  const client_pool_worker_t *worker, bool is_last_attempt)
{
    uint32_t pending = client_pool_worker_pending(worker);
    if (worker == self->reserved ||
        (pending > 0 && (is_last_attempt || worker->has_last_attempt))) {
        return false;
    }
    uint32_t unanswered = client_pool_worker_unanswered(worker);
    uint32_t used = worker->window_us ? worker->outstanding : unanswered;
    return unanswered < self->in_flight_max && worker->outstanding < LIMIT_POOL_IN_FLIGHT &&
           used < worker->window && pending < worker->limit;
}

/* Compares the loads, relative to the weights, that the next request would give the workers. */
static bool is_less_loaded(const client_pool_worker_t *a, const client_pool_worker_t *b)
{
    uint64_t a_load = (uint64_t)(a->outstanding + 1) * b->weight;
    uint64_t b_load = (uint64_t)(b->outstanding + 1) * a->weight;
    return a_load == b_load ? a->credit > b->credit : a_load < b_load;
}

static uint64_t first_wait_us(const client_pool_workers_t *self)
{
    return earlier(FIRST_CHOICE_US, (uint64_t)self->timeout_ms * US_PER_MS / 10);
}

/* A new pool has seen no failures of its own, so its first choice believes the registrations. The other workers of the
 * group may need a moment longer to connect. */
static bool passes_over(client_pool_workers_t *self, const client_pool_worker_t *worker,
                        uint64_t now_us)
{
    for (size_t i = 0; worker->is_failing && now_us < self->first_choice_us && i < self->linked_n;
         i++) {
        const client_pool_worker_t *other = self->linked[i];
        if (other->rank == worker->rank && !other->is_failing && other->disconnects == 0) {
            self->first_choice_us = earlier(self->first_choice_us, now_us + first_wait_us(self));
            self->plan_us = earlier(self->plan_us, self->first_choice_us);
            return true;
        }
    }
    return false;
}

/* Returns whether the worker is about to join the group, and a new pool keeps its turns for it. */
static bool is_expected(const client_pool_workers_t *self, const client_pool_worker_t *worker,
                        client_pool_needs_t needs, unsigned group, uint64_t now_us)
{
    return now_us < self->first_turns_us && worker->is_connecting && worker->is_wanted &&
           worker->rank == group && worker->disconnects == 0 && worker->failures == 0 &&
           (worker->serves_http || !needs.http);
}

static inline bool takes_turns(client_pool_workers_t *self, const client_pool_worker_t *worker,
                               client_pool_needs_t needs, unsigned group, uint64_t now_us)
{
    bool is_able = group_of(worker, needs, now_us) == group
                       ? client_pool_workers_can_take(self, worker, needs.is_last_attempt)
                       : is_expected(self, worker, needs, group, now_us);
    return is_able && !passes_over(self, worker, now_us);
}

static client_pool_worker_t *next_turn(client_pool_worker_t *const *workers, size_t n)
{
    client_pool_worker_t *turn = workers[0];
    for (size_t i = 1; i < n; i++) {
        if (workers[i]->credit + workers[i]->weight > turn->credit + turn->weight) {
            turn = workers[i];
        }
    }
    return turn;
}

/* Moves to a random place in the round robin, and returns true. With equal weights, any place is as good. */
static bool skip_turns(client_pool_worker_t *const *workers, size_t n, uint64_t seed)
{
    int64_t total = 0;
    bool do_weights_differ = false;
    for (size_t i = 0; i < n; i++) {
        total += workers[i]->weight;
        do_weights_differ |= workers[i]->weight != workers[0]->weight;
    }
    if (!do_weights_differ) {
        return false;
    }
    uint64_t turns = prng_below(&(prng_t){seed}, earlier((uint64_t)total, SKIPPED_TURNS_MAX));
    for (; turns > 0; turns--) {
        next_turn(workers, n)->credit -= total;
        for (size_t i = 0; i < n; i++) {
            workers[i]->credit += workers[i]->weight;
        }
    }
    return true;
}

/* Returns whether a new pool must wait for the worker whose turn is next. Pools that make only a few requests would
 * otherwise all start with the heaviest worker, or with the one that connects first. */
static bool awaits_turn(client_pool_workers_t *self, client_pool_needs_t needs, unsigned group,
                        uint64_t now_us)
{
    client_pool_worker_t *workers[CLIENT_POOL_LINKS_MAX];
    size_t n = 0;
    for (size_t i = 0; i < self->linked_n; i++) {
        if (takes_turns(self, self->linked[i], needs, group, now_us)) {
            workers[n++] = self->linked[i];
        }
    }
    if (n > 0 && self->first_turns_us == DEADLINE_NONE) {
        self->first_turns_us =
            skip_turns(workers, n, self->cfg.seed) ? now_us + first_wait_us(self) : 0;
    }
    if (n == 0 || now_us >= self->first_turns_us || next_turn(workers, n)->is_connected) {
        return false;
    }
    self->plan_us = earlier(self->plan_us, self->first_turns_us);
    return true;
}

/* Load alone would ignore the weights of idle workers, so turns are assigned by smooth weighted round robin: each
 * candidate earns its weight, and the one with the most credit pays the total. */
client_pool_worker_t *client_pool_workers_choose(client_pool_workers_t *self,
                                                 client_pool_needs_t needs, uint64_t now_us)
{
    client_pool_worker_t *keyed = NULL;
    self->awaits_connection = false;
    if (needs.key_hash && client_pool_key_choose(self, needs, now_us, &keyed)) {
        return keyed;
    }
    unsigned group = UNUSABLE - 1;
    for (size_t i = 0; i < self->linked_n && group > 0; i++) {
        unsigned other = group_of(self->linked[i], needs, now_us);
        group = other < group ? other : group;
    }
    if (group >= AVOIDED && (needs.http ? self->healthy_http_n : self->healthy_n) > 0 &&
        self->linked_n < LIMIT_POOL_CONNECTIONS + self->extra_n) {
        return NULL; /* a healthy worker is about to be connected */
    }
    if (now_us < self->first_turns_us && awaits_turn(self, needs, group, now_us)) {
        return NULL;
    }
    client_pool_worker_t *turn = NULL;
    client_pool_worker_t *least = NULL;
    int64_t total = 0;
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        if (takes_turns(self, worker, needs, group, now_us)) {
            worker->credit += worker->weight;
            total += worker->weight;
            turn = !turn || worker->credit > turn->credit ? worker : turn;
            least =
                worker->is_connected && (!least || is_less_loaded(worker, least)) ? worker : least;
        }
    }
    if (!turn) {
        return NULL;
    }
    self->first_choice_us = 0;
    turn->credit -= total;
    return turn->outstanding == 0 ? turn : least;
}

client_pool_worker_t *client_pool_workers_choose_avoided(client_pool_workers_t *self,
                                                         client_pool_needs_t needs, uint64_t now_us)
{
    client_pool_worker_t *best = NULL;
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        unsigned group = group_of(worker, needs, now_us);
        bool is_free = client_pool_worker_unanswered(worker) == 0 && !worker->rejection &&
                       client_pool_workers_can_take(self, worker, needs.is_last_attempt);
        if (group >= AVOIDED && group < UNUSABLE && worker->drain_number == 0 && is_free &&
            (!best || worker->asked_us < best->asked_us)) {
            best = worker;
        }
    }
    return best;
}

static uint32_t reservation_cost(const client_pool_worker_t *worker)
{
    uint32_t pending = client_pool_worker_pending(worker);
    return pending > 0 && worker->has_last_attempt ? 0 : pending + 1;
}

/* The choice needs no memory: the reserved worker's load only falls, so it changes only for a better one. */
client_pool_worker_t *client_pool_workers_choose_reserved(client_pool_workers_t *self,
                                                          client_pool_needs_t needs,
                                                          uint64_t now_us)
{
    client_pool_worker_t *best = NULL;
    unsigned best_group = UNUSABLE;
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        unsigned group = group_of(worker, needs, now_us);
        if (group < best_group ||
            (best && group == best_group && reservation_cost(worker) < reservation_cost(best))) {
            best = worker;
            best_group = group;
        }
    }
    return best;
}

bool client_pool_workers_are_denying(const client_pool_workers_t *self)
{
    bool is_denied = self->is_discovery_denied && self->revision == 0;
    for (size_t i = 0; i < self->all_n && self->all[i]->rank != CLIENT_RANK_NONE; i++) {
        if (!self->all[i]->is_denied && self->all[i]->disconnects == 0) {
            return false;
        }
        is_denied |= self->all[i]->is_denied;
    }
    return is_denied;
}

/* Returns why no instance is usable. */
static char *explain_absence(const client_pool_workers_t *self, bool needs_http)
{
    const char *service = self->cfg.service;
    if (self->revision == 0) {
        return xasprintf("the instances of %s are not known yet%s%s%s", service,
                         self->unknown[0] ? ": " : "", self->unknown,
                         strstr(self->unknown, "permission denied")
                             ? " (a credential needs --call for this service)"
                             : "");
    }
    if (self->instances_n == 0) {
        return xasprintf("%s has no instances", service);
    }
    if (needs_http && self->has_non_http) {
        return xasprintf("no worker of %s that runs with --proxy is ready", service);
    }
    return xasprintf("no instance of %s is %sready%s (%zu registered)%s", service,
                     self->cfg.filter->is_secure ? "secured and " : "",
                     self->cfg.filter->metadata_n > 0 ? " and matches the filter" : "",
                     self->instances_n, self->has_weight_zero ? ", except with weight 0" : "");
}

char *client_pool_workers_explain(const client_pool_workers_t *self, bool needs_http)
{
    const char *service = self->cfg.service;
    const client_pool_worker_t *example = NULL;
    for (size_t i = 0; i < self->all_n && self->all[i]->rank != CLIENT_RANK_NONE; i++) {
        const client_pool_worker_t *worker = self->all[i];
        if (needs_http && !worker->serves_http) {
            continue;
        }
        if (worker->is_wanted && worker->is_connected && !worker->rejection) {
            return xasprintf("all connected workers of %s are busy", service);
        }
        bool has_cause = example && (example->problem || example->rejection);
        example =
            !example || (!has_cause && (worker->problem || worker->rejection)) ? worker : example;
    }
    if (example && example->rejection) {
        return xasprintf("no worker of %s takes requests (%s: %s)", service, example->address,
                         example->rejection);
    }
    if (example) {
        return xasprintf("no worker of %s is connected (%s: %s)", service, example->address,
                         example->problem ? example->problem : "still connecting");
    }
    return explain_absence(self, needs_http);
}
