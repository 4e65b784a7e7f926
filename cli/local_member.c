#include "cli/local_member.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdlib.h>
#include <string.h>

#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/endpoints.h"
#include "cli/leader.h"
#include "cli/product.h"

static void add_candidates(strings_t *list, const char *host, const strings_t *ports)
{
    for (size_t i = 0; i < ports->n; i++) {
        char *url = xasprintf(strchr(host, ':') ? "https://[%s]:%s" : "https://%s:%s", host,
                              ports->items[i]);
        if (!strings_contain(list->items, list->n, url)) {
            strings_add(list, url);
        }
        free(url);
    }
}

/* A member listens on all addresses by default, but --listen-client-urls may leave out loopback. */
static void list_candidates(const strings_t *ports, strings_t *list)
{
    struct ifaddrs *interfaces = NULL;
    add_candidates(list, "127.0.0.1", ports);
    if (getifaddrs(&interfaces) != 0) {
        return;
    }
    for (const struct ifaddrs *item = interfaces; item; item = item->ifa_next) {
        const struct sockaddr_in *v4 = (const void *)item->ifa_addr;
        const struct sockaddr_in6 *v6 = (const void *)item->ifa_addr;
        int family = v4 && (item->ifa_flags & IFF_UP) ? v4->sin_family : AF_UNSPEC;
        char host[INET6_ADDRSTRLEN];
        if ((family == AF_INET && inet_ntop(family, &v4->sin_addr, host, sizeof host)) ||
            (family == AF_INET6 && !IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr) &&
             inet_ntop(family, &v6->sin6_addr, host, sizeof host))) {
            add_candidates(list, host, ports);
        }
    }
    freeifaddrs(interfaces);
}

/* Appends an endpoint for each other voter. Returns false if the member does not list them. The list needs no
 * quorum. */
static bool append_voters(grpc_client_t *client, int64_t timeout_ms, buf_t *out)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    grpc_status_t status = {0};
    if (grpc_client_call(client, "/etcdserverpb.Cluster/MemberList", &request.base,
                         &etcdserverpb__member_list_response__descriptor, timeout_ms, &answer,
                         &status) != 0) {
        grpc_status_deinit(&status);
        return false;
    }
    const Etcdserverpb__MemberListResponse *list = (const void *)answer;
    for (size_t i = 0; list->header && i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        const char *url = endpoints_choose_url(member);
        if (url && !member->islearner && member->id != list->header->member_id) {
            buf_printf(out, ",%s", url);
        }
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return true;
}

/* The TLS handshake proves that the server has this secret. */
static char *ask(cli_t *cli, const char *endpoint, int64_t timeout_ms)
{
    grpc_client_t *client = product_connect(&cli->tls, endpoint, timeout_ms);
    if (!client) {
        return NULL;
    }
    leader_state_t state = {0};
    grpc_status_t status = {0};
    grpc_trouble_t trouble;
    buf_t list = {0};
    bool knows_members =
        leader_query(client, timeout_ms, &state, &status) == 0 && !state.is_joining;
    if (!grpc_client_trouble(client, 0, &trouble)) {
        buf_text(&list, endpoint);
        if (!knows_members || !append_voters(client, timeout_ms, &list)) {
            buf_printf(&list, ",%s", cli->credentials.endpoints);
        }
    }
    grpc_status_deinit(&status);
    grpc_client_destroy(&client);
    return list.len ? buf_take_text(&list) : NULL;
}

char *local_member_endpoints(cli_t *cli)
{
    bool verifies_secret = cli->tls.name && !flags_bool(&cli->flags, "insecure-skip-tls-verify");
    if (!cli->credentials.cluster.ca_key || !cli->credentials.endpoints || !verifies_secret) {
        return NULL;
    }
    strings_t stored = {0};
    strings_t ports = {0};
    strings_t candidates = {0};
    strings_add(&stored, cli->credentials.endpoints);
    endpoints_normalize(&stored);
    endpoints_list_ports(&stored, &ports);
    list_candidates(&ports, &candidates);
    char *found = NULL;
    /* Only a process that accepts connections and does not answer uses up this time. */
    int64_t left_ms = flags_duration_ns(&cli->flags, "dial-timeout") / NS_PER_MS;
    int64_t end_ms = cli_now_ms() + left_ms;
    for (size_t i = 0; i < candidates.n && !found && left_ms > 0; i++) {
        found = ask(cli, candidates.items[i], left_ms);
        left_ms = end_ms - cli_now_ms();
    }
    strings_deinit(&candidates);
    strings_deinit(&ports);
    strings_deinit(&stored);
    return found;
}
