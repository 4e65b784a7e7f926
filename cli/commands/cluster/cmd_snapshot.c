/* snapshot save: saves one member's store as a file in etcd's format. The file gets its final name only when
 * complete. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/commands/cluster/save.h"
#include "cli/commands/commands.h"
#include "cli/leader.h"
#include "cli/streams.h"

enum { FILE_MODE = 0600 };

/* A member whose disk has just filled turns the call away, after a delay, until it has space or gives a final error. */
static int stream(save_t *self, cli_t *cli, grpc_status_t *status)
{
    enum { ATTEMPTS = 200 };
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    bool is_limited = flags_changed(&cli->flags, "command-timeout");
    int64_t end_ms = cli_now_ms() + cli_command_timeout_ms(cli);
    for (int attempt = 1;; attempt++) {
        int64_t left_ms = end_ms - cli_now_ms();
        int rc = streams_read(cli->client, "/etcdserverpb.Maintenance/Snapshot", &request.base,
                              !is_limited   ? GRPC_UNTIL_REFUSED
                              : left_ms > 0 ? left_ms
                                            : 0,
                              save_message, self, status);
        bool has_begun = self->bytes > 0 || self->pending.len > 0;
        if (rc == 0 || has_begun || attempt == ATTEMPTS ||
            !cli_is_error(status, API_RETRY_ELSEWHERE)) {
            return rc;
        }
        grpc_status_deinit(status);
    }
}

/* Streams the snapshot into self->fd. */
static void receive(save_t *self, cli_t *cli)
{
    grpc_status_t status = {0};
    save_begin(self);
    if (!self->error && stream(self, cli, &status) != 0) {
        char name[GRPC_CODE_NAME_BYTES];
        self->error = xasprintf("rpc error: code = %s desc = %s", grpc_code_name(status.code, name),
                                status.message);
        grpc_status_deinit(&status);
    }
    save_end(self);
}

/* ---- the output file ---- */

static void sync_directory(save_t *self, const char *path)
{
    char *name = xstrdup(path);
    char *slash = strrchr(name, '/');
    if (slash) {
        slash[slash == name] = 0;
    }
    int fd = open(slash ? name : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || fsync(fd) != 0) {
        self->error = xasprintf("could not sync the directory of %s (%s)", path, save_reason(self));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    free(name);
}

static void save_file(save_t *self, cli_t *cli, const char *path)
{
    char *part = xasprintf("%s.part", path);
    self->fd = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, FILE_MODE);
    if (self->fd < 0) {
        self->error = xasprintf("could not open %s (open %s: %s)", part, part, save_reason(self));
        free(part);
        return;
    }
    self->is_own_file = true;
    receive(self, cli);
    if (!self->error && fsync(self->fd) != 0) {
        self->error = xasprintf("could not sync %s (%s)", part, save_reason(self));
    }
    if (close(self->fd) != 0 && !self->error) {
        self->error = xasprintf("could not close %s (%s)", part, save_reason(self));
    }
    if (!self->error && rename(part, path) != 0) {
        self->error = xasprintf("could not rename %s to %s (%s)", part, path, save_reason(self));
    }
    if (self->error) {
        (void)unlink(part);
    } else {
        sync_directory(self, path);
    }
    free(part);
}

/* ---- the command ---- */

/* Directs the next call to a member that has just served a linearizable read, so that the backup is current. */
static int choose_member(cli_t *cli)
{
    Etcdserverpb__MemberListResponse *members = NULL;
    char *error = NULL;
    if (cluster_fetch_members(cli, false, &members, &error) != 0) {
        int code = cli_fail(cli, EXIT_INTERRUPTED,
                            "%s (without a quorum, name one member with --endpoints)", error);
        free(error);
        return code;
    }
    etcdserverpb__member_list_response__free_unpacked(members, NULL);
    grpc_client_stay(cli->client);
    return EXIT_DONE;
}

/* A member without a leader still serves snapshots, so that its data can be saved after quorum loss. The snapshot is
 * already complete, so a failed query is ignored. */
static void warn_if_leaderless(cli_t *cli, const char *endpoint)
{
    leader_state_t state = {0};
    grpc_status_t status = {0};
    if (leader_query(cli->client, cli_command_timeout_ms(cli), &state, &status) == 0 &&
        !state.has_leader) {
        fprintf(cli->err, "Warning: %s: has no leader, so the snapshot may lack recent writes\n",
                endpoint);
    }
    grpc_status_deinit(&status);
}

static int run_save(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "snapshot save expects one argument");
    }
    bool to_output = strcmp(args->items[0], "-") == 0;
    if (to_output && isatty(fileno(cli->out))) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "cannot write a snapshot to a terminal; redirect the output or give a file name");
    }
    /* The rename would replace a pipe, a device or a link such as /dev/stdout, instead of writing to it. */
    struct stat target;
    if (!to_output && lstat(args->items[0], &target) == 0 && !S_ISREG(target.st_mode)) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "%s is not a regular file; name the file itself, or - for standard output",
                        args->items[0]);
    }
    int code = cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    if (endpoints->n != 1 && !cli->has_default_endpoints) {
        char *all = printer_join(endpoints->items, endpoints->n, " ");
        code = cli_fail(cli, EXIT_INTERRUPTED,
                        "snapshot must be requested to one selected node, not multiple [%s]", all);
        free(all);
        return code;
    }
    if (endpoints->n != 1 && (code = choose_member(cli)) != EXIT_DONE) {
        return code;
    }
    save_t self = {.fd = fileno(cli->out)};
    if (to_output) {
        receive(&self, cli);
    } else {
        save_file(&self, cli, args->items[0]);
    }
    if (!self.error && endpoints->n == 1) {
        warn_if_leaderless(cli, endpoints->items[0]);
    }
    if (self.error) {
        code = cli_fail(cli, EXIT_INTERRUPTED, "%s", self.error);
    } else if (!to_output) {
        fprintf(cli->out, "Snapshot saved at %s\n", args->items[0]);
        if (self.version && *self.version) {
            fprintf(cli->out, "Server version %s\n", self.version);
        }
    }
    free(self.error);
    free(self.version);
    return code;
}

static const command_t command_save = {
    .name = "save",
    .arguments = "FILE",
    .summary = "Saves a backup of the store to a snapshot file",
    .text =
        "Saves a backup of the store to a snapshot file in etcd's format. If FILE is -, the\n"
        "snapshot is written to standard output. With authentication, you need the role root.\n\n"
        "--endpoints must name exactly one member. With the endpoints of QUORAL_ENDPOINTS or a\n"
        "credentials file, the command chooses a member that is up to date.",
    .run = run_save,
};

static const command_t *const commands[] = {&command_save, NULL};

const command_t command_snapshot = {
    .name = "snapshot",
    .summary = "Saves backups; use quoralutl to inspect and restore them",
    .group = GROUP_CLUSTER,
    .children = commands,
};
