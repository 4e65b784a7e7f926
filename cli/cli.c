#include "cli/cli.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/text/redact.h"
#include "base/time/clock_shell.h"
#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "cli/endpoints.h"
#include "cli/environment.h"
#include "cli/hints.h"
#include "cli/leader.h"
#include "cli/input.h"
#include "cli/login.h"
#include "cli/native.h"
#include "cli/tls_flags.h"
#include "cli/diagnosis.h"
#include "messages/errors.h"

/* clientv3's numbers. Calls go to the endpoints in turn, so one that is repeated gets another. */
#define RETRIES_MAX       100
#define RETRY_PAUSE_MS    25
#define REFUSALS_PER_DIAL 10
#define LAST_RETRY_MS     250 /* a later retry could time out, and hide that the call had no effect */

/* Long enough for a server that changes places with another. */
#define HOPELESS_MS 1000

#define RECV_BYTES_DEFAULT INT32_MAX

const flag_def_t cli_global_flags[] = {
    {"auth-jwt-token", 0, FLAG_STRING, "",
     "authenticate with this token instead of a user name and password"},
    {"cacert", 0, FLAG_STRING, "",
     "CA bundle for verifying the server's certificate; the system's CAs are used if not set"},
    {"cert", 0, FLAG_STRING, "", "TLS client certificate file"},
    {"command-timeout", 0, FLAG_DURATION, "5s",
     "timeout for commands that do not run continuously"},
    {"credentials", 0, FLAG_STRING, "",
     "credentials file, or a client's directory from `quoralutl certificates`; overrides "
     "QUORAL_CREDENTIALS"},
    {"debug", 0, FLAG_BOOL, "false", "print the effective settings to stderr"},
    {"dial-timeout", 0, FLAG_DURATION, "2s",
     "timeout for connecting to one endpoint; if set, it also limits the wait for a server that is "
     "down"},
    {"discovery-srv", 'd', FLAG_STRING, "",
     "domain whose SRV records list the endpoints (not supported yet)"},
    {"discovery-srv-name", 0, FLAG_STRING, "", "service name in SRV records (not supported yet)"},
    {"endpoints", 0, FLAG_STRINGS, "127.0.0.1:2379",
     "client addresses of the cluster's members, separated by commas; overrides QUORAL_ENDPOINTS "
     "and the credentials file"},
    {"hex", 0, FLAG_BOOL, "false", "print keys and values as hexadecimal bytes"},
    {"insecure-discovery", 0, FLAG_BOOL, "true",
     "accept SRV records that point to endpoints without TLS"},
    {"insecure-skip-tls-verify", 0, FLAG_BOOL, "false",
     "do not verify the server's certificate (insecure)"},
    {"insecure-transport", 0, FLAG_BOOL, "true",
     "set to false to use TLS even if no other TLS flag is given"},
    {"keepalive-time", 0, FLAG_DURATION, "2s",
     "idle time after which the server is pinged (at least 10s)"},
    {"keepalive-timeout", 0, FLAG_DURATION, "6s", "how long to wait for the response to a ping"},
    {"key", 0, FLAG_STRING, "", "private key file for --cert"},
    {"max-recv-bytes", 0, FLAG_INT, "0", "maximum response size in bytes (0 means 2^31-1)"},
    {"max-request-bytes", 0, FLAG_INT, "0", "maximum request size in bytes (0 means 2 MiB)"},
    {"password", 0, FLAG_STRING, "", "password for --user; you are prompted for it if not set"},
    {"user", 0, FLAG_STRING, "", "log in as this user: name[:password]"},
    {"write-out", 'w', FLAG_STRING, "simple",
     "output format: fields, json, protobuf, simple or table"},
    {0},
};

/* ---- global flags ---- */

/* Flags of features that are not there yet must not look as if they had worked. */
static int refuse_missing_features(cli_t *self)
{
    static const struct {
        const char *flag;
        const char *feature;
    } missing[] = {
        {"discovery-srv", "DNS discovery"},
        {"discovery-srv-name", "DNS discovery"},
    };
    for (size_t i = 0; i < sizeof missing / sizeof missing[0]; i++) {
        if (flags_string(&self->flags, missing[i].flag)[0] != 0) {
            return cli_fail(self, EXIT_BAD_FEATURE, "--%s: %s is not supported yet",
                            missing[i].flag, missing[i].feature);
        }
    }
    return 0;
}

/* A script's variable that is not set. */
static int refuse_empty_paths(cli_t *self)
{
    static const char *const names[] = {"cert", "key", "cacert", "credentials"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (flags_changed(&self->flags, names[i]) && !flags_string(&self->flags, names[i])[0]) {
            return cli_fail(self, EXIT_BAD_ARGS, "empty string is passed to --%s option", names[i]);
        }
    }
    return 0;
}

static void print_redacted(const char *text, FILE *out)
{
    char *shown = redact(text);
    fputs(shown, out);
    free(shown);
}

static void print_setting(const cli_flag_t *flag, FILE *out)
{
    char text[GO_DURATION_BYTES];
    switch (flag->def->kind) {
    case FLAG_BOOL: fputs(flag->yes ? "true" : "false", out); break;
    case FLAG_INT: fprintf(out, "%lld", (long long)flag->number); break;
    case FLAG_STRING: print_redacted(flag->text, out); break;
    case FLAG_DURATION:
        go_format_duration(flag->number, text);
        fputs(text, out);
        break;
    case FLAG_REPEATED:
    case FLAG_STRINGS:
        fputc('[', out);
        for (size_t i = 0; i < flag->strings.n; i++) {
            fputs(i > 0 ? "," : "", out);
            print_redacted(flag->strings.items[i], out);
        }
        fputc(']', out);
        break;
    }
}

/* A user may be given with its password. */
static bool is_secret(const char *name)
{
    return strcmp(name, "user") == 0 || strcmp(name, "password") == 0 ||
           strcmp(name, "auth-jwt-token") == 0;
}

static void print_settings(cli_t *self)
{
    for (size_t i = 0; cli_global_flags[i].name != NULL; i++) {
        const char *name = cli_global_flags[i].name;
        char *variable = environment_name("ETCDCTL_", name);
        fprintf(self->err, "%s=", variable);
        if (is_secret(name) && flags_string(&self->flags, name)[0]) {
            fputs("(not shown)", self->err);
        } else {
            print_setting(flags_find(&self->flags, name, strlen(name)), self->err);
        }
        fputc('\n', self->err);
        free(variable);
    }
}

int cli_configure(cli_t *self)
{
    static const flag_def_t *const tables[] = {cli_global_flags, cli_native_flags, NULL};
    char *error = environment_apply(&self->flags, tables, self->env,
                                    strcmp(self->command, "watch") == 0, self->err);
    error = error ? error : endpoints_check_variables(self);
    if (error != NULL) {
        return cli_report(self, EXIT_ERROR, error);
    }
    int code = refuse_empty_paths(self);
    code = code != 0 ? code : tls_flags_apply_credentials(self);
    code = code != 0 ? code : refuse_missing_features(self);
    code = code != 0 ? code : tls_flags_read(self, "", &self->tls);
    code = code != 0 ? code : endpoints_apply_defaults(self);
    if (code != 0) {
        return code;
    }
    if (flags_bool(&self->flags, "debug")) {
        print_settings(self);
    }
    return cli_choose_printer(self, flags_bool(&self->flags, "hex"));
}

/* ---- clients ---- */

static int64_t duration_ms(const cli_t *self, const char *name)
{
    int64_t ms = flags_duration_ns(&self->flags, name) / 1000000;
    return ms < 0 ? 0 : ms;
}

int64_t cli_command_timeout_ms(const cli_t *self)
{
    return duration_ms(self, "command-timeout");
}

int64_t cli_explicit_timeout_ms(const cli_t *self, int64_t default_ms)
{
    const cli_flag_t *flag = flags_find(&self->flags, "command-timeout", strlen("command-timeout"));
    bool is_given = flag->changed && !flag->is_from_environment && flag->number > 0;
    return is_given ? cli_command_timeout_ms(self) : default_ms;
}

int64_t cli_refused_ms(const cli_t *self)
{
    return flags_changed(&self->flags, "dial-timeout") ? duration_ms(self, "dial-timeout") : 0;
}

grpc_client_t *cli_new_client(cli_t *self, char *const *endpoints, size_t n, int *code_p)
{
    grpc_client_t *client = cli_new_client_with(self, &self->tls, endpoints, n, code_p);
    if (client != NULL && (*code_p = login_if_needed(self, client, "")) != 0) {
        grpc_client_destroy(&client);
    }
    return client;
}

grpc_client_t *cli_new_client_with(cli_t *self, grpc_tls_t *tls, char *const *endpoints, size_t n,
                                   int *code_p)
{
    int64_t send_max = flags_int(&self->flags, "max-request-bytes");
    int64_t recv_max = flags_int(&self->flags, "max-recv-bytes");
    *code_p = 0;
    if (recv_max > 0 && send_max > recv_max) {
        *code_p = cli_fail(self, EXIT_BAD_CONNECTION,
                           "gRPC message recv limit (%lld bytes) must be greater than send limit "
                           "(%lld bytes)",
                           (long long)recv_max, (long long)send_max);
        return NULL;
    }
    grpc_client_cfg_t cfg = {
        .endpoints = (const char *const *)endpoints,
        .endpoints_n = n,
        .prefers_first = self->has_local_member && tls == &self->tls,
        .tls = tls,
        .dial_timeout_ms = duration_ms(self, "dial-timeout"),
        .keepalive_time_ms = duration_ms(self, "keepalive-time"),
        .keepalive_timeout_ms = duration_ms(self, "keepalive-timeout"),
        .send_bytes_max = input_request_bytes_max(self),
        .recv_bytes_max = recv_max > 0 ? (size_t)recv_max : RECV_BYTES_DEFAULT,
        .hopeless_ms = HOPELESS_MS,
        .refused_ms = cli_refused_ms(self),
        .on_trouble = diagnosis_print,
        .arg = self,
    };
    char *error = NULL;
    grpc_client_t *client = grpc_client_new(&cfg, &error);
    if (client == NULL) {
        *code_p = cli_report(self, EXIT_BAD_CONNECTION, error);
    }
    return client;
}

int cli_connect(cli_t *self)
{
    int code = cli_configure(self);
    if (code != 0) {
        return code;
    }
    const strings_t *endpoints = flags_strings(&self->flags, "endpoints");
    self->client = cli_new_client(self, endpoints->items, endpoints->n, &code);
    return code;
}

/* ---- calls ---- */

bool cli_known_error(const char *text)
{
    for (int i = 0; i < API_ERRORS_COUNT; i++) {
        const char *known = api_error_text((api_error_t)i);
        if (strcmp(known, text) == 0 && strncmp(known, "etcdserver: ", 12) == 0) {
            return true;
        }
    }
    return false;
}

bool cli_is_error(const grpc_status_t *status, api_error_t error)
{
    return strcmp(status->message, api_error_text(error)) == 0;
}

char *cli_status_text(const grpc_status_t *status)
{
    char name[GRPC_CODE_NAME_BYTES];
    if (cli_known_error(status->message)) {
        return xstrdup(status->message);
    }
    if (status->code == GRPC_DEADLINE_EXCEEDED) {
        return xstrdup("context deadline exceeded");
    }
    return xasprintf("rpc error: code = %s desc = %s", grpc_code_name(status->code, name),
                     status->message);
}

int64_t cli_now_ms(void)
{
    return (int64_t)(clock_monotonic_us() / 1000);
}

/* Whether the next server may be asked. */
static bool may_repeat(const grpc_client_t *client, const grpc_status_t *status, retry_t retry)
{
    bool learner = cli_is_error(status, API_NOT_SUPPORTED_FOR_LEARNER);
    return status->unprocessed || cli_is_error(status, API_RETRY_ELSEWHERE) ||
           (learner && grpc_client_endpoints(client) > 1) ||
           (retry != RETRY_NEVER && status->code == GRPC_UNAVAILABLE);
}

/* clientv3 pauses each time it has asked a quorum of the endpoints. */
static void pause_before(int attempt, const grpc_client_t *client)
{
    int quorum = (int)grpc_client_endpoints(client) / 2 + 1;
    struct timespec t = {.tv_nsec = RETRY_PAUSE_MS * 1000000L};
    if (attempt > 0 && attempt % quorum == 0) {
        nanosleep(&t, NULL);
    }
}

/* What is left of a timeout; those below 0 have a meaning of their own. */
static int64_t time_left_ms(int64_t timeout_ms, int64_t begin_ms)
{
    int64_t left = timeout_ms - (cli_now_ms() - begin_ms);
    return timeout_ms < 0 ? timeout_ms : left > 0 ? left : 0;
}

/* One call, at a member that knows a leader if it needs one. Without a timeout it looks for such a member as long as
 * other commands take; then the next one gets it, and says what is wrong. */
static int attempt(cli_t *self, grpc_client_t *client, const cli_call_t *call, int64_t begin_ms,
                   grpc_status_t *status)
{
    int64_t left = time_left_ms(call->timeout_ms, begin_ms);
    int64_t patience = time_left_ms(cli_command_timeout_ms(self), begin_ms);
    int rc = call->retry == RETRY_LEADERLESS
                 ? leader_skip_joining(client, left, status)
                 : leader_seek(client, left, left < 0 ? patience : left, status);
    if (rc != 0) {
        return 1;
    }
    return call->run(call->arg, client, time_left_ms(call->timeout_ms, begin_ms), status);
}

int cli_repeat(cli_t *self, grpc_client_t *client, const cli_call_t *call, char **error_p)
{
    int64_t begin_ms = cli_now_ms();
    grpc_status_t status = {0};
    /* A call that is turned away is retried until its deadline. */
    enum { BRIEF_MS = 10000 }; /* longer than a fault that may cause only delay */
    int64_t limit_ms =
        call->timeout_ms < 0 && call->retry == RETRY_BRIEFLY ? BRIEF_MS : call->timeout_ms;
    for (int i = 0, refusals = 0; i - refusals < RETRIES_MAX; i++) {
        pause_before(i, client);
        grpc_status_deinit(&status);
        if (attempt(self, client, call, begin_ms, &status) == 0) {
            return 0;
        }
        if (!may_repeat(client, &status, call->retry) && !login_again(self, client, &status)) {
            break;
        }
        if (cli_is_error(&status, API_NOT_SUPPORTED_FOR_LEARNER)) {
            grpc_client_move_on(client);
        } else if (cli_is_error(&status, API_RETRY_ELSEWHERE)) {
            if (limit_ms >= 0 && refusals > 0 && time_left_ms(limit_ms, begin_ms) < LAST_RETRY_MS) {
                break;
            }
            if (refusals++ % REFUSALS_PER_DIAL == 0) {
                grpc_client_redial(client);
            }
        }
    }
    diagnosis_explain(self, client, &status);
    *error_p = cli_status_text(&status);
    int code = status.code != GRPC_OK ? (int)status.code : GRPC_UNKNOWN;
    grpc_status_deinit(&status);
    return code;
}

typedef struct unary {
    const char *path;
    const ProtobufCMessage *request;
    const ProtobufCMessageDescriptor *answer_type;
    ProtobufCMessage **answer_p;
} unary_t;

static int run_unary(void *arg, grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
{
    const unary_t *unary = arg;
    return grpc_client_call(client, unary->path, unary->request, unary->answer_type, timeout_ms,
                            unary->answer_p, status);
}

int cli_call(cli_t *self, grpc_client_t *client, const char *path, const ProtobufCMessage *request,
             const ProtobufCMessageDescriptor *answer_type, int64_t timeout_ms, retry_t retry,
             ProtobufCMessage **answer_p, char **error_p)
{
    unary_t unary = {path, request, answer_type, answer_p};
    cli_call_t call = {run_unary, &unary, timeout_ms, retry};
    return cli_repeat(self, client, &call, error_p);
}

int cli_ask(cli_t *self, const char *path, const ProtobufCMessage *request,
            const ProtobufCMessageDescriptor *answer_type, retry_t retry,
            ProtobufCMessage **answer_p)
{
    char *error = NULL;
    int rc = cli_call(self, self->client, path, request, answer_type, cli_command_timeout_ms(self),
                      retry, answer_p, &error);
    return rc == 0 ? EXIT_DONE : cli_report(self, EXIT_ERROR, error);
}

/* ---- arguments that several commands share ---- */

int cli_parse_lease(cli_t *self, const char *what, const char *text, int64_t *id_p)
{
    const char *reason = go_parse_int(text, 16, id_p);
    if (reason == NULL) {
        return 0;
    }
    char *quoted = go_quoted(text, strlen(text));
    int code =
        cli_fail(self, EXIT_BAD_ARGS, "%s (strconv.ParseInt: parsing %s: %s), expecting ID in Hex",
                 what, quoted, reason);
    free(quoted);
    return code;
}

int cli_parse_consistency(cli_t *self, const flags_t *flags, bool *serializable_p)
{
    const char *text = flags_string(flags, "consistency");
    *serializable_p = strcmp(text, "s") == 0;
    if (*serializable_p || strcmp(text, "l") == 0) {
        return 0;
    }
    hint_values(self->err, flags, "consistency");
    char *quoted = go_quoted(text, strlen(text));
    int code = cli_fail(self, EXIT_BAD_FEATURE, "unknown consistency flag %s", quoted);
    free(quoted);
    return code;
}
