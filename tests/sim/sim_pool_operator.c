/* An operator asks workers to drain, pause and resume, as cli/service/cmd_service_instance.c does. Rule:
 *
 *   obeyed  An instance does not erase a request that has been written to its key, whatever its health does. */
#include <stdio.h>

#include "base/wire.h"
#include "messages/field_numbers.h"
#include "messages/zmq/native_event.h"
#include "tests/sim/sim_pools.h"

enum { POLL_US = 500000, TARGET_MOD = 2 };

void operator_begin(pools_t *pools, const pool_worker_t *worker)
{
    pool_operator_t *self = &pools->operator;
    if (self->step != OPERATOR_RESTS || !worker->run.registration) {
        return;
    }
    (void)snprintf(self->key, sizeof self->key, "/services/" POOL_SERVICE "/%s", worker->run.name);
    self->request = worker->run.value.is_paused   ? INSTANCE_REQUEST_RESUME
                    : sim_chance(pools->sim, 300) ? INSTANCE_REQUEST_PAUSE
                                                  : INSTANCE_REQUEST_DRAIN;
    self->step = OPERATOR_READS;
    self->next_us = programs_now_us(pools->sim) + sim_below(pools->sim, 50000);
    program_wake(&pools->callers[0].process.program, self->next_us);
}

static operator_step_t prepare(pool_operator_t *self, const native_kv_t *kv,
                               const instance_t *instance)
{
    self->lease = kv->lease;
    self->create_revision = kv->create_revision;
    self->mod_revision = kv->mod_revision;
    buf_clear(&self->value);
    bool can_ask = instance->request == INSTANCE_REQUEST_NONE &&
                   instance_rewrite(&self->value, kv->value, self->request) == 0;
    return can_ask ? OPERATOR_WRITES : OPERATOR_RESTS;
}

static operator_step_t check(const pools_t *pools, const native_kv_t *kv,
                             const instance_t *instance)
{
    const pool_operator_t *self = &pools->operator;
    if (kv->lease != self->lease || kv->create_revision != self->create_revision) {
        return OPERATOR_RESTS;
    }
    if (instance->request != INSTANCE_REQUEST_NONE) { /* a draining instance always has one */
        return OPERATOR_CHECKS;
    }
    if (self->request == INSTANCE_REQUEST_DRAIN ||
        instance->is_paused != (self->request == INSTANCE_REQUEST_PAUSE)) {
        programs_fail(pools->programs, "obeyed", "%s has erased request %d", self->key,
                      self->request);
    }
    return OPERATOR_RESTS;
}

static operator_step_t take_key(pools_t *pools, slice_t response)
{
    pool_operator_t *self = &pools->operator;
    slice_t record = wire_get_bytes(response, PB_RANGE_RESPONSE_KVS);
    native_kv_t kv;
    instance_t instance;
    if (record.len == 0 || native_kv_read(record, &kv) != 0 ||
        instance_read(kv.value, &instance) != 0) {
        return OPERATOR_RESTS;
    }
    operator_step_t next =
        self->step == OPERATOR_READS ? prepare(self, &kv, &instance) : check(pools, &kv, &instance);
    instance_deinit(&instance);
    return next;
}

static void on_done(client_call_t *call, uint64_t now_us)
{
    pools_t *pools = call->owner;
    pool_operator_t *self = &pools->operator;
    if (call->code != GRPC_OK) {
        self->step = self->step == OPERATOR_CHECKS ? OPERATOR_CHECKS : OPERATOR_RESTS;
    } else if (self->step != OPERATOR_WRITES) {
        self->step = take_key(pools, call->answer);
    } else if (wire_get_u64(call->answer, PB_TXN_RESPONSE_SUCCEEDED)) {
        sim_trace(pools->sim, "THE OPERATOR HAS WRITTEN request %d to %s", self->request,
                  self->key);
        pools->sim->counts[COUNT_INSTANCE_REQUESTS]++;
        self->step = OPERATOR_CHECKS;
    } else {
        self->step = OPERATOR_READS;
    }
    self->next_us = now_us + (self->step == OPERATOR_CHECKS ? POLL_US : 0);
}

static void write_txn(const pool_operator_t *self, buf_t *out)
{
    buf_t inner = {0};
    buf_t put = {0};
    buf_field_u64(&inner, PB_COMPARE_TARGET, TARGET_MOD);
    buf_field_bytes(&inner, PB_COMPARE_KEY, slice_str(self->key));
    buf_field_u64(&inner, PB_COMPARE_MOD_REVISION, (uint64_t)self->mod_revision);
    buf_field_bytes(out, PB_TXN_REQUEST_COMPARE, buf_slice(&inner));
    buf_field_bytes(&put, PB_PUT_REQUEST_KEY, slice_str(self->key));
    buf_field_bytes(&put, PB_PUT_REQUEST_VALUE, buf_slice(&self->value));
    buf_field_u64(&put, PB_PUT_REQUEST_LEASE, (uint64_t)self->lease);
    buf_clear(&inner);
    buf_field_bytes(&inner, PB_REQUEST_OP_REQUEST_PUT, buf_slice(&put));
    buf_field_bytes(out, PB_TXN_REQUEST_SUCCESS, buf_slice(&inner));
    buf_deinit(&inner);
    buf_deinit(&put);
}

uint64_t operator_turn(pools_t *pools)
{
    pool_operator_t *self = &pools->operator;
    uint64_t now_us = programs_now_us(pools->sim);
    if (self->step == OPERATOR_RESTS || now_us < self->next_us) {
        return self->step == OPERATOR_RESTS ? DEADLINE_NONE : self->next_us;
    }
    bool writes = self->step == OPERATOR_WRITES;
    client_call_t *call = &self->call;
    buf_deinit(&call->body);
    *call = (client_call_t){.method = writes ? "etcdserverpb.KV/Txn" : "etcdserverpb.KV/Range",
                            .is_repeatable = !writes,
                            .deadline_us = now_us + CLIENT_QUESTION_US,
                            .on_done = on_done,
                            .owner = pools};
    if (writes) {
        write_txn(self, &call->body);
    } else {
        buf_field_bytes(&call->body, PB_RANGE_REQUEST_KEY, slice_str(self->key));
    }
    self->next_us = DEADLINE_NONE;
    client_session_call(pools->callers[0].process.program.session, call, now_us);
    return self->next_us;
}
