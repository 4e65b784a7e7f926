/* Decides on applications: admits new members, replaces their former selves, and updates the entries of known ones.
 *
 * An application may arrive late or twice. It names the exact ID that it replaces, and a replaced ID is never admitted
 * again, so an old application can neither remove a successor nor bring back its sender. */
#include "actors/replicator/join_policy.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "net/urls.h"

typedef Quoral__JoinApplication application_t;

/* Both take ownership of the reason. */
static policy_decision_t wait_because(char *reason)
{
    return (policy_decision_t){.verdict = QUORAL__JOIN_REPLY__VERDICT__WAIT, .reason = reason};
}

static policy_decision_t refuse_because(char *reason)
{
    return (policy_decision_t){.verdict = QUORAL__JOIN_REPLY__VERDICT__REFUSED, .reason = reason};
}

/* Returns the number of members if there is none with this ID. */
static size_t position_of(const policy_view_t *view, uint64_t id)
{
    size_t position = 0;
    while (position < view->configuration->n_members &&
           view->configuration->members[position]->id != id) {
        position++;
    }
    return position;
}

static bool has_same_name(const policy_member_t *a, const policy_member_t *b)
{
    return strcmp(a->name, b->name) == 0;
}

/* Returns a member that prevents the applicant from using its name or URLs, other than `ignored`. A managed member may
 * share a URL with the applicant for a while: addresses get reassigned, and it reports its new one when it is back. */
static const policy_member_t *find_conflict(const policy_view_t *view,
                                            const policy_member_t *applicant, uint64_t ignored)
{
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const policy_member_t *other = view->configuration->members[i];
        bool conflicts = has_same_name(other, applicant) ||
                         (!other->is_managed && membership_share_url(other, applicant));
        if (conflicts && other->id != applicant->id && other->id != ignored) {
            return other;
        }
    }
    return NULL;
}

static policy_decision_t wait_for_conflict(const policy_member_t *other,
                                           const policy_member_t *applicant)
{
    return wait_because(xasprintf("member %" PRIx64 " has the same %s; each member needs its own",
                                  other->id,
                                  has_same_name(other, applicant) ? "name" : "peer URL"));
}

/* Builds the change that gives `entry` the attributes in the application. The first one makes the cluster managed. */
static policy_decision_t change_entry(const policy_view_t *view, policy_action_t action,
                                      const policy_member_t *entry,
                                      const application_t *application)
{
    const policy_member_t *applicant = application->member;
    policy_decision_t decision = {
        .action = action, .member = *entry, .voters = view->configuration->voters};
    decision.member.name = applicant->name;
    decision.member.peer_urls = applicant->peer_urls;
    decision.member.n_peer_urls = applicant->n_peer_urls;
    decision.member.is_managed = true;
    decision.member.is_founder = applicant->is_founder != 0;
    decision.member.never_votes = applicant->never_votes != 0;
    if (decision.voters == 0) {
        uint32_t voters = (uint32_t)membership_count_voters(view->configuration);
        decision.voters = voters > application->founders ? voters : application->founders;
    }
    return decision;
}

/* ---- members of the configuration ---- */

static bool is_up_to_date(const policy_member_t *entry, const policy_member_t *applicant)
{
    bool is_same = entry->is_managed && has_same_name(entry, applicant) &&
                   !entry->is_founder == !applicant->is_founder &&
                   !entry->never_votes == !applicant->never_votes &&
                   entry->n_peer_urls == applicant->n_peer_urls;
    for (size_t i = 0; is_same && i < entry->n_peer_urls; i++) {
        is_same = strcmp(entry->peer_urls[i], applicant->peer_urls[i]) == 0;
    }
    return is_same;
}

static policy_decision_t decide_on_member(const policy_view_t *view, size_t position,
                                          const application_t *application)
{
    const policy_member_t *entry = view->configuration->members[position];
    const member_health_t *health = &view->health[position];
    if (is_up_to_date(entry, application->member)) {
        return (policy_decision_t){.verdict = QUORAL__JOIN_REPLY__VERDICT__ACCEPTED};
    }
    /* Single-member clusters that were created with the same flags have the same IDs. */
    if (entry->id == view->leader && application->incarnation != health->incarnation) {
        return refuse_because(
            xstrdup("the leader has the same member ID, so these are separate clusters that were "
                    "copied or created with the same flags; keep the data of one of them, and "
                    "start the others with empty data directories"));
    }
    if (health->is_alive && application->incarnation < health->incarnation) {
        return wait_because(xstrdup("a process that started later is running as this member"));
    }
    const policy_member_t *other = find_conflict(view, application->member, 0);
    return other ? wait_for_conflict(other, application->member)
                 : change_entry(view, POLICY_UPDATE, entry, application);
}

/* ---- new members ---- */

/* Returns a replica that is expected to take a free seat, or NULL. */
static const policy_member_t *find_pending_voter(const policy_view_t *view)
{
    const Quoral__Configuration *configuration = view->configuration;
    bool has_free_seat = membership_count_voters(configuration) < configuration->voters;
    for (size_t i = 0; has_free_seat && i < configuration->n_members; i++) {
        if (policy_may_vote(configuration->members[i]) && !policy_is_down(view, i)) {
            return configuration->members[i];
        }
    }
    return NULL;
}

/* Returns why the member at this position cannot be replaced yet, or NULL. */
static char *check_replacement(const policy_view_t *view, size_t position,
                               const policy_member_t *applicant)
{
    const policy_member_t *holder = view->configuration->members[position];
    const char *shared = has_same_name(holder, applicant) ? "name" : "peer URL";
    if (!policy_is_down(view, position)) {
        return xasprintf("member %" PRIx64 " has the same %s, and is replaced only after it has "
                         "been silent for %d election timeouts; if it is still running, give this "
                         "member another %s",
                         holder->id, shared, POLICY_SILENT_TIMEOUTS, shared);
    }
    if (holder->learner) {
        return NULL;
    }
    if (applicant->never_votes) {
        return xasprintf("member %" PRIx64 " has the same %s and is a voter, which a member with "
                         "--replica cannot replace; start this member without --replica",
                         holder->id, shared);
    }
    const policy_member_t *pending = find_pending_voter(view);
    if (pending) {
        return xasprintf("voters are replaced one at a time, and member %" PRIx64
                         " is still catching up to become one",
                         pending->id);
    }
    return NULL;
}

/* An address proves nothing: its former owner may come back at another one. It only identifies an entry from
 * `member add` whose member has never registered. */
static bool is_successor(const policy_member_t *holder, const policy_member_t *applicant)
{
    return holder->name[0] ? has_same_name(holder, applicant)
                           : membership_share_url(holder, applicant);
}

static policy_decision_t admit(const policy_view_t *view, const application_t *application)
{
    const policy_member_t *applicant = application->member;
    size_t count = view->configuration->n_members;
    size_t position = position_of(view, application->replaces);
    bool replaces =
        position < count && is_successor(view->configuration->members[position], applicant);
    uint64_t replaced = replaces ? application->replaces : 0;
    const policy_member_t *other = find_conflict(view, applicant, replaced);
    if (other) {
        return wait_for_conflict(other, applicant);
    }
    char *reason = replaces ? check_replacement(view, position, applicant) : NULL;
    if (reason) {
        return wait_because(reason);
    }
    if (!replaces && count >= LIMIT_MEMBERS) {
        return wait_because(
            xasprintf("the cluster has %d members, which is the limit", LIMIT_MEMBERS));
    }
    if (!policy_has_healthy_majority(view, 0)) {
        return wait_because(xstrdup("the cluster has no majority of healthy voters"));
    }
    policy_member_t entry = QUORAL__CONFIGURATION_MEMBER__INIT;
    entry.id = applicant->id;
    entry.learner = true;
    policy_decision_t decision =
        change_entry(view, replaces ? POLICY_REPLACE : POLICY_ADMIT, &entry, application);
    decision.replaced = replaced;
    return decision;
}

static policy_decision_t decide_on_newcomer(const policy_view_t *view,
                                            const application_t *application)
{
    if (membership_bars_name(view->configuration, application->member->name)) {
        return refuse_because(
            xstrdup(REMOVED_NAME
                    "; to bring it back, add it again "
                    "with `member add --learner`, then start it with an empty data directory"));
    }
    /* A restore or --force-new-cluster can keep the cluster ID. A log from before may then hold other entries under the
     * same index and term, which violates Log Matching (Raft paper, 5.3). */
    if (application->has_log &&
        !membership_has_expired(view->configuration, application->member->id)) {
        return refuse_because(xstrdup(
            "the cluster has no record of this member, so its data may predate a restore or "
            "--force-new-cluster; start it with an empty data directory"));
    }
    if (!view->uses_join) {
        return wait_because(xstrdup("the leader admits no new members, because it runs without "
                                    "--join; restart it with --join"));
    }
    if (view->is_open && !view->is_auth_known) {
        return wait_because(xstrdup("the leader is still applying its log"));
    }
    if (view->is_open && view->has_auth) {
        return refuse_because(xstrdup(
            "authentication is enabled, so --allow-open-join admits no new members; secure the "
            "cluster with --secret, or add this member with `member add --learner`"));
    }
    return admit(view, application);
}

/* ---- all applications ---- */

static char *check_urls(const policy_member_t *applicant)
{
    urls_t urls = {0};
    char *error =
        urls_parse_each(&urls, (const char *const *)applicant->peer_urls, applicant->n_peer_urls);
    bool is_valid = !error;
    free(error);
    urls_deinit(&urls);
    return is_valid ? NULL : xstrdup("this member's peer URLs are invalid");
}

policy_decision_t policy_decide(const policy_view_t *view, const application_t *application)
{
    const Quoral__Configuration *configuration = view->configuration;
    if (membership_has_removed(configuration, application->member->id)) {
        return refuse_because(xstrdup(REMOVED_MANAGED_REMEDY));
    }
    char *error = check_urls(application->member);
    if (error) {
        return refuse_because(error);
    }
    if (configuration->voters == 0 && !view->uses_join) {
        return wait_because(xstrdup("the cluster does not use --join yet; restart its members with "
                                    "--join, one at a time"));
    }
    size_t position = position_of(view, application->member->id);
    return position < configuration->n_members ? decide_on_member(view, position, application)
                                               : decide_on_newcomer(view, application);
}
