/* The environment. The rules are etcd's: an empty variable is unset; one that names a flag
 * which the command line gives too is fatal; ours and etcd's names must not disagree. Values of
 * variables that we don't know are never logged: other programs keep passwords in theirs. */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "server/options/options_keys.h"
#include "server/options/options_steps.h"

static const char *const prefixes[] = {"QUORAL", "ETCD"};
enum { PREFIX_COUNT = sizeof prefixes / sizeof *prefixes };

const char *options_variable(char *const *environment, const char *name)
{
    size_t len = strlen(name);
    for (; *environment; environment++) {
        if (strncmp(*environment, name, len) == 0 && (*environment)[len] == '=') {
            return *environment + len + 1;
        }
    }
    return "";
}

static int fail(options_t *self, const char *text, const char *variable)
{
    options_note(self, LEVEL_FATAL, text, LOG_FIELDS(log_text("environment-variable", variable)));
    return 1;
}

/* Scripts around etcd keep passwords, or the name of a Kubernetes secret, in this variable. */
static bool is_foreign(const char *name)
{
    return strcmp(name, "ETCD_SECRET") == 0;
}

int options_env_value(flag_t flag, char *const *environment, options_t *self, const char **value)
{
    char *names[PREFIX_COUNT];
    const char *values[PREFIX_COUNT];
    for (size_t i = 0; i < PREFIX_COUNT; i++) {
        names[i] = flag_env_name(flag, prefixes[i]);
        values[i] = is_foreign(names[i]) ? "" : options_variable(environment, names[i]);
    }
    int code = 0;
    if (*values[0] && *values[1] && strcmp(values[0], values[1]) != 0) {
        char *both = xasprintf("%s, %s", names[0], names[1]);
        code = fail(self, "environment variables contradict each other", both);
        free(both);
    }
    *value = *values[0] ? values[0] : values[1];
    for (size_t i = 0; i < PREFIX_COUNT; i++) {
        free(names[i]);
    }
    return code;
}

bool options_is_enabled(flag_set_t *flags, flag_t flag, char *const *environment)
{
    for (size_t i = 0; i < PREFIX_COUNT && !flags->values[flag].yes; i++) {
        char *name = flag_env_name(flag, prefixes[i]);
        free(flag_set_put(flags, flag, options_variable(environment, name)));
        free(name);
    }
    return flags->values[flag].yes;
}

/* A variable that starts with one of the prefixes and "_"; what follows is a flag or not. */
static bool split_variable(const char *variable, const char **name, size_t *name_len)
{
    for (size_t i = 0; i < PREFIX_COUNT; i++) {
        size_t len = strlen(prefixes[i]);
        if (strncmp(variable, prefixes[i], len) == 0 && variable[len] == '_') {
            *name = variable + len + 1;
            *name_len = strcspn(*name, "=");
            return true;
        }
    }
    return false;
}

static flag_t find_flag(const char *variable)
{
    const char *name = NULL;
    size_t len = 0;
    if (!split_variable(variable, &name, &len)) {
        return FLAG_COUNT;
    }
    char *flag_name = xmalloc(len + 1);
    for (size_t i = 0; i < len; i++) {
        bool upper = name[i] >= 'A' && name[i] <= 'Z';
        flag_name[i] = (char)(name[i] == '_' ? '-' : upper ? name[i] - 'A' + 'a' : '?');
        if (name[i] >= '0' && name[i] <= '9') {
            flag_name[i] = name[i];
        }
    }
    flag_t flag = flag_find(flag_name, len);
    free(flag_name);
    return flag;
}

/* Asks for something else than a server. */
static bool is_command(flag_t flag)
{
    return flag == FLAG_VERSION || flag == FLAG_PRINT_WIRING || flag == FLAG_HEALTH ||
           flag == FLAG_CHECK_CONFIG;
}

/* A variable of client programs, which are often started from the same shell as the server. */
static bool is_for_clients(const char *name)
{
    return strcmp(name, "QUORAL_CREDENTIALS") == 0 || strcmp(name, "QUORAL_LEARN_ENDPOINTS") == 0 ||
           strcmp(name, "QUORAL_ENDPOINTS") == 0 || strcmp(name, "QUORAL_NATIVE_ENDPOINTS") == 0 ||
           strcmp(name, "QUORAL_WORKER_BIND") == 0 || strcmp(name, "QUORAL_WORKER_ADDRESS") == 0 ||
           strcmp(name, "QUORAL_SECURE_WORKERS") == 0 ||
           strcmp(name, "QUORAL_ALLOW_OPEN_PROGRAM") == 0;
}

/* The image and the systemd unit set this variable. It only changes a default, so it also applies with a configuration
 * file, conflicts with no flag, and disappears when a rollback replaces the image or the package. */
#define PACKAGED "QUORAL_PACKAGED"

bool options_compacts_when_full(const flag_set_t *flags, char *const *environment)
{
    if (flags->values[FLAG_COMPACT_WHEN_FULL].is_set) {
        return flags->values[FLAG_COMPACT_WHEN_FULL].yes;
    }
    return strcmp(options_variable(environment, PACKAGED), "true") == 0 &&
           !flags->values[FLAG_COMPACTION_RETENTION].is_set;
}

/* What no flag explains, and what the command line hides. */
static int check_variable(const flag_set_t *flags, const char *variable, options_t *self)
{
    const char *name = NULL;
    size_t len = 0;
    if (!split_variable(variable, &name, &len) || name[len] != '=') {
        return 0;
    }
    char *full = xstrdup(variable);
    full[(size_t)(name - variable) + len] = '\0';
    const char *value = name + len + 1;
    const log_field_t *fields = LOG_FIELDS(log_text("environment-variable", full));
    flag_t flag = is_foreign(full) ? FLAG_COUNT : find_flag(variable);
    int code = 0;
    if (is_command(flag)) {
        options_note(self, LEVEL_WARN, "cannot set special environment variable", fields);
    } else if (flag == FLAG_COUNT) {
        if (!is_for_clients(full) && strcmp(full, PACKAGED) != 0 &&
            strcmp(full, ALLOW_OPEN_MEMBER) != 0) {
            options_note(self, LEVEL_WARN, "unrecognized environment variable", fields);
        }
    } else if (flag == FLAG_SECRET && !*value && !flags->values[flag].is_set) {
        code = fail(self, "QUORAL_SECRET is empty: give the path of the cluster secret", full);
    } else if (*value && flags->values[flag].is_set) {
        code = fail(self,
                    "conflicting environment variable is shadowed by corresponding command-line "
                    "flag (either unset environment variable or disable flag))",
                    full);
    }
    free(full);
    return code;
}

/* etcd ignores these variables, and scripts around etcd use such names for their own purposes. */
static bool is_unknown_to_etcd(flag_t flag)
{
    return flag == FLAG_BACKUP_DIR || flag == FLAG_BACKUP_INTERVAL || flag == FLAG_BACKUP_KEEP ||
           flag == FLAG_DNS_ZONE || flag == FLAG_DNS_TTL;
}

/* flag_table.h lists the flag that enables a feature before those that tune it, so that flag has been read already. */
static bool lacks_its_feature(const flag_set_t *flags, flag_t flag)
{
    return ((flag == FLAG_BACKUP_INTERVAL || flag == FLAG_BACKUP_KEEP) &&
            !*flags->values[FLAG_BACKUP_DIR].text) ||
           ((flag == FLAG_DNS_ZONE || flag == FLAG_DNS_TTL) &&
            !*flags->values[FLAG_LISTEN_DNS].text);
}

static int put(flag_set_t *flags, flag_t flag, const char *value, char *const *environment,
               options_t *self)
{
    char *name = flag_env_name(flag, prefixes[0]);
    bool is_etcd_name = !*options_variable(environment, name);
    if (is_etcd_name) {
        free(name);
        name = flag_env_name(flag, prefixes[1]);
    }
    if (is_etcd_name && lacks_its_feature(flags, flag)) {
        options_note(self, LEVEL_WARN,
                     "ignored environment variable: the feature that it configures is disabled",
                     LOG_FIELDS(log_text("environment-variable", name)));
        free(name);
        return 0;
    }
    char *shown = flag_redact(flag, value);
    char *error = flag_set_put(flags, flag, value);
    int code = error && !(is_etcd_name && is_unknown_to_etcd(flag)) ? 1 : 0;
    if (error) {
        char *quoted = quoted_as_typed(shown);
        char *text = xasprintf("invalid value %s for %s: %s", quoted, name, error);
        options_note(self, code ? LEVEL_FATAL : LEVEL_WARN,
                     code ? "failed to verify flags" : "ignored environment variable",
                     LOG_FIELDS(log_text("error", text)));
        free(text);
        free(quoted);
    } else {
        options_note(
            self, LEVEL_INFO, "recognized and used environment variable",
            LOG_FIELDS(log_text("variable-name", name), log_text("variable-value", shown)));
    }
    free(error);
    free(shown);
    free(name);
    return code;
}

/* Ignoring a variable such as QUORAL_SECRET_FILE would start an open member. */
static int check_misnamed_secret(char *const *environment, options_t *self)
{
    static const char prefix[] = "QUORAL_";
    int code = 0;
    for (; *environment && code == 0; environment++) {
        char *name = xstrndup(*environment, strcspn(*environment, "="));
        key_guess_t guess;
        if (strncmp(name, prefix, strlen(prefix)) == 0 &&
            options_key_guess(NULL, name + strlen(prefix), &guess) &&
            guess.flags[0] == FLAG_SECRET) {
            code = fail(self, "the path of the cluster secret belongs in QUORAL_SECRET", name);
        }
        free(name);
    }
    return code;
}

int options_parse_env(flag_set_t *flags, char *const *environment, options_t *self)
{
    for (char *const *variable = environment; *variable; variable++) {
        int code = check_variable(flags, *variable, self);
        if (code != 0) {
            return code;
        }
    }
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        flag_t flag = (flag_t)i;
        const char *value = "";
        if (is_command(flag)) {
            continue;
        }
        int code = options_env_value(flag, environment, self, &value);
        if (code == 0 && *value && !flags->values[flag].is_set) {
            code = put(flags, flag, value, environment, self);
        }
        if (code != 0) {
            return code;
        }
    }
    return flags->values[FLAG_SECRET].is_set ? 0 : check_misnamed_secret(environment, self);
}
