/* Reports when the latest write is dated in this member's future: either its clock is behind, or the cluster's clocks
 * have been ahead. The leader's next entry corrects the latter (replicator_time.c), but only once a quorum of the
 * clocks is right. */
#include "actors/support/maintenance/maintenance_private.h"
#include "base/text/go_value.h"
#include "base/time/deadline.h"
#include "base/time/time_units.h"
#include "messages/raft_log/entry_time.h"
#include "store/mvcc/meta/time_bound.h"

enum { CHECK_US = 1000000 };

static const char remedy[] = "Check the clocks of all members. Once a majority is right, the next "
                             "write gets the correct time.";

static void describe(const future_time_t *self, buf_t *out)
{
    char ahead[GO_DURATION_BYTES];
    uint64_t ahead_s = earlier(self->ahead_ms / MS_PER_S, INT64_MAX / NS_PER_S);
    go_format_duration((int64_t)(ahead_s * NS_PER_S), ahead);
    buf_printf(out, "the latest write is dated %s ahead of this member's clock", ahead);
}

void future_time_put_problem(const maintenance_t *self, buf_t *out)
{
    if (self->future_time.ahead_ms) {
        buf_t what = {0};
        describe(&self->future_time, &what);
        maintenance_put_problem(out, buf_slice(&what), remedy);
        buf_deinit(&what);
    }
}

static void check(maintenance_t *self, const maintenance_view_t *view, uint64_t now_us,
                  outbox_t *out)
{
    future_time_t *future = &self->future_time;
    uint64_t bound = 0;
    if (time_bound_read(view->reader, &bound)) {
        maintenance_fail(self, out);
        return;
    }
    uint64_t latest_ms = entry_time_unix_ms(bound);
    uint64_t clock_ms = wall_clock_ms(&self->cfg.clock);
    future->ahead_ms = latest_ms > clock_ms + ENTRY_TIME_STEP_MS ? latest_ms - clock_ms : 0;
    if (future->ahead_ms && now_us >= future->quiet_until_us) {
        future->quiet_until_us = now_us + (uint64_t)MS_PER_HOUR * 1000;
        buf_t text = {0};
        describe(future, &text);
        buf_byte(&text, '\0');
        outbox_log(out, LEVEL_WARN, (const char *)text.data,
                   LOG_FIELDS(log_text("remedy", remedy)));
        buf_deinit(&text);
    }
}

static void begin(maintenance_t *self, uint64_t now_us)
{
    self->future_time.due_us = wall_clock_ms(&self->cfg.clock) ? now_us : DEADLINE_NONE;
}

static void step(maintenance_t *self, const msg_t *msg, uint64_t now_us, outbox_t *out)
{
    if (msg || now_us < self->future_time.due_us) {
        return;
    }
    self->future_time.due_us = now_us + CHECK_US;
    maintenance_view_t view;
    if (maintenance_view_open(self, &view, out)) {
        check(self, &view, now_us, out);
    }
    maintenance_view_close(&view);
}

static uint64_t deadline(const maintenance_t *self)
{
    return self->future_time.due_us;
}

const policy_t future_time_policy = {.begin = begin, .step = step, .deadline = deadline};
