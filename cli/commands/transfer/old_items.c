#include "cli/commands/transfer/old_items.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/history/restore_call.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/commands/transfer/import_read.h"
#include "cli/kv_requests.h"

enum { SHORT_LIST_KEYS = 128 }; /* a longer list is read by itself, in pages */

static ProtobufCBinaryData extended(const bytes_t *prefix, uint8_t last)
{
    buf_t key = {0};
    buf_append(&key, bytes_slice(prefix).data, bytes_len(prefix));
    buf_byte(&key, last);
    ProtobufCBinaryData bytes = kv_bytes(key.data, key.len);
    buf_deinit(&key);
    return bytes;
}

static void describe_list(void *arg, size_t index, Etcdserverpb__RangeRequest *range)
{
    const old_items_t *self = arg;
    range->key = extended(self->file->lists[index].prefix, '0');
    range->range_end = extended(self->file->lists[index].prefix, '9' + 1);
    range->keys_only = true;
    range->limit = SHORT_LIST_KEYS;
}

static bool is_implied(void *arg, size_t index)
{
    const old_items_t *self = arg;
    return self->file->lists[index].is_implied;
}

/* Takes what follows a list's prefix. Names such as 2fa and 007 are not positions. */
static bool begins_with_position(slice_t rest)
{
    size_t len = 0;
    while (len < rest.len && isdigit(rest.data[len])) {
        len++;
    }
    return len && (len == rest.len || rest.data[len] == '/') && (len == 1 || rest.data[0] != '0');
}

static int compare_with_entry(const void *key, const void *entry)
{
    return slice_compare(*(const slice_t *)key,
                         bytes_slice(((const key_file_entry_t *)entry)->key));
}

static int add_unless_in_file(old_items_t *self, slice_t key)
{
    const key_file_t *file = self->file;
    if (bsearch(&key, file->entries, file->count, sizeof *file->entries, compare_with_entry)) {
        return EXIT_DONE;
    }
    self->keys = xgrow(self->keys, &self->capacity, self->count + 1, sizeof(bytes_t *));
    self->keys[self->count++] = bytes_new(key.data, key.len);
    self->bytes += RESTORE_CHANGE_BYTES + key.len;
    return self->bytes <= LIMIT_RESTORE_BYTES
               ? EXIT_DONE
               : cli_fail(self->cli, EXIT_ERROR,
                          "the old items of the file's lists exceed the %d MiB of one import: "
                          "delete them with `del --prefix`",
                          LIMIT_RESTORE_BYTES >> 20);
}

static int take_list(void *arg, size_t index, Etcdserverpb__RangeResponse *response)
{
    old_items_t *self = arg;
    const key_file_list_t *list = &self->file->lists[index];
    key_pages_t pages;
    if (response->more) {
        pages = (key_pages_t){.cli = self->cli, .range = ETCDSERVERPB__RANGE_REQUEST__INIT};
        describe_list(self, index, &pages.range);
        pages.range.revision = *self->revision_p;
    } else {
        key_pages_borrow(&pages, response);
    }
    const size_t prefix_len = bytes_len(list->prefix);
    bool is_list = !list->is_implied;
    int code = EXIT_DONE;
    for (const Mvccpb__KeyValue *kv = NULL; code == EXIT_DONE && (kv = key_pages_key(&pages));
         key_pages_advance(&pages)) {
        const slice_t key = kv_slice(kv->key);
        const slice_t rest = slice_skip(key, key.len < prefix_len ? key.len : prefix_len);
        if (!begins_with_position(rest)) {
            continue;
        }
        /* Without an item 0, which sorts first, numbers under a name are other things, such as ports or IDs. */
        is_list |= rest.data[0] == '0';
        if (!is_list) {
            break;
        }
        code = add_unless_in_file(self, key);
    }
    code = code ? code : pages.code;
    key_pages_end(&pages);
    return code;
}

static int compare_keys(const void *a, const void *b)
{
    return slice_compare(bytes_slice(*(bytes_t *const *)a), bytes_slice(*(bytes_t *const *)b));
}

int old_items_find(old_items_t *self)
{
    const import_read_t read = {.count = self->file->list_count,
                                .describe = describe_list,
                                .take = take_list,
                                .is_optional = is_implied,
                                .arg = self};
    int code = import_read(self->cli, &read, self->revision_p);
    if (self->count > 1) {
        qsort(self->keys, self->count, sizeof(bytes_t *), compare_keys);
    }
    /* Lists can overlap, because names can contain slashes. */
    size_t kept = 0;
    for (size_t i = 0; i < self->count; i++) {
        if (kept && compare_keys(&self->keys[kept - 1], &self->keys[i]) == 0) {
            bytes_unref(&self->keys[i]);
        } else {
            self->keys[kept++] = self->keys[i];
        }
    }
    self->count = kept;
    return code;
}

void old_items_deinit(old_items_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->keys[i]);
    }
    free(self->keys);
    *self = (old_items_t){0};
}
