/* The endpoints of a new credentials file. Those that quoralctl itself uses are unsuitable: they are often localhost, a
 * tunnel or a single member. */
#include <arpa/inet.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/cluster.h"
#include "cli/commands/credentials.h"
#include "cli/endpoints.h"
#include "cli/native.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/client_endpoints.h"
#include "net/urls.h"

static char *join(char *const *items, size_t count)
{
    buf_t text = {0};
    for (size_t i = 0; i < count; i++) {
        buf_printf(&text, "%s%s", i ? "," : "", items[i]);
    }
    return count ? buf_take_text(&text) : NULL;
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
    file->endpoints = join(list.items, list.n);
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

/* Returns whether the URL leads to this member only on its own machine. */
static bool is_local(const char *url)
{
    urls_t parsed = {0};
    struct in_addr address;
    free(urls_parse_each(&parsed, &url, 1));
    const char *host =
        parsed.count && !url_is_unix(parsed.items) ? parsed.items->host : "localhost";
    bool is_it = strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0 ||
                 url_host_is_any(host) ||
                 (inet_pton(AF_INET, host, &address) == 1 &&
                  ntohl(address.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET);
    urls_deinit(&parsed);
    return is_it;
}

/* Returns the voter's best client URL. Replicas get NULL: they come and go, and the libraries learn them anyway. */
static const char *choose_url(const Etcdserverpb__Member *member)
{
    const char *best = NULL;
    for (size_t i = 0; i < member->n_clienturls && !member->islearner; i++) {
        if (!best || (is_local(best) && !is_local(member->clienturls[i]))) {
            best = member->clienturls[i];
        }
    }
    return best;
}

typedef struct {
    Quoral__EndpointsResponse *response;
    bool is_done;
} endpoints_query_t;

static void on_message(void *arg, const uint8_t *message, size_t size)
{
    endpoints_query_t *self = arg;
    if (!self->response) {
        self->response = quoral__endpoints_response__unpack(NULL, size, message);
    }
}

static void on_done(void *arg, const grpc_status_t *status)
{
    (void)status;
    ((endpoints_query_t *)arg)->is_done = true;
}

/* Returns the ZeroMQ endpoints that a --join cluster stores, including those of members that are down, or NULL. */
static Quoral__EndpointsResponse *fetch_stored(const cli_t *cli)
{
    endpoints_query_t query = {0};
    const grpc_stream_cfg_t cfg = {.path = "/quoral.Native/Endpoints",
                                   .timeout_ms = cli_command_timeout_ms(cli),
                                   .on_message = on_message,
                                   .on_done = on_done,
                                   .arg = &query};
    Quoral__EndpointsRequest request = QUORAL__ENDPOINTS_REQUEST__INIT;
    grpc_client_stay(cli->client);
    grpc_stream_t *stream = grpc_client_start(cli->client, &cfg);
    grpc_stream_send_message(stream, &request.base);
    grpc_stream_close_send(stream);
    while (!query.is_done && !query.response) {
        grpc_client_run(cli->client, -1);
    }
    if (!query.is_done) {
        grpc_stream_cancel(stream);
    }
    return query.response;
}

/* Returns the member's ZeroMQ port on the host of `url`, or NULL. The caller frees it. */
static char *find_native(cli_t *cli, const Quoral__EndpointsResponse *stored, uint64_t id,
                         const char *url)
{
    const char *host = strstr(url, "://");
    const char *host_end = strrchr(url, ':');
    for (size_t i = 0; stored && host && host_end > host && i < stored->n_endpoints; i++) {
        const char *port = strrchr(stored->endpoints[i]->url, ':');
        if (stored->endpoints[i]->id == id && port) {
            return xasprintf("tcp%.*s%s", (int)(host_end - host), host, port);
        }
    }
    return native_learn_endpoint(cli, url);
}

static void use_members(cli_t *cli, const Etcdserverpb__MemberListResponse *members,
                        credentials_file_t *file)
{
    Quoral__EndpointsResponse *stored = fetch_stored(cli);
    strings_t urls = {0};
    strings_t natives = {0};
    bool has_local = false;
    for (size_t i = 0; i < members->n_members; i++) {
        const char *url = choose_url(members->members[i]);
        if (!url) {
            continue;
        }
        strings_add(&urls, url);
        has_local |= is_local(url);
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
    if (has_local) {
        (void)fputs("Warning: members advertise loopback addresses, which do not work from other "
                    "machines; see "
                    "--advertise-endpoints and --advertise-native-endpoints\n",
                    cli->err);
    }
    file->endpoints = file->endpoints ? file->endpoints : join(urls.items, urls.n);
    file->native_endpoints =
        file->native_endpoints ? file->native_endpoints : join(natives.items, natives.n);
    strings_deinit(&urls);
    strings_deinit(&natives);
    quoral__endpoints_response__free_unpacked(stored, NULL);
}

int credentials_find_endpoints(cli_t *cli, credentials_file_t *file)
{
    Etcdserverpb__MemberListResponse *members = NULL;
    char *error = read_flags(cli, file);
    if (error || (file->endpoints && file->native_endpoints)) {
        return credentials_report(cli, EXIT_BAD_ARGS, error);
    }
    if (cluster_fetch_members(cli, false, &members, &error) == 0) {
        use_members(cli, members, file);
        etcdserverpb__member_list_response__free_unpacked(members, NULL);
    }
    return credentials_report(cli, EXIT_ERROR, error);
}
