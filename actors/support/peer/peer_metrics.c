#include "actors/support/peer/peer_metrics.h"

static uint64_t member_at(const peer_member_metrics_t *self)
{
    return atomic_load_explicit(&self->member, memory_order_relaxed);
}

/* Every replaced member and every new replica has a new ID, so a long-running process sees any number of them. */
static peer_member_metrics_t *reuse(peer_member_metrics_t *place, uint64_t member)
{
    _Atomic uint64_t *counters[] = {&place->disconnected,      &place->sent_bytes,
                                    &place->sent_failures,     &place->received_bytes,
                                    &place->received_failures, &place->rtt_sum_us};
    for (size_t i = 0; i < sizeof counters / sizeof *counters; i++) {
        peer_gauge(counters[i], 0);
    }
    for (size_t i = 0; i <= PEER_RTT_BUCKETS; i++) {
        peer_gauge(&place->rtt[i], 0);
    }
    peer_gauge(&place->member, member);
    place->is_reusable = false;
    return place;
}

peer_member_metrics_t *peer_metrics_of(peer_metrics_t *self, uint64_t member)
{
    peer_member_metrics_t *reusable = NULL;
    for (size_t i = 0; i < PEER_METRICS_MEMBERS; i++) {
        peer_member_metrics_t *place = &self->members[i];
        uint64_t taken = member_at(place);
        if (taken == 0) {
            peer_gauge(&place->member, member);
        }
        if (taken == 0 || taken == member) {
            return place;
        }
        reusable = !reusable && place->is_reusable ? place : reusable;
    }
    return reusable ? reuse(reusable, member) : &self->others;
}

void peer_observe_rtt(peer_member_metrics_t *self, uint64_t micros)
{
    unsigned bucket = 0;
    for (uint64_t bound = PEER_RTT_FIRST_US; bucket < PEER_RTT_BUCKETS && micros > bound;
         bound *= 2) {
        bucket++;
    }
    peer_count(&self->rtt[bucket], 1);
    peer_count(&self->rtt_sum_us, micros);
}
