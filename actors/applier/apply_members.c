/* The applied projection of members (meta "members", a quoral.Configuration), the cluster's version and its
 * feature level. MemberList and snapshots read it; votes are never counted by it.
 * Name and client URLs are what members publish about themselves; configuration entries change who is
 * a member, not these. The exception is the name of a managed member, which only configuration entries set: a snapshot
 * turns this projection into its receiver's configuration, and the leader identifies successors by name. */
#include <membership.pb-c.h>
#include <etcd/raft_internal.pb-c.h>

#include <stdlib.h>

#include "actors/applier/applier_state.h"
#include "base/encoding/scan.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"
#include "messages/version.h"
#include "store/mvcc/meta/capacity.h"

static const scan_limits_t limits = {.depth = LIMIT_MESSAGE_DEPTH, .fields = LIMIT_MESSAGE_FIELDS};

static uint64_t history_id_of(const Quoral__Configuration *members)
{
    return members && members->n_history ? members->history[members->n_history - 1] : 0;
}

static int store(applier_t *self, const Quoral__Configuration *members)
{
    self->members_index = mvcc_current(self->mvcc)->applied_index + 1; /* of the open entry */
    buf_t encoded = {0};
    size_t len = quoral__configuration__get_packed_size(members);
    if (len) {
        buf_advance(&encoded, quoral__configuration__pack(members, buf_reserve(&encoded, len)));
    }
    int rc = mvcc_meta_put(self->mvcc, MVCC_META_MEMBERS, buf_slice(&encoded));
    self->members_changed = true;
    self->writes.history_id = history_id_of(members);
    buf_deinit(&encoded);
    return rc;
}

/* The projection as it is. KV_ABSENT when there is none yet. */
static int load(applier_t *self, Quoral__Configuration **members_p)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(mvcc_reader(self->mvcc), MVCC_META_MEMBERS, &value);
    if (rc) {
        return rc;
    }
    *members_p = configuration_unpack(kv_value_slice(&value));
    kv_value_deinit(&value);
    return *members_p ? 0 : KV_ECORRUPT;
}

int members_may_have(applier_t *self, uint64_t id, bool *yes)
{
    Quoral__Configuration *members = NULL;
    int rc = load(self, &members);
    *yes = rc == KV_ABSENT || (rc == 0 && configuration_member(members, id));
    quoral__configuration__free_unpacked(members, NULL);
    return rc < 0 ? rc : 0;
}

int members_read_history_id(applier_t *self, uint64_t *id)
{
    Quoral__Configuration *members = NULL;
    int rc = load(self, &members);
    *id = history_id_of(members);
    quoral__configuration__free_unpacked(members, NULL);
    return rc < 0 ? rc : 0;
}

/* What a member has published stays. The attributes change hands, so that each is freed once. */
static void keep_attributes(Quoral__Configuration *members, Quoral__Configuration *old)
{
    for (size_t i = 0; i < members->n_members; i++) {
        Quoral__ConfigurationMember *member = members->members[i];
        Quoral__ConfigurationMember *known = configuration_member(old, member->id);
        if (!known || known->name[0] == '\0') {
            continue;
        }
        Quoral__ConfigurationMember swap = *member;
        if (!member->is_managed) {
            member->name = known->name;
            known->name = swap.name;
        }
        member->client_urls = known->client_urls;
        member->n_client_urls = known->n_client_urls;
        member->native_port = known->native_port;
        known->client_urls = swap.client_urls;
        known->n_client_urls = swap.n_client_urls;
    }
}

/* Who waited for a change is not part of what members have in common: one that joins begins with a
 * configuration that it did not see being made. */
static void forget_who_asked(Quoral__Configuration *members)
{
    members->origin = 0;
    members->request_id = 0;
}

/* Clears the alarms of removed members. */
static int apply_alarms_of_members(applier_t *self, const Quoral__Configuration *members,
                                   const Quoral__Configuration *old)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && self->alarms && i < old->n_members; i++) {
        if (!configuration_member(members, old->members[i]->id)) {
            rc = mvcc_alarms_clear_member(self->mvcc, old->members[i]->id, &self->alarms);
        }
    }
    return rc;
}

int apply_configuration(applier_t *self, slice_t encoded, envelope_t *asked)
{
    Quoral__Configuration *members = configuration_unpack(encoded);
    if (!members) {
        return APPLY_MALFORMED;
    }
    *asked = (envelope_t){.origin = members->origin, .request_id = members->request_id};
    forget_who_asked(members);
    Quoral__Configuration *old = NULL;
    int rc = load(self, &old);
    if (old) {
        keep_attributes(members, old);
    }
    if (rc >= 0) {
        rc = store(self, members);
    }
    if (rc == 0 && old) {
        rc = apply_alarms_of_members(self, members, old);
    }
    quoral__configuration__free_unpacked(members, NULL);
    quoral__configuration__free_unpacked(old, NULL);
    return rc;
}

int apply_first_members(applier_t *self)
{
    if (!self->configuration) {
        return 0;
    }
    kv_value_t value = {0};
    int rc = mvcc_meta_get(mvcc_reader(self->mvcc), MVCC_META_MEMBERS, &value);
    if (rc == 0) {
        kv_value_deinit(&value);
    } else if (rc == KV_ABSENT) {
        Quoral__Configuration *members = configuration_unpack(bytes_slice(self->configuration));
        if (members) {
            forget_who_asked(members);
        }
        rc = members ? store(self, members) : APPLY_MALFORMED;
        quoral__configuration__free_unpacked(members, NULL);
    }
    bytes_unref(&self->configuration);
    return rc;
}

/* Lends the request's name and URLs to the member while it is packed. */
static int store_attributes(applier_t *self, Quoral__Configuration *members,
                            Quoral__ConfigurationMember *member,
                            const Etcdserverpb__MemberAttributes *attributes)
{
    Quoral__ConfigurationMember own = *member;
    member->name = member->is_managed ? member->name : attributes->name;
    member->client_urls = attributes->client_urls;
    member->n_client_urls = attributes->n_client_urls;
    member->native_port = attributes->native_port;
    int rc = store(self, members);
    *member = own;
    return rc;
}

int apply_member_attributes(applier_t *self, slice_t request)
{
    if (scan_message(request, &etcdserverpb__cluster_member_attr_set_request__descriptor,
                     &limits)) {
        return APPLY_MALFORMED;
    }
    Etcdserverpb__ClusterMemberAttrSetRequest *set =
        etcdserverpb__cluster_member_attr_set_request__unpack(NULL, request.len, request.data);
    if (!set || !set->member_attributes) {
        etcdserverpb__cluster_member_attr_set_request__free_unpacked(set, NULL);
        return APPLY_MALFORMED;
    }
    Quoral__Configuration *members = NULL;
    int rc = load(self, &members);
    Quoral__ConfigurationMember *member =
        rc == 0 ? configuration_member(members, set->member_id) : NULL;
    if (member) { /* else it has been removed meanwhile */
        rc = store_attributes(self, members, member, set->member_attributes);
    }
    quoral__configuration__free_unpacked(members, NULL);
    etcdserverpb__cluster_member_attr_set_request__free_unpacked(set, NULL);
    return rc == KV_ABSENT ? 0 : rc;
}

int apply_cluster_version(applier_t *self, slice_t request)
{
    if (scan_message(request, &etcdserverpb__cluster_version_set_request__descriptor, &limits)) {
        return APPLY_MALFORMED;
    }
    Etcdserverpb__ClusterVersionSetRequest *set =
        etcdserverpb__cluster_version_set_request__unpack(NULL, request.len, request.data);
    if (!set) {
        return APPLY_MALFORMED;
    }
    int rc = mvcc_meta_put(self->mvcc, MVCC_META_CLUSTER_VERSION, slice_str(set->ver));
    etcdserverpb__cluster_version_set_request__free_unpacked(set, NULL);
    return rc;
}

int apply_feature_level(applier_t *self, slice_t request)
{
    op_numbers_t op;
    if (op_numbers_decode(request, &op) || op.first <= 0) {
        return APPLY_MALFORMED;
    }
    if (op.first > FEATURE_LEVEL) {
        return APPLY_LATER_VERSION;
    }
    bool begins_quotas =
        mvcc_current(self->mvcc)->level < LEVEL_ALARMS && (uint64_t)op.first >= LEVEL_ALARMS;
    mvcc_raise_level(self->mvcc, (uint64_t)op.first);
    return begins_quotas && op.second ? capacity_enable_default_quota(self->mvcc) : 0;
}

void apply_measure_level(const applier_t *self)
{
    metrics_set(self->metrics, METRIC_LEVEL_KNOWN, FEATURE_LEVEL);
    metrics_set(self->metrics, METRIC_LEVEL_IN_FORCE, mvcc_current(self->mvcc)->level);
}

static bytes_t *published(const Quoral__Configuration *members)
{
    buf_t ids = {0};
    for (size_t i = 0; i < members->n_members; i++) {
        for (unsigned shift = 0; members->members[i]->n_client_urls > 0 && shift < 64; shift += 8) {
            buf_byte(&ids, (uint8_t)(members->members[i]->id >> shift));
        }
    }
    bytes_t *bytes = buf_bytes(&ids);
    buf_deinit(&ids);
    return bytes;
}

void members_tell(applier_t *self, outbox_t *out)
{
    Quoral__Configuration *members = NULL;
    if (!self->members_changed) {
        return;
    }
    self->members_changed = false;
    int rc = load(self, &members);
    if (rc < 0) {
        applier_fail(self, out, rc);
    }
    if (rc) {
        return;
    }
    bytes_t *ids = published(members);
    quoral__configuration__free_unpacked(members, NULL);
    if (!slice_equal(bytes_slice(ids), bytes_slice(self->published))) {
        msg_t *msg = msg_new(MSG_PUBLISHED);
        msg->u.published.ids = bytes_ref(ids);
        outbox_put(out, ACTOR_PEER, &msg);
    }
    bytes_unref(&self->published);
    self->published = ids;
}

void members_tell_emptiness(applier_t *self, outbox_t *out)
{
    enum { SECURED_AUTH_REVISION = 2 };
    if (!self->cfg.uses_join || self->has_client_data) {
        return;
    }
    const auth_state_t *auth = &self->users.state;
    bool is_unused = false;
    self->has_client_data = self->move.phase != MOVE_NEVER ||
                            auth->revision != (auth->is_enabled ? SECURED_AUTH_REVISION : 0) ||
                            applier_is_unused(self, &is_unused) != 0 || !is_unused;
    bool is_empty = !self->has_client_data && (self->is_empty || applier_has_caught_up(self));
    if (is_empty != self->is_empty) {
        self->is_empty = is_empty;
        applier_send_position(self, ACTOR_PEER, out);
    }
}
