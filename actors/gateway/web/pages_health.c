/* Health checks: /health, /livez and /readyz. A read check is a one-key Range through the request core, like a
 * client's. The two reads of /readyz run concurrently. Alarms are checked against this member's applied state. */
#include <assert.h>
#include <stdlib.h>

#include "actors/gateway/api/local_calls.h"
#include "actors/gateway/api/local_requests.h"
#include "actors/gateway/web/pages.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "messages/remedies.h"

typedef enum {
    CHECK_DATA_CORRUPTION,
    CHECK_SERIALIZABLE_READ,
    CHECK_LINEARIZABLE_READ,
    CHECK_NON_LEARNER,
    CHECK_NOT_SLOW,
    CHECK_COUNT
} health_check_id_t;

typedef struct {
    exchange_t *exchange;
    bool wanted;
    bool is_quiet; /* not listed if it passes */
    local_call_t read;
    char *error; /* NULL = passed */
} health_check_t;

typedef enum { PROBE_HEALTH, PROBE_LIVEZ, PROBE_READYZ } probe_kind_t;

/* The state of one health request. A read's callback only records the result, because it must not call the request
 * core. */
typedef struct {
    const conn_env_t *env;
    probe_kind_t kind;
    bool verbose;
    bool accepts_copy;  /* ?exclude=migration */
    const char *reason; /* why /health fails regardless of the read, or NULL */
    health_check_t checks[CHECK_COUNT];
} health_request_t;

/* The metrics of one check in one probe. METRIC_COUNT means that the probe does not include the check. */
typedef struct {
    metric_t result, passed, failed;
} check_metrics_t;
#define CHECK_METRICS(id)                                                                          \
    {                                                                                              \
        METRIC_##id, METRIC_##id##_OK, METRIC_##id##_FAILED                                        \
    }
#define NOT_IN_PROBE                                                                               \
    {                                                                                              \
        METRIC_COUNT, METRIC_COUNT, METRIC_COUNT                                                   \
    }

static const struct {
    const char *name;
    check_metrics_t livez, readyz;
} table[CHECK_COUNT] = {
    [CHECK_DATA_CORRUPTION] = {"data_corruption", NOT_IN_PROBE, CHECK_METRICS(READYZ_CORRUPTION)},
    [CHECK_SERIALIZABLE_READ] = {"serializable_read", CHECK_METRICS(LIVEZ_SERIALIZABLE),
                                 CHECK_METRICS(READYZ_SERIALIZABLE)},
    [CHECK_LINEARIZABLE_READ] = {"linearizable_read", NOT_IN_PROBE,
                                 CHECK_METRICS(READYZ_LINEARIZABLE)},
    [CHECK_NON_LEARNER] = {"non_learner", NOT_IN_PROBE, CHECK_METRICS(READYZ_LEARNER)},
    [CHECK_NOT_SLOW] = {"not_slow", NOT_IN_PROBE, CHECK_METRICS(READYZ_SLOW)},
};

static bool is_in_probe(probe_kind_t kind, unsigned id)
{
    return kind == PROBE_READYZ || (kind == PROBE_LIVEZ && table[id].livez.passed != METRIC_COUNT);
}

static void count_check(const health_request_t *self, unsigned id, bool passed)
{
    const check_metrics_t *of = self->kind == PROBE_LIVEZ ? &table[id].livez : &table[id].readyz;
    metrics_add(self->env->metrics, passed ? of->passed : of->failed, 1);
    metrics_t *results = self->env->health_results ? self->env->health_results : self->env->metrics;
    metrics_set(results, of->result, passed ? METRIC_PASSED : METRIC_FAILED);
}

/* Returns the probe's check with this name, or CHECK_COUNT if there is none. */
static health_check_id_t find_check(probe_kind_t kind, slice_t name)
{
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        if (slice_equal(name, slice_str(table[i].name)) && is_in_probe(kind, i)) {
            return (health_check_id_t)i;
        }
    }
    return CHECK_COUNT;
}

static void on_read_end(void *context, grpc_code_t code, const char *text)
{
    health_check_t *check = context;
    if (code != GRPC_OK) {
        check->error = xstrdup(text);
    }
    exchange_wake(check->exchange);
}

static void begin_read(exchange_t *x, health_check_id_t id)
{
    health_request_t *self = x->state;
    health_check_t *check = &self->checks[id];
    if (id == CHECK_LINEARIZABLE_READ && api_awaits_secret(self->env->api)) {
        check->error = xstrdup(api_error_text(API_NOT_SECURED));
        return;
    }
    /* Load balancers keep clients at etcd until the switch. Orchestrators exclude this, because `quoralctl migrate`
     * must be able to reach the member. */
    if (id == CHECK_LINEARIZABLE_READ && !self->accepts_copy &&
        api_status(self->env->api).is_copying) {
        check->error = xstrdup(api_error_text(API_COPYING));
        return;
    }
    /* A member whose store waits for its disk is alive, because a restart would hang too. */
    if (id == CHECK_SERIALIZABLE_READ && self->kind != PROBE_READYZ &&
        api_is_stalled(self->env->api)) {
        return;
    }
    bytes_t *request =
        local_range_request(&(local_range_t){.key = slice("", 1),
                                             .limit = 1,
                                             .is_serializable = id == CHECK_SERIALIZABLE_READ,
                                             .keys_only = true});
    check->exchange = x;
    check->read = (local_call_t){
        .context = check, .finish = on_read_end, .is_own = true, .flags = CALL_HEALTH_CHECK};
    local_call_unary(&check->read, self->env->api, METHOD_RANGE, &request, x->now_us);
}

typedef struct {
    bool serializable, verbose, accepts_copy;
    bool excluded[CHECK_COUNT];
    alarm_types_t excluded_alarms;
} probe_query_t;

static alarm_types_t alarm_of_name(slice_t name)
{
    if (slice_equal(name, slice_str("NOSPACE"))) {
        return alarm_bit(ALARM_NOSPACE);
    }
    return slice_equal(name, slice_str("CORRUPT")) ? alarm_bit(ALARM_CORRUPT) : 0;
}

static void read_query(slice_t query, probe_query_t *out)
{
    bool seen_serializable = false;
    buf_t key_text = {0};
    buf_t value_text = {0};
    while (http_query_next(&query, &key_text, &value_text)) {
        slice_t key = buf_slice(&key_text);
        slice_t value = buf_slice(&value_text);
        if (slice_equal(key, slice_str("verbose"))) {
            out->verbose = true;
        } else if (slice_equal(key, slice_str("serializable")) && !seen_serializable) {
            seen_serializable = true; /* the first occurrence wins */
            out->serializable = slice_equal(value, slice_str("true"));
        } else if (slice_equal(key, slice_str("exclude"))) {
            health_check_id_t id = find_check(PROBE_READYZ, value);
            if (id != CHECK_COUNT) {
                out->excluded[id] = true;
            }
            out->accepts_copy |= slice_equal(value, slice_str("migration"));
            out->excluded_alarms |= alarm_of_name(value);
        }
    }
    buf_deinit(&key_text);
    buf_deinit(&value_text);
}

static const char *alarm_reason(alarm_types_t alarms)
{
    if (alarms & alarm_bit(ALARM_NOSPACE)) {
        return "ALARM NOSPACE";
    }
    return alarms & alarm_bit(ALARM_CORRUPT) ? "ALARM CORRUPT" : "ALARM UNKNOWN";
}

/* /health is the container's health check. A rolling upgrade stops the next voter once it passes, so a member that is
 * about to fill a missing voter's seat must not pass before its promotion. */
static const char *quorum_reason(const api_status_t *status)
{
    if (status->leader == 0) {
        return "RAFT NO LEADER";
    }
    return status->awaits_promotion ? "WAITING FOR PROMOTION" : NULL;
}

/* /health requires no active alarm, a leader (unless the read is serializable), and one successful read. */
static void start_health(exchange_t *x, const probe_query_t *params)
{
    health_request_t *self = x->state;
    health_check_id_t read =
        params->serializable ? CHECK_SERIALIZABLE_READ : CHECK_LINEARIZABLE_READ;
    api_status_t status = api_status(self->env->api);
    alarm_types_t alarms = status.alarms & ~params->excluded_alarms;
    self->checks[read].wanted = true;
    self->reason = alarms                 ? alarm_reason(alarms)
                   : params->serializable ? NULL
                                          : quorum_reason(&status);
    if (!self->reason) {
        begin_read(x, read);
    }
}

static bool is_too_slow(const exchange_t *x)
{
    const pages_t *pages = x->site->context;
    return pages->texts.is_too_slow && pages->texts.is_too_slow(pages->texts.context);
}

static void start_check(exchange_t *x, health_check_id_t id)
{
    health_request_t *self = x->state;
    api_status_t status = api_status(self->env->api);
    self->checks[id].wanted = true;
    if (id == CHECK_SERIALIZABLE_READ || id == CHECK_LINEARIZABLE_READ) {
        begin_read(x, id);
    } else if (id == CHECK_NON_LEARNER && status.is_learner) {
        self->checks[id].error = xstrdup("not supported for learner");
    } else if (id == CHECK_NON_LEARNER && status.awaits_promotion) {
        self->checks[id].error = xstrdup("this member is waiting to be promoted to a voter");
    } else if (id == CHECK_DATA_CORRUPTION && (status.alarms & alarm_bit(ALARM_CORRUPT))) {
        self->checks[id].error = xstrdup("alarm activated: CORRUPT");
    } else if (id == CHECK_NOT_SLOW && is_too_slow(x)) {
        self->checks[id].error = xstrdup("this member is persistently slower than the others");
    }
}

/* Starts the check `only`, or, if that is CHECK_COUNT, all of the probe's checks that the query does not exclude. */
static void begin(exchange_t *x, probe_kind_t kind, health_check_id_t only)
{
    const pages_t *pages = x->site->context;
    health_request_t *self = xcalloc(1, sizeof *self);
    probe_query_t params = {0};
    read_query(x->query, &params);
    self->env = pages->env;
    self->kind = kind;
    self->verbose = params.verbose;
    self->accepts_copy = params.accepts_copy;
    x->state = self;
    if (kind == PROBE_HEALTH) {
        start_health(x, &params);
    }
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        bool chosen = only == CHECK_COUNT ? !params.excluded[i] : only == i;
        if (is_in_probe(kind, i) && chosen) {
            start_check(x, (health_check_id_t)i);
        }
    }
    /* etcd has no such check, and a healthy member's list of checks is the same as etcd's. */
    self->checks[CHECK_NOT_SLOW].is_quiet = only != CHECK_NOT_SLOW;
}

void page_health_cleanup(exchange_t *x)
{
    health_request_t *self = x->state;
    for (unsigned i = 0; self && i < CHECK_COUNT; i++) {
        local_call_cancel(&self->checks[i].read, self->env->api);
        free(self->checks[i].error);
    }
    free(self);
}

/* ---- responses ---- */

static void answer_health(exchange_t *x)
{
    const health_request_t *self = x->state;
    const char *error = NULL;
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        error = self->checks[i].error ? self->checks[i].error : error;
    }
    if (!error && !self->reason) {
        metrics_add(self->env->metrics, METRIC_HEALTH_SUCCESS, 1);
        exchange_respond(x, 200, "text/plain; charset=utf-8",
                         slice_str("{\"health\":\"true\",\"reason\":\"\"}"));
        return;
    }
    metrics_add(self->env->metrics, METRIC_HEALTH_FAILURES, 1);
    char *reason = self->reason ? xstrdup(self->reason) : xasprintf("RANGE ERROR:%s", error);
    buf_t body = {0};
    json_writer_t json = {.out = &body};
    json_write_open(&json, NULL, '{');
    json_write_text(&json, "health", "false");
    json_write_text(&json, "reason", reason);
    json_write_close(&json, '}');
    buf_byte(&body, '\0');
    exchange_respond_text(x, 503, (const char *)body.data);
    buf_deinit(&body);
    free(reason);
}

/* Lists one line per check if a check failed or the request is verbose, and responds with just "ok" otherwise. */
static void answer_checks(exchange_t *x)
{
    const health_request_t *self = x->state;
    buf_t lines = {0};
    bool failed = false;
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        const health_check_t *check = &self->checks[i];
        if (!check->wanted) {
            continue;
        }
        char *line = check->error ? xasprintf("[-]%s failed: %s\n", table[i].name, check->error)
                                  : xasprintf("[+]%s ok\n", table[i].name);
        buf_text(&lines, check->error || !check->is_quiet ? line : "");
        free(line);
        failed = failed || check->error;
        count_check(self, i, !check->error);
    }
    if (!failed && !self->verbose) {
        buf_clear(&lines);
    }
    buf_text(&lines, failed ? "" : "ok");
    buf_byte(&lines, '\0');
    exchange_respond_text(x, failed ? 503 : 200, (const char *)lines.data);
    buf_deinit(&lines);
}

/* A joining member holds the reads of clients, so it is not ready even if its own reads succeed. It is alive, though:
 * /livez and /health?serializable=true pass, or it would be restarted before it has caught up. */
static void fail_reads_while_joining(health_request_t *self)
{
    if (self->kind == PROBE_LIVEZ || !api_status(self->env->api).is_joining) {
        return;
    }
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        health_check_t *check = &self->checks[i];
        bool is_affected = i == CHECK_LINEARIZABLE_READ ||
                           (i == CHECK_SERIALIZABLE_READ && self->kind == PROBE_READYZ);
        if (is_affected && check->wanted && !check->error) {
            local_call_cancel(&check->read, self->env->api);
            check->error =
                xstrdup(api_status(self->env->api).is_restoring ? RESTORING_PROBLEM
                                                                : api_error_text(API_JOINING));
        }
    }
}

/* The read of a member that is behind would take seconds to time out, and would not give the reason. */
static void fail_read_while_behind(health_request_t *self)
{
    health_check_t *check = &self->checks[CHECK_LINEARIZABLE_READ];
    behind_cause_t cause = api_status(self->env->api).behind;
    if (cause && check->read.id) {
        local_call_cancel(&check->read, self->env->api);
        check->error = xasprintf("this member is behind: %s", behind_reason(cause));
    }
}

/* A member in conflict is alive, because a restart would not help. No query makes it ready. */
static void answer_conflict(exchange_t *x, conflict_t conflict)
{
    health_request_t *self = x->state;
    if (self->kind == PROBE_HEALTH) {
        self->reason = conflict_explain(conflict);
        answer_health(x);
    } else if (self->kind == PROBE_LIVEZ) {
        exchange_respond_text(x, 200, "ok");
    } else {
        char *line = xasprintf("[-]no_conflict failed: %s: %s", conflict_name(conflict),
                               conflict_explain(conflict));
        count_check(self, CHECK_SERIALIZABLE_READ, false);
        count_check(self, CHECK_LINEARIZABLE_READ, false);
        exchange_respond_text(x, 503, line);
        free(line);
    }
}

/* Responds once all checks have finished. */
static void respond_if_done(exchange_t *x)
{
    health_request_t *self = x->state;
    conflict_t conflict = api_status(self->env->api).conflict;
    if (conflict) {
        answer_conflict(x, conflict);
        return;
    }
    fail_reads_while_joining(self);
    fail_read_while_behind(self);
    for (unsigned i = 0; i < CHECK_COUNT; i++) {
        if (self->checks[i].read.id) {
            return;
        }
    }
    if (self->kind == PROBE_HEALTH) {
        answer_health(x);
    } else {
        answer_checks(x);
    }
}

void page_health(exchange_t *x)
{
    if (!x->state) {
        begin(x, PROBE_HEALTH, CHECK_COUNT);
    }
    respond_if_done(x);
}

/* The path may name one check. */
static void answer_probe(exchange_t *x, probe_kind_t kind)
{
    slice_t name = exchange_subpath(x);
    health_check_id_t only = name.len ? find_check(kind, name) : CHECK_COUNT;
    bool has_name = x->route->path[strlen(x->route->path) - 1] == '/';
    if (has_name && only == CHECK_COUNT) {
        exchange_not_found(x);
        return;
    }
    if (!x->state) {
        begin(x, kind, only);
    }
    respond_if_done(x);
}

void page_livez(exchange_t *x)
{
    answer_probe(x, PROBE_LIVEZ);
}

void page_readyz(exchange_t *x)
{
    answer_probe(x, PROBE_READYZ);
}
