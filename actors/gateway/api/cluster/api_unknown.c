/* The error for a membership change whose outcome is unknown.
 *
 * Ordinary writes get etcd's text unchanged. A membership change needs more: a configuration takes effect as soon as it
 * is in the log (Raft dissertation, 4.1), so an uncommitted change can cost the cluster its quorum, and MemberList does
 * not show it. Its error keeps etcd's code, starts with etcd's text, and then tells the operator what to do. */
#include <inttypes.h>
#include <stdlib.h>

#include "actors/gateway/api/cluster/api_cluster.h"

/* Longer member lists are left out, so that the advice fits into a gRPC status. */
enum { CLUSTER_TEXT_BYTES_MAX = LIMIT_STATUS_TEXT_BYTES / 4 };

/* Joining compares only peer URLs, so any unique name will do for a member that has never started. */
static void append_initial_cluster(buf_t *out, const Quoral__ConfigurationMember *member)
{
    for (size_t i = 0; i < member->n_peer_urls; i++) {
        if (member->name[0]) {
            buf_printf(out, "%s=%s,", member->name, member->peer_urls[i]);
        } else {
            buf_printf(out, "%" PRIx64 "=%s,", member->id, member->peer_urls[i]);
        }
    }
}

static void append_join_flags(const api_t *self, buf_t *out,
                              const Quoral__ConfigurationMember *added)
{
    const Quoral__Configuration *applied = self->members;
    if (applied && applied->voters > 0) { /* an empty member rejects etcd's flags beside --join */
        buf_text(out, "--name=NAME and the same --join as the other members");
        return;
    }
    buf_t cluster = {0};
    for (size_t i = 0; applied && i < applied->n_members; i++) {
        if (applied->members[i]->id != added->id) {
            append_initial_cluster(&cluster, applied->members[i]);
        }
    }
    for (size_t i = 0; i < added->n_peer_urls; i++) {
        buf_printf(&cluster, "%sNAME=%s", i ? "," : "", added->peer_urls[i]);
    }
    buf_text(out, "--name=NAME --initial-cluster-state=existing");
    if (cluster.len > CLUSTER_TEXT_BYTES_MAX) {
        buf_text(out, ", and an --initial-cluster that lists all members, including the new one");
    } else {
        buf_text(out, " --initial-cluster=");
        buf_append(out, cluster.data, cluster.len);
        for (size_t i = 0; i < added->n_peer_urls; i++) {
            buf_text(out, i ? "," : " --initial-advertise-peer-urls=");
            buf_text(out, added->peer_urls[i]);
        }
    }
    buf_deinit(&cluster);
}

static const char *noun_of(method_t method)
{
    switch (method) {
    case METHOD_MEMBER_ADD: return "addition";
    case METHOD_MEMBER_REMOVE: return "removal";
    case METHOD_MEMBER_UPDATE: return "update";
    default: return "promotion";
    }
}

static void append_advice(const api_t *self, buf_t *out, const call_t *call)
{
    if (call->method == METHOD_NATIVE_VOTERS) {
        buf_text(out, "; the new number of voters may already be in effect. Once the cluster has a "
                      "leader, check 'member voters'");
        return;
    }
    buf_printf(out, "; the %s of member %" PRIx64 " may already be in effect. To finish it, ",
               noun_of(call->method), call->member_id);
    if (call->method == METHOD_MEMBER_ADD) {
        slice_t encoded = bytes_slice(call->proposal);
        Quoral__MembershipChange *change =
            quoral__membership_change__unpack(NULL, encoded.len, encoded.data);
        buf_text(out, "start the new member with its listen URLs and ");
        append_join_flags(self, out, change->member);
        buf_printf(out,
                   " (choose a NAME). To undo it, start any stopped members so that the cluster "
                   "has a leader, then run 'member remove %" PRIx64 "'",
                   call->member_id);
        quoral__membership_change__free_unpacked(change, NULL);
        return;
    }
    if (call->method == METHOD_MEMBER_UPDATE) {
        buf_text(out, "restart that member on its new peer URLs and ");
    }
    buf_text(out, "start any stopped members. Once the cluster has a leader, check 'member list' "
                  "and repeat the command if the change is missing");
}

void api_change_in_doubt(api_t *self, call_t *call, api_error_t error)
{
    buf_t out = {0};
    buf_text(&out, api_error_text(error));
    append_advice(self, &out, call);
    char *text = buf_take_text(&out);
    api_finish(self, call, api_error_code(error), text);
    free(text);
}
