#include "cli/commands/auth/credentials_grants.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/key_prefix.h"
#include "messages/services/instance.h"

/* docs/internals/design.md#workers explains these permissions. */
static const struct {
    const char *flag;
    const char *parent; /* of the service's prefix; NULL if the flag's value is the prefix */
    bool writes;
} rights[] = {
    {"read", NULL, false},
    {"readwrite", NULL, true},
    {"serve", "/services/", true},
    {"serve", "/shards/", true},
    {"serve", "/subscribers/", false},
    {"call", "/services/", false},
    {"call", "/subscribers/", true},
};

static char *check_prefix(const char *flag, const char *typed, strings_t *bare)
{
    if (strstr(typed, ",/")) { /* --serve takes a list, so people type one here too */
        return xasprintf("--%s takes one prefix, such as /app/; repeat the flag for more. "
                         "To grant this exact text, use `role grant-permission`",
                         flag);
    }
    if (key_prefix_is_bare(typed)) {
        strings_add(bare, typed);
        return NULL;
    }
    return key_prefix_check(flag, typed);
}

static char *check_service(const char *flag, const char *name)
{
    if (strchr(name, '*')) {
        return xasprintf("* is not a wildcard in --%s; name each service, as in --%s resize,crop",
                         flag, flag);
    }
    return instance_is_name(name)
               ? NULL
               : xasprintf(
                     "service name \"%s\" must be 1 to 255 printable characters without a slash",
                     name);
}

char *credentials_grants_read(const flags_t *flags, credentials_grants_t *grants)
{
    char *error = NULL;
    for (size_t r = 0; r < sizeof rights / sizeof *rights && !error; r++) {
        const cli_flag_t *flag = flags_find(flags, rights[r].flag, strlen(rights[r].flag));
        strings_t *bare = rights[r].writes ? &grants->bare_readwrite : &grants->bare_read;
        bool has_empty = flag->changed && flag->strings.n == 0;
        for (size_t i = 0; i < flag->strings.n && !error; i++) {
            const char *value = flag->strings.items[i];
            char *prefix = rights[r].parent ? xasprintf("%s%s/", rights[r].parent, value)
                                            : key_prefix_of(value);
            strings_add(rights[r].writes ? &grants->readwrite : &grants->read, prefix);
            free(prefix);
            has_empty |= !value[0];
            error = rights[r].parent ? check_service(rights[r].flag, value)
                                     : check_prefix(rights[r].flag, value, bare);
        }
        if (has_empty && !error) { /* an unset shell variable must not grant all keys */
            error = xasprintf(
                "--%s must not be empty%s", rights[r].flag,
                rights[r].parent ? "" : "; for all keys, use --read-all or --readwrite-all");
        }
    }
    if (flags_bool(flags, "read-all")) {
        strings_add(&grants->read, "");
    }
    if (flags_bool(flags, "readwrite-all")) {
        strings_add(&grants->readwrite, "");
    }
    return error;
}

void credentials_grants_deinit(credentials_grants_t *self)
{
    strings_deinit(&self->read);
    strings_deinit(&self->readwrite);
    strings_deinit(&self->bare_read);
    strings_deinit(&self->bare_readwrite);
}
