#include "cli/flags.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/go_value.h"
#include "base/text/redact.h"
#include "base/text/text.h"
#include "base/text/units.h"
#include "base/xalloc.h"
#include "cli/go_csv.h"

void strings_add(strings_t *self, const char *text)
{
    self->items = xgrow(self->items, &self->capacity, self->n + 1, sizeof *self->items);
    self->items[self->n++] = xstrdup(text);
}

void strings_deinit(strings_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free(self->items[i]);
    }
    free(self->items);
    *self = (strings_t){0};
}

bool strings_contain(char *const *items, size_t n, const char *text)
{
    for (size_t i = 0; i < n; i++) {
        if (strcmp(items[i], text) == 0) {
            return true;
        }
    }
    return false;
}

void flags_add(flags_t *self, const flag_def_t *defs)
{
    for (; defs != NULL && defs->name != NULL; defs++) {
        self->items = xgrow(self->items, &self->capacity, self->n + 1, sizeof *self->items);
        cli_flag_t *flag = &self->items[self->n++];
        *flag = (cli_flag_t){.def = defs};
        if (defs->initial[0] != 0 || defs->kind == FLAG_STRING) {
            char *error = flags_set(flag, defs->initial);
            assert(error == NULL);
        }
        flag->changed = false;
    }
}

void flags_deinit(flags_t *self)
{
    for (size_t i = 0; i < self->n; i++) {
        free(self->items[i].text);
        strings_deinit(&self->items[i].strings);
    }
    free(self->items);
    *self = (flags_t){0};
}

cli_flag_t *flags_find(const flags_t *self, const char *name, size_t size)
{
    for (size_t i = 0; i < self->n; i++) {
        if (strlen(self->items[i].def->name) == size &&
            memcmp(self->items[i].def->name, name, size) == 0) {
            return &self->items[i];
        }
    }
    return NULL;
}

cli_flag_t *flags_find_shorthand(const flags_t *self, char shorthand)
{
    for (size_t i = 0; i < self->n; i++) {
        if (shorthand != 0 && self->items[i].def->shorthand == shorthand) {
            return &self->items[i];
        }
    }
    return NULL;
}

/* The first value replaces the default, later ones are added. */
static char *set_strings(cli_flag_t *flag, const char *value)
{
    strings_t items = {0};
    char *error = go_csv_split(value, &items);
    if (error == NULL && !flag->changed) {
        strings_deinit(&flag->strings);
    }
    for (size_t i = 0; i < items.n && error == NULL; i++) {
        strings_add(&flag->strings, items.items[i]);
    }
    strings_deinit(&items);
    return error;
}

/* These flags are integers in etcdctl, and also take "5m" or "8MiB" here. */
static bool set_with_unit(cli_flag_t *flag, const char *value)
{
    if (strcmp(flag->def->name, "ttl") == 0) {
        return units_parse_duration(value, 1000000000, &flag->number);
    }
    return strstr(flag->def->name, "-bytes") && units_parse_size(value, &flag->number);
}

static bool takes_addresses(const flag_def_t *def)
{
    return text_ends_with(def->name, "endpoints") || text_ends_with(def->name, "-urls") ||
           strcmp(def->name, "initial-cluster") == 0 ||
           (strcmp(def->name, "from") == 0 && def->kind == FLAG_STRINGS);
}

char *flags_set(cli_flag_t *flag, const char *value)
{
    const char *problem = takes_addresses(flag->def) ? redact_check_addresses(value) : NULL;
    if (problem != NULL) {
        return xstrdup(problem);
    }
    const char *function = NULL;
    const char *reason = NULL;
    char *error = NULL;
    switch (flag->def->kind) {
    case FLAG_BOOL:
        function = "ParseBool";
        reason = go_parse_bool(value, &flag->yes);
        break;
    case FLAG_INT:
        function = "ParseInt";
        reason = set_with_unit(flag, value) ? NULL : go_parse_int(value, 0, &flag->number);
        break;
    case FLAG_DURATION: (void)go_parse_duration(value, &flag->number, &error); break;
    case FLAG_STRINGS: error = set_strings(flag, value); break;
    case FLAG_REPEATED: strings_add(&flag->strings, value); break;
    case FLAG_STRING:
        free(flag->text);
        flag->text = xstrdup(value);
        break;
    }
    if (reason != NULL) {
        char *quoted = go_quoted(value, strlen(value));
        error = xasprintf("strconv.%s: parsing %s: %s", function, quoted, reason);
        free(quoted);
    }
    if (error == NULL) {
        flag->changed = true;
    } else if (redact_applies(value)) { /* Go's errors quote the value, or pieces of it */
        free(error);
        error = xstrdup("invalid syntax");
    }
    return error;
}

static bool strings_equal(const strings_t *a, const strings_t *b)
{
    bool equal = a->n == b->n;
    for (size_t i = 0; i < a->n && equal; i++) {
        equal = strcmp(a->items[i], b->items[i]) == 0;
    }
    return equal;
}

bool flags_is(const cli_flag_t *flag, const char *value)
{
    cli_flag_t other = {.def = flag->def};
    char *error = flags_set(&other, value);
    bool equal = error == NULL && other.yes == flag->yes && other.number == flag->number &&
                 (flag->text == NULL || strcmp(other.text, flag->text) == 0) &&
                 strings_equal(&other.strings, &flag->strings);
    free(error);
    free(other.text);
    strings_deinit(&other.strings);
    return equal;
}

static char *set_named(cli_flag_t *flag, const char *value)
{
    flag->uses++;
    char *reason = flags_set(flag, value);
    if (reason == NULL) {
        return NULL;
    }
    char shorthand[] = {'-', flag->def->shorthand, ',', ' ', 0};
    char *name = xasprintf("%s--%s", flag->def->shorthand != 0 ? shorthand : "", flag->def->name);
    char *quoted = go_quoted(value, strlen(value));
    char *error = xasprintf("invalid argument %s for \"%s\" flag: %s", quoted, name, reason);
    free(name);
    free(quoted);
    free(reason);
    return redact_in(error, value, NULL);
}

/* What is left of the command line. */
typedef struct rest {
    char *const *argv;
    size_t n;
} rest_t;

static const char *take(rest_t *rest)
{
    rest->n--;
    return *rest->argv++;
}

static int fail(char **error_p, char *error)
{
    *error_p = error;
    return error == NULL ? 0 : FLAGS_ERROR;
}

static int fail_unknown(char **error_p, const char *problem, const char *word)
{
    char *shown = redact_unknown(word);
    *error_p = xasprintf("%s: %s", problem, shown);
    free(shown);
    return FLAGS_ERROR;
}

/* The other letters may be a password, as in -pSECRET, so they are shown only if they spell a flag. */
static char *unknown_shorthand(const flags_t *self, const char *letters)
{
    size_t size = strcspn(letters, "=");
    size = flags_find(self, letters, size) != NULL ? size : 1;
    return xasprintf("unknown shorthand flag: '%c' in -%.*s%s", *letters, (int)size, letters,
                     letters[size] != 0 ? REDACT_MASK : "");
}

/* --name, --name=value, --name value */
static int parse_long(flags_t *self, const char *arg, rest_t *rest, char **error_p)
{
    const char *name = arg + 2;
    if (name[0] == '-' || name[0] == '=') {
        return fail_unknown(error_p, "bad flag syntax", arg);
    }
    size_t size = strcspn(name, "=");
    cli_flag_t *flag = flags_find(self, name, size);
    if (flag == NULL) {
        if (size == 4 && memcmp(name, "help", 4) == 0) {
            return FLAGS_HELP;
        }
        char *word = xasprintf("--%.*s", (int)size, name);
        int rc = fail_unknown(error_p, "unknown flag", word);
        free(word);
        return rc;
    }
    if (name[size] == '=') {
        return fail(error_p, set_named(flag, name + size + 1));
    }
    if (flag->def->kind == FLAG_BOOL) {
        return fail(error_p, set_named(flag, "true"));
    }
    if (rest->n == 0) {
        return fail(error_p, xasprintf("flag needs an argument: %s", arg));
    }
    return fail(error_p, set_named(flag, take(rest)));
}

/* -abc, -n value, -nvalue, -n=value */
static int parse_short(flags_t *self, const char *arg, rest_t *rest, char **error_p)
{
    for (const char *c = arg + 1; *c != 0; c++) {
        cli_flag_t *flag = flags_find_shorthand(self, *c);
        if (flag == NULL) {
            return *c == 'h' ? FLAGS_HELP : fail(error_p, unknown_shorthand(self, c));
        }
        const char *value = NULL;
        if (c[1] == '=' && c[2] != 0) {
            value = c + 2;
        } else if (flag->def->kind != FLAG_BOOL && c[1] != 0) {
            value = c + 1;
        } else if (flag->def->kind != FLAG_BOOL && rest->n > 0) {
            value = take(rest);
        } else if (flag->def->kind != FLAG_BOOL) {
            return fail(error_p, xasprintf("flag needs an argument: '%c' in -%s", *c, c));
        }
        if (value != NULL) {
            return fail(error_p, set_named(flag, value));
        }
        char *error = set_named(flag, "true");
        assert(error == NULL);
    }
    return 0;
}

int flags_parse(flags_t *self, char *const *argv, size_t argc, strings_t *args, char **error_p)
{
    rest_t rest = {argv, argc};
    bool help = false;
    while (rest.n > 0) {
        const char *arg = take(&rest);
        if (arg[0] != '-' || arg[1] == 0) {
            strings_add(args, arg);
            continue;
        }
        if (strcmp(arg, "--") == 0) {
            while (rest.n > 0) {
                strings_add(args, take(&rest));
            }
            break;
        }
        int rc = arg[1] == '-' ? parse_long(self, arg, &rest, error_p)
                               : parse_short(self, arg, &rest, error_p);
        if (rc == FLAGS_ERROR) {
            return rc;
        }
        /* A bad flag after --help is still an error, as with cobra. */
        help |= rc == FLAGS_HELP;
    }
    return help ? FLAGS_HELP : 0;
}

static const cli_flag_t *get(const flags_t *self, const char *name, flag_kind_t kind)
{
    const cli_flag_t *flag = flags_find(self, name, strlen(name));
    assert(flag != NULL);
    assert(flag->def->kind == kind);
    return flag;
}

bool flags_bool(const flags_t *self, const char *name)
{
    return get(self, name, FLAG_BOOL)->yes;
}

int64_t flags_int(const flags_t *self, const char *name)
{
    return get(self, name, FLAG_INT)->number;
}

const char *flags_string(const flags_t *self, const char *name)
{
    return get(self, name, FLAG_STRING)->text;
}

int64_t flags_duration_ns(const flags_t *self, const char *name)
{
    return get(self, name, FLAG_DURATION)->number;
}

const strings_t *flags_strings(const flags_t *self, const char *name)
{
    const cli_flag_t *flag = flags_find(self, name, strlen(name));
    assert(flag && (flag->def->kind == FLAG_STRINGS || flag->def->kind == FLAG_REPEATED));
    return &flag->strings;
}

bool flags_changed(const flags_t *self, const char *name)
{
    const cli_flag_t *flag = flags_find(self, name, strlen(name));
    assert(flag != NULL);
    return flag->changed;
}
