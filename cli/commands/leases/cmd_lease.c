/* lease grant, revoke, timetolive, list, keep-alive. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/login.h"
#include "cli/commands/leases/renewer.h"
#include "cli/diagnosis.h"
#include "cli/queued_output.h"

static const char bad_lease[] = "bad lease ID arg";

/* ---- grant, revoke ---- */

static int run_grant(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "lease grant command needs TTL argument");
    }
    const char *reason = go_parse_int(args->items[0], 10, &request.ttl);
    if (reason != NULL) {
        char *quoted = go_quoted(args->items[0], strlen(args->items[0]));
        int code = cli_fail(cli, EXIT_BAD_ARGS, "bad TTL (strconv.ParseInt: parsing %s: %s)",
                            quoted, reason);
        free(quoted);
        return code;
    }
    int code = cli_connect(cli);
    if (code != 0) {
        return code;
    }
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseGrant", &request.base,
                 &etcdserverpb__lease_grant_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_REPEATABLE, &answer, &error) != 0) {
        code = cli_fail(cli, EXIT_ERROR, "failed to grant lease (%s)", error);
        free(error);
        return code;
    }
    code = PRINT(&cli->printer, lease_grant, (const Etcdserverpb__LeaseGrantResponse *)answer);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

static int run_revoke(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "lease revoke command needs 1 argument");
    }
    int code = cli_parse_lease(cli, bad_lease, args->items[0], &request.id);
    if (code == 0) {
        code = cli_connect(cli);
    }
    if (code != 0) {
        return code;
    }
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseRevoke", &request.base,
                 &etcdserverpb__lease_revoke_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_REPEATABLE, &answer, &error) != 0) {
        code = cli_fail(cli, EXIT_ERROR, "failed to revoke lease (%s)", error);
        free(error);
        return code;
    }
    if (cli->printer.ops == &printer_protobuf) {
        code = cli_fail(cli, EXIT_BAD_FEATURE,
                        "marshal unsupported for type *clientv3.LeaseRevokeResponse");
    } else {
        code = PRINT(&cli->printer, lease_revoke, request.id,
                     (const Etcdserverpb__LeaseRevokeResponse *)answer);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

/* ---- timetolive, list: no deadline, as etcdctl ---- */

static const flag_def_t time_to_live_flags[] = {
    {"keys", 0, FLAG_BOOL, "false", "list the keys attached to the lease"},
    {0},
};

static int run_time_to_live(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "lease timetolive command needs lease ID as argument");
    }
    request.keys = flags_bool(&cli->flags, "keys");
    int code = cli_connect(cli);
    if (code == 0) {
        code = cli_parse_lease(cli, bad_lease, args->items[0], &request.id);
    }
    if (code != 0) {
        return code;
    }
    /* A full member withholds only the keys, because the TTL comes from the leader. */
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseTimeToLive", &request.base,
                 &etcdserverpb__lease_time_to_live_response__descriptor, GRPC_UNTIL_REFUSED,
                 request.keys ? RETRY_BRIEFLY : RETRY_REPEATABLE, &answer, &error) != 0) {
        return cli_report(cli, EXIT_BAD_CONNECTION, error);
    }
    code = PRINT(&cli->printer, lease_time_to_live,
                 (const Etcdserverpb__LeaseTimeToLiveResponse *)answer, request.keys);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

static int run_list(cli_t *cli, const strings_t *args)
{
    (void)args;
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    int code = cli_connect(cli);
    if (code != 0) {
        return code;
    }
    if (cli_call(cli, cli->client, "/etcdserverpb.Lease/LeaseLeases", &request.base,
                 &etcdserverpb__lease_leases_response__descriptor, GRPC_UNTIL_REFUSED,
                 RETRY_BRIEFLY, &answer, &error) != 0) {
        return cli_report(cli, EXIT_BAD_CONNECTION, error);
    }
    code = PRINT(&cli->printer, leases, (const Etcdserverpb__LeaseLeasesResponse *)answer);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

/* ---- keep-alive ---- */

static const flag_def_t keep_alive_flags[] = {
    {"once", 0, FLAG_BOOL, "false", "renew once and exit"},
    {0},
};

typedef struct keep_alive {
    cli_t *cli;
    renewer_t renewer;
    bool once;
    bool answered;    /* there was an answer */
    bool failed;      /* --once: error is set */
    bool has_warned;  /* of a refused credential */
    bool needs_login; /* the server has refused the token */
    char *error;
    int code; /* of printing */
} keep_alive_t;

static void on_renewed(void *arg, const Etcdserverpb__LeaseKeepAliveResponse *answer)
{
    keep_alive_t *self = arg;
    self->answered = true;
    self->code = PRINT(&self->cli->printer, lease_keep_alive, answer);
}

static void on_broken(void *arg, const grpc_status_t *status)
{
    keep_alive_t *self = arg;
    bool passing = status->code == GRPC_UNAVAILABLE || status->code == GRPC_INTERNAL;
    self->needs_login =
        !self->once && login_can_renew(self->cli, self->cli->client, status->message);
    if (self->once && !self->answered && !passing) {
        self->failed = true;
        self->error = cli_status_text(status);
    } else if (!self->has_warned && slice_starts_with(slice_str(status->message),
                                                      slice_str("quoral: the credential "))) {
        self->has_warned = true; /* otherwise it would only report that the lease has expired */
        fprintf(self->cli->err, "Warning: cannot renew the lease: %s\n", status->message);
    }
}

static void keep_until_gone(keep_alive_t *self)
{
    renewer_t *renewer = &self->renewer;
    bool done = false;
    while (!done) {
        if (self->needs_login) {
            self->needs_login = false;
            char *error = login_renew(self->cli, self->cli->client);
            if (error != NULL && !self->has_warned) {
                self->has_warned = true;
                fprintf(self->cli->err, "Warning: %s\n", error);
            }
            free(error);
            renewer_excuse(renewer);
        }
        renewer_tick(renewer);
        int64_t now = renewer_now_ms();
        int64_t wake = renewer_due_ms(renewer);
        if (self->once) { /* waits for as long as it takes */
            wake = renewer->waiting ? INT64_MAX : renewer->next_ms;
        }
        wake = wake < now + RENEWER_WAIT_MAX_MS ? wake : now + RENEWER_WAIT_MAX_MS;
        grpc_client_run(self->cli->client, wake > now ? wake - now : 0);
        renewer_check_stall(renewer);
        bool late = !self->once && renewer_now_ms() >= renewer->deadline_ms;
        done = renewer->gone || self->failed || self->code != 0 || late ||
               (self->once && self->answered);
    }
    renewer_stop(renewer);
}

static int run_keep_alive(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "lease keep-alive command needs lease ID as argument");
    }
    keep_alive_t self = {.cli = cli, .once = flags_bool(&cli->flags, "once")};
    int64_t id = 0;
    int code = cli_parse_lease(cli, bad_lease, args->items[0], &id);
    if (code == 0) {
        code = cli_connect(cli);
    }
    if (code != 0) {
        return code;
    }
    queued_output_all(cli);
    self.renewer = (renewer_t){.client = cli->client,
                               .err = cli->err,
                               .id = id,
                               .require_leader = !self.once,
                               .on_renewed = on_renewed,
                               .on_broken = on_broken,
                               .arg = &self,
                               .deadline_ms = renewer_now_ms() + RENEWER_FIRST_TIMEOUT_MS};
    keep_until_gone(&self);
    if (!self.answered && !self.renewer.gone) {
        diagnosis_check_leaders(cli, cli->client);
    } else if (!self.once && !self.renewer.gone && !self.failed && self.code == 0) {
        fputs("Warning: no renewal was confirmed within the TTL; the lease may still exist\n",
              cli->err);
    }
    if (self.code != 0) {
        code = self.code;
    } else if (self.failed) {
        code = cli_fail(cli, EXIT_BAD_CONNECTION, "%s", self.error);
    } else if (self.once && self.renewer.gone) {
        code = cli_fail(cli, EXIT_BAD_CONNECTION, "etcdserver: requested lease not found");
    } else if (!self.once && cli->printer.ops == &printer_simple) {
        fprintf(cli->out, "lease %016llx expired or revoked.\n", (unsigned long long)id);
    }
    free(self.error);
    return code;
}

/* ---- the family ---- */

static const command_t lease_grant = {
    .name = "grant",
    .arguments = "<ttl>",
    .summary = "Creates a lease with a time to live (TTL) in seconds",
    .text = "Creates a lease that expires after <ttl> seconds unless it is renewed, and prints its "
            "ID.\n"
            "Attach keys to it with \"put --lease\"; they are deleted when the lease expires.\n\n"
            "  lease grant 60",
    .run = run_grant};
static const command_t lease_revoke = {.name = "revoke",
                                       .arguments = "<leaseID>",
                                       .summary =
                                           "Revokes a lease and deletes the keys attached to it",
                                       .run = run_revoke};
static const command_t lease_time_to_live = {.name = "timetolive",
                                             .arguments = "<leaseID> [options]",
                                             .summary = "Shows the remaining time of a lease",
                                             .flags = time_to_live_flags,
                                             .run = run_time_to_live};
static const command_t lease_list = {
    .name = "list", .summary = "Lists all leases", .run = run_list};
static const command_t lease_keep_alive = {
    .name = "keep-alive",
    .arguments = "[options] <leaseID>",
    .summary = "Renews a lease continuously, until interrupted or the lease is revoked",
    .flags = keep_alive_flags,
    .run = run_keep_alive};

static const command_t *const lease_commands[] = {
    &lease_grant, &lease_keep_alive, &lease_list, &lease_revoke, &lease_time_to_live, NULL,
};

const command_t command_lease = {
    .name = "lease",
    .summary = "Manages leases, which delete their keys when they expire",
    .text =
        "Manages leases. A lease is a timer with a time to live (TTL). When it expires or is\n"
        "revoked, all keys attached to it are deleted. A client renews its lease to keep its keys\n"
        "for as long as it is running.\n\n"
        "  lease grant 60\n"
        "  put --lease <leaseID> worker/1 online\n"
        "  lease keep-alive <leaseID>",
    .group = GROUP_KV,
    .children = lease_commands,
};
