/* verify: checks the data directory of a stopped member, and lists what is damaged. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/utl/loss_text.h"
#include "cli/utl/stopped_member.h"
#include "store/data_dir/restore_leftovers.h"
#include "store/mvcc/meta/repairs.h"

static void print_loss(void *out, const mvcc_loss_t *loss)
{
    buf_t text = {0};
    loss_text_loss(&text, loss);
    fprintf(out, "damaged: %.*s\n", (int)text.len, (const char *)text.data);
    buf_deinit(&text);
}

static void print_gaps(FILE *out, const kv_damage_t *damage)
{
    for (size_t i = 0; i < damage->gap_count; i++) {
        mvcc_interval_t keys;
        if (mvcc_gap_keys(&damage->gaps[i], &keys)) {
            buf_t text = {0};
            loss_text_keys(&text, &keys);
            fprintf(out, "damaged: index of the %.*s\n", (int)text.len, (const char *)text.data);
            buf_deinit(&text);
        }
    }
    if (mvcc_damage_hides_leases(damage)) {
        fprintf(out, "damaged: some leases\n");
    }
    if (mvcc_damage_hides_history(damage)) {
        fprintf(out, "damaged: an unknown part of the history\n");
    }
}

/* Adds the number of findings to *findings. */
static char *check_store(const stopped_member_t *member, uint64_t *findings)
{
    if (!member->store) {
        if (member->is_store_damaged) {
            fprintf(member->out, "damaged: the store's revision, users and roles cannot be read\n");
        }
        return NULL;
    }
    mvcc_audit_t audit = {.reader = kv_rescue_reader(member->store),
                          .head = member->head,
                          .damage = kv_rescue_damage(member->store),
                          .on_loss = print_loss,
                          .context = member->out};
    bool differs = false;
    print_gaps(member->out, audit.damage);
    int rc = mvcc_audit_run(&audit);
    rc = rc ? rc : repairs_is_diverged(audit.reader, &differs);
    if (rc == KV_ECORRUPT) {
        fprintf(member->out,
                "damaged: the store has a malformed row, so the check is incomplete\n");
    } else if (rc) {
        return xstrdup("the store could not be read a second time: its disk may be failing");
    }
    if (differs) {
        fprintf(member->out, "damaged: the store has diverged from those of the other members\n");
    }
    *findings += audit.losses + differs + (rc != 0);
    fprintf(member->out,
            "store: %" PRIu64 " intact keys at revision %" PRId64 " (entry %" PRIu64 ")\n",
            audit.keys, member->head.revision, member->head.applied_index);
    return NULL;
}

static void check_log(const stopped_member_t *member, uint64_t *findings)
{
    uint64_t applied = member->head.applied_index;
    if (member->last_index > applied) {
        fprintf(member->out, "write-ahead log: intact entries %" PRIu64 " to %" PRIu64 " follow\n",
                applied + 1, member->last_index);
    }
    if (member->is_log_cut) {
        fprintf(member->out, "damaged: any changes after entry %" PRIu64 "\n", member->last_index);
    }
    if (member->head.is_partial && member->last_index == applied) {
        fprintf(member->out, "damaged: the store holds only a part of revision %" PRId64 "\n",
                member->head.revision + 1);
        ++*findings;
    }
}

static void print_remedy(const stopped_member_t *member, const char *data_dir)
{
    if (member->log.damaged_sequence != 0 &&
        restore_is_unstarted(io_posix(), data_dir, &member->log)) {
        fprintf(member->out, "Damage found: a restored member was copied over an older one.\n%s.\n",
                RESTORE_LEFTOVERS_REMEDY);
        return;
    }
    bool has_source = member->store || stopped_member_has_complete_log(member);
    fprintf(member->out,
            "Damage found. If the other members have a quorum, replace this member.\n"
            "Otherwise %s.\n",
            has_source ? "`quoralutl salvage` saves what is intact"
                       : "use another member or a backup: this directory cannot be salvaged");
}

static int run_verify(cli_t *cli, const strings_t *args)
{
    if (args->n > 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "verify takes at most one argument: the data directory");
    }
    stopped_member_t member;
    char *error = stopped_member_open(&member, cli, args->n ? args->items[0] : NULL, NULL);
    uint64_t findings = member.damaged_files;
    error = error ? error : check_store(&member, &findings);
    if (!error) {
        check_log(&member, &findings);
        if (findings) {
            print_remedy(&member, member.dirs.data);
        } else {
            fprintf(cli->out, "No damage found.\n");
        }
    }
    stopped_member_close(&member);
    return error ? cli_report(cli, EXIT_ERROR, error) : findings ? EXIT_DAMAGED : EXIT_DONE;
}

const command_t command_verify = {
    .name = "verify",
    .arguments = "[<data directory>]",
    .summary = "Checks the data directory of a stopped member for damage",
    .text =
        "Reads the store and the write-ahead log of a stopped member, and lists the damaged "
        "files,\n"
        "keys and revisions. The directory is not modified.\n\n" MEMBER_DIRS_HELP "\n\n"
        "The exit code is 0 if there is no damage, 2 if there is damage, and 1 if the directory\n"
        "could not be checked.",
    .group = GROUP_FILES,
    .is_own = true,
    .flags = stopped_member_flags,
    .run = run_verify,
};
