/* The variables of Bitnami's etcd image. Its scripts act on them, and etcd itself does not. A member that ignored them
 * would run without the password, the data or the settings that its Compose file asks for. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

#define PASSWORD_REMEDY                                                                            \
    "Remove it, and either set --secret and --allow-password-login and run `quoralctl user "       \
    "passwd root`, or run `quoralctl user add root` and `quoralctl auth enable`"

/* Earlier versions ignored these settings, so a member that has data only warns. Takes the text. */
static void report(options_t *self, char *text)
{
    options_note(self, LEVEL_WARN, text, NULL);
    options_refuse_new(self, text);
}

/* The message omits the variable's value, which may be a password. */
static void refuse(options_t *self, const char *name, const char *advice)
{
    report(self, xasprintf("%s is not supported%s", name, advice));
}

static bool is_yes(const char *value)
{
    return strcmp(value, "1") == 0 || strcasecmp(value, "yes") == 0 ||
           strcasecmp(value, "true") == 0;
}

static void check_authentication(const flag_set_t *flags, char *const *environment, options_t *self)
{
    static const char *const passwords[] = {"ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"};
    for (size_t i = 0; i < sizeof passwords / sizeof *passwords; i++) {
        if (*options_variable(environment, passwords[i])) {
            refuse(self, passwords[i],
                   ": it neither sets a password nor enables authentication. " PASSWORD_REMEDY);
        }
    }
    const char *allows_none = options_variable(environment, "ALLOW_NONE_AUTHENTICATION");
    if (*allows_none && !is_yes(allows_none) && !flags->values[FLAG_SECRET].is_set) {
        refuse(self, "ALLOW_NONE_AUTHENTICATION=no",
               " without --secret: it does not enable authentication. " PASSWORD_REMEDY);
    }
}

static void check_restores(char *const *environment, options_t *self)
{
    static const char *const names[] = {"ETCD_START_FROM_SNAPSHOT", "ETCD_DISASTER_RECOVERY"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (is_yes(options_variable(environment, names[i]))) {
            refuse(self, names[i],
                   ": it restores no snapshot. Remove it, and run `quorald restore FILE` with this "
                   "member's settings");
        }
    }
}

/* Refuses `name` if it is set, and `instead`, which the image would derive from it, is not. */
static void check_alias(char *const *environment, const char *name, const char *instead,
                        options_t *self)
{
    if (*options_variable(environment, name) && !*options_variable(environment, instead)) {
        char *advice = xasprintf(": remove it, and put the value in %s", instead);
        refuse(self, name, advice);
        free(advice);
    }
}

/* The image reads each of these from the file that NAME_FILE names. */
static void check_files(char *const *environment, options_t *self)
{
    static const char *const names[] = {"ALLOW_NONE_AUTHENTICATION",
                                        "ETCD_START_FROM_SNAPSHOT",
                                        "ETCD_DISASTER_RECOVERY",
                                        "ETCD_NAME",
                                        "ETCD_LISTEN_CLIENT_URLS",
                                        "ETCD_ADVERTISE_CLIENT_URLS",
                                        "ETCD_LISTEN_PEER_URLS",
                                        "ETCD_INITIAL_ADVERTISE_PEER_URLS",
                                        "ETCD_INITIAL_CLUSTER",
                                        "ETCD_INITIAL_CLUSTER_STATE",
                                        "ETCD_INITIAL_CLUSTER_TOKEN",
                                        "ETCD_AUTO_TLS",
                                        "ETCD_PEER_AUTO_TLS",
                                        "ETCD_CERT_FILE",
                                        "ETCD_KEY_FILE",
                                        "ETCD_TRUSTED_CA_FILE",
                                        "ETCD_CLIENT_CERT_AUTH"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char *name = xasprintf("%s_FILE", names[i]);
        check_alias(environment, name, names[i], self);
        free(name);
    }
}

/* The image writes these variables to a configuration file. */
static void check_configuration(char *const *environment, options_t *self)
{
    static const char *const prefixes[] = {"ETCD_CFG", "ETCD_CFG_CLIENT"};
    for (unsigned flag = 0; flag < FLAG_COUNT; flag++) {
        char *instead = flag_env_name((flag_t)flag, "ETCD");
        for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
            char *name = flag_env_name((flag_t)flag, prefixes[i]);
            check_alias(environment, name, instead, self);
            free(name);
        }
        free(instead);
    }
}

void options_check_bitnami(const flag_set_t *flags, char *const *environment, options_t *self)
{
    /* Only docker/entrypoint knows that Bitnami's scripts are absent. Elsewhere, they may have started this member. */
    if (!is_yes(options_variable(environment, "NO_BITNAMI_SCRIPTS"))) {
        return;
    }
    check_authentication(flags, environment, self);
    check_restores(environment, self);
    check_files(environment, self);
    check_configuration(environment, self);
    const char *mount = options_variable(environment, "IGNORED_MOUNT"); /* from docker/entrypoint */
    if (*mount) {
        report(self, xstrdup(mount));
    }
}
