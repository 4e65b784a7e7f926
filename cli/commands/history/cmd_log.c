/* log: shows the history of keys, with the time, author and value size of each change. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/time/clock_shell.h"
#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/commands/history/changes.h"
#include "cli/commands/commands.h"
#include "cli/key_prefix.h"
#include "cli/print/json.h"
#include "base/time/time_units.h"
#include "store/etcd/backup_catalog.h"

static const flag_def_t log_flags[] = {
    {"prefix", 0, FLAG_STRING, "",
     "show all keys with this prefix instead of one key; \"\" means all keys"},
    {"since", 0, FLAG_DURATION, "0s",
     "show only changes newer than this; 0s shows the whole history"},
    {"from", 0, FLAG_STRING, "",
     "read this snapshot file or continuous backup instead of the cluster"},
    {0},
};

typedef struct {
    cli_t *cli;
    uint64_t since_ms;
    bool is_json;
} log_printer_t;

static const char *type_of(const Mvccpb__Event *event)
{
    return event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ? "DELETE" : "PUT";
}

/* Returns true if the key had a previous value that has been compacted. A new key has none. */
static bool has_compacted_previous(const Mvccpb__Event *event)
{
    return !event->prev_kv &&
           (event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE || event->kv->version > 1);
}

/* ---- JSON output ---- */

static void print_json(const log_printer_t *self, const Quoral__PositionedEvent *change)
{
    const Mvccpb__Event *event = change->event;
    json_writer_t *json = json_line_begin(self->cli->out);
    json_write_open(json, NULL, '{');
    json_write_i64(json, "revision", change->position->revision);
    if (change->details) {
        json_omitempty_u64(json, "time_ms", change->details->time_ms);
        json_omitempty_text(json, "user", change->details->user);
        json_omitempty_text(json, "address", change->details->address);
    }
    json_write_text(json, "type", type_of(event));
    json_write_base64(json, "key", slice(event->kv->key.data, event->kv->key.len));
    if (event->prev_kv) {
        json_write_u64(json, "bytes_before", event->prev_kv->value.len);
    }
    if (event->type == MVCCPB__EVENT__EVENT_TYPE__PUT) {
        json_write_u64(json, "bytes_after", event->kv->value.len);
    }
    json_write_close(json, '}');
    json_line_end(&json);
}

/* ---- text output ---- */

/* Prints an untrusted name. It is quoted if it could be mistaken for several columns or lines. */
static void print_name(FILE *out, const char *name)
{
    size_t plain = 0;
    while (name[plain] > ' ' && name[plain] <= '~' && name[plain] != '"') {
        plain++;
    }
    char *quoted = name[plain] || plain == 0 ? go_quoted(name, strlen(name)) : NULL;
    fputs(name[0] == 0 ? "-" : quoted ? quoted : name, out);
    free(quoted);
}

static void print_size(FILE *out, const Mvccpb__KeyValue *kv, const char *otherwise)
{
    if (kv) {
        fprintf(out, "%zu", kv->value.len);
    } else {
        fputs(otherwise, out);
    }
}

static void print_line(const log_printer_t *self, const Quoral__PositionedEvent *change)
{
    FILE *out = self->cli->out;
    const Mvccpb__Event *event = change->event;
    const Quoral__Details *details = change->details;
    char *key = go_quoted(event->kv->key.data, event->kv->key.len);
    fputs(moment_time(details ? details->time_ms : 0).text, out);
    fprintf(out, " %" PRId64 " ", change->position->revision);
    print_name(out, details ? details->user : "");
    fputc(' ', out);
    print_name(out, details ? details->address : "");
    fprintf(out, " %s %s ", type_of(event), key);
    print_size(out, event->prev_kv, has_compacted_previous(event) ? "?" : "-");
    fputs(" -> ", out);
    print_size(out, event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? event->kv : NULL, "-");
    fputc('\n', out);
    free(key);
}

/* ---- the command ---- */

/* since_ms only says where to start reading, and a backup is read from the start of a chain. */
static void on_change(void *context, const Quoral__PositionedEvent *change)
{
    const log_printer_t *self = context;
    uint64_t time_ms = change->details ? change->details->time_ms : 0;
    if (time_ms < self->since_ms) {
        return;
    }
    if (self->is_json) {
        print_json(self, change);
    } else {
        print_line(self, change);
    }
}

static uint64_t time_before(uint64_t ms)
{
    uint64_t now_ms = clock_unix_us() / 1000;
    return ms < now_ms ? now_ms - ms : 1;
}

static int run_log(cli_t *cli, const strings_t *args)
{
    bool has_prefix = flags_changed(&cli->flags, "prefix");
    int64_t since_ns = flags_duration_ns(&cli->flags, "since");
    if (args->n + has_prefix != 1 || since_ns < 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "log requires either a key or --prefix");
    }
    bool has_backup = flags_changed(&cli->flags, "from");
    int code = has_backup ? cli_choose_printer(cli, false) : cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    log_printer_t self = {.cli = cli, .is_json = strcmp(cli->printer.format, "json") == 0};
    if (!self.is_json && strcmp(cli->printer.format, "simple") != 0) {
        return printer_refuse_all_but(&cli->printer,
                                      (const bool[]){false, true, false, true, false});
    }
    self.since_ms = since_ns ? time_before((uint64_t)since_ns / NS_PER_MS) : 0;
    char *prefix = key_prefix_of(flags_string(&cli->flags, "prefix"));
    changes_query_t wanted = {.prefix = has_prefix ? prefix : args->items[0],
                              .is_key = !has_prefix,
                              .with_previous = true,
                              .since_ms = self.since_ms ? self.since_ms : CHANGES_ALL_TIME,
                              .on_change = on_change,
                              .context = &self};
    code = has_backup ? changes_read_backup(cli, &wanted, flags_string(&cli->flags, "from"))
                      : changes_read(cli, &wanted, NULL);
    free(prefix);
    return code ? code : printer_flush(&cli->printer);
}

const command_t command_log = {
    .name = "log",
    .arguments = "[KEY]",
    .summary = "Shows the change history of a key or prefix",
    .text =
        "Shows the change history of a key or prefix, oldest first, back to the last compaction.\n"
        "Each line has the time, the revision, the user and client address (if authentication was\n"
        "enabled), PUT or DELETE, the key, and the size of the value in bytes before and after.\n"
        "A warning says if a compaction has cut the history short. Keys that were deleted before\n"
        "the compaction leave no trace.\n\n"
        "  log --prefix /app/ --since 2h",
    .group = GROUP_KV,
    .is_own = true,
    .flags = log_flags,
    .run = run_log,
};
