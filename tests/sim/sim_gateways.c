/* A member's two gateways. With --programs, both have their ports (sim_sockets.h). Otherwise, clients call their
 * request cores directly. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim_sockets.h"

static void on_answer(void *context, uint64_t call, bytes_t **message_p)
{
    member_t *self = context;
    clients_on_message(self->sim->clients, self, call, bytes_slice(*message_p));
    bytes_unref(message_p);
}

static void on_end(void *context, uint64_t call, grpc_code_t code, const char *text)
{
    member_t *self = context;
    parts_on_end(self, call, code);
    clients_on_end(self->sim->clients, self, call, code, text);
}

/* The native gateway as other actors see it: one that attends from its first step on. */
typedef struct {
    api_t *api;
    bool attends;
} native_t;

static void native_step(void *state, const step_in_t *in, outbox_t *out)
{
    native_t *self = state;
    if (!self->attends) {
        self->attends = true;
        msg_t *msg = msg_new(MSG_SUBSCRIBE_APPLIED);
        msg->u.subscribe_applied.wanted = true;
        outbox_put(out, ACTOR_APPLIER, &msg);
    }
    api_ops.step(self->api, in, out);
}

static uint64_t native_deadline(const void *state)
{
    const native_t *self = state;
    return api_ops.deadline(self->api);
}

static void native_destroy(void **self_p)
{
    native_t *self = *self_p;
    *self_p = NULL;
    void *api = self->api;
    api_ops.destroy(&api);
    free(self);
}

static const core_ops_t native_ops = {.step = native_step, .deadline = native_deadline, .destroy = native_destroy};

void gateways_configure(member_t *member, cores_cfg_t *cfg)
{
    cfg->answers = (api_sink_t){.context = member,
                                .message = on_answer,
                                .begin_parts = parts_on_begin,
                                .part = parts_on_part,
                                .finish = on_end};
    if (member->sim->programs) {
        ports_configure(member, cfg);
        etcd_port_configure(member, cfg);
    }
}

void gateways_complete(member_t *member, const cores_cfg_t *cfg, cores_t *cores)
{
    member->apis[0] = cores->actors[ACTOR_GRPC_GATEWAY].core;
    if (member->etcd_port) {
        etcd_port_open(member->etcd_port);
        return;
    }
    native_t *native = xcalloc(1, sizeof *native);
    native->api = api_new(&cores->native_api, &cfg->answers, &member->metrics[ACTOR_ZMQ_GATEWAY]);
    cores->actors[ACTOR_ZMQ_GATEWAY] = (core_t){&native_ops, native};
    member->apis[1] = native->api;
}

actor_id_t gateways_handle(member_t *member, const occurrence_t *event)
{
    if (sockets_find(member->sim->sockets, event)->protocol != SPEAKS_ZMTP) {
        etcd_port_handle(member->etcd_port, event);
        return ACTOR_GRPC_GATEWAY;
    }
    ports_handle(member->ports, event);
    return ACTOR_ZMQ_GATEWAY;
}

void gateways_receive(member_t *member, actor_id_t id)
{
    if (member->ports && id == ACTOR_ZMQ_GATEWAY) {
        ports_receive(member->ports);
    } else if (member->etcd_port && id == ACTOR_GRPC_GATEWAY) {
        etcd_port_receive(member->etcd_port);
    }
}

bool gateways_send(member_t *member, actor_id_t id)
{
    if (member->ports && id == ACTOR_ZMQ_GATEWAY) {
        ports_send(member->ports);
    }
    return member->etcd_port && id == ACTOR_GRPC_GATEWAY && etcd_port_send(member->etcd_port);
}
