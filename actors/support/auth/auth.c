/* Each step runs bcrypt at most once, so that responses are sent between the runs. A password that is in the cache of
 * verified passwords skips the queue.
 *
 * Only wrong passwords count toward the login limits. A miss in the cache also tells a client that its guess is wrong,
 * so these rules keep guessing within the limits:
 *
 * 1. A new login is looked up in the cache only if it is within the limits even if all queued logins fail. Any other
 *    login is deferred: it waits in the queue, and its password is not looked at before its turn.
 * 2. A login that has missed the cache is verified even after its deadline, so that a wrong password is counted.
 * 3. If the queue is full, a miss cannot be verified. Such misses have limits of their own, which stop further lookups
 *    while the queue is full. */
#include "actors/support/auth/auth.h"

#include <assert.h>
#include <stdlib.h>

#include "actors/support/auth/attempts.h"
#include "actors/support/auth/password_cache.h"
#include "actors/support/auth/password.h"
#include "actors/runtime/log_client.h"
#include "base/memory/secret.h"
#include "base/xalloc.h"
#include "messages/limits.h"

/* Deferred logins have as many places as the other requests, so that one address cannot displace those. */
enum { QUEUE_SIZE = 2 * LIMIT_LOGINS_WAITING };

typedef struct {
    msg_t *request;
    bool is_deferred; /* rule 1 */
} auth_job_t;

struct auth {
    auth_cfg_t cfg;
    metrics_t *metrics;
    secret_t *entropy; /* the seed, followed by a counter */
    uint8_t *seed;
    attempts_t *attempts;
    attempts_t *unverified; /* rule 3 */
    password_cache_t *password_cache;
    auth_job_t queue[QUEUE_SIZE]; /* a ring buffer */
    size_t first, count, deferred_count;
    char dummy_hash[PASSWORD_HASH_SIZE]; /* dummy hash for logins of unknown users */
    uint64_t now_us;
};

/* ---- random numbers ---- */

static void next_random(auth_t *self, uint8_t out[JWT_DIGEST_BYTES])
{
    uint64_t drawn = 0;
    memcpy(&drawn, self->seed + AUTH_SEED_BYTES, sizeof drawn);
    drawn++;
    memcpy(self->seed + AUTH_SEED_BYTES, &drawn, sizeof drawn);
    jwt_digest(secret_slice(self->entropy), out);
}

/* Returns the random letters that a simple token starts with. Rejection sampling keeps all letters equally likely. */
static bytes_t *random_letters(auth_t *self)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    enum { LETTERS = sizeof letters - 1, UNBIASED_LIMIT = 256 / LETTERS * LETTERS };
    uint8_t *text = NULL;
    bytes_t *drawn = bytes_alloc(LIMIT_SIMPLE_TOKEN_LETTERS, &text);
    size_t len = 0;
    while (len < LIMIT_SIMPLE_TOKEN_LETTERS) {
        uint8_t random[JWT_DIGEST_BYTES];
        next_random(self, random);
        for (size_t i = 0; i < sizeof random && len < LIMIT_SIMPLE_TOKEN_LETTERS; i++) {
            if (random[i] < UNBIASED_LIMIT) {
                text[len++] = (uint8_t)letters[random[i] % LETTERS];
            }
        }
    }
    return drawn;
}

/* ---- lifecycle ---- */

auth_t *auth_new(const auth_cfg_t *cfg, metrics_t *metrics)
{
    auth_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.seed = NULL;
    self->cfg.key = jwt_key_ref(cfg->key);
    self->metrics = metrics;
    self->entropy = secret_new_zeroed(AUTH_SEED_BYTES + sizeof(uint64_t), &self->seed);
    memcpy(self->seed, cfg->seed, AUTH_SEED_BYTES);
    uint8_t random[JWT_DIGEST_BYTES];
    next_random(self, random);
    self->password_cache = password_cache_new(random);
    uint64_t secret = 0;
    next_random(self, random);
    memcpy(&secret, random, sizeof secret);
    self->attempts = attempts_new(secret);
    self->unverified = attempts_new(secret);
    return self;
}

static bool has_place(const auth_t *self, bool is_deferred)
{
    size_t used = is_deferred ? self->deferred_count : self->count - self->deferred_count;
    return used < LIMIT_LOGINS_WAITING;
}

/* Takes the contents of `msg`. */
static void enqueue(auth_t *self, msg_t *msg, bool is_deferred)
{
    assert(self->count < QUEUE_SIZE);
    msg_auth_ask_t *ask = &msg->u.auth_ask;
    if (ask->op == AUTH_OP_CHECK) {
        attempts_begin(self->attempts, bytes_slice(ask->user), bytes_slice(ask->address));
    }
    self->queue[(self->first + self->count++) % QUEUE_SIZE] =
        (auth_job_t){xmemdup(msg, sizeof *msg), is_deferred};
    self->deferred_count += is_deferred;
    ask->password = NULL;
    ask->user = NULL;
    ask->hash = NULL;
    ask->address = NULL;
}

static auth_job_t dequeue(auth_t *self)
{
    auth_job_t job = self->queue[self->first];
    self->first = (self->first + 1) % QUEUE_SIZE;
    self->count--;
    self->deferred_count -= job.is_deferred;
    const msg_auth_ask_t *ask = &job.request->u.auth_ask;
    if (ask->op == AUTH_OP_CHECK) {
        attempts_end(self->attempts, bytes_slice(ask->user), bytes_slice(ask->address));
    }
    return job;
}

static void destroy(void **self_p)
{
    auth_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    while (self->count) {
        auth_job_t job = dequeue(self);
        msg_free(&job.request);
    }
    password_cache_destroy(&self->password_cache);
    attempts_destroy(&self->attempts);
    attempts_destroy(&self->unverified);
    secret_free(&self->entropy);
    jwt_key_unref(&self->cfg.key);
    free(self);
}

/* ---- responses ---- */

static void answer(const msg_t *request, api_error_t error, bytes_t *text, outbox_t *out)
{
    msg_t *msg = msg_new(MSG_AUTH_ANSWER);
    msg->u.auth_answer =
        (msg_auth_answer_t){.req_id = request->u.auth_ask.req_id, .error = error, .text = text};
    outbox_put(out, request->from, &msg);
}

static bytes_t *make_token(const auth_t *self, const msg_auth_ask_t *ask)
{
    uint64_t expires_ms = wall_clock_ms(&self->cfg.clock) + self->cfg.ttl_us / 1000;
    jwt_claims_t claims = {
        .user = bytes_slice(ask->user), .revision = ask->revision, .expires_s = expires_ms / 1000};
    buf_t text = {0};
    bytes_t *token = jwt_sign(self->cfg.key, &claims, &text) ? NULL : buf_bytes(&text);
    buf_deinit(&text);
    return token;
}

/* Completes a login whose password was correct. */
static void accept_login(auth_t *self, const msg_t *request, outbox_t *out)
{
    const msg_auth_ask_t *ask = &request->u.auth_ask;
    metrics_add(self->metrics, METRIC_LOGINS, 1);
    bytes_t *token = self->cfg.key ? make_token(self, ask) : random_letters(self);
    answer(request, token ? API_NONE : API_TOKEN_UNSIGNED, token, out);
}

static void refuse_login(auth_t *self, const msg_t *request, outbox_t *out)
{
    metrics_add(self->metrics, METRIC_LOGINS_REFUSED, 1);
    answer(request, API_TOO_MANY_LOGINS, NULL, out);
}

/* ---- checks that need no bcrypt ---- */

static attempt_verdict_t check_limits(const auth_t *self, attempts_t *attempts,
                                      const msg_auth_ask_t *ask)
{
    return attempts_check(attempts, bytes_slice(ask->user), bytes_slice(ask->address),
                          self->now_us);
}

static bool is_cached(const auth_t *self, const msg_auth_ask_t *ask)
{
    return ask->hash && password_cache_has(self->password_cache, secret_slice(ask->password),
                                           bytes_slice(ask->hash));
}

/* ---- queued requests ---- */

static void hash_new_password(auth_t *self, const msg_t *request, outbox_t *out)
{
    uint8_t salt[JWT_DIGEST_BYTES];
    char hash[PASSWORD_HASH_SIZE];
    next_random(self, salt);
    int rc = password_hash(secret_slice(request->u.auth_ask.password), self->cfg.bcrypt_cost, salt,
                           hash);
    assert(rc == 0); /* the cost and the password were validated earlier */
    answer(request, API_NONE, bytes_new(hash, strlen(hash)), out);
}

/* Returns the hash to verify against. An unknown user gets a dummy hash, so that timing does not reveal which users
 * exist. */
static slice_t hash_of(auth_t *self, const msg_auth_ask_t *ask)
{
    if (ask->hash) {
        return bytes_slice(ask->hash);
    }
    if (!self->dummy_hash[0]) {
        uint8_t random[JWT_DIGEST_BYTES];
        next_random(self, random);
        int rc = password_hash(slice_str(""), self->cfg.bcrypt_cost, random, self->dummy_hash);
        assert(rc == 0);
    }
    return slice_str(self->dummy_hash);
}

/* The limit on login attempts also bounds the rate of these lines. */
static void log_failure(const msg_auth_ask_t *ask, outbox_t *out)
{
    outbox_log(out, LEVEL_WARN, "authentication failed: unknown user or wrong password",
               LOG_FIELDS(log_user(bytes_slice(ask->user)), log_remote(bytes_slice(ask->address))));
}

static void verify_password(auth_t *self, const msg_t *request, outbox_t *out)
{
    const msg_auth_ask_t *ask = &request->u.auth_ask;
    slice_t password = secret_slice(ask->password);
    if (password_matches(password, hash_of(self, ask)) && ask->hash) {
        password_cache_add(self->password_cache, password, bytes_slice(ask->hash));
        accept_login(self, request, out);
    } else {
        attempts_count_failure(self->attempts, bytes_slice(ask->user), bytes_slice(ask->address),
                               self->now_us);
        metrics_add(self->metrics, METRIC_LOGINS_FAILED, 1);
        log_failure(ask, out);
        answer(request, API_AUTH_FAILED, NULL, out);
    }
}

static void process_next(auth_t *self, outbox_t *out)
{
    auth_job_t job = dequeue(self);
    const msg_auth_ask_t *ask = &job.request->u.auth_ask;
    bool has_missed_cache = ask->op == AUTH_OP_CHECK && !job.is_deferred;
    if (ask->due_us <= self->now_us && !has_missed_cache) { /* rule 2 */
        answer(job.request, API_TIMEOUT, NULL, out);
    } else if (ask->op == AUTH_OP_HASH) {
        hash_new_password(self, job.request, out);
    } else if (check_limits(self, self->attempts, ask) == ATTEMPT_REFUSED) {
        refuse_login(self, job.request, out);
    } else if (is_cached(self, ask)) {
        accept_login(self, job.request, out);
    } else {
        verify_password(self, job.request, out);
    }
    msg_free(&job.request);
}

/* ---- messages ---- */

static void enqueue_or_refuse(auth_t *self, msg_t *msg, bool is_deferred, outbox_t *out)
{
    if (has_place(self, is_deferred)) {
        enqueue(self, msg, is_deferred);
    } else {
        answer(msg, API_TOO_MANY_REQUESTS, NULL, out);
    }
}

/* Rule 3: a cached password is accepted even if the queue is full. */
static void on_login_at_full_queue(auth_t *self, const msg_t *msg, outbox_t *out)
{
    const msg_auth_ask_t *ask = &msg->u.auth_ask;
    if (check_limits(self, self->unverified, ask) == ATTEMPT_ALLOWED) {
        if (is_cached(self, ask)) {
            accept_login(self, msg, out);
            return;
        }
        attempts_count_failure(self->unverified, bytes_slice(ask->user), bytes_slice(ask->address),
                               self->now_us);
    }
    answer(msg, API_TOO_MANY_REQUESTS, NULL, out);
}

static void on_request(auth_t *self, msg_t *msg, outbox_t *out)
{
    const msg_auth_ask_t *ask = &msg->u.auth_ask;
    if (ask->op == AUTH_OP_HASH) {
        enqueue_or_refuse(self, msg, false, out);
        return;
    }
    attempt_verdict_t verdict = check_limits(self, self->attempts, ask);
    if (verdict == ATTEMPT_REFUSED) {
        refuse_login(self, msg, out);
    } else if (verdict == ATTEMPT_MUST_WAIT) {
        enqueue_or_refuse(self, msg, true, out);
    } else if (!has_place(self, false)) {
        on_login_at_full_queue(self, msg, out);
    } else if (is_cached(self, ask)) {
        accept_login(self, msg, out);
    } else {
        enqueue(self, msg, false);
    }
}

static void step(void *state, const step_in_t *in, outbox_t *out)
{
    auth_t *self = state;
    self->now_us = in->now_us;
    if (!in->msg) {
        if (self->count) {
            process_next(self, out);
        }
        return;
    }
    switch (in->msg->kind) {
    case MSG_CREDIT: break;
    /* the gateways have already failed their open calls */
    case MSG_STOP: outbox_stopped(out); break;
    case MSG_AUTH_ASK: on_request(self, in->msg, out); break;
    default: assert(!"a message this actor has no edge for");
    }
}

static uint64_t deadline(const void *state)
{
    const auth_t *self = state;
    return self->count ? self->now_us : DEADLINE_NONE;
}

const core_ops_t auth_ops = {.step = step, .deadline = deadline, .destroy = destroy};
