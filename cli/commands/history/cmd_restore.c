/* restore: resets the keys under a prefix to their state at a revision or in a backup, in one new revision. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/commands/history/backup_keys.h"
#include "cli/commands/commands.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/key_prefix.h"
#include "cli/kv_requests.h"
#include "cli/commands/history/restore_call.h"

static const flag_def_t restore_flags[] = {
    {"prefix", 0, FLAG_STRING, "", "restore the keys with this prefix; \"\" means all keys"},
    {"rev", 0, FLAG_INT, "0", "restore the keys to their state at this revision"},
    {"from", 0, FLAG_STRING, "", "restore the keys from this snapshot file or continuous backup"},
    {"at", 0, FLAG_STRING, "", "with --from: restore the keys to their state at this time"},
    {"dry-run", 0, FLAG_BOOL, "false", "show the changes without making them"},
    {0},
};

typedef struct {
    cli_t *cli;
    Quoral__RestoreRequest request;
    size_t capacity, bytes;
    size_t put, deleted, kept, ended, leased;
    int64_t *leases; /* ids of the existing leases, sorted */
    size_t lease_count;
    bool knows_leases;
} key_restore_t;

/* ---- leases ---- */

static int compare_ids(const void *a, const void *b)
{
    int64_t left = *(const int64_t *)a;
    int64_t right = *(const int64_t *)b;
    return left < right ? -1 : left > right;
}

static int list_leases(key_restore_t *self)
{
    cli_t *cli = self->cli;
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    int code = cli_ask(cli, "/etcdserverpb.Lease/LeaseLeases", &request.base,
                       &etcdserverpb__lease_leases_response__descriptor, RETRY_REPEATABLE, &answer);
    if (code != EXIT_DONE) {
        return code;
    }
    const Etcdserverpb__LeaseLeasesResponse *leases = (void *)answer;
    self->leases = xcalloc(leases->n_leases + 1, sizeof *self->leases);
    for (size_t i = 0; i < leases->n_leases; i++) {
        self->leases[self->lease_count++] = leases->leases[i]->id;
    }
    qsort(self->leases, self->lease_count, sizeof *self->leases, compare_ids);
    protobuf_c_message_free_unpacked(answer, NULL);
    self->knows_leases = true;
    return EXIT_DONE;
}

static bool is_alive(const key_restore_t *self, int64_t lease)
{
    return self->lease_count &&
           bsearch(&lease, self->leases, self->lease_count, sizeof lease, compare_ids) != NULL;
}

/* ---- computing the changes ---- */

/* Prints a change and adds it to the request. Changes beyond the size limit are only printed and counted. */
static void change(key_restore_t *self, const Mvccpb__KeyValue *key, bool is_deleted)
{
    char *quoted = go_quoted(key->key.data, key->key.len);
    fprintf(self->cli->out, "%s %s\n", is_deleted ? "DELETE" : "PUT", quoted);
    free(quoted);
    self->deleted += is_deleted;
    self->put += !is_deleted;
    self->bytes += RESTORE_CHANGE_BYTES + key->key.len + (is_deleted ? 0 : key->value.len);
    if (self->bytes <= LIMIT_RESTORE_BYTES) {
        restore_call_add(&self->request, &self->capacity, key->key, is_deleted ? NULL : key);
    }
}

static bool is_same(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    return a->lease == b->lease && slice_equal(kv_slice(a->value), kv_slice(b->value));
}

/* Restores a key, unless its lease no longer exists. In that case the key is left in its current state. */
static int restore_key(key_restore_t *self, const Mvccpb__KeyValue *key)
{
    int code = key->lease && !self->knows_leases ? list_leases(self) : EXIT_DONE;
    if (code == EXIT_DONE && key->lease && !is_alive(self, key->lease)) {
        self->ended++;
    } else if (code == EXIT_DONE) {
        change(self, key, false);
    }
    return code;
}

/* Decides about one key. It may be missing now (`present`) or at the revision (`wanted`). */
static int compare_key(key_restore_t *self, const Mvccpb__KeyValue *present,
                       const Mvccpb__KeyValue *wanted)
{
    if (present && wanted && is_same(present, wanted)) {
        self->kept++;
    } else if (present && present->lease && (!wanted || wanted->lease)) {
        self->leased++; /* a held lock, a session or a registration belongs to its live owner */
    } else if (wanted) {
        return restore_key(self, wanted);
    } else if (present) {
        change(self, present, true);
    }
    return EXIT_DONE;
}

/* Computes the differences by merging two sorted sequences of keys. */
static int compare(key_restore_t *self, key_pages_t *now, key_pages_t *then)
{
    int code = EXIT_DONE;
    while (code == EXIT_DONE) {
        const Mvccpb__KeyValue *wanted = key_pages_key(then);
        const Mvccpb__KeyValue *present = then->code ? NULL : key_pages_key(now);
        if (then->code || now->code || (present == NULL && wanted == NULL)) {
            return then->code ? then->code : now->code;
        }
        int order = present == NULL  ? 1
                    : wanted == NULL ? -1
                                     : slice_compare(kv_slice(present->key), kv_slice(wanted->key));
        code = compare_key(self, order <= 0 ? present : NULL, order >= 0 ? wanted : NULL);
        if (order <= 0) {
            key_pages_advance(now);
        }
        if (order >= 0) {
            key_pages_advance(then);
        }
    }
    return code;
}

/* Compares the current keys with `then` and prints a summary. Calls key_pages_end on `then`. */
static int plan(key_restore_t *self, const char *prefix, key_pages_t *then)
{
    key_pages_t now;
    key_pages_begin(&now, self->cli, prefix, 0);
    int code = compare(self, &now, then);
    self->request.prefix = kv_bytes(prefix, strlen(prefix));
    self->request.unchanged_since = now.range.revision;
    key_pages_end(then);
    key_pages_end(&now);
    if (code == EXIT_DONE) {
        fprintf(self->cli->out, "%zu to restore, %zu to delete, %zu unchanged", self->put,
                self->deleted, self->kept);
        if (self->leased) {
            fprintf(self->cli->out, ", %zu left alone because they have a lease", self->leased);
        }
        fprintf(self->cli->out,
                self->ended ? ", %zu skipped because their leases no longer exist\n" : "\n",
                self->ended);
        fflush(self->cli->out);
    }
    return code;
}

static int plan_from_revision(key_restore_t *self, const char *prefix, int64_t revision)
{
    key_pages_t then;
    key_pages_begin(&then, self->cli, prefix, revision);
    return plan(self, prefix, &then);
}

static int plan_from_backup(key_restore_t *self, const char *prefix, const char *path, moment_t at)
{
    backup_keys_t backup;
    int code = backup_keys_read(&backup, self->cli, path, prefix, at);
    if (code == EXIT_DONE) {
        key_pages_t then;
        key_pages_borrow(&then, &backup.page);
        code = plan(self, prefix, &then);
    }
    backup_keys_end(&backup);
    return code;
}

/* ---- the command ---- */

static int run_restore(cli_t *cli, const strings_t *args)
{
    const char *typed = flags_string(&cli->flags, "prefix");
    const char *backup = flags_string(&cli->flags, "from");
    int64_t revision = flags_int(&cli->flags, "rev");
    if (args->n != 0 || !flags_changed(&cli->flags, "prefix") || revision < 0 ||
        (revision == 0 && backup[0] == 0)) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "restore requires --prefix and either --rev or --from (which --at needs), "
                        "and takes no arguments");
    }
    moment_t at = {.revision = revision};
    char *error = !flags_changed(&cli->flags, "at") ? NULL
                  : revision                        ? xstrdup("--at and --rev exclude each other")
                             : moment_parse(flags_string(&cli->flags, "at"), &at);
    error = error ? error : key_prefix_check("prefix", typed);
    int code = error ? cli_report(cli, EXIT_BAD_ARGS, error) : restore_call_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    char *prefix = key_prefix_of(typed);
    key_restore_t run = {.cli = cli, .request = QUORAL__RESTORE_REQUEST__INIT};
    code = *backup ? plan_from_backup(&run, prefix, backup, at)
                   : plan_from_revision(&run, prefix, revision);
    if (code == EXIT_DONE && run.bytes > LIMIT_RESTORE_BYTES) {
        code = cli_fail(cli, EXIT_ERROR,
                        "the changes total %zu MiB, but one restore is limited to %d MiB: restore "
                        "narrower prefixes one at a time",
                        run.bytes >> 20, LIMIT_RESTORE_BYTES >> 20);
    } else if (code == EXIT_DONE && run.request.n_changes && !flags_bool(&cli->flags, "dry-run")) {
        code = restore_call(cli, &run.request, "restored");
    }
    restore_call_deinit(&run.request);
    free(run.leases);
    free(prefix);
    return code;
}

const command_t command_restore = {
    .name = "restore",
    .summary = "Restores the keys under a prefix from an earlier revision or a backup",
    .text =
        "Restores the keys under a prefix to their state at an earlier revision or in a snapshot\n"
        "file, and deletes keys that did not exist then. It prints the changes and applies them\n"
        "atomically, as one new revision. Nothing is changed if another client writes under the\n"
        "prefix in the meantime.\n\n"
        "A key that has a lease now, such as a held lock, is left alone, unless it was permanent\n"
        "at that time.\n\n"
        "To restore a whole cluster, use \"quoralutl snapshot restore\".\n\n"
        "  restore --prefix /app/ --rev 4711 --dry-run\n"
        "  restore --prefix /app/ --from backup.db\n"
        "  restore --prefix /app/ --from backups --at 2027-01-05T14:03:00Z",
    .group = GROUP_KV,
    .is_own = true,
    .flags = restore_flags,
    .run = run_restore,
};
