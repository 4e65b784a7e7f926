#include "actors/gateway/api/lease/api_overdue.h"

void overdue_on_event(overdue_t *self, const api_t *api, api_event_t event)
{
    if (event == API_EVENT_ROLE || event == API_EVENT_STORE) {
        const metrics_t *applier = api->cfg.applier;
        *self = (overdue_t){.is_waiting = applier && atomic_load(&applier->has_fixed_leases)};
    }
}

void overdue_on_answer(overdue_t *self, api_t *api, const msg_lease_answer_t *answer)
{
    if (answer->error) {
        self->ask_us = api->now_us + API_LEADER_RETRY_US;
    } else if (self->is_waiting && self->until_us) {
        self->is_waiting = false;
        api_delay_requests(api, 0);
    }
}

/* Until the member has joined, the core holds clients' requests, and the member's own proposals must not wait. */
static bool is_active(const overdue_t *self, const api_t *api)
{
    return self->is_waiting && api->has_joined && api->role.leader != 0;
}

static void ask(overdue_t *self, api_t *api)
{
    if (!outbox_room(api->out, ACTOR_LEASE)) {
        self->ask_us = api->now_us + API_LEADER_RETRY_US;
        return;
    }
    self->ask_us = DEADLINE_NONE;
    msg_t *msg = msg_new(MSG_LEASE_ASK);
    msg->u.lease_ask = (msg_lease_ask_t){
        .req_id = OVERDUE_REQUEST_ID, .op = LEASE_OP_TIME_TO_LIVE, .id = LEASE_OVERDUE};
    outbox_put(api->out, ACTOR_LEASE, &msg);
}

void overdue_run(overdue_t *self, api_t *api)
{
    if (!is_active(self, api)) {
        return;
    }
    self->until_us = self->until_us ? self->until_us : api->now_us + LIMIT_OVERDUE_WAIT_US;
    if (api->now_us >= self->until_us) {
        self->is_waiting = false;
        return;
    }
    api_delay_requests(api, self->until_us);
    if (api->now_us >= self->ask_us) {
        ask(self, api);
    }
}

uint64_t overdue_deadline(const overdue_t *self, const api_t *api)
{
    return is_active(self, api) ? earlier(self->ask_us, self->until_us) : DEADLINE_NONE;
}
