/* Reports a stale --join (stale_join.h) in this member's overview and in a metric. */
#include <stdlib.h>

#include "actors/support/maintenance/maintenance_private.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "messages/raft_log/configuration.h"

int maintenance_read_members(const kv_reader_t *reader, Quoral__Configuration **members_p)
{
    kv_value_t value = {0};
    int rc = mvcc_meta_get(reader, MVCC_META_MEMBERS, &value);
    *members_p = NULL;
    if (rc == 0) {
        *members_p = configuration_unpack(slice(value.data, value.len));
        kv_value_deinit(&value);
    }
    return rc < 0 ? rc : 0;
}

/* A member that has not answered, or whose version does not report its list, has the benefit of the doubt. */
static bool has_other_list(const maintenance_t *self, uint64_t member)
{
    const overview_report_t *status = maintenance_status_of(self, member);
    uint64_t hash =
        status ? wire_get_u64(bytes_slice(status->text), PB_NATIVE_MEMBER_OVERVIEW_JOIN_HASH) : 0;
    return hash != 0 && hash != self->cfg.join.hash;
}

/* A member that is still copying the data has a configuration from before its time. One in conflict may have that of
 * another cluster. */
static stale_join_t check(const maintenance_t *self, const Quoral__Configuration *members)
{
    if (!members || !configuration_member(members, self->cfg.member_id) || self->conflict.own) {
        return STALE_JOIN_NONE;
    }
    size_t aliases = 0;
    for (size_t i = 0; i < members->n_members; i++) {
        aliases += stale_join_may_be_alias(&self->cfg.join, members->members[i]) &&
                   !has_other_list(self, members->members[i]->id);
    }
    return stale_join_check(&self->cfg.join, members, aliases);
}

void maintenance_measure_join(maintenance_t *self, outbox_t *out)
{
    if (!self->store || self->cfg.join.founders.count == 0) {
        return;
    }
    maintenance_view_t view = {0};
    Quoral__Configuration *members = NULL;
    if (maintenance_view_open(self, &view, out) &&
        maintenance_read_members(view.reader, &members) != 0) {
        maintenance_fail(self, out);
    }
    maintenance_view_close(&view);
    metrics_set(self->metrics, METRIC_JOIN_STALE, check(self, members) != STALE_JOIN_NONE);
    for (size_t i = 0; members && i < members->n_members; i++) {
        const Quoral__ConfigurationMember *member = members->members[i];
        if (member->id != self->cfg.member_id && stale_join_may_be_alias(&self->cfg.join, member)) {
            maintenance_ask_status(member->id, out);
        }
    }
    quoral__configuration__free_unpacked(members, NULL);
}

static char *describe_remedy(stale_join_t staleness, const char *setting)
{
    if (!*setting) {
        return xstrdup("Start more members. The overview then shows the list to use.");
    }
    return xasprintf(
        "%s \"%s\" on every member, and restart them one at a time.",
        staleness == STALE_JOIN_ONE_FOUNDER ? "Set" : "Unless it is about to rejoin, set", setting);
}

void maintenance_put_join(const maintenance_t *self, const Quoral__Configuration *members,
                          buf_t *out)
{
    static const struct {
        const char *kind, *what;
    } texts[] = {
        [STALE_JOIN_ONE_FOUNDER] = {"join-one-founder",
                                    "--join has only one founder, so a machine that replaces it "
                                    "can start a second cluster"},
        [STALE_JOIN_NOT_A_MEMBER] = {"join-not-a-member",
                                     "--join lists a machine that is not a member, which can block "
                                     "a restore or lead to a second cluster"}};
    stale_join_t staleness = check(self, members);
    if (staleness == STALE_JOIN_NONE) {
        return;
    }
    char *setting = stale_join_setting(&self->cfg.join, members);
    char *remedy = describe_remedy(staleness, setting);
    buf_t problem = {0};
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_WHAT, slice_str(texts[staleness].what));
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_REMEDY, slice_str(remedy));
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_KIND, slice_str(texts[staleness].kind));
    buf_field_bytes(&problem, PB_NATIVE_PROBLEM_SETTING, slice_str(setting));
    buf_field_bytes(out, PB_NATIVE_MEMBER_OVERVIEW_PROBLEMS, buf_slice(&problem));
    buf_deinit(&problem);
    free(remedy);
    free(setting);
}
