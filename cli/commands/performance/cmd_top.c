/* top: shows the clients and keys that cause the most load in the whole cluster. */
#include <stdlib.h>
#include <time.h>

#include "cli/commands/commands.h"
#include "cli/commands/performance/top_live.h"
#include "cli/hints.h"
#include "cli/print/screen_text.h"
#include "cli/screen.h"
#include "base/time/time_units.h"

static const flag_def_t top_flags[] = {
    {"interval", 0, FLAG_DURATION, "1s",
     "time between refreshes; if set, a pipe or -w json also gets repeated reports"},
    {"limit", 0, FLAG_INT, "10",
     "rows per table, up to 50; if not set, a terminal shows as many as fit"},
    {"once", 0, FLAG_BOOL, "false", "print one report and exit, even on a terminal"},
    {"sort", 0, FLAG_STRING, "time", "measure to sort by: time, requests, read, written or events"},
    {0},
};

enum { INTERVAL_MS_MIN = 100 };

typedef struct {
    cli_t *cli;
    top_layout_t layout;
    int64_t interval_ms;
    bool is_json, is_live, repeats;
    Quoral__TopResponse *top;
    grpc_status_t status; /* of the last call that failed */
} top_command_t;

/* Returns 0 or an exit code. */
static int read_flags(top_command_t *self)
{
    cli_t *cli = self->cli;
    const flags_t *flags = &cli->flags;
    int64_t limit = flags_int(flags, "limit");
    bool is_once = flags_bool(flags, "once");
    self->interval_ms = flags_duration_ns(flags, "interval") / NS_PER_MS;
    self->repeats = flags_changed(flags, "interval");
    self->is_json = cli->printer.ops == &printer_json;
    if (!self->is_json && cli->printer.ops != &printer_simple) {
        return printer_refuse_all_but(&cli->printer,
                                      (const bool[]){false, true, false, true, false});
    }
    if (limit < 1 || limit > TOP_ROWS_MAX) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--limit must be between 1 and %d", TOP_ROWS_MAX);
    }
    if (self->interval_ms < INTERVAL_MS_MIN) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--interval must be at least %dms", INTERVAL_MS_MIN);
    }
    if (is_once && self->repeats) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--once and --interval cannot be used together");
    }
    self->is_live = !is_once && !self->is_json && screen_is_supported(cli->out, cli->env);
    self->layout.limit =
        self->is_live && !flags_changed(flags, "limit") ? TOP_ROWS_MAX : (size_t)limit;
    self->layout.is_hex = cli->printer.hex;
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        if (strcmp(flags_string(flags, "sort"), top_sort_names[measure]) == 0) {
            self->layout.sort = measure;
            return EXIT_DONE;
        }
    }
    hint_values(cli->err, flags, "sort");
    return cli_fail(cli, EXIT_BAD_FEATURE, "unknown measure for --sort");
}

/* ---- the call ---- */

static int attempt_call(void *arg, grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
{
    top_command_t *self = arg;
    Quoral__TopRequest request = QUORAL__TOP_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    request.limit = (uint32_t)self->layout.limit;
    if (grpc_client_call(client, TOP_PATH, &request.base, &quoral__top_response__descriptor,
                         timeout_ms, &response, status) != 0) {
        grpc_status_set(&self->status, status->code, status->message);
        return 1;
    }
    quoral__top_response__free_unpacked(self->top, NULL);
    self->top = (Quoral__TopResponse *)response;
    return 0;
}

/* Prints the error after a warning that explains it, and returns the exit code. */
static int fail(top_command_t *self, const char *error)
{
    cli_t *cli = self->cli;
    if (self->status.code == GRPC_UNIMPLEMENTED) {
        fputs("Warning: top needs a Quoral server; etcd does not record the load of clients\n",
              cli->err);
    } else if (self->status.code == GRPC_PERMISSION_DENIED) {
        fputs("Warning: top shows the keys of all users, so it requires the root role\n", cli->err);
    }
    return cli_fail(cli, EXIT_ERROR, "%s", error);
}

/* Replaces self->top. Returns 0, or an exit code after printing the error. */
static int fetch(top_command_t *self)
{
    cli_t *cli = self->cli;
    cli_call_t call = {attempt_call, self, cli_command_timeout_ms(cli), RETRY_LEADERLESS};
    char *error = NULL;
    /* This stays if the search for a member times out before the call is sent. */
    grpc_status_set(&self->status, GRPC_UNAVAILABLE, "");
    int code = cli_repeat(cli, cli->client, &call, &error) == 0 ? EXIT_DONE : fail(self, error);
    free(error);
    return code;
}

/* ---- output ---- */

static void print(top_command_t *self)
{
    buf_t text = {0};
    top_sort(self->top, self->layout.sort);
    if (self->is_json) {
        top_json(&text, self->top, self->layout.sort, self->layout.limit, self->layout.is_hex);
    } else {
        top_text(&text, self->top, &self->layout);
        buf_text(&text, self->repeats ? "\n" : "");
    }
    fwrite(text.data, 1, text.len, self->cli->out);
    buf_deinit(&text);
    (void)printer_flush(&self->cli->printer);
}

/* A recording continues through an outage, which is when it is most useful. */
static int print_reports(top_command_t *self)
{
    const struct timespec pause = {.tv_sec = self->interval_ms / MS_PER_S,
                                   .tv_nsec = self->interval_ms % MS_PER_S * NS_PER_MS};
    print(self);
    while (self->repeats && !ferror(self->cli->out)) {
        nanosleep(&pause, NULL);
        int code = fetch(self);
        if (code == EXIT_DONE) {
            print(self);
        } else if (!top_may_retry(&self->status)) {
            return code;
        }
    }
    return EXIT_DONE;
}

static int show_live(top_command_t *self)
{
    if (top_live_run(self->cli, self->layout, self->interval_ms, &self->top, &self->status) == 0) {
        return EXIT_DONE;
    }
    char *error = cli_status_text(&self->status);
    hint_login_if_needed(self->cli->err, error);
    int code = fail(self, error);
    free(error);
    return code;
}

static int run_top(cli_t *cli, const strings_t *args)
{
    if (args->n) {
        return cli_fail(cli, EXIT_BAD_ARGS, "top command accepts no arguments");
    }
    top_command_t self = {.cli = cli, .layout = {.locale = screen_locale_new()}};
    int code = cli_connect(cli);
    code = code == EXIT_DONE ? read_flags(&self) : code;
    code = code == EXIT_DONE ? fetch(&self) : code;
    if (code == EXIT_DONE) {
        code = self.is_live ? show_live(&self) : print_reports(&self);
    }
    quoral__top_response__free_unpacked(self.top, NULL);
    grpc_status_deinit(&self.status);
    if (self.layout.locale) {
        freelocale(self.layout.locale);
    }
    return code;
}

const command_t command_top = {
    .name = "top",
    .summary = "Shows the clients and keys that cause the most load",
    .text =
        "Shows the users, hosts, connections, key prefixes and keys that caused the most load in\n"
        "the whole cluster over the last ten seconds, and the largest prefixes. Rows are sorted\n"
        "by the time that members spent working on them. The last columns name the prefix, user\n"
        "and connection behind most of a row's load. With authentication, it requires the root\n"
        "role.\n\n"
        "On a terminal it refreshes until you press q. Press s to sort by the next measure, and t\n"
        "to show one table at a time. In a pipe, or with -w json, it prints one report.\n\n"
        "\"~\" marks an estimate from fewer than ten samples. The prefix \"(all)\" stands for\n"
        "ranges over all keys, and \"(none)\" for keys without a prefix.\n\n"
        "In JSON, each load is a sum over window_ms, not a rate, and keys and prefixes are in\n"
        "base64. \"clients\" are connections, \"resolution\" is the most that one sample stands\n"
        "for, and a member's \"missing\" says why its load is not included.\n\n"
        "  top --sort written --limit 3 --once\n"
        "  top -w json --interval 10s >> load.jsonl",
    .group = GROUP_CLUSTER,
    .is_own = true,
    .flags = top_flags,
    .run = run_top,
};
