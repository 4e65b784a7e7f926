/* --mode lock: --inflight clients compete for one lock of v3lockpb.Lock. Each has its own lease, unlocks as soon as it
 * has the lock, and queues again. The result counts handoffs to another client, whose latency runs from the holder's
 * Unlock request to the next holder's Lock response.
 *
 * Revisions prove mutual exclusion: no grant may have a lower revision than the previous holder's Unlock. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "tests/bench/load_calls.h"

#define LOCK_NAME "bench/lock"

typedef struct {
    uint64_t lease;
    /* Of this client's latest Unlock, and of the grant that followed. Each is 0 until its response arrives. */
    uint64_t unlock_revision, successor_revision;
} contender_t;

typedef struct {
    const load_options_t *options;
    load_result_t *result;
    contender_t *contenders;
    contender_t *holder; /* the latest */
    int64_t unlock_ns, end_ns;
} contest_t;

static uint64_t revision_of(contest_t *self, slice_t response, uint32_t header_field)
{
    slice_t header = load_field(response, header_field).data;
    uint64_t revision = load_field(header, PB_RESPONSE_HEADER_REVISION).value;
    if (revision == 0) {
        load_note_error(self->result, "a response has no revision");
    }
    return revision;
}

/* Called for both responses, because they use different connections and can arrive in either order. */
static void check_exclusion(contest_t *self, const contender_t *contender)
{
    if (contender->successor_revision != 0 &&
        contender->successor_revision < contender->unlock_revision) {
        load_note_error(self->result, "two clients held the lock at once");
    }
}

static void on_granted(contest_t *self, contender_t *contender, slice_t response)
{
    int64_t now_ns = load_now_ns();
    if (self->holder != NULL && self->holder != contender) {
        self->holder->successor_revision = revision_of(self, response, PB_LOCK_RESPONSE_HEADER);
        check_exclusion(self, self->holder);
        self->result->requests++;
        load_histogram_add(&self->result->latency, now_ns - self->unlock_ns);
    }
    *contender = (contender_t){.lease = contender->lease};
    self->holder = contender;
    self->unlock_ns = now_ns;
}

/* One operation is a client's whole run: LeaseGrant, and then Lock and Unlock in turn. */
static const char *next_call(void *arg, uint64_t number, unsigned step, slice_t response,
                             buf_t *request)
{
    contest_t *self = arg;
    contender_t *contender = &self->contenders[number];
    if (step == 0) {
        buf_field_u64(request, PB_LEASE_GRANT_REQUEST_TTL, self->options->ttl_s);
        return "/etcdserverpb.Lease/LeaseGrant";
    }
    if (step % 2 == 0) {
        on_granted(self, contender, response);
        buf_field_bytes(request, PB_UNLOCK_REQUEST_KEY,
                        load_field(response, PB_LOCK_RESPONSE_KEY).data);
        return "/v3lockpb.Lock/Unlock";
    }
    if (step == 1) {
        contender->lease = load_field(response, PB_LEASE_GRANT_RESPONSE_ID).value;
    } else {
        contender->unlock_revision = revision_of(self, response, PB_UNLOCK_RESPONSE_HEADER);
        check_exclusion(self, contender);
    }
    if (load_now_ns() >= self->end_ns) {
        return NULL;
    }
    buf_field_bytes(request, PB_LOCK_REQUEST_NAME, slice_str(LOCK_NAME));
    buf_field_u64(request, PB_LOCK_REQUEST_LEASE, contender->lease);
    return "/v3lockpb.Lock/Lock";
}

void load_run_lock(const load_options_t *options, load_result_t *result)
{
    load_pool_t pool;
    load_pool_init(&pool, options, options->endpoint, options->connections);
    load_result_t *calls = xcalloc(1, sizeof *calls);
    contest_t self = {.options = options,
                      .result = result,
                      .contenders = xcalloc(options->inflight, sizeof(contender_t)),
                      .end_ns = load_now_ns() + (int64_t)(options->seconds * 1e9)};
    load_calls_run(&(load_calls_cfg_t){.pool = &pool,
                                       .connections = options->connections,
                                       .inflight = options->inflight,
                                       .count = options->inflight,
                                       .seconds = options->seconds,
                                       .next = next_call,
                                       .arg = &self,
                                       .result = calls});
    result->seconds = calls->seconds;
    if (calls->errors > 0) {
        load_note_error(result, calls->error);
    } else if (result->requests == 0) {
        load_note_error(result, "the lock never passed to another client");
    }
    load_pool_deinit(&pool);
    free(self.contenders);
    free(calls);
}
