#include "server/joining/srv_discovery.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"

/* A domain may list a member under both schemes. etcd skips this member's record for the unused scheme. */
static bool is_own_with_other_scheme(const options_t *options, url_t url,
                                     const host_lookup_t *names)
{
    char http[] = "http";
    char https[] = "https";
    url.scheme = url_is_encrypted(&url) ? http : https;
    return urls_have_match(&options->advertise_peer, &url, names);
}

/* Returns the text for --initial-cluster, or NULL if no URL is this member's. */
static char *list_members(const options_t *options, const urls_t *found, const host_lookup_t *names)
{
    buf_t text = {0};
    bool has_own = false;
    for (size_t i = 0; i < found->count; i++) {
        const url_t *url = &found->items[i];
        if (urls_have_match(&options->advertise_peer, url, names)) {
            buf_printf(&text, "%s=%s,", options->name, url->text);
            has_own = true;
        } else if (!is_own_with_other_scheme(options, *url, names)) {
            buf_printf(&text, "not-%s-%zu=%s,", options->name, i, url->text);
        }
    }
    if (!has_own) {
        buf_deinit(&text);
        return NULL;
    }
    return buf_take_text(&text);
}

static char *explain_missing(const options_t *options, const urls_t *found)
{
    char *name = quoted_as_typed(options->name);
    char *records = urls_text(found);
    char *own = urls_text(&options->advertise_peer);
    char *error = xasprintf("cannot find local etcd member %s in SRV records: none of %s matches "
                            "--initial-advertise-peer-urls=%s",
                            name, records, own);
    free(own);
    free(records);
    free(name);
    return error;
}

char *srv_discovery_bootstrap(const options_t *options, const urls_t *found,
                              const host_lookup_t *names, bootstrap_t *out)
{
    *out = (bootstrap_t){0};
    options_t discovered = *options; /* borrows everything else */
    discovered.initial_cluster = list_members(options, found, names);
    discovered.has_initial_cluster = true;
    if (!discovered.initial_cluster) {
        return explain_missing(options, found);
    }
    char *error = options_bootstrap(&discovered, names, out);
    free(discovered.initial_cluster);
    /* All initial members must write the same first log entry (Log Matching, Raft paper 5.3), but each knows only its
     * own name. They publish their names once they run. */
    for (size_t i = 0; i < out->count; i++) {
        if (!options->join_existing || &out->members[i] != out->own) {
            out->members[i].name[0] = '\0';
        }
    }
    return error;
}
