#include "cli/commands/keys/key_pages.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/kv_requests.h"

/* Pages should be large, because for a past revision the server counts all remaining keys for each page. But both sides
 * hold a whole page in memory. */
enum { PAGE_KEYS = 128, PAGE_KEYS_MAX = 16384, PAGE_BYTES = 2 << 20 };

void key_pages_begin(key_pages_t *self, cli_t *cli, const char *prefix, int64_t revision)
{
    *self = (key_pages_t){.cli = cli, .range = ETCDSERVERPB__RANGE_REQUEST__INIT};
    self->range.key = kv_prefix_start(prefix);
    self->range.range_end = kv_prefix_end(prefix);
    self->range.revision = revision;
    self->range.limit = PAGE_KEYS;
}

void key_pages_borrow(key_pages_t *self, Etcdserverpb__RangeResponse *page)
{
    *self = (key_pages_t){.page = page, .is_last = true, .is_given = true};
}

void key_pages_end(key_pages_t *self)
{
    if (!self->is_given) {
        etcdserverpb__range_response__free_unpacked(self->page, NULL);
    }
    free(self->range.key.data);
    free(self->range.range_end.data);
    *self = (key_pages_t){0};
}

/* Estimates how many keys fill PAGE_BYTES. */
static int64_t next_limit(const Etcdserverpb__RangeResponse *page)
{
    size_t bytes = 1;
    for (size_t i = 0; i < page->n_kvs; i++) {
        bytes += page->kvs[i]->key.len + page->kvs[i]->value.len;
    }
    size_t keys = page->n_kvs * (size_t)PAGE_BYTES / bytes;
    return keys < 1 ? 1 : keys > PAGE_KEYS_MAX ? PAGE_KEYS_MAX : (int64_t)keys;
}

/* Adopts `page`, and prepares the request for the keys after it, at the same revision. */
static void take(key_pages_t *self, Etcdserverpb__RangeResponse *page)
{
    etcdserverpb__range_response__free_unpacked(self->page, NULL);
    self->page = page;
    self->at = 0;
    self->is_last = !page->more || page->n_kvs == 0;
    if (self->range.revision == 0 && page->header != NULL) {
        self->range.revision = page->header->revision;
    }
    if (!self->is_last) {
        ProtobufCBinaryData last = page->kvs[page->n_kvs - 1]->key;
        uint8_t *key = xcalloc(last.len + 1, 1);
        memcpy(key, last.data, last.len);
        free(self->range.key.data);
        self->range.key = (ProtobufCBinaryData){.len = last.len + 1, .data = key};
        self->range.limit = next_limit(page);
    }
}

bool key_pages_next(key_pages_t *self)
{
    if (self->is_last || self->code != EXIT_DONE) {
        return false;
    }
    cli_t *cli = self->cli;
    ProtobufCMessage *answer = NULL;
    self->code = cli_ask(cli, "/etcdserverpb.KV/Range", &self->range.base,
                         &etcdserverpb__range_response__descriptor, RETRY_REPEATABLE, &answer);
    if (self->code != EXIT_DONE) {
        return false;
    }
    take(self, (void *)answer);
    return true;
}

const Mvccpb__KeyValue *key_pages_key(key_pages_t *self)
{
    while (self->page == NULL || self->at == self->page->n_kvs) {
        if (!key_pages_next(self)) {
            return NULL;
        }
    }
    return self->page->kvs[self->at];
}

void key_pages_advance(key_pages_t *self)
{
    self->at++;
}
