/* undo: reverts the changes of one revision, as a new revision. It first checks that the keys have not changed since.
 * If one changes after that check, the server rejects the whole request (Native/Restore). */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/containers/row_map.h"
#include "base/xalloc.h"
#include "cli/commands/history/changes.h"
#include "cli/commands/commands.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/key_prefix.h"
#include "cli/kv_requests.h"
#include "cli/commands/history/restore_call.h"

static const flag_def_t undo_flags[] = {
    {"prefix", 0, FLAG_STRING, "", "undo only the changes to keys with this prefix"},
    {"from", 0, FLAG_STRING, "", "read the revision from this snapshot file or continuous backup"},
    {"dry-run", 0, FLAG_BOOL, "false", "show the changes without making them"},
    {0},
};

typedef struct {
    cli_t *cli;
    int64_t revision;
    char *prefix;                   /* of the keys to revert */
    Quoral__RestoreRequest request; /* the keys that the revision changed; sorted before sending */
    size_t capacity;
    table_t keys;       /* hash index of those keys */
    bool has_unknown;   /* a key's previous value has been compacted */
    char *changed;      /* first key that has changed since, quoted; or NULL */
    int64_t changed_in; /* revision of that change */
    const char *backup; /* NULL if the cluster has the revision */
    row_map_t written;  /* with a backup: the values that the revision left */
} undo_t;

static Quoral__RestoredKey *find(const undo_t *self, slice_t key)
{
    uint64_t hash = hash_slice(key);
    size_t cursor = 0;
    Quoral__RestoredKey *item = NULL;
    while ((item = table_next(&self->keys, hash, &cursor)) &&
           !slice_equal(kv_slice(item->key), key)) {
    }
    return item;
}

/* Records how to revert a change. Every change of a key within a revision carries its state before that revision. */
static void on_undone(void *context, const Quoral__PositionedEvent *change)
{
    undo_t *self = context;
    const Mvccpb__KeyValue *key = change->event->kv;
    const Mvccpb__KeyValue *before = change->event->prev_kv;
    if (self->backup && change->event->type == MVCCPB__EVENT__EVENT_TYPE__PUT) {
        row_map_put(&self->written, kv_slice(key->key), kv_slice(key->value));
    } else if (self->backup) {
        row_map_remove(&self->written, kv_slice(key->key));
    }
    if (change->position->revision != self->revision || find(self, kv_slice(key->key))) {
        return;
    }
    self->has_unknown = self->has_unknown ||
                        (!before && (change->event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ||
                                     key->create_revision != self->revision));
    Quoral__RestoredKey *item = restore_call_add(&self->request, &self->capacity, key->key, before);
    table_add(&self->keys, hash_slice(kv_slice(item->key)), item);
}

static void on_later(void *context, const Quoral__PositionedEvent *change)
{
    undo_t *self = context;
    const Mvccpb__KeyValue *key = change->event->kv;
    if (!self->changed && find(self, kv_slice(key->key))) {
        self->changed = go_quoted(key->key.data, key->key.len);
        self->changed_in = change->position->revision;
    }
}

static int by_key(const void *a, const void *b)
{
    const Quoral__RestoredKey *const *left = a;
    const Quoral__RestoredKey *const *right = b;
    return slice_compare(kv_slice((*left)->key), kv_slice((*right)->key));
}

/* Returns the common prefix of the sorted keys, cut at the first zero byte. The caller frees it. */
static char *common_prefix(const Quoral__RestoreRequest *request)
{
    slice_t first = kv_slice(request->changes[0]->key);
    slice_t last = kv_slice(request->changes[request->n_changes - 1]->key);
    size_t len = 0;
    while (len < first.len && len < last.len && first.data[len] == last.data[len] &&
           first.data[len] != 0) {
        len++;
    }
    return xstrndup(first.data, len);
}

/* Fails early for a future revision. A member would wait for it, in case another member already has it. */
static int check_revision(const undo_t *self)
{
    key_pages_t page;
    key_pages_begin(&page, self->cli, self->prefix, 0);
    page.range.count_only = true;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    if (cli_call(self->cli, self->cli->client, "/etcdserverpb.KV/Range", &page.range.base,
                 &etcdserverpb__range_response__descriptor, cli_command_timeout_ms(self->cli),
                 RETRY_REPEATABLE, &answer, &error) != 0 &&
        strcmp(error, api_error_text(API_PERMISSION_DENIED)) == 0) {
        (void)fputs("Warning: pass a --prefix that this user may read\n", self->cli->err);
    }
    int code = cli_report(self->cli, EXIT_ERROR, error);
    const Etcdserverpb__RangeResponse *range = (const void *)answer;
    if (range && range->header && range->header->revision < self->revision) {
        code = cli_fail(self->cli, EXIT_ERROR, "revision %" PRId64 " does not exist yet",
                        self->revision);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    key_pages_end(&page);
    return code;
}

/* Reads the revision's changes. Starting one revision earlier proves that the previous values are not compacted. */
static int read_revision(undo_t *self)
{
    changes_query_t wanted = {.prefix = self->prefix,
                              .with_previous = true,
                              .from = self->revision > 1 ? self->revision - 1 : 1,
                              .through = self->revision,
                              .on_change = on_undone,
                              .context = self};
    int code = check_revision(self);
    code = code           ? code
           : self->backup ? changes_read_backup(self->cli, &wanted, self->backup)
                          : changes_read(self->cli, &wanted, NULL);
    if (code == EXIT_DONE && self->request.n_changes == 0) {
        code = cli_fail(self->cli, EXIT_ERROR,
                        "revision %" PRId64 " did not change any matching key", self->revision);
    } else if (code == EXIT_DONE && self->has_unknown) {
        code = cli_fail(self->cli, EXIT_ERROR,
                        "cannot undo revision %" PRId64
                        ": the history that it needs has been compacted",
                        self->revision);
    }
    return code;
}

static int check_later_changes(undo_t *self, const char *prefix)
{
    changes_query_t wanted = {
        .prefix = prefix, .from = self->revision + 1, .on_change = on_later, .context = self};
    int code = changes_read(self->cli, &wanted, &self->request.unchanged_since);
    if (code == EXIT_DONE && self->changed) {
        code = cli_fail(self->cli, EXIT_ERROR,
                        "revision %" PRId64 " changed %s again, so nothing was undone",
                        self->changed_in, self->changed);
    }
    return code;
}

/* The cluster may have compacted the later changes, so each key must still be as the revision left it. Comparing the
 * values also detects the backup of another cluster. */
static int check_current_keys(undo_t *self, const char *prefix)
{
    key_pages_t now;
    key_pages_begin(&now, self->cli, prefix, 0);
    for (size_t i = 0; i < self->request.n_changes && !now.code && !self->changed; i++) {
        slice_t key = kv_slice(self->request.changes[i]->key);
        const map_row_t *left = row_map_find(&self->written, key);
        const Mvccpb__KeyValue *kv = NULL;
        while ((kv = key_pages_key(&now)) && slice_compare(kv_slice(kv->key), key) < 0) {
            key_pages_advance(&now);
        }
        kv = kv && slice_equal(kv_slice(kv->key), key) ? kv : NULL;
        bool is_same = kv && left ? kv->mod_revision == self->revision &&
                                        slice_equal(kv_slice(kv->value), left->value)
                                  : !kv && !left;
        self->changed = is_same ? NULL : go_quoted(key.data, key.len);
    }
    int code = now.code;
    self->request.unchanged_since = now.range.revision;
    key_pages_end(&now);
    return code || !self->changed
               ? code
               : cli_fail(self->cli, EXIT_ERROR, "%s has changed since, so nothing was undone",
                          self->changed);
}

static int check_size(const undo_t *self)
{
    enum {
        ENTRY_HEADER_BYTES = 1024
    }; /* the member's limit also counts what it adds to the request */
    size_t bytes = quoral__restore_request__get_packed_size(&self->request) + ENTRY_HEADER_BYTES;
    if (bytes <= LIMIT_RESTORE_BYTES) {
        return EXIT_DONE;
    }
    return cli_fail(self->cli, EXIT_ERROR,
                    "the changes total %zu MiB, but one undo is limited to %d MiB: use --prefix to "
                    "undo narrower prefixes one at a time",
                    ((bytes - 1) >> 20) + 1, LIMIT_RESTORE_BYTES >> 20);
}

static int revert(undo_t *self, const char *prefix)
{
    int code = self->backup ? check_current_keys(self, prefix) : check_later_changes(self, prefix);
    code = code ? code : check_size(self);
    if (code != EXIT_DONE || flags_bool(&self->cli->flags, "dry-run")) {
        return code;
    }
    return restore_call(self->cli, &self->request, "undone");
}

static int undo(undo_t *self)
{
    int code = read_revision(self);
    if (code != EXIT_DONE) {
        return code;
    }
    Quoral__RestoreRequest *request = &self->request;
    qsort(request->changes, request->n_changes, sizeof *request->changes, by_key);
    char *prefix = common_prefix(request);
    request->prefix = kv_bytes(prefix, strlen(prefix));
    request->only_changes = true;
    restore_call_print(request, self->cli->out);
    code = revert(self, prefix);
    free(prefix);
    return code;
}

static int run_undo(cli_t *cli, const strings_t *args)
{
    int64_t revision = 0;
    if (args->n != 1 || go_parse_int(args->items[0], 10, &revision) != NULL || revision < 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "undo requires one argument: the revision");
    }
    const char *typed = flags_string(&cli->flags, "prefix");
    int code = cli_report(cli, EXIT_BAD_ARGS, key_prefix_check("prefix", typed));
    code = code ? code : restore_call_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    undo_t self = {.cli = cli, .revision = revision, .request = QUORAL__RESTORE_REQUEST__INIT};
    self.backup = flags_changed(&cli->flags, "from") ? flags_string(&cli->flags, "from") : NULL;
    self.prefix = key_prefix_of(typed);
    code = undo(&self);
    free(self.prefix);
    row_map_deinit(&self.written);
    restore_call_deinit(&self.request);
    free(self.changed);
    table_deinit(&self.keys);
    return code;
}

const command_t command_undo = {
    .name = "undo",
    .arguments = "REVISION",
    .summary = "Reverts the changes made by one revision",
    .text = "Reverts the changes made by one revision (one write or transaction). It prints the "
            "changes\n"
            "and applies them as a new revision. Nothing is changed if any of the keys has been\n"
            "modified since. If you cannot read all keys, pass a --prefix that you can read.\n\n"
            "Use \"log\" to find the revision:\n\n"
            "  log --prefix /app/ --since 2h\n"
            "  undo 4711",
    .group = GROUP_KV,
    .is_own = true,
    .flags = undo_flags,
    .run = run_undo,
};
