#include "cli/service/service_overview.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/service/service.h"
#include "messages/limits.h"

enum { COLUMNS = 5, WARNING_KINDS = 3, SERVICES_MAX = 1000000 };

static const struct {
    const char *field, *label, *advice;
} warning_kinds[WARNING_KINDS] = {
    {"failing", "failing",
     "the latest jobs of a failing worker ended in unexpected errors; check its log, which also "
     "reports jobs that hang"},
    {"shared_address", "shared address",
     "callers reach only one of the instances that share an address; unless one has just "
     "restarted, give each its own, for example with QUORAL_WORKER_ADDRESS"},
    {"open", "open",
     "an open worker accepts any caller; set QUORAL_SECURE_WORKERS=true to secure it, or use CURVE "
     "and a ZAP handler if the program runs its own socket"},
};

/* A missing field, or one of another type, reads as empty or 0. */
static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text ? text : "";
}

static uint64_t number_of(const json_t *object, const char *name)
{
    json_int_t number = json_integer_value(json_object_get(object, name));
    return number > 0 ? (uint64_t)number : 0;
}

/* ---- fetching ---- */

typedef struct {
    size_t offset;
    json_t *page;     /* the last response */
    json_t *services; /* by name, in the order of the responses */
} service_listing_t;

/* With --secret, a member refuses a client in plain text before the request reaches the page. */
static bool is_refusal(const char *text)
{
    return slice_starts_with(slice_str(text), slice_str("quoral: ")) ||
           slice_starts_with(slice_str(text), slice_str("etcdserver: "));
}

static int fetch_page(void *arg, grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
{
    service_listing_t *self = arg;
    char *path = xasprintf("/v3/services?limit=%d&offset=%zu", LIMIT_SERVICES_ROWS, self->offset);
    buf_t body = {0};
    int rc = grpc_client_get(client, path, timeout_ms, &body, status);
    json_decref(self->page);
    self->page = body.len ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
    free(path);
    char *text = buf_take_text(&body);
    text[strcspn(text, "\n")] = '\0';
    if (rc != 0 && text_of(self->page, "message")[0]) {
        grpc_status_set(status, status->code, text_of(self->page, "message"));
    } else if (rc != 0 && is_refusal(text)) {
        char *reason = quoted_if_unsafe(text);
        grpc_status_set(status, status->code, reason);
        free(reason);
    } else if (rc == 0
                   ? !json_is_array(json_object_get(self->page, "services"))
                   : status->code == GRPC_UNIMPLEMENTED || status->code == GRPC_INVALID_ARGUMENT) {
        grpc_status_set(status, GRPC_UNIMPLEMENTED,
                        "this endpoint does not serve /v3/services; if the member has "
                        "--listen-client-http-urls, request that path there");
        rc = 1;
    }
    free(text);
    return rc;
}

/* A service whose health changes between two pages may appear on both, or on neither. */
static char *fetch_all(cli_t *cli, grpc_client_t *client, service_listing_t *self)
{
    const cli_call_t call = {fetch_page, self, cli_command_timeout_ms(cli), RETRY_REPEATABLE};
    char *error = NULL;
    while (cli_repeat(cli, client, &call, &error) == 0) {
        const json_t *rows = json_object_get(self->page, "services");
        for (size_t i = 0; i < json_array_size(rows); i++) {
            json_t *row = json_array_get(rows, i);
            (void)json_object_set(self->services, text_of(row, "name"), row);
        }
        self->offset += json_array_size(rows);
        if (json_array_size(rows) == 0 || self->offset >= number_of(self->page, "matches") ||
            self->offset >= SERVICES_MAX) {
            break;
        }
        grpc_client_stay(client);
    }
    return error;
}

/* ---- printing ---- */

static char *ready_cell(const json_t *service)
{
    uint64_t ready = number_of(service, "ready");
    uint64_t all = ready + number_of(service, "weight_zero") + number_of(service, "unready") +
                   number_of(service, "draining") + number_of(service, "suspect");
    return xasprintf("%ju/%ju", (uintmax_t)ready, (uintmax_t)all);
}

static void add_count(buf_t *out, uint64_t count, const char *what)
{
    if (count > 0) {
        buf_printf(out, "%s%ju %s", out->len ? ", " : "", (uintmax_t)count, what);
    }
}

/* Suspects have expired too, so they are not counted twice. */
static char *others_cell(const json_t *service)
{
    uint64_t suspect = number_of(service, "suspect");
    uint64_t expired = number_of(service, "expired");
    buf_t text = {0};
    add_count(&text, suspect, "suspect");
    add_count(&text, expired > suspect ? expired - suspect : 0, "expired");
    add_count(&text, number_of(service, "unready"), "unready");
    add_count(&text, number_of(service, "draining"), "draining");
    add_count(&text, number_of(service, "weight_zero"), "with weight 0");
    buf_text(&text, text.len ? "" : "-");
    return buf_take_text(&text);
}

static char *change_cell(const json_t *change, uint64_t now_ms)
{
    char *instance = quoted_if_unsafe(text_of(change, "instance"));
    char *event = quoted_if_unsafe(text_of(change, "event"));
    uint64_t time_ms = number_of(change, "time_ms");
    uint64_t age_s = (now_ms - time_ms) / MS_PER_S;
    buf_t text = {0};
    buf_printf(&text, "%s %s", instance, event);
    if (time_ms && time_ms <= now_ms && age_s <= UINT32_MAX) {
        char age[GO_DURATION_BYTES];
        go_format_duration((int64_t)age_s * MS_PER_S * NS_PER_MS, age);
        buf_printf(&text, " %s ago", age);
    }
    free(event);
    free(instance);
    return buf_take_text(&text);
}

/* Names the services that have this kind of warning, and then explains it once. Warnings stay out of the table, because
 * scripts read its last column to the end of the line. */
static void print_instance_warnings(FILE *err, const service_listing_t *self, size_t kind)
{
    buf_t text = {0};
    const char *name = NULL;
    json_t *service = NULL;
    json_object_foreach(self->services, name, service)
    {
        const json_t *warning =
            json_object_get(json_object_get(service, "warnings"), warning_kinds[kind].field);
        uint64_t count = number_of(warning, "count");
        if (count == 0) {
            continue;
        }
        char *quoted = quoted_if_unsafe(name);
        char *first = quoted_if_unsafe(text_of(warning, "first"));
        buf_printf(&text, "Warning: service %s: %s: %s", quoted, warning_kinds[kind].label, first);
        if (count > 1) {
            buf_printf(&text, " and %ju more", (uintmax_t)(count - 1));
        }
        buf_text(&text, "\n");
        free(first);
        free(quoted);
    }
    if (text.len) {
        buf_printf(&text, "Hint: %s\n", warning_kinds[kind].advice);
        /* One write, so that a pipeline's output cannot appear in the middle of a line. */
        (void)fwrite(text.data, 1, text.len, err);
    }
    buf_deinit(&text);
}

static void print_crash_loops(FILE *err, const service_listing_t *self)
{
    buf_t text = {0};
    const char *name = NULL;
    json_t *service = NULL;
    json_object_foreach(self->services, name, service)
    {
        const json_t *crash = json_object_get(service, "crash_loop");
        if (!json_is_object(crash)) {
            continue;
        }
        const char *error = text_of(crash, "health_error");
        char *quoted = quoted_if_unsafe(name);
        char *change = change_cell(crash, number_of(self->page, "time_ms"));
        char *cause = quoted_if_unsafe(error);
        buf_printf(&text, "Warning: service %s: crash loop: %s%s%s\n", quoted, change,
                   error[0] ? ": " : "", error[0] ? cause : "");
        free(cause);
        free(change);
        free(quoted);
    }
    if (text.len) {
        buf_text(&text, "Hint: in a crash loop, instances have failed or expired at least three "
                        "times in five minutes; check their logs\n");
        (void)fwrite(text.data, 1, text.len, err);
    }
    buf_deinit(&text);
}

static void print_table(FILE *out, const service_listing_t *self)
{
    static const char *const titles[COLUMNS] = {"NAME", "HEALTH", "READY", "OTHER INSTANCES",
                                                "LAST CHANGE"};
    char **cells = xcalloc(COLUMNS * (json_object_size(self->services) + 1), sizeof *cells);
    size_t n = 0;
    for (; n < COLUMNS; n++) {
        cells[n] = xstrdup(titles[n]);
    }
    const char *name = NULL;
    json_t *service = NULL;
    json_object_foreach(self->services, name, service)
    {
        cells[n++] = quoted_if_unsafe(name);
        cells[n++] = quoted_if_unsafe(text_of(service, "health"));
        cells[n++] = ready_cell(service);
        cells[n++] = others_cell(service);
        cells[n++] =
            change_cell(json_object_get(service, "last_change"), number_of(self->page, "time_ms"));
    }
    service_print_table(out, cells, n, COLUMNS);
}

static void print_json(FILE *out, const service_listing_t *self)
{
    json_t *rows = json_array();
    const char *name = NULL;
    json_t *service = NULL;
    json_object_foreach(self->services, name, service)
    {
        (void)json_array_append(rows, service);
    }
    (void)json_dumpf(rows, out, JSON_COMPACT | JSON_ENSURE_ASCII);
    (void)fputc('\n', out);
    json_decref(rows);
}

static void print_warnings(FILE *err, const service_listing_t *self)
{
    uint64_t skipped = number_of(self->page, "skipped_count");
    if (skipped > 0) {
        const json_t *first = json_array_get(json_object_get(self->page, "skipped"), 0);
        char *key = go_quoted(text_of(first, "key"), strlen(text_of(first, "key")));
        char *reason = quoted_if_unsafe(text_of(first, "reason"));
        (void)fprintf(err, "Warning: skipping the instance %s: %s", key, reason);
        if (skipped > 1) {
            (void)fprintf(err, " (and %ju more)", (uintmax_t)(skipped - 1));
        }
        (void)fputc('\n', err);
        free(reason);
        free(key);
    }
    if (json_is_true(json_object_get(self->page, "incomplete"))) {
        (void)fputs(
            "Warning: some instances are not counted, because the member's list has reached "
            "its memory limit\n",
            err);
    }
    if (json_object_size(self->services) < number_of(self->page, "matches")) {
        (void)fputs("Warning: some services are missing, because the list changed while it was "
                    "read; retry the command\n",
                    err);
    }
}

char *service_overview_print(cli_t *cli, grpc_client_t *client)
{
    service_listing_t self = {.services = json_object()};
    char *error = fetch_all(cli, client, &self);
    if (!error && cli->printer.ops == &printer_json) {
        print_json(cli->out, &self);
    } else if (!error && json_object_size(self.services) > 0) {
        print_table(cli->out, &self);
        (void)fflush(cli->out);
        print_crash_loops(cli->err, &self);
        for (size_t kind = 0; kind < WARNING_KINDS; kind++) {
            print_instance_warnings(cli->err, &self, kind);
        }
    }
    if (!error) {
        print_warnings(cli->err, &self);
    }
    json_decref(self.services);
    json_decref(self.page);
    return error;
}
