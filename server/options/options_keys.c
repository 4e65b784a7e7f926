#include "server/options/options_keys.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/text/go_quote.h"
#include "base/text/confusable.h"
#include "base/xalloc.h"

static const char client_security[] = "client-transport-security";
static const char peer_security[] = "peer-transport-security";
static const char socket_options[] = "socket-options";
static const char discovery[] = "discovery-config"; /* its keys are not read */

static const char *const sections[] = {client_security, peer_security, socket_options, discovery};
enum { SECTION_COUNT = sizeof sections / sizeof *sections };

static const struct {
    const char *section, *key;
    flag_t flag;
} nested[] = {
    {client_security, "cert-file", FLAG_CERT_FILE},
    {client_security, "key-file", FLAG_KEY_FILE},
    {client_security, "client-cert-file", FLAG_CLIENT_CERT_FILE},
    {client_security, "client-key-file", FLAG_CLIENT_KEY_FILE},
    {client_security, "client-cert-auth", FLAG_CLIENT_CERT_AUTH},
    {client_security, "trusted-ca-file", FLAG_TRUSTED_CA_FILE},
    {client_security, "auto-tls", FLAG_AUTO_TLS},
    {client_security, "allowed-cn", FLAG_CLIENT_ALLOWED_CN},
    {client_security, "allowed-hostname", FLAG_CLIENT_HOSTNAME},
    {peer_security, "cert-file", FLAG_PEER_CERT_FILE},
    {peer_security, "key-file", FLAG_PEER_KEY_FILE},
    {peer_security, "client-cert-file", FLAG_PEER_CLIENT_CERT},
    {peer_security, "client-key-file", FLAG_PEER_CLIENT_KEY},
    {peer_security, "client-cert-auth", FLAG_PEER_CERT_AUTH},
    {peer_security, "trusted-ca-file", FLAG_PEER_CA_FILE},
    {peer_security, "auto-tls", FLAG_PEER_AUTO_TLS},
    {peer_security, "allowed-cn", FLAG_PEER_ALLOWED_CN},
    {peer_security, "allowed-hostname", FLAG_PEER_HOSTNAME},
    {peer_security, "skip-client-san-verification", FLAG_PEER_SKIP_SAN},
    {socket_options, "reuse-port", FLAG_REUSE_PORT},
    {socket_options, "reuse-address", FLAG_REUSE_ADDRESS},
};
enum { NESTED_COUNT = sizeof nested / sizeof *nested };

const char *options_section_find(const char *key)
{
    for (size_t i = 0; i < SECTION_COUNT; i++) {
        if (strcasecmp(sections[i], key) == 0) {
            return sections[i];
        }
    }
    return NULL;
}

flag_t options_key_find(const char *section, const char *key, const char **name)
{
    for (unsigned i = 0; i < FLAG_COUNT && !section; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->in_file && strcasecmp(info->name, key) == 0) {
            *name = info->name;
            return (flag_t)i;
        }
    }
    for (size_t i = 0; i < NESTED_COUNT && section; i++) {
        if (strcmp(nested[i].section, section) == 0 && strcasecmp(nested[i].key, key) == 0) {
            *name = nested[i].key;
            return nested[i].flag;
        }
    }
    return FLAG_COUNT;
}

bool options_section_is_security(const char *section)
{
    return section == client_security || section == peer_security;
}

static const char *top_level_at(size_t index, bool *is_security)
{
    if (index < SECTION_COUNT) {
        *is_security = options_section_is_security(sections[index]);
        return sections[index];
    }
    index -= SECTION_COUNT;
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->in_file && index-- == 0) {
            *is_security = info->section == FLAG_SECTION_SECURITY;
            return info->name;
        }
    }
    return NULL;
}

const char *options_key_at(const char *section, size_t index, bool *is_security)
{
    if (!section) {
        return top_level_at(index, is_security);
    }
    *is_security = options_section_is_security(section);
    for (size_t i = 0; i < NESTED_COUNT; i++) {
        if (nested[i].section == section && index-- == 0) {
            return nested[i].key;
        }
    }
    return NULL;
}

/* ---- ignored keys ---- */

/* Non-ASCII characters count as separators, because they are no-break spaces or dashes from copied text. */
static const char *skip_separators(const char *text)
{
    while (*text && (strchr("-_. ", *text) || (uint8_t)*text >= 0x80)) {
        text++;
    }
    return text;
}

static char lower(char c)
{
    return (char)(c >= 'A' && c <= 'Z' ? c | 0x20 : c);
}

/* "data_dir", "dataDir" and "data-dir" are the same name. */
static bool is_same_name(const char *key, const char *known)
{
    for (;;) {
        key = skip_separators(key);
        known = skip_separators(known);
        if (lower(*key) != lower(*known)) {
            return false;
        }
        if (*key == '\0') {
            return true;
        }
        key++;
        known++;
    }
}

static void try_name(key_guess_t *guess, const char *key, const char *name, flag_t flag)
{
    if (is_same_name(key, name) && guess->flag_count < sizeof guess->flags / sizeof *guess->flags) {
        guess->flags[guess->flag_count++] = flag;
        guess->is_misspelt = strcasecmp(key, name) != 0;
    }
}

/* Tries the keys of one section, or of all sections if it is NULL. */
static void try_nested(key_guess_t *guess, const char *section, const char *key)
{
    for (size_t i = 0; i < NESTED_COUNT; i++) {
        if (section && nested[i].section != section) {
            continue;
        }
        try_name(guess, key, nested[i].key, nested[i].flag);
        if (section && strcmp(nested[i].key, "trusted-ca-file") == 0) {
            try_name(guess, key, "ca-file", nested[i].flag); /* its name in old versions of etcd */
        }
    }
}

static void try_flags(key_guess_t *guess, const char *prefix, const char *key)
{
    char *name = xasprintf("%s%s", prefix, key);
    for (unsigned i = 0; i < FLAG_COUNT && guess->flag_count == 0; i++) {
        try_name(guess, name, flag_info((flag_t)i)->name, (flag_t)i);
    }
    free(name);
}

bool options_key_guess(const char *section, const char *key, key_guess_t *guess)
{
    *guess = (key_guess_t){0};
    for (size_t i = 0; i < SECTION_COUNT; i++) {
        if (is_same_name(key, sections[i])) {
            guess->section = sections[i];
            guess->is_misspelt = strcasecmp(key, sections[i]) != 0;
            return true;
        }
    }
    try_nested(guess, section, key);
    if (guess->flag_count == 0) {
        try_nested(guess, NULL, key);
    }
    try_flags(guess, "", key);
    static const char *const secret_names[] = {"secret-file", "secret-path", "cluster-secret",
                                               "cluster-secret-file"};
    for (size_t i = 0; i < sizeof secret_names / sizeof *secret_names; i++) {
        try_name(guess, key, secret_names[i], FLAG_SECRET);
    }
    if (options_section_is_security(section)) { /* crl-file, curve-secret-key */
        try_flags(guess, section == peer_security ? "peer-" : "client-", key);
        try_flags(guess, section == peer_security ? "peer-" : "native-", key);
    }
    return guess->flag_count > 0;
}

/* Where a file sets a flag; `key` is NULL if it cannot. */
typedef struct {
    const char *section, *key;
} key_place_t;

static key_place_t place_of(flag_t flag)
{
    for (size_t i = 0; i < NESTED_COUNT; i++) {
        if (nested[i].flag == flag) {
            return (key_place_t){.section = nested[i].section, .key = nested[i].key};
        }
    }
    return (key_place_t){.key = flag_info(flag)->in_file ? flag_info(flag)->name : NULL};
}

static void append_section(buf_t *text, const char *section)
{
    buf_printf(text, "%s%s", section ? "in " : "at the top level", section ? section : "");
}

static void append_place(buf_t *text, const char *key, key_place_t place)
{
    append_section(text, place.section);
    if (strcasecmp(key, place.key) != 0) {
        buf_printf(text, ", as %s", place.key);
    }
}

char *options_key_explain(const char *section, const char *key, const key_guess_t *guess)
{
    key_place_t place =
        guess->section ? (key_place_t){.key = guess->section} : place_of(guess->flags[0]);
    const confusable_t *trap = confusable_find(slice_str(key));
    char *quoted = quoted_as_typed(key);
    buf_t text = {0};
    if (trap) {
        buf_printf(&text, "the key %s contains %s", quoted, trap->name);
    } else if (!place.key) {
        buf_printf(&text, "%s cannot be set in a configuration file", quoted);
    } else {
        buf_printf(&text, "there is no key %s ", quoted);
        append_section(&text, section);
        if (place.section == section) {
            buf_printf(&text, ": write it as %s%s", place.key,
                       *key == '-' ? ", without the leading dashes" : "");
        } else {
            buf_text(&text, ": it belongs ");
            append_place(&text, key, place);
        }
        if (guess->flag_count > 1) {
            buf_text(&text, " or ");
            append_place(&text, key, place_of(guess->flags[1]));
        }
    }
    free(quoted);
    return buf_take_text(&text);
}
