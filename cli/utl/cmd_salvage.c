/* salvage: writes a snapshot of what is intact in the data directory of a stopped member.
 *
 *     1. Copy the intact rows of the store to a scratch store, and rebuild what can be derived from them.
 *     2. Apply the write-ahead log to the copy. Its entries may replace or delete keys whose values are lost.
 *     3. List what is still lost, and compact away the history that has gaps.
 *     4. Export the copy as a running member would. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/utl/loss_text.h"
#include "cli/utl/replay.h"
#include "cli/utl/salvage_output.h"
#include "messages/limits.h"
#include "store/kv/kv_copy.h"
#include "store/migrate/legacy_repair.h"
#include "store/mvcc/maintenance/mvcc_salvage.h"
#include "store/mvcc/meta/repairs.h"
#include "store/mvcc/write/mvcc_write.h"

typedef struct {
    stopped_member_t member;
    FILE *out;
    kv_t *copy;
    const kv_damage_t *damage; /* damage in the rows that were copied */
    bool is_copy_damaged;
    bool has_unlocated_gaps; /* the copied history has gaps that the audit cannot locate */
    bool has_losses;
    salvage_replay_t replay;
} salvage_t;

static char *store_error(const salvage_t *self, int rc)
{
    const char *otherwise = rc == KV_ECORRUPT ? "it has a malformed row" : "it cannot be read";
    return rc ? xasprintf("cannot copy the store: %s", kv_error_or(self->copy, otherwise)) : NULL;
}

static void print_loss(void *context, const mvcc_loss_t *loss)
{
    static const char *const consequences[] = {
        [LOSS_VALUE] = "; the key is not in the snapshot",
        [LOSS_OLD_VALUE] = "",
        [LOSS_DELETION] = "; the key stays deleted",
        [LOSS_LEASE] = "; the key will not expire",
    };
    const salvage_t *self = context;
    buf_t text = {0};
    loss_text_loss(&text, loss);
    fprintf(self->out, "lost: %.*s%s\n", (int)text.len, (const char *)text.data,
            consequences[loss->kind]);
    buf_deinit(&text);
}

static int audit_copy(salvage_t *self, bool prints, mvcc_audit_t *audit)
{
    *audit = (mvcc_audit_t){.reader = kv_latest(self->copy),
                            .damage = self->damage,
                            .on_loss = prints ? print_loss : NULL,
                            .context = self};
    int rc = mvcc_head(audit->reader, &audit->head);
    return rc ? rc : mvcc_audit_run(audit);
}

/* ---- the copy ---- */

static int copy_rows(salvage_t *self)
{
    kv_copy_t *copy = NULL;
    int rc = kv_copy_new(&copy, kv_rescue_reader(self->member.store), self->copy);
    for (rc = rc ? rc : KV_COPY_MORE; rc == KV_COPY_MORE;) {
        rc = kv_copy_step(copy, LIMIT_SPAN_BYTES);
    }
    kv_copy_destroy(&copy);
    return rc;
}

static void print_unverified(void *context, legacy_finding_t finding, slice_t key)
{
    if (finding == LEGACY_KEY_UNVERIFIED) {
        char *quoted = go_quoted(key.data, key.len);
        fprintf(
            context,
            "doubtful: %s may be a deleted key that reappeared because of a bug in version 0.1.0\n",
            quoted);
        free(quoted);
    }
}

/* Repairs a store written by version 0.1.0, as the first start of this version would. */
static int repair_legacy_rows(salvage_t *self)
{
    legacy_repair_t *repair = NULL;
    int rc = legacy_repair_new(&repair, self->copy, print_unverified, self->out);
    for (rc = rc ? rc : MVCC_MORE_WORK; rc == MVCC_MORE_WORK;) {
        rc = legacy_repair_step(repair, LIMIT_SPAN_ENTRIES);
    }
    legacy_repair_destroy(&repair);
    return rc;
}

/* An entry that touches an unknown key or lease would be applied wrongly without any error. */
static int fill_gaps(salvage_t *self)
{
    bool has_all_keys = false;
    int rc = mvcc_salvage_rebuild(self->copy, self->damage, &has_all_keys);
    self->has_unlocated_gaps = !has_all_keys || mvcc_damage_hides_history(self->damage);
    for (size_t i = 0; rc == 0 && !has_all_keys && i < self->damage->gap_count; i++) {
        mvcc_interval_t keys;
        if (mvcc_gap_keys(&self->damage->gaps[i], &keys)) {
            buf_t text = {0};
            loss_text_keys(&text, &keys);
            fprintf(self->out, "lost: %s of the %.*s\n",
                    self->damage->has_exact_records ? "some" : "all", (int)text.len,
                    (const char *)text.data);
            buf_deinit(&text);
            self->replay.skip_reason = "they may depend on lost keys";
        }
    }
    if (mvcc_damage_hides_leases(self->damage)) {
        fprintf(self->out, "lost: some leases\n");
        self->replay.skip_reason = "they may depend on lost leases";
    }
    self->has_losses = self->replay.skip_reason != NULL;
    return rc;
}

static char *copy_store(salvage_t *self)
{
    const stopped_member_t *member = &self->member;
    self->damage = kv_rescue_damage(member->store);
    if (member->needs_repair && self->damage->gap_count > 0) {
        return xstrdup("this store was written by version 0.1.0, so its deleted keys can be "
                       "distinguished from live ones only if all of its tables are intact");
    }
    mvcc_audit_t audit = {0};
    int rc = copy_rows(self);
    rc = rc || !member->needs_repair ? rc : repair_legacy_rows(self);
    rc = rc || self->damage->gap_count == 0 ? rc : fill_gaps(self);
    rc = rc ? rc : audit_copy(self, false, &audit);
    self->is_copy_damaged = member->is_store_damaged || audit.losses > 0;
    self->replay.has_lost_values = audit.losses > 0;
    self->replay.history_from =
        self->has_unlocated_gaps ? member->head.revision + 1 : audit.history_from;
    return store_error(self, rc);
}

/* The copy stays empty if the write-ahead log is going to rebuild everything. */
static char *fill_copy(salvage_t *self)
{
    static const kv_damage_t no_damage = {0};
    const stopped_member_t *member = &self->member;
    if (member->store && !(member->is_store_damaged && stopped_member_has_complete_log(member))) {
        return copy_store(self);
    }
    if (!stopped_member_has_complete_log(member)) {
        return xstrdup(
            "the users, the roles and whether authentication is enabled cannot be proved "
            "intact, so no snapshot was written: use another member or a backup");
    }
    if (member->is_store_damaged) {
        fprintf(self->out, "The write-ahead log is complete, so the store is rebuilt from it.\n");
    }
    self->damage = &no_damage;
    return NULL;
}

/* ---- after the replay ---- */

static char *check_state(const salvage_t *self)
{
    mvcc_head_t head;
    bool differs = false;
    int rc = mvcc_head(kv_latest(self->copy), &head);
    rc = rc ? rc : repairs_is_diverged(kv_latest(self->copy), &differs);
    if (rc || differs) {
        return rc ? store_error(self, rc)
                  : xstrdup("this member has diverged from the other members: salvage one of them "
                            "instead");
    }
    if (head.is_partial) {
        return xasprintf("the store holds only part of revision %" PRId64
                         ", and the rest is missing from the write-ahead log",
                         head.revision + 1);
    }
    bool has_nothing = head.applied_index == 0 && self->member.is_log_cut;
    return has_nothing ? xstrdup("neither the store nor the write-ahead log has an intact entry")
                       : NULL;
}

static void report_log(salvage_t *self, int64_t revision)
{
    const stopped_member_t *member = &self->member;
    if (member->last_index > member->commit) {
        fprintf(self->out,
                "Entries after %" PRIu64 " are not known to be committed, but clients may have "
                "seen them succeed. The last entry used is %" PRIu64 ".\n",
                member->commit, member->last_index);
    }
    if (member->is_log_cut) {
        fprintf(self->out,
                "lost: any changes after entry %" PRIu64 " (revision %" PRId64
                "); every key, lease, user and role in the snapshot may be outdated, and so may "
                "whether authentication is enabled\n",
                member->last_index, revision);
    }
    self->has_losses |= member->is_log_cut || self->replay.skipped > 0;
}

static char *finish_compaction(const salvage_t *self)
{
    mvcc_t *mvcc = NULL;
    char *error = NULL;
    int rc = mvcc_new(&mvcc, self->copy, &error);
    for (rc = rc ? rc : MVCC_MORE_WORK; rc == MVCC_MORE_WORK;) {
        size_t removed = 0;
        rc = mvcc_compact_step(mvcc, LIMIT_SPAN_ENTRIES, &removed);
    }
    mvcc_destroy(&mvcc);
    return error ? error : store_error(self, rc);
}

/* Reads of a history with gaps would be wrong, so the snapshot's history begins after the last gap. */
static char *trim_history(salvage_t *self, const mvcc_audit_t *audit)
{
    const mvcc_head_t *head = &audit->head;
    int64_t from = audit->history_from;
    if (self->has_unlocated_gaps && self->replay.history_from > from) {
        from = self->replay.history_from;
    }
    from = from < head->revision ? from : head->revision;
    if (from > head->compacted && from > 1) {
        fprintf(self->out, "lost: the history before revision %" PRId64 "\n", from);
        self->has_losses = true;
    } else {
        from = head->compacted;
    }
    return from > 0 ? store_error(self, mvcc_salvage_trim(self->copy, from)) : NULL;
}

static char *salvage(salvage_t *self, const salvage_output_t *output)
{
    const kv_leveldb_cfg_t cfg = {.path = output->store, .io = io_posix_unsynced()};
    char *error = NULL;
    if (kv_leveldb_open(&self->copy, &cfg, &error)) {
        return error;
    }
    self->replay = (salvage_replay_t){.member = &self->member, .copy = self->copy};
    error = fill_copy(self);
    error = error || !self->member.has_log ? error : replay_run(&self->replay);
    error = error ? error : check_state(self);
    mvcc_audit_t audit;
    error = error ? error : store_error(self, audit_copy(self, true, &audit));
    if (error) {
        return error;
    }
    self->has_losses |= audit.losses > 0;
    error = self->is_copy_damaged ? trim_history(self, &audit) : finish_compaction(self);
    report_log(self, audit.head.revision);
    error = error ? error : salvage_output_write(output, self->copy);
    if (!error) {
        fprintf(self->out, "Saved %" PRIu64 " keys at revision %" PRId64 " to %s. %s\n", audit.keys,
                audit.head.revision, output->path,
                self->has_losses ? "Some data was lost, as listed above." : "Nothing was lost.");
    }
    return error;
}

static int run_salvage(cli_t *cli, const strings_t *args)
{
    if (args->n < 1 || args->n > 2 || !*args->items[args->n - 1]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "salvage takes an optional data directory, and the file to write");
    }
    salvage_t self = {.out = cli->out};
    salvage_output_t output;
    const char *data_dir = args->n == 2 ? args->items[0] : NULL;
    char *error = salvage_output_begin(&output, args->items[args->n - 1]);
    error = error ? error : stopped_member_open(&self.member, cli, data_dir, output.links);
    error = error ? error : salvage(&self, &output);
    kv_close(&self.copy);
    stopped_member_close(&self.member);
    salvage_output_end(&output);
    return error ? cli_report(cli, EXIT_ERROR, error) : self.has_losses ? EXIT_DAMAGED : EXIT_DONE;
}

const command_t command_salvage = {
    .name = "salvage",
    .arguments = "[<data directory>] <new snapshot file>",
    .summary = "Recovers the intact data of a stopped member into a snapshot file",
    .text =
        "Writes all provably intact data from the data directory of a stopped member to a "
        "snapshot\n"
        "file, and lists what was lost. Use \"quoralutl snapshot restore\" to create a new "
        "cluster\n"
        "from that file. The directory is not modified. If it is undamaged, the result is an\n"
        "offline backup.\n\n" MEMBER_DIRS_HELP "\n\n"
        "The exit code is 0 if nothing was lost, 2 if the snapshot was written but is incomplete,\n"
        "and 1 if no snapshot was written.",
    .group = GROUP_FILES,
    .is_own = true,
    .flags = stopped_member_flags,
    .run = run_salvage,
};
