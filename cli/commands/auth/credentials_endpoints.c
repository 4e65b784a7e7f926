/* The endpoints of a new credentials file. Those that quoralctl itself uses are unsuitable: they are often localhost, a
 * tunnel or a single member. */
#include <poll.h>
#include <stdlib.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "cli/commands/auth/credentials.h"
#include "cli/commands/cluster/cluster.h"
#include "cli/endpoints.h"
#include "cli/native.h"
#include "cli/streams.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/connection/client_endpoints.h"
#include "messages/endpoint_list.h"

static char *join(char *const *items, size_t count)
{
    return count ? printer_join(items, count, ",") : NULL;
}

/* ---- from the flags ---- */

static char *read_flags(const cli_t *cli, credentials_file_t *file)
{
    strings_t list = {0};
    strings_add(&list, flags_string(&cli->flags, "advertise-endpoints"));
    endpoints_normalize(&list);
    char *error = NULL;
    if (flags_changed(&cli->flags, "advertise-endpoints") &&
        (list.n == 0 || list.n > GRPC_CLIENT_ENDPOINTS_MAX)) {
        error =
            xasprintf("--advertise-endpoints takes 1 to %d endpoints", GRPC_CLIENT_ENDPOINTS_MAX);
    }
    for (size_t i = 0; i < list.n && !error; i++) {
        grpc_endpoint_t parsed;
        if (grpc_endpoint_parse(list.items[i], &parsed) != 0 ||
            parsed.security == GRPC_SECURITY_NONE || strpbrk(list.items[i], " \t")) {
            error = xasprintf("--advertise-endpoints: \"%s\" is not HOST:PORT or https://HOST:PORT",
                              list.items[i]);
        }
        grpc_endpoint_deinit(&parsed);
    }
    file->endpoints = file->endpoints ? file->endpoints : join(list.items, list.n);
    strings_deinit(&list);
    if (!error && flags_changed(&cli->flags, "advertise-native-endpoints")) {
        char *why = client_endpoints_parse(flags_string(&cli->flags, "advertise-native-endpoints"),
                                           &list.items, &list.n);
        error = why ? xasprintf("--advertise-native-endpoints: %s", why) : NULL;
        file->native_endpoints = join(list.items, list.n);
        strings_deinit(&list);
        free(why);
    }
    return error;
}

/* ---- from the cluster ---- */

static bool take_first(void *response_p, const uint8_t *message, size_t size)
{
    *(Quoral__EndpointsResponse **)response_p =
        quoral__endpoints_response__unpack(NULL, size, message);
    return false;
}

/* Returns the ZeroMQ endpoints that a --join cluster stores, including those of members that are down, or NULL. */
static Quoral__EndpointsResponse *fetch_stored(const cli_t *cli)
{
    Quoral__EndpointsRequest request = QUORAL__ENDPOINTS_REQUEST__INIT;
    Quoral__EndpointsResponse *response = NULL;
    grpc_status_t status = {0};
    grpc_client_stay(cli->client);
    (void)streams_read(cli->client, "/quoral.Native/Endpoints", &request.base,
                       cli_command_timeout_ms(cli), take_first, &response, &status);
    grpc_status_deinit(&status);
    return response;
}

/* Returns the member's ZeroMQ port on the host of `url`, or NULL. The caller frees it. */
static char *find_native(cli_t *cli, const Quoral__EndpointsResponse *stored, uint64_t id,
                         const char *url)
{
    const char *mark = strstr(url, "://");
    host_port_t client;
    bool has_port = mark && host_port_split(slice_str(mark + strlen("://")), &client);
    for (size_t i = 0; stored && has_port && i < stored->n_endpoints; i++) {
        host_port_t native;
        if (stored->endpoints[i]->id == id &&
            host_port_split(slice_str(stored->endpoints[i]->url), &native)) {
            buf_t endpoint = {0};
            buf_text(&endpoint, "tcp://");
            host_port_append(&endpoint, client.host, native.port_number);
            return buf_take_text(&endpoint);
        }
    }
    return native_learn_endpoint(cli, url);
}

/* Returns the number of voters that the cluster maintains, or 0 without --join. */
static size_t fetch_target(cli_t *cli)
{
    Quoral__VotersRequest request = QUORAL__VOTERS_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    char *error = NULL;
    size_t target = 0;
    if (cli_call(cli, cli->client, "/quoral.Native/Voters", &request.base,
                 &quoral__voters_response__descriptor, cli_command_timeout_ms(cli),
                 RETRY_REPEATABLE, &response, &error) == 0) {
        target = ((Quoral__VotersResponse *)response)->target;
        protobuf_c_message_free_unpacked(response, NULL);
    }
    free(error);
    return target;
}

static size_t count_urls(const Etcdserverpb__MemberListResponse *members, bool with_replicas)
{
    size_t count = 0;
    for (size_t i = 0; i < members->n_members; i++) {
        count += members->members[i]->n_clienturls > 0 &&
                 (with_replicas || !members->members[i]->islearner);
    }
    return count;
}

/* The file outlives the moment after a first start, a restore or a replacement, when members are still joining. */
static char *await_members(cli_t *cli, size_t target, Etcdserverpb__MemberListResponse **members_p)
{
    enum { POLL_MS = 200 };
    char *error = NULL;
    for (int i = 0;
         cluster_fetch_members(cli, false, members_p, &error) == 0 &&
         i < cli_command_timeout_ms(cli) / POLL_MS && count_urls(*members_p, true) < target;
         i++) {
        etcdserverpb__member_list_response__free_unpacked(*members_p, NULL);
        (void)poll(NULL, 0, POLL_MS);
    }
    return error;
}

/* Which of the two lists omit a member that is down or has not joined yet. */
typedef struct {
    bool client, native;
} omissions_t;

/* Replicas come and go, so they are stored only in place of missing voters. */
static omissions_t use_members(cli_t *cli, const Etcdserverpb__MemberListResponse *members,
                               size_t target, credentials_file_t *file)
{
    Quoral__EndpointsResponse *stored = fetch_stored(cli);
    strings_t urls = {0};
    strings_t natives = {0};
    bool has_local = false;
    size_t seats = count_urls(members, false);
    for (size_t i = 0; i < members->n_members; i++) {
        const char *url = endpoints_choose_url(members->members[i]);
        if (!url || (members->members[i]->islearner && seats++ >= target)) {
            continue;
        }
        strings_add(&urls, url);
        has_local |= endpoints_is_local(url);
        char *native =
            file->native_endpoints ? NULL : find_native(cli, stored, members->members[i]->id, url);
        if (native) {
            strings_add(&natives, native);
        } else if (!file->native_endpoints) {
            (void)fprintf(cli->err,
                          "Warning: %s reported no ZeroMQ port, so the file omits it; see "
                          "--advertise-native-endpoints\n",
                          url);
        }
        free(native);
    }
    if (urls.n < target) {
        (void)fprintf(cli->err,
                      "Warning: only %zu of %zu members have joined, so the file omits the others; "
                      "create it again later\n",
                      urls.n, target);
    }
    if (has_local) {
        (void)fputs("Warning: members advertise loopback addresses, which do not work from other "
                    "machines; see "
                    "--advertise-endpoints and --advertise-native-endpoints\n",
                    cli->err);
    }
    file->endpoints = file->endpoints ? file->endpoints : join(urls.items, urls.n);
    file->native_endpoints =
        file->native_endpoints ? file->native_endpoints : join(natives.items, natives.n);
    omissions_t omits = {.client = urls.n < target,
                         .native = natives.n < target || natives.n < urls.n};
    strings_deinit(&urls);
    strings_deinit(&natives);
    quoral__endpoints_response__free_unpacked(stored, NULL);
    return omits;
}

static int find_lists(cli_t *cli, credentials_file_t *file, omissions_t *omits)
{
    Etcdserverpb__MemberListResponse *members = NULL;
    char *error = read_flags(cli, file);
    if (error || (file->endpoints && file->native_endpoints)) {
        return cli_report(cli, EXIT_BAD_ARGS, error);
    }
    size_t target = fetch_target(cli);
    error = await_members(cli, target, &members);
    if (!error) {
        *omits = use_members(cli, members, target, file);
        etcdserverpb__member_list_response__free_unpacked(members, NULL);
    }
    return cli_report(cli, EXIT_ERROR, error);
}

int credentials_find_endpoints(cli_t *cli, credentials_file_t *file)
{
    return find_lists(cli, file, &(omissions_t){0});
}

/* ---- from the file that is replaced ---- */

static slice_t without_scheme(slice_t endpoint)
{
    const uint8_t *slash = memrchr(endpoint.data, '/', endpoint.len);
    return slash ? slice_skip(endpoint, (size_t)(slash + 1 - endpoint.data)) : endpoint;
}

static bool is_listed(const char *list, slice_t endpoint)
{
    slice_t entry;
    while (endpoint_list_next(&list, &entry)) {
        if (slice_equal(without_scheme(entry), without_scheme(endpoint))) {
            return true;
        }
    }
    return false;
}

/* A list of both members and other addresses is out of date. Any other list may have been chosen: some of the members,
 * or a load balancer. */
static void renew_list(const cli_t *cli, const char *flag, const char *old, bool is_partial,
                       char **current_p)
{
    if (!old || flags_changed(&cli->flags, flag)) {
        return;
    }
    bool has_members = false;
    bool has_others = false;
    slice_t entry;
    for (const char *rest = old; *current_p && endpoint_list_next(&rest, &entry);) {
        *(is_listed(*current_p, entry) ? &has_members : &has_others) = true;
    }
    if (has_members && has_others && !is_partial) {
        (void)fprintf(cli->err, "Replacing the outdated addresses %s; --%s overrides this\n", old,
                      flag);
        return;
    }
    if (has_members && has_others) {
        (void)fprintf(
            cli->err,
            "Keeping %s instead, because the missing members may return; --%s overrides this\n",
            old, flag);
    } else if (has_others) {
        (void)fprintf(cli->err,
                      "Warning: the file keeps %s, which no member advertises; if the members have "
                      "moved, add --%s=%s\n",
                      old, flag, *current_p);
    }
    free(*current_p);
    *current_p = xstrdup(old);
}

int credentials_renew_endpoints(cli_t *cli, const credentials_file_t *old, credentials_file_t *file)
{
    omissions_t omits = {0};
    int code = find_lists(cli, file, &omits);
    if (code == EXIT_DONE) {
        renew_list(cli, "advertise-endpoints", old->endpoints, omits.client, &file->endpoints);
        renew_list(cli, "advertise-native-endpoints", old->native_endpoints, omits.native,
                   &file->native_endpoints);
    }
    return code;
}
