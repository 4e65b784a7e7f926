#include "cli/program.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/redact.h"
#include "base/xalloc.h"
#include "cli/cli.h"
#include "cli/hints.h"

static bool is_long_flag(const char *word)
{
    return word[0] == '-' && word[1] == '-' && word[2] >= 'a' && word[2] <= 'z';
}

/* Redacts the value of NAME=VALUE. Takes the message. */
static char *redact_value(char *message, const char *setting)
{
    size_t len = strcspn(setting, "=");
    char *name = xstrndup(setting, len);
    message = setting[len] ? redact_in(message, setting + len + 1, name) : message;
    free(name);
    return message;
}

/* A prefix may look like a URL or a token, and errors repeat it in commands that must work when copied. */
static bool takes_prefix(const char *flag)
{
    static const char *const names[] = {"--read", "--readwrite", "--prefix", "--under"};
    char *name = xstrndup(flag, strcspn(flag, "="));
    bool is_listed = false;
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        is_listed |= strcmp(name, names[i]) == 0;
    }
    free(name);
    return is_listed;
}

/* Any argument or variable can be a misplaced secret, and hundreds of errors repeat one. Takes the message. */
static char *redact_input(const cli_t *self, char *message)
{
    for (size_t i = 1; i < self->argc; i++) {
        const char *word = self->argv[i];
        const char *before = self->argv[i - 1];
        bool is_value = is_long_flag(before) && !strchr(before, '=');
        if (is_long_flag(word) ? takes_prefix(word) : is_value && takes_prefix(before)) {
            continue;
        }
        char *place =
            is_value ? xasprintf("the argument after %s", before) : xasprintf("argument %zu", i);
        message =
            is_long_flag(word) ? redact_value(message, word) : redact_in(message, word, place);
        free(place);
    }
    for (char *const *env = self->env; env && *env; env++) {
        if (strncmp(*env, "QUORAL", strlen("QUORAL")) == 0 ||
            strncmp(*env, "ETCD", strlen("ETCD")) == 0) {
            message = redact_value(message, *env);
        }
    }
    return message;
}

int cli_fail(cli_t *self, int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *message = redact_input(self, xvasprintf(format, args));
    va_end(args);
    fflush(self->out);
    fprintf(self->err, "Error: %s\n", message);
    free(message);
    return code;
}

int cli_report(cli_t *self, int code, char *error)
{
    code = error ? cli_fail(self, code, "%s", error) : EXIT_DONE;
    free(error);
    return code;
}

int cli_choose_printer(cli_t *self, bool hex)
{
    if (printer_init(&self->printer, flags_string(&self->flags, "write-out"), hex, self->out,
                     self->err)) {
        return 0;
    }
    hint_values(self->err, &self->flags, "write-out");
    return cli_fail(self, EXIT_BAD_FEATURE, "unsupported output format");
}

static int run_command(cli_t *self, const command_path_t *path, const strings_t *rest)
{
    const command_t *command = command_last(path);
    strings_t args = {0};
    char *error = NULL;
    int code = EXIT_DONE;
    command_flags(path, self->program->globals, &self->flags);
    flags_add(&self->flags, command->refused_flags);
    int rc = flags_parse(&self->flags, rest->items, rest->n, &args, &error);
    if (rc == FLAGS_ERROR) {
        code = cli_fail(self, EXIT_ERROR, "%s", error);
        command_print_usage(path, self->err);
        free(error);
    } else if (rc == FLAGS_HELP || command->run == NULL) {
        command_print_help(path, self->out);
    } else {
        self->command = command->name;
        code = command->run(self, &args);
    }
    strings_deinit(&args);
    return code;
}

/* Fails the command if its output could not be written. `out` is the stream that the command began with. */
static int finish_output(cli_t *cli, FILE *out, int code)
{
    int error = fflush(cli->out) != 0 ? errno : cli->printer.write_error;
    bool has_failed = ferror(cli->out);
    if (cli->out != out && fclose(cli->out) != 0) { /* see cli/queued_output.h */
        error = errno;
        has_failed = true;
    }
    cli->out = out;
    if (!has_failed) {
        return code;
    }
    return cli_fail(cli, code == EXIT_DONE ? EXIT_ERROR : code, "cannot write the output%s%s",
                    error ? ": " : "", error ? strerror(error) : "");
}

int program_run(cli_t *cli)
{
    const program_t *program = cli->program;
    command_path_t path;
    strings_t rest = {0};
    char *error = NULL;
    size_t skip = cli->argc > 0 ? 1 : 0;
    int code = EXIT_ERROR;
    FILE *out = cli->out;
    FILE *err = cli->err;
    if (command_find(program->root, program->globals, cli->argv + skip, cli->argc - skip, &path,
                     &rest, &error) == 0) {
        code = run_command(cli, &path, &rest);
    } else {
        fprintf(cli->err, "Error: %s\nRun '%s --help' for usage.\n", error, program->root->name);
        free(error);
    }
    strings_deinit(&rest);
    code = finish_output(cli, out, code);
    if (cli->err != err) {
        (void)fclose(cli->err);
        cli->err = err;
    }
    return code;
}

/* ---- commands about the program itself ---- */

static int run_version(cli_t *cli, const strings_t *args)
{
    (void)args;
    fprintf(cli->out, "%s version: %s\nAPI version: 3.7\n", cli->program->root->name,
            QUORAL_VERSION);
    return EXIT_DONE;
}

const command_t command_version = {
    .name = "version",
    .summary = "Prints the program version and the API version",
    .group = GROUP_UTILITY,
    .run = run_version,
};

static int run_options(cli_t *cli, const strings_t *args)
{
    (void)args;
    const flag_def_t *defs[COMMAND_FLAGS_MAX];
    size_t n = 0;
    while (cli->program->globals[n].name != NULL) {
        defs[n] = &cli->program->globals[n];
        n++;
    }
    fprintf(cli->out, "%s\n\n", cli->program->globals_text);
    command_print_flags(defs, n, cli->out);
    return EXIT_DONE;
}

const command_t command_options = {
    .name = "options",
    .summary = "Lists the flags that apply to every command",
    .group = GROUP_UTILITY,
    .run = run_options,
};

static int run_help(cli_t *cli, const strings_t *args)
{
    const program_t *program = cli->program;
    command_path_t path;
    strings_t rest = {0};
    char *error = NULL;
    int code = EXIT_DONE;
    if (command_find(program->root, program->globals, args->items, args->n, &path, &rest, &error) ==
        0) {
        command_print_help(&path, cli->out);
    } else {
        code = cli_report(cli, EXIT_ERROR, error);
    }
    strings_deinit(&rest);
    return code;
}

const command_t command_help = {
    .name = "help",
    .arguments = "[command]",
    .summary = "Shows the help for a command",
    .group = GROUP_UTILITY,
    .run = run_help,
};
