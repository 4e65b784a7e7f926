#include "actors/replicator/membership.h"

#include <assert.h>
#include <stdlib.h>

#include "base/encoding/scan.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "messages/raft_log/configuration.h"

typedef Quoral__Configuration configuration_message_t;
typedef Quoral__ConfigurationMember member_message_t;
typedef Quoral__MembershipChange change_t;

enum { READY_PERCENT = 90 }; /* of the leader's log, for a learner to become a voter; as etcd */

static const scan_limits_t limits = {.depth = LIMIT_MESSAGE_DEPTH, .fields = LIMIT_MESSAGE_FIELDS};

static change_t *decode_change(slice_t encoded)
{
    if (scan_message(encoded, &quoral__membership_change__descriptor, &limits)) {
        return NULL;
    }
    change_t *change = quoral__membership_change__unpack(NULL, encoded.len, encoded.data);
    if (change && change->kind != QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS &&
        (!change->member || change->member->id == 0)) {
        quoral__membership_change__free_unpacked(change, NULL);
        return NULL;
    }
    return change;
}

bool membership_has_removed(const configuration_message_t *configuration, uint64_t member)
{
    return ids_contain(configuration->removed_ids, configuration->n_removed_ids, member);
}

bool membership_has_expired(const configuration_message_t *configuration, uint64_t member)
{
    return ids_contain(configuration->expired_ids, configuration->n_expired_ids, member);
}

bool membership_bars_name(const configuration_message_t *configuration, const char *name)
{
    for (size_t i = 0; i < configuration->n_removed_names; i++) {
        if (strcmp(configuration->removed_names[i], name) == 0) {
            return true;
        }
    }
    return false;
}

bool membership_is_removed(slice_t encoded, uint64_t member)
{
    configuration_message_t *configuration = configuration_unpack(encoded);
    bool is_removed = configuration && membership_has_removed(configuration, member);
    quoral__configuration__free_unpacked(configuration, NULL);
    return is_removed;
}

bool membership_change_of(slice_t encoded, membership_kind_t *kind, uint64_t *member)
{
    change_t *change = decode_change(encoded);
    if (!change) {
        return false;
    }
    bool is_known = true;
    switch (change->kind) {
    case QUORAL__MEMBERSHIP_CHANGE__KIND__ADD: *kind = MEMBERSHIP_ADD; break;
    case QUORAL__MEMBERSHIP_CHANGE__KIND__REMOVE: *kind = MEMBERSHIP_REMOVE; break;
    case QUORAL__MEMBERSHIP_CHANGE__KIND__UPDATE: *kind = MEMBERSHIP_UPDATE; break;
    case QUORAL__MEMBERSHIP_CHANGE__KIND__PROMOTE: *kind = MEMBERSHIP_PROMOTE; break;
    case QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS: *kind = MEMBERSHIP_SET_VOTERS; break;
    default: is_known = false; /* from a later version */
    }
    *member = change->member ? change->member->id : 0;
    quoral__membership_change__free_unpacked(change, NULL);
    return is_known;
}

/* ---- what a change may not do ---- */

size_t membership_count_voters(const configuration_message_t *configuration)
{
    size_t count = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        count += !configuration->members[i]->learner;
    }
    return count;
}

static size_t count_plain_learners(const configuration_message_t *configuration)
{
    size_t count = 0;
    for (size_t i = 0; i < configuration->n_members; i++) {
        count += configuration->members[i]->learner && !configuration->members[i]->is_managed;
    }
    return count;
}

bool membership_share_url(const member_message_t *a, const member_message_t *b)
{
    for (size_t i = 0; i < a->n_peer_urls; i++) {
        for (size_t k = 0; k < b->n_peer_urls; k++) {
            if (strcmp(a->peer_urls[i], b->peer_urls[k]) == 0) {
                return true;
            }
        }
    }
    return false;
}

static api_error_t check_urls(const configuration_message_t *configuration,
                              const member_message_t *member)
{
    if (member->n_peer_urls == 0 || member->n_peer_urls > LIMIT_URLS) {
        return API_MEMBER_BAD_URLS;
    }
    for (size_t i = 0; i < configuration->n_members; i++) {
        const member_message_t *other = configuration->members[i];
        if (other->id != member->id && membership_share_url(other, member)) {
            return API_PEER_URL_EXISTS;
        }
    }
    return API_NONE;
}

static api_error_t check_add(const configuration_message_t *configuration,
                             const member_message_t *member, const membership_rules_t *rules)
{
    if (membership_has_removed(configuration, member->id)) {
        return API_MEMBER_NOT_FOUND; /* as etcd tells who adds the same URLs twice in a second */
    }
    if (configuration_member(configuration, member->id)) {
        return API_MEMBER_EXISTS;
    }
    api_error_t error = check_urls(configuration, member);
    if (error) {
        return error;
    }
    if (member->learner && count_plain_learners(configuration) >= rules->learners_max) {
        return API_TOO_MANY_LEARNERS;
    }
    return configuration->n_members >= LIMIT_MEMBERS ? API_TOO_MANY_REQUESTS : API_NONE;
}

static api_error_t check_promote(const member_message_t *present, const membership_rules_t *rules)
{
    if (!present->learner) {
        return API_MEMBER_NOT_LEARNER;
    }
    if (present->never_votes) {
        return API_NEVER_VOTES;
    }
    bool is_ready =
        rules->match >= rules->last / 100 * READY_PERCENT + rules->last % 100 * READY_PERCENT / 100;
    return is_ready ? API_NONE : API_LEARNER_NOT_READY;
}

static api_error_t check_voters(const configuration_message_t *configuration, uint32_t voters)
{
    if (configuration->voters == 0) {
        return API_NOT_MANAGED;
    }
    return voters == 0 || voters > LIMIT_MEMBERS ? API_TOO_MANY_VOTERS : API_NONE;
}

static api_error_t check(const configuration_message_t *configuration, const change_t *change,
                         const membership_rules_t *rules)
{
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS) {
        return check_voters(configuration, change->voters);
    }
    const member_message_t *present = configuration_member(configuration, change->member->id);
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__ADD) {
        return check_add(configuration, change->member, rules);
    }
    if (!present) {
        return API_MEMBER_NOT_FOUND;
    }
    switch (change->kind) {
    case QUORAL__MEMBERSHIP_CHANGE__KIND__REMOVE:
        return !present->learner && membership_count_voters(configuration) == 1
                   ? API_MEMBER_NOT_ENOUGH_STARTED
                   : API_NONE;
    case QUORAL__MEMBERSHIP_CHANGE__KIND__UPDATE: return check_urls(configuration, change->member);
    case QUORAL__MEMBERSHIP_CHANGE__KIND__PROMOTE: return check_promote(present, rules);
    default: return API_NOT_CAPABLE;
    }
}

/* ---- what a change makes ---- */

static int by_id(const void *a, const void *b)
{
    uint64_t left = (*(member_message_t *const *)a)->id;
    uint64_t right = (*(member_message_t *const *)b)->id;
    return left < right ? -1 : left > right;
}

static void edit_removed_names(const configuration_message_t *old, const membership_edit_t *edit,
                               configuration_message_t *made)
{
    const char *cleared = edit->member && edit->member->is_managed ? edit->member->name : NULL;
    made->removed_names = xcalloc(old->n_removed_names + 1, sizeof(char *));
    for (size_t i = 0; i < old->n_removed_names; i++) {
        if (!cleared || strcmp(old->removed_names[i], cleared) != 0) {
            made->removed_names[made->n_removed_names++] = old->removed_names[i];
        }
    }
    if (edit->bars_name) {
        made->removed_names[made->n_removed_names++] =
            configuration_member(old, edit->dropped)->name;
    }
}

static void edit_expired_ids(const configuration_message_t *old, const membership_edit_t *edit,
                             configuration_message_t *made)
{
    bool expires = edit->dropped != 0 && !edit->retires_id;
    size_t first = expires && old->n_expired_ids >= MEMBERSHIP_EXPIRED_IDS_MAX ? 1 : 0;
    made->expired_ids = xcalloc(old->n_expired_ids + 1, sizeof(uint64_t));
    for (size_t i = first; i < old->n_expired_ids; i++) {
        if (!edit->member || old->expired_ids[i] != edit->member->id) {
            made->expired_ids[made->n_expired_ids++] = old->expired_ids[i];
        }
    }
    if (expires) {
        made->expired_ids[made->n_expired_ids++] = edit->dropped;
    }
}

/* The new configuration borrows the parts of the old one and of the edit while it is packed. */
bytes_t *membership_edit(const configuration_message_t *old, const membership_edit_t *edit)
{
    configuration_message_t made = QUORAL__CONFIGURATION__INIT;
    member_message_t member = QUORAL__CONFIGURATION_MEMBER__INIT;
    made.members = xcalloc(old->n_members + 1, sizeof(member_message_t *));
    if (edit->member) {
        member = *edit->member;
        made.members[made.n_members++] = &member;
    }
    for (size_t i = 0; i < old->n_members; i++) {
        if (old->members[i]->id != member.id && old->members[i]->id != edit->dropped) {
            made.members[made.n_members++] = old->members[i];
        }
    }
    qsort(made.members, made.n_members, sizeof *made.members, by_id);
    made.removed_ids = xcalloc(old->n_removed_ids + 1, sizeof(uint64_t));
    for (size_t i = 0; i < old->n_removed_ids; i++) {
        made.removed_ids[made.n_removed_ids++] = old->removed_ids[i];
    }
    if (edit->retires_id) {
        made.removed_ids[made.n_removed_ids++] = edit->dropped;
    }
    edit_removed_names(old, edit, &made);
    edit_expired_ids(old, edit, &made);
    uint64_t history_id = edit->history_id;
    made.history = history_id ? &history_id : old->history;
    made.n_history = history_id ? 1 : old->n_history;
    made.is_restoring = old->is_restoring && !history_id;
    made.voters = edit->voters;
    made.origin = edit->origin;
    made.request_id = edit->request_id;
    assert(membership_count_voters(&made) > 0);
    bytes_t *encoded = join_message_encode(&made.base);
    free(made.members);
    free(made.removed_ids);
    free(made.removed_names);
    free(made.expired_ids);
    if (!configuration_is_valid(bytes_slice(encoded))) {
        bytes_unref(&encoded);
    }
    return encoded;
}

/* Without a higher target, the leader would answer the operator's new voter by demoting another one. */
static uint32_t target_after(const configuration_message_t *old, const change_t *change)
{
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS) {
        return change->voters;
    }
    bool adds_voter =
        change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__PROMOTE ||
        (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__ADD && !change->member->learner);
    return old->voters +
           (adds_voter && old->voters > 0 && membership_count_voters(old) >= old->voters);
}

/* Carries out an operator's change that `check` has accepted. */
static bytes_t *make(const configuration_message_t *old, const change_t *change)
{
    membership_edit_t edit = {.voters = target_after(old, change),
                              .origin = change->origin,
                              .request_id = change->request_id};
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__SET_VOTERS) {
        return membership_edit(old, &edit);
    }
    const member_message_t *present = configuration_member(old, change->member->id);
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__REMOVE) {
        edit.dropped = present->id;
        edit.retires_id = true;
        edit.bars_name = present->is_managed;
        return membership_edit(old, &edit);
    }
    member_message_t member = QUORAL__CONFIGURATION_MEMBER__INIT;
    if (present) {
        member = *present;
    } else {
        member.id = change->member->id;
        member.learner = change->member->learner;
    }
    if (change->kind == QUORAL__MEMBERSHIP_CHANGE__KIND__PROMOTE) {
        member.learner = false;
    } else {
        member.n_peer_urls = change->member->n_peer_urls;
        member.peer_urls = change->member->peer_urls;
    }
    edit.member = &member;
    return membership_edit(old, &edit);
}

api_error_t membership_apply(slice_t encoded, slice_t encoded_change,
                             const membership_rules_t *rules, bytes_t **result)
{
    *result = NULL;
    change_t *change = decode_change(encoded_change);
    if (!change) {
        return API_MEMBER_BAD_URLS; /* of all that a client can give, what names a member */
    }
    configuration_message_t *configuration = configuration_unpack(encoded);
    assert(configuration); /* it is in the log: checked before it got there */
    api_error_t error = check(configuration, change, rules);
    /* An only founder that has lost its data needs nobody's consent to found a cluster, so other voters could not
     * protect the data. A sole voter is the leader, so its own list is the one that is checked. */
    if (!error && rules->founders == 1 &&
        target_after(configuration, change) > configuration->voters) {
        error = API_ONE_FOUNDER;
    }
    if (!error) {
        *result = make(configuration, change);
        error = *result ? API_NONE : API_TOO_MANY_REQUESTS;
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    quoral__membership_change__free_unpacked(change, NULL);
    return error;
}
