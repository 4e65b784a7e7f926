/* move-leader: only the leader can hand its office over, so the endpoints are asked for it first. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/commands/commands.h"

/* One call to one endpoint, within what is left of the command's time. */
static int call(cli_t *cli, grpc_client_t *client, const char *path,
                const ProtobufCMessage *request, const ProtobufCMessageDescriptor *answer_type,
                int64_t deadline_ms, ProtobufCMessage **answer_p)
{
    char *error = NULL;
    int64_t left = deadline_ms - cli_now_ms();
    if (cli_call(cli, client, path, request, answer_type, left > 0 ? left : 0, RETRY_REPEATABLE,
                 answer_p, &error) == 0) {
        return 0;
    }
    return cli_report(cli, EXIT_ERROR, error);
}

/* Whether the server behind `client` is the leader; then *id_p is its id. 0 or an exit code. */
static int is_leader(cli_t *cli, grpc_client_t *client, int64_t deadline_ms, bool *is_p,
                     uint64_t *id_p)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    ProtobufCMessage *message = NULL;
    int code = call(cli, client, "/etcdserverpb.Maintenance/Status", &request.base,
                    &etcdserverpb__status_response__descriptor, deadline_ms, &message);
    if (code != 0) {
        return code;
    }
    const Etcdserverpb__StatusResponse *status = (const Etcdserverpb__StatusResponse *)message;
    *id_p = status->leader;
    *is_p = status->leader == (status->header != NULL ? status->header->member_id : 0);
    protobuf_c_message_free_unpacked(message, NULL);
    return 0;
}

static int no_leader(cli_t *cli, const strings_t *endpoints)
{
    char *text = printer_join(endpoints->items, endpoints->n, " ");
    int code = cli_fail(cli, EXIT_BAD_ARGS, "no leader endpoint given at [%s]", text);
    free(text);
    return code;
}

static bool advertises(const Etcdserverpb__Member *member, const char *endpoint)
{
    for (size_t i = 0; i < member->n_clienturls; i++) {
        const char *url = member->clienturls[i];
        const char *address = strstr(url, "://");
        if (strcmp(url, endpoint) == 0 ||
            (address && strcmp(address + strlen("://"), endpoint) == 0)) {
            return true;
        }
    }
    return false;
}

/* Asks any member which endpoint is the leader's, and leaves *index_p unchanged if none is. 0 or an exit code. */
static int locate_leader(cli_t *cli, const strings_t *endpoints, int64_t deadline_ms,
                         size_t *index_p)
{
    bool is_connected = false;
    uint64_t leader = 0;
    int code = is_leader(cli, cli->client, deadline_ms, &is_connected, &leader);
    if (code != 0) {
        return code;
    }
    Etcdserverpb__MemberListResponse *list = NULL;
    char *error = NULL;
    if (cluster_fetch_members(cli, true, &list, &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t j = 0; list->members[i]->id == leader && j < endpoints->n; j++) {
            if (advertises(list->members[i], endpoints->items[j])) {
                *index_p = j;
            }
        }
    }
    etcdserverpb__member_list_response__free_unpacked(list, NULL);
    return 0;
}

/* 0: cli->client talks to the leader, whose id is *id_p. */
static int find_leader(cli_t *cli, int64_t deadline_ms, uint64_t *id_p)
{
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    /* Like etcdctl's, this search fails at the first unreachable endpoint. A credentials file also lists members that
     * are stopped or removed, so without --endpoints the search starts at the leader. */
    size_t first = 0;
    if (cli->has_default_endpoints && endpoints->n > 1) {
        int code = locate_leader(cli, endpoints, deadline_ms, &first);
        if (code != 0) {
            return code;
        }
    }
    for (size_t i = 0; i < endpoints->n; i++) {
        bool found = false;
        int code = 0;
        grpc_client_destroy(&cli->client);
        cli->client = cli_new_client(cli, &endpoints->items[(first + i) % endpoints->n], 1, &code);
        if (code == 0) {
            code = is_leader(cli, cli->client, deadline_ms, &found, id_p);
        }
        if (code != 0 || found) {
            return code;
        }
    }
    return no_leader(cli, endpoints);
}

static int parse_id(cli_t *cli, const char *text, uint64_t *id_p)
{
    const char *reason = go_parse_uint(text, 16, UINT64_MAX, id_p);
    if (reason == NULL) {
        return 0;
    }
    char *quoted = go_quoted(text, strlen(text));
    int code = cli_fail(cli, EXIT_BAD_ARGS, "strconv.ParseUint: parsing %s: %s", quoted, reason);
    free(quoted);
    return code;
}

static int run_move_leader(cli_t *cli, const strings_t *args)
{
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    uint64_t leader = 0;
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "move-leader command needs 1 argument");
    }
    int code = cli_connect(cli);
    int64_t deadline_ms = cli_now_ms() + cli_command_timeout_ms(cli);
    if (code == 0) {
        code = find_leader(cli, deadline_ms, &leader);
    }
    if (code == 0) {
        code = cluster_find_member(cli, args->items[0], parse_id, &request.targetid);
    }
    if (code == 0) {
        code = call(cli, cli->client, "/etcdserverpb.Maintenance/MoveLeader", &request.base,
                    &etcdserverpb__move_leader_response__descriptor, deadline_ms, &answer);
    }
    if (code != 0) {
        return code;
    }
    code = PRINT(&cli->printer, move_leader, leader, request.targetid,
                 (const Etcdserverpb__MoveLeaderResponse *)answer);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

const command_t command_move_leader = {
    .name = "move-leader",
    .arguments = "<name|memberID>",
    .summary = "Transfers leadership to another member",
    .text = "Transfers leadership to another member, for example before you stop the leader. The "
            "leader\n"
            "is the member that orders all writes. --endpoints must include the current leader.\n"
            "If the argument is one member's ID and another's name, the ID wins.\n\n"
            "The transfer overrides --leader-priority for 10 minutes.",
    .group = GROUP_CLUSTER,
    .run = run_move_leader,
};
