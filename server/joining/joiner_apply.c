/* Chooses the cluster to apply to, builds the application, and recognizes its outcome
 * (docs/internals/consensus.md#joining-and-replacing). The leader decides; this side only waits for the commit. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "messages/remedies.h"
#include "messages/version.h"
#include "server/joining/join.h"
#include "server/joining/joiner_private.h"

char **joiner_url_texts(const urls_t *urls)
{
    char **texts = xcalloc(urls->count + 1, sizeof *texts);
    for (size_t i = 0; i < urls->count; i++) {
        texts[i] = urls->items[i].text;
    }
    return texts;
}

bytes_t *joiner_apply_request(const joiner_t *self)
{
    Quoral__ConfigurationMember member = QUORAL__CONFIGURATION_MEMBER__INIT;
    member.id = self->applicant_id;
    member.name = self->name;
    member.peer_urls = joiner_url_texts(&self->peer_urls);
    member.n_peer_urls = self->peer_urls.count;
    member.is_founder = self->cfg.is_founder;
    member.never_votes = self->cfg.never_votes;
    Quoral__JoinApplication application = QUORAL__JOIN_APPLICATION__INIT;
    bool is_running = self->cfg.mode == JOINER_REGISTERING;
    application.cluster_id = is_running ? self->cfg.cluster_id : self->target_cluster_id;
    application.member = &member;
    application.replaces = self->replaces;
    application.founders = (uint32_t)joiner_founders_needed(self);
    application.founders_hash = self->founders_hash;
    application.incarnation = self->cfg.incarnation;
    application.has_log = is_running;
    Quoral__JoinRequest request = QUORAL__JOIN_REQUEST__INIT;
    request.round = self->poll;
    request.application = application.cluster_id ? &application : NULL;
    if (self->cfg.mode == JOINER_RESTORED) {
        request.restored_id = self->restored_id;
        request.founders_hash = self->founders_hash;
    }
    bytes_t *encoded = join_message_encode(&request.base);
    free(member.peer_urls);
    return encoded;
}

/* ---- what the members report ---- */

static bool is_in(const joiner_contact_t *contact, uint64_t cluster_id)
{
    return contact->configuration && contact->reply->cluster_id == cluster_id;
}

static const Quoral__ConfigurationMember *find_member(const joiner_contact_t *contact, uint64_t id)
{
    return configuration_member(contact->configuration, id);
}

/* Returns a member of the cluster to apply to, or NULL. Sets `*rival_p` if another cluster has an equal claim. The
 * founders take precedence over other contacts. */
static const joiner_contact_t *choose_cluster(const joiner_t *self,
                                              const joiner_contact_t **rival_p)
{
    const joiner_contact_t *chosen = NULL;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        if (self->cfg.cluster_id ? !is_in(contact, self->cfg.cluster_id)
                                 : !joiner_is_related(self, contact)) {
            continue;
        }
        if (!chosen || (contact->is_founder && !chosen->is_founder)) {
            chosen = contact;
            *rival_p = NULL;
        } else if (contact->is_founder == chosen->is_founder &&
                   !is_in(contact, chosen->reply->cluster_id)) {
            *rival_p = contact;
        }
    }
    return chosen;
}

/* Returns the leader's reply if it is known, and otherwise the one with the newest configuration. */
static const joiner_contact_t *choose_view(joiner_t *self, const joiner_contact_t *any)
{
    const joiner_contact_t *newest = any;
    const joiner_contact_t *former_leader = NULL;
    const joiner_contact_t *leader = NULL;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        if (!is_in(contact, any->reply->cluster_id)) {
            continue;
        }
        const Quoral__JoinReply *reply = contact->reply;
        newest = reply->index > newest->reply->index ? contact : newest;
        former_leader = reply->member_id == self->leader_id ? contact : former_leader;
        if (reply->verdict != QUORAL__JOIN_REPLY__VERDICT__NONE &&
            (!leader || reply->index > leader->reply->index)) {
            leader = contact;
        }
    }
    if (leader) {
        self->leader_id = leader->reply->member_id;
        return leader;
    }
    /* A leader has no verdict yet for an application that has just changed. */
    return former_leader ? former_leader : newest;
}

/* ---- outcomes ---- */

/* Damaged data is set aside only after a majority has committed the removal of its ID. */
static bool is_former_self_gone(const joiner_t *self, const joiner_contact_t *view)
{
    return self->cfg.mode != JOINER_DAMAGED ||
           (view->reply->is_committed && !find_member(view, self->cfg.member_id));
}

static void join_as(joiner_t *self, const joiner_contact_t *view, uint64_t member_id)
{
    assert(self->cfg.mode == JOINER_EMPTY || self->cfg.mode == JOINER_DAMAGED);
    assert(find_member(view, member_id) && is_former_self_gone(self, view));
    const Quoral__JoinReply *reply = view->reply;
    bytes_t *base =
        join_configuration(slice(reply->configuration.data, reply->configuration.len), member_id);
    Quoral__Configuration *valid = join_configuration_decode(bytes_slice(base));
    if (valid) {
        const joiner_action_t join = {
            .kind = JOINER_JOIN, .cluster_id = reply->cluster_id, .member_id = member_id};
        joiner_act(self, join, bytes_take(&base));
    } else {
        joiner_wait(self, xasprintf("cluster %" PRIx64 " has no voter that this member could get "
                                    "the data from",
                                    reply->cluster_id));
    }
    quoral__configuration__free_unpacked(valid, NULL);
    bytes_unref(&base);
}

static bool join_if_admitted(joiner_t *self, uint64_t cluster_id)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        if (is_in(contact, cluster_id) && contact->reply->is_committed &&
            find_member(contact, self->applicant_id) && is_former_self_gone(self, contact)) {
            join_as(self, contact, self->applicant_id);
            return true;
        }
    }
    return false;
}

/* ---- an entry that an operator has added ---- */

static bool has_ever_run(const joiner_t *self, uint64_t cluster_id, uint64_t id)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        if (!is_in(contact, cluster_id)) {
            continue;
        }
        const Quoral__ConfigurationMember *member = find_member(contact, id);
        const Quoral__Configuration *configuration = contact->configuration;
        if ((member && (member->is_managed || member->name[0])) ||
            ids_contain(contact->reply->published, contact->reply->n_published, id) ||
            ids_contain(configuration->removed_ids, configuration->n_removed_ids, id)) {
            return true;
        }
    }
    return false;
}

/* Returns the ID that `member add` has created for this member's URL, or 0. A damaged member that does not know its
 * former ID takes none, because it could be that one. */
static uint64_t find_added_id(const joiner_t *self, const joiner_contact_t *view)
{
    if (self->cfg.mode == JOINER_DAMAGED &&
        (!self->cfg.member_id || !is_former_self_gone(self, view))) {
        return 0;
    }
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = view->configuration->members[i];
        if (joiner_has_any_url(member, &self->peer_urls) &&
            !has_ever_run(self, view->reply->cluster_id, member->id)) {
            return member->id;
        }
    }
    return 0;
}

/* One member that lags behind may not know that an ID has run. A majority of the other voters overlaps every quorum
 * that the ID has been part of. It is also the majority that has added the ID, so the ID is not needed for it. */
static bool does_quorum_answer(const joiner_t *self, const joiner_contact_t *view,
                               uint64_t added_id)
{
    size_t voters = 0;
    size_t answering = 0;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = view->configuration->members[i];
        bool answers = false;
        for (size_t k = 0; !answers && k < self->contact_count; k++) {
            const joiner_contact_t *contact = &self->contacts[k];
            answers =
                is_in(contact, view->reply->cluster_id) && contact->reply->member_id == member->id;
        }
        bool counts = !member->learner && member->id != added_id;
        voters += counts;
        answering += counts && answers;
    }
    return answering > voters / 2;
}

/* ---- the application ---- */

/* Returns the ID of the member with this name, or else of one with any of these URLs, or 0. */
static uint64_t find_holder(const joiner_contact_t *view, const char *name, const urls_t *urls)
{
    uint64_t url_holder = 0;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = view->configuration->members[i];
        if (strcmp(member->name, name) == 0) {
            return member->id;
        }
        url_holder = joiner_has_any_url(member, urls) ? member->id : url_holder;
    }
    return url_holder;
}

/* Returns the ID of this member's former self in the configuration, or 0. */
static uint64_t find_former_self(const joiner_t *self, const joiner_contact_t *view)
{
    if (find_member(view, self->applicant_id)) {
        return self->replaces; /* the change is only waiting for its commit */
    }
    if (find_member(view, self->cfg.member_id)) {
        return self->cfg.member_id;
    }
    return find_holder(view, self->name, &self->peer_urls);
}

/* Returns whether a process without a usable log runs in this member's place. A founder that has promised the cluster
 * is about to create its log. */
static bool has_lost_data(const joiner_t *self, const joiner_contact_t *view, uint64_t id)
{
    uint64_t cluster_id = view->reply->cluster_id;
    bool is_lost = id == self->replaces;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        const Quoral__JoinReply *reply = contact->reply;
        if (reply && reply->cluster_id == cluster_id && reply->member_id == id) {
            return false;
        }
        if (reply && !contact->configuration) {
            const urls_t url = {.items = &(url_t){.text = contact->url}, .count = 1};
            is_lost |= find_holder(view, reply->name, &url) == id;
        }
    }
    return is_lost && has_ever_run(self, cluster_id, id);
}

/* Returns the URL of a restored member that waits to start its cluster, or NULL. */
static const char *find_restored(const joiner_t *self)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        if (self->contacts[i].reply && self->contacts[i].reply->is_restored) {
            return self->contacts[i].url;
        }
    }
    return NULL;
}

static void wait_for_leader(joiner_t *self, const joiner_contact_t *view)
{
    size_t voters = 0;
    size_t lost = 0;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = view->configuration->members[i];
        voters += !member->learner;
        lost += !member->learner && has_lost_data(self, view, member->id);
    }
    if (voters - lost <= voters / 2 && view->configuration->is_restoring) {
        joiner_wait(self, xasprintf("the restored member of cluster %" PRIx64 " has lost its data "
                                    "before the cluster could serve; restore the backup again",
                                    view->reply->cluster_id));
        return;
    }
    const char *restored = voters - lost <= voters / 2 ? find_restored(self) : NULL;
    if (restored) { /* a recovery would keep the data that the backup is meant to replace */
        joiner_wait(self,
                    xasprintf("%s was restored from a backup, but %s still has the previous data; "
                              "to use the backup, stop the latter, run `quorald reset` there, "
                              "and start it again",
                              restored, view->url));
        return;
    }
    if (voters - lost <= voters / 2) {
        joiner_wait(self,
                    xasprintf("cluster %" PRIx64 " has lost its quorum, with %zu of %zu voters "
                              "running without their data; check their --data-dir and "
                              "volumes. If that data is gone, run `quorald recover` on one member "
                              "that still has data, such as %s: see \"Recover from quorum loss\" "
                              "in the recovery guide",
                              view->reply->cluster_id, lost, voters, view->url));
        return;
    }
    joiner_wait(self, xasprintf("cluster %" PRIx64 " has not answered through a leader; a majority "
                                "of its voters must be running",
                                view->reply->cluster_id));
}

/* While a cluster adopts --join, its configuration may know the founders only by other URLs. */
static bool has_founder(const joiner_t *self, const joiner_contact_t *view)
{
    bool has_one = false;
    for (size_t i = 0; i < view->configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = view->configuration->members[i];
        has_one |= member->is_founder || joiner_has_any_url(member, &self->founders);
    }
    for (size_t i = 0; i < self->contact_count; i++) {
        has_one |=
            self->contacts[i].is_founder && is_in(&self->contacts[i], view->reply->cluster_id);
    }
    return has_one;
}

/* A different list is only a warning, because the lists also differ during a rolling restart that changes them. */
static const char *check_leaders_list(const joiner_t *self, const joiner_contact_t *leader)
{
    uint64_t hash = leader->reply->founders_hash;
    if (hash == 0 || hash == self->founders_hash) {
        return NULL;
    }
    return "this member's --join differs from the leader's; use the same list on all members, or "
           "founders that lose their data may form a second cluster. A longer list adds no voters: "
           "use `quoralctl member voters` for that";
}

/* After --force-new-cluster or a restore on a member that is not a founder, only that member's requests keep the empty
 * founders from founding a second cluster. It therefore polls them until one has joined. */
static void finish_registration(joiner_t *self, const joiner_contact_t *view)
{
    if (has_founder(self, view)) {
        const joiner_action_t registered = {.kind = JOINER_REGISTERED,
                                            .text = check_leaders_list(self, view),
                                            .cluster_id = self->cfg.cluster_id,
                                            .member_id = self->cfg.member_id};
        joiner_act(self, registered, NULL);
    } else {
        joiner_wait(self, xasprintf("no founder is a member of cluster %" PRIx64
                                    "; start the founders, with any old data moved aside, or "
                                    "correct --join",
                                    view->reply->cluster_id));
    }
}

/* Leaders of all versions mark a removal by how the reason begins, so those words are part of the protocol. */
static bool is_removal(const char *reason)
{
    return strncmp(reason, REMOVED_MEMBER, strlen(REMOVED_MEMBER)) == 0 ||
           strncmp(reason, REMOVED_NAME, strlen(REMOVED_NAME)) == 0;
}

static void follow_verdict(joiner_t *self, const joiner_contact_t *view)
{
    const Quoral__JoinReply *reply = view->reply;
    switch (reply->verdict) {
    case QUORAL__JOIN_REPLY__VERDICT__REFUSED:
        joiner_fail(self, xasprintf("cluster %" PRIx64 " refuses this member: %s",
                                    reply->cluster_id, reply->reason));
        self->action.is_removed = is_removal(reply->reason);
        break;
    case QUORAL__JOIN_REPLY__VERDICT__WAIT:
        joiner_wait(self, xasprintf("cluster %" PRIx64 " cannot accept this member yet: %s",
                                    reply->cluster_id, reply->reason));
        break;
    case QUORAL__JOIN_REPLY__VERDICT__ACCEPTED:
        if (self->cfg.mode == JOINER_REGISTERING) {
            finish_registration(self, view);
        }
        break;
    default: wait_for_leader(self, view);
    }
}

/* For a member without a usable log. Returns whether it should apply. */
static bool prepare_application(joiner_t *self, const joiner_contact_t *view)
{
    uint64_t cluster_id = view->reply->cluster_id;
    if (view->reply->level > FEATURE_LEVEL) {
        joiner_fail(self, xasprintf("cluster %" PRIx64 " is at feature level %" PRIu64
                                    ", which this version does not support; upgrade this member",
                                    cluster_id, view->reply->level));
        return false;
    }
    if (self->cfg.max_level && view->reply->level > self->cfg.max_level) {
        joiner_fail(self, xasprintf(ABOVE_MAX_LEVEL, (unsigned long long)view->reply->level));
        return false;
    }
    if (self->promised && cluster_id == self->promised_cluster_id) {
        joiner_found_complete(self); /* that member has seen the promises of all founders */
        return false;
    }
    if (join_if_admitted(self, cluster_id)) {
        return false;
    }
    uint64_t added_id = find_added_id(self, view);
    if (added_id && does_quorum_answer(self, view, added_id)) {
        join_as(self, view, added_id);
    } else if (added_id) {
        joiner_wait(self, xasprintf("this member was added to cluster %" PRIx64
                                    ", but too few of its voters answer; start them",
                                    cluster_id));
    } else {
        self->target_cluster_id = cluster_id;
        self->replaces = find_former_self(self, view);
    }
    return added_id == 0;
}

bool joiner_apply_decide(joiner_t *self)
{
    self->target_cluster_id = 0;
    const joiner_contact_t *rival = NULL;
    const joiner_contact_t *any = choose_cluster(self, &rival);
    if (!any) {
        return false;
    }
    if (rival) {
        joiner_wait(self, xasprintf("%s belongs to cluster %" PRIx64 ", but %s to cluster %" PRIx64
                                    "; stop the members of the wrong cluster, or correct --join",
                                    any->url, any->reply->cluster_id, rival->url,
                                    rival->reply->cluster_id));
        return true;
    }
    const joiner_contact_t *view = choose_view(self, any);
    if (self->cfg.mode == JOINER_REGISTERING || prepare_application(self, view)) {
        follow_verdict(self, view);
    }
    /* Any voter may be the leader. Adding a contact can move `view`, but not its configuration. */
    const Quoral__Configuration *configuration = view->configuration;
    for (size_t i = 0; i < configuration->n_members; i++) {
        if (!configuration->members[i]->learner) {
            joiner_contacts_add_member(self, configuration->members[i]);
        }
    }
    return true;
}
