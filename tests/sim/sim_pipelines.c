/* Connections that pipeline puts, as Quoral's libraries and clientv3 do. With --pipelines, they write at random times,
 * set deadlines and cancel calls. The directed checks at the end of a run use them too. sim_writes.c has the rules. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "base/wire.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/sim/sim.h"

enum {
    OWNER = 0xf0,             /* the lowest byte of the calls' IDs */
    VALUE_FIRST = 1000000000, /* above the values of sim_clients.c */
    CONNECTION = 100,         /* above its connections */
    OPEN_MAX = 8,             /* random calls in one session */
    ZMQ_GATEWAY = 1
};

/* Each gateway of each process has one. */
typedef struct {
    size_t open;
    uint64_t newest_call;
} sim_session_t;

struct pipelines {
    sim_t *sim;
    sim_session_t all[SIM_MEMBERS_MAX][GATEWAY_COUNT];
    uint64_t last_value;
};

pipelines_t *pipelines_new(sim_t *sim)
{
    pipelines_t *self = xcalloc(1, sizeof *self);
    self->sim = sim;
    self->last_value = VALUE_FIRST;
    if (sim->options.has_pipelines) {
        sim_schedule(sim, ELECTION_US, (occurrence_t){.kind = EVENT_PIPELINE});
    }
    return self;
}

void pipelines_destroy(pipelines_t **self_p)
{
    free(*self_p);
    *self_p = NULL;
}

/* The gateway's bit is where member_gateway_of expects it. */
static uint64_t call_of(uint64_t value, unsigned gateway)
{
    return value << 9 | gateway << 8 | OWNER;
}

static put_t *put_of(const pipelines_t *self, uint64_t call)
{
    return writes_put(self->sim->writes, call >> 9);
}

bool pipelines_own(uint64_t call)
{
    return (call & 0xff) == OWNER;
}

static bytes_t *make_put(uint64_t value)
{
    char text[24];
    buf_t request = {0};
    (void)snprintf(text, sizeof text, "k%" PRIu64, value % SIM_KEYS);
    buf_field_bytes(&request, PB_PUT_REQUEST_KEY, slice_str(text));
    (void)snprintf(text, sizeof text, "v%" PRIu64, value);
    buf_field_bytes(&request, PB_PUT_REQUEST_VALUE, slice_str(text));
    return buf_take_bytes(&request);
}

const put_t *pipelines_put(pipelines_t *self, member_t *member, unsigned gateway,
                           uint64_t timeout_us)
{
    sim_session_t *session = &self->all[member->slot][gateway];
    uint64_t call = call_of(++self->last_value, gateway);
    uint64_t now_us = member_local_us(member);
    put_t *put = put_of(self, call);
    put->deadline_us = timeout_us ? now_us + timeout_us : DEADLINE_NONE;
    if (gateway == ZMQ_GATEWAY && session->newest_call) {
        put_of(self, session->newest_call)->next_value = put->value;
    }
    session->open++;
    session->newest_call = call;
    self->sim->counts[COUNT_REQUESTS]++;
    sim_trace(self->sim, "session %u of m%u puts v%" PRIu64, gateway, member->slot, put->value);
    api_call_t info = {.method = METHOD_PUT,
                       .deadline_us = put->deadline_us,
                       .flags = CALL_RETRIES | (gateway == ZMQ_GATEWAY ? CALL_FAILS_OVER : 0),
                       .connection = CONNECTION};
    bytes_t *request = make_put(put->value);
    member_call_begin(member, call, info);
    api_call_message(member_api(member, call), call, &request, now_us);
    api_call_half_close(member_api(member, call), call, now_us);
    member_poke_gateway(member, call);
    return put;
}

static void cancel(pipelines_t *self, member_t *member, uint64_t call)
{
    if (!put_of(self, call)->has_ended) {
        api_call_cancel(member_api(member, call), call);
        member_poke_gateway(member, call);
        pipelines_on_end(self, member, call, GRPC_CANCELLED, "cancelled by its client");
    }
}

static void use_session(pipelines_t *self, member_t *member, unsigned gateway)
{
    sim_t *sim = self->sim;
    const sim_session_t *session = &self->all[member->slot][gateway];
    if (session->open > 0 && sim_chance(sim, 50)) {
        cancel(self, member, session->newest_call);
        return;
    }
    for (uint64_t count = 1 + sim_below(sim, 2); count > 0 && session->open < OPEN_MAX; count--) {
        uint64_t timeout_us = sim_chance(sim, 200) ? 1 + sim_below(sim, 3ull * ELECTION_US) : 0;
        (void)pipelines_put(self, member, gateway, timeout_us);
    }
}

void pipelines_act(pipelines_t *self)
{
    sim_t *sim = self->sim;
    if (sim->healed) {
        return;
    }
    member_t *member = sim_some_member(sim);
    if (member) {
        use_session(self, member, sim_chance(sim, 750) ? ZMQ_GATEWAY : 0);
    }
    uint64_t pause_us = sim_chance(sim, 600) ? 1000 : 6 * sim->options.think_us;
    sim_schedule(sim, sim_below(sim, pause_us), (occurrence_t){.kind = EVENT_PIPELINE});
}

void pipelines_on_message(pipelines_t *self, uint64_t call, slice_t message)
{
    const put_t *put = put_of(self, call);
    slice_t header = wire_get_bytes(message, PB_PUT_RESPONSE_HEADER);
    int64_t revision = (int64_t)wire_get_u64(header, PB_RESPONSE_HEADER_REVISION);
    if (revision != put->revision) {
        sim_fail(self->sim, "a put of v%" PRIu64 " is acknowledged at %" PRId64 " but not there",
                 put->value, revision);
    }
}

void pipelines_on_end(pipelines_t *self, const member_t *member, uint64_t call, grpc_code_t code,
                      const char *why)
{
    const put_t *put = put_of(self, call);
    if (put->has_ended) {
        return; /* a delayed refusal can follow a cancellation */
    }
    sim_trace(self->sim, "the put of v%" PRIu64 " gets %d %s", put->value, code, why);
    self->all[member->slot][member_gateway_of(member, call)].open--;
    writes_on_end(self->sim->writes, put->value, code, why);
}

void pipelines_member_gone(pipelines_t *self, const member_t *member)
{
    memset(self->all[member->slot], 0, sizeof self->all[member->slot]);
}

grpc_code_t pipelines_await(pipelines_t *self, const put_t *put)
{
    uint64_t until_us = self->sim->now_us + 30ull * ELECTION_US;
    while (!put->has_ended) {
        if (self->sim->now_us >= until_us || !sim_step(self->sim)) {
            sim_fail(self->sim, "the put of v%" PRIu64 " never ends", put->value);
        }
    }
    return put->code;
}
