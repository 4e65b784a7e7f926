/* program: the command dispatcher of quoralctl and quoralutl. It finds the command, parses its flags and runs it.
 * Single-threaded. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "cli/command.h"
#include "cli/flags.h"

/* The same exit codes as etcdctl's. */
enum {
    EXIT_DONE = 0,
    EXIT_ERROR = 1,
    EXIT_BAD_CONNECTION = 2,
    EXIT_INVALID_INPUT = 3,
    EXIT_BAD_FEATURE = 4,
    EXIT_INTERRUPTED = 5,
    EXIT_BAD_ARGS = 128,
};

typedef struct program {
    const command_t *root; /* its name is the program's name */
    const char *alias;     /* an alternative program name, or NULL */
    const flag_def_t *globals;
    const char *globals_text; /* introduction printed by the command `options` */
} program_t;

/* Runs the command in cli->argv and returns its exit code. The caller frees the flags and whatever else the command has
 * left in `cli`. */
int program_run(struct cli *cli);

/* Prints "Error: " and the message to stderr, and returns `code`. */
int cli_fail(struct cli *self, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4), warn_unused_result));
/* Like cli_fail, and frees `error`. Returns 0 if `error` is NULL. */
int cli_report(struct cli *self, int code, char *error) __attribute__((warn_unused_result));
/* Initialises the printer from --write-out. Returns 0 or an exit code. */
int cli_choose_printer(struct cli *self, bool hex) __attribute__((warn_unused_result));

/* Commands that every program has. */
int program_complete(struct cli *cli, const strings_t *args);
#define COMMAND_COMPLETION(program)                                                                \
    {                                                                                              \
        .name = "completion", .arguments = "bash|zsh|fish|powershell",                             \
        .summary = "Prints a shell completion script",                                             \
        .text =                                                                                    \
            "Prints a tab completion script. To load it into the current shell, run:\n\n"          \
            "  bash        source <(" program " completion bash)\n"                                \
            "  zsh         source <(" program " completion zsh)\n"                                 \
            "  fish        " program " completion fish | source\n"                                 \
            "  powershell  " program " completion powershell | Out-String | Invoke-Expression",    \
        .group = GROUP_UTILITY, .run = program_complete,                                           \
    }
extern const command_t command_version;
extern const command_t command_options;
extern const command_t command_help;
