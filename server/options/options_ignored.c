#include "server/options/options_ignored.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/redact.h"
#include "base/xalloc.h"
#include "messages/yaml/yaml_value.h"
#include "server/options/options_keys.h"
#include "server/options/options_suggest.h"
#include "server/options/options_steps.h"

void options_warn_of_key(options_t *options, const char *text, const char *section, const char *key,
                         size_t line, const log_field_t *hint)
{
    char *shown = redact_unknown(key);
    char *name = section ? xasprintf("%s.%s", section, shown) : xstrdup(shown);
    free(shown);
    options_note(options, LEVEL_WARN, text,
                 LOG_FIELDS(log_text("key", name), log_u64("line", line), log_list(hint)));
    free(name);
}

/* ---- the effect of ignoring a setting ---- */

static bool names_tls(const char *urls)
{
    return strcasestr(urls, "https://") || strcasestr(urls, "unixs:");
}

static bool clients_use_tls(const flag_set_t *flags)
{
    return *flags->values[FLAG_SECRET].text || names_tls(flags->values[FLAG_LISTEN_CLIENT].text) ||
           names_tls(flags->values[FLAG_LISTEN_CLIENT_HTTP].text) ||
           names_tls(flags->values[FLAG_LISTEN_METRICS].text);
}

static bool is_given(const flag_set_t *flags, flag_t flag)
{
    return *flags->values[flag].text != '\0';
}

/* Returns whether the flag is about the data directory, membership or security. */
static bool is_critical(flag_t flag, const char *value)
{
    const flag_info_t *info = flag_info(flag);
    switch (flag) {
    case FLAG_DATA_DIR:
    case FLAG_WAL_DIR:
    case FLAG_NAME:
    case FLAG_INITIAL_CLUSTER:
    case FLAG_CLUSTER_STATE:
    case FLAG_CLUSTER_TOKEN:
    case FLAG_ADVERTISE_PEER:
    case FLAG_LISTEN_PEER:
    case FLAG_FORCE_NEW:
    case FLAG_DISCOVERY_TOKEN:
    case FLAG_DISCOVERY_ENDPOINTS:
    case FLAG_DISCOVERY_SRV:
    case FLAG_DISCOVERY_SRV_NAME:
    case FLAG_ADVERTISE_CLIENT:
    case FLAG_LISTEN_CLIENT_HTTP: /* by default, the client port serves HTTP */
    case FLAG_LISTEN_NATIVE:      /* these four are on by default */
    case FLAG_LISTEN_PUBLISH:
    case FLAG_GATEWAY:
    case FLAG_CONSOLE: return true;
    /* The default is unencrypted, and open to every local user. */
    case FLAG_LISTEN_CLIENT: return names_tls(value) || strcasestr(value, "unix:");
    case FLAG_CORS: return false; /* the default is the strictest value */
    default: return info->section == FLAG_SECTION_SECURITY || info->section == FLAG_SECTION_AUTH;
    }
}

/* For a critical flag: returns whether the server is at least as secure without this value. */
static bool is_redundant(const flag_set_t *flags, const char *section, flag_t flag,
                         const char *value)
{
    bool clients = clients_use_tls(flags);
    bool peers = options_peers_use_tls(flags);
    bool is_for_peers = section && strcmp(section, "peer-transport-security") == 0;
    bool is_false = strcmp(value, "false") == 0;
    switch (flag) {
    case FLAG_CERT_FILE:
    case FLAG_KEY_FILE:
    case FLAG_TRUSTED_CA_FILE: return !clients || is_given(flags, flag);
    case FLAG_PEER_CERT_FILE:
    case FLAG_PEER_KEY_FILE:
    case FLAG_PEER_CA_FILE: return !peers || is_given(flags, flag);
    /* A CA file alone makes certificates mandatory. */
    case FLAG_CLIENT_CERT_AUTH:
        return !clients || is_false || is_given(flags, FLAG_TRUSTED_CA_FILE);
    case FLAG_PEER_CERT_AUTH: return !peers || is_false || is_given(flags, FLAG_PEER_CA_FILE);
    /* In the peers' section, "client" can mean a member that connects, as in client-cert-auth. */
    case FLAG_CLIENT_CRL_FILE:
    case FLAG_CLIENT_HOSTNAME:
    case FLAG_CLIENT_ALLOWED_CN: return !clients && !(is_for_peers && peers);
    case FLAG_PEER_CRL_FILE:
    case FLAG_PEER_HOSTNAME:
    case FLAG_PEER_ALLOWED_CN: return !peers;
    case FLAG_CIPHER_SUITES: return !clients && !peers;
    case FLAG_TLS_MIN: return (!clients && !peers) || strcmp(value, "TLS1.2") == 0;
    /* Ignoring these does not weaken access control. */
    case FLAG_CLIENT_CERT_FILE:
    case FLAG_CLIENT_KEY_FILE:
    case FLAG_PEER_CLIENT_CERT:
    case FLAG_PEER_CLIENT_KEY:
    case FLAG_AUTO_TLS:
    case FLAG_PEER_AUTO_TLS:
    case FLAG_PEER_SKIP_SAN:
    case FLAG_CERT_VALIDITY:
    case FLAG_TLS_MAX: return true;
    default: return false;
    }
}

/* A misspelt critical key is harmless only if its value is in effect anyway. A misplaced one is also harmless if it is
 * redundant. */
static bool is_harmful(const flag_set_t *flags, const ignored_key_t *ignored,
                       const key_guess_t *guess)
{
    const char *text = ignored->value;
    if (guess->section && strcmp(guess->section, "discovery-config") == 0) {
        return !flags->values[FLAG_INITIAL_CLUSTER].is_set; /* the member would start alone */
    }
    if (guess->section && options_section_is_security(guess->section)) {
        bool is_client = strncmp(guess->section, "client", 6) == 0;
        return guess->is_misspelt ||
               (is_client ? clients_use_tls(flags) : options_peers_use_tls(flags));
    }
    bool harms = false;
    for (size_t i = 0; i < guess->flag_count; i++) {
        flag_t flag = guess->flags[i];
        const char *word = flag_info(flag)->type == FLAG_TYPE_BOOL ? yaml_bool(text) : NULL;
        const char *value = word ? word : text;
        harms |= is_critical(flag, value) && !flag_has_value(flags, flag, value) &&
                 (guess->is_misspelt || !is_redundant(flags, ignored->section, flag, value));
    }
    return harms;
}

/* ---- the kinds of ignored keys ---- */

static void warn(options_t *options, const ignored_key_t *ignored, const char *field,
                 const char *text)
{
    options_warn_of_key(options, "ignored unknown key in configuration file", ignored->section,
                        ignored->key, ignored->line,
                        LOG_FIELDS(log_if(text != NULL, log_text(field, text))));
}

/* The key is one that we know, but in the wrong place or with other separators. */
static char *check_recognized(const flag_set_t *flags, const ignored_key_t *ignored,
                              const key_guess_t *guess, options_t *options)
{
    char *reason =
        ignored->is_in_later_document
            ? xasprintf("%s is in a second YAML document, and only the first is read", ignored->key)
            : options_key_explain(ignored->section, ignored->key, guess);
    char *error = NULL;
    if (*ignored->value && is_harmful(flags, ignored, guess)) {
        error = xasprintf("line %zu: %s", ignored->line, reason);
    } else {
        warn(options, ignored, "reason", reason);
    }
    free(reason);
    return error;
}

/* Keys of etcd 3.5 and earlier, which end up in a security section when they are indented by mistake. */
static bool is_obsolete(const char *key)
{
    static const char *const prefixes[] = {"debug", "enable-v2", "experimental-", "log-", "proxy"};
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
        if (strncmp(key, prefixes[i], strlen(prefixes[i])) == 0) {
            return true;
        }
    }
    return false;
}

static char *explain_unknown(const ignored_key_t *ignored, const char *nearest)
{
    const char *section = ignored->section;
    char *shown = redact_unknown(ignored->key);
    char *quoted = quoted_as_typed(shown);
    free(shown);
    char *error = xasprintf("line %zu: there is no key %s %s%s%s%s", ignored->line, quoted,
                            section ? "in " : "at the top level", section ? section : "",
                            nearest ? ": did you mean " : "", nearest ? nearest : "");
    free(quoted);
    return error;
}

static char *check_unknown(const flag_set_t *flags, const ignored_key_t *ignored,
                           options_t *options)
{
    bool is_security = false;
    const char *nearest = options_suggest_key(ignored->section, ignored->key, &is_security);
    const char *word = yaml_bool(ignored->value);
    key_guess_t guess = {0};
    bool harms = false;
    if (nearest && options_key_guess(ignored->section, nearest, &guess)) {
        guess.is_misspelt = true;
        harms = is_harmful(flags, ignored, &guess);
    } else if (options_section_is_security(ignored->section)) {
        is_security = true;
        harms = !is_obsolete(ignored->key) && !(word && strcmp(word, "false") == 0);
    }
    harms = harms && *ignored->value;
    if (harms && is_security) {
        return explain_unknown(ignored, nearest);
    }
    if (harms) { /* earlier versions started with such a key, so their members must still start */
        options_refuse_new(options, explain_unknown(ignored, nearest));
    }
    warn(options, ignored, "did-you-mean", nearest);
    return NULL;
}

/* Without these founders, the member could start a cluster of its own. Consul and Nomad have the longer keys. */
static void check_lost_founders(const ignored_key_t *ignored, options_t *options)
{
    static const char *const keys[] = {"join", "retry_join", "retry-join", "start_join"};
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        if (*ignored->value && strcasecmp(ignored->key, keys[i]) == 0) {
            options_refuse_new(options,
                               xasprintf("line %zu: this %s is not read: list the founders under "
                                         "join, at the top level of the first YAML document",
                                         ignored->line, keys[i]));
        }
    }
}

char *options_check_ignored(const flag_set_t *flags, const ignored_key_t *ignored,
                            options_t *options)
{
    key_guess_t guess;
    check_lost_founders(ignored, options);
    return options_key_guess(ignored->section, ignored->key, &guess)
               ? check_recognized(flags, ignored, &guess, options)
               : check_unknown(flags, ignored, options);
}
