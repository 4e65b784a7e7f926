/* import: writes the keys of a file in one revision. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/commands/transfer/import_plan.h"
#include "cli/input.h"
#include "cli/key_prefix.h"

static const flag_def_t import_flags[] = {
    {"under", 0, FLAG_STRING, "", "put the keys under this prefix, and join nested names with /"},
    {"prefix", 0, FLAG_STRING, "", "fail if a key in the file does not have this prefix"},
    {"delete", 0, FLAG_BOOL, "false", "delete the keys under --prefix that are not in the file"},
    {"only-missing", 0, FLAG_BOOL, "false", "create missing keys and lists, but do not change any"},
    {"dry-run", 0, FLAG_BOOL, "false", "show the changes without making them"},
    {0},
};

enum { ATTEMPTS_MAX = 5 };

static char *parse(const cli_t *cli, buf_t *content, key_file_t *file)
{
    const flags_t *flags = &cli->flags;
    /* Members limit only the whole import, but the readers of a key expect no more than a put can write. */
    const key_file_options_t options = {
        .under = flags_changed(flags, "under") ? flags_string(flags, "under") : NULL,
        .entry_bytes_max = input_max_request_bytes_or(cli, LIMIT_REQUEST_BYTES)};
    return key_file_read(file, content, &options);
}

static char *read_file(const cli_t *cli, const char *path, key_file_t *file)
{
    buf_t content = {0};
    const char *problem = input_read_file(cli, path, KEY_FILE_BYTES_MAX, &content);
    char *error = problem ? xstrdup(problem) : parse(cli, &content, file);
    buf_deinit(&content);
    return error;
}

static char *check_file(const flags_t *flags, slice_t prefix, const key_file_t *file)
{
    for (size_t i = 0; i < file->count; i++) {
        const key_file_entry_t *entry = &file->entries[i];
        slice_t key = bytes_slice(entry->key);
        if (!slice_starts_with(key, prefix)) {
            buf_t error = {0};
            buf_printf(&error, "line %zu: --prefix does not match the key ", entry->line);
            buf_go_quoted(&error, key);
            buf_text(&error, flags_changed(flags, "under") ? "" : "; to add a prefix, use --under");
            return buf_take_text(&error);
        }
    }
    return file->count == file->leased_count && flags_bool(flags, "delete")
               ? xstrdup("there are no keys to import; to delete all keys, use `del --prefix`")
               : NULL;
}

static int load(cli_t *cli, const char *path, const char *prefix, key_file_t *file)
{
    bool is_stdin = strcmp(path, "-") == 0;
    char *name = quoted_if_unsafe(is_stdin ? "standard input" : path);
    char *error = read_file(cli, path, file);
    error = error ? error : check_file(&cli->flags, slice_str(prefix), file);
    int code = error ? cli_fail(cli, EXIT_INVALID_INPUT, "%s: %s", name, error) : EXIT_DONE;
    if (!error && file->has_flags) {
        (void)fprintf(cli->err, "Warning: %s: Consul's flags are not imported\n", name);
    }
    free(name);
    free(error);
    return code;
}

/* Returns false if another client changed one of the keys first, in which case nothing was written or printed. */
static bool try_import(cli_t *cli, const char *prefix, const key_file_t *file, int *code_p)
{
    const flags_t *flags = &cli->flags;
    import_plan_t plan = {.cli = cli,
                          .file = file,
                          .delete_prefix = flags_bool(flags, "delete") ? prefix : NULL,
                          .only_missing = flags_bool(flags, "only-missing")};
    *code_p = import_plan_make(&plan);
    int64_t revision = 0;
    bool writes = *code_p == EXIT_DONE && plan.request.n_changes && !flags_bool(flags, "dry-run");
    char *error = writes ? restore_call_send(cli, &plan.request, &revision) : NULL;
    bool has_conflict = error && strstr(error, api_error_text(API_OVERTAKEN));
    if (error && !has_conflict) {
        *code_p = cli_fail(cli, EXIT_ERROR, "%s", error);
    } else if (!error && *code_p == EXIT_DONE) {
        import_plan_print(&plan);
    }
    if (revision) {
        (void)fprintf(cli->out, "imported in revision %" PRId64 "\n", revision);
    }
    free(error);
    restore_call_deinit(&plan.request);
    return !has_conflict;
}

static int run_import(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "import requires one argument: a file, or - for standard input");
    }
    const char *typed = flags_string(&cli->flags, "prefix");
    const bool deletes = flags_bool(&cli->flags, "delete");
    /* An unset shell variable must not select all keys. */
    if (deletes && !*typed) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--delete requires a --prefix that is not empty");
    }
    key_file_t file = {0};
    char *prefix = key_prefix_of(typed);
    int code = cli_report(cli, EXIT_BAD_ARGS, deletes ? key_prefix_check("prefix", typed) : NULL);
    code = code ? code : load(cli, args->items[0], prefix, &file);
    code = code ? code : restore_call_connect(cli);
    code = code || cli->printer.ops == &printer_simple ? code : printer_refuse(&cli->printer);
    /* Several copies of an application may seed the same keys at once, and all must succeed. */
    for (int attempt = 1; code == EXIT_DONE && !try_import(cli, prefix, &file, &code); attempt++) {
        if (attempt == ATTEMPTS_MAX) {
            code = cli_fail(cli, EXIT_ERROR,
                            "other clients keep changing these keys, so nothing was imported");
        }
    }
    key_file_deinit(&file);
    free(prefix);
    return code;
}

const command_t command_import = {
    .name = "import",
    .arguments = "[options] <file>",
    .summary = "Writes the keys of a YAML or JSON file, in one revision",
    .text = "Writes the keys of a file atomically, in one revision that \"undo\" can revert. Keys\n"
            "that are leased or already have the right value are left alone.\n\n"
            "The file has KEY: VALUE pairs as \"export\" prints them, or is the output of\n"
            "\"etcdctl get -w json\" or \"consul kv export\". The name - means standard input.\n"
            "A nested file needs --under. Each of its lists replaces the old one.\n\n"
            "  import application.yaml --under /app/\n"
            "  import app.yaml --dry-run\n"
            "  import app.yaml --prefix /app/ --delete\n"
            "  import defaults.yaml --only-missing",
    .group = GROUP_KV,
    .is_own = true,
    .flags = import_flags,
    .run = run_import,
};
