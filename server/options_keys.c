#include "server/options_keys.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/go_quote.h"
#include "base/text_trap.h"
#include "base/xalloc.h"

static const char client_security[] = "client-transport-security";
static const char peer_security[] = "peer-transport-security";
static const char socket_options[] = "socket-options";
static const char discovery[] = "discovery-config"; /* known, and refused as a whole */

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

/* ---- keys that are not known where they stand ---- */

static const char *skip_joints(const char *text)
{
    return text + strspn(text, "-_. ");
}

static char lower(char c)
{
    return (char)(c >= 'A' && c <= 'Z' ? c | 0x20 : c);
}

/* "data_dir", "dataDir" and "data-dir" are meant to be the same. */
static bool is_meant(const char *key, const char *known)
{
    for (;;) {
        key = skip_joints(key);
        known = skip_joints(known);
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

/* "into A, as x, or into B, as y": the name only where it is another one. */
static void add_home(buf_t *homes, const char *key, const char *section, const char *name)
{
    const char *joint = homes->len ? " or " : "";
    char *place = section ? xasprintf("into %s", section) : xstrdup("to the top level");
    char *home = strcasecmp(key, name) == 0 ? xasprintf("%s%s", joint, place)
                                            : xasprintf("%s%s, as %s", joint, place, name);
    buf_text(homes, home);
    free(home);
    free(place);
}

static void add_nested(buf_t *homes, const char *key, bool by_flag)
{
    for (size_t i = 0; i < NESTED_COUNT; i++) {
        const char *known = by_flag ? flag_info(nested[i].flag)->name : nested[i].key;
        assert(known);
        if (is_meant(key, known)) {
            add_home(homes, key, nested[i].section, nested[i].key);
        }
    }
}

static void add_top_level(buf_t *homes, const char *key)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->in_file && is_meant(key, info->name)) {
            add_home(homes, key, NULL, info->name);
        }
    }
    for (size_t i = 0; i < SECTION_COUNT; i++) {
        if (is_meant(key, sections[i])) {
            add_home(homes, key, NULL, sections[i]);
        }
    }
}

/* CURVE's keys are not in the sections of TLS, but their names tell whose they are: "curve-secret-key" among the peers'
 * is "peer-curve-secret-key". */
static void add_full_name(buf_t *homes, const char *section, const char *key)
{
    char *name = xasprintf("%s-%s", section == peer_security ? "peer" : "native", key);
    for (unsigned i = 0; i < FLAG_COUNT && options_section_is_security(section); i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->in_file && is_meant(name, info->name)) {
            add_home(homes, key, NULL, info->name);
        }
    }
    free(name);
}

/* The known key of this very place that is meant. */
static const char *spelling(const char *section, const char *key)
{
    for (size_t i = 0; i < NESTED_COUNT && section; i++) {
        if (strcmp(nested[i].section, section) == 0 &&
            (is_meant(key, nested[i].key) || is_meant(key, flag_info(nested[i].flag)->name))) {
            return nested[i].key;
        }
    }
    for (unsigned i = 0; i < FLAG_COUNT && !section; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        if (info->in_file && is_meant(key, info->name)) {
            return info->name;
        }
    }
    for (size_t i = 0; i < SECTION_COUNT && !section; i++) {
        if (is_meant(key, sections[i])) {
            return sections[i];
        }
    }
    return NULL;
}

/* Flags that no file can hold, of what is missing here or protects the server: passing them over would hide that. */
static bool is_only_a_flag(const char *key)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        bool counts = info->support == FLAG_SUPPORT_LATER || info->section == FLAG_SECTION_SECURITY;
        if (counts && is_meant(key, info->name)) {
            return true;
        }
    }
    return false;
}

char *options_key_explain(const char *section, const char *key)
{
    char *quoted = quoted_as_typed(key);
    char *where = section ? xasprintf("in %s", section) : xstrdup("at the top level");
    const text_trap_t *trap = text_trap_find(slice_str(key));
    const char *known = spelling(section, key);
    char *error = NULL;
    buf_t homes = {0};
    if (trap) {
        error = xasprintf("the key %s holds %s", quoted, trap->name);
    } else if (known) {
        error = xasprintf("there is no key %s %s: it is written %s%s", quoted, where, known,
                          *key == '-' ? ", without the dashes in front" : "");
    } else {
        add_nested(&homes, key, false);
        if (homes.len == 0) {
            add_nested(&homes, key, true);
        }
        if (homes.len == 0) {
            add_top_level(&homes, key);
        }
        if (homes.len == 0 && section) {
            add_full_name(&homes, section, key);
        }
        if (homes.len > 0) {
            error = xasprintf("there is no key %s %s: it belongs %.*s", quoted, where,
                              (int)homes.len, (const char *)homes.data);
        } else if (is_only_a_flag(key)) {
            error = xasprintf("%s cannot be set in a configuration file", quoted);
        }
    }
    buf_deinit(&homes);
    free(where);
    free(quoted);
    return error;
}
