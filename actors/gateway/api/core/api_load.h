/* api_load: attributes a gateway's work to clients and keys, for Native/Top. Once per second, the samples of the last
 * second go to the maintenance actor. Pure; part of the request core.
 *
 * The member's own calls are not counted. Without api_cfg_t.applier nothing is, and all functions do nothing. */
#pragma once

#include "actors/gateway/api/core/call.h"

/* Handling a smaller request or response takes about as long as timing it. */
enum { LOAD_TIMED_BYTES = 4096 };

/* ---- for services ---- */

/* Attributes work to the call's client and to call->load_key. The core already counts requests, the bytes of responses
 * and the time spent in `read` and `slice` hooks. */
void api_load_add(api_t *self, const call_t *call, load_measure_t measure, uint64_t amount);
/* Counts the encoded events of a watch response, and makes the watcher's keys those of the call. */
void api_load_add_events(api_t *self, call_t *call, const bytes_t *key, const bytes_t *range_end,
                         slice_t events);
/* Counts the time between these two as the call's work. The call may end in between. */
void api_load_start(api_t *self, call_t *call);
void api_load_stop(api_t *self);

/* ---- for the request core ---- */

typedef struct api_load api_load_t;

/* Returns NULL if load is not counted. */
api_load_t *api_load_new(const api_cfg_t *cfg);
void api_load_destroy(api_load_t **self_p);
/* Like api_load_start, but saves reading the clock: api_t.clock_us must be current. api_load_stop keeps it so. */
void api_load_resume(api_t *self, call_t *call);
/* Counts a request, and sets call->load_key. `request` is NULL if it could not be decoded. */
void api_load_on_request(api_t *self, call_t *call, const request_t *request);
/* Counts the applier's work. `call` is NULL if it has ended. */
void api_load_on_result(api_t *self, const call_t *call, const result_t *result);
/* Must come before a call that ends is taken apart. */
void api_load_on_release(api_t *self, const call_t *call);
void api_load_end_turn(api_t *self);
uint64_t api_load_deadline(const api_t *self);
