/* Decides whether the cluster can do without this member's disk. If so, fullness.c keeps the history, and leaves the
 * member to pause (actors/replicator/space_rule.h).
 *
 * A compaction cannot be undone, but a late one only delays writes. A voter therefore counts as having space until it
 * reports otherwise, or until it has stayed away for longer than a restart takes. */
#include "actors/support/maintenance/maintenance_private.h"
#include "base/wire.h"
#include "messages/field_numbers.h"

enum {
    FRESH_US = 3000000,     /* an older report may be from before a compaction */
    RESTART_US = 300000000, /* a voter that is away for longer is not just restarting */
};

/* A member without a leader knows nothing about the others, and could not compact anyway. */
void other_disks_step(maintenance_t *self, uint64_t now_us)
{
    fullness_t *fullness = &self->fullness;
    if (self->overview.behind.others_have_space || self->overview.role.leader == 0) {
        fullness->needed_us = 0;
    } else if (fullness->needed_us == 0) {
        fullness->needed_us = now_us;
    }
}

/* A full disk cannot wait for a restart. It still waits briefly, because others_have_space is also false while writes
 * wait for this member to reclaim space. */
static bool is_needed(const maintenance_t *self, uint64_t now_us)
{
    uint64_t since_us = self->fullness.needed_us;
    uint64_t patience_us = self->fullness.last.is_disk_full ? CAPACITY_WAIT_US : RESTART_US;
    return since_us && now_us - since_us >= patience_us;
}

/* Versions before 0.25.0 report no limit, and so count as filled. A member that is starting reports no size. */
static bool is_filled(const overview_report_t *status, uint64_t percent, uint64_t now_us)
{
    if (!status || now_us - status->answered_us > FRESH_US) {
        return false;
    }
    slice_t text = bytes_slice(status->text);
    return wire_get_u64(text, PB_NATIVE_MEMBER_OVERVIEW_IN_USE_BYTES) >
           wire_get_u64(text, PB_NATIVE_MEMBER_OVERVIEW_DISK_LIMIT_BYTES) / 100 * percent;
}

int other_disks_suffice(const maintenance_t *self, const kv_reader_t *reader, uint64_t percent,
                        uint64_t now_us, outbox_t *out, bool *suffice)
{
    Quoral__Configuration *members = NULL;
    int rc = maintenance_read_members(reader, &members);
    size_t voters = 0;
    size_t with_space = 0;
    for (size_t i = 0; members && i < members->n_members; i++) {
        const Quoral__ConfigurationMember *member = members->members[i];
        voters += !member->learner;
        if (!member->learner && member->id != self->cfg.member_id) {
            with_space += !is_filled(maintenance_status_of(self, member->id), percent, now_us);
            maintenance_ask_status(member->id, out);
        }
    }
    quoral__configuration__free_unpacked(members, NULL);
    *suffice = with_space > voters / 2 && !is_needed(self, now_us);
    return rc;
}
