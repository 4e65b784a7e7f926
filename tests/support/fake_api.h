/* fake_api: the request core's interface (actors/gateway/api/api.h) played by a recorder. Unary calls are
 * echoed unless told otherwise; streams are the test's to answer through the sink.
 * Contains definitions: include it in one file of a program, which then does not link the real one. */
#pragma once

#include "actors/gateway/api/load_estimates.h"
#include "actors/gateway/api/local_calls.h"
#include "base/xalloc.h"

#include <stdlib.h>

enum { FAKE_CALLS_MAX = 4096 };

typedef struct {
    uint64_t id;
    api_call_t info; /* without client_version, which was borrowed */
    char client_version[16];
    unsigned messages;
    bytes_t *last; /* message */
    bool half_closed, cancelled, finished;
    size_t sent_bytes;
} fake_call_t;

struct api {
    api_sink_t sink;
    api_status_t status;
    bool hold; /* unary calls are not echoed */
    bool has_users;
    bool is_stalled;
    uint64_t busy_connection;          /* api_may_receive returns false for it */
    size_t backlogged;                 /* connections */
    bool is_starting;                  /* and does not know that */
    fake_call_t calls[FAKE_CALLS_MAX]; /* in the order of their begin */
    size_t count;
};

static fake_call_t *fake_find(api_t *self, uint64_t call)
{
    for (size_t i = self->count; i > 0; i--) {
        if (self->calls[i - 1].id == call) {
            return &self->calls[i - 1];
        }
    }
    abort();
}

static inline void fake_clear(api_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->calls[i].last);
    }
    self->count = 0;
}

static inline size_t fake_open_calls(const api_t *self)
{
    size_t open = 0;
    for (size_t i = 0; i < self->count; i++) {
        open += !self->calls[i].cancelled;
    }
    return open;
}

/* Calls that have neither been answered to the end nor cancelled. */
static inline size_t fake_forgotten_calls(const api_t *self)
{
    size_t forgotten = 0;
    for (size_t i = 0; i < self->count; i++) {
        forgotten += !self->calls[i].cancelled && !self->calls[i].finished;
    }
    return forgotten;
}

static inline void fake_answer(api_t *self, uint64_t call, bytes_t *message)
{
    const local_call_t *local = fake_find(self, call)->info.local;
    if (local) {
        local_call_message(local, self, &message);
    } else {
        self->sink.message(self->sink.context, call, &message);
    }
}

static inline void fake_message(api_t *self, uint64_t call, const void *data, size_t len)
{
    fake_answer(self, call, bytes_new(data, len));
}

static inline void fake_finish(api_t *self, uint64_t call, grpc_code_t code, const char *text)
{
    fake_call_t *fake = fake_find(self, call);
    local_call_t *local = fake->info.local;
    fake->finished = true;
    if (local) {
        local_call_finish(local, code, text);
    } else {
        self->sink.finish(self->sink.context, call, code, text);
    }
}

uint64_t api_local_id(api_t *self)
{
    return self->count + 1;
}

void api_call_begin(api_t *self, uint64_t call, const api_call_t *info, uint64_t now_us)
{
    (void)now_us;
    if (self->count == FAKE_CALLS_MAX) {
        abort();
    }
    fake_call_t *fake = &self->calls[self->count++];
    *fake = (fake_call_t){.id = call, .info = *info};
    fake->info.client_version = slice(NULL, 0);
    slice_t version = info->client_version.data ? info->client_version : slice_str("none");
    memcpy(fake->client_version, version.data,
           version.len < sizeof fake->client_version ? version.len : 0);
}

void api_call_message(api_t *self, uint64_t call, bytes_t **message_p, uint64_t now_us)
{
    (void)now_us;
    fake_call_t *fake = fake_find(self, call);
    fake->messages++;
    bytes_unref(&fake->last);
    fake->last = bytes_take(message_p);
}

void api_call_half_close(api_t *self, uint64_t call, uint64_t now_us)
{
    (void)now_us;
    fake_call_t *fake = fake_find(self, call);
    fake->half_closed = true;
    if (method_info(fake->info.method)->type == RPC_UNARY && !self->hold) {
        fake_answer(self, call, bytes_ref(fake->last));
        fake_finish(self, call, GRPC_OK, "");
    }
}

void api_call_cancel(api_t *self, uint64_t call)
{
    fake_find(self, call)->cancelled = true;
}

void api_call_recall(api_t *self, uint64_t call)
{
    fake_finish(self, call, api_error_code(API_NOT_SENT), api_error_text(API_NOT_SENT));
}

api_status_t api_status(const api_t *self)
{
    return self->status;
}

bool api_is_stalled(api_t *self)
{
    return self->is_stalled;
}

void api_release_store(api_t *self)
{
    (void)self;
}

bool api_has_secret(const api_t *self)
{
    (void)self;
    return false;
}

bool api_awaits_secret(const api_t *self)
{
    return api_has_secret(self);
}

api_error_t api_check_key(const api_t *self, const bytes_t *common_name)
{
    (void)self;
    (void)common_name;
    return API_NONE;
}

uint64_t api_key_reviews(const api_t *self)
{
    (void)self;
    return 0;
}

void api_count_connection(api_t *self, uint64_t key_id, int change, uint64_t now_us)
{
    (void)self, (void)key_id, (void)change, (void)now_us;
}

void api_log_refusal(api_t *self, const refusal_t *refusal, uint64_t now_us)
{
    (void)self, (void)refusal, (void)now_us;
}

api_error_t api_check_client(api_t *self, slice_t token, const bytes_t *common_name,
                             uint64_t now_us)
{
    (void)token;
    (void)now_us;
    return api_check_key(self, common_name);
}

size_t api_connection_bytes(const api_t *self, uint64_t connection)
{
    (void)self;
    (void)connection;
    return 0;
}

bool api_enforces_users(const api_t *self)
{
    return self->has_users;
}

bool api_knows_users(const api_t *self)
{
    return !self->is_starting;
}

/* The token "root" is that of root. */
api_error_t api_find_user(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us,
                          buf_t *name)
{
    (void)self;
    (void)common_name;
    (void)now_us;
    bool is_known = slice_equal(token, slice_str("root")) || slice_equal(token, slice_str("alice"));
    buf_append(name, token.data, is_known ? token.len : 0); /* each token is a name */
    return token.data && !is_known ? API_INVALID_AUTH_TOKEN : API_NONE;
}

api_error_t api_check_root(api_t *self, slice_t token, const bytes_t *common_name, uint64_t now_us)
{
    (void)common_name;
    (void)now_us;
    return !self->has_users || slice_equal(token, slice_str("root")) ? API_NONE
           : token.len                                               ? API_INVALID_AUTH_TOKEN
                                                                     : API_USER_EMPTY;
}

/* Root may read everything, and alice only what is under /services/a. */
api_error_t api_check_read(api_t *self, caller_t *caller, slice_t key, bool is_prefix,
                           uint64_t now_us)
{
    (void)is_prefix;
    slice_t token = bytes_slice(caller ? caller->token : NULL);
    if (self->has_users && slice_equal(token, slice_str("alice"))) {
        return slice_starts_with(key, slice_str("/services/a")) ? API_NONE : API_PERMISSION_DENIED;
    }
    return api_check_root(self, token, NULL, now_us);
}

void api_revision_times(api_t *self, const int64_t *revisions, size_t n, uint64_t *times_ms)
{
    (void)self;
    (void)revisions;
    memset(times_ms, 0, n * sizeof *times_ms);
}

uint64_t api_history_id(const api_t *self)
{
    (void)self;
    return 0;
}

void api_keep_token(api_t *self, slice_t token, uint64_t now_us)
{
    (void)self;
    (void)token;
    (void)now_us;
}

void api_set_has_clients(api_t *self, bool has_clients)
{
    (void)self;
    (void)has_clients;
}

bool api_has_missed_announcement(const api_t *self)
{
    (void)self;
    return false;
}

void api_space_metrics(api_t *self, buf_t *out)
{
    if (self->status.alarms) {
        buf_text(out, "alarms 1\n");
    }
}

void api_call_sent(api_t *self, uint64_t call, size_t bytes)
{
    fake_find(self, call)->sent_bytes += bytes;
}

void api_load_on_connection(api_t *self, uint64_t connection, bool is_encrypted)
{
    (void)self;
    (void)connection;
    (void)is_encrypted;
}

void api_set_backlogged(api_t *self, uint64_t connection, bool is_backlogged)
{
    (void)connection;
    self->backlogged += is_backlogged ? 1 : (size_t)-1;
}

void api_set_protocol_memory(api_t *self, size_t request_bytes, size_t response_bytes)
{
    (void)self;
    (void)request_bytes;
    (void)response_bytes;
}

bool api_is_user_light(const api_t *self, slice_t user, size_t bytes)
{
    (void)self;
    (void)user;
    (void)bytes;
    return true;
}

bool api_may_receive(api_t *self, uint64_t connection, size_t bytes)
{
    (void)bytes;
    return connection != self->busy_connection;
}
