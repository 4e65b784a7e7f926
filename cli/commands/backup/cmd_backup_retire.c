/* backup retire: ends the expectation of a continuous backup (docs/internals/consensus.md#expected-backups). */
#include <poll.h>
#include <string.h>

#include "cli/commands/commands.h"
#include "native.pb-c.h"

enum { POLL_MS = 200, SAVE_MIN_MS = 5000 };

/* Replaces *overview_p, which may be NULL. */
static int refresh(cli_t *cli, Quoral__OverviewResponse **overview_p)
{
    Quoral__OverviewRequest request = QUORAL__OVERVIEW_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    int code = cli_ask(cli, "/quoral.Native/Overview", &request.base,
                       &quoral__overview_response__descriptor, RETRY_REPEATABLE, &answer);
    quoral__overview_response__free_unpacked(*overview_p, NULL);
    *overview_p = (Quoral__OverviewResponse *)answer;
    return code;
}

static int retire(cli_t *cli, const Quoral__OverviewResponse *overview, uint64_t *epoch)
{
    Quoral__BackupRetireRequest request = QUORAL__BACKUP_RETIRE_REQUEST__INIT;
    for (size_t i = 0; i < overview->n_members; i++) {
        const Quoral__MemberOverview *member = overview->members[i];
        if (member->backup_epoch > request.backup_epoch) {
            request.backup_epoch = member->backup_epoch;
        }
    }
    ProtobufCMessage *answer = NULL;
    int code = cli_ask(cli, "/quoral.Native/BackupRetire", &request.base,
                       &quoral__backup_retire_response__descriptor, RETRY_REPEATABLE, &answer);
    if (code == EXIT_DONE) {
        *epoch = ((Quoral__BackupRetireResponse *)answer)->backup_epoch;
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    return code;
}

/* Counts the members that respond, and have at least this epoch on disk. */
static size_t count_saved(const Quoral__OverviewResponse *overview, uint64_t epoch)
{
    size_t count = 0;
    for (size_t i = 0; i < overview->n_members; i++) {
        const Quoral__MemberOverview *member = overview->members[i];
        count += !member->missing[0] && member->saved_backup_epoch >= epoch;
    }
    return count;
}

static int print_result(cli_t *cli, const Quoral__OverviewResponse *overview, uint64_t epoch)
{
    if (count_saved(overview, epoch) == 0) {
        return cli_fail(cli, EXIT_ERROR,
                        "no member has saved the change yet, so a restart could undo it. Check "
                        "the members' logs and disks, and run this command again");
    }
    (void)fputs("The cluster expects no continuous backup.\n", cli->out);
    for (size_t i = 0; i < overview->n_members; i++) {
        const Quoral__MemberOverview *member = overview->members[i];
        if (member->name[0] && member->saved_backup_epoch < epoch) {
            (void)fprintf(cli->out,
                          "%s has not saved this yet, and will get it from the other members.\n",
                          member->name);
        }
    }
    return printer_flush(&cli->printer);
}

static int run(cli_t *cli, const strings_t *args)
{
    if (args->n || strcmp(flags_string(&cli->flags, "write-out"), "simple") != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "backup retire takes no arguments and no --write-out");
    }
    Quoral__OverviewResponse *overview = NULL;
    uint64_t epoch = 0;
    int code = cli_connect(cli);
    code = code ? code : refresh(cli, &overview);
    code = code ? code : retire(cli, overview, &epoch);
    /* Members save once a second, and cache each other's status for as long. */
    int64_t timeout_ms = cli_command_timeout_ms(cli);
    int64_t end_ms = cli_now_ms() + (timeout_ms > SAVE_MIN_MS ? timeout_ms : SAVE_MIN_MS);
    while (code == EXIT_DONE && count_saved(overview, epoch) < count_saved(overview, 0) &&
           cli_now_ms() < end_ms) {
        (void)poll(NULL, 0, POLL_MS);
        code = refresh(cli, &overview);
    }
    code = code ? code : print_result(cli, overview, epoch);
    quoral__overview_response__free_unpacked(overview, NULL);
    return code;
}

const command_t command_backup_retire = {
    .name = "retire",
    .summary = "Tells the cluster to stop expecting a continuous backup",
    .text = "Ends the warning and the alert about a continuous backup that you have stopped on\n"
            "purpose. Stop \"backup follow\" first, or the cluster will expect it again. This\n"
            "command needs the role root, and deletes no files. Members that are down learn of\n"
            "the change when they return.\n\n"
            "Once \"backup follow\" has run for an hour, the cluster expects it until you retire\n"
            "it, even after restarts, replaced members and restores. So does a cluster that you\n"
            "restore from a continuous backup. A shorter trial is forgotten an hour after it ends.",
    .run = run,
};
