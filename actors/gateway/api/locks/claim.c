/* The states of a claim:
 *
 *     GRANT          grants a lease, if the client has none
 *     ENQUEUE        creates the key unless it exists, and finds out whether there are other keys
 *     CHECK_HISTORY  the key existed: finds out whether another key preceded it when it was created
 *     TOUCH          rewrites the key
 *     WAIT_LOCAL     waits until it is the first of this member's claims (claim_queue.h)
 *     CHECK          reads whether the key still exists, and which key precedes it
 *     LIST_FRONT     in a long queue, reads the oldest keys, unless this one is listed already (lock_front.h)
 *     CHECK_FRONT    like CHECK, but reads only the listed keys before this one
 *     WAIT           watches both keys, and returns to CHECK when either is deleted
 *     CLEAN_UP       the call has ended: deletes the key, which blocks others, unless the client has failed over
 *
 * A client that loses its connection retries with the same lease, possibly at another member, while its first call is
 * still waiting here. When the first call ends, it must not delete the key, because the second may hold the lock by
 * then. So a key that has had to wait belongs to the call that wrote it last, and a call that finds such a key rewrites
 * it. A key that never had to wait is left to its lease, as in etcd, and a retry does not rewrite it. */
#include "actors/gateway/api/locks/claim.h"

#include <assert.h>
#include <inttypes.h>

#include "actors/gateway/api/locks/lock_keys.h"
#include "base/time/time_units.h"

typedef enum {
    GRANT,
    ENQUEUE,
    CHECK_HISTORY,
    TOUCH,
    WAIT_LOCAL,
    CHECK,
    LIST_FRONT,
    CHECK_FRONT,
    WAIT,
    CLEAN_UP
} claim_state_t;

typedef struct {
    composite_t composite; /* must be first, for casts */
    const claim_kind_t *kind;
    claim_state_t state;
    bytes_t *request; /* owns the bytes of `name` and `value` */
    slice_t name, value;
    buf_t key;
    int64_t lease;
    bool granted_lease;
    claim_place_t place;  /* includes the key's create revision */
    int64_t written;      /* the revision of this call's last write; 0 = none */
    int64_t found;        /* the mod revision of the existing key */
    bool has_waited;      /* another key has preceded this one */
    bool differs;         /* the existing key has a different value or lease */
    bool has_listed;      /* it has been in LIST_FRONT */
    int64_t checked_from; /* CHECK_FRONT covers the keys created from this revision on; 0 = all */
    int64_t enqueued;
    uint64_t kept_until_us; /* for a client that may be failing over; 0 = not known yet */
    bool must_retry;        /* repeat the failed step after a pause */
} claim_t;

static void check(claim_t *self);

static void deinit(composite_t *composite)
{
    claim_t *self = (claim_t *)composite;
    bytes_unref(&self->request);
    buf_deinit(&self->key);
}

/* Leaves the in-memory queue, and wakes the claim that becomes its first. */
static void leave_queue(claim_t *self)
{
    const claim_place_t *first =
        claim_queue_leave(&self->composite.service->claim_queues, &self->place);
    if (first) {
        composite_wake(first->owner);
    }
}

static void end(claim_t *self)
{
    leave_queue(self);
    composite_t *composite = &self->composite;
    composite_free(&composite);
}

/* Fails the call. The key and the lease are then cleaned up as if the client had cancelled. */
static void fail(claim_t *self, const char *text)
{
    composite_cancel_step(&self->composite);
    self->state = CHECK;
    composite_fail(&self->composite, text);
}

static slice_t prefix_of(const claim_t *self)
{
    return slice(self->key.data, self->name.len + 1);
}

/* ---- cleanup ---- */

/* A client whose call has ended for lack of a leader may retry it, and then keeps its position. It gets one request
 * timeout for that, from the time at which this member works again. */
static bool awaits_retry(claim_t *self)
{
    const api_t *api = self->composite.api;
    if (!self->composite.is_failing_over) {
        return false;
    }
    if (!api_status(api).is_current) {
        self->kept_until_us = 0;
        return true;
    }
    if (!self->kept_until_us) {
        self->kept_until_us = api->now_us + api->cfg.request_timeout_us;
    }
    return api->now_us < self->kept_until_us;
}

static void clean_up(claim_t *self)
{
    composite_cancel_step(&self->composite);
    leave_queue(self);
    self->state = CLEAN_UP;
    if (self->granted_lease) {
        Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
        revoke.id = self->lease;
        composite_call(&self->composite, METHOD_LEASE_REVOKE, &revoke.base);
    } else if (!self->written || !self->has_waited) {
        end(self);
    } else if (awaits_retry(self)) {
        self->must_retry = true;
        composite_pause_for(&self->composite, US_PER_S); /* any delay blocks the other waiters */
    } else {
        lock_keys_delete(&self->composite, buf_slice(&self->key), self->place.created,
                         self->written);
    }
}

/* Returns true if the step failed because its user lacks permission. */
static bool is_denied(const composite_t *step)
{
    return step->code == GRPC_PERMISSION_DENIED || step->code == GRPC_UNAUTHENTICATED ||
           strcmp(step->text, api_error_text(API_USER_EMPTY)) == 0;
}

/* Cleanup is retried until it succeeds. If the member is stopping or the user lacks permission, the key is left to
 * expire with its lease. */
static void on_cleaned_up(claim_t *self)
{
    const composite_t *step = &self->composite;
    bool is_stopping = step->api->is_stopping;
    if (step->code == GRPC_OK || step->code == GRPC_NOT_FOUND || is_stopping || is_denied(step)) {
        end(self);
    } else {
        self->must_retry = true;
        composite_back_off(&self->composite); /* an alarm can last for days */
    }
}

static void next(claim_t *self, void (*step)(claim_t *))
{
    if (self->composite.call) {
        step(self);
    } else {
        clean_up(self);
    }
}

/* ---- holding and waiting ---- */

static void hold(claim_t *self, int64_t revision)
{
    claim_held_t held = {.key = buf_slice(&self->key),
                         .created = self->place.created,
                         .lease = self->lease,
                         .enqueued = self->enqueued,
                         .held = revision};
    buf_t body = {0};
    int64_t header_revision = self->kind->answer(&body, self->name, &held);
    composite_answer(&self->composite, header_revision, buf_slice(&body));
    buf_deinit(&body);
    end(self);
}

static void wait_behind(claim_t *self, slice_t before, int64_t revision)
{
    self->state = WAIT;
    composite_open(&self->composite, METHOD_WATCH);
    lock_keys_watch(&self->composite, before, slice(NULL, 0), revision + 1, true);
    lock_keys_watch(&self->composite, buf_slice(&self->key), slice(NULL, 0), revision + 1, true);
}

/* Joins this member's queue for the lock. Only its first claim reads the store; the others just watch their own key. */
static void wait_locally(claim_t *self)
{
    if (!self->place.queue) {
        claim_queue_join(&self->composite.service->claim_queues, prefix_of(self), &self->place);
    }
    if (claim_queue_is_first(&self->place)) {
        check(self);
        return;
    }
    self->state = WAIT_LOCAL;
    composite_open(&self->composite, METHOD_WATCH);
    lock_keys_watch(&self->composite, buf_slice(&self->key), slice(NULL, 0), self->written + 1,
                    true);
}

/* After a deletion or a compaction, CHECK reads the current state. */
static void on_watch(claim_t *self)
{
    composite_t *step = &self->composite;
    bool must_check = self->state == WAIT_LOCAL && claim_queue_is_first(&self->place);
    const char *refusal = NULL;
    Etcdserverpb__WatchResponse *response = NULL;
    while ((response = composite_next(step, &etcdserverpb__watch_response__descriptor))) {
        must_check = must_check || response->n_events || response->compact_revision;
        if (response->canceled && !response->compact_revision) {
            refusal = composite_watch_error(response);
        }
        etcdserverpb__watch_response__free_unpacked(response, NULL);
    }
    if (refusal && strcmp(refusal, api_error_text(API_TOO_MANY_REQUESTS)) == 0) {
        /* Other clients have taken the memory for watchers, which must not cost this one its position. */
        composite_cancel_step(step);
        self->must_retry = true;
        composite_pause(step);
    } else if (refusal) {
        fail(self, refusal);
    } else if (must_check) {
        composite_cancel_step(step);
        check(self);
    }
}

/* ---- checking the position ---- */

static void check(claim_t *self)
{
    const lock_front_t *front = claim_queue_front(self->place.queue);
    size_t at = lock_front_find(front, buf_slice(&self->key), self->place.created);
    if (at < front->count) {
        size_t from = at > LOCK_FRONT_READS ? at - LOCK_FRONT_READS : 0;
        self->state = CHECK_FRONT;
        self->checked_from = from ? front->keys[from].created : 0;
        lock_keys_read_listed(&self->composite, &front->keys[from], at + 1 - from);
    } else if (!self->has_listed && claim_queue_is_first(&self->place) &&
               claim_queue_length(self->place.queue) >= LOCK_FRONT_WAITERS &&
               self->composite.api->cfg.max_txn_ops > LOCK_FRONT_READS) {
        self->state = LIST_FRONT;
        self->has_listed = true;
        lock_keys_read_front(&self->composite, prefix_of(self));
    } else {
        self->state = CHECK;
        lock_keys_read_before(&self->composite, prefix_of(self), self->place.created, 0);
    }
}

static const Mvccpb__KeyValue *find_own(const claim_t *self,
                                        const Etcdserverpb__RangeResponse *keys)
{
    for (size_t i = 0; i < keys->n_kvs; i++) {
        if (slice_equal(lock_keys_slice(keys->kvs[i]->key), buf_slice(&self->key))) {
            return keys->kvs[i];
        }
    }
    return NULL;
}

/* Returns a key other than this claim's, or NULL if there is none. */
static const Mvccpb__KeyValue *find_other(const claim_t *self,
                                          const Etcdserverpb__RangeResponse *keys)
{
    for (size_t i = 0; i < keys->n_kvs; i++) {
        if (!slice_equal(lock_keys_slice(keys->kvs[i]->key), buf_slice(&self->key))) {
            return keys->kvs[i];
        }
    }
    return NULL;
}

/* Acquires the lock or waits for the preceding key. `keys` contains this claim's key. */
static void hold_or_wait(claim_t *self, const Etcdserverpb__RangeResponse *keys, int64_t revision)
{
    const Mvccpb__KeyValue *before = find_other(self, keys);
    if (before) {
        wait_behind(self, lock_keys_slice(before->key), revision);
    } else {
        hold(self, revision);
    }
}

/* Returns true if `keys` has this claim's key, and fails the call otherwise. The key is attached to the lease, so its
 * existence proves that the lease is alive. */
static bool require_own(claim_t *self, const Etcdserverpb__RangeResponse *keys)
{
    const Mvccpb__KeyValue *own = find_own(self, keys);
    if (own && own->create_revision == self->place.created && own->lease == self->lease) {
        return true;
    }
    self->written = 0; /* nothing is left to clean up */
    fail(self, self->kind->lost);
    return false;
}

static void on_check(claim_t *self)
{
    Etcdserverpb__RangeResponse *keys =
        composite_next(&self->composite, &etcdserverpb__range_response__descriptor);
    if (require_own(self, keys)) {
        hold_or_wait(self, keys, keys->header->revision);
    }
    etcdserverpb__range_response__free_unpacked(keys, NULL);
}

static void on_front_listed(claim_t *self)
{
    Etcdserverpb__RangeResponse *keys =
        composite_next(&self->composite, &etcdserverpb__range_response__descriptor);
    lock_front_replace(claim_queue_front(self->place.queue), keys);
    etcdserverpb__range_response__free_unpacked(keys, NULL);
    check(self);
}

/* Returns the newest of the listed predecessors that still exists, or NULL. One that was created again comes later. */
static const Mvccpb__KeyValue *find_listed_before(const claim_t *self,
                                                  const Etcdserverpb__TxnResponse *txn)
{
    for (size_t i = txn->n_responses; i-- > 0;) {
        const Etcdserverpb__RangeResponse *keys = txn->responses[i]->response_range;
        if (keys->n_kvs && keys->kvs[0]->create_revision < self->place.created) {
            return keys->kvs[0];
        }
    }
    return NULL;
}

static void on_front_checked(claim_t *self)
{
    Etcdserverpb__TxnResponse *txn =
        composite_next(&self->composite, &etcdserverpb__txn_response__descriptor);
    if (require_own(self, txn->responses[txn->n_responses - 1]->response_range)) {
        const Mvccpb__KeyValue *before = find_listed_before(self, txn);
        lock_front_remove(claim_queue_front(self->place.queue),
                          before ? before->create_revision + 1 : self->checked_from,
                          self->place.created);
        if (before) {
            wait_behind(self, lock_keys_slice(before->key), txn->header->revision);
        } else if (self->checked_from) {
            check(self);
        } else {
            hold(self, txn->header->revision);
        }
    }
    etcdserverpb__txn_response__free_unpacked(txn, NULL);
}

/* ---- creating the key ---- */

static Etcdserverpb__PutRequest own_put(const claim_t *self)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = lock_keys_binary(buf_slice(&self->key));
    put.value = lock_keys_binary(self->value);
    put.lease = self->lease;
    return put;
}

static void append_key(buf_t *out, slice_t name, int64_t lease)
{
    buf_append(out, name.data, name.len);
    /* Matches Go's %x, which prints a negative lease id with a sign. */
    bool is_negative = lease < 0;
    uint64_t size = is_negative ? 0 - (uint64_t)lease : (uint64_t)lease;
    buf_printf(out, "/%s%" PRIx64, is_negative ? "-" : "", size);
}

/* Appends the key of this member's previous claim for the lock, if it is known, and records this claim for the next. */
static void swap_latest(claim_t *self, buf_t *previous)
{
    /* The key must not push the transaction over a limit. */
    enum { NAME_BYTES_MAX = 1024, TXN_OPS = 3 };
    bool fits = self->name.len <= NAME_BYTES_MAX && self->composite.api->cfg.max_txn_ops >= TXN_OPS;
    uint64_t hash = hash_slice(prefix_of(self));
    latest_claim_t *latest = &self->composite.service->latest_claims[hash % LATEST_CLAIMS];
    if (fits && latest->prefix_hash == hash && latest->lease != self->lease) {
        append_key(previous, self->name, latest->lease);
    }
    *latest = (latest_claim_t){.prefix_hash = hash, .lease = self->lease};
}

static void enqueue(claim_t *self)
{
    self->state = ENQUEUE;
    /* A member that is behind may end this call before it learns the result, and could then not delete the key. */
    behind_t behind = self->composite.api->behind;
    if ((self->composite.call->flags & CALL_REQUIRE_LEADER) && behind.others_serve &&
        !behind.is_timed_out) {
        self->must_retry = true;
        composite_pause(&self->composite);
        return;
    }
    Etcdserverpb__PutRequest put = own_put(self);
    buf_t previous = {0};
    swap_latest(self, &previous);
    lock_keys_create(&self->composite, prefix_of(self), &put, buf_slice(&previous));
    buf_deinit(&previous);
}

static void hold_immediately(claim_t *self)
{
    hold(self, self->enqueued);
}

static void check_history(claim_t *self)
{
    self->state = CHECK_HISTORY;
    lock_keys_read_before(&self->composite, prefix_of(self), self->place.created,
                          self->place.created);
}

static void on_enqueued(claim_t *self)
{
    Etcdserverpb__TxnResponse *txn =
        composite_next(&self->composite, &etcdserverpb__txn_response__descriptor);
    self->enqueued = txn->header->revision;
    if (txn->succeeded) {
        self->place.created = self->written = self->enqueued;
        self->has_waited = lock_keys_has_others(txn);
        next(self, self->has_waited ? wait_locally : hold_immediately);
    } else {
        const Mvccpb__KeyValue *own = txn->responses[0]->response_range->kvs[0];
        self->place.created = own->create_revision;
        self->found = own->mod_revision;
        self->differs =
            own->lease != self->lease || !slice_equal(lock_keys_slice(own->value), self->value);
        next(self, check_history);
    }
    etcdserverpb__txn_response__free_unpacked(txn, NULL);
}

/* A rewrite that is applied after a newer call's must fail, or this call's cleanup could delete a held key. */
static void touch(claim_t *self)
{
    self->state = TOUCH;
    Etcdserverpb__PutRequest put = own_put(self);
    lock_keys_put(&self->composite, &put, self->place.created, self->found);
}

static void on_history(claim_t *self)
{
    Etcdserverpb__RangeResponse *keys =
        composite_next(&self->composite, &etcdserverpb__range_response__descriptor);
    self->has_waited = !keys || find_other(self, keys); /* if compacted, assume so */
    if (keys) {
        etcdserverpb__range_response__free_unpacked(keys, NULL);
    }
    if (self->has_waited || self->differs) {
        touch(self);
    } else {
        hold_immediately(self);
    }
}

static void on_touch(claim_t *self)
{
    Etcdserverpb__TxnResponse *txn =
        composite_next(&self->composite, &etcdserverpb__txn_response__descriptor);
    self->written = txn->succeeded ? txn->header->revision : 0;
    next(self, txn->succeeded ? wait_locally : enqueue); /* it was just deleted or rewritten */
    etcdserverpb__txn_response__free_unpacked(txn, NULL);
}

static void on_grant(claim_t *self)
{
    Etcdserverpb__LeaseGrantResponse *grant =
        composite_next(&self->composite, &etcdserverpb__lease_grant_response__descriptor);
    self->lease = grant->id;
    self->granted_lease = true;
    etcdserverpb__lease_grant_response__free_unpacked(grant, NULL);
    append_key(&self->key, self->name, self->lease);
    next(self, enqueue);
}

static void grant(claim_t *self)
{
    self->state = GRANT;
    lock_keys_grant(&self->composite);
}

/* ---- the state machine ---- */

static const struct {
    void (*start)(claim_t *self);
    void (*on_answer)(claim_t *self);
    bool writes; /* the result is awaited even if the call has ended */
} steps[] = {
    [GRANT] = {grant, on_grant, true},
    [ENQUEUE] = {enqueue, on_enqueued, true},
    [CHECK_HISTORY] = {check_history, on_history, false},
    [TOUCH] = {touch, on_touch, true},
    [WAIT_LOCAL] = {wait_locally, on_watch, false},
    [CHECK] = {check, on_check, false},
    [LIST_FRONT] = {check, on_front_listed, false},
    [CHECK_FRONT] = {check, on_front_checked, false},
    [WAIT] = {check, on_watch, false},
    [CLEAN_UP] = {clean_up, on_cleaned_up, true},
};

/* CHECK_HISTORY and CLEAN_UP handle their own errors. */
static bool is_failed(const claim_t *self)
{
    const composite_t *step = &self->composite;
    return step->step.id == 0 && step->code != GRPC_OK && self->state != CHECK_HISTORY &&
           self->state != CLEAN_UP;
}

/* Reads are retried unless they are denied, so waiting clients survive a lost leader or an overloaded member. Writes
 * are retried only within the request timeout, so a new client gets an error in time. */
static bool should_retry(const claim_t *self)
{
    const composite_t *step = &self->composite;
    const api_t *api = step->api;
    if (!steps[self->state].writes) {
        return !api->is_stopping && !is_denied(step);
    }
    return composite_is_retryable(step) && !api_is_abandoned(api, step->call) &&
           api->now_us < step->call->started_us + api->cfg.request_timeout_us;
}

static void on_failure(claim_t *self)
{
    if (!self->composite.call) {
        clean_up(self);
    } else if (should_retry(self)) {
        self->must_retry = true;
        composite_pause(&self->composite);
    } else {
        fail(self, self->composite.text);
    }
}

static void resume(api_t *api, composite_t *composite)
{
    (void)api;
    claim_t *self = (claim_t *)composite;
    bool is_running = composite->step.id != 0;
    bool watches = self->state == WAIT_LOCAL || self->state == WAIT;
    if (self->must_retry) {
        self->must_retry = false;
        next(self, steps[self->state].start);
    } else if (!composite->call && !steps[self->state].writes) {
        clean_up(self);
    } else if (watches ? !is_running : is_failed(self)) {
        on_failure(self);
    } else if (!is_running || watches) {
        steps[self->state].on_answer(self);
    }
}

void claim_begin(api_t *api, call_t *call, const claim_kind_t *kind, request_t *request)
{
    claim_t *self = composite_new(api, call, sizeof *self);
    if (!self) {
        return;
    }
    self->composite.resume = resume;
    self->composite.deinit = deinit;
    self->place.owner = &self->composite;
    self->kind = kind;
    self->request = bytes_take(&request->message);
    self->name = request->lock.name;
    self->value = request->lock.value;
    self->lease = request->lock.lease;
    if (self->lease) {
        append_key(&self->key, self->name, self->lease);
        enqueue(self);
    } else {
        grant(self);
    }
}
