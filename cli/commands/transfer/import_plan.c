#include "cli/commands/transfer/import_plan.h"

#include <assert.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/kv_requests.h"

enum { BATCH_KEYS = 128 }; /* the default of --max-txn-ops */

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
            self->skipped = wanted;
        }
    } else if (wanted && present &&
               (self->only_missing || slice_equal(before, kv_slice(state.value)))) {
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
    key_pages_begin(&pages, self->cli, self->delete_prefix, 0);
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

/* Returns the same as cli_call. */
static int compare_batch(import_plan_t *self, const key_file_entry_t *entries, size_t count,
                         char **error_p)
{
    Etcdserverpb__RangeRequest ranges[BATCH_KEYS];
    Etcdserverpb__RequestOp ops[BATCH_KEYS];
    Etcdserverpb__RequestOp *list[BATCH_KEYS];
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__range_request__init(&ranges[i]);
        ranges[i].key = kv_borrow(bytes_slice(entries[i].key));
        ranges[i].revision = self->request.unchanged_since;
        ops[i] = kv_range_op(&ranges[i]);
        list[i] = &ops[i];
    }
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = list;
    txn.n_success = count;
    ProtobufCMessage *answer = NULL;
    int rc = cli_call(self->cli, self->cli->client, "/etcdserverpb.KV/Txn", &txn.base,
                      &etcdserverpb__txn_response__descriptor, cli_command_timeout_ms(self->cli),
                      RETRY_REPEATABLE, &answer, error_p);
    if (rc != 0) {
        return rc;
    }
    const Etcdserverpb__TxnResponse *response = (const void *)answer;
    if (self->request.unchanged_since == 0 && response->header) {
        self->request.unchanged_since = response->header->revision;
    }
    for (size_t i = 0; i < count; i++) {
        compare(self, &entries[i], kv_txn_key(response, i));
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return 0;
}

/* Reads only the file's keys. A range around them could be huge, or exceed the user's permissions. Halving the
 * batch adapts to the member's limits, and finds a forbidden key. */
static int compare_keys(import_plan_t *self)
{
    size_t batch = BATCH_KEYS;
    for (size_t at = 0; at < self->file->count;) {
        size_t count = self->file->count - at < batch ? self->file->count - at : batch;
        char *error = NULL;
        int rc = compare_batch(self, &self->file->entries[at], count, &error);
        bool is_denied = error && strcmp(error, api_error_text(API_PERMISSION_DENIED)) == 0;
        if (!error) {
            at += count;
        } else if (count > 1 &&
                   (is_denied || strcmp(error, api_error_text(API_TOO_MANY_OPS)) == 0 ||
                    rc == GRPC_RESOURCE_EXHAUSTED)) {
            batch = count / 2;
            free(error);
        } else {
            if (is_denied) {
                slice_t key = bytes_slice(self->file->entries[at].key);
                char *quoted = go_quoted(key.data, key.len);
                (void)fprintf(self->cli->err, "Warning: this user may not read %s\n", quoted);
                free(quoted);
            }
            return cli_report(self->cli, EXIT_ERROR, error);
        }
    }
    return EXIT_DONE;
}

int import_plan_make(import_plan_t *self)
{
    quoral__restore_request__init(&self->request);
    /* Writes to other keys, such as an application's sessions and locks, must not fail the import. */
    self->request.only_changes = true;
    int code = self->delete_prefix ? compare_prefix(self) : compare_keys(self);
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
            buf_go_quoted(&note, bytes_slice(self->skipped->key));
        }
        (void)fprintf(self->cli->err, "%.*s\n", (int)note.len, (const char *)note.data);
        buf_deinit(&note);
    }
}
