/* --mode preload: writes the same keys as --mode fill, in a scattered order, but many in each transaction. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/bench/load_calls.h"

enum { PUTS_PER_TXN_MAX = 128 }; /* the default of --max-txn-ops */

typedef struct {
    const load_options_t *options;
    load_result_t *result;
    uint64_t puts_per_txn;
    uint64_t random;
    uint8_t *value;
    buf_t put, operation;
} preload_t;

static void append_put(preload_t *self, uint64_t number, buf_t *request)
{
    size_t value_bytes = self->options->value_bytes;
    char key[LOAD_KEY_BYTES + 1];
    load_key(key, load_permute(number, self->options->keys));
    load_fill_random(&self->random, self->value, value_bytes);
    buf_clear(&self->put);
    buf_field_bytes(&self->put, PB_PUT_REQUEST_KEY, slice(key, LOAD_KEY_BYTES));
    buf_field_bytes(&self->put, PB_PUT_REQUEST_VALUE, slice(self->value, value_bytes));
    buf_clear(&self->operation);
    buf_field_bytes(&self->operation, PB_REQUEST_OP_REQUEST_PUT, buf_slice(&self->put));
    buf_field_bytes(request, PB_TXN_REQUEST_SUCCESS, buf_slice(&self->operation));
}

static const char *next_call(void *arg, uint64_t number, unsigned step, slice_t response,
                             buf_t *request)
{
    preload_t *self = arg;
    if (step > 0) {
        if (load_field(response, PB_TXN_RESPONSE_SUCCEEDED).value == 0) {
            load_note_error(self->result, "a transaction did not succeed");
        }
        return NULL;
    }
    uint64_t first = number * self->puts_per_txn;
    for (uint64_t i = first; i < first + self->puts_per_txn && i < self->options->keys; i++) {
        append_put(self, i, request);
    }
    return "/etcdserverpb.KV/Txn";
}

void load_run_preload(const load_options_t *options, load_result_t *result)
{
    uint64_t fitting = LOAD_VALUE_BYTES_MAX / options->value_bytes;
    preload_t self = {.options = options,
                      .result = result,
                      .puts_per_txn = fitting < PUTS_PER_TXN_MAX ? fitting : PUTS_PER_TXN_MAX,
                      .random = options->seed,
                      .value = xmalloc(options->value_bytes)};
    uint64_t count = (options->keys + self.puts_per_txn - 1) / self.puts_per_txn;
    load_pool_t pool;
    load_pool_init(&pool, options, options->endpoint, options->connections);
    load_calls_run(&(load_calls_cfg_t){.pool = &pool,
                                       .connections = options->connections,
                                       .inflight = options->inflight,
                                       .count = count,
                                       .seconds = options->seconds,
                                       .next = next_call,
                                       .arg = &self,
                                       .result = result});
    if (result->requests < count) {
        load_note_error(result, "not all keys were written in time");
    }
    load_pool_deinit(&pool);
    buf_deinit(&self.put);
    buf_deinit(&self.operation);
    free(self.value);
}
