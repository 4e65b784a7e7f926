#include "cli/native.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "cli/hints.h"
#include "cli/leader.h"
#include "cli/login.h"
#include "cli/product.h"
#include "cli/queued_output.h"
#include "cli/diagnosis.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/connection/client_credentials_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/pools/quoral_pool_shell.h"
#include "messages/services/layout_map.h"

#define FIRST_MS 1500 /* after that it is time to look what is wrong */
#define ASK_MS   2000 /* a member says its native port from memory; the machine may be busy */

#define SECRET_FLAG "native-curve-secret-key"
#define SERVER_FLAG "native-curve-server-key"

const flag_def_t cli_native_flags[] = {
    {"native-endpoints", 0, FLAG_STRING, NATIVE_ENDPOINT_DEFAULT,
     "ZeroMQ addresses of the members (their --listen-native-urls); if you set only --endpoints, "
     "the members there are asked for them"},
    {SECRET_FLAG, 0, FLAG_STRING, "",
     "file with this client's CURVE secret key, from `quoralctl keygen`"},
    {SERVER_FLAG, 0, FLAG_STRING, "",
     "file with the CURVE public key of the members' ZeroMQ ports"},
    {0},
};

/* ---- keys ---- */

static char *read_own(cli_t *cli, const char *path, client_credentials_t *keys)
{
    curve_certificate_t own;
    unsigned mode = 0;
    char *error = client_credentials_read_file(path, true, &own, &mode);
    if (!error) {
        curve_key_encode(own.public_key, keys->public);
        curve_key_encode(own.secret_key, keys->secret);
        if (mode & 077) {
            fprintf(cli->err,
                    "Warning: the secret key file %s is accessible to other users; restrict it "
                    "with chmod 600\n",
                    path);
        }
    }
    curve_certificate_deinit(&own);
    return error;
}

static char *read_server(const char *path, client_credentials_t *keys)
{
    curve_certificate_t server;
    unsigned mode = 0;
    char *error = client_credentials_read_file(path, false, &server, &mode);
    if (!error) {
        curve_key_encode(server.public_key, keys->server);
    }
    curve_certificate_deinit(&server);
    return error;
}

static int read_credentials(cli_t *cli, client_credentials_t *keys)
{
    const char *path = flags_string(&cli->flags, "credentials");
    char *error = path[0] ? client_credentials_keys(path, &cli->credentials, keys) : NULL;
    int code = error ? cli_fail(cli, EXIT_BAD_ARGS, "--credentials: %s", error) : EXIT_DONE;
    free(error);
    return code;
}

/* 0 or an exit code; without the key flags or --credentials the keys stay empty. */
static int read_keys(cli_t *cli, client_credentials_t *keys)
{
    const char *secret = flags_string(&cli->flags, SECRET_FLAG);
    const char *server = flags_string(&cli->flags, SERVER_FLAG);
    if (!secret[0] != !server[0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "--" SECRET_FLAG " and --" SERVER_FLAG " must be given together");
    }
    if (!secret[0]) {
        return read_credentials(cli, keys);
    }
    const char *flag = SECRET_FLAG;
    const char *path = secret;
    char *error = read_own(cli, secret, keys);
    if (!error) {
        flag = SERVER_FLAG;
        path = server;
        error = read_server(server, keys);
    }
    int code = error ? cli_fail(cli, EXIT_BAD_ARGS, "--%s: %s: %s", flag, path, error) : EXIT_DONE;
    free(error);
    return code;
}

/* ---- endpoints ---- */

static const char TLS_FAILED[] = "the TLS handshake with the members failed; check --credentials "
                                 "(or --cacert, --cert and --key) and the endpoints";

/* Why endpoints did not report a ZeroMQ port. */
typedef struct {
    const char *refusal; /* see product_ask_as */
    bool is_closed, tls_failed;
} obstacles_t;

static bool has_tls_failed(const grpc_client_t *grpc)
{
    grpc_trouble_t trouble;
    return grpc_client_trouble(grpc, 0, &trouble) && strcasestr(trouble.reason, "tls") != NULL;
}

/* Behind mapped ports, the port that a member reports may belong to another cluster. Returns 0 if the ID is unknown. */
static uint64_t ask_cluster_id(grpc_client_t *grpc)
{
    leader_state_t state = {0};
    grpc_status_t status = {0};
    int rc = leader_query(grpc, ASK_MS, &state, &status);
    grpc_status_deinit(&status);
    return rc == 0 ? state.cluster_id : 0;
}

/* Where the member that serves this client endpoint serves native clients; NULL: it does not say, or *code_p is an exit
 * code. */
static char *learn_endpoint(cli_t *cli, const char *endpoint, obstacles_t *obstacles, int *code_p)
{
    grpc_endpoint_t client;
    grpc_client_t *grpc = product_connect(&cli->tls, endpoint, ASK_MS);
    if (!grpc) {
        return NULL;
    }
    *code_p = login_try(cli, grpc, ASK_MS); /* while users are enforced only they are told */
    Quoral__MemberResponse *member =
        *code_p == EXIT_DONE ? product_ask_as(grpc, ASK_MS, &obstacles->refusal) : NULL;
    obstacles->tls_failed |= has_tls_failed(grpc);
    if (member && !cli->native_cluster_id) {
        cli->native_cluster_id = ask_cluster_id(grpc);
    }
    grpc_client_destroy(&grpc);
    int rc = grpc_endpoint_parse(endpoint, &client);
    char *native = NULL;
    uint32_t port = rc == 0 && member ? member->native_port : 0;
    obstacles->is_closed |= rc == 0 && member && port == 0;
    if (port > 0) {
        const char *host = client.unix_socket ? "localhost" : client.host;
        native = host_port_join_number("tcp", host, port);
    }
    quoral__member_response__free_unpacked(member, NULL);
    grpc_endpoint_deinit(&client);
    return native;
}

char *native_learn_endpoint(cli_t *cli, const char *endpoint)
{
    int code = EXIT_DONE;
    return learn_endpoint(cli, endpoint, &(obstacles_t){0}, &code);
}

/* Those of all that say it, with commas between them. If none does, *refusal_p may give the reason. */
static char *learn_endpoints(cli_t *cli, const strings_t *endpoints, const char **refusal_p,
                             int *code_p)
{
    strings_t learnt = {0};
    obstacles_t obstacles = {0};
    for (size_t i = 0; i < endpoints->n && *code_p == EXIT_DONE; i++) {
        char *native = learn_endpoint(cli, endpoints->items[i], &obstacles, code_p);
        /* Published ports of containers lead to several members of one host, which all say the same. */
        if (native && !strings_contain(learnt.items, learnt.n, native)) {
            strings_add(&learnt, native);
        }
        free(native);
    }
    if (learnt.n == 0 && obstacles.refusal) {
        hint_login_if_needed(cli->err, obstacles.refusal);
    } else if (learnt.n == 0 && obstacles.is_closed) {
        fputs("Warning: the members' ZeroMQ ports are closed to this client; see their logs for "
              "the reason. " DIAGNOSIS_LOOPBACK_REMEDY
              ". A member with TLS opens them only if it has CURVE keys "
              "(--native-curve-secret-key)\n",
              cli->err);
    }
    *refusal_p = !obstacles.refusal && obstacles.tls_failed ? TLS_FAILED : obstacles.refusal;
    char *list = printer_join(learnt.items, learnt.n, ",");
    strings_deinit(&learnt);
    return list;
}

/* Waits until one of the servers answers, whatever it is. Who does not is named. 0 or an exit code. */
static int wait_for_servers(cli_t *cli, const strings_t *endpoints)
{
    int code = EXIT_DONE;
    grpc_client_t *client = cli_new_client(cli, endpoints->items, endpoints->n, &code);
    if (client) {
        quoral__member_response__free_unpacked(product_ask(client, cli_command_timeout_ms(cli)),
                                               NULL);
        grpc_client_destroy(&client);
    }
    return code;
}

/* --native-endpoints, or what the members at --endpoints say if only those were given. NULL: *code_p is the exit code,
 * the error is printed. */
static char *find_endpoints(cli_t *cli, int *code_p)
{
    const char *given = flags_string(&cli->flags, "native-endpoints");
    if (flags_changed(&cli->flags, "native-endpoints") ||
        !flags_changed(&cli->flags, "endpoints")) {
        return xstrdup(given);
    }
    const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
    *code_p = wait_for_servers(cli, endpoints);
    if (*code_p != EXIT_DONE) {
        return NULL;
    }
    const char *refusal = NULL;
    char *list = learn_endpoints(cli, endpoints, &refusal, code_p);
    if (*code_p == EXIT_DONE && list[0]) {
        cli->native_is_learnt = true;
        return list;
    }
    free(list);
    if (*code_p != EXIT_DONE) {
        return NULL;
    }
    const char *no_port = "no member at --endpoints reported a ZeroMQ port; pass the ZeroMQ "
                          "addresses with --native-endpoints";
    *code_p = cli_fail(cli, EXIT_BAD_CONNECTION, "%s", refusal ? refusal : no_port);
    return NULL;
}

/* ---- the client ---- */

static void on_log(void *arg, const char *line)
{
    /* The service commands always try to read the layouts, which most users neither need nor may read. */
    if (strstr(line, " lacks permission for \"" LAYOUT_MAP_PREFIX "\"")) {
        return;
    }
    const cli_t *cli = arg;
    fprintf(cli->err, "%s\n", line);
    hint_login_if_needed(cli->err, line);
}

static void on_warning(void *arg, const char *line)
{
    if (strstr(line, CLIENT_POOL_ADDRESS_HINT)) {
        on_log(arg, line);
    }
}

/* --user. What goes on without a member logs in when there is one. 0 or an exit code. */
static int log_in(cli_t *cli, quoral_client_t *client, native_talk_t talk)
{
    const login_t *who = &cli->login;
    if (flags_string(&cli->flags, "auth-jwt-token")[0]) {
        fputs("Warning: --auth-jwt-token is ignored for ZeroMQ connections; use --user and "
              "--password\n",
              cli->err);
    }
    if (!who->user || !who->user[0] || !who->password[0]) {
        return EXIT_DONE;
    }
    quoral_result_t *result = quoral_client_login(client, who->user, who->password);
    quoral_code_t code = quoral_result_code(result);
    bool is_wrong = code == QUORAL_INVALID_ARGUMENT;
    bool is_enforced = code != QUORAL_FAILED_PRECONDITION;
    int exit_code = EXIT_DONE;
    if (code != QUORAL_OK && is_enforced && (is_wrong || talk != NATIVE_TELLS)) {
        if (code == QUORAL_DEADLINE_EXCEEDED) {
            diagnosis_print_native(cli, cli->native_endpoints);
        }
        exit_code = cli_fail(cli, EXIT_BAD_CONNECTION, "%s", quoral_result_text(result));
    }
    quoral_result_destroy(&result);
    return exit_code;
}

quoral_client_t *native_connect(cli_t *cli, native_talk_t talk, int *code_p)
{
    client_credentials_t keys = {0};
    *code_p = cli_configure(cli);
    if (*code_p == EXIT_DONE) {
        *code_p = read_keys(cli, &keys);
    }
    if (*code_p == EXIT_DONE) {
        *code_p = login_read(cli, "");
    }
    cli->native_endpoints = *code_p == EXIT_DONE ? find_endpoints(cli, code_p) : NULL;
    if (!cli->native_endpoints) {
        explicit_bzero(&keys, sizeof keys);
        return NULL;
    }
    bool tells = talk == NATIVE_TELLS || flags_bool(&cli->flags, "debug");
    void (*quiet_log)(void *, const char *) = talk == NATIVE_WARNS ? on_warning : NULL;
    if (tells || quiet_log) {
        queued_output_errors(cli); /* on_log must not block */
    }
    int64_t timeout_ms = cli_command_timeout_ms(cli);
    quoral_client_options_t options = {.endpoints = cli->native_endpoints,
                                       .timeout_ms = timeout_ms > 0 ? (uint32_t)timeout_ms : 0,
                                       .server_key = keys.server[0] ? keys.server : NULL,
                                       .public_key = keys.public[0] ? keys.public : NULL,
                                       .secret_key = keys.secret[0] ? keys.secret : NULL,
                                       .on_log = tells ? on_log : quiet_log,
                                       .log_arg = cli};
    char *error = NULL;
    bool uses_file = cli->credentials.user && !flags_string(&cli->flags, SECRET_FLAG)[0];
    const char *path = uses_file ? flags_string(&cli->flags, "credentials") : NULL;
    quoral_client_t *client =
        client_new_for_cluster(&options, path, cli->native_cluster_id, &error);
    explicit_bzero(&keys, sizeof keys);
    if (!client) {
        *code_p = cli_report(cli, EXIT_BAD_ARGS, error);
        return NULL;
    }
    *code_p = log_in(cli, client, talk);
    if (*code_p != EXIT_DONE) {
        quoral_client_destroy(&client);
    }
    return client;
}

/* How long the command may go on with this trouble. */
static int64_t patience_ms(const cli_t *cli, native_diagnosis_t trouble)
{
    int64_t timeout_ms = cli_command_timeout_ms(cli);
    int64_t refused_ms = cli_refused_ms(cli);
    bool is_shorter = trouble == NATIVE_REFUSED && refused_ms > 0 && refused_ms < timeout_ms;
    return trouble == NATIVE_WRONG_PORT ? 0 : is_shorter ? refused_ms : timeout_ms;
}

quoral_result_t *native_get(cli_t *cli, quoral_client_t *client, const char *key,
                            const quoral_get_options_t *options)
{
    int64_t begin_ms = cli_now_ms();
    int64_t timeout_ms = cli_command_timeout_ms(cli);
    quoral_get_options_t now = *options;
    now.timeout_ms = (uint32_t)(timeout_ms > 0 && timeout_ms < FIRST_MS ? timeout_ms : FIRST_MS);
    quoral_result_t *result = quoral_get(client, quoral_str(key), &now);
    if (quoral_result_code(result) != QUORAL_DEADLINE_EXCEEDED) {
        hint_login_if_needed(cli->err, quoral_result_text(result));
        return result;
    }
    native_diagnosis_t trouble = diagnosis_print_native(cli, cli->native_endpoints);
    bool is_foreign = strstr(quoral_result_text(result), "another cluster") != NULL;
    if ((trouble != NATIVE_MAY_ANSWER || is_foreign) && cli->native_is_learnt) {
        fprintf(cli->err,
                "Warning: the members reported these addresses; if their ports are mapped to "
                "others, as with containers, pass the mapped addresses with --native-endpoints\n");
    }
    if (trouble == NATIVE_MAY_ANSWER && cli->native_is_learnt) {
        const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
        for (size_t i = 0; i < endpoints->n; i++) {
            diagnosis_check_leader_at(cli, endpoints->items[i]);
        }
    }
    int64_t left_ms = patience_ms(cli, trouble) - (cli_now_ms() - begin_ms);
    if (left_ms <= 0) {
        return result;
    }
    quoral_result_destroy(&result);
    now.timeout_ms = (uint32_t)left_ms;
    return quoral_get(client, quoral_str(key), &now);
}
