/* Implements quoral/scan.h on the calling thread. Keep it equal to the Python package's _scan.py. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "messages/field_numbers.h"

/* A request can limit only the number of keys, so each page's number follows from the sizes in the previous one. */
enum { PAGE_KEYS_FIRST = 4, PAGE_KEYS_MAX = 256, PAGE_BYTES = 1 << 20 };

struct quoral_scan {
    quoral_client_t *client;
    quoral_get_options_t options; /* of the next page */
    buf_t prefix;
    buf_t start;
    bool has_more;
    quoral_result_t *page;
    size_t taken;
    uint64_t history_changes; /* the session's, when `page` arrived */
};

static void start_after(quoral_scan_t *self, quoral_bytes_t key)
{
    buf_clear(&self->start);
    buf_append(&self->start, key.data, key.len);
    buf_byte(&self->start, 0);
}

quoral_scan_t *quoral_scan_new(quoral_client_t *client, quoral_bytes_t prefix,
                               const quoral_scan_options_t *options)
{
    quoral_scan_options_t given;
    if (!client_check(client) ||
        !client_read_options(options, &given, sizeof given, "quoral_scan_options_t")) {
        return NULL;
    }
    if (is_missing(prefix) || is_missing(given.after)) {
        return client_refuse("an argument is NULL but has a nonzero length");
    }
    if (given.revision < 0) {
        return client_refuse("revision is negative");
    }
    if (given.after.len && !slice_starts_with(slice_of(given.after), slice_of(prefix))) {
        return client_refuse("after must be a complete key that begins with the prefix");
    }
    quoral_scan_t *self = xcalloc(1, sizeof *self);
    self->client = client;
    self->options = (quoral_get_options_t){.prefix = true,
                                           .limit = PAGE_KEYS_FIRST,
                                           .revision = given.revision,
                                           .keys_only = given.keys_only,
                                           .timeout_ms = given.timeout_ms};
    buf_append(&self->prefix, prefix.data, prefix.len);
    if (slice_compare(slice_of(given.after), slice_of(prefix)) < 0) {
        buf_append(&self->start, prefix.data, prefix.len);
    } else {
        start_after(self, given.after);
    }
    self->has_more = true;
    client->scans_n++;
    client_clear_error();
    return self;
}

void quoral_scan_destroy(quoral_scan_t **self_p)
{
    if (!self_p || !*self_p) {
        return;
    }
    quoral_scan_t *self = *self_p;
    *self_p = NULL;
    if (!client_is_inherited(self->client)) {
        self->client->scans_n--;
        quoral_result_destroy(&self->page);
        buf_deinit(&self->prefix);
        buf_deinit(&self->start);
        free(self);
    }
}

static void take_page(quoral_scan_t *self, quoral_result_t *page)
{
    size_t n = quoral_result_size(page);
    quoral_result_destroy(&self->page);
    self->page = page;
    self->taken = 0;
    self->has_more = n > 0 && (int64_t)n < quoral_result_count(page);
    if (!self->options.revision) {
        self->options.revision = quoral_result_revision(page);
    }
    if (n > 0) {
        start_after(self, quoral_result_kv(page, n - 1)->key);
        size_t most = 4 * n < PAGE_KEYS_MAX ? 4 * n : PAGE_KEYS_MAX;
        size_t fit = n * PAGE_BYTES / quoral_result_body(page).len;
        self->options.limit = (int64_t)(fit > most ? most : fit ? fit : 1);
    }
}

static quoral_code_t read_page(quoral_scan_t *self)
{
    quoral_client_t *client = self->client;
    if (client_is_own_thread(client)) {
        client_refuse("a blocking call cannot be made from a callback");
        return QUORAL_FAILED_PRECONDITION;
    }
    client_call_spec_t spec = {.kind = CLIENT_ANSWER_RANGE,
                               .method = "etcdserverpb.KV/Range",
                               .is_read = true,
                               .timeout_ms = self->options.timeout_ms};
    client_request_get(&spec.body, (quoral_bytes_t){self->prefix.data, self->prefix.len},
                       &self->options);
    /* In protobuf, the last value of a field counts. */
    buf_field_bytes(&spec.body, PB_RANGE_REQUEST_KEY, buf_slice(&self->start));
    quoral_result_t *page = client_pending_wait(client, &spec);
    pthread_mutex_lock(&client->lock);
    uint64_t history_changes = client_session_history_changes(client->session);
    pthread_mutex_unlock(&client->lock);
    quoral_code_t code = quoral_result_code(page);
    if (code != QUORAL_OK) {
        client_refuse("%s", quoral_result_text(page));
        self->options.limit = 1; /* the page may have been too large to arrive */
    } else if (self->page && history_changes != self->history_changes) {
        client_refuse("the cluster was restored or replaced during the scan; start a new one");
        code = QUORAL_ABORTED;
    } else {
        self->history_changes = history_changes;
        take_page(self, page);
        return QUORAL_OK;
    }
    quoral_result_destroy(&page);
    return code;
}

quoral_code_t quoral_scan_next(quoral_scan_t *self, quoral_kv_t *kv)
{
    if (!self || !kv) {
        client_refuse("the scan or kv is NULL");
        return QUORAL_INVALID_ARGUMENT;
    }
    if (client_is_inherited(self->client)) {
        return QUORAL_FAILED_PRECONDITION;
    }
    while (self->taken == quoral_result_size(self->page)) {
        quoral_code_t code = self->has_more ? read_page(self) : QUORAL_NOT_FOUND;
        if (code != QUORAL_OK) {
            return code;
        }
    }
    *kv = *quoral_result_kv(self->page, self->taken++);
    return QUORAL_OK;
}

int64_t quoral_scan_revision(const quoral_scan_t *self)
{
    return self && !client_is_inherited(self->client) ? self->options.revision : 0;
}
