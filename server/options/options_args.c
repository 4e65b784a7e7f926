#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/confusable.h"
#include "base/text/redact.h"
#include "base/xalloc.h"
#include "server/options/gates.h"
#include "server/options/options_suggest.h"
#include "server/options/options_steps.h"

/* Everything Go's flag package says is followed by the usage. Takes `line`. */
static int refuse(char *line, char **message)
{
    buf_t out = {0};
    buf_text(&out, line);
    buf_byte(&out, '\n');
    flags_print_synopsis(&out);
    free(line);
    *message = buf_take_text(&out);
    return 2;
}

/* Unlike other flags, a repeated --feature-gates adds to the earlier ones. */
static char *add_gates(flag_set_t *flags, const char *value)
{
    char *joined = gates_join(flags->values[FLAG_FEATURE_GATES].text, value);
    char *error = flag_set_put(flags, FLAG_FEATURE_GATES, joined);
    free(joined);
    return error;
}

static int put(flag_set_t *flags, flag_t flag, const char *value, char **message)
{
    char *error =
        flag == FLAG_FEATURE_GATES ? add_gates(flags, value) : flag_set_put(flags, flag, value);
    if (!error) {
        return 0;
    }
    const flag_info_t *info = flag_info(flag);
    char *quoted = quoted_as_typed(value);
    char *line = info->type == FLAG_TYPE_BOOL
                     ? xasprintf("invalid boolean value %s for -%s: %s", quoted, info->name, error)
                     : xasprintf("invalid value %s for flag -%s: %s", quoted, info->name, error);
    free(quoted);
    free(error);
    return refuse(redact_in(line, value, NULL), message);
}

static int refuse_word(const char *problem, const char *word, const char *hint, char **message)
{
    char *shown = redact_unknown(word);
    char *line = xasprintf("%s: %s%s", problem, shown, hint);
    free(shown);
    return refuse(line, message);
}

static int refuse_unknown(slice_t name, char **message)
{
    const confusable_t *trap = confusable_find(name);
    const char *meant = trap ? NULL : options_suggest_flag(name);
    char *hint = trap    ? xasprintf(": it contains %s", trap->name)
                 : meant ? xasprintf(": did you mean --%s", meant)
                         : xstrdup("");
    char *word = xasprintf("-%.*s", (int)name.len, (const char *)name.data);
    int code = refuse_word("flag provided but not defined", word, hint, message);
    free(word);
    free(hint);
    return code;
}

/* etcd still accepts and ignores these flags of its first versions. Like booleans, they take a value only after "=".
 * --config is left out on purpose: the member would start without the data directory and TLS settings in that file. */
static bool warn_if_obsolete(slice_t name, options_t *self)
{
    static const char *const obsolete[] = {"cluster-active-size",
                                           "cluster-remove-delay",
                                           "cluster-sync-interval",
                                           "force",
                                           "max-result-buffer",
                                           "max-retry-attempts",
                                           "peer-election-timeout",
                                           "peer-heartbeat-interval",
                                           "retry-interval",
                                           "snapshot",
                                           "test.coverprofile",
                                           "test.outputdir",
                                           "v",
                                           "vv"};
    for (size_t i = 0; i < sizeof obsolete / sizeof *obsolete; i++) {
        if (slice_equal(name, slice_str(obsolete[i]))) {
            options_note(self, LEVEL_WARN, "flag is no longer supported - ignoring",
                         LOG_FIELDS(log_text("flag-name", obsolete[i])));
            return true;
        }
    }
    return false;
}

/* One argument that starts with a dash; *next is moved past the value when that is a word of its own. */
static int parse_flag(flag_set_t *flags, int argc, char *const *argv, int *next, bool *help,
                      options_t *self, char **message)
{
    const char *word = argv[*next];
    const char *name = word + (word[1] == '-' ? 2 : 1);
    (*next)++;
    if (*name == '-' || *name == '=') {
        return refuse_word("bad flag syntax", word, "", message);
    }
    size_t len = strcspn(name, "=");
    const char *value = name[len] == '=' ? name + len + 1 : NULL;
    flag_t flag = flag_find(name, len);
    if (flag == FLAG_COUNT) {
        bool all = slice_equal(slice(name, len), slice_str("help-all"));
        *help = all || (len == 1 && *name == 'h') || (len == 4 && memcmp(name, "help", 4) == 0);
        if (*help) {
            self->action = all ? OPTIONS_HELP_ALL : OPTIONS_HELP;
        }
        return *help || warn_if_obsolete(slice(name, len), self)
                   ? 0
                   : refuse_unknown(slice(name, len), message);
    }
    if (!value && flag_info(flag)->type == FLAG_TYPE_BOOL) {
        value = "true";
    }
    if (!value && *next < argc) {
        value = argv[(*next)++];
    }
    if (!value) {
        return refuse(xasprintf("flag needs an argument: -%s", flag_info(flag)->name), message);
    }
    return put(flags, flag, value, message);
}

int options_parse_args(flag_set_t *flags, int argc, char *const *argv, bool *help,
                       const char **stray, options_t *self, char **message)
{
    *help = false;
    *stray = NULL;
    int next = 1;
    while (next < argc && !*help) {
        const char *word = argv[next];
        if (strcmp(word, "--") == 0) {
            next++;
            break;
        }
        if (options_take_command_word(self, word)) {
            next++;
            continue;
        }
        if (word[0] != '-' || word[1] == '\0') {
            break;
        }
        int code = parse_flag(flags, argc, argv, &next, help, self, message);
        if (code != 0) {
            return code;
        }
    }
    if (next < argc && !*help) {
        *stray = argv[next];
    }
    return 0;
}
