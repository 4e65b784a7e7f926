#include "client/native/pools/client_pool_liveness.h"

enum {
    /* After this much silence a PING or a probe has been sent. The worker has a whole timeout to answer it. */
    ASKED_CHECKS = CLIENT_POOL_CHECKS_PER_TIMEOUT / CLIENT_POOL_PINGS_PER_TIMEOUT,
    LOST_CHECKS = ASKED_CHECKS + CLIENT_POOL_CHECKS_PER_TIMEOUT,
};

client_pool_verdict_t client_pool_liveness_check(client_pool_liveness_t *self,
                                                 client_pool_traffic_t traffic, bool is_busy)
{
    /* The kernel of a frozen worker acknowledges bytes too, so they count only if a PING may wait behind them. */
    bool is_moving = traffic.received != self->last.received ||
                     (self->last.has_backlog && traffic.acknowledged != self->last.acknowledged);
    bool shows_pongs = self->is_pinged && traffic.received > 0;
    /* A probe says nothing about this connection's own packets, which a firewall may have begun to drop. */
    bool was_probed = self->is_probe_over;
    bool is_excused = !shows_pongs && !traffic.is_retransmitting && (was_probed || !is_busy);
    self->last = traffic;
    self->is_probe_over = false;
    self->silent_checks = is_moving || is_excused ? 0 : self->silent_checks + 1;
    if (self->silent_checks >= LOST_CHECKS) {
        return CLIENT_POOL_LOST;
    }
    bool is_due =
        self->silent_checks == ASKED_CHECKS || (self->silent_checks > ASKED_CHECKS && was_probed);
    return is_due && !shows_pongs ? CLIENT_POOL_PROBE : CLIENT_POOL_WAIT;
}
