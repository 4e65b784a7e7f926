/* foreign_file: recognizes the settings files that `import` does not read, and says how to load them. Pure.
 *
 * Each of these formats has its own quotes and escapes, so the conversion is left to the format's own parser. */
#pragma once

#include "base/buf.h"
#include "cli/flags.h"

typedef enum { FOREIGN_NONE, FOREIGN_ENV, FOREIGN_PROPERTIES, FOREIGN_TOML } foreign_format_t;

typedef struct {
    foreign_format_t format;
    bool is_certain;      /* the file's name and its content agree */
    const char *encoding; /* as Python calls it */
} foreign_file_t;

/* Guesses the format. Unless the result is certain, the file may also be valid YAML. The path - is standard input. */
foreign_file_t foreign_file_detect(const char *path, slice_t content);
/* Returns the cause and two shell commands, which the caller frees. The command that converts the file repeats all
 * `flags` of this import. The one that stores it whole repeats those that are in `global_flags`. */
char *foreign_file_explain(const foreign_file_t *self, const char *path, const flags_t *flags,
                           const flag_def_t *global_flags);
