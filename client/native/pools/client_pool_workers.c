#include "client/native/pools/client_pool_workers.h"

#include <assert.h>
#include <stdlib.h>

#include "base/containers/table.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "client/native/connection/client_dial.h"
#include "client/native/sockets/client_address.h"

enum {
    RECONNECT_US = 100000,
    RECONNECT_MAX_US = 2000000,
    PAUSE_US = 1000000,
    /* Requests wait this long for a preferred worker's first connection before the next group is tried. */
    FIRST_CONNECT_US = 500000,
    PROBE_US = 1000000, /* a window of 0 lasts this long, in case the worker sends no invitation */
    /* One new pool in this many ignores `failing`, because a worker needs a job to show that it has recovered. */
    FAILING_ODDS = 8,
    FIRST_CHOICE_US =
        100000, /* the others wait this long for another worker, or a tenth of the timeout */
    REJECTION_BYTES = 200,
    AVOIDED = CLIENT_RANK_NONE, /* added to the rank of a worker that has failed recently */
    UNUSABLE = AVOIDED + CLIENT_RANK_NONE,
};

void client_pool_workers_init(client_pool_workers_t *self, const client_pool_cfg_t *cfg)
{
    *self = (client_pool_workers_t){.cfg = *cfg, .plan_us = DEADLINE_NONE};
    self->first_choice_us = cfg->seed % FAILING_ODDS ? DEADLINE_NONE : 0;
}

static void close_link(client_pool_workers_t *self, client_pool_worker_t *worker)
{
    assert(worker->link && worker->outstanding == 0);
    size_t i = 0;
    while (self->linked[i] != worker) {
        i++;
    }
    self->linked[i] = self->linked[--self->linked_n];
    self->cfg.io.close(self->cfg.io.arg, worker->link);
    worker->link = NULL;
    worker->is_connecting = false;
    worker->is_connected = false;
    worker->takes_fallback = false;
    worker->credit = 0;
    free(worker->rejection);
    worker->rejection = NULL;
}

static void free_worker(client_pool_worker_t *worker)
{
    free(worker->address);
    free(worker->instance);
    free(worker->curve_key);
    free(worker);
}

void client_pool_workers_deinit(client_pool_workers_t *self)
{
    while (self->linked_n > 0) {
        close_link(self, self->linked[0]);
    }
    for (size_t i = 0; i < self->all_n; i++) {
        free_worker(self->all[i]);
    }
    free(self->all);
}

/* ---- instances ---- */

static client_pool_worker_t *find_or_add(client_pool_workers_t *self, table_t *by_order,
                                         const instance_t *instance)
{
    const char *address = instance->address;
    const char *curve_key = instance->curve_key ? instance->curve_key : "";
    uint64_t order = hash_u64(hash_slice_stable(slice_str(address)) ^ self->cfg.seed);
    size_t cursor = 0;
    client_pool_worker_t *worker = NULL;
    while ((worker = table_next(by_order, order, &cursor))) {
        if (!worker->is_retired && strcmp(worker->address, address) == 0 &&
            strcmp(worker->curve_key, curve_key) == 0) {
            return worker;
        }
    }
    worker = xcalloc(1, sizeof *worker);
    worker->address = xstrdup(address);
    worker->curve_key = xstrdup(curve_key);
    worker->order = order;
    TAILQ_INIT(&worker->attempts);
    table_add(by_order, order, worker);
    self->all = xgrow(self->all, &self->all_capacity, self->all_n + 1, sizeof(void *));
    self->all[self->all_n++] = worker;
    return worker;
}

/* A suspect has no key, so a registered instance at its address is its successor, whatever their revisions. */
static bool is_newer(const service_instance_t *a, const service_instance_t *b)
{
    bool is_a_suspect = a->state == INSTANCE_SET_SUSPECT;
    bool is_b_suspect = b->state == INSTANCE_SET_SUSPECT;
    return is_a_suspect == is_b_suspect ? a->revision > b->revision : is_b_suspect;
}

static void apply_newest(client_pool_workers_t *self, client_pool_worker_t *worker, uint64_t now_us)
{
    bool was_draining = worker->drain_revision > 0;
    const service_instance_t *instance = worker->newest;
    worker->newest = NULL;
    worker->is_listed = instance != NULL;
    if (!instance || instance->state != INSTANCE_SET_DRAINING || instance->value.weight == 0) {
        worker->drain_number = 0;
    } else if (worker->rank != CLIENT_RANK_NONE) {
        worker->drain_number = self->next_number;
    }
    worker->rank = instance ? client_filter_rank(self->cfg.filter, instance) : CLIENT_RANK_NONE;
    if (!instance || instance->state != INSTANCE_SET_DRAINING) {
        worker->drain_revision = 0;
    } else if (worker->drain_revision == 0 || instance->revision < worker->drain_revision) {
        worker->drain_revision = instance->revision;
    }
    if (!instance) {
        return;
    }
    worker->weight = instance->value.weight;
    worker->is_failing = instance->value.is_failing;
    if (!worker->instance || strcmp(worker->instance, instance->name) != 0) {
        free(worker->instance);
        worker->instance = xstrdup(instance->name);
    }
    if (instance->create_revision > worker->create_revision) {
        /* This is a new registration, so earlier failures say nothing about it. */
        client_pool_workers_stop_avoiding(self, worker);
        worker->faults = 0;
        worker->success_due_us = 0;
        worker->disconnects = 0;
        worker->reconnect_us = 0;
    } else if (was_draining && instance->create_revision < worker->create_revision) {
        /* This may be the key of a crashed predecessor, while the process that has drained is still exiting. */
        worker->disconnects = 1;
        worker->reconnect_us = now_us + RECONNECT_MAX_US;
    }
    worker->create_revision = instance->create_revision;
}

static int compare_workers(const void *a_p, const void *b_p)
{
    const client_pool_worker_t *a = *(client_pool_worker_t *const *)a_p;
    const client_pool_worker_t *b = *(client_pool_worker_t *const *)b_p;
    if (a->rank != b->rank) {
        return a->rank < b->rank ? -1 : 1;
    }
    return (a->order > b->order) - (a->order < b->order);
}

void client_pool_workers_update(client_pool_workers_t *self,
                                const service_instance_t *const *instances, size_t instances_n,
                                int64_t revision, uint64_t now_us)
{
    table_t by_order = {0};
    for (size_t i = 0; i < self->all_n; i++) {
        table_add(&by_order, self->all[i]->order, self->all[i]);
    }
    for (size_t i = 0; i < instances_n; i++) {
        const service_instance_t *instance = instances[i];
        client_pool_worker_t *worker = find_or_add(self, &by_order, &instance->value);
        if (!worker->newest || is_newer(instance, worker->newest)) {
            worker->newest = instance;
        }
    }
    table_deinit(&by_order);
    for (size_t i = 0; i < self->all_n; i++) {
        apply_newest(self, self->all[i], now_us);
    }
    if (self->all_n > 0) {
        qsort(self->all, self->all_n, sizeof(void *), compare_workers);
    }
    self->revision = revision;
    self->instances_n = instances_n;
    self->is_drain_changed = true;
    self->plan_us = 0;
}

void client_pool_workers_retire_secured(client_pool_workers_t *self)
{
    for (size_t i = 0; i < self->all_n; i++) {
        self->all[i]->is_retired = self->all[i]->curve_key[0];
    }
}

int64_t client_pool_workers_drained(client_pool_workers_t *self)
{
    self->is_drain_changed = false;
    int64_t seen = self->revision;
    for (size_t i = 0; i < self->linked_n; i++) {
        const client_pool_worker_t *worker = self->linked[i];
        bool is_needed = worker->awaited > 0 || worker->is_wanted;
        if (is_needed && worker->drain_revision > 0 && worker->drain_revision <= seen) {
            seen = worker->drain_revision - 1;
        }
    }
    return seen;
}

/* ---- health ---- */

void client_pool_workers_connected(client_pool_workers_t *self, client_pool_worker_t *worker)
{
    worker->is_connected = true;
    worker->is_connecting = false;
    worker->disconnects = 0;
    worker->problem = NULL;
    worker->is_denied = false;
    worker->window = self->cfg.in_flight;
    worker->limit = self->cfg.in_flight;
    self->plan_us = 0;
}

void client_pool_workers_disconnected(client_pool_workers_t *self, client_pool_worker_t *worker,
                                      const char *problem, uint64_t now_us)
{
    close_link(self, worker);
    worker->problem = problem;
    worker->is_denied = false;
    worker->reconnect_us =
        now_us + backoff_delay(worker->disconnects++, RECONNECT_US, RECONNECT_MAX_US);
    self->plan_us = 0;
}

void client_pool_workers_set_window(client_pool_workers_t *self, client_pool_worker_t *worker,
                                    uint32_t window, const slice_t *rejection, uint64_t now_us)
{
    worker->window = window;
    worker->is_denied = false;
    if (window == 0) {
        worker->probe_us = now_us + PROBE_US;
        self->plan_us = earlier(self->plan_us, worker->probe_us);
    }
    free(worker->rejection);
    worker->rejection = NULL;
    if (rejection) {
        char *text =
            xstrndup((const char *)rejection->data, earlier(rejection->len, REJECTION_BYTES));
        worker->rejection = client_address_printable(text);
        free(text);
    }
}

void client_pool_workers_denied(client_pool_workers_t *self, client_pool_worker_t *worker)
{
    worker->is_denied = true;
    self->was_denied = true;
    self->has_new_denial = true;
}

/* All failures during one pause count as one, since they usually have one cause. */
void client_pool_workers_failed(client_pool_workers_t *self, client_pool_worker_t *worker,
                                uint64_t now_us)
{
    if (now_us >= worker->paused_until_us) {
        worker->paused_until_us =
            now_us + backoff_delay(worker->failures++, PAUSE_US, CLIENT_POOL_PAUSE_MAX_US);
        self->plan_us = 0;
    }
}

void client_pool_workers_stop_avoiding(client_pool_workers_t *self, client_pool_worker_t *worker)
{
    worker->failures = 0;
    worker->paused_until_us = 0;
    worker->is_outlier = false;
    self->plan_us = 0;
}

void client_pool_workers_idle(client_pool_workers_t *self, const client_pool_worker_t *worker)
{
    if (!worker->is_wanted) {
        self->plan_us = 0;
    }
    if (worker->drain_revision > 0) {
        self->is_drain_changed = true;
    }
}

/* ---- connections ---- */

static bool is_healthy(const client_pool_worker_t *worker, uint64_t now_us)
{
    return worker->failures == 0 && worker->disconnects == 0 &&
           !(worker->is_connecting && now_us >= worker->opened_us + FIRST_CONNECT_US);
}

/* Wants the best group up to the limit on healthy workers, and the next group only if this one has none. The
 * failing workers on the way are wanted too, so that the pool returns to them when they recover. */
static void mark_wanted(client_pool_workers_t *self, uint64_t now_us)
{
    client_rank_t last_rank = CLIENT_RANK_SUSPECT_REMOTE;
    self->healthy_n = 0;
    self->unused_n = 0;
    for (size_t i = 0; i < self->all_n; i++) {
        client_pool_worker_t *worker = self->all[i];
        worker->is_wanted =
            worker->rank <= last_rank && self->healthy_n < LIMIT_POOL_WORKERS + self->extra_n;
        self->unused_n +=
            !worker->is_wanted && worker->rank <= last_rank && is_healthy(worker, now_us);
        if (worker->is_wanted && is_healthy(worker, now_us)) {
            self->healthy_n++;
            last_rank = worker->rank;
        }
    }
}

/* If no other worker is reachable, wants each draining worker while a request from before its drain is queued. */
static void mark_fallbacks(client_pool_workers_t *self, uint64_t oldest)
{
    self->may_fall_back = false;
    for (size_t i = 0; i < self->all_n; i++) {
        if (self->all[i]->is_wanted && self->all[i]->disconnects == 0) {
            return;
        }
    }
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        self->may_fall_back |= worker->drain_number > 0;
        if (worker->takes_fallback && oldest < worker->drain_number) {
            worker->is_wanted = true;
            worker->window = worker->rejection ? 1 : worker->window;
        }
    }
}

static void drop_unwanted(client_pool_workers_t *self, void (*forget)(client_pool_worker_t *))
{
    size_t kept = 0;
    for (size_t i = 0; i < self->all_n; i++) {
        client_pool_worker_t *worker = self->all[i];
        if (worker->link && !worker->is_wanted && worker->awaited == 0) {
            forget(worker);
            close_link(self, worker);
        }
        if (worker->is_listed || worker->link) {
            self->all[kept++] = worker;
        } else {
            free_worker(worker);
        }
    }
    self->all_n = kept;
}

/* Opens links to the wanted workers that are healthy, or to the others. */
static void open_links(client_pool_workers_t *self, bool healthy, size_t limit, uint64_t now_us)
{
    for (size_t i = 0; i < self->all_n && self->linked_n < limit + self->extra_n; i++) {
        client_pool_worker_t *worker = self->all[i];
        if (worker->is_wanted && !worker->link && now_us >= worker->reconnect_us &&
            is_healthy(worker, now_us) == healthy) {
            self->linked[self->linked_n++] = worker;
            worker->is_connecting = true;
            worker->opened_us = now_us;
            worker->link = self->cfg.io.open(self->cfg.io.arg, worker);
        }
    }
}

static uint64_t earlier_if_future(uint64_t deadline_us, uint64_t time_us, uint64_t now_us)
{
    return time_us > now_us ? earlier(deadline_us, time_us) : deadline_us;
}

static uint64_t connect_deadline_us(const client_pool_workers_t *self,
                                    const client_pool_worker_t *worker)
{
    uint64_t grown_us = client_dial_grown_us(self->cfg.connect_timeout_us, worker->disconnects);
    uint64_t handshake_us = client_dial_handshake_us(worker->round_trip_us);
    return worker->opened_us + (grown_us > handshake_us ? grown_us : handshake_us);
}

static uint64_t next_plan_us(const client_pool_workers_t *self, uint64_t now_us)
{
    uint64_t next_us = earlier_if_future(DEADLINE_NONE, self->first_choice_us, now_us);
    for (size_t i = 0; i < self->all_n; i++) {
        const client_pool_worker_t *worker = self->all[i];
        if (worker->is_connecting) {
            next_us = earlier_if_future(next_us, worker->opened_us + FIRST_CONNECT_US, now_us);
            next_us = earlier(next_us, connect_deadline_us(self, worker));
        } else if (worker->is_wanted) {
            next_us = earlier_if_future(next_us, worker->reconnect_us, now_us);
            next_us = earlier_if_future(next_us, worker->paused_until_us, now_us);
            next_us = earlier_if_future(next_us, worker->probe_us, now_us);
        }
    }
    return next_us;
}

void client_pool_workers_plan(client_pool_workers_t *self, void (*forget)(client_pool_worker_t *),
                              uint64_t oldest, uint64_t now_us)
{
    for (size_t i = self->linked_n; i-- > 0;) {
        client_pool_worker_t *worker = self->linked[i];
        self->is_drain_changed |= worker->drain_revision > 0;
        if (worker->window == 0 && now_us >= worker->probe_us) {
            worker->window = 1;
        }
        if (worker->is_connecting && now_us >= connect_deadline_us(self, worker)) {
            client_pool_workers_disconnected(
                self, worker, "no handshake in time: the worker is frozen or unreachable", now_us);
        }
    }
    mark_wanted(self, now_us);
    mark_fallbacks(self, oldest);
    drop_unwanted(self, forget);
    open_links(self, true, LIMIT_POOL_CONNECTIONS, now_us);
    /* Retries leave some connections free, so that unreachable workers cannot lock a new one out. */
    open_links(self, false, LIMIT_POOL_CONNECTIONS - LIMIT_POOL_WORKERS / 2, now_us);
    self->plan_us = next_plan_us(self, now_us);
}

/* ---- choice ---- */

/* Returns the worker's group, or UNUSABLE if it cannot get requests. After its pause, a failed worker rejoins
 * its group only while it is idle, so it gets one request at a time. */
static unsigned group_of(const client_pool_worker_t *worker, uint64_t now_us)
{
    if (!worker->is_wanted || !worker->is_connected) {
        return UNUSABLE;
    }
    if (worker->drain_number > 0) {
        return AVOIDED;
    }
    bool is_avoided =
        worker->failures > 0 && (now_us < worker->paused_until_us || worker->outstanding > 0);
    return is_avoided ? AVOIDED + worker->rank : worker->rank;
}

/* A plain worker may never answer a request that has failed, so only awaited ones count toward the limit. A last
 * attempt runs alone, so that no other request can make it fail. */
static bool can_take(const client_pool_workers_t *self, const client_pool_worker_t *worker,
                     bool is_last_attempt)
{
    if (worker->awaited > 0 && (is_last_attempt || worker->has_last_attempt)) {
        return false;
    }
    return worker->outstanding < self->cfg.in_flight && worker->outstanding < worker->window &&
           worker->awaited < worker->limit;
}

/* Compares the loads, relative to the weights, that the next request would give the workers. */
static bool is_less_loaded(const client_pool_worker_t *a, const client_pool_worker_t *b)
{
    uint64_t a_load = (uint64_t)(a->outstanding + 1) * b->weight;
    uint64_t b_load = (uint64_t)(b->outstanding + 1) * a->weight;
    return a_load == b_load ? a->credit > b->credit : a_load < b_load;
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
            uint64_t wait_us =
                earlier(FIRST_CHOICE_US, (uint64_t)self->timeout_ms * US_PER_MS / 10);
            self->first_choice_us = earlier(self->first_choice_us, now_us + wait_us);
            self->plan_us = earlier(self->plan_us, self->first_choice_us);
            return true;
        }
    }
    return false;
}

/* Load alone would ignore the weights of idle workers, so turns are assigned by smooth weighted round robin: each
 * candidate earns its weight, and the one with the most credit pays the total. */
client_pool_worker_t *client_pool_workers_choose(client_pool_workers_t *self, bool is_last_attempt,
                                                 uint64_t now_us)
{
    unsigned group = UNUSABLE - 1;
    for (size_t i = 0; i < self->linked_n && group > 0; i++) {
        unsigned other = group_of(self->linked[i], now_us);
        group = other < group ? other : group;
    }
    if (group >= AVOIDED && self->healthy_n > 0 &&
        self->linked_n < LIMIT_POOL_CONNECTIONS + self->extra_n) {
        return NULL; /* a healthy worker is about to be connected */
    }
    client_pool_worker_t *turn = NULL;
    client_pool_worker_t *least = NULL;
    int64_t total = 0;
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        if (group_of(worker, now_us) == group && can_take(self, worker, is_last_attempt) &&
            !passes_over(self, worker, now_us)) {
            worker->credit += worker->weight;
            total += worker->weight;
            turn = !turn || worker->credit > turn->credit ? worker : turn;
            least = !least || is_less_loaded(worker, least) ? worker : least;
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
                                                         bool is_last_attempt, uint64_t now_us)
{
    client_pool_worker_t *best = NULL;
    for (size_t i = 0; i < self->linked_n; i++) {
        client_pool_worker_t *worker = self->linked[i];
        unsigned group = group_of(worker, now_us);
        bool is_free = worker->outstanding == 0 && !worker->rejection &&
                       can_take(self, worker, is_last_attempt);
        if (group >= AVOIDED && group < UNUSABLE && worker->drain_number == 0 && is_free &&
            (!best || worker->asked_us < best->asked_us)) {
            best = worker;
        }
    }
    return best;
}

bool client_pool_workers_are_denying(const client_pool_workers_t *self)
{
    bool is_denied = false;
    for (size_t i = 0; i < self->all_n && self->all[i]->rank != CLIENT_RANK_NONE; i++) {
        if (!self->all[i]->is_denied && self->all[i]->disconnects == 0) {
            return false;
        }
        is_denied |= self->all[i]->is_denied;
    }
    return is_denied;
}

char *client_pool_workers_explain(const client_pool_workers_t *self)
{
    const char *service = self->cfg.service;
    const client_pool_worker_t *example = NULL;
    for (size_t i = 0; i < self->all_n && self->all[i]->rank != CLIENT_RANK_NONE; i++) {
        const client_pool_worker_t *worker = self->all[i];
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
    return xasprintf("no instance of %s is %sready%s (%zu registered)", service,
                     self->cfg.filter->is_secure ? "secured and " : "",
                     self->cfg.filter->metadata_n > 0 ? " and matches the filter" : "",
                     self->instances_n);
}
