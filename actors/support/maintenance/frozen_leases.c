/* Reports that no lease expires because a migration has switched but not finished. If `quoralctl migrate` has died, the
 * cluster stays in this state until the operator acts: it cannot know whether clients still renew leases at etcd. */
#include "actors/support/maintenance/maintenance_private.h"
#include "store/mvcc/meta/live_move.h"

/* Every migration passes through this state, so the first warning leaves time to stop etcd. */
enum { FIRST_WARNING_US = 60000000, NEXT_WARNING_US = 600000000 };

static const char remedy[] =
    "Stop and disable every etcd member. Then, unless `quoralctl migrate` is still running, run "
    "`quoralctl migrate --from ETCD --etcd-is-stopped` with etcd's endpoints.";

void maintenance_report_frozen_leases(maintenance_t *self, uint64_t now_us, outbox_t *out)
{
    if (!self->store) {
        return;
    }
    maintenance_view_t view = {0};
    live_move_t move = {0};
    if (maintenance_view_open(self, &view, out) && live_move_read(view.reader, &move) != 0) {
        maintenance_fail(self, out);
    }
    maintenance_view_close(&view);
    bool is_frozen = move.phase == MOVE_SWITCHED;
    metrics_set(self->metrics, METRIC_LEASES_FROZEN, is_frozen);
    if (is_frozen && !self->lease_warning_us) {
        self->lease_warning_us = now_us + FIRST_WARNING_US;
    } else if (is_frozen && now_us >= self->lease_warning_us) {
        self->lease_warning_us = now_us + NEXT_WARNING_US;
        outbox_log(out, LEVEL_WARN,
                   "leases do not expire, because the migration from etcd is unfinished",
                   LOG_FIELDS(log_text("remedy", remedy)));
    }
}
