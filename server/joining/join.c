#include "server/joining/join.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "membership.pb-c.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "messages/raft_log/history.h"

static bytes_t *pack(const Quoral__Configuration *configuration)
{
    uint8_t *room = NULL;
    bytes_t *encoded = bytes_alloc(quoral__configuration__get_packed_size(configuration), &room);
    quoral__configuration__pack(configuration, room);
    return encoded;
}

static bool has_urls(const Quoral__ConfigurationMember *member, const urls_t *urls,
                     const host_lookup_t *names)
{
    urls_t own = {0};
    char *error =
        urls_parse_each(&own, (const char *const *)member->peer_urls, member->n_peer_urls);
    bool matches = !error && urls_match(&own, urls, names);
    free(error);
    urls_deinit(&own);
    return matches;
}

/* Returns whether --initial-cluster has this member's URLs without resolving any name. */
static bool is_listed(const bootstrap_t *named, const Quoral__ConfigurationMember *member)
{
    for (size_t i = 0; i < named->count; i++) {
        if (has_urls(member, &named->members[i].urls, NULL)) {
            return true;
        }
    }
    return false;
}

/* Finds the cluster's member with these URLs. Equal text takes precedence. A match through DNS must be unique, because
 * a process must never take another member's id. */
static const Quoral__ConfigurationMember *find_urls(const bootstrap_t *named,
                                                    const host_lookup_t *names,
                                                    const Quoral__Configuration *configuration,
                                                    const urls_t *urls)
{
    for (size_t i = 0; i < configuration->n_members; i++) {
        if (has_urls(configuration->members[i], urls, NULL)) {
            return configuration->members[i];
        }
    }
    const Quoral__ConfigurationMember *found = NULL;
    size_t count = 0;
    for (size_t i = 0; i < configuration->n_members && names; i++) {
        const Quoral__ConfigurationMember *member = configuration->members[i];
        if (!is_listed(named, member) && has_urls(member, urls, names)) {
            found = member;
            count++;
        }
    }
    return count == 1 ? found : NULL;
}

static char *list_urls(const bootstrap_t *named)
{
    buf_t text = {0};
    for (size_t i = 0; i < named->count; i++) {
        char *urls = urls_text(&named->members[i].urls);
        buf_printf(&text, "%s%s=%s", i ? "," : "", named->members[i].name, urls);
        free(urls);
    }
    return buf_take_text(&text);
}

/* The cluster's own list. A member that was added and has not started yet has no name. */
static char *list_members(const Quoral__Configuration *configuration)
{
    buf_t text = {0};
    for (size_t i = 0; i < configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = configuration->members[i];
        const char *name = member->name ? member->name : "";
        for (size_t k = 0; k < member->n_peer_urls; k++) {
            buf_printf(&text, "%s%s%s%s", i + k ? "," : "", name, *name ? "=" : "",
                       member->peer_urls[k]);
        }
    }
    return buf_take_text(&text);
}

static const char *why_not(const bootstrap_t *named, const host_lookup_t *names,
                           const Quoral__Configuration *configuration)
{
    if (named->count != configuration->n_members) {
        return "member count is unequal";
    }
    const Quoral__ConfigurationMember *matched[LIMIT_MEMBERS];
    assert(named->count <= LIMIT_MEMBERS); /* bootstrap_read */
    for (size_t i = 0; i < named->count; i++) {
        matched[i] = find_urls(named, names, configuration, &named->members[i].urls);
        bool is_matched = matched[i] != NULL;
        for (size_t k = 0; k < i && is_matched; k++) {
            is_matched = matched[k] != matched[i];
        }
        if (!is_matched) {
            return "unmatched member while checking PeerURLs";
        }
    }
    return NULL;
}

static char *advise(const bootstrap_t *named, bool is_added)
{
    if (is_added) {
        return xstrdup("--initial-cluster must list exactly these members");
    }
    char *urls = urls_text(&named->own->urls);
    char *advice = xasprintf("none of them has this member's peer URLs: add this member first, "
                             "with `member add %s --peer-urls=%s`",
                             named->own->name, urls);
    free(urls);
    return advice;
}

char *join_match(const bootstrap_t *named, const host_lookup_t *names, slice_t configuration,
                 uint64_t *member_id)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    const char *why = existing ? why_not(named, names, existing) : "the response cannot be decoded";
    uint64_t id = join_find(named, names, configuration);
    char *error = NULL;
    if (why) {
        char *list = list_urls(named);
        char *members = existing ? list_members(existing) : xstrdup("unknown");
        char *advice = existing ? advise(named, id != 0)
                                : xstrdup("the cluster may be running an incompatible version");
        error = xasprintf("error validating peerURLs %s: %s; the cluster's members are %s; %s",
                          list, why, members, advice);
        free(advice);
        free(members);
        free(list);
    } else {
        *member_id = id;
    }
    quoral__configuration__free_unpacked(existing, NULL);
    return error;
}

uint64_t join_find(const bootstrap_t *named, const host_lookup_t *names, slice_t configuration)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    const Quoral__ConfigurationMember *own =
        existing ? find_urls(named, names, existing, &named->own->urls) : NULL;
    uint64_t id = own ? own->id : 0;
    quoral__configuration__free_unpacked(existing, NULL);
    return id;
}

char *join_members(slice_t configuration)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    char *text = existing ? list_members(existing) : xstrdup("");
    quoral__configuration__free_unpacked(existing, NULL);
    return text;
}

static bool has_url(const Quoral__Configuration *configuration, const char *url)
{
    for (size_t i = 0; i < configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = configuration->members[i];
        for (size_t k = 0; k < member->n_peer_urls; k++) {
            if (strcmp(member->peer_urls[k], url) == 0) {
                return true;
            }
        }
    }
    return false;
}

bool join_names_others(const bootstrap_t *named, slice_t configuration)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    bool others = false;
    for (size_t i = 0; existing && i < named->count; i++) {
        const urls_t *urls = &named->members[i].urls;
        for (size_t k = 0; k < urls->count; k++) {
            others |= !has_url(existing, urls->items[k].text);
        }
    }
    quoral__configuration__free_unpacked(existing, NULL);
    return others;
}

bytes_t *join_configuration(slice_t configuration, uint64_t member_id)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    for (size_t i = 0; existing && i < existing->n_members; i++) {
        existing->members[i]->learner |= existing->members[i]->id == member_id;
    }
    bytes_t *encoded = existing ? pack(existing) : bytes_new(NULL, 0);
    quoral__configuration__free_unpacked(existing, NULL);
    return encoded;
}

/* ---- alone ---- */

static void add_removed(uint64_t *ids, size_t *count, uint64_t id)
{
    if (!ids_contain(ids, *count, id)) {
        ids[(*count)++] = id;
    }
}

static bytes_t *pack_alone(const Quoral__Configuration *existing, uint64_t member_id,
                           const urls_t *urls, uint64_t history_id)
{
    Quoral__Configuration alone = QUORAL__CONFIGURATION__INIT;
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    Quoral__ConfigurationMember *list[] = {&member};
    size_t removed = 0;
    uint64_t *ids = xcalloc(existing->n_members + existing->n_removed_ids + 1, sizeof *ids);
    char **texts = xcalloc(urls->count + 1, sizeof *texts);
    for (size_t i = 0; i < existing->n_removed_ids; i++) {
        add_removed(ids, &removed, existing->removed_ids[i]);
    }
    for (size_t i = 0; i < urls->count; i++) {
        texts[i] = urls->items[i].text;
    }
    member.id = member_id;
    member.peer_urls = texts;
    member.n_peer_urls = urls->count;
    for (size_t i = 0; i < existing->n_members; i++) {
        if (existing->members[i]->id == member_id) {
            member = *existing->members[i];
            member.learner = false;
        } else {
            add_removed(ids, &removed, existing->members[i]->id);
        }
    }
    alone.members = list;
    alone.n_members = 1;
    alone.removed_ids = ids;
    alone.n_removed_ids = removed;
    alone.voters = existing->voters;
    alone.removed_names = existing->removed_names;
    alone.n_removed_names = existing->n_removed_names;
    const history_t parent = history_of(existing->history, existing->n_history);
    history_t history = parent.count ? history_fork(&parent, history_id) : parent;
    alone.history = history.ids;
    alone.n_history = history.count;
    bytes_t *encoded = pack(&alone);
    free(texts);
    free(ids);
    return encoded;
}

bytes_t *alone_configuration(slice_t configuration, uint64_t member_id, const urls_t *urls,
                             uint64_t history_id)
{
    Quoral__Configuration *existing = configuration_unpack(configuration);
    bytes_t *encoded = NULL;
    /* If this data is an old copy, the log of an expired replica may continue differently, so its ID is forgotten. */
    if (existing && (existing->n_members != 1 || existing->members[0]->id != member_id ||
                     existing->members[0]->learner || existing->n_expired_ids > 0 ||
                     existing->n_history > 0 || existing->is_restoring)) {
        encoded = pack_alone(existing, member_id, urls, history_id);
    }
    quoral__configuration__free_unpacked(existing, NULL);
    return encoded;
}
