/* Checks --auth-token and --bcrypt-cost, with etcd's error texts where etcd has the same check. The key files are read
 * later, at startup (server/security/node_auth_shell.h). */
#include <stdlib.h>
#include <string.h>

#include "base/text/go_value.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"
#include "base/time/time_units.h"

enum { COST_MIN = 4, COST_MAX = 31, COST_DEFAULT = 10, TTL_DEFAULT_S = 300 };

typedef struct {
    const char *name;
    char *value; /* NULL if not given */
} token_option_t;
enum { SIGN_METHOD, SECRET_KEY, PUBLIC_KEY, TTL, OPTION_COUNT };

static void warn_unknown(options_t *self, const char *name)
{
    options_note(self, LEVEL_WARN, "unknown JWT options", LOG_FIELDS(log_text("key", name)));
}

/* Parses one name=value pair. Returns NULL, or a static error text. */
static const char *take_option(options_t *self, token_option_t *options, char *pair)
{
    char *value = strchr(pair, '=');
    if (!value || strchr(value + 1, '=')) {
        return "an option is not of the form name=value";
    }
    *value++ = '\0';
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        if (strcmp(options[i].name, pair) == 0) {
            const char *reason = options[i].value ? "an option is given twice" : NULL;
            options[i].value = options[i].value ? options[i].value : xstrdup(value);
            return reason;
        }
    }
    warn_unknown(self, pair);
    return NULL;
}

static const char *read_ttl(const char *text, uint64_t *ttl_us)
{
    int64_t ttl_ns = 5ll * 60 * 1000000000;
    if (text && *text && !go_parse_duration(text, &ttl_ns, NULL)) {
        return "ttl must be a duration such as 600s";
    }
    *ttl_us = (uint64_t)ttl_ns / NS_PER_US;
    return ttl_ns > 0 ? NULL : "ttl must be greater than 0";
}

static const char *take_values(auth_options_t *auth, token_option_t *options)
{
    if (!options[SIGN_METHOD].value) {
        return "sign-method is required";
    }
    auth->sign_method = options[SIGN_METHOD].value;
    auth->secret_key = options[SECRET_KEY].value;
    auth->public_key = options[PUBLIC_KEY].value;
    options[SIGN_METHOD].value = options[SECRET_KEY].value = options[PUBLIC_KEY].value = NULL;
    return read_ttl(options[TTL].value, &auth->signed_ttl_us);
}

static char *check_token(const char *text, options_t *self)
{
    token_option_t options[OPTION_COUNT] = {[SIGN_METHOD] = {"sign-method", NULL},
                                            [SECRET_KEY] = {"priv-key", NULL},
                                            [PUBLIC_KEY] = {"pub-key", NULL},
                                            [TTL] = {"ttl", NULL}};
    char *copy = xstrdup(text);
    char *rest = copy;
    const char *type = strsep(&rest, ",");
    bool is_signed = strcmp(type, "jwt") == 0;
    const char *reason =
        is_signed || strcmp(type, "simple") == 0 ? NULL : "the type is neither simple nor jwt";
    while (rest && !reason) {
        reason = take_option(self, options, strsep(&rest, ","));
    }
    if (!reason && is_signed) {
        reason = take_values(&self->auth, options);
    }
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        free(options[i].value);
    }
    free(copy);
    /* The flag's name invites a token, and priv-key a key, so the text is not repeated. */
    return reason ? xasprintf("--auth-token: auth: invalid auth options: %s", reason) : NULL;
}

char *options_check_auth(const flag_set_t *flags, options_t *self)
{
    uint64_t cost = flags->values[FLAG_BCRYPT_COST].number;
    uint64_t ttl_s = flags->values[FLAG_AUTH_TTL].number;
    if (cost < COST_MIN || cost > COST_MAX) {
        options_note(self, LEVEL_WARN, "use default bcrypt cost instead of the invalid given cost",
                     LOG_FIELDS(log_u64("min-cost", COST_MIN), log_u64("max-cost", COST_MAX),
                                log_u64("default-cost", COST_DEFAULT)));
        cost = COST_DEFAULT;
    }
    const uint64_t longest_s = UINT64_MAX / 1000000 / 2;
    self->auth.bcrypt_cost = (unsigned)cost;
    self->client_cert_auth = flags->values[FLAG_CLIENT_CERT_AUTH].yes;
    self->auth.simple_ttl_us = (ttl_s == 0          ? TTL_DEFAULT_S
                                : ttl_s > longest_s ? longest_s
                                                    : ttl_s) *
                               1000000;
    if (*flags->values[FLAG_AUTH_TOKEN].text == '\0') {
        options_warn(self, FLAG_AUTH_TOKEN, "is empty; using simple");
        return NULL;
    }
    return check_token(flags->values[FLAG_AUTH_TOKEN].text, self);
}

void options_deinit_auth(auth_options_t *self)
{
    free(self->sign_method);
    free(self->secret_key);
    free(self->public_key);
}
