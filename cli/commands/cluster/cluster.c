#include "cli/commands/cluster/cluster.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_value.h"
#include "cli/hints.h"

int cluster_fetch_members(cli_t *cli, bool serializable,
                          Etcdserverpb__MemberListResponse **answer_p, char **error_p)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.linearizable = !serializable;
    int rc = cli_call(cli, cli->client, "/etcdserverpb.Cluster/MemberList", &request.base,
                      &etcdserverpb__member_list_response__descriptor, cli_command_timeout_ms(cli),
                      serializable ? RETRY_LEADERLESS : RETRY_REPEATABLE, &answer, error_p);
    *answer_p = (Etcdserverpb__MemberListResponse *)answer;
    return rc;
}

int cluster_find_member(cli_t *cli, const char *text,
                        int (*parse_id)(cli_t *cli, const char *text, uint64_t *id_p),
                        uint64_t *id_p)
{
    /* A name such as "db1" is also a hexadecimal number, so the list is always needed. */
    Etcdserverpb__MemberListResponse *list = NULL;
    char *error = NULL;
    if (cluster_fetch_members(cli, true, &list, &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    uint64_t number = 0;
    bool is_number = go_parse_uint(text, 16, UINT64_MAX, &number) == NULL;
    bool is_id = false;
    size_t named = 0;
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        is_id |= is_number && member->id == number;
        /* A member that has never started has an empty name. */
        if (text[0] && strcmp(member->name, text) == 0) {
            *id_p = member->id;
            named++;
        }
    }
    etcdserverpb__member_list_response__free_unpacked(list, NULL);
    if (!is_id && named > 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "%zu members have this name; use an ID from \"member list\"", named);
    }
    if (!is_number && named == 0) {
        hint_unknown_member(cli->err, text);
    }
    return is_id || named == 0 ? parse_id(cli, text, id_p) : EXIT_DONE;
}

cluster_voters_t cluster_count_voters(const Etcdserverpb__MemberListResponse *list)
{
    cluster_voters_t voters = {0};
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        if (!member->islearner) {
            voters.listed++;
            voters.unstarted += member->n_clienturls == 0;
            voters.fingerprint ^= member->id;
        }
    }
    return voters;
}

int cluster_member_endpoints(cli_t *cli, bool only_voters, strings_t *list,
                             cluster_voters_t *voters)
{
    const strings_t *given = flags_strings(&cli->flags, "endpoints");
    int code = 0;
    cli->client = cli->client ? cli->client : cli_new_client(cli, given->items, given->n, &code);
    if (cli->client == NULL) {
        return code;
    }
    Etcdserverpb__MemberListResponse *answer = NULL;
    char *error = NULL;
    if (cluster_fetch_members(cli, false, &answer, &error) != 0) {
        code = cli_fail(cli, EXIT_ERROR,
                        "failed to fetch endpoints from etcd cluster member list: %s", error);
        free(error);
        return code;
    }
    *voters = cluster_count_voters(answer);
    for (size_t i = 0; i < answer->n_members; i++) {
        const Etcdserverpb__Member *member = answer->members[i];
        if (only_voters && member->islearner) {
            continue;
        }
        for (size_t k = 0; k < member->n_clienturls; k++) {
            strings_add(list, member->clienturls[k]);
        }
    }
    etcdserverpb__member_list_response__free_unpacked(answer, NULL);
    return 0;
}

int cluster_endpoints(cli_t *cli, strings_t *list)
{
    if (flags_bool(&cli->flags, "cluster")) {
        return cluster_member_endpoints(cli, false, list, &(cluster_voters_t){0});
    }
    const strings_t *given = flags_strings(&cli->flags, "endpoints");
    for (size_t i = 0; i < given->n; i++) {
        strings_add(list, given->items[i]);
    }
    return 0;
}
