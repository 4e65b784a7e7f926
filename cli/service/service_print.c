/* The output of `quoralctl service`: text lines, or one JSON value per line. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/print/json.h"
#include "cli/service/service.h"
#include "messages/services/instance_set.h"

static bool is_json(const cli_t *cli)
{
    return cli->printer.ops == &printer_json;
}

int service_check_format(cli_t *cli)
{
    return is_json(cli) || cli->printer.ops == &printer_simple ? EXIT_DONE
                                                               : printer_refuse(&cli->printer);
}

void service_warn_of_format(const cli_t *cli)
{
    const char *format = flags_string(&cli->flags, "write-out");
    if (strcmp(format, "simple") != 0 && strcmp(format, "json") != 0) {
        fprintf(cli->err, "Warning: service %s has no output, so -w %s has no effect\n",
                cli->command, format);
    }
}

/* An instance, with the details of the event or list that it appears in. */
typedef struct {
    const quoral_instance_t *instance;
    const char *event;        /* "" in a list */
    const char *reason;       /* reason for the event, or "" */
    uint64_t time_ms;         /* 0 if unknown */
    const char *layout;       /* "" under /services/ */
    const char *curve_key;    /* or NULL */
    const char *health_error; /* or NULL */
    bool is_failing;
    bool is_removed;
} instance_line_t;

static const char *state_of(const instance_line_t *line)
{
    return instance_set_state_name((instance_set_state_t)line->instance->state);
}

/* Prints a separator and a text from the store, which is quoted only if it has to be. */
static void print_stored(cli_t *cli, const char *separator, const char *text)
{
    char *quoted = quoted_if_unsafe(text);
    fprintf(cli->out, "%s%s", separator, quoted);
    free(quoted);
}

static void end_line(cli_t *cli)
{
    fputc('\n', cli->out);
    fflush(cli->out);
}

static void end_json_line(cli_t *cli, json_writer_t **json_p)
{
    json_line_end(json_p);
    fflush(cli->out);
}

void service_print_names(cli_t *cli, const strings_t *names)
{
    json_writer_t *json = is_json(cli) ? json_line_begin(cli->out) : NULL;
    if (json) {
        json_write_open(json, NULL, '[');
    }
    for (size_t i = 0; i < names->n; i++) {
        if (json) {
            json_write_text(json, NULL, names->items[i]);
        } else {
            print_stored(cli, "", names->items[i]);
            fputc('\n', cli->out);
        }
    }
    if (json) {
        json_write_close(json, ']');
        end_json_line(cli, &json);
    }
}

static void put_instance(json_writer_t *json, const instance_line_t *line)
{
    const quoral_instance_t *instance = line->instance;
    json_write_open(json, NULL, '{');
    json_omitempty_text(json, "event", line->event);
    json_write_text(json, "instance", instance->name);
    json_write_text(json, "address", instance->address);
    json_write_text(json, "state", state_of(line));
    json_write_u64(json, "weight", instance->weight);
    json_write_open(json, "metadata", '{');
    for (size_t i = 0; i < instance->metadata_n; i++) {
        json_write_text(json, instance->metadata[i].name, instance->metadata[i].value);
    }
    json_write_close(json, '}');
    json_omitempty_text(json, "curve_key", line->curve_key ? line->curve_key : "");
    json_omitempty_text(json, "health_error", line->health_error ? line->health_error : "");
    if (line->is_failing) {
        json_write_bool(json, "failing", true);
    }
    json_omitempty_text(json, "layout", line->layout);
    json_omitempty_text(json, "reason", line->reason);
    json_omitempty_u64(json, "time_ms", line->time_ms);
    json_write_close(json, '}');
    json_line_drain(json);
}

static void print_line(cli_t *cli, const instance_line_t *line)
{
    const quoral_instance_t *instance = line->instance;
    /* The last state of a removed instance would read as a contradiction: "removed ... ready". JSON keeps it. */
    const char *state = line->is_removed ? "gone" : state_of(line);
    fputs(line->event, cli->out);
    print_stored(cli, line->event[0] ? " " : "", instance->name);
    print_stored(cli, " ", instance->address);
    fprintf(cli->out, " %s weight=%u", state, instance->weight);
    for (size_t i = 0; i < instance->metadata_n; i++) {
        print_stored(cli, " ", instance->metadata[i].name);
        print_stored(cli, "=", instance->metadata[i].value);
    }
    if (line->curve_key) {
        print_stored(cli, " curve_key=", line->curve_key);
    }
    if (line->health_error) {
        print_stored(cli, " health_error=", line->health_error);
    }
    if (line->is_failing) {
        fputs(" failing=true", cli->out);
    }
    if (line->reason[0]) {
        fprintf(cli->out, " (%s)", line->reason);
    }
    end_line(cli);
}

void service_print_instances(cli_t *cli, const service_rows_t *rows)
{
    json_writer_t *json = is_json(cli) ? json_line_begin(cli->out) : NULL;
    if (json) {
        json_write_open(json, NULL, '[');
    }
    for (size_t i = 0; i < rows->n; i++) {
        instance_line_t line = {.instance = &rows->items[i].instance,
                                .event = "",
                                .reason = "",
                                .layout = rows->items[i].layout,
                                .curve_key = rows->items[i].curve_key,
                                .health_error = rows->items[i].health_error,
                                .is_failing = rows->items[i].is_failing};
        if (json) {
            put_instance(json, &line);
        } else {
            print_line(cli, &line);
        }
    }
    if (json) {
        json_write_close(json, ']');
        end_json_line(cli, &json);
    }
}

void service_print_event(cli_t *cli, const service_event_t *event)
{
    static const char *const names[] = {"added", "changed", "removed"};
    instance_line_t line = {.instance = &event->row.instance,
                            .event = names[event->event],
                            .reason = instance_set_reason_name(event->reason),
                            .time_ms = event->time_ms,
                            .layout = event->row.layout,
                            .curve_key = event->row.curve_key,
                            .is_removed = event->event == INSTANCE_SET_REMOVED};
    if (is_json(cli)) {
        json_writer_t *json = json_line_begin(cli->out);
        put_instance(json, &line);
        end_json_line(cli, &json);
    } else {
        print_line(cli, &line);
    }
}

void service_print_freshness(cli_t *cli, bool stale, int64_t revision)
{
    const char *event = stale ? "stale" : "fresh";
    if (is_json(cli)) {
        json_writer_t *json = json_line_begin(cli->out);
        json_write_open(json, NULL, '{');
        json_write_text(json, "event", event);
        json_write_i64(json, "revision", revision);
        json_write_close(json, '}');
        end_json_line(cli, &json);
    } else {
        fprintf(cli->out, "%s at revision %" PRId64, event, revision);
        end_line(cli);
    }
}

void service_print_table(FILE *out, char **cells, size_t n, size_t columns)
{
    int *widths = xcalloc(columns, sizeof *widths);
    for (size_t i = 0; i < n; i++) {
        int len = (int)strlen(cells[i]);
        widths[i % columns] = len > widths[i % columns] ? len : widths[i % columns];
    }
    for (size_t i = 0; i < n; i++) {
        bool is_last = i % columns == columns - 1;
        (void)fprintf(out, "%-*s%s", is_last ? 0 : widths[i % columns], cells[i],
                      is_last ? "\n" : "  ");
        free(cells[i]);
    }
    free(cells);
    free(widths);
}
