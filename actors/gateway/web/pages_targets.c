/* The pages from which Prometheus learns about services: /v3/targets for its http_sd (docs/guides/discovery.md), and
 * /v3/services/metrics. The latter is separate from /metrics, which needs no login and must not load the directory.
 * While authentication is enabled, the client needs read permission for the services' keys. Prometheus can send a
 * token, or a user name and password.
 *
 *     ANONYMOUS -> LOGIN (checks the password) -> AUTHORIZE (reads the keys) -> the list, once the directory is
 *     loaded */
#include <stdlib.h>

#include "actors/gateway/api/local_calls.h"
#include "actors/gateway/api/local_requests.h"
#include "actors/gateway/discovery/directory_feed.h"
#include "actors/gateway/discovery/targets.h"
#include "actors/gateway/web/pages.h"
#include "actors/gateway/web/services_report.h"
#include "base/encoding/base64.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "net/http/http_target.h"

enum { LOAD_TIMEOUT_US = 5000000 /* for the directory to load */ };
enum { POLL_US = 250000 /* see directory_feed_poll */ };

typedef enum { ANONYMOUS, LOGIN, AUTHORIZE } targets_phase_t;

typedef struct {
    exchange_t *exchange;
    const conn_env_t *env;
    char *service; /* NULL = all */
    bool wants_metrics;
    targets_phase_t phase;
    caller_t *caller;
    bytes_t *token; /* obtained with the password */
    local_call_t call;
    grpc_code_t code; /* the result of the last call */
    char *error;
    directory_waiter_t waiter;
    uint64_t due_us;
    targets_t targets;
    bool is_logged_out; /* its token became invalid, so the list would be incomplete */
} targets_page_t;

/* ---- calls; the callbacks must not call the request core ---- */

static void on_message(void *context, slice_t response)
{
    targets_page_t *self = context;
    wire_field_t field;
    while (self->phase == LOGIN && wire_next(&response, &field) == 0) {
        if (field.number == PB_AUTHENTICATE_RESPONSE_TOKEN) {
            self->token = bytes_new(field.data.data, field.data.len);
            ((conn_t *)self->exchange->connection)->is_logged_in = true;
        }
    }
}

static void on_finish(void *context, grpc_code_t code, const char *text)
{
    targets_page_t *self = context;
    self->code = code;
    self->error = code == GRPC_OK ? NULL : xstrdup(text);
    exchange_wake(self->exchange);
}

/* Starts a local call as the client. Takes the request. */
static void call(targets_page_t *self, targets_phase_t phase, method_t method, bytes_t *request)
{
    self->phase = phase;
    self->call = (local_call_t){.context = self,
                                .message = on_message,
                                .finish = on_finish,
                                .caller = self->caller,
                                .connection = ((const conn_t *)self->exchange->connection)->id};
    local_call_unary(&self->call, self->env->api, method, &request, self->exchange->now_us);
}

/* Starts a login with HTTP Basic credentials. Returns false if the request has none. */
static bool log_in(targets_page_t *self)
{
    slice_t encoded = exchange_basic(self->exchange);
    buf_t text = {0};
    bool is_basic = encoded.data && base64_decode(encoded, &text) == 0;
    const uint8_t *colon = is_basic && text.len ? memchr(text.data, ':', text.len) : NULL;
    if (colon) {
        buf_t request = {0};
        size_t len = (size_t)(colon - text.data);
        buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_NAME, slice(text.data, len));
        buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_PASSWORD,
                        slice_skip(buf_slice(&text), len + 1));
        call(self, LOGIN, METHOD_AUTHENTICATE, buf_bytes(&request));
        buf_deinit(&request);
    }
    buf_deinit(&text);
    return colon != NULL;
}

/* Checks read permission with a Range over all keys that the list is built from. */
static void authorize(targets_page_t *self)
{
    buf_t key = {0};
    buf_t end = {0};
    buf_text(&key, DIRECTORY_PREFIX);
    if (self->service) {
        buf_printf(&key, "%s/", self->service);
    }
    buf_append(&end, key.data, key.len - 1);
    buf_byte(&end, '/' + 1);
    call(self, AUTHORIZE, METHOD_RANGE,
         local_range_request(&(local_range_t){.key = buf_slice(&key),
                                              .range_end = buf_slice(&end),
                                              .limit = 1,
                                              .is_serializable = true,
                                              .keys_only = true}));
    buf_deinit(&key);
    buf_deinit(&end);
}

/* The request itself is authorized for /services/. Instances in other layouts are listed only to a client that may read
 * their keys and the entry of the setting that maps them. */
static bool may_read_prefix(void *context, const char *prefix, const char *mapped_prefix)
{
    targets_page_t *self = context;
    if (!mapped_prefix) {
        return true;
    }
    api_error_t error = page_check_folder(self->exchange, self->caller, prefix, mapped_prefix);
    self->is_logged_out |= error && error != API_PERMISSION_DENIED;
    return !error;
}

static bool may_read(void *context, const directory_folder_t *folder)
{
    return may_read_prefix(context, folder->prefix, folder->mapped_prefix);
}

/* ---- the page ---- */

static void wake(void *context)
{
    exchange_wake(context);
}

static bool asks_for_suspects(slice_t query)
{
    buf_t key = {0};
    buf_t value = {0};
    bool asks = false;
    while (http_query_next(&query, &key, &value)) {
        asks |= slice_equal(buf_slice(&key), slice_str("suspects")) &&
                slice_equal(buf_slice(&value), slice_str("only"));
    }
    buf_deinit(&key);
    buf_deinit(&value);
    return asks;
}

static void begin(exchange_t *x)
{
    const pages_t *pages = x->site->context;
    targets_page_t *self = xcalloc(1, sizeof *self);
    bool wants_metrics = slice_equal(buf_slice(&x->path), slice_str("/v3/services/metrics"));
    slice_t name = wants_metrics ? slice_str("") : exchange_subpath(x);
    *self = (targets_page_t){.exchange = x,
                             .env = pages->env,
                             .wants_metrics = wants_metrics,
                             .service = name.len ? xstrndup(name.data, name.len) : NULL,
                             .caller = page_caller(x, exchange_token(x)),
                             .waiter = {.wake = wake, .context = x},
                             .due_us = x->now_us + LOAD_TIMEOUT_US};
    self->targets.only = self->service;
    self->targets.may_read = may_read;
    self->targets.context = self;
    self->targets.suspects_only = asks_for_suspects(x->query);
    x->state = self;
}

void page_targets_cleanup(exchange_t *x)
{
    targets_page_t *self = x->state;
    if (self) {
        directory_feed_cancel_wait(&self->waiter);
        local_call_cancel(&self->call, self->env->api);
        caller_unref(&self->caller);
        bytes_unref(&self->token);
        targets_deinit(&self->targets);
        free(self->error);
        free(self->service);
        free(self);
    }
}

/* etcd reports a missing login as INVALID_ARGUMENT, so that code maps to 401 too. */
static void refuse(exchange_t *x)
{
    const targets_page_t *self = x->state;
    int status = self->code == GRPC_PERMISSION_DENIED    ? 403
                 : self->code == GRPC_UNAUTHENTICATED    ? 401
                 : self->code == GRPC_INVALID_ARGUMENT   ? 401
                 : self->code == GRPC_RESOURCE_EXHAUSTED ? 429
                                                         : 503;
    if (status == 401) {
        exchange_add_header(x, "WWW-Authenticate", "Bearer");
    }
    exchange_respond_text(x, status, self->error);
}

/* Writes the list only as fast as the client reads it, because 10,000 instances take megabytes. */
static void continue_response(exchange_t *x)
{
    targets_page_t *self = x->state;
    const directory_t *directory = directory_feed_get(self->env->services, x->now_us);
    size_t capacity = exchange_capacity(x);
    bool is_last = directory && targets_write(&self->targets, directory, capacity, exchange_out(x));
    if (!directory || self->is_logged_out) {
        exchange_abort(x); /* Prometheus keeps its old targets */
    } else if (is_last) {
        exchange_end(x);
    }
}

static void answer_metrics(exchange_t *x, const directory_t *directory)
{
    targets_page_t *self = x->state;
    const services_source_t source = {.directory = directory,
                                      .now_ms =
                                          directory_feed_time_ms(self->env->services, x->now_us),
                                      .context = self,
                                      .may_read = may_read_prefix};
    buf_t body = {0};
    services_report_metrics(&source, &body);
    exchange_add_header(x, "Cache-Control", "no-store");
    if (self->is_logged_out) {
        exchange_respond_text(x, 503, "the login expired during the request");
    } else {
        exchange_respond(x, 200, "text/plain; version=0.0.4; charset=utf-8", buf_slice(&body));
    }
    buf_deinit(&body);
}

static void answer(exchange_t *x)
{
    targets_page_t *self = x->state;
    directory_feed_t *feed = self->env->services;
    const directory_t *directory = self->wants_metrics ? directory_feed_poll(feed, x->now_us)
                                                       : directory_feed_get(feed, x->now_us);
    directory_feed_cancel_wait(&self->waiter);
    if (directory && self->wants_metrics) {
        answer_metrics(x, directory);
    } else if (directory) {
        exchange_add_header(x, "Cache-Control", "no-store");
        exchange_allow_gzip(x);
        exchange_begin(x, 200, "application/json");
        continue_response(x);
    } else if (api_status(self->env->api).withholds_data) {
        exchange_respond_text(x, 503, api_error_text(API_WITHHELD));
    } else if (x->now_us >= self->due_us || x->is_draining) {
        exchange_respond_text(x, 503, "the list of services has not been loaded yet");
    } else {
        directory_feed_wait(feed, &self->waiter);
        exchange_set_timer(x, self->wants_metrics ? x->now_us + POLL_US : self->due_us);
        calls_touch(self->env->calls); /* the next turn starts loading the directory */
    }
}

void page_targets(exchange_t *x)
{
    if (!x->state) {
        begin(x);
    }
    targets_page_t *self = x->state;
    if (self->call.id) {
        return;
    }
    if (x->status) {
        continue_response(x);
    } else if (self->error) {
        refuse(x);
    } else if (self->phase == LOGIN) {
        caller_unref(&self->caller);
        self->caller = page_caller(x, bytes_slice(self->token));
        authorize(self);
    } else if (self->phase == ANONYMOUS && api_enforces_users(self->env->api)) {
        /* This also applies if authentication was enabled while the request waited for the directory. */
        if (!log_in(self)) {
            authorize(self);
        }
    } else {
        answer(x);
    }
}
