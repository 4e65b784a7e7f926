/* Tells the gateways how far the store is, and sends them their results.
 *
 * A single gRPC gateway hears of every span. With several, that would wake all of them for every write. Each then hears
 * only of the spans that have results for it, unless it subscribes, and reads the newest position from the applier's
 * metrics block (actors/gateway/api/core/api_siblings.c). */
#include "actors/applier/applier_state.h"

/* Returns true if the span has changed something that gateways keep in memory, and only learn from messages. */
static bool must_announce(const applier_t *self, const msg_applied_t *position)
{
    const msg_applied_t *last = &self->announced;
    return self->has_sent_tokens || position->members_index != last->members_index ||
           position->users_index != last->users_index || position->level != last->level ||
           position->alarms != last->alarms || position->is_in_repair != last->is_in_repair ||
           position->is_copying != last->is_copying || position->term != last->term;
}

/* Gateways read these in the opposite order, so they never take an index without knowing of its announcement. */
static void publish(applier_t *self, const msg_applied_t *position, bool is_announced)
{
    if (is_announced) {
        self->announced = *position;
        self->has_sent_tokens = false;
        self->metrics->announced_index = position->index;
    }
    self->metrics->newest_revision = position->revision;
    self->metrics->newest_commit = position->commit;
    self->metrics->newest_index = position->index;
}

static void tell_several(applier_t *self, outbox_t *out)
{
    unsigned count = outbox_gateway_count(out);
    msg_applied_t position = applier_position(self);
    bool is_announced = must_announce(self, &position);
    publish(self, &position, is_announced);
    /* An announcement is in every mailbox before a client has its result. The first gateway gets it last, because it
     * reports that the member is ready. */
    for (unsigned i = count; is_announced && i-- > 0;) {
        if (gateway_at(i) != ACTOR_ZMQ_GATEWAY || self->is_subscribed[i]) {
            applier_send_position(self, gateway_at(i), out);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        bool has_results = self->results[i].count && gateway_at(i) != ACTOR_ZMQ_GATEWAY;
        if (!is_announced && (has_results || self->is_subscribed[i])) {
            applier_send_position(self, gateway_at(i), out);
        }
        results_send(&self->results[i], i, out);
    }
}

/* A gateway knows how far the store is before its clients have their results. */
void applier_tell_gateways(applier_t *self, outbox_t *out)
{
    self->result_bytes = 0;
    if (outbox_gateway_count(out) > GATEWAY_COUNT) {
        tell_several(self, out);
        return;
    }
    for (unsigned i = 0; i < GATEWAY_COUNT; i++) {
        if (gateway_at(i) != ACTOR_ZMQ_GATEWAY || self->is_subscribed[i]) {
            applier_send_position(self, gateway_at(i), out);
        }
        results_send(&self->results[i], i, out);
    }
}

void applier_tell_store_to_extra_gateways(applier_t *self, outbox_t *out)
{
    unsigned count = outbox_gateway_count(out);
    if (count > GATEWAY_COUNT) {
        msg_applied_t position = applier_position(self);
        publish(self, &position, true);
    }
    for (unsigned i = GATEWAY_COUNT; i < count; i++) {
        restore_tell(self, gateway_at(i), out);
    }
}

void applier_on_subscribe(applier_t *self, const msg_t *msg, outbox_t *out)
{
    bool is_wanted = msg->u.subscribe_applied.wanted;
    self->is_subscribed[gateway_number(msg->from)] = is_wanted;
    if (is_wanted && self->restore.phase == RESTORE_SERVING) {
        applier_send_position(self, msg->from, out); /* otherwise RESTORED tells */
    }
}
