/* Decides when the replicator is told the applied index. A report for every span would wake it once more per write. */
#include "actors/applier/applier_state.h"
#include "base/time/deadline.h"
#include "messages/limits.h"

static uint64_t unreported_entries(const applier_t *self)
{
    uint64_t applied = mvcc_current(self->mvcc)->applied_index;
    return applied > self->reported ? applied - self->reported : 0;
}

static void report(applier_t *self, outbox_t *out)
{
    self->reported = mvcc_current(self->mvcc)->applied_index;
    self->unreported_bytes = 0;
    applier_send_position(self, ACTOR_REPLICATOR, out);
}

/* The replicator holds proposals and trims its log by the applied index. An old index only makes it more cautious. */
void position_report_span(applier_t *self, outbox_t *out)
{
    enum { PARTS = 8 }; /* of the entries that the replicator keeps */
    uint64_t entries = 1 + self->cfg.catchup_entries / PARTS;
    entries = entries < LIMIT_REPORT_ENTRIES ? entries : LIMIT_REPORT_ENTRIES;
    if (unreported_entries(self) >= entries || self->unreported_bytes >= self->span_bytes_max) {
        report(self, out);
    }
}

/* The index of an installed snapshot must reach the replicator in SNAP_INSTALLED first. */
uint64_t position_report_due_us(const applier_t *self)
{
    bool is_wanted = self->cfg.report_interval_us && !self->failed && self->installed.index == 0 &&
                     unreported_entries(self);
    return is_wanted ? self->next_report_us : DEADLINE_NONE;
}

/* The replicator also times the applier by these reports (slowness.h), so they must not wait for further writes. */
void position_report_step(applier_t *self, uint64_t now_us, outbox_t *out)
{
    if (now_us >= position_report_due_us(self)) {
        self->next_report_us = now_us + self->cfg.report_interval_us;
        report(self, out);
    }
}
