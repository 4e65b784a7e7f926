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

static void add(old_items_t *self, bytes_t *key)
{
    self->keys = xgrow(self->keys, &self->capacity, self->count + 1, sizeof(bytes_t *));
    self->keys[self->count++] = key;
}

static int add_unless_in_file(old_items_t *self, slice_t key)
{
    const key_file_t *file = self->file;
    if (bsearch(&key, file->entries, file->count, sizeof *file->entries, compare_with_entry)) {
        return EXIT_DONE;
    }
    add(self, bytes_new(key.data, key.len));
    self->bytes += RESTORE_CHANGE_BYTES + key.len;
    return self->bytes <= LIMIT_RESTORE_BYTES
               ? EXIT_DONE
               : cli_fail(self->cli, EXIT_ERROR,
                          "the old items of the file's lists exceed the %d MiB of one import: "
                          "delete them with `del --prefix`",
                          LIMIT_RESTORE_BYTES >> 20);
}

/* Deleting the items could lose data, and keeping them would leave an emptied list in effect. */
static int refuse_empty_file(const old_items_t *self)
{
    return cli_fail(self->cli, EXIT_INVALID_INPUT,
                    "the file is only [], which may be an empty list or Consul's export of no "
                    "keys, and a list exists there; to delete its items, use `del --prefix`");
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
        code = list->is_implied && !list->has_name ? refuse_empty_file(self)
                                                   : add_unless_in_file(self, key);
    }
    code = code ? code : pages.code;
    key_pages_end(&pages);
    return code;
}

/* The key that an empty list becomes. Only for a list that has a name. */
static slice_t name_of(const key_file_list_t *list)
{
    return slice(bytes_slice(list->prefix).data, bytes_len(list->prefix) - 1);
}

/* Each list takes two reads: of its items, and of its name. */
static void describe_items_or_name(void *arg, size_t index, Etcdserverpb__RangeRequest *range)
{
    const old_items_t *self = arg;
    const key_file_list_t *list = &self->file->lists[index / 2];
    if (index % 2 == 0 || !list->has_name) {
        describe_list(arg, index / 2, range);
    } else {
        range->key = kv_bytes(name_of(list).data, name_of(list).len);
        range->keys_only = true;
    }
}

static bool is_name_or_implied(void *arg, size_t index)
{
    return index % 2 || is_implied(arg, index / 2);
}

static bool belongs_to(const key_file_list_t *list, slice_t key)
{
    const slice_t prefix = bytes_slice(list->prefix);
    return slice_starts_with(key, prefix) ? begins_with_position(slice_skip(key, prefix.len))
                                          : list->has_name && slice_equal(key, name_of(list));
}

/* Returns the index of the file's first key that does not sort before `key`. */
static size_t first_entry_from(const key_file_t *file, slice_t key)
{
    size_t low = 0;
    for (size_t high = file->count; low < high;) {
        const size_t middle = low + ((high - low) / 2);
        if (slice_compare(bytes_slice(file->entries[middle].key), key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static int keep_list(void *arg, size_t index, Etcdserverpb__RangeResponse *response)
{
    old_items_t *self = arg;
    const key_file_t *file = self->file;
    const key_file_list_t *list = &file->lists[index / 2];
    bool exists = false;
    for (size_t i = 0; i < response->n_kvs && !list->is_implied; i++) {
        exists |= belongs_to(list, kv_slice(response->kvs[i]->key));
    }
    if (!exists) {
        return EXIT_DONE;
    }
    if (list->has_name) {
        add(self, bytes_new(name_of(list).data, name_of(list).len));
    }
    const slice_t prefix = bytes_slice(list->prefix);
    for (size_t i = first_entry_from(file, prefix);
         i < file->count && slice_starts_with(bytes_slice(file->entries[i].key), prefix); i++) {
        if (belongs_to(list, bytes_slice(file->entries[i].key))) {
            add(self, bytes_ref(file->entries[i].key));
        }
    }
    return EXIT_DONE;
}

static int compare_keys(const void *a, const void *b)
{
    return slice_compare(bytes_slice(*(bytes_t *const *)a), bytes_slice(*(bytes_t *const *)b));
}

static int find(old_items_t *self, const import_read_t *read)
{
    int code = import_read(self->cli, read, self->revision_p);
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

int old_items_find(old_items_t *self)
{
    const import_read_t read = {.count = self->file->list_count,
                                .describe = describe_list,
                                .take = take_list,
                                .is_optional = is_implied,
                                .arg = self};
    return find(self, &read);
}

int old_items_find_kept(old_items_t *self)
{
    const import_read_t read = {.count = 2 * self->file->list_count,
                                .describe = describe_items_or_name,
                                .take = keep_list,
                                .is_optional = is_name_or_implied,
                                .arg = self};
    return find(self, &read);
}

static int compare_with_key(const void *key, const void *item)
{
    return slice_compare(*(const slice_t *)key, bytes_slice(*(bytes_t *const *)item));
}

bool old_items_has(const old_items_t *self, slice_t key)
{
    return self->count &&
           bsearch(&key, self->keys, self->count, sizeof(bytes_t *), compare_with_key);
}

void old_items_deinit(old_items_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->keys[i]);
    }
    free(self->keys);
    *self = (old_items_t){0};
}
