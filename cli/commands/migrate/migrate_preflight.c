/* Checks that the copy is protected, and lists what the switch would break, by connecting to both clusters as etcd's
 * clients do. */
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/migrate/migrator.h"
#include "cli/leader.h"
#include "cli/product.h"
#include "cli/service/service_probe.h"
#include "cli/shell_word.h"
#include "client/grpc/grpc_endpoint.h"
#include "etcd/auth.pb-c.h"

enum { ANSWER_S = 60, POLL_MS = 10 };

#define WARN(self, ...) ((self)->has_warnings = true, migrator_say(self, "Warning: " __VA_ARGS__))

/* ---- TLS ---- */

/* Whether etcd's endpoints use TLS. As in clientv3, the first one decides. */
static bool etcd_has_tls(const migrator_t *self)
{
    grpc_endpoint_t first;
    bool has_tls = self->etcd_tls.is_wanted;
    if (grpc_endpoint_parse(flags_strings(&self->cli->flags, "from")->items[0], &first) == 0) {
        has_tls = first.security == GRPC_SECURITY_BY_SETTINGS ? has_tls
                                                              : first.security == GRPC_SECURITY_TLS;
        grpc_endpoint_deinit(&first);
    }
    return has_tls;
}

/* Connects to each endpoint in `flag` with other TLS settings. Returns why one of them rejects those, which the caller
 * frees, or NULL. An endpoint that is down does not count. The optional *is_alert_p is set if it sent a TLS alert. */
static char *find_rejection(const migrator_t *self, const char *flag, grpc_tls_t *tls,
                            bool *is_alert_p)
{
    const strings_t *endpoints = flags_strings(&self->cli->flags, flag);
    int64_t timeout_ms = cli_command_timeout_ms(self->cli);
    char *reason = NULL;
    for (size_t i = 0; i < endpoints->n && !reason; i++) {
        grpc_client_t *client =
            product_connect(tls, migrator_without_scheme(endpoints->items[i]), timeout_ms);
        grpc_status_t status = {0};
        grpc_trouble_t trouble;
        if (client && leader_query(client, timeout_ms, &(leader_state_t){0}, &status) &&
            grpc_client_trouble(client, 0, &trouble) && trouble.is_hopeless) {
            reason = xasprintf("%s: %s", trouble.endpoint, trouble.reason);
            if (is_alert_p) {
                *is_alert_p = trouble.is_rejected;
            }
        }
        grpc_status_deinit(&status);
        grpc_client_destroy(&client);
    }
    return reason;
}

/* A probe sends no secrets, so it does not verify the server. */
static grpc_tls_t anonymous_tls(void)
{
    char *error = NULL;
    grpc_tls_t tls = {.is_wanted = true,
                      .files = tls_files_new(&(tls_paths_t){0}, &(tls_cfg_t){0}, &error)};
    free(error);
    return tls;
}

static bool requires_certificate(const migrator_t *self, const char *flag)
{
    grpc_tls_t tls = anonymous_tls();
    bool is_required = false;
    char *reason = tls.files ? find_rejection(self, flag, &tls, &is_required) : NULL;
    grpc_tls_deinit(&tls);
    free(reason);
    return is_required;
}

static bool etcd_requires_certificate(const migrator_t *self)
{
    return etcd_has_tls(self) && flags_string(&self->cli->flags, "from-cert")[0] &&
           requires_certificate(self, "from");
}

static void check_tls(migrator_t *self)
{
    bool has_tls = etcd_has_tls(self);
    self->etcd_tls.is_wanted = has_tls; /* the probes' addresses have no scheme */
    char *reason = find_rejection(self, "endpoints", &self->etcd_tls, NULL);
    if (reason) {
        WARN(self,
             "clients that connect %s cannot connect to Quoral (%s). Give Quoral etcd's client "
             "settings, or "
             "reconfigure every client. See docs/guides/migrating.md.",
             has_tls ? "with etcd's TLS settings" : "to etcd without TLS", reason);
    }
    free(reason);
    bool etcd_requires = etcd_requires_certificate(self);
    if (etcd_requires == requires_certificate(self, "endpoints")) {
        return;
    }
    if (etcd_requires) {
        WARN(self, "etcd requires a client certificate, but Quoral does not. Clients that log in "
                   "with etcd's "
                   "certificates need its --trusted-ca-file and --client-cert-auth on Quoral.");
    } else {
        WARN(self,
             "Quoral refuses clients without a certificate. If etcd's clients log in with a "
             "password, restart "
             "the members %s before you switch.",
             self->cli->credentials.user ? "with --allow-password-login"
                                         : "without --trusted-ca-file and --client-cert-auth");
    }
}

/* ---- authentication ---- */

/* Each etcd branch added the checks for MemberList, Compact and the other calls together, so one read reveals them all.
 * The invalid token keeps a client certificate from serving as the login. */
static bool check_open_calls(migrator_t *self)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    grpc_status_t status = {0};
    grpc_client_set_token(self->etcd.client, "none");
    if (grpc_client_call(self->etcd.client, "/etcdserverpb.Cluster/MemberList", &request.base,
                         &etcdserverpb__member_list_response__descriptor,
                         cli_command_timeout_ms(self->cli), &response, &status) == 0) {
        WARN(self, "this etcd lets any client compact, and answers some calls without a login, "
                   "such as member list, "
                   "alarm list and lease keepalives. Quoral requires the root role to compact, and "
                   "a login for "
                   "those calls. Check your maintenance jobs and monitoring.");
    }
    protobuf_c_message_free_unpacked(response, NULL);
    grpc_status_deinit(&status);
    grpc_client_stay(self->etcd.client);
    grpc_client_set_token(self->etcd.client, NULL);
    return !self->cli->login_there.user || migrator_log_in(self, &self->etcd);
}

static bool check_auth(migrator_t *self)
{
    if (!self->auth.is_enabled && self->quoral_has_auth) {
        WARN(self, "Quoral has authentication enabled, but etcd does not. Every client will need a "
                   "password or a "
                   "credential.");
    }
    return !self->auth.is_enabled || check_open_calls(self);
}

/* ---- protection ---- */

static bool answers(const migrator_t *self, const char *endpoint, grpc_tls_t *tls)
{
    int64_t timeout_ms = cli_command_timeout_ms(self->cli);
    grpc_client_t *client = product_connect(tls, migrator_without_scheme(endpoint), timeout_ms);
    grpc_status_t status = {0};
    bool has_answered = client && !leader_query(client, timeout_ms, &(leader_state_t){0}, &status);
    grpc_status_deinit(&status);
    grpc_client_destroy(&client);
    return has_answered;
}

/* Returns one of Quoral's endpoints that answers a client without a certificate, or NULL. */
static const char *find_open_endpoint(const migrator_t *self)
{
    const strings_t *endpoints = flags_strings(&self->cli->flags, "endpoints");
    grpc_tls_t tls = anonymous_tls();
    const char *open = NULL;
    for (size_t i = 0; i < endpoints->n && !open; i++) {
        const char *endpoint = endpoints->items[i];
        open = answers(self, endpoint, &tls) || answers(self, endpoint, &(grpc_tls_t){0}) ? endpoint
                                                                                          : NULL;
    }
    grpc_tls_deinit(&tls);
    return open;
}

/* Returns "quoralctl" with the flags that led this command to Quoral. The caller frees it. */
static char *describe_tool(const cli_t *cli)
{
    static const char *const names[] = {"endpoints",
                                        "discovery-srv",
                                        "discovery-srv-name",
                                        "credentials",
                                        "cacert",
                                        "cert",
                                        "key",
                                        "insecure-transport",
                                        "insecure-skip-tls-verify"};
    buf_t out = {0};
    buf_text(&out, "quoralctl");
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const cli_flag_t *flag = flags_find(&cli->flags, names[i], strlen(names[i]));
        if (flag->uses == 0) { /* a variable applies to the next command too */
            continue;
        }
        buf_printf(&out, " --%s=", names[i]);
        if (flag->def->kind != FLAG_STRINGS) {
            bool is_bool = flag->def->kind == FLAG_BOOL;
            shell_word_append(&out, is_bool ? (flag->yes ? "true" : "false") : flag->text);
        }
        for (size_t at = 0; at < flag->strings.n; at++) {
            buf_text(&out, at > 0 ? "," : "");
            shell_word_append(&out, flag->strings.items[at]);
        }
    }
    return buf_take_text(&out);
}

/* Quoral has a user root if an earlier run has copied it. */
static bool refuse_without_auth(migrator_t *self)
{
    Etcdserverpb__AuthRequest empty = ETCDSERVERPB__AUTH_REQUEST__INIT;
    const Etcdserverpb__AuthResponse *users = ASK(self, quoral, "Auth/UserList", empty, auth);
    if (!users) {
        return false;
    }
    bool has_root = strings_contain(users->names, users->n_names, "root");
    char *tool = describe_tool(self->cli);
    migrator_fail(
        self,
        "etcd requires a login, but Quoral does not, so anyone who can reach Quoral could "
        "read the copy\n"
        "Protect Quoral%s, and run this command again:\n"
        "  %s%s%s auth enable",
        has_root ? "" : " with etcd's root password", has_root ? "" : tool,
        has_root ? "" : " user add root && ", tool);
    free(tool);
    return false;
}

bool migrator_check_protection(migrator_t *self)
{
    Etcdserverpb__AuthRequest empty = ETCDSERVERPB__AUTH_REQUEST__INIT;
    const Etcdserverpb__AuthStatusResponse *quoral =
        ASK(self, quoral, "Auth/AuthStatus", empty, auth_status);
    if (!quoral) {
        return false;
    }
    self->quoral_has_auth = quoral->enabled;
    if (self->quoral_has_auth) {
        return true;
    }
    if (self->auth.is_enabled) {
        return refuse_without_auth(self);
    }
    const char *open = etcd_requires_certificate(self) ? find_open_endpoint(self) : NULL;
    return !open || migrator_fail(
                        self,
                        "etcd requires a client certificate, but Quoral at %s does not, so anyone "
                        "who can reach it could read the copy\n"
                        "Restart each member with https:// in --listen-client-urls and with etcd's "
                        "certificates, and run this command again:\n"
                        "  quorald ... --cert-file FILE --key-file FILE --trusted-ca-file FILE "
                        "--client-cert-auth",
                        open);
}

/* ---- older versions ---- */

/* Without TLS, etcd treats all HTTP/2 as gRPC, so this request uses HTTP/1. */
static bool lacks_plain_v2(const char *endpoint, int64_t timeout_ms)
{
    char *url = xasprintf("http://%s/v2/keys", migrator_without_scheme(endpoint));
    char *error = NULL;
    http_probe_target_t target;
    service_probe_t *probe = http_probe_parse_url(url, &target)
                                 ? NULL
                                 : service_probe_new(&target, true, timeout_ms, &error);
    if (probe) {
        service_probe_start(probe);
        while (!service_probe_take_result(probe)) {
            (void)poll(NULL, 0, POLL_MS);
        }
    }
    bool is_missing = probe && service_probe_status(probe) == 404;
    service_probe_destroy(&probe);
    free(error);
    free(url);
    return is_missing;
}

/* Whether a member responds to a v2 request with 404, as it does without --enable-v2. */
static bool lacks_v2(migrator_t *self)
{
    const strings_t *from = flags_strings(&self->cli->flags, "from");
    int64_t timeout_ms = cli_command_timeout_ms(self->cli);
    bool is_missing = false;
    if (!etcd_has_tls(self)) {
        for (size_t i = 0; i < from->n && !is_missing; i++) {
            is_missing = lacks_plain_v2(from->items[i], timeout_ms);
        }
        return is_missing;
    }
    buf_t body = {0};
    grpc_status_t status = {0};
    is_missing = grpc_client_get(self->etcd.client, "/v2/keys", timeout_ms, &body, &status) &&
                 status.code == GRPC_UNIMPLEMENTED;
    grpc_client_stay(self->etcd.client);
    grpc_status_deinit(&status);
    buf_deinit(&body);
    return is_missing;
}

static bool check_version(migrator_t *self)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *etcd =
        ASK(self, etcd, "Maintenance/Status", request, status);
    if (!etcd) {
        return false;
    }
    /* In these versions, an alarm replaces the applier with one that lacks the permission checks, until a restart. */
    if (self->auth.is_enabled && strverscmp(etcd->version, "3.5.36") < 0) {
        WARN(self, "etcd before 3.5.36 stops checking for the root role when an alarm is raised. "
                   "After the switch, "
                   "anyone who can connect to etcd can disable its authentication and read every "
                   "key. Stop or "
                   "restart each etcd member right after the switch, and keep untrusted hosts away "
                   "from it until "
                   "then, or upgrade etcd first.");
    }
    if (strverscmp(etcd->version, "3.6") < 0 && !lacks_v2(self)) {
        WARN(self, "etcd appears to serve the v2 API, which Quoral lacks. v2 keys are not copied, "
                   "and the switch "
                   "does not stop v2 writes. Move any v2 clients to v3 first.");
    }
    return true;
}

bool migrator_preflight(migrator_t *self)
{
    check_tls(self);
    return check_auth(self) && check_version(self);
}

/* ---- the question ---- */

/* A background job would be suspended if it read from its terminal. */
static bool has_terminal(const cli_t *cli)
{
    if (!cli->in || !isatty(fileno(cli->in)) || !isatty(fileno(cli->err))) {
        return false;
    }
    pid_t foreground = tcgetpgrp(fileno(cli->in));
    return foreground < 0 || foreground == getpgrp();
}

/* The question has a time limit, because an unattended script can have a terminal too, as under `ssh -t`. */
bool migrator_confirm(migrator_t *self)
{
    cli_t *cli = self->cli;
    if (!self->has_warnings || !has_terminal(cli)) {
        return true;
    }
    fprintf(
        cli->err,
        "Without an answer, the switch starts in %d seconds. Switch despite these warnings? [y/n] ",
        ANSWER_S);
    fflush(cli->err);
    if (poll(&(struct pollfd){.fd = fileno(cli->in), .events = POLLIN}, 1, ANSWER_S * 1000) == 0) {
        fputc('\n', cli->err);
        return true;
    }
    char answer[8];
    return (fgets(answer, sizeof answer, cli->in) &&
            (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0)) ||
           migrator_fail(self, "the switch was not confirmed\n"
                               "Resolve the warnings, and run this command again.");
}
