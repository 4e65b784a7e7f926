#include "cli/commands/transfer/foreign_file.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/text.h"
#include "base/text/utf8.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/key_prefix.h"
#include "cli/shell_word.h"

#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
#define NAME  UPPER "abcdefghijklmnopqrstuvwxyz.-"

enum { SAMPLE_BYTES = 65536 }; /* enough for any opening comment, and quick for a large import */

static const struct {
    const char *name, *extension;
    const char *needs, *module, *parse; /* `parse` is a Python expression that reads the file f */
} formats[] = {
    [FOREIGN_ENV] = {"a .env file of environment variables", ".env",
                     "the Python package python-dotenv", "dotenv",
                     "dotenv.dotenv_values(stream=f, interpolate=False)"},
    [FOREIGN_PROPERTIES] = {"a .properties file", ".properties",
                            "the Python package javaproperties", "javaproperties",
                            "javaproperties.load(f)"},
    [FOREIGN_TOML] = {"a TOML file", ".toml", "Python 3.11", "tomllib",
                      "tomllib.loads(f.read(), parse_float=str)"},
};

static const char *base_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

/* ---- detection ---- */

/* Also matches names such as .env.production. */
static foreign_format_t format_of_name(const char *name)
{
    for (foreign_format_t format = FOREIGN_ENV; format <= FOREIGN_TOML; format++) {
        if (text_ends_with(name, formats[format].extension)) {
            return format;
        }
    }
    return strncmp(name, ".env.", strlen(".env.")) == 0 ? FOREIGN_ENV : FOREIGN_NONE;
}

static const char *skip_blanks(const char *text)
{
    return text + strspn(text, " \t");
}

/* Matches [db] and [[db.replicas]], which are also lists in YAML. */
static bool is_table(const char *line)
{
    const char *end = line + strspn(line, "[");
    end += strspn(end, NAME "\"");
    return line[0] == '[' && end[0] == ']' && strchr("#", *skip_blanks(end + strspn(end, "]")));
}

/* Returns the format that a line such as NAME=VALUE suggests, or FOREIGN_NONE for any other line. */
static foreign_format_t format_of_assignment(const char *line)
{
    const bool is_exported = strncmp(line, "export ", strlen("export ")) == 0;
    const char *name = is_exported ? skip_blanks(line + strlen("export ")) : line;
    const size_t len = strspn(name, NAME "[]");
    const char *sign = skip_blanks(name + len);
    if (len == 0 || name[0] == '[' || sign[0] != '=') {
        return FOREIGN_NONE;
    }
    if (is_exported || strspn(name, UPPER) == len) {
        return FOREIGN_ENV;
    }
    return strspn(skip_blanks(sign + 1), "\"'[") ? FOREIGN_TOML : FOREIGN_PROPERTIES;
}

/* Only comments and tables may precede the first assignment, because a YAML value can contain such a file. Any later
 * table or quoted value means TOML. A wrong guess then fails to convert, whereas .properties would keep the quotes. */
static foreign_format_t format_of_text(char *text)
{
    foreign_format_t first = FOREIGN_NONE;
    bool has_table = false;
    bool has_toml_value = false;
    for (char *rest = text; rest;) {
        const char *line = skip_blanks(strsep(&rest, "\r\n"));
        const foreign_format_t format = format_of_assignment(line);
        if (!first && !format && !is_table(line) && !strchr("#!", line[0])) {
            return FOREIGN_NONE;
        }
        first = first ? first : format;
        has_table |= is_table(line);
        has_toml_value |= format == FOREIGN_TOML;
    }
    return (first && has_table) || (first == FOREIGN_PROPERTIES && has_toml_value) ? FOREIGN_TOML
                                                                                   : first;
}

static const char *encoding_of(slice_t content)
{
    if (slice_starts_with(content, slice_str("\xff\xfe")) ||
        slice_starts_with(content, slice_str("\xfe\xff"))) {
        return "utf-16";
    }
    return utf8_is_valid(content) ? "utf-8-sig" : "cp1252";
}

foreign_file_t foreign_file_detect(const char *path, slice_t content)
{
    buf_t sample = {0};
    const char *error = text_decode(
        slice(content.data, content.len < SAMPLE_BYTES ? content.len : SAMPLE_BYTES), &sample);
    char *text = buf_take_text(&sample);
    const foreign_format_t by_text = error ? FOREIGN_NONE : format_of_text(text);
    const foreign_format_t by_name = format_of_name(base_name(path));
    free(text);
    /* A .properties file needs no equals sign: a colon or a space can follow a name too. */
    if (!by_text && by_name != FOREIGN_PROPERTIES) {
        return (foreign_file_t){0};
    }
    return (foreign_file_t){.format = by_name ? by_name : by_text,
                            .is_certain = by_name && by_text,
                            .encoding = encoding_of(content)};
}

/* ---- the remedy ---- */

/* Replaces secrets with placeholders, because errors end up in logs. */
static void append_string_flag(buf_t *out, const char *name, const char *value)
{
    const bool has_password = strcmp(name, "user") == 0 && strchr(value, ':');
    const bool is_secret = strcmp(name, "password") == 0 || strcmp(name, "auth-jwt-token") == 0;
    char *shown = has_password ? xasprintf("%.*s:SECRET", (int)strcspn(value, ":"), value)
                               : xstrdup(is_secret ? "SECRET" : value);
    buf_printf(out, " --%s=", name);
    shell_word_append(out, shown);
    free(shown);
}

static void append_flag(buf_t *out, const cli_flag_t *flag)
{
    const char *name = flag->def->name;
    switch (flag->def->kind) {
    case FLAG_BOOL: buf_printf(out, " --%s%s", name, flag->yes ? "" : "=false"); break;
    case FLAG_INT: buf_printf(out, " --%s=%" PRId64, name, flag->number); break;
    case FLAG_DURATION:
        buf_printf(out, " --%s=%" PRId64 "ms", name, flag->number / (int64_t)NS_PER_MS);
        break;
    case FLAG_STRING: append_string_flag(out, name, flag->text); break;
    case FLAG_STRINGS:
    case FLAG_REPEATED:
        for (size_t i = 0; i < flag->strings.n; i++) {
            append_string_flag(out, name, flag->strings.items[i]);
        }
        break;
    }
}

static bool is_defined(const flag_def_t *defs, const flag_def_t *def)
{
    while (defs->name && defs != def) {
        defs++;
    }
    return defs == def;
}

char *foreign_file_explain(const foreign_file_t *self, const char *path, const flags_t *flags,
                           const flag_def_t *global_flags)
{
    assert(self->format != FOREIGN_NONE);
    const char *file = strcmp(path, "-") == 0 ? "FILE" : path;
    char *prefix = key_prefix_of(flags_string(flags, "prefix"));
    const char *under = flags_changed(flags, "under") ? flags_string(flags, "under")
                        : prefix[0]                   ? prefix
                                                      : "/app/";
    buf_t out = {0};
    buf_printf(&out,
               "this looks like %s, but import reads only YAML and JSON.\n"
               "To get a key for each setting, convert the file (this needs %s):\n"
               "  python3 -c 'import json, %s; f = open(0, encoding=\"%s\"); "
               "print(json.dumps(%s, default=str))' <",
               formats[self->format].name, formats[self->format].needs,
               formats[self->format].module, self->encoding, formats[self->format].parse);
    shell_word_append(&out, file);
    buf_text(&out, " | quoralctl import -");
    /* Without the same flags, a command could reach another cluster, or write during a dry run. */
    for (size_t i = 0; i < flags->n; i++) {
        if (flags->items[i].uses) {
            append_flag(&out, &flags->items[i]);
        }
    }
    if (!flags_changed(flags, "under")) {
        append_string_flag(&out, "under", under);
    }
    buf_text(&out, "\nTo store the whole file in one key:\n  quoralctl put ");
    char *key = xasprintf("%s%s%s", under, !under[0] || text_ends_with(under, "/") ? "" : "/",
                          base_name(file));
    shell_word_append(&out, key);
    free(key);
    free(prefix);
    for (size_t i = 0; i < flags->n; i++) {
        if (flags->items[i].uses && is_defined(global_flags, flags->items[i].def)) {
            append_flag(&out, &flags->items[i]);
        }
    }
    buf_text(&out, " <");
    shell_word_append(&out, file);
    return buf_take_text(&out);
}
