/* `quoralctl console`: a local HTTP proxy that adds the user's credentials to a browser's requests
 * (docs/guides/monitoring.md#the-web-console).
 *
 * This file has the listener and the event loop. console_request.h decides which requests are forwarded,
 * console_members.h chooses the member, and console_relay.h moves the bytes. */
#include <errno.h>
#include <openssl/rand.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/commands/console/console_relay.h"
#include "cli/endpoints.h"
#include "cli/streams.h"
#include "net/listen_shell.h"

enum {
    TOKEN_BYTES = 16,
    RELAYS_MAX = 256, /* a browser uses six; further connections wait in the kernel */
    TICK_MS = 100,    /* the resolution of all timers */
};

typedef struct {
    cli_t *cli;
    int signals, listener;
    buf_t prefix; /* "/TOKEN/", NUL-terminated */
    char *link;
    bool is_ready, is_failing, is_stopped;
    int64_t accept_ms; /* the listener is paused until then */
    console_members_t members;
    console_relay_t relays[RELAYS_MAX];
    size_t relays_n;
} console_t;

/* Returns NULL, or an error that the caller frees. */
static char *make_link(console_t *self, const url_t *url)
{
    uint8_t token[TOKEN_BYTES];
    struct sockaddr_storage address;
    socklen_t len = sizeof address;
    char host[NI_MAXHOST];
    char port[NI_MAXSERV];
    if (RAND_bytes(token, sizeof token) != 1 ||
        getsockname(self->listener, (struct sockaddr *)&address, &len) != 0 ||
        getnameinfo((struct sockaddr *)&address, len, host, sizeof host, port, sizeof port,
                    NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
        return xstrdup("cannot generate the link");
    }
    buf_byte(&self->prefix, '/');
    for (size_t i = 0; i < sizeof token; i++) {
        buf_printf(&self->prefix, "%02x", token[i]);
    }
    buf_append(&self->prefix, "/", sizeof "/");
    /* The link never says "localhost": browsers would try ::1 first, where another user may listen on the same port. */
    bool is_any = url_host_is_any(url->host);
    char *origin = host_port_join("http", is_any ? "127.0.0.1" : host, port);
    self->link = xasprintf("%s%s", origin, (const char *)self->prefix.data);
    free(origin);
    if (is_any || !endpoints_is_local(url->text)) {
        fputs("Warning: --listen is not a loopback address, and the browser's connection is not "
              "encrypted. In a container, publish the port on 127.0.0.1 only.\n",
              self->cli->err);
    }
    return NULL;
}

static int start_listening(console_t *self)
{
    const char *address = flags_string(&self->cli->flags, "listen");
    char *text = xasprintf("http://%s", address);
    urls_t urls = {0};
    char *error = urls_parse_each(&urls, (const char *const *)&text, 1);
    error = error ? error : urls_check_bind(&urls);
    int code = 0;
    if (error) {
        code = cli_fail(self->cli, EXIT_BAD_ARGS,
                        "--listen needs an IP address and a port, such as 127.0.0.1:2390");
    } else {
        self->listener = listen_on(urls.items, false, &error);
        error = error ? error : make_link(self, urls.items);
        code =
            error ? cli_fail(self->cli, EXIT_ERROR, "cannot listen on %s: %s", address, error) : 0;
    }
    urls_deinit(&urls);
    free(error);
    free(text);
    return code;
}

/* The default action would not stop the first process of a container. */
static int catch_signals(console_t *self)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    self->signals = signalfd(-1, &signals, SFD_CLOEXEC);
    return self->signals < 0 ? cli_fail(self->cli, EXIT_ERROR, "signalfd: %s", strerror(errno)) : 0;
}

/* Prints the link once a member accepts the user, and the reasons whenever none does. Returns 0 or an exit code. */
static int report(console_t *self)
{
    bool was_failing = self->is_failing;
    self->is_failing = console_members_all_fail(&self->members);
    for (size_t i = 0; self->is_failing && !was_failing && i < self->members.count; i++) {
        const console_member_t *member = &self->members.items[i];
        fprintf(self->cli->err, "Warning: %s: %s\n", member->endpoint.text, member->problem);
    }
    if (!self->is_ready && self->is_failing) {
        return cli_fail(self->cli, EXIT_ERROR, "cannot open the console at any endpoint");
    }
    if (!self->is_ready && self->members.current->accepts_user) {
        self->is_ready = true;
        fputs("Open this link in your browser. It grants your permissions, so keep it private. "
              "Press Ctrl-C to stop.\n",
              self->cli->err);
        fprintf(self->cli->out, "%s\n", self->link);
        fflush(self->cli->out);
    }
    return 0;
}

static void poll_once(console_t *self)
{
    enum { SIGNALS, LISTENER, RELAYS };
    bool accepts = self->relays_n < RELAYS_MAX && cli_now_ms() >= self->accept_ms;
    struct pollfd fds[RELAYS + RELAYS_MAX * CONSOLE_RELAY_FDS] = {
        [SIGNALS] = {.fd = self->signals, .events = POLLIN},
        [LISTENER] = {.fd = accepts ? self->listener : -1, .events = POLLIN}};
    for (size_t i = 0; i < self->relays_n; i++) {
        console_relay_pollfds(&self->relays[i], &fds[RELAYS + i * CONSOLE_RELAY_FDS]);
    }
    streams_poll(self->members.clients, self->members.count, fds,
                 RELAYS + self->relays_n * CONSOLE_RELAY_FDS, TICK_MS);
    for (size_t i = self->relays_n; i-- > 0;) {
        if (!console_relay_process(&self->relays[i], &fds[RELAYS + i * CONSOLE_RELAY_FDS])) {
            console_relay_deinit(&self->relays[i]);
            self->relays[i] = self->relays[--self->relays_n];
        }
    }
    if (fds[LISTENER].revents) {
        int fd = accept4(self->listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            console_relay_init(&self->relays[self->relays_n++], fd, &self->members,
                               (const char *)self->prefix.data);
        } else { /* without free descriptors, the listener stays readable */
            self->accept_ms = cli_now_ms() + TICK_MS;
        }
    }
    self->is_stopped = fds[SIGNALS].revents != 0;
}

static int run_console(cli_t *cli, const strings_t *args)
{
    if (args->n > 0) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "console takes no arguments; choose members with --endpoints");
    }
    console_t *self = xcalloc(1, sizeof *self);
    self->cli = cli;
    self->signals = self->listener = -1;
    int code = cli_configure(cli);
    code = code ? code : start_listening(self);
    code = code ? code : console_members_init(&self->members, cli);
    code = code ? code : catch_signals(self);
    while (code == 0 && !self->is_stopped) {
        poll_once(self);
        code = console_members_tick(&self->members);
        code = code ? code : report(self);
    }
    for (size_t i = 0; i < self->relays_n; i++) {
        console_relay_deinit(&self->relays[i]);
    }
    console_members_deinit(&self->members);
    if (self->listener >= 0) {
        close(self->listener);
    }
    if (self->signals >= 0) {
        close(self->signals);
    }
    buf_deinit(&self->prefix);
    free(self->link);
    free(self);
    return code;
}

static const flag_def_t console_flags[] = {
    {"listen", 0, FLAG_STRING, "127.0.0.1:0",
     "address for the browser to connect to; port 0 picks a free port"},
    {0},
};

const command_t command_console = {
    .name = "console",
    .summary = "Prints a local link that opens the web console with your credentials",
    .text =
        "Prints a local link to the web console, and forwards the browser's requests to a member\n"
        "with your credentials until you stop it. The browser needs no certificate.\n\n"
        "  quoralctl --credentials=root.creds console\n\n"
        "In a container, pass --listen=0.0.0.0:2390, and publish it as 127.0.0.1:2390:2390.",
    .group = GROUP_CLUSTER,
    .is_own = true,
    .flags = console_flags,
    .run = run_console,
};
