/* Warns about values that are used literally, as in etcd, although the operator probably meant something else. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"

static bool has_pair(const char *text, const char *open, const char *close)
{
    const char *at = strstr(text, open);
    return at && strstr(at, close);
}

/* Returns whether the text contains an unexpanded placeholder: {{ name }}, ${NAME} or $(NAME). */
static bool is_unfilled(const char *text)
{
    return has_pair(text, "{{", "}}") || has_pair(text, "${", "}") || has_pair(text, "$(", ")");
}

/* Returns why the value is suspicious, or NULL. */
static const char *find_suspicion(const char *text)
{
    if (is_unfilled(text)) {
        return "contains an unexpanded placeholder";
    }
    if (strncmp(text, "~/", 2) == 0 || strchr(text, '$')) {
        return "is used literally: quorald does not expand ~ or $";
    }
    bool has_comment = strstr(text, " #") || strstr(text, " //");
    return has_comment ? "is used literally, including what looks like a comment" : NULL;
}

static bool is_free_text(flag_t flag)
{
    const flag_info_t *info = flag_info(flag);
    return info->support != FLAG_SUPPORT_INERT &&
           (info->type == FLAG_TYPE_STRING || info->type == FLAG_TYPE_STRINGS ||
            info->type == FLAG_TYPE_URLS);
}

static bool has_unfilled_url(const char *cluster)
{
    char *copy = xstrdup(cluster);
    bool is_found = false;
    for (char *rest = copy, *pair; !is_found && (pair = strsep(&rest, ",")) != NULL;) {
        const char *url = strchr(pair, '=');
        is_found = is_unfilled(url ? url : pair);
    }
    free(copy);
    return is_found;
}

/* Returns whether a placeholder would make a new member keep its data in the wrong place, or store an unreachable peer
 * URL. */
static bool has_harmful_placeholder(const flag_set_t *flags, flag_t flag)
{
    const char *value = flags->values[flag].text;
    switch (flag) {
    case FLAG_DATA_DIR:
    case FLAG_WAL_DIR:
    case FLAG_ADVERTISE_PEER: return is_unfilled(value);
    case FLAG_NAME:
        /* the default is NAME.etcd */
        return is_unfilled(value) && !*flags->values[FLAG_DATA_DIR].text;
    case FLAG_INITIAL_CLUSTER: return has_unfilled_url(value);
    default: return false;
    }
}

static void check_value(const flag_set_t *flags, flag_t flag, options_t *self)
{
    const char *value = flags->values[flag].text;
    char *damage = flag_find_damage(flag, value);
    const char *suspicion = find_suspicion(value);
    if (!damage && !suspicion) {
        return;
    }
    char *shown = flag_redact(flag, value);
    char *quoted = quoted_as_typed(shown);
    free(shown);
    char *text = xasprintf("--%s %s %s%s", flag_info(flag)->name, quoted,
                           suspicion ? suspicion : "is used literally: ", suspicion ? "" : damage);
    options_note(self, LEVEL_WARN, text, NULL);
    if (has_harmful_placeholder(flags, flag)) {
        options_refuse_new(self, text);
    } else {
        free(text);
    }
    free(quoted);
    free(damage);
}

void options_check_suspicious(const flag_set_t *flags, options_t *self)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        if (flags->values[i].is_set && is_free_text((flag_t)i)) {
            check_value(flags, (flag_t)i, self);
        }
    }
}
