#include "actors/support/maintenance/stale_join.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/limits.h"

typedef Quoral__ConfigurationMember member_t;

/* ---- addresses ---- */

/* Invalid URLs give an empty list. The caller calls urls_deinit. */
static urls_t peer_urls_of(const member_t *member)
{
    urls_t urls = {0};
    if (member->n_peer_urls > 0) {
        free(urls_parse_each(&urls, (const char *const *)member->peer_urls, member->n_peer_urls));
    }
    return urls;
}

/* The scheme does not identify a member: with --secret, one that is listed with https:// may advertise http://. */
static bool has_address(const urls_t *urls, const url_t *url)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcasecmp(urls->items[i].host, url->host) == 0 &&
            strcmp(urls->items[i].port, url->port) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the entries that the member advertises, one bit for each. */
static uint64_t entries_of(const join_list_t *list, const member_t *member)
{
    _Static_assert(LIMIT_MEMBERS <= 64, "each founder has a bit");
    urls_t urls = peer_urls_of(member);
    uint64_t entries = 0;
    for (size_t i = 0; i < list->founders.count; i++) {
        entries |= (uint64_t)has_address(&urls, &list->founders.items[i]) << i;
    }
    urls_deinit(&urls);
    return entries;
}

/* A member that has not switched to --join yet has not said whether it is a founder. */
bool stale_join_may_be_alias(const join_list_t *list, const member_t *member)
{
    bool may_be_founder = member->is_managed ? member->is_founder : !member->learner;
    return may_be_founder && !list->expected && entries_of(list, member) == 0;
}

/* ---- the rule ---- */

static bool votes_or_may(const member_t *member)
{
    return !member->learner || (member->is_managed && !member->never_votes);
}

/* After a restore or a forced recovery, the listed machines have yet to take their seats again, and a shorter list
 * would be the wrong remedy. A member that an operator has removed does not come back. */
static bool awaits_members(const Quoral__Configuration *configuration)
{
    size_t present = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        present += votes_or_may(configuration->members[i]);
    }
    return present < configuration->voters && configuration->n_removed_names == 0;
}

stale_join_t stale_join_check(const join_list_t *list, const Quoral__Configuration *configuration,
                              size_t aliases)
{
    size_t founders = list->expected ? list->expected : list->founders.count;
    if (founders == 1 && configuration->voters > 1) {
        return STALE_JOIN_ONE_FOUNDER;
    }
    if (list->expected || configuration->voters == 0 || awaits_members(configuration)) {
        return STALE_JOIN_NONE;
    }
    uint64_t advertised = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        advertised |= entries_of(list, configuration->members[i]);
    }
    size_t known = (size_t)__builtin_popcountll(advertised) + aliases;
    return known < founders ? STALE_JOIN_NOT_A_MEMBER : STALE_JOIN_NONE;
}

/* ---- the remedy ---- */

/* Orders members by their claim to a seat, as the leader does: founders first, and then the present voters. */
static int compare_claims(const void *a, const void *b)
{
    const member_t *first = *(const member_t *const *)a;
    const member_t *second = *(const member_t *const *)b;
    if (!first->is_founder != !second->is_founder) {
        return first->is_founder ? -1 : 1;
    }
    if (!first->learner != !second->learner) {
        return first->learner ? 1 : -1;
    }
    return (first->id > second->id) - (first->id < second->id);
}

static int compare_texts(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Returns [NAME=]HOST[:PORT], or NULL if the member has no TCP address. The caller frees it. A list that has names may
 * need them, because members that share a host find their ports by name. */
static char *format_entry(const join_list_t *list, const member_t *member)
{
    urls_t urls = peer_urls_of(member);
    buf_t entry = {0};
    for (size_t i = 0; i < urls.count && entry.len == 0; i++) {
        const url_t *url = &urls.items[i];
        if (url_is_unix(url)) {
            continue;
        }
        if (list->has_names && member->name[0] && !strpbrk(member->name, ",=")) {
            buf_printf(&entry, "%s=", member->name);
        }
        char *address = host_port_join(NULL, url->host, url->port);
        buf_text(&entry, strcmp(url->port, "2380") == 0 ? url->host : address);
        free(address);
    }
    urls_deinit(&urls);
    return entry.len ? buf_take_text(&entry) : NULL;
}

/* A new machine can have the address of a member that is down, and --join rejects an address that it has twice. */
static bool repeats_address(const member_t *const *members, size_t position)
{
    join_list_t own = {.founders = peer_urls_of(members[position])};
    bool repeats = false;
    for (size_t i = 0; i < position && !repeats; i++) {
        repeats = entries_of(&own, members[i]) != 0;
    }
    urls_deinit(&own.founders);
    return repeats;
}

/* Lists members that will vote once the leader has reached the target. A list of several founders keeps its length, so
 * that the result agrees with an edit of one entry on a new machine. The caller frees the entries. */
static size_t choose_entries(const join_list_t *list, const Quoral__Configuration *configuration,
                             char *entries[LIMIT_MEMBERS])
{
    const member_t *members[LIMIT_MEMBERS];
    size_t candidates = 0;
    for (size_t i = 0; i < configuration->n_members && candidates < LIMIT_MEMBERS; i++) {
        if (votes_or_may(configuration->members[i])) {
            members[candidates++] = configuration->members[i];
        }
    }
    qsort(members, candidates, sizeof(const member_t *), compare_claims);
    size_t length = list->founders.count;
    size_t wanted = length > 1 && length < configuration->voters ? length : configuration->voters;
    size_t count = 0;
    for (size_t i = 0; i < candidates && count < wanted; i++) {
        entries[count] = repeats_address(members, i) ? NULL : format_entry(list, members[i]);
        count += entries[count] != NULL;
    }
    qsort(entries, count, sizeof *entries, compare_texts);
    return count;
}

char *stale_join_setting(const join_list_t *list, const Quoral__Configuration *configuration)
{
    if (list->expected) {
        return xasprintf("bootstrap-expect: %" PRIu32, configuration->voters);
    }
    char *entries[LIMIT_MEMBERS];
    size_t count = choose_entries(list, configuration, entries);
    bool is_better = count > 1 || configuration->voters == 1;
    buf_t setting = {0};
    for (size_t i = 0; i < count; i++) {
        if (is_better) {
            buf_printf(&setting, "%s%s", i == 0 ? "join: " : ",", entries[i]);
        }
        free(entries[i]);
    }
    return buf_take_text(&setting);
}
