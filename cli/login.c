#include "cli/login.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/input.h"
#include "etcd/auth.pb-c.h"

/* Far more than the 72 bytes that bcrypt uses, because older versions of etcd accepted longer passwords. */
enum { LINE_BYTES_MAX = 65536 };

/* ---- the terminal ---- */

static const int interruptions[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
enum { INTERRUPTIONS = sizeof interruptions / sizeof *interruptions };

/* The state that the signal handler needs. */
static struct {
    int fd;
    struct termios before;
    struct sigaction actions[INTERRUPTIONS];
} terminal;

/* Restores the terminal before a signal kills the process. */
static void on_interruption(int number)
{
    tcsetattr(terminal.fd, TCSANOW, &terminal.before);
    raise(number); /* SA_RESETHAND has restored the default action */
}

static void hide_typing(int fd, const struct termios *before)
{
    const struct sigaction action = {.sa_handler = on_interruption, .sa_flags = (int)SA_RESETHAND};
    struct termios hidden = *before;
    terminal.fd = fd;
    terminal.before = *before;
    for (int i = 0; i < INTERRUPTIONS; i++) {
        sigaction(interruptions[i], NULL, &terminal.actions[i]);
        if (terminal.actions[i].sa_handler == SIG_DFL) {
            sigaction(interruptions[i], &action, NULL);
        }
    }
    hidden.c_lflag &= ~(tcflag_t)ECHO;
    tcsetattr(fd, TCSAFLUSH, &hidden);
}

static void show_typing(void)
{
    tcsetattr(terminal.fd, TCSAFLUSH, &terminal.before);
    for (int i = 0; i < INTERRUPTIONS; i++) {
        sigaction(interruptions[i], &terminal.actions[i], NULL);
    }
}

static int read_line(FILE *in, char **line_p)
{
    buf_t line = {0};
    int error = input_read_line(in, LINE_BYTES_MAX, &line);
    *line_p = error || line.len == 0 ? NULL : buf_take_text(&line);
    buf_deinit(&line);
    if (*line_p) {
        (*line_p)[strcspn(*line_p, "\r\n")] = '\0';
    }
    return error;
}

static int report_read_error(cli_t *cli, int error)
{
    if (error == EFBIG) {
        return cli_fail(cli, EXIT_INVALID_INPUT, "the password's line is longer than %d bytes",
                        LINE_BYTES_MAX);
    }
    return error ? input_fail(cli, "the password", error) : EXIT_DONE;
}

int login_read_line(cli_t *cli, char **line_p)
{
    return report_read_error(cli, read_line(cli->in, line_p));
}

int login_prompt(cli_t *cli, const char *question, char **line_p)
{
    struct termios before;
    int fd = cli->in ? fileno(cli->in) : -1;
    bool is_terminal = fd >= 0 && tcgetattr(fd, &before) == 0;
    fputs(question, cli->err);
    fflush(cli->err);
    if (is_terminal) {
        hide_typing(fd, &before);
    }
    int error = read_line(cli->in, line_p);
    if (is_terminal) {
        show_typing();
        fputc('\n', cli->err);
    }
    return report_read_error(cli, error);
}

/* ---- authentication ---- */

static const char *flag(const cli_t *cli, const char *prefix, const char *name)
{
    char full[32];
    (void)snprintf(full, sizeof full, "%s%s", prefix, name);
    return flags_string(&cli->flags, full);
}

/* Takes the password from --password, from --user name:password, or from a prompt. Returns 0 or an exit code. */
static int read_user(cli_t *cli, const char *prefix, char **user, char **password)
{
    const char *typed = flag(cli, prefix, "user");
    const char *apart = flag(cli, prefix, "password");
    const char *colon = apart[0] ? NULL : strchr(typed, ':');
    *user = colon ? xstrndup(typed, (size_t)(colon - typed)) : xstrdup(typed);
    if (apart[0] || colon) {
        *password = xstrdup(apart[0] ? apart : colon + 1);
        return EXIT_DONE;
    }
    bool is_source = strcmp(prefix, "from-") == 0;
    int code = login_prompt(cli, is_source ? "Password for etcd: " : "Password: ", password);
    return code || *password ? code : cli_fail(cli, EXIT_ERROR, "no password was given");
}

static int authenticate(cli_t *cli, grpc_client_t *client, const login_t *who, char **error_p)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.name = who->user;
    request.second = who->password;
    grpc_client_set_token(client, NULL);
    int rc = cli_call(cli, client, "/etcdserverpb.Auth/Authenticate", &request.base,
                      &etcdserverpb__authenticate_response__descriptor, cli_command_timeout_ms(cli),
                      RETRY_REPEATABLE, &answer, error_p);
    if (rc == 0) {
        grpc_client_set_token(client, ((const Etcdserverpb__AuthenticateResponse *)answer)->token);
        protobuf_c_message_free_unpacked(answer, NULL);
    } else if (strcmp(*error_p, api_error_text(API_AUTH_NOT_ENABLED)) == 0) {
        free(*error_p);
        *error_p = NULL;
        rc = 0;
    } else if (strcmp(*error_p, api_error_text(API_UNHEALTHY)) == 0) {
        (void)fputs("Warning: the member accepts no logins; see its /readyz page. To save its "
                    "data, stop it and run \"quoralutl salvage\"\n",
                    cli->err);
    }
    return rc;
}

int login_read(cli_t *cli, const char *prefix)
{
    login_t *who = prefix[0] ? &cli->login_there : &cli->login;
    bool has_token = !prefix[0] && flag(cli, "", "auth-jwt-token")[0];
    bool is_known = who->user || !flag(cli, prefix, "user")[0] || has_token;
    return is_known ? EXIT_DONE : read_user(cli, prefix, &who->user, &who->password);
}

int login_try(cli_t *cli, grpc_client_t *client, int64_t timeout_ms)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    grpc_status_t status = {0};
    const char *token = flag(cli, "", "auth-jwt-token");
    request.name = cli->login.user;
    request.second = cli->login.password;
    if (token[0]) {
        grpc_client_set_token(client, token);
    }
    if (token[0] || !request.name || !request.name[0] || !request.second[0]) {
        return EXIT_DONE;
    }
    if (grpc_client_call(client, "/etcdserverpb.Auth/Authenticate", &request.base,
                         &etcdserverpb__authenticate_response__descriptor, timeout_ms, &answer,
                         &status) == 0) {
        grpc_client_set_token(client, ((const Etcdserverpb__AuthenticateResponse *)answer)->token);
        protobuf_c_message_free_unpacked(answer, NULL);
        return EXIT_DONE;
    }
    bool is_wrong = cli_is_error(&status, API_AUTH_FAILED);
    grpc_status_deinit(&status);
    return is_wrong ? cli_fail(cli, EXIT_BAD_CONNECTION, "%s", api_error_text(API_AUTH_FAILED))
                    : EXIT_DONE;
}

int login_if_needed(cli_t *cli, grpc_client_t *client, const char *prefix)
{
    const char *token = prefix[0] ? "" : flag(cli, prefix, "auth-jwt-token");
    login_t *who = prefix[0] ? &cli->login_there : &cli->login;
    if (token[0]) {
        grpc_client_set_token(client, token);
        return EXIT_DONE;
    }
    if (!flag(cli, prefix, "user")[0]) {
        return EXIT_DONE;
    }
    int code = who->user ? EXIT_DONE : read_user(cli, prefix, &who->user, &who->password);
    char *error = NULL;
    if (code == EXIT_DONE && who->user[0] && who->password[0] &&
        authenticate(cli, client, who, &error)) {
        code = cli_report(cli, EXIT_BAD_CONNECTION, error);
    }
    who->client = client;
    return code;
}

static login_t *login_of(cli_t *cli, const grpc_client_t *client)
{
    return client == cli->login_there.client ? &cli->login_there : &cli->login;
}

/* A token becomes invalid when it is idle for long, when its member restarts, or when users or roles change. */
bool login_can_renew(cli_t *cli, const grpc_client_t *client, const char *error)
{
    const login_t *who = login_of(cli, client);
    bool is_about_token = strstr(error, api_error_text(API_INVALID_AUTH_TOKEN)) ||
                          strstr(error, api_error_text(API_AUTH_OLD_REVISION)) ||
                          strstr(error, api_error_text(API_USER_EMPTY));
    return is_about_token && who->user && who->password && !who->is_at_it;
}

char *login_renew(cli_t *cli, grpc_client_t *client)
{
    login_t *who = login_of(cli, client);
    char *error = NULL;
    who->is_at_it = true;
    bool is_done = authenticate(cli, client, who, &error) == 0;
    who->is_at_it = false;
    char *text = is_done ? NULL : xasprintf("cannot log in again as %s: %s", who->user, error);
    free(error);
    return text;
}

bool login_again(cli_t *cli, grpc_client_t *client, const grpc_status_t *status)
{
    if (!login_can_renew(cli, client, status->message)) {
        return false;
    }
    char *error = login_renew(cli, client);
    bool is_done = !error;
    free(error);
    return is_done;
}

void login_deinit(login_t *self)
{
    if (self->password) {
        explicit_bzero(self->password, strlen(self->password));
    }
    free(self->user);
    free(self->password);
}
