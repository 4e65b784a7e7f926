/* service render: keeps a configuration file up to date with the instances of services, for programs such as proxies.
 *
 * Each round fills the template. If the result differs from the file, it runs the check, replaces the file, runs the
 * reload command and waits for --settle. It then announces the revision, which lets draining instances exit. Another
 * round follows if anything has changed meanwhile. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "cli/native.h"
#include "cli/atomic_file.h"
#include "cli/service/render/template.h"
#include "cli/service/service.h"
#include "cli/service/service_descendants.h"
#include "cli/service/supervisor.h"
#include "messages/limits.h"
#include "base/time/time_units.h"

enum {
    COMMAND_MS = 60000, /* a reload that takes longer is assumed to hang */
    RETRY_MS = 1000,    /* first retry delay; it doubles after each failure */
    RETRY_MAX_MS = 60000,
    SLEEP_MS = 60000,
    WARNING_LINES_MAX = 10, /* most warnings printed at a time */
};

typedef struct {
    cli_t *cli;
    supervisor_t supervisor;
    template_t *template;
    atomic_file_t target;
    bool prints; /* write to standard output instead of the file */
    quoral_client_t *client;
    service_view_t *view;
    const char *services[LIMIT_TEMPLATE_SERVICES];
    size_t services_n;
    char *const *command; /* NULL-terminated; may be empty */
    int64_t pause_ms;     /* minimum time between rounds that change something */
    int64_t reload_grace_ms;
    atomic_bool is_changed;
    bool needs_reload;   /* the command has not succeeded since the file changed */
    char *last_warnings; /* the warnings printed last */
} renderer_t;

/* Runs on the client's thread. */
static void on_update(void *arg)
{
    renderer_t *self = arg;
    self->is_changed = true;
    supervisor_wake();
}

/* ---- rendering ---- */

/* A snapshot of each service's instances. Its revisions are announced once older instances are no longer in use. */
typedef struct {
    service_rows_t lists[LIMIT_TEMPLATE_SERVICES];
    template_instances_t items[LIMIT_TEMPLATE_SERVICES];
} render_view_t;

static void take_view(const renderer_t *self, render_view_t *view)
{
    for (size_t i = 0; i < self->services_n; i++) {
        view->lists[i] = service_view_rows(self->view, i);
        size_t n = view->lists[i].n;
        quoral_instance_t *items = xcalloc(n + 1, sizeof *items);
        for (size_t k = 0; k < n; k++) {
            items[k] = view->lists[i].items[k].instance;
        }
        view->items[i] = (template_instances_t){items, n};
    }
}

static void drop_view(const renderer_t *self, render_view_t *view)
{
    for (size_t i = 0; i < self->services_n; i++) {
        free((void *)(uintptr_t)view->items[i].items);
        service_rows_deinit(&view->lists[i]);
    }
}

/* Prints the warnings if they differ from the previous round's. */
static void print_warnings(renderer_t *self, buf_t *left_out)
{
    char *text = buf_take_text(left_out);
    const char *line =
        strcmp(text, self->last_warnings ? self->last_warnings : "") == 0 ? "" : text;
    size_t lines = 0;
    for (; *line && lines < WARNING_LINES_MAX; lines++) {
        const char *end = strchr(line, '\n');
        fprintf(self->cli->err, "Warning: %.*s\n", (int)(end - line), line);
        line = end + 1;
    }
    if (*line) {
        fputs("Warning: further warnings are omitted\n", self->cli->err);
    }
    free(self->last_warnings);
    self->last_warnings = text;
}

/* ---- one round ---- */

/* Prints a warning and frees `why`. Returns 1, for the caller to return. */
static int warn_failure(renderer_t *self, const char *what, char *why)
{
    fprintf(self->cli->err, "Warning: %s: %s\n", what, why);
    free(why);
    return 1;
}

/* Runs --check with the temporary file's path in $NEW, so that the check can include it from another file. */
static int check(renderer_t *self)
{
    const char *command = flags_string(&self->cli->flags, "check");
    if (!command[0]) {
        return 0;
    }
    char shell[] = "/bin/sh";
    char option[] = "-c";
    char *argv[] = {shell, option, (char *)(uintptr_t)command, NULL};
    char *temporary = realpath(self->target.temporary, NULL);
    char *variable = xasprintf("NEW=%s", temporary ? temporary : self->target.temporary);
    char *error = supervisor_run(&self->supervisor, argv, variable, COMMAND_MS);
    free(variable);
    free(temporary);
    return error
               ? warn_failure(self, "--check rejected the new file, so the old one is kept", error)
               : 0;
}

/* Checks and installs the new text. Returns 0, or 1 if it failed or was interrupted. Failures are printed. */
static int replace(renderer_t *self, slice_t text)
{
    if (self->prints) {
        fwrite(text.data, 1, text.len, self->cli->out);
        return 0;
    }
    if (atomic_file_equals(&self->target, text)) {
        return 0;
    }
    char *error = atomic_file_write(&self->target, text);
    if (!error && check(self)) {
        atomic_file_discard(&self->target);
        return 1;
    }
    bool ends = self->supervisor.stop_signals > 0;
    if (!error && !ends) {
        error = atomic_file_commit(&self->target);
        self->needs_reload = true;
    }
    if (!error && !ends) {
        fprintf(self->cli->err, "wrote %s\n", self->target.path);
    }
    return error ? warn_failure(self, "the file was not updated", error) : ends;
}

static int run_command(renderer_t *self)
{
    char *error = self->command[0]
                      ? supervisor_run(&self->supervisor, self->command, NULL, COMMAND_MS)
                      : NULL;
    self->needs_reload = error != NULL;
    return error ? warn_failure(self, self->command[0], error) : 0;
}

static void wait_for_reload(renderer_t *self)
{
    int64_t end_ms = cli_now_ms() + self->reload_grace_ms;
    while (self->supervisor.stop_signals == 0 && cli_now_ms() < end_ms) {
        supervisor_sleep(&self->supervisor, end_ms - cli_now_ms());
    }
}

/* Runs one round. Returns 0, or 1 if it must be retried. *did_p is set if the round failed or ran the command. */
static int run_round(renderer_t *self, bool *did_p)
{
    render_view_t view = {0};
    buf_t text = {0};
    buf_t left_out = {0};
    take_view(self, &view);
    template_warn(self->template, view.items, &left_out);
    int rc = template_fill(self->template, view.items, &text, &left_out);
    rc = rc ? warn_failure(self, "the file was not updated",
                           xstrdup("it would be larger than 64 MiB"))
            : replace(self, buf_slice(&text));
    print_warnings(self, &left_out);
    *did_p = rc != 0 || self->needs_reload;
    if (rc == 0 && self->needs_reload) {
        rc = run_command(self);
        if (rc == 0) {
            wait_for_reload(self);
        }
    }
    bool announces =
        rc == 0 && self->supervisor.stop_signals == 0 && !flags_bool(&self->cli->flags, "once");
    for (size_t i = 0; i < self->services_n && announces; i++) {
        service_view_announce(self->view, i, view.lists[i].revision);
    }
    buf_deinit(&text);
    drop_view(self, &view);
    return rc;
}

/* ---- main loop ---- */

static void discover(renderer_t *self)
{
    service_view_options_t options = {
        .on_update = on_update, .arg = self, .warnings = self->cli->err};
    self->view = service_view_new(self->client, self->services, self->services_n, &options);
}

/* Runs rounds until interrupted. A failed round is retried after the next change, or with backoff. */
static int serve(renderer_t *self)
{
    int64_t next_ms = 0;
    int64_t retry_ms = INT64_MAX;
    int64_t delay_ms = RETRY_MS;
    self->needs_reload = true; /* the program may have loaded an older file */
    discover(self);
    for (size_t i = 0; i < self->services_n; i++) {
        service_view_announce(self->view, i, 0);
    }
    while (self->supervisor.stop_signals == 0) {
        service_descendants_reap(0, 0); /* process 1 inherits the orphans of the commands */
        int64_t now_ms = cli_now_ms();
        int64_t due_ms = !service_view_is_loaded(self->view)       ? INT64_MAX
                         : self->is_changed || retry_ms <= next_ms ? next_ms
                                                                   : retry_ms;
        if (now_ms < due_ms) {
            supervisor_sleep(&self->supervisor,
                             due_ms - now_ms < SLEEP_MS ? due_ms - now_ms : SLEEP_MS);
            continue;
        }
        self->is_changed = false;
        bool did = false;
        int rc = run_round(self, &did);
        next_ms = did ? now_ms + self->pause_ms : next_ms;
        retry_ms = rc ? cli_now_ms() + delay_ms : INT64_MAX;
        delay_ms = rc == 0 ? RETRY_MS : 2 * delay_ms < RETRY_MAX_MS ? 2 * delay_ms : RETRY_MAX_MS;
    }
    return EXIT_DONE;
}

static int serve_once(renderer_t *self)
{
    int code = EXIT_DONE;
    int64_t revision = 0;
    for (size_t i = 0; i < self->services_n && code == EXIT_DONE; i++) {
        code = service_read_revision(self->cli, self->client, self->services[i], &revision);
    }
    if (code == EXIT_DONE) {
        discover(self);
    }
    if (code == EXIT_DONE &&
        !service_view_wait(self->view, revision, (uint32_t)cli_command_timeout_ms(self->cli))) {
        code = cli_fail(self->cli, EXIT_BAD_CONNECTION, "%s", quoral_error());
    }
    bool did = false;
    return code != EXIT_DONE ? code : run_round(self, &did) == 0 ? EXIT_DONE : EXIT_ERROR;
}

/* ---- arguments ---- */

static const flag_def_t render_flags[] = {
    {"at-most-every", 0, FLAG_DURATION, "2s",
     "minimum time between updates; the first change is applied immediately, and later ones are "
     "batched"},
    {"check", 0, FLAG_STRING, "",
     "shell command that validates the new file, whose path is in $NEW; the old file is kept "
     "unless it exits with 0"},
    {"settle", 0, FLAG_DURATION, "2s",
     "how long the old file may remain in use after COMMAND exits"},
    {"once", 0, FLAG_BOOL, "false", "write the file once, run COMMAND if it changed, and exit"},
    {0},
};

/* Returns 0 or an exit code. */
static int read_template(renderer_t *self, const char *path)
{
    buf_t content = {0};
    const char *problem =
        file_problem(file_read(path, LIMIT_TEMPLATE_BYTES, FILE_MAY_BE_CUT, &content));
    char *error = NULL;
    if (problem) {
        error = xstrdup(problem);
    } else {
        self->template = template_parse(buf_slice(&content), &error);
    }
    buf_deinit(&content);
    while (self->template && template_service(self->template, self->services_n)) {
        self->services[self->services_n] = template_service(self->template, self->services_n);
        self->services_n++;
    }
    int code = error ? cli_fail(self->cli, EXIT_BAD_ARGS, "%s: %s", path, error) : EXIT_DONE;
    free(error);
    return code;
}

static int read_arguments(renderer_t *self, const strings_t *args)
{
    const flags_t *flags = &self->cli->flags;
    self->pause_ms = flags_duration_ns(flags, "at-most-every") / NS_PER_MS;
    self->reload_grace_ms = flags_duration_ns(flags, "settle") / NS_PER_MS;
    if (args->n < 2) {
        return cli_fail(self->cli, EXIT_BAD_ARGS,
                        "service render command needs a template and the file to write");
    }
    if (self->pause_ms < 0 || self->reload_grace_ms < 0) {
        return cli_fail(self->cli, EXIT_BAD_ARGS,
                        "--at-most-every and --settle must not be negative");
    }
    self->prints = strcmp(args->items[1], "-") == 0;
    if (self->prints && (!flags_bool(flags, "once") || args->n > 2)) {
        return cli_fail(
            self->cli, EXIT_BAD_ARGS,
            "the file \"-\" (standard output) requires --once and cannot be used with a command");
    }
    int code = read_template(self, args->items[0]);
    char *error =
        code == EXIT_DONE && !self->prints ? atomic_file_init(&self->target, args->items[1]) : NULL;
    return code ? code : cli_report(self->cli, EXIT_BAD_ARGS, error);
}

static int run_render(cli_t *cli, const strings_t *args)
{
    renderer_t *self = xcalloc(1, sizeof *self);
    self->cli = cli;
    char **command = xcalloc(args->n + 1, sizeof *command);
    memcpy(command, args->items + (args->n > 2 ? 2 : args->n),
           (args->n > 2 ? args->n - 2 : 0) * sizeof *command);
    self->command = command;
    service_warn_of_format(cli);
    int code = read_arguments(self, args);
    if (code == EXIT_DONE) {
        bool is_once = flags_bool(&cli->flags, "once");
        supervisor_init(&self->supervisor, cli->env);
        self->client = native_connect(cli, is_once ? NATIVE_QUIET : NATIVE_TELLS, &code);
        if (self->client) {
            code = is_once ? serve_once(self) : serve(self);
        }
    }
    service_view_destroy(&self->view);
    quoral_client_destroy(&self->client);
    template_destroy(&self->template);
    atomic_file_deinit(&self->target);
    free(self->last_warnings);
    free(command);
    free(self);
    return code;
}

const command_t command_service_render = {
    .name = "render",
    .arguments = "TEMPLATE FILE [-- COMMAND [ARGUMENTS]]",
    .summary = "Keeps a configuration file up to date with the instances of services",
    .text =
        "Generates a file from a template and the current instances of services, and regenerates "
        "it\n"
        "whenever they change. Use it for proxies and other programs that cannot query Quoral.\n"
        "docs/guides/discovery.md describes the template syntax.\n\n"
        "The file is replaced atomically. COMMAND runs at startup and after each update, "
        "typically\n"
        "to reload the program. Draining instances wait until it has finished.\n\n"
        "  service render haproxy.tmpl haproxy.cfg -- systemctl reload haproxy",
    .flags = render_flags,
    .run = run_render,
};
