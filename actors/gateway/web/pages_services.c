/* /v3/services (docs/reference/http.md): the health, instances and recent changes of the services that the client may
 * read. It answers from the member's directory, and waits only while that is being loaded. */
#include <stdlib.h>

#include "actors/gateway/discovery/directory_feed.h"
#include "actors/gateway/web/pages.h"
#include "actors/gateway/web/services_report.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"

enum {
    LOAD_TIMEOUT_US = 4000000, /* the console takes a member for lost after five seconds */
    RECHECK_US = 250000,       /* the feed must be polled, and the leader may be lost meanwhile */
};

typedef struct {
    exchange_t *exchange;
    const conn_env_t *env;
    caller_t *caller;
    directory_waiter_t waiter;
    uint64_t due_us;
} services_page_t;

static bool may_read(void *context, const char *folder, const char *mapped_prefix)
{
    services_page_t *self = context;
    return !page_check_folder(self->exchange, self->caller, folder, mapped_prefix);
}

static void find_times(void *context, const int64_t *revisions, size_t n, uint64_t *times_ms)
{
    const services_page_t *self = context;
    api_revision_times(self->env->api, revisions, n, times_ms);
}

static void wake(void *context)
{
    exchange_wake(context);
}

/* Errors have the same form as those of the JSON gateway. */
static void fail(exchange_t *x, int status, grpc_code_t code, const char *text)
{
    buf_t body = {0};
    json_writer_t json = {.out = &body};
    json_write_open(&json, NULL, '{');
    json_write_i64(&json, "code", code);
    json_write_text(&json, "message", text);
    json_write_close(&json, '}');
    if (status == 401) {
        exchange_add_header(x, "WWW-Authenticate", "Bearer");
    }
    exchange_respond(x, status, "application/json", buf_slice(&body));
    buf_deinit(&body);
}

/* The response is not compressed, because it mixes what different users have written (BREACH). */
static void answer(services_page_t *self, const services_query_t *query,
                   const directory_t *directory, uint64_t now_ms)
{
    const services_source_t source = {.directory = directory,
                                      .now_ms = now_ms,
                                      .context = self,
                                      .may_read = may_read,
                                      .find_times = find_times};
    buf_t body = {0};
    if (services_report(&source, query, &body)) {
        exchange_respond(self->exchange, 200, "application/json", buf_slice(&body));
    } else {
        fail(self->exchange, 404, GRPC_NOT_FOUND,
             "there is no such service, or you may not read its keys");
    }
    buf_deinit(&body);
}

/* The directory that DNS shares cannot be loaded without a leader. Then the page falls back to one that is loaded from
 * the member's own store, and that stops when it is idle again. */
static void answer_or_wait(services_page_t *self, const services_query_t *query)
{
    exchange_t *x = self->exchange;
    const conn_env_t *env = self->env;
    directory_feed_t *feed = env->services;
    const directory_t *directory = directory_feed_poll(feed, x->now_us);
    if (!directory && !api_status(env->api).is_current) {
        feed = env->local_services;
        directory = directory_feed_poll(feed, x->now_us);
    }
    directory_feed_cancel_wait(&self->waiter);
    if (directory) {
        answer(self, query, directory, directory_feed_time_ms(feed, x->now_us));
    } else if (api_status(env->api).withholds_data) {
        fail(x, 503, GRPC_UNAVAILABLE, api_error_text(API_WITHHELD));
    } else if (x->now_us >= self->due_us || x->is_draining) {
        fail(x, 503, GRPC_UNAVAILABLE, "the list of services has not been loaded yet");
    } else {
        directory_feed_wait(feed, &self->waiter);
        exchange_set_timer(x, x->now_us + RECHECK_US);
        calls_touch(env->calls); /* the next turn starts loading the directory */
    }
}

void page_services(exchange_t *x)
{
    const pages_t *pages = x->site->context;
    services_page_t *self = x->state;
    if (!self) {
        x->state = self = xcalloc(1, sizeof *self);
        *self = (services_page_t){.exchange = x,
                                  .env = pages->env,
                                  .caller = page_caller(x, exchange_token(x)),
                                  .waiter = {.wake = wake, .context = x},
                                  .due_us = x->now_us + LOAD_TIMEOUT_US};
        exchange_add_header(x, "Cache-Control", "no-store");
    }
    /* The login is checked in every step, because authentication may be enabled while the request waits. */
    api_t *api = self->env->api;
    api_error_t error =
        api_check_read(api, self->caller, slice_str(DIRECTORY_PREFIX), true, x->now_us);
    services_query_t query;
    const char *mistake = services_query_read(x->query, &query);
    if (mistake) {
        fail(x, 400, GRPC_INVALID_ARGUMENT, mistake);
    } else if (!api_knows_users(api)) {
        fail(x, 503, GRPC_UNAVAILABLE,
             "this member is still starting or joining the cluster and cannot check permissions "
             "yet");
    } else if (error && error != API_PERMISSION_DENIED) {
        fail(x, 401, GRPC_UNAUTHENTICATED, api_error_text(error));
    } else {
        answer_or_wait(self, &query);
    }
}

void page_services_cleanup(exchange_t *x)
{
    services_page_t *self = x->state;
    if (self) {
        directory_feed_cancel_wait(&self->waiter);
        caller_unref(&self->caller);
        free(self);
    }
}
