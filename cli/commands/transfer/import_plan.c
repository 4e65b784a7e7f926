#include "cli/commands/transfer/import_plan.h"

#include <assert.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/commands/transfer/import_read.h"
#include "cli/kv_requests.h"

/* Decides about a key that is in the file, in the cluster, or in both. Keys must arrive in order. */
static void compare(import_plan_t *self, const key_file_entry_t *wanted,
                    const Mvccpb__KeyValue *present)
{
    assert(wanted || present);
    Mvccpb__KeyValue state = MVCCPB__KEY_VALUE__INIT;
    state.key = wanted ? kv_borrow(bytes_slice(wanted->key)) : present->key;
    state.value = kv_borrow(wanted ? bytes_slice(wanted->value) : slice(NULL, 0));
    slice_t before = present ? kv_slice(present->value) : slice(NULL, 0);
    if ((wanted && wanted->is_leased) || (present && present->lease)) {
        self->leased++;
        if (!self->skipped && wanted && !wanted->is_leased) {
            self->skipped = wanted->key;
        }
    } else if (wanted && (present ? self->only_missing || slice_equal(before, kv_slice(state.value))
                                  : old_items_has(&self->kept_lists, kv_slice(state.key)))) {
        self->kept++;
    } else {
        self->created += !present;
        self->updated += wanted && present;
        self->deleted += !wanted;
        self->bytes += RESTORE_CHANGE_BYTES + state.key.len +
                       (before.len > state.value.len ? before.len : state.value.len);
        if (self->bytes <= LIMIT_RESTORE_BYTES) {
            restore_call_add(&self->request, &self->capacity, state.key, wanted ? &state : NULL);
        }
    }
}

static int compare_prefix(import_plan_t *self)
{
    const key_file_t *file = self->file;
    size_t at = 0;
    key_pages_t pages;
    key_pages_begin(&pages, self->cli, self->delete_prefix, self->request.unchanged_since);
    for (const Mvccpb__KeyValue *kv = NULL; (kv = key_pages_key(&pages));
         key_pages_advance(&pages)) {
        int order = 1;
        while (at < file->count &&
               (order = slice_compare(bytes_slice(file->entries[at].key), kv_slice(kv->key))) < 0) {
            compare(self, &file->entries[at++], NULL);
        }
        compare(self, order == 0 ? &file->entries[at++] : NULL, kv);
    }
    while (at < file->count) {
        compare(self, &file->entries[at++], NULL);
    }
    int code = pages.code;
    self->request.unchanged_since = pages.range.revision;
    key_pages_end(&pages);
    return code;
}

typedef struct {
    import_plan_t *plan;
    key_file_entry_t
        *entries; /* borrowed from the file, and from the old items, which have no value */
} key_set_t;

static void describe_key(void *arg, size_t index, Etcdserverpb__RangeRequest *range)
{
    const key_set_t *keys = arg;
    slice_t key = bytes_slice(keys->entries[index].key);
    range->key = kv_bytes(key.data, key.len);
}

static int compare_key(void *arg, size_t index, Etcdserverpb__RangeResponse *response)
{
    const key_set_t *keys = arg;
    const key_file_entry_t *wanted = keys->entries[index].value ? &keys->entries[index] : NULL;
    const Mvccpb__KeyValue *present = response->n_kvs ? response->kvs[0] : NULL;
    if (wanted || present) {
        compare(keys->plan, wanted, present);
    }
    return EXIT_DONE;
}

/* Reads only the file's keys and the old items of its lists. A range around them could be huge, or exceed the user's
 * permissions. */
static int compare_keys(import_plan_t *self)
{
    const key_file_t *file = self->file;
    int64_t *revision_p = &self->request.unchanged_since;
    old_items_t old = {.cli = self->cli, .file = file, .revision_p = revision_p};
    int code = self->only_missing ? EXIT_DONE : old_items_find(&old);
    key_set_t keys = {self, xcalloc(file->count + old.count + 1, sizeof *keys.entries)};
    for (size_t at = 0, old_at = 0; at + old_at < file->count + old.count;) {
        bool is_old = at == file->count ||
                      (old_at < old.count && slice_compare(bytes_slice(old.keys[old_at]),
                                                           bytes_slice(file->entries[at].key)) < 0);
        keys.entries[at + old_at] =
            is_old ? (key_file_entry_t){.key = old.keys[old_at]} : file->entries[at];
        old_at += is_old;
        at += !is_old;
    }
    const import_read_t read = {.count = file->count + old.count,
                                .describe = describe_key,
                                .take = compare_key,
                                .arg = &keys};
    code = code ? code : import_read(self->cli, &read, revision_p);
    free(keys.entries);
    old_items_deinit(&old);
    return code;
}

int import_plan_make(import_plan_t *self)
{
    quoral__restore_request__init(&self->request);
    /* Writes to other keys, such as an application's sessions and locks, must not fail the import. */
    self->request.only_changes = true;
    /* Positions shift when a list is edited, so filling in its missing keys would mix the items of two lists. */
    self->kept_lists = (old_items_t){
        .cli = self->cli, .file = self->file, .revision_p = &self->request.unchanged_since};
    int code = self->only_missing ? old_items_find_kept(&self->kept_lists) : EXIT_DONE;
    if (code == EXIT_DONE) {
        code = self->delete_prefix ? compare_prefix(self) : compare_keys(self);
    }
    old_items_deinit(&self->kept_lists);
    if (code == EXIT_DONE && self->bytes > LIMIT_RESTORE_BYTES) {
        return cli_fail(self->cli, EXIT_ERROR,
                        "the changes total %zu MiB, but one import is limited to %d MiB: import "
                        "narrower prefixes one at a time",
                        ((self->bytes - 1) >> 20) + 1, LIMIT_RESTORE_BYTES >> 20);
    }
    return code;
}

void import_plan_print(const import_plan_t *self)
{
    FILE *out = self->cli->out;
    restore_call_print(&self->request, out);
    (void)fprintf(out, "%zu to create, %zu to update, %zu to delete, %zu unchanged\n",
                  self->created, self->updated, self->deleted, self->kept);
    (void)fflush(out);
    if (self->leased) {
        buf_t note = {0};
        buf_printf(&note, "Note: skipped %zu leased key%s", self->leased,
                   self->leased > 1 ? "s" : "");
        if (self->skipped) {
            buf_text(&note, self->leased > 1 ? ", including " : ", ");
            buf_go_quoted(&note, bytes_slice(self->skipped));
        }
        (void)fprintf(self->cli->err, "%.*s\n", (int)note.len, (const char *)note.data);
        buf_deinit(&note);
    }
}
