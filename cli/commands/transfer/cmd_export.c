/* export: prints the keys under a prefix as a file for import. */
#include <errno.h>
#include <stdlib.h>

#include "cli/commands/commands.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/commands/transfer/key_file.h"
#include "cli/key_prefix.h"
#include "cli/kv_requests.h"

static const flag_def_t export_flags[] = {
    {"prefix", 0, FLAG_STRING, "", "export the keys with this prefix; \"\" means all keys"},
    {0},
};

static int collect(cli_t *cli, bool is_json, buf_t *out)
{
    size_t count = 0;
    size_t leased = 0;
    key_pages_t pages;
    char *prefix = key_prefix_of(flags_string(&cli->flags, "prefix"));
    key_pages_begin(&pages, cli, prefix, 0);
    for (const Mvccpb__KeyValue *kv = NULL;
         out->len <= KEY_FILE_BYTES_MAX && (kv = key_pages_key(&pages));
         key_pages_advance(&pages)) {
        if (kv->lease) {
            leased++;
        } else {
            key_file_write(out, is_json, kv_slice(kv->key), kv_slice(kv->value));
            count++;
        }
    }
    key_file_write_end(out, is_json);
    int code = pages.code;
    key_pages_end(&pages);
    free(prefix);
    if (out->len > KEY_FILE_BYTES_MAX || count > KEY_FILE_KEYS_MAX) {
        return cli_fail(cli, EXIT_ERROR,
                        "one file is limited to %d MiB and %d keys: export narrower prefixes, or "
                        "use `snapshot save`",
                        KEY_FILE_BYTES_MAX >> 20, KEY_FILE_KEYS_MAX);
    }
    if (code == EXIT_DONE && leased) {
        (void)fprintf(cli->err, "Note: skipped %zu leased key%s\n", leased, leased > 1 ? "s" : "");
    }
    if (code == EXIT_DONE && count + leased == 0) {
        (void)fputs("Note: no key has this prefix\n", cli->err);
    }
    return code;
}

static int run_export(cli_t *cli, const strings_t *args)
{
    if (args->n != 0 || !flags_changed(&cli->flags, "prefix")) {
        return cli_fail(
            cli, EXIT_BAD_ARGS,
            "export requires --prefix, and takes no arguments: export --prefix /app/ > app.yaml");
    }
    if (strcmp(flags_string(&cli->flags, "write-out"), "yaml") == 0) {
        free(flags_set(flags_find_shorthand(&cli->flags, 'w'), "simple")); /* which is YAML here */
    }
    int code = cli_connect(cli);
    bool is_json = cli->printer.ops == &printer_json;
    if (code == EXIT_DONE && !is_json && cli->printer.ops != &printer_simple) {
        return printer_refuse(&cli->printer);
    }
    /* Print nothing after a failed read, because `import --delete` would take a part of the file for all of it. */
    buf_t text = {0};
    code = code ? code : collect(cli, is_json, &text);
    if (code == EXIT_DONE &&
        (fwrite(text.data, 1, text.len, cli->out) != text.len || fflush(cli->out) != 0)) {
        code = cli_fail(cli, EXIT_ERROR, "cannot write the file: %s", strerror(errno));
    }
    buf_deinit(&text);
    return code;
}

const command_t command_export = {
    .name = "export",
    .summary = "Prints the keys under a prefix as YAML or JSON",
    .text = "Prints the keys under a prefix as a sorted file that you can edit and import. It is\n"
            "YAML, or JSON with -w json. Leased keys are skipped.\n\n"
            "  export --prefix /app/ > app.yaml",
    .group = GROUP_KV,
    .is_own = true,
    .flags = export_flags,
    .run = run_export,
};
