#include "messages/services/skipped_keys.h"

#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"

enum { KEY_BYTES_MAX = 560 };

static size_t lower_bound(const skipped_keys_t *self, slice_t key)
{
    size_t from = 0;
    size_t to = self->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (slice_compare(slice_str(self->items[middle].key), key) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

void skipped_keys_set(skipped_keys_t *self, slice_t key, const char *reason)
{
    if (key.len == 0 || (self->n == 0 && !reason)) {
        return;
    }
    key.len = strnlen((const char *)key.data, key.len < KEY_BYTES_MAX ? key.len : KEY_BYTES_MAX);
    size_t at = lower_bound(self, key);
    bool is_listed = at < self->n && slice_equal(slice_str(self->items[at].key), key);
    if (is_listed && reason) {
        /* The key is not reported again, because some programs rewrite theirs as a heartbeat. */
        self->items[at].reason = reason;
    } else if (is_listed) {
        self->unreported -= !self->items[at].is_reported;
        free(self->items[at].key);
        self->n--;
        memmove(&self->items[at], &self->items[at + 1], (self->n - at) * sizeof *self->items);
    } else if (reason && self->n < LIMIT_SKIPPED_KEYS) {
        self->items = xgrow(self->items, &self->capacity, self->n + 1, sizeof *self->items);
        memmove(&self->items[at + 1], &self->items[at], (self->n - at) * sizeof *self->items);
        self->items[at] = (skipped_key_t){.key = xstrndup(key.data, key.len), .reason = reason};
        self->n++;
        self->unreported++;
    }
}

char *skipped_keys_report(skipped_keys_t *self)
{
    if (self->unreported == 0) {
        return NULL;
    }
    skipped_key_t *item = self->items;
    while (item->is_reported) {
        item++;
    }
    item->is_reported = true;
    self->unreported--;
    char *key = go_quoted(item->key, strlen(item->key));
    char *line = xasprintf("skipping the instance %s: %s", key, item->reason);
    free(key);
    return line;
}

void skipped_keys_deinit(skipped_keys_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free(self->items[i].key);
    }
    free(self->items);
    *self = (skipped_keys_t){0};
}
