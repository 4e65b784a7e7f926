#include "cli/diagnosis.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "cli/endpoints.h"
#include "cli/environment.h"
#include "cli/hints.h"
#include "cli/leader.h"
#include "cli/print/screen_text.h"
#include "cli/product.h"
#include "cli/zmq_port.h"
#include "client/grpc/grpc_sniff.h"
#include "net/wait_reason_shell.h"

#define ANSWER_MS 500 /* a healthy member answers from memory */

/* Remedies for TLS errors. make-mirror has a second set of flags with the prefix "dest-". */
static const struct {
    const char *reason; /* substring of the error */
    const char *before, *flag, *after;
} remedies[] = {
    {"signed by unknown authority", "check that its CA is in ", "cacert", " or --credentials"},
    {"certificate required", "", "cert", " or --credentials supplies a client certificate"},
    {"unknown certificate authority", "the server does not trust the CA that signed ", "cert", ""},
    {"certificate is valid for ", "use an endpoint whose host is in the certificate", "", ""},
    {"no application protocol", "this may be a peer port or another kind of server", "", ""},
    {"only with TLS", "a cluster with a secret needs QUORAL_CREDENTIALS", "", ""},
    {"any IP SANs", "use an endpoint whose host is in the certificate", "", ""},
};

static void print_remedy(const cli_t *cli, const char *reason)
{
    if (cli->tls.name && strcmp(cli->command, "make-mirror") != 0) {
        if (strstr(reason, "signed by unknown authority")) {
            (void)fputs(" (the credentials belong to another cluster, or to an earlier secret)",
                        cli->err);
            return;
        }
        if (strstr(reason, "expired certificate")) {
            (void)fputs(" (the credential has expired: create a new one)", cli->err);
            return;
        }
    }
    const char *dashes = strcmp(cli->command, "make-mirror") == 0 ? "--[dest-]" : "--";
    for (size_t i = 0; i < sizeof remedies / sizeof remedies[0]; i++) {
        if (strstr(reason, remedies[i].reason) != NULL) {
            const char *flag = remedies[i].flag;
            fprintf(cli->err, " (%s%s%s%s)", remedies[i].before, flag[0] ? dashes : "", flag,
                    remedies[i].after);
            return;
        }
    }
}

/* Names the member's ZeroMQ port that a gRPC connection has reached, or returns NULL. A port with CURVE may close the
 * connection before its greeting arrives. */
static const char *name_zmq_port(const grpc_trouble_t *trouble)
{
    if (!trouble->is_zmtp && strstr(trouble->reason, "without an answer") == NULL) {
        return NULL;
    }
    switch (zmq_port_kind(trouble->endpoint)) {
    case CLIENT_PORT_PEER: return "peer port";
    case CLIENT_PORT_NATIVE: return "ZeroMQ port";
    case CLIENT_PORT_PUBLISHER: return "publish port";
    case CLIENT_PORT_ENCRYPTED: return "ZeroMQ or peer port that requires CURVE keys";
    default: return NULL;
    }
}

/* A credentials file keeps the addresses that the members had when it was created. */
static bool is_from_credentials(const cli_t *cli, const char *endpoint)
{
    return cli->credentials.endpoints && strstr(cli->credentials.endpoints, endpoint) &&
           !cli->has_local_member && cli->has_default_endpoints &&
           !environment_get(cli->env, "QUORAL_ENDPOINTS");
}

static void collect_wait_reason(void *reasons, slice_t text)
{
    buf_t escaped = {0};
    screen_escape(&escaped, text, "", (locale_t)0);
    char *reason = buf_take_text(&escaped);
    strings_add(reasons, reason);
    free(reason);
}

/* Prints why members on this machine wait, each reason once per command. Returns whether any does. */
static bool explain_waiting(cli_t *cli)
{
    strings_t ports = {0};
    strings_t reasons = {0};
    endpoints_list_ports(flags_strings(&cli->flags, "endpoints"), &ports);
    for (size_t i = 0; i < ports.n; i++) {
        wait_reason_query(ports.items[i], collect_wait_reason, &reasons);
    }
    for (size_t i = 0; i < reasons.n; i++) {
        if (!strings_contain(cli->wait_reasons.items, cli->wait_reasons.n, reasons.items[i])) {
            fprintf(cli->err, "Warning: on this machine, %s\n", reasons.items[i]);
            strings_add(&cli->wait_reasons, reasons.items[i]);
        }
    }
    bool is_waiting = reasons.n > 0;
    strings_deinit(&reasons);
    strings_deinit(&ports);
    return is_waiting;
}

void diagnosis_print(void *arg, const grpc_client_t *client)
{
    cli_t *cli = arg;
    bool may_have_moved = false;
    bool may_wait = false;
    fflush(cli->out);
    for (size_t i = 0; i < grpc_client_endpoints(client); i++) {
        grpc_trouble_t trouble;
        if (!grpc_client_trouble(client, i, &trouble)) {
            continue;
        }
        const char *port = name_zmq_port(&trouble);
        if (port != NULL) {
            fprintf(cli->err,
                    "Warning: %s: answers, but it is a %s; use the client port (default 2379)\n",
                    trouble.endpoint, port);
        } else {
            fprintf(cli->err, "Warning: %s: %s", trouble.endpoint, trouble.reason);
            print_remedy(cli, trouble.reason);
            fputc('\n', cli->err);
        }
        if (!trouble.is_hopeless && is_from_credentials(cli, trouble.endpoint)) {
            may_wait |= trouble.is_refused;
            may_have_moved = true;
        }
    }
    if (explain_waiting(cli)) {
        return;
    }
    if (may_wait) {
        (void)fputs(
            "Warning: a member refuses connections while it is stopped, or waits to form or "
            "join a cluster; for the reason, read its log or run quoralctl as root on its "
            "machine\n",
            cli->err);
    }
    if (may_have_moved) {
        (void)fputs("Warning: if a member's address has changed since the credentials file was "
                    "created, pass --endpoints (or --cluster, to an endpoint command) or create "
                    "a new file\n",
                    cli->err);
    }
}

/* Describes what is at the address, or returns NULL if it may be a ZeroMQ request port. The text is static or belongs
 * to `client`. */
static const char *describe_port(const grpc_client_t *client, client_port_kind_t port,
                                 bool *is_wrong_port_p)
{
    grpc_trouble_t trouble;
    bool has_trouble = grpc_client_trouble(client, 0, &trouble);
    *is_wrong_port_p = !has_trouble || trouble.is_hopeless;
    if (!has_trouble) {
        return "answers, but it is a client port; pass it with --endpoints instead";
    }
    if (strcmp(trouble.reason, grpc_sniff_reason(GRPC_PROTOCOL_TLS)) == 0) {
        return "answers, but only with TLS; if it is a client port, pass it with --endpoints "
               "instead";
    }
    if (!trouble.is_zmtp) {
        return trouble.reason;
    }
    if (port == CLIENT_PORT_PUBLISHER) {
        return "answers, but it is a publish port; use the ZeroMQ request port (default 2381)";
    }
    return port == CLIENT_PORT_PEER
               ? "answers, but it is a peer port; use the ZeroMQ request port (default 2381)"
               : NULL;
}

/* Probes with gRPC to identify other kinds of port. It skips a ZeroMQ request port, which would count the probe as a
 * refused connection and trigger an alert, and a port with CURVE, for which libquoral reports the cause. */
static native_diagnosis_t probe_native(cli_t *cli, const char *address)
{
    client_port_kind_t port = zmq_port_kind(address);
    if (port == CLIENT_PORT_NATIVE || port == CLIENT_PORT_ENCRYPTED) {
        return NATIVE_MAY_ANSWER;
    }
    grpc_client_t *client = product_connect(NULL, address, ANSWER_MS);
    if (client == NULL) {
        return NATIVE_MAY_ANSWER;
    }
    bool is_hopeless = false;
    quoral__member_response__free_unpacked(product_ask(client, ANSWER_MS), NULL);
    const char *reason = describe_port(client, port, &is_hopeless);
    if (reason != NULL) {
        fprintf(cli->err, "Warning: %s: %s\n", address, reason);
    }
    grpc_client_destroy(&client);
    return reason == NULL ? NATIVE_MAY_ANSWER : is_hopeless ? NATIVE_WRONG_PORT : NATIVE_REFUSED;
}

native_diagnosis_t diagnosis_print_native(cli_t *cli, const char *endpoints)
{
    static const char tcp[] = "tcp://";
    strings_t list = {0};
    native_diagnosis_t least = NATIVE_WRONG_PORT;
    bool may_be_confined = false;
    strings_add(&list, endpoints);
    endpoints_normalize(&list);
    for (size_t i = 0; i < list.n; i++) {
        const char *address = list.items[i];
        address += strncasecmp(address, tcp, strlen(tcp)) == 0 ? strlen(tcp) : 0;
        native_diagnosis_t trouble = probe_native(cli, address);
        least = trouble < least ? trouble : least;
        may_be_confined |= strncmp(address, "127.0.0.1:", strlen("127.0.0.1:")) != 0;
    }
    strings_deinit(&list);
    if (least == NATIVE_REFUSED && !explain_waiting(cli) && may_be_confined &&
        !cli->credentials.user) {
        (void)fputs("Warning: " DIAGNOSIS_LOOPBACK_REMEDY "\n", cli->err);
    }
    return least;
}

void diagnosis_check_leader_at(cli_t *cli, const char *endpoint)
{
    grpc_client_t *client = product_connect(&cli->tls, endpoint, ANSWER_MS);
    grpc_status_t status = {0};
    leader_state_t state = {0};
    if (client == NULL) {
        return;
    }
    int rc = leader_query(client, ANSWER_MS, &state, &status);
    grpc_status_deinit(&status);
    grpc_client_destroy(&client);
    if (rc == 0 && state.conflict) {
        fprintf(cli->err, "Warning: %s: %s\n", endpoint, conflict_explain(state.conflict));
    } else if (rc == 0 && !state.has_leader) {
        fprintf(cli->err,
                "Warning: %s: has no leader; it cannot reach a majority of the members, or an "
                "election is in progress\n",
                endpoint);
    } else if (rc == 0 && state.is_joining) {
        fprintf(cli->err, "Warning: %s: is still catching up after joining the cluster\n",
                endpoint);
    }
}

void diagnosis_check_leaders(cli_t *cli, const grpc_client_t *client)
{
    for (size_t i = 0; i < grpc_client_endpoints(client); i++) {
        grpc_trouble_t trouble;
        if (!grpc_client_trouble(client, i, &trouble)) {
            diagnosis_check_leader_at(cli, trouble.endpoint);
        } else if (trouble.is_refused) {
            (void)explain_waiting(cli); /* the reason may have changed since diagnosis_print */
        }
    }
}

void diagnosis_explain(cli_t *cli, const grpc_client_t *client, const grpc_status_t *status)
{
    if (status->code == GRPC_DEADLINE_EXCEEDED || status->code == GRPC_UNAVAILABLE) {
        diagnosis_check_leaders(cli, client);
    }
    if (cli_is_error(status, API_USER_EMPTY)) {
        hint_login(cli->err);
    } else if (cli_is_error(status, API_INVALID_AUTH_MGMT)) {
        hint_auth_management(cli->err);
    } else if (cli_is_error(status, API_NOT_CAPABLE)) {
        hint_versions(cli->err);
    } else if (cli_is_error(status, API_RETRY_ELSEWHERE)) {
        (void)fputs(
            "Warning: the member is behind the others; add their addresses to --endpoints, and run "
            "\"endpoint overview\" for the cause\n",
            cli->err);
    }
}
