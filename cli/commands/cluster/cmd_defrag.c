/* defrag: reclaims the disk space of deleted data, one endpoint at a time. */
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/text/go_value.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/commands/commands.h"
#include "base/time/time_units.h"

static const flag_def_t defrag_flags[] = {
    {"cluster", 0, FLAG_BOOL, "false",
     "use all members of the cluster instead of only --endpoints"},
    {0},
};

/* Returns 0, or 1 with an error that the caller frees. */
static int ask(cli_t *cli, grpc_client_t *client, char **error_p)
{
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    int rc = cli_call(cli, client, "/etcdserverpb.Maintenance/Defragment", &request.base,
                      &etcdserverpb__defragment_response__descriptor, cli_command_timeout_ms(cli),
                      RETRY_NEVER, &answer, error_p);
    if (rc == 0) {
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    return rc;
}

/* Returns 0 or an exit code. A failed defragmentation only sets *failed_p, so that the other endpoints are still
 * tried. */
static int defragment(cli_t *cli, char *endpoint, bool *failed_p)
{
    int code = 0;
    grpc_client_t *client = cli_new_client(cli, &endpoint, 1, &code);
    if (client == NULL) {
        return code;
    }
    uint64_t begin_us = clock_monotonic_us();
    char *error = NULL;
    char took[GO_DURATION_BYTES];
    int rc = ask(cli, client, &error);
    go_format_duration((int64_t)(clock_monotonic_us() - begin_us) * NS_PER_US, took);
    if (rc == 0) {
        fprintf(cli->out, "Finished defragmenting etcd member[%s]. took %s\n", endpoint, took);
        fflush(cli->out);
    } else {
        fprintf(cli->err, "Failed to defragment etcd member[%s]. took %s. (%s)\n", endpoint, took,
                error);
        *failed_p = true;
    }
    free(error);
    grpc_client_destroy(&client);
    return 0;
}

static int run_defrag(cli_t *cli, const strings_t *args)
{
    (void)args;
    strings_t endpoints = {0};
    bool failed = false;
    int code = cli_configure(cli);
    if (code == 0) {
        code = cluster_endpoints(cli, &endpoints);
    }
    for (size_t i = 0; i < endpoints.n && code == 0; i++) {
        code = defragment(cli, endpoints.items[i], &failed);
    }
    strings_deinit(&endpoints);
    return code == 0 && failed ? EXIT_ERROR : code;
}

const command_t command_defrag = {
    .name = "defrag",
    .summary = "Reclaims the disk space of compacted history on each endpoint",
    .text =
        "Reclaims the disk space of compacted history on each member in --endpoints, while the\n"
        "member keeps serving requests. Quoral also does this automatically after a compaction.",
    .group = GROUP_CLUSTER,
    .flags = defrag_flags,
    .run = run_defrag,
};
