#include "actors/gateway/web/events_query.h"

#include "net/http/http_target.h"
#include "messages/zmq/native_event.h"

typedef struct {
    events_query_t *out;
    bool has_keys, has_revision;
} events_query_parser_t;

static bool read_number(slice_t text, uint64_t max, uint64_t *value)
{
    *value = 0;
    for (size_t i = 0; i < text.len; i++) {
        unsigned digit = (unsigned)text.data[i] - '0';
        if (digit > 9 || *value > (max - digit) / 10) {
            return false;
        }
        *value = *value * 10 + digit;
    }
    return text.len > 0;
}

static const char *read_keys(events_query_parser_t *self, slice_t name, bool is_exact)
{
    native_subscription_t read;
    if (self->has_keys) {
        return "only one prefix or key is allowed: open a separate stream for each";
    }
    if (is_exact && name.len == 0) {
        return "key is empty";
    }
    self->has_keys = true;
    native_subscription(&self->out->subscription, NATIVE_EVENTS, name, is_exact);
    return native_subscription_read(buf_slice(&self->out->subscription), &read, NULL)
               ? "the prefix or key is too long"
               : NULL;
}

static const char *read_revision(events_query_parser_t *self, slice_t value)
{
    uint64_t revision = 0;
    bool is_now = slice_equal(value, slice_str("now"));
    if (!is_now && (!read_number(value, INT64_MAX, &revision) || revision == 0)) {
        return "rev must be a start revision (1 or higher) or now";
    }
    self->has_revision = true;
    self->out->next = (int64_t)revision;
    return NULL;
}

static const char *read_pair(events_query_parser_t *self, slice_t name, slice_t value)
{
    if (slice_equal(name, slice_str("prefix"))) {
        return read_keys(self, value, false);
    }
    if (slice_equal(name, slice_str("key"))) {
        return read_keys(self, value, true);
    }
    if (slice_equal(name, slice_str("rev"))) {
        return read_revision(self, value);
    }
    if (slice_equal(name, slice_str("prev"))) {
        self->out->with_previous = slice_equal(value, slice_str("true"));
        bool is_valid = self->out->with_previous || slice_equal(value, slice_str("false"));
        return is_valid ? NULL : "prev must be true or false";
    }
    if (slice_equal(name, slice_str("cluster"))) {
        bool is_valid = read_number(value, UINT64_MAX, &self->out->cluster_id);
        return is_valid ? NULL : "cluster must be the cluster_id of an earlier event";
    }
    return "unknown parameter; valid parameters are prefix, key, rev, prev and cluster";
}

static const char *read_last_id(events_query_parser_t *self, slice_t last_id)
{
    uint64_t revision = 0;
    if (!read_number(last_id, INT64_MAX - 1, &revision)) {
        return "Last-Event-ID is not a valid event ID";
    }
    self->has_revision = revision > 0;
    self->out->next = (int64_t)revision + 1;
    return NULL;
}

const char *events_query_read(events_query_t *self, slice_t query, slice_t last_id)
{
    events_query_parser_t parser = {.out = self};
    buf_t name = {0};
    buf_t value = {0};
    const char *error = NULL;
    while (!error && http_query_next(&query, &name, &value)) {
        error = read_pair(&parser, buf_slice(&name), buf_slice(&value));
    }
    buf_deinit(&name);
    buf_deinit(&value);
    if (!error && last_id.len) {
        error = read_last_id(&parser, last_id);
    }
    if (!error && !parser.has_keys) {
        error = "prefix or key is required, for example /v3/events?prefix=/services/";
    }
    self->wants_snapshot = !parser.has_revision;
    return error;
}

void events_query_deinit(events_query_t *self)
{
    buf_deinit(&self->subscription);
}
