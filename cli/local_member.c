#include "cli/local_member.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <inttypes.h>
#include <net/if.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/endpoints.h"
#include "cli/leader.h"
#include "cli/environment.h"
#include "cli/member_config.h"
#include "cli/product.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/connection/client_lookup_shell.h"
#include "net/local_address_shell.h"
#include "net/wait_reason_shell.h"

enum { QUICK_SEARCH_MS = 200, RETRY_MS = 100 };

typedef struct {
    cli_t *cli;
    int64_t timeout_ms;
    strings_t stored, ports; /* of the credentials file */
    grpc_client_t *client;   /* of the local member, if it answers */
    char *endpoint;          /* likewise */
    bool knows_members;
    bool is_slow;        /* a process on this machine has not answered in time */
    bool is_waiting;     /* a local member has not opened its client port yet */
    bool is_applying;    /* it waits to be admitted to a cluster with `cluster_id` */
    uint64_t cluster_id; /* at the file's addresses, or 0 */
} local_search_t;

/* ---- the member on this machine ---- */

static void add_candidates(strings_t *list, const char *host, const strings_t *ports)
{
    for (size_t i = 0; i < ports->n; i++) {
        char *url = host_port_join("https", host, ports->items[i]);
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

/* The TLS handshake proves that the server has this secret. */
static void find_member(local_search_t *self, int64_t timeout_ms)
{
    strings_t candidates = {0};
    list_candidates(&self->ports, &candidates);
    /* Only a process that accepts connections and does not answer uses up this time. */
    int64_t left_ms = timeout_ms;
    int64_t end_ms = cli_now_ms() + left_ms;
    for (size_t i = 0; i < candidates.n && !self->client && left_ms > 0; i++) {
        leader_state_t state = {0};
        grpc_status_t status = {0};
        grpc_trouble_t trouble;
        self->client = product_connect(&self->cli->tls, candidates.items[i], left_ms);
        self->knows_members = self->client &&
                              leader_query(self->client, left_ms, &state, &status) == 0 &&
                              !state.is_joining;
        if (self->client && !grpc_client_trouble(self->client, 0, &trouble)) {
            self->endpoint = xstrdup(candidates.items[i]);
        } else {
            grpc_client_destroy(&self->client);
        }
        grpc_status_deinit(&status);
        left_ms = end_ms - cli_now_ms();
    }
    self->is_slow = !self->client && left_ms <= 0;
    strings_deinit(&candidates);
}

/* A member that has applied to a cluster starts its reason with that cluster's ID (server/joining/joiner_apply.c). */
static void note_waiting(void *context, slice_t reason)
{
    local_search_t *self = context;
    char *start = xasprintf("join a cluster: cluster %" PRIx64 " ", self->cluster_id);
    self->is_waiting = true;
    self->is_applying |= memmem(reason.data, reason.len, start, strlen(start)) != NULL;
    free(start);
}

static void find_waiting_member(local_search_t *self)
{
    for (size_t i = 0; i < self->ports.n && !self->client; i++) {
        wait_reason_query(self->ports.items[i], note_waiting, self);
    }
}

/* The package's standalone member has no secret, and does not count. */
static bool has_configured_member(const cli_t *cli)
{
    member_config_t config;
    member_config_init(&config, cli->env);
    bool has_secret = config.has_secret;
    member_config_deinit(&config);
    return has_secret;
}

/* ---- what a member knows, also without a quorum ---- */

/* Returns the response, or NULL. */
static void *query(const local_search_t *self, grpc_client_t *client, const char *path,
                   const ProtobufCMessage *request, const ProtobufCMessageDescriptor *type)
{
    ProtobufCMessage *response = NULL;
    grpc_status_t status = {0};
    grpc_client_stay(client);
    int rc = grpc_client_call(client, path, request, type, self->timeout_ms, &response, &status);
    grpc_status_deinit(&status);
    return rc ? NULL : response;
}

static Etcdserverpb__MemberListResponse *list_members(const local_search_t *self,
                                                      grpc_client_t *client)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    return query(self, client, "/etcdserverpb.Cluster/MemberList", &request.base,
                 &etcdserverpb__member_list_response__descriptor);
}

/* Returns the cluster and history IDs as text, or NULL. A forced copy differs only in the latter. */
static char *identify(const local_search_t *self, grpc_client_t *client)
{
    Quoral__OverviewRequest request = QUORAL__OVERVIEW_REQUEST__INIT;
    request.only_this_member = true;
    Quoral__OverviewResponse *response =
        query(self, client, "/quoral.Native/Overview", &request.base,
              &quoral__overview_response__descriptor);
    buf_t text = {0};
    for (size_t i = 0; response && response->header && i < response->n_members; i++) {
        if (response->members[i]->id == response->header->member_id) {
            buf_number(&text, response->header->cluster_id);
            buf_printf(&text, " %s", response->members[i]->history);
        }
    }
    quoral__overview_response__free_unpacked(response, NULL);
    return text.len ? buf_take_text(&text) : NULL;
}

/* Returns the endpoints of the local member and the other voters, or NULL if it does not list them. */
static char *list_voters(const local_search_t *self)
{
    Etcdserverpb__MemberListResponse *list =
        self->knows_members ? list_members(self, self->client) : NULL;
    if (!list) {
        return NULL;
    }
    buf_t out = {0};
    buf_text(&out, self->endpoint);
    for (size_t i = 0; list->header && i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        const char *url = endpoints_choose_url(member);
        if (url && !member->islearner && member->id != list->header->member_id) {
            buf_printf(&out, ",%s", url);
        }
    }
    etcdserverpb__member_list_response__free_unpacked(list, NULL);
    return buf_take_text(&out);
}

/* ---- the cluster at the file's addresses ---- */

/* Returns whether a URL leads to this machine. It resolves names until `end_ms`. */
static bool has_own_address(char *const *urls, size_t count, int64_t end_ms)
{
    bool is_own = false;
    for (size_t i = 0; i < count && !is_own; i++) {
        grpc_endpoint_t parsed;
        struct addrinfo *found = NULL;
        client_lookup_t *lookup = grpc_endpoint_parse(urls[i], &parsed) == 0 && parsed.port
                                      ? client_lookup_new(parsed.host, parsed.port, &found)
                                      : NULL;
        struct pollfd done = {.fd = lookup ? client_lookup_fd(lookup) : -1, .events = POLLIN};
        int64_t left_ms = end_ms - cli_now_ms();
        if (lookup && left_ms > 0 && poll(&done, 1, (int)left_ms) > 0) {
            found = client_lookup_take(lookup);
        }
        for (const struct addrinfo *item = found; item && !is_own; item = item->ai_next) {
            struct in6_addr address;
            is_own = local_address_read(item->ai_addr, &address) && local_address_is_own(&address);
        }
        free(found);
        client_lookup_destroy(&lookup);
        grpc_endpoint_deinit(&parsed);
    }
    return is_own;
}

/* Needs evidence: the cluster answers, is not the local member's, and has no member on this machine. */
static bool is_other_cluster(local_search_t *self)
{
    grpc_client_t *client = product_connect_any(
        &self->cli->tls, (const char *const *)self->stored.items, self->stored.n, self->timeout_ms);
    char *theirs = client ? identify(self, client) : NULL;
    self->cluster_id = theirs ? strtoull(theirs, NULL, 10) : 0;
    char *ours = theirs && self->client ? identify(self, self->client) : NULL;
    Etcdserverpb__MemberListResponse *list =
        theirs && !(ours && strcmp(ours, theirs) == 0) ? list_members(self, client) : NULL;
    int64_t end_ms = cli_now_ms() + self->timeout_ms;
    bool is_other = list != NULL;
    for (size_t i = 0; is_other && i < list->n_members; i++) {
        is_other =
            !has_own_address(list->members[i]->peerurls, list->members[i]->n_peerurls, end_ms);
    }
    etcdserverpb__member_list_response__free_unpacked(list, NULL);
    free(ours);
    free(theirs);
    grpc_client_destroy(&client);
    return is_other;
}

static bool has_member(const local_search_t *self)
{
    return self->client || self->is_waiting || self->is_slow || has_configured_member(self->cli);
}

static bool is_pending(const local_search_t *self)
{
    return !self->client && !self->is_applying && (self->is_waiting || self->is_slow);
}

/* Gives a member that is starting or slow time to show that it belongs to the cluster. */
static bool remains_other_cluster(local_search_t *self)
{
    if (!is_pending(self)) {
        return true;
    }
    int64_t end_ms = cli_now_ms() + self->timeout_ms;
    while (is_pending(self) && cli_now_ms() < end_ms) {
        (void)poll(NULL, 0, RETRY_MS);
        find_member(self, self->timeout_ms);
        find_waiting_member(self);
    }
    /* A cluster that has stopped answering leaves the earlier result in place. */
    return has_member(self) && (is_other_cluster(self) || self->cluster_id == 0);
}

/* A stopped member may have been retired, so it causes only a warning. So does one that applies to this cluster ID,
 * which a forced copy has too. */
static int check_stored(local_search_t *self)
{
    cli_t *cli = self->cli;
    find_waiting_member(self);
    if (!has_member(self) || !is_other_cluster(self) || !remains_other_cluster(self)) {
        return EXIT_DONE;
    }
    if (self->client || (self->is_waiting && !self->is_applying)) {
        return cli_fail(cli, EXIT_BAD_CONNECTION,
                        "the credentials file leads to a cluster that this machine's member does "
                        "not belong to, so nothing was done. Choose this member with "
                        "--endpoints=%s%s, or that cluster with --endpoints=%s",
                        self->client ? self->endpoint : "localhost:",
                        self->client ? "" : self->ports.items[0], cli->credentials.endpoints);
    }
    (void)fprintf(cli->err,
                  "Warning: this command goes to the cluster at %s, which has no member on this "
                  "machine; the member that is configured here %s\n",
                  cli->credentials.endpoints,
                  self->is_applying ? "is waiting to join" : "does not answer");
    return EXIT_DONE;
}

int local_member_endpoints(cli_t *cli, bool has_native_endpoints, char **endpoints_p)
{
    const credentials_file_t *file = &cli->credentials;
    bool verifies_secret = cli->tls.name && !flags_bool(&cli->flags, "insecure-skip-tls-verify");
    bool is_secret = file->cluster.ca_key != NULL;
    *endpoints_p = NULL;
    if (!file->endpoints || !verifies_secret || strcmp(file->user, "root") != 0) {
        return EXIT_DONE;
    }
    local_search_t self = {
        .cli = cli, .timeout_ms = flags_duration_ns(&cli->flags, "dial-timeout") / NS_PER_MS};
    strings_add(&self.stored, file->endpoints);
    endpoints_normalize(&self.stored);
    endpoints_list_ports(&self.stored, &self.ports);
    bool needs_check =
        !has_native_endpoints && !has_own_address(self.stored.items, self.stored.n, 0);
    if (is_secret || needs_check) {
        find_member(&self, is_secret ? self.timeout_ms : QUICK_SEARCH_MS);
    }
    *endpoints_p = is_secret && self.client ? list_voters(&self) : NULL;
    int code = *endpoints_p || !needs_check ? EXIT_DONE : check_stored(&self);
    if (is_secret && self.client && !*endpoints_p) {
        *endpoints_p = xasprintf("%s,%s", self.endpoint, file->endpoints);
    }
    grpc_client_destroy(&self.client);
    free(self.endpoint);
    strings_deinit(&self.ports);
    strings_deinit(&self.stored);
    return code;
}
