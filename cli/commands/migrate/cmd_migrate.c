/* migrate: moves a running etcd into an empty Quoral cluster, with its revisions, leases and users. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "cli/commands/commands.h"
#include "cli/commands/migrate/migrator.h"
#include "cli/endpoints.h"
#include "cli/environment.h"
#include "cli/login.h"
#include "cli/product.h"
#include "cli/tls_flags.h"
#include "etcd/auth.pb-c.h"

enum {
    GIVE_UP_MS = 1000,         /* when no endpoint accepts connections */
    MESSAGE_BYTES = 256 << 20, /* changes that need a larger watch response come from a snapshot */
};

static const flag_def_t migrate_flags[] = {
    {"from", 0, FLAG_STRINGS, "", "client addresses of etcd's members, separated by commas"},
    {"from-cacert", 0, FLAG_STRING, "", "CA bundle for verifying etcd's certificates"},
    {"from-cert", 0, FLAG_STRING, "", "TLS client certificate file for etcd"},
    {"from-key", 0, FLAG_STRING, "", "private key file for --from-cert"},
    {"from-insecure-transport", 0, FLAG_BOOL, "true",
     "set to false to use TLS for etcd even if no other TLS flag is given for it"},
    {"from-user", 0, FLAG_STRING, "",
     "log in to etcd as this user, which needs the root role: name[:password]"},
    {"from-password", 0, FLAG_STRING, "",
     "password for --from-user; you are prompted for it if not set"},
    {"switch", 0, FLAG_BOOL, "false",
     "when the copy has caught up, stop writes on etcd and open Quoral"},
    {"etcd-is-stopped", 0, FLAG_BOOL, "false",
     "after the switch, confirm that the etcd members that cannot be reached have exited"},
    {0},
};

/* ---- connections ---- */

static size_t message_limit(const cli_t *cli, const char *flag)
{
    int64_t bytes = flags_int(&cli->flags, flag);
    return bytes > 0 ? (size_t)bytes : MESSAGE_BYTES;
}

static int connect_side(cli_t *cli, side_t *side, grpc_tls_t *tls, const char *flag)
{
    strings_t *endpoints = &flags_find(&cli->flags, flag, strlen(flag))->strings;
    char *error = NULL;
    endpoints_normalize(endpoints);
    grpc_client_cfg_t cfg = {
        .endpoints = (const char *const *)endpoints->items,
        .endpoints_n = endpoints->n,
        .tls = tls,
        .dial_timeout_ms = flags_duration_ns(&cli->flags, "dial-timeout") / 1000000,
        .keepalive_time_ms = flags_duration_ns(&cli->flags, "keepalive-time") / 1000000,
        .keepalive_timeout_ms = flags_duration_ns(&cli->flags, "keepalive-timeout") / 1000000,
        .send_bytes_max = message_limit(cli, "max-request-bytes"),
        .recv_bytes_max = message_limit(cli, "max-recv-bytes"),
        .hopeless_ms = GIVE_UP_MS,
        .refused_ms = GIVE_UP_MS,
    };
    side->client = grpc_client_new(&cfg, &error);
    return cli_report(cli, EXIT_BAD_ARGS, error);
}

static void side_deinit(side_t *self)
{
    grpc_client_destroy(&self->client);
    protobuf_c_message_free_unpacked(self->response, NULL);
    grpc_status_deinit(&self->status);
}

/* An etcd operator's shell often has etcdctl's variables, which this command applies to the other cluster. */
static void explain_variables(const cli_t *cli)
{
    static const struct {
        const char *flag, *for_etcd;
    } settings[] = {
        {"endpoints", "from"},
        {"cacert", "from-cacert"},
        {"cert", "from-cert"},
        {"key", "from-key"},
        {"user", "from-user"},
        {"password", "from-password"},
        {"auth-jwt-token", "from-user"},
        {"insecure-transport", "from-insecure-transport"},
        {"insecure-skip-tls-verify", "from-cacert"},
        {"discovery-srv", "from"},
        {"discovery-srv-name", "from"},
    };
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        char *name = environment_name("ETCDCTL_", settings[i].flag);
        if (environment_get(cli->env, name)) {
            fprintf(
                cli->err,
                "Warning: %s applies to Quoral. If it is meant for etcd, unset it and use --%s.\n",
                name, settings[i].for_etcd);
        }
        free(name);
    }
}

/* ---- the phases ---- */

static bool check_source(migrator_t *self)
{
    Etcdserverpb__AuthRequest empty = ETCDSERVERPB__AUTH_REQUEST__INIT;
    Quoral__MemberResponse *quoral = NULL;
    if ((self->cli->login_there.user && !migrator_log_in(self, &self->etcd)) ||
        !ASK(self, etcd, "Auth/UserList", empty, auth)) { /* it needs the root role */
        return false;
    }
    if ((quoral = product_ask(self->etcd.client, cli_command_timeout_ms(self->cli)))) {
        quoral__member_response__free_unpacked(quoral, NULL);
        return migrator_fail(self, "--from names a Quoral cluster\n"
                                   "Pass etcd with --from, and Quoral with --endpoints.");
    }
    return true;
}

static bool check_destination(migrator_t *self)
{
    return migrator_read_auth(self) && migrator_check_protection(self);
}

static bool fail_not_empty(migrator_t *self)
{
    return migrator_fail(self,
                         "Quoral has already been written to, so it cannot take etcd's revisions\n"
                         "Unless you need its data, " MIGRATOR_START_OVER);
}

static bool start(migrator_t *self)
{
    Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
    if (self->state->phase != QUORAL__MIGRATION_PHASE__NEVER_MIGRATED) {
        migrator_say(self, "Resuming the copy at revision %" PRId64 ".",
                     migrator_position(self).revision);
        /* A refusal must not keep etcd closed after an unfinished switch. */
        return migrator_recover(self) && check_destination(self);
    }
    /* This comes first, because the advice to enable authentication would lock out a used cluster's clients. */
    if (self->state->header && self->state->header->revision > 1) {
        return fail_not_empty(self);
    }
    if (!check_destination(self)) {
        return false;
    }
    request.attempt = (clock_random_seed() >> 1 & ~ATTEMPT_MASK) + 1;
    if (!migrator_step(self, QUORAL__MIGRATION_STEP__START, &request)) {
        return cli_is_error(&self->quoral.status, API_MIGRATION_NOT_EMPTY) && fail_not_empty(self);
    }
    migrator_say(self, "Copying etcd. Quoral refuses other clients until the switch. You can stop "
                       "this command at any time, and run it again.");
    return true;
}

static bool begin(migrator_t *self)
{
    return check_source(self) && start(self) && migrator_preflight(self);
}

static bool follow(migrator_t *self)
{
    if (self->state->auth_digest.len && !migrator_has_auth(self)) {
        migrator_say(self, "etcd's users or roles have changed.");
    }
    if ((!migrator_has_auth(self) && !migrator_copy_snapshot(self, NULL)) ||
        !migrator_catch_up(self)) {
        return false;
    }
    fprintf(self->cli->out,
            "The copy has caught up at revision %" PRId64
            ", and follows etcd. To switch over, run this command with --switch.\n",
            self->state->revision);
    fflush(self->cli->out);
    return migrator_follow(self, INT64_MAX);
}

static bool migrate(migrator_t *self)
{
    const flags_t *flags = &self->cli->flags;
    if ((self->cli->login.user && !migrator_log_in(self, &self->quoral)) ||
        !migrator_sync(self, &self->quoral)) {
        return false;
    }
    self->etcd.cluster_id = self->state->source;
    if (self->state->phase == QUORAL__MIGRATION_PHASE__SWITCHING) {
        self->etcd_condition = MIGRATOR_FENCED;
    }
    if (self->state->phase < QUORAL__MIGRATION_PHASE__SWITCHED) {
        if (flags_bool(flags, "etcd-is-stopped")) {
            return migrator_fail(self, "--etcd-is-stopped applies only after the switch\n"
                                       "Run this command without it, while etcd is running.");
        }
        if (!begin(self) || !(flags_bool(flags, "switch") ? migrator_switch(self) : follow(self))) {
            /* The failure is harmless if it came from a switch, by another run or with a lost response. */
            char *error = self->error;
            self->error = NULL;
            self->is_impatient = true;
            (void)migrator_sync(self, &self->quoral);
            free(self->error);
            self->error = error;
        }
    }
    if (self->state->phase < QUORAL__MIGRATION_PHASE__SWITCHED ||
        (self->state->phase == QUORAL__MIGRATION_PHASE__SWITCHED && !migrator_finish(self))) {
        return false;
    }
    fputs("The migration is complete. Keep etcd disabled.\n", self->cli->out);
    return true;
}

/* ---- the command ---- */

static int run_migrate(cli_t *cli, const strings_t *args)
{
    if (args->n > 0 || flags_strings(&cli->flags, "from")->n == 0) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "%s: name etcd's members with --from HOST:PORT,..., and Quoral's with "
                        "--endpoints or --credentials",
                        args->n > 0 ? "migrate takes no arguments" : "--from is required");
    }
    migrator_t self = {.cli = cli,
                       .etcd.name = "etcd",
                       .quoral.name = "Quoral",

                       .progress_at_ms = cli_now_ms() + PROGRESS_MS,
                       .etcd_condition = "This run has not changed etcd."};
    int code = cli_configure(cli);
    code = code ? code : tls_flags_read(cli, "from-", &self.etcd_tls);
    code = code ? code : connect_side(cli, &self.quoral, &cli->tls, "endpoints");
    code = code ? code : connect_side(cli, &self.etcd, &self.etcd_tls, "from");
    code = code ? code : login_read(cli, "");
    code = code ? code : login_read(cli, "from-");
    if (code == EXIT_DONE) {
        grpc_client_set_token(self.quoral.client, flags_string(&cli->flags, "auth-jwt-token"));
        code = migrate(&self)
                   ? EXIT_DONE
                   : cli_fail(cli, EXIT_ERROR, "%s\n%s", self.error, self.etcd_condition);
    }
    if (code != EXIT_DONE) {
        explain_variables(cli);
    }
    source_destroy(&self.source);
    side_deinit(&self.etcd);
    side_deinit(&self.quoral);
    grpc_tls_deinit(&self.etcd_tls);
    quoral__migrate_response__free_unpacked(self.state, NULL);
    buf_deinit(&self.batch.wire);
    buf_deinit(&self.watch.responses);
    free(self.leases);
    free(self.error);
    return code;
}

const command_t command_migrate = {
    .name = "migrate",
    .arguments = "--from ETCD[,ETCD...] [--switch]",
    .summary = "Moves a running etcd here, with its revisions, leases and users",
    .text =
        "Copies the etcd cluster at --from into the new, empty Quoral cluster at --endpoints, and\n"
        "follows its changes. etcd is only read, and Quoral refuses other clients. The command\n"
        "first warns about anything that the switch would break. If etcd requires a login or a\n"
        "client certificate, Quoral must be protected too.\n\n"
        "With --switch, it then verifies the copy, stops writes on etcd, opens Quoral, and waits\n"
        "until you have stopped etcd. If writes pause for longer than --command-timeout, it "
        "cancels\n"
        "the switch and reopens etcd. After a warning, it first asks for confirmation at a\n"
        "terminal, and continues if it gets no answer for a minute.\n\n"
        "You can stop the command at any point and run it again. It needs the root role on both\n"
        "sides, and space for a snapshot in TMPDIR (by default, the first writable one of\n"
        "/var/tmp, /tmp and the working directory).\n\n"
        "  migrate --from 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n"
        "  migrate --from 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 --switch",
    .group = GROUP_CLUSTER,
    .is_own = true,
    .flags = migrate_flags,
    .run = run_migrate,
};
