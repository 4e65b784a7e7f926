/* cluster: what the commands about members and endpoints share. One per command line, as cli. */
#pragma once

#include "cli/cli.h"

/* The member list as the servers of cli->client know it. 0: *answer_p is the caller's;
 * Otherwise *error_p is a fresh text. */
int cluster_fetch_members(cli_t *cli, bool serializable,
                          Etcdserverpb__MemberListResponse **answer_p, char **error_p)
    __attribute__((warn_unused_result));

/* Finds the member that a user means by an ID or a name. The ID wins if both match. Any text but a member's name goes
 * to `parse_id`, so that the command keeps etcdctl's errors. Returns 0 or an exit code; the error is printed. */
int cluster_find_member(cli_t *cli, const char *text,
                        int (*parse_id)(cli_t *cli, const char *text, uint64_t *id_p),
                        uint64_t *id_p) __attribute__((warn_unused_result));

/* The endpoints that a command of the group `endpoint` asks one by one: those of --endpoints, or with
 * --cluster the client URLs of all members. 0 or an exit code; the error is printed. */
int cluster_endpoints(cli_t *cli, strings_t *list) __attribute__((warn_unused_result));

typedef struct {
    uint32_t listed;
    uint32_t unstarted;   /* those of them that have never served, and so have no client URL */
    uint64_t fingerprint; /* of their IDs, in any order */
} cluster_voters_t;
cluster_voters_t cluster_count_voters(const Etcdserverpb__MemberListResponse *list);
/* Adds the members' client URLs to `list`, and counts the voters. Returns 0 or an exit code; the error is printed. */
int cluster_member_endpoints(cli_t *cli, bool only_voters, strings_t *list,
                             cluster_voters_t *voters) __attribute__((warn_unused_result));
/* Asks for the number of voters that the cluster maintains, which is 0 without --join, and for etcd. Returns false if
 * the member does not answer. */
bool cluster_voters_target(cli_t *cli, grpc_client_t *client, uint32_t *target_p);
/* Prints a line that begins with `start`, and advises what to do, if there are fewer voters than the target. */
void cluster_print_missing_voters(FILE *out, const char *start, uint32_t voters, uint32_t target);

typedef struct {
    bool uses_join, is_open;
} cluster_joining_t;
/* Asks how members join the cluster. The result is only used for advice, so both fields are false after an error. */
cluster_joining_t cluster_joining(cli_t *cli);
/* Prints a warning if a change has left --join stale. `header` is that of the response to the change, or NULL. */
void cluster_warn_of_stale_join(cli_t *cli, const Etcdserverpb__ResponseHeader *header);
/* The same after the member that answered has removed itself from a cluster that uses --join. */
void cluster_warn_after_own_removal(cli_t *cli, uint64_t removed_id);

extern const command_t endpoint_health; /* a file of its own */
extern const command_t endpoint_overview;
extern const command_t member_voters;
