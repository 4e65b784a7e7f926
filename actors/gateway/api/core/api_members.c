/* The members of the cluster, as applied here, and which of the others can be reached: what decides
 * whether a change of the members is safe to ask for (etcd's --strict-reconfig-check) and what a learner
 * may answer. Votes are never counted by this; the leader checks each change again. */
#include <stdlib.h>

#include "actors/gateway/api/core/core_private.h"

static int by_id(const void *a, const void *b)
{
    uint64_t left = (*(Quoral__ConfigurationMember *const *)a)->id;
    uint64_t right = (*(Quoral__ConfigurationMember *const *)b)->id;
    return left < right ? -1 : left > right;
}

int members_read(Quoral__Configuration **members_p, const kv_reader_t *reader)
{
    *members_p = NULL;
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &value);
    if (rc < 0) {
        return rc;
    }
    Quoral__Configuration *members =
        quoral__configuration__unpack(NULL, rc == 0 ? value.len : 0, value.data);
    if (rc == 0) {
        kv_value_deinit(&value);
    }
    if (!members) {
        return KV_ECORRUPT;
    }
    if (members->n_members) {
        qsort(members->members, members->n_members, sizeof *members->members, by_id);
    }
    *members_p = members;
    return 0;
}

void members_free(Quoral__Configuration **members_p)
{
    if (*members_p) {
        quoral__configuration__free_unpacked(*members_p, NULL);
        *members_p = NULL;
    }
}

bool member_is_replica(const Quoral__ConfigurationMember *member)
{
    return member->learner && member->is_managed;
}

member_roles_t members_count_roles(const Quoral__Configuration *members)
{
    member_roles_t roles = {0};
    for (size_t i = 0; i < members->n_members; i++) {
        const Quoral__ConfigurationMember *member = members->members[i];
        roles.voters += !member->learner;
        roles.replicas += member_is_replica(member);
        roles.candidates += member_is_replica(member) && !member->never_votes;
    }
    return roles;
}

bool api_is_recommitting(const api_t *self)
{
    return self->role.role == ROLE_LEADER && self->applied_term < self->role.term &&
           self->members && members_count_roles(self->members).voters == 1;
}

/* A former member does not count. */
static void forget_others(const api_t *self, member_tracking_t *members)
{
    size_t kept = 0;
    for (size_t i = 0; i < members->other_count; i++) {
        if (configuration_member(self->members, members->others[i].id)) {
            members->others[kept++] = members->others[i];
        }
    }
    members->other_count = kept;
}

/* ---- who can be reached ---- */

static reachable_t *find_other(member_tracking_t *members, uint64_t id)
{
    for (size_t i = 0; i < members->other_count; i++) {
        if (members->others[i].id == id) {
            return &members->others[i];
        }
    }
    return NULL;
}

void api_on_peer_status(api_t *self, const msg_peer_status_t *status)
{
    member_tracking_t *members = &self->core->members;
    if (status->member == self->cfg.member_id) {
        self->is_removed = true;
        api_notify(self, API_EVENT_REMOVED);
        return;
    }
    reachable_t *other = find_other(members, status->member);
    if (!other && members->other_count == LIMIT_MEMBERS && self->members) {
        forget_others(self, members);
    }
    if (!other && members->other_count < LIMIT_MEMBERS) {
        other = &members->others[members->other_count++];
        *other = (reachable_t){.id = status->member};
    }
    if (other) { /* else there are more than can be: this one counts as not reached */
        uint64_t since_us = status->since_us ? status->since_us : 1;
        /* A closed connection and the silence after it are reported separately. */
        other->lost_us = other->since_us ? since_us : other->lost_us;
        other->since_us = status->is_active ? since_us : 0;
    }
}

static uint64_t reached_since(const api_t *self, uint64_t id)
{
    for (size_t i = 0; i < self->core->members.other_count; i++) {
        if (self->core->members.others[i].id == id) {
            return self->core->members.others[i].since_us;
        }
    }
    return 0;
}

bool api_reaches(const api_t *self, uint64_t id, uint64_t at_us)
{
    uint64_t since_us = reached_since(self, id);
    return id == self->cfg.member_id || (since_us != 0 && since_us < at_us);
}

uint64_t api_unreachable_us(const api_t *self, uint64_t id)
{
    const reachable_t *other = find_other(&self->core->members, id);
    bool is_known = other && !other->since_us && other->lost_us && other->lost_us < self->now_us;
    return is_known ? self->now_us - other->lost_us : 0;
}

/* ---- voters ---- */

voters_t api_count_voters(const api_t *self, uint64_t except, uint64_t reached_at_us)
{
    const Quoral__Configuration *applied = self->members;
    voters_t voters = {0};
    for (size_t i = 0; applied && i < applied->n_members; i++) {
        const Quoral__ConfigurationMember *member = applied->members[i];
        if (member->learner || member->id == except) {
            continue;
        }
        voters.all++;
        voters.started += member->name[0] != '\0';
        voters.reached += api_reaches(self, member->id, reached_at_us);
    }
    return voters;
}
