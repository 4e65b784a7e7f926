/* The tree of quoralctl's commands. */
#include <stdlib.h>

#include "cli/commands/commands.h"
#include "cli/login.h"
#include "cli/service/service.h"
#include "cli/tls_flags.h"

/* The command exists so that abbreviations mean the same as with etcdctl. */
static int run_downgrade(cli_t *cli, const strings_t *args)
{
    (void)args;
    return cli_fail(cli, EXIT_BAD_FEATURE,
                    "Quoral needs no downgrade step: to roll back, restart the members with the "
                    "older version one at a time, as docs/guides/upgrading.md#roll-back describes");
}

static const command_t command_downgrade = {.name = "downgrade",
                                            .summary = "Not needed; explains how to roll back",
                                            .group = GROUP_CLUSTER,
                                            .run = run_downgrade};

static const command_t command_completion = COMMAND_COMPLETION("quoralctl");

/* In etcdctl's order, which shows in suggestions. */
static const command_t *const commands[] = {
    &command_get,         &command_put,
    &command_del,         &command_txn,
    &command_compaction,  &command_alarm,
    &command_defrag,      &command_endpoint,
    &command_move_leader, &command_watch,
    &command_version,     &command_lease,
    &command_member,      &command_snapshot,
    &command_backup,      &command_make_mirror,
    &command_lock,        &command_elect,
    &command_auth,        &command_user,
    &command_role,        &command_check,
    &command_completion,  &command_downgrade,
    &command_options,     &command_restore,
    &command_log,         &command_undo,
    &command_top,         &command_keygen,
    &command_service,     &command_credentials,
    &command_migrate,     &command_console,
    &command_export,      &command_import,
    &command_help,        NULL,
};

const command_t command_root = {
    .name = "quoralctl",
    .summary = "The command-line client for Quoral; it works with any server that implements the "
               "etcd v3 API.",
    .text = "The command-line client for Quoral, a replicated key-value store. It works with any "
            "server\n"
            "that implements the etcd v3 API, and connects to 127.0.0.1:2379 unless you pass\n"
            "--endpoints.\n\n"
            "  quoralctl put greeting hello\n"
            "  quoralctl get greeting\n"
            "  quoralctl help get",
    .children = commands,
};

/* ---- the program ---- */

const program_t program_quoralctl = {
    .root = &command_root,
    .globals = cli_global_flags,
    .globals_text =
        "These flags apply to every command. You can also set each one with an environment "
        "variable:\n"
        "QUORALCTL_ or ETCDCTL_ followed by the flag's name in capitals (ETCDCTL_WRITE_OUT=json).",
};

int cli_run(char *const *argv, size_t argc, char *const *env, FILE *in, FILE *out, FILE *err)
{
    cli_t self = {.program = &program_quoralctl,
                  .in = in,
                  .out = out,
                  .err = err,
                  .argv = argv,
                  .argc = argc,
                  .env = env};
    int code = program_run(&self);
    grpc_client_destroy(&self.client);
    tls_flags_deinit(&self);
    credentials_file_deinit(&self.credentials);
    free(self.native_endpoints);
    login_deinit(&self.login);
    login_deinit(&self.login_there);
    strings_deinit(&self.wait_reasons);
    flags_deinit(&self.flags);
    return code;
}
